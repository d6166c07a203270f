"""Gives the public classes and functions the module name ``rayft``, from which users import them.

``help(rayft)``, tracebacks and pickles then refer to ``rayft.Database``, wherever the class is
defined. These names are stable across releases. ``pickled_names.py`` covers the classes that only
servers exchange.
"""

from __future__ import annotations

from rayft.actors.base.config import ConfigurationError
from rayft.actors.base.errors import DirectoryRefused, RayftError
from rayft.client.bulk.write_summary import WriteSummary
from rayft.client.cdc import ChangeProgress, Changes
from rayft.client.errors import MergeConflictError, NotReachable, QueryError, ResultError
from rayft.client.handle_result import Record, Result
from rayft.client.parameters import ParameterError
from rayft.client.schema import Schema
from rayft.client.transaction import Transaction
from rayft.frames.extras import MissingPackageError
from rayft.frames.frame import FrameError
from rayft.frames.subgraphs import Subgraph
from rayft.graph.values import Node, Path, Relationship
from rayft.handle.branch import Review
from rayft.handle.bulk.import_summary import FileImportSummary, ImportSummary
from rayft.handle.connecting import connect, open
from rayft.handle.database import Branch, Database, EmbeddedReplica, Sampler
from rayft.handle.embedded_replica import ReplicaStatus
from rayft.handle.follow_methods import Follower
from rayft.transfer.follow.status import FollowStatus
from rayft.transfer.refresh.summary import RefreshSummary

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
    "open",
]

for _name in __all__:
    globals()[_name].__module__ = "rayft"
# ``help()`` shows the base classes, too.
for _base in Database.__bases__ + Branch.__bases__ + EmbeddedReplica.__bases__ + Sampler.__bases__:
    _base.__module__ = "rayft"
