"""Reads the names that classes have in the pickles of released versions.

A pickle names each class by its module. This version writes today's names, which 0.11.0 reads, too.
Two kinds of pickles have others:

* Servers of 0.11.0 send the names of the first release (``BETWEEN_SERVERS``), such as
  ``actors.transport.Introduction``. Ray unpickles those and imports actors' classes by them, so the
  database's own processes call ``accept_released_names``.
* Registered functions are stored data, and may name a class where any release had it (``loads``).
"""

import io
import pickle
import sys
from importlib import import_module
from types import ModuleType
from typing import Any

# Maps the module name in pickles to {class name: the module that defines the class now}.
BETWEEN_SERVERS = {
    "actors.transport": {"Introduction": "rayft.actors.database.rpc.introduction"},
    "actors.rpc.bridge": {"RemoteActor": "rayft.actors.database.rpc.bridge"},
    # The actors that a command starts, and their arguments. The receiving host may have another
    # version installed.
    "actors.server_actor": {"ServerActor": "rayft.actors.database.server.server_actor"},
    "actors.gateway_actor": {"GatewayActor": "rayft.actors.database.gateway.gateway_actor"},
    "actors.assembly": {"ServerSettings": "rayft.actors.database.server.server_settings"},
    "actors.query_settings": {"QuerySettings": "rayft.actors.database.execution.query_settings"},
    "actors.bolt_settings": {"BoltSettings": "rayft.actors.database.gateway.bolt_settings"},
    "actors.authentication_settings": {
        "AuthenticationSettings": "rayft.actors.database.auth.authentication_settings"
    },
}
# The modules of releases up to 0.3.0 that stored functions can name, and where their names are now.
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
}
# The packages of the tools up to 0.12.0.
_MOVED_PACKAGES = {"rayft.actors.tools.data_frames": "rayft.frames", "rayft.actors.tools": "rayft"}


class _Alias(ModuleType):
    """A synthetic module with an old name, which imports each class from its current module."""

    def __init__(self, name: str) -> None:
        super().__init__(name, "Names in pickles of Rayft 0.11.0.")
        self.__path__ = []

    def __getattr__(self, name: str) -> Any:
        module = BETWEEN_SERVERS.get(self.__name__, {}).get(name)
        if module is None:
            raise AttributeError(
                f"module {self.__name__!r} has no attribute {name!r}: Rayft's servers reserve "
                "this module name. If you meant a module of your own, rename it"
            )
        return getattr(import_module(module), name)


def accept_released_names() -> None:
    """Let this process unpickle what servers of 0.11.0 send. Never call it in a user's program.

    The top-level name ``actors`` is taken from now on, because ``pickle`` imports it on the way to
    any module below it, and would otherwise run a file of the user's.
    """
    for name in ("actors", *BETWEEN_SERVERS):
        sys.modules[name] = _Alias(name)


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        for former, package in _MOVED_PACKAGES.items():
            if f"{module}.".startswith(f"{former}."):
                module = package + module.removeprefix(former)
                break
        return super().find_class(_MOVED.get(module, module), name)


def loads(data: bytes) -> Any:
    """Unpickle a function that any release has stored. It can run code, so it must be trusted."""
    return _Unpickler(io.BytesIO(data)).load()
