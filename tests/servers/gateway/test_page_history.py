"""The web UI's history, in a headless Chromium: commits, their changes, and reverts."""

import json
from urllib.request import Request, urlopen

import pytest

import rayft
from tests.servers.gateway.browser import (
    answer,
    held,
    intercepted,
    layout_faults,
    opened_page,
    outcome,
    screenshot,
)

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


def box(place, bookmark):
    """The checkbox of the row whose newest state has this bookmark."""
    return place.locator(f"input[value='{bookmark}']")


def show_range(page, db, *bookmarks):
    page.goto(f"http{db.serve()[4:]}/#history")
    for bookmark in bookmarks:
        box(page, bookmark).click()


def press(page, title, confirmation):
    page.locator(".history").get_by_role("button", name=title, exact=True).click()
    page.get_by_role("dialog").get_by_role("button", name=confirmation, exact=True).click()


def test_the_dialog_says_what_the_revert_will_do(page, db):
    commit = write(db, "MATCH (i {name: 'old'}) DELETE i CREATE (:Item), (:Item)")
    show_range(page, db, commit)
    page.get_by_role("button", name="Revert", exact=True).click()
    said = page.get_by_role("dialog").inner_text()
    assert "Will be deleted: 2 nodes. Will be restored: 1 node." in said and "Created" not in said


def test_a_load_is_found_shown_and_reverted(page, db):
    first = write(db, "CREATE (:Item {name: 'bad'})-[:OF]->(:Item {name: 'worse'})", load="<b>")
    write(db, "CREATE (:Item {name: 'between'})", app="shop")
    last = write(db, "MATCH (i {name: 'old'}) DELETE i", load="<b>")
    write(db, "CREATE (:Item {name: 'good'})")
    show_range(page, db, first, last)
    page.get_by_role("heading", name="Changes of ").wait_for()
    for words in (
        "load: <b>",
        "Created: 3 nodes, 1 relationship. Deleted: 1 node.",
        "bad → worse",
    ):
        assert words in page.inner_text(".history")
    assert layout_faults(page) == []
    press(page, "Revert", "Revert")
    page.get_by_role("dialog").get_by_text('1 commit with the metadata {app: "shop"}').wait_for()
    assert "bad" in db.query(NAMES).single()[0]
    page.get_by_role("button", name="Revert all").click()
    page.locator("[data-heading=Operation]").get_by_text("revert").wait_for()
    assert db.query(NAMES).single()[0] == ["good", "old"]
    assert outcome(page).endswith("Deleted: 3 nodes, 1 relationship. Restored: 1 node.")
    assert "Undoes the changes " in page.locator("[data-heading=Origin]").first.inner_text()
    assert "rayft" not in page.inner_text("main") + outcome(page)
    screenshot(page, "history")


@pytest.mark.slow
def test_conflicts_are_resolved_in_a_branch(page, db):
    load = write(db, "MATCH (i) SET i.name = 'bad'")
    write(db, "MATCH (i) SET i.name = 'later'")
    show_range(page, db, load)
    page.get_by_text("1 conflict with later commits").wait_for()
    assert page.get_by_role("button", name="Revert", exact=True).is_disabled()
    press(page, "Review, restore earlier values", "Create")
    page.get_by_text("Changes in neo4j@revert").wait_for()
    assert '"later" → "old"' in page.inner_text(".changes")
    assert db.query(NAMES).single()[0] == ["later"]
    page.get_by_role("button", name="Merge").click()
    answer(page, "Merge")
    assert "Merged neo4j@revert into neo4j" in outcome(page)
    page.get_by_label("Database", exact=True).select_option("neo4j")
    page.get_by_role("link", name="History").click()
    box(page.locator("tr", has_text="Reverted on"), load).wait_for()


@pytest.mark.slow
def test_the_merge_of_a_leftover_revert_reports_no_changes(page, db):
    span = {"before": db.bookmark, "after": write(db, "MATCH (i) SET i.name = 'bad'")}
    show_range(page, db, span["after"])
    press(page, "Review in a branch", "Create")
    page.get_by_text("Changes in neo4j@revert").wait_for()
    db.query("REVERT DATABASE neo4j BETWEEN $before AND $after", span)
    page.locator(".changes").get_by_role("button", name="Refresh").click()
    page.get_by_text("The parent already has 1 of the 1 changes").wait_for()
    page.get_by_role("button", name="Merge").click()
    answer(page, "Merge")
    assert "Nothing has changed in neo4j" in outcome(page)
    page.get_by_label("Database", exact=True).select_option("neo4j")


def rows(page):
    """The column "Changes" of the states that have one, once it is counted."""
    cells = page.locator("[data-heading=Changes]")
    cells.first.wait_for()
    cells.get_by_text("…", exact=True).last.wait_for(state="detached")
    texts = (" ".join(text.split()) for text in cells.all_inner_texts())
    return [text for text in texts if text != "The history begins here."]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("winner", ["restore earlier", "keep later"])
@pytest.mark.parametrize("later", ["MATCH (i {n: 2})", "MATCH (i {n: 1})"], ids=["new", "other"])
def test_a_review_decides_only_the_conflicts_that_were_shown(page, db, winner, later):
    db.query("CREATE ({n: 1, name: 'a'}), ({n: 2, name: 'b'})")
    load = write(db, "MATCH (i WHERE i.n > 0) SET i.name = 'bad'", load=1)
    db.query("MATCH (i {n: 1}) SET i.name = 'seen'")
    show_range(page, db, load)
    page.get_by_text("1 conflict with later commits").wait_for()
    db.query(f"{later} SET i.name = 'unseen'")
    press(page, f"Review, {winner} values", "Create")
    page.get_by_role("dialog").get_by_text("the conflicts are no longer those shown").wait_for()
    assert db.query("SHOW BRANCHES").all() == []


@pytest.mark.slow
def test_conflicts_are_decided_once_all_are_shown(page, db):
    db.query("UNWIND range(1, 500) AS i CREATE (:Item {name: 'old'})")
    load = write(db, "MATCH (i) SET i.name = 'bad'", load=1)
    db.query("MATCH (i) SET i.name = 'later'")
    show_range(page, db, load)
    assert page.get_by_role("button", name="Review, restore earlier values").is_disabled()
    page.get_by_role("button", name="Show all conflicts").click()
    page.get_by_role("heading", name="501 conflicts with later commits", exact=True).wait_for()
    assert page.get_by_role("button", name="Review, restore earlier values").is_enabled()


@pytest.mark.slow
def test_a_revert_shows_its_work_its_outcome_and_its_mark(page, db):
    load = write(db, "MATCH (i) SET i.name = 'bad', i.price = 0", load=1)
    show_range(page, db, load)
    with held(page, "REVERT DATABASE"):
        press(page, "Revert", "Revert")
        page.locator("#actions .running").get_by_text("Reverting the changes").wait_for()
        for title in ("Revert", "Review in a branch"):
            assert page.get_by_role("button", name=title, exact=True).is_disabled()
        screenshot(page, "reverting")
    assert outcome(page).startswith("neo4j Reverted the changes of")
    page.get_by_text("Reverted on").wait_for()
    change = "Changed: 1 node (name, price)."
    revert = db.query("CALL rayft.past.states() YIELD bookmark RETURN bookmark LIMIT 1").single()[0]
    assert rows(page)[0] == change and rows(page)[1].startswith(f"{change} Reverted on ")
    screenshot(page, "reverted")

    box(page, load).click()
    press(page, "Revert", "Revert")
    assert "Nothing has changed" in outcome(page)
    box(page, load).click()
    press(page, "Review in a branch", "Create")
    page.get_by_role("dialog").get_by_text("were already undone").wait_for()
    page.get_by_role("dialog").get_by_role("button", name="Cancel").click()
    assert db.query("SHOW BRANCHES").all() == []

    db.query("REVERT DATABASE neo4j BETWEEN $a AND $b", a=load, b=revert)
    page.get_by_role("button", name="Refresh").click()
    page.locator("[data-heading=Operation]").get_by_text("revert").nth(1).wait_for()
    assert ["Reverted on" in row for row in rows(page)[:3]] == [False, True, False]


@pytest.mark.slow
def test_a_load_is_one_row(page, db):
    """It has more states than the page reads at first, and another client writes meanwhile."""
    for number in range(510):
        last = write(db, "CREATE (:Loaded)", load="big")
        if number == 7:
            write(db, "CREATE (:Other)", app="shop")
    for name in "ab":
        small = write(db, f"CREATE (:Small {{name: '{name}'}})", load="small")
    show_range(page, db)
    assert rows(page) == [
        "Created: 2 nodes (Small).",
        "With other clients' commits: Created: 511 nodes (Loaded, Other).",
        "Created: 1 node (Other).",
        "Created: 1 node (Item).",
    ]
    assert layout_faults(page) == []
    box(page, last).click()
    page.get_by_text("Created: 511 nodes.", exact=True).wait_for()
    assert page.locator(".history input:checked").count() == 2
    screenshot(page, "load")
    page.get_by_role("button", name="Show its 2 steps").click()
    box(page, small).click()
    page.get_by_text("Created: 1 node.", exact=True).wait_for()


@pytest.mark.slow
def test_a_load_that_numbers_its_batches_or_connects_for_each_is_one_row(page, db):
    for number in range(12):
        write(db, "CREATE (:Numbered)", load="x", batch=number)
    address = f"http{db.serve()[4:]}/db/neo4j/query/v2"
    for text in ["CREATE (:Posted)"] * 12 + ["MATCH (i:Item) SET i:Sold REMOVE i:Item"]:
        body = json.dumps({"statement": text}).encode()
        urlopen(Request(address, body, {"Content-Type": "application/json"})).read()
    show_range(page, db)
    assert rows(page) == [
        "Changed: 1 node (:Item, :Sold).",
        "Created: 12 nodes (Posted).",
        "Created: 12 nodes (Numbered).",
        "Created: 1 node (Item).",
    ]
    assert page.locator("[data-heading=Origin]").nth(2).inner_text() == "load: x"


@pytest.mark.slow
def test_a_large_load_is_not_counted_to_its_end(page, db):
    db.query("UNWIND range(1, 20001) AS i CREATE (:Many)")
    show_range(page, db)
    assert rows(page)[0] == "Over 20,000 changes, such as created nodes (Many)."
    assert page.locator("[data-heading=Nodes]").first.inner_text() == "+20,001"


@pytest.mark.slow
def test_an_import_is_one_row_without_its_bookkeeping(page, db, tmp_path):
    (tmp_path / "people.csv").write_text("id,name\n1,Ada\n2,Bob\n")
    db.import_files(tmp_path / "people.csv")
    show_range(page, db)
    imported, _ = rows(page)
    assert imported == "Created: 1 constraint, 2 nodes (Person)."


@pytest.mark.slow
def test_long_values_show_where_they_differ(page, db):
    def values(word, number):
        text = f"{'lorem ipsum ' * 200}{word}{' dolor sit' * 200}"
        short = {"digits": [0] * 13 + [number], "lines": f"a\nb\nc\nd\n{word}"}
        return {"text": text, "list": [number if i == 700 else i for i in range(1000)], **short}

    db.query("MATCH (i) SET i += $values", values=values("OLD", -1))
    db.with_metadata({"load": 1}).query("MATCH (i) SET i += $values", values=values("<b>", -2))
    load = f"rayft:v1:{db.bookmark}"
    db.query("MATCH (i) SET i.text = i.text + ' END'")
    show_range(page, db, load)
    changes = page.locator("[data-heading=Values]")
    changes.wait_for()
    assert changes.locator("mark").all_inner_texts() == ["-1", "-2", "OLD", "<b>"] * 2
    assert "[…698 items…, 698, 699, -1, 701, 702, …297 items…]" in changes.inner_text()
    now = page.locator("[data-heading=Now]").inner_text()
    assert "<b>" in now and " END" in now and len(now) < 200
    assert layout_faults(page) == []
    changes.scroll_into_view_if_needed()
    screenshot(page, "long-values")


@pytest.mark.slow
def test_an_error_goes_when_the_user_tries_again(page, db):
    show_range(page, db)
    rows(page)
    with intercepted(page, lambda route: route.abort()):
        page.get_by_role("button", name="Refresh").click()
        page.locator("#notice").get_by_text("does not answer").wait_for()
    db.query("CREATE (:Later)")
    page.get_by_role("button", name="Refresh").click()
    page.get_by_text("Created: 1 node (Later).").wait_for()
    assert page.locator("#notice").is_hidden()


@pytest.mark.slow
def test_a_named_load_is_one_row_and_an_unchanged_refresh_has_none(page, db):
    db.import_nodes([{"id": 1, "name": "a"}], "Person", key="id", part="crm")
    people = [{"id": 1, "name": "b"}, {"id": 2, "name": "c"}]
    load = db.refresh_nodes(people, "Person", key="id", part="crm")
    again = db.refresh_nodes(people, "Person", key="id", part="crm")
    show_range(page, db, load.after)
    assert len(rows(page)) == 3
    operations = page.locator("[data-heading=Operation]").all_inner_texts()
    assert [*filter(None, map(str.strip, operations))] == ["refresh", "import"]
    assert "crm" in page.locator("tr", has_text="refresh").inner_text()
    assert "Rayft" not in " ".join(rows(page))
    assert box(page, again.after).count() == 0
    page.get_by_text("2 conflicts with later commits").wait_for()


@pytest.mark.slow
def test_a_database_without_a_history_says_how_to_keep_one(page, db):
    db.query("ALTER DATABASE neo4j REMOVE OPTION pastRetention")
    show_range(page, db)
    page.get_by_text("SET OPTION pastRetention").wait_for()
