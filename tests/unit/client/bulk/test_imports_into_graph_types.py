"""Imports and refreshes take types and labels from a graph type, and respect a closed schema."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pandas as pd
import pytest

import rayft
from rayft.transfer.files import name_of

pytestmark = pytest.mark.extended(needs="whole servers")

DECLARE = """ALTER CURRENT GRAPH TYPE SET {
  (:Package => :Item {id :: STRING IS KEY, size :: FLOAT, stars :: INT, day :: DATE,
    tags :: LIST<STRING>}),
  (:Team => :Item {id :: STRING}),
  (:Package)-[:HAS_TEAM =>]->(:Team)
}"""
TYPES = """MATCH (p:Package:Item {id: '1'})
RETURN [v IN [p.size, p.stars, p.day] | split(valueType(v), ' ')[0]]"""
PACKAGES = {"id": [1, 2], "size": [3, 4], "stars": [5, None], "day": ["2024-01-02", None]}


@pytest.fixture
def db(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with rayft.open() as db:
        db.run_script(f"{DECLARE}; ALTER DATABASE neo4j SET OPTION closedSchema true")
        yield db


@pytest.mark.sampled(1)
@pytest.mark.parametrize("form", ["csv", "parquet", "frame"])
def test_columns_get_the_declared_types(db, form):
    frame = pd.DataFrame(PACKAGES)
    if form == "frame":
        db.import_nodes(frame, "Package", key="id")
    else:
        getattr(frame, f"to_{form}")(f"packages.{form}", index=False)
        db.import_files(f"packages.{form}")
    assert db.query(TYPES).single()[0] == ["FLOAT", "INTEGER", "DATE"]


def import_values(db, form, declared, cells):
    db.query(f"ALTER CURRENT GRAPH TYPE ADD {{(:Tool => {{id :: INT, v :: {declared}}})}}")
    frame = pd.DataFrame({"id": range(len(cells)), "v": cells})
    if form == "frame":
        db.import_nodes(frame, "Tool", key="id")
    else:
        options = {"orient": "records"} if form == "json" else {"index": False}
        getattr(frame, f"to_{form}")(f"tools.{form}", **options)
        db.import_files(f"tools.{form}")
    return [row[0] for row in db.query("MATCH (t:Tool) RETURN t.v ORDER BY t.id")]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("form", ["frame", "parquet", "json"])
@pytest.mark.parametrize(
    ("declared", "cells", "stored"),
    [
        ("STRING", [1, None, 123456789012], ["1", None, "123456789012"]),
        ("FLOAT", [1, 2**60], [1.0, 2.0**60]),
        ("LIST<FLOAT>", [[1, 2], [], None], [[1.0, 2.0], [], None]),
        ("LIST<INT>", [[1.0] * 64], [[1] * 64]),
        ("LIST<STRING>", [[1, 2.5]], [["1", "2.5"]]),
    ],
)
def test_numbers_are_converted_without_loss(db, form, declared, cells, stored):
    assert repr(import_values(db, form, declared, cells)) == repr(stored)


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    ("form", "declared", "cells"),
    [
        *((form, "FLOAT", [2**53 + 1]) for form in ("frame", "parquet", "json", "csv")),
        ("frame", "FLOAT", ["0.5", str(-(2**53) - 1)]),
        ("frame", "LIST<FLOAT>", [[0.5, 2**53 + 1]]),
        ("csv", "LIST<FLOAT>", [f"1;{2**53 + 1}"]),
        ("frame", "STRING", [2**53 + 1, None]),
        ("frame", "INT", [2**53 + 1, None]),
    ],
)
def test_an_integer_is_not_rounded(db, form, declared, cells):
    with pytest.raises(rayft.FrameError, match=r"would round|rounded integer"):
        import_values(db, form, declared, cells)
    assert not db.query("MATCH (t:Tool) WHERE t.v <> 0.5 RETURN t").all()


def test_a_text_column_that_is_mapped_as_integers_finds_string_keys(db):
    Path("teams.csv").write_text("id\n7\n8\n")
    Path("packages.csv").write_text("id,team_id\n1.0,7.0\n2.0,\n3.0,8.0\n")
    db.import_files("teams.csv", "packages.csv", column="team_id=team_id:long")
    linked = db.query("MATCH (p)-->(t) RETURN p.id, t.id ORDER BY p.id")
    assert list(map(list, linked)) == [["1.0", "7"], ["3.0", "8"]]


def test_foreign_keys_follow_their_keys_and_a_refresh_keeps_other_nodes(db):
    with closing(sqlite3.connect("tracker.db")) as source:
        source.executescript("""
            CREATE TABLE teams (id int PRIMARY KEY);
            CREATE TABLE packages (id int PRIMARY KEY, tags text, team int REFERENCES teams);
            INSERT INTO teams VALUES (7), (8); INSERT INTO packages VALUES (1, 'a;b', 7)""")
        db.query("CREATE (:Item)")
        db.import_files("tracker.db")
        source.executescript("UPDATE packages SET team = 8")
    db.refresh_files("tracker.db", max_removed=1)
    linked = db.query("MATCH (p)-->(t) RETURN p.tags, t.id, COUNT { (:Item) }")
    assert list(linked.single()) == [["a", "b"], "8", 4]


def test_a_refresh_adopts_nodes_only_by_labels_that_the_user_names(db):
    db.query("CREATE (:Team:Item {id: '7'}), (:Team:Item {id: '8'})")
    db.refresh_nodes(pd.DataFrame({"id": [7]}), "Package", key="id", keep_nodes=True)
    assert not db.query("MATCH (n:Team:Package) RETURN n").all()
    db.refresh_nodes(pd.DataFrame({"id": [7, 8]}), ["Package", "Item"], key="id", keep_nodes=True)
    assert db.query("MATCH (n {id: '8'}) RETURN collect(n:Package)").single()[0] == [True]


def test_a_refresh_does_not_remove_a_label_that_another_table_implies(db):
    db.query("ALTER CURRENT GRAPH TYPE ADD {(:Tool => {id :: STRING})}")
    db.query("CREATE (:Tool:Item {id: 'saw'})")
    Path("tools.csv").write_text("id\nsaw\n")
    Path("teams.csv").write_text("id\nred\n")
    db.refresh_files("tools.csv", "teams.csv", max_removed=1)
    assert db.query("MATCH (n:Item) RETURN count(n)").single()[0] == 2


def test_an_import_resumes_after_the_graph_type_has_changed(db):
    Path("teams.csv").write_text("id\nred\n")
    Path("more.cypher").write_text("CREATE (:Owner);\n")
    with pytest.raises(Exception, match="does not declare"):
        db.import_files("teams.csv", "more.cypher")
    db.query("MATCH (t:Team) RETURN t").single()
    db.run_script("""ALTER CURRENT GRAPH TYPE OPEN; MATCH (t:Team) SET t:Owner;
        ALTER CURRENT GRAPH TYPE ALTER {(:Team => :Item&Owner {id :: STRING})}""")
    db.import_files("teams.csv", "more.cypher")
    assert db.query("MATCH (n) RETURN count(n)").single()[0] == 2


def test_created_ends_get_implied_labels_and_a_reversed_mapping_is_refused(db):
    frame = pd.DataFrame({"p": [1], "t": [7]})
    package, team = ("Package", {"id": "p"}), ("Team", {"id": "t"})
    with pytest.raises(ValueError, match="must lead from :Package to :Team"):
        db.import_relationships(frame, "HAS_TEAM", start=team, end=package, missing_nodes="create")
    for missing in ("create", "raise"):
        db.import_relationships(frame, "HAS_TEAM", start=package, end=team, missing_nodes=missing)
    assert db.query("MATCH (:Item)-->(t:Item) RETURN t.id").single()[0] == "7"


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("name", "column", "meant"), [("pakages", "size", "Package"), ("packages", "szie", "size")]
)
def test_an_undeclared_name_stops_an_import_before_it_writes(db, name, column, meant):
    Path(f"{name}.csv").write_text(f"id,{column}\n1,2\n")
    declared = db.query("SHOW CURRENT GRAPH TYPE").data()
    for method in (db.import_files, db.refresh_files):
        with pytest.raises(ValueError, match=f"Did you mean '{meant}'"):
            method(f"{name}.csv")
    assert db.query("SHOW CURRENT GRAPH TYPE").data() == declared
    assert not db.query("MATCH (n) RETURN n").all()


def test_drop_graph_removes_a_closed_schema(db):
    db.run_script("CREATE (:Item); DROP GRAPH; CREATE (:Other)")
    assert db.schema().graph_type == "{\n  (:`Other` => {})\n}"


def test_a_change_in_the_middle_of_a_file_makes_another_import(tmp_path):
    names = set()
    for middle in (b"1", b"2"):
        (path := tmp_path / "rows.csv").write_bytes(bytes(2**20) + middle + bytes(2**20))
        names.add(name_of([path], ""))
    assert len(names) == 2
