"""The option dialect on its ways through a whole database, and the functions about the user."""

from types import SimpleNamespace

import pytest
from little_cluster import GATEWAY
from reader_cluster import rows_of

import rayft
from rayft.actors.database.rpc.requests import ANY_STALENESS
from rayft.actors.launch.options import parse
from rayft.backup.standby import cluster as standby_cluster
from rayft.backup.standby.cluster import StandbyCluster
from tests.servers.life.site import PASSWORD, Site
from tests.support.make_request import Autocommit, make_request

pytestmark = pytest.mark.extended(needs="whole servers")

TIE = "RETURN round(-1.5)"
MEANINGS = {-1.0: "neo4j", -2.0: "memgraph"}


def dialect(db, name="neo4j"):
    return MEANINGS[db.use(name).query(TIE).single()[0]]


def options(db, name):
    return db.query("SHOW DATABASE $name YIELD options", name=name).single()[0]


def test_the_option_belongs_to_one_database_and_changes_cached_statements():
    with rayft.open() as db:
        db.query("CREATE DATABASE moved OPTIONS {dialect: 'Memgraph'}")
        assert {(dialect(db), dialect(db, "moved")) for _ in range(40)} == {("neo4j", "memgraph")}
        assert options(db, "moved") == {"dialect": "memgraph", "nestedProperties": True}
        assert options(db, "neo4j") == {}
        db.use("moved").query("CREATE ({a: {b: 1}})")
        db.query("ALTER DATABASE moved REMOVE OPTION dialect")
        db.query("ALTER DATABASE neo4j SET OPTION dialect 'memgraph'")
        assert (dialect(db), dialect(db, "moved")) == ("memgraph", "neo4j")
        with pytest.raises(rayft.QueryError, match="'neo4j' or 'memgraph', not 'kuzu'"):
            db.query("ALTER DATABASE moved SET OPTION dialect 'kuzu'")


def test_the_flag_is_the_default_and_the_option_outlasts_a_restart(tmp_path):
    assert parse(["--dialect", "memgraph"]).queries.dialect == "memgraph"
    with pytest.raises(rayft.ConfigurationError, match="'neo4j' or 'memgraph'"):
        rayft.open(dialect="kuzu")
    with rayft.open(tmp_path, dialect="memgraph") as db:
        db.query("CREATE DATABASE kept OPTIONS {dialect: 'memgraph'}")
        db.query("CREATE DATABASE other OPTIONS {dialect: 'neo4j'}")
        assert (dialect(db), dialect(db, "other")) == ("memgraph", "neo4j")
        assert (options(db, "neo4j")["dialect"], options(db, "other")) == ("memgraph", {})
    with rayft.open(tmp_path, read_only=True) as db:
        assert (dialect(db), dialect(db, "other")) == ("memgraph", "neo4j")
    rayft.open(tmp_path, dialect="neo4j").close()
    with rayft.open(tmp_path) as db:
        assert (dialect(db), dialect(db, "kept")) == ("neo4j", "memgraph")


@pytest.mark.parametrize("by_flag", [False, True])
def test_triggers_branches_the_past_and_backups_have_it(tmp_path, by_flag):
    with rayft.open(dialect="memgraph" if by_flag else None) as db:
        if not by_flag:
            db.query("ALTER DATABASE neo4j SET OPTION dialect 'memgraph'")
        db.query("ALTER DATABASE neo4j SET OPTION pastRetention 600")
        db.query(
            "CREATE TRIGGER t ON () CREATE BEFORE COMMIT EXECUTE "
            "UNWIND createdVertices AS v SET v.tie = round(-1.5)"
        )
        db.query("CREATE ()")
        assert db.query("MATCH (n) RETURN n.tie").single()[0] == -2
        assert db.as_of(db.bookmark).query(TIE).single()[0] == -2
        db.query("CREATE BRANCH work FROM neo4j")
        assert dialect(db, "neo4j@work") == "memgraph"
        db.backup(tmp_path / "all.backup", branches=True)
    with rayft.open() as other:
        other.restore(tmp_path / "all.backup", branches=True)
        assert dialect(other) == dialect(other, "neo4j@work") == "memgraph"


def test_a_standby_takes_it_from_its_source(monkeypatch):
    monkeypatch.setattr(standby_cluster, "POLL_SECONDS", 0.0)
    monkeypatch.setattr(standby_cluster, "DIRECTORY_SECONDS", 0.0)
    with Site(1) as first, Site(1) as second:
        source, target = first.driver_of(), second.driver_of()
        second.leader()
        for chosen in ("memgraph", "neo4j"):
            source.execute_query("ALTER DATABASE neo4j SET OPTION dialect $it", it=chosen)
            rounds = StandbyCluster(first.handle_of(), "there", second.handle_of()).run(
                replace=False, report=[].append
            )
            next(one for one in rounds if not one.transactions)
            next(rounds)  # it reads the directory again
            assert MEANINGS[target.execute_query(TIE, routing_="r").records[0][0]] == chosen


def test_username_and_roles():
    who = "RETURN username(), roles(), roles('memgraph')"
    with rayft.open() as db:
        assert tuple(db.query(who).single()) == (None, [], [])
    with Site(1) as site:
        site.run(f"CREATE USER bo SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED")
        site.run("GRANT ROLE reader, editor TO bo")
        ada, bo = site.driver_of(), site.driver_of("bo")
        ada.execute_query(
            "CREATE TRIGGER t ON () CREATE BEFORE COMMIT EXECUTE "
            "UNWIND createdVertices AS v SET v.by = username()"
        )
        both = ["editor", "reader"]
        assert list(bo.execute_query(who).records[0]) == ["bo", both, both]
        assert list(ada.execute_query(who).records[0]) == ["ada", ["admin"], ["admin"]]
        assert ada.execute_query(who, impersonated_user_="bo").records[0][0] == "bo"
        bo.execute_query("CREATE ()")
        assert bo.execute_query("MATCH (n) RETURN n.by").records[0][0] == "bo"


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ("DENY READ {v} ON GRAPH neo4j TO clerk", [None, "A"]),
        ("DENY EXECUTE FUNCTION apoc.text.capitalize ON DBMS TO clerk", "which is denied"),
        ("ALTER DATABASE neo4j SET OPTION dialect 'memgraph'", [-2.0, "A"]),
    ],
)
def test_a_read_has_the_context_of_the_state_that_it_has_waited_for(change, expected):
    with Site(3) as site:
        site.run("CREATE ({v: -1.5})", "neo4j")
        site.run(f"CREATE USER bo SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED")
        site.run("CREATE ROLE clerk")
        site.run("GRANT ROLE reader, clerk TO bo")
        site.settle()
        follower, replies = next(one for one in site.servers[1:] if not one.leads), []
        site.routers[GATEWAY] = SimpleNamespace(
            on_replies=replies.extend, on_announcement=lambda *_: None
        )
        site.cut(follower.id)
        site.run(change)
        read = make_request(
            Autocommit,
            "MATCH (n) RETURN round(n.v), apoc.text.capitalize('a')",
            impersonated="bo",
            read_only=True,
            staleness_ms_max=ANY_STALENESS,
            bookmark=max(one.core.commit_index for one in site.servers),
        )
        site.do(lambda: follower.assembly.dispatcher.submit(GATEWAY, [read]))
        site.mend(follower.id)
        site.until(lambda: replies, "the answer")
        (reply,) = replies
        assert expected in (reply.body.decode() if isinstance(expected, str) else rows_of(reply))
