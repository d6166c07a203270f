"""Triggers as users meet them: with rights, APOC, branches, backups, imports and a standby."""

import re
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from neo4j import Query
from neo4j.exceptions import ClientError, Forbidden, TransientError

import rayft
from rayft.actors.base import limits
from rayft.actors.database.execution.rights import _Admitted
from rayft.actors.database.gateway.connections.metrics import Metrics
from rayft.actors.database.state_machine.commit.triggers import TriggerRunner
from rayft.actors.database.state_machine.trigger_backlogs import TriggerBacklogs
from rayft.backup.standby import cluster as standby_cluster
from rayft.backup.standby.cluster import StandbyCluster
from rayft.backup.standby.database import Standby
from tests.servers.life.site import PASSWORD, Site

pytestmark = [pytest.mark.extended(needs="whole servers"), pytest.mark.randomized]

AUDIT = "COMMIT EXECUTE UNWIND createdVertices AS v CREATE (:Audit {of: v.id})"
BEFORE = f"CREATE TRIGGER before ON () CREATE BEFORE {AUDIT}"
AFTER = f"CREATE TRIGGER after ON () CREATE AFTER {AUDIT}"
AUDITED = "MATCH (a:Audit) RETURN a.of ORDER BY a.of"
NAMES = "SHOW TRIGGERS YIELD `trigger name`"
_numbers = count()


class Tenant:
    """A database of its own on a shared cluster."""

    def __init__(self, site: Site, name: str = "") -> None:
        self.site, self.name = site, name or f"db{next(_numbers)}"
        if not name:
            site.run(f"CREATE DATABASE {self.name}")

    def run(self, *queries: str, user: str = "ada", **parameters: Any) -> list[Any]:
        """Run statements, let the backlogs be worked off, and return the last one's rows."""
        with self.site.driver_of(user).session(database=self.name) as session:
            rows = [session.run(query, parameters).values() for query in queries][-1]
        self.site.skip(0)
        return [row[0] if len(row) == 1 else row for row in rows]

    def user(self, *privileges: str) -> str:
        """Create an editor with further grants and denials."""
        name = f"user{next(_numbers)}"
        self.site.run(f"CREATE USER {name} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED")
        self.site.run(f"CREATE ROLE {name}_role")
        self.site.run(f"GRANT ROLE editor, {name}_role TO {name}")
        for privilege in privileges:
            self.site.run(f"{privilege} TO {name}_role")
        return name


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with Site(1) as started:
        yield started


@pytest.fixture
def db(site: Site) -> Tenant:
    return Tenant(site)


def hold_backlogs(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(TriggerBacklogs, "run_pending", lambda _: None)


# --------------------------------------------------------------------- rights

MAY = "GRANT TRIGGER ON DATABASE *"
HIDDEN = "DENY TRAVERSE ON GRAPH * NODES Secret", "DENY READ {pin} ON GRAPH *"


def test_triggers_need_their_privilege_and_a_view_of_everything(db: Tenant) -> None:
    editor, manager, blinkered = db.user(), db.user(MAY), db.user(MAY, *HIDDEN)
    assert db.run("SHOW TRIGGERS", user=editor) == []
    assert db.run(BEFORE, "SHOW TRIGGERS YIELD owner", user=manager) == [manager]
    calls = ("list()", "show(null)", "stop(null, 'before')", "start(null, 'before')")
    calls += ("drop(null, 'before')", "dropAll(null)", "install(null, 'x', 'RETURN 1', {})")
    calls += ("add('x', 'RETURN 1', {})", "remove('x')", "removeAll()", "pause('x')", "resume('x')")
    inner = "CALL apoc.cypher.doIt('DROP TRIGGER before', {})"
    for query in (
        AFTER,
        "DROP TRIGGER before",
        "ALTER TRIGGER before OWNER TO CURRENT USER",
        NAMES,
        inner,
        *(f"CALL apoc.trigger.{c}" for c in calls),
    ):
        for user in (editor, blinkered):
            with pytest.raises(Forbidden, match="TRIGGER"):
                db.run(query, user=user)
    assert "TRIGGER" not in str(db.run("DUMP DATABASE", user=editor))
    assert db.run(NAMES) == ["before"]


@pytest.mark.parametrize("phase", ["BEFORE", "AFTER"])
def test_a_trigger_sees_what_its_user_sees(db: Tenant, phase: str) -> None:
    seen = (
        f"{phase} COMMIT EXECUTE UNWIND deletedVertices AS v MATCH (n:Secret|Open) "
        "WITH v, count(n) AS n CREATE (:Log {by: '%s', seen: [n, size(keys(v))]})"
    )
    user = db.user(*HIDDEN)
    db.run("CREATE (:Secret), (:Open), (:Gone {id: 1, pin: 7})")
    db.run(f"CREATE TRIGGER definer {seen % 'definer'}")
    db.run(f"CREATE TRIGGER invoker SECURITY INVOKER {seen % 'invoker'}")
    db.run("MATCH (n:Gone) DELETE n", user=user)
    assert db.run("MATCH (l:Log) RETURN l.seen ORDER BY l.by") == [[2, 2], [1, 1]]


def test_an_owner_hears_nothing_of_what_has_been_hidden_since(db: Tenant) -> None:
    owner = db.user(MAY)
    log = "UNWIND updatedObjects AS o CREATE (:Log {key: o.key, old: o.old})"
    db.run("CREATE (:Secret {a: 1}), (:Open {a: 2, pin: 3})")
    db.run(f"CREATE TRIGGER t BEFORE COMMIT EXECUTE {log}", user=owner)
    for denial in HIDDEN:
        db.site.run(f"{denial} TO {owner}_role")
    db.run("MATCH (n) SET n.a = 0, n.pin = 0")
    assert db.run("MATCH (l:Log) RETURN l.key, l.old") == [["a", 2]]
    db.site.run(f"DROP USER {owner}")
    db.site.run(f"CREATE USER {owner} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED")
    db.site.run(f"GRANT ROLE admin TO {owner}")  # who is another user
    with pytest.raises(ClientError, match="OWNER TO CURRENT USER"):
        db.run("CREATE ()")
    assert f"in {db.name}, the trigger `t` refuses writes" in str(db.site.status().problems)
    db.run("ALTER TRIGGER t OWNER TO CURRENT USER", "CREATE ()")
    assert db.name not in str(db.site.status().problems)


def test_a_trigger_without_its_owner_refuses_only_what_would_fire_it(db: Tenant) -> None:
    owner = db.user(MAY)
    db.run("CREATE TRIGGER t ON DELETE BEFORE COMMIT EXECUTE RETURN 1", user=owner)
    db.site.run(f"ALTER USER {owner} SET STATUS SUSPENDED")
    db.run("CREATE ()")
    with pytest.raises(ClientError, match="suspended"):
        db.run("MATCH (n) DELETE n")
    db.run("DROP TRIGGER t")


@pytest.mark.not_randomized
def test_a_trigger_cannot_use_a_right_that_is_revoked_just_before_it_runs(
    db: Tenant, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The triggers of a long write run beside the writer, so the users can change meanwhile."""
    owner = db.user(MAY)
    db.run(BEFORE, user=owner)
    guard = db.site.servers[0].machine.executor.binder.guard
    db.site.run(f"DENY WRITE ON GRAPH * TO {owner}_role")
    denying_users = guard.users
    db.site.run(f"REVOKE DENY WRITE ON GRAPH * FROM {owner}_role")
    db.run("CREATE ({id: 1})")
    run = TriggerRunner._run

    def deny_and_run(*arguments, **options):
        with monkeypatch.context() as patch:
            patch.setattr(guard, "_admitted", _Admitted(denying_users, None, {}))
            return run(*arguments, **options)

    monkeypatch.setattr(TriggerRunner, "_run", deny_and_run)
    with pytest.raises(ClientError, match=r"trigger `before`.*Writing to the graph .* denied"):
        db.run("CREATE ({id: 2})")
    assert db.run(AUDITED) == [1]


@pytest.mark.not_randomized
def test_runs_wait_while_their_owner_lacks_the_rights(db: Tenant) -> None:
    owner = db.user(MAY)
    db.run(AFTER, user=owner)
    db.site.run(f"REVOKE ROLE editor FROM {owner}")
    db.run("CREATE ({id: 1})")
    assert "1 run waiting, because its owner lacks" in str(db.site.status().problems)
    entries = db.site.servers[0].core.last_index
    db.site.skip(5 * limits.TRIGGER_RETRY_SECONDS)
    assert db.site.servers[0].core.last_index == entries
    db.site.run(f"GRANT ROLE editor TO {owner}")
    db.site.skip(2 * limits.TRIGGER_RETRY_SECONDS)
    assert db.run(AUDITED) == [1]


def test_an_owner_who_returns_gets_no_run_that_may_have_hidden_data(db: Tenant) -> None:
    owner = db.user(MAY)
    log = "UNWIND deletedVertices AS v CREATE (:Audit {of: v.id})"
    db.run("CREATE (:Secret {id: 1})", f"CREATE TRIGGER t AFTER COMMIT EXECUTE {log}", user=owner)
    db.site.run(f"ALTER USER {owner} SET STATUS SUSPENDED")
    db.site.run(f"{HIDDEN[0]} TO {owner}_role")
    db.run("MATCH (n) DELETE n")
    db.site.run(f"ALTER USER {owner} SET STATUS ACTIVE")
    db.site.skip(2 * limits.TRIGGER_RETRY_SECONDS)
    assert db.run(AUDITED) == []
    assert "hidden from that user" in db.run("SHOW TRIGGERS YIELD `last error`")[0]


def test_the_run_of_a_dropped_invoker_holds_up_no_other(
    db: Tenant, monkeypatch: pytest.MonkeyPatch
) -> None:
    user = db.user()
    with monkeypatch.context() as patch:
        hold_backlogs(patch)
        db.run(AFTER.replace("after", "after SECURITY INVOKER"))
        db.run("CREATE ({id: 1})", user=user)
        db.site.run(f"DROP USER {user}")
    db.run("CREATE ({id: 2})")
    assert (db.run(AUDITED), db.run("SHOW TRIGGERS YIELD failures")) == ([2], [1])


def test_runs_without_an_owner_leave_the_quota_to_the_writes(db: Tenant) -> None:
    owner, text = db.user(MAY), "x" * 100_000
    db.site.run(f"ALTER DATABASE {db.name} SET OPTION memoryLimit '1MB'")
    db.run("CREATE ()", "CREATE TRIGGER t AFTER COMMIT EXECUTE RETURN updatedObjects", user=owner)
    db.site.run(f"DROP USER {owner}")
    for number in range(12):
        db.run("MATCH (n) SET n.text = $text", text=f"{number}{text}")
    assert db.run("SHOW TRIGGERS YIELD backlog") == [1]
    assert f"in {db.name}, the trigger `t` has abandoned failed runs" in str(
        db.site.status().problems
    )
    db.run("DROP TRIGGER t")


def test_an_error_shows_a_restricted_user_only_what_the_author_has_chosen(db: Tenant) -> None:
    user = db.user(*HIDDEN)
    db.run("CREATE (:Secret {pin: 'hunter2'})")
    db.run(
        "CREATE TRIGGER t ON CREATE BEFORE COMMIT EXECUTE UNWIND createdVertices AS v "
        "CALL apoc.util.validate(v:Bad, 'No bad ones', []) MATCH (s:Secret) RETURN date(s.pin)"
    )
    with pytest.raises(ClientError, match="No bad ones"):
        db.run("CREATE (:Bad)", user=user)
    with pytest.raises(ClientError, match="SHOW TRIGGERS has the reason") as raised:
        db.run("CREATE ()", user=user)
    assert "hunter2" not in str(raised.value)
    assert "hunter2" in db.run("SHOW TRIGGERS YIELD `last error`")[0]


def test_a_message_of_the_user_is_not_mistaken_for_an_outcome(db: Tenant) -> None:
    text = "The order is closed. Nothing was changed. Ask the shop"
    check = f"CALL apoc.util.validate(i = 2, '{text}', [])"
    with pytest.raises(ClientError, match=text):
        db.run(f"UNWIND [1, 2] AS i CALL (i) {{ {check} CREATE () }} IN TRANSACTIONS OF 1 ROW")
    db.run(f"CREATE TRIGGER t ON CREATE BEFORE COMMIT EXECUTE WITH 2 AS i {check} RETURN i")
    with pytest.raises(ClientError, match=text):
        db.run("CREATE ()")


def test_an_invoker_gains_no_right_by_a_trigger(db: Tenant) -> None:
    user = db.user("DENY CREATE ON GRAPH * NODES Audit")
    db.run(BEFORE)
    db.run("CREATE ({id: 1})", user=user)
    db.run(BEFORE.replace("before", "own SECURITY INVOKER"))
    with pytest.raises(ClientError, match="`own` has failed"):
        db.run("CREATE ({id: 2})", user=user)
    assert db.run(AUDITED) == [1]


# --------------------------------------------------------------------- with other features


def test_the_examples_of_the_guide(db: Tenant) -> None:
    page = (Path(__file__).parents[5] / "docs/reference/triggers.md").read_text()
    blocks = "".join(re.findall(r"```cypher\n(.*?)```", page, re.DOTALL))
    statements = blocks.replace("'neo4j'", f"'{db.name}'").split(";")
    stamp, audit, show, drop, prices, install, _ = statements
    db.run(stamp, audit, install, "CREATE (:P {a: 1})", "MATCH (p:P) SET p.a = 2")
    assert len(db.run(show)) == 3
    found = "MATCH (p:P), (a:Audit) RETURN p.created IS NOT NULL, p.source, a.old, a.new"
    assert db.run(drop, found) == [[True, "web", 1, 2]]
    db.run(prices, "CREATE (:Product {price: 1}), (:Offer {price: 5})")
    db.run("MATCH (n:Product|Offer) SET n.price = 2, n.stock = 3")
    assert db.run("MATCH (c:PriceChange) RETURN c.old, c.new") == [[1, 2]]


@pytest.mark.parametrize("phase", ["BEFORE", "AFTER"])
def test_each_batch_of_a_statement_fires(db: Tenant, phase: str) -> None:
    counting = "CREATE (:Audit {of: size(createdVertices)})"
    db.run(f"CREATE TRIGGER t ON CREATE {phase} COMMIT EXECUTE {counting}")
    db.run("UNWIND range(1, 5) AS i CALL (i) { CREATE () } IN TRANSACTIONS OF 2 ROWS")
    assert db.run(AUDITED) == [1, 2, 2]


@pytest.mark.parametrize("phase", ["BEFORE", "AFTER"])
def test_a_trigger_reads_and_stores_nested_values(db: Tenant, phase: str) -> None:
    db.site.run(f"ALTER DATABASE {db.name} SET OPTION nestedProperties true")
    log = "UNWIND setVertexProperties AS c CREATE (:Audit {of: {old: c.old, new: c.new}})"
    db.run("CREATE (:P {a: {b: [[1]]}})", f"CREATE TRIGGER t {phase} COMMIT EXECUTE {log}")
    db.run("MATCH (p:P) SET p.a.b = 2")
    assert db.run(AUDITED) == [{"old": {"b": [[1]]}, "new": {"b": 2}}]


def test_a_firing_waits_while_its_database_is_full(db: Tenant) -> None:
    db.site.run(f"ALTER DATABASE {db.name} SET OPTION memoryLimit '1MB'")
    large = "CREATE (:Audit {of: 1, text: apoc.text.repeat('x', 2000000)})"
    db.run(f"CREATE TRIGGER t AFTER COMMIT EXECUTE {large}", "CREATE ()")
    ((backlog, error),) = db.run("SHOW TRIGGERS YIELD backlog, `last error`")
    assert backlog == 1 and "memoryLimit" in error
    db.site.run(f"ALTER DATABASE {db.name} SET OPTION memoryLimit '10MB'")
    db.site.skip(2 * limits.TRIGGER_RETRY_SECONDS)
    assert db.run(AUDITED) == [1]


def test_the_stream_of_changes_has_the_writes_of_triggers(db: Tenant) -> None:
    db.site.run(f"ALTER DATABASE {db.name} SET OPTION txLogEnrichment 'FULL'")
    db.run(BEFORE, AFTER, "CREATE (:P {id: 1})")
    changes = db.run(
        "CALL db.cdc.earliest() YIELD id AS start CALL db.cdc.query(start) YIELD txId, event "
        "WITH txId, collect(event.labels[0]) AS labels ORDER BY txId RETURN labels"
    )
    assert changes == [["P", "Audit"], ["Audit"]]


# --------------------------------------------------------------------- APOC and metrics


def test_apoc_manages_the_same_triggers_from_the_system_database(db: Tenant) -> None:
    def call(text: str, **parameters: Any) -> list[Any]:
        query = f"CALL apoc.trigger.{text} YIELD name, installed, paused RETURN *"
        return db.site.run(query, db=db.name, **parameters)

    statement = (
        "UNWIND $assignedNodeProperties.id AS change WITH change.node AS n, change "
        "WHERE n IN coalesce($assignedLabels.P, []) OR change.old IS NOT NULL "
        "CREATE (:Audit {of: change.new * $factor})"
    )
    install = "install($db, 't', $statement, {phase: 'afterAsync'}, {params: {factor: 10}})"
    for _ in range(2):
        assert call(install, statement=statement) == [[True, "t", False]]
    db.run("CREATE (:P {id: 1}), (:Q {id: 2})", "MATCH (q:Q) SET q.id = 3")
    assert call("stop($db, 't')") == call("show($db)") == [[True, "t", True]]
    db.run("CREATE (:P {id: 4})")
    assert call(f"start('{db.name}', 't')") == [[True, "t", False]]
    db.run("CREATE (:P {id: 5})")
    assert db.run("SHOW TRIGGERS YIELD phase") == ["AFTER COMMIT"]
    assert (call("drop($db, 't')"), call("drop($db, 't')")) == ([[False, "t", False]], [])
    assert db.run(AUDITED) == [10, 30, 50]


def test_the_older_procedures_of_apoc(db: Tenant) -> None:
    def call(text: str) -> list[Any]:
        return db.run(f"CALL apoc.trigger.{text} YIELD name, installed, paused RETURN *")

    statement = "UNWIND $createdNodes AS n CREATE (:Audit {of: n.id + $more})"
    added = call(f"add('t', '{statement}', {{phase: 'after'}}, {{params: {{more: 10}}}})")
    assert (added, call("pause('t')")) == ([[True, "t", False]], [[True, "t", True]])
    db.run("CREATE ({id: 1})")
    assert call("resume('t')") == [[True, "t", False]]
    db.run("CREATE ({id: 2})")
    assert call("remove('t')") == [[False, "t", False]]
    assert call("add('u', 'RETURN 1', {})") and call("removeAll()") == [[False, "u", False]]
    assert (db.run(AUDITED), db.run(NAMES)) == ([12], [])


@pytest.mark.parametrize("phase", ["before", "afterAsync"])
@pytest.mark.parametrize(
    "statement",
    [
        "CREATE (:Audit {of: coalesce($metaData.user, '-')})",
        "CALL tx.getMetaData() YIELD metadata CREATE (:Audit {of: coalesce(metadata.user, '-')})",
    ],
)
def test_a_trigger_has_the_metadata_of_its_transaction(
    db: Tenant, phase: str, statement: str
) -> None:
    db.run("CALL apoc.trigger.add('t', $text, {phase: $phase})", text=statement, phase=phase)
    with db.site.driver_of().session(database=db.name) as session:
        session.run(Query("CREATE ()", metadata={"user": "a"})).consume()
        with session.begin_transaction({"user": "b"}) as transaction:
            transaction.run("CREATE ()")
        with session.begin_transaction({"user": "overwritten"}) as transaction:
            transaction.run("CREATE ()")
            transaction.run("CALL tx.setMetaData({user: 'c'})")
    db.run("CREATE ()")
    assert db.run(AUDITED) == ["-", "a", "b", "c"]


def test_the_metrics_count_failures_and_backlogs(
    db: Tenant, monkeypatch: pytest.MonkeyPatch
) -> None:
    def metric(name: str) -> float:
        text = db.site.wait(Metrics(db.site.routers[1]).text())
        return next(float(line.split()[1]) for line in text.splitlines() if line.startswith(name))

    before = metric("rayft_trigger_failures_total")
    with monkeypatch.context() as patch:
        hold_backlogs(patch)
        db.run("CREATE TRIGGER t AFTER COMMIT EXECUTE RETURN 1 / 0", "CREATE ()", "CREATE ()")
        assert metric("rayft_trigger_backlog") == 2
    db.site.skip(0.1)
    assert (metric("rayft_trigger_backlog"), metric("rayft_trigger_failures_total")) == (
        0,
        before + 2,
    )


# --------------------------------------------------------------------- copies of a database


def test_triggers_fire_in_a_branch_and_not_again_at_its_merge(
    db: Tenant, monkeypatch: pytest.MonkeyPatch
) -> None:
    branch, merge = Tenant(db.site, f"{db.name}@b"), f"MERGE BRANCH b INTO {db.name}"
    with monkeypatch.context() as patch:
        hold_backlogs(patch)
        db.run(BEFORE, AFTER, "CREATE ({id: 1})")
        db.site.run(f"CREATE BRANCH b FROM {db.name}")
        assert branch.run("SHOW TRIGGERS YIELD backlog") == [0, 0]
        branch.run("CREATE ({id: 2})", "DROP TRIGGER before")
        with pytest.raises(TransientError, match="Triggers have yet to run"):
            db.site.run(merge)
    db.site.skip(0.1)
    with pytest.raises(ClientError, match="would discard them"):
        db.site.run(merge)
    branch.run(BEFORE)
    db.site.run(merge)
    assert db.run(AUDITED) == branch.run(AUDITED) == [1, 1, 2, 2]
    assert db.run(NAMES) == branch.run(NAMES) == ["after", "before"]


def test_a_reset_keeps_the_present_triggers_and_fires_none(db: Tenant) -> None:
    db.site.run(f"ALTER DATABASE {db.name} SET OPTION pastRetention '1 day'")
    db.site.run("CREATE ({id: 1})", db.name)
    bookmark = db.site.bookmark
    db.run(BEFORE, "MATCH (n) DELETE n", "CREATE ({id: 2})")
    db.site.run(f"RESET DATABASE {db.name} TO '{bookmark}'")
    assert db.run("CREATE ({id: 3})", AUDITED) == [3]


def test_a_reset_brings_back_no_run_of_another_trigger_of_the_same_name(db: Tenant) -> None:
    db.site.run(f"ALTER DATABASE {db.name} SET OPTION pastRetention '1 day'")
    db.run(AFTER, AFTER.replace("after", "other").replace("v.id", "-v.id"))
    db.site.run("CREATE ({id: 1})", db.name)
    bookmark = db.site.bookmark
    db.run("DROP TRIGGER other", AFTER.replace("after", "other"))
    db.site.run(f"RESET DATABASE {db.name} TO '{bookmark}'")
    db.site.skip(0.1)
    assert db.run(AUDITED) == [1]


def test_a_read_only_database_keeps_its_backlog(
    db: Tenant, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        hold_backlogs(patch)
        db.run(AFTER, "CREATE ({id: 1})")
        db.site.run(f"ALTER DATABASE {db.name} SET ACCESS READ ONLY")
    db.site.skip(2 * limits.TRIGGER_RETRY_SECONDS)
    assert db.run("SHOW TRIGGERS YIELD backlog, failures") == [[1, 0]]
    assert "because the database is read-only" in str(db.site.status().problems)
    db.site.run(f"ALTER DATABASE {db.name} SET ACCESS READ WRITE")
    db.site.skip(0.1)
    assert db.run(AUDITED) == [1]


def test_a_standby_runs_no_trigger_until_it_takes_over(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(standby_cluster, "POLL_SECONDS", 0.0)
    with Site(1) as first, Site(1) as second:  # each has its own administrator of the same name
        source, target = first.driver_of(), second.driver_of()

        def catch_up() -> list[int]:
            rounds = StandbyCluster(first.handle_of(), "there", second.handle_of()).run(
                replace=False, report=[].append
            )
            next(one for one in rounds if not one.transactions)
            return [row[0] for row in target.execute_query(AUDITED).records]

        second.leader()
        source.execute_query(BEFORE)
        catch_up()
        source.execute_query(AFTER)
        source.execute_query("CREATE ({id: 1})")
        source.execute_query("RETURN 1")
        assert catch_up() == [1, 1]
        first.cluster.servers[1].machine._backlogs.run_pending = lambda: None
        source.execute_query("CREATE ({id: 2})")
        assert catch_up() == catch_up() == [1, 1, 2]
        Standby(first.handle_of(), "there", second.handle_of()).take_over()
        target.execute_query("CREATE ({id: 3})")
        second.do(second.cluster.settle)
        assert [row[0] for row in target.execute_query(AUDITED).records] == [1, 1, 2, 2, 3, 3]


def test_a_standby_gets_the_records_of_sources(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(standby_cluster, "POLL_SECONDS", 0.0)
    with Site(1) as first, Site(1) as second:
        second.leader()
        for names in (["copied"], ["copied", "followed"]):
            record = ["crm", names[-1], [[], [], "{}"]]
            first.driver_of().execute_query("CALL rayft.import.remember([$r])", r=record)
            standby = StandbyCluster(first.handle_of(), "there", second.handle_of())
            rounds = standby.run(replace=False, report=[].append)
            next(one for one in rounds if not one.transactions)
            listed = second.driver_of().execute_query("SHOW SOURCES").records
            assert [row["table"] for row in listed] == names


def worked_off(opened: rayft.Database) -> list[int]:
    """The audit records, as soon as there is no backlog. Each question takes a round trip."""
    while any(row["backlog"] for row in opened.run("SHOW TRIGGERS")):
        pass
    return [row["a.of"] for row in opened.run(AUDITED)]


def test_a_backup_and_a_directory_keep_triggers_and_backlogs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        hold_backlogs(patch)
        with rayft.open(tmp_path / "data") as opened:
            for query in (BEFORE, AFTER, "CREATE ({id: 1})"):
                opened.run(query)
            opened.backup(tmp_path / "backup")
    with rayft.open(tmp_path / "data") as opened, rayft.open() as other:
        other.restore(tmp_path / "backup")
        other.run("CREATE ({id: 2})")
        assert (worked_off(opened), worked_off(other)) == ([1, 1], [1, 1, 2, 2])


def test_an_import_fires_triggers_and_a_dump_brings_its_own_last(tmp_path: Path) -> None:
    (tmp_path / "P.csv").write_text("id\n1\n2\n")
    (tmp_path / "memgraph.cypherl").write_text(
        "CREATE INDEX ON :__mg_vertex__(__mg_id__);\n"
        "CREATE (:__mg_vertex__:P {__mg_id__: 0, id: 7});\n"
        "DROP INDEX ON :__mg_vertex__(__mg_id__);\n"
        "MATCH (u) REMOVE u:__mg_vertex__, u.__mg_id__;\n"
        f"{BEFORE};\n{AFTER.replace('after', 'after SECURITY INVOKER')};\n"
    )
    with rayft.open() as opened, rayft.open() as other:
        opened.import_files(tmp_path / "memgraph.cypherl")
        opened.import_files(tmp_path / "P.csv")
        assert worked_off(opened) == [1, 1, 2, 2]
        opened.run("CALL apoc.trigger.install(null, 'x', 'RETURN $a', {}, {params: {a: [1]}})")
        opened.run("CALL apoc.trigger.stop(null, 'x')")
        dump = tmp_path / "dump.cypher"
        dump.write_text("\n".join(row["QUERY"] for row in opened.run("DUMP DATABASE")))
        other.import_files(dump)
        assert worked_off(other) == [1, 1, 2, 2]
        assert list(other.run("SHOW TRIGGERS")) == list(opened.run("SHOW TRIGGERS"))


def test_no_note_of_an_import_fires_a_trigger(tmp_path: Path) -> None:
    (tmp_path / "P.csv").write_text("id,name\n1,a\n2,a\n")
    (tmp_path / "script.cypher").write_text("CREATE (:Q);\n")
    with rayft.open() as opened:
        opened.run("CREATE CONSTRAINT FOR (p:P) REQUIRE p.name IS UNIQUE")
        opened.run(
            "CREATE TRIGGER t BEFORE COMMIT EXECUTE UNWIND createdVertices + deletedVertices AS v "
            "CREATE (:Audit {of: labels(v)[0]})"
        )
        opened.import_files(tmp_path / "script.cypher")
        with pytest.warns(UserWarning, match="1 row was left out"):
            opened.import_files(tmp_path / "P.csv", bad_tolerance=1)
        assert worked_off(opened) == ["P", "Q"]
