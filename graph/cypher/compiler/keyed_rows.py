"""Recognizes a subquery in which each row reads and writes only the nodes with its own key.

``CALL (x) { MERGE (n:Item {id: x.id}) WITH n WHERE n.version < x.version SET n += x.fields }`` must
run row by row, since its filter reads what it writes. But rows with different keys cannot notice
each other, as long as none changes a key. So the first rows of all keys may run together.
"""

from __future__ import annotations

from typing import NamedTuple

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import assigned_by
from rayft.graph.cypher.algebra.effects import has_state, is_random, reach_of, reads_structure
from rayft.graph.cypher.algebra.properties import below_run
from rayft.graph.cypher.syntax.variables import descendants, free_variables
from rayft.graph.storage.base.nested_values import is_path

__all__ = ["KeyedRows", "keyed_rows"]

# These steps find no further entities.
_LOCAL = (p.Extend, p.Filter, p.Project, p.Prune, p.RowOrder, p.Update)


class KeyedRows(NamedTuple):
    """What must be evaluated on the outer rows to tell which of them are independent."""

    key: dict[str, s.Expression]  # the properties by which a row finds its nodes
    written: frozenset[str]  # the properties that it sets by name
    maps: tuple[s.Expression, ...]  # the operands of its ``SET n += map``
    parameters: frozenset[str]  # like the outer row, these must hold no entity


def keyed_rows(plan: p.Apply) -> KeyedRows | None:
    """Describe a subquery that finds nodes by a key, and only sets their other properties."""
    inner = plan.inner
    finder, later = below_run(inner, *_LOCAL)
    if not plan.each_row or not plan.unit or not (key := _key_of(finder)):
        return None
    if is_random(inner) or has_state(inner) or reach_of(inner) or reads_structure(inner):
        return None
    items = [item for step in later if isinstance(step, p.Update) for item in step.items]
    if isinstance(finder, p.Merge):
        items += finder.on_create + finder.on_match
    written = frozenset(item.key for item in items if item.action == "property")
    maps = tuple(item.value for item in items if item.action == "merge" and item.value is not None)
    if any(item.action not in ("property", "merge") for item in items) or written & key.keys():
        return None
    outer = frozenset(plan.imports).difference(*map(assigned_by, later))
    if not free_variables((*maps, *key.values())) <= outer:
        return None
    parameters = frozenset(x.name for x in descendants(inner) if isinstance(x, s.Parameter))
    return KeyedRows(key, written, maps, parameters)


def _key_of(finder: p.Plan) -> dict[str, s.Expression]:
    """The properties by which the first step of a subquery finds a node, if it is such a step."""
    if not isinstance(finder, (p.Merge, p.IndexSeek)):
        return {}
    if not isinstance(below_run(finder.input, p.Prune)[0], p.Argument):
        return {}
    if isinstance(finder, p.IndexSeek):
        is_plain = finder.entity == "node" and not any(map(is_path, finder.keys))
        return dict(zip(finder.keys, finder.values, strict=True)) if is_plain else {}
    given = None if finder.relationships or finder.named else finder.nodes[0].properties
    return dict(given.items) if isinstance(given, s.MapLiteral) else {}
