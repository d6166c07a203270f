"""Reads the stored nodes of a label, or relationships of a type, in columnar pages."""

from collections.abc import Iterator, Sequence
from copy import copy
from typing import Any, Final, NamedTuple

import numpy as np

from rayft.bolt.status import FORBIDDEN
from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.graph.library.procedures.bulk_procedures import encode_column
from rayft.graph.library.procedures.bulk_reads import (
    PAGE_ROWS_MAX,
    READ,
    SCAN,
    UNREADABLE,
    decode_page,
)
from rayft.graph.storage.base.names import PART, ROWS
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector
from rayft.transfer.entities import FileProblem
from rayft.transfer.refresh.hashes import RowIndex, cell_hashes, row_hashes

# Each page is a slice of the ids that were asked for, and a column for each property.
Pages = Iterator[tuple[slice, list[Vector]]]

_SCAN: Final = f"CALL {SCAN}($nodes, $name, $start) YIELD page, following RETURN page, following"
_READ: Final = f"CALL {READ}($nodes, $ids, $keys) YIELD page RETURN page"
_READ_EACH: Final = f"UNWIND $calls AS c CALL {READ}($nodes, c[0], c[1]) YIELD page RETURN page"
_UNREADABLE: Final = f"CALL {UNREADABLE}($nodes, $name, $keys) YIELD key RETURN key"
_IDS_A_QUERY: Final = 5_000
_FIRST_PAGE_ROWS: Final = 1_000
_PAGE_BYTES: Final = 2 * 2**20
_SHARED_PAGES_MAX: Final = 8  # in one answer; a page of large values has some megabytes


class StoredEntities:
    """The stored entities of one label or type, and which are already matched to input rows."""

    def __init__(self, database: JobHandle, name: str, *, of_nodes: bool) -> None:
        self._database = database
        self._name = name
        self._of_nodes = of_nodes
        self._indexes: dict[tuple[str, ...], RowIndex] = {}
        pages = []
        start: int | None = 0
        while start is not None:
            parameters = {"nodes": of_nodes, "name": name, "start": start}
            ((page, start),) = database.run(_SCAN, parameters)
            pages.append([column.data for column in decode_page(page)])
        self.ids, *self.ends = map(joined_ids, zip(*pages, strict=True))  # the ids ascend
        self.claimed = np.zeros(len(self.ids), np.bool_)

    def subset(self, mask: BoolArray) -> StoredEntities:
        """Some of the entities, none of which is claimed."""
        some = copy(self)
        some.ids, *some.ends = (ids[mask] for ids in (self.ids, *self.ends))
        some.claimed = np.zeros(len(some.ids), np.bool_)
        some._indexes = {}
        return some

    def claim_equal(
        self, ends: Sequence[IntArray], properties: dict[str, Vector], count: int
    ) -> IntArray:
        """Match each row to an unclaimed entity with equal ends and values. Returns ids, or -1."""
        if not len(self.ids):
            return np.full(count, -1, np.int64)
        keys = tuple(sorted(properties))
        if keys not in self._indexes:
            check_readable(self._database, self._name, keys, of_nodes=self._of_nodes)
            hashes = np.empty(len(self.ids), np.int64)
            for rows, page in read_pages(self._database, self.ids, keys, of_nodes=self._of_nodes):
                columns = [*(ids[rows] for ids in self.ends), *map(cell_hashes, page)]
                hashes[rows] = row_hashes(columns, rows.stop - rows.start)
            self._indexes[keys] = RowIndex(hashes)
        hashes = row_hashes([*ends, *(cell_hashes(properties[key]) for key in keys)], count)
        places = self._indexes[keys].claim(hashes, self.claimed)
        return np.where(places < 0, -1, self.ids[places])


class Owners(NamedTuple):
    """Masks of some entities, by the rows that they stand for (``graph/library/provenance.py``)."""

    own: BoolArray  # one row, of the load's source
    unnamed: BoolArray  # one row, of a load without a source
    shared: BoolArray  # several rows


def owners(database: JobHandle, ids: IntArray, *, of_nodes: bool) -> Owners:
    unnamed, is_own, shared = np.zeros((3, len(ids)), np.bool_)
    try:
        for some, (sources, rows) in read_pages(database, ids, (PART, ROWS), of_nodes=of_nodes):
            shared[some] = ~rows.null_mask()
            unnamed[some] = sources.null_mask()
            if not unnamed[some].all():
                names = sources.to_list()
                is_own[some] = [name == database.source for name in names]
                shared[some] |= np.array([type(name) is list for name in names])
    except QueryError as error:
        if error.code != FORBIDDEN or database.source:  # an import may lack the right to this read
            raise
        unnamed[:] = True
    is_own |= unnamed & (not database.source)
    return Owners(is_own & ~shared, unnamed & ~shared, shared)


def check_readable(database: JobHandle, name: str, keys: Sequence[str], *, of_nodes: bool) -> None:
    """Raise ``FileProblem`` if the user may not read one of ``keys`` on some stored entity.

    No row could match that entity.
    """
    if rows := database.run(_UNREADABLE, {"nodes": of_nodes, "name": name, "keys": list(keys)}):
        hidden = ", ".join(repr(key) for (key,) in rows)
        raise FileProblem(
            f"this user may not read {hidden} of some {'nodes' if of_nodes else 'relationships'} "
            f":{name}, so a refresh cannot compare them with the input. Give the user the "
            "privilege READ for that, or refresh as another user"
        )


def rows_of(
    database: JobHandle, ids: IntArray, clauses: str, *, of_nodes: bool = True
) -> Iterator[list[Any]]:
    """Run clauses for pages of entities, in which ``x`` is an entity and ``i`` is its id."""
    query = f"UNWIND $ids AS i MATCH {'(x)' if of_nodes else '()-[x]->()'} WHERE id(x) = i"
    for start in range(0, len(ids), _IDS_A_QUERY):
        some = ids[start : start + _IDS_A_QUERY].tolist()
        yield from database.run(f"{query} {clauses}", {"ids": some})


def ids_where(database: JobHandle, nodes: IntArray, condition: str) -> IntArray:
    """Those of the nodes that exist, and meet a condition on ``x``."""
    pages = rows_of(database, nodes, f"AND {condition} RETURN collect(i)")
    return np.array([node for (some,) in pages for node in some], np.int64)


def read_each(
    database: JobHandle, reads: Sequence[tuple[IntArray, Sequence[str]]], *, of_nodes: bool
) -> Iterator[Pages]:
    """Do ``read_pages`` for pairs of ids and keys. Their first pages share round trips."""
    for start in range(0, len(reads), _SHARED_PAGES_MAX):
        some = reads[start : start + _SHARED_PAGES_MAX]
        calls = {
            number: [_encoded_ids(ids[:_FIRST_PAGE_ROWS]), list(keys)]
            for number, (ids, keys) in enumerate(some)
            if len(ids) and keys
        }
        parameters = {"nodes": of_nodes, "calls": [*calls.values()]}
        rows = database.run(_READ_EACH, parameters) if calls else []
        first_pages = {number: page for number, (page,) in zip(calls, rows, strict=True)}
        for number, (ids, keys) in enumerate(some):
            yield read_pages(database, ids, keys, of_nodes=of_nodes, page=first_pages.get(number))


def read_pages(
    database: JobHandle,
    ids: IntArray,
    keys: Sequence[str],
    *,
    of_nodes: bool,
    page: bytes | None = None,
) -> Pages:
    """Read the properties ``keys`` of entities in pages. ``page`` is the first, if it was read."""
    if not keys:
        yield slice(0, len(ids)), []
        return
    start, size = 0, _FIRST_PAGE_ROWS
    while start < len(ids):
        if start or page is None:
            some = _encoded_ids(ids[start : start + size])
            ((page,),) = database.run(_READ, {"nodes": of_nodes, "ids": some, "keys": list(keys)})
        columns = decode_page(page)
        count = len(columns[0])
        yield slice(start, start + count), columns
        start, size = start + count, min(PAGE_ROWS_MAX, 1 + count * _PAGE_BYTES // len(page))


def read_rows(
    database: JobHandle, ids: IntArray, keys: Sequence[str], *, of_nodes: bool
) -> Iterator[tuple[Any, ...]]:
    """Yield the id of each entity, followed by its values of ``keys``."""
    for some, page in read_pages(database, ids, keys, of_nodes=of_nodes):
        yield from zip(ids[some].tolist(), *(column.to_list() for column in page), strict=True)


def _encoded_ids(ids: IntArray) -> bytes:
    return encode_column(Vector(Kind.INT, ids))


def joined_ids(parts: Sequence[IntArray]) -> IntArray:
    """Concatenate any number of arrays of ids."""
    return np.concatenate([np.empty(0, np.int64), *parts])
