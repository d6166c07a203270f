"""When followers are told that entries are committed."""

from rayft.actors.raft.messages import Append, EntryKind, Heartbeat, Propose, ReadIndex, Tick
from tests.unit.actors.raft.bench import acknowledge, command, leader, step

STREAM = Propose(1, ((EntryKind.COMMAND, b"x"),), more_follows=True)


def told(done, kind=Heartbeat):
    return {message.receiver: message.commit for message in done.of(kind)}


def streaming():
    """A leader whose last entry is committed, of which no follower has been told."""
    core = leader(heartbeat_interval_ms=50, commit_delay_ms=5)
    step(core, STREAM)
    assert told(acknowledge(core, (2, 3))) == {}
    assert core.commit_index == core.last_index
    return core


def test_at_once_if_nothing_is_said_to_follow():
    core = leader()
    step(core, command())
    assert told(acknowledge(core, (2, 3))) == {2: core.last_index, 3: core.last_index}


def test_by_the_next_append():
    core = streaming()
    index, begun_ms = core.last_index, core.deadline_ms - 5
    done = step(core, STREAM)
    assert (told(done, Append), told(done)) == ({2: index, 3: index}, {})
    assert core.deadline_ms == begun_ms + 50


def test_after_the_delay_if_nothing_has_followed():
    core = streaming()
    deadline_ms = core.deadline_ms
    assert told(step(core, Tick(deadline_ms - 1))) == {}
    assert core.deadline_ms == deadline_ms
    assert told(step(core, Tick(deadline_ms))) == {2: core.last_index, 3: core.last_index}
    assert core.deadline_ms == deadline_ms + 45


def test_at_once_where_a_read_waits():
    core = streaming()
    assert told(step(core, ReadIndex(7, witness=3))) == {3: core.last_index}


def test_at_once_where_a_read_waited_before_the_follower_had_the_entry():
    core = streaming()
    step(core, STREAM)
    acknowledge(core, (2,))
    assert step(core, ReadIndex(7, witness=3)).reads == [(7, core.last_index)]
    assert told(acknowledge(core, (3,))) == {3: core.last_index}


def test_an_entry_of_another_kind_does_not_wait_for_a_stream_behind_it():
    core = streaming()
    step(core, command(), STREAM)
    assert told(acknowledge(core, (2, 3))) == {2: core.last_index, 3: core.last_index}
