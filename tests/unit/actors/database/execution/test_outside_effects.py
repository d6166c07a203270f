"""What must not run twice does not, when its transaction meets another one."""

from collections.abc import Iterator
from pathlib import Path

import pytest

import rayft

pytestmark = pytest.mark.extended(needs="whole servers")

ADD = "MATCH (c:Counter) SET c.n = c.n + 1 RETURN c.n"


@pytest.fixture
def db(tmp_path: Path) -> Iterator[rayft.Database]:
    calls = tmp_path / "calls.csv"
    calls.write_text("x")

    def ring() -> int:
        with calls.open("a") as file:
            return file.write("!")

    with rayft.open(allow_user_functions=True, import_directory=tmp_path) as db:
        db.register(ring, name="my.Ring")
        db.query("CREATE (:Counter {n: 0})")
        yield db


@pytest.mark.parametrize("earlier_runs", [0, 12], ids=["operators", "generated"])
@pytest.mark.parametrize(
    ("first", "second", "calls"),
    [
        ("RETURN my.ring()", ADD, 1),
        ("CALL apoc.cypher.run('RETURN my.ring() AS x', {}) YIELD value RETURN 1", ADD, 1),
        ("MATCH (c:Counter) RETURN c.n", ADD + ", my.ring()", 1),
        ("LOAD CSV FROM 'file:///calls.csv' AS line RETURN line", ADD, 0),
    ],
)
def test_such_a_transaction_does_not_move(
    db: rayft.Database, tmp_path: Path, first: str, second: str, calls: int, earlier_runs: int
) -> None:
    for _ in range(earlier_runs):  # without a conflict, after which each round would await a lock
        with db.independent().transaction() as tx:
            list(tx.query(first))
            tx.query(second)
    (tmp_path / "calls.csv").write_text("x")
    with (
        pytest.raises(rayft.QueryError, match="must not run twice"),
        db.independent().transaction() as tx,
    ):
        list(tx.query(first))
        db.query(ADD)
        tx.query(second)
    assert (tmp_path / "calls.csv").read_text().count("!") == calls


@pytest.mark.sampled(2)
@pytest.mark.parametrize("first", ["RETURN 1", "MATCH (t:Tag) RETURN count(t)", "CREATE (:Own)"])
@pytest.mark.parametrize(
    ("merge", "calls"),
    [
        ("MERGE (t:Tag {name: 'x'}) RETURN my.ring()", 2),
        ("LOAD CSV FROM 'file:///calls.csv' AS line MERGE (:Tag {name: line[0]})", 0),
    ],
)
def test_such_a_statement_runs_once_on_the_newest_state(db, tmp_path, first, merge, calls):
    with db.independent().transaction() as tx:
        list(tx.query(first))
        for _ in range(2):
            db.query("MATCH (t:Tag) DELETE t")
            db.query("CREATE (:Tag {name: 'x'})")
            tx.query(merge)
            tx.query("MERGE (:Own)")
    assert db.query("RETURN COUNT { (:Tag) }, COUNT { (:Own) }").single().values() == [1, 1]
    assert (tmp_path / "calls.csv").read_text().count("!") == calls


def test_such_an_autocommit_write_goes_ahead_of_a_lock(db: rayft.Database, tmp_path: Path) -> None:
    with db.independent().transaction() as tx:
        tx.query("MATCH (c:Counter) SET c.n = c.n + 10")
        db.query(ADD + ", my.ring()")
    assert (tmp_path / "calls.csv").read_text() == "x!"
    assert [row[0] for row in db.query(ADD)] == [12]


@pytest.mark.parametrize(
    ("rows", "last", "error"),
    [(900, "0", ""), (900, "c.n", "different rows"), (11_000, "0", "large")],
)
def test_rows_that_travel_as_columns_are_compared(
    db: rayft.Database, rows: int, last: str, error: str
) -> None:
    def work() -> None:
        with db.independent().transaction() as tx:
            value = f"CASE i WHEN {rows} THEN {last} END"
            list(tx.query(f"MATCH (c:Counter) UNWIND range(1, {rows}) AS i RETURN i, {value}"))
            db.query(ADD)
            assert [row[0] for row in tx.query(ADD)] == [2]

    if not error:
        work()
        return
    with pytest.raises(rayft.QueryError, match=error):
        work()
