"""A gateway stops sending a statement again at its second death, or when it is terminated."""

import asyncio
from typing import Any

import pytest
from router_fakes import Servers, quick, run, run_command  # noqa: F401  # a fixture

from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.gateway.cluster.termination import stop_retries
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Begin, Outcome, Request, Run, Statement, Terminate
from rayft.actors.database.statements.transaction_rows import ENDED, NOT_FOUND, transaction_name
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.errors import GraphError


async def replace_leader(servers: Servers, leader: int, term: int, *, dies: bool = True) -> None:
    """The write that the leader had turns out not to be committed."""
    if dies:
        servers.kill(leader)
    else:
        servers.router.on_announcement(leader, term, 0)
    servers.elect(leader % 3 + 1, term)
    _, question = await servers.next()
    assert isinstance(question, Outcome)
    servers.answer(question, Status.ABSENT)


async def code_of(task: Any) -> str:
    with pytest.raises(GraphError) as raised:
        await task
    return raised.value.code


def test_a_write_is_not_sent_to_a_third_leader() -> None:
    async def test(servers: Servers) -> None:
        servers.elect(1, 1)
        task, _ = await servers.asked_to_write()
        await replace_leader(servers, 1, 2)
        assert (await servers.next())[0] == 2
        await replace_leader(servers, 2, 3)
        assert await code_of(task) == codes.STATEMENT_EXECUTION_FAILED

    run(test)


def test_leaders_that_step_down_do_not_count() -> None:
    async def test(servers: Servers) -> None:
        servers.elect(1, 1)
        task, sent = await servers.asked_to_write()
        for leader in (1, 2, 3):
            await replace_leader(servers, leader, leader + 1, dies=False)
            _, sent = await servers.next()
        servers.answer(sent, Status.DONE)
        await task

    run(test)


def test_a_read_is_not_sent_to_a_third_server() -> None:
    async def test(servers: Servers) -> None:
        read = Begin(statement=Statement("RETURN 1"), autocommit=True, read_only=True)
        task = servers.start_reading(read)
        for _ in range(2):
            servers.kill((await servers.next())[0])
        assert await code_of(task) == codes.STATEMENT_EXECUTION_FAILED

    run(test)


@pytest.mark.parametrize("answered_between", [False, True])
def test_the_retry_of_a_driver_counts_unless_the_statement_has_worked(
    answered_between: bool,
) -> None:
    async def send(servers: Servers, server: int) -> tuple[asyncio.Task[Any], Request]:
        request = Run(transaction=1, statement=Statement("RETURN 1"))
        task = asyncio.create_task(servers.tell(request, server))
        return task, (await servers.next())[1]

    async def test(servers: Servers) -> None:
        together = [(await send(servers, 1))[0] for _ in range(2)]
        servers.kill(1)
        for task in together:
            with pytest.raises(ServerLost):
                await task
        if answered_between:
            task, sent = await send(servers, 2)
            servers.answer(sent, Status.DONE)
            await task
        task, _ = await send(servers, 2)
        servers.kill(2)
        with pytest.raises(ServerLost if answered_between else GraphError):
            await task

    run(test)


async def terminate(servers: Servers, sent: Request, answers: dict[int, str | None]) -> str:
    """The message of TERMINATE if the servers answer so; None is silence."""
    name = transaction_name(servers.router.view.key, sent.id)
    task = asyncio.create_task(run_command(servers.caller, f"TERMINATE TRANSACTION '{name}'"))
    for _ in answers:
        server, request = await servers.next()
        assert isinstance(request, Terminate)
        if answers[server] is not None:
            servers.answer(request, Status.DONE, body=Packer().pack({name: answers[server]}))
    if None in answers.values():
        await servers.skip(2.0)
    _, ((_, _, message),) = await task
    return str(message)


def test_a_statement_between_two_leaders_is_terminated() -> None:
    async def test(servers: Servers) -> None:
        servers.elect(1, 1)
        task, sent = await servers.asked_to_write()
        servers.answer(sent, Status.NOT_LEADER, 2)
        assert await terminate(servers, sent, dict.fromkeys((1, 2, 3), NOT_FOUND)) == ENDED
        servers.elect(2, 2)
        assert await code_of(task) == codes.TRANSACTION_TERMINATED

    run(test)


def test_a_write_in_doubt_is_not_called_terminated_and_not_sent_again() -> None:
    async def test(servers: Servers) -> None:
        servers.elect(1, 1)
        task, sent = await servers.asked_to_write()
        servers.kill(1)
        assert "not known yet" in await terminate(servers, sent, {2: NOT_FOUND, 3: NOT_FOUND})
        await replace_leader(servers, 1, 2)
        assert await code_of(task) == codes.TRANSACTION_TERMINATED

    run(test)


def test_only_the_server_that_has_the_statement_now_can_say_terminated() -> None:
    async def test(servers: Servers) -> None:
        servers.elect(1, 1)
        task, _ = await servers.asked_to_write()
        await replace_leader(servers, 1, 2, dies=False)
        _, sent = await servers.next()
        message = await terminate(servers, sent, {1: ENDED, 2: None, 3: NOT_FOUND})
        assert message.startswith("Server 2 did not answer")
        servers.answer(sent, Status.DONE)
        await task

    run(test)


def test_a_user_does_not_stop_the_retries_of_another() -> None:
    async def test(servers: Servers) -> None:
        servers.router.clients[0] = servers.client
        servers.elect(1, 1)
        task, sent = await servers.asked_to_write()
        name = transaction_name(servers.router.view.key, sent.id)
        assert stop_retries(servers.router, [name], "eve") == {}
        await replace_leader(servers, 1, 2)
        servers.answer((await servers.next())[1], Status.DONE)
        await task

    run(test)
