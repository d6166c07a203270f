"""Memgraph's ``DROP GRAPH``, as a query that removes triggers, sources, schema and data in turn.

Each step has its own transactions, and the data is deleted in batches. The privileges of all steps
are checked before the first one.
"""

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.parser.base import TokenCursor
from rayft.graph.cypher.parser.sources import drop_call


def read_drop_graph(parser: TokenCursor, mode: s.Mode) -> s.Query | None:
    """Parse DROP GRAPH if it is next, and return the equivalent query."""
    at = parser.at
    if parser.kinds[at] != "DROP" or parser.values[at + 1].upper() != "GRAPH":
        return None
    parser.at += 2
    if parser.kinds[parser.at] not in (";", "EOF"):
        parser.error("DROP GRAPH empties the current database. For another, write DROP DATABASE")
    nodes = s.PathPattern(None, (s.NodePattern("n", (), None),), ())
    clauses = (
        _committed(
            s.CallProcedure("apoc.trigger.dropAll", (s.Literal(None),), (("name", "_"),), None)
        ),
        _committed(drop_call(None, None, if_exists=True)),
        _committed(s.CallProcedure("@drop schema", (), None, None)),
        s.Match((nodes,), None, False),
        _committed(s.Delete((s.Variable("n"),), True)),
    )
    return s.Query((s.SingleQuery(clauses),), (), mode=mode)


def _committed(clause: s.Clause) -> s.Clause:
    inner = s.Query((s.SingleQuery((clause, s.Finish())),), ())
    return s.CallSubquery(inner, (), True, False, s.InTransactions(s.Literal(10_000)))
