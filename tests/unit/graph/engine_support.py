"""A graph that tests can query, and the options they vary."""

import os
from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path as File
from random import Random
from typing import Any

import numpy as np
import pytest
from neo4j.time import DateTime

from rayft.graph.engine import Engine, QueryLimits, Result, Transaction
from rayft.graph.errors import GraphError
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import decode, encode
from rayft.graph.values import Node, Path, Relationship

NOW = DateTime(2024, 5, 17, 12, 30, 0, 0)


@lru_cache(maxsize=1)
def _engine_of(test_file: str) -> Engine:
    """The graphs of one file of tests share plans, as the transactions of a server do.

    Files share none, so their order does not matter.
    """
    return Engine()


class Graph:
    """One root and an engine. Every ``run`` is a transaction of its own."""

    def __init__(self, *script: str, chunk_rows: int = 2048) -> None:
        self.engine = _engine_of(os.environ.get("PYTEST_CURRENT_TEST", "").partition("::")[0])
        self.root = Root.empty()
        self.allocator = IdAllocator(0, 0)
        self.limits = QueryLimits(chunk_rows=chunk_rows)
        self.log: list[WriteSet] = []
        for text in script:
            self.run(text)

    def fork(self, chunk_rows: int = 2048) -> Graph:
        """Another graph with the same contents, which goes its own way."""
        other = Graph(chunk_rows=chunk_rows)
        other.root = self.root.fork()
        other.allocator = IdAllocator(self.allocator.nodes(0), self.allocator.relationships(0))
        other.log = list(self.log)
        return other

    def transaction(self, **options: Any) -> Transaction:
        settings: dict[str, Any] = {"now": NOW, "limits": self.limits, "random": Random(3)}
        return Transaction(self.engine, self.root, self.allocator, **{**settings, **options})

    def result(self, text: str, parameters: Mapping[str, Any] | None = None) -> Result:
        transaction = self.transaction()
        result = transaction.run(self.engine.prepare(text), parameters or {})
        self.root = transaction.root
        if not transaction.write_set.empty:
            self.log.append(transaction.write_set)
        return result

    def run(self, text: str, **parameters: Any) -> list[tuple[Any, ...]]:
        return self.result(text, parameters).rows()

    def column(self, text: str, **parameters: Any) -> list[Any]:
        return [row[0] for row in self.run(text, **parameters)]

    def value(self, text: str, **parameters: Any) -> Any:
        rows = self.run(text, **parameters)
        assert len(rows) == 1 and len(rows[0]) == 1, rows
        return rows[0][0]

    def error(self, text: str, **parameters: Any) -> GraphError:
        """The error of a write, which must leave the root that others share as it was."""
        before = self.digest()
        with pytest.raises(GraphError) as raised:
            transaction = self.transaction(shared=True)
            transaction.run(self.engine.prepare(text), parameters)
            self.root.fork().apply(transaction.write_set)
        assert self.digest() == before
        return raised.value

    def node_ids(self) -> list[int]:
        """The ids of all nodes, ascending. In an aged graph they are not 0, 1, 2 and so on."""
        return self.fork().column("MATCH (n) RETURN id(n) ORDER BY id(n)")

    def relationship_ids(self) -> list[int]:
        return self.fork().column("MATCH ()-[r]->() RETURN id(r) ORDER BY id(r)")

    def ranks(self, ids: list[int]) -> list[int]:
        """The position of each of some ids in ``node_ids``."""
        return list(map(self.node_ids().index, ids))

    def replayed(self) -> Root:
        """A fresh root to which everything written here was applied, by way of bytes."""
        root = Root.empty()
        for write_set in self.log:
            root.apply(decode(encode(write_set)))
        return root

    def digest(self) -> bytes:
        return digest(self.root)


def all_ids(scan, name=None, limit=1 << 30):
    """A page may end before its limit, so follow the scan to its end."""
    ids, start = scan(name, 0, limit)
    while start is not None:
        page, start = scan(name, start, limit)
        ids = np.concatenate([ids, page])
    return ids


def lay_flat(graph: Graph) -> None:
    """Read relationships until the store has laid them out flat, as it does in a busy graph."""
    ids = all_ids(graph.root.scan_nodes)
    for _ in range(40):
        graph.root.expand(ids, "both")


def plain(value: Any) -> Any:
    """Values without identity of Python objects: entities by id, containers by content."""
    if isinstance(value, Node):
        return ("node", value.id, value.labels, plain(value.properties))
    if isinstance(value, Relationship):
        return ("relationship", value.id, value.type, value.start, value.end)
    if isinstance(value, Path):
        return ("path", plain(value.nodes), plain(value.relationships))
    if isinstance(value, (list, tuple)):
        return [plain(item) for item in value]
    if isinstance(value, dict):
        return {key: plain(item) for key, item in value.items()}
    return value


def lines(test_file: str, name: str) -> list[list[str]]:
    """A table of cases beside a test's file: statements or expressions and their answers."""
    text = File(test_file).with_name(name).read_text()
    return [line.split("\t") for line in text.splitlines() if line[0] != "#"]


def shown(value: Any) -> str:
    """A value as the table has it."""
    if isinstance(value, (list, tuple)):
        return f"[{', '.join(map(shown, value))}]"
    if isinstance(value, dict):
        return f"{{{', '.join(f'{key}: {shown(value[key])}' for key in sorted(value))}}}"
    return value.iso_format() if hasattr(value, "iso_format") else repr(value)


def answer_to(graph: Graph, text: str) -> str:
    """The rows as the table has them, or the code of an error."""
    try:
        return shown(graph.run(text))
    except GraphError as error:
        return f"! {error.code}"
