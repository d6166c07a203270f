"""The lexer: splits query text into tokens, and maps offsets to lines and columns.

One regular expression matches all tokens, with a named group for each category. Tokens are four
parallel lists (kind, value, start, end), which Python fills and reads faster than a list of
objects. The *kind* of a word is the word itself in upper case if it is a keyword, else ``NAME``;
the kind of a symbol is the symbol; the others are ``INTEGER FLOAT STRING PARAMETER BADNUMBER EOF``.
Arrows are not tokens: ``<-`` means one thing in a pattern and another in ``a<-1``, so ``<``, ``-``
and ``>`` stand alone and the parser puts them together.

A malformed number becomes a token rather than an error. In ``{1a: 2}``, the more useful message is
that no number may stand there. The parser reports a malformed number only where a number is
allowed.

A string with expressions in it, ``s"Hello {name}!"``, becomes the tokens of a call,
``INTERPOLATE("Hello ", (name), "!")``, each at its own place in the text.

The regular expression matches at every offset, and each of its quantifiers that can span more than
one token is possessive. So tokenizing takes linear time for any input.
"""

import re
from collections.abc import Iterator
from typing import Final
from unicodedata import category

from msgspec import Struct

from rayft.graph import gql
from rayft.graph.errors import CypherSyntaxError
from rayft.graph.supervision import counted_tokens

# Longest query text, in characters. A client sends data as parameters, not as text; one MiB is
# room for a generated batch and keeps the time to parse within a second or two.
TEXT_CHARS_MAX: Final = 1 << 20

INTEGER_MAX: Final = (1 << 63) - 1

# The number of characters that an error message quotes on each side of the error's position.
_EXCERPT_CHARS: Final = 60


def _words(text: str) -> frozenset[str]:
    return frozenset(text.split())


# Words that begin or join clauses and expressions. They can be names, too; where an expression may
# begin, ``TokenCursor.names_variable`` decides.
RESERVED: Final = _words(
    """
    ALL AND AS ASC ASCENDING BY CASE CONTAINS CREATE DELETE DESC DESCENDING DETACH DISTINCT ELSE
    END ENDS EXISTS FALSE IN IS LIMIT MATCH MERGE NOT NULL ON OPTIONAL OR ORDER REMOVE RETURN SET
    SKIP STARTS THEN TRUE UNION UNWIND WHEN WHERE WITH XOR
    """
)

# Words that are keywords only in some places, and ordinary names wherever a variable may stand.
_CONTEXTUAL: Final = _words(
    """
    ALLSHORTESTPATHS ANY ASSERT CALL CONSTRAINT CONSTRAINTS COUNT DATABASES DROP EXPLAIN EXTRACT
    FILTER FINISH FOR FOREACH IF INDEX INDEXES INFO INSERT LET NODE NONE OFFSET PROFILE RAFT RANGE
    REDUCE REQUIRE SHORTESTPATH SHOW SINGLE STORAGE UNIQUE USE YIELD
    """
)

# NAMES are the token kinds that are always names where a variable may stand. ANY_NAMES adds the
# reserved words, which are names only in some contexts.
NAMES: Final = _CONTEXTUAL | {"NAME"}
ANY_NAMES: Final = NAMES | RESERVED

_KEYWORDS: Final = {word: word for word in RESERVED | _CONTEXTUAL}
_KEYWORDS.update({word.lower(): word for word in RESERVED | _CONTEXTUAL})

# The characters besides ``\w`` that a name may contain, as in Java: combining accents, the vowel
# signs of many scripts, and currency symbols. A dollar sign directly after a keyword begins a
# parameter, as in ``LIMIT$n``. The blocks of ideographs, Hangul and private use have none of them,
# and are skipped for a quicker start.
_EXTRA_NAME_CHARACTERS: Final = "".join(
    char
    for char in map(chr, [*range(0x80, 0x3400), *range(0xA000, 0xAC00), *range(0xF900, 0x10000)])
    if category(char) in ("Mc", "Mn", "Pc", "Sc")
)
_KEYWORDS_BEFORE_PARAMETERS: Final = "|".join(
    RESERVED
    | _CONTEXTUAL
    | _words(
        """
        BOTH DATABASE DELIMITER FIELDTERMINATOR FROM LEADING OF PASSWORD REPLACE ROLE ROLES SHORTEST
        TO TRAILING TRANSACTION TRANSACTIONS USER USERS
        """
    )
)

# MORE and KEYWORD in this pattern are placeholders for the two strings above.
TOKEN_PATTERN: Final = re.compile(
    r"""[\s\ufeff]*+(?:
        (?P<word>(?=[^\W\d])(?:\w++(?![$MORE])|(?i:KEYWORD)(?=\$)|[\w$MORE]++))
      | (?P<number>(?:\d++(?:_\d++)*+(?:\.\d++(?:_\d++)*+)?+|\.\d++)(?:[eE][+-]?\d++)?+\w*+)
      | (?P<comment>//[^\n\r]*+|/\*(?:[^*]++|\*(?!/))*+\*/)
      | (?P<symbol>[<>!]=|<>|=~|\+=|\.\.|::|\|\||/(?!\*)|[-+*%^=<>()\[\]{},.:;|&!]|\$(?=\s*+\())
      | (?P<string>'(?:[^'\\]++|\\.)*+'|"(?:[^"\\]++|\\.)*+")
      | (?P<parameter>\$(?:\w[\wMORE]*+|[ ]\d++|`(?:[^`]++|``)*+`))
      | (?P<quoted>`(?:[^`]++|``)*+`)
      | (?P<end>\Z)
      | (?P<bad>.)
    )""".replace("MORE", _EXTRA_NAME_CHARACTERS).replace("KEYWORD", _KEYWORDS_BEFORE_PARAMETERS),
    re.VERBOSE | re.DOTALL,
)

# Underscores may separate digits (1_000_000, 0xFF_FF), or follow a prefix (0x_FF).
_MISPLACED_UNDERSCORE: Final = re.compile(
    r"(?<![0-9a-fA-F])(?<!^0[xXoO])_|_(?![0-9a-fA-F])|_[eE][+-]?\d+$"
)

# The name of the function that joins the parts of s"..."; no client can write it.
INTERPOLATE: Final = "@interpolate"
_PLAIN: Final = re.compile(r"(?:[^\\{}'\"]++|\\.)*+", re.DOTALL)
_BRACE: Final = re.compile(r"\\(.)", re.DOTALL)

# Matches an escape such as ``\\u0041`` outside strings, quoted names and comments. An unclosed
# string or comment extends to the end, so each character is read once.
_ESCAPED_OUTSIDE: Final = re.compile(
    r"""'(?:[^'\\]++|\\.)*+'?+|"(?:[^"\\]++|\\.)*+"?+|`[^`]*+`?+|//[^\n\r]*+
      |/\*(?:[^*]++|\*(?!/))*+|\\u(?P<code>(?![dD][89a-fA-F])[0-9a-fA-F]{4})""",
    re.VERBOSE | re.DOTALL,
)

_ESCAPE: Final = re.compile(r"\\(?:u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|(.))", re.DOTALL)
_UNICODE: Final = re.compile(r"(?:\\u[0-9a-fA-F]{4})++")
_ESCAPED: Final = {
    "b": "\b",
    "f": "\f",
    "n": "\n",
    "r": "\r",
    "t": "\t",
    "\\": "\\",
    "'": "'",
    '"': '"',
}


class Tokens:
    """The tokens of one text in four parallel lists; the last two are ``EOF``."""

    __slots__ = ("ends", "kinds", "starts", "text", "values")

    def __init__(self, text: str) -> None:
        self.text = text
        self.kinds: list[str] = []
        self.values: list[str] = []
        self.starts: list[int] = []
        self.ends: list[int] = []

    def add(self, kind: str, value: str, start: int, end: int) -> None:
        self.kinds.append(kind)
        self.values.append(value)
        self.starts.append(start)
        self.ends.append(end)


def tokenize(text: str) -> Tokens:
    """Split ``text`` into tokens. Strings keep their quotes and escape sequences.

    :raises CypherSyntaxError: the text is too long, or has a character, string, comment or
        quoted name that cannot be read.
    """
    if len(text) > TEXT_CHARS_MAX:
        raise CypherSyntaxError(
            f"The query text has {len(text)} characters; the limit is {TEXT_CHARS_MAX}. "
            "Pass data as parameters",
            detail="QueryTooLong",
        )
    text = with_escapes_read(text)
    tokens = Tokens(text)
    opened: list[_OpenString] = []
    position: int | None = 0
    while position is not None:
        position = _read_tokens(tokens, position, opened)
    # Two EOF tokens let the parser look two tokens ahead without a bounds check.
    for _ in range(2):
        tokens.add("EOF", "", len(text), len(text))
    return tokens


def placed_tokens(text: str) -> Iterator[tuple[int, str]]:
    """The offset and text of each token, without comments."""
    for match in TOKEN_PATTERN.finditer(text):
        if match.lastgroup not in ("comment", "end"):
            assert match.lastgroup is not None
            yield match.start(match.lastgroup), match[match.lastgroup]


def with_escapes_read(text: str) -> str:
    """Decode the Unicode escapes that are outside strings, quoted names and comments."""
    if "\\u" not in text:
        return text
    return _ESCAPED_OUTSIDE.sub(lambda m: chr(int(m["code"], 16)) if m["code"] else m[0], text)


class _OpenString(Struct):
    """An interpolated string being read. ``depth`` counts the braces in its expression."""

    quote: str
    start: int
    depth: int = 0


def _read_tokens(tokens: Tokens, position: int, opened: list[_OpenString]) -> int | None:
    """Add the tokens from ``position`` on, and return None at the end of the text.

    After the literal part of an interpolated string, return the offset at which the caller must
    continue. ``opened`` is the stack of interpolated strings that are not closed yet.
    """
    text = tokens.text
    add_kind = tokens.kinds.append
    add_value = tokens.values.append
    add_start = tokens.starts.append
    add_end = tokens.ends.append
    keywords = _KEYWORDS
    for match in counted_tokens(TOKEN_PATTERN.finditer(text, position), text):
        group = match.lastgroup
        assert group is not None
        value = match[group]
        end = match.end()
        start = end - len(value)
        if group == "word":
            kind = keywords.get(value) or keywords.get(value.upper(), "NAME")
        elif group == "symbol":
            kind = value
            if opened and value in "{}":
                # This brace ends the ``{expression}`` of an interpolated string.
                if value == "}" and not opened[-1].depth:
                    tokens.add(")", ")", start, end)
                    tokens.add(",", ",", start, end)
                    return _literal_part(tokens, opened, end)
                opened[-1].depth += 1 if value == "{" else -1
        elif group == "comment":
            continue
        elif group == "quoted":
            kind = "NAME"
            value = _quoted_name(value)
        elif group == "parameter":
            kind = "PARAMETER"
            value = _parameter_name(text, start, value)
        elif group == "string":
            kind = "STRING"
            if tokens.ends and tokens.ends[-1] == start and tokens.values[-1] in ("s", "S"):
                return _begin_interpolation(tokens, opened, start)
        elif group == "number":
            kind = number_kind(value)
        elif group == "end":
            break
        else:
            raise _unreadable(text, start)
        add_kind(kind)
        add_value(value)
        add_start(start)
        add_end(end)
    if opened:
        raise _unreadable(text, opened[0].start)
    return None


def _begin_interpolation(tokens: Tokens, opened: list[_OpenString], start: int) -> int:
    """Begin an interpolated string whose quote is at ``start``. The last token is its ``s``."""
    tokens.values[-1] = INTERPOLATE
    tokens.add("(", "(", start, start + 1)
    opened.append(_OpenString(tokens.text[start], start))
    return _literal_part(tokens, opened, start + 1)


def _literal_part(tokens: Tokens, opened: list[_OpenString], start: int) -> int:
    """Tokenize an interpolated string's next literal part, and return the offset after it."""
    text = tokens.text
    quote = opened[-1].quote
    end = start
    while True:
        match = _PLAIN.match(text, end)
        assert match is not None, "it matches nothing, too"
        end = match.end()
        if text[end : end + 1] not in ("'", '"') or text[end] == quote:
            break
        end += 1  # a quote of the other kind does not end the string
    # Unescape only the braces here. The parser handles the other escapes, as in any string.
    plain = _BRACE.sub(lambda found: found[1] if found[1] in "{}" else found[0], text[start:end])
    tokens.add("STRING", quote + plain + quote, start - 1, end)
    ends = text[end : end + 1]
    if ends == quote:
        tokens.add(")", ")", end, end + 1)
        opened.pop()
    elif ends == "{":
        tokens.add(",", ",", end, end + 1)
        tokens.add("(", "(", end, end + 1)
    elif ends == "}":
        raise syntax_error(
            text, end, "Invalid input '}': write \\} for a literal brace in an interpolated string"
        )
    else:
        raise _unreadable(text, opened[-1].start)
    return end + 1


def number_kind(value: str) -> str:
    """Classify a number token as ``INTEGER``, ``FLOAT``, or ``BADNUMBER`` if it is malformed."""
    if value.isdecimal() and value.isascii():
        # A number such as 0777 is ambiguous, because older versions read it as octal.
        return "INTEGER" if value[0] != "0" or value == "0" else "BADNUMBER"
    if not value.isascii():
        return "BADNUMBER"
    if "_" in value:
        if _MISPLACED_UNDERSCORE.search(value):
            return "BADNUMBER"
        return number_kind(value.replace("_", ""))
    prefix = value[:2].lower()
    try:
        if prefix == "0x" or prefix == "0o":
            int(value[2:], 16 if prefix == "0x" else 8)
            return "INTEGER"
        float(value)
    except ValueError:
        return "BADNUMBER"
    return "FLOAT"


def number_value(value: str) -> int | float:
    """The value of an ``INTEGER`` or ``FLOAT`` token; integers are not bounded, floats may be inf.

    >>> number_value("0xFF"), number_value("1e2"), number_value("1_000")
    (255, 100.0, 1000)
    """
    value = value.replace("_", "")
    if value.isdecimal():
        # Python refuses to convert thousands of digits; any such number is out of range anyway.
        digits = value.lstrip("0")
        return int(digits or "0") if len(digits) < 40 else INTEGER_MAX + 2
    prefix = value[:2].lower()
    if prefix == "0x" or prefix == "0o":
        return int(value[2:], 16 if prefix == "0x" else 8)
    return float(value)


def unescape_string(raw: str) -> str:
    """Return the value of a string literal. ``raw`` is its source text, including the quotes.

    :raises ValueError: an escape is unknown or is no Unicode character; ``args`` are a message
        and the offset within ``raw``.
    """
    body = raw[1:-1]
    if "\\" not in body:
        return body
    value = _ESCAPE.sub(_unescape, body)
    if any("\ud800" <= character <= "\udfff" for character in value):
        # A pair of \u escapes makes one character outside the basic plane.
        try:
            value = value.encode("utf-16", "surrogatepass").decode("utf-16")
        except UnicodeDecodeError:
            raise ValueError(
                "A Unicode surrogate is unpaired: write both halves of the pair", 0
            ) from None
    return value


def _unescape(match: re.Match[str]) -> str:
    code = match[1] or match[2]
    if code is not None:
        number = int(code, 16)
        if number <= 0x10FFFF:
            return chr(number)
        raise ValueError("there is no such Unicode character", match.start() + 1)
    character = match[3]
    plain = _ESCAPED.get(character)
    if plain is not None:
        return plain
    if character in "uU":
        digits = 4 if character == "u" else 8
        raise ValueError(f"\\{character} needs {digits} hexadecimal digits", match.start() + 1)
    return match[0]  # an unknown escape is kept as written, as in '\d+' and 'C:\dir'


def _quoted_name(value: str) -> str:
    """Unquote a name in backquotes, and decode Unicode escapes such as ``\\u0061``."""
    name = value[1:-1].replace("``", "`")
    return _UNICODE.sub(_characters, name) if "\\u" in name else name


def _characters(escapes: re.Match[str]) -> str:
    """Decode a run of Unicode escapes. A run with an unpaired surrogate is left as written."""
    try:
        return bytes.fromhex(escapes[0].replace("\\u", "")).decode("utf-16-be")
    except UnicodeDecodeError:
        return escapes[0]


def _parameter_name(text: str, start: int, value: str) -> str:
    if value[1] != "`":
        return value[1:]
    name = value[2:-1].replace("``", "`")
    if name.startswith(" "):
        # ``normalise`` replaces literals with parameters such as "$ 0". A client must not forge
        # one.
        raise syntax_error(text, start, "A parameter name cannot begin with a space")
    return name


def _unreadable(text: str, start: int) -> CypherSyntaxError:
    character = text[start]
    if character in "'\"":
        return syntax_error(
            text,
            start,
            "The string that begins here is not closed",
            detail="UnexpectedSyntax",
            diagnostics=gql.UNCLOSED_STRING,
        )
    if character == "`":
        return syntax_error(text, start, "The name in backquotes that begins here is not closed")
    if text.startswith("/*", start):
        return syntax_error(
            text,
            start,
            "The comment that begins here is not closed",
            diagnostics=gql.UNCLOSED_COMMENT,
        )
    if character.isascii():
        return syntax_error(text, start, f"Invalid input {character!r}")
    return syntax_error(
        text,
        start,
        f"Invalid input '{character}' (U+{ord(character):04X}): "
        "it is not part of the language outside strings and backquotes",
        detail="InvalidUnicodeCharacter",
    )


def syntax_error(
    text: str,
    offset: int,
    message: str,
    *,
    detail: str = "UnexpectedSyntax",
    code: str | None = None,
    diagnostics: gql.Diagnostics = gql.DEFAULT,
) -> CypherSyntaxError:
    """Build a syntax error whose message points at ``offset`` in the text."""
    return CypherSyntaxError(
        f"{message} {locate(text, offset)}",
        detail=detail,
        code=code,
        diagnostics=placed(diagnostics, text, offset),
    )


def placed(diagnostics: gql.Diagnostics, text: str, offset: int) -> gql.Diagnostics:
    """Add a position in the text to the diagnostics of an error."""
    return diagnostics._replace(position=_position(text, offset))


def _position(text: str, offset: int) -> tuple[int, int, int]:
    """Return the line, the column and the offset of a position, limited to the text."""
    offset = max(0, min(offset, len(text)))
    before = text[:offset].replace("\r\n", "\n").replace("\r", "\n")
    return before.count("\n") + 1, len(before) - before.rfind("\n"), offset


def locate(text: str, offset: int) -> str:
    """Format an error position: its line and column, an excerpt of the text, and a caret.

    The position reads ``(line L, column C (offset: O))``. Lines and columns count from one, and
    offsets from zero, all in characters. A long line is truncated around the position.
    """
    line, column, offset = _position(text, offset)
    begin = offset - column + 1
    stops = [stop for stop in (text.find("\n", offset), text.find("\r", offset)) if stop >= 0]
    stop = min(stops, default=len(text))
    left = ""
    right = ""
    shown = begin
    if offset - begin > _EXCERPT_CHARS:
        shown = offset - _EXCERPT_CHARS
        left = "..."
    if stop - offset > _EXCERPT_CHARS:
        stop = offset + _EXCERPT_CHARS
        right = "..."
    excerpt = f'"{left}{text[shown:stop]}{right}"'.replace("\t", " ")
    caret = " " * (1 + len(left) + offset - shown) + "^"
    return f"(line {line}, column {column} (offset: {offset}))\n{excerpt}\n{caret}"
