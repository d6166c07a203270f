"""The leader commits a batch without applying it again, and gets the graph of its followers."""

import pytest
from machines import Machines

from rayft.actors.base import limits
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Commit, Run
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import Root

pytestmark = pytest.mark.extended(needs="whole servers")

_BATCH = "MATCH (h:Hub) UNWIND range(100, 199) AS i CREATE (h)-[:R]->(:N {id: i, name: 'a', k: i})"


@pytest.fixture(params=["short", "long"])
def machines(request, monkeypatch):
    machines = Machines(2)
    machines.lead(1)
    for query in (
        "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE",
        "CREATE CONSTRAINT FOR (n:N) REQUIRE n.name IS NOT NULL",
        "CREATE (:Hub)-[:R]->()",
        "UNWIND range(1, 50) AS i CREATE (:N {id: i, name: 'b'})",
    ):
        assert machines.done(machines.write(query)) == [Status.DONE]
    if request.param == "long":
        monkeypatch.setattr(limits, "LONG_WRITE_ROWS_MIN", 99)
    return machines


def _begun(machines, query=_BATCH):
    transaction = machines.begin()
    assert machines.run(transaction, query).status is Status.DONE
    return transaction


def _commit(machines, transaction, monkeypatch):
    """Return the status of a COMMIT, and how many servers have applied the batch for it."""
    sizes, apply = [], Root.apply

    def counting(root, write_set, **options):
        sizes.append(write_set.rows)
        return apply(root, write_set, **options)

    monkeypatch.setattr(Root, "apply", counting)
    machines.submit(request := machines.request(Commit, transaction=transaction.id))
    machines.settle()
    machines.settle()  # a long COMMIT that was overtaken needs further turns
    leader, follower = (server.database.view() for server in machines.servers.values())
    assert digest(leader) == digest(follower)
    assert list(leader.key_names.names) == list(follower.key_names.names)
    return machines.leader.take()[request.id].status, sum(size >= 100 for size in sizes)


@pytest.mark.parametrize(
    ("meanwhile", "applications"),
    [
        ("MATCH (n:N {id: 1}) SET n.id = 0", 1),
        ("MATCH (n:N {id: 1}) DELETE n", 1),
        ("MATCH (h:Hub) CREATE (h)-[:R]->(:N {id: 0, name: 'c'})", 1),
        ("CREATE ({unknown: 1})", 2),
        ("MATCH (n:N) SET n.name = 'c'", 2),
        ("CREATE INDEX FOR (n:N) ON (n.name)", 2),
    ],
)
def test_a_batch_catches_up_with_small_writes(machines, monkeypatch, meanwhile, applications):
    assert machines.done(machines.write("CREATE (:Hub2)")) == [Status.DONE]
    transaction = _begun(machines)
    assert machines.done(machines.write(meanwhile)) == [Status.DONE]
    assert _commit(machines, transaction, monkeypatch) == (Status.DONE, applications)


def test_a_batch_does_not_undo_a_change_of_the_storage(machines, monkeypatch):
    transaction, database = _begun(machines), machines.leader.database
    database.adopt_pieces(database.view(), database.view().fork())
    assert _commit(machines, transaction, monkeypatch) == (Status.DONE, 2)


@pytest.mark.parametrize("rest", ["CREATE (:N {id: -i})", "DELETE h"])
def test_the_checks_at_the_end_of_a_batch_are_made(machines, monkeypatch, rest):
    transaction = _begun(machines, f"{_BATCH} {rest}")
    assert _commit(machines, transaction, monkeypatch)[0] is Status.FAILED
    assert machines.nodes() == 52


@pytest.mark.parametrize(
    "meanwhile", ["CREATE (:N {id: 100, name: 'c'})", "MATCH (h:Hub) DETACH DELETE h"]
)
def test_a_batch_that_was_overtaken_fails(machines, monkeypatch, meanwhile):
    transaction, other = _begun(machines), machines.begin()
    machines.submit(machines.request(Run, meanwhile, transaction=other.id))
    machines.expire_locks()
    assert _commit(machines, other, monkeypatch)[0] is Status.DONE
    assert _commit(machines, transaction, monkeypatch)[0] is Status.FAILED
