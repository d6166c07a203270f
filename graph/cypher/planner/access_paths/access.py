"""Chooses the access path for one pattern variable: a lookup by id or index, or a scan.

The path with the fewest estimated rows wins. A predicate that the path answers exactly is
*consumed*. If the path may return extra rows, as for ``elementId``, the predicate stays as a
filter.

``n:A|B`` becomes the union of the best access paths for ``A`` and for ``B``. The same holds for
``[r:A|B]`` with an index on each type, and for an OR of predicates (``disjunctions.py``). The
labels of ``n:$(names)`` and ``name IN labels(n)`` are resolved at run time.
"""

from collections.abc import Iterator, Set
from dataclasses import replace
from functools import partial
from operator import attrgetter

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.planner.access_paths.conditions import Conditions
from rayft.graph.cypher.planner.access_paths.disjunctions import union_of, with_disjunctions
from rayft.graph.cypher.planner.access_paths.indexes import IN_ROWS, AccessPath, index_paths
from rayft.graph.cypher.planner.access_paths.predicates import members_of
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.planner.labels import label_share, label_test, labels_in, named_by
from rayft.graph.cypher.planner.matching.estimates import Estimates
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, PatternGraph, named_types
from rayft.graph.cypher.syntax.dataclass_fields import with_fields
from rayft.graph.cypher.syntax.kinds import RELATIONSHIP
from rayft.graph.cypher.syntax.label_logic import alternatives, names_of
from rayft.graph.cypher.syntax.variables import free_variables, has_pattern
from rayft.graph.storage.base.nested_values import is_path

# The maximum number of alternative labels or types in a union. With more, the union is no better
# than a scan of all nodes with a filter.
_ALTERNATIVES_MAX = 16  # tuning only; tests vary it from 1 to 4
_ROWS = attrgetter("rows")
_BY_LABEL = (p.IndexArea, p.IndexIn, p.IndexRange, p.IndexSearch, p.IndexSeek, p.NodeLabelScan)


def node_access(wanted: Conditions, labels: Set[str], statistics: Statistics) -> AccessPath:
    """The access path with the fewest expected rows to a node that has ``labels``."""
    paths = [_by_labels(wanted, labels, statistics)]
    for test in wanted.tests:
        if not isinstance(test, s.HasLabels):
            paths += *_dynamic(wanted, test, statistics), *_any_label(wanted, test, statistics)

    def branch(tests: list[s.Expression]) -> AccessPath:
        """Return the access path for the predicates ``tests`` of one branch of an OR."""
        named = {*labels, *labels_in(tests, wanted.variable)}
        return node_access(wanted.given(tests), named, statistics)

    best = min(paths, key=_ROWS)
    return with_disjunctions(wanted, best, branch) or best


def _by_labels(wanted: Conditions, labels: Set[str], statistics: Statistics) -> AccessPath:
    """Return the cheapest of the lookups by id, and of the indexes and scans of ``labels``."""
    variable = wanted.variable
    paths = [*_by_id(wanted)]
    scans = []
    for label in sorted(labels):
        label_test_alone = s.HasLabels(s.Variable(variable), (label,))
        tests = tuple(test for test in wanted.tests if test == label_test_alone)
        lookups = index_paths(wanted, label, statistics)
        paths += [with_fields(path, {"consumed": path.consumed + tests}) for path in lookups]
        scan = p.NodeLabelScan(p.Argument(), variable, label)
        scans.append(AccessPath(variable, float(statistics.label_count(label)), False, tests, scan))
    if not paths and not scans:
        everything = p.AllNodesScan(p.Argument(), variable)
        return AccessPath(variable, statistics.nodes, False, (), everything)
    # An empty label counts as one row, because the statement itself may add nodes to it.
    return min(paths + scans, key=lambda path: path.rows if path.seek else max(path.rows, 1.0))


def relationship_access(
    edge: Edge, bound: Set[str], statistics: Statistics, tests: list[s.Expression]
) -> AccessPath | None:
    """The best access path to an edge's relationships by id, index or dynamic type, if any."""
    if edge.many or edge.search or edge.left == edge.right or not tests:
        return None
    wanted = Conditions(edge.variable, tests, bound, RELATIONSHIP)
    paths = [*_by_id(wanted)]
    if 0 < len(edge.types) <= _ALTERNATIVES_MAX:
        ways = [[*index_paths(wanted, name, statistics)] for name in dict.fromkeys(edge.types)]
        if all(ways):
            parts = [min(each, key=_ROWS) for each in ways]
            paths.append(union_of(parts) if len(parts) > 1 else parts[0])
    # If an end node is bound, expanding it by type is faster than a scan.
    is_apart = bound.isdisjoint(edge.ends)
    if not paths and is_apart and (named := named_types(edge, tests, bound)) is not None:
        scan = p.DynamicTypeScan(p.Argument(), edge.variable, named.names, named.every)
        rows = max(statistics.relationships * label_share(named, statistics), IN_ROWS)
        paths.append(AccessPath(edge.variable, rows, True, (), scan, RELATIONSHIP))
    branch = partial(relationship_access, edge, bound, statistics)
    return with_disjunctions(wanted, min(paths, key=_ROWS, default=None), branch)


def either_end(
    edge: Edge, graph: PatternGraph, bound: Set[str], estimates: Estimates
) -> AccessPath | None:
    """The access path to a relationship for an OR over its ends: ``a.id = 1 OR b.id = 1``."""
    name = edge.variable
    ends = edge.ends
    tests = [each.expression for each in graph.predicates if each.variables.issuperset(ends)]
    if edge.many or edge.searched or ends[0] == ends[1] or not bound.isdisjoint(ends) or not tests:
        return None

    def from_end(end: str, given: list[s.Expression]) -> AccessPath:
        start = node_access(Conditions(end, given, bound), graph.labels[end], estimates.statistics)
        rows = start.rows * estimates.fan_out(edge, end)
        nodes = start.on(p.Argument())
        step = p.Expand(nodes, end, name, None, edge.types, edge.direction_from(end), rows=rows)
        return AccessPath(name, rows, start.seek, (), p.Distinct(step, (name,)), RELATIONSHIP)

    def branch(given: list[s.Expression]) -> AccessPath:
        return min((from_end(end, given) for end in ends), key=lambda way: (not way.seek, way.rows))

    return with_disjunctions(Conditions(name, tests, bound), None, branch)


def _by_id(wanted: Conditions) -> Iterator[AccessPath]:
    """Yield lookups by id for ``=`` and ``IN`` tests on ``id(n)``, ``elementId(n)`` or ``n``."""
    for subject, key, operator, value, test in wanted.comparisons:
        if key is not None or operator not in ("=", "IN"):
            continue
        variable = s.Variable(wanted.variable)
        entity = wanted.entity
        many = operator == "IN"
        is_id = subject == call("id", variable)
        rows = IN_ROWS if many else 1.0 if subject == variable else 0.9
        # For ``n = x`` or ``n IN list``, look up the ids of the values that are entities of this
        # kind.
        if subject == variable:
            member = s.Variable(f"{p.HIDDEN}member")
            is_entity = s.IsTyped(member, s.ValueType((s.TypeName(entity.upper()),)), False)
            source = members_of(value) if many else s.ListLiteral((value,))
            value = s.ListComprehension(member.name, source, is_entity, call("id", member))
            many = True
        elif not is_id and subject != call("elementid", variable):
            continue
        seek = p.IdSeek(p.Argument(), variable.name, value, many, entity)
        consumed, implied = ((test,), ()) if is_id and not many else ((), (test,))
        yield AccessPath(variable.name, rows, True, consumed, seek, entity, implied)


def _any_label(wanted: Conditions, test: s.Expression, counts: Statistics) -> Iterator[AccessPath]:
    """Yield a union of access paths for alternative labels, such as ``n:A|(B&C)``."""
    tested = label_test(test)
    # ``tested`` is the pair of a variable and the label expression on it.
    if tested is None or tested[0] != wanted.variable or has_pattern(test):
        return
    if not 2 <= len(sets := alternatives(tested[1]) or ()) <= _ALTERNATIVES_MAX:
        return
    parts = [min((_by_labels(wanted, {a}, counts) for a in each), key=_ROWS) for each in sets]
    if all(isinstance(part.leaf, _BY_LABEL) for part in parts):
        union = union_of(parts)
        consumed = (*union.consumed, test) if names_of(tested[1], "|") else union.consumed
        # If any branch depends on the input row, the union must run for each row, like a lookup.
        yield replace(union, seek=union.seek or union.needs(wanted.known), consumed=consumed)


def _dynamic(wanted: Conditions, test: s.Expression, counts: Statistics) -> Iterator[AccessPath]:
    """Yield a scan by labels that are computed at run time, if ``test`` requires such labels."""
    named = named_by(test, s.Variable(wanted.variable))
    if named is not None and wanted.knows(named):
        equal = tuple(
            (k, each.value) for k, each in reversed(wanted.equal.items()) if not is_path(k)
        )
        scan = p.DynamicLabelScan(p.Argument(), wanted.variable, named.names, named.every, equal)
        # The labels are unknown until run time. If properties are compared, an index is likely.
        rows = counts.nodes * (0.01 if equal else 0.1)
        consumed = (test,) if isinstance(test, s.MatchesLabels) else ()
        yield AccessPath(wanted.variable, rows, bool(free_variables(scan)), consumed, scan)
