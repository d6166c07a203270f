"""``Database.write`` counts its changes, refuses misspelled columns, and warns of labels."""

import asyncio
from datetime import date

import pandas as pd
import pytest

import rayft
from rayft.client.bulk import batch_writer
from rayft.client.bulk.row_columns import ReadColumns
from rayft.frames.frame import Frame

ROWS = [{"id": 1, "score": 2, "home": {"city": "Ulm"}, "line1": "a", "day": date(2020, 1, 1)}]


def check(statement, rows=ROWS):
    return ReadColumns(statement, {"name": "Score"}).check(Frame.of(rows), "Nothing was written.")


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("MATCH (n {id: row.di}) DELETE n", "column 'di'.*There are: day, home, id"),
        ("SET n.a = row.scroe", "column 'scroe'.*Did you mean 'score'"),
        ("SET n.a = row['x y']", "column 'x y'"),
        ("SET n.a = row[$name]", "column 'Score'.*Did you mean 'score'"),
        ("SET n += row {.*, .id, .x, y: 1}", "column 'x'"),
        ("CALL (row) { MERGE ({a: my.function(row.x)}) }", "column 'x'"),
        ("CALL { WITH row MERGE ({a: row.x}) }", "column 'x'"),
        ("CREATE ({a: row.scroe})", "column 'scroe'.*Did you mean 'score'"),
        ("MATCH (n) CREATE (n)-[:R]->(m) SET n.a = row.x", "column 'x'"),
        ("MATCH (n) MERGE (n)-[:R]->(m) ON CREATE SET n.a = row.x", "column 'x'"),
        ("MERGE (n) ON CREATE SET n.a = row.x ON MATCH SET n.a = row.x", "column 'x'"),
        ("CREATE (n) WITH row MATCH (n) SET n.a = row.x", "column 'x'"),
        ("WITH row AS r MATCH (n) WITH *, 1 AS i SET n.a = r.x", "column 'x'"),
        ("SET n.a = [row IN [1] | row], n.b = row.x", "column 'x'"),
        ("FOREACH (i IN [1] | SET n.a = row.x)", "column 'x'"),
        ("SET n.a = coalesce(row.x, 1), n.b = row.x", "column 'x'"),
        ("SET n.a = coalesce(row.SCORE, n.a)", "column 'SCORE'.*Did you mean 'score'"),
        ("SET n.a = row.home.City", "No map in 'home' has the key 'City'.*Did you mean 'city'"),
        ("WITH row.home AS home SET n.a = home.zip", "the key 'zip'"),
        ("WITH collect(row) AS rows UNWIND rows AS r SET n.a = r.x", "column 'x'"),
        ("FOREACH (r IN [row] | SET n.a = r.x)", "column 'x'"),
    ],
)
def test_a_column_that_the_rows_lack_is_refused(statement, message):
    with pytest.raises(rayft.FrameError, match=message):
        check(statement)


@pytest.mark.parametrize(
    ("statement", "warnings"),
    [
        ("CREATE ({a: 'row.x', b: row.day.year, c: $row.x, d: row.home.city}) // row.y", 0),
        ("WITH {x: 1} AS row CREATE ({a: row.x})", 0),
        ("CREATE ({a: [row IN row.id | row.x]})", 0),
        ("CALL () { MATCH (row) SET row.a = row.x }", 0),
        ("CALL { MATCH (row) SET row.a = row.x }", 0),
        ("MATCH (n) WITH n UNWIND n.rows AS row SET n.a = row.x", 0),
        ("SET n.a = coalesce(row.home.zip, 0)", 0),
        ("CREATE (row.x", 0),
        ("CREATE (:A {id: row.id, a: row.x})-[:R {b: toUpper(row.y)}]->()", 2),
        ("MATCH (m) CREATE (n)-[r:R]->(m) SET n.a = row.x, r += row {.y}", 2),
        ("MERGE (n {id: row.id}) ON CREATE SET n.a = row.x", 1),
        ("SET n.a = coalesce(row.x, n.a), n.b = coalesce(row.line2, '')", 2),
        ("MATCH (n) WHERE row.x IS NOT NULL SET n.a = row.x, n.b = row.x.y", 1),
    ],
)
def test_other_variables_and_optional_columns_pass(statement, warnings):
    assert len(check(statement)) == warnings


@pytest.mark.parametrize(
    "statement",
    [
        "UNWIND row.items AS i SET n.a = i.age",
        "FOREACH (i IN row.items | SET n.a = i.age)",
        "SET n.a = [i IN row.items WHERE i IS NOT NULL | i.age]",
    ],
)
def test_the_maps_in_a_list_are_checked(statement):
    assert check(statement, [{"items": [{"Age": 1}, {"age": 1}]}, {"items": []}]) == []
    with pytest.raises(rayft.FrameError, match="No map in 'items' has the key 'age'"):
        check(statement, [{"items": [{"Age": 1}]}, {"items": None}])


@pytest.mark.parametrize("kind", [list, pd.DataFrame])
@pytest.mark.parametrize("key", ["Age", "age ", "\ufeffage"])
def test_a_row_that_spells_a_column_differently_is_refused(kind, key):
    with pytest.raises(rayft.FrameError, match=r"Row 1 has .* instead of 'age'"):
        check("SET n.age = row.age", kind([{"age": 1}, {key: 2}]))


@pytest.mark.parametrize(
    ("statement", "rows"),
    [
        ("SET n.age = row.age", [{"age": 1}, {"name": "a"}]),
        ("SET n.age = row.age", [{"Age": 3}, {"age": 1, "Age": 2}]),
        ("SET n.age = coalesce(row.age, row.Age)", [{"age": 1}, {"Age": 2}]),
        ("SET n.phone = row.phone", [{"phone": 1}, {"phone2": 2}]),
    ],
)
def test_sparse_rows_and_similar_columns_pass(statement, rows):
    assert check(statement, rows) == []


def test_counts_and_warnings(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(batch_writer, "BATCH_ROWS_MAX", 2)
    frame = [{"id": number, "score": 1} for number in range(5)]
    misspelled = "MATCH (n:Scored {id: row.id}) SET n.score = row.scroe"
    with rayft.open() as db:
        done = asyncio.run(db.awrite(frame, "CREATE (n:Scored) SET n = row"))
        assert done == rayft.WriteSummary(5, nodes_created=5, properties_set=10, labels_added=5)
        with pytest.raises(rayft.FrameError, match="Nothing was written"):
            db.write(frame, misspelled)
        assert db.query("MATCH (n) RETURN sum(n.score)").single()[0] == 5
        done = db.write(frame, "MATCH (n:Scored {id: row.id}) SET n.x = coalesce(row.x, 0)")
        assert done.warnings == ("The rows have no column 'x', so the statement reads null.",)
        done = db.write(frame, "MATCH (n:Scroed {id: row.id}) SET n.score = row.score")
        assert (done.rows, done.properties_set) == (5, 0)
        assert "no label `Scroed`" in done.warnings[0]
        assert caplog.text.count("no label `Scroed`") == 1
