"""Work over a whole stored graph holds a bounded part of its values, however large they are."""

from collections.abc import Callable, Iterator
from functools import partial
from random import Random
from typing import Any

import pytest
from neo4j.time import DateTime

from rayft.graph.branches.diff import diff
from rayft.graph.engine import Engine, Transaction
from rayft.graph.storage.cells.stored_values import DECODED
from rayft.graph.storage.digest import digest
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import WriteSet
from tests.queries.growth.steps import cost_of
from tests.queries.randomized.settings import sparse_cells
from tests.queries.randomized.thresholds import change
from tests.support.block_store import BlockStore

pytestmark = pytest.mark.extended(needs="large data")

NODES, SMALL, LARGE = 120, 10, 30_000
# All limits on bytes are lowered to this, so that a few megabytes are many portions.
PORTION = 50_000
ENGINE = Engine()


def run(text: str, root: Root) -> Root:
    ids = IdAllocator(root.next_node_id, root.next_relationship_id)
    transaction = Transaction(ENGINE, root.fork(), ids, now=DateTime(2024, 1, 1), random=Random(0))
    for _ in transaction.run(ENGINE.prepare(text)).chunks():
        pass
    return transaction.root


def stored(size: int, pad: str = "x") -> Root:
    root, write_set = Root.empty(), WriteSet()
    for n in range(NODES):
        write_set.create_node(n, ("Text",), {"text": f"{n}" + pad * size})
        write_set.create_relationship(n, "R", n, n, {"data": pad.encode() * size})
    root.apply(write_set)
    return BlockStore().reopened(root)


@pytest.fixture(params=["dense", "sparse"], autouse=True)
def form_of_cells(request: pytest.FixtureRequest) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:  # the form must outlast a test's own ``undo``
        if request.param == "sparse":
            change(patch, sparse_cells(512))
        yield


@pytest.fixture(autouse=True)
def small_portions(form_of_cells: None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(DECODED, "bytes_max", PORTION)
    for name in (
        "cells.portions.PORTION_BYTES",
        "cells.properties._PAGE_BYTES",
        "digest._HELD_BYTES_MAX",
        "snapshot._FRAME_BYTES",
    ):
        monkeypatch.setattr(f"rayft.graph.storage.{name}", PORTION)


ACTIONS: dict[str, Callable[[Root], Any]] = {
    "digest": digest,
    "image": lambda root: sum(map(len, write_snapshot(root))),
    "nodes": partial(run, "MATCH (n) RETURN id(n), labels(n), properties(n)"),
    "relationships": partial(run, "MATCH (a)-[r]->(b) RETURN id(a), id(b), type(r), properties(r)"),
    "filter": partial(run, "MATCH (n:Text) WHERE n.text ENDS WITH 'y' RETURN count(*)"),
    "schema": partial(run, "CALL db.schema.relTypeProperties()"),
    "write": partial(run, "CREATE (:Text {text: 'new'})"),
    "delete": partial(run, "MATCH (n) DETACH DELETE n"),
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("name", [*ACTIONS, "diff"])
def test_memory_does_not_follow_the_size_of_all_values(name: str) -> None:
    def peak_bytes(size: int) -> int:
        action = ACTIONS.get(name) or partial(diff, stored(size, "y"))
        return cost_of(partial(action, stored(size))).peak_bytes

    peak_bytes(SMALL)  # plans and imports
    assert peak_bytes(LARGE) < peak_bytes(SMALL) + NODES * LARGE // 5


def test_portions_change_neither_an_image_nor_a_digest(monkeypatch: pytest.MonkeyPatch) -> None:
    root = stored(2_000, "é")
    image, hashed = list(write_snapshot(root)), digest(root)
    monkeypatch.undo()
    assert digest(root) == digest(read_snapshot(image)) == hashed
