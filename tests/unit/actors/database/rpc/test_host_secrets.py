"""Hosts with unequal or changing secrets, over loopback, and what they tell the operator."""

import asyncio
import itertools
import os
import shutil
import socket
import threading
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import pytest
import trustme
from polling import running_poller
from prometheus_client import CollectorRegistry

from rayft.actors.base.config import Coordination, Member
from rayft.actors.base.errors import RayftError
from rayft.actors.database.gateway.cluster.server_channel import ServerChannel
from rayft.actors.database.gateway.connections.scrape import Scrape, ServerReport
from rayft.actors.database.hosts.start_decision import Host
from rayft.actors.database.rpc import channels, connection
from rayft.actors.database.rpc.bridge import BridgeServer, RemoteActor, bridge_secrets
from rayft.actors.database.rpc.dial import _dial, dial
from rayft.actors.database.rpc.frames import CallerKind, Greeting
from rayft.actors.database.rpc.host_secrets import (
    certificate_files,
    check_certificate,
    goes_by_name,
    use_host_secrets,
)
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.server.secrets_watch import SecretsWatch
from rayft.actors.launch import host_start, ray_node, ray_renewal
from rayft.cli.cluster_status import status_of

ADDRESS = "127.0.0.1"
DAY = 86_400
AUTHORITY = trustme.CA()
OTHER_AUTHORITY = trustme.CA()


@pytest.fixture
def data(tmp_path, monkeypatch):
    """The durability directory of a host that has started without TLS."""
    monkeypatch.setattr(os, "environ", {"RAY_AUTH_TOKEN": "a"})
    monkeypatch.setattr(channels, "HAS_UNIX_SOCKETS", False)
    start(tmp_path)
    return tmp_path


def issue(data, days=(-1, 100), by=AUTHORITY, trusted=(AUTHORITY,), address=ADDRESS):
    begins, expires = (datetime.now(UTC) + timedelta(days=count) for count in days)
    certificate = by.issue_cert(address, not_before=begins, not_after=expires)
    (data / "host_tls").mkdir(exist_ok=True)
    for name, pems in {
        "host.crt": certificate.cert_chain_pems,
        "host.key": [certificate.private_key_pem],
        "ca.crt": [authority.cert_pem for authority in trusted],
    }.items():
        (data / "new").write_bytes(b"".join(pem.bytes() for pem in pems))
        (data / "new").replace(data / "host_tls" / name)


def start(data):
    use_host_secrets(data)
    check_certificate(ADDRESS)


def start_with_tls(data, **options):
    issue(data, **options)
    start(data)


def listen(secrets=bridge_secrets):
    server = channels.Channels(1, None, running_poller(), None)
    server.listen(ADDRESS, 0, (BridgeServer(None, lambda: None, list).serve, secrets))
    return server


def connects(server, *, tls=True):
    greeting = Greeting.new(CallerKind.SERVER, 2)
    if opened := _dial(server.endpoints[0], server.secret, greeting, tries_tls=tls):
        opened.release()
    return opened is not None


def gateway_connects(server):
    async def connect():
        known = Introduction("server", 1, 1, None, endpoints=server.endpoints, secret=server.secret)
        channel = ServerChannel(7, known, 1, print, dials=False)
        if (protocol := await channel._connect()) is None:
            return False
        while not (channel.connected or protocol.ended.done()):
            await asyncio.wait([protocol.ended], timeout=0.005)
        protocol.close()
        return channel.connected

    return asyncio.run(asyncio.wait_for(connect(), 20))


def report(days_later=0.0):
    return SecretsWatch(("", "")).report(time.time() + days_later * DAY)


def presented(server):
    with (
        connection.open_socket(server.endpoints[0]) as opened,
        connection.dialing_context().wrap_socket(opened, server_hostname=ADDRESS) as encrypted,
    ):
        return encrypted.getpeercert()["serialNumber"]


def test_new_connections_use_a_renewed_certificate(data):
    start_with_tls(data)
    server = listen()
    before = presented(server)
    issue(data, by=OTHER_AUTHORITY, trusted=[OTHER_AUTHORITY])
    assert presented(server) != before
    assert connects(server)
    assert gateway_connects(server)


MISTAKES = [
    (lambda data: issue(data, days=(-2, -1)), "expired on"),
    (lambda data: issue(data, days=(1, 2)), "not valid before"),
    (lambda data: issue(data, by=OTHER_AUTHORITY), "other hosts would refuse"),
    (lambda data: issue(data, address="127.0.0.9"), "IP address mismatch"),
    (lambda data: (data / "host_tls/ca.crt").write_text(""), "not a PEM file"),
    (lambda data: (data / "host_tls/host.key").unlink(), "cannot be read"),
    (lambda data: AUTHORITY.private_key_pem.write_to_path(data / "host_tls/host.key"), "the key"),
]


@pytest.mark.parametrize(("mistake", "text"), MISTAKES)
def test_unusable_files_are_reported_and_the_old_ones_stay(data, mistake, text):
    start_with_tls(data)
    mistake(data)
    assert connects(listen())
    (problem,) = report().problems
    assert text in problem
    assert not report(99).needs_restart
    issue(data)
    assert not report().problems


@pytest.mark.parametrize(("mistake", "text"), MISTAKES)
def test_unusable_files_are_reported_before_they_prevent_a_start(data, mistake, text):
    (data / "allow_plaintext").touch()
    issue(data)
    mistake(data)
    (problem,) = report().problems
    assert text in problem
    with pytest.raises(RayftError, match=text):
        start(data)


@pytest.mark.parametrize("is_allowed", [True, False])
def test_plaintext_needs_the_operators_word(data, monkeypatch, is_allowed):
    start_with_tls(data)
    server = listen()
    if is_allowed:
        (data / "allow_plaintext").touch()
    assert bool(report().transitions) == is_allowed
    assert presented(server)
    assert connects(server, tls=False) == is_allowed
    monkeypatch.setattr(channels, "accept_encryption", lambda _: None)  # a host without TLS
    assert connects(server) == is_allowed
    assert gateway_connects(server) == is_allowed


def test_a_refused_certificate_is_no_reason_for_plaintext(data):
    start_with_tls(data, by=OTHER_AUTHORITY, trusted=[OTHER_AUTHORITY])
    foreign = certificate_files().loaded.listening
    issue(data)
    (data / "allow_plaintext").touch()

    def serve():
        with listener.accept()[0] as accepted, suppress(OSError):
            foreign.wrap_socket(accepted, server_side=True)

    with socket.create_server((ADDRESS, 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        endpoint = f"tcp:{ADDRESS}:{listener.getsockname()[1]}"
        assert dial([endpoint], b"", Greeting.new(CallerKind.SERVER, 2)) is None
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()


# The token in use, and the contents of auth_token and auth_token.old, at each step of a change.
TOKEN_STEPS = [("a", "a", ""), ("a", "b", "a"), ("b", "b", "a"), ("b", "b", "")]


def take_step(data, running, kept, old):
    os.environ["RAY_AUTH_TOKEN"] = running
    (data / "auth_token").write_text(kept + "\n")
    (data / "auth_token.old").write_text(old + "\n")


@pytest.mark.parametrize("listener", range(4))
@pytest.mark.parametrize("dialer", range(4))
def test_hosts_talk_if_they_share_a_token(data, listener, dialer):
    take_step(data, *TOKEN_STEPS[listener])
    server = listen(bridge_secrets().copy)
    take_step(data, *TOKEN_STEPS[dialer])
    call = RemoteActor(server.endpoints[0]).introductions.remote().future()
    assert (call.exception(20) is None) == ({listener, dialer} != {0, 3})
    assert bool(report().transitions) == (dialer in (1, 2))
    assert not report().problems


@pytest.mark.parametrize("change", [issue, lambda data: take_step(data, "a", "b", "")])
def test_a_change_without_its_transition_is_announced(data, change):
    change(data)
    (problem,) = report().problems
    assert "would lock it out" in problem


@pytest.mark.parametrize(
    ("days", "warns"),
    [
        ((-3650, 31), False),
        ((-3650, 29), True),
        ((-61, 29), False),
        ((-75.5, 14.5), False),  # a renewal 15 days before the end of 90 is under way
        ((-80, 10), True),
        ((-0.7, 0.3), False),
        ((-0.9, 0.1), True),
    ],
)
def test_an_expiry_reaches_the_status_and_the_metrics(data, days, warns):
    start_with_tls(data, days=days)
    watch = SecretsWatch((f"{data}/host_tls/host.crt", f"{data}/host_tls/host.key"))
    storage = [[1, *item] for item in watch.report(time.time()).storage_items()]
    row = {"id": 1, "role": "leader", "health": "up", "lag": 0, "bolt_address": "", "note": ""}
    assert [text.partition(" expires on ")[0] for text in status_of([row], storage).problems] == [
        "server 1: its certificate for clients",
        "server 1: its certificate for other hosts",
    ] * warns
    scrape = Scrape()
    items = {item: value for _, item, value in storage}
    scrape.add_server(1, ServerReport(items, (True, 1), (), (), {}, ()))
    registry = CollectorRegistry()
    registry.register(scrape)
    value = registry.get_sample_value
    for kind in ("bolt", "host"):
        labels = {"server": "1", "certificate": kind}
        assert value("rayft_certificate_expiring", labels) == warns
        expires = value("rayft_certificate_expiry_timestamp_seconds", labels)
        assert expires == pytest.approx(time.time() + days[1] * DAY, abs=600)


@pytest.mark.parametrize("is_named", [True, False])
def test_a_name_in_the_certificate_is_enough(data, monkeypatch, is_named):
    """The dialer may go by names itself, or by its address."""
    resolve = socket.socket.connect

    def connect(opened, place):
        resolve(opened, (ADDRESS, place[1]))

    issue(data, address="db-1.db")
    use_host_secrets(data)
    with pytest.raises(RayftError, match=r"issue one for 127\.0\.0\.1 or db-2\.db"):
        check_certificate(ADDRESS, "db-2.db")
    check_certificate(ADDRESS, "db-1.db")
    assert goes_by_name()
    assert report().problems == []
    server = listen()
    port = server.endpoints[0].rpartition(":")[2]
    monkeypatch.setattr(socket.socket, "connect", connect)
    monkeypatch.setattr("rayft.actors.database.rpc.dial.goes_by_name", lambda: is_named)
    for name, is_accepted in (("db-1.db", True), ("db-2.db", False)):
        server.endpoints = (f"tcp:{name}:{port}",)
        assert connects(server) == is_accepted


@pytest.mark.parametrize(("old", "new"), [(ADDRESS, "db-1.db"), ("db-1.db", ADDRESS)])
def test_a_renewal_between_addresses_and_names_waits_for_a_restart(data, old, new):
    issue(data, address=old)
    use_host_secrets(data)
    check_certificate(ADDRESS, "db-1.db")
    assert report().problems == []
    issue(data, days=(-1, 300), address=new)
    assert not report().start_problem
    assert report().problems == [
        f"its new certificate is for {new}, and it still goes by {old}: run rayft restart --rolling"
    ]
    assert certificate_files().loaded.subject == old
    assert report(95).needs_restart
    check_certificate(ADDRESS, "db-1.db")
    assert (report().problems, goes_by_name()) == ([], new != ADDRESS)


def test_a_name_may_have_only_an_address_of_ipv6(data, monkeypatch):
    def connect(opened, place):
        families.append(opened.family)
        if opened.family == socket.AF_INET:
            raise socket.gaierror

    families = []
    monkeypatch.setattr(socket.socket, "connect", connect)
    with connection.open_socket("tcp:db-1.db:7001"):
        assert families == [socket.AF_INET, socket.AF_INET6]


def test_a_starting_host_asks_the_others_by_their_names(data, monkeypatch):
    """A first attempt with the address would make each of them warn of a bad certificate."""
    issue(data, address="db-1.db")
    monkeypatch.setattr(os, "environ", {"RAY_AUTH_TOKEN": "a"})
    use_host_secrets(data)
    monkeypatch.setattr(ray_node, "_own_addresses", {})
    monkeypatch.setattr(ray_node, "_addresses", lambda host: [ADDRESS])
    by_name = []
    monkeypatch.setattr(host_start, "survey", lambda *_: by_name.append(goes_by_name()) or [])
    own = Member(1, "db-1.db", 7001)
    host = Host(Coordination((own,)), own)
    plan = Mock(servers=[Mock(member=own, channel_port=0)], read_host=lambda: host)
    plan.durability_directory = data
    assert host_start.HostStart(plan, threading.Event(), print).wait()
    assert by_name == [True]


def test_the_authority_expires_too(data):
    start_with_tls(data)
    days = (certificate_files().loaded.authority.expires - time.time()) / DAY
    assert not any("the authority" in text for text in report(days - 31).problems)
    assert any("the authority" in text for text in report(days - 29).problems)


def test_ray_needs_a_restart_for_a_renewed_certificate(data):
    start_with_tls(data, days=(-1, 7))
    assert not report(6.2).needs_restart, "a restart would load the same certificate"
    issue(data)
    states = [(report(days).needs_restart, len(report(days).problems)) for days in (5, 6.2, 6.7)]
    assert states == [(False, 0), (True, 0), (True, 1)]


def test_a_second_authority_is_shown(data):
    start_with_tls(data)
    issue(data, trusted=[AUTHORITY, OTHER_AUTHORITY])
    assert "rayft restart --rolling" in report().problems[0]
    start(data)
    assert (report().problems, report().transitions) == ([], ["trusts 2 certificate authorities"])


@pytest.mark.parametrize("obstacle", ["", "expired", "missing", "token", "rehearsal"])
def test_a_host_restarts_by_itself_only_if_it_would_come_back(data, monkeypatch, obstacle):
    start_with_tls(data, days=(-1, 7))
    issue(data)
    (data / "bolt").mkdir()
    issue(data / "bolt", days=(-1, 5 if obstacle == "expired" else 100))
    bolt_files = (f"{data}/bolt/host_tls/host.crt", f"{data}/bolt/host_tls/host.key")
    if obstacle == "missing":
        os.remove(bolt_files[1])
    if obstacle == "token":
        take_step(data, "a", "b", "")
    later = time.time() + 8 * DAY
    assert SecretsWatch(bolt_files).report(later).needs_restart == (obstacle in ("", "rehearsal"))

    clock = Mock(time=lambda: later, monotonic=itertools.count(0, 100).__next__)
    monkeypatch.setattr(ray_renewal, "time", clock)
    stopping = Mock(wait=Mock(side_effect=[False, False, True]))
    check = Mock(problem="", rehearse=lambda **_: "would fail" * (obstacle == "rehearsal"))
    renewals = ray_renewal.Renewals(
        1, SecretsWatch(bolt_files), check, list, lambda: True, stopping
    )
    assert bool(renewals.wait()) == (not obstacle)


def test_tls_is_switched_off_only_with_the_operators_word(data):
    start_with_tls(data)
    shutil.rmtree(data / "host_tls")
    (problem,) = report().problems
    assert "would lock it out" in problem
    (data / "allow_plaintext").touch()
    assert not report().problems
