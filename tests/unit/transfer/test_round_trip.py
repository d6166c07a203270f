"""All types of values and all kinds of names, out to files of each form and in again, twice."""

from collections.abc import Iterator, Mapping, Sequence
from io import StringIO
from pathlib import Path
from typing import Any

import pytest

from rayft.graph.cypher.syntax.literals import cypher_name
from rayft.graph.engine import QueryLimits
from rayft.graph.storage.base.value_codec import encode_value
from rayft.graph.values.number_vectors import NumberVector
from rayft.transfer.cypher_writer import CypherWriter
from rayft.transfer.entities import GraphWriter
from rayft.transfer.existing import has_first_nodes
from rayft.transfer.graphml import GraphMLWriter
from rayft.transfer.importer import Importer
from rayft.transfer.json_lines import JsonLinesWriter
from rayft.transfer.keyed_rows import KeyedRows
from rayft.transfer.script_runner import ScriptRunner
from rayft.transfer.tables.csv_writer import CsvWriter
from rayft.transfer.tables.parquet_files import ParquetWriter
from tests.unit.transfer.graph_stand_in import Graph, sources_in

pytestmark = pytest.mark.extended(needs="whole servers")

# Each as Cypher makes it.
VALUES = {
    "true": "true",
    "largest": "9223372036854775807",
    "smallest": "-9223372036854775808",
    "float": "0.1",
    "whole float": "5.0",
    "minus zero": "-0.0",
    "tiny": "5e-324",
    "not a number": "0.0 / 0.0",
    "infinite": "-1.0 / 0.0",
    "empty": "''",
    "blanks": "'  a  '",
    "lines": "'a\\nb\\r\\nc\\td\\r'",
    "quotes": "'a \"b\", c;\\\\ \\'d'",
    "formula": "'=1+1'",
    "guarded": "'\\'=1+1'",
    "number as text": "'007'",
    "letters": "'ü 漢字 🐍'",
    "date": "date('2024-02-29')",
    "early": "date('0001-01-01')",
    "time": "time('12:34:56.789012345+05:30')",
    "local time": "localtime('23:59:59.999999999')",
    "local date-time": "localdatetime('1969-12-31T23:59:59.000000001')",
    "date-time": "datetime('2024-07-01T12:00:00.123456789+05:30')",
    "zoned": "datetime('2024-10-27T02:30:00+01:00[Europe/Paris]')",
    "duration": "duration({months: 14, days: -3, seconds: 5, nanoseconds: 999999999})",
    "negative duration": "duration({seconds: -1, nanoseconds: -5})",
    "plane": "point({x: 1.5, y: -2.5})",
    "space": "point({x: 1, y: 2, z: 3})",
    "earth": "point({longitude: 13.4, latitude: 52.5})",
    "sky": "point({longitude: 13.4, latitude: 52.5, height: 100})",
    "uuid": "uuid('9e32e8b5-6f8c-4c8c-b0d2-0f6f1c3a5d7e')",
    **{
        f"vector {kind}": f"vector([1, -2, 3], 3, {kind})"
        for kind in ("INTEGER8", "INTEGER16", "INTEGER32", "INTEGER", "FLOAT32", "FLOAT")
    },
    "vector beyond doubles": "vector([9007199254740993], 1, INTEGER)",
    "bytes": "apoc.util.compress('\\u0000;ÿ', {compression: 'NONE', charset: 'ISO-8859-1'})",
    "no bytes": "apoc.util.compress('', {compression: 'NONE'})",
    "integers": "[1, -2]",
    "floats": "[0.5, 0.0 / 0.0, 1.0 / 0.0]",
    "strings": "['a;b', '\\\\', '', '=1', 'a\\nb', '\"']",
    "only an empty string": "['']",
    "truths": "[true, false]",
    "dates": "[date('2024-01-01')]",
    "times": "[time('12:00+01:00')]",
    "date-times": "[datetime('2024-07-01T12:00[Europe/Paris]')]",
    "durations": "[duration('P1D')]",
    "points": "[point({x: 1, y: 2})]",
    "uuids": "[uuid('9e32e8b5-6f8c-4c8c-b0d2-0f6f1c3a5d7e')]",
    "nothing": "[]",
}
NESTED_VALUES = {
    "all in a map": f"{{{', '.join(f'{cypher_name(n)}: {v}' for n, v in VALUES.items())}}}",
    "all in a list": f"[{', '.join(VALUES.values())}, null]",
    "empty map": "{}",
    "plain map": "{a: [1, 2.0, true, null], `=b;\\`: {c: '\"\\n'}}",
    "numbers": "[1, 2.5]",
    "only null": "[null]",
    "like a typed value": "[{`$type`: 'date', `$value`: '2024-02-29'}]",
}
NAMES = ("A b", "=B", "C:D;", "it's", '"Q"', "`", "a\nb", "E,F", "Ü", "1", "\\", " blank ", "null")


def empty() -> Graph:
    graph = Graph()
    graph.limits = QueryLimits(nested_properties=True)
    return graph


def filled() -> Graph:
    """A node and a relationship with all values, and others with each name."""
    graph, values = empty(), VALUES | NESTED_VALUES
    pairs = ", ".join(f"{cypher_name(name)}: {text}" for name, text in values.items())
    graph.run(f"CREATE (a:All {{{pairs}}})-[r:HAS]->(b) SET r = properties(a)", {})
    for name in NAMES:
        graph.run(
            "MATCH (a:All) CREATE (a)-[r:$($name)]->(b:$($names)) SET r[$name] = 1, b[$name] = 2",
            {"name": name, "names": [name, "Named"]},
        )
    return graph


def nodes(graph: Graph) -> Sequence[Any]:
    return graph.run("MATCH (n) RETURN id(n), labels(n), properties(n)", {})


def relationships(graph: Graph) -> Sequence[Any]:
    return graph.run("MATCH (a)-[r]->(b) RETURN id(a), id(b), type(r), properties(r)", {})


def contents(graph: Graph) -> list[Any]:
    """All but the ids, with values as bytes: equal ones of one type have the same."""
    held = {key: (sorted(labels), encoded(found)) for key, labels, found in nodes(graph)}
    ends = [(held[a], held[b], kind, encoded(found)) for a, b, kind, found in relationships(graph)]
    return [sorted(held.values()), sorted(ends)]


def encoded(properties: Mapping[str, Any]) -> list[tuple[str, bytes]]:
    return sorted((name, encode_value(value)) for name, value in properties.items())


def as_driver_gives(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: as_driver_gives(member) for key, member in value.items()}
    if type(value) is list:
        return list(map(as_driver_gives, value))
    if not isinstance(value, NumberVector):
        return value
    vector = pytest.importorskip("neo4j.vector")  # of version 6
    kinds = ("i8", "i16", "i32", "i64", "f32", "f64")
    return vector.Vector(value.to_native(), kinds[value.kind])


def written(graph: Graph, form: str, folder: Path) -> Path:
    """The graph as files; what an import is given."""
    folder.mkdir()
    path = folder / f"graph.{form}"
    if form in ("csv", "parquet"):
        path = folder / "graph"
        write(graph, CsvWriter(path) if form == "csv" else ParquetWriter(path))
        return path
    with path.open("w", encoding="utf-8") as file:
        if form == "jsonl":
            write(graph, JsonLinesWriter(file))
        elif form == "graphml":
            write(graph, GraphMLWriter(file, StringIO()))
        else:
            write(graph, CypherWriter(file, []))
    return path


def write(graph: Graph, writer: GraphWriter) -> None:
    for key, labels, properties in nodes(graph):
        writer.node(key, labels, as_driver_gives(properties))
    for start, end, kind, properties in relationships(graph):
        writer.relationship(start, end, kind, as_driver_gives(properties))
    has_cells = isinstance(writer, CsvWriter | ParquetWriter | GraphMLWriter)
    assert any("as JSON text" in note for note in writer.finish()) == has_cells


def read(path: Path) -> Graph:
    graph = empty()
    if path.suffix == ".cypher":
        runner = ScriptRunner(graph, path)
        runner.run(lambda: None)
    else:
        runner = Importer(graph, "name", "files", skipped_max=0)
        runner.run(KeyedRows(sources_in([path], nested=True)))
        found = [has_first_nodes(graph, source) for source in sources_in([path], nested=True)]
        assert any(found), "a second import would be noticed"
    runner.forget()
    return graph


@pytest.fixture(scope="module")
def original() -> Iterator[Graph]:
    yield filled()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("form", ["csv", "parquet", "jsonl", "graphml", "cypher"])
def test_a_graph_comes_back_twice(form: str, original: Graph, tmp_path: Path) -> None:
    if form == "parquet":
        pytest.importorskip("pyarrow")
    graph = original
    for number in range(2):
        graph = read(written(graph, form, tmp_path / str(number)))
        assert contents(graph) == contents(original)
