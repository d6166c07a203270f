"""Tells gateways and other servers who leads, which members answer, and how healthy they are.

Gateways route their requests by these announcements, and never poll for them. The server loop calls
the announcer after each batch of events that may have changed one of these facts.

The leader also sends the members its *last-seen records* and its history of terms, by which they
detect a data directory that was rolled back (``hosts/rollbacks.py``).
"""

from collections.abc import Callable
from typing import Any

from rayft.actors.base.confinement import LOOP, any_thread, confined_to
from rayft.actors.base.logs import log
from rayft.actors.database.hosts.rollbacks import RollbackGuard, committed_terms
from rayft.actors.database.rpc.envelope import EnvelopeSealer
from rayft.actors.database.rpc.peer_messages import (
    AuxiliaryMessage,
    Connected,
    History,
    LastSeenRecords,
)
from rayft.actors.database.server.administration_server import (
    Administrator,
)
from rayft.actors.database.server.environment import (
    ServerEnvironment,
    ServerLinks,
)
from rayft.actors.database.server.health_monitor import HealthMonitor
from rayft.actors.database.storage.incarnations_file import LastSeen
from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.ready import Role


class Announcer:
    """Announces each value once, when it changes. ``send`` sends a message to another server."""

    def __init__(
        self,
        core: RaftCore,
        sender: EnvelopeSealer,
        administrator: Administrator,
        health: HealthMonitor,
        rollbacks: RollbackGuard,
        links: ServerLinks,
        environment: ServerEnvironment,
        send: Callable[[int, AuxiliaryMessage], None],
    ) -> None:
        self._server_id = core.server_id
        self._core = core
        self._sender = sender
        self._administrator = administrator
        self._health = health
        self._rollbacks = rollbacks
        self._links = links
        self._environment = environment
        self._send = send
        self._leader_logged = -1  # the leader that was logged last
        # The arguments last passed to each announcing function.
        self._told: dict[Callable[..., None], tuple[Any, ...]] = {}
        self._unheard_due = False  # set once per sweep, because finding silent members takes time
        # The membership when this leader last sent its last-seen records.
        self._membership = core.membership

    @confined_to(LOOP)
    def announce(self) -> None:
        """Announce what the Raft core's last events have changed."""
        core = self._core
        id_and_incarnation = self._server_id, self._sender.incarnation
        if core.leader:
            self._rollbacks.has_had_leader = True
        if self._announce_if_changed(
            self._links.announce, *id_and_incarnation, core.term, core.leader, int(core.role)
        ):
            self._log_leader()
            self._report_connections()
        if core.role is Role.LEADER:
            self._announce_if_changed(
                self._environment.tell_readers, core.term, self._administrator.readers
            )
            self._announce_if_changed(self._environment.tell_health, self._health.announcement)
            # This runs once per sweep, and at once after a change of membership. A new member must
            # know how much this server has stored: if this server's disk were rolled back to before
            # the change, it might form a majority by itself.
            if self._unheard_due or core.membership is not self._membership:
                self._unheard_due = False
                self._membership = core.membership
                self._announce_if_changed(
                    self._environment.tell_unheard, core.term, self._administrator.unheard
                )
                self._observe_members()
        elif core.removed:
            self._environment.removed()

    @any_thread
    def announce_again(self) -> None:
        """Have the leader announced after the next event even if unchanged, for a new gateway."""
        self._told = {}

    @any_thread
    def sweep(self) -> None:
        """Tell the leader whom this server reaches, and have silent members looked for again."""
        self._unheard_due = True
        self._report_connections()

    def _observe_members(self) -> None:
        """As the leader, record how far each member has stored the committed log."""
        status = self._core.status()
        stored = {one.peer: one.match_index for one in status.progress}
        stored[self._server_id] = status.persisted_index
        durable = {server: min(index, status.commit_index) for server, index in stored.items()}
        last_seen = self._rollbacks.observe(durable)
        self._announce_if_changed(self._send_last_seen, last_seen)
        behind = {peer for peer, index in durable.items() if index < status.commit_index}
        self._send_history(last_seen, behind)

    def _send_history(self, last_seen: tuple[LastSeen, ...], behind: set[int]) -> None:
        """Tell the members that are behind what a majority has committed under this leader."""
        core = self._core
        *peers, own = last_seen  # this server's own record is the last
        if core.log.term_at(core.commit_index) == core.term:
            for seen in (seen for seen in peers if seen.server_id in behind):
                history = History(own, seen, core.commit_index, committed_terms(core.log))
                self._send(seen.server_id, history)

    def _send_last_seen(self, last_seen: tuple[LastSeen, ...]) -> None:
        for seen in last_seen:
            if seen.server_id != self._server_id:
                self._send(seen.server_id, LastSeenRecords(last_seen))

    def _report_connections(self) -> None:
        """Report to the leader which peers this server reaches, and its unapplied entries."""
        leader = self._core.leader
        if leader not in (0, self._server_id):
            unapplied = self._core.commit_index - self._core.applied_index
            self._send(leader, Connected(self._links.connected(), unapplied))

    def _announce_if_changed(self, tell: Callable[..., None], *arguments: Any) -> bool:
        """Announce a value if it has changed, and return whether it has."""
        told = self._told  # ``announce_again`` may replace it meanwhile
        if is_new := told.get(tell) != arguments:
            told[tell] = arguments
            tell(*arguments)
        return is_new

    def _log_leader(self) -> None:
        """Log a change of leader as a follower sees it. The leader logs its own election."""
        leader = self._core.leader
        if leader == self._leader_logged:
            return
        self._leader_logged = leader
        if not leader:
            log.warning("no leader", term=self._core.term)
        elif leader != self._server_id:
            log.info("new leader", leader=leader, term=self._core.term)
