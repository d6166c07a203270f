"""Graphs as JSON Lines: a node or relationship on each line, as ``apoc.export.json`` writes them.

Values that JSON lacks, such as dates, are written as text, and the member ``types`` records the
type of each such property. Other programs can ignore that member, and an import uses it to restore
the original values.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import IO, Any, Final

import msgspec
import numpy as np

from rayft.frames.extras import arrow, compute
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.keys import property_value
from rayft.transfer.column_texts import (
    Array,
    encode_json,
    joined,
    json_texts,
    scalar_texts,
    texts_of,
    where,
    whole_text,
)
from rayft.transfer.entities import DENIALS_MARK, EntityBlock, EntityRow, Origin, Skipped, keep_id
from rayft.transfer.keyed_rows import GraphFile
from rayft.transfer.sources.spool_file import SpoolFile
from rayft.transfer.tables.json_blocks import JsonLines
from rayft.transfer.tables.native_values import rounded_member
from rayft.transfer.text_files import TextFile
from rayft.transfer.typed_lists import json_form, member_texts
from rayft.transfer.typed_text import (
    JSON,
    is_temporal,
    parse_json_form,
    parse_typed,
    text_of,
    type_of,
)

_NATIVE: Final = {"string", "long", "double", "boolean"}
_NATIVE_LISTS: Final = {"[]", *(f"{name}[]" for name in _NATIVE)}


class JsonLinesWriter:
    """Writes a graph as JSON Lines, with one node or relationship on each line."""

    def __init__(self, file: IO[str]) -> None:
        self._file = file
        self._relationships = 0

    def node(self, key: int, labels: Sequence[str], properties: Mapping[str, Any]) -> None:
        self._write({"type": "node", "id": str(key), "labels": list(labels)}, properties)

    def relationship(self, start: int, end: int, kind: str, properties: Mapping[str, Any]) -> None:
        record = {"type": "relationship", "id": str(self._relationships), "label": kind}
        ends = {"start": {"id": str(start)}, "end": {"id": str(end)}}
        self._relationships += 1
        self._write({**record, **ends}, properties)

    def blocks(self, blocks: Sequence[EntityBlock]) -> None:
        lines = arrow.concat_arrays(list(map(self._lines, blocks)))
        order = np.concatenate([block.places for block in blocks]).argsort()
        self._file.write(whole_text(lines.take(order)))
        if not blocks[0].is_of_nodes:
            self._relationships += len(lines)

    def _lines(self, block: EntityBlock) -> Array:
        ids = list(map(scalar_texts, block.ids))
        if block.is_of_nodes:
            head = ['{"type": "node", "id": "', *ids, f'", "labels": {encode_json(block.key[1:])}']
        else:
            numbers = scalar_texts(arrow.array(np.add(block.places, self._relationships)))
            head = ['{"type": "relationship", "id": "', numbers]
            head += f'", "label": {encode_json(block.key[1])}, "start": {{"id": "', ids[0]
            head += '"}, "end": {"id": "', ids[1], '"}'
        values = []
        types = []
        for name, array in block.properties.items():
            start = f"{encode_json(name)}: "
            values.append(joined(start, json_texts(array)))
            kind = block.types[name]
            if kind == "double":
                types.append(where(compute.invert(compute.is_finite(array)), f'{start}"{kind}"'))
            elif kind not in _NATIVE | _NATIVE_LISTS:
                types.append(where(array.is_valid(), f'{start}"{kind}"'))
        tail = joined(', "types": {', _members(types, len(block)), "}").fill_null("")
        properties = _members(values, len(block)).fill_null("")
        return joined(*head, ', "properties": {', properties, "}", tail, "}\n")

    def finish(self) -> Sequence[str]:
        return []

    def _write(self, record: dict[str, Any], properties: Mapping[str, Any]) -> None:
        values, types = {}, {}
        for name, value in properties.items():
            kind = type_of(value)
            if _is_native(value, kind):
                values[name] = value
            elif kind == JSON:
                values[name] = json_form(value)
                if values[name] != value:
                    types[name] = kind
            else:
                texts = None if is_temporal(value) else member_texts(value)
                values[name] = text_of(value) if texts is None else texts
                types[name] = kind
        record["properties"] = values
        if types:
            record["types"] = types
        self._file.write(encode_json(record) + "\n")


def _members(texts: Sequence[Array], count: int) -> Array:
    """Join the members of an object in each row, without the nulls. It is null if all are."""
    every = joined(texts_of([""] * count), *[joined(", ", one).fill_null("") for one in texts])
    return where(compute.not_equal(every, ""), compute.utf8_slice_codeunits(every, len(", ")))


def _is_native(value: Any, kind: str) -> bool:
    if kind == "double":
        return math.isfinite(value)
    if kind == "double[]":
        return all(map(math.isfinite, value))
    return kind in _NATIVE or kind in _NATIVE_LISTS


class _Record(msgspec.Struct, tag_field="type", forbid_unknown_fields=True, kw_only=True):
    id: str | int | None = None
    properties: dict[str, Any] | None = None
    types: dict[str, str] = {}


class _Node(_Record, tag="node"):
    labels: list[str] | None = None


class _End(msgspec.Struct):
    """APOC may repeat the labels and properties of the node here."""

    id: str | int


class _Relationship(_Record, tag="relationship"):
    label: str
    start: _End
    end: _End


_ANY_RECORD: Final = _Node | _Relationship


def is_graph_file(file: TextFile) -> bool:
    """Whether a file begins with a node or relationship as APOC exports them, not a table's row."""
    record: Any = next((row for _, row in JsonLines(file)()), None)
    kind = record.get("type") if isinstance(record, dict) else None
    if kind == "relationship":
        return isinstance(record.get("start"), dict)
    return kind == "node" and record.keys() <= {"type", *_Node.__struct_fields__}


class JsonLinesSource(GraphFile):
    """A JSON Lines file of ``JsonLinesWriter`` or APOC, as a source of an import."""

    def __init__(self, file: TextFile, nested: bool, spool: SpoolFile) -> None:
        super().__init__(spool, file.lines)
        self._file = file
        self._nested = nested

    def rows(self) -> Iterator[tuple[bool, EntityRow | Skipped]]:
        for number, value in JsonLines(self._file)():
            if type(value) is dict and value.get("type") == DENIALS_MARK:
                continue
            is_node = type(value) is not dict or value.get("type") != "relationship"
            origin = Origin(str(self._file.path), number)
            try:
                yield is_node, self._row(value, origin)
            except (GraphError, KeyError, TypeError, ValueError) as error:
                yield (
                    is_node,
                    Skipped(origin, f"this is neither a node nor a relationship: {error}"),
                )

    def _row(self, value: Any, origin: Origin) -> EntityRow:
        if isinstance(value, ValueError):
            raise value
        record: _Node | _Relationship = msgspec.convert(value, _ANY_RECORD)
        properties = _properties(record, self._nested)
        if record.id is not None and not str(record.id).isdigit():  # an export only counts
            keep_id(properties, str(record.id), "json_id")
        if isinstance(record, _Node):
            return EntityRow([str(value["id"])], record.labels or (), properties, origin)
        ends = str(record.start.id), str(record.end.id)
        return EntityRow(ends, [record.label], properties, origin)


def _properties(record: _Record, nested: bool) -> dict[str, Any]:
    values = record.properties or {}
    for name, kind in record.types.items():
        old = values[name]
        values[name] = parse_json_form(old) if kind == JSON else parse_typed(kind, old)
    for value in values.values():
        if not nested and (rounded := rounded_member(value)):
            raise ValueError(f"a list with floats would round {rounded}")
        property_value(value, nested)
    return values
