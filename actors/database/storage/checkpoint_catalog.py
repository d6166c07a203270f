"""The top-level blocks of a checkpoint, which list its graphs and databases.

A checkpoint is one tree of blocks (``graph/storage/base/blocks.py``). Its top lists *pages*, so
that a change of one database among thousands writes one page:

* A page of graphs is a directory. It lists the tops of the graphs whose numbers are in one range.
* A page of the directory of databases is a leaf, which holds JSON.

For example, with the graphs 0, 1 and 200::

  top -+- page of graphs 0 (numbers 0 to 127) ---+- top block of graph 0
       |                                         +- top block of graph 1
       +- page of graphs 1 (numbers 128 to 255) --- top block of graph 200
       +- pages of the directory of databases
"""

import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any, NamedTuple

from msgspec import Struct, field, json

from rayft.actors.database.databases.directory import encode_page
from rayft.graph.storage.base.blocks import BlockSource, DirectoryReader, DirectoryWriter, Sink, put

_NUMBERS_PER_PAGE = 128
_NUMBER = struct.Struct("<q")


class _GraphPage(NamedTuple):
    name: bytes
    tops: Mapping[int, bytes]  # the name of each graph's top block, keyed by graph number


class _DatabasePage(NamedTuple):
    name: bytes
    contents: Mapping[Any, Any]


class CheckpointCatalog(Struct, frozen=True):
    """The top block of a checkpoint, with its pages."""

    top: bytes = b""
    # Keyed by ``graph number // _NUMBERS_PER_PAGE``.
    graph_pages: Mapping[int, _GraphPage] = field(default_factory=dict)
    database_pages: Sequence[_DatabasePage] = ()

    @staticmethod
    def read(top: bytes, source: BlockSource) -> CheckpointCatalog:
        """Read the top and all pages. Raises ``CorruptionError``."""
        directory = DirectoryReader(source, top)
        graph_pages = {}
        database_pages = []
        while directory.directories:
            page = directory.next_directory()
            numbers = [number for (number,) in _NUMBER.iter_unpack(page.data())]
            tops = dict(zip(numbers, page.directories, strict=True))
            graph_pages[numbers[0] // _NUMBERS_PER_PAGE] = _GraphPage(page.name, tops)
        while directory.leaves:
            block = directory.next_block()
            database_pages.append(_DatabasePage(block.name, json.decode(block.read())))
        return CheckpointCatalog(top, graph_pages, database_pages)

    def numbers(self) -> Iterator[int]:
        """The numbers of all graphs."""
        return chain.from_iterable(page.tops for page in self.graph_pages.values())

    @property
    def suspended(self) -> set[int]:
        """The numbers of the databases that were suspended for damage, and so lack later writes."""
        pages = self.database_pages
        return set(pages[0].contents.get("suspended", ())) if pages else set()

    def top_of(self, number: int) -> bytes | None:
        """The name of a graph's top block; None if no graph has that number."""
        page = self.graph_pages.get(number // _NUMBERS_PER_PAGE)
        return None if page is None else page.tops.get(number)

    def changed(
        self, tops: Mapping[int, bytes | None], databases: Iterable[Mapping[Any, Any]], sink: Sink
    ) -> CheckpointCatalog:
        """Build the next catalog, and write its new blocks to ``sink``, which has the old ones.

        Args:
            tops: the new top block of each changed graph; None removes the graph.
            databases: all pages of the database directory. A page that is the same object as
                before is assumed to be unchanged.
        """
        graph_pages = self._changed_graph_pages(tops, sink)
        old_pages = {id(page.contents): page for page in self.database_pages}
        database_pages = [
            old_pages.get(id(page)) or _DatabasePage(put(sink, encode_page(page)), page)
            for page in databases
        ]
        top = DirectoryWriter()
        top.directories = [graph_pages[key].name for key in sorted(graph_pages)]
        top.leaves = [page.name for page in database_pages]
        return CheckpointCatalog(top.put(sink), graph_pages, database_pages)

    def _changed_graph_pages(
        self, tops: Mapping[int, bytes | None], sink: Sink
    ) -> dict[int, _GraphPage]:
        changes_by_page: dict[int, dict[int, bytes | None]] = {}
        for number, top in tops.items():
            changes_by_page.setdefault(number // _NUMBERS_PER_PAGE, {})[number] = top
        pages = dict(self.graph_pages)
        for page_number, page_changes in changes_by_page.items():
            merged = (
                {**pages.pop(page_number).tops, **page_changes}
                if page_number in pages
                else page_changes
            )
            if page_tops := {
                number: top for number, top in sorted(merged.items()) if top is not None
            }:
                writer = DirectoryWriter()
                writer.directories = list(page_tops.values())
                writer.data(b"".join(map(_NUMBER.pack, page_tops)))
                pages[page_number] = _GraphPage(writer.put(sink), page_tops)
        return pages
