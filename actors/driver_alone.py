"""Imports the ``neo4j`` package without pandas and pyarrow: see ``without_tables.py``."""

from __future__ import annotations

import sys

from rayft.actors.without_tables import without_tables

__all__: list[str] = []

if "neo4j" not in sys.modules:
    with without_tables():
        import neo4j  # noqa: F401
