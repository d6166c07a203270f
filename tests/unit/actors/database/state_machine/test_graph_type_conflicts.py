"""A graph type holds between concurrent transactions, for triggers, and during an upgrade."""

import pytest
from machines import Machines

from rayft.actors.base import limits
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Commit
from rayft.actors.database.state_machine.commit.intake import SCHEMA_ATTEMPTS_MAX
from rayft.bolt.status import CONSTRAINT_VALIDATION_FAILED

ALTER = "ALTER CURRENT GRAPH TYPE"
UNLABEL, LINK = "MATCH (a:A) REMOVE a:A", "MATCH (b:B) CREATE (b)-[:R]->(b)"
PAIRS = [
    (UNLABEL, LINK),
    (f"{ALTER} CLOSE", "CREATE (:Other)"),
    (f"{ALTER} ADD {{(:C => :A)}}", "CREATE (:C)"),
    (f"{ALTER} ADD {{(:C => :D)}}", f"{ALTER} ADD {{(:D => :E)}}"),
]


def status_of(machines, text):
    return machines.done(machines.write(text))[0]


def commit(machines, *transactions):
    requests = [machines.request(Commit, transaction=one.id) for one in transactions]
    machines.submit(*requests)
    for _ in range(SCHEMA_ATTEMPTS_MAX):
        machines.settle()
    replies = machines.leader.take()
    return [(replies[one.id].status, replies[one.id].head.decode()) for one in requests]


@pytest.fixture
def machines():
    machines = Machines(1)
    machines.lead(1)
    for text in (f"{ALTER} SET {{(:A)-[:R =>]->(:B)}}", "CREATE (:A:B)"):
        assert status_of(machines, text) is Status.DONE
    return machines


@pytest.mark.sampled(6)
@pytest.mark.parametrize("way", ["one entry", "two entries", "long writes"])
@pytest.mark.parametrize("texts", PAIRS + [pair[::-1] for pair in PAIRS])
def test_only_one_of_two_transactions_commits(machines, monkeypatch, texts, way):
    if way == "long writes":
        monkeypatch.setattr(limits, "LONG_WRITE_ROWS_MIN", 0)
    both = machines.begin(), machines.begin()
    for transaction, text in zip(both, texts, strict=True):
        assert machines.run(transaction, text).status is Status.DONE
    if way == "two entries":
        outcomes = commit(machines, both[0]) + commit(machines, both[1])
    else:
        outcomes = commit(machines, *both)
    assert {status for status, _ in outcomes} == {Status.DONE, Status.FAILED}
    if LINK in texts:
        assert (Status.FAILED, CONSTRAINT_VALIDATION_FAILED) in outcomes


@pytest.mark.parametrize(("label", "status"), [("B", Status.DONE), ("B:Other", Status.FAILED)])
def test_the_check_follows_the_triggers(machines, label, status):
    body = f"UNWIND createdVertices AS n SET n:{label}"
    for text in (f"{ALTER} CLOSE", f"CREATE TRIGGER t ON () CREATE BEFORE COMMIT EXECUTE {body}"):
        assert status_of(machines, text) is Status.DONE
    assert status_of(machines, "CREATE (:A)-[:R]->()") is status
