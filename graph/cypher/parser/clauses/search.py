"""SEARCH, by which MATCH takes its node or relationship from a vector or full-text index.

::

    MATCH (m:Film) SEARCH m IN (VECTOR INDEX plots FOR $v WHERE m.year > 2000 LIMIT 5) SCORE AS s

It is written as a call, whose rows MATCH and its WHERE then test::

    CALL `@search nodes`('plots', $v, 5, [['year', '>', 2000]]) YIELD node AS m, score AS s
    MATCH (m:Film)

The WHERE inside the brackets chooses among all vectors, so it loses none of the five; what it may
say is a comparison of a property with a value, or several joined by AND. A FULLTEXT INDEX has no
such WHERE, and the call is that of ``db.index.fulltext.queryNodes``.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from rayft.graph.cypher.syntax import (
    Binary,
    CallProcedure,
    CallSubquery,
    Comparison,
    Expression,
    IsNull,
    ListLiteral,
    Literal,
    MapLiteral,
    Match,
    Projection,
    ProjectionItem,
    Property,
    Query,
    Return,
    SingleQuery,
    Variable,
)

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.parser import Parser

__all__ = ["SEARCH_NODES", "SEARCH_RELATIONSHIPS", "as_one_clause", "read_search"]

# Nobody can write such a name.
SEARCH_NODES: Final = "@search nodes"
SEARCH_RELATIONSHIPS: Final = "@search relationships"

_TEXT_NODES: Final = "db.index.fulltext.queryNodes"
_TEXT_RELATIONSHIPS: Final = "db.index.fulltext.queryRelationships"

_FLIPPED: Final = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}


def read_search(parser: Parser, match: Match) -> CallProcedure | None:
    """The call that a SEARCH means, if one follows the patterns of MATCH."""
    at = parser.at
    if not parser.accept_word("SEARCH"):
        return None
    nodes = [node for path in match.patterns for node in path.nodes]
    steps = [step for path in match.patterns for step in path.singles]
    variable = parser.name("the variable of the MATCH")
    names = [*(node.variable for node in nodes), *(step.variable for step in steps)]
    bound = [each for each in names if each is not None]
    if bound != [variable] or len(match.patterns) != 1 or len(nodes) > 2:
        parser.error(
            "MATCH with SEARCH has one variable, which SEARCH is about: one node, or one"
            " relationship between nodes without variables. Write another MATCH for the rest",
            at=at,
        )
    parser.expect("IN")
    parser.expect("(")
    texts = parser.accept_word("FULLTEXT")
    if not texts and not parser.accept_word("VECTOR"):
        parser.fail("VECTOR INDEX", "FULLTEXT INDEX")
    parser.expect("INDEX")
    name = parser.any_name("the name of an index")
    parser.expect("FOR")
    wanted = parser.expression()
    where = parser.expression() if not texts and parser.accept("WHERE") else None
    tests = () if where is None else tuple(_tests(parser, variable, where))
    parser.expect("LIMIT")
    limit = parser.expression()
    if not parser.accept(")"):
        parser.fail("')'")
    yields = [("relationship" if steps else "node", variable)]
    if parser.accept_word("SCORE"):
        parser.expect("AS")
        yields.append(("score", parser.record_variable(parser.any_name("a variable"))))
    if texts:
        called = _TEXT_RELATIONSHIPS if steps else _TEXT_NODES
        options = MapLiteral((("limit", limit),))
        arguments: tuple[Expression, ...] = (Literal(name), wanted, options)
    else:
        called = SEARCH_RELATIONSHIPS if steps else SEARCH_NODES
        arguments = (Literal(name), wanted, limit, ListLiteral(tests))
    return CallProcedure(called, arguments, tuple(yields), None, position=match.position)


def _tests(parser: Parser, variable: str, where: Expression) -> Iterator[Expression]:
    """Yield a list ``[key, operator, value]`` for each comparison in the WHERE of a SEARCH."""
    if isinstance(where, Binary) and where.operator == "AND":
        yield from _tests(parser, variable, where.left)
        yield from _tests(parser, variable, where.right)
        return
    if isinstance(where, Comparison):
        pairs = zip(where.operands, where.operators, where.operands[1:], strict=False)
        for left, operator, right in pairs:
            yield from _tests(parser, variable, Binary(operator, left, right))
        return
    key: str | None = None
    operator = ""
    value: Expression = Literal(None)
    if isinstance(where, IsNull):
        key, operator = _key(variable, where.operand), "IS NOT NULL" if where.negated else "IS NULL"
    elif isinstance(where, Binary) and where.operator in (*_FLIPPED, "IN"):
        key, operator, value = _key(variable, where.left), where.operator, where.right
        if key is None and operator != "IN":
            key, operator, value = _key(variable, where.right), _FLIPPED[operator], where.left
    if key is None:
        parser.error(
            f"The WHERE of SEARCH compares properties of `{variable}` with values by =, <, <=, >,"
            " >=, IN or IS NULL, joined by AND. Other conditions can stand after the brackets",
        )
    yield ListLiteral((Literal(key), Literal(operator), value))


def _key(variable: str, expression: Expression) -> str | None:
    if isinstance(expression, Property) and expression.subject == Variable(variable):
        return expression.key
    return None


def as_one_clause(call: CallProcedure, match: Match) -> CallSubquery:
    """OPTIONAL MATCH with SEARCH: a subquery that gives a row of nulls if it finds nothing."""
    items = tuple(
        ProjectionItem(Variable(name), name, True, position=match.position)
        for _, name in call.yields or ()
    )
    ending = Return(Projection(items, False, False, (), None, None), position=match.position)
    body = SingleQuery((call, Match(match.patterns, match.where, False, match.hints), ending))
    return CallSubquery(Query((body,), ()), (), True, True, position=match.position)
