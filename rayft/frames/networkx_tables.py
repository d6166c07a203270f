"""Splits a NetworkX graph into tables: one per label set, and one per relationship type.

Labels and types are read from the attributes that ``networkx_graphs.py`` writes, unless the caller
names them.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from numbers import Integral
from typing import Any, Final

import numpy as np

from rayft.frames.frame import FrameError, cell_value

# The same defaults as in an import of files.
DEFAULT_LABEL: Final = "Node"
DEFAULT_TYPE: Final = "RELATED"


@dataclass(slots=True)
class Elements:
    """Nodes with the same labels, or edges of one type."""

    # For each row: its NetworkX node, or the two end nodes of its edge.
    names: list[Any] = field(default_factory=list)
    attributes: list[dict[str, Any]] = field(default_factory=list)

    def columns(self) -> dict[str, list[Any]]:
        """Return one list of values per attribute name, with ``None`` for a missing value."""
        names = dict.fromkeys(name for row in self.attributes for name in row)
        return {name: [row.get(name) for row in self.attributes] for name in names}


def node_tables(graph: Any, label: str | None, key: str | None) -> dict[tuple[str, ...], Elements]:
    """Group the nodes by labels. With ``key``, store each node's NetworkX name in that attribute.

    Raises ``FrameError`` if the attribute already has a different value.
    """
    tables: dict[tuple[str, ...], Elements] = defaultdict(Elements)
    for node, data in graph.nodes(data=True):
        attributes = _attributes(data)
        labels = (label,) if label else _labels(_take(attributes, "labels", (str, list, tuple)))
        if key is not None:
            name = _key_value(node)
            if attributes.setdefault(key, name) not in (name, str(name), node):
                raise FrameError(
                    f"the node {node!r} has the attribute {key}={attributes[key]!r}, so its own "
                    "name cannot be stored there. Name another property with key=, or pass "
                    "key=None to store no names. Nothing was written."
                )
            attributes[key] = name
        table = tables[labels or (DEFAULT_LABEL,)]
        table.names.append(node)
        table.attributes.append(attributes)
    return tables


def edge_tables(graph: Any, kind: str | None) -> dict[str, Elements]:
    """Group the edges by type. An undirected edge starts at the node whose name sorts first."""
    tables: dict[str, Elements] = defaultdict(Elements)
    keyed = {"keys": True} if graph.is_multigraph() else {}
    is_directed = graph.is_directed()
    for start, end, *edge_key, data in graph.edges(data=True, **keyed):
        attributes = _attributes(data)
        # Integer edge keys are NetworkX's automatic numbering, so they are not stored.
        if edge_key and not isinstance(edge_key[0], Integral):
            attributes.setdefault("key", _key_value(edge_key[0]))
        if not is_directed:  # the order of NetworkX depends on how the graph was built
            start, end = sorted((start, end), key=_sort_key)
        table = tables[kind or _take(attributes, "type", (str,)) or DEFAULT_TYPE]
        table.names.append((start, end))
        table.attributes.append(attributes)
    return tables


def _attributes(data: Mapping[Any, Any]) -> dict[str, Any]:
    """Convert a node's or edge's attributes to properties. NaN counts as a missing value."""
    return {
        str(name): cell_value(value)
        for name, value in data.items()
        if not (isinstance(value, (float, np.floating)) and value != value)
    }


def _take(attributes: dict[str, Any], name: str, kinds: tuple[type, ...]) -> Any:
    """Pop the attribute ``name`` if it has one of the types ``kinds``; otherwise return "".

    A property that the export had renamed, such as ``type_``, gets its name back.
    """
    if not isinstance(attributes.get(name), kinds):
        return ""
    value = attributes.pop(name)
    if f"{name}_" in attributes:
        attributes[name] = attributes.pop(f"{name}_")
    return value


def _labels(value: str | Iterable[Any]) -> tuple[str, ...]:
    return tuple(filter(None, value.split(":") if isinstance(value, str) else map(str, value)))


def _key_value(name: Any) -> int | float | str:
    """Convert a NetworkX node to a key: numbers and strings are kept, others become text."""
    if isinstance(name, tuple):
        return str(tuple(part.item() if isinstance(part, np.generic) else part for part in name))
    if isinstance(name, frozenset):  # its order differs from process to process
        return f"{{{', '.join(sorted(map(repr, name)))}}}"
    name = name.item() if isinstance(name, np.number) else name
    # ``from_pandas_edgelist`` yields floats for an integer column with missing values.
    if type(name) is float and name.is_integer():
        return int(name)
    return name if type(name) in (int, float) else str(name)


def _sort_key(node: Any) -> tuple[bool, Any]:
    value = _key_value(node)
    return isinstance(value, str), value
