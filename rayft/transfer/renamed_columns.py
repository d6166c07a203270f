"""Stops an import that may store hidden data under a name that no denial covers.

Unlike a subscriber, an import cannot trace a table or column through a rename. It only sees that
the input lacks a name which a denial has, and brings one that the graph has not had.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from rayft.client.job_handle import JobHandle
from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.guarded_names import Guards, Place, read_guards
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.options import MappingOptions, flagged_columns
from rayft.transfer.questions import Choice, OpenQuestions, Question
from rayft.transfer.target_graph import has_any, pattern_of

_SAMPLE_ROWS: Final = 1_000
_SHARED_MIN: Final = 0.5  # the fraction of its properties that a renamed table still has
_SHOWN_MAX: Final = 10


def refuse_renamed(
    database: JobHandle, tables: Sequence[MappedTable], options: MappingOptions
) -> None:
    """Raise ``FileProblem`` if a proposed name may be the successor of one that is denied.

    If options can settle each such name, the error is ``OpenQuestions``.
    """
    if not (tables and (guards := read_guards(database)).hide_data):
        return
    found = list(dict.fromkeys(_Search(database, guards, tables, options).problems()))
    if problems := [one for one in found if isinstance(one, str)]:
        remedy = (
            f"A mapping file settles all names: save one with {option('save-mapping')}, check "
            f"it, and pass it with {option('mapping')}. Nothing was written"
        )
        raise FileProblem("\n".join([*problems[:_SHOWN_MAX], remedy]))
    if found:
        questions = (one for one in found if isinstance(one, Question))
        raise OpenQuestions(questions, outcome="Nothing was written")


def _renamed_question(table: str, column: str, old_places: Sequence[Place]) -> Question:
    """Ask whether a new column is one of the denied properties that its table now lacks."""
    lacking = " and ".join(map(str, old_places))
    text = (
        f"{table} lacks {lacking}, and has the new column {column!r}. A denial depends on the "
        "former. Was the column renamed?"
    )
    meanings = {old.key: f"yes, store it as {old.key!r}" for old in old_places}
    meanings[column] = "no, store it under its own name, which that denial does not cover"
    choices = (
        Choice(meaning, (("column", f"{table}.{column}={key}"),))
        for key, meaning in meanings.items()
    )
    return Question(text, tuple(choices))


class _Search:
    def __init__(
        self,
        database: JobHandle,
        guards: Guards,
        tables: Sequence[MappedTable],
        options: MappingOptions,
    ) -> None:
        self._database = database
        self._guards = guards
        self._tables = [one for one in tables if one.mapping.labels or one.mapping.type]
        self._stated = (*options.column, *options.reference)
        self._filled = {
            _identity(place)
            for one in self._tables
            for place in (_rows(one), *(place for _, place in _columns(one)))
        }

    def problems(self) -> Iterator[str | Question]:
        """Yield a question for each doubtful name that an option can settle, or else a text."""
        for table in self._tables:
            rows = _rows(table)
            if self._has(rows):
                yield from self._of_columns(table, rows)
                continue
            for old in self._former_tables(table):
                pairs = [(old, rows)]
                pairs += [(old._replace(key=k), rows._replace(key=k)) for k in self._keys(old)]
                for before, after in (pair for pair in pairs if self._guards.expose(*pair)):
                    yield f"{table.table.name} may be {old}, renamed. {_remedy(before, after)}"
                    break

    def _of_columns(self, table: MappedTable, rows: Place) -> Iterator[str | Question]:
        stated = flagged_columns(table.table, self._stated)
        lost = [one for one in self._guarded(rows) if _identity(one) not in self._filled]
        lost = [one for one in lost if self._has(one)]
        for name, new in _columns(table) if lost else ():
            if name in stated or self._has(new):
                continue
            former = [
                one for one in lost if self._guards.test(one) or self._guards.expose(one, new)
            ]
            properties = [old for old in former if old.key and new.key]
            if properties:
                yield _renamed_question(table.table.name, name, properties)
            for old in former:
                if old not in properties:
                    text = f"{table.table.name} lacks {old}, and has the new column {name!r}."
                    yield f"{text} {_remedy(old, new)}"

    def _guarded(self, rows: Place) -> Iterator[Place]:
        """Yield the properties and the foreign keys of some entities that a denial may name."""
        yield from (rows._replace(key=key) for key in self._guards.denied_keys(rows))
        if not rows.ends:
            ends = (rows.names[0], "")
            yield from (Place((name,), ends) for name in self._guards.denied_names(of_nodes=False))

    def _former_tables(self, table: MappedTable) -> Iterator[Place]:
        """Yield the guarded labels or types that the import does not fill, and that are like it."""
        rows = _rows(table)
        own = {place.key for _, place in _columns(table)}
        for name in self._guards.denied_names(of_nodes=not rows.ends):
            old = Place((name,), rows.ends)
            if _identity(old) not in self._filled and self._has(old):
                keys = self._keys(old)
                if len(own.intersection(keys)) > _SHARED_MIN * len(keys) or (old.ends and not keys):
                    yield old

    def _has(self, place: Place) -> bool:
        return has_any(self._database, place.names[0], place.ends, place.key)

    def _keys(self, place: Place) -> list[str]:
        some = f"MATCH {pattern_of(place.names[0], place.ends)} WITH x LIMIT {_SAMPLE_ROWS}"
        rows = self._database.run(f"{some} UNWIND keys(x) AS key RETURN DISTINCT key", {})
        return [key for (key,) in rows]


def _remedy(old: Place, new: Place) -> str:
    return f"A denial hides {old}, but not {new}. To hide that, too: {new.denial}"


def _identity(place: Place) -> tuple[str, tuple[str, ...], str]:
    return place.names[0], place.ends[:1], place.key


def _rows(table: MappedTable) -> Place:
    mapping = table.mapping
    ends = tuple(end.label for end in mapping.ends)
    return Place((mapping.type,), ends) if ends else Place(mapping.labels)


def _columns(table: MappedTable) -> Iterator[tuple[str, Place]]:
    """Yield each column with the property or the relationships that it fills."""
    mapping = table.mapping
    rows = _rows(table)
    for name in mapping.own_columns(table.table.header):
        yield name, rows._replace(key=mapping.column(name).name)
    for one in mapping.references:
        ends = (rows.names[0], one.label)
        yield one.columns[0], Place((one.type,), ends[::-1] if one.reverse else ends)
