"""The rows of SHOW SERVERS, and the error texts for refused changes of membership.

Only the leader uses these functions, which read the core's state and the records of its peers.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import Struct, field

from rayft.actors.base import formats
from rayft.actors.base.addresses import ServerLocation
from rayft.actors.base.installation import INSTALLATION_COLUMNS
from rayft.actors.base.server_notes import NoteKind, ServerNote, joined
from rayft.actors.database.health.decision import Cause, HealthProblem
from rayft.actors.database.statements.administration import SERVER_COLUMNS, YIELDED_SERVER_COLUMNS
from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.election import UNAPPLIED_MAX
from rayft.actors.raft.membership import MemberEntry, MemberRole
from rayft.actors.raft.ready import ProgressState, ProgressStatus, RefusalReason
from rayft.bolt import status as codes
from rayft.graph.cypher.syntax import commands as c

_OPEN = ServerNote(
    NoteKind.AUTHENTICATION,
    "requires no login, although there are users: start it with --auth_enabled",
)
_NOTE_COLUMN = SERVER_COLUMNS.index("note")


class PeerRecord(Struct):
    """This server's record of a peer that has introduced itself."""

    place: ServerLocation = field(default_factory=ServerLocation)
    alive: bool = False  # whether the peer's process is running, as far as is known
    bolt_address: str = ""
    # The address of each running gateway, and whether it is open, by its key. The last one counts.
    gateways: dict[int, tuple[str, bool]] = field(default_factory=dict)
    open: bool = False  # whether the peer treats all clients as administrators, without a login
    note: str = ""  # why a server with this id is refused
    incarnation: int = 0  # how often it has been started
    version: str = ""
    # The servers that this peer can send to: their incarnations by server id. None until the
    # peer has reported them.
    connected: Mapping[int, int] | None = None
    unapplied: int = 0  # the number of committed entries that the peer reports as unapplied
    witness: bool = False  # the server keeps the log and no graph
    format: int = formats.OLDEST_PEER  # the newest one that it reads
    zone: str = ""
    installation: Mapping[str, str] = field(default_factory=dict)
    cluster_size: int = 0  # unless 0, the server is a replacement (``replacement.py``)


def server_rows(
    core: RaftCore,
    met: Mapping[int, PeerRecord],
    silent_ms: int,
    now_ms: int,
    unhealthy: Mapping[int, Sequence[ServerNote]],
    decision: Mapping[int, HealthProblem],
    *,
    has_users: bool,
    with_notes: bool,
) -> tuple[list[str], list[list[Any]]]:
    """The columns and rows of SHOW SERVERS: the members by id, then running non-members.

    ``unhealthy`` has the problems that the servers have reported, and ``decision`` those that were
    measured. ``has_users`` says whether clients should have to log on. ``with_notes`` adds the
    columns ``notes``, which has the kind of each note, ``zone``, and the installed versions.
    """
    membership = core.membership
    status = core.status()
    progress = {p.peer: p for p in status.progress}
    answering = [p.peer for p in status.progress if now_ms - p.heard_ms <= silent_ms]
    # A blocked server has a note of its own, and the others are not to blame for its connections.
    connectable = [one for one in answering if one not in decision or not decision[one].is_blocked]
    rows: list[list[Any]] = []
    for member in membership.members:
        peer = met.get(member.server_id, PeerRecord())
        # The columns for health, match index, lag and silence, as ``_follower_columns`` returns
        # them.
        if member.server_id == core.server_id:
            health_columns: list[Any] = ["up", status.last_index, 0, 0]
        else:
            its_progress = progress.get(member.server_id)
            health_columns = _follower_columns(its_progress, status.last_index, silent_ms, now_ms)
        address = ServerLocation.of(member.address).address or peer.place.address
        texts = _member_notes(member, progress.get(member.server_id))
        if member.witness and member.server_id == core.server_id:
            texts.append("brings another server up to date, which will then lead")
        texts += _missing_connections(member.server_id, connectable, met)
        if member.server_id in answering and peer.unapplied > UNAPPLIED_MAX:
            texts.append("is applying its log and could not lead yet")
        notes = [*unhealthy.get(member.server_id, ()), *_problems(*texts)]
        if problem := decision.get(member.server_id):
            notes.insert(0, problem.note)
            if (
                problem.is_hung
                and problem.cause != Cause.BLOCKED_LINK
                and health_columns[0] == "up"
            ):
                health_columns[0] = "hung"
        if has_users and peer.open:
            notes.append(_OPEN)
        rows.append(
            [
                member.server_id,
                address or None,
                peer.bolt_address or None,
                _role(member, core),
                *health_columns,
                _problems(peer.note) or notes,
                peer.incarnation or None,
                peer.version or None,
            ]
        )
    for server_id, peer in sorted(met.items()):
        if membership.get(server_id) is None and peer.alive:
            rows.append(_non_member_row(server_id, peer, membership.last_used_id))
    # So far the note column holds a list. Join it, and add the columns that only YIELD shows.
    for row in rows:
        notes = row[_NOTE_COLUMN]
        row[_NOTE_COLUMN] = joined(notes)
        if with_notes:
            row.append([{"kind": str(kind), "text": text} for kind, text in notes])
            peer = met.get(row[0], PeerRecord())
            row.append(peer.zone or None)
            row += [peer.installation.get(column) or None for column in INSTALLATION_COLUMNS]
    return list(YIELDED_SERVER_COLUMNS if with_notes else SERVER_COLUMNS), rows


def _problems(*texts: str) -> list[ServerNote]:
    return [ServerNote(NoteKind.PROBLEM, text) for text in texts if text]


def _missing_connections(
    server_id: int, up: Sequence[int], met: Mapping[int, PeerRecord]
) -> list[str]:
    """Describe the live followers that cannot reach each other to elect a new leader.

    A server that has just started connects to the leader some tenths of a second before it connects
    to the others.
    """

    def reaches(one: int, other: int) -> bool:
        """Whether ``one`` reaches the present process of ``other``, or has not reported yet."""
        reported = met.get(one, PeerRecord()).connected
        return (
            reported is None or reported.get(other, 0) >= met.get(other, PeerRecord()).incarnation
        )

    if server_id not in up:
        return []
    return [
        f"no connection to server {other}"
        for other in up
        if other != server_id and not (reaches(server_id, other) and reaches(other, server_id))
    ]


def _role(member: MemberEntry, core: RaftCore) -> str:
    if member.role is not MemberRole.VOTER:
        return member.role.name.lower()
    if member.witness:
        return "witness"
    return "leader" if member.server_id == core.server_id else "follower"


def _follower_columns(
    progress: ProgressStatus | None, last_index: int, silent_ms: int, now_ms: int
) -> list[Any]:
    """A follower's values in SHOW SERVERS: health, match index, lag, and silence in ms."""
    if progress is None:
        return ["unknown", None, None, None]
    silence = max(0, now_ms - progress.heard_ms)
    health = "up" if silence <= silent_ms else "down"
    if health == "down" and not progress.match_index:
        return [health, None, None, silence]  # the member has not answered this leader yet
    lag = max(0, last_index - progress.match_index)
    return [health, progress.match_index, lag, silence]


def _member_notes(member: MemberEntry, progress: ProgressStatus | None) -> list[str]:
    notes = []
    if member.replaces:
        notes.append(f"replaces server {member.replaces}")
    if progress is not None and progress.state is ProgressState.SNAPSHOT:
        notes.append(f"is being sent a snapshot, {progress.snapshot_offset} bytes so far")
    return notes


def _non_member_row(server_id: int, known: PeerRecord, last_used_id: int) -> list[Any]:
    """The row of a running server that is no member: it was removed, or waits to be added."""
    if server_id <= last_used_id:
        role = "removed"
        note = "was removed from the cluster, but still runs: stop it"
    else:
        role = "waiting"
        note = f"runs and waits for ADD SERVER {server_id} AT '{known.place.address}'"
    address = known.place.address or None
    bolt = known.bolt_address or None
    numbers = ["up", None, None, None]
    process = [known.incarnation or None, known.version or None]
    return [server_id, address, bolt, role, *numbers, _problems(known.note or note), *process]


# --- Refusals -------------------------------------------------------------------------------------

_NOTHING = " Nothing was changed."


def refusal_text(
    statement: c.ServerAction,
    reason: RefusalReason | None,
    core: RaftCore,
    met: Mapping[int, PeerRecord],
    decision: Mapping[int, HealthProblem],
) -> tuple[str, str]:
    """The status code and message for a refused statement about servers.

    A ``reason`` of None means that the server to be added did not start in time.
    """
    code = codes.DATABASE_UNAVAILABLE if reason in _PASSING else codes.STATEMENT_ARGUMENT_ERROR
    texts = [_refusal_message(statement, reason, core, met)]
    if reason in _PASSING:
        texts += [
            f"Server {server}: {one.text}." for server, one in decision.items() if one.is_hung
        ]
    return code, " ".join(texts) + _NOTHING


# The reasons that may pass by themselves, and so get a transient error code.
_PASSING = (
    RefusalReason.CHANGE_IN_PROGRESS,
    RefusalReason.NOT_READY,
    RefusalReason.TRANSFERRING,
    RefusalReason.NOT_CAUGHT_UP,
    RefusalReason.NO_MAJORITY,
)


def _refusal_message(
    statement: c.ServerAction,
    reason: RefusalReason | None,
    core: RaftCore,
    met: Mapping[int, PeerRecord],
) -> str:
    server_id = 0 if isinstance(statement, c.ShowServers) else statement.server_id
    match reason:
        case None:
            return _not_running_text(statement, met)
        case RefusalReason.CHANGE_IN_PROGRESS:
            return (
                "Another change of the membership is still in progress, and only one can be made "
                "at a time. Try again. If this persists, check with SHOW SERVERS whether a "
                "majority is up."
            )
        case RefusalReason.NOT_READY:
            return "The leader has just been elected and has not committed anything yet. Try again."
        case RefusalReason.TRANSFERRING:
            return "The leadership is being transferred. Try again."
        case RefusalReason.ID_USED:
            return _id_used_text(server_id, core)
        case RefusalReason.UNKNOWN_MEMBER:
            return _unknown_server_text(statement, core)
        case RefusalReason.LAST_VOTER:
            return (
                f"Server {server_id} is the only voting server. Add another one first, and wait "
                "until it votes (SHOW SERVERS)."
            )
        case RefusalReason.TOO_MANY:
            return (
                "The cluster has the maximum number of servers. Remove one first, or use REPLACE "
                "SERVER."
            )
        case RefusalReason.NOT_CAUGHT_UP:
            return _too_far_behind_text(statement, server_id)
        case RefusalReason.NO_MAJORITY:
            return _no_majority_text(statement, server_id)
        case RefusalReason.WITNESS:
            return _witness_text(statement, server_id, core)
        case _:
            return _wrong_role_text(statement, server_id, core)


def _not_running_text(statement: c.ServerAction, met: Mapping[int, PeerRecord]) -> str:
    assert isinstance(statement, c.AddServer | c.ReplaceServer)
    server_id = statement.server_id
    address = statement.address
    peer = met.get(server_id)
    fate = "has ended again" if peer is not None and peer.place.directory else "did not come"
    return (
        f"Server {server_id} {fate}: a server must run before it is added. Start it at {address} "
        f"with rayft --server_id {server_id} --join, with entries for server 1 and for "
        f"itself in its coordination file, and run this again."
    )


def _id_used_text(server_id: int, core: RaftCore) -> str:
    membership = core.membership
    free = membership.last_used_id + 1
    if membership.get(server_id) is not None:
        return (
            f"Server {server_id} is already a member. Choose an id of at least {free} for "
            "a new server."
        )
    return (
        f"The id {server_id} cannot be used, because ids are never reused. Choose an id of at "
        f"least {free}, and an empty data directory."
    )


def _unknown_server_text(statement: c.ServerAction, core: RaftCore) -> str:
    server_id = statement.old_id if isinstance(statement, c.ReplaceServer) else 0
    server_id = server_id or (0 if isinstance(statement, c.ShowServers) else statement.server_id)
    if core.membership.get(server_id) is not None:  # a non-voting member was asked to lead
        return f"Server {server_id} does not vote, so it cannot lead: PROMOTE SERVER {server_id}."
    member_ids = ", ".join(str(i) for i in core.membership.ids)
    verb = "is not" if server_id > core.membership.last_used_id else "is no longer"
    return f"Server {server_id} {verb} a member of the cluster; its members are {member_ids}."


def _too_far_behind_text(statement: c.ServerAction, server_id: int) -> str:
    if not server_id:
        return "No other voting server is up and has the whole log. SHOW SERVERS shows them."
    what = "vote" if isinstance(statement, c.PromoteServer) else "lead"
    return (
        f"Server {server_id} is too far behind to {what}, or does not answer. Wait until SHOW "
        "SERVERS shows it as up with little lag, and run this again."
    )


def _no_majority_text(statement: c.ServerAction, server_id: int) -> str:
    return (
        f"Without server {server_id}, too few of the other voting servers are up, and nothing "
        "could be committed. Bring them back or add servers first (SHOW SERVERS shows them)."
        if isinstance(statement, c.RemoveServer | c.DemoteServer)
        else "Too few of the voting servers are up. Bring them back first (SHOW SERVERS)."
    )


def _witness_text(statement: c.ServerAction, server_id: int, core: RaftCore) -> str:
    if isinstance(statement, c.DemoteServer):
        return f"Server {server_id} is a witness, which only votes. Remove it, or replace it."
    if not isinstance(statement, c.AddServer | c.ReplaceServer):
        return f"Server {server_id} is a witness: it has no graph, so it cannot lead."
    witness = core.membership.witnesses[0]
    return (
        f"Server {witness} is a witness already, and a second one would not help. To replace it, "
        f"use REPLACE SERVER {witness} BY {server_id}."
    )


def _wrong_role_text(statement: c.ServerAction, server_id: int, core: RaftCore) -> str:
    member = core.membership.get(server_id)
    role = member.role.name.lower() if member is not None else "not a member"
    return f"Server {server_id} is {role}, so {str(statement)!r} does not apply."
