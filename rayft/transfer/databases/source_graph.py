"""Reads the graph of another database once over Bolt, into a temporary file for ``copying.py``.

An ``ImportInput`` must yield the same rows each time it is read. A live database may change and has
no fixed order, so it is copied to a file first. The copy also lets the import report unsupported
data before it writes anything, and keeps the transaction on the source short. Memory holds one
block of rows at a time.

A block is a compressed sequence of MessagePack rows. Types that MessagePack lacks are stored as
extension values, in the engine's own encoding.
"""

import hashlib
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from typing import Any, Final

import neo4j
import zstandard
from msgspec import msgpack

from rayft.graph.cypher.syntax.literals import CONTROLS, cypher_name
from rayft.graph.errors import GraphError, NestedValueError
from rayft.graph.storage.base.keys import NESTED_REMEDY, property_value
from rayft.graph.storage.base.value_codec import decode_value, encode_value
from rayft.transfer.databases.bolt_source import BoltSource, one_state, read_alone
from rayft.transfer.driver_values import own_value, with_local_times
from rayft.transfer.entities import EntityRow, Origin
from rayft.transfer.entity_batches import Batch, batches_of
from rayft.transfer.sources.spool_file import SpoolFile

_BLOCK_BYTES: Final = 2 * 2**20
_PLAIN: Final = frozenset((bool, int, float, str))
# The limit on omitted properties that are reported individually. Property names may be generated
# from data, so there can be very many.
_PROBLEMS_MAX: Final = 100

# Skip the ``:RayftImport`` nodes, in which a Rayft source keeps the positions of its subscribers.
_NODES: Final = "MATCH (x) WHERE NOT x:RayftImport RETURN id(x), labels(x), properties(x)"
_RELATIONSHIPS: Final = "MATCH (a)-[x]->(b) RETURN id(x), [type(x)], properties(x), id(a), id(b)"
_PROPERTIES: Final = "MATCH {} WHERE id(x) = $id UNWIND keys(x) AS key RETURN key, x[key]"
_PATTERNS: Final = {"node": "(x)", "relationship": "()-[x]->()"}
_NODE_COUNTS: Final = "MATCH (x) WHERE NOT x:RayftImport{} RETURN labels(x), count(*)"
_RELATIONSHIP_COUNTS: Final = "MATCH (x)-[r]->(){} RETURN [type(r)], count(*)"

_encode = msgpack.Encoder(order="deterministic").encode
_decode_row = msgpack.Decoder(ext_hook=lambda code, data: decode_value(bytes(data))).decode
_decode_block = msgpack.Decoder(list[bytes]).decode


@dataclass
class EntityCounts:
    """Counts nodes and relationships, in total and per label or type."""

    # Keyed by ("node" or "relationship", label or type). The empty name holds the total.
    by_name: Counter[tuple[str, str]] = field(default_factory=Counter)

    def add(self, entity: str, names: Iterable[str], count: int = 1) -> None:
        self.by_name[entity, ""] += count
        for name in names:
            self.by_name[entity, name] += count

    @property
    def total(self) -> int:
        return self.by_name["node", ""] + self.by_name["relationship", ""]

    def differences(self, other: EntityCounts) -> list[tuple[str, int, int]]:
        """Return (description, own count, other count) for each count that differs."""
        own = self.by_name
        others = other.by_name
        return [
            (_shown(entity, [name] if name else []), own[entity, name], others[entity, name])
            for entity, name in sorted(own.keys() | others.keys())
            if own[entity, name] != others[entity, name]
        ]


def count_graph(run: Callable[[str], Iterable[Any]], first_id: int | None = None) -> EntityCounts:
    """Count a database's nodes and relationships per label and type.

    With ``first_id``, count only the nodes from that id on, and their outgoing relationships.
    """
    counts = EntityCounts()
    newer = "" if first_id is None else f" id(x) >= {first_id:d}"
    for labels, count in run(_NODE_COUNTS.format(newer and f" AND{newer}")):
        counts.add("node", labels, count)
    for types, count in run(_RELATIONSHIP_COUNTS.format(newer and f" WHERE{newer}")):
        counts.add("relationship", types, count)
    return counts


class SourceGraph(ExitStack):
    """Another database's graph, copied to a temporary file by ``read``, as an ``ImportInput``.

    Attributes:
        counts: the numbers of nodes and relationships that the database reported.
        digest: a hash of all rows in their order.
    """

    def __init__(self, source: BoltSource, database: str | None, nested: bool) -> None:
        super().__init__()
        self._nested = nested  # whether the target stores maps and nested lists
        self._source = source
        self._database = database
        self._spool = self.enter_context(closing(SpoolFile()))
        # For nodes and for relationships, the byte range of each block in the spool.
        self._block_ranges: dict[str, list[range]] = {entity: [] for entity in _PATTERNS}
        self._read_counts = EntityCounts()  # of the rows that were read
        # Maps a description of each omitted property to (occurrences, id of the first entity).
        self._left_out: dict[str, tuple[int, int]] = {}
        self.digest = hashlib.sha256()
        self.counts = count_graph(lambda text: read_alone(source, database, text))

    def read(self, progress: Callable[[int], None]) -> list[str]:
        """Read the whole graph in one transaction, and return the problems found.

        Raises what the source raises, and ``FileProblem`` if the temporary directory is full.
        """
        with one_state(self._source, self._database) as transaction:
            for entity, query in (("node", _NODES), ("relationship", _RELATIONSHIPS)):
                self._write_blocks(entity, self._rows(entity, transaction.run(query)), progress)
            self.counts = count_graph(transaction.run)
        problems = [
            f"{what}: {count:,} times, first at id {first}"
            for what, (count, first) in self._left_out.items()
        ]
        for what, read, counted in self._read_counts.differences(self.counts)[:1]:
            problems.append(
                f"changes made meanwhile: {read:,} {what} were read, and now there are "
                f"{counted:,}. Stop the writes to the source for an exact copy"
            )
        return problems

    def nodes(self) -> Iterator[Batch]:
        return self._batches("node")

    def relationships(self) -> Iterator[Batch]:
        return self._batches("relationship")

    def _rows(self, entity: str, records: Iterable[Any]) -> Iterator[bytes]:
        """Count and encode each record as (id, labels or type, properties, ids of any ends)."""
        for record in records:
            try:
                entity_id, names, properties, *ends = record
            except neo4j.exceptions.BrokenRecordError:
                # The driver could not decode the properties, which are column 2. Take the others.
                entity_id, names, *ends = (record[at] for at in range(len(record)) if at != 2)
                properties = self._readable_properties(entity, entity_id, names)
            self._read_counts.add(entity, names)
            if not _PLAIN.issuperset(map(type, properties.values())):
                properties = self._storable(entity, entity_id, names, properties)
            yield _encode((entity_id, names, properties, *ends))

    def _readable_properties(self, entity: str, entity_id: int, names: list[str]) -> dict[str, Any]:
        """Fetch the properties one by one, because the driver cannot decode one of them."""
        properties = {}
        query = _PROPERTIES.format(_PATTERNS[entity])
        for record in read_alone(self._source, self._database, query, id=entity_id):
            try:
                properties[record[0]] = record[1]
            except neo4j.exceptions.BrokenRecordError:
                reason = "a year outside 1 to 9999, or an unknown time zone"
                self._leave_out(entity, entity_id, names, record[0], reason)
        return properties

    def _storable(
        self, entity: str, entity_id: int, names: list[str], properties: Mapping[str, Any]
    ) -> dict[str, Any]:
        """Return the properties that Rayft can store, encoded for the temporary file."""
        kept = {}
        for name, value in properties.items():
            try:
                kept[name] = value if type(value) in _PLAIN else _extension(value, self._nested)
            except GraphError as error:
                reason = "a type that Rayft lacks, or a value beyond its limits"
                if isinstance(error, NestedValueError):
                    reason = f"a map, an enum, or a nested or mixed list (see {NESTED_REMEDY})"
                self._leave_out(entity, entity_id, names, name, reason)
        return kept

    def _leave_out(
        self, entity: str, entity_id: int, names: list[str], name: str, reason: str
    ) -> None:
        """Record that the property ``name`` of an entity is not copied."""
        what = f"the property {cypher_name(name).translate(CONTROLS)} of {_shown(entity, names)}"
        what = f"{what} where it has {reason}"
        if what not in self._left_out and len(self._left_out) >= _PROBLEMS_MAX:
            what = "other properties"
        count, first = self._left_out.get(what, (0, entity_id))
        self._left_out[what] = count + 1, first

    def _write_blocks(
        self, entity: str, rows: Iterable[bytes], progress: Callable[[int], None]
    ) -> None:
        """Append encoded rows to the spool, in blocks of about ``_BLOCK_BYTES``."""
        block: list[bytes] = []
        size = 0
        for row in rows:
            progress(1)
            block.append(row)
            size += len(row)
            if size >= _BLOCK_BYTES:
                self._write_block(entity, block)
                block = []
                size = 0
        self._write_block(entity, block)

    def _write_block(self, entity: str, rows: list[bytes]) -> None:
        data = _encode(rows)
        self.digest.update(data)
        self._block_ranges[entity].append(self._spool.add(zstandard.compress(data, 1)))

    def _batches(self, entity: str) -> Iterator[Batch]:
        """Read the spool. A node is identified by its id, and a relationship by its ends' ids."""
        for data in map(self._spool.get, self._block_ranges[entity]):
            rows = map(_decode_row, _decode_block(zstandard.decompress(data)))
            yield from batches_of(
                EntityRow(
                    [*map(str, ends or [entity_id])], names, properties, Origin(entity, entity_id)
                )
                for entity_id, names, properties, *ends in rows
            )


def _extension(value: Any, nested: bool) -> msgpack.Ext:
    """Encode a driver's value as a property. Raises ``GraphError`` if it cannot be one."""
    is_plain_list = type(value) is list and _PLAIN.issuperset(map(type, value))
    value = value if is_plain_list else own_value(with_local_times(value))
    return msgpack.Ext(0, encode_value(property_value(value, nested)))


def _shown(entity: str, names: Iterable[str]) -> str:
    """Name some entities for a message, as in ``:Person nodes``."""
    written = "".join(f":{cypher_name(name)}" for name in names).translate(CONTROLS)
    return f"{written} {entity}s".lstrip()
