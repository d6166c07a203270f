"""Imports the Neo4j driver's value types lazily, as the attributes of ``driver``.

The driver's package loads pyarrow and pandas with it. So code that handles plain values recognizes
these before it names a type of the driver, and no table that is made at import holds such a type.
"""

from typing import TYPE_CHECKING

from rayft._lazy_modules import LazyModule

if TYPE_CHECKING:
    from rayft.graph.values import driver_types as driver
else:
    driver = LazyModule("rayft.graph.values.driver_types")

__all__ = ["driver"]
