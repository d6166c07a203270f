"""Checks that no other client has created an import's new entities since it looked them up.

An import looks its rows up before it writes them, so another client may commit the same entity in
between. Ids cannot tell such a *conflicting duplicate* from an older entity, because transactions
and branches take their ids long before they commit. So the import names the entities that it
*knows*: its own, and those that its lookup has seen. Any other entity with the identity of a new
row is a conflicting duplicate.

The check finds the new rows' keys in an index, or their ends in the adjacency lists. It reads all
unknown entities only if that is less work. So an import into an empty label pays little.

An entity's *identity* is the values of its key properties and, for a relationship, the end nodes
that its ``KeyRule`` names (0 is the start, 1 the end). *Bounds* describe ranges of ids in one flat
list: ``(10, 20, 35, 40)`` means the ids 10 to 19 and 35 to 39.

The entry point is ``KeyCheck.enforce``, which ``rayft.import.merge`` calls before it writes a
batch. For example, an import finds no ``(:User {id: 7})`` and sends a batch that creates it. If
another client has created that node meanwhile, the batch fails with ``OUTDATED``, and the import
looks its rows up again.
"""

import re
from collections.abc import Hashable, Iterator, Sequence
from functools import cached_property
from itertools import chain, product, repeat
from typing import Annotated, Any, Final, Literal

import msgspec
import numpy as np

from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.errors import CypherArgumentError, ErrorText, GraphError
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.keys import key_of
from rayft.graph.storage.base.names import PART, ROWS
from rayft.graph.storage.index.ranges import RangeShape
from rayft.graph.storage.read_dependencies import Confirmation
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.storage.write_set import CreateNodes, CreateRelationships, WriteSet
from rayft.graph.values.semantics import rank_of
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

# Drivers must not retry this error: the same batch would fail again.
OUTDATED: Final = "Neo.ClientError.Transaction.ImportOutdated"
_PAGE_ROWS: Final = 4_096  # tuning only; tests vary it from 1 to 16
_EXPANDED_ROWS: Final = 1 << 18  # tuning only; tests vary it from 1 to 16
# Each column of a key is looked up as numbers and as text. Longer keys are found by a scan.
_INDEXED_KEYS_MAX: Final = 5
_DIRECTIONS: Final = ("out", "in")  # of a relationship, seen from its start and from its end
_WHOLE_NUMBER: Final = re.compile(r"0|-?[1-9][0-9]{0,18}")
_HASH_MULTIPLIER: Final = 0x1E3779B97F4A7C15

_Id = Annotated[int, msgspec.Meta(ge=0, le=2**62)]


class KeyRule(msgspec.Struct, frozen=True):
    """Defines the identity of the entities of one label or type, by their keys and ends.

    Without ends and keys, all entities count as conflicting duplicates of each other.
    """

    name: str
    unseen_id: _Id = 0  # all entities with lower ids are known
    ends: tuple[Literal[0, 1], ...] = ()
    keys: tuple[str, ...] = ()


class KeyCheck(msgspec.Struct, frozen=True):
    """What an import knew of the existing entities when it built a batch."""

    of_nodes: bool
    rules: tuple[KeyRule, ...]
    # The ascending bounds of the ranges of ids that the import has created or seen.
    known_bounds: tuple[_Id, ...] = msgspec.field(name="own_bounds")
    confirmations: tuple[Confirmation, ...] = ()  # the rows that need no write
    # The id, part and rows (``provenance.py``) of the entities whose provenance records the batch
    # changes.
    listed: tuple[tuple[_Id, Any, Any], ...] = ()
    # The labels and keys that the load would have given a constraint if they had none.
    constrained: tuple[tuple[str, tuple[str, ...]], ...] = ()

    @staticmethod
    def parse(argument: Any) -> KeyCheck:
        try:
            check = msgspec.convert(argument, KeyCheck)
        except msgspec.ValidationError as error:
            raise CypherArgumentError(f"The check of an import is not valid: {error}.") from None
        for bounds in (check.known_bounds, *(each.bounds for each in check.confirmations)):
            if len(bounds) % 2 or list(bounds) != sorted(bounds):
                raise CypherArgumentError("The check of an import needs ascending pairs of bounds.")
        return check

    def enforce(self, call: Call, batch: WriteSet) -> None:
        """Raise the error ``OUTDATED`` if a conflicting duplicate has the identity of a new row."""
        root = call.root
        is_there = root.has_node if self.of_nodes else root.relationship_entry
        read = root.node_properties if self.of_nodes else root.relationship_properties
        # The records of which sources have loaded these entities must be as the import read them.
        for id, *stored in self.listed:
            if not is_there(id) or [*map(read(id).get, (PART, ROWS))] != stored:
                raise outdated()
        bounds = np.array(self.known_bounds, np.int64)
        for rule in self.rules:
            if steps := [step for step in batch if self._creates(step, rule.name)]:
                _DuplicateSearch(call, rule, self.of_nodes, bounds, steps).enforce()

    def _creates(self, step: object, name: str) -> bool:
        """Whether a step creates entities that were looked up by this label or type."""
        if self.of_nodes:
            return isinstance(step, CreateNodes) and step.labels[:1] == (name,)
        return isinstance(step, CreateRelationships) and step.type == name


class _DuplicateSearch:
    """The search for conflicting duplicates of the new entities of one label or type."""

    def __init__(
        self, call: Call, rule: KeyRule, of_nodes: bool, bounds: IntArray, steps: Sequence[Any]
    ) -> None:
        self._call = call
        self._rule = rule
        self._of_nodes = of_nodes
        self._known_bounds = bounds
        self._steps = steps

    def enforce(self) -> None:
        """Raise the error ``OUTDATED`` if an unknown entity has the identity of a new one."""
        if not (self._rule.ends or self._rule.keys):
            if any(len(ids) for ids in self._scan_unknown()):
                raise outdated()
            return
        for ids in self._candidate_nodes() if self._of_nodes else self._candidate_relationships():
            if len(ids) and not self._new_identities.isdisjoint(self._stored_identities(ids)):
                raise outdated()

    @cached_property
    def _new_ends(self) -> list[IntArray]:
        """The start and the end nodes of the new relationships."""
        ends = [] if self._of_nodes else [(step.sources, step.targets) for step in self._steps]
        return [np.concatenate(side) for side in zip(*ends, strict=True)]

    @cached_property
    def _new_keys(self) -> list[Vector]:
        """The keys of the new entities."""
        return [
            Vector.concat([_column(step, key) for step in self._steps]) for key in self._rule.keys
        ]

    @cached_property
    def _new_identities(self) -> set[Hashable]:
        """The identities of the new entities."""
        ends = [] if self._of_nodes else [self._new_ends[end] for end in self._rule.ends]
        wanted = set(_identities(ends, self._new_keys))
        # A node without any of the keys belongs to another table of the same label.
        wanted.discard((_as_key(None),) * len(self._new_keys))
        return wanted

    def _candidate_nodes(self) -> Iterator[IntArray]:
        """Yield pages of unknown nodes, among which are all conflicting duplicates."""
        keys = self._rule.keys
        index = self._call.root.find_index(self._rule.name, keys)
        # The scan also shows whether there is any unknown node. If not, the index is not read.
        for ids in filter(len, self._scan_unknown()):
            if index is not None and len(keys) <= _INDEXED_KEYS_MAX:
                yield from self._look_up_in_index(index)
                return
            if self._may_have_first_key(ids):
                yield ids

    def _look_up_in_index(self, index: IndexInfo) -> Iterator[IntArray]:
        """Look the new keys up in an index, and yield the unknown nodes that have them.

        Since 7 and "7" are the same key, each combination of these forms is looked up. The first
        column needs only one form if the index holds values of no other type.
        """
        first, *others = self._new_keys
        rank = {Kind.INT: rank_of(0), Kind.STRING: rank_of("")}.get(first.kind)
        has_one_type = index_ranks(self._call, index) <= {rank}
        for columns in product(
            [first] if has_one_type else _key_forms(first), *map(_key_forms, others)
        ):
            self._call.budget.check()
            yield self._only_unknown(self._call.root.index_lookup_rows(index, columns)[1])

    def _may_have_first_key(self, ids: IntArray) -> bool:
        """A quick test: False if none of these nodes can match a new one in the first key."""
        stored = self._call.root.node_property(ids, self._rule.keys[0])
        is_plain = stored.kind in (Kind.INT, Kind.STRING)
        return not (is_plain and self._first_keys.isdisjoint(stored.to_list()))

    @cached_property
    def _first_keys(self) -> set[Hashable]:
        """The new nodes' values of the first key, each as a number and as a text."""
        values = (value for form in _key_forms(self._new_keys[0]) for value in form.to_list())
        return {value for value in values if value is None or type(value) in (int, float, str)}

    def _candidate_relationships(self) -> Iterator[IntArray]:
        """Yield pages of the unknown relationships that have the ends of a new one."""
        sides = self._rule.ends
        codes = None
        for ids in self._adjacent_relationships():
            if sides and len(ids):
                if codes is None:
                    codes = np.sort(end_codes(self._new_ends, sides))
                stored = end_codes(self._call.root.relationship_ends(ids), sides)
                ids = ids[codes.searchsorted(stored) < codes.searchsorted(stored, "right")]
            yield ids

    def _adjacent_relationships(self) -> Iterator[IntArray]:
        """Yield at least the unknown relationships at one end of each new one."""
        root = self._call.root
        sides = self._rule.ends
        types = (self._rule.name,)
        unknown_count = root.next_relationship_id - int(np.diff(self._known_bounds)[::2].sum())
        if not sides or unknown_count <= len(self._new_ends[0]):
            yield from self._scan_unknown()
            return
        # Expand each new relationship from the end with the lower degree, unless a scan reads less.
        degrees = [
            root.degree_bounds(self._new_ends[side], _DIRECTIONS[side], types) for side in sides
        ]
        choices = np.argmin(degrees, axis=0)
        searches = []
        for choice, side in enumerate(sides):
            nodes = distinct(self._new_ends[side][(choices == choice) & (degrees[choice] > 0)])
            direction = _DIRECTIONS[side]
            searches.append((nodes, direction, root.degree_bounds(nodes, direction, types)))
        if unknown_count < sum(int(counts.sum()) for *_, counts in searches):
            yield from self._scan_unknown()
            return
        for nodes, direction, counts in searches:
            # Expand the nodes in batches with about ``_EXPANDED_ROWS`` relationships each.
            cuts = np.flatnonzero(np.diff(counts.cumsum() // _EXPANDED_ROWS)) + 1
            for batch in np.split(nodes, cuts):
                self._call.budget.check()
                yield self._only_unknown(root.expand(batch, direction, types)[1])

    def _scan_unknown(self) -> Iterator[IntArray]:
        """Yield pages of all unknown entities."""
        root = self._call.root
        scan = root.scan_nodes if self._of_nodes else root.scan_relationships
        bounds = self._without_vacant_gaps()
        start: int | None = self._rule.unseen_id
        while start is not None:
            self._call.budget.check()
            place = int(bounds.searchsorted(start, "right"))
            # An odd position means that ``start`` is inside a known range, so skip to its end.
            start = bounds.item(place) if place % 2 else start
            ids, start = scan(self._rule.name, start, _PAGE_ROWS)
            yield self._only_unknown(ids)

    def _without_vacant_gaps(self) -> IntArray:
        """Join the known ranges between which there is only one id, unless that may be a
        conflicting duplicate.

        Each batch leaves such a gap, for the node that records its progress. A scan from each gap
        would take quadratic time for the whole import.
        """
        root = self._call.root
        bounds = self._known_bounds
        # Find each end of a range (an odd position) that the next range follows after one id.
        places = 2 * np.flatnonzero(bounds[2::2] - bounds[1:-1:2] == 1) + 1
        ids = bounds[places]
        if self._of_nodes:
            vacant = places[~root.has_label(ids, self._rule.name)]
        else:
            vacant = places[~root.relationships_alive(ids)]
        return np.delete(bounds, np.append(vacant, vacant + 1))

    def _only_unknown(self, ids: IntArray) -> IntArray:
        return ids[(ids >= self._rule.unseen_id) & ~within(ids, self._known_bounds)]

    def _stored_identities(self, ids: IntArray) -> Iterator[Hashable]:
        root = self._call.root
        keys = self._rule.keys
        if self._of_nodes:
            return _identities([], [root.node_property(ids, key) for key in keys])
        ends = root.relationship_ends(ids)
        columns = [root.relationship_property(ids, key) for key in keys]
        return _identities([ends[end] for end in self._rule.ends], columns)


def end_codes(ends: Sequence[IntArray], sides: Sequence[int]) -> IntArray:
    """Hash one or both ends of relationships. Equal ends give equal codes."""
    codes: IntArray = ends[sides[0]].astype(np.int64) * _HASH_MULTIPLIER + ends[sides[-1]]
    return codes


def within(ids: IntArray, bounds: IntArray | Sequence[int]) -> BoolArray:
    """Which ids lie in the half-open ranges that consecutive pairs of ``bounds`` give."""
    is_inside: BoolArray = np.searchsorted(bounds, ids, "right") % 2 == 1
    return is_inside


def index_ranks(call: Call, index: IndexInfo) -> set[int]:
    """Return the types of an index's least and greatest values, as ranks in the sort order."""
    root = call.root
    ranks = set()
    for descending in (False, True):
        sizes = chain([1], repeat(_PAGE_ROWS))
        for ids in root.index_pages(index, RangeShape(descending=descending), (), sizes):
            call.budget.check()  # many pages in a row may be hidden from a restricted user
            if len(ids):
                ranks.add(rank_of(root.node_property(ids[:1], index.properties[0]).to_list()[0]))
                break
    return ranks


def outdated() -> GraphError:
    """Build the error that makes an import look its rows up again."""
    cause = "Another client has changed the entities of an import's rows since they were looked up."
    return GraphError(ErrorText(cause, "Look the rows up again."), code=OUTDATED)


def _column(step: CreateNodes | CreateRelationships, key: str) -> Vector:
    column = step.properties.get(key)
    return Vector.objects([None] * len(step.ids)) if column is None else column


def _key_forms(keys: Vector) -> list[Vector]:
    """A column of keys, and the same with whole numbers and their texts exchanged."""
    values = keys.to_list()
    others = list(map(_other_form, values))
    return [keys] if others == values else [keys, Vector.from_values(others)]


def _other_form(value: Any) -> Any:
    """Convert 7 to "7" and "7" to 7. Other values stay as they are."""
    if type(value) is str:
        is_number = _WHOLE_NUMBER.fullmatch(value) and -(2**63) <= int(value) < 2**63
        return int(value) if is_number else value
    return str(int(value)) if _is_whole(value) else value


def _is_whole(value: Any) -> bool:
    return type(value) is int or (type(value) is float and value.is_integer())


def _identities(ends: Sequence[IntArray], columns: Sequence[Vector]) -> Iterator[Hashable]:
    """Yield a tuple for each entity, with the ids of its end nodes and its normalised keys."""
    keys = (map(_as_key, column.to_list()) for column in columns)
    return zip(*(ids.tolist() for ids in ends), *keys, strict=True)


def _as_key(value: Any) -> Hashable:
    """An import treats 7, 7.0 and '7' as one key."""
    return str(int(value)) if _is_whole(value) else key_of(value)
