"""Builds the parallel plan of a read, which splits its first scan into id ranges (*morsels*).

``MATCH (m:Message)-->(t) RETURN t.name, count(*) AS n ORDER BY n LIMIT 5``::

    Top                          Top
    Aggregation count(*)         Aggregation sum(n)
    Expand                       Gather, by ranges of the nodes :Message
    NodeLabelScan m              Aggregation count(*) AS n
                                 Expand
                                 NodeLabelScan m

Each morsel runs all steps that handle rows independently. It also runs an aggregation if a grouping
key identifies the scanned node, because then no group spans two morsels. If the next step is an
aggregation, a DISTINCT or an ORDER BY with LIMIT, it runs in two phases: in each morsel, and then
over the results of all morsels.

Precondition: the plan only reads, and calls nothing that is random or has an effect. So any step
may run again. This rewrite is not in ``RULES``, since only long-running statements use it.
"""

from collections.abc import Callable
from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import Scan, bound_by, value_below
from rayft.graph.cypher.algebra.effects import ROW_WISE, has_state, is_random, steps, writes
from rayft.graph.cypher.algebra.properties import below_run
from rayft.graph.cypher.plan.walk import split_chain, stacked, steps_of
from rayft.graph.cypher.rules.partial_aggregates import in_two_steps
from rayft.graph.cypher.rules.reversed_patterns import as_expansion, node_scan
from rayft.graph.cypher.syntax import Binary, Property, Variable
from rayft.graph.storage.schema import NODE, RELATIONSHIP

# A function of (label, key) that says whether a uniqueness constraint covers that property.
IsUnique = Callable[[str, str], bool]
# The columns that identify the scanned node. Each maps to None if it holds the node itself, or else
# to the key of the unique property that it holds.
_Identities = dict[str, str | None]

_SCANS = (p.AllNodesScan, p.NodeLabelScan, p.RelationshipScan)
_LOOKUPS = (p.IndexIn, p.IndexRange, p.IndexSeek)
# The steps allowed below the first scan. Every morsel runs them in full.
_CHEAP = (p.Extend, p.Filter, p.Project, p.Prune, p.Unwind)
# The steps that share no work between their input rows.
_LINEAR: tuple[type, ...] = (*_CHEAP, p.Aggregation, p.Argument, p.Distinct, p.Limit, p.Sort, p.Top)
_LINEAR += (p.Apply, p.Memoize, p.Optional, p.Recall, p.RollUp, p.RowOrder, p.SemiApply)
_LINEAR += (p.Shortlist,)
_LINEAR += (p.AsEntity, p.BuildPath, p.Degree, p.Expand, p.Repeat, p.StepNodes, p.VariableExpand)


def is_pure(plan: p.Plan) -> bool:
    """Whether a plan is read-only and deterministic, so that any process may run or rerun it."""
    return not is_random(plan) and not writes(plan)


def is_row_by_row(plan: p.Plan) -> bool:
    """Whether a plan is a scan followed by row-wise steps, so that its morsels need no merging."""
    leaf, chain = split_chain(plan)
    first = _first_scan(chain) if isinstance(leaf, p.Argument) else None
    if first is None or not isinstance(chain[first], _SCANS) or has_state(plan):
        return False
    return all(map(_is_row_wise, chain[first + 1 :]))


def parallel_plan(plan: p.Plan, is_unique: IsUnique) -> p.Plan:
    """Parallelize a plan that ``is_pure``, by inserting a ``Gather`` wherever possible.

    A UNION is divided only below a step that needs all rows. Otherwise a later branch could not
    fall back to a serial run, since rows have already been returned.
    """
    leaf, chain = split_chain(plan)
    if isinstance(leaf, p.Union):
        needs_all_rows = any(isinstance(step, (p.Aggregation, p.Sort, p.Top)) for step in chain)
        if not needs_all_rows or _is_limited(chain):
            return plan
        branches = tuple(parallel_plan(branch, is_unique) for branch in leaf.parts)
        return stacked(chain, replace(leaf, parts=branches))
    chain = [step for each in chain for step in _anchored(each)]
    first = _first_scan(chain)
    if first is None or not isinstance(leaf, p.Argument):
        return plan
    scan = chain[first]
    end = first + 1
    assert isinstance(scan, Scan)
    entity, label = _scanned(scan)
    identities: _Identities = {scan.variable: None} if entity == NODE else {}
    unique_keys: list[str] = []
    # Extend ``chain[:end]``, the steps that each morsel runs completely.
    while end < len(chain):
        step = chain[end]
        identities_after = _identities(step, identities, lambda key: is_unique(label or "", key))
        if isinstance(step, p.Aggregation) and identities_after:
            # The aggregation groups by the scanned node, so no group spans two morsels. If it does
            # so only by a unique property, the ``Gather`` must check that every node has it.
            keys = identities_after.values()
            unique_keys += [] if None in keys else [*filter(None, keys)][:1]
        elif not _is_row_wise(step):
            break
        identities = identities_after
        end = end + 1
    if _is_limited(chain[end:]):
        return plan
    below = stacked(chain[: first + 1], leaf)
    # A scan restricts itself to the morsel's ids. A lookup needs a filter for that.
    if isinstance(scan, _LOOKUPS):
        below = p.InPart(below, scan.variable, rows=scan.rows)
    is_linear = first == 0 and _is_linear(scan, chain[first + 1 : end])

    def gather(morsel: p.Plan) -> p.Plan:
        return p.Gather(morsel, entity, label, is_linear, tuple(unique_keys), rows=morsel.rows)

    below = stacked(chain[first + 1 : end], below)
    if end == len(chain):
        return gather(below)
    return stacked(chain[end + 1 :], _merged(replace(chain[end], input=below), gather))


def _first_scan(chain: list[p.Step]) -> int | None:
    """Return the position of the first scan or lookup, if it can be split into id ranges."""
    place = next((at for at, step in enumerate(chain) if not isinstance(step, _CHEAP)), None)
    step = None if place is None else chain[place]
    if isinstance(step, _LOOKUPS):
        is_single = place == 0 and isinstance(step, p.IndexSeek) and step.unique
        is_ordered = isinstance(step, p.IndexRange) and step.ordered
        is_fit = step.entity == NODE and not is_single and not is_ordered
        return place if is_fit else None
    return place if isinstance(step, _SCANS) else None


def _scanned(scan: p.Step) -> tuple[str, str | None]:
    """Return the kind of entity that a scan reads, and its label or type (None for all)."""
    if isinstance(scan, p.RelationshipScan):
        return RELATIONSHIP, scan.types[0] if len(scan.types) == 1 else None
    return NODE, scan.label if isinstance(scan, (*_LOOKUPS, p.NodeLabelScan)) else None


def _anchored(step: p.Step) -> tuple[p.Step, ...]:
    """Split a whole-graph ``CountMatches`` into a node scan and a count from the scanned nodes."""
    if not isinstance(step, p.CountMatches) or step.anchored:
        return (step,)
    node, (scan, *rest) = step.pattern.nodes[0], steps_of(step.inner)
    is_first = isinstance(below_run(step.input, p.Prune)[0], p.Argument)
    if not is_first or not isinstance(scan, p.RelationshipScan) or scan.source != node:
        return (step,)
    labels = [label for name, label in step.pattern.labels if name == node]
    inner = stacked(rest, as_expansion(scan))
    return node_scan(scan, node, labels), replace(step, anchored=True, inner=inner)


def _is_row_wise(step: p.Plan) -> bool:
    return type(step) in ROW_WISE and not isinstance(step, p.Sort)


def _is_limited(above: list[p.Step]) -> bool:
    """Whether a LIMIT in ``above`` can stop its input early: no sort or aggregation precedes it."""
    ends = (kind for kind in map(type, above) if kind in (p.Aggregation, p.Limit, p.Sort, p.Top))
    return next(ends, None) is p.Limit


def _is_linear(scan: p.Plan, chain: list[p.Step]) -> bool:
    """Whether splitting a scan and its steps into morsels leaves the total work no larger.

    That is false for a bare scan or a scan for one property value, which the store may answer
    without reading each node.
    """
    if not isinstance(scan, _SCANS):
        return False
    if not isinstance(scan, p.RelationshipScan) and scan.equal is not None:
        return False
    nodes = [node for step in chain for node in steps(replace(step, input=p.Argument()))]
    if all(isinstance(node, (p.Argument, p.Project, p.Prune)) for node in nodes):
        return False
    if any(isinstance(node, (p.Repeat, p.VariableExpand)) and node.reach for node in nodes):
        return False
    return all(isinstance(node, _LINEAR) for node in nodes)


def _identities(step: p.Plan, known: _Identities, is_unique: Callable[[str], bool]) -> _Identities:
    """Return the columns that identify the scanned node after a step, given those before it."""
    identities: _Identities = {}
    for name in sorted(bound_by(step).union(known)):
        match value_below(step, Variable(name)):
            case Variable(source) if source in known:
                identities[name] = known[source]
            # A unique property of a column that holds the node itself, and so maps to None.
            case Property(Variable(source), key) if known.get(source, "") is None and is_unique(
                key
            ):
                identities[name] = key
    return identities


def _merged(step: p.Step, gather: Callable[[p.Plan], p.Plan]) -> p.Plan:
    """Put ``gather`` below a step that needs all rows. The morsels pre-reduce them if possible."""
    if isinstance(step, p.Aggregation):
        return in_two_steps(step, gather)
    if isinstance(step, p.Distinct):
        return replace(step, input=gather(step))
    if isinstance(step, p.Top):
        limit = step.limit if step.skip is None else Binary("+", step.skip, step.limit)
        return replace(step, input=gather(replace(step, limit=limit, skip=None)))
    return replace(step, input=gather(step.input))
