"""Parses and validates the map of options that a client passes to an algorithm.

Each option has one name in Rayft, and its name in Neo4j's Graph Data Science is accepted too. An
invalid option is refused before anything is computed, with a message that says what is valid. The
parsed values are hashable, so that identical calls can be recognised.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

import numpy as np

from rayft.graph.errors import CypherArgumentError, CypherTypeError
from rayft.graph.storage.base.distinct import among
from rayft.graph.values.references import NodeRef, RelationshipRef
from rayft.graph.values.vector import IntArray


@dataclass(frozen=True, slots=True)
class Option:
    """One option. ``key`` is its internal name; ``aliases`` are other names for clients.

    ``choices`` maps each accepted spelling, in upper case, to its internal value.
    """

    name: str
    key: str
    kind: str
    default: Any = None
    low: float = -math.inf
    high: float = math.inf
    choices: Mapping[str, str] | None = None
    aliases: tuple[str, ...] = ()

    def read(self, procedure: str, value: Any) -> Any:
        """Validate and normalise the option's value. Null selects the default.

        Raises:
            CypherTypeError, CypherArgumentError: the value is invalid.
        """
        if value is None:
            return self.default
        convert, expected = _KINDS[self.kind]
        found: Any = convert(value)
        if found is None:
            raise CypherTypeError(
                f"`{self.name}` of {procedure} must be {expected}, not {value!r}."
            )
        if self.choices is not None:
            if found.upper() not in self.choices:
                known = ", ".join(f"'{choice}'" for choice in self.choices)
                raise CypherArgumentError(
                    f"`{self.name}` of {procedure} must be one of {known}, not '{found}'."
                )
            return self.choices[found.upper()]
        if self.kind in ("integer", "float") and not self.low <= found <= self.high:
            raise CypherArgumentError(
                f"`{self.name}` of {procedure} must be {self._range()}, not {value!r}."
            )
        return found

    def _range(self) -> str:
        if math.isinf(self.high):
            return f"at least {self.low:g}"
        return f"between {self.low:g} and {self.high:g}"


def _of_type(kind: type, value: Any) -> Any:
    return value if type(value) is kind else None


def _float(value: Any) -> float | None:
    return float(value) if type(value) in (int, float) and math.isfinite(value) else None


def _floats(value: Any) -> tuple[float, ...] | None:
    if type(value) not in (list, tuple) or None in map(_float, value):
        return None
    return tuple([float(item) for item in value])


def _strings(value: Any) -> tuple[str, ...] | None:
    values = [value] if type(value) is str else value
    if type(values) not in (list, tuple) or not all(type(v) is str for v in values):
        return None
    return tuple(values)


def _nodes(value: Any) -> tuple[int, ...] | None:
    """Convert one or more nodes or node ids to a tuple of ids; None for any other value."""
    values = value if type(value) in (list, tuple) else [value]
    ids = [v.id if type(v) is NodeRef else v for v in values]
    return tuple(ids) if all(type(i) is int for i in ids) else None


def _graph(value: Any) -> tuple[tuple[int, ...], tuple[int, ...]] | None:
    """Convert a subgraph option to its node ids and relationship ids; None if it is invalid."""
    if not isinstance(value, Mapping):
        return None
    nodes = value.get("nodes")
    edges = value.get("edges")
    if not isinstance(nodes, list) or not isinstance(edges, list):
        return None
    if {type(v) for v in nodes} - {NodeRef} or {type(v) for v in edges} - {RelationshipRef}:
        return None
    return tuple([v.id for v in nodes]), tuple([v.id for v in edges])


# For each kind of option, the function that converts a value, and its description in errors.
_KINDS: Mapping[str, tuple[Callable[[Any], Any], str]] = {
    "any": (lambda value: value, "any value"),
    "boolean": (partial(_of_type, bool), "a boolean"),
    "float": (_float, "a finite number"),
    "floats": (_floats, "a list of finite numbers"),
    "graph": (_graph, "a map that project(path) gives"),
    "integer": (partial(_of_type, int), "an integer"),
    "nodes": (_nodes, "a node or a list of nodes"),
    "string": (partial(_of_type, str), "a string"),
    "strings": (_strings, "a string or a list of strings"),
}


def read_options(
    procedure: str, options: Sequence[Option], given: Mapping[str, Any] | None
) -> dict[str, Any]:
    """Validate ``given``, fill in defaults, and return the values keyed by ``Option.key``.

    Raises:
        CypherTypeError, CypherArgumentError: an option is unknown, or its value is invalid.
    """
    if given is not None and not isinstance(given, Mapping):
        raise CypherTypeError(f"{procedure} takes a map of options, not {given!r}.")
    known = {name: option for option in options for name in (option.name, *option.aliases)}
    found = {option.key: option.default for option in options}
    for name, value in (given or {}).items():
        option = known.get(name)
        if option is None:
            raise CypherArgumentError(
                f"{procedure} has no option `{name}`. It takes"
                f" {', '.join(option.name for option in options)}."
            )
        found[option.key] = option.read(procedure, value)
    return found


def positions_of(nodes: IntArray, ids: tuple[int, ...], name: str) -> IntArray:
    """Translate node ids to their positions in the ascending ``nodes`` of a projected graph.

    Raises:
        CypherArgumentError: a node is not in the graph, or no node is given.
    """
    if not ids:
        raise CypherArgumentError(f"`{name}` is an empty list: give a node, or leave it out.")
    wanted = np.array(ids, dtype=np.int64)
    if not (inside := among(wanted, nodes)).all():
        raise CypherArgumentError(
            f"The node with id {wanted[~inside].item(0)} in `{name}` is not in the graph that"
            " `labels` selects, or does not exist."
        )
    return np.searchsorted(nodes, wanted)
