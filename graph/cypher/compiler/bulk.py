"""Decides whether the input of an aggregation or a sort may use larger chunks than usual.

The input must have many rows, and must not build a list, map or path for each row. The memory of a
chunk is then proportional to its number of rows.
"""

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_write, keys_read, steps
from rayft.graph.cypher.syntax.variables import descendants
from rayft.graph.values.vector import CHUNK_ROWS

# The plan nodes and expressions that may make a large value for each row.
_HEAVY = (
    p.BuildPath,
    p.PreviousStage,
    p.ProcedureCall,
    p.Repeat,
    p.SelectPaths,
    p.ShortestPath,
    s.ListComprehension,
    s.MapProjection,
    s.Reduce,
)
# Built-in functions whose result may be far larger than their arguments.
_HEAVY_FUNCTIONS = frozenset(("keys", "properties", "range", "replace", "split"))
# The namespaces of the other built-in functions, and of those that return a temporal value.
_LIGHT_NAMESPACES = frozenset(
    ("", "date", "datetime", "duration", "localdatetime", "localtime", "time")
)
# The endings of APOC's functions that compare two strings, and give a number or a boolean.
_MEASURES = ("distance", "similarity", "fuzzymatch")


def bulk_keys(plan: p.Plan) -> tuple[str, ...] | None:
    """The property keys that a plan reads, or None if the plan must keep the usual chunk size."""
    if all(step.rows <= 2 * CHUNK_ROWS for step in steps(plan)):
        return None
    if any(map(_is_heavy, descendants(plan))):
        return None
    all_keys: set[str] = set()
    for keys in map(keys_read, steps(plan)):
        if keys is None:
            return None
        all_keys.update(keys)
    return tuple(all_keys)


def _is_heavy(node: object) -> bool:
    if isinstance(node, s.FunctionCall):
        namespace = node.name.rpartition(".")[0]
        if namespace == "apoc.text":
            return not node.name.endswith(_MEASURES)
        return node.name in _HEAVY_FUNCTIONS or namespace not in _LIGHT_NAMESPACES
    if isinstance(node, p.RollUp):
        return node.mode == "collect"
    if isinstance(node, p.VariableExpand):
        return node.relationship is not None or node.maximum is None
    return isinstance(node, _HEAVY) or (isinstance(node, p.Plan) and is_write(node))
