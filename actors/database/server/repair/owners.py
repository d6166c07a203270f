"""Which databases the blocks of a checkpoint belong to."""

from __future__ import annotations

from collections.abc import Set
from functools import cache

from rayft.actors.database.execution.database import owner_of
from rayft.actors.database.storage.checkpoint import Checkpoint
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import Directory

__all__ = ["owners_of"]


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
