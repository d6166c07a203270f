"""One run of a generated function: its limit on work, and the conversion of its results.

Work is counted in *steps*. One step is one loop iteration, and other work is charged in proportion.
The function counts down a local variable, and calls ``refill`` when that is used up. ``refill``
checks the deadline, and aborts a run that has turned out to be too large.

A run changes nothing that others see, so it can be aborted at any moment by raising
``FallbackError``. The operators then run the statement from its beginning.

The generated function gets a ``FunctionRun`` as its argument ``run`` (``source.py``). To *fall
back* is to abort in this way. A *piece* is a batch of rows of a large write (``pieces.py``), and a
*hub* is a node with very many relationships.
"""

from collections.abc import Callable, Sized
from itertools import chain
from operator import attrgetter
from typing import Any, cast

from msgspec import Struct

from rayft.graph.cypher.expressions.basic import property_of
from rayft.graph.cypher.runtime.budget import Budget, QueryLimits
from rayft.graph.cypher.runtime.evaluation import Context, large_bytes
from rayft.graph.storage.read_dependencies import ReadDependencies, ReadDependency
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values import Path
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef, Work
from rayft.graph.values.temporal.wide_dates import refuse_wide

# The steps between deadline checks. The interval starts small and doubles, since a single step may
# take long.
FIRST_STEPS = 16
_STEPS_AT_ONCE_MAX = 128
# Allocating this many bytes counts as one step.
_STEP_BYTES = 512
# The steps charged for each budget check by an operator or a function.
_CHECK_STEPS = 8
# A run that takes longer than this falls back. The step limit alone is not enough, because a step
# takes far more than its usual microseconds if stored values are huge.
_SECONDS_MAX = 0.05
# The extra cost in steps, compared with the operators, of reading a whole node or relationship.
_ENTITY_STEPS = 2
# The number of map members whose types can be checked in the time of one step.
_MEMBERS_PER_STEP = 16
# Values of these types are returned to the client without conversion.
_SCALARS = frozenset((type(None), bool, int, float, str, bytes))
_NODES = frozenset((NodeRef,))
_MAPS = frozenset((dict,))
_id_of = attrgetter("id")


class FallbackError(Exception):
    """Aborts a run of generated code that is too large or has met an invalid value.

    The vectorized operators then run the statement from its beginning.
    """


def fall_back() -> Any:
    raise FallbackError


class NoHubs:
    """A budget for ``ChargedLists`` that leaves each copy of a hub's list to the operators."""

    used_bytes = 0

    def keep(self, size_bytes: int, /) -> None:
        raise FallbackError


class _CountingBudget(Budget):
    """The budget for operators that generated code calls, which charges the run's steps."""

    __slots__ = ("_run",)

    def __init__(self, limits: QueryLimits, run: FunctionRun) -> None:
        super().__init__(limits)
        self._run = run

    def check(self) -> None:
        self._run.take_time(_CHECK_STEPS)

    def before_long_step(self) -> None:
        raise FallbackError

    def _count(self, size_bytes: int) -> None:
        self._run.spend(max(size_bytes, 0) // _STEP_BYTES)
        super()._count(size_bytes)


class FunctionRun(Struct, eq=False):
    """The state of one run of a generated function, apart from its local variables."""

    graph: GraphReads  # a root or an ``Overlay``
    _limits: QueryLimits
    _steps_max: int
    # Creates the context lazily, when a function or an operator first needs one.
    _new_context: Callable[[], Context]
    steps: int = FIRST_STEPS  # used or granted so far
    granted_max: int = _STEPS_AT_ONCE_MAX
    execution: object = None  # in a piece, the ``Execution`` of its statement
    # The size of the last grant by ``refill``, which doubles up to ``granted_max``.
    _granted: int = FIRST_STEPS
    _context: Context | None = None
    _work: Work | None = None
    # The time of the first call of ``take_time``.
    _started_at: float | None = None

    def __post_init__(self) -> None:
        if self._limits.memory_bytes_max < self._steps_max * _STEP_BYTES:
            self._steps_max = self._limits.memory_bytes_max // _STEP_BYTES

    @property
    def read_dependencies(self) -> ReadDependencies | None:
        return self._limits.read_dependencies

    def add_read_dependency(self, dependency: ReadDependency) -> None:
        """Record data that a write has relied on, such as the node that a MERGE matched.

        If the transaction's read dependencies exceed its memory limit, the run falls back, and the
        operators raise the error.
        """
        read_dependencies = cast(ReadDependencies, self._limits.read_dependencies)
        read_dependencies.add(dependency)
        if read_dependencies.size_bytes > self._limits.memory_bytes_max:
            raise FallbackError

    @property
    def work(self) -> Work:
        """The work counter that all traversals of nested lists and maps share.

        A very large value exhausts it, and the run then falls back.
        """
        if self._work is None:
            self._work = Work(fall_back)
        return self._work

    def end(self) -> None:
        """Drop the context, to break a reference cycle that would keep ``graph`` in memory."""
        self._context = None

    # limits

    def check_limits(self) -> None:
        """Fall back after a timeout or a termination. The operators then raise the proper error."""
        limits = self._limits
        if limits.deadline_s is not None and limits.clock and limits.clock() > limits.deadline_s:
            raise FallbackError
        if limits.cancelled is not None and limits.cancelled():
            raise FallbackError

    def refill(self, left: int) -> int:
        """Grant the function more steps, after its counter has fallen to ``left``, below zero."""
        self._granted = min(2 * self._granted, self.granted_max)
        self.take_time(self._granted - left)
        return self._granted

    def take_time(self, steps: int) -> None:
        """Count steps, check the deadline, and fall back if the run has taken too long."""
        self.spend(steps)
        self.check_limits()
        clock = self._limits.clock
        if clock is not None:
            if self._started_at is None:
                self._started_at = clock()
            elif clock() - self._started_at > _SECONDS_MAX:
                raise FallbackError

    def spend(self, steps: int) -> None:
        """Count steps taken outside the function's loops, and fall back if there are too many."""
        self.steps += steps
        if self.steps > self._steps_max:
            raise FallbackError

    def expect(self, items: Sized) -> None:
        """Raise ``FallbackError`` now if a loop over all ``items`` would make the run too large."""
        if self.steps + len(items) > self._steps_max:
            raise FallbackError

    def hold(self, value: Any) -> None:
        """Charge the memory of a long string or list that an expression has made."""
        self.budget.charge(large_bytes(value))
        self.budget.check()

    # what functions and operators need

    @property
    def context(self) -> Context:
        """The context for called functions and operators, whose work counts as steps."""
        context = self._context
        if context is None:
            context = self._context = self._new_context()
            budget = _CountingBudget(self._limits, self)
            context.root = self.graph
            context.budget = budget
            context.deadline_check = budget.check
            context.check_deleted = False  # an overlay itself refuses to read what it has deleted
        return context

    @property
    def budget(self) -> Budget:
        return cast(Budget, self.context.budget)

    def property_of(self, value: Any, key: str) -> Any:
        """Evaluate ``value.key``. A context is made only for values that are not nodes."""
        if type(value) is NodeRef:
            return self.graph.node_reader(key)(value.id)
        return None if value is None else property_of(value, key, self.context)

    # the result

    def exported(self, values: list[Any]) -> list[Any]:
        """Convert a result column for the client, replacing references by full entities."""
        types = {*map(type, values)}
        if types <= _SCALARS:
            return values
        if types == _MAPS:
            self.spend(sum(map(len, values)) // _MEMBERS_PER_STEP)
            if _SCALARS.issuperset(map(type, chain.from_iterable(map(dict.values, values)))):
                return values
        if types == _NODES:
            self.spend(_ENTITY_STEPS * len(values))
            return list(map(self.graph.node, map(_id_of, values)))
        return list(map(self._export_value, values))

    def _export_value(self, value: Any) -> Any:
        cls = type(value)
        if cls is NodeRef:
            self.spend(_ENTITY_STEPS)
            return self.graph.node(value.id)
        if cls is dict or cls is list or cls is tuple:
            return self._export_members(value)
        if cls is RelationshipRef:
            self.spend(_ENTITY_STEPS)
            return self.graph.relationship(value.id)
        if cls is PathRef:
            self.spend(_ENTITY_STEPS * (len(value.nodes) + len(value.relationships)))
            nodes = tuple(map(self.graph.node, value.nodes))
            return Path(nodes, tuple(map(self.graph.relationship, value.relationships)))
        if cls not in _SCALARS and (cls is driver.WideDate or cls is driver.DateTime):
            refuse_wide(value, "returned")
        return value

    def _export_members(self, value: Any) -> Any:
        """Convert the members of a list or map for the client."""
        work = self.work
        work.enter(len(value))
        is_map = type(value) is dict
        if not _SCALARS.issuperset(map(type, value.values() if is_map else value)):
            export = self._export_value
            if is_map:
                value = {k: v if type(v) in _SCALARS else export(v) for k, v in value.items()}
            else:
                value = [export(item) for item in value]
        work.level -= 1
        return value
