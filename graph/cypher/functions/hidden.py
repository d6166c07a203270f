"""Internal functions, which only the parser and the planner call.

They implement ``s"..."``, map comprehensions, ``IS BEFORE``, and the extended ``toString`` of
Cypher 25.

Their names begin with ``@``. For example, the parser rewrites ``s"Hello {name}!"`` to
``@interpolate('Hello ', name, '!')``.
"""

from typing import Any

from rayft.graph.cypher.functions.aggregates_numeric import too_many_paths
from rayft.graph.cypher.functions.definition import Family, expect_list, of_column, wrong_type
from rayft.graph.cypher.functions.entities import labels, relationship_type, start_node
from rayft.graph.cypher.functions.scalar import to_string
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.value_arithmetic import STRING_CHARS_MAX
from rayft.graph.errors import CypherTypeError, too_large
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef
from rayft.graph.values.semantics import (
    LOCAL_TIME,
    ZONED_DATETIME,
    as_list,
    equals,
    instant,
    rank_of,
)
from rayft.graph.values.vector import Kind, Vector

FAMILY = Family()


@FAMILY.add("@interpolate(part :: ANY) :: ANY", extra_args=None)
def interpolate(*parts: Any) -> str:
    """Concatenate the parts of an interpolated string such as ``s"Hello {name}!"``."""
    text = "".join([to_string(part) for part in parts])
    if len(text) > STRING_CHARS_MAX:
        raise too_large(f"A string may hold at most {STRING_CHARS_MAX} characters.")
    return text


@FAMILY.add("@names(values :: ANY) :: ANY")
def names_among(values: list[Any]) -> list[str]:
    """Extract the non-empty strings from values and lists, as candidate relationship types.

    Only the planner generates calls of this function.
    """
    return [name for value in values for name in as_list(value) if type(name) is str and name]


def _path_counts(context: Context, counts: Vector) -> Vector | None:
    return counts if counts.valid is None and (counts.data > 0).all() else None


@FAMILY.add(
    "@path_count(count :: ANY) :: ANY", nulls=True, vector=of_column(_path_counts, Kind.INT)
)
def path_count(count: int | None) -> int:
    """Return the multiplicity of a ``PathSummary`` row. Only the planner generates this call.

    The count is null where an OPTIONAL MATCH has found nothing, and negative if it has overflowed.
    """
    if count is not None and count < 0:
        raise too_many_paths()
    return count or 1


@FAMILY.add("@entries(input :: MAP) :: ANY")
def entries(value: Any) -> list[list[Any]]:
    """The pairs of key and value over which ``{k: v IN value | ...}`` iterates."""
    if not isinstance(value, dict):
        raise wrong_type("a map comprehension", "a Map", value)
    return [[key, item] for key, item in value.items()]


@FAMILY.add("@map(pairs :: ANY) :: ANY")
def map_of(pairs: Any) -> dict[str, Any]:
    """Build a map from pairs of key and value. The last pair for a key wins."""
    found: dict[str, Any] = {}
    for key, value in pairs:
        if not isinstance(key, str):
            raise CypherTypeError(
                f"The keys of a map must be strings, but one is {key!r}: use toString(...)"
            )
        found[key] = value
    return found


@FAMILY.add("@project(rows :: ANY) :: ANY")
def subgraph(rows: Any) -> dict[str, Any]:
    """Collect the distinct nodes and relationships in paths and lists, for ``project()``."""
    nodes: dict[NodeRef, None] = {}
    edges: dict[RelationshipRef, None] = {}
    rest = [rows]
    while rest:
        value = rest.pop()
        if isinstance(value, PathRef):
            nodes.update(dict.fromkeys(map(NodeRef, value.nodes)))
            edges.update(dict.fromkeys(map(RelationshipRef, value.relationships)))
        elif isinstance(value, NodeRef):
            nodes[value] = None
        elif isinstance(value, RelationshipRef):
            edges[value] = None
        elif isinstance(value, (list, tuple)):
            rest += reversed(value)
        elif value is not None:
            raise wrong_type("project", "paths, nodes or relationships", value)
    return {"nodes": list(nodes), "edges": list(edges)}


@FAMILY.add("@chronological(a :: ANY, b :: ANY, relation :: ANY) :: ANY")
def chronological(a: Any, b: Any, relation: str) -> bool | None:
    """Implement IS BEFORE, IS AFTER, IS SAME INSTANT and IS SAME REPRESENTATION.

    Only temporal values of the same type are comparable.
    """
    ordered = relation in ("BEFORE", "AFTER")
    rank = rank_of(a)
    if rank != rank_of(b) or not ZONED_DATETIME <= rank <= LOCAL_TIME:
        return None if ordered else False
    if relation == "SAME REPRESENTATION":
        return equals(a, b)
    left = instant(rank, a)
    right = instant(rank, b)
    if relation == "SAME INSTANT":
        return left == right
    return left < right if relation == "BEFORE" else left > right


def _text(context: Context, value: Any) -> str:
    """Convert any value to a string, with nodes and relationships shown without properties."""
    if value is None:
        return "null"
    if type(value) is list or type(value) is tuple:
        return f"[{', '.join([_text(context, item) for item in value])}]"
    if isinstance(value, dict):
        items = [f"{key}: {_text(context, item)}" for key, item in sorted(value.items())]
        return f"{{{', '.join(items)}}}"
    if isinstance(value, NodeRef):
        return f"({''.join([f':{name}' for name in labels(context, value)])})"
    if isinstance(value, RelationshipRef):
        return f"[:{relationship_type(context, value)}]"
    if not isinstance(value, PathRef):
        return to_string(value)
    parts = [_text(context, NodeRef(value.nodes[0]))]
    for before, link, after in zip(value.nodes, value.relationships, value.nodes[1:], strict=False):
        step = _text(context, RelationshipRef(link))
        forwards = start_node(context, RelationshipRef(link)).id == before
        parts.append(f"-{step}->" if forwards else f"<-{step}-")
        parts.append(_text(context, NodeRef(after)))
    return "".join(parts)


@FAMILY.add("@toStringList(input :: LIST<ANY>) :: ANY", needs_context=True, reads="label")
def texts(context: Context, value: Any) -> list[str | None]:
    items = expect_list("toStringList", value)
    return [None if item is None else _text(context, item) for item in items]


FAMILY.add(
    "@toString(input :: ANY) :: ANY", aliases=["@toStringOrNull"], needs_context=True, reads="label"
)(_text)
