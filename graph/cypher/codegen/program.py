"""Generates the Python function that runs a whole plan. This is the entry point of ``codegen``.

A small statement runs faster as one generated function than on the vectorized operators
(``DESIGN.md``). This module maps each kind of plan node to the *producer* that emits its code
(``generator.py``), and adds the code that returns the rows.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, fields
from functools import partial
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra import effects
from rayft.graph.cypher.codegen import (
    aggregation,
    ordering,
    path_methods,
    patterns,
    rows,
    scans,
    subqueries,
    writes,
)
from rayft.graph.cypher.codegen.embedded import embedded
from rayft.graph.cypher.codegen.generator import Enclosing, Generator, Producer, Row
from rayft.graph.cypher.codegen.source import NotGeneratedError
from rayft.graph.cypher.functions.definition import Functions
from rayft.graph.cypher.plan.walk import is_recheck
from rayft.graph.cypher.runtime.procedure import Procedures
from rayft.graph.cypher.syntax import FunctionCall
from rayft.graph.cypher.syntax.trees import all_nodes

if TYPE_CHECKING:
    from rayft.graph.cypher.codegen import kept
else:
    kept = LazyModule("rayft.graph.cypher.codegen.kept")


_PRODUCERS: dict[Any, Any] = {
    **scans.PRODUCERS,
    **patterns.PRODUCERS,
    **path_methods.PRODUCERS,
    **rows.PRODUCERS,
    **aggregation.PRODUCERS,
    **ordering.PRODUCERS,
    **subqueries.PRODUCERS,
    **writes.PRODUCERS,
}

# The fields of each plan node that its producer handles or may safely ignore. A node that has any
# other field set is run by its operator. So a new field cannot make generated code give other
# results than the operators.
_KNOWN_FIELDS: dict[type, str] = {
    p.AccessUnion: "variable parts row entity fallback_label",
    p.Aggregation: "keys aggregates",
    p.AllNodesScan: "variable equal",
    p.Apply: "inner row imports names unit optional writes is_clause is_access_path",
    p.Argument: "",
    p.AsEntity: "variable node",
    p.BoundRelationship: (
        "variable source target source_bound target_bound types direction many minimum maximum"
    ),
    **{kind: " ".join([field.name for field in fields(kind)]) for kind in path_methods.PRODUCERS},
    p.BuildPath: "variable nodes relationships acyclic",
    p.Cartesian: "right",
    # The producer of this node reads only ``inner``, and may ignore the other fields.
    p.CountMatches: " ".join([field.name for field in fields(p.CountMatches)]),
    p.CountStore: "name what label types",
    p.Create: "nodes relationships",
    p.Degree: "source name types direction every",
    p.Delete: "expressions detach",
    p.Distinct: "names",
    p.Expand: "source relationship target types direction into distinct_from names",
    p.ExpandEnds: "source target hops",
    p.Extend: "items",
    p.Filter: "predicate",
    p.HashJoin: "right left_keys right_keys",
    p.IdSeek: "variable value many entity",
    p.IndexIn: "variable label key values entity",
    # The producer reads only ``given`` and ``shape``, which are derived from the other fields.
    # It may ignore ``reducers``.
    p.IndexRange: " ".join([field.name for field in fields(p.IndexRange)]),
    p.IndexSeek: "variable label keys values unique entity",
    p.KeepOrder: "inner row",
    p.Limit: "limit skip exhaust",
    p.Memoize: "inner row keys names equal",
    p.Merge: "match row nodes relationships path on_create on_match bound fast undirected",
    p.NodeLabelScan: "variable label equal",
    p.Optional: "inner row nulls",
    p.Project: "items",
    p.Prune: "names",
    p.Recall: "names",
    p.RollUp: "inner row name mode value",
    p.RowOrder: "",
    p.SemiApply: "inner row negated",
    p.ShortestPath: (
        "source target relationship path types direction minimum maximum bound "
        "every test weight total distinct_from count longest heaviest"
    ),
    p.Sort: "items",
    p.Top: "items limit skip presorted exhaust",
    p.Union: "parts names",
    p.Unwind: "source variable needed",
    p.Update: "items ends_clause",
    p.VariableExpand: (
        "source relationship target types direction minimum maximum into "
        "reverse test distinct_from reach mode length pooled longest end_test cost_limit any_order"
    ),
}


@dataclass(frozen=True, slots=True)
class Program:
    """A generated function, which maps (``FunctionRun``, graph, parameters) to result columns."""

    function: Callable[..., list[list[Any]]]
    text: str
    # Whether the function calls a procedure that may take long, so that the step limit does not
    # bound its running time.
    may_wait: bool
    # Whether operators run a part of the plan (``embedded.py``).
    has_operators: bool


def generate(
    plan: p.Plan, columns: tuple[str, ...], procedures: Procedures, functions: Functions
) -> Program:
    """Generate the function that returns the ``columns`` of a plan's rows.

    Raises:
        NotGeneratedError: the plan can only be run by its operators.
    """
    g = new_generator(plan, procedures, functions)
    lists = [g.assign("[]") for _ in columns]
    with g.rows(plan, Enclosing({})) as row:
        for name, values in zip(columns, lists, strict=True):
            g.line(f"{values}.append({g.boxed(row[name])})")
    g.settle_steps()
    g.line(f"return [{', '.join([f'run.exported({values})' for values in lists])}]")
    return Program(g.function(), g.text, g.may_wait, g.has_operators)


def new_generator(
    plan: p.Plan, procedures: Procedures, functions: Functions, *, is_piece: bool = False
) -> Generator:
    """Create a plan's ``Generator``.

    Raises ``NotGeneratedError`` if the plan calls a function that must not run twice. A piece may
    call users' functions, since the statement keeps their results (``runtime/outside_calls.py``).
    """
    for name in [node.name for node in all_nodes(plan) if isinstance(node, FunctionCall)]:
        # A run that falls back would call these twice, and they may do anything.
        if (name in functions and not is_piece) or name.startswith("apoc.cypher."):
            raise NotGeneratedError(f"the statement calls {name}()")
    return Generator(
        _producer_in_piece if is_piece else _producer_of,
        procedures,
        functions,
        is_piece=is_piece,
        is_read_only=not (is_piece or effects.writes(plan)),
    )


def _without_recheck(
    g: Generator, plan: p.Filter | p.SemiApply, enclosing: Enclosing
) -> AbstractContextManager[Row]:
    """Generate no code for a recheck, which repeats a predicate that was evaluated early.

    The recheck raises the errors that the early evaluation suppressed. Generated code suppresses
    none: it falls back to the operators at the first error.
    """
    return g.rows(plan.input, enclosing)


def _producer_in_piece(plan: p.Plan) -> Producer:
    """Like ``_producer_of``, for a batch of rows of a large write (``pieces.py``)."""
    if isinstance(plan, p.DynamicLabelScan) and plan.every:
        return scans.dynamic_label_scan
    producer = _producer_of(plan)
    if effects.is_repeatable_subquery(plan) or isinstance(plan, p.CountStore):
        return partial(kept.kept_subquery, producer)
    return producer


def _producer_of(plan: p.Plan) -> Producer:
    """Return a node's producer, or ``embedded`` if only its vectorized operator can run it."""
    if type(plan) not in _PRODUCERS:
        return embedded
    if is_recheck(plan):
        return _without_recheck
    known = ["rows", "input", "timing", *_KNOWN_FIELDS[type(plan)].split()]
    if not isinstance(plan, (p.ShortestPath, p.VariableExpand)):
        known.append("remainder")  # it matters only after an error, at which the run falls back
    unknown_fields = [field for field in fields(plan) if field.name not in known]
    if any(getattr(plan, field.name) != field.default for field in unknown_fields):
        return embedded
    producer: Producer = _PRODUCERS[type(plan)]
    return producer
