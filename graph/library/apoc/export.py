"""``apoc.export.json.query`` and ``apoc.export.csv.query``: export a query's rows as text.

The text is returned to the client (``stream: true``). No file is written, because any server may
run the statement.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import count, islice
from typing import Any, Final

from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.errors import CypherError
from rayft.graph.library.apoc.conversions import json_text, json_value
from rayft.graph.library.apoc.paths import elements
from rayft.graph.library.apoc.support.definition import Namespace, failure
from rayft.graph.library.apoc.support.selection import ends_of, ids_of
from rayft.graph.library.apoc.support.statements import prepare_statement, rows_of
from rayft.graph.library.apoc.support.values import check_chars, properties_from, text_of
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef
from rayft.graph.values.spreadsheets import guarded

EXPORT = Namespace()
Config = Mapping[str, Any]

_PROGRESS: Final = (
    "(file :: STRING, source :: STRING, format :: STRING, nodes :: INTEGER, "
    "relationships :: INTEGER, properties :: INTEGER, time :: INTEGER, rows :: INTEGER, "
    "batchSize :: INTEGER, batches :: INTEGER, done :: BOOLEAN, data :: ANY)"
)
_BATCH_ROWS: Final = 20_000
_JSON_FORMATS: Final = ("JSON_LINES", "ARRAY_JSON", "JSON", "JSON_ID_AS_KEYS")
_QUOTES: Final[Mapping[Any, str]] = {
    True: "always",
    False: "none",
    "always": "always",
    "ifNeeded": "ifNeeded",
    "none": "none",
}


def _run_export_query(
    call: Call, text: str | None, file: str | None, config: Config
) -> tuple[tuple[str, ...], Iterator[dict[str, Any]]]:
    """The columns and the rows of the statement to export."""
    if file or not (config.get("stream") or config.get("streamStatements")):
        raise ValueError(
            "the servers write no files. Pass null as the file and {stream: true}, and read the"
            " column `data`; or use the command 'rayft export'."
        )
    try:
        prepared = prepare_statement(call.execution.context, text or "", writes=False)
    except CypherError as error:
        if error.code == "Neo.ClientError.Statement.SyntaxError":
            raise failure(str(error)) from error
        raise
    return prepared.fields, rows_of(call.execution, prepared, {**(config.get("params") or {})})


def _type(context: Context, relationship: RelationshipRef) -> Any:
    return context.root.type_name(context.root.relationship_types(ids_of([relationship])).item(0))


@dataclass(slots=True)
class _JsonWriter:
    """Converts values to JSON types, and counts entities and properties as APOC does."""

    context: Context
    node_properties: bool
    relationship_properties: bool
    nodes: int = 0
    relationships: int = 0
    properties: int = 0

    def value(self, value: Any) -> Any:
        if type(value) is NodeRef:
            self.nodes += 1
            self.properties += len(properties_from(self.context, value))
            return {"type": "node", **self._node(value)}
        if type(value) is RelationshipRef:
            return self._relationship(value)
        if type(value) is PathRef:
            return {
                "length": len(value.relationships),
                "rels": [self.value(RelationshipRef(id)) for id in value.relationships],
                "nodes": [self.value(NodeRef(id)) for id in value.nodes],
            }
        if isinstance(value, dict):
            return {key: self.value(item) for key, item in value.items()}
        if type(value) in (list, tuple):
            return [self.value(item) for item in value]
        self.properties += 1
        return json_value(self.context, value)

    def _node(self, node: NodeRef) -> dict[str, Any]:
        properties = properties_from(self.context, node) if self.node_properties else {}
        parts = {
            "id": str(node.id),
            "labels": sorted(self.context.root.labels_of(node.id)),
            "properties": json_value(self.context, properties),
        }
        return {name: part for name, part in parts.items() if part}

    def _relationship(self, relationship: RelationshipRef) -> dict[str, Any]:
        properties = properties_from(self.context, relationship)
        self.relationships += 1
        self.properties += len(properties)
        start, end = (self._node(NodeRef(id)) for id in ends_of(self.context.root, relationship))
        parts = {
            "type": "relationship",
            "id": str(relationship.id),
            "label": _type(self.context, relationship),
            "properties": json_value(
                self.context, properties if self.relationship_properties else {}
            ),
            "start": start,
            "end": end,
        }
        return {name: part for name, part in parts.items() if part}


@EXPORT.procedure(
    "apoc.export.json.query(statement :: STRING, file :: STRING, config = {} :: MAP) :: "
    + _PROGRESS,
    "The rows of a statement that reads, as JSON Lines in `data`: {stream: true, params: {}}.",
)
def export_json(call: Call, text: str | None, file: str | None, config: Any) -> Iterator[Any]:
    config = config or {}
    form = str(config.get("jsonFormat", "JSON_LINES")).upper()
    if form not in _JSON_FORMATS:
        raise ValueError(f"`jsonFormat` must be one of {', '.join(_JSON_FORMATS)}.")
    fields, rows = _run_export_query(call, text, file, config)
    of_nodes = bool(config.get("writeNodeProperties", True))
    of_relationships = bool(config.get("writeRelationshipProperties", of_nodes))
    writer = _JsonWriter(call.execution.context, of_nodes, of_relationships)
    lines = list(_limited(json_text(writer.value(row)) for row in rows))
    data = f"[{','.join(lines)}]" if form == "ARRAY_JSON" else "\n".join(lines)
    counts = (writer.nodes, writer.relationships, writer.properties)
    written = len(lines) + writer.nodes + writer.relationships
    # The values are those of the columns ``_PROGRESS``.
    yield None, _source(fields), "json", *counts, 0, written, -1, int(not lines), True, data


def _source(fields: tuple[str, ...]) -> str:
    return f"statement: cols({len(fields)})"


def _limited(lines: Iterator[str]) -> Iterator[str]:
    """Pass the lines on, and raise an error if their total exceeds the limit for a string."""
    chars = 0
    for line in lines:
        chars += len(line) + 1
        check_chars(chars)
        yield line


def _cell_json(context: Context, value: Any) -> Any:
    """Convert a value for the JSON text in a CSV cell."""
    if type(value) in (NodeRef, RelationshipRef):
        held = json_value(context, properties_from(context, value))
        if type(value) is NodeRef:
            labels = sorted(context.root.labels_of(value.id))
            return {"id": value.id, "labels": labels, "properties": held}
        start, end = ends_of(context.root, value)
        name = _type(context, value)
        return {"id": value.id, "type": name, "start": start, "end": end, "properties": held}
    if type(value) is PathRef:
        value = elements(value)
    if isinstance(value, dict):
        return {key: _cell_json(context, item) for key, item in value.items()}
    if type(value) in (list, tuple):
        return [_cell_json(context, item) for item in value]
    return json_value(context, value)


@dataclass(frozen=True, slots=True)
class _ApocCsvWriter:
    """Writes CSV in APOC's format.

    With ``marks_nulls``, null is an unquoted empty cell, and an empty string is quoted unless
    quoting is off. Unless ``is_raw``, text that a spreadsheet would run gets an apostrophe.
    """

    context: Context
    delimiter: str
    quotes: str
    marks_nulls: bool
    is_raw: bool

    def line(self, values: Any) -> str:
        return self.delimiter.join(map(self._cell, values)) + "\n"

    def _cell(self, value: Any) -> str:
        if value is None:
            return '""' if self.quotes == "always" and not self.marks_nulls else ""
        nested = type(value) in (list, tuple, dict, NodeRef, RelationshipRef, PathRef, bytes)
        if nested or isinstance(value, driver.Point):
            text = json_text(_cell_json(self.context, value))
        elif isinstance(value, str) and not self.is_raw:
            text = guarded(value)
        else:
            text = text_of(value)
        needed = any(part in text for part in (self.delimiter, '"', "\n", "\r"))
        needed = needed or (self.marks_nulls and not text)
        if self.quotes == "always" or (self.quotes == "ifNeeded" and needed):
            return '"' + text.replace('"', '""') + '"'
        return text


@EXPORT.procedure(
    f"apoc.export.csv.query(query :: STRING, file :: STRING, config :: MAP) :: {_PROGRESS}",
    "The rows of a statement that reads, as CSV in `data`, one row for each batch: "
    "{stream: true, params: {}, batchSize: 20000, delim: ',', quotes: 'always', raw: false}.",
)
def export_csv(call: Call, text: str | None, file: str | None, config: Any) -> Iterator[Any]:
    config = config or {}
    size = config.get("batchSize", _BATCH_ROWS)
    quotes = config.get("quotes", "always")
    if type(size) is not int or size < 1:
        raise ValueError("`batchSize` must be a positive Integer.")
    if quotes not in _QUOTES:
        raise ValueError("`quotes` must be 'always', 'ifNeeded' or 'none'.")
    fields, rows = _run_export_query(call, text, file, config)
    delimiter = str(config.get("delim") or ",")
    marks_nulls = bool(config.get("differentiateNulls"))
    writer = _ApocCsvWriter(
        call.execution.context, delimiter, _QUOTES[quotes], marks_nulls, config.get("raw") is True
    )
    header = writer.line(fields)
    written = 0
    for batch in count(1):
        lines = list(_limited(writer.line(row.values()) for row in islice(rows, size)))
        written += len(lines)
        data = header + "".join(lines)
        header = ""
        done = len(lines) < size
        call.budget.charge(len(data))
        cells = written * len(fields)
        yield None, _source(fields), "csv", 0, 0, cells, 0, written, size, batch, done, data
        if done:
            return
