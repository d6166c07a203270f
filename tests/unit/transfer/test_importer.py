"""An import that is cut off at any moment, and started again, has each row in the graph once."""

from collections.abc import Callable
from pathlib import Path

import pytest

from rayft.client.errors import QueryError
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.transfer.entity_batches import ImportInput
from rayft.transfer.importer import Importer, ImportReport
from rayft.transfer.keyed_rows import KeyedRows
from rayft.transfer.loads import ImportStopped
from rayft.transfer.script_runner import ScriptRunner, check_script
from rayft.transfer.unfinished import undo_all, unfinished
from tests.unit.transfer.graph_stand_in import Crash, Graph, sources_in


@pytest.fixture
def sources(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[ImportInput]:
    monkeypatch.setattr("rayft.transfer.tables.csv_blocks.BLOCK_CHARS", 12)
    nodes, relationships = tmp_path / "nodes.csv", tmp_path / "relationships.csv"
    nodes.write_text("i:ID,x:int,:LABEL\n" + "".join(f"{i},{i % 9},A\n" for i in [*range(10), 3]))
    ends = "".join(f"{i},{i + 1},{i},NEXT\n" for i in range(11))
    relationships.write_text(f":START_ID,:END_ID,i:int,:TYPE\n{ends}")
    return sources_in([nodes, relationships])


def imported(graph: Graph, sources: list[ImportInput], skipped_max: int = 9) -> ImportReport:
    importer = Importer(graph, "name", "files", skipped_max=skipped_max)
    report = importer.run(KeyedRows(sources))
    importer.forget()
    return report


def test_it_is_killed_after_any_of_its_writes(sources: list[ImportInput]) -> None:
    for crash in range(1, 30):
        graph = Graph()
        graph.crash = crash
        try:
            Importer(graph, "name", "files", skipped_max=9).run(KeyedRows(sources))
            break
        except Crash:
            report = imported(graph, sources)
        assert (report.nodes, report.relationships, report.skipped_count) == (10, 9, 3)
        assert sorted(graph.values("MATCH (n) RETURN n.i")) == sorted(map(str, range(10)))
        ends = "MATCH (a)-[r]->(b) RETURN toInteger(a.i) = r.i AND toInteger(b.i) = r.i + 1"
        assert graph.values(ends) == [True] * 9
    assert crash > 8, "there were batches"


def test_rows_that_break_a_constraint_are_left_out(sources: list[ImportInput]) -> None:
    graph = Graph()
    graph.run("CREATE CONSTRAINT FOR (a:A) REQUIRE a.x IS UNIQUE", {})
    report = imported(graph, sources)
    assert (report.nodes, report.relationships) == (9, 8)
    assert [row.origin.line for row in report.skipped] == [12, 11, 10, 11, 12]
    assert "already exists" in report.skipped[1].reason


def test_an_import_that_stopped_is_undone(sources: list[ImportInput]) -> None:
    graph = Graph()
    graph.run("CREATE (:Mine)", {})
    with pytest.raises(ImportStopped, match=r"relationships\.csv:11: no node has the id '10'"):
        imported(graph, sources, skipped_max=1)
    assert unfinished(graph) == {"name": "files"}
    assert undo_all(graph).nodes == 10
    assert graph.values("MATCH (n) RETURN labels(n)") == [["Mine"]]


@pytest.mark.parametrize(
    ("change", "said"),
    [
        (lambda rows: rows.delete_nodes([0]), "but its input has other operations"),
        (lambda rows: rows.add_label([5], "B"), "does not exist"),
        (lambda rows: rows.delete_relationships([5]), "does not exist"),
    ],
)
def test_the_merge_refuses_what_is_no_import(change: Callable[[WriteSet], None], said: str) -> None:
    graph, rows = Graph(), WriteSet()
    graph.run("CREATE (:A)", {})
    change(rows)
    with pytest.raises(QueryError, match=said):
        graph.run("CALL rayft.import.merge($rows) YIELD first RETURN first", {"rows": encode(rows)})


def test_a_script_goes_on_where_it_failed(tmp_path: Path) -> None:
    script = tmp_path / "script.cypher"
    beginning = "CREATE (:A {x: 1});\nCREATE INDEX FOR (a:A) ON (a.x);\nCREATE (:A {x: 2});\n"
    graph = Graph()
    script.write_text(f"{beginning}CREATE INDEX FOR nonsense;")
    with pytest.raises(ImportStopped, match=r"script\.cypher:4: "):
        ScriptRunner(graph, script).run(lambda: None)
    script.write_text(f"{beginning}CREATE (:A {{x: 3}})")
    runner = ScriptRunner(graph, script)
    assert runner.run(lambda: None) == 4
    runner.forget()
    assert sorted(graph.values("MATCH (n) RETURN n.x")) == [1, 2, 3]


MEMGRAPH = """
CREATE INDEX ON :__mg_vertex__(__mg_id__);
CREATE (:__mg_vertex__:`Person` {__mg_id__: 0, `name`: "Ada; Lovelace"});
CREATE (:__mg_vertex__:`Person` {__mg_id__: 1, `name`: "Bob"});
MATCH (u:__mg_vertex__), (v:__mg_vertex__) WHERE u.__mg_id__ = 0 AND v.__mg_id__ = 1
CREATE (u)-[:`KNOWS` {`since`: 1840}]->(v);
DROP INDEX ON :__mg_vertex__(__mg_id__);
MATCH (u) REMOVE u:__mg_vertex__, u.__mg_id__;
"""
APOC = """
:begin
CREATE CONSTRAINT UNIQUE_IMPORT_NAME FOR (n:`UNIQUE IMPORT LABEL`)
REQUIRE (n.`UNIQUE IMPORT ID`) IS UNIQUE;
:commit
CALL db.awaitIndexes(300);
:begin
UNWIND [{_id: 0, properties: {name: "Ada; Lovelace"}}, {_id: 1, properties: {name: "Bob"}}] AS row
CREATE (n:`UNIQUE IMPORT LABEL`{`UNIQUE IMPORT ID`: row._id}) SET n += row.properties SET n:Person;
UNWIND [{start: {_id: 0}, end: {_id: 1}, properties: {since: 1840}}] AS row
MATCH (a:`UNIQUE IMPORT LABEL`{`UNIQUE IMPORT ID`: row.start._id})
MATCH (b:`UNIQUE IMPORT LABEL`{`UNIQUE IMPORT ID`: row.end._id})
CREATE (a)-[r:KNOWS]->(b) SET r += row.properties;
:commit
MATCH (n:`UNIQUE IMPORT LABEL`) WITH n LIMIT 20000
REMOVE n:`UNIQUE IMPORT LABEL` REMOVE n.`UNIQUE IMPORT ID`;
DROP CONSTRAINT UNIQUE_IMPORT_NAME;
"""


@pytest.mark.parametrize("text", [MEMGRAPH, APOC], ids=["memgraph", "apoc"])
def test_scripts_that_others_write(text: str, tmp_path: Path) -> None:
    script = tmp_path / "script.cypher"
    script.write_text(text)
    check_script(script, "")
    graph = Graph()
    runner = ScriptRunner(graph, script)
    runner.run(lambda: None)
    runner.forget()
    assert graph.values("MATCH (n) RETURN labels(n)") == [["Person"], ["Person"]]
    query = "MATCH (a)-[r:KNOWS]->(b) RETURN [properties(a), r.since, properties(b)]"
    assert graph.values(query) == [[{"name": "Ada; Lovelace"}, 1840, {"name": "Bob"}]]
