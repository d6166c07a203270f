"""Splits off the first or last hop of a path, if a statement reads only that hop.

``(a)-[r*]->(b)`` with ``last(r)`` becomes ``(a)-[*0..]->()-[e]->(b)`` with ``e``. The rest of the
path is then unused, and need not be enumerated. If a statement reads only the length of each path,
the expansion outputs the length instead of the list of relationships.

``readers`` are the steps above the expansion, the lowest first (``readers.py``).
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import bound_by
from rayft.graph.cypher.algebra.effects import is_row_wise
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.rules.paths.readers import Exit, needed_below
from rayft.graph.cypher.rules.paths.uses import with_values


def with_end_step(
    step: p.VariableExpand, readers: Sequence[p.Plan], fresh: Callable[[str], str]
) -> list[p.Plan] | None:
    """Split off a path's first or last hop, if the later steps need only that and the length.

    Return the two expansions followed by the rewritten ``readers``, or None.
    """
    is_plain = (step.maximum, step.longest, step.mode, step.test, step.cost_limit) == (None,) * 5
    ends = [at for at, e in enumerate(readers) if isinstance(e, (Exit, p.Aggregation, p.Project))]
    if not is_plain or not step.minimum or step.direction is s.Direction.BOTH or not ends:
        return None
    # Only the steps up to the first projection or aggregation can read the path.
    path_readers = readers[: ends[0] + 1]
    rest = readers[ends[0] + 1 :]
    if isinstance(path_readers[-1], Exit):
        return None
    # The relationship that is split off, and the node between it and the rest of the path.
    link = fresh(f"{p.HIDDEN}link")
    middle = fresh(f"{p.HIDDEN}middle")
    length = call("size", s.Variable(str(step.relationship)))
    for is_first in (True, False):
        values = _spellings(
            step, path_readers, s.Variable(link), s.Variable(middle), is_first=is_first
        )
        # Try the rewrite with a placeholder for the length, to see whether the path is still read.
        needed = needed_below(with_values(path_readers, values | {length: s.Literal(0)}))
        if step.relationship not in needed and needed & {link, middle}:
            changed = with_values(
                path_readers, values | {length: s.Binary("+", length, s.Literal(1))}
            )
            return [*_split(step, link, middle, is_near=is_first != step.reverse), *changed, *rest]
    return None


def with_length_column(
    step: p.VariableExpand, readers: list[p.Plan], fresh: Callable[[str], str]
) -> tuple[p.VariableExpand, list[p.Plan]]:
    """Make an expansion output each path's length, if later steps read nothing else of the path."""
    ends = [at for at, each in enumerate(readers) if isinstance(each, (Exit, p.Project))]
    if not ends or not isinstance(last := readers[ends[0]], p.Project):
        return step, readers
    own, rest = readers[: ends[0] + 1], readers[ends[0] + 1 :]
    if not all(is_row_wise(each) and step.relationship not in bound_by(each) for each in own):
        return step, readers
    name = fresh(f"{p.HIDDEN}length")
    own = with_values(own, {call("size", s.Variable(str(step.relationship))): s.Variable(name)})
    needed = needed_below(own, frozenset(dict(last.items)))
    if step.relationship in needed or name not in needed:
        return step, readers
    return replace(step, length=name), [*own, *rest]


def _spellings(
    step: p.VariableExpand,
    readers: Sequence[p.Plan],
    link: s.Variable,
    middle: s.Variable,
    *,
    is_first: bool,
) -> dict[s.Expression, s.Expression]:
    """Map expressions like ``last(r)`` and ``nodes(p)[-2]`` to ``link`` and ``middle``."""
    builders = [each for each in readers if isinstance(each, p.BuildPath)]
    paths = [s.Variable(e.variable) for e in builders if e.relationships == (step.relationship,)]
    lists = [s.Variable(str(step.relationship)), *[call("relationships", each) for each in paths]]
    function, of_link, of_node = ("head", 0, 1) if is_first else ("last", -1, -2)
    found: dict[s.Expression, s.Expression] = {call(function, each): link for each in lists}
    found |= {s.Index(each, s.Literal(of_link)): link for each in lists}
    return found | {s.Index(call("nodes", each), s.Literal(of_node)): middle for each in paths}


def _split(step: p.VariableExpand, link: str, middle: str, *, is_near: bool) -> list[p.Plan]:
    """Split one hop off an expansion: at its source if ``is_near``, and else at its target."""
    others = step.distinct_from
    shorter = replace(step, minimum=step.minimum - 1, end_test=None)
    single = p.Expand(step.input, step.source, link, middle, step.types, step.direction)
    if is_near:
        single = replace(single, distinct_from=others, rows=step.input.rows)
        return [single, replace(shorter, source=middle, distinct_from=(*others, link))]
    single = replace(single, source=middle, target=step.target, into=step.into, rows=step.rows)
    single = replace(single, distinct_from=(*others, str(step.relationship)))
    return [replace(shorter, target=middle, into=False), single]
