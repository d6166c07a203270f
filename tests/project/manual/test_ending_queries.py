"""What the manual says will end a running statement does end it."""

import re
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
from neo4j.time import DateTime, Duration

import rayft
from rayft.actors.base import limits
from rayft.actors.database.gateway.commands import transactions
from tests.system.cluster.running import eventually

pytestmark = pytest.mark.extended(needs="whole servers")

PAGE = Path(__file__).parents[3] / "docs/reference/cypher/running-queries.md"
SLOW = "CALL apoc.util.sleep(50000)"


def statuses(db: rayft.Database, database: str) -> list[str]:
    rows = db.use("system").query("SHOW TRANSACTIONS YIELD database, status")
    return sorted(row["status"] for row in rows if row["database"] == database)


def test_the_recipes_find_and_end_only_slow_queries(monkeypatch: pytest.MonkeyPatch) -> None:
    first, ending = re.findall(
        r"^    SHOW TRANSACTIONS.*(?:\n    .*)*", PAGE.read_text("utf-8"), re.M
    )
    with ThreadPoolExecutor() as threads, rayft.open() as db:
        slow = threads.submit(db.query, SLOW)
        eventually(lambda: statuses(db, "neo4j") == ["Running"], "the query runs")
        assert db.query(ending).data() == []
        older = SimpleNamespace(DateTime=DateTime, Duration=partial(Duration, minutes=2))
        monkeypatch.setattr(transactions, "driver", older)
        assert any("sleep" in row["currentQuery"] for row in db.query(first.splitlines()[0]))
        db.query(ending)
        assert slow.exception().code == "Neo.ClientError.Transaction.Terminated"


@pytest.mark.parametrize("verb", ["DROP", "STOP"])
def test_queued_runs_of_triggers_end_with_their_database(
    verb: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "LONG_WRITES_MAX", 1)
    with rayft.open() as db:
        db.query("CREATE DATABASE shop")
        for name in "abc":
            db.use("shop").query(f"CREATE TRIGGER {name} AFTER COMMIT EXECUTE {SLOW}")
        db.use("shop").query("CREATE ()")
        eventually(lambda: statuses(db, "shop") == ["Blocked", "Blocked", "Running"], "they queue")
        db.query(f"{verb} DATABASE shop")
        eventually(lambda: not statuses(db, "shop"), "the runs have ended", 20)
