"""A write that meets a damaged block raises the error, and nobody can see half of it."""

from collections.abc import Callable
from contextlib import suppress
from itertools import count
from random import Random
from typing import Any

import numpy as np
import pytest
from neo4j.time import DateTime

from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.engine import Engine, Transaction
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.digest import digest
from rayft.graph.storage.index.sort_keys import END
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.stored import chunks, heaps
from rayft.graph.storage.stored.roots import open_root
from rayft.graph.storage.write_set import WriteSet
from tests.queries.randomized.settings import sparse_cells
from tests.queries.randomized.thresholds import change
from tests.support.block_store import BlockStore, Held

pytestmark = pytest.mark.extended(needs="generated cases")

ENGINE = Engine()
CREATE = "CREATE (:P:L1 {id: -1, name: 'new', rare1: 'new', unknown: 1})"


def begin(root: Root, **options: Any) -> Transaction:
    ids = IdAllocator(root.next_node_id, root.next_relationship_id)
    return Transaction(ENGINE, root, ids, now=DateTime(2024, 1, 1), random=Random(0), **options)


def run(root: Root, text: str) -> Transaction:
    transaction = begin(root)
    transaction.run(ENGINE.prepare(text)).rows()
    return transaction


@pytest.fixture
def opened(monkeypatch: pytest.MonkeyPatch) -> Callable[[], Root]:
    """Opens a graph that has blocks of every kind, none of which has been read."""
    change(monkeypatch, sparse_cells(100))
    monkeypatch.setattr(chunks, "_LONE_CELLS_MAX", 2)
    monkeypatch.setattr(heaps, "_UNHASHED_MAX", 10)
    root, store = Root.empty(), BlockStore()
    run(root, "CREATE CONSTRAINT FOR (p:P) REQUIRE p.id IS UNIQUE")
    run(root, "CREATE INDEX FOR (p:P) ON (p.name)")
    run(
        root,
        "UNWIND range(1, 300) AS i CREATE (p:P {id: i, name: 'n' + i})-[:R {note: 'r' + i}]->(p) "
        "SET p['rare' + i % 5] = 'v' + i, p:$('L' + i % 5)",
    )
    top = store.write(root)
    return lambda: open_root(top, store)


def fails_at(turn: int, work: Callable[..., object], *arguments: Any) -> bool:
    """Let one read of a block fail, and say whether ``work`` got so far. It must raise then."""
    reads, read = count(), Held.read

    def failing(block: Held) -> memoryview:
        if next(reads) == turn:
            raise CorruptionError("injected")
        return read(block)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Held, "read", failing)
        try:
            work(*arguments)
        except CorruptionError:
            return True
    assert next(reads) <= turn, "the error was swallowed"
    return False


def contents(root: Root) -> list[Any]:
    lists = [part.tolist() for part in root.expand(np.arange(root.next_node_id), "both")]
    entries = {name: list(each.walk(b"", END)) for name, each in root.ranges.items()}
    return [digest(root), lists, entries, root.dangling]


@pytest.mark.sampled(5)
@pytest.mark.parametrize("earlier", [0, 2])
@pytest.mark.parametrize(
    "text",
    [
        CREATE,
        "MATCH (p:P {id: 7}) SET p.first = 1, p.name = 'other', p.rare2 = 'x', p:L3 REMOVE p:L2",
        "MATCH (p:P {id: 7}) CREATE (p)-[:R {note: 'new'}]->(:Q)",
        "MATCH (p:P {id: 7}) DETACH DELETE p",
        "MATCH (p:P) SET p.first = 1, p.name = p.name + '!', p.rare1 = 'x', p:L1",
        "MATCH (p:P), (q:P) WHERE q.id < 9 CREATE (p)-[:R {note: 'new'}]->(q)",
        "MATCH (p:P) WHERE p.id > 20 DETACH DELETE p",
        "CREATE INDEX FOR (p:L1) ON (p.rare1, p.unknown)",
    ],
)
def test_an_error_at_each_read_of_a_block_spoils_no_other_root(
    opened, text: str, earlier: int
) -> None:
    def start() -> Root:
        root = opened()
        for rows in (1, 50)[:earlier]:  # so that the root has chunks that it writes in place
            run(root, f"UNWIND range(1, {rows}) AS i CREATE (:Q {{first: i}})")
        return root

    done, before = run(start(), text), contents(start())
    for turn in count():
        root = start()
        fork = root.fork()
        if not fails_at(turn, fork.apply, done.write_set):
            break
        with suppress(AttributeError):  # a root that has half of the write set is lost
            assert contents(fork) == before, f"read {turn}"
        assert contents(root) == before, f"read {turn}"
        root.apply(done.write_set)
        assert contents(root) == contents(done.root), f"read {turn}"
    assert turn, "the write has read no block"


@pytest.mark.parametrize("policy", [ALWAYS, NEVER])
def test_a_statement_reports_the_error_and_does_not_run_again(opened, policy) -> None:
    for turn in count():
        transaction = begin(root := opened(), shared=True)
        transaction.code_generation = policy
        if not fails_at(turn, lambda t: (t.run(ENGINE.prepare(CREATE)), t.root), transaction):
            break
        assert root.node_count == 300
    assert turn > 1 and transaction.root.node_count == 301


def test_a_lost_write_is_not_found_in_shared_indexes(opened) -> None:
    root, doomed = opened(), WriteSet()
    run(root, "CREATE FULLTEXT INDEX words FOR (q:Q) ON EACH [q.text]")
    run(root, "CREATE VECTOR INDEX near FOR (q:Q) ON q.at")
    run(root, "CREATE TEXT INDEX FOR (q:Q) ON (q.text)")
    run(root, "CREATE (:Q {text: 'word', at: [1.0, 2.0]})")
    doomed.create_node(400, ("Q",), {"text": "word", "at": [1.0, 2.0]})
    doomed.create_node(401, (), {"name": "new"})
    assert fails_at(0, root.fork().apply, doomed)
    for search in (
        "CALL db.index.fulltext.queryNodes('words', 'word') YIELD node",
        "CALL db.index.vector.queryNodes('near', 5, [1.0, 2.0]) YIELD node",
        "MATCH (node:Q) WHERE node.text CONTAINS 'word'",
    ):
        assert begin(root).run(ENGINE.prepare(f"{search} RETURN id(node)")).rows() == [(300,)]
