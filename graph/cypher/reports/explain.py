"""EXPLAIN and PROFILE: a plan as nested maps, in the form that Bolt clients of Neo4j expect.

Each operator is a map with ``operatorType``, ``args``, ``identifiers`` and ``children``. PROFILE
adds ``rows`` and ``time`` (nanoseconds, without the children), and repeats both in ``args`` along
with ``Memory``. An operator that never ran has ``Executed: false`` in ``args``. There are no
``dbHits``, because the store does not count them. The ``Details`` of an operator are Cypher text
(``plan_details.py``).
"""

import re
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import bound_by
from rayft.graph.cypher.operators.profile import Measured, Profile
from rayft.graph.cypher.plan.walk import is_recheck, walk
from rayft.graph.cypher.reports.plan_text import plan_text
from rayft.graph.cypher.syntax.clauses import LOAD_CSV
from rayft.graph.cypher.syntax.literals import shown
from rayft.graph.cypher.syntax.variables import written_name
from rayft.graph.storage.base.nested_values import dotted

if TYPE_CHECKING:
    from rayft.graph.cypher.reports import plan_details
else:
    plan_details = LazyModule("rayft.graph.cypher.reports.plan_details")


_NAMES: dict[type, str] = {
    p.Cartesian: "CartesianProduct",
    p.Expand: "Expand(All)",
    p.ExpandEnds: "Expand(Ends)",
    p.Extend: "Projection",
    p.HashJoin: "ValueHashJoin",
    p.Aggregation: "EagerAggregation",
    p.Project: "Projection",
    p.Repeat: "Repeat(Trail)",
    p.RollUp: "RollUpApply",
    p.SelectPaths: "StatefulShortestPath(Into)",
    p.StepNodes: "Projection",
    p.VariableExpand: "VarLengthExpand(All)",
    p.NodeLabelScan: "NodeByLabelScan",
    p.DynamicLabelScan: "DynamicLabelNodeLookup",
    p.DynamicTypeScan: "DynamicRelationshipTypeLookup",
    p.Update: "SetProperty",
    p.CountStore: "NodeCountFromCountStore",
}
# An operator's details are truncated to this length, so that a plan does not repeat a huge query.
_DETAILS_CHARS_MAX = 2_000
# The maximum depth of the operator tree. Each operator adds two levels (a map and a list), and a
# value for a client may have at most 128 levels. The table in ``string-representation`` still shows
# the whole tree.
_NESTING_MAX = 56
# Matches a literal that ``normalise`` turned into a parameter. Clients cannot use such names.
_LIFTED = re.compile(r"\$( \d+)")


def describe(
    plan: p.Plan,
    fields_: tuple[str, ...],
    literals: Mapping[str, Any],
    profile: Profile | None = None,
) -> dict[str, Any]:
    """Describe a plan as nested maps, with the measurements of ``profile`` if it is given.

    ``literals`` maps each parameter that replaced a literal to that literal's value.
    """
    plan = (profile and profile.plan) or plan
    is_divided = any(isinstance(node, p.Gather) for node in walk(plan))
    below = _operators(plan, partial(_operator, literals=literals), profile)
    arguments = {
        "Details": ", ".join(fields_),
        "planner": "COST",
        "planner-impl": "GREEDY",
        "runtime": "PARALLEL" if is_divided else "BATCHED",
        "version": "5",
        "EstimatedRows": _rounded(plan.rows),
    }
    top: dict[str, Any] = {
        "operatorType": "ProduceResults",
        "args": arguments,
        "identifiers": list(fields_),
        "children": [below],
    }
    if profile is not None:
        top["rows"] = arguments["Rows"] = below["rows"] if fields_ else 0
    arguments["string-representation"] = plan_text(top)
    _flatten(top, _NESTING_MAX)
    return top


def outline(plan: p.Plan) -> str:
    """Format a plan with one line per operator, showing names but no values.

    An operator's inputs are listed below it, and all inputs but the first are indented.
    """
    lines = []
    stack = [(_operators(plan, _outlined, None), 0)]
    while stack:
        node, depth = stack.pop()
        lines.append("  " * depth + node["line"])
        stack.extend((child, depth + bool(at)) for at, child in enumerate(node["children"]))
    return "\n".join(lines)


def _outlined(node: p.Plan) -> dict[str, Any]:
    """Describe one operator for ``outline``: a line with its name, and its labels or types."""
    names = ""
    if isinstance(node, (p.Expand, p.VariableExpand, p.ShortestPath)):
        names = plan_details.arrow(node.types, node.direction)
    elif isinstance(node, (p.IndexRange, p.IndexSeek)):
        names = f":{node.label}({dotted(', '.join(node.keys))})"
    elif isinstance(node, (p.IndexArea, p.IndexIn, p.IndexSearch)):
        names = f":{node.label}({dotted(node.key)})"
    elif isinstance(node, p.NodeLabelScan):
        names = f":{node.label}"
    elif isinstance(node, p.RelationshipScan):
        names = "|".join(f":{name}" for name in node.types)
    elif isinstance(node, p.ProcedureCall) and node.name != LOAD_CSV:
        names = node.name
    return {"line": f"{_name(node)} {names}".rstrip(), "children": []}


def _operators(
    plan: p.Plan, map_of: Callable[[p.Plan], dict[str, Any]], profile: Profile | None
) -> dict[str, Any]:
    """Convert each operator with ``map_of``. A plan that was cut into stages becomes one tree."""
    numbers = {id(node): number for number, node in enumerate(walk(plan))}
    top: list[dict[str, Any]] = []
    # Each entry has a node, the stages before the node's stage, and its parent's list of children.
    stack: list[tuple[p.Plan, tuple[p.Plan, ...], list[dict[str, Any]]]] = [(plan, (), top)]
    while stack:
        node, earlier, siblings = stack.pop()
        measured = Measured()
        has_run = False
        # These steps are not shown. Their measurements are added to the step below them.
        while isinstance(node, (p.Prune, p.Stages, p.PreviousStage)):
            has_run |= _add(measured, profile, numbers[id(node)])
            if isinstance(node, p.Prune):
                node = node.input
            else:
                # ``Stages`` stands for its last stage, and ``PreviousStage`` for the one before its
                # own.
                stages = node.parts if isinstance(node, p.Stages) else earlier
                node, earlier = stages[-1], stages[:-1]
        has_run |= _add(measured, profile, numbers[id(node)])
        described = map_of(node)
        if profile is not None:
            _show_measured(described, measured, profile)
            if not has_run:
                described["args"]["Executed"] = False
            if numbers[id(node)] in profile.morsels:
                _show_morsels(described["args"], profile.morsels[numbers[id(node)]])
        siblings.append(described)
        stack.extend((each, earlier, described["children"]) for each in p.children(node)[::-1])
    return top[0]


def _operator(node: p.Plan, literals: Mapping[str, Any]) -> dict[str, Any]:
    """Describe one operator as a map, without its children."""
    arguments: dict[str, Any] = {"EstimatedRows": _rounded(node.rows)}
    text = _LIFTED.sub(
        lambda match: shown(literals[match[1]]) if match[1] in literals else match[0],
        plan_details.details(node),
    )
    if text:
        arguments["Details"] = text[:_DETAILS_CHARS_MAX]
    return {
        "operatorType": _name(node),
        "args": arguments,
        "identifiers": _identifiers(node),
        "children": [],
    }


def _flatten(node: dict[str, Any], levels: int) -> None:
    """Limit a tree's depth to ``levels``. Deeper operators become siblings, in preorder."""
    if levels > 1:
        for child in node["children"]:
            _flatten(child, levels - 1)
        return
    stack, node["children"] = node["children"][::-1], []
    while stack:
        below = stack.pop()
        stack.extend(reversed(below["children"]))
        node["children"].append({**below, "children": []})


def _rounded(rows: float) -> float:
    """Round an estimate of rows to three digits, so that a small one does not become 0."""
    return round(rows, 3) if rows >= 1 else float(f"{rows:.3g}")


def _add(measured: Measured, profile: Profile | None, number: int) -> bool:
    """Add the measurements of operator ``number`` to ``measured``. Return whether it has run."""
    own_measurements = profile.operators.get(number) if profile is not None else None
    if own_measurements is not None:
        measured.rows = own_measurements.rows
        measured.seconds += own_measurements.seconds
        measured.peak_bytes += own_measurements.peak_bytes
        measured.spilled_bytes += own_measurements.spilled_bytes
    return own_measurements is not None


def _show_measured(node: dict[str, Any], measured: Measured, profile: Profile) -> None:
    arguments = node["args"]
    node["rows"] = arguments["Rows"] = measured.rows
    arguments["Memory"] = measured.peak_bytes
    if measured.spilled_bytes:
        arguments["Spilled"] = measured.spilled_bytes
    if profile.timed:
        node["time"] = arguments["Time"] = int(measured.seconds * 1e9)


def _show_morsels(arguments: dict[str, Any], seconds: dict[str, list[float]]) -> None:
    """Report how many morsels each worker ran, and its CPU time in nanoseconds."""
    workers = {
        worker or "statement": {"Parts": len(own), "Time": int(sum(own) * 1e9)}
        for worker, own in sorted(seconds.items())
    }
    arguments["Parts"], arguments["Workers"] = sum(map(len, seconds.values())), workers
    shares = ", ".join(f"{worker}: {each['Parts']}" for worker, each in workers.items())
    arguments["Details"] = f"{arguments['Parts']} parts {arguments['Details']} ({shares})"


def _name(node: p.Plan) -> str:
    """Return an operator's name in EXPLAIN, which may depend on the node's fields."""
    if is_recheck(node):
        return "Recheck"
    if isinstance(node, p.Expand) and node.into:
        return "Expand(Into)"
    if isinstance(node, p.Top) and node.presorted:
        return "PartialTop"
    if isinstance(node, p.VariableExpand) and node.only_shortest:
        return "ShortestPath"
    if isinstance(node, p.VariableExpand) and node.reach:
        return "VarLengthExpand(Pruning)"
    if isinstance(node, p.Repeat) and node.reach:
        return "Repeat(Pruning)"
    if isinstance(node, plan_details.INDEXED):
        unique = "Unique" if isinstance(node, p.IndexSeek) and node.unique else ""
        return f"{node.entity.capitalize()}{unique}{type(node).__name__}"
    if isinstance(node, p.AccessUnion):
        return f"{node.entity.capitalize()}Union"
    if isinstance(node, p.IdSeek):
        return f"{node.entity.capitalize()}ByIdSeek"
    if isinstance(node, p.CountStore) and node.what in ("relationship", "end"):
        return "RelationshipCountFromCountStore"
    if isinstance(node, p.ProcedureCall) and node.name == LOAD_CSV:
        return "LoadCSV"
    if isinstance(node, p.Delete) and node.detach:
        return "DetachDelete"
    if isinstance(node, p.Apply) and node.unit:
        return "SubqueryForeach"
    return _NAMES.get(type(node), type(node).__name__)


def _identifiers(node: p.Plan) -> list[str]:
    """The variables that a plan node binds, excluding internal columns."""
    names = dict.fromkeys(map(written_name, sorted(bound_by(node))))
    return [name for name in names if not name.startswith(p.HIDDEN)]
