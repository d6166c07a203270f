"""A restarted server still has the entries before its snapshot that an archive lacks."""

import secrets
import time

import pytest
from little_cluster import LittleCluster

from rayft.actors.base import limits
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import BackupLog
from rayft.actors.database.state_machine import committed_entries
from rayft.actors.database.state_machine.log_commands import LogArchived
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import SnapshotMark


def test_the_entries_outlive_restarts_until_they_are_archived() -> None:
    cluster = LittleCluster(1, log_size_snapshot_threshold=10)
    server = cluster.leader()

    def archive() -> int:
        replica = server.machine.replica
        replica.archived = LogArchived(replica.applied_index, 1000 * int(time.time()))
        return replica.applied_index

    def write_and_checkpoint() -> None:
        for _ in range(4):
            cluster.write("CREATE ()")
        server.assembly.machine_thread.save_now(server.machine.replica.applied_index)
        cluster.settle()

    def entries_after(index: int) -> tuple[Entry, ...]:
        found = []
        server.assembly.mailbox.post(committed_entries.EntriesAsked(index, 100, found.append))
        cluster.settle()
        entries = found[0].entries
        return entries + entries_after(entries[-1].index) if entries else ()

    write_and_checkpoint()
    archived = archive()
    for _ in range(2):
        write_and_checkpoint()
        before = entries_after(archived)
        server.die()
        server.start()
        cluster.leader()
        after = entries_after(archived)
        assert before and after[: len(before)] == before
        assert [e.index - 1 for e in after] == [*range(archived, server.assembly.core.commit_index)]
    archive()
    write_and_checkpoint()
    assert not entries_after(archived)


def test_the_limit_counts_from_the_last_report(monkeypatch: pytest.MonkeyPatch) -> None:
    """In a bulk load, the archive's position in the log is far behind what it has reported."""
    monkeypatch.setattr(limits, "LOG_UNARCHIVED_BYTES_MAX", 35_000)
    cluster = LittleCluster(1, log_size_snapshot_threshold=10)
    server = cluster.leader()
    replica = server.machine.replica

    def load(count: int) -> None:
        for _ in range(count):
            cluster.write(f"CREATE ({{text: '{secrets.token_hex(5_000)}'}})")
            server.assembly.machine_thread.save_now(replica.applied_index)
            cluster.settle()

    def report(*, is_last: bool) -> int:
        index = replica.applied_index
        parameters = {"after": -1 if is_last else index, "archived": index}
        parameters["archived_ms"] = 1000 * int(time.time())
        assert cluster.ask(BackupLog, "BACKUP LOG", parameters=parameters).status is Status.DONE
        return index

    report(is_last=False)
    load(6)
    assert not server.machine.archiving.has_gap, "a running archive may be at the end of the log"
    stopped_at = report(is_last=True)
    load(2)
    assert server.assembly.core.log.base_index <= stopped_at
    assert not server.machine.archiving.has_gap
    load(2)
    assert server.machine.archiving.has_gap


@pytest.mark.parametrize(
    ("archived", "index", "term", "is_kept"),
    [(2, 5, 1, True), (1, 4, 1, False), (2, 5, 2, False), (7, 9, 1, False), (2, 6, 1, False)],
    ids=["fits", "begins later", "contradicts the snapshot", "ends earlier", "too large"],
)
def test_only_a_log_that_leads_to_the_snapshot_is_kept(
    monkeypatch: pytest.MonkeyPatch, archived: int, index: int, term: int, is_kept: bool
) -> None:
    monkeypatch.setattr(limits, "LOG_UNARCHIVED_BYTES_MAX", 3)
    stored = [Entry(number, 1, EntryKind.COMMAND, b"x") for number in range(3, 9)]
    kept = committed_entries.unarchived_log(stored, archived, SnapshotMark(index, term))
    assert (kept is not None) == is_kept
