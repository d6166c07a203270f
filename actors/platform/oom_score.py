"""Sets a process's rank for Linux's out-of-memory killer (proc(5), ``oom_score_adj``).

Ray gives each of its workers the value 1000: end this before anything else. That suits a task that
can be retried, but not a database. So servers and gateways restore the value of the command that
started them: 0, or what the operator chose (``OOMScoreAdjust`` of systemd, ``choom``).

This works for any user. A process may lower its value as far as the last one that a privileged
process has set for it. Only going below that needs CAP_SYS_RESOURCE.
"""

import os
from contextlib import suppress
from pathlib import Path

from rayft.actors.base.logs import log

_PROC = Path("/proc")


def take_oom_score_of_parent() -> None:
    """Give this Ray worker the OOM score of the Ray node that started it.

    On systems without such a score (macOS), nothing happens.
    """
    try:
        wanted = (_PROC / str(os.getppid()) / "oom_score_adj").read_text()
        (_PROC / "self" / "oom_score_adj").write_text(wanted)
    except FileNotFoundError:
        return
    except OSError as error:
        log.warning(
            "this process is ended before others when memory runs out", reason=error.strerror
        )


def be_killed_first() -> None:
    """Give this process the highest OOM score, where the system allows it."""
    with suppress(OSError):
        (_PROC / "self" / "oom_score_adj").write_text("1000")
