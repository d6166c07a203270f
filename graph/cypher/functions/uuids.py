"""Functions for the UUID type (RFC 9562). ``randomUUID()`` returns a string instead.

Source: Neo4j's Cypher manual, "UUID functions".
"""

import re
from typing import Any

from rayft.graph import gql
from rayft.graph.cypher.functions.definition import (
    Family,
    argument_error,
    expect_int,
    expect_string,
    wrong_type,
)
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.values import UUID
from rayft.graph.values.temporal.values import epoch_nanos

FAMILY = Family("UUID")

_TEXT = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}", re.IGNORECASE)
_HALF = 1 << 64
_LATER_BITS = (1 << 80) - 1


def random_bits(context: Context) -> int:
    """Draw the 128 bits of a random UUID of version 4 (RFC 9562, section 5.4)."""
    bits = context.random.getrandbits(128)
    bits = bits & ~(0xF << 76) | (0x4 << 76)
    return bits & ~(0x3 << 62) | (0x2 << 62)


@FAMILY.add(
    "uuid.random() :: UUID",
    "A UUID of the present time and random bits, so that later ones sort after earlier ones; "
    "uuid() is the same.",
    needs_context=True,
    reads=None,
    volatile=True,
)
def random(context: Context) -> UUID:
    """``uuid()`` without arguments. It is a separate function, since only this form is volatile."""
    millis = epoch_nanos(context.now) // 1_000_000
    # Version 7 (RFC 9562, section 5.7): the time takes the place of the first 48 bits.
    return UUID(int=random_bits(context) & ~(0xF << 76) & _LATER_BITS | millis << 80 | 0x7 << 76)


@FAMILY.add(
    "uuid(value :: STRING | INTEGER, leastSignificantBits = null :: INTEGER) :: UUID",
    "A UUID from its text, or from its two halves as INTEGERs.",
)
def uuid(first: Any, second: Any = None) -> UUID:
    if second is not None:
        most, least = (expect_int("uuid", half) % _HALF for half in (first, second))
        return UUID(int=most * _HALF + least)
    text = expect_string("uuid", first)
    if _TEXT.fullmatch(text) is None:
        raise argument_error(
            "uuid",
            "expected 32 hexadecimal digits in five groups: 8-4-4-4-12 digits.",
            gql.INVALID_ARGUMENT,
        )
    return UUID(text)


@FAMILY.add("uuid.mostSignificantBits(uuid :: UUID) :: INTEGER", "The first 64 bits of a UUID.")
def most_significant_bits(value: Any) -> int:
    return _signed(_checked("uuid.mostSignificantBits", value).int >> 64)


@FAMILY.add("uuid.leastSignificantBits(uuid :: UUID) :: INTEGER", "The last 64 bits of a UUID.")
def least_significant_bits(value: Any) -> int:
    return _signed(_checked("uuid.leastSignificantBits", value).int % _HALF)


def _checked(name: str, value: Any) -> UUID:
    if not isinstance(value, UUID):
        raise wrong_type(name, "a UUID", value)
    return value


def _signed(half: int) -> int:
    return half - _HALF if half >= _HALF // 2 else half
