"""Logs what a batch of rows reads and writes, and detects when the order of its rows matters.

A batch runs one step for all rows before the next step. Running row by row puts the same accesses
in another order. Both orders have the same outcome if every two accesses to the same thing, of
which one is a write, keep the order of their rows. This is timestamp ordering, with a row's number
as its timestamp (Bernstein, Hadzilacos and Goodman 1987, chapter 4).

An access whose rows are unknown is in order with no other. An access whose entities are unknown
meets all others of its name. So whatever the log does not know is a conflict.

For example, in ``UNWIND $ids AS i MATCH (n {id: i}) SET n.x = n.x + 1``, a batch reads ``x`` for
all rows and then writes it. If two rows name the same node, the second row's read comes before the
first row's write, and the batch is refused with ``OutOfOrderError``. An access's *space* says what
its name is: a property key of nodes or of relationships, a label, or a type.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Mapping
from enum import Enum, auto
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np
from msgspec import Struct, field

from rayft.graph.storage import write_set as w
from rayft.graph.storage.base.distinct import distinct, is_ascending
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.values.vector import IntArray

# Labels and types have names of their own. The property keys are under NODE and RELATIONSHIP.
LABEL = "label"
TYPE = "type"
# A label that every node has. No real label is empty.
ALL_NODES = ""
# The log keeps this many ids of reads without rows. Later reads count as searches, which have none.
_IDS_MAX = 1 << 21  # tuning only; tests vary it from 0 to 256
# The memory of an access, in ids.
_IDS_PER_ACCESS = 64
# ``AccessLog.compact`` leaves up to this many reads of one name apart.
_SEPARATE_READS_MAX = 4  # tuning only; tests vary it from 1 to 2


class OutOfOrderError(Exception):
    """A batch may give another result than its rows would one by one, and must be dropped."""


class Action(Enum):
    READ = auto()  # a property or label of some entities
    SEARCH = auto()  # a read that may find any entity: a scan, lookup, expansion or count
    WRITE = auto()  # a property or label of some entities
    REWRITE = auto()  # a write of the values that are stored, which no search notices
    CREATE = auto()  # new entities with a label or type, which only a search finds
    OTHER = auto()  # a deletion, or a change of the schema or a catalog: it concerns everything


class Entities(Struct, frozen=True, eq=False, dict=True):
    """The ids of nodes or of relationships, each with the row for which it is accessed.

    ``rows`` has the ascending row numbers for each enclosing clause, the outermost first. It is
    empty if the rows are unknown.
    """

    ids: IntArray
    rows: Mapping[str, IntArray] = field(default_factory=dict)

    @cached_property
    def _has_repeats(self) -> bool:
        return not is_ascending(self.ids) and len(distinct(self.ids)) < len(self.ids)

    @cached_property
    def _sorted(self) -> tuple[IntArray, IntArray]:
        order = self.ids.argsort(kind="stable")
        return order, self.ids[order]

    def _last_positions(self, ids: IntArray) -> tuple[IntArray, IntArray]:
        """The positions in ``ids`` of those that occur here, and their last positions here."""
        order, ascending = self._sorted
        places = ascending.searchsorted(ids, side="right") - 1
        found = (ascending[places] == ids).nonzero()[0]
        return found, order[places[found]]

    def precede(self, later: Entities) -> bool:
        """Whether no entity has a higher row here than it has in ``later``."""
        if not len(self.ids) or not len(later.ids):
            return True
        # Rows are compared in the innermost clause that both accesses share.
        clause = next((name for name in reversed([*self.rows]) if name in later.rows), None)
        if len(later.ids) == 1:  # the same test without arrays, which is several times faster
            order, ascending = self._sorted
            place = int(ascending.searchsorted(later.ids[0], side="right")) - 1
            if ascending[place] != later.ids[0]:
                return True
            return clause is not None and self.rows[clause][order[place]] <= later.rows[clause][0]
        # Without common row numbers, the two are in order only if they share no entity.
        if clause is None:
            small, large = sorted((self, later), key=lambda each: len(each.ids))
            return not len(small._last_positions(large.ids)[0])
        if later is self and not self._has_repeats:
            return True
        later_positions, own_positions = self._last_positions(later.ids)
        return bool((self.rows[clause][own_positions] <= later.rows[clause][later_positions]).all())


class Access(NamedTuple):
    """One read or write of the property key, label or type ``name``. None stands for any."""

    action: Action
    space: str  # NODE, RELATIONSHIP, LABEL or TYPE
    name: str | None
    entities: Entities | None = None  # None stands for any
    label: str | None = None  # a search by a key may be limited to the nodes with a label
    # Marks the accesses of a MERGE whose outcome does not show which row has created a node. Two
    # MERGEs with equal marks find and create the same nodes in any order.
    merge: Hashable = None


_WRITES = (Action.WRITE, Action.REWRITE)
# For each action, those whose order with it can matter.
_DEPENDS = {
    Action.READ: _WRITES,
    Action.SEARCH: (Action.WRITE, Action.CREATE),
    Action.WRITE: (Action.READ, Action.SEARCH, *_WRITES),
    Action.REWRITE: (Action.READ, *_WRITES),
    Action.CREATE: (Action.SEARCH,),
}


class AccessLog:
    """Records the reads and writes of one batch of rows on ``root``, and checks their order."""

    def __init__(self, root: GraphReads) -> None:
        self._root = root
        # The accesses by action and space, and then by name. The inner dictionaries are sets.
        self._accesses: dict[tuple[Action, str], dict[str | None, dict[Access, None]]] = (
            defaultdict(dict)
        )
        # Single ids that were read, by space and name. They become an access at the next write.
        self._single_reads: dict[tuple[str, str | None], list[int]] = defaultdict(list)
        self._ids = 0
        # From these ids on, an entity may be one that the batch creates.
        self.new_ids = {NODE: root.next_node_id, RELATIONSHIP: root.next_relationship_id}
        self._has_other = self.has_writes = False
        self.is_empty = True
        # Stays true after ``refuse``, even if somebody has caught the exception.
        self.is_refused = False
        # Set when the batch is over. A lazy value may still read through its view.
        self.is_closed = False

    def refuse(self) -> OutOfOrderError:
        """Mark the batch as one to drop, and return the exception to raise."""
        self.is_refused = True
        return OutOfOrderError()

    def add(self, access: Access) -> None:
        """Record an access. Raises ``OutOfOrderError`` if it conflicts with an earlier one."""
        if self.is_closed:
            return
        if self.conflicts_with(access):
            raise self.refuse()
        self.append(access)

    def add_read(self, space: str, name: str | None, id: int) -> None:
        """Like ``add`` for a read of one entity, but cheaper."""
        if self.is_closed:
            return
        if self.has_writes and self.conflicts_with(_read_access(space, name, [id])):
            raise self.refuse()
        if self._ids > _IDS_MAX:
            self.append(Access(Action.SEARCH, space, name))
        else:
            self._single_reads[space, name].append(id)
            self._ids = self._ids + 1
            self.is_empty = False

    def append(self, access: Access) -> None:
        """Record an access without a test."""
        action, space, name, entities, *_ = access
        if action is Action.READ and entities is not None and not entities.rows:
            self._ids += len(entities.ids) + _IDS_PER_ACCESS
            if self._ids > _IDS_MAX:
                access = Access(Action.SEARCH, space, name)
        self._accesses[access.action, space].setdefault(name, {})[access] = None
        self.has_writes |= action not in (Action.READ, Action.SEARCH)
        self._has_other |= action is Action.OTHER
        self.is_empty = False

    def is_searched(self, space: str, key: str) -> bool:
        """Whether entities were searched for by a property."""
        return key in self._accesses[Action.SEARCH, space]

    def conflicts_with(self, later: Access) -> bool:
        """Whether an access might have had another outcome if the rows had run one by one."""
        if self._has_other or later.action is Action.OTHER:
            return not self.is_empty
        return not all(
            self._are_in_order(earlier, later) for earlier in self._related_accesses(later)
        )

    def compact(self) -> None:
        """Join many reads of one name whose rows are unknown, so that a write tests few of them."""
        for by_name in self._accesses.values():
            for accesses in by_name.values():
                ids = {
                    access: access.entities.ids
                    for access in accesses
                    if access.action is Action.READ and access.entities and not access.entities.rows
                }
                if len(ids) > _SEPARATE_READS_MAX:
                    joined = Entities(distinct(np.concatenate([*ids.values()])))
                    accesses[next(iter(ids))._replace(entities=joined)] = None
                    for access in ids:
                        del accesses[access]

    def _related_accesses(self, later: Access) -> Iterator[Access]:
        """The accesses whose order with ``later`` matters if they concern the same entity."""
        # Before a write is tested, turn the buffered single reads into accesses.
        while self._single_reads and later.action in _WRITES:
            (space, name), ids = self._single_reads.popitem()
            self._ids -= len(ids)
            self.append(_read_access(space, name, ids))
        for action in _DEPENDS[later.action]:
            by_name = self._accesses[action, later.space]
            for name in by_name if later.name is None else (later.name, None):
                yield from by_name.get(name, ())

    def _are_in_order(self, earlier: Access, later: Access) -> bool:
        """Whether two accesses to the same name certainly give the row-by-row outcome."""
        if earlier.merge is not None and earlier.merge == later.merge:
            return True
        if earlier.entities is not None and later.entities is not None:
            return earlier.entities.precede(later.entities)
        # One access may concern any entity. If it is a search within a label, it cannot meet a
        # write to nodes without that label.
        label = earlier.label or later.label
        written = earlier.entities or later.entities
        if label is None or written is None:
            return False
        return not self._root.has_label(written.ids, label).any()


def accesses_of(
    write_set: w.WriteSet,
    entities: Entities | None,
    rewrites: Callable[[Any], bool],
    merge: Hashable,
) -> Iterator[Access]:
    """The accesses of a write set that is about to be applied.

    Args:
        entities: includes all whose properties or labels it sets; None if their rows are unknown.
        rewrites: whether a step that sets a property changes no value.
        merge: the mark for the nodes that it creates.
    """
    has_other = bool(write_set.projections or write_set.triggers or write_set.sources)
    for step in write_set.operations:
        match step:
            case w.CreateNodes():
                for label in (ALL_NODES, *step.labels):
                    yield Access(Action.CREATE, LABEL, label, merge=merge)
            case w.CreateRelationships():
                yield Access(Action.CREATE, TYPE, step.type)
            case w.SetNodeProperty() | w.SetRelationshipProperty():
                action = Action.REWRITE if rewrites(step) else Action.WRITE
                space = NODE if type(step) is w.SetNodeProperty else RELATIONSHIP
                yield Access(action, space, step.key, entities or Entities(step.ids))
            case w.AddLabel() | w.RemoveLabel():
                yield Access(Action.WRITE, LABEL, step.label, entities or Entities(step.ids))
            case _:
                has_other = True
    if has_other:
        yield Access(Action.OTHER, "", None)


def _read_access(space: str, name: str | None, ids: list[int]) -> Access:
    return Access(Action.READ, space, name, Entities(np.array(ids, np.int64)))
