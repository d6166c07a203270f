"""The page's view of the past, in a headless Chromium: states, their changes, and reverts."""

import pytest

import rayft
from tests.servers.gateway.browser import layout_faults, opened_page

pytestmark = pytest.mark.extended(needs="other programs")

NAMES = "MATCH (n) WITH n ORDER BY n.name RETURN collect(n.name)"


@pytest.fixture(scope="module")
def page():
    errors = []
    with opened_page() as opened:
        opened.on("pageerror", lambda error: errors.append(str(error)))
        yield opened
    assert errors == []


@pytest.fixture
def db():
    with rayft.open() as db:
        db.query("ALTER DATABASE neo4j SET OPTION pastRetention '1 day'")
        db.query("CREATE (:Item {name: 'old'})")
        yield db


def write(db, statement, **metadata):
    """Run a write with metadata, and return the bookmark of its state."""
    db.with_metadata(metadata).query(statement)
    return f"rayft:v1:{db.bookmark}"


def show_range(page, db, *bookmarks):
    page.goto(f"http{db.serve()[4:]}/#past")
    for bookmark in bookmarks:
        page.get_by_label(bookmark, exact=True).click()


def press(page, title, confirmation):
    page.locator(".past").get_by_role("button", name=title, exact=True).click()
    page.get_by_role("dialog").get_by_role("button", name=confirmation, exact=True).click()


def test_a_load_is_found_shown_and_reverted(page, db):
    first = write(db, "CREATE (:Item {name: 'bad'})-[:OF]->(:Item {name: 'worse'})", load="<b>")
    write(db, "CREATE (:Item {name: 'between'})", app="shop")
    last = write(db, "MATCH (i {name: 'old'}) DELETE i", load="<b>")
    write(db, "CREATE (:Item {name: 'good'})")
    show_range(page, db, first, last)
    page.get_by_text("Changes of 3 states").wait_for()
    for words in (
        'load: "<b>"',
        "Created: 3 nodes, 1 relationship. Deleted: 1 node.",
        "bad → worse",
    ):
        assert words in page.inner_text(".past")
    assert layout_faults(page) == []
    press(page, "Revert", "Revert")
    page.get_by_role("dialog").get_by_text('1 commit with the metadata {app: "shop"}').wait_for()
    assert "bad" in db.query(NAMES).single()[0]
    page.get_by_role("button", name="Revert all").click()
    page.locator("[data-heading=Operation]").get_by_text("revert").wait_for()
    assert db.query(NAMES).single()[0] == ["good", "old"]


def test_conflicts_are_resolved_in_a_branch(page, db):
    load = write(db, "MATCH (i) SET i.name = 'bad'")
    write(db, "MATCH (i) SET i.name = 'later'")
    show_range(page, db, load)
    page.get_by_text("1 conflict with later commits").wait_for()
    assert page.get_by_role("button", name="Revert", exact=True).is_disabled()
    press(page, "Review, the past wins", "Create")
    page.get_by_text("Changes in neo4j@revert").wait_for()
    assert '"later" → "old"' in page.inner_text(".changes")
    assert db.query(NAMES).single()[0] == ["later"]


def test_a_database_without_a_past_says_how_to_keep_one(page, db):
    db.query("ALTER DATABASE neo4j REMOVE OPTION pastRetention")
    show_range(page, db)
    page.get_by_text("SET OPTION pastRetention").wait_for()
