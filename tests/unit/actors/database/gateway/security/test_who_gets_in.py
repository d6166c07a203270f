"""Who is admitted at a port that was not told to require logins."""

import errno
import json
import os
import socket
import struct
import sys
from base64 import b64encode
from contextlib import contextmanager
from functools import cache
from http.client import HTTPConnection
from types import SimpleNamespace

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import AuthError, ClientError, Forbidden

import rayft
from rayft.actors.base.config import ConfigurationError
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.gateway import frontend
from rayft.actors.database.gateway.cluster.client import CLUSTER
from rayft.actors.database.gateway.security import authentication
from rayft.actors.database.gateway.security.authentication import Authenticator
from rayft.actors.database.gateway.security.handle_access import HandleAuthenticator
from rayft.actors.database.gateway.security.required_logins import store_required_logins
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.authentication_options import read_authentication_options
from rayft.actors.launch.in_process import gateway as in_process
from rayft.actors.launch.options import parse
from rayft.actors.platform import peer_accounts
from rayft.actors.platform.peer_accounts import Account, account_of

GUEST = ("guest", "secret")


def run(address, auth, query="RETURN 1"):
    with neo4j.GraphDatabase.driver(address, auth=auth) as driver, driver.session() as session:
        return session.run(query).values()


def http(address, path, auth=None):
    """The status of a GET, or of a query if the path is that of the Query API."""
    connection = HTTPConnection(address.removeprefix("bolt://"), timeout=60)
    headers = {"Content-Type": "application/json"}
    if auth:
        headers["Authorization"] = "Basic " + b64encode(":".join(auth).encode()).decode()
    body = json.dumps({"statement": "RETURN 1"}) if path.startswith("/db") else None
    try:
        connection.request("POST" if body else "GET", path, body, headers)
        return connection.getresponse().status
    finally:
        connection.close()


def add_guest(db):
    db.query("CREATE USER guest SET PASSWORD 'secret' CHANGE NOT REQUIRED")
    db.query("GRANT ROLE reader TO guest")


def test_an_offered_login_is_checked_once_there_are_users():
    with rayft.open() as db:
        address = db.serve()
        assert run(address, ("neo4j", "anything"), "CREATE (:A) RETURN 1") == [[1]]
        add_guest(db)
        assert run(address, GUEST, "MATCH (a:A) RETURN count(a)") == [[1]]
        with pytest.raises(Forbidden):
            run(address, GUEST, "CREATE ()")
        for wrong in (("guest", "wrong"), ("neo4j", "anything")):
            with pytest.raises(AuthError):
                run(address, wrong)
        assert http(address, "/db/neo4j/query/v2", ("nobody", "wrong")) == 401
        # The owner of the files needs no login, as with a handle.
        assert run(address, None, "SHOW USERS YIELD user") == [["guest"]]


def test_a_port_with_a_password_admits_users_with_their_rights(monkeypatch):
    monkeypatch.setattr(authentication, "GUESS_SECONDS", 1e6)
    with rayft.open() as db:
        add_guest(db)
        address = db.serve(password="shared")
        assert run(address, ("guest", "shared"), "CREATE (:A) RETURN 1") == [[1]]
        assert run(address, GUEST, "MATCH (a:A) RETURN count(a)") == [[1]]
        with pytest.raises(Forbidden):
            run(address, GUEST, "CREATE ()")
        for wrong in (None, ("guest", "one"), ("a", "two"), ("b", "three")):
            with pytest.raises(AuthError):
                run(address, wrong)
        with pytest.raises(ClientError, match="Too many"):
            run(address, ("c", "shared"))


def test_a_directory_that_has_required_logins_goes_on_doing_so(tmp_path):
    with rayft.open(tmp_path) as db:
        add_guest(db)
    store_required_logins(tmp_path / "server_1")
    with rayft.open(tmp_path) as db:
        address = db.serve()
        with pytest.raises(AuthError):
            run(address, None)
        assert run(address, GUEST) == [[1]]


def test_another_account_needs_a_login(monkeypatch):
    monkeypatch.setattr(frontend, "account_of", lambda *_: Account.OTHER)
    with rayft.open() as db:
        address = db.serve()
        for auth in (None, ("neo4j", "anything")):
            with pytest.raises(AuthError, match="--bolt_allow_other_accounts"):
                run(address, auth)
        paths = ("/db/neo4j/query/v2", "/metrics", "/health/alive")
        assert [http(address, path) for path in paths] == [401, 401, 200]
        add_guest(db)
        assert run(address, GUEST) == [[1]]
        with pytest.raises(AuthError):
            run(address, None)
    with rayft.open() as db:
        assert run(db.serve(password="shared"), ("neo4j", "shared")) == [[1]]


def test_a_system_that_names_no_account_admits_all_until_there_are_users():
    with BoltCluster() as cluster:

        def is_admitted(account):
            settings = AuthenticationSettings()
            authenticator = HandleAuthenticator(cluster.routers[1], settings, "secret")
            try:
                return cluster.wait(authenticator.log_on({}, "127.0.0.1", account)) is CLUSTER
            except RequestFailed:
                return False

        assert [is_admitted(account) for account in Account] == [True, False, True]
        run(f"bolt://127.0.0.1:{cluster.ports[1]}", None, "CREATE USER a SET PASSWORD 'b'")
        assert [is_admitted(account) for account in Account] == [True, False, False]


@pytest.mark.parametrize(
    "flag", ["--bolt_allow_other_accounts", "--insecure-bolt-without-authentication"]
)
def test_a_flag_admits_other_accounts(monkeypatch, flag):
    monkeypatch.setattr(frontend, "account_of", lambda *_: Account.OTHER)
    monkeypatch.setattr(in_process, "DEFAULT_BOLT", parse([flag]).bolt)
    with rayft.open() as db:
        assert run(db.serve(), None) == [[1]]


def test_a_lost_password_is_reset_by_its_flag(tmp_path):
    first = AuthenticationSettings(True, ("ada", passwords.hash_password("lost")))
    with BoltCluster(authentication=first) as cluster:

        def start(login):
            (tmp_path / "login").write_text(login)
            settings = read_authentication_options(
                auth_enabled=True,
                auth_administrator_file=str(tmp_path / "login"),
                auth_reset_password=True,
            )
            return cluster.wait(Authenticator(cluster.routers[2], settings).make_administrator())

        address = f"bolt://127.0.0.1:{cluster.ports[2]}"
        assert "no password was reset: There is no user 'eda'" in start("eda:new")
        assert "without --auth_reset_password" in start("ada:new")
        assert run(address, ("ada", "new"), "SHOW USERS YIELD user") == [["ada"]]
        with pytest.raises(AuthError):
            run(address, ("ada", "lost"))
    with pytest.raises(ConfigurationError, match="add --auth_administrator_file"):
        read_authentication_options(
            auth_enabled=True, auth_administrator_file=None, auth_reset_password=True
        )


def test_a_restart_with_the_flag_of_a_reset_undoes_no_later_password(tmp_path, monkeypatch):
    monkeypatch.setattr(DataDirectory, "holds_identity", lambda _: True)
    file = tmp_path / "login"
    file.write_text("ada:temporary")
    first = AuthenticationSettings(True, ("ada", passwords.hash_password("lost")))
    with BoltCluster(authentication=first) as cluster:

        def start():
            settings = read_authentication_options(
                auth_enabled=True, auth_administrator_file=str(file), auth_reset_password=True
            )
            authenticator = Authenticator(cluster.routers[2], settings)
            return cluster.wait(authenticator.make_administrator(tmp_path))

        address = f"bolt://127.0.0.1:{cluster.ports[2]}"
        assert "has the password" in start()
        change = "ALTER CURRENT USER SET PASSWORD FROM 'temporary' TO 'her own password'"
        run(address, ("ada", "temporary"), change)
        assert "write the file again" in start()
        assert run(address, ("ada", "her own password")) == [[1]]
        os.utime(file, ns=(0, file.stat().st_mtime_ns + 10**10))  # as if it was written again
        assert "has the password" in start()
        assert run(address, ("ada", "temporary")) == [[1]]


@contextmanager
def connection(host, user=None):
    """Yield a client's socket, which belongs to ``user``, and the ends as the server sees them."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.create_server(("127.0.0.1", 0)) as listening, socket.socket(family) as client:
        if user is not None:
            os.fchown(client.fileno(), user, -1)
        client.connect((host, listening.getsockname()[1]))
        accepted, peer = listening.accept()
        with accepted:
            yield client, (peer, accepted.getsockname())


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux names the account")
class TestAccounts:
    # Java connects to an IPv4 address through an IPv6 socket.
    @pytest.mark.parametrize("host", ["127.0.0.1", "::ffff:127.0.0.1"])
    def test_the_owner_is_recognized_while_the_socket_is_open(self, host):
        with connection(host) as (client, ends):
            assert account_of(*ends) is Account.OWNER
            client.close()
            assert account_of(*ends) is Account.OTHER

    def test_another_user_is_not(self, monkeypatch):
        with connection("127.0.0.1", os.geteuid() or 4321) as (_, ends):
            monkeypatch.setattr(peer_accounts.os, "geteuid", lambda: 1234)
            assert account_of(*ends) is Account.OTHER

    @pytest.mark.parametrize(
        ("code", "during", "after"),
        [(errno.EMFILE, Account.OTHER, Account.OWNER), (errno.EPERM, *[Account.UNKNOWN] * 2)],
    )
    def test_only_a_lasting_error_ends_the_check(self, monkeypatch, code, during, after):
        def fail(*_):
            raise OSError(code, os.strerror(code))

        probe = cache(peer_accounts._names_accounts.__wrapped__)
        monkeypatch.setattr(peer_accounts, "_names_accounts", probe)
        with connection("127.0.0.1") as (_, ends):
            with monkeypatch.context() as failing:
                failing.setattr(peer_accounts, "_user_of", fail)
                assert account_of(*ends) is during
            assert account_of(*ends) is after

    @pytest.mark.parametrize(
        ("release", "account"),
        [("6.6.87.2-microsoft-standard-WSL2", Account.UNKNOWN), ("6.8.0-generic", Account.OTHER)],
    )
    def test_only_wsl_has_local_clients_without_a_socket(self, monkeypatch, release, account):
        monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(release=release))
        user_of = peer_accounts._user_of
        with connection("127.0.0.1") as (client, ends):
            with monkeypatch.context() as hidden:
                hidden.setattr(
                    peer_accounts, "_user_of", lambda *of: None if of == ends else user_of(*of)
                )
                assert account_of(*ends) is account
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            client.close()  # by a reset, which removes the socket
            assert account_of(*ends) is Account.OTHER

    def test_on_wsl_a_closed_connection_is_not_from_windows(self, monkeypatch):
        monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(release="6.6-microsoft"))
        with connection("127.0.0.1") as (client, ends):
            client.close()
            monkeypatch.setattr(peer_accounts, "_user_of", lambda *_: None)  # it has timed out
            assert account_of(*ends) is Account.OTHER

    @pytest.mark.parametrize("release", ["6.6-microsoft", "6.8.0-generic"])
    def test_a_client_that_is_bound_to_an_interface_has_its_account(self, monkeypatch, release):
        monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(release=release))
        with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
            client.connect(server.getsockname())
            assert account_of(client.getsockname(), server.getsockname()) is Account.OWNER

    def test_a_listener_at_the_peer_s_port_does_not_count(self):
        with socket.create_server(("127.0.0.1", 0)) as listening:
            assert account_of(listening.getsockname(), ("127.0.0.1", 9)) is Account.OTHER
