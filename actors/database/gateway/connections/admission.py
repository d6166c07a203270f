"""Admission control: limits the connections of a gateway, before and after their login.

A connection is *unauthenticated* until it has logged in. Anybody can open thousands of such
connections, so their number is limited. At the limit a new connection is still accepted, and the
oldest one of the address with the most unauthenticated connections is closed. A real client logs in
within milliseconds and is not affected; a flood only displaces its own connections.

A *client* has logged in, and is never closed to make room. When the limit on clients is reached, in
all or for one address, the login is refused with a reason. The limit is checked before
authentication, and the client is counted after it.

IPv6 addresses are counted by their first 64 bits, since one host can use all of such a network.

Each connection takes a file descriptor, so the limit of open files bounds both numbers.
"""

import ipaddress
from collections import Counter
from collections.abc import Callable
from itertools import takewhile
from typing import TYPE_CHECKING

from rayft.actors.base import limits
from rayft.actors.platform.open_files import raise_limit
from rayft.actors.platform.peer_accounts import Account

if TYPE_CHECKING:  # the command line imports this module, and asyncio is slow to import
    from asyncio import WriteTransport


class ConnectionSlot:
    """The admission record of one client connection, until its socket is closed."""

    def __init__(
        self,
        admission: Admission,
        address: str,
        since: float,
        abort: Callable[[], None],
        left: Callable[[], None] | None,
    ) -> None:
        self._admission = admission
        self.address = address  # without the port, since the limit is per host
        self.since = since
        self._abort = abort  # ends the connection while it has no transport
        self.transport: WriteTransport | None = None
        self.left = left  # called once, when the connection's slot is released
        self.authenticated = False
        self.account = Account.OWNER  # looked up at a port that does not require logins
        self.read_only = False  # the connection belongs to ``rayft.open(read_only=True)``
        self.timeout_ms_max = 0  # the ``query_timeout`` of a shared directory's handle, unless 0
        self.password = ""  # the password of the port, if ``serve`` was given one

    def abort(self) -> None:
        """End the connection at once."""
        (self._abort if self.transport is None else self.transport.abort)()

    def refusal(self) -> str:
        """The reason why this connection may not log in; empty if it may."""
        return "" if self.authenticated else self._admission.refusal(self.address)

    def mark_logged_in(self) -> None:
        """Count this connection as a client, now that it has logged in."""
        if not self.authenticated:
            self._admission.mark_logged_in(self)

    def leave(self) -> None:
        """Release this connection's slot. It may be called more than once."""
        self._admission.leave(self)


class Admission:
    """Counts and limits the connections of one gateway. It belongs to one event loop."""

    def __init__(
        self, *, unauthenticated_max: int, clients_max: int, clients_per_address_max: int
    ) -> None:
        self._unauthenticated_max = unauthenticated_max
        self._clients_max = clients_max
        self._clients_per_address_max = clients_per_address_max
        # The connections that have not logged in, by address and in order of arrival.
        self._unauthenticated: dict[str, dict[ConnectionSlot, None]] = {}
        self._unauthenticated_count = 0
        self._clients: set[ConnectionSlot] = set()
        self._clients_of: Counter[str] = Counter()
        self.evicted = 0  # unauthenticated connections that were closed to make room

    def arrive(
        self,
        host: str,
        since: float,
        abort: Callable[[], None],
        left: Callable[[], None] | None = None,
    ) -> ConnectionSlot:
        """Register a new connection from ``host``.

        If too many connections have not logged in yet, an older one of them is closed to make room.
        """
        if self._unauthenticated_count >= self._unauthenticated_max:
            from_address = max(self._unauthenticated.values(), key=len)
            oldest = next(iter(from_address))
            self.evicted += 1
            self.leave(oldest)
            oldest.abort()
        slot = ConnectionSlot(self, address_key(host), since, abort, left)
        self._unauthenticated.setdefault(slot.address, {})[slot] = None
        self._unauthenticated_count += 1
        return slot

    def refusal(self, address: str) -> str:
        """The reason why no further client may log in from ``address``; empty if one may."""
        if len(self._clients) >= self._clients_max:
            return f"{self._clients_max} clients are connected to this gateway already"
        if self._clients_of[address] >= self._clients_per_address_max:
            return f"{self._clients_per_address_max} clients of {address} are connected already"
        return ""

    def is_half_full(self, address: str) -> bool:
        """Whether half of the client limit is reached, in total or for ``address``."""
        is_many = 2 * len(self._clients) >= self._clients_max
        return is_many or 2 * self._clients_of[address] >= self._clients_per_address_max

    def mark_logged_in(self, slot: ConnectionSlot) -> None:
        """Move a connection from the unauthenticated set to the set of logged-in clients."""
        if self._forget_unauthenticated(slot):
            slot.authenticated = True
            self._clients.add(slot)
            self._clients_of[slot.address] += 1

    def leave(self, slot: ConnectionSlot) -> None:
        """Forget a connection that has closed."""
        left = slot.left
        slot.left = None
        if left is not None:
            left()
        if slot in self._clients:
            self._clients.remove(slot)
            self._clients_of[slot.address] -= 1
            if not self._clients_of[slot.address]:
                del self._clients_of[slot.address]
        else:
            self._forget_unauthenticated(slot)

    def late(self, before: float) -> list[ConnectionSlot]:
        """The connections that arrived before the time ``before`` and have not logged in."""
        queues = self._unauthenticated.values()
        return [one for queue in queues for one in takewhile(lambda v: v.since < before, queue)]

    def counts(self) -> tuple[int, int]:
        """The number of connections that have not logged in, and of those that have."""
        return self._unauthenticated_count, len(self._clients)

    def _forget_unauthenticated(self, slot: ConnectionSlot) -> bool:
        from_address = self._unauthenticated.get(slot.address, {})
        if slot not in from_address:
            return False
        del from_address[slot]
        self._unauthenticated_count -= 1
        if not from_address:
            del self._unauthenticated[slot.address]
        return True


def address_key(host: str) -> str:
    """The key under which connections are counted: an IPv4 address, or an IPv6 network."""
    try:
        address = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:  # a socket without a peer address
        return host
    if isinstance(address, ipaddress.IPv4Address):
        return host
    if address.ipv4_mapped is not None:
        return str(address.ipv4_mapped)
    return str(ipaddress.ip_network((address, 64), strict=False))


# How many connections the limit of open files allows.


def descriptors_needed(clients_max: int) -> int:
    """The number of file descriptors that a gateway needs for ``clients_max`` clients."""
    return clients_max + limits.UNAUTHENTICATED_MAX + limits.OTHER_DESCRIPTORS


def descriptors_for(clients_max: int) -> tuple[int, int]:
    """Raise the limit on open files, and return the two connection limits that it allows.

    The first is for connections that have not logged in, and the second for logged-in clients.
    """
    needed = descriptors_needed(clients_max)
    allowed = raise_limit(needed)
    if allowed == needed:
        return limits.UNAUTHENTICATED_MAX, clients_max
    # Descriptors are short. Reserve at most three quarters for Ray and the logs, and give up to
    # half of the rest to connections that have not logged in.
    left = max(allowed - limits.OTHER_DESCRIPTORS, allowed // 4, 2)
    unauthenticated = min(limits.UNAUTHENTICATED_MAX, left // 2)
    return unauthenticated, min(clients_max, left - unauthenticated)
