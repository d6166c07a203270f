"""An import or a refresh is one state of the past, and its progress shows nowhere."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import rayft
from rayft.client.job_handle import JobHandle
from rayft.transfer import importer

pytestmark = pytest.mark.extended(needs="whole servers")

STATES = """
CALL rayft.past.states() YIELD previous, bookmark, nodeChange, operation, metadata
WHERE previous IS NOT NULL RETURN *
"""
REVERT = "REVERT DATABASE neo4j BETWEEN $before AND $after"


@pytest.fixture
def db() -> Iterator[rayft.Database]:
    with rayft.open() as opened:
        opened.query("ALTER DATABASE neo4j SET OPTION txLogEnrichment 'DIFF'")
        opened.query("ALTER DATABASE neo4j SET OPTION pastRetention '1 day'")
        yield opened


def count(db: rayft.Database) -> int:
    return db.query("MATCH (n) RETURN count(n)").single()[0]


def interrupt(db: rayft.Database, path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Import a file of 4 rows, and stop after the first of them."""
    run = JobHandle.run

    def stopping(self: Any, text: str, parameters: dict[str, Any], name: str = "") -> Any:
        if "/1/" in name and "/1/0+" not in name:  # a later batch of nodes
            raise KeyboardInterrupt
        return run(self, text, parameters, name)

    path.write_text("id\n1\n2\n3\n4\n")
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(importer, "BATCH_BYTES", 1)
        patch.setattr(JobHandle, "run", stopping)
        db.import_files(path)


def test_each_load_is_one_named_state(db: rayft.Database, tmp_path: Path) -> None:
    changes = db.changes(wait=0)
    (tmp_path / "cities.csv").write_text("id,name\n1,Oslo\n")
    loads = [
        db.import_files(tmp_path / "cities.csv"),
        db.import_nodes([{"id": 1}, {"id": 2}], "Person", key="id"),
        db.import_relationships([{"a": 1, "b": 1}], "IN", start=("Person", "a"), end=("City", "b")),
        db.refresh_nodes([{"id": 1}], "Person", key="id"),
    ]
    states = db.query(STATES).data()[::-1]
    named = [state["metadata"]["rayft.load"] for state in states]
    assert [state["nodeChange"] for state in states] == [1, 2, 0, -1]
    assert [state["bookmark"] for state in states] == [load.after for load in loads]
    assert [one["labels"] + one["types"] for one in named] == [
        ["City"],
        ["Person"],
        ["IN"],
        ["Person"],
    ]
    assert named[0]["files"].endswith("cities.csv")
    assert [change["event"]["operation"] for change in changes] == [*"ccccd"]
    for load in reversed(loads):
        db.query(REVERT, before=load.before, after=load.after)
    assert count(db) == 0
    assert db.refresh_nodes([{"id": 1}], "Person", key="id", dry_run=True).after is None


def test_an_unchanged_refresh_is_not_listed_but_confirms_its_rows(db: rayft.Database) -> None:
    db.import_nodes([{"id": 1, "x": 1}], "Person", key="id")
    load = db.refresh_nodes([{"id": 1, "x": 2}], "Person", key="id")
    states = db.query(STATES).data()
    assert [state["operation"] for state in states] == ["refresh", "import"]
    assert states[0]["previous"] == states[1]["bookmark"]
    again = db.refresh_nodes([{"id": 1, "x": 2}], "Person", key="id")
    assert db.query(STATES).data() == states
    with pytest.raises(rayft.QueryError, match="1 conflict"):
        db.query(REVERT, before=load.before, after=load.after)
    with pytest.raises(rayft.QueryError, match="confirmed rows"):
        db.query(REVERT, before=load.before, after=again.after)


def test_an_interrupted_import_shows_only_its_rows(
    db: rayft.Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    interrupt(db, tmp_path / "rows.csv", monkeypatch)
    (state,) = db.query(STATES).data()
    diff = "CALL rayft.past.diff($previous) YIELD entity RETURN collect(entity)"
    assert count(db) == state["nodeChange"] == 1
    assert db.query(diff, previous=state["previous"]).single()[0] == ["constraint", "node"]
    load = db.import_files(tmp_path / "rows.csv")
    assert [one["nodeChange"] for one in db.query(STATES).data()] == [4]
    db.query(REVERT, before=load.before, after=load.after)
    assert count(db) == 0


def test_the_label_of_progress_hides_no_other_data(db: rayft.Database) -> None:
    changes = db.changes(wait=0)
    with db.branch() as trial:
        trial.query("CREATE (:RayftImport {import: 'a', phase: 0}), (:RayftImport {salary: 1})")
        assert [row["after"]["properties"] for row in trial.diff()] == [{"salary": 1}]
        trial.merge()
    assert len(list(changes)) == 1
