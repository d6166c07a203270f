"""Sends the registered functions of a backup to a cluster.

They are code, so a cluster takes them only over a connection that may register functions. It stores
them without loading them, and runs them only on servers that allow functions.

These are the user-defined functions that programs have registered for use in Cypher. A restore
calls ``SavedFunctions.check`` before it changes anything, and then ``restore``. A standby calls
``restore`` whenever the source's functions have changed.
"""

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING

from rayft.backup.files import BackupRefused
from rayft.backup.remote_directory import in_system, listed
from rayft.client.errors import QueryError
from rayft.graph.errors import ErrorText
from rayft.option_spelling import option

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle

_CALL = "CALL rayft.handle.restoreFunction($name, $registration, $replace, $dry_run)"
# Takes a handle, and gives one over which its cluster accepts functions, if there is one.
type Trusting = Callable[[BaseHandle], AbstractContextManager[BaseHandle]]


class SavedFunctions:
    """Restores a backup's registered functions into a cluster.

    With ``replace``, they overwrite functions of the same name.

    ``registrations`` maps each function's name to its serialized form.
    """

    def __init__(
        self,
        registrations: Mapping[str, bytes],
        db: BaseHandle,
        trusting: Trusting,
        *,
        replace: bool,
    ) -> None:
        self._registrations = registrations
        self._db = db
        self._trusting = trusting
        self._replace = replace
        self.restored: list[str] = []

    def check(self) -> None:
        """Raise ``BackupRefused`` if the cluster would refuse one of the functions."""
        for name in self._registrations:
            try:
                self._send(name, dry_run=True)
            except QueryError as error:
                raise BackupRefused(
                    f"the function {name} cannot be restored. "
                    f"{ErrorText.from_error(error).reason}. To go without functions, add "
                    f"{option('functions', False)}"
                ) from error

    def restore(self, *, dry_run: bool = False) -> None:
        """Store the functions. Passes on the handle's errors."""
        for name in self._registrations:
            self._send(name, dry_run=dry_run)
            self.restored.append(name)

    def remarks(self) -> list[str]:
        """What the user is told afterwards."""
        text = "restored these functions, which run only with --allow_user_functions"
        return [f"{text}: {listed(self.restored)}"] if self.restored else []

    def _send(self, name: str, *, dry_run: bool) -> None:
        values = {"name": name, "registration": self._registrations[name]}
        with self._trusting(self._db) as db:
            in_system(db, _CALL, **values, replace=self._replace, dry_run=dry_run)
