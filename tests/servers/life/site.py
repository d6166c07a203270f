"""One cluster as its operator and its users reach it: real servers and gateways in this process."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

import neo4j
from bolt_cluster import BoltCluster
from little_cluster import Server

from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.cli.administration_commands import _status_without_groups
from rayft.cli.cluster_status import ClusterStatus
from rayft.handle.database import Database
from tests.servers.life.model import Graph, Node

ADMINISTRATOR, PASSWORD = "ada", "a long password"
_GRAPH = "MATCH (n) RETURN n.key, labels(n)[0], n.text, EXISTS { (n)-[:LINK]->(n) }"
_PATIENCE_SECONDS = 60  # on the servers' clock


class Site(BoltCluster):
    """A cluster with logins and checkpoints, whose servers can be started again."""

    def __init__(self, size: int = 3) -> None:
        first = ADMINISTRATOR, passwords.hash_password(PASSWORD)
        super().__init__(size, AuthenticationSettings(True, first), log_size_snapshot_threshold=40)
        self.bookmark = ""  # of the last statement
        self._drivers: dict[tuple[str, int], neo4j.Driver] = {}
        self._handles: dict[tuple[str, int], Database] = {}

    def __enter__(self) -> Site:
        super().__enter__()
        self.until(lambda: all(len(one.machine.replica.users) for one in self.servers), "a user")
        return self

    def __exit__(self, *_: object) -> None:
        for driver in self._drivers.values():
            driver.close()
        for handle in self._handles.values():
            handle.close()
        super().__exit__()

    @property
    def servers(self) -> list[Server]:
        return list(self.cluster.servers.values())

    @property
    def running(self) -> list[int]:
        return [server.id for server in self.servers if server.alive]

    # ----------------------------------------------------------------- clients

    def driver_of(self, user: str = ADMINISTRATOR, server: int = 0) -> neo4j.Driver:
        """A user's driver for a server's gateway; by default, for that of a running server."""
        key = user, server or self.running[0]
        if key not in self._drivers:
            self._drivers[key] = self.driver(
                key[1], auth=(user, PASSWORD), notifications_min_severity="OFF"
            )
        return self._drivers[key]

    def handle_of(self, user: str = ADMINISTRATOR, server: int = 0) -> Database:
        """A user's handle, as a command has it; by default, for a running server's gateway."""
        key = user, server or self.running[0]
        if key not in self._handles:
            self._handles[key] = self.handle(key[1], auth=(user, PASSWORD))
        return self._handles[key]

    def run(self, query: str, database: str = "system", **parameters: Any) -> list[list[Any]]:
        """Run a statement once, as the administrator."""
        with self.driver_of().session(database=database) as session:
            rows = session.run(query, parameters).values()
            self.bookmark = next(iter(session.last_bookmarks().raw_values), "")
            return rows

    def graph(self, database: str, user: str = ADMINISTRATOR, server: int = 0) -> Graph:
        """What a user sees in a database. A ``server`` answers itself if it can."""
        driver = self.driver_of(user, server)
        with (
            driver.session(database=database, default_access_mode=neo4j.READ_ACCESS) as session,
            session.begin_transaction() as transaction,
        ):
            rows = transaction.run(_GRAPH).values()
        graph = {key: Node(*rest) for key, *rest in rows}
        assert len(graph) == len(rows), f"{database} has a node twice"
        return graph

    def status(self) -> ClusterStatus:
        """What ``rayft status`` finds."""

        return _status_without_groups(self.handle_of().use("neo4j"))

    # ----------------------------------------------------------------- time and processes

    def skip(self, seconds: float) -> None:
        """Let time pass on the servers' clock, without waiting for it."""

        def skip() -> None:
            self.cluster.pass_time(seconds)
            self._ahead = self.cluster.now - self._loop.time()

        self.do(skip)

    @contextmanager
    def hurrying(self) -> Iterator[None]:
        """Let the servers' clock run fast, for a statement that waits for their periodic work."""

        async def hurry() -> None:
            while True:
                self._ahead += 0.05
                self._news.set()
                await asyncio.sleep(0.002)

        task = asyncio.run_coroutine_threadsafe(hurry(), self._loop)
        try:
            yield
        finally:
            task.cancel()

    def until(self, is_done: Callable[[], object], what: str) -> None:
        """Skip time until a condition holds, which may run statements."""
        for _ in range(4 * _PATIENCE_SECONDS):
            if is_done():
                return
            self.skip(0.25)
        raise AssertionError(f"waited in vain for {what}")

    def start(self, *server_ids: int) -> None:
        """Start servers that were killed, with what a power cut has left on their disks."""

        def start() -> None:
            for server in map(self.cluster.servers.__getitem__, server_ids):
                server.disk.files = server.disk.crash().files
                server.start()
                life = replace(self._lives[server.id], incarnation=server.lives)
                self._lives[server.id] = life
                for router in self.routers.values():
                    router.meet(life)

        self.do(start)
        self.settle()

    def settle(self) -> None:
        """Wait until a server leads, and all that run have applied its log."""

        def is_settled() -> bool:
            for server in self.servers:
                if server.ended is not None:
                    raise AssertionError(f"server {server.id} has ended") from server.ended
            ends = [server.core.last_index for server in self.servers if server.leads]
            applied = {one.machine.replica.applied_index for one in self.servers if one.alive}
            return applied == set(ends)

        self.until(lambda: self.do(is_settled), "a leader and its followers")

    def checkpoint(self, *server_ids: int) -> None:
        self.settle()
        for server in map(self.cluster.servers.__getitem__, server_ids):
            server.assembly.machine_thread.save_now(server.machine.replica.applied_index)
        self.skip(0)
