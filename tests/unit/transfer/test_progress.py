"""The progress of unfinished loads: resuming from it, its older form in nodes, and its owners."""

from itertools import count
from pathlib import Path
from typing import Any

import pytest
from msgspec import msgpack

from rayft.client.errors import QueryError
from rayft.graph.cypher.runtime.budget import QueryLimits, StatementCaller
from rayft.graph.library.procedures import load_procedures
from rayft.graph.storage.sources import (
    NO_SOURCES,
    NODES,
    BatchChange,
    BatchNote,
    LoadChange,
    LoadRecord,
    SourceAccess,
    merged_changes,
)
from rayft.transfer import script_runner
from rayft.transfer.entities import FileProblem
from rayft.transfer.entity_batches import ImportInput
from rayft.transfer.importer import Importer, ImportReport
from rayft.transfer.keyed_rows import KeyedRows
from rayft.transfer.plan import goes_on
from rayft.transfer.progress import Progress, unfinished_loads
from rayft.transfer.script_runner import ScriptRunner
from rayft.transfer.unfinished import forget_all, undo_all, unfinished
from tests.unit.transfer.graph_stand_in import Crash, Graph, sources_in

ROWS = 6
RECORD = LoadRecord("rows", "token", "files")
_LOAD_PROCEDURES = tuple(load_procedures.LOAD_PROCEDURES)


class Cluster(Graph):
    """A graph that is killed after write number ``writes_left``, and may lack records."""

    def __init__(self, *, is_upgraded: bool = True) -> None:
        super().__init__()
        self.is_upgraded = is_upgraded
        self.writes_left = 0
        self.loses_replies = False

    def run(self, text: str, parameters: dict[str, Any], name: str = "") -> list[list[Any]]:
        rows = super().run(text, parameters, name)
        return [] if name and self.loses_replies else rows

    def _committed(self, name: str) -> None:
        super()._committed(name)
        self.writes_left -= bool(name)
        if name and not self.writes_left:
            self.done.clear()  # the idempotency keys expire, so only the progress is left
            raise Crash

    def _rows(self, text: str, parameters: dict[str, Any]) -> list[list[Any]]:
        if not self.is_upgraded and any(name in text for name in _LOAD_PROCEDURES):
            raise QueryError("Neo.ClientError.Procedure.ProcedureNotFound", "no such procedure")
        return super()._rows(text, parameters)

    def log_on(self, user: str, *, manages_loads: bool = False) -> None:
        access = SourceAccess(manages_loads=manages_loads)
        caller = StatementCaller(user, source_access=lambda: access)
        self.limits = QueryLimits(caller=lambda _: caller)


@pytest.fixture
def sources(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[ImportInput]:
    """A ring of nodes without keys, so that only the progress keeps a rerun from doubling them."""
    monkeypatch.setattr("rayft.transfer.tables.csv_blocks.BLOCK_CHARS", 12)
    nodes = tmp_path / "nodes.csv"
    nodes.write_text(":ID,i:int,:LABEL\n" + "".join(f"{i},{i},A\n" for i in range(ROWS)))
    links = tmp_path / "links.csv"
    lines = "".join(f"{i},{(i + 1) % ROWS},NEXT\n" for i in range(ROWS))
    links.write_text(f":START_ID,:END_ID,:TYPE\n{lines}")
    return sources_in([nodes, links])


def imported(graph: Graph, sources: list[ImportInput]) -> ImportReport:
    importer = Importer(graph, "name", "files", skipped_max=9)
    report = importer.run(KeyedRows(sources))
    importer.forget()
    return report


def killed(graph: Cluster, sources: list[ImportInput], writes: int) -> None:
    graph.writes_left = writes
    with pytest.raises(Crash):
        imported(graph, sources)


def assert_is_whole(graph: Graph) -> None:
    assert sorted(graph.values("MATCH (n) RETURN n.i")) == [*range(ROWS)]
    assert graph.values(f"MATCH (a)-->(b) RETURN (a.i + 1) % {ROWS} = b.i") == [True] * ROWS
    assert not graph.root.sources


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("begins_upgraded", "ends_upgraded"), [(1, 1), (0, 1), (0, 0)])
def test_an_import_is_killed_after_each_batch_and_resumed(
    sources: list[ImportInput], begins_upgraded: bool, ends_upgraded: bool
) -> None:
    resumed = []
    for writes in count(1):
        graph = Cluster(is_upgraded=begins_upgraded)
        killed(graph, sources, writes)
        assert bool(graph.root.label_count("RayftImport")) != begins_upgraded
        graph.is_upgraded = ends_upgraded
        report = imported(graph, sources)
        assert (report.nodes, report.relationships) == (ROWS, ROWS)
        assert_is_whole(graph)
        resumed.append(report.resumed)
        if report.resumed == 2 * ROWS:
            break
    assert len(resumed) > 3 and resumed == sorted({*resumed})


@pytest.mark.parametrize("is_upgraded", [True, False])
def test_a_batch_whose_reply_is_lost_has_its_ids_in_the_progress(
    sources: list[ImportInput], is_upgraded: bool
) -> None:
    graph = Cluster(is_upgraded=is_upgraded)
    graph.loses_replies = True
    imported(graph, sources)
    assert_is_whole(graph)


@pytest.mark.parametrize("is_upgraded", [True, False])
def test_a_resumed_import_still_reports_a_refused_row(
    sources: list[ImportInput], is_upgraded: bool
) -> None:
    graph = Cluster(is_upgraded=is_upgraded)
    graph.run("CREATE CONSTRAINT FOR (a:A) REQUIRE a.i IS UNIQUE", {})
    graph.run("CREATE (:A {i: 0})", {})
    killed(graph, sources, 2)
    graph.run("MATCH (a:A {i: 0}) SET a.i = -1", {})
    report = imported(graph, sources)
    assert report.nodes == ROWS - 1
    assert "already exists" in report.skipped[0].reason


@pytest.mark.parametrize("is_upgraded", [True, False])
def test_a_script_is_killed_after_each_transaction_and_resumed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_upgraded: bool
) -> None:
    monkeypatch.setattr(script_runner, "STATEMENTS_MAX", 1)
    script = tmp_path / "script.cypher"
    script.write_text("CREATE (:A {i: 0}); CREATE (:A {i: 1}); CREATE (:A {i: 2})")
    for writes in (1, 2, 3):
        graph = Cluster(is_upgraded=is_upgraded)
        graph.writes_left = writes
        with pytest.raises(Crash):
            ScriptRunner(graph, script).run(lambda: None)
        graph.is_upgraded = True
        runner = ScriptRunner(graph, script)
        runner.run(lambda: None)
        runner.forget()
        assert sorted(graph.values("MATCH (n) RETURN n.i")) == [0, 1, 2]
        assert not graph.root.sources


def test_a_script_that_empties_the_graph_keeps_its_progress(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(script_runner, "STATEMENTS_MAX", 1)
    script = tmp_path / "script.cypher"
    script.write_text("CREATE (:Old); MATCH (n) DETACH DELETE n; CREATE (:A); CREATE (:B)")
    graph = Cluster()
    graph.writes_left = 3
    with pytest.raises(Crash):
        ScriptRunner(graph, script).run(lambda: None)
    assert graph.values("SHOW SOURCES YIELD progress") == ["3 statements"]


def test_the_nodes_of_the_last_release_are_resumed_and_undone(sources: list[ImportInput]) -> None:
    left_by_0_13_0 = """
    CREATE (:RayftImport {import: 'name', phase: 0, token: 'old@1', files: 'files'})
    CREATE (a:A {i: 0})
    CREATE (:RayftImport {import: 'name', phase: 1, place: 0, count: 1, made: 1, found: 0,
                          replaced: 0, merged: false, first: id(a)})
    """
    graph = Cluster()
    graph.run(left_by_0_13_0, {})
    assert unfinished(graph) == {"name": "files"}
    assert imported(graph, sources).resumed == 1
    assert_is_whole(graph)

    graph = Cluster()
    graph.run(f"{left_by_0_13_0} CREATE (:RayftImport {{import: 'name', phase: 4}})", {})
    assert undo_all(graph).nodes == 1
    assert graph.values("MATCH (n) RETURN n.phase") == [4], "a subscriber's position stays"


@pytest.mark.parametrize("emptying", ["MATCH (n) DETACH DELETE n", "DROP SOURCE ''"])
def test_an_import_begins_again_after_its_graph_was_emptied(
    sources: list[ImportInput], emptying: str
) -> None:
    graph = Cluster()
    killed(graph, sources, 2)
    graph.run(emptying, {})
    assert not unfinished(graph)
    graph.run("MATCH (n) DETACH DELETE n", {})
    graph.run("CREATE (:Later)", {})
    assert imported(graph, sources).resumed == 0
    graph.run("MATCH (n:Later) DELETE n", {})
    assert_is_whole(graph)


def test_an_import_begins_again_after_all_its_own_nodes_were_deleted(
    sources: list[ImportInput],
) -> None:
    graph = Cluster()
    graph.run("CREATE (:Old)", {})
    killed(graph, sources, 2)
    graph.run("MATCH (n:A) DETACH DELETE n", {})
    assert imported(graph, sources).resumed == 0
    graph.run("MATCH (n:Old) DELETE n", {})
    assert_is_whole(graph)


@pytest.mark.parametrize("is_upgraded", [True, False])
def test_an_interrupted_undo_leaves_a_mark_until_it_is_repeated(
    sources: list[ImportInput], monkeypatch: pytest.MonkeyPatch, is_upgraded: bool
) -> None:
    graph = Cluster(is_upgraded=is_upgraded)
    killed(graph, sources, 2)
    run = graph.run

    def dying(text: str, parameters: dict[str, Any], name: str = "") -> list[list[Any]]:
        rows = run(text, parameters, name)
        if "DETACH DELETE" in text:
            raise Crash
        return rows

    with monkeypatch.context() as patch, pytest.raises(Crash):
        patch.setattr(graph, "run", dying)
        undo_all(graph)
    with pytest.raises(FileProblem, match="was interrupted"):
        goes_on(graph, ["name"])
    undo_all(graph)
    assert not (unfinished(graph) or graph.root.node_count)


def test_an_undo_keeps_the_data_of_another_source(sources: list[ImportInput]) -> None:
    graph = Cluster()
    Importer(graph, "name", "files", skipped_max=0).run(KeyedRows(sources))
    rows = '[{"gives": ["i"]}, {"part": "shop", "gives": ["i"]}]'
    graph.run("MATCH (n {i: 0}) SET n.rayftRows = $rows", {"rows": rows})
    graph.run("MATCH (n {i: 3}) CREATE (n)-[:TO {rayftPart: 'shop'}]->(n)", {})
    undone = undo_all(graph)
    assert (undone.nodes, undone.shared_nodes) == (ROWS - 2, 2)
    assert sorted(graph.values("MATCH (n) RETURN n.i")) == [0, 3]


def test_deleting_some_nodes_does_not_end_an_import(sources: list[ImportInput]) -> None:
    graph = Cluster()
    graph.run("CREATE (:Old)", {})
    killed(graph, sources, 2)
    graph.run("MATCH (n) WHERE n:Old OR n.i = 0 DELETE n", {})
    assert unfinished(graph) == {"name": "files"}
    assert graph.values("SHOW SOURCES YIELD table") == ["files"]


def test_a_restricted_user_has_access_only_to_own_loads(sources: list[ImportInput]) -> None:
    graph = Cluster()
    graph.log_on("ada")
    killed(graph, sources, 1)
    before = graph.root.sources.loads
    graph.log_on("bo")
    assert graph.values("SHOW SOURCES") == []
    assert undo_all(graph).nodes == 0
    graph.run("CALL rayft.import.forget(['name'])", {})
    graph.run("DROP SOURCE '' IF EXISTS", {})
    progress = Progress("name", RECORD)
    for clauses in (progress.advancing(9), progress.noting(BatchNote(NODES, 0, 9))):
        with pytest.raises(QueryError, match="Another user has begun"):
            graph.run(f"{clauses.text} FINISH", clauses.parameters)
    with pytest.raises(QueryError, match="Another user has begun"):
        imported(graph, sources)
    assert graph.root.sources.loads == before
    graph.log_on("admin", manages_loads=True)
    assert graph.values("SHOW SOURCES YIELD owner") == ["ada"]
    assert imported(graph, sources).resumed
    assert_is_whole(graph)


def test_a_forged_note_cannot_make_an_undo_delete_other_nodes() -> None:
    graph = Cluster()
    graph.run("CREATE (:Secret)", {})
    noting = Progress.begin(graph, "name", RECORD).noting(BatchNote(NODES, 0, 1, 1, first_id=0))
    with pytest.raises(QueryError, match="only what its transaction has created"):
        graph.run(noting.text, noting.parameters)
    graph.run(f"CREATE (:Own) WITH 1 AS one {noting.text} FINISH", noting.parameters)
    undo_all(graph)
    assert graph.values("MATCH (n) RETURN labels(n)") == [["Secret"]]


def test_each_user_has_limited_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(load_procedures, "PROGRESS_BYTES_MAX", 0)
    graph = Cluster()
    graph.log_on("ada")
    Progress.begin(graph, "first", RECORD)
    with pytest.raises(QueryError, match="can take at most"):
        Progress.begin(graph, "second", RECORD)
    graph.log_on("bo")
    Progress.begin(graph, "second", RECORD)


@pytest.mark.parametrize("record", [1, b"\xc1", msgpack.encode(["other", "", ""]), bytes(9_000)])
def test_a_malformed_record_is_refused(record: Any) -> None:
    with pytest.raises(QueryError, match="cannot be read"):
        Cluster().run("CALL rayft.import.begin('name', $record)", {"record": record})


def test_many_notes_are_read_in_several_rows(
    sources: list[ImportInput], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(load_procedures, "_NOTES_PER_ROW", 2)
    graph = Cluster()
    killed(graph, sources, 3)
    assert unfinished_loads(graph)["name"].record == graph.root.sources.loads["name"]
    forget_all(graph)
    assert not graph.root.sources


def test_a_revert_and_a_merge_carry_the_progress_with_the_rows() -> None:
    begun = NO_SOURCES.changed([LoadChange("name", RECORD)])
    later = begun.changed([BatchChange("name", BatchNote(NODES, 0, 5), 5)])
    reverted = later.changed(merged_changes(later, later, begun, is_revert=True))
    assert reverted.loads == begun.loads
    merged = NO_SOURCES.changed(merged_changes(NO_SOURCES, NO_SOURCES, later, is_revert=False))
    assert merged.loads == later.loads
    # The parent has finished the load that ran when the branch was created.
    assert merged_changes(begun, NO_SOURCES, begun.changed(()), is_revert=False) == ()
