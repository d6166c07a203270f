"""Unfolds a set of paths into a graph without cycles, whose walks are exactly those paths.

A *state* is a node together with everything that determines how a path may continue from there. A
directed path never returns to a strongly connected component that it has left. So a state needs
only the relationships that the path has used within its current component, and a node on no cycle
has one state. A state also includes the path's length if a bound depends on that, and any values by
which paths must be told apart.

A large component would need too many states, and raises ``MustListError``.

For example, with the edges a->b and b->a, the trails from a have three states: a with nothing used,
b after one edge, and a after both. A *move* is an edge between states, from its *tail* to its
*head*. An *entry* is the number of an edge in the subgraph. ``MustListError`` tells the caller to
enumerate the paths instead.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

import numpy as np

from rayft.graph.storage.base.distinct import distinct, numbered
from rayft.graph.traversal.components import strong_components
from rayft.graph.traversal.limits import ARRAY_STEP_WORK, ENTRY_WORK, HeldMemory, SearchBudget
from rayft.graph.traversal.path_sets import (
    EXACT_FLOAT_MAX,
    UFUNCS,
    Fold,
    MustListError,
    PathSet,
    reached_mask,
)
from rayft.graph.traversal.propagation import MOVE_WORK, Moves, propagate_best
from rayft.graph.traversal.subgraph import NO_IDS, FloatArray, Subgraph, stable_order
from rayft.graph.values.arrays import spans
from rayft.graph.values.vector import BoolArray, IntArray

# A component whose edges outnumber its nodes by more than this has too many trails to represent.
_SURPLUS_ENTRIES_MAX = 48  # tuning only; tests vary it from 8 to 0
# The maximum number of edges in a component. Each state has one bit for each of them.
_COMPONENT_ENTRIES_MAX = 2_048
# Limits on the transitions between states: those within components (about a second of work), and
# the total after states have been copied for each length.
_INNER_MOVES_MAX = 1 << 20
_MOVES_MAX = 1 << 24
_STATE_BYTES = 400
_MOVE_BYTES = 96
_STATES_PER_CHECK = 512
# The work for each state within a component, in the units of ``limits.py``. Copying its trail adds
# one unit for each byte.
_STATE_WORK = 4_000

# Copies of some states, with their values for each fold by which paths are told apart.
_Level = tuple[IntArray, list[FloatArray]]


@dataclass(frozen=True, slots=True)
class StateGraph:
    """A graph of search states. Its edges (``moves``) are sorted by their source state.

    ``positions`` has the node of each state. A path begins at one of ``starts``, which correspond
    to the sources, and ends at an ``accepting`` state. ``trails[used[state]]`` are the entries that
    it has taken within the state's component. ``values`` has the states' values, without ``last``,
    for each fold by which paths are told apart.
    """

    positions: IntArray
    moves: Moves
    starts: IntArray
    accepting: BoolArray
    used: IntArray
    trails: list[tuple[int, ...]]
    values: Sequence[FloatArray] = ()

    def offsets(self) -> IntArray:
        """The moves of state ``i`` are ``offsets[i]:offsets[i + 1]``."""
        return np.append(0, np.bincount(self.moves.tails, minlength=len(self.positions)).cumsum())

    def reached(self, budget: SearchBudget, *, backwards: bool) -> BoolArray:
        """Return a mask of the states that are reachable from a start state.

        With ``backwards``, mark the states from which an accepting state is reachable instead.
        """
        offsets = self.offsets().astype(np.int32)
        heads = self.moves.heads.astype(np.int32)
        graph = Subgraph(np.arange(len(self.positions)), offsets, heads, self.moves.entries)
        if backwards:
            return reached_mask(graph.transposed(), self.accepting.nonzero()[0], budget)
        return reached_mask(graph, self.starts, budget)


def unfolded(paths: PathSet, apart: Sequence[Fold] = ()) -> StateGraph:
    """Build an acyclic graph of states, in topological order, whose walks are exactly ``paths``.

    Paths share a state only if they have the same values for the folds in ``apart``.
    """
    maximum = paths.maximum
    # Walks may repeat anything, so with a bounded length one copy of the nodes per step will do.
    if paths.unique == "nothing" and maximum is not None:
        return _by_length(_of_nodes(paths), paths, maximum, apart)
    if paths.undirected or paths.unique == "nothing":
        raise MustListError
    graph = _without_cycles(paths)
    # Paths of different lengths may share a state if only their values tell them apart.
    may_share = bool(apart) and paths.minimum <= 1 and not any(fold.is_length for fold in apart)
    if may_share or (maximum is not None and not apart):
        depths = _depths(graph, paths)
        if maximum is None or depths.max() <= maximum:
            if may_share:
                return _by_value(graph, paths, depths, apart)
            maximum = None  # no path exceeds it, so it needs no copies of the states
    return _by_length(graph, paths, maximum, apart)


def _of_nodes(paths: PathSet) -> StateGraph:
    """Build the state graph with one state for each node. It may have cycles."""
    subgraph = paths.subgraph
    count = len(paths.subgraph.nodes)
    heads = subgraph.targets.astype(np.int64)
    moves = Moves(count, subgraph.sources(), heads, np.arange(len(heads)))
    unused = np.zeros(count, dtype=np.int64)
    return StateGraph(np.arange(count), moves, paths.sources, paths.ends, unused, [()])


def _without_cycles(paths: PathSet) -> StateGraph:
    """Build an acyclic state graph in topological order, ignoring the minimum length."""
    graph = _of_nodes(paths)
    if (graph.moves.tails < graph.moves.heads).all():
        return graph
    paths.spend(MOVE_WORK * paths.subgraph.size)
    components = strong_components(paths.subgraph, paths.budget)
    is_inner = components.take(graph.moves.tails) == components.take(graph.moves.heads)
    if is_inner.any():
        graph = _with_trails(graph, paths, components, is_inner)
    # A stable sort by component gives a topological order, because the states within a component
    # were created in order of trail length.
    order = stable_order(components.take(graph.positions))
    ranks = np.empty_like(order)
    ranks[order] = np.arange(len(order))
    moves = graph.moves._replace(tails=ranks[graph.moves.tails], heads=ranks[graph.moves.heads])
    return StateGraph(
        graph.positions.take(order),
        moves.take(stable_order(moves.tails)),
        ranks.take(graph.starts),
        graph.accepting.take(order),
        graph.used.take(order),
        graph.trails,
    )


def _with_trails(
    graph: StateGraph, paths: PathSet, components: IntArray, is_inner: BoolArray
) -> StateGraph:
    """Remove cycles by adding states for the trails within each strongly connected component."""
    count = len(components)
    inner = graph.moves.take(is_inner)
    outer = graph.moves.take(~is_inner)
    # For each component: its number of edges, and by how many they outnumber its nodes.
    sizes = np.bincount(components.take(inner.tails), minlength=count)
    surplus = sizes - np.bincount(components, minlength=count)
    if sizes.max() > _COMPONENT_ENTRIES_MAX or surplus.max() > _SURPLUS_ENTRIES_MAX:
        raise MustListError
    # Trails within a component begin at a start, or where an edge from outside arrives.
    entered = np.concatenate((graph.starts, outer.heads))
    entered = distinct(entered[sizes.take(components.take(entered)) > 0])
    added, trails, within = _inner_states(paths, inner, components, entered)
    paths.budget.expect(_MOVE_BYTES * int(np.diff(paths.subgraph.offsets).take(added).sum()))
    # Each added state can also leave its component, by the outer edges of its node.
    places, entries = paths.subgraph.entries_of(added)
    leaving = Moves(0, count + places, graph.moves.heads.take(entries), entries)
    positions = np.concatenate((graph.positions, added))
    moves = Moves.joined(len(positions), (outer, within, leaving.take(~is_inner.take(entries))))
    used = np.concatenate((graph.used, np.arange(1, len(trails))))
    return StateGraph(positions, moves, graph.starts, paths.ends.take(positions), used, trails)


def _inner_states(
    paths: PathSet, inner: Moves, components: IntArray, entered: IntArray
) -> tuple[IntArray, list[tuple[int, ...]], Moves]:
    """Enumerate the states within components, starting at the nodes ``entered``.

    Returns the node of each new state, the list of trails (the empty trail, then one for each new
    state), and the moves that lead to the new states.
    """
    if len(inner.tails) > _INNER_MOVES_MAX:
        raise MustListError
    paths.spend(4 * MOVE_WORK * len(inner.tails))
    steps = _marked_steps(inner, components, by_node=paths.unique == "nodes")
    count = len(components)
    held = HeldMemory(paths.budget)
    size_bytes = 0
    numbers: dict[tuple[int, int], int] = {}  # (node, bit set of used edges or nodes) -> state
    trails: list[tuple[int, ...]] = [()]
    moves: list[int] = []  # a flat list of triples: from state, to state, edge
    # An item is (state, its node, its bit set, its trail). A node's first state has its number.
    queue = [(node, node, 0, trails[0]) for node in entered.tolist()]
    for done, (state, node, bits, trail) in enumerate(queue):  # the queue grows meanwhile
        if len(moves) > 3 * _INNER_MOVES_MAX:
            raise MustListError
        if not done % _STATES_PER_CHECK:
            paths.budget.check()
            paths.spend(_STATE_WORK * min(done, _STATES_PER_CHECK) + size_bytes)
            held.add(size_bytes)
            size_bytes = 0
        for entry, head, must_be_clear, bit_to_set in steps.get(node, ()):
            if bits & must_be_clear or len(trail) == paths.maximum:
                continue
            key = head, bits | bit_to_set
            if key not in numbers:
                numbers[key] = count + len(numbers)
                trails.append((*trail, entry))
                queue.append((numbers[key], *key, trails[-1]))
                size_bytes += _STATE_BYTES + 8 * len(trail)
            moves += state, numbers[key], entry
    tails, heads, entries = np.array(moves, dtype=np.int64).reshape(-1, 3).T
    nodes = np.array([node for node, _ in numbers], dtype=np.int64)
    return nodes, trails, Moves(0, tails, heads, entries)


def _marked_steps(
    inner: Moves, components: IntArray, *, by_node: bool
) -> dict[int, list[tuple[int, int, int, int]]]:
    """For each node, its steps as (edge, next node, bit that must be clear, bit to set)."""
    steps: dict[int, list[tuple[int, int, int, int]]] = {}
    bits: dict[int, dict[int, int]] = {}
    columns = inner.tails, inner.heads, inner.entries, components.take(inner.tails)
    for tail, head, entry, component in zip(*[each.tolist() for each in columns], strict=True):
        if by_node and tail == head:
            continue
        component_bits = bits.setdefault(component, {})
        needed = component_bits.setdefault(head if by_node else entry, 1 << len(component_bits))
        marked = component_bits.setdefault(tail if by_node else entry, 1 << len(component_bits))
        steps.setdefault(tail, []).append((entry, head, needed, marked))
    return steps


def _depths(graph: StateGraph, paths: PathSet) -> IntArray:
    """The length of the longest path to each state."""
    paths.spend(MOVE_WORK * len(graph.moves.heads))
    ones = np.ones(len(paths.subgraph.targets), dtype=np.int64)
    seeds = [(start, 0) for start in graph.starts.tolist()]
    lengths = propagate_best(graph.moves, seeds, "+", ones, paths.budget, greatest=True)
    return np.array([length or 0 for length in lengths], dtype=np.int64)


def _by_value(
    graph: StateGraph, paths: PathSet, depths: IntArray, apart: Sequence[Fold]
) -> StateGraph:
    """Make a copy of each state for each of its values of the folds ``apart``.

    The states are copied in the order of their ``depths``, so all moves to a state are known then.
    """
    offsets = graph.offsets()
    terms = [_as_keys(fold) for fold in apart]
    states = graph.starts
    values = [fold.first.astype(np.float64) for fold in apart]
    levels = [(states, values)]
    parts = list[Moves]()
    count = len(states)
    moves_count = 0
    waiting = Moves.joined(0, ())
    waiting_values = [each[:0] for each in values]
    held = HeldMemory(paths.budget)
    while True:
        degrees = offsets[1:].take(states) - offsets.take(states)
        if (moves_count := moves_count + int(degrees.sum())) > _MOVES_MAX:
            raise MustListError
        paths.budget.check()
        paths.spend(3 * ARRAY_STEP_WORK + MOVE_WORK * int(degrees.sum()))
        paths.spend(ENTRY_WORK * len(waiting.heads))
        held.add(_MOVE_BYTES * int(degrees.sum()))
        taken = graph.moves.take(spans(offsets.take(states), degrees))
        taken = taken._replace(tails=np.arange(count - len(states), count).repeat(degrees))
        waiting = Moves.joined(0, (waiting, taken))
        if not len(waiting.heads):
            break
        extended = _extended(apart, terms, values, degrees, taken.entries)
        values = [*map(np.append, waiting_values, extended)]
        # Complete the states of the least depth now. Moves to deeper ones keep waiting.
        is_due = depths.take(waiting.heads) == depths.take(waiting.heads).min()
        due = waiting.take(is_due)
        waiting = waiting.take(~is_due)
        values, waiting_values = [v[is_due] for v in values], [v[~is_due] for v in values]
        firsts, numbers = _merged(due.heads, values)
        parts.append(due._replace(heads=count + numbers))
        states = due.heads.take(firsts)
        values = [each.take(firsts) for each in values]
        levels.append((states, values))
        count += len(states)
    moves = Moves.joined(0, parts)
    return _copied(graph, levels, moves.take(stable_order(moves.tails)), paths.minimum)


def _by_length(
    graph: StateGraph, paths: PathSet, maximum: int | None, apart: Sequence[Fold]
) -> StateGraph:
    """Unroll the graph into levels, with a copy of the states for each path length.

    Paths with different values for the folds ``apart`` also get separate copies.
    """
    # Without a maximum or values to tell apart, copies are needed only up to the minimum length.
    # The original graph is appended after them.
    is_open = maximum is None and not apart
    shortest = 0 if graph.accepting.take(graph.starts).any() else 1
    if is_open and paths.minimum <= shortest:
        return graph
    offsets = graph.offsets()
    terms = [_as_keys(fold) for fold in apart]
    states = graph.starts
    values = [fold.first.astype(np.float64) for fold in apart]
    levels = [(states, values)]
    parts = list[Moves]()
    count = len(states)
    moves_count = 0
    held = HeldMemory(paths.budget)
    while len(states) and len(parts) != maximum:
        degrees = offsets[1:].take(states) - offsets.take(states)
        if (moves_count := moves_count + int(degrees.sum())) > _MOVES_MAX:
            raise MustListError
        paths.budget.check()
        paths.spend(2 * ARRAY_STEP_WORK + MOVE_WORK * int(degrees.sum()))
        held.add(_MOVE_BYTES * int(degrees.sum()))
        taken = graph.moves.take(spans(offsets.take(states), degrees))
        tails = np.arange(count - len(states), count).repeat(degrees)
        if is_open and len(levels) == paths.minimum:
            _, own_tails, heads, entries = graph.moves
            parts.append(Moves(0, tails, count + taken.heads, taken.entries))
            parts.append(Moves(0, count + own_tails, count + heads, entries))
            levels.append((np.arange(len(graph.positions)), []))
            break
        values = _extended(apart, terms, values, degrees, taken.entries)
        firsts, numbers = _merged(taken.heads, values)
        parts.append(Moves(0, tails, count + numbers, taken.entries))
        states = taken.heads.take(firsts)
        values = [each.take(firsts) for each in values]
        levels.append((states, values))
        count += len(states)
    return _copied(graph, levels, Moves.joined(0, parts), paths.minimum)


def _extended(
    apart: Sequence[Fold],
    terms: list[FloatArray],
    values: list[FloatArray],
    degrees: IntArray,
    entries: IntArray,
) -> list[FloatArray]:
    """The values of each fold after the ``entries`` that leave some states with ``values``."""
    return [
        UFUNCS[fold.operator](before.repeat(degrees), own.take(entries))
        if fold.formula is None
        else fold.formula.extended(before.repeat(degrees), entries)
        for fold, before, own in zip(apart, values, terms, strict=True)
    ]


def _copied(graph: StateGraph, levels: list[_Level], moves: Moves, minimum: int) -> StateGraph:
    """The graph of the copies in ``levels``. No path ends in the first ``minimum`` of these."""
    states, values = zip(*levels, strict=True)
    copied = np.concatenate(states)
    accepting = graph.accepting.take(copied)
    accepting[: sum(map(len, states[:minimum]))] = False
    return replace(
        graph,
        positions=graph.positions.take(copied),
        moves=moves._replace(states=len(copied)),
        values=[*map(np.concatenate, zip(*values, strict=True))],
        starts=np.arange(len(graph.starts)),
        accepting=accepting,
        used=graph.used.take(copied),
    )


def _as_keys(fold: Fold) -> FloatArray:
    """Convert the terms to floats. Mixed types are refused, as 1 and 1.0 would become equal."""
    for values in (fold.first, fold.terms):
        if values.dtype == object and {int, float} <= {*map(type, values)}:
            raise MustListError
    return fold.terms.astype(np.float64)


def _merged(heads: IntArray, values: list[FloatArray]) -> tuple[IntArray, IntArray]:
    """Group the moves that have the same target state and the same values.

    Returns one move of each group, and the group number of each move.
    """
    if not len(heads):
        return NO_IDS, NO_IDS
    if any((np.abs(each) >= EXACT_FLOAT_MAX).any() for each in values):
        raise MustListError
    if not values:
        states, numbers = numbered(heads)
        moves = np.empty_like(states)
        moves.put(numbers, np.arange(len(heads)))
        return moves, numbers
    keys = np.stack([*[each.view(np.int64) for each in values], heads])
    order = np.lexsort(keys)
    is_new = np.append(True, np.diff(keys.take(order, axis=1)).any(axis=0))
    numbers = np.empty_like(order)
    numbers[order] = is_new.cumsum() - 1
    return order[is_new], numbers
