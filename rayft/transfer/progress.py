"""Records in the database how far a load has come, so that each of its batches is applied once.

A load is an import of rows, a Cypher script, or a task that writes a part of a Ray Dataset. Its
progress is a ``LoadRecord`` in the graph's root (``graph/storage/sources.py``). ``Progress.begin``
finds or creates that record, and gives the Cypher clauses that update it. The load adds them to the
statement of each batch, so the batch and its progress are committed together:

    progress = Progress.begin(database, name, LoadRecord("rows", token, "people.csv"))
    clause, parameters = progress.noting(BatchNote(NODES, first_row=0, row_count=100, created=100))
    database.run(f"CALL rayft.import.create($rows) YIELD first {clause} RETURN first", ...)

Where the database refuses such records, the progress is kept in nodes (``progress_nodes.py``).
"""

from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Any, Final, Protocol

from msgspec import msgpack, structs

from rayft.bolt.status import FORBIDDEN
from rayft.client.errors import QueryError
from rayft.graph.library.procedures.load_procedures import (
    ADVANCE_LOAD,
    BEGIN_LOAD,
    FORGET_LOADS,
    NOTE_BATCH,
    READ_LOADS,
)
from rayft.graph.storage.sources import NOT_UPGRADED, BatchNote, LoadRecord
from rayft.transfer import progress_nodes
from rayft.transfer.progress_nodes import Clauses

# The errors that mean that this cluster, or this user, cannot have records: a server of 0.13.0 is a
# member, or the user may not execute the procedures.
RECORDS_UNAVAILABLE: Final = (
    NOT_UPGRADED,
    "Neo.ClientError.Procedure.ProcedureNotFound",
    FORBIDDEN,
)
_TEXT_CHARS_MAX: Final = 1_000  # of the name of a load's files, and of the refusal of a row

_READ: Final = f"CALL {READ_LOADS}($name) YIELD name, record RETURN name, record"
_BEGIN: Final = f"CALL {BEGIN_LOAD}($name, $record) YIELD token RETURN token"
_NOTE: Final = f"CALL {NOTE_BATCH}($rayft_load, $rayft_note)"
_ADVANCE: Final = f"CALL {ADVANCE_LOAD}($rayft_load, $rayft_record) YIELD advanced WHERE advanced"
_FORGET: Final = f"CALL {FORGET_LOADS}($names)"


class Runner(Protocol):
    """Runs a statement that is safe to repeat, and returns its rows."""

    def run(self, text: str, parameters: dict[str, Any], /) -> Iterable[Any]: ...


@dataclass(frozen=True)
class Progress:
    """An unfinished load. ``record`` is its progress at the time when it was read."""

    name: str
    record: LoadRecord
    is_in_nodes: bool = False  # a load keeps its progress where its first run has put it

    @classmethod
    def begin(cls, database: Runner, name: str, record: LoadRecord) -> Progress:
        """Return the progress of the load ``name``. If it has none, store ``record`` as that."""
        if earlier := unfinished_loads(database, name).get(name):
            return earlier
        record = structs.replace(record, files=_shortened(record.files))
        try:
            rows = [*database.run(_BEGIN, {"name": name, "record": msgpack.encode(record)})]
            is_in_nodes = False
        except QueryError as error:
            if error.code not in RECORDS_UNAVAILABLE:
                raise
            rows = [*database.run(*progress_nodes.beginning(name, record))]
            is_in_nodes = True
        # If another run of the same load has begun meanwhile, both use that run's token.
        return cls(name, structs.replace(record, token=rows[0][0]), is_in_nodes)

    def noting(self, note: BatchNote) -> Clauses:
        """The clauses that note a batch of rows. They follow the batch's write.

        The variable ``first`` must hold the first id that the batch has created.
        """
        if note.refusal:
            note = structs.replace(note, refusal=_shortened(note.refusal))
        if self.is_in_nodes:
            return progress_nodes.noting(self.name, note)
        return Clauses(_NOTE, {"rayft_load": self.name, "rayft_note": msgpack.encode(note)})

    def advancing(self, done: int, digest: str = "") -> Clauses:
        """The clauses that raise the count of committed statements or batches to ``done``.

        They give one row, or none if the count is that high already.
        """
        record = structs.replace(self.record, done=done, digest=digest)
        if self.is_in_nodes:
            return progress_nodes.advancing(self.name, record)
        return Clauses(_ADVANCE, {"rayft_load": self.name, "rayft_record": msgpack.encode(record)})


def _shortened(text: str) -> str:
    return text[:_TEXT_CHARS_MAX].encode(errors="replace").decode()


def unfinished_loads(database: Runner, name: str | None = None) -> dict[str, Progress]:
    """Return by name all unfinished loads that the user may see, or only the one named."""
    records = _stored_records(database, name)
    in_nodes = progress_nodes.records_of(database.run(progress_nodes.READ, {"name": name}))
    return {
        **{found: Progress(found, record, is_in_nodes=True) for found, record in in_nodes.items()},
        **{found: Progress(found, record) for found, record in records.items()},
    }


def _stored_records(database: Runner, name: str | None) -> dict[str, LoadRecord]:
    """Read the records of loads. The server splits one with many batches into several rows."""
    records: dict[str, LoadRecord] = {}
    batches: defaultdict[str, list[BatchNote]] = defaultdict(list)
    try:
        for found, data in database.run(_READ, {"name": name}):
            records[found] = msgpack.decode(data, type=LoadRecord)
            batches[found] += records[found].batches
    except QueryError as error:
        if error.code not in RECORDS_UNAVAILABLE:
            raise
    return {
        found: structs.replace(record, batches=tuple(batches[found]))
        for found, record in records.items()
    }


def forget(database: Runner, loads: Collection[Progress]) -> None:
    """Drop the progress of some loads, so that the same input would be loaded from its start."""
    for statement, is_in_nodes in ((_FORGET, False), (progress_nodes.FORGET, True)):
        if names := [load.name for load in loads if load.is_in_nodes == is_in_nodes]:
            [*database.run(statement, {"names": names})]
