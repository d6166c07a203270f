"""Entries that a follower applies together keep their order, and none is lost."""

from __future__ import annotations

from rayft.actors.database.server.backlog import RUN_BYTES_MAX, Backlog
from rayft.actors.raft.election import UNAPPLIED_MAX
from rayft.actors.raft.messages import Entry, EntryKind


def test_a_run_ends_when_it_is_taken_closed_or_full() -> None:
    backlog = Backlog()

    def add(index: int, size: int = 1):
        return backlog.add([Entry(index, 1, EntryKind.COMMAND, bytes(size))], RUN_BYTES_MAX)

    taken = add(1)
    assert add(2) is None and [entry.index for entry in taken()] == [1, 2]
    closed = add(3)
    backlog.close()
    runs = [closed, add(4)]
    assert backlog.is_open and add(5, RUN_BYTES_MAX) is None and not backlog.is_open
    runs.append(add(6))
    assert len(closed()) == 1 and add(7) is None
    assert [[entry.index for entry in run()] for run in runs] == [[3], [4, 5], [6, 7]]
    backlog.close()
    many = [add(index) for index in range(UNAPPLIED_MAX)]
    assert max(len(run()) for run in filter(None, many)) < UNAPPLIED_MAX
