"""Stores in a server's directory which reset of a lost password the server has carried out.

``--auth_reset_password`` gives a user the password in a file. The flag outlives that reset: Ray
restarts a gateway with the same settings, and so do a rolling restart and a service manager.
Without this record, each of those would undo any later change of the password.

A reset is identified by the time at which its file was written, so the record has no secret. To
reset a password again, the operator writes the file again.
"""

from pathlib import Path

from rayft.actors.base.private_files import replace_file
from rayft.actors.database.storage.disk import sync_directory

_FILE = "password-reset"


def is_reset_done(server: Path, written_ns: int) -> bool:
    """Whether a server has already set the password of the file written at ``written_ns``."""
    try:
        return (server / _FILE).read_bytes() == b"%d" % written_ns
    except OSError:
        return False


def store_reset(server: Path, written_ns: int) -> None:
    """Durably record that a server has carried out a reset. Raises ``OSError``."""
    replace_file(server / _FILE, b"%d" % written_ns)
    sync_directory(server)
