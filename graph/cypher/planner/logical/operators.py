"""The operators of a logical plan. They say which rows a query has, but not how to find them.

A ``Pipeline`` lists its operators in the order in which rows pass them. A variable can be read by
all operators after the one that binds it, up to a ``Grouping`` or ``Deduplication`` that does not
have it as a key. A subquery can read its outer variables in all of its operators.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import cached_property

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import asserts, has_state, is_random
from rayft.graph.cypher.binder.substitution import replaced
from rayft.graph.cypher.binder.unrolling import each_length, unrolled
from rayft.graph.cypher.syntax.trees import UPDATING
from rayft.graph.cypher.syntax.variables import Names, all_of, descendants, mentioned

Items = tuple[tuple[str, s.Expression], ...]  # pairs of a variable and the expression for it

_EFFECTS = frozenset((*UPDATING, s.CallProcedure, s.InTransactions))


@dataclass(frozen=True)
class LogicalOperator:
    """Base of all logical operators."""

    @cached_property
    def reads(self) -> Names:
        """The variables that the operator reads. Those that it binds may be included."""
        return mentioned(self)

    @cached_property
    def has_state(self) -> bool:
        """Whether the result for a row depends on the rows that were evaluated before it."""
        return has_state(self)

    @cached_property
    def needs_all_rows(self) -> bool:
        """Whether the operator is volatile or has an assertion, and so should see every row."""
        return is_random(self) or asserts(self)

    @property
    def has_effects(self) -> bool:
        """Whether the operator writes, calls a procedure or commits."""
        return isinstance(self, (Mutation, ProcedureJoin))


@dataclass(frozen=True)
class Pipeline:
    """A logical plan. ``columns`` are the variables of its result, or None without RETURN.

    ``is_counted`` says that only the number of its rows is used, as in ``COUNT { }``.
    """

    operators: tuple[LogicalOperator, ...]
    columns: tuple[str, ...] | None
    is_counted: bool = False


@dataclass(frozen=True)
class PatternJoin(LogicalOperator):
    """Joins each row with the matches of a pattern; with ``optional``, as a left outer join.

    ``binds`` are the pattern's variables that the rows do not have yet.
    """

    patterns: tuple[s.PathPattern, ...]
    predicates: tuple[s.Expression, ...]
    binds: Names
    optional: bool

    @cached_property
    def match(self) -> s.Match:
        """The join as a clause, which is the input of the pattern solver."""
        return s.Match(self.patterns, all_of(self.predicates), self.optional)

    def without_variable(self, name: str) -> PatternJoin:
        """Drop the variable ``name`` of a path or repeated element, unless the join reads it."""
        parts: list[s.PathPattern | s.NodePattern | s.RelationshipPattern] = [*self.patterns]
        steps = [step for path in self.patterns for step in path.relationships]
        parts += [part for step in steps for part in repeated_elements(step)]
        parts = [part for part in parts if part.variable == name]
        if len(parts) != 1 or name not in self.binds:
            return self
        if descendants(self.patterns).count(parts[0]) > 1:  # a subquery has the same element
            return self
        bare = replaced(self.patterns, {parts[0]: replace(parts[0], variable=None)})
        patterns = tuple(map(unrolled, bare))
        binds = self.binds - {name}
        rebuilt = join_with(patterns, self.predicates, binds, optional=self.optional)
        return self if name in rebuilt.reads else rebuilt


class RecursiveJoin(PatternJoin):
    """A join whose pattern has a recursive expansion: a repeated step, or a search for paths."""

    @property
    def selected_path(self) -> s.PathPattern | None:
        """The last path, if it has a selector such as ``SHORTEST 2``."""
        return self.patterns[-1] if self.patterns[-1].selector else None

    def each_length(self) -> list[PatternJoin]:
        """Split this join into one fixed-length inner join for each length of its repetition.

        Returns an empty list unless the join has exactly one repetition, which can be unrolled.
        """
        recursive = [at for at, path in enumerate(self.patterns) if is_recursive(path)]
        if len(recursive) != 1:
            return []
        at = recursive[0]
        before = self.patterns[:at]
        after = self.patterns[at + 1 :]
        paths = each_length(self.patterns[at])
        return [join_with((*before, path, *after), self.predicates, self.binds) for path in paths]


@dataclass(frozen=True)
class MultiJoin(LogicalOperator):
    """Inner joins that form one whole pattern, whose relationships can be followed in any order.

    Relationship uniqueness applies within each part, but not between parts.
    """

    parts: tuple[PatternJoin, ...]


@dataclass(frozen=True)
class DependentJoin(LogicalOperator):
    """Joins each row with the rows that the ``branches`` of a subquery give for its ``imports``.

    ``distinct`` says that the branches are joined by UNION without ALL.
    """

    branches: tuple[Pipeline, ...]
    imports: tuple[str, ...]
    distinct: bool
    optional: bool
    transactions: s.InTransactions | None

    @property
    def binds(self) -> Names:
        return frozenset(self.branches[0].columns or ())

    @cached_property
    def has_effects(self) -> bool:
        return not _EFFECTS.isdisjoint(map(type, descendants(self)))


@dataclass(frozen=True)
class ProcedureJoin(LogicalOperator):
    """Joins each row with the rows that a procedure yields for it."""

    call: s.CallProcedure


@dataclass(frozen=True)
class Unnest(LogicalOperator):
    """Joins each row with the elements of a list.

    If the list is a pattern comprehension, ``matched`` are the variables that its pattern binds.
    """

    source: s.Expression
    variable: str
    matched: Names = frozenset()


@dataclass(frozen=True)
class Selection(LogicalOperator):
    """Keeps the rows that pass all predicates.

    Once a predicate has rejected a row, the later predicates raise no error for it.
    """

    predicates: tuple[s.Expression, ...]


@dataclass(frozen=True)
class Projecting(LogicalOperator):
    """Computes items for each row. Other variables stay if a later operator reads them."""

    items: Items


@dataclass(frozen=True)
class Grouping(LogicalOperator):
    """Gives a row for each value of the keys; without keys, exactly one row."""

    keys: Items
    aggregates: Items


@dataclass(frozen=True)
class Deduplication(LogicalOperator):
    """DISTINCT: keeps the first row for each combination of values of ``keys``."""

    keys: tuple[s.Variable, ...]


@dataclass(frozen=True)
class Ordering(LogicalOperator):
    """ORDER BY: a stable sort of the rows."""

    keys: tuple[s.SortItem, ...]


@dataclass(frozen=True)
class Pagination(LogicalOperator):
    """Skips some rows, and keeps at most ``limit`` of the others."""

    skip: s.Expression | None
    limit: s.Expression | None


@dataclass(frozen=True)
class Mutation(LogicalOperator):
    """Applies an updating clause to all rows before the next operator sees any of them."""

    clause: s.Create | s.Delete | s.Foreach | s.Merge | s.Remove | s.Set


def join_with(
    patterns: tuple[s.PathPattern, ...],
    predicates: tuple[s.Expression, ...],
    binds: Names,
    *,
    optional: bool = False,
) -> PatternJoin:
    """Create a ``RecursiveJoin`` or a plain ``PatternJoin``, depending on the patterns."""
    kind = RecursiveJoin if any(map(is_recursive, patterns)) else PatternJoin
    return kind(patterns, predicates, binds, optional)


def is_recursive(path: s.PathPattern) -> bool:
    """Whether a path has a repetition, or is a search such as ``shortestPath``."""
    return bool(path.selector or path.shortest) or any(step.hops for step in path.relationships)


def repeated_elements(
    step: s.RelationshipPattern | s.QuantifiedPath,
) -> list[s.NodePattern | s.RelationshipPattern]:
    """The nodes and relationships that a step of a path repeats. Their variables are lists."""
    if isinstance(step, s.QuantifiedPath):
        return [*step.path.nodes, *step.path.singles]
    return [step] if step.hops else []


def passing(names: tuple[str, ...]) -> Items:
    """Create projection items that pass variables through unchanged."""
    return tuple([(name, s.Variable(name)) for name in names])


def computed(items: Items) -> dict[str, s.Expression]:
    """The projection items that bind a new variable, without those that pass one through."""
    return {n: value for n, value in items if type(value) is not s.Variable or value.name != n}
