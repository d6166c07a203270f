"""Memgraph's directives before and after a query.

::

    USING INDEX :Label(key), :Other, PARALLEL EXECUTION 4, HOPS LIMIT 1000    before it
    USING PERIODIC COMMIT 1000                                                before it
    CALL name(...) PROCEDURE MEMORY LIMIT 100 MB YIELD ...                    in it
    QUERY MEMORY LIMIT 100 MB | UNLIMITED                                     behind it

Hints and limits are ignored: the planner chooses indexes itself, and the server's own limits apply.
PERIODIC COMMIT commits after the given number of rows of the first clause, as
``CALL (*) { ... } IN TRANSACTIONS OF 1000 ROWS`` does.
"""

from typing import TYPE_CHECKING

from rayft.graph.cypher import syntax as s

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.base import TokenCursor


def read_directives(parser: TokenCursor) -> s.Expression | None:
    """Parse any ``USING ...`` directives. Return the batch size of PERIODIC COMMIT, or None."""
    rows: s.Expression | None = None
    if not parser.accept_word("USING"):
        return None
    while True:
        if parser.accept_any("PERIODIC"):
            parser.expect_word("COMMIT")
            rows = _number(parser)
        elif parser.accept_any("HOPS"):
            parser.expect_word("LIMIT")
            _number(parser)
        elif parser.accept_any("PARALLEL"):
            parser.expect_word("EXECUTION")
            parser.number_at()
        elif parser.kinds[parser.at] == ":" or parser.accept_any("INDEX"):
            _index(parser)
        else:
            parser.fail("INDEX", "PERIODIC COMMIT", "HOPS LIMIT", "PARALLEL EXECUTION")
        if not parser.accept(",") and not parser.accept_word("USING"):
            return rows


def read_memory_limit(parser: TokenCursor, of: str) -> None:
    """Skip a directive such as ``QUERY MEMORY LIMIT 100 MB``. ``of`` is QUERY or PROCEDURE."""
    if not (_follows(parser, "MEMORY") and parser.accept_any(of)):
        return
    parser.expect_word("MEMORY")
    if parser.accept_any("UNLIMITED"):
        return
    parser.expect_word("LIMIT")
    _number(parser)
    parser.expect_word("MB", "KB")


def in_batches(parser: TokenCursor, query: s.Query, rows: s.Expression) -> s.Query:
    """Rewrite a query to commit after each batch of its first clause's rows."""
    if len(query.parts) > 1 or len(query.parts[0].clauses) < 2:
        parser.error("PERIODIC COMMIT needs a query of two clauses or more, without UNION")
    first, *rest = query.parts[0].clauses
    if isinstance(rest[-1], s.Return):
        parser.error(
            "A query with PERIODIC COMMIT cannot end with RETURN: write CALL (row) { ... } IN "
            "TRANSACTIONS OF 1000 ROWS before the RETURN"
        )
    inner = s.Query((s.SingleQuery(tuple(rest)),), ())
    transactions = s.InTransactions(rows)
    position = rest[0].position
    batches = s.CallSubquery(inner, (), True, False, transactions, position=position)
    return s.Query((s.SingleQuery((first, batches)),), ())


def _index(parser: TokenCursor) -> None:
    parser.expect(":")
    parser.any_name("a label")
    if parser.accept("("):
        parser.list_of(parser.property_path)
        parser.expect(")")


def _number(parser: TokenCursor) -> s.Expression:
    if parameter := parser.written_parameter():
        return parameter
    position = parser.starts[parser.at]
    number = parser.number_at()
    if number is None:
        parser.fail("a number")
    return s.Literal(number, position=position)


def _follows(parser: TokenCursor, word: str) -> bool:
    at = parser.at + 1
    return at < len(parser.values) and parser.values[at].upper() == word
