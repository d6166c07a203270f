"""No call inside a block, a managed function or ``db.query("BEGIN")`` commits by itself."""

import asyncio
import contextvars
import sys
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager, nullcontext, suppress

import anyio
import pytest
from IPython.core.interactiveshell import InteractiveShell
from test_sharing_a_handle import create, names

import rayft

pytestmark = pytest.mark.extended(needs="whole servers")

CREATE = "CREATE ({name: $name})"
ROWS = [{"name": "lost"}]


@pytest.fixture(scope="module")
def opened():
    with rayft.open() as handle:
        yield handle


@pytest.fixture
def db(opened):
    opened.query("MATCH (n) DETACH DELETE n")
    with rayft.connect(opened.serve()) as handle:
        yield handle


@pytest.mark.parametrize("end", ["ROLLBACK", "COMMIT"])
def test_statements_after_an_error_are_refused(db, end):
    db.query("CREATE CONSTRAINT IF NOT EXISTS FOR (u:User) REQUIRE u.name IS UNIQUE")
    db.query("BEGIN")
    errors = []
    for name in (1, 2, 2, 3):
        try:
            db.query("CREATE (:User {name: $name})", name=name)
        except rayft.QueryError as error:
            errors.append(error.message)
    assert len(errors) == 2 and "Send ROLLBACK" in errors[1]
    with suppress(rayft.QueryError):
        db.query(end)
    create(db, "after")
    assert names(db) == ["after"]


@pytest.mark.parametrize("blocking", [False, True])
@pytest.mark.parametrize(("end", "kept"), [("ROLLBACK", 0), ("COMMIT", 104)])
def test_child_tasks_are_inside(db, blocking, end, kept):
    async def blocks():
        create(db, "blocking")

    async def work():
        db.query("BEGIN") if blocking else await db.aquery("BEGIN")
        await asyncio.gather(*(db.aquery(CREATE, name="gathered") for _ in range(100)), blocks())
        await asyncio.to_thread(create, db, "in a thread")
        await db.awrite(ROWS, "CREATE ({name: row.name})")
        await db.arun_script("CREATE ({name: 'scripted'})")
        await asyncio.gather(db.aquery(end))
        await asyncio.gather(db.aquery(CREATE, name="after"))

    threads = threading.active_count()
    asyncio.run(work())
    assert threading.active_count() < threads + 20
    assert len(names(db)) == kept + 1


def test_an_event_loop_that_starts_after_begin_is_inside(db):
    db.query("BEGIN")
    asyncio.run(db.aquery(CREATE, name="lost"))
    db.query("ROLLBACK")
    assert names(db) == []


@pytest.mark.parametrize("rolls_back", [False, True])
def test_a_child_that_outlives_a_rollback_does_not_write(db, rolls_back):
    async def late(go):
        await go.wait()
        await db.aquery("RETURN 1")
        await db.aquery(CREATE, name="lost")

    async def owner(go):
        await db.aquery("BEGIN")
        child = asyncio.create_task(late(go))
        if rolls_back:
            await db.aquery("ROLLBACK")
            await asyncio.gather(db.aquery(CREATE, name="after"))
        return child

    async def work():
        child = await asyncio.create_task(owner(go := asyncio.Event()))
        await asyncio.sleep(0)
        go.set()
        with pytest.raises(
            rayft.QueryError, match="rolled back since" if rolls_back else "has ended"
        ):
            await child
        if not rolls_back:
            await db.aquery("ROLLBACK")

    asyncio.run(work())
    assert names(db) == ["after"] * rolls_back


def test_other_tasks_are_independent(db):
    async def stranger(go):
        await go.wait()
        create(db, "blocking")
        await db.aquery(CREATE, name="awaiting")

    async def work():
        other = asyncio.create_task(stranger(go := asyncio.Event()))
        await db.aquery("BEGIN")
        go.set()
        await other
        await db.aquery("ROLLBACK")

    asyncio.run(work())
    assert names(db) == ["awaiting", "blocking"]


def test_begin_is_refused_in_a_task_that_ends_with_it(db):
    with pytest.raises(rayft.QueryError, match="Await it directly"):
        asyncio.run(db.aquery("BEGIN"))


def test_another_thread_beside_begin_may_read_but_not_write(db):
    with ThreadPoolExecutor(1) as helper:
        db.query("BEGIN")
        create(db, "own")
        assert helper.submit(names, db).result() == []
        with pytest.raises(rayft.QueryError, match="Another thread has sent BEGIN"):
            helper.submit(create, db, "lost").result()
        with pytest.raises(rayft.QueryError, match="Another thread has sent BEGIN"):
            helper.submit(db.import_nodes, ROWS, "Lost").result()
        helper.submit(db.execute_write, lambda tx: create(tx, "other")).result()
        db.query("COMMIT")
    assert names(db) == ["other", "own"]


def test_jobs_of_a_pool_each_have_their_own_begin(db):
    def job(number):
        db.query("BEGIN")
        create(db, number)
        if number == 3:
            raise KeyError
        db.query("COMMIT" if number % 2 else "ROLLBACK")

    with ThreadPoolExecutor(2) as pool:
        wait([pool.submit(job, number) for number in range(6)])
        pool.submit(create, db, 9).result()
    assert names(db) == [1, 5, 9]


@pytest.mark.parametrize("way", ["to_thread", "executor", "task", "copied context"])
def test_no_write_follows_a_begin_whose_sender_has_returned(db, way):
    async def run(text):
        async def awaited():
            await db.aquery(text)

        if way == "to_thread":
            await asyncio.to_thread(db.query, text)
        elif way == "executor":
            await asyncio.get_running_loop().run_in_executor(None, db.query, text)
        elif way == "task":
            await asyncio.create_task(awaited())
        else:
            contextvars.copy_context().run(db.query, text)

    async def work():
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        await asyncio.create_task(run("BEGIN"))
        with pytest.raises(rayft.QueryError, match="has ended without COMMIT"):
            await run("CREATE ({name: 'lost'})")
        with pytest.raises(rayft.QueryError, match="has ended without COMMIT"):
            await db.aquery(CREATE, name="lost")
        with pytest.raises(rayft.QueryError, match="nothing can be committed"):
            await run("COMMIT")
        await db.aquery("ROLLBACK")
        await run("CREATE ({name: 'after'})")

    asyncio.run(work())
    assert names(db) == ["after"]


@pytest.mark.parametrize("blocking", [False, True])
@pytest.mark.parametrize(("end", "kept"), [("ROLLBACK", []), ("COMMIT", ["cell"])])
def test_tasks_in_one_context_are_inside_as_the_cells_of_a_notebook(db, blocking, end, kept):
    async def cell(text):
        db.query(text) if blocking else await db.aquery(text)

    with asyncio.Runner() as kernel:
        for text in ("BEGIN", "CREATE ({name: 'cell'})", end, "CREATE ({name: 'later'})"):
            kernel.run(cell(text))
    assert names(db) == [*kept, "later"]


@pytest.mark.parametrize("begin", ["db.query", "await db.aquery"])
@pytest.mark.parametrize("end", ["db.query", "await db.aquery"])
def test_the_cells_of_a_notebook_may_await(db, monkeypatch, tmp_path, begin, end):
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    monkeypatch.setitem(sys.modules, "__main__", sys.modules["__main__"])  # the shell replaces it
    shell = InteractiveShell(user_ns={"db": db, "create": create})

    async def cell(code):  # as ipykernel runs it
        if "await" in code:
            result = await asyncio.create_task(shell.run_cell_async(code, transformed_cell=code))
            shell.events.trigger("post_execute")
        else:
            result = shell.run_cell(code)
        result.raise_error()

    cells = [f"{begin}('BEGIN')", "create(db, 'lost')", "await db.aquery('CREATE ()')"]
    with asyncio.Runner() as kernel:
        for code in (*cells, f"{end}('ROLLBACK')", "create(db, 'later')"):
            kernel.run(cell(code))
    assert names(db) == ["later"]


def test_a_request_that_raises_in_a_thread_of_anyio_stops_nobody(db):
    def request():
        db.query("BEGIN")
        create(db, "lost")
        raise KeyError

    async def work():
        with pytest.raises(KeyError):
            await anyio.to_thread.run_sync(request)
        await anyio.to_thread.run_sync(create, db, "after")

    asyncio.run(work())
    assert names(db) == ["after"]


def test_a_task_that_raises_is_rolled_back_and_stops_nobody(db):
    async def request():
        await db.aquery("BEGIN")
        await db.aquery(CREATE, name="lost")
        raise KeyError

    async def work():
        with pytest.raises(KeyError):
            await asyncio.create_task(request())
        await db.aquery(CREATE, name="after")

    asyncio.run(work())
    assert names(db) == ["after"]


def test_rollback_after_a_failed_commit_hides_nothing(db):
    db.query("BEGIN")
    with suppress(rayft.QueryError):
        db.query("RETURN 1 / 0")
    with pytest.raises(rayft.QueryError, match="by zero"):
        try:
            db.query("COMMIT")
        except rayft.QueryError:
            db.query("ROLLBACK")
            raise
    with pytest.raises(rayft.QueryError, match="ROLLBACK"):
        db.query("ROLLBACK")


@contextmanager
def begun(db):
    db.query("BEGIN")
    try:
        yield
    except BaseException:
        db.query("ROLLBACK")
        raise
    db.query("COMMIT")


@contextmanager
def block(db):
    with db.transaction():
        yield


each_way = pytest.mark.parametrize("enclose", [begun, block])


@each_way
def test_the_handles_calls_are_rolled_back_unless_they_are_independent(db, enclose):
    with pytest.raises(KeyError), enclose(db):
        create(db, "lost")
        db.write(ROWS, "CREATE ({name: row.name})")
        create(db.independent(), "kept")
        assert names(db) == ["lost", "lost"]
        raise KeyError
    create(db, "later")
    assert names(db) == ["kept", "later"]


@each_way
@pytest.mark.parametrize("rows", [1, 5_000])
def test_a_read_does_not_write(db, enclose, rows):
    write = "UNWIND range(1, $rows) AS i CREATE ({name: 'lost'}) RETURN i"
    with pytest.raises(rayft.QueryError, match="read=True may not write"), enclose(db):
        create(db, "own")
        assert db.query("MATCH (n) RETURN n.name", read=True).single()[0] == "own"
        db.query(write, read=True, rows=rows)
    assert names(db) == []


@pytest.mark.parametrize("keyword", ["BEGIN", "COMMIT", "ROLLBACK"])
def test_a_statement_does_not_end_a_block(db, keyword):
    with pytest.raises(rayft.QueryError, match="inside a with block"), db.transaction():
        create(db, "lost")
        db.query(keyword)
    assert names(db) == []


def test_an_import_in_a_managed_function_is_refused(db):
    with pytest.raises(rayft.QueryError, match="would commit by itself"):
        db.execute_write(lambda _: db.import_nodes(ROWS, "Lost"))
    with pytest.raises(rayft.QueryError, match="would commit by itself"):
        asyncio.run(db.aexecute_write(lambda _: db.import_nodes(ROWS, "Lost")))
    db.execute_read(lambda _: db.import_nodes([{"name": "kept"}], "Kept"))
    assert names(db) == ["kept"]


class UnitOfWork:
    def __init__(self, transaction):
        self.transaction = transaction

    def __enter__(self):
        return self.transaction.__enter__()

    def __exit__(self, *error):
        return self.transaction.__exit__(*error)


@pytest.mark.parametrize("wrap", [lambda transaction: transaction, UnitOfWork])
@pytest.mark.parametrize("read", [False, True])
def test_the_consumer_of_a_generator_is_not_inside_its_block(db, read, wrap):
    def numbers():
        with wrap(db.transaction(read=read)):
            yield from db.query("UNWIND [1, 2] AS x RETURN x")

    for _ in numbers():
        with nullcontext() if read else pytest.raises(rayft.QueryError, match="A generator"):
            create(db, "consumer")
        break
    create(db, "later")
    assert names(db) == ["consumer"] * read + ["later"]


@each_way
@pytest.mark.parametrize(
    "call",
    [
        lambda db, _: db.import_nodes(ROWS, "Lost"),
        lambda db, _: db.refresh_nodes(ROWS, "Lost", key="name"),
        lambda db, path: db.import_files(path),
        lambda db, _: db.unregister("lost"),
        lambda db, _: db.branch("lost"),
        lambda db, _: db.execute_write(lambda tx: create(tx, "lost")),
        lambda db, _: db.run_script("BEGIN; CREATE ({name: 'lost'}); COMMIT;"),
        lambda db, _: create(db.use("neo4j"), "lost"),
        lambda db, _: db.use("system").query("CREATE DATABASE lost"),
    ],
)
def test_what_would_commit_by_itself_is_refused(db, tmp_path, call, enclose):
    (path := tmp_path / "lost.csv").write_text("name\nlost\n")
    with enclose(db):
        create(db, "own")
        with pytest.raises(rayft.QueryError, match="would commit by itself"):
            call(db, path)
        assert names(db.use("neo4j")) == []
    assert names(db) == ["own"]
