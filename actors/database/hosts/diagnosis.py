"""Diagnoses a cluster from the reports of its hosts, as a pure function.

``diagnose`` says which hosts have data, in which state each member is, whether the group works,
where its newest data is, and what an operator does next. Three callers decide from that:

* ``rayft status`` prints the members and the next step.
* ``rayft recover`` refuses beside a working group, and beside data that its directory lacks.
* An empty host bootstraps no cluster while another has data, or may have (``start_decision.py``).

Nothing here acts. The next step is only printed.

A *replica* here is one data directory's log, together with the report of its host. A member's
*outlook* says whether it votes, can return, is lost or is unknown (``states.py``). A *refused* host
has declined to start its server, and only reports.
"""

from collections.abc import Sequence
from typing import NamedTuple

from msgspec import Struct

from rayft.actors.database.hosts.log_comparison import Surplus, surplus
from rayft.actors.database.hosts.report import ConfiguredMember, HostReport, LogReport, Replica
from rayft.actors.database.hosts.states import RULES, Outlook, State
from rayft.actors.raft.quorum import majority


class MemberState(Struct, frozen=True):
    """A member of a group's newest configuration, with the reports on its host and log."""

    member: ConfiguredMember
    host: HostReport
    log: LogReport | None  # None if its directory was not found, or its host has not described it
    state: State

    @property
    def server_id(self) -> int:
        return self.member.server_id

    @property
    def outlook(self) -> Outlook:
        return RULES[self.state].outlook

    @property
    def reason(self) -> str:
        return (self.log and self.log.reason) or self.host.reason

    @property
    def hides_data(self) -> bool:
        """Whether its host is there, and may have data that it has not described."""
        if self.log is not None:
            return _is_unreadable(self.log)
        is_undescribed = self.host.has_data and not self.host.logs
        return is_undescribed or self.state in (State.CLOSED, State.UNMOUNTED)


class NewerData(NamedTuple):
    """A replica, and the entries by which it is ahead of another."""

    replica: Replica
    surplus: Surplus


class Diagnosis(Struct, frozen=True):
    """The state of one Raft group of one cluster, as derived from the hosts' reports."""

    group: int
    holders: tuple[HostReport, ...]  # the hosts that have data of any cluster, or have had
    silent: tuple[HostReport, ...]  # the hosts that have given no answer
    replicas: tuple[Replica, ...]  # the logs of this cluster
    recovered_logs: tuple[Replica, ...]  # the logs of clusters that were recovered from it
    members: tuple[MemberState, ...]

    @property
    def closed(self) -> tuple[HostReport, ...]:
        """The silent hosts that accept connections."""
        return tuple(one for one in self.silent if one.is_closed)

    @property
    def leaders(self) -> set[int]:
        """The leaders that the running servers name."""
        return {one.log.leader for one in self.replicas} - {0}

    @property
    def last_used_id(self) -> int:
        """The highest server id that any log or member of the group has used."""
        logs = (one.log for one in (*self.replicas, *self.recovered_logs))
        used = (max(log.last_used_id, log.server_id) for log in logs)
        return max([0, *used, *(one.server_id for one in self.members)])

    def members_with(self, *outlooks: Outlook) -> list[MemberState]:
        return [one for one in self.members if one.outlook in outlooks]

    def is_majority(self, members: Sequence[MemberState]) -> bool:
        """Whether the voters among ``members`` are a majority of the group's voters."""
        voter_count = sum(one.member.votes for one in self.members)
        return sum(one.member.votes for one in members) >= majority(max(voter_count, 1))

    def newer_than(self, log: LogReport) -> list[NewerData]:
        """The replicas with entries that ``log`` lacks, beginning with the one that has most."""
        return _newer_than(log, (*self.replicas, *self.recovered_logs))

    @property
    def newest(self) -> Replica | None:
        """The replica from which a recovery loses least; None if none can be recovered."""
        candidates = [one for one in self.replicas if one.log.is_recoverable]
        if self.group:
            # A host starts no server of an additional group while its server of the first group is
            # refused. So prefer the replicas on other hosts.
            startable = [
                one for one in candidates if RULES[one.host.state].outlook is not Outlook.LOST
            ]
            candidates = startable or candidates
        return _newest(candidates, self.replicas)


def diagnose(reports: Sequence[HostReport], cluster_id: str = "", group: int = 0) -> Diagnosis:
    """Judge one group of a cluster. Without ``cluster_id``, that is the first one with a log."""
    logs = [Replica(host, log) for host in reports for log in host.logs if log.group == group]
    nameless = [one for one in logs if not one.log.cluster_id and _is_unreadable(one.log)]
    logs = [one for one in logs if one.log.cluster_id]
    cluster_id = cluster_id or next((one.log.cluster_id for one in logs), "")
    replicas = [one for one in logs if one.log.cluster_id == cluster_id]
    # The members are taken from a leader's log if there is one. It has the configuration in force,
    # even if a removed server has a longer log.
    leading = [one for one in replicas if one.log.leader == one.log.server_id]
    configured = _newest(leading or [one for one in replicas if one.log.members], replicas)
    members = configured.log.members if configured else ()
    return Diagnosis(
        group,
        holders=tuple(one for one in reports if one.has_data),
        silent=tuple(one for one in reports if one.is_silent),
        replicas=tuple(replicas),
        recovered_logs=tuple(one for one in logs if cluster_id in one.log.recovered_from),
        members=tuple(_member_state(one, replicas, nameless, reports) for one in members),
    )


def _is_unreadable(log: LogReport) -> bool:
    """Whether a directory cannot be recovered, and does not even show where its log ends."""
    return not (log.is_recoverable or log.last_index)


def _newer_than(log: LogReport, replicas: Sequence[Replica]) -> list[NewerData]:
    compared = (NewerData(one, surplus(one.log, log)) for one in replicas)
    newer = [one for one in compared if one.surplus.entry_count]
    return sorted(newer, key=lambda one: -one.surplus.entry_count)


def _newest(candidates: Sequence[Replica], replicas: Sequence[Replica]) -> Replica | None:
    """The candidate that lacks the fewest entries. All callers choose the same among equals."""

    def rank(candidate: Replica) -> tuple[int, bool, int, int, bool, int]:
        log = candidate.log
        lacking = max((one.surplus.entry_count for one in _newer_than(log, replicas)), default=0)
        is_lost = RULES[log.state].outlook is Outlook.LOST
        # A witness's machine may be too small for the graph.
        is_witness = any(
            (one.server_id, one.role) == (log.server_id, "witness") for one in log.members
        )
        return lacking, is_lost, -log.last_term, -log.last_index, is_witness, log.server_id

    return min(candidates, key=rank, default=None)


def _member_state(
    member: ConfiguredMember,
    replicas: Sequence[Replica],
    nameless: Sequence[Replica],
    reports: Sequence[HostReport],
) -> MemberState:
    """Find a member by its directory, since it may have moved, or else by its address.

    ``nameless`` are the directories of which not even the cluster can be read.
    """

    def rank(replica: Replica) -> tuple[bool, bool, bool]:
        """Prefer a running replica, then one at the member's address, then one not stopped."""
        state = replica.log.state
        is_elsewhere = replica.host.address != member.address
        return state is not State.RUNNING, is_elsewhere, state is State.STOPPED

    with_its_id = [one for one in replicas if one.log.server_id == member.server_id]
    at_its_address = [one for one in reports if _is_host_of(one, member)]
    host = min(at_its_address, key=lambda one: one.is_silent, default=None)
    if with_its_id:
        replica = min(with_its_id, key=rank)
        # A refused copy on another host says nothing about the original.
        is_copy = replica.log.state is State.OUTDATED and replica.host not in at_its_address
        if not (is_copy and host):
            return MemberState(member, replica.host, replica.log, replica.log.state)
    for replica in nameless:
        if replica.log.server_id == member.server_id and replica.host in at_its_address:
            return MemberState(member, replica.host, replica.log, State.DAMAGED)
    if host is None:
        return MemberState(member, HostReport(member.address, State.SILENT), None, State.SILENT)
    return MemberState(member, host, None, _state_without_log(member, host))


def _is_host_of(host: HostReport, member: ConfiguredMember) -> bool:
    """Whether a report is from a member's host.

    A report without an address is that of a machine with several servers.
    """
    if host.address:
        return host.address == member.address
    return any(log.server_id == member.server_id for log in host.logs)


def _state_without_log(member: ConfiguredMember, host: HostReport) -> State:
    """The state of a member whose host answers for its address, but reports no log of it."""
    if RULES[host.state].outlook is Outlook.UNKNOWN or host.state is State.DAMAGED:
        return host.state
    if host.state is State.STARTING and host.has_data and not host.logs:
        return State.STARTING  # it runs release 0.13.0
    for log in host.logs:
        # A server that runs under the member's id, but knows no cluster id yet.
        is_new = (log.server_id, log.state, log.cluster_id) == (member.server_id, State.RUNNING, "")
        if is_new and (log.last_index or not member.votes):
            return State.STARTING  # it has yet to apply the entry with the cluster's id
    return State.EMPTY
