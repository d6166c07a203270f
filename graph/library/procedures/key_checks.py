"""Checks in the transaction of an import's batch that the keys of its new rows are still free.

An import looks its rows up before it writes them, so another client may create the same entity in
between. Such a *rival* has a higher id than all entities that the lookup could see. Only those few
are read, so an import that runs alone pays almost nothing. An explicit transaction or a branch
takes its ids before it commits, so its entities may be missed.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence
from typing import Annotated, Any, Final, Literal

import msgspec
import numpy as np

from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.errors import CypherArgumentError, ErrorText, GraphError
from rayft.graph.storage.base.keys import key_of
from rayft.graph.storage.write_set import CreateNodes, CreateRelationships, WriteSet
from rayft.graph.values.vector import BoolArray, IntArray, Vector

__all__ = ["OUTDATED", "KeyCheck", "KeyRule", "end_codes", "outdated", "within"]

# Drivers must not retry this error: the same batch would fail again.
OUTDATED: Final = "Neo.ClientError.Transaction.ImportOutdated"
_PAGE_ROWS: Final = 4_096  # drawn: 1..16
_MIXER: Final = 0x1E3779B97F4A7C15

_Id = Annotated[int, msgspec.Meta(ge=0, le=2**62)]


class KeyRule(msgspec.Struct, frozen=True):
    """What identifies the entities of a label or type. Without ends and keys, all are rivals."""

    name: str
    unseen_id: _Id  # the lowest id that the lookup may have missed
    ends: tuple[Literal[0, 1], ...] = ()
    keys: tuple[str, ...] = ()


class KeyCheck(msgspec.Struct, frozen=True):
    """The assumptions under which a batch of nodes or relationships was made."""

    of_nodes: bool
    rules: tuple[KeyRule, ...]
    # The ascending bounds of the ranges of ids that the same import has created.
    own_bounds: tuple[_Id, ...]

    @staticmethod
    def parse(argument: Any) -> KeyCheck:
        try:
            check = msgspec.convert(argument, KeyCheck)
        except msgspec.ValidationError as error:
            raise CypherArgumentError(f"The check of an import is not valid: {error}.") from None
        if len(check.own_bounds) % 2 or list(check.own_bounds) != sorted(check.own_bounds):
            raise CypherArgumentError("The check of an import needs ascending pairs of bounds.")
        return check

    def enforce(self, call: Call, batch: WriteSet) -> None:
        """Raise the error ``OUTDATED`` if a rival has the identity of a new row."""
        for rule in self.rules:
            wanted: set[Hashable] | None = None
            for ids in self._candidates(call, rule, batch):
                if not (rule.ends or rule.keys):
                    raise outdated()
                if wanted is None:
                    wanted = set(self._new_identities(rule, batch))
                if not wanted.isdisjoint(self._stored_identities(call, rule, ids)):
                    raise outdated()

    def _candidates(self, call: Call, rule: KeyRule, batch: WriteSet) -> Iterator[IntArray]:
        """Yield the unseen entities, except for relationships whose ends no new row has."""
        codes = None
        for ids in self._unseen(call, rule):
            if rule.ends and not self.of_nodes:
                if codes is None:
                    steps = (step for step in batch if isinstance(step, CreateRelationships))
                    parts = [end_codes((step.sources, step.targets), rule.ends) for step in steps]
                    codes = np.sort(np.concatenate([ids[:0], *parts]))
                stored = end_codes(call.root.relationship_ends(ids), rule.ends)
                ids = ids[codes.searchsorted(stored) < codes.searchsorted(stored, "right")]
            if len(ids):
                yield ids

    def _unseen(self, call: Call, rule: KeyRule) -> Iterator[IntArray]:
        """Yield pages of the entities that other clients have created since the lookup."""
        scan = call.root.scan_nodes if self.of_nodes else call.root.scan_relationships
        bounds = np.array(self.own_bounds, np.int64)
        start: int | None = rule.unseen_id
        while start is not None:
            call.budget.check()
            place = int(bounds.searchsorted(start, "right"))
            ids, start = scan(rule.name, bounds.item(place) if place % 2 else start, _PAGE_ROWS)
            if len(others := ids[~within(ids, bounds)]):
                yield others

    def _new_identities(self, rule: KeyRule, batch: WriteSet) -> Iterator[Hashable]:
        for step in batch:
            if isinstance(step, CreateNodes) and rule.name in step.labels:
                ends = []
            elif isinstance(step, CreateRelationships) and rule.name == step.type:
                ends = [(step.sources, step.targets)[end] for end in rule.ends]
            else:
                continue
            nulls = Vector.objects([None] * len(step.ids))
            yield from _identities(ends, [step.properties.get(key, nulls) for key in rule.keys])

    def _stored_identities(self, call: Call, rule: KeyRule, ids: IntArray) -> Iterator[Hashable]:
        root = call.root
        if self.of_nodes:
            return _identities([], [root.node_property(ids, key) for key in rule.keys])
        ends = root.relationship_ends(ids)
        columns = [root.relationship_property(ids, key) for key in rule.keys]
        return _identities([ends[end] for end in rule.ends], columns)


def end_codes(ends: Sequence[IntArray], sides: Sequence[int]) -> IntArray:
    """Hash one or both ends of relationships. Equal ends give equal codes."""
    codes: IntArray = ends[sides[0]].astype(np.int64) * _MIXER + ends[sides[-1]]
    return codes


def within(ids: IntArray, bounds: IntArray | Sequence[int]) -> BoolArray:
    """Which ids lie in the half-open ranges that consecutive pairs of ``bounds`` give."""
    is_inside: BoolArray = np.searchsorted(bounds, ids, "right") % 2 == 1
    return is_inside


def outdated() -> GraphError:
    """Build the error that makes an import look its rows up again."""
    cause = "Another client has changed the entities of an import's rows since they were looked up."
    return GraphError(ErrorText(cause, "Look the rows up again."), code=OUTDATED)


def _identities(ends: Sequence[IntArray], columns: Sequence[Vector]) -> Iterator[Hashable]:
    keys = (map(_as_key, column.to_list()) for column in columns)
    return zip(*(ids.tolist() for ids in ends), *keys, strict=True)


def _as_key(value: Any) -> Hashable:
    """An import treats 7, 7.0 and '7' as one key."""
    is_whole = type(value) is int or (type(value) is float and value.is_integer())
    return str(int(value)) if is_whole else key_of(value)
