"""``CALL tx.setMetaData({...})`` and ``tx.getMetaData()``: what a client says of its transaction.

It is the same as the metadata that drivers send with BEGIN, and SHOW TRANSACTIONS shows it. The
connection's gateway keeps it, so a statement with such a call cannot use the graph.
"""

from __future__ import annotations

import asyncio
import random
import re
from typing import Any

from neo4j.time import DateTime

from rayft.actors.gateway.cluster.caller import Caller
from rayft.actors.statements.selection import Table
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack

__all__ = ["answer_metadata"]

_CALL = re.compile(rb"\s*CALL\s+tx\.[gs]etMetaData\b", re.IGNORECASE)


async def answer_metadata(caller: Caller, query: bytes, parameters: dict[str, Any]) -> Table | None:
    """The answer if ``query`` is such calls, with WITH and RETURN at most; else None.

    Raises ``GraphError``: the argument is no map, or cannot be computed.
    """
    if not _CALL.match(query):
        return None
    packed = caller.client.metadata
    data = [unpack(packed, 0, RESULTS)[0] if packed else {}]
    table = await asyncio.to_thread(_run, query.decode("utf-8", "replace"), parameters, data)
    if len(data) > 1:
        caller.client.set_metadata(data[-1])
    return table


def _run(query: str, parameters: dict[str, Any], data: list[Any]) -> Table | None:
    """``data`` ends with the metadata, and gets what is set. None if there are other clauses.

    It brings the engine into the gateway, so it is for a thread other than the event loop's.
    """
    from rayft.graph.cypher.procedures.procedures import Procedure
    from rayft.graph.cypher.syntax import CallProcedure, Query, Return, With
    from rayft.graph.engine import Engine, Transaction
    from rayft.graph.storage.store import Root

    def note(root: Any, arguments: tuple[Any, ...]) -> list[tuple[Any, ...]]:
        data.append(arguments[0])
        return []

    procedures = (
        Procedure("tx.setMetaData", (("data", "map"),), (), note),
        Procedure("tx.getMetaData", (), (("metadata", "map"),), lambda *_: [(data[-1],)]),
    )
    engine = Engine({procedure.name: procedure for procedure in procedures})
    prepared = engine.prepare(query)
    statement = prepared.shape.statement
    if not isinstance(statement, Query) or not all(
        isinstance(clause, With | Return)
        or (isinstance(clause, CallProcedure) and clause.name.startswith("tx."))
        for part in statement.parts
        for clause in part.clauses
    ):
        return None
    options: dict[str, Any] = {"now": DateTime.utc_now(), "random": random.Random()}  # noqa: S311
    transaction = Transaction(engine, Root.empty(), None, read_only=True, **options)
    result = transaction.run(prepared, parameters)
    return list(result.fields), [list(row) for row in result.rows()]
