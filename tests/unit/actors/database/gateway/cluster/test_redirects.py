"""A gateway between two pretended groups, request by request."""

import asyncio

import pytest
from router_fakes import Servers, quick, run  # noqa: F401

from rayft.actors.base import formats
from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES
from rayft.actors.database.gateway.cluster import locator
from rayft.actors.database.gateway.cluster.termination import stop_retries
from rayft.actors.database.gateway.commands.users import catch_up
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.gateway.session.options import begin_request
from rayft.actors.database.gateway.session.transaction import GatewayTransaction
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.redirects import elsewhere, moving
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import (
    Begin,
    FindDatabase,
    Outcome,
    Settle,
    ShowMyself,
    Statement,
)
from rayft.actors.database.statements.transaction_rows import transaction_name
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError


def add_group(servers: Servers) -> None:
    """Group 0 has the servers 1 to 3, and group 1 has server 4."""
    servers.elect(1, 1)
    servers.router.view.on_readers(1, (1, 2, 3))
    servers.router.meet(Introduction("server", 4, 1, None, format=formats.NEWEST, group=1))
    servers.router.in_group(1).on_announcement(4, 1, 4)


async def expect(servers, kind, group, answer=Status.DONE):
    """Take the next request, and answer it with a status or a redirect, or with None not at all."""
    _, request = await servers.next()
    assert (type(request), request.group) == (kind, group)
    if answer is not None:
        is_status = isinstance(answer, Status)
        reply = (
            Reply(request.id, answer, body=b"\xc0")
            if is_status
            else answer.reply(request.id, group)
        )
        servers.router.in_group(group).on_replies([reply.answering(request)])
    return request


async def begin(servers, **extra):
    """Start an autocommit statement in a database that group 0 has."""
    add_group(servers)
    router, request = servers.router, begin_request(extra, DEFAULT_QUERIES, autocommit=True)
    transaction = GatewayTransaction(router.delivery, servers.client, request, router.notify)
    task = asyncio.create_task(router.run(transaction.run(Statement("CREATE ()"))))
    await expect(servers, FindDatabase, 0)
    return task


@pytest.mark.parametrize("outcome", [Status.DONE, Status.ABSENT])
def test_a_lost_write_goes_to_another_group_only_if_it_was_not_committed(outcome):
    async def test(servers):
        task = await begin(servers)
        await expect(servers, Begin, 0, None)
        servers.kill(1)
        servers.elect(2, 2)
        await expect(servers, Outcome, 0, outcome)
        if outcome is Status.ABSENT:
            await expect(servers, Begin, 0, elsewhere(1))
            await expect(servers, Begin, 1, moving())
            await expect(servers, Begin, 1)
        assert (await task).reply.status is Status.DONE

    run(test)


def test_groups_that_point_at_each_other_end_in_an_error_that_drivers_retry(monkeypatch):
    async def test(servers):
        task = await begin(servers)
        for group in 0, 1, 0:
            await expect(servers, Begin, group, elsewhere(1 - group))
        with pytest.raises(RequestFailed, match="is moving") as failed:
            await task
        assert failed.value.code == codes.LEADER_SWITCH

    monkeypatch.setattr(locator, "REDIRECTS_MAX", 2)
    run(test)


def test_a_terminated_statement_does_not_follow_its_database():
    async def test(servers):
        task = await begin(servers)
        await expect(servers, Begin, 0, elsewhere(1))
        sent = await expect(servers, Begin, 1, None)
        name = transaction_name(servers.router.view.key, sent.id)
        assert stop_retries(servers.router, [name], None) == {name: 4}
        servers.router.in_group(1).on_replies([elsewhere(0).reply(sent.id, 1).answering(sent)])
        with pytest.raises(GraphError, match="terminated"):
            await task

    run(test)


@pytest.mark.parametrize(
    ("places", "in_first", "in_further"),  # the index and the staleness that each group is sent
    [
        ([], (0, -1), (0, -1)),
        ([(7, 0), (5, 0)], (7, -1), (0, 0)),
        ([(5, 1), (7, 1)], (0, 0), (7, 0)),
        ([(7, 1), (5, 0), (9, 1)], (0, 0), (0, 0)),
    ],
)
def test_a_bookmark_of_another_group_makes_a_read_linearizable(places, in_first, in_further):
    async def test(servers):
        bookmarks = [bookmark_of(*place) for place in places]
        task = await begin(servers, bookmarks=bookmarks, tx_metadata={"rayft.read": "bookmark"})
        sent = [await expect(servers, Begin, 0, elsewhere(1)), await expect(servers, Begin, 1)]
        assert [(one.bookmark, one.staleness_ms_max) for one in sent] == [in_first, in_further]
        await task

    run(test)


def test_an_index_of_the_old_group_says_nothing_of_what_the_new_one_has_forgotten():
    async def test(servers):
        add_group(servers)
        task = asyncio.create_task(servers.caller.settle(Settle(idempotency_key=b"k", since=9)))
        await expect(servers, FindDatabase, 0)
        assert (await expect(servers, Settle, 0, elsewhere(1))).since == 9
        assert (await expect(servers, Settle, 1)).since == 0
        await task

    run(test)


def test_a_change_of_users_waits_for_the_followers_of_all_groups():
    async def test(servers):
        add_group(servers)
        task = asyncio.create_task(catch_up(servers.caller.in_group(1), 9))
        for _ in range(3):
            assert (await expect(servers, ShowMyself, 0)).bookmark == 9
        assert (await expect(servers, ShowMyself, 1)).staleness_ms_max == 0
        await task

    run(test)


@pytest.mark.parametrize(
    ("hosts", "roles"),
    [("1234", ["1", "23", "1234"]), ("4", ["4", "4", "4"])],
)
def test_the_gateways_of_other_groups_route_and_stand_in(hosts, roles):
    async def test(servers):
        add_group(servers)
        for host in hosts:
            servers.router.meet(Introduction("gateway", int(host), 1, None, host))
        table = await servers.caller.routing_table("system")
        assert ["".join(role["addresses"]) for role in table["servers"]] == roles

    run(test)
