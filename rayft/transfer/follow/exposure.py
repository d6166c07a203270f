"""Detects when following a schema migration would reveal data that a DENY privilege hides.

Privileges refer to labels, types and properties by name. A renamed table or column is safe, because
it keeps its name in the graph (``precedents.py``). This module finds the other cases: another table
or column takes that name, a column becomes a relationship or the other way round, or the condition
of a privilege loses the property that it tests. The session then stops before it writes. These
functions have no side effects.

A ``Place`` is where the graph keeps some data: a label, a relationship type, or a property of
either. ``Guards`` tells which places the privileges name or hide.
"""

from collections.abc import Iterator, Sequence

from rayft.transfer.follow.applied import AppliedTable
from rayft.transfer.follow.migration import Succession
from rayft.transfer.guarded_names import Guards, Place


def guarded_places(tables: Sequence[AppliedTable], guards: Guards) -> Iterator[Place]:
    """Yield the labels, types and properties of tables whose names a privilege depends on."""
    for table in (one for one in tables if one.scope.name):
        columns = (place for one in table.columns for place in _places(table, one.name))
        yield from filter(guards.name, (_rows(table), *columns))


def exposures(successions: Sequence[Succession], guards: Guards) -> Iterator[str]:
    """Yield a sentence with its remedy for each exposure."""
    olds = {one.old.oid: one.old for one in successions if one.old}
    for old, new, columns, _ in successions:
        # A table that is kept beside its copy counts as a new one, but has the same rows.
        if new and not old and new.oid in olds:
            same = {one.number: one.name for one in new.columns}
            former = olds[new.oid]
            names = {one.name: same[one.number] for one in former.columns if one.number in same}
            yield from _moves(former, new, names, guards)
        elif old and new:
            yield from _moves(old, new, columns, guards)
            yield from _lost_tests(old, new, columns, guards)


def _moves(
    old: AppliedTable, new: AppliedTable, columns: dict[str, str], guards: Guards
) -> Iterator[str]:
    """Yield a message for each place whose hidden data would move to a visible place."""
    pairs = [(_rows(old), _rows(new))]
    if not guards.expose(*pairs[0]):
        for name, successor in columns.items():
            before = list(_places(old, name))
            # A foreign key that stays where it was shows nothing new in a second place.
            pairs += [
                (before[0], after)
                for after in _places(new, successor)
                if before and all(guards.expose(one, after) for one in before)
            ]
    for source, target in pairs:
        if guards.expose(source, target):
            yield f"{new.name}: {source} would become {target}. Hide that, too: {target.denial}"


def _lost_tests(
    old: AppliedTable, new: AppliedTable, columns: dict[str, str], guards: Guards
) -> Iterator[str]:
    """Yield a message for each property that a denial tests, and that would change."""
    for before in old.columns:
        place = _rows(old)._replace(key=before.property)
        after = new.column(columns.get(before.name, ""))
        if guards.test(place) and (before.property, before.type) != (after.property, after.type):
            yield (
                f"{new.name}: the condition of a denial tests {place}, which would be removed, "
                "renamed or converted. Replace that denial"
            )


def _rows(table: AppliedTable) -> Place:
    """Return the place of a table's nodes or relationships as a whole."""
    return Place((table.type,), table.scope.ends) if table.type else Place(table.labels)


def _places(table: AppliedTable, name: str) -> Iterator[Place]:
    """Yield where the graph has a column: as a property, as relationships, or as both."""
    column = table.column(name)
    if column.property:
        owner = Place((column.owner,)) if column.owner else _rows(table)
        yield owner._replace(key=column.property)
    if table.type and any(name in end.columns for end in table.references):
        yield _rows(table)
    for key, scope in table.links():
        if name in key:
            yield Place((scope.name,), scope.ends)
