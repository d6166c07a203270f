"""Runs a statement for the rows of a frame, in batches."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final

from rayft.bolt.versions import PROTOCOLS
from rayft.client.bulk.progress import notebook_progress
from rayft.client.bulk.write_summary import WriteSummary, WriteTally
from rayft.client.parameters import ParameterError, packed
from rayft.frames.frame import Frame
from rayft.transfer.import_target import ImportTarget

if TYPE_CHECKING:
    from rayft.client.handle import Database
    from rayft.client.transaction import Transaction

# The size limits of one batch. The leader must finish it quickly, because other writes wait.
BATCH_ROWS_MAX = 5_000
BATCH_BYTES_MAX: Final = 2 * 2**20
_SAMPLE_ROWS: Final = 16  # the rows that are sampled to estimate a batch's size
_EACH_ROW: Final = "UNWIND $rayft_rows AS row\n"


def write_frame(
    db: Database, frame: Frame, statement: str, parameters: Mapping[str, Any]
) -> WriteSummary:
    """Run a statement for a frame's rows. An error gets a note on how many were written."""
    writer = ImportTarget(db)

    def note_progress(error: BaseException, done: int) -> None:
        error.add_note(f"The first {done:,} of {frame.row_count:,} rows were written before that.")

    return _write(writer.write, note_progress, frame, statement, parameters)


def write_frame_in(
    transaction: Transaction, frame: Frame, statement: str, parameters: Mapping[str, Any]
) -> WriteSummary:
    """Run a statement for a frame's rows in a transaction, which never keeps only some of them."""

    def write_batch(text: str, values: dict[str, Any]) -> dict[str, Any]:
        return transaction._run(text, values).consume()

    def roll_back(error: BaseException, done: int) -> None:
        if done:
            transaction._abort()
            error.add_note("The transaction is rolled back.")

    return _write(write_batch, roll_back, frame, statement, parameters)


def _write(
    write_batch: Callable[[str, dict[str, Any]], dict[str, Any]],
    on_error: Callable[[BaseException, int], None],
    frame: Frame,
    statement: str,
    parameters: Mapping[str, Any],
) -> WriteSummary:
    """Check the columns, and write all batches. ``on_error`` gets the number of written rows."""
    tally = WriteTally()
    if frame.row_count:
        tally.check_columns(statement, parameters, frame)
    try:
        with notebook_progress(frame.row_count) as progress:
            for rows in row_batches(frame):
                values = {**parameters, "rayft_rows": rows}
                tally.add(rows, write_batch(_EACH_ROW + statement, values))
                progress(len(rows))
    except BaseException as error:
        on_error(error, tally.counts["rows"])
        raise
    return tally.finish()


def row_batches(frame: Frame) -> Iterator[list[dict[str, Any]]]:
    """Yield a frame's rows as deterministic batches of maps. Raises ``ParameterError``."""
    for start in range(0, frame.row_count, BATCH_ROWS_MAX):
        try:
            rows = frame.rows(start, start + BATCH_ROWS_MAX)
        except ValueError as error:
            raise ParameterError(f"the frame cannot be sent: {error}") from None
        sample = rows[:: max(1, len(rows) // _SAMPLE_ROWS)]
        columns = {f"row.{name}": [row[name] for row in sample] for name in frame.readers}
        sample_bytes = len(packed(columns, PROTOCOLS[max(PROTOCOLS)].dialect))
        size = max(1, BATCH_BYTES_MAX * len(sample) // sample_bytes)
        yield from (rows[first : first + size] for first in range(0, len(rows), size))
