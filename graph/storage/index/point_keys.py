"""The distinct points of a point index, searched by bounding box.

Points of one coordinate system stand in an array, so that a box is a few comparisons of whole
columns. A distance is looked up as the box around it; on the globe that box is reckoned with a
margin, may cross the 180th meridian, and has every longitude near a pole. What is found is
therefore a superset, and who asks tests each point again.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

import numpy as np
import numpy.typing as npt
from neo4j.spatial import Point, WGS84Point

from rayft.graph.storage.base.keys import Key

__all__ = ["Box", "Points", "box_around"]

_RUN_KEYS = 65_536
# A little less than the radius that distances are reckoned with, so that boxes are a little large.
_EARTH_RADIUS_M = 6_378_000.0

# The least and the greatest value of each coordinate; west may be greater than east on the globe.
Box = tuple[Sequence[float], Sequence[float]]


class Points:
    """Keys of points (``keys.py``), by coordinate system."""

    __slots__ = ("_runs",)

    def __init__(self) -> None:
        self._runs: dict[tuple[str, int], list[tuple[list[Any], npt.NDArray[np.float64]]]] = {}

    def add(self, keys: list[Any]) -> None:
        """Add points that the index does not have yet."""
        by_system: dict[tuple[str, int], list[Any]] = {}
        for key in keys:
            by_system.setdefault((key[1], len(key) - 2), []).append(key)
        for system, members in by_system.items():
            runs = list(self._runs.get(system, ()))
            if runs and len(runs[-1][0]) < _RUN_KEYS:
                members = runs.pop()[0] + members
            for start in range(0, len(members), _RUN_KEYS):
                part = members[start : start + _RUN_KEYS]
                runs.append((part, np.array([key[2:] for key in part], dtype=np.float64)))
            self._runs[system] = runs

    def within(self, system: Point, box: Box) -> list[Key]:
        """The keys of the points that lie in ``box`` and have the coordinate
        system of ``system``.
        """
        low, high = box
        found: list[Key] = []
        for keys, places in self._runs.get((type(system).__name__, len(system)), ()):
            inside = (places >= low) & (places <= high)
            if low[0] > high[0] and isinstance(system, WGS84Point):
                inside[:, 0] = (places[:, 0] >= low[0]) | (places[:, 0] <= high[0])
            found += [keys[row] for row in np.flatnonzero(inside.all(axis=1)).tolist()]
        return found


def box_around(centre: Point, distance: float) -> Box:
    """A box that holds every point no farther than ``distance`` from ``centre``."""
    if not isinstance(centre, WGS84Point):
        margin = distance + 1e-9 * (distance + max(map(abs, centre)))
        return [x - margin for x in centre], [x + margin for x in centre]
    everywhere = [math.inf] * len(centre)
    angle = distance / _EARTH_RADIUS_M + 1e-9
    longitude, latitude = centre[0], math.radians(centre[1])
    if len(centre) > 2 or abs(latitude) + angle >= math.pi / 2:
        # Heights change the radius; and around a pole lie all longitudes.
        return [-value for value in everywhere], everywhere
    width = math.degrees(math.asin(min(1.0, math.sin(angle) / math.cos(latitude)))) + 1e-7
    low = [longitude - width, math.degrees(latitude - angle) - 1e-7]
    high = [longitude + width, math.degrees(latitude + angle) + 1e-7]
    if low[0] < -180.0:
        low[0] += 360.0
    elif high[0] > 180.0:
        high[0] -= 360.0
    return low, high
