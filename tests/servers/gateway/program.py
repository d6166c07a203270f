"""The process of ``running.GatewayProcess``: a real ``Gateway``, and a server that pretends.

    python -m tests.servers.gateway.program DIRECTORY SETTINGS LIMITS [PORT]

SETTINGS is a JSON object of fields of ``BoltSettings``, LIMITS of constants of ``actors.limits``.
Two more of them are for this program: ``"servers": "real"`` starts three real servers instead, and
``"administrator": [name, password]`` switches users on. PORT is chosen if it is not given.
Prints the gateway's description; ends when stdin does.
"""

from __future__ import annotations

import asyncio
import json
import os
import socket
import sys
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
from rayft.actors.database.rpc.introduction import Introduction
from tests.servers.gateway.pretending import PretendingServer


async def main(directory: str, settings: dict[str, Any], port: int) -> None:
    if "origins" in settings:
        settings["origins"] = tuple(settings["origins"])
    real = settings.pop("servers", "") == "real"
    if "administrator" in settings:
        passwords._LOG_N = 4  # here nobody guesses, and everybody waits
        name, password = settings.pop("administrator")
        administrator = name, passwords.hash_password(password)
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
    if not port:
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
    description = await gateway.start("127.0.0.1", port, f"127.0.0.1:{port}")
    print(json.dumps(description), flush=True)
    if "refused" in description:
        return
    if real:
        from tests.servers.gateway.real_servers import RealServers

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
        gateway.announce(1, 1, 1, 2)
    await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)


if __name__ == "__main__":
    for name, value in json.loads(sys.argv[3]).items():
        assert hasattr(limits, name)
        setattr(limits, name, value)
    port = int(sys.argv[4]) if len(sys.argv) > 4 else 0
    uvloop.run(main(sys.argv[1], json.loads(sys.argv[2]), port))
