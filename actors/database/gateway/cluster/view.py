"""A gateway's view of the cluster: which servers and gateways are alive, and who leads.

The view is built from introductions and from what servers announce. Nothing is looked up on the
path of a query.

An *introduction* is the record in which a process says who it is and how to reach it. An
*incarnation* is one run of a server. A term is *vacant* once its leader has stepped down.
"""

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from rayft.actors.base import limits
from rayft.actors.database.gateway.cluster import proximity
from rayft.actors.database.health.announcement import GroupHealth
from rayft.actors.database.health.decision import Cause
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.raft.ready import Role

# The number of recent events that are kept, so that a server that keeps failing cannot fill memory.
EVENTS_MAX = 100
_NO_DECISION = GroupHealth()


@dataclass(slots=True, eq=False)
class Server:
    """One incarnation of a server, and this gateway's load on it."""

    introduction: Introduction
    waiting: int = 0  # the number of this gateway's requests that are pending at the server
    avoided_until: float = 0.0  # the server has refused a read, and gets no others until this time
    # Whether the server runs on the gateway's machine, and that machine has no spare processor for
    # a second busy server.
    shares_processors: bool = False
    # The last result of ``distance_checks.py``, and until when it counts.
    is_late: bool = False
    checked_until: float = 0.0


class ClusterView:
    """A gateway's knowledge of one group: its live servers and its leader, and all gateways.

    ``home`` is the id of the gateway's own server. ``clock`` returns monotonic seconds.
    """

    def __init__(self, home: int, clock: Callable[[], float], key: int = 0) -> None:
        self.home = home
        self.key = key  # identifies this gateway to servers and other gateways
        self.clock = clock
        self.leaving = False  # the gateway is shutting down, and accepts no new work
        self.table_seconds = limits.ROUTING_TABLE_SECONDS  # the TTL of drivers' routing tables
        # Whether the only server runs in this gateway's process. It can then be slow, but not lost.
        self.is_in_process = False
        self.certificate_proof = b""  # for handles, if TLS is required (``peer_certificates.py``)
        self.created_at = clock()
        self.is_dropped = False  # the group is gone, and its servers are ignored if they come back
        # The leader has no users and no databases: the group is starting, or has lost its log.
        self.is_blank = False
        # The connected servers that answer no heartbeats, and since when (``heartbeats.py``).
        self.unresponsive: dict[int, float] = {}
        self.leader = 0
        self.leaderless_at = clock()  # when ``leader`` last became 0
        self.term = 0
        self.vacant_term = 0  # the newest term whose leader has stepped down
        self.servers: dict[int, Server] = {}  # the live servers, by id
        # The live gateway processes, keyed by server id and process number. Several processes may
        # share one server's port.
        self.gateway_processes: dict[tuple[int, int], Introduction] = {}
        self.addresses: dict[int, str] = {}  # the addresses of all gateways ever seen, by server id
        # The members that may answer reads on their own; None until a leader has named them.
        self.readers: frozenset[int] | None = None
        self.unheard: frozenset[int] = frozenset()  # members that do not answer the leader
        self._health = GroupHealth()
        self._blocked_term = 0  # of ``_health``, if it says that this host's network is blocked
        self._readers_term = self._unheard_term = 0
        self._term_leader = 0  # the leader of ``term``, even if it has since been lost
        self._claim = (0, 0)  # the term and the incarnation in a leader's own last announcement
        self._lost_leader: Introduction | None = None  # the last leader that became unreachable
        self.lost_at: dict[int, float] = {}  # when each lost server was last heard of
        # The time, the kind, the server and the term of each recent event.
        self._events: deque[tuple[float, str, int, int]] = deque(maxlen=EVENTS_MAX)
        self._lost_incarnations: dict[int, int] = {}  # by server id
        self._home_leads = False  # according to the home server's own announcement
        # When ``home`` stepped down, if no leader is in reach.
        self._deposed_at: float | None = None

    def for_another_group(self) -> ClusterView:
        """A view without servers, which shares this one's knowledge of gateways."""
        view = ClusterView(self.home, self.clock, self.key)
        view.gateway_processes, view.addresses = self.gateway_processes, self.addresses
        view.table_seconds = self.table_seconds
        return view

    # --- incoming events

    def meet(self, newcomer: Introduction) -> bool:
        """Record a server or gateway that ``roster.py`` has chosen; return whether it is new."""
        if self.is_dropped:
            return False
        if newcomer.kind == "gateway":
            place = newcomer.server_id, newcomer.process
            before = self.gateway_processes.get(place)
            self.gateway_processes[place] = newcomer
            self.addresses[newcomer.server_id] = newcomer.address
            return before is None or before.key != newcomer.key
        previous_server = self.servers.get(newcomer.server_id)
        if previous_server is not None:
            if previous_server.introduction.process_key == newcomer.process_key:
                return False
            self.lose(previous_server.introduction)
        self.servers[newcomer.server_id] = Server(newcomer)
        if (lost_incarnation := self._lost_incarnations.pop(newcomer.server_id, None)) is not None:
            is_same = lost_incarnation == newcomer.incarnation
            self._record("reconnected" if is_same else "restarted", newcomer.server_id, self.term)
        # A restarted server's election may be announced before its former incarnation is lost.
        has_led = newcomer is self._lost_leader or self._claim == (self.term, newcomer.incarnation)
        if has_led and self._term_leader == newcomer.server_id and self.term > self.vacant_term:
            # Assume that the server still leads. If not, it will refuse requests.
            self.leader = newcomer.server_id
        if self.leader == newcomer.server_id:
            self._deposed_at = None
        return True

    def forget_terms(self) -> None:
        """Forget all announcements, because some came from a server that no longer counts."""
        self.forget_leader()
        self.term = self.vacant_term = self._term_leader = 0
        self._readers_term = self._unheard_term = self._blocked_term = 0
        self._claim = (0, 0)
        self._health = GroupHealth()
        self.readers = None
        self.unheard = frozenset()

    def lose(self, gone: Introduction) -> None:
        """Record that a server or gateway has ended, or is out of reach."""
        if gone.kind == "gateway":
            if self.gateway_processes.get((gone.server_id, gone.process)) is gone:
                del self.gateway_processes[gone.server_id, gone.process]
            return
        server = self.servers.get(gone.server_id)
        if server is None or server.introduction is not gone:
            return
        del self.servers[gone.server_id]
        self.unresponsive.pop(gone.server_id, None)
        self.lost_at[gone.server_id] = self.clock()
        self._lost_incarnations[gone.server_id] = gone.incarnation
        self._record("lost", gone.server_id, self.term)
        if self.leader == gone.server_id:
            self._lost_leader = gone
            self.forget_leader()

    def _record(self, kind: str, server_id: int, term: int) -> None:
        self._events.append((self.clock(), kind, server_id, term))

    def forget_leader(self) -> None:
        """Record that no leader is known."""
        if self.leader:
            self.leader, self.leaderless_at = 0, self.clock()

    def on_announcement(
        self, server_id: int, term: int, leader: int, role: int, incarnation: int = 0
    ) -> None:
        """Record the leader that a server in ``role`` has announced. A later term wins.

        A term without a leader is not recorded. A candidate that loses power before it has synced
        its term leaves no trace of it, and the next leader's term may be an earlier one. Only the
        leader's own announcement can mark its term as vacant. Announcements may arrive out of
        order: a server's message that it is a candidate can arrive after its voters have reported
        that it has won.
        """
        if leader:
            if term >= self.term and term > self.vacant_term:
                # The first leader that this gateway sees may have been elected long ago, so the
                # event is "leading".
                if term > self.term:
                    self._record("elected" if self.term else "leading", leader, term)
                self.term = term
                self.leader = leader
                self._term_leader = leader
                if server_id == leader:
                    self._claim = term, incarnation
        # The leader itself says that nobody leads, so it has stepped down.
        elif server_id == self._term_leader and (
            term > self.term or (term == self.term and role != Role.CANDIDATE)
        ):
            self.vacant_term = self.term
            self.forget_leader()
        if server_id == self.home:
            if self._home_leads and leader != self.home:
                self._deposed_at = self.clock()
            self._home_leads = leader == self.home
        if self.leader in self.servers:
            self._deposed_at = None

    def on_readers(self, term: int, readers: tuple[int, ...]) -> None:
        """Record the members that may answer reads, according to the leader of ``term``."""
        if term >= self._readers_term:
            self._readers_term, self.readers = term, frozenset(readers)

    def on_unheard(self, term: int, members: tuple[int, ...]) -> None:
        """Record the members that do not answer the leader of ``term``."""
        if term >= self._unheard_term:
            self._unheard_term, self.unheard = term, frozenset(members)

    def on_health(self, health: GroupHealth) -> None:
        """Record a leader's decision on the members."""
        if health.term >= self._health.term:
            self._health = health
            own = health.problems.get(self.home)
            self._blocked_term = health.term if own and own.cause == Cause.BLOCKED_NETWORK else 0

    # --- queries

    @property
    def health(self) -> GroupHealth:
        """The members' health according to the newest leader; empty if it has said nothing."""
        return self._health if self._health.term >= self.term else _NO_DECISION

    def is_shunned(self, server_id: int) -> bool:
        """Whether a server is unhealthy, and a healthy one can answer reads in its place."""
        problems = self.health.problems
        return server_id in problems and any(
            other not in problems and other not in self.unheard and self.may_read(other)
            for other in self.responsive
        )

    def avoids(self, server_id: int) -> bool:
        """Whether this gateway sends its reads to other servers than this one.

        A gateway shares the host and the network of its own server. So it avoids that server only
        for a problem of its storage.
        """
        return self.is_shunned(server_id) and (
            server_id != self.home or self.health.problems[server_id].is_of_storage
        )

    def near(self, server_ids: Iterable[int]) -> list[int]:
        """Those of these servers that are about the nearest to this gateway."""
        return proximity.near(self.health.round_trips_ms, self.home, server_ids)

    @property
    def late(self) -> set[int]:
        """The servers that have just failed a check of their distance."""
        now = self.clock()
        return {s for s, one in self.servers.items() if one.is_late and now < one.checked_until}

    @property
    def serving_leader(self) -> int:
        """The id of the leader if it is alive, responds and has a graph, otherwise 0."""
        server = self.servers.get(self.leader)
        if server is None or server.introduction.witness or self.leader in self.unresponsive:
            return 0
        return self.leader

    @property
    def is_serving(self) -> bool:
        """Whether the group has a leader that can serve its databases."""
        return bool(self.serving_leader) and not self.is_blank

    @property
    def leaderless_seconds(self) -> float:
        """For how long the group has had no ``serving_leader``; 0 if it has one."""
        if self.leader in self.unresponsive:
            return self.clock() - self.unresponsive[self.leader]
        return 0.0 if self.leader in self.servers else self.clock() - self.leaderless_at

    @property
    def responsive(self) -> list[int]:
        """The ids of the servers that are alive and answer heartbeats, in ascending order."""
        return sorted(self.servers.keys() - self.unresponsive.keys())

    @property
    def nearest(self) -> int:
        """The id of a responsive server that has a graph, or 0 if there is none.

        Members that may answer reads are preferred, then healthy ones, then the nearest.
        """
        servers = (server for server in self.responsive if not self.is_witness(server))
        trips = self.health.round_trips_ms
        return min(
            servers,
            key=lambda server: (
                not self.may_read(server),
                self.avoids(server),
                server != self.home,
                proximity.distance_ms(trips, self.home, server) or 0.0,
            ),
            default=0,
        )

    @property
    def has_members(self) -> bool:
        """Whether at least one responsive server is a member that may answer reads."""
        return any(map(self.may_read, self.responsive))

    @property
    def best_informed(self) -> int:
        """The leader, which has the newest state, or else the ``nearest`` server."""
        return self.serving_leader or self.nearest

    @property
    def isolated(self) -> bool:
        """Whether the gateway's own server has lost its majority, and no successor is in reach.

        The other servers may well have a leader that cannot be seen from here. A host whose network
        is blocked counts, too, unless it leads. A leader says that of itself before it steps down,
        so the decision holds into the next term.
        """
        if self._blocked_term and self.term <= self._blocked_term + 1 and self.leader != self.home:
            return True
        since = self._deposed_at
        return since is not None and self.clock() - since >= limits.ISOLATED_SECONDS

    @property
    def gateways(self) -> dict[int, Introduction]:
        """One living gateway process for each server id."""
        return {server: one for (server, _), one in self.gateway_processes.items()}

    def recent_events(self) -> list[tuple[float, str, int, int]]:
        """Each event's age in seconds, kind, server and term, the oldest first. Thread-safe."""
        events = self._events.copy()
        now = self.clock()
        return [(now - at, kind, server, term) for at, kind, server, term in events]

    def introductions(self) -> list[Introduction]:
        """The introductions of the servers that are alive."""
        return [server.introduction for server in self.servers.values()]

    def is_witness(self, server_id: int) -> bool:
        """Whether a server is known to have no graph."""
        server = self.servers.get(server_id)
        return server is not None and server.introduction.witness

    def may_read(self, server_id: int) -> bool:
        """Whether a server may answer reads on its own, as far as is known."""
        listed = self.readers is None or server_id in self.readers
        return listed and not self.is_witness(server_id)

    def silent(self) -> dict[int, int | None]:
        """The unreachable members, each with the seconds since it was last heard, if known."""
        now = self.clock()
        since = self.lost_at | self.unresponsive
        members = self.readers if self.readers is not None else frozenset(self.lost_at)
        return {
            server: round(now - since[server]) if server in since else None
            for server in sorted(members.difference(self.responsive))
        }
