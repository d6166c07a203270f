"""``Database.write`` counts its changes, and warns of misspelled columns and labels."""

import asyncio
import warnings

import pytest

import rayft
from rayft.client.bulk import batch_writer
from rayft.client.bulk.row_columns import lacking_columns


@pytest.mark.parametrize(
    ("statement", "lacking"),
    [
        ("MATCH (n {id: row.di}) SET n.score = row.scroe", ["di", "scroe"]),
        ("CREATE ({a: row['x y'], b: row.`z z`, c: row[$name]})", ["x y", "z z"]),
        ("CREATE (n) WITH n, row SET n += row {.*, .id, .x, y: 1}", ["x"]),
        ("CALL (row) { CREATE ({a: my.function(row.x)}) }", ["x"]),
        ("CREATE ({a: 'row.x', b: row.id.x, c: $row.x}) // row.y", []),
        ("WITH row.id AS row CREATE ({a: row.x})", []),
        ("CREATE ({a: [row IN row.id | row.x]})", []),
        ("CREATE (row.x", []),
    ],
)
def test_the_columns_that_rows_lack(statement: str, lacking: list[str]) -> None:
    assert [text.split("'")[1] for text in lacking_columns(statement, ["id", "score"])] == lacking


def test_counts_and_warnings(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(batch_writer, "BATCH_ROWS_MAX", 2)
    frame = [{"id": number, "score": 1} for number in range(5)]
    misspelled = "MATCH (n:Scored {id: row.id}) SET n.score = row.scroe"
    with rayft.open() as db:
        done = asyncio.run(db.awrite(frame, "CREATE (n:Scored) SET n = row"))
        assert done == rayft.WriteSummary(5, nodes_created=5, properties_set=10, labels_added=5)
        with warnings.catch_warnings(action="error"), pytest.raises(UserWarning):
            db.write(frame, misspelled)
        assert db.query("MATCH (n) RETURN sum(n.score)").single()[0] == 5
        with pytest.warns(UserWarning, match="no column 'scroe'.*Did you mean 'score'") as caught:
            assert db.write(frame, misspelled).warnings == (str(caught[0].message),)
        assert caught[0].filename == __file__
        done = db.write(frame, "MATCH (n:Scroed {id: row.id}) SET n.score = row.score")
        assert (done.rows, done.properties_set) == (5, 0)
        assert "no label `Scroed`" in done.warnings[0]
        assert caplog.text.count("no label `Scroed`") == 1
