"""Assigns the morsels of one run of a parallel read, in the process that has the statement.

This process's threads count as one worker. Each *helper*, another process that has the same state
of the graph, is a further worker. A morsel goes to the worker with the fewest morsels per thread.
While it waits, the coordinator keeps resending its ``Hold`` message, and each helper answers with
the morsels that it is running. The coordinator thus notices both lost messages and lost helpers,
and reassigns their morsels.

A *morsel* is a range of ids that one worker scans. A worker's *slots* are the threads that it
offers. A helper is *near* if it belongs to the same server. ``is_asked`` says that the statement
has asked for ``runtime=parallel``, so that other servers help, too. A morsel is *handed back* when
``take`` returns it to the statement, which runs it itself if it has no result.
"""

import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import count
from math import inf
from queue import Empty, SimpleQueue

from msgspec import Struct, field, structs

from rayft.actors.database.morsels.threads import MorselThreads, ThreadGain
from rayft.actors.database.rpc.morsel_messages import (
    EVERY,
    HERE,
    OWN,
    Address,
    Hold,
    Holding,
    MorselDone,
    MorselMessage,
    Release,
    RunMorsel,
)
from rayft.graph.cypher.runtime.workers import Morsel
from rayft.graph.errors import GraphError

# The coordinator resends its ``Hold`` message every ``REPEAT_SECONDS``. The morsels of a helper
# that is silent for ``SILENT_SECONDS`` are reassigned.
REPEAT_SECONDS = 0.1
SILENT_SECONDS = 1.5
# The reordering window: a message may be overtaken by one that was sent up to this time later.
OVERTAKEN_SECONDS = 0.5
# The size limit of an encoded task. A task with larger parameters is not worth sending to helpers
# with each morsel.
TASK_BYTES_MAX = 256 << 10
# A morsel that was lost this many times may itself be the cause, so it is handed back for the
# statement to run.
LOSSES_MAX = 2

# A coordinator's queue. It receives helpers' messages, and each morsel that a local thread has
# finished, with its processor time and elapsed time.
Inbox = SimpleQueue[MorselMessage | tuple[Morsel, float, float]]


class Poll:
    """Polls the helpers of a parallel read, and keeps the newest answer of each.

    It repeats a ``Hold`` message, which asks the helpers to keep the read's snapshot.
    """

    def __init__(
        self,
        hold: Hold,
        inbox: Inbox,
        send: Callable[[MorselMessage], None],
        clock: Callable[[], float],
    ) -> None:
        self.answers: dict[Address, Holding] = {}
        self.hold = hold
        self.inbox = inbox
        self.send = send
        self.everyone = Address(EVERY if hold.is_asked else OWN, EVERY)
        self._clock = clock
        self._began = clock()
        self._sent_age = -inf

    @property
    def age_seconds(self) -> float:
        return self._clock() - self._began

    def repeat(self, seconds: float = REPEAT_SECONDS) -> float | None:
        """Resend the ``Hold`` if ``seconds`` have passed, and return the read's age if so."""
        age = self.age_seconds
        if age < self._sent_age + seconds:
            return None
        left = self.hold.seconds_left - age
        self._sent_age = age
        self.send(
            MorselMessage(
                self.everyone, structs.replace(self.hold, age_seconds=age, seconds_left=left)
            )
        )
        return age

    def wait(self, seconds_max: float) -> None:
        """Wait up to ``seconds_max`` for all helpers to accept or decline.

        No other kind of message can arrive at this stage.
        """
        while not self._is_complete() and self.age_seconds < seconds_max:
            self.repeat(REPEAT_SECONDS / 4)
            with suppress(Empty):
                message = self.inbox.get(timeout=REPEAT_SECONDS / 4)
                if isinstance(message, MorselMessage) and isinstance(message.body, Holding):
                    self.answers[message.sender] = message.body

    def _is_complete(self) -> bool:
        """Whether every process of every server has accepted or declined."""
        # ``slots`` is None while a helper still looks for the snapshot. Each answer repeats the
        # ``Hold``, into which the relays have written the numbers of servers and of processes.
        settled = {who: one.hold for who, one in self.answers.items() if one.slots is not None}
        processes = {who.server: hold.processes for who, hold in settled.items()}
        servers = max((hold.servers for hold in settled.values()), default=inf)
        return len(processes) >= servers and len(settled) >= sum(processes.values())


class _Sent(Struct):
    """A morsel that waits or runs at a helper, and how often it was lost."""

    morsel: Morsel
    losses: int = 0
    age_seconds: float = 0.0  # the age of the read when the morsel was sent


class _Worker(Struct):
    """The coordinator's record of one helper, with the morsels sent to it by their numbers."""

    slots: int = 0
    is_near: bool = False
    # The age of the read when the oldest unanswered ``Hold`` was sent.
    unanswered_since: float | None = None
    morsels: dict[int, _Sent] = field(default_factory=dict)


class Coordinator:
    """Queues the morsels of one parallel read, and hands them to threads and helpers.

    It implements ``MorselQueue`` of ``graph/cypher/runtime/workers.py``.

    Only its statement uses it.

    Args:
        poll: has the answers of the helpers so far; None if only this process's threads work.
        beside_readers: the minimum number of local threads while this server's readers help.
        closed: is called at the end.
    """

    def __init__(
        self,
        threads: MorselThreads,
        poll: Poll | None,
        *,
        is_asked: bool,
        beside_readers: int = 0,
        closed: Callable[[], None] = lambda: None,
    ) -> None:
        self._threads = threads
        self._poll = poll
        self._closed = closed
        self._is_asked = is_asked
        self._beside_readers = beside_readers
        self._gain = ThreadGain(threads.count)
        self._inbox: Inbox = SimpleQueue() if poll is None else poll.inbox
        self._numbers = count()
        self._waiting: deque[_Sent] = deque()
        # The morsels, finished or not, that the next ``take`` returns.
        self._back: list[Morsel] = []
        self._running_here = 0
        self._helpers: dict[Address, _Worker] = {}
        self._can_send = True
        for sender, holding in {} if poll is None else poll.answers.items():
            self._on_holding(sender, holding)

    @property
    def size(self) -> int:
        """The number of threads that work for this read, here and in all helpers."""
        return self._slots_here() + sum(helper.slots for helper in self._helpers.values())

    def _slots_here(self) -> int:
        """The number of local threads to use, reduced for each helping reader of this server."""
        near = sum(helper.slots for helper in self._helpers.values() if helper.is_near)
        threads = self._threads.count if self._is_asked or self._gain.pays() else 0
        return max(threads - near, self._beside_readers if near else 0)

    def put(self, morsel: Morsel) -> None:
        self._waiting.append(_Sent(morsel))
        self._assign()

    def take(self, timeout_seconds: float) -> list[Morsel]:
        """Wait up to the timeout for results, and return the morsels that are handed back."""
        with suppress(Empty):
            self._receive(self._inbox.get(timeout=0 if self._back else timeout_seconds))
            while True:
                self._receive(self._inbox.get_nowait())
        if self._poll is not None and (age := self._poll.repeat()) is not None:
            self._look_at_helpers(age)
        self._assign()
        back = self._back
        self._back = []
        return back

    def close(self) -> None:
        if self._poll is not None:
            self._poll.send(MorselMessage(self._poll.everyone, Release(self._poll.hold.read)))
        self._closed()
        # Break the reference cycle: morsels refer to their run, which refers to this queue.
        self._waiting = deque()
        self._back = []
        self._helpers = {}
        self._poll, self._inbox = None, SimpleQueue()

    # --- assigning morsels ----------------------------------------------------------

    def _assign(self) -> None:
        """Assign waiting morsels to the least loaded workers.

        A worker may get one morsel more than it has threads, so that it is not idle between
        morsels.
        """
        while self._waiting:
            local_slots = self._slots_here()
            # For each worker with room: its morsels per thread if it got one more, and its address.
            loads = [
                ((len(helper.morsels) + 1) / helper.slots, address)
                for address, helper in self._helpers.items()
                if 0 < helper.slots >= len(helper.morsels)
            ]
            if local_slots and self._running_here < local_slots + (
                local_slots == self._threads.count
            ):
                loads.append(((self._running_here + 1) / local_slots, HERE))
            # Without any worker, the statement runs the morsel itself.
            if not self.size:
                self._back.append(self._waiting.popleft().morsel)
            elif not loads:
                return
            elif (address := min(loads)[1]) == HERE:
                self._run_here(self._waiting.popleft().morsel)
            else:
                self._send(address)

    def _run_here(self, morsel: Morsel) -> None:
        def done(seconds: float, elapsed: float) -> None:
            inbox.put((morsel, seconds, elapsed))

        inbox = self._inbox
        self._running_here += 1
        self._threads.submit(partial(_run, morsel), done)

    def _send(self, address: Address) -> None:
        """Send the first waiting morsel to a helper.

        If its task is too large or cannot be encoded, stop using helpers for this run.
        """
        assert self._poll is not None, "helpers have answered it"
        task = b""
        with suppress(GraphError, ValueError):
            task = self._waiting[0].morsel.task()
        if not 0 < len(task) <= TASK_BYTES_MAX:
            self._can_send = False
            for helper in self._helpers.values():
                helper.slots = 0
            return
        sent = self._waiting.popleft()
        number = next(self._numbers)
        sent.age_seconds = self._poll.age_seconds
        self._helpers[address].morsels[number] = sent
        self._poll.send(MorselMessage(address, RunMorsel(self._poll.hold.read, number, task)))

    # --- collecting results ----------------------------------------------------------

    def _receive(self, message: MorselMessage | tuple[Morsel, float, float]) -> None:
        # A local thread reports (morsel, processor seconds, elapsed seconds).
        if not isinstance(message, MorselMessage):
            self._running_here -= 1
            self._back.append(message[0])
            self._gain.add(*message[1:])
        elif isinstance(body := message.body, Holding):
            self._on_holding(message.sender, body)
        elif isinstance(body, MorselDone):
            helper = self._helpers.get(message.sender, _Worker())
            helper.unanswered_since = None
            if (sent := helper.morsels.pop(body.number, None)) is not None:
                sent.morsel.finish(_name(message.sender), body.outcome)
                self._back.append(sent.morsel)

    def _on_holding(self, sender: Address, holding: Holding) -> None:
        """Take a helper's answer, and reassign the morsels that it should have but has not."""
        helper = self._helpers.setdefault(sender, _Worker())
        helper.slots = (holding.slots or 0) * self._can_send
        helper.is_near = holding.hold.is_near
        helper.unanswered_since = None
        # Only morsels sent well before the answered ``Hold`` must have arrived by then.
        before = holding.hold.age_seconds - OVERTAKEN_SECONDS
        old = {number for number, sent in helper.morsels.items() if sent.age_seconds < before}
        self._lose(helper, old.difference(holding.running))

    def _look_at_helpers(self, age_seconds: float) -> None:
        """Reassign the morsels of helpers that no longer answer.

        ``age_seconds`` is the age of the read at which the latest ``Hold`` was sent.
        """
        for helper in self._helpers.values():
            if helper.unanswered_since is None:
                helper.unanswered_since = age_seconds
            elif age_seconds - helper.unanswered_since > SILENT_SECONDS:
                helper.slots = 0
                self._lose(helper, set(helper.morsels))

    def _lose(self, helper: _Worker, numbers: set[int]) -> None:
        """Take morsels from a helper, and queue them again or hand them back."""
        for sent in map(helper.morsels.pop, sorted(numbers, reverse=True)):
            sent.losses += 1
            if sent.losses < LOSSES_MAX:
                self._waiting.appendleft(sent)
            else:
                self._back.append(sent.morsel)


def _run(morsel: Morsel) -> None:
    morsel.run(f"thread {threading.get_native_id()}")


def _name(address: Address) -> str:
    return f"server {address.server}" + f" reader {address.reader}" * (address.reader != OWN)
