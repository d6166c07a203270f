"""Takes screenshots of each view of the page, with a generated network of 3,500 airports.

    python -m tests.servers.gateway.screenshots [SCENE ...]    # writes build/screenshots/
    python -m tests.servers.gateway.screenshots --manual       # writes docs/page.png

Each scene is taken in both themes and at three widths, on real servers. The run fails if a word is
broken across lines, or if the page is wider than its window. For the rest, look at the pictures.
"""

import argparse
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.servers.gateway.airports import load_airports
from tests.servers.gateway.browser import (
    answer,
    layout_faults,
    memory_shortage,
    opened_page,
    pick,
    run_query,
    suggested,
    wait_for_rest,
)
from tests.servers.gateway.running import ROOT, GatewayProcess

WINDOWS = [(1440, 900), (820, 1180), (390, 844)]
ROUTES = "MATCH (a:Airport {code: 'TDJ'})-[r:ROUTE]->(b)\nRETURN a, r, b LIMIT 20"
ALL_ROUTES = "MATCH (a:Airport)-[r:ROUTE]->(b) RETURN a, r, b"
VALUES = """MATCH (a:Airport)
RETURN a.code, a.postcode, a.passengers, a.latitude, a.description, a.embedding, a"""
HUBS = """MATCH path = (:Continent)-->(:Country)-[:CONTAINS]->(hub) WHERE hub.passengers > 2e7
CALL (hub) { MATCH route = (hub)-[r:ROUTE]->() RETURN route ORDER BY r.miles LIMIT 5 }
RETURN path, route"""
BRANCH = """CREATE OR REPLACE BRANCH trial;
:use neo4j@trial
MATCH (a:Airport {code: 'TDJ'})-[r:ROUTE]->(b) WITH r, b LIMIT 3 SET r.miles = 1, b:Seasonal;
MATCH (a:Airport {code: 'TDJ'}) SET a.passengers = 0 REMOVE a.postcode
CREATE (a)-[:ROUTE {miles: 90}]->(:Airport {code: 'NEW', name: 'Newfield'})-[:ROUTE]->(a);
MATCH (a:Airport) WHERE COUNT { (a)--() } > 2 WITH a ORDER BY COUNT { (a)--() } LIMIT 1
DETACH DELETE a;
CREATE INDEX cities FOR (a:Airport) ON (a.city)"""


def click(page: Any, name: str, role: str = "button") -> None:
    page.get_by_role(role, name=name).first.click()
    wait_for_rest(page)


def routes(page: Any) -> None:
    run_query(page, ROUTES)


def other_relationships(page: Any) -> None:
    run_query(page, "MATCH (a:Airport) RETURN a LIMIT 25")
    click(page, "Other relationships", "switch")


def embedding(page: Any) -> None:
    run_query(page, ROUTES)
    page.locator("canvas").press("ArrowRight")


def style(page: Any) -> None:
    run_query(page, HUBS)
    click(page, "Style of Airport")
    page.get_by_label("Caption").select_option("city")
    page.get_by_label("Size").select_option("by relationships")


def neighbours(page: Any) -> None:
    run_query(page, "MATCH (a:Airport {code: 'TDJ'}) RETURN a")
    page.locator("canvas").press("ArrowRight")
    click(page, "Neighbours")


def all_routes(page: Any) -> None:
    run_query(page, ALL_ROUTES)


def full_screen(page: Any) -> None:
    run_query(page, "MATCH (a:Airport) WHERE a.passengers > 50000 RETURN a")
    for _ in range(3):
        click(page, "Draw more")
    click(page, "Other relationships", "switch")
    click(page, "Full screen")


def table(page: Any) -> None:
    run_query(page, VALUES)
    click(page, "Table", "tab")


def json(page: Any) -> None:
    run_query(page, VALUES)
    click(page, "JSON", "tab")


def plan(page: Any) -> None:
    run_query(page, f"PROFILE {HUBS}")


def commands(page: Any) -> None:
    run_query(page, ":help")
    run_query(page, ":param {code: 'TDJ', since: date('2026-01-31'), limit: 20}\n:schema\n:use x")
    run_query(page, "MATCH (a:Airport {code: $code})\nRETURN b.city")


def sidebar(page: Any) -> None:
    page.get_by_label("Cypher query").fill(ROUTES)
    click(page, "Save")
    answer(page, "Save", "Routes from the largest hub")


def graph(page: Any) -> None:
    click(page, "Graph", "link")
    page.locator(".place canvas").wait_for()


def find(page: Any) -> None:
    graph(page)
    suggested(page, "zuri inter")


def two_nodes(page: Any) -> None:
    graph(page)
    click(page, "Clear")
    pick(page, "ZOO")
    click(page, "Paths from here")
    pick(page, "franvi")
    page.get_by_label("Along").select_option("ROUTE")


def paths(page: Any) -> None:
    two_nodes(page)
    click(page, "Shortest paths")
    page.get_by_label("Colour by").select_option("passengers")


def expansion(page: Any) -> None:
    paths(page)
    page.locator(".entry.action").last.click()
    click(page, "ROUTE, outgoing")


def steps(page: Any) -> None:
    expansion(page)
    click(page, "Steps")


def correction(page: Any) -> None:
    embedding(page)
    click(page, "Correct runways")
    page.get_by_label("runways (Integer)").fill("2.5")
    page.keyboard.press("Enter")


def components(page: Any) -> None:
    run_query(page, "MATCH p = ()-[:CONTAINS]->() RETURN collect(p)")
    for _ in range(4):
        click(page, "Draw more")
    click(page, "Full screen")


def layers(page: Any) -> None:
    tree = "(:Continent {name: 'Asia'})-->()-[:CONTAINS]->(a) WHERE a.passengers > 9e5"
    run_query(page, f"MATCH p = {tree} RETURN p")
    page.get_by_label("Layout").select_option("layers")


def coordinates(page: Any) -> None:
    run_query(page, HUBS)
    page.get_by_label("Layout").select_option("coordinates")
    page.get_by_label("Colour by").select_option("latitude")


def bars(page: Any) -> None:
    run_query(page, "MATCH (c:Continent)-->()-->(a) RETURN c.name, count(a), avg(a.latitude)")
    click(page, "Chart", "tab")


def line(page: Any) -> None:
    day = "date('2026-01-01') + duration({days: r.miles / 200}) AS day"
    run_query(page, f"MATCH (a)-[r:ROUTE]->() RETURN {day}, a.runways > 3, count(*) AS routes")
    click(page, "Chart", "tab")


def share(page: Any) -> None:
    run_query(page, ":param code => 'TDJ'")
    page.get_by_label("Cypher query").fill("MATCH (a:Airport {code: $code}) RETURN a")
    click(page, "Share")
    page.goto(page.get_by_label("Link").input_value())
    click(page, "Share")


def cluster(page: Any) -> None:
    run_query(page, ALL_ROUTES)  # its unread rows keep it running
    click(page, "Cluster", "link")
    page.locator(".server").first.wait_for()


def refused_writes(page: Any) -> None:
    with memory_shortage(page):
        click(page, "Cluster", "link")
        page.locator(".server meter").first.wait_for()
        # No further answer comes, so the view stays as it is.
        page.evaluate("() => { window.fetch = () => new Promise(() => {}) }")


def statistics(page: Any) -> None:
    run_query(page, f"{HUBS}; MATCH (a:Airport) WHERE a.postcode = '83055' RETURN a.code")
    click(page, "Statistics", "link")
    page.locator(".statistics table").wait_for()


def schema(page: Any) -> None:
    click(page, "Schema", "link")
    page.locator(".schema table").first.wait_for()


def changes(page: Any) -> None:
    run_query(page, BRANCH)
    click(page, "Changes", "link")
    page.locator(".changes canvas").wait_for()


SCENES: list[Callable[[Any], None]] = [
    routes,
    other_relationships,
    embedding,
    style,
    neighbours,
    all_routes,
    full_screen,
    table,
    json,
    plan,
    commands,
    sidebar,
    graph,
    find,
    two_nodes,
    paths,
    expansion,
    steps,
    correction,
    components,
    layers,
    coordinates,
    bars,
    line,
    share,
    cluster,
    refused_writes,
    statistics,
    schema,
    changes,
]


def play(page: Any, url: str, scene: Callable[[Any], None], width: int, height: int) -> None:
    """Opens the page, and brings it into the state of a scene."""
    page.set_viewport_size({"width": width, "height": height})
    page.goto(url)
    page.locator(".sidebar .entry").first.wait_for(state="attached")
    scene(page)
    wait_for_rest(page)


def take(page: Any, url: str, names: list[str], directory: Path) -> list[str]:
    """Saves the screenshots of the named scenes, or of all. Returns the faults that were found."""
    faults: list[str] = []
    page.add_init_script("localStorage.clear(); sessionStorage.clear()")
    page.on("pageerror", lambda error: faults.append(str(error)))
    for scene in (scene for scene in SCENES if not names or scene.__name__ in names):
        for width, height in WINDOWS:
            name = f"{scene.__name__}-{width}"
            play(page, url, scene, width, height)
            faults += (f"{name}: {fault}" for fault in layout_faults(page))
            # The picture is to show what lies below the window, too.
            whole = page.locator("main").evaluate("main => main.scrollHeight > main.clientHeight")
            if whole := whole and not page.locator(".full-screen").count():
                page.evaluate("document.body.style.height = 'auto'")
            for theme in ("light", "dark"):
                page.emulate_media(color_scheme=theme)
                wait_for_rest(page)
                page.screenshot(path=directory / f"{name}-{theme}.png", full_page=whole)
    return faults


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenes", nargs="*", help=", ".join(scene.__name__ for scene in SCENES))
    parser.add_argument("--manual", action="store_true", help="take only the picture of the README")
    arguments = parser.parse_args()
    if unknown := set(arguments.scenes) - {scene.__name__ for scene in SCENES}:
        parser.error(f"there is no scene {', '.join(sorted(unknown))}")
    with (
        tempfile.TemporaryDirectory() as directory,
        GatewayProcess(Path(directory), servers="real") as gateway,
        gateway.driver() as driver,
        opened_page() as page,
    ):
        load_airports(driver)
        url = f"http://127.0.0.1:{gateway.port}/"
        if arguments.manual:
            play(page, url, paths, 1440, 800)
            page.screenshot(path=ROOT / "docs" / "page.png")
        elif faults := take(page, url, arguments.scenes, ROOT / "build" / "screenshots"):
            sys.exit("\n".join(faults))


if __name__ == "__main__":
    main()
