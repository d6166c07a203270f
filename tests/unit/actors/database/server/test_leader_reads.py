"""Linearizable reads on the leader, which do without the state machine's thread where they can."""

import pytest
from little_cluster import GATEWAY, LittleCluster

from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.bolt.messages import Record
from rayft.bolt.records import decode_messages
from tests.support.make_request import Autocommit, make_request

QUERY = "MATCH (n) RETURN count(n)"


def ask(cluster: LittleCluster, *, read: bool) -> int:
    """Ask the leader for the number of nodes; the request's id."""
    leader = cluster.leader()
    cluster._ids += 1
    request = make_request(
        Autocommit, id=cluster._ids, query=QUERY, read_only=read, staleness_ms_max=0
    )
    leader.assembly.dispatcher.submit(GATEWAY, [request])
    return request.id


def count(cluster: LittleCluster, identity: int) -> int:
    messages = decode_messages(cluster.answer(identity).body, DIALECTS[0])
    return next(message.values[0] for message in messages if isinstance(message, Record))


@pytest.mark.parametrize("read", [True, False])
def test_a_busy_state_machine_holds_up_no_read_of_what_is_applied(read: bool) -> None:
    cluster = LittleCluster()
    machine = cluster.leader().inbox.machine
    for number in (1, 2):
        cluster.write("CREATE (:N)")
        machine.is_taken = True
        assert count(cluster, ask(cluster, read=read)) == number
        machine.is_taken = False


def test_what_was_committed_since_is_waited_for() -> None:
    cluster = LittleCluster()
    cluster.write("CREATE (:N)")
    assert count(cluster, ask(cluster, read=True)) == 1
    leader = cluster.leader()
    machine = leader.inbox.machine
    write = cluster.submit(Autocommit, "CREATE (:N)")
    while leader.core.last_index == leader.core.commit_index:
        leader.run()
    machine.is_taken = True  # it has proposed the write, and will not hear that it is committed
    cluster.settle()
    assert leader.core.commit_index > leader.machine.replica.applied_index
    read = ask(cluster, read=True)
    cluster.settle()
    assert not {write, read} & set(leader.replies)
    machine.is_taken = False
    assert count(cluster, read) == 2


def test_a_lease_spares_a_read_the_round_to_a_majority() -> None:
    cluster = LittleCluster()
    cluster.write("CREATE (:N)")
    cluster.tick()  # from here on all are known to understand leases
    cluster.ask(Autocommit, "RETURN 1")
    leader = cluster.leader()
    read = ask(cluster, read=True)
    leader.run()
    assert read in leader.replies
