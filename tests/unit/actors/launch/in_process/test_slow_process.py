"""A database of ``rayft.open`` whose process is slow is not taken for a lost one."""

import threading
from collections.abc import Iterator
from pathlib import Path

import neo4j
import pytest

import rayft
from rayft.actors.base import limits
from rayft.actors.launch.in_process.server import InProcessServer

# The limits for a remote server are shrunk to this, and each request is late by a multiple of it.
REMOTE_LIMIT_SECONDS = 0.01


@pytest.fixture
def db(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[rayft.Database]:
    for name in ("SILENCE_SECONDS_MAX", "INFORMATION_SECONDS_MAX", "LISTING_SECONDS_MAX"):
        monkeypatch.setattr(limits, name, REMOTE_LIMIT_SECONDS)
    submit = InProcessServer.submit

    def submit_late(server: InProcessServer, gateway: int, message: bytes) -> None:
        threading.Timer(5 * REMOTE_LIMIT_SECONDS, submit, (server, gateway, message)).start()

    with rayft.open(tmp_path) as opened:
        monkeypatch.setattr(InProcessServer, "submit", submit_late)
        yield opened
        monkeypatch.undo()


def test_commands_wait_for_a_slow_server(db: rayft.Database) -> None:
    db.query("CREATE DATABASE shop")
    rows = db.query("SHOW DATABASE shop YIELD name, currentStatus").data()
    assert rows == [{"name": "shop", "currentStatus": "online"}]


def test_a_driver_at_the_port_waits_too(db: rayft.Database) -> None:
    with neo4j.GraphDatabase.driver(db.serve()) as driver, driver.session() as session:
        assert session.run("CREATE (n {x: 1}) RETURN n.x").single().value() == 1
