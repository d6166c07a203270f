"""Scripts: several statements in one text, each ended by a semicolon.

``ScriptReader`` takes a script in pieces, so a file of any size is split in little memory. It finds
the semicolons with the lexer's regular expression, so it ignores those in strings, comments, quoted
names and ``s"... {expressions} ..."``.

A line that begins with a colon where a statement could begin is a command to the program that
reads the script (``:param x => 1``), as in cypher-shell. It ends with the line. Neo4j Browser's
``:auto`` is skipped: a statement follows it, and has a transaction of its own in any case.

``split_script`` is the simplest way to use it.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Final

from msgspec import Struct

from rayft.graph.cypher.parser.lexer import TOKEN_PATTERN

_QUOTES: Final = ("'", '"', "`")
# Matches characters that can neither end a statement nor begin a string, quoted name or comment.
_UNIMPORTANT: Final = re.compile(r"[^;'\"`/]++")
_AUTO: Final = re.compile(r":auto\b", re.IGNORECASE)
_LONG_CHARS: Final = 1 << 16


class ScriptStatement(Struct, frozen=True):
    """A script's statement, without its semicolon, or a shell command such as ``:begin``."""

    text: str
    line: int  # the line of its first token, counting from 1

    @property
    def is_command(self) -> bool:
        return self.text.startswith(":")


class ScriptReader:
    """Splits a script that arrives in pieces."""

    def __init__(self) -> None:
        self._text = ""
        self._line = 1  # the line of the first character of ``_text``
        self._begin = -1  # the offset of the unfinished statement; -1 if there is none
        self._position = 0  # the offset up to which ``_text`` was read
        self._rescan_length = 0  # the length at which an unclosed string is scanned again

    @property
    def open_text(self) -> str:
        """The text of the unfinished statement; empty if there are only spaces and comments."""
        return self._text[self._begin :] if self._begin >= 0 else ""

    @property
    def open_line(self) -> int:
        """The line on which the unfinished statement begins."""
        return self._line_of(max(self._begin, 0))

    def feed(self, text: str) -> Iterator[ScriptStatement]:
        """Take the next whole lines of a script, and yield the statements that end in them."""
        self._text += text
        if len(self._text) >= self._rescan_length:
            yield from self._read(last=False)

    def finish(self) -> Iterator[ScriptStatement]:
        """End the script, and yield its last statement, which needs no semicolon."""
        yield from self._read(last=True)
        if self.open_text.strip():
            yield ScriptStatement(self.open_text.rstrip(), self.open_line)
        self.__init__()  # type: ignore[misc]

    def _read(self, last: bool) -> Iterator[ScriptStatement]:
        """Scan the buffered text, yield its complete statements and commands, and discard them.

        The scan stops at an unclosed string, quoted name or comment, since more text may close it.
        ``last`` says that no more text will come.
        """
        text = self._text
        position = self._position
        self._rescan_length = 0
        while True:
            if self._begin >= 0:
                position = _skip_unimportant(text, position)
            match = TOKEN_PATTERN.match(text, position)
            assert match is not None and match.lastgroup is not None
            group = match.lastgroup
            end = match.end()
            start = match.start(group)
            if group == "end":
                break
            if group == "comment":
                position = end
                continue
            is_unclosed = group == "bad" and (
                text[start] in _QUOTES or text.startswith("/*", start)
            )
            if text[start] in "'\"" and _follows_s(text, start):
                interpolated = _interpolated_end(text, start)
                is_unclosed = interpolated is None
                end = interpolated or end
            if is_unclosed:
                if last:  # Treat the rest as a statement, so that the database reports the error.
                    self._begin = start if self._begin < 0 else self._begin
                # An unclosed string is rescanned only when its length has doubled.
                size = len(text) - start
                self._rescan_length = start + 2 * size if size > _LONG_CHARS else 0
                position = start
                break
            if self._begin < 0 and (auto := _AUTO.match(text, start)):
                end = auto.end()
            elif self._begin < 0 and text[start] == ":":
                end = _line_end(text, start)
                yield ScriptStatement(text[start:end].rstrip(" \t\r;"), self._line_of(start))
            elif text[start] == ";":
                if self._begin >= 0:
                    statement = text[self._begin : start].rstrip()
                    yield ScriptStatement(statement, self._line_of(self._begin))
                self._begin = -1
            elif self._begin < 0:
                self._begin = start
            position = end
        self._discard_finished(position)

    def _discard_finished(self, position: int) -> None:
        """Discard the buffered text that precedes the unfinished statement."""
        keep_from = self._begin if self._begin >= 0 else position
        self._line = self._line_of(keep_from)
        self._text = self._text[keep_from:]
        self._position = position - keep_from
        self._rescan_length -= keep_from
        self._begin = 0 if self._begin >= 0 else -1
        self._last_known_line = (0, self._line)

    _last_known_line = (0, 1)  # the last offset whose line is known, and that line

    def _line_of(self, offset: int) -> int:
        before, line = self._last_known_line
        if offset < before:
            before = 0
            line = self._line
        line += self._text.count("\n", before, offset)
        self._last_known_line = (offset, line)
        return line


def split_script(pieces: Iterable[str]) -> Iterator[ScriptStatement]:
    """The statements and commands of a script that comes in pieces of whole lines.

    >>> [s.text for s in split_script(["RETURN ';'; // a;\\n:begin\\nRETURN 1"])]
    ["RETURN ';'", ':begin', 'RETURN 1']
    """
    reader = ScriptReader()
    for piece in pieces:
        yield from reader.feed(piece)
    yield from reader.finish()


def _line_end(text: str, start: int) -> int:
    end = text.find("\n", start)
    return len(text) if end < 0 else end


def _skip_unimportant(text: str, start: int) -> int:
    """Skip to the next semicolon, quote or slash. Nothing else matters inside a statement."""
    match = _UNIMPORTANT.match(text, start)
    return match.end() if match else start


def _follows_s(text: str, start: int) -> bool:
    """Whether the string at ``start`` is interpolated, because the prefix ``s`` precedes it."""
    word = text[max(start - 2, 0) : start]
    return word[-1:] in ("s", "S") and not (
        len(word) == 2 and (word[0].isalnum() or word[0] in "_$")
    )


def _interpolated_end(text: str, start: int) -> int | None:
    """The end of the interpolated string whose quote is at ``start``; None if it is not closed."""
    quote = text[start]
    position = start + 1
    while position < len(text):
        character = text[position]
        if character == "\\":
            position += 2
        elif character == quote:
            return position + 1
        elif character == "{":
            inner = _braces_end(text, position)
            if inner is None:
                return None
            position = inner
        else:
            position += 1
    return None


def _braces_end(text: str, start: int) -> int | None:
    """The offset after the brace that closes the one at ``start``; None if it is not closed."""
    depth = 0
    position = start
    while True:
        match = TOKEN_PATTERN.match(text, position)
        assert match is not None and match.lastgroup is not None
        group = match.lastgroup
        position = match.end()
        begin = match.start(group)
        if group == "end":
            return None
        if text[begin] in "'\"" and _follows_s(text, begin):
            inner = _interpolated_end(text, begin)
            if inner is None:
                return None
            position = inner
        elif group == "bad":
            return None
        elif group == "symbol":
            depth += (text[begin] == "{") - (text[begin] == "}")
            if not depth:
                return position
