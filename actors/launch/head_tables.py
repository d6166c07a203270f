"""Decides whether Ray's head may restart with the tables that it has stored on disk.

Ray's head keeps the cluster's nodes and actors in tables. With them, a restarted head gets its
hosts back. But it also tells each host to end the actors that the tables lack, which would kill
running servers if the tables came from a restored disk. So a record beside the tables lists the
actors that the head has known. Empty tables do no harm, because a head without tables knows no
host.
"""

import shutil
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from rayft.actors.database.hosts.hint_files import read_hints, write_hints


@dataclass(frozen=True, slots=True)
class HeadTables:
    """The directory in which this host's Ray head stores its tables of nodes and actors.

    ``settings`` stands for all that the nodes of a Ray cluster share: versions, token and TLS.
    """

    directory: Path
    settings: str

    @staticmethod
    def of(root: Path, server_id: int, settings: str, *, is_first: bool) -> HeadTables:
        """Find the tables in a durability directory, which several servers may share.

        Up to 0.9.0, only the first server of the coordination file had any, in ``ray``.
        """
        own = root / f"ray_{server_id}"
        inherits = is_first and (root / "ray").exists() and not own.exists()
        return HeadTables(root / "ray" if server_id == 1 or inherits else own, settings)

    @property
    def _record(self) -> Path:
        return self.directory / "rayft.json"

    @property
    def port(self) -> int:
        """The port at which the cluster's nodes expect its head; 0 if none is recorded."""
        return int(read_hints(self._record).get("port", 0))

    def may_resume(self, reports: Iterable[Mapping[str, Any]]) -> bool:
        """Whether the tables fit this host, and the running hosts that sent these reports."""
        record = read_hints(self._record)
        if record.get("settings", self.settings) != self.settings:
            return False
        return all(
            report.get("newest_actor") in record.get("actors", ())
            for report in reports
            if "cluster" in record and report.get("ray_cluster") == record["cluster"]
        )

    def record(self, cluster: str, port: int, actors: Iterable[str]) -> None:
        """Record the id of the running head's cluster, its port, and the names of its actors."""
        record = {
            "settings": self.settings,
            "cluster": cluster,
            "port": port,
            "actors": sorted(actors),
        }
        write_hints(self._record, record)

    def discard(self) -> None:
        """Delete the tables, which no head may be using."""
        shutil.rmtree(self.directory, ignore_errors=True)
