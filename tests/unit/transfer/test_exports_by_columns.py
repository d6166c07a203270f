"""An export writes the same from columns in buffers as from the objects of their values."""

import re
from itertools import pairwise
from types import SimpleNamespace

import pyarrow.parquet as pq
import pytest

import rayft
from rayft.bolt.columns import ColumnKind, value_columns
from rayft.graph.values.temporal.vector import pack
from rayft.transfer.entities import FileProblem
from rayft.transfer.export_cells import entity_blocks
from rayft.transfer.export_files import write_graph
from rayft.transfer.exporter import ExportReader
from rayft.transfer.row_files import write_batches
from tests.unit.frames.test_results_from_buffers import TEMPORALS, received
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="whole servers")

TEXTS = [
    *(
        "word",
        "",
        " a",
        "a\u00a0",
        "\u2003",
        "a\x1f",
        "é",
        "😀",
        'say "a"',
        "a,b",
        "a;b",
        "a\\b",
        "a\nb",
    ),
    *("=1", "''+1", "\uff1d", "\tb", "a\n=b", "\0", "\x7f\u2028", "NULL", "007", "Total", "x"),
]
FLOATS = [0.0, -0.0, 1.0, 1e16, 1e-7, 5e-324, 1.7976931348623157e308, 0.1]
DATES = ["0001-01-01", "9999-12-31", "1969-12-31"]
VALUES = {
    "texts": TEXTS,
    "integers": [0, -(2**63), 2**63 - 1, 7],
    "floats": FLOATS,
    "infinite": [1.5, float("nan"), float("inf"), -float("inf")],
    "booleans": [True, False],
    "text_lists": [["a", "b"], *([text] for text in TEXTS), ["", ""], ["a", "=b"]],
    "integer_lists": [[1, 2], [-1], [2**63 - 1]],
    "float_lists": [FLOATS, [-1.5]],
    "boolean_lists": [[True, False], [False]],
    **{
        name: Graph().column(f"UNWIND {texts} AS text RETURN {name}(text)")
        for name, texts in {**TEMPORALS, "date": DATES}.items()
    },
}
# An export writes a property with such values row by row.
UNUSUAL = {
    "mixed": [1, "a", [1.5]],
    "infinite_lists": [[1.5], [float("nan")]],
    "date_lists": [VALUES["date"]],
}
IN_ROWS = {**VALUES, **UNUSUAL, "sparse_lists": [[], ["a", None]], "empty_lists": [[], [1]]}


def contents(path):
    if path.is_dir():
        found = {file.name: contents(file) for file in path.iterdir()}
        # A line of a graph's CSV may lack the empty cells of columns that only later rows have.
        return {
            name: re.sub(b",+\n", b"\n", data) if name.endswith(".csv") else data
            for name, data in found.items()
        }
    if path.suffix != ".parquet":
        return path.read_bytes()
    table = pq.read_table(path)
    return table.schema, [one.combine_chunks().to_string(window=10**6) for one in table.columns]


def written_rows(path, form, batches, raw):
    try:
        return write_batches(path, form, ["x", "y"], batches, raw=raw), contents(path)
    except FileProblem as error:
        return str(error)


@pytest.mark.parametrize(
    ("form", "raw"), [("csv", False), ("csv", True), ("jsonl", False), ("parquet", False)]
)
@pytest.mark.parametrize("name", IN_ROWS)
def test_rows(tmp_path, name, form, raw):
    values = IN_ROWS[name]
    path = tmp_path / f"rows.{form}"

    def column(some):
        typed = received((name in TEMPORALS and pack(some)) or some)
        assert name == "mixed" or some != values or typed.kind is not ColumnKind.VALUES
        return typed

    cases = [[values], [[None, *values]], [values, [1], ["a"]]]
    cases += [[values[:1], [value]] for value in values]
    for pieces in cases:
        typed = [[column(some) if some[-1] in values else received(some)] * 2 for some in pieces]
        plain = [value_columns([[one] * 2 for one in batch[0].values()]) for batch in typed]
        assert written_rows(path, form, typed, raw) == written_rows(path, form, plain, raw)


class Snapshot:
    """Stands for a transaction of the driver, and for one of the handle."""

    def __init__(self, graph):
        self.graph = graph
        self.blocks = 0

    def run(self, text):
        if text.startswith("MATCH") and "count(" not in text:
            return Rows(self.graph, text)
        return self.graph.run(text) if text.startswith("MATCH") else []

    def column_batches(self, rows):
        _, [vector] = self.graph.result(rows.text).next_vectors(10_000)
        # The short batches are written row by row.
        for start, stop in pairwise((0, 3, 200, 205, len(vector))):
            column = received(vector.slice(start, stop))
            assert column.kind is ColumnKind.ENTITY
            self.blocks += len(entity_blocks(column) or ())
            yield [column]


class Rows:
    def __init__(self, graph, text):
        self.graph = graph
        self.text = text

    def __iter__(self):
        return (SimpleNamespace(values=list(row).copy) for row in self.graph.run(self.text))


def graph_of(values, labels):
    """Nodes with loops, of which every other has the labels. Some lack properties, and one all."""
    rows = [
        {
            key: some[i // 2 % len(some)]
            for k, (key, some) in enumerate(values.items())
            if (i + k) % 7 > 2
        }
        for i in range(400)
    ]
    graph = Graph(chunk_rows=8_192)
    graph.run(
        "UNWIND range(0, 400) AS i CREATE (n:$([[], $labels][i % 2])) "
        "CREATE (n)-[r:$(['R', $labels[-1]][i % 2])]->(n) SET n = $rows[i], r = $rows[i]",
        rows=[*rows, {}],
        labels=labels,
    )
    return graph


@pytest.mark.sampled(5)
@pytest.mark.parametrize("form", ["csv", "jsonl", "parquet", "graphml", "cypher"])
@pytest.mark.parametrize("unusual", [None, *UNUSUAL])
def test_graphs(tmp_path, form, unusual):
    values = VALUES | ({unusual: UNUSUAL[unusual]} if unusual else {})
    if form == "graphml":
        values = {key: some for key, some in values.items() if not key.startswith("text")}
    snapshot = Snapshot(graph_of(values, ["A", '=b "é"']))
    found = []
    for name, batches in {"columns": snapshot.column_batches, "rows": None}.items():
        reader = ExportReader(snapshot, batches)
        notes = write_graph(reader, form, tmp_path / name, False, lambda count: None)
        found.append((notes, contents(tmp_path / name)))
    assert found[0] == found[1]
    assert snapshot.blocks == (0 if unusual else 8)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("form", ["csv", "jsonl", "parquet"])
@pytest.mark.parametrize(("second", "kind"), [("y", "ENTITY"), ("y {.date, .texts, .no}", "MAP")])
def test_whole_entities_and_maps_as_rows(tmp_path, form, second, kind):
    query = f"MATCH (x)-[y]->() RETURN x, {second}"
    graph = graph_of(VALUES, ["A"])
    _, vectors = graph.result(query).next_vectors(10_000)
    typed = list(map(received, vectors))
    assert [column.kind.name for column in typed] == ["ENTITY", kind]
    plain = value_columns(graph.run(query))
    path = tmp_path / f"rows.{form}"
    assert written_rows(path, form, [typed], False) == written_rows(path, form, [plain], False)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("form", "raw"), [("csv", False), ("csv", True), ("jsonl", False), ("parquet", False)]
)
def test_an_early_offset_keeps_its_seconds_in_all_rows(tmp_path, form, raw):
    """The first rows of a result arrive as records, and the later ones in columns."""
    text = "1970-01-01T12:00:00-00:44:30[Africa/Monrovia]"
    path = tmp_path / f"rows.{form}"
    with rayft.open() as db:
        create = "FOREACH (i IN range(1, 600) | CREATE (n {at: at})-[:R {at: at}]->(n))"
        db.query(f"WITH datetime($text) AS at {create}", text=text)
        query = "MATCH p = (n)-[r]->() RETURN n, r, p, n {.at} AS map, {node: n} AS nested, n.at"
        db.export(path, query=query, raw=raw)
    if form == "parquet":
        found = str(pq.read_table(path).drop_columns("n.at").to_pylist())
    else:
        found = path.read_text()
    assert set(re.findall(r"1970-01-01T[^\]]*\]", found)) == {text}


@pytest.mark.sampled(1)
@pytest.mark.filterwarnings("ignore:some text would be a formula")
@pytest.mark.parametrize("form", ["csv", "jsonl", "parquet"])
def test_an_import_restores_a_graph_that_was_written_in_blocks(tmp_path, form):
    create = """
    UNWIND range(0, 2999) AS i
    CREATE (n:$(['A', 'B'][i % 2]) {i: i, tags: ['a;', '=b'][..i % 3]})
    SET n.day = date() + duration({days: i})
    CREATE (n)-[:R {i: i, weights: [0.5, 1e20][..i % 3]}]->(n)
    """
    read = "MATCH (n)-[r]->(n) RETURN labels(n), properties(n), properties(r) ORDER BY n.i"
    with rayft.open() as db, rayft.open() as copy:
        db.query(create)
        db.export(tmp_path / f"graph.{form}")
        copy.import_files(tmp_path / f"graph.{form}")
        assert copy.query(read).data() == db.query(read).data()
