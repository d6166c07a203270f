"""``apoc.text``: functions of strings. Positions count from 0, in Unicode characters.

Each decorator declares a Cypher function by its signature and description
(``support/definition.py``). A null first argument gives null, unless ``nulls=True``. ``kernel``
names an optional faster form for whole columns (``cypher/functions/kernels.py``). ``@demands`` and
``@prints`` estimate a call's memory before it runs. Oddities follow APOC's Java code.
"""

import base64
import binascii
import re
import unicodedata
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from itertools import chain
from math import inf
from operator import add
from typing import TYPE_CHECKING, Any
from urllib.parse import quote_plus, unquote_plus

import regex

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher.expressions.basic import type_names
from rayft.graph.cypher.functions.demands import ELEMENT_BYTES, demands, prints
from rayft.graph.cypher.runtime.evaluation import Context, counted
from rayft.graph.cypher.syntax.literals import cypher_name
from rayft.graph.errors import LimitError, too_large
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.formatting import formatted
from rayft.graph.library.apoc.support.selection import ends_of, ids_of
from rayft.graph.library.apoc.support.values import check_chars, properties_from, text_of
from rayft.graph.values.references import NodeRef, RelationshipRef
from rayft.graph.values.regex_matching import LOCKED_CHARS_MAX, JavaPattern

if TYPE_CHECKING:
    from rapidfuzz import distance

    from rayft.graph.library.apoc.support import metaphone_codes
else:
    distance = LazyModule("rapidfuzz.distance")
    metaphone_codes = LazyModule("rayft.graph.library.apoc.support.metaphone_codes")

TEXTS = Namespace()
# The limit on the product of two strings' lengths, which is the cost of their edit distance.
_STEPS_MAX = 100_000_000
# The same limit for Jaro-Winkler, whose steps are cheaper.
_JARO_STEPS_MAX = 10_000_000_000
# The limit on each string that is compared, so that one call takes a fraction of a second.
_COMPARED_CHARS_MAX = 1_000_000
_SOUNDED_CHARS_MAX = 10_000  # the same for Double Metaphone
_NOT_IN_SLUG = regex.compile(r"[^\p{L}0-9_]+")
_WORD = regex.compile(r"[\p{L}0-9]+")
_CAPITALS = regex.compile(r"[\p{Lu}0-9_]+")
_SNAKE_PART = regex.compile(r"(?s).[\p{Ll}0-9]*")
_CONSTANT_PART = regex.compile(r"(?s).[a-z0-9]*")
_NOT_IN_CONSTANT = re.compile("[^A-Z0-9]+")
_ALPHANUMERIC = regex.compile(r"[\p{L}\p{N}]+")
_SUPPLEMENTARY = re.compile("[\U00010000-\U0010ffff]")


@lru_cache(maxsize=256)
def _pattern(text: str) -> JavaPattern:
    try:
        return JavaPattern(text)
    except ValueError as error:
        raise ValueError(f"Invalid regex pattern: {error}") from None


def _is_long(text: str) -> bool:
    """Whether to release the interpreter lock for a search, which costs more than a short one."""
    return len(text) > LOCKED_CHARS_MAX


def _find_all(pattern: regex.Pattern[str], text: str) -> list[str]:
    found: list[str] = pattern.findall(text, concurrent=_is_long(text))
    return found


# --------------------------------------------------------------------------- searching


@TEXTS.function(
    "apoc.text.indexOf(text :: STRING, lookup :: STRING, from = 0 :: INTEGER, to = -1 :: INTEGER) "
    ":: INTEGER",
    "Where a string first occurs in another one; -1 if nowhere.",
    kernel="index_of",
)
def index_of(text: str, lookup: str | None, start: int, end: int) -> int:
    if lookup is None or (end != -1 and end <= start):
        return -1
    return text.find(lookup, max(start, 0), len(text) if end == -1 else end)


@TEXTS.function(
    "apoc.text.indexesOf(text :: STRING, lookup :: STRING, from = 0 :: INTEGER, "
    "to = -1 :: INTEGER) :: LIST<ANY>",
    "The indexes of all occurrences of a substring.",
)
def indexes_of(text: str, lookup: str | None, start: int, end: int) -> list[int]:
    found: list[int] = []
    last = len(text) if end == -1 else end
    at = -1 if lookup is None else text.find(lookup, max(start, 0))
    while at != -1 and at < last:
        found.append(at)
        at = text.find(lookup or "", at + 1)
    return found


def _replaced(context: Context, text: str, pattern: str | None, new: str | None) -> str | None:
    if pattern is None or new is None:
        return None
    parts: list[str] = []
    size = 0
    for part in _pattern(pattern).replace(text, new, context.deadline_check):
        parts.append(part)
        size += len(part)
        check_chars(size)
    context.budget.expect(size)
    return "".join(parts)


for _name in ("replace", "regreplace"):
    TEXTS.function(
        f"apoc.text.{_name}(text :: STRING, regex :: STRING, replacement :: STRING) :: STRING",
        "Replaces each match of a regular expression; $1 is the first group.",
        context=True,
        reads_graph=False,
        kernel="regex_replace",
    )(_replaced)


@TEXTS.function(
    "apoc.text.split(text :: STRING, regex :: STRING, limit = 0 :: INTEGER) :: LIST<ANY>",
    "Splits a string at the matches of a regular expression.",
    context=True,
    reads_graph=False,
)
def split(context: Context, text: str, pattern: str | None, limit: int | None) -> Any:
    if pattern is None or limit is None:
        return None
    return _split(text, _pattern(pattern), limit, context.deadline_check)


def _split(text: str, pattern: JavaPattern, limit: int, check: Callable[[], None]) -> list[str]:
    """Split a text at a pattern as Java does, which drops some empty parts.

    An empty match at the beginning gives no part, and without a limit the empty parts at the end
    are dropped. A text without a match is its only part, even if it is empty.
    """
    parts: list[str] = []
    at = 0
    for separator in pattern.find(text, check):
        if limit > 0 and len(parts) == limit - 1:
            break
        if separator.end() == 0:
            continue
        parts.append(text[at : separator.start()])
        at = separator.end()
    parts.append(text[at:])
    while limit == 0 and text and parts and not parts[-1]:
        parts.pop()
    return parts


@TEXTS.function(
    "apoc.text.regexGroups(text :: STRING, regex :: STRING) :: LIST<ANY>",
    "For each match of a regular expression: the match and its groups.",
    nulls=True,
    context=True,
    reads_graph=False,
)
def regex_groups(context: Context, text: str | None, pattern: str | None) -> list[Any]:
    if text is None or pattern is None:
        return []
    found = _pattern(pattern).find(text, context.deadline_check)
    return [[match[0], *match.groups()] for match in found]


@TEXTS.function(
    "apoc.text.regexGroupsByName(text :: STRING, regex :: STRING) :: LIST<ANY>",
    "For each match of a regular expression: a map of the match and its named groups.",
    nulls=True,
    context=True,
    reads_graph=False,
)
def regex_groups_by_name(context: Context, text: str | None, pattern: str | None) -> list[Any]:
    if text is None or pattern is None:
        return []
    return [
        {
            "group": match[0],
            "matches": {k: v for k, v in match.groupdict().items() if v is not None},
        }
        for match in _pattern(pattern).find(text, context.deadline_check)
    ]


# ------------------------------------------------------------------- building strings


@TEXTS.function(
    "apoc.text.join(texts :: LIST<STRING>, delimiter :: STRING) :: STRING",
    "Joins strings with a delimiter.",
    kernel="join",
)
@demands(
    lambda texts, between: check_chars(
        sum(map(len, filter(None, texts))) + len(between) * len(texts)
    )
)
def join(texts: Sequence[Any], delimiter: str | None) -> str | None:
    if delimiter is None:
        return None
    parts = ["null" if part is None else part for part in texts]
    check_chars(sum(map(len, parts)) + len(delimiter) * len(parts))
    return delimiter.join(parts)


@TEXTS.function("apoc.text.repeat(item :: STRING, count :: INTEGER) :: STRING", "Repeats a string.")
@demands(lambda item, count: check_chars(len(item) * count))
def repeat(item: str, count: int) -> str:
    return item * count


@TEXTS.function(
    "apoc.text.format(text :: STRING, params :: LIST<ANY>, language = 'en' :: STRING) :: STRING",
    "Formats values with placeholders such as %s, %05d or %.2f.",
)
@prints
def fill(text: str, values: Sequence[Any] | None, language: str) -> str:
    return text if values is None else formatted(text, values)


def _padding(text: str, count: int, delimiter: str) -> str:
    return delimiter[:1] * max(count - len(text), 0)


@TEXTS.function(
    "apoc.text.lpad(text :: STRING, count :: INTEGER, delimiter = ' ' :: STRING) :: STRING",
    "Pads a string to a width on the left.",
    kernel="left_pad",
)
@demands(lambda text, count, delimiter: check_chars(count))
def left_pad(text: str, count: int, delimiter: str) -> str:
    return _padding(text, count, delimiter) + text


@TEXTS.function(
    "apoc.text.rpad(text :: STRING, count :: INTEGER, delimiter = ' ' :: STRING) :: STRING",
    "Pads a string to a width on the right.",
    kernel="right_pad",
)
@demands(lambda text, count, delimiter: check_chars(count))
def right_pad(text: str, count: int, delimiter: str) -> str:
    return text + _padding(text, count, delimiter)


@TEXTS.function(
    "apoc.text.slug(text :: STRING, delimiter = '-' :: STRING) :: STRING",
    "A string with a delimiter for all that is no letter or digit.",
)
@demands(lambda text, delimiter: check_chars(len(text) * len(delimiter) // 2))
def slug(text: str, delimiter: str | None) -> str | None:
    if delimiter is None:
        return None
    return str(_NOT_IN_SLUG.sub(delimiter, text.strip(), concurrent=_is_long(text)))


_RANGES = {
    "A-Z": "ABCDEFGHIJKLMNOPQRSTUVWXYZ",
    "a-z": "abcdefghijklmnopqrstuvwxyz",
    "0-9": "0123456789",
}


@TEXTS.function(
    "apoc.text.random(length :: INTEGER, valid = 'A-Za-z0-9' :: STRING) :: STRING",
    "A string of characters chosen at random.",
    context=True,
    volatile=True,
)
@demands(lambda length, valid: ELEMENT_BYTES * check_chars(length))
def random_text(context: Context, length: int, valid: str) -> str:
    for name, characters in _RANGES.items():
        valid = valid.replace(name, characters)
    return "".join(counted((context.random.choice(valid) for _ in range(length)), context))


# ----------------------------------------------------------------------------- case


def _upper_first(text: str) -> str:
    return text[:1].upper() + text[1:]


def _lower_first(text: str) -> str:
    return text[:1].lower() + text[1:]


def _each_word(change: Callable[[str], str]) -> Callable[[str], str]:
    return lambda text: " ".join(map(change, text.split(" "))).strip()


def camel_case(text: str) -> str:
    """Join the words of a string in camelCase."""
    return _lower_first("".join([_upper_first(word.lower()) for word in _find_all(_WORD, text)]))


def _snake(text: str) -> str:
    if _find_all(_CAPITALS, text) == [text]:
        text = text.lower().replace("_", " ")
    parts = filter(None, map(str.strip, _find_all(_SNAKE_PART, text)))
    return "-".join(map(str.lower, parts)).replace("--", "-")


def _constant_case(text: str) -> str:
    parts = [_NOT_IN_CONSTANT.sub("", part.upper()) for part in _find_all(_CONSTANT_PART, text)]
    return "_".join(filter(None, parts))


_UMLAUTS = str.maketrans(
    {"Ä": "Ae", "Ü": "Ue", "Ö": "Oe", "ä": "ae", "ü": "ue", "ö": "oe", "ß": "ss"}
)


def _clean(text: str) -> str:
    plain = unicodedata.normalize("NFD", text.translate(_UMLAUTS))
    return "".join(_find_all(_ALPHANUMERIC, plain)).lower()


def _decoded(decode: Callable[[bytes], bytes]) -> Callable[[str], str]:
    def convert(text: str) -> str:
        try:
            padded = text + "=" * (-len(text) % 4)
            return decode(padded.encode()).decode(errors="replace")
        except binascii.Error as error:
            raise ValueError(f"this is not valid Base64: {error}") from None

    return convert


_CONVERSIONS: tuple[tuple[str, str, Callable[[str], str]], ...] = (
    ("base64Decode", "The string that was encoded with Base64.", _decoded(base64.b64decode)),
    (
        "base64Encode",
        "The string encoded with Base64.",
        lambda text: base64.b64encode(text.encode()).decode(),
    ),
    (
        "base64UrlDecode",
        "The string that was encoded with Base64 for URLs.",
        _decoded(base64.urlsafe_b64decode),
    ),
    (
        "base64UrlEncode",
        "The string encoded with Base64 for URLs.",
        lambda text: base64.urlsafe_b64encode(text.encode()).decode(),
    ),
    ("camelCase", "The words of a string as oneName.", camel_case),
    ("capitalize", "The string with its first letter in upper case.", _upper_first),
    (
        "capitalizeAll",
        "The string with each word's first letter in upper case.",
        _each_word(_upper_first),
    ),
    ("clean", "Letters and digits only, in lower case, without accents.", _clean),
    ("decapitalize", "The string with its first letter in lower case.", _lower_first),
    (
        "decapitalizeAll",
        "The string with each word's first letter in lower case.",
        _each_word(_lower_first),
    ),
    ("snakeCase", "The words of a string as one-name.", _snake),
    ("swapCase", "The string with upper and lower case exchanged.", str.swapcase),
    ("toUpperCase", "The words of a string as ONE_NAME.", _constant_case),
    (
        "upperCamelCase",
        "The words of a string as OneName.",
        lambda text: _upper_first(camel_case(text)),
    ),
    ("urldecode", "Decodes a URL-encoded string.", unquote_plus),
    ("urlencode", "URL-encodes a string.", lambda text: quote_plus(text, safe="*-._")),
)
for _name, _text, _convert in _CONVERSIONS:
    _argument = "url" if "Url" in _name else "text"
    TEXTS.function(f"apoc.text.{_name}({_argument} :: STRING) :: STRING", _text)(_convert)


# ----------------------------------------------------------------------------- characters


def known_charset(charset: str) -> str:
    try:
        "".encode(charset)
    except LookupError:
        raise ValueError(f"the charset `{charset}` is not known.") from None
    return charset


@TEXTS.function(
    "apoc.text.byteCount(text :: STRING, charset = 'UTF-8' :: STRING) :: INTEGER",
    "How many bytes a string has.",
)
def byte_count(text: str, charset: str) -> int:
    return len(text.encode(known_charset(charset), errors="replace"))


@TEXTS.function(
    "apoc.text.bytes(text :: STRING, charset = 'UTF-8' :: STRING) :: LIST<ANY>",
    "The bytes of a string as numbers.",
)
def bytes_of(text: str, charset: str) -> list[int]:
    return list(text.encode(known_charset(charset), errors="replace"))


@TEXTS.function(
    "apoc.text.charAt(text :: STRING, index :: INTEGER) :: INTEGER",
    "The code of the character at an index.",
)
def char_at(text: str, index: int | None) -> int | None:
    return None if index is None or not 0 <= index < len(text) else ord(text[index])


@TEXTS.function("apoc.text.code(codepoint :: INTEGER) :: STRING", "The character with a code.")
def character(codepoint: int) -> str | None:
    return chr(codepoint) if 0 <= codepoint <= 0xFFFF else None


@TEXTS.function("apoc.text.hexValue(value :: INTEGER) :: STRING", "A number in hexadecimal digits.")
def hex_value(value: int) -> str:
    width = 16 if value > 0xFFFFFFFF else 8 if value > 0xFFFF or value < 0 else 4
    return f"{value & (1 << 4 * width) - 1:0{width}X}"


@TEXTS.function(
    "apoc.text.hexCharAt(text :: STRING, index :: INTEGER) :: STRING",
    "The code of the character at an index, in hexadecimal digits.",
)
def hex_char_at(text: str, index: int | None) -> str | None:
    found = char_at(text, index)
    return None if found is None else hex_value(found)


# ----------------------------------------------------------------------------- similarity


def _check_compared(first: str, second: str, steps_max: float = inf) -> None:
    if max(len(first), len(second)) > _COMPARED_CHARS_MAX or len(first) * len(second) > steps_max:
        raise LimitError(
            f"Strings of {len(first):,} and {len(second):,} characters are too long to be compared "
            "letter by letter. Compare their beginnings, which left() gives."
        )


def _utf16_units(text: str) -> str:
    """Spell a text in UTF-16 code units, which are what APOC's distances count."""
    if text.isascii():
        return text
    return _SUPPLEMENTARY.sub(_surrogates, text)


def _surrogates(character: re.Match[str]) -> str:
    high, low = divmod(ord(character[0]) - 0x10000, 0x400)
    return chr(0xD800 + high) + chr(0xDC00 + low)


def _levenshtein(first: str, second: str) -> int:
    """The Levenshtein distance: the fewest insertions, deletions and substitutions."""
    return distance.Levenshtein.distance(first, second)


def _similarity(first: str, second: str) -> float:
    longer = max(len(first), len(second))
    return 1.0 if not longer else (longer - _levenshtein(first, second)) / longer


def _fuzzy(first: str, second: str) -> bool:
    allowed = 0 if len(first) < 3 else 1 if len(first) < 5 else 2
    return _levenshtein(first, second) <= allowed


def _hamming(first: str, second: str) -> int:
    if len(first) != len(second):
        raise ValueError("CharSequences must have the same length")
    return distance.Hamming.distance(first, second)


def _jaro_winkler(first: str, second: str) -> float:
    """The Jaro-Winkler distance: 1 minus the similarity, so 0 for equal strings.

    RapidFuzz rounds half a transposition down and APOC does not, so RapidFuzz cannot compute this.
    """
    if first == second:
        return 0.0
    shorter, longer = (second, first) if len(first) > len(second) else (first, second)
    reach = max(len(longer) // 2 - 1, 0)
    searched: dict[str, int] = {}  # for each letter, where the search for its next match begins
    places: list[int] = []
    for at, letter in enumerate(shorter):
        place = longer.find(letter, max(at - reach, searched.get(letter, 0)), at + reach + 1)
        searched[letter] = at + reach + 1 if place < 0 else place + 1
        if place >= 0:
            places.append(place)
    if not (count := len(places)):
        return 1.0
    swapped = sum([longer[a] != longer[b] for a, b in zip(places, sorted(places), strict=True)]) / 2
    jaro = (count / len(first) + count / len(second) + (count - swapped) / count) / 3
    prefix = distance.Prefix.similarity(first[:4], second[:4])
    return 1 - (jaro if jaro < 0.7 else jaro + 0.1 * prefix * (1 - jaro))


for _name, _result, _text, _compare in (
    ("distance", "INTEGER", "The Levenshtein edit distance.", _levenshtein),
    ("levenshteinDistance", "INTEGER", "The Levenshtein edit distance.", _levenshtein),
    (
        "levenshteinSimilarity",
        "FLOAT",
        "The Levenshtein similarity, from 0 to 1 (equal).",
        _similarity,
    ),
    ("hammingDistance", "INTEGER", "The Hamming distance of equally long strings.", _hamming),
    (
        "jaroWinklerDistance",
        "FLOAT",
        "The Jaro-Winkler distance, from 0 (equal) to 1.",
        _jaro_winkler,
    ),
    ("fuzzyMatch", "BOOLEAN", "Whether strings differ in one or two letters at most.", _fuzzy),
):

    def _both(first: str, second: str | None, compare: Any = _compare) -> Any:
        if second is None:
            return None
        limits = {_hamming: inf, _jaro_winkler: _JARO_STEPS_MAX}
        _check_compared(first, second, limits.get(compare, _STEPS_MAX))
        return compare(_utf16_units(first), _utf16_units(second))

    # The kernel has the name of the Python function, such as "levenshtein".
    _signature = f"apoc.text.{_name}(text1 :: STRING, text2 :: STRING) :: {_result}"
    TEXTS.function(_signature, _text, kernel=_compare.__name__.removeprefix("_"))(_both)


@TEXTS.function(
    "apoc.text.compareCleaned(text1 :: STRING, text2 :: STRING) :: BOOLEAN",
    "Whether two strings are equal but for case, accents and signs.",
    nulls=True,
)
def compare_cleaned(first: str | None, second: str | None) -> bool:
    return first is not None and second is not None and _clean(first) == _clean(second)


def _bigrams(text: str) -> Counter[str]:
    """Count the bigrams of letters within each word of a text."""
    return Counter(chain.from_iterable(map(add, word, word[1:]) for word in text.lower().split()))


@TEXTS.function(
    "apoc.text.sorensenDiceSimilarity(text1 :: STRING, text2 :: STRING, "
    "languageTag = 'en' :: STRING) :: FLOAT",
    "How many pairs of letters two strings share, from 0 to 1.",
    kernel="dice",
)
def sorensen_dice(first: str, second: str | None, language: str | None) -> float | None:
    if second is None or language is None:
        return None
    _check_compared(first, second)
    a = _bigrams(first)
    b = _bigrams(second)
    both = a.total() + b.total()
    return 2 * (a & b).total() / both if both else 0.0


_SOUNDEX_CODES = dict(zip("BFPVCGJKQSXZDTLMNR", "111122222222334556", strict=True))


def _soundex(word: str) -> str:
    letters = [letter for letter in word.upper() if "A" <= letter <= "Z"]
    if not letters:
        return ""
    found = letters[0]
    last = _SOUNDEX_CODES.get(letters[0])
    for letter in letters[1:]:
        code = _SOUNDEX_CODES.get(letter)
        if code and code != last:
            found += code
        if letter not in "HW":
            last = code
    return found[:4].ljust(4, "0")


@TEXTS.function("apoc.text.phonetic(text :: STRING) :: STRING", "The Soundex codes of the words.")
def phonetic(text: str) -> str:
    return "".join(map(_soundex, re.split(r"\W+", text)))


@TEXTS.function(
    "apoc.text.doubleMetaphone(value :: STRING) :: STRING",
    "The Double Metaphone codes of the words, for up to 10,000 characters.",
)
def double_metaphone(text: str) -> str:
    if len(text) > _SOUNDED_CHARS_MAX:
        raise too_large(f"Double Metaphone takes at most {_SOUNDED_CHARS_MAX:,} characters.")
    if max(text, default="") <= " ":
        return text
    words = _split(text, _pattern(r"\W+"), 0, lambda: None)
    # APOC writes null for the empty word before a leading sign. Its stored keys must still match.
    return "".join([metaphone_codes.primary_code(word) if word else "null" for word in words])


@TEXTS.procedure(
    "apoc.text.phoneticDelta(text1 :: STRING, text2 :: STRING) :: "
    "(phonetic1 :: STRING, phonetic2 :: STRING, delta :: INTEGER)",
    "How alike two strings sound, by Soundex: 4 if they sound the same.",
)
def phonetic_delta(call: Any, first: str | None, second: str | None) -> Iterator[Any]:
    a = _soundex(first or "")
    b = _soundex(second or "")
    yield a, b, sum(x == y for x, y in zip(a, b, strict=False))


# ----------------------------------------------------------------------------- Cypher


@TEXTS.function(
    "apoc.text.toCypher(value :: ANY, config = {} :: MAP) :: STRING",
    "A value as Cypher writes it. {skipKeys, keepKeys, skipValues, keepValues} choose among "
    "properties, {node, relationship, start, end} name variables.",
    nulls=True,
    context=True,
)
@prints
def to_cypher(context: Context, value: Any, config: dict[str, Any] | None) -> str | None:
    return _cypher_text(context, value, config or {})


def _cypher_text(context: Context, value: Any, config: dict[str, Any]) -> str | None:
    """Write a value as Cypher, or return None if ``keepValues`` or ``skipValues`` excludes it."""
    keep = config.get("keepValues")
    skip = config.get("skipValues")
    if (keep is not None and value not in keep and not isinstance(value, _NESTED)) or (
        skip is not None and value in skip
    ):
        return None
    if isinstance(value, str):
        return f"'{value}'"
    if isinstance(value, (list, tuple)):
        items = (_cypher_text(context, item, config) for item in value)
        return f"[{','.join(item for item in items if item is not None)}]"
    if type(value) is NodeRef:
        name = cypher_name(str(config["node"])) if config.get("node") else ""
        labels = "".join(f":{cypher_name(label)}" for label in context.root.labels_of(value.id))
        return f"({name}{labels} {_cypher_map(context, properties_from(context, value), config)})"
    if type(value) is RelationshipRef:
        (kind,) = type_names(ids_of([value]), context)
        source, target = map(NodeRef, ends_of(context.root, value))
        ends = []
        for key, node in (("start", source), ("end", target)):
            given = config.get(key)
            ends.append(
                f"({cypher_name(str(given))})" if given else _cypher_text(context, node, config)
            )
        name = cypher_name(str(config["relationship"])) if config.get("relationship") else ""
        inner = _cypher_map(context, properties_from(context, value), config)
        return f"{ends[0]}-[{name}:{cypher_name(kind or '')} {inner}]->{ends[1]}"
    if isinstance(value, dict):
        return _cypher_map(context, value, config)
    return text_of(value)


_NESTED = (list, tuple, dict, NodeRef, RelationshipRef)


def _cypher_map(context: Context, held: dict[str, Any], config: dict[str, Any]) -> str:
    keep = config.get("keepKeys")
    skip = config.get("skipKeys") or ()
    parts = []
    for key in sorted(held):
        if (keep is None or key in keep) and key not in skip:
            text = _cypher_text(context, held[key], config)
            if text is not None:
                parts.append(f"{cypher_name(key)}:{text}")
    return f"{{{','.join(parts)}}}"
