"""``Database.import_files``: the command's importer, with arguments in place of flags."""

import asyncio
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import rayft
from rayft.cli.main import main
from rayft.client.display import warned
from rayft.client.job_handle import JobHandle
from tests.unit.client.both_kinds import KINDS, Servers, new_handle, started

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.fixture(scope="module", params=KINDS)
def servers(request: pytest.FixtureRequest) -> Iterator[Servers]:
    with started(request.param) as running:
        yield running


@pytest.fixture
def db(
    servers: Servers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[rayft.Database]:
    monkeypatch.chdir(tmp_path)
    Path("club").mkdir()
    Path("club/teams.csv").write_text("id,name\n1,<Red>\n2,Blue\n")
    Path("club/players.csv").write_text("id,name,team_id\n7,Ada,1\n8,Bob,2\n9,Cy,2\n")
    with new_handle(servers) as handle:
        handle.query("CREATE OR REPLACE DATABASE neo4j")
        yield handle


def size(db: rayft.Database) -> list[int]:
    return db.query("RETURN COUNT { () }, COUNT { ()-->() }").single().values()


@pytest.mark.slow
def test_a_folder_is_imported_once(db: rayft.Database) -> None:
    done = db.import_files("club")
    assert (done.nodes_created, done.relationships_created) == (5, 3)
    assert "3 rows as (:Player), key id" in str(done)
    assert "&lt;Red&gt;" in done._repr_html_()
    assert asyncio.run(db.aimport_files(Path("club"))).nodes_created == 0
    assert re.search(r"neo4j.*5 nodes, 3 relationships.*bolt://127", db._repr_html_())


@pytest.mark.sampled(1)
def test_a_mapping_of_the_command(servers: Servers, db: rayft.Database) -> None:
    with pytest.raises(SystemExit, match="0"):
        main(["import", "club", "--save-mapping", "club.yaml", "-a", servers.address()])
    db.import_files(mapping=Path("club.yaml"))
    assert size(db) == [5, 3]


@pytest.mark.sampled(1)
def test_vectors_of_the_wrong_length_are_warned_of(
    servers: Servers, db: rayft.Database, capsys: Any, caplog: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(warned, "_told", set())
    db.query("CREATE VECTOR INDEX FOR (n:A) ON n.e OPTIONS {indexConfig: {`vector.dimensions`: 2}}")
    db.import_nodes([{"id": "x", "e": [1.0] * 3}], "A", key="id")
    db.refresh_nodes([{"id": "x", "e": [1.0] * 4}], "A", key="id")
    db.write([{"e": [1.0] * 5}], "MATCH (n:A) SET n.e = row.e")
    assert re.findall(r"has length (\d)", caplog.text) == ["3", "4", "5"]
    Path("a.cypher").write_text("CREATE (:A {e: [1]});")
    for number, arguments in enumerate(("a.csv", "a.csv --refresh", "a.cypher"), 1):
        Path("a.csv").write_text(f"id:ID,e:float[],:LABEL\nx,{number},A\n")
        with pytest.raises(SystemExit, match="0"):
            main(["import", *arguments.split(), "-a", servers.address()])
        assert capsys.readouterr().err.count("warning: The vector index") == 1


@pytest.mark.sampled(1)
def test_the_command_refreshes(
    servers: Servers, db: rayft.Database, capsys: pytest.CaptureFixture[str]
) -> None:
    db.import_files("club")
    Path("club/players.csv").write_text("id,name,team_id\n7,Ada,1\n")
    for flags, status, said in (
        ("--max-removed 1", "2", "need --refresh"),
        ("--refresh --append", "2", "cannot be combined with --append"),
        ("--refresh", "1", "--max-removed 0.7"),
        ("--refresh --dry-run", "1", "would be refused"),
        ("--refresh --dry-run --max-removed 0.7", "0", "dry run"),
        ("--refresh --max-removed 0.7", "0", "(:Player): 0 added, 0 changed, 2 removed"),
    ):
        assert size(db) == [5, 3]
        with pytest.raises(SystemExit, match=status):
            main(["import", "club", *flags.split(), "-a", servers.address()])
        assert said in "".join(capsys.readouterr())
    assert size(db) == [3, 1]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("by_mapping", [False, True])
def test_files_of_neptune(servers: Servers, db: rayft.Database, by_mapping: bool) -> None:
    Path("v.csv").write_text(
        "~id, ~label,id:Int(single),open:Bool,since:Date,tags:String(set)[],a\\:b\n"
        "1, airport;hub,7,true,2020-10-31,x\\;y;c:\\d,007\n"
        "2,airport,,,2020-10-31T08:30:00Z,,\n"
    )
    Path("towns.csv").write_text("~id\n3\n")
    edges = "~id,~from,~to,~label,dist:int\n8,1,2,route,{}\n9,3,1,contains,\n"
    Path("e.csv").write_text(edges.format(5))
    paths, options = ["v.csv", "towns.csv", "e.csv"], {}
    if by_mapping:
        with pytest.raises(SystemExit, match="0"):
            main(["import", *paths, "--save-mapping", "air.yaml", "-a", servers.address()])
        options = {"mapping": "air.yaml"}
    db.import_files(*paths, **options)
    found = db.query(
        "MATCH (:Town)-[:contains]->(a:airport:hub)-[r:route]->(b:airport) "
        "RETURN a {.*, since: a.since.day}, properties(r), b.since.minute"
    )
    hub = {"~id": "1", "id": 7, "open": True, "since": 31, "tags": ["x;y", "c:\\d"], "a:b": "007"}
    assert found.single().values() == [hub, {"~id": "8", "dist": 5}, 30]
    Path("e.csv").write_text(edges.format(6))
    done = db.refresh_files(*paths, **options)
    assert (done.added, done.changed, done.removed, done.unchanged) == (0, 1, 0, 4)
    Path("e.csv").write_text(edges.format(6).replace("8", "80"))
    assert db.refresh_files(*paths, column="e.~id=:IGNORE").unchanged == 5


def test_flags_still_describe_a_file_of_neptune(db: rayft.Database) -> None:
    Path("v.csv").write_text("~id,~label\n1,airport\n")
    db.import_files(nodes={"Place": "v.csv"}, id="~id")
    found = db.query("MATCH (n) RETURN labels(n), properties(n)").single().values()
    assert found == [["Place"], {"~id": 1, "~label": "airport"}]


@pytest.mark.sampled(1)
def test_an_open_question_names_the_arguments_that_answer_it(db: rayft.Database) -> None:
    Path("days.csv").write_text("id,day\n1,01/02/2024\n2,03/04/2024\n")
    with pytest.raises(rayft.FrameError, match="add dates='dmy'"):
        db.import_files("days.csv")
    db.import_files(nodes={"Holiday": Path("days.csv")}, dates="dmy", id="id")
    assert db.query("MATCH (d:Holiday {id: 1}) RETURN d.day.month").single()[0] == 2


def test_rows_that_are_left_out_cause_a_warning(db: rayft.Database) -> None:
    Path("ages.csv").write_text("id:ID,age:int\n1,30\n2,old\n")
    with pytest.warns(UserWarning, match="1 row was left out"):
        assert db.import_files("ages.csv", bad_tolerance=1).rows_skipped == 1


@pytest.mark.sampled(1)
def test_a_script_goes_on_after_its_correction(db: rayft.Database) -> None:
    start = "CREATE INDEX FOR (n:N) ON (n.i);\nCALL () { CREATE (:N) } IN TRANSACTIONS;\n"
    Path("a.cypher").write_text(f"{start}UNWIND [0] AS i CREATE (:N {{i: 1 / i}});")
    with pytest.raises(rayft.FrameError, match=r"(?s)a.cypher:3: .*by zero.*forget=True"):
        db.import_files("a.cypher")
    Path("a.cypher").write_text(f"{start}CREATE (:N);")
    db.import_files("a.cypher")
    assert size(db) == [2, 0]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("undoes", [False, True])
def test_an_interrupted_import_goes_on_or_is_undone(
    db: rayft.Database, monkeypatch: pytest.MonkeyPatch, undoes: bool
) -> None:
    run = JobHandle.run

    def interrupted(*arguments: Any) -> Any:
        rows = run(*arguments)
        if db.query("MATCH (n:Player|Team) RETURN n").all():
            raise KeyboardInterrupt
        return rows

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt, match="undo=True"):
        patch.setattr(JobHandle, "run", interrupted)
        db.import_files("club")
    db.import_files(undo=True) if undoes else db.import_files("club")
    assert size(db) == ([0, 0] if undoes else [5, 3])


def test_wrong_arguments_write_nothing(db: rayft.Database) -> None:
    for paths, options, words in [
        ([], {}, "needs files"),
        (["missing"], {}, "does not exist"),
        (["club"], {"separator": ";"}, "no argument separator; .* delimiter"),
        (["club"], {"append": "no"}, "of type bool"),
        (["club"], {"delimiter": ";;"}, "delimiter= takes one character"),
    ]:
        with pytest.raises((TypeError, rayft.FrameError), match=words):
            db.import_files(*paths, **options)
    assert db.import_nodes([], "Player", key="id") == rayft.ImportSummary()
    assert size(db) == [0, 0]
