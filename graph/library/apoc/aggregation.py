"""``apoc.agg``: aggregating functions. Each gets the arguments of all rows of a group at once.

So ``rows`` has one list of arguments for each row: ``apoc.agg.nth(x, 1)`` over two rows gets
``[[x1, 1], [x2, 1]]``. A setting, such as that offset, is read from the first row.
"""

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


def _non_null_values(rows: Rows) -> list[Any]:
    """The first argument of each row, without nulls."""
    return [row[0] for row in rows if row[0] is not None]


def _sorted_numbers(rows: Rows) -> list[Any]:
    return sorted_in_pieces(
        [value for value in _non_null_values(rows) if type(value) in (int, float)]
    )


@AGGREGATION.aggregate("apoc.agg.first(value :: ANY) :: ANY", "The first value that is not null.")
def first(rows: Rows) -> Any:
    return next(iter(_non_null_values(rows)), None)


@AGGREGATION.aggregate("apoc.agg.last(value :: ANY) :: ANY", "The last value that is not null.")
def last(rows: Rows) -> Any:
    return next(reversed(_non_null_values(rows)), None)


@AGGREGATION.aggregate(
    "apoc.agg.nth(value :: ANY, offset :: INTEGER) :: ANY",
    "The value at a zero-based index; -1 is the last one. Nulls are not counted.",
)
def nth(rows: Rows) -> Any:
    values = _non_null_values(rows)
    offset = rows[0][1] if values else None
    return values[offset] if offset is not None and -1 <= offset < len(values) else None


@AGGREGATION.aggregate(
    "apoc.agg.slice(value :: ANY, from = 0 :: INTEGER, to = -1 :: INTEGER) :: LIST<ANY>",
    "Up to `to` values from position `from` on, or all of them. Nulls are left out.",
)
def cut(rows: Rows) -> list[Any]:
    if not rows:
        return []
    start = max(rows[0][1], 0)
    length = rows[0][2]
    return _non_null_values(rows)[start : None if length < 0 else start + length]


def _extreme_items(rows: Rows, greatest: bool) -> dict[str, Any]:
    """Run ``minItems`` or ``maxItems``: return the extreme value, and the items that have it."""
    items: list[Any] = []
    best_key: Any = None
    best_value = None
    limit = -1
    for item, item_value, row_limit in rows:
        if item is None or item_value is None:
            continue
        check_size(item_value)
        key = order_key(item_value)
        limit = limit if items else row_limit
        if best_key is None or (key > best_key if greatest else key < best_key):
            best_key = key
            best_value = item_value
            items = [item]
        elif key == best_key:
            items.append(item)
    return {"items": items if limit < 0 else items[: max(limit, 1)], "value": best_value}


for _name, _greatest in (("minItems", False), ("maxItems", True)):
    AGGREGATION.aggregate(
        f"apoc.agg.{_name}(items :: ANY, value :: ANY, groupLimit = -1 :: INTEGER) :: MAP",
        f"The {'greatest' if _greatest else 'least'} value, and the items that have it.",
    )(lambda rows, greatest=_greatest: _extreme_items(rows, greatest))


@AGGREGATION.aggregate(
    "apoc.agg.product(number :: INTEGER | FLOAT) :: INTEGER | FLOAT", "The product."
)
def product(rows: Rows) -> Any:
    values = _non_null_values(rows)
    result = math.prod(values) if values else 0.0
    if type(result) is int and not -(2**63) <= result < 2**63:
        raise ValueError("the product is out of the range of 64 bits.")
    return result


@AGGREGATION.aggregate("apoc.agg.median(value :: ANY) :: ANY", "The median of the numbers.")
def median(rows: Rows) -> float | None:
    numbers = _sorted_numbers(rows)
    middle = numbers[(len(numbers) - 1) // 2 : len(numbers) // 2 + 1]
    return float(statistics.median(middle)) if numbers else None


def _percentile(ordered: Sequence[Any], part: float) -> Any:
    """The nearest-rank percentile ``part`` of sorted values; None if there are none."""
    if not ordered:
        return None
    return ordered[min(max(math.ceil(part * len(ordered)), 1), len(ordered)) - 1]


def _requested_percentiles(rows: Rows) -> Sequence[float]:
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
    numbers = _sorted_numbers(rows)
    return [_percentile(numbers, part) for part in _requested_percentiles(rows)]


@AGGREGATION.aggregate(
    "apoc.agg.statistics(value :: INTEGER | FLOAT, "
    "percentiles = [0.5, 0.75, 0.9, 0.95, 0.99] :: LIST<FLOAT>) :: MAP",
    "The number of values, the least, the greatest, the mean, the deviation and percentiles.",
)
def summary(rows: Rows) -> dict[str, Any]:
    numbers = _sorted_numbers(rows)
    return {
        "total": len(numbers),
        "min": numbers[0] if numbers else None,
        "minNonZero": next((float(value) for value in numbers if value > 0), None),
        "max": numbers[-1] if numbers else None,
        "mean": statistics.fmean(numbers) if numbers else 0.0,
        "stdev": statistics.pstdev(map(float, numbers)) if numbers else 0.0,
        **{
            str(float(part)): _percentile(numbers, part)
            for part in _requested_percentiles(rows)
            if numbers
        },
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
