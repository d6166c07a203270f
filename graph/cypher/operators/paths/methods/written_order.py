"""Aggregates float values along paths in the order in which the statement adds or multiplies them.

A ``reduce`` begins at the pattern's first node (the *head* of a path), and ends at its last node
(the *tail*). An expansion may run the other way, or lack the initial value where it begins. Its own
pass then cannot tell which paths have the same value. But it has found all of their steps, so a
pass along these steps can begin at the heads:

* If the initial value reads the tail, the tails of each such value get a pass of their own.
* What the statement adds after the last step is added to the results. For that, the pass keeps the
  paths of different heads or lengths apart. These operations are monotonic even after rounding, so
  they keep a least or greatest value.

The order matters because ``(0.1 + 0.2) + 0.3`` and ``0.1 + (0.2 + 0.3)`` are different floats. A
*fold* is the value that is accumulated along a path, and a *pass* is one call of ``summarise``. A
measure is *exact* if its floats must be rounded as the statement rounds them. A *penalty* is a
multiple of the path's length that the statement adds to the fold.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np

from rayft.graph.cypher.operators.paths.methods.folds import (
    CompiledFold,
    are_floats,
    evaluated,
    formula_of,
)
from rayft.graph.cypher.operators.paths.methods.values import RowContext
from rayft.graph.traversal.extremes import combined
from rayft.graph.traversal.limits import ARRAY_STEP_WORK, ENTRY_WORK
from rayft.graph.traversal.path_sets import Fold, MustListError, Numbers, PathSet
from rayft.graph.traversal.summaries import Summary, SummaryRequest, summarise
from rayft.graph.values.vector import IntArray


class Measure(NamedTuple):
    """A fold and its aggregate. With ``is_exact``, it is rounded as the statement rounds it."""

    compiled: CompiledFold
    wanted: str
    is_exact: bool


class _Ends(NamedTuple):
    """A measure's operands at the ends of a path, as arrays over all nodes; None if it has none."""

    at_head: Numbers | None
    at_tail: Numbers | None
    late: Numbers | None = None  # the operand at the expansion's target, if it follows the steps


@dataclass(frozen=True, slots=True)
class WrittenOrder:
    """The summary of ``paths`` by passes from their heads. ``reverse`` is that of the expansion."""

    row: RowContext
    paths: PathSet
    measures: Sequence[Measure]
    reverse: bool

    def summaries(
        self, *, counts: bool, by_head: bool
    ) -> Iterator[tuple[Summary, IntArray | None]]:
        """Yield summaries by tail, each with the head of its rows if ``by_head`` asks for that.

        With ``reverse``, a repeated source counts once. Raises ``MustListError``.
        """
        paths = self.paths.trimmed()
        ends = [self._ends_of(measure, paths) for measure in self.measures]
        if self.reverse:
            is_source = np.zeros_like(paths.ends)
            is_source[paths.sources] = True
            turned = paths.subgraph.transposed()
            heads = paths.ends.nonzero()[0]
            paths = replace(paths, subgraph=turned, sources=heads, ends=is_source)
            by_head |= any(each.late is not None for each in ends)
        for tails in self._alike_tails(paths, ends):
            paths.spend(8 * ARRAY_STEP_WORK + 4 * ENTRY_WORK * paths.subgraph.size)
            is_tail = np.zeros_like(paths.ends)
            is_tail[tails] = True
            yield from self._pass(replace(paths, ends=is_tail).trimmed(), ends, counts, by_head)

    def _ends_of(self, measure: Measure, paths: PathSet) -> _Ends:
        """Evaluate a measure's operands at both ends, and assign them to the head and the tail."""
        compiled = _of_steps(measure)
        fold = evaluated(compiled, self.row, paths, reverse=self.reverse)
        at_source = np.zeros(len(paths.ends), dtype=fold.first.dtype)
        at_source[paths.sources] = fold.first
        is_late = measure.is_exact and not compiled.begins_at_target
        at_target, late = (None, fold.last) if is_late else (fold.last, None)
        if self.reverse:
            return _Ends(at_target, at_source, late)
        return _Ends(at_source, at_target, late)

    def _alike_tails(self, paths: PathSet, ends: list[_Ends]) -> list[IntArray]:
        """Group the tails by their operands in the initial values of the exact measures."""
        tails = paths.ends.nonzero()[0]
        columns = [
            map(repr, each.at_tail.take(tails).tolist())  # 1 and 1.0 differ
            for measure, each in zip(self.measures, ends, strict=True)
            if measure.is_exact and each.at_tail is not None
        ]
        groups = defaultdict(list)
        for tail, *operands in zip(tails.tolist(), *columns, strict=True):
            groups[*operands,].append(tail)
        return [np.array(group) for group in groups.values()]

    def _pass(
        self, paths: PathSet, ends: list[_Ends], counts: bool, by_head: bool
    ) -> Iterator[tuple[Summary, IntArray | None]]:
        """Summarise the paths to one group of tails. The results are those of ``summaries``."""
        pairs = list(zip(self.measures, ends, strict=True))
        folds = [(self._fold(measure, each, paths), measure.wanted) for measure, each in pairs]
        zeros = np.zeros(len(paths.subgraph.targets), dtype=np.int64)
        # A pass keeps paths apart if they differ in a fold that is wanted as "each". So the head
        # and the length are expressed as two extra folds: the head's position plus 0 for each step,
        # and 0 plus 1 for each step.
        keys: dict[str, Fold] = {}
        if by_head:
            keys["head"] = Fold("+", paths.sources.astype(np.int64), zeros)
        if any(each.is_exact and each.compiled.penalty is not None for each in self.measures):
            keys["length"] = Fold("+", np.zeros(len(paths.sources), dtype=np.int64), zeros + 1)
        folds += [(fold, "each") for fold in keys.values()]
        for summary in summarise(paths, SummaryRequest(folds, counts, False, False)):
            columns = summary.values[len(pairs) :]
            key_columns = {
                key: each.astype(np.int64) for key, each in zip(keys, columns, strict=True)
            }
            targets = key_columns.get("head") if self.reverse else summary.positions
            values = [
                _finished(measure, numbers, each.late, targets, key_columns.get("length"))
                for (measure, each), numbers in zip(pairs, summary.values, strict=False)
            ]
            yield summary._replace(values=values), key_columns.get("head")

    def _fold(self, measure: Measure, ends: _Ends, paths: PathSet) -> Fold:
        """The fold of a pass from the heads. An exact one lacks what follows the last step."""
        compiled = _of_steps(measure)
        terms = self.row.of_steps(compiled.term, paths.subgraph, reverse=False)
        fold = Fold(compiled.operator, terms, terms)
        first = None if ends.at_head is None else ends.at_head.take(paths.sources)
        if not measure.is_exact:
            first = fold.neutral(len(paths.sources)) if first is None else first
            return replace(fold, first=first, last=ends.at_tail)
        if ends.at_tail is not None:
            tail_operands = ends.at_tail.take(np.full(len(paths.sources), paths.ends.argmax()))
            first = (
                tail_operands if first is None else combined(fold.operator, first, tail_operands)
            )
        assert first is not None, "every fold has an operand at the expansion's source"
        fold = replace(fold, first=first)
        if not compiled.operations:
            return fold
        return replace(fold, formula=formula_of(compiled, fold, self.row, paths, reverse=False))


def _of_steps(measure: Measure) -> CompiledFold:
    """The fold that a pass computes. An exact measure gets its penalty afterwards."""
    penalty = measure.compiled.penalty
    return penalty.rest if measure.is_exact and penalty is not None else measure.compiled


def _finished(
    measure: Measure,
    values: Numbers,
    late: Numbers | None,
    targets: IntArray | None,
    lengths: IntArray | None,
) -> Numbers:
    """Apply to the values of an exact measure what the statement does after the last step."""
    operator = measure.compiled.operator
    penalty = measure.compiled.penalty
    operands = []
    if late is not None and targets is not None:
        operands.append(late.take(targets))
    if measure.is_exact and penalty is not None and lengths is not None:
        operands.insert(0 if penalty.precedes_target else len(operands), penalty.per_step * lengths)
    for operand in operands:
        if operator == "*":
            # Integers may overflow, and a negative factor makes the least value the greatest.
            may_turn = measure.wanted != "each" and (operand.astype(np.float64) < 0).any()
            if may_turn or not (are_floats(values) or are_floats(operand)):
                raise MustListError
        values = combined(operator, values, operand)
    return values
