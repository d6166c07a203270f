"""Opens text files, which may be compressed by gzip. Only Unicode is recognized without asking.

Each file is scanned completely before the import starts. So a byte that its encoding lacks is
reported with its line before anything is written.
"""

import codecs
import gzip
import io
import re
import zlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import islice, zip_longest
from pathlib import Path
from typing import IO, Any, Final, cast

from rayft._lazy_modules import LazyModule
from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.questions import Choice, OpenQuestions, Question

chardet: Any = LazyModule("chardet")

_GZIP: Final = b"\x1f\x8b"
_OTHER_COMPRESSION: Final = re.compile(rb"BZh\d1AY&SY|\xfd7zXZ\x00|\x28\xb5\x2f\xfd")
_PIECE_BYTES: Final = 1 << 20
_SAMPLE_LINES: Final = 100
_BYTE_ORDER_MARKS: Final = {
    **dict.fromkeys((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE), "utf-32"),
    **dict.fromkeys((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE), "utf-16"),
    codecs.BOM_UTF8: "utf-8-sig",
}
_WIDE: Final = ("utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be")
# What Windows, macOS, Excel's "CSV (MS-DOS)" and databases write.
_OF_WINDOWS: Final = [f"windows-{n}" for n in (1252, 1250, 1251, 1253, 1254, 1255, 1256, 1257)]
_CODE_PAGES: Final = (
    *_OF_WINDOWS,
    "cp874",
    "cp932",
    "cp949",
    "gb18030",
    "big5",
    "mac-roman",
    "cp850",
    "iso8859-2",
)
_READINGS_MAX: Final = 5
_WORD: Final = re.compile(r"[A-Za-z]{0,12}[^\0-\x7f][A-Za-z\x80-\U0010ffff]{0,12}")
# Up to three letters of two bytes in UTF-8 that are no part of a longer word.
_SHORT_WORD: Final = re.compile(r"(?<!\w)[\u00c0-\u07ff]{1,3}(?!\w)")


class UnclearText(OpenQuestions):
    """The text of the file ``path`` cannot be read until the user has answered ``question``."""

    def __init__(self, path: Path, question: Question) -> None:
        super().__init__([question])
        self.path = path
        self.question = question


class UnknownEncoding(UnclearText):
    """Bytes are not Unicode. Each choice shows some of their words in a likely encoding."""

    def __init__(self, path: Path, sample: bytes) -> None:
        readings = _readings(sample)
        choices = tuple(Choice(words, (("encoding", name),)) for name, words in readings.items())
        super().__init__(path, Question(f"{path} is not UTF-8. Which words are right?", choices))


def _readings(sample: bytes) -> dict[str, str]:
    """Decode a sample in the likeliest encodings, and choose words that tell those apart."""
    ranked = chardet.detect_all(sample, ignore_threshold=True, include_encodings=_CODE_PAGES)
    names = {codecs.lookup(name).name: name for name in _CODE_PAGES}
    found = filter(None, (one["encoding"] for one in ranked))
    likely = (names.get(codecs.lookup(name).name, name.lower()) for name in found)
    texts: dict[tuple[str, ...], str] = {}
    for name in (_CODE_PAGES[0], *islice(likely, _READINGS_MAX - 2), *_CODE_PAGES):
        with suppress(UnicodeError):
            texts.setdefault(tuple(_WORD.findall(sample.decode(name))), name)
    shown: dict[tuple[str, ...], list[str]] = {one: [] for one in islice(texts, _READINGS_MAX)}
    for words in zip_longest(*shown, fillvalue=""):
        before = list(map(tuple, shown.values()))
        if not before[0] or len({*zip(before, words, strict=True)}) > len({*before}):
            for some, word in zip(shown.values(), words, strict=True):
                some.append(word)
    return {texts[one]: ", ".join(filter(None, words)) for one, words in shown.items()}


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
        try:
            self.encoding = _encoding(path, encoding)
            self.lines = self._look_through()
        except LookupError:
            raise FileProblem(f"there is no encoding {encoding}; try windows-1252") from None
        except (OSError, EOFError, ValueError, zlib.error) as error:
            raise FileProblem(f"{path} cannot be read: {error}") from None

    @contextmanager
    def open(self) -> Iterator[IO[str]]:
        """Open the file as text, without translating its line ends."""
        with open_bytes(self.path) as file:
            yield io.TextIOWrapper(file, self.encoding, newline="")

    def _look_through(self) -> int:
        self.has_quotes = False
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
                    self.has_quotes |= '"' in text
                    self.has_backslashes |= "\\" in text
                    last = (self.unended_line + text).rpartition("\n")[2]
                    self.unended_line = last.rpartition("\r")[2][-_PIECE_BYTES:]
                except UnicodeDecodeError as error:
                    line = lines + error.object[: error.start].count(b"\n") + 1
                    raise FileProblem(
                        f"{self.path}:{line}: this is not {self.encoding} text. Repair the line. "
                        "If the whole file has another encoding, name it with "
                        f"{option('encoding')}"
                    ) from None
                if not piece:
                    return lines + 1


def _is_utf8(text: str, named: str) -> bool:
    """Whether lines that are valid in UTF-8 have that encoding, and not the ``named`` one."""
    if named.startswith(("utf-16", "utf-32")):
        return False
    has_single_bytes = len("\u00e9\u00e9".encode().decode(named, "replace")) == 4
    # A short word of a code page such as GB 18030 may be valid UTF-8 by chance.
    is_invalid = "\ufffd" in text.encode().decode(named, "replace")
    return has_single_bytes or is_invalid or not _SHORT_WORD.sub("", text).isascii()


def _encoding(path: Path, named: str) -> str:
    """The encoding that a file shows itself to have, or else the ``named`` one.

    So a code page that is named for a folder, or in a mapping, does not damage a file in UTF-8.
    """
    with open_bytes(path) as file:
        start = file.read(1 << 12)
        file.seek(0)
        pieces = iter(lambda: file.read(_PIECE_BYTES) + file.readline(), b"")
        lines = (line for one in pieces if not one.isascii() for line in one.splitlines(True))
        sample = b"".join(islice((line for line in lines if not line.isascii()), _SAMPLE_LINES))
    named = named and codecs.lookup(named).name
    if marked := next((n for mark, n in _BYTE_ORDER_MARKS.items() if start.startswith(mark)), ""):
        return marked
    if not named and 0 in start[:_SAMPLE_LINES]:
        found = chardet.detect(start, include_encodings=("utf-8", *_WIDE))["encoding"] or ""
        named = found.lower() if found.lower() in _WIDE else ""
    text = sample.decode(errors="replace")
    damaged = text.count("\ufffd") - sample.count("\ufffd".encode())
    if named:
        return "utf-8" if sample and not damaged and _is_utf8(text, named) else named
    # Text in a code page has few sequences that are valid in UTF-8, and damaged UTF-8 has many.
    if 2 * damaged > len(text) - len(text.encode("ascii", "ignore")):
        seen = bytes(sorted({*range(128), *sample}))
        with open_bytes(path) as file:  # a rare letter may be all that tells two encodings apart
            for line in (line for line in file if line.translate(None, seen)):
                sample += line
                seen += line.translate(None, seen)
        raise UnknownEncoding(path, sample)
    return "utf-8"
