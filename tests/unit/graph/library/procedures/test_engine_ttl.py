"""The commands for time to live, and the indexes that find what has expired."""

from random import Random

import pytest
from neo4j.time import Date, DateTime

from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherSyntaxError, LimitError, SchemaError
from rayft.graph.library.procedures import ttl_commands
from rayft.graph.storage import ttl
from rayft.graph.storage.digest import digest
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.values.temporal.values import date_time_of_instant, fixed_zone
from tests.unit.graph.engine_support import NOW, Graph

pytestmark = pytest.mark.randomized

SHOW = "SHOW TTL YIELD state, every, at, nextRun"
MOMENT = 1_800_000_000


def shown(graph: Graph) -> tuple[object, ...]:
    ((*row, next_run),) = graph.run(SHOW)
    return *row, next_run and next_run.to_native().strftime("%d %H:%M:%S")


@pytest.mark.parametrize(
    ("commands", "row"),  # at 12:30 on the 17th
    [
        ("STOP TTL; DISABLE TTL", ("disabled", None, None, None)),
        ("ENABLE TTL", ("enabled", "1s", None, "17 12:30:01")),
        ('enable ttl every "1d2h3m4s"', ("enabled", "1d2h3m4s", None, "18 14:33:04")),
        ("ENABLE TTL AT '14:00:05'", ("enabled", "1d", "14:00:05", "17 14:00:05")),
        ("ENABLE TTL AT '3:00'", ("enabled", "1d", "03:00:00", "18 03:00:00")),
        ("ENABLE TTL EVERY '90m' AT '00:10:00'", ("enabled", "1h30m", "00:10:00", "17 13:40:00")),
        ("ENABLE TTL AT '20:00:00' EVERY '1h'", ("enabled", "1h", "20:00:00", "17 20:00:00")),
        ("ENABLE TTL EVERY '5m'; STOP TTL", ("stopped", "5m", None, None)),
        ("ENABLE TTL EVERY '5m'; STOP TTL; ENABLE TTL", ("enabled", "5m", None, "17 12:35:00")),
        ("ENABLE TTL EVERY '5m'; ENABLE TTL EVERY '1h'", ("enabled", "1h", None, "17 13:30:00")),
        ("ENABLE TTL EVERY '5m'; DISABLE TTL; ENABLE TTL", ("enabled", "1s", None, "17 12:30:01")),
        ("ENABLE TTL; DROP ALL INDEXES", ("enabled", "1s", None, "17 12:30:01")),
        ("EXPLAIN ENABLE TTL", ("disabled", None, None, None)),
    ],
)
def test_commands_set_a_schedule_that_logs_images_and_dumps_keep(
    commands: str, row: tuple[object, ...]
) -> None:
    graph = Graph(*commands.split(";"))
    assert shown(graph) == row
    assert digest(graph.replayed()) == digest(read_snapshot(write_snapshot(graph.root)))
    assert digest(graph.replayed()) == graph.digest()
    assert shown(Graph(*graph.column("DUMP DATABASE"))) == row


def test_the_digest_covers_the_schedule() -> None:
    assert Graph("ENABLE TTL").digest() != Graph("ENABLE TTL", "STOP TTL").digest()


def test_enabling_it_again_does_not_put_off_the_next_run() -> None:
    graph = Graph("ENABLE TTL EVERY '1d'")
    later = graph.transaction(now=NOW.replace(hour=20))
    later.run(graph.engine.prepare("ENABLE TTL EVERY '24h'"))
    assert later.write_set.empty


@pytest.mark.parametrize(
    ("rest", "message"),
    [
        *((f"EVERY '{p}'", "EVERY takes") for p in ("", "0s", "5", "1s1h", "1.5h", "-1s", "9999d")),
        *((f"AT '{at}'", "AT takes") for at in ("24:00:00", "12", "12:60:00", "noon")),
        ("EVERY 5", "a string"),
        ("EVERY '1s' EVERY '2s'", "EVERY"),
    ],
)
def test_a_wrong_schedule_is_refused(rest: str, message: str) -> None:
    with pytest.raises(CypherSyntaxError, match=message):
        Graph(f"ENABLE TTL {rest}")


def test_its_indexes_are_apart_from_those_of_users() -> None:
    graph = Graph("ENABLE TTL", "CREATE (:TTL {ttl: 1})")
    assert not graph.run("SHOW INDEXES") and not graph.run("SHOW INDEX INFO")
    with pytest.raises(SchemaError, match="DISABLE TTL"):
        graph.run("DROP INDEX $name", name=ttl.INDEX_NAMES[RELATIONSHIP])
    graph.run("CREATE INDEX ON :TTL(ttl)")
    graph.run("DISABLE TTL")
    assert graph.run("SHOW INDEX INFO") == [("label+property", "TTL", "ttl", 1)]


# Durations, times in seconds and in nanoseconds, and what is no number.
IMPLAUSIBLE = (-1, 0, 300, 3_600 * 10**6, MOMENT - 1, MOMENT + 3_600.5, MOMENT * 10**9)
IMPLAUSIBLE += ("1", True, [1], DateTime(2000, 1, 1), Date(2000, 1, 1))


@pytest.mark.parametrize(
    ("value", "is_expired"),
    [
        *((value, True) for value in (10**12, 10**15, MOMENT * 10**6 - 1, MOMENT * 1e6 - 1)),
        *((value, False) for value in IMPLAUSIBLE),
        *((value, False) for value in (MOMENT * 10**6, 2**63 - 1, float("inf"), float("nan"))),
        (date_time_of_instant(MOMENT * 10**9 - 1, fixed_zone(32_400)), True),
        (date_time_of_instant(-1, fixed_zone(0)), True),
        (date_time_of_instant(MOMENT * 10**9, fixed_zone(-32_400)), False),
        # Our timestamp() alone, and with an hour and ten years as a program for Memgraph adds them.
        (MOMENT * 10**3 - 1, True),
        *((MOMENT * 10**3 + later, False) for later in (0, 3_600 * 10**6, 315 * 10**12)),
    ],
)
def test_what_has_expired(value: object, is_expired: bool) -> None:
    graph = Graph("ENABLE TTL")
    graph.run("CREATE (:TTL {ttl: $v})-[:R {ttl: $v}]->({ttl: $v})", v=value)
    for entity, ids in ((NODE, graph.node_ids()), (RELATIONSHIP, graph.relationship_ids())):
        assert list(ttl.expired(graph.root, entity, MOMENT)) == ids[:1] * is_expired
    assert (ttl.next_expiry(graph.root) < MOMENT) == is_expired
    assert graph.value("SHOW TTL YIELD implausible") == 2 * (value in IMPLAUSIBLE)


_WRITES = (
    "UNWIND range(1, $n) AS i CREATE (:TTL {ttl: 1e12 + i})"
    "-[:$('T' + i) {ttl: 1e12 + $n}]->(:Other {ttl: 1})",
    "UNWIND range(1, $n) AS i CREATE (a:TTL)-[:$('T' + i) {other: 1}]->(a)",
    "CREATE (a:TTL {ttl: 1e12 + $n})-[:T1 {ttl: 1e12 + $n}]->(a)",
    "MATCH ()-[r]->() WITH r SKIP $n LIMIT $n SET r.ttl = 1e12 + $n",
    "MATCH ()-[r]->() WITH r SKIP $n LIMIT $n SET r = {other: 2}",
    "MATCH ()-[r]->() WITH r SKIP $n LIMIT $n DELETE r",
    "MATCH (n) WITH n SKIP $n LIMIT $n SET n:TTL",
    "MATCH (n) WITH n SKIP $n LIMIT $n REMOVE n:TTL",
    "MATCH (n) WITH n SKIP $n LIMIT $n DETACH DELETE n",
)


@pytest.mark.parametrize("other_indexes", [0, 8])
def test_the_indexes_follow_all_writes_to_all_types(other_indexes: int) -> None:
    rng, graph = Random(other_indexes), Graph()
    for number in range(other_indexes):
        graph.run(f"CREATE INDEX FOR ()-[r:T{number}]-() ON (r.ttl)")
    graph.run(_WRITES[0], n=1_000)
    graph.run("ENABLE TTL")
    for _ in range(60):
        graph.run(rng.choice(_WRITES), n=rng.choice((1, 3, 60)))
    for root in (graph.root, graph.replayed(), read_snapshot(write_snapshot(graph.root))):
        for entity, pattern in ((NODE, "(x:TTL)"), (RELATIONSHIP, "()-[x]->()")):
            expected = graph.column(f"MATCH {pattern} WHERE x.ttl > 1 RETURN id(x) ORDER BY id(x)")
            assert sorted(ttl.expired(root, entity, MOMENT)) == expected


def test_the_count_of_implausible_times_can_be_stopped(monkeypatch: pytest.MonkeyPatch) -> None:
    graph = Graph("ENABLE TTL")
    graph.run("UNWIND range(1, 5000) AS n CREATE (:TTL {ttl: n})")
    counted = []

    def walk(root):
        for entity in ttl.implausible(root):
            counted.append(entity)
            yield entity

    def check(budget):
        if counted:
            raise LimitError("The time is up.")

    monkeypatch.setattr(ttl_commands, "implausible", walk)
    monkeypatch.setattr(Budget, "check", check)
    with pytest.raises(LimitError):
        graph.run("SHOW TTL")
    assert len(counted) < 5000
