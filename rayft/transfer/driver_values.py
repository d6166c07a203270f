"""Converts the Neo4j driver's vectors and zoned date-times to Rayft's values."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from rayft.graph.values import Node, Path, Relationship
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.number_vectors import (
    COORDINATE_TYPES,
    NumberVector,
    is_driver_vector,
    vector_type,
)
from rayft.graph.values.temporal.values import date_time_of_instant, epoch_nanos, zone_name
from rayft.graph.values.values import PLAIN_TYPES


def with_local_times(value: Any) -> Any:
    """Return a value in which each date-time with a named zone has its true local time.

    The driver knows the instant, but its zones lack summer time after 2037 and the seconds of
    early offsets.
    """
    kind = type(value)
    if kind is driver.DateTime and zone_name(value.tzinfo) not in (None, "UTC"):
        return date_time_of_instant(epoch_nanos(value), value.tzinfo)
    if kind is list and not PLAIN_TYPES.issuperset(map(type, value)):
        return list(map(with_local_times, value))
    if kind is dict and not PLAIN_TYPES.issuperset(map(type, value.values())):
        return {key: with_local_times(member) for key, member in value.items()}
    if kind is Node or kind is Relationship:
        properties = with_local_times(value.properties)
        return value if properties is value.properties else replace(value, properties=properties)
    if kind is Path:
        nodes = tuple(map(with_local_times, value.nodes))
        return Path(nodes, tuple(map(with_local_times, value.relationships)))
    return value


def own_value(value: Any) -> Any:
    """Convert a property value from the driver's types to the engine's."""
    if type(value) in PLAIN_TYPES:
        return value
    if is_driver_vector(value):
        return NumberVector.of(value.to_native(), COORDINATE_TYPES.index(vector_type(value)))
    if isinstance(value, list):
        return [own_value(member) for member in value]
    if isinstance(value, Mapping):
        return {key: own_value(member) for key, member in value.items()}
    return value
