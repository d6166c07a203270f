"""Lazy access to the function libraries of APOC, GDS and Memgraph.

The libraries depend on the query engine, and are slow to import. So this layer knows only
the name of their registry, and loads it when a statement first calls a function with a dot.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, Protocol

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher.functions.aggregates_state import Aggregate
from rayft.graph.cypher.functions.definition import Function
from rayft.graph.cypher.functions.descriptions import Description


class Declared(Protocol):
    """A module's scalar functions, keyed by lower-case name, and their descriptions."""

    functions: dict[str, Function]
    descriptions: list[Description]


class Libraries(NamedTuple):
    """The functions and aggregates that the libraries add to Cypher."""

    modules: Sequence[Declared]
    # The least and the greatest number of arguments of each aggregate.
    aggregate_arities: Mapping[str, tuple[int, int]]
    # Makes an aggregate from its name and whether it has DISTINCT, or raises CypherSemanticError.
    aggregate: Callable[[str, bool], Aggregate]


_REGISTRY = LazyModule("rayft.graph.registry.functions")


def load_libraries() -> Libraries:
    libraries: Libraries = _REGISTRY.LIBRARIES
    return libraries
