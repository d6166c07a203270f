"""Reviews on state machines: a merge that names a state, the status of a branch, and its update."""

from collections import Counter
from copy import deepcopy
from random import Random
from typing import Any

import pytest

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.database.databases import changes as c
from rayft.actors.database.state_machine.forks import branching
from rayft.actors.database.state_machine.replica import Replica
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.graph.storage.digest import digest
from tests.unit.actors.database.state_machine.forks.test_branches import (
    TRIAL,
    Branches,
    rows,
    statement,
)
from tests.unit.actors.database.state_machine.test_many_databases import code, values

pytestmark = pytest.mark.extended(needs="whole servers")

DIFF = "CALL rayft.branch.diff() YIELD entity, id, before, after, state"
ENTITIES = """
MATCH (n) RETURN 'node' AS entity, id(n) AS id, {labels: labels(n), properties: properties(n)} AS is
UNION ALL MATCH (a)-[r]->(b) RETURN 'relationship' AS entity, id(r) AS id,
  {type: type(r), start: id(a), end: id(b), properties: properties(r)} AS is
"""
TRIGGER = "CREATE TRIGGER {} ON () CREATE BEFORE COMMIT EXECUTE RETURN 1"
Graph = dict[tuple[str, int], dict[tuple[str, str], Any]]


class Reviews(Branches):
    def review(self) -> tuple[str, list[list[Any]]]:
        shown = rows(self.query(TRIAL, DIFF))
        (state,) = {row.pop() for row in shown} or {"unchanged"}
        return state, shown

    def merge_at(self, state: str) -> str:
        return code(self.change(c.MergeReviewed(TRIAL, state=state)))

    def merge_in_a_failover(self, state: str, *, is_committed: bool) -> str:
        """Depose the leader after its proposal, which the next one has or lacks."""
        self.submit(merge := self.changing(c.MergeReviewed(TRIAL, state=state)))
        for _ in range(2):
            self.leader.machine.run_pending()
        if not (proposals := self.leader.proposals()):
            return code(self.leader.take()[merge.id])
        for proposal in proposals if is_committed else ():
            self.append(*proposal.payloads)
        self.lead(3 - self.leader.id)
        return "" if is_committed else "lost"

    def update(self, keep: str = "") -> str:
        return code(self.change(c.UpdateBranch(TRIAL, keep=keep)))

    def status(self) -> Any:
        return unpack(self.change(c.BranchStatus(TRIAL)).body, 0, RESULTS)[0][:3]

    def graph(self, database: str) -> Graph:
        self.names(database)  # compares the servers
        found = rows(self.query(database, ENTITIES))
        return {(entity, id): facts(described) for entity, id, described in found}


def facts(described: dict[str, Any]) -> dict[tuple[str, str], Any]:
    found = {("label", label): True for label in described.get("labels", ())}
    found |= {("property", key): value for key, value in described["properties"].items()}
    return found | {(key, ""): described.get(key) for key in ("type", "start", "end")}


def with_changes(graph: Graph, shown: list[list[Any]]) -> Graph:
    """A graph after the changes that the rows of a diff show, and no others."""
    graph = deepcopy(graph)
    for entity, id, before, after in shown:
        if after is None:
            graph.pop((entity, id), None)
            continue
        old = {} if before is None else facts(before)
        held = graph.setdefault((entity, id), {})
        held |= {key: new for key, new in facts(after).items() if key not in old or old[key] != new}
        for key in old.keys() - facts(after).keys():
            held.pop(key, None)
    return graph


@pytest.fixture(params=["in the commit", "beside it"])
def bench(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Reviews:
    monkeypatch.setattr(branching, "_is_large", lambda *_: request.param == "beside it")
    bench = Reviews()
    bench.do("one", "CREATE (:P {name: 'a'})-[:R {w: 1}]->(:P {name: 'b'})")
    bench.branch()
    return bench


@pytest.mark.parametrize(
    "unseen",
    [
        "MATCH (n) DETACH DELETE n",
        "MATCH (n {name: 'a'}) SET n.x = 1.0",
        "MATCH (n {name: 'a'}) SET n:Q",
        "MATCH (n {name: 'a'}) REMOVE n.x",
        "MATCH ()-[r]->() SET r.w = 2",
        "CREATE INDEX FOR (n:P) ON (n.x)",
    ],
)
def test_a_merge_fails_on_any_other_state_than_the_one_named(bench: Reviews, unseen: str) -> None:
    bench.do(TRIAL, "MATCH (n {name: 'a'}) SET n.x = 1")
    state, _ = bench.review()
    before = bench.graph("one")
    bench.do(TRIAL, unseen)
    assert bench.merge_at(state) == "BranchChanged"
    assert bench.graph("one") == before
    assert bench.merge_at(bench.review()[0]) == ""


def test_a_state_outlasts_all_that_leaves_the_diff_alone(bench: Reviews) -> None:
    bench.add(TRIAL, "c")
    state, _ = bench.review()
    bench.add("one", "d")
    bench.do(TRIAL, "CALL gds.graph.project('g', '*', '*')", "CREATE (n) DELETE n")
    bench.restart()
    assert bench.update() == ""
    assert bench.merge_at(state) == "" and bench.names("one") == ["a", "b", "c", "d"]
    assert bench.merge_at(state) == "BranchChanged"


def test_a_write_just_before_the_commit_of_a_merge_fails_it(
    bench: Reviews, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(branching, "_is_large", lambda *_: True)
    bench.add(TRIAL, "c")
    merge = bench.changing(c.MergeReviewed(TRIAL, state=bench.review()[0]))
    tasks = bench.leader.for_readers = []
    bench.submit(merge)
    bench.settle()
    bench.leader.for_readers = None
    bench.add(TRIAL, "unseen")
    tasks.pop()()
    bench.settle()
    assert code(bench.leader.take()[merge.id]) == "BranchChanged"
    assert bench.names("one") == ["a", "b"]


def test_an_update_has_the_conflicts_of_a_merge_and_leaves_the_parent(bench: Reviews) -> None:
    bench.do(TRIAL, "MATCH (n {name: 'a'}) SET n.name = 'mine'", "CREATE ({name: 'c'})")
    bench.do("one", "MATCH (n {name: 'a'}) SET n.name = 'theirs'", "CREATE ({name: 'd'})")
    bench.do("one", "CREATE INDEX i FOR (n:P) ON (n.x)")
    bench.change(c.AlterDatabase("one", read_only=True))
    assert bench.status() == [2, 3, []]
    assert bench.update() == "MergeConflict" and bench.names(TRIAL) == ["b", "c", "mine"]
    assert bench.update(keep="branch") == ""
    for _ in range(2):
        assert bench.names(TRIAL) == ["b", "c", "d", "mine"]
        assert bench.names("one") == ["b", "d", "theirs"]
        assert bench.status() == [2, 0, []]
        bench.restart()


def test_an_update_refuses_data_that_breaks_a_constraint(bench: Reviews) -> None:
    bench.do(TRIAL, "CREATE (:P)")
    bench.do("one", "CREATE CONSTRAINT FOR (n:P) REQUIRE n.name IS NOT NULL")
    assert bench.update() == bench.update(keep="parent") == "MergeConflict"


def test_an_update_keeps_the_triggers_and_projections_of_the_branch(bench: Reviews) -> None:
    bench.do("one", TRIGGER.format("dropped"), TRIGGER.format("kept"))
    assert bench.status()[1] == 2 and bench.update() == "" and bench.status() == [0, 0, []]
    bench.do(TRIAL, "DROP TRIGGER dropped", TRIGGER.format("own"), "ENABLE TTL EVERY '1h'")
    bench.do(TRIAL, "CALL gds.graph.project('g', '*', '*')")
    bench.do("one", TRIGGER.format("new"))
    bench.restart()
    assert bench.update() == ""
    bench.names(TRIAL)
    assert values(bench.query(TRIAL, "CALL gds.graph.list() YIELD graphName")) == ["g"]
    _, behind, (triggers, time_to_live) = bench.status()
    assert behind == 0 and "(`dropped`, `own`)" in triggers and "live runs" in time_to_live


def test_the_stopped_time_to_live_of_a_new_branch_is_no_difference(bench: Reviews) -> None:
    bench.do("one", "ENABLE TTL EVERY '1h'")
    assert "time to live differs" in bench.status()[2][0]
    assert bench.update() == "" and bench.status() == [0, 0, []]


def test_a_branch_of_the_past_is_marked_until_it_is_renewed(bench: Reviews) -> None:
    def is_marked() -> bool:
        return bench.leader.machine.replica.databases.named(TRIAL).record.is_of_past

    bench.change(c.AlterDatabase("one", past_seconds=3_600))
    past = bookmark_of(bench.add("one", "c").index)
    bench.add("one", "d")
    bench.branch(as_of=past, if_taken=c.IfTaken.REPLACE)
    bench.restart()
    assert is_marked() and bench.update() == "" and not is_marked()


@pytest.mark.parametrize("own", [TRIGGER.format("audit"), "ENABLE TTL EVERY '1h'"])
def test_a_merge_discards_no_definition_of_the_branch(bench: Reviews, own: str) -> None:
    bench.do(TRIAL, own, "CREATE (:P {name: 'c'})")
    assert b"would discard them" in bench.merge().body
    assert (bench.names("one"), bench.names(TRIAL)) == (["a", "b"], ["a", "b", "c"])
    bench.do("one", own)
    assert code(bench.merge()) == "" and bench.names("one") == ["a", "b", "c"]


def test_a_merge_does_not_lose_a_dropped_trigger_but_may_end_a_pause(bench: Reviews) -> None:
    bench.do("one", TRIGGER.format("audit"))
    assert bench.update() == ""
    bench.do(TRIAL, "CALL apoc.trigger.pause('audit')")
    assert code(bench.merge()) == ""
    bench.do(TRIAL, "DROP TRIGGER audit")
    assert b"changes to triggers (`audit`)" in bench.merge().body


def test_a_log_with_updates_is_replayed_without_its_branches(bench: Reviews) -> None:
    bench.add(TRIAL, "c")
    assert bench.update() == "" and code(bench.merge()) == ""
    replica = Replica()
    replica.has_branches = False
    for entry in bench.log:
        replica.apply(entry)
    leaders = bench.leader.machine.replica.databases.named("one").view()
    assert digest(replica.databases.named("one").view()) == digest(leaders)


def run_reviews(seed: int, steps: int) -> Counter[str]:
    """Draw writes, updates, reviews, merges and failovers, and count what the merges answer."""
    random = Random(seed)
    bench = Reviews()
    bench.branch()
    state, shown = bench.review()
    outcomes = Counter[str]()
    for step in range(steps):
        action = random.choice([TRIAL, TRIAL, "one", "update", "review", "merge", "merge", "fail"])
        parent = bench.graph("one")
        if action in (TRIAL, "one"):
            keys = values(bench.query(action, "MATCH (n) RETURN n.k"))
            bench.do(action, statement(random, keys, step))
            if action == TRIAL and random.random() < 0.4:
                state, shown = bench.review()
        elif action == "review":
            state, shown = bench.review()
        elif action == "fail":
            if random.random() < 0.5:
                bench.restart()
            else:
                bench.lead(3 - bench.leader.id)
        elif action == "update":
            expected = with_changes(parent, bench.review()[1])
            if bench.update() == "":
                assert bench.graph(TRIAL) == expected, (seed, step)
            else:
                assert bench.update(random.choice(["parent", "branch"])) == ""
                outcomes["conflicting update"] += 1
            assert bench.status()[1] == 0 and bench.graph("one") == parent, (seed, step)
        else:
            is_reviewed = bench.review()[1] == shown
            if random.random() < 0.5:
                outcome = bench.merge_at(state)
            else:
                outcome = bench.merge_in_a_failover(state, is_committed=random.random() < 0.6)
            assert outcome in (("", "lost", "MergeConflict") if is_reviewed else ("BranchChanged",))
            expected = parent if outcome else with_changes(parent, shown)
            assert bench.graph("one") == expected, (seed, step)
            outcomes[outcome or ("merged" if shown else "empty")] += 1
    return outcomes


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(2))
def test_the_parent_gains_exactly_what_the_last_review_showed(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(branching, "_is_large", lambda *_: seed % 2)
    outcomes = run_reviews(seed, 100)
    assert outcomes["merged"] and outcomes["BranchChanged"] and outcomes["lost"]


@pytest.mark.slow
def test_many_randomized_reviews(monkeypatch: pytest.MonkeyPatch) -> None:
    outcomes = Counter[str]()
    for seed in range(2, 22):
        monkeypatch.setattr(branching, "_is_large", lambda *_, seed=seed: seed % 2)
        outcomes += run_reviews(seed, 150)
    assert outcomes["MergeConflict"] and outcomes["conflicting update"]
