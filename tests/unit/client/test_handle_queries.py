"""The Python handle on real servers and gateways in one process, without Ray."""

import asyncio
import pickle
import socket
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.client.bolt_connection import BoltConnection, ConnectionLost
from tests.unit.client.both_kinds import KINDS, Servers, new_handle, started

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.fixture(scope="module", params=KINDS)
def cluster(request: pytest.FixtureRequest) -> Iterator[Servers]:
    with started(request.param) as running:
        yield running


@pytest.fixture
def db(cluster: Servers) -> Iterator[rayft.Database]:
    with new_handle(cluster) as handle:
        handle.query("MATCH (n) DETACH DELETE n")
        yield handle


def count(db: rayft.Database) -> int:
    return int(db.query("MATCH (n) RETURN count(n)").single()[0])


def test_many_rows_in_order(db: rayft.Database) -> None:
    result = db.query("UNWIND range(1, 20000) AS x RETURN x, toString(x) AS text")
    sizes = []
    expected = 0
    for batch in result.batches():
        sizes.append(len(batch))
        for record in batch:
            expected += 1
            assert record.values() == [expected, str(expected)]
    assert expected == 20_000
    assert max(sizes) <= 5_000 and len(sizes) > 1
    assert result.summary["type"] == "r"


def test_a_result_that_nobody_reads_on_holds_up_nothing(db: rayft.Database) -> None:
    for _ in range(3):
        for record in db.query("UNWIND range(1, 1000000) AS x RETURN x"):
            if record["x"] == 3:
                break
        assert db.query("RETURN 1").single()[0] == 1


async def first_async(result: rayft.Result) -> list[int]:
    return [(await anext(aiter(result)))["x"]]


async def rest_async(result: rayft.Result) -> list[int]:
    return [record["x"] async for record in result]


async def rest_in_async_batches(result: rayft.Result) -> list[int]:
    return [record["x"] async for batch in result.abatches() for record in batch]


def refused_single(result: rayft.Result) -> list[int]:
    with pytest.raises(rayft.ResultError, match="are more"):
        result.single()
    return []


Reader = Callable[[rayft.Result], list[int]]
READ_SOME: list[Reader] = [
    lambda result: [next(iter(result))["x"]],
    lambda result: asyncio.run(first_async(result)),
    lambda result: [record["x"] for record in next(result.batches())],
    refused_single,
]
READ_REST: dict[str, Reader] = {
    "for": lambda result: [record["x"] for record in result],
    "all": lambda result: [record["x"] for record in result.all()],
    "data": lambda result: [row["x"] for row in result.data()],
    "batches": lambda result: [record["x"] for batch in result.batches() for record in batch],
    "to_arrow": lambda result: result.to_arrow()["x"].to_pylist(),
    "to_pandas": lambda result: result.to_pandas()["x"].tolist(),
    "async for": lambda result: asyncio.run(rest_async(result)),
    "abatches": lambda result: asyncio.run(rest_in_async_batches(result)),
    "aall": lambda result: [record["x"] for record in asyncio.run(result.aall())],
}


@pytest.mark.sampled(1)
@pytest.mark.filterwarnings("ignore:all rows of this result have been read")
@pytest.mark.parametrize("way", READ_REST)
def test_any_mix_of_ways_to_read_gives_each_row_once(db: rayft.Database, way: str) -> None:
    query = "UNWIND range(1, $rows) AS x RETURN x"
    for read_some in READ_SOME:
        for rows in (5, 2_500):
            with db.transaction() as tx:
                for result in (db.query(query, rows=rows), tx.query(query, rows=rows)):
                    assert read_some(result) + READ_REST[way](result) == list(range(1, rows + 1))


def test_two_iterators_share_the_rows(db: rayft.Database) -> None:
    result = db.query("UNWIND range(1, 4) AS x RETURN x")
    one, other = iter(result), iter(result)
    assert [next(one)[0], next(other)[0], next(one)[0], result.single()[0]] == [1, 2, 3, 4]
    assert [*one, *other] == []


@pytest.mark.sampled(1)
def test_a_result_that_lacks_rows_never_just_ends(db: rayft.Database) -> None:
    failed = db.query("UNWIND range(300000, 0, -1) AS x RETURN 1 / x")
    with pytest.raises(rayft.QueryError, match="by zero"):
        failed.all()
    with pytest.raises(rayft.ResultError, match=r"is lost.*by zero"):
        failed.all()
    with pytest.raises(KeyError), db.transaction() as tx:
        rolled_back = tx.query("UNWIND range(1, 5000) AS x RETURN x")
        raise KeyError
    with pytest.raises(rayft.ResultError, match="transaction has ended"):
        rolled_back.all()

    async def cancel(result: rayft.Result) -> None:
        reading = asyncio.ensure_future(result.aall())
        await asyncio.sleep(0)
        reading.cancel()
        await asyncio.wait([reading])

    cancelled = db.query("UNWIND range(1, 100000) AS x RETURN x")
    asyncio.run(cancel(cancelled))
    with pytest.raises(rayft.ResultError, match="was cancelled"):
        cancelled.all()


def test_parameters_of_any_name(db: rayft.Database) -> None:
    names = {"timeout": 1, "read": 2, "text": 3}
    record = db.query("RETURN $timeout, $read, $text, $more", names, more=4).single()
    assert record.values() == [1, 2, 3, 4]


def test_results_side_by_side_in_a_transaction(db: rayft.Database) -> None:
    with db.transaction() as tx:
        first = iter(tx.query("UNWIND range(1, 5000) AS x RETURN x"))
        second = iter(tx.query("UNWIND range(1, 5000) AS x RETURN -x"))
        for x in range(1, 5001):
            assert (next(first)[0], next(second)[0]) == (x, -x)
        cut = tx.query("UNWIND range(1, 5000) AS x RETURN x")
    with pytest.raises(rayft.ResultError, match="transaction has ended"):
        cut.all()
    assert db.query("RETURN 1").single()[0] == 1


def test_a_transaction_that_failed_says_why(db: rayft.Database) -> None:
    transaction = db.transaction()
    tx = transaction.__enter__()
    tx.query("CREATE ()")
    with pytest.raises(rayft.QueryError) as first:
        tx.query("RETURN 1 / 0 AS x")
    with pytest.raises(rayft.QueryError, match="one of its queries failed"):
        tx.query("RETURN 1")
    with pytest.raises(rayft.QueryError, match="one of its queries failed") as last:
        transaction.__exit__(None, None, None)
    assert last.value.code == first.value.code
    assert not last.value.retryable and last.value.outcome == "not done"
    assert count(db) == 0


def test_a_conflict_is_run_again(db: rayft.Database) -> None:
    db.query("CREATE (:N {x: 0})")

    def add(_: int) -> None:
        for _ in range(5):
            db.execute_write(lambda tx: tx.query("MATCH (n:N) SET n.x = n.x + 1"))

    threads = [threading.Thread(target=add, args=(number,)) for number in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert db.query("MATCH (n:N) RETURN n.x").single()[0] == 20


def test_a_pickled_handle_is_another_one(db: rayft.Database) -> None:
    db.query("CREATE ()")
    with pickle.loads(pickle.dumps(db)) as copy:
        assert copy.bookmark == db.bookmark > 0
        assert count(copy) == 1
    assert count(db) == 1


def test_await(db: rayft.Database) -> None:
    async def work() -> None:
        async with db.transaction() as tx:
            await tx.aquery("CREATE ({x: 1})")
        results = await asyncio.gather(*(db.aquery("MATCH (n) RETURN n.x AS x") for _ in range(20)))
        assert [await result.adata() for result in results] == [[{"x": 1}]] * 20
        assert (await (await db.aquery("RETURN 1")).asingle())[0] == 1

    asyncio.run(work())


def test_transaction_functions_for_await(db: rayft.Database) -> None:
    db.query("CREATE (:N {x: 0})")
    attempts = []

    async def add(tx: rayft.Transaction, amount: int) -> int:
        attempts.append(amount)
        found = await asyncio.gather(*(tx.aquery("MATCH (n:N) RETURN n.x") for _ in range(8)))
        (before,) = {result.single()[0] for result in found}
        if len(attempts) == 1:  # a conflict
            await db.independent().aquery("MATCH (n:N) SET n.x = 100")
        await tx.aquery("MATCH (n:N) SET n.x = $x", x=before + amount)
        return before + amount

    async def fail(tx: rayft.Transaction) -> None:
        await tx.aquery("CREATE ()")
        raise KeyError

    async def work() -> None:
        assert await db.aexecute_write(add, amount=1) == 101
        assert await db.aexecute_write(lambda tx: add(tx, 2)) == 103
        await db.aexecute_write(lambda tx: tx.query("MATCH (n:N) SET n.x = n.x + 1"))
        with pytest.raises(KeyError):
            await db.aexecute_write(fail)
        result = await db.aexecute_read(lambda tx: tx.aquery("MATCH (n) RETURN n.x AS x"))
        assert result.data() == [{"x": 104}]

    asyncio.run(work())
    assert attempts == [1, 1, 2]


def test_a_cancelled_transaction_function_writes_nothing(db: rayft.Database) -> None:
    async def work() -> None:
        written = asyncio.Event()

        async def endless(tx: rayft.Transaction) -> None:
            await tx.aquery("CREATE ()")
            written.set()
            await asyncio.Event().wait()

        task = asyncio.ensure_future(db.aexecute_write(endless))
        await written.wait()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    asyncio.run(work())
    assert count(db) == 0


def test_a_function_that_would_not_run_is_refused(db: rayft.Database) -> None:
    async def coroutine(tx: rayft.Transaction) -> None:
        await tx.aquery("CREATE ()")

    def half(tx: rayft.Transaction) -> Any:
        tx.query("CREATE ()")
        return coroutine(tx)

    def generator(tx: rayft.Transaction) -> Iterator[Any]:
        yield tx.query("CREATE ()")

    async def async_generator(tx: rayft.Transaction) -> AsyncIterator[Any]:
        yield await tx.aquery("CREATE ()")

    for work in (coroutine, half, generator, async_generator):
        for execute in (db.execute_write, db.execute_read)[: 1 if work is half else 2]:
            with pytest.raises(TypeError, match="Nothing was done"):
                execute(work)
    for work in (generator, async_generator):
        with pytest.raises(TypeError, match="return a list"):
            asyncio.run(db.aexecute_write(work))
    for work in (coroutine, async_generator):
        with pytest.raises(ValueError, match="without async"):
            db.register(work)
    assert count(db) == 0
    assert list(db.execute_read(lambda tx: (row[0] for row in tx.query("RETURN 1")))) == [1]


def test_a_bookmark_is_handed_to_another_handle(cluster: Servers, db: rayft.Database) -> None:
    db.query("CREATE ()")
    with rayft.connect(f"bolt://{cluster.address(2)}") as other:
        other.seen(db.bookmark)
        other.seen(1)
        assert other.bookmark == db.bookmark
        assert other.query("MATCH (n) RETURN count(n)", read="bookmark").single()[0] == 1
        other.bookmark = db.bookmark + 1_000
        with pytest.raises(rayft.QueryError):
            other.query("RETURN 1", read="bookmark", timeout=0.1)
        other.check_open()


def test_a_request_that_breaks_each_connection_is_given_up(
    db: rayft.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lose(*_: Any) -> None:
        raise ConnectionLost("the server closed the connection", sent=True)

    monkeypatch.setattr(BoltConnection, "run", lose)
    monkeypatch.setattr(BoltConnection, "begin", lose)
    with pytest.raises(rayft.QueryError, match="closes each connection") as raised:
        db.query("CREATE ()", timeout=0.01)
    assert raised.value.outcome == "unknown"
    with pytest.raises(rayft.NotReachable, match="Nothing was done"), db.transaction(timeout=0.01):
        pass


@pytest.mark.parametrize(
    "text",
    [
        "CREATE (:Transaction {id: 1})",
        "CREATE (transactions {note: 'drop graph'})",
        "CREATE () // replaces periodic commit",
    ],
)
def test_a_write_is_resent_whatever_its_words(db, monkeypatch, text):
    run = BoltConnection.run

    def lose_answer(connection, *request):
        monkeypatch.setattr(BoltConnection, "run", run)
        run(connection, *request)
        connection.succeeded()
        raise ConnectionLost("the server closed the connection", sent=True)

    monkeypatch.setattr(BoltConnection, "run", lose_answer)
    db.query(text)
    assert count(db) == 1


def test_batches_get_no_key_however_they_are_written(db):
    db.query("CALL apoc.periodic /* ! */ .iterate('RETURN 1 AS x', 'CREATE ()', {})")
    assert count(db) == 1
    db.query("DROP /* everything */ GRAPH")
    assert count(db) == 0


def test_the_question_after_a_lost_commit_is_asked_again(
    db: rayft.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its connection may be one of a dying process that has not closed them all yet."""
    commit, run = BoltConnection.commit, BoltConnection.run

    def lose_question(*_: Any) -> None:
        monkeypatch.setattr(BoltConnection, "run", run)
        raise ConnectionLost("the server closed the connection", sent=True)

    def lose_answer(connection: BoltConnection) -> None:
        commit(connection)
        connection.succeeded()
        monkeypatch.setattr(BoltConnection, "run", lose_question)
        raise ConnectionLost("the server closed the connection", sent=True)

    monkeypatch.setattr(BoltConnection, "commit", lose_answer)
    db.execute_write(lambda tx: tx.query("CREATE ()"))
    assert count(db) == 1


def test_a_query_that_is_too_large_names_the_limit(db: rayft.Database) -> None:
    large = b"x" * 20_000_000
    with pytest.raises(rayft.QueryError, match="limit of 16,777,216 bytes") as raised:
        db.query("CREATE ({x: $x})", x=large)
    assert (raised.value.outcome, raised.value.retryable) == ("not done", False)
    with pytest.raises(rayft.QueryError, match="limit of"), db.transaction() as tx:
        tx.query("CREATE ()")
        tx.query("CREATE ({x: $x})", x=large)
    assert count(db) == 0


def test_a_closed_handle_says_so(cluster: Servers) -> None:
    with rayft.connect(f"bolt://{cluster.address()}") as db:
        pass
    for call in (lambda: db.query("RETURN 1"), db.servers, db.transaction, db.check_open):
        with pytest.raises(rayft.RayftError, match="handle is closed"):
            call()


def test_writes_happen_once_when_gateways_die() -> None:
    with BoltCluster() as cluster:
        cluster.leader()
        with rayft.connect(f"neo4j://{cluster.address(1)}") as db:
            stop = threading.Event()
            written = []

            def write() -> None:
                while not stop.is_set():
                    db.query("CREATE ({x: $x})", x=len(written))
                    written.append(len(written))

            thread = threading.Thread(target=write)
            thread.start()
            for server in (1, 2):
                before = len(written)
                while len(written) < before + 20:
                    assert thread.is_alive()
                cluster.kill_gateway(server)
            before = len(written)
            while len(written) < before + 20:
                assert thread.is_alive()
            stop.set()
            thread.join()
            found = db.query("MATCH (n) RETURN n.x AS x ORDER BY x")
            assert [record["x"] for record in found] == written


def test_nothing_there_is_said_with_what_to_do() -> None:
    with socket.socket() as silent:  # it does not listen
        silent.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        with pytest.raises(rayft.NotReachable, match=f"{address}: Connection refused.*`rayft`"):
            rayft.connect(f"bolt://{address}")
        with pytest.raises(rayft.NotReachable, match="use one of bolt://"):
            rayft.connect(f"http://{address}")
