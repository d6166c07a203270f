"""``Difference``: the changes that a refresh must make under its options, and their counts."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

import numpy as np

from rayft.graph.library.procedures.key_checks import KeyRule
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.names import PART, ROWS
from rayft.graph.storage.read_dependencies import Confirmation
from rayft.graph.values.vector import BoolArray, IntArray, Vector
from rayft.transfer.constraints import Constraint
from rayft.transfer.entities import FileProblem, Skipped
from rayft.transfer.entity_batches import Batch, key_text
from rayft.transfer.importer import ImportReport
from rayft.transfer.questions import Choice
from rayft.transfer.refresh.stored import joined_ids
from rayft.transfer.refresh.summary import REMOVED_FRACTION_MAX, RefreshSummary

# A new entity's provisional id is this value plus its row number. No graph has such ids.
NEW: Final = 2**62
NOT_DONE: Final = "Nothing was written."


@dataclass(frozen=True, slots=True)
class RefreshOptions:
    """The user's options for a refresh."""

    dry_run: bool = False  # compare and report, but do not write
    # The largest fraction of a label or type that may be removed.
    max_removed: float = REMOVED_FRACTION_MAX
    skip_missing_nodes: bool = False  # skip a relationship with a missing node instead of failing
    keep_nodes: bool = False  # a node missing from the input only loses its label
    unclaimed: str = ""

    def validate(self) -> None:
        """Raise ``FileProblem`` for a value that is out of range."""
        if self.unclaimed not in ("", "take", "leave"):
            raise FileProblem(f"unclaimed is take or leave, not {self.unclaimed!r}. {NOT_DONE}")
        if not (isinstance(self.max_removed, int | float) and 0 <= self.max_removed <= 1):
            given = self.max_removed
            raise FileProblem(
                f"max_removed must be a fraction from 0 to 1, not {given!r}. {NOT_DONE}"
            )


@dataclass(slots=True)
class RefreshRows:
    """A group of new or changed input rows with the same labels (or type) and the same columns."""

    names: tuple[str, ...]
    # The id of the entity that each row changes. New entities have provisional ids from ``NEW`` on.
    ids: IntArray
    ends: Sequence[IntArray]
    properties: dict[str, Vector]
    # For each property, a mask of the rows whose stored value must be overwritten.
    differs: dict[str, BoolArray] = field(default_factory=dict)

    @property
    def added(self) -> IntArray:
        return np.flatnonzero(self.ids >= NEW)

    @property
    def changed(self) -> IntArray:
        return np.flatnonzero(np.any([*self.differs.values()], axis=0))

    def changed_in(self, properties: Sequence[str]) -> BoolArray:
        """Return a mask of the rows that overwrite any of ``properties``."""
        masks = [self.differs[name] for name in properties if name in self.differs]
        return np.asarray(np.any([np.zeros(len(self.ids), np.bool_), *masks], axis=0))

    def by_key(self, key: Sequence[str]) -> Iterator[tuple[str, int]]:
        """Yield the text of each row's key, with its entity. A key with a null is left out."""
        columns = (self.properties[name].to_list() for name in key)
        rows = zip(self.ids.tolist(), *columns, strict=True)
        return ((key_text(values), entity) for entity, *values in rows if None not in values)

    def take(self, numbers: IntArray) -> RefreshRows:
        if len(numbers) == len(self.ids):
            return self
        properties = {name: vector.take(numbers) for name, vector in self.properties.items()}
        differs = {name: mask[numbers] for name, mask in self.differs.items()}
        ends = [ids[numbers] for ids in self.ends]
        return RefreshRows(self.names, self.ids[numbers], ends, properties, differs)


@dataclass(slots=True)
class RefreshChanges:
    """The changes that a refresh makes to one label or type."""

    row_count: int = 0  # the number of input rows
    stored_count: int = 0  # the number of stored entities that the input is compared with
    rows: list[RefreshRows] = field(default_factory=list)
    removed: IntArray = field(default_factory=lambda: np.arange(0))
    # The ids of nodes whose labels or stored foreign key values change.
    also_changed: IntArray = field(default_factory=lambda: np.arange(0))

    # The writes to shared entities that lose a row, and stay for their others.
    released: list[RefreshRows] = field(default_factory=list)
    spared: int = 0  # the entities without a row that stay for another source's sake
    retyped: dict[str, tuple[str, str]] = field(default_factory=dict)  # as in the summary
    removed_sample: tuple[str, ...] = ()  # as in the summary

    @property
    def released_count(self) -> int:
        return sum(len(rows.ids) for rows in self.released)

    def spare(self, ids: IntArray) -> None:
        """Neither remove nor overwrite these entities. Rows that would change one are added."""
        is_spared = np.isin(self.removed, ids)
        self.spared += int(is_spared.sum())
        self.removed = self.removed[~is_spared]
        for rows in self.rows:
            rows.ids[np.isin(rows.ids, ids)] += NEW
            for differs in rows.differs.values():
                differs[rows.added] = False

    def summary(self) -> RefreshSummary:
        added = sum(len(rows.added) for rows in self.rows)
        updated = [rows.ids[rows.changed] for rows in self.rows]
        changed = len(distinct(joined_ids([self.also_changed, *updated])))
        cells: Counter[str] = Counter()
        for rows in (*self.rows, *self.released):
            cells.update({name: int(mask.sum()) for name, mask in rows.differs.items()})
        return RefreshSummary(
            added,
            changed,
            len(self.removed),
            self.row_count - added - changed,
            kept=self.released_count + self.spared,
            properties={name: n for name, n in cells.items() if n and name not in (PART, ROWS)},
            retyped=self.retyped,
            removed_sample=self.removed_sample,
        )


@dataclass(slots=True)
class Handovers:
    """The writes that must come first, because other entities take over unique values."""

    deleted: set[int] = field(default_factory=set)
    # The ids of the nodes that must lose a label first, keyed by that label.
    unlabelled: dict[str, set[int]] = field(default_factory=lambda: defaultdict(set))
    # Pairs of entities that must be updated in the same write, because a unique value moves from
    # one to the other, as in a swap.
    exchanges: list[tuple[int, int]] = field(default_factory=list)


class Violation(NamedTuple):
    """A node or relationship that would break a constraint with these values."""

    entity: int
    constraint: Constraint
    values: Sequence[Any]
    is_duplicate: bool

    def __str__(self) -> str:
        describe = self.constraint.duplicate if self.is_duplicate else self.constraint.violation
        return describe(self.values)


class FormerKey(NamedTuple):
    """The properties by which a row finds its entity if its key finds none."""

    properties: tuple[str, ...]
    # Whether they were all that told entities apart, so that any of several equal ones will do.
    may_repeat: bool


@dataclass(slots=True)
class Following:
    """What a subscriber adds to a comparison, and what it learns from it."""

    has_filled: bool  # whether it has filled the graph from the same source
    former_keys: Mapping[str, FormerKey]  # of some tables, by their origin
    # The entities of dead-lettered rows. They stay, although the input lacks them.
    kept_nodes: IntArray
    kept_relationships: IntArray
    bad_rows: list[Skipped] = field(default_factory=list)
    unlinked: list[Batch] = field(default_factory=list)  # the relationships that lack an end


@dataclass(slots=True)
class Difference:
    """The writes that a refresh must make, and the rows that it cannot use."""

    # Keyed by the rows' first label.
    labels: dict[str, RefreshChanges] = field(default_factory=dict)
    types: dict[str, RefreshChanges] = field(default_factory=dict)
    # For each label, the ids of the existing nodes that gain it.
    gained_labels: dict[str, IntArray] = field(default_factory=dict)
    lost_labels: dict[str, IntArray] = field(default_factory=dict)
    # Those of the ``lost_labels`` that shared nodes lose together with a row.
    released_labels: dict[str, IntArray] = field(default_factory=dict)
    # The foreign keys that nodes keep as properties.
    foreign_keys: list[RefreshRows] = field(default_factory=list)
    shared_nodes: Sequence[int] = ()  # those that were not the source's alone
    keeps_nodes: bool = False  # whether a node missing from the input only loses its label
    # Relationships outside the scope of the input, which are deleted along with their nodes.
    detached: IntArray = field(default_factory=lambda: np.arange(0))
    skipped: int = 0
    bad_rows: ImportReport = field(default_factory=ImportReport)
    lacks_nodes: bool = False  # whether some of the bad rows refer to a node that is missing
    doubts: list[str] = field(default_factory=list)  # about whose facts the refresh would change
    # Whether rows of a load that names no source find what named sources have loaded. Such a load
    # cannot take those facts over, but it can name one of the sources in ``source_choices``.
    finds_named_sources: bool = False
    source_choices: list[Choice] = field(default_factory=list)
    violations: list[Violation] = field(default_factory=list)
    node_handovers: Handovers = field(default_factory=Handovers)
    relationship_handovers: Handovers = field(default_factory=Handovers)
    # What the writes of new entities must check, since other clients may create the same ones.
    node_rules: set[KeyRule] = field(default_factory=set)
    relationship_rules: set[KeyRule] = field(default_factory=set)
    # The ranges of ids that the comparison has seen, which are no conflicting duplicates.
    seen_nodes: IntArray = field(default_factory=lambda: np.arange(0))
    seen_relationships: IntArray = field(default_factory=lambda: np.arange(0))
    # ``KeyCheck.listed`` by id, for nodes (True) and for relationships.
    listed: dict[bool, Mapping[int, Any]] = field(default_factory=dict)
    # The entities that the input has, also those that need no write.
    confirmations: list[Confirmation] = field(default_factory=list)

    def handovers(self, *, of_nodes: bool) -> Handovers:
        return self.node_handovers if of_nodes else self.relationship_handovers

    def rows(self, *, of_nodes: bool) -> list[RefreshRows]:
        """Return the added and changed rows of all labels (``of_nodes``) or of all types."""
        named = self.labels if of_nodes else self.types
        return [rows for changes in named.values() for rows in (*changes.rows, *changes.released)]

    def may_free(self, constraint: Constraint) -> bool:
        """Whether a unique value of a constraint may become free before the additions."""
        groups = self.rows(of_nodes=constraint.of_nodes)
        updates = (rows.changed_in(constraint.properties).any() for rows in groups)
        return bool(self.handovers(of_nodes=constraint.of_nodes).deleted) or any(updates)

    def deleted(self, *, of_nodes: bool) -> IntArray:
        """Return the ids of the nodes (``of_nodes``) or relationships that the refresh deletes."""
        if of_nodes:
            return np.arange(0) if self.keeps_nodes else self.removed_nodes
        return joined_ids([self.removed_relationships, self.detached])

    @property
    def removed_nodes(self) -> IntArray:
        return distinct(joined_ids([one.removed for one in self.labels.values()]))

    @property
    def removed_relationships(self) -> IntArray:
        return distinct(joined_ids([one.removed for one in self.types.values()]))

    def summary(self) -> RefreshSummary:
        labels = {name: changes.summary() for name, changes in self.labels.items()}
        types = {name: changes.summary() for name, changes in self.types.items()}
        parts = [*labels.values(), *types.values()]
        return RefreshSummary(
            added=sum(part.added for part in parts),
            changed=sum(part.changed for part in parts),
            removed=len(self.removed_nodes) + len(self.removed_relationships),
            unchanged=sum(part.unchanged for part in parts),
            kept=sum(part.kept for part in parts),
            detached=len(self.detached),
            skipped=self.skipped,
            labels=labels,
            types=types,
        )
