"""What a leader has in flight when its majority is far away."""

import pytest

from rayft.actors.base import limits
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Commit, Outcome
from rayft.actors.database.state_machine.commit.staging import Staging
from rayft.actors.raft.round_trip import QuorumRoundTrip
from tests.unit.actors.database.state_machine.test_batches import Servers, rows

CONCURRENT = (
    "UNWIND %s AS x CALL (x) { CREATE (n:N {v: 6 / x}) RETURN n.v AS v } "
    "IN %s TRANSACTIONS OF 1 ROW"
)


def distant(round_trip_ms=80):
    servers = Servers()
    servers.leader.round_trip = lambda: QuorumRoundTrip(round_trip_ms, round_trip_ms)
    servers.leader.voters = lambda: (1, 2)
    return servers


def in_flight(servers, each_ms=lambda: None):
    """The proposals of 80 ms in which nothing is committed."""
    for _ in range(80):
        servers.now += 0.001
        each_ms()
        servers.leader.machine.run_pending()
    return servers.leader.proposals()


def commit(servers, proposals):
    for proposal in proposals:
        servers.append(*proposal.payloads)
    servers.feed()


@pytest.mark.parametrize(("round_trip_ms", "fewest", "most"), [(0, 1, 1), (7, 1, 1), (80, 9, 10)])
def test_batches_are_spread_over_a_long_round_trip(round_trip_ms, fewest, most):
    servers, writes = distant(round_trip_ms), []
    proposals = in_flight(servers, lambda: writes.append(servers.write("CREATE ()")))
    assert fewest <= len(proposals) <= most
    commit(servers, proposals)
    assert servers.done(*writes) == [Status.DONE] * 80 and servers.nodes(2) == 80


@pytest.mark.parametrize(("how", "count"), [("", 1), ("3 CONCURRENT", 3), ("CONCURRENT", 5)])
def test_concurrent_batches_wait_for_their_commits_together(how, count):
    servers = distant()
    request = servers.send(CONCURRENT % ([1, 2, 3, 6, 1], how) + " RETURN v")
    proposals = in_flight(servers)
    assert len(proposals) == count
    commit(servers, proposals)
    assert rows(servers.reply(request)) == [[6], [3], [2], [1], [6]]


@pytest.mark.parametrize("on_error", ["FAIL", "BREAK", "CONTINUE"])
def test_a_failed_concurrent_batch_has_the_effect_of_a_plain_one(on_error):
    outcomes = []
    for how in ("", "4 CONCURRENT"):
        servers = distant()
        tail = " RETURN v" if on_error == "FAIL" else " REPORT STATUS AS s RETURN v, s"
        request = servers.send(CONCURRENT % ([1, 2, 0, 3], how) + f" ON ERROR {on_error}{tail}")
        commit(servers, in_flight(servers))
        reply = servers.reply(request)
        outcomes.append((reply.status, reply.body, servers.nodes(2)))
    assert outcomes[0] == outcomes[1] and outcomes[0][2] == 2 + (on_error == "CONTINUE")


def test_the_next_leader_counts_the_concurrent_batches_that_were_committed():
    servers, query = distant(), CONCURRENT % ([1] * 9, "4 CONCURRENT") + " RETURN v"
    request = servers.send(query)
    proposals = in_flight(servers)
    for proposal in proposals[:2]:
        servers.append(*proposal.payloads)
    servers.lead(2)
    assert request.id not in servers.servers[1].take()
    servers.submit(asked := servers.request(Outcome, query, write=request.id))
    assert servers.reply(asked).body.endswith(b"(Transactions committed: 2)")


@pytest.mark.parametrize("is_explicit", [False, True])
def test_a_write_of_one_large_row_is_staged_in_a_growing_window(monkeypatch, is_explicit):
    monkeypatch.setattr(limits, "STAGED_PART_BYTES", 1_000)
    monkeypatch.setattr(limits, "STAGED_PART_BYTES_MIN", 500)
    monkeypatch.setattr(limits, "LONG_WRITE_BYTES_MIN", 2_000)
    servers, query = distant(), "CREATE (:T {text: apoc.text.repeat('x', 40000)})"
    if is_explicit:
        servers.run(transaction := servers.begin(), query)
        servers.submit(large := servers.request(Commit, transaction=transaction.id))
    else:
        large = servers.write(query)
    sizes = []
    for _ in range(3):
        proposals = in_flight(servers)
        sizes.append(sum(len(data) for one in proposals for _, data in one.payloads))
        commit(servers, proposals)
    assert [size // 500 for size in sizes] == [1, 2, 3]
    small = servers.write("CREATE ()")
    commit(servers, in_flight(servers))
    replies = servers.leader.take()
    assert replies[small.id].status is Status.DONE and large.id not in replies
    assert servers.done(large) == [Status.DONE] and servers.nodes(2) == 2


@pytest.mark.parametrize(("fetch_ms", "grows"), [(0, False), (480, True)])
def test_the_window_allows_for_the_time_in_which_ray_fetches_a_part(fetch_ms, grows):
    staging = Staging()
    size = staging.window.size_bytes
    staging.window.sent(1, size, 0)
    staging.committed(1, 500, QuorumRoundTrip(80, 80, 80, fetch_ms), has_others=True)
    assert (staging.window.size_bytes > size) == grows
