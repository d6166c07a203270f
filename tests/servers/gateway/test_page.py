"""The page for browsers, in a headless Chromium, on a real gateway and three real servers."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import rayft
from rayft.actors.database.gateway import frontend
from rayft.actors.platform.peer_accounts import Account
from tests.servers.gateway.browser import (
    PATIENCE_MS,
    answer,
    intercepted,
    layout_faults,
    lost_majority,
    memory_shortage,
    opened_page,
    run_query,
    screenshot,
    suggested,
    wait_for_rest,
)
from tests.servers.gateway.running import GatewayProcess

pytestmark = pytest.mark.extended(needs="other programs")


@pytest.fixture(scope="module")
def gateway(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GatewayProcess]:
    directory = tmp_path_factory.mktemp("page")
    with GatewayProcess(directory, servers="real", administrator=["ada", "secret"]) as running:
        yield running


@pytest.fixture(scope="module")
def page(gateway: GatewayProcess) -> Iterator[Any]:
    """The page, with somebody logged in. Whatever the browser complains of fails the test."""
    complaints: list[str] = []
    with opened_page() as opened:
        opened.on("pageerror", lambda error: complaints.append(str(error)))
        opened.on("console", lambda message: complaints.append(message.text))
        opened.goto(f"http://127.0.0.1:{gateway.port}/")
        log_in(opened)
        opened.get_by_role("button", name="Load the example graph").click()
        opened.get_by_role("img", name="Graph of 33 nodes and 40 relationships").wait_for()
        yield opened
    # Of queries that fail, and of a server that does not answer.
    expected = "Failed to load resource: "
    assert [text for text in complaints if not text.startswith(expected)] == []


def log_in(page: Any) -> None:
    page.get_by_label("User").fill("ada")
    page.get_by_label("Password", exact=True).fill("secret")
    page.get_by_role("button", name="Log in").click()


def newest(page: Any) -> Any:
    """The frame of the latest run."""
    return page.locator(".frame").first


def click(page: Any, name: str, role: str = "button") -> None:
    newest(page).get_by_role(role, name=name).click()
    wait_for_rest(page)


def drawn(page: Any) -> str:
    return str(newest(page).locator("canvas").get_attribute("aria-label")).removeprefix("Graph of ")


def test_the_first_picture_shows_its_types(page: Any) -> None:
    wait_for_rest(page)
    written = (
        newest(page)
        .locator("canvas")
        .evaluate(
            """async (canvas) => {
            const context = canvas.getContext('2d');
            let count = 0;
            context.strokeText = () => (count += 1);
            context.fillRect = () => (count = 0);
            canvas.dispatchEvent(new Event('theme'));
            await new Promise(requestAnimationFrame);
            delete context.strokeText;
            delete context.fillRect;
            return count;
        }"""
        )
    )
    assert written >= 25  # of 40; the fonts differ between machines


@pytest.mark.slow
@pytest.mark.parametrize(
    ("nodes", "captions"),
    [
        ([{"id": 1, "city": "Oslo"}, {"id": 2, "city": "Rome"}], ["Oslo", "Rome"]),
        ([{"name": "Ada"}, {"name": "Bob"}, {"title": "Dr"}], ["Ada", "Bob", "Label"]),
        ([{"a": "x", "b": "p"}, {"b": "q", "a": "y"}], ["x", "y"]),
        ([{"uuid": "0a" * 16, "text": "A fact"}], ["A fact"]),
        ([{"id": number, "state": "open"} for number in (1, 2)], ["1", "2"]),
    ],
)
def test_one_property_captions_a_label(page: Any, nodes: list[Any], captions: list[str]) -> None:
    script = """async (nodes) => {
        const { captionsOf } = await import('/browser/picture/label_styles.js');
        const typed = ([key, value]) =>
            [key, { $type: value.length ? 'String' : 'Integer', _value: `${value}` }];
        const properties = (node) => Object.fromEntries(Object.entries(node).map(typed));
        return captionsOf(nodes.map((one) => ({ labels: ['Label'], properties: properties(one) })));
    }"""
    assert page.evaluate(script, nodes) == captions


@pytest.mark.slow
def test_colours_do_not_depend_on_what_a_browser_has_seen(page: Any) -> None:
    script = """async ([copy, seen]) => {
        const { styleOf } = await import(`/browser/picture/label_styles.js?${copy}`);
        seen.forEach(styleOf);
        return ['City', 'Person', 'Work'].map((label) => styleOf(label).colour);
    }"""
    colours = page.evaluate(script, ["one", []])
    assert page.evaluate(script, ["other", ["Work", "Airport", "Person"]]) == colours
    assert len(set(colours)) == 3


def test_the_password_in_the_address_logs_in(page: Any) -> None:
    with rayft.open() as db, page.context.browser.new_context() as context:
        db.branch("agent").query("CREATE (:Fact {text: 'A new fact'})")
        address = f"http{db.serve(password='c0ffee')[4:]}/?db=neo4j@agent#changes"
        other = context.new_page()
        other.set_default_timeout(PATIENCE_MS)
        other.goto(f"{address}&password=c0ffee")
        other.get_by_text("Created: 1 node.").wait_for()
        assert "c0ffee" not in other.url


def test_the_login_form_tells_another_account_why_it_is_refused(page, monkeypatch):
    monkeypatch.setattr(frontend, "account_of", lambda *_: Account.OTHER)
    with rayft.open() as db, page.context.browser.new_context() as context:
        other = context.new_page()
        other.set_default_timeout(PATIENCE_MS)
        other.goto(f"http{db.serve()[4:]}/")
        other.get_by_text("admits only programs of the account that runs it").wait_for()


def test_an_error_is_marked_in_the_editor_and_ends_the_run(page: Any) -> None:
    run_query(page, "RETURN 1; // first\nRETURN '😀😀', /* here: */ wrong; RETURN 3")
    alert = newest(page).get_by_role("alert").inner_text()
    assert "Variable `wrong` not defined" in alert
    assert "Not run: 1 later statement." in alert
    assert page.locator(".editor .mistake").all_inner_texts() == ["wrong"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("typed", "word", "remark"),
    [
        ("RETURN 1;\nMATCH (p) RETURN '😀', q, 1", "q", "Variable `q` not defined"),
        ("MATC (p) RETURN p", "MATC", "did you mean MATCH?"),
        ("CREATE (:Typed) WITH 1 AS one MATCH (p:Persn) RETURN p", "Persn", "mean `Person`?"),
    ],
)
def test_a_mistake_is_marked_while_one_types(page: Any, typed: str, word: str, remark: str) -> None:
    page.get_by_label("Cypher query").fill(f"{typed} ")
    page.locator(".remark", has_text=remark).wait_for()
    assert page.locator(".editor :is(.mistake, .doubt)").all_inner_texts() == [word]
    run_query(page, "MATCH (n:Typed) RETURN count(n)")
    assert newest(page).locator("tbody td:last-child").inner_text() == "0"
    assert "`Typed`" in newest(page).inner_text() and page.inner_text(".remark") == ""


@pytest.mark.slow
@pytest.mark.parametrize(
    "typed",
    [
        "MATCH (p)",
        "MATCH (p) WHERE",
        "RETURN 'a",
        "CYPHER 5 PROFILE RETURN $x",
        "CYPHER 5 runtime=slotted EXPLAIN RETURN 1",
        "CREATE DATABASE x",
        ":help",
    ],
)
def test_what_is_unfinished_or_has_no_plan_is_no_mistake(page: Any, typed: str) -> None:
    find = "async (text) => (await import('/browser/query/mistakes.js')).findMistake(text)"
    assert page.evaluate(find, typed) is None


@pytest.mark.slow
def test_only_the_properties_of_a_variable_s_label_are_offered(page: Any) -> None:
    run_query(page, "CREATE (:Cup {size: 1, shape: 2})-[:ON {since: 3}]->(:`Big Table` {seats: 4})")
    page.locator(".sidebar").get_by_text("Big Table").wait_for()
    pattern = "MATCH (c:Cup)-[r:ON]->(t:`Big Table`), (any) "
    for typed, offers in [
        (f"{pattern} RETURN c.", ["shape", "size"]),
        (f"{pattern} RETURN r.s", ["since"]),
        (f"{pattern} RETURN t.s", ["seats"]),
        (f"{pattern} RETURN any.si", ["since", "size"]),
        ("MATCH (:Cup {size: 1, s", ["shape", "size"]),
    ]:
        page.get_by_label("Cypher query").fill(typed)
        page.locator("#offers li").first.wait_for()
        assert sorted(page.locator("#offers li").all_inner_texts()) == offers, typed
    run_query(page, "MATCH (n:Cup|`Big Table`) DETACH DELETE n")


@pytest.mark.slow
def test_a_run_stops_the_one_before(page: Any) -> None:
    page.get_by_role("link", name="Query").click()
    held: list[Any] = []  # the first run gets no answer

    def hold(route: Any) -> None:
        is_slow = route.request.post_data_json["statement"] == "RETURN 1 AS slow"
        held.append(route) if is_slow else route.fallback()

    with intercepted(page, hold):
        page.get_by_label("Cypher query").fill("RETURN 1 AS slow")
        page.keyboard.press("Control+Enter")
        run_query(page, "RETURN 7 AS quick")
    assert newest(page).locator("th").all_inner_texts() == ["#", "quick"]
    page.locator(".frame").nth(1).get_by_text("Stopped.").wait_for()


def test_what_is_stored_stays_text(page: Any) -> None:
    name = "<script>document.title = 'run'</script><img src=x onerror=alert(1)>"
    run_query(page, f'CREATE (n:`<b>` {{name: "{name}"}}) RETURN n; MATCH (n:`<b>`) RETURN n.name')
    assert page.locator("td", has_text=name).count() == 1
    run_query(page, "MATCH (n:`<b>`) DELETE n")
    assert page.title() == "Query – Rayft"


@pytest.mark.slow
def test_ten_thousand_rows_come_as_they_are_scrolled_to(page: Any, tmp_path: Path) -> None:
    run_query(page, "UNWIND range(1, 10000) AS x RETURN x, '=1+' + x AS formula")
    rows = newest(page).locator("tbody tr")
    page.locator(".status", has_text="1,000+ rows").wait_for()
    before = rows.count()
    assert before < 1_000
    newest(page).get_by_label("Rows").evaluate("box => box.scrollTo(0, box.scrollHeight)")
    rows.nth(before).wait_for()
    with page.expect_download() as waiting:
        newest(page).get_by_role("button", name="CSV").click()
    waiting.value.save_as(tmp_path / "rows.csv")
    lines = (tmp_path / "rows.csv").read_text().split("\n")
    assert lines[0].startswith('x,formula,"rayft_types')
    assert lines[10_000].strip() == "10000,'=1+10000,"


@pytest.mark.slow
def test_a_table_sorts_all_rows_and_tells_texts_from_numbers(page: Any) -> None:
    run_query(
        page,
        """UNWIND range(1, 1500) AS x
        RETURN x AS number, toString(x) AS s, CASE x WHEN 1499 THEN range(1, 768) END AS e""",
    )
    click(page, "number")
    click(page, "number")
    newest(page).locator("tbody tr:first-child", has_text="1500").wait_for()
    cells = newest(page).locator("tbody tr").nth(1).locator("td").all_inner_texts()
    assert cells == ["2", "1499", '"1499"', "[1, 2, 3, … 765 more] Show all"]


@pytest.mark.slow
def test_an_earlier_result_stays_and_says_that_its_further_rows_are_gone(page: Any) -> None:
    run_query(page, "UNWIND range(1, 5000) AS x RETURN x")
    run_query(page, "RETURN 1")
    assert "The further rows were not kept" in page.locator(".frame").nth(1).inner_text()


@pytest.mark.slow
def test_commands(page: Any) -> None:
    run_query(page, """:param day => date('2026-01-31')\n:param {"n": 2}\nRETURN $day.year + $n""")
    assert newest(page).locator(".rows td").all_inner_texts() == ["1", "2028"]
    run_query(page, ":param clear\n:use memgraph\n:help\n:schema\n:use sales")
    text = newest(page).inner_text()
    for part in ("no parameters", 'now go to "neo4j"', "Ctrl-Enter", "Constraints"):
        assert part in text
    assert 'There is no database "sales". SHOW DATABASES lists' in text
    run_query(page, ":clear\nRETURN 1")
    assert page.locator(".frame").count() == 1
    run_query(page, ":clear")
    assert page.locator(".frame").count() == 0


@pytest.mark.slow
def test_another_database_is_chosen(page: Any) -> None:
    run_query(page, "CREATE DATABASE sales; USE sales CREATE (:Invoice)")
    choice, sidebar = page.get_by_label("Database", exact=True), page.locator(".sidebar")
    choice.select_option("sales")
    sidebar.get_by_text("Invoice").wait_for()
    assert "/?db=sales" in page.url
    run_query(page, "MATCH (n) RETURN labels(n)[0]")
    assert newest(page).locator("tbody td:last-child").all_inner_texts() == ['"Invoice"']
    run_query(page, "USE DATABASE memgraph; DROP DATABASE sales")
    choice.wait_for(state="hidden")
    sidebar.get_by_text("Invoice").wait_for(state="detached")


@pytest.mark.slow
def test_a_late_answer_does_not_replace_the_lists_of_a_later_one(page: Any) -> None:
    held: dict[str, Any] = {}

    def hold_the_first(route: Any) -> None:
        statement = route.request.post_data_json["statement"]
        if statement.startswith(("SHOW BRANCHES", "CALL db.stats")) and statement not in held:
            held[statement] = route, route.fetch()
        else:
            route.fallback()

    with intercepted(page, hold_the_first):
        run_query(page, "RETURN 1")
        while len(held) < 2:
            wait_for_rest(page)
        run_query(page, "CREATE (:Late); CREATE BRANCH late")
        choice = page.get_by_label("Database", exact=True)
        label = page.locator(".sidebar").get_by_text("Late", exact=True)
        choice.wait_for()
        label.wait_for()
        for route, response in held.values():
            route.fulfill(response=response)
    page.evaluate("fetch('/browser/icon.svg').then((answer) => answer.text())")  # after those two
    wait_for_rest(page)
    assert choice.is_visible() and label.is_visible()
    run_query(page, "DROP BRANCH late; MATCH (n:Late) DELETE n")
    choice.wait_for(state="hidden")


@pytest.mark.slow
def test_the_changes_of_a_branch(page: Any) -> None:
    run_query(
        page,
        """CREATE (:Part {name: 'kept'})-[:OLD]->(:Part {name: 'gone'}), (:Part {name: 'old'});
        CREATE BRANCH trial""",
    )
    assert newest(page).get_by_role("alert").all_inner_texts() == []
    choice = page.get_by_label("Database", exact=True)
    choice.select_option("neo4j@trial")
    page.get_by_role("link", name="Changes").click()
    page.get_by_text("This branch has changed nothing.").wait_for()
    run_query(
        page,
        """MATCH (p:Part {name: 'gone'}) DETACH DELETE p;
        MATCH (p:Part {name: 'old'}) SET p.name = '<img src=x>', p:`<b>`;
        UNWIND range(1, 150) AS i CREATE (:Part {i: i});
        CREATE INDEX parts FOR (p:Part) ON (p.i)""",
    )
    page.get_by_role("link", name="Changes").click()
    view = page.locator(".changes")
    view.get_by_role("img", name="Graph of 100 nodes and 1 relationships").wait_for()
    text = view.inner_text()
    for words in ("Fetched: 100 of 153 changes.", '"old" → "<img src=x>"', ":<b>", "kept → gone"):
        assert words in text
    assert "Part(i)" in text and view.locator("img, b").count() == 0
    view.get_by_role("button", name="Draw more").click()
    view.get_by_role("img", name="Graph of 153 nodes and 1 relationships").wait_for()
    legend = ["".join(entry.split()) for entry in view.locator(".entry").all_inner_texts()]
    assert legend == ["+created150", "~changed1", "\u2212deleted1", "unchanged1", "\u2212deleted1"]
    run_query(page, ":use\nDROP BRANCH trial; MATCH (p:Part) DETACH DELETE p")
    choice.wait_for(state="hidden")
    assert page.get_by_role("link", name="Changes").count() == 0


def test_the_page_merges_only_what_it_shows(page: Any, gateway: GatewayProcess) -> None:
    def confirm(title: str) -> None:
        page.locator(".changes").get_by_role("button", name=title, exact=True).click()
        page.get_by_role("dialog").get_by_role("button", name=title, exact=True).click()

    def refresh(awaited: str) -> None:
        page.get_by_role("button", name="Refresh").click()
        page.get_by_text(awaited).wait_for()

    run_query(page, "CREATE (:Part {n: 1}), (:Part {n: 2}); CREATE BRANCH seen")
    with rayft.connect(f"bolt://127.0.0.1:{gateway.port}", auth=("ada", "secret")) as db:
        branch = db.open_branch("seen")
        branch.query("CREATE TRIGGER own ON () DELETE BEFORE COMMIT EXECUTE RETURN 1")
        branch.query("MATCH (p:Part) SET p.x = 'branch'")
        db.query("CREATE (:Part {n: 3})")
        page.get_by_label("Database", exact=True).select_option("neo4j@seen")
        page.get_by_role("link", name="Changes").click()
        page.get_by_text("Changed: 2 nodes. It is 1 change behind its parent.").wait_for()
        page.get_by_text("The branch's triggers differ from its parent's (`own`)").wait_for()
        confirm("Update")
        page.get_by_text("Changed: 2 nodes.", exact=True).wait_for()
        branch.query("DROP TRIGGER own")

        branch.query("MATCH (p:Part {n: 3}) DELETE p")
        confirm("Merge")
        page.get_by_text("its changes are not those that were reviewed").wait_for()
        db.query("MATCH (p:Part {n: 1}) SET p.x = 'parent'")
        refresh("both have changed the property")
        db.query("MATCH (p:Part {n: 2}) SET p.x = 'unseen'")
        confirm("Resolve, the branch wins")
        page.get_by_text("are not those that were reviewed. Nothing was done.").wait_for()
        assert len(branch.conflicts()) == 2
        refresh("2 conflicts")
        confirm("Resolve, the branch wins")
        page.get_by_role("button", name="Merge", exact=True).wait_for()
        page.get_by_role("cell", name="unseen").wait_for()
        values = "MATCH (p:Part) WITH p ORDER BY p.n RETURN collect(coalesce(p.x, ''))"
        assert db.query(values).single()[0] == ["parent", "unseen", ""]

        confirm("Merge")
        page.get_by_text("This branch has changed nothing.").wait_for()
        assert db.query(values).single()[0] == ["branch", "branch"]
    run_query(page, ":use\nDROP BRANCH seen; MATCH (p:Part) DETACH DELETE p")
    page.get_by_label("Database", exact=True).wait_for(state="hidden")


@pytest.mark.slow
def test_use_goes_to_a_past_state(page: Any) -> None:
    run_query(page, "ALTER DATABASE neo4j SET OPTION pastRetention 3600; CREATE (:Gone {n: 'was'})")
    run_query(page, "MATCH (g:Gone) DELETE g")
    run_query(page, "CALL rayft.past.states() YIELD previous RETURN previous LIMIT 1")
    (bookmark,) = re.findall(r"rayft:v1:\d+", newest(page).inner_text())
    run_query(page, f":use memgraph@{bookmark}")
    run_query(page, "MATCH (g:Gone) RETURN g.n + ' here'")
    assert "was here" in newest(page).inner_text()
    assert page.get_by_role("link", name="Changes").count() == 0
    run_query(page, ":use\nALTER DATABASE neo4j REMOVE OPTION pastRetention")


@pytest.mark.slow
def test_a_picture_has_what_was_returned_and_says_what_it_leaves_out(page: Any) -> None:
    run_query(
        page,
        """CREATE (hub:Hub {name: 'H'}) WITH hub UNWIND range(1, 312) AS i
        CREATE (hub)-[:TO]->(s:Spoke {i: i})-[:BACK]->(hub) RETURN s""",
    )
    assert "Drawn: 300 of 312 nodes." in newest(page).inner_text()
    click(page, "Draw more")
    assert drawn(page) == "312 nodes and 0 relationships"

    run_query(page, "MATCH (h:Hub)-[r:TO]->(s) RETURN h, r, s LIMIT 20")
    assert drawn(page) == "21 nodes and 20 relationships"
    click(page, "Other relationships", "switch")
    assert drawn(page) == "21 nodes and 40 relationships"
    newest(page).locator("canvas").press("ArrowRight")
    newest(page).get_by_role("button", name="Neighbours", exact=True).click()
    wait_for_rest(page)
    assert "100 of 312 neighbours of H." in newest(page).inner_text()
    click(page, "All neighbours")
    assert drawn(page) == "313 nodes and 624 relationships"
    click(page, "Hide")
    assert drawn(page) == "312 nodes and 0 relationships"
    assert "Hidden: 1 node." in newest(page).inner_text()
    run_query(page, "MATCH (n:Hub|Spoke) DETACH DELETE n")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("nodes", "links", "hubs"), [(21, 20, 1), (150, 0, 1), (150, 60, 17), (400, 6_000, 17)]
)
def test_nodes_never_overlap_and_fill_the_canvas(
    page: Any, nodes: int, links: int, hubs: int
) -> None:
    least_gap, aspect = page.evaluate(
        """async ([count, length, hubs]) => {
            const { arrange } = await import('/browser/picture/layout.js');
            const nodes = Array.from({ length: count }, (_, i) => ({ radius: i % 7 ? 30 : 60 }));
            const links = Array.from({ length }, (_, i) => [i % hubs, (i + 1) % count]);
            const steps = arrange(nodes, links, 1000, 400);
            let step;
            while (!(step = steps.next()).done);
            const places = step.value;
            const gap = (a, b) => Math.hypot(a.x - b.x, a.y - b.y) - a.radius - b.radius;
            const least = (a, i) => Math.min(...places.slice(i + 1).map((b) => gap(a, b)));
            const extent = (values) => Math.max(...values) - Math.min(...values);
            const [wide, high] = ['x', 'y'].map((axis) => extent(places.map((p) => p[axis])));
            return [Math.min(...places.map(least)), wide / high];
        }""",
        [nodes, links, hubs],
    )
    assert least_gap > 0
    assert aspect == pytest.approx(1000 / 400, rel=0.25)


@pytest.mark.slow
@pytest.mark.parametrize(("labels", "types"), [(20, 40), (30, 60)])
def test_no_arrow_of_a_schema_passes_behind_a_node(page: Any, labels: int, types: int) -> None:
    straight, detoured = page.evaluate(
        """async ([count, length]) => {
            const files = ['layout', 'link_detours', 'graph_drawing', 'graph_model'];
            const all = await Promise.all(files.map((f) => import(`/browser/picture/${f}.js`)));
            const code = Object.assign({}, ...all);
            let seed = 7919;
            const pick = () => (seed = (seed * 48271) % 2147483647) % count;
            const nodes = [...Array(count).keys()].map((id) => ({ id, radius: 38, halfSpan: 0 }));
            const pairs = Array.from({ length }, () => [pick(), pick()]);
            const steps = code.arrange(nodes, pairs, 1000, 400);
            let step;
            while (!(step = steps.next()).done);
            nodes.forEach((node, index) => Object.assign(node, step.value[index]));
            const bundles = {};
            const links = pairs.map((pair) => {
                const bundle = (bundles[pair.toSorted()] ??= []);
                const [source, target] = pair.map((index) => nodes[index]);
                return { source, target, bundle, lane: bundle.push(pair) - 1 };
            });
            const isHidden = (link) => Array.from({ length: 201 }).some((_, at) => {
                const point = code.pointOn(code.curveOf(link, { x: 0, y: 0, scale: 1 }), at / 200);
                const others = nodes.filter((one) => one !== link.source && one !== link.target);
                return others.some((node) => code.gapBetween(node, point) < 2);
            });
            const before = links.filter(isHidden).length;
            code.detourLinks(nodes, links);
            return [before, links.filter(isHidden).length];
        }""",
        [labels, types],
    )
    assert detoured == 0 < straight


@pytest.mark.slow
def test_a_style_holds_in_all_views_and_a_saved_query_comes_back(page: Any) -> None:
    run_query(page, "MATCH (c:City) RETURN c")
    page.get_by_role("button", name="Save", exact=True).click()
    answer(page, "Save", "Cities")
    click(page, "Style of City")
    click(page, "red", "radio")
    run_query(page, ":clear")
    page.locator(".sidebar").get_by_role("button", name="Cities", exact=True).click()
    assert page.get_by_label("Cypher query").input_value() == "MATCH (c:City) RETURN c"

    page.get_by_role("link", name="Schema").click()
    swatch = page.locator(".schema tr", has_text="City").locator(".swatch")
    assert swatch.evaluate("dot => dot.style.background") == "rgb(196, 53, 59)"
    window = page.viewport_size
    page.set_viewport_size({"width": 360, "height": 700})
    faults = layout_faults(page)
    page.set_viewport_size(window)
    assert faults == []


@pytest.mark.slow
def test_a_plan(page: Any) -> None:
    run_query(page, "PROFILE MATCH (p:Person) UNWIND range(1, 100) AS x RETURN p.name")
    assert "NodeByLabelScan" in page.locator(".plan").inner_text()


def test_the_other_views(page: Any) -> None:
    page.get_by_role("link", name="Graph").click()
    page.get_by_role("button", name="Clear").click()
    page.get_by_label("Find nodes").fill("lovelace")
    page.keyboard.press("Enter")
    graph = page.get_by_role("img", name="Graph of 1 nodes")
    graph.press("ArrowRight")
    assert "Ada Lovelace" in page.locator(".details").inner_text()
    graph.press("Enter")  # her neighbours: a city and two works
    page.get_by_role("img", name="Graph of 4 nodes").wait_for()

    page.get_by_role("link", name="Cluster").click()
    page.get_by_text("3 of 3 servers are up.").wait_for()
    assert page.locator(".server").count() == 3

    page.get_by_role("link", name="Schema").click()
    page.locator(".schema table").get_by_role("button", name="Person").click()
    page.get_by_role("img", name="Graph of 12 nodes").wait_for()


@pytest.mark.slow
def test_the_lines_of_a_text_are_shown_as_lines(page: Any) -> None:
    run_query(page, r"RETURN 'a\nb' AS two, '1\n2\n3\n4\n5' AS five, 'a\\nb' AS one")
    values = newest(page).locator("tbody .value")
    assert values.all_inner_texts() == ['"a\nb"', '"1\n2\n3\n4… Show all', r'"a\\nb"']
    click(page, "Show all")
    assert values.locator(".all").inner_text() == '"1\n2\n3\n4\n5"'


@pytest.mark.slow
def test_the_graph_says_that_it_loads_and_tells_namesakes_apart(page: Any) -> None:
    run_query(page, "UNWIND ['a', 'b'] AS file CREATE (:Symbol {name: 'decode', n: 1, file: file})")
    page.reload()  # so that the view has no picture yet
    log_in(page)
    seen: list[str] = []

    def look(route: Any) -> None:
        seen.append(page.inner_text("main"))
        route.fallback()

    with intercepted(page, look):
        page.get_by_role("link", name="Graph", exact=True).click()
        page.locator(".place canvas").wait_for()
        details = suggested(page, "decode").locator("small").all_inner_texts()
    run_query(page, "MATCH (s:Symbol) DELETE s")
    assert "Loading the graph…" in seen
    assert sorted(details) == ["file: a", "file: b"]


@pytest.mark.slow
def test_the_progress_of_an_import_is_not_shown_as_data(page: Any) -> None:
    run_query(page, "CREATE (:RayftImport {import: 'slot', phase: 4}), (:Imported)")
    page.locator(".sidebar").get_by_text("Imported").wait_for()
    assert "RayftImport" not in page.inner_text(".sidebar")
    page.get_by_role("link", name="Schema").click()
    page.locator(".schema table").get_by_role("button", name="Imported").wait_for()
    wait_for_rest(page)
    assert "RayftImport" not in page.inner_text("main")
    run_query(page, "MATCH (n:RayftImport|Imported) DELETE n")


@pytest.mark.slow
def test_the_totals_of_a_statement(page: Any) -> None:
    run_query(page, "UNWIND [1, 2] AS counted RETURN counted; " * 3)
    page.get_by_role("link", name="Statistics").click()
    page.get_by_label("Find a statement").fill("AS counted")
    row = page.locator(".statistics tbody tr")
    assert row.locator("[data-heading=Calls]").inner_text() == "3"
    assert row.locator("[data-heading=Rows]").inner_text() == "6"


@pytest.mark.slow
def test_a_job_that_fails_is_shown_until_it_is_forgotten(page: Any) -> None:
    report = '{"kind": "backup", "name": "/nightly", "state": "failed", "error": "<b>full</b>"}'
    run_query(page, f"CALL rayft.handle.report('{report}')")
    page.get_by_role("link", name="Cluster").click()
    page.get_by_role("alert").get_by_text("needs attention").wait_for()
    row = page.locator(".cluster tr", has_text="/nightly")
    assert re.search(r"failed\s+never.*<b>full</b>", row.inner_text(), re.DOTALL)
    assert layout_faults(page) == []
    row.get_by_role("button", name="Forget").click()
    answer(page, "Forget")
    page.locator(".refusal").wait_for(state="hidden")
    assert row.count() == 0


@pytest.mark.slow
def test_a_cluster_that_is_short_of_memory(page: Any) -> None:
    with memory_shortage(page):
        page.get_by_role("link", name="Cluster").click()
        page.get_by_role("alert").get_by_text("Writes that add data are refused").wait_for()
        assert re.search(r"950 MiB of 1000 MiB\s+Waiting queries\s+12", page.inner_text(".servers"))
        assert "mostly by the database shop" in page.inner_text(".servers")
        page.get_by_text("Server 1 is overloaded.").wait_for()
    page.locator(".refusal").wait_for(state="hidden")


@pytest.mark.slow
def test_a_lost_majority_raises_an_alert_until_it_is_back(page: Any) -> None:
    with lost_majority(page):
        page.get_by_role("link", name="Cluster").click()
        page.get_by_role("alert").get_by_text("The cluster has lost its majority").wait_for()
        assert "rayft status" in page.inner_text(".outage") and layout_faults(page) == []
        screenshot(page, "lost-majority")
    page.get_by_text("3 of 3 servers are up.").wait_for()
    assert page.locator(".outage").is_hidden()


@pytest.mark.slow
def test_a_server_that_does_not_answer(gateway: GatewayProcess, page: Any) -> None:
    page.get_by_role("link", name="Cluster").click()
    page.get_by_text("3 of 3 servers are up.").wait_for()
    page.context.set_offline(True)
    notice = page.locator("#notice")
    notice.get_by_text("This server does not answer.").wait_for()
    elsewhere = notice.get_by_role("link", name="127.0.0.1:7688")
    assert elsewhere.get_attribute("href") == "http://127.0.0.1:7688/?db=neo4j#cluster"
    page.context.set_offline(False)
    notice.wait_for(state="hidden")


@pytest.mark.slow
def test_a_page_that_was_opened_too_early(gateway: GatewayProcess, page: Any) -> None:
    early = page.context.browser.new_page()
    with intercepted(early, lambda route: route.abort()):
        early.goto(f"http://127.0.0.1:{gateway.port}/")
        early.get_by_text("This server does not answer.").wait_for()
    early.get_by_label("User").wait_for()
    assert early.locator("#notice").is_hidden()
    early.close()


def test_the_page_asks_nobody_else(gateway: GatewayProcess, page: Any) -> None:
    sent = page.request.get(f"http://127.0.0.1:{gateway.port}/", headers={"Accept": "text/html"})
    policy = sent.headers["content-security-policy"]
    assert policy.startswith("default-src 'none'; script-src 'self'; style-src 'self';")
    assert "unsafe" not in policy
