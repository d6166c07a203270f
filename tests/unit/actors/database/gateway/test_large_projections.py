"""A projection above the limit of a transaction is committed in parts, and appears at once."""

from bisect import bisect_left
from collections.abc import Callable, Iterator
from typing import Any

import neo4j
import pytest
from bolt_cluster import BoltCluster
from little_cluster import LittleCluster, Server
from neo4j.exceptions import ClientError, Neo4jError

from rayft.actors.base import limits
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.execution import statement_context
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import FreeMemory, Outcome, Statement
from rayft.actors.database.state_machine.abandoned_drafts import AbandonedDrafts
from rayft.graph.cypher.runtime import budget
from rayft.graph.errors import GraphError
from rayft.graph.gds import native_projection, projection_size, split_changes
from rayft.graph.storage.digest import digest
from tests.support.block_store import Files
from tests.support.make_request import Autocommit
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="whole servers")

BYTES_MAX = 100_000
NODES = "UNWIND range(0, 999) AS i CREATE (:P {i: i})"
LINKS = (
    "MATCH (a:P) WITH collect(a) AS all UNWIND all AS a "
    "WITH a, all[toInteger(rand() * 1000)] AS b CREATE (a)-[:R {w: rand()}]->(b)"
)
NATIVE = "CALL gds.graph.project('g', 'P', {R: {properties: 'w'}})"
BY_ROWS = (
    "MATCH (a)-[r]->(b) RETURN gds.graph.project('g', a, b, "
    "{relationshipType: 'R', relationshipProperties: {w: r.w}})"
)
NAMES = "CALL gds.graph.list() YIELD graphName RETURN graphName"
STORED = "MATCH (a)-[r]->(b) RETURN id(a) AS a, id(b) AS b, r.w AS w ORDER BY a, b, w"
PROJECTED = (
    "CALL gds.graph.relationshipProperty.stream('g', 'w') YIELD sourceNodeId AS a, "
    "targetNodeId AS b, propertyValue AS w RETURN a, b, w ORDER BY a, b, w"
)


@pytest.fixture(autouse=True)
def small_transactions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "TRANSACTION_BYTES_MAX", BYTES_MAX)
    monkeypatch.setattr(statement_context, "TRANSACTION_BYTES_MAX", BYTES_MAX)
    monkeypatch.setattr(split_changes, "_SLICE_BYTES_MAX", 5_000)


@pytest.fixture
def session() -> Iterator[neo4j.Session]:
    with BoltCluster(1) as cluster, cluster.driver() as driver, driver.session() as opened:
        for text in (NODES, *[LINKS] * 15):
            opened.run(text).consume()
        yield opened


def loaded(size: int = 3, **settings: Any) -> LittleCluster:
    cluster = LittleCluster(size, **settings)
    for text in (NODES, *[LINKS] * 15):
        assert cluster.write(text).status is Status.DONE
    return cluster


def entries(server: Server) -> list[str]:
    found = server.view().projections
    return ["draft" if each in found.drafts else each.name for each in found.entries.values()]


def before_each_part(monkeypatch: pytest.MonkeyPatch, hook: Callable[[int], None]) -> None:
    apply = split_changes._apply
    calls = []

    def hooked(*arguments: Any) -> None:
        calls.append(None)
        hook(len(calls))
        apply(*arguments)

    monkeypatch.setattr(split_changes, "_apply", hooked)


@pytest.mark.slow
@pytest.mark.parametrize("text", [NATIVE, BY_ROWS], ids=["native", "by rows"])
def test_algorithms_read_all_of_it(session: neo4j.Session, text: str) -> None:
    session.run(text).consume()
    assert session.run("CALL gds.graph.list()").single()["sizeInBytes"] > BYTES_MAX
    assert session.run(PROJECTED).values() == session.run(STORED).values()
    paged = "CALL gds.degree.stream('g', {relationshipWeightProperty: 'w'}) YIELD score"
    total = session.run("MATCH ()-[r]->() RETURN sum(r.w)").value()
    assert session.run(f"{paged} RETURN sum(score)").value() == pytest.approx(total)
    assert session.run("CALL gds.wcc.stats('g')").single()["componentCount"] == 1


def test_a_large_result_of_mutate_is_added_and_removed_whole(session: neo4j.Session) -> None:
    size = "CALL gds.graph.list() YIELD sizeInBytes RETURN sizeInBytes"
    session.run(NATIVE).consume()
    before = session.run(size).value()
    for _ in range(2):
        session.run("CALL gds.fastRP.mutate('g', {embeddingDimension: 64, mutateProperty: 'e'})")
        assert session.run(size).single()[0] > before[0] + BYTES_MAX
        kept = session.run("CALL gds.graph.nodeProperty.stream('g', 'e')").value("propertyValue")
        again = session.run("CALL gds.fastRP.stream('g', {embeddingDimension: 64})")
        assert kept == again.value("embedding")
        session.run("CALL gds.graph.nodeProperties.drop('g', ['e'])")
        assert session.run(size).value() == before


def test_a_statement_that_cannot_be_split_says_what_to_do(session: neo4j.Session) -> None:
    session.run("CALL gds.graph.project('small', 'P', 'R')").consume()
    for text in (
        f"{NATIVE} YIELD graphName CALL gds.wcc.stats('g') YIELD componentCount RETURN 1",
        f"CALL gds.graph.drop('small') YIELD graphName {NATIVE} YIELD nodeCount RETURN 1",
    ):
        with pytest.raises(ClientError, match="statement of its own"):
            session.run(text).consume()
    with pytest.raises(ClientError, match="statement of its own"):
        session.execute_write(lambda transaction: transaction.run(NATIVE).consume())
    assert session.run(NAMES).value() == ["small"]


def test_all_servers_have_it_also_after_a_start() -> None:
    cluster = loaded(log_size_snapshot_threshold=4)
    cluster.write(NATIVE)
    assert cluster.ask(FreeMemory).status is Status.DONE
    expected = digest(cluster.leader().view())
    for server in cluster.servers.values():
        server.die()
        server.start()
        cluster.pass_time(3.0)
        assert entries(server) == ["g"] and digest(server.view()) == expected


@pytest.mark.sampled(1)
@pytest.mark.parametrize("fault", ["error", "death"])
def test_nothing_is_left_of_a_failed_one(monkeypatch: pytest.MonkeyPatch, fault: str) -> None:
    cluster = loaded()
    leader = cluster.leader()
    seen = []

    def fail(number: int) -> None:
        seen.append(entries(leader))
        if number == 4 and fault == "error":
            raise GraphError("It has failed.")
        if number == 4:
            leader.die()

    before_each_part(monkeypatch, fail)
    cluster.submit(Autocommit, NATIVE)
    cluster.pass_time(5.0)
    assert seen == [[], ["draft"], ["draft"], ["draft"]]
    assert entries(cluster.leader()) == []
    cluster.write(NATIVE)
    assert entries(cluster.leader()) == ["g"]


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("text", "parts", "status", "message"),
    [
        (NATIVE, 1, Status.ABSENT, b""),
        (NATIVE, 3, Status.ABSENT, b""),
        (NATIVE, 1_000, Status.FAILED, b"The write was committed"),
        ("CALL gds.graph.project('g', 'P', 'R')", 0, Status.FAILED, b"The write was committed"),
        ("CALL gds.graph.project('g', 'P', 'R') YIELD graphName FINISH", 0, Status.DONE, b""),
    ],
    ids=["one part", "three parts", "all parts", "small", "without rows"],
)
def test_the_next_leader_knows_whether_it_was_made(
    monkeypatch: pytest.MonkeyPatch, text: str, parts: int, status: Status, message: bytes
) -> None:
    cluster = loaded()
    leader = cluster.leader()
    before_each_part(monkeypatch, lambda number: leader.die() if number > parts else None)
    write = cluster.submit(Autocommit, text)
    cluster.pass_time(1.0)
    leader.die()
    cluster.pass_time(5.0)
    reply = cluster.ask(Outcome, write=write, statement=Statement(text))
    assert reply.status is status and reply.body.startswith(message)
    assert entries(cluster.leader()) == ([] if status is Status.ABSENT else ["g"])


def test_nobody_sees_a_draft_and_it_stays_while_its_statement_runs(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = loaded(1)
    leader = cluster.leader()
    asked = []

    def look(_: int) -> None:
        asked.append(cluster.submit(Autocommit, NAMES, rows=-1))
        leader.assembly.machine_thread.lane.submit(lambda: leader.machine._drafts.sweep(0.0))

    no_names = cluster.ask(Autocommit, NAMES, rows=-1).body
    before_each_part(monkeypatch, look)
    cluster.write(NATIVE)
    assert entries(leader) == ["g"] and len(asked) > 8
    assert {cluster.answer(identity).body for identity in asked[:-2]} == {no_names}


def test_a_branch_that_is_made_meanwhile_loses_the_draft(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(number: int) -> None:
        if number == 4:
            raise GraphError("It has failed.")

    before_each_part(monkeypatch, fail)
    with BoltCluster(1) as cluster, cluster.driver() as driver, driver.session() as session:
        servers = cluster.cluster
        (server,) = servers.servers.values()
        with monkeypatch.context() as patch:
            patch.setattr(AbandonedDrafts, "sweep", lambda *_: None)
            for text in (NODES, *[LINKS] * 15):
                session.run(text).consume()
            with pytest.raises(Neo4jError, match="It has failed"):
                session.run(NATIVE).consume()
            session.run("CREATE BRANCH idea").consume()
            branch = cluster.do(lambda: server.machine.replica.databases.named("neo4j@idea"))
            assert cluster.do(lambda: branch.base.head.projections.drafts)
        cluster.do(lambda: servers.pass_time(5.0))
        assert server.ended is None and not branch.recent_root().projections.drafts


def test_one_that_cannot_fit_is_refused_before_it_is_read(
    session: neo4j.Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(projection_size, "_SAMPLED_BYTES_MIN", 0)
    with session.begin_transaction() as transaction:  # these fit, since they compress or are few
        transaction.run("CALL gds.graph.project('plain', 'P', 'R')").consume()
        transaction.run("MATCH (n:P) WHERE n.i < 500 SET n:Half").consume()
        transaction.run(NATIVE.replace("'P'", "'Half'")).consume()
        transaction.rollback()
    monkeypatch.setattr(native_projection, "_read_type", None)
    with pytest.raises(Neo4jError, match=r"grow by about 1 MiB.*statement of its own"):
        session.execute_write(lambda transaction: transaction.run(NATIVE).consume())


@pytest.mark.parametrize(
    "text",
    [
        "CALL gds.graph.project('h', {P: {properties: {v: {defaultValue: range(1, 99)}}}}, 'R')",
        "CALL gds.fastRP.stats('g', {embeddingDimension: 128})",
        "CALL algo.fastRP({embeddingDimension: 128}) YIELD node RETURN count(node)",
    ],
)
@pytest.mark.parametrize(
    ("bytes_max", "disk_bytes_max", "is_default"),
    [(500_000, 2**30, True), (500_001, 2**30, False), (500_000, 0, False)],
)
def test_only_the_default_memory_limit_grows_with_the_graph(
    monkeypatch: pytest.MonkeyPatch, text: str, bytes_max, disk_bytes_max, is_default
) -> None:
    monkeypatch.setattr(statement_context, "QUERY_BYTES_MAX", 500_000)
    monkeypatch.setattr(budget, "_NODE_BYTES", 100_000)
    cluster = LittleCluster(
        1, queries=QuerySettings(bytes_max=bytes_max, disk_bytes_max=disk_bytes_max)
    )
    for _ in range(3):
        assert cluster.write(NODES).status is Status.DONE
    assert cluster.write("CREATE (:P)-[:R]->(:P)").status is Status.DONE
    assert cluster.write("CALL gds.graph.project('g', 'P', 'R')").status is Status.DONE
    reply = cluster.write(text)
    assert (reply.status is Status.DONE) == is_default, reply


def test_a_few_values_among_the_first_nodes_cause_no_refusal(
    session: neo4j.Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(projection_size, "_SAMPLED_BYTES_MIN", 0)
    monkeypatch.setattr(projection_size, "_SAMPLE_ROWS", 300)
    keys = [f"k{number}" for number in range(10)]
    values = ", ".join(f"r.{key} = rand()" for key in keys)
    session.run(f"MATCH (a:P)-[r]->() WHERE a.i < 20 SET {values}").consume()
    text = f"CALL gds.graph.project('g', 'P', {{R: {{properties: {keys}}}}})"
    session.execute_write(lambda transaction: transaction.run(text).consume())


def test_many_small_types_are_not_sampled(
    session: neo4j.Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(projection_size, "_SAMPLED_BYTES_MIN", 0)
    monkeypatch.setattr(projection_size, "_sampled", None)
    types = [f"T{number}" for number in range(20)]
    session.run("UNWIND $types AS type CREATE (:P)-[:$(type)]->(:P)", types=types).consume()
    session.run("CALL gds.graph.project('g', 'P', $types)", types=types).consume()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("text", "what"),
    [
        (NATIVE, "The projection"),
        ("CALL algo.scc() YIELD componentId RETURN count(*)", "The algorithm's copy of the graph"),
        ("CALL algo.louvain({labels: ['P']}) YIELD node RETURN count(*)", "The algorithm louvain"),
    ],
)
def test_too_little_memory_is_answered_with_an_estimate_and_the_flag(
    monkeypatch: pytest.MonkeyPatch, text: str, what: str
) -> None:
    monkeypatch.setattr(projection_size, "_SAMPLED_BYTES_MIN", 0)
    monkeypatch.setattr(native_projection, "_read_type", None)
    cluster = LittleCluster(
        1, queries=QuerySettings(bytes_max=300_000 if "louv" in text else 90_000)
    )
    cluster.write(NODES)
    for step in range(15):
        links = (
            "MATCH (a:P) MATCH (b:P {i: (a.i * 7 + STEP) % 1000}) CREATE (a)-[:R {w: rand()}]->(b)"
        )
        assert cluster.write(links.replace("STEP", str(step))).status is Status.DONE
    message = cluster.write(text).body.decode()
    assert message.startswith(f"{what} needs about") and "--query_memory_limit" in message


def test_a_sort_in_memory_is_refused_at_once_but_only_if_it_would_fail(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    graph = Graph()
    for text in (NODES, *[LINKS] * 15):
        graph.run(text)

    def error_at(bytes_max: int) -> str:
        fork = graph.fork()
        fork.limits = budget.QueryLimits(memory_bytes_max=bytes_max, temporary_files=Files())
        try:
            fork.run(NATIVE)
        except GraphError as error:
            return error.message
        return ""

    least = bisect_left(range(10**6), True, 1, key=lambda size: not error_at(size))
    assert "--query_memory_limit" in error_at(least - 1)
    monkeypatch.setattr(projection_size, "_SAMPLED_BYTES_MIN", 0)
    assert not error_at(least)
    monkeypatch.setattr(native_projection, "_read_type", None)
    message = error_at(least * 2 // 3)
    assert message.startswith("The projection needs about") and "--query_disk_limit" in message


@pytest.mark.slow
def test_a_restricted_reader_makes_one_in_a_read_only_database_within_its_quota() -> None:
    administrator = "admin", passwords.hash_password("secret")
    settings = AuthenticationSettings(enabled=True, administrator=administrator)
    with BoltCluster(1, authentication=settings) as cluster:
        with cluster.driver(auth=("admin", "secret")) as driver:
            for text in (
                NODES,
                *[LINKS] * 15,
                "CREATE USER ann SET PASSWORD 'password' CHANGE NOT REQUIRED",
                "CREATE ROLE analyst AS COPY OF reader",
                "DENY READ {i} ON GRAPH * TO analyst",
                "GRANT ROLE analyst TO ann",
                "ALTER DATABASE neo4j SET ACCESS READ ONLY",
                "ALTER DATABASE neo4j SET OPTION memoryLimit 200000",
            ):
                driver.execute_query(text)
        with (
            cluster.driver(auth=("ann", "password")) as driver,
            driver.session(default_access_mode=neo4j.READ_ACCESS) as session,
        ):
            session.run(NATIVE).consume()
            with pytest.raises(Neo4jError, match="memoryLimit"):
                session.run(NATIVE.replace("'g'", "'h'")).consume()
            assert session.run(NAMES).value() == ["g"]
            assert session.run(PROJECTED).values() == session.run(STORED).values()
        servers = cluster.cluster
        assert cluster.do(
            lambda: servers.pass_time(5.0, lambda: entries(servers.leader()) == ["g"])
        )
