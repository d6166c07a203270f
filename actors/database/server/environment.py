"""The interfaces through which a server reaches the outside: disk, network, clocks and threads.

``assembly.py`` builds a server from these. A real server, ``rayft.open`` and the simulator each
pass in their own implementations.
"""

import random
import uuid
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from rayft.actors.database.execution.engine_factory import NewEngine
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.health.announcement import GroupHealth
from rayft.actors.database.health.thresholds import THRESHOLDS, Thresholds
from rayft.actors.database.morsels.threads import NO_THREADS, MorselThreads
from rayft.actors.database.readers.link import ReaderLauncher
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.rpc.traffic import Traffic
from rayft.actors.database.server.stall_detector import WriteHeartbeat
from rayft.actors.database.server.threads import start_thread
from rayft.actors.database.storage.data_directory import ServerIdentity
from rayft.actors.database.storage.disk import Disk
from rayft.actors.raft.config import Randomness
from rayft.graph.engine import Engine


class OpenDataDirectory(Protocol):
    """The interface of an open data directory (``data_directory.DataDirectory``)."""

    @property
    def disk(self) -> Disk: ...

    @property
    def identity(self) -> ServerIdentity: ...

    def join(self, cluster_id: str) -> None: ...

    def remember_peer(self, server_id: int, directory: str) -> None: ...

    def set_witness(self, witness: bool) -> None: ...


class ServerLinks(Protocol):
    """Sends to other servers and to gateways without blocking, as ``transport.Transport`` does."""

    def send(self, peer: int, data: bytes, traffic: Traffic) -> None: ...

    def reply(self, gateway: int, replies: Sequence[Reply]) -> None: ...

    def connected(self) -> tuple[tuple[int, int], ...]:
        """The (id, incarnation) of each server to which messages can be sent now."""

    def announce(
        self, server_id: int, incarnation: int, term: int, leader: int, role: int
    ) -> None: ...


@dataclass(frozen=True, kw_only=True, eq=False, repr=False)
class ServerEnvironment(Runtime):
    """The effects that a server needs besides disk and network: clocks, threads, callbacks.

    ``fail`` ends the process, so on a real server it does not return. A leader calls
    ``tell_readers`` with the members that may answer reads on their own, and ``tell_unheard`` with
    those that do not respond. ``removed`` is called once this server has applied its own removal,
    and ``dismiss`` notifies another server that it was removed.
    """

    fail: Callable[[BaseException], None]
    randomness: Randomness = field(default_factory=random.Random)  # for election time-outs
    new_cluster_id: Callable[[], str] = lambda: uuid.uuid4().hex
    spawn: Callable[[str, Callable[[], None]], None] = start_thread
    tell_readers: Callable[[int, tuple[int, ...]], None] = lambda term, readers: None
    tell_unheard: Callable[[int, tuple[int, ...]], None] = lambda term, members: None
    tell_health: Callable[[GroupHealth], None] = lambda health: None  # a leader's decision
    thresholds: Thresholds = THRESHOLDS
    probes_disk: bool = False  # whether an idle disk is given a byte to sync now and then
    written_bytes: Callable[[], int] = int  # to the data directory, since the start
    removed: Callable[[], None] = lambda: None
    dismiss: Callable[[int], None] = lambda peer: None
    pause: Callable[[float], None] = lambda _: None  # throttles snapshots and digests
    # Writes the liveness record; None disables stall detection.
    write_heartbeat: WriteHeartbeat | None = None
    new_engine: NewEngine = Engine
    core: Mapping[str, Any] = field(default_factory=dict)  # further fields of ``CoreConfig``
    reader_launcher: ReaderLauncher | None = None  # None if this server cannot have reader actors
    morsel_threads: MorselThreads = NO_THREADS
    cores: int = 1  # the cores that the servers of this machine share

    @property
    def is_in_process(self) -> bool:
        """Whether this is the server of ``rayft.open``, whose failures are raised to its caller."""
        return bool(self.core.get("alone"))
