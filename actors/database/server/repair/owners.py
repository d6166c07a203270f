"""Finds the databases to which some blocks of a checkpoint belong.

A repair needs this to know which databases a damaged block affects.
"""

from collections.abc import Set
from functools import cache

from rayft.actors.database.execution.database import owner_of
from rayft.actors.database.storage.checkpoint import Checkpoint
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import DirectoryReader
from rayft.graph.storage.stored.roots import searches_of


def owners_of(names: Set[bytes], checkpoint: Checkpoint) -> set[int]:
    """The numbers of the databases that use any of the blocks ``names``.

    This reads all directory blocks of the checkpoint.

    The blocks of a search index have no owner, because the next checkpoint replaces them.
    """

    @cache
    def leads_to_one(name: bytes, *, is_top: bool = False) -> bool:
        """Whether the tree below a directory block has one of ``names``, or cannot be read."""
        try:
            directory = DirectoryReader(checkpoint, name)
            if is_top and (searches := searches_of(directory)):
                directory.directories.remove(searches)
        except CorruptionError:
            return True
        return not names.isdisjoint(directory.leaves) or any(
            map(leads_to_one, directory.directories)
        )

    pages = checkpoint.catalog.graph_pages.values()
    tops = [pair for page in pages for pair in page.tops.items()]
    return {owner_of(number) for number, top in tops if leads_to_one(top, is_top=True)}
