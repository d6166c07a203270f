"""What the page changes goes to the database that it has shown, once, and with a report."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import rayft
from tests.servers.gateway.browser import (
    answer,
    held,
    opened_page,
    outcome,
    run_query,
    screenshot,
    wait_for_rest,
)

pytestmark = pytest.mark.extended(needs="other programs")

NAME = "MATCH (n:Item) RETURN n.name"


@pytest.fixture(scope="module")
def opened() -> Iterator[Any]:
    errors: list[Exception] = []
    with opened_page() as page:
        page.on("pageerror", lambda error: errors.append(error))
        page.emulate_media(reduced_motion="reduce")
        yield page
    assert errors == []


@pytest.fixture
def db() -> Iterator[rayft.Database]:
    with rayft.open() as db:
        db.query("CREATE DATABASE shop")
        db.query("CREATE (:Item {name: 'old'})")
        yield db


@pytest.fixture
def page(db: rayft.Database, opened: Any) -> Any:
    opened.goto(db.serve().replace("bolt", "http"))
    opened.locator(".sidebar").get_by_text("Item").wait_for()
    return opened


def press(page: Any, name: str, role: str = "button") -> None:
    page.get_by_role(role, name=name, exact=True).first.click()


def choose(page: Any, database: str) -> None:
    page.get_by_label("Database", exact=True).select_option(database)


def begin_correction(page: Any, value: str) -> None:
    page.locator("canvas").first.press("ArrowRight")
    press(page, "Correct name")
    page.get_by_role("dialog").get_by_role("textbox").fill(value)


def give_files(page: Any, folder: Path, **texts: str) -> None:
    for name, text in texts.items():
        (folder / f"{name}.csv").write_text(text)
    press(page, "Import", "link")
    page.locator(".import [type=file]").set_input_files([folder / f"{n}.csv" for n in texts])


def test_a_merge_runs_once_and_is_reported_in_any_view(page: Any, db: rayft.Database) -> None:
    db.branch("trial").query("MATCH (n:Item) SET n.name = 'new'")
    run_query(page, ":use neo4j@trial")
    press(page, "Changes", "link")
    with held(page, "MERGE BRANCH") as sent:
        press(page, "Merge")
        assert "Database: neo4j\n\nChanged: 1 node." in answer(page, "Merge")
        page.locator("#actions .running").get_by_text("Merging neo4j@trial").wait_for()
        for title in ("Merge", "Reset", "Drop"):
            assert page.get_by_role("button", name=title).is_disabled()
        screenshot(page, "merging")
        press(page, "Query", "link")
        press(page, "Changes", "link")
        press(page, "Merge")
        answer(page, "Merge")
        page.locator("#actions .failed").get_by_text("already running").wait_for()
        choose(page, "shop")
    page.locator("#actions .done").get_by_text("into neo4j. Changed: 1 node.").wait_for()
    assert len(sent) == 1 and "db=shop" in page.url
    assert db.query(NAME).single()[0] == "new"


def test_an_action_without_an_answer_may_have_been_done(page: Any, db: rayft.Database) -> None:
    db.branch("trial")
    run_query(page, ":use neo4j@trial")
    press(page, "Changes", "link")
    press(page, "Merge")
    page.context.set_offline(True)
    answer(page, "Merge")
    words = outcome(page)
    page.context.set_offline(False)
    assert "may have been made" in words
    assert page.get_by_role("button", name="Merge").is_enabled()


@pytest.mark.slow
def test_a_correction_that_is_being_saved_offers_no_cancel(page: Any, db: rayft.Database) -> None:
    run_query(page, "MATCH (n:Item) RETURN n")
    begin_correction(page, "cancelled")
    answer(page, "Cancel")
    assert db.query(NAME).single()[0] == "old"
    begin_correction(page, "new")
    dialog = page.get_by_role("dialog")
    with held(page, " SET "):
        dialog.get_by_role("button", name="Save").click()
        dialog.get_by_role("progressbar").wait_for()
        page.keyboard.press("Escape")
        assert all(one.is_disabled() for one in dialog.get_by_role("button").all())
        screenshot(page, "saving")
    assert outcome(page) == "neo4j Saved: name of old is now new."
    assert db.query(NAME).single()[0] == "new"


@pytest.mark.slow
@pytest.mark.parametrize("view", ["Query", "Graph"])
def test_a_correction_reaches_the_open_results_of_its_database(
    page: Any, db: rayft.Database, view: str
) -> None:
    db.branch("trial")
    run_query(page, "USE `neo4j@trial` MATCH (n:Item) RETURN n")
    run_query(page, NAME)
    run_query(page, "MATCH (n:Item) RETURN n")
    press(page, "Table", "tab")
    run_query(page, "MATCH (n:Item) RETURN n")
    press(page, view, "link")
    page.locator(".place canvas" if view == "Graph" else ".frame canvas").first.wait_for()
    wait_for_rest(page)
    begin_correction(page, "new")
    answer(page, "Save")
    press(page, "Query", "link")
    page.locator(".frame").first.wait_for()
    picture, table, column, of_branch = page.locator(".frame").all()

    def saved(frame: Any) -> str:
        with page.expect_download() as waiting:
            frame.get_by_role("button", name="Save as JSON").click()
        return Path(waiting.value.path()).read_text()

    table.locator("tbody").get_by_text('"new"').wait_for()
    assert '"new"' in saved(table) and '"old"' in saved(of_branch)
    assert "from before the correction" in column.inner_text()
    picture.locator("canvas").press("ArrowRight")
    assert '"new"' in picture.get_by_label("Details").inner_text()


@pytest.mark.slow
def test_an_advised_index_goes_to_the_statement_s_database(page: Any, db: rayft.Database) -> None:
    shop = db.use("shop")
    shop.query("UNWIND range(1, 200000) AS i CREATE (:Order {number: 'n' + i})")

    def has_advice() -> bool:
        shop.query("MATCH (o:Order) WHERE o.number = 'n7' CALL apoc.util.sleep(50) RETURN o")
        return any(row["advice"] for row in db.query("SHOW QUERY STATISTICS"))

    assert any(has_advice() for _ in range(20))
    press(page, "Statistics", "link")
    page.get_by_role("button", name="CREATE INDEX").click()
    press(page, "Run")
    page.get_by_text("indexes added: 1").wait_for()
    indexes = "SHOW INDEXES YIELD properties WHERE properties = ['number'] RETURN count(*)"
    assert [one.query(indexes).single()[0] for one in (db, shop)] == [0, 1]


def test_a_script_stays_in_its_database(page: Any, db: rayft.Database) -> None:
    page.get_by_label("Cypher query").fill("CREATE (:First); CREATE (:Second)")
    with held(page, '"CREATE (:First)"'):
        press(page, "Run")
        choose(page, "shop")
    wait_for_rest(page)
    counts = [one.query("MATCH (n) RETURN count(n)").single()[0] for one in (db, db.use("shop"))]
    assert counts == [3, 0]


@pytest.mark.slow
def test_an_import_stays_in_sight_in_another_database(
    page: Any, db: rayft.Database, tmp_path: Path
) -> None:
    give_files(page, tmp_path, people="id,name\n1,Ada\n")
    page.get_by_role("button", name="Import", exact=True).wait_for()
    with held(page, "", "**/import"):
        press(page, "Import")
        choose(page, "shop")
        page.get_by_text("Import into shop").wait_for()
        assert page.inner_text("#actions").split() == ["neo4j", "Importing…"]
        screenshot(page, "importing")
    assert outcome(page).startswith("neo4j The import has ended")
    choose(page, "neo4j")
    page.get_by_role("heading", name="Imported:").wait_for()
    assert db.query("MATCH (n:Person) RETURN n.name").single()[0] == "Ada"


@pytest.mark.slow
def test_a_file_that_was_mended_is_chosen_and_asked_about_again(
    page: Any, db: rayft.Database, tmp_path: Path
) -> None:
    give_files(page, tmp_path, days="id,day\n1,01/02/2024\n")
    press(page, "The day is first")
    page.get_by_role("button", name="Import", exact=True).wait_for()
    mended = "id,day\n1,03/04/2024\n2,05/06/2024\n"
    (tmp_path / "days.csv").write_text(mended)
    press(page, "Import")
    words = outcome(page)
    assert "days.csv has changed on your disk" in words and "server" not in words
    screenshot(page, "mended")
    give_files(page, tmp_path, days=mended)
    page.get_by_text("what does 03/04/2024").wait_for()


@pytest.mark.slow
def test_an_answer_about_one_file_is_not_taken_for_another(
    page: Any, db: rayft.Database, tmp_path: Path
) -> None:
    comma = "The comma is the decimal separator"
    give_files(page, tmp_path, prices="id;price\n1;2.500\n")
    press(page, comma)
    page.get_by_role("button", name="Import", exact=True).wait_for()
    give_files(page, tmp_path, weights="id;weight\n2;1.250\n")
    page.get_by_text("prices.csv: what does 2.500").wait_for()
    page.get_by_role("group", name="prices.csv").get_by_text(comma).click()
    screenshot(page, "two-questions")
    page.get_by_role("group", name="weights.csv").get_by_text("The point is").click()
    press(page, "Import")
    page.get_by_role("heading", name="Imported:").wait_for()
    assert db.query("MATCH (n) RETURN max(n.price), max(n.weight)").single().values() == [
        2500,
        1.25,
    ]
