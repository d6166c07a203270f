"""Keeps an export and a later import from revealing data that DENY privileges have hidden.

An export of a graph notes its database's denials in one of the first two lines of its file, or of
its folder's schema file. An import into a cluster that has those roles is refused until its own
database has the same denials. The note has only digests, since the export's readers need not be
allowed to list roles, or the names and values in their rules.

An export calls ``denials_of``, and writes the result's ``line``. An import calls ``noted_denials``
to read such lines, and ``shed_denials`` to learn which of those denials its database lacks.
"""

import hashlib
import io
from collections.abc import Iterable
from pathlib import Path
from typing import IO, Final

import msgspec

from rayft.backup.remote_directory import listed
from rayft.transfer.databases.automation import (
    ANY_USER,
    database_name,
    read_denials,
    role_names,
)
from rayft.transfer.databases.source_schema import Query
from rayft.transfer.entities import DENIALS_MARK, FileProblem
from rayft.transfer.tables.csv_writer import SCHEMA_FILE, is_export_file
from rayft.transfer.text_files import open_bytes

OMISSION: Final = "denials"  # the name for --leave-out
# The text before and after the JSON of the denials, for each format.
_LINES: Final = {
    "cypher": (f"// {DENIALS_MARK} ", "\n"),
    "graphml": (f"<!-- {DENIALS_MARK} ", " -->\n"),
    "jsonl": (f'{{"type": "{DENIALS_MARK}", "source": ', "}\n"),
}
_DIGEST_CHARS: Final = 32
_LINE_BYTES_MAX: Final = 2**27  # more than the text of the largest node that an import can write


class ExportedDenials(msgspec.Struct):
    """The denials that hide data of the database of an export."""

    database: str  # the digest of its name
    denials: list[tuple[str, str]]  # the digests of each one's role, and of the whole denial

    def line(self, form: str) -> str:
        """Return the line that records the denials in a file of the format ``form``."""
        before, after = _LINES[form]
        return before + msgspec.json.encode(self).decode() + after


def _digest(*texts: str) -> str:
    return hashlib.sha256(msgspec.json.encode(texts)).hexdigest()[:_DIGEST_CHARS]


def denials_of(query: Query) -> ExportedDenials | None:
    """Return a database's denials, or None if it has none or its user may not list them."""
    denials = read_denials(query, "HOME") or ()
    digests = sorted((_digest(role), _digest(role, *rule)) for role, *rule in denials)
    return ExportedDenials(_digest(database_name(query)), digests) if digests else None


class WithSecondLine(io.TextIOBase):
    """A text file that gets ``line`` after the first line that is written to it."""

    def __init__(self, file: IO[str], line: str) -> None:
        self._file = file
        self._line = line

    def write(self, text: str) -> int:
        if self._line and "\n" in text:
            text = text.replace("\n", f"\n{self._line}", 1)
            self._line = ""
        return self._file.write(text)


def noted_denials(paths: Iterable[Path]) -> list[ExportedDenials]:
    """Read the denials that exports have noted in these files, or in the folders of their tables.

    Raises ``FileProblem`` if such a note is damaged.
    """
    found = []
    for path in paths:
        with open_bytes(path) as file:
            lines = [file.readline(_LINE_BYTES_MAX).decode(errors="replace") for _ in range(2)]
        for before, after in _LINES.values():
            for line in (line for line in lines if line.startswith(before)):
                text = line.removeprefix(before).rstrip().removesuffix(after.rstrip())
                try:
                    found.append(msgspec.json.decode(text, type=ExportedDenials))
                except msgspec.DecodeError as error:
                    raise FileProblem(
                        f"{path}: the line {DENIALS_MARK} is damaged ({error}). Export it again"
                    ) from None
    return found


def schema_files(paths: Iterable[Path]) -> list[Path]:
    """Return the schema files of the export folders to which some tables belong."""
    folders = dict.fromkeys(path.parent for path in paths if is_export_file(path))
    return [folder / SCHEMA_FILE for folder in folders if (folder / SCHEMA_FILE).is_file()]


def shed_denials(exports: Iterable[ExportedDenials], query: Query) -> str:
    """Describe the exports' denials that the database of ``query`` lacks; empty if it has all."""
    exposed: set[str] = set()  # the roles that could read what was hidden from them
    for export in exports:
        # A denial on the HOME graph counts only in the database that was exported.
        is_source = _digest(database_name(query)) == export.database
        other_graphs = ["HOME"] if is_source else []
        present = {_digest(*one) for one in read_denials(query, *other_graphs) or ()}
        lacking = {role for role, denial in export.denials if denial not in present}
        # ``lacking`` has the digests of roles. A role that this cluster lacks exposes nothing.
        if (roles := role_names(query)) is not None:
            exposed |= {role for role in (*roles, ANY_USER) if _digest(role) in lacking}
        elif lacking:
            exposed.add("some roles")
    if not exposed:
        return ""
    return (
        f"the exported database had denials for {listed(sorted(exposed))} that this one lacks, or "
        "that you may not list. Without them, hidden data is readable. First give them to this "
        "database: SHOW PRIVILEGES AS COMMANDS has their statements"
    )
