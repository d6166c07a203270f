"""Keeps a subscriber's dead letters: the source rows that it could not apply to the graph.

The subscriber copies PostgreSQL tables into a graph. It starts with a *refresh*, which compares
whole tables with the graph, and then applies the replication *stream* in batches of transactions. A
refresh finds all dead letters, and the stream keeps them up to date. The public API counts them
as ``set_aside``. There are two kinds:

A ``Refusal`` is a row that does not fit, such as a customer whose email another node has already,
against a uniqueness constraint. An ``Unlinked`` is a relationship that lacks a node, such as that
from order 7 to customer 42 while no node has the key 42. It is created when that customer arrives.

Dead letters are kept in memory. The graph stores only their number and a few descriptions, so a
subscriber that starts while there are any needs a refresh. The memory must stay in step with the
graph's commits, so each batch goes through these calls:

    1. ``add`` and ``take`` change the dead letters, and fill an undo log.
    2. ``prepare`` notes the batch's position (its LSN in PostgreSQL's log).
    3. The graph commits the batch together with that position.
    4. ``commit`` discards the undo log. After a failure, ``roll_back`` applies it instead.

If the connection breaks during step 3, the next session reads the position from the graph and
passes it to ``reach``, which keeps or undoes the batch accordingly.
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
# The most duplicates for which the subscriber checks whether their unique value has become free.
# Any further one is retried only when its own row changes, or by a refresh.
_WATCHED_CONFLICTS_MAX: Final = 1_000


class Place(NamedTuple):
    """The key under which dead letters are kept. It has one of two forms.

    For a whole row, ``row`` is the row's name, such as ``("7",)`` for the row with the key 7, and
    ``link`` is None. For a foreign key that finds no node, ``row`` is the id of the referring row's
    node, and ``link`` says which foreign key it is, such as ``("PLACED_BY", ("Order",
    "Customer"))``.
    """

    table: RowNames  # there is one such object for each table, so it identifies the table
    row: RowName | int
    link: tuple[str, tuple[str, str]] | None = None  # (type, (start label, end label))


def reference_place(table: RowNames, link: Link, node: int) -> Place:
    """Return the place for the foreign key ``link`` of the row whose node has the id ``node``."""
    return Place(table, node, (link.type, link.labels))


@dataclass(frozen=True, slots=True)
class Refusal:
    """A row that the graph cannot take. ``reason`` quotes no value but a key."""

    reason: str
    column: str = ""  # the column with the bad value, if it is known
    conflict: Violation | None = None  # if another entity has the row's unique value
    # Whether a change of this row needs a refresh, because it can only be judged together with the
    # other rows.
    needs_refresh: bool = False
    # Whether the row is applied all the same, and only a part of it is left out.
    is_written: bool = False


@dataclass(frozen=True, slots=True)
class Unlinked:
    """A relationship that lacks the node at one of its ends."""

    link: Link  # the relationship's type, and how it refers to its end nodes
    keys: tuple[str, str]  # the keys of the start node and the end node, as texts
    end: int  # which node is missing: 0 for the start, 1 for the end
    properties: Mapping[str, Any] | None = None  # None for a foreign key
    is_ambiguous: bool = False  # whether several nodes have the key

    @property
    def missing(self) -> tuple[NodeKey, str]:
        """The missing node as ((label, key properties), key), such as (("City", ("id",)), "4")."""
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
        # The dead letters, oldest first. A place may have several, because a table without a key
        # may have equal rows.
        self._entries: dict[Place, tuple[Entry, ...]] = {}
        # The next three fields are indexes of ``_entries``, which ``_set`` maintains. The number of
        # dead letters of each table:
        self._counts: dict[RowNames, int] = defaultdict(int)
        # The rows that were refused because another entity has their unique value:
        self._conflicts: dict[Place, Violation] = {}
        # The places that wait for a node, by its (label, key properties) and then by its key:
        self._waiting: dict[NodeKey, dict[str, set[Place]]] = defaultdict(dict)
        # The labels for which a reference has ever found several nodes with one key.
        self.ambiguous_labels: set[str] = set()
        # The undo log: the entries that each changed place had before the current batch.
        self._undo_log: dict[Place, tuple[Entry, ...]] = {}
        # The positions of the last committed batch and of the last prepared one; -1 if unknown.
        self._position = self._prepared_position = -1
        # What the graph is known to store: (rows, rows and tables, descriptions), or None.
        self._stored: tuple[int, int, tuple[str, ...]] | None = None
        self.tables: Sequence[str] = ()  # why whole tables or columns are not followed

    # ----------------------------------------------------------------- entries

    def _set(self, place: Place, entries: tuple[Entry, ...]) -> None:
        """Replace the entries of a place and update the indexes, bypassing the undo log."""
        old_entries = self._entries.pop(place, ())
        self._counts[place.table] += len(entries) - len(old_entries)
        self._conflicts.pop(place, None)
        # Remove the old entries from ``_waiting``.
        for entry in old_entries:
            if isinstance(entry, Unlinked):
                node_key, key_text = entry.missing
                self._waiting[node_key].get(key_text, set()).discard(place)
                if not self._waiting[node_key].get(key_text):
                    self._waiting[node_key].pop(key_text, None)
        # Store and index the new entries. A place without any stays out of ``_entries``.
        for entry in entries:
            self._entries[place] = entries
            if isinstance(entry, Unlinked):
                node_key, key_text = entry.missing
                self._waiting[node_key].setdefault(key_text, set()).add(place)
                if entry.is_ambiguous:
                    (label, _), _ = entry.missing
                    self.ambiguous_labels.add(label)
            elif entry.conflict:
                self._conflicts[place] = entry.conflict

    def _change(self, place: Place, entries: tuple[Entry, ...]) -> None:
        """Replace the entries of a place, so that ``roll_back`` can restore them."""
        self._undo_log.setdefault(place, self.at(place))
        self._set(place, entries)

    def at(self, place: Place) -> tuple[Entry, ...]:
        return self._entries.get(place, ())

    def has_any(self, table: RowNames) -> bool:
        return bool(self._counts.get(table))

    def has_refusals(self) -> bool:
        return any(
            isinstance(entry, Refusal) for entries in self._entries.values() for entry in entries
        )

    def add(self, place: Place, *entries: Entry) -> None:
        self._change(place, (*self.at(place), *entries))

    def take(self, place: Place, *, only_one: bool = False) -> tuple[Entry, ...]:
        """Remove and return the entries of a place, or with ``only_one`` just the first."""
        entries = self.at(place)
        if entries:
            self._change(place, entries[1:] if only_one else ())
        return entries[:1] if only_one else entries

    def remove_rows(self, table: RowNames) -> None:
        """Remove all dead letters of a table, because it was truncated."""
        for place in [one for one in self._entries if one.table is table]:
            self.take(place)

    def add_unlinked(self, table: RowNames, batch: Batch) -> None:
        """Add a dead letter for each relationship in ``batch``, all of which lack a node.

        ``batch.keys`` has the keys of the start and end nodes, and ``batch.ends`` has their ids. An
        id is negative if no node has the key, or if several have it (``SEVERAL``).
        """
        # Find the table's link with the batch's type, which is ``names[0][0]``, and its labels.
        links = (one for one in table.mapped.mapping.links() if one.type == batch.names[0][0])
        labels = [keys.identity.label if keys.identity else "" for keys in batch.keys]
        link = next(
            one for one in links if all(_end_matches(one, n, labels[n], batch) for n in (0, 1))
        )
        keys = zip(*(one.texts() for one in batch.keys), strict=True)
        ends = zip(*(ids.tolist() for ids in batch.ends), strict=True)
        for end_keys, node_ids, properties in zip(keys, ends, batch.rows(), strict=True):
            # The missing node is the end (1) if the start was found, and else the start (0).
            missing_end = int(node_ids[0] >= 0)
            if batch.own_end is None:  # the row itself is the relationship
                place = Place(table, table.of_relationship(end_keys, properties))
                values = properties
            else:  # the row is a node, and the relationship comes from its foreign key
                place = reference_place(table, link, node_ids[batch.own_end])
                values = None
            self.add(
                place,
                Unlinked(link, end_keys, missing_end, values, node_ids[missing_end] == SEVERAL),
            )

    def awaited(self) -> list[NodeKey]:
        """Return each (label, key properties) by which some relationship waits for a node."""
        return [key for key, texts in self._waiting.items() if texts]

    def waiting_for(self, key: NodeKey, texts: Iterable[str]) -> set[Place]:
        """Return the places that wait for a node whose ``key`` has one of the values ``texts``."""
        waiting = self._waiting[key]
        return {place for text in texts for place in waiting.get(text, ())}

    # ----------------------------------------------------------------- unique values

    def _free_conflicts(self, graph: JobHandle, written: Difference | None) -> Iterator[Place]:
        """Yield the places of refused duplicates whose unique value no entity has any longer."""
        by_constraint: dict[Constraint, list[Place]] = defaultdict(list)
        for place, conflict in islice(self._conflicts.items(), _WATCHED_CONFLICTS_MAX):
            by_constraint[conflict.constraint].append(place)
        for constraint, places in by_constraint.items():
            if written is None or written.may_free(constraint):
                values = [self._conflicts[place].values for place in places]
                # The indexes into ``values`` of those that a node or relationship still has.
                held = {number for number, _ in constraint.holders(graph, values)}
                yield from (place for number, place in enumerate(places) if number not in held)

    def has_free_values(self, graph: JobHandle, written: Difference | None) -> bool:
        """Whether a unique value that a refused row needs has become free.

        With ``written``, only the constraints that those writes may affect are checked.
        """
        return any(self._free_conflicts(graph, written))

    def ignore_free_values(self, graph: JobHandle) -> None:
        """Stop watching the unique values that appear to be free right after a refresh.

        Such a value may belong to an entity that the subscriber's user cannot see. If it were still
        watched, ``has_free_values`` would ask for one refresh after the other.
        """
        while free := list(self._free_conflicts(graph, None)):
            for place in free:
                del self._conflicts[place]

    # ----------------------------------------------------------------- with the graph's commits

    def prepare(self, position: int, in_graph: Callable[[IntArray], IntArray]) -> None:
        """Record that the graph is about to commit the batch that ends at ``position``.

        A node that the batch creates has had a provisional id, from ``NEW`` on. Its dead letters
        now move to its real id. ``in_graph`` translates provisional ids to real ones.
        """
        provisional = [one for one in self._undo_log if isinstance(one.row, int) and one.row >= NEW]
        real_ids = in_graph(np.array([place.row for place in provisional], np.int64)).tolist()
        for place, node in zip(provisional, real_ids, strict=True):
            self.add(place._replace(row=node), *self.take(place))
        self._prepared_position = position

    def commit(self) -> None:
        """Make the batch's changes final, after the graph has committed it."""
        self._undo_log = {}
        self._position = self._prepared_position
        self._stored = (self.row_count, *self.summary())

    def roll_back(self) -> None:
        """Undo all changes since the last ``commit``."""
        for place, entries in self._undo_log.items():
            self._set(place, entries)
        self._undo_log = {}
        self._prepared_position = self._position

    def reach(self, position: int, row_count: int) -> bool:
        """Bring the dead letters in line with the graph, at the start of a session.

        ``position`` and ``row_count`` are the position and the number of dead letters that the
        graph stores. Returns False if that number differs from the one in memory, so that a refresh
        must find the dead letters again.
        """
        # If the graph has committed the prepared batch, keep it. That empties the undo log, so
        # ``roll_back`` then does nothing.
        if position == self._prepared_position:
            self.commit()
        self.roll_back()
        # The dead letters in memory belong to another position than the graph's: forget them.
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
        """Return the number of dead letters, and descriptions of the first ``NAMES_MAX``.

        Tables and columns that are not followed count too, and come first. Control characters in
        the descriptions are escaped.
        """
        texts = (
            _description(place, item)
            for place, entries in self._entries.items()
            for item in entries
        )
        names = [*self.tables[:NAMES_MAX], *islice(texts, NAMES_MAX)][:NAMES_MAX]
        return len(self.tables) + self.row_count, tuple(item.translate(CONTROLS) for item in names)

    def stored_changes(self) -> dict[str, Any]:
        """Return the ``StoredPosition`` fields to write, or nothing if they are unchanged."""
        count, names = self.summary()
        if self._stored == (self.row_count, count, names):
            return {}
        return {
            "dead_letter_rows": self.row_count,
            "dead_letter_count": count,
            "dead_letter_names": [*names],
        }


def _end_matches(link: Link, end: int, label: str, batch: Batch) -> bool:
    """Whether one end of a link (0: start, 1: end) matches that end of the batch.

    The end that is the row's own node has no reference. Any other end must have ``label``.
    """
    return link.ends[end] is None if end == batch.own_end else link.labels[end] == label


def _description(place: Place, entry: Entry) -> str:
    """Describe a dead letter, as in "orders (id = 7): it refers to no node :City with id = 4"."""
    table = place.table
    if not isinstance(place.row, int):
        return f"{table.shown(place.row)}: {entry.reason}"
    # The place is a foreign key. The row's own key is at the end that is not missing.
    assert isinstance(entry, Unlinked)
    key = shown_key(table.columns, entry.keys[1 - entry.end]) if table.has_key else ""
    return f"{table.mapped.table.name} ({key or 'a row without a key'}): {entry.reason}"
