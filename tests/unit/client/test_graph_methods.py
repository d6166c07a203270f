"""A handle's schema, scripts, export, and branches that exist already."""

import asyncio
import dataclasses
import json
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

import rayft
from tests.unit.client.both_kinds import KINDS, Servers, new_handle, started

pytestmark = pytest.mark.extended(needs="whole servers")

SHOP = """\ufeff// a comment; with a semicolon
CREATE CONSTRAINT one FOR (c:Customer) REQUIRE c.name IS UNIQUE;
CREATE INDEX days FOR (o:Order) ON (o.day);
CREATE (:Customer:Vip {name: $name})-[:`HAS PLACED` {by: 'a;b'}]->
    (:Order {day: date('2026-01-31')}), (:Customer {name: 7});
"""


@pytest.fixture(scope="module", params=KINDS)
def servers(request: pytest.FixtureRequest) -> Iterator[Servers]:
    with started(request.param) as found:
        yield found


@pytest.fixture
def db(servers: Servers) -> Iterator[rayft.Database]:
    with new_handle(servers) as handle:
        handle.query("CREATE OR REPLACE DATABASE neo4j")
        handle.run_script(SHOP, name="Ada")
        yield handle


def steps(db: rayft.Database) -> list[int]:
    return db.query("MATCH (s:Step) WITH s ORDER BY s.n RETURN collect(s.n)").single()[0]


def test_the_schema(db: rayft.Database) -> None:
    schema = asyncio.run(db.aschema())
    assert schema.labels["Customer"] == {"count": 2, "properties": {"name": ["Long", "String"]}}
    assert schema.types["HAS PLACED"]["ends"] == [("Customer", "Order"), ("Vip", "Order")]
    assert [one["name"] for one in schema.indexes + schema.constraints] == ["days", "one"]
    assert json.dumps(dataclasses.asdict(schema))
    for part in ("(:Vip)-[:`HAS PLACED`]->(:Order)  1  by: String", "UNIQUENESS  :Customer(name)"):
        assert part in str(schema)
    db.query("CREATE OR REPLACE DATABASE neo4j")
    db.query("CREATE ({without: 'a label'})")
    assert all("has no labels" in text for text in (str(db.schema()), db.schema()._repr_html_()))


def test_a_script_stops_at_its_first_failure(db: rayft.Database) -> None:
    script = "CREATE (:Step {n: 1});\n:begin\nCREATE (:Step {n: 2});\nRETURN 1 / 0;\n:commit\n"
    with pytest.raises(rayft.QueryError, match=r"in line 4\. .* begins in line 2"):
        db.run_script(f"{script}CREATE (:Step {{n: 3}})")
    assert steps(db) == [1]


@pytest.mark.sampled(1)
def test_a_script_with_transactions(db: rayft.Database) -> None:
    script = """BEGIN; CREATE (:Step {n: 1}); ROLLBACK;
    BEGIN; CREATE (:Step {n: $n}) WITH 1 AS one UNWIND range(1, 3000) AS x RETURN x; COMMIT"""
    assert len(asyncio.run(db.arun_script(script, n=2)).all()) == 3_000
    assert steps(db) == [2]


def test_the_statement_behind_auto_is_run(db: rayft.Database, tmp_path: Path) -> None:
    script = ":auto UNWIND [1] AS n\nCALL (n) { CREATE (:Step {n: n}) } IN TRANSACTIONS;\n"
    db.run_script(script)
    (tmp_path / "steps.cypher").write_text(script.replace("\n", " "))
    db.import_files(tmp_path / "steps.cypher")
    assert steps(db) == [1, 1]


@pytest.mark.parametrize("rest", [":use other", ":begin", "COMMIT", "BEGIN; BEGIN; COMMIT"])
def test_a_script_that_cannot_run_does_nothing(db: rayft.Database, rest: str) -> None:
    with pytest.raises(ValueError, match=r"line 2 .* Nothing was done"):
        db.run_script(f"CREATE (:Step {{n: 1}});\n{rest}")
    assert steps(db) == []


@pytest.mark.sampled(1)
@pytest.mark.parametrize("name", ["shop", "shop.jsonl", "shop.cypher", "shop.parquet"])
def test_an_export_can_be_imported(db: rayft.Database, tmp_path: Path, name: str) -> None:
    db.query("MATCH (c:Customer {name: 7}) SET c.name = 'Bob'")
    before = db.schema()
    assert db.export(tmp_path / name) == {"nodes": 3, "relationships": 1}
    with pytest.raises(FileExistsError, match="replace=True"):
        db.export(tmp_path / name)
    asyncio.run(db.aexport(tmp_path / name, replace=True))
    db.query("CREATE OR REPLACE DATABASE neo4j")
    db.import_files(tmp_path / name)
    assert db.schema().labels["Order"] == before.labels["Order"]
    assert db.schema().types["HAS PLACED"]["properties"] == {"by": ["String"]}


def test_an_export_that_fails_changes_no_file(db: rayft.Database, tmp_path: Path) -> None:
    file = tmp_path / "rows.csv"
    assert db.export(file, "RETURN $text AS text", {"text": "=1"}) == {"rows": 1}
    for query in ("UNWIND range(-9000, 0) AS x RETURN 1 / x", "CREATE (n:Step) RETURN n"):
        with pytest.raises(rayft.QueryError):
            db.export(file, query, replace=True)
    with pytest.raises(rayft.FrameError, match="cannot be written as graphml"):
        db.export(file, "RETURN 1", format="graphml", replace=True)
    with pytest.raises(ValueError, match="one of csv, cypher"):
        db.export(tmp_path / "rows.xls")
    with pytest.raises(FileExistsError, match="not from an export"):
        db.export(tmp_path, replace=True)
    assert list(tmp_path.iterdir()) == [file] and file.read_text().splitlines()[1:] == ["'=1,"]


def test_an_export_replaces_no_folder_of_the_user(
    db: rayft.Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(FileExistsError, match="working directory"):
        db.export(".")
    (project := tmp_path / "project").mkdir()
    for name in ("schema.cypher", "customers.csv"):
        (project / name).write_text("mine")
    with pytest.raises(FileExistsError, match=r"not from an export, such as customers\.csv"):
        db.export(project, replace=True)
    assert [file.read_text() for file in project.iterdir()] == ["mine", "mine"]


def test_a_branch_is_taken_up_again(db: rayft.Database) -> None:
    made = db.branch("Trial", expires_in=timedelta(days=1))
    made.query("CREATE (:Step {n: 1})")
    with pytest.raises(rayft.QueryError, match=r"open_branch\('trial'\)"):
        db.branch("trial")
    with db.open_branch("trial") as found:
        assert [row["change"] for row in found.diff()] == ["created"]
    for branch in (made, found):
        assert timedelta(hours=23) < branch.expires_at - datetime.now(UTC) <= timedelta(days=1)
        assert "expires at 2" in repr(branch) and "expires at 2" in branch._repr_html_()
    asyncio.run(db.aopen_branch("neo4j@TRIAL")).merge()
    assert steps(db) == [1]
    with db.branch("kept"):
        assert "does not expire" in repr(found.open_branch("kept"))
        with pytest.raises(rayft.QueryError, match=r"no branch 'x'.* It has: kept, trial"):
            db.open_branch("x")
    found.drop()
