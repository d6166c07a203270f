"""Neo4j's HTTP Query API, as programs without a driver use it, on three real servers."""

import json
import urllib.error
import urllib.request
from base64 import b64encode
from collections.abc import Iterator
from typing import Any

import pytest

from rayft.actors.database.gateway.http.origins import OriginPolicy
from tests.servers.gateway.running import GatewayProcess

pytestmark = pytest.mark.extended(needs="subprocesses")

QUERY = "/db/neo4j/query/v2"
TYPED = "application/vnd.neo4j.query"


@pytest.fixture(scope="module")
def gateway(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GatewayProcess]:
    small = {"HTTP_TRANSACTIONS_MAX": 3, "HTTP_BODY_BYTES_MAX": 100_000}
    directory = tmp_path_factory.mktemp("gateway")
    with GatewayProcess(directory, servers="real", limits=small) as running:
        yield running


def send(
    gateway: GatewayProcess,
    body: Any = None,
    path: str = QUERY,
    method: str = "POST",
    **headers: str,
) -> tuple[int, Any]:
    """The status, and the document if there is one. ``headers``: Content_Type for Content-Type."""
    data = body if isinstance(body, bytes | None) else json.dumps(body).encode()
    fields = {"Content-Type": "application/json"}
    fields |= {name.replace("_", "-"): text for name, text in headers.items()}
    url = f"http://127.0.0.1:{gateway.port}{path}"
    request = urllib.request.Request(url, data, fields, method=method)
    try:
        with urllib.request.urlopen(request, timeout=60) as answer:
            status, text = answer.status, answer.read()
    except urllib.error.HTTPError as error:
        status, text = error.code, error.read()
    return status, json.loads(text) if text else None


def run(gateway: GatewayProcess, statement: str, **fields: Any) -> Any:
    status, document = send(gateway, {"statement": statement, **fields})
    assert status == 202, document
    return document


def failure(answer: tuple[int, Any]) -> tuple[int, str]:
    status, document = answer
    (error,) = document["errors"]
    assert error["message"]
    return status, error["code"].removeprefix("Neo.ClientError.")


# As Neo4j 5.26 writes them: (expression, plain, type, typed).
VALUES = [
    ("null", None, "Null", None),
    ("true", True, "Boolean", True),
    ("12345678901234567", 12345678901234567, "Integer", "12345678901234567"),
    ("1e20", 1e20, "Float", "1.0E20"),
    ("1.0 / 0", "Infinity", "Float", "Infinity"),
    ("'<b>é'", "<b>é", "String", "<b>é"),
    ("date('2020-01-02')", "2020-01-02", "Date", "2020-01-02"),
    ("time('12:50:35.5+01:00')", "12:50:35.5+01:00", "Time", "12:50:35.5+01:00"),
    ("localtime('12:50')", "12:50:00", "LocalTime", "12:50:00"),
    ("localdatetime('2015-07-04T19:32')", "2015-07-04T19:32:00", "LocalDateTime", None),
    ("datetime('2015-07-04T19:32Z')", "2015-07-04T19:32:00Z", "OffsetDateTime", None),
    (
        "datetime('2015-11-21T21:40[Europe/Berlin]')",
        "2015-11-21T21:40:00+01:00",
        "ZonedDateTime",
        "2015-11-21T21:40:00+01:00[Europe/Berlin]",
    ),
    ("duration('P14DT16H')", "P14DT16H", "Duration", None),
    ("point({x: 1, y: 2})", "SRID=7203;POINT (1.0 2.0)", "Point", None),
    ("vector([1, 2], 2, INTEGER8)", [1, 2], "Vector", {"coordinatesType": "INT8"}),
]


def test_values_both_ways(gateway: GatewayProcess) -> None:
    statement = "RETURN " + ", ".join(f"{value[0]} AS c{i}" for i, value in enumerate(VALUES))
    assert run(gateway, statement)["data"]["values"] == [[value[1] for value in VALUES]]
    _, document = send(gateway, {"statement": statement}, Accept=TYPED)
    (row,) = document["data"]["values"]
    for value, (expression, plain, name, typed) in zip(row, VALUES, strict=True):
        assert value["$type"] == name, expression
        if name == "Vector":
            assert value["_value"] == {**typed, "coordinates": ["1", "2"]}
        else:
            assert value["_value"] == (plain if typed is None else typed), expression
    body = {"statement": "RETURN $all AS all", "parameters": {"all": {"$type": "List"}}}
    body["parameters"]["all"]["_value"] = row
    _, document = send(gateway, body, Accept=TYPED, Content_Type=f"{TYPED}.v1.1")
    assert document["data"]["values"] == [[{"$type": "List", "_value": row}]]


def test_a_graph_counters_and_bookmarks(gateway: GatewayProcess) -> None:
    document = run(
        gateway, "CREATE p=(:A {x: 1})-[:R {y: [2]}]->(:B) RETURN p", includeCounters=True
    )
    ((path,),) = document["data"]["values"]
    start, relationship, end = path
    assert (start["labels"], start["properties"], end["labels"]) == (["A"], {"x": 1}, ["B"])
    assert relationship["startNodeElementId"] == start["elementId"]
    assert (relationship["type"], relationship["properties"]) == ("R", {"y": [2]})
    assert (document["counters"]["nodesCreated"], document["queryType"]) == (2, "rw")
    read = {"accessMode": "READ", "bookmarks": document["bookmarks"]}
    assert run(gateway, "MATCH (n:A) RETURN n.x", **read)["data"]["values"] == [[1]]
    assert "queryPlan" in run(gateway, "EXPLAIN MATCH (n) RETURN n")


def test_many_rows_and_lines(gateway: GatewayProcess) -> None:
    values = run(gateway, "UNWIND range(1, 20000) AS x RETURN x")["data"]["values"]
    assert values == [[x] for x in range(1, 20_001)]
    url = f"http://127.0.0.1:{gateway.port}{QUERY}"
    headers = {"Content-Type": "application/json", "Accept": "application/jsonl"}
    body = json.dumps(
        {"statement": "UNWIND range(2000, 0, -1) AS x RETURN 10000 / x AS y"}
    ).encode()
    with urllib.request.urlopen(urllib.request.Request(url, body, headers), timeout=60) as answer:
        events = [json.loads(line) for line in answer]
    assert events[0] == {"$event": "Header", "_body": {"fields": ["y"]}}
    assert [event["_body"] for event in events[1:-1]] == [[10_000 // x] for x in range(2000, 0, -1)]
    assert events[-1]["$event"] == "Error"


BAD_REQUESTS = [
    ({"body": {"statement": "RETRUN 1"}}, 400, "Statement.SyntaxError"),
    ({"body": {"statement": "RETURN $x"}}, 400, "Statement.ParameterMissing"),
    ({"body": {"statement": "CREATE ()", "accessMode": "read"}}, 400, "Statement.AccessMode"),
    ({"body": {"statement": "RETURN 1", "impersonatedUser": "x"}}, 403, "Security.Forbidden"),
    (
        {"body": {"statement": "RETURN 1"}, "path": "/db/x/query/v2"},
        404,
        "Database.DatabaseNotFound",
    ),
    ({"body": {"statement": "RETURN 1", "txType": "x"}}, 400, "Request.Invalid"),
    ({"body": {"statement": "RETURN 1", "notificationsFilter": {"x": 1}}}, 400, "Request.Invalid"),
    *(
        ({"body": b'{"statement": "RETURN 1", %s}' % option}, 400, "Request.Invalid")
        for option in (
            b'"txMetadata": {"a": %s}' % (b"[" * 900 + b"]" * 900),
            b'"txMetadata": {"a": %s}' % (b"[" * 70 + b"]" * 70),
            b'"bookmarks": %s' % (b"[" * 900 + b"]" * 900),
            b'"maxExecutionTime": %d' % 2**62,
            rb'"impersonatedUser": "\ud800"',
        )
    ),
    ({"body": {}}, 400, "Request.Invalid"),
    ({"body": b"{"}, 400, "Request.Invalid"),
    ({"body": b"[" * 90_000}, 400, "Request.Invalid"),
    ({"body": {"statement": 1}}, 400, "Request.Invalid"),
    ({"body": {"statment": "RETURN 1"}}, 400, "Request.Invalid"),
    ({"body": {"statement": "RETURN $x", "parameters": {"x": 2**64}}}, 400, "Request.Invalid"),
    ({"body": b"x" * 200_000}, 413, "Request.Invalid"),
    ({"body": {"statement": "RETURN 1"}, "Content_Type": "text/plain"}, 415, "Request.Invalid"),
    ({"body": {"statement": "RETURN 1"}, "Accept": "text/html"}, 406, "Request.Invalid"),
    ({"body": {"statement": "RETURN 1"}, "method": "PUT"}, 405, "Request.Invalid"),
    ({"body": {"statement": "RETURN 1"}, "path": "/db/neo4j"}, 404, "Request.Invalid"),
    ({"body": {"statement": "RETURN 1"}, "Origin": "http://a.com"}, 403, "Security.Forbidden"),
    ({"body": {"statement": "RETURN 1"}, "Authorization": "Basic ?"}, 401, "Request.InvalidFormat"),
]


@pytest.mark.parametrize(("request_", "status", "code"), BAD_REQUESTS)
def test_bad_requests(
    gateway: GatewayProcess, request_: dict[str, Any], status: int, code: str
) -> None:
    assert failure(send(gateway, **request_)) == (status, code)


def test_explicit_transactions(gateway: GatewayProcess) -> None:
    def inside(opened: Any, end: str = "", method: str = "POST", **body: Any) -> tuple[int, Any]:
        return send(gateway, body or None, f"{QUERY}/tx/{opened['id']}{end}", method)

    def begin(**body: Any) -> Any:
        return send(gateway, body or None, f"{QUERY}/tx")[1]["transaction"]

    first = begin(statement="CREATE (:T {x: 1})")
    assert inside(first, statement="MATCH (t:T) RETURN t.x")[1]["data"]["values"] == [[1]]
    assert run(gateway, "MATCH (t:T) RETURN t.x")["data"]["values"] == []
    _, document = inside(first, "/commit", statement="CREATE (:T {x: 2})")
    read = run(gateway, "MATCH (t:T) RETURN sum(t.x)", bookmarks=document["bookmarks"])
    assert read["data"]["values"] == [[3]]
    assert failure(inside(first, "/commit")) == (404, "Request.Invalid")

    second = begin()
    inside(second, statement="MATCH (t:T) DELETE t")
    assert inside(second, method="DELETE") == (200, None)
    third = begin(statement="MATCH (t:T) DELETE t")
    assert failure(inside(third, statement="RETURN 1 / 0"))[0] == 400
    assert failure(inside(third)) == (404, "Request.Invalid")
    assert run(gateway, "MATCH (t:T) RETURN count(t)")["data"]["values"] == [[2]]

    opened = [begin() for _ in range(3)]
    status, _ = send(gateway, None, f"{QUERY}/tx")
    assert status == 503
    for each in opened:
        inside(each, method="DELETE")


def test_the_path_names_the_database(gateway: GatewayProcess) -> None:
    sales, count = "/db/Sales-EU/query/v2", {"statement": "MATCH (n:Sale) RETURN count(n)"}
    assert failure(send(gateway, count, sales)) == (404, "Database.DatabaseNotFound")
    run(gateway, "CREATE DATABASE `sales-eu`")
    opened = send(gateway, {"statement": "CREATE (:Sale)"}, f"{sales}/tx")[1]["transaction"]["id"]
    assert failure(send(gateway, None, f"{QUERY}/tx/{opened}/commit")) == (404, "Request.Invalid")
    assert send(gateway, None, f"{sales}/tx/{opened}/commit")[0] == 202
    counts = [send(gateway, count, path)[1]["data"]["values"] for path in (sales, QUERY)]
    assert counts == [[[1]], [[0]]]


def test_the_path_names_a_branch(gateway: GatewayProcess) -> None:
    plain, encoded = "/db/neo4j@trial/query/v2", "/db/neo4j%40trial/query/v2"
    count = {"statement": "MATCH (n:Tried) RETURN count(n)"}
    assert failure(send(gateway, count, plain)) == (404, "Database.DatabaseNotFound")
    run(gateway, "CREATE BRANCH trial")
    opened = send(gateway, {"statement": "CREATE (:Tried)"}, f"{plain}/tx")[1]["transaction"]["id"]
    assert send(gateway, None, f"{encoded}/tx/{opened}/commit")[0] == 202
    counts = [send(gateway, count, path)[1]["data"]["values"] for path in (encoded, QUERY)]
    assert counts == [[[1]], [[0]]]


def test_the_path_names_a_past_state(gateway: GatewayProcess) -> None:
    run(gateway, "ALTER DATABASE neo4j SET OPTION pastRetention 3600")
    (bookmark,) = send(gateway, {"statement": "CREATE (:Gone)"})[1]["bookmarks"]
    run(gateway, "MATCH (n:Gone) DELETE n")
    count, path = {"statement": "MATCH (n:Gone) RETURN count(n)"}, f"/db/neo4j@{bookmark}/query/v2"
    assert send(gateway, count, path)[1]["data"]["values"] == [[1]]
    run(gateway, "ALTER DATABASE neo4j REMOVE OPTION pastRetention")
    assert failure(send(gateway, count, path))[1] == "Database.PastUnavailable"


def test_an_implicit_transaction_may_begin_with_batches(gateway: GatewayProcess) -> None:
    batches = "UNWIND [1, 2] AS x CALL (x) { CREATE (:Batch) } IN TRANSACTIONS OF 1 ROW RETURN x"
    assert send(gateway, {"statement": batches}, f"{QUERY}/tx")[0] == 500
    for statement in (batches, "UNWIND [1, 2] AS x CREATE (:Batch) RETURN x"):
        _, begun = send(gateway, {"statement": statement, "txType": "IMPLICIT"}, f"{QUERY}/tx")
        assert begun["data"]["values"] == [[1], [2]]
        assert send(gateway, None, f"{QUERY}/tx/{begun['transaction']['id']}", "DELETE")[0] == 200
        assert run(gateway, "MATCH (b:Batch) RETURN count(b)")["data"]["values"] == [[2]]


@pytest.mark.parametrize(
    ("wanted", "told"),
    [
        ({}, True),
        ({"minimumSeverityLevel": "WARNING"}, True),
        ({"minimumSeverityLevel": "OFF"}, False),
        ({"disabledCategories": ["UNRECOGNIZED"]}, False),
    ],
)
def test_notifications_are_filtered(gateway: GatewayProcess, wanted: Any, told: bool) -> None:
    document = run(gateway, "EXPLAIN MATCH (n:Nowhere) RETURN n", notificationsFilter=wanted)
    assert bool(document.get("notifications")) is told


def test_users(tmp_path_factory: pytest.TempPathFactory) -> None:
    directory = tmp_path_factory.mktemp("users")
    with GatewayProcess(directory, servers="real", administrator=["ada", "x:1"]) as gateway:

        def as_user(text: str, path: str = QUERY) -> tuple[int, Any]:
            token = b64encode(text.encode()).decode()
            asked = {"statement": "SHOW CURRENT USER YIELD user"}
            return send(gateway, asked, path, Authorization=f"Basic {token}")

        assert as_user("ada:x:1")[1]["data"]["values"] == [["ada"]]
        assert failure(as_user("ada:no")) == (401, "Security.Unauthorized")
        assert failure(send(gateway, {"statement": "RETURN 1"})) == (401, "Security.Unauthorized")
        _, document = as_user("ada:x:1", f"{QUERY}/tx")
        path = f"{QUERY}/tx/{document['transaction']['id']}"
        as_user("ada:x:1", f"{QUERY}")
        other = {"statement": "CREATE USER bob SET PASSWORD 'b' CHANGE NOT REQUIRED"}
        token = b64encode(b"ada:x:1").decode()
        assert send(gateway, other, Authorization=f"Basic {token}")[0] == 202
        assert failure(as_user("bob:b", path)) == (404, "Request.Invalid")
        assert as_user("ada:x:1", path)[0] == 202


@pytest.mark.parametrize(
    ("origin", "host", "login", "may"),
    [
        ("", "db.example:7687", False, True),
        ("http://127.0.0.1:7687", "127.0.0.1:7687", False, True),
        ("http://[::1]:7687", "[::1]:7687", False, True),
        ("http://localhost:7687", "localhost:7687", False, True),
        ("http://127.0.0.1:8000", "127.0.0.1:7687", False, False),
        ("null", "127.0.0.1:7687", True, False),
        ("http://evil.com:7687", "evil.com:7687", False, False),  # a name pointed at this machine
        ("http://db.example:7687", "db.example:7687", True, True),
        ("http://named.example", "named.example", False, True),
        ("http://advertised:7687", "advertised:7687", False, True),
    ],
)
def test_whose_pages_may_ask(origin: str, host: str, login: bool, may: bool) -> None:
    origins = OriginPolicy(
        login=login, advertised="advertised:7687", allowed=["http://named.example"]
    )
    assert (origins.refusal(origin, host) == "") is may
