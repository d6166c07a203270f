"""Names of types: ``INTEGER``, ``LIST<STRING NOT NULL>``, ``INTEGER | FLOAT``, and synonyms.

::

    type  :=  one { "|" one }
    one   :=  name [NOT NULL] { (LIST | ARRAY) [NOT NULL] }
    name  :=  words  |  LIST < type >  |  ANY [VALUE] < type >
              |  VECTOR [< coordinates [NOT NULL] >] [( dimension )]

A name may have several words (``TIMESTAMP WITH TIME ZONE``), so the longest that fits is taken.
After a type, ``|`` belongs to it only if another type follows: it does not in
``[x IN l WHERE x IS :: INTEGER | x]``.

The entry point is ``read_type``. ``cursor`` is the parser's position in the tokens (``base.py``).
"""

from itertools import takewhile
from typing import Final

from rayft.graph.cypher.parser.base import TokenCursor
from rayft.graph.cypher.parser.lexer import ANY_NAMES
from rayft.graph.cypher.syntax import TypeName, ValueType
from rayft.graph.cypher.syntax.replacements import ENUMS
from rayft.graph.values.number_vectors import COORDINATE_TYPES

_SYNONYMS: Final = {
    "ANY": "ANY; ANY VALUE",
    "BOOLEAN": "BOOLEAN; BOOL",
    "DATE": "DATE",
    "DURATION": "DURATION",
    "FLOAT": "FLOAT; FLOAT64",
    "INTEGER": "INTEGER; INT; SIGNED INTEGER; INT64; INTEGER64",
    "LIST": "LIST; ARRAY",
    "LOCAL DATETIME": "LOCAL DATETIME; LOCALDATETIME; TIMESTAMP WITHOUT TIMEZONE; "
    "TIMESTAMP WITHOUT TIME ZONE",
    "LOCAL TIME": "LOCAL TIME; LOCALTIME; TIME WITHOUT TIMEZONE; TIME WITHOUT TIME ZONE",
    "MAP": "MAP; ANY MAP",
    "NODE": "NODE; ANY NODE; VERTEX; ANY VERTEX",
    "NOTHING": "NOTHING",
    "NULL": "NULL",
    "PATH": "PATH; ANY PATH",
    "POINT": "POINT",
    "PROPERTY VALUE": "PROPERTY VALUE; ANY PROPERTY VALUE",
    "RELATIONSHIP": "RELATIONSHIP; ANY RELATIONSHIP; EDGE; ANY EDGE",
    "STRING": "STRING; VARCHAR",
    "UUID": "UUID",
    "VECTOR": "VECTOR",
    "ZONED DATETIME": "ZONED DATETIME; ZONEDDATETIME; TIMESTAMP WITH TIMEZONE; "
    "TIMESTAMP WITH TIME ZONE",
    "ZONED TIME": "ZONED TIME; ZONEDTIME; TIME WITH TIMEZONE; TIME WITH TIME ZONE",
}
_NAMES: Final = {
    tuple(words.split()): name
    for name, synonyms in _SYNONYMS.items()
    for words in synonyms.split("; ")
}
_WORDS_MAX: Final = max(map(len, _NAMES))
# A word that is followed by one of these tokens is a variable or function, and not a type name.
_NO_TYPE_BEFORE: Final = frozenset(["(", ".", "[", "{", ":", "=", "<>", *"+-*/%^"])
_COORDINATES: Final = {
    **{name: name for name in COORDINATE_TYPES},
    **dict.fromkeys(("INT", "INT64", "INTEGER64"), "INTEGER"),
    **{f"INT{bits}": f"INTEGER{bits}" for bits in (8, 16, 32)},
    "FLOAT64": "FLOAT",
}
_ANY: Final = ValueType((TypeName("ANY"),))


def read_type(cursor: TokenCursor) -> ValueType:
    """Parse a value type, such as ``INTEGER | LIST<STRING>``.

    Raises ``CypherSyntaxError`` if no type is next, or if only some types of a union are NOT NULL.
    """
    begin = cursor.at
    found = _read_member(cursor)
    if found is None:
        # ``::`` without spaces may be meant as one of Memgraph's enum values, like Status::Good.
        unspaced = begin > 1 and cursor.ends[begin - 2] + 2 == cursor.starts[begin]
        if cursor.values[begin].upper() == "ENUM" or (unspaced and cursor.is_name()):
            cursor.error(f"Expected the name of a type, such as STRING: {ENUMS}")
        cursor.fail("the name of a type, such as INTEGER, STRING or LIST<FLOAT>")
    alternatives = list(found)
    while cursor.kinds[cursor.at] == "|" and cursor.kinds[cursor.at + 2] not in _NO_TYPE_BEFORE:
        cursor.at += 1
        found = _read_member(cursor)
        if found is None:
            cursor.at -= 1
            break
        alternatives += found
    if len({each.not_null for each in alternatives}) > 1:
        cursor.error("Either all types of a union must be NOT NULL, or none of them", at=begin)
    return ValueType(tuple(dict.fromkeys(alternatives)))


def _read_member(cursor: TokenCursor) -> tuple[TypeName, ...] | None:
    """Parse one member of a union of types, or a bracketed union; None if none is next."""
    name = _read_type_name(cursor)
    if name is None:
        return None
    element: ValueType | None = None
    if name in ("LIST", "ANY") and cursor.accept("<"):
        cursor.deeper()
        element = read_type(cursor)
        cursor.depth -= 1
        cursor.expect(">")
        if name == "ANY":
            return element.alternatives
    elif name == "LIST":
        element = _ANY
    elif name == "VECTOR":
        return (_vector(cursor),)
    found = TypeName(name, element, accept_not_null(cursor))
    levels = 0
    while _word(cursor, cursor.at) in ("LIST", "ARRAY"):
        cursor.deeper()
        levels += 1
        cursor.at += 1
        found = TypeName("LIST", ValueType((found,)), accept_not_null(cursor))
    cursor.depth -= levels
    return (found,)


def _vector(cursor: TokenCursor) -> TypeName:
    """Parse the coordinate type and the dimension that may follow VECTOR."""
    coordinates: str | None = None
    dimension: int | None = None
    if cursor.accept("<"):
        coordinates = read_coordinates(cursor)
        if coordinates is None:
            cursor.fail("a type of numbers, such as FLOAT32 or INTEGER8")
        accept_not_null(cursor)
        cursor.expect(">")
    if cursor.kinds[cursor.at] == "(" and cursor.kinds[cursor.at + 1] == "INTEGER":
        cursor.at += 1
        dimension = cursor.number_at()
        cursor.expect(")")
    return TypeName("VECTOR", None, accept_not_null(cursor), coordinates, dimension)


def read_coordinates(cursor: TokenCursor) -> str | None:
    """Consume a vector's coordinate type, and return its name in ``COORDINATE_TYPES``, or None."""
    signed = _word(cursor, cursor.at) == "SIGNED" and _word(cursor, cursor.at + 1) == "INTEGER"
    name = _COORDINATES.get(_word(cursor, cursor.at + signed))
    if name is not None:
        cursor.at += 1 + signed
    return name


def _read_type_name(cursor: TokenCursor) -> str | None:
    """Consume the longest matching type name, and return its canonical form, or None."""
    ahead = (_word(cursor, at) for at in range(cursor.at, cursor.at + _WORDS_MAX))
    words = list(takewhile(bool, ahead))
    while words:
        name = _NAMES.get(tuple(words))
        if name is not None:
            cursor.at += len(words)
            return name
        words.pop()
    return None


def _word(cursor: TokenCursor, at: int) -> str:
    """Return token ``at`` in upper case if it is an unquoted word; else an empty string."""
    if cursor.kinds[at] not in ANY_NAMES or cursor.tokens.text[cursor.starts[at]] == "`":
        return ""
    return cursor.values[at].upper()


def accept_not_null(cursor: TokenCursor) -> bool:
    """Consume NOT NULL, or the ``!`` that means it, if one is next."""
    if cursor.accept("!"):
        return True
    if cursor.kinds[cursor.at] == "NOT" and cursor.kinds[cursor.at + 1] == "NULL":
        cursor.at += 2
        return True
    return False
