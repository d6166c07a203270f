"""One object of each kind that servers and programs exchange as Python objects, through Ray.

To record what a release writes, run this file with its package installed::

    python tests/project/released/samples.py > tests/project/released/COMMIT/pickles.json
"""

import base64
import json
from typing import Any

import cloudpickle
import numpy as np

import rayft
from rayft.actors.base.config import ConfigurationError
from rayft.actors.base.errors import NoLeader
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.execution.engine_factory import GraphReader
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.gateway.bolt_settings import BoltSettings
from rayft.actors.database.rpc.bridge import RemoteActor
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.server.server_settings import ServerSettings
from rayft.actors.database.storage.backup_file import BackupHead
from rayft.backup.files import BackupRefused
from rayft.graph.algorithms.catalogue import Job
from rayft.graph.algorithms.projection import Graph
from rayft.graph.errors import LimitError
from rayft.graph.values import NumberVector


def samples() -> dict[str, Any]:
    """Each field has a value of its own, so that one read in another's place is seen."""
    queries = QuerySettings(11.0, 12, True, "/import", 13.0)
    authentication = AuthenticationSettings(True, ("ada", "hashed"))
    bolt = BoltSettings(
        "db.example",
        7,
        "/cert",
        "/key",
        False,
        2,
        100,
        10,
        60.0,
        ("https://app.example",),
        authentication,
    )
    node = rayft.Node(1, ("Person",), {"name": "Ada"})
    other = rayft.Node(2, (), {})
    knows = rayft.Relationship(3, "KNOWS", 1, 2, {"since": 1833})
    path = Graph(np.arange(3), np.array([0, 1], np.int32), np.array([1, 2], np.int32))
    options = {"direction": "BOTH", "normalized": False, "sample": None}
    return {
        "RemoteActor": Introduction(
            "server",
            3,
            4,
            RemoteActor("tcp:10.0.0.3:17003", 5),
            format=1,
            open=False,
            exact_reads=True,
            endpoints=("tcp:10.0.0.3:17003",),
            secret=b"secret",
            witness=True,
        ),
        "task": Job("betweenness", path, options, frozenset({"score"})),
        "Introduction": Introduction(
            "gateway",
            2,
            7,
            None,
            "10.0.0.2:7687",
            8,
            "fedcba9876543210",
            "0123456789abcdef",
            ((3, "aa"),),
            2,
            "0.1.0",
            1,
            True,
        ),
        "ServerSettings": ServerSettings(
            1, (1, 2, 3), "/data", 4, 5, 6, 7, 8, 9, "10.0.0.1:7001", 10, 14.0, queries, 2
        ),
        "BoltSettings": bolt,
        "Job": Job("pageRank", None, {"damping": 0.85}, frozenset({"score"})),  # type: ignore[arg-type]
        "Record": rayft.Record({"a": 0, "b": 1}, [1, "two"]),
        "BackupHead": BackupHead("0123", 1, 2, "ab", 3, 4, "2026-01-01T00:00:00Z", 5),
        "values": [node, knows, rayft.Path((node, other), (knows,)), NumberVector(0, b"\x01\x02")],
        "errors": [
            NoLeader("no leader"),
            LimitError("too much", code="Neo.X"),
            BackupRefused("bad"),
            ConfigurationError("file", "entry", "message", "remedy"),
        ],
        # What a registered function refers to is in the replicated state, and outlives upgrades.
        "classes": (
            rayft.Database,
            rayft.Node,
            rayft.Path,
            rayft.QueryError,
            rayft.Record,
            rayft.Relationship,
            rayft.Result,
            rayft.RayftError,
            rayft.Transaction,
            rayft.ConfigurationError,
            rayft.connect,
            GraphReader,
            NumberVector,
        ),
    }


if __name__ == "__main__":
    pickles = {name: cloudpickle.dumps(sample) for name, sample in samples().items()}
    print(json.dumps({k: base64.b85encode(v).decode() for k, v in pickles.items()}, indent=1))
