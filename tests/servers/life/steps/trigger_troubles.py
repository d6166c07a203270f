"""Triggers that wait, fail or protect data, together with the features that must know of them.

Each step has a database of its own, which it drops at its end.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from copy import copy
from functools import partial
from typing import Any

import pytest
from neo4j.exceptions import ClientError, Neo4jError

from rayft.actors.base import limits
from rayft.actors.database.gateway.connections.metrics import Metrics
from rayft.actors.database.gateway.session import options
from rayft.actors.database.server.repair import erasure
from rayft.actors.database.state_machine.trigger_backlogs import TriggerBacklogs
from rayft.backup.standby import cluster as standby_cluster
from rayft.backup.standby.cluster import StandbyCluster
from rayft.backup.standby.take_over import take_over
from rayft.cli.backup_commands import backup, restore
from rayft.graph.storage.digest import digest
from tests.servers.life.life import Life, check, step
from tests.servers.life.site import PASSWORD, Site
from tests.servers.life.steps.backups import command
from tests.servers.life.steps.data import QUOTA_BYTES, new_text

AUDIT = (
    "CREATE TRIGGER audit ON () CREATE {} COMMIT EXECUTE "
    "UNWIND createdVertices AS v CREATE (:Audit {{of: v.id}})"
)
_AUDITED = "MATCH (a:Audit) RETURN a.of ORDER BY a.of"
_PATIENCE_SECONDS = 60


@check
def nothing_is_stuck(life: Life) -> None:
    assert not [text for one in life.site.servers if one.alive for text in one.machine.stuck()]


def assert_stuck(site: Site, cause: str) -> None:
    """``status`` names a cause, and the metric of the alert RayftWorkIsStuck is above 0."""
    site.until(lambda: cause in str(site.status().problems), f"status to say {cause!r}")
    lines = site.wait(Metrics(site.routers[site.leader()]).text()).splitlines()
    assert [float(line.split()[1]) > 0 for line in lines if line.startswith("rayft_stuck")] == [
        True
    ]


@contextmanager
def _shop(life: Life) -> Iterator[Any]:
    """Give a function that runs statements in a new database."""
    life.run("CREATE DATABASE shop")
    yield partial(life.run, database="shop")
    life.run("DROP DATABASE shop")


@contextmanager
def _backlogs_held() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(TriggerBacklogs, "run_pending", lambda _: None)
        yield


def _create_administrator(site: Site, name: str) -> None:
    site.run(f"CREATE USER {name} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED")
    site.run(f"GRANT ROLE admin TO {name}")


def _create_as_new_user(life: Life, *statements: str) -> str:
    user = f"owner{next(life.numbers)}"
    _create_administrator(life.site, user)
    life.site.settle()
    for statement in statements:
        life.site.driver_of(user).execute_query(statement, database_="shop")
    return user


def _order(run: Any, ids: range) -> None:
    for id in ids:
        run("CREATE (:Order {id: $id})", id=id)


def _assert_audited(site: Site, ids: Any) -> None:
    site.until(lambda: site.run("SHOW TRIGGERS WHERE backlog > 0", "shop") == [], "the backlog")
    assert site.run(_AUDITED, "shop") == [[id] for id in ids]


@step(0.4)
def erase_what_a_trigger_holds(life: Life) -> None:
    site, quoted, waiting = life.site, new_text(life), new_text(life)

    def erase() -> list[str]:
        with site.hurrying(), pytest.MonkeyPatch.context() as patch:
            patch.setattr(erasure, "ARCHIVE_SECONDS", 0.0)
            rows = life.run("ERASE DELETED DATA FROM shop")
        unfinished.update(name for kind, name, _ in rows if kind == "server")
        return [remedy.split()[-1] for *holder, remedy in rows if holder == ["trigger", "shop: t"]]

    unfinished = set[str]()
    with _shop(life) as run:
        run("CREATE ({text: $a}), ({text: $b})", a=quoted, b=waiting)
        run("CREATE TRIGGER t AFTER COMMIT EXECUTE RETURN date(deletedVertices[0].text)")
        run("MATCH (n {text: $text}) DELETE n", text=quoted)
        site.until(lambda: run("SHOW TRIGGERS YIELD failures") == [[1]], "the failure")
        with _backlogs_held():
            run("MATCH (n) DELETE n")
            assert erase() == ["BACKLOG.", "ERRORS."]
            assert_stuck(site, "in shop, the trigger `t` has abandoned failed runs")
            run("ALTER TRIGGER t DISCARD BACKLOG")
            run("ALTER TRIGGER t DISCARD ERRORS")
        assert erase() == []
        for server in (one for one in site.servers if str(one.id) not in unfinished):
            for path, data in site.do(server.disk.files.copy).items():
                assert quoted.encode() not in data and waiting.encode() not in data, path


@step(0.5)
def fill_a_quota_with_backlogs(life: Life) -> None:
    text = "x" * (QUOTA_BYTES // 10)
    with _shop(life) as run:
        life.run(f"ALTER DATABASE shop SET OPTION memoryLimit {QUOTA_BYTES}")
        for name in "abc":  # no run has room
            run(
                f"CREATE TRIGGER {name} ON DELETE AFTER COMMIT EXECUTE UNWIND deletedVertices AS v "
                "CREATE (:Audit {text: apoc.text.repeat(v.text, 11)})"
            )
        with pytest.raises(Neo4jError, match=r"backlog of trigger runs.*memoryLimit"):
            for number in range(5):
                run("CREATE ({text: $text})", text=f"{number}{text}")
                run("MATCH (n) DELETE n")
        sizes = [size for _, item, size in run("SHOW STORAGE INFO") if item == "triggers_bytes"]
        assert QUOTA_BYTES / 2 < max(sizes) <= QUOTA_BYTES
        assert_stuck(life.site, "the trigger `a` has 3 runs waiting for room")
        run("ALTER TRIGGER a DISCARD BACKLOG")
        run("DROP TRIGGER b")
        run("CREATE ({text: $text})", text=text * 5)


@step(0.5)
def restore_waiting_runs(life: Life) -> None:
    """The users of a backup arrive after its data, and the runs wait for them."""
    file, security = life.folder / "waiting.backup", life.choose(("DEFINER", "INVOKER"))
    with _shop(life) as run:
        definition = AUDIT.format("AFTER").replace("ON ()", f"SECURITY {security} ON ()")
        user = _create_as_new_user(life, definition)
        _order(run, range(2))
        _assert_audited(life.site, range(2))
        with _backlogs_held():
            life.site.driver_of(user).execute_query("CREATE (:Order {id: 2})", database_="shop")
            _order(run, range(3, 6))
            life.site.settle()  # any server may make the backup
            command(life, backup, life.site, file, "--force", "--users", "-d", "shop")
        life.run(f"DROP USER {user}")
    other = copy(life)
    with Site(1) as other.site:
        command(other, restore, other.site, file, "--no_users")
        assert_stuck(other.site, "the trigger `audit` has 4 runs waiting")
        command(other, restore, other.site, file, "--users", "--replace")
        _assert_audited(other.site, range(6))
        nothing_is_stuck(other)


@step(0.5)
def reset_to_a_waiting_run(life: Life) -> None:
    site = life.site
    with _shop(life) as run:
        life.run("ALTER DATABASE shop SET OPTION pastRetention '1 day'")
        run(AUDIT.format("AFTER"))
        _order(run, range(2))
        bookmark = site.bookmark
        _order(run, range(2, 4))
        _assert_audited(site, range(4))
        if life.rng.random() < 0.5:
            site.checkpoint(*site.running)
        life.run(f"RESET DATABASE shop TO '{bookmark}'")
        _assert_audited(site, range(2))
        site.settle()
        views = [
            one.machine.replica.databases.named("shop").view for one in site.servers if one.alive
        ]
        assert len(site.do(lambda: {digest(view()) for view in views})) == 1


@step(0.4)
def take_over_after_a_rename(life: Life) -> None:
    phase = life.choose(("BEFORE", "AFTER"))
    with _shop(life) as run, Site(1) as standby, pytest.MonkeyPatch.context() as patch:
        patch.setattr(standby_cluster, "POLL_SECONDS", 0.0)
        user = _create_as_new_user(life, AUDIT.format(phase))
        life.run(f"RENAME USER {user} TO new_{user}")
        _create_administrator(standby, f"new_{user}")
        _order(run, range(2))
        source = life.site.handle_of()
        target = standby.handle_of()
        follower = StandbyCluster(source, "the first cluster", target, "shop")
        rounds = follower.run(replace=False, report=life.story.append)
        next(progress for progress in rounds if not progress.transactions)
        take_over(target, "shop")
        _order(partial(standby.run, database="shop"), range(2, 4))
        _assert_audited(standby, range(4))
        life.run(f"DROP USER new_{user}")


@step(0.7)
def lose_the_owner_of_a_trigger(life: Life) -> None:
    site, is_dropped = life.site, life.rng.random() < 0.5
    with _shop(life) as run, pytest.MonkeyPatch.context() as patch:
        patch.setattr(limits, "TRIGGER_BACKLOG_MAX", 3)
        user = _create_as_new_user(life, AUDIT.format("AFTER"))
        life.run(f"DROP USER {user}" if is_dropped else f"ALTER USER {user} SET STATUS SUSPENDED")
        _order(run, range(3))
        assert_stuck(
            site, "`audit` has 3 runs waiting, because its owner is suspended or does not exist"
        )
        _order(run, range(3, 5))
        assert_stuck(site, "`audit` has abandoned failed runs")
        if is_dropped:
            run("ALTER TRIGGER audit OWNER TO CURRENT USER")
        else:
            life.run(f"ALTER USER {user} SET STATUS ACTIVE")
        _assert_audited(site, range(3))
        life.run(f"DROP USER {user} IF EXISTS")


@step(0.3)
def disguise_a_node(life: Life) -> None:
    """The label of the notes in which Rayft's tools keep their progress hides no deletion."""
    with _shop(life) as run:
        run("CREATE (:Account {id: 1}), (:Account {id: 2})")
        run(AUDIT.format("BEFORE").replace("CREATE B", "DELETE B").replace("created", "deleted"))
        run("MATCH (a {id: 1}) SET a:RayftWrite REMOVE a:Account")
        run("MATCH (a {id: 2}) SET a:RayftWrite, a = {write: 'w', task: 0} REMOVE a:Account")
        run("MATCH (a:RayftWrite) DELETE a")
        _assert_audited(life.site, (1, 2))


@step(0.3)
def commit_with_an_endless_trigger(life: Life) -> None:
    """Serializable commits run their slow triggers beside the writes of other databases."""
    site, metadata = life.site, {options.ISOLATION: "serializable"}
    endless = "UNWIND range(1, 2000) AS i CREATE ()"  # since no time is allowed for it
    with _shop(life) as run, pytest.MonkeyPatch.context() as patch:
        patch.setattr(limits, "SERIAL_TRIGGER_SECONDS_MAX", -1.0)
        patch.setattr(limits, "LONG_WRITE_ROWS_MIN", 1_000)
        run(f"CREATE TRIGGER endless BEFORE COMMIT EXECUTE {endless}")
        long_writes = site.cluster.servers[site.leader()].machine.writer.long_writes
        added, add = [], long_writes.add
        patch.setattr(long_writes, "add", lambda context: (added.append(context), add(context)))
        with site.driver_of().session(database="shop") as session:
            transaction = session.begin_transaction(metadata)
            transaction.run("CREATE ()").consume()
            with pytest.raises(ClientError, match="ran longer than the time limit for triggers"):
                transaction.commit()
        assert added, "the trigger has run in the thread that executes all writes"
        assert_stuck(
            site, "`endless` has refused writes, because it exceeded the time limit for triggers"
        )


@step(0.2)
def protect_expired_nodes(life: Life) -> None:
    site = life.site
    with _shop(life) as run:
        run("UNWIND range(1, 260) AS i CREATE (:TTL {ttl: 10 ^ 12 + i, kept: i <= 250})")
        run(
            "CREATE TRIGGER keep ON DELETE BEFORE COMMIT EXECUTE "
            "CALL apoc.util.validate(any(v IN deletedVertices WHERE v.kept), 'Kept', [])"
        )
        run("ENABLE TTL EVERY '1s'")
        deadline = time.monotonic() + _PATIENCE_SECONDS  # schedules follow the time of day
        while run("MATCH (n) RETURN count(n)") != [[250]]:
            assert time.monotonic() < deadline, "the younger nodes do not expire"
            life.story.pop()
            site.skip(0.25)
        assert_stuck(site, "in shop, time to live cannot delete some expired data")
