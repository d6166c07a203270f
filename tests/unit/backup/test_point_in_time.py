"""The archived log and restores to a moment, with real state machines and files."""

import os
import threading
import time
from collections.abc import Iterator
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from machines import Machines

from rayft.actors.base import limits
from rayft.actors.database.auth.users import User, UserChange
from rayft.actors.database.databases import changes
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import BackupLog, ChangeDatabases
from rayft.actors.database.state_machine import log_archiving
from rayft.actors.database.state_machine.committed_entries import (
    CommandAssembler,
    EntriesAsked,
    find_entries,
)
from rayft.actors.database.state_machine.log_commands import (
    DigestAsked,
    TransactionId,
    UsersChanged,
    encode,
    split,
)
from rayft.actors.database.storage.backup_file import BackupHead, LogPlace, write_graph
from rayft.actors.database.storage.backup_manifest import BackupJobKind
from rayft.actors.database.storage.log_file import read_log_file
from rayft.actors.raft.log import RaftLog
from rayft.actors.raft.messages import EntryKind
from rayft.actors.raft.ready import HardState, Restored, SnapshotMark
from rayft.backup import log_archive
from rayft.backup.file_names import name_at
from rayft.backup.files import BackupRefused, inspect_backup
from rayft.backup.latest import latest_point
from rayft.backup.leases import Lease
from rayft.backup.listing import backup_outlines, log_heads
from rayft.backup.locations import Location, location_of
from rayft.backup.log_archive import AnswerOfLog, LogArchiver
from rayft.backup.log_points import point_at_moment
from rayft.backup.point_in_time import (
    Chain,
    LogPoint,
    chains_of,
    moment_of,
    plan_restore,
    replay,
    spans_text,
)
from rayft.backup.restoring import RestoreOptions
from rayft.backup.retention import RetentionPolicy, decide_retention
from rayft.backup.saved import SavedBackup
from rayft.backup.schedule import BackupSchedule
from rayft.backup.scratch import Scratch
from rayft.backup.verification import restorable_moments
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.cli import backup_commands
from rayft.graph.storage.digest import digest

pytestmark = pytest.mark.extended(needs="whole servers")

START = datetime(2026, 12, 24, 6, tzinfo=UTC)


def read_chains(place: Location) -> list[Chain]:
    return chains_of(log_heads(place).readable.items())


class World:
    """Two servers, their common log, a place for backups, and one clock."""

    def __init__(self, place: Location) -> None:
        self.time = START
        self.place = place
        self.machines = Machines(2)
        for server in self.machines.servers.values():
            server.time_of_day = lambda: self.time.timestamp()
        self.machines.lead(1)
        self.asks_for_users = False  # as earlier releases
        self.gone = 0  # entries up to here are compacted
        self.said: list[str] = []
        self.archiver = self.new_archiver()

    def new_archiver(self) -> LogArchiver:
        return LogArchiver(self.place, self.ask, report=self.said.append, now=lambda: self.time)

    def ask(self, after: int, archived: int, archived_ms: int) -> AnswerOfLog:
        """BACKUP LOG, as the leader answers it."""
        machines, values = self.machines, (after, archived, archived_ms)
        parameters = dict(zip(("after", "archived", "archived_ms"), values, strict=True))
        parameters["users"] = self.asks_for_users
        request = machines.request(BackupLog, "BACKUP LOG", parameters=parameters)
        machines.submit(request)
        for event in machines.leader.posted:
            if isinstance(event, EntriesAsked):
                event.answer(find_entries(self.log(), event))
        reply = machines.leader.take()[request.id]
        machines.settle()
        if reply.status is not Status.DONE:
            raise BackupRefused(reply.body.decode())
        (_, (row,)), _ = unpack(reply.body, 0, RESULTS)
        return AnswerOfLog(*row)

    def log(self) -> RaftLog:
        entries = self.machines.log
        mark = SnapshotMark(self.gone, entries[self.gone - 1].term if self.gone else 0)
        rest = tuple(entries[self.gone :])
        state = HardState(self.machines.term, 0)
        return RaftLog(Restored(state, mark, rest, committed=len(entries)))

    def write(self, query: str = "CREATE (:N)", *, seconds: float = 1) -> None:
        self.time += timedelta(seconds=seconds)
        self.machines.now += seconds
        assert self.machines.done(self.machines.write(query)) == [Status.DONE]

    def back_up(self, keep: int = 0, graph_id: str = "ab" * 16) -> str:
        """A backup of the follower, made by a schedule; its name."""
        self.time += timedelta(seconds=1)
        names = []

        def make(name: str, lease: Lease, job: BackupJobKind) -> BackupHead:
            replica = self.machines.servers[2].machine.replica
            index, term = replica.command_index, replica.applied_term
            created = self.time.replace(tzinfo=None).isoformat()
            result = write_graph(replica.database.view(), LogPlace(index, term, graph_id), created)
            rows = list(result)
            names.append(name)
            return self.place.receive(name, rows, lambda *_: None)

        options = {"report": self.said.append, "archiver": self.archiver, "now": lambda: self.time}
        BackupSchedule(self.place, make, keep, **options).once()
        return names[0]

    def restored(self, until: datetime | LogPoint) -> tuple[str, Any]:
        """The backup that was used, and the graph."""
        chains, names = read_chains(self.place), self.place.names()
        if isinstance(until, datetime):
            until = point_at_moment(self.place, chains, names, until)
        (plan, *_) = plan_restore(chains, names, until)
        folder = Path(str(self.place._path))  # type: ignore[attr-defined]
        saved = SavedBackup(folder / plan.backup)
        with Scratch(for_writes=True) as scratch:
            replica = replay(self.place, plan, saved, scratch)
        file = folder / "restored"
        with file.open("wb") as opened:
            opened.writelines(replica.file(until.moment))
        SavedBackup(file).verify()
        assert inspect_backup(file).digest == digest(replica.database.view()).hex()
        return plan.backup, replica.database.view()


@pytest.fixture
def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    monkeypatch.setitem(os.environ, "TZ", "Asia/Tokyo")  # of whoever makes and restores backups
    time.tzset()
    yield World(location_of(str(tmp_path)))
    monkeypatch.undo()
    time.tzset()


def test_any_moment_with_a_change_of_leader(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_archive, "FILE_BYTES", 500)
    states: list[tuple[datetime, bytes]] = []
    backups: list[str] = []
    world.write("CREATE INDEX FOR (n:N) ON (n.x)")
    world.archiver.turn()
    assert world.archiver.wants_backup
    large = "x" * 600_000  # several entries
    for number in range(24):
        if number % 8 == 0:
            backups.append(world.back_up())
        if number == 5:
            world.machines.append((EntryKind.FRAGMENT, b"of a leader that was lost"))
            world.machines.feed()
            world.machines.lead(2)
        if number == 11:
            world.archiver = world.new_archiver()  # the command was started anew
        world.write(f"CREATE (:N {{x: {number}, text: '{large if number % 9 == 4 else ''}'}})")
        states.append((world.time, digest(world.machines.leader.machine.replica.database.view())))
        if number % 3 == 0:
            world.archiver.turn()
    world.write(seconds=9)
    world.archiver.turn()
    assert not world.archiver.wants_backup and world.said == []
    for moment, state in states:
        # What was written at that moment is there, and nothing of what came a second later.
        backup, root = world.restored(moment + timedelta(seconds=0.5))
        assert digest(root) == state
        # A backup that was made a second later has that very state.
        assert backup == max(
            one for one in backups if one <= name_at(moment + timedelta(seconds=1))
        )
    with pytest.raises(BackupRefused, match=r"The archived log reaches from 2026-12-24 06:00"):
        world.restored(world.time + timedelta(seconds=1))
    # Of what is older than the oldest backup no log is kept.
    before = world.place.log_names()
    logs = log_heads(world.place).readable
    heads = backup_outlines(world.place).readable
    policy = RetentionPolicy(1, BackupJobKind(archives_log=True), logs[before[0]].cluster_id)
    for name in decide_retention(heads, logs, backups[2], policy).expired:
        world.place.remove(name)
    assert world.place.names() == backups[2:]
    assert 0 < len(world.place.log_names()) < len(before)
    assert digest(world.restored(states[20][0])[1]) == states[20][1]
    with pytest.raises(BackupRefused):
        world.restored(states[2][0])


@pytest.mark.parametrize("has_begun", [False, True])
def test_a_backup_between_the_parts_of_a_large_write(
    world: World, monkeypatch: pytest.MonkeyPatch, has_begun: bool
) -> None:
    monkeypatch.setattr(limits, "STAGED_PART_BYTES", 1_000)
    monkeypatch.setattr(log_archive, "FILE_BYTES", 1)
    machines, leader = world.machines, world.machines.leader
    if has_begun:
        world.back_up()
    world.write()
    leader.machine.writer.long_writes.expects_long = lambda _: True  # type: ignore[method-assign]
    large = machines.write("CREATE (:N {text: apoc.text.repeat('x', 9000)})")
    with monkeypatch.context() as patch:
        patch.setattr(machines, "settle", lambda: None)
        while leader.machine.replica.staged.size < 3_000:
            leader.machine.run_pending()
            machines.append(*(one for found in leader.proposals() for one in found.payloads))
            machines.feed()
        name = world.back_up()
    assert machines.done(large) == [Status.DONE]
    world.write()
    world.archiver.turn()
    backup, root = world.restored(world.time)
    assert backup == name and digest(root) == digest(leader.database.view())


def test_a_reset_is_replayed_and_asks_for_a_backup(world: World) -> None:
    def change(statement: changes.Change) -> None:
        request = world.machines.request(ChangeDatabases, change=changes.encode_change(statement))
        world.machines.submit(request)
        assert world.machines.done(request) == [Status.DONE]

    world.back_up()
    change(changes.AlterDatabase("neo4j", past_seconds=3_600))
    world.write()
    bookmark = f"rayft:v1:{len(world.machines.log)}"
    world.write()
    world.archiver.turn()
    assert not world.archiver.wants_backup
    change(changes.ResetDatabase("neo4j", bookmark))
    world.write()
    world.archiver.turn()
    assert world.archiver.wants_backup and world.restored(world.time)[1].node_count == 2
    world.back_up()
    world.archiver.turn()
    assert not world.archiver.wants_backup


def test_a_replayed_reset_brings_back_the_runs_that_waited(world: World) -> None:
    def change(statement: changes.Change) -> None:
        request = world.machines.request(ChangeDatabases, change=changes.encode_change(statement))
        world.machines.submit(request)
        assert world.machines.done(request) == [Status.DONE]

    change(changes.AlterDatabase("neo4j", past_seconds=3_600))
    world.write("CREATE TRIGGER t AFTER COMMIT EXECUTE CREATE (:Audit)")
    world.back_up()
    change(changes.AlterDatabase("neo4j", past_seconds=3_601))
    bookmark = f"rayft:v1:{len(world.machines.log) + 1}"
    for _ in range(2):
        world.write()
    change(changes.ResetDatabase("neo4j", bookmark))
    world.write()
    world.archiver.turn()
    restored = world.restored(world.time)[1]
    assert (restored.node_count, restored.label_count("Audit")) == (4, 2)


def test_a_place_that_is_away_too_long(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.archiver.turn()
    world.back_up()
    world.write(seconds=30)
    world.archiver.turn()
    kept = world.time
    write = world.place.write

    def refuse(name: str, data: bytes) -> None:
        raise BackupRefused("no space left")

    monkeypatch.setattr(world.place, "write", refuse)
    for _ in range(3):
        world.write(seconds=200)
        world.archiver.turn()
    assert world.said == ["the log is not archived at present: no space left"]
    leader = world.machines.leader.machine
    assert "the log is archived only up to 2026-12-24 06:00:" in leader.unhealthy()[1][0].text
    # Nothing is lost as long as the servers have it.
    monkeypatch.setattr(world.place, "write", write)
    world.archiver.turn()
    assert world.said[1:] == ["the log is archived again"]
    assert world.restored(kept + timedelta(seconds=250))[1].node_count == 2
    # Then they drop a part of it.
    monkeypatch.setattr(world.place, "write", refuse)
    lost = world.time
    for _ in range(3):
        world.write(seconds=150)
        world.archiver.turn()
    world.archiver = world.new_archiver()
    world.gone = len(world.machines.log) - 1
    leader.archiving.lost = leader.replica.archived.index
    assert "a later part is lost" in leader.unhealthy()[1][0].text
    monkeypatch.setattr(world.place, "write", write)
    world.archiver.turn()
    assert "has a gap: the servers dropped a part of the log" in world.said[-1]
    assert world.archiver.wants_backup
    world.back_up()
    world.write(seconds=30)
    world.archiver.turn()
    assert leader.unhealthy() == {}
    with pytest.raises(BackupRefused, match=r"from .* to .*, and from .* to "):
        world.restored(lost + timedelta(seconds=300))
    assert world.restored(world.time)[1].node_count == 8
    assert spans_text(read_chains(world.place), []).startswith("There is no archived log")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("graph_id", ["cd" * 16, "ab" * 16], ids=["empty", "restored"])
@pytest.mark.parametrize("restarted", [False, True])
def test_another_cluster_at_the_address(world: World, graph_id: str, restarted: bool) -> None:
    world.back_up(keep=1)
    for _ in range(3):
        world.write(seconds=10)
        world.archiver.turn()
    lost_at, files = world.time, {*world.place.names(), *world.place.log_names()}
    world.machines = World(world.place).machines
    for server in world.machines.servers.values():
        server.machine.replica.cluster_id = "ef" * 16
        server.time_of_day = lambda: world.time.timestamp()
    if restarted:
        world.archiver = world.new_archiver()
    for _ in range(4):  # the first one is due before the archiver has noticed anything
        newest = world.back_up(keep=1, graph_id=graph_id)
        world.write(seconds=10)
    assert files < {*world.place.names(), *world.place.log_names()}
    assert world.place.names()[1:] == [newest]
    assert world.restored(lost_at)[1].node_count == 3


def test_two_clusters_archive_into_one_folder(world: World) -> None:
    other = World(world.place)
    other.time += timedelta(seconds=3)
    for server in other.machines.servers.values():
        server.machine.replica.cluster_id = "ef" * 16
    for _ in range(3):
        for one, graph_id in ((world, "ab" * 16), (other, "ef" * 16)):
            one.back_up(keep=2, graph_id=graph_id)
            one.write(seconds=10)
            one.archiver.turn()
    assert len(world.place.names()) == 4
    assert len(read_chains(world.place)) == 2


def test_a_backup_without_a_leader_joins_no_log(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nobody knows which cluster has made it."""
    world.back_up()
    with monkeypatch.context() as patch:
        patch.setattr(world.archiver, "_ask_log", lambda *_: 1 / 0)
        unconnected = world.back_up()
    assert not world.archiver.wants_backup
    world.archiver.turn()
    assert world.archiver.wants_backup
    assert all(unconnected not in chain.backups for chain in read_chains(world.place))


def test_a_step_of_the_clock_gives_up_no_archive(world: World) -> None:
    world.back_up()
    world.write(seconds=30)
    for _ in range(2):
        world.archiver.turn()
    archiving = world.machines.leader.machine.archiving
    awaited = archiving.awaited_index
    world.time += timedelta(days=3_650)
    world.machines.leader.machine.sweep(world.machines.now)
    assert archiving.awaited_index == awaited > 0
    world.machines.now += log_archiving.GIVEN_UP_SECONDS
    assert archiving.awaited_index == 0


def test_a_time_in_the_future_hides_no_lag_of_the_archive(world: World) -> None:
    world.back_up()
    for days, leader in ((3_650, 2), (-3_650, 1)):
        world.time += timedelta(days=days)
        world.machines.lead(leader)
        world.write()
        world.archiver.turn()
    assert world.archiver.archived_until == world.time.timestamp()


def test_wrong_numbers_are_refused(world: World) -> None:
    for wrong in ((-2, 0, 0), (0, -1, 0), (0, 1, -1)):
        with pytest.raises(BackupRefused, match="must be an Integer of at least"):
            world.ask(*wrong)


def test_an_archive_of_another_log_frees_nothing_here(world: World) -> None:
    """It has more entries than there are; the servers would keep none for the right archive."""
    world.write()
    replica = world.machines.leader.machine.replica
    world.ask(0, replica.applied_index + 1, 1)
    assert replica.archived.index == 0
    last = replica.applied_index
    world.ask(0, last, 1)
    assert replica.archived.index == last


def test_the_last_turn_waits_for_nobody(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    for answers in (True, False):
        world.write()
        world.archiver = archiver = world.new_archiver()
        silent = threading.Event()

        def ask(*numbers: int, answers: bool = answers, silent: Any = silent) -> AnswerOfLog:
            return world.ask(*numbers) if answers or silent.wait(60) else AnswerOfLog("", 0, b"")

        monkeypatch.setattr(archiver, "_ask_log", ask)
        monkeypatch.setattr(log_archive, "LAST_TURN_SECONDS_MAX", 60.0 if answers else 0.01)
        archiver.start()
        archiver.stop()
        assert bool(archiver.archived) is answers
        assert ("are not archived" in "".join(world.said)) is not answers
        silent.set()


def test_no_error_ends_the_archiving(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(world.archiver, "_ask_log", lambda *_: 1 / 0)
        world.archiver.turn()
    world.archiver.turn()
    text = "the log is not archived at present: division by zero"
    assert world.said == [text, "the log is archived again"]


def test_no_password_is_archived(world: World) -> None:
    user = User("ada", "$scrypt$ln=1,r=1,p=1$AAAA$AAAA", 7, ("admin",))
    payload = encode(UsersChanged(UserChange((user,)), TransactionId(1, 2, 3)))
    world.archiver.turn()
    world.machines.append(*split(payload, 1_000))
    world.machines.feed()
    world.write()
    world.archiver.turn()
    files = [read_log_file(world.place.read(name)) for name in world.place.log_names()]
    entries = [entry for _, found in files for entry in found]
    assert len(entries) >= 2 and not any(b"scrypt" in entry.data for entry in entries)


@pytest.mark.parametrize("piece_bytes", [1, log_archiving.PIECE_BYTES])
def test_an_old_archiver_gets_no_hash_of_a_long_change(
    world: World, monkeypatch: pytest.MonkeyPatch, piece_bytes: int
) -> None:
    monkeypatch.setattr(log_archiving, "PIECE_BYTES", piece_bytes)
    users = tuple(User(f"u{n}", f"$scrypt$ln=1,r=1,p=1$ZZZZ${'Z' * 1_000}", 7) for n in range(600))
    payload = encode(UsersChanged(UserChange(users), TransactionId(1, 2, 3)))
    world.archiver.turn()
    world.machines.append(*split(payload, 1_000))
    world.machines.feed()
    world.write()
    world.archiver.turn()
    files = [read_log_file(world.place.read(name)) for name in world.place.log_names()]
    entries = [entry for _, found in files for entry in found]
    assert not any(b"scrypt" in entry.data for entry in entries)
    commands = CommandAssembler().of(entries)
    assert [one.time_ms for one in commands if one.payload == encode(DigestAsked())] == [1_000]


def test_users_are_archived_without_their_hashes(world: World) -> None:
    secret = "Z" * 1_000  # so that the end of an entry falls into one
    users = tuple(User(f"u{n}", f"$scrypt$ln=1,r=1,p=1$ZZZZ${secret}", 7) for n in range(600))
    world.asks_for_users = True
    world.back_up()
    payload = encode(UsersChanged(UserChange(users), TransactionId(1, 2, 3)))
    world.machines.append(*split(payload, 1_000))
    world.machines.feed()
    world.write()
    world.archiver.turn()
    files = [read_log_file(world.place.read(name))[1] for name in world.place.log_names()]
    data = b"".join(entry.data for entries in files for entry in entries)
    assert b"u599" in data and b"ZZZZ" not in data
    assert world.restored(world.time)[1].node_count == 1


@pytest.mark.sampled(1)
@pytest.mark.parametrize("harm", ["flip", "empty", "delete", "reset"])
def test_exactly_the_verified_moments_can_be_restored(
    world: World, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, harm: str
) -> None:
    def change(statement: changes.Change) -> None:
        request = world.machines.request(ChangeDatabases, change=changes.encode_change(statement))
        world.machines.submit(request)
        assert world.machines.done(request) == [Status.DONE]

    def write_twice() -> None:
        for _ in range(2):
            world.write()
            world.archiver.turn()

    monkeypatch.setattr(log_archive, "FILE_BYTES", 1)
    change(changes.AlterDatabase("neo4j", past_seconds=3_600))
    bookmark = f"rayft:v1:{len(world.machines.log)}"
    world.write()
    world.back_up()
    write_twice()
    file = tmp_path / world.place.log_names()[-1]
    data = bytearray(file.read_bytes())
    data[-20] ^= 1
    if harm == "reset":
        change(changes.ResetDatabase("neo4j", bookmark))
    elif harm == "delete":
        file.unlink()
    else:
        file.write_bytes(data if harm == "flip" else b"")
    write_twice()
    assert backup_commands.backup([str(tmp_path), "--verify"]) == (harm != "reset")
    with pytest.raises(BackupRefused, match="2026-12-24 06:00:03"):
        world.restored(latest_point(world.place, world.place.names(), RestoreOptions()))
    world.back_up()
    write_twice()
    assert latest_point(world.place, world.place.names(), RestoreOptions()).moment == world.time
    spans = restorable_moments(world.place, read_chains(world.place), world.place.names()).spans
    assert len(spans) == 2
    halves = (START + timedelta(seconds=half / 2) for half in range(22))
    for moment in (*halves, *spans[0], *spans[1]):
        is_verified = any(begin <= moment <= end for begin, end in spans)
        # No write came in the second before the last backup, so that backup has those states.
        is_saved = harm in ("flip", "reset") and 0 < (spans[1][0] - moment).total_seconds() <= 1
        with nullcontext() if is_verified or is_saved else pytest.raises(BackupRefused):
            world.restored(moment)


def test_a_long_command_is_archived_as_it_is(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its last piece may begin as a command about users does, of which no password is archived."""
    monkeypatch.setattr(log_archiving, "PIECE_BYTES", 1)  # an entry at a time
    world.archiver.turn()
    world.back_up()
    for text in ("\x01\x0b", "\x0b\x01"):
        world.write(f"CREATE (:N {{text: '{text * 150_000}'}})")
    world.write(seconds=9)
    world.archiver.turn()
    written = world.machines.leader.machine.replica.database.view()
    assert digest(world.restored(world.time)[1]) == digest(written)


def test_damage_is_found(world: World) -> None:
    world.archiver.turn()
    world.back_up()
    world.write()
    world.archiver.turn()
    folder = Path(str(world.place._path))  # type: ignore[attr-defined]
    file = folder / world.place.log_names()[-1]
    data = bytearray(file.read_bytes())
    data[-20] ^= 1
    file.write_bytes(data)
    with pytest.raises(BackupRefused, match="is damaged"):
        world.restored(world.time)
    file.write_bytes(b"nothing")
    world.archiver = world.new_archiver()
    world.archiver.turn()
    assert f"{file.name} is damaged" in world.said[-1] and "Move it" in world.said[-1]
    file.unlink()
    world.archiver.turn()
    assert world.said[-1] == "the log is archived again"
    assert world.archiver.wants_backup, "the file named the backup that the log leads on from"


@pytest.mark.parametrize(
    ("text", "hour"),
    [
        ("2026-12-23 14:05", 13),  # of this machine
        ("2026-12-23T14:05:00", 13),
        ("2026-12-23 14:05:00 UTC", 14),
        ("2026-12-23 14:05Z", 14),
        ("2026-12-23 14:05:00 +03:00", 11),
        ("2026-12-23 14:05 America/New_York", 19),
    ],
)
def test_moments(text: str, hour: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(os.environ, "TZ", "Europe/Berlin")
    time.tzset()
    try:
        assert moment_of(text) == datetime(2026, 12, 23, hour, 5, tzinfo=UTC)
    finally:
        monkeypatch.undo()
        time.tzset()


@pytest.mark.parametrize("text", ["yesterday", "14:05", "2026-13-01", "2026-12-23 14:05 Nowhere"])
def test_what_is_no_moment(text: str) -> None:
    with pytest.raises(ValueError, match="write it like"):
        moment_of(text)
