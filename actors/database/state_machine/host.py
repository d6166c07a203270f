"""Defines ``Host``, the interface through which the state machine uses the rest of its server.

Through it, the state machine posts events to the server loop, schedules tasks in its own thread,
and asks about the Raft state. ``server/server_host.py`` implements it.
"""

from collections.abc import Collection
from typing import Any, Protocol

from rayft.actors.database.execution.runtime import Task
from rayft.actors.database.rpc.peer_messages import SnapshotPieceWanted
from rayft.actors.database.state_machine.divergence import Divergence
from rayft.actors.raft.round_trip import QuorumRoundTrip


class Host(Protocol):
    """The server's services to its state machine. None of the methods blocks.

    Any thread may call ``post``, ``submit`` and ``leased_index``.
    """

    server_id: int
    # The leader accepts no new writes while a proposal has been uncommitted for longer than this.
    replication_timeout_s: float
    # The index of the last entry that an earlier process could not apply, or 0.
    failed_index: int

    def post(self, event: Any) -> None:
        """Put an event into the server's mailbox."""

    def post_applied(self, index: int) -> None:
        """Tell the server loop up to which index the log is applied."""

    def submit(self, task: Task) -> None:
        """Run a task in the state machine's thread, and ``StateMachine.run_pending`` after it."""

    def leased_index(self) -> int:
        """The index that a read must include while this leader has a lease; else -1."""

    def round_trip(self) -> QuorumRoundTrip:
        """This leader's round trip to the nearest majority."""

    def voters(self) -> Collection[int]: ...

    def witnesses(self) -> Collection[int]: ...

    def member_formats(self) -> tuple[int, bool]:
        """The newest format that all members read, and whether all have the same one."""

    def free_bytes(self) -> int:
        """The number of free bytes on the disk of the data directory."""

    def new_id(self) -> str:
        """Generate 32 random hexadecimal digits, such as the id of a new cluster or a restore."""

    def cluster_changed(self, cluster_id: str, log_format: int) -> None: ...

    def diverged(self, divergence: Divergence) -> None:
        """Record that this server's graph has diverged. The caller then raises ``Diverged``."""

    def entry_failed(self, index: int, awaits_leader: str) -> None:
        """Record the ``failed_index`` of the next process. The caller then ends this one.

        Unless ``awaits_leader`` is empty, it describes the failure, and that process only waits.
        """

    def send_snapshot_piece(self, peer: int, wanted: SnapshotPieceWanted) -> None:
        """Send a piece of a snapshot to a witness, or to a server in quarantine."""
