"""A gateway that has required logins does so after a restart without the setting."""

import asyncio
import os
from types import SimpleNamespace

import neo4j
import pytest
from neo4j.exceptions import AuthError

from rayft.actors.base import formats
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES
from rayft.actors.database.gateway import gateway as gateways
from rayft.actors.database.gateway.bolt_settings import DEFAULT_BOLT
from rayft.actors.database.gateway.security.authentication import NO_ADMINISTRATOR, Authenticator
from rayft.actors.database.gateway.security.required_logins import are_logins_required
from rayft.actors.database.rpc.introduction import Introduction
from tests.servers.gateway.running import GatewayProcess, eventually

pytestmark = pytest.mark.extended(needs="subprocesses")


def test_the_need_for_logins_outlives_the_flag(tmp_path):
    (tmp_path / "identity.json").touch()
    with GatewayProcess(tmp_path) as gateway, gateway.driver() as driver:
        driver.verify_connectivity()
    assert not are_logins_required(tmp_path)
    with GatewayProcess(tmp_path, servers="real", administrator=("ada", "secret")):
        eventually(lambda: are_logins_required(tmp_path), "the requirement is stored")
    with (
        GatewayProcess(tmp_path) as gateway,
        gateway.driver() as driver,
        pytest.raises(AuthError, match="requires a user name"),
    ):
        driver.verify_connectivity()
    assert "Unauthorized" in (tmp_path / "log" / "audit.log").read_text()


def test_a_start_without_an_administrator_locks_nobody_out(tmp_path):
    (tmp_path / "identity.json").touch()
    with GatewayProcess(tmp_path, servers="real", administrator=None) as gateway:
        eventually(lambda: NO_ADMINISTRATOR in gateway.log(), "the gateway warns")
    with GatewayProcess(tmp_path) as gateway, gateway.driver() as driver:
        driver.verify_connectivity()


def test_the_requirement_is_stored_when_a_program_creates_the_administrator(tmp_path):
    (tmp_path / "identity.json").touch()
    with GatewayProcess(tmp_path, servers="real", administrator=None) as gateway:
        eventually(lambda: NO_ADMINISTRATOR in gateway.log(), "the gateway warns")
        secret = neo4j.Auth("rayft", "", gateway.entry().secret)
        with gateway.driver(auth=secret) as driver:
            driver.execute_query("CREATE USER ada SET PASSWORD 'long secret'")
            driver.execute_query("GRANT ROLE admin TO ada")
        eventually(lambda: are_logins_required(tmp_path), "the requirement is stored")


@pytest.mark.parametrize(
    ("others", "has_administrator", "is_required"),
    [
        ([{"open": True}], True, False),
        ([{"open": False}], False, True),
        ([{"open": False, "provisional": True}], False, False),
        ([{"open": False, "provisional": True}], True, True),
        ([{"open": False, "provisional": True}, {"open": True}], True, False),
    ],
)
def test_a_new_gateway_learns_it_from_another(
    tmp_path, monkeypatch, others, has_administrator, is_required
):
    """``others`` are successive processes of one gateway. An administrator comes after them."""

    async def meet():
        loop = asyncio.get_running_loop()
        answers = [False]

        async def answer(_):
            return answers[-1]

        monkeypatch.setattr(Authenticator, "has_administrator", answer)
        monkeypatch.setattr(gateways, "ADMINISTRATOR_POLL_SECONDS", 0)
        gateway = gateways.Gateway(
            1, str(tmp_path), os.getpid(), 20_000, DEFAULT_QUERIES, DEFAULT_BOLT, loop
        )
        handle = SimpleNamespace(watch=SimpleNamespace(remote=loop.create_future))
        for life, fields in enumerate(others, 2):
            other = Introduction(
                "gateway", 2, life, handle, key=life, format=formats.NEWEST, **fields
            )
            await gateway.introduce([other])
            await asyncio.sleep(0)
        answers.append(has_administrator)
        for _ in range(10):
            await asyncio.sleep(0)
        await gateway.stop(drain=False)

    (tmp_path / "identity.json").touch()
    asyncio.run(meet())
    assert are_logins_required(tmp_path) is is_required
