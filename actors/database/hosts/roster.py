"""Decides which of the known servers and gateways a gateway works with.

Several processes may claim one server id, such as a restarted server and its predecessor, or a
server and a restored copy of its disk. Only servers can tell which is legitimate
(``rollbacks.py``). So a gateway works with the incarnations that its own server has accepted, and
with the gateways that were started together with those.

The gateway keeps that list while its own server is down or hangs. A server that restarts meanwhile
counts as soon as another server has accepted it. In a group in which the host has no server, and
for an id that the list lacks, it is enough that nobody has refused the server.

An *incarnation* is one run of a server. In the code it is an ``IncarnationName``, a tuple whose
first two fields are the server id and the id of the data directory. Each server announces its
*decisions* (``PeerDecisions``): the incarnations of its peers that it has accepted or refused.
``decisions.judge`` is the incarnation that has made them. A ``command`` identifies one run of the
``rayft`` command, which starts a server together with its gateways.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field

from rayft.actors.base import formats
from rayft.actors.database.hosts.cluster_binding import ClusterBinding
from rayft.actors.database.rpc.cluster_name import ClusterName, is_foreign
from rayft.actors.database.rpc.introduction import Introduction, ProcessKey
from rayft.actors.database.rpc.peer_decisions import IncarnationName, PeerDecisions

# The introductions that are kept for one server id or gateway process. Nobody watches those that
# are not accepted, so their ends go unnoticed.
CANDIDATES_MAX = 8


@dataclass(slots=True)
class _Group:
    """The decisions that the servers of one group have announced about one another."""

    own: PeerDecisions | None = None  # the latest decisions of the gateway's own server
    # Both by server id. ``accepted`` has what the own server has accepted in any of its
    # incarnations. ``provisional`` has what the gateway has accepted since, on the decisions of
    # other servers.
    accepted: dict[int, IncarnationName] = field(default_factory=dict)
    provisional: dict[int, IncarnationName] = field(default_factory=dict)
    # The latest decisions of the other servers, by server id and directory.
    others: dict[tuple[int, str], tuple[ClusterName, PeerDecisions]] = field(default_factory=dict)
    chosen: dict[int, Introduction] = field(default_factory=dict)  # the last choice for each id


class Roster:
    """Chooses the processes that the gateway of the server ``home`` may use. It does no I/O itself.

    Args:
        command: the gateway's ``Introduction.command``, by which it knows its own server.
        is_answering: whether the gateway's own server in a group is alive, and answers.
    """

    def __init__(
        self,
        home: int,
        command: str,
        cluster_binding: ClusterBinding,
        is_answering: Callable[[int], bool],
    ) -> None:
        self._home = home
        self._command = command
        self._cluster_binding = cluster_binding
        self._is_answering = is_answering
        self._candidates: dict[ProcessKey, Introduction] = {}
        self._groups: defaultdict[int, _Group] = defaultdict(_Group)
        self._own_groups: Collection[int] = (0,)

    # --- incoming events

    def set_own_groups(
        self, groups: Collection[int], stored: Callable[[int], Iterable[IncarnationName]]
    ) -> None:
        """Take the groups in which the host has a server.

        ``stored`` reads what a group's directory has accepted. That counts until the group's own
        server announces its decisions.
        """
        self._own_groups = groups
        for group in groups:
            if (state := self._groups[group]).own is None:
                state.accepted = {incarnation[0]: incarnation for incarnation in stored(group)}

    def introduce(self, newcomer: Introduction) -> None:
        """Record a process as a candidate. Only the newest few of each position are kept."""
        if newcomer.format < formats.OLDEST_PEER:
            return
        self._candidates[newcomer.process_key] = newcomer
        position = newcomer.process_key[:4]  # the kind, group, server id and process number
        competing = [key for key in self._candidates if key[:4] == position]
        idle = [key for key in competing if not self._is_in_use(self._candidates[key])]
        for key in idle[:-CANDIDATES_MAX]:
            del self._candidates[key]

    def forget(self, ended: Introduction) -> None:
        """Record that a process has ended."""
        self._candidates.pop(ended.process_key, None)
        if ended.kind == "server":
            others = self._groups[ended.group].others
            id_and_directory = ended.incarnation_name[:2]
            _, decisions = others.get(id_and_directory, (None, None))
            if decisions is not None and decisions.judge == ended.incarnation_name:
                del others[id_and_directory]

    def hear(self, group: int, name: ClusterName, decisions: PeerDecisions) -> bool:
        """Record a server's decisions and its cluster, and return whether they are new."""
        state = self._groups[group]
        # The decisions of other servers are only stored, for when the own server is down.
        if not self._is_own(decisions.judge[0], decisions.command):
            before = state.others.get(decisions.judge[:2])
            state.others[decisions.judge[:2]] = name, decisions
            return before != (name, decisions)
        if decisions == state.own:
            return False
        state.own = decisions
        # A new decision of the own server replaces the provisional one for that server id.
        for incarnation in decisions.accepted:
            if state.accepted.get(incarnation[0]) != incarnation:
                state.accepted[incarnation[0]] = incarnation
                state.provisional.pop(incarnation[0], None)
        state.provisional = {
            server: one for server, one in state.provisional.items() if one not in decisions.refused
        }
        return True

    # --- decisions

    def choose(self) -> dict[ProcessKey, Introduction]:
        """Decide which processes to use: one server for each group and id, and their gateways."""
        servers = [one for one in self._candidates.values() if one.kind == "server"]
        accepted = list(filter(self._is_accepted, servers))
        for one in accepted:
            self._cluster_binding.hear(one.group, self._name_of(one))
        # The list is in ascending rank, so the best server of each group and id is stored last.
        ours = sorted((one for one in accepted if not self._is_foreign(one)), key=self._rank)
        best = {(one.group, one.server_id): one for one in ours}
        # An earlier choice is remembered unless it is now refused or foreign.
        for group, state in self._groups.items():
            state.chosen = {
                server: one
                for server, one in state.chosen.items()
                if not self.is_refused(group, one.incarnation_name) and not self._is_foreign(one)
            }
        for (group, server_id), one in best.items():
            state = self._groups[group]
            state.chosen[server_id] = one
            if one.incarnation_name != state.accepted.get(server_id):
                state.provisional[server_id] = one.incarnation_name
        # Of each gateway process, the highest incarnation is used. If a clock was set back, that
        # may be a process that has ended, until its end is noticed.
        gateways = (one for one in self._candidates.values() if one.kind == "gateway")
        in_use = sorted(filter(self._is_in_use, gateways), key=lambda one: one.incarnation)
        newest = {(one.server_id, one.process): one for one in in_use}
        return {one.process_key: one for one in (*best.values(), *newest.values())}

    def believes(self, group: int, decisions: PeerDecisions) -> bool:
        """Whether to take an announcement that has come with these decisions."""
        server_id = decisions.judge[0]
        chosen = self._groups[group].chosen.get(server_id)
        is_chosen = chosen is not None and chosen.incarnation_name == decisions.judge
        return is_chosen or self._is_own(server_id, decisions.command)

    def is_refused(self, group: int, incarnation: IncarnationName) -> bool:
        """Whether the own server refuses an incarnation or, while it is down, the others do."""
        state = self._groups[group]
        if state.own is not None and incarnation in state.own.refused:
            return True
        if (
            self._can_own_server_decide(group)
            or incarnation[0] == self._home
            or self._is_accepted_by_peers(group, incarnation)
        ):
            return False
        is_listed = incarnation == self._accepted_by_own_server(group).get(incarnation[0])
        return not is_listed and any(
            incarnation in one.refused for one in self._peer_decisions(group)
        )

    def _is_accepted(self, server: Introduction) -> bool:
        """Whether the gateway may use a server, by the rules in the module's docstring."""
        group = server.group
        incarnation = server.incarnation_name
        if server.server_id == self._home:
            return server.command == self._command
        if self.is_refused(group, incarnation):
            return False
        state = self._groups[group]
        if incarnation in (
            state.accepted.get(incarnation[0]),
            state.provisional.get(incarnation[0]),
        ):
            return True
        if self._can_own_server_decide(group):
            return False
        is_new_id = server.server_id not in self._accepted_by_own_server(group)
        return is_new_id or self._is_accepted_by_peers(group, incarnation)

    def _rank(self, server: Introduction) -> tuple[bool, int]:
        """Return the sort key by which the newest accepted incarnation of a server id wins.

        The others have ended, even if the gateway has not noticed that yet.
        """
        state = self._groups[server.group]
        if server.server_id == self._home:
            return True, server.incarnation
        if self._can_own_server_decide(server.group):
            is_provisional = server.incarnation_name == state.provisional.get(server.server_id)
            return is_provisional, server.incarnation
        return self._is_accepted_by_peers(server.group, server.incarnation_name), server.incarnation

    def _is_in_use(self, other: Introduction) -> bool:
        """Whether a server was chosen, or a gateway's command has a chosen server."""
        if other.kind == "server":
            return self._groups[other.group].chosen.get(other.server_id) is other
        if other.command == self._command:
            return not self._is_foreign(other)
        servers = (known.chosen.get(other.server_id) for known in self._groups.values())
        return any(one is not None and one.command == other.command for one in servers)

    def _can_own_server_decide(self, group: int) -> bool:
        """Whether the gateway's own server answers, and has announced its decisions."""
        return self._groups[group].own is not None and self._is_answering(group)

    def _accepted_by_own_server(self, group: int) -> dict[int, IncarnationName]:
        return self._groups[group].accepted if group in self._own_groups else {}

    def _is_accepted_by_peers(self, group: int, incarnation: IncarnationName) -> bool:
        return any(incarnation in one.accepted for one in self._peer_decisions(group))

    def _peer_decisions(self, group: int) -> list[PeerDecisions]:
        """Return the decisions of the other servers whose directories the own server accepts."""
        state = self._groups[group]
        listed = self._accepted_by_own_server(group)
        refused = state.own.refused if state.own else ()
        return [
            decisions
            for (server_id, directory), (name, decisions) in state.others.items()
            if server_id != self._home and decisions.judge not in refused
            # Index 1 is the directory. A server id that is not listed passes.
            if directory == listed.get(server_id, decisions.judge)[1]
            if not is_foreign(self._cluster_binding.name(group), name)
        ]

    def _is_own(self, server_id: int, command: str) -> bool:
        return server_id == self._home and command == self._command

    def _is_foreign(self, other: Introduction) -> bool:
        return is_foreign(self._cluster_binding.name(other.group), self._name_of(other))

    def _name_of(self, other: Introduction) -> ClusterName:
        """Return a process's cluster, which it may have joined since it was introduced."""
        announced = self._groups[other.group].others.get(other.incarnation_name[:2])
        if announced is None:
            return other.cluster
        name, decisions = announced
        return name if decisions.judge == other.incarnation_name else other.cluster
