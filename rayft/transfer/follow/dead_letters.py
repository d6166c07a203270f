"""Keeps a subscriber's dead letters: the source rows that it could not apply to the graph.

A dead letter is a ``Refusal`` (a row that does not fit) or an ``Unlinked`` (a relationship that
lacks a node). Messages and the public API call them "set aside". A refresh finds them all, and the
stream keeps them up to date. They are kept in memory, and the graph stores only their number and a
few names. So a subscriber that starts while there are any needs a refresh.

The changes of a batch are provisional until the graph has committed the batch: ``prepare`` comes
before that commit, and ``commit`` after it. If the commit's outcome is lost, ``reach`` finds it out
later from the graph's position.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final, NamedTuple

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import CONTROLS
from rayft.graph.values.vector import IntArray
from rayft.transfer.constraints import Constraint
from rayft.transfer.entity_batches import Batch
from rayft.transfer.existing import SEVERAL
from rayft.transfer.follow.node_changes import NodeKey
from rayft.transfer.follow.row_names import RowName, RowNames, shown_key
from rayft.transfer.mapping.model import Link
from rayft.transfer.refresh.difference import NEW, Difference, Violation

NAMES_MAX: Final = 10
_WATCHED_CONFLICTS_MAX: Final = 1_000  # the others are resolved by their own change, or a refresh


class Place(NamedTuple):
    """The key of a dead letter: a row's name, or a node's id with one of its foreign keys."""

    table: RowNames
    row: RowName | int
    link: tuple[str, tuple[str, str]] | None = None  # its type and labels


def reference_place(table: RowNames, link: Link, node: int) -> Place:
    return Place(table, node, (link.type, link.labels))


@dataclass(frozen=True, slots=True)
class Refusal:
    """A row that the graph cannot take. ``reason`` quotes no value but a key."""

    reason: str
    column: str = ""  # the one that is to blame, if any
    conflict: Violation | None = None  # if another entity has the row's unique value
    needs_refresh: bool = False  # whether only all rows together show what a change of it means
    is_written: bool = False  # whether only a part of the row is left out


@dataclass(frozen=True, slots=True)
class Unlinked:
    """A relationship that lacks the node at one of its ends."""

    link: Link
    keys: tuple[str, str]  # of both ends
    end: int
    properties: Mapping[str, Any] | None = None  # None for a foreign key
    is_ambiguous: bool = False  # whether several nodes have the key

    @property
    def missing(self) -> tuple[NodeKey, str]:
        reference = self.link.ends[self.end]
        assert reference is not None
        return (reference.label, reference.key), self.keys[self.end]

    @property
    def reason(self) -> str:
        (label, key), text = self.missing
        verb = "several nodes" if self.is_ambiguous else "no node"
        return f"it refers to {verb} :{label} with {shown_key(key, text)}"


Entry = Refusal | Unlinked


class DeadLetters:
    """The dead letters of all followed tables, with an undo log for the current batch."""

    def __init__(self) -> None:
        self._entries: dict[Place, tuple[Entry, ...]] = {}  # rows without a key may be equal
        self._counts: dict[RowNames, int] = defaultdict(int)
        self._conflicts: dict[Place, Violation] = {}
        self._waiting: dict[NodeKey, dict[str, set[Place]]] = defaultdict(dict)
        self.ambiguous_labels: set[str] = set()
        self._before: dict[Place, tuple[Entry, ...]] = {}  # of the places that a batch has changed
        self._position = self._prepared_position = -1
        self._stored: tuple[int, int, tuple[str, ...]] | None = None
        self.tables: Sequence[str] = ()  # why whole tables or columns are not followed

    # ----------------------------------------------------------------- entries

    def _set(self, place: Place, entries: tuple[Entry, ...]) -> None:
        old = self._entries.pop(place, ())
        self._counts[place.table] += len(entries) - len(old)
        self._conflicts.pop(place, None)
        for one in old:
            if isinstance(one, Unlinked):
                key, text = one.missing
                self._waiting[key].get(text, set()).discard(place)
                if not self._waiting[key].get(text):
                    self._waiting[key].pop(text, None)
        for one in entries:
            self._entries[place] = entries
            if isinstance(one, Unlinked):
                self._waiting[one.missing[0]].setdefault(one.missing[1], set()).add(place)
                if one.is_ambiguous:
                    (label, _), _ = one.missing
                    self.ambiguous_labels.add(label)
            elif one.conflict:
                self._conflicts[place] = one.conflict

    def _change(self, place: Place, entries: tuple[Entry, ...]) -> None:
        self._before.setdefault(place, self.at(place))
        self._set(place, entries)

    def at(self, place: Place) -> tuple[Entry, ...]:
        return self._entries.get(place, ())

    def has_any(self, table: RowNames) -> bool:
        return bool(self._counts.get(table))

    def has_refusals(self) -> bool:
        return any(isinstance(one, Refusal) for found in self._entries.values() for one in found)

    def add(self, place: Place, *entries: Entry) -> None:
        self._change(place, (*self.at(place), *entries))

    def take(self, place: Place, *, only_one: bool = False) -> tuple[Entry, ...]:
        entries = self.at(place)
        if entries:
            self._change(place, entries[1:] if only_one else ())
        return entries[:1] if only_one else entries

    def remove_rows(self, table: RowNames) -> None:
        for place in [one for one in self._entries if one.table is table]:
            self.take(place)

    def add_unlinked(self, table: RowNames, batch: Batch) -> None:
        """Add a table's relationships that lack a node. The batch has their keys and ends."""
        links = (one for one in table.mapped.mapping.links() if one.type == batch.names[0][0])
        labels = [keys.identity.label if keys.identity else "" for keys in batch.keys]
        link = next(one for one in links if all(_fits(one, n, labels[n], batch) for n in (0, 1)))
        keys = zip(*(one.texts() for one in batch.keys), strict=True)
        ends = zip(*(ids.tolist() for ids in batch.ends), strict=True)
        for key, nodes, properties in zip(keys, ends, batch.rows(), strict=True):
            end = int(nodes[0] >= 0)
            if batch.own_end is None:
                place = Place(table, table.of_relationship(key, properties))
                values = properties
            else:
                place = reference_place(table, link, nodes[batch.own_end])
                values = None
            self.add(place, Unlinked(link, key, end, values, nodes[end] == SEVERAL))

    def awaited(self) -> list[NodeKey]:
        return [key for key, texts in self._waiting.items() if texts]

    def waiting_for(self, key: NodeKey, texts: Iterable[str]) -> set[Place]:
        waiting = self._waiting[key]
        return {place for text in texts for place in waiting.get(text, ())}

    # ----------------------------------------------------------------- unique values

    def _free_conflicts(self, graph: JobHandle, written: Difference | None) -> Iterator[Place]:
        by_constraint: dict[Constraint, list[Place]] = defaultdict(list)
        for place, conflict in islice(self._conflicts.items(), _WATCHED_CONFLICTS_MAX):
            by_constraint[conflict.constraint].append(place)
        for constraint, places in by_constraint.items():
            if written is None or written.may_free(constraint):
                values = [self._conflicts[place].values for place in places]
                held = {number for number, _ in constraint.holders(graph, values)}
                yield from (place for number, place in enumerate(places) if number not in held)

    def has_free_values(self, graph: JobHandle, written: Difference | None) -> bool:
        """Whether a unique value that a refused row needs has become free.

        With ``written``, only the constraints that those writes may affect are checked.
        """
        return any(self._free_conflicts(graph, written))

    def ignore_free_values(self, graph: JobHandle) -> None:
        """Stop watching the values that are free already, such as those of hidden entities."""
        while free := list(self._free_conflicts(graph, None)):
            for place in free:
                del self._conflicts[place]

    # ----------------------------------------------------------------- with the graph's commits

    def prepare(self, position: int, in_graph: Callable[[IntArray], IntArray]) -> None:
        """Record that the graph is about to commit the batch, and give new nodes their ids."""
        new = [one for one in self._before if isinstance(one.row, int) and one.row >= NEW]
        nodes = in_graph(np.array([place.row for place in new], np.int64)).tolist()
        for place, node in zip(new, nodes, strict=True):
            self.add(place._replace(row=node), *self.take(place))
        self._prepared_position = position

    def commit(self) -> None:
        self._before = {}
        self._position = self._prepared_position
        self._stored = (self.row_count, *self.summary())

    def roll_back(self) -> None:
        for place, entries in self._before.items():
            self._set(place, entries)
        self._before = {}
        self._prepared_position = self._position

    def reach(self, position: int, row_count: int) -> bool:
        """Keep or undo the last batch, according to the graph's stored position.

        Returns False if the graph counts dead letters that this process does not know.
        """
        if position == self._prepared_position:
            self.commit()
        self.roll_back()
        if position != self._position:
            for place in list(self._entries):
                self._set(place, ())
            self._position = self._prepared_position = position
        self._stored = None
        return self.row_count == row_count

    # ----------------------------------------------------------------- for the user

    @property
    def row_count(self) -> int:
        return sum(self._counts.values())

    def summary(self) -> tuple[int, tuple[str, ...]]:
        """Return the number of dead letters, and the names of the oldest."""
        texts = (_shown(place, one) for place, found in self._entries.items() for one in found)
        names = [*self.tables[:NAMES_MAX], *islice(texts, NAMES_MAX)][:NAMES_MAX]
        return len(self.tables) + self.row_count, tuple(one.translate(CONTROLS) for one in names)

    def stored_changes(self) -> dict[str, Any]:
        """Return the fields of the ``StoredPosition`` to write with the next commit."""
        count, names = self.summary()
        if self._stored == (self.row_count, count, names):
            return {}
        return {
            "dead_letter_rows": self.row_count,
            "dead_letter_count": count,
            "dead_letter_names": [*names],
        }


def _fits(link: Link, end: int, label: str, batch: Batch) -> bool:
    return link.ends[end] is None if end == batch.own_end else link.labels[end] == label


def _shown(place: Place, entry: Entry) -> str:
    table = place.table
    if not isinstance(place.row, int):
        return f"{table.shown(place.row)}: {entry.reason}"
    assert isinstance(entry, Unlinked)
    key = shown_key(table.columns, entry.keys[1 - entry.end]) if table.has_key else ""
    return f"{table.mapped.table.name} ({key or 'a row without a key'}): {entry.reason}"
