"""What the page shows and saves is so: of scripts, corrections, files, branches and servers."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import openpyxl
import pytest

import rayft
from tests.servers.gateway.browser import (
    answer,
    intercepted,
    opened_page,
    run_query,
    wait_for_rest,
)
from tests.servers.gateway.running import GatewayProcess, eventually

pytestmark = pytest.mark.extended(needs="other programs")

ALL_TYPES = """
MATCH p = (a:Saved)<-[r]-() UNWIND [1, 2] AS n
RETURN 1.0 AS float, 9007199254740993 AS large, [['a, b'], ['a', 'b']][n - 1] AS list,
  ['', null][n - 1] AS empty, '+49 30 1' AS phone, 0.0 / 0 AS nan, {b: [a], a: 1e300} AS map,
  datetime('2026-10-25T02:30:00.000000001+01:00[Europe/Paris]') AS time,
  duration({months: 1, days: -2, seconds: -0.5}) AS span, point({x: 0.1, y: 2}) AS place, a, r, p
"""


@pytest.fixture(scope="module")
def gateway(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GatewayProcess]:
    with GatewayProcess(tmp_path_factory.mktemp("results"), servers="real") as running:
        yield running


@pytest.fixture(scope="module")
def db(gateway: GatewayProcess) -> Iterator[rayft.Database]:
    with rayft.connect(f"bolt://127.0.0.1:{gateway.port}") as connected:
        yield connected


@pytest.fixture(scope="module")
def opened() -> Iterator[Any]:
    errors: list[Exception] = []
    with opened_page() as page:
        page.on("pageerror", lambda error: errors.append(error))
        page.emulate_media(reduced_motion="reduce")
        yield page
    assert errors == []


@pytest.fixture
def page(gateway: GatewayProcess, db: rayft.Database, opened: Any) -> Any:
    """The page, just loaded, on an empty database."""
    db.query("MATCH (n) DETACH DELETE n")
    opened.goto(f"http://127.0.0.1:{gateway.port}/")
    opened.get_by_text("This database is empty").wait_for()
    return opened


def press(page: Any, name: str, role: str = "button") -> None:
    page.get_by_role(role, name=name, exact=True).first.click()
    wait_for_rest(page)


def saved(page: Any, form: str) -> str:
    with page.expect_download() as waiting:
        press(page, f"Save as {form}")
    return Path(waiting.value.path()).read_bytes().decode()


def correct(page: Any, key: str, value: str) -> None:
    page.locator("canvas").first.press("ArrowRight")
    press(page, f"Correct {key}")
    page.get_by_role("dialog").get_by_role("textbox").fill(value)
    answer(page, "Save")
    wait_for_rest(page)


@pytest.mark.slow
def test_a_script_ends_at_an_error_after_many_rows(page: Any, db: rayft.Database) -> None:
    run_query(page, "UNWIND range(1, 30000) AS x RETURN 1 / (30000 - x); CREATE (:After)")
    alert = page.locator(".frame").get_by_role("alert").inner_text()
    assert "by zero" in alert and "Not run: 1 later statement." in alert
    assert db.query("MATCH (n:After) RETURN count(n)").single()[0] == 0

    run_query(page, ":clear\nUNWIND range(1, 10500) AS x RETURN x; RETURN 1")
    status = page.locator(".status").first.inner_text()
    assert "10,500 rows" in status and "not kept, only the first 10,000" in status


@pytest.mark.slow
def test_stop_says_that_committed_batches_stay(page: Any, db: rayft.Database) -> None:
    batches = "UNWIND [1, 2] AS x CALL () { CREATE (:Batch) } IN TRANSACTIONS OF 1 ROW"
    unanswered: list[Any] = []

    def withhold_the_answer(route: Any) -> None:
        is_run = route.request.post_data_json["statement"] == batches
        unanswered.append(route.fetch()) if is_run else route.fallback()

    with intercepted(page, withhold_the_answer):
        page.get_by_label("Cypher query").fill(batches)
        page.keyboard.press("Control+Enter")
        eventually(lambda: page.title() and unanswered, "the statement has run")
        press(page, "Stop")
    assert db.query("MATCH (n:Batch) RETURN count(n)").single()[0] == 2
    alert = page.locator(".frame").get_by_role("alert").inner_text()
    assert "Stopped." in alert and "finished batches" in alert


@pytest.mark.slow
def test_saved_files_are_the_exporter_s(page: Any, db: rayft.Database, tmp_path: Path) -> None:
    db.query("CREATE (:Saved {f: 2.0})<-[:TO {i: 9007199254740993}]-()")
    run_query(page, ALL_TYPES)
    db.export(tmp_path / "rows.csv", query=ALL_TYPES)
    assert saved(page, "CSV") == (tmp_path / "rows.csv").read_bytes().decode()

    db.export(tmp_path / "rows.jsonl", query=ALL_TYPES)
    with page.expect_download() as waiting:
        press(page, "Save as XLSX")
    with Path(waiting.value.path()).open("rb") as file:
        cells = list(openpyxl.load_workbook(file).active.values)
    rows = json.loads(saved(page, "JSON"))
    assert len(cells) == len(rows) + 1 and list(cells[0]) == list(rows[0])
    exported = map(json.loads, (tmp_path / "rows.jsonl").read_text().splitlines())
    assert repr(rows) == repr(list(exported))
    assert repr([rows[0]["float"], rows[0]["large"]]) == "[1.0, 9007199254740993]"

    press(page, "JSON", "tab")
    shown = json.loads(page.get_by_role("region", name="JSON").inner_text())[0]
    assert repr([shown["float"], shown["large"]]) == "[1.0, 9007199254740993]"


@pytest.mark.slow
def test_saving_runs_nothing_again(page: Any, db: rayft.Database) -> None:
    run_query(page, "UNWIND range(1, 1500) AS x CREATE (n:Once {r: rand()}) RETURN n.r AS r")
    in_file = sorted(row["r"] for row in json.loads(saved(page, "JSON")))
    assert in_file == [row[0] for row in db.query("MATCH (n:Once) RETURN n.r ORDER BY n.r")]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("body", "cause"),
    [
        ('{"format": "cypher", "fields": []}\n', "Invalid enum value"),
        ('{"format": "csv", "fields": ["a"]}\n[{"$type": "Node", "_value": {}}]\n', "type Node"),
    ],
)
def test_the_exporter_refuses_what_is_no_result(page: Any, body: str, cause: str) -> None:
    response = page.request.post(
        f"{page.url.split('/?')[0].rstrip('/')}/export", data=body.encode()
    )
    assert response.status == 400 and cause in response.json()["errors"][0]["message"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "start", ["CYPHER runtime=slotted USE `neo4j@fix`", "EXPLAIN RETURN 1; USE /**/`neo4j@fix`"]
)
def test_a_correction_goes_to_the_database_of_the_result(
    page: Any, db: rayft.Database, start: str
) -> None:
    db.query("CREATE (:Item {name: 'old'})")
    with db.branch("fix") as branch:
        run_query(page, f"{start} MATCH (n:Item) RETURN n")
        assert page.locator(".databases .kind").last.inner_text() == "neo4j@fix"
        correct(page, "name", "new")
        names = [side.query("MATCH (n:Item) RETURN n.name").single()[0] for side in (db, branch)]
    assert names == ["old", "new"]


@pytest.mark.slow
def test_a_correction_shows_wherever_the_value_does(page: Any, db: rayft.Database) -> None:
    db.query("CREATE (:Item {name: 'one', text: $text})", text="a\r\nb\nc\rd")
    press(page, "Graph", "link")
    page.locator(".place canvas").wait_for()
    run_query(page, "MATCH (n:Item) RETURN n, [{deep: n}] AS nested")
    press(page, "Table", "tab")
    press(page, "Graph", "tab")
    correct(page, "text", "a\nfixed\nc\nd")
    assert db.query("MATCH (n:Item) RETURN n.text").single()[0] == "a\r\nfixed\nc\rd"
    press(page, "Table", "tab")
    assert page.locator("tbody").inner_text().count("fixed") == 2
    assert saved(page, "CSV").count("fixed") == 2
    assert "from before the correction" not in page.inner_text(".status")

    press(page, "Graph", "link")
    page.locator("canvas").press("ArrowRight")
    page.locator(".details").get_by_text("fixed").wait_for()

    run_query(page, ":clear\nMATCH (n:Item) RETURN n, n.name")
    correct(page, "name", "two")
    assert "from before the correction" in page.inner_text(".status")


@pytest.mark.slow
def test_an_explored_picture_loses_what_was_deleted(page: Any, db: rayft.Database) -> None:
    db.query("CREATE (:Item {name: 'a'})-[:TO]->(:Item {name: 'b'}), (:Item {name: 'c'})")
    press(page, "Graph", "link")
    page.get_by_role("img", name="Graph of 3 nodes and 1 relationships").wait_for()
    page.get_by_label("Find nodes").fill("c")
    page.get_by_label("Found nodes").get_by_role("option").click()
    run_query(page, "MATCH (n {name: 'b'}) DETACH DELETE n")
    press(page, "Graph", "link")
    page.get_by_role("img", name="Graph of 2 nodes and 0 relationships").wait_for()


@pytest.mark.slow
def test_each_line_keeps_its_end(page: Any) -> None:
    original = "a\r\nb\nc\rd"
    cases = {
        "a\nb\nc\nd": original,
        "A\nb\nc\nD": "A\r\nb\nc\rD",
        "a\nc\nd": "a\r\nc\rd",
        "a\nnew\nb\nc\nd": "a\r\nnew\r\nb\nc\rd",
        "new\na\nb\nC\nd\nnew": "new\r\na\r\nb\nC\rd\rnew",
        "": "",
    }
    script = """async ([edits, original]) => {
        const { withLineEnds } = await import('/browser/graph/line_ends.js');
        return edits.map((edited) => withLineEnds(edited, original));
    }"""
    assert page.evaluate(script, [list(cases), original]) == list(cases.values())


@pytest.mark.slow
def test_only_what_is_shown_is_resolved_or_discarded(page: Any, db: rayft.Database) -> None:
    db.query("UNWIND range(1, 501) AS i CREATE (:Item {i: i})")
    with db.branch("many") as branch:
        db.query("MATCH (n:Item) SET n.x = 'parent'")
        branch.query("MATCH (n:Item) SET n.x = 'branch'")
        page.goto(f"{page.url.split('/?')[0].rstrip('/')}/?db=neo4j@many#changes")
        resolve = page.get_by_role("button", name="Resolve, neo4j wins")
        assert resolve.is_disabled()
        page.get_by_role("button", name="Show all conflicts").click()
        page.get_by_role("heading", name="501 conflicts", exact=True).wait_for()

        branch.query("MATCH (n:Item {i: 1}) SET n.x = 'later work'")
        for title, refusal in (("Reset", "other changes"), ("Resolve, neo4j wins", "not those")):
            page.get_by_role("button", name=title).click()
            answer(page, title)
            page.locator("#actions .failed").get_by_text(refusal).wait_for()
        assert branch.query("MATCH (n:Item {i: 1}) RETURN n.x").single()[0] == "later work"


@pytest.mark.slow
def test_the_cluster_s_state_is_not_claimed_without_an_answer(page: Any) -> None:
    page.get_by_role("link", name="Cluster").click()
    page.get_by_text("3 of 3 servers are up.").wait_for()
    with intercepted(page, lambda route: None):
        page.get_by_text("The state of the servers is unknown.").wait_for()
        assert page.locator(".server").count() == 0
