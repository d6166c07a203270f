"""A notebook goes from files to a schema, a question, a plan and a picture.

Its cells run in a real kernel, and a real browser shows what they have put out.
"""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.servers.gateway.browser import opened_page, wait_for_rest

pytestmark = pytest.mark.slow

SECONDS_MAX = 120
MARKUP = "</script><img src=x onerror=document.title=1>"
FILES = {
    "customers.csv": f"customer_id,name,{MARKUP}\n1,Ada,a\n2,Bob,b\n3,{MARKUP},c\n",
    "products.csv": "product_id,name,price\n1,tea,3\n2,cake,5\n",
    "orders.csv": "order_id,customer_id,product_id,day\n"
    + "".join(f"{n},{n % 3 + 1},{n % 2 + 1},2026-01-0{n}\n" for n in range(1, 7)),
}
# The statement runs until the kernel has shown that it does.
WAITING = """
import threading
from rayft.client.display.notebook import CellOutput
shown, show = threading.Event(), CellOutput.show
CellOutput.show = lambda *arguments: (show(*arguments), shown.set())
db.register(lambda: __import__('__main__').shown.wait(100), 'waiting')
await db.aquery('RETURN waiting() AS ended')
"""

Cell = Callable[[str], list[str]]


@pytest.fixture
def cell(tmp_path: Path) -> Iterator[Cell]:
    """Runs code in the kernel, and returns each of its outputs as HTML, or else as text."""
    manager = pytest.importorskip("jupyter_client.manager", reason="needs ipykernel")
    (tmp_path / "shop").mkdir()
    for name, text in FILES.items():
        (tmp_path / "shop" / name).write_text(text)
    kernel, client = manager.start_new_kernel(startup_timeout=SECONDS_MAX, cwd=str(tmp_path))

    def run(code: str) -> list[str]:
        outputs: list[str] = []

        def keep(message: dict[str, Any]) -> None:
            content = message["content"]
            if "data" in content:
                outputs.append(content["data"].get("text/html", content["data"]["text/plain"]))
            elif "traceback" in content or "text" in content:
                outputs.append(content.get("text") or "\n".join(content["traceback"]))

        client.execute_interactive(code, timeout=SECONDS_MAX, output_hook=keep, stop_on_error=False)
        return outputs

    yield run
    client.stop_channels()
    kernel.shutdown_kernel(now=True)


@pytest.fixture
def page() -> Iterator[Any]:
    complaints: list[Any] = []
    with opened_page() as opened:
        for event in ("pageerror", "console", "request"):
            opened.on(event, lambda what: complaints.append(what))
        yield opened
    assert complaints == []


def show(page: Any, outputs: list[str]) -> Any:
    """Shows the last output, and returns the frame of its picture if it has one."""
    page.set_content(outputs[-1])
    assert page.locator("img").count() == 0
    element = page.query_selector("iframe")
    return element and element.content_frame()


def test_from_files_to_a_picture(cell: Cell, page: Any) -> None:
    cell("import rayft; db = rayft.open('graph', allow_user_functions=True)")
    show(page, cell("db.import_files('shop')"))
    assert "6 rows as (:Order)" in page.inner_text("body")

    frame = show(page, cell("db.schema()"))
    frame.get_by_role("img", name="Graph of 3 nodes and 2 relationships").wait_for()
    assert f"`{MARKUP}`: String" in page.inner_text("body")

    for code in ("db.query(question)", "db.query(question).data()"):
        outputs = cell(f"question = 'MATCH (c:Custmer) RETURN c.name'; {code}")
        assert "".join(outputs).count("Did you mean `Customer`?") == 1
    (error,) = cell("db.query('MATCH (c:Customer) RETRUN c')")
    assert "did you mean RETURN?" in error and error.count("\n") < 10
    question = "MATCH (c:Customer)--(:Order)--(p:Product) RETURN c.name, sum(p.price) AS spent"
    show(page, cell(f"db.query({question!r})"))
    assert sorted(page.locator("td").all_inner_texts()) == ["8", "8", "8", MARKUP, "Ada", "Bob"]
    show(page, cell(f"db.query({f'PROFILE {question}'!r})"))
    assert "Expand" in page.inner_text("pre") and "Time (ms)" in page.inner_text("pre")

    frame = show(page, cell("db.query('MATCH p = ()-->() RETURN p')"))
    canvas = frame.get_by_role("img", name="Graph of 11 nodes and 12 relationships")
    canvas.wait_for()
    wait_for_rest(frame)
    before = canvas.screenshot()
    frame.get_by_label("Zoom in").click()
    wait_for_rest(frame)
    assert canvas.screenshot() != before
    frame.get_by_label("Find in this graph").fill("onerror")
    assert frame.get_by_label("Details").locator("h3").inner_text() == MARKUP
    assert frame.locator("img").count() == 0 and frame.title() == page.title() == ""

    *indicator, removed, result = cell(WAITING)[-3:]
    assert "Running for" in indicator[-1] and removed == "" and ">true<" in result
