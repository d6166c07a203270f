"""Watches whether Ray's head answers, for a host that may have to do without it.

Ray cannot create actors while its head is down. A restarting head is back within seconds, so a host
that must start an actor waits for it. The timeout counts from when the head fell silent, so a host
does not wait for a head that has been down for long.
"""

import threading
import time
from collections.abc import Callable

LOOK_SECONDS = 5.0
POLL_SECONDS = 0.5


class HeadWatch:
    """Probes Ray's head, and tracks how long it has not answered.

    Args:
        answers: probes the head once, which may take a second.
        stopped: when set, ends the probing and any wait.
        clock: a monotonic clock, in seconds.
    """

    def __init__(
        self,
        answers: Callable[[], bool],
        stopped: threading.Event,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._answers = answers
        self._stopped = stopped
        self._clock = clock
        self._silent_since: float | None = None

    def start(self) -> None:
        """Start probing periodically, in a thread that ends when ``stopped`` is set."""
        threading.Thread(target=self._keep_looking, name="head watch", daemon=True).start()

    def answers_within(self, seconds: float) -> bool:
        """Wait for the head to answer. Returns False once it has been silent for ``seconds``."""
        while not self._stopped.is_set():
            silence = self.look()
            if not silence:
                return True
            if silence > seconds:
                return False
            self._stopped.wait(POLL_SECONDS)
        return False

    def look(self) -> float:
        """Probe the head. Returns how many seconds it has been silent, or 0 if it answers."""
        asked_at = self._clock()
        if self._answers():
            self._silent_since = None
            return 0.0
        since = self._silent_since
        if since is None:
            since = self._silent_since = asked_at
        return max(self._clock() - since, 1e-9)  # never 0, which means that it answers

    def _keep_looking(self) -> None:
        while not self._stopped.wait(LOOK_SECONDS):
            self.look()
