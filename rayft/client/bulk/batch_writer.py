"""Runs a statement for each row of a data frame, for ``Database.write`` and ``Transaction.write``.

The statement gets the prefix ``UNWIND $rayft_rows AS row``, and the frame is sent in batches of
limited size. The caller supplies the function that runs one batch, and so decides whether each
batch commits by itself.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from rayft.bolt.versions import PROTOCOLS
from rayft.client.bulk.progress import notebook_progress
from rayft.client.bulk.write_summary import WriteSummary, WriteTally
from rayft.client.parameters import ParameterError, packed
from rayft.frames.frame import Frame

# The size limits of one batch. The leader must finish it quickly, because other writes wait.
BATCH_ROWS_MAX = 5_000
BATCH_BYTES_MAX: Final = 2 * 2**20
_SAMPLE_ROWS: Final = 16  # the rows that are sampled to estimate a batch's size
_EACH_ROW: Final = "UNWIND $rayft_rows AS row\n"

# Runs a statement with its parameters, and returns the summary.
WriteBatch = Callable[[str, dict[str, Any]], dict[str, Any]]


def write_frame(
    write_batch: WriteBatch, frame: Frame, statement: str, parameters: Mapping[str, Any]
) -> WriteSummary:
    """Write batches that each commit. An error gets a note on how many rows were written."""

    def note_progress(error: BaseException, done: int) -> None:
        error.add_note(f"The first {done:,} of {frame.row_count:,} rows were written before that.")

    return write_batches(write_batch, note_progress, frame, statement, parameters)


def write_batches(
    write_batch: WriteBatch,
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
