"""Compares the hosts of a cluster, and reports the differences that matter.

``host_probe.py`` collects the facts of a host; here two hosts are compared. A host with another
version of Ray or Python runs a Ray of its own, and only gets a warning. So does one with a wrong
clock: clocks decide nothing in Raft, but ``datetime()`` and the logs follow them.
"""

import json
import shlex
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from msgspec import ValidationError, convert

from rayft.actors.base.errors import RayftError
from rayft.cli.deployment import host_probe

# The tolerated clock skew. It exceeds network delays, and the skew of a host that uses a time
# server.
CLOCK_SECONDS_MAX = 2.0


@dataclass(frozen=True, slots=True)
class Problem:
    """One misconfiguration of a host that ``rayft check`` reports."""

    text: str
    fatal: bool = True  # a server must not be started there

    def __str__(self) -> str:
        return self.text if self.fatal else f"warning: {self.text}"


@dataclass(frozen=True, slots=True)
class HostFacts:
    """The facts about a host that ``host_probe.py`` has collected."""

    python: str
    ray: str
    rayft: str
    token: str  # a fingerprint of Ray's authentication token; "" if there is none
    addresses: tuple[str, ...]  # the queried addresses that belong to this host
    directories: dict[str, str]  # the name of each data directory -> its cluster id
    clock: float  # seconds by which the probed host's clock is ahead of ours
    clock_doubt: float = 0.0  # the uncertainty of ``clock``, in seconds
    unreachable: tuple[str, ...] = ()  # other hosts' ports that do not respond
    setup_python: str = ""  # the version of the queried Python command; "" if it does not run

    @staticmethod
    def ask(
        run: Callable[[str, str], str],
        addresses: Sequence[str] = (),
        directory: str = "",
        ports: Sequence[tuple[str, int]] = (),
        python: str = "",
    ) -> HostFacts:
        """Run the probe on another host through ``run``, and return its facts.

        Raises:
            RayftError: the host has no Python 3, or something else has answered.
        """
        asked = json.dumps(
            {"addresses": addresses, "directory": directory, "ports": ports, "python": python}
        )
        before = time.time()
        text = run(f"python3 - {shlex.quote(asked)}", Path(host_probe.__file__).read_text("utf-8"))
        after = time.time()
        try:
            found = json.loads(text.strip().splitlines()[-1])
            found["clock"] = found["time"] - (before + after) / 2
            found["clock_doubt"] = (after - before) / 2
            return convert(found, HostFacts)
        except ValueError, KeyError, TypeError, IndexError, ValidationError:
            raise RayftError(f"python3 does not run on the host: {text[-500:]}") from None

    @staticmethod
    def of_this_host() -> HostFacts:
        found = host_probe.facts({})
        kept = {k: found[k] for k in ("python", "ray", "rayft", "token")}
        return HostFacts(**kept, addresses=(), directories={}, clock=0.0)


def differences(here: HostFacts, there: HostFacts) -> list[Problem]:
    """List the differences that matter between another host and this one."""
    found = []
    if not there.ray or not there.rayft:
        missing = "Ray" if not there.ray else "rayft"
        found.append(Problem(f"{missing} is not installed there: see setup_commands"))
    elif there.ray != here.ray:
        found.append(
            Problem(f"it has Ray {there.ray}, and this host {here.ray}: {_ALIKE}", fatal=False)
        )
    if there.python and here.python and there.python != here.python:
        found.append(
            Problem(
                f"it has Python {there.python}, and this host {here.python}: {_ALIKE}", fatal=False
            )
        )
    if there.rayft and there.rayft != here.rayft:
        text = f"it has rayft {there.rayft}, and this host {here.rayft}"
        found.append(
            Problem(f"{text}: this is normal during an upgrade, but not for long", fatal=False)
        )
    if there.token != here.token:
        what = "has another token for Ray" if there.token else "has no token for Ray"
        found.append(
            Problem(f"it {what}: copy ~/.ray/auth_token from the first server's host", fatal=True)
        )
    apart = abs(there.clock) - there.clock_doubt
    if apart > CLOCK_SECONDS_MAX:
        way = "ahead of" if there.clock > 0 else "behind"
        text = (
            f"its clock is {_duration(abs(there.clock))} {way} this host's: synchronize both with "
            "a time"
        )
        found.append(Problem(f"{text} server (NTP), since datetime() depends on them", fatal=False))
    return found


_ALIKE = "its server works, but outside the common Ray cluster until the versions are equal"


def _duration(seconds: float) -> str:
    for unit, size in (("days", 86_400), ("hours", 3_600), ("minutes", 60)):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return f"{seconds:.0f} seconds"
