"""Keeps a server that cannot apply a log entry running until it can copy a leader's state.

It votes and acknowledges, since a healthy server may need that to lead, but does not campaign. Its
files stay as they are until a leader proves that it has got past the entry. So if no server can
apply the entry, a corrected version or ``rayft recover`` can still open those of each. The wait has
no end: a server that runs can tell ``rayft status`` about the entry.
"""

from rayft.actors.base.errors import Restart
from rayft.actors.base.logs import log
from rayft.actors.database.rpc.peer_messages import (
    AuxiliaryMessage,
    SendAuxiliary,
    SnapshotPiece,
    SnapshotPieceWanted,
)
from rayft.actors.database.state_machine.divergence import Divergence
from rayft.actors.database.state_machine.failed_entry import repeated_failure_text
from rayft.actors.database.state_machine.without_graph.log_only import RETRY_SECONDS, LogOnlyMachine


class WaitingMachine(LogOnlyMachine):
    """The state machine of a server that waits for a leader's state. Call ``wait`` first."""

    def wait(self, failure: str) -> None:
        """Begin to wait. ``failure`` describes the entry and its error."""
        self._failure = failure
        self._asked_at = float("-inf")
        log.critical("this server waits for a leader, to take its state", found=failure)

    @property
    def health(self) -> str:
        return repeated_failure_text(self._failure, self.host.failed_index)

    def restored(self) -> None:
        raise Restart("the server has received a newer state")

    def on_auxiliary_message(self, peer: int, message: AuxiliaryMessage) -> None:
        """Enter quarantine once the leader shows a snapshot from after the entry."""
        index = self.host.failed_index
        if isinstance(message, SnapshotPiece) and peer == self._leader and message.index >= index:
            self._give_up(Divergence(index, index, self._failure))

    def sweep(self, now: float) -> None:
        if self._leader and now - self._asked_at >= RETRY_SECONDS:
            self._asked_at = now
            self.host.post(
                SendAuxiliary(self._leader, SnapshotPieceWanted(self.host.failed_index, 0, 0, 0))
            )
