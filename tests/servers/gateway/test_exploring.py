"""An analyst explores a graph in a real browser, without writing Cypher."""

import json
import random
from collections.abc import Iterator
from functools import partial
from itertools import combinations
from pathlib import Path
from typing import Any

import neo4j
import numpy as np
import pytest

from tests.servers.gateway.browser import (
    PATIENCE_MS,
    answer,
    opened_page,
    pick,
    run_query,
    screenshot,
    suggested,
    wait_for_rest,
)
from tests.servers.gateway.running import GatewayProcess

pytestmark = pytest.mark.extended(needs="other programs")

# From MMX to LHR one flies by CPH, AMS or the base, which a guest does not see. Most of the routes
# of AMS lead to bases. All other airports, which come first in a scan, have "por" in their names.
SETUP = """
CREATE CONSTRAINT FOR (a:Airport) REQUIRE a.code IS UNIQUE;
CREATE FULLTEXT INDEX names FOR (a:Airport) ON EACH [a.name];
UNWIND range(1, 52) AS i CREATE (:Airport {code: 'X' + i, name: 'Port ' + i, elevation: 7 * i});
UNWIND [['POR', 'Pori'], ['MMX', 'Malmö Sturup'], ['LHR', 'London Heathrow'], ['CPH', 'København'],
        ['AMS', 'Schiphol'], ['GIE', 'Gießen'], ['ATH', 'Αθήνα'],
        ['SAO', 'Sa\u0303o Paulo']] AS row
CREATE (:Airport {code: row[0], name: row[1], pin: 'secret' + row[0]});
UNWIND range(1, 5) AS i CREATE (:Base {code: 'B' + i, name: 'Base ' + i});
UNWIND [['MMX', 'CPH AMS B1'], ['CPH', 'LHR POR GIE'], ['AMS', 'LHR B2 B3 B4 B5'],
        ['B1', 'LHR']] AS row
MATCH (a {code: row[0]}), (b) WHERE b.code IN split(row[1], ' ') CREATE (a)-[:ROUTE]->(b);
MATCH (a {code: 'MMX'}), (b {code: 'LHR'}) CREATE (a)-[:TWIN]->(b);
CREATE ROLE visitor;
GRANT ACCESS ON DATABASE neo4j TO visitor;
GRANT MATCH {*} ON GRAPH neo4j TO visitor;
DENY TRAVERSE ON GRAPH neo4j NODES Base TO visitor;
DENY READ {pin} ON GRAPH neo4j TO visitor;
GRANT SET PROPERTY {name} ON GRAPH neo4j NODES Airport TO visitor;
CREATE USER guest SET PASSWORD 'password' CHANGE NOT REQUIRED;
GRANT ROLE visitor TO guest
"""
ODD = "<img src=x onerror=alert(1)>`'\"]->() DETACH DELETE n // \\u0060 $id (.*"


@pytest.fixture(scope="module")
def gateway(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GatewayProcess]:
    directory = tmp_path_factory.mktemp("exploring")
    with GatewayProcess(directory, servers="real", administrator=["ada", "password"]) as running:
        yield running


@pytest.fixture(scope="module")
def db(gateway: GatewayProcess) -> Iterator[neo4j.Session]:
    with gateway.driver(auth=("ada", "password")) as driver, driver.session() as session:
        for statement in SETUP.split(";"):
            session.run(statement).consume()
        yield session


@pytest.fixture(scope="module")
def pages(gateway: GatewayProcess, db: neo4j.Session) -> Iterator[dict[str, Any]]:
    errors: list[Exception] = []
    with opened_page() as first:
        opened = {"ada": first, "guest": first.context.browser.new_page()}
        for user, page in opened.items():
            page.on("pageerror", lambda error: errors.append(error))
            page.set_default_timeout(PATIENCE_MS)
            page.emulate_media(reduced_motion="reduce")
            log_in(page, f"http://127.0.0.1:{gateway.port}/", user)
        yield opened
    assert errors == []


@pytest.fixture
def page(pages: dict[str, Any]) -> Any:
    return pages["ada"]


def log_in(page: Any, address: str, user: str) -> None:
    page.goto(address)
    page.get_by_label("User").fill(user)
    page.get_by_label("Password", exact=True).fill("password")
    press(page, "Log in")
    page.get_by_label("Cypher query").wait_for()


def press(page: Any, name: str, role: str = "button") -> None:
    page.get_by_role(role, name=name, exact=True).first.click()
    wait_for_rest(page)


def clear(page: Any) -> None:
    press(page, "Graph", "link")
    press(page, "Clear")


def drawn(page: Any) -> list[int]:
    """The numbers of nodes and relationships in the picture."""
    words = page.locator("canvas").first.get_attribute("aria-label").split()
    return [int(word) for word in words if word.isdigit()]


def texts(elements: Any) -> list[str]:
    return [" ".join(text.split()) for text in elements.all_inner_texts()]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("user", "stops", "onward"),
    [
        ("ada", ["Schiphol 6", "København 4", "Base 1 2"], 5),
        ("guest", ["København 4", "Schiphol 2"], 3),
    ],
)
def test_the_way_from_here_to_there_and_its_busiest_stop(
    pages: dict[str, Any], user: str, stops: list[str], onward: int
) -> None:
    page = pages[user]
    clear(page)
    pick(page, "Malmo")
    press(page, "Paths from here")
    pick(page, "heathrow london")
    assert drawn(page) == [2, 0]
    page.get_by_label("Along").select_option("ROUTE")
    press(page, "Shortest paths")
    listed = page.get_by_role("region", name="Paths").get_by_role("button")
    start, *between, end = texts(listed)
    assert start.startswith("Start: Malm") and end.startswith("End: ") and "Heathrow" in end
    assert between == stops
    screenshot(page, f"paths-{user}")
    paths = [2 + len(stops), 2 * len(stops)]
    assert drawn(page) == paths

    listed.nth(1).click()
    press(page, f"ROUTE, outgoing: {onward} neighbours")
    assert drawn(page) == [count + onward - 1 for count in paths]
    press(page, "Hide")
    assert drawn(page) == [paths[0] + onward - 2, paths[1] - 2]
    press(page, "Undo")
    press(page, "Undo")
    assert drawn(page) == paths

    press(page, "Steps")
    page.get_by_role("button", name="Put into the editor").last.click()
    press(page, "Run")
    assert drawn(page) == paths


@pytest.mark.slow
def test_two_nodes_are_selected_and_the_arrows_lead_the_other_way(page: Any) -> None:
    page.evaluate(RECORD_PAINTING)
    run_query(page, ":clear\nMATCH p = ({code: 'CPH'})-->({code: 'POR'}) RETURN p")
    page.get_by_label("Layout").select_option("layers")
    wait_for_rest(page)
    start, end = sorted(page.evaluate("painted.nodes")[:2])
    for (left, top, width, height, _), keys in ((end, []), (start, ["Shift"])):
        middle = {"x": left + width / 2, "y": top + height / 2}
        page.locator("canvas").click(position=middle, modifiers=keys)
    press(page, "Shortest paths")
    assert "No path follows the arrows" in page.inner_text(".details")
    assert "1 path of 1 relationship." in page.inner_text(".details")


@pytest.mark.slow
@pytest.mark.parametrize("user", ["ada", "guest"])  # a guest may not list the indexes
def test_the_best_match_comes_first(pages: dict[str, Any], user: str) -> None:
    page = pages[user]
    clear(page)
    for typed, first in {
        "por": "Pori Airport code: POR",
        "KOBENHAVN": "København",
        "giessen": "Gießen",
        "αθηνα": "Αθήνα",
        "paulo são": "Sa\u0303o Paulo",
        "sturup mmx": "Malmö",
        "364": "Port 52 Airport elevation: 364",
    }.items():
        assert texts(suggested(page, typed))[0].startswith(first), typed
    for hidden in ("secretLHR", "base 3"):
        assert suggested(page, hidden).count() == (user == "ada")
    assert suggested(page, ".*").count() == 0
    assert page.inner_text(".suggestions").strip() == "No node has these words."


@pytest.mark.slow
def test_a_large_graph_is_not_scanned_if_an_index_answers(page: Any) -> None:
    script = """async (typed) => {
        const { search, searchable } = await import('/browser/graph/search.js');
        const schema = { ...(await searchable('neo4j')), isLarge: true };
        let best;
        const hasScanned = await search(schema, typed, (matches) => ([best] = matches));
        return [best.properties.code._value, hasScanned];
    }"""
    assert page.evaluate(script, "mm") == ["MMX", False]
    assert page.evaluate(script, "stur malmo") == ["MMX", False]
    assert page.evaluate(script, "urup") == ["MMX", True]


def enter(page: Any, key: str, value: str) -> None:
    press(page, f"Correct {key}")
    page.get_by_role("dialog").get_by_role("textbox").last.fill(value)


@pytest.mark.slow
def test_a_correction_keeps_the_type_and_the_work_of_others(page: Any, db: neo4j.Session) -> None:
    db.run("CREATE (:Fix {s: 'fixme', i: 1, f: 0.0 / 0, d: date(), l: [1, 2]})").consume()

    def stored() -> str:
        return repr(db.run("MATCH (n:Fix) RETURN [n.s, n.i, n.f, n.d.year, n.l]").value()[0])

    clear(page)
    pick(page, "fixme")
    values = {"s": "7", "i": "9007199254740993", "f": "2", "d": "1999-02-03", "l": "5"}
    for key, value in values.items():
        enter(page, key, value)
        answer(page, "Save")
    assert stored() == "['7', 9007199254740993, 2.0, 1999, [1, 5]]"
    db.run("MATCH (n:Fix) SET n.i = 8").consume()
    for value, refusal in (("1.5", "must be a whole number"), ("3", "been changed to 8")):
        enter(page, "i", value)
        press(page, "Save")
        page.get_by_role("dialog").get_by_text(refusal).wait_for()
        answer(page, "Cancel")
    assert stored() == "['7', 8, 2.0, 1999, [1, 5]]"


@pytest.mark.slow
def test_a_relationship_is_corrected(page: Any, db: neo4j.Session) -> None:
    values = (
        "{at: datetime('2026-01-31T12:00:00.000000001[Europe/Paris]'), p: point({x: 0.1, y: 2})}"
    )
    page.evaluate(RECORD_PAINTING)
    run_query(page, f":clear\nCREATE path = ()-[:MET {values}]->() RETURN path")
    page.get_by_label("Layout").select_option("layers")
    wait_for_rest(page)
    x, y = np.reshape(page.evaluate("painted.curves"), (-1, 2)).mean(axis=0).tolist()
    page.locator("canvas").click(position={"x": x, "y": y})  # the middle of the arrow
    for key, value in {"at": "2026-07-01T08:00[Asia/Tokyo]", "p": "SRID=7203;POINT (3 4)"}.items():
        enter(page, key, value)
        answer(page, "Save")
    assert db.run("MATCH ()-[r:MET]->() RETURN r.at.timezone, r.p.x").values() == [
        ["Asia/Tokyo", 3]
    ]


@pytest.mark.slow
def test_a_guest_is_offered_only_the_allowed_correction(pages: dict[str, Any]) -> None:
    page = pages["guest"]
    clear(page)
    pick(page, "X17")
    assert page.get_by_title("Correct this value").count() == 1
    enter(page, "name", "Port Renamed")
    answer(page, "Save")
    page.get_by_role("heading", name="Port Renamed").wait_for()


def test_html_and_cypher_in_names_stay_text(page: Any, db: neo4j.Session) -> None:
    create = "CREATE (a:$($odd))-[:$($odd)]->(b)-[:$($odd)]->({name: 'far end'})"
    db.run(f"{create} SET a[$odd] = $odd, b.name = '<img src=y>'", odd=ODD).consume()
    run_query(page, f":clear\nUNWIND [1, 2] AS n RETURN {json.dumps(ODD)} AS name, n AS `<img>`")
    press(page, "Chart", "tab")
    assert ODD in page.inner_text(".bars") and page.locator("main img").count() == 0
    clear(page)
    assert texts(suggested(page, ODD))[0].startswith(ODD)
    pick(page, ODD)
    press(page, f"{ODD}, outgoing: 1 neighbour")
    assert drawn(page) == [2, 1]
    enter(page, ODD, f"{ODD}!")
    answer(page, "Save")
    press(page, "Paths from here")
    pick(page, "far end")
    page.get_by_label("Along").select_option(ODD)
    press(page, "Shortest paths")
    stops = [f"Start: {ODD}!", "<img src=y> 2", "End: far end"]
    assert texts(page.locator(".entry.action")) == stops
    press(page, "Steps")
    assert page.locator(":is(main, dialog) img").count() == 0
    assert f"from {ODD}! to far end" in answer(page, "Close")
    assert db.run("MATCH (a:$($odd)) RETURN properties(a)", odd=ODD).value() == [{ODD: f"{ODD}!"}]


@pytest.mark.slow
def test_an_integer_gets_a_scale_of_colours(page: Any) -> None:
    run_query(page, ":clear\nMATCH (a:Airport) WHERE a.elevation <= 147 RETURN a")
    page.get_by_label("Colour by").select_option("elevation")
    assert texts(page.locator("div.entry:has(.swatch)")) == ["7", "77", "147"]


def laid_out(
    page: Any, layout: str, properties: list[Any], links: list[list[int]]
) -> list[complex]:
    script = """async ([name, all, links]) => {
        const { LAYOUTS } = await import('/browser/picture/graph_canvas.js');
        const nodes = all.map((properties) => ({ radius: 30, properties }));
        const steps = LAYOUTS[name](nodes, links, 900, 500);
        for (let step; ; ) if ((step = steps.next()).done) return step.value;
    }"""
    found = page.evaluate(script, [layout, properties, links])
    return [complex(place["x"], place["y"]) for place in found]


@pytest.mark.slow
@pytest.mark.parametrize(("nodes", "count"), [(50, 110), (300, 900), (60, 0)])
def test_arrows_point_right_in_layers_that_fit_the_canvas(
    page: Any, nodes: int, count: int
) -> None:
    rng = random.Random(nodes)
    names = rng.sample(range(nodes), nodes)
    links = [[names[i] for i in sorted(rng.sample(range(nodes), 2))] for _ in range(count)]
    places = laid_out(page, "layers", [{}] * nodes, links)
    assert all(places[start].real < places[end].real for start, end in links)
    assert min(abs(a - b) for a, b in combinations(places, 2)) > 60
    xs, ys = [place.real for place in places], [place.imag for place in places]
    assert 0.7 < (max(xs) - min(xs)) / (max(ys) - min(ys)) < 3


@pytest.mark.slow
def test_cycles_in_layers(page: Any) -> None:
    links = [[0, 1], [1, 2], [2, 3], [3, 1], [3, 3], [3, 4], [0, 4]]
    layers = [place.real for place in laid_out(page, "layers", [{}] * 5, links)]
    assert layers == sorted(set(layers))
    clique = [[a, b] for a in range(8) for b in range(8)]
    assert len({place.real for place in laid_out(page, "layers", [{}] * 8, clique)}) == 2


@pytest.mark.slow
def test_captions_wrap_at_separators(page: Any) -> None:
    script = """async (caption) => {
        const { drawCaption } = await import('/browser/picture/captions.js');
        const lines = [];
        const measureText = (text) => ({ width: 6 * text.length });
        const shape = { node: { caption }, x: 0, y: 0, radius: 30, halfSpan: 0 };
        drawCaption({ measureText, fillText: (line) => lines.push(line) }, shape);
        return lines;
    }"""
    for lines in ("python3- urllib3", "order_ details", "example. com/a", "Request Handler"):
        assert page.evaluate(script, lines.replace(" ", "")) == lines.split()


def draft_of(page: Any) -> dict[str, Any]:
    """The picture of the view Graph that the tab keeps for a reload."""
    stored = page.evaluate("Object.entries(sessionStorage)")
    [[draft]] = [json.loads(text) for key, text in stored if key.startswith("rayft.pictures")]
    return draft


def positions(page: Any) -> dict[str, complex]:
    """Where each node of the view Graph is."""
    return {node: complex(x, y) for node, x, y in draft_of(page)["nodes"]}


def expand(page: Any, words: str, depth: str, way: str) -> None:
    pick(page, words)
    page.get_by_label("Depth").select_option(depth)
    page.get_by_role("button", name=way).click()
    wait_for_rest(page)


@pytest.mark.slow
def test_expansion_to_any_depth_and_of_a_hub(pages: dict[str, Any], db: neo4j.Session) -> None:
    """The ladder has 2**39 paths and a cycle. A hidden node leads to one more part."""
    for statement in (
        "UNWIND range(1, 79) AS i CREATE (:Part {name: 'rung' + i + 'z', level: i / 2})",
        "MATCH (a:Part), (b:Part) WHERE b.level = (a.level + 1) % 40 CREATE (a)-[:NEEDS]->(b)",
        "MATCH (a:Part {level: 0}) CREATE (a)-[:NEEDS]->(:Base)-[:NEEDS]->(:Part)",
        "MATCH (a:Part {name: 'rung9z'}) UNWIND range(1, 40) AS i CREATE (:Part)-[:USES]->(a)",
    ):
        db.run(statement).consume()
    page = pages["guest"]
    clear(page)
    for depth, sizes in (("3", [7, 10]), ("any", [79, 156])):
        expand(page, "rung1z", depth, "NEEDS, outgoing")
        assert drawn(page) == sizes
    before = positions(page)
    assert len({place.real for place in before.values()}) == 40
    expand(page, "rung9z", "1", "USES, incoming")
    after = positions(page)
    assert len(after) == 119 and before.items() < after.items()
    assert min(abs(a - b) for a, b in combinations(after.values(), 2)) > 18
    press(page, "Arrange")
    assert positions(page) != after


# Records the curves and the nodes of each painting, in pixels of the canvas.
RECORD_PAINTING = """() => {
    if (window.isRecording) return;
    window.isRecording = true;
    const drawing = CanvasRenderingContext2D.prototype;
    const before = (name, note) => {
        const original = drawing[name];
        drawing[name] = function (...numbers) { note(numbers); original.apply(this, numbers); };
    };
    let pen;
    before('fillRect', ([, , ...size]) => (window.painted = { size, curves: [], nodes: [] }));
    before('moveTo', (point) => (pen = point));
    before('bezierCurveTo', (rest) => {
        painted.curves.push([...pen, ...rest]);
        pen = rest.slice(4);
    });
    before('roundRect', (box) => painted.nodes.push(box));
}"""


def assert_arrows_avoid_nodes(page: Any) -> None:
    """No painted curve enters a node or leaves the canvas."""
    painted, (node_count, link_count) = page.evaluate("painted"), drawn(page)
    assert len(painted["curves"]) >= link_count and len(painted["nodes"]) >= node_count
    t = np.linspace(0, 1, 40)[:, np.newaxis]
    weights = np.hstack([(1 - t) ** 3, 3 * t * (1 - t) ** 2, 3 * t**2 * (1 - t), t**3])
    dots = (weights @ np.reshape(painted["curves"], (-1, 4, 2))).reshape(-1, 2)
    assert ((dots >= 0) & (dots <= painted["size"])).all()
    for left, top, width, height, radius in painted["nodes"][:node_count]:  # name tags follow
        across = np.abs(dots[:, 0] - left - width / 2) - (width / 2 - radius)
        distances = np.hypot(np.maximum(across, 0), dots[:, 1] - top - height / 2)
        assert distances.min() > radius - 0.1


@pytest.mark.slow
def test_no_arrow_crosses_a_node_or_leaves_the_canvas(page: Any, db: neo4j.Session) -> None:
    """A bill of materials, with shared parts, double links, a cycle and a loop."""
    rng = random.Random(75)
    words = ["front", "rear", "brake", "lever", "hydraulic", "M5", "bolt", "bearing", "spoke"]
    names = ["bicycle", *(" ".join(rng.sample(words, rng.randint(1, 4))) for _ in range(74))]
    links = [[0 if part < 8 else rng.randrange(1, min(part, 20)), part] for part in range(1, 75)]
    links += [[rng.randrange(20), rng.randrange(60, 75)] for _ in range(15)]
    links += [[0, 1], [1, 0], [5, 5], [5, 5], [74, 0], [2, 3], [3, 2]]
    for statement in (
        "UNWIND range(0, 74) AS i CREATE (:Piece {name: $names[i], i: i})",
        "UNWIND $links AS l MATCH (a:Piece {i: l[0]}), (b:Piece {i: l[1]}) CREATE (a)-[:HAS]->(b)",
        "MATCH (a:Piece {i: 0}), (b:Piece {i: 30}) CREATE (a)-[:SOLD]->(s:Shop), (b)-[:SOLD]->(s),"
        " (a)-[:SOLD]->(:Shop {name: 'a shop with a remarkably long name'})",
    ):
        db.run(statement, names=names, links=links).consume()
    clear(page)
    page.evaluate(RECORD_PAINTING)
    expand(page, "bicycle", "any", "HAS, outgoing")
    assert drawn(page) == [75, len(links)]
    assert_arrows_avoid_nodes(page)

    left, top, width, height, _ = page.evaluate("painted.nodes[10]")
    box = page.locator("canvas").first.bounding_box()
    page.mouse.move(box["x"] + left + width / 2, box["y"] + top + height / 2)
    page.mouse.down()
    page.mouse.move(box["x"] + box["width"] * 0.6, box["y"] + box["height"] / 2)
    page.mouse.up()
    page.locator("canvas").first.press("0")
    wait_for_rest(page)
    assert_arrows_avoid_nodes(page)

    expand(page, "bicycle", "1", "SOLD, outgoing")
    page.locator("canvas").first.click(position={"x": 1, "y": 1})  # a chosen node has a ring
    page.locator("canvas").first.press("0")
    wait_for_rest(page)
    assert drawn(page)[0] == 77
    assert_arrows_avoid_nodes(page)


def test_a_saved_picture_respects_rights_and_deletions(
    gateway: GatewayProcess, pages: dict[str, Any], db: neo4j.Session
) -> None:
    db.run("""CREATE (a:Kept {name: 'keptroot'}) WITH a UNWIND range(1, 4) AS i
        CREATE (a)-[:KEPT]->(:Kept {name: 'keptleaf', i: i, lat: i, lon: i})""").consume()
    address = f"http://127.0.0.1:{gateway.port}/"
    page = pages["guest"]
    clear(page)
    expand(page, "keptroot", "1", "KEPT, outgoing")
    before = positions(page)
    press(page, "Pictures")
    answer(page, "Save", "<b>Mine")
    stored = "[localStorage, sessionStorage].flatMap(Object.entries)"
    pictures = [text for key, text in page.evaluate(stored) if "pictures" in key]
    assert len(pictures) == 2 and "kept" not in str(pictures).lower()

    db.run("MATCH (a:Kept {i: 1}), (b:Kept {i: 2}) DETACH DELETE a SET b:Base").consume()
    log_in(page, address, "guest")  # loads the page again
    press(page, "Graph", "link")
    page.get_by_text("2 nodes of the saved picture").wait_for()
    assert drawn(page) == [3, 2]
    page.get_by_label("Layout").select_option("coordinates")
    wait_for_rest(page)
    assert [len(node) for node in draft_of(page)["nodes"]] == [1, 1, 1]  # ids without coordinates
    press(page, "Pictures")
    press(page, "<b>Mine")
    assert drawn(page) == [3, 2] and positions(page).items() < before.items()

    has_draft = """async ([id, database]) => {
        const { currentLogin } = await import('/browser/client/login.js');
        const { SavedPictures } = await import('/browser/graph/saved_pictures.js');
        currentLogin().id = id;
        return Boolean(new SavedPictures(database).loadDraft());
    }"""
    own = page.evaluate("import('/browser/client/login.js').then((it) => it.currentLogin().id)")
    owners = (["another", "neo4j"], [own, "other"], [own, "neo4j"])
    assert [page.evaluate(has_draft, owner) for owner in owners] == [False, False, True]
    press(page, "Pictures")
    press(page, "Delete <b>Mine")
    press(page, "Delete")
    assert "Mine" not in answer(page, "Cancel") + str(page.evaluate(stored))


def show_routes(page: Any) -> dict[str, complex]:
    """Build a picture in two steps, so that a fresh layout would place its nodes differently."""
    clear(page)
    expand(page, "Sturup", "1", "ROUTE, outgoing")
    expand(page, "Schiphol", "1", "ROUTE, outgoing")
    return positions(page)


def reload_graph(page: Any) -> None:
    log_in(page, page.url.partition("#")[0], "guest")
    press(page, "Graph", "link")
    page.locator(".place canvas").wait_for()
    wait_for_rest(page)


@pytest.mark.slow
def test_undo_restores_the_arrangement(pages: dict[str, Any]) -> None:
    page = pages["guest"]
    before = show_routes(page)
    press(page, "Clear")
    press(page, "Undo")
    assert positions(page) == before
    expand(page, "Sturup", "any", "ROUTE, outgoing")
    press(page, "Undo")
    assert positions(page) == before


@pytest.mark.slow
def test_a_picture_survives_a_reload_that_cannot_read_it(pages: dict[str, Any]) -> None:
    def drop_reads_by_id(route: Any) -> None:
        if "()-[r]->() WHERE elementId(r) IN" in route.request.post_data:
            route.abort()
        else:
            route.continue_()

    page = pages["guest"]
    before = show_routes(page)
    page.route("**/query/v2", drop_reads_by_id)
    reload_graph(page)
    page.unroute("**/query/v2")
    assert page.locator(".notes .error").is_visible()
    assert positions(page) == before


@pytest.mark.slow
def test_a_reload_keeps_other_relationships_apart(pages: dict[str, Any]) -> None:
    page = pages["guest"]
    show_routes(page)
    page.get_by_label("Other relationships").check()
    wait_for_rest(page)
    reload_graph(page)
    assert "Drawn paler: 2 other relationships" in page.inner_text(".notes")
    page.get_by_label("Other relationships").uncheck()
    wait_for_rest(page)
    assert drawn(page) == [4, 3]


@pytest.mark.slow
def test_undoing_open_restores_the_switch_for_other_relationships(pages: dict[str, Any]) -> None:
    page = pages["guest"]
    switch = page.get_by_label("Other relationships")
    show_routes(page)
    switch.check()
    wait_for_rest(page)
    reload_graph(page)
    assert switch.is_checked()
    press(page, "Undo")
    wait_for_rest(page)
    assert not switch.is_checked()


@pytest.mark.slow
def test_layouts(page: Any) -> None:
    places = partial(laid_out, page)
    tree = [[1, 0], [1, 2], [2, 3], [2, 4]]
    for links in (tree, [link[::-1] for link in tree]):
        layers = [place.real for place in places("layers", [{}] * 5, links)]
        assert layers[1] < layers[0] == layers[2] < layers[3] == layers[4]

    point = {"at": {"$type": "Point", "_value": "SRID=4326;POINT (10.0 50.0)"}}
    pair = {key: {"$type": "Float", "_value": "-20.0"} for key in ("lat", "lon")}
    north, twin, south, rest = places("coordinates", [point, point, pair, {}], [])
    assert north.real > south.real and north.imag < south.imag < rest.imag
    assert abs(north - twin) > 60

    stars = places("network", [{}] * 600, [[i - i % 100, i] for i in range(600) if i % 100])
    assert min(abs(a - b) for i, a in enumerate(stars) for b in stars[: i - i % 100]) > 300


@pytest.mark.slow
def test_charts(page: Any) -> None:
    run_query(page, ":clear\nUNWIND [['a', 30], ['b', -10], ['c', null]] AS r RETURN r[0], r[1]")
    press(page, "Chart", "tab")
    extents = "bars => bars.map(({style}) => [style.marginLeft, style.width].join())"
    assert page.locator(".bars i").evaluate_all(extents) == ["25%,75%", "0%,25%", "25%,0%"]
    run_query(page, ":clear\nUNWIND [5, 1, 2] AS d RETURN date({year: 2026, ordinalDay: d}), d * d")
    press(page, "Chart", "tab")
    points = page.locator("polyline").get_attribute("points").split()
    xs, ys = zip(*(map(float, point.split(",")) for point in points), strict=True)
    assert (xs[1] - xs[0]) / (xs[2] - xs[0]) == pytest.approx(1 / 4)
    assert ys[0] > ys[1] and (ys[1] - ys[0]) / (ys[2] - ys[0]) == pytest.approx(3 / 24)


@pytest.mark.slow
def test_a_link_carries_a_query_and_runs_nothing(page: Any, db: neo4j.Session) -> None:
    run_query(page, "CREATE DATABASE other;\n:use other\n:param {day: date('2026-01-31'), pin: 1}")
    query = "CREATE (:Linked {year: $day.year}) // <b> & 100% #ö"
    page.get_by_label("Cypher query").fill(query)
    press(page, "Share")
    link = page.get_by_label("Link").input_value()
    answer(page, "Close")
    run_query(page, ":use")
    assert "pin" not in link
    with page.context.browser.new_page() as other:
        sent: list[str] = []
        other.on("request", lambda request: sent.append(request.post_data or ""))
        log_in(other, link, "ada")
        other.get_by_text("This database is empty").wait_for()
        assert other.get_by_label("Cypher query").input_value() == query
        assert "2026-01-31" in other.inner_text("main") and "Linked" not in "".join(sent)
        press(other, "Run")
        assert db.run("USE other MATCH (n:Linked) RETURN n.year").value() == [2026]
        other.goto(link[:-9])
        other.get_by_text("This link is incomplete").wait_for()


@pytest.mark.slow
def test_saved_queries_go_to_another_browser(pages: dict[str, Any], tmp_path: Path) -> None:
    for user, page in pages.items():
        press(page, "Query", "link")
        page.get_by_label("Cypher query").fill(f"RETURN '{user}'")
        press(page, "Save")
        answer(page, "Save", "<b>Mine")
    with pages["ada"].expect_download() as saved:
        press(pages["ada"], "Export queries")
    (wrong := tmp_path / "wrong.json").write_text('[{"name": 1}]')
    page = pages["guest"]
    for file in (saved.value.path(), saved.value.path(), wrong):
        with page.expect_file_chooser() as chooser:
            press(page, "Import queries")
        chooser.value.set_files(file)
    page.get_by_text("Nothing was imported from wrong.json").wait_for()
    press(page, "<b>Mine (2)")
    assert texts(page.locator(".saved .entry")) == ["<b>Mine", "<b>Mine (2)"]
    assert page.get_by_label("Cypher query").input_value() == "RETURN 'ada'"
