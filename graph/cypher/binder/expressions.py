"""Resolves the variable names in expressions and patterns to unique identities.

The binder runs between semantic analysis and planning. It also brings each expression into
canonical form (``canonical.py``). ``clauses.py`` extends this module to whole queries.

An *identity* is a name that no other variable of the query has (``variables.py``). In
``[x IN l | x] + [x IN m | x]``, each ``x`` gets its own.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.types import JUNCTIONS, kind_of, pattern_types
from rayft.graph.cypher.binder.canonical import AsWritten, Canonicalizer
from rayft.graph.cypher.binder.unrolling import unrolled
from rayft.graph.cypher.binder.variables import VariableTable
from rayft.graph.cypher.syntax.kinds import ANY, NODE, PATH, RELATIONSHIP, element
from rayft.graph.cypher.syntax.trees import PATTERNS, junction_operands
from rayft.graph.cypher.syntax.variables import with_children
from rayft.graph.supervision import EXPRESSION_WORK, count_work

NameScope = dict[str, str]  # maps each visible name to its variable's unique identity

_Iteration = s.Lambda | s.ListComprehension | s.Quantifier | s.Reduce
_STEP_KINDS = (RELATIONSHIP, NODE, PATH, ANY)  # the kinds of a ``Lambda``'s variables


class ExpressionBinder(ABC):
    """Replaces names by identities in one pass, and canonicalizes each node after its children."""

    def __init__(self, variables: VariableTable, is_optimized: bool) -> None:
        self.variables = variables
        self.is_optimized = is_optimized
        self.canonical = (
            Canonicalizer(variables.surviving_types, variables.numbers)
            if is_optimized
            else AsWritten()
        )
        self.scope: NameScope = {}
        # While the ORDER BY or WHERE of a projection is bound, this maps an expression to the
        # projected column that it refers to.
        self.find_column: Callable[[s.Expression], s.Expression | None] | None = None

    @abstractmethod
    def subquery(self, query: s.Query, imported: NameScope) -> tuple[s.Query, NameScope]:
        """Bind a query that sees the variables ``imported``. Also return its columns."""

    def declare(self, name: str, kind: str) -> str:
        """Put a new variable into the scope, and return its identity."""
        self.scope[name] = identity = self.variables.declare(name, kind)
        return identity

    def kind_of(self, bound: s.Expression) -> str:
        return kind_of(bound, self.variables.surviving_types)

    def within[Tree](self, tree: Tree) -> Tree:
        """Bind the expressions within a node or tuple."""
        return with_children(tree, self._child)

    def _child(self, node: object) -> object:
        if isinstance(node, s.Expression):
            return self.expression(node)
        return with_children(node, self._child)

    def condition(self, where: s.Expression | None) -> s.Expression | None:
        """Bind the predicate of a WHERE."""
        return where and self.canonical.condition(self.expression(where))

    def expression(self, node: s.Expression) -> s.Expression:
        """Return an expression with identities in place of names, and in canonical form."""
        count_work(EXPRESSION_WORK)
        if self.find_column is not None and (column := self.find_column(node)):
            return column
        if type(node) is s.Variable:
            identity = self.scope[node.name]
            return node if identity == node.name else s.Variable(identity)
        if type(node) is s.Parameter or type(node) is s.Literal:
            return node
        if type(node) is s.Property:
            subject = self.expression(node.subject)
            return node if subject is node.subject else s.Property(subject, node.key)
        if type(node) is s.Binary and node.operator in JUNCTIONS:
            operands = [*map(self.expression, junction_operands(node, node.operator))]
            return self.canonical.junction(node.operator, operands)
        if isinstance(node, _Iteration):
            return self.canonical.of(self._iteration(node))
        if isinstance(node, PATTERNS):
            return self.canonical.of(self._nested_query(node))
        return self.canonical.of(with_children(node, self._child))

    @contextmanager
    def _locals(self, kinds: Mapping[str, str]) -> Iterator[None]:
        """Declare local variables, which shadow outer ones until the block ends."""
        hidden = {name: self.scope[name] for name in kinds if name in self.scope}
        for name, kind in kinds.items():
            self.declare(name, kind)
        yield
        for name in kinds:
            del self.scope[name]
        self.scope.update(hidden)

    def _iteration(self, node: _Iteration) -> s.Expression:
        """Bind an expression that declares loop variables, which only its body can see."""
        scope = self.scope
        if isinstance(node, s.Lambda):
            with self._locals(dict(zip(node.variables, _STEP_KINDS, strict=False))):
                return s.Lambda(tuple(scope[n] for n in node.variables), self.expression(node.body))
        source = self.expression(node.source)
        name = node.variable
        element_kind = {name: element(self.kind_of(source))}
        if isinstance(node, s.Reduce):
            initial = self.expression(node.initial)
            with self._locals({node.accumulator: ANY} | element_kind):
                body = self.expression(node.body)
                return s.Reduce(scope[node.accumulator], initial, scope[name], source, body)
        with self._locals(element_kind):
            if isinstance(node, s.Quantifier):
                test = self.expression(node.predicate)
                return s.Quantifier(node.quantifier, scope[name], source, test)
            predicate = node.predicate and self.expression(node.predicate)
            projection = node.projection and self.expression(node.projection)
            return s.ListComprehension(scope[name], source, predicate, projection)

    def _nested_query(self, node: s.Expression) -> s.Expression:
        """Bind a subquery or a pattern within an expression. Its new variables are local to it."""
        if isinstance(node, (s.CollectSubquery, s.CountSubquery, s.ExistsSubquery)):
            return type(node)(self.subquery(node.query, self.scope)[0])
        if isinstance(node, s.PatternComprehension):
            with self._locals(self.new_in((node.pattern,))):
                pattern = self.matched(node.pattern)
                where = self.condition(node.predicate)
                return s.PatternComprehension(pattern, where, self.expression(node.projection))
        assert isinstance(node, (s.PatternCount, s.PatternPredicate))
        with self._locals(self.new_in(node.patterns)):
            patterns = tuple(map(self.matched, node.patterns))
            return replace(node, patterns=patterns, where=self.condition(node.where))

    # ----------------------------------------------------------------- patterns

    def new_in(self, patterns: tuple[s.PathPattern, ...]) -> dict[str, str]:
        """Map each variable of ``patterns`` that is not yet in scope to its kind."""
        return {n: kind for n, kind in pattern_types(patterns).items() if n not in self.scope}

    def matched(self, path: s.PathPattern) -> s.PathPattern:
        """Bind a pattern to be matched, whose variables are declared already."""
        if not any(step.hops for step in path.relationships):
            return self._identified(self.within(path))
        bound = self._identified(self._expressions_of(path))
        return unrolled(bound) if self.is_optimized else bound

    def created(self, path: s.PathPattern) -> s.PathPattern:
        """Bind a pattern of CREATE or MERGE, whose properties do not see its own variables."""
        path = self.within(path)
        for name, kind in self.new_in((path,)).items():
            self.declare(name, kind)
        return self._identified(path)

    def _expressions_of(self, path: s.PathPattern) -> s.PathPattern:
        """Bind a path's expressions. Inside a quantified part, a group variable is one entity."""
        types = self.variables.surviving_types

        def bound(part: object) -> object:
            if isinstance(part, s.QuantifiedPath):
                names = [*pattern_types((part.path,))]
            elif isinstance(part, s.RelationshipPattern) and part.quantified and part.variable:
                names = [part.variable]
            else:
                return self._child(part)
            # Give the group variables their element types while this part is bound, then restore
            # them.
            lists = {self.scope[name]: types[self.scope[name]] for name in names}
            types.update({identity: element(kind) for identity, kind in lists.items()})
            result = self._child(part)
            types.update(lists)
            return result

        return with_children(path, bound)

    def _identified(self, path: s.PathPattern) -> s.PathPattern:
        """Replace the variable names of a path, its nodes and its relationships by identities."""
        if not self.variables.has_suffixes:
            return path
        nodes = tuple([self._renamed(node) for node in path.nodes])
        steps = tuple(map(self._identified_step, path.relationships))
        return replace(self._renamed(path), nodes=nodes, relationships=steps)

    def _identified_step(
        self, step: s.RelationshipPattern | s.QuantifiedPath
    ) -> s.RelationshipPattern | s.QuantifiedPath:
        if isinstance(step, s.QuantifiedPath):
            return replace(step, path=self._identified(step.path))
        if step.search is not None and step.search.total is not None:
            step = replace(step, search=replace(step.search, total=self.scope[step.search.total]))
        return self._renamed(step)

    def _renamed[Named: (s.NodePattern, s.PathPattern, s.RelationshipPattern)](
        self, part: Named
    ) -> Named:
        return part if part.variable is None else replace(part, variable=self.scope[part.variable])
