"""Nearest-neighbour search over vectors of one length: exact blocks and an HNSW graph.

*Blocks and the graph.* New vectors go to blocks of 1,024, which NumPy compares with the given one
by one. That is exact, and faster than any structure for a few thousand vectors. When there are more
than ``GRAPH_ROWS_MIN``, a thread enters full blocks in an HNSW graph (Malkov and Yashunin 2018) and
drops them. Until then they are searched exactly, so an index is complete from its first moment on,
and a write costs no more than copying its vector. While many are written, the thread lets some
thousand wait, so that it does not take a processor from the writes. It holds the interpreter only
between pieces, and ends when it has caught up.

*Quantisation.* The graph keeps a byte for each number instead of four. That is exact enough to find
candidates; the reader scores them by the vectors that the entities have. Only directions are
quantised (cosine), because their numbers have a known range.

*Copies.* Equal vectors would use up each other's links, and a search that reached them would never
get out again. So the graph has one node for all vectors that it cannot tell apart (``_Nodes``).

*Saved graphs.* Building a graph takes minutes for 100,000 vectors, so a server saves it and resumes
with it after a restart. A saved graph may be older than the database. Each vector in it has a
*mark*, which depends on the vector and its owner. A vector whose mark is there need not be entered
again, and all others are new. So a graph that has missed writes costs time, but no result.
Copies are not saved: they are new after a restart, and find their node without a search.
A checkpoint has the marks of all vectors, so a start reads only those that the saved graph lacks.

*The library* is Voyager: it releases the interpreter while it works, gives equal graphs for equal
seeds, needs nothing but NumPy, and has wheels for all versions of Python that we support.
"""

from __future__ import annotations

import hashlib
import threading
import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain
from typing import Any, BinaryIO, Final, NamedTuple

import numpy as np
import numpy.typing as npt
import voyager

from rayft.graph.storage.base.distinct import among, distinct, last_places
from rayft.graph.storage.index.entries import RECENT
from rayft.graph.values.vector import BoolArray, IntArray

__all__ = ["Floats", "Found", "SavedNeighbours", "Space"]

# Up to here NumPy compares them all. An estimate of where the graph begins to pay.
GRAPH_ROWS_MIN: Final = 8_192
_BLOCK_ROWS: Final = 1_024
# Vectors that enter the graph in one go; searches of the graph wait for no more than these.
_PIECE_ROWS: Final = 64
# While more than this come in a pause, and no more than ``GRAPH_ROWS_MIN`` wait, the graph rests.
_GROWING_ROWS: Final = 64
_PAUSE_SECONDS: Final = 0.25
# The graph looks at so many candidates at least, and at so many for each that is wanted. For ten of
# 60,000 vectors with 32 independent directions 54 gave a recall of 0.87, and 128 one of 0.98.
_BREADTH_MIN: Final = 128
_BREADTH: Final = 2
_SEED: Final = 1
# The other processors are for queries and writes.
_THREADS: Final = 1
# Quantised: the largest number in the graph's first vectors is this part of the largest possible.
_SCALE_ROOM: Final = 0.5
# Quantised: the graph keeps a number from -1 to 1 as a multiple of one part in so many.
_STEPS: Final = 127
# Quantised: half of the difference between two numbers that the graph tells apart.
_HALF_STEP: Final = np.float32(0.5 / _STEPS)
# Quantised: for each candidate that is wanted the graph is asked for so many.
_QUANTISED_SPARE: Final = 1.5
# A graph that has caught up is saved again when it has grown by this part.
_SAVED_PART: Final = 1 / 16
# Odd, so that powers of it are distinct (mod 2**64).
_MARK_FACTOR: Final = 0x9E3779B97F4A7C15

Floats = npt.NDArray[np.float32]


class Found(NamedTuple):
    """The candidates of a nearest-neighbour search: distinct entity ids, ascending.

    No other entity scores more than ``reach``, which is None if there is no other entity.
    """

    ids: IntArray
    reach: float | None


class SavedNeighbours(NamedTuple):
    """A saved HNSW graph, with the owner, mark and digest of each of its nodes."""

    graph: Any  # voyager.Index
    owners: IntArray
    marks: IntArray
    digests: IntArray
    scale: float


class _Nodes:
    """Maps each node of an HNSW graph to the positions of the equal vectors it stands for.

    One thread adds; searches read meanwhile, and find every node that the graph has.
    """

    def __init__(self, digests: IntArray) -> None:
        """Start with the nodes of a saved graph, whose ``digests`` take the first places."""
        self.places: IntArray = np.arange(len(digests))  # of the first vector of each node
        self._copies: dict[int, list[int]] = {}  # the places of the others
        self._by_digest: IntArray = np.argsort(digests)
        self._digests: IntArray = digests[self._by_digest]  # ascending

    def add(self, digests: IntArray, first_place: int) -> IntArray:
        """Register the vectors from ``first_place`` on, and return the HNSW nodes that they begin.

        After an error in the graph the same vectors come again, and get the same nodes.
        """
        rows = np.sort(np.unique(digests, return_index=True)[1])
        rows = rows[~among(digests[rows], self._digests)]
        order = np.argsort(digests[rows])
        at = np.searchsorted(self._digests, digests[rows][order])
        self._digests = np.insert(self._digests, at, digests[rows][order])
        self._by_digest = np.insert(self._by_digest, at, len(self.places) + order)
        self.places = np.concatenate((self.places, first_place + rows))
        copies = np.delete(np.arange(len(digests)), rows)
        nodes = self._by_digest[np.searchsorted(self._digests, digests[copies])]
        for node, place in zip(nodes.tolist(), (first_place + copies).tolist(), strict=True):
            self._copies.setdefault(node, []).append(place)
        return np.arange(np.searchsorted(self.places, first_place), len(self.places))

    def digests(self) -> IntArray:
        """The digest of each node of the HNSW graph."""
        found = np.empty_like(self._digests)
        found[self._by_digest] = self._digests
        return found

    def vectors(self, nodes: IntArray, likeness: Floats) -> tuple[IntArray, Floats]:
        """The positions of all vectors of some HNSW nodes, each with its node's similarity."""
        places = self.places[nodes]
        if not self._copies:
            return places, likeness
        copies = [self._copies.get(node, [])[:] for node in nodes.tolist()]
        more = np.fromiter(chain.from_iterable(copies), np.int64)
        alike = np.repeat(likeness, [len(each) for each in copies])
        return np.concatenate((places, more)), np.concatenate((likeness, alike))


class Space:
    """The vectors of one length in an index: an HNSW graph, then blocks of newer ones."""

    def __init__(self, length: int, cosine: bool, options: dict[str, Any]) -> None:
        self.length = length
        self._cosine = cosine
        self._lock = threading.Lock()
        self._owners: IntArray = np.empty(_BLOCK_ROWS, dtype=np.int64)
        self._marks: IntArray = np.empty(_BLOCK_ROWS, dtype=np.int64)
        self._count = 0
        self._entered = 0  # so many are in the graph
        self._seen = 0  # so many there were when ``growing`` was asked
        self._blocks: list[Floats] = []
        self.settled = threading.Event()  # no thread is at work
        self.settled.set()
        self._turns = _Turns()
        self._graph: Any = None
        self._nodes = _Nodes(np.empty(0, np.int64))
        self._changing = threading.Lock()  # held while vectors enter the graph, or it is saved
        self._resumed: IntArray = np.empty(0, np.int64)  # ascending: marks in a saved graph
        self._saved = 0  # so many vectors were in the graph when it was saved
        self._scale = 1.0  # of the numbers in the graph
        self._quantised = cosine and bool(options.get("vector.quantization.enabled", True))
        self._links = max(int(options.get("vector.hnsw.m", 16)), 2)
        self._care = int(options.get("vector.hnsw.ef_construction", 100))

    # writes

    def add(self, matrix: Floats, owners: IntArray) -> int:
        """Add the vectors of ``owners``, and return how many of them were new.

        A transaction's writes come once while it runs, and again when it is committed.
        """
        marks = _marks(matrix, owners)
        with self._lock:
            known = last_places(self._marks[max(self._count - RECENT, 0) : self._count], marks) >= 0
            if len(self._resumed):
                known |= self.has_resumed(marks)
            matrix, owners, marks = matrix[~known], owners[~known], marks[~known]
            count, total = self._count, self._count + len(owners)
            if total > len(self._owners):
                self._owners = _longer(self._owners, count, 2 * total)
                self._marks = _longer(self._marks, count, 2 * total)
            self._owners[count:total], self._marks[count:total] = owners, marks
            done = 0
            while done < len(matrix):
                place = (count + done - self._entered) % _BLOCK_ROWS
                if not place:
                    self._blocks.append(np.empty((_BLOCK_ROWS, self.length), dtype=np.float32))
                part = matrix[done : done + _BLOCK_ROWS - place]
                self._blocks[-1][place : place + len(part)] = part
                done += len(part)
            self._count = total
            begin = self._count > GRAPH_ROWS_MIN and self._full() and self.settled.is_set()
            if begin:
                self.settled.clear()
        if begin:
            reference = weakref.ref(self)
            threading.Thread(
                target=_enter_blocks, args=(reference, self.settled), name="vectors"
            ).start()
        return len(owners)

    def _full(self) -> bool:
        """Whether a full block waits to enter the HNSW graph."""
        return self._count - self._entered >= _BLOCK_ROWS

    @property
    def memory_bytes(self) -> int:
        """An estimate of the memory of the HNSW graph and the blocks, in bytes."""
        entered = (1 if self._quantised else 4) * self.length + 8 * self._links + 24
        return self._entered * entered + len(self._blocks) * _BLOCK_ROWS * (4 * self.length + 8)

    @property
    def left(self) -> int:
        """The number of vectors that wait to enter the HNSW graph."""
        with self._lock:
            if self._count <= GRAPH_ROWS_MIN or not self._full():
                return 0
            return self._count - self._entered

    @property
    def growing(self) -> bool:
        """Whether so many vectors came since the last call that the HNSW graph should wait."""
        with self._lock:
            grown, self._seen = self._count - self._seen, self._count
            return grown > _GROWING_ROWS and self._count - self._entered <= GRAPH_ROWS_MIN

    def enter_block(self) -> bool:
        """Move the oldest full block into the HNSW graph. Returns False if there is none."""
        with self._changing:
            return self._enter_block()

    def _enter_block(self) -> bool:
        with self._lock:
            if not self._full():
                self.settled.set()
                return False
            block, first = self._blocks[0], self._entered
        if self._graph is None:
            self._graph = self._new_graph()
        stored = self._stored(block)
        told_apart = np.trunc(stored * _STEPS).astype(np.int8) if self._quantised else stored
        numbers = self._nodes.add(_digests(told_apart), first)
        stored = stored[self._nodes.places[numbers] - first]
        for start in range(0, len(numbers), _PIECE_ROWS):
            stop = start + _PIECE_ROWS
            with self._turns.alone():
                if self._graph.num_elements + _PIECE_ROWS > self._graph.max_elements:
                    self._graph.resize(2 * self._graph.max_elements + _PIECE_ROWS)
                self._graph.add_items(stored[start:stop], numbers[start:stop], num_threads=_THREADS)
            if not threading.main_thread().is_alive():
                return False  # the process ends
        with self._lock:
            del self._blocks[0]
            self._entered = first + _BLOCK_ROWS
        return True

    def _new_graph(self) -> Any:
        kind, storage = voyager.Space.Euclidean, voyager.StorageDataType.Float32
        if self._quantised:
            storage = voyager.StorageDataType.Float8
            with self._lock:
                blocks = self._blocks[: (self._count - self._entered) // _BLOCK_ROWS]
            largest = max(float(np.abs(block).max()) for block in blocks)
            self._scale = _SCALE_ROOM / largest
        elif self._cosine:
            kind = voyager.Space.Cosine
        return voyager.Index(
            kind,
            self.length,
            M=self._links,
            ef_construction=self._care,
            random_seed=_SEED,
            max_elements=2 * GRAPH_ROWS_MIN,
            storage_data_type=storage,
        )

    def _stored(self, vectors: Floats) -> Floats:
        """Scale and round vectors for the HNSW graph, if it is quantised.

        The library truncates, which would make all vectors shorter and seem nearer than they are.
        """
        if not self._quantised:
            return vectors
        scaled = vectors * np.float32(self._scale)
        rounded: Floats = np.clip(scaled + np.copysign(_HALF_STEP, scaled), -1, 1)
        return rounded

    # saved graphs

    @property
    def is_large(self) -> bool:
        return self._count > GRAPH_ROWS_MIN

    def marks(self) -> tuple[IntArray, IntArray]:
        """The owner and the mark of each vector."""
        with self._lock:
            return self._owners[: self._count], self._marks[: self._count]

    def has_resumed(self, marks: IntArray) -> BoolArray:
        """Whether the graph from which the space has started has each of these marks."""
        return among(marks, self._resumed)

    @property
    def worth_saving(self) -> bool:
        """Whether the HNSW graph has grown enough since it was saved to be saved again."""
        grown = self._entered - self._saved
        return grown > self._saved * (_SAVED_PART if self.settled.is_set() else 1)

    def save(self, file: str | BinaryIO) -> SavedNeighbours:
        """Write the HNSW graph to a file, and return its description. Searches go on meanwhile."""
        with self._changing:
            self._graph.save(file)
            self._saved = self._entered
            owners, marks = self._owners[self._nodes.places], self._marks[self._nodes.places]
            return SavedNeighbours(self._graph, owners, marks, self._nodes.digests(), self._scale)

    def resume(self, saved: SavedNeighbours) -> None:
        """Start from a saved HNSW graph. No vector may have been added yet."""
        assert not self._count, "a saved graph comes first"
        self._graph, self._scale = saved.graph, saved.scale
        self._owners, self._marks = saved.owners, saved.marks
        self._nodes = _Nodes(saved.digests)
        self._resumed = np.sort(saved.marks)
        self._count = self._entered = self._saved = len(saved.owners)

    # reads

    def nearest(self, vector: Floats, count: int) -> Found:
        if self._quantised:
            count = int(count * _QUANTISED_SPARE)
        with self._lock:
            total, entered, owners = self._count, self._entered, self._owners
            blocks = self._blocks.copy()
        places: list[IntArray] = []
        likeness: list[Floats] = []
        limits: list[float] = []  # what is not found is no more alike than the largest of these
        if entered:
            nodes, apart = self._neighbours(vector, min(count, self._graph.num_elements))
            if len(nodes) < self._graph.num_elements:
                limits.append(-float(apart.max()))
            found, alike = self._nodes.vectors(nodes.astype(np.int64), -apart)
            # While a block enters the graph it is among the blocks as well, or newer than these.
            places.append(found[found < entered])
            likeness.append(alike[found < entered])
        for number, block in enumerate(blocks):
            first = entered + number * _BLOCK_ROWS
            rows = block[: total - first]
            places.append(np.arange(first, first + len(rows)))
            if self._cosine:
                likeness.append(rows @ vector - 1)
            else:
                difference = rows - vector
                likeness.append(-np.einsum("ij,ij->i", difference, difference))
        if not places:
            return Found(np.empty(0, np.int64), None)
        rows_found, alike = np.concatenate(places), np.concatenate(likeness)
        if len(alike) > count:
            kept = alike >= np.partition(alike, -count)[-count]  # copies stay together
            if not kept.all():
                limits.append(float(alike[~kept].max()))
            rows_found = rows_found[kept]
        ids: IntArray = distinct(owners[rows_found])
        if not limits:
            return Found(ids, None)
        worst = max(limits)
        return Found(ids, 1 + worst / 2 if self._cosine else 1 / (1 - worst))

    def _neighbours(self, vector: Floats, wanted: int) -> tuple[npt.NDArray[Any], Floats]:
        """Search the HNSW graph, and return nodes and distances, the nearest first."""
        breadth = max(_BREADTH_MIN, _BREADTH * wanted)
        vector = self._stored(vector)
        while True:
            try:
                with self._turns.shared():
                    found, apart = self._graph.query(vector, wanted, query_ef=breadth)
                # Of vectors of length 1 the squared distance is 2 - 2 cos.
                return found, apart / (2 * self._scale**2) if self._quantised else apart
            except voyager.RecallError:  # a part of the graph is not reached from the rest
                if breadth < self._entered:
                    breadth *= 8
                else:
                    wanted = max(wanted // 2, 1)


def _enter_blocks(reference: weakref.ref[Space], settled: threading.Event) -> None:
    """Move full blocks into the HNSW graph, in a thread that ends when the index is freed.

    When there is nothing left, ``enter_block`` has said so under the lock, and from then on another
    thread may be at work: two at once would take a block out that neither has entered.
    """
    try:
        while True:
            space = reference()
            if space is None or not threading.main_thread().is_alive():
                return
            growing = space.growing
            if not growing and not space.enter_block():
                return
            del space
            if growing:
                settled.wait(_PAUSE_SECONDS)  # a pause: only this thread sets it
    except BaseException:
        settled.set()  # the next write tries again
        raise


class _Turns:
    """A readers-writer lock: many search the HNSW graph at once, or one changes it.

    Whoever came while it was changed has a turn before the next change, and nobody else delays it.
    """

    def __init__(self) -> None:
        self._condition = threading.Condition(threading.Lock())
        self._readers = 0
        self._waiting = 0
        self._changing = False  # or about to be changed

    @contextmanager
    def shared(self) -> Iterator[None]:
        with self._condition:
            self._waiting += 1
            while self._changing:
                self._condition.wait()
            self._waiting -= 1
            self._readers += 1
        try:
            yield
        finally:
            with self._condition:
                self._readers -= 1
                if not self._readers:
                    self._condition.notify_all()

    @contextmanager
    def alone(self) -> Iterator[None]:
        with self._condition:
            while self._waiting:
                self._condition.wait()
            self._changing = True
            while self._readers:
                self._condition.wait()
        try:
            yield
        finally:
            with self._condition:
                self._changing = False
                self._condition.notify_all()


def _longer(numbers: IntArray, count: int, size: int) -> IntArray:
    """Copy the first ``count`` numbers into a new array of length ``size``."""
    found = np.empty(size, dtype=np.int64)
    found[:count] = numbers[:count]
    return found


def _digests(vectors: npt.NDArray[Any]) -> IntArray:
    """A 64-bit hash of each vector, by which duplicates are recognised."""
    hashes = [hashlib.blake2b(row.tobytes(), digest_size=8).digest() for row in vectors]
    return np.frombuffer(b"".join(hashes), np.int64)


def _marks(matrix: Floats, owners: IntArray) -> IntArray:
    """A 64-bit hash of each vector together with its owner."""
    factors = np.full(matrix.shape[1] + 1, _MARK_FACTOR, dtype=np.uint64).cumprod(dtype=np.uint64)
    words = np.ascontiguousarray(matrix).view(np.uint32).astype(np.uint64)
    found: IntArray = (words @ factors[1:] + owners.astype(np.uint64) * factors[0]).view(np.int64)
    return found
