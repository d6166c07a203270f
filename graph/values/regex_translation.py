"""Translates a regular expression from Java's syntax to that of the ``regex`` package.

The two share their groups and quantifiers, but many classes, escapes, anchors and flags differ in
meaning. So no flag is passed on, and each of the others is spelled out as Java 25 defines it
(``regex_classes.py`` has the classes).

The translation also guards against two things that the package does with the interpreter lock held
and without looking at its time limit. It unrolls the minimum count of each repeat, so the size of
the unrolled pattern is limited. And it builds search tables for a run of literal characters in
cubic time (3 s for 2,000 equal ones), so long runs are broken up.

An *atom* is a part that a quantifier can repeat and that is no group: a character, a class or an
anchor. While it translates, ``_Translator`` also bounds the cost of a match, so that
``regex_matching.py`` can run cheap patterns without a timer.
"""

import re
import unicodedata
from dataclasses import dataclass
from math import inf

from rayft.graph.values.regex_classes import (
    LETTER_CLASSES,
    literal,
    property_members,
    range_members,
)

# The maximum length of a pattern, both as written and with its repetitions expanded. Such a pattern
# takes about 5 MB when compiled.
SIZE_MAX = 20_000
# ``_BARRIER`` is inserted after every ``RUN_ATOMS_MAX`` atoms. It matches everywhere, and breaks up
# long runs of literals, for which the ``regex`` package builds search tables in cubic time.
RUN_ATOMS_MAX = 64
_BARRIER = r"(?:\b|\B)"

_ESCAPE = (
    r"\\Q(?P<quoted>.*?)(?:\\E|\Z)|\\k<(?P<name>\w+)>|\\[pP](?P<property>\{[^}]*\}|.)"
    r"|\\(?P<escaped>N\{[^}]*\}|b\{g\}|c.|0[0-3][0-7]{2}|0[0-7]{1,2}|x[0-9a-fA-F]{2}"
    r"|x\{[0-9a-fA-F]+\}|u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}"
    r"|u[0-9a-fA-F]{4}|.)"
)
_TOKEN = re.compile(
    _ESCAPE + r"|(?P<flags>\(\?(?P<on>[a-zA-Z]*)(?:-(?P<off>[a-zA-Z]+))?[:)])"
    r"|(?P<comment>\(\?#[^)]*\))|(?P<group>\((?:\?(?:[=!>]|<[=!]|P?<\w+>|P=\w+)|(?![?*])))"
    r"|(?P<repeat>(?:[*+?]|\{(?P<least>\d{1,9})(?:,\d{0,9})?\})[?+]?)|(?P<other>.)",
    re.DOTALL,
)
_CLASS_TOKEN = re.compile(_ESCAPE + r"|(?P<open>\[\^?)|(?P<both>&&)|(?P<other>.)", re.DOTALL)
_GAP = re.compile(r"(?:[ \t-\r]|#[^\n\r\x85\u2028\u2029]*)*")  # what the flag x ignores
_FLAGS = "dimsuUx"
_CONTROLS = {"a": "\a", "e": "\x1b", "f": "\f", "n": "\n", "r": "\r", "t": "\t"}
_ANCHORS = {"A": r"\A", "G": r"\G", "z": r"\Z"}
_LINE_BREAK = r"(?:\r\n|[\n-\r\x85\u2028\u2029])"
# Without the flag U, a word is ASCII, but it includes combining accents. Java asks that a letter or
# digit bears them. Of the other marks, texts have only the selectors that follow emoji.
_WORD = r"[a-zA-Z0-9_\p{Mn}--\uFE0E-\uFE0F]"
_BOUNDARIES = {
    "b": f"(?(?<={_WORD})(?!{_WORD})|(?={_WORD}))",
    "B": f"(?(?<={_WORD})(?={_WORD})|(?!{_WORD}))",
}


@dataclass(frozen=True, slots=True)
class Translation:
    """A pattern for ``regex.compile``, with figures that bound the cost of matching it."""

    text: str
    # Whether a "{" starts no quantifier. Java rejects that, and we read it as a literal.
    has_stray_brace: bool
    steps: float  # the cost of one path through the pattern, times the number of such paths
    # The number of variable-length quantifiers on single atoms, such as a*. Each may end anywhere
    # in the text.
    repeats: int

    def text_chars_within(self, steps_max: int) -> float:
        """The greatest text length for which matching surely takes at most ``steps_max`` steps.

        Returns -1 if there is no such length.
        """
        if self.steps > steps_max:
            return -1
        return (steps_max / self.steps) ** (1 / self.repeats) - 1 if self.repeats else inf


@dataclass(slots=True)
class _RegexGroup:
    """The parser's state for a group that is still open, or for the whole pattern."""

    flags: frozenset[str]
    start: int  # the index in ``_Translator.pieces`` at which the group begins
    size_before: int
    alternatives: int = 1


def translate(pattern: str) -> Translation:
    """Translate a pattern. Raises ``ValueError`` if it is too large, or plainly malformed."""
    return _Translator(pattern).run()


class _Translator:
    """Translates a pattern in one pass. Most syntax errors are left to ``regex.compile``."""

    def __init__(self, pattern: str) -> None:
        self.pattern = pattern
        self.at = 0
        self.pieces: list[str] = []
        self.groups = [_RegexGroup(frozenset(), 0, 0)]
        # The operand of a quantifier that may follow: the index of its first piece in ``pieces``,
        # and the value of ``size`` before the operand.
        self.operand = 0, 0
        self.previous = ""  # the kind of the last token: "atom", "group", "repeat" or ""
        # ``size`` is the length with all repetitions unrolled. For ``repeats``, see
        # ``Translation``.
        self.atoms = self.size = self.repeats = 0
        # The number of paths through the alternatives and optional parts; infinite if unbounded.
        self.ways = 1.0
        self.captures = 0  # the number of capturing groups that have begun
        self.has_stray_brace = False

    def run(self) -> Translation:
        while self.skip_gap() < len(self.pattern):
            self.add_token(self.take(_TOKEN))
            if max(self.size, len(self.pattern)) > SIZE_MAX:
                raise ValueError(
                    f"with its repetitions expanded, it has more than {SIZE_MAX} characters"
                )
        if len(self.groups) > 1:
            raise ValueError("missing )")
        # Without full case-folding, so that "ß" does not match "ss".
        text = f"(?-f:{''.join(self.pieces)})"
        steps = self.ways * self.groups[0].alternatives * (1 + self.size)
        return Translation(text, self.has_stray_brace, steps, self.repeats)

    def skip_gap(self) -> int:
        """Skip spaces and comments if the flag x is set, and return the position."""
        if "x" in self.groups[-1].flags:
            self.take(_GAP)
        return self.at

    def take(self, tokens: re.Pattern[str]) -> re.Match[str]:
        """Match one of ``tokens`` at the current position, and advance past it."""
        token = tokens.match(self.pattern, self.at)
        if token is None:
            raise ValueError("missing ]")
        self.at = token.end()
        return token

    def add_token(self, token: re.Match[str]) -> None:
        kind = token.lastgroup
        flags = self.groups[-1].flags
        if kind == "quoted":
            for character in token["quoted"]:
                self.add_literal(character)
        elif kind == "flags":
            self.set_flags(token["on"], token["off"] or "", opens=token[0].endswith(":"))
        elif kind == "group":
            self.open_group(token[0], flags)
        elif kind == "repeat":
            self.add_repeat(token[0], int(token["least"] or token[0][0] == "+"))
        elif kind == "other":
            self.add_character(token[0], flags)
        elif kind != "comment":
            self.add_escape(token, flags)

    def add_character(self, character: str, flags: frozenset[str]) -> None:
        if character == "(":
            raise ValueError(f"unknown kind of group at offset {self.at - 1}")
        if character == ")":
            self.close_group()
        elif character == "|":
            self.groups[-1].alternatives += 1
            self.pieces.append("|")
            self.previous = ""
        elif character == "[":
            self.at -= 1
            self.add_atom(self.character_class(self.take(_CLASS_TOKEN)[0], flags))
        elif character in ".^$":
            self.add_atom(_by_line_ends(character, flags))
        elif character == "{":
            self.has_stray_brace |= not self.pattern[self.at : self.at + 1].isdigit()
            self.add_atom(r"\{")
        elif character == "\\":
            raise ValueError("it ends in a backslash")
        else:
            self.add_literal(character)

    def add_literal(self, character: str) -> None:
        members = range_members(character, character, self.groups[-1].flags)
        self.add_atom(members if members == literal(character) else f"[{members}]")

    def add_escape(self, token: re.Match[str], flags: frozenset[str]) -> None:
        """Translate an escape sequence outside of a class, other than a quotation."""
        escaped = token["escaped"] or ""
        if token["name"] or (escaped and escaped in "123456789"):
            self.ways = inf  # the cost is unbounded, since this escape may match many characters
            reference = rf"\g<{token['name'] or self.group_number(escaped)}>"
            self.add_atom(f"(?i:{reference})" if "i" in flags else reference)
        elif escaped in ("R", "X"):
            self.ways = inf
            self.add_atom(_LINE_BREAK if escaped == "R" else token[0])
        elif escaped in _BOUNDARIES:
            self.add_atom(token[0] if "U" in flags else _BOUNDARIES[escaped])
        elif escaped in _ANCHORS:
            self.add_atom(_ANCHORS[escaped])
        elif escaped == "Z":
            self.add_atom(_by_line_ends("$", flags - {"m"}))
        elif named := _named_class(token, flags):
            self.add_atom(named)
        else:
            self.add_literal(_escaped_character(token))

    def group_number(self, digits: str) -> str:
        """Read the further digits of a backreference, as long as they name a group."""
        while (digit := self.pattern[self.at : self.at + 1]).isascii() and digit.isdigit():
            if int(digits + digit) > self.captures:
                break
            digits += digit
            self.at += 1
        return digits

    def add_atom(self, text: str) -> None:
        self.atoms += 1
        if self.atoms % RUN_ATOMS_MAX == 0:
            self.pieces.append(_BARRIER)
        self.operand = (len(self.pieces), self.size)
        self.previous = "atom"
        self.pieces.append(text)
        self.size += 1 + len(text) // 32  # a long class or anchor costs more memory and time

    def add_repeat(self, text: str, least: int) -> None:
        """Add a quantifier, which repeats the last operand at least ``least`` times."""
        if not self.previous and text[0] == "{":  # with nothing to repeat, a brace is a character
            self.at -= len(text) - 1
            self.add_atom(r"\{")
            return
        if not self.previous:
            raise ValueError(f"nothing to repeat at offset {self.at - len(text)}")
        start, size_before = self.operand
        operand = self.pieces[start : start + 4]
        if operand == [_LINE_BREAK] or operand[1:] == [_LINE_BREAK, ")"]:
            # a repetition never counts CR LF as two
            self.pieces[self.pieces.index(_LINE_BREAK, start)] = f"(?>{_LINE_BREAK})"
        if self.previous == "repeat":  # Java reads a{2}{3} as (?:a{2}){3}
            self.pieces[start] = "(?:" + self.pieces[start]
            self.pieces.append(")")
        self.pieces.append(text)
        self.size += (self.size - size_before) * least
        # Update the cost: "?" doubles the paths, a repeated group is unbounded, and a repeated atom
        # of variable length may end anywhere in the text.
        if text[0] == "?":
            self.ways *= 2
        elif self.previous != "atom":
            self.ways = inf
        elif text[0] != "{" or "," in text:
            self.repeats += 1
        self.previous = "repeat"

    def set_flags(self, on: str, off: str, *, opens: bool) -> None:
        """Apply ``(?on-off)`` to the current group, or with ``opens`` begin ``(?on-off:``."""
        if unknown := set(on + off) - set(_FLAGS):
            raise ValueError(f"unknown flag {min(unknown)}")
        flags = self.groups[-1].flags.union(on.replace("U", "Uu")) - set(off.replace("U", "Uu"))
        if opens:
            self.open_group("(?:", flags)
        else:
            self.groups[-1].flags = flags
            self.previous = ""

    def open_group(self, text: str, flags: frozenset[str]) -> None:
        if text.startswith("(?P="):  # a backreference
            self.ways = inf
        self.captures += text == "(" or (text.endswith(">") and text != "(?>")
        self.groups.append(_RegexGroup(flags, len(self.pieces), self.size))
        self.pieces.append(text)
        self.size += 1
        self.previous = ""

    def close_group(self) -> None:
        if len(self.groups) == 1:
            raise ValueError(f"unmatched ) at offset {self.at - 1}")
        group = self.groups.pop()
        self.ways *= group.alternatives
        self.size += group.alternatives - 1
        self.pieces.append(")")
        self.operand = (group.start, group.size_before)
        self.previous = "group"

    def character_class(self, opening: str, flags: frozenset[str]) -> str:
        """Translate the rest of a class that began with ``opening``: ``[`` or ``[^``."""
        operands: list[list[str]] = [[]]  # the members between the operators &&
        while (token := self.class_token())[0] != "]" or not any(operands):
            if token["open"]:
                operands[-1].append(self.character_class(token[0], flags))
            elif token["both"]:
                operands.append([])
            elif named := _named_class(token, flags):
                operands[-1].append(named)
            elif characters := _class_characters(token):
                operands[-1] += [range_members(one, one, flags) for one in characters[:-1]]
                operands[-1].append(self.class_range(characters[-1], flags))
        texts = ["".join(members) for members in operands if members]
        return opening + ("&&".join(f"[{text}]" for text in texts) if texts[1:] else texts[0]) + "]"

    def class_token(self) -> re.Match[str]:
        self.skip_gap()
        return self.take(_CLASS_TOKEN)

    def class_range(self, first: str, flags: frozenset[str]) -> str:
        """Translate a character of a class, or the range that it begins."""
        at = self.skip_gap()
        if not self.pattern.startswith("-", at) or self.pattern.startswith(("-[", "-]"), at):
            return range_members(first, first, flags)
        self.at += 1
        characters = _class_characters(self.class_token())
        if characters[:1] < first:
            raise ValueError(f"bad character range at offset {at}")
        others = [range_members(one, one, flags) for one in characters[1:]]
        return range_members(first, characters[0], flags) + "".join(others)


def _by_line_ends(symbol: str, flags: frozenset[str]) -> str:
    """Translate ``.``, ``^`` or ``$``. Unless the flag d is set, CR LF is one line end."""
    ends = r"\n" if "d" in flags else r"\n\r\x85\u2028\u2029"
    whole = "" if "d" in flags else r"(?!(?<=\r)\n)"
    if symbol == ".":
        return "(?s:.)" if "s" in flags else f"[^{ends}]"
    if symbol == "^":
        return rf"(?:(?<![^{ends}]){whole}(?!\Z))" if "m" in flags else r"\A"
    if "m" in flags:
        return f"(?:(?![^{ends}]){whole})"
    last = r"\n" if "d" in flags else rf"\r\n|[{ends}]"
    return rf"(?:(?=(?:{last})?\Z){whole})"


def _named_class(token: re.Match[str], flags: frozenset[str]) -> str | None:
    r"""Translate an escape such as ``\d`` or ``\p{L}``; None for any other token."""
    if name := token["property"]:
        members = property_members(name.removeprefix("{").removesuffix("}"), flags)
    elif (letter := token["escaped"]) and letter.lower() in LETTER_CLASSES:
        members = LETTER_CLASSES[letter.lower()]["U" in flags]
    else:
        return None
    return f"[^{members}]" if token[0][1].isupper() else f"[{members}]"


def _class_characters(token: re.Match[str]) -> str:
    """The characters that a token in a class stands for."""
    if token.lastgroup == "quoted":
        return str(token["quoted"])
    return token[0] if token.lastgroup in ("other", "both") else _escaped_character(token)


def _escaped_character(token: re.Match[str]) -> str:
    """The character that an escape stands for. Raises ``ValueError`` if it stands for none."""
    escaped = token["escaped"] or "k"
    letter = escaped[0]
    rest = escaped[1:]
    if not (letter.isascii() and letter.isalnum()):
        return letter
    if letter in _CONTROLS:
        return _CONTROLS[letter]
    if not rest or letter == "b":
        raise ValueError(f"illegal or unsupported escape {token[0]}")
    if letter == "c":
        return chr(ord(rest) ^ 64)
    if letter == "u":
        return bytes.fromhex(rest.replace(r"\u", "")).decode("utf-16-be", "surrogatepass")
    if letter != "N":
        return chr(int(rest.strip("{}"), 8 if letter == "0" else 16))
    try:
        return chr(ord(unicodedata.lookup(rest[1:-1].strip())))
    except KeyError, TypeError:  # the latter for the name of a sequence
        raise ValueError(f"unknown character name {rest}") from None
