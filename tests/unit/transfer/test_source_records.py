"""The records of sources in the graph's root: their statements, and all that must carry them."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.actors.base import formats
from rayft.graph.storage.digest import digest
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.storage.sources import (
    NOT_UPGRADED,
    BatchChange,
    BatchNote,
    LoadChange,
    LoadRecord,
    TableChange,
    TableName,
    TableRecord,
)
from rayft.graph.storage.store import Root
from rayft.graph.storage.triggers import Define, TriggerDefinition
from rayft.graph.storage.write_set import WriteSet
from tests.support.block_store import BlockStore
from tests.unit.transfer.refresh.killing import is_killed

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.fixture(scope="module")
def opened() -> Iterator[rayft.Database]:
    with rayft.open() as db:
        yield db


@pytest.fixture
def db(opened: rayft.Database) -> rayft.Database:
    opened.query("CREATE OR REPLACE DATABASE neo4j OPTIONS {pastRetention: '1h'}")
    return opened


def remember(db: Any, source: str, table: str, pattern: str = "(:A)") -> None:
    db.query("CALL rayft.import.remember($all)", all=[[source, table, [[pattern], [], "{}"]]])


def listed(db: Any) -> list[tuple[str, ...]]:
    rows = db.query("SHOW SOURCES")
    return [(row["source"], row["table"], *row["patterns"]) for row in rows]


def test_statements_list_and_drop_records(db: rayft.Database) -> None:
    for source, table in (("crm", "b"), ("crm", "a"), ("", "a"), ("2027-01", "a")):
        remember(db, source, table)
    db.query("DROP SOURCE crm TABLE b")
    db.query("DROP SOURCE ''")
    assert listed(db) == [("2027-01", "a", "(:A)"), ("crm", "a", "(:A)")]
    db.query("DROP SOURCE `2027-01`")
    db.query("DROP SOURCE shop IF EXISTS")
    with pytest.raises(rayft.QueryError, match="SHOW SOURCES lists"):
        db.query("DROP SOURCE 'shop'")
    assert db.query("SHOW SOURCES YIELD source WHERE source = 'crm'").data() == [{"source": "crm"}]
    db.query("DROP GRAPH")
    assert listed(db) == []


def test_an_erasure_leaves_no_deleted_row_and_no_dropped_record(tmp_path: Path) -> None:
    def is_on_disk(text: bytes) -> bool:
        files = (path for path in (tmp_path / "graph").rglob("*") if path.is_file())
        return any(text in path.read_bytes() for path in files)

    table = tmp_path / "secret_table.csv"
    table.write_text("id,name\nsecret_id,secret_name\nother,Bo\n")
    with rayft.open(tmp_path / "graph") as db:
        db.import_files(nodes={"Person": str(table)})
        assert is_on_disk(b"secret_name")
        db.query("MATCH (p:Person {id: 'secret_id'}) DELETE p")
        assert not db.query("ERASE DELETED DATA").all()
        assert not is_on_disk(b"secret_id")
        assert not is_on_disk(b"secret_name")
        assert listed(db) == [("", "secret_table", "(:Person {id})")]
        assert is_on_disk(b"secret_table")
        db.query("DROP SOURCE ''")
        assert not db.query("ERASE DELETED DATA").all()
        assert not is_on_disk(b"secret_table")


def test_a_malformed_record_is_refused(db: rayft.Database) -> None:
    with pytest.raises(rayft.QueryError, match="cannot read these records"):
        db.query("CALL rayft.import.remember([['crm', 1]])")


def test_a_transaction_commits_or_discards_its_records(db: rayft.Database) -> None:
    with db.transaction() as transaction:
        remember(transaction, "crm", "kept")
        db.independent().query("CREATE (:Meanwhile)")
        transaction.query("CREATE (:A)")
    with pytest.raises(KeyError), db.transaction() as transaction:
        remember(transaction, "crm", "discarded")
        raise KeyError
    assert listed(db) == [("crm", "kept", "(:A)")]


@pytest.mark.parametrize("updates", [False, True])
def test_a_merge_carries_the_records_of_a_branch(db: rayft.Database, updates: bool) -> None:
    for table in ("both", "dropped"):
        remember(db, "crm", table)
    with db.branch() as branch:
        remember(branch, "crm", "both", "(:Branch)")
        branch.query("DROP SOURCE crm TABLE dropped")
        remember(db, "crm", "both", "(:Parent)")
        remember(db, "shop", "new")
        if updates:
            branch.update()
        assert len(listed(db)) == 3
        branch.merge()
    assert listed(db) == [("crm", "both", "(:Branch)"), ("shop", "new", "(:A)")]


def test_a_revert_takes_back_the_record_of_a_load(db: rayft.Database) -> None:
    db.import_nodes([{"id": 1}], "Kept", key="id")
    load = db.import_nodes([{"id": 1}], "Person", key="id", part="crm")
    db.import_nodes([{"id": 1}], "Later", key="id")
    assert len(listed(db)) == 3
    db.query("REVERT DATABASE neo4j BETWEEN $a AND $b", a=load.before, b=load.after)
    assert [row[2] for row in listed(db)] == ["(:Kept {id})", "(:Later {id})"]


@pytest.mark.parametrize(
    "changes",
    [
        (TableChange(TableName("crm", "people", ""), TableRecord((), (), "{}")),),
        (
            LoadChange("a", LoadRecord("rows", "token", "a.csv")),
            BatchChange("a", BatchNote(1, 0, 5), 5),
        ),
    ],
    ids=["table", "load"],
)
def test_checkpoints_and_images_have_the_records(changes: Any) -> None:
    root = Root.empty()
    root.apply(WriteSet(triggers=(Define("audit", TriggerDefinition("RETURN 1")),)))
    without_records = digest(root)
    root.apply(WriteSet(sources=changes))
    for copy in (BlockStore().reopened(root), read_snapshot(write_snapshot(root))):
        assert vars(copy.sources) == vars(root.sources)
        assert digest(copy) == digest(root) != without_records


def test_records_survive_a_restart_and_a_backup(tmp_path: Path) -> None:
    with rayft.open(tmp_path / "data") as db:
        remember(db, "crm", "people")
        db.backup(tmp_path / "backup")
    with rayft.open(tmp_path / "data") as db:
        assert listed(db) == [("crm", "people", "(:A)")]
    with rayft.open() as db:
        db.restore(tmp_path / "backup")
        assert listed(db) == [("crm", "people", "(:A)")]


def test_a_cluster_with_older_servers_loads_without_records(
    db: rayft.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(formats, "SOURCE_RECORDS", formats.NEWEST + 1)
    with pytest.raises(rayft.QueryError) as refusal:
        remember(db, "crm", "people")
    assert refusal.value.code == NOT_UPGRADED
    db.import_nodes([{"id": 1}, {"id": 2}], "Person", key="id")
    assert listed(db) == []
    monkeypatch.undo()
    assert db.refresh_nodes([{"id": 1}], "Person", key="id").removed == 1
    assert [row[2] for row in listed(db)] == ["(:Person {id})"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("rows_per_batch", [1, 3_000])
def test_an_import_is_resumed_at_another_leader(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, rows_per_batch: int
) -> None:
    monkeypatch.setattr("rayft.transfer.entity_batches._ROWS", rows_per_batch)
    rows = 3 * rows_per_batch
    path = tmp_path / "nodes.jsonl"
    nodes = (
        {"type": "node", "id": i, "labels": ["A"], "properties": {"i": i}} for i in range(rows)
    )
    path.write_text("\n".join(map(json.dumps, nodes)))
    with BoltCluster(3) as cluster:
        leader = cluster.leader()
        with rayft.connect(cluster.address(leader % 3 + 1)) as db:
            assert is_killed(lambda: db.import_files(path), writes=2)
            cluster.kill(leader)
            progress = db.query("SHOW SOURCES YIELD progress").single()[0]
            assert progress == f"{2 * rows_per_batch:,} rows"
            assert "had been imported before" in str(db.import_files(path))
            counts = db.query("MATCH (n) RETURN count(n), count(DISTINCT n.i)").single()
            assert counts.values() == [rows, rows]
            assert listed(db) == []
