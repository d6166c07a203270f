"""Detects a data directory that was rolled back to an earlier state, as by a disk snapshot.

The server of such a directory has forgotten entries that it acknowledged, so its vote could elect a
leader that lacks them. The directory's id is still right, so that does not reveal it. Two records
do:

* Each directory lists its *incarnations*, which are the runs of its server. Each has a number, a
  random id, and the index at which the log ended when it began.
* Each server keeps a *last-seen record* of every peer: the last incarnation that it met, and a
  committed index that was durable there.

A directory was rolled back if it lacks the incarnation that a peer has seen, or if its next
incarnation found a shorter log. No crash can cause either, because an incarnation is durable before
a peer hears of it, and a committed entry is never truncated. An incarnation that finds entries lost
to damage is exempt, since its floor protects them (``raft/election.py``).

A peer ignores such a *suspect*, which keeps its vote out of all the peer's majorities. The peer
also sends the suspect its last-seen record. One of two things follows:

* The suspect has had no leader since the rollback. It then has nothing that the others lack, and
  retires its directory before it can form a majority with servers that know nothing.
* The suspect has gone on with a majority, which may have acknowledged writes. Then it stays, and
  the histories have forked. A leader sends its ``History`` to the members that do not follow it. A
  member that ignores this leader, or has committed other entries, is in the minority, and retires.
  So does a suspect that has gone on, once it has no leader but the sender of the record. The only
  voter of an old log has elected itself, which shows no majority, so it never stays.

A starting host collects its peers' last-seen records, and its server checks them before it can
elect itself.

In the code, an ``IncarnationRecord`` is the tuple (number, random id, last log index at its start),
and ``seen`` is a last-seen record.
"""

import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NoReturn

from rayft.actors.base.errors import DiskFailure, RolledBack
from rayft.actors.base.logs import log
from rayft.actors.database.rpc.peer_messages import History
from rayft.actors.database.storage.data_directory import (
    ROLLED_BACK_FILE,
    ServerIdentity,
    forked_text,
    rolled_back_text,
)
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.incarnations_file import (
    INCARNATIONS_FILE,
    IncarnationRecord,
    LastSeen,
    StoredIncarnations,
)
from rayft.actors.raft.log import UNKNOWN_TERM, RaftLog

# The incarnations that a directory lists. All of them travel in each introduction.
INCARNATIONS_MAX = 256
# The peers that are remembered. Ids are never reused, so the least recently met are forgotten.
LAST_SEEN_MAX = 256
# The incarnations of each peer that are remembered, to tell a suspect since when it differs.
PEER_INCARNATIONS_MAX = 32
# The terms in a ``History``. A member that is further behind is not compared.
TERMS_MAX = 32
# Growing indexes are saved at this interval, and a new incarnation of a peer with the next sweep.
SAVE_SECONDS = 2.0


def _contradicts(
    seen: LastSeen, incarnation: int, incarnations: Sequence[IncarnationRecord]
) -> bool:
    """Whether a directory with these incarnations cannot be the continuation of what was seen."""
    # The directory has had fewer runs than a peer has seen.
    if incarnation < seen.incarnation:
        return True
    # The list reaches back to the incarnation that was seen, but has another id for it.
    is_covered = seen.incarnation_id and incarnations and incarnations[0][0] <= seen.incarnation
    if is_covered and _incarnation_id(incarnations, seen.incarnation) != seen.incarnation_id:
        return True
    # The next incarnation began with a shorter log than the peer knows to have been durable.
    next_index = next(
        (index for number, _, index in incarnations if number > seen.incarnation), None
    )
    return next_index is not None and next_index < seen.stored_index


def _incarnation_id(incarnations: Sequence[IncarnationRecord], incarnation: int) -> str:
    """Return an incarnation's random id, or an empty string if none was recorded."""
    return next(
        (incarnation_id for number, incarnation_id, _ in incarnations if number == incarnation), ""
    )


def _found_after_rollback(seen: LastSeen, incarnations: Sequence[IncarnationRecord]) -> int | None:
    """Where the log ended at the start of the first incarnation after a rollback.

    That is the first incarnation that certainly began after the rollback which ``seen`` shows, or
    else the newest one.
    """
    is_shared = _incarnation_id(incarnations, seen.incarnation) == seen.incarnation_id
    first_number = seen.incarnation + 1 if is_shared else seen.incarnation
    last_indexes = [index for number, _, index in incarnations if number >= first_number]
    return next(iter(last_indexes or [index for _, _, index in incarnations[-1:]]), None)


def committed_terms(raft_log: RaftLog) -> tuple[tuple[int, int], ...]:
    """Return the first index and the term of the newest runs of committed entries."""
    terms: list[tuple[int, int]] = []
    last = raft_log.commit_index
    while last >= max(raft_log.base_index, 1) and len(terms) < TERMS_MAX:
        term = raft_log.term_at(last)
        last = raft_log.find_conflict_by_term(last, term - 1).index
        terms.append((max(last + 1, raft_log.base_index), term))
    return tuple(terms)


def _has_other_commits(raft_log: RaftLog, history: History) -> bool:
    """Whether a log and a leader have committed different entries, which Raft alone never does."""
    index = min(raft_log.commit_index, history.commit_index)
    their_term = next((term for first, term in history.terms if first <= index), None)
    if their_term is None:
        return False
    own_term = raft_log.term_at(index)
    # If the entry was compacted away, its term was at most that of the snapshot.
    return raft_log.base_term < their_term if own_term == UNKNOWN_TERM else own_term != their_term


class RollbackGuard:
    """Keeps a server's incarnations and its last-seen records of peers. It is thread-safe."""

    def __init__(self, disk: Disk, identity: ServerIdentity) -> None:
        self._disk = disk
        self._identity = identity
        stored = _read(disk, identity.directory)
        self.incarnations = tuple(stored.incarnations)
        self._last_seen = {seen.server_id: seen for seen in stored.last_seen}
        self._saved = dict(self._last_seen)  # the records as they were last written
        self._save_at = 0.0
        self._peer_incarnations = dict(stored.peer_incarnations)
        self.has_had_leader = False  # in this process; the server loop sets it
        # The incarnation's number and random id for each ignored peer, by server id. A late
        # introduction of a peer's past incarnation makes no entry.
        self._ignored: dict[int, tuple[int, str]] = {}
        self._suspects: dict[int, int] = {}  # the incarnation that was refused last, by server id
        self._lock = threading.Lock()
        self._writing = threading.Lock()  # is held while the file is written

    def record_incarnation(self, incarnation_id: str, last_index: int | None) -> None:
        """Make this incarnation durable. Call this before the server is introduced."""
        incarnation = self._identity.incarnation
        earlier = [record for record in self.incarnations if record[0] < incarnation]
        self.incarnations = (*earlier, (incarnation, incarnation_id, last_index))[
            -INCARNATIONS_MAX:
        ]
        self._write()

    def meet(
        self,
        server_id: int,
        directory: str,
        incarnation: int,
        incarnations: Sequence[IncarnationRecord],
    ) -> tuple[LastSeen, ...]:
        """Record a peer's introduction, or return the last-seen records that contradict it."""
        with self._lock:
            seen = self._last_seen.get(server_id)
            if seen is None or seen.directory != directory:
                seen = LastSeen(server_id, directory, 0, "", 0)
                self._peer_incarnations.pop(server_id, None)
            if _contradicts(seen, incarnation, incarnations):
                if incarnation >= seen.incarnation:
                    self._suspects[server_id] = incarnation
                return self._ignore(seen, incarnation, incarnations)
            self._peer_incarnations[server_id] = incarnations[-PEER_INCARNATIONS_MAX:]
            if incarnation > seen.incarnation:
                self._suspects.pop(server_id, None)
                self._ignored.pop(server_id, None)
                self._last_seen.pop(server_id, None)
                incarnation_id = _incarnation_id(incarnations, incarnation)
                self._last_seen[server_id] = seen._replace(
                    incarnation=incarnation, incarnation_id=incarnation_id
                )
                self._save_at = 0.0
            # The records are in the order in which their incarnations were met.
            for oldest in list(self._last_seen)[:-LAST_SEEN_MAX]:
                del self._last_seen[oldest]
                self._peer_incarnations.pop(oldest, None)
            return ()

    def _ignore(
        self, seen: LastSeen, incarnation: int, incarnations: Sequence[IncarnationRecord]
    ) -> tuple[LastSeen, ...]:
        """Ignore a peer. Return the evidence: the first incarnation that it lost, and ``seen``."""
        known = self._peer_incarnations.get(seen.server_id, ())
        incarnation_id = _incarnation_id(incarnations, incarnation)
        if incarnation >= seen.incarnation or incarnation_id != _incarnation_id(known, incarnation):
            self._ignored[seen.server_id] = incarnation, incarnation_id
        earlier = (LastSeen(seen.server_id, seen.directory, *record[:2], 0) for record in known)
        lost = [one for one in earlier if _contradicts(one, incarnation, incarnations)]
        return *lost[:1], seen

    def is_certain(
        self, seen: LastSeen, incarnation: int, incarnations: Sequence[IncarnationRecord]
    ) -> bool:
        """Whether an introduction that contradicts ``seen`` proves a rollback.

        An older incarnation may just be a late message. It proves a rollback only if its random id
        differs from the one that is known for that number.
        """
        known = _incarnation_id(self._peer_incarnations.get(seen.server_id, ()), incarnation)
        return incarnation >= seen.incarnation or known not in (
            "",
            _incarnation_id(incarnations, incarnation),
        )

    def admits(self, server_id: int, directory: str, incarnation: int) -> bool:
        """Whether to take a peer's messages. A new incarnation must be introduced first."""
        seen = self._last_seen.get(server_id)
        if seen is None or seen.directory != directory:
            return True
        # It must be the incarnation that was last seen, and not one that was refused.
        return incarnation == seen.incarnation != self._suspects.get(server_id)

    def observe(self, durable: Mapping[int, int]) -> tuple[LastSeen, ...]:
        """Record each member's committed and durable index, and return the last-seen records."""
        with self._lock:
            peers = sorted(durable.keys() & self._last_seen.keys())
            for peer in peers:
                self._raise(self._last_seen[peer]._replace(stored_index=durable[peer]))
            last_seen = [self._last_seen[peer] for peer in peers]
        return *last_seen, self.own_last_seen(durable[self._identity.server_id])

    def last_seen(self) -> list[LastSeen]:
        """The newest accepted incarnation of each peer."""
        with self._lock:
            return list(self._last_seen.values())

    def own_last_seen(self, stored_index: int = 0) -> LastSeen:
        """The last-seen record that describes this server's present incarnation."""
        own = self._identity
        incarnation_id = _incarnation_id(self.incarnations, own.incarnation)
        return LastSeen(own.server_id, own.directory, own.incarnation, incarnation_id, stored_index)

    def hear(
        self, last_seen: Sequence[LastSeen], last_index: int, leader: int, *, is_only_voter: bool
    ) -> None:
        """Check a peer's last-seen records against this directory.

        ``last_index`` is the end of this server's log, and ``leader`` is its leader or 0.

        Raises ``RolledBack`` if one contradicts this directory, unless the server has gone on with
        others. A leader ends its last-seen records with its own, and speaks for a majority.
        """
        own = self._identity
        with self._lock:
            for seen in last_seen:
                self._pardon(seen)
                self._raise(seen)
        contradicting = [
            seen
            for seen in last_seen
            if (seen.server_id, seen.directory) == (own.server_id, own.directory)
            and _contradicts(seen, own.incarnation, self.incarnations)
        ]
        if not contradicting:
            return
        # The server has gone on if it has had a leader, or if its log's end has changed since the
        # first start after the rollback.
        ends_after_rollback = {
            _found_after_rollback(seen, self.incarnations) for seen in contradicting
        }
        has_gone_on = self.has_had_leader or ends_after_rollback - {None, last_index}
        # A leader's own record is the last. The server is outvoted if it has no other leader.
        speaker = last_seen[-1].server_id
        is_outvoted = speaker != own.server_id and leader in (0, speaker)
        if has_gone_on and not (is_outvoted or is_only_voter):
            log.warning("a peer has seen another state of this directory", seen=contradicting)
            return
        log.error(
            "the directory was rolled back", seen=contradicting, incarnation=self.incarnations[-1:]
        )
        self._retire(rolled_back_text(own.server_id))

    def hear_history(self, history: History, raft_log: RaftLog, leader: int) -> None:
        """Raise ``RolledBack`` if a working majority has another history than this server.

        ``leader`` is the one that this server follows or is, or 0.
        """
        sender = history.leader
        # The message is meant for another incarnation or directory of this server.
        if history.receiver._replace(stored_index=0) != self.own_last_seen():
            return
        if self._ignored.get(sender.server_id) == (sender.incarnation, sender.incarnation_id):
            has_forked = not leader
        else:
            is_admitted = self.admits(sender.server_id, sender.directory, sender.incarnation)
            has_no_other = leader in (0, sender.server_id)
            has_forked = is_admitted and has_no_other and _has_other_commits(raft_log, history)
        if has_forked:
            log.error("the majority has another history", history=history)
            self._retire(forked_text(self._identity.server_id))

    def _retire(self, text: str) -> NoReturn:
        """Mark this directory as unusable for good, and raise ``RolledBack``."""
        self._disk.replace(ROLLED_BACK_FILE, f"{text}\n".encode())
        raise RolledBack(text)

    def _pardon(self, seen: LastSeen) -> None:
        """Admit a suspect again, if the leader says that it has stored all that it had lost."""
        current = self._last_seen.get(seen.server_id)
        if (
            current
            and self._ignored.get(seen.server_id) == (seen.incarnation, seen.incarnation_id)
            and seen.directory == current.directory
            and seen.incarnation >= current.incarnation
            and seen.stored_index >= max(current.stored_index, 1)
        ):
            self._last_seen[seen.server_id] = seen
            del self._ignored[seen.server_id]
            self._suspects.pop(seen.server_id, None)

    def _raise(self, seen: LastSeen) -> None:
        """Raise the index of a last-seen record, if ``seen`` is of the same incarnation."""
        current = self._last_seen.get(seen.server_id)
        if (
            current
            and current.stored_index < seen.stored_index
            and current._replace(stored_index=seen.stored_index) == seen
        ):
            self._last_seen[seen.server_id] = seen

    def claim_save(self, now: float) -> bool:
        """Whether the caller should have ``save`` run now."""
        with self._lock:
            if now < self._save_at or self._saved == self._last_seen or self._writing.locked():
                return False
            self._save_at = now + SAVE_SECONDS
            return True

    def save(self) -> None:
        """Save new last-seen records. Older ones are still true, so a failure only delays this."""
        if self._saved != self._last_seen:
            with suppress(DiskFailure):
                self._write()

    def _write(self) -> None:
        with self._writing:
            with self._lock:
                last_seen = dict(self._last_seen)
                peer_incarnations = dict(self._peer_incarnations)
            stored = StoredIncarnations(
                self._identity.directory,
                list(self.incarnations),
                list(last_seen.values()),
                peer_incarnations,
            )
            self._disk.replace(INCARNATIONS_FILE, stored.encode())
            self._saved = last_seen


def _read(disk: Disk, directory: str) -> StoredIncarnations:
    """Read the file. A damaged one counts as empty, because it must not accuse anybody."""
    with suppress(FileNotFoundError):
        stored = StoredIncarnations.decode(disk.read(INCARNATIONS_FILE))
        if stored is None:
            log.warning("the list of incarnations is damaged, and begins anew")
        elif stored.directory == directory:
            return stored
    return StoredIncarnations(directory)
