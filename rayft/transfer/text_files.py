"""Opens text files. They may be compressed by gzip, and ``chardet`` finds their encoding.

Each file is scanned completely before the import starts. So a byte that its encoding lacks is
reported with its line before anything is written.
"""

import codecs
import gzip
import io
import re
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from itertools import islice
from pathlib import Path
from typing import IO, Final, cast

import chardet

from rayft.transfer.entities import FileProblem

_GZIP: Final = b"\x1f\x8b"
_OTHER_COMPRESSION: Final = re.compile(rb"BZh\d1AY&SY|\xfd7zXZ\x00|\x28\xb5\x2f\xfd")
_PIECE_BYTES: Final = 1 << 20
# What Windows, macOS and databases write. Rarer encodings would win on short files by chance.
_ENCODINGS: Final = (
    "ascii utf-8 utf-8-sig utf-16 utf-16-le utf-16-be utf-32 utf-32-le utf-32-be cp1250 cp1251 "
    "cp1252 cp1253 cp1254 cp1255 cp1256 cp1257 cp874 cp932 cp949 gb18030 big5 mac-roman iso8859-2"
)


@contextmanager
def open_bytes(path: Path) -> Iterator[IO[bytes]]:
    """Open a file for reading bytes, and unpack it if it is in gzip's format, whatever its name."""
    with path.open("rb") as file:
        if _OTHER_COMPRESSION.match(file.peek()):
            raise FileProblem(f"{path} is compressed, and only gzip is read. Unpack it first")
        yield cast(IO[bytes], gzip.GzipFile(fileobj=file) if file.peek()[:2] == _GZIP else file)


class TextFile:
    """A text file whose encoding has been found and checked, with its number of lines.

    Raises:
        FileProblem: it cannot be read, or not in that encoding.
    """

    def __init__(self, path: Path, encoding: str = "") -> None:
        self.path = path
        self.notes: list[str] = []
        try:
            self.encoding = encoding or _encoding(path)
            self.lines = self._look_through()
        except LookupError:
            raise FileProblem(f"there is no encoding {encoding}; try windows-1252") from None
        except FileProblem:
            raise
        except (OSError, EOFError, ValueError, zlib.error) as error:
            raise FileProblem(f"{path} cannot be read: {error}") from None
        if not encoding and self.encoding not in ("ascii", "utf-8", "utf-8-sig"):
            self.notes.append(f"{path} is read as {self.encoding}; --encoding overrides this")

    @contextmanager
    def open(self) -> Iterator[IO[str]]:
        """Open the file as text, without translating its line ends."""
        with open_bytes(self.path) as file:
            yield io.TextIOWrapper(file, self.encoding, newline="")

    def _look_through(self) -> int:
        self.quotes = 0
        self.has_backslashes = False
        self.unended_line = ""  # the text after the last line break
        decoder = codecs.getincrementaldecoder(self.encoding)()
        lines = 0
        with open_bytes(self.path) as file:
            while True:
                piece = file.read(_PIECE_BYTES)
                try:
                    text = decoder.decode(piece, final=not piece)
                    lines += text.count("\n")
                    self.quotes += text.count('"') if '"' in text else 0
                    self.has_backslashes |= "\\" in text
                    last = (self.unended_line + text).rpartition("\n")[2]
                    self.unended_line = last.rpartition("\r")[2][-_PIECE_BYTES:]
                except UnicodeDecodeError as error:
                    line = lines + error.object[: error.start].count(b"\n") + 1
                    raise FileProblem(
                        f"{self.path}:{line}: this is not {self.encoding} text. Repair the line, "
                        "or name the file's encoding, as in --encoding windows-1252"
                    ) from None
                if not piece:
                    return lines + 1


def _encoding(path: Path) -> str:
    """Ask chardet about the first lines, and about later ones that are more than plain ASCII."""
    with open_bytes(path) as file:
        lines = iter(partial(file.readline, 1 << 14), b"")
        telling = (line for line in lines if not line.isascii() or 0 in line)
        sample = b"".join([*islice(lines, 5), *islice(telling, 100)])
    found = chardet.detect(sample, include_encodings=_ENCODINGS.split())
    return (found["encoding"] or "utf-8").lower()  # it names none for many control characters
