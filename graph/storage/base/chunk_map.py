"""A copy-on-write map from numbers to the chunks (or adjacency groups) of a large structure.

After a fork, the first write to a column, bitmap or adjacency copies its dictionary of chunks. That
would make a small write cost more the larger the graph is. So a large dictionary becomes a
``ChunkMap`` when it is forked, of which a write copies only the list of pages and one page.

A *fork* is a copy-on-write copy of a graph, and a *chunk* has the data of 4,096 ids. A *page* is a
dictionary of up to 32 consecutive chunks: chunk 70 is ``pages[2][70]``.
"""

from collections.abc import ItemsView, Iterator, MutableMapping, ValuesView
from itertools import chain
from typing import Any

# Up to this many chunks, a plain dictionary is used, which is faster to read.
_COPIED_MAX = 512  # tuning only; tests vary it from 0 to 4
_PAGE_BITS = 5  # tuning only; tests vary it from 1 to 3
_NO_PAGE: dict[int, Any] = {}


def forked_chunks[T](chunks: dict[int, T] | ChunkMap[T]) -> dict[int, T] | ChunkMap[T]:
    """Return an independent copy of the map ``chunks``. A large map is copied on write, by page."""
    if type(chunks) is ChunkMap:
        return chunks.fork()
    plain = chunks.copy()
    if len(plain) <= _COPIED_MAX:
        return plain
    pages: dict[int, dict[int, T]] = {}
    for number, chunk in plain.items():
        pages.setdefault(number >> _PAGE_BITS, {})[number] = chunk
    return ChunkMap(pages, len(plain))


class ChunkMap[T](MutableMapping[int, T]):
    """A paged, copy-on-write mapping of chunks. Any thread may replace a chunk by an equal one."""

    __slots__ = ("_count", "_own", "_pages")

    def __init__(self, pages: dict[int, dict[int, T]], count: int) -> None:
        self._pages = pages
        self._count = count
        self._own: set[int] = set()  # the pages that are not shared with any fork

    def fork(self) -> ChunkMap[T]:
        """Return a copy that shares all pages. Either map copies a page before it writes to it."""
        self._own = set()
        return ChunkMap(self._pages.copy(), self._count)

    def copy(self) -> dict[int, T]:
        """Return the contents as one plain dictionary."""
        plain: dict[int, T] = {}
        for page in list(self._pages.values()):
            plain.update(page)
        return plain

    def get(self, number: int, default: T | None = None) -> T | None:  # type: ignore[override]
        return self._pages.get(number >> _PAGE_BITS, _NO_PAGE).get(number, default)

    def __getitem__(self, number: int) -> T:
        return self._pages[number >> _PAGE_BITS][number]

    def __contains__(self, number: Any) -> bool:
        return number in self._pages.get(number >> _PAGE_BITS, _NO_PAGE)

    def _writable_page(self, number: int) -> dict[int, T]:
        """Return the page of the chunk ``number``, after copying it if a fork may share it."""
        page_number = number >> _PAGE_BITS
        if page_number not in self._own:
            self._pages[page_number] = self._pages.get(page_number, _NO_PAGE).copy()
            self._own.add(page_number)
        return self._pages[page_number]

    def __setitem__(self, number: int, chunk: T) -> None:
        page = self._writable_page(number)
        self._count += number not in page
        page[number] = chunk

    def __delitem__(self, number: int) -> None:
        page = self._writable_page(number)
        del page[number]
        self._count -= 1
        if not page:
            del self._pages[number >> _PAGE_BITS]
            self._own.discard(number >> _PAGE_BITS)

    def __iter__(self) -> Iterator[int]:
        return chain.from_iterable(list(self._pages.values()))

    def values(self) -> ValuesView[T]:
        return self.copy().values()

    def items(self) -> ItemsView[int, T]:
        return self.copy().items()

    def __len__(self) -> int:
        return self._count
