"""The databases that this process has opened, and who uses each of them.

A directory is open once, however many handles use it. It is closed with its last handle, or when
the program exits. A handle that is garbage-collected without ``close`` counts as closed, unless the
database serves a port, where others may use it.
"""

import os
import tempfile
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from rayft.actors.base.config import ConfigurationError
from rayft.actors.database.execution.memory_pool import MemoryPool
from rayft.actors.launch.in_process.database import (
    LOCKING,
    DatabaseHolder,
    InProcessDatabase,
    OpenMode,
)
from rayft.actors.platform.program_exit import after_exit_handlers
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY


class Registry:
    """The open databases of this process, by directory. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._databases: dict[Path, InProcessDatabase] = {}
        self._inherited: list[InProcessDatabase] = []

    def acquire(
        self,
        root: Path | None,
        settings: Mapping[str, Any],
        user: DatabaseHolder,
        access: OpenMode,
        idle_seconds: float = 0.0,
    ) -> InProcessDatabase:
        """Open a directory, or with None a temporary one, for as long as ``user`` lives.

        ``settings`` are the fields of ``QuerySettings`` that the user has asked for. Raises
        ``ServedElsewhere`` if the directory is to be shared, and another process serves it.
        """
        with self._lock:
            self._databases = {
                its_root: its_database
                for its_root, its_database in self._databases.items()
                if not its_database.closed.is_set()
            }
            existing = self._databases.get(root) if root else None
            # Share the open database if it fits. Otherwise close it, and open the directory again.
            if existing is not None:
                is_in_place = existing.is_in_place()
                if is_in_place and existing.has_settings(settings) and existing.access is access:
                    if existing.add_user(user):
                        return existing
                elif is_in_place and not existing.release_if_unused():
                    raise ConfigurationError(
                        "rayft.open",
                        "",
                        f"{root} is open in this process already, with other arguments"
                        + ("" if existing.access is access else f" ({existing.access.value})"),
                        "close its handles first, or give the same arguments",
                    )
                existing.close()
            path = root or Path(tempfile.mkdtemp(prefix="rayft-")).resolve()
            database = InProcessDatabase(
                path, settings, access, temporary=root is None, idle_seconds=idle_seconds
            )
            self._databases[path] = database
            database.add_user(user)
            database.open()
            return database

    def close_all(self) -> None:
        for database in list(self._databases.values()):
            database.close()

    def after_fork(self) -> None:
        """Forget the parent's databases. They stay referenced, so that none is finalized."""
        inherited = list(self._databases.values())
        self._databases = {}
        self._lock = threading.Lock()
        self._inherited += inherited
        for database in inherited:
            database.leave_to_parent()

    def memory_pools(self) -> list[MemoryPool]:
        databases = list(self._databases.values())
        servers = (one.server for one in databases if one.is_open)
        return [server.assembly.executor.memory for server in servers if server is not None]


REGISTRY = Registry()
after_exit_handlers(REGISTRY.close_all)
os.register_at_fork(
    before=LOCKING.acquire, after_in_parent=LOCKING.release, after_in_child=LOCKING.release
)
os.register_at_fork(after_in_child=REGISTRY.after_fork)
SPARE_MEMORY.has_room = lambda size: all(p.can_spare(size) for p in REGISTRY.memory_pools())
SPARE_MEMORY.may_fill_index = lambda: all(p.may_fill_index() for p in REGISTRY.memory_pools())
