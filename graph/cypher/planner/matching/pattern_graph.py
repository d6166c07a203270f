"""Builds the *pattern graph* of a MATCH: its nodes, edges and predicates, in no particular order.

Labels and property maps that are written inside the pattern become ordinary predicates.
``patterns.py`` then chooses the order in which the graph is matched.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Set
from dataclasses import dataclass, field, replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.planner.access_paths.conditions import equal_sides
from rayft.graph.cypher.planner.labels import label_test, named_by
from rayft.graph.cypher.syntax.label_logic import allowed_types, joined
from rayft.graph.cypher.syntax.trees import junction_operands
from rayft.graph.cypher.syntax.variables import (
    all_of,
    free_variables,
    has_pattern,
    rename_variables,
)

_FLIPPED = {s.Direction.OUT: s.Direction.IN, s.Direction.IN: s.Direction.OUT}


def flipped(direction: s.Direction) -> s.Direction:
    return _FLIPPED.get(direction, direction)


@dataclass(eq=False)
class Edge:
    """A relationship of the pattern graph. ``many`` says that it has a variable length.

    ``left`` and ``right`` are the variables of its end nodes, in their written order. ``search``,
    ``weight`` and ``path`` belong to a search such as ``shortestPath``: its kind, the cost of one
    hop, and the variable of the path that it builds.
    """

    variable: str
    left: str
    right: str
    types: tuple[str, ...]
    direction: s.Direction
    many: bool = False
    minimum: int = 1
    maximum: int | None = 1
    # The predicate on each step of a variable-length edge; see ``plan.searches``.
    test: s.Expression | None = None
    weight: s.Expression | None = None
    search: s.PathSearch | None = None
    path: str | None = None
    # The repeated subpattern of a quantified path. It is None for a single relationship that
    # ``test`` can check hop by hop.
    group: s.PathPattern | None = None
    lists: tuple[str, ...] = ()  # the variables of ``group``, which are lists outside it
    selector: s.PathSelector | None = None
    mode: s.PathMode | None = None
    pair_test: s.Expression | None = None  # the predicate on consecutive relationships
    clause: int = 0  # the number of its MATCH; relationship uniqueness applies per MATCH

    @property
    def parts(self) -> tuple[str, str, str]:
        """The variables of the edge's left node, of the edge itself, and of its right node."""
        return self.left, self.variable, self.right

    @property
    def ends(self) -> tuple[str, str]:
        return self.left, self.right

    def other(self, end: str) -> str:
        return self.right if end == self.left else self.left

    def direction_from(self, end: str) -> s.Direction:
        return self.direction if end == self.left else flipped(self.direction)

    @property
    def needs(self) -> frozenset[str]:
        """The variables that must be bound before this edge is followed, besides one end."""
        if self.group is not None:
            return free_variables(self.group) - frozenset(self.lists)
        if self.test is None and self.search is None:
            return frozenset()
        return free_variables((self.test, self.weight)) - frozenset(p.STEP_COLUMNS)

    @property
    def forwards(self) -> bool:
        """Whether the edge must be walked from left to right, as its test reads the path so far."""
        return self.test is not None and bool(free_variables(self.test) & {p.WALKED, p.WEIGHT})

    @property
    def searched(self) -> bool:
        """Whether the edge is a search for selected paths, such as the shortest."""
        return self.search is not None or self.selector is not None

    def overlaps(self, other: Edge) -> bool:
        """Whether two edges need a check that they match different relationships."""
        if self.mode is s.PathMode.WALK or self.clause != other.clause:
            return False
        if self.types == other.types or not self.types or not other.types:
            return True
        return not set(self.types).isdisjoint(other.types)


def of_step(function: s.Lambda) -> s.Expression:
    """A lambda's body, with its variables renamed to the columns of a step."""
    names = dict(zip(function.variables, p.STEP_COLUMNS, strict=False))
    return rename_variables(function.body, names)


def step_test(path: s.PathPattern) -> s.Expression | None:
    """Combine the conditions of a one-relationship path into a predicate on the step columns."""
    parts: list[s.NodePattern | s.RelationshipPattern] = [*path.nodes, *path.singles]
    columns = [*zip(parts, (p.FROM, p.STEP, p.EDGE), strict=True)]
    left, right, own = (own_tests(part, column) for part, column in columns)
    test = all_of(filter(None, (*left, *right, path.where, *own)))
    names = {part.variable: column for part, column in columns if part.variable}
    return rename_variables(test, names)


def own_tests(part: s.NodePattern | s.RelationshipPattern, column: str) -> Iterator[s.Expression]:
    """Yield the predicates of a node or relationship pattern on ``column``, except its types."""
    if isinstance(part, s.NodePattern) and part.labels:
        yield s.HasLabels(s.Variable(column), part.labels, position=part.position)
    if part.test is not None:
        yield s.MatchesLabels(s.Variable(column), part.test, position=part.position)
    if part.properties is not None:
        assert isinstance(part.properties, s.MapLiteral), "the analysis refuses a parameter"
        for key, value in part.properties.items:
            yield s.Binary("=", s.Property(s.Variable(column), key), value, position=value.position)
    if part.where is not None:
        yield part.where
    if isinstance(part, s.RelationshipPattern) and part.filter is not None:
        yield of_step(part.filter)


def judged_by_steps(path: s.PathPattern) -> bool:
    """Whether a quantified path can be tested one hop at a time.

    It must have one relationship, different end variables, and no patterns in its predicates.
    """
    if len(path.relationships) != 1 or has_pattern(path):
        return False
    first, last = path.nodes
    return first.variable is None or first.variable != last.variable


def narrows(predicate: s.Expression, edges: list[Edge]) -> bool:
    """Narrow an edge's types by a predicate. Return whether that makes the predicate redundant."""
    if (tested := label_test(predicate)) is None:
        return False
    # ``tested`` is the pair of a variable and the label expression on it.
    edge = next((e for e in edges if e.variable == tested[0]), None)
    allowed, exact = allowed_types(tested[1])
    if edge is None or edge.many or edge.searched or not allowed:
        return False
    types = tuple(name for name in allowed if not edge.types or name in edge.types)
    edge.types = types or edge.types
    return exact and bool(types)


def _has_any(subject: s.Expression, values: tuple[s.Expression, ...]) -> s.MatchesLabels | None:
    """Build the test ``subject:A|B`` from string literals; None if a value is anything else."""
    names = [v.value for v in values if isinstance(v, s.Literal) and type(v.value) is str]
    if not names or len(names) < len(values) or not all(names):
        return None
    return s.MatchesLabels(subject, joined("|", map(s.LabelName, names)))


def named_types(edge: Edge, tests: list[s.Expression], bound: Set[str]) -> s.DynamicLabels | None:
    """Return the dynamic types that a predicate requires of an edge without static types.

    Returns None unless they can be computed from the variables ``bound``.
    """
    found = (named_by(test, s.Variable(edge.variable)) for test in tests if not edge.types)
    return next((each for each in found if each and free_variables(each) <= bound), None)


def join_key(test: s.Expression, bound: Set[str], alone: Set[str]) -> tuple[s.Expression, ...]:
    """If ``test`` is an equi-join predicate, return its two sides. Otherwise return ().

    The first side reads only variables in ``bound``, and the second only those in ``alone``.
    """
    for left, right in equal_sides(test):
        if set() < free_variables(left) <= bound and set() < free_variables(right) <= alone:
            return () if has_pattern(test) else (left, right)
    return ()


@dataclass
class Predicate:
    """One conjunct of a pattern's conditions, with the variables that it reads."""

    expression: s.Expression
    variables: frozenset[str]
    # The edges into which the predicate has been pushed down (``step_predicates.py``).
    tested: set[str] = field(default_factory=set)


@dataclass
class PatternGraph:
    """The parts of a pattern. The solver removes each edge, path and predicate that it plans.

    ``nodes`` are the node variables, and ``labels`` has the labels that each of them must have.
    """

    nodes: list[str] = field(default_factory=list)
    labels: dict[str, set[str]] = field(default_factory=dict)
    edges: list[Edge] = field(default_factory=list)
    # The steps that build paths and lists of nodes. They wait here until their inputs are bound.
    paths: list[p.BuildPath] = field(default_factory=list)
    lists: list[p.StepNodes] = field(default_factory=list)
    predicates: list[Predicate] = field(default_factory=list)

    def about(self, name: str) -> list[s.Expression]:
        """The predicates that mention a variable."""
        return [each.expression for each in self.predicates if name in each.variables]

    def as_label_test(self, test: s.Expression) -> s.MatchesLabels | None:
        """Rewrite a test such as ``'A' IN labels(n)`` or ``type(r) = 'A'`` as a label test."""
        match test:
            case s.Binary("OR"):
                branches = junction_operands(test, "OR")
                label_tests = [*filter(None, map(self.as_label_test, branches))]
                if (
                    len(label_tests) == len(branches)
                    and len({each.subject for each in label_tests}) == 1
                ):
                    return replace(
                        label_tests[0], test=joined("|", [each.test for each in label_tests])
                    )
            case s.Binary("IN", name, s.FunctionCall("labels", (s.Variable() as node,))):
                return _has_any(node, (name,)) if node.name in self.nodes else None
            case s.Binary("=", s.FunctionCall() as called, name):
                return self.as_label_test(s.Binary("IN", called, s.ListLiteral((name,))))
            case s.Binary("IN", s.FunctionCall("type", (own,)), s.ListLiteral(names)):
                singles = [s.Variable(e.variable) for e in self.edges if not (e.many or e.searched)]
                return _has_any(own, names) if own in singles else None
        return None

    def component(self, names: Iterable[str]) -> set[str]:
        """Return ``names`` and all node and edge variables that are connected to them."""
        touching: dict[str, list[str]] = {}
        for edge in self.edges:
            for name in edge.parts:
                touching.setdefault(name, []).extend(edge.parts)
        connected: set[str] = set()
        stack = list(names)
        while stack:
            name = stack.pop()
            connected.add(name)
            stack += touching.pop(name, ())
        return connected

    def join_keys(self, bound: set[str], names: set[str]) -> list[s.Expression]:
        """The equalities that join the ``bound`` variables with ``names``."""
        linking = [t for t in self.predicates if len(t.variables) > 1 and t.variables & names]
        return [t.expression for t in linking if join_key(t.expression, bound, names)]

    def split_off(self, names: set[str]) -> PatternGraph:
        """Move the edges in ``names``, and the predicates on only those names, to a new graph.

        Predicates with patterns stay: they are expensive, and fewer rows may be left for them.
        """
        moved_predicates = [
            t for t in self.predicates if t.variables <= names and not has_pattern(t.expression)
        ]
        edges = [edge for edge in self.edges if edge.variable in names]
        self.edges = [edge for edge in self.edges if edge.variable not in names]
        self.discard(t.expression for t in moved_predicates)
        nodes = [name for name in self.nodes if name in names]
        return PatternGraph(nodes, self.labels, edges, predicates=moved_predicates)

    def discard(self, answered: Iterable[s.Expression]) -> None:
        """Remove these predicates, compared by identity."""
        gone = set(map(id, answered))
        self.predicates = [t for t in self.predicates if id(t.expression) not in gone]
