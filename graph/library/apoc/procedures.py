"""All procedures of APOC, and the one that lists them."""

from collections.abc import Iterator
from typing import Any

from rayft.graph.cypher.runtime.procedure import Call, Procedures
from rayft.graph.library.apoc.algorithms import ALGORITHMS
from rayft.graph.library.apoc.export import EXPORT
from rayft.graph.library.apoc.grouping import GROUPING
from rayft.graph.library.apoc.keyed_merges import KEYED_MERGES
from rayft.graph.library.apoc.locking import LOCKING
from rayft.graph.library.apoc.merging import MERGING
from rayft.graph.library.apoc.periodic import PERIODIC
from rayft.graph.library.apoc.refactoring import REFACTORING
from rayft.graph.library.apoc.registry import NAMESPACES
from rayft.graph.library.apoc.schema import SCHEMA
from rayft.graph.library.apoc.searching import SEARCHING
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.procedures.schema_show import signature
from rayft.graph.library.triggers.procedures import APOC_TRIGGERS

_HELP = Namespace()


@_HELP.procedure(
    "apoc.help(proc :: STRING) :: (type :: STRING, name :: STRING, text :: STRING, "
    "signature :: STRING, roles :: LIST<STRING>, writes :: BOOLEAN, core :: BOOLEAN, "
    "isDeprecated :: BOOLEAN)",
    "The functions and procedures of APOC with a text in their names.",
)
def show(call: Call, part: str | None) -> Iterator[Any]:
    wanted = (part or "").lower()
    rows: list[tuple[Any, ...]] = [
        ("function", each.name, each.text, each.signature, None, None, True, False)
        for space in NAMESPACES
        for each in space.descriptions
    ]
    rows += [
        ("procedure", name, each.description, signature(each), None, each.writes, True, False)
        for name, each in APOC_PROCEDURES.items()
        if name.startswith("apoc.")
    ]
    yield from sorted((row for row in rows if wanted in row[1].lower()), key=lambda row: row[:2])


APOC_SPACES = (
    *NAMESPACES,
    ALGORITHMS,
    EXPORT,
    GROUPING,
    KEYED_MERGES,
    LOCKING,
    MERGING,
    PERIODIC,
    REFACTORING,
    SCHEMA,
    SEARCHING,
    APOC_TRIGGERS,
    _HELP,
)
APOC_PROCEDURES: Procedures = {
    name: procedure for space in APOC_SPACES for name, procedure in space.procedures.items()
}
