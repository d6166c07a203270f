"""Idle branches are closed, and are the same when they are used again."""

import pytest
from little_cluster import LittleCluster
from test_idle_databases import checkpoint

from rayft.actors.base import limits
from rayft.actors.database.databases.changes import CreateBranch, encode_change
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.rpc import requests
from tests.unit.actors.database.state_machine.test_many_databases import values

TRIAL = "neo4j@trial"
SEARCH = "CALL db.index.fulltext.queryNodes('words', 'fox') YIELD node RETURN node.name"


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> LittleCluster:
    monkeypatch.setattr(limits, "CLOSED_DATABASE_BYTES_MAX", 0)
    cluster = LittleCluster(1, log_size_snapshot_threshold=1_000)
    cluster.write("CREATE (:P {name: 'old fox'})")
    cluster.ask(requests.ChangeDatabases, change=encode_change(CreateBranch("trial", "neo4j")))
    cluster.write("CREATE FULLTEXT INDEX words FOR (n:P) ON EACH [n.name]", database=TRIAL)
    cluster.write("CREATE (:P {name: 'new fox'})", database=TRIAL)
    return cluster


def trial_of(cluster: LittleCluster) -> ServerDatabase:
    return cluster.leader().machine.replica.databases.named(TRIAL)


def test_an_idle_branch_is_closed_and_keeps_its_index(
    cluster: LittleCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "DATABASE_IDLE_SECONDS", 0.5)
    trial = trial_of(cluster)
    cluster.write("CREATE VECTOR INDEX near FOR (n:P) ON n.vector", database=TRIAL)
    checkpoint(cluster)
    assert cluster.pass_time(2.0, lambda: not trial.is_open and not trial.base.is_open)
    assert trial.parent.is_open
    cluster.write("CREATE (:P {name: 'late fox'})", database=TRIAL)
    assert trial.head.schema.indexes["near"].is_stored
    found = values(cluster.write(SEARCH, database=TRIAL))
    assert sorted(found) == ["late fox", "new fox", "old fox"]
    diff = "CALL rayft.branch.diff() YIELD entity RETURN entity"
    assert values(cluster.write(diff, database=TRIAL)) == ["index", "index", "node", "node"]


def test_free_memory_closes_a_branch_that_was_used_just_now(cluster: LittleCluster) -> None:
    trial, freed = trial_of(cluster), []
    cluster.leader().assembly.reclaimer.free(lambda: freed.append(trial.is_open))
    assert cluster.pass_time(5.0, lambda: bool(freed))
    assert freed == [False]
