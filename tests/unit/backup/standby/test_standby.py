"""A cluster that follows another one, on real servers and gateways in one process."""

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any

import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.backup.standby import cluster as standby_cluster
from rayft.backup.standby import database as standby_module
from rayft.backup.standby.cluster import StandbyCluster
from rayft.backup.standby.database import NotFollowing, Standby
from rayft.backup.standby.take_over import take_over
from rayft.bolt import status as codes
from rayft.client.errors import NotReachable, QueryError
from rayft.graph.library.procedures.cdc_procedures import INVALID
from tests.support.fake_handles import disturbed

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(standby_module, "RETRY_SECONDS", 0.01)
    monkeypatch.setattr(standby_cluster, "POLL_SECONDS", 0.01)


def catch_up(standby: StandbyCluster, *, replace: bool = False) -> list[str]:
    """Run as the command does, until nothing is missing; what was reported."""
    said: list[str] = []
    next(one for one in standby.run(replace=replace, report=said.append) if not one.transactions)
    return said


def test_a_second_cluster_follows() -> None:
    query = (
        "MATCH (a) OPTIONAL MATCH (a)-[r]->(b) RETURN elementId(a), a.x, r.y, b.x ORDER BY id(a)"
    )
    with (
        BoltCluster() as cluster,
        BoltCluster() as other,
        cluster.handle(scheme="neo4j") as source,
        other.handle(scheme="neo4j") as target,
    ):
        other.leader()
        source.query("CREATE (:F {x: 1})")
        with pytest.raises(NotFollowing, match="the same cluster"):
            catch_up(StandbyCluster(source, "neo4j://there", source), replace=True)
        assert "copied" in catch_up(StandbyCluster(source, "neo4j://there", target))[-1]
        source.query("MATCH (f:F) CREATE (f)-[:R {y: [1.5]}]->(:F {x: 2})")
        source.query("CREATE INDEX FOR (f:F) ON (f.x)")
        catch_up(StandbyCluster(source, "neo4j://there", target))
        again = Standby(source, "neo4j://there", target)  # nothing was remembered here
        assert catch_up(StandbyCluster(source, "neo4j://there", target)) == ["going on"]
        cluster.kill(cluster.leader())
        source.query("MATCH (f:F {x: 2}) SET f.x = 3")
        catch_up(StandbyCluster(source, "neo4j://there", target))
        rows = target.query(query).all()
        assert rows and rows == source.query(query).all()
        with pytest.raises(QueryError, match="follows the one at neo4j://there"):
            target.query("CREATE ()")
        assert again.take_over() == "neo4j://there"
        target.query("CREATE ()")
        with pytest.raises(NotFollowing, match="does not follow"):
            again.take_over()


def faulty(db: rayft.Database, before: Callable[[str, bool], None]) -> rayft.Database:
    """A handle that calls ``before(query, whether a follower may answer)``, which may raise."""

    def check(database: str | None, query: str, options: Any) -> None:
        if options.read and query not in ("BACKUP DATABASE", "SHOW VERSION"):
            assert options.timeout, "a frozen follower would hold this up"
        before(query, bool(options.read) and query != "SHOW VERSION")

    return disturbed(db, check)


def refusal(code: str) -> QueryError:
    return QueryError(code, code)


@pytest.fixture(scope="module")
def handles() -> Iterator[tuple[rayft.Database, rayft.Database]]:
    with (
        BoltCluster(1) as first,
        BoltCluster(1) as second,
        first.handle(scheme="neo4j") as source,
        second.handle(scheme="neo4j") as target,
    ):
        source.query("CREATE ()")
        catch_up(StandbyCluster(source, "there", target))
        yield source, target


def nodes(db: rayft.Database) -> int:
    return int(db.query("MATCH (n) RETURN count(n)").all()[0][0])


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "error", [NotReachable("no reader"), refusal(INVALID)], ids=["dead", "behind"]
)
def test_the_leaders_answer_if_the_readers_do_not(handles: Any, error: Exception) -> None:
    def no_readers(query: str, at_follower: bool) -> None:
        if at_follower:
            raise error

    source, target = (faulty(db, no_readers) for db in handles)
    for replace in (True, False):
        handles[0].query("CREATE ()")
        said = catch_up(StandbyCluster(source, "there", target), replace=replace)
        assert nodes(handles[1]) == nodes(handles[0])
        assert not any("trying again" in line for line in said)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "error",
    [
        NotReachable("no server"),
        refusal("Neo.TransientError.General.DatabaseUnavailable"),
        refusal("Neo.ClientError.Transaction.TransactionTimedOut"),
        refusal("Neo.DatabaseError.Transaction.TransactionCommitFailed"),
    ],
    ids=["connection", "leader", "timeout", "unknown"],
)
def test_each_step_is_tried_again(handles: Any, error: Exception) -> None:
    failed: list[str] = []

    def fail_twice(query: str, at_follower: bool) -> None:
        if failed.count(query) < 2 and not query.endswith(("CANCEL", "END")):
            failed.append(query)
            raise error

    source, target = (faulty(db, fail_twice) for db in handles)
    for replace in (True, False):
        handles[0].query("CREATE ()")
        said = catch_up(StandbyCluster(source, "there", target), replace=replace)
        assert nodes(handles[1]) == nodes(handles[0])
        assert any("trying again" in line for line in said)
    assert {"BACKUP DATABASE", "RESTORE DATABASE PART"} < set(failed)


def test_a_batch_that_was_committed_late_is_passed_over(handles: Any) -> None:
    source, target = handles

    def overtake(query: str, at_follower: bool) -> None:
        if "follow.apply" in query:
            catch_up(StandbyCluster(source, "there", target))

    source.query("CREATE ()")
    catch_up(StandbyCluster(source, "there", faulty(target, overtake)))
    assert nodes(target) == nodes(source)


@pytest.mark.parametrize("code", [INVALID, "Neo.ClientError.Security.Forbidden"])
def test_a_refusal_of_the_leader_ends_it(handles: Any, code: str) -> None:
    def refuse(query: str, at_follower: bool) -> None:
        raise refusal(code)

    with pytest.raises((NotFollowing, QueryError), match=code):
        catch_up(StandbyCluster(faulty(handles[0], refuse), "there", handles[1]))


def test_a_cluster_that_took_over_meanwhile_is_not_replaced(handles: Any) -> None:
    source, target = handles

    def lose_source(query: str, at_follower: bool) -> None:
        if query == "BACKUP DATABASE":
            if not at_follower:  # the last attempt
                Standby(target, "", target).take_over()
            raise NotReachable("no server")

    with pytest.raises(NotFollowing, match="has taken over"):
        catch_up(StandbyCluster(faulty(source, lose_source), "there", target), replace=True)
    catch_up(StandbyCluster(source, "there", target), replace=True)


@pytest.mark.slow
def test_all_databases_are_followed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(standby_cluster, "DIRECTORY_SECONDS", 0.0)

    def state(db: rayft.Database) -> list[Any]:
        shown = db.query("SHOW DATABASES YIELD name, aliases, type WHERE type = 'standard'")
        values = "MATCH (n) RETURN collect(n.x)"
        return [(name, more, db.use(name).query(values).single()[0]) for name, more, _ in shown]

    with (
        BoltCluster(1) as first,
        BoltCluster(1) as second,
        first.handle() as source,
        second.handle() as target,
        rayft.connect(first.address()) as there,
        rayft.connect(second.address()) as here,
    ):
        said: list[str] = []
        rounds = StandbyCluster(source, "there", target).run(replace=False, report=said.append)
        for statements in (
            ["CREATE DATABASE sales", "USE sales CREATE ({x: 1})", "CREATE ({x: 2})"],
            ["CREATE DATABASE staff", "CREATE ALIAS now FOR DATABASE sales", "USE now CREATE ()"],
            ["CREATE OR REPLACE DATABASE sales", "USE sales CREATE ({x: 3})"],
            ["ALTER ALIAS now SET DATABASE TARGET staff", "RENAME DATABASE sales TO sold"],
            ["DROP DATABASE staff CASCADE ALIASES", "USE sold CREATE ({x: 4})"],
        ):
            for statement in statements:
                there.query(statement).consume()
            assert any(state(here) == state(there) for _ in islice(rounds, 100)), said
        assert state(here) == [("neo4j", ["memgraph"], [2]), ("sold", [], [3, 4])]

        only = StandbyCluster(source, "there", target, "sold")
        assert "only sold is followed, and not neo4j" in catch_up(only)
        there.query("STOP DATABASE sold")
        assert next(one for one in rounds if one.skipped).skipped == ("sold",)

        # A process that has not seen the database at this source cannot know that it was dropped.
        there.query("DROP DATABASE sold")
        assert "the source lacks sold" in catch_up(StandbyCluster(source, "there", target))[0]
        assert take_over(target).sources == {"neo4j": "there", "sold": "there"}
        here.use("sold").query("CREATE ({x: 5})")
        assert state(here)[1] == ("sold", [], [3, 4, 5])


def test_a_batch_that_is_refused_for_memory_is_sent_in_smaller_ones(handles, monkeypatch) -> None:
    source, target = handles
    catch_up(StandbyCluster(source, "there", target))
    standby = Standby(source, "there", target)
    query = standby._target.query
    sizes = []
    room = 2

    def query_with_little_room(text, values=None):
        if values is not None:
            sizes.append(len(values["records"]))
            if sizes[-1] > room:
                raise refusal(codes.MEMORY_POOL_OUT_OF_MEMORY)
        return query(text, values)

    monkeypatch.setattr(standby._target, "query", query_with_little_room)
    for _ in range(20):
        source.query("CREATE ()")
    for _ in range(2):
        with pytest.raises(QueryError):
            standby.step()
    room = 5
    assert standby.step().transactions == 15
    room = 100
    assert standby.step().transactions == 5
    assert standby.step().transactions == 0
    assert sizes == [20, 10, 5, 10, 5]
    assert nodes(target) == nodes(source)
