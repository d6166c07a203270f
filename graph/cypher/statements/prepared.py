"""Prepared statements: parsed, analysed and planned once, and cached for later runs.

There are three levels of cache:

* exact text -> ``Prepared``;
* text with its literals lifted out -> ``Shape``: tree and analysis, shared by all texts that differ
  in literals only. The few literals that the planner reads are part of this key;
* restrictions, schema and size of the graph -> ``Executable``: the plan and its operators,
  or a few of them for ranges of different sizes (``plan_variants.py``).

All are immutable once made and shared by threads; the caches are bounded.
"""

from __future__ import annotations

import weakref
from collections.abc import Callable, Hashable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.cypher.analysis.analysis import Analysed
from rayft.graph.cypher.binder.literals import LiteralReads
from rayft.graph.cypher.codegen import Generated
from rayft.graph.cypher.compiler import compile_plan
from rayft.graph.cypher.functions.definition import Functions
from rayft.graph.cypher.operators.base import ONE_ROW, Operator
from rayft.graph.cypher.plan import CountStore, Plan
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.cypher.planner.planner import plan_query
from rayft.graph.cypher.planner.probes import (
    Measure,
)
from rayft.graph.cypher.planner.statistics import (
    Counted,
    graph_magnitude,
    noting_counts,
    statistics_of,
)
from rayft.graph.cypher.rules import rewrite_plan
from rayft.graph.cypher.rules.products import multiplies
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.procedure import Procedures
from rayft.graph.cypher.statements.measurements import RunValues
from rayft.graph.cypher.statements.observations import Observations
from rayft.graph.cypher.statements.parallel_execution import ParallelExecution
from rayft.graph.cypher.statements.plan_variants import PlanVariants
from rayft.graph.cypher.syntax import Expression, Mode, Query, SchemaCommand
from rayft.graph.errors import CypherSemanticError
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import Schema
from rayft.graph.storage.store import Root
from rayft.graph.values.vector import Chunk

# The maximum number of plans cached for one statement shape. Each schema and graph size in use
# needs its own: those of all databases, with their committed and speculative roots and open
# transactions.
_EXECUTABLES_MAX = 32
# The maximum number of different access restrictions for which a statement shape caches plans.
_RESTRICTIONS_MAX = 64


@dataclass(frozen=True, slots=True, eq=False, repr=False)
class Executable:
    """A plan for one state of the schema, ready to run."""

    plan: Plan
    operator: Operator
    fields: tuple[str, ...]
    # Whether the plan has a Cartesian product of unconnected parts (``remarks.py``).
    multiplies: bool = False
    # The plan as a generated Python function, for small runs. None for one of the pieces into which
    # CALL { } IN TRANSACTIONS splits a statement.
    generated: Generated | None = None
    # Chooses between serial and parallel runs. Also None for such a piece.
    parallel: ParallelExecution | None = None


@dataclass(slots=True, eq=False, repr=False)
class _Plans:
    """The cached plans of one statement, for all users with the same access restrictions."""

    # The key is the graph's rough size (``graph_magnitude``) and the key of its schema.
    executables: dict[Hashable, PlanVariants[Executable]] = field(default_factory=dict)
    # The last entry that was used, as (schema, rough size, plans). It saves the lookup above.
    latest: tuple[weakref.ref[Schema], Hashable, PlanVariants[Executable]] | None = None
    observations: Observations = field(default_factory=Observations)


def _make_room(cache: dict[Hashable, Any], size_max: int) -> None:
    """Evict the oldest entries of a cache until one more fits within ``size_max``."""
    while len(cache) >= size_max:  # cachetools would need a lock between threads
        cache.pop(next(iter(cache), None), None)  # another thread may have removed it just now


class Shape:
    """A statement whose literals are replaced by parameters, with its cached plans."""

    def __init__(
        self,
        analysed: Analysed,
        procedures: Procedures,
        functions: Functions | None = None,
        text: str = "",
    ) -> None:
        self.analysed = analysed
        # The parsed text, and remarks on it, which ``notifications_of`` checks at each run.
        self.text = text
        self.remarks = analysed.remarks if text else ()
        self.statement = analysed.statement
        self.is_optimized = not isinstance(self.statement, Query) or self.statement.is_optimized
        # The literals that the planner reads. Statements that differ in them have different shapes.
        self.reads: LiteralReads = ()
        # The pieces of a statement with CALL { } IN TRANSACTIONS (``graph.in_transactions``).
        self.pieces: tuple[Shape, ...] = ()
        # Set if the statement calls a procedure that commits in batches. It turns the arguments of
        # a call into the statement to run.
        self.unfold: Callable[[list[Any], Context], tuple[Shape, Any]] | None = None
        self.procedures = procedures
        self.functions = functions or {}
        self._plans = _Plans()
        self._counted: tuple[Counted, ...] = ()  # the label and type counts that the plans use
        # The cache of ``_magnitude``: the version of the graph's counts, and the result for it.
        self._measured: tuple[object, Hashable] = None, None
        # Restricted users have their own plans, because a plan depends on the counts and indexes
        # that its user may see, and EXPLAIN shows them.
        self._restricted_plans: dict[Hashable, _Plans] = {}

    def executable(self, root: GraphReads, values: RunValues | None = None) -> Executable:
        """The plan last used for this schema and graph size, or else a new one for ``values``."""
        return self.variants(root, values).current

    def fitting(self, root: GraphReads, values: RunValues | None) -> Executable:
        """A plan whose estimates fit the values of a run; with None, the generic plan."""
        return self.variants(root, values).fitting(self._plan, root, values)

    def variants(self, root: GraphReads, values: RunValues | None) -> PlanVariants[Executable]:
        """The plans for this schema and graph size. The first one is made for ``values``."""
        if root.restrictions is None:
            plans = self._plans
            stored = root
        else:
            plans = self._plans_for(root.restrictions)
            stored = stored_root(root)
        magnitude = self._magnitude(stored)
        latest = plans.latest
        if latest is not None and latest[0]() is root.schema and latest[1] == magnitude:
            return latest[2]
        plan_variants = plans.executables.get((magnitude, root.schema.key))
        if plan_variants is None:
            plan_variants = PlanVariants(self._plan, root, values, plans.observations)
            _make_room(plans.executables, _EXECUTABLES_MAX)
            # Planning may have added to ``_counted``, which changes the rough size.
            magnitude = graph_magnitude(stored, self._counted)
            plans.executables[magnitude, root.schema.key] = plan_variants
        # A weak reference: an index that was dropped must not live on in a cache of plans.
        plans.latest = (weakref.ref(root.schema), magnitude, plan_variants)
        return plan_variants

    def planned(self, root: GraphReads) -> Executable | None:
        """Return the cached plan for an unrestricted graph, or None. This never plans."""
        if root.restrictions is not None:
            return None
        latest = self._plans.latest
        magnitude = self._magnitude(root)
        if latest is not None and latest[0]() is root.schema and latest[1] == magnitude:
            return latest[2].current
        found = self._plans.executables.get((magnitude, root.schema.key))
        return None if found is None else found.current

    def explained(self, root: GraphReads, values: RunValues) -> Executable:
        """Plan anew for EXPLAIN or PROFILE. A cached plan may show another database's counts."""
        return PlanVariants(self._plan, root, values, self._observations(root)).current

    def _observations(self, root: GraphReads) -> Observations:
        """The selectivities observed for users with the same access restrictions as ``root``."""
        plans = self._plans if root.restrictions is None else self._plans_for(root.restrictions)
        return plans.observations

    def _magnitude(self, root: GraphReads) -> Hashable:
        """The graph's rough size (``graph_magnitude``), cached until a count may have changed."""
        if type(root) is not Root:
            return graph_magnitude(root, self._counted)
        epochs = root.alive.epoch, root.labels_members.epoch, root.topology.epoch
        state = (epochs, root.database, not root.dangling, self._counted)
        cached = self._measured
        if state != cached[0]:
            # ``state[3]`` is ``_counted`` as it was read above. Another thread may replace it.
            cached = state, graph_magnitude(root, state[3])
            # Do not cache the result while this root can still change its counts in place.
            if root.epoch not in epochs:
                self._measured = cached
        return cached[1]

    def _plans_for(self, restrictions: Hashable) -> _Plans:
        plans = self._restricted_plans.get(restrictions)
        if plans is None:
            _make_room(self._restricted_plans, _RESTRICTIONS_MAX)
            plans = self._restricted_plans[restrictions] = _Plans()
        return plans

    def _plan(
        self, root: GraphReads, measure: Measure, observed: Mapping[Expression, float]
    ) -> Executable:
        """Like ``_planned``, but report an overflow of the stack as an error of the query."""
        try:
            return self._planned(root, measure, observed)
        except RecursionError:
            # The parser's depth limit leaves stack for planning, unless the caller's stack is deep.
            raise CypherSemanticError(
                "The query is nested too deeply to be planned: split it with WITH",
                detail="NestedTooDeeply",
            ) from None

    def _planned(
        self, root: GraphReads, measure: Measure, observed: Mapping[Expression, float]
    ) -> Executable:
        """Plan, rewrite and compile the statement. Record in ``_counted`` the counts it used."""
        assert isinstance(self.statement, Query)
        asked: set[Counted] = set()
        statistics = statistics_of(root, measure)
        statistics = noting_counts(statistics, asked)
        statistics = replace(statistics, observed=observed) if observed else statistics
        planned = plan_query(self.statement, statistics, self.procedures)
        plan = rewrite_plan(planned.plan, planned.fields, statistics, self.is_optimized)
        # Track label and type counts for replanning only if the planner had several to compare.
        if len(asked) > 1:
            self._counted = tuple(sorted(asked.union(self._counted)))
        operator = compile_plan(plan, self.procedures, self.functions)
        operator = self._observations(root).watching(plan, operator)
        # Graph Data Science statements get no generated function and no parallel run: they need
        # their own caller, and may write in an aggregation.
        if self.analysed.uses_gds or not self.is_optimized:
            return Executable(plan, operator, planned.fields, multiplies(plan))
        # A restricted user's view counts by scanning, which a generated function cannot interrupt.
        counts_by_scanning = root.restrictions is not None and CountStore in map(type, walk(plan))
        return Executable(
            plan,
            operator,
            planned.fields,
            multiplies(plan),
            None
            if counts_by_scanning
            else Generated(plan, planned.fields, self.procedures, self.functions),
            ParallelExecution(plan, operator),
        )


@dataclass(frozen=True, slots=True)
class Prepared:
    """A statement that can be run with parameters.

    ``kind`` is ``read``, ``write``, ``schema`` or ``show``. ``literals`` are merged into the
    parameters of a run. For a piece of a larger statement, ``argument`` has its input rows, and
    ``held`` says that its output rows stay inside the engine, as vectors. ``text`` is the statement
    as the client wrote it.
    """

    shape: Shape
    kind: str
    fields: tuple[str, ...]
    mode: Mode
    literals: Mapping[str, Any] = field(default_factory=dict)
    argument: Chunk = field(default_factory=lambda: ONE_ROW)
    held: bool = False
    text: str = ""
    # The counter of virtual ids that all pieces of one run share.
    virtual_ids: Iterator[int] | None = None
    # For a part of a write that was split, the operator that runs in place of the plan's.
    operator: Operator | None = None

    @property
    def in_transactions(self) -> bool:
        """Whether the statement commits in batches, and so cannot be part of a transaction."""
        return bool(self.shape.pieces) and self.mode is not Mode.EXPLAIN

    @property
    def is_parallel(self) -> bool:
        """Whether the statement has ``CYPHER runtime=parallel``."""
        return isinstance(self.shape.statement, Query) and self.shape.statement.is_parallel

    @property
    def only_catalog(self) -> bool:
        """Whether the statement changes only the graph projections of Graph Data Science."""
        analysed = self.shape.analysed
        procedures = self.shape.procedures
        return analysed.only_gds_writes and all(
            procedures[name].only_catalog for name in analysed.calls if procedures[name].writes
        )

    @property
    def query_type(self) -> str:
        """Bolt's ``type``: r, w, rw or s."""
        if self.kind == "schema":
            return "s"
        if self.kind == "write":
            return "rw" if self.fields else "w"
        return "r"

    @property
    def schema_command(self) -> SchemaCommand:
        command = self.shape.statement
        assert isinstance(command, SchemaCommand)
        return command
