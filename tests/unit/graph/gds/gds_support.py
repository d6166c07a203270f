"""An engine with a leader's root and a follower's, for the tests of ``gds``."""

from random import Random
from typing import Any

from neo4j.time import DateTime

from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.cypher.runtime.budget import StatementCaller
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set_codec import decode, encode

ENGINE = Engine()


class Database:
    """Runs each statement as a transaction, and checks that a follower gets the same state."""

    def __init__(self, *script: str) -> None:
        self.root, self._follower = Root.empty(), Root.empty()
        self._allocator, self._random = IdAllocator(0, 0), Random(1)
        self.caller = StatementCaller()
        self.limits: dict[str, Any] = {}
        for text in script:
            self.run(text)

    def run(self, text: str, /, **parameters: Any) -> list[dict[str, Any]]:
        transaction = Transaction(
            ENGINE,
            self.root.fork(),
            self._allocator,
            now=DateTime(2024, 1, 1),
            random=self._random,
            limits=QueryLimits(caller=lambda _: self.caller, **self.limits),
        )
        result = transaction.run(ENGINE.prepare(text), parameters)
        rows = [dict(zip(result.fields, row, strict=True)) for row in result.rows()]
        if not transaction.write_set.empty:
            self.root = stored_root(transaction.root)
            self._follower.apply(decode(encode(transaction.write_set)))
            assert digest(self._follower) == digest(self.root)
        return rows

    def one(self, text: str, /, **parameters: Any) -> dict[str, Any]:
        (row,) = self.run(text, **parameters)
        return row

    def tuples(self, text: str, /, **parameters: Any) -> list[tuple[Any, ...]]:
        return [tuple(row.values()) for row in self.run(text, **parameters)]

    def call(self, name: str, graph: Any = "g", /, **configuration: Any) -> list[dict[str, Any]]:
        return self.run(f"CALL gds.{name}($g, $c)", g=graph, c=configuration)

    def values(self, name: str, graph: str = "g", /, **configuration: Any) -> dict[int, Any]:
        """The first column of an algorithm's stream after the node's id, by that id."""
        rows = self.call(f"{name}.stream", graph, **configuration)
        return {row["nodeId"]: list(row.values())[1] for row in rows}
