"""Sends the registered functions of a backup to a cluster.

They are code, so a cluster takes them only over a connection that may register functions. It stores
them without loading them, and runs them only on servers that allow functions.
"""

from collections.abc import Mapping

from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.backup.files import BackupRefused
from rayft.backup.remote_directory import Run, listed
from rayft.graph.errors import ErrorText

_CALL = "CALL rayft.handle.restoreFunction($name, $registration, $replace, $dry_run)"


class SavedFunctions:
    """Restores functions. With ``replace``, they may take the place of others of the same name."""

    def __init__(self, registrations: Mapping[str, bytes], run: Run, *, replace: bool) -> None:
        self._registrations = registrations
        self._run = run
        self._replace = replace
        self.restored: list[str] = []

    def check(self) -> None:
        """Raise ``BackupRefused`` if the cluster would refuse one of the functions."""
        for name in self._registrations:
            try:
                self._send(name, dry_run=True)
            except Exception as error:  # from the handle or the driver
                raise BackupRefused(
                    f"the function {name} cannot be restored. {ErrorText.from_error(error).reason}"
                    ". To go without functions, add --no_functions (in Python, functions=False)"
                ) from error

    def restore(self, *, dry_run: bool = False) -> None:
        """Store the functions. Passes on the errors of ``run``."""
        for name in self._registrations:
            self._send(name, dry_run=dry_run)
            self.restored.append(name)

    def remarks(self) -> list[str]:
        """What the user is told afterwards."""
        text = "restored these functions, which run only with --allow_user_functions"
        return [f"{text}: {listed(self.restored)}"] if self.restored else []

    def _send(self, name: str, *, dry_run: bool) -> None:
        values = {"name": name, "registration": self._registrations[name]}
        self._run(SYSTEM_DATABASE, _CALL, values | {"replace": self._replace, "dry_run": dry_run})
