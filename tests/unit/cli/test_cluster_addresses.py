"""All commands and the handle name a cluster, and log on, in one way."""

import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.auth.passwords import hash_password
from rayft.cli.administration_commands import servers, status
from rayft.cli.backup_commands import backup, restore
from rayft.cli.shell.command import shell
from rayft.cli.transfer.export_command import export
from rayft.client import bolt_connection, discovery
from rayft.client.cluster_address import (
    ADDRESS_VARIABLES,
    DEFAULT_PORT,
    ClusterAddress,
)
from rayft.client.embedded_registry import EMBEDDED_VARIABLE

NAME, PASSWORD = "ada", "a long password"


@pytest.fixture(scope="module")
def cluster() -> Iterator[BoltCluster]:
    with BoltCluster(1) as running:
        running.leader()
        yield running


@pytest.fixture
def nowhere() -> Iterator[str]:
    """An address at which nobody listens."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{bound.getsockname()[1]}"


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, nowhere: str) -> None:
    """No variable is set, and the defaults lead to no database of this machine."""
    for name in (*ADDRESS_VARIABLES, "NEO4J_USERNAME", "NEO4J_PASSWORD", "RAY_ADDRESS"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr(discovery, "DEFAULT_PORT", int(nowhere.rpartition(":")[2]))
    connect = socket.socket.connect

    def guarded(self: socket.socket, address: Any) -> None:
        assert address[1] != DEFAULT_PORT, "a command has used its default address"
        connect(self, address)

    monkeypatch.setattr(socket.socket, "connect", guarded)
    monkeypatch.chdir(tmp_path)


def run_all(*flags: str) -> list[int]:
    return [
        servers([*flags]),
        backup(["one.backup", "--force", *flags]),
        restore(["one.backup", "--replace", *flags]),
        shell(["-c", "RETURN 1", *flags]),
        export(["one.jsonl", "--force", *flags]),
    ]


@pytest.mark.parametrize("form", ["neo4j://{}", "bolt://{}/", "{}"])
def test_flags(cluster: BoltCluster, form: str, capsys: pytest.CaptureFixture[str]) -> None:
    address = form.format(cluster.address())
    assert set(run_all("-a", address)) == {0}
    status(["--json", "-a", address])
    assert '"servers"' in capsys.readouterr().out
    rayft.connect(address).close()


@pytest.mark.parametrize("first", range(len(ADDRESS_VARIABLES)))
def test_the_first_variable_that_is_set_counts(
    cluster: BoltCluster, nowhere: str, monkeypatch: pytest.MonkeyPatch, first: int
) -> None:
    for name in ADDRESS_VARIABLES[first:]:
        monkeypatch.setenv(name, f"neo4j://{nowhere}")
    assert set(run_all("-a", cluster.address())) == {0}
    with pytest.raises(rayft.NotReachable, match=f"{ADDRESS_VARIABLES[first]}=neo4j://{nowhere}"):
        rayft.connect()
    monkeypatch.setenv(ADDRESS_VARIABLES[first], f"neo4j://{cluster.address()}")
    assert set(run_all()) == {0}
    with rayft.connect() as db:
        assert db.query("SHOW DATABASES").all()[0]["address"] == cluster.address()


def test_the_handle_passes_over_a_neo4j(
    cluster: BoltCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bolt_connection, "COLUMNS_PATCH", "a patch that no server confirms")
    monkeypatch.setenv("NEO4J_URI", f"neo4j://{cluster.address()}")
    with pytest.raises(rayft.NotReachable, match="NEO4J_URI names a database that is not Rayft"):
        rayft.connect()


def test_logins(monkeypatch: pytest.MonkeyPatch) -> None:
    settings = AuthenticationSettings(True, (NAME, hash_password(PASSWORD)))
    with BoltCluster(1, settings) as guarded:
        guarded.leader()
        monkeypatch.setenv("RAYFT_ADDRESS", guarded.address())
        assert servers(["-u", NAME, "-p", PASSWORD]) == 0
        assert servers([]) == 1
        with pytest.raises(rayft.QueryError, match="NEO4J_USERNAME"):
            rayft.connect()
        monkeypatch.setenv("NEO4J_USERNAME", NAME)
        monkeypatch.setenv("NEO4J_PASSWORD", PASSWORD)
        assert servers([]) == 0
        with rayft.connect() as db:
            assert db.query("SHOW CURRENT USER").single()["user"] == NAME


def test_no_other_database_stands_in_for_an_embedded_one(
    cluster: BoltCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(discovery, "DEFAULT_PORT", cluster.ports[1])
    rayft.connect().close()
    for names, message in (("gone", "does not answer here"), ("one two", "several embedded")):
        monkeypatch.setenv(EMBEDDED_VARIABLE, names)
        with pytest.raises(rayft.NotReachable, match=message):
            rayft.connect()


@pytest.mark.parametrize(
    ("text", "routed", "direct"),
    [
        ("db1", "db1:7687", "db1:7687"),
        ("neo4j+ssc://db_1", "neo4j+ssc://db_1:7687", "bolt+ssc://db_1:7687"),
        ("neo4j://[fd00::4]:1/", "neo4j://[fd00::4]:1", "bolt://[fd00::4]:1"),
    ],
)
def test_addresses(text: str, routed: str, direct: str) -> None:
    address = ClusterAddress.parse(text)
    assert (str(address), str(address.direct())) == (routed, direct)


@pytest.mark.parametrize(
    "text", ["", "a b", "h:0", "h:x", "h:70000", "http://h", "bolt://u:secret@h"]
)
def test_what_is_no_address(text: str) -> None:
    with pytest.raises(ValueError, match=r"such as|use ") as raised:
        ClusterAddress.parse(text)
    assert "secret" not in str(raised.value)
