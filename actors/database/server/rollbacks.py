"""Notices a data directory that was put back to an earlier state, as by a disk snapshot.

Such a server has forgotten entries that it acknowledged, so its vote can elect a leader without
them. Its directory has the right id, and restarts raise its incarnation. So each directory lists
its *starts*, each with a random id and the end of the log that it found. Each server keeps a
*sighting* of every peer: the last start that it met, and a committed index that was durable there.
A directory was rolled back if it does not have the start that was sighted, or if its next start
found a shorter log.

No crash can cause either. A start is durable before a peer hears of it, and a committed entry is
never truncated. A start that finds entries lost to damage is exempt, since its floor protects them.

A peer only ignores a suspect, and sends it the sighting, because an introduction may be outdated.
The running server judges that evidence itself, and retires its directory.
"""

from __future__ import annotations

import threading
import zlib
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress

from msgspec import DecodeError, Struct, msgpack

from rayft.actors.base.errors import DiskFailure, RolledBack
from rayft.actors.base.logs import log
from rayft.actors.database.rpc.peer_messages import Sighting
from rayft.actors.database.storage.data_directory import (
    ROLLED_BACK_FILE,
    STARTS_FILE,
    ServerIdentity,
    rolled_back_text,
)
from rayft.actors.database.storage.disk import Disk

__all__ = ["RollbackGuard", "Start"]

# The starts that a directory lists. All of them travel in each introduction.
STARTS_MAX = 256
# The peers that are remembered. Ids are never reused, so the least recently met are forgotten.
SIGHTINGS_MAX = 256
# Growing indexes are saved at this interval, and a new start of a peer with the next sweep.
SAVE_SECONDS = 2.0

# An incarnation, its random id, and the last index that it found; None if entries were damaged.
Start = tuple[int, str, int | None]


class _Stored(Struct):
    directory: str  # the file is void in a directory with another id
    starts: list[Start] = []
    sightings: list[Sighting] = []


def _contradicts(seen: Sighting, incarnation: int, starts: Sequence[Start]) -> bool:
    """Whether a directory with these starts cannot be the continuation of what was seen."""
    if incarnation < seen.incarnation:
        return True
    is_covered = seen.start_id and starts and starts[0][0] <= seen.incarnation
    if is_covered and _start_id(starts, seen.incarnation) != seen.start_id:
        return True
    next_index = next((index for number, _, index in starts if number > seen.incarnation), None)
    return next_index is not None and next_index < seen.stored_index


def _start_id(starts: Sequence[Start], incarnation: int) -> str:
    """The id of a start; empty if the server was alone then, or of a release without such ids."""
    return next((start_id for number, start_id, _ in starts if number == incarnation), "")


class RollbackGuard:
    """One server's starts and its sightings of others. Any thread may call its methods."""

    def __init__(self, disk: Disk, identity: ServerIdentity) -> None:
        self._disk = disk
        self._identity = identity
        stored = _read(disk, identity.directory)
        self.starts = tuple(stored.starts)
        self._sightings = {seen.server_id: seen for seen in stored.sightings}
        self._saved = dict(self._sightings)
        self._save_at = 0.0
        self._peer_starts: dict[int, Sequence[Start]] = {}
        self._suspects: dict[int, int] = {}  # the incarnation that was refused last, by server id
        self._lock = threading.Lock()
        self._writing = threading.Lock()

    def record_start(self, start_id: str, last_index: int | None) -> None:
        """Make this start durable. Call this before the server is introduced."""
        incarnation = self._identity.incarnation
        earlier = [start for start in self.starts if start[0] < incarnation]
        self.starts = (*earlier, (incarnation, start_id, last_index))[-STARTS_MAX:]
        self._write()

    def meet(
        self, server_id: int, directory: str, incarnation: int, starts: Sequence[Start]
    ) -> Sighting | None:
        """Record a peer's introduction, or return the sighting that contradicts it."""
        with self._lock:
            seen = self._sightings.get(server_id)
            if seen is None or seen.directory != directory:
                seen = Sighting(server_id, directory, 0, "", 0)
            if _contradicts(seen, incarnation, starts):
                if incarnation >= seen.incarnation:
                    self._suspects[server_id] = incarnation
                return seen
            self._peer_starts[server_id] = starts
            if incarnation > seen.incarnation:
                self._suspects.pop(server_id, None)
                self._sightings.pop(server_id, None)
                start_id = _start_id(starts, incarnation)
                self._sightings[server_id] = seen._replace(
                    incarnation=incarnation, start_id=start_id
                )
                self._save_at = 0.0
            for oldest in list(self._sightings)[:-SIGHTINGS_MAX]:
                del self._sightings[oldest]
                self._peer_starts.pop(oldest, None)
            return None

    def is_certain(self, seen: Sighting, incarnation: int, starts: Sequence[Start]) -> bool:
        """Whether an introduction that contradicts a sighting cannot just be an outdated one."""
        known = _start_id(self._peer_starts.get(seen.server_id, ()), incarnation)
        return incarnation >= seen.incarnation or known not in ("", _start_id(starts, incarnation))

    def admits(self, server_id: int, directory: str, incarnation: int) -> bool:
        """Whether to take a peer's messages. A new start must be introduced first."""
        seen = self._sightings.get(server_id)
        if seen is None or seen.directory != directory:
            return True
        return incarnation == seen.incarnation != self._suspects.get(server_id)

    def observe(self, durable: Mapping[int, int]) -> tuple[Sighting, ...]:
        """Take a leader's committed and durable index of each member; return their sightings."""
        with self._lock:
            peers = sorted(durable.keys() & self._sightings.keys())
            for peer in peers:
                self._raise(self._sightings[peer]._replace(stored_index=durable[peer]))
            sightings = [self._sightings[peer] for peer in peers]
        own = self._identity
        start = own.incarnation, _start_id(self.starts, own.incarnation)
        return (*sightings, Sighting(own.server_id, own.directory, *start, durable[own.server_id]))

    def hear(self, sightings: Iterable[Sighting]) -> None:
        """Take a peer's sightings. Raises ``RolledBack`` if one contradicts this directory."""
        own = self._identity
        for seen in sightings:
            is_own = (seen.server_id, seen.directory) == (own.server_id, own.directory)
            if is_own and _contradicts(seen, own.incarnation, self.starts):
                log.error("the directory was rolled back", seen=seen, start=self.starts[-1:])
                text = rolled_back_text(own.server_id)
                self._disk.replace(ROLLED_BACK_FILE, f"{text}\n".encode())
                raise RolledBack(text)
            with self._lock:
                self._raise(seen)

    def _raise(self, seen: Sighting) -> None:
        """Raise the index of a sighting, if ``seen`` is of the same start."""
        known = self._sightings.get(seen.server_id)
        if (
            known
            and known.stored_index < seen.stored_index
            and known._replace(stored_index=seen.stored_index) == seen
        ):
            self._sightings[seen.server_id] = seen

    def claim_save(self, now: float) -> bool:
        """Whether the caller should have ``save`` run now."""
        with self._lock:
            if now < self._save_at or self._saved == self._sightings or self._writing.locked():
                return False
            self._save_at = now + SAVE_SECONDS
            return True

    def save(self) -> None:
        """Save new sightings. Older ones are still true, so a failure only delays this."""
        if self._saved != self._sightings:
            with suppress(DiskFailure):
                self._write()

    def _write(self) -> None:
        with self._writing:
            with self._lock:
                sightings = dict(self._sightings)
            stored = _Stored(self._identity.directory, list(self.starts), list(sightings.values()))
            data = msgpack.encode(stored)
            self._disk.replace(STARTS_FILE, _checksum(data) + data)
            self._saved = sightings


def _checksum(data: bytes) -> bytes:
    return zlib.crc32(data).to_bytes(4, "little")


def _read(disk: Disk, directory: str) -> _Stored:
    """Read the file. A damaged one counts as empty, because it must not accuse anybody."""
    with suppress(FileNotFoundError, DecodeError):
        data = disk.read(STARTS_FILE)
        if data[:4] != _checksum(data[4:]):
            log.warning("the list of starts is damaged, and begins anew")
        elif (stored := msgpack.decode(data[4:], type=_Stored)).directory == directory:
            return stored
    return _Stored(directory)
