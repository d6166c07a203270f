"""The pattern graph: nodes, edges and predicates of one MATCH, before an order is chosen."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from rayft.graph.cypher.plan import EDGE, FROM, STEP, STEP_COLUMNS, WALKED, WEIGHT
from rayft.graph.cypher.planner.labels import label_test, named_by
from rayft.graph.cypher.syntax import (
    Binary,
    Direction,
    DynamicLabels,
    Expression,
    HasLabels,
    Lambda,
    Literal,
    MapLiteral,
    MatchesLabels,
    NodePattern,
    PathMode,
    PathPattern,
    PathSearch,
    PathSelector,
    Property,
    QuantifiedPath,
    RelationshipPattern,
    Variable,
)
from rayft.graph.cypher.syntax.label_logic import allowed_types
from rayft.graph.cypher.syntax.trees import PATTERNS
from rayft.graph.cypher.syntax.variables import (
    all_of,
    descendants,
    free_variables,
    has_pattern,
    rename_variables,
)

__all__ = [
    "Edge",
    "PatternGraph",
    "Predicate",
    "asks_of_step",
    "flipped",
    "join_key",
    "judged_by_steps",
    "named_types",
    "narrows",
    "node_tests",
    "step_test",
]

_FLIPPED = {
    Direction.OUT: Direction.IN,
    Direction.IN: Direction.OUT,
    Direction.BOTH: Direction.BOTH,
}


def flipped(direction: Direction) -> Direction:
    return _FLIPPED[direction]


@dataclass
class Edge:
    """A relationship of the pattern graph. ``many``: variable length."""

    variable: str
    left: str
    right: str
    types: tuple[str, ...]
    direction: Direction
    hops: tuple[int | None, int | None] | None
    # What each step of several must satisfy; see ``plan.searches``.
    test: Expression | None = None
    search: PathSearch | None = None
    path: str | None = None
    # What is repeated, if it is more than a relationship whose steps a test can judge.
    group: QuantifiedPath | None = None
    selector: PathSelector | None = None
    mode: PathMode | None = None
    pair_test: Expression | None = None  # see ``plan.VariableExpand``
    clause: int = 0  # only relationships of one MATCH must differ

    @property
    def parts(self) -> tuple[str, str, str]:
        """The variables of the edge's left node, of the edge itself, and of its right node."""
        return self.left, self.variable, self.right

    @property
    def many(self) -> bool:
        return self.hops is not None

    @property
    def minimum(self) -> int:
        if self.hops is None or self.hops[0] is None:
            return 1
        return self.hops[0]

    @property
    def maximum(self) -> int | None:
        return 1 if self.hops is None else self.hops[1]

    @property
    def totals(self) -> tuple[str, ...]:
        """The variable that takes the weight of a path, if there is one."""
        total = None if self.search is None else self.search.total
        return () if total is None else (total,)

    @property
    def lists(self) -> tuple[str, ...]:
        """Variables of a repeated path, which are lists outside of it."""
        if self.group is None:
            return ()
        path = self.group.path
        names = [node.variable for node in path.nodes] + [s.variable for s in path.singles]
        return tuple(dict.fromkeys(name for name in names if name is not None))

    @property
    def weight(self) -> Expression | None:
        """The weight of a step, in terms of ``plan.searches``."""
        weight = None if self.search is None else self.search.weight
        return None if weight is None else _applied(weight)

    @property
    def needs(self) -> frozenset[str]:
        """What must be bound before this edge is followed, beside an end."""
        if self.group is not None:
            return free_variables(self.group) - frozenset(self.lists)
        if self.test is None and self.search is None:
            return frozenset()
        return free_variables((self.test, self.weight)) - frozenset(STEP_COLUMNS)

    @property
    def forwards(self) -> bool:
        """Whether the edge must be walked from left to right, as its test reads the path so far."""
        return self.test is not None and bool(free_variables(self.test) & {WALKED, WEIGHT})

    @property
    def searched(self) -> bool:
        """Whether some paths are wanted and not all."""
        return self.search is not None or self.selector is not None

    @property
    def one_ended(self) -> bool:
        """Whether a search may go out from one end to all nodes."""
        if self.selector is None:
            return True
        # The k-th shortest path must be looked for between two nodes.
        return self.selector.count == Literal(1) and self.minimum <= 1

    @property
    def every(self) -> bool:
        """Whether all paths that are as good as the best are wanted."""
        if self.selector is not None:
            return self.selector.groups
        return self.search is not None and self.search.kind in ("all", "all lightest")

    def overlaps(self, other: Edge) -> bool:
        """Whether one relationship could match both, and must not."""
        if self.mode is PathMode.WALK or self.clause != other.clause:
            return False
        return not self.types or not other.types or bool(set(self.types) & set(other.types))


def _applied(function: Lambda) -> Expression:
    """The body, with the columns of a step for its variables."""
    names = dict(zip(function.variables, STEP_COLUMNS, strict=False))
    body: Expression = rename_variables(function.body, names)
    return body


def step_test(
    pattern: RelationshipPattern, typed: bool, around: PathPattern | None = None
) -> Expression | None:
    """What a relationship pattern of several hops asks of each of its steps.

    ``typed``: the types that may be walked say all of the pattern's type expression. ``around``:
    the quantified path that the relationship stands in.
    """
    tests: list[Expression] = []
    names: dict[str, str] = {}
    if around is not None:
        for node, column in zip(around.nodes, (FROM, STEP), strict=True):
            tests += node_tests(node, column)
            if node.variable is not None:
                names[node.variable] = column
        tests += [] if around.where is None else [around.where]
    if pattern.variable is not None:
        names[pattern.variable] = EDGE
    if pattern.test is not None and not typed:
        tests.append(MatchesLabels(Variable(EDGE), pattern.test))
    if isinstance(pattern.properties, MapLiteral):
        for key, value in pattern.properties.items:
            tests.append(Binary("=", Property(Variable(EDGE), key), value))
    if pattern.where is not None:
        tests.append(pattern.where)
    if pattern.filter is not None:
        tests.append(_applied(pattern.filter))
    test = all_of(tests)
    return rename_variables(test, names) if names else test


def node_tests(node: NodePattern, column: str) -> Iterator[Expression]:
    """What a node pattern asks of the node in a column."""
    if node.labels:
        yield HasLabels(Variable(column), node.labels)
    if node.test is not None:
        yield MatchesLabels(Variable(column), node.test)
    if isinstance(node.properties, MapLiteral):
        for key, value in node.properties.items:
            yield Binary("=", Property(Variable(column), key), value)
    if node.where is not None:
        yield node.where


def judged_by_steps(path: PathPattern) -> bool:
    """Whether one step can tell whether it belongs to a quantified path: one relationship long,
    with different nodes, and without patterns in its predicates."""
    if len(path.relationships) != 1 or has_pattern(path):
        return False
    first, last = path.nodes
    return first.variable is None or first.variable != last.variable


def asks_of_step(test: Expression) -> bool:
    """Whether a pattern or subquery in the test of a step is about the step itself."""
    found = [node for node in descendants(test) if isinstance(node, PATTERNS)]
    return bool(free_variables(tuple(found)) & set(STEP_COLUMNS))


def narrows(predicate: Expression, edges: list[Edge]) -> bool:
    """Whether the predicate only names types of a relationship, which then walks no others."""
    named = label_test(predicate)
    if named is None:
        return False
    variable, test = named
    edge = next((e for e in edges if e.variable == variable), None)
    allowed, exact = allowed_types(test)
    if edge is None or edge.many or edge.searched or not allowed:
        return False
    types = tuple(name for name in allowed if not edge.types or name in edge.types)
    edge.types = types or edge.types
    return exact and bool(types)


def named_types(edge: Edge, tests: list[Expression], bound: set[str]) -> DynamicLabels | None:
    """The types that a test allows by a value of the ``bound`` variables, if the edge has none."""
    subject = Variable(edge.variable)
    for test in () if edge.types else tests:
        found = named_by(test, subject)
        if found is not None and free_variables(found) <= bound:
            return found
    return None


def join_key(
    test: Expression, bound: set[str], alone: set[str]
) -> tuple[Expression, Expression] | None:
    """(left, right) if a predicate is an equality between what is bound and some of ``alone``."""
    if not (isinstance(test, Binary) and test.operator == "=") or has_pattern(test):
        return None
    for left, right in ((test.left, test.right), (test.right, test.left)):
        left_free, right_free = free_variables(left), free_variables(right)
        if left_free and left_free <= bound and right_free and right_free <= alone:
            return left, right
    return None


@dataclass
class Predicate:
    expression: Expression
    variables: frozenset[str]
    # Edges whose steps are tested by it already: see ``step_predicates.py``.
    tested: set[str] = field(default_factory=set)


@dataclass
class PatternGraph:
    nodes: list[str] = field(default_factory=list)
    labels: dict[str, set[str]] = field(default_factory=dict)
    edges: list[Edge] = field(default_factory=list)
    paths: list[tuple[str, tuple[str, ...], tuple[str, ...]]] = field(default_factory=list)
    # Lists of the nodes at which the steps of a path begin and end: path, name, name.
    lists: list[tuple[str, str | None, str | None]] = field(default_factory=list)
    acyclic: set[str] = field(default_factory=set)  # paths
    predicates: list[Predicate] = field(default_factory=list)

    def about(self, name: str) -> list[Expression]:
        """The predicates that mention a variable."""
        return [each.expression for each in self.predicates if name in each.variables]

    def component(self, names: Iterable[str]) -> set[str]:
        """The nodes and edges that are connected with one of ``names``, and these themselves."""
        touching: dict[str, list[str]] = {}
        for edge in self.edges:
            for name in edge.parts:
                touching.setdefault(name, []).extend(edge.parts)
        found: set[str] = set()
        stack = list(names)
        while stack:
            name = stack.pop()
            found.add(name)
            stack += touching.pop(name, ())
        return found

    def join_keys(self, bound: set[str], names: set[str]) -> list[Predicate]:
        """The equalities between what is bound and ``names``."""
        linking = [p for p in self.predicates if len(p.variables) > 1 and p.variables & names]
        return [p for p in linking if join_key(p.expression, bound, names) is not None]

    def split_off(self, names: set[str]) -> PatternGraph:
        """Remove the edges among ``names`` and the predicates on these alone, as a graph.

        Predicates with patterns stay: they are expensive, and fewer rows may be left for them.
        """
        own = [p for p in self.predicates if p.variables <= names and not has_pattern(p.expression)]
        part = PatternGraph(
            nodes=[name for name in self.nodes if name in names],
            labels=self.labels,
            edges=[edge for edge in self.edges if edge.variable in names],
            predicates=own,
        )
        self.edges = [edge for edge in self.edges if edge.variable not in names]
        self.discard(p.expression for p in own)
        return part

    def discard(self, answered: Iterable[Expression]) -> None:
        """Remove these very predicates."""
        gone = set(map(id, answered))
        self.predicates = [p for p in self.predicates if id(p.expression) not in gone]
