"""The records in which a database remembers the sources that were loaded into it.

A source, such as a CRM system, has two kinds of records:

* A ``TableRecord`` says what one table's rows have become, and which answers the user has given, so
  that the next load neither guesses nor asks again. It has names, but no values of any row.
* A ``LoadRecord`` says how far an unfinished load has come. It changes in the transaction that
  writes a batch, so a retried or resumed load knows exactly which batches are committed.

The records are a part of the root, so they are forked, committed, replicated and saved with the
graph. ``SourceCatalog`` is immutable, and a write set changes it. The procedures in
``library/procedures/source_procedures.py`` decide who may see and change a record.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, Literal, NamedTuple

import msgspec
from msgspec import Struct, structs

from rayft.graph.errors import CorruptionError

# The code of the error with which a cluster refuses records while it has servers of 0.13.0.
NOT_UPGRADED: Final = "Neo.ClientError.Statement.UnsupportedOperationError"
SHARED: Final = ""  # the owner of a table's record that steers the loads of all users
# The two phases of an import of rows: it writes all nodes, and then all relationships.
NODES: Final = 1
RELATIONSHIPS: Final = 2
_NOTE_BYTES: Final = 300  # about the memory of one ``BatchNote`` or ``LoadRecord``

# An import of rows, a Cypher script, or one task of Ray Data that writes a part of a Dataset.
LoadKind = Literal["rows", "script", "task"]


class SourceAccess(NamedTuple):
    """What a user may do with other records than their own."""

    reads_shared: bool = True  # whether the user sees the shared records of tables
    writes_shared: bool = True  # whether the user's loads write those, instead of private ones
    drops_tables: bool = True  # whether the user may drop the records of tables of any owner
    manages_loads: bool = True  # whether the user may see, resume and forget everybody's loads


class TableRecord(Struct, frozen=True, array_like=True):
    """What a database remembers about one table of a source."""

    patterns: tuple[str, ...]  # what the rows have become, as in ``(:Person {id})``
    answers: tuple[str, ...]  # the flags that the user has given, as in ``--id people.id``
    mapping: str  # the same and more, as JSON that only ``transfer/source_records.py`` interprets


class TableName(NamedTuple):
    """Identifies the record of a table."""

    source: str  # empty for the loads that name no source
    table: str
    owner: str  # ``SHARED``, or the id of the only user whose loads the record steers


class BatchNote(Struct, frozen=True, array_like=True):
    """What one committed batch of an import has done with its rows."""

    phase: int  # ``NODES`` or ``RELATIONSHIPS``
    first_row: int  # the number of the phase's rows before this batch
    row_count: int
    created: int = 0  # the number of new entities, which have consecutive ids
    first_id: int = 0  # the lowest of those ids
    found: int = 0  # the number of rows that matched an existing entity
    replaced: int = 0  # the number of relationships deleted because a foreign key has changed
    # Whether the batch has touched entities from before the import. If not, deleting the imported
    # nodes also deletes the batch's relationships.
    touches_older: bool = False
    refusal: str | None = None  # why the batch's only row was left out


class LoadRecord(Struct, frozen=True, array_like=True):
    """The progress of an unfinished load."""

    kind: LoadKind
    token: str  # the beginning of the idempotency keys of the load's writes, in all its runs
    files: str  # describes the input for people
    source: str = ""
    done: int = 0  # the number of a script's statements, or of a task's batches, that are committed
    digest: str = ""  # of the text of those statements
    batches: tuple[BatchNote, ...] = ()  # of an import of rows, in the order of their commits
    owner: str = ""  # the id of the user who has begun the load
    # All nodes of the graph had lower ids than this at the load's last write. If none of them is
    # left, the graph was emptied since, and the record is void. With 0, it never becomes void.
    node_id_bound: int = 0

    @property
    def size_bytes(self) -> int:
        """About how much memory the record takes."""
        return _NOTE_BYTES * (1 + len(self.batches))


class TableChange(Struct, frozen=True, array_like=True, tag=0):
    """Stores the record of a table, or drops it if ``record`` is None."""

    name: TableName
    record: TableRecord | None = None


class LoadChange(Struct, frozen=True, array_like=True, tag=1):
    """Stores the record of a load, or drops it if ``record`` is None."""

    name: str
    record: LoadRecord | None = None


class BatchChange(Struct, frozen=True, array_like=True, tag=2):
    """Adds a batch to the record of a load. Does nothing if that record was dropped."""

    name: str
    note: BatchNote
    node_id_bound: int


SourceChange = TableChange | LoadChange | BatchChange


def encode_source_change(change: SourceChange) -> bytes:
    return msgspec.msgpack.encode(change)


def decode_source_change(data: bytes) -> SourceChange:
    """Decode the output of ``encode_source_change``. Raises ``CorruptionError``."""
    try:
        change: SourceChange = msgspec.msgpack.decode(data, type=SourceChange)
    except msgspec.DecodeError as error:
        raise CorruptionError(f"the record of a source is damaged: {error}") from error
    return change


class SourceCatalog:
    """The records of one database. It is false if it has none."""

    def __init__(
        self, tables: Mapping[TableName, TableRecord], loads: Mapping[str, LoadRecord]
    ) -> None:
        self.tables = tables
        self.loads = loads

    def __bool__(self) -> bool:
        return bool(self.tables or self.loads)

    def changed(self, changes: Iterable[SourceChange]) -> SourceCatalog:
        """Return the catalog after some changes. They never conflict: the last one wins."""
        tables = dict(self.tables)
        loads = dict(self.loads)
        for change in changes:
            if isinstance(change, TableChange):
                _store(tables, change.name, change.record)
            elif isinstance(change, LoadChange):
                _store(loads, change.name, change.record)
            elif load := loads.get(change.name):
                loads[change.name] = structs.replace(
                    load, batches=(*load.batches, change.note), node_id_bound=change.node_id_bound
                )
        return SourceCatalog(tables, loads)

    @property
    def size_bytes(self) -> int:
        """About how much memory the records take."""
        of_tables = sum([2 * len(record.mapping) for record in self.tables.values()])
        return of_tables + sum([load.size_bytes for load in self.loads.values()])

    def encode(self) -> bytes:
        """Serialize the catalog. Equal catalogs give equal bytes."""
        tables = [TableChange(name, self.tables[name]) for name in sorted(self.tables)]
        loads = [LoadChange(name, self.loads[name]) for name in sorted(self.loads)]
        return msgspec.msgpack.encode([*tables, *loads])

    @staticmethod
    def decode(data: bytes) -> SourceCatalog:
        """Decode the output of ``encode``. Raises ``CorruptionError``."""
        try:
            return NO_SOURCES.changed(msgspec.msgpack.decode(data, type=list[SourceChange]))
        except msgspec.DecodeError as error:
            raise CorruptionError(f"the records of the sources are damaged: {error}") from error


NO_SOURCES = SourceCatalog({}, {})


def _store[Name, Record](records: dict[Name, Record], name: Name, record: Record | None) -> None:
    if record is None:
        records.pop(name, None)
    else:
        records[name] = record


def merged_changes(
    base: SourceCatalog, parent: SourceCatalog, branch: SourceCatalog, *, is_revert: bool
) -> tuple[SourceChange, ...]:
    """Return the changes that carry to ``parent`` what ``branch`` has changed since ``base``.

    If both sides have changed a record, the one that describes the later load wins. That is the
    branch in a merge, and the parent in a revert.
    """
    if branch is base:
        return ()
    tables = _merged(base.tables, parent.tables, branch.tables, is_revert)
    loads = _merged(base.loads, parent.loads, branch.loads, is_revert)
    return (*(TableChange(*each) for each in tables), *(LoadChange(*each) for each in loads))


def _merged[Name: TableName | str, Record](
    base: Mapping[Name, Record],
    parent: Mapping[Name, Record],
    branch: Mapping[Name, Record],
    is_revert: bool,
) -> Iterator[tuple[Name, Record | None]]:
    """Yield the name and the new value of each record of one kind that a merge changes."""
    for name in sorted({*base, *branch}):
        original = base.get(name)
        present = parent.get(name)
        wanted = branch.get(name)
        if wanted not in (original, present) and (present == original or not is_revert):
            yield name, wanted
