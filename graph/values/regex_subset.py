"""Recognizes the regular expressions that mean the same in Java and in RE2, which Arrow uses.

These have only characters, plain classes, groups, alternatives, and quantifiers that are not
possessive. A group may be optional but not repeated, because the two differ on empty repetitions.
"""

import re
from functools import lru_cache
from typing import NamedTuple

from rayft.graph.values.regex_matching import JavaPattern

# The limit on a pattern's length, and on the sum of its counts. RE2's time grows with both.
_SIZE_MAX = 128
_ESCAPE = r"\\[dws!-/:-@\[-`{-~]"
_MEMBER = r"(?:[^\\\[\]&|~^:-]|\\[!-/:-@\[-`{-~])"
_CLASS = rf"\[\^?(?:[a-zA-Z0-9]-[a-zA-Z0-9]|\\[dws]|{_MEMBER})+-?\]"
_TOKEN = re.compile(
    rf"(?P<atom>{_CLASS}|{_ESCAPE}|[^\\\[\](){{}}*+?|^$])"
    r"(?P<repeat>(?:[*+?]|\{(?:0|[1-9][0-9]?)(?:,(?:0|[1-9][0-9]?)?)?\})\??)?"
    r"|\((?:\?:)?|\)\??|\|"
)
_ESCAPES = re.compile(r"\\.")
_SPACES = r" \t\n\x0B\f\r"  # RE2's \s lacks the vertical tab
_ATOMS = {".": r"[^\n\r\x{85}\x{2028}\x{2029}]", r"\s": f"[{_SPACES}]"}


class Re2Pattern(NamedTuple):
    """A pattern in the syntax of RE2."""

    text: str
    ignores_case: bool


@lru_cache(maxsize=128)
def in_re2(pattern: str, *, is_whole: bool) -> Re2Pattern | None:
    """Translate a pattern of the subset; None for any other one, and for a malformed one.

    With ``is_whole`` it is to match whole strings. Otherwise it must not match the empty string.
    """
    ignores_case = pattern.startswith("(?i)")
    rest = pattern.removeprefix("(?i)")
    if is_whole:
        rest = rest.removeprefix("^")
        rest = rest if rest.endswith("\\$") else rest.removesuffix("$")
    if len(pattern) > _SIZE_MAX or (ignores_case and not pattern.isascii()):
        return None
    tokens = list(_TOKEN.finditer(rest))
    # Any text between the tokens is syntax outside the subset.
    if "".join([token[0] for token in tokens]) != rest:
        return None
    counts = re.findall(r"\d+", " ".join([token["repeat"] or "" for token in tokens]))
    if sum(map(int, counts)) > _SIZE_MAX:
        return None
    try:
        compiled = JavaPattern(pattern)
    except ValueError:
        return None
    if not is_whole and compiled.matches("", lambda: None):
        return None
    text = "".join(map(_translated, tokens))
    flags = "(?i)" if ignores_case else ""
    return Re2Pattern(f"{flags}^(?:{text})$" if is_whole else flags + text, ignores_case)


def _translated(token: re.Match[str]) -> str:
    if (atom := token["atom"]) is None:
        return token[0]
    if atom.startswith("["):
        atom = _ESCAPES.sub(lambda escape: _SPACES if escape[0] == r"\s" else escape[0], atom)
    return _ATOMS.get(atom, atom) + (token["repeat"] or "")
