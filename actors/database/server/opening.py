"""Opens a server's data directory at its start, and builds the state from which it continues.

It loads the newest snapshot, reads the write-ahead log, salvages what it can of a damaged log, and
creates the Raft core. ``assembly.py`` builds the rest of the server around the result.

A server whose state is damaged, or differs from the others', starts in *quarantine*: it keeps its
log and votes, but has no graph until it has fetched a snapshot. Its *case* is the record of that. A
*mark* is the index and term of a snapshot. A damaged log's *floor* is an upper bound on where it
ended.
"""

from dataclasses import replace
from typing import Any

from rayft.actors.base import limits
from rayft.actors.base.errors import DAMAGED, DirectoryRefused
from rayft.actors.base.logs import log
from rayft.actors.database.hosts.rollbacks import RollbackGuard
from rayft.actors.database.rpc.traffic import RAY_FETCH_ROUND_TRIPS
from rayft.actors.database.server.environment import (
    OpenDataDirectory,
    ServerEnvironment,
)
from rayft.actors.database.server.keeper import ServerKeeper
from rayft.actors.database.server.server_settings import ServerSettings
from rayft.actors.database.state_machine.divergence import Divergence
from rayft.actors.database.state_machine.failed_entry import take_awaits_leader
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.state_machine.without_graph.log_only import LogOnlyReplica
from rayft.actors.database.state_machine.without_graph.quarantine import (
    DivergenceRecord,
    resume,
    with_base,
)
from rayft.actors.database.state_machine.without_graph.witness import WitnessReplica
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.database.storage.incarnations_file import LastSeen
from rayft.actors.database.storage.snapshots import SnapshotMeta
from rayft.actors.database.storage.wal import WriteAheadLog
from rayft.actors.database.storage.wal_reader import Recovered, StoredLog
from rayft.actors.raft.config import CoreConfig
from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.membership import Membership
from rayft.actors.raft.ready import Restored, SnapshotMark
from rayft.actors.upgrade.migrations import convert_checkpoint


def other_members(core: RaftCore) -> set[int]:
    """Return the ids of all members of the group except this server."""
    return {member.server_id for member in core.membership.members} - {core.server_id}


class OpenedState:
    """The log, snapshots, replica and Raft core with which a server starts.

    Raises:
        DirectoryRefused, CorruptionError: the directory cannot be used; its data is unchanged.
    """

    def __init__(
        self,
        settings: ServerSettings,
        directory: OpenDataDirectory,
        environment: ServerEnvironment,
        rollbacks: RollbackGuard,
    ) -> None:
        self.settings = settings
        self.directory = directory
        self._environment = environment
        disk = self.directory.disk
        self.wal = WriteAheadLog(disk)
        stored = self.wal.read()
        self.is_witness = self.directory.identity.witness
        self.keeper = ServerKeeper(
            settings.server_id,
            disk,
            environment,
            environment.fail,
            has_graphs=not self.is_witness,
        )
        self.snapshots = self.keeper.snapshots
        self.case = resume(disk, self.snapshots)
        # After a log entry that it could not apply, a server may be told to wait for a leader. It
        # then starts as in quarantine, but its case is not stored, and no file is moved.
        failure = take_awaits_leader(disk)
        self.awaits_leader = bool(failure) and self.case is None and not environment.is_in_process
        if self.awaits_leader:
            self.case = with_base(DivergenceRecord("", failure, 0, ""), self.snapshots)
        newest = self.settings.newest_format
        self.replica = (WitnessReplica if self.is_witness else Replica)(newest, self.keeper)
        try:
            mark, membership = self._load_state()
            recovered = stored.salvage(mark)
            restored = Restored.from_disk(
                recovered.hard_state, mark, recovered.entries, membership, recovered.committed
            )
            restored = replace(restored, floor=recovered.floor)
            self.core = RaftCore(
                self._core_config(),
                restored,
                self._environment.randomness,
                int(environment.clock() * 1000),
            )
        except ValueError as error:
            raise DirectoryRefused(f"{self.settings.directory}: {error}. " + DAMAGED) from error
        self.log_damage = self._judge_damage(stored, recovered)
        self.wal.resume(stored, recovered)
        self.wal.follow(mark, recovered)
        self.snapshots.remove_older(self.snapshots.newest() or "")
        ends = [(entry.index, entry.term) for entry in recovered.entries[-1:]]
        floor = recovered.floor.index, recovered.floor.term
        # The index and term of the newest entry that this server is known to have stored.
        self.found_in_log = max([(mark.index, mark.term), floor, *ends])
        self._record_incarnation(rollbacks, recovered)
        log.info(
            "opened",
            directory=self.settings.directory,
            incarnation=self.directory.identity.incarnation,
            snapshot=mark.index,
            entries=len(restored.entries),
            committed=self.core.commit_index,
            torn_bytes=recovered.torn_bytes,
        )
        self.entries = recovered.entries
        self.mark = mark  # of the snapshot from which the server starts

    def _judge_damage(self, stored: StoredLog, recovered: Recovered) -> str:
        """Raise if the log's damage is irreparable; else return a warning, or "" if undamaged."""
        if recovered.torn_bytes:
            log.warning("the log ends in a write that did not complete", size=recovered.torn_bytes)
        if not recovered.damage:
            return ""
        is_alone = (stored.membership or self.core.membership).voters == (self.settings.server_id,)
        where = f"{self.settings.directory}: {recovered.damage}"
        if is_alone and recovered.has_lost_entries:
            raise DirectoryRefused(
                f"{where}. Acknowledged writes may be lost there, and no other server has them. "
                "Restore a backup, or continue with the writes before the damage: rayft recover "
                f"{self.settings.directory}"
            )
        if recovered.has_lost_vote and not is_alone:
            raise DirectoryRefused(
                f"{where}, and the record of this server's last Raft vote is lost. {DAMAGED}"
            )
        outcome = "No write is lost"
        if recovered.has_lost_entries:
            outcome = "The lost entries will be replicated again from the other servers"
        log.error("the log was damaged", reason=recovered.damage, outcome=outcome)
        return f"{recovered.damage}. {outcome}; test that disk"

    def _record_incarnation(self, rollbacks: RollbackGuard, recovered: Recovered) -> None:
        """Record this incarnation. Raises ``RolledBack`` if a peer has seen a later state."""
        last_index = self.core.last_index
        # A server that is alone lists its incarnations, too: it may be a snapshot of a grown
        # cluster.
        if not self._environment.is_in_process:
            # If damage has shortened the log, no end is recorded, or it would look like a rollback.
            is_whole = (self.core.log.last_term, last_index) >= recovered.floor
            incarnation_id = self._environment.new_cluster_id()[:16]
            rollbacks.record_incarnation(incarnation_id, last_index if is_whole else None)
        last_seen = [LastSeen(*one) for one in self.settings.last_seen]
        is_alone = self.core.membership.voters == (self.settings.server_id,)
        rollbacks.hear(last_seen, last_index, 0, is_only_voter=is_alone)

    def _load_state(self) -> tuple[SnapshotMark, Membership | None]:
        """Load the newest snapshot, and return the mark and membership at which the log begins."""
        name = self.snapshots.newest()
        if self.case is None and name is not None:
            try:
                meta, roots = self.snapshots.read(name, graphs=self.replica.loads_graphs)
                if self.replica.loads_graphs and self.settings.log_size_snapshot_threshold >= 0:
                    is_alone = len(self.settings.voters) <= 1 and not self.directory.identity.peers
                    meta, roots = convert_checkpoint(self.snapshots, meta, roots, is_alone=is_alone)
                self.replica.restore(meta, roots)
                self._correct_pasts()
                return SnapshotMark(meta.index, meta.term), meta.decoded_membership()
            except DamageError as error:  # the damage is in the uploaded blocks of a restore
                refusal = DirectoryRefused(f"{error.message}. {DAMAGED}")
                self._enter_quarantine(self.snapshots.meta(name), refusal)
            except DirectoryRefused as error:
                self._enter_quarantine(self.snapshots.meta(name), error)
        if self.case is None:
            return SnapshotMark(0, 0), None
        # In quarantine, the server has only its log.
        self.replica = LogOnlyReplica()
        self.replica.applied_index = self.case.base_index
        self.replica.applied_term = self.case.base_term
        return SnapshotMark(self.case.base_index, self.case.base_term), self.case.membership()

    def _correct_pasts(self) -> None:
        """Correct damaged time-travel histories by parity, and load them again.

        This cannot wait for the ``Repairer``: a single server goes on applying writes to such a
        database, and its history would miss them.
        """
        pasts = self.replica.pasts
        blocks = self.snapshots.blocks
        tried = set[bytes]()
        while pasts.damaged and (names := blocks.damage.missing.keys() - tried):
            for reason in {blocks.damage.missing[name] for name in names}:
                log.critical("a block is damaged", reason=reason)
            tried |= names
            blocks.correct(names)
            pasts.restore(self.replica.databases.directory, pasts.lost)

    def _enter_quarantine(self, meta: SnapshotMeta, error: DirectoryRefused) -> None:
        """Put this server in quarantine, because the body of its newest snapshot is damaged.

        The snapshot's head and the log are sound, so the server can vote and acknowledge while it
        fetches the state from another one. Raises ``error`` if there is no other voter.
        """
        membership = meta.decoded_membership()
        voters = membership.voters if membership else self.settings.voters
        if not set(voters) - {self.settings.server_id}:
            raise error
        log.critical("the newest snapshot is damaged", reason=str(error))
        disk = self.directory.disk
        damage = f"the snapshot of log index {meta.index} is damaged"
        self.keeper.open_case(Divergence(meta.index, meta.index, damage))
        self.case = resume(disk, self.snapshots)

    def _core_config(self) -> CoreConfig:
        settings = self.settings
        fields: dict[str, Any] = {
            "election_timeout_min_ms": settings.election_timeout_min_ms,
            "election_timeout_max_ms": settings.election_timeout_max_ms,
            "heartbeat_interval_ms": settings.heartbeat_interval_ms,
            "inflight_messages_gathering": limits.APPENDS_IN_FLIGHT_MAX,
            "uncommitted_bytes_max": limits.UNCOMMITTED_BYTES_MAX,
            "commit_delay_ms": limits.COMMIT_DELAY_MS,
            "read_lease_ms": settings.read_lease_ms,
            "read_lease_max_ms": settings.read_lease_max_ms,
            "fetch_round_trips": RAY_FETCH_ROUND_TRIPS if settings.transport == "ray" else 0,
            "hurries_at_start": True,
        }
        fields.update(self._environment.core)
        fields["witness"] = self.is_witness
        if self.case is not None:
            fields["campaign"] = False
        return CoreConfig(settings.server_id, settings.voters, **fields)
