"""A statement of ``tx`` belongs to that transaction, and one of ``db`` commits by itself."""

import asyncio
import gc
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest
from IPython.core.interactiveshell import InteractiveShell
from test_sharing_a_handle import create, names

import rayft
from rayft.client import asynchronous
from rayft.client.bulk import batch_writer

pytestmark = pytest.mark.extended(needs="whole servers")

CREATE = "CREATE ({name: $name})"
EACH_ROW = "CREATE ({name: row.name})"
ROWS = [{"name": "lost"}]
MANY = "UNWIND range(1, 5000) AS i RETURN i"


@pytest.fixture(scope="module")
def opened():
    with rayft.open() as handle:
        handle.query("CREATE DATABASE other")
        yield handle


@pytest.fixture
def db(opened):
    opened.query("MATCH (n) DETACH DELETE n")
    with rayft.connect(opened.serve()) as handle:
        yield handle


@contextmanager
def refused():
    with pytest.raises(rayft.QueryError, match=r"tx\.query.*db\.independent\(\)") as caught:
        yield
    assert caught.value.outcome == "not done" and not caught.value.retryable


# --- the handle inside a block -------------------------------------------------------------------


@pytest.mark.parametrize("has_written", [False, True])
@pytest.mark.parametrize(
    "call",
    [
        lambda db, _: create(db, "lost"),
        lambda db, _: db.query(CREATE, name="lost", transaction_id="key"),
        lambda db, _: db.query("CREATE INDEX FOR (n:Lost) ON (n.name)"),
        lambda db, _: db.query("CALL () { CREATE () } IN TRANSACTIONS"),
        lambda db, _: db.write(ROWS, EACH_ROW),
        lambda db, _: db.run_script("CREATE ();"),
        lambda db, _: db.run_script("BEGIN; CREATE (); COMMIT;"),
        lambda db, _: db.import_nodes(ROWS, "Lost"),
        lambda db, _: db.refresh_nodes(ROWS, "Lost", key="name"),
        lambda db, path: db.import_files(path),
        lambda db, path: db.restore(path),
        lambda db, _: db.unregister("lost"),
        lambda db, _: db.branch("lost"),
        lambda db, _: db.execute_write(create, "lost"),
        lambda db, _: create(db.transaction(), "lost"),
        lambda db, _: create(db.use("neo4j"), "lost"),
        lambda db, _: create(db.use("other"), "lost"),
        lambda db, _: create(db.with_metadata({"a": 1}), "lost"),
        lambda db, _: db.use("system").query("CREATE DATABASE lost"),
        lambda db, _: asyncio.run(db.aquery(CREATE, name="lost")),
    ],
)
def test_a_write_of_the_handle_is_refused(db, tmp_path, call, has_written):
    (path := tmp_path / "lost.csv").write_text("name\nlost\n")
    with db.transaction() as tx:
        if has_written:
            create(tx, "own")
        with refused():
            call(db, path)
    assert names(db) == ["own"] * has_written


@pytest.mark.parametrize("write", ["CREATE ()", "UNWIND range(1, 5000) AS i CREATE () RETURN i"])
@pytest.mark.parametrize(
    "call",
    [
        lambda db, _: names(db),
        lambda db, _: db.query("MATCH (n) RETURN n", read="local"),
        lambda db, _: names(db.use("neo4j")),
        lambda db, _: db.use("other").query("USE neo4j MATCH (n) RETURN n"),
        lambda db, _: db.execute_read(names),
        lambda db, _: db.schema(),
        lambda db, _: db.subgraph(),
        lambda db, path: db.export(path / "graph.jsonl", replace=True),
        lambda db, path: db.use("other").export(path / "a.csv", "USE neo4j RETURN 1", replace=True),
        lambda db, path: db.backup(path / "backup"),
    ],
)
def test_a_read_of_the_handle_is_refused_once_the_block_has_written(db, tmp_path, call, write):
    with db.transaction() as tx:
        tx.query(MANY)
        call(db, tmp_path)
        tx.query(write)
        with refused():
            call(db, tmp_path)


def test_a_backup_would_miss_the_writes_of_a_block_in_a_branch(db, tmp_path):
    with db.branch() as branch, branch.transaction() as tx:
        create(tx, "own")
        with refused():
            db.use("neo4j").backup(tmp_path / "backup")
        db.use("neo4j").backup(tmp_path / "backup", branches=False)


def test_what_cannot_miss_the_writes_is_not_refused(db):
    with db.transaction() as tx:
        create(tx, "own")
        assert names(db.use("other")) == names(db.independent()) == []
        assert len(db.servers()) == 1


def test_a_read_in_a_block_is_whole_afterwards_and_has_its_timeout(db):
    with db.transaction():
        result = db.query(MANY)
        with pytest.raises(rayft.QueryError) as caught:
            db.query("CALL apoc.util.sleep(600000)", timeout=0.05)
    assert caught.value.code.endswith("TransactionTimedOut")
    assert len(result.all()) == 5000


def test_an_acknowledged_write_of_a_handle_survives_a_rollback(db):
    with ThreadPoolExecutor(1) as pool, suppress(KeyError), db.transaction() as tx:
        create(tx, "lost")
        create(db.independent(), "independent")
        pool.submit(create, db, "other thread").result()
        raise KeyError
    create(db, "later")
    assert names(db) == ["independent", "later", "other thread"]


def test_a_block_that_only_reads_refuses_nothing(db):
    db.execute_read(lambda _: create(db, "kept"))
    assert names(db) == ["kept"]


def test_managed_functions_are_blocks(db):
    async def awaited(_):
        await db.aquery(CREATE, name="lost")

    with refused():
        db.execute_write(lambda _: create(db, "lost"))
    for work in (awaited, lambda _: create(db, "lost")):
        with refused():
            asyncio.run(db.aexecute_write(work))
    assert names(db) == []


# --- tasks and threads ---------------------------------------------------------------------------


def test_the_tasks_of_a_body_are_refused(db):
    async def work():
        async with db.transaction():
            for call in (db.aquery(CREATE, name="lost"), asyncio.to_thread(create, db, "lost")):
                with refused():
                    await asyncio.create_task(call)

    asyncio.run(work())
    assert names(db) == []


def test_a_call_that_is_still_queued_when_the_body_ends_is_refused(db, monkeypatch):
    monkeypatch.setattr(asynchronous, "NESTED_CALLS_MAX", 1)
    go_on = threading.Event()

    async def work():
        async with db.transaction():
            ahead = asyncio.create_task(db._threads.in_thread(go_on.wait))
            queued = asyncio.create_task(db.aquery(CREATE, name="lost"))
            await asyncio.sleep(0)
        go_on.set()
        await ahead
        with refused():
            await queued

    asyncio.run(work())


@pytest.mark.parametrize("commits", [True, False])
def test_a_task_that_starts_at_the_end_of_a_block_commits_by_itself(db, commits):
    async def work():
        with suppress(KeyError):
            async with db.transaction() as tx:
                await tx.aquery(CREATE, name="own")
                task = asyncio.create_task(db.aquery(CREATE, name="late"))
                if not commits:
                    raise KeyError
        await task

    asyncio.run(work())
    assert names(db) == ["late"] + ["own"] * commits


def test_a_block_that_a_job_has_entered_takes_no_write_of_another_job(db):
    tx = db.transaction()
    with ThreadPoolExecutor(1) as pool:
        pool.submit(tx.__enter__).result()
        create(tx, "lost")
        with refused():
            pool.submit(create, db, "refused").result()
        tx.__exit__(KeyError, KeyError(), None)
        pool.submit(create, db, "kept").result()
    assert names(db) == ["kept"]


@pytest.mark.parametrize(("end", "kept"), [("tx.rollback()", []), ("await tx.acommit()", [1, 2])])
def test_a_transaction_spans_the_cells_of_a_notebook(db, monkeypatch, tmp_path, end, kept):
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    monkeypatch.setitem(sys.modules, "__main__", sys.modules["__main__"])  # the shell replaces it
    shell = InteractiveShell(user_ns={"db": db, "create": create, "CREATE": CREATE})

    async def cell(code):  # as ipykernel runs it
        result = await asyncio.create_task(shell.run_cell_async(code, transformed_cell=code))
        result.raise_error()

    cells = ["tx = db.transaction()", "create(tx, 1)", "await tx.aquery(CREATE, name=2)"]
    with asyncio.Runner() as kernel:
        for code in (*cells, "create(db, 3)", end, "create(db, 4)"):
            kernel.run(cell(code))
    assert names(db) == [*kept, 3, 4]


# --- the transaction -----------------------------------------------------------------------------


@pytest.mark.parametrize(
    "keyword",
    ["BEGIN", "begin;", "/* now */ COMMIT", "ROLLBACK", "BEGIN TRANSACTION", "commit work"],
)
def test_keywords_are_no_statements(db, keyword):
    with pytest.raises(rayft.QueryError, match=r"tx = db\.transaction\(\)"):
        db.query(keyword)
    with pytest.raises(rayft.QueryError, match=r"tx = db\.transaction\(\)"):
        asyncio.run(db.aquery(keyword))
    with pytest.raises(rayft.QueryError, match=r"tx\.commit\(\)"), db.transaction() as tx:
        create(tx, "lost")
        with suppress(rayft.QueryError):
            tx.query(keyword)
    assert names(db) == []


@pytest.mark.parametrize("commits", [True, False])
def test_a_transaction_offers_what_the_handle_does(db, commits):
    async def awaited():
        await tx.awrite([{"name": "awrite"}], EACH_ROW)
        await tx.arun_script(f"{CREATE}; RETURN 1", name="ascript")
        assert len((await tx.asubgraph()).node_ids) == 5
        assert "Fresh" in str(await tx.aschema())

    tx = db.transaction()
    assert tx.write([{"name": "write"}], EACH_ROW).rows == 1
    assert tx.run_script(f"{CREATE}; CREATE (:Fresh {{name: 'x'}}); RETURN 7", name="s").single()[0]
    asyncio.run(awaited())
    assert names(db) == []
    tx.commit() if commits else tx.rollback()
    assert len(names(db)) == 5 * commits
    tx.rollback()
    for call in (tx.commit, lambda: create(tx, "late")):
        with pytest.raises(rayft.RayftError, match="not open any more"):
            call()


def test_a_transaction_keeps_no_part_of_a_frame_or_a_script(db, monkeypatch):
    monkeypatch.setattr(batch_writer, "BATCH_ROWS_MAX", 1)
    for call in (
        lambda tx: tx.write([{"name": "lost"}, {"name": object()}], EACH_ROW),
        lambda tx: tx.run_script("CREATE (); RETURN 1 / 0"),
    ):
        tx = db.transaction()
        with pytest.raises(rayft.RayftError):
            call(tx)
        with suppress(rayft.QueryError):
            tx.commit()
        assert names(db) == []
    with pytest.raises(ValueError, match="a transaction is open already"):
        db.transaction().run_script("CREATE (); BEGIN; CREATE (); COMMIT")


def test_a_block_may_be_ended_early_but_a_managed_function_may_not(db):
    with db.transaction() as tx:
        create(tx, "own")
        tx.commit()
        create(db, "after")
    with pytest.raises(rayft.RayftError, match="may be run again"):
        db.execute_write(lambda tx: (create(tx, "lost"), tx.commit()))
    assert names(db) == ["after", "own"]


@pytest.mark.parametrize("closes", [False, True])
def test_a_forgotten_transaction_frees_its_locks_and_warns(opened, db, closes):
    create(db, "a")
    tx = db.transaction()
    tx.query("MATCH (n) SET n.name = 'lost'")
    with pytest.warns(RuntimeWarning, match="never committed"):
        if closes:
            db.close()
        else:
            del tx
            gc.collect()
    opened.query("MATCH (n) SET n.name = n.name + 'b'", timeout=30)
    assert names(opened) == ["ab"]


@pytest.mark.parametrize("rows", [1, 5_000])
def test_a_read_does_not_write(db, rows):
    write = "UNWIND range(1, $rows) AS i CREATE ({name: 'lost'}) RETURN i"
    with pytest.raises(rayft.QueryError, match="read=True may not write"), db.transaction() as tx:
        create(tx, "own")
        assert tx.query("MATCH (n) RETURN n.name", read=True).single()[0] == "own"
        tx.query(write, read=True, rows=rows)
    assert names(db) == []


def test_a_parameter_may_have_the_name_of_an_option(db):
    with db.transaction() as tx:
        row = tx.query("CREATE () RETURN $read, $timeout", read=True, timeout=1e-9).single()
        assert row.values() == [True, 1e-9]
        assert tx.query("RETURN $timeout", {"timeout": 1}, timeout=60).single()[0] == 1
