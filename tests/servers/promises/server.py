"""A real server with logins and a reader, all in this process, so that tests can count their calls.

It is what ``rayft.open`` starts, with its threads, files and Bolt port. The reader is a real one,
too, but it has threads in place of a process, and calls in place of sockets.
"""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import cache, partial
from pathlib import Path
from threading import Event
from types import SimpleNamespace
from typing import Any

import neo4j
import pytest

import rayft
from rayft.actors.base.clock import server_clock
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.execution import statement_context
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.execution.spill_files import SpillFiles
from rayft.actors.database.gateway.cluster import delivery
from rayft.actors.database.gateway.commands import tables
from rayft.actors.database.morsels import coordinator, exchange
from rayft.actors.database.morsels.threads import MorselThreads
from rayft.actors.database.readers import following, link, reader
from rayft.actors.database.readers.shared_log import SHARED_LOG_BYTES, SharedLog
from rayft.actors.database.rpc.codec import decode_requests
from rayft.actors.launch.in_process import gateway, server
from rayft.graph.engine import Engine, QueryLimits
from tests.servers.promises.additional_group import AdditionalGroup

PASSWORD = "a long password"
WAIT_SECONDS = 60.0
QUERY_MIB = 8
# After these, a statement takes another way. A busy machine must not choose it.
_PATIENCES = (
    (delivery, "READER_SECONDS"),
    (link, "SILENT_SECONDS"),
    (reader, "BEHIND_SECONDS"),
    (following, "WAIT_SECONDS_MAX"),
    (coordinator, "SILENT_SECONDS"),
    (exchange, "FAR_SECONDS"),
)


class _ReaderThreads:
    """A server's ``ReaderLauncher``, and the ``ReaderLinks`` of its one reader."""

    endpoints = ("this process",)

    def __init__(self, cleanup: ExitStack) -> None:
        self._lane = cleanup.enter_context(ThreadPoolExecutor(1))
        self._queries = cleanup.enter_context(ThreadPoolExecutor(2))
        self.connected = Event()

    def assemble(self, assemble, settings, directory, links, mailbox, around, inform):
        settings = replace(settings, queries=replace(settings.queries, readers=1))
        around = replace(around, reader_launcher=self, morsel_threads=MorselThreads(2))
        self.assembly = assemble(settings, directory, links, mailbox, around, inform)
        self.reply = links.reply
        return self.assembly

    def new_shared_log(self):
        return SharedLog(bytearray(SHARED_LOG_BYTES))

    def start(self, shared_log, receive, ended):
        assembly = self.assembly
        runtime = Runtime(run_reads=self._queries.submit, spill_files=SpillFiles())
        self.send = lambda data: assembly.mailbox.requests.submit(partial(receive, data))
        disk, settings = assembly.directory.disk, assembly.settings.queries
        self.reader = reader.Reader(
            disk, shared_log, settings, runtime, self, Engine, MorselThreads(1)
        )
        return SimpleNamespace(send=self._receive, stop=lambda: None)

    def _receive(self, data):
        self.submit(partial(self.reader.receive, data))

    def submit(self, task):
        def step():
            task()
            while 0 < self.reader.finish() < 0.001:
                pass

        with suppress(RuntimeError):  # the tests are over
            self._lane.submit(step)

    def connect(self, key, *_):
        def send(message):
            self.submit(partial(self.reader.submit, key, decode_requests(message)))

        self.connected.set()
        return SimpleNamespace(connected=True, send=send, close=lambda: None)


@dataclass
class Server:
    """What tests have of the server. ``handle`` has all rights, and no user."""

    handle: Any = None
    executors: tuple[Any, ...] = ()  # of the server and of its reader
    main: str = "neo4j"  # the database of ``handle``, which tests call neo4j
    drivers: dict[str, neo4j.Driver] = field(default_factory=dict)
    # An offset for the clock in statements' limits, so that no other deadline expires.
    late_seconds: float = 0.0


@contextmanager
def running(directory: Path, users: dict[str, str], *, further: bool = False) -> Iterator[Server]:
    """Start the server, with users by their roles. With ``further``, it is that of group 1."""
    found = Server()

    def limits(**fields):
        return QueryLimits(**fields | {"clock": lambda: server_clock() + found.late_seconds})

    with ExitStack() as cleanup:
        patch = cleanup.enter_context(pytest.MonkeyPatch.context())
        threads, new_router = _ReaderThreads(cleanup), gateway.Router

        def router(*arguments, key, **others):
            return new_router(*arguments, key=key, connect=partial(threads.connect, key), **others)

        for module, name in _PATIENCES:
            patch.setattr(module, name, WAIT_SECONDS)
        patch.setattr(statement_context, "QueryLimits", limits)
        patch.setattr(tables, "_unbound", cache(tables._unbound.__wrapped__))
        patch.setattr(passwords, "_LOG_N", 4)
        with_reader = partial(threads.assemble, server.Assembly)
        patch.setattr(server, "Assembly", server.Assembly if further else with_reader)
        patch.setattr(gateway, "Router", router)
        bolt = replace(gateway.DEFAULT_BOLT, authentication=AuthenticationSettings(True))
        patch.setattr(gateway, "DEFAULT_BOLT", bolt)
        db = cleanup.enter_context(
            rayft.open(directory, query_memory_limit_mib=QUERY_MIB, query_disk_limit_mib=64)
        )
        if further:
            patch.setattr(server, "Assembly", with_reader)
            AdditionalGroup(db._pool.own_server(), directory / "group_1" / "server_1", cleanup)
        for user, role in users.items():
            db.query(f"CREATE USER {user} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED")
            db.query(f"CREATE ROLE {role} IF NOT EXISTS")
            db.query(f"GRANT ROLE {role} TO {user}")
            options = {"auth": (user, PASSWORD), "notifications_min_severity": "OFF"}
            driver = neo4j.GraphDatabase.driver(db.serve(0), **options)
            found.drivers[user] = cleanup.enter_context(driver)
        assert threads.connected.wait(WAIT_SECONDS), "no reader has started"
        found.handle, found.executors = db, (threads.assembly.executor, threads.reader.executor)
        yield found
