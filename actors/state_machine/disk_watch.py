"""Room on the disks: the leader refuses writes before a majority runs out of it.

A log that cannot be written ends the process; nothing acknowledged is lost, but a cluster
whose disks all fill up would be down. So a leader refuses writes while its own disk has less than
``limits.DISK_FREE_BYTES_MIN`` left, or while so many voters have told it the same of theirs that
those with room are no majority. Reads go on, and writes do as soon as there is room again. Every
server tells the leader again and again how much room it has: a leader without room hands over as
soon as another one has said that it has some.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass

import structlog

from rayft.actors import limits
from rayft.actors.rpc.peer_messages import DiskRoom

__all__ = ["DiskWatch", "full_text"]

log = structlog.get_logger()

# How long a server's word about its disk counts; it is said twice a second.
HEARD_SECONDS = 6.0
# Writes are taken again when this much more than the minimum is free, or they would come and go.
ROOM_PART = 1.25
_MIB = 2**20


@dataclass(slots=True)
class _Disk:
    """What is known of the room on a server's disk."""

    free: int = 0
    nearly_full: bool = False
    when: float = 0.0

    def update(self, free: int, now: float) -> None:
        least = limits.DISK_FREE_BYTES_MIN * (ROOM_PART if self.nearly_full else 1)
        self.free, self.nearly_full, self.when = free, free < least, now


class DiskWatch:
    """Room on this server's disk, and on the others'. The state machine's thread changes it.

    Args:
        free_bytes: what this server could still write.
        clock: seconds that only grow.
    """

    def __init__(self, free_bytes: Callable[[], int], clock: Callable[[], float]) -> None:
        self._free_bytes = free_bytes
        self._clock = clock
        self._own = _Disk()
        self._others: dict[int, _Disk] = {}
        self._full_since = 0.0
        self._tries = 0

    @property
    def free(self) -> int:
        """Bytes, when this server last looked."""
        return self._own.free

    @property
    def nearly_full(self) -> bool:
        return self._own.nearly_full

    def look(self) -> None:
        """From time to time. What others said too long ago is forgotten."""
        before, now = self.nearly_full, self._clock()
        self._own.update(self._free_bytes(), now)
        self._others = {p: d for p, d in self._others.items() if now - d.when < HEARD_SECONDS}
        if self.nearly_full and not before:
            self._full_since = now
            log.error("the disk is nearly full: no writes are taken", free_bytes=self.free)
        elif before and not self.nearly_full:
            log.info("the disk has room again", free_bytes=self.free)

    def on_report(self, peer: int, note: DiskRoom) -> None:
        """What another server says of its disk."""
        self._others.setdefault(peer, _Disk()).update(note.free_bytes, self._clock())

    def full_others(self) -> dict[int, int]:
        """Servers whose disk is nearly full, as they said lately, and its free bytes."""
        return {peer: disk.free for peer, disk in list(self._others.items()) if disk.nearly_full}

    def refusal(self, server_id: int, voters: Collection[int]) -> str:
        """Why the leader takes no writes, in words for a client; empty if it does."""
        if self.nearly_full:
            return _text(f"server {server_id}, which leads,", self.free)
        full = {peer: free for peer, free in self.full_others().items() if peer in voters}
        if not full or 2 * (len(voters) - len(full)) > len(voters):
            return ""
        names = ", ".join(str(peer) for peer in sorted(full))
        return _text(f"each of the servers {names}", min(full.values()))

    def successor(
        self, server_id: int, voters: Collection[int], witnesses: Collection[int] = ()
    ) -> int:
        """Who should lead in place of this server, whose disk is nearly full; 0: nobody now.

        Only where a majority has room, and only who has said so since: it may be the same disk.
        """
        if not self.nearly_full:
            return 0
        others = sorted(set(voters) - set(self.full_others()) - {server_id})
        if 2 * len(others) <= len(voters):
            return 0
        ready = [
            peer
            for peer in others
            if peer not in witnesses
            and peer in self._others
            and self._others[peer].when > self._full_since
        ]
        self._tries += 1  # the one that was asked last may be away
        return ready[self._tries % len(ready)] if ready else 0


def full_text(free: int) -> str:
    """What an operator should know of a server whose disk has so few bytes left."""
    return f"its disk is nearly full: {free // _MIB} MiB are free"


def _text(who: str, free: int) -> str:
    return (
        f"The disk of {who} is nearly full: {free // _MIB} MiB are free, "
        f"{limits.DISK_FREE_BYTES_MIN // _MIB} MiB are kept. Nothing was done. Reads go on; free "
        "some disk space, and writes are accepted again."
    )
