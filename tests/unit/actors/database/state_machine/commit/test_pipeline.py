"""An error at each step of the commit pipeline, for each kind of write, leaves nothing behind."""

from collections.abc import Callable
from itertools import count
from typing import Any

import pytest

from rayft.actors.base import limits
from rayft.actors.database.databases import changes
from rayft.actors.database.execution.isolation.locks import WriteLocks
from rayft.actors.database.rpc.requests import Begin, ChangeLog, Commit, Request
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.commit import intake
from rayft.actors.database.state_machine.commit.pipeline import CommitPipeline
from rayft.actors.database.state_machine.commit.write import Write
from rayft.actors.database.storage.damage import UnderRepair
from rayft.graph.cypher.codegen import ALWAYS
from rayft.graph.storage.digest import digest
from rayft.graph.storage.entity_changes import NewNode
from rayft.graph.storage.store import Root
from rayft.graph.storage.writes import apply
from tests.support.checkers.integrity import check_integrity
from tests.support.make_request import Autocommit
from tests.unit.actors.database.state_machine.forks.test_branches import TRIAL, Branches
from tests.unit.actors.database.state_machine.test_many_databases import code, values

pytestmark = pytest.mark.extended(needs="generated cases")

# The steps that every write passes. Nothing may fail once its keys are published.
STEPS = [("_encode_and_apply", False), ("_encode_and_apply", True), ("_publish_keys", False)]
WRITE = "MATCH (h:Hub) SET h.n = h.n + 1 CREATE (h)-[:R]->(:Victim {id: h.n, text: 'victim'})"


def statement(bench: Branches) -> Request:
    return bench.request(Autocommit, WRITE, database="one")


def transaction(bench: Branches, **fields: Any) -> Request:
    begin = bench.request(Begin, WRITE, database="one", **fields)
    assert code(bench.leader.ask(begin)) == ""
    return bench.request(Commit, transaction=begin.id)


def merge(bench: Branches) -> Request:
    bench.branch(if_taken=changes.IfTaken.REPLACE)
    bench.do(TRIAL, WRITE, "CREATE INDEX FOR (v:Victim) ON (v.text)")
    return bench.changing(changes.MergeBranch(TRIAL))


def change_log(bench: Branches) -> Request:
    return bench.request(ChangeLog, change={"mode": "DIFF", "branch": 8}, database="one")


KINDS: dict[str, Callable[[Branches], Request]] = {
    "statement": statement,
    "long statement": statement,
    "transaction": transaction,
    "long transaction": transaction,
    "serializable": lambda bench: transaction(bench, serializable=True),
    "merge": merge,
    "long merge": merge,
    "change log": change_log,
}


def inject(patch: pytest.MonkeyPatch, victim: Request, name: str, *, after: bool) -> None:
    """Let one step fail for one request, before or after it has done its work."""
    commit, step = CommitPipeline.commit, getattr(CommitPipeline, name)

    def failing(*arguments: Any, **options: Any) -> None:
        if after:
            step(*arguments, **options)
        raise RuntimeError("injected")

    def commit_(self: CommitPipeline, write: Write) -> None:
        with pytest.MonkeyPatch.context() as inner:
            if write.author is None or write.author.request is victim:
                inner.setattr(CommitPipeline, name, failing)
            commit(self, write)

    patch.setattr(CommitPipeline, "commit", commit_)


def assert_head_is_the_log(bench: Branches) -> None:
    head, replayed = (s.machine.replica.databases.named("one").head for s in bench.servers.values())
    assert digest(head) == digest(replayed)
    assert (head.changes.next, head.changes.mode) == (replayed.changes.next, replayed.changes.mode)


@pytest.mark.sampled(4)
@pytest.mark.parametrize("capture", ["OFF", "FULL"])
@pytest.mark.parametrize("kind", KINDS)
def test_the_head_equals_the_replayed_log(
    monkeypatch: pytest.MonkeyPatch, kind: str, capture: str
) -> None:
    bench, numbers = Branches(), count()
    bench.do("one", "CREATE CONSTRAINT FOR (v:Victim) REQUIRE v.id IS UNIQUE")
    bench.do("one", "CREATE (:Hub {n: 0}), ()")
    if capture == "FULL":
        seen = "UNWIND createdVertices AS v SET v.seen = true"
        bench.do("one", f"CREATE TRIGGER t ON CREATE BEFORE COMMIT EXECUTE {seen}")
    bench.answer(bench.request(ChangeLog, change={"mode": capture, "branch": 7}, database="one"))
    if kind.startswith("long"):
        monkeypatch.setattr(limits, "LONG_WRITE_ROWS_MIN", 1)
        long_writes = bench.leader.machine.writer.long_writes
        long_writes.expects_long = lambda context: context.statement.query == WRITE

    def bystander() -> Request:
        begin = bench.open("one", f"CREATE (:Other {{text: 'other {next(numbers)}'}})")
        return bench.request(Commit, transaction=begin.id)

    for name, after in STEPS:
        proposed, *batch = bystander(), bystander(), KINDS[kind](bench), bystander()
        bench.submit(proposed)
        bench.leader.machine.run_pending()
        with monkeypatch.context() as patch:
            patch.setattr(limits, "OVERLAPPING_BATCH_MIN", 1)
            inject(patch, batch[1], name, after=after)
            bench.submit(*batch)
            bench.settle()
        replies = bench.leader.take()
        found = [code(replies[request.id]) for request in (proposed, *batch)]
        assert found == ["", "", "UnknownError", ""], (name, after)
        assert_head_is_the_log(bench)
    counts = "MATCH (h:Hub) RETURN [h.n, COUNT { (:Victim) }, COUNT { (:Other) }]"
    assert values(bench.query("one", counts)) == [[0, 0, next(numbers)]]
    assert code(bench.answer(KINDS[kind](bench))) == ""
    assert_head_is_the_log(bench)
    assert check_integrity(bench.leader.machine.replica.databases.named("one").head).valid


def test_small_transactions_of_one_entry_are_applied_as_one(monkeypatch) -> None:
    bench, applied, apply_to = Branches(), [], Root.apply
    bench.do("one", "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE", "CREATE (:N {id: -1})")
    database = bench.leader.machine.replica.databases.named("one")
    begins = [bench.open("one", f"CREATE (:N {{id: {number}}})") for number in range(5)]
    head, before = database.head, digest(database.head)

    def counted(root: Root, write_set: Any, **options: Any) -> Any:
        applied.append(len(write_set.steps))
        return apply_to(root, write_set, **options)

    monkeypatch.setattr(Root, "apply", counted)
    bench.submit(*[bench.request(Commit, transaction=begin.id) for begin in begins])
    bench.leader.machine.run_pending()
    assert applied == [5] and database.head.node_count == 6 and digest(head) == before


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("CREATE (:N {id: 2})", "CREATE (:N {id: 2})", "Outdated"),
        ("MATCH (n:N) SET n.id = 2", "CREATE (:N {id: 2})", "Outdated"),
        ("CREATE (:N {id: 2})", "MATCH (n:M) SET n:N", "Outdated"),
        ("CREATE (:N {id: 2})", "CREATE (:N {id: 3})", ""),
        ("MATCH (n:M) DELETE n", "MATCH (n:M) CREATE (n)-[:R]->(n)", "Outdated"),
        ("MATCH (n:M) CREATE (n)-[:R]->(n)", "MATCH (n:M) DELETE n", "Outdated"),
        ("MATCH (n:M) DELETE n", "MATCH (n:M) DELETE n", "Outdated"),
        ("MATCH (n:M) SET n:N", "MATCH (n:M) SET n.id = 1", "Outdated"),
    ],
)
def test_a_write_is_judged_after_those_that_are_not_applied_yet(
    monkeypatch, first: str, second: str, expected: str
) -> None:
    bench = Branches()
    bench.do("one", "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE")
    bench.do("one", "CREATE (:N {id: 1}), (:M {id: 2}), (x)-[:R]->(x)")
    monkeypatch.setattr(WriteLocks, "acquire", lambda *_: True)  # locks guarantee nothing
    monkeypatch.setattr(intake, "COMMIT_REFRESHES_MAX", 0)
    begins = [bench.open("one", text) for text in (first, second)]
    commits = [bench.request(Commit, transaction=begin.id) for begin in begins]
    bench.submit(*commits)
    bench.settle()
    replies = bench.leader.take()
    assert [code(replies[commit.id]) for commit in commits] == ["", expected]
    assert_head_is_the_log(bench)
    assert check_integrity(bench.leader.machine.replica.databases.named("one").head).valid


@pytest.mark.parametrize(
    ("requirement", "middle", "error", "write_sets"),
    [
        ("n.id IS UNIQUE", "MATCH (n:N {id: 1}) SET n.v = 7", "", 1),
        ("n.id IS UNIQUE", "MATCH (n:N {id: 1}) SET n.v = 7 RETURN 1 / (n.v - 7)", "Arithmetic", 3),
        ("n.id IS UNIQUE", "MATCH (n:N {id: 1}) SET n.v = 7 CREATE (:N {id: 1})", "Constraint", 3),
        ("n.v IS NOT NULL", "MATCH (n:N {id: 1}) REMOVE n.v", "Constraint", 3),
    ],
)
def test_chained_statements_behave_as_if_each_ran_alone(
    requirement: str, middle: str, error: str, write_sets: int
) -> None:
    bench = Branches()
    bench.leader.engine.code_generation = ALWAYS
    bench.do("one", f"CREATE CONSTRAINT FOR (n:N) REQUIRE {requirement}")
    add = "MERGE (n:N {id: 1}) SET n.v = coalesce(n.v, 0) + 1 RETURN n.v"
    texts = add, add, middle, add, add
    writes = [bench.request(Autocommit, text, database="one") for text in texts]
    bench.submit(*writes)
    bench.leader.machine.run_pending()
    (pending,) = bench.leader.machine.replica.pending
    assert len(log_commands.decode(pending.payload).write_sets) == write_sets
    bench.settle()
    replies = [*map(bench.leader.take().get, [write.id for write in writes])]
    found = code(replies.pop(2))
    assert found.startswith(error) and bool(found) == bool(error)
    assert [*map(values, replies)] == ([[1], [2], [3], [4]] if error else [[1], [2], [8], [9]])
    assert_head_is_the_log(bench)


@pytest.mark.parametrize("copies", [1, 3, 9])
def test_statements_that_fail_half_way_leave_nothing(copies: int) -> None:
    bench = Branches()
    query = "CREATE (:Half) WITH 1 AS one MATCH (h:Half) WITH count(h) AS n RETURN 1 / (n - n)"
    writes = [bench.write(query, database="one") for _ in range(copies)]
    bench.settle()
    replies = bench.leader.take()
    assert {code(replies[write.id]) for write in writes} == {"ArithmeticError"}
    assert_head_is_the_log(bench)


@pytest.mark.parametrize("is_explicit", [False, True])
def test_only_the_write_that_meets_a_damaged_block_fails(monkeypatch, is_explicit) -> None:
    bench, create = Branches(), apply._APPLIERS[NewNode]
    bench.leader.engine.code_generation = ALWAYS
    bench.do("one", "CREATE (:Other)", "CREATE (:Victim)")  # so that the names are known

    def failing(root: Any, change: NewNode, counters: Any) -> None:
        create(root, change, counters)
        if "Victim" in change.labels:
            raise UnderRepair("injected")

    texts = [f"CREATE (:{label})" for label in ("Other", "Victim", "Other")]
    if is_explicit:
        writes = [bench.request(Commit, transaction=bench.open("one", text).id) for text in texts]
    else:
        writes = [bench.request(Autocommit, text, database="one") for text in texts]
    with monkeypatch.context() as patch:
        patch.setitem(apply._APPLIERS, NewNode, failing)
        bench.submit(*writes)
        bench.settle()
    replies = bench.leader.take()
    assert [code(replies[write.id]) for write in writes] == ["", "DatabaseUnavailable", ""]
    assert values(bench.query("one", "MATCH (n) RETURN count(n)")) == [4]
    assert_head_is_the_log(bench)


def test_the_key_of_a_write_that_cannot_be_applied_stays_unused(monkeypatch) -> None:
    bench = Branches()
    bench.leader.engine.code_generation = ALWAYS
    bench.do("one", "CREATE (:A), (:B)")
    create = apply._APPLIERS[NewNode]
    monkeypatch.setitem(
        apply._APPLIERS, NewNode, lambda *given: 1 / 0 if "A" in given[1].labels else create(*given)
    )
    writes = [
        bench.request(Autocommit, f"CREATE (:{label})", database="one", idempotency_key=b"key")
        for label in "AB"
    ]
    bench.submit(*writes)
    bench.settle()
    replies = bench.leader.take()
    assert [code(replies[write.id]) for write in writes] == ["UnknownError", ""]
    assert values(bench.query("one", "MATCH (n:B) RETURN count(n)")) == [2]
