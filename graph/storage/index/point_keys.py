"""Point indexes, in which a point is one term of a segment (``segments.py``).

Terms have a fixed width, and are sorted by coordinate system and first coordinate. So a bounding
box lookup is a range scan, followed by a vectorized filter on the other coordinates.

A distance lookup uses the bounding box of its circle. For geographic points that box has a safety
margin, may cross the 180th meridian, and spans all longitudes near a pole. The result is therefore
a superset, and the caller rechecks each point.

A *segment* is an immutable inverted index, and a *term* is a byte string that it maps to entities.
"""

import math
import struct
from collections.abc import Sequence
from typing import Any

import numpy as np

from rayft.graph.storage.index.search_entries import LiveSegments, SearchIndex, joined_ids
from rayft.graph.storage.index.segments import SEPARATOR
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.vector import IntArray

# A point's term: its coordinate system, x encoded so that its bytes sort in order, then y and z.
_TERM = struct.Struct(">BQdd")
# A term as a page stores it, including the separator byte before it.
_IN_PAGE = np.dtype([("before", "V10"), ("others", ">f8", 2)])
_FLOAT = struct.Struct(">d")
# The part of a term by which a range is searched: the coordinate system and x.
_SORTED_BYTES = 9
# Slightly less than the radius used for distances, so that bounding boxes err on the large side.
_EARTH_RADIUS_M = 6_378_000.0

# A bounding box as (lower corner, upper corner). In a geographic box that crosses the 180th
# meridian, west is greater than east.
Box = tuple[Sequence[float], Sequence[float]]


class PointIndex(SearchIndex):
    """A point index on one property."""

    __slots__ = ()

    def key(self, values: Sequence[Any]) -> bytes | None:
        return _term(values[0], *values[0]) if isinstance(values[0], driver.Point) else None


def _term(system: driver.Point, x: float, y: float = 0.0, z: float = 0.0) -> bytes:
    """Encode a point as a term. ``system`` is any point of the same coordinate system."""
    bits = int.from_bytes(_FLOAT.pack(x + 0.0))  # adding 0.0 turns -0.0 into 0.0
    # Flip all bits of a negative number and the sign bit of any other, so that the bytes sort.
    bits ^= 2**64 - 1 if bits >> 63 else 2**63
    return _TERM.pack(
        2 * len(system) + isinstance(system, driver.WGS84Point), bits, y + 0.0, z + 0.0
    )


def find_points(live_segments: LiveSegments, system: driver.Point, box: Box) -> IntArray:
    """The ascending ids of the points in ``box`` that have the coordinate system of ``system``."""
    (west, *low), (east, *high) = box
    # A box across the 180th meridian is searched as two ranges of x.
    is_split = west > east and isinstance(system, driver.WGS84Point)
    found = []
    for strip in ((west, math.inf), (-math.inf, east)) if is_split else ((west, east),):
        first, last = (_term(system, x)[:_SORTED_BYTES] for x in strip)
        for live_segment in live_segments:
            for page, start, stop in live_segment.segment.between(
                0, first, last + SEPARATOR * _TERM.size
            ):
                # View the page's terms as records, and compare their y and z with the box.
                others = np.frombuffer(page.text, _IN_PAGE, stop)["others"][start:, : len(low)]
                inside = np.flatnonzero(((others >= low) & (others <= high)).all(axis=1))
                if len(inside):
                    found.append(live_segment.ids(page.places(inside + start)))
    return joined_ids(found)


def box_around(centre: driver.Point, distance: float) -> Box:
    """A box that holds every point no farther than ``distance`` from ``centre``."""
    if not isinstance(centre, driver.WGS84Point):
        margin = distance + 1e-9 * (distance + max(map(abs, centre)))
        return [x - margin for x in centre], [x + margin for x in centre]
    everywhere = [math.inf] * len(centre)
    angle = distance / _EARTH_RADIUS_M + 1e-9
    longitude = centre[0]
    latitude = math.radians(centre[1])
    if len(centre) > 2 or abs(latitude) + angle >= math.pi / 2:
        # Use an unbounded box: heights change the radius, and all longitudes meet at a pole.
        return [-value for value in everywhere], everywhere
    width = math.degrees(math.asin(min(1.0, math.sin(angle) / math.cos(latitude)))) + 1e-7
    low = [longitude - width, math.degrees(latitude - angle) - 1e-7]
    high = [longitude + width, math.degrees(latitude + angle) + 1e-7]
    # Wrap the longitudes around the 180th meridian.
    if low[0] < -180.0:
        low[0] += 360.0
    elif high[0] > 180.0:
        high[0] -= 360.0
    return low, high
