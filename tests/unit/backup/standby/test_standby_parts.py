"""A standby gets the users and functions of its source, and omits only what its user has chosen."""

from contextlib import nullcontext

import pytest
from neo4j.exceptions import ClientError, Neo4jError

import rayft
from rayft.backup.standby import cluster as standby_cluster
from rayft.backup.standby import users_and_functions as parts
from rayft.backup.standby.cluster import StandbyCluster
from rayft.backup.standby.database import NotFollowing
from rayft.backup.standby.users_and_functions import FollowChoice
from rayft.cli.standby_command import follow
from tests.servers.life.site import ADMINISTRATOR, PASSWORD, Site

pytestmark = pytest.mark.extended(needs="whole servers")

WITH_PASSWORD = f"SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED"


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    for name in ("POLL_SECONDS", "DIRECTORY_SECONDS", "AGAIN_SECONDS"):
        monkeypatch.setattr(standby_cluster, name, 0.0)


@pytest.fixture
def sites(monkeypatch):
    monkeypatch.setenv("NEO4J_USERNAME", ADMINISTRATOR)
    monkeypatch.setenv("NEO4J_PASSWORD", PASSWORD)
    with Site(1) as source, Site(1) as target:
        on(source, "CREATE DATABASE sales", "CREATE ROLE blind")
        on(source, "DENY TRAVERSE ON GRAPH sales TO blind")
        for name in ("bob", "cy", "di"):
            on(source, f"CREATE USER {name} {WITH_PASSWORD}", f"GRANT ROLE reader TO {name}")
        on(source, "GRANT ROLE blind TO bob")
        for name in ("neo4j", "sales"):
            source.run("CREATE ()", name)
        yield source, target


def on(site, *statements):
    for statement in statements:
        site.run(statement)


def rounds_of(source, target, **choice):
    address = f"bolt://{source.address()}"
    command = StandbyCluster(
        source.handle_of(), address, target.handle_of(), "", FollowChoice(**choice)
    )
    return rereading(command)


def rereading(command):
    """The command's rounds, each of which looks at the source anew."""
    for progress in command.run(replace=False, report=print):
        yield progress
        command._directory_due = 0.0


def problems(rounds):
    return " ".join(map(str, next(rounds).lags))


def access(site):
    """All users with the hashes of their passwords, but for the command's own, and all rights."""
    kinds = ("USERS", "ROLES WITH USERS", "PRIVILEGES")
    rows = [row[0] for kind in kinds for row in site.run(f"SHOW {kind} AS COMMANDS")]
    return sorted(row for row in rows if not row.startswith(f"CREATE USER `{ADMINISTRATOR}`"))


def seen(site, user, database):
    with site.driver_of(user).session(database=database) as session:
        return session.run("MATCH (n) RETURN count(n)").single()[0]


def test_users_and_rights_come_and_go_as_at_the_source(sites, capsys):
    source, target = sites
    rounds = rounds_of(source, target)
    assert not next(rounds).lags and access(target) == access(source)
    assert [seen(target, "bob", name) for name in ("neo4j", "sales")] == [1, 0]
    with pytest.raises(ClientError, match="gets its users, roles and privileges from"):
        target.run("REVOKE ROLE reader FROM bob")
    on(source, "REVOKE DENY TRAVERSE ON GRAPH sales FROM blind", "RENAME ROLE blind TO clerk")
    on(source, "ALTER USER cy SET PASSWORD 'another one'", "RENAME USER di TO dee")
    assert not problems(rounds) and access(target) == access(source)
    assert seen(target, "bob", "sales") == 1
    source.run("DROP USER dee")
    assert not problems(rounds_of(source, target)) and access(target) == access(source)
    on(source, "DROP USER bob", f"CREATE USER eve {WITH_PASSWORD}")
    assert follow(["--take-over", "-a", target.address()]) == 0
    assert access(target) == access(source) and "warning" not in capsys.readouterr().err
    with pytest.raises(Neo4jError, match="no longer valid"):
        seen(target, "bob", "neo4j")
    target.run("DROP USER eve")


def test_an_interruption_between_new_passwords_loses_no_user(sites, monkeypatch):
    source, target = sites
    rounds = rounds_of(source, target)
    assert not problems(rounds)
    on(source, *(f"ALTER USER {name} SET PASSWORD 'another one'" for name in ("bob", "cy", "di")))
    send = parts.send_access

    def interrupted(run, request):
        send(run, request)
        raise KeyboardInterrupt

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(parts, "send_access", interrupted)
        next(rounds)
    suspended = dict(target.run("SHOW USERS YIELD user, suspended"))
    assert suspended == {ADMINISTRATOR: False, "bob": False, "cy": True, "di": True}
    on(source, "ALTER USER bob SET PASSWORD 'yet another one'", f"CREATE USER al {WITH_PASSWORD}")
    assert follow(["--take-over", "-a", target.address()]) == 0
    assert access(target) == access(source)


def test_a_command_that_has_missed_the_take_over_changes_no_users(sites):
    source, target = sites
    late = parts.StandbyParts(source.handle_of(), target.handle_of(), FollowChoice(True), None)
    assert not problems(rounds_of(source, target))
    assert follow(["--take-over", "-a", target.address()]) == 0
    target.run("DROP USER bob")
    assert "has taken over" in str(*late.carry([], []))
    assert not target.run("SHOW USERS WHERE user = 'bob'")


def test_the_old_copy_of_a_dropped_database_keeps_its_denials(sites):
    source, target = sites
    assert not problems(rounds_of(source, target))
    on(source, "DROP DATABASE sales", "DROP USER cy")
    assert not problems(rounds_of(source, target))
    assert [seen(target, user, "sales") for user in ("bob", "di")] == [0, 1]


def test_the_standbys_own_users_need_a_choice(sites):
    source, target = sites
    on(target, f"CREATE USER watcher {WITH_PASSWORD}")
    own = access(target)
    with pytest.raises(NotFollowing, match=r"--no_users.*--users.*watcher"):
        next(rounds_of(source, target))
    assert not target.run("SHOW DATABASE sales")
    assert "you run CREATE ROLE blind" in problems(rounds_of(source, target, users=False))
    assert "watcher" in problems(rounds_of(source, target)) and access(target) == own
    assert not problems(rounds_of(source, target, users=True))
    assert access(target) == access(source)


def test_the_command_stays_an_administrator_of_the_standby(sites):
    source, target = sites
    on(source, f"CREATE USER root {WITH_PASSWORD}", "GRANT ROLE admin TO root")
    other = source.handle_of("root")
    other.use("system").query(f"REVOKE ROLE admin FROM {ADMINISTRATOR}")
    command = StandbyCluster(other, "there", target.handle_of(), "", FollowChoice(users=True))
    with pytest.raises(NotFollowing, match="would be no administrator"):
        next(command.run(replace=False, report=print))


def test_branches_need_a_choice_and_a_later_one_stops_no_data(sites, capsys):
    source, target = sites
    source.run("CREATE BRANCH trial FROM sales")
    arguments = [f"bolt://{source.address()}", "-a", target.address()]
    assert follow(arguments) == 1 and "--no_branches" in capsys.readouterr().err
    assert not target.run("SHOW DATABASE sales") and not target.run("SHOW USERS WHERE user = 'bob'")
    assert not problems(rounds_of(source, target, branches=False))
    source.run("CREATE ()", "sales")
    assert "sales@trial" in problems(rounds_of(source, target))
    assert seen(target, "cy", "sales") == 2 and "sales@trial" in str(target.status().problems)
    assert follow(["--take-over", "-a", target.address()]) == 0
    assert "sales@trial" in capsys.readouterr().err


def test_functions_are_followed_over_a_trusted_connection():
    def functions(db):
        names = (row[0] for row in db.query("SHOW FUNCTIONS YIELD name"))
        return sorted(name for name in names if name.startswith("my."))

    with (
        rayft.open(allow_user_functions=True) as source,
        rayft.open(allow_user_functions=True) as standby,
        rayft.connect(source.serve()) as there,
        rayft.connect(standby.serve()) as here,
    ):
        source.register(lambda x: x * 2, "my.times")
        source.register(lambda: 1, "my.one")
        with pytest.raises(NotFollowing, match="--no_functions"):
            next(StandbyCluster(there, "there", here).run(replace=False, report=print))
        command = StandbyCluster(there, "there", here, trusting=lambda _: nullcontext(standby))
        rounds = rereading(command)
        assert not problems(rounds) and functions(standby) == ["my.one", "my.times"]
        source.unregister("my.one")
        source.register(lambda x: x * 3, "my.times")
        assert not problems(rounds) and functions(standby) == ["my.times"]
        assert standby.query("RETURN my.times(2)").single()[0] == 6
