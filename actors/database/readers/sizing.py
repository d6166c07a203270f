"""Chooses how many reader and gateway processes a server runs.

The upper limits follow from the host's usable cores and its memory. Within them, ``Demand`` follows
the measured read load, and ``fleet.py`` starts or stops readers to match.
"""

import os
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from math import ceil, inf
from pathlib import Path

from rayft.actors.platform.process_memory import cgroup_folders

# By this variable, the command passes ``--cores`` to all its processes.
CORES_VARIABLE = "RAYFT_HOST_CORES"
# If a server may have at least this many readers, one is kept ready for the first long read.
PLENTY = 4
# The weight of one sample in the moving average of the readers that reads would keep busy.
WEIGHT = 0.25
# This is subtracted from the moving average before it is rounded up, so that a single read seen in
# a single sample starts no reader.
SLACK = 0.3
# Another reader is wanted when small reads keep each reader busy for more than this part of the
# time.
BUSY_FRACTION = 0.6
# One gateway process is started per this many cores. The gateway accounts for about a third of the
# processor time of a typical small read, and for almost none of a long read's.
CORES_PER_GATEWAY = 4
# Gateway processes are limited because each one watches all others in the cluster.
GATEWAYS_MAX = 8
# The machine memory required per gateway process. Each process takes 50 MiB or more, which must
# come from the tenth of the memory that servers leave free.
BYTES_PER_GATEWAY = 2**30
# The idle timeout: how long a reader is kept after it was last needed.
KEPT_SECONDS = 300.0


def usable_cores(root: Path = Path("/")) -> int:
    """The number of cores that this process may use, by affinity, quotas and ``--cores``."""
    affinity = getattr(os, "sched_getaffinity", None)
    cores = len(affinity(0)) if affinity else os.cpu_count() or 1
    configured = os.environ.get(CORES_VARIABLE, "")
    return max(
        min([cores, int(configured) if configured.isdecimal() else cores, *_quotas(root)]), 1
    )


def _quotas(root: Path) -> Iterator[int]:
    """Yield the processor quota, in whole cores, of each of this process's cgroups with one."""
    for version, folder in cgroup_folders("cpu", root):
        names = ("cpu.max",) if version == 2 else ("cpu.cfs_quota_us", "cpu.cfs_period_us")
        with suppress(OSError, ValueError):  # both "max" and -1 mean no limit
            quota, period = map(int, " ".join((folder / n).read_text() for n in names).split())
            if quota > 0:
                yield quota // period


def gateways_wanted(cores: int, servers: int, readers: int | None = None) -> int:
    """The number of gateway processes per server, given the number of ``readers`` per server."""
    wanted = max(cores // servers // CORES_PER_GATEWAY, (readers or 0) // 2, 1)
    return min(wanted, GATEWAYS_MAX)


def gateways_afforded(machine_bytes: int, servers: int) -> int:
    """The maximum number of gateway processes per server if ``servers`` share ``machine_bytes``."""
    return max(machine_bytes // servers // BYTES_PER_GATEWAY - 1, 1)


def readers_max(cores: int, servers: int) -> int:
    """The maximum number of readers per server that leaves the gateways their cores."""
    gateways = gateways_wanted(cores, servers)
    return max((cores - 1) // servers - gateways, 0)


class Demand:
    """Computes the wanted number of readers from periodic samples of the read load."""

    def __init__(self) -> None:
        self._average = 0.0
        self._looked = -inf, 0.0  # the time and ``read_seconds`` of the last sample
        # (time, readers needed) for a sliding-window maximum, in descending order of readers.
        self._peaks: deque[tuple[float, int]] = deque()

    def wanted(self, running: int, read_seconds: float, most: int, now: float) -> int:
        """Add one sample, and return the number of readers wanted, up to ``most``.

        ``running`` counts the current long reads; ``read_seconds`` is the small ones' total time.
        """
        (then, before), self._looked = self._looked, (now, read_seconds)
        busy = (read_seconds - before) / max(now - then, 0.001) / BUSY_FRACTION
        self._average += WEIGHT * (running + busy - self._average)
        needed = ceil(self._average - SLACK)
        # Keep the highest need of the last KEPT_SECONDS. It is the first item of ``peaks``.
        peaks = self._peaks
        while peaks and peaks[-1][1] <= needed:
            peaks.pop()
        peaks.append((now, needed))
        while now - peaks[0][0] > KEPT_SECONDS:
            peaks.popleft()
        return min(max(peaks[0][1], int(most >= PLENTY)), most)
