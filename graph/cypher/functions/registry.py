"""All built-in functions by name.

The *libraries* are the functions of APOC, GDS and Memgraph. Their names have a dot, and they are
imported when the first of them is asked for.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import cache

from rayft.graph.cypher.functions import (
    aggregates,
    current_user,
    entities,
    hidden,
    lists,
    memgraph_dialect,
    nested_updates,
    numeric,
    scalar,
    similarity,
    spatial,
    strings,
    temporal,
    uuids,
    vectors,
)
from rayft.graph.cypher.functions.definition import Function
from rayft.graph.cypher.functions.descriptions import Description, read_descriptions
from rayft.graph.cypher.functions.libraries import Declared, load_libraries
from rayft.graph.cypher.syntax.trees import AGGREGATES, GQL_NAMES

__all__ = ["FORMS", "arities", "descriptions", "find_function", "is_known", "known_names"]

# Special forms, which do not evaluate all their arguments.
FORMS = frozenset({"coalesce", "exists"})


_MODULES = (
    current_user,
    entities,
    lists,
    numeric,
    scalar,
    similarity,
    spatial,
    strings,
    temporal,
    uuids,
    vectors,
)
# Internal functions, whose calls only the parser and the planner generate.
_HIDDEN = hidden.FAMILY, memgraph_dialect.FAMILY, nested_updates.FAMILY
# The descriptions of the special forms. The parser handles these, so they belong to no family.
_FORMS = {
    "List": """
reduce(accumulator :: VARIABLE = initial :: ANY, variable :: VARIABLE IN list :: \
LIST<ANY> | expression :: ANY) :: ANY
    Folds a list: evaluates the expression for each element, and returns the final accumulator.
""",
    "Load CSV": """
file() :: STRING
    The full path of the file that LOAD CSV reads.
linenumber() :: INTEGER
    The number of the line that LOAD CSV has read.
""",
    "Predicate": """
allReduce(accumulator :: VARIABLE = initial :: ANY, variable :: VARIABLE IN list :: LIST<ANY> | \
reducer :: ANY, predicate :: BOOLEAN) :: BOOLEAN
    Whether a predicate holds for an accumulator after each element of a list.
property_exists(element :: NODE | RELATIONSHIP, propertyKeyName :: STRING) :: BOOLEAN
    Whether a node or relationship has a property.
all(variable :: VARIABLE IN list :: LIST<ANY> WHERE predicate :: ANY) :: BOOLEAN
    Whether a predicate holds for all elements of a list.
any(variable :: VARIABLE IN list :: LIST<ANY> WHERE predicate :: ANY) :: BOOLEAN
    Whether a predicate holds for at least one element of a list.
exists(input :: ANY) :: BOOLEAN
    Whether a pattern is in the graph, or a property is not null.
none(variable :: VARIABLE IN list :: LIST<ANY> WHERE predicate :: ANY) :: BOOLEAN
    Whether a predicate holds for no element of a list.
single(variable :: VARIABLE IN list :: LIST<ANY> WHERE predicate :: ANY) :: BOOLEAN
    Whether a predicate holds for exactly one element of a list.
""",
    "Scalar": """
coalesce(input :: ANY) :: ANY
    The first of any number of values that is not null.
""",
}


def _families(libraries: bool) -> tuple[Declared, ...]:
    own = tuple(module.FAMILY for module in _MODULES)
    return (*own, *load_libraries().modules) if libraries else own


@cache
def _functions(libraries: bool = True) -> dict[str, Function]:
    found: dict[str, Function] = {}
    for family in (*_families(libraries), *_HIDDEN):
        for name, function in family.functions.items():
            assert name not in found, f"{name} is defined by two families"
            found[name] = function
    for name, older in GQL_NAMES.items():
        if older in found:
            found[name] = replace(found[older], name=name)
    return found


def find_function(name: str) -> Function | None:
    """The scalar function with this name (in lower case)."""
    return _functions(libraries=False).get(name) or _functions(libraries="." in name).get(name)


def is_known(name: str) -> bool:
    """Whether a name is in ``known_names``, or is the internal name of a Memgraph variant."""
    return name in known_names(libraries="." in name) or name in memgraph_dialect.FAMILY.functions


@cache
def known_names(libraries: bool = True) -> frozenset[str]:
    """The lower-case names of all functions, aggregates and special forms."""
    found = frozenset(name for name in _functions(libraries) if not name.startswith("@"))
    return found | AGGREGATES | FORMS


@cache
def arities(libraries: bool = True) -> Mapping[str, tuple[int, int | None]]:
    """Map each function name to its (minimum, maximum) argument count. None means no limit."""
    found: dict[str, tuple[int, int | None]]
    found = {name: (0, None) for name in AGGREGATES if "." not in name}
    if libraries:
        found.update(load_libraries().aggregate_arities)
    found.update({"coalesce": (1, None), "exists": (1, 1)})
    for name, function in _functions(libraries).items():
        found[name] = (function.min_args, function.max_args)
    return found


@cache
def descriptions() -> tuple[Description, ...]:
    """The descriptions for SHOW FUNCTIONS, sorted by name."""
    found = read_descriptions("Aggregating", aggregates.DESCRIPTIONS)
    for category, text in _FORMS.items():
        found += read_descriptions(category, text)
    for family in _families(libraries=True):
        found += family.descriptions
    older = {
        name: each for each in found for name in GQL_NAMES if GQL_NAMES[name] == each.name.lower()
    }
    found += [
        replace(each, signature=f"{name}({each.signature.partition('(')[2]}")
        for name, each in older.items()
    ]
    return tuple(sorted(found, key=lambda each: (each.name.lower(), each.signature)))
