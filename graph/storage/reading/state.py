"""The data structures of a root (its *pieces*), and how two roots come to share them.

``RootState`` only holds data; queries and writes are implemented elsewhere. Each structure may be
shared with other roots, and carries the epoch of the root that may modify it. A fork gives both
roots new epochs. Neither then owns any structure, so each copies a structure before writing to it.

A *root* is one version of the graph. An *epoch* is a token that is compared by identity.

For example, after ``child = root.fork()`` both roots refer to the same bitmap ``alive``. When
``child`` creates a node, it calls ``own_alive()``. That sees a foreign epoch on the bitmap, and
replaces ``child.alive`` by a copy, so ``root`` does not change.
"""

from collections.abc import Mapping, MutableMapping
from typing import Self

from rayft.graph.storage.adjacency import Topology
from rayft.graph.storage.base.forked_dict import forked
from rayft.graph.storage.base.names import Names
from rayft.graph.storage.cdc.change_log import ChangeLog
from rayft.graph.storage.cells.bitmaps import Bitmap
from rayft.graph.storage.cells.chunked import Epoch
from rayft.graph.storage.cells.labels import Labels
from rayft.graph.storage.cells.packing import Packing
from rayft.graph.storage.cells.properties import Properties
from rayft.graph.storage.cells.relationships import RelationshipTable
from rayft.graph.storage.cells.tables import MANY_NAMES
from rayft.graph.storage.cells.tagged_cells import TaggedCells
from rayft.graph.storage.index.search_entries import SearchEntries
from rayft.graph.storage.index.sorted_entries import SortedEntries
from rayft.graph.storage.projections.catalog import ProjectionCatalog
from rayft.graph.storage.schema import Schema
from rayft.graph.storage.sources import NO_SOURCES
from rayft.graph.storage.triggers import NO_TRIGGERS

_NO_CHANGES = ChangeLog()
_NO_PROJECTIONS = ProjectionCatalog()


class RootState:
    """The data structures of one version of a graph. ``Root`` adds the reads and writes."""

    __slots__ = (
        "alive",
        "changes",
        "dangling",
        "database",
        "epoch",
        "has_duplicates",
        "key_names",
        "label_names",
        "labels_members",
        "next_node_id",
        "next_relationship_id",
        "node_columns",
        "projections",
        "ranges",
        "relationship_columns",
        "schema",
        "searches",
        "sources",
        "table",
        "topology",
        "triggers",
        "type_names",
    )

    def __init__(self) -> None:
        self.epoch = Epoch()
        # The catalog: it numbers the names of labels, relationship types and property keys.
        self.label_names = Names()
        self.type_names = Names()
        self.key_names = Names()
        # Which nodes exist, which labels they have, and their properties.
        self.alive = Bitmap(self.epoch)
        self.labels_members = Labels(self.epoch)
        self.node_columns = Properties(self.epoch)
        # The type and the ends of each relationship, its properties, and the adjacency lists.
        self.table = RelationshipTable(self.epoch)
        self.relationship_columns = Properties(self.epoch)
        self.topology = Topology(self.epoch)
        self.schema = Schema()
        self.ranges: MutableMapping[str, SortedEntries] = {}  # range index name -> its entries
        # Maps each search index's name to its entries. A write replaces the whole dictionary.
        self.searches: Mapping[str, SearchEntries] = {}
        self.next_node_id = 0
        self.next_relationship_id = 0
        # The database UUID that appears in element ids. It must be set before the root is shared.
        self.database = ""
        # The change log. The caller that applies a committed write set appends it here.
        self.changes = _NO_CHANGES
        self.projections = _NO_PROJECTIONS
        self.triggers = NO_TRIGGERS
        self.sources = NO_SOURCES
        # Nodes that an unfinished transaction has deleted before their relationships.
        self.dangling: tuple[int, ...] = ()
        # Whether an unfinished clause may have given a unique key to several entities.
        self.has_duplicates = False

    def fork(self) -> Self:
        """Return a copy-on-write copy of this root. Either may be changed from now on."""
        twin = type(self).__new__(type(self))
        twin._become_fork_of(self)
        return twin

    def _become_fork_of(self, parent: RootState) -> None:
        """Share all columns, bitmaps and adjacencies of ``parent``, which others may read."""
        self.label_names = parent.label_names
        self.type_names = parent.type_names
        self.key_names = parent.key_names
        self.alive = parent.alive
        self.labels_members = parent.labels_members
        self.node_columns = parent.node_columns
        self.table = parent.table
        self.relationship_columns = parent.relationship_columns
        self.topology = parent.topology
        self.schema = parent.schema
        self.searches = parent.searches
        self.ranges = forked(ranges := parent.ranges)
        # If ``forked`` has shared the dictionary instead of copying it, the parent must not write
        # to it any more. Give the parent a copy-on-write layer, too.
        if type(self.ranges) is not type(ranges):
            parent.ranges = forked(ranges)
        self.next_node_id = parent.next_node_id
        self.next_relationship_id = parent.next_relationship_id
        self.database = parent.database
        self.changes = parent.changes
        self.projections = parent.projections
        self.triggers = parent.triggers
        self.sources = parent.sources
        self.dangling = parent.dangling
        self.has_duplicates = parent.has_duplicates
        self.epoch = Epoch()
        parent.epoch = Epoch()

    def go_back_to(self, fork: RootState) -> None:
        """Roll back to an earlier fork, except for the UUID, the change log and the catalogs."""
        kept = self.database, self.changes, self.projections, self.triggers, self.sources
        self._become_fork_of(fork)
        self.database, self.changes, self.projections, self.triggers, self.sources = kept

    def heap_owners(self) -> list[TaggedCells]:
        """The columns of nodes and relationships that keep values in a heap."""
        return [*self.node_columns.heap_owners(), *self.relationship_columns.heap_owners()]

    def search_bytes(self) -> int:
        """The total size of the search indexes, both in memory and in mapped files."""
        return sum([entries.size_bytes for entries in self.searches.values()])

    def add_names(self, labels: list[str], types: list[str], keys: list[str]) -> None:
        """Add new names to the catalog.

        Raises ``LimitError`` and changes nothing if there would be too many of one sort.
        """
        self.label_names, self.type_names, self.key_names = (
            self.label_names.with_names(labels),
            self.type_names.with_names(types),
            self.key_names.with_names(keys),
        )
        if len(self.label_names) > MANY_NAMES and not self.labels_members.has_many_names:
            self.own_labels().has_many_names = True
        if len(self.key_names) > MANY_NAMES and not self.node_columns.has_many_names:
            self.own_node_columns().has_many_names = True
            self.own_relationship_columns().has_many_names = True

    @property
    def has_packs(self) -> bool:
        return bool(self.alive.packing.stop or self.table.packing.stop)

    def set_packing(self, of_nodes: bool, packing: Packing) -> None:
        """Set the id-to-slot mapping of all node structures, or of all relationship structures."""
        if of_nodes:
            self.own_alive().packing = self.own_labels().packing = packing
            self.own_node_columns().packing = packing
            for side in self.own_topology().sides():
                side.packing = packing
        else:
            self.own_table().packing = self.own_relationship_columns().packing = packing

    # Accessors for writing. Each copies its structure first if other roots may share it.

    def own_alive(self) -> Bitmap:
        piece = self.alive
        if piece.epoch is not self.epoch:
            piece = self.alive = piece.copy(self.epoch)
        return piece

    def own_table(self) -> RelationshipTable:
        piece = self.table
        if piece.epoch is not self.epoch:
            piece = self.table = piece.copy(self.epoch)
        return piece

    def own_labels(self) -> Labels:
        piece = self.labels_members
        if piece.epoch is not self.epoch:
            piece = self.labels_members = piece.copy(self.epoch)
        return piece

    def own_node_columns(self) -> Properties:
        piece = self.node_columns
        if piece.epoch is not self.epoch:
            piece = self.node_columns = piece.copy(self.epoch)
        return piece

    def own_relationship_columns(self) -> Properties:
        piece = self.relationship_columns
        if piece.epoch is not self.epoch:
            piece = self.relationship_columns = piece.copy(self.epoch)
        return piece

    def own_topology(self) -> Topology:
        piece = self.topology
        if piece.epoch is not self.epoch:
            piece = self.topology = piece.copy(self.epoch)
        return piece
