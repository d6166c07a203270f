r"""Spells out Java's named character classes, such as ``\w`` and ``\p{Punct}``, and its case rules.

Many names exist in the ``regex`` package too, with other members. So each class is spelled out here
by ranges and Unicode properties. The specification is that of ``java.util.regex.Pattern`` 25.
"""

import re
from bisect import bisect_left
from collections.abc import Set
from functools import cache
from typing import Final

import regex

_CASED: Final = r"\p{Lowercase}\p{Uppercase}\p{Lt}"
_IGNORABLE: Final = r"\x00-\x08\x0E-\x1B\x7F-\x9F\p{Cf}"
# Each POSIX class: its members by default, and with the flag U or the prefix "Is".
_POSIX: Final = {
    "Alnum": ("a-zA-Z0-9", r"\p{Alphabetic}\p{Nd}"),
    "Alpha": ("a-zA-Z", r"\p{Alphabetic}"),
    "Blank": (r" \t", r"\p{Zs}\t"),
    "Cntrl": (r"\x00-\x1F\x7F", r"\p{Cc}"),
    "Digit": ("0-9", r"\p{Nd}"),
    "Graph": (r"\x21-\x7E", r"[^\p{Z}\p{Cc}\p{Cs}\p{Cn}]"),
    "Lower": ("a-z", r"\p{Lowercase}"),
    "Print": (r"\x20-\x7E", r"[^\p{Zl}\p{Zp}\p{Cc}\p{Cs}\p{Cn}]"),
    "Punct": (r"\x21-\x2F\x3A-\x40\x5B-\x60\x7B-\x7E", r"\p{P}"),
    "Space": (r" \t-\r", r"\p{White_Space}"),
    "Upper": ("A-Z", r"\p{Uppercase}"),
    "XDigit": ("0-9a-fA-F", r"\p{Nd}\p{Hex_Digit}"),
}
_WORD: Final = r"\p{Alphabetic}\p{M}\p{Nd}\p{Pc}\p{Join_Control}"
_HORIZONTAL_SPACE: Final = r" \t\xA0\u1680\u180E\u2000-\u200A\u202F\u205F\u3000"
_VERTICAL_SPACE: Final = r"\n-\r\x85\u2028\u2029"
# The classes that a backslash and a letter name, in the same two forms. A capital negates them.
LETTER_CLASSES: Final = {
    "d": _POSIX["Digit"],
    "h": (_HORIZONTAL_SPACE, _HORIZONTAL_SPACE),
    "s": _POSIX["Space"],
    "v": (_VERTICAL_SPACE, _VERTICAL_SPACE),
    "w": ("a-zA-Z0-9_", _WORD),
}
_UNICODE_POSIX: Final = {name.upper(): members for name, (_, members) in _POSIX.items()}
_PROPERTIES: Final = (
    "Alphabetic Assigned Control Emoji Emoji_Component Emoji_Modifier Emoji_Modifier_Base"
    " Emoji_Presentation Extended_Pictographic Ideographic Join_Control JoinControl Letter"
    " Lowercase Noncharacter_Code_Point NoncharacterCodePoint Punctuation Uppercase White_Space"
    " WhiteSpace"
)
_CATEGORIES: Final = (
    "C Cc Cf Cn Co Cs L LC Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi Po Ps"
    " S Sc Sk Sm So Z Zl Zp Zs"
)
# The names that need the prefix "Is". Their case does not matter.
_BINARY: Final = {
    **_UNICODE_POSIX,
    **{name.upper(): rf"\p{{{name}}}" for name in _PROPERTIES.split()},
    **dict.fromkeys(("HEX_DIGIT", "HEXDIGIT"), _UNICODE_POSIX["XDIGIT"]),
    "TITLECASE": r"[\p{Lt}]",  # not the category's spelling, which ``_WITHOUT_CASE`` tells apart
    "WORD": _WORD,
}
# The names that need no prefix.
_PLAIN: Final = {
    **{name: members for name, (members, _) in _POSIX.items()},
    **{name: rf"\p{{gc={name}}}" for name in _CATEGORIES.split()},
    "ASCII": r"\x00-\x7F",
    "L1": r"\x00-\xFF",
    "LD": r"\p{L}\p{Nd}",
    "all": r"\x00-\U0010FFFF",
    "javaAlphabetic": r"\p{Alphabetic}",
    "javaDefined": r"\P{Cn}",
    "javaDigit": r"\p{Nd}",
    "javaISOControl": r"\p{Cc}",
    "javaIdentifierIgnorable": _IGNORABLE,
    "javaIdeographic": r"\p{Ideographic}",
    "javaJavaIdentifierPart": r"\p{L}\p{Nl}\p{Sc}\p{Pc}\p{Nd}\p{Mc}\p{Mn}" + _IGNORABLE,
    "javaJavaIdentifierStart": r"\p{L}\p{Nl}\p{Sc}\p{Pc}",
    "javaLetter": r"\p{L}",
    "javaLetterOrDigit": r"\p{L}\p{Nd}",
    "javaLowerCase": r"\p{Lowercase}",
    "javaMirrored": r"\p{Bidi_Mirrored}",
    "javaSpaceChar": r"\p{Z}",
    "javaTitleCase": _BINARY["TITLECASE"],
    "javaUnicodeIdentifierPart": rf"\p{{ID_Continue}}\u2E2F{_IGNORABLE}",
    "javaUnicodeIdentifierStart": r"\p{ID_Start}\u2E2F",
    "javaUpperCase": r"\p{Uppercase}",
    "javaWhitespace": r"\t-\r\x1C-\x1F[\p{Z}--[\xA0\u2007\u202F]]",
}
# With the flag i, a class of one case stands for all cases.
_WITHOUT_CASE: Final = {
    **dict.fromkeys(("a-z", "A-Z"), "a-zA-Z"),
    **dict.fromkeys((_PLAIN["Ll"], _PLAIN["Lt"], _PLAIN["Lu"]), _PLAIN["LC"]),
    **dict.fromkeys((_BINARY["LOWER"], _BINARY["TITLECASE"], _BINARY["UPPER"]), _CASED),
}
_CASED_END: Final = 0x1F000  # no later character has another case


def property_members(name: str, flags: Set[str]) -> str:
    r"""The members of ``\p{name}``, as they stand between the brackets of a class.

    Raises:
        ValueError: Java has no such class.
    """
    key, _, value = name.rpartition("=")
    if key.lower() in ("sc", "script"):
        members = _unicode_value("Script", value)
    elif key.lower() in ("blk", "block"):
        members = _unicode_value("Block", value)
    elif key.lower() in ("gc", "general_category"):
        members = _PLAIN.get(value)
    elif name.startswith("In"):
        members = _unicode_value("Block", name[2:])
    elif name.startswith("Is"):
        rest = name[2:]
        members = _BINARY.get(rest.upper()) or _PLAIN.get(rest) or _unicode_value("Script", rest)
    elif "U" in flags and name.upper() in _UNICODE_POSIX:
        members = _UNICODE_POSIX[name.upper()]
    else:
        members = _PLAIN.get(name)
    if members is None:
        raise ValueError(
            rf"unknown class \p{{{name}}}: write a category as \p{{Lu}}, a script or a property as"
            r" \p{IsGreek}, and a block as \p{InGreek}"
        )
    return _WITHOUT_CASE.get(members, members) if "i" in flags else members


def _unicode_value(unicode_property: str, value: str) -> str | None:
    """The class of a script or block; None if there is none of that name."""
    if not re.fullmatch(r"[\w -]+", value, re.ASCII):
        return None
    members = rf"\p{{{unicode_property}={value}}}"
    try:
        regex.compile(members, cache_pattern=False)
    except regex.error:
        return None
    return members


def range_members(first: str, last: str, flags: Set[str]) -> str:
    """The members of a range of characters, with their other cases if the flag i is set."""
    members = literal(first) if first == last else f"{literal(first)}-{literal(last)}"
    if "i" not in flags:
        return members
    if first == last and "u" in flags:
        low = high = _lower(_upper(first))
        others = {low}
    else:
        low = first
        high = last
        others = set()
    # Without the flag u, only ASCII letters have another case.
    pairs = _case_pairs(_CASED_END if "u" in flags else 128)
    matched = pairs[bisect_left(pairs, (low,)) : bisect_left(pairs, (high + "\0",))]
    others.update(character for _, character in matched)
    return members + "".join(sorted(literal(one) for one in others if not first <= one <= last))


def literal(character: str) -> str:
    """Write a character so that it stands for itself, in a class and outside of one."""
    is_plain = character.isalnum() or not character.isascii()
    return character if is_plain else rf"\x{ord(character):02X}"


@cache
def _case_pairs(end: int) -> list[tuple[str, str]]:
    """Sorted pairs of a pattern's character and another one below ``end`` that it matches."""
    cased = [one for one in map(chr, range(end)) if one.swapcase() != one or one.istitle()]
    return sorted(
        (form, one) for one in cased for form in {_upper(one), _lower(_upper(one))} if form != one
    )


def _upper(character: str) -> str:
    """Unicode's simple mapping, which never gives several characters, as Python's does for ß."""
    return next(one for one in (character.upper(), character.title(), character) if len(one) == 1)


def _lower(character: str) -> str:
    return character.lower()[0]
