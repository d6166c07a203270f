"""Decides which MATCH clauses are planned together, and which independently of their input.

``MATCH (a)-->(k) MATCH (b)-->(k) MATCH (a)-[:KNOWS]-(b)`` is a single pattern, except that
relationship uniqueness applies to each clause separately. If the clauses were planned one by one,
the first two would produce all pairs before the third tests them.
"""

from collections.abc import Set

from rayft.graph.cypher.algebra.effects import asserts, is_random
from rayft.graph.cypher.algebra.failures import predicate_can_fail
from rayft.graph.cypher.algebra.types import pattern_types
from rayft.graph.cypher.planner.logical.operators import is_recursive
from rayft.graph.cypher.syntax import Binary, Expression, FunctionCall, Match, Unary
from rayft.graph.cypher.syntax.kinds import NODE
from rayft.graph.cypher.syntax.trees import conjuncts, walk
from rayft.graph.cypher.syntax.variables import free_variables, has_pattern

# With at least this many input rows, one search for all paths is cheaper than a narrower search per
# row.
_MANY_ROWS = 10  # tuning only; tests vary it from 0 to 4
# No further MATCH joins a pattern with this many parts, whose plan can grow with their square.
_JOINED_PARTS_MAX = 256


def apart_from_rows(
    clause: Match, names: Set[str], rows: float
) -> tuple[list[Expression], list[Expression]] | None:
    """Split the conditions of a MATCH whose paths can be found once for all input ``rows``.

    Returns the conditions for the search, and those to test afterwards, which use the input
    variables ``names``. Returns None if the search must run for each row.
    """
    if free_variables(clause.patterns) & names:
        return None
    later = [each for each in conjuncts(clause.where) if free_variables(each) & names]
    # The conditions of shortestPath decide which path is the shortest.
    if later and any(path.shortest is not None for path in clause.patterns):
        return None
    # A condition on the input rows could make each row's search much smaller. So share the search
    # only if such conditions exclude little: negations, and at most one ``<`` or ``>``.
    narrowing = [each for each in later if not _is_negative(each)]
    if narrowing and not (len(narrowing) == 1 and _is_bound(narrowing[0]) and rows >= _MANY_ROWS):
        return None
    if is_random((clause.patterns, clause.where)):
        return None
    return _with_guards_kept(clause, later)


def _with_guards_kept(
    clause: Match, of_rows: list[Expression]
) -> tuple[list[Expression], list[Expression]]:
    """Split the conditions into those for the shared search and those to test afterwards.

    ``of_rows`` read the input rows, and so run afterwards. They may guard a later node test against
    errors, so that test runs under ``TRY`` in the search, and again afterwards.
    """
    types = pattern_types(clause.patterns)
    in_search = list[Expression]()
    later = list[Expression]()
    for test in conjuncts(clause.where):
        is_of_nodes = all(types.get(name) == NODE for name in free_variables(test))
        if test in of_rows:
            later.append(test)
        elif later and is_of_nodes and predicate_can_fail(test, types):
            in_search.append(Unary("TRY", test))
            later.append(test)
        else:
            in_search.append(test)
    return in_search, later


def _is_negative(condition: Expression) -> bool:
    return isinstance(condition, (Binary, Unary)) and condition.operator in ("<>", "NOT")


def _is_bound(condition: Expression) -> bool:
    """Whether a condition is a plain comparison such as ``a.x < b.x``, which keeps many rows."""
    compares = isinstance(condition, Binary) and condition.operator in ("<", "<=", ">", ">=")
    return compares and not any(isinstance(part, FunctionCall) for part in walk(condition))


class JoinedMatches:
    """Summarizes consecutive MATCH clauses, to decide whether the next can be planned with them."""

    def __init__(self) -> None:
        # The variables of the patterns so far, and those of their relationships.
        self._names: set[str] = set()
        self._steps: set[str | None] = set()
        self._parts = 0
        # Whether all clauses so far may be planned together with another one.
        self._is_open = True
        self._has_recursion = False
        self._is_volatile = False

    def add(self, clause: Match) -> None:
        self._names |= free_variables(clause.patterns)
        self._steps.update(step.variable for path in clause.patterns for step in path.singles)
        self._parts += sum(len(path.singles) or 1 for path in clause.patterns)
        # Within a longer pattern, a subquery might run for far more rows.
        self._is_open = self._is_open and may_join(clause) and not has_pattern(clause)
        self._has_recursion |= any(map(is_recursive, clause.patterns))
        self._is_volatile |= asserts(clause) or is_random(clause)

    def are_continued_by(self, clause: Match) -> bool:
        """Whether a MATCH shares nodes with the preceding ones, and can be planned with them."""
        if not self._is_open or self._parts >= _JOINED_PARTS_MAX or not may_join(clause):
            return False
        has_recursion = self._has_recursion or any(map(is_recursive, clause.patterns))
        if has_recursion and (self._is_volatile or asserts(clause) or is_random(clause)):
            return False
        shared_variables = free_variables(clause.patterns) & self._names
        return bool(shared_variables) and shared_variables.isdisjoint(self._steps)


def may_join(match: Match) -> bool:
    """Whether a MATCH is not optional, and has only unnamed paths of a bounded length."""
    for path in match.patterns:
        is_special = path.variable or path.shortest or path.selector or path.mode
        if is_special or path.singles != path.relationships:
            return False
        for r in path.singles:
            if r.hops and (not r.hops[1] or r.search or r.filter or r.where or r.properties):
                return False
    return not match.optional
