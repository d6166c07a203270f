"""No statement between ``db.query("BEGIN")`` and its end commits by itself."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from test_sharing_a_handle import create, names

import rayft
from rayft.client import begun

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
        with pytest.raises(rayft.QueryError, match="rolled back since"):
            await child

    asyncio.run(work())
    assert names(db) == ["after"] * rolls_back


def test_other_tasks_and_children_with_their_own_begin_are_independent(db):
    async def stranger(go):
        await go.wait()
        create(db, "blocking")
        await db.aquery(CREATE, name="awaiting")

    async def child():
        for query in ("BEGIN", "CREATE ({name: 'child'})", "COMMIT", "CREATE ({name: 'lost'})"):
            await db.aquery(query)

    async def work():
        other = asyncio.create_task(stranger(go := asyncio.Event()))
        await db.aquery("BEGIN")
        go.set()
        await asyncio.gather(other, child())
        await db.aquery("ROLLBACK")

    asyncio.run(work())
    assert names(db) == ["awaiting", "blocking", "child"]


def test_begin_is_refused_in_a_task_that_ends_with_it(db):
    with pytest.raises(rayft.QueryError, match="Await it directly"):
        asyncio.run(db.aquery("BEGIN"))


def test_a_thread_that_the_owner_waits_for_may_read_but_not_write(db, monkeypatch):
    monkeypatch.setattr(begun, "IDLE_SECONDS_MAX", 0.0)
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


@pytest.mark.parametrize(("end", "kept"), [("COMMIT", ["other"]), ("ROLLBACK", [])])
def test_the_write_of_another_thread_waits_for_the_commit(db, monkeypatch, end, kept):
    monkeypatch.setattr(begun, "IDLE_SECONDS_MAX", 600.0)
    monkeypatch.setattr(begun, "check_not_given_up", (waits := threading.Event()).set)
    with ThreadPoolExecutor(1) as other:
        db.query("BEGIN")
        writing = other.submit(create, db, "other")
        assert waits.wait(60)
        db.query(end)
        assert (writing.exception() is None) == bool(kept)
    assert names(db) == kept


@pytest.mark.parametrize(
    "call",
    [
        lambda db, _: db.import_nodes(ROWS, "Lost"),
        lambda db, _: db.refresh_nodes(ROWS, "Lost", key="name"),
        lambda db, path: db.import_files(path),
        lambda db, _: db.execute_write(lambda tx: create(tx, "lost")),
        lambda db, _: db.run_script("BEGIN; CREATE ({name: 'lost'}); COMMIT;"),
        lambda db, _: create(db.use("neo4j"), "lost"),
        lambda db, _: db.use("system").query("CREATE DATABASE lost"),
    ],
)
def test_what_would_commit_by_itself_is_refused(db, tmp_path, call):
    (path := tmp_path / "lost.csv").write_text("name\nlost\n")
    db.query("BEGIN")
    create(db, "own")
    with pytest.raises(rayft.QueryError, match="would commit by itself"):
        call(db, path)
    assert names(db.use("neo4j")) == []
    db.query("COMMIT")
    assert names(db) == ["own"]
