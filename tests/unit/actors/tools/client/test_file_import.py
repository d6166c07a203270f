"""``Database.import_files``: the command's importer, with arguments in place of flags."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from both_kinds import KINDS, Servers, new_handle, started

import rayft
from rayft.actors.cli.main import main
from rayft.actors.tools.client.bulk.batch_writer import BatchWriter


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


def test_a_folder_is_imported_once(db: rayft.Database) -> None:
    done = db.import_files("club")
    assert (done.nodes_created, done.relationships_created) == (5, 3)
    assert "3 rows as (:Player), key id" in str(done)
    assert "&lt;Red&gt;" in done._repr_html_()
    assert asyncio.run(db.aimport_files(Path("club"))).nodes_created == 0
    assert re.search(r"neo4j.*5 nodes, 3 relationships.*bolt://127", db._repr_html_())


def test_a_mapping_of_the_command(servers: Servers, db: rayft.Database) -> None:
    with pytest.raises(SystemExit, match="0"):
        main(["import", "club", "--save-mapping", "club.yaml", "-a", servers.address()])
    db.import_files(mapping=Path("club.yaml"))
    assert size(db) == [5, 3]


def test_an_open_question_names_the_arguments_that_answer_it(db: rayft.Database) -> None:
    Path("days.csv").write_text("id,day\n1,01/02/2024\n2,03/04/2024\n")
    with pytest.raises(rayft.FrameError, match="add dates='dmy'"):
        db.import_files("days.csv")
    db.import_files(nodes={"Holiday": Path("days.csv")}, dates="dmy", id="id")
    assert db.query("MATCH (d:Holiday {id: 1}) RETURN d.day.month").single()[0] == 2


def test_rows_that_are_left_out_cause_a_warning(db: rayft.Database) -> None:
    Path("ages.csv").write_text("id:ID,age:int\n1,30\n2,old\n")
    with pytest.warns(UserWarning, match="1 row was left out"):
        assert db.import_files("ages.csv").rows_skipped == 1


def test_a_script_goes_on_after_its_correction(db: rayft.Database) -> None:
    start = "CREATE INDEX FOR (n:N) ON (n.i);\nCALL () { CREATE (:N) } IN TRANSACTIONS;\n"
    Path("a.cypher").write_text(f"{start}UNWIND [0] AS i CREATE (:N {{i: 1 / i}});")
    with pytest.raises(rayft.FrameError, match=r"(?s)a.cypher:3: .*by zero.*forget=True"):
        db.import_files("a.cypher")
    Path("a.cypher").write_text(f"{start}CREATE (:N);")
    db.import_files("a.cypher")
    assert size(db) == [2, 0]


@pytest.mark.parametrize("undoes", [False, True])
def test_an_interrupted_import_goes_on_or_is_undone(
    db: rayft.Database, monkeypatch: pytest.MonkeyPatch, undoes: bool
) -> None:
    run = BatchWriter.run

    def interrupted(*arguments: Any) -> Any:
        rows = run(*arguments)
        if db.query("MATCH (n:Player|Team) RETURN n").all():
            raise KeyboardInterrupt
        return rows

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt, match="undo=True"):
        patch.setattr(BatchWriter, "run", interrupted)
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
