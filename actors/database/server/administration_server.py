"""Executes the statements about servers: ADD SERVER, leadership transfers, SHOW SERVERS and others.

Only the leader executes them. ``administration_table.py`` builds the rows of SHOW SERVERS.

The ``Administrator`` belongs to the server loop's thread and receives all events there: requests,
introductions of servers and gateways, what the core proposed or refused, and, after each batch of
events, that time has passed (``turn``). It uses no thread, socket or clock itself.

A *change* is proposed as one log entry, and answered when that entry is committed. While another
change or the new leader's first entry is uncommitted, the statement waits, for at most
``PATIENCE_SECONDS``. If the leadership is lost before the statement was proposed, the answer is
NOT_LEADER and the gateway asks the next leader. If it is lost afterwards, there is no answer, and
the gateway resends the statement to a leader of a later term, marked as ``repeated``. Once that
leader's first entry is committed, its membership either has the change or never will. So it reports
success, or makes the change.

``ADD SERVER`` and ``REPLACE SERVER`` wait until the new server has introduced itself, because its
data directory's name goes into the membership with its address (``addresses.py``). ``wanted`` lists
the servers that should be started. A server that is to be a witness is notified first
(``KindWanted``): it starts again, without a graph, before it is sent any data.

No entry names the directories of a cluster's initial members, so the leader records their addresses
and directories once it has met them. It likewise records the new address of a member that
introduces itself from another address with the same directory.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from msgspec import Struct, field

from rayft.actors.base import formats
from rayft.actors.base.addresses import ServerLocation
from rayft.actors.base.confinement import LOOP, any_thread, confined_to
from rayft.actors.base.formats import installed_version
from rayft.actors.base.installation import installation
from rayft.actors.base.logs import log
from rayft.actors.base.server_notes import ServerNote
from rayft.actors.database.hosts.replacement import (
    Offers,
    Replacement,
    displaced_replacement,
    next_change,
)
from rayft.actors.database.rpc.peer_messages import AuxiliaryMessage, Connected, KindWanted
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Administer
from rayft.actors.database.server.administration_table import PeerRecord, refusal_text, server_rows
from rayft.actors.database.server.health_monitor import HealthMonitor, MonitorPorts, MonitorSettings
from rayft.actors.database.state_machine.events import FIRST_TOKEN
from rayft.actors.database.statements.administration import parse_server_action
from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.membership import MemberRole, Membership
from rayft.actors.raft.messages import (
    AddMember,
    ChangeMembership,
    MembershipChange,
    PeerDown,
    ReadIndex,
    RemoveMember,
    SetAddress,
    SetRole,
    TransferLeadership,
)
from rayft.actors.raft.ready import RefusalReason, Role
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.errors import CypherSyntaxError

# The timeouts for an earlier change to finish, and for a new server to start. Both are shorter than
# the gateway's timeout for the answer.
PATIENCE_SECONDS = 15.0
START_PATIENCE_SECONDS = 45.0
# The maximum number of pending statements on one leader.
STATEMENTS_MAX = 64
# The retry intervals for a waiting statement, and for recording a member's address.
RETRY_SECONDS = 0.05
PROPOSAL_RETRY_SECONDS = 1.0

_PACKER = Packer()
# The refusals of the Raft core after which a statement is tried again.
_WAIT = (RefusalReason.CHANGE_IN_PROGRESS, RefusalReason.NOT_READY, RefusalReason.TRANSFERRING)


class AdminRequest(Struct, frozen=True):
    """A client's statement about servers. ``deadline`` is in seconds of the server's clock."""

    gateway: int
    request: Administer
    deadline: float


class PeerMet(Struct, frozen=True):
    """The event that a server has introduced itself and was accepted.

    ``peers`` are the data directories that it knows, ``format`` is the newest that it reads
    (``formats.py``), ``version`` is its release, and ``witness`` says that it keeps no graph.
    """

    server_id: int
    incarnation: int
    place: ServerLocation = field(default_factory=ServerLocation)
    peers: tuple[tuple[int, str], ...] = ()
    format: int = formats.NEWEST
    version: str = ""
    witness: bool = False
    zone: str = ""
    installation: Mapping[str, str] = field(default_factory=dict)
    cluster_size: int = 0


class PeerRefused(Struct, frozen=True):
    """The event that a server was refused when it introduced itself. ``note`` is the reason."""

    server_id: int
    note: str


class GatewayMet(Struct, frozen=True):
    """The event that a server's gateway has started at ``address``.

    ``open`` says that the gateway requires no login.

    ``key`` identifies the process. One server may have several at one address.
    """

    server_id: int
    address: str
    open: bool = False
    key: int = 0


class GatewayGone(Struct, frozen=True):
    """The event that a gateway's process has ended."""

    key: int


AdministratorEvent = AdminRequest | PeerMet | PeerRefused | GatewayMet | GatewayGone | PeerDown


class _Pending(Struct):
    """A statement about servers that has not been answered yet."""

    gateway: int
    request: Administer
    statement: c.ServerAction
    patience: float  # the time until which it may wait to be proposed
    deadline: float
    index: int = 0  # the log index of the change, once it is proposed
    term: int = 0
    proposed: bool = False  # handed to the core, which has not refused it
    retry_at: float = 0.0
    reason: RefusalReason | None = None  # why the statement is waiting


class Administrator:
    """Executes statements about servers on the leader: membership, transfer and SHOW SERVERS.

    Args:
        core: the Raft core, which is given membership changes, reads and transfers.
        reply: sends a reply to a gateway.
        place, zone, incarnation: this server's location, and how often it has been started.
        silent_ms: the time without an answer after which a server counts as down.
        unhealthy: returns the servers' health problems, by id.
        has_users: returns whether the cluster has users, so that clients should have to log on.
        health: judges the servers, and moves the leadership.
        send: sends a message to another server.
    """

    def __init__(
        self,
        core: RaftCore,
        reply: Callable[[int, Reply], None],
        *,
        place: ServerLocation = ServerLocation(),  # noqa: B008  # immutable
        zone: str = "",
        incarnation: int = 0,
        silent_ms: int = 1000,
        unhealthy: Callable[[], Mapping[int, Sequence[ServerNote]]] = dict,
        has_users: Callable[[], bool] = bool,
        health: HealthMonitor | None = None,
        send: Callable[[int, AuxiliaryMessage], None] = lambda peer, message: None,
    ) -> None:
        self._send = send
        self._core = core
        self._reply = reply
        self._silent_ms = silent_ms
        self._unhealthy = unhealthy
        self._has_users = has_users
        self.health = health or HealthMonitor(core, MonitorSettings(), MonitorPorts())
        version = installed_version()
        me = PeerRecord(place, alive=True, incarnation=incarnation, version=version, zone=zone)
        me.installation = installation()
        # What is known of each server that has introduced itself, and of this one, by server id.
        self.met: dict[int, PeerRecord] = {core.server_id: me}
        self.refusal = ""  # if set, the reason why all changes to servers are refused
        # The addresses, by id, of servers to be added that have not started.
        self.wanted: dict[int, str] = {}
        self._pending: dict[int, _Pending] = {}  # keyed by the token given to the Raft core
        # The tokens of the changes that the leader itself has proposed.
        self._own_proposals: set[int] = set()
        self._next_proposal_at = 0.0
        self._offers = Offers()
        self._next_token = FIRST_TOKEN
        self._now = 0.0
        self._caught_up: set[int] = set()  # the learners that have caught up under this leadership

    # ----------------------------------------------------------------- events

    @confined_to(LOOP)
    def take(self, event: AdministratorEvent, now: float) -> None:
        """Handle a request or an event about a peer.

        ``now`` is in seconds of the server's clock.
        """
        self._now = now
        if isinstance(event, AdminRequest):
            self._accept_statement(event)
        elif isinstance(event, PeerDown):
            if event.peer in self.met:
                self.met[event.peer].alive = False
        elif isinstance(event, GatewayGone):
            for known in self.met.values():
                known.gateways.pop(event.key, None)
                # The newest remaining gateway gives the server's Bolt address.
                newest_gateway = next(reversed(known.gateways.values()), ("", known.open))
                known.bolt_address, known.open = newest_gateway
        else:
            known = self.met.setdefault(event.server_id, PeerRecord())
            if isinstance(event, PeerMet):
                known.place = event.place
                known.alive = True
                known.note = ""
                known.incarnation, known.version = event.incarnation, event.version
                known.witness, known.format, known.zone = event.witness, event.format, event.zone
                known.installation = event.installation
                known.cluster_size = event.cluster_size
                # The former process's connections no longer count.
                known.connected = None if known.connected is None else {}
                self._next_proposal_at = 0.0
            elif isinstance(event, GatewayMet):
                known.bolt_address, known.open = event.address, event.open
                known.gateways[event.key] = event.address, event.open
            else:
                # A server was refused. Only note why: the real member with this id may still run.
                known.note = event.note

    def connected(self, server_id: int, message: Connected) -> None:
        """Record which peers a server can reach, and how many entries it has yet to apply."""
        known = self.met.setdefault(server_id, PeerRecord())
        known.connected = dict(message.servers)
        known.unapplied = message.unapplied

    # ----------------------------------------------------------------- requests

    def _accept_statement(self, event: AdminRequest) -> None:
        """Accept a client's statement if this server leads, and start on it."""
        request = event.request
        if self._core.role is not Role.LEADER or request.term != self._core.term:
            self._not_leader(event.gateway, request)
            return
        try:
            statement = parse_server_action(request.query)
        except CypherSyntaxError as error:
            self._fail(event.gateway, request, str(error), codes.STATEMENT_SYNTAX_ERROR)
            return
        if self.refusal and not isinstance(statement, c.ShowServers):
            self._fail(event.gateway, request, self.refusal, codes.UNSUPPORTED_COMMAND)
            return
        if len(self._pending) >= STATEMENTS_MAX:
            self._answer(event.gateway, request, Status.OVERLOADED)
            return
        adds = isinstance(statement, c.AddServer | c.ReplaceServer)
        seconds = START_PATIENCE_SECONDS if adds else PATIENCE_SECONDS
        patience = min(event.deadline, self._now + seconds)
        pending = _Pending(event.gateway, request, statement, patience, event.deadline)
        self._propose_or_wait(pending)

    def _propose_or_wait(self, pending: _Pending) -> None:
        """Pass a pending statement to the Raft core, or let it wait if that is not possible yet."""
        statement = pending.statement
        if isinstance(statement, c.ShowServers):
            self._core.step(ReadIndex(self._store_pending(pending)))
            return
        # An earlier leader may have made the change already (see the module's docstring).
        if pending.request.repeated:
            if not self._is_settled():
                self._keep_for_retry(pending, RefusalReason.NOT_READY)
                return
            if self._is_in_effect(statement):
                self._answer_success(pending)
                return
        if isinstance(statement, c.TransferTo):
            self._transfer(pending, statement.server_id)
            return
        change = self._membership_change(statement, any_id=pending.request.any_id)
        if change is None:  # the server to be added is not ready yet
            self._keep_for_retry(pending, None)
            return
        pending.proposed = True
        self._core.step(ChangeMembership(self._store_pending(pending), change))

    def _transfer(self, pending: _Pending, target: int) -> None:
        """Hand the leadership to ``target``, or with 0 to any server, as an operator's choice."""
        self.health.record_choice(target)
        if target == self._core.server_id:
            self._answer_success(pending)
            return
        pending.proposed = True
        self._core.step(TransferLeadership(self._store_pending(pending), target))

    def _membership_change(
        self, statement: c.ServerAction, *, any_id: bool
    ) -> MembershipChange | None:
        """The membership change for a statement; None while the new server has not appeared."""
        match statement:
            case c.AddServer(server_id, address, learner, witness):
                role = MemberRole.LEARNER if learner else MemberRole.JOINING
                return self._addition(AddMember(server_id, role, address, 0, witness, any_id))
            case c.ReplaceServer(old_id, server_id, address, witness):
                role = MemberRole.JOINING
                return self._addition(AddMember(server_id, role, address, old_id, witness, any_id))
            case c.RemoveServer(server_id):
                return RemoveMember(server_id)
            case c.PromoteServer(server_id):
                return SetRole(server_id, MemberRole.VOTER)
            case c.DemoteServer(server_id):
                return SetRole(server_id, MemberRole.LEARNER)
            case _:
                raise AssertionError(statement)

    def _addition(self, added: AddMember) -> AddMember | None:
        """Add the new server's data directory id to ``added``; None until that server is ready."""
        membership = self._core.membership
        server_id = added.server_id
        if server_id <= membership.last_used_id and not added.any_id:
            return added  # the core will refuse it with the reason
        peer = self.met.get(server_id)
        if peer is None or not peer.alive or not peer.place.directory:
            self.wanted[server_id] = added.address
            return None
        if peer.witness != added.witness:
            self._send(server_id, KindWanted(added.witness))
            return None
        self.wanted.pop(server_id, None)
        return replace(added, address=ServerLocation(added.address, peer.place.directory).text())

    def _is_settled(self) -> bool:
        """Whether an entry of this leader's term, and the newest membership, are both committed."""
        core = self._core
        committed = core.commit_index
        return (
            core.log.term_at(committed) == core.term and core.log.configuration.index <= committed
        )

    def _is_in_effect(self, statement: c.ServerAction) -> bool:
        """Whether the membership already shows a statement's effect, from an earlier leader."""
        membership = self._core.membership
        match statement:
            case c.AddServer(server_id) | c.ReplaceServer(_, server_id):
                return membership.get(server_id) is not None
            case c.RemoveServer(server_id):
                return membership.get(server_id) is None and server_id <= membership.last_used_id
            case c.PromoteServer(server_id):
                return server_id in membership.voters
            case c.DemoteServer(server_id):
                member = membership.get(server_id)
                return member is not None and member.role is MemberRole.LEARNER
            case c.TransferTo(server_id):
                return server_id in (0, self._core.server_id)
            case _:
                return False

    # --- results from Raft --------------------------------------------------------------

    @confined_to(LOOP)
    def proposed(self, token: int, index: int, term: int) -> None:
        """Record the index and term at which a membership change was appended."""
        pending = self._pending.get(token)
        if pending is not None:
            pending.index = index
            pending.term = term

    @confined_to(LOOP)
    def refused(self, token: int, reason: RefusalReason) -> None:
        """Handle the core's refusal of a membership change, a leadership transfer or a read."""
        if token in self._own_proposals:
            self._own_proposals.discard(token)
            self._next_proposal_at = self._now + PROPOSAL_RETRY_SECONDS
            return
        pending = self._pending.pop(token, None)
        if pending is None:
            return
        pending.proposed = False
        if reason is RefusalReason.NOT_LEADER:
            self._not_leader(pending.gateway, pending.request)
        elif reason is RefusalReason.OVERLOADED:
            self._answer(pending.gateway, pending.request, Status.OVERLOADED)
        elif reason in _WAIT:
            self._keep_for_retry(pending, reason)
        else:
            self._refuse(pending, reason)

    @confined_to(LOOP)
    def read_ready(self, token: int) -> None:
        """Answer a statement that waited for a majority to confirm the leadership."""
        if (pending := self._pending.pop(token, None)) is not None:
            self._answer_success(pending)

    # ----------------------------------------------------------------- time

    @property
    def follows_log(self) -> bool:
        """Whether pending statements or learners depend on the progress of the log.

        If so, ``turn`` must run after every batch of events, even one of only writes and reads.
        """
        return bool(self._pending or self._core.log.membership.learners)

    @confined_to(LOOP)
    def turn(self, now: float) -> None:
        """Answer, retry or give up the pending statements. It runs after a batch of events."""
        self._now = now
        for token, pending in list(self._pending.items()):
            self._advance(token, pending)
        self.health.turn(round(now * 1000), self.met)
        if self._core.role is Role.LEADER:
            self._correct_addresses()
            self._record_learners()
        else:
            self.wanted.clear()
            self._own_proposals.clear()
            self._caught_up.clear()

    def _advance(self, token: int, pending: _Pending) -> None:
        """Move one pending statement on, after a batch of events.

        A transfer waits for the election, and a change in the log waits for its commit. A statement
        that is not proposed yet is tried again, until its patience or the leadership ends.
        """
        leads = self._core.role is Role.LEADER and self._core.term == pending.request.term
        if isinstance(pending.statement, c.TransferTo) and pending.proposed:
            self._advance_transfer(token, pending, leads)
        elif pending.index:
            if self._is_committed(pending):
                del self._pending[token]
                self._answer_success(pending)
        elif not leads:
            if not pending.proposed:
                del self._pending[token]
                self._not_leader(pending.gateway, pending.request)
        elif not pending.proposed and not isinstance(pending.statement, c.ShowServers):
            if self._now >= pending.patience:
                del self._pending[token]
                self._refuse(pending, pending.reason)
            elif self._now >= pending.retry_at:
                del self._pending[token]
                self._propose_or_wait(pending)
        if self._now >= pending.deadline:  # its gateway does not wait for it any more
            self._pending.pop(token, None)

    def _advance_transfer(self, token: int, pending: _Pending, leads: bool) -> None:
        leader = self._core.leader
        if leads or not leader:
            return  # the election has no result yet
        del self._pending[token]
        assert isinstance(pending.statement, c.TransferTo)
        wanted = pending.statement.server_id
        if wanted in (0, leader):
            self._answer_success(pending)
        else:
            self._fail(
                pending.gateway,
                pending.request,
                f"Server {leader} was elected instead of server {wanted}. Try again.",
                codes.DATABASE_UNAVAILABLE,
            )

    def _is_committed(self, pending: _Pending) -> bool:
        """Whether a statement's entry is committed, and was not replaced by another leader's."""
        log_ = self._core.log
        index = pending.index
        return index <= self._core.commit_index and (
            index < log_.first_index or log_.term_at(index) == pending.term
        )

    # ----------------------------------------------------------------- recording members

    def _correct_addresses(self) -> None:
        """Propose to correct a member's recorded address, or else to admit a replacement."""
        if self._now < self._next_proposal_at or self._own_proposals or not self._is_settled():
            return
        self._next_proposal_at = self._now + PROPOSAL_RETRY_SECONDS
        for member in self._core.membership.members:
            peer = self.met.get(member.server_id)
            if peer is None or not peer.alive or not peer.place.directory:
                continue
            recorded = ServerLocation.of(member.address)
            place = ServerLocation(peer.place.address or recorded.address, peer.place.directory)
            # Never replace a recorded directory: a server with another one is not this member, and
            # is refused when it connects.
            if recorded == place or recorded.directory not in ("", place.directory):
                continue
            text = place.text()
            log.info("noting a member's place", member=member.server_id, place=text)
            self._propose_own(SetAddress(member.server_id, text))
            return
        self._admit_replacement()

    def _admit_replacement(self) -> None:
        """Remove a displaced replacement, or propose the next change for one that waits."""
        membership = self._core.membership
        if removal := displaced_replacement(membership, self.unheard):
            log.warning(
                "removing a replacement whose predecessor is back", server=removal.server_id
            )
            self._propose_own(removal)
            return
        for server_id, peer in sorted(self.met.items()):
            is_waiting = peer.alive and server_id > membership.last_used_id
            if not (is_waiting and peer.cluster_size) or self.refusal:
                continue
            replacement = Replacement(server_id, peer.place.address, peer.cluster_size)
            change = next_change(membership, self.unheard, replacement)
            if isinstance(change, str):
                peer.note = f"waits to be admitted, because {change}"
                continue
            peer.note = ""
            if ready := self._addition(change) if isinstance(change, AddMember) else change:
                log.warning("admitting an empty server", server=server_id, change=str(ready))
                self._propose_own(ready)
            return

    def _propose_own(self, change: MembershipChange) -> None:
        """Propose a change that no client has asked for."""
        token = self._new_token()
        self._own_proposals = {token}
        self._core.step(ChangeMembership(token, change))

    @any_thread
    def offer_id(self, asker: Replacement, taken: Sequence[int]) -> int | str:
        """Answer an empty host; see ``Offers.offer``. The answer of a follower is empty."""
        if self._core.role is not Role.LEADER:
            return ""
        taken = [*taken, *self.met.copy()]
        membership = self._core.membership
        return self.refusal or self._offers.offer(membership, self.unheard, asker, taken, self._now)

    def membership_changed(self, membership: Membership) -> None:
        """Log a new membership, and check its members' addresses again."""
        self._own_proposals.clear()
        self._next_proposal_at = 0.0
        log.info("membership", members=_members_for_log(membership))

    def _record_learners(self) -> None:
        """Note the learners that have reached the commit index, and so may answer reads."""
        membership = self._core.membership
        if not membership.learners:
            self._caught_up.clear()
            return
        committed = self._core.commit_index
        progress = {p.peer: p.match_index for p in self._core.status().progress}
        for server_id in membership.learners:
            if progress.get(server_id, -1) >= committed:
                self._caught_up.add(server_id)

    @property
    def readers(self) -> tuple[int, ...]:
        """The members that may answer reads: voters with a graph, and caught-up learners."""
        membership = self._core.membership
        learners = [
            m.server_id
            for m in membership.members
            if m.role is MemberRole.LEARNER and m.server_id in self._caught_up
        ]
        voters = set(membership.voters) - set(membership.witnesses)
        return tuple(sorted((*voters, *learners)))

    @property
    def unheard(self) -> tuple[int, ...]:
        """The members that have not answered this leader lately."""
        since_ms = int(self._now * 1000) - self._silent_ms
        return tuple(p.peer for p in self._core.status().progress if p.heard_ms < since_ms)

    # ----------------------------------------------------------------- answers

    def _store_pending(self, pending: _Pending) -> int:
        """Store a statement as pending under a new token, and return that token."""
        token = self._new_token()
        self._pending[token] = pending
        return token

    def _new_token(self) -> int:
        self._next_token += 1
        return self._next_token

    def _keep_for_retry(self, pending: _Pending, reason: RefusalReason | None) -> None:
        """Keep a statement for a retry. ``reason`` is None while its new server is not ready."""
        pending.reason = reason
        pending.retry_at = self._now + RETRY_SECONDS
        self._store_pending(pending)

    def _answer_success(self, pending: _Pending) -> None:
        """Answer a statement that has succeeded: with the table of servers, or with a sentence."""
        statement = pending.statement
        if isinstance(statement, c.ShowServers):
            now_ms = int(self._now * 1000)
            fields, rows = server_rows(
                self._core,
                self.met,
                self._silent_ms,
                now_ms,
                self._unhealthy(),
                self.health.problems,
                has_users=self._has_users(),
                with_notes=pending.request.with_notes,
            )
        else:
            fields = ["result"]
            rows = [[_result_text(statement, self._core.leader)]]
            log.info("administration", statement=str(statement), index=pending.index)
        body = _PACKER.pack([fields, rows])
        self._answer(pending.gateway, pending.request, Status.DONE, body=body)

    def _refuse(self, pending: _Pending, reason: RefusalReason | None) -> None:
        code, message = refusal_text(
            pending.statement, reason, self._core, self.met, self.health.problems
        )
        self._fail(pending.gateway, pending.request, message, code)
        if isinstance(pending.statement, c.AddServer | c.ReplaceServer):
            self.wanted.pop(pending.statement.server_id, None)

    def _fail(self, gateway: int, request: Administer, message: str, code: str) -> None:
        head = code.encode()
        body = message.encode()
        self._answer(gateway, request, Status.FAILED, head=head, body=body)

    def _not_leader(self, gateway: int, request: Administer) -> None:
        self._answer(gateway, request, Status.NOT_LEADER, self._core.term)

    def _answer(
        self,
        gateway: int,
        request: Administer,
        status: Status,
        index: int = 0,
        head: bytes = b"",
        body: bytes = b"",
    ) -> None:
        reply = Reply(request.id, status, index, head=head, body=body).answering(request)
        self._reply(gateway, reply)


def _result_text(statement: c.ServerAction, leader: int) -> str:
    match statement:
        case c.AddServer(server_id, _, True):
            return f"server {server_id} is a learner; SHOW SERVERS shows its progress"
        case c.AddServer(server_id, _, _, True):
            return f"server {server_id} is joining as a witness; SHOW SERVERS shows its progress"
        case c.AddServer(server_id):
            return (
                f"server {server_id} is joining and will vote once it has caught up; SHOW SERVERS "
                "shows its progress"
            )
        case c.ReplaceServer(old_id, server_id):
            return (
                f"server {server_id} is joining. Once it has caught up, it votes and server "
                f"{old_id} is removed; SHOW SERVERS shows its progress"
            )
        case c.RemoveServer(server_id):
            return f"server {server_id} has been removed; its id cannot be used again"
        case c.PromoteServer(server_id):
            return f"server {server_id} votes"
        case c.DemoteServer(server_id):
            return f"server {server_id} is a learner now, and no longer votes"
        case _:
            return f"server {leader} leads"


def _members_for_log(membership: Membership) -> Mapping[str, str]:
    return {
        str(m.server_id): f"{'WITNESS' if m.witness else m.role.name} {m.address}"
        for m in membership.members
    }
