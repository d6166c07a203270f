"""Keeps reader processes from building their own copies of in-memory search indexes.

A large search index that has just been built is not in a checkpoint's files yet, and each reader
would build its own copy. So a reader has an empty stand-in for such an index, and leaves the
statements that may search it to its server.

A *heap index* is such an index that exists only in the server's memory.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import NoReturn

from rayft.actors.database.storage.roots import StoredRoot, StoredRoots
from rayft.actors.database.storage.uploaded_blocks import ARRIVAL, UPLOAD
from rayft.bolt import status as codes
from rayft.graph.algorithms.procedures import algorithm_procedures
from rayft.graph.cypher.plan import IndexArea, IndexSearch
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.engine import Prepared
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.schema import FULLTEXT, SEARCHED
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import Lender
from rayft.graph.values.vector import Vector

_ALGORITHMS = frozenset(algorithm_procedures())


class _AbsentIndex(Index):
    """A placeholder index that stores no entries, and refuses every search."""

    __slots__ = ()

    def keys(self, columns: Sequence[Vector]) -> list[Key | None]:
        return [None] * len(columns[0])

    def wait(self, check: Callable[[], None]) -> NoReturn:
        raise GraphError(
            f"The query needs the index '{self.info.name}', which the reader process that ran it "
            "does not have. Run it again; the server will then run it.",
            code=codes.LEADER_SWITCH,
        )


@dataclass(frozen=True, slots=True)
class _IndexedGraph:
    stored: StoredRoot

    def open(self, lend: Lender | None = None) -> Root:
        return self.stored.open(lambda _, info: _AbsentIndex(info))


class WithoutHeapIndexes(StoredRoots):
    """A checkpoint's graphs, which open with empty placeholders for their in-memory indexes."""

    def __init__(self, graphs: StoredRoots) -> None:
        self._graphs = graphs

    def __getitem__(self, number: int) -> StoredRoot:
        stored = self._graphs[number]
        return stored if number in (UPLOAD, ARRIVAL) else _IndexedGraph(stored)

    def __iter__(self) -> Iterator[int]:
        return iter(self._graphs)

    def __len__(self) -> int:
        return len(self._graphs)


def drop_heap_indexes(root: Root) -> None:
    """Replace the in-memory indexes that log entries have created by empty placeholders."""
    searches = (root.schema.indexes[name] for name in root.searches)
    _drop(root, [index for index in searches if index.expected])


def drop_search_indexes(root: Root) -> None:
    """Replace all search indexes by empty placeholders, also those that are still small."""
    _drop(root, [root.schema.indexes[name] for name in root.searches])


def _drop(root: Root, indexes: Sequence[Index]) -> None:
    for index in (*root.schema.stand_ins, *indexes):
        if not isinstance(index, _AbsentIndex):
            root.schema = root.schema.replaced(_AbsentIndex(index.info))
            root.searches = {n: kept for n, kept in root.searches.items() if n != index.info.name}


def may_search_heap_index(prepared: Prepared, root: Root) -> bool:
    """Whether a statement may use an in-memory index that readers lack, by plan or procedure."""
    absent_kinds = {index.info.kind for index in root.schema.stand_ins}
    # Assume that any procedure may search an index, except the graph algorithms, and the full-text
    # procedures if no full-text index is absent.
    safe_prefixes = ("gds.",) if FULLTEXT in absent_kinds else ("gds.", "db.index.fulltext.")
    if not all(
        name.startswith(safe_prefixes) for name in prepared.shape.analysed.calls - _ALGORITHMS
    ):
        return True
    if absent_kinds.issubset(SEARCHED):
        return False
    plan = prepared.shape.executable(root).plan
    return any(isinstance(node, IndexSearch | IndexArea) for node in walk(plan))
