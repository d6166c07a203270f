"""Decides whether the rows of an import repeat what the graph has, if no certain key says so.

A row without a key that equals an entity may be one that an earlier import has written, or another
event with the same values, such as a second payment of 10. The dry run counts such *matches* in
``Overlaps``. They are repetitions in these cases:

* The rows equal all that their label has, or their type between the labels of their ends.
* The table was loaded before, and has only grown at its end, as a log does. That is, its matches
  come before all its new rows. They must also be all that the label has, or be exactly the rows of
  an earlier version with which the file begins (``mapping/file_versions.py``).
* The user has said so with ``--skip-existing``, now or at an earlier load of the table.

Any other overlap is a question, before the first write.

A key that a proposal has only guessed never overwrites or merges. The user must confirm it if it
would change a value, or if its matches are no repetition by the rules above.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.storage.base.names import PART
from rayft.graph.values.vector import BoolArray
from rayft.option_spelling import Option
from rayft.transfer.constraints import read_constraints
from rayft.transfer.entity_batches import Batch, BatchTable, Matching
from rayft.transfer.questions import Choice, Question
from rayft.transfer.target_graph import pattern_of

_OVERLAP_CHOICES: Final = (
    Choice("they are new events with the same values, so import all rows", (("append", True),)),
    Choice("they were imported before, so import only the others", (("skip-existing", True),)),
)
_WHOLE_GRAPH: Final = BatchTable()  # stands for the table of rows that have none


class KeyEffect(NamedTuple):
    """What a load would do if a guessed key were the key."""

    label: str  # the label of the key's nodes; empty for relationships
    text: str  # a clause such as "people.csv:2 would change the value of 'name' in the graph"


def key_question(database: JobHandle, table: BatchTable, effect: KeyEffect) -> Question:
    """Ask whether a table's guessed key is one."""
    key = table.guessed_key
    text = f"{effect.text}, if {', '.join(key)} is the key of {table.name}. Is it the key?"
    choices = [Choice("yes, update the graph", (_key_option(table),))]
    details = [
        f"  If these are further rows, first run DROP CONSTRAINT {quoted_name(rule.name)}"
        for rule in read_constraints(database)
        if rule.is_unique and (rule.owner, rule.properties) == (effect.label, key)
    ]
    if not details:
        choices.append(Choice("no, these are other rows", (("id", f"{table.name}.none"),)))
    return Question(text, tuple(choices), tuple(details))


def _key_option(table: BatchTable) -> Option:
    """The option that makes a table's guessed key the user's."""
    return "id", ",".join(f"{table.name}.{name}" for name in table.guessed_key)


@dataclass(slots=True)
class _TableCounts:
    """The rows that one table has for one label or type."""

    row_count: int = 0
    match_count: int = 0
    has_match_after_new_row: bool = False
    is_keyed: bool = False  # whether rows were matched by a guessed key, and not by all values

    def add(self, is_matched: BoolArray) -> None:
        """Count the table's next rows."""
        count = int(np.count_nonzero(is_matched))
        had_new_row = self.match_count < self.row_count
        self.has_match_after_new_row |= bool(is_matched[0 if had_new_row else count :].any())
        self.row_count += len(is_matched)
        self.match_count += count


@dataclass(slots=True)
class _Overlap:
    """The rows without a certain key of one label, or of one type between two labels."""

    name: str  # the label or type
    end_labels: tuple[str, ...]  # empty for nodes
    tables: dict[BatchTable, _TableCounts] = field(default_factory=dict)
    first_match: str = ""  # its file and line
    further_labels: Counter[str] = field(default_factory=Counter)  # the matches that have each

    @property
    def row_count(self) -> int:
        return sum(counts.row_count for counts in self.tables.values())

    @property
    def match_count(self) -> int:
        return sum(counts.match_count for counts in self.tables.values())

    def count_stored(self, database: JobHandle, condition: str) -> int:
        """Count the entities ``x`` of the graph that have this label or type, and a condition."""
        query = f"MATCH {pattern_of(self.name, self.end_labels)} WHERE {condition} RETURN count(x)"
        return int(database.run(query, {"source": database.source})[0][0])

    def has_further_labels(self, database: JobHandle) -> bool:
        """Whether each further label has as many nodes as matches. A match ignores those labels."""
        return all(
            self.count_stored(database, f"x:{quoted_name(label)}") >= count
            for label, count in self.further_labels.items()
        )

    def is_repetition(self, table: BatchTable, stored_count: int) -> bool:
        """Whether the matches of one table are rows that were loaded before."""
        counts = self.tables[table]
        if table.may_repeat_by_chance and not counts.is_keyed:
            return False
        matches_all = self.match_count == stored_count
        if matches_all and (counts.is_keyed or self.match_count == self.row_count):
            return True
        begins_with_matches = table.is_recognized and not counts.has_match_after_new_row
        return begins_with_matches and (matches_all or counts.match_count == table.loaded_row_count)

    def describe(self, stored_count: int) -> str:
        entities = "relationships" if self.end_labels else "nodes"
        return (
            f"{self.match_count:,} of {self.row_count:,} equal one of the {stored_count:,} such "
            f"{entities} in the graph, first at {self.first_match}"
        )


class Overlaps:
    """Collects what the rows of a dry run find in the graph. It is true if any row has a match."""

    def __init__(self) -> None:
        self._overlaps: dict[tuple[str, tuple[str, ...]], _Overlap] = {}
        # For each table whose guessed key would overwrite something, the first such change.
        self._changes: dict[BatchTable, KeyEffect] = {}
        self.updating_tables: set[BatchTable] = set()  # those whose key finds entities to update

    def __bool__(self) -> bool:
        return any(overlap.match_count for overlap in self._overlaps.values())

    def has_unchallenged_guess(self, batch: Batch) -> bool:
        """Whether a batch has a guessed key by which no row so far would change anything."""
        return bool(batch.table and batch.table.guessed_key) and batch.table not in self._changes

    def note_change(self, batch: Batch, change: tuple[int, str] | None) -> None:
        """Keep the row, if there is one, whose guessed key finds an entity with other values."""
        if change is not None and batch.table:
            row, what = change
            own = batch.keys[batch.own_end or 0].identity
            label = own.label if own and (batch.own_end is not None or not batch.ends) else ""
            text = f"{batch.origin(row)} would change {what} in the graph"
            self._changes[batch.table] = KeyEffect(label, text)

    def count(self, batch: Batch, is_good: BoolArray, is_matched: BoolArray) -> None:
        """Count a batch. The masks say which rows can be imported, and which have a match."""
        table = batch.table or _WHOLE_GRAPH
        is_foreign_key = batch.own_end is not None
        describes_file = batch.paired_by == ()
        if is_foreign_key or describes_file or batch.matching is not Matching.UPDATE:
            return
        if batch.is_keyed and batch.properties and is_matched.any():
            self.updating_tables.add(table)
        if batch.is_keyed and not table.guessed_key:
            return
        end_keys = batch.keys if batch.ends else ()
        ends = tuple(keys.identity.label if keys.identity else "" for keys in end_keys)
        for kind, names in enumerate(batch.names):
            if not names:
                continue
            overlap = self._overlaps.setdefault((names[0], ends), _Overlap(names[0], ends))
            counts = overlap.tables.setdefault(table, _TableCounts(is_keyed=batch.is_keyed))
            counts.add(is_matched[is_good & (batch.kinds == kind)])
            matches = np.flatnonzero(is_matched & (batch.kinds == kind))
            overlap.further_labels.update(dict.fromkeys(names[1:], len(matches)))
            if len(matches) and not overlap.first_match:
                overlap.first_match = str(batch.origin(matches.item(0)))

    def questions(self, database: JobHandle) -> list[Question]:
        """Return the questions about guessed keys, and one about all other doubtful overlaps."""
        effects = dict(self._changes)
        lines = []
        keyless: list[BatchTable] = []
        for overlap in (one for one in self._overlaps.values() if one.match_count):
            stored_count = overlap.count_stored(database, f"coalesce(x.{PART}, '') = $source")
            found = overlap.describe(stored_count)
            has_labels = overlap.has_further_labels(database)
            for table, counts in overlap.tables.items():
                if table.skips_existing or not counts.match_count:
                    continue
                if overlap.is_repetition(table, stored_count) and (has_labels or counts.is_keyed):
                    continue
                rows = f"the rows for :{overlap.name}"
                if counts.is_keyed:
                    text = f"Of {rows}, {found}. They would be merged with those"
                    effects.setdefault(table, KeyEffect(overlap.name, text))
                else:
                    lines.append(f"  {rows} have no key, and {found}")
                    keyless.append(table)
        questions = [key_question(database, table, effect) for table, effect in effects.items()]
        return [*questions, _overlap_question(keyless, lines)] if lines else questions


def _overlap_question(tables: Sequence[BatchTable], lines: Sequence[str]) -> Question:
    """Ask what the matches of some tables without a key are."""
    choices = [*_OVERLAP_CHOICES]
    if options := tuple(dict.fromkeys(_key_option(table) for table in tables if table.guessed_key)):
        keys = " and ".join(str(key) for _, key in options)
        choices.append(Choice(f"{keys} is the key, so update by it", options))
    text = "Some rows without a key equal what the graph has already. What are they?"
    return Question(text, tuple(choices), tuple(dict.fromkeys(lines)))
