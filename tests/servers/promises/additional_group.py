"""A second group beside an opened database: one more real server behind the same gateway."""

import asyncio
from contextlib import ExitStack
from pathlib import Path
from threading import Event, Thread

from rayft.actors.base import formats
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.moving import keep_moving
from rayft.actors.database.gateway.cluster.publishing import change_groups, publish
from rayft.actors.database.groups.changes import CreateGroup
from rayft.actors.database.rpc.codec import decode_replies, encode_replies
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.in_process.database import SWEEP_SECONDS, InProcessDatabase
from rayft.actors.launch.in_process.server import ADDRESS, SERVER_ID, InProcessServer

GROUP = 1


class AdditionalGroup:
    """Runs the group until ``cleanup`` closes.

    It is also the ``ServerLinks`` of the group's server.
    """

    def __init__(self, opened: InProcessDatabase, path: Path, cleanup: ExitStack) -> None:
        self._gateway, self._ended = opened.gateway, Event()
        self._router = self._gateway._router.in_group(GROUP)
        self._router._send = lambda _, data: self._server.submit(self._router.view.key, data)
        directory = DataDirectory.open(path, SERVER_ID)
        cleanup.callback(directory.close)
        self._server = InProcessServer(
            directory, opened.queries, self, opened._fail, Event(), cleanup
        )
        for server in opened.server, self._server:
            server.assembly.machine.commands.sharing.refusal = ""
        opened.direct_reads = None  # they know only the first group
        (sweeper := Thread(target=self._sweep)).start()
        cleanup.callback(sweeper.join)
        cleanup.callback(self._ended.set)
        self._gateway._start(self._create()).result()

    async def _create(self) -> None:
        caller = Caller(self._gateway._router)
        life = Introduction("server", SERVER_ID, 1, None, format=formats.NEWEST, group=GROUP)
        self._router.meet(life)
        await change_groups(caller, CreateGroup("0" * 32, {SERVER_ID: ADDRESS}, (SERVER_ID,)))
        await publish(caller, [GROUP], 60)
        self._moving = asyncio.create_task(keep_moving(caller))

    def _sweep(self) -> None:
        while not self._ended.wait(SWEEP_SECONDS):
            self._server.assembly.sweep()

    def send(self, peer, data, traffic):
        raise AssertionError("a group of one has no peers")

    def connected(self):
        return ()

    def reply(self, gateway, replies):
        self._gateway._call_soon(self._router.on_replies, decode_replies(encode_replies(replies)))

    def announce(self, server_id, incarnation, *news):
        self._gateway._call_soon(self._router.on_announcement, server_id, *news)
