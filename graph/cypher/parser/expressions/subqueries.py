"""Parses the expressions EXISTS, COUNT, COLLECT and ``shortestPath``.

``operands.py`` calls the functions ``read_*`` with the cursor on the keyword. The braces may hold a
query or just patterns. A query that is a single MATCH is reduced to its patterns, so ``EXISTS {
MATCH (a)-->() }`` gives the same tree as ``EXISTS { (a)-->() }``.

``parser`` is the cursor over the tokens (``parser/base.py``). ``at`` is the index of the next
token, and ``kinds[at]`` its kind. ``accept`` consumes a token if it matches, and ``expect`` insists
on it. ``climb(1)`` parses a whole nested expression. ``deeper`` adds to the nesting depth, which is
limited, and the caller subtracts the same amount when it is done.
"""

from typing import TYPE_CHECKING, Final

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.parser.patterns import SHORTEST_VALUE

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.expressions.operands import ExpressionParser


_CLAUSE_BEGIN: Final = frozenset(
    {"CALL", "CREATE", "DELETE", "DETACH", "FOREACH", "MATCH", "MERGE", "{"}
    | {"OPTIONAL", "REMOVE", "RETURN", "SET", "UNWIND", "USE", "WHEN", "WITH"}
)
# These words begin a clause, unless a following symbol shows that they are names.
_CLAUSE_OR_NAME: Final = frozenset({"FILTER", "FOR", "INSERT", "LET", "SHOW"})
_BEHIND_NAMES: Final = frozenset({"=", ",", ":", "}"})
# How many levels a subquery expression counts towards ``DEPTH_MAX``. Parsing one takes up to a
# dozen stack frames before the next nested expression.
_SUBQUERY_LEVELS: Final = 4


def read_shortest(parser: ExpressionParser) -> s.Expression:
    """Parse ``shortestPath(...)`` or ``allShortestPaths(...)`` as an expression."""
    at = parser.at
    position = parser.starts[at]
    shortest = "one" if parser.kinds[at] == "SHORTESTPATH" else "all"
    parser.deeper()
    path = parser.shortest_path(SHORTEST_VALUE, at, shortest)
    parser.depth -= 1
    # ``shortestPath(pattern)`` becomes ``[p = shortestPath(pattern) | p][0]``.
    value = s.Variable(SHORTEST_VALUE, position=position)
    paths = s.PatternComprehension(path, None, value, position=position)
    if shortest == "all":
        return paths
    return s.Index(paths, s.Literal(0, position=position), position=position)


def read_exists(parser: ExpressionParser) -> s.Expression:
    """Parse ``EXISTS { ... }``, ``exists(pattern)`` or ``exists(n.key)``."""
    position = parser.starts[parser.at]
    parser.at += 1
    if parser.kinds[parser.at] == "{":
        patterns, where, query = _subquery(parser)
        if query is not None:
            return s.ExistsSubquery(query, position=position)
        return s.PatternPredicate(patterns, where, "subquery", position=position)
    if not parser.accept("("):
        parser.fail("'('", "'{'")
    if parser.kinds[parser.at] == "(" and parser.pattern_follows(parser.at):
        patterns = (parser.path(),)
        parser.expect(")")
        return s.PatternPredicate(patterns, form="exists", position=position)
    begin = parser.at
    subject = parser.climb(1)
    if not isinstance(subject, (s.Property, s.Index)):
        parser.error("exists(...) takes a property or a pattern with a relationship", at=begin)
    parser.expect(")")
    return s.IsNull(subject, True, position=position)


def read_count_subquery(parser: ExpressionParser) -> s.Expression:
    position = parser.starts[parser.at]
    parser.at += 1
    patterns, where, query = _subquery(parser)
    if query is not None:
        return s.CountSubquery(query, position=position)
    return s.PatternCount(patterns, where, position=position)


def read_collect_subquery(parser: ExpressionParser) -> s.Expression:
    position = parser.starts[parser.at]
    parser.at += 2
    parser.deeper(_SUBQUERY_LEVELS)
    query = parser.query()
    parser.expect("}")
    parser.depth -= _SUBQUERY_LEVELS
    return s.CollectSubquery(query, position=position)


def begins_clause(parser: ExpressionParser, at: int) -> bool:
    """Whether token ``at`` begins a clause, rather than a pattern or a map's entry."""
    kind = parser.kinds[at]
    if kind in _CLAUSE_OR_NAME:
        return parser.kinds[at + 1] not in _BEHIND_NAMES
    return kind in _CLAUSE_BEGIN


def _subquery(
    parser: ExpressionParser,
) -> tuple[tuple[s.PathPattern, ...], s.Expression | None, s.Query | None]:
    """Parse a subquery expression's body: ``{ patterns WHERE ... }`` or ``{ query }``."""
    parser.expect("{")
    parser.deeper(_SUBQUERY_LEVELS)
    patterns: tuple[s.PathPattern, ...] = ()
    where: s.Expression | None = None
    query: s.Query | None = None
    if begins_clause(parser, parser.at):
        query = parser.query()
        match = _lone_match(query)
        if match is not None:
            patterns = match.patterns
            where = match.where
            query = None
    else:
        patterns = parser.match_patterns()
        where = parser.climb(1) if parser.accept("WHERE") else None
    if not parser.accept("}"):
        parser.fail("'}'") if where else parser.fail("','", "WHERE", "'}'")
    parser.depth -= _SUBQUERY_LEVELS
    return patterns, where, query


def _lone_match(query: s.Query) -> s.Match | None:
    """Return the MATCH of a subquery that is just one MATCH, with at most a RETURN of literals.

    Both produce the same number of rows, which is all that EXISTS and COUNT need.
    """
    if len(query.parts) != 1:
        return None
    clauses = query.parts[0].clauses
    match = clauses[0]
    if not isinstance(match, s.Match) or match.optional or len(clauses) > 2:
        return None
    if len(clauses) == 2:
        last = clauses[1]
        if not isinstance(last, s.Return):
            return None
        projection = last.projection
        if (
            projection.distinct
            or projection.skip is not None
            or projection.limit is not None
            or projection.order_by
        ):
            return None
        if projection.star or not all(
            isinstance(item.expression, s.Literal) for item in projection.items
        ):
            return None
    return match
