"""The scans and index lookups, which find the node or relationship at which a match starts.

These classes only describe a step, and ``operators/`` runs it. For each row of its ``input``, a
step *binds* ``variable``: it adds a column of that name with each entity found. For example,
``MATCH (u:User {id: $id})`` with an index is ``IndexSeek(input, "u", "User", ("id",), ($id,))``. A
value such as ``$id`` may fail to evaluate, and ``timing`` says when that error is raised
(``base.py``).
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from rayft.graph.cypher.plan.base import FallibleStep, Plan, Step, Timing
from rayft.graph.cypher.plan.reducers import Reducer
from rayft.graph.cypher.syntax import Binary, Direction, Expression, Property, Variable
from rayft.graph.cypher.syntax.variables import joined_by
from rayft.graph.storage.index.ranges import RangeShape

# In the two scans below, ``equal`` is a property key and its required value, which lets the scan
# skip nodes. A later filter still checks the equality.


@dataclass(frozen=True, slots=True)
class AllNodesScan(Step):
    """Binds ``variable`` to each node."""

    variable: str
    equal: tuple[str, Expression] | None = None


@dataclass(frozen=True, slots=True)
class NodeLabelScan(Step):
    """Binds ``variable`` to each node that has ``label``."""

    variable: str
    label: str
    equal: tuple[str, Expression] | None = None


# An index finds either nodes or relationships, as ``entity`` says in the steps below. Their
# ``label`` is the node label or the relationship type.


@dataclass(frozen=True, slots=True)
class AccessUnion(FallibleStep):
    """The distinct entities that any of ``parts`` finds, for each input row.

    Each part runs on the rows of ``input``, which are numbered in the column ``row``. With
    ``Timing.EARLY``, a row for which a lookup raises an error gets all entities with
    ``fallback_label`` instead, and a later step rechecks the predicate.
    """

    variable: str
    parts: tuple[Plan, ...]
    row: str
    entity: str = "node"
    timing: Timing = Timing.WRITTEN
    fallback_label: str | None = None


@dataclass(frozen=True, slots=True)
class DynamicLabelScan(FallibleStep):
    """Scans the nodes that have all (``every``) or any of the labels that ``names`` evaluates to.

    ``values`` are property equalities that let the scan use an index. The scan does not enforce
    them.
    """

    variable: str
    names: Expression
    every: bool
    values: tuple[tuple[str, Expression], ...]


@dataclass(frozen=True, slots=True)
class DynamicTypeScan(FallibleStep):
    """Scans relationships by the types that ``names`` evaluates to. A filter rechecks them.

    ``every`` is true for ``:$all(names)``, and false for ``:$any(names)``.
    """

    variable: str
    names: Expression
    every: bool


@dataclass(frozen=True, slots=True)
class IndexSeek(FallibleStep):
    """Finds the entities whose ``keys`` equal ``values``, through an index."""

    variable: str
    label: str
    keys: tuple[str, ...]
    values: tuple[Expression, ...]
    unique: bool = False
    entity: str = "node"
    timing: Timing = Timing.WRITTEN

    @property
    def predicate(self) -> Expression:
        """The predicate that is equivalent to this lookup: ``n.key = value`` for every key."""
        own = Variable(self.variable)
        pairs = zip(self.keys, self.values, strict=True)
        return joined_by("AND", [Binary("=", Property(own, key), value) for key, value in pairs])


@dataclass(frozen=True, slots=True)
class IndexIn(FallibleStep):
    """Finds the entities whose ``key`` is in the list ``values``, through an index."""

    variable: str
    label: str
    key: str
    values: Expression
    entity: str = "node"
    timing: Timing = Timing.WRITTEN


@dataclass(frozen=True, slots=True)
class KeyRange:
    """A range of an index, with fields as in ``IndexRange``. It is empty unless ``guard`` holds."""

    equal: tuple[Expression, ...] = ()
    low: Expression | None = None
    low_inclusive: bool = False
    high: Expression | None = None
    high_inclusive: bool = False
    prefix: Expression | None = None
    guard: Expression | None = None

    @property
    def given(self) -> tuple[Expression, ...]:
        """The expressions that this range has, in the order that ``shape`` expects."""
        values = (*self.equal, self.low, self.high, self.prefix, self.guard)
        return tuple(value for value in values if value is not None)

    @property
    def shape(self) -> RangeShape:
        """Which parts this range has, without their values."""
        return RangeShape(
            len(self.equal),
            self.low is not None,
            self.low_inclusive,
            self.high is not None,
            self.high_inclusive,
            self.prefix is not None,
            self.guard is not None,
        )


@dataclass(frozen=True, slots=True)
class IndexRange(FallibleStep):
    """Finds the entities whose first keys are ``equal`` and whose next key is in a range.

    Rows come in index order for each input row. Either bound may be missing. A filter above
    rechecks the bounds and branches.

    Attributes:
        prefix: in place of bounds, a string that the next key starts with.
        branches, descending, missing: see ``RangeShape``.
        ordered: the plan above relies on the order of the rows.
        reducers: later steps drop each node that one of these does not find, so it may be skipped.
    """

    variable: str
    label: str
    keys: tuple[str, ...]
    equal: tuple[Expression, ...] = ()
    low: Expression | None = None
    low_inclusive: bool = False
    high: Expression | None = None
    high_inclusive: bool = False
    entity: str = "node"
    prefix: Expression | None = None
    branches: tuple[KeyRange, ...] = ()
    descending: bool = False
    missing: int = 0
    ordered: bool = False
    timing: Timing = Timing.WRITTEN
    reducers: tuple[Reducer, ...] = ()

    @property
    def range(self) -> KeyRange:
        return KeyRange(
            self.equal, self.low, self.low_inclusive, self.high, self.high_inclusive, self.prefix
        )

    @property
    def given(self) -> tuple[Expression, ...]:
        """The expressions for the keys, bounds and guards, in the order that ``shape`` expects."""
        return tuple(value for part in (self.range, *self.branches) for value in part.given)

    @property
    def shape(self) -> RangeShape:
        return replace(
            self.range.shape,
            branches=tuple(branch.shape for branch in self.branches),
            descending=self.descending,
            missing=self.missing,
        )


@dataclass(frozen=True, slots=True)
class IndexSearch(FallibleStep):
    """Finds the entities whose string ``key`` satisfies ``comparison value``, through an index.

    ``comparison`` is ``STARTS WITH``, ``ENDS WITH``, ``CONTAINS`` or ``=``. ``kind`` is the kind of
    index, ``text`` or ``point``.
    """

    variable: str
    label: str
    key: str
    comparison: str
    value: Expression
    kind: str
    entity: str = "node"
    timing: Timing = Timing.WRITTEN


@dataclass(frozen=True, slots=True)
class IndexArea(FallibleStep):
    """Finds the entities whose point ``key`` may lie in an area. A later filter tests exactly.

    If ``shape`` is ``distance``, ``values`` are the centre and the radius. If it is ``box``, they
    are the corners.
    """

    variable: str
    label: str
    key: str
    shape: str
    values: tuple[Expression, ...]
    entity: str = "node"
    timing: Timing = Timing.WRITTEN


@dataclass(frozen=True, slots=True)
class IdSeek(FallibleStep):
    """Finds entities by id: ``id(n) = value`` or, with ``many``, ``id(n) IN value``.

    It also serves the same predicates on ``elementId``.
    """

    variable: str
    value: Expression
    many: bool
    entity: str = "node"
    timing: Timing = Timing.WRITTEN


LOOKUPS = (IdSeek, IndexArea, IndexIn, IndexRange, IndexSearch, IndexSeek)


@dataclass(frozen=True, slots=True)
class RelationshipScan(Step):
    """Scans all relationships of ``types``, and binds their end nodes, too.

    ``nodes`` is the number of nodes that the alternative plan would scan, which expands from one
    end. It is 0 if there is no such plan.
    """

    variable: str
    source: str
    target: str
    types: tuple[str, ...]
    direction: Direction
    nodes: float = 0.0


@dataclass(frozen=True, slots=True)
class CountStore(Step):
    """Gives one row with a count that the store maintains, without a scan.

    ``what`` says what is counted: ``node``, ``property`` (the nodes that have the key ``label``),
    ``relationship``, or ``end`` (each relationship twice, but a self-loop once). ``types``
    restricts the relationships, unless it is empty.
    """

    name: str
    what: str
    label: str | None = None
    types: tuple[str, ...] = ()
