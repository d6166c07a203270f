"""``timeout`` ends the caller's wait, and only a write can have an unknown outcome.

The gateways here stay silent until the test ends, so a call that outlasts its deadline hangs.
"""

import asyncio
import socket
import sys
import threading
from contextlib import ExitStack, suppress
from datetime import timedelta

import pytest
from test_sharing_a_handle import create, names

import rayft
from rayft.bolt import status as codes
from rayft.client import asynchronous, bolt_connection, connection_pool, query_runner
from rayft.client.bolt_connection import BoltConnection, ConnectionLost, Endpoint
from rayft.client.connection_pool import ConnectionPool
from rayft.client.discovery import Fixed
from rayft.client.query_runner import QueryRunner
from rayft.client.statement_kinds import READING_PROCEDURES, cannot_write
from rayft.graph.library.procedures.load_csv import NO_FILES
from rayft.graph.registry.procedures import procedure_library

pytestmark = pytest.mark.extended(needs="whole servers")

FOREVER = 1e6


class Gateway:
    """A proxy that can act as a suspended process: it accepts bytes, and passes none on."""

    def __init__(self, port, stack):
        self._port = port
        self._listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        stack.callback(self._listener.shutdown, socket.SHUT_RDWR)
        self.endpoint = Endpoint(*self._listener.getsockname())
        self.is_suspended = False
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with suppress(OSError):
            while client := self._listener.accept()[0]:
                server = socket.create_connection(("127.0.0.1", self._port))
                for ends in ((client, server), (server, client)):
                    threading.Thread(target=self._pass_on, args=ends, daemon=True).start()

    def _pass_on(self, source, target):
        with source, suppress(OSError):
            while data := source.recv(1 << 16):
                if not self.is_suspended:
                    target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)


@pytest.fixture(scope="module")
def opened():
    with rayft.open() as handle:
        yield handle


@pytest.fixture
def gateways(opened):
    opened.query("MATCH (n) DETACH DELETE n")
    with ExitStack() as stack:
        yield [Gateway(int(opened.serve().rpartition(":")[2]), stack) for _ in range(3)]


@pytest.fixture
def db(gateways, monkeypatch):
    monkeypatch.setattr(ConnectionPool, "connect_seconds_max", FOREVER)
    monkeypatch.setattr(connection_pool, "CONNECT_SECONDS_MAX", FOREVER)
    monkeypatch.setattr(query_runner, "RECONNECT_SECONDS_MAX", FOREVER)
    monkeypatch.setattr(bolt_connection, "GRACE_SECONDS", 0.05)
    monkeypatch.setattr(asynchronous, "CALLS_MAX", 1)
    pool = ConnectionPool(Fixed(tuple(one.endpoint for one in gateways)))
    with rayft.Database._made(pool) as handle:
        handle.query("RETURN 1")
        yield handle


def suspend(gateways):
    for gateway in gateways:
        gateway.is_suspended = True


def blocking(on, text, **options):
    return on.query(text, **options)


def awaited(on, text, **options):
    return asyncio.run(on.aquery(text, **options))


each_way = pytest.mark.parametrize("run", [blocking, awaited])


def has_timed_out(error):
    return error.code.endswith("TransactionTimedOut") and error.outcome == "not done"


@each_way
@pytest.mark.parametrize(
    ("text", "read", "outcome"),
    [
        ("CALL db.labels()", True, "not done"),
        ("MATCH (n) RETURN n", False, "not done"),
        ("SHOW SERVERS", False, "not done"),
        ("CALL db.index.fulltext.queryNodes('texts', 'word')", False, "not done"),
        ("CREATE ()", False, "unknown"),
    ],
)
def test_a_statement_ends_although_all_gateways_are_silent(db, gateways, run, text, read, outcome):
    suspend(gateways)
    with pytest.raises(rayft.QueryError, match="timeout has passed") as caught:
        run(db, text, read=read, timeout=0.05)
    assert caught.value.outcome == outcome
    assert ("may or may not" in str(caught.value)) == (outcome == "unknown")
    with pytest.raises(rayft.NotReachable, match="Nothing was done"):
        run(db, text, read=read, timeout=0.05)  # it has no connection left


def test_the_next_call_goes_to_another_gateway(db, gateways):
    suspend(gateways[:1])
    with pytest.raises(rayft.QueryError, match="timeout has passed"):
        db.query("RETURN 1", timeout=0.05)
    assert db.query("RETURN 1").single()[0] == 1


@each_way
@pytest.mark.parametrize("has_begun", [False, True])
def test_a_statement_of_a_transaction_has_its_deadline(opened, db, gateways, run, has_begun):
    tx = db.transaction()
    if has_begun:
        create(tx, "lost")
    suspend(gateways)
    with pytest.raises(rayft.QueryError) as caught:
        run(tx, "CREATE ()", timeout=0.05)
    assert has_timed_out(caught.value)
    with pytest.raises(rayft.RayftError):
        tx.commit()
    assert names(opened) == []


def test_a_deadline_holds_for_one_statement_only(db):
    with db.transaction() as tx:
        tx.query("RETURN 1", timeout=60)
        assert tx._session._connection.due_at == float("inf")
    with pytest.raises(rayft.QueryError) as caught, db.transaction() as tx:
        create(tx, "lost")
        tx.query("CALL apoc.util.sleep(600000)", timeout=0.05)
    assert has_timed_out(caught.value) and names(db) == []


def test_the_wait_for_a_turn_counts(db):
    go_on = threading.Event()

    async def enter():
        async with db.transaction(timeout=0.05):
            pass

    async def work():
        ahead = asyncio.create_task(db._threads.in_thread(go_on.wait))
        await asyncio.sleep(0)
        calls = (
            db.aquery("CREATE ()", timeout=0.05),
            db.asubgraph(timeout=0.05),
            db.transaction().asubgraph(timeout=0.05),
            enter(),
        )
        errors = await asyncio.gather(*calls, return_exceptions=True)
        go_on.set()
        await ahead
        assert all(map(has_timed_out, errors))

    asyncio.run(work())
    assert names(db) == []


def test_the_search_for_gateways_counts():
    answered = threading.Event()
    searches = []

    class SilentHead:
        def endpoints(self):
            searches.append(self)
            answered.wait()
            return []

    with rayft.Database._made(ConnectionPool(SilentHead())) as db:
        for _ in range(2):
            with pytest.raises(rayft.NotReachable, match="has not ended in time"):
                db.query("RETURN 1", timeout=0.05)
    answered.set()
    assert len(searches) <= 1


def test_a_resent_write_that_times_out_may_have_been_done(db, monkeypatch):
    run_on = QueryRunner._run_on

    def lose_answer(runner, *request):
        run_on(runner, *request)
        monkeypatch.setattr(QueryRunner, "_run_on", time_out)
        lose()

    def time_out(*_):
        monkeypatch.setattr(QueryRunner, "_run_on", run_on)
        raise rayft.QueryError(codes.TRANSACTION_TIMED_OUT_BY_CLIENT, "Nothing of it was done.")

    monkeypatch.setattr(QueryRunner, "_run_on", lose_answer)
    with pytest.raises(rayft.QueryError, match="may or may not") as caught:
        db.query("CREATE ({name: 'kept'})", timeout=60)
    assert caught.value.outcome == "unknown" and "Nothing" not in str(caught.value)
    assert names(db) == ["kept"]


@each_way
def test_a_timeout_is_any_number_of_seconds(db, run):
    with db.transaction() as tx:
        for on in (db, tx):
            for timeout in (0, sys.maxsize, float("inf")):
                assert run(on, "RETURN 1", timeout=timeout).single()[0] == 1
            for timeout in ("3", timedelta(seconds=3), float("nan")):
                with pytest.raises((TypeError, ValueError), match="a number of seconds"):
                    run(on, "RETURN 1", timeout=timeout)


def lose(*_):
    raise ConnectionLost("the server closed the connection", sent=True)


@pytest.mark.parametrize("read", [False, True])
def test_a_lost_read_was_not_done(db, monkeypatch, read):
    result = db._stream("UNWIND range(1, 100000) AS i RETURN i", {}, read=read)
    tx = db.transaction(read=read)
    tx.query("RETURN 1")
    monkeypatch.setattr(BoltConnection, "next_message", lose)
    monkeypatch.setattr(query_runner, "RECONNECT_SECONDS_MAX", 0.0)
    for call in (result.all, tx.commit):
        with pytest.raises(rayft.QueryError) as caught:
            call()
        assert caught.value.retryable and "may or may not" not in str(caught.value)


@pytest.mark.parametrize(
    ("text", "is_read"),
    [
        ("MATCH (n:Set) WHERE n.delete = 'CREATE' RETURN $merge // DROP", True),
        ("CALL () { MATCH (n) RETURN n } RETURN n", True),
        ("EXPLAIN CREATE ()", True),
        ("SHOW DATABASES", True),
        ("MATCH (n) CALL (n) { DELETE n }", False),
        ("MATCH (n) \\u0053ET n.a = 1", False),
        ("MATCH (n) CALL apoc.create.node([], {}) YIELD node RETURN node", False),
        ("TERMINATE TRANSACTIONS 'a'", False),
        ("USE other DROP INDEX a", False),
        ("DROP DATABASE other", False),
        ("MATCH (n) RETURN {set: 1} AS delete", True),
        ("WHEN true THEN RETURN 1 AS x", True),
        ("{ RETURN 1 AS x } UNION { RETURN 2 AS x }", True),
        ("USE other SHOW INDEXES", True),
        ("SHOW TRIGGERS", True),
        ("SHOW DATABASES YIELD name MATCH (n {name: name}) RETURN n", True),
        ("SHOW DATABASES YIELD name CREATE ({name: name})", False),
        ("SHOW TRANSACTIONS YIELD transactionId AS id TERMINATE TRANSACTIONS id", False),
        ("LOAD CSV FROM 'file:///a.csv' AS row RETURN row", True),
        ("CALL db.index.vector.queryNodes('a', 3, $v) YIELD node RETURN node", True),
        ("CALL db.index.vector.queryNodes('a', 3, $v) YIELD node SET node.a = 1", False),
        ("MATCH (n) CALL db.create.setNodeVectorProperty(n, 'v', $v)", False),
        ("CALL db.index.vector.createNodeIndex('a', 'A', 'v', 3, 'cosine')", False),
        ("CALL gds.pageRank.stream('g')", True),
        ("CALL gds.pageRank.write('g', {writeProperty: 'p'})", False),
        ("CALL dbms.listConnections()", True),
        ("CALL dbms.killConnection('a')", False),
        ("CALL my.own()", False),
        ("PROFILE CREATE ()", False),
        ("WHEN true THEN CREATE ()", False),
        ("DROP GRAPH", False),
        ("no statement", False),
    ],
)
def test_only_a_statement_that_cannot_write_counts_as_a_read(text, is_read):
    assert cannot_write(text) == is_read


def test_no_procedure_that_counts_as_a_read_can_write():
    procedures, _ = procedure_library({}, NO_FILES, {}, str)
    reading = [one for name, one in procedures.items() if READING_PROCEDURES.fullmatch(name)]
    assert len(reading) > 200
    assert [one.name for one in reading if one.writes] == []
