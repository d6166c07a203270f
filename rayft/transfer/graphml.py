"""Reads and writes GraphML, compatibly with Gephi, yEd, NetworkX and APOC.

GraphML has only a few scalar types. Other values are written as text, and the ``<desc>`` of their
``<key>`` names the real type. Labels are stored in the attribute ``labels`` (``:Person:Writer``),
and relationship types in ``label``. Labels that contain a colon are also stored under a separate
key. TinkerPop uses the keys ``labelV`` and ``labelE`` instead.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, repeat
from pathlib import Path
from typing import IO, Any, Final
from xml.parsers import expat
from xml.sax.saxutils import escape, quoteattr

from rayft.transfer.entities import (
    FileProblem,
    NodeRow,
    Origin,
    RelationshipRow,
    Skipped,
)
from rayft.transfer.entity_batches import Batch, batches_of
from rayft.transfer.tables.csv_columns import is_type
from rayft.transfer.tables.table import ParsedFiles
from rayft.transfer.text_files import open_bytes
from rayft.transfer.typed_lists import json_notes, list_text
from rayft.transfer.typed_text import (
    DEFAULT_READING,
    parse_list,
    parse_scalar,
    split_list,
    type_of,
)

# Maps our type names to GraphML's built-in types.
_TYPES: Final = {"boolean": "boolean", "long": "long", "double": "double", "string": "string"}
_READ: Final = {"int": "long", "integer": "long", "float": "double", **_TYPES}
# The type name of the extra GraphML key that holds labels which contain a colon.
_LABELS: Final = "label names"
_UNNAMED: Final = "RELATED"  # the type of edges that have none
_FORBIDDEN: Final = re.compile("[\\x00-\\x08\\x0b\\x0c\\x0e-\\x1f\\ufffe\\uffff]")
_PIECE: Final = 1 << 20
# The estimated memory of a file's nodes, and also of its relationships, for each byte of the file.
_EXPANSION: Final = 2


# --- Writing --------------------------------------------------------------------------------------


class GraphMLWriter:
    """Writes a graph as GraphML. The body waits in ``spool`` until all keys are known."""

    def __init__(self, file: IO[str], spool: IO[str]) -> None:
        self._file = file
        self._body = spool
        self._keys: dict[tuple[str, str, str], str] = {}  # (element, name, type) -> id
        self._edges = 0

    def node(self, key: int, labels: Sequence[str], properties: Mapping[str, Any]) -> None:
        names = quoteattr(_allowed("".join(f":{label}" for label in labels)))
        data = self._data("node", properties)
        if any(":" in label for label in labels):
            text = list_text(list(labels), raw=False)[0]
            data += self._datum(("node", "labels", _LABELS), text)
        self._body.write(f'<node id="n{key}" labels={names}>{data}</node>\n')

    def relationship(self, start: int, end: int, kind: str, properties: Mapping[str, Any]) -> None:
        ends = f'source="n{start}" target="n{end}"'
        data = self._data("edge", properties)
        name = quoteattr(_allowed(kind))
        self._body.write(f'<edge id="e{self._edges}" {ends} label={name}>{data}</edge>\n')
        self._edges += 1

    def finish(self) -> Sequence[str]:
        """Write the key declarations, and then copy the nodes and edges after them."""
        write = self._file.write
        write('<?xml version="1.0" encoding="UTF-8"?>\n')
        write('<graphml xmlns="http://graphml.graphdrawing.org/xmlns">\n')
        for (element, name, kind), key in self._keys.items():
            attributes = (
                f'attr.name={quoteattr(_allowed(name))} attr.type="{_TYPES.get(kind, "string")}"'
            )
            description = "" if kind in _TYPES else f"<desc>{kind}</desc>"
            write(f'<key id="{key}" for="{element}" {attributes}>{description}</key>\n')
        write('<graph id="G" edgedefault="directed">\n')
        self._body.seek(0)
        while piece := self._body.read(_PIECE):
            write(piece)
        write("</graph>\n</graphml>\n")
        return json_notes(kind for _, _, kind in self._keys)

    def _data(self, element: str, properties: Mapping[str, Any]) -> str:
        return "".join(
            self._datum((element, name, type_of(value)), list_text(value, raw=False)[0])
            for name, value in properties.items()
        )

    def _datum(self, key: tuple[str, str, str], text: str) -> str:
        identity = self._keys.setdefault(key, f"d{len(self._keys)}")
        # Escape carriage returns, which an XML parser would turn into line feeds.
        safe = escape(_allowed(text), {"\r": "&#13;"})
        return f'<data key="{identity}">{safe}</data>'


def _allowed(text: str) -> str:
    found = _FORBIDDEN.search(text)
    if found:
        raise FileProblem(
            f"{text[:40]!r} has the character {found[0]!r}, which XML cannot hold: use jsonl or csv"
        )
    return text


# --- Reading --------------------------------------------------------------------------------------


@dataclass(slots=True)
class _Key:
    """A GraphML ``key``, which declares the name and type of ``data`` elements."""

    name: str
    type: str
    element: str = "all"  # "node", "edge" or "all"
    default: str | None = None  # the value for elements that have no data for this key


@dataclass(slots=True)
class _Element:
    """A parsed ``node`` or ``edge`` element of GraphML."""

    line: int
    attributes: dict[str, str]
    data: dict[str, str]  # the text for the id of each key


class _GraphmlParser:
    """An incremental parser that yields the elements of one ``kind``: "node" or "edge"."""

    def __init__(self, file: str, kind: str) -> None:
        self._file = file
        self._kind = kind
        self.keys: dict[str, _Key] = {}
        self.found: list[_Element] = []
        self._element: _Element | None = None
        self._key = ""
        self._has_root = False
        self._text: list[str] = []
        self._parser = parser = expat.ParserCreate(namespace_separator="}")
        parser.buffer_text = True
        parser.EntityDeclHandler = self._entity
        self._set_skipping(False)

    def _set_skipping(self, is_skipping: bool) -> None:
        """Ignore all but start tags, or stop doing so. Most of the time goes into the handlers."""
        self._parser.StartElementHandler = self._skip if is_skipping else self._start
        self._parser.EndElementHandler = None if is_skipping else self._end
        self._parser.CharacterDataHandler = None if is_skipping else self._text.append

    def _skip(self, tag: str, attributes: dict[str, str]) -> None:
        if tag.endswith((self._kind, "key")):
            self._set_skipping(False)
            self._start(tag, attributes)

    def feed(self, data: bytes) -> list[_Element]:
        """Parse more bytes, and return the elements that they complete. Pass ``b""`` at the end."""
        self.found = []
        try:
            self._parser.Parse(data, not data)
        except expat.ExpatError as error:
            raise FileProblem(f"{self._file}:{error.lineno}: this is not XML: {error}") from None
        return self.found

    def _entity(self, *_: object) -> None:
        raise FileProblem(f"{self._file} declares XML entities, which are not allowed")

    def _start(self, tag: str, attributes: dict[str, str]) -> None:
        name = tag.rpartition("}")[2]
        self._text.clear()
        if not self._has_root:
            if name != "graphml":
                raise FileProblem(f"{self._file} is XML, but not GraphML: it begins with <{name}>")
            self._has_root = True
        elif name == "data":
            self._key = attributes.get("key", "")
        elif name == "key":
            if "id" not in attributes:
                raise FileProblem(
                    f"{self._file}:{self._parser.CurrentLineNumber}: this <key> has no id. "
                    "Add the id that its <data> elements refer to"
                )
            kind = attributes.get("attr.type", "string")
            listed = attributes.get("attr.list")
            kind = f"{_READ.get(listed, listed)}[]" if listed else _READ.get(kind, kind)
            self._key = attributes["id"]
            self.keys[self._key] = _Key(attributes.get("attr.name", self._key), kind)
            self.keys[self._key].element = attributes.get("for", "all")
        elif name in ("node", "edge"):
            if self._element is not None:  # a node with a graph in it, as yEd writes groups
                self.found.append(self._element)
            if name == self._kind:
                self._element = _Element(self._parser.CurrentLineNumber, attributes, {})
            else:
                self._element = None
                self._set_skipping(True)

    def _end(self, tag: str) -> None:
        name = tag.rpartition("}")[2]
        if name == "data" and self._element is not None:
            self._element.data[self._key] = "".join(self._text)
        elif name == "desc" and self._element is None and self._key in self.keys:
            text = "".join(self._text)
            if text == _LABELS or is_type(text) or text == "[]":
                self.keys[self._key].type = text
        elif name == "default" and self._key in self.keys:
            self.keys[self._key].default = "".join(self._text)
        elif name in ("node", "edge") and self._element is not None:
            self.found.append(self._element)
            self._element = None


class GraphMLSource:
    """A GraphML file as a source of nodes and relationships."""

    def __init__(self, path: Path, parsed: ParsedFiles) -> None:
        self._path = path
        self._parsed = parsed
        self._size_bytes = 0
        self.lines = 0
        with open_bytes(path) as file:
            while piece := file.read(_PIECE):
                self._size_bytes += len(piece)
                self.lines += 2 * piece.count(b"\n")  # one pass for nodes, and one for edges

    def nodes(self) -> Iterator[Batch]:
        return self._kept("node", batches_of(self._nodes()))

    def relationships(self) -> Iterator[Batch]:
        return self._kept("edge", batches_of(self._relationships()))

    def _kept(self, kind: str, batches: Iterator[Batch]) -> Iterator[Batch]:
        sizes = chain([_EXPANSION * self._size_bytes], repeat(0))
        return self._parsed.blocks((self, kind), zip(batches, sizes, strict=False))

    def _nodes(self) -> Iterator[NodeRow | Skipped]:
        for origin, element, properties in self._elements("node"):
            if isinstance(properties, str):
                yield Skipped(origin, properties)
                continue
            labels = properties.pop(_LABELS, None)
            key = element.attributes.get("id", "")
            # Keep the GraphML id as a property, except in exports of Rayft and APOC. Those have the
            # attribute ``labels``, and their ids are only sequence numbers.
            if "labels" not in element.attributes and properties.setdefault("id", key) != key:
                properties.setdefault("graphml_id", key)
            if labels is None:
                names = element.attributes.get("labels") or properties.pop("labels", "")
                names = names or properties.pop("labelV", "")
                labels = [name for name in str(names).split(":") if name]
            yield NodeRow(key, labels, properties, origin)

    def _relationships(self) -> Iterator[RelationshipRow | Skipped]:
        for origin, element, properties in self._elements("edge"):
            if isinstance(properties, str):
                yield Skipped(origin, properties)
                continue
            attributes = element.attributes
            kind = attributes.get("label") or properties.pop("labelE", "")
            if not kind and "label" not in properties and type(properties.get("type")) is str:
                kind = properties.pop("type")  # as Result.to_networkx names it
            kind = kind or properties.pop("label", _UNNAMED)
            start, end = attributes.get("source", ""), attributes.get("target", "")
            yield RelationshipRow(start, end, str(kind), properties, origin)

    def _elements(self, kind: str) -> Iterator[tuple[Origin, _Element, Any]]:
        """Yield (origin, element, properties) for each node or edge of the file.

        If the properties cannot be parsed, an error message takes their place.
        """
        name = str(self._path)
        parser = _GraphmlParser(name, kind)
        with open_bytes(self._path) as file:
            while True:
                piece = file.read(_PIECE)
                elements = parser.feed(piece)
                defaults = {
                    identity: key.default
                    for identity, key in parser.keys.items()
                    if key.default is not None and key.element in (kind, "all")
                }
                for element in elements:
                    properties = _properties(defaults | element.data, parser.keys)
                    yield Origin(name, element.line), element, properties
                if not piece:
                    return


def _properties(texts: Mapping[str, str], keys: Mapping[str, _Key]) -> dict[str, Any] | str:
    found: dict[str, Any] = {}
    for identity, text in texts.items():
        key = keys.get(identity) or _Key(identity, "string")
        try:
            if key.type == "string":
                found[key.name] = text
            elif key.type == _LABELS:
                found[_LABELS] = split_list(text, DEFAULT_READING.array_delimiter, escaped=True)
            elif key.type.endswith(("[]", "}")):
                members = split_list(text, DEFAULT_READING.array_delimiter, escaped=True)
                found[key.name] = parse_list(members, key.type, DEFAULT_READING)
            else:
                found[key.name] = parse_scalar(text, key.type, DEFAULT_READING)
        except (ValueError, KeyError) as error:
            return f"property {key.name!r}: {error}"
    return found
