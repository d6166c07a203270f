"""Graphs as JSON Lines: a node or relationship on each line, as ``apoc.export.json`` writes them.

Values that JSON lacks, such as dates, are written as text, and the member ``types`` records the
type of each such property. Other programs can ignore that member, and an import uses it to restore
the original values.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import IO, Any, Final

import numpy as np

from rayft.frames.extras import arrow, compute
from rayft.graph.storage.base.keys import is_nested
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
from rayft.transfer.entities import (
    EntityBlock,
    FileProblem,
    NodeRow,
    Origin,
    RelationshipRow,
    Skipped,
)
from rayft.transfer.entity_batches import Batch, batches_of
from rayft.transfer.tables.json_blocks import decoded_line
from rayft.transfer.text_files import TextFile
from rayft.transfer.typed_lists import json_form, member_texts
from rayft.transfer.typed_text import (
    DEFAULT_READING,
    JSON,
    TEMPORALS,
    checked_nested,
    parse_json_form,
    parse_list,
    parse_scalar,
    text_of,
    type_of,
)

_NODE_MEMBERS: Final = {"type", "id", "labels", "properties", "types"}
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
                continue
            if kind == JSON:
                values[name] = json_form(value)
                if values[name] != value:
                    types[name] = kind
                continue
            texts = None if type(value) in TEMPORALS else member_texts(value)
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


def is_graph_record(record: Mapping[str, Any]) -> bool:
    """Whether a JSON object is a node or relationship as APOC exports them, not a table row."""
    if record.get("type") == "relationship":
        return isinstance(record.get("start"), dict)
    return record.get("type") == "node" and record.keys() <= _NODE_MEMBERS


class JsonLinesSource:
    """A JSON Lines file of ``JsonLinesWriter`` or APOC, as a source of an import.

    Raises:
        FileProblem: the file cannot be read.
    """

    def __init__(self, file: TextFile) -> None:
        self._file = file
        self.lines = 2 * self._file.lines  # the file is read twice

    def nodes(self) -> Iterator[Batch]:
        return batches_of(self._nodes())

    def relationships(self) -> Iterator[Batch]:
        return batches_of(self._relationships())

    def _nodes(self) -> Iterator[NodeRow | Skipped]:
        for origin, record in self._records():
            if isinstance(record, str):
                yield Skipped(origin, record)
            elif record.get("type") == "node":
                try:
                    key = _key(record)
                    yield NodeRow(key, record.get("labels") or [], _properties(record), origin)
                except (KeyError, TypeError, ValueError) as error:
                    yield Skipped(origin, f"this is not a node: {error}")

    def _relationships(self) -> Iterator[RelationshipRow | Skipped]:
        for origin, record in self._records():
            if isinstance(record, str) or record.get("type") == "node":
                continue
            try:
                start, end = _key(record["start"]), _key(record["end"])
                yield RelationshipRow(start, end, record["label"], _properties(record), origin)
            except (KeyError, TypeError, ValueError) as error:
                yield Skipped(origin, f"this is neither a node nor a relationship: {error}")

    def _records(self) -> Iterator[tuple[Origin, Any]]:
        name = str(self._file.path)
        with self._file.open() as lines:
            for number, line in enumerate(lines, 1):
                if not line.strip():
                    continue
                origin = Origin(name, number)
                record = decoded_line(line)
                if isinstance(record, ValueError):
                    if number == 1:
                        raise FileProblem(
                            f"{name} is not JSON Lines, which has an object on each line: {record}"
                        )
                    yield origin, f"this line is not JSON: {record}"
                    continue
                is_object = isinstance(record, dict)
                yield origin, record if is_object else "this line is not a JSON object"


def _key(record: Mapping[str, Any]) -> str:
    return str(record["id"])


def _properties(record: Mapping[str, Any]) -> dict[str, Any]:
    values = dict(record.get("properties") or {})
    for name, kind in (record.get("types") or {}).items():
        value = values[name]
        if kind == JSON:
            values[name] = parse_json_form(value)
        elif isinstance(value, list):
            values[name] = parse_list(value, kind, DEFAULT_READING)
        else:
            values[name] = parse_scalar(value, kind, DEFAULT_READING)
    for value in values.values():
        if type(value) is dict or (type(value) is list and is_nested(value)):
            checked_nested(value)
    return values
