"""A server that has lost entries to damage elects nobody whose log ends below its floor."""

import pytest
from bench import Low, entries, step

from rayft.actors.raft.config import CoreConfig
from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.messages import (
    Append,
    PreVoteReply,
    PreVoteRequest,
    Tick,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from rayft.actors.raft.ready import HardState, LogEnd, Restored, Role


def repaired(voters=(1, 2, 3)):
    """Server 1 had five entries up to term 2, and has kept two."""
    restored = Restored(HardState(3, 0), entries=entries([1, 1]), floor=LogEnd(2, 5))
    return RaftCore(CoreConfig(1, voters), restored, Low(), 0)


@pytest.mark.parametrize(
    ("index", "term", "granted"),
    [(2, 1, False), (9, 1, False), (4, 2, False), (5, 2, True), (3, 3, True)],
)
def test_it_votes_as_if_it_had_its_whole_log(index, term, granted):
    (reply,) = step(repaired(), PreVoteRequest(4, 2, 1, index, term)).of(PreVoteReply)
    assert reply.granted == granted
    (reply,) = step(repaired(), VoteRequest(4, 2, 1, index, term, False)).of(VoteReply)
    assert reply.granted == granted


def test_it_campaigns_only_when_it_has_its_entries_again():
    core = repaired()
    assert not step(core, Tick(10_000)).messages
    assert not step(core, TimeoutNow(4, 2, 1, 2)).of(VoteRequest)
    step(core, Append(4, 2, 1, 2, 1, 0, entries([2, 2, 2], 3)))
    assert step(core, Tick(20_000)).of(PreVoteRequest)


def test_it_does_not_lead_the_smaller_cluster_of_its_older_log():
    core = repaired(voters=(1,))
    step(core, Tick(10_000))
    assert core.role is Role.FOLLOWER
