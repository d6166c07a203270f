"""Starts, monitors and stops a server's reader processes, and announces them to gateways.

A *reader* is a process that answers read queries from its own copy of the server's state, so that
reads can use several cores (``DESIGN.md``). This module runs in the server. ``sizing.py`` says how
many readers are wanted, and ``link.py`` has the record of each.

A *sweep* is the periodic call of ``Fleet.sweep``. A *morsel* is one worker's part of a parallel
read. A *view* is a snapshot of a database, which the server keeps for a reader's open transaction
in case that moves here. A reader is *borrowing* while it may use its whole memory allowance.
"""

import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from math import inf

from msgspec import msgpack

from rayft.actors.base import limits, metrics
from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.base.logs import log
from rayft.actors.database.execution.context import OWN_GATEWAY, RequestContext
from rayft.actors.database.execution.memory_pool import QUERIES_FRACTION
from rayft.actors.database.execution.stages import Stage
from rayft.actors.database.morsels.relay import Relay
from rayft.actors.database.readers import messages
from rayft.actors.database.readers.link import ReaderCall, ReaderLauncher, ReaderLink
from rayft.actors.database.readers.shared_log import PostedState, SharedLog
from rayft.actors.database.readers.sizing import KEPT_SECONDS, Demand, readers_max
from rayft.actors.database.rpc.codec import encode_requests
from rayft.actors.database.rpc.morsel_messages import MorselMessage
from rayft.actors.database.rpc.peer_messages import ViewsWanted
from rayft.actors.database.rpc.replies import ReaderList, Reply, Status
from rayft.actors.database.rpc.requests import FindDatabase, Request, statement_of
from rayft.actors.database.state_machine.committed_entries import EntriesAsked, EntriesFound
from rayft.actors.database.state_machine.state_machine import StateMachine
from rayft.actors.database.statements.keywords import may_write
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.messages import Entry
from rayft.graph.errors import CorruptionError

# The maximum size of the log entries in one message, which the server loop must encode.
ENTRIES_BYTES_MAX = 2**20
# The query memory that must be free under the server's limit for a reader to be started.
START_BYTES_MIN = 96 * 2**20
# The maximum number of readers started in one sweep.
STARTED_AT_ONCE_MAX = 4
# The fractions of query memory up to which readers are started: for whole reads, and for helping
# with parallel reads.
READS_SHARE = 0.5
MORSELS_SHARE = 0.25
# A parallel read counts as running for this time after its last request for helpers.
GOES_ON_SECONDS = 0.5
# The delay before a reader is started, indexed by the number of consecutive readers that died
# within ``YOUNG_SECONDS``.
BACKOFF_SECONDS = (0.0, 0.0, 1.0, 5.0, 30.0, 120.0)
YOUNG_SECONDS = 10.0
# After a reader was stopped for lack of memory, no reader starts for this time. A new one would
# need the same memory.
NO_ROOM_SECONDS = 30.0
# The number of sweeps to wait before an unneeded reader is stopped. By then, the reader's report
# includes the last transaction that gateways sent to it.
LEAVING_SWEEPS = 3
# The timeout of the server's requests to its readers. It is checked only twice a second, and must
# be noticed within the one second that a gateway waits for the result.
INFORMATION_SECONDS = 0.3
# The lease duration that a sole voter gives its readers. It is shorter than any server restart.
ALONE_LEASE_SECONDS = 0.25


class Fleet:
    """The readers of one server. One thread calls ``sweep``, and the server loop calls ``post``.

    Any thread may call the other methods.

    Args:
        launcher: None if this server can have no readers.
        reply: sends replies to a gateway.
        cores: the number of cores that all servers on this machine share.
    """

    def __init__(
        self,
        machine: StateMachine,
        core: RaftCore,
        snapshots: SnapshotStore,
        launcher: ReaderLauncher | None,
        reply: Callable[[int, Sequence[Reply]], None],
        cores: int,
        relay: Relay,
    ) -> None:
        self.links: tuple[ReaderLink, ...] = ()
        self.answered_count = 0  # statements that readers have run
        self._machine = machine
        self._core = core
        self._executor = machine.executor
        self._clock = machine.executor.runtime.clock
        self._snapshots = snapshots
        self._launcher = launcher
        self._reply = reply
        self._cores = cores
        self._relay = relay
        self._numbers = count(1)
        self._shared_log: SharedLog | None = None
        self._demand = Demand()
        self._lock = threading.Lock()  # guards changes to the list of links
        self._gateways: set[int] = set()  # the subscribers to the list of readers
        self._calls = count(1)
        self._has_mapped_files = False
        self._lost_count = 0
        self._young_deaths = 0
        self._start_from = 0.0

    def ready(self) -> list[ReaderLink]:
        """The readers that take new transactions."""
        now = self._clock()
        return [link for link in self.links if link.is_ready(now)]

    def morsel_takers(self, only_ready: bool) -> dict[int, Callable[[MorselMessage], None]]:
        """The functions that send messages about parallel reads to readers, by reader number."""
        return {
            link.number: link.send_morsel_message
            for link in (self.ready() if only_ready else self.links)
        }

    def storage_items(self) -> list[tuple[str, int]]:
        """The rows of SHOW STORAGE INFO about readers."""
        reports = [link.report for link in self.links]
        return [
            metrics.READERS.row(len(self.ready())),
            metrics.READER_MEMORY_BYTES.row(sum(report.memory_bytes for report in reports)),
            metrics.READER_QUERIES.row(sum(report.running for report in reports)),
            metrics.QUERIES_RUN_BY_READERS.row(self.answered_count),
            metrics.READERS_LOST.row(self._lost_count),
        ]

    def stop(self) -> None:
        """End all readers permanently.

        Gateways handle the interrupted reads as they do those of a lost server.
        """
        with self._lock:
            self._launcher, links, self.links = None, self.links, ()
        for link in links:
            link.process.stop()

    def post(self, entries: Sequence[Entry]) -> None:
        """Publish the Raft state and newly committed entries to the readers' shared memory.

        This must happen before the commit has any other effect, such as a reply.
        """
        if (shared_log := self._shared_log) is None:
            return
        core = self._core
        reading = self._machine.reading
        now = self._clock()
        if (lease_until := core.lease_until_ms / 1000) == inf:
            lease_until = now + ALONE_LEASE_SECONDS
        fresh_at = now if self._machine.replica.leading_term else reading.freshness.since
        is_current = core.leader and reading.is_current()
        shared_log.post(
            PostedState(core.commit_index, lease_until, fresh_at if is_current else -inf), entries
        )

    # ----------------------------------------------------------------- gateways

    def watch(self, gateway: int) -> None:
        """Subscribe a gateway to the list of readers."""
        self._gateways.add(gateway)
        if self.links:
            self._announce()

    def forget(self, gateway: int) -> None:
        self._gateways.discard(gateway)

    def _announce(self) -> None:
        now = self._clock()
        readers = [
            (one.report.endpoints, one.is_ready(now), one.report.is_busy) for one in self.links
        ]
        body = msgpack.encode(ReaderList(self._machine.host.server_id, readers))
        for gateway in list(self._gateways):
            self._reply(gateway, [Reply(0, Status.READERS, body=body)])

    # ----------------------------------------------------------------- requests to readers

    def ask_all(self, request: Request, then: Callable[[list[Reply | None]], None]) -> None:
        """Send a request to all running readers, and call ``then`` with the list of replies.

        The list has None for each reader that failed or did not answer in time.
        """
        now = self._clock()
        call = next(self._calls)
        links = [link for link in self.links if link.report.endpoints]
        replies: list[Reply | None] = []
        ended = count(1)

        def take(reply: Reply | None) -> None:
            replies.append(reply if reply and reply.status is Status.DONE else None)
            if next(ended) == len(links):
                then(replies)

        for link in links:
            link.calls[call] = ReaderCall(take, now + INFORMATION_SECONDS)
            link.send(messages.Asked(call, encode_requests([request])))
            if link not in self.links or not link.is_heard(now):
                self._end_calls(link, inf)
        if not links:
            then(replies)

    @staticmethod
    def _end_calls(link: ReaderLink, now: float) -> None:
        """Fail a reader's pending requests that are overdue at ``now``; ``inf`` fails all."""
        for number, call in link.calls.copy().items():
            if call.deadline <= now and link.calls.pop(number, None) is not None:
                call.then(None)

    # ----------------------------------------------------------------- twice a second

    def sweep(self, servers: int) -> None:
        """Adjust the number of readers and their memory; ``servers`` share this machine."""
        configured = self._executor.settings.readers
        count_max = readers_max(self._cores, servers) if configured is None else configured
        if self._launcher is None or not (count_max or self.links) or not self._has_files():
            return
        now = self._clock()
        read_seconds = self._executor.query_log.read_seconds
        wanted = self._demand.wanted(self._long_reads(), read_seconds, count_max, now)
        # Limit the demand by memory, but allow one reader. Parallel reads may ask for more.
        wanted = min(wanted, max(self._affordable(READS_SHARE), 1))
        wanted = max(wanted, min(self._wanted_for_morsels(), count_max))
        self._resize(wanted if configured is None else configured, now)
        if not (links := self.links):
            return
        # Half of the free memory is divided among the readers as room to grow.
        spare_bytes = self._free_bytes() // (2 * len(links))
        for link in links:
            link.allowed_bytes = max(link.report.memory_bytes + spare_bytes, 0)
            link.send(messages.Tick(self._core.commit_index, link.allowed_bytes))
            self._end_calls(link, now)
        self._count_memory()
        self._announce()
        self._want_views([view for link in links for view in link.report.held])

    def _wanted_for_morsels(self) -> int:
        """The number of readers for parallel reads. It grows while one runs and memory allows."""
        if not self._relay.has_long_reads(KEPT_SECONDS):
            return 0
        wanted = len(self.links) + STARTED_AT_ONCE_MAX * self._relay.has_long_reads(GOES_ON_SECONDS)
        return min(wanted, self._affordable(MORSELS_SHARE))

    def _affordable(self, share: float) -> int:
        """How many readers fit into a share of the memory that the server leaves to queries."""
        room = self._free_bytes() + sum(link.report.memory_bytes for link in self.links)
        return int(share * room) // START_BYTES_MIN

    def _long_reads(self) -> int:
        """The number of read-only statements that are running, here or in the readers."""
        open_here = self._executor.transactions.all()
        running = (one.running for one in open_here if one.stage is Stage.RUNNING)
        statements = filter(None, map(statement_of, running))
        here = sum(not may_write(statement.query) for statement in statements)
        return here + sum(link.report.running for link in self.links)

    def _want_views(self, views: Sequence[tuple[int, int]]) -> None:
        """Ask the state machine to keep these snapshots, each (database number, log index)."""
        wanted = ViewsWanted(tuple(sorted(set(views))[: limits.TRANSACTIONS_MAX]))
        self._machine.host.submit(partial(self._machine.want_views, wanted))

    def _has_files(self) -> bool:
        """Whether the graphs are in mapped files, or will be from the first snapshot on."""
        if not self._has_mapped_files:
            # The checkpoint may have been replaced just now.
            with suppress(OSError, DirectoryRefused):
                name = self._snapshots.newest()
                self._has_mapped_files = name is None or self._snapshots.meta(name).is_checkpoint
        return self._has_mapped_files

    def _free_bytes(self) -> int:
        """The bytes that queries may still use; negative if they exceed their limit."""
        memory = self._executor.memory
        used = memory.resident_bytes() + sum(link.report.memory_bytes for link in self.links)
        return int(QUERIES_FRACTION * memory.limit_bytes) - used

    def _count_memory(self) -> None:
        """Tell the server's memory pool how much it must leave to the readers."""
        self._executor.memory.readers_bytes = sum(link.counted_bytes for link in self.links)

    def shrink(self, bytes_max: float) -> None:
        """Stop idle readers, the least used first, until the rest fit into ``bytes_max``."""
        for link in sorted(self.links, key=lambda one: one.report.read_seconds):
            is_idle = not (link.report.transactions or link.report.is_borrowing)
            if is_idle and self._executor.memory.readers_bytes > bytes_max:
                log.info("a reader is stopped", for_memory=True)
                self._start_from = self._clock() + NO_ROOM_SECONDS
                self._remove(link)

    def _resize(self, wanted: int, now: float) -> None:
        """Stop silent and surplus readers, and start missing ones as memory allows.

        A reader is surplus if it is beyond the first ``wanted``, or while memory is short. It then
        gets no new transactions, and is stopped once its open ones have ended.
        """
        for place, link in enumerate(self.links):
            lacks_memory = self._free_bytes() < 0
            link.leaving_sweeps = link.leaving_sweeps + 1 if place >= wanted or lacks_memory else 0
            if now - link.heard_at > limits.STALL_SECONDS_MAX:
                log.error("a reader does not answer, and is ended")
                self._lose(link)
            elif link.leaving_sweeps >= LEAVING_SWEEPS and not link.report.transactions:
                log.info("a reader is stopped", for_memory=place < wanted)
                self._remove(link)
                self._start_from = now + NO_ROOM_SECONDS if place < wanted else self._start_from
        lacking = min(wanted - len(self.links), STARTED_AT_ONCE_MAX)
        starting = sum(not link.report.endpoints for link in self.links)
        affordable = self._free_bytes() // START_BYTES_MIN - starting
        if lacking > 0 and affordable <= 0 and not starting:
            log.warning("no reader is started, because --memory_limit leaves no room for it")
        for _ in range(min(lacking, affordable) if now >= self._start_from else 0):
            self._start(now)

    def _start(self, now: float) -> None:
        link = ReaderLink(next(self._numbers), started_at=now, heard_at=now)
        with self._lock:
            if self._launcher is not None:
                self._shared_log = self._shared_log or self._launcher.new_shared_log()
                receive = partial(self._receive, link)
                ended = partial(self._lose, link)
                link.process = self._launcher.start(self._shared_log, receive, ended)
                self.links += (link,)

    def _remove(self, link: ReaderLink) -> bool:
        """End a reader. Returns False if it was removed before."""
        with self._lock:
            if link not in self.links:
                return False
            self.links = tuple(one for one in self.links if one is not link)
        link.process.stop()
        self._end_calls(link, inf)
        self._count_memory()
        return True

    def _lose(self, link: ReaderLink) -> None:
        """Remove a reader that has died or hangs, and back off if it has died young."""
        if self._remove(link):
            now = self._clock()
            is_young = link.heard_at - link.started_at < YOUNG_SECONDS
            self._lost_count += 1
            self._young_deaths = self._young_deaths + 1 if is_young else 0
            pause = BACKOFF_SECONDS[min(self._young_deaths, len(BACKOFF_SECONDS) - 1)]
            self._start_from = now + pause
            log.warning("a reader has died, and another one will be started", in_seconds=pause)

    # ----------------------------------------------------------------- messages

    def _receive(self, link: ReaderLink, data: bytes) -> None:
        message = messages.decode_for_server(data)
        if isinstance(message, messages.IndexWanted):
            self._find_read_index(link, message.number)
        elif isinstance(message, messages.EntriesWanted):
            answer = partial(self._send_entries, link, message.after)
            self._machine.host.post(EntriesAsked(message.after, ENTRIES_BYTES_MAX, answer))
        elif isinstance(message, messages.Report):
            self._on_report(link, message)
        elif isinstance(message, messages.Answer):
            if message.reply.status is not Status.RUNNING and (
                call := link.calls.pop(message.call, None)
            ):
                call.then(message.reply)
        elif isinstance(message, messages.ParallelRead):
            self._relay.send(message.message, link.number)
        elif isinstance(message, messages.Logged):
            # This is the server loop, which must not wait for a disk.
            self._machine.host.submit(partial(self._executor.runtime.log_query, message.fields))
        else:
            self._executor.runtime.run_reads(partial(self._look_at_block, message.name))

    def _look_at_block(self, name: bytes) -> None:
        """Read a block that a reader has reported as damaged."""
        with suppress(CorruptionError):  # this begins the block's repair
            self._snapshots.blocks.base.read(name)

    def _find_read_index(self, link: ReaderLink, number: int) -> None:
        """Find a read index for a reader, by running a linearizable read on this server."""
        self.post(())  # this renews the readers' lease if this server is the only voter
        now = self._clock()
        system = self._machine.replica.databases.system
        request = FindDatabase(read_only=True, staleness_ms_max=0)
        context = RequestContext(
            OWN_GATEWAY,
            request,
            system,
            now,
            now + limits.LEADER_SECONDS_MAX,
            on_view=lambda _, view: link.send(messages.IndexTold(number, view.index)),
            on_reply=lambda *_: link.send(messages.IndexTold(number, None)),
        )
        self._machine.reading.submit([context])

    def _on_report(self, link: ReaderLink, report: messages.Report) -> None:
        now = self._clock()
        previous_report = link.report
        was_ready = link.is_ready(now)
        link.heard_at = now
        link.report = report
        self._executor.query_log.merge(report.read_seconds, report.totals)
        self.answered_count += sum(totals.calls for _, totals in report.totals)
        self.answered_count += max(report.backups - previous_report.backups, 0)
        report.totals = []
        self._count_memory()
        if views := set(report.held).difference(previous_report.held):
            self._want_views(list(views))
        if link.is_ready(now) != was_ready:
            self._want_views([])
            self._announce()

    def _send_entries(self, link: ReaderLink, after: int, found: EntriesFound) -> None:
        """Send a reader the entries that it asked for. Runs in the server loop.

        The current step may have just committed them, so the commit index is posted first.
        """
        self.post(())
        entries = None if found.entries is None else list(found.entries)
        link.send(messages.Entries(after, entries, found.committed))
