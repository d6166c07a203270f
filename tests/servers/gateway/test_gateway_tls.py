"""Encrypted connections, with the official driver: who is served, and with which certificate."""

import json
import socket
import ssl
import urllib.request
from pathlib import Path

import neo4j
import pytest
import trustme
from neo4j.exceptions import ServiceUnavailable

from tests.servers.gateway.conftest import Pair
from tests.servers.gateway.running import GatewayProcess, eventually

pytestmark = pytest.mark.extended(needs="subprocesses")


def asks(driver: neo4j.Driver) -> None:
    with driver, driver.session() as session:
        assert session.run("RETURN 1").single(strict=True)[0] == 1


def fails(driver: neo4j.Driver) -> None:
    with driver, pytest.raises(ServiceUnavailable):
        driver.verify_connectivity()


def serial(gateway: GatewayProcess) -> bytes:
    """What tells the certificate shown now from others."""
    return ssl.get_server_certificate(gateway.address).encode()


def test_encrypted_connections(tmp_path: Path, pair: Pair) -> None:
    files = {"certificate_file": str(pair.certificate), "key_file": str(pair.key)}
    known = neo4j.TrustCustomCAs(str(pair.authority))
    with GatewayProcess(tmp_path, **files, plain=False) as gateway:
        asks(gateway.driver("bolt+ssc"))
        asks(gateway.driver("neo4j+ssc"))
        asks(gateway.driver("bolt", encrypted=True, trusted_certificates=known))
        asks(gateway.driver("neo4j", encrypted=True, trusted_certificates=known))
        fails(gateway.driver("bolt+s"))  # nobody whom this machine trusts has signed it
        fails(gateway.driver("bolt"))
        eventually(lambda: "--bolt_tls_level is required" in gateway.log(), "the log says why")

        with socket.create_connection(gateway.address) as browser:
            browser.sendall(b"GET / HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
            answer = browser.makefile("rb").read()
        assert b"403" in answer and b"encrypted connections only" in answer

        url = f"https://127.0.0.1:{gateway.port}/db/neo4j/query/v2"
        body = b'{"statement": "RETURN 1", "parameters": {"x": "%s"}}' % (b"x" * 1_000_000)
        request = urllib.request.Request(url, body, {"Content-Type": "application/json"})
        context = ssl.create_default_context(cafile=str(pair.authority))
        with urllib.request.urlopen(request, timeout=60, context=context) as reply:
            assert json.load(reply)["data"]["values"] == [[1]]


def test_encryption_may_be_left_to_the_client(tmp_path: Path, pair: Pair) -> None:
    files = {"certificate_file": str(pair.certificate), "key_file": str(pair.key)}
    with GatewayProcess(tmp_path, **files) as gateway:
        for scheme in ("bolt", "bolt+ssc", "neo4j", "neo4j+ssc"):
            asks(gateway.driver(scheme))


def test_a_client_that_wants_encryption_where_there_is_none(gateway: GatewayProcess) -> None:
    fails(gateway.driver("bolt+ssc"))
    eventually(lambda: "--bolt_cert_file" in gateway.log(), "the log says what is missing")


def test_a_new_certificate_is_used_without_a_restart(tmp_path: Path, pair: Pair) -> None:
    files = {"certificate_file": str(pair.certificate), "key_file": str(pair.key)}
    with (
        GatewayProcess(tmp_path, **files) as gateway,
        gateway.driver("bolt+ssc", max_connection_pool_size=1) as open_before,
    ):
        open_before.verify_connectivity()
        first = serial(gateway)

        good = pair.key.read_bytes()
        pair.key.write_bytes(trustme.CA().issue_cert("other").private_key_pem.bytes())
        eventually(lambda: "is not the key" in gateway.log(), "the log names what is wrong")
        assert serial(gateway) == first
        pair.key.write_bytes(good)

        pair.renew(trustme.CA())
        eventually(lambda: serial(gateway) != first, "new connections get the new one")
        asks(gateway.driver("bolt+ssc"))
        open_before.verify_connectivity()


def test_files_that_cannot_be_used(tmp_path: Path, pair: Pair) -> None:
    pair.certificate.write_text("nonsense")
    files = {"certificate_file": str(pair.certificate), "key_file": str(pair.key)}
    with GatewayProcess(tmp_path, **files) as gateway:
        assert "is not a PEM file" in gateway.refused
