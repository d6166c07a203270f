"""What a gateway tells Python handles about its certificate, and whom they send its secret."""

import os
import pickle
import shlex
import socket
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trustme

import rayft
from rayft.actors.base.peer_certificates import PROOF_FIELD, certificate_proof, is_pinned
from rayft.actors.database.rpc.local_sockets import found_sockets, port_of
from rayft.bolt.framing import frame
from rayft.bolt.packer import pack
from rayft.client.bolt_connection import BoltConnection, ConnectionLost, Endpoint
from rayft.client.connection_pool import ConnectionPool
from rayft.client.discovery import HostPlace
from rayft.handle.database import Database
from tests.servers.gateway.running import GatewayProcess, eventually

pytestmark = pytest.mark.extended(needs="subprocesses")

SECRET = "the gateway's secret"


@pytest.fixture
def issuer() -> trustme.CA:
    return trustme.CA().create_child_ca()


def write_combined(issued: trustme.LeafCert, path: Path) -> None:
    """Write a comment, the key, the certificate and its issuer into one file."""
    draft = path.with_suffix(".draft")
    draft.write_bytes("# Zürich\n".encode() + issued.private_key_and_cert_chain_pem.bytes())
    draft.replace(path)


def leaf_of(issued: trustme.LeafCert) -> str:
    return issued.cert_chain_pems[0].bytes().decode()


def started(directory: Path, file: Path) -> GatewayProcess:
    files = {"certificate_file": str(file), "key_file": str(file)}
    return GatewayProcess(directory / "server_1", **files, plain=False, servers="real")


def local_handle(gateway: GatewayProcess) -> Database:
    """A handle that uses the gateway's Unix socket, as ``connect()`` makes on its host."""
    paths = [p for paths in found_sockets().values() for p in paths if port_of(p) == gateway.port]
    name = max(paths, key=lambda path: path.stat().st_mtime).parent.name  # others are stale
    return Database._made(ConnectionPool(HostPlace(name)), None)


def ask_from_another_host(pickled: bytes) -> int:
    with pickle.loads(pickled) as handle:
        _, remote = handle._pool.place.places  # the Unix socket is not there
        handle._pool.place = remote
        return handle.query("RETURN 1").single()[0]


def test_handles_get_only_the_leaf_and_survive_renewals(tmp_path: Path, issuer: trustme.CA) -> None:
    file = tmp_path / "combined.pem"
    issued = issuer.issue_cert("db.example.org")
    write_combined(issued, file)
    with started(tmp_path, file) as gateway, local_handle(gateway) as handle:
        pickled = pickle.dumps(handle)
        assert b"PRIVATE KEY" not in pickled
        assert pickled.count(b"BEGIN CERTIFICATE") == 1
        assert gateway.entry().certificate == leaf_of(issued)
        assert ask_from_another_host(pickled) == 1

        renewed = trustme.CA().create_child_ca().issue_cert("another.example.org")
        write_combined(renewed, file)
        eventually(lambda: gateway.entry().certificate == leaf_of(renewed), "it is published")
        assert handle.query("CALL rayft.handle.access()").single()[2] == leaf_of(renewed)
        assert ask_from_another_host(pickled) == 1


def received_by(issued: trustme.LeafCert, known: str, answer: dict) -> bytes:
    """What a handle that knows a PEM text sends to a server, which answers only its HELLO."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    issued.configure_cert(context)

    def serve(listening: socket.socket) -> bytes:
        received = b""
        with suppress(OSError), context.wrap_socket(listening.accept()[0], True) as client:
            client.sendall(bytes((0, 0, 4, 5)) + frame(b"\xb1\x70" + pack(answer)))
            while SECRET.encode() not in received and (data := client.recv(4096)):
                received += data
        return received

    with socket.create_server(("127.0.0.1", 0)) as listening, ThreadPoolExecutor(1) as thread:
        serving = thread.submit(serve, listening)
        token = {"scheme": "rayft", "credentials": SECRET}
        with pytest.raises(ConnectionLost):
            BoltConnection(Endpoint(*listening.getsockname(), token, known), 60)
        return serving.result()


def test_the_secret_goes_only_to_the_gateway_itself(issuer: trustme.CA) -> None:
    ours = issuer.issue_cert("127.0.0.1")
    other = issuer.issue_cert("127.0.0.1")
    known = leaf_of(ours)

    def proof(secret: str, issued: trustme.LeafCert) -> dict:
        return {PROOF_FIELD: certificate_proof(secret, ssl.PEM_cert_to_DER_cert(leaf_of(issued)))}

    assert SECRET.encode() in received_by(ours, known, {})
    assert SECRET.encode() in received_by(other, known, proof(SECRET, other))
    wrong = [{}, {PROOF_FIELD: b""}, {PROOF_FIELD: "é"}, proof(SECRET, ours), proof("x", other)]
    for answer in wrong:
        assert SECRET.encode() not in received_by(other, known, answer)


def test_an_expired_certificate_is_not_trusted_by_itself(issuer: trustme.CA) -> None:
    pem = leaf_of(issuer.issue_cert("db", not_after=datetime.now(UTC) - timedelta(days=1)))
    assert not is_pinned(ssl.PEM_cert_to_DER_cert(pem), pem)


def test_certificates_of_the_manual_are_accepted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Their authority has no keyUsage, which the default of Python 3.13 and later demands."""
    (tmp_path / "host.ext").write_text("subjectAltName=IP:127.0.0.1\n")
    for command in (
        "req -x509 -newkey rsa:2048 -nodes -subj /CN=rayft -keyout ca.key -out ca.crt",
        "req -newkey rsa:2048 -nodes -subj /CN=127.0.0.1 -keyout host.key -out host.csr",
        "x509 -req -in host.csr -CA ca.crt -CAkey ca.key -CAcreateserial -extfile host.ext "
        "-out host.crt",
    ):
        arguments = ["openssl", *shlex.split(command)]
        subprocess.run(arguments, cwd=tmp_path, check=True, capture_output=True)
    files = {"certificate_file": f"{tmp_path}/host.crt", "key_file": f"{tmp_path}/host.key"}
    with GatewayProcess(tmp_path, **files, plain=False) as gateway:
        with pytest.raises(rayft.NotReachable, match="certificate"):
            rayft.connect(f"bolt+s://127.0.0.1:{gateway.port}")
        monkeypatch.setenv("SSL_CERT_FILE", os.fspath(tmp_path / "ca.crt"))
        with closing(BoltConnection(Endpoint(*gateway.address, encryption="verified"))) as accepted:
            assert accepted.is_rayft
        with pytest.raises(ConnectionLost, match="mismatch"):
            BoltConnection(Endpoint("localhost", gateway.port, encryption="verified"))
