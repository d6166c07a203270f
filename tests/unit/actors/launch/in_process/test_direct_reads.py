"""A small read in the caller's thread gives what Bolt gives, and an interrupt spoils nothing."""

import datetime
import itertools
import sys
import threading
from dataclasses import replace
from urllib.request import urlopen

import pytest

import rayft
from rayft.actors.database.execution import query_log
from rayft.actors.launch.in_process import direct_reads
from rayft.actors.launch.in_process.read_thread import ReadThread
from rayft.client.bolt_connection import BoltConnection
from rayft.graph.cypher.codegen import NEVER
from rayft.graph.engine import Engine

pytestmark = pytest.mark.extended(needs="whole servers")

LOOKUP = "MATCH (p:Person {id: $id}) RETURN p.name"
FRIENDS = "MATCH (p:Person {id: $id})-[k:KNOWS]->(f) RETURN p, k, f, f.name"
FILL = """
UNWIND range(0, 99) AS i
CREATE (p:Person {id: i, name: 'Person ' + i, born: date('2000-01-01'), tags: ['a', 'b']})
CREATE (p)-[:KNOWS {since: i}]->(:Friend {name: 'Friend ' + i})
"""


def fill(db):
    db.query("CREATE CONSTRAINT FOR (p:Person) REQUIRE p.id IS UNIQUE")
    db.query(FILL)


def warm(db, text, **values):
    for _ in range(12):
        db.query(text, values).consume()


@pytest.fixture(scope="module")
def db():
    with rayft.open() as handle:
        fill(handle)
        yield handle


@pytest.fixture
def sent(monkeypatch):
    """The statements that have gone over Bolt."""
    texts, run = [], BoltConnection.run
    monkeypatch.setattr(BoltConnection, "run", lambda *a: (texts.append(a[1]), run(*a)))
    return texts


@pytest.mark.parametrize(
    ("text", "value"),
    [
        (LOOKUP, 7),
        (LOOKUP, -1),
        (FRIENDS, 7),
        ("MATCH p = (:Person {id: $id})-->() RETURN p", 7),
        ("MATCH (p:Person) WHERE p.id >= $id RETURN p.tags, p.born ORDER BY p.id LIMIT 3", 7),
        ("RETURN $id AS value", {"at": datetime.datetime(2020, 1, 1), "of": (1, b"x", None)}),
    ],
)
def test_both_ways_give_the_same(db, sent, text, value):
    def answer(**options):
        result = db.query(text, id=value, **options)
        return result.keys(), repr(result.all()), {**result.summary, "t_last": 0}

    warm(db, text, id=value)
    sent.clear()
    direct = answer()
    assert not sent
    assert direct == answer(max_staleness=0) and sent


def test_it_sees_each_acknowledged_write_and_only_those(db, sent):
    warm(db, LOOKUP, id=1)
    with rayft.connect(db.serve()) as other:
        for number in range(20):
            other.query("MATCH (p:Person {id: 1}) SET p.name = $name", name=number)
            sent.clear()
            assert db.query(LOOKUP, id=1).single()[0] == number
            assert db.bookmark == other.bookmark and not sent
    tx = db.transaction()
    tx.query("MATCH (p:Person {id: 1}) SET p.name = 'own'")
    assert tx.query(LOOKUP, id=1).single()[0] == "own"
    tx.rollback()
    assert db.query(LOOKUP, id=1).single()[0] == 19


@pytest.mark.filterwarnings("ignore:.*nme")
def test_errors_warnings_and_limits_are_those_of_a_server(db):
    unknown = "MATCH (p:Person {id: $id}) RETURN p.nme"
    size = "UNWIND range(1, $id) AS x RETURN sum(100 / (x - 3))"
    warm(db, unknown, id=1)
    assert db.query(unknown, id=1).summary["notifications"]
    warm(db, LOOKUP, id=1)
    warm(db, size, id=2)
    for call, words in [
        (lambda: db.query(LOOKUP), "id"),
        (lambda: db.query(LOOKUP, id=object()), "cannot be sent"),
        (lambda: db.query(LOOKUP, id=1, read="soon"), "must be one of"),
        (lambda: db.query(size, id=3), "zero"),
    ]:
        with pytest.raises(rayft.RayftError, match=words):
            call()


def test_it_follows_the_life_of_its_database_and_is_counted():
    with rayft.open() as db:
        db.query("CREATE DATABASE sales")
        fill(sales := db.use("sales"))
        warm(sales, LOOKUP, id=1)
        warm(sales, LOOKUP, id=1)
        totals = db.query("SHOW QUERY STATISTICS YIELD query, calls").data()
        assert {"query": LOOKUP, "calls": 24} in totals
        db.bookmark += 1_000
        with pytest.raises(rayft.QueryError):
            sales.query(LOOKUP, id=1, read="bookmark", timeout=0.01)
        db.bookmark -= 1_000
        db.query("STOP DATABASE sales")
        with pytest.raises(rayft.QueryError, match="stopped"):
            sales.query(LOOKUP, id=1)
    with pytest.raises(rayft.RayftError, match="closed"):
        sales.query(LOOKUP, id=1)


@pytest.fixture
def operators(monkeypatch, tmp_path):
    """A database without generated code, in which no read counts as long, whatever the load."""
    monkeypatch.setattr(Engine, "code_generation", NEVER)
    monkeypatch.setattr(direct_reads, "_SHORT_SECONDS_MAX", 60)
    monkeypatch.setattr(direct_reads, "_TIMEOUT_SHARE_MAX", 1)
    with rayft.open(import_directory=tmp_path) as handle:
        executor = handle._pool.own_server().server.assembly.executor
        executor.settings = replace(executor.settings, slow_seconds=60)
        fill(handle)
        yield handle


def test_a_short_read_with_operators_needs_no_bolt_unless_it_is_unusual(operators, sent, tmp_path):
    def answer(text, value):
        sent.clear()
        result = operators.query(text, id=value)
        return repr(result.all()), {**result.summary, "t_last": 0, "bookmark": ""}

    assert answer(FRIENDS, 7) == answer(FRIENDS, 7) and not sent
    operators.query("MATCH (p:Person {id: 7}) SET p.name = 'changed'")
    assert "changed" in answer(FRIENDS, 7)[0] and not sent

    rows = "UNWIND range(1, $id) AS x RETURN x"
    warm(operators, rows, id=1)
    assert "300" in answer(rows, 300)[0] and sent
    assert answer(rows, 1) and sent  # a declined statement is not tried again at once
    operators.query("RESET QUERY STATISTICS")
    assert answer(rows, 1) == answer(rows, 1) and not sent

    warm(operators, "RETURN 1 / $id", id=1)
    with pytest.raises(rayft.QueryError, match="zero"):
        answer("RETURN 1 / $id", 0)

    (tmp_path / "a.csv").write_text("1\n")
    load = "LOAD CSV FROM $id AS row RETURN row"
    assert answer(load, "file:///a.csv") == answer(load, "file:///a.csv") and sent


def test_a_short_read_that_becomes_longer_gets_index_advice(operators, sent, monkeypatch):
    scan = "MATCH (p:Person {name: $name}) RETURN p.id"
    operators.query("UNWIND range(100, 2000) AS i CREATE (:Person {id: i, name: 'Person ' + i})")
    for seconds in (60, 0):
        monkeypatch.setattr(query_log, "_EXAMINED_SECONDS", seconds)
        sent.clear()
        warm(operators, scan, name="Person 1")
    assert not sent
    totals = operators.query("SHOW QUERY STATISTICS YIELD query, advice")
    assert "CREATE INDEX" in {row[0]: row[1] for row in totals}[scan]


def test_an_abandoned_task_does_not_answer_the_next_caller():
    thread, release = ReadThread(), threading.Event()
    assert thread.call(release.wait, 0) is None
    release.set()
    assert thread.call(lambda: "own", 60) == "own" and thread.is_free
    thread.stop()


def is_interrupted(read, point):
    """Raise an interrupt at one of the calls and returns at which Python runs signal handlers."""
    points = itertools.count()

    def interrupt(frame, event, _):
        is_below = "/graph/" in frame.f_code.co_filename or "/storage/" in frame.f_code.co_filename
        is_generator = frame.f_code.co_flags & 0x20  # it may be resumed by its finalizer
        is_point = event in ("call", "c_return") and is_below and not is_generator
        if is_point and next(points) == point:
            raise KeyboardInterrupt

    sys.setprofile(interrupt)
    try:
        read()
    except KeyboardInterrupt:
        return True
    finally:
        sys.setprofile(None)
    return False


@pytest.mark.slow
@pytest.mark.parametrize("step", [23, pytest.param(1, marks=pytest.mark.slow)])
def test_an_interrupt_anywhere_in_a_first_read_of_the_files_spoils_nothing(tmp_path, sent, step):
    with rayft.open(tmp_path) as db:
        fill(db)
        expected = repr(db.query(FRIENDS, id=7).all())
        db.query("ERASE DELETED DATA")  # it takes a checkpoint
    for point in itertools.count(0, step):
        with rayft.open(tmp_path, read_only=True) as db:
            warm(db, FRIENDS, id=None)  # which reads no entity
            sent.clear()
            interrupted = is_interrupted(lambda db=db: db.query(FRIENDS, id=7), point)
            assert repr(db.query(FRIENDS, id=7).all()) == expected and not sent
            assert db.query("MATCH (p)-[k]->(f) RETURN count(DISTINCT f.name)").single()[0] == 100
        if not interrupted:
            break
    assert point > 100


def test_the_request_metrics_count_a_direct_read(db, sent):
    def runs():
        series = b'rayft_bolt_request_seconds_count{outcome="Success",request="Run"}'
        with urlopen(db.serve().replace("bolt", "http") + "/metrics") as page:
            return next(float(line.split()[1]) for line in page if line.startswith(series))

    warm(db, LOOKUP, id=7)
    before = runs()
    sent.clear()
    db.query(LOOKUP, id=7).consume()
    assert not sent and runs() == before + 1


@pytest.mark.parametrize(
    "search",
    [
        "CALL db.index.vector.queryNodes('near', 2, $v) YIELD node RETURN node.id",
        "MATCH (p:Person) SEARCH p IN (VECTOR INDEX near FOR $v LIMIT 2) RETURN p.id",
    ],
)
def test_a_vector_search_needs_no_bolt_and_follows_its_index(operators, sent, search):
    def found(vector):
        sent.clear()
        return [row[0] for row in operators.query(search, v=vector)]

    operators.query("MATCH (p:Person) SET p.v = [1.0, p.id]")
    operators.query("CREATE VECTOR INDEX near FOR (p:Person) ON p.v")
    assert found([1, 0]) == found([1, 0]) == [0, 1] and not sent
    operators.query("MATCH (p:Person {id: 0}) DETACH DELETE p")
    assert found([1, 0]) == [1, 2] and not sent
    operators.query("DROP INDEX near")
    with pytest.raises(rayft.QueryError, match="near"):
        found([1, 0])


def test_a_vector_search_leaves_the_repair_of_its_index_to_bolt(operators, sent):
    search = "CALL db.index.vector.queryNodes('near', 1, [1, 7]) YIELD node RETURN node.id"
    operators.query("MATCH (p:Person) SET p.v = [1.0, p.id]")
    operators.query("CREATE VECTOR INDEX near FOR (p:Person) ON p.v")
    warm(operators, search)
    databases = operators._pool.own_server().server.assembly.executor.databases
    root = databases.named(direct_reads.DEFAULT_DATABASE).leader_view.root
    sent.clear()
    assert operators.query(search).single()[0] == 7 and not sent
    for part in root.search_segments(root.schema.indexes["near"]):
        part.segment.is_damaged = True
    assert operators.query(search).single()[0] == 7 and sent


def test_other_procedures_go_over_bolt(operators, sent):
    warm(operators, "CALL db.labels()")
    assert sent.count("CALL db.labels()") == 12
