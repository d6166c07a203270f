"""The storage against the naive model, over random histories of writes, forks and checkpoints.

The thresholds (tail of an adjacency group, debt before a flat form, garbage before a sweep) are
drawn here, so that short histories pass through merges, flat forms and sweeps; ids jump so
that chunks and holes occur.
"""

from random import Random
from typing import Any

import numpy as np
import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    Bundle,
    RuleBasedStateMachine,
    consumes,
    initialize,
    invariant,
    multiple,
    rule,
)

from rayft.graph.branches.diff import diff
from rayft.graph.errors import ConflictError, ConstraintError
from rayft.graph.storage.digest import digest, quick_digest
from rayft.graph.storage.schema import ConstraintSpec, IndexSpec
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.stored.roots import adopt
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import decode, encode
from rayft.graph.storage.writes.repacking import pack_chunks
from rayft.graph.values.vector import Vector
from tests.queries.randomized.thresholds import change, random_values
from tests.support.block_store import BlockStore
from tests.unit.graph.storage.storage_model import Model, assert_same

pytestmark = pytest.mark.extended(needs="generated cases")

VALUES = st.one_of(
    st.none(),
    st.integers(-3, 6),
    st.sampled_from([0.0, 1.0, 1.5, float("nan"), float("inf"), 2.0**60]),
    st.booleans(),
    st.sampled_from(["", "a", "aa", "b", "\N{SNOWMAN}"]),
    st.sampled_from([[1, 2], ["x"], [], [1, 2.5], b"bytes", [1.0, 2.0]]),
)
TYPED = st.one_of(
    st.lists(st.integers(-5, 5) | st.none(), min_size=1, max_size=6),
    st.lists(st.floats(allow_nan=True) | st.none(), min_size=1, max_size=6),
    st.lists(st.booleans() | st.none(), min_size=1, max_size=6),
    st.lists(st.sampled_from(["a", "b", "c"]) | st.none(), min_size=1, max_size=6),
    st.lists(VALUES, min_size=1, max_size=6),
)
KEYS = st.sampled_from(["p", "q", "r"])
LABELS = st.sampled_from(["A", "B", "C"])
TYPES = st.sampled_from(["R", "S", "T"])
PICKS = st.lists(st.integers(0, 10**6), min_size=1, max_size=6)


class Pair:
    """A root, its model, and a write set under construction."""

    def __init__(self, root: Root, model: Model) -> None:
        self.root = root
        self.model = model

    def nodes(self, picks: list[int]) -> list[int]:
        known = sorted(self.model.nodes)
        return [known[pick % len(known)] for pick in picks] if known else []

    def relationships(self, picks: list[int]) -> list[int]:
        known = sorted(self.model.relationships)
        return [known[pick % len(known)] for pick in picks] if known else []


class StorageMachine(RuleBasedStateMachine):
    pairs: Any = Bundle("pairs")

    def __init__(self) -> None:
        super().__init__()
        self.patch = pytest.MonkeyPatch()
        self.store = BlockStore()
        self.ids = IdAllocator(0, 0)
        self.live: list[Pair] = []

    def teardown(self) -> None:
        for pair in self.live:
            assert_same(pair.root, pair.model)
        self.patch.undo()

    @initialize(target=pairs, strict=st.booleans(), seed=st.integers(0, 999))
    def begin(self, strict: bool, seed: int) -> Pair:
        change(self.patch, random_values(seed, "storage"))
        pair = Pair(Root.empty(), Model())
        write_set = WriteSet()
        write_set.create_constraint(ConstraintSpec("A", ("p",)))
        write_set.create_index(IndexSpec("B", ("q",)))
        write_set.create_index(IndexSpec("A", ("q", "r")))
        write_set.create_index(IndexSpec("C", kind="label"))
        write_set.create_index(IndexSpec("B", ("q",), "text"))
        write_set.create_index(IndexSpec("R", ("p",), entity="relationship"))
        write_set.create_index(IndexSpec("R", ("q",), "text", entity="relationship"))
        if strict:
            write_set.create_constraint(ConstraintSpec("B", ("r",), "exists"))
            write_set.create_constraint(ConstraintSpec("C", ("q", "p"), "key"))
            types = "FLOAT | STRING | LIST<INTEGER NOT NULL>"
            write_set.create_constraint(ConstraintSpec("A", ("r",), "type", type=types))
            on = {"entity": "relationship"}
            write_set.create_constraint(ConstraintSpec("S", ("p",), "key", **on))
            write_set.create_constraint(ConstraintSpec("T", ("p",), **on))
            write_set.create_constraint(ConstraintSpec("T", ("q",), "type", **on, type="INTEGER"))
        pair.root.apply(write_set)
        self.live.append(pair)
        return pair

    def write(self, pair: Pair, write_set: WriteSet, coded: bool) -> None:
        """Apply to both; the root must refuse exactly what would break the model."""
        if write_set.empty:
            return
        if coded:
            write_set = decode(encode(write_set))
        model = pair.model.copy()
        model.apply(write_set)
        before = digest(pair.root)
        if model.dangling() or any(map(model.breaks, pair.root.constraints())):
            with pytest.raises(ConstraintError):
                pair.root.apply(write_set)
            assert digest(pair.root) == before
            return
        twin = pair.root.fork()
        pair.root.apply(write_set)
        assert digest(twin) == before
        twin.apply(decode(encode(write_set)))
        assert digest(twin) == digest(pair.root)
        pair.model = model

    @rule(
        pair=pairs,
        labels=st.lists(LABELS, max_size=2),
        values=st.dictionaries(KEYS, TYPED, max_size=2),
        gap=st.sampled_from([0, 0, 0, 0, 5, 4093, 9000]),
        count=st.integers(1, 6),
        coded=st.booleans(),
    )
    def create_nodes(
        self,
        pair: Pair,
        labels: list[str],
        values: dict[str, list[Any]],
        gap: int,
        count: int,
        coded: bool,
    ) -> None:
        self.ids.nodes(gap)
        first = self.ids.nodes(count)
        write_set = WriteSet()
        properties = {
            key: Vector.from_values([column[row % len(column)] for row in range(count)])
            for key, column in values.items()
        }
        write_set.create_nodes(np.arange(first, first + count), tuple(labels), properties)
        self.write(pair, write_set, coded)

    @rule(
        pair=pairs,
        type=TYPES,
        start_picks=PICKS,
        end_picks=PICKS,
        values=st.dictionaries(KEYS, TYPED, max_size=1),
        gap=st.sampled_from([0, 0, 0, 4090]),
        coded=st.booleans(),
    )
    def create_relationships(
        self,
        pair: Pair,
        type: str,
        start_picks: list[int],
        end_picks: list[int],
        values: dict[str, list[Any]],
        gap: int,
        coded: bool,
    ) -> None:
        count = min(len(start_picks), len(end_picks))
        starts, ends = pair.nodes(start_picks[:count]), pair.nodes(end_picks[:count])
        if not starts:
            return
        self.ids.relationships(gap)
        first = self.ids.relationships(count)
        properties = {
            key: Vector.from_values([column[row % len(column)] for row in range(count)])
            for key, column in values.items()
        }
        write_set = WriteSet()
        ids = np.arange(first, first + count)
        write_set.create_relationships(ids, type, starts, ends, properties)
        self.write(pair, write_set, coded)

    @rule(pair=pairs, picks=PICKS, key=KEYS, values=TYPED, nodes=st.booleans(), coded=st.booleans())
    def set_property(
        self,
        pair: Pair,
        picks: list[int],
        key: str,
        values: list[Any],
        nodes: bool,
        coded: bool,
    ) -> None:
        ids = pair.nodes(picks) if nodes else pair.relationships(picks)
        write_set = WriteSet()
        vector = Vector.from_values([values[row % len(values)] for row in range(len(ids))])
        if nodes:
            write_set.set_node_property(ids, key, vector)
        else:
            write_set.set_relationship_property(ids, key, vector)
        self.write(pair, write_set, coded)

    @rule(pair=pairs, picks=PICKS, label=LABELS, add=st.booleans())
    def change_label(self, pair: Pair, picks: list[int], label: str, add: bool) -> None:
        write_set = WriteSet()
        ids = pair.nodes(picks)
        if add:
            write_set.add_label(ids, label)
        else:
            write_set.remove_label(ids, label)
        self.write(pair, write_set, False)

    @rule(pair=pairs, picks=PICKS)
    def delete_relationships(self, pair: Pair, picks: list[int]) -> None:
        write_set = WriteSet()
        write_set.delete_relationships(pair.relationships(picks))
        self.write(pair, write_set, True)

    @rule(pair=pairs, picks=PICKS, detach=st.booleans())
    def delete_nodes(self, pair: Pair, picks: list[int], detach: bool) -> None:
        ids = np.array(pair.nodes(picks), dtype=np.int64)
        write_set = WriteSet()
        if detach and len(ids):
            write_set.delete_relationships(pair.root.expand(ids, "both")[1])
        write_set.delete_nodes(ids)
        self.write(pair, write_set, True)

    @rule(pair=pairs, picks=PICKS, key=KEYS, values=TYPED, label=LABELS)
    def mixed_transaction(
        self, pair: Pair, picks: list[int], key: str, values: list[Any], label: str
    ) -> None:
        """Creates, joins, changes, and deletes part of what it did, in one write set."""
        old = pair.nodes(picks)
        first = self.ids.nodes(3)
        new = np.arange(first, first + 3)
        write_set = WriteSet()
        write_set.create_nodes(new, (label,), {})
        ends = [*old, first][:3]
        joined = self.ids.relationships(len(ends))
        edges = np.arange(joined, joined + len(ends))
        write_set.create_relationships(edges, "R", [first] * len(ends), ends, {})
        touched = [*old, *new.tolist()]
        vector = Vector.from_values([values[row % len(values)] for row in range(len(touched))])
        write_set.set_node_property(touched, key, vector)
        write_set.add_label(touched, "A")
        write_set.delete_relationships(edges[-1:])
        write_set.delete_nodes(new[-1:])
        write_set.set_node_property(new[-1:], key, Vector.from_values([1]))
        assert set(write_set.footprint().nodes.tolist()) == set(old)
        self.write(pair, write_set, True)

    @rule(target=pairs, pair=pairs)
    def fork(self, pair: Pair) -> Any:
        if len(self.live) >= 5:
            return multiple()
        twin = Pair(pair.root.fork(), pair.model.copy())
        self.live.append(twin)
        return twin

    @rule(pair=consumes(pairs), target=pairs)
    def restore(self, pair: Pair) -> Pair:
        image = b"".join(write_snapshot(pair.root))
        cut = [image[start : start + 37] for start in range(0, len(image), 37)]
        restored = read_snapshot(cut)
        assert digest(restored) == digest(pair.root)
        pair.root = restored
        return pair

    @rule(pair=pairs, reopen=st.booleans())
    def checkpoint(self, pair: Pair, reopen: bool) -> None:
        reopened = self.store.reopened(pair.root)
        assert digest(reopened) == digest(pair.root)
        if reopen:
            pair.root = reopened
        else:
            adopt(pair.root, self.store)

    @rule(pair=pairs)
    def adopt_what_others_wrote(self, pair: Pair) -> None:
        adopt(pair.root, self.store)

    @rule(pair=pairs)
    def compare(self, pair: Pair) -> None:
        assert_same(pair.root, pair.model)

    @rule(pair=pairs)
    def refuse_what_is_gone(self, pair: Pair) -> None:
        write_set = WriteSet()
        write_set.set_node_property([10**9], "p", Vector.from_values([1]))
        with pytest.raises(ConflictError):
            pair.root.apply(write_set)

    @invariant()
    def counts_agree(self) -> None:
        for pair in self.live:
            assert pair.root.node_count == len(pair.model.nodes)
            assert pair.root.relationship_count == len(pair.model.relationships)

    @invariant()
    def kept_digests_are_fresh(self) -> None:
        for pair in self.live:
            assert quick_digest(pair.root, scrub_round=15) == digest(pair.root)


class AgedStorageMachine(StorageMachine):
    """The same with ids beyond 2^40 and with packs, into whose ranges new ids may fall."""

    def __init__(self):
        super().__init__()
        self.ids = ScatteredIds()

    def write(self, pair, write_set, coded):
        super().write(pair, write_set, coded)
        root, rng = pair.root, self.ids.rng
        before = digest(root)
        for of_nodes, entities in ((True, root.alive), (False, root.table)):
            order = sorted({*entities.chunks, *entities.packing.packs})
            if numbers := order[rng.randrange(3) :][: rng.randrange(6)]:
                pack_chunks(root, of_nodes, numbers)
        assert digest(root) == before

    @invariant()
    def diffs_are_exact(self):
        for old, new in zip(self.live, self.live[1:], strict=False):
            found = diff(old.root, new.root)
            for kind in ("nodes", "relationships"):
                before, after = getattr(old.model, kind), getattr(new.model, kind)
                changed = [id for id in before | after if _differs(before.get(id), after.get(id))]
                assert getattr(found, kind).ids().tolist() == sorted(changed)


class ScatteredIds:
    """Hands out ids from a few distant ranges, in random order."""

    def __init__(self):
        self.rng = Random(7)
        self._next = [4_090, 3 << 20, 2**31 - 2, 2**40 + 4_094, 2**41, 2**47]

    def nodes(self, count):
        place = self.rng.randrange(len(self._next))
        self._next[place] += count
        return self._next[place] - count

    relationships = nodes


def _differs(old, new):
    if old is None or new is None or getattr(old, "labels", ()) != getattr(new, "labels", ()):
        return True
    return repr(sorted(old.properties.items())) != repr(sorted(new.properties.items()))


StorageMachine.TestCase.settings = settings(
    stateful_step_count=30, suppress_health_check=list(HealthCheck)
)
TestStorage = StorageMachine.TestCase
AgedStorageMachine.TestCase.settings = settings(TestStorage.settings, max_examples=12)
TestAgedStorage = AgedStorageMachine.TestCase
