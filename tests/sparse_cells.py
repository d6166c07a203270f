"""A pytest plugin under which tiny graphs have sparse cells, as large and irregular ones do.

``make stored`` runs the engine's tests with it.
"""

from __future__ import annotations

import pytest

from rayft.graph.storage.cells import labels, sparse_cells, sparse_chunks, tables


def prefer_sparse_cells(patch: pytest.MonkeyPatch, dense_cells_min: int = 5) -> None:
    """Let every name begin sparse, and let a few cells be folded, merged and made dense."""
    patch.setattr(labels, "_ALWAYS_DENSE", 0)
    patch.setattr(sparse_cells, "_FEW_IDS", 2)
    patch.setattr(sparse_chunks, "_EDITS_MIN", 4)
    patch.setattr(tables, "DENSE_CELLS_MIN", dense_cells_min)
    patch.setattr(tables, "_EXPECTED_NAMES", 1)
    patch.setattr(tables, "_FEW_CELLS", 1)
    patch.setattr(tables, "_FREE_CHUNKS", 0)
    patch.setattr(tables, "_THIN_CELLS", dense_cells_min // 2)


def pytest_configure() -> None:
    prefer_sparse_cells(pytest.MonkeyPatch(), 40)
