"""Plans the renames and removals in the graph that follow from a schema migration in PostgreSQL.

``plan_migration`` compares each table's earlier ``AppliedTable`` with its new one, and returns a
list of steps, which ``steps.py`` carries out. This module has no side effects.

The steps run before a refresh, which knows only the labels, types and properties of the new
mapping. They rename whatever continues under another name, so that it keeps the data that users
have added in the graph. They remove whatever only the earlier mapping has written.

For example, after ``ALTER TABLE users RENAME TO people``, the label changes from ``User`` to
``Person``, and the step is ``Step("rename", Scope("User"), new_name="Person")``. A *refresh*
compares whole tables with the graph.
"""

from collections import Counter
from collections.abc import Container, Hashable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from msgspec.structs import replace

from rayft.transfer.constraints import key_constraint_name
from rayft.transfer.follow.applied import AppliedColumn, AppliedTable, Scope, Step
from rayft.transfer.refresh.difference import FormerKey

_SPARE: Final = "RayftRenamed"  # a temporary name, while several things swap their names


class Succession(NamedTuple):
    """A mapped table before and after. ``old`` is None if it is new, and ``new`` if it is gone."""

    old: AppliedTable | None
    new: AppliedTable | None
    columns: dict[str, str]  # maps the old names of the columns to the new ones
    same_columns: frozenset[str] = frozenset()  # the old ones that were not replaced by a copy

    @property
    def keeps_kind(self) -> bool:
        """Whether the table is mapped to nodes both times, or to relationships both times."""
        old = self.old
        new = self.new
        return bool(old and new and ((old.labels and new.labels) or (old.type and new.type)))


@dataclass(frozen=True, slots=True)
class Migration:
    """The steps that adapt the graph to a new mapping, and that mapping's records."""

    steps: tuple[Step, ...]
    tables: list[AppliedTable]  # the new ones, with what they must remember of the old
    labels: dict[str, str]  # maps the labels that change to their new names
    constraints: list[str]  # the names of the subscriber's own constraints that are outdated
    notes: list[str]


def plan_migration(
    successions: Sequence[Succession], required: Container[tuple[str, str]]
) -> Migration:
    """Plan the steps from the old mappings to the new ones.

    ``required`` has the (label or type, property) pairs that constraints require, which are
    therefore neither renamed nor removed.

    The steps come in this order: labels, relationship types, and then each table's properties. In
    each part, removals precede renames, which may need the freed names. A ``Scope`` is a label, or
    a relationship type with the labels of its ends.
    """
    olds = [one.old for one in successions if one.old]
    news = [one.new for one in successions if one.new]
    continued = [one for one in successions if one.keeps_kind]
    labels = _renamed_labels(continued, olds, news)

    # Delete the nodes of labels that are no longer mapped, and rename labels.
    steps = [*_dropped_nodes(olds, news, labels)]
    steps += (Step("rename", Scope(old), new_name=new) for old, new in _in_order(labels, _SPARE))
    steps += _relationship_steps(continued, olds, news, labels)

    # Remove and rename the properties of each table that continues.
    tables = []
    notes = list[str]()
    tables_per_scope = Counter(new.scope for new in news)
    written = {pair for new in news for pair in _properties(new, with_fallbacks=False)}
    fallbacks = {pair for new in news for pair in _properties(new, with_fallbacks=True)}
    for one in successions:
        old = one.old
        new = one.new
        if old and new and one.keeps_kind:
            properties = [(a.property, b.property) for a, b in _surviving(one)]
            renamed = _one_to_one(properties) if tables_per_scope[new.scope] == 1 else {}
            property_steps, still_required = _property_steps(
                old, new, renamed, written, fallbacks, required
            )
            steps += [*property_steps, *_lost_labels(old, new, news)]
            notes += (_still_required(new, column.property) for column in still_required)
            new = replace(
                new, columns=(*new.columns, *still_required), former_key=_former_key(one, renamed)
            )
        if new:
            tables.append(new)
    return Migration(tuple(steps), tables, labels, [*_outdated_constraints(successions)], notes)


def _relationship_steps(
    continued: Sequence[Succession],
    olds: Sequence[AppliedTable],
    news: Sequence[AppliedTable],
    labels: dict[str, str],
) -> Iterator[Step]:
    """Yield the deletions of relationships that are no longer mapped, and then the renames.

    These run after the renames in ``labels``, so they name the ends by their new labels.
    """

    def relabelled(scope: Scope) -> Scope:
        ends = tuple(labels.get(label, label) for label in scope.ends)
        return Scope(scope.name if ends else labels.get(scope.name, scope.name), ends)

    old_links = [relabelled(scope) for old in olds for _, scope in old.links()]
    new_links = {scope for new in news for _, scope in new.links()}
    links = [(relabelled(old), new) for one in continued for old, new in _paired_links(one)]
    renamed_types = _one_to_one([(old, new) for old, new in links if old.ends == new.ends])
    kept = new_links - {*renamed_types.values()}
    for scope in dict.fromkeys(old_links):
        if scope not in renamed_types and scope not in kept:
            yield Step("delete", scope)
    for ends in dict.fromkeys(scope.ends for scope in renamed_types):
        renamed = {old.name: new.name for old, new in renamed_types.items() if old.ends == ends}
        for old_type, new_type in _in_order(renamed, _SPARE):
            yield Step("rename", Scope(old_type, ends), new_name=new_type)


def _one_to_one[H: Hashable](pairs: Sequence[tuple[H, H]]) -> dict[H, H]:
    """Keep the pairs that change a name, and share neither side with another pair."""
    olds, news = (Counter(pair[side] for pair in {*pairs}) for side in (0, 1))
    return {old: new for old, new in pairs if old != new and olds[old] == news[new] == 1}


def _in_order(renamed: dict[str, str], spare: str) -> Iterator[tuple[str, str]]:
    """Order renames so that each new name is free. A cycle passes through ``spare``.

    For example, swapping a and b yields (a, spare), (b, a), (spare, b).
    """
    left = dict(renamed)
    while left:
        if (old := next((name for name in left if left[name] not in left), None)) is None:
            old = next(iter(left))
            left[spare] = left[old]
            left[old] = spare
        yield old, left.pop(old)


def _renamed_labels(
    pairs: Sequence[Succession], olds: Sequence[AppliedTable], news: Sequence[AppliedTable]
) -> dict[str, str]:
    """Map the old first label of each table to its new one, where a plain rename is safe."""
    firsts = [(p.old.labels[0], p.new.labels[0]) for p in pairs if p.old and p.new and p.old.labels]
    # A label that is also a second one belongs to the nodes of other tables, too.
    shared = {label for table in (*olds, *news) for label in table.labels[1:]}
    return {old: new for old, new in _one_to_one(firsts).items() if not shared & {old, new}}


def _dropped_nodes(
    olds: Sequence[AppliedTable], news: Sequence[AppliedTable], labels: dict[str, str]
) -> Iterator[Step]:
    """Yield a deletion for each old label that is neither renamed (``labels``) nor still filled."""
    kept = {label for new in news for label in new.labels} - {*labels.values()}
    kept |= {one.label for new in news for one in new.references if one.create}
    for label in dict.fromkeys(old.labels[0] for old in olds if old.labels):
        if label not in labels and label not in kept:
            yield Step("delete", Scope(label))


def _lost_labels(
    old: AppliedTable, new: AppliedTable, news: Sequence[AppliedTable]
) -> Iterator[Step]:
    """Yield a removal for each additional label that the table's nodes no longer get."""
    wanted = {label for one in news if one.scope == new.scope for label in one.labels}
    yield from (Step("remove label", new.scope, one) for one in old.labels[1:] if one not in wanted)


def _paired_links(one: Succession) -> Iterator[tuple[Scope, Scope]]:
    """Yield (old scope, new scope) for the relationships that come from the same columns."""
    assert one.old and one.new
    for columns, scope in one.old.links():
        successors = tuple(map(one.columns.get, columns))
        yield from ((scope, new) for others, new in one.new.links() if others == successors)


def _properties(table: AppliedTable, *, with_fallbacks: bool) -> Iterator[tuple[Scope, str]]:
    """Yield (scope, property) for all that a table writes.

    *Fallbacks* are the properties that store a foreign key while it finds no node.
    """
    for column in table.columns:
        scope = Scope(column.owner) if column.owner else table.scope
        names = [column.property, *column.fallbacks] if with_fallbacks else [column.property]
        yield from ((scope, name) for name in names if name)


def _surviving(one: Succession) -> Iterator[tuple[AppliedColumn, AppliedColumn]]:
    """Yield the columns that the table's own entities store both before and after."""
    assert one.old and one.new
    for old in one.old.columns:
        new = one.new.column(one.columns.get(old.name, ""))
        if old.property and new.property and not (old.owner or new.owner):
            yield old, new


def _property_steps(
    old: AppliedTable,
    new: AppliedTable,
    renamed: dict[str, str],
    written: Container[tuple[Scope, str]],
    fallbacks: Container[tuple[Scope, str]],
    required: Container[tuple[str, str]],
) -> tuple[list[Step], list[AppliedColumn]]:
    """Return the steps for a table's properties, and the columns that must stay for now."""
    steps = []
    still_required = []
    renamed = {a: b for a, b in renamed.items() if (new.scope.name, a) not in required}
    for column in old.columns:
        scope = Scope(column.owner) if column.owner else new.scope
        unwanted = [name for name in column.fallbacks if (scope, name) not in fallbacks]
        name = column.property
        if name and (column.owner or name not in renamed) and (scope, name) not in written:
            if (scope.name, name) in required:
                still_required.append(AppliedColumn("", property=name, owner=column.owner))
            else:
                unwanted.append(name)
        steps += [Step("remove property", scope, name) for name in unwanted]
    steps += [Step("rename property", new.scope, *pair) for pair in _in_order(renamed, _SPARE)]
    return steps, still_required


def _still_required(table: AppliedTable, name: str) -> str:
    return (
        f"{table.name} has no column for {name!r} now, but a constraint of :{table.scope.name} "
        "requires that property. New rows become dead letters until you change the constraint"
    )


def _former_key(one: Succession, renamed: dict[str, str]) -> FormerKey | None:
    """Return the properties that match rows with their entities after a change of key.

    Returns None if the key is unchanged, or no such properties exist.
    """
    old = one.old
    new = one.new
    assert old and new
    # The properties whose stored values stay comparable, from their old names to the new.
    comparable = {
        a.property: b.property
        for a, b in _surviving(one)
        if renamed.get(a.property, a.property) == b.property
        if (a.source_type, a.type) == (b.source_type, b.type)
    }
    # A table without a key is matched by all its properties.
    old_key: Sequence[str]
    old_key = old.key_properties or [column.property for column in old.columns if column.property]
    new_key = new.key_properties or [column.property for column in new.columns if column.property]
    is_same_key = {*map(comparable.get, old_key)} == {*new_key} and one.same_columns >= {*old.key}
    if is_same_key and old.former_key is None:
        return None
    may_repeat = bool(new.type or not old.key_properties)
    # An earlier change of key that no refresh has completed still decides what is stored.
    old_key, may_repeat = old.former_key or (old_key, may_repeat)
    # Match by the old key if all of it survives, and otherwise by the other surviving properties.
    if comparable.keys() >= {*old_key} and {*map(comparable.get, old_key)} != {*new_key}:
        return FormerKey(tuple(comparable[name] for name in old_key), may_repeat)
    non_key = tuple(name for name in comparable.values() if name not in new.key_properties)
    # Relationships also have their ends.
    return FormerKey(non_key, may_repeat) if non_key or new.type else None


def _outdated_constraints(successions: Sequence[Succession]) -> Iterator[str]:
    """Yield the names of the key constraints whose table, label or key has changed or is gone."""
    for old, new, columns, _ in successions:
        if old and old.labels and old.key:
            key = tuple(map(columns.get, old.key))
            before = old.scope, old.qualified_name, key, old.key_properties
            if not new or before != (new.scope, new.qualified_name, new.key, new.key_properties):
                yield key_constraint_name(old.labels[0], old.qualified_name)
