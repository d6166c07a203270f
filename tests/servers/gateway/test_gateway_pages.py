"""What the Bolt port answers to ordinary requests of HTTP."""

import json
import re
import socket
import urllib.error
import urllib.request
from typing import Any

import pytest

from rayft.actors.base import limits
from tests.servers.gateway.running import GatewayProcess, eventually


def get(gateway: GatewayProcess, path: str) -> str:
    with urllib.request.urlopen(f"http://127.0.0.1:{gateway.port}{path}", timeout=60) as answer:
        text: str = answer.read().decode()
        return text


def test_an_ordinary_request(gateway: GatewayProcess) -> None:
    url = f"http://127.0.0.1:{gateway.port}/"
    with urllib.request.urlopen(url) as answer:
        assert answer.headers["Access-Control-Allow-Origin"] == "*"
        document = json.load(answer)
    assert document["bolt_routing"] == f"neo4j://127.0.0.1:{gateway.port}"
    assert document["bolt_direct"] == f"bolt://127.0.0.1:{gateway.port}"
    assert document["query"] == f"{url}db/{{databaseName}}/query/v2"
    assert document["neo4j_version"].startswith("5.")


def test_health(gateway: GatewayProcess) -> None:
    for question in ("alive", "ready", "writable?from=balancer"):
        with urllib.request.urlopen(f"http://127.0.0.1:{gateway.port}/health/{question}") as answer:
            assert answer.read().decode() == question.partition("?")[0] + "\n"


@pytest.mark.parametrize(
    ("options", "status"),
    [
        ({"method": "HEAD"}, 405),
        ({"headers": {"Host": "a b"}}, 400),
        ({"headers": {"Upgrade": "websocket", "Connection": "Upgrade"}}, 426),
    ],
)
def test_other_requests(gateway: GatewayProcess, options: dict[str, Any], status: int) -> None:
    request = urllib.request.Request(f"http://127.0.0.1:{gateway.port}/", **options)
    with pytest.raises(urllib.error.HTTPError) as caught:
        urllib.request.urlopen(request)
    assert caught.value.code == status


def test_what_is_not_quite_http(gateway: GatewayProcess) -> None:
    for request in (
        b"POST / HTTP/1.1\r\nContent-Length: 1\r\n\r\nx",
        b"MATCH (n) RETURN n\r\n\r\n",
    ):
        with socket.create_connection(gateway.address, timeout=60) as client:
            client.sendall(request)
            assert client.makefile("rb").read().startswith(b"HTTP/1.1 400 ")


def test_headers_have_a_limit(gateway: GatewayProcess) -> None:
    with socket.create_connection(gateway.address, timeout=60) as client:
        client.sendall(b"GET / HTTP/1.1\r\nX: ".ljust(limits.HTTP_REQUEST_BYTES_MAX + 1, b"x"))
        assert client.makefile("rb").readline().startswith(b"HTTP/1.1 431 ")


def test_an_offer_of_http_2_is_ignored(gateway: GatewayProcess) -> None:
    """Java's client makes it by default."""
    with socket.create_connection(gateway.address, timeout=60) as client:
        offer = b"Connection: Upgrade\r\nUpgrade: h2c\r\n\r\n"
        client.sendall(b"GET /health/alive HTTP/1.1\r\nHost: a\r\n" + offer)
        assert client.makefile("rb").read().endswith(b"\r\n\r\nalive\n")


def test_a_client_that_has_said_all_still_listens(gateway: GatewayProcess) -> None:
    with socket.create_connection(gateway.address, timeout=60) as client:
        client.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
        client.shutdown(socket.SHUT_WR)
        assert client.makefile("rb").read().startswith(b"HTTP/1.1 200 ")


def test_metrics(gateway: GatewayProcess) -> None:
    with gateway.driver() as driver, driver.session() as session:
        for _ in range(3):
            session.run("RETURN 1").consume()
        numbers = dict(re.findall(r"^(rayft_\S+) (\S+)$", get(gateway, "/metrics"), re.M))
    told = {name: float(value) for name, value in numbers.items() if "request" not in name}
    decisions = [told.pop(name) for name in list(told) if re.search("_hung|_unhealthy", name)]
    assert decisions == [0] * 3 * 8  # for each member, whether it is hung, and seven causes
    assert told == {
        "rayft_bolt_clients": 1,
        'rayft_server_up{server="1"}': 1,
        'rayft_server_ailing{server="1"}': 1,
        'rayft_writes_refused{server="1"}': 0,
        'rayft_leader{server="1"}': 1,
        'rayft_term{server="1"}': 7,
        'rayft_nodes{server="1"}': 40,
        'rayft_relationships{server="1"}': 50,
        'rayft_member_up{server="1"}': 1,
        'rayft_member_up{server="2"}': 1,
        'rayft_member_up{server="3"}': 0,
        'rayft_member_voter{server="1"}': 1,
        'rayft_member_voter{server="2"}': 1,
        'rayft_member_voter{server="3"}': 0,
        'rayft_member_lag{server="1"}': 0,
        'rayft_member_lag{server="2"}': 3,
        'rayft_secret_problems{server="1"}': 0,
        'rayft_secret_transitions{server="1"}': 0,
    }
    assert float(numbers['rayft_bolt_request_seconds_count{outcome="Success",request="Run"}']) == 3


def test_a_client_that_leaves_ends_its_query(gateway: GatewayProcess) -> None:
    def clients() -> int:
        found = re.search(r"^rayft_bolt_clients (\d+)", get(gateway, "/metrics"), re.M)
        assert found is not None
        return int(found[1])

    body = b'{"statement": "wait"}'
    head = "POST /db/neo4j/query/v2 HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
    with socket.create_connection(gateway.address, timeout=60) as client:
        client.sendall(f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body)
        eventually(lambda: clients() == 1, "the query is under way")
    eventually(lambda: clients() == 0, "it has ended")
