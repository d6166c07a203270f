"""The names of classes in the pickles of released versions.

A pickle names each class by its module, and the first releases had the top-level packages
``actors`` and ``graph``. These names now belong to the user.

* The database's own processes call ``use_released_names``. Ray pickles the arguments of actor calls
  and imports an actor's class by name, and a rolling upgrade has servers of two versions that call
  one another. So the classes that they exchange keep their original module names in pickles
  (``BETWEEN_SERVERS``), wherever they are defined now. A user's process never calls that function.
* All other old names are modules in ``rayft/former/``. ``loads`` reads stored functions with them,
  even if the user has a package of the same name.

``tests/project/released/`` holds pickles of released versions. A new class that is sent between
servers needs an entry here only when it moves to another module.
"""

from __future__ import annotations

import io
import pickle
import sys
from contextlib import suppress
from importlib import import_module
from types import ModuleType
from typing import Any

__all__ = ["BETWEEN_SERVERS", "loads", "use_released_names"]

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


class _Alias(ModuleType):
    """A synthetic module with an old name, which imports each class from its current module."""

    def __init__(self, name: str) -> None:
        super().__init__(name, "Names in pickles of earlier releases of Rayft.")
        self.__path__ = []

    def __getattr__(self, name: str) -> Any:
        module = BETWEEN_SERVERS.get(self.__name__, {}).get(name)
        if module is None:
            raise AttributeError(
                f"module {self.__name__!r} has no attribute {name!r}: Rayft's servers reserve "
                "this module name. If you meant a module of your own, rename it"
            )
        return getattr(import_module(module), name)


def use_released_names() -> None:
    """Make this process pickle and unpickle classes under the module names of old releases.

    Call it only in the database's own processes, never in a user's program.

    The top-level name ``actors`` is taken from now on, because ``pickle`` imports it on the way to
    any module below it, and would otherwise run a file of the user's.
    """
    if isinstance(sys.modules.get("actors.transport"), _Alias):
        return
    for name in ("actors", *BETWEEN_SERVERS):
        sys.modules[name] = _Alias(name)
    for name, classes in BETWEEN_SERVERS.items():
        for class_name in classes:
            getattr(sys.modules[name], class_name).__module__ = name


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        if module.startswith(("actors.", "graph.")):
            with suppress(ImportError, AttributeError):
                return super().find_class(f"rayft.former.{module}", name)
        return super().find_class(BETWEEN_SERVERS.get(module, {}).get(name, module), name)


def loads(data: bytes) -> Any:
    """Unpickle what any release has pickled. The data can run code, so it must be trusted."""
    return _Unpickler(io.BytesIO(data)).load()
