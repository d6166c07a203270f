"""The names by which releases 0.1.0 and 0.2.0 know classes in pickles.

A pickle names each class by its module, and those releases had the top-level packages ``actors``
and ``graph``. These names now belong to the user, so there are three ways to the classes:

* The database's own processes call ``use_released_names``. Ray pickles the arguments of actor calls
  and imports an actor's class by name, and a rolling upgrade has servers of two versions that call
  one another. So what travels between them keeps its first name (``BETWEEN_SERVERS``), in whichever
  file it is. No process of a user calls that function.
* ``loads`` reads stored functions, and imports nothing under an old name.
* In any process that has imported ``rayft``, ``_LastResort`` answers for an old name that nothing
  else provides, so that ``pickle.load`` reads what a program saved with a release.

``tests/released/`` holds pickles of released versions. A new class that travels needs an entry here
only when it moves.
"""

from __future__ import annotations

import io
import os
import pickle
import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import FrameType, ModuleType
from typing import Any

__all__ = ["BETWEEN_SERVERS", "NAMES", "loads", "use_released_names"]

# Module in pickles -> class or function -> module that has it now.
BETWEEN_SERVERS = {
    "actors.transport": {"Introduction": "rayft.actors.database.rpc.introduction"},
    "actors.rpc.bridge": {"RemoteActor": "rayft.actors.database.rpc.bridge"},
    # What a command tells the servers and gateways that it starts, maybe on hosts with another
    # version, or where another one was installed meanwhile.
    "actors.server_actor": {"ServerActor": "rayft.actors.database.server.server_actor"},
    "actors.gateway_actor": {"GatewayActor": "rayft.actors.database.gateway.gateway_actor"},
    "actors.assembly": {"ServerSettings": "rayft.actors.database.server.server_settings"},
    "actors.query_settings": {"QuerySettings": "rayft.actors.database.execution.query_settings"},
    "actors.bolt_settings": {"BoltSettings": "rayft.actors.database.gateway.bolt_settings"},
    "actors.authentication_settings": {
        "AuthenticationSettings": "rayft.actors.database.auth.authentication_settings"
    },
}
# The same for all names, also those that are only read.
NAMES = BETWEEN_SERVERS | {
    # The task of a graph algorithm, which an old server gives to a worker that started later.
    "actors.algorithms": {"_run": "rayft.actors.launch.released_task"},
    "graph.algorithms.catalogue": {"Job": "rayft.graph.algorithms.catalogue"},
    "graph.algorithms.projection": {"Graph": "rayft.graph.algorithms.projection"},
    # What programs have saved, and what users' functions refer to.
    "actors.handle": dict.fromkeys(
        ("Database", "QueryError", "Record", "Result", "Transaction", "connect"), "rayft"
    ),
    "actors.handle_result": dict.fromkeys(("QueryError", "Record", "Result"), "rayft"),
    "actors.config": {"ConfigurationError": "rayft"},
    "actors.errors": {"NoLeader": "rayft.actors.base.errors", "RayftError": "rayft"},
    "actors.backup_file": {"BackupHead": "rayft.actors.database.storage.backup_file"},
    "actors.backup_transfer": {"BackupRefused": "rayft.actors.tools.backup.files"},
    "actors.library": {"GraphReader": "rayft.actors.database.execution.engine_factory"},
    "graph.errors": dict.fromkeys(("GraphError", "LimitError"), "rayft.graph.errors"),
    "graph.number_vectors": {"NumberVector": "rayft.graph.values"},
    "graph.values": dict.fromkeys(
        ("Node", "NumberVector", "Path", "Relationship"), "rayft.graph.values"
    ),
}
# The same for modules of release 0.3.0 that have moved.
MOVED = {
    "rayft.actors.errors": {"NoLeader": "rayft.actors.base.errors"},
    "rayft.actors.storage.backup_file": {"BackupHead": "rayft.actors.database.storage.backup_file"},
    "rayft.actors.backup.files": {"BackupRefused": "rayft.actors.tools.backup.files"},
    "rayft.actors.execution.engine_factory": {
        "GraphReader": "rayft.actors.database.execution.engine_factory"
    },
    "rayft.actors.execution.algorithms": {"_run": "rayft.actors.database.execution.algorithms"},
}
NAMES |= MOVED
_ROOT = os.path.realpath(__file__).rsplit(os.sep, 3)[0]


class _Alias(ModuleType):
    """A module or package that is in no file; it loads each class when it is asked for."""

    def __init__(self, name: str) -> None:
        super().__init__(name, "Names in pickles of earlier releases of Rayft.")
        self.__path__ = []

    def __getattr__(self, name: str) -> Any:
        module = NAMES.get(self.__name__, {}).get(name)
        if module is None:
            raise AttributeError(
                f"module {self.__name__!r} has no attribute {name!r}: in this process, Rayft uses "
                "that module name for classes of its earlier releases"
            )
        return getattr(import_module(module), name)


def use_released_names() -> None:
    """Make this process, which must be the database's own, read and write the released names.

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
        return super().find_class(NAMES.get(module, {}).get(name, module), name)


def loads(data: bytes) -> Any:
    """Unpickle what any release has pickled. The data can run code, so it must be trusted."""
    return _Unpickler(io.BytesIO(data)).load()


class _LastResort:
    """Finds the modules of ``NAMES`` after Python's own finders have failed.

    It provides a package only on the way to such a module: ``import graph`` still fails where the
    user has none. It adds nothing to a package of the user's.
    """

    def find_spec(self, name: str, _path: Any = None, _target: Any = None) -> ModuleSpec | None:
        package = name.partition(".")[0]
        if package not in ("actors", "graph") or _is_the_users(package):
            return None
        if name not in NAMES and not _on_the_way_to_a_name(name, sys._getframe(1)):
            return None
        return ModuleSpec(name, self, is_package=True)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        if spec.name in BETWEEN_SERVERS:  # only a worker of an old command asks for these
            use_released_names()
        return _Alias(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        """Do nothing, because an alias has no code."""


def _is_the_users(package: str) -> bool:
    """Whether an imported package has a file, and is not that folder of Rayft's own checkout."""
    file = getattr(sys.modules.get(package), "__file__", None)
    return file is not None and os.path.realpath(file) != os.path.join(
        _ROOT, package, "__init__.py"
    )


def _on_the_way_to_a_name(package: str, frame: FrameType | None) -> bool:
    """Whether Python imports a package as the parent of a module of ``NAMES``.

    A finder is not told that, but the frames of the import system hold the whole name.
    """
    while frame is not None and "importlib._bootstrap" in frame.f_code.co_filename:
        name = frame.f_locals.get("name")
        if name in NAMES and name.startswith(f"{package}."):
            return True
        frame = frame.f_back
    return False


sys.meta_path.append(_LastResort())
sys.modules.update({name: _Alias(name) for name in MOVED})
