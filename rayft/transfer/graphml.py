"""Reads and writes GraphML, compatibly with Gephi, yEd, NetworkX and APOC.

GraphML has only a few scalar types. Other values are written as text, and the ``<desc>`` of their
``<key>`` names the real type. Labels are stored in the attribute ``labels`` (``:Person:Writer``),
and relationship types in ``label``. Labels that contain a colon are also stored under a separate
key. TinkerPop uses the keys ``labelV`` and ``labelE`` instead.
"""

import re
import shutil
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from pathlib import Path
from typing import IO, Any, Final, NamedTuple
from xml.etree.ElementTree import Element, ParseError, XMLPullParser, tostring
from xml.sax.saxutils import escape, quoteattr

from rayft.transfer.entities import EntityRow, FileProblem, Origin, Skipped, keep_id
from rayft.transfer.keyed_rows import GraphFile
from rayft.transfer.sources.spool_file import SpoolFile
from rayft.transfer.tables.csv_columns import is_type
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
_LINE_BYTES: Final = 1 << 12  # a longer line is parsed in pieces, which keeps the tree small
_PARTS: Final = frozenset({"graphml", "key", "graph", "node", "edge", "hyperedge"})
# The attributes that are no data: those of GraphML, of APOC, and of other namespaces.
_STRUCTURE: Final = re.compile(r"(id|source|target|labels?|edgedefault|directed)$|parse\.|\{")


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
        shutil.copyfileobj(self._body, self._file, _PIECE)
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


class _Key(NamedTuple):
    """A GraphML ``key``, which declares the name and type of ``data`` elements."""

    name: str
    type: str = "string"


def _key(element: Element, origin: Origin) -> _Key:
    if "id" not in element.attrib:
        raise FileProblem(
            f"{origin}: this <key> has no id. Add the id that its <data> elements refer to"
        )
    kind = element.get("attr.type", "string")
    listed = element.get("attr.list")
    kind = f"{_READ.get(listed, listed)}[]" if listed else _READ.get(kind, kind)
    described = element.findtext("{*}desc", "")
    if described in (_LABELS, "[]") or is_type(described):
        kind = described
    name = element.get("attr.name") or element.get("yfiles.type") or element.attrib["id"]
    return _Key(_LABELS if kind == _LABELS else name, kind)


def _elements(path: Path) -> Iterator[tuple[str, Element, Origin, str]]:
    """Yield the keys, graphs, nodes and edges as they end, each with the id of the node it is in.

    The file is fed line by line, because the parser tells no positions.
    """
    parser: Any = XMLPullParser(("start", "end"))
    stack: list[tuple[Element, int]] = []
    line = 1
    with open_bytes(path) as file:
        for piece in iter(lambda: file.readline(_LINE_BYTES), b""):
            if not stack and b"<!ENTITY" in piece:
                raise FileProblem(f"{path} declares XML entities, which are not allowed")
            parser.feed(piece)
            for event, element in parser.read_events():
                name = _local_name(element.tag)
                if not stack and name != "graphml":
                    raise FileProblem(f"{path} is XML, but not GraphML: it begins with <{name}>")
                if event == "start":
                    stack.append((element, line))
                elif name not in _PARTS:
                    stack.pop()
                else:
                    origin = Origin(str(path), stack.pop()[1])
                    yield name, element, origin, stack[-2][0].get("id", "") if stack[2:] else ""
                    if stack:
                        stack[-1][0].remove(element)
            line += piece.endswith(b"\n")
    parser.close()


@lru_cache(maxsize=256)
def _local_name(tag: str) -> str:
    return tag.rpartition("}")[2]


class GraphMLSource(GraphFile):
    """A GraphML file as a source of nodes and relationships."""

    def __init__(self, path: Path, spool: SpoolFile) -> None:
        self._path = path
        with open_bytes(path) as file:
            pieces = iter(lambda: file.read(_PIECE), b"")
            super().__init__(spool, sum(piece.count(b"\n") for piece in pieces))

    def rows(self) -> Iterator[tuple[bool, EntityRow | Skipped]]:
        keys: dict[str, _Key] = {}
        defaults: dict[str, dict[str, Element]] = {name: {} for name in _PARTS}
        try:
            for name, element, origin, parent in _elements(self._path):
                if name == "key":
                    keys[element.attrib["id"]] = _key(element, origin)
                    owner = element.get("for", "all")
                    for default in element.iterfind("{*}default"):
                        for one in {"node", "edge"} if owner == "all" else {owner} & _PARTS:
                            defaults[one][element.attrib["id"]] = default
                    continue
                is_node = not name.endswith("edge")
                try:
                    properties = _properties(element, keys, defaults[name])
                except ValueError as error:
                    yield is_node, Skipped(origin, str(error))
                else:
                    for row in _row(name, element.attrib, properties, origin, parent):
                        yield is_node, row
        except ParseError as error:
            raise FileProblem(
                f"{self._path}:{error.position[0]}: this is not XML: {error}"
            ) from None


def _row(
    name: str, attributes: dict[str, str], properties: dict[str, Any], origin: Origin, parent: str
) -> Iterator[EntityRow | Skipped]:
    """Yield an element's row. A graph is a node only if it has data of its own."""
    key = attributes.get("id", "")
    if name == "hyperedge":
        yield Skipped(origin, "a relationship has two ends, so it cannot hold a hyperedge")
    elif name == "edge":
        if not re.fullmatch(r"e?\d*", key):
            keep_id(properties, key, "graphml_id")
        kind = attributes.get("label") or properties.pop("labelE", "")
        if not kind and "label" not in properties and type(properties.get("type")) is str:
            kind = properties.pop("type")  # as Result.to_networkx names it
        kind = kind or properties.pop("label", _UNNAMED)
        ends = [attributes.get(side, "") for side in ("source", "target")]
        yield EntityRow(ends, [str(kind)], properties, origin)
    elif name == "node":
        # The exports of Rayft and APOC have the attribute ``labels``, and only count their nodes.
        if not ("labels" in attributes and re.fullmatch(r"n\d+", key)):
            keep_id(properties, key, "graphml_id")
        others = {"label": attributes.get("label"), "graphml_parent": parent}
        properties = {name: text for name, text in others.items() if text} | properties
        if (labels := properties.pop(_LABELS, None)) is None:
            names = attributes.get("labels") or properties.pop("labels", "")
            labels = [*filter(None, str(names or properties.pop("labelV", "")).split(":"))]
        yield EntityRow([key], labels, properties, origin)
    elif any(value != "" for value in properties.values()):
        yield EntityRow([f"\0{name} {key} {origin}"], ["Graph"], properties, origin)


def _properties(
    element: Element, keys: Mapping[str, _Key], defaults: Mapping[str, Element]
) -> dict[str, Any]:
    """Parse an element's data, its description and its own attributes. Raises ``ValueError``."""
    cells = [
        (keys.get(child.get("key", "")) or _Key(child.get("key", "desc")), child)
        for child in element
        if _local_name(child.tag) in ("data", "desc")
    ]
    found = {key.name: _value(key, child) for key, child in cells}
    if len(found) < len(cells):
        raise ValueError("two <data> elements have the same name; rename or remove one")
    for identity, default in defaults.items():
        if keys[identity].name not in found:
            found[keys[identity].name] = _value(keys[identity], default)
    return {n: text for n, text in element.items() if not _STRUCTURE.match(n)} | found


def _value(key: _Key, data: Element) -> Any:
    text = data.text or ""
    if len(data):  # markup, such as the shape and the label of a node of yEd
        is_empty = not any(one.attrib or (one.text or "").strip() for one in data.iterfind(".//*"))
        return (text + "".join(tostring(one, "unicode") for one in data if not is_empty)).strip()
    try:
        if key.type == _LABELS or key.type.endswith(("[]", "}")):
            members = split_list(text, DEFAULT_READING.array_delimiter, escaped=True)
            return (
                members if key.type == _LABELS else parse_list(members, key.type, DEFAULT_READING)
            )
        return text if key.type == "string" else parse_scalar(text, key.type, DEFAULT_READING)
    except (ValueError, KeyError) as error:
        raise ValueError(f"property {key.name!r}: {error}") from None
