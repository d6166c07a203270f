"""A later delivery of a table keeps the graph's types, keys and constraints, and its mapping."""

import random
import subprocess
import sys
from datetime import date, time, timedelta
from pathlib import Path

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from bolt_cluster import BoltCluster
from neo4j.spatial import CartesianPoint
from neo4j.time import Date

import rayft
from rayft.cli.transfer.import_command import import_files
from rayft.transfer.refresh import writer

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.fixture(scope="module")
def address():
    with BoltCluster(1) as cluster:
        cluster.leader()
        yield cluster.address()


@pytest.fixture
def db(address, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with rayft.connect(address) as handle:
        handle.query("CREATE OR REPLACE DATABASE neo4j")
        yield handle


def write(text, name="items.csv"):
    Path(name).write_text(text.replace(" ", "\n") + "\n")
    return name


def column(cells):
    return write("id;v " + " ".join(f"{n};{cell}" for n, cell in enumerate(cells.split(), 1)))


def values(db, expression="n.v", pattern="(n:Item)"):
    return [row[0] for row in db.query(f"MATCH {pattern} RETURN {expression} ORDER BY id(n)")]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("1.10 2.0-rc", "1.10 2.5", ["1.10", "2.5"]),
        ("01067 10115", "20095 10115", ["20095", "10115"]),
        ("1 2", "1 x5 007 2.5 3.0", [1, "x5", "007", 2.5, 3]),
        ("1 2", "1 12E3 1e999 1e+05", [1, "12E3", "1e999", 100000]),
        ("1,5 2", "1 2", [1.0, 2.0]),
        ("1,5 2", "1,5 open", [1.5, "open"]),
        ("true false", "true maybe", [True, "maybe"]),
        ("2024-01-31 2024-02-01", "2024-01-31 soon 2024", [Date(2024, 1, 31), "soon", 2024]),
        ("a b", "01/02/2024 NA", ["01/02/2024", "NA"]),
    ],
)
def test_a_refresh_keeps_the_types_of_the_graph(db, first, second, expected):
    db.import_files(column(first))
    db.refresh_files(column(second))
    assert repr(values(db)) == repr(expected)
    assert db.refresh_files("items.csv").unchanged == len(expected)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("cells", ['1 2 3 "7" "1.10"', '1 "x" "NA"', 'true false "yes"'])
def test_a_refresh_from_the_same_typed_file_changes_nothing(db, cells):
    rows = " ".join(f'{{"id":{n},"v":{cell}}}' for n, cell in enumerate(cells.split()))
    db.import_files(write(rows, "items.jsonl"))
    assert db.refresh_files("items.jsonl").changed == 0


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("first", "expected"), [("a b c", ["1.10", "2", "3"]), ("0,5 1,5 2,5", [1.1, 2.0, 3.0])]
)
def test_one_stray_integer_does_not_decide_the_type(db, first, expected):
    db.import_files(column(first))
    db.query("MATCH (n {id: 3}) SET n.v = 0")
    db.refresh_files(column("1.10 2 3"))
    assert repr(values(db)) == repr(expected)


def test_a_version_among_integers_keeps_its_digits(db):
    db.import_files(write("id,version 1,1"))
    db.import_files(write("id,version 2,1.10 3,2"))
    assert values(db, "n.version") == [1, "1.10", 2]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("key", ["id", "name"])
def test_another_unique_property_does_not_replace_the_key(db, key):
    db.query("CREATE INDEX FOR (n:Item) ON (n.id)")
    db.query("CREATE CONSTRAINT FOR (n:Item) REQUIRE n.mail IS UNIQUE")
    write("id,item 1,Ada 2,Bob 3,Bob", "sales.csv")
    db.import_files(write(f"{key},mail Ada,a Bob,b"), "sales.csv")
    done = db.refresh_files(write(f"{key},mail Ada,c Bob,b"), "sales.csv")
    assert (done.added, done.changed, done.removed) == (0, 1, 0)


def test_a_users_constraint_is_the_key_if_no_table_refers_to_the_name(db):
    db.query("CREATE CONSTRAINT FOR (n:Item) REQUIRE n.mail IS UNIQUE")
    write("id,amount 1,5 2,5", "sales.csv")
    db.import_files(write("name,mail Ada,a Bob,b"), "sales.csv")
    db.import_files(write("name,mail Eve,a Bob,b"), "sales.csv")
    assert values(db, "n.name") == ["Eve", "Bob"]


def test_a_second_import_and_a_type_constraint_keep_types(db):
    db.query("CREATE CONSTRAINT FOR (n:Item) REQUIRE n.v IS :: STRING")
    db.import_files(write("id,v,w 1,1.10,a"))
    db.import_files(write("id,v,w 2,1.20,1.30"))
    assert values(db, "[n.v, n.w]") == [["1.10", "a"], ["1.20", "1.30"]]


def test_an_id_that_does_not_fit_is_named_and_changes_no_other(db):
    write("id,item_id 7,1 8,2", "sales.csv")
    db.import_files(write("id,v 1,a 2,b"), "sales.csv")
    write("id,item_id 7,1 8,x5", "sales.csv")
    for _ in range(2):  # also when most ids in the graph are text
        done = db.refresh_files(write("id,v 1,a 2,b x5,c x6,d x7,e"), "sales.csv")
        assert values(db, "n.id") == [1, 2, "x5", "x6", "x7"]
        assert values(db, "n.id", "(:Sale)-->(n)") == [1, "x5"]
        assert "'x5' in line 4" in str(done)
    assert db.refresh_files("items.csv", column="id=id:string").changed == 2
    assert values(db, "n.id", "(:Sale)-->(n)") == ["1", "x5"]


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("stored", "given"),
    [([1, 2], ["1", "2"]), (["1", "2"], [1, 2]), ([date(2024, 1, 2), 7], ["2024-01-02", "7"])],
)
@pytest.mark.parametrize("key", [["id"], ["id", "part"]])
def test_a_refresh_leaves_the_keys_by_which_it_finds_rows(db, stored, given, key):
    db.query(
        "CREATE (h:Hub {id: 0}) WITH h UNWIND $ids AS id "
        "CREATE (h)-[:R {id: id, part: 1, v: 0}]->(h), (:Item {id: id, part: 1, v: 0})",
        {"ids": stored},
    )
    before = repr(values(db, "[n.id, n.part]"))
    frame = pd.DataFrame({"id": given, "part": "1" if key[1:] else 1, "v": [0, 5]})
    hub = ("Hub", {"id": "hub"})
    nodes = db.refresh_nodes(frame, "Item", key=key)
    links = db.refresh_relationships(frame.assign(hub="0"), "R", start=hub, end=hub, key=key)
    assert (nodes.changed, nodes.unchanged) == (links.changed, links.unchanged) == (1, 1)
    for pattern in ("(n:Item)", "()-[n:R]->()"):
        assert repr(values(db, "[n.id, n.part]", pattern)) == before
        assert values(db, "n.v", pattern) == [0, 5]


def test_a_refresh_from_a_typed_file_leaves_text_keys(db):
    db.query("CREATE (:Item {id: '1'}), (:Item {id: '2'})")
    pq.write_table(pa.table({"id": [1, 2], "v": [3, 4]}), "items.parquet")
    db.refresh_files("items.parquet")
    assert values(db, "[n.id, n.v]") == [["1", 3], ["2", 4]]


def test_edge_lists_keep_their_types(db):
    db.import_files(write("source,target,needs 1,2,>1", "edges.csv"))
    db.refresh_files(write("source,target,needs 1,2,1.10 3,x,2 y,4,3", "edges.csv"))
    found = values(db, "[a.id, b.id, n.needs]", "(a)-[n]->(b)")
    assert found == [[1, 2, "1.10"], [3, "x", "2"], ["y", 4, "3"]]


def test_an_interrupted_import_takes_no_types_from_its_own_rows(db, monkeypatch):
    rows = '{"source":1,"target":2,"v":1} {"source":2,"target":1,"v":"x"}'
    with monkeypatch.context() as patch:
        patch.setattr("rayft.transfer.importer.Importer.forget", lambda self: None)
        db.import_files(write(rows, "edges.jsonl"))
    assert "imported before" in str(db.import_files("edges.jsonl"))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("key", ["name", "name,town"])
def test_a_refresh_takes_its_key_from_a_constraint(db, key):
    db.query("CREATE CONSTRAINT FOR (n:Item) REQUIRE n.mail IS UNIQUE")
    db.import_files(write("v,name,town,mail 1,Ada,Ely,a 2,Bob,Rye,"), id=key)
    done = db.refresh_files(write("v,name,town,mail 3,Ada,Ely,b 4,Bob,Rye,"))
    assert (done.added, done.changed, done.removed) == (0, 2, 0)


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("first", "flags", "second", "expected"),
    [
        ("id;p;v 1;3,25;10 2;1.234,50;900", [], "id;p;v 1;3;10 2;1;2.000", [10, 2000]),
        ("id,d,v 1,31/01/2024,2024-01-01", [], "id,d,v 1,,01/02/2024", [date(2024, 2, 1)]),
        ("id,v 1,a", ["--null", "?"], "id,v 1,?", [None]),
        ("id,w,v 1,NULL,a", [], "id,w,v 1,b,NULL", [None]),
        ("id\tv 1\ta\\nb 2\t\\N", [], "id\tv 1\tc\\nd", ["c\nd"]),
    ],
)
def test_a_mapping_keeps_the_decisions_about_its_table(db, address, first, flags, second, expected):
    assert import_files([write(first), "--save-mapping", "m.yaml", "-a", address, *flags]) == 0
    write(second)
    db.refresh_files(mapping="m.yaml")
    assert values(db) == expected


def test_a_mapping_without_a_decimal_separator_does_not_guess_one(db):
    mapping = "tables: [{table: items, labels: [Item], columns: {p: %s, v: long}}]"
    Path("m.yaml").write_text(mapping % "long")
    with pytest.raises(rayft.FrameError, match="decimal: ','"):
        db.refresh_files(write("p;v 1;2.000"), mapping="m.yaml")
    Path("m.yaml").write_text(mapping % "{type: double, decimal: ','}")
    db.refresh_files("items.csv", mapping="m.yaml")
    assert values(db) == [2000]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("file", ["part-0", f"3_{'9f' * 16}_000000_000000"])
def test_mappings_tell_data_sets_of_one_name_apart(db, file):
    entries = []
    for label in "AB":
        Path(label, "data").mkdir(parents=True)
        pq.write_table(pa.table({"id": [label]}), path := f"{label}/data/{file}.parquet")
        entry = {"table": "data", "files": [path], "labels": [label], "columns": {"id": "string"}}
        entries.append(entry)
    Path("old.yaml").write_text(str({"tables": entries}))
    db.import_files(mapping="old.yaml")
    assert values(db, "labels(n)[0] + n.id", "(n)") == ["AA", "BB"]
    db.import_files(nodes={"A": "A/data", "B": "B/data"}, save_mapping="new.yaml")
    assert db.refresh_files(mapping="new.yaml").unchanged == 2


def test_a_mapping_names_a_data_set_and_not_its_parts(db, address):
    Path("items").mkdir()
    pq.write_table(pa.table({"id": [1, 2]}), "items/part-0.parquet")
    assert import_files(["items", "--save-mapping", "m.yaml", "-a", address]) == 0
    pq.write_table(pa.table({"id": [3]}), "items/part-1.parquet")
    assert db.refresh_files(mapping="m.yaml").added == 3


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("rule", "rows", "message"),
    [
        ("(n:Item) REQUIRE n.v IS UNIQUE", "1,1 2,2 3,1", "share v = 1"),
        ("(n:Item) REQUIRE n.v IS UNIQUE", "1,5 2,5", "share v = 5"),
        ("(n:Item) REQUIRE n.v IS NOT NULL", "1,1 2,", "must have v"),
        ("(n:Item) REQUIRE n.own IS NOT NULL", "1,1 2,2 3,3", "must have own"),
        ("(n:Item) REQUIRE n.v IS :: INTEGER", "1,1 2,x", "needs the type INTEGER"),
        ("(n:Other) REQUIRE (n.v, n.own) IS KEY", "1,2 2,2", "share v = 2, own = 0"),
    ],
)
def test_a_dry_run_finds_broken_constraints(db, address, capsys, rule, rows, message):
    db.import_files(write("id,v 1,1 2,2"))
    db.run_script(f"MATCH (n) SET n:Other, n.own = 0; CREATE CONSTRAINT FOR {rule}")
    assert message in str(db.refresh_files(write(f"id,v {rows}"), dry_run=True).problems)
    with pytest.raises(rayft.FrameError, match="Nothing was written"):
        db.refresh_files("items.csv")
    if "Item" in rule:
        assert import_files(["items.csv", "--id", "id", "--dry-run", "-a", address]) == 1
        assert message in capsys.readouterr().err
    assert values(db) == [1, 2]


def test_a_dry_run_finds_a_key_that_repeats_in_the_graph(db):
    db.query("CREATE (:Item {id: 1}), (:Item {id: 1})")
    assert "cannot be the key" in str(db.refresh_nodes([{"id": 1}], "Item", key="id", dry_run=True))


def test_a_trigger_may_supply_a_required_property(db):
    db.query("CREATE CONSTRAINT FOR (n:Item) REQUIRE n.v IS NOT NULL")
    db.query(
        "CREATE TRIGGER t ON () CREATE BEFORE COMMIT EXECUTE UNWIND createdVertices AS n SET n.v=1"
    )
    assert db.refresh_nodes([{"id": 1}], "Item", key="id").added == 1


@pytest.mark.slow
def test_unique_values_may_change_hands(db, monkeypatch):
    monkeypatch.setattr(writer, "BLOCK_ROWS", 1)
    db.run_script("""CREATE CONSTRAINT FOR (n:Item) REQUIRE n.v IS KEY;
        CREATE CONSTRAINT FOR (n:Item) REQUIRE n.w IS UNIQUE;
        CREATE CONSTRAINT FOR ()-[r:R]-() REQUIRE r.v IS UNIQUE""")
    rng, ends = random.Random(1), {"start": ("E", "id"), "end": ("E", "w")}
    for _ in range(8):
        rows = sorted(map(list, zip(*(rng.sample(range(6), 5) for _ in range(3)), strict=True)))
        frame = pd.DataFrame(rows, columns=["id", "v", "w"])
        db.refresh_nodes(frame, "Item", key="id")
        assert sorted(values(db, "[n.id, n.v, n.w]")) == rows
        db.refresh_relationships(frame.assign(w=0), "R", **ends, missing_nodes="create")
        assert sorted(values(db, "[a.id, n.v]", "(a)-[n]->()")) == [row[:2] for row in rows]


def test_a_missing_row_may_cost_only_the_label(db, address):
    db.query("CREATE CONSTRAINT FOR (n:Pilot) REQUIRE n.v IS UNIQUE")
    db.query("CREATE (:Pilot:Person {id: 1, v: 7})-[:KNOWS]->(:Person {id: 2})")
    options = {"key": "id", "keep_nodes": True, "max_removed": 1}
    done = db.refresh_nodes([{"id": 2, "v": 7}], ["Pilot", "Person"], **options)
    assert (done.added, done.changed, done.removed, done.detached) == (0, 1, 1, 0)
    assert values(db, "n:Pilot", "(n:Person)--()") == [False, True]
    flags = ["--refresh", "--keep-nodes", "--max-removed=1", "-a", address]
    assert import_files(["--nodes", "Pilot:Person=" + write("id,v 1,8"), *flags]) == 0
    assert values(db, "n:Pilot", "(n:Person)") == [True, False]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("marker", ["_delta_log/0.json", ".hoodie/x", "metadata/v1.metadata.json"])
def test_the_files_of_a_lake_are_never_read_without_its_metadata(db, marker):
    for name in (marker, "day=1/part-0.parquet"):
        Path("items", name).parent.mkdir(parents=True)
        pq.write_table(pa.table({"id": [1]}), Path("items", name))
    for path in (".", "items", "items/day=1", "items/day=1/part-0.parquet"):
        with pytest.raises(rayft.FrameError, match=r"Delta Lake|Hudi|Iceberg"):
            db.import_files(path)


@pytest.mark.slow
def test_parquet_of_ray_data(db, address):
    import numpy as np
    from ray.data.datasource import FilenameProvider
    from ray.data.extensions import ArrowTensorArray

    Path("items").mkdir()
    for task in range(2):
        tensor = ArrowTensorArray.from_numpy(np.array([[task, 0.5]], np.float32))
        table = pa.table(
            {"id": [task], "v": tensor, "s": pa.StructArray.from_arrays([tensor], "t")}
        )
        name = FilenameProvider("3").get_filename_for_task("9f" * 16, task)
        pq.write_table(table, f"items/{name}-0.parquet")
    db.import_files("items")
    assert values(db) == values(db, "n.`s.t`") == [[0, 0.5], [1, 0.5]]
    without_ray = f"import rayft; print(rayft.connect({address!r}).refresh_files('items'))"
    assert b"2 unchanged" in subprocess.check_output([sys.executable, "-c", without_ray])


@pytest.mark.sampled(1)
@pytest.mark.parametrize("key", [timedelta(1, 2.5), time(8, 30), CartesianPoint((1.0, 2.0))])
def test_values_of_any_type_are_keys(db, key):
    frame = pd.DataFrame({"k": [key], "other": [key]})
    db.import_nodes(frame, "Item", key="k")
    assert db.import_nodes(frame, "Item", key="k").matched == 1
    done = db.import_relationships(frame, "R", start=("Item", "k"), end=("Item", "other"))
    assert done.relationships_created == 1


@pytest.mark.parametrize("zone", [None, "UTC", "Europe/Berlin"])
def test_a_year_that_cannot_be_stored_is_named(db, zone):
    moments = pa.array([253402300800], pa.timestamp("s", zone))
    with pytest.raises(rayft.FrameError, match=r"column 'at'.*year 10000"):
        db.import_nodes(pa.table({"at": moments}), "Item")
    with pytest.raises(rayft.FrameError, match=r"column 'at'.*year 10000"):
        db.import_files(write("id:ID,at:datetime 1,+10000-01-01T00:00Z"))


def test_text_and_booleans_of_neptune(db):
    Path("items.csv").write_text('~id, v:String, n:Int\n1,"",""\n2, " a " , 1\n3, b , \n4, ,\n')
    db.import_files("items.csv", write(":ID,:LABEL,v:Bool 5,Item,true", "more.csv"))
    assert values(db) == ["", " a ", "b", None, True]
