"""A server that cannot apply an entry waits for a leader, whose state it can take.

It votes and acknowledges, since a healthy server may need that to lead, but does not campaign. Its
files stay as they are until a leader is known. So if no server can apply the entry, a corrected
version or ``rayft recover`` can still open them.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

from rayft.actors.base.errors import Restart
from rayft.actors.base.logs import log
from rayft.actors.database.rpc.peer_messages import Note
from rayft.actors.database.state_machine.divergence import Divergence
from rayft.actors.database.state_machine.failed_entry import final_failure
from rayft.actors.database.state_machine.without_graph.log_only import LogOnlyMachine
from rayft.actors.raft.messages import Entry

__all__ = ["WaitingMachine"]

# If all voters are connected and elect nobody for this long, none of them can apply the entry.
ELECTION_TIMEOUTS_MAX = 10
ELECTION_SECONDS_MIN = 10.0
# The wait for a voter that is away, and may be the healthy one.
ABSENCE_SECONDS_MAX = 600.0


class WaitingMachine(LogOnlyMachine):
    """The state machine of such a server. ``wait`` must be called before anything else."""

    def wait(
        self, failure: str, connected: Callable[[], Collection[int]], timeout_s: float
    ) -> None:
        """Begin to wait. ``timeout_s`` is the longest election timeout."""
        self._failure = failure
        self._connected = connected
        self._election_s = max(ELECTION_TIMEOUTS_MAX * timeout_s, ELECTION_SECONDS_MIN)
        self._begun_at = self._clock()
        self._incomplete_at = self._begun_at  # when a voter was last missing
        log.critical("this server waits for a leader, to take its state", found=failure)

    @property
    def health(self) -> str:
        return f"{self._failure}; waiting for a leader, to take its state"

    def apply(self, entries: Sequence[Entry]) -> None:
        for entry in entries:
            self.replica.apply(entry)
        self.host.post_applied(entries[-1].index)

    def restored(self) -> None:
        raise Restart("the server has received a newer state")

    def on_peer_note(self, peer: int, note: Note) -> None:
        """Ignore the note, because this server has no state to compare or to send."""

    def sweep(self, now: float) -> None:
        index = self.host.failed_index
        if self._leader and self._leader not in self.host.witnesses():
            self._give_up(Divergence(index, index, self._failure))
        if set(self.host.voters()) - {self.host.server_id, *self._connected()}:
            self._incomplete_at = now
            if now - self._begun_at < ABSENCE_SECONDS_MAX:
                return
        elif now - self._incomplete_at < self._election_s:
            return
        raise final_failure(self._failure, index)
