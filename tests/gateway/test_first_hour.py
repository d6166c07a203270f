"""A new user's way through the page, in a real browser: files, a picture, a branch and a merge.

``SCREENSHOTS`` may name a folder, which then gets a picture of each step in both themes.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import Any

import pytest

import rayft
from tests.gateway.browser import layout_faults, opened_page, run_query, wait_for_rest

pytestmark = pytest.mark.extended

MARKUP = "<img src=x onerror=document.title=1>"
FILES = {
    "customers.csv": f"customer_id,name,{MARKUP}\n1,Ada,a\n2,Bob,b\n3,{MARKUP},c\n",
    "products.csv": "product_id,name,price\n1,tea,3\n2,cake,5\n",
    "orders.csv": "order_id,customer_id,product_id,day,shop_id,shop_name\n"
    + "".join(f"{n},{n % 3 + 1},{n % 2 + 1},01/0{n}/2024,7{n % 2},s{n % 2}\n" for n in range(1, 7)),
}
DROP = """(files) => {
    const dataTransfer = new DataTransfer();
    for (const name in files) dataTransfer.items.add(new File([files[name]], name));
    document.body.dispatchEvent(new DragEvent('drop', {dataTransfer, bubbles: true}));
}"""


@pytest.fixture
def db() -> Iterator[rayft.Database]:
    with rayft.open() as opened:
        yield opened


@pytest.fixture
def page(db: rayft.Database) -> Iterator[Any]:
    errors: list[Exception] = []
    with opened_page() as opened:
        opened.on("pageerror", lambda error: errors.append(error))
        opened.goto(db.serve().replace("bolt", "http"))
        yield opened
    assert errors == []


def look(page: Any, step: str) -> None:
    wait_for_rest(page)
    assert not page.locator("#notice").is_visible(), page.locator("#notice").inner_text()
    assert page.locator("main img").count() == 0 and layout_faults(page) == []
    for theme in ("dark", "light") if (folder := os.environ.get("SCREENSHOTS")) else ():
        page.emulate_media(color_scheme=theme)
        wait_for_rest(page)
        page.screenshot(path=f"{folder}/{step}-{theme}.png")


def press(page: Any, name: str, role: str = "button") -> None:
    page.get_by_role(role, name=name, exact=True).click()


def create(page: Any, kind: str, name: str) -> None:
    page.once("dialog", lambda dialog: dialog.accept(name))
    page.get_by_label("New", exact=True).select_option(kind)
    page.wait_for_url(lambda url: name in url)


def test_from_three_files_to_a_merge(page: Any, db: rayft.Database) -> None:
    create(page, "Database", "shop")
    page.get_by_role("button", name="Import files").wait_for()
    page.evaluate(DROP, FILES)
    page.get_by_text("what does 01/01/2024 in the column 'day' mean?").wait_for()
    look(page, "question")
    press(page, "The day is first")
    press(page, "Make 2 nodes :Shop of shop_id, shop_name")
    page.get_by_role("img", name="Graph of 4 nodes and 3 relationships").wait_for()
    assert MARKUP in page.locator("main pre").inner_text()
    look(page, "proposal")
    press(page, "Import")
    press(page, "Show the graph", "link")
    page.get_by_role("img", name="Graph of 13 nodes and 18 relationships").wait_for()
    look(page, "graph")

    create(page, "Branch", "trial")
    rename = "MATCH (p:Product {product_id: 1}) SET p.name = "
    run_query(page, f"{rename}'{MARKUP}' CREATE (p)-[:LIKE]->(:Product {{name: 'mate'}})")
    run_query(page, f"USE shop {rename}'chai'")
    assert page.locator(".frame .databases").all_inner_texts() == ["shop", "shop@trial"]
    press(page, "Changes", "link")
    conflict = page.locator("section", has_text="1 conflict").inner_text()
    assert all(part in conflict for part in (":Product {product_id: 1}", "tea", "chai", MARKUP))
    assert "conflict" in page.get_by_label("Details").inner_text()
    look(page, "conflict")
    names = "MATCH (p:Product) WITH p ORDER BY p.name RETURN collect(p.name)"
    press(page, "Reset")  # the question is dismissed
    page.on("dialog", lambda dialog: dialog.accept())
    press(page, "Merge, the branch wins")
    page.get_by_text("This branch has changed nothing.").wait_for()
    assert db.use("shop").query(names).single()[0] == [MARKUP, "cake", "mate"]

    db.use("shop@trial").query("CREATE (:Mistake)")
    press(page, "Refresh")
    page.get_by_text("Created: 1 node.").wait_for()
    press(page, "Reset")
    page.get_by_text("This branch has changed nothing.").wait_for()
    press(page, "Drop")
    page.wait_for_url(lambda url: "trial" not in url)
    assert db.query("SHOW BRANCHES").all() == []


def test_a_graph_with_ten_labels_and_3000_types(page: Any, db: rayft.Database) -> None:
    db.query(
        "UNWIND range(0, 2999) AS i "
        "CREATE (n:$('L' + i / 300) {title: 'cook', lastName: 'N' + i, team: i % 3, rank: i / 9.0})"
        "WITH collect(n) AS all UNWIND range(0, 2999) AS i "
        "WITH i, all[i] AS a, all[(i + 300) % 3000] AS b CREATE (a)-[:$('T' + i)]->(b)"
    )
    press(page, "Graph", "link")
    page.get_by_label("Colour by").select_option("team")
    wait_for_rest(page)
    picture = page.locator("canvas").screenshot()
    page.get_by_label("Size by").select_option("rank")
    look(page, "sample")
    assert page.locator("canvas").screenshot() != picture
    assert page.get_by_role("button", name="Style of L").count() == 10
    assert page.get_by_text("30 of 3,000 nodes and 30 of 3,000 relationships").is_visible()
    assert page.locator("div.entry:has(.swatch)").count() == 3
    page.get_by_label("Find in this graph").fill("N2700")
    assert page.get_by_label("Details").locator("h3").inner_text() == "N2700"

    press(page, "Schema", "link")
    page.get_by_text("the 50 most frequent of 3,000").wait_for()
    assert page.get_by_role("img", name="Graph of 10 nodes and 10 relationships").is_visible()
    assert page.get_by_text("lastName String").count() == 10
    look(page, "schema")
    page.get_by_label("Filter labels and types").fill("t2999")
    page.get_by_role("img", name="Graph of 2 nodes and 1 relationship").wait_for()
