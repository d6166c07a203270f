"""The services that a real server offers to its state machine.

The state machine reaches its server only through the interface ``Host``
(``state_machine/host.py``), so that tests can run it without one. This module implements that
interface.
"""

from collections.abc import Callable, Collection

from rayft.actors.base.logs import log
from rayft.actors.database.rpc.envelope import EnvelopeSealer
from rayft.actors.database.rpc.peer_messages import (
    SnapshotPieceWanted,
)
from rayft.actors.database.server.environment import (
    OpenDataDirectory,
    ServerEnvironment,
)
from rayft.actors.database.server.keeper import ServerKeeper
from rayft.actors.database.server.mailbox import Mailbox
from rayft.actors.database.server.server_settings import ServerSettings
from rayft.actors.database.state_machine.failed_entry import (
    note_awaits_leader,
    note_failed_index,
    read_failed_index,
)
from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.round_trip import QuorumRoundTrip


class ServerHost:
    """Gives a state machine access to its server, by implementing the ``Host`` interface.

    ``send_snapshot_piece`` sends a peer a piece of a snapshot.
    """

    def __init__(
        self,
        settings: ServerSettings,
        directory: OpenDataDirectory,
        environment: ServerEnvironment,
        mailbox: Mailbox,
        core: RaftCore,
        sender: EnvelopeSealer,
        keeper: ServerKeeper,
        send_snapshot_piece: Callable[[int, SnapshotPieceWanted], None],
    ) -> None:
        self.server_id = settings.server_id
        self.replication_timeout_s = settings.replication_timeout_ms / 1000
        self.failed_index = read_failed_index(directory.disk)
        self.post = mailbox.post
        self.post_applied = mailbox.post_applied
        self.submit = mailbox.machine.submit
        self.send_snapshot_piece = send_snapshot_piece
        self.new_id = environment.new_cluster_id
        self.diverged = keeper.open_case
        self._directory = directory
        self._clock = environment.clock
        self._is_in_process = environment.is_in_process
        self._core = core
        self._sender = sender

    def leased_index(self) -> int:
        return self._core.leased_index(int(self._clock() * 1000))

    def round_trip(self) -> QuorumRoundTrip:
        return self._core.quorum_round_trip

    def voters(self) -> Collection[int]:
        return self._core.membership.voters

    def witnesses(self) -> Collection[int]:
        return self._core.membership.witnesses

    def member_formats(self) -> tuple[int, bool]:
        return self._sender.common_format, self._sender.all_alike

    def free_bytes(self) -> int:
        return self._directory.disk.free_bytes()

    def cluster_changed(self, cluster_id: str, log_format: int) -> None:
        if cluster_id:
            self._directory.join(cluster_id)
            self._sender.join(cluster_id)
        self._sender.format_in_force = log_format
        log.info("member of cluster", cluster_id=cluster_id, log_format=log_format)

    def entry_failed(self, index: int, awaits_leader: str) -> None:
        note_failed_index(self._directory.disk, index)
        if awaits_leader and not self._is_in_process:
            note_awaits_leader(self._directory.disk, awaits_leader)
