"""Keeps one process's copy up to date, in two threads.

The *following thread* makes the copy, and then always has one request at the leader, which answers
at the next commit or with a heartbeat. Each complete answer is a *proof* that the copy has all
commits up to a certain time (``copy.py``). The *asking thread* serves the reads that need a newer
proof than that: it sends one request, a *round*, for all reads that wait together (``rounds.py``).

Either thread applies its answer under a lock, and publishes a new immutable ``Copy`` by a single
assignment. So a read takes no lock, and no caller's thread ever changes the graph.
"""

import logging
import os
import threading
from contextlib import suppress
from math import inf
from typing import Final

from msgspec import structs

from rayft.actors.base.clock import server_clock
from rayft.actors.base.errors import RayftError
from rayft.actors.database.execution.replica_copies import copy_bytes
from rayft.actors.database.rpc.replica_messages import CommitsFound
from rayft.client.errors import QueryError, timed_out
from rayft.client.replica.admission import available_bytes, check_fit, check_installation
from rayft.client.replica.backlog import Backlog
from rayft.client.replica.copy import Copy, CopyOutdated
from rayft.client.replica.holders import Holders
from rayft.client.replica.rounds import Rounds
from rayft.client.replica.source import Source, is_transient
from rayft.graph.storage.writes.compaction import compact

# The longest time for which the leader holds a request. An idle copy's proof is at most this old,
# plus one round trip.
HEARTBEAT_SECONDS: Final = 0.5
# The shortest time between two requests of the following thread, so that under many writes each
# answer brings several commits.
BATCH_SECONDS: Final = 0.05
# The pause after a failure doubles from the first of these up to the second. After a refusal, and
# between copies that become outdated at once, it doubles up to the third.
PAUSE_SECONDS_MIN: Final = 0.05
PAUSE_SECONDS_MAX: Final = 0.5
REFUSED_SECONDS_MAX: Final = 30.0
# The interval at which the memory of deleted values is released, and the copy's size is checked.
COMPACTION_SECONDS: Final = 10.0
# A worker process keeps its copy for this long after its last task, so that the next finds it.
WORKER_KEPT_SECONDS: Final = 300.0
_STOP_SECONDS_MAX: Final = 1.0

_log = logging.getLogger("rayft.replica")


class _Stopped(Exception):
    """Ends the transfer of a copy that nobody needs any more."""


class Follower:
    """The copy of one database in this process. Thread-safe.

    ``bytes_max`` limits the copy's memory; None allows what is available when the copy is made.
    ``is_in_worker`` says that the handle was unpickled. The copy then outlives its handles for a
    while, and the source's pool is closed at the end.
    """

    def __init__(
        self, source: Source, bytes_max: int | None, *, is_in_worker: bool = False
    ) -> None:
        self.source = source
        self.bytes_max = bytes_max
        self.process = os.getpid()
        self.holders = Holders(WORKER_KEPT_SECONDS if is_in_worker else 0.0)
        self.rounds = Rounds()  # a round may end without a new proof
        self.copy: Copy | None = None
        self.copies = 0  # how many copies have been made
        self.problem: Exception | None = None  # why the last attempt to follow has failed
        self.has_ended = False  # whether the copy was given up because of ``problem``
        self._owns_pool = is_in_worker
        self._allowed_bytes = 0
        self._problem_at = -inf  # when the attempt began that has caused ``problem``
        self._copied_at = -inf
        self._copy_pause = 0.0  # the time from the loss of a copy until the next is begun
        self._next_copy_at = -inf  # when that time is over
        self._compacted_at = -inf
        self._round_ended_at = -inf  # when the asking thread has last got an answer
        self._wanted_at = server_clock()  # since when a copy has been wanted, if there is none
        self._changed = threading.Condition()  # guards each change of the fields above
        self._stopped = threading.Event()
        self._is_needed = threading.Event()  # a read has found no copy
        self._is_urgent = threading.Event()  # ends the following thread's pause
        self._threads: list[threading.Thread] = []

    # ----------------------------------------------------------------- for the callers' threads

    def need_copy(self) -> None:
        """Have a copy made if there is none, without waiting for it."""
        self._is_needed.set()
        if self._threads:
            return
        with self._changed:
            if not (self._threads or self._stopped.is_set()):
                self._threads = [
                    threading.Thread(target=self._follow, name="rayft-replica", daemon=True),
                    threading.Thread(target=self._ask, name="rayft-replica-reads", daemon=True),
                ]
                for thread in self._threads:
                    thread.start()

    def check_source(self) -> None:
        """Raise the error that would keep a copy from being made, without making one."""
        self._admit(self.source.commits(None, 0.0, 0.0))

    def catch_up(self, timeout: float) -> None:
        """Wait until the copy has all commits that were acknowledged before this call."""
        began = server_clock()
        self.need_copy()
        self._is_urgent.set()
        self.rounds.join()

        def is_decided() -> bool:
            is_refused = self.has_ended and self._problem_at > began
            return self._is_proven_after(began) or is_refused or self._stopped.is_set()

        with self._changed:
            while not is_decided() and (left := began + timeout - server_clock()) > 0:
                if self.has_ended:  # the attempt that has just failed began before this call
                    self._is_needed.set()
                    self._is_urgent.set()
                self._changed.wait(min(left, REFUSED_SECONDS_MAX))
            problem = self.problem
            if self._is_proven_after(began):
                return
            if self._stopped.is_set():
                raise RayftError("this replica is closed: make another one")
            if problem is not None and self.has_ended:
                raise problem
        reason = "" if problem is None else f" ({str(problem).rstrip('.')})"
        raise timed_out(f"the replica has no current copy{reason}")

    def _is_proven_after(self, moment: float) -> bool:
        copy = self.copy
        return copy is not None and copy.proven_at > moment

    def give_up(self, error: Exception) -> None:
        """Record why no copy can be kept at present. A later read has it tried again."""
        self._fail(error, server_clock())

    def discard(self) -> None:
        """Give up the present copy, and have a new one made."""
        with self._changed:
            self._drop_copy()

    def stop(self) -> None:
        """Free the copy, and wait briefly for the threads to end."""
        self._stop()
        if not self._threads:  # otherwise the following thread does so
            self._say_goodbye()
        for thread in self._threads:
            thread.join(_STOP_SECONDS_MAX)

    def _stop(self) -> None:
        with self._changed:
            self._stopped.set()
            self._drop_copy()
            self._changed.notify_all()
        self._is_urgent.set()
        self._is_needed.set()
        self.rounds.close()

    def _say_goodbye(self) -> None:
        with suppress(RayftError):
            self.source.say_goodbye()

    @property
    def is_over(self) -> bool:
        """Whether the follower has stopped, or is about to."""
        return self._stopped.is_set() or self.source.pool.closed

    @property
    def staleness_seconds(self) -> float:
        """The age that the copy can prove; infinity without a copy."""
        copy = self.copy
        return inf if copy is None else server_clock() - copy.proven_at

    # ----------------------------------------------------------------- the following thread

    def _follow(self) -> None:
        pause = PAUSE_SECONDS_MIN
        try:
            while self._goes_on():
                began = server_clock()
                try:
                    self._step()
                except _Stopped:
                    break
                except CopyOutdated as error:
                    self._fail(error, began)
                except Exception as error:
                    self._fail(error, began)
                    limit = PAUSE_SECONDS_MAX if is_transient(error) else REFUSED_SECONDS_MAX
                    pause = min(2 * pause, limit)
                    self._pause(pause)
                else:
                    pause = PAUSE_SECONDS_MIN
        finally:
            self._stop()
            self._say_goodbye()
            if self._owns_pool:
                self.source.pool.close()

    def _goes_on(self) -> bool:
        """Whether the copy is still wanted. After a refusal, this waits until a read needs it."""
        while not (self.is_over or self.holders.end_if_gone()):
            if not self.has_ended or self._is_needed.wait(REFUSED_SECONDS_MAX):
                return not self._stopped.is_set()
        return False

    def _pause(self, seconds: float) -> None:
        self._is_urgent.wait(seconds)
        self._is_urgent.clear()

    def _step(self) -> None:
        copy = self.copy
        if copy is None:
            self._make_copy()
            return
        began = server_clock()
        is_proven = began - copy.proven_at < 2 * HEARTBEAT_SECONDS and self.problem is None
        # While rounds follow each other closely, they bring all commits.
        are_rounds_enough = is_proven and began - self._round_ended_at < BATCH_SECONDS
        if are_rounds_enough or self._exchange(HEARTBEAT_SECONDS if is_proven else 0.0):
            if began - self._compacted_at >= COMPACTION_SECONDS:
                self._compact()
            self._stopped.wait(began + BATCH_SECONDS - server_clock())

    def _make_copy(self) -> None:
        self._pause(self._next_copy_at - server_clock())
        self._is_needed.clear()
        if self._stopped.is_set():
            raise _Stopped
        state = self.source.commits(None, 0.0, server_clock() - self._wanted_at)
        self._admit(state)
        with self._changed:
            self.has_ended = False
        try:
            copy = self._load_copy(state)
        except CopyOutdated:
            with self._changed:
                self._postpone_next_copy()
            raise
        with self._changed:
            if not self._stopped.is_set():
                self.copy = copy
                self.copies += 1
                self._copied_at = self._compacted_at = server_clock()

    def _load_copy(self, state: CommitsFound) -> Copy:
        """Load the graph, and apply the commits that are made meanwhile."""
        with Backlog(self.source, state, self._wanted_at) as backlog:

            def on_progress() -> None:
                if self._stopped.is_set():
                    raise _Stopped
                backlog.check()

            return backlog.applied_to(self.source.copy(state, on_progress))

    def _admit(self, state: CommitsFound) -> None:
        # The memory of an earlier copy can be used again, but may not show as available.
        self._allowed_bytes = self.bytes_max or max(available_bytes(), self._allowed_bytes)
        self._check_fit(state.database, state.copy_bytes)
        check_installation(state.settings)

    def _check_fit(self, database: str, size_bytes: int) -> None:
        check_fit(database, size_bytes, self._allowed_bytes, is_chosen=bool(self.bytes_max))

    def _compact(self) -> None:
        """Release the memory of deleted values. Raises ``ReplicaRefused`` for a large graph."""
        with self._changed:
            self._compacted_at = server_clock()
            if (copy := self.copy) is None:
                return
            self._check_fit(copy.database, copy_bytes(copy.root))
            root = copy.root.fork()
            if compact(root):
                self.copy = structs.replace(copy, root=root.fork())  # as in ``Copy._applied``

    # ----------------------------------------------------------------- the asking thread

    def _ask(self) -> None:
        while (waiting := self.rounds.take()) is not None:
            began = server_clock()
            try:
                while not self._exchange(0.0):
                    pass
                self._round_ended_at = server_clock()
            except Exception as error:
                self._fail(error, began)
            finally:
                waiting.end()

    # ----------------------------------------------------------------- for both threads

    def _exchange(self, wait_seconds: float) -> bool:
        """Fetch and apply one answer. Returns False if the leader has further commits."""
        with self._changed:
            copy = self.copy
            generation = self.copies
        if copy is None:
            return True
        sent_at = server_clock()
        age = sent_at - (self._wanted_at if copy.proven_at == -inf else copy.proven_at)
        position = copy.position
        del copy  # a request that waits must not keep an old graph alive
        answer = self.source.commits(position, wait_seconds, max(age, 0.0))
        round_trip = server_clock() - sent_at
        with self._changed:
            if self.copy is None or self.copies != generation:
                return True
            check_installation(answer.settings)
            self.copy = self.copy.advanced(answer, sent_at, round_trip)
            self.problem = None
            self._changed.notify_all()
        return answer.is_complete

    def _fail(self, error: Exception, began: float) -> None:
        """Record the failure of an attempt. Unless it passes by itself, the copy is given up."""
        with self._changed:
            is_about_old_copy = self.copy is not None and began < self._copied_at
            if is_about_old_copy or self.is_over:
                return
            is_news = str(error) != str(self.problem)
            self.problem = error
            self._problem_at = began
            if not is_transient(error):
                self._drop_copy()
                self.has_ended = not isinstance(error, CopyOutdated)
                self._is_needed.clear()
            self._changed.notify_all()
        if isinstance(error, QueryError) and is_transient(error):
            self.source.prefer_other_gateways()
        error.__traceback__ = error.__context__ = error.__cause__ = None  # they hold the graph
        if is_news:
            log = _log.warning if self.has_ended else _log.info
            log("Reads of an embedded replica may go to the cluster: %s", error)

    def _drop_copy(self) -> None:
        if self.copy is not None:
            self.copy = None
            self._wanted_at = server_clock()
            if self._wanted_at - self._copied_at < REFUSED_SECONDS_MAX:
                self._postpone_next_copy()
            else:
                self._copy_pause = 0.0

    def _postpone_next_copy(self) -> None:
        """Double the pause between copies that are outdated at once, as during a large import."""
        self._copy_pause = min(2 * self._copy_pause or PAUSE_SECONDS_MIN, REFUSED_SECONDS_MAX)
        self._next_copy_at = server_clock() + self._copy_pause
