"""Parses SEARCH, which binds a variable of a MATCH from a vector or full-text index.

::

    MATCH (m:Film) SEARCH m IN (VECTOR INDEX plots FOR $v WHERE m.year > 2000 LIMIT 5) SCORE AS s

The parser rewrites SEARCH to a procedure call, whose rows the MATCH and its WHERE then filter::

    CALL `@search nodes`('plots', $v, 5, [['year', '>', 2000]], 0) YIELD node AS m, score AS s
    MATCH (m:Film)

The WHERE inside the parentheses filters before the limit applies, so it removes none of the five
results. It may only have comparisons of a property with a value, joined by AND. A search of a
FULLTEXT INDEX has no inner WHERE, and calls ``db.index.fulltext.queryNodes``.

With AMONG MATCHES in place of IN, the call gets the ids that the pattern matches, and ranks only
those. Ids take far less memory than rows, so the pattern is matched again from the few best::

    CALL `@rayft.search.nodes`([['plots', 'vector', $v, null]], [0, 5],
        COLLECT { MATCH (p)-->(m) RETURN DISTINCT id(m) }) YIELD node AS m, score AS s
    MATCH (p)-->(m)

If the search follows ``WITH DISTINCT m``, the values of ``m`` are collected in a list, and the
COLLECT subquery begins by unwinding that list.

The same procedure handles PLAIN TEXT and searches of several indexes. Its arguments are the sources
(index, form, query, analyzer), the values of SKIP and LIMIT, and the ids.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from rayft.graph.cypher.syntax import (
    Binary,
    CallProcedure,
    CallSubquery,
    Clause,
    CollectSubquery,
    Comparison,
    Expression,
    FunctionCall,
    IsNull,
    ListLiteral,
    Literal,
    MapLiteral,
    Match,
    NodePattern,
    PathPattern,
    Projection,
    ProjectionItem,
    Property,
    Query,
    Return,
    SingleQuery,
    Unary,
    Unwind,
    Variable,
    With,
)
from rayft.graph.cypher.syntax.clauses import RANKED_SEARCHES
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import all_of, descendants, free_variables
from rayft.graph.values.semantics import MIRRORED_OPERATORS

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.parser import Parser


# Names of internal procedures, which clients cannot write.
SEARCH_NODES: Final = "@search nodes"
SEARCH_RELATIONSHIPS: Final = "@search relationships"

_TEXT_NODES: Final = "db.index.fulltext.queryNodes"
_TEXT_RELATIONSHIPS: Final = "db.index.fulltext.queryRelationships"

_CANDIDATES: Final = " candidates"


class _SearchedIndex(NamedTuple):
    """An index with its search query. ``form`` is "vector", "lucene" or "text"."""

    name: Expression
    form: str
    query: Expression
    analyzer: Expression


def read_search(parser: Parser, match: Match) -> tuple[Clause | None, Clause]:
    """Parse the optional SEARCH of a MATCH.

    Return a clause to insert before the MATCH (or None), and the clause that replaces the MATCH.
    """
    at = parser.at
    if not parser.accept_word("SEARCH"):
        return None, match
    variable = parser.name("the variable of the MATCH")
    is_among = not parser.accept("IN")
    entity = _entity(parser, match, variable, is_among, at)
    if not is_among:
        _check_alone(parser, match, variable, entity, at)
    elif not (parser.accept_word("AMONG") and parser.accept_word("MATCHES")):
        parser.fail("IN", "AMONG MATCHES")
    name, arguments = _read_search_body(parser, variable, entity, is_among)
    yields = [(entity, variable)]
    score = None
    if parser.accept_word("SCORE"):
        parser.expect("AS")
        score = parser.record_variable(parser.any_name("a variable"))
        yields.append(("score", score))
    after = parser.expression() if parser.accept("WHERE") else None
    match = replace(match, where=all_of(each for each in (match.where, after) if each is not None))
    if is_among:
        arguments += (_candidates(parser, match, variable, score, at),)
        match = replace(match, hints=())
    call = CallProcedure(name, arguments, tuple(yields), None, position=match.position)
    if not match.optional:
        return call, match
    # The subquery returns only the hit and its score, since the parser does not know which other
    # variables are new. With AMONG MATCHES, the OPTIONAL MATCH stays to bind those variables.
    found = _as_optional_subquery(call, match, distinct=is_among)
    return (found, match) if is_among else (None, found)


def read_search_after(parser: Parser, clauses: list[Clause]) -> tuple[Clause | None, Clause | None]:
    """Parse an optional SEARCH that directly follows a WITH, as ``MATCH (m) SEARCH m``."""
    at = parser.at
    if not clauses or not isinstance(clauses[-1], With) or not parser.accept_word("SEARCH"):
        return None, None
    variable = parser.name("a variable of the WITH")
    if variable not in _distinct_columns(clauses) or not parser.accept_word("AMONG"):
        parser.error(
            "SEARCH must be the last part of a MATCH. To search the nodes of earlier rows, write "
            f"WITH DISTINCT {variable} SEARCH {variable} AMONG MATCHES (...)",
            at=at,
        )
    parser.at = at
    pattern = PathPattern(None, (NodePattern(variable, (), None),), ())
    return read_search(parser, Match((pattern,), None, False, position=parser.starts[at]))


def among_distinct_rows(clauses: list[Clause], call: Clause) -> list[Clause]:
    """Rewrite a search among the values of a preceding WITH DISTINCT to a list of clauses.

    After ``WITH DISTINCT m, x``, these are ``WITH x, collect(m) AS candidates``, the call, and
    ``WITH x, m, score``. So the search runs once for each combination of the other columns. If
    ``call`` is not this kind of search, the result is ``[call]``.
    """
    columns = _distinct_columns(clauses)
    match call:
        case CallProcedure(name, (*asked, CollectSubquery(query) as ids), ((_, variable), *score)):
            if name not in RANKED_SEARCHES.values() or variable not in columns:
                return [call]
        case _:
            return [call]
    others = tuple(ProjectionItem(Variable(n), n, False) for n in columns if n != variable)
    collected = ProjectionItem(FunctionCall("collect", (Variable(variable),)), _CANDIDATES, True)
    body = SingleQuery((Unwind(Variable(_CANDIDATES), variable), *query.parts[0].clauses))
    hit_columns = [ProjectionItem(Variable(n), n, False) for n in (variable, *dict(score).values())]
    before, after = (
        With(
            Projection((*others, *more), False, False, (), None, None), None, position=call.position
        )
        for more in ([collected], hit_columns)
    )
    return [
        before,
        replace(call, arguments=(*asked, replace(ids, query=Query((body,), ())))),
        after,
    ]


def _distinct_columns(clauses: list[Clause]) -> list[str]:
    """Return the columns of the last clause if it is a WITH DISTINCT without ``*``, else []."""
    match clauses:
        case [*_, With(projection)] if projection.distinct and not projection.star:
            return [item.name for item in projection.items]
    return []


def _entity(parser: Parser, match: Match, variable: str, is_among: bool, at: int) -> str:
    """Whether the variable of a SEARCH is a "node" or a "relationship"."""
    entities: dict[str | None, str] = {}
    for path in match.patterns:
        entities |= {step.variable: "relationship" for step in path.singles if step.hops is None}
        entities |= {node.variable: "node" for node in path.nodes}
    # SEARCH binds its variable before the path is matched. For an inner node or a relationship of a
    # shortest path, that would change which path is the shortest.
    shortest = [path for path in match.patterns if is_among and (path.selector or path.shortest)]
    inside = [node.variable for path in shortest for node in path.nodes[1:-1]]
    inside += [step.variable for path in shortest for step in path.singles]
    if variable not in entities or variable in inside:
        parser.error(
            f"SEARCH needs `{variable}` to be one node or relationship of its MATCH, and not inside"
            " a repeated or shortest path. To search any list of nodes, call"
            " rayft.search.nodes(queries, limit, {among: list})",
            at=at,
        )
    return entities[variable]


def _check_alone(parser: Parser, match: Match, variable: str, entity: str, at: int) -> None:
    """Raise an error unless the pattern of SEARCH ... IN is just one node or one relationship."""
    path, *others = match.patterns
    names = [*(node.variable for node in path.nodes), *(step.variable for step in path.singles)]
    is_longer = len(path.nodes) > 2 or (entity == "node" and path.singles)
    if others or is_longer or [each for each in names if each is not None] != [variable]:
        parser.error(
            "SEARCH ... IN returns the top hits of a whole index, so its MATCH must be one node, "
            "or one relationship between nodes without variables. For the top hits among this "
            f"pattern's matches, write SEARCH {variable} AMONG MATCHES (...)",
            at=at,
        )


def _read_search_body(
    parser: Parser, variable: str, entity: str, is_among: bool
) -> tuple[str, tuple[Expression, ...]]:
    """Parse the parenthesized part of a SEARCH. Return the procedure to call and its arguments."""
    parser.expect("(")
    sources = parser.list_of(lambda: _read_searched_index(parser))
    name, form, query, analyzer = sources[0]
    is_ranked = is_among or len(sources) > 1 or form == "text"
    if (is_ranked or form != "vector") and parser.kinds[parser.at] == "WHERE":
        parser.error(
            "This SEARCH does not support WHERE inside its brackets. Put the condition in the "
            f"WHERE of MATCH, which SEARCH {variable} AMONG MATCHES (...) applies before its LIMIT"
        )
    tests = (
        tuple(_filter_conditions(parser, variable, parser.expression()))
        if parser.accept("WHERE")
        else ()
    )
    has_skip = parser.accept_any("SKIP") or parser.accept_any("OFFSET")
    skip = parser.expression() if has_skip else Literal(0)
    parser.expect("LIMIT")
    limit = parser.expression()
    parser.expect(")")
    if is_ranked:
        listed = [ListLiteral((s.name, Literal(s.form), s.query, s.analyzer)) for s in sources]
        return RANKED_SEARCHES[entity], (ListLiteral(tuple(listed)), ListLiteral((skip, limit)))
    if form == "vector":
        called = SEARCH_NODES if entity == "node" else SEARCH_RELATIONSHIPS
        return called, (name, query, limit, ListLiteral(tests), skip)
    called = _TEXT_NODES if entity == "node" else _TEXT_RELATIONSHIPS
    options = (("skip", skip), ("limit", limit), ("analyzer", analyzer))
    return called, (name, query, MapLiteral(options))


def _read_searched_index(parser: Parser) -> _SearchedIndex:
    """Parse ``VECTOR INDEX name FOR query`` or ``FULLTEXT INDEX name FOR query``."""
    form = "lucene" if parser.accept_word("FULLTEXT") else "vector"
    if form == "vector" and not parser.accept_word("VECTOR"):
        parser.fail("VECTOR INDEX", "FULLTEXT INDEX")
    parser.expect("INDEX")
    name = parser.written_parameter() or Literal(parser.any_name("the name of an index"))
    parser.expect("FOR")
    begin = parser.at
    if form == "lucene" and parser.accept_word("PLAIN") and parser.accept_any("TEXT"):
        form = "text"
    else:
        parser.at = begin  # a variable may be called plain
    query = parser.expression()
    if form == "vector" or not parser.accept("WITH"):
        return _SearchedIndex(name, form, query, Literal(None))
    parser.expect_word("ANALYZER")
    return _SearchedIndex(name, form, query, parser.expression())


def _candidates(
    parser: Parser, match: Match, variable: str, score: str | None, at: int
) -> Expression:
    """Build a subquery that collects the candidate ids for SEARCH ... AMONG MATCHES.

    It applies all conditions of the MATCH except those on the score.
    """
    for node in descendants(match):
        # The conditions are copied into the subquery, so each level of nested searches would double
        # the size of the statement.
        if isinstance(node, CallProcedure) and node.name in RANKED_SEARCHES.values():
            parser.error(
                "SEARCH ... AMONG MATCHES cannot have another SEARCH of this form nested in its "
                "conditions. Run the inner SEARCH in an earlier MATCH",
                at=at,
            )
    where = all_of(each for each in conjuncts(match.where) if score not in free_variables(each))
    item = ProjectionItem(FunctionCall("id", (Variable(variable),)), f"id({variable})", True)
    ending = Return(Projection((item,), False, True, (), None, None), position=match.position)
    body = SingleQuery((replace(match, where=where, optional=False), ending))
    return CollectSubquery(Query((body,), ()), position=match.position)


def _filter_conditions(parser: Parser, variable: str, where: Expression) -> Iterator[Expression]:
    """Yield a list ``[key, operator, value]`` for each comparison in the WHERE of a SEARCH."""
    if isinstance(where, Binary) and where.operator == "AND":
        yield from _filter_conditions(parser, variable, where.left)
        yield from _filter_conditions(parser, variable, where.right)
        return
    if isinstance(where, Comparison):
        pairs = zip(where.operands, where.operators, where.operands[1:], strict=False)
        for left, operator, right in pairs:
            yield from _filter_conditions(parser, variable, Binary(operator, left, right))
        return
    key: str | None = None
    operator = ""
    value: Expression = Literal(None)
    if isinstance(where, Property):
        key = _property_key(variable, where)
        operator = "="
        value = Literal(True)
    elif isinstance(where, Unary) and where.operator == "NOT":
        key = _property_key(variable, where.operand)
        operator = "="
        value = Literal(False)
    elif isinstance(where, IsNull):
        key = _property_key(variable, where.operand)
        operator = "IS NOT NULL" if where.negated else "IS NULL"
    elif isinstance(where, Binary) and where.operator in ("=", "<", "<=", ">", ">=", "IN"):
        key = _property_key(variable, where.left)
        operator = where.operator
        value = where.right
        if key is None and operator != "IN":
            key = _property_key(variable, where.right)
            value = where.left
            operator = MIRRORED_OPERATORS[operator]
    if key is None:
        parser.error(
            f"The WHERE of SEARCH can only compare properties of `{variable}` with values by =, "
            "<, <=, >, >=, IN or IS NULL, or test Boolean properties, joined by AND. Put other "
            f"conditions in the WHERE of MATCH, and write SEARCH {variable} AMONG MATCHES (...)",
        )
    yield ListLiteral((Literal(key), Literal(operator), value))


def _property_key(variable: str, expression: Expression) -> str | None:
    if isinstance(expression, Property) and expression.subject == Variable(variable):
        return expression.key
    return None


def _as_optional_subquery(call: CallProcedure, match: Match, *, distinct: bool) -> CallSubquery:
    """Rewrite OPTIONAL MATCH ... SEARCH to a subquery that returns nulls if it finds nothing."""
    items = tuple(
        ProjectionItem(Variable(name), name, True, position=match.position)
        for _, name in call.yields or ()
    )
    ending = Return(Projection(items, False, distinct, (), None, None), position=match.position)
    body = SingleQuery((call, Match(match.patterns, match.where, False, match.hints), ending))
    return CallSubquery(Query((body,), ()), (), True, True, position=match.position)
