"""Defines ``Root``, one version of a whole graph. It is the entry point of the storage layer.

    reading/state.py   the pieces and how they are shared
      bulk.py          scans, properties, entities, topology
        indexes.py     lookups in indexes
          single.py    one node or relationship at a time, for generated code
            store.py   Root: fork and apply
    writes/            what ``Root.apply`` does

``Root.apply`` is the only function that changes a root. ``Root.fork`` gives a second root with
the same contents in some microseconds; after it the two diverge by copy on write.

*Threads.* At most one thread changes a given root, and nobody reads it meanwhile; a root that is
not changed may be read and forked by any number of threads. Roots that share pieces may be
changed in different threads at once: a shared piece is never written to, except heaps and
indexes, which only grow, under their own locks.

For example::

    root = Root.empty()
    write_set = WriteSet()
    write_set.create_node(0, ("User",), {"name": "Ada"})
    newer = root.fork()
    newer.apply(write_set)  # ``newer`` has the node, and ``root`` is still empty

A *piece* is one of a root's structures, such as a column. A *heap* is the store of a column's
strings.
"""

import threading

from rayft.graph.storage.reading.single import SingleReads
from rayft.graph.storage.write_set import Counters, WriteSet
from rayft.graph.storage.writes.apply import apply
from rayft.graph.storage.writes.constraints import check_required
from rayft.graph.storage.writes.validate import check_connected


class IdAllocator:
    """Hands out ids for new nodes and relationships, each once.

    Only the leader has one. Ids reserved by an aborted transaction are never reused, and leave
    gaps.
    """

    __slots__ = ("_lock", "_next_node", "_next_relationship")

    def __init__(self, next_node: int, next_relationship: int) -> None:
        self._lock = threading.Lock()
        self._next_node = next_node
        self._next_relationship = next_relationship

    def nodes(self, count: int) -> int:
        """Reserve ``count`` consecutive node ids, and return the first."""
        with self._lock:
            first = self._next_node
            self._next_node = first + count
        return first

    def relationships(self, count: int) -> int:
        """Reserve ``count`` consecutive relationship ids, and return the first."""
        with self._lock:
            first = self._next_relationship
            self._next_relationship = first + count
        return first

    def skip_to(self, next_node: int, next_relationship: int) -> None:
        """Advance the counters, so that no lower ids than these are allocated from now on."""
        with self._lock:
            self._next_node = max(self._next_node, next_node)
            self._next_relationship = max(self._next_relationship, next_relationship)


class Root(SingleReads):
    """One version of the whole graph, which can be read, forked, and changed by ``apply``."""

    __slots__ = ()

    # Always None for a root. A restricted view (``graph/authorization/restricted``) has the
    # user's restrictions here.
    restrictions = None

    @staticmethod
    def empty() -> Root:
        """A graph with nothing in it."""
        return Root()

    def apply(self, write_set: WriteSet, *, partial: bool = False) -> Counters:
        """Apply a write set to this root. If it is rejected, the root is unchanged.

        ``partial`` says that the write set is a step of an unfinished transaction. Existence and
        type constraints may then still be violated, and a deleted node may still have
        relationships; ``check`` looks for both at the end.

        Raises ``ConflictError`` if an entity that the write set needs is gone,
        ``ConstraintError`` if a key is taken or a node to delete still has relationships,
        ``RequiredPropertyError`` for a property that is missing or of a wrong type,
        ``SchemaError`` for schema that exists already or is missing, ``GraphError`` for a write
        set that makes no sense (an id used twice, schema and data mixed), ``CorruptionError`` for
        a stored block that cannot be read. After the last of these, the root must be dropped.
        """
        if not (write_set.projections or write_set.triggers or write_set.sources):
            return apply(self, write_set, partial)
        projections = self.projections
        triggers = self.triggers
        if write_set.projections:
            projections = projections.changed(write_set.projections)
        if write_set.triggers:
            triggers = triggers.changed(write_set.triggers)
        counters = apply(self, write_set, partial) if write_set.steps else Counters()
        self.projections = projections
        self.triggers = triggers
        if write_set.sources:
            self.sources = self.sources.changed(write_set.sources)
        return counters

    def skip_ids_of(self, other: Root) -> None:
        """Advance this root's next ids past all ids that the related root ``other`` has used."""
        self.next_node_id = max(self.next_node_id, other.next_node_id)
        self.next_relationship_id = max(self.next_relationship_id, other.next_relationship_id)

    def check(self, write_set: WriteSet) -> None:
        """Run the deferred checks of a transaction whose steps were applied as ``partial``.

        Raises ``RequiredPropertyError`` for a property that is missing or has the wrong type, and
        ``ConnectedNodeError`` for a deleted node that still has relationships. The steps remain
        applied in both cases.
        """
        check_connected(self)
        if self.schema.has_required:
            check_required(self, write_set.steps)
