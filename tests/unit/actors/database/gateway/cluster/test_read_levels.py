"""How new a read is: what its client asks for, and what a server that is cut off answers."""

import asyncio
from collections.abc import Iterator
from typing import Any, NamedTuple

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import Neo4jError
from router_fakes import Servers, run

from rayft.actors.base import limits
from rayft.actors.base.errors import NotLeader
from rayft.actors.base.formats import NEWEST
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.gateway.cluster.client import Client
from rayft.actors.database.gateway.session import options
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.gateway.session.options import begin_request
from rayft.actors.database.gateway.session.transaction import GatewayTransaction
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import ANY_STALENESS, Statement
from tests.support.make_request import Autocommit, make_request

COUNT = "MATCH (n:N) RETURN count(n)"
READ = neo4j.READ_ACCESS


class Access(NamedTuple):
    read_only: bool
    staleness_ms_max: int = -1
    bookmark: bool = True  # whether the client's bookmarks count


def access_of(extra: dict[str, Any], level: str) -> Access:
    extra = {**extra, "bookmarks": ["rayft:v1:7"]}
    begin = begin_request(extra, QuerySettings(read_level=level), autocommit=True)
    return Access(begin.read_only, begin.staleness_ms_max, begin.bookmark == 7)


@pytest.mark.parametrize(
    ("extra", "access"),
    [
        ({}, Access(False)),
        ({"mode": "r"}, Access(True, 0)),
        ({"tx_metadata": {"app": "x"}}, Access(False)),
        ({"tx_metadata": {"rayft.read": "bookmark"}}, Access(True)),
        ({"tx_metadata": {"rayft.read": "local"}}, Access(True, ANY_STALENESS, bookmark=False)),
        ({"tx_metadata": {"rayft.read": "linearizable"}}, Access(True, 0)),
        ({"tx_metadata": {"rayft.max_staleness_ms": 500}}, Access(True, 500)),
        ({"tx_metadata": {"rayft.max_staleness_ms": -1}}, Access(True, ANY_STALENESS)),
    ],
)
def test_what_a_client_says(extra: dict[str, Any], access: Access) -> None:
    assert access_of(extra, "linearizable") == access


@pytest.mark.parametrize(
    ("level", "access"),
    [("bookmark", Access(True)), ("local", Access(True, ANY_STALENESS, bookmark=False))],
)
def test_an_operator_chooses_what_read_mode_shows(level: str, access: Access) -> None:
    assert access_of({"mode": "r"}, level) == access
    assert access_of({"mode": "w"}, level) == Access(False)
    assert access_of({"mode": "r", "tx_metadata": {"rayft.read": "linearizable"}}, level)[1] == 0


@pytest.mark.parametrize(
    "metadata",
    [
        {"rayft.read": "strong"},
        {"rayft.read": None},
        {"rayft.max_staleness_ms": -2},
        {"rayft.max_staleness_ms": 2**32},
        {"rayft.max_staleness_ms": 0.5},
        {"rayft.max_staleness_ms": True},
    ],
)
def test_what_is_refused(metadata: dict[str, Any]) -> None:
    with pytest.raises(RequestFailed, match="Nothing was done"):
        access_of({"tx_metadata": metadata}, "linearizable")


def test_a_linearizable_read_that_its_server_refuses_goes_to_the_leader() -> None:
    async def test(servers: Servers) -> None:
        servers.router.meet(Introduction("server", 1, 2, None))
        request = make_request(Autocommit, read_only=True, staleness_ms_max=0)
        task = servers.start_reading(request)
        to, sent = await servers.next()
        assert to == 1
        servers.answer(sent, Status.NOT_LEADER, stale=True)
        await servers.quiet()
        servers.elect(3, 5)
        to, sent = await servers.next()
        assert (to, sent.linearizable) == (3, True)
        servers.answer(sent, Status.DONE)
        assert (await task)[1] == 3

    run(test)


def test_an_idle_leader_is_offered_reads_and_declines_large_ones() -> None:
    """The gateway's own server would have to ask the leader first."""

    async def test(servers: Servers) -> None:
        servers.router.meet(Introduction("server", 1, 2, None, format=NEWEST))
        servers.elect(2, 5)

        async def read() -> tuple[int, Any, asyncio.Task[Any]]:
            task = servers.start_reading(
                make_request(Autocommit, read_only=True, staleness_ms_max=0)
            )
            return *await servers.next(), task

        under_way = [await read() for _ in range(4)]
        offered = [(to, sent.only_if_small) for to, sent, _ in under_way]
        assert offered == [(2, True), (2, True), (1, False), (1, False)]
        servers.router.view.servers[2].shares_processors = True
        under_way.append(await read())
        assert under_way[-1][0] == 2, "a follower would compete with the leader for a processor"
        for _, sent, task in under_way:
            servers.answer(sent, Status.DONE)
            await task

        _, sent, task = await read()
        servers.answer(sent, Status.DECLINED)
        to, sent = await servers.next()
        assert (to, sent.only_if_small, sent.linearizable, sent.term) == (1, False, False, 0)
        servers.answer(sent, Status.DONE)
        await task

        servers.kill(2)
        to, sent, task = await read()
        assert to == 1
        servers.answer(sent, Status.DONE)
        await task

    run(test)


def test_without_a_leader_a_read_fails_in_time_and_says_how_to_read_what_is_there() -> None:
    async def test(servers: Servers) -> None:
        request = make_request(Autocommit, read_only=True, staleness_ms_max=0)
        servers.kill(1)  # the gateway's own
        task = servers.start_reading(request)
        await servers.skip(limits.LEADER_SECONDS_MAX - 1)
        assert not task.done()
        await servers.skip(2)
        with pytest.raises(NotLeader, match=r"rayft\.read: local"):
            await task

    run(test)


@pytest.fixture
def cluster() -> Iterator[BoltCluster]:
    """A follower that is not up to date for a second answers nothing on its own."""
    with BoltCluster(queries=QuerySettings(staleness_seconds_max=1.0)) as cluster:
        yield cluster


def read(cluster: BoltCluster, server: int, **metadata: Any) -> int:
    with (
        cluster.driver(server) as driver,
        driver.session(default_access_mode=READ) as session,
        session.begin_transaction(metadata=metadata) as tx,
    ):
        number: int = tx.run(COUNT).single(strict=True)[0]
        return number


def test_a_server_that_is_cut_off(cluster: BoltCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    leader = cluster.leader()
    follower = next(s for s in cluster.ports if s != leader)
    with cluster.driver(leader) as driver:
        driver.execute_query("CREATE (:N)")
        assert read(cluster, follower, **{"rayft.max_staleness_ms": 0}) == 1
        cluster.cut(follower)
        driver.execute_query("CREATE (:N)")

        # Its gateway reaches the others, and finds one that may answer.
        assert read(cluster, follower, **{"rayft.max_staleness_ms": -1}) == 1
        assert read(cluster, follower, **{"rayft.max_staleness_ms": 0}) == 2
        assert read(cluster, follower, **{"rayft.read": "linearizable"}) == 2

        cluster.cut(follower, gateway=True)
        cluster.wait(asyncio.sleep(1.0))  # the age at which its graph is too old
        for metadata in ({}, {"rayft.read": "bookmark"}):
            with monkeypatch.context() as patched, pytest.raises(Neo4jError) as caught:
                patched.setattr(limits, "STALE_SECONDS_MAX", 0.5)
                patched.setattr(limits, "LEADER_SECONDS_MAX", 0.5)
                read(cluster, follower, **metadata)
            assert caught.value.code == "Neo.TransientError.General.DatabaseUnavailable"
            assert "rayft.read: local" in str(caught.value.message)
        assert read(cluster, follower, **{"rayft.max_staleness_ms": -1}) == 1
        assert read(cluster, follower, **{"rayft.read": "local"}) == 1
        with cluster.driver(follower) as own, own.session() as session:
            assert session.run("BACKUP DATABASE").data()

        cluster.mend(follower)
        assert read(cluster, follower, **{"rayft.max_staleness_ms": 0}) == 2


def test_each_level_reaches_its_server_and_lost_rows_of_a_write_are_not_undone() -> None:
    async def test(servers: Servers) -> None:
        router = servers.router
        router.meet(Introduction("server", 1, 2, None))
        router.meet(Introduction("server", 2, 2, None))
        servers.elect(2, 5)
        for mode, metadata, server, bookmark, allowed in (
            ("r", {options.LEVEL: "local", options.STALENESS: -1}, 1, 0, ANY_STALENESS),
            ("r", {options.LEVEL: "bookmark"}, 1, 7, -1),
            ("r", {}, 2, 7, 0),
            ("r", {options.LEVEL: "linearizable"}, 2, 7, 0),
            ("w", {}, 2, 7, -1),
        ):
            extra = {"mode": mode, "bookmarks": ["rayft:v1:7"], "tx_metadata": metadata}
            begin = options.begin_request(extra, router.delivery.queries, autocommit=True)
            transaction = GatewayTransaction(router.delivery, Client(), begin, router.notify)
            task = asyncio.create_task(router.run(transaction.run(Statement("RETURN 1"))))
            to, sent = await servers.next()
            assert (to, sent.bookmark, sent.staleness_ms_max) == (server, bookmark, allowed)
            servers.answer(sent, Status.MORE, head=b"head", committed=not sent.read_only)
            result = await task
        router.lose(router.view.servers[2].introduction)
        with pytest.raises(RequestFailed, match="committed") as failed:
            await router.run(transaction.fetch(result, 9))
        assert failed.value.code == "Neo.DatabaseError.Transaction.TransactionCommitFailed"

    run(test)
