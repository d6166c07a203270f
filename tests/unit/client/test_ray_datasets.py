"""What tasks of Ray Data do, without Ray's cluster, on real servers in one process.

Several read one state of the graph, each a part; and each row is written once, though a task runs
again.
"""

import pickle
import sys
from collections.abc import Iterator
from itertools import chain
from types import SimpleNamespace
from typing import Any

import pyarrow as pa
import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.actors.base import formats
from rayft.client.query_runner import QueryOptions
from rayft.client.transaction_session import TransactionSession
from rayft.transfer.progress import unfinished_loads

pytestmark = pytest.mark.extended(needs="whole servers")

NODES, PARTS = 2_000, 4


@pytest.fixture(scope="module")
def cluster() -> Iterator[BoltCluster]:
    with BoltCluster() as running:
        running.leader()
        yield running


@pytest.fixture(scope="module")
def db(cluster: BoltCluster) -> Iterator[rayft.Database]:
    with rayft.connect(f"neo4j://{cluster.address()}") as handle:
        handle.query(
            f"UNWIND range(1, {NODES}) AS x CREATE (a:A {{x: x}}) "
            "FOREACH (_ IN CASE WHEN x % 4 = 0 THEN [1] ELSE [] END | CREATE (a)-[:R]->(:B {x: x}))"
        )
        yield handle


def parts(db: rayft.Database, query: str) -> list[list[Any]]:
    """The rows of each part, while others write."""
    session = TransactionSession(db._runner, QueryOptions(read=True, snapshot=True))
    found = []
    for number in range(PARTS):
        db.query("CREATE (:A {x: -1})-[:R]->(:B {x: -1})")
        options = QueryOptions(read=True, part=(session.snapshot, number, PARTS))
        found.append([record[0] for record in db._runner.run(query, {"least": 2}, options)])
    session.end(commit=False)
    db.query("MATCH (n {x: -1}) DETACH DELETE n")
    return found


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    ("query", "divided"),
    [
        ("MATCH (a:A) RETURN a.x", True),
        ("MATCH (a:A) WHERE a.x >= $least RETURN a.x + 1 AS y", True),
        ("MATCH (a:A {x: 8}) RETURN a.x", True),
        ("MATCH (a:A)-[:R]->(b:B) RETURN b.x", True),
        ("MATCH ()-[r:R]->() RETURN id(r)", True),
        ("MATCH (a:A) OPTIONAL MATCH (a)-->(b) UNWIND [1, 2] AS y RETURN b.x", True),
        ("MATCH (a:A) RETURN count(a)", False),
        ("MATCH (a:A) RETURN DISTINCT a.x % 7", False),
        ("MATCH (a:A) RETURN a.x ORDER BY a.x DESC LIMIT 10", False),
        ("MATCH (a:A {x: 1}), (b:B) RETURN b.x", True),
        ("UNWIND range(1, 5) AS x RETURN x", False),
        ("CALL db.labels() YIELD label RETURN label", False),
    ],
)
def test_the_parts_have_each_row_once(db: rayft.Database, query: str, divided: bool) -> None:
    whole = [record[0] for record in db.query(query, least=2)]
    found = parts(db, query)
    assert sorted(chain.from_iterable(found), key=repr) == sorted(whole, key=repr)
    if not divided:
        assert found[0] == whole


def test_most_plans_are_divided(db: rayft.Database) -> None:
    assert min(map(len, parts(db, "MATCH (a:A)-[:R]->(b:B) RETURN b.x"))) > 0


def test_the_leader_is_left_in_peace(cluster: BoltCluster, db: rayft.Database) -> None:
    for _ in range(3):
        session = TransactionSession(db._runner, QueryOptions(read=True, snapshot=True))
        assert int(session.snapshot.split("/")[0]) != cluster.leader()
        session.end(commit=False)


def test_a_state_that_is_gone(db: rayft.Database) -> None:
    session = TransactionSession(db._runner, QueryOptions(read=True, snapshot=True))
    session.end(commit=False)
    gone = QueryOptions(read=True, part=(session.snapshot, 0, 2))
    with pytest.raises(rayft.QueryError, match="no longer kept"):
        db._runner.run("MATCH (a:A) RETURN a.x", {}, gone)


@pytest.mark.parametrize(
    ("query", "part", "message"),
    [
        ("CREATE ()", None, "Writing in read access mode"),
        ("SHOW SERVERS", None, "Only a query that reads"),
        ("RETURN 1", ("1/2/3", 2, 2), "must be"),
        ("RETURN 1", ("somewhere", 0, 2), "must be"),
        ("RETURN 1", ("9/2/3", 0, 2), "was lost"),
    ],
)
def test_what_cannot_be_read_in_parts(
    db: rayft.Database, query: str, part: tuple[str, int, int] | None, message: str
) -> None:
    session = TransactionSession(db._runner, QueryOptions(read=True, snapshot=True))
    with pytest.raises(rayft.QueryError, match=message):
        options = QueryOptions(read=True, part=part or (session.snapshot, 0, 2))
        db._runner.run(query, {}, options)
    session.end(commit=False)


@pytest.fixture(params=["upgraded", "with older servers"])
def is_upgraded(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> bool:
    if request.param != "upgraded":
        monkeypatch.setattr(formats, "SOURCE_RECORDS", formats.NEWEST + 1)
    return bool(request.param == "upgraded")


@pytest.mark.sampled(1)
def test_a_write_task_that_runs_again_doubles_nothing(
    db: rayft.Database, monkeypatch: pytest.MonkeyPatch, is_upgraded: bool
) -> None:
    from rayft.client.bulk import batch_writer
    from rayft.handle import ray_datasets

    monkeypatch.setattr(batch_writer, "BATCH_ROWS_MAX", 10)
    blocks = [pa.table({"x": range(start, start + 25)}) for start in (0, 25)]
    text = "CREATE (:Written {x: row.x, by: $name})"
    sink = ray_datasets.StatementDatasink(db, text, {"name": "Ada"})

    def cut_off() -> Iterator[pa.Table]:
        yield blocks[0]
        raise ConnectionError("the worker died")

    with pytest.raises(ConnectionError):
        sink.write(cut_off(), SimpleNamespace(task_idx=3))
    assert db.query("MATCH (w:Written) RETURN count(w)").single()[0] == 25
    listed = [row["progress"] for row in db.query("SHOW SOURCES")]
    nodes = db.query("MATCH (n:RayftImport|RayftWrite) RETURN count(n)").single()[0]
    assert (listed, nodes) == ((["3 batches"], 0) if is_upgraded else ([], 1))
    tallies = [sink.write(blocks, SimpleNamespace(task_idx=task)) for task in (3, 3, 4)]
    rows = db.query("MATCH (w:Written {by: 'Ada'}) RETURN w.x AS x, count(*) AS times ORDER BY x")
    assert [(row["x"], row["times"]) for row in rows] == [(x, 2) for x in range(50)]
    sink.on_write_complete(SimpleNamespace(write_returns=tallies[::2]))
    assert sink.tally.finish() == rayft.WriteSummary(100, 75, 0, 0, 0, 150, 75)
    assert db.query("MATCH (w:RayftImport) RETURN count(w)").single()[0] == 0
    assert not db.query("SHOW SOURCES").all()
    db.query("MATCH (w:Written) DELETE w")


def test_a_block_is_refused_if_the_dataset_may_lack_a_column(db: rayft.Database) -> None:
    from rayft.handle import ray_datasets

    text = "MERGE (n:Sparse {x: row.x}) SET n.y = row.y"
    blocks = [pa.table({"x": [1]})]
    task = SimpleNamespace(task_idx=0)
    with pytest.raises(rayft.FrameError, match="no column 'y'"):
        ray_datasets.StatementDatasink(db, text, {}).write(blocks, task)
    sink = ray_datasets.StatementDatasink(db, text, {}, ["x", "y"])
    sink.on_write_complete(SimpleNamespace(write_returns=[sink.write(blocks, task)]))
    assert db.query("MATCH (n:Sparse) RETURN count(n)").single()[0] == 1


def test_a_batch_that_comes_late_does_nothing(db: rayft.Database, is_upgraded: bool) -> None:
    """Even if the servers have forgotten its transaction id."""
    from rayft.handle import ray_datasets

    sink = ray_datasets.StatementDatasink(db, "CREATE (:Late {x: row.x})", {})
    sink.write([pa.table({"x": [1]})], SimpleNamespace(task_idx=0))
    progress = unfinished_loads(db)[f"{sink._name}/0"]
    db.query(*sink._batch_statement(progress, 0, [{"x": 1}]))
    assert db.query("MATCH (n:Late) DELETE n RETURN count(n)").single()[0] == 1
    sink.on_write_failed(ConnectionError())


def test_servers_of_the_version_before_answer_the_first_task(db: rayft.Database) -> None:
    """They give the state no name. So one task reads all, and from one state, too."""
    from rayft.handle import ray_datasets

    query = "MATCH (a:A) RETURN a.x AS x", {}
    plan = ray_datasets.ReadPlan("")
    first, second = (ray_datasets._Part(db, query, plan, (number, 2)) for number in (0, 1))
    assert sum(table.num_rows for table in first()) == NODES
    assert list(second()) == []


def test_all_blocks_have_one_schema(db: rayft.Database, monkeypatch: pytest.MonkeyPatch) -> None:
    from rayft.handle import ray_datasets

    monkeypatch.setattr(ray_datasets, "BLOCK_ROWS", 100)
    query = (
        "MATCH (a:A) WHERE a.x > $least RETURN a.x AS x, "
        "CASE a.x WHEN $last THEN 19.99 ELSE 19 END AS price, "
        "CASE a.x WHEN $last THEN {b: 'new'} ELSE {a: 1} END AS map, "
        "CASE a.x WHEN $last THEN 'text' END AS rare"
    )
    for least in (0, NODES - 2):  # the second leaves parts without rows
        values = {"least": least, "last": NODES}
        source = ray_datasets.QueryDatasource(db, query, values, None)
        blocks = [block for task in source.get_read_tasks(PARTS) for block in task()]
        assert len(blocks) >= PARTS
        assert pa.concat_tables(blocks).sort_by("x") == db.query(query, values).to_arrow()


def test_a_wrong_query_fails_in_the_task(db: rayft.Database) -> None:
    from rayft.handle import ray_datasets

    source = ray_datasets.QueryDatasource(db, "RETURN (", {}, None)
    task = pickle.loads(pickle.dumps(source.get_read_tasks(1)[0].read_fn))
    with pytest.raises(rayft.QueryError, match="expected an expression"):
        list(task())


def test_without_ray_data_the_remedy_is_said(
    db: rayft.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "ray.data", None)
    monkeypatch.delitem(sys.modules, "rayft.handle.ray_datasets", raising=False)
    monkeypatch.setattr("rayft.handle.database.ray_datasets.__dict__", {})
    dataset = SimpleNamespace(write_datasink=None)
    for work in (lambda: db.read("RETURN 1 AS x"), lambda: db.write(dataset, "CREATE ()")):
        with pytest.raises(rayft.MissingPackageError, match=r"pip install 'ray\[data\]'"):
            work()
