"""When a snapshot is due, and what stays in the log behind it."""

import pytest

from rayft.actors.base import limits
from rayft.actors.database.storage.compaction import Compaction
from rayft.actors.raft.messages import Entry, EntryKind


def apply(compaction: Compaction, first: int, last: int, size: int = 0) -> None:
    for index in range(first, last + 1):
        compaction.applied([Entry(index, 1, EntryKind.COMMAND, bytes(size))])


def test_due_after_so_many_entries() -> None:
    compaction = Compaction(100, 0)
    apply(compaction, 1, 99)
    assert not compaction.due
    apply(compaction, 100, 100)
    assert compaction.due
    compaction.begin()
    compaction.at(100)
    assert not compaction.due
    apply(compaction, 101, 199)
    assert not compaction.due
    apply(compaction, 200, 200)
    assert compaction.due


def test_servers_begin_at_different_entries_and_keep_their_distance() -> None:
    first, second = [], []
    for server in (1, 2, 3, 4):
        compaction = Compaction(800, 0, server)
        for index in range(1, 2_001):
            apply(compaction, index, index)
            if compaction.due:
                (second if len(first) == server else first).append(index)
                compaction.begin()
                compaction.at(index)
    assert sorted(first) == [500, 600, 700, 800]
    assert sorted(second) == [1300, 1400, 1500, 1600]


def test_due_after_so_many_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "LOG_BYTES_MAX", 1_000)
    compaction = Compaction(100, 0)
    apply(compaction, 1, 9, 100)
    assert not compaction.due
    apply(compaction, 10, 10, 100)
    assert compaction.due
    compaction.begin()
    assert not compaction.due


def test_what_is_not_archived_is_kept_within_a_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "LOG_UNARCHIVED_BYTES_MAX", 6_000)
    compaction = Compaction(100, 0)
    apply(compaction, 1, 100, 50)
    assert compaction.keep_from(100, None, 40) == 41
    apply(compaction, 101, 200, 50)
    assert compaction.keep_from(200, None, 40) == 191 and compaction.unarchived == 40
    apply(compaction, 201, 250, 50)
    assert compaction.keep_from(250, None, 40) == 241, "nothing is kept for a gap"
    assert compaction.keep_from(250, None, 230) == 231 and compaction.unarchived == 40
    assert compaction.keep_from(250, None, 245) == 241


def test_a_running_archive_keeps_the_newest_entries(monkeypatch: pytest.MonkeyPatch) -> None:
    """In a bulk load, its position in the log is further behind than the limit, but it is not."""
    monkeypatch.setattr(limits, "LOG_UNARCHIVED_BYTES_MAX", 6_000)
    compaction = Compaction(100, 0)
    for first in range(1, 200, 10):
        apply(compaction, first, first + 9, 50)
    assert compaction.keep_from(200, None, 40, fetched=200) == 81
    assert not compaction.unarchived
    apply(compaction, 201, 210, 50)
    assert compaction.keep_from(210, None, 40) == 201 and compaction.unarchived == 40


def test_a_gap_is_noticed_without_further_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise an erasure would wait for an archive that cannot continue."""
    monkeypatch.setattr(limits, "LOG_UNARCHIVED_BYTES_MAX", 6_000)
    compaction = Compaction(100, 0)
    for first in range(1, 200, 10):
        apply(compaction, first, first + 9, 50)
    assert compaction.keep_from(200, None, 40, fetched=200) == 81
    assert compaction.keep_from(200, None, 40, frees_space=True) == 201
    assert compaction.unarchived == 40


def test_the_log_that_a_start_replays_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "LOG_REPLAYED_BYTES", due := 1_000)
    for snapshot_bytes in (0, 50_000):
        compaction = Compaction(1_000, 0, snapshot_bytes=snapshot_bytes)
        apply(compaction, 1, due // 100 - 1, 100)
        assert not compaction.due
        apply(compaction, due // 100, due // 100, 100)
        assert compaction.due


def test_never() -> None:
    compaction = Compaction(-1, 0)
    apply(compaction, 1, 1_000, 1_000)
    assert not compaction.due
    assert not compaction._runs, "grows without bound"


def test_a_tenth_is_kept() -> None:
    compaction = Compaction(100, 0)
    apply(compaction, 1, 120)
    assert compaction.keep_from(110, None) == 101
    assert Compaction(5, 0).keep_from(50, None) == 50
    assert Compaction(100, 0).keep_from(3, None) == 1


def test_no_more_bytes_are_kept_than_allowed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "LOG_KEPT_BYTES_MAX", 500)
    compaction = Compaction(1_000, 0)
    apply(compaction, 1, 100, 100)
    assert compaction.keep_from(100, None) == 96
    apply(compaction, 101, 110, 100)
    assert compaction.keep_from(102, None) == 103, "entries after the snapshot are always kept"


def test_entries_from_before_a_restart_are_kept_only_for_the_archive() -> None:
    compaction = Compaction(50_000, 100)
    apply(compaction, 101, 110, 100)
    assert compaction.keep_from(110, None, archived=80) == 81
    assert compaction.keep_from(110, None) == 101


def test_the_limit_for_an_archive_includes_entries_from_before_a_restart(monkeypatch) -> None:
    monkeypatch.setattr(limits, "LOG_UNARCHIVED_BYTES_MAX", 3_000)
    compaction = Compaction(50_000, 100, covered=[(index, 100) for index in range(1, 101)])
    apply(compaction, 101, 110, 100)
    assert compaction.keep_from(110, None, archived=80) == 81
    apply(compaction, 111, 111, 100)
    assert compaction.keep_from(111, None, archived=80) == 101 and compaction.unarchived == 80


def test_what_a_follower_will_need_is_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "LOG_KEPT_BYTES_MAX", 500)
    monkeypatch.setattr(limits, "LOG_BYTES_MAX", 5_000)
    compaction = Compaction(1_000, 0)
    apply(compaction, 1, 100, 100)
    assert compaction.keep_from(100, 70) == 71
    apply(compaction, 101, 200, 100)
    assert compaction.keep_from(200, 70) == 151, "not more than the bound"


def test_what_is_not_kept_is_forgotten() -> None:
    compaction = Compaction(100, 0)
    apply(compaction, 1, 10_000)
    compaction.keep_from(10_000, None)
    assert len(compaction._runs) == 10


def test_a_snapshot_from_the_leader_begins_anew() -> None:
    compaction = Compaction(100, 0)
    apply(compaction, 1, 50)
    compaction.at(500)
    assert not compaction.due
    assert compaction.keep_from(500, None) == 491
    apply(compaction, 501, 599)
    assert not compaction.due
    apply(compaction, 600, 600)
    assert compaction.due


@pytest.mark.parametrize(
    ("snapshot_bytes", "entry_bytes", "due_after"),
    [
        (0, 0, 100),  # entries, as on other servers
        (20_000, 36, 200),  # the network carries no more snapshot than log
        (10**9, 36, 300),  # but memory is bounded
        (0, 936, 20),
    ],
)
def test_a_witness_copies_a_snapshot_when_that_is_worth_it(
    monkeypatch: pytest.MonkeyPatch, snapshot_bytes: int, entry_bytes: int, due_after: int
) -> None:
    monkeypatch.setattr(limits, "LOG_REPLAYED_BYTES", 20_000)
    monkeypatch.setattr(limits, "WITNESS_LOG_BYTES_MAX", 30_000)
    compaction = Compaction(100, 0, snapshot_bytes=snapshot_bytes, copies=True)
    apply(compaction, 1, due_after - 1, entry_bytes)
    assert not compaction.due
    apply(compaction, due_after, due_after, entry_bytes)
    assert compaction.due
    assert compaction.halfway == due_after // 2


@pytest.mark.parametrize(("stored_mib", "due_mib"), [(0, 8), (1_024, 32), (100_000, 64)])
def test_a_bulk_load_is_stored_in_proportion_to_the_data(stored_mib: int, due_mib: int) -> None:
    compaction = Compaction(10_000, 0, snapshot_bytes=stored_mib << 20)
    compaction.incremental = True
    apply(compaction, 1, 1, 2**20)
    assert not compaction.is_outrun
    apply(compaction, 2, due_mib - 1, 2**20)
    assert compaction.is_outrun and not compaction.due
    apply(compaction, due_mib, due_mib, 2**20)
    assert compaction.due


def test_small_writes_are_no_bulk_load() -> None:
    compaction = Compaction(10_000, 0)
    compaction.incremental = True
    apply(compaction, 1, 2_000, 8_000)
    assert not (compaction.due or compaction.is_outrun)
