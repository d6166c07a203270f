"""The search of ``connect`` among gateways that never answer, with a clock that the test moves."""

from types import SimpleNamespace

import pytest
from bolt_cluster import BoltCluster

from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.gateway.security.authentication import (
    CONFIRM_SECONDS,
    FIRST_USER_SECONDS,
)
from rayft.client import discovery
from rayft.client.bolt_connection import (
    LOGIN_SECONDS_MAX,
    BoltConnection,
    ConnectionLost,
)
from rayft.client.errors import NotReachable


@pytest.fixture
def waits(monkeypatch):
    """The seconds for which each connection has waited in vain."""
    waited = []

    def connect(endpoint, seconds):
        waited.append(seconds)
        raise ConnectionLost("timed out", sent=False)

    monkeypatch.setattr(discovery, "BoltConnection", connect)
    monkeypatch.setattr(discovery, "time", SimpleNamespace(monotonic=lambda: sum(waited)))
    return waited


def test_an_address_is_tried_once(waits):
    with pytest.raises(NotReachable, match=r"db\.invalid:7687: timed out.*`rayft`"):
        discovery.find("bolt://db.invalid:7687", None)
    assert waits == [discovery.TRY_SECONDS_MAX]


def test_all_gateways_share_one_deadline(waits, monkeypatch):
    entries = [
        SimpleNamespace(address=f"db{n}.invalid:7687", secret="s", certificate="") for n in range(9)
    ]
    monkeypatch.setattr(discovery.ray_registry, "entries_at", lambda _: entries)
    with pytest.raises(
        NotReachable, match=r"db8\.invalid:7687: not tried, because the timeout had passed"
    ):
        discovery.find("head.invalid:6379", None)
    assert sum(waits) == discovery.SEARCH_SECONDS_MAX


def test_the_check_of_a_password_may_outlast_the_search(monkeypatch):
    timeouts, succeeded = [], BoltConnection.succeeded

    def recorded(connection):
        timeouts.append(connection._socket.gettimeout())
        return succeeded(connection)

    monkeypatch.setattr(BoltConnection, "succeeded", recorded)
    settings = AuthenticationSettings(True, ("ada", passwords.hash_password("her password")))
    with BoltCluster(1, settings) as cluster:
        cluster.leader()
        discovery.find(cluster.address(), ("ada", "her password"))[1].close()
    assert set(timeouts) == {LOGIN_SECONDS_MAX}
    assert FIRST_USER_SECONDS + CONFIRM_SECONDS < LOGIN_SECONDS_MAX, "a refusal would be missed"
