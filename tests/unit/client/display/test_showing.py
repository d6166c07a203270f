"""What a handle shows: tables, plans, warnings, pictures, short errors, and running statements."""

import asyncio
import html
import io
import json
import logging
import re
import sys
import threading
import traceback
import urllib.request
from collections.abc import Iterator
from typing import Any

import pytest

import rayft
from rayft.client import handle_result
from rayft.client.display import running, warned
from tests.unit.client.both_kinds import KINDS, Servers, new_handle, started

pytestmark = pytest.mark.extended(needs="whole servers")

MARKUP = "'\"></script></iframe><img src=x onerror=a()>&amp;"


@pytest.fixture(scope="module", params=KINDS)
def servers(request: pytest.FixtureRequest) -> Iterator[Servers]:
    with started(request.param) as found:
        yield found


@pytest.fixture
def db(servers: Servers, monkeypatch: pytest.MonkeyPatch) -> Iterator[rayft.Database]:
    monkeypatch.setattr(warned, "_told", set())
    monkeypatch.setenv("COLUMNS", "500")
    with new_handle(servers) as handle:
        handle.query("CREATE OR REPLACE DATABASE neo4j")
        handle.query("CREATE (:Customer {name: 'Ada'})")
        yield handle


def picture(result: Any) -> dict[str, Any]:
    """What the frame of a result is given to draw."""
    (frame,) = re.findall(r"srcdoc='([^']*)'", result._repr_html_())
    (content,) = re.findall(r'id="content">(.*?)</script>', html.unescape(frame))
    return json.loads(content)


def test_print_gives_a_table_and_reads_no_row(db: rayft.Database) -> None:
    result = db.query("CREATE (n) RETURN 1 AS number, '1\\u001b\\n' AS text, [null] AS list")
    assert str(result).splitlines() == [
        "+--------+-------------+--------+",
        "| number | text        | list   |",
        "+--------+-------------+--------+",
        '| 1      | "1\\u001b\\n" | [null] |',
        "+--------+-------------+--------+",
        "1 row, created 1 node",
    ]
    assert len(result.all()) == 1
    assert str(result).endswith("0 rows, 1 read before, created 1 node")
    assert repr(result) == "<Result fields=['number', 'text', 'list']>"


@pytest.mark.parametrize("show", [str, lambda result: result._repr_html_()], ids=["text", "html"])
def test_showing_swallows_no_error(db: rayft.Database, show: Any) -> None:
    result = db.query("PROFILE UNWIND range(-9000, 0) AS x RETURN 1 / x")
    assert all("error: / by zero" in show(result) for _ in range(2))
    with pytest.raises(rayft.QueryError, match="by zero"):
        result.all()


def test_print_waits_for_no_server(db: rayft.Database, monkeypatch: pytest.MonkeyPatch) -> None:
    with db.transaction() as tx:
        result = tx.query("UNWIND range(1, 9000) AS profile RETURN\nprofile")
        with monkeypatch.context() as patched:
            patched.delattr(handle_result.RowStream, "_receive")
            assert re.search(r"\+\nthe first 25 of [\d,]+\+ rows$", str(result))
        assert len(result.all()) == 9_000


@pytest.mark.sampled(1)
def test_a_large_result_is_cut(db: rayft.Database) -> None:
    result = db.query("UNWIND range(1, 400) AS x CREATE (n {x: range(1, 900)}) RETURN n")
    assert len(str(result)) < 7_000 and "the first 25 of 400 rows" in str(result)
    assert result._repr_html_().count("<td") == 25
    drawn = picture(result)
    assert len(drawn["entities"]) == 300 and drawn["isPart"] and len(str(drawn)) < 150_000
    assert len(result.all()) == 400


def test_plans(db: rayft.Database, monkeypatch: pytest.MonkeyPatch) -> None:
    explained = db.query("EXPLAIN MATCH (c:Customer) RETURN c")
    for shown in (str(explained), explained._repr_html_()):
        assert "NodeByLabelScan" in shown and "0 rows" not in shown and "<table" not in shown
    assert "\x1b" not in str(db.query("EXPLAIN MATCH (c:`\x1b[2J`) RETURN c"))
    profile = "/* a */ CYPHER 5 runtime=slotted //\nprofile UNWIND range(1, 20000) AS x RETURN x"
    profiled = db.query(profile)
    assert re.search(r"Unwind.*\| 20000 \|", str(profiled)) and len(profiled.all()) == 20_000
    monkeypatch.setattr(handle_result, "PROFILED_ROWS_MAX", 2_000)
    profiled = db.query(profile)
    assert "Call consume()" in str(profiled)
    profiled.consume()
    assert "Unwind" in profiled._repr_html_()


def test_names_and_values_stay_text(db: rayft.Database) -> None:
    result = db.query(
        f"CREATE p = (a:`{MARKUP}` {{name: $text, `{MARKUP}`: 1}})-[:`{MARKUP}`]->(a) "
        f"RETURN p, $text AS `{MARKUP}`, a.`{MARKUP}x`",
        text=MARKUP,
    )
    plan = db.query(f"EXPLAIN MATCH (a:`{MARKUP}`) RETURN a")
    for shown in (result, plan, db.schema()):
        assert "<img" not in shown._repr_html_() and "&lt;img" in shown._repr_html_()
    node, _ = picture(result)["entities"]
    assert (
        node["_value"]["_labels"] == [MARKUP] == [node["_value"]["_properties"]["name"]["_value"]]
    )


def test_a_warning_is_shown_and_logged_once(
    db: rayft.Database, caplog: pytest.LogCaptureFixture
) -> None:
    for _ in range(30):  # a statement that recurs may take another way
        result = db.query("MATCH (c:Custmer) RETURN id(c)")
    for shown in (str(result), result._repr_html_(), caplog.text):
        assert shown.count("Did you mean `Customer`?") == 1
    (record,) = caplog.records
    assert record.levelno == logging.WARNING and record.getMessage().startswith(__file__)


def test_warnings_on_all_ways(db: rayft.Database, caplog: pytest.LogCaptureFixture) -> None:
    with db.transaction() as tx:
        tx.query("MATCH (n:A) RETURN n")
    asyncio.run(db.aquery("MATCH (n:B) RETURN n"))
    db.query("UNWIND range(1, 9000) AS x OPTIONAL MATCH (n:C) RETURN x").to_arrow()
    db.run_script("MATCH (n:D) DELETE n; RETURN 1")
    db.import_nodes([{"id": 1}], "E", key="id")
    assert re.findall(r"no \w[\w ]* `(\w+)`", caplog.text) == ["A", "B", "C", "D"]


def test_a_traceback_ends_in_the_program(db: rayft.Database) -> None:
    async def awaited() -> None:
        async with db.transaction() as tx:
            await tx.aquery("RETRN 1")

    for call in (lambda: db.query("RETRN 1"), lambda: asyncio.run(awaited())):
        with pytest.raises(rayft.QueryError) as caught:
            call()
        shown = "".join(traceback.format_exception(caught.value))
        assert "did you mean RETURN?" in shown and "rayft/client/query" not in shown
        assert traceback.extract_tb(caught.tb)[-1].filename == __file__


@pytest.mark.parametrize(("name", "value"), [("timeout", 5), ("read", True), ("timeout", "soon")])
def test_a_parameter_with_the_name_of_an_argument(
    db: rayft.Database, name: str, value: Any
) -> None:
    with pytest.raises(
        (rayft.QueryError, TypeError, ValueError), match=f"{name}= is an argument of the method"
    ):
        db.query(f"RETURN ${name}", **{name: value})
    assert db.query(f"RETURN ${name}", {name: value}, timeout=60).single()[0] == value


VALUES = """
CREATE p = (n:Day {on: date('2026-01-31')})-[r:AT {at: time('10:00+01:00')}]->()
RETURN n, r, p, datetime('2026-01-31T10:00[Europe/Rome]') AS moment, [duration('P1D')] AS list,
    {at: point({x: 1, y: 2})} AS map, 0.0 / 0.0 AS nan, $bytes AS bytes
"""


def test_json_data(db: rayft.Database) -> None:
    (row,) = asyncio.run(db.query(VALUES, bytes=b"a").ajson_data())
    assert json.loads(json.dumps(row, allow_nan=False)) == row
    assert row["n"]["properties"] == {"on": "2026-01-31"}
    assert (row["moment"], row["list"]) == ("2026-01-31T10:00:00+01:00", ["P1D"])


def test_json_data_is_that_of_the_query_api() -> None:
    with rayft.open() as db:
        db.query(VALUES, bytes=b"a")
        text = VALUES.replace("CREATE", "MATCH").replace("$bytes", "vector([1], 1, FLOAT32)")
        url = f"{db.serve().replace('bolt', 'http')}/db/neo4j/query/v2"
        body, headers = json.dumps({"statement": text}), {"Content-Type": "application/json"}
        with urllib.request.urlopen(urllib.request.Request(url, body.encode(), headers)) as answer:
            (values,) = json.load(answer)["data"]["values"]
        assert list(db.query(text).single().json_data().values()) == values


def test_a_prompt_shows_that_a_statement_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    written = threading.Event()

    class Terminal(io.StringIO):
        def isatty(self) -> bool:
            return True

        def flush(self) -> None:
            written.set()

    monkeypatch.setattr(sys, "stderr", terminal := Terminal())
    assert not running.is_watched()
    monkeypatch.setattr(sys, "ps1", ">>> ", raising=False)
    with monkeypatch.context() as patched:
        patched.setattr(sys, "stderr", object())  # as a program's own stream to its log may be
        assert not running.is_watched()
    monkeypatch.setattr(running, "FIRST_SECONDS", 0)
    monkeypatch.setattr(running, "UPDATE_SECONDS", 0.001)
    assert running.running(lambda: written.wait(60))
    assert re.fullmatch(r"(\rRunning for \d+ s)+\r +\r", terminal.getvalue())
