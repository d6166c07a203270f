"""Stores in a server's directory that clients must log on.

The fact is not in the replicated state, because a gateway must know it before any server has
replayed its log, and also in a cluster without a leader.

The file is written only once somebody can log on. So if a start has turned logins on without naming
an administrator, a later start without the flag turns them off again.
"""

from pathlib import Path

from rayft.actors.database.storage.disk import sync_directory

_FILE = "logins-required"


def are_logins_required(server: Path) -> bool:
    """Whether the server with this directory has stored that logins are required."""
    return (server / _FILE).exists()


def store_required_logins(server: Path) -> None:
    """Durably record that a server requires logins. Raises ``OSError``."""
    if not are_logins_required(server):
        (server / _FILE).touch()
        sync_directory(server)
