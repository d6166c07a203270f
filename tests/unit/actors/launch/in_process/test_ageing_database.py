"""A server packs a thinned-out graph by itself, and its branches and backups keep working."""

import threading

import pytest

import rayft
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.server.reclaimer import Reclaimer

pytestmark = pytest.mark.extended(needs="whole servers")

CONTENTS = "MATCH (a)-[r]->(b) RETURN id(a), a.i, id(r), r.text, id(b) ORDER BY id(r)"
ARRIVE = "UNWIND range(0, 19999) AS i CREATE (:N {i: i})-[:R {text: 't' + i % 7}]->(:N {i: i})"
LEAVE = "MATCH (n:N) WHERE n.i % 100 > 0 DETACH DELETE n"


@pytest.fixture
def packed(monkeypatch):
    """An event that is set when a database has packed its nodes and its relationships."""
    event, pack = threading.Event(), ServerDatabase.pack

    def observed(database, *arguments):
        changed = pack(database, *arguments)
        if database.head.alive.packing.packs and database.head.table.packing.packs:
            event.set()
        return changed

    monkeypatch.setattr(ServerDatabase, "pack", observed)
    return event


def test_a_graph_that_aged_in_an_earlier_format_is_packed_without_a_write(tmp_path, packed):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Reclaimer, "_merge_sparse_chunks", lambda *_: None)
        with rayft.open(tmp_path) as db:
            for text in (ARRIVE, LEAVE, "FREE MEMORY"):
                db.query(text).consume()
            expected = db.query(CONTENTS).data()
    assert not packed.is_set()
    with rayft.open(tmp_path) as db:
        assert db.query(CONTENTS).data() == expected
        assert packed.wait(60)
        assert db.query(CONTENTS).data() == expected


def test_a_branch_merges_into_packs_which_survive_an_erasure_and_a_backup(tmp_path, packed):
    with rayft.open(tmp_path / "graph") as db:
        db.query(ARRIVE)
        db.query("CREATE BRANCH trial FROM neo4j")
        db.use("neo4j@trial").query("MATCH (n:N {i: 0}) CREATE (n)-[:R {text: 'late'}]->(:M)")
        for text in (ARRIVE, LEAVE, "FREE MEMORY"):
            db.query(text).consume()
        assert packed.wait(60)
        db.query("MERGE BRANCH trial INTO neo4j")
        db.query("DROP BRANCH trial FROM neo4j")
        expected = db.query(CONTENTS).data()
        assert len(expected) == 402
        db.query("ERASE DELETED DATA")
        db.backup(tmp_path / "backup")
    with rayft.open(tmp_path / "graph") as db:
        assert db.query(CONTENTS).data() == expected
        db.query("MATCH (n) DETACH DELETE n")
        db.restore(tmp_path / "backup", replace=True)
        assert db.query(CONTENTS).data() == expected
