"""Divides a very large pattern into windows, which the solver plans one after another.

For each step, the solver compares all edges and starts that it sees. It sees only one window, so
its work grows linearly with the pattern. The windows follow the pattern's connections outwards from
the bound variables or the smallest start. So they cause no Cartesian product of connected nodes.
"""

from collections import defaultdict, deque
from collections.abc import Iterable, Mapping, Sequence, Set

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import bound_by, read_for
from rayft.graph.cypher.planner.access_paths.access import node_access
from rayft.graph.cypher.planner.access_paths.conditions import Conditions
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.planner.matching.pattern_graph import PatternGraph
from rayft.graph.supervision import count_work

# A pattern with up to this many nodes and edges is planned as a whole.
_WHOLE_MAX = 64  # tuning only; tests vary it from 2 to 8
# The number of variables that one window binds.
_WINDOW_VARIABLES = 24  # tuning only; tests vary it from 1 to 6
# A predicate on more variables than this is no reason to plan them together.
_LINKED_MAX = 4

_Links = Mapping[str, list[str]]


def in_windows(graph: PatternGraph, bound: Set[str], statistics: Statistics) -> list[PatternGraph]:
    """Divide a pattern. Each part goes into the first window that has all its variables."""
    if len(graph.nodes) + len(graph.edges) <= _WHOLE_MAX:
        return [graph]
    order = _traversal(graph, _starts(graph, bound, statistics))
    # The number of the window that binds each variable.
    numbers = {name: place // _WINDOW_VARIABLES for place, name in enumerate(order)}
    last = max(numbers.values())
    windows = [PatternGraph(labels=graph.labels) for _ in range(last + 1)]

    def place(reads: Iterable[str], binds: Iterable[str | None] = ()) -> PatternGraph:
        """Return the first window that has all of ``reads``, and record that it has ``binds``."""
        known = (numbers.get(name, 0 if name in bound else last) for name in reads)
        number = max(known, default=0)
        numbers.update((name, number) for name in binds if name is not None)
        return windows[number]

    for name in graph.nodes:
        place([name]).nodes.append(name)
    for edge in graph.edges:
        window = place([*edge.parts, *edge.needs], [edge.variable, edge.path, *edge.lists])
        window.edges.append(edge)
        window.nodes += [end for end in dict.fromkeys(edge.ends) if end not in window.nodes]
    for path in graph.paths:
        place(read_for(path, bound_by(path)), bound_by(path)).paths.append(path)
    for lists in graph.lists:
        place(read_for(lists, bound_by(lists)), bound_by(lists)).lists.append(lists)
    for predicate in graph.predicates:
        place(predicate.variables).predicates.append(predicate)
    return windows


def united(graphs: Iterable[PatternGraph], labels: dict[str, set[str]]) -> PatternGraph:
    """Put the parts of several graphs into a new one."""
    whole = PatternGraph(labels=labels)
    for graph in graphs:
        whole.nodes += graph.nodes
        whole.edges += graph.edges
        whole.paths += graph.paths
        whole.lists += graph.lists
        whole.predicates += graph.predicates
    whole.nodes = [*dict.fromkeys(whole.nodes)]
    return whole


def _starts(graph: PatternGraph, bound: Set[str], statistics: Statistics) -> list[str]:
    """The pattern's bound variables, and then its other nodes by the rows of their access paths."""
    tests: dict[str, list[s.Expression]] = defaultdict(list)
    for predicate in graph.predicates:
        for name in predicate.variables:
            tests[name].append(predicate.expression)

    def rows(name: str) -> float:
        count_work()
        return node_access(
            Conditions(name, tests[name], bound), graph.labels[name], statistics
        ).rows

    names = [*graph.nodes, *[edge.variable for edge in graph.edges]]
    free = [name for name in graph.nodes if name not in bound]
    return [name for name in names if name in bound] + sorted(free, key=rows)


def _traversal(graph: PatternGraph, starts: list[str]) -> Iterable[str]:
    """Order the variables: a component breadth first, then those that predicates link to it."""
    # An edge precedes its ends, so that no node is in an earlier window than the edge to it.
    adjacent = _links((edge.variable, *edge.ends) for edge in graph.edges)
    variables = {*graph.nodes, *adjacent}
    small_predicates = [
        each.variables for each in graph.predicates if len(each.variables) <= _LINKED_MAX
    ]
    linked = _links(sorted(names & variables) for names in small_predicates)
    ordered: dict[str, None] = {}
    roots = starts[::-1]
    while roots:
        queue = deque([roots.pop()])
        while queue:
            if (name := queue.popleft()) not in ordered:
                ordered[name] = None
                queue += adjacent.get(name, ())
                roots += linked.get(name, ())
    return ordered


def _links(groups: Iterable[Sequence[str]]) -> _Links:
    """Map each variable to the members of all groups that contain it."""
    links: dict[str, list[str]] = defaultdict(list)
    for group in groups:
        for name in group:
            links[name] += group
    return links
