"""A headless Chromium for tests of the page: the one that is installed; none is downloaded."""

import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from rayft.actors.database.gateway.http.answers import TYPED_JSON, Lines
from rayft.actors.database.statements.refused_writes import ADDING, refusal_text
from tests.servers.gateway.running import eventually

__all__ = [
    "PATIENCE_MS",
    "QUIET",
    "answer",
    "chromium_path",
    "held",
    "intercepted",
    "layout_faults",
    "lost_majority",
    "memory_shortage",
    "opened_page",
    "outcome",
    "pick",
    "run_query",
    "screenshot",
    "suggested",
    "wait_for_rest",
]

PATIENCE_MS = 60_000
# The first has the same engine, but spends no time on windows, toolbars and profiles.
PROGRAMS = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome")
# Else it would look for updates and the like on other hosts.
QUIET = [
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-quic",
    "--disable-sync",
    "--no-first-run",
]
# Else it would emulate a graphics card, which is slower than painting directly.
NO_GPU = ["--disable-gpu", "--disable-software-rasterizer"]


def chromium_path() -> str:
    """Skips the test where there is no browser."""
    return next(filter(None, map(shutil.which, PROGRAMS)), "") or pytest.skip(
        "there is no chromium"
    )


@contextmanager
def opened_page() -> Iterator[Any]:
    """A page of Playwright's. Skips the test where there is no browser."""
    playwright = pytest.importorskip("playwright.sync_api", reason="playwright is not installed")
    chromium = chromium_path()
    with playwright.sync_playwright() as driver:
        browser = driver.chromium.launch(executable_path=chromium, args=QUIET + NO_GPU)
        page = browser.new_page()
        page.set_default_timeout(PATIENCE_MS)
        yield page
        browser.close()


@contextmanager
def intercepted(page: Any, handle: Callable[[Any], None]) -> Iterator[None]:
    """Meanwhile, ``handle`` gets the route of each query."""
    page.route("**/query/v2", handle)
    try:
        yield
    finally:
        page.unroute("**/query/v2", handle)


@contextmanager
def held(page: Any, words: str, path: str = "**/query/v2") -> Iterator[list[Any]]:
    """Meanwhile, requests that contain ``words`` wait. Yields their routes, and then sends them."""
    routes: list[Any] = []
    is_holding = True

    def hold(route: Any) -> None:
        if is_holding and words.encode() in (route.request.post_data_buffer or words.encode()):
            routes.append(route)
        else:
            route.fallback()

    page.route(path, hold)
    try:
        yield routes
        eventually(lambda: page.title() and routes, f"a request has {words!r}")
    finally:
        is_holding = False
        for route in routes:
            route.fallback()
        page.unroute(path, hold)


def outcome(page: Any) -> str:
    """Waits for the running actions, and returns the words of the last outcome."""
    page.locator("#actions .running").first.wait_for(state="detached")
    return " ".join(page.locator("#actions > div").last.inner_text().split()[:-1])


def screenshot(page: Any, name: str) -> None:
    """Saves a picture in each theme, if ``SCREENSHOTS`` names a folder."""
    for theme in ("dark", "light") if (folder := os.environ.get("SCREENSHOTS")) else ():
        page.emulate_media(color_scheme=theme)
        page.evaluate("new Promise(requestAnimationFrame)")
        page.screenshot(path=f"{folder}/{name}-{theme}.png")


@contextmanager
def lost_majority(page: Any) -> Iterator[None]:
    """Meanwhile, SHOW SERVERS tells the page that only one of three servers is up."""
    form = Lines(f"{TYPED_JSON}+jsonl")
    rows = [(1, "candidate", "up"), (2, "", "down"), (3, "", "down")]
    body = form.head(["id", "role", "health"]) + form.rows(rows) + form.end({})

    def pretend(route: Any) -> None:
        if route.request.post_data_json["statement"].startswith("SHOW SERVERS"):
            route.fulfill(body=body)
        else:
            route.fallback()

    with intercepted(page, pretend):
        yield


@contextmanager
def memory_shortage(page: Any) -> Iterator[None]:
    """Meanwhile, SHOW STORAGE INFO tells the page that three servers are short of memory."""
    items = {
        "memory_usage": 950 << 20,
        "memory_limit": 1_000 << 20,
        "waiting_queries": 12,
        "overload": "overloaded since 2026-03-01 09:30:00 UTC, mostly by the database shop",
        "refusal": refusal_text(ADDING),
    }
    form = Lines(f"{TYPED_JSON}+jsonl")
    rows = [(server, item, value) for server in (1, 2, 3) for item, value in items.items()]
    body = form.head(["server id", "item", "value"]) + form.rows(rows) + form.end({})

    def pretend(route: Any) -> None:
        if route.request.post_data_json["statement"] == "SHOW STORAGE INFO":
            route.fulfill(body=body)
        else:
            route.fallback()

    with intercepted(page, pretend):
        yield


def answer(page: Any, button: str, name: str | None = None) -> str:
    """Presses a button of the open dialog, after typing a name. Returns what the dialog said."""
    dialog = page.get_by_role("dialog")
    text = str(dialog.inner_text())
    if name is not None:
        dialog.get_by_label("Name").fill(name)
    dialog.get_by_role("button", name=button, exact=True).click()
    # A closed dialog loses its role at once. It leaves the page later, when its action begins.
    page.locator("dialog").wait_for(state="detached")
    return text


def run_query(page: Any, query: str) -> None:
    """Runs a text in the editor, and waits until its result is shown."""
    editor = page.get_by_label("Cypher query")
    if not editor.is_visible():
        page.get_by_role("link", name="Query").click()
    editor.fill(query)
    editor.press("Control+Enter")
    wait_for_rest(page)


def suggested(page: Any, words: str) -> Any:
    """Types into a picture's search box, and returns the suggestions once all are there."""
    page.get_by_label("Find nodes").fill(words)
    wait_for_rest(page)
    return page.get_by_label("Found nodes").get_by_role("option")


def pick(page: Any, words: str) -> None:
    """Adds the first node that is suggested for these words to the picture."""
    suggested(page, words).first.click()
    wait_for_rest(page)


def wait_for_rest(page: Any) -> None:
    """Waits until no query runs, and each picture in sight is arranged and painted."""
    page.evaluate(
        """async (patience) => {
            const deadline = performance.now() + patience;
            const busy = () => [...document.querySelectorAll('[aria-busy]')];
            for (let calm = 0; calm < 3; ) {
                if (performance.now() > deadline) throw new Error('The page stays busy.');
                await new Promise(requestAnimationFrame);
                calm = busy().some((element) => element.checkVisibility()) ? 0 : calm + 1;
            }
        }""",
        PATIENCE_MS,
    )


def layout_faults(page: Any) -> list[str]:
    """The words and numbers that are broken across lines, and whether the page is too wide."""
    return list(
        page.evaluate(
            r"""() => {
            const main = document.querySelector('main');
            const faults = main.scrollWidth > main.clientWidth ? ['the page is too wide'] : [];
            const walker = document.createTreeWalker(main, NodeFilter.SHOW_TEXT);
            for (let node; (node = walker.nextNode()); ) {
                const start = node.data.slice(0, 500);  // measuring all of an embedding is slow
                for (const word of start.matchAll(/(?<!\w)-?\d[\d,.]*\d|[A-Za-z_]{2,}/g)) {
                    const range = new Range();
                    range.setStart(node, word.index);
                    range.setEnd(node, word.index + word[0].length);
                    const lines = new Set([...range.getClientRects()].map((box) => box.top));
                    if (lines.size > 1) faults.push(`"${word[0]}" is broken`);
                }
            }
            return faults;
        }"""
        )
    )
