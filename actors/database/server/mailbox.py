"""The mailbox: the one place through which all work reaches a server.

Sockets, Ray calls, an embedding program and the simulator all put their messages here. The mailbox
holds the events for the Raft core, and one task queue, called a *lane*, for each other component.
In each iteration, the server loop runs one step of every lane that has work (``Assembly.turn``).

Nothing here starts a thread or waits. One lock guards all fields. A thread that adds work wakes the
loop only if the loop would otherwise sleep for too long.
"""

import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Any

from rayft.actors.base import limits
from rayft.actors.base.clock import server_clock
from rayft.actors.base.confinement import LOG, LOOP, MACHINE, REQUESTS, confined_to
from rayft.actors.database.execution.runtime import Task
from rayft.actors.database.rpc.message_order import Receiver
from rayft.actors.database.rpc.peer_messages import AuxiliaryMessage, SendAuxiliary
from rayft.actors.database.server.event_loop import FromPeer
from rayft.actors.raft.messages import Applied, Tick, Unreachable

# A *step* runs the queued tasks of one lane, and starts no further task after this time. The other
# lanes then have their turn, and the replies to small statements are sent, so that the gateway and
# its clients work in parallel with the server.
STEP_SECONDS_MAX = 0.001
STEP_TASKS_MAX = 256
PUT_OFF_SECONDS = 0.5
# A due time that has always passed.
_NOW = -inf

# Called at the end of each step of a lane. Returns the seconds after which the lane needs another
# step even if it has no tasks, or 0 for none.
Finish = Callable[[], float]
# Runs one step of a reserved lane. Returns False if the calling thread no longer owns the loop.
RunStep = Callable[["Lane", Finish], bool]


class Lane:
    """A FIFO queue of tasks for one component of a server. One thread at a time runs them."""

    __slots__ = ("_mailbox", "_seconds_max", "_tasks", "due", "is_long", "is_taken", "name")

    def __init__(self, name: str, mailbox: Mailbox, seconds_max: float = STEP_SECONDS_MAX) -> None:
        self.name = name
        self._seconds_max = seconds_max
        self.due = inf  # when the next step is wanted
        self.is_long = False  # a queued task is long, so the step runs outside the loop's thread
        self.is_taken = False  # a step is in progress
        self._mailbox = mailbox
        self._tasks: deque[Task] = deque()

    def submit(self, task: Task, due: float = _NOW, *, is_long: bool = False) -> None:
        """Queue a task. Any thread may call this."""
        mailbox = self._mailbox
        with mailbox.lock:
            self._tasks.append(task)
            self.due = min(self.due, due)
            self.is_long |= is_long
            wakes = due < mailbox.sleeps_until and not self.is_taken
        if wakes:
            mailbox.wake()

    def submit_later(self, task: Task, *, is_long: bool = False) -> None:
        """Queue a task that may wait ``PUT_OFF_SECONDS``, or until an urgent one follows it."""
        self.submit(task, self._mailbox.clock() + PUT_OFF_SECONDS, is_long=is_long)

    def take(self) -> bool:
        """Reserve the lane for one call of ``run``, unless a step is under way."""
        with self._mailbox.lock:
            was_taken = self.is_taken
            self.is_taken = True
        return not was_taken

    def run(self, finish: Finish, count: int = STEP_TASKS_MAX) -> None:
        """Run one step: at most ``count`` tasks, and then ``finish``.

        If one of them raises, the lane stays reserved and never runs again.
        """
        mailbox = self._mailbox
        tasks = self._tasks
        clock = mailbox.clock
        end = clock() + self._seconds_max
        while tasks and count and clock() < end:
            tasks.popleft()()
            count -= 1
        with mailbox.lock:
            if tasks:
                self.due = _NOW
            else:
                self.due = inf
                self.is_long = False
        wait = finish()
        with mailbox.lock:
            self.is_taken = False
            if wait:
                self.due = min(self.due, clock() + wait)
            wakes = (_NOW if mailbox.events else self.due) < mailbox.sleeps_until
        if wakes:
            mailbox.wake()


class Mailbox:
    """The events and tasks that wait for the server loop. Any thread may add to them.

    ``wake`` ends the loop's sleep, and ``clock`` returns monotonic seconds.
    """

    def __init__(self, wake: Callable[[], None], clock: Callable[[], float] = server_clock) -> None:
        self.clock = clock
        self.lock = threading.Lock()
        self.requests = Lane(REQUESTS, self)
        self.machine = Lane(MACHINE, self)
        self.log = Lane(LOG, self, inf)  # all appends that wait share one sync
        self.statements = Lane("statements", self)
        self.lanes = self.requests, self.machine, self.log, self.statements
        self.events: list[Any] = []
        self.sleeps_until = _NOW  # ``_NOW`` while the loop is awake, or has been woken
        self.tick_at = _NOW  # the Raft core's next deadline; only the loop uses this field
        self._wake = wake
        self._peer_bytes = 0  # the total size of the peers' messages in ``events``
        # The newest applied index, and the last one that the Raft core was given.
        self._applied = self._applied_taken = 0
        # Only tasks of the ``requests`` lane use these fields.
        self._receivers: dict[int, Receiver] = {}
        self._messages: dict[int, list[bytes]] = {}

    # ----------------------------------------------------------------- the loop's side

    def fall_asleep(self) -> float:
        """Mark the loop as asleep, and return the seconds until it next has work."""
        with self.lock:
            until = _NOW if self.events else self.tick_at
            for lane in self.lanes:
                if lane.due < until and not lane.is_taken:
                    until = lane.due
            self.sleeps_until = until
        return max(until - self.clock(), 0.0)

    def record_awake(self) -> None:
        """Record that the loop is awake, so that new work need not wake it."""
        with self.lock:
            self.sleeps_until = _NOW

    def is_busy(self) -> bool:
        """Whether the loop is awake, or has left a step for which small requests wait."""
        return self.sleeps_until == _NOW or self.statements.is_taken or self.machine.is_taken

    def wake(self) -> None:
        """End the loop's sleep."""
        self.record_awake()
        self._wake()

    @confined_to(LOOP)
    def take_events(self) -> list[Any]:
        """Remove and return the Raft core's events. A new applied index comes first among them."""
        with self.lock:
            events = self.events
            self.events = []
            self._peer_bytes = 0
            if self._applied != self._applied_taken:
                self._applied_taken = self._applied
                events.insert(0, Applied(self._applied))
        return events

    # ----------------------------------------------------------------- for the Raft core

    def post(self, event: Any, *, wakes: bool = True) -> None:
        """Queue an event. Without ``wakes``, it may wait for the end of the caller's step."""
        with self.lock:
            self.events.append(event)
            wakes = wakes and self.sleeps_until > _NOW
        if wakes:
            self.wake()

    def send_auxiliary(self, peer: int, message: AuxiliaryMessage) -> None:
        """Have the loop send a message to another server."""
        self.post(SendAuxiliary(peer, message))

    def post_applied(self, index: int) -> None:
        """Report the applied index without waking the loop.

        The Raft core receives it with the next event, at the latest with a heartbeat.
        """
        with self.lock:
            self._applied = index

    def tick(self) -> None:
        """Queue a ``Tick`` with the current time for the Raft core."""
        self.post(Tick(int(self.clock() * 1000)))

    def unreachable(self, peer: int) -> None:
        """Tell the Raft core that a message to a peer could not be sent."""
        self.post(Unreachable(peer))

    def deliver(self, data: bytes) -> None:
        """Queue a message of another server, or drop it if the mailbox is full."""
        with self.lock:
            is_full = len(self.events) >= limits.INBOX_MESSAGES_MAX
            if is_full or self._peer_bytes >= limits.INBOX_BYTES_MAX:
                return
            self._peer_bytes += len(data)
        self.post(FromPeer(data))

    # ----------------------------------------------------------------- gateways

    def submit(self, gateway: int, data: bytes, stream: int, number: int) -> None:
        """Queue a gateway's numbered message from a channel or Ray (``message_order.py``)."""
        self.requests.submit(partial(self._queue_in_order, gateway, data, stream, number))

    def taken(self, gateway: int) -> int:
        """The sequence number up to which a gateway's messages have been accepted in order."""
        receiver = self._receivers.get(gateway)
        return receiver.taken if receiver is not None else 0

    @confined_to(REQUESTS)
    def _queue_in_order(self, gateway: int, data: bytes, stream: int, number: int) -> None:
        if (receiver := self._receivers.get(gateway)) is None:
            receiver = self._receivers[gateway] = Receiver()
        due = receiver.take(stream, number, data, self.clock())
        self._messages.setdefault(gateway, []).extend(due)

    @confined_to(REQUESTS)
    def take_messages(self) -> dict[int, list[bytes]]:
        """Remove and return each gateway's in-sequence messages."""
        messages = self._messages
        self._messages = {}
        return messages

    @confined_to(REQUESTS)
    def skip_missing(self) -> None:
        """Skip missing messages that have long blocked later ones."""
        for gateway, receiver in self._receivers.items():
            self._messages.setdefault(gateway, []).extend(receiver.sweep(self.clock()))

    @confined_to(REQUESTS)
    def forget(self, gateway: int) -> None:
        """Drop the messages of a gateway that has ended."""
        self._receivers.pop(gateway, None)
        self._messages.pop(gateway, None)
