"""Element ids: the ids of nodes and relationships as clients see them.

``4:<database>:90`` is node 90, ``5:<database>:90`` relationship 90. The UUID in the middle names
the database, so that an id of one database finds nothing in another. While a graph has no UUID
(``database`` is ""), the number stands alone: ``90``. Older versions wrote all ids in this short
form. Programs may have stored such ids, so every database accepts them.
"""

_NODE = "4"
_RELATIONSHIP = "5"
# Any number with at most this many digits fits in 64 bits.
_DIGITS_MAX = 18


def node_element_id(database: str, number: int) -> str:
    return f"4:{database}:{number}" if database else str(number)


def relationship_element_id(database: str, number: int) -> str:
    return f"5:{database}:{number}" if database else str(number)


def element_id_prefix(database: str, *, of_node: bool) -> str:
    """Return the text that precedes the number in each element id of a database."""
    return (node_element_id if of_node else relationship_element_id)(database, 0)[:-1]


def database_of(element_id: str) -> str:
    """The database UUID in an element id; "" for the short form, which is only a number."""
    return element_id[2 : element_id.rfind(":")] if ":" in element_id else ""


def node_number(element_id: str, database: str) -> int | None:
    """Parse a node's element id into its numeric id; None if invalid or of another database."""
    return _number(element_id, _NODE, database)


def relationship_number(element_id: str, database: str) -> int | None:
    """Like ``node_number``, for the element id of a relationship."""
    return _number(element_id, _RELATIONSHIP, database)


def _number(element_id: str, kind: str, database: str) -> int | None:
    digits = element_id
    if ":" in element_id:
        own = f"{kind}:{database}:"
        if not database or not element_id.startswith(own):
            return None
        digits = element_id[len(own) :]
    if not (digits.isascii() and digits.isdigit() and len(digits) <= _DIGITS_MAX):
        return None
    return int(digits) if digits[0] != "0" or digits == "0" else None
