"""Which coordinates a point can have."""

from __future__ import annotations

import math
from collections.abc import Sequence

__all__ = ["checked_coordinates"]


def checked_coordinates(coordinates: Sequence[float], *, geographic: bool) -> list[float]:
    """Validate a point's coordinates, and wrap a geographic longitude round the globe.

    Raises ``ValueError`` if there is no such place.
    """
    found = list(coordinates)
    if not all(map(math.isfinite, found)):
        raise ValueError("the coordinates must be finite numbers.")
    if geographic and not -90 <= found[1] <= 90:
        raise ValueError("the latitude must be between -90 and 90 degrees.")
    if geographic and not -180 <= found[0] <= 180:
        found[0] = (found[0] + 180) % 360 - 180
    return found
