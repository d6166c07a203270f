"""Decides which Ray cluster a starting host joins. The functions here are pure.

A host joins the usable head with the lowest server id below its own. Without one, it is a head
itself. So hosts that restart in the order of their ids end up in one Ray cluster if their versions
and secrets agree, whichever servers have been removed.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from rayft.actors.base.config import Member, host_key
from rayft.actors.launch.head_probe import HeadAnswer, NoHead, obstacle

REASONS_MAX = 3  # a cluster may have hundreds of hosts


@dataclass(frozen=True, slots=True)
class HeadChoice:
    """The Ray head that a host joins, and why it has skipped hosts with lower ids."""

    head: Member | None  # None: the host runs a Ray of its own
    reason: str = ""
    port: int = 0  # as in ``HeadAnswer``


def other_hosts(own: Member, listed: Iterable[Member], known: Iterable[Member]) -> list[Member]:
    """The other servers of the coordination file and of the log, in the order of their ids.

    The file decides on a server's address. If servers share one, only the newest counts.
    """
    by_id = {member.server_id: member for member in (*known, *listed)}
    by_place = {_place(by_id[server_id]): by_id[server_id] for server_id in sorted(by_id)}
    by_place.pop(_place(own), None)
    return sorted(by_place.values(), key=lambda member: member.server_id)


def _place(member: Member) -> tuple[str, int]:
    return host_key(member.host), member.rpc_port


def choose_head(answers: Mapping[Member, HeadAnswer | NoHead], versions: str) -> HeadChoice:
    """Choose among the hosts with lower ids, whose answers are in the order of these ids."""
    reasons: list[str] = []
    for member, answer in answers.items():
        problem = obstacle(answer, versions)
        if isinstance(answer, HeadAnswer) and not problem:
            return HeadChoice(member, "; ".join(reasons[:REASONS_MAX]), answer.port)
        reasons.append(about_host(member, problem))
    return HeadChoice(None, "; ".join(reasons[:REASONS_MAX]))


def about_host(member: Member, problem: str) -> str:
    """Return a sentence that names a host, and says why its Ray head cannot be joined."""
    return f"server {member.server_id}'s host {problem}"
