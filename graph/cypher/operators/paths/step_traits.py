"""Decides whether a hop's predicate or weight may be evaluated before a search needs it."""

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.functions.registry import known_names
from rayft.graph.cypher.plan import EDGE, FROM, STEP
from rayft.graph.cypher.syntax.variables import descendants, free_variables, has_pattern

_SUBQUERIES = (s.ExistsSubquery, s.CountSubquery, s.CollectSubquery)
# Functions that depend only on their arguments, and never reach another node or relationship.
_PURE_FUNCTIONS = frozenset(
    ["abs", "ceil", "coalesce", "exp", "floor", "log", "round", "sqrt", "tofloat", "tointeger"]
)


def step_traits(expression: s.Expression) -> tuple[bool, str | None]:
    """Return (is cheap, cache key) for a per-hop predicate or weight.

    The key is None unless the value depends only on parameters, and on the hop's relationship and
    nodes.

    A cheap expression has no pattern or subquery, and calls only built-in functions other than
    ``range``. For example, ``r.km < $limit`` is cheap and has a key. ``r.km < a.limit`` is cheap,
    but has no key, because it reads the variable ``a`` of the input row.
    """
    parts = descendants(expression)
    if has_pattern(expression) or any(isinstance(part, _SUBQUERIES) for part in parts):
        return False, None
    functions = {part.name.lower() for part in parts if isinstance(part, s.FunctionCall)}
    if functions <= _PURE_FUNCTIONS:
        return True, repr(expression) if free_variables(expression) <= {EDGE, FROM, STEP} else None
    return "range" not in functions and functions <= known_names(False), None
