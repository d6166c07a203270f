"""What becomes of requests that wait for their turn in a server."""

import pytest
from machines import Machines

from rayft.actors.base import limits
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Begin, Cancel, Commit, Run
from rayft.bolt import status as codes
from rayft.bolt.records import decode_records
from rayft.graph.cypher.codegen import policy
from tests.support.make_request import Autocommit

COUNT = "MATCH (n) RETURN count(n)"


@pytest.fixture
def machines() -> Machines:
    """A leader whose statements all wait in ``for_readers``."""
    machines = Machines(1)
    machines.lead(1).engine.code_generation = policy.NEVER
    machines.leader.for_readers = []
    return machines


def run_threads(machines: Machines):
    while machines.leader.for_readers:
        machines.leader.for_readers.pop(0)()
    return machines.leader.take()


@pytest.mark.parametrize(
    "fields", [{"autocommit": True}, {"read_only": True}, {}], ids=["autocommit", "read", "write"]
)
def test_a_first_statement_keeps_no_old_snapshot_while_it_waits(machines, fields) -> None:
    machines.submit(waiting := machines.request(Begin, COUNT, **fields))
    (transaction,) = machines.leader.executor.transactions.all()
    assert machines.done(machines.write("CREATE ()")) == [Status.DONE]
    machines.leader.machine.sweep(machines.now)
    assert transaction.view.root.node_count == 1
    assert decode_records(run_threads(machines)[waiting.id].body, DIALECTS[0]) == [[1]]


@pytest.mark.parametrize("read_only", [True, False])
def test_a_later_statement_keeps_its_snapshot(machines, read_only) -> None:
    machines.submit(begin := machines.request(Begin, COUNT, read_only=read_only))
    run_threads(machines)
    machines.submit(waiting := machines.request(Run, COUNT, transaction=begin.id))
    assert machines.done(machines.write("CREATE ()")) == [Status.DONE]
    machines.leader.machine.sweep(machines.now)
    assert decode_records(run_threads(machines)[waiting.id].body, DIALECTS[0]) == [[0]]


def test_transactions_that_wait_for_their_first_turn_are_not_counted(machines, monkeypatch) -> None:
    monkeypatch.setattr(limits, "TRANSACTIONS_MAX", 2)
    begun = [machines.request(Begin, COUNT) for _ in range(9)]
    for begin in begun:
        machines.submit(begin)
    for begin in begun:
        machines.leader.for_readers.pop(0)()
        assert machines.leader.take()[begin.id].status is Status.DONE
        assert machines.leader.ask(machines.request(Commit, transaction=begin.id))


@pytest.mark.parametrize("query", [COUNT, "CREATE ()"])
@pytest.mark.parametrize(
    ("timeout_ms", "code"), [(0, codes.NO_THREADS_AVAILABLE), (5_000, codes.TRANSACTION_TIMED_OUT)]
)
def test_only_the_timeout_ends_a_wait(machines, query, timeout_ms, code) -> None:
    machines.submit(waiting := machines.request(Autocommit, query, timeout_ms=timeout_ms))
    machines.now += (timeout_ms / 1000 or limits.QUERY_SECONDS_MAX) - 1
    machines.leader.machine.sweep(machines.now)
    assert not machines.leader.take()
    machines.now += 2
    machines.leader.machine.sweep(machines.now)
    assert run_threads(machines)[waiting.id].head.decode() == code
    machines.settle()
    assert machines.nodes() == 0


def test_a_write_whose_client_has_gone_is_not_begun(machines) -> None:
    writes = [machines.write("CREATE ()", connection=number) for number in (1, 2)]
    machines.submit(machines.request(Cancel, connection=1))
    assert machines.done(*writes) == [Status.FAILED, Status.DONE]
    assert machines.nodes() == 1


@pytest.mark.parametrize(
    ("gone", "order"),
    [((), range(8)), ((2,), (0, 1, 2, 7, 6, 5, 4, 3))],
    ids=["the oldest", "the newest once a client has gone"],
)
def test_which_of_many_long_writes_runs_next_and_all_end(machines, gone, order) -> None:
    machines.leader.machine.writer.long_writes.expects_long = lambda _: True
    writes = [machines.write("MERGE (n:N) SET n.x = rand()", connection=n + 1) for n in range(8)]
    machines.settle()
    for number in gone:
        machines.submit(machines.request(Cancel, connection=number + 1))
    machines.now += 0.5
    answered = []
    while machines.leader.for_readers:
        answered += run_threads(machines)
        machines.settle()
    answered += machines.leader.take()
    assert answered == [writes[number].id for number in order]
