"""Lists, forgets or undoes interrupted imports, using their ``:RayftImport`` progress records."""

from dataclasses import dataclass, field
from typing import Final

from rayft.client.job_handle import JobHandle

_STEP: Final = 10_000  # the nodes or relationships that one statement deletes

_OTHERS: Final = """
MATCH (p:RayftImport) WHERE p.phase IN [0, 3] RETURN p.import, p.files, p.phase
"""
_MADE: Final = """
MATCH (p:RayftImport) WHERE p.first IS NOT NULL AND (p.phase = 1 OR p.merged)
RETURN p.phase, p.first, p.made, p.found + p.replaced
"""
_SCRIPTS: Final = "MATCH (p:RayftImport {phase: 3}) WHERE p.done > 0 RETURN p.files, p.done"
DELETE_NODES: Final = "UNWIND $ids AS i MATCH (n) WHERE id(n) = i DETACH DELETE n"
DELETE_RELATIONSHIPS: Final = "UNWIND $ids AS i MATCH ()-[r]->() WHERE id(r) = i DELETE r"
_DELETE: Final = {1: DELETE_NODES, 2: DELETE_RELATIONSHIPS}
_START: Final = "MATCH (p:RayftImport {import: $import, phase: 0}) RETURN id(p)"
_FIRST_IMPORTED: Final = """
MATCH (p:RayftImport {phase: $phase}) WHERE p.made > 0 AND (p.phase = 1 OR p.merged)
RETURN min(p.first)
"""
_FORGET: Final = "MATCH (p:RayftImport {import: $import}) DELETE p"
# A record of phase 4 is the position of a subscriber (``follow/position.py``), and stays.
_FORGET_ALL: Final = "MATCH (p:RayftImport) WHERE p.phase <> 4 DELETE p"
_FORGET_UNDONE: Final = "MATCH (p:RayftImport) WHERE p.phase < 3 OR p.done = 0 DELETE p"


@dataclass
class Undone:
    """The counts of the changes that ``undo_all`` has undone, and of those that it could not."""

    nodes: int = 0
    updated: int = 0  # the number of changes to existing entities, which are not undone
    # The number of committed statements of each script, which cannot be undone.
    scripts: dict[str, int] = field(default_factory=dict)


def unfinished(cluster: JobHandle) -> dict[str, str]:
    """Map the name of each interrupted import to a description of its files."""
    return {name: files for name, files, _ in cluster.run(_OTHERS, {})}


def id_at_start(cluster: JobHandle, name: str) -> int:
    """The node id of an import's first progress record. All imported nodes have higher ids."""
    return int(cluster.run(_START, {"import": name})[0][0])


def first_imported_id(cluster: JobHandle, *, of_nodes: bool = True) -> int:
    """The lowest id that an interrupted import has created, or 2**62 if there is none.

    A proposal ignores the entities from this id on, so that the resumed import gets the same
    mapping. The ids of relationships are recorded only if they may connect older nodes.
    """
    ((first,),) = cluster.run(_FIRST_IMPORTED, {"phase": 1 if of_nodes else 2})
    return 2**62 if first is None else int(first)


def forget(cluster: JobHandle, name: str) -> None:
    """Delete one import's records, so that the same files would be imported again."""
    cluster.run(_FORGET, {"import": name})


def forget_all(cluster: JobHandle) -> None:
    """Delete the records of all interrupted imports, and keep what they imported."""
    cluster.run(_FORGET_ALL, {})


def undo_all(cluster: JobHandle) -> Undone:
    """Delete the nodes and relationships that interrupted imports have created.

    A script's changes cannot be undone, so its record stays, and the script can still go on.
    """
    undone = Undone(scripts={files: done for files, done in cluster.run(_SCRIPTS, {})})  # noqa: C416
    for phase, first, made, updated in cluster.run(_MADE, {}):
        undone.nodes += made if phase == 1 else 0
        undone.updated += updated
        for start in range(first, first + made, _STEP):
            ids = list(range(start, min(start + _STEP, first + made)))
            cluster.run(_DELETE[phase], {"ids": ids})
    cluster.run(_FORGET_UNDONE, {})
    return undone
