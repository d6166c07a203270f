"""Ctrl-C and cancellation end a statement before the exception leaves the handle."""

import asyncio
import signal
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

import rayft
from rayft.client.bolt_connection import BoltConnection

pytestmark = pytest.mark.extended(needs="whole servers")

# The statement waits in a function until the test opens the gate.
DELETE = "MATCH (n:Kept) WHERE gate() DETACH DELETE n"
IN_BATCHES = "MATCH (n:Kept) WHERE gate() CALL (n) { DETACH DELETE n } IN TRANSACTIONS"
PATIENCE_SECONDS = 60


def until(condition: Callable[[], Any]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.002)


class Site:
    """A database with one node, and a function that blocks its statement."""

    def __init__(self, db: rayft.Database, folder: Path) -> None:
        self.db = db
        self.reached, self.opened = reached, opened = folder / "reached", folder / "opened"

        def gate() -> bool:
            reached.touch()
            while not opened.exists():
                time.sleep(0.002)
            return True

        db.register(gate)
        db.query("CREATE (:Kept)")

    def press_ctrl_c_at_the_gate(self) -> None:
        def press() -> None:
            until(self.reached.exists)
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

        threading.Thread(target=press).start()

    def nodes_in_the_end(self) -> int:
        self.opened.touch()
        running = "SHOW TRANSACTIONS WHERE currentQuery CONTAINS $word"
        until(lambda: not self.db.query(running, word="gate()").all())
        return self.db.query("MATCH (n:Kept) RETURN count(n)").single()[0]


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    with rayft.open(allow_user_functions=True) as db:
        yield (site := Site(db, tmp_path))
        site.opened.touch()
    signal.signal(signal.SIGINT, before)


def notes(error: BaseException) -> str:
    return " ".join(getattr(error, "__notes__", ()))


CALLS = {
    "query": (lambda db: db.query(DELETE), "Nothing of it was done"),
    "over TCP": (lambda db: rayft.connect(db.serve()).query(DELETE), "Nothing of it was done"),
    "with USE": (lambda db: db.query(f"USE neo4j {DELETE}"), "was stopped"),
    "in batches": (lambda db: db.query(IN_BATCHES), "was stopped"),
    "function": (lambda db: db.execute_write(lambda tx: tx.query(DELETE)), "rolled back"),
    "write": (lambda db: db.write([{"x": 1}], DELETE), "The first 0 of 1 rows"),
}


@pytest.mark.parametrize("way", CALLS)
def test_an_interrupted_write_is_never_committed(site: Site, way: str) -> None:
    call, note = CALLS[way]
    site.press_ctrl_c_at_the_gate()
    with pytest.raises(KeyboardInterrupt) as kept:  # as a notebook keeps it
        call(site.db)
    assert site.nodes_in_the_end() == 1
    assert note in notes(kept.value)


def test_a_programs_own_key_can_be_used_again(site: Site) -> None:
    site.press_ctrl_c_at_the_gate()
    with pytest.raises(KeyboardInterrupt) as kept:
        site.db.query(DELETE, transaction_id="cleaning")
    assert site.nodes_in_the_end() == 1, kept
    site.db.query(DELETE, transaction_id="cleaning")
    assert site.nodes_in_the_end() == 0


def test_a_transaction_cannot_commit_after_an_interrupt_was_caught(site: Site) -> None:
    site.press_ctrl_c_at_the_gate()
    with pytest.raises(rayft.QueryError, match="interrupted"), site.db.transaction() as tx:
        with pytest.raises(KeyboardInterrupt):
            tx.query(DELETE)
        site.opened.touch()
    assert site.nodes_in_the_end() == 1


def interrupt_once(
    monkeypatch: pytest.MonkeyPatch, method: str, when: Callable[[], Any] = lambda: True
) -> None:
    """Have Ctrl-C arrive as soon as a connection's method has returned, and ``when`` holds."""
    original = getattr(BoltConnection, method)

    def interrupted(*arguments: Any) -> None:
        monkeypatch.setattr(BoltConnection, method, original)
        original(*arguments)
        until(when)
        raise KeyboardInterrupt

    monkeypatch.setattr(BoltConnection, method, interrupted)


@pytest.mark.parametrize("method", ["run", "commit"])
def test_an_interrupt_that_is_too_late_says_so(
    site: Site, monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    db = site.db
    interrupt_once(monkeypatch, method, lambda: db.query("MATCH (n:New) RETURN n").all())
    with pytest.raises(KeyboardInterrupt) as kept:
        if method == "run":
            db.query("CREATE (:New)")
        else:
            db.execute_write(lambda tx: tx.query("CREATE (:New)"))
    assert "is committed" in notes(kept.value)
    assert db.query("RETURN 7").single()[0] == 7


def test_an_interrupted_command_is_awaited(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    interrupt_once(monkeypatch, "run")
    with pytest.raises(KeyboardInterrupt) as kept:
        site.db.query("CREATE DATABASE sales")
    assert "is committed" in notes(kept.value)
    assert site.db.query("SHOW DATABASE sales").all()


def test_interrupted_reading_leaves_no_rows_for_the_next_query(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    result = site.db.query("UNWIND range(1, 500000) AS x RETURN x")
    interrupt_once(monkeypatch, "next_message")
    with pytest.raises(KeyboardInterrupt):
        result.all()
    assert site.db.query("RETURN 7 AS y").data() == [{"y": 7}]
    with pytest.raises(rayft.ResultError, match="lost"):
        result.all()


async def in_a_transaction(db: rayft.Database) -> None:
    async with db.transaction() as tx:
        await tx.aquery(DELETE)


@pytest.mark.parametrize(
    ("call", "note"),
    [
        (lambda db: db.aquery(DELETE), "Nothing of it was done"),
        (lambda db: db.aquery(IN_BATCHES), "was stopped"),
        (in_a_transaction, "rolled back"),
        (lambda db: db.aexecute_write(lambda tx: tx.query(DELETE)), ""),
    ],
)
def test_a_cancelled_write_is_never_committed(
    site: Site, call: Callable[[rayft.Database], Awaitable[Any]], note: str
) -> None:
    async def cancel() -> str:
        task = asyncio.ensure_future(call(site.db))
        await asyncio.to_thread(until, site.reached.exists)
        task.cancel()
        with pytest.raises(asyncio.CancelledError) as kept:
            await task
        return notes(kept.value)

    assert note in asyncio.run(cancel())
    assert site.nodes_in_the_end() == 1


def test_the_note_is_true_whenever_the_cancellation_comes(site: Site) -> None:
    async def cancel(number: int) -> bool:
        task = asyncio.ensure_future(site.db.aquery("CREATE (:New {i: $i})", i=number))
        await asyncio.sleep(0)
        time.sleep(number * 0.00002)
        task.cancel()
        try:
            await task
        except asyncio.CancelledError as error:
            return "is committed" in notes(error)
        return True

    said = [number for number in range(60) if asyncio.run(cancel(number))]
    assert [i for (i,) in site.db.query("MATCH (n:New) RETURN n.i ORDER BY n.i")] == said
