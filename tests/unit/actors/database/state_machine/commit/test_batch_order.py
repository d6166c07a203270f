"""Whatever happens to concurrent batches, the committed ones are the first, and are counted."""

import random
import re

import pytest

from rayft.actors.base import limits
from rayft.actors.database.execution.failures import terminated
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Outcome
from rayft.actors.database.state_machine.commit import long_writes
from rayft.actors.raft.ready import RefusalReason
from tests.unit.actors.database.state_machine.commit.test_distant_majority import (
    commit,
    distant,
    in_flight,
)

pytestmark = pytest.mark.extended(needs="generated cases")

ROWS = 12
LOAD = (
    f"UNWIND range(1, {ROWS}) AS i CALL (i) {{ CREATE (:N {{i: i}}) }} "
    "IN 16 CONCURRENT TRANSACTIONS OF 1 ROW ON ERROR "
)


def stored(servers):
    root = servers.servers[2].database.view()
    return sorted(root.node_property(root.scan_nodes("N", 0, 100)[0], "i").to_list())


def told(reply):
    """The number of committed batches, as the client or its gateway understands a reply."""
    if reply.status is Status.FAILED:
        return int(re.search(rb"\(Transactions committed: (\d+)\)$", reply.body)[1])
    return ROWS if reply.status is Status.DONE else 0


def next_proposals(servers):
    servers.now += 0.01
    servers.leader.machine.run_pending()
    return servers.leader.proposals()


@pytest.mark.parametrize("reason", [RefusalReason.NOT_LEADER, RefusalReason.OVERLOADED])
def test_no_batch_follows_one_that_raft_has_refused(reason):
    """Raft refuses proposals while it transfers the leadership, and leads on if that fails."""
    servers = distant()
    request = servers.send(LOAD + "FAIL")
    proposals = [one for _ in range(5) for one in next_proposals(servers)]
    servers.leader.machine.proposal_refused(proposals[2].token, reason)
    commit(servers, proposals[:2] + in_flight(servers))
    assert (told(servers.reply(request)), stored(servers)) == (2, [1, 2])


@pytest.mark.parametrize("seeds", [range(20), pytest.param(range(20, 400), marks=pytest.mark.slow)])
def test_the_committed_batches_are_the_first_ones_under_random_faults(monkeypatch, seeds):
    counts = set()
    for seed in seeds:
        rng, servers = random.Random(seed), distant()
        monkeypatch.setattr(long_writes, "BATCH_ROWS_MIN", rng.choice([1, 256]))
        query = LOAD + rng.choice(["FAIL", "BREAK", "CONTINUE"])
        request = servers.send(query)
        reply = run_with_faults(servers, rng).get(request.id)
        if reply is None:
            servers.submit(asked := servers.request(Outcome, query, write=request.id))
            reply = servers.reply(asked)
        assert stored(servers) == list(range(1, told(reply) + 1)), seed
        counts.add(told(reply))
    assert len(counts) > ROWS // 2


def run_with_faults(servers, rng):
    """Interleave the leader's threads, commits and faults at random; return its replies."""
    leader, flying = servers.leader, []
    tasks = leader.for_readers = []
    for _ in range(80):
        flying += next_proposals(servers)
        if tasks and rng.random() < 0.8:
            tasks.pop(rng.randrange(len(tasks)))()
        draw = rng.random()
        if draw < 0.1 and flying:
            commit(servers, [flying.pop(0)])
        elif draw < 0.2:
            servers.write("CREATE (:Other)")
        elif draw < 0.26 and flying:
            place = rng.randrange(len(flying))
            leader.machine.proposal_refused(flying[place].token, RefusalReason.NOT_LEADER)
            del flying[place:]
        elif draw < 0.27:
            servers.now += leader.replication_timeout_s + limits.LOCK_IDLE_SECONDS_MAX
            leader.machine.sweep(servers.now)
        elif draw < 0.28:
            for transaction in leader.executor.transactions.all():
                leader.executor.transactions.abort(transaction, terminated)
        elif draw < 0.29:
            for proposal in flying[: rng.randint(0, len(flying))]:
                servers.append(*proposal.payloads)
            flying = []
            servers.lead(2)
            break
    commit(servers, flying)
    leader.for_readers = None
    for task in tasks:
        task()
    servers.settle()
    return leader.take()
