"""A new user's way through the page, in a real browser: files, a picture, a branch and a merge.

``SCREENSHOTS`` may name a folder, which then gets a picture of each step in both themes.
"""

from collections.abc import Iterator
from typing import Any

import networkx
import pytest

import rayft
from tests.servers.gateway.browser import (
    answer,
    layout_faults,
    opened_page,
    run_query,
    screenshot,
    wait_for_rest,
)

pytestmark = pytest.mark.slow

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
    screenshot(page, step)


def press(page: Any, name: str, role: str = "button") -> None:
    page.get_by_role(role, name=name, exact=True).click()


def create(page: Any, kind: str, name: str) -> None:
    page.get_by_label("New", exact=True).select_option(kind)
    page.get_by_label("Name", exact=True).fill("no name!")
    page.keyboard.press("Enter")
    page.get_by_role("dialog").get_by_role("alert").get_by_text("name").wait_for()
    look(page, f"new-{kind}")
    answer(page, "Create", name)
    page.wait_for_url(lambda url: name in url)


def test_a_list_of_keys_is_a_question(page: Any) -> None:
    films = '[{"id": 1, "genre_ids": [1, 2]}, {"id": 2, "genre_ids": [2]}]'
    page.get_by_role("button", name="Import files").wait_for()
    page.evaluate(DROP, {"films.json": films, "genres.csv": "id,name\n1,drama\n2,war\n"})
    page.get_by_text("'genre_ids' seems to be a list of keys").wait_for()
    press(page, "Link it to Genre.id")
    page.get_by_text("links to Genre").wait_for()
    press(page, "Import")
    press(page, "Show the graph", "link")
    page.get_by_role("img", name="Graph of 4 nodes and 3 relationships").wait_for()


def test_the_file_of_the_next_day(page: Any, db: rayft.Database) -> None:
    page.get_by_role("button", name="Import files").wait_for()
    page.evaluate(DROP, {"people.csv": "id,name\n1,Ada\n2,Bob\n3,Cy\n4,Di\n5,Ed\n"})
    press(page, "Import")
    page.get_by_role("heading", name="Imported:").wait_for()
    page.evaluate(DROP, {"people.csv": "id,name\n1,Ada\n2,Bo\n6,Flo\n"})
    changes = page.get_by_role("table", name="Changes").locator("td")
    changes.first.wait_for()
    assert changes.all_inner_texts() == ["1", "1", "3", "1", "name"]
    gone = page.get_by_role("group", name="Person nodes that the files no longer have")
    assert gone.locator("pre").inner_text().splitlines()[0] == '(:Person {id: 3, name: "Cy"})'
    look(page, "next-day")
    press(page, "Refresh")
    page.get_by_text("3 of the 5 nodes :Person would be removed").wait_for()
    look(page, "next-day-question")
    press(page, "Yes, remove them")
    page.get_by_role("heading", name="Refreshed: 1 added, 1 changed, 3 removed").wait_for()
    names = db.query("MATCH (n:Person) WITH n ORDER BY n.id RETURN collect(n.name)")
    assert names.single()[0] == ["Ada", "Bo", "Flo"]


def test_from_three_files_to_a_merge(page: Any, db: rayft.Database) -> None:
    create(page, "Database", "shop")
    page.get_by_role("button", name="Import files").wait_for()
    page.evaluate(DROP, FILES)
    page.get_by_text("what does 01/01/2024 in the column 'day' mean?").wait_for()
    look(page, "question")
    press(page, "The day is first")
    press(page, "Make 2 nodes :Shop of shop_id, shop_name")
    page.get_by_role("img", name="Graph of 4 nodes and 3 relationships").wait_for()
    assert MARKUP in page.get_by_role("table", name="customers.csv").inner_text()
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
    db.use("shop").query("CREATE (:Customer {customer_id: 9, name: 'Eve', city: 'Rome'})")
    db.use("shop@trial").query("CREATE (:Customer {customer_id: 9, name: 'Eva'})")
    press(page, "Changes", "link")
    conflict = page.locator("section", has_text="2 conflicts").inner_text()
    assert all(part in conflict for part in (":Product {product_id: 1}", "tea", "chai", MARKUP))
    assert "conflict" in page.get_by_label("Details").inner_text()
    look(page, "conflict")
    names = "MATCH (p:Product) WITH p ORDER BY p.name RETURN collect(p.name)"
    press(page, "Reset")
    answer(page, "Cancel")
    press(page, "Resolve, the branch wins")
    look(page, "merge")
    question = answer(page, "Resolve, the branch wins")
    assert "1 conflict: A property that both have set gets the value of the branch." in question
    assert "1 conflict: Two nodes with one key become one node" in question
    press(page, "Merge")
    answer(page, "Merge")
    page.get_by_text("This branch has changed nothing.").wait_for()
    assert db.use("shop").query(names).single()[0] == [MARKUP, "cake", "mate"]
    merged = db.use("shop").query("MATCH (c:Customer {customer_id: 9}) RETURN c.name, c.city")
    assert merged.single().values() == ["Eva", "Rome"]

    db.use("shop@trial").query("CREATE (:Mistake)")
    press(page, "Refresh")
    page.get_by_text("Created: 1 node.").wait_for()
    press(page, "Reset")
    answer(page, "Reset")
    page.get_by_text("This branch has changed nothing.").wait_for()
    press(page, "Drop")
    answer(page, "Drop")
    page.wait_for_url(lambda url: "trial" not in url)
    assert db.query("SHOW BRANCHES").all() == []


SHOP = """
UNWIND range(1, $size) AS i CREATE (:Customer {id: i, name: 'Customer ' + i});
UNWIND range(1, 12) AS i CREATE (:Product {id: i, name: 'Product ' + i});
MATCH (c:Customer) UNWIND range(1, 3) AS i MATCH (p:Product {id: (c.id * i + i) % 12 + 1})
CREATE (c)-[:PLACED]->(:Order {id: 10 * c.id + i})-[:CONTAINS]->(p)
"""


def test_a_small_graph_is_drawn_whole(page: Any, db: rayft.Database) -> None:
    db.run_script(SHOP, size=40)
    press(page, "Graph", "link")
    page.get_by_role("img", name="Graph of 172 nodes and 240 relationships").wait_for()
    look(page, "whole")
    assert "sample" not in page.inner_text("main")


@pytest.mark.parametrize(
    ("script", "pieces"),
    [
        (SHOP, 1),
        (f"{SHOP}; MATCH (c:Customer {{id: 300}}) CREATE (c)-[:HAS]->(:Card)-[:OF]->(:Bank)", 1),
        (f"{SHOP}; CREATE (:Settings)", 2),
        ("CREATE (hub) WITH hub UNWIND range(1, $size) AS i CREATE (hub)-[:TO]->()", 1),
        ("UNWIND range(1, $size) AS i CREATE ()-[:TO]->()", 20),
        ("UNWIND range(1, $size) AS i CREATE ()", 40),
    ],
    ids=["shop", "far labels", "lone label", "star", "pairs", "no relationships"],
)
def test_a_sample_is_connected(page: Any, db: rayft.Database, script: str, pieces: int) -> None:
    db.run_script(script, size=400)
    counts = [[label, facts["count"]] for label, facts in db.schema().labels.items()]
    rows = page.evaluate(
        """async (counts) => {
            const { Sample } = await import('/browser/graph/sample.js');
            return (await new Sample('neo4j', new Map(counts)).grow(40)).map(([one]) => one._value);
        }""",
        counts,
    )
    graph = networkx.Graph()
    labels = {row["_element_id"]: row["_labels"] for row in rows if "_labels" in row}
    graph.add_nodes_from(labels)
    ends = ("_start_node_element_id", "_end_node_element_id")
    graph.add_edges_from([row[end] for end in ends] for row in rows if "_type" in row)
    assert 40 <= len(graph) == len(labels) <= 70
    assert networkx.number_connected_components(graph) == pieces
    assert {label for own in labels.values() for label in own} == {label for label, _ in counts}
    assert {graph.degree[node] for node, own in labels.items() if own == ["Order"]} <= {2}
    if script == SHOP:
        press(page, "Graph", "link")
        page.get_by_text("This is a sample").wait_for()
        look(page, "connected")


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
    assert page.get_by_text("This is a sample").is_visible()
    assert page.locator("div.entry:has(.swatch)").count() == 3
    page.get_by_label("Find nodes").fill("N2700")
    assert page.get_by_label("Details").locator("h3").inner_text() == "N2700"

    press(page, "Schema", "link")
    page.get_by_text("the 50 most frequent of 3,000").wait_for()
    assert page.get_by_role("img", name="Graph of 10 nodes and 10 relationships").is_visible()
    assert page.get_by_text("lastName String").count() == 10
    look(page, "schema")
    page.get_by_label("Filter labels and types").fill("t2999")
    page.get_by_role("img", name="Graph of 2 nodes and 1 relationship").wait_for()
