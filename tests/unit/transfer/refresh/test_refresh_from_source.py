"""A refresh leaves what a first import would, writes only the difference, and has guards."""

import asyncio
import random
from collections.abc import Iterator
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from typing import Any

import pandas as pd
import pyarrow as pa
import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.client.job_handle import JobHandle
from rayft.frames.frame import Frame
from rayft.transfer.refresh import stored, writer
from rayft.transfer.tables import frame_tables

pytestmark = pytest.mark.extended(needs="other programs")

ENDS: dict[str, Any] = {"start": ("A", "a"), "end": ("A", "b")}
VALUES = [None, 0, 1, 1.0, -1, -2, True, "", "1", "é", float("nan"), [1], [1, 2.5], [], b"1"]
VALUES += [date(2024, 2, 29), datetime(2024, 2, 29, tzinfo=UTC), timedelta(1)]


@pytest.fixture(scope="module")
def opened() -> Iterator[rayft.Database]:
    with rayft.open() as handle:
        yield handle


@pytest.fixture
def db(opened: rayft.Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> rayft.Database:
    monkeypatch.chdir(tmp_path)
    opened.query("CREATE OR REPLACE DATABASE neo4j")
    return opened


def counts(summary: rayft.RefreshSummary) -> tuple[int, int, int, int]:
    return summary.added, summary.changed, summary.removed, summary.unchanged


def rows(db: rayft.Database, query: str) -> list[list[Any]]:
    return sorted((record.values() for record in db.query(query)), key=repr)


def content(db: rayft.Database) -> list[str]:
    nodes = rows(db, "MATCH (n) RETURN labels(n), properties(n)")
    edges = rows(db, "MATCH (a)-[r]->(b) RETURN [a.id, type(r), b.id], properties(r)")
    found = [(sorted(labels), values) for labels, values in nodes] + edges
    return sorted(repr((names, sorted(values.items()))) for names, values in found)


def imported(db: rayft.Database, **options: Any) -> list[str]:
    """The content of a new database after an import of the current folder."""
    db.query("CREATE OR REPLACE DATABASE fresh")
    db.use("fresh").import_files(".", **options)
    return content(db.use("fresh"))


def files(**tables: str) -> None:
    for name, text in tables.items():
        Path(f"{name}.csv").write_text(text.replace(" ", "\n") + "\n")


def numbered(count: int) -> list[dict[str, Any]]:
    return [{"id": number} for number in range(count)]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("key", [None, "k"])
def test_random_days_end_as_a_first_import(
    db: rayft.Database, key: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(frame_tables, "BLOCK_ROWS", 7)
    monkeypatch.setattr(stored, "_FIRST_PAGE_ROWS", 3)
    monkeypatch.setattr(writer, "BATCH_BYTES", 300)
    rng = random.Random(1)
    for _ in range(6):
        ids, values = rng.sample(range(24), 20), rng.sample(VALUES, rng.choice([2, len(VALUES)]))
        nodes = [{"id": number, "v": rng.choice(values)} for number in ids]
        ends = [rng.choices(sorted(ids)[:3], k=2) for _ in range(30)]
        edges = [
            {"a": a, "b": b, "k": k if key else 0, "v": rng.choice(values)}
            for k, (a, b) in enumerate(ends)
        ]
        planned = db.refresh_nodes(nodes, "A", key="id", dry_run=True)
        assert counts(db.refresh_nodes(nodes, "A", key="id")) == counts(planned)
        db.refresh_relationships(edges, "R", **ENDS, key=key, max_removed=1)
        db.query("CREATE OR REPLACE DATABASE fresh")
        fresh = db.use("fresh")
        fresh.import_nodes(nodes, "A", key="id")
        fresh.import_relationships(edges, "R", **ENDS, key=key)
        assert content(db) == content(fresh)
        assert counts(fresh.refresh_nodes(nodes[::-1], "A", key="id")) == (0, 0, 0, 20)
        assert counts(fresh.refresh_relationships(edges[::-1], "R", **ENDS)) == (0, 0, 0, 30)


def test_columns_of_dates_compare_as_single_ones(db: rayft.Database) -> None:
    frame = pd.DataFrame({"id": range(80), "at": pd.date_range("2024-01-01", periods=80, tz="UTC")})
    db.import_nodes(frame, "A", key="id")
    frame.loc[3, "at"], frame.loc[4, "at"] = pd.NaT, frame["at"][5]
    assert counts(db.refresh_nodes(frame, "A", key="id")) == (0, 2, 0, 78)
    assert counts(db.refresh_nodes(frame[:9], "A", key="id", dry_run=True)) == (0, 0, 71, 9)


def test_only_the_difference_is_written(db: rayft.Database) -> None:
    db.import_nodes([{"id": n, "x": n, "y": n} for n in range(4)], "A", key="id")
    db.query("MATCH (n:A) SET n.score = 7")
    db.query("ALTER DATABASE neo4j SET OPTION txLogEnrichment 'DIFF'")
    since = db.query("CALL db.cdc.current()").single()[0]
    today = [{"id": n, "x": x, "y": n} for n, x in ((0, 0), (1, 9), (2, None), (4, 4))]
    assert counts(db.refresh_nodes(today, "A", key="id", dry_run=True)) == (1, 2, 1, 1)
    assert counts(asyncio.run(db.arefresh_nodes(today, "A", key="id"))) == (1, 2, 1, 1)
    bookmark = db.bookmark
    assert counts(db.refresh_nodes(today, "A", key="id")) == (0, 0, 0, 4)
    assert db.bookmark == bookmark
    events = db.query("CALL db.cdc.query($since) YIELD event RETURN event.operation", since=since)
    assert [event[0] for event in events] == ["u", "u", "c", "d"]
    assert rows(db, "MATCH (n {score: 7}) RETURN n.id, n.x") == [[0, 0], [1, 9], [2, None]]


def test_parallel_relationships_keep_their_own_scores(db: rayft.Database) -> None:
    db.import_nodes(numbered(2), "A", key="id")
    db.import_relationships([{"a": 0, "b": 1, "by": by, "fare": 1} for by in "xyz"], "R", **ENDS)
    db.query("MATCH ()-[r]->() SET r.score = r.by")
    db.query("MATCH (a {id: 0}) CREATE (a)-[:R {by: 'other label'}]->(:B)")
    today = [{"a": a, "b": 1, "by": by, "fare": 2} for a, by in ((0, "z"), (0, "y"), (5, "y"))]
    done = asyncio.run(db.arefresh_relationships(today, "R", **ENDS, missing_nodes="skip"))
    assert (*counts(done), done.skipped) == (0, 2, 1, 0, 1)
    found = rows(db, "MATCH ()-[r]->() RETURN r.by, r.score, r.fare")
    assert found == [["other label", None, None], ["y", "y", 2], ["z", "z", 2]]
    done = db.refresh_relationships(today, "R", **ENDS, missing_nodes="create")
    assert (counts(done.labels["A"]), counts(done.types["R"])) == ((1, 0, 0, 2), (1, 0, 0, 2))
    assert db.refresh_nodes([{"id": 1}, {"id": 5}], "A", key="id").detached == 3


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    ("frame", "options", "message"),
    [
        ([], {}, "4 of the 4 nodes :A .* max_removed=1.0"),
        (pd.DataFrame({"id": []}), {}, "4 of the 4"),
        ([{"id": 0}, {"id": 9}], {}, "3 of the 4 .* max_removed=0.8"),
        (numbered(3), {"max_removed": 0}, "1 of the 4"),
        (numbered(3), {"max_removed": 50}, "fraction from 0 to 1"),
        (numbered(3), {"key": None}, "key must name"),
        (numbered(3) * 2, {}, "the same id"),
        ([*numbered(3), {"id": None}], {}, "has no value"),
        ([*numbered(3), {"id": 3, "v": 2**70}], {}, "64 bits"),
        ([*numbered(3), {"id": 3, "v": {"a": 1}}], {}, "1 bad row"),
    ],
)
def test_a_refusal_writes_nothing(
    db: rayft.Database, frame: Any, options: Any, message: str
) -> None:
    db.import_nodes(numbered(4), "A", key="id")
    before = content(db)
    with pytest.raises(rayft.FrameError, match=f"(?s){message}") as refusal:
        db.refresh_nodes(frame, "A", **{"key": "id", **options})
    assert "Nothing was written" in str(refusal.value)
    assert content(db) == before


def test_all_is_removed_only_on_request(db: rayft.Database) -> None:
    db.refresh_relationships([{"a": 0, "b": 1}], "R", **ENDS, missing_nodes="create")
    assert "1 of the 1 relationships" in str(
        db.refresh_relationships([], "R", **ENDS, dry_run=True)
    )
    assert db.refresh_relationships([], "R", **ENDS, max_removed=1).removed == 1
    assert db.refresh_nodes([], "A", key="id", max_removed=1).removed == 2
    assert content(db) == []


def test_a_broken_constraint_deletes_nothing(db: rayft.Database) -> None:
    db.import_nodes(numbered(3), "A", key="id")
    db.query("CREATE CONSTRAINT FOR (n:A) REQUIRE n.v IS UNIQUE")
    with pytest.raises(rayft.FrameError, match=r"(?s)share v = 1.*Nothing was written"):
        db.refresh_nodes([{"id": 0, "v": 1}, {"id": 1, "v": 1}], "A", key="id")
    assert len(content(db)) == 3


def test_a_hidden_key_or_column_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    files(players="id,a_id 7,0 8,1")
    links = [{"a": 0, "b": 1}, {"a": 1, "b": 2}]
    ends: dict[str, Any] = {"start": ("A", {"id": "a"}), "end": ("A", {"id": "b"})}
    foreign: dict[str, Any] = {"reference": "players.a_id=A.id", "skip_missing_nodes": True}
    settings = AuthenticationSettings(True, ("ada", passwords.hash_password("her password")))
    with BoltCluster(1, settings) as cluster:
        cluster.leader()
        with rayft.connect(cluster.address(), auth=("ada", "her password")) as db:
            db.run_script("""
                CREATE (:A:Vip {id: 0, score: 1})-[:R]->(:A {id: 1})-[:R]->(:A {id: 2}),
                    (b:B {id: 0, pay: 1})-[:S {pay: 1}]->(b);
                CREATE USER bob SET PASSWORD 'his password' CHANGE NOT REQUIRED;
                CREATE ROLE loader; GRANT ROLE loader, publisher TO bob;
                DENY READ {id} ON GRAPH neo4j NODES Vip TO loader;
                DENY READ {pay} ON GRAPH neo4j TO loader""")
            db.refresh_files(".", **foreign)
            before, paid = content(db), [{"a": 0, "pay": 1}]
            loop: dict[str, Any] = dict.fromkeys(ends, ("B", {"id": "a"}))
            with rayft.connect(cluster.address(), auth=("bob", "his password")) as bob:
                for refresh in (
                    lambda: bob.refresh_nodes(numbered(3), "A", key="id"),
                    lambda: bob.refresh_nodes([{"id": 0, "pay": None}], "B", key="id"),
                    lambda: bob.refresh_relationships(links, "R", **ends, missing_nodes="skip"),
                    lambda: bob.refresh_relationships(links, "R", **ends, missing_nodes="create"),
                    lambda: bob.refresh_relationships(paid, "S", **loop, key="pay", max_removed=1),
                    lambda: bob.refresh_files(".", **foreign),
                ):
                    with pytest.raises(rayft.FrameError, match=r"may not read .*Nothing was writ"):
                        refresh()
                    assert content(db) == before
                assert counts(bob.refresh_nodes(numbered(2), "B", key="id")) == (1, 0, 0, 1)
                db.query("DENY TRAVERSE ON GRAPH neo4j NODES Vip TO loader")  # no error betrays it
                assert bob.refresh_nodes(numbered(3)[1:], "A", key="id").unchanged == 2


TEAMS = {"teams": "id,name 1,Red 2,Blue 3,Tan"}
DAYS: dict[str, tuple[dict[str, str], dict[str, str], dict[str, Any], tuple[int, ...]]] = {
    "foreign keys": (
        {**TEAMS, "players": "id,team_id 6,1 7,1 8,2 9,3"},
        {"teams": "id,name 1,Red 2,Navy 4,Pink", "players": "id,team_id 6,1 7, 8,2 9,4"},
        {},
        (2, 1, 3, 7),
    ),
    "a second key that moves": (
        {**TEAMS, "players": "id,team 7,Red 8,Blue 9,Tan"},
        {"teams": "id,name 1,Red 2,Navy 3,Tan 4,Blue"},
        {"reference": "players.team=Team.name"},
        (2, 1, 1, 7),
    ),
    "keys that become text": (
        TEAMS,
        {"teams": "id:string,name 1,Red 2,Blue x,Tan"},
        {"id": "id"},
        (1, 2, 1, 0),
    ),
    "no key": (TEAMS, {"teams": "id,name 1,Red 1,Red 2,Blue"}, {"id": "teams.none"}, (1, 0, 1, 2)),
    "labels": (
        {"all": "id:ID,:LABEL 1,A;B 2,A 3,B 4,A"},
        {"all": "id:ID,:LABEL 1,A 2,A;C 3,B 4,B"},
        {},
        (1, 2, 1, 1),
    ),
    "a wide table": (
        {"sales": "id,shop_id,shop_name 1,1,Up 2,1,Up 3,2,Down"},
        {"sales": "id,shop_id,shop_name 1,1,Top 2,3,Mid 3,2,Down"},
        {"extract": "shop_id"},
        (2, 1, 1, 6),
    ),
}


@pytest.mark.sampled(2)
@pytest.mark.parametrize("case", DAYS)
def test_files_end_as_a_first_import(db: rayft.Database, case: str) -> None:
    first, second, options, expected = DAYS[case]
    files(**first)
    db.import_files(".", **options)
    files(**second)
    assert counts(db.refresh_files(".", **options)) == expected
    assert content(db) == imported(db, **options)
    assert counts(asyncio.run(db.arefresh_files(".", **options)))[:3] == (0, 0, 0)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("fails", [False, True])
def test_a_refresh_survives_a_lost_answer_to_any_write(
    db: rayft.Database, monkeypatch: pytest.MonkeyPatch, fails: bool
) -> None:
    first, second, _, _ = DAYS["foreign keys"]
    files(**first)
    db.import_files(".")
    files(**second)
    expected = imported(db)
    run = JobHandle.run

    def lossy(self: JobHandle, text: str, parameters: Any, name: str = "") -> Any:
        if name:
            run(self, text, parameters, name)
            if fails:
                raise RuntimeError
        return run(self, text, parameters, name)

    monkeypatch.setattr(JobHandle, "run", lossy)
    for _ in range(5 * fails):
        with pytest.raises(RuntimeError):
            db.refresh_files(".")
    db.refresh_files(".")
    assert content(db) == expected


def test_bad_files_change_nothing(db: rayft.Database) -> None:
    files(**DAYS["foreign keys"][0])
    db.import_files(".")
    before, options = content(db), {"reference": "players.team_id=Team"}
    for teams, message in (
        ("id,name 1,Pink 2,Blue 3,Tan,x", "teams.csv:4"),
        ("id,name 1,Pink 2,Blue", "players.csv:5: no node has .*skip_missing_nodes=True"),
    ):
        files(teams=teams)
        with pytest.raises(rayft.FrameError, match=f"(?s){message}") as refusal:
            db.refresh_files(".", **options)
        assert "Nothing was written" in str(refusal.value)
    db.export("graph.jsonl")
    with pytest.raises(rayft.FrameError, match="no stored keys"):
        db.refresh_files("graph.jsonl")
    assert content(db) == before
    done = db.refresh_files("teams.csv", "players.csv", skip_missing_nodes=True, **options)
    assert (done.removed, done.skipped, done.detached) == (2, 1, 0)


def test_a_file_that_ends_within_a_row_deletes_nothing(db: rayft.Database) -> None:
    path, whole = Path("teams.csv"), 'id,name,town\n1,Red,Ely\n2,"Blue, dark",Rye\n3,Tan,"A\nyr"'
    path.write_text(whole)
    db.refresh_files(path)
    for end in (',"Blue', ",Rye"):
        path.write_text(whole.partition(end)[0])
        with pytest.raises(rayft.FrameError, match="cut off"):
            db.refresh_files(path)
    path.write_text(path.read_text() + "\n")
    assert counts(db.refresh_files(path)) == (0, 1, 1, 1)


def test_a_node_with_a_new_first_label_stays_the_same_node(db: rayft.Database) -> None:
    files(all="id:ID,:LABEL,v 1,P,a 2,P,a 3,P,a 4,A;P,a")
    db.import_files(".")
    db.query("MATCH (n) SET n.score = n.id")
    files(all="id:ID,:LABEL,v 1,A;P,a 2,A;P,b 3,P,a 4,A;P,c 5,A;P,d")
    done = db.refresh_files(".")
    assert (counts(done.labels["A"]), counts(done.labels["P"])) == ((1, 3, 0, 0), (0, 0, 0, 1))
    found = rows(db, "MATCH (n:A:P) RETURN n.score, n.v")
    assert found == [["1", "a"], ["2", "b"], ["4", "c"], [None, "d"]]


def test_strings_with_the_same_bytes_differ(db: rayft.Database) -> None:
    db.import_nodes([{"id": 1, "v": "an"}], "A", key="id")
    assert db.refresh_nodes([{"id": 1, "v": b"an".decode("utf-16")}], "A", key="id").changed == 1


def test_a_foreign_key_without_its_node_stays_a_current_property(db: rayft.Database) -> None:
    options: dict[str, Any] = {"reference": "players.team_id=Team", "skip_missing_nodes": True}
    files(**TEAMS, players="id,team_id 4,1 5,1 6,44 7,44 8,44")
    db.refresh_files(".", **options)
    files(players="id,team_id 4,1 5,55 6,44 7,2 8, 9,55")
    assert counts(db.refresh_files(".", **options).labels["Player"]) == (1, 3, 0, 2)
    found = rows(db, "MATCH (p:Player) RETURN p.id, p.team_id")
    assert found == [[4, None], [5, 55], [6, 44], [7, None], [8, None], [9, 55]]
    files(teams="id,name 1,Red 2,Blue 3,Tan 44,Late")
    assert counts(db.refresh_files(".", **options).labels["Player"]) == (0, 1, 0, 5)
    found = rows(db, "MATCH (p:Player)-->(t) RETURN p.id, p.team_id, t.id")
    assert found == [[4, None, 1], [6, None, 44], [7, None, 2]]


def test_a_column_that_all_nodes_store_stays_when_it_gives_relationships(
    db: rayft.Database,
) -> None:
    options: dict[str, Any] = {"reference": "players.team_id=Team", "skip_missing_nodes": True}
    files(players="id,team_id 4,1 5,2")
    db.import_files(".")
    for teams in ("id,name 1,Red", "id,name 1,Red 2,Blue"):
        files(teams=teams)
        db.refresh_files(".", **options)
    assert rows(db, "MATCH (p:Player)-->(t) RETURN p.team_id, t.id") == [[1, 1], [2, 2]]


def test_the_blocks_of_a_dataset_keep_their_values() -> None:
    blocks = [{"x": [1, 2]}, {}, {"x": [3], "y": ["a"]}, {"x": [4.0, None]}]
    frame = Frame._of_blocks(map(pa.table, blocks))
    whole = [{"x": x, "y": "a" if x == 3 else None} for x in (1, 2, 3, 4.0, None)]
    for start in range(6):
        for stop in range(start, 7):
            assert repr(frame.rows(start, stop)) == repr(whole[start:stop])
