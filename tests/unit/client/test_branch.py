"""Branches as users meet them: the handle, the fixtures, the shell, the commands, the example."""

import asyncio
import os
import pickle
import runpy
import subprocess
import sys
from collections.abc import Iterator
from datetime import timedelta
from importlib.metadata import distribution
from pathlib import Path

import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.cli.shell.command import shell
from rayft.cli.shell.completion import read_schema, suggestions
from rayft.cli.transfer.export_command import export
from rayft.cli.transfer.import_command import import_files
from tests.unit.client.both_kinds import Servers, new_handle

pytestmark = pytest.mark.extended(needs="whole servers")

ROOT = Path(__file__).parents[3]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Servers]:
    with BoltCluster(3) as running:
        yield running


@pytest.fixture
def db(cluster: Servers) -> Iterator[rayft.Database]:
    with new_handle(cluster) as handle:
        handle.query("MATCH (n) DETACH DELETE n")
        handle.query("CREATE (:Item {name: 'a', price: 1})")
        yield handle
        assert branches(handle) == []


def branches(db: rayft.Database) -> list[str]:
    return [row["name"] for row in db.query("SHOW BRANCHES")]


def prices(db: rayft.Database) -> list[int]:
    return [row[0] for row in db.query("MATCH (i:Item) RETURN i.price ORDER BY i.price", read=True)]


def test_a_branch_is_compared_reset_and_merged(db: rayft.Database) -> None:
    with db.branch() as trial, db.branch() as other:
        assert sorted([trial.name, other.name]) == sorted(branches(db))
        trial.query("MATCH (i:Item) DELETE i")
        trial.reset()
        trial.query("MATCH (i:Item) SET i.price = 2")
        (row,) = trial.diff()
        assert (row["change"], row["after"]["properties"]["price"]) == ("changed", 2)
        with pickle.loads(pickle.dumps(trial)) as copy:
            assert [prices(each) for each in (db, other, copy)] == [[1], [1], [2]]
        trial.merge()
        assert (trial.parent, prices(db), trial.diff().all()) == ("neo4j", [2], [])


def test_conflicts_outlive_the_branch(db: rayft.Database) -> None:
    with pytest.raises(rayft.MergeConflictError, match="price") as caught, db.branch() as trial:
        trial.query("MATCH (i:Item) SET i.price = 2")
        db.query("MATCH (i:Item) SET i.price = 3")
        trial.merge()
    (conflict,) = pickle.loads(pickle.dumps(caught.value)).conflicts
    assert (conflict["entity"], conflict["name"], prices(db)) == ("node", "price", [3])


def test_names_and_expiry(db: rayft.Database) -> None:
    def hours() -> int | None:
        (row,) = db.query("SHOW BRANCHES")
        if row["expiresAt"] is None:
            return None
        query = "RETURN duration.inSeconds($a, $b).seconds"
        return round(db.query(query, a=row["createdAt"], b=row["expiresAt"]).single()[0] / 3600)

    assert (db.use("memgraph").branch("Trial").name, hours()) == ("neo4j@trial", None)
    with pytest.raises(rayft.QueryError, match="exists"), db.branch("trial"):
        pass
    db.branch("trial", replace=True, expires_in=timedelta(hours=2))
    assert hours() == 2
    with db.branch("trial", replace=True, expires_in=None) as trial:
        assert hours() is None
        for refused in (
            trial.branch,
            db.use("missing").branch,
            db.use("system").branch,
            lambda: db.branch("no` good"),
            lambda: db.branch(""),
            lambda: db.branch(expires_in=-1),
        ):
            with pytest.raises(rayft.QueryError):
                refused()
        trial.drop()


def test_a_failed_drop_does_not_hide_the_error_of_the_block(
    cluster: Servers, db: rayft.Database
) -> None:
    own = rayft.connect(cluster.address())
    with pytest.raises(KeyError) as caught, own.branch("left"):
        own.close()
        raise KeyError
    assert "neo4j@left may still exist" in caught.value.__notes__[0]
    db.query("DROP BRANCH left")


def test_with_asyncio(db: rayft.Database) -> None:
    async def work() -> list[str]:
        async with await db.abranch() as trial:
            await trial.aquery("CREATE (:Item {price: 4})")
            await trial.aupdate()
            await trial.areset()
            await trial.aquery("CREATE (:Item {price: 5})")
            changes = [row["change"] async for row in await trial.adiff()]
            await trial.amerge(state=(await trial.areview()).state)
        return changes

    assert (asyncio.run(work()), prices(db)) == (["created"], [1, 5])


CONFTEST = """
import pytest
pytest_plugins = ["rayft.testing"]

@pytest.fixture(scope="session")
def rayft_graph(rayft_empty_database):
    rayft_empty_database.query("UNWIND range(1, 100) AS i CREATE (:User {id: i})")
    return rayft_empty_database
"""
TESTS = """
def test_deleting(rayft_branch):
    rayft_branch.query("MATCH (u:User) DELETE u")
    assert len(rayft_branch.diff().all()) == 100

def test_counting(rayft_branch):
    assert rayft_branch.query("MATCH (u:User) RETURN count(u)").single()[0] == 100
"""


@pytest.mark.slow
def test_the_fixtures_on_a_running_database(
    cluster: Servers, db: rayft.Database, tmp_path: Path
) -> None:
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_users.py").write_text(TESTS)
    environment = {"RAYFT_ADDRESS": cluster.address(), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-W", "error"],
        cwd=tmp_path,
        env=os.environ | environment,
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0 and "2 passed" in done.stdout, done.stdout + done.stderr
    assert {row["name"] for row in db.query("SHOW DATABASES")} == {"neo4j", "system"}
    assert prices(db) == [1]


def test_other_projects_get_no_plugin() -> None:
    assert not distribution("rayft").entry_points.select(group="pytest11")


def test_the_shell(
    cluster: Servers, db: rayft.Database, capsys: pytest.CaptureFixture[str]
) -> None:
    with db.branch("trial") as trial:
        script = ":use neo4j@trial\nMATCH (i) SET i.price = 7;\nCALL rayft.branch.diff();"
        assert shell(["-a", cluster.address(), "-c", script]) == 0
        assert '"changed"' in capsys.readouterr().out
        assert (prices(db), prices(trial)) == ([1], [7])
        schema = read_schema(db.use("neo4j@gone"))
    for text, expected in {
        ":use neo": (3, ["neo4j", "neo4j@trial"]),
        "USE neo4j@": (6, ["`neo4j@trial`"]),
        "UPDATE BRANCH tr": (2, ["`neo4j@trial`"]),
        "merge branch tr": (2, ["`neo4j@trial`"]),
        "SHOW BRANCHE": (7, ["BRANCHES"]),
    }.items():
        assert suggestions(text, schema, (), ()) == expected


def test_export_and_import_take_a_branch(
    cluster: Servers, db: rayft.Database, tmp_path: Path
) -> None:
    with db.branch() as source, db.branch() as target:
        source.query("MATCH (i:Item) SET i.price = 8")
        target.query("MATCH (i:Item) DELETE i")
        flags = [str(tmp_path / "graph"), "-a", cluster.address(), "-d"]
        assert export([*flags, str(source.name)]) == 0
        assert import_files([*flags, str(target.name)]) == 0
        assert (prices(db), prices(target)) == ([1], [8])
        target.merge()
    assert prices(db) == [8]


@pytest.mark.parametrize(("answer", "customers"), [("n", 3), ("y", 2)])
def test_the_example(
    cluster: Servers,
    db: rayft.Database,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    answer: str,
    customers: int,
) -> None:
    monkeypatch.setenv("RAYFT_ADDRESS", cluster.address())
    monkeypatch.setattr(sys, "argv", ["duplicates.py", "--make"])
    monkeypatch.setattr("builtins.input", lambda question: answer)
    runpy.run_path(str(ROOT / "examples" / "duplicates.py"), run_name="__main__")
    assert "1 created, 1 changed, 2 deleted" in capsys.readouterr().out
    counts = "MATCH (c:Customer)-[:PLACED]->(o) RETURN count(DISTINCT c), count(o)"
    assert db.query(counts).single().values() == [customers, 3]


def test_a_merge_takes_what_a_review_showed_or_nothing(db: rayft.Database) -> None:
    with db.branch() as trial:
        assert trial.review() == rayft.Review("unchanged", [], 0, [])
        trial.query("CREATE (:Seen)")
        db.query("CREATE (:Later)")
        review = trial.review()
        assert [row["after"]["labels"] for row in review.changes] == [["Seen"]]
        assert review.behind == 1 and len(trial.diff().single()) == 6
        trial.update()
        assert trial.query("MATCH (n:Later) RETURN count(n)").single()[0] == 1
        trial.query("CREATE (:Unseen)")
        for state, code in ((review.state, "BranchChanged"), ("", "ArgumentError")):
            with pytest.raises(rayft.QueryError) as caught:
                trial.merge(state=state)
            assert caught.value.code.endswith(code) and not caught.value.retryable
        with pytest.raises(rayft.QueryError, match="AT STATE needs"):
            db.query("MERGE BRANCH $name AT STATE $state", name=trial.name, state=None)
        trial.query("MATCH (n:Unseen) DELETE n")
        trial.merge(state=review.state)
    assert db.query("MATCH (n:Seen|Unseen) RETURN labels(n)").single()[0] == ["Seen"]


def test_a_diff_has_its_state_only_on_request(db: rayft.Database) -> None:
    with db.branch() as trial:
        trial.query("CREATE ()")
        for ending in ("", " YIELD *"):
            assert trial.query(f"CALL rayft.branch.diff(){ending}").all() == trial.diff().all()


def test_no_winner_changes_more_than_a_review_showed(db: rayft.Database) -> None:
    db.query("CREATE (:Hub)")
    with db.branch() as trial:
        trial.query("MATCH (hub:Hub) DELETE hub")
        state = trial.review().state
        db.query("MATCH (hub:Hub) CREATE (hub)-[:UNSEEN]->(hub)")
        for keep in (None, "branch", "parent"):
            with pytest.raises(rayft.QueryError, match="UPDATE BRANCH"):
                trial.merge(state=state, keep=keep)
        trial.update(keep="branch")
        review = trial.review()
        assert [row["entity"] for row in review.changes] == ["node", "relationship"]
        assert db.query("MATCH (:Hub)-[r]->() RETURN r").all()
        trial.merge(state=review.state)
    assert not db.query("MATCH (hub:Hub) RETURN hub").all()


def test_a_diff_shows_the_type_of_a_constraint_and_the_options_of_an_index(
    db: rayft.Database,
) -> None:
    with db.branch() as trial:
        trial.query("CREATE CONSTRAINT a FOR (n:N) REQUIRE n.x IS :: STRING")
        trial.query(
            "CREATE FULLTEXT INDEX b FOR (n:N) ON EACH [n.x] "
            "OPTIONS {indexConfig: {`fulltext.analyzer`: 'english'}}"
        )
        constraint, index = (row["after"] for row in trial.diff())
        assert constraint["propertyType"] == "STRING" and "english" in index["options"].values()
