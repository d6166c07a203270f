"""Names by which servers of all versions know the classes of what they send one another.

Ray pickles the arguments of actor calls, and a pickle names each class by its module. Modules move
between versions, and a rolling upgrade has servers of two versions that talk to one another. So a
class that travels has one name for ever, whichever file it is in: it gives that name in its body
(``__module__ = "actors.transport"``), and ``NAMES`` says where the class is. The names are those of
the first release, which knows no others.

``tests/released/`` holds pickles of released versions. A new class that travels needs an entry here
only when it moves.
"""

from __future__ import annotations

import importlib
import io
import pickle
import sys
from types import ModuleType
from typing import Any

__all__ = ["NAMES", "loads"]

# Module in pickles -> class or function -> module that has it.
NAMES = {
    "actors.transport": {"Introduction": "rayft.actors.rpc.introduction"},
    # What a command tells the servers and gateways that it starts, maybe on hosts with another
    # version, or where another one was installed meanwhile.
    "actors.server_actor": {"ServerActor": "rayft.actors.server.server_actor"},
    "actors.gateway_actor": {"GatewayActor": "rayft.actors.gateway.gateway_actor"},
    "actors.assembly": {"ServerSettings": "rayft.actors.server.server_settings"},
    "actors.query_settings": {"QuerySettings": "rayft.actors.execution.query_settings"},
    "actors.bolt_settings": {"BoltSettings": "rayft.actors.gateway.bolt_settings"},
    "actors.authentication_settings": {
        "AuthenticationSettings": "rayft.actors.auth.authentication_settings"
    },
    # The task of a graph algorithm, which a process started later runs.
    "actors.algorithms": {"_run": "rayft.actors.execution.algorithms"},
    # What programs hand to their own Ray tasks, and what users' functions refer to.
    "actors.handle": {
        "Database": "rayft.actors.client.handle",
        "QueryError": "rayft.actors.client.errors",
        "Record": "rayft.actors.client.handle_result",
        "Result": "rayft.actors.client.handle_result",
        "Transaction": "rayft.actors.client.handle",
        "connect": "rayft.actors.client.handle",
    },
    "actors.handle_result": {
        "QueryError": "rayft.actors.client.errors",
        "Record": "rayft.actors.client.handle_result",
        "Result": "rayft.actors.client.handle_result",
    },
    "actors.backup_file": {"BackupHead": "rayft.actors.storage.backup_file"},
    "actors.backup_transfer": {"BackupRefused": "rayft.actors.backup.files"},
    "graph.number_vectors": {"NumberVector": "rayft.graph.values.number_vectors"},
    "graph.values": dict.fromkeys(
        ("Node", "NumberVector", "Path", "Relationship"), "rayft.graph.values"
    ),
    "actors.library": {"GraphReader": "rayft.actors.execution.engine_factory"},
}


class _Names(ModuleType):
    """A module that is in no file; it loads each class when it is asked for."""

    def __init__(self, name: str, places: dict[str, str]) -> None:
        super().__init__(name, "Names in pickles: see actors/pickled_names.py.")
        self._places = places

    def __getattr__(self, name: str) -> Any:
        if name not in self._places:
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}")
        return getattr(importlib.import_module(self._places[name]), name)


sys.modules.setdefault("actors", _Names("actors", {}))
for _name, _places in NAMES.items():
    if _name.startswith("actors."):
        sys.modules.setdefault(_name, _Names(_name, _places))


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        return super().find_class(NAMES.get(module, {}).get(name, module), name)


def loads(data: bytes) -> Any:
    """Unpickle what any release has pickled. The data can run code, so it must be trusted."""
    return _Unpickler(io.BytesIO(data)).load()
