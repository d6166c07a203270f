"""Chooses the next step that ``rayft status`` advises for a group with missing or failed members.

The order protects data. A recovery is advised only when every member has reported, and only for the
replica that lacks least. No step deletes a directory, or has the flag that discards newer data.

Throughout, ``found`` is the group's diagnosis (``diagnosis.py``). A *replica* is one data
directory's log. A member's *outlook* (``states.py``) is VOTES if it runs, RETURNS if an operator
can start it, LOST if it must never vote again, and UNKNOWN if its host gives no usable report. A
*recovery* is ``rayft recover``, which makes a new cluster from one replica. To *renew* a host is to
give it an empty server in place of its lost one.
"""

from collections.abc import Iterable, Sequence
from pathlib import PurePath
from shlex import quote

from msgspec import Struct, structs

from rayft.actors.base.addresses import join_host_port, parse_address
from rayft.actors.base.config import is_loopback
from rayft.actors.database.hosts.diagnosis import Diagnosis, MemberState, NewerData
from rayft.actors.database.hosts.report import HostReport, LogReport, Replica
from rayft.actors.database.hosts.states import RULES, START, Outlook, State

STOP = "rayft stop"
STATUS = "rayft status"


class Command(Struct, frozen=True):
    """A shell command that the operator should run on one host."""

    host: str  # its name or IP address; empty for any host that reaches the cluster
    line: str


class Step(Struct, frozen=True):
    """The operator's next step in repairing a cluster, with an explanation.

    It has one command, unless servers must first be stopped or removed.
    """

    explanation: str
    commands: tuple[Command, ...] = ()
    if_lost: Step | None = None  # what to do instead, if the host can never come back
    # Whether it only adds to a group that works. Such a step may set a host's directories aside.
    can_wait: bool = False

    def lines(self) -> list[str]:
        """The step as ``rayft status`` prints it."""
        lines = [f"Next: {self.explanation}", *self._command_lines()]
        if self.if_lost is not None:
            lines += [self.if_lost.explanation, *self.if_lost._command_lines()]
        return lines

    def _command_lines(self) -> list[str]:
        return [f"  on {one.host or 'any host'}: {one.line}" for one in self.commands]


def next_step(found: Diagnosis) -> Step | None:
    """The next step for a group; None if all its members run, and one of them leads."""
    # The cases in order: the cluster was already recovered elsewhere; the running servers lack data
    # that can still be saved; there is no leader; a member is missing from a working group.
    if found.recovered_logs and not found.leaders and (step := _follow_recovery(found)):
        return step
    if step := _save_newer_data(found):
        return step
    if not found.leaders:
        return _regain_majority(found)
    step = _complete(found)
    return step and structs.replace(step, can_wait=True)


def first_of(steps: Iterable[Step | None]) -> Step | None:
    """The one next step for a cluster, given those of its groups in their order."""
    return min(filter(None, steps), key=lambda step: step.can_wait, default=None)


def member_text(member: MemberState) -> str:
    """Say in which state a member is, and where its log ends. It continues "server 3"."""
    text = RULES[member.state].description
    if member.log is not None and member.log.last_index:
        text += f"; its log ends at {end_text(member.log)}"
    return text


def end_text(log: LogReport) -> str:
    term = f" of term {log.last_term}" if log.last_term else ""
    return f"entry {log.last_index}{term}"


def newer_text(newer: NewerData) -> str:
    """Name a replica, and count the entries by which it is ahead."""
    count = newer.surplus.entry_count
    entries = "1 log entry" if count == 1 else f"{count:,} log entries"
    return f"{_named(newer.replica)} has {entries}"


def recovery_command(replica: Replica) -> Command:
    """The command that recovers a replica, and stops its server first if that is needed."""
    path = quote(replica.log.path) if replica.log.path else f"DATA/server_{replica.log.server_id}"
    recover = f"rayft recover {path}"
    is_running = RULES[replica.host.state].outlook is Outlook.VOTES
    if _is_local(replica.host):
        return Command("the servers' machine", recover)
    return Command(_host_of(replica.host), f"{STOP} && " * is_running + f"{recover} && {START}")


def _follow_recovery(found: Diagnosis) -> Step | None:
    """Start the recovered cluster, or move a host of the old one into it."""
    usable = [
        one for one in found.recovered_logs if RULES[one.log.state].outlook is not Outlook.LOST
    ]
    if not usable:
        return None
    recovered = min(usable, key=lambda one: (not one.log.leader, one.log.server_id))
    explanation = f"This cluster was recovered, and goes on with {_named(recovered)}."
    explanation += _left_out_text(found, usable)
    rule = RULES[recovered.log.state]
    if rule.outlook is not Outlook.VOTES:
        return Step(f"{explanation} {rule.remedy}", _on(recovered.host, rule.command))
    # The recovered cluster runs. Find a host of the old cluster that has not joined it yet.
    joined_addresses = {recovered.host.address, *(one.address for one in recovered.log.members)}
    old_members = found.members_with(Outlook.LOST, Outlook.VOTES)
    old = next((one for one in old_members if one.member.address not in joined_addresses), None)
    if old is None or not recovered.log.leader:
        return Step(explanation, _on(recovered.host, STATUS), can_wait=True)
    if recovered.host.address not in old.host.seeds:
        # Once empty, this host would not find the recovered server, so it must be added by hand.
        old = structs.replace(old, host=structs.replace(old.host, replaces=False))
    step = _renewal(found, old, is_member=False)
    commands = (Command(one.host or _host_of(recovered.host), one.line) for one in step.commands)
    return Step(f"{explanation} {step.explanation}", tuple(commands), can_wait=True)


def _left_out_text(found: Diagnosis, recovered_logs: Sequence[Replica]) -> str:
    """Say which replica has entries that the recovery has left out, after a space; or ""."""
    for origin in filter(None, (one.log.origin for one in recovered_logs)):
        for newer in found.newer_than(origin):
            if newer.replica.log.cluster_id == origin.cluster_id:
                return (
                    f" But {newer_text(newer)} that the recovery has left out. {_keep_text(newer)} "
                    "To go back to that data instead, stop the recovered cluster, and run rayft "
                    "recover on that directory."
                )
    return ""


def _keep_text(newer: NewerData) -> str:
    return (
        f"Keep {newer.replica.log.path}. To read those writes, copy that directory, and run rayft "
        "recover --copy on the copy, which makes it a separate cluster."
    )


def _save_newer_data(found: Diagnosis) -> Step | None:
    """Advise a recovery from a lost member whose log has entries that all voters lack.

    This applies only if that log also has all entries of the voters, so that nothing is lost.
    """
    newest = found.newest
    if newest is None or RULES[newest.log.state].outlook is not Outlook.LOST:
        return None
    is_member = any(one.log is newest.log for one in found.members)
    voting = found.members_with(Outlook.VOTES)
    can_work = found.leaders or found.is_majority(voting)
    if not (is_member and can_work) or found.newer_than(newest.log):
        return None
    logs = [one.log for one in voting if one.log]
    # Without its terms, as from release 0.13.0, a log may have writes of its own that do not show.
    if not logs or not all(log.runs and found.newer_than(log) for log in logs):
        return None
    # The smallest number of entries that a voter lacks; ``surplus[1]`` is that count.
    lacking = min((found.newer_than(log)[0] for log in logs), key=lambda one: one.surplus[1])
    stops = [command for one in voting for command in _on(one.host, STOP)]
    return Step(
        f"{_capitalized(newer_text(lacking))} that the running servers lack, and they have no "
        "writes of their own yet. Keep the clients away, stop those servers, and recover from it.",
        (*stops, recovery_command(newest)),
    )


def _complete(found: Diagnosis) -> Step | None:
    """Bring back one member of a group that has a leader."""
    # Each loop returns for its first member, so the loops are in the order of priority.
    for member in found.members_with(Outlook.RETURNS, Outlook.UNKNOWN):
        renewal = _renewal(found, member, is_member=True)
        otherwise = f"If its data is lost for good: {renewal.explanation}"
        if_lost = structs.replace(renewal, explanation=otherwise)
        return _remedy(member, if_lost if member.outlook is Outlook.UNKNOWN else None)
    for member in found.members_with(Outlook.LOST):
        step = _renewal(found, member, is_member=True)
        texts = [_sentence(member), _kept_text(found, member), step.explanation]
        return structs.replace(step, explanation=" ".join(filter(None, texts)))
    for member in found.members:
        if member.state is State.STARTING:
            return Step(f"{_sentence(member)} Wait for it.", (Command("", STATUS),))
    return None


def _regain_majority(found: Diagnosis) -> Step | None:
    """Bring back enough members to elect a leader, or else recover."""
    if not found.members:
        return None
    if found.is_majority(found.members_with(Outlook.VOTES)):
        return Step(
            "Enough servers run or are starting to elect a leader. If there is no leader within "
            "a minute, look for warnings in rayft servers, and check the network between their "
            "hosts.",
            (Command("", STATUS),),
        )
    returning = found.members_with(Outlook.RETURNS)
    can_return = found.is_majority(found.members_with(Outlook.VOTES, Outlook.RETURNS))
    if can_return and not _needs_lost_replica(found):
        # The newest log goes first, so that no majority forms without it.
        return _remedy(max(returning, key=lambda one: (one.member.votes, one.log and one.log.end)))
    # A recovery is the last resort. First advise to reach a host that may have newer data.
    recovery = _recovery(found)
    for member in found.members_with(Outlook.UNKNOWN):
        explanation = (
            "Only if the servers that give no report are lost for good, and you accept losing "
            f"any writes that only they had: {recovery.explanation}"
        )
        return _remedy(member, structs.replace(recovery, explanation=explanation))
    for member in (one for one in found.members if one.hides_data):
        explanation = (
            "Only if that directory is lost for good, and you accept losing any writes that only "
            f"it had: {recovery.explanation}"
        )
        return Step(
            f"{_sentence(member)} It may have the newest data. Remove the cause that it reports, "
            "and start it.",
            _on(member.host, START),
            structs.replace(recovery, explanation=explanation),
        )
    explanation = f"Too few servers can take part to elect a leader. {recovery.explanation}"
    return structs.replace(recovery, explanation=explanation)


def _needs_lost_replica(found: Diagnosis) -> bool:
    """Whether each member that can vote again lacks entries which a lost one has."""
    newest = found.newest
    return newest is not None and RULES[newest.log.state].outlook is Outlook.LOST


def _recovery(found: Diagnosis) -> Step:
    """The step that recovers the cluster from its newest replica, with any warning."""
    newest = found.newest
    if newest is None:
        return Step("No directory can be recovered. Restore a backup into a new cluster.")
    explanation = (
        f"{_capitalized(_named(newest))} has the newest data, up to {end_text(newest.log)}. Stop "
        "it if it runs, recover the cluster from it, and start it again."
    )
    if newer := found.newer_than(newest.log):
        explanation += (
            f" But {newer_text(newer[0])} that it lacks, so rayft recover asks you to choose."
        )
    elif newest.log.state is State.ROLLED_BACK:
        explanation += (
            " But that directory was restored from an older snapshot or copy, so newer data may "
            "exist. If the cluster has hosts that are not listed here, first run rayft status on "
            "those."
        )
    return Step(explanation, (recovery_command(newest),))


def _remedy(member: MemberState, if_lost: Step | None = None) -> Step:
    """The step that ``RULES`` prescribes for a member's state."""
    rule = RULES[member.state]
    return Step(f"{_sentence(member)} {rule.remedy}", _on(member.host, rule.command), if_lost)


def _kept_text(found: Diagnosis, member: MemberState) -> str:
    """Say how to read the entries of a lost member that the leader lacks; "" if it has none."""
    leading = (one.log for one in found.replicas if one.log.server_id in found.leaders)
    for newer in (one for log in leading for one in found.newer_than(log)):
        if newer.replica.log is member.log:
            return (
                f"{_capitalized(newer_text(newer))} that the cluster lacks, and the two cannot be "
                f"merged. {_keep_text(newer)}"
            )
    return ""


def _renewal(found: Diagnosis, old: MemberState, *, is_member: bool) -> Step:
    """Give a host a new server, which replaces its old one if that ``is_member``."""
    if old.host.replaces and old.host.state is not State.RUNNING:
        return _automatic_renewal(old)
    address = old.member.address or "HOST:RPC_PORT"
    running = [log.server_id for log in old.host.logs if log.state is State.RUNNING]
    # In an additional group, a server has the id of its host, so no new id is chosen.
    if found.group and running and old.server_id not in running:
        commands = _admission(found, old, running[0], address, is_member=is_member)
        return Step("Replace it by the server that its host runs now.", commands)
    if found.group and running:
        return Step(
            f"Take it out of the group. Stop its host, move group_{found.group}/server_"
            f"{old.server_id} away, start the host, and add it again.",
            _admission(found, old, old.server_id, address, is_member=is_member),
        )
    new_id = found.last_used_id + 1
    explanation = (
        f"Give its host the new id {new_id}: stop it, change {old.server_id} to {new_id} in its "
        f"coordination file, which must also list a working server, and start it with --server_id "
        f"{new_id} --join. Then add that server."
    )
    if _is_local(old.host):
        # All servers are on one machine, so the new one gets the next port.
        places = [parse_address(one.member.address) for one in found.members if one.member.address]
        if places:
            host, port = max(places, key=lambda place: place[1])
            address = join_host_port(host, port + 1)
        explanation = (
            f"Add server {new_id} in its place. If each server has a command of its own, first "
            f"start the new one with --server_id {new_id} --join."
        )
    return Step(explanation, _admission(found, old, new_id, address, is_member=is_member))


def _admission(
    found: Diagnosis, old: MemberState, new_id: int, address: str, *, is_member: bool
) -> tuple[Command, ...]:
    """The commands that admit a server in the role of ``old``, which leaves if it ``is_member``."""
    group = f" --group {found.group}" if found.group else ""
    role = old.member.role
    role_flag = f" --{role}" if role in ("witness", "learner") else ""
    new = f"{new_id} {address}{role_flag}{group} --wait"
    # A replacement always votes, and needs another id.
    if is_member and role != "learner" and new_id != old.server_id:
        return (Command("", f"rayft replace-server {old.server_id} {new}"),)
    remove = Command("", f"rayft remove-server {old.server_id}{group}")
    return (remove,) * is_member + (Command("", f"rayft add-server {new}"),)


def _automatic_renewal(old: MemberState) -> Step:
    """Empty a host with ``--replace_if_empty``, which the leader then admits under a new id."""
    logs = old.host.logs
    if not logs:
        return Step("Its host joins under a new id by itself. Wait.", (Command("", STATUS),))
    # The path is ROOT/server_N, or ROOT/group_G/server_N in an additional group.
    first = PurePath(logs[0].path)
    root = first.parents[1] if logs[0].group else first.parent
    names = sorted({PurePath(log.path).relative_to(root).parts[0] for log in logs})
    aside = f'"$(mktemp -d {quote(str(root))}/set-aside-XXXXXX)"'
    move = " ".join(["mv", *(quote(str(root / name)) for name in names), aside])
    return Step(
        "Move its directories aside, and start it again. It then joins under a new id.",
        _on(old.host, f"{move} && {START}"),
    )


def _sentence(member: MemberState) -> str:
    return f"Server {member.server_id} {RULES[member.state].description}."


def _named(replica: Replica) -> str:
    where = replica.log.path if _is_local(replica.host) else _host_of(replica.host)
    return f"server {replica.log.server_id} at {where}"


def _capitalized(text: str) -> str:
    return text[:1].upper() + text[1:]


def _on(host: HostReport, line: str) -> tuple[Command, ...]:
    """A command for a host. ``rayft start`` and ``stop`` are not for servers on loopback."""
    return (Command(_host_of(host), line),) if line and not _is_local(host) else ()


def _host_of(host: HostReport) -> str:
    return parse_address(host.address)[0] if host.address else ""


def _is_local(host: HostReport) -> bool:
    """Whether a report is from a cluster whose servers all run on one machine."""
    return not host.address or is_loopback(_host_of(host))
