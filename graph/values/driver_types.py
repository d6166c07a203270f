"""The value types of the Neo4j driver, in which the engine holds temporal and spatial values.

All other modules take them from here. Those that every program loads do so through
``lazy_driver.py``.
"""

# The package comes before its modules, so that a thread of the user's that imports it at the same
# time takes Python's locks in the same order.
import neo4j  # noqa: F401
from neo4j.spatial import CartesianPoint, Point, WGS84Point
from neo4j.time import Date, DateTime, Duration, Time

__all__ = [
    "POINT_CLASSES",
    "TEMPORALS",
    "CartesianPoint",
    "Date",
    "DateTime",
    "Duration",
    "Point",
    "Time",
    "WGS84Point",
    "WideDate",
]

TEMPORALS = (Date, DateTime, Duration, Time)
# The class and the number of coordinates for each SRID.
POINT_CLASSES: dict[int, tuple[type[Point], int]] = {
    7203: (CartesianPoint, 2),
    9157: (CartesianPoint, 3),
    4326: (WGS84Point, 2),
    4979: (WGS84Point, 3),
}


class WideDate(Date):
    """A date of a year before 1 or after 9999: see ``temporal/wide_dates.py``."""

    __slots__ = ("wide_ordinal", "wide_parts")

    wide_ordinal: int
    wide_parts: tuple[int, int, int]

    @property
    def year(self) -> int:
        return self.wide_parts[0]

    @property
    def month(self) -> int:
        return self.wide_parts[1]

    @property
    def day(self) -> int:
        return self.wide_parts[2]

    @property
    def year_month_day(self) -> tuple[int, int, int]:
        return self.wide_parts

    def to_ordinal(self) -> int:
        return self.wide_ordinal

    def __repr__(self) -> str:
        return f"WideDate{self.wide_parts}"
