"""Measures how late a sleeping thread wakes up, to detect an overloaded host.

A thread sleeps again and again, and reports its delays to a ``HostMeter``. Every thread of the
server, including the loop, suffers the same delays. They have two kinds of causes:

* The host does not run the process, because it is overloaded, throttled or suspended.
* The server's own work holds the GIL, and would do so on any other host, too.

Only the first kind is the host's fault. A thread that waits for the GIL wakes up at each switch
interval, which tells the two apart.
"""

import random
import resource
import sys
import threading
import time

from rayft.actors.base.clock import server_clock
from rayft.actors.database.health.meters import HostMeter

# The length of a sleep varies, or it might always end in the same phase of a host's throttling.
SLEEP_SECONDS = 0.04, 0.12
# A delay is the server's own if the process has used a processor for this fraction of it, or if
# this thread has run once in each such interval. Sleeping and being stopped cost a few switches.
WORKING_PART = 0.25
SWITCH_INTERVAL_SECONDS_MAX = 0.02
IDLE_SWITCHES_MAX = 4


def measure_wakeup_latency(meter: HostMeter, stopping: threading.Event) -> None:
    """Measure until ``stopping`` is set."""
    while not stopping.is_set():
        seconds = random.uniform(*SLEEP_SECONDS)  # noqa: S311  # no secret
        due = server_clock() + seconds
        used = time.process_time()
        switches = _switches()
        meter.sleeps_until(due * 1000)
        time.sleep(seconds)
        now = server_clock()
        # The context switches during this sleep, beyond those that any sleep costs.
        switches = _switches() - switches - IDLE_SWITCHES_MAX
        has_computed = time.process_time() - used >= WORKING_PART * (now - due + seconds)
        has_waited_for_lock = switches * SWITCH_INTERVAL_SECONDS_MAX >= now - due
        meter.woke(now * 1000, was_working=has_computed or has_waited_for_lock)


def _switches() -> int:
    """How often this thread has gone to sleep. Only Linux counts that for a single thread."""
    who = resource.RUSAGE_THREAD if sys.platform == "linux" else resource.RUSAGE_SELF
    return resource.getrusage(who).ru_nvcsw
