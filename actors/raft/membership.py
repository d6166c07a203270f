"""A cluster's membership: its servers and their roles, with encoding and validation.

A membership is the content of a CONFIG entry. The one in force is the newest in a server's log,
committed or not (dissertation, 4.1), so it changes when an entry is appended and falls back when
that entry is truncated; ``log.py`` keeps the few that matter. Any two consecutive ones differ by
one server, hence each majority of one shares a server with each majority of the other: that is
all that makes the change safe, and ``leader.py`` and ``membership_changes.py`` see to it.

Stored form, big-endian::

    version u8 = 1 | last_used_id u32 | count u16 | members, by ascending id
    member: server_id u32 | role u8 | replaces u32 | length u16 | address (UTF-8)

A witness has 128 added to its role. Versions that know no witnesses refuse such a membership.

An id belongs to one server with one history. Those up to ``last_used_id`` that are not members
have been members, or have been passed over, and never become one again: a server that returns
under an old id without its disk would break promises that it no longer remembers. A caller that
prevents this by other means may lift the rule (``AddMember.any_id``).
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from enum import IntEnum
from struct import Struct

from rayft.actors.raft.config import VOTERS_MAX
from rayft.actors.raft.errors import CodecError

# Each learner costs the leader a replication stream. More learners than this should replicate from
# other learners.
MEMBERS_MAX = 32
ADDRESS_BYTES_MAX = 255
SERVER_ID_MAX = (1 << 32) - 1

_VERSION = 1
_WITNESS = 0x80
_HEAD = Struct(">BIH")
_MEMBER = Struct(">IBIH")


class MemberRole(IntEnum):
    """A member's role in elections and replication."""

    # Counts in every majority: votes, commits, reads.
    VOTER = 1
    # Receives the log, but counts in no majority.
    LEARNER = 2
    # A learner that the leader makes a voter by itself as soon as it has caught up.
    JOINING = 3


@dataclass(frozen=True, slots=True)
class MemberEntry:
    """One member. ``address`` is opaque text for the layers above.

    ``replaces`` is the id of the member that is to be removed once this JOINING member is a voter.
    It is 0 if there is none, or once that member has been removed.
    """

    server_id: int
    role: MemberRole
    address: str = ""
    replaces: int = 0
    # A witness keeps the log and votes, but applies nothing, so it cannot serve as leader.
    witness: bool = False


@dataclass(frozen=True, slots=True)
class Membership:
    """The members of a cluster, by ascending id. No id up to ``last_used_id`` is reused."""

    members: tuple[MemberEntry, ...]
    last_used_id: int
    # The ids of voters and of non-voters, cached because every acknowledgement needs them.
    voters: tuple[int, ...] = field(init=False, repr=False, compare=False)
    learners: tuple[int, ...] = field(init=False, repr=False, compare=False)
    # The voters and learners that have no state machine.
    witnesses: tuple[int, ...] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        votes = MemberRole.VOTER
        voters = tuple(m.server_id for m in self.members if m.role is votes)
        learners = tuple(m.server_id for m in self.members if m.role is not votes)
        object.__setattr__(self, "voters", voters)
        object.__setattr__(self, "learners", learners)
        witnesses = tuple(m.server_id for m in self.members if m.witness)
        object.__setattr__(self, "witnesses", witnesses)

    @classmethod
    def of_voters(cls, ids: Iterable[int]) -> Membership:
        """The membership that a cluster begins with. It may be empty: nobody is known yet."""
        ordered = sorted(ids)
        members = tuple(MemberEntry(server_id, MemberRole.VOTER) for server_id in ordered)
        return cls(members, max(ordered, default=0))

    # Reading

    @property
    def ids(self) -> tuple[int, ...]:
        """Ids of all members."""
        return tuple(member.server_id for member in self.members)

    def get(self, server_id: int) -> MemberEntry | None:
        """Return the member with this id, or None."""
        for member in self.members:
            if member.server_id == server_id:
                return member
        return None

    def validate(self) -> None:
        """Check the invariants of a stored membership.

        Raises:
            ValueError: names the member, what is wrong with it and what would be right.
        """
        ids = self.ids
        if list(ids) != sorted(set(ids)):
            raise ValueError(f"member ids {ids} are not ascending and distinct")
        if not 1 <= len(self.voters) <= VOTERS_MAX + 1:
            # One extra voter is allowed, because both servers vote during a replacement.
            raise ValueError(
                f"the membership has {len(self.voters)} voters, but must have 1 to {VOTERS_MAX}"
            )
        if not set(self.voters) - set(self.witnesses):
            raise ValueError(f"only witnesses vote ({self.voters}): one voter must store the data")
        if len(ids) > MEMBERS_MAX:
            raise ValueError(f"{len(ids)} members: at most {MEMBERS_MAX} are possible")
        if ids[0] < 1 or not ids[-1] <= self.last_used_id <= SERVER_ID_MAX:
            raise ValueError(
                f"member ids {ids} with last_used_id {self.last_used_id}: ids must be from 1 to "
                f"last_used_id, which must be at most {SERVER_ID_MAX}"
            )
        for member in self.members:
            self._validate_member(member)

    def _validate_member(self, member: MemberEntry) -> None:
        if len(member.address.encode()) > ADDRESS_BYTES_MAX:
            raise ValueError(
                f"the address of server {member.server_id} is longer than {ADDRESS_BYTES_MAX} bytes"
            )
        if member.replaces and (
            member.role is MemberRole.LEARNER
            or member.replaces == member.server_id
            or self.get(member.replaces) is None
        ):
            raise ValueError(
                f"server {member.server_id} ({member.role.name}) replaces {member.replaces}: only "
                "a joining server can replace another, and the replaced one must be a member"
            )

    # Single-server changes

    def with_added(self, member: MemberEntry) -> Membership:
        """Return this membership with a new member."""
        assert self.get(member.server_id) is None, member
        members = sorted((*self.members, member), key=lambda one: one.server_id)
        return Membership(tuple(members), max(member.server_id, self.last_used_id))

    def with_removed(self, server_id: int) -> Membership:
        """Return this membership without a member, which completes any replacement of it."""
        members = tuple(
            replace(member, replaces=0) if member.replaces == server_id else member
            for member in self.members
            if member.server_id != server_id
        )
        return Membership(members, self.last_used_id)

    def with_role(self, server_id: int, role: MemberRole) -> Membership:
        """Return this membership with a member in another role."""
        return self._with(server_id, lambda member: _in_role(member, role))

    def with_address(self, server_id: int, address: str) -> Membership:
        """Return this membership with a member at another address."""
        return self._with(server_id, lambda member: replace(member, address=address))

    def _with(self, server_id: int, change: Callable[[MemberEntry], MemberEntry]) -> Membership:
        members = tuple(
            change(member) if member.server_id == server_id else member for member in self.members
        )
        return Membership(members, self.last_used_id)

    # Stored form

    def encode(self) -> bytes:
        """Encode the membership as the data of a CONFIG entry."""
        parts = [_HEAD.pack(_VERSION, self.last_used_id, len(self.members))]
        for member in self.members:
            address = member.address.encode()
            role = member.role | (_WITNESS if member.witness else 0)
            parts.append(_MEMBER.pack(member.server_id, role, member.replaces, len(address)))
            parts.append(address)
        return b"".join(parts)

    @classmethod
    def decode(cls, data: bytes) -> Membership:
        """Decode and validate a membership: the inverse of ``encode``.

        Raises:
            CodecError: another version, bytes missing or left over, or not a sound membership.
        """
        if len(data) < _HEAD.size:
            raise CodecError(f"a membership of {len(data)} bytes ends within its header")
        version, last_used_id, count = _HEAD.unpack_from(data)
        if version != _VERSION:
            raise CodecError(
                f"membership version {version} is not {_VERSION}: upgrade the older server"
            )
        members = []
        position = _HEAD.size
        for _ in range(count):
            member, position = _decode_member(data, position)
            members.append(member)
        if position != len(data):
            raise CodecError(f"a membership has {len(data) - position} bytes left over")
        membership = cls(tuple(members), last_used_id)
        try:
            membership.validate()
        except ValueError as error:
            raise CodecError(f"not a valid membership: {error}") from error
        return membership


def _in_role(member: MemberEntry, role: MemberRole) -> MemberEntry:
    replaces = 0 if role is MemberRole.LEARNER else member.replaces
    return replace(member, role=role, replaces=replaces)


_ROLES = {int(role): role for role in MemberRole}


def _decode_member(data: bytes, position: int) -> tuple[MemberEntry, int]:
    start = position + _MEMBER.size
    if start > len(data):
        raise CodecError(f"a membership ends within a member, after {len(data)} bytes")
    server_id, number, replaces, length = _MEMBER.unpack_from(data, position)
    role = _ROLES.get(number & ~_WITNESS)
    if role is None:
        raise CodecError(f"server {server_id} has an unknown role, {number}")
    end = start + length
    if end > len(data):
        raise CodecError(f"the address of server {server_id} ends after {len(data)} bytes")
    try:
        address = data[start:end].decode()
    except UnicodeDecodeError as error:
        raise CodecError(f"the address of server {server_id} is not UTF-8") from error
    return MemberEntry(server_id, role, address, replaces, bool(number & _WITNESS)), end
