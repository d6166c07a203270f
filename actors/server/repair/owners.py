"""Which databases the graphs and blocks of a checkpoint belong to."""

from __future__ import annotations

from collections.abc import Set
from functools import cache

from rayft.actors.past.past import database_of
from rayft.actors.past.shelf import FIRST_NUMBER
from rayft.actors.storage.checkpoint import Checkpoint
from rayft.actors.storage.uploaded_blocks import UPLOAD
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.stored.blocks import Directory

__all__ = ["owner_of", "owners_of"]


def owner_of(graph: int) -> int:
    """The number of the database whose graph, base or past state has this number, or ``UPLOAD``."""
    if graph <= FIRST_NUMBER:
        return database_of(graph)
    return graph if graph == UPLOAD else max(graph, ~graph)


def owners_of(names: Set[bytes], checkpoint: Checkpoint) -> set[int]:
    """The numbers of the databases that use one of the blocks. This reads all directories."""

    @cache
    def leads_to_one(name: bytes) -> bool:
        try:
            directory = Directory(checkpoint, name)
        except CorruptionError:
            return True
        return not names.isdisjoint(directory.leaves) or any(
            map(leads_to_one, directory.directories)
        )

    pages = checkpoint.catalog.graph_pages.values()
    return {owner_of(n) for page in pages for n, top in page.tops.items() if leads_to_one(top)}
