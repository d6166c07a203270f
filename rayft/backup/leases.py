"""Leases: small files that coordinate the programs that write to one backup folder.

Each program first writes its intent to its own lease, and then reads the other leases. So if two
start at the same time, at least one sees the other. No program waits:

* A backup picks another name if its own is claimed, and uses no files marked for deletion.
* Pruning deletes nothing while another lease is alive.

A lease expires ``LIFE_SECONDS`` after its last renewal. Its holder aborts after half of that time
without a renewal. Where files cannot be deleted, a lease is released by emptying its file.

A program whose clock is wrong takes a live lease for an expired one. So a backup checks at its end
that nothing it needs is deleted or marked for deletion (``incremental.py``).

``schedule.py`` holds a ``Lease`` while it makes a backup and deletes old ones. *Pruning* frees the
data that no backup needs (``pruning.py``). To *doom* a file is to mark it for deletion.
"""

import random
import re
import secrets
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import datetime, timedelta
from math import inf

import msgspec
from msgspec import structs

from rayft.actors.base.clock import server_clock
from rayft.backup.file_names import made_at, name_at
from rayft.backup.files import BackupRefused
from rayft.backup.locations import Location

LIFE_SECONDS = 3_600.0
RENEW_SECONDS = 60.0
# A new name sorts after the existing names that are at most this far in the future.
_AHEAD_MAX = timedelta(minutes=1)
_NAME = re.compile(r"rayft-[0-9a-f]{16}\.lease")


class _Intent(msgspec.Struct, frozen=True):
    """The contents of a lease file: what its program is about to write or delete."""

    time: float  # the time of the last renewal, in seconds since 1970
    backup: str = ""  # the name of the backup that is being made
    doomed: tuple[str, ...] = ()  # the files that are being deleted


class Lease:
    """This program's lease on a backup folder, which it holds during a ``with`` block.

    The methods raise ``BackupRefused``.
    """

    def __init__(
        self,
        location: Location,
        time_of_day: Callable[[], float] = time.time,
        clock: Callable[[], float] = server_clock,
    ) -> None:
        self.location = location
        self._time_of_day = time_of_day
        self._clock = clock
        self._renewed_at = clock()
        self._name = f"rayft-{secrets.token_hex(8)}.lease"
        self._intent = _Intent(time_of_day())

    def __enter__(self) -> Lease:
        self._announce(self._intent)
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self.location.remove(self._name)
        except BackupRefused:
            with suppress(BackupRefused):  # the lease expires anyway
                self.location.write(self._name, b"")

    def renew(self) -> None:
        """Keep the lease alive. Call this often, and before each step that relies on it."""
        if self._clock() - self._renewed_at >= RENEW_SECONDS:
            self._announce(self._intent)

    def claim_name(self, moment: datetime) -> str:
        """Reserve an unused backup name whose timestamp is ``moment`` or slightly later."""
        # An earlier backup may have been given a timestamp in the future. The new name must sort
        # after it.
        existing_times = map(made_at, self.location.names())
        moment = max([moment, *(one for one in existing_times if one - moment < _AHEAD_MAX)])
        while True:
            name = name_at(moment)
            self._announce(structs.replace(self._intent, backup=name))
            if any(other.backup == name for other in self._others().values()):
                # A random step keeps two programs from choosing the same name again.
                moment += timedelta(seconds=random.randint(1, 3))  # noqa: S311
            elif self.location.exists(name):
                moment += timedelta(seconds=1)
            else:
                return name

    def doom(self, names: Iterable[str]) -> None:
        """Mark files for deletion, so that backups that start from now on do not rely on them."""
        self._announce(structs.replace(self._intent, doomed=tuple(names)))

    def doomed_by_others(self) -> set[str]:
        """Return the files that other leases have marked for deletion."""
        return {name for other in self._others().values() for name in other.doomed}

    def is_alone(self) -> bool:
        """Remove expired leases, and return whether this is the only lease left."""
        others = self._others()
        now = self._time_of_day()
        # A lease from the future must expire, too, or it would prevent pruning for years.
        expired = [name for name, other in others.items() if abs(now - other.time) > LIFE_SECONDS]
        for name in expired:
            self.location.remove(name)
        return len(expired) == len(others)

    def _announce(self, intent: _Intent) -> None:
        """Write an intent to the lease file, which also renews the lease."""
        now = self._clock()
        if now - self._renewed_at > LIFE_SECONDS / 2:
            raise BackupRefused(
                f"the work in {self.location.describe()} was stalled for more than "
                f"{LIFE_SECONDS / 120:.0f} minutes, so other backup commands may have deleted "
                "files that it needs"
            )
        intent = structs.replace(intent, time=self._time_of_day())
        self.location.write(self._name, msgspec.json.encode(intent))
        self._intent = intent
        self._renewed_at = now

    def _others(self) -> dict[str, _Intent]:
        """Read the lease files of all other programs, keyed by file name."""
        location = self.location
        others = {}
        sizes = location.sizes()
        for name in filter(_NAME.fullmatch, sizes.keys() - {self._name}):
            try:
                data = location.read(name) if sizes[name] else b""
                # An empty file is a released lease, so it gets a time that has always expired.
                others[name] = msgspec.json.decode(data, type=_Intent) if data else _Intent(-inf)
            except msgspec.DecodeError:
                raise BackupRefused(f"{location.describe(name)} is damaged. Delete it") from None
            except BackupRefused:
                if name in location.sizes():  # otherwise the lease was just released
                    raise
        return others
