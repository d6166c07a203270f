"""Lowers a server's rank for Linux's out-of-memory killer (proc(5), ``oom_score_adj``).

Ray gives each of its workers the value 1000: end this before anything else. That suits a task that
can be done again, and no database. So servers and gateways take the value back that the command had
which they come of: 0, or what the operator chose (``OOMScoreAdjust`` of systemd, ``choom``).

Every process may lower its own value again to the lowest that a privileged one has given it; for
less it needs a privilege (CAP_SYS_RESOURCE). So this works for any user.
"""

from __future__ import annotations

import os
from pathlib import Path

from rayft.actors.base.logs import log

__all__ = ["take_oom_score_of_parent"]


_PROC = Path("/proc")


def take_oom_score_of_parent() -> None:
    """In one of Ray's workers: be as likely a victim as Ray's node, which started it.

    Where there is nothing of the kind (macOS), nothing happens.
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
