"""Reading the committed log from any index on."""

import pytest
from machines import Machines

from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.committed_entries import (
    CommandAssembler,
    EntriesAsked,
    EntriesFound,
    find_entries,
)
from rayft.actors.database.state_machine.log_commands import Transactions
from rayft.actors.raft.log import RaftLog
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import HardState, Restored, SnapshotMark

F, C, N = EntryKind.FRAGMENT, EntryKind.COMMAND, EntryKind.NOOP


def log_of(*kinds: EntryKind, committed: int) -> RaftLog:
    """A log that begins behind a snapshot of index 10."""
    entries = tuple(Entry(11 + i, 1, kind, b"x" * 100) for i, kind in enumerate(kinds))
    return RaftLog(Restored(HardState(1, 0), SnapshotMark(10, 1), entries, committed=committed))


@pytest.mark.parametrize(
    ("after", "found"),
    [
        (9, None),  # gone
        (10, [11, 12]),  # no more than the limit
        (12, [13, 14]),
        (13, [14]),  # 15 is not committed
        (14, []),
        (99, []),  # another server was ahead of this one
    ],
)
def test_what_is_found_behind_an_index(after: int, found: list[int] | None) -> None:
    answers: list[EntriesFound] = []
    asked = EntriesAsked(after, 400, answers.append)
    asked.answer(find_entries(log_of(C, C, F, F, C, committed=14), asked))
    (answer,) = answers
    entries = answer.entries
    assert (None if entries is None else [entry.index for entry in entries]) == found
    assert (answer.committed, answer.begin) == (14, 12)  # a reader does not begin amid a command


def test_commands_have_the_time_of_their_leader() -> None:
    machines = Machines(2)
    machines.lead(1)
    machines.servers[1].time_of_day = lambda: 1_000.5
    machines.servers[1].executor.wall_clock.accept_step()
    machines.servers[2].time_of_day = lambda: 2_000.25
    large = "x" * 3 * log_commands.FRAGMENT_BYTES
    for text in ("a", large):
        write = machines.write("CREATE ({text: $text})", parameters={"text": text})
        assert machines.done(write) == [Status.DONE]
    machines.append((F, b"of a leader that was lost"))
    machines.lead(2)
    machines.done(machines.write("CREATE ()"))
    reader = CommandAssembler()
    found = [command for entry in machines.log for command in reader.of([entry])]
    writes = [c for c in found if isinstance(log_commands.decode(c.payload), Transactions)]
    assert [(c.time_ms, c.term) for c in writes] == [(1_000_500, 1), (1_000_500, 1), (2_000_250, 2)]
    assert writes[-1].index == len(machines.log)
    assert machines.nodes(1) == machines.nodes(2) == 3
