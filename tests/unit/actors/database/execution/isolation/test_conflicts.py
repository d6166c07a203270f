"""The log of touched entities: a conflict is never missed, whatever was forgotten."""

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rayft.actors.base import limits
from rayft.actors.database.execution.isolation.conflicts import ConflictLog
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes import conflict_keys as keys_module
from rayft.graph.storage.writes.conflict_keys import ConflictKeys, conflict_keys
from rayft.graph.values.vector import IntArray

IDS = st.sets(st.integers(0, 12), max_size=4)


def ids(*numbers: int) -> IntArray:
    return np.array(sorted(numbers), dtype=np.int64)


NONE = ids()


def touching(nodes: IntArray, relationships: IntArray = NONE) -> ConflictKeys:
    write_set = WriteSet()
    write_set.add_label(nodes, "A")
    write_set.delete_relationships(relationships)
    return conflict_keys(write_set)


def test_a_later_batch_that_touched_the_same_node_conflicts() -> None:
    log = ConflictLog()
    log.record(1, touching(ids(5, 6), NONE))
    log.record(2, touching(ids(7), NONE))
    assert log.conflict(0, touching(ids(6), NONE))
    assert not log.conflict(1, touching(ids(6), NONE))
    assert log.conflict(1, touching(ids(7, 99), NONE))
    assert not log.conflict(2, touching(ids(5, 6, 7), NONE))
    assert not log.conflict(0, touching(ids(8), NONE))


def test_nodes_and_relationships_are_told_apart() -> None:
    log = ConflictLog()
    log.record(1, touching(ids(5), ids(6)))
    assert not log.conflict(0, touching(ids(6), ids(5)))
    assert log.conflict(0, touching(NONE, ids(6)))


def test_who_touched_nothing_has_no_conflict() -> None:
    log = ConflictLog()
    log.record(1, touching(ids(5), NONE))
    assert not log.conflict(0, touching(NONE, NONE))


def test_forgotten_batches_are_those_that_nobody_asks_for() -> None:
    log = ConflictLog()
    for version in (1, 2, 3):
        log.record(version, touching(ids(version), NONE))
    log.forget(2)
    assert not log.conflict(2, touching(ids(1, 2), NONE))
    assert log.conflict(2, touching(ids(3), NONE))


def test_writes_beyond_the_room_conflict_only_with_what_they_have_touched(monkeypatch) -> None:
    monkeypatch.setattr(limits, "TOUCHED_IDS_MAX", 1_500)
    log = ConflictLog()
    log.record(1, touching(ids(1)))
    for version in (2, 3, 4):
        log.record(version, touching(ids(*range(version * 10_000, (version + 1) * 10_000, 2))))
    assert log._size <= 1_500
    for node, version in {1: 1, 20_000: 2, 30_002: 3, 49_998: 4}.items():
        assert log.conflict(version - 1, touching(ids(node)))
        assert not log.conflict(max(version, 2), touching(ids(node)))
    assert not log.conflict(0, touching(ids(*range(20_001, 50_000, 2)), ids(20_000)))
    log.forget(4)
    assert log._folded is None


def test_folded_keys_outlast_their_generations(monkeypatch) -> None:
    monkeypatch.setattr(limits, "TOUCHED_IDS_MAX", 0)
    log = ConflictLog()
    for version in range(1, 300):
        log.record(version, touching(ids(version, 2**40 + version)))
    for version in range(1, 300):
        assert log.conflict(version - 1, touching(ids(version)))
        assert log.conflict(version - 1, touching(ids(2**40 + version)))
    assert not log.conflict(0, touching(ids(300)))


def test_a_key_that_was_written_again_outlives_its_first_version() -> None:
    log = ConflictLog()
    for version in (1, 1, 2):
        log.record(version, touching(ids(1)))
    log.forget(1)
    assert log.conflict(1, touching(ids(1)))
    log.forget(2)
    assert not log._latest


@settings(deadline=None)
@given(st.lists(st.tuples(IDS, IDS), max_size=12), st.integers(1, 30), st.integers(0, 12), IDS, IDS)
def test_no_conflict_is_missed(
    batches: list[tuple[set[int], set[int]]],
    room: int,
    since: int,
    nodes: set[int],
    relationships: set[int],
) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(limits, "TOUCHED_IDS_MAX", room)
        log = ConflictLog()
        for version, (theirs, their_relationships) in enumerate(batches, 1):
            log.record(version, touching(ids(*theirs), ids(*their_relationships)))
        log.forget(since)
        expected = any(
            nodes & theirs or relationships & their_relationships
            for theirs, their_relationships in batches[since:]
        )
        found = log.conflict(since, touching(ids(*nodes), ids(*relationships)))
        assert found or not expected
        if room == 30 and len(batches) <= 3:
            assert found == expected


@pytest.mark.parametrize("few", [0, 1, 3, 100])
@given(theirs=IDS, mine=IDS)
def test_many_ids_are_compared_like_few(few: int, theirs: set[int], mine: set[int]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(keys_module, "SET_KEYS_MAX", few)
        log = ConflictLog()
        log.record(1, touching(ids(*theirs), NONE))
        log.record(2, touching(NONE, ids(*theirs)))
        assert log.conflict(0, touching(ids(*mine), NONE)) is bool(theirs & mine)
        assert log.conflict(1, touching(NONE, ids(*mine))) is bool(theirs & mine)
        assert not log.conflict(2, touching(ids(*mine), ids(*mine)))


def test_everything_conflicts_with_what_was_open_before() -> None:
    log = ConflictLog()
    log.record(1, touching(ids(5), NONE))
    log.forget(2)
    assert log.conflict(1, touching(ids(99), NONE))
    assert log.conflict(0, touching(NONE, NONE))
    assert not log.conflict(2, touching(ids(5), NONE))


def test_many_unique_values_have_the_keys_that_each_has_alone() -> None:
    values = [str(number % 1_500).encode() for number in range(2_000)]
    claims = [("a", values), ("b", values[:3]), ("b", values[:1] * 2_000)]
    singly = [keys_module.hashed([(name, [one])]) for name, some in claims for one in some]
    assert list(keys_module.hashed(claims)) == sorted(set().union(*singly))
    assert keys_module.hashed(claims[2:]) == singly[-1]
