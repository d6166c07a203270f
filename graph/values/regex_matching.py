"""Matches Java's regular expressions with the ``regex`` package, within a time limit.

The package backtracks, so ``(a|aa)+b`` takes exponential time. A match therefore has a timeout, and
releases the interpreter lock so that heartbeats continue. Both safeguards cost more than most
matches do. So a short text is first tried with the lock held and a very short timeout. No timeout
is set if the pattern's structure bounds the work (``regex_translation.py``).
"""

import re
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Any

import regex

from rayft.graph import gql
from rayft.graph.errors import CypherArgumentError, LimitError
from rayft.graph.values.regex_translation import translate

# The timeout for matching one string. The ``regex`` package measures it in the processor time of
# the whole process.
SECONDS_MAX = 2.0
# A match that needs at most this many steps runs without a timer: a few milliseconds at worst.
UNTIMED_STEPS_MAX = 500_000
# A text of at most LOCKED_CHARS_MAX characters is first matched without releasing the interpreter
# lock, with a timeout of LOCKED_SECONDS_MAX.
LOCKED_CHARS_MAX = 10_000
LOCKED_SECONDS_MAX = 0.002
# The longest text that is searched without a timer.
_SEARCHED_CHARS_MAX = 250
# The maximum number of characters of a pattern that an error message shows.
SHOWN_CHARS_MAX = 200


class JavaPattern:
    """A compiled regular expression in Java's syntax. Any thread may use it."""

    __slots__ = (
        "_compiled",
        "_searched_chars_max",
        "_searching",
        "_untimed_chars_max",
        "has_stray_brace",
    )

    def __init__(self, pattern: str) -> None:
        """Compile a pattern. Raises ``ValueError`` if it is malformed or too large."""
        try:
            translation = translate(pattern)
        except OverflowError, RecursionError:
            raise ValueError("it has too large a code point, or too deep a class") from None
        self._compiled = _compiled(translation.text)
        self._searching: Any = None  # compiled by the first search
        self._untimed_chars_max = translation.text_chars_within(UNTIMED_STEPS_MAX)
        # A search attempts a match at each position, and once more after an empty match.
        steps = UNTIMED_STEPS_MAX // (2 * _SEARCHED_CHARS_MAX + 2)
        self._searched_chars_max = min(translation.text_chars_within(steps), _SEARCHED_CHARS_MAX)
        self.has_stray_brace = translation.has_stray_brace

    def matches(self, text: str, deadline_check: Callable[[], None]) -> bool:
        """Whether the whole of ``text`` matches.

        Raises:
            LimitError: the match takes too much time or memory.
        """
        fullmatch = self._compiled.fullmatch
        if len(text) <= self._untimed_chars_max:
            # The last argument is ``concurrent=False``, which keeps the interpreter lock.
            return fullmatch(text, None, None, False) is not None
        deadline_check()
        if len(text) <= LOCKED_CHARS_MAX:
            try:
                return fullmatch(text, concurrent=False, timeout=LOCKED_SECONDS_MAX) is not None
            except TimeoutError:
                pass
        try:
            return fullmatch(text, concurrent=True, timeout=SECONDS_MAX) is not None
        except TimeoutError, MemoryError:
            raise _too_expensive() from None

    def replace(self, text: str, new: str, deadline_check: Callable[[], None]) -> Iterator[str]:
        """Yield the pieces of ``text`` in which each match is replaced by ``new``.

        In ``new``, ``$1`` and ``${name}`` are groups. A backslash escapes the next character.

        Raises:
            LimitError: the matches cannot be found in time.
            ValueError: ``new`` refers to no group.
        """
        at = 0
        is_literal = "$" not in new and "\\" not in new
        for place in self.find(text, deadline_check):
            yield text[at : place.start()]
            yield from (new,) if is_literal else _filled(new, place)
            at = place.end()
        yield text[at:]

    def find(self, text: str, deadline_check: Callable[[], None]) -> Iterator[Any]:
        """Yield the matches in ``text``, as the ``regex`` package's match objects.

        Raises:
            LimitError: the matches cannot be found in time.
        """
        deadline_check()
        if self._searching is None:
            # After an empty match, the package would backtrack for a longer one at the same place,
            # where Java goes on at the next character. An atomic group prevents that.
            self._searching = _compiled(f"(?>{self._compiled.pattern})")
        if len(text) <= self._searched_chars_max:
            yield from self._searching.finditer(text, concurrent=False)
            return
        try:
            yield from self._searching.finditer(text, timeout=SECONDS_MAX, concurrent=True)
        except TimeoutError, MemoryError:
            raise _too_expensive() from None


def _compiled(translated: str) -> Any:
    try:
        return regex.compile(translated, regex.VERSION1, cache_pattern=False)
    except (regex.error, OverflowError) as error:
        raise ValueError(getattr(error, "msg", str(error))) from None
    except RecursionError:
        raise ValueError("its groups are nested too deeply") from None


_REFERENCE = re.compile(r"\\(?P<escaped>.?)|\$(?:(?P<number>\d{1,9})|\{(?P<name>\w+)\})?", re.S)


def _filled(new: str, place: Any) -> Iterator[str]:
    """Yield the pieces of the replacement ``new``, with the groups of the match ``place``."""
    at = 0
    while token := _REFERENCE.search(new, at):
        yield new[at : token.start()]
        at = token.end()
        if token["escaped"]:
            yield token["escaped"]
            continue
        digits = token["number"]
        name = token["name"]
        if not (digits or name):
            raise ValueError(
                f"`{token[0]}` is incomplete. For the literal character, write \\{token[0]}."
            )
        # With fewer than 12 groups, $12 means group 1 followed by the digit 2.
        while digits and len(digits) > 1 and int(digits) > place.re.groups:
            digits = digits[:-1]
            at = at - 1
        try:
            yield place[int(digits) if digits else name] or ""
        except IndexError:
            raise ValueError(
                f"No group {digits or name} exists in the regular expression"
            ) from None
    yield new[at:]


def _too_expensive() -> LimitError:
    return LimitError(
        f"A regular expression took more than {SECONDS_MAX:g} s, or too much memory, for one"
        " string. Repeats within repeats, such as (a+)+, take exponential time: simplify the"
        " pattern, or make its repeats possessive, as in (a++)+.",
        code="Neo.ClientError.General.LimitReached",
    )


def invalid_pattern(pattern: str, reason: str) -> CypherArgumentError:
    """The error for a regular expression that cannot be used."""
    shown = pattern if len(pattern) <= SHOWN_CHARS_MAX else pattern[:SHOWN_CHARS_MAX] + "..."
    return CypherArgumentError(
        f"Invalid Regex: `{shown}`: {reason}.",
        code="Neo.ClientError.Statement.SemanticError",
        diagnostics=gql.INVALID_REGEX,
    )


@lru_cache(maxsize=128)
def compile_pattern(pattern: str) -> JavaPattern:
    """Compile a regular expression in Java's syntax, or take it from the cache.

    Raises:
        CypherArgumentError: the pattern is malformed or too large.
    """
    try:
        return JavaPattern(pattern)
    except ValueError as error:
        raise invalid_pattern(pattern, str(error)) from None
