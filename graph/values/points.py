"""The valid coordinates of points, and access to their fields by name."""

import math
from collections.abc import Sequence
from typing import Any

from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.semantics import crs_name

_AXES = {"x": 0, "longitude": 0, "y": 1, "latitude": 1, "z": 2, "height": 2}


def checked_coordinates(coordinates: Sequence[float], *, geographic: bool) -> list[float]:
    """Validate a point's coordinates, and wrap a geographic longitude into [-180, 180].

    Raises ``ValueError`` if a coordinate is not finite, or the latitude is out of range.
    """
    found = list(coordinates)
    if not all(map(math.isfinite, found)):
        raise ValueError("the coordinates must be finite numbers.")
    if geographic and not -90 <= found[1] <= 90:
        raise ValueError("the latitude must be between -90 and 90 degrees.")
    if geographic and not -180 <= found[0] <= 180:
        found[0] = (found[0] + 180) % 360 - 180
    return found


def point_field(point: driver.Point, key: str) -> Any:
    """Evaluate ``point.key``; None if the point has no such field."""
    key = key.lower()
    axis = _AXES.get(key)
    if axis is not None:
        if key in ("longitude", "latitude", "height") and not isinstance(point, driver.WGS84Point):
            return None
        return point[axis] if axis < len(point) else None
    if key == "srid":
        return getattr(point, "srid", None)
    return crs_name(point) if key == "crs" else None
