"""A database's memoryLimit counts what its tenant can change, and branches show what they hold."""

import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import ClientError

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.database.databases import changes as c
from rayft.actors.database.databases import quota
from rayft.actors.database.rpc import requests
from rayft.actors.database.server import dispatch
from rayft.bolt.limits import RESULTS
from rayft.bolt.packer import Packer
from rayft.bolt.packstream import unpack
from rayft.graph.branches.own_size import measured_bytes
from rayft.graph.cypher.codegen import ALWAYS
from rayft.graph.errors import CorruptionError
from tests.unit.actors.database.state_machine.forks.test_branches import Branches
from tests.unit.actors.database.state_machine.test_many_databases import code, values

pytestmark = pytest.mark.extended(needs="whole servers")

LIMIT = 2**18
WORDS = "CREATE FULLTEXT INDEX words FOR (n:P) ON EACH [n.text]"


def texts(count: int, mark: object, chars: int = 1_000) -> str:
    return f"UNWIND range(1, {count}) AS i CREATE (:P {{text: '{'x' * chars} {mark}y' + i}})"


@pytest.fixture
def bench() -> Branches:
    bench = Branches()
    bench.change(c.AlterDatabase("one", memory_bytes_max=LIMIT))
    return bench


def test_captured_changes_do_not_count(bench: Branches) -> None:
    change = Packer().pack({"mode": "FULL", "branch": 1})
    bench.answer(bench.request(requests.ChangeLog, change=change, database="one"))
    bench.do("one", texts(100, ""), *(f"MATCH (n) SET n.v = {v}" for v in range(12)))
    assert code(bench.query("one", texts(200, "more"))) == "LimitReached"


def test_labels_count(bench: Branches) -> None:
    bench.do("one", "UNWIND range(1, 2000) AS i CREATE (:P)")
    first, second = (":".join(f"{mark}{n}" for n in range(10)) for mark in "AB")
    bench.do("one", f"MATCH (n) SET n:{first}")
    assert code(bench.query("one", f"MATCH (n) SET n:{second}")) == "LimitReached"
    bench.do("one", f"MATCH (n) REMOVE n:{first}", f"MATCH (n) SET n:{second}")


@pytest.mark.parametrize(
    "write", ["CREATE (:NAME)", "CREATE ()-[:NAME]->()", "CREATE (n {NAME: 1}) DELETE n"]
)
def test_names_have_the_limit_to_themselves(bench: Branches, write: str) -> None:
    bench.change(c.AlterDatabase("one", memory_bytes_max=4_000))
    bench.do("one", texts(1, "", 1))
    writes = [write.replace("NAME", letter * 1_000) for letter in "abcd"]
    assert [code(bench.query("one", each)) for each in writes] == ["", "", "", "LimitReached"]
    bench.restart()
    assert code(bench.query("one", writes[3])) == "LimitReached"
    bench.change(c.AlterDatabase("one", memory_bytes_max=3_000))
    bench.do("one", writes[2], texts(1, ""))


def test_projections_leave_room_for_writes() -> None:
    project = (
        "UNWIND range(1, 8000) AS i WITH i, rand() AS a "
        "RETURN gds.graph.project($name, i, null, {sourceNodeProperties: {a: a}})"
    )
    with BoltCluster(1) as cluster, cluster.driver() as driver, driver.session() as session:
        session.run(f"ALTER DATABASE neo4j SET OPTION memoryLimit {LIMIT}").consume()
        with pytest.raises(ClientError, match="memoryLimit"):
            for name in "abcdef":
                session.run(project, name=name).consume()
        assert name != "a"
        session.run(texts(200, "")).consume()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("index", "write"),
    [
        ("RETURN 1", texts(100, "MARK")),
        (WORDS, texts(300, "MARK", 1)),
        ("CREATE TEXT INDEX FOR (n:P) ON (n.text)", texts(400, "MARK", 1)),
        (
            "CREATE VECTOR INDEX near FOR (n:P) ON n.at",
            "UNWIND range(1, 50) AS i CREATE (:P {at: [j IN range(1, 100) | rand()]})",
        ),
    ],
    ids=["strings", "full-text", "text", "vector"],
)
def test_writes_in_branches_do_not_count(bench: Branches, index: str, write: str) -> None:
    bench.do("one", index, "UNWIND range(1, 300) AS i CREATE (:P {text: 'same'})")
    for name in "abcdef":
        bench.branch(name)
        bench.do(f"one@{name}", write.replace("MARK", name))
    bench.do("one", write)
    assert "LimitReached" in [code(bench.merge(f"one@{name}")) for name in "abcdef"]


def test_a_refused_write_is_refused_again_and_takes_no_room(bench: Branches) -> None:
    bench.do("one", texts(300, "", 1))
    for _ in range(3):
        assert code(bench.query("one", texts(20, "large", 50_000))) == "LimitReached"
        bench.do("one", texts(1, "small"))


def test_small_writes_reach_the_limit_and_a_deletion_makes_room(bench: Branches) -> None:
    bench.do("one", texts(200, "garbage"), "MATCH (n) DELETE n", texts(200, ""))
    written = 200 + [code(bench.query("one", texts(1, n))) for n in range(40)].index("LimitReached")
    assert 0.95 < written * 1_180 / LIMIT < 1.02
    bench.do("one", "MATCH (n) WITH n LIMIT 5 DELETE n", texts(1, "again"))


def test_small_writes_do_not_visit_all_columns(bench: Branches, monkeypatch) -> None:
    bench.change(c.AlterDatabase("one", memory_bytes_max=2**26))
    bench.do("one", "CREATE (:P {v: 0})")
    monkeypatch.delattr(quota, "shared_bytes")
    bench.do("one", *(f"CREATE (:P {{v: {v}}})" for v in range(20)))


def test_a_limit_that_comes_back_counts_what_was_written_without_it(bench: Branches) -> None:
    bench.do("one", "CREATE (:P {text: ''})", "CREATE (:P {text: ''})")
    bench.change(c.AlterDatabase("one", memory_bytes_max=0))
    bench.do("one", texts(600, "unlimited"))
    bench.change(c.AlterDatabase("one", memory_bytes_max=LIMIT))
    assert code(bench.query("one", "CREATE (:P {text: ''})")) == "LimitReached"


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", ["CREATE (:P {v: $v})", "MATCH (n:P) SET n.v = n.v + $v"])
def test_writes_on_overlays_end_at_the_limit(bench: Branches, text: str) -> None:
    bench.change(c.AlterDatabase("one", memory_bytes_max=100_000))
    bench.leader.engine.code_generation = ALWAYS
    bench.do("one", "CREATE (:P {v: ''})", "UNWIND range(1, 6000) AS i CREATE ()")
    writes = (text.replace("$v", f"'{v:040}'") for v in range(200))
    assert "LimitReached" in (code(bench.query("one", write)) for write in writes)
    assert measured_bytes(bench.leader.machine.replica.databases.named("one").head) <= 101_000


def test_branches_from_the_past_search_their_indexes_and_free_them() -> None:
    bench = Branches()
    bench.do("one", WORDS, texts(2_500, "old", 1))
    bench.do("one", "CREATE VECTOR INDEX near FOR (n:P) ON n.v", "MATCH (n) SET n.v = [1, id(n)]")
    bench.change(c.AlterDatabase("one", past_seconds=10**6))
    moment = bookmark_of(len(bench.log))
    bench.do("one", "MATCH (n) DELETE n")
    for name in "abc":
        bench.branch(name, as_of=moment)
        bench.do(f"one@{name}", f"CREATE (:P {{text: 'oldy7 {name}'}})")
    bench.restart()
    search = "CALL db.index.fulltext.queryNodes('words', 'oldy7') YIELD node RETURN node.text"
    near = "CALL db.index.vector.queryNodes('near', 3, [1, 0]) YIELD node RETURN count(*)"
    databases = bench.leader.machine.replica.databases
    for name in "abc":
        assert sorted(values(bench.query(f"one@{name}", search))) == [f"oldy7 {name}", "x oldy7"]
        branch = databases.named(f"one@{name}")
        assert values(bench.query(f"one@{name}", near)) == [3]
        assert branch.close()
    shown, _ = unpack(bench.answer(bench.request(requests.ShowBranches)).body, 0, RESULTS)
    assert shown["bytes"] == [0, 0, 0]
    assert values(bench.query(f"one@{moment}", search)) == ["x oldy7"]


def test_an_error_while_branches_are_measured_fails_only_that_request(monkeypatch) -> None:
    def damaged(*_):
        raise CorruptionError("A block cannot be read.")

    bench = Branches()
    bench.branch("a")
    monkeypatch.setattr(dispatch, "_own_bytes", damaged)
    assert bench.answer(bench.request(requests.ShowBranches)).body == b"A block cannot be read."
