"""All built-in functions by name.

The *libraries* are the functions of APOC, GDS and Memgraph. Their names have a dot, and they are
imported when the first of them is asked for.

The analysis and the evaluator look functions up here, by ``find_function``, ``signature_of`` and
``arities``. Each module in ``_MODULES`` declares its functions in a ``FAMILY`` (``definition.py``).
"""

from collections.abc import Mapping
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
from rayft.graph.cypher.functions.definition import Family, Function
from rayft.graph.cypher.functions.descriptions import Description
from rayft.graph.cypher.functions.libraries import Declared, load_libraries
from rayft.graph.cypher.functions.signatures import Declaration, Signature, TypeRules
from rayft.graph.cypher.syntax.trees import AGGREGATES

_UNKNOWN = Signature()

# Special forms, which do not evaluate all their arguments.
_SPECIAL_FORMS = Family("Scalar")
_SPECIAL_FORMS.declare(
    "coalesce(input :: ANY) :: ANY",
    "The first of any number of values that is not null.",
    rules=TypeRules(result="common", total=("any",)),
    extra_args=None,
)
_SPECIAL_FORMS.declare(
    "exists(input :: ANY) :: BOOLEAN",
    "Whether a pattern is in the graph, or a property is not null.",
    category="Predicate",
)
FORMS = frozenset(_SPECIAL_FORMS.declarations)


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
# These look like calls, but the parser turns them into other expressions.
_PARSED = Family("Predicate")
_PARSED.declare(
    "all(variable :: VARIABLE IN list :: LIST<ANY> WHERE predicate :: ANY) :: BOOLEAN",
    "Whether a predicate holds for all elements of a list.",
)
_PARSED.declare(
    "allReduce(accumulator :: VARIABLE = initial :: ANY, "
    "variable :: VARIABLE IN list :: LIST<ANY> | reducer :: ANY, predicate :: BOOLEAN) :: BOOLEAN",
    "Whether a predicate holds for an accumulator after each element of a list.",
)
_PARSED.declare(
    "any(variable :: VARIABLE IN list :: LIST<ANY> WHERE predicate :: ANY) :: BOOLEAN",
    "Whether a predicate holds for at least one element of a list.",
)
_PARSED.declare(
    "file() :: STRING", "The full path of the file that LOAD CSV reads.", category="Load CSV"
)
_PARSED.declare(
    "linenumber() :: INTEGER", "The number of the line that LOAD CSV has read.", category="Load CSV"
)
_PARSED.declare(
    "none(variable :: VARIABLE IN list :: LIST<ANY> WHERE predicate :: ANY) :: BOOLEAN",
    "Whether a predicate holds for no element of a list.",
)
_PARSED.declare(
    "property_exists(element :: NODE | RELATIONSHIP, propertyKeyName :: STRING) :: BOOLEAN",
    "Whether a node or relationship has a property.",
)
_PARSED.declare(
    "reduce(accumulator :: VARIABLE = initial :: ANY, "
    "variable :: VARIABLE IN list :: LIST<ANY> | expression :: ANY) :: ANY",
    "Folds a list: evaluates the expression for each element, and returns the final accumulator.",
    category="List",
)
_PARSED.declare(
    "single(variable :: VARIABLE IN list :: LIST<ANY> WHERE predicate :: ANY) :: BOOLEAN",
    "Whether a predicate holds for exactly one element of a list.",
)


def _families(libraries: bool) -> tuple[Declared, ...]:
    own = tuple(module.FAMILY for module in _MODULES)
    return (*own, *load_libraries().modules) if libraries else own


@cache
def _functions(libraries: bool = True) -> dict[str, Function]:
    functions: dict[str, Function] = {}
    for family in (*_families(libraries), *_HIDDEN):
        for name, function in family.functions.items():
            assert name not in functions, f"{name} is defined by two families"
            functions[name] = function
    return functions


@cache
def declarations() -> Mapping[str, Declaration]:
    """The declarations of all that can be called, except the libraries, by lower-case name."""
    families = (
        *(module.FAMILY for module in _MODULES),
        *_HIDDEN,
        aggregates.FAMILY,
        _SPECIAL_FORMS,
    )
    return {name: each for family in families for name, each in family.declarations.items()}


def signature_of(name: str) -> Signature:
    """The static types of the function or aggregate with this name in lower case.

    The functions of users and of the libraries check their arguments at run time.
    """
    return _derived_signature(name) if name in declarations() else _UNKNOWN


@cache
def _derived_signature(name: str) -> Signature:
    return declarations()[name].signature()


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
    without_function = aggregates.FAMILY.declarations | _SPECIAL_FORMS.declarations
    counts = {name: each.arity() for name, each in without_function.items()}
    if libraries:
        counts.update(load_libraries().aggregate_arities)
    for name, function in _functions(libraries).items():
        counts[name] = (function.min_args, function.max_args)
    return counts


@cache
def descriptions() -> tuple[Description, ...]:
    """The descriptions for SHOW FUNCTIONS, sorted by name."""
    families = (aggregates.FAMILY, _SPECIAL_FORMS, _PARSED, *_families(libraries=True))
    listed = [each for family in families for each in family.descriptions]
    return tuple(sorted(listed, key=lambda each: (each.name.lower(), each.signature)))
