"""Reads and writes what a database remembers about the tables of its sources.

Each load records its tables: what their rows have become, and the user's answers. Later loads read
the records instead of guessing. ``graph/storage/sources.py`` stores them.

The server decides by the user's privileges whether these are shared records, or the user's own. A
load goes on without records if its user may not execute their procedures, or while the cluster has
servers of 0.13.0. That release kept no records, but named the constraint of each key after its
table. Such constraints are *adopted*: they count as records, and the next load stores them as such.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

import msgspec
from msgspec import structs

from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.graph.library.procedures.source_procedures import READ_SOURCES, REMEMBER
from rayft.graph.storage.sources import TableRecord
from rayft.transfer.constraints import key_constraint_name, read_constraints
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.recorded_table import Key, RecordedTable, location_of, new_identity
from rayft.transfer.progress import RECORDS_UNAVAILABLE
from rayft.transfer.questions import Choice, Question
from rayft.transfer.tables.frame_tables import FrameTable
from rayft.transfer.target_graph import has_any

_READ: Final = f"CALL {READ_SOURCES}() YIELD source, table, mapping RETURN source, table, mapping"
_OWN_ONLY: Final = f"CALL {READ_SOURCES}() YIELD seesShared WHERE NOT seesShared RETURN 1 LIMIT 1"
_WRITE: Final = f"CALL {REMEMBER}($changes)"
FILE_TABLE: Final = "rows by "  # how 0.13.0 began the name of any table but a SQL server's
_OFFERED_SOURCES_MAX: Final = 5
_LOCATIONS_MAX: Final = 20  # of one table; a job may read it from a new temporary folder each day

# The source and the name of a table, with its new record, or with None to drop the record.
_Change = tuple[str, str, TableRecord | None]


def recorded_tables(database: JobHandle) -> list[RecordedTable]:
    """Return the records of all sources, with those that the constraints of 0.13.0 stand for."""
    stored = [*_stored_tables(database).values()]
    return [*stored, *_adopted_tables(database, stored)]


def sees_only_own_records(database: JobHandle) -> bool:
    """Whether the user has records, but may not see those of the tables that others have loaded."""
    return bool(_stored_tables(database) and database.run(_OWN_ONLY, {}))


def _stored_tables(database: JobHandle) -> dict[tuple[str, str], RecordedTable]:
    """Return the stored records, by their source and the name under which they are listed."""
    try:
        rows = database.run(_READ, {})
    except QueryError as error:
        if error.code not in RECORDS_UNAVAILABLE:
            raise
        return {}
    found = {}
    for source, name, mapping in rows:
        with suppress(msgspec.DecodeError):  # a record that no importer has written says nothing
            found[source, name] = msgspec.json.decode(mapping, type=RecordedTable)
    return found


def _adopted_tables(
    database: JobHandle, stored: Sequence[RecordedTable]
) -> Iterator[RecordedTable]:
    known = {table.node_key for table in stored}
    for constraint in read_constraints(database):
        prefix = key_constraint_name(constraint.owner)
        is_key = constraint.of_nodes and constraint.is_unique and constraint.name.startswith(prefix)
        if is_key and (constraint.owner, constraint.properties) not in known:
            table = constraint.name.removeprefix(prefix)
            is_file = table.startswith(FILE_TABLE)
            yield RecordedTable(
                name=constraint.name,
                labels=(constraint.owner,),
                key_properties=constraint.properties,
                properties=constraint.properties,
                has_guessed_key=is_file,
                sql_table="" if is_file else table,
                is_adopted=True,
            )


def is_in_graph(database: JobHandle, table: RecordedTable) -> bool:
    """Whether the graph still has entities of a table. Otherwise its next load begins afresh."""
    if table.type:
        return has_any(database, table.type, ("", ""))
    return not table.labels or has_any(database, table.labels[0])


def known_keys(database: JobHandle) -> list[Key]:
    """Return the keys of nodes: those with a uniqueness constraint, and those that loads used."""
    rules = (one for one in read_constraints(database) if one.of_nodes and one.is_unique)
    keys = [(rule.owner, rule.properties) for rule in rules]
    constrained = {label for label, _ in keys}
    guessed = (
        table.node_key for table in _stored_tables(database).values() if table.has_guessed_key
    )
    keys += [key for key in guessed if key and key[0] not in constrained]
    return [*dict.fromkeys(keys)]


def record_of(mapped: MappedTable, source: str) -> RecordedTable:
    """Describe a table that a source is loading."""
    table = mapped.table
    mapping = mapped.mapping
    is_frame = isinstance(table, FrameTable)
    record = RecordedTable(
        source=source,
        name="" if is_frame else table.name,
        container=table.container,
        part=table.part,
        labels=mapping.labels,
        type=mapping.type,
        key=mapping.key,
        key_properties=mapping.key_properties,
        properties=tuple(mapping.column(name).name for name in mapping.own_columns(table.header)),
        header=tuple(table.header),
        ends=mapping.ends,
        references=mapping.references,
        answers=table.answers,
        has_guessed_key=table.has_guessed_key,
        is_matched_by_key=table.is_matched_by_key,
        has_guessed_name=table.has_guessed_name,
        sql_table=table.source_table,
        versions=table.versions,
    )
    if not record.is_of_file:
        return record
    earlier = table.record
    if not (earlier and table.is_recognized and earlier.has_same_label_or_type(record)):
        earlier = RecordedTable(identity=new_identity(table))
    locations = earlier.locations
    if table.location and not earlier.has_location_of(table):
        locations = (*locations, location_of(table))[-_LOCATIONS_MAX:]
    return structs.replace(record, identity=earlier.identity, locations=locations)


def remember(database: JobHandle, tables: Sequence[MappedTable], *, takes: bool = False) -> None:
    """Record the tables of a load. Nothing is written if their records are up to date.

    ``takes`` says that the user has claimed for these tables all entities of their labels and
    types, so that no other table of the source has any of them.
    """
    stored = _stored_tables(database)
    earlier = [*stored.values(), *_adopted_tables(database, [*stored.values()])]
    loaded = [record_of(mapped, database.source) for mapped in tables]
    loaded = [table for table in loaded if table.labels or table.type]
    wanted = _listed(_after_load(earlier, loaded, takes=takes))
    changes: list[_Change] = [(*name, None) for name in stored if name not in wanted]
    for name, table in wanted.items():
        if stored.get(name) != table:
            answers = tuple(
                f"--{flag} {value}" if value else f"--{flag}" for flag, value in table.answers
            )
            mapping = msgspec.json.encode(table).decode()
            changes.append((*name, TableRecord(table.patterns, answers, mapping)))
    if changes:
        _write(database, changes)


def forget_emptied(database: JobHandle, tables: Sequence[MappedTable]) -> None:
    """Before a load fills an empty label or type, drop the records of its former tables.

    Otherwise those would seem to have given the new entities.
    """
    loaded = [record_of(mapped, database.source) for mapped in tables]
    changes: list[_Change] = [
        (*name, None)
        for name, old in (_stored_tables(database) if loaded else {}).items()
        if old.is_of_file and old.source == database.source
        if any(map(old.has_same_label_or_type, loaded))
        if not (any(new.replaces(old) for new in loaded) or is_in_graph(database, old))
    ]
    if changes:
        _write(database, changes)


def can_remember(database: JobHandle) -> bool:
    """Whether this cluster and this user can have records. If need be, a no-op finds that out."""
    return bool(_stored_tables(database)) or _write(database, [("", "", None)])


def _write(database: JobHandle, changes: Sequence[_Change]) -> bool:
    try:
        database.run(_WRITE, {"changes": msgspec.to_builtins(changes)})
    except QueryError as error:
        if error.code not in RECORDS_UNAVAILABLE:
            raise
        return False
    return True


def _after_load(
    earlier: Sequence[RecordedTable], loaded: Sequence[RecordedTable], *, takes: bool
) -> list[RecordedTable]:
    """Return all records after a load. Each loaded table takes the place of its earlier record."""
    records = [*earlier]
    for table in loaded:
        places = [
            place
            for place, old in enumerate(records)
            if old == table or (table.replaces(old, takes=takes) and old in earlier)
        ]
        # The constraint of a SQL table has such a name even if this very load has created it.
        is_adopted = not table.sql_table and any(records[place].is_adopted for place in places)
        for place in reversed(places):
            del records[place]
        place = places[0] if places else len(records)
        records.insert(place, structs.replace(table, is_adopted=is_adopted))
    return records


def _listed(tables: Sequence[RecordedTable]) -> dict[tuple[str, str], RecordedTable]:
    """Give each table a name that is unique in its source. A data frame has its label or type."""
    found: dict[tuple[str, str], RecordedTable] = {}
    for table in tables:
        name = first_choice = table.name or table.type or table.labels[0]
        number = 1
        while (table.source, name) in found:
            number += 1
            name = f"{first_choice} #{number}"
        found[table.source, name] = table
    return found


def named_sources_of(database: JobHandle, tables: Sequence[MappedTable]) -> list[str]:
    """The named sources that have loaded some tables. A table of the source "" does not count."""
    records = [*_stored_tables(database).values()]
    sources: set[str] = set()
    for table in (record_of(mapped, "") for mapped in tables if records):
        owners = {record.source for record in records if table.resembles(record)}
        if "" not in owners:
            sources |= owners
    return sorted(sources)


def forgotten_source_questions(
    database: JobHandle, tables: Sequence[MappedTable]
) -> list[Question]:
    """Return a question if a load names no source, but its tables are those of a named source.

    The caller asks it only if rows of the load find entities of the graph.
    """
    sources = [] if database.source else named_sources_of(database, tables)
    if not sources:
        return []
    text = (
        "This import names no source, but its rows find what a named source has loaded from the "
        "same table. Which source are they from? If it is a new one, give it a name of its own."
    )
    offered = sources[-_OFFERED_SOURCES_MAX:]
    choices = tuple(Choice(f"from {source}", (("part", source),)) for source in offered)
    return [Question(text, choices)]
