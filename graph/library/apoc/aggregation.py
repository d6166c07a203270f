"""``apoc.agg``: aggregating functions. Each gets the arguments of all rows of a group at once."""

import math
import statistics
from collections.abc import Sequence
from typing import Any

from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.storage.base.sorting import sorted_in_pieces
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef
from rayft.graph.values.semantics import order_key
from rayft.graph.values.sizes import check_size

AGGREGATION = Namespace()
Rows = Sequence[Sequence[Any]]
_PERCENTILES = (0.5, 0.75, 0.9, 0.95, 0.99)


def _given(rows: Rows) -> list[Any]:
    """The first argument of each row, without nulls."""
    return [row[0] for row in rows if row[0] is not None]


def _numbers(rows: Rows) -> list[Any]:
    return sorted_in_pieces([value for value in _given(rows) if type(value) in (int, float)])


@AGGREGATION.aggregate("apoc.agg.first(value :: ANY) :: ANY", "The first value that is not null.")
def first(rows: Rows) -> Any:
    return next(iter(_given(rows)), None)


@AGGREGATION.aggregate("apoc.agg.last(value :: ANY) :: ANY", "The last value that is not null.")
def last(rows: Rows) -> Any:
    return next(reversed(_given(rows)), None)


@AGGREGATION.aggregate(
    "apoc.agg.nth(value :: ANY, offset :: INTEGER) :: ANY",
    "The value at a zero-based index; -1 is the last one. Nulls are not counted.",
)
def nth(rows: Rows) -> Any:
    found = _given(rows)
    offset = rows[0][1] if found else None
    return found[offset] if offset is not None and -1 <= offset < len(found) else None


@AGGREGATION.aggregate(
    "apoc.agg.slice(value :: ANY, from = 0 :: INTEGER, to = -1 :: INTEGER) :: LIST<ANY>",
    "Up to `to` values from position `from` on, or all of them. Nulls are left out.",
)
def cut(rows: Rows) -> list[Any]:
    if not rows:
        return []
    start = max(rows[0][1], 0)
    length = rows[0][2]
    return _given(rows)[start : None if length < 0 else start + length]


def _extreme(rows: Rows, greatest: bool) -> dict[str, Any]:
    items: list[Any] = []
    best: Any = None
    value = None
    limit = -1
    for item, each, most in rows:
        if item is None or each is None:
            continue
        check_size(each)
        key = order_key(each)
        limit = limit if items else most
        if best is None or (key > best if greatest else key < best):
            best = key
            value = each
            items = [item]
        elif key == best:
            items.append(item)
    return {"items": items if limit < 0 else items[: max(limit, 1)], "value": value}


for _name, _greatest in (("minItems", False), ("maxItems", True)):
    AGGREGATION.aggregate(
        f"apoc.agg.{_name}(items :: ANY, value :: ANY, groupLimit = -1 :: INTEGER) :: MAP",
        f"The {'greatest' if _greatest else 'least'} value, and the items that have it.",
    )(lambda rows, greatest=_greatest: _extreme(rows, greatest))


@AGGREGATION.aggregate(
    "apoc.agg.product(number :: INTEGER | FLOAT) :: INTEGER | FLOAT", "The product."
)
def product(rows: Rows) -> Any:
    found = _given(rows)
    result = math.prod(found) if found else 0.0
    if type(result) is int and not -(2**63) <= result < 2**63:
        raise ValueError("the product is out of the range of 64 bits.")
    return result


@AGGREGATION.aggregate("apoc.agg.median(value :: ANY) :: ANY", "The median of the numbers.")
def median(rows: Rows) -> float | None:
    found = _numbers(rows)
    middle = found[(len(found) - 1) // 2 : len(found) // 2 + 1]
    return float(statistics.median(middle)) if found else None


def _percentile(ordered: Sequence[Any], part: float) -> Any:
    """The nearest-rank percentile ``part`` of sorted values; None if there are none."""
    if not ordered:
        return None
    return ordered[min(max(math.ceil(part * len(ordered)), 1), len(ordered)) - 1]


def _parts(rows: Rows) -> Sequence[float]:
    parts: Sequence[float] = rows[0][1] if rows else _PERCENTILES
    if not all(part is not None and 0 <= part <= 1 for part in parts):
        raise ValueError("percentiles must be between 0.0 and 1.0.")
    return parts


@AGGREGATION.aggregate(
    "apoc.agg.percentiles(value :: INTEGER | FLOAT, "
    "percentiles = [0.5, 0.75, 0.9, 0.95, 0.99] :: LIST<FLOAT>) :: LIST<ANY>",
    "The given percentiles of the values.",
)
def percentiles(rows: Rows) -> list[Any]:
    found = _numbers(rows)
    return [_percentile(found, part) for part in _parts(rows)]


@AGGREGATION.aggregate(
    "apoc.agg.statistics(value :: INTEGER | FLOAT, "
    "percentiles = [0.5, 0.75, 0.9, 0.95, 0.99] :: LIST<FLOAT>) :: MAP",
    "The number of values, the least, the greatest, the mean, the deviation and percentiles.",
)
def summary(rows: Rows) -> dict[str, Any]:
    found = _numbers(rows)
    return {
        "total": len(found),
        "min": found[0] if found else None,
        "minNonZero": next((float(value) for value in found if value > 0), None),
        "max": found[-1] if found else None,
        "mean": statistics.fmean(found) if found else 0.0,
        "stdev": statistics.pstdev(map(float, found)) if found else 0.0,
        **{str(float(part)): _percentile(found, part) for part in _parts(rows) if found},
    }


@AGGREGATION.aggregate(
    "apoc.agg.graph(element :: ANY) :: MAP",
    "The distinct nodes and relationships in paths, lists, maps and values. Relationships do not "
    "bring their nodes.",
)
def graph(rows: Rows) -> dict[str, list[Any]]:
    nodes: dict[Any, None] = {}
    relationships: dict[Any, None] = {}
    waiting = [row[0] for row in reversed(rows)]
    seen: set[int] = set()  # the lists and maps already visited, which values may share
    while waiting:
        value = waiting.pop()
        if type(value) is NodeRef:
            nodes[value] = None
        elif type(value) is RelationshipRef:
            relationships[value] = None
        elif type(value) is PathRef:
            nodes.update(dict.fromkeys(map(NodeRef, value.nodes)))
            relationships.update(dict.fromkeys(map(RelationshipRef, value.relationships)))
        elif type(value) in (list, tuple, dict) and id(value) not in seen:
            seen.add(id(value))
            waiting += reversed(value.values() if type(value) is dict else value)
    return {"nodes": list(nodes), "relationships": list(relationships)}
