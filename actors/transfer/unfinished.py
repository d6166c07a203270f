"""Imports that were cut off: named, forgotten, or undone by what they noted in the graph."""

from __future__ import annotations

from typing import Final

from rayft.actors.transfer.cluster import Cluster

__all__ = ["forget", "forget_all", "undo_all", "unfinished"]

_STEP: Final = 10_000  # nodes that are deleted together

_OTHERS: Final = """
MATCH (p:RayftImport) WHERE p.phase IN [0, 3] RETURN p.import, p.files, p.phase
"""
_MADE: Final = """
MATCH (p:RayftImport {phase: 1}) WHERE p.first IS NOT NULL RETURN p.first, p.count
"""
_DELETE: Final = "UNWIND $ids AS i MATCH (n) WHERE id(n) = i DETACH DELETE n"
_FORGET: Final = "MATCH (p:RayftImport {import: $import}) DELETE p"
_FORGET_ALL: Final = "MATCH (p:RayftImport) DELETE p"


def unfinished(cluster: Cluster) -> dict[str, str]:
    """The files of each, by its name."""
    return {name: files for name, files, _ in cluster.run(_OTHERS, {})}


def forget(cluster: Cluster, name: str) -> None:
    """Remove the records of one. After that, the same files would be imported anew."""
    cluster.run(_FORGET, {"import": name})


def forget_all(cluster: Cluster) -> None:
    """Keep what they imported, and no record of it."""
    cluster.run(_FORGET_ALL, {})


def undo_all(cluster: Cluster) -> int:
    """Delete the nodes that they made, with all relationships; how many there were.

    What scripts did cannot be undone.
    """
    count = 0
    for first, made in cluster.run(_MADE, {}):
        count += made
        for start in range(first, first + made, _STEP):
            ids = list(range(start, min(start + _STEP, first + made)))
            cluster.run(_DELETE, {"ids": ids})
    forget_all(cluster)
    return count
