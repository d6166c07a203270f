"""The modules that declare functions. All procedures are in ``procedures``."""

from __future__ import annotations

from rayft.graph.cypher.apoc.aggregation import AGGREGATION
from rayft.graph.cypher.apoc.checks import CHECKS
from rayft.graph.cypher.apoc.conversions import CONVERSIONS
from rayft.graph.cypher.apoc.creation import CREATION
from rayft.graph.cypher.apoc.dates import DATES
from rayft.graph.cypher.apoc.entities import ENTITIES
from rayft.graph.cypher.apoc.lists import LISTS
from rayft.graph.cypher.apoc.maps import MAPS
from rayft.graph.cypher.apoc.meta import META
from rayft.graph.cypher.apoc.numbers import NUMBERS
from rayft.graph.cypher.apoc.paths import PATHS
from rayft.graph.cypher.apoc.running import RUNNING
from rayft.graph.cypher.apoc.texts import TEXTS

__all__ = ["NAMESPACES"]

NAMESPACES = (
    AGGREGATION,
    CHECKS,
    CONVERSIONS,
    CREATION,
    DATES,
    ENTITIES,
    LISTS,
    MAPS,
    META,
    NUMBERS,
    PATHS,
    RUNNING,
    TEXTS,
)
