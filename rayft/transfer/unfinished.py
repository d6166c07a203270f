"""Lists, forgets or undoes interrupted imports, using their progress (``progress.py``)."""

from dataclasses import dataclass, field
from typing import Final

from rayft.client.job_handle import JobHandle
from rayft.graph.storage.base.names import PART, ROWS
from rayft.graph.storage.sources import NODES, RELATIONSHIPS, BatchNote, LoadRecord
from rayft.transfer.progress import Progress, forget, unfinished_loads

_DELETED_PER_STATEMENT: Final = 10_000
DELETE_NODES: Final = "UNWIND $ids AS i MATCH (n) WHERE id(n) = i DETACH DELETE n"
DELETE_RELATIONSHIPS: Final = "UNWIND $ids AS i MATCH ()-[r]->() WHERE id(r) = i DELETE r"
# An undo keeps what another source has loaded, too, and the ends of that source's relationships.
_UNDO: Final = {
    NODES: f"""
        UNWIND $ids AS i MATCH (n) WHERE id(n) = i AND n.{ROWS} IS NULL AND NOT EXISTS {{
            (n)-[r]-() WHERE r.{ROWS} IS NOT NULL OR r.{PART} <> coalesce(n.{PART}, '')
        }}
        DETACH DELETE n
    """,
    RELATIONSHIPS: (
        f"UNWIND $ids AS i MATCH ()-[r]->() WHERE id(r) = i AND r.{ROWS} IS NULL DELETE r"
    ),
}
_COUNT_NODES: Final = "UNWIND $ids AS i MATCH (n) WHERE id(n) = i RETURN count(n)"
# Begins the name of the record that says that the undo of an import has begun.
_UNDO_MARK: Final = "undo "


@dataclass
class Undone:
    """The counts of the changes that ``undo_all`` has undone, and of those that it could not."""

    nodes: int = 0
    shared_nodes: int = 0  # those that stay, because another source has loaded data there since
    updated: int = 0  # the number of changes to existing entities, which are not undone
    # The number of committed statements of each script, which cannot be undone.
    scripts: dict[str, int] = field(default_factory=dict)


def _imports(cluster: JobHandle) -> list[Progress]:
    """The unfinished imports of rows and scripts. The tasks of Ray Data are no imports."""
    return [load for load in unfinished_loads(cluster).values() if load.record.kind != "task"]


def _batches_to_undo(imports: list[Progress]) -> list[BatchNote]:
    """The batches of nodes, and those whose relationships may connect older nodes."""
    notes = (note for load in imports for note in load.record.batches)
    return [note for note in notes if note.phase == NODES or note.touches_older]


def unfinished(cluster: JobHandle) -> dict[str, str]:
    """Map the name of each interrupted import to a description of its files."""
    return {load.name: load.record.files for load in _imports(cluster)}


def first_imported_id(cluster: JobHandle, *, of_nodes: bool = True) -> int:
    """The lowest id that an interrupted import has created, or 2**62 if there is none.

    A proposal ignores the entities from this id on, so that the resumed import gets the same
    mapping. Relationships count only if they may connect older nodes.
    """
    phase = NODES if of_nodes else RELATIONSHIPS
    notes = (note for note in _batches_to_undo(_imports(cluster)) if note.phase == phase)
    return min((note.first_id for note in notes if note.created), default=2**62)


def forget_all(cluster: JobHandle) -> None:
    """Delete the progress of all interrupted imports, and keep what they imported."""
    forget(cluster, _imports(cluster))


def undo_all(cluster: JobHandle) -> Undone:
    """Delete the nodes and relationships that interrupted imports have created.

    A script's changes cannot be undone, so its progress stays, and the script can still go on.
    """
    imports = _imports(cluster)
    scripts = {load.record.files: load.record.done for load in imports if load.record.done}
    undone = Undone(scripts=scripts)
    marks = [_mark_undo(cluster, load) for load in imports if load.record.batches]
    for note in _batches_to_undo(imports):
        undone.updated += note.found + note.replaced
        stop = note.first_id + note.created
        for start in range(note.first_id, stop, _DELETED_PER_STATEMENT):
            ids = list(range(start, min(start + _DELETED_PER_STATEMENT, stop)))
            cluster.run(_UNDO[note.phase], {"ids": ids})
            if note.phase == NODES:
                shared_count = cluster.run(_COUNT_NODES, {"ids": ids})[0][0]
                undone.shared_nodes += shared_count
                undone.nodes += len(ids) - shared_count
    forget(cluster, [load for load in (*imports, *marks) if not load.record.done])
    return undone


def _mark_undo(cluster: JobHandle, load: Progress) -> Progress:
    """Record a second unfinished import of the same files, so that ``load`` cannot be resumed.

    Otherwise, after an interrupted undo, it would skip the rows whose nodes are deleted.
    """
    record = LoadRecord("rows", cluster.token, load.record.files, load.record.source)
    return Progress.begin(cluster, _UNDO_MARK + load.name, record)
