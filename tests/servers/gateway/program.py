"""The process of ``running.GatewayProcess``: a real ``Gateway``, and a server that pretends.

The settings are fields of ``BoltSettings``, and two more: ``servers="real"`` starts three real
servers instead, and ``administrator=[name, password]`` switches users on. With
``administrator=None``, logins are required, and no administrator is named.
"""

import asyncio
import json
import os
import socket
import tempfile
from dataclasses import asdict
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

import uvloop

from rayft.actors.platform import driver_without_pandas  # noqa: F401  # before neo4j

# isort: split
from rayft.actors.base import limits
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES
from rayft.actors.database.gateway.bolt_settings import BoltSettings
from rayft.actors.database.gateway.gateway import Gateway
from rayft.actors.database.rpc.cluster_name import NO_NAME
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.peer_decisions import PeerDecisions
from tests.servers.gateway.pretending import PretendingServer
from tests.servers.gateway.real_servers import RealServers


async def _serve(parent: Connection, directory: str, settings: dict[str, Any]) -> None:
    if "origins" in settings:
        settings["origins"] = tuple(settings["origins"])
    real = settings.pop("servers", "") == "real"
    if "administrator" in settings:
        passwords._LOG_N = 4  # here nobody guesses, and everybody waits
        login = settings.pop("administrator")
        administrator = login and (login[0], passwords.hash_password(login[1]))
        settings["authentication"] = AuthenticationSettings(True, administrator)
    gateway = Gateway(
        1,
        directory,
        os.getpid(),
        20_000,
        DEFAULT_QUERIES,
        BoltSettings(**settings),
        asyncio.get_running_loop(),
    )
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    description = await gateway.start("127.0.0.1", port, f"127.0.0.1:{port}")
    if "refused" in description:
        parent.send(description)
        return

    def store(entry) -> None:
        draft = Path(directory, "entry.draft")
        draft.write_text(json.dumps(asdict(entry)))
        draft.replace(Path(directory, "entry.json"))

    await gateway.publish("127.0.0.1", store)
    parent.send(description)
    if real:
        servers = RealServers(gateway)
        handle = servers.introductions()[0].handle
        itself = Introduction(handle=handle, **description)
        # It says where it is, and nobody is there.
        other = Introduction("gateway", 2, 1, handle, address="127.0.0.1:7688", key=2)
        await gateway.introduce([*servers.introductions(), itself, other])
        running = asyncio.create_task(servers.run())
        running.add_done_callback(lambda task: task.result())
    else:
        server = PretendingServer(gateway.deliver)
        itself = Introduction(handle=server, **description)
        await gateway.introduce([Introduction("server", 1, 1, server), itself])
        gateway.announcements.of_leader(1, 1, 1, 1, 2, 0, NO_NAME, PeerDecisions((1, "", 1, "")))
    await asyncio.get_running_loop().run_in_executor(None, parent.poll, None)


def main(parent: Connection, directory: str, settings, changed_limits, environment) -> None:
    """Send the gateway's description to ``parent``, and serve until that connection ends."""
    os.environ.clear()
    os.environ.update(environment)
    tempfile.tempdir = None
    for name, value in changed_limits.items():
        assert hasattr(limits, name)
        setattr(limits, name, value)
    uvloop.run(_serve(parent, directory, settings))
