"""Watches one server or gateway that the supervisor has started, and detects its exit.

The supervisor keeps a long-running ``watch`` call open to each child. That call fails when the
child's process dies, but also when only the connection breaks, as during a long pause. The child
would then still hold the directory and the port that its replacement needs. So a child is replaced
only once its process is gone.
"""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import psutil
import ray
from ray.exceptions import ActorUnavailableError, GetTimeoutError, RayError

from rayft.actors.base import limits
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.launch.server_plan import ServerPlan

# The polling interval for an unreachable child. Most such children are about to exit.
LOOK_SECONDS = 0.1
# The number of polls after which an unreachable child is reported to the operator.
QUIET_LOOKS = 30
# The interval between two probes of a gateway's event loop.
PROBE_SECONDS = 3.0


def process_of(introduction: Introduction) -> psutil.Process | None:
    """The process of a local child; None if it is gone, or its release reports no process id."""
    with suppress(psutil.Error):
        return psutil.Process(introduction.pid) if introduction.pid else None
    return None


@dataclass(slots=True)
class Child:
    """A running server or gateway. ``process`` is None if it runs on another host."""

    plan: ServerPlan
    introduction: Introduction
    process: psutil.Process | None = None
    born_at: float = field(default_factory=time.monotonic)
    # A pending Ray call that ends when the child does; None while the child is unreachable.
    watch: Any = None
    restart: Any = None  # for a server: the call that returns when a restart is requested
    _probe: Any = None  # for a gateway: the pending liveness probe of its event loop
    _probed_at: float = 0.0
    missed_probes: int = 0

    @property
    def name(self) -> str:
        """The child's name in messages for the operator."""
        whole = self.introduction.name
        return f"process {self.plan.process} of {whole}" if self.plan.process else whole

    def begin_watch(self) -> None:
        """Start the Ray calls that return when the child exits, or asks for a restart."""
        handle = self.introduction.handle
        if self.introduction.kind == "server":
            self.restart = handle.restart_wanted.remote()
        self.watch = handle.watch.remote()

    def exit_reason(self, seconds: float) -> dict[str, str] | None:
        """Return the child's reason for stopping permanently; None if it runs or has crashed."""
        with suppress(RayError):
            exit_reason: dict[str, str] | None = self.watch and ray.get(self.watch, timeout=seconds)
            return exit_reason
        return None

    def is_found_again(self, stopping: threading.Event, report: Callable[[str], None]) -> bool:
        """After a failed watch, wait until the child answers (True) or its process is gone."""
        call = None
        poll_count = 0
        while not stopping.is_set() and self._may_be_alive():
            if (poll_count := poll_count + 1) == QUIET_LOOKS:
                report(f"{self.name} does not answer; it is started again when its process ends")
            try:
                call = call or self.introduction.handle.describe.remote()
                ray.get(call, timeout=LOOK_SECONDS)
                return True
            except GetTimeoutError:
                continue
            except ActorUnavailableError:
                call = None
            except RayError:  # Ray considers the actor dead, so no peer can connect to it any more
                if self.process is None:
                    break
                self.kill()
            stopping.wait(LOOK_SECONDS)
        return False

    def is_stalled(self, now: float) -> bool:
        """Probe a local gateway if a probe is due. Returns True if it hangs and should be killed.

        Missed probes are counted instead of seconds, because this process may have been paused
        together with the gateway.
        """
        if self.process is None or now - self._probed_at < PROBE_SECONDS:
            return False
        self._probed_at = now
        # The probe counts as missed, unless the last one turns out to have been answered.
        self.missed_probes += 1
        if self._probe is None or ray.wait([self._probe], timeout=0)[0]:
            with suppress(RayError):
                ended, self._probe = self._probe, self.introduction.handle.request_times.remote()
                if ended is None or ray.get(ended):
                    self.missed_probes = 0
        return self.missed_probes * PROBE_SECONDS >= limits.STALL_SECONDS_MAX

    def kill(self) -> None:
        """Kill the child's process if it is local.

        This works even if Ray's head is down or the process is paused.
        """
        with suppress(psutil.Error):
            if self.process is not None:
                self.process.kill()

    def _may_be_alive(self) -> bool:
        """Return False only if the child's process is local, and known to have ended."""
        process = self.process
        with suppress(psutil.Error):
            return not process or (
                process.is_running() and process.status() != psutil.STATUS_ZOMBIE
            )
        return False
