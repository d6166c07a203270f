"""Implements Cypher's string functions. Positions count from 0, in Unicode characters.

``definition.py`` explains how a function is declared. Each Python function here handles one value,
and may name a vectorized form in ``kernels.py``.
"""

import unicodedata
from collections.abc import Callable, Sequence
from operator import itemgetter
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule
from rayft.graph import gql
from rayft.graph.cypher.functions.definition import (
    Family,
    VectorImplementation,
    argument_error,
    expect_list,
    expect_not_negative,
    expect_string,
    of_column,
    wrong_type,
)
from rayft.graph.cypher.functions.list_columns import reversed_lists, splits
from rayft.graph.cypher.functions.signatures import TypeRules
from rayft.graph.cypher.runtime.evaluation import LARGE_VALUE, Context, counted, paced
from rayft.graph.cypher.runtime.value_arithmetic import STRING_CHARS_MAX
from rayft.graph.errors import too_large
from rayft.graph.values.references import boxed, tighten
from rayft.graph.values.vector import Kind, Vector

if TYPE_CHECKING:
    from rayft.graph.values import regex_matching
else:
    regex_matching = LazyModule("rayft.graph.values.regex_matching")


FAMILY = Family("String")


def _for_each_string(convert: Callable[[str], Any]) -> VectorImplementation:
    """Vectorize a function of one string over a STRING vector."""

    def vector(context: Context, column: Vector) -> Vector:
        values = (None if v is None else convert(v) for v in column.data.tolist())
        return tighten(counted(values, context))

    return of_column(vector, Kind.STRING)


@FAMILY.add(
    "toLower(input :: STRING) :: STRING",
    "The string in lower case.",
    aliases=["lower"],
    vector=_for_each_string(str.lower),
    kernel="lower",
)
def to_lower(value: Any) -> str:
    return expect_string("toLower", value).lower()


@FAMILY.add(
    "toUpper(input :: STRING) :: STRING",
    "The string in upper case.",
    aliases=["upper"],
    vector=_for_each_string(str.upper),
    kernel="upper",
)
def to_upper(value: Any) -> str:
    return expect_string("toUpper", value).upper()


# The case conversions that the store can apply itself when it searches its strings.
CASES: dict[Callable[..., Any], Callable[[str], str]] = {to_lower: str.lower, to_upper: str.upper}

# While a string is built, its size is checked each time it has grown by this many characters.
_CHECKED_CHARS = 1 << 18
# Java's white space, which excludes U+0085 and non-breaking spaces.
BLANKS = (
    "\t\n\v\f\r\x1c\x1d\x1e\x1f \u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2008\u2009\u200a"
    "\u2028\u2029\u205f\u3000"
)


@FAMILY.add(
    "trim(input :: STRING) :: STRING",
    "Removes whitespace from both ends. trim(LEADING c FROM s), with TRAILING or BOTH, cuts a "
    "given character instead.",
    extra_args=2,
    vector=_for_each_string(lambda text: text.strip(BLANKS)),
    kernel="trim",
)
def trim(value: Any, character: Any = None, side: Any = "BOTH") -> str:
    """``trim(s)`` removes blanks, and ``trim(side character FROM s)`` a given character.

    The parser passes that character after the string.
    """
    text = expect_string("trim", value)
    if character is None:
        return text.strip(BLANKS)
    if len(expect_string("trim", character)) != 1:
        raise argument_error(
            "trim",
            "the string to trim off must be one character. For several, use btrim, ltrim or rtrim.",
            gql.INVALID_ARGUMENT_VALUE,
        )
    return {"LEADING": text.lstrip, "TRAILING": text.rstrip}.get(side, text.strip)(character)


def _add_trim(name: str, strip: Callable[[str, str], str], ends: str) -> None:
    @FAMILY.add(
        f"{name}(input :: STRING, trimCharacterString = ' ' :: STRING) :: STRING",
        f"Removes {ends} whitespace, or the given characters.",
        kernel=name,
    )
    def trimmed(value: Any, characters: Any = None) -> str:
        text = expect_string(name, value)
        return strip(text, BLANKS if characters is None else expect_string(name, characters))


_add_trim("btrim", str.strip, "leading and trailing")
_add_trim("ltrim", str.lstrip, "leading")
_add_trim("rtrim", str.rstrip, "trailing")


@FAMILY.add(
    "replace(original :: STRING, search :: STRING, replace :: STRING, "
    "limit = null :: INTEGER) :: STRING",
    "Replaces every occurrence of a substring, or at most limit occurrences.",
    needs_context=True,
    reads=None,
    kernel="replace",
)
def replace(
    context: Context, value: Any, search: Any, replacement: Any, limit: Any = 2**63 - 1
) -> str:
    text = expect_string("replace", value)
    old = expect_string("replace", search)
    new = expect_string("replace", replacement)
    found = min(text.count(old), expect_not_negative("replace", "limit", limit))
    _check_length(context, len(text) + found * (len(new) - len(old)))
    return text.replace(old, new, found)


def _check_length(context: Context, characters: int) -> None:
    if characters > STRING_CHARS_MAX:
        raise too_large(f"A string may hold at most {STRING_CHARS_MAX} characters.")
    if characters > LARGE_VALUE:
        context.budget.expect(characters)


@FAMILY.add(
    "string.indexOf(input :: STRING, lookup :: STRING) :: INTEGER",
    "Where a text first occurs in a string, from 0 on; -1 if it does not.",
    kernel="index_of",
)
def index_of(value: Any, lookup: Any) -> int:
    return expect_string("string.indexOf", value).find(expect_string("string.indexOf", lookup))


@FAMILY.add(
    "string.join(list :: LIST<STRING>, delimiter :: STRING) :: STRING",
    "Joins a list of strings with a delimiter.",
    needs_context=True,
    reads=None,
    kernel="join",
)
def join(context: Context, value: Any, delimiter: Any) -> str:
    """Join a list of strings, skipping nulls."""
    between = expect_string("string.join", delimiter)
    parts = [
        expect_string("string.join", item)
        for item in expect_list("string.join", value)
        if item is not None
    ]
    _check_length(context, sum(map(len, parts)) + len(between) * len(parts))
    return between.join(parts)


@FAMILY.add(
    "string.regexReplace(original :: STRING, regex :: STRING, replacement :: STRING) :: STRING",
    "Replaces each match of a regular expression; $1 is the first group.",
    needs_context=True,
    reads=None,
    kernel="regex_replace",
)
def regex_replace(context: Context, value: Any, pattern: Any, replacement: Any) -> str:
    name = "string.regexReplace"
    text = expect_string(name, value)
    new = expect_string(name, replacement)
    parts: list[str] = []
    size = checked = 0
    try:
        for part in regex_matching.compile_pattern(expect_string(name, pattern)).replace(
            text, new, context.deadline_check
        ):
            parts.append(part)
            size += len(part)
            if size > checked + _CHECKED_CHARS:
                _check_length(context, checked := size)
    except ValueError as error:
        raise argument_error(name, f"in the replacement: {error}") from None
    _check_length(context, size)
    return "".join(parts)


@FAMILY.add(
    "reverse(input :: STRING | LIST<ANY>) :: STRING | LIST<ANY>",
    "The characters of a string, or the elements of a list, in reverse order.",
    rules=TypeRules(result="first", is_accessor=True),
    vector=of_column(reversed_lists, Kind.OBJECT),
    kernel="reverse",
)
def reverse(value: Any) -> Any:
    if isinstance(value, str):
        return value[::-1]
    if isinstance(value, list) or type(value) is tuple:
        return list(value[::-1])
    raise wrong_type("reverse", "a String or List", value)


@FAMILY.add(
    "split(original :: STRING, splitDelimiters :: STRING | LIST<STRING>) :: LIST<STRING>",
    "The parts of a string between delimiters.",
    needs_context=True,
    reads=None,
    vector=splits,
    kernel="split",
)
def split(context: Context, value: Any, delimiter: Any) -> list[str] | None:
    """Split a string at a delimiter, or at any of a list of delimiters.

    An empty delimiter splits the string into its characters.
    """
    text = expect_string("split", value)
    if not text:
        return [""]
    if isinstance(delimiter, str):
        return text.split(delimiter) if delimiter else list(text)
    parts = [text]
    for each in paced(expect_list("split", delimiter), context):
        if each is None:
            return None
        mark = expect_string("split", each)
        parts = [piece for part in parts for piece in (part.split(mark) if mark else list(part))]
    return parts


def _sliced(part: Callable[..., slice]) -> VectorImplementation:
    """Vectorize a substring function whose other arguments are non-negative constants."""

    def vector(context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
        texts, *others = arguments
        numbers = [boxed(each)[0] if len(each) == 1 else None for each in others]
        if not all(type(number) is int and number >= 0 for number in numbers):
            return None
        return _for_each_string(itemgetter(part(*numbers)))(context, [texts], length)

    return vector


@FAMILY.add(
    "substring(original :: STRING, start :: INTEGER, length = null :: INTEGER) :: STRING",
    "A part of a string, from a position that counts from 0, to its end or of a given length.",
    vector=_sliced(lambda at, length=2**63: slice(at, at + length)),
    kernel="substring",
)
def substring(value: Any, start: Any, length: Any = 2**63) -> str:
    """Return a substring. Float arguments are truncated, since JavaScript clients send floats."""
    text = expect_string("substring", value)
    first = expect_not_negative("substring", "start", start)
    return text[first : first + expect_not_negative("substring", "length", length)]


@FAMILY.add(
    "left(original :: STRING, length :: INTEGER) :: STRING",
    "The first characters of a string.",
    vector=_sliced(slice),
    kernel="left",
)
def left(value: Any, length: Any) -> str:
    return expect_string("left", value)[: expect_not_negative("left", "length", length)]


@FAMILY.add(
    "right(original :: STRING, length :: INTEGER) :: STRING",
    "The last characters of a string.",
    vector=_sliced(lambda length: slice(-length, None if length else 0)),
    kernel="right",
)
def right(value: Any, length: Any) -> str:
    text = expect_string("right", value)
    return text[max(0, len(text) - expect_not_negative("right", "length", length)) :]


def _part_test(name: str, test: Callable[[str, str], bool]) -> Callable[[Any, Any], bool]:
    return lambda value, part: test(expect_string(name, value), expect_string(name, part))


FAMILY.add(
    "startsWith(string :: STRING, part :: STRING) :: BOOLEAN",
    "Whether a string begins with another one: STARTS WITH as a function.",
    kernel="starts_with",
)(_part_test("startsWith", str.startswith))
FAMILY.add(
    "endsWith(string :: STRING, part :: STRING) :: BOOLEAN",
    "Whether a string ends with another one: ENDS WITH as a function.",
    kernel="ends_with",
)(_part_test("endsWith", str.endswith))
FAMILY.add(
    "contains(string :: STRING, part :: STRING) :: BOOLEAN",
    "Whether a string contains a substring: CONTAINS as a function.",
    kernel="contains",
)(_part_test("contains", str.__contains__))


@FAMILY.add(
    "char_length(input :: STRING) :: INTEGER",
    "The number of Unicode characters in a string.",
    category="Scalar",
    aliases=["character_length"],
    vector=_for_each_string(len),
    kernel="length",
)
def char_length(value: Any) -> int:
    return len(expect_string("char_length", value))


_FORMS = ("NFC", "NFD", "NFKC", "NFKD")


@FAMILY.add(
    "normalize(input :: STRING, normalForm = NFC :: STRING) :: STRING",
    "The string in a normal form of Unicode: NFC, NFD, NFKC or NFKD.",
)
def normalize(value: Any, form: Any = "NFC") -> str:
    name = expect_string("normalize", form).upper()
    text = expect_string("normalize", value)
    for known in _FORMS:
        if name == known:
            return unicodedata.normalize(known, text)  # type: ignore[arg-type]
    raise argument_error("normalize", f"unknown form; the valid ones are {', '.join(_FORMS)}.")
