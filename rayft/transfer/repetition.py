"""Decides what becomes of rows without a key that equal entities of the graph.

Such a row may be one that an earlier import has written, or another event with the same values,
such as a second payment of 10. An input counts as a repetition only if it equals all that its label
has, or its type between the labels of its ends, and those nodes have its further labels. Any other
overlap is for the user to decide, before the first write.

A key that a proposal has only guessed never overwrites or merges. If such a key finds entities, the
user must confirm it, unless the input repeats all that the graph has, without a change.
"""

from collections import Counter
from dataclasses import dataclass, field
from typing import Final

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.storage.base.names import PART
from rayft.graph.values.vector import BoolArray
from rayft.option_spelling import Option
from rayft.transfer.constraints import read_constraints
from rayft.transfer.entity_batches import Batch, Matching
from rayft.transfer.questions import Choice, Question
from rayft.transfer.target_graph import pattern_of

_OVERLAP_CHOICES: Final = (
    Choice("they are new events with the same values, so import all rows", (("append", True),)),
    Choice("they were imported before, so import only the others", (("skip-existing", True),)),
)


def _confirmation(guessed: tuple[str, ...]) -> tuple[Option, ...]:
    """The options that make a guessed key (``Batch.guessed``) the user's."""
    table, *key = guessed
    return (("id", ",".join(f"{table}.{name}" for name in key)),)


def _key_question(
    database: JobHandle, guessed: tuple[str, ...], label: str, effect: str
) -> Question:
    """Ask whether a guessed key is one. ``effect`` says what the import would do if it were."""
    table, *key = guessed
    text = f"{effect}, if {', '.join(key)} is the key of {table}. Is it the key?"
    choices = [Choice("yes, update the graph", _confirmation(guessed))]
    details = [
        f"  If these are further rows, first run DROP CONSTRAINT {quoted_name(rule.name)}"
        for rule in read_constraints(database)
        if rule.is_unique and (rule.owner, rule.properties) == (label, tuple(key))
    ]
    if not details:
        choices.append(Choice("no, these are further rows", (("id", f"{table}.none"),)))
    return Question(text, tuple(choices), tuple(details))


@dataclass(slots=True)
class _Overlap:
    rows: int = 0
    matched: int = 0
    example: str = ""  # where the first matched row is
    guessed: tuple[str, ...] = ()  # as in ``Batch``
    is_keyed: bool = False  # whether the rows were matched by that guess, and not by all values
    further_labels: Counter[str] = field(default_factory=Counter)  # the rows that have each

    def has_further_labels(self, database: JobHandle, pattern: str) -> bool:
        """Whether each further label has as many nodes as rows. A match ignores those labels."""
        for label, rows in self.further_labels.items():
            query = f"MATCH {pattern} WHERE x:{quoted_name(label)} RETURN count(x)"
            ((stored,),) = database.run(query, {})
            if stored < rows:
                return False
        return True


class Overlaps:
    """Counts an import's rows without a key, and their matches, for each label and type."""

    def __init__(self) -> None:
        self._counts: dict[tuple[str, tuple[str, ...]], _Overlap] = {}
        # For each guessed key that would overwrite something: the label, and the first such change.
        self._changes: dict[tuple[str, ...], tuple[str, str]] = {}

    def has_unchallenged_guess(self, batch: Batch) -> bool:
        """Whether a batch has a guessed key by which no row so far would change anything."""
        return bool(batch.guessed) and batch.guessed not in self._changes

    def note_change(self, batch: Batch, change: tuple[int, str] | None) -> None:
        """Keep the row, if there is one, whose guessed key finds an entity with other values."""
        if change is not None:
            row, what = change
            own = batch.keys[batch.own_end or 0].identity
            label = own.label if own and (batch.own_end is not None or not batch.ends) else ""
            effect = f"{batch.origin(row)} would change {what} in the graph"
            self._changes[batch.guessed] = label, effect

    def __bool__(self) -> bool:
        return any(overlap.matched for overlap in self._counts.values())

    def count(self, batch: Batch, is_good: BoolArray, is_matched: BoolArray) -> None:
        is_certain = batch.is_keyed and (not batch.guessed or batch.own_end is not None)
        describes_file = batch.paired_by == ()
        if is_certain or describes_file or batch.matching is not Matching.UPDATE:
            return
        end_keys = batch.keys if batch.ends else ()
        ends = tuple(keys.identity.label if keys.identity else "" for keys in end_keys)
        for kind, names in enumerate(batch.names):
            if names:
                overlap = self._counts.setdefault((names[0], ends), _Overlap())
                matched = np.flatnonzero(is_matched & (batch.kinds == kind))
                rows = int(np.count_nonzero(is_good & (batch.kinds == kind)))
                overlap.rows += rows
                overlap.guessed = batch.guessed
                overlap.is_keyed = batch.is_keyed
                overlap.further_labels.update(dict.fromkeys(names[1:], rows))
                overlap.matched += len(matched)
                if len(matched) and not overlap.example:
                    overlap.example = str(batch.origin(matched.item(0)))

    def questions(self, database: JobHandle, *, skips_existing: bool = False) -> list[Question]:
        """Return the questions about guessed keys, and one about all other doubtful overlaps.

        ``skips_existing`` says that rows which equal an entity were imported before.
        """
        guesses = dict(self._changes)
        lines = []
        confirmations: list[Option] = []
        for (name, ends), overlap in self._counts.items():
            if skips_existing or not overlap.matched:
                continue
            pattern = pattern_of(name, ends)
            query = f"MATCH {pattern} WHERE coalesce(x.{PART}, '') = $source RETURN count(x)"
            ((stored,),) = database.run(query, {"source": database.source})
            entities = "relationships" if ends else "nodes"
            found = (
                f"{overlap.matched:,} of {overlap.rows:,} equal one of the {stored:,} such "
                f"{entities} in the graph, first at {overlap.example}"
            )
            if overlap.is_keyed:
                if overlap.matched != stored:
                    effect = f"Of the rows for :{name}, {found}. They would be merged with those"
                    guesses.setdefault(overlap.guessed, (name, effect))
                continue
            is_complete = overlap.rows == overlap.matched == stored
            if not (is_complete and overlap.has_further_labels(database, pattern)):
                lines.append(f"  the rows for :{name} have no key, and {found}")
                if overlap.guessed:
                    confirmations += _confirmation(overlap.guessed)
        questions = [_key_question(database, key, *guesses[key]) for key in guesses]
        if lines:
            choices = [*_OVERLAP_CHOICES]
            if confirmations:
                keys = " and ".join(str(key) for _, key in confirmations)
                choices.append(Choice(f"{keys} is the key, so update by it", tuple(confirmations)))
            text = "Some rows without a key equal what the graph has already. What are they?"
            questions.append(Question(text, tuple(choices), tuple(lines)))
        return questions
