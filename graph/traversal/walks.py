"""Stores many walks of equal length as matrices of ids, with one row for each walk.

Searches that enumerate paths extend a whole block of such walks by one step with a few NumPy calls.
"""

from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.traversal.limits import SearchBudget
from rayft.graph.values.vector import IntArray

Matrix = npt.NDArray[np.int64]

_BLOCK_ROWS_MAX = 8_192  # tuning only; tests vary it from 1 to 16
_WAITING_STEPS_MAX = 1 << 23  # tuning only; tests vary it from 1 to 256
_STEP_BYTES = 64


def block_rows(budget: SearchBudget, length: int) -> int:
    """The number of walks per block, so that one block of every length fits in memory at once."""
    steps = min(_WAITING_STEPS_MAX, budget.left_bytes // _STEP_BYTES)
    return max(min(_BLOCK_ROWS_MAX, steps // (length + 1) ** 2), 1)


@dataclass(slots=True)
class Walks:
    """Walks of equal length, one per row. Column 0 of ``nodes`` has their start nodes."""

    nodes: Matrix  # one column more than relationships
    relationships: Matrix

    def __len__(self) -> int:
        return len(self.nodes)

    @property
    def nbytes(self) -> int:
        return self.nodes.nbytes + self.relationships.nbytes

    def turned(self) -> Walks:
        """Return the same walks reversed."""
        return Walks(self.nodes[:, ::-1], self.relationships[:, ::-1])

    def take(self, rows: npt.NDArray[Any]) -> Walks:
        """Return the walks at ``rows``, which are positions or a mask."""
        return Walks(self.nodes[rows], self.relationships[rows])

    def slice(self, start: int, stop: int) -> Walks:
        return Walks(self.nodes[start:stop], self.relationships[start:stop])

    @staticmethod
    def of_length_zero(nodes: IntArray) -> Walks:
        """Make a walk of length zero at each of ``nodes``."""
        return Walks(nodes[:, None], np.zeros((len(nodes), 0), dtype=np.int64))

    def longer(self, rows: IntArray, relationships: IntArray, nodes: IntArray) -> Walks:
        """The walks at ``rows``, each extended by one step."""
        return Walks(
            np.concatenate((self.nodes[rows], nodes[:, None]), axis=1),
            np.concatenate((self.relationships[rows], relationships[:, None]), axis=1),
        )
