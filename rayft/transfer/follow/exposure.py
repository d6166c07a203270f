"""Detects when following a schema migration would reveal data that a DENY privilege hides.

Privileges refer to labels, types and properties by name. A renamed table or column is safe, because
it keeps its name in the graph (``precedents.py``). This module finds the other cases: another table
or column takes that name, a column becomes a relationship or the other way round, or the condition
of a privilege loses the property that it tests. The session then stops before it writes. These
functions have no side effects.

A ``Place`` is where the graph keeps some data: a label, a relationship type, or a property of
either. ``Guards`` tells which places the privileges name or hide.

For example, a role is denied the property ``Order.customer_id``. A migration declares that column a
foreign key, so it would become a relationship, which the role could see. ``exposures`` then yields
a message with the DENY statement that is needed. A ``Succession`` pairs a table's old mapping with
its new one.
"""

from collections.abc import Iterator, Sequence

from rayft.transfer.follow.applied import AppliedTable
from rayft.transfer.follow.migration import Succession
from rayft.transfer.guarded_names import Guards, Place


def guarded_places(tables: Sequence[AppliedTable], guards: Guards) -> Iterator[Place]:
    """Yield the labels, types and properties of tables whose names a privilege depends on."""
    for table in (one for one in tables if one.scope.name):
        columns = (place for one in table.columns for place in _places_of_column(table, one.name))
        yield from filter(guards.name, (_place_of_rows(table), *columns))


def exposures(successions: Sequence[Succession], guards: Guards) -> Iterator[str]:
    """Yield a sentence with its remedy for each exposure."""
    old_tables = {one.old.oid: one.old for one in successions if one.old}
    for old, new, columns, _ in successions:
        # A table that is kept beside its copy counts as a new one, but has the same rows.
        if new and not old and new.oid in old_tables:
            names_by_number = {one.number: one.name for one in new.columns}
            former = old_tables[new.oid]
            names = {
                one.name: names_by_number[one.number]
                for one in former.columns
                if one.number in names_by_number
            }
            yield from _exposing_moves(former, new, names, guards)
        elif old and new:
            yield from _exposing_moves(old, new, columns, guards)
            yield from _broken_conditions(old, new, columns, guards)


def _exposing_moves(
    old: AppliedTable, new: AppliedTable, columns: dict[str, str], guards: Guards
) -> Iterator[str]:
    """Yield a message for each place whose hidden data would move to a visible place."""
    pairs = [(_place_of_rows(old), _place_of_rows(new))]
    # If the rows as a whole would be exposed, their columns need no message of their own.
    if not guards.expose(*pairs[0]):
        for name, successor in columns.items():
            before = list(_places_of_column(old, name))
            # A foreign key that stays where it was shows nothing new in a second place.
            pairs += [
                (before[0], after)
                for after in _places_of_column(new, successor)
                if before and all(guards.expose(one, after) for one in before)
            ]
    for source, target in pairs:
        if guards.expose(source, target):
            yield f"{new.name}: {source} would become {target}. Hide that, too: {target.denial}"


def _broken_conditions(
    old: AppliedTable, new: AppliedTable, columns: dict[str, str], guards: Guards
) -> Iterator[str]:
    """Yield a message for each property that a denial tests, and that would change."""
    for before in old.columns:
        place = _place_of_rows(old)._replace(key=before.property)
        after = new.column(columns.get(before.name, ""))
        if guards.test(place) and (before.property, before.type) != (after.property, after.type):
            yield (
                f"{new.name}: the condition of a denial tests {place}, which would be removed, "
                "renamed or converted. Replace that denial"
            )


def _place_of_rows(table: AppliedTable) -> Place:
    """Return the place of a table's nodes or relationships as a whole."""
    return Place((table.type,), table.scope.ends) if table.type else Place(table.labels)


def _places_of_column(table: AppliedTable, name: str) -> Iterator[Place]:
    """Yield where the graph has a column: as a property, as relationships, or as both."""
    column = table.column(name)
    if column.property:
        owner = Place((column.owner,)) if column.owner else _place_of_rows(table)
        yield owner._replace(key=column.property)
    if table.type and any(name in end.columns for end in table.references):
        yield _place_of_rows(table)
    for key, scope in table.links():
        if name in key:
            yield Place((scope.name,), scope.ends)
