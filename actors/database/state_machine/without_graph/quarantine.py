"""Quarantine: a server whose graph has diverged serves nobody until it has another one's state.

The *state* is wrong, not the log: entries have checksums on disk, and Raft keeps the logs in
agreement. So the server keeps its log, term and vote, continues to acknowledge entries and to vote,
and breaks none of its promises. But it serves no clients, takes no snapshots, and does not stand
for election. The steps are:

1. The state machine detects the divergence (``divergence.py``), or a file of the newest snapshot
   turns out to be damaged. A *case* is written to ``diverged.json``, and the process ends.
2. The next start finds the case. The snapshots are moved to ``diverged-<time>/``, where the
   operator may examine them; nothing is deleted. The case records the index and term at which the
   log begins.
3. Outside of Raft, the server fetches an *image* from the leader in chunks (``peer_messages.py``).
   That is a snapshot file which covers the log at least up to the agreed digest; the leader takes
   one if necessary. It is stored in ``rescue/`` and verified like every snapshot. A snapshot that
   Raft sends meanwhile, because the server is behind, serves just as well.
4. When its own log has reached the image's index, the image becomes its snapshot, the case is
   closed, and the process ends once more. The next start is an ordinary one.

A server may be quarantined any number of times. The cause may be a write that the application
repeats, and that all followers fail at, so giving up would take the majority. To bound the files,
all cases after the first ``CASES_KEPT`` share one record and one folder, which has the latest.
"""

import json
from collections.abc import Sequence
from typing import NoReturn

from msgspec import Struct
from msgspec.structs import asdict, replace

from rayft.actors.base.errors import DAMAGED, DirectoryRefused, Restart
from rayft.actors.database.rpc.peer_messages import AuxiliaryMessage, SnapshotPiece
from rayft.actors.database.state_machine.divergence import Divergence
from rayft.actors.database.state_machine.without_graph.log_only import LogOnlyMachine, SnapshotFetch
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.snapshots import SnapshotStore, mark_of
from rayft.actors.raft.membership import Membership
from rayft.actors.raft.messages import Entry

CASES_KEPT = 3
FORMAT_VERSION = 1

_FILE = "diverged.json"
_RESCUE = "rescue"
_LATEST = "diverged-latest"


class DivergenceRecord(Struct, frozen=True):
    """The record of one divergence of this server's state, and of its repair in quarantine."""

    time: str  # when the divergence was detected
    found: str  # a description of the divergence
    since: int  # the replacement snapshot must cover the log at least up to this index
    folder: str  # the folder to which the diverged snapshots are moved
    base_index: int = -1  # the snapshot that the log follows; -1 if not looked up yet
    base_term: int = 0
    base_membership: str = ""
    aside: bool = False  # whether the snapshots have been moved to ``folder``
    image: str = ""  # the replacement snapshot's name, once it is received and verified
    closed: bool = False

    def membership(self) -> Membership | None:
        """The membership as of ``base_index``. Raises ``ValueError`` if it is damaged."""
        encoded = self.base_membership
        return Membership.decode(bytes.fromhex(encoded)) if encoded else None


def open_case(disk: Disk, divergence: Divergence, time: str) -> None:
    """Record on disk that this server's state is wrong. ``time`` is formatted as in file names."""
    cases = _read_cases(disk)
    if cases and not cases[-1].closed:
        return
    folder = f"diverged-{time}" if len(cases) < CASES_KEPT else _LATEST
    case = DivergenceRecord(time, divergence.found, divergence.since, folder)
    _write_cases(disk, [*cases[:CASES_KEPT], case])


def resume(disk: Disk, snapshots: SnapshotStore) -> DivergenceRecord | None:
    """At startup, return the unresolved divergence, if any, and move its snapshots aside.

    Raises:
        DirectoryRefused: the files cannot be used.
    """
    cases = _read_cases(disk)
    if not cases or cases[-1].closed:
        return None
    case = cases[-1]
    # Each step is recorded in the file, so that a start after a crash continues with the next.
    if not case.aside:
        if case.base_index < 0:
            disk.make_directory(case.folder)
            if case.folder == _LATEST:
                for name in disk.names(case.folder):
                    disk.remove(f"{case.folder}/{name}")
            case = with_base(case, snapshots)
            _write_cases(disk, [*cases[:-1], case])
        snapshots.set_aside(case.folder)
        case = replace(case, aside=True)
        _write_cases(disk, [*cases[:-1], case])
    if case.image:
        disk.make_directory(_RESCUE)
        if case.image in disk.names(_RESCUE):
            disk.rename(f"{_RESCUE}/{case.image}", f"{snapshots.directory}/{case.image}")
        _write_cases(disk, [*cases[:-1], replace(case, closed=True)])
        return None
    return case


def is_open_case(disk: Disk) -> bool:
    """Whether the server of this data directory must start in quarantine."""
    cases = _read_cases(disk)
    return bool(cases) and not cases[-1].closed


def with_base(case: DivergenceRecord, snapshots: SnapshotStore) -> DivergenceRecord:
    """Add to a case the snapshot at which the log begins."""
    name = snapshots.newest()
    if name is None:
        return replace(case, base_index=0)
    meta = snapshots.meta(name)
    return replace(
        case, base_index=meta.index, base_term=meta.term, base_membership=meta.membership
    )


def _read_cases(disk: Disk) -> list[DivergenceRecord]:
    try:
        text = disk.read(_FILE)
    except FileNotFoundError:
        return []
    try:
        fields = json.loads(text)
        if fields["format"] != FORMAT_VERSION:
            raise ValueError(f"its format is {fields['format']}, not {FORMAT_VERSION}")
        return [DivergenceRecord(**case) for case in fields["cases"]]
    except (ValueError, TypeError, KeyError) as error:
        raise DirectoryRefused(f"{_FILE} cannot be read ({error}). " + DAMAGED) from error


def _write_cases(disk: Disk, cases: Sequence[DivergenceRecord]) -> None:
    fields = {"format": FORMAT_VERSION, "cases": [asdict(case) for case in cases]}
    disk.replace(_FILE, (json.dumps(fields, indent=2) + "\n").encode())


def repetition_text(disk: Disk) -> str:
    """A warning about a server that has diverged again and again, or ""."""
    cases = _read_cases(disk)
    if len(cases) <= CASES_KEPT:
        return ""
    return (
        f"its graph was replaced more than {CASES_KEPT} times, last at {cases[-1].time}. If no "
        "other server says that, test its memory and disk"
    )


class QuarantinedMachine(LogOnlyMachine):
    """The state machine of a server in quarantine: it refuses all requests and fetches a snapshot.

    ``quarantine`` must be called before anything else. Raises ``Restart`` when it has a new state.
    """

    def quarantine(self, case: DivergenceRecord, disk: Disk, snapshots: SnapshotStore) -> None:
        """Start fetching the snapshot that repairs a diverged state onto the server's disk."""
        self._case = case
        # The new snapshot must cover the divergence, and reach the start of this server's log.
        self._at_least = max(case.since, case.base_index)
        self._disk = disk
        self._fetch = SnapshotFetch(disk, snapshots, _RESCUE, self.host.post, self._at_least)
        self._begun = self._clock()

    @property
    def health(self) -> str:
        fetched = self._fetch.offset
        return f"diverged: {self._case.found}; fetching an image, {fetched} bytes so far"

    def apply(self, entries: Sequence[Entry]) -> None:
        super().apply(entries)
        self._maybe_close()

    def restored(self) -> None:
        """End the quarantine if the snapshot that Raft has installed is new enough."""
        if self.replica.applied_index >= self._at_least:
            self._close("")

    def on_auxiliary_message(self, peer: int, message: AuxiliaryMessage) -> None:
        if isinstance(message, SnapshotPiece) and peer == self._leader:
            self._fetch.take(message, peer, self._clock())
            self._maybe_close()

    def sweep(self, now: float) -> None:
        self._fetch.sweep(self._leader, now)

    def _maybe_close(self) -> None:
        """End the quarantine once the snapshot is fetched and the log has reached its index."""
        name = self._fetch.name
        if name and mark_of(name)[0] <= self.replica.applied_index:
            self._close(name)

    def _close(self, image: str) -> NoReturn:
        """Record the new state and restart. ``image`` is empty if Raft has installed a snapshot."""
        cases = _read_cases(self._disk)
        case = replace(self._case, image=image, closed=not image)
        _write_cases(self._disk, [*cases[:-1], case])
        seconds = round(self._clock() - self._begun, 3)
        raise Restart(
            "the quarantined server has replaced its data with another server's, which took "
            f"{seconds} s"
        )
