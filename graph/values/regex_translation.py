r"""Translates a regular expression from Java's syntax to that of the ``regex`` package.

The package has nearly all of Java's language. The differences are these: ``\w \d \s`` are ASCII
unless ``(?U)`` is set, and so is case without ``(?u)``; ``.`` excludes all line ends; ``\Q...\E``
quotes; ``\k<name>`` refers back; and ``--``, ``||`` and ``~~`` in a class are plain characters.

The translation also guards against two things that the package does with the interpreter lock held
and without looking at its time limit. It unrolls the minimum count of each repeat, so the size of
the unrolled pattern is limited. And it builds search tables for a run of literal characters in
cubic time (3 s for 2,000 equal ones), so long runs are broken up.
"""

import re
from dataclasses import dataclass
from math import inf

import regex

# The maximum length of a pattern, both as written and with its repetitions expanded. Such a pattern
# takes about 5 MB when compiled.
SIZE_MAX = 20_000
# ``_BARRIER`` is inserted after every ``RUN_ATOMS_MAX`` atoms. It matches everywhere, and breaks up
# long runs of literals, for which the ``regex`` package builds search tables in cubic time.
RUN_ATOMS_MAX = 64
_BARRIER = r"(?:\b|\B)"

_ESCAPE = (
    r"\\Q(?P<quoted>.*?)(?:\\E|\Z)|\\x\{(?P<hex>[0-9a-fA-F]+)\}|\\k<(?P<name>\w+)>"
    r"|\\p\{java(?P<java>\w+)\}"
    r"|\\(?P<escaped>[pPN]\{[^}]*\}|[pP].|x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|\d+|.)"
)
_TOKEN = re.compile(
    _ESCAPE + r"|(?P<flags>\(\?(?P<on>[a-zA-Z]*)(?:-(?P<off>[a-zA-Z]+))?[:)])"
    r"|(?P<comment>\(\?#[^)]*\))|(?P<group>\((?:\?(?:[=!>]|<[=!]|P?<\w+>|P=\w+)|(?![?*])))"
    r"|(?P<repeat>(?:[*+?]|\{(?P<least>\d{1,9})(?:,\d{0,9})?\})[?+]?)|(?P<other>.)",
    re.DOTALL,
)
_CLASS_TOKEN = re.compile(_ESCAPE + r"|(?P<open>\[\^?)|(?P<other>.)", re.DOTALL)
_LINE_COMMENT = re.compile(r"\s+|#.*")
_ESCAPES = {"e": r"\x1B", "z": r"\Z", "Z": r"(?=\n?\Z)"}
_ASCII_CLASSES = {
    "d": "[0-9]",
    "D": "[^0-9]",
    "w": "[a-zA-Z0-9_]",
    "W": "[^a-zA-Z0-9_]",
    "s": r"[ \t\n\x0B\f\r]",
    "S": r"[^ \t\n\x0B\f\r]",
}
_NO_LINE_END = r"[^\n\r\x85\u2028\u2029]"
# Java's inline flags: those that the ``regex`` package applies, and those that we apply ourselves.
_PASSED_FLAGS, _OTHER_FLAGS = "ims", "duUx"


@dataclass(frozen=True, slots=True)
class Translation:
    """A pattern for ``regex.compile``, with figures that bound the cost of matching it."""

    text: str
    flags: int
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
        self.atoms = self.size = self.repeats = 0
        self.ways = 1.0
        self.is_unicode = self.has_stray_brace = False

    def run(self) -> Translation:
        while self.at < len(self.pattern):
            if "x" in self.groups[-1].flags and (gap := _LINE_COMMENT.match(self.pattern, self.at)):
                self.at = gap.end()
            else:
                self.add_token(self.take(_TOKEN))
            if max(self.size, len(self.pattern)) > SIZE_MAX:
                raise ValueError(
                    f"with its repetitions expanded, it has more than {SIZE_MAX} characters"
                )
        if len(self.groups) > 1:
            raise ValueError("missing )")
        # Without full case-folding, so that "ß" does not match "ss".
        text = f"(?-f:{''.join(self.pieces)})"
        flags = regex.VERSION1 | (regex.UNICODE if self.is_unicode else regex.ASCII)
        steps = self.ways * self.groups[0].alternatives * (1 + self.size)
        return Translation(text, flags, self.has_stray_brace, steps, self.repeats)

    def take(self, tokens: re.Pattern[str]) -> re.Match[str]:
        token = tokens.match(self.pattern, self.at)
        if token is None:
            raise ValueError("missing ]")
        self.at = token.end()
        return token

    def add_token(self, token: re.Match[str]) -> None:
        kind, flags = token.lastgroup, self.groups[-1].flags
        if kind == "quoted":
            for character in token["quoted"]:
                self.add_atom(regex.escape(character))
        elif kind == "flags":
            self.set_flags(token["on"], token["off"] or "", opens=token[0].endswith(":"))
        elif kind == "group":
            self.open_group(token[0], flags)
        elif kind == "repeat":
            self.add_repeat(token[0], int(token["least"] or token[0][0] == "+"))
        elif kind == "other":
            self.add_character(token[0], flags)
        elif kind != "comment":
            self.add_atom(self.escape(token))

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
            self.add_atom(self.character_class())
        elif character == ".":
            self.add_atom("." if flags & {"s", "d"} else _NO_LINE_END)
        elif character == "{":
            self.has_stray_brace |= not self.pattern[self.at : self.at + 1].isdigit()
            self.add_atom(r"\{")
        elif character == "\\":
            raise ValueError("it ends in a backslash")
        else:
            self.add_atom(character)

    def add_atom(self, text: str) -> None:
        self.atoms += 1
        if self.atoms % RUN_ATOMS_MAX == 0:
            self.pieces.append(_BARRIER)
        self.operand, self.previous = (len(self.pieces), self.size), "atom"
        self.pieces.append(text)
        self.size += 1 + len(text) // 32  # a long character class costs more memory and time

    def add_repeat(self, text: str, least: int) -> None:
        if not self.previous and text[0] == "{":  # with nothing to repeat, a brace is a character
            self.at -= len(text) - 1
            self.add_atom(r"\{")
            return
        if not self.previous:
            raise ValueError(f"nothing to repeat at offset {self.at - len(text)}")
        start, size_before = self.operand
        if self.previous == "repeat":  # Java reads a{2}{3} as (?:a{2}){3}
            self.pieces[start] = "(?:" + self.pieces[start]
            self.pieces.append(")")
        self.pieces.append(text)
        self.size += (self.size - size_before) * least
        if text[0] == "?":
            self.ways *= 2
        elif self.previous != "atom":
            self.ways = inf
        elif text[0] != "{" or "," in text:
            self.repeats += 1
        self.previous = "repeat"

    def set_flags(self, on: str, off: str, *, opens: bool) -> None:
        if unknown := set(on + off) - set(_PASSED_FLAGS + _OTHER_FLAGS):
            raise ValueError(f"unknown flag {min(unknown)}")
        self.is_unicode |= "u" in on.lower()
        flags = (self.groups[-1].flags | set(on)) - set(off)
        on, off = ("".join(f for f in given if f in _PASSED_FLAGS) for given in (on, off))
        passed = f"{on}-{off}" if off else on
        if opens:
            self.open_group(f"(?{passed}:", flags)
        else:
            self.groups[-1].flags, self.previous = flags, ""
            self.pieces.append(f"(?{passed})" if passed else "")

    def open_group(self, text: str, flags: frozenset[str]) -> None:
        if text.startswith("(?P="):  # a backreference
            self.ways = inf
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
        self.operand, self.previous = (group.start, group.size_before), "group"

    def character_class(self) -> str:
        """Parse and translate the character class at the current position, and any nested ones."""
        pieces: list[str] = []
        depth, is_first = 0, False
        while depth or not pieces:
            token = self.take(_CLASS_TOKEN)
            text = token[0]
            if token.lastgroup == "open":
                depth += 1
            elif token.lastgroup == "quoted":
                text = regex.escape(token["quoted"])
            elif token.lastgroup != "other":
                text = self.escape(token)
            elif text == "]" and not is_first:
                depth -= 1
            elif text in "]|~" or (text == "-" and (is_first or pieces[-1] == "-")):
                text = "\\" + text
            pieces.append(text)
            is_first = token.lastgroup == "open"
        return "".join(pieces)

    def escape(self, token: re.Match[str]) -> str:
        """Translate an escape sequence other than a quotation."""
        kind, escaped = token.lastgroup, token["escaped"]
        if kind == "hex":
            return str(regex.escape(chr(int(token["hex"], 16))))
        if kind == "name" or (kind == "escaped" and escaped[0] in "123456789gXR"):
            self.ways = inf  # the cost is unbounded, since this escape may match many characters
        if kind == "name":
            return f"(?P={token['name']})"
        self.is_unicode |= token[0][1] in "pP"
        if kind == "java":
            return rf"\p{{{token['java'].removesuffix('Case')}}}"
        if escaped in _ASCII_CLASSES and "U" not in self.groups[-1].flags:
            return _ASCII_CLASSES[escaped]
        return _ESCAPES.get(escaped, token[0])
