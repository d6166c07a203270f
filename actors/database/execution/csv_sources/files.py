"""Files for LOAD CSV: out of one folder, or from the hosts that ``downloads.py`` may ask.

A name is looked up in the folder that the operator has named, whatever it begins with:
``file:///a.csv``, ``/a.csv`` and ``a.csv`` are one file. What is opened is the real path, links
resolved, and it must be a plain file inside the real folder. A file whose name ends in ``.gz`` or
``.zip`` is unpacked as it is read, and so is a download that begins like such a file.
"""

from __future__ import annotations

import csv
import gzip
import io
import os
import re
import stat
import zipfile
import zlib
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from typing import IO, NoReturn
from urllib.parse import unquote

from rayft.actors.database.execution.csv_sources.downloads import DownloadFailed, Downloads
from rayft.graph.cypher.procedures.csv_layout import DELIMITERS, delimiter_advice
from rayft.graph.cypher.procedures.load_csv import NO_FILES_MESSAGE, CsvForm, CsvLines, shown_name
from rayft.graph.errors import GraphError

__all__ = ["CsvFiles"]

FAILED = "Neo.ClientError.Statement.ExternalResourceFailed"
# The number of lines in a batch.
LINES = 1_000
# A field may be as long as a property (``graph.limits.VALUE_BYTES_MAX``); the default is 128 KiB.
FIELD_CHARS_MAX = 64 * 2**20
LINE_CHARS_MAX = 2 * FIELD_CHARS_MAX
_SCHEME = re.compile(r"([A-Za-z][A-Za-z0-9+.-]+):")
_ENDINGS = {b"\x1f\x8b\x08": ".gz", b"PK\3": ".zip"}


class CsvFiles:
    """The files that LOAD CSV may read. ``folder`` is the import directory, or empty for none.

    ``lines`` is a ``rayft.graph.cypher.procedures.load_csv.CsvSource``.
    """

    def __init__(self, folder: str, downloads: Downloads) -> None:
        self._folder = folder
        self._downloads = downloads

    def lines(self, name: str, form: CsvForm, check: Callable[[], None]) -> Iterator[CsvLines]:
        """Yield the non-empty lines of a CSV file in batches. Raises ``GraphError``."""
        with ExitStack() as stack:
            if name.lower().startswith(("https:", "http:")):
                try:
                    file = stack.enter_context(self._downloads.open(name, check))
                except (DownloadFailed, OSError) as error:
                    _fail(name, str(error))
                path, ending = name, _ENDINGS.get(file.read(3), "")
                file.seek(0)
            else:
                path = self._path(name)
                file, ending = stack.enter_context(self._open(name, path)), path
            if ending.endswith(".zip"):
                file = _only_member(name, file)
            elif ending.endswith(".gz"):
                file = gzip.open(file)  # type: ignore[assignment]  # noqa: SIM115
            text = stack.enter_context(io.TextIOWrapper(file, encoding="utf-8-sig", newline=""))
            for numbers, lines in _split(name, text, form, check):
                yield CsvLines(path, numbers, lines)

    def _open(self, name: str, path: str) -> IO[bytes]:
        try:
            # The flags avoid blocking on a pipe, and following a link made since the path was
            # resolved.
            number = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW | os.O_CLOEXEC)
        except OSError as error:
            _fail(name, _WHERE if isinstance(error, FileNotFoundError) else str(error.strerror))
        if not stat.S_ISREG(os.fstat(number).st_mode):
            os.close(number)
            _fail(name, "it is not a file")
        return os.fdopen(number, "rb")

    def _path(self, name: str) -> str:
        """Resolve a file name of LOAD CSV to its real path inside the import directory."""
        path = name
        scheme = _SCHEME.match(name)
        if scheme is not None:
            if scheme[1].lower() != "file":
                _fail(name, "only file: and https: addresses can be read")
            path = unquote(name[scheme.end() :])
        if not self._folder:
            raise GraphError(NO_FILES_MESSAGE, code=FAILED)
        if "\0" in path:
            _fail(name, "this is not a valid file name")
        folder = os.path.realpath(self._folder)
        inside = os.path.realpath(os.path.join(folder, path.lstrip("/")))
        # The absolute path of the file is accepted too.
        if not os.path.exists(inside) and path.startswith("/"):
            inside = next((p for p in (os.path.realpath(path),) if _is_in(p, folder)), inside)
        if not _is_in(inside, folder):
            _fail(name, "it is outside of the server's import directory")
        return inside


def _split(
    name: str, text: IO[str], form: CsvForm, check: Callable[[], None]
) -> Iterator[tuple[list[int], list[list[str]]]]:
    """Parse CSV text, and yield batches of line numbers with those lines' fields."""
    latest = ""

    def raw_lines() -> Iterator[str]:
        nonlocal latest
        # A small packed file may hold a line larger than memory, or empty lines without end.
        while latest := text.readline(LINE_CHARS_MAX):
            if len(latest) == LINE_CHARS_MAX:
                _fail(name, f"line {reader.line_num + 1} has {LINE_CHARS_MAX} characters or more")
            if not reader.line_num % LINES:
                check()
            yield latest

    plain = _with_doubled_quotes(raw_lines(), form)
    # The limit is that of the whole process, which may be a user's.
    csv.field_size_limit(max(csv.field_size_limit(), FIELD_CHARS_MAX))
    reader = csv.reader(plain, delimiter=form.delimiter, quotechar=form.quote, strict=True)
    found, numbers, chars = list[list[str]](), list[int](), 0
    while True:
        try:
            line = next(reader)
        except StopIteration:
            break
        except csv.Error as error:
            if not form.ignore_bad:
                others = [d for d in DELIMITERS if d != form.delimiter and form.quote + d in latest]
                advice = f". It {delimiter_advice(others[0])}" if others else ""
                _fail(name, f"line {reader.line_num} is not well-formed: {error}{advice}")
            continue
        except UnicodeDecodeError as error:
            _fail(name, f"after line {reader.line_num} it is not UTF-8: {error.reason}")
        except (OSError, EOFError, zlib.error, zipfile.BadZipFile) as error:
            _fail(name, f"it cannot be read after line {reader.line_num}: {error}")
        if line:
            found.append(line)
            numbers.append(reader.line_num)
            chars += sum(map(len, line))
            if len(found) == LINES or chars > FIELD_CHARS_MAX:
                yield numbers, found
                found, numbers, chars = [], [], 0
    if found:
        yield numbers, found


def _only_member(name: str, file: IO[bytes]) -> IO[bytes]:
    """Open the only file in a ZIP archive."""
    try:
        archive = zipfile.ZipFile(file)
        inside = archive.namelist()
        if len(inside) != 1:
            file.close()
            _fail(name, f"the archive must hold one file, and it holds {len(inside)}")
        return archive.open(inside[0])
    except (OSError, RuntimeError, zipfile.BadZipFile) as error:
        file.close()
        _fail(name, f"it cannot be unpacked: {error}")


def _with_doubled_quotes(lines: Iterable[str], form: CsvForm) -> Iterator[str]:
    """Rewrite quotes that a backslash escapes, as MySQL writes them, as doubled quotes.

    Only lines in which the backslash can be nothing else are changed: a field may end in one, as
    the names of Windows' folders do.
    """
    quote = re.escape(form.quote)
    certain = re.compile(rf"\\{quote}[^{quote}{re.escape(form.delimiter)}\r\n]")
    escaped = re.compile(rf"\\([\\{quote}])")
    for line in lines:
        if "\\" in line and certain.search(line):
            yield escaped.sub(lambda found: "\\" if found[1] == "\\" else found[1] * 2, line)
        else:
            yield line


_WHERE = (
    "there is no such file in this server's import directory. The server that executes the query "
    "reads the file. For a query that writes that is the leader, so put the file on all servers"
)


def _is_in(path: str, folder: str) -> bool:
    return os.path.commonpath([path, folder]) == folder


def _fail(name: str, why: str) -> NoReturn:
    raise GraphError(f"LOAD CSV cannot read {shown_name(name)!r}: {why}.", code=FAILED)
