"""The plan nodes that change the graph. Each consumes its input before it writes.

These classes only describe a step, and ``operators/writes/`` runs it. ``variable``, ``source`` and
``target`` are names of columns. For example, ``CREATE (a)-[r:R]->(b:B)`` with a bound ``a`` is one
``Create``, with a ``CreateNode`` for "b" and a ``CreateRelationship`` from "a" to "b".
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import groupby

from rayft.graph.cypher.plan.base import Plan, Step
from rayft.graph.cypher.syntax import Expression


@dataclass(frozen=True, slots=True)
class CreateNode:
    """A node that CREATE or MERGE makes. ``names`` are expressions that give more labels."""

    variable: str
    labels: tuple[str, ...]
    properties: Expression | None
    names: tuple[Expression, ...] = ()


@dataclass(frozen=True, slots=True)
class CreateRelationship:
    """A relationship that CREATE or MERGE makes. ``name`` gives its type if ``type`` is empty."""

    variable: str
    type: str
    source: str
    target: str
    properties: Expression | None
    name: Expression | None = None


@dataclass(frozen=True, slots=True)
class Create(Step):
    """Creates ``nodes``, and then ``relationships``, whose ends may be new or already bound."""

    nodes: tuple[CreateNode, ...]
    relationships: tuple[CreateRelationship, ...]


@dataclass(frozen=True, slots=True)
class UpdateItem:
    """One item of SET or REMOVE.

    ``action``: ``property`` (``subject.key = value``), ``replace`` (``subject = value``),
    ``merge`` (``subject += value``), ``add_labels``, ``remove_labels``, ``dynamic_property``
    (``subject[name] = value``). REMOVE of a property is SET with the value null.
    ``names``: expressions that give names of labels, or the name of the property.
    """

    action: str
    subject: Expression
    key: str = ""
    value: Expression | None = None
    labels: tuple[str, ...] = ()
    names: tuple[Expression, ...] = ()


@dataclass(frozen=True, slots=True)
class Update(Step):
    """SET and REMOVE. The effect is that of applying all items to one row before the next row.

    Without ``ends_clause``, more items of the clause follow, so uniqueness is not checked yet.
    """

    items: tuple[UpdateItem, ...]
    ends_clause: bool = True

    def simultaneous(self) -> list[tuple[UpdateItem, ...]]:
        """Group the items that take effect at once: adjacent assignments to one entity."""
        single = ("property", "dynamic_property")
        runs = groupby(self.items, lambda item: item.subject if item.action in single else object())
        return [tuple(run) for _, run in runs]


@dataclass(frozen=True, slots=True)
class Delete(Step):
    """Deletes the entities and paths that the ``expressions`` give."""

    expressions: tuple[Expression, ...]
    detach: bool


@dataclass(frozen=True, slots=True)
class Merge(Step):
    """MERGE: runs ``match`` for each row, and creates the pattern where it finds nothing.

    ``fast`` names a pattern that a batch can look up: ``node`` for one node by its properties,
    ``relationship`` for one relationship between bound nodes, ``neighbour`` for one relationship
    with one node, or ``""`` for any other. ``bound`` are the variables that are bound before.
    """

    match: Plan
    row: str
    nodes: tuple[CreateNode, ...]
    relationships: tuple[CreateRelationship, ...]
    path: tuple[str, tuple[str, ...], tuple[str, ...]] | None
    on_create: tuple[UpdateItem, ...]
    on_match: tuple[UpdateItem, ...]
    bound: tuple[str, ...]
    fast: str = ""
    undirected: bool = False

    @property
    def named(self) -> bool:
        """Whether the pattern has a dynamic label or type, which is computed at run time."""
        names = [r.name for r in self.relationships if r.name is not None]
        return bool(names) or any(node.names for node in self.nodes)
