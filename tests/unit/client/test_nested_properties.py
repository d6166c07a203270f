"""The option nestedProperties, and nested values on their ways through a whole database."""

import json
from collections.abc import Iterator
from datetime import date
from pathlib import Path
from typing import Any

import pytest

import rayft
from rayft.backup.upload import Uploader
from rayft.graph.cypher.syntax.literals import shown

pytestmark = pytest.mark.extended(needs="whole servers")

ADDRESS = {"city": "Split", "lines": [["a", 1], None, 2.5], "more": {"none": None}}
REMEDY = "SET OPTION nestedProperties true"


def rows(db: rayft.Database, text: str, **parameters: Any) -> list[tuple[Any, ...]]:
    return [tuple(row) for row in db.query(text, parameters)]


def option(db: rayft.Database, name: str) -> Any:
    ((options,),) = rows(db, "SHOW DATABASE $name YIELD options", name=name)
    return options.get("nestedProperties")


@pytest.fixture
def db() -> Iterator[rayft.Database]:
    with rayft.open() as opened:
        yield opened


@pytest.fixture
def docs(db: rayft.Database) -> rayft.Database:
    db.query("CREATE DATABASE docs OPTIONS {nestedProperties: true}")
    found = db.use("docs")
    found.query("CREATE INDEX city FOR (p:Person) ON (p.address.city)")
    found.query("CREATE (p:Person {id: 1, address: $a})-[:MET {at: [$a]}]->(p)", {"a": ADDRESS})
    return found


def in_split(db: rayft.Database) -> list[tuple[Any, ...]]:
    return rows(
        db, "MATCH (p:Person)-[r]->() WHERE p.address.city = 'Split' RETURN p.address, r.at"
    )


def test_the_guide_runs(db: rayft.Database) -> None:
    page = (Path(__file__).parents[3] / "docs/reference/nested-values.md").read_text()
    *_, last = [rows(db, line) for line in page.split("```")[1].splitlines()[1:]]
    assert f"| {shown(last[0][0])} |" in page


def test_the_option_belongs_to_one_database(db: rayft.Database, docs: rayft.Database) -> None:
    assert (option(db, "docs"), option(db, "neo4j")) == (True, None)
    with pytest.raises(rayft.QueryError, match=REMEDY):
        db.query("CREATE ({a: {}})")
    db.query("ALTER DATABASE docs SET OPTION nestedProperties false")
    with pytest.raises(rayft.QueryError, match=REMEDY):
        docs.query("MATCH (p) SET p.address.zip = 1")
    assert in_split(docs) == [(ADDRESS, [ADDRESS])]
    with pytest.raises(rayft.QueryError, match="true or false"):
        db.query("ALTER DATABASE docs SET OPTION nestedProperties 'yes'")


def test_the_flag_is_the_default_and_values_outlast_a_restart(tmp_path: Path) -> None:
    with rayft.open(tmp_path, nested_properties=True) as db:
        db.query("CREATE INDEX ON :Person(address.city)")
        db.query("CREATE (p:Person {address: $a})-[:MET {at: [$a]}]->(p)", {"a": ADDRESS})
        db.query("CREATE DATABASE flat OPTIONS {nestedProperties: false}")
        assert (option(db, "neo4j"), option(db, "flat")) == (True, None)
        with pytest.raises(rayft.QueryError, match=REMEDY):
            db.use("flat").query("CREATE ({a: {}})")
        db.query("ALTER DATABASE flat REMOVE OPTION nestedProperties")
        db.use("flat").query("CREATE ({a: {}})")
        db.query("CREATE DATABASE docs OPTIONS {nestedProperties: true}")
    with rayft.open(tmp_path) as db:
        assert option(db, "neo4j") is True
    with rayft.open(tmp_path, nested_properties=False) as db:
        assert (option(db, "neo4j"), option(db, "docs")) == (None, True)
        assert in_split(db) == [(ADDRESS, [ADDRESS])]


def test_a_quota_counts_the_whole_value(db: rayft.Database, docs: rayft.Database) -> None:
    db.query("ALTER DATABASE docs SET OPTION memoryLimit '1MB'")
    with pytest.raises(rayft.QueryError, match="memoryLimit"):
        docs.query("CREATE ({a: {b: [{c: $text}]}})", {"text": "x" * 2_000_000})


def test_changes_and_the_past_have_both_values(db: rayft.Database, docs: rayft.Database) -> None:
    db.query("ALTER DATABASE docs SET OPTION txLogEnrichment 'DIFF' SET OPTION pastRetention 600")
    docs.query("MATCH (p) SET p.seen = true")
    ((since,),), before = rows(docs, "CALL db.cdc.current()"), docs.bookmark
    docs.query("MATCH (p) SET p.address.city = 'Zadar'")
    ((state,),) = rows(docs, "CALL db.cdc.query($id) YIELD event RETURN event.state", id=since)
    assert state["before"]["properties"] == {"address": ADDRESS}
    assert state["after"]["properties"] == {"address": {**ADDRESS, "city": "Zadar"}}
    assert in_split(docs) == [] and in_split(docs.as_of(before)) == [(ADDRESS, [ADDRESS])]


def test_a_branch_is_merged_only_into_a_database_with_the_option(
    db: rayft.Database, docs: rayft.Database
) -> None:
    db.query("CREATE BRANCH work FROM docs")
    branch = db.use("docs@work")
    branch.query("MATCH (p) SET p.address.zip = 21000 CREATE ({numbers: [1, 2.5]})")
    changed = rows(branch, "CALL rayft.branch.diff() YIELD after RETURN after.properties.address")
    assert ({**ADDRESS, "zip": 21000},) in changed
    db.query("ALTER DATABASE docs REMOVE OPTION nestedProperties")
    with pytest.raises(rayft.QueryError, match=f"`docs` {REMEDY}"):
        db.query("MERGE BRANCH work INTO docs")
    db.query(f"ALTER DATABASE docs {REMEDY}")
    db.query("MERGE BRANCH work INTO docs")
    merged = rows(docs, "MATCH (n) RETURN coalesce(n.address.zip, n.numbers) ORDER BY id(n)")
    assert repr(merged) == "[(21000,), ([1, 2.5],)]"
    branch.query("MATCH (p:Person) SET p.address.zip = 1")
    docs.query("MATCH (p:Person) SET p.address.city = 'Zadar'")
    with pytest.raises(rayft.QueryError, match="conflict"):  # a property is merged as a whole
        db.query("MERGE BRANCH work INTO docs")


def test_a_backup_has_the_values_the_index_and_the_option(
    db: rayft.Database, docs: rayft.Database, tmp_path: Path
) -> None:
    db.backup(tmp_path / "all.backup")
    with rayft.open() as other:
        other.restore(tmp_path / "all.backup")
        assert option(other, "docs") is True
        assert in_split(other.use("docs")) == [(ADDRESS, [ADDRESS])]
        assert (["address.city"],) in rows(other.use("docs"), "SHOW INDEXES YIELD properties")


@pytest.mark.parametrize("target", ["neo4j", "fresh"])
def test_a_restore_sets_the_option_before_triggers_can_run(
    db: rayft.Database,
    docs: rayft.Database,
    tmp_path: Path,
    target: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    docs.backup(tmp_path / "docs.backup")
    seen, send = [], Uploader.send

    def look_and_send(*arguments: Any, **keywords: Any) -> None:
        seen.append(option(db, target))
        send(*arguments, **keywords)

    monkeypatch.setattr(Uploader, "send", look_and_send)
    db.use(target).restore(tmp_path / "docs.backup")
    assert seen == [True]
    assert in_split(db.use(target)) == [(ADDRESS, [ADDRESS])]


def test_a_dump_creates_the_same_graph(db: rayft.Database, docs: rayft.Database) -> None:
    db.query(f"ALTER DATABASE neo4j {REMEDY}")
    for (statement,) in rows(docs, "DUMP DATABASE"):
        db.query(statement)
    assert in_split(db) == [(ADDRESS, [ADDRESS])]
    shown = "SHOW INDEXES YIELD createStatement"
    assert rows(db, shown) == rows(docs, shown)


def test_a_branch_has_its_own_indexes_on_parts(
    db: rayft.Database, docs: rayft.Database, tmp_path: Path
) -> None:
    docs.query("CREATE INDEX zip FOR (p:Person) ON (p.address.zip)")
    docs.query("UNWIND range(1, 50) AS i CREATE (:Person {address: {zip: i}})")
    db.query("CREATE BRANCH work FROM docs")
    db.use("docs@work").query("MATCH (p:Person {id: 1}) SET p.address.zip = 99")
    db.backup(tmp_path / "all.backup", branches=True)
    with rayft.open() as other:
        other.restore(tmp_path / "all.backup", branches=True)
        search = "MATCH (p:Person) WHERE p.address.zip = 99 RETURN p.id"
        assert rows(other.use("docs@work"), search) == [(1,)]
    diff = "CALL rayft.branch.diff() YIELD after RETURN after.properties"
    db.use("docs@work").query("CREATE INDEX FOR (p:Person) ON (p.a.b)")
    assert (["a.b"],) in rows(db.use("docs@work"), diff)


ROWS = [
    {"id": 1, "address": {"city": "Split", "zip": 21000}, "visits": [{"days": [1, 2]}]},
    {"id": 2, "address": {"city": "Zadar", "zip": None}, "visits": [{"days": []}, None]},
]


@pytest.mark.sampled(2)
@pytest.mark.parametrize("form", ["frame", "networkx", "json", "jsonl", "parquet"])
def test_an_import_keeps_objects_whole_only_with_the_option(
    db: rayft.Database, docs: rayft.Database, tmp_path: Path, form: str
) -> None:
    path = tmp_path / f"guests.{form}"
    path.write_text(json.dumps(ROWS) if form == "json" else "\n".join(map(json.dumps, ROWS)))
    if form == "parquet":
        table = pytest.importorskip("pyarrow").Table.from_pylist(ROWS)
        pytest.importorskip("pyarrow.parquet").write_table(table, path)

    def load(target: rayft.Database) -> Any:
        if form == "networkx":
            graph = pytest.importorskip("networkx").Graph()
            graph.add_nodes_from((row["id"], row) for row in ROWS)
            return target.import_networkx(graph, label="Guest")
        if form == "frame":
            return target.import_nodes(ROWS, "Guest", key="id")
        return target.import_files(nodes={"Guest": path}, id="id")

    with pytest.raises(rayft.RayftError, match=REMEDY):
        load(db)
    assert rows(db, "MATCH (n) RETURN n") == []
    assert (load(docs).nodes_created, load(docs).nodes_created) == (2, 0)
    found = rows(docs, "MATCH (n:Guest) RETURN properties(n) ORDER BY n.id")
    assert found == [(row,) for row in ROWS]


@pytest.mark.parametrize(
    "text",
    [
        "UNWIND [1, 2] AS i CALL (i) { CREATE (:Part {at: {i: i}}) } IN TRANSACTIONS",
        "CALL apoc.periodic.iterate('RETURN 3 AS i', 'CREATE (:Part {at: {i: i}})', {})",
    ],
)
def test_statements_that_commit_in_batches_have_the_option(docs: rayft.Database, text: str) -> None:
    docs.query(text)
    assert rows(docs, "MATCH (n:Part) RETURN sum(n.at.i)") == [(3,)]


def test_rows_without_a_key_are_found_again(docs: rayft.Database) -> None:
    frame = [{"at": {"b": date(2024, 2, 29), "a": [1, 2.5]}}, {"at": [1, 2.5]}]
    assert [docs.import_nodes(frame, "Visit").nodes_created for _ in range(2)] == [2, 0]
