"""Changes for a program, on real servers and gateways in one process."""

import asyncio
import math
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.actors.base import formats
from rayft.actors.database.auth import passwords
from rayft.actors.database.gateway.security.authentication import AuthenticationSettings
from rayft.client import cdc
from rayft.client.commit_feed import CommitFeed, now
from tests.unit.client.both_kinds import KINDS, Servers, new_handle, started

pytestmark = pytest.mark.extended(needs="whole servers")

ENABLE = "ALTER DATABASE neo4j SET OPTION txLogEnrichment 'DIFF'"


@pytest.fixture(scope="module", params=KINDS)
def cluster(request: pytest.FixtureRequest) -> Iterator[Servers]:
    with started(request.param) as running:
        yield running


@pytest.mark.sampled(1)
def test_changes_for_a_program(cluster: Servers) -> None:
    with new_handle(cluster) as db:
        with pytest.raises(rayft.QueryError, match="txLogEnrichment"):
            db.changes()
        db.query(ENABLE)
        news = db.changes(wait=0)
        db.query("UNWIND range(1, 300) AS x CREATE (:A {x: x})")
        db.query("MATCH (a:A {x: 7}) SET a.x = 0")
        first = next(iter(news))
        found = [first, *news]  # whoever leaves a loop loses nothing
        assert [change["event"]["operation"] for change in found] == ["c"] * 300 + ["u"]
        assert news.position == found[-1]["id"]
        assert list(db.changes(found[-2]["id"], wait=0)) == found[-1:]
        everything = db.changes("earliest", wait=0)
        one, other = iter(everything), iter(everything)
        assert [next(one), next(other), next(one), *other, *one] == found
        updates = db.changes("earliest", [{"select": "n", "operation": "d"}], wait=0)
        assert list(updates) == []
        newest = db.query("CALL db.cdc.current()").single()["id"]
        assert updates.position == newest, "it does not fall behind"

        async def first() -> rayft.Record:
            async for change in await db.achanges("earliest"):
                return change
            raise AssertionError

        assert asyncio.run(first()) == found[0]


def until_parked(servers: BoltCluster) -> None:
    leader = servers.cluster.servers[servers.leader()]

    async def wait() -> None:
        while not leader.assembly.machine.change_waiters.count:
            await asyncio.sleep(0)

    servers.wait(wait())


def test_progress_follows_the_changes_that_the_program_has_handled(cluster: Servers) -> None:
    with new_handle(cluster) as db:
        db.query(ENABLE)
        reported: list[rayft.ChangeProgress] = []
        changes = db.changes(wait=0.1, heartbeat=0.02, on_progress=reported.append)
        db.query("CREATE (:A), (:A)")
        written = db.bookmark
        loop = iter(changes)
        last = [next(loop), next(loop)][-1]
        assert changes.progress is None and changes.staleness == math.inf
        handled_at = now()
        assert list(loop) == []
        assert changes.progress is reported[-1] and len(reported) > 1
        assert all(one.bookmark >= written and one.position == last["id"] for one in reported)
        assert 0 <= changes.staleness <= now() - handled_at
        with pytest.raises(ValueError, match="heartbeat"):
            db.changes(heartbeat=0)


def test_a_closed_loop_claims_no_progress_for_unread_changes(cluster: Servers) -> None:
    with new_handle(cluster) as db:
        db.query(ENABLE)
        changes = db.changes()
        db.query("CREATE (:A), (:A)")
        loop = iter(changes)
        first = next(loop)
        changes.close()
        assert list(loop) == [] and (changes.position, changes.progress) == (first["id"], None)


def test_no_heartbeat_comes_from_a_leader_that_is_cut_off(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cdc, "RETRY_SECONDS_MAX", 0.0)
    with BoltCluster() as servers, ThreadPoolExecutor() as threads:
        leader = servers.leader()
        with rayft.connect(f"bolt://{servers.address(leader)}") as db:
            db.query(ENABLE)
            changes = db.changes(heartbeat=0.1)
            reading = threads.submit(list, changes)
            until_parked(servers)
            servers.cut(leader, gateway=True)
            with servers.handle(leader % 3 + 1) as beyond:
                beyond.query("CREATE (:Unseen)")
            written_at = now()
            with pytest.raises(rayft.RayftError):
                reading.result(30)
            assert now() - written_at <= changes.staleness < math.inf


def test_a_waiting_reader_needs_only_its_privilege_and_loses_it_at_once() -> None:
    admin = ("admin", passwords.hash_password("secret"))
    with (
        BoltCluster(1, AuthenticationSettings(enabled=True, administrator=admin)) as servers,
        servers.handle(auth=("admin", "secret")) as db,
        ThreadPoolExecutor() as threads,
    ):
        for statement in (
            ENABLE,
            "CREATE USER cache SET PASSWORD 'secret' CHANGE NOT REQUIRED",
            "CREATE ROLE caches",
            "GRANT ROLE reader, caches TO cache",
            "GRANT READ CHANGES ON DATABASE neo4j TO caches",
            "DENY EXECUTE PROCEDURE rayft.* ON DBMS TO caches",
        ):
            db.query(statement)
        with servers.handle(auth=("cache", "secret")) as own:
            feed = CommitFeed(own)
            waiting = threads.submit(feed.wait, feed.wait("", 0).newest, 5)
            until_parked(servers)
            db.query("DENY MATCH {secret} ON GRAPH neo4j TO caches")
            leader = servers.cluster.servers[1]
            assert servers.do(lambda: leader.assembly.machine.change_waiters.count) == 0
            with pytest.raises(rayft.QueryError, match="without denials"):
                waiting.result(30)


def test_a_leader_of_the_last_release_is_polled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(formats, "AWAITED_CHANGES", formats.NEWEST + 1)
    with BoltCluster(1) as servers, new_handle(servers) as db:
        db.query(ENABLE)
        changes = db.changes(wait=0)
        start = changes.position
        db.query("CREATE (:A)")
        db.query("CREATE (:B)")
        assert [change["event"]["labels"] for change in changes] == [["A"], ["B"]]
        assert changes.progress is not None and changes.progress.bookmark == db.bookmark
        polled = CommitFeed(db).wait(start, 1)
        monkeypatch.undo()
        pushed = CommitFeed(db).wait(start, 1)
        assert polled._replace(as_of=0) == pushed._replace(as_of=0)
