r"""Regular expressions that no automaton can run: lookaround, backreferences, Java's classes.

The ``regex`` package backtracks and has nearly all of Java's language. What it spells or means
otherwise is translated here: ``\w \d \s`` are ASCII unless ``(?U)`` is set, so is case without
``(?u)``, ``\Q...\E`` quotes, ``\k<name>`` refers back. Matching gives up after a fixed time, and
lets other threads run meanwhile.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Any

import regex

from rayft.graph.errors import LimitError

__all__ = ["JavaPattern"]

# For one string. A pattern that needs longer needs exponential time.
SECONDS_MAX = 2.0

_FLAGS = re.compile(r"\(\?([a-zA-Z]*)(-[a-zA-Z]+)?([:)])")
_TOKEN = re.compile(
    r"\\Q(?P<quoted>.*?)(?:\\E|$)|\\x\{(?P<hex>[0-9a-fA-F]+)\}|\\k<(?P<name>\w+)>"
    r"|\\p\{java(?P<java>\w+)\}|\\(?P<escaped>.)|(?P<flags>\(\?[a-zA-Z]*(?:-[a-zA-Z]+)?[:)])",
    re.DOTALL,
)
_ASCII = {
    "d": "[0-9]",
    "D": "[^0-9]",
    "w": "[a-zA-Z0-9_]",
    "W": "[^a-zA-Z0-9_]",
    "s": r"[ \t\n\x0B\f\r]",
    "S": r"[^ \t\n\x0B\f\r]",
    "e": r"\x1B",
    "z": r"\Z",
    "Z": r"(?=\n?\Z)",
}
# What Java's flags mean here; "u" and "U" are no flags of the package's, and "d" changes line ends.
_OTHERS = str.maketrans("", "", "uUd")


class JavaPattern:
    """A pattern that may take any time. Raises ``regex.error`` if it is malformed."""

    __slots__ = ("_compiled",)

    def __init__(self, pattern: str) -> None:
        given = "".join(found[1] for found in _FLAGS.finditer(pattern))
        unicode = "U" in given

        def translated(token: re.Match[str]) -> str:
            kind = token.lastgroup
            if kind == "quoted":
                return str(regex.escape(token["quoted"]))
            if kind == "hex":
                return str(regex.escape(chr(int(token["hex"], 16))))
            if kind == "name":
                return f"(?P={token['name']})"
            if kind == "java":
                return rf"\p{{{token['java'].removesuffix('Case')}}}"
            if kind == "flags":
                return _without_others(token[0])
            letter = token["escaped"]
            return token[0] if unicode and letter in "dDwWsS" else _ASCII.get(letter, token[0])

        text = _TOKEN.sub(translated, pattern)
        wide = unicode or "u" in given or r"\p" in text or r"\P" in text
        flags = regex.VERSION1 | (regex.UNICODE if wide else regex.ASCII)
        # Without full case-folding: "ß" is not "ss".
        self._compiled = regex.compile(f"(?-f:{text})", flags)

    def matches(self, text: str, deadline_check: Callable[[], None]) -> bool:
        """Whether the whole of ``text`` matches.

        Raises:
            LimitError: that cannot be found out in time.
        """
        deadline_check()
        try:
            found = self._compiled.fullmatch(text, timeout=SECONDS_MAX, concurrent=True)
        except TimeoutError:
            raise _too_long() from None
        return found is not None

    def replace(self, text: str, new: str, deadline_check: Callable[[], None]) -> Iterator[str]:
        """The parts of ``text``, with ``new`` for what matches.

        In ``new``, ``$1`` and ``${name}`` are groups. What follows a backslash means itself.

        Raises:
            LimitError: the matches cannot be found in time.
            ValueError: ``new`` refers to no group.
        """
        at = 0
        for place in self.find(text, deadline_check):
            yield text[at : place.start()]
            yield from _filled(new, place)
            at = place.end()
        yield text[at:]

    def find(self, text: str, deadline_check: Callable[[], None]) -> Iterator[Any]:
        """The places in ``text`` that match, as the ``regex`` package's match objects.

        Raises:
            LimitError: they cannot be found in time.
        """
        deadline_check()
        try:
            yield from self._compiled.finditer(text, timeout=SECONDS_MAX, concurrent=True)
        except TimeoutError:
            raise _too_long() from None


_REFERENCE = re.compile(r"\\(?P<escaped>.?)|\$(?:(?P<number>\d{1,9})|\{(?P<name>\w+)\})?", re.S)


def _filled(new: str, place: Any) -> Iterator[str]:
    at = 0
    while token := _REFERENCE.search(new, at):
        yield new[at : token.start()]
        at = token.end()
        if token["escaped"]:
            yield token["escaped"]
            continue
        digits, name = token["number"], token["name"]
        if not (digits or name):
            raise ValueError(
                f"`{token[0]}` must be followed by what it is for: write \\{token[0]}."
            )
        # $12 is the first group and a 2 if there are not so many groups.
        while digits and len(digits) > 1 and int(digits) > place.re.groups:
            digits, at = digits[:-1], at - 1
        try:
            yield place[int(digits) if digits else name] or ""
        except IndexError:
            raise ValueError(f"No group {digits or name}") from None
    yield new[at:]


def _too_long() -> LimitError:
    return LimitError(
        f"A regular expression took more than {SECONDS_MAX:g} s for one string. Repeats"
        " within repeats, such as (a+)+, take exponential time.",
        code="Neo.ClientError.General.LimitReached",
    )


def _without_others(flags: str) -> str:
    """``(?iu)`` as ``(?i)``; nothing if no flag is left."""
    kept = flags.translate(_OTHERS).replace("-:", ":").replace("-)", ")")
    return "" if kept == "(?)" else kept
