"""Who may be connected to a gateway: strangers, and clients.

A *stranger* has not shown credentials yet. Anybody can come with thousands, so there is room for
some, and when it is full the newcomer is let in and another one is turned out: the one that has
waited longest, of the address that has most. Who means to log in does so within milliseconds, and
is not met by that; who only fills the room empties it of his own.

A *client* has logged in and is never turned out for others. When there is no more room, in all or
for its address, the login is refused, with a reason. So the check comes before the credentials are
looked at, and counts after.

Of an IPv6 address the first 64 bits count: whoever has one address there has all of them.

Each connection takes a file descriptor. A process may raise its own limit up to the "hard" one,
which is the operator's; Linux starts programs with 1,024 and a hard limit far above.
"""

from __future__ import annotations

import ipaddress
import sys
from collections import Counter
from collections.abc import Callable

from rayft.actors import limits

__all__ = [
    "Admission",
    "Visitor",
    "descriptors_for",
    "descriptors_needed",
    "hard_limit",
    "neighbourhood",
]


class Visitor:
    """One connection, from its arrival until its socket is gone."""

    __slots__ = ("_admission", "abort", "address", "authenticated", "since")

    def __init__(
        self, admission: Admission, address: str, since: float, abort: Callable[[], None]
    ) -> None:
        self._admission = admission
        self.address = address  # without the port, as it is counted
        self.since = since
        self.abort = abort  # ends the connection at once
        self.authenticated = False

    def refusal(self) -> str:
        """Why it may not log in; empty if it may."""
        return "" if self.authenticated else self._admission.refusal(self.address)

    def settle(self) -> None:
        """It has logged in."""
        if not self.authenticated:
            self._admission.settle(self)

    def leave(self) -> None:
        """Its socket is gone. May be called more than once."""
        self._admission.leave(self)


class Admission:
    """The visitors of one gateway. Belongs to one event loop."""

    def __init__(
        self, *, strangers_max: int, clients_max: int, clients_per_address_max: int
    ) -> None:
        self._strangers_max = strangers_max
        self._clients_max = clients_max
        self._clients_per_address_max = clients_per_address_max
        # By address, in order of arrival.
        self._strangers: dict[str, dict[Visitor, None]] = {}
        self._strangers_count = 0
        self._clients: set[Visitor] = set()
        self._clients_of: Counter[str] = Counter()
        self.turned_out = 0  # strangers, for others

    def arrive(self, host: str, since: float, abort: Callable[[], None]) -> Visitor:
        """A connection from ``host`` was accepted; another may be ended for it."""
        if self._strangers_count >= self._strangers_max:
            from_address = max(self._strangers.values(), key=len)
            oldest = next(iter(from_address))
            self.turned_out += 1
            self.leave(oldest)
            oldest.abort()
        visitor = Visitor(self, neighbourhood(host), since, abort)
        self._strangers.setdefault(visitor.address, {})[visitor] = None
        self._strangers_count += 1
        return visitor

    def refusal(self, address: str) -> str:
        """Why nobody else may log in from there; empty if somebody may."""
        if len(self._clients) >= self._clients_max:
            return f"{self._clients_max} clients are connected to this gateway already"
        if self._clients_of[address] >= self._clients_per_address_max:
            return f"{self._clients_per_address_max} clients of {address} are connected already"
        return ""

    def settle(self, visitor: Visitor) -> None:
        """A stranger has become a client."""
        if self._forget_stranger(visitor):
            visitor.authenticated = True
            self._clients.add(visitor)
            self._clients_of[visitor.address] += 1

    def leave(self, visitor: Visitor) -> None:
        """A visitor is gone."""
        if visitor in self._clients:
            self._clients.remove(visitor)
            self._clients_of[visitor.address] -= 1
            if not self._clients_of[visitor.address]:
                del self._clients_of[visitor.address]
        else:
            self._forget_stranger(visitor)

    def late(self, before: float) -> list[Visitor]:
        """Strangers that arrived before that time."""
        found = []
        for from_address in self._strangers.values():
            for visitor in from_address:
                if visitor.since >= before:
                    break
                found.append(visitor)
        return found

    def counts(self) -> tuple[int, int]:
        """(strangers, clients)"""
        return self._strangers_count, len(self._clients)

    def _forget_stranger(self, visitor: Visitor) -> bool:
        from_address = self._strangers.get(visitor.address, {})
        if visitor not in from_address:
            return False
        del from_address[visitor]
        self._strangers_count -= 1
        if not from_address:
            del self._strangers[visitor.address]
        return True


def neighbourhood(host: str) -> str:
    """What counts as one address: an IPv4 address, or the network of an IPv6 one."""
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
    """What a gateway needs for so many clients."""
    return clients_max + limits.STRANGERS_MAX + limits.OTHER_DESCRIPTORS


def hard_limit() -> int:
    """What this process and those that it starts may raise their limit to."""
    if sys.platform == "win32":
        return sys.maxsize
    import resource

    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    return sys.maxsize if hard == resource.RLIM_INFINITY else hard


def descriptors_for(clients_max: int) -> tuple[int, int]:
    """Raise this process's limit as far as needed.

    Returns how many (strangers, clients) there is room for.
    """
    needed = descriptors_needed(clients_max)
    allowed = min(needed, hard_limit())
    if sys.platform != "win32":
        import resource

        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        if soft != resource.RLIM_INFINITY and soft < allowed:
            resource.setrlimit(resource.RLIMIT_NOFILE, (allowed, hard))
    if allowed == needed:
        return limits.STRANGERS_MAX, clients_max
    # Too few for all: half of what Ray and the logs leave (a quarter of it at least) for strangers.
    left = max(allowed - limits.OTHER_DESCRIPTORS, allowed // 4, 2)
    strangers = min(limits.STRANGERS_MAX, left // 2)
    return strangers, min(clients_max, left - strangers)
