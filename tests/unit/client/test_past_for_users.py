"""The past as users meet it: the official driver, the manual, the handle and the commands."""

import pickle
from collections.abc import Iterator
from contextlib import ExitStack
from datetime import date, datetime, timedelta
from pathlib import Path

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import ClientError

import rayft
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.backup.log_points import Until
from rayft.cli.backup_commands import backup, restore
from rayft.cli.shell.command import shell
from rayft.cli.transfer.export_command import export
from rayft.cli.transfer.import_command import import_files
from tests.unit.actors.database.gateway.commands.test_roles_over_bolt import FORBIDDEN, Site
from tests.unit.client.both_kinds import KINDS, Servers, new_handle, started

pytestmark = pytest.mark.extended(needs="whole servers")

NAMES = "MATCH (n) RETURN n.name ORDER BY n.name"


@pytest.fixture(scope="module", params=KINDS)
def cluster(request: pytest.FixtureRequest) -> Iterator[Servers]:
    with started(request.param) as running:
        yield running


@pytest.fixture
def db(cluster: Servers) -> Iterator[rayft.Database]:
    with new_handle(cluster) as handle:
        handle.query("CREATE OR REPLACE DATABASE neo4j OPTIONS {pastRetention: '36 h'}")
        handle.query("CREATE (:Item {name: 'old'})")
        yield handle


def overwrite(db: rayft.Database) -> tuple[str, datetime]:
    """Change the only node, and return the bookmark and a moment of the state before that."""
    db.query("MATCH (i:Item) SET i.name = 'new'")
    newest = db.query("CALL rayft.past.states()").all()[0]
    return newest["previous"], newest["time"].to_native() - timedelta(microseconds=1)


def names(db: rayft.Database) -> list[str]:
    return [row[0] for row in db.query(NAMES)]


def test_a_past_is_shown_reset_to_and_erased(db: rayft.Database) -> None:
    ((name, retention, oldest, _, _),) = db.query("SHOW PAST OF neo4j")
    assert name == "neo4j" and retention.days * 86_400 + retention.seconds == 36 * 3_600
    before, _ = overwrite(db)
    db.query("RESET DATABASE neo4j TO $before", before=before)
    assert (names(db), names(db.use(f"neo4j@{oldest.iso_format()}"))) == (["old"], [])
    db.query("ERASE PAST OF neo4j")
    with pytest.raises(rayft.QueryError, match="erased"):
        names(db.use(f"neo4j@{before}"))


def test_a_driver_reads_the_past_on_each_server(cluster: Servers, db: rayft.Database) -> None:
    bookmark, moment = overwrite(db)
    for server, position in zip((1, 2, 3), (bookmark, moment.isoformat(), bookmark), strict=True):
        name = f"memgraph@{position}"
        with cluster.driver(server) as driver, driver.session(database=name) as session:
            assert session.execute_read(lambda tx: tx.run(NAMES).value()) == ["old"]
            assert session.execute_write(lambda tx: tx.run(NAMES).value()) == ["old"]
            assert session.run(NAMES).consume().database == f"neo4j@{position.lower()}"
            with pytest.raises(ClientError, match="past state"):
                session.execute_write(lambda tx: tx.run("CREATE ()").consume())
    with cluster.driver() as driver, driver.session() as session:
        assert session.run(f"USE `neo4j@{bookmark}` {NAMES}").value() == ["old"]
        with pytest.raises(ClientError, match="both"), session.begin_transaction() as transaction:
            transaction.run(NAMES).consume()
            transaction.run(f"USE `neo4j@{bookmark}` {NAMES}").consume()
        session.run("RESET DATABASE neo4j TO $at", at=neo4j.time.DateTime.from_native(moment))
        assert session.run(NAMES).value() == ["old"]


def test_the_handle_reads_and_branches_the_past(db: rayft.Database) -> None:
    index = db.bookmark
    _, moment = overwrite(db)
    assert names(db.as_of(index)) == names(db.as_of(index).as_of(moment)) == ["old"]
    with db.as_of(moment).branch() as then:
        assert (names(then), names(db)) == (["old"], ["new"])
    with pytest.raises(ValueError, match="no time zone"):
        db.as_of(moment.replace(tzinfo=None))
    (shown,) = db.query("SHOW DATABASE neo4j YIELD options RETURN DISTINCT options")
    assert shown[0] == {"pastRetention": 36 * 3_600}


@pytest.mark.sampled(1)
def test_every_place_takes_every_form_of_a_state(db):
    number = db.bookmark
    text, moment = overwrite(db)
    diff = "YIELD before, after RETURN before.properties.name + after.properties.name"
    after = db.bookmark
    db.query("CREATE (:Item {name: 'later'})")
    for state in (number, str(number), text, moment, moment.isoformat()):
        name = f"neo4j@{state.isoformat() if state is moment else state}"
        assert names(db.use(name)) == names(db.as_of(state)) == ["old"]
        assert db.query(f"USE `{name}` {NAMES}").single()[0] == "old"
        db.query("CREATE OR REPLACE BRANCH then FROM neo4j AS OF $state", state=state)
        assert names(db.use("neo4j@then")) == ["old"]
        both = db.query(f"CALL rayft.past.diff($a, $b) {diff}", a=state, b=after)
        second = db.as_of(state).query(f"CALL rayft.past.diff($b) {diff}", b=after)
        assert both.single()[0] == second.single()[0] == "oldnew"
        assert len(db.query("CALL rayft.past.diff($a)", a=state).all()) == 2
        db.query("REVERT DATABASE neo4j BETWEEN $a AND $b", a=state, b=after)
        assert names(db) == ["later", "old"]
        db.query("RESET DATABASE neo4j TO $state", state=state)
        assert names(db) == ["old"]
        db.query("RESET DATABASE neo4j TO $after", after=after)
        db.query("CREATE (:Item {name: 'later'})")
    with db.use(f"neo4j@{number}").branch() as copy:
        assert names(copy) == ["old"]
    for state in (after, f"rayft:v1:{after}"):
        db.bookmark = state
        db.seen(state)
        assert db.bookmark == after and db.outcome("none", since=state)[1] == "not committed"
    db.query(f"RESET DATABASE neo4j TO {after}")
    db.query(f"CREATE BRANCH `{number}` FROM neo4j AS OF {after}")
    assert names(db.use(f"neo4j@{number}")) == ["new"]  # the branch has the name
    db.query(f"DROP BRANCH `{number}`")
    db.query("DROP BRANCH then")
    with pytest.raises(rayft.QueryError, match="null is neither"):
        db.query("CALL rayft.past.diff($a, null)", a=number)


def test_a_restore_takes_the_number_of_a_bookmark_and_still_a_compact_date():
    assert Until.parse("815") == Until.parse("rayft:v1:815") == Until(None, {0: 815})
    assert Until.parse("20261226").moment.date() == date(2026, 12, 26)


def test_a_driver_finds_its_load_reviews_it_and_reverts_it(cluster, db):
    with cluster.driver() as driver, driver.session() as session:
        for name in ("bad", "worse"):
            load = neo4j.Query("CREATE (:Item {name: $name})", metadata={"load": 7})
            session.run(load, name=name).consume()
        session.run("MATCH (i {name: 'worse'}) SET i.seen = true CREATE ({name: 'z'})").consume()
        span = session.run(
            "CALL rayft.past.states() YIELD bookmark, previous, metadata WHERE metadata.load = 7 "
            "RETURN last(collect(previous)) AS before, head(collect(bookmark)) AS after"
        ).data()[0]
        revert = "REVERT DATABASE neo4j BETWEEN $before AND $after"
        with pytest.raises(ClientError, match=r"(?s)1 conflict.*name: 'worse'"):
            session.run(revert, span).consume()
        listing = "SHOW REVERT CONFLICTS neo4j BETWEEN $before AND $after YIELD kind, present"
        assert session.run(listing, span).values() == [
            ["usedLater", {"name": "worse", "seen": True}]
        ]
        with db.branch("undo") as undo:
            session.run(f"{revert} IN BRANCH undo ON CONFLICT KEEP PAST", span).consume()
            assert (names(undo), len(names(db))) == (["old", "z"], 4)
        session.run("MATCH (i) REMOVE i.seen").consume()
        state = "CALL rayft.past.diff($before, $after) YIELD state RETURN DISTINCT state"
        span["state"] = session.run(state, span).single()[0]
        with pytest.raises(ClientError, match="takes no ON CONFLICT"):
            session.run(f"{revert} AT STATE $state ON CONFLICT KEEP PAST", span).consume()
        session.run(neo4j.Query(f"{revert} AT STATE $state", {"why": "typo"}), span).consume()
        assert session.run(NAMES).value() == ["old", "z"]
        newest = session.run("CALL rayft.past.states()").data()[0]
        assert (newest["operation"], newest["metadata"]["why"]) == ("revert", "typo")


NEWEST = "CALL rayft.past.states() YIELD operation, metadata RETURN operation, metadata LIMIT 1"


@pytest.mark.sampled(1)
def test_a_handle_sends_its_metadata_with_every_kind_of_write(db):
    day = {"day": date(2027, 1, 5)}
    loader = db.with_metadata({"load": 1}).with_metadata(day)
    own = {"load": 1} | day
    for write, operation in [
        (lambda: loader.query("CREATE ({name: $metadata})", metadata="a parameter"), None),
        (lambda: loader.execute_write(lambda tx: tx.query("CREATE ()").consume()), None),
        (lambda: loader.query("UNWIND [1, 2] AS i CALL () { CREATE () } IN TRANSACTIONS"), None),
        (lambda: pickle.loads(pickle.dumps(loader)).query("CREATE ()"), None),
        (lambda: loader.write([{"i": 1}], "CREATE ({i: row.i})"), "import"),
        (lambda: loader.import_nodes([{"id": 1}], "Row", key="id"), "import"),
        (lambda: loader.refresh_nodes([{"id": 1}, {"id": 2}], "Row", key="id"), "refresh"),
    ]:
        write()
        found, metadata = db.query(NEWEST).single()
        assert found == operation
        assert {key: metadata[key] for key in metadata if not key.startswith("rayft.")} == own
    with db.transaction(metadata={"by": "hand"}) as transaction:
        transaction.query("CREATE ()")
    assert db.query(NEWEST).single().values() == [None, {"by": "hand"}]
    db.query("CREATE ()")
    assert db.query(NEWEST).single().values() == [None, {}]
    for wrong in ({"rayft.operation": "merge"}, {"text": "x" * 4_000}, {1: 2}, {"a": object()}):
        with pytest.raises((TypeError, ValueError)):
            db.with_metadata(wrong)


@pytest.mark.sampled(1)
def test_only_a_refresh_with_changes_names_its_revert(cluster, db, tmp_path, capsys):
    refresh = [str(tmp_path / "people.csv"), "-a", cluster.address(), "--refresh"]
    for name, has_changes in (("Ada", True), ("Ada", False), ("Bo", True)):
        (tmp_path / "people.csv").write_text(f"id,name\n1,{name}\n")
        assert import_files([*refresh, "--id", "id"]) == 0
        assert ("takes this refresh back" in capsys.readouterr().err) == has_changes


@pytest.mark.sampled(1)
def test_an_import_names_itself_and_counts_as_one_client(cluster, db, tmp_path, capsys):
    (tmp_path / "people.csv").write_text("id,name\n1,Ada\n")
    assert import_files([str(tmp_path / "people.csv"), "-a", cluster.address()]) == 0
    span = capsys.readouterr().err.partition("takes this import back: ")[2]
    rows = db.import_nodes([{"id": 1}, {"id": 2}], "Row", key="id")
    assert db.query(NEWEST).single()[0] == "import"
    with pytest.raises(rayft.QueryError, match="of one client"):
        db.query(f"REVERT DATABASE neo4j {span.partition(' AND ')[0]} AND $b", b=rows.after)
    db.query(f"REVERT DATABASE neo4j {span}")
    db.query("REVERT DATABASE neo4j BETWEEN $a AND $b", a=rows.before, b=rows.after)
    assert names(db) == ["old"] and not db.query("SHOW CONSTRAINTS").all()
    with cluster.driver() as driver, driver.session() as session:
        session.run(neo4j.Query("CREATE ()", {"rayft.operation": "merge"})).consume()
    assert db.query(NEWEST).single().values() == [None, {}]


def test_a_new_leader_knows_the_authors_and_reverts_a_load_that_spans_the_failover():
    with BoltCluster(3) as cluster:
        leader = cluster.leader()
        with rayft.connect(cluster.address(leader % 3 + 1)) as db:
            db.query("ALTER DATABASE neo4j SET OPTION pastRetention '1 day'")
            db.query("CREATE ({name: 'old'})")
            before = db.bookmark
            for batch in range(7):
                if batch == 4:
                    cluster.kill(leader)
                db.with_metadata({"load": 1}).query("MATCH (n {name: 'old'}) CREATE (n)-[:R]->()")
            after = db.bookmark
            db.query("CREATE ({name: 'good'})")
            commits = "CALL rayft.past.states() YIELD metadata, commits WHERE metadata.load = 1"
            assert db.query(f"{commits} RETURN sum(commits)").single()[0] == 7
            db.query("REVERT DATABASE neo4j BETWEEN $a AND $b", a=before, b=after)
            assert names(db) == ["good", "old"]


def test_authors_and_reverts_are_for_those_who_may_see_them():
    settings = AuthenticationSettings(True, ("ada", passwords.hash_password("secret")))
    users = "CALL rayft.past.states() YIELD user RETURN user LIMIT 2"
    newest = "CALL rayft.past.states() YIELD previous, bookmark RETURN previous, bookmark LIMIT 1"
    with ExitStack() as stack:
        site = Site(stack.enter_context(BoltCluster(3, settings)), stack, [])
        site.ask("ada", "ALTER DATABASE shop SET OPTION pastRetention '1 day'")
        reverts = []
        for user, label in (("ada", "Secret"), ("sam", "Staff")):
            site.ask(user, f"CREATE (:{label} {{name: '{label}'}})", "shop")
            ((before, after),) = site.ask(user, newest, "shop")
            reverts.append(f"REVERT DATABASE shop BETWEEN '{before}' AND '{after}'")
        assert site.ask("ada", users, "shop") == [["sam"], ["ada"]]
        assert site.ask("sam", users) == [["sam"], [None]]
        site.ask("ada", "GRANT SHOW TRANSACTION (ada) ON DATABASE shop TO sam")
        assert site.ask("sam", users) == [["sam"], ["ada"]]
        site.ask("ada", "DENY TRAVERSE ON GRAPH shop NODES Secret TO sam")
        assert site.ask("sam", users) == [["sam"], [None]]
        diff = f"CALL rayft.past.diff('{before}')"
        assert {site.code("sam", one) for one in (*reverts, diff)} == {FORBIDDEN}
        site.ask("ada", "GRANT READ PAST ON DATABASE shop TO sam")
        both = f"{reverts[0].partition(' AND ')[0]} AND '{after}'"
        with pytest.raises(ClientError, match=r'(?s)by "sam".*authors are hidden') as refusal:
            site.ask("sam", both)
        assert "ada" not in refusal.value.message
        assert site.code("sam", reverts[0]) == site.code("bea", reverts[1]) == FORBIDDEN
        site.ask("ada", "DENY DELETE ON GRAPH shop NODES Staff TO sam")
        assert site.code("sam", reverts[1]) == FORBIDDEN
        site.ask("ada", "REVOKE DENY DELETE ON GRAPH shop NODES Staff FROM sam")
        assert site.code("sam", reverts[1]) == ""
        assert site.ask("ada", NAMES, "shop") == [["Secret"], [None]]


def test_the_shell_export_and_backup_take_a_past_state(
    cluster: Servers, db: rayft.Database, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    name, address = f"neo4j@{overwrite(db)[1].isoformat()}", ["-a", cluster.address()]
    assert shell([*address, "-c", f":use {name}\n{NAMES};"]) == 0
    assert '"old"' in capsys.readouterr().out
    assert export([str(script := tmp_path / "graph.cypher"), *address, "-d", name]) == 0
    assert "old" in script.read_text()
    assert backup([file := str(tmp_path / "then.backup"), *address, "--database", name]) == 0
    before = db.bookmark
    assert restore([file, *address, "--replace"]) == 0
    assert names(db) == ["old"]
    assert db.query("CALL rayft.past.states() YIELD operation").single()[0] == "restore"
    with pytest.raises(rayft.QueryError, match="restored"):
        names(db.as_of(before))


def test_the_privileges_of_today_hold_in_the_past() -> None:
    settings = AuthenticationSettings(True, ("ada", passwords.hash_password("secret")))
    with ExitStack() as stack:
        site = Site(stack.enter_context(BoltCluster(3, settings)), stack, [])
        site.ask("ada", "ALTER DATABASE shop SET OPTION pastRetention '1 day'")
        site.ask("sam", "CREATE (:Staff {name: 'sue', pay: 1})")
        site.ask("sam", "MATCH (n) DELETE n")
        ((before,),) = site.ask("sam", "CALL rayft.past.states() YIELD previous RETURN * LIMIT 1")
        site.ask("ada", f"CREATE BRANCH old FROM shop AS OF '{before}'")
        site.ask("ada", "GRANT BRANCH ON DATABASE shop TO sam")

        def refusals():
            reads = [site.code("sam", NAMES, name) for name in (f"shop@{before}", "shop@old")]
            branching = f"CREATE OR REPLACE BRANCH mine FROM shop AS OF '{before}'"
            return {*reads, site.code("sam", branching)}

        assert refusals() == {""}
        site.ask("ada", "DENY READ PAST ON DATABASE shop TO sam")
        assert refusals() == {FORBIDDEN}
        site.ask("ada", "REVOKE READ PAST ON DATABASE shop FROM sam")
        site.ask("ada", "DENY READ {pay} ON HOME GRAPH NODES Staff TO sam")
        site.ask("ada", "DENY TRAVERSE ON GRAPH shop NODES Secret TO sam")
        assert refusals() == {FORBIDDEN}
        site.ask("ada", "GRANT READ PAST ON DATABASE shop TO sam")
        assert refusals() == {""}
        for query in (
            "MATCH (n) RETURN properties(n)",
            "CALL rayft.past.diff() YIELD before RETURN before.properties",
        ):
            assert site.ask("sam", query, f"shop@{before}") == [[{"name": "sue"}]]
        counts = (
            "CALL rayft.past.states() YIELD nodes, nodeChange RETURN DISTINCT nodes, nodeChange"
        )
        assert site.ask("sam", counts) == [[None, None]]
        assert site.code("bea", NAMES, f"shop@{before}") == FORBIDDEN
        assert [len(site.ask(user, "SHOW PAST")) for user in ("sam", "bea")] == [1, 0]
        for statement in (f"RESET DATABASE shop TO '{before}'", "ERASE PAST OF shop"):
            assert site.code("sam", statement) == FORBIDDEN
        site.ask("ada", "GRANT DATABASE MANAGEMENT ON DBMS TO sam")
        site.ask("ada", "REVOKE READ PAST ON DATABASE shop FROM sam")
        with pytest.raises(ClientError, match="READ PAST"):
            site.ask("sam", f"RESET DATABASE shop TO '{before}'")
        site.ask("ada", "GRANT READ PAST ON DATABASE shop TO sam")
        assert site.code("sam", f"RESET DATABASE shop TO '{before}'") == ""
