"""Rayft, a highly available property-graph database on Ray.

``rayft.connect(...)`` returns a handle to a cluster, and ``rayft.open(...)`` one to a database in
this process.

The public names are loaded at their first use. Servers and commands import this package, too, on
their way to ``rayft.actors``, and would otherwise load the whole client at each start.
"""

# ruff: noqa: F403, F405  # type checkers take the names from ``public_names``

from typing import TYPE_CHECKING

from rayft._lazy_modules import import_lazily as _import_lazily

if TYPE_CHECKING:
    from rayft.handle.public_names import *
    from rayft.handle.public_names import open as open

    __version__: str

# ``open`` is public, too. It is left out so that ``from rayft import *`` does not hide Python's.
__all__ = [
    "Branch",
    "ChangeProgress",
    "Changes",
    "ConfigurationError",
    "Database",
    "DirectoryRefused",
    "EmbeddedReplica",
    "FileImportSummary",
    "FollowStatus",
    "Follower",
    "FrameError",
    "ImportSummary",
    "MergeConflictError",
    "MissingPackageError",
    "Node",
    "NotReachable",
    "ParameterError",
    "Path",
    "QueryError",
    "RayftError",
    "Record",
    "RefreshSummary",
    "Relationship",
    "ReplicaStatus",
    "Result",
    "ResultError",
    "Review",
    "Sampler",
    "Schema",
    "Subgraph",
    "Transaction",
    "WriteSummary",
    "connect",
]


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__, "__version__", "open"})


if not TYPE_CHECKING:  # a type checker would accept any name

    def __getattr__(name: str) -> object:
        if name == "__version__":
            from rayft.actors.base.formats import installed_version

            return installed_version()
        if name not in __all__ and name != "open":
            raise AttributeError(f"module 'rayft' has no attribute {name!r}")
        _import_lazily("rayft.actors.platform.program_exit").import_executors()
        public_names = _import_lazily("rayft.handle.public_names")
        globals().update({public: getattr(public_names, public) for public in public_names.__all__})
        return globals()[name]
