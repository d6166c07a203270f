"""Unpickles the functions that users have registered, including those stored by older releases.

A pickle names the modules of the classes that it uses, and some of Rayft's modules have moved
since. The unpickler here maps each former module to its present place.
"""

import io
import pickle
from typing import Any

# The former modules and packages that stored functions can name, and where their names are now.
# Each entry that fits is applied, in this order.
_MOVED = {
    "actors.backup_file": "rayft.actors.database.storage.backup_file",
    "actors.backup_transfer": "rayft.backup.files",
    "actors.config": "rayft",
    "actors.errors": "rayft.actors.base.errors",
    "actors.handle": "rayft",
    "actors.handle_result": "rayft",
    "actors.library": "rayft.actors.database.execution.engine_factory",
    "graph.errors": "rayft.graph.errors",
    "graph.number_vectors": "rayft.graph.values",
    "graph.values": "rayft.graph.values",
    "rayft.actors.backup.files": "rayft.backup.files",
    "rayft.actors.errors": "rayft.actors.base.errors",
    "rayft.actors.execution.engine_factory": "rayft.actors.database.execution.engine_factory",
    "rayft.actors.storage.backup_file": "rayft.actors.database.storage.backup_file",
    "rayft.actors.tools.data_frames": "rayft.frames",
    "rayft.actors.tools": "rayft",
    "rayft.client.branch": "rayft.handle.branch",
    "rayft.client.bulk.import_summary": "rayft.handle.bulk.import_summary",
    "rayft.client.connecting": "rayft.handle.connecting",
    "rayft.client.follow_methods": "rayft.handle.follow_methods",
    "rayft.client.handle": "rayft.handle.database",
}


class _Unpickler(pickle.Unpickler):
    """An unpickler that finds classes whose modules have moved."""

    def find_class(self, module: str, name: str) -> Any:
        for former, present in _MOVED.items():
            if f"{module}.".startswith(f"{former}."):
                module = present + module.removeprefix(former)
        return super().find_class(module, name)


def loads(data: bytes) -> Any:
    """Unpickle a function that any release has stored. It can run code, so it must be trusted."""
    return _Unpickler(io.BytesIO(data)).load()
