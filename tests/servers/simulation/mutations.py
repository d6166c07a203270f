"""Known bugs, put in one at a time: the simulator must find each of them.

    python -m tests.servers.simulation.mutations --seeds 200
    python -m tests.servers.simulation.mutations reply_before_persist --seeds 20

This tests the simulator, not the product. Every mutation is a bug that somebody has shipped, or a
rule of the product left out, as a patch of one place of the real code. Seeds are run from 0 on
until one fails; a seed counts only if the product itself passes it, and a fault that did not happen
is no catch. What comes out is a table in Markdown: mutation, seeds needed, check that caught it.
The exit status is 1 if a mutation was not caught, or if the product fails one of the seeds.

No mutation is made easier to catch than it was where it was seen, and nothing in the simulator
knows of them. What only the chance of real processes could show (the order of a set) is made to
differ between the lives of servers, as it would there.
"""

import argparse
import multiprocessing
import sys
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

import pytest
from msgspec import structs

from rayft.actors.base.errors import DiskFailure
from rayft.actors.database.execution.context import UNBOUND
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.isolation.conflicts import ConflictLog
from rayft.actors.database.execution.isolation.sent_rows import SentRows
from rayft.actors.database.gateway.cluster import proxy_heartbeats
from rayft.actors.database.past import past
from rayft.actors.database.rpc.message_order import Receiver
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.server.event_loop import RaftServer
from rayft.actors.database.server.opening import OpenedState
from rayft.actors.database.state_machine.commit.writer import Writer
from rayft.actors.database.state_machine.freshness import Freshness
from rayft.actors.database.state_machine.outcomes import OutcomeTable
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.state_machine.without_graph.witness import WitnessMachine
from rayft.actors.database.storage.block_files import BlockFile, BlockWriter
from rayft.actors.database.storage.checkpoint_transfer import BlockReceiver
from rayft.actors.database.storage.checkpoint_writer import CheckpointWriter
from rayft.actors.database.storage.snapshots import SnapshotMeta
from rayft.actors.database.storage.wal import WriteAheadLog
from rayft.actors.database.storage.wal_reader import StoredLog
from rayft.actors.raft import follower, leader, quorum, stalls
from rayft.actors.raft.core import _LOCAL_HANDLERS, _PEER_HANDLERS
from rayft.actors.raft.log import RaftLog
from rayft.actors.raft.messages import PreVoteRequest, SnapshotChunk, Stalled, VoteRequest
from rayft.actors.raft.ready import SnapshotMark
from rayft.actors.raft.state import Leadership, Receiving, State
from rayft.graph.storage.entity_changes import RelationshipDeleted
from rayft.graph.storage.reading.state import RootState as Pieces
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_fork import WriteFork
from rayft.graph.storage.write_set import DeleteRelationships
from rayft.graph.storage.writes import apply
from rayft.graph.transactions.read_set import ReadSet
from tests.servers.simulation import (
    clock_mutations,
    health_mutations,
    lease_mutations,
    link_mutations,
    lock_mutations,
    reader_mutations,
)
from tests.servers.simulation.groups import mutations as group_mutations
from tests.servers.simulation.groups.run import run_with_groups
from tests.servers.simulation.process import Process
from tests.servers.simulation.simulation import (
    Result,
    run_seed,
    run_with_a_faulty_host,
    run_with_ailments,
    run_with_branches,
    run_with_checkpoints,
    run_with_clock_steps,
    run_with_damage,
    run_with_databases,
    run_with_distance,
    run_with_growing_lease,
    run_with_meetings,
    run_with_readers,
    run_with_stalls,
    run_with_witness,
)
from tests.servers.simulation.world import SimulationFailure

__all__ = ["MUTATIONS", "Caught", "Mutation", "hunt", "main"]

Patch = pytest.MonkeyPatch

# ----------------------------------------------------------------- disk


def vote_not_synced(patch: Patch) -> None:
    append, sync = WriteAheadLog.append, WriteAheadLog.sync
    entries_unsynced: set[WriteAheadLog] = set()

    def append_(self: WriteAheadLog, hard_state: Any, entries: Any, reset: Any = None) -> None:
        append(self, hard_state, entries, reset)
        if entries or reset is not None:
            entries_unsynced.add(self)

    def sync_(self: WriteAheadLog) -> None:
        if self in entries_unsynced:
            entries_unsynced.remove(self)
            sync(self)

    patch.setattr(WriteAheadLog, "append", append_)
    patch.setattr(WriteAheadLog, "sync", sync_)


def reply_before_persist(patch: Patch) -> None:
    persist = RaftServer._persist

    def persist_(self: RaftServer, ready: Any) -> None:
        self._send(ready.messages_after_persist)
        persist(self, replace(ready, messages_after_persist=()))

    patch.setattr(RaftServer, "_persist", persist_)


def sync_tried_again(patch: Patch) -> None:
    sync = WriteAheadLog.sync

    def sync_(self: WriteAheadLog) -> None:
        try:
            sync(self)
        except DiskFailure:
            sync(self)

    patch.setattr(WriteAheadLog, "sync", sync_)


def damage_taken_for_torn_tail(patch: Patch) -> None:
    patch.setattr(StoredLog, "_is_torn", lambda *_: True)


# ----------------------------------------------------------------- long writes


def long_write_holds_nobody(patch: Patch) -> None:
    patch.setattr(ReadSet, "is_disturbed_by", lambda *_: False)


def fork_does_not_catch_up(patch: Patch) -> None:
    patch.setattr(WriteFork, "catch_up", lambda *_: None)


# ----------------------------------------------------------------- the past


def journal_not_in_checkpoints(patch: Patch) -> None:
    patch.setattr(past, "in_memory", lambda journal: type(journal)())


def past_state_a_write_late(patch: Patch) -> None:
    appended = past.appended

    def appended_(journal: Any, mark: Any, write_sets: Any) -> Any:
        return appended(journal, mark._replace(log_index=mark.log_index - 1), write_sets)

    patch.setattr(past, "appended", appended_)


# ----------------------------------------------------------------- stalls


def no_proxy_heartbeats(patch: Patch) -> None:
    patch.setattr(proxy_heartbeats, "_needs_proxy_heartbeat", lambda *_: False)


def proxy_heartbeats_for_stopped_server(patch: Patch) -> None:
    patch.setattr(Process, "is_running", lambda process: process.alive)


def proxy_heartbeats_without_end(patch: Patch) -> None:
    patch.setattr(
        proxy_heartbeats, "_needs_proxy_heartbeat", lambda late_ms, beat: late_ms > beat.interval_ms
    )


def lost_time_counted(patch: Patch) -> None:
    patch.setitem(_LOCAL_HANDLERS, Stalled, lambda *_: None)


def lease_extended_by_stall(patch: Patch) -> None:
    def handle_stalled(state: State, message: Stalled) -> None:
        stalls.handle_stalled(state, message)
        if state.leadership is not None and state.leadership.lease_until_ms:
            state.leadership.lease_until_ms += message.lost_ms

    patch.setitem(_LOCAL_HANDLERS, Stalled, handle_stalled)


# ----------------------------------------------------------------- elections and commitment


def half_elects(patch: Patch) -> None:
    patch.setattr(quorum, "majority", lambda voters: max(1, voters // 2))


def half_commits(patch: Patch) -> None:
    def value(values: Iterable[int]) -> int:
        ordered = sorted(values)
        return ordered[-max(1, len(ordered) // 2)]

    patch.setattr(leader, "majority_value", value)


def vote_by_index_first(patch: Patch) -> None:
    def is_up_to_date(self: RaftLog, last_index: int, last_term: int) -> bool:
        return (last_index, last_term) >= (self.last_index, self.last_term)

    patch.setattr(RaftLog, "is_up_to_date", is_up_to_date)


def prior_terms_counted(patch: Patch) -> None:
    def advance_commit(state: State) -> None:
        assert state.leadership is not None
        log = state.log
        log.commit_to(
            leader._quorum_value(state, state.leadership, log.persisted_index, leader._match_index)
        )

    patch.setattr(leader, "advance_commit", advance_commit)


def truncate_unconditionally(patch: Patch) -> None:
    def store(state: State, entries: Sequence[Any]) -> bool:
        if entries:
            if entries[0].index <= state.log.last_index:
                state.log.truncate(entries[0].index)
                state.persistence.truncated(entries[0].index)
            state.log.append(entries)
        return True

    patch.setattr(follower, "_store", store)


# ----------------------------------------------------------------- snapshots


def log_taken_for_committed(patch: Patch) -> None:
    salvage = StoredLog.salvage

    def salvaged(self: StoredLog, snapshot: Any) -> Any:
        recovered = salvage(self, snapshot)
        if recovered.entries:
            recovered.committed = recovered.entries[-1].index
        return recovered

    patch.setattr(StoredLog, "salvage", salvaged)


def older_snapshot_accepted(patch: Patch) -> None:
    def handle(state: State, message: SnapshotChunk) -> None:
        if not follower.heard_leader(state, message.sender):
            return
        mark = SnapshotMark(message.index, message.snapshot_term)
        if state.installing is not None:
            follower._reply_snapshot(state, mark, state.installing.offset)
            return
        receiving = state.receiving
        if receiving is None or receiving.sender != message.sender or receiving.mark != mark:
            if message.offset != 0:
                follower._reply_snapshot(state, mark, 0)
                return
            receiving = state.receiving = Receiving(message.sender, mark, message.total)
        if message.offset == receiving.offset and message.total == receiving.total:
            state.snapshot_chunks.append(message)
            receiving.offset += len(message.data)
            if message.last:
                state.receiving, state.installing = None, receiving
        follower._reply_snapshot(state, mark, receiving.offset)

    patch.setitem(_PEER_HANDLERS, SnapshotChunk, handle)


def blocks_not_synced(patch: Patch) -> None:
    finish = BlockWriter.finish

    def finish_(self: BlockWriter) -> Any:
        if self._file is not None:
            self._file.sync = lambda: None  # type: ignore[method-assign]
        return finish(self)

    patch.setattr(BlockWriter, "finish", finish_)


def merged_files_removed_early(patch: Patch) -> None:
    write = CheckpointWriter.write

    def write_(self: CheckpointWriter, *arguments: Any) -> Any:
        written = write(self, *arguments)
        for number in self._base.files.keys() - written.checkpoint.files.keys():
            self._file._disk.remove(self._base.files[number]._path)
        return written

    patch.setattr(CheckpointWriter, "write", write_)


def blocks_not_verified(patch: Patch) -> None:
    patch.setattr(BlockFile, "read", lambda self, place: self._file.read(*place[2:]))


def changed_graph_not_written(patch: Patch) -> None:
    set_changed = ServerDatabase.set_changed

    def set_changed_(self: ServerDatabase) -> None:
        if self.record.number not in self._databases.stored:
            set_changed(self)

    patch.setattr(ServerDatabase, "set_changed", set_changed_)


def skipped_blocks_keep_foreign_places(patch: Patch) -> None:
    enter = BlockReceiver._enter

    def enter_(self: BlockReceiver, row: Any, place: Any) -> None:
        is_skipped = place[1] != self._file.number
        enter(self, row, (*place[:2], row.offset, row.size) if is_skipped else place)

    patch.setattr(BlockReceiver, "_enter", enter_)


def outcomes_not_in_snapshot(patch: Patch) -> None:
    capture = Replica.capture

    def capture_(self: Replica) -> Any:
        captured = capture(self)
        if captured is None:
            return None
        meta, root = captured
        return replace(meta, outcomes=OutcomeTable().encode().hex()), root

    patch.setattr(Replica, "capture", capture_)


def rows_not_compared(patch: Patch) -> None:
    patch.setattr(SentRows, "are_first_of", lambda self, batches: True)


# ----------------------------------------------------------------- reads


def read_without_round(patch: Patch) -> None:
    def confirm(state: State, leadership: Leadership) -> None:
        state.reads.extend(leadership.reads.confirm(leadership.context))

    patch.setattr(leader, "_confirm_reads", confirm)


def read_before_own_commit(patch: Patch) -> None:
    start_reads = leader._may_start_reads

    def start_reads_(state: State, leadership: Leadership, rounds_max: int) -> bool:
        term_start, leadership.term_start = leadership.term_start, 0
        try:
            return start_reads(state, leadership, rounds_max)
        finally:
            leadership.term_start = term_start

    patch.setattr(leader, "_may_start_reads", start_reads_)


def follower_reads_without_round(patch: Patch) -> None:
    patch.setattr(leader, "_is_confirmed_by", lambda state, leadership, witness: witness > 0)


def follower_reads_too_early(patch: Patch) -> None:
    told = Freshness.on_answer

    def told_(self: Freshness, note: Any, applied_index: int) -> None:
        told(self, structs.replace(note, index=0), applied_index)

    patch.setattr(Freshness, "on_answer", told_)


# ----------------------------------------------------------------- membership


def old_configuration_commits(patch: Patch) -> None:
    def reached(state: State, leadership: Leadership, own: int, of: Callable[[Any], int]) -> int:
        log, progress = state.log, leadership.progress
        voters = log.configuration_at(log.commit_index).membership.voters
        return quorum.majority_value([own if v == state.id else of(progress[v]) for v in voters])

    patch.setattr(leader, "_quorum_value", reached)


# ----------------------------------------------------------------- witnesses


def witness_elects_anybody(patch: Patch) -> None:
    def elects_anybody(kind: type) -> None:
        handle = _PEER_HANDLERS[kind]

        def handle_(state: State, message: Any) -> None:
            if state.is_witness:
                last_index, last_term = state.log.last_index, state.log.last_term
                message = replace(message, last_index=last_index, last_term=last_term)
            handle(state, message)

        patch.setitem(_PEER_HANDLERS, kind, handle_)

    elects_anybody(VoteRequest)
    elects_anybody(PreVoteRequest)


def witness_cuts_its_log(patch: Patch) -> None:
    def fetch_(self: WitnessMachine, at_least: int, fetched: Any) -> None:
        replica = self.replica
        membership = replica.membership.hex()
        place = replica.applied_index, replica.applied_term
        fetched(SnapshotMeta(*place, replica.cluster_id, "", membership=membership))

    patch.setattr(WitnessMachine, "fetch", fetch_)


# ----------------------------------------------------------------- answers


def not_leader_after_append(patch: Patch) -> None:
    stop_leading = Writer.stop_leading

    def stop_leading_(self: Writer) -> None:
        contexts = [context for s in self._replica.pending for context, _ in s.answers]
        stop_leading(self)
        self._refuse(contexts, Status.NOT_LEADER)

    patch.setattr(Writer, "stop_leading", stop_leading_)


# ----------------------------------------------------------------- databases


def commit_finds_database_by_name(patch: Patch) -> None:
    by_database = Writer._by_database

    def by_database_(self: Writer, contexts: list[Any], batch: Any) -> Any:
        for context in contexts:
            namesake = self._replica.databases.directory.named(context.database.name)
            if context.database.dropped and namesake and context.transaction:
                context.database = self._replica.databases.named(namesake.name)
                context.transaction.database = context.database
        return by_database(self, contexts, batch)

    def set_directory_(self: Executor, directory: Any) -> None:
        self.names_version += 1

    patch.setattr(Writer, "_by_database", by_database_)
    patch.setattr(Executor, "set_directory", set_directory_)


def name_resolved_before_waiting(patch: Patch) -> None:
    rebind = Executor.rebind

    def rebind_(self: Executor, context: Any) -> Any:
        stays = context.bound_in != UNBOUND and getattr(context.request, "read_only", False)
        return None if stays else rebind(self, context)

    patch.setattr(Executor, "rebind", rebind_)


def one_view_for_all_databases(patch: Patch) -> None:
    committed_view = Replica.committed_view
    newest: dict[Replica, Any] = {}

    def committed_view_(self: Replica, database: ServerDatabase) -> Any:
        view = committed_view(self, database)
        if database.record.number > 0 and not self.leading_term:
            if self not in newest or newest[self].index != view.index:
                newest[self] = view
            return newest[self]
        return view

    patch.setattr(Replica, "committed_view", committed_view_)


def followers_write_to_newest_database(patch: Patch) -> None:
    numbered = Replica.numbered

    def numbered_(self: Replica, number: int) -> ServerDatabase:
        return list(self.databases)[-1] if number else numbered(self, number)

    patch.setattr(Replica, "numbered", numbered_)


# ----------------------------------------------------------------- graph


def set_iterated_in_apply(patch: Patch) -> None:
    """The order of a set of names depends on the process: here, on the life of the server."""
    load_state, apply_entry, add_names = OpenedState._load_state, Replica.apply, Pieces.add_names
    hashes: dict[Replica, bytes] = {}
    applying: list[bytes] = []

    def load_state_(self: OpenedState) -> Any:
        life = f"{self.settings.server_id} {self.directory.identity.incarnation}"
        hashes[self.replica] = life.encode()
        return load_state(self)

    def apply_entry_(self: Replica, entry: Any) -> Any:
        applying.append(hashes[self])
        try:
            return apply_entry(self, entry)
        finally:
            applying.pop()

    def add_names_(self: Pieces, labels: list[str], types: list[str], keys: list[str]) -> None:
        add_names(self, in_set_order(labels), in_set_order(types), in_set_order(keys))

    def in_set_order(names: list[str]) -> list[str]:
        life = applying[-1] if applying else b""
        return sorted(names, key=lambda name: zlib.crc32(life + name.encode()))

    patch.setattr(OpenedState, "_load_state", load_state_)
    patch.setattr(Replica, "apply", apply_entry_)
    patch.setattr(Pieces, "add_names", add_names_)


def adjacency_before_properties(patch: Patch) -> None:
    """The view takes over the properties of relationships one change later than the rest."""
    view = ServerDatabase.view
    shown: dict[ServerDatabase, tuple[Root, Root]] = {}  # what is committed, what is shown of it

    def view_(self: ServerDatabase) -> Root:
        committed = view(self)
        before = shown.get(self)
        if before is None or before[0] is not committed:
            half = committed.fork()
            if before is not None:
                columns = before[0].relationship_columns
                half.relationship_columns = columns + half.relationship_columns[len(columns) :]
            shown[self] = before = (committed, half)
        return before[1]

    patch.setattr(ServerDatabase, "view", view_)


def conflicts_not_looked_for(patch: Patch) -> None:
    patch.setattr(ConflictLog, "conflict", lambda *_: False)


def reverse_adjacency_stays(patch: Patch) -> None:
    class Unchanged:
        def remove(self, *_: Any) -> None:
            pass

        remove_one = remove

    def mutated(delete: Any) -> Any:
        def delete_(root: Any, step: Any, counters: Any) -> None:
            with pytest.MonkeyPatch.context() as inner:
                inner.setattr(root.own_topology(), "incoming", Unchanged())
                delete(root, step, counters)

        return delete_

    for kind in (DeleteRelationships, RelationshipDeleted):
        patch.setitem(apply._APPLIERS, kind, mutated(apply._APPLIERS[kind]))


# ----------------------------------------------------------------- all of them


# ----------------------------------------------------------------- requests


def requests_taken_as_they_come(patch: Patch) -> None:
    patch.setattr(Receiver, "take", lambda self, stream, number, message, now: [message])


@dataclass(frozen=True)
class Mutation:
    """``what`` is wrong; ``seen``: who had it, or the rule that it leaves out."""

    patch: Callable[[Patch], None]
    what: str
    seen: str
    quick: bool = False  # caught within a few seeds: tried in every run of the tests
    run: Callable[[int], Result] = run_seed

    @property
    def name(self) -> str:
        return self.patch.__name__


_ALL = (
    Mutation(
        vote_not_synced,
        "term and vote are written, but only entries are synced",
        "PySyncObj #84, #202; tikv #1610",
        quick=True,
    ),
    Mutation(
        reply_before_persist,
        "votes and acknowledgements leave before they are durable",
        "etcd #14370",
        quick=True,
    ),
    Mutation(
        prior_terms_counted,
        "an entry of an earlier term is committed by counting",
        "logcabin #44; paper, 5.4.2 and figure 8",
        quick=True,
    ),
    Mutation(
        truncate_unconditionally,
        "a follower drops what follows an Append, conflict or not",
        "openraft 9540c904, redisraft #53",
        quick=True,
    ),
    Mutation(
        log_taken_for_committed,
        "a server that starts takes its whole log for committed",
        "paper, 5.3: a leader decides when an entry is committed",
        quick=True,
    ),
    Mutation(
        older_snapshot_accepted,
        "a follower installs a snapshot that is behind its commit index",
        "openraft eed681d5, 674e78aa; etcd #18055",
    ),
    Mutation(
        rows_not_compared,
        "a serializable transaction is committed though it would now read something else",
        "Adya, 1999: G2, anti-dependency cycles",
    ),
    Mutation(
        outcomes_not_in_snapshot,
        "a snapshot lacks the memory of transactions done",
        "redisraft #13, #52; dissertation, 6.3",
        quick=True,
    ),
    Mutation(
        blocks_not_synced,
        "a manifest is made durable before its blocks are",
        "any file that is renamed into place without a sync",
        quick=True,
    ),
    Mutation(
        merged_files_removed_early,
        "the files that a merge has emptied are removed before the new manifest exists",
        "the order of steps in a checkpoint",
        run=run_with_checkpoints,
    ),
    Mutation(
        blocks_not_verified,
        "a block is used without a look at its checksum",
        "any mapped file",
        run=run_with_damage,
    ),
    Mutation(
        changed_graph_not_written,
        "a graph that was stored once counts as unchanged ever after",
        "any incremental backup",
        quick=True,
    ),
    Mutation(
        skipped_blocks_keep_foreign_places,
        "a receiver looks for the blocks that it has skipped where the sender has them",
        "any transfer of differences",
        run=run_with_checkpoints,
    ),
    Mutation(
        journal_not_in_checkpoints,
        "a server that loads a checkpoint lacks the newest write sets of a past",
        "any state that is rebuilt lazily",
        run=run_with_branches,
    ),
    Mutation(
        past_state_a_write_late,
        "a past state has the write of the next log entry",
        "any bound that is off by one",
        run=run_with_branches,
    ),
    Mutation(
        read_without_round,
        "a leader answers reads without asking a majority",
        "etcd #3879, redisraft #18; dissertation, 6.4",
    ),
    Mutation(
        read_before_own_commit,
        "a new leader answers reads before its own first commit",
        "redisraft #19; dissertation, 6.4, step 1",
        quick=True,
    ),
    Mutation(
        follower_reads_without_round,
        "a leader tells followers its read index without asking a majority",
        "dissertation, 6.4, step 2, and its last paragraph",
    ),
    Mutation(
        follower_reads_too_early,
        "a follower answers before it has applied the log up to the read index",
        "dissertation, 6.4, step 3",
    ),
    Mutation(
        old_configuration_commits,
        "during a change of membership the old majority commits",
        "RethinkDB 2016; dissertation, 4.1",
        quick=True,
    ),
    Mutation(
        half_elects,
        "half of the voters elect a leader",
        "openraft d60f1e85",
        quick=True,
    ),
    Mutation(
        half_commits,
        "half of the voters commit an entry",
        "openraft d60f1e85",
        quick=True,
    ),
    Mutation(
        vote_by_index_first,
        "the longer log gets the vote, not the newer one",
        "openraft a48a3282; paper, 5.4.1",
    ),
    Mutation(
        set_iterated_in_apply,
        "a set is iterated where entries are applied",
        "any Python with randomised hashes",
        quick=True,
    ),
    Mutation(
        sync_tried_again,
        "a failed sync is tried again",
        "PostgreSQL before 2018",
    ),
    Mutation(
        damage_taken_for_torn_tail,
        "damage in the middle of the log is cut off like a torn tail",
        "the rule that etcd has for repairing its log",
    ),
    Mutation(
        not_leader_after_append,
        "a deposed leader says 'not done' of what it has appended",
        "redisraft #23",
        quick=True,
    ),
    Mutation(
        adjacency_before_properties,
        "readers see relationships before their properties",
        "Dgraph 1.0.2",
        quick=True,
    ),
    Mutation(
        conflicts_not_looked_for,
        "a transaction overwrites what changed since it began",
        "lost updates; Dgraph 1.0.2",
        quick=True,
    ),
    Mutation(
        reverse_adjacency_stays,
        "a deleted relationship stays in its target's list",
        "the specific risk of a graph",
    ),
    Mutation(
        requests_taken_as_they_come,
        "requests that were sent again when their connection broke are done again",
        "any client that retries on another connection",
        quick=True,
    ),
    Mutation(
        witness_elects_anybody,
        "a witness, which has no graph, does not compare logs when it votes",
        "paper, 5.4.1, for a voter without a state",
        quick=True,
        run=run_with_witness,
    ),
    Mutation(
        witness_cuts_its_log,
        "a witness cuts its log before it has the snapshot",
        "paper, 7: a snapshot takes the place of the log",
        run=run_with_witness,
    ),
    Mutation(
        long_write_holds_nobody,
        "what a long write has read is changed before it is committed",
        "Adya, 1999: G2, anti-dependency cycles",
    ),
    Mutation(
        fork_does_not_catch_up,
        "the fork of a long write becomes the head without the writes beside it",
        "any index that is built beside writes",
    ),
    Mutation(
        no_proxy_heartbeats,
        "a server whose interpreter is held counts as lost",
        "any Raft whose heartbeats share a thread or a lock with queries",
        quick=True,
        run=run_with_stalls,
    ),
    Mutation(
        proxy_heartbeats_for_stopped_server,
        "a gateway sends proxy heartbeats for a server that a signal has stopped",
        "a process that exists need not run",
        run=run_with_stalls,
    ),
    Mutation(
        proxy_heartbeats_without_end,
        "a gateway sends proxy heartbeats for a server that is stalled for good",
        "a deadlock looks like a long call",
        run=run_with_stalls,
    ),
    Mutation(
        lost_time_counted,
        "a server that wakes from a stall takes the others for silent",
        "any time-out that is checked before the messages that wait",
        quick=True,
        run=run_with_stalls,
    ),
    Mutation(
        lease_extended_by_stall,
        "a leader adds the time that it lost to its read lease",
        "dissertation, 6.4.1: a lease rests on real time",
        run=run_with_stalls,
    ),
    Mutation(
        commit_finds_database_by_name,
        "a late COMMIT lands in a new database of the same name",
        "any name that is used again",
        run=run_with_databases,
    ),
    Mutation(
        name_resolved_before_waiting,
        "a read that has waited for the log stays with the database that it found before",
        "any cache of names on a follower",
        run=run_with_databases,
    ),
    Mutation(
        one_view_for_all_databases,
        "a follower hands one database's view to the readers of another",
        "state that was written for one graph",
        run=run_with_databases,
    ),
    Mutation(
        followers_write_to_newest_database,
        "followers do not heed the database that an entry names",
        "state that was written for one graph",
        run=run_with_databases,
    ),
    *(
        Mutation(patch, str(patch.__doc__), "locks with read refreshing", run=run_with_meetings)
        for patch in lock_mutations.PATCHES
    ),
    *(
        Mutation(patch, str(patch.__doc__), "dissertation, 6.4.1", run=run_with_growing_lease)
        for patch in lease_mutations.PATCHES
    ),
    *(
        Mutation(patch, str(patch.__doc__), "any replica that serves reads", run=run_with_readers)
        for patch in reader_mutations.PATCHES
    ),
    *(
        Mutation(patch, str(patch.__doc__), "any change across two logs", run=run_with_groups)
        for patch in group_mutations.PATCHES
    ),
    *(
        Mutation(patch, str(patch.__doc__), "Rayft 0.7.0", quick=True, run=run_with_distance)
        for patch in link_mutations.PATCHES
    ),
    *(
        Mutation(patch, str(patch.__doc__), "Rayft 0.8.0", quick=True, run=run_with_clock_steps)
        for patch in clock_mutations.PATCHES
    ),
    *(
        Mutation(patch, str(patch.__doc__), "Rayft 0.8.0", quick=True, run=run_with_a_faulty_host)
        for patch in link_mutations.PROGRESS_PATCHES
    ),
    *(
        Mutation(
            patch, str(patch.__doc__), "any check by counts", quick=True, run=run_with_ailments
        )
        for patch in health_mutations.PATCHES
    ),
)

MUTATIONS = {mutation.name: mutation for mutation in _ALL}

# ----------------------------------------------------------------- running


@dataclass(frozen=True)
class Caught:
    """What became of a mutation: ``seeds`` were needed, 0 if nobody caught it."""

    name: str
    seeds: int
    check: str
    passed_over: tuple[int, ...]  # seeds that the product itself fails


@cache
def _found_in_product(seed: int, run: Callable[[int], Result] = run_seed) -> str:
    """What a seed finds with no mutation at all; nothing, it should be."""
    failure = run(seed).failure
    return "" if failure is None else str(failure)


def hunt(mutation: Mutation, seeds: int) -> Caught:
    """Run seeds from 0 up to a limit, until one catches the mutation."""
    passed_over: list[int] = []
    for seed in range(seeds):
        failure = _with(mutation, seed)
        if failure is None or failure.kind == "coverage":
            continue
        if _found_in_product(seed, mutation.run):
            passed_over.append(seed)
            continue
        return Caught(mutation.name, seed + 1, _shown(failure), tuple(passed_over))
    return Caught(mutation.name, 0, "", tuple(passed_over))


def _with(mutation: Mutation, seed: int) -> SimulationFailure | None:
    with pytest.MonkeyPatch.context() as patch:
        mutation.patch(patch)
        return mutation.run(seed).failure


def _shown(failure: SimulationFailure) -> str:
    """The name of the check; of an assertion of the product, and of an error, what it says."""
    if failure.check not in ("assertion", "event loop", "query", "server", "simulation"):
        return failure.check
    return f"{failure.check}: {failure.text.splitlines()[0][:60]}"


def _hunt(work: tuple[str, int]) -> Caught:
    name, seeds = work
    return hunt(MUTATIONS[name], seeds)


def _results(work: list[tuple[str, int]], jobs: int) -> Iterator[Caught]:
    if jobs == 1:
        yield from map(_hunt, work)
        return
    with multiprocessing.get_context("spawn").Pool(jobs) as pool:
        yield from pool.imap(_hunt, work)


def main(arguments: list[str] | None = None) -> int:
    """The command. The exit status is 1 if a mutation lives, or the product fails a seed."""
    parser = argparse.ArgumentParser(prog="python -m tests.servers.simulation.mutations")
    parser.add_argument("names", nargs="*", metavar="NAME", help="mutations (default: all)")
    parser.add_argument("--seeds", type=int, default=200, help="the most to try (default 200)")
    parser.add_argument("--jobs", type=int, default=1, help="processes (default 1)")
    given = parser.parse_args(arguments)
    unknown = sorted(set(given.names) - set(MUTATIONS))
    if unknown:
        parser.error(f"no such mutation: {', '.join(unknown)}; there are {', '.join(MUTATIONS)}")
    print("| mutation | what is wrong | seen in | seeds needed | check that caught it |")
    print("|---|---|---|---|---|")
    alive: list[str] = []
    most = 0
    for caught in _results([(n, given.seeds) for n in given.names or MUTATIONS], given.jobs):
        mutation = MUTATIONS[caught.name]
        seeds = str(caught.seeds or f"more than {given.seeds}")
        row = (f"`{caught.name}`", mutation.what, mutation.seen, seeds, caught.check)
        print(f"| {' | '.join(row)} |", flush=True)
        alive += [] if caught.seeds else [caught.name]
        most = max(most, caught.seeds or given.seeds)
    suspect = [seed for seed in range(most) if _found_in_product(seed)]
    for seed in suspect:
        print(f"seed {seed} fails unmutated: python -m tests.servers.simulation --seed {seed}")
    print(f"not caught: {', '.join(alive)}" if alive else "all caught")
    return 1 if alive or suspect else 0


if __name__ == "__main__":
    sys.exit(main())
