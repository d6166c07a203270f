"""A thread that runs the operators of short reads, so that Ctrl-C cannot interrupt them.

The caller only puts a task into one ``SimpleQueue``, and waits at another. Both calls are atomic,
so an interrupt leaves nothing half done. An abandoned task ends at its own deadline.
"""

from collections.abc import Callable
from contextlib import suppress
from queue import Empty, SimpleQueue

from rayft.actors.base.logs import new_thread

_STOP_SECONDS_MAX = 10.0


class ReadThread:
    """A worker thread that runs one task at a time while the caller waits. Thread-safe."""

    def __init__(self) -> None:
        self._tasks: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        self._is_busy = False
        self._thread = new_thread("short-reads", self._serve)
        self._thread.start()

    @property
    def is_free(self) -> bool:
        """Whether a task would probably begin at once."""
        return not self._is_busy and self._tasks.empty()

    def call[Answer](self, task: Callable[[], Answer | None], seconds: float) -> Answer | None:
        """Return the task's result, or None if the task fails or takes longer than ``seconds``."""
        answers: SimpleQueue[Answer | None] = SimpleQueue()

        def run() -> None:
            answer = None
            self._is_busy = True
            with suppress(Exception):  # the caller repeats the read over Bolt, which reports errors
                answer = task()
            self._is_busy = False
            answers.put(answer)

        self._tasks.put(run)
        try:
            return answers.get(timeout=seconds)
        except Empty:
            return None

    def stop(self) -> None:
        """End the thread after its current task."""
        self._tasks.put(None)
        self._thread.join(_STOP_SECONDS_MAX)

    def _serve(self) -> None:
        for task in iter(self._tasks.get, None):
            task()
            del task  # an idle thread must not keep an old version of the graph alive
