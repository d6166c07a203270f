"""LOAD CSV, which the parser rewrites to a call of an internal procedure.

The engine opens no files. Its owner provides a ``CsvSource``, which yields batches of lines as
lists of strings. This module turns them into lists, or into maps keyed by the header line. Rows are
streamed, so a file may be larger than memory.

With Neo4j's syntax, an empty field becomes null. With Memgraph's, it stays an empty string, and
only a field that equals the NULLIF value becomes null.
"""

import re
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import numpy as np
from msgspec import Struct

from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.runtime.procedure import Call, Procedure
from rayft.graph.cypher.syntax.clauses import LOAD_CSV
from rayft.graph.errors import CypherArgumentError, CypherTypeError, GraphError
from rayft.graph.library.procedures.csv_layout import layout_notifications
from rayft.graph.values.references import objects
from rayft.graph.values.vector import Chunk, Kind, Vector

NO_FILES_MESSAGE = (
    "LOAD CSV cannot read files, because the server was started without --import_directory. Set "
    "that flag to the folder with the files."
)


class CsvForm(Struct, frozen=True):
    """The dialect of a CSV file."""

    delimiter: str = ","
    quote: str = '"'
    # Whether to skip malformed lines.
    ignore_bad: bool = False


class CsvLines(NamedTuple):
    """A batch of CSV lines, split into fields, with their 1-based line numbers."""

    file: str  # the full path of the file
    numbers: list[int]
    lines: list[list[str]]


# Yields a file's lines in batches of a few thousand, and raises GraphError for an unreadable file.
# While it waits, it calls its last argument, which raises an error if the statement must stop.
CsvSource = Callable[[str, CsvForm, Callable[[], None]], Iterator[CsvLines]]


def shown_name(name: str) -> str:
    """Return a file name or URL for a message, without credentials and query string."""
    return re.sub(r"(?is)^(\w+://)(?:.*@)?([^?#]*).*", r"\1\2", name)


def _no_files(name: str, form: CsvForm, check: Callable[[], None]) -> Iterator[CsvLines]:
    raise GraphError(NO_FILES_MESSAGE, code="Neo.ClientError.Statement.ExternalResourceFailed")


def load_csv(source: CsvSource) -> Procedure:
    """Build the internal procedure that implements LOAD CSV by reading from ``source``."""

    def compute(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
        name, headers, delimiter, quote, null_text, ignore_bad = arguments
        if not isinstance(name, str):
            raise CypherTypeError("LOAD CSV FROM expects the name of a file, which is a string.")
        delimiter = _checked_character("delimiter", delimiter)
        quote = _checked_character("quote", quote)
        form = CsvForm(delimiter, quote, ignore_bad)
        names: list[str] | None = None
        for batch_number, (file, numbers, lines) in enumerate(
            source(name, form, call.budget.check)
        ):
            call.budget.check()
            if not batch_number:
                notifications = layout_notifications(
                    shown_name(name), lines, delimiter, headers=headers
                )
                call.execution.context.notify(notifications)
            if headers and names is None:
                names = lines[0]
                lines = lines[1:]
                numbers = numbers[1:]
            rows: list[list[Any]] = [
                [None if field == null_text else field for field in line]
                if null_text in line
                else line
                for line in lines
            ]
            values: list[Any] = rows if names is None else [_row_as_map(names, row) for row in rows]
            columns = {
                "row": objects(values),
                "linenumber": Vector(Kind.INT, np.array(numbers, dtype=np.int64)),
                "file": objects([file] * len(values)),
            }
            yield Chunk(columns, len(values))

    inputs = ("file", "headers", "delimiter", "quote", "empty", "ignore_bad")
    outputs = (("row", "any"), ("linenumber", "integer"), ("file", "string"))
    untyped = tuple((name, "any") for name in inputs)
    return Procedure(LOAD_CSV, untyped, outputs, compute=compute, right=Right.LOAD)


def _row_as_map(names: list[str], row: list[Any]) -> dict[str, Any]:
    """Map a line's fields to the header's names. Missing ones are null, extra ones dropped."""
    found = dict(zip(names, row, strict=False))
    if len(row) < len(names):
        found.update(dict.fromkeys(names[len(row) :]))
    return found


def _checked_character(what: str, value: Any) -> str:
    if isinstance(value, str) and len(value) == 1 and value not in "\r\n":
        return value
    raise CypherArgumentError(f"The {what} of LOAD CSV must be one character, not {value!r}.")


NO_FILES = load_csv(_no_files)
