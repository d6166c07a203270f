"""Chooses which reader process on the gateway's machine gets a read. It does no I/O.

A *reader* is an additional process that answers reads for a server (``readers/DESIGN.md``).

A reader is addressed like a server, but with a negative id. Batched requests cost less, so small
statements fill one reader before the next one gets any. Long statements are spread over the
readers, starting from the other end of the list. Each gateway process starts with a different
reader.
"""

from dataclasses import dataclass, field
from typing import Protocol

from cachetools import FIFOCache

from rayft.actors.database.gateway.cluster.view import ClusterView, Server
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Begin, Statement
from rayft.actors.database.statements.keywords import may_write

# A reader gets further small statements until this many of the gateway's requests are pending.
FILLED = 64
# Replaces ``FILLED`` for a reader that is short of processor time.
FILLED_IF_BUSY = 4
# A statement counts as long after it has run for this time in a query thread. Many statements run
# in a query thread briefly, as every statement does on its first run. Spreading these short
# statements over the readers would make every reader plan every query text.
LONG_SECONDS = 0.05
# With fewer usable readers than this, the server also runs a share of the long reads.
READERS_ALONE_MIN = 4
# The number of runs for which a query text goes to servers after a reader has declined it.
DECLINED_RUNS = 15
# How long a reader gets no reads after it was late or found no read index.
AVOID_SECONDS = 0.25
# The capacity of each table of query texts. The oldest entry is evicted first.
TEXTS_MAX = 1_000


class ReaderChannel(Protocol):
    """A gateway's connection to a reader. It is not opened again once it has ended."""

    @property
    def connected(self) -> bool: ...

    def send(self, message: bytes) -> None:
        """Send a message of requests. Raises an error if it cannot be sent."""

    def close(self) -> None: ...


@dataclass(slots=True, eq=False, kw_only=True)
class ReaderPlace(Server):
    """A reader process as a gateway sees it: its channel, and the statements running on it.

    ``introduction`` describes the server to which the reader belongs.
    """

    id: int
    endpoints: tuple[str, ...]
    channel: ReaderChannel
    takes_reads: bool = True
    is_busy: bool = False
    # The time at which each of its statements entered a query thread, by statement id.
    running: dict[int, float] = field(default_factory=dict)

    def long_count(self, now: float) -> int:
        """Return the number of this reader's statements that have been running for long."""
        return sum(now - since >= LONG_SECONDS for since in self.running.values())


class Readers(dict[int, ReaderPlace]):
    """The reader processes that this gateway can use, keyed by their (negative) ids."""

    # After an explicit transaction had to move from a reader to the leader, this many later
    # transactions with the same first query and access mode start on the leader.
    moved_runs = 15

    def __init__(self, view: ClusterView) -> None:
        self._view = view
        self._for_small: list[ReaderPlace] = []
        self._for_long: list[ReaderPlace] = []
        # The keys of both tables are hashes of query texts; ``_declined`` also has keys from
        # ``opening_of``. Its values are the numbers of further runs that bypass the readers.
        self._declined: FIFOCache[int, int] = FIFOCache(TEXTS_MAX)
        self._long: FIFOCache[int, bool] = FIFOCache(TEXTS_MAX)

    def arrange(self) -> None:
        """Recompute the order of preference of the readers, after they or the leader changed."""
        view = self._view
        processes = (one.process for one in view.gateway_processes.values() if one.key == view.key)
        # Each gateway process rotates the list by another amount, which spreads the load.
        shift = next(processes, 0) + view.home
        self._for_small = []
        self._for_long = []
        # The leader's readers need not ask for a read index.
        for server_id in dict.fromkeys((view.leader, view.home)):
            of_server = [
                reader
                for reader in self.values()
                if reader.takes_reads and reader.introduction.server_id == server_id
            ]
            self._for_small += _rotated(of_server, shift)
            self._for_long = _rotated(of_server[::-1], shift) + self._for_long

    def may_take(self, begin: Begin) -> bool:
        """Whether a transaction's first statement is worth offering to a reader."""
        statement = begin.statement
        if statement is None or begin.serializable or begin.catalog_only or begin.moved:
            return False
        # A colon marks a past state, such as ``shop@rayft:v1:815``.
        if ":" in begin.database or may_write(statement.query):
            return False
        if self._declined and self._counts_down(hash(statement.query)):
            return False
        return begin.autocommit or not (self._declined and self._counts_down(opening_of(begin)))

    def _counts_down(self, key: int) -> bool:
        """Whether ``key`` must still bypass the readers. Each call uses up one of its runs."""
        if (runs := self._declined.pop(key, 0)) > 1:
            self._declined[key] = runs - 1
        return runs > 0

    def record_move(self, opening: int) -> None:
        """Record that a transaction had to move from a reader to the leader.

        ``opening`` is the result of ``opening_of`` for that transaction.
        """
        self._declined[opening] = self.moved_runs

    def choose(self, statement: Statement, *, must_leave: bool = False) -> ReaderPlace | None:
        """Choose a reader for a statement, or return None if a server should run it.

        With ``must_leave``, any usable reader is preferred to a server.
        """
        now, is_long = self._view.clock(), must_leave or hash(statement.query) in self._long
        usable = []
        for reader in self._for_long if is_long else self._for_small:
            if not must_leave and self._view.avoids(reader.introduction.server_id):
                continue
            if reader.avoided_until <= now and reader.channel.connected:
                filled = FILLED_IF_BUSY if reader.is_busy else FILLED
                is_taken = is_long or (reader.running and reader.long_count(now))
                if not is_taken and reader.waiting < filled:
                    return reader
                usable.append(reader)
        # The statement is long, or no reader is free. Take the least loaded reader, unless the
        # server is the better choice.
        best = min(usable, key=lambda one: (one.long_count(now), one.waiting), default=None)
        if best is None or must_leave:
            return best
        if not is_long:
            return None if best.long_count(now) else best
        server = self._view.servers.get(best.introduction.server_id)
        can_do_without_server = server is None or len(usable) >= READERS_ALONE_MIN
        return (
            best if can_do_without_server or (server and best.waiting <= server.waiting) else None
        )

    def record_answer(self, statement: Statement, seconds: float) -> None:
        """Classify a statement as long or short, from the ``seconds`` it ran in a query thread."""
        if seconds >= LONG_SECONDS:
            self._long[hash(statement.query)] = True
        elif self._long:
            self._long.pop(hash(statement.query), None)

    def record_refusal(self, reader: ReaderPlace, statement: Statement, reply: Reply) -> None:
        """Record a reader's refusal.

        If the reader declined the statement, its next runs bypass all readers. Any other refusal
        means that this reader lags, so it is avoided for a while.
        """
        if reply.status is Status.DECLINED:
            self._declined[hash(statement.query)] = DECLINED_RUNS
        else:
            reader.avoided_until = self._view.clock() + AVOID_SECONDS


def opening_of(begin: Begin) -> int:
    """A hash of a transaction's first query text and its access mode."""
    return hash((begin.statement.query, begin.read_only)) if begin.statement else 0


def _rotated(readers: list[ReaderPlace], shift: int) -> list[ReaderPlace]:
    first = shift % max(len(readers), 1)
    return readers[first:] + readers[:first]
