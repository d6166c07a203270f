"""Checks of patterns: which variables they bind, and what each clause allows in them.

A MATCH pattern may reuse bound variables if they have the right kind. In CREATE and MERGE, every
relationship must be new, and an already bound node must appear without labels or properties.

Inside a quantified path, a variable is one node or relationship. Outside, it is a list. So a
pattern cannot declare the same name both inside and outside. A predicate inside may refer to any
outer variable except the path itself.

A *quantified path* repeats a subpattern, as in ``((a)-->(b)){1,3}``. A *kind* is a static type.

``match_patterns`` and ``create_patterns`` are the entry points. In a ``PathPattern``, ``singles``
are the steps that are one relationship pattern, and ``hops`` is the (minimum, maximum) of
``*1..3``. A *lambda* is the filter or weight in Memgraph's syntax for path searches, as in ``-[*BFS
(r, n | r.open)]->``. A *remark* may later become a warning (``remarks.py``).
"""

from collections.abc import Iterator
from typing import Final

from rayft.graph import gql
from rayft.graph.cypher.analysis.base import Scope
from rayft.graph.cypher.analysis.expressions import AggregateContext, ExpressionAnalysis
from rayft.graph.cypher.analysis.remarks import hinted
from rayft.graph.cypher.syntax import (
    Direction,
    DynamicLabels,
    Expression,
    Lambda,
    MapLiteral,
    Match,
    NodePattern,
    Parameter,
    PathMode,
    PathPattern,
    QuantifiedPath,
    RelationshipPattern,
)
from rayft.graph.cypher.syntax.kinds import ANY, NULL, element, family, is_list, list_of, shown
from rayft.graph.cypher.syntax.label_logic import assigned, dynamic_terms, has_one_type, mentioned
from rayft.graph.cypher.syntax.trees import (
    PATTERNS,
    conjuncts,
    judges_each,
    names_of_path,
    variables_in,
    walk,
)

# The kinds of a path lambda's variables, in order.
_LAMBDA_VARIABLE_KINDS: Final = ("relationship", "node", "path", ANY)
_NO_WEIGHT: Final = frozenset({"boolean", "string", "list", "map", "node", "relationship", "path"})
_UNKNOWN: Final = frozenset({ANY, NULL})


class PatternAnalysis(ExpressionAnalysis):
    """Checks patterns. ``ExpressionAnalysis`` checks the expressions in them."""

    # The chosen version of Cypher. If it is empty, the rules of openCypher apply.
    version = ""

    # ------------------------------------------------------------------ MATCH

    def match_patterns(self, patterns: tuple[PathPattern, ...], scope: Scope) -> None:
        """Check the patterns of MATCH and add their variables to ``scope``."""
        # Quantified paths need the scope from before this clause, so copy it if there are any.
        outer = scope
        if any(_has_quantifier(path) for path in patterns):
            outer = self.merged(scope)
        relationship_names: set[str] = set()
        for path in patterns:
            if path.mode is not None:
                self._check_mode(path)
            for node in path.nodes:
                self._match_node(node, scope)
            for relationship in path.singles:
                if not relationship.quantified:
                    # Only a walk may use one relationship variable twice.
                    used_names = set() if path.mode is PathMode.WALK else relationship_names
                    self._match_relationship(relationship, scope, used_names)
                self.bind_total(relationship, scope)
            if path.variable is not None:
                self.bind(scope, path.variable, "path", path.position)
        if outer is not scope:
            self.quantified_parts(patterns, outer, scope)
        # A property may refer to any variable of the clause: MATCH (a {x: b.x}), (b).
        for path in patterns:
            self._check_parts(path, scope, "MATCH")
            for relationship in path.singles:
                self.check_search(path, relationship, scope)
        self.check_selector(patterns, scope)

    def _check_mode(self, path: PathPattern) -> None:
        """Require an upper bound on the length of a path whose relationships may repeat."""
        for step in path.relationships:
            starred = isinstance(step, RelationshipPattern) and not step.quantified
            if starred and step.hops is not None and path.mode is not PathMode.WALK:
                self._refuse_mode("ACYCLIC, TRAIL and WALK", "-[*]->", "-->{1,5}", step.position)
            if path.shortest is not None:
                self._refuse_mode(
                    "REPEATABLE ELEMENTS", "shortestPath", "SHORTEST 1", step.position
                )
            if isinstance(step, RelationshipPattern) and step.search is not None:
                self._refuse_mode("REPEATABLE ELEMENTS", "searches", "SHORTEST 1", step.position)
            if path.mode is PathMode.WALK and step.hops is not None and step.hops[1] is None:
                self.fail(
                    "UnboundedWalk",
                    "With REPEATABLE ELEMENTS there may be infinitely many paths: write an upper "
                    "limit, such as {1,10}",
                    step.position,
                )

    def _refuse_mode(self, mode: str, what: str, instead: str, position: int) -> None:
        self.fail(
            "InvalidPathMode", f"{mode} cannot be combined with {what}: write {instead}", position
        )

    def check_bound_pattern(self, pattern: PathPattern, scope: Scope) -> None:
        for name, position in names_in(pattern):
            if name not in scope:
                self.undefined(name, position, scope)
        self.match_patterns((pattern,), self.merged(scope))

    def _match_node(self, node: NodePattern, scope: Scope) -> None:
        name = node.variable
        if name is None:
            return
        kind = scope.get(name)
        if kind is None or kind in _UNKNOWN:
            scope[name] = "node"
        elif kind != "node":
            self._refuse_kind_conflict(name, kind, "node", node.position)

    def _match_relationship(
        self, relationship: RelationshipPattern, scope: Scope, used_names: set[str]
    ) -> None:
        """Declare or check a relationship's variable, and add it to ``used_names``."""
        name = relationship.variable
        if name is None:
            return
        wanted = "relationship" if relationship.hops is None else list_of("relationship")
        kind = scope.get(name)
        if kind is None or kind in _UNKNOWN:
            scope[name] = wanted
        elif kind != wanted and not (
            is_list(wanted) and is_list(kind) and element(kind) in _UNKNOWN
        ):
            self._refuse_kind_conflict(name, kind, wanted, relationship.position)
        # With a chosen version of Cypher, a repeated variable gets a warning. openCypher refuses
        # it.
        if name in used_names and self.version:
            self.remark("repeated", name, relationship.position)
        elif name in used_names:
            self.fail(
                "RelationshipUniquenessViolation",
                f"Cannot use the same relationship variable `{name}` for multiple relationships",
                self.place_of(name, relationship.position),
            )
        used_names.add(name)

    def _refuse_kind_conflict(self, name: str, kind: str, wanted: str, position: int) -> None:
        self.fail(
            "VariableTypeConflict",
            f"Type mismatch: `{name}` defined with conflicting type {shown(kind)} "
            f"(expected {shown(wanted)})",
            self.place_of(name, position),
            diagnostics=gql.WRONG_TYPE,
        )

    # ------------------------------------------------------------------ CREATE, MERGE

    def create_patterns(self, patterns: tuple[PathPattern, ...], scope: Scope, clause: str) -> None:
        """Check the patterns of CREATE or MERGE, and add their variables to ``scope``."""
        for path in patterns:
            if path.shortest is not None or path.selector is not None:
                self.fail(
                    "InvalidClauseComposition",
                    f"A shortest path cannot be used in {clause}",
                    path.position,
                )
            if path.mode is not None:
                self._refuse_outside_match(path.mode.value, path.position, clause)
            for step in path.relationships:
                if isinstance(step, QuantifiedPath):
                    self._refuse_outside_match("A quantified path", step.position, clause)
            if path.where is not None:
                self._refuse_outside_match("WHERE", path.where.position, clause)
            # Properties are evaluated before anything of this path exists.
            self._check_parts(path, scope, clause)
            alone = not path.relationships
            for node in path.nodes:
                self._create_node(node, scope, alone, clause)
            for relationship in path.singles:
                self._create_relationship(relationship, scope, clause)
            if path.variable is not None:
                self.bind(scope, path.variable, "path", path.position)

    def _refuse_outside_match(self, what: str, position: int, clause: str) -> None:
        self.fail(
            "InvalidClauseComposition",
            f"{what} in a pattern is only for matching, and cannot be used in {clause}",
            position,
        )

    def _create_node(self, node: NodePattern, scope: Scope, alone: bool, clause: str) -> None:
        """Declare a new node, or check a bound one. ``alone`` says that it has no relationship."""
        if node.test is not None and assigned(node.test) is None:
            self._refuse_outside_match(
                "A label expression with |, !, % or $any", node.position, clause
            )
        name = node.variable
        if name is None:
            return
        kind = scope.get(name)
        if kind is None:
            scope[name] = "node"
            return
        if kind != "node" and kind not in _UNKNOWN:
            self._refuse_kind_conflict(name, kind, "node", node.position)
        if alone or node.labels or node.test is not None or node.properties is not None:
            self.fail(
                "VariableAlreadyBound",
                f"Can't {clause.lower()} node `{name}` with labels or properties here. "
                "The variable is already declared in this context",
                self.place_of(name, node.position),
            )

    def _create_relationship(
        self, relationship: RelationshipPattern, scope: Scope, clause: str
    ) -> None:
        position = relationship.position
        if relationship.variable is not None:
            self.bind(scope, relationship.variable, "relationship", position)
        if relationship.hops is not None:
            self.fail(
                "CreatingVarLength",
                f"Variable length relationships cannot be used in {clause}",
                position,
            )
        dynamic = isinstance(relationship.test, DynamicLabels) and relationship.test.every
        if len(relationship.types) != 1 and not dynamic:
            self.fail(
                "NoSingleRelationshipType",
                f"Exactly one relationship type must be specified for {clause}. "
                "Did you forget to prefix your relationship type with a ':'?",
                position,
            )
        if relationship.direction is Direction.BOTH and clause == "CREATE":
            self.fail(
                "RequiresDirectedRelationship",
                "Only directed relationships are supported in CREATE",
                position,
            )

    # ------------------------------------------------------------------ properties

    def _check_parts(self, path: PathPattern, scope: Scope, clause: str) -> None:
        """Check the properties, labels and WHERE of each node and relationship of a path."""
        for node in path.nodes:
            self.check_part(node, scope, clause)
        for step in path.singles:
            # A quantified relationship was already checked in its inner scope.
            if not step.quantified:
                self.check_part(step, scope, clause)

    def check_part(
        self, part: NodePattern | RelationshipPattern, scope: Scope, clause: str
    ) -> None:
        """Check properties, label expression and WHERE of a node or relationship."""
        before = self.aggregation
        self.aggregation = AggregateContext.MISPLACED
        if clause == "MATCH":
            self._remark_on_part(part)
        if part.properties is not None:
            self._check_properties(part.properties, scope, clause)
        if part.test is not None:
            self.label_term(part.test, scope)
        if part.where is not None:
            if clause != "MATCH":
                self._refuse_outside_match("WHERE", part.where.position, clause)
            self.condition(part.where, scope)
        self.aggregation = before

    def _remark_on_part(self, part: NodePattern | RelationshipPattern) -> None:
        """Record a pattern's labels, types and keys, to warn later if the graph lacks them."""
        is_node = isinstance(part, NodePattern)
        kind = "node" if is_node else "relationship"
        for name in part.labels if isinstance(part, NodePattern) else part.types:
            self.remark_on_name(kind, name, part.position)
        if part.test is not None:
            for name, position in mentioned(part.test):
                self.remark_on_name(kind, name, position)
            if not (is_node or any(dynamic_terms(part.test)) or has_one_type(part.test)):
                self.remark("never", "", part.test.position)
        if isinstance(part.properties, MapLiteral):
            for key, _ in part.properties.items:
                self.remark("key", key, part.position)

    def remark_on_match(self, clause: Match, scope: Scope) -> None:
        """Record remarks on a MATCH's disconnected patterns, hints and shortest-path searches."""
        groups = _describe_connected_groups(clause.patterns) if len(clause.patterns) > 1 else []
        if len(groups) > 1:
            self.remark("product", " and ".join(groups), clause.position)
        for hint in clause.hints:
            if hint.variable not in scope:
                self.undefined(hint.variable, hint.position, scope)
            self.remark("hint", hinted(hint.kind, hint.label, hint.keys), hint.position)
        for path in clause.patterns:
            self.remark_on_search(path)
            # Unless each predicate on the path can be tested step by step, the search may have to
            # try all paths.
            if path.shortest is not None and not all(
                judges_each(path, predicate)
                for predicate in conjuncts(clause.where)
                if variables_in(predicate) & names_of_path(path)
            ):
                self.remark("exhaustive", "", path.position)

    def _check_properties(self, properties: Expression, scope: Scope, clause: str) -> None:
        if isinstance(properties, Parameter) and clause != "CREATE":
            self.fail(
                "InvalidParameterUse",
                f"Parameter maps cannot be used in {clause} patterns: "
                f"use a literal map, such as {{id: ${properties.name}.id}}",
                properties.position,
            )
        self.without_aggregates(properties, scope)

    # ------------------------------------------------------------------ searches with lambdas

    def bind_total(self, relationship: RelationshipPattern, scope: Scope) -> None:
        """Declare the variable that receives the total weight of a weighted shortest path."""
        search = relationship.search
        if search is not None and search.total is not None:
            self.bind(scope, search.total, ANY, relationship.position)

    def check_search(
        self, path: PathPattern, relationship: RelationshipPattern, scope: Scope
    ) -> None:
        """Check the filter and weight lambdas of a variable-length relationship.

        They are evaluated during the search, so the search's result variables are not in scope.
        """
        search = relationship.search
        test = relationship.filter
        weight = None if search is None else search.weight
        if test is None and weight is None:
            return
        total = None if search is None else search.total
        result_names = [
            name for name in (relationship.variable, path.variable, total) if name in scope
        ]
        hidden = {name: scope.pop(name) for name in result_names if name is not None}
        if test is not None:
            self._check_lambda(test, scope, "the filter of a path")
        if weight is not None:
            kind = self._check_lambda(weight, scope, None)
            if family(kind) in _NO_WEIGHT:
                self.wrong_operand(weight.body, kind, "a number for the weight of a path")
        scope.update(hidden)

    def _check_lambda(self, function: Lambda, scope: Scope, predicate: str | None) -> str:
        """Check a path's filter, or its weight if ``predicate`` is None. Return the body's kind."""
        if any(isinstance(part, PATTERNS) for part in walk(function.body)):
            self.fail(
                "UnexpectedSyntax",
                "A pattern or subquery cannot appear in the filter or weight of a path: compute "
                "it in an earlier clause, or test it after the path is found",
                function.body.position,
            )
        names = dict(zip(function.variables, _LAMBDA_VARIABLE_KINDS, strict=False))
        if predicate is not None:
            self._bodies(names, scope, function.body, None)
            return "boolean"
        return self._bodies(names, scope, None, function.body)

    # ------------------------------------------------------------------ quantified paths

    def quantified_parts(
        self, patterns: tuple[PathPattern, ...], outer: Scope, scope: Scope
    ) -> None:
        """Check quantified paths and relationships; their variables become lists in ``scope``.

        ``outer`` has the variables of earlier clauses. ``scope`` also has those of this clause's
        unquantified nodes and relationships.
        """
        repeated: dict[str, int] = {}
        path_names = {path.variable for path in patterns}
        for step in (step for path in patterns for step in path.relationships):
            if isinstance(step, QuantifiedPath):
                names = dict(names_in(step.path))
            elif step.quantified:
                names = {} if step.variable is None else {step.variable: step.position}
            else:
                continue
            self._check_declared_once(names, outer, scope, repeated)
            inner = {n: kind for n, kind in self.merged(scope).items() if n not in path_names}
            if isinstance(step, QuantifiedPath):
                self.match_patterns((step.path,), inner)
            else:
                inner.update(dict.fromkeys(names, "relationship"))
                self.check_part(step, inner, "MATCH")
            scope.update({name: list_of(inner[name]) for name in names})
            repeated.update(names)

    def _check_declared_once(
        self, names: dict[str, int], outer: Scope, scope: Scope, repeated: dict[str, int]
    ) -> None:
        """Refuse a quantified path's variable that is also declared anywhere else.

        ``names`` and ``repeated`` map the variables of this and of earlier quantified paths to
        their positions in the text.
        """
        for name, position in names.items():
            if name in outer:
                why = (
                    "is bound by an earlier clause, and cannot be bound again in a quantified path"
                )
            elif name in repeated:
                why = "occurs in more than one quantified path: rename it in one of them"
            elif name in scope:
                why = "occurs both inside and outside of a quantified path: rename one of the two"
            else:
                continue
            self.fail("VariableAlreadyBound", f"The variable `{name}` {why}", position)

    # ------------------------------------------------------------------ selectors

    def check_selector(self, patterns: tuple[PathPattern, ...], scope: Scope) -> None:
        """Check selectors, and predicates in parentheses around whole paths."""
        for path in patterns:
            if path.selector is not None:
                if len(patterns) > 1 and path.mode is not PathMode.WALK:
                    self.fail(
                        "InvalidPathSelector",
                        "A path with a selector such as SHORTEST must be the only path of its "
                        "MATCH: put the others into MATCH clauses of their own",
                        path.selector.position,
                    )
                self.kind_of(path.selector.count, scope)
            self.condition(path.where, scope)
            if path.shortest is not None:
                self._check_shortest_bounds(path)

    def _check_shortest_bounds(self, path: PathPattern) -> None:
        for step in path.singles:
            if step.hops is not None and (step.hops[0] or 0) > 1:
                self.fail(
                    "InvalidPathSelector",
                    "shortestPath(...) and allShortestPaths(...) take a minimal length of 0 or 1: "
                    "for another one write SHORTEST 1 (a)-->{2,}(b)",
                    step.position,
                )


def names_in(pattern: PathPattern) -> Iterator[tuple[str, int]]:
    """Yield (name, text offset) for the variables of a pattern's nodes and relationships."""
    for node in pattern.nodes:
        if node.variable is not None:
            yield node.variable, node.position
    for step in pattern.relationships:
        if isinstance(step, QuantifiedPath):
            yield from names_in(step.path)
            continue
        if step.variable is not None:
            yield step.variable, step.position
        if step.search is not None and step.search.total is not None:
            yield step.search.total, step.position


def _describe_connected_groups(patterns: tuple[PathPattern, ...]) -> list[str]:
    """Describe each connected group of patterns, for the warning about a Cartesian product.

    Patterns are connected if they share a variable.
    """
    groups: list[set[str]] = []
    nameless = 0
    for path in patterns:
        names = {name for name, _ in names_in(path)}
        nameless += not names
        joined = [group for group in groups if group & names]
        groups = [group for group in groups if not group & names]
        if names:
            groups.append(names.union(*joined))
    return [f"`{min(group)}`" for group in groups] + ["an unnamed one"] * nameless


def _has_quantifier(path: PathPattern) -> bool:
    """Whether a part of the path is quantified."""
    return any(isinstance(s, QuantifiedPath) or s.quantified for s in path.relationships)
