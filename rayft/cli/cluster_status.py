"""Computes the report of ``rayft status``: the leader, lagging servers, and fault tolerance.

This is a pure function of the results of SHOW SERVERS, SHOW STORAGE INFO and other statements.
While a member is missing, they include the hosts' reports, whose diagnosis says why each member is
down, and what to do next (``actors/database/hosts/diagnosis.py``).
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from types import MappingProxyType
from typing import Any

from msgspec import DecodeError, to_builtins

from rayft.actors.base.host_report import (
    CLUSTER_NAME,
    FOREIGN_SERVERS,
    MEMBER_REPORTS,
    QUARANTINES,
    REBUILDING_INDEX,
    START_PROBLEM,
    host_reports,
    hosts_apart,
)
from rayft.actors.base.server_notes import NoteKind, notes_of_row
from rayft.actors.base.zones import ZoneTolerance, worst_of, zone_tolerance
from rayft.actors.database.hosts.diagnosis import Diagnosis, MemberState, diagnose
from rayft.actors.database.hosts.next_step import Step, first_of, member_text, next_step
from rayft.actors.database.hosts.report import HostReport, decode_reports
from rayft.actors.database.hosts.states import State
from rayft.actors.database.statements.refused_writes import ALL, refusal_text
from rayft.backup.remote_directory import listed

# The most log entries that an up-to-date server may lack. Under load a server lags by some
# hundreds; one beyond this limit could not take part in a majority at once.
LAG_MAX = 1_000
VOTERS = ("leader", "follower", "witness")
_NO_MEMBERS = ("removed", "waiting")

_ALL_WELL = "All servers are up to date."

Row = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class ServerStatus:
    """One server's row of ``rayft status``, with its fields in the columns' order."""

    id: int
    role: str
    health: str
    behind: int | None  # log entries that it lacks; None: unknown
    memory_mib: int | None
    memory_limit_mib: int | None
    disk_mib: int | None
    clients: int | None  # Bolt connections
    waiting: int | None  # queued queries and writes
    readers: int | None  # reader processes that take reads
    may_be_stopped: bool  # a majority remains without this server
    bolt_address: str
    version: str  # Rayft's; empty if it is unknown
    note: str
    zone: str = ""


@dataclass(frozen=True, slots=True)
class MemberReport:
    """The state of a member as its host reports it, while a member or a leader is missing."""

    id: int
    address: str  # host:rpc_port
    state: str  # a value of ``hosts.states.State``
    last_index: int | None  # the end of its log; None: unknown
    last_term: int | None
    text: str  # the state and the end of the log, for people
    reason: str  # the host's own words, if they say more


@dataclass(frozen=True, slots=True)
class DatabasesStatus:
    """The number of databases that the user can see, and the stopped and read-only ones."""

    count: int
    stopped: tuple[str, ...]
    read_only: tuple[str, ...]

    @property
    def summary(self) -> str:
        """Describe the databases; empty if there is only one, and it accepts writes."""
        states = ("Stopped", self.stopped), ("Read-only", self.read_only)
        sentences = [f"{state}: {listed(names)}." for state, names in states if names]
        if self.count > 1:
            sentences.insert(0, f"There are {self.count:,} databases.")
        return " ".join(sentences)


def databases_of(rows: Sequence[Sequence[Any]]) -> DatabasesStatus | None:
    """Sum up rows of (name, access, requestedStatus) from SHOW DATABASES; None without any."""
    stopped = tuple(name for name, _, status in rows if status != "online")
    read_only = tuple(name for name, access, _ in rows if access == "read-only")
    return DatabasesStatus(len(rows), stopped, read_only) if rows else None


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    """The status of all servers, and what it means for the cluster's fault tolerance."""

    servers: tuple[ServerStatus, ...]
    leader: int | None
    can_lose: int  # the number of further server failures that the cluster tolerates
    problems: tuple[str, ...]
    # The term known to the server that was asked; None if that server does not answer.
    term: int | None = None
    # Which writes the leader refuses: "all", "adding", "large", or "" for none.
    refused_writes: str = ""
    databases: DatabasesStatus | None = None  # None: unknown
    slow: tuple[int, ...] = ()  # the servers whose disk, host or network is slow
    zone_tolerance: ZoneTolerance | None = None  # None without zones, a leader or a working voter
    blocked: tuple[int, ...] = ()  # the servers to or from which messages are held up
    # The servers that get more work than they can do. They are healthy, so this is no problem.
    overloaded: tuple[int, ...] = ()
    # Why a server's host is outside the common Ray cluster, which is no problem either.
    apart: dict[int, str] = field(default_factory=dict)
    transitions: tuple[str, ...] = ()  # the unfinished changes of secrets, which are no problems
    unstartable: tuple[int, ...] = ()  # the servers that would not start again
    cluster_id: str = ""  # empty if no server says it
    cluster_name: str = ""
    members: tuple[MemberReport, ...] = ()  # empty while all members are up, and one leads
    next_step: Step | None = None

    @property
    def title(self) -> str:
        """Name the cluster, as far as that is known."""
        if self.cluster_name and self.cluster_id:
            return f"This is the cluster {self.cluster_name}, with the id {self.cluster_id}."
        if self.cluster_name:
            return f"This is the cluster {self.cluster_name}."
        return f"The cluster has the id {self.cluster_id}." if self.cluster_id else ""

    @property
    def summary(self) -> str:
        """Describe the leader, any lagging servers, and how many servers can be stopped safely."""
        if self.leader is None or self.refused_writes:
            return self.state()
        fragile = "If a server that is up to date stops, nothing can be written."
        return _sentences(self.state(), self.tolerance() or fragile, self.zone_loss())

    def zone_loss(self, whole: str = "the cluster") -> str:
        """Say whether the loss of one zone would stop writes; empty if no server has a zone."""
        found = self.zone_tolerance
        if found is None:
            return ""
        if found.survives:
            return f"{whole.capitalize()} survives the loss of any one zone."
        if found.needed:
            zones = " or ".join(found.needed)
            return f"{whole.capitalize()} does not survive the loss of zone {zones}."
        return (
            f"{_named(found.unplaced)} without --zone, so it is unknown whether {whole} survives "
            "the loss of a zone."
        )

    def tolerance(self) -> str:
        """Say how many servers can be stopped safely; empty if none can."""
        if not self.can_lose:
            return ""
        allowed = f"You may stop {_count(self.can_lose)} now"
        if self.unstartable:
            return f"{allowed}, but {_servers(self.unstartable)} would not start again."
        if self.slow:
            return f"{allowed}, but writes may then have to wait for a slow one."
        return f"{allowed}, whichever you choose."

    def state(self, whole: str = "the cluster") -> str:
        """Describe which server leads, and which servers are down or behind.

        ``whole`` is the text's name for the set of servers, such as "group 2".
        """
        voters = [server for server in self.servers if server.role in VOTERS]
        if self.leader is None:
            up = sum(server.health == "up" for server in voters)
            return (
                f"No server leads: nothing can be written now. Of {whole}'s "
                f"{_count(len(voters))}, {len(voters) // 2 + 1} must work together; {up} "
                f"{'answers' if up == 1 else 'answer'}."
            )
        down = [server.id for server in self.servers if server.health == "down"]
        behind = [server.id for server in self.servers if (server.behind or 0) > LAG_MAX]
        hung = [server.id for server in self.servers if server.health == "hung"]
        behind = [server for server in behind if server not in (*hung, *self.blocked)]
        down, hung = ([s for s in ids if s not in self.blocked] for ids in (down, hung))
        problems = ((down, "down"), (hung, "hung"), (self.slow, "slow"), (behind, "behind"))
        sentences = [f"{_named(ids)} {what}." for ids, what in problems if ids]
        sentences += [
            f"Messages to or from server {server} are held up." for server in self.blocked
        ]
        if self.refused_writes:
            sentences.insert(0, refusal_text(self.refused_writes))
        elif self.problems and not sentences:
            sentences.append("Something needs attention.")
        state = _sentences(*sentences, _versions_text(self.servers)) or _ALL_WELL
        state = _sentences(state, _overload_text(self.overloaded))
        term = "" if self.term is None else f" (term {self.term})"
        return f"Server {self.leader} leads{term}. {state}"

    def as_json(self) -> dict[str, Any]:
        """Return the status as the JSON object that ``--json`` prints."""
        fields = asdict(self) | {"next_step": to_builtins(self.next_step)}
        return {"summary": self.summary, "well": not self.problems, **fields}


def status_of(
    servers: Sequence[Row],
    storage: Iterable[Sequence[Any]],
    term: int | None = None,
    clients: Mapping[int, int] = MappingProxyType({}),
    group: int = 0,
) -> ClusterStatus:
    """Compute a group's status from the rows of SHOW SERVERS and SHOW STORAGE INFO."""
    storage = list(storage)
    leader = next((row["id"] for row in servers if row["role"] == "leader"), None)
    found = _diagnosis_in(storage, leader, group)
    if found is None:
        return _status_of_rows(servers, storage, term, clients)
    if leader is None:
        servers = _with_all_members(servers, found)
    status = _status_of_rows(servers, storage, term, clients)
    up = {one.id for one in status.servers if one.health != "down"}
    missing = {one.server_id for one in found.members if one.state is not State.RUNNING}
    # The reports are some seconds older than the rows, so they count only where both agree.
    if leader is None:
        return status if found.leaders else _explained(status, found)
    is_current = leader in found.leaders and missing and up.isdisjoint(missing)
    return _explained(status, found) if is_current else status


def statuses_of_reports(reports: Sequence[HostReport], problem: str) -> dict[int, ClusterStatus]:
    """Compute each group's status from the hosts' reports alone, since no gateway has answered."""
    statuses = {}
    for group in sorted({log.group for host in reports for log in host.logs}):
        found = diagnose(reports, group=group)
        if not found.members:
            continue
        leading = {one.log.server_id for one in found.replicas} & found.leaders
        rows = [
            _row_of(one, is_up=one.state is State.RUNNING, leads=one.server_id in leading)
            for one in found.members
        ]
        status = _explained(_status_of_rows(rows, (), None, {}), found)
        statuses[group] = replace(
            status,
            # Only the leader knows how far the servers have caught up.
            servers=tuple(replace(one, may_be_stopped=False) for one in status.servers),
            can_lose=0,
            problems=(problem, *status.problems),
            cluster_id=found.replicas[0].log.cluster_id,
            cluster_name=found.replicas[0].host.cluster_name,
        )
    return statuses


def _diagnosis_in(
    storage: Sequence[Sequence[Any]], leader: int | None, group: int
) -> Diagnosis | None:
    """Diagnose the group from the host reports in SHOW STORAGE INFO, the leader's first."""
    texts = {server: value for server, item, value in storage if item == MEMBER_REPORTS}
    for server in sorted(texts, key=lambda one: one != leader):
        with suppress(DecodeError):  # a later release may have further states
            found = diagnose(decode_reports(texts[server]), group=group)
            if found.members:
                return found
    return None


def _with_all_members(rows: Sequence[Row], found: Diagnosis) -> list[Row]:
    """Complete the rows of a gateway without a leader, which may not know all members."""
    met = {row["id"]: row for row in rows}
    listed: list[Row] = []
    for member in found.members:
        row = met.pop(member.server_id, None)
        configured = _row_of(member, is_up=False)
        listed.append(configured if row is None else {**row, "role": configured["role"]})
    return listed + [{**row, "role": "waiting"} for row in met.values() if row["health"] == "up"]


def _row_of(member: MemberState, *, is_up: bool, leads: bool = False) -> Row:
    role = "follower" if member.member.role == "voter" else member.member.role
    return {
        "id": member.server_id,
        "role": "leader" if leads else role,
        "health": "up" if is_up else "down",
        "lag": None,
        "bolt_address": None,
        "note": "",
    }


def _explained(status: ClusterStatus, found: Diagnosis) -> ClusterStatus:
    """Return the status with each member's state and the next step from a diagnosis."""
    members = tuple(
        MemberReport(
            one.server_id,
            one.member.address,
            one.state.value,
            last_index=one.log.last_index if one.log and not one.hides_data else None,
            last_term=one.log.last_term if one.log and not one.hides_data else None,
            text=member_text(one),
            # The reasons for these two states only repeat them.
            reason="" if one.state in (State.ROLLED_BACK, State.FORKED) else one.reason,
        )
        for one in found.members
    )
    return replace(status, members=members, next_step=next_step(found))


def _status_of_rows(
    servers: Sequence[Row],
    storage: Iterable[Sequence[Any]],
    term: int | None,
    clients: Mapping[int, int],
) -> ClusterStatus:
    """Compute a group's status from its rows alone, without the hosts' diagnosis."""
    members = [row for row in servers if row["role"] not in _NO_MEMBERS]
    voters = [row for row in members if row["role"] in VOTERS]
    current = {row["id"] for row in voters if _is_current(row)}
    serving = {row["id"] for row in voters if row["role"] != "witness"} & current
    leader = next((row["id"] for row in voters if row["role"] == "leader"), None)
    storage_items = {(server, item): value for server, item, value in storage}
    refused = storage_items.get((leader, "refused_writes"), "")
    majority = len(voters) // 2 + 1
    # The number of up-to-date voters that may stop, while a majority and one graph remain.
    spare = min(len(current) - majority, len(serving) - 1)
    if leader is None or refused == ALL:
        spare = -1  # the cluster cannot write even with all its servers
    shown = tuple(
        ServerStatus(
            id=row["id"],
            role=row["role"],
            health=row["health"],
            behind=row["lag"],
            memory_mib=_mebibytes(storage_items.get((row["id"], "memory_usage"))),
            memory_limit_mib=_mebibytes(storage_items.get((row["id"], "memory_limit"))),
            disk_mib=_mebibytes(storage_items.get((row["id"], "disk_usage"))),
            clients=clients.get(row["id"]),
            waiting=_waiting(storage_items, row["id"]),
            readers=storage_items.get((row["id"], "readers")),
            may_be_stopped=spare >= (1 if row["id"] in current else 0),
            bolt_address=row["bolt_address"] or "",
            version=row.get("version") or storage_items.get((row["id"], "version"), ""),
            note="; ".join(filter(None, [row["note"], *_remarks(storage_items, row["id"])])),
            zone=row.get("zone") or "",
        )
        for row in servers
    )
    problems = tuple(_problems(members, leader)) or (("writes are refused",) if refused else ())
    problems += tuple(
        f"server {one}: {text}" for one, text in _texts(storage_items, "secret_problems")
    )
    problems += tuple(dict.fromkeys(text for _, text in _texts(storage_items, FOREIGN_SERVERS)))
    if leader is None:  # else the leader's notes have these texts
        problems += tuple(
            f"server {one}: {storage_items[one, item]}"
            for one, item in storage_items
            if item == "health"
        )
    transitions = (
        f"server {one} {text}" for one, text in _texts(storage_items, "secret_transitions")
    )
    slow = tuple(row["id"] for row in members if _is_slow(row))
    blocked = tuple(row["id"] for row in members if _is_blocked(row))
    status = ClusterStatus(
        shown, leader, max(0, spare), problems, term, refused, slow=slow, blocked=blocked
    )
    status = replace(
        status, overloaded=tuple(s.id for s in shown if (s.id, "overload") in storage_items)
    )
    status = replace(status, transitions=tuple(transitions))
    status = _with_hosts(status, storage_items)
    if leader is None or not current or not any(server.zone for server in shown):
        return status
    working = {server.id: server.zone for server in shown if server.id in current}
    return replace(status, zone_tolerance=zone_tolerance(working, len(voters), current - serving))


def _with_hosts(
    status: ClusterStatus, storage_items: Mapping[tuple[int, str], Any]
) -> ClusterStatus:
    """Add what the servers and their supervisors report about their hosts and their cluster."""
    reports = host_reports((*key, value) for key, value in storage_items.items())
    found = [
        f"server {server_id}: {report[item]}"
        for server_id, report in reports.items()
        for item in ("host_problem", START_PROBLEM)
        if item in report
    ]
    found += [
        f"server {server_id} {text}, and cannot search it yet"
        for (server_id, item), text in storage_items.items()
        if item == REBUILDING_INDEX
    ]
    members = [server.id for server in status.servers if server.role not in _NO_MEMBERS]
    ids = (storage_items.get((server, "cluster_id")) for server in members)
    names = [
        (server, name) for server in members if (name := storage_items.get((server, CLUSTER_NAME)))
    ]
    if different := _differences(names):
        found.append(
            f"the cluster's names differ: {different}. Stop each host with a wrong one, run rayft "
            "forget-refusal on its directory, and start it with the right --cluster_name"
        )
    return replace(
        status,
        problems=tuple(dict.fromkeys([*status.problems, *found])),  # secrets report some, too
        apart=hosts_apart(reports),
        unstartable=tuple(server for server in reports if START_PROBLEM in reports[server]),
        cluster_id=next(filter(None, ids), ""),
        cluster_name=names[0][1] if names and not different else "",
    )


def together(groups: Mapping[int, ClusterStatus]) -> dict[int, ClusterStatus]:
    """Adjust the status of each Raft group for the hosts that it shares with other groups.

    Stopping a host stops its servers in all groups, so every group must be able to spare it.
    """
    if len(groups) == 1:
        return dict(groups)
    members = [s for one in groups.values() for s in one.servers if s.role not in _NO_MEMBERS]
    hosts = {s.id for s in members}
    needed = {s.id for s in members if not s.may_be_stopped}
    can_lose = min(one.can_lose for one in groups.values())
    return {
        number: replace(
            status,
            servers=tuple(
                replace(server, may_be_stopped=server.id not in needed)
                for server in status.servers
                if server.role != "waiting" or server.id not in hosts
            ),
            can_lose=can_lose,
            problems=tuple(f"group {number}: {problem}" for problem in status.problems),
        )
        for number, status in groups.items()
    }


def first_step(groups: Mapping[int, ClusterStatus]) -> Step | None:
    """Return the step that the operator should take first, among those of all groups."""
    return first_of(status.next_step for status in groups.values())


def json_of_groups(groups: Mapping[int, ClusterStatus]) -> dict[str, Any]:
    """Return the first group's status as JSON, extended by all groups' problems and statuses."""
    first = next(iter(groups.values()))
    if len(groups) == 1:
        return first.as_json()
    problems = tuple(problem for status in groups.values() for problem in status.problems)
    whole = replace(first, problems=problems, next_step=first_step(groups)).as_json()
    leaderless = [str(number) for number, status in groups.items() if status.leader is None]
    refusing = [str(number) for number, status in groups.items() if status.refused_writes]
    state = "Something needs attention." if problems else ""
    if refusing:
        state = f"Group {listed(refusing)} refuses writes."
    if leaderless:
        state = f"No server leads group {listed(leaderless)}: nothing can be written there."
    servers = [server for status in groups.values() for server in status.servers]
    state = _sentences(state, _versions_text(servers)) or _ALL_WELL
    slow = tuple(sorted({server for status in groups.values() for server in status.slow}))
    careful = "Stop only a server whose field may_be_stopped is true."
    unstartable = tuple(sorted({one for status in groups.values() for one in status.unstartable}))
    tolerance = replace(first, slow=slow, unstartable=unstartable).tolerance()
    future = tolerance if tolerance and not refusing else careful
    whole["overloaded"] = sorted({one for status in groups.values() for one in status.overloaded})
    state = _sentences(state, _overload_text(whole["overloaded"]))
    whole["summary"] = f"There are {len(groups)} groups. {state} {future}"
    judged = [status.zone_tolerance for status in groups.values()]
    whole["zone_tolerance"] = asdict(worst_of(judged)) if any(judged) else None
    whole["transitions"] = sorted({one for status in groups.values() for one in status.transitions})
    whole["apart"] = {host: why for one in groups.values() for host, why in one.apart.items()}
    whole["groups"] = []
    for number, status in groups.items():
        summary = _sentences(status.state(f"group {number}"), status.zone_loss(f"group {number}"))
        whole["groups"].append({"group": number, **status.as_json(), "summary": summary})
    return whole


def _texts(storage_items: Mapping[tuple[Any, Any], Any], item: str) -> list[tuple[int, str]]:
    """Return (server id, text) for each text in a list item of SHOW STORAGE INFO."""
    return [
        (server, text)
        for server, name in storage_items
        if name == item
        for text in storage_items[server, name]
    ]


def _remarks(storage_items: Mapping[tuple[Any, Any], Any], server: int) -> list[str]:
    """Return the remarks of a server about itself that do not indicate a problem."""
    return [storage_items.get((server, item), "") for item in ("overload", QUARANTINES)]


def _sentences(*texts: str) -> str:
    return " ".join(filter(None, texts))


def _versions_text(servers: Sequence[ServerStatus]) -> str:
    """Say which members run which version; empty if they all run the same."""
    members = [one for one in servers if one.version and one.role not in _NO_MEMBERS]
    different = _differences([(one.id, one.version) for one in members])
    return different and f"The versions differ: {different}."


def _differences(values: Sequence[tuple[int, str]]) -> str:
    """Say which servers have which value; empty if they all have the same."""
    holders = {value: {one for one, its in values if its == value} for _, value in values}
    texts = [f"{value} on {_servers(sorted(ids))}" for value, ids in holders.items()]
    return "; ".join(texts) if len(texts) > 1 else ""


def _overload_text(servers: Sequence[int]) -> str:
    return f"{_named(servers)} overloaded." if servers else ""


def _is_slow(row: Row) -> bool:
    return row["health"] == "up" and any(note.kind == NoteKind.SLOW for note in notes_of_row(row))


def _is_blocked(row: Row) -> bool:
    return any(note.kind == NoteKind.BLOCKED for note in notes_of_row(row))


def _waiting(storage_items: Mapping[tuple[Any, Any], Any], server: int) -> int | None:
    queries = storage_items.get((server, "waiting_queries"))
    return (
        None if queries is None else int(queries + storage_items.get((server, "waiting_writes"), 0))
    )


def rows_without_leader(
    databases: Iterable[Sequence[Any]], storage: Iterable[Sequence[Any]]
) -> list[Row]:
    """Build the rows of SHOW SERVERS from a gateway's own knowledge, when there is no leader.

    ``databases``: (server id, Bolt address) as SHOW DATABASES has them; ``storage`` is SHOW STORAGE
    INFO, which has rows for each server that answers.
    """
    addresses: dict[int, str | None] = {int(server): address for server, address in databases}
    answering = {server for server, _, _ in storage}
    return [
        {
            "id": server,
            "role": "follower",
            "health": "up" if server in answering else "down",
            "lag": None,
            "bolt_address": addresses.get(server),
            "note": "",
        }
        for server in sorted(answering | addresses.keys())
    ]


def _named(ids: Sequence[int]) -> str:
    """Return the start of a sentence, such as "Server 1 is" or "Servers 1 and 2 are"."""
    return f"{_servers(ids).capitalize()} {'is' if len(ids) == 1 else 'are'}"


def _servers(ids: Sequence[int]) -> str:
    if len(ids) == 1:
        return f"server {ids[0]}"
    return f"servers {', '.join(map(str, ids[:-1]))} and {ids[-1]}"


def _count(servers: int) -> str:
    return "one server" if servers == 1 else f"{servers} servers"


def _is_current(row: Row) -> bool:
    return row["health"] == "up" and not _is_behind(row) and not _is_blocked(row)


def _is_behind(row: Row) -> bool:
    return bool((row["lag"] or 0) > LAG_MAX)


def _problems(members: Iterable[Row], leader: int | None) -> Iterable[str]:
    if leader is None:
        yield "no server leads"
    for row in members:
        server = f"server {row['id']}"
        if row["health"] != "up":
            yield f"{server} is {row['health']}"
        elif _is_behind(row):
            yield f"{server} is {row['lag']:,} log entries behind"
        elif row["role"] == "joining":
            yield f"{server} is joining"
        for note in notes_of_row(row):
            if note.kind not in (NoteKind.AUTHENTICATION, NoteKind.PROGRESS):
                yield f"{server}: {note.text}"


def _mebibytes(value: Any) -> int | None:
    return None if value is None else round(value / 2**20)
