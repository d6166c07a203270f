"""Decides what a server does when it finds one of its own files damaged.

It can repair the block from another server, go into quarantine until it has another server's state,
or fail the read. The storage layer reports damage through the interface ``Keeper``, which this
module implements.
"""

import threading
from collections.abc import Callable
from typing import NoReturn

from rayft.actors.base.errors import Diverged, Restart
from rayft.actors.base.logs import log
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.server.repair.repairing import Repairer
from rayft.actors.database.state_machine.divergence import Divergence
from rayft.actors.database.state_machine.without_graph.quarantine import (
    open_case,
)
from rayft.actors.database.storage.damage import DamageError, Keeper
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.actors.raft.core import RaftCore
from rayft.graph.values.temporal.values import date_time_of


class ServerKeeper(Keeper):
    """Reacts to missing or damaged blocks in a server's snapshots, as their ``Keeper``.

    Until ``begin_repairs`` is called, damage to a whole file makes the server refuse its directory.
    ``fail`` ends the process.
    """

    may_lack_blocks = True

    def __init__(
        self,
        server_id: int,
        disk: Disk,
        runtime: Runtime,
        fail: Callable[[BaseException], None],
        *,
        has_graphs: bool,
    ) -> None:
        self._server_id = server_id
        self._disk = disk
        self._runtime = runtime
        self._fail = fail
        self._reporting = threading.Lock()  # two threads may report damage at once
        self._repairer: Repairer | None = None
        self._core: RaftCore | None = None
        self._has_graph = False
        self.snapshots = SnapshotStore(
            disk, clock=runtime.clock, has_graphs=has_graphs, keeper=self
        )

    def begin_repairs(self, repairer: Repairer, core: RaftCore, *, has_graph: bool) -> None:
        """Repair damage from now on, because the server is built."""
        self._core = core
        self._has_graph = has_graph
        self._repairer = repairer

    def open_case(self, divergence: Divergence) -> None:
        """Record on the disk that the server's next start is in quarantine."""
        text = date_time_of(self._runtime.now()).iso_format()
        time = text[:19].replace("-", "").replace(":", "") + "Z"  # as in 20191231T235959Z
        open_case(self._disk, divergence, time)

    def offer(self, name: bytes, data: Callable[[], bytes]) -> None:
        self.snapshots.blocks.offer(name, data)

    def error_of(self, database: int) -> DamageError:
        return self._repairer.error_of(database) if self._repairer else super().error_of(database)

    def may_have_last_copy(self) -> bool:
        return self._repairer is not None and self._repairer.may_have_last_copy()

    def holds_log(self) -> bool:
        return self._repairer is not None and self._repairer.holds_log()

    def on_missing(self, name: bytes, what: str) -> NoReturn:
        """Start the repair of a damaged block, and fail the read."""
        if self._repairer is None:
            super().on_missing(name, what)
        if not self._has_graph:
            self.on_damage(what)
        self._repairer.on_missing(name, what)

    def on_rot(self, what: str) -> None:
        """Restart, because memory may hold data that was read from a block after its corruption."""
        if self._repairer is not None:
            self._fail(Restart(f"{what}, and was in use"))

    def on_damage(self, what: str) -> NoReturn:
        """Handle damage that cannot be repaired block by block, by entering quarantine.

        A server without another voter goes on, and fails the work that needs the file.
        """
        if self._repairer is None or self._core is None:
            super().on_damage(what)
        log.critical("a file of the newest snapshot is damaged", reason=what)
        if set(self._core.membership.voters) - {self._server_id}:
            index = self._core.log.snapshot.index
            with self._reporting:
                self.open_case(Divergence(index, index, what))
            self._fail(Diverged(what))
        self._repairer.beyond_repair = what
        raise DamageError(
            f"The data directory of server {self._server_id} is damaged: {what}. No other server "
            "has a copy. Restore a backup into a new cluster."
        )
