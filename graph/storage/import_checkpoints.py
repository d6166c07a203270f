"""Recognizes *import checkpoints*: nodes that say how far a load has come, and hold no data.

A subscriber keeps its position in PostgreSQL's log in a ``:RayftImport`` node, which programs read
with Cypher. Other loads keep their progress in the root (``sources.py``). They use ``:RayftImport``
nodes only during a rolling upgrade, and clients of 0.13.0 use those and ``:RayftWrite`` nodes.

Such nodes fire no triggers, and appear in no diff and no stream of changes. A node counts as a
checkpoint only if it has the label and the property keys of one, so that nobody can hide other data
in it.
"""

from collections.abc import Iterable
from typing import Final

from rayft.graph.storage.store import Root

# The keys of a subscriber's position, which programs read, and so may see change.
_POSITION_KEYS: Final = {"position", "history", "owns"}
# The required and the optional property keys of a checkpoint, by its labels.
CHECKPOINT_KEYS: Final[dict[tuple[str, ...], tuple[set[str], set[str]]]] = {
    ("RayftImport",): (
        {"import", "phase"},
        {"token", "files", "done", "digest"}
        | {"place", "first", "count", "made", "found", "replaced", "merged", "reason"}
        | _POSITION_KEYS,
    ),
    ("RayftWrite",): ({"write", "task"}, {"batches"}),
}
CHECKPOINT_LABELS: Final = tuple(label for (label,) in CHECKPOINT_KEYS)


def import_checkpoint_count(root: Root) -> int:
    """The number of a graph's nodes that have the label of a checkpoint."""
    return sum(map(root.label_count, CHECKPOINT_LABELS))


def is_bookkeeping(labels: Iterable[str], keys: Iterable[str]) -> bool:
    """Whether such a node is an import checkpoint other than a subscriber's position."""
    allowed = CHECKPOINT_KEYS.get(tuple(labels))
    # ``allowed`` is (required keys, optional keys). The keys of a position are not accepted.
    return allowed is not None and (allowed[0] | allowed[1] - _POSITION_KEYS).issuperset(keys)
