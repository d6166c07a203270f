"""Lets an empty host replace the lost member at its address (``--replace_if_empty``).

This module has the leader's decisions.

Such a host first asks for an unused id (``Offers``), and starts a server with it. That server says
in its introduction that it is a *replacement*. The leader then proposes what ``REPLACE SERVER``
would for the member at the same address. Both steps are decided by ``next_change``, from the
membership and from who answers. So the next leader can go on, and needs no record of the offer.

The leader of each additional group does the same, once the replacement has started a server there
(``launch/group_plans.py``).
"""

import threading
from collections.abc import Collection, Iterable

from msgspec import Struct

from rayft.actors.base.addresses import ServerLocation, parse_address
from rayft.actors.base.config import SERVER_ID_MAX, host_key
from rayft.actors.raft.membership import MemberEntry, MemberRole, Membership
from rayft.actors.raft.messages import AddMember, RemoveMember
from rayft.actors.raft.quorum import majority

# For this time after an offer, no other host gets one. The host starts Ray and its server in it.
OFFER_SECONDS = 120.0


class Replacement(Struct, frozen=True):
    """An empty server. ``cluster_size`` counts the initial voters in its coordination file."""

    server_id: int
    address: str
    cluster_size: int


def next_change(
    membership: Membership, silent: Collection[int], replacement: Replacement
) -> AddMember | RemoveMember | str:
    """The next change of the membership for a replacement, or the reason why it must wait.

    ``silent`` are the members that do not answer the leader.
    """
    voters = membership.voters
    if len(set(voters).difference(silent)) < majority(len(voters)):
        return "too few of the voting servers answer"
    # The members at the replacement's address. All of them must be silent.
    former = [one for one in membership.members if _is_at(one, replacement.address)]
    for member in former:
        if member.server_id not in silent:
            return f"server {member.server_id} has this address, and still answers"
        if member.role is MemberRole.LEARNER:
            return (
                f"server {member.server_id} at this address is a learner. Remove it, and add this "
                "host by hand, with --join"
            )
    for member in membership.members:
        is_arriving = member.role is MemberRole.JOINING or member.replaces
        if is_arriving and member.server_id not in silent:
            return f"server {member.server_id} is still joining, and only one joins at a time"
    if len(former) > 1 or (former and former[0].role is MemberRole.JOINING):
        newest = former[-1]  # an earlier replacement, which has lost its directory, too
        if newest.role is MemberRole.JOINING:
            return RemoveMember(newest.server_id)
        return f"server {newest.server_id} is still replacing another at this address"
    # The usual case: replace the one member at this address.
    if former:
        old = former[0]
        role = MemberRole.JOINING
        return AddMember(
            replacement.server_id, role, replacement.address, old.server_id, old.witness
        )
    # No member has this address. Add the host only to complete a cluster that is too small.
    if absent := [one for one in voters if one in silent]:
        return (
            f"no member has the address {replacement.address}, and server {absent[0]} does not "
            "answer. If this host is meant to replace that server, spell its address in the "
            "coordination file as SHOW SERVERS does"
        )
    if len(voters) >= replacement.cluster_size:
        return (
            f"no member has the address {replacement.address}, and the cluster already has "
            f"{len(voters)} voting servers. Add this host by hand, with --join"
        )
    return AddMember(replacement.server_id, MemberRole.JOINING, replacement.address)


def displaced_replacement(membership: Membership, silent: Collection[int]) -> RemoveMember | None:
    """The removal of a silent replacement whose predecessor answers at their common address again.

    That happens if the old volume returns while the replacement copies. It would stay joining.
    """
    for member in membership.members:
        former = membership.get(member.replaces) if member.replaces else None
        address = ServerLocation.of(member.address).address
        is_gone = member.role is MemberRole.JOINING and member.server_id in silent
        if (
            is_gone
            and address
            and former
            and former.server_id not in silent
            and _is_at(former, address)
        ):
            return RemoveMember(member.server_id)
    return None


def _is_at(member: MemberEntry, address: str) -> bool:
    recorded = ServerLocation.of(member.address).address
    return bool(recorded) and _place(recorded) == _place(address)


def _place(address: str) -> tuple[str, int]:
    """A host and port, in a form in which addresses can be compared."""
    host, port = parse_address(address)
    return host_key(host), port


class Offers:
    """Gives unused server ids to empty hosts, one host at a time. It is thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._last = Replacement(0, "", 0)  # the latest offer
        self._expires = 0.0

    def offer(
        self,
        membership: Membership,
        silent: Collection[int],
        asker: Replacement,
        taken: Iterable[int],
        now: float,
    ) -> int | str:
        """The id with which a host is to start, or the reason why it must wait.

        ``asker`` has the id of the host's coordination file. ``taken`` are ids that others have.
        A host of additional groups only asks with the ``cluster_size`` 0: this group will not add
        it.
        """
        listed = membership.get(asker.server_id)
        if listed is not None and not listed.address:
            return asker.server_id  # an initial voter that starts late: no leader has met it yet
        if asker.cluster_size and isinstance(reason := next_change(membership, silent, asker), str):
            return reason
        with self._lock:
            last = self._last
            # An offer is open until its id is in the membership, or its time is up.
            is_open = last.server_id > membership.last_used_id and now < self._expires
            if is_open and last.address != asker.address:
                return f"the host at {last.address} is about to join, and only one joins at a time"
            server_id = max(membership.last_used_id, last.server_id, *taken) + 1
            if server_id > SERVER_ID_MAX:
                return f"all ids up to {SERVER_ID_MAX} are used"
            self._last = Replacement(server_id, asker.address, asker.cluster_size)
            self._expires = now + OFFER_SECONDS
            return server_id
