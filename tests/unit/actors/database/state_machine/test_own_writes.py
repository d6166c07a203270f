"""Writes that the leader starts by itself, on whole servers in one thread."""

from typing import Any

import pytest
from little_cluster import LittleCluster, Server

from rayft.actors.database.execution import running_transactions
from rayft.actors.database.execution.context import OWN_GATEWAY
from rayft.actors.database.rpc.requests import Begin, Request, Statement


def start(server: Server, query: str, **parameters: Any) -> list[Any]:
    """Start a write, and return the list that receives its outcome."""
    outcomes: list[Any] = []
    machine, request = server.machine, Begin(statement=Statement(query))
    machine.own_writes.start(machine.replica.database, request, parameters, outcomes.append)
    return outcomes


def test_a_write_reaches_all_servers_and_leaves_nothing_behind() -> None:
    cluster = LittleCluster()
    leader = cluster.leader()
    outcomes = start(leader, "UNWIND $numbers AS n CREATE ({n: n})", numbers=[1, 2])
    cluster.pass_time(1)
    assert [result.counters.nodes_created for result in outcomes] == [2]
    assert [server.view().node_count for server in cluster.servers.values()] == [2, 2, 2]
    assert not leader.machine.executor.transactions.all()
    assert not leader.machine.replica.outcomes.batches(OWN_GATEWAY, 1)


@pytest.mark.parametrize(
    ("query", "code"), [("CREATE (", "SyntaxError"), ("CREATE ({n: 1 / 0})", "ArithmeticError")]
)
def test_a_failure_is_reported_once(query: str, code: str) -> None:
    cluster = LittleCluster(1)
    leader = cluster.leader()
    outcomes = start(leader, query)
    cluster.pass_time(1)
    assert [error.code.rpartition(".")[2] for error in outcomes] == [code]
    assert not leader.machine.executor.transactions.all()


def test_a_proposed_write_cannot_be_terminated_and_ends_with_the_leadership() -> None:
    cluster = LittleCluster()
    leader = cluster.leader()
    leader.cut = True
    outcomes = start(leader, "CREATE ()")
    cluster.settle()
    executor = leader.machine.executor
    [transaction] = executor.transactions.all()
    running_transactions.terminate(executor, Request(), [transaction.name])
    assert running_transactions.outcome(transaction) == running_transactions.TOO_LATE
    cluster.pass_time(10, lambda: bool(outcomes))
    assert outcomes == [None]
    assert not executor.transactions.all()
