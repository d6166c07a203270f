"""``AppliedMapping``: a record of which tables and columns a subscriber has written to the graph.

The subscriber stores this record in the graph, with its position. After a schema migration in
PostgreSQL, it compares the record with a new plan, and so finds what it must rename or remove in
the graph (``migration.py``). Tables are identified by OID and columns by number, since those
survive a rename.

The record has names but no SQL, and does not decide what is read from the source.

The *subscriber* is the job that keeps a graph equal to PostgreSQL tables (``job.py``). For a table
``orders(id, total, customer_id)``, the record might say: its rows are nodes ``:Order``, ``id`` is
their key, ``total`` is a property, and ``customer_id`` is a *reference* (a foreign key) that gives
relationships to ``:Customer``.
"""

import zlib
from collections.abc import Iterator
from typing import Final, Literal, NamedTuple

import msgspec

from rayft.transfer.entities import FileProblem
from rayft.transfer.refresh.difference import FormerKey

_DECODED_BYTES_MAX: Final = 256 * 2**20  # a table takes a few kilobytes


class Scope(NamedTuple):
    """The nodes with the label ``name``, or the relationships of that type between two labels."""

    name: str
    ends: tuple[str, ...] = ()

    def __str__(self) -> str:
        if not self.ends:
            return f"(:{self.name})"
        return f"(:{self.ends[0]})-[:{self.name}]->(:{self.ends[1]})"


class _Record(msgspec.Struct, frozen=True, omit_defaults=True):
    """The base class of the stored records. Later releases may add fields with defaults."""


class Step(_Record, frozen=True):
    """A change of all entities of a scope. Repeating a step changes nothing."""

    action: Literal["delete", "rename", "remove label", "remove property", "rename property"]
    scope: Scope
    name: str = ""  # the label or property
    new_name: str = ""


class AppliedColumn(_Record, frozen=True):
    """A column of a source table, and the property that stores it."""

    name: str  # empty for a dropped column whose property a constraint still requires
    number: int = 0  # ``attnum``
    source_type: str = ""  # empty if the column is not read
    property: str = ""  # empty if it is not stored
    type: str = ""  # in the mapping, before it was adapted to the graph type
    owner: str = ""  # the label of the implied nodes that have the property, if any
    fallbacks: tuple[str, ...] = ()  # the properties for a foreign key that finds no node
    # The type in the mapping file, and ``source_type`` when the file was first seen with it.
    saved: tuple[str, str] | None = None
    # What the first import has found in the graph; see ``Relation``.
    is_kept: bool = False
    former_type: str = ""


class AppliedReference(_Record, frozen=True):
    """A foreign key, and the nodes to which it leads."""

    columns: tuple[str, ...]
    label: str
    key: tuple[str, ...]
    type: str = ""  # empty for an end of a table's relationships
    reverse: bool = False
    create: bool = False
    is_guessed: bool = False


class AppliedTable(_Record, frozen=True):
    """One mapping of a table. A table that a flag skips has neither labels nor a type."""

    oid: int
    name: str
    qualified_name: str
    columns: tuple[AppliedColumn, ...]
    shape: str = ""  # a digest of the declarations and flags that decide its kind and key
    labels: tuple[str, ...] = ()  # of the table's nodes; empty if its rows are relationships
    type: str = ""  # of the table's relationships; empty if its rows are nodes
    key: tuple[str, ...] = ()  # the columns that identify a row
    references: tuple[AppliedReference, ...] = ()  # the two ends, if the rows are relationships
    former_key: FormerKey | None = None  # until a refresh has stored the new key
    # Maps the names that the user's flags or file still have to those of the columns now.
    aliases: dict[str, str] = {}

    @property
    def scope(self) -> Scope:
        """The nodes or relationships that the table's rows become."""
        if self.type:
            return Scope(self.type, tuple(end.label for end in self.references))
        return Scope("".join(self.labels[:1]))

    @property
    def key_properties(self) -> tuple[str, ...]:
        """The properties that store the columns of the key."""
        return tuple(filter(None, (self.column(name).property for name in self.key)))

    def column(self, name: str) -> AppliedColumn:
        """The column of that name, or an empty record if the table has none."""
        return next((one for one in self.columns if one.name == name), AppliedColumn(name))

    def links(self) -> Iterator[tuple[tuple[str, ...], Scope]]:
        """Yield the relationships that the table fills, each with its foreign key, if any."""
        if self.type:
            yield (), self.scope
            return
        for one in self.references:
            ends = self.scope.name, one.label
            yield one.columns, Scope(one.type, ends[::-1] if one.reverse else ends)


class AppliedMapping(_Record, frozen=True):
    """The mappings of all followed tables, and the migration steps that are left."""

    source: str = ""  # ``Replication.database_id``; OIDs mean nothing in another database
    tables: tuple[AppliedTable, ...] = ()
    steps: tuple[Step, ...] = ()  # what is left to do until the graph has these names
    # Maps the names that the user's flags or file still have to those of the tables now.
    aliases: dict[str, str] = {}
    # The names in those flags or that file whose table or column has been dropped.
    dropped: frozenset[str] = frozenset()

    def encode(self) -> bytes:
        return zlib.compress(msgspec.json.encode(self, order="deterministic"))

    @classmethod
    def decode(cls, data: bytes) -> AppliedMapping:
        """Decode a stored mapping. Raises ``FileProblem`` if it is damaged."""
        try:
            text = zlib.decompressobj().decompress(data, _DECODED_BYTES_MAX)
            return msgspec.json.decode(text, type=cls)
        except (TypeError, zlib.error, msgspec.MsgspecError) as error:
            raise FileProblem(
                f"the mapping on the subscriber's node :RayftImport cannot be read ({error}). "
                "Delete that node, and start the subscriber again"
            ) from None
