"""A server's readers: starts, watches and stops them, and gives them log entries and memory."""

from __future__ import annotations

import threading
from contextlib import suppress
from functools import partial

from rayft.actors.base import formats, limits
from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.base.logs import log
from rayft.actors.database.execution.memory_pool import QUERIES_PART
from rayft.actors.database.readers.handover import Handover
from rayft.actors.database.readers.link import Link, NewReader
from rayft.actors.database.readers.messages import (
    Answer,
    Entries,
    EntriesWanted,
    Report,
    Tick,
    decode_for_server,
)
from rayft.actors.database.readers.sizing import Demand, readers_max
from rayft.actors.database.state_machine.committed_entries import EntriesAsked, EntriesFound
from rayft.actors.database.state_machine.state_machine import StateMachine
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.graph.errors import CorruptionError

__all__ = ["Fleet"]


# Of log entries in one message, which the server loop encodes.
ENTRIES_BYTES_MAX = 2**20
# A reader is started only where the server's limit leaves its queries so much more.
START_BYTES_MIN = 96 * 2**20
# Readers that are started in one sweep.
STARTED_AT_ONCE_MAX = 4
# The pauses before a reader is started, after so many in a row have died young.
BACKOFF_SECONDS = (0.0, 0.0, 1.0, 5.0, 30.0, 120.0)
YOUNG_SECONDS = 10.0
# The pause after a reader was stopped for lack of memory, which the next one would need as well.
NO_ROOM_SECONDS = 30.0


class Fleet:
    """The readers of one server. One thread calls ``sweep``; messages come in any thread.

    Args:
        new_reader: starts a reader; None if this server can have none.
        cores: that all servers of the machine may use together.
    """

    def __init__(
        self,
        machine: StateMachine,
        snapshots: SnapshotStore,
        new_reader: NewReader | None,
        cores: int,
    ) -> None:
        self.handover = Handover(machine.executor, machine.replica)
        self._machine = machine
        self._executor = machine.executor
        self._clock = machine.executor.runtime.clock
        self._snapshots = snapshots
        self._new_reader = new_reader
        self._cores = cores
        self._demand = Demand()
        self._lock = threading.Lock()  # of changes to the list of links
        self._has_mapped_files = False
        self._lost_count = 0
        self._young_deaths = 0
        self._start_from = 0.0

    def storage_items(self) -> list[tuple[str, int]]:
        """The rows of SHOW STORAGE INFO about readers."""
        links, now = self.handover.links, self._clock()
        return [
            ("readers", sum(link.is_ready(now) for link in links)),
            ("reader_memory", sum(link.memory_bytes for link in links)),
            ("reader_queries", sum(len(link.calls) for link in links)),
            ("queries_run_by_readers", self.handover.answered_count),
            ("readers_lost", self._lost_count),
        ]

    def stop(self) -> None:
        """End all readers for good. Their reads are left to the gateways, as the server's are."""
        with self._lock:
            self._new_reader, links, self.handover.links = None, self.handover.links, ()
        for link in links:
            link.process.stop()

    # ----------------------------------------------------------------- twice a second

    def sweep(self, servers: int) -> None:
        """Adjust the number of readers and their memory, on a machine with so many ``servers``."""
        given = self._executor.settings.readers
        most = readers_max(self._cores, servers) if given is None else given
        if self._new_reader is None or not (most or self.handover.links) or not self._has_files():
            return
        self._executor.hand_over, now = self.handover.take, self._clock()
        wanted = self._demand.wanted(self.handover.running_count(), most, now)
        self._resize(wanted if given is None else given, now)
        links, applied = self.handover.links, self._machine.replica.applied_index
        share = self._free_bytes() // (2 * max(len(links), 1))
        for link in links:
            link.allowed_bytes = max(link.memory_bytes + share, 0)
            link.send(Tick(applied, link.allowed_bytes))
        self.handover.count_memory()

    def _has_files(self) -> bool:
        """Whether the graphs are in mapped files, or will be from the first snapshot on."""
        if not self._has_mapped_files and self._machine.replica.format >= formats.CHECKPOINTS:
            with suppress(OSError, DirectoryRefused):  # it may have been replaced just now
                name = self._snapshots.newest()
                self._has_mapped_files = name is None or self._snapshots.meta(name).is_checkpoint
        return self._has_mapped_files

    def _free_bytes(self) -> int:
        """What queries may still take of the memory limit; negative if they have too much."""
        memory = self._executor.memory
        used = memory.resident_bytes() + sum(link.memory_bytes for link in self.handover.links)
        return int(QUERIES_PART * memory.limit_bytes) - used

    def _resize(self, wanted: int, now: float) -> None:
        for place, link in enumerate(self.handover.links):
            link.is_leaving = place >= wanted
            if now - link.heard_at > limits.STALL_SECONDS_MAX:
                log.error("a reader does not answer, and is ended")
                self._lose(link)
            elif (link.is_leaving or self._free_bytes() < 0) and not link.sessions:
                log.info("a reader is stopped", for_memory=not link.is_leaving)
                self._remove(link)
                self._start_from = self._start_from if link.is_leaving else now + NO_ROOM_SECONDS
        lacking = min(wanted - len(self.handover.links), STARTED_AT_ONCE_MAX)
        starting = sum(
            not link.memory_bytes and not link.is_current for link in self.handover.links
        )
        affordable = self._free_bytes() // START_BYTES_MIN - starting
        if lacking > 0 and affordable <= 0 and not starting:
            log.warning("no reader is started, because --memory_limit leaves no room for it")
        for _ in range(min(lacking, affordable) if now >= self._start_from else 0):
            self._start(now)

    def _start(self, now: float) -> None:
        link = Link(started_at=now, heard_at=now)
        with self._lock:
            if self._new_reader is not None:
                receive, ended = partial(self._receive, link), partial(self._lose, link)
                link.process = self._new_reader(receive, ended)
                self.handover.links += (link,)

    def _remove(self, link: Link) -> bool:
        """End a reader, and fail what it was running. Returns False if it was removed before."""
        with self._lock:
            if link not in self.handover.links:
                return False
            self.handover.links = tuple(one for one in self.handover.links if one is not link)
        link.process.stop()
        self.handover.lose(link)
        return True

    def _lose(self, link: Link) -> None:
        if self._remove(link):
            now = self._clock()
            is_young = link.heard_at - link.started_at < YOUNG_SECONDS
            self._lost_count += 1
            self._young_deaths = self._young_deaths + 1 if is_young else 0
            pause = BACKOFF_SECONDS[min(self._young_deaths, len(BACKOFF_SECONDS) - 1)]
            self._start_from = now + pause
            log.warning("a reader has died, and another one will be started", in_seconds=pause)

    # ----------------------------------------------------------------- messages

    def _receive(self, link: Link, data: bytes) -> None:
        message = decode_for_server(data)
        if isinstance(message, Answer):
            self.handover.on_answer(link, message)
        elif isinstance(message, EntriesWanted):
            answer = partial(self._send_entries, link, message.after)
            self._machine.host.post(EntriesAsked(message.after, ENTRIES_BYTES_MAX, answer))
        elif isinstance(message, Report):
            link.heard_at, link.is_current = self._clock(), message.is_current
            link.memory_bytes = message.memory_bytes
            for number, session in list(link.sessions.items()):
                session.job = message.jobs.get(number)
        else:
            with suppress(CorruptionError):  # this begins the block's repair
                self._snapshots.blocks.base.read(message.name)

    def _send_entries(self, link: Link, after: int, found: EntriesFound) -> None:
        """Send the entries that this server has applied, so that no reader is ahead of it."""
        applied = self._machine.replica.applied_index
        entries = None if found.entries is None else list(found.entries[: max(applied - after, 0)])
        link.send(Entries(after, entries, applied))
