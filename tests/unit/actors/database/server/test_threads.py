"""The threads around the log and the machine: what must not end the process, and what must.

The threads are real; a test waits for the event or the failure that it expects, never for time.
"""

import queue
import threading
from math import inf
from types import SimpleNamespace
from typing import Any

import pytest
from actor_fakes import MemoryDisk

from rayft.actors.base import formats
from rayft.actors.base.errors import DiskFailure, Restart
from rayft.actors.base.throttle import PAUSE_SECONDS_MAX
from rayft.actors.database.health.meters import DiskMeter, HostMeter
from rayft.actors.database.health.thresholds import THRESHOLDS
from rayft.actors.database.rpc.poller import Poller
from rayft.actors.database.server import threads
from rayft.actors.database.server.mailbox import Mailbox
from rayft.actors.database.server.server_loop import ServerLoop
from rayft.actors.database.server.threads import LogThread, MachineThread
from rayft.actors.database.state_machine.log_commands import encode_transactions
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.storage import compaction
from rayft.actors.database.storage.snapshots import SnapshotMeta, SnapshotStore
from rayft.actors.database.storage.wal import WriteAheadLog
from rayft.actors.raft.election import UNAPPLIED_MAX
from rayft.actors.raft.messages import (
    Entry,
    EntryKind,
    Persisted,
    SnapshotChunk,
    SnapshotChunkRead,
    SnapshotRefused,
    SnapshotRestored,
    SnapshotSaved,
)
from rayft.actors.raft.ready import HardState, SnapshotWanted
from rayft.graph.storage.snapshot import write_snapshot
from rayft.graph.storage.store import Root

META = SnapshotMeta(7, 2, "ab" * 16, Replica().outcomes.encode().hex(), format=5)  # of an image
NOOP = EntryKind.NOOP


class FakeMachine:
    has_graph = True

    def __init__(self) -> None:
        self.replica = Replica()
        self.replica.raise_format(formats.NEWEST)
        self.reading = SimpleNamespace(is_in_use=False)
        self.writer = SimpleNamespace(work_seconds=0.0)
        self.room = SimpleNamespace(disk_trouble="", memory_trouble="")
        self.runs: list[list[int]] = []
        self.puts_off = False
        self.archiving = SimpleNamespace(lost=0, has_stopped=True, archived_index=0)
        memory = SimpleNamespace(has_room_for_graph=lambda: True)
        self.executor = SimpleNamespace(memory=memory)

    def apply(self, entries: list[Entry]) -> None:
        self.runs.append([entry.index for entry in entries])
        for entry in entries:
            self.replica.apply(entry)

    def may_put_off(self, entries: list[Entry]) -> bool:
        return self.puts_off

    def role_changed(self, state: Any) -> None:
        self.runs.append(state)

    def restored(self) -> None:
        pass

    def run_pending(self) -> None:
        pass


def no_maintenance(thread: MachineThread) -> Any:
    repairer = SimpleNamespace(holds_checkpoint=lambda is_needed: False)
    return SimpleNamespace(applied=id, saved=id, restored=id, repairer=repairer)


class Bench:
    """A log thread and a machine thread over one disk in memory."""

    def __init__(self, threshold: int = -1) -> None:
        self.disk = MemoryDisk()
        self.wal = WriteAheadLog(self.disk)
        self.wal.open()
        self.snapshots = SnapshotStore(self.disk)
        self.events: queue.SimpleQueue[Any] = queue.SimpleQueue()  # failures too
        self.machine = FakeMachine()
        self.poller = Poller()
        self.mailbox = Mailbox(self.poller.wake)
        self.mailbox.post = self.post
        self.machines = MachineThread(
            self.machine,  # type: ignore[arg-type]
            self.snapshots,
            self.mailbox,
            self.post,
            new_maintenance=no_maintenance,
            threshold=threshold,
            snapshot_index=0,
        )
        meter = DiskMeter(THRESHOLDS, HostMeter(THRESHOLDS), self.mailbox.clock, int)
        self.logs = LogThread(self.wal, self.snapshots, self.mailbox, self.machines.install, meter)

    def post(self, event: Any, **_: bool) -> None:
        self.events.put((event, list(self.disk.log)))

    def turn(self, run_step: Any) -> bool:
        steps = (self.mailbox.machine, self.machine.run_pending), (self.mailbox.log, self.logs.sync)
        now = self.mailbox.clock()
        return all(run_step(lane, end) for lane, end in steps if lane.due <= now and lane.take())

    def __enter__(self) -> Bench:
        ended = threading.Event()
        self.loop = ServerLoop(self.mailbox, self.poller, self.turn, lambda: None, self.post, ended)
        self.loop.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.loop.stop()
        self.logs.close()
        self.poller.close()
        assert self.events.empty(), self.events.get_nowait()

    def next(self) -> Any:
        return self.events.get(timeout=20)[0]


# --- Log ------------------------------------------------------------------------------------------


def test_persisted_is_said_only_after_the_sync() -> None:
    bench = Bench()
    bench.logs.write(1, HardState(1, 2), None, (Entry(1, 1, NOOP, b""),))
    bench.logs.write(2, None, None, ())
    bench.logs.write(3, None, None, (Entry(2, 1, NOOP, b""),))
    del bench.disk.log[:]
    with bench:
        said = [bench.events.get(timeout=20) for _ in range(3)]
    assert [event for event, _ in said] == [Persisted(1), Persisted(2), Persisted(3)]
    assert {tuple(log) for _, log in said} == {("replace", "write", "write", "sync")}


@pytest.mark.parametrize("fail_at", [0, 1])
def test_a_failing_disk_ends_the_process_and_nothing_is_called_durable(fail_at: int) -> None:
    bench = Bench()
    bench.disk.fail_at = len(bench.disk.log) + fail_at
    bench.logs.write(1, HardState(1, 2), None, ())
    with bench:
        assert isinstance(bench.next(), DiskFailure)


def test_a_log_that_several_stop_at_once_is_closed_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Found with servers that were removed: a descriptor closed twice may be another file's."""
    with Bench() as bench:
        closed: list[int] = []
        again = threading.Event()
        other = threading.Thread(target=bench.logs.close)

        def close() -> None:
            closed.append(1)
            if len(closed) > 1:
                again.set()
            else:
                other.start()
                again.wait(0.2)  # for what must not happen

        monkeypatch.setattr(bench.wal._file, "close", close)
        bench.logs.close()
        other.join(20)
        assert closed == [1]


def test_a_snapshot_is_read_in_pieces() -> None:
    bench = Bench()
    name = bench.snapshots.save(META, write_snapshot(Root.empty()))
    size = bench.snapshots.size(name)
    with bench:
        bench.logs.read_chunk(SnapshotWanted(3, 7, 2, 10, 5))
        data = bench.snapshots.chunk(name, 10, 5)
        assert bench.next() == SnapshotChunkRead(3, 7, 2, 10, data, False, size)
        bench.logs.read_chunk(SnapshotWanted(3, 7, 2, 10, size))
        data = bench.snapshots.chunk(name, 10, size)
        assert bench.next() == SnapshotChunkRead(3, 7, 2, 10, data, True, size)
        bench.logs.read_chunk(SnapshotWanted(3, 6, 2, 10, 5))  # gone: from the start of the newest
        data = bench.snapshots.chunk(name, 0, 5)
        assert bench.next() == SnapshotChunkRead(3, 7, 2, 0, data, False, size)


def test_a_snapshot_that_is_replaced_while_it_is_read_ends_nothing() -> None:
    """A snapshot thread removes the older one at any moment."""
    for read in ("lend", "chunk", "size"):
        bench = Bench()
        bench.snapshots.save(META, [])
        normal = getattr(bench.snapshots, read)

        def vanish(*arguments: Any, bench: Bench = bench, normal: Any = normal) -> Any:
            for path in [p for p in bench.disk.files if p.startswith("snapshots/")]:
                del bench.disk.files[path]
            return normal(*arguments)

        setattr(bench.snapshots, read, vanish)
        bench.logs.read_chunk(SnapshotWanted(3, 7, 2, 0, 5))
        bench.logs.write(9, None, None, ())  # nothing to write, only to be confirmed
        with bench:
            assert bench.next() == Persisted(9)


# --- Snapshots from the leader --------------------------------------------------------------------


def receive(bench: Bench, data: bytes) -> None:
    total = len(data)
    for offset in range(0, total, 100):
        piece = data[offset : offset + 100]
        last = offset + len(piece) == total
        bench.logs.receive_chunk(SnapshotChunk(3, 2, 1, 7, 2, offset, piece, last, total))


def image(*stream: bytes) -> bytes:
    disk = MemoryDisk()
    store = SnapshotStore(disk)
    return disk.files["snapshots/" + store.save(META, stream or write_snapshot(Root.empty()))]


def test_a_received_snapshot_is_installed() -> None:
    bench = Bench()
    old = bench.snapshots.save(SnapshotMeta(3, 1, "", META.outcomes, META.format), [])
    with bench:
        receive(bench, image())
        assert bench.next() == SnapshotRestored(7, 2)
    assert (bench.machine.replica.applied_index, bench.machine.replica.applied_term) == (7, 2)
    assert bench.snapshots.newest() != old
    assert len([name for name in bench.disk.files if "snapshot" in name]) == 1


def test_a_received_snapshot_is_not_durable_before_the_term_that_it_came_in() -> None:
    """Else a power cut in between leaves a snapshot of a later term than the server's own, and the
    server takes its directory for damaged."""
    bench = Bench()
    left: list[MemoryDisk] = []
    rename = bench.disk.rename

    def rename_and_lose_power(source: str, target: str) -> None:
        rename(source, target)
        left.append(bench.disk.crash())

    bench.disk.rename = rename_and_lose_power  # type: ignore[method-assign]
    bench.logs.write(1, HardState(2, 0), None, ())
    receive(bench, image())
    with bench:
        assert sorted([bench.next(), bench.next()], key=repr) == [
            Persisted(1),
            SnapshotRestored(7, 2),
        ]
    assert SnapshotStore(left[-1]).newest() is not None
    assert WriteAheadLog(left[-1]).open().hard_state == HardState(2, 0)


def test_an_image_is_not_loaded_beside_a_large_graph() -> None:
    bench = Bench()
    bench.machine.executor.memory.has_room_for_graph = lambda: False
    with bench:
        receive(bench, image())
        assert isinstance(bench.next(), Restart)
    assert bench.machine.replica.applied_index == 0 and bench.snapshots.newest()


@pytest.mark.parametrize("data", [image()[:-3], image(b"no image of a graph")], ids=["cut", "odd"])
def test_a_snapshot_that_cannot_be_used_is_refused_and_not_started_from(data: bytes) -> None:
    bench = Bench()
    old = bench.snapshots.save(SnapshotMeta(3, 1, "", META.outcomes, META.format), [])
    with bench:
        receive(bench, data)
        assert bench.next() == SnapshotRefused(7, 2)
    assert bench.machine.replica.applied_index == 0
    assert bench.snapshots.newest() == old


# --- Own snapshots --------------------------------------------------------------------------------


def test_a_snapshot_is_taken_at_the_threshold_and_is_whole_when_it_is_reported() -> None:
    bench = Bench(threshold=20)
    entries = [Entry(index, 1, NOOP, b"") for index in range(1, 26)]
    with bench:
        bench.machines.apply(entries[:19])
        bench.machines.apply(entries[19:20])
        assert bench.next() == SnapshotSaved(20, 1, 19)
    name = bench.snapshots.newest()
    assert name is not None
    meta, stream = bench.snapshots.load(name)
    assert (meta.index, meta.term) == (20, 1)
    assert b"".join(stream)


def test_a_snapshot_is_taken_between_two_large_commands_that_come_together() -> None:
    bench, payload = Bench(threshold=2), encode_transactions([], [])
    command = [(EntryKind.FRAGMENT, payload[:1]), (EntryKind.FRAGMENT, payload[1:2])]
    command.append((EntryKind.COMMAND, payload[2:]))
    entries = [Entry(index, 1, *piece) for index, piece in enumerate(command * 2, 1)]
    with bench:
        bench.machines.apply(entries[:2])
        bench.machines.apply(entries[2:5])
        assert bench.next() == SnapshotSaved(3, 1, 3)


@pytest.mark.parametrize("disk_trouble", ["", "its disk is nearly full"])
def test_a_snapshot_rests_after_each_piece_unless_the_disk_is_full(disk_trouble: str) -> None:
    bench = Bench(threshold=1)
    bench.machine.room.disk_trouble = disk_trouble
    rests: list[float] = []
    now = [0.0]

    def clock() -> float:
        now[0] += 0.001
        return now[0]

    bench.machines = MachineThread(
        bench.machine,  # type: ignore[arg-type]
        bench.snapshots,
        bench.mailbox,
        bench.post,
        new_maintenance=no_maintenance,
        threshold=1,
        snapshot_index=0,
        clock=clock,
        pause=rests.append,
    )
    with bench:
        bench.machines.apply([Entry(1, 1, NOOP, b"")])
        assert bench.next() == SnapshotSaved(1, 1, 1)
    assert rests == [] if disk_trouble else rests
    assert all(0 < seconds <= PAUSE_SECONDS_MAX for seconds in rests)


def test_what_a_follower_needs_after_the_snapshot_it_is_sent_is_kept() -> None:
    bench = Bench(threshold=20)
    entries = [Entry(index, 1, NOOP, b"") for index in range(1, 61)]
    with bench:
        bench.machines.apply(entries[:20])
        assert bench.next() == SnapshotSaved(20, 1, 19)
        bench.logs.read_chunk(SnapshotWanted(3, 20, 1, 0, 5))
        assert bench.next().index == 20
        bench.machines.apply(entries[20:40])
        assert bench.next() == SnapshotSaved(40, 1, 21)
        bench.logs.read_chunk(SnapshotWanted(3, 20, 1, 5, 5))
        assert (bench.next().index, len(bench.snapshots.names())) == (20, 2)
        bench.logs.read_chunk(SnapshotWanted(3, 40, 1, 0, 5))
        assert bench.next().index == 40
        bench.machines.apply(entries[40:])
        assert bench.next() == SnapshotSaved(60, 1, 41)


def test_a_snapshot_that_cannot_be_written_ends_the_process() -> None:
    bench = Bench(threshold=1)
    bench.disk.fail_at = len(bench.disk.log)
    with bench:
        bench.machines.apply([Entry(1, 1, NOOP, b"")])
        assert isinstance(bench.next(), DiskFailure)
        bench.disk.fail_at = -1


def test_a_saved_snapshot_lets_the_log_be_cut() -> None:
    bench = Bench()
    bench.wal.append(HardState(1, 1), [Entry(1, 1, NOOP, b"")])
    bench.wal.sync()
    before = sorted(bench.disk.files)
    bench.logs.compact(2)
    bench.logs.write(1, None, None, ())
    with bench:
        assert bench.next() == Persisted(1)
    assert set(before) & set(bench.disk.files) == {"raft/spare"}


def test_a_server_that_stops_leaves_a_snapshot_if_its_log_is_long(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Else the next start would apply the log before it could answer."""
    monkeypatch.setattr(compaction, "LEFT_BYTES", 1_000)
    for size, saved in ((100, []), (2_000, [SnapshotSaved(1, 1, 1)])):
        bench = Bench(threshold=1_000)
        with bench:
            bench.machines.apply([Entry(1, 1, NOOP, bytes(size))])
            bench.machines.save_before_end(60)
            assert [bench.next() for _ in saved] == saved
        assert bool(bench.snapshots.names()) is bool(saved)


def test_a_run_of_entries_ends_when_it_is_applied_or_full_or_the_role_changes() -> None:
    bench = Bench()
    machines, lane, bench.machine.puts_off = bench.machines, bench.mailbox.machine, True

    def commit(*indexes: int, size: int = 0) -> None:
        for index in indexes:
            machines.apply([Entry(index, 1, EntryKind.FRAGMENT, bytes(size))])

    def runs() -> list[Any]:
        while lane.due < inf:
            lane.run(lambda: 0.0)
        return bench.machine.runs

    bench.machine.replica.apply = id
    commit(1, 2)
    assert lane.due > bench.mailbox.clock() - 60 and runs() == [[1, 2]]
    commit(3)
    machines.role_changed("role")
    commit(4)
    commit(5, size=threads.RUN_BYTES_MAX)
    commit(6)
    assert lane.is_long
    assert runs() == [[1, 2], [3], "role", [4, 5], [6]]
    assert not lane.is_long
    commit(*range(7, 7 + UNAPPLIED_MAX))
    assert lane.due == -inf and max(map(len, runs())) < UNAPPLIED_MAX
