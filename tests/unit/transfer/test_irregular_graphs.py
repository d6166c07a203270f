"""An import costs what its rows hold, however many labels, types and keys they have among them."""

import json
from pathlib import Path
from unittest.mock import patch

import pytest

from rayft.graph.engine import QueryLimits
from rayft.graph.errors import GraphError
from rayft.transfer.existing import has_first_nodes
from rayft.transfer.importer import Importer
from rayft.transfer.keyed_rows import KeyedRows
from rayft.transfer.tables.csv_writer import CsvWriter
from tests.queries.growth.steps import cost_of
from tests.unit.transfer.graph_stand_in import Crash, Graph, sources_in

pytestmark = pytest.mark.extended(needs="whole servers")

VALUES = [7, "text", 2.5, [1, 2], True]


def properties(row, names):
    return {f"k{(3 * row + i) % names}": VALUES[(row + i) % 5] for i in range(3)} | {"row": row}


def ring(path: Path, rows: int, names: int):
    """A ring of nodes, whose labels, types and keys cycle through a given number of names."""
    lines = []
    for row in range(rows):
        values, name = properties(row, names), f"N{row % names}"
        ends = {"start": {"id": row}, "end": {"id": (row + 1) % rows}}
        lines.append({"type": "node", "id": row, "labels": ["Thing", name], "properties": values})
        lines.append({"type": "relationship", "label": name, "properties": values, **ends})
    path.write_text("".join(json.dumps(line) + "\n" for line in lines))
    return sources_in([path])


def imported(graph, sources):
    return Importer(graph, "name", "files", skipped_max=9).run(KeyedRows(sources))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("crash", [0, 3, 8])
def test_every_value_arrives_once(tmp_path, monkeypatch, crash) -> None:
    monkeypatch.setattr("rayft.transfer.entity_batches._ROWS", 100)
    graph, sources = Graph(), ring(tmp_path / "ring.jsonl", 300, 900)
    assert all(batch.maps for batch in (*sources[0].nodes(), *sources[0].relationships()))
    if crash:
        graph.crash = crash
        with pytest.raises(Crash):
            imported(graph, sources)
    imported(graph, sources)
    found = graph.run(
        "MATCH (a:Thing)-[r]->(b) "
        "RETURN properties(a), properties(r), [l IN labels(a) WHERE l <> 'Thing'], type(r), b.row "
        "ORDER BY a.row",
        {},
    )
    assert found == [
        [properties(row, 900), properties(row, 900), [f"N{row}"], f"N{row}", (row + 1) % 300]
        for row in range(300)
    ]
    assert has_first_nodes(graph, sources[0]) and not has_first_nodes(Graph(), sources[0])


def test_a_row_that_breaks_a_constraint_is_left_out(tmp_path) -> None:
    graph = Graph()
    graph.run("CREATE CONSTRAINT FOR (n:Thing) REQUIRE n.row IS UNIQUE", {})
    graph.run("CREATE (:Thing {row: 50})", {})
    report = imported(graph, ring(tmp_path / "ring.jsonl", 100, 300))
    assert (report.nodes, report.relationships) == (99, 98)
    assert [row.origin.line for row in report.skipped] == [101, 100, 102]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("denied", [(), ("db.labels", "db.relationshipTypes")])
def test_rows_of_many_types_find_what_the_graph_has(tmp_path, denied) -> None:
    def authorize(right, name):
        if name in denied:
            raise GraphError("denied", code="Neo.ClientError.Security.Forbidden")

    graph, nodes, links = Graph(), tmp_path / "nodes.csv", tmp_path / "links.csv"
    graph.limits = QueryLimits(authorize=authorize)
    nodes.write_text("id:ID,:LABEL\na,Thing\n")
    for types in (20, 50):
        links.write_text(":START_ID,:END_ID,:TYPE\n" + "".join(f"a,a,T{n}\n" for n in range(types)))
        importer = Importer(graph, f"{types} types", "files", skipped_max=0)
        report = importer.run(KeyedRows(sources_in([nodes, links])))
    assert (report.relationships, report.existing) == (30, 21)


@pytest.mark.slow
def test_twice_the_rows_with_twice_the_names_cost_twice_as_much(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("rayft.transfer.importer._ahead", iter)  # in this thread

    def cost(rows):
        graph, sources = Graph(), ring(tmp_path / f"{rows}.jsonl", rows, 3 * rows)
        with patch.object(graph, "run", wraps=graph.run) as run:
            return cost_of(lambda: imported(graph, sources)).lines.total(), run.call_count

    cost(30)  # loads modules, and plans the statements
    (lines, statements), (more_lines, more_statements) = cost(100), cost(200)
    assert more_lines < 2.3 * lines
    assert more_statements == statements


@pytest.mark.slow
def test_the_mapping_of_an_export_takes_as_long_for_each_of_many_files(tmp_path) -> None:
    def cost(names):
        writer = CsvWriter(folder := tmp_path / str(names))
        for row in range(names):
            writer.node(row, [f"N{row}"], {})
            writer.relationship(row, 0, f"N{row}", {})
        writer.finish()
        lines = cost_of(lambda: sources_in([folder])).lines
        return sum(count for place, count in lines.items() if "proposal.py" in str(place))

    assert 0 < cost(80) < 2.1 * cost(40)
