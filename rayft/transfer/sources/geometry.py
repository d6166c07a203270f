"""Reads the geometries of PostGIS, which arrive as hexadecimal EWKB.

EWKB is the well-known binary form of OGC's Simple Feature Access, with flags for Z, M and an SRID
in the high bits of each type. A point becomes a ``Point``, and another shape its well-known text.
"""

from __future__ import annotations

import math
import struct
from io import BytesIO
from typing import Any, Final, NamedTuple

from rayft.graph.values.lazy_driver import driver

WGS84: Final = 4326
_HAS_Z, _HAS_M, _HAS_SRID = 2**31, 2**30, 2**29
_TYPE_BITS: Final = 0xFF
# Maps each type to its name, and to the depth of its lists of coordinates. The members of a type
# without a depth are geometries.
_SHAPES: Final[dict[int, tuple[str, int | None]]] = {
    1: ("POINT", 0),
    2: ("LINESTRING", 1),
    3: ("POLYGON", 2),
    4: ("MULTIPOINT", None),
    5: ("MULTILINESTRING", None),
    6: ("MULTIPOLYGON", None),
    7: ("GEOMETRYCOLLECTION", None),
}


class Geometry(NamedTuple):
    """A parsed shape, with its well-known text and its spatial reference id."""

    name: str
    body: str  # the well-known text after the name
    srid: int
    point: driver.Point | None  # set for a point with two or three coordinates

    @property
    def text(self) -> str:
        prefix = f"SRID={self.srid};" if self.srid else ""
        return f"{prefix}{self.name} {self.body}"


def read_geometry(text: str) -> Geometry:
    """Parse hexadecimal EWKB. Raises ``ValueError`` for other text, and for curves and surfaces."""
    try:
        return _geometry(BytesIO(bytes.fromhex(text)))
    except KeyError, struct.error:
        raise ValueError(f"{text[:40]} is not a simple geometry") from None


def _geometry(data: BytesIO) -> Geometry:
    """Read one geometry: its byte order, its type with flags, any SRID, and its coordinates."""
    order = "<" if data.read(1) == b"\1" else ">"

    def read(form: str) -> tuple[Any, ...]:
        return struct.unpack(order + form, data.read(struct.calcsize(order + form)))

    (flags,) = read("I")
    (srid,) = read("i") if flags & _HAS_SRID else (0,)
    name, depth = _SHAPES[flags & _TYPE_BITS]
    axes = "Z" * bool(flags & _HAS_Z) + "M" * bool(flags & _HAS_M)
    position = f"{2 + len(axes)}d"  # the ``struct`` format of one position

    def coordinates(level: int) -> str:
        """Read one position, or a list nested ``level`` deep, which begins with its length."""
        if level:
            return _listed([coordinates(level - 1) for _ in range(*read("I"))])
        return _position(read(position))

    point = None
    if depth is None:
        members = [_geometry(data) for _ in range(*read("I"))]
        is_mixed = name == "GEOMETRYCOLLECTION"
        body = _listed([one.text if is_mixed else one.body for one in members])
    elif depth:
        body = coordinates(depth)
    elif math.isnan((numbers := read(position))[0]):  # an empty point has NaN coordinates
        body = "EMPTY"
    else:
        body = f"({_position(numbers)})"
        if "M" not in axes:
            point = (driver.WGS84Point if srid == WGS84 else driver.CartesianPoint)(numbers)
    return Geometry(f"{name} {axes}".strip(), body, srid, point)


def _position(numbers: tuple[float, ...]) -> str:
    return " ".join(repr(number).removesuffix(".0") for number in numbers)


def _listed(parts: list[str]) -> str:
    return f"({','.join(parts)})" if parts else "EMPTY"
