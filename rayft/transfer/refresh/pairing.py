"""Decides which stored node or relationship a row changes, if the graph has no equal one.

A row changes the entity with its key, and a relationship must also have the same ends. Among
several candidates, such as parallel relationships without a key, the most similar ones are paired.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterator, Sequence
from typing import Final

import numpy as np

from rayft.graph.values.vector import IntArray, Vector
from rayft.transfer.entity_batches import id_text

# The most (row, candidate) pairs that are compared for one key. Beyond this, rows are paired in
# order.
_COMPARED_PAIRS_MAX: Final = 10_000


def identities(ends: Sequence[IntArray], key: Sequence[Vector]) -> list[Hashable]:
    """Each row's identity: its end node ids and its key, compared as text as in an import."""
    texts = [[None if v is None else id_text(v) for v in column.to_list()] for column in key]
    return list(zip(*(ids.tolist() for ids in ends), *texts, strict=True))


def paired(
    new: Sequence[Hashable], new_cells: IntArray, old: Sequence[Hashable], old_cells: IntArray
) -> IntArray:
    """Pair input rows with stored entities of the same identity.

    ``new`` and ``old`` hold the identities of the two sides, and ``new_cells`` and ``old_cells``
    the hashes of their values. Returns each input row's index into ``old``, or -1 if it has no
    partner.
    """
    rows: dict[Hashable, list[int]] = defaultdict(list)
    candidates: dict[Hashable, list[int]] = defaultdict(list)
    for number, identity in enumerate(old):
        candidates[identity].append(number)
    for number, identity in enumerate(new):
        if identity in candidates:
            rows[identity].append(number)
    found = np.full(len(new), -1, np.int64)
    for identity, some in rows.items():
        others = candidates[identity]
        if 1 < len(some) * len(others) <= _COMPARED_PAIRS_MAX:
            for row, other in _most_similar(new_cells[some], old_cells[others]):
                found[some[row]] = others[other]
        else:
            for row, other in zip(some, others, strict=False):
                found[row] = other
    return found


def _most_similar(new: IntArray, old: IntArray) -> Iterator[tuple[int, int]]:
    equal_cells = (new[:, None] == old[None]).sum(axis=2)
    for _ in range(min(len(new), len(old))):
        row, other = divmod(int(equal_cells.argmax()), len(old))
        equal_cells[row] = equal_cells[:, other] = -1
        yield row, other
