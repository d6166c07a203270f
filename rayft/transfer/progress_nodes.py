"""Keeps the progress of a load in ``:RayftImport`` nodes, in the form of release 0.13.0.

``progress.py`` uses this for the loads that 0.13.0 has left unfinished, and for those that begin
while the database refuses records, as during a rolling upgrade. A load has one node for itself, and
an import of rows has one more for each batch. The property ``phase`` tells them apart.
"""

from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from rayft.graph.storage.sources import NODES, RELATIONSHIPS, BatchNote, LoadKind, LoadRecord

# The phase of a load's own node. Batches have ``NODES`` or ``RELATIONSHIPS``, and 4 marks the
# position of a subscriber (``follow/position.py``).
_PHASES: Final[dict[LoadKind, int]] = {"rows": 0, "script": 3, "task": 5}
# The property of a batch's node for each field of its ``BatchNote``.
_NOTE_KEYS: Final = {
    "phase": "phase",
    "first_row": "place",
    "row_count": "count",
    "created": "made",
    "first_id": "first",
    "found": "found",
    "replaced": "replaced",
    "touches_older": "merged",
    "refusal": "reason",
}
# What the clauses of ``advancing`` add to the statistics of their statement.
ADVANCE_STATISTICS: Final = {"properties-set": 2}

READ: Final = """
MATCH (p:RayftImport) WHERE p.phase <> 4 AND p.import = coalesce($name, p.import)
RETURN properties(p) ORDER BY p.phase, p.place
"""
FORGET: Final = "MATCH (p:RayftImport) WHERE p.phase <> 4 AND p.import IN $names DELETE p"
_MERGE: Final = """
MERGE (rayft:RayftImport {import: $rayft_load, phase: $rayft_phase})
ON CREATE SET rayft.token = $rayft_token, rayft.files = $rayft_files, rayft.done = 0
"""
_ADVANCE: Final = f"""{_MERGE} WITH rayft WHERE rayft.done < $rayft_done
SET rayft.done = $rayft_done, rayft.digest = $rayft_digest
"""
_NOTE: Final = "CREATE (rayft:RayftImport) SET rayft = $rayft_note, rayft.first = first"


class Clauses(NamedTuple):
    """A Cypher statement or a part of one, with the parameters that it uses."""

    text: str
    parameters: dict[str, Any]


def beginning(name: str, record: LoadRecord) -> Clauses:
    """The statement that creates a load's node unless it exists, and returns its token."""
    return Clauses(f"{_MERGE} RETURN rayft.token", _parameters(name, record))


def advancing(name: str, record: LoadRecord) -> Clauses:
    """The clauses for ``Progress.advancing``."""
    return Clauses(_ADVANCE, _parameters(name, record))


def noting(name: str, note: BatchNote) -> Clauses:
    """The clauses for ``Progress.noting``."""
    properties = {key: getattr(note, field) for field, key in _NOTE_KEYS.items()}
    return Clauses(_NOTE, {"rayft_note": {"import": name, **properties}})


def _parameters(name: str, record: LoadRecord) -> dict[str, Any]:
    return {
        "rayft_load": name,
        "rayft_phase": _PHASES[record.kind],
        "rayft_token": record.token,
        "rayft_files": record.files,
        "rayft_done": record.done,
        "rayft_digest": record.digest,
    }


def records_of(rows: Iterable[Any]) -> dict[str, LoadRecord]:
    """Convert the rows of ``READ`` to a record for each load."""
    nodes = [properties for (properties,) in rows]
    batches: dict[str, list[BatchNote]] = {}
    for node in nodes:
        if node["phase"] in (NODES, RELATIONSHIPS) and {"place", "count"} <= node.keys():
            fields = {field: node[key] for field, key in _NOTE_KEYS.items() if key in node}
            batches.setdefault(node["import"], []).append(BatchNote(**fields))
    return {
        node["import"]: LoadRecord(
            kind,
            node.get("token", ""),
            node.get("files", ""),
            done=node.get("done", 0),
            digest=node.get("digest", ""),
            batches=tuple(batches.get(node["import"], ())),
        )
        for node in nodes
        for kind, phase in _PHASES.items()
        if node["phase"] == phase
    }
