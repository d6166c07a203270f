"""What is salvaged of a damaged log, and that no promise of the server is lost with it."""

from itertools import count
from random import Random

import pytest
from actor_fakes import MemoryDisk

from rayft.actors.base.errors import DirectoryRefused, DiskFailure
from rayft.actors.database.storage.wal import WriteAheadLog
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import NO_END, HardState, LogEnd, SnapshotMark

pytestmark = pytest.mark.extended(needs="generated cases")

FIRST, SPARE = "raft/0000000000000001.wal", "raft/spare"
NOTHING = SnapshotMark(0, 0)
ENTRIES = [Entry(i, 1 if i < 5 else 2, EntryKind.COMMAND, b"entry %d" % i) for i in range(1, 8)]
VOTE = HardState(3, 2)


def start(disk, snapshot=NOTHING):
    log = WriteAheadLog(disk)
    stored = log.read()
    recovered = stored.salvage(snapshot)
    log.resume(stored, recovered)
    return log, recovered


def written(compact_at=0):
    """A log with one frame for each of ``ENTRIES``, and a vote behind them."""
    disk = MemoryDisk()
    log, _ = start(disk)
    for entry in ENTRIES:
        log.append(HardState(entry.term, 1) if entry.index in (1, 5) else None, [entry])
        log.sync()
        log.note_committed(entry.index)
        if entry.index == compact_at:
            log.compact(1)
    log.append(VOTE, ())
    log.sync()
    return disk, log


def flipped(disk, path, offset):
    damaged, data = disk.copy(), bytearray(disk.files[path])
    data[offset] ^= 1 << offset % 8
    damaged.overwrite(path, bytes(data))
    return damaged


def flips(disk):
    for path, data in disk.files.items():
        yield from (flipped(disk, path, offset) for offset in range(0, len(data), 3))


def with_bad_entry(disk, index):
    return flipped(disk, FIRST, disk.files[FIRST].index(b"entry %d" % index))


def check_promises(recovered, snapshot=NOTHING):
    assert not recovered.has_lost_vote
    assert recovered.hard_state == VOTE or recovered.hard_state.term > VOTE.term
    assert all(entry == ENTRIES[entry.index - 1] for entry in recovered.entries)
    kept = [entry for entry in recovered.entries if entry.index > snapshot.index]
    assert kept == ENTRIES[snapshot.index :][: len(kept)]
    if kept != ENTRIES[snapshot.index :]:
        assert recovered.floor >= LogEnd(2, 7)
        assert recovered.hard_state.term > VOTE.term


@pytest.mark.parametrize("snapshot", [NOTHING, SnapshotMark(3, 1)])
def test_no_flipped_bit_loses_a_promise_at_this_start_or_the_next(snapshot):
    for damaged in flips(written(compact_at=4)[0]):
        check_promises(start(damaged, snapshot)[1], snapshot)
        again = start(damaged.crash(), snapshot)[1]
        assert not again.damage
        check_promises(again, snapshot)


def test_neither_does_a_missing_or_short_segment_or_a_run_of_garbage():
    disk, _ = written(compact_at=4)
    random = Random(1)
    for path in (name for name in disk.files if name != SPARE):
        data = disk.files[path]
        damaged = disk.copy()
        del damaged.files[path]
        check_promises(start(damaged)[1])
        for at in range(0, len(data) - 150, 11):
            for rest in (b"", bytes(90) + data[at + 90 :], random.randbytes(90) + data[at + 90 :]):
                damaged = disk.copy()
                damaged.overwrite(path, data[:at] + rest)
                check_promises(start(damaged)[1])


def test_after_a_checkpoint_and_a_close_no_flipped_bit_loses_anything():
    disk, log = written()
    log.close()
    for damaged in flips(disk):
        recovered = WriteAheadLog(damaged).open(SnapshotMark(7, 2))
        assert (recovered.hard_state, recovered.floor) == (VOTE, NO_END)


@pytest.mark.parametrize("index", [1, 2, 3, 4])
def test_damage_before_the_checkpoint_keeps_all_entries_behind_it(index):
    disk = with_bad_entry(written()[0], index)
    for _ in range(2):
        recovered = WriteAheadLog(disk).open(SnapshotMark(4, 1))
        assert (recovered.hard_state, recovered.entries[-3:]) == (VOTE, ENTRIES[4:])


def test_the_floor_is_the_end_of_the_log_or_else_of_the_term():
    disk, log = written()
    recovered = start(with_bad_entry(disk, 3))[1]
    assert (recovered.entries, recovered.floor) == (ENTRIES[:2], (2, 7))
    log.append(None, [Entry(8, 3, EntryKind.COMMAND, b"entry 8")])
    log.sync()
    recovered = start(with_bad_entry(disk, 8))[1]
    assert recovered.entries == ENTRIES
    assert LogEnd(3, 2**60) < recovered.floor < LogEnd(4, 0)


def test_the_floor_and_the_damaged_files_stay_until_the_log_has_reached_it():
    disk = with_bad_entry(written()[0], 3)
    log, _ = start(disk)
    for entry in ENTRIES[2:]:
        assert start(disk.crash(), SnapshotMark(entry.index - 1, 1))[1].floor == (2, 7)
        assert f"{FIRST}.damaged" in disk.files
        log.append(None, [entry])
        log.sync()
        log.compact(entry.index + 1)
    assert start(disk.crash(), SnapshotMark(7, 2))[1].floor == NO_END
    assert f"{FIRST}.damaged" not in disk.files


@pytest.mark.parametrize(("index", "snapshot"), [(3, NOTHING), (2, SnapshotMark(4, 1))])
def test_a_crash_anywhere_in_a_repair_loses_nothing_more(index, snapshot):
    damaged = with_bad_entry(written(compact_at=5)[0], index)
    expected = start(damaged.copy(), snapshot)[1].entries
    for fail_at in count():
        disk = damaged.copy()
        disk.fail_at = fail_at
        try:
            start(disk, snapshot)
        except DiskFailure:
            recovered = start(disk.crash(), snapshot)[1]
            check_promises(recovered, snapshot)
            assert recovered.entries == expected
        else:
            assert fail_at > 5
            return


def test_without_a_spare_a_vote_behind_the_last_sound_frame_counts_as_lost():
    disk, _ = written()
    del disk.files[SPARE]
    assert not start(with_bad_entry(disk, 3))[1].has_lost_vote
    assert start(flipped(disk, FIRST, len(disk.files[FIRST]) - 9))[1].has_lost_vote


@pytest.mark.parametrize("data", [bytes(2_000), bytes(900) + b"\x01" + bytes(900), bytes(430)])
def test_a_flipped_bit_in_a_last_write_of_zeros_is_no_torn_write(data):
    disk = MemoryDisk()
    log, _ = start(disk)
    begin = len(disk.files[FIRST])
    log.append(None, [Entry(1, 1, EntryKind.COMMAND, data)])
    end = len(disk.files[FIRST])
    log.sync()
    for offset in range(begin, end, 7):
        with pytest.raises(DirectoryRefused, match="damaged at byte"):
            WriteAheadLog(flipped(disk.crash(), FIRST, offset)).open()
