"""The record by which servers and gateways are introduced to one another.

This module has few imports: the command that starts the actors does not need their code.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import Any

from rayft.actors.base import formats

__all__ = ["Introduction"]


@formats.appendable
@dataclass(frozen=True, slots=True)
class Introduction:
    """One incarnation of a server or gateway, and how to reach it."""

    kind: str  # "server" or "gateway"
    server_id: int  # the server it is, or belongs to
    incarnation: int
    handle: Any
    # Gateway: where Bolt clients reach it; server: where its Ray node listens. host:port
    address: str = ""
    key: int = 0  # gateway: identifies this incarnation in requests
    # Set only for servers; see ``envelope.py``.
    directory: str = ""
    cluster_id: str = ""
    peers: tuple[tuple[int, str], ...] = ()  # directories that it knows of others, by server id
    format: int = formats.OLDEST_PEER  # the newest that it reads (``formats.py``)
    version: str = ""  # Rayft's version, for display
    process: int = 0  # gateway: which of the processes that share its server's port
    open: bool = False  # gateway: every client is an administrator
    exact_reads: bool = False  # unused; it holds the place of later fields in pickles
    # Server: the endpoints at which it listens for channels (``connection.py``), and the secret
    # with which both ends of a channel authenticate.
    endpoints: tuple[str, ...] = ()
    secret: bytes = field(default=b"", repr=False)
    witness: bool = False  # server: it has no graph, and answers no queries
    # Its process id, and where processes of its host find a server's pulse (``pulse.py``).
    pid: int = 0
    pulse: str = ""
    group: int = 0  # server: the number of its Raft group

    @property
    def name(self) -> str:
        """The name shown to the operator."""
        return f"{self.kind} {self.server_id}" + (f" of group {self.group}" if self.group else "")

    @staticmethod
    def of(handle: Any, description: Mapping[str, Any]) -> Introduction:
        """Build an introduction from an actor's ``describe``, ignoring fields of newer versions."""
        known = {f.name for f in fields(Introduction)}
        return Introduction(handle=handle, **{k: v for k, v in description.items() if k in known})
