"""Decides what becomes of rows without a key that equal entities of the graph.

Such a row may be one that an earlier import has written, or another event with the same values,
such as a second payment of 10. An input counts as a repetition only if it equals all that its label
has, or its type between the labels of its ends, and those nodes have its further labels. Any other
overlap is for the user to decide, before the first write.
"""

from collections import Counter
from dataclasses import dataclass, field
from typing import Final

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.storage.base.names import PART
from rayft.graph.values.vector import BoolArray
from rayft.transfer.constraints import read_constraints
from rayft.transfer.entities import FileProblem
from rayft.transfer.entity_batches import Batch, Matching
from rayft.transfer.questions import Choice, OpenQuestions, Question
from rayft.transfer.target_graph import pattern_of

_OVERLAP_CHOICES: Final = (
    Choice("they are new events with the same values, so import all rows", (("append", True),)),
    Choice("they were imported before, so import only the others", (("skip-existing", True),)),
)


def guess_would_overwrite(database: JobHandle, batch: Batch, row: int, what: str) -> FileProblem:
    """The error for a row whose guessed key finds an entity with other values."""
    table, *key = batch.guessed
    rules = (one for one in read_constraints(database) if one.is_unique and one.of_nodes)
    own = (one for one in rules if (one.owner,) == tuple(batch.names[0][:1]) or batch.ends)
    names = [quoted_name(one.name) for one in own if one.properties == tuple(key)]
    drop = "".join(f", and run DROP CONSTRAINT {name}" for name in names[:1])
    text = (
        f"{batch.origin(row)} would change {what} in the graph, because {', '.join(key)} is "
        "guessed to be the key. Is it the key?"
    )
    yes = Choice("yes, update the graph", (("id", ",".join(f"{table}.{name}" for name in key)),))
    no = Choice(f"no, these are further rows{drop}", (("id", f"{table}.none"),))
    return OpenQuestions([Question(text, (yes, no))])


@dataclass(slots=True)
class _Overlap:
    rows: int = 0
    matched: int = 0
    example: str = ""  # where the first matched row is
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

    def __bool__(self) -> bool:
        return any(overlap.matched for overlap in self._counts.values())

    def count(self, batch: Batch, is_good: BoolArray, is_matched: BoolArray) -> None:
        if batch.is_keyed or batch.matching is not Matching.UPDATE:
            return
        end_keys = batch.keys if batch.ends else ()
        ends = tuple(keys.identity.label if keys.identity else "" for keys in end_keys)
        for kind, names in enumerate(batch.names):
            if names:
                overlap = self._counts.setdefault((names[0], ends), _Overlap())
                matched = np.flatnonzero(is_matched & (batch.kinds == kind))
                rows = int(np.count_nonzero(is_good & (batch.kinds == kind)))
                overlap.rows += rows
                overlap.further_labels.update(dict.fromkeys(names[1:], rows))
                overlap.matched += len(matched)
                if len(matched) and not overlap.example:
                    overlap.example = str(batch.origin(matched.item(0)))

    def questions(self, database: JobHandle) -> list[Question]:
        """Return one question about all overlaps that are no repetition of an earlier import."""
        lines = []
        for (name, ends), overlap in self._counts.items():
            if not overlap.matched:
                continue
            pattern = pattern_of(name, ends)
            query = f"MATCH {pattern} WHERE coalesce(x.{PART}, '') = $part RETURN count(x)"
            ((stored,),) = database.run(query, {"part": database.part})
            is_complete = overlap.rows == overlap.matched == stored
            if not (is_complete and overlap.has_further_labels(database, pattern)):
                entities = "relationships" if ends else "nodes"
                lines.append(
                    f"  the rows for :{name} have no key, and {overlap.matched:,} of "
                    f"{overlap.rows:,} equal one of the {stored:,} such {entities} in the graph, "
                    f"first at {overlap.example}"
                )
        if not lines:
            return []
        text = "Some rows without a key equal what the graph has already. What are they?"
        return [Question(text, _OVERLAP_CHOICES, tuple(lines))]
