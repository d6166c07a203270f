"""Implements the handle's imports and refreshes of data frames and NetworkX graphs.

A frame becomes a table, and the arguments of a method such as ``import_nodes`` become its mapping
(``transfer/mapping/model.py``). Both then go through the same pipeline as files. Keys and the ends
of relationships are checked before the first write. Nothing is guessed from names or values: the
types come from the graph or else the frame, and the roles of the columns from the caller.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from contextvars import copy_context
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import numpy as np

from rayft.client.bulk.progress import notebook_progress
from rayft.client.job_handle import JobHandle
from rayft.frames.frame import Frame, FrameError
from rayft.frames.networkx_tables import Elements, edge_tables, node_tables
from rayft.frames.python_values import plain
from rayft.frames.text_cells import TextCells, null_mask
from rayft.frames.typed_cells import TypedCells
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector
from rayft.handle.bulk.import_summary import ImportSummary
from rayft.transfer.entities import FileProblem
from rayft.transfer.entity_batches import (
    GRAPH_IDS,
    KEY_SEPARATOR,
    Keys,
    NodeIdentity,
    composite_ids,
    id_text,
)
from rayft.transfer.existing import SEVERAL, Existing
from rayft.transfer.id_table import NOWHERE
from rayft.transfer.loads import ImportStopped, name_source
from rayft.transfer.mapping.graph_types import with_graph_types
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.model import Reference, TableMapping
from rayft.transfer.refresh.difference import RefreshOptions
from rayft.transfer.refresh.run import before_writing, refresh_tables
from rayft.transfer.refresh.stored import check_readable
from rayft.transfer.refresh.summary import RefreshSummary
from rayft.transfer.server_zones import ServerZones
from rayft.transfer.source_records import known_keys
from rayft.transfer.table_import import import_tables
from rayft.transfer.tables.csv_columns import NATIVE, ImportColumn
from rayft.transfer.tables.frame_tables import Adjust, FrameTable, plain_cells
from rayft.transfer.tables.native_values import PLAIN_TYPES, native_value
from rayft.transfer.tables.table import Table
from rayft.transfer.target_graph import stores_nested

if TYPE_CHECKING:
    from rayft.handle.database import Database

_EXACT_FLOAT_MAX: Final = 2**53
_SURROGATE: Final = re.compile("[\ud800-\udfff]")
_EXAMPLES_MAX: Final = 3
_DEFAULT_KEY: Final = "id"
_MISSING_NODES: Final = ("raise", "create", "skip")
_SKIP: Final = "missing_nodes='skip' leaves such rows out"
# The names of internal columns for node numbers and endpoint ids. The NUL keeps them from colliding
# with the user's attributes.
_NUMBER, _START, _END = "\0number", "\0start", "\0end"

Mapped = list[tuple[Table, TableMapping]]


def import_nodes(
    db: Database,
    source: Any,
    label: str | Sequence[str],
    key: Any,
    append: bool,
    skip_existing: bool,
    part: str,
) -> ImportSummary:
    """Import the rows of a frame as nodes, for ``Database.import_nodes``."""
    frame = _KeyedFrame(source, _zones(db))
    labels = _labels(label)
    if frame.is_blank:
        return ImportSummary()
    mapping = _node_mapping(frame, labels, key)
    with _database(db, "import", part) as database:
        table = frame.table(stores_nested(database))
        mapping = with_graph_types(database, table, mapping)
        return _import(database, [(table, mapping)], append, skip_existing, tracks_ids=False)


def refresh_nodes(
    db: Database,
    source: Any,
    label: str | Sequence[str],
    key: Any,
    options: RefreshOptions,
    part: str,
) -> RefreshSummary:
    """Synchronize a label's nodes with the rows of a frame, for ``Database.refresh_nodes``."""
    frame = _KeyedFrame(source, _zones(db))
    mapping = _node_mapping(frame, _labels(label), key)
    if not mapping.key:
        raise _refused("key must name the column or columns that identify a node")
    with _database(db, "refresh", part) as database, notebook_progress(frame.row_count) as progress:
        table = frame.table(stores_nested(database))
        mapped = MappedTable(table, with_graph_types(database, table, mapping))
        return refresh_tables(database, [mapped], options, progress, tracks_ids=False)


def _labels(label: str | Sequence[str]) -> tuple[str, ...]:
    labels = (label,) if isinstance(label, str) else tuple(label)
    _check_names("label", labels)
    return labels


def _node_mapping(frame: _KeyedFrame, labels: tuple[str, ...], key: Any) -> TableMapping:
    columns = frame.keys(key)
    frame.refuse_gaps(columns, "Drop these rows first")
    frame.refuse_repeats(columns)
    return TableMapping(labels=labels, key=columns, columns=frame.columns())


def import_relationships(
    db: Database,
    source: Any,
    kind: str,
    ends: tuple[Any, Any],
    key: Any,
    missing_nodes: str,
    append: bool,
    skip_existing: bool,
    part: str,
) -> ImportSummary:
    """Import the rows of a frame as relationships, for ``Database.import_relationships``."""
    _check_relationships(kind, missing_nodes)
    frame = _KeyedFrame(source, _zones(db))
    if frame.is_blank:
        return ImportSummary()
    with _database(db, "import", part) as database:
        table, mapping, count = _relationship_table(database, frame, kind, ends, key, missing_nodes)
        report = _import(database, [(table, mapping)], append, skip_existing)
    # ``report.matched`` is not used, because it also counts the end nodes that were found.
    matched = count - report.relationships_created
    return replace(report, matched=matched, rows_skipped=frame.row_count - count)


def refresh_relationships(
    db: Database,
    source: Any,
    kind: str,
    ends: tuple[Any, Any],
    key: Any,
    missing_nodes: str,
    options: RefreshOptions,
    part: str,
) -> RefreshSummary:
    """Synchronize a relationship type with a frame, for ``Database.refresh_relationships``."""
    _check_relationships(kind, missing_nodes)
    frame = _KeyedFrame(source, _zones(db))
    with _database(db, "refresh", part) as database, notebook_progress(frame.row_count) as progress:
        with before_writing():
            for end in [_reference(database, frame, one, create=False) for one in ends]:
                check_readable(database, end.label, end.key, of_nodes=True)
        table, mapping, count = _relationship_table(database, frame, kind, ends, key, missing_nodes)
        summary = refresh_tables(database, [MappedTable(table, mapping)], options, progress)
    return replace(summary, skipped=frame.row_count - count)


def _check_relationships(kind: str, missing_nodes: str) -> None:
    if missing_nodes not in _MISSING_NODES:
        raise _refused(f"missing_nodes must be 'raise', 'create' or 'skip', not {missing_nodes!r}")
    _check_names("type", [kind])


def _relationship_table(
    database: JobHandle,
    frame: _KeyedFrame,
    kind: str,
    ends: tuple[Any, Any],
    key: Any,
    missing_nodes: str,
) -> tuple[Table, TableMapping, int]:
    """Prepare a frame for a relationship import.

    Returns the table, its mapping, and the number of rows that are not skipped.
    """
    columns = frame.keys(key)
    frame.refuse_gaps(columns, "Drop these rows first")
    start, end = (_reference(database, frame, one, missing_nodes == "create") for one in ends)
    if columns:
        frame.refuse_repeats(tuple(dict.fromkeys((*start.columns, *end.columns, *columns))))
    named, kept = (*start.columns, *end.columns), np.ones(frame.row_count, np.bool_)
    if missing_nodes == "create":
        frame.refuse_gaps(named, _SKIP)
    else:
        ids = _end_nodes(database, frame, (start, end), missing_nodes)
        kept = (ids[0] >= 0) & (ids[1] >= 0)
        frame.replace_ends((start, end), ids)
        start = Reference((_START,), start.label, start.key, GRAPH_IDS)
        end = Reference((_END,), end.label, end.key, GRAPH_IDS)
        columns = columns and (_START, _END, *(name for name in columns if name not in named))
    typed = frame.columns(unstored=(*start.columns, *end.columns))
    mapping = TableMapping(type=kind, key=columns, start=start, end=end, columns=typed)
    table = frame.table(stores_nested(database), None if kept.all() else kept)
    return table, with_graph_types(database, table, mapping), int(np.count_nonzero(kept))


def import_networkx(
    db: Database,
    graph: Any,
    label: str | None,
    kind: str | None,
    key: str | None,
    append: bool,
    skip_existing: bool,
) -> ImportSummary:
    """Import the nodes and edges of a NetworkX graph, for ``Database.import_networkx``."""
    if not hasattr(graph, "is_multigraph"):
        raise _refused(f"a NetworkX graph is needed, not {type(graph).__name__}")
    for what, name in (("label", label), ("type", kind), ("key", key)):
        if name is not None:
            _check_names(what, [name])
    with _database(db) as database:
        tables = _networkx_tables(
            graph, label, kind, key, stores_nested(database), ServerZones(database).adjusted
        )
        return _import(database, tables, append or key is None, skip_existing and bool(key))


def _networkx_tables(
    graph: Any, label: str | None, kind: str | None, key: str | None, nested: bool, adjust: Adjust
) -> Mapped:
    nodes = node_tables(graph, label, key)
    ids = _node_ids(nodes, key)
    tables: Mapped = []
    for labels, elements in nodes.items():
        own = {} if key else {_NUMBER: [ids[node] for node in elements.names]}
        frame = _KeyedFrame(_frame_of(elements, "node", own, nested), adjust)
        columns = frame.keys(key or _NUMBER)
        mapping = TableMapping(labels, key=columns, space="", columns=frame.columns([_NUMBER]))
        tables.append((frame.table(nested, name=f"the nodes :{':'.join(labels)}"), mapping))
    start, end = (Reference((name,), space="") for name in (_START, _END))
    for name, elements in edge_tables(graph, kind).items():
        starts, ends = zip(*((ids[one], ids[other]) for one, other in elements.names), strict=True)
        edges = _frame_of(elements, "edge", {_START: starts, _END: ends}, nested)
        columns = () if graph.is_multigraph() else (_START, _END)
        mapping = TableMapping(type=name, key=columns, start=start, end=end)
        tables.append((FrameTable(f"the edges :{name}", edges, nested, adjust), mapping))
    return tables


class _KeyedFrame:
    """Wraps a frame, and caches and validates its key columns. Methods raise ``FrameError``."""

    def __init__(self, source: Any, adjust: Adjust) -> None:
        self._adjust = adjust
        self._frame = source if isinstance(source, Frame) else Frame.of(source)
        if "" in self._frame.readers:
            raise _refused("a column or attribute has no name; rename or drop it")
        if name := next(filter(_has_half_pair, self._frame.readers), None):
            raise _refused(f"the name {name!r} has half of a surrogate pair; rename or drop it")
        self._keys: dict[str, Sequence[Any]] = {}
        self._types: dict[str, str] = {}
        self.row_count = self._frame.row_count
        # A blank frame, such as an empty list, has no columns in which to find the key.
        self.is_blank = not (self.row_count or self._frame.readers)

    def keys(self, given: Any) -> tuple[str, ...]:
        """Load the key columns in ``given`` (a name, a list or None), and return their names."""
        listed = given if isinstance(given, (list, tuple)) else [] if given is None else [given]
        names = tuple(map(str, listed))
        if self.is_blank:
            self._frame = self._frame.with_columns(dict.fromkeys(names, ()))
        for name in names:
            if name not in self._frame.readers:
                raise _refused(
                    f"the frame has no column {name!r}; its columns are "
                    f"{', '.join(self._frame.readers)}. An index counts if it has a name"
                )
            if name not in self._keys:
                self._read_key(name)
        return names

    def _read_key(self, name: str) -> None:
        try:
            values = plain_cells(self._frame, name, 0, self.row_count, self._adjust)
        except ValueError as error:
            raise _refused(str(error)) from None
        if (texts := TextCells.of(values)) and not texts.nulls.all():
            if type(values) is list and (text := next(filter(_has_half_pair, values), None)):
                raise _refused(f"the key {text!r} in {name!r} has half of a surrogate pair")
            self._keys[name] = texts
            self._types[name] = "string"
            return
        if isinstance(values, TypedCells) and values.vector.kind is Kind.INT:
            self._keys[name], self._types[name] = values, "long"
            return
        values = list(values)
        kinds = set(map(type, values)) - {type(None)}
        if kinds & {list, dict}:
            raise _refused(f"the column {name!r} has lists or maps, which cannot be keys")
        if float in kinds:
            values = [_whole(name, value) if type(value) is float else value for value in values]
            kinds = set(map(type, values)) - {type(None)}
        self._keys[name] = values
        if kinds == {int}:
            # The import pipeline reports an overflow later, with its row.
            with suppress(OverflowError):
                self._keys[name] = TypedCells(Vector.from_values(values))
        self._types[name] = "long" if kinds == {int} else "string" if kinds == {str} else NATIVE

    def key_types(self, names: Sequence[str]) -> tuple[str, ...]:
        return tuple(self._types[name] for name in names)

    def replace_ends(self, ends: Sequence[Reference], ids: Sequence[IntArray]) -> None:
        """Replace the end nodes' key columns with their node ids, in ``_START`` and ``_END``."""
        named = {name for end in ends for name in end.columns}
        readers = {name: read for name, read in self._frame.readers.items() if name not in named}
        self._frame = Frame(readers, self.row_count)
        for name in named:
            del self._keys[name], self._types[name]
        for name, nodes in zip((_START, _END), ids, strict=True):
            self._keys[name], self._types[name] = TypedCells(Vector(Kind.INT, nodes)), "long"

    def _integers(self, name: str) -> IntArray | None:
        cells = self._keys[name]
        return cells.vector.data if type(cells) is TypedCells and cells.vector.typed else None

    def ids(self, names: Sequence[str]) -> tuple[BoolArray, Keys]:
        """Return a mask of the rows with a value in every key column, and those rows' keys."""
        filled = ~np.logical_or.reduce([null_mask(self._keys[name]) for name in names])
        values: Sequence[Any] | IntArray | None = self._integers(names[0])
        if values is None or len(names) > 1:
            values = composite_ids([self._texts(name) for name in names])
        keys = Keys("", values)
        return filled, keys if filled.all() else keys.take(np.flatnonzero(filled))

    def _texts(self, name: str) -> TextCells:
        cells = self._keys[name]
        if isinstance(cells, TextCells):
            return cells
        return TextCells.picked([None if value is None else id_text(value) for value in cells])

    def refuse_gaps(self, names: Sequence[str], remedy: str) -> None:
        for name in names:
            if len(rows := np.flatnonzero(null_mask(self._keys[name]))):
                raise _refused(
                    f"the column {name!r} has no value in {len(rows):,} of its rows, first in row "
                    f"{rows[0]}. {remedy}"
                )

    def refuse_repeats(self, names: Sequence[str]) -> None:
        if not names:
            return
        keys = self.ids(names)[1]
        ids = keys.values
        unique = ids.distinct()[0] if isinstance(ids, TextCells) else distinct(np.asarray(ids))
        if len(unique) < len(ids):
            repeated = [text for text, count in Counter(keys.texts()).items() if count > 1]
            raise _refused(
                f"several rows have the same {', '.join(names)}: {_examples(repeated)}. Drop the "
                "duplicates first, or choose another key"
            )

    def columns(self, unstored: Sequence[str] = ()) -> dict[str, ImportColumn]:
        """Return the mapping of the key columns. Other columns become properties unchanged."""
        return {
            name: ImportColumn("" if name in unstored else name, type=kind)
            for name, kind in self._types.items()
        }

    def table(self, nested: bool, kept: BoolArray | None = None, name: str = "the frame") -> Table:
        return FrameTable(name, self._frame.with_columns(self._keys), nested, self._adjust, kept)


def _has_half_pair(text: str | None) -> bool:
    return text is not None and not text.isascii() and _SURROGATE.search(text) is not None


def _whole(column: str, number: float) -> float | int | None:
    """Convert a float key to an integer if it is a whole number, and NaN to None.

    pandas turns an integer column with missing values into floats.
    """
    if number.is_integer() and abs(number) >= _EXACT_FLOAT_MAX:
        raise _refused(
            f"the column {column!r} has floats such as {number!r}, which are too large to keep "
            "all digits of a key. Read it as integers: in pandas, with dtype='Int64'"
        )
    return int(number) if number.is_integer() else number if number == number else None


def _reference(database: JobHandle, frame: _KeyedFrame, end: Any, create: bool) -> Reference:
    """Build the reference to nodes from ``(label, column)`` or ``(label, {property: column})``."""
    if not isinstance(end, (tuple, list)) or len(end) != 2 or end[1] in (None, {}, [], ()):
        raise _refused(
            f"start and end must be (label, column) or (label, {{property: column}}), not {end!r}"
        )
    label, columns = end
    _check_names("label", [label])
    if isinstance(columns, Mapping):
        return Reference(frame.keys([*columns.values()]), label, tuple(columns), create=create)
    names = frame.keys(columns)
    keys = [key for owner, key in known_keys(database) if owner == label]
    fitting = [names] if names in keys else [key for key in keys if len(key) == len(names)]
    any_node = f"MATCH (n:{quoted_name(label)}) RETURN 1 LIMIT 1"
    if not keys and len(names) == 1 and not database.run(any_node, {}):
        fitting = [(_DEFAULT_KEY,)]
    if len(fitting) != 1:
        raise _refused(
            f"no single uniqueness constraint says which property identifies a :{label}. Name "
            f"it: ({label!r}, {{'PROPERTY': {names[0]!r}}})"
        )
    return Reference(names, label, fitting[0], create=create)


def _end_nodes(
    database: JobHandle, frame: _KeyedFrame, ends: Sequence[Reference], missing_nodes: str
) -> list[IntArray]:
    """Look up the node id for both ends of each row. A row to be skipped gets ``NOWHERE``."""
    if missing_nodes != "skip":
        for end in ends:
            frame.refuse_gaps(end.columns, _SKIP)
    masks, columns = zip(*(frame.ids(end.columns) for end in ends), strict=True)
    first, second = (
        Keys("", keys.values, NodeIdentity(end.label, end.key, frame.key_types(end.columns)))
        for end, keys in zip(ends, columns, strict=True)
    )
    nodes_with = Existing(database).nodes_with
    if first.identity == second.identity and {type(one.values) for one in columns} == {TextCells}:
        both = replace(first, values=TextCells.joined([first.values, second.values]))
        found = np.split(nodes_with(both), [len(first.values)])  # each key is looked up once
    else:
        found = [nodes_with(first), nodes_with(second)]
    return list(map(partial(_checked_nodes, missing_nodes), ends, masks, columns, found))


def _checked_nodes(
    missing_nodes: str, end: Reference, filled: BoolArray, keys: Keys, found: IntArray
) -> IntArray:
    """Return the node id at one end for every row. Refuses missing or ambiguous nodes."""
    what = f":{end.label} with the {', '.join(end.key)} in {', '.join(end.columns)}"
    if len(rows := np.flatnonzero(found == SEVERAL)):
        raise _refused(f"there are several {what}: {_examples(keys.take(rows).texts())}")
    if missing_nodes == "raise" and len(rows := np.flatnonzero(found == NOWHERE)):
        raise _refused(
            f"there is no {what}: {_examples(keys.take(rows).texts())}. Import these "
            "nodes first, or pass missing_nodes='create' or 'skip'"
        )
    ids = np.full(len(filled), NOWHERE, np.int64)
    ids[filled] = found
    return ids


def _node_ids(nodes: Mapping[Any, Elements], key: str | None) -> dict[Any, str]:
    """Map each node of a NetworkX graph to the import id that its edges will refer to."""
    owners: dict[str, Any] = {}
    for elements in nodes.values():
        for node, attributes in zip(elements.names, elements.attributes, strict=True):
            text = id_text(attributes[key]) if key else str(len(owners))
            if owners.setdefault(text, node) is not node:
                raise _refused(
                    f"the nodes {owners[text]!r} and {node!r} would have the same key. Rename "
                    "one with networkx.relabel_nodes, or pass key=None"
                )
    return {node: text for text, node in owners.items()}


def _frame_of(
    elements: Elements, what: str, more: Mapping[str, Sequence[Any]], nested: bool
) -> Frame:
    """Build a frame from the attributes of nodes or edges, plus the columns in ``more``.

    Raises ``FrameError`` for an attribute value that cannot be stored as a property.
    """
    columns = elements.columns()
    for name, cells in columns.items():
        for owner, cell in zip(elements.names, cells, strict=True):
            try:
                if type(cell) not in PLAIN_TYPES:
                    native_value(plain(cell), nested)
            except ValueError as error:
                raise _refused(f"the attribute {name!r} of the {what} {owner!r}: {error}") from None
    return Frame({}, len(elements.names)).with_columns({**columns, **more})


def _zones(db: Database) -> Adjust:
    """Return a function that gives the date-times among some cells the server's offsets."""
    # A ``JobHandle`` takes the cancellation state out of its context. Leave that to the handle that
    # writes the rows, by making this one in a copy of the context.
    return ServerZones(copy_context().run(JobHandle, db)).adjusted


@contextmanager
def _database(db: Database, operation: str = "import", part: str = "") -> Iterator[JobHandle]:
    """Yield a ``JobHandle`` for the handle, and convert import errors to public ones."""
    try:
        database = JobHandle(db, operation)
        name_source(database, part)
        yield database
    except (FileProblem, ImportStopped) as error:
        raise FrameError(str(error)) from None


def _import(
    database: JobHandle,
    tables: Mapped,
    append: bool,
    skip_existing: bool,
    *,
    tracks_ids: bool = True,
) -> ImportSummary:
    with notebook_progress(sum(table.row_count for table, _ in tables)) as progress:
        report = import_tables(
            database,
            tables,
            append=append,
            skip_existing=skip_existing,
            tracks_ids=tracks_ids,
            progress=progress,
        )
    counts = report.nodes, report.relationships, report.existing
    return ImportSummary(*counts, before=database.before, after=database.after)


def _check_names(what: str, names: Sequence[Any]) -> None:
    if not names or not all(isinstance(name, str) and name for name in names):
        raise _refused(f"a {what} must be a string that is not empty")
    if name := next(filter(_has_half_pair, names), None):
        raise _refused(f"the {what} {name!r} has half of a surrogate pair")


def _examples(texts: Sequence[Any]) -> str:
    different = list(dict.fromkeys(texts))
    shown = ", ".join(repr(t.replace(KEY_SEPARATOR, ", ")) for t in different[:_EXAMPLES_MAX])
    more = len(different) - _EXAMPLES_MAX
    return f"{shown} and {more:,} more" if more > 0 else shown


def _refused(reason: str) -> FrameError:
    return FrameError(f"{reason.rstrip('.')}. Nothing was written.")
