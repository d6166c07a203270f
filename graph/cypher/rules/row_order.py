"""Decides whether a subquery that writes may run for many outer rows at once.

``MATCH (u:User) CALL (u) { CREATE (u)-[r:WROTE]->(p) }``::

    SubqueryForeach sees u; row by row      SubqueryForeach sees u
      Create (p), (u)-[r:WROTE]->(p)          Create (p), (u)-[r:WROTE]->(p)
    NodeByLabelScan u:User                  NodeByLabelScan u:User

The result must be the same as if the subquery ran for one row after another, and each run saw the
earlier writes. Each write operator guarantees that within its own input: SET applies dependent rows
in successive batches, MERGE finds what earlier rows created, and a step whose functions could see
its own writes takes one row at a time. Only DELETE first evaluates all rows. So the rows may run
together if

* what one write does is neither read nor overwritten by anything else in the inner plan, and
* each write gets its rows in the order of the outer rows.

An entity that a row has just created is private to it until another row finds it. So setting its
properties counts as part of its creation, and a MERGE of a relationship to it reads nothing from
other rows. Two MERGEs of a node by the same labels and keys commute if equal values are also
identical: a guard ensures that 1.0 does not occur beside 1. Writes to merged relationships of
different types do not overwrite each other.

A uniqueness constraint checks the values of all rows together, even temporary values. So these
exceptions do not apply if a row may overwrite a value that it has written.

``algebra/effects.py`` defines the reads and writes of each plan node. ``SET n += row`` is the
exception, because its keys are in the data. It gets a *guard*, which checks the maps of a chunk
before the chunk runs. No map may have a key that another step uses, unless ``n`` was found by that
key with the same value.
"""

from __future__ import annotations

from collections.abc import Iterator, Set
from dataclasses import replace
from typing import NamedTuple

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import assigned_by, bound_by
from rayft.graph.cypher.algebra.effects import (
    ANY_KEY,
    WRITES,
    Marks,
    changed_by,
    done_by,
    has_state,
    is_random,
    is_write,
    meet,
    reach_of,
    read_by,
    sees_own_writes,
    steps,
)
from rayft.graph.cypher.algebra.properties import below_run, keeps_order
from rayft.graph.cypher.plan.walk import stacked, with_children
from rayft.graph.cypher.planner.access_paths.conditions import Conditions, ensured_by
from rayft.graph.cypher.syntax.variables import free_variables

__all__ = ["row_order"]

# The scans and lookups, and the other steps that ``_deletes_what_it_finds`` allows.
_FINDERS = (p.AllNodesScan, p.IndexIn, p.IndexRange, p.IndexSeek, p.IdSeek, p.NodeLabelScan)
_PASSES_ON = (p.Argument, p.Filter, p.Prune, p.RowOrder)
_EXACT = s.ValueType((s.TypeName("INTEGER"), s.TypeName("STRING"), s.TypeName("BOOLEAN")))


def row_order(plan: p.Plan) -> p.Plan:
    """Keep a writing subquery's rows in order, and decide whether they must run one at a time."""
    if not isinstance(plan, p.Apply) or not plan.writes:
        return plan
    inner = _ordered(plan.inner)
    if has_state(inner):
        return replace(plan, inner=inner, each_row=True)
    # ``plan.plain`` names the imports that hold no entity. That is no longer certain for a name to
    # which the inner plan assigns a new value.
    assigned = [assigned_by(step) for step in steps(inner) if not isinstance(step, p.Recall)]
    guards = _Judge(inner, frozenset(plan.plain).difference(*assigned)).guards()
    if guards == () and plan.plain and _Judge(inner, frozenset()).guards() == ():
        plan = replace(plan, plain=())  # the rows may run together even if they hold entities
    return replace(plan, inner=inner, each_row=guards is None, guards=guards or ())


# --------------------------------------------------------------------------- order


def _ordered(plan: p.Plan) -> p.Plan:
    """Insert a ``RowOrder`` below each write whose input rows might be out of order."""
    # The rule runs bottom-up, so it has already processed this step's inner plan.
    if isinstance(plan, (p.Apply, p.Merge)):
        step: p.Plan = replace(plan, input=_ordered(plan.input))
    else:
        step = with_children(plan, _ordered)
    needs_order = sees_own_writes(step) if isinstance(step, p.Create) else is_write(step)
    if needs_order and isinstance(step, p.Step) and not _keeps_order(step.input):
        return stacked([step], p.RowOrder(step.input, rows=step.input.rows))
    return step


def _keeps_order(plan: p.Plan) -> bool:
    """Whether an inner plan is guaranteed to preserve the order of its outer rows."""
    while not isinstance(plan, (p.Argument, p.RowOrder)):
        if not keeps_order(plan) and not isinstance(plan, p.Sort):
            return False
        plan = p.children(plan)[0]
    return True


# --------------------------------------------------------------------------- conflicts


def _created(plan: p.Plan) -> set[str]:
    """Return the variables that certainly hold an entity which CREATE made for the current row."""
    if isinstance(plan, p.Project):
        return {name for name in _created(plan.input) if (name, s.Variable(name)) in plan.items}
    if not isinstance(plan, (*WRITES, p.BuildPath, p.Filter, p.RowOrder, *_FINDERS)):
        return set()
    return _created(plan.input) | (bound_by(plan) if isinstance(plan, p.Create) else set())


def _without_own_items(write: p.Plan) -> p.Plan:
    """Remove from a write the items that set properties of entities created by the same row."""

    def others(items: tuple[p.UpdateItem, ...], own: Set[str]) -> tuple[p.UpdateItem, ...]:
        subjects = [s.Variable(name) for name in own]
        return tuple(i for i in items if i.subject not in subjects or i.action.endswith("labels"))

    if isinstance(write, p.Update):
        return replace(write, items=others(write.items, _created(write)))
    if isinstance(write, p.Merge):
        return replace(write, on_create=others(write.on_create, bound_by(write)))
    return write


def _without_own_search(node: p.Plan) -> p.Plan:
    """Ignore the match of a relationship MERGE if the same row has created one of its end nodes."""
    if isinstance(node, p.Merge) and node.fast == "relationship" and _created(node) & {*node.bound}:
        return replace(node, match=p.Argument())
    return node


def _have_other_types(write: p.Plan, other: p.Plan) -> bool:
    """Whether two writes change nothing but properties of relationships of different types."""
    types = {_changed_type(write), _changed_type(other)}
    return len(types) == 2 and "" not in types


def _changed_type(write: p.Plan) -> str:
    """If a write only changes the relationship that was just merged, return its type; else ""."""
    if not isinstance(write, (p.Update, p.Merge)):
        return ""
    items = write.items if isinstance(write, p.Update) else write.on_create + write.on_match
    maker, _ = below_run(write, p.Update, p.Prune, p.RowOrder)
    for new in maker.relationships if isinstance(maker, p.Merge) else ():
        if all(item.subject == s.Variable(new.variable) for item in items):
            return new.type
    return ""


def _exact_values(values: dict[str, s.Expression]) -> p.Guard:
    """Create a run-time check that the values are integers, strings or booleans.

    Equal values of these types are identical, unlike 1 and 1.0.
    """
    tests = tuple((key, s.IsTyped(value, _EXACT, False)) for key, value in values.items())
    return p.Guard(s.MapLiteral(tests), tuple((key, s.Literal(True)) for key in values))


class _WrittenProperty(NamedTuple):
    """A property that a write sets or removes. The key ``None`` stands for any."""

    subject: s.Expression
    key: str | None
    own: bool  # whether the same row is known to have created the subject


def _keys(properties: s.Expression | None) -> list[str | None]:
    if isinstance(properties, s.MapLiteral):
        return [key for key, _ in properties.items]
    return [] if properties is None else [None]


def _written(node: p.Plan) -> Iterator[_WrittenProperty]:
    if isinstance(node, p.Apply) and node.writes:
        for inner in steps(node.inner):
            yield from _written(inner)
    if isinstance(node, (p.Create, p.Merge)):
        made: tuple[p.CreateNode | p.CreateRelationship, ...] = (*node.nodes, *node.relationships)
        for new in made:
            for key in _keys(new.properties):
                yield _WrittenProperty(s.Variable(new.variable), key, True)
    if isinstance(node, p.Update):
        yield from _written_by_items(node.items, _created(node))
    if isinstance(node, p.Merge):
        yield from _written_by_items(node.on_create, bound_by(node))
        yield from _written_by_items(node.on_match, set())


def _written_by_items(
    items: tuple[p.UpdateItem, ...], created: Set[str]
) -> Iterator[_WrittenProperty]:
    for item in items:
        own = isinstance(item.subject, s.Variable) and item.subject.name in created
        if item.action == "merge":
            yield from (_WrittenProperty(item.subject, key, own) for key in _keys(item.value))
        elif item.action != "add_labels":
            # Removing a label counts as writing any key, since it lifts the label's constraints.
            yield _WrittenProperty(
                item.subject, item.key if item.action == "property" else None, own
            )


def _may_replace(written: list[_WrittenProperty]) -> bool:
    """Whether a property of a newly created entity may be written twice."""
    own: dict[s.Expression, list[str | None]] = {}
    for each in written:
        if each.own:
            own.setdefault(each.subject, []).append(each.key)
    # A write through any other variable may also hit a newly created entity.
    others = {each.key for each in written if not each.own}
    groups = ([*keys, *others] for keys in own.values())
    return any(len(set(keys)) < len(keys) or (None in keys and len(keys) > 1) for keys in groups)


def _replaces(nodes: list[p.Plan]) -> bool:
    """Whether SET or REMOVE names a property that CREATE has given to the same variable."""
    given = [each for node in nodes if isinstance(node, p.Create) for each in _written(node)]
    changed = (each for node in nodes if isinstance(node, p.Update) for each in _written(node))
    return any(each.key is not None and each in given for each in changed)


class _Judge:
    """Detects whether one step of a subquery reads or overwrites what another step writes."""

    def __init__(self, inner: p.Plan, plain: frozenset[str]) -> None:
        self.nodes = list(steps(inner))
        self.plain = plain
        self._strict = _may_replace([each for node in self.nodes for each in _written(node)])
        self._merges = {id(node): self._merged_by(node) for node in self.nodes}

    def guards(self) -> tuple[p.Guard, ...] | None:
        """Return the run-time checks that allow a chunk to run as a batch; None if it never may."""
        if any(isinstance(node, p.Delete) and sees_own_writes(node) for node in self.nodes):
            return None
        if self._deletes_what_it_finds():
            return ()
        if _replaces(self.nodes):
            return None
        found: list[p.Guard] = []
        exact: list[p.Guard] = []
        for write in filter(is_write, self.nodes):
            shared, maps = write if self._strict else _without_own_items(write), []
            if isinstance(shared, p.Update):
                maps = [*filter(self._is_guarded, shared.items)]
                shared = replace(shared, items=tuple(i for i in shared.items if i not in maps))
            twins = [] if self._strict else self._twins(write)
            touched = self._touched_by_others((write, *twins))
            if twins:
                exact.append(_exact_values(self._merges[id(write)]))
            if meet(done_by(shared), touched) or (maps and ANY_KEY in touched):
                return None
            keys = frozenset(name for kind, name in touched if kind == "key" and name is not None)
            found += [self._guard(item, keys) for item in maps]
        # Allow at most one ``SET n += map``, since two could overwrite each other's properties.
        return (*found, *exact) if len(found) < 2 else None

    def _deletes_what_it_finds(self) -> bool:
        """Whether the inner plan only finds entities by one scan or lookup, and deletes them.

        If an earlier row deletes an entity, a later row that matches it would delete it anyway.
        """
        delete, *others = self.nodes
        finders = [node for node in others if isinstance(node, _FINDERS)]
        if not isinstance(delete, p.Delete) or len(finders) != 1 or reach_of(delete):
            return False
        variable = finders[0].variable
        return (
            all(expression == s.Variable(variable) for expression in delete.expressions)
            and all(isinstance(node, (*_FINDERS, *_PASSES_ON)) for node in others)
            and free_variables(delete) <= self.plain | {variable}
        )

    def _merged_by(self, node: p.Plan) -> dict[str, s.Expression]:
        """Return a simple node MERGE's properties if the outer row determines them, else {}."""
        if not isinstance(node, p.Merge) or node.fast != "node" or node.named:
            return {}
        given = node.nodes[0].properties
        plain = not node.on_create and not node.on_match and self._is_known(given)
        # A guard evaluates the properties for every outer row, so no earlier step may drop rows.
        each = all(isinstance(step, (p.Argument, p.Create, p.Merge)) for step in steps(node))
        return dict(given.items) if plain and each and isinstance(given, s.MapLiteral) else {}

    def _twins(self, write: p.Plan) -> list[p.Plan]:
        """Return the other simple node MERGEs that have the same labels and keys as ``write``."""
        keys = self._merges[id(write)].keys()
        if not keys or not isinstance(write, p.Merge):
            return []
        merges = [other for other in self.nodes if isinstance(other, p.Merge)]
        alike = [other for other in merges if self._merges[id(other)].keys() == keys]
        return [o for o in alike if o is not write and o.nodes[0].labels == write.nodes[0].labels]

    def _touched_by_others(self, writes: tuple[p.Plan, ...]) -> Marks:
        marks: Marks = frozenset()
        own = set(map(id, writes))
        for other in self.nodes:
            if id(other) not in own:
                marks |= read_by(other if self._strict else _without_own_search(other), self.plain)
                if is_write(other) and not _have_other_types(writes[0], other):
                    marks |= changed_by(other if self._strict else _without_own_items(other))
        return marks

    def _is_guarded(self, item: p.UpdateItem) -> bool:
        """Whether an item is ``SET n += map``, with a map that the outer row determines."""
        is_map = item.action == "merge" and not isinstance(item.value, s.MapLiteral)
        return is_map and isinstance(item.subject, s.Variable) and self._is_known(item.value)

    def _guard(self, item: p.UpdateItem, keys: frozenset[str]) -> p.Guard:
        assert item.value is not None and isinstance(item.subject, s.Variable)
        tests = [test for node in self.nodes for test in ensured_by(node) if not is_random(test)]
        equal = Conditions(item.subject.name, tests, self.plain).equal
        same = {key: each.value for key, each in equal.items()}
        return p.Guard(item.value, tuple((key, same.get(key)) for key in sorted(keys)))

    def _is_known(self, value: s.Expression | None) -> bool:
        """Whether a value can be computed from the outer row before the subquery runs."""
        return free_variables(value) <= self.plain and not is_random(value) and not reach_of(value)
