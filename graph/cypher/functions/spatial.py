"""Points and distances. Coordinate systems: cartesian and WGS 84, each in two and three dimensions.

Distances on WGS 84 are great circles (haversine formula) on a sphere of radius 6,378,140 m. For 3D
points, the arc is measured at their mean height, and is combined with their difference in height by
the Pythagorean theorem.
"""

import math
from typing import Any

from rayft.graph import gql
from rayft.graph.cypher.expressions.collections import properties_of
from rayft.graph.cypher.functions.definition import Family, argument_error, wrong_type
from rayft.graph.cypher.functions.signatures import TypeRules
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.points import checked_coordinates
from rayft.graph.values.references import NodeRef, RelationshipRef
from rayft.graph.values.semantics import type_name

FAMILY = Family("Spatial")

_TINY = 1e-290  # a smaller sum of squares may have lost precision by underflow
EARTH_RADIUS_M = 6_378_140.0
# For each coordinate system: its SRID, whether it is geographic, and its dimensions.
_SYSTEMS = {
    "cartesian": (7203, False, 2),
    "cartesian-3d": (9157, False, 3),
    "wgs-84": (4326, True, 2),
    "wgs-84-3d": (4979, True, 3),
}


@FAMILY.add(
    "point(input :: MAP) :: POINT",
    "A point from x and y, or longitude and latitude, with z or height for a third dimension; "
    "crs or srid may name the coordinate system.",
    rules=TypeRules(accepts={"input": "MAP | NODE | RELATIONSHIP"}),
    needs_context=True,
    reads="key",
)
def point_of(context: Context, value: Any) -> driver.Point | None:
    """Make a point from a map, or from the properties of a node or relationship."""
    is_entity = isinstance(value, (NodeRef, RelationshipRef))
    return point(properties_of(value, context) if is_entity else value)


def point(value: Any) -> driver.Point | None:
    """``point({x:, y: [, z:] | longitude:, latitude: [, height:] [, crs: | srid:]})``."""
    if not isinstance(value, dict):
        raise wrong_type("point", "a Map", value)
    if type(None) in map(type, value.values()):
        return None
    geographic = "longitude" in value or "latitude" in value
    names = ("longitude", "latitude") if geographic else ("x", "y")
    third = "z" if "z" in value else "height" if "height" in value else None
    keys = (*names, third) if third else names
    for name in keys:
        if name not in value:
            raise argument_error("point", f"`{name}` is missing.", gql.INVALID_POINT)
        if type(value[name]) not in (int, float):
            kind = type_name(value[name])
            raise argument_error(
                "point", f"expected a Number for `{name}` but was {kind}.", gql.WRONG_TYPE
            )
    coordinates = [float(value[name]) for name in keys]
    system = _system(value)
    if system is not None:
        _, system_geographic, dimensions = system
        if dimensions != len(coordinates) or (geographic and not system_geographic):
            raise argument_error(
                "point", "the coordinates do not fit the coordinate system.", gql.INVALID_POINT
            )
        geographic = system_geographic
    try:
        coordinates = checked_coordinates(coordinates, geographic=geographic)
    except ValueError as error:
        raise argument_error("point", str(error), gql.INVALID_POINT) from None
    return (driver.WGS84Point if geographic else driver.CartesianPoint)(coordinates)


def _system(value: dict[str, Any]) -> tuple[int, bool, int] | None:
    """Return the entry of ``_SYSTEMS`` that a map names by ``crs`` or ``srid``, if it names one."""
    if "crs" in value:
        found = _SYSTEMS.get(str(value["crs"]).lower())
        if found is None:
            raise argument_error(
                "point",
                f"unknown crs; the valid ones are {', '.join(_SYSTEMS)}.",
                gql.INVALID_POINT,
            )
        return found
    if "srid" in value:
        for system in _SYSTEMS.values():
            if system[0] == value["srid"]:
                return system
        raise argument_error(
            "point",
            "unknown srid; the valid ones are 7203, 9157, 4326 and 4979.",
            gql.INVALID_POINT,
        )
    return None


@FAMILY.add(
    "point.distance(from :: POINT, to :: POINT) :: FLOAT",
    "The distance of two points of one coordinate system; in metres on the globe.",
    older_names=["distance"],
    rules=TypeRules(accepts={"from": "ANY", "to": "ANY"}),  # any other value gives null
)
def distance(a: Any, b: Any) -> float | None:
    """The distance in metres for WGS 84 points, and in coordinate units for Cartesian ones.

    It is null if the coordinate systems differ, or if an argument is not a point.
    """
    if not isinstance(a, driver.Point) or not isinstance(b, driver.Point):
        return None
    if type(a) is not type(b) or len(a) != len(b):
        return None
    if not isinstance(a, driver.WGS84Point):
        return _length(*(x - y for x, y in zip(a, b, strict=True)))
    # The haversine formula, with its operations ordered to match Neo4j to the last digit.
    radius = EARTH_RADIUS_M + ((a[2] + b[2]) / 2 if len(a) == 3 else 0.0)
    lon_a, lat_a, lon_b, lat_b = map(math.radians, (*a[:2], *b[:2]))
    across = math.cos(lat_a) * math.cos(lat_b) * math.sin((lon_b - lon_a) / 2) ** 2
    square = min(1.0, math.sin((lat_b - lat_a) / 2) ** 2 + across)
    ground = radius * (2 * math.atan2(math.sqrt(square), math.sqrt(1 - square)))
    return _length(ground, a[2] - b[2]) if len(a) == 3 else ground


def _length(*sides: float) -> float:
    """The Euclidean length of a vector with these components."""
    square = 0.0
    for side in sides:
        square += side * side
    return math.sqrt(square) if _TINY < square < math.inf else math.hypot(*sides)


@FAMILY.add(
    "point.withinBBox(point :: POINT, lowerLeft :: POINT, upperRight :: POINT) :: BOOLEAN",
    "Whether a point lies in the box between two others.",
    rules=TypeRules(accepts=dict.fromkeys(("point", "lowerLeft", "upperRight"), "ANY")),
)
def within_box(value: Any, lower: Any, upper: Any) -> bool | None:
    """Whether a point lies in the box with the corners ``lower`` and ``upper``.

    The result is null if an argument is not a point, or if the coordinate systems differ. A WGS 84
    box crosses the 180th meridian if ``lower`` has a greater longitude than ``upper``.
    """
    if not all(isinstance(each, driver.Point) for each in (value, lower, upper)):
        return None
    if not (type(value) is type(lower) is type(upper) and len(value) == len(lower) == len(upper)):
        return None
    inside = [low <= at <= high for low, at, high in zip(lower, value, upper, strict=True)]
    if isinstance(value, driver.WGS84Point) and lower[0] > upper[0]:
        inside[0] = value[0] >= lower[0] or value[0] <= upper[0]
    return all(inside)
