"""The modules that declare functions. All procedures are in ``procedures``."""

from rayft.graph.library.apoc.aggregation import AGGREGATION
from rayft.graph.library.apoc.checks import CHECKS
from rayft.graph.library.apoc.conversions import CONVERSIONS
from rayft.graph.library.apoc.creation import CREATION
from rayft.graph.library.apoc.dates import DATES
from rayft.graph.library.apoc.entities import ENTITIES
from rayft.graph.library.apoc.lists import LISTS
from rayft.graph.library.apoc.maps import MAPS
from rayft.graph.library.apoc.meta import META
from rayft.graph.library.apoc.numbers import NUMBERS
from rayft.graph.library.apoc.paths import PATHS
from rayft.graph.library.apoc.running import RUNNING
from rayft.graph.library.apoc.texts import TEXTS
from rayft.graph.library.apoc.trigger_helpers import TRIGGER_HELPERS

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
    TRIGGER_HELPERS,
)
