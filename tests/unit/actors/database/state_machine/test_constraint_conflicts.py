"""Transactions that meet at a constraint.

Who comes second to a key may run again. Who leaves a node without what it must have may not.
"""

import pytest
from machines import Machines

from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Commit, Request, Run
from rayft.bolt.status import CONSTRAINT_VALIDATION_FAILED, OUTDATED

MERGE = "MERGE (u:User {key: 1}) SET u.seen = true"
CREATE = "CREATE (:User {key: 1})"


@pytest.fixture
def machines() -> Machines:
    machines = Machines(1)
    machines.lead(1)
    constraint = machines.write("CREATE CONSTRAINT ON (u:User) ASSERT u.key IS UNIQUE")
    assert machines.done(constraint) == [Status.DONE]
    return machines


def commit(machines: Machines, *transactions: Request) -> list[tuple[Status, str]]:
    requests = [machines.request(Commit, transaction=opened.id) for opened in transactions]
    machines.submit(*requests)
    machines.settle()
    replies = machines.leader.take()
    return [(replies[r.id].status, replies[r.id].head.decode()) for r in requests]


def run_past_locks(machines: Machines, transaction: Request, query: str) -> None:
    """Run a statement that waits until the idle holder of its locks has lost them."""
    request = machines.request(Run, query, transaction=transaction.id)
    machines.submit(request)
    assert not machines.leader.replies
    machines.expire_locks()
    assert machines.leader.take()[request.id].status is Status.DONE


@pytest.mark.parametrize("together", [True, False])
@pytest.mark.parametrize("query", [MERGE, CREATE])
def test_the_second_one_is_told_to_run_again(
    machines: Machines, query: str, together: bool
) -> None:
    first, second = machines.begin(), machines.begin()
    assert machines.run(first, query).status is Status.DONE
    run_past_locks(machines, second, query)
    if together:
        (one, _), two = commit(machines, first, second)
    else:
        ((one, _),), (two,) = commit(machines, first), commit(machines, second)
    assert one is Status.DONE
    assert two == (Status.FAILED, OUTDATED)
    assert machines.nodes() == 1


def test_run_again_merge_finds_it_and_create_hears_why_not(machines: Machines) -> None:
    assert machines.done(machines.write(CREATE)) == [Status.DONE]
    again = machines.begin()
    assert machines.run(again, MERGE).status is not Status.FAILED
    assert commit(machines, again)[0][0] is Status.DONE
    hopeless = machines.run(machines.begin(), CREATE)
    assert (hopeless.status, hopeless.head.decode()) == (
        Status.FAILED,
        CONSTRAINT_VALIDATION_FAILED,
    )
    assert machines.nodes() == 1


@pytest.mark.parametrize(
    ("constraint", "query"),
    [
        ("(u:User) REQUIRE (u.a, u.b) IS NODE KEY", "CREATE (:User {key: 7, a: 1, b: 1})"),
        ("()-[r:R]-() REQUIRE r.w IS UNIQUE", "CREATE (:X)-[:R {w: 1}]->(:X)"),
        ("()-[r:R]-() REQUIRE (r.a, r.b) IS REL KEY", "CREATE (:X)-[:R {a: 1, b: 2}]->(:X)"),
    ],
)
def test_keys_of_several_properties_and_of_relationships(
    machines: Machines, constraint: str, query: str
) -> None:
    made = machines.write(f"CREATE CONSTRAINT FOR {constraint}")
    assert machines.done(made) == [Status.DONE]
    first, second = machines.begin(), machines.begin()
    assert machines.run(first, query).status is Status.DONE
    run_past_locks(machines, second, query)
    (one, _), two = commit(machines, first, second)
    assert one is Status.DONE
    assert two == (Status.FAILED, OUTDATED)


def test_a_node_may_be_completed_until_the_commit(machines: Machines) -> None:
    made = machines.write("CREATE CONSTRAINT FOR (u:User) REQUIRE u.name IS NOT NULL")
    assert machines.done(made) == [Status.DONE]
    for query, expected in (
        ("MATCH (u:User {key: 1}) SET u.name = 'x'", Status.DONE),
        ("MATCH (u:User {key: 1}) SET u.other = 'x'", Status.FAILED),
    ):
        transaction = machines.begin()
        assert machines.run(transaction, "MERGE (:User {key: 1})").status is not Status.FAILED
        assert machines.run(transaction, query).status is not Status.FAILED
        ((status, head),) = commit(machines, transaction)
        assert status is expected
        if status is Status.FAILED:
            assert head == CONSTRAINT_VALIDATION_FAILED
        assert machines.nodes() == (status is Status.DONE)
        assert machines.done(machines.write("MATCH (u:User) DELETE u")) == [Status.DONE]


def test_a_label_and_the_property_that_it_needs(machines: Machines) -> None:
    """One transaction gives a node the label, another takes the property away."""
    for text in (
        "CREATE CONSTRAINT FOR (a:Account) REQUIRE a.owner IS NOT NULL",
        "CREATE (:Draft {owner: 'x'})",
    ):
        assert machines.done(machines.write(text)) == [Status.DONE]
    first, second = machines.begin(), machines.begin()
    machines.run(first, "MATCH (d:Draft) SET d:Account")
    run_past_locks(machines, second, "MATCH (d:Draft) REMOVE d.owner")
    (one, _), two = commit(machines, first, second)
    assert one is Status.DONE
    assert two == (Status.FAILED, CONSTRAINT_VALIDATION_FAILED)  # as if it had begun afterwards


def test_the_schema_may_be_changed_in_a_transaction(machines: Machines) -> None:
    """Drivers' execute_query opens one for every query, CREATE INDEX among them."""
    changing = machines.begin()
    for query in ("CREATE INDEX FOR (n:Tree) ON (n.height)", "DROP INDEX ON :Tree(height)"):
        assert machines.run(changing, query).status is Status.DONE
    name = "CREATE CONSTRAINT FOR (n:Tree) REQUIRE n.name IS UNIQUE"
    assert machines.run(changing, name).status is Status.DONE
    assert len(machines.leader.machine.replica.database.view().constraints()) == 1
    assert commit(machines, changing)[0][0] is Status.DONE
    assert len(machines.leader.machine.replica.database.view().constraints()) == 2


def test_a_constraint_that_new_data_breaks_is_refused_at_commit(machines: Machines) -> None:
    changing = machines.begin()
    text = "CREATE CONSTRAINT FOR (n:Tree) REQUIRE n.name IS UNIQUE"
    assert machines.run(changing, text).status is Status.DONE
    trees = machines.write("UNWIND [1, 1] AS name CREATE (:Tree {name: name})")
    assert machines.done(trees) == [Status.DONE]
    status, code = commit(machines, changing)[0]
    assert status is Status.FAILED
    assert code == OUTDATED
    assert len(machines.leader.machine.replica.database.view().constraints()) == 1


def test_data_and_schema_do_not_mix(machines: Machines) -> None:
    writing = machines.begin()
    assert machines.run(writing, CREATE).status is not Status.FAILED
    refused = machines.run(writing, "CREATE INDEX FOR (n:Tree) ON (n.height)")
    assert refused.head == b"Neo.ClientError.Transaction.ForbiddenDueToTransactionType"


@pytest.mark.parametrize(
    ("queries", "expected"),
    [
        (["MATCH (h:Hub) DELETE h", "MATCH (:Spoke)-[r]-() DELETE r"], Status.DONE),
        (["MATCH (n) DELETE n", "MATCH ()-[r]->() DELETE r", "CREATE (:Hub)"], Status.DONE),
        (["MATCH (h:Hub) DELETE h", "RETURN 1"], Status.FAILED),
    ],
)
def test_a_node_may_be_deleted_before_its_relationships(
    machines: Machines, queries: list[str], expected: Status
) -> None:
    assert machines.done(machines.write("CREATE (:Hub)-[:R]->(:Spoke)")) == [Status.DONE]
    transaction = machines.begin()
    for query in queries:
        assert machines.run(transaction, query).status is Status.DONE
    ((status, head),) = commit(machines, transaction)
    assert status is expected
    if status is Status.FAILED:
        assert head == CONSTRAINT_VALIDATION_FAILED  # drivers do not run it again
    assert machines.nodes() == (1 if status is Status.DONE else 2)
