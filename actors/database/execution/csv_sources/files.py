"""Opens and parses files for LOAD CSV, from the import directory or from allowed HTTPS hosts.

A name is looked up in the folder that the operator has named, whatever it begins with:
``file:///a.csv``, ``/a.csv`` and ``a.csv`` are one file. Symbolic links are resolved, and the
result must be a regular file inside the resolved folder. A file whose name ends in ``.gz`` or
``.zip`` is unpacked as it is read, and so is a download that begins like such a file.
"""

import gzip
import io
import os
import re
import stat
import zipfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import IO, NoReturn
from urllib.parse import unquote

from rayft.actors.base.csv_reader import RECORD_CHARS_MAX, BadRecord, Fault, read_records
from rayft.actors.base.stray_files import is_stray
from rayft.actors.database.execution.csv_sources.downloads import CsvDownloads
from rayft.graph.errors import GraphError
from rayft.graph.library.procedures.csv_layout import DELIMITERS, delimiter_advice
from rayft.graph.library.procedures.load_csv import NO_FILES_MESSAGE, CsvForm, CsvLines, shown_name

FAILED = "Neo.ClientError.Statement.ExternalResourceFailed"
# The number of lines in a batch.
LINES = 1_000
LINE_CHARS_MAX = 2 * RECORD_CHARS_MAX
# The number of characters that are parsed in one call. No other thread runs during that call.
_PIECE_CHARS = 1 << 16
_SCHEME = re.compile(r"([A-Za-z][A-Za-z0-9+.-]+):")
# The first three bytes of a compressed download, and the file name ending that they imply.
_ENDINGS = {b"\x1f\x8b\x08": ".gz", b"PK\3": ".zip"}


class CsvFiles:
    """The files that LOAD CSV may read. ``folder`` is the import directory, or empty for none.

    ``lines`` is a ``rayft.graph.library.procedures.load_csv.CsvSource``.
    """

    def __init__(self, folder: str, downloads: CsvDownloads) -> None:
        self._folder = folder
        self._downloads = downloads

    def lines(self, name: str, form: CsvForm, check: Callable[[], None]) -> Iterator[CsvLines]:
        """Yield the non-empty lines of a CSV file in batches. Raises ``GraphError``."""
        with ExitStack() as stack:
            if name.lower().startswith(("https:", "http:")):
                try:
                    file = stack.enter_context(self._downloads.open(name, check))
                except OSError as error:
                    _fail(name, str(error))
                path = name
                ending = _ENDINGS.get(file.read(3), "")
                file.seek(0)
            else:
                path = self._path(name)
                file = stack.enter_context(self._open(name, path))
                ending = path
            if ending.endswith(".zip"):
                file = _open_only_member(name, file)
            elif ending.endswith(".gz"):
                file = gzip.open(file)  # type: ignore[assignment]  # noqa: SIM115
            text = stack.enter_context(io.TextIOWrapper(file, encoding="utf-8-sig", newline=""))
            for numbers, lines in _parse_in_batches(name, text, form, check):
                yield CsvLines(path, numbers, lines)

    def _open(self, name: str, path: str) -> IO[bytes]:
        try:
            # The flags avoid blocking on a pipe, and following a link made since the path was
            # resolved.
            descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW | os.O_CLOEXEC)
        except OSError as error:
            _fail(
                name, _NO_SUCH_FILE if isinstance(error, FileNotFoundError) else str(error.strerror)
            )
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            os.close(descriptor)
            _fail(name, "it is not a file")
        return os.fdopen(descriptor, "rb")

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
            absolute = os.path.realpath(path)
            if _is_inside(absolute, folder):
                inside = absolute
        if not _is_inside(inside, folder):
            _fail(name, "it is outside of the server's import directory")
        return inside


def _parse_in_batches(
    name: str, text: IO[str], form: CsvForm, check: Callable[[], None]
) -> Iterator[tuple[list[int], list[list[str]]]]:
    """Parse CSV text, and yield batches of line numbers with those lines' fields."""
    lines_read = 0  # the number of lines read so far

    def pieces() -> Iterator[str]:
        # Read in bounded pieces: a small compressed file may expand to a line larger than memory,
        # or to endless empty lines.
        while piece := text.read(_PIECE_CHARS):
            check()
            if len(rest := text.readline(LINE_CHARS_MAX)) == LINE_CHARS_MAX:
                line = lines_read + piece.count("\n") + 1
                _fail(name, f"line {line} is too long: it has {LINE_CHARS_MAX} characters or more")
            yield _with_doubled_quotes(piece + rest, form)

    line_numbers = list[int]()
    rows = list[list[str]]()
    chars = 0
    try:
        for records in read_records(pieces(), form.delimiter, form.quote):
            lines = records.last_lines.tolist()
            parsed_rows = records.rows()
            start = 0
            lines_read = max(lines, default=lines_read)
            chars = chars + records.chars
            # Take the good records up to each malformed one, which is skipped or reported. The last
            # pair stands for the end of these records.
            for end, fault in (*records.faults.items(), (len(lines), None)):
                line_numbers += lines[start:end]
                rows += parsed_rows[start:end]
                start = end + 1
                while len(rows) >= LINES or (rows and chars > RECORD_CHARS_MAX):
                    yield line_numbers[:LINES], rows[:LINES]
                    line_numbers = line_numbers[LINES:]
                    rows = rows[LINES:]
                    chars = 0
                if fault and not form.ignore_bad:
                    _fail(
                        name,
                        f"line {lines[end]} is not well-formed: {_describe_fault(fault, form)}",
                    )
    except BadRecord as error:
        if not (form.ignore_bad and error.is_last):
            _fail(name, f"line {error.line} is not well-formed: {error}")
    except UnicodeDecodeError as error:
        _fail(name, f"after line {lines_read} it is not UTF-8: {error.reason}")
    except (OSError, EOFError, zlib.error, zipfile.BadZipFile) as error:
        _fail(name, f"it cannot be read after line {lines_read}: {error}")
    if rows:
        yield line_numbers, rows


def _describe_fault(fault: Fault, form: CsvForm) -> str:
    """Describe a malformed line, with advice if it seems to use another delimiter."""
    others = [d for d in DELIMITERS if d != form.delimiter and form.quote + d in fault.rest]
    return f"{fault}. It {delimiter_advice(others[0])}" if others else str(fault)


def _open_only_member(name: str, file: IO[bytes]) -> IO[bytes]:
    """Open the only file in a ZIP archive."""
    try:
        archive = zipfile.ZipFile(file)
        names = archive.namelist()
        inside = [one for one in names if not any(map(is_stray, one.split("/")))]
        if len(inside) != 1:
            file.close()
            _fail(name, f"the archive must hold one file, and it holds {len(inside)}")
        return archive.open(inside[0])
    except (OSError, RuntimeError, zipfile.BadZipFile) as error:
        file.close()
        _fail(name, f"it cannot be unpacked: {error}")


def _with_doubled_quotes(text: str, form: CsvForm) -> str:
    """Rewrite quotes that a backslash escapes, as MySQL writes them, as doubled quotes.

    A line is changed only if its backslash is certainly an escape, because a field may also end in
    a backslash, as Windows folder names do.
    """
    if f"\\{form.quote}" not in text:
        return text
    quote = re.escape(form.quote)
    # A backslash and a quote are certainly an escape if the field goes on after them.
    certain = re.compile(rf"\\{quote}[^{quote}{re.escape(form.delimiter)}\r\n]")
    escaped = re.compile(rf"\\([\\{quote}])")
    return "".join(
        escaped.sub(lambda found: "\\" if found[1] == "\\" else found[1] * 2, line)
        if certain.search(line)
        else line
        for line in io.StringIO(text, newline="")
    )


_NO_SUCH_FILE = (
    "there is no such file in this server's import directory. The server that executes the query "
    "reads the file. For a query that writes that is the leader, so put the file on all servers"
)


def _is_inside(path: str, folder: str) -> bool:
    return os.path.commonpath([path, folder]) == folder


def _fail(name: str, why: str) -> NoReturn:
    raise GraphError(f"LOAD CSV cannot read {shown_name(name)!r}: {why}.", code=FAILED)
