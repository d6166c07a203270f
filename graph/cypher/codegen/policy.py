"""Decides when to generate a function for a plan, and when to use that function.

A function is generated once the plan has run often enough to pay for that, and only if the planner
expects few rows. Estimates can be wrong, and parameters differ, so each run may take a limited
number of steps; a larger one falls back to the operators. A balance of steps saved and steps wasted
keeps a statement whose runs are mostly large from trying again and again.

These decisions depend on counted work. A generated function returns the same results as the
operators, so the choice only affects speed.

A *step* is one loop iteration of generated code. The *operators* are the vectorized implementation
of the same plan. A plan has one ``Generated``: the engine calls its ``program`` method for each
run, and then ``run`` if that gave a function.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher import plan as p
from rayft.graph.cypher.codegen.run import FallbackError, FunctionRun, NoHubs
from rayft.graph.cypher.codegen.source import NotGeneratedError
from rayft.graph.cypher.functions.definition import Functions
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.cypher.runtime.budget import QueryLimits
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.procedure import Procedures
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.adjacency.hubs import ChargedLists
from rayft.graph.storage.overlay import NeedsRootError
from rayft.graph.storage.reading.interface import GraphReads

if TYPE_CHECKING:
    from rayft.graph.cypher.codegen import program as programs
else:
    programs = LazyModule("rayft.graph.cypher.codegen.program")


# The exceptions that make a generated function fall back to the operators.
GIVEN_UP = (FallbackError, NeedsRootError, GraphError, OverflowError)

# The fixed cost of running the vectorized operators, in steps (loop iterations of generated code).
# A statement costs ``_STATEMENT_STEPS``, plus ``_READ_OPERATOR_STEPS`` for each operator whose type
# has no cost of its own below. Operators that change entities pay for each chunk that their few
# rows touch. ``_BREAK_EVEN_MAX`` caps the sum, which keeps the generated run of a long plan within
# milliseconds.
_STATEMENT_STEPS = 64
_READ_OPERATOR_STEPS = 64
_OPERATOR_STEPS: dict[type, int] = {
    **dict.fromkeys((p.Argument, p.Prune, p.RowOrder), 0),
    p.Create: 256,
    **dict.fromkeys((p.VariableExpand, p.ExpandEnds), 512),
    p.ShortestPath: 1_024,  # the operator runs the same search, and gains only on wide frontiers
    **dict.fromkeys((p.Merge, p.Update), 768),
    p.Delete: 1_024,
}
_BREAK_EVEN_MAX = 2_048  # tuning only; tests vary it from 1 to 64
# A function is generated unless the row estimate exceeds the step limit by this factor. Estimates
# of paths are often far too high, and a run that falls back costs little.
_ESTIMATE_SLACK = 16
_WRITES = (p.Create, p.Merge, p.Update, p.Delete)
# The balance of saved and wasted steps stays within about this multiple of one run's step limit, so
# that old runs are forgotten.
_BALANCE_RUNS = 8
# While the balance is negative, the generated function is skipped, and each run adds this fraction
# of the step limit to the balance. A statement that is always too large thus wastes at most this
# fraction of the limit per run, on average.
_RECOVERY = 1 / 64


@dataclass(frozen=True, slots=True)
class Policy:
    """How an engine chooses between generated functions and operators."""

    # How often a plan runs on the operators before its function is generated, or None for never.
    # Generating takes as long as about ten such runs.
    runs_before: int | None
    # The step limit of a run, as a multiple of the break-even point: the number of steps from which
    # the vectorized operators are faster.
    overrun: int
    # Whether row estimates and the cost of earlier runs affect the choice.
    adaptive: bool


ADAPTIVE = Policy(runs_before=10, overrun=3, adaptive=True)
# Policies that force generated code or the operators, for tests and measurements.
ALWAYS = Policy(runs_before=0, overrun=100, adaptive=False)
NEVER = Policy(runs_before=None, overrun=0, adaptive=False)


class Generated:
    """Holds the generated function of one plan, and tracks whether using it has paid off.

    Threads share it without a lock: a lost update of a counter only shifts the choice a little.
    """

    __slots__ = ("_balance", "_break_even", "_plan", "_program", "_runs", "_tried")

    def __init__(
        self, plan: p.Plan, columns: tuple[str, ...], procedures: Procedures, functions: Functions
    ) -> None:
        self._plan = (plan, columns, procedures, functions)
        self._program: programs.Program | None = None
        # Whether generating has been attempted. It is attempted only once.
        self._tried = False
        self._runs = 0
        # The fixed cost of the plan's operators, in steps.
        self._break_even = 0
        # The steps that the function has saved, minus those that it has wasted.
        self._balance = 0.0

    def program(self, policy: Policy) -> programs.Program | None:
        """Count a run, and return the generated function, or None to use the operators."""
        if policy.runs_before is None:
            return None
        if not self._tried:
            self._runs += 1
            if self._runs <= policy.runs_before:
                return None
            self._tried = True
            self._generate(policy)
        if policy.adaptive and self._balance < 0:
            self._balance += _RECOVERY * policy.overrun * self._break_even
            return None
        return self._program

    @property
    def stands_alone(self) -> bool:
        """Whether a generated function is in use that runs the whole plan without operators."""
        return self._program is not None and self._balance >= 0 and not self._program.has_operators

    def _generate(self, policy: Policy) -> None:
        plan = self._plan[0]
        self._break_even = break_even_steps(plan)
        if (
            policy.adaptive
            and _largest_row_estimate(plan) > _ESTIMATE_SLACK * policy.overrun * self._break_even
        ):
            return
        try:
            self._program = programs.generate(*self._plan)
        except NotGeneratedError, RecursionError:
            return

    def run(
        self,
        policy: Policy,
        graph: GraphReads,
        parameters: Mapping[str, Any],
        limits: QueryLimits,
        new_context: Callable[[], Context],
    ) -> list[list[Any]] | None:
        """Run the generated function; return its columns, or None if it has fallen back.

        Call it only after ``program`` has given a function. ``graph`` is a root or an ``Overlay``.
        After None, the overlay of a statement that writes must be dropped.
        """
        assert self._program is not None
        steps_max = policy.overrun * self._break_even
        run = FunctionRun(graph, limits, steps_max, new_context)
        try:
            run.check_limits()
            with ChargedLists(NoHubs()):
                columns = self._program.function(run, graph, parameters)
        except CorruptionError:  # the operators would read the same corrupt block
            raise
        except GIVEN_UP:
            self._balance = max(self._balance - run.steps, -_BALANCE_RUNS * steps_max)
            return None
        finally:
            run.end()
        # Credit the saved steps unless the balance is at its cap. Always debit a loss.
        if self._balance < _BALANCE_RUNS * steps_max or run.steps > self._break_even:
            self._balance += self._break_even - run.steps
        return columns


def break_even_steps(plan: p.Plan) -> int:
    """Return the fixed cost of running a plan's operators, in steps of generated code."""
    return min(_STATEMENT_STEPS + sum(map(_fixed_steps, walk(plan))), _BREAK_EVEN_MAX)


def _fixed_steps(plan: p.Plan) -> int:
    return _OPERATOR_STEPS.get(type(plan), _READ_OPERATOR_STEPS)


def _largest_row_estimate(plan: p.Plan) -> float:
    """The largest row estimate among the plan nodes that are sure to run to their end."""
    most = 0.0
    stack = [(plan, False)]
    while stack:
        node, may_stop = stack.pop()
        if not may_stop:
            most = max(most, node.rows)
        if (isinstance(node, p.Limit) and node.limit is not None) or (
            isinstance(node, p.Top) and node.presorted > 0
        ):
            may_stop = True
        elif isinstance(node, (p.Sort, p.Top, p.Aggregation, *_WRITES)):
            may_stop = False
        is_exists = isinstance(node, p.SemiApply) or (
            isinstance(node, p.RollUp) and node.mode == "exists"
        )
        # The inner plan of an EXISTS, which follows its input, stops at the first match.
        for place, child in enumerate(p.children(node)):
            stack.append((child, may_stop or (is_exists and place > 0)))
    return most
