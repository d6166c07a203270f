"""Statements: queries, schema commands and SHOW commands."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from rayft.graph.cypher.syntax.clauses import Clause, Projection
from rayft.graph.cypher.syntax.expressions import Expression, Parameter
from rayft.graph.cypher.syntax.types import ValueType

# The ``SchemaCommand.kind`` of DROP ALL INDEXES and DROP ALL CONSTRAINTS.
EVERY: Final = "every"
# The ``SchemaCommand.target`` of ALTER CURRENT GRAPH TYPE.
GRAPH_TYPE: Final = "graph type"


class Mode(Enum):
    """What the client wants to see: the result, the plan, or both."""

    RUN = ""
    EXPLAIN = "EXPLAIN"
    PROFILE = "PROFILE"


@dataclass(frozen=True, slots=True)
class SingleQuery:
    """A sequence of clauses without UNION."""

    clauses: tuple[Clause, ...]


@dataclass(frozen=True, slots=True)
class Query:
    """One or more single queries joined by UNION; ``union_all[i]`` joins part i and i + 1.

    ``version`` is the chosen Cypher version, if any. Only a top-level query has one.
    ``is_parallel`` says that the statement has ``CYPHER runtime=parallel``.
    ``is_optimized`` is false if it has ``CYPHER optimizer=off``.
    """

    parts: tuple[SingleQuery, ...]
    union_all: tuple[bool, ...]
    mode: Mode = Mode.RUN
    version: str = ""
    is_parallel: bool = False
    is_optimized: bool = True


@dataclass(frozen=True, slots=True)
class ElementType:
    """A part of a graph type: ``(:label => :implied)`` or ``(:source)-[:label =>]->(:target)``."""

    entity: str
    label: str
    implied: tuple[str, ...]
    properties: tuple[tuple[str, ValueType], ...] | None  # None without braces
    source: str = ""
    target: str = ""

    @property
    def is_bare(self) -> bool:
        """Whether only the identifying label or type is given."""
        return self.properties is None and not (self.implied or self.source or self.target)


@dataclass(frozen=True, slots=True)
class GraphTypeBody:
    """The contents of the braces of ALTER CURRENT GRAPH TYPE."""

    elements: tuple[ElementType, ...] = ()
    constraints: tuple[SchemaCommand, ...] = ()  # each in the form of a CREATE CONSTRAINT command
    dropped: tuple[str, ...] = ()  # the names of the constraints to drop
    # The entity and name of each reference such as ``(:Person =>)``, which needs an element type.
    referenced: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class SchemaCommand:
    """CREATE or DROP of an index or of a constraint, or a command for time to live.

    ``action``: ``create`` or ``drop``; ``target``: ``index`` or ``constraint``; ``kind``: as in
    ``graph.storage.schema``, or ``EVERY``. The index or constraint is identified by ``name``
    (Neo4j; it may be a parameter), by label and properties (Memgraph), or by both. The target
    ``ttl`` also has the action ``stop``. The target ``GRAPH_TYPE`` has a ``body``, and the actions
    of ``parser/graph_types.py``.
    """

    action: str
    target: str
    kind: str
    name: str | Parameter | None
    label: str | None
    properties: tuple[str, ...]
    entity: str = "node"  # or "relationship"
    if_exists: bool = False  # IF NOT EXISTS, IF EXISTS
    mode: Mode = Mode.RUN
    type: ValueType | None = None  # the type that a property type constraint requires
    # Memgraph's CREATE: an existing definition is no error, and a constraint replaces an index.
    lenient: bool = False
    # Only vector and full-text indexes have ``more_labels``: labels or types besides ``label``. For
    # these indexes, ``options`` is the map after OPTIONS.
    more_labels: tuple[str, ...] = ()
    options: Expression | None = None
    body: GraphTypeBody | None = None


@dataclass(frozen=True, slots=True)
class ShowCommand:
    """``SHOW INDEXES``, ``SHOW CONSTRAINTS``, ``SHOW PROCEDURES``, ``SHOW RAFT INFO`` ...

    ``what`` names the listing in lower case, and ``types`` filters it by the column ``type``. For
    SHOW RANGE INDEXES, they are "indexes" and ("RANGE",). ``yields`` holds (column, alias) pairs,
    and is None without YIELD or with ``YIELD *``. ``where`` and ``returns`` see the aliases.
    """

    what: str
    mode: Mode = Mode.RUN
    yields: tuple[tuple[str, str], ...] | None = None
    # YIELD *, which includes the columns that are hidden by default.
    all_columns: bool = False
    # ORDER BY, SKIP and LIMIT after YIELD.
    order: Projection | None = None
    where: Expression | None = None
    returns: Projection | None = None
    types: tuple[str, ...] = ()
    # Strings or lists of strings that select rows by their first column. Empty means all rows.
    names: tuple[Expression, ...] = ()
    # The offset of the YIELD items in the query text, for error messages.
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


Statement = Query | SchemaCommand | ShowCommand
