"""Branches on state machines: forks, ids, diffs, merges, and random histories of all of them."""

from random import Random
from typing import Any

import pytest

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.database.databases import branches
from rayft.actors.database.databases import changes as c
from rayft.actors.database.past import past
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.conflict_rows import decode_row
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.state_machine.forks import branching
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.raft.ready import RefusalReason
from rayft.bolt.limits import RESULTS
from rayft.bolt.packer import Packer
from rayft.bolt.packstream import unpack
from rayft.bolt.records import decode_messages
from rayft.graph.storage.digest import digest
from tests.unit.actors.database.state_machine.test_many_databases import Bench, code, values

pytestmark = pytest.mark.extended(needs="whole servers")

TRIAL = "one@trial"
DIFF = "CALL rayft.branch.diff() YIELD change, entity, before, after RETURN *"


def rows(reply: Reply) -> list[list[Any]]:
    assert code(reply) == "", reply.body
    return [list(record.values) for record in decode_messages(reply.body, DIALECTS[0])]


class Branches(Bench):
    def do(self, database: str, *queries: str) -> None:
        for query in queries:
            reply = self.query(database, query)
            assert code(reply) == "", reply.body

    def branch(self, name: str = "trial", parent: str = "one", **fields: Any) -> None:
        assert code(self.change(c.CreateBranch(name, parent, **fields))) == ""

    def merge(self, name: str = TRIAL) -> Reply:
        return self.change(c.MergeBranch(name))

    def restart(self) -> None:
        """Start the follower from a checkpoint of the leader, and let it lead."""
        other = self.servers[3 - self.leader.id]
        other.restore_from(self.leader)
        self.lead(other.id)


@pytest.fixture
def bench() -> Branches:
    bench = Branches()
    bench.do("one", "CREATE (:P {name: 'a'})-[:R {w: 1}]->(:P {name: 'b'})")
    bench.branch()
    return bench


def test_a_branch_and_its_parent_see_nothing_of_each_other(bench: Branches) -> None:
    bench.add(TRIAL, "c")
    bench.add("one", "d")
    bench.do(TRIAL, "MATCH (n {name: 'a'}) DETACH DELETE n", "CREATE INDEX i FOR (n:P) ON (n.x)")
    for _ in range(2):
        assert (bench.names("one"), bench.names(TRIAL)) == (["a", "b", "d"], ["b", "c"])
        assert not rows(bench.query("one", "SHOW INDEXES WHERE name = 'i'"))
        bench.restart()
    assert code(bench.change(c.ResetBranch("trial", session="one@other"))) == ""
    assert bench.names(TRIAL) == ["a", "b", "d"] and not rows(bench.query(TRIAL, DIFF))


def test_ids_never_collide_though_a_new_leader_opens_no_branch(bench: Branches) -> None:
    bench.branch("other")
    created = "CREATE (n)-[r:R]->(n) RETURN [id(n), id(r)]"
    ids = []
    for place in (TRIAL, "one", "one@other", TRIAL, "one@other", "one"):
        ids += values(bench.query(place, created))
        bench.restart()
    assert not bench.leader.machine.replica.databases.named(TRIAL).is_open
    assert len({node for node, _ in ids}) == len({edge for _, edge in ids}) == 6


def test_a_diff_has_both_sides_and_survives_a_restart(bench: Branches) -> None:
    bench.do(TRIAL, "MATCH (n {name: 'a'})-[r]->() SET n:Q, n.x = 1 DELETE r", "CREATE (:N)")
    bench.do(TRIAL, "CREATE CONSTRAINT u FOR (n:P) REQUIRE n.name IS UNIQUE")
    bench.do("one", "MATCH (n) SET n.late = true")
    rule = {"name": "u", "type": "UNIQUE", "entityType": "NODE"}
    expected = [
        [rule | {"labelsOrTypes": ["P"], "properties": ["name"]}, None, "created", "constraint"],
        [
            {"labels": ["P", "Q"], "properties": {"name": "a", "x": 1}},
            {"labels": ["P"], "properties": {"name": "a"}},
            "changed",
            "node",
        ],
        [{"labels": ["N"], "properties": {}}, None, "created", "node"],
        [
            None,
            {"type": "R", "start": 0, "end": 1, "properties": {"w": 1}},
            "deleted",
            "relationship",
        ],
    ]
    assert rows(bench.query(TRIAL, DIFF)) == expected
    bench.restart()
    assert rows(bench.query(TRIAL, DIFF)) == expected
    assert b"is not a branch" in bench.query("one", DIFF).body


def test_a_branch_shares_indexes_with_its_parent_after_a_restart(bench: Branches) -> None:
    bench.do("one", "CREATE FULLTEXT INDEX words FOR (n:P) ON EACH [n.name]")
    bench.do("one", "CREATE VECTOR INDEX near FOR (n:P) ON n.vector")
    bench.do("one", "UNWIND range(1, 300) AS i CREATE (:P {vector: [1, i]})")
    bench.do("one", "CREATE (:P {name: 'old fox'}), (:P {name: 'lost fox'}), ({name: 'late fox'})")
    bench.change(c.ResetBranch(TRIAL))
    bench.do(TRIAL, "CREATE (:P {name: 'new fox'})", "MATCH (n {name: 'late fox'}) SET n:P")
    bench.do("one", "MATCH (n {name: 'old fox'}) SET n.name = 'hen'")
    bench.do("one", "MATCH (n {name: 'lost fox'}) DELETE n", "CREATE (:P {name: 'our fox'})")
    bench.restart()
    search = "CALL db.index.fulltext.queryNodes('words', 'fox') YIELD node RETURN node.name"
    in_branch = ["late fox", "lost fox", "new fox", "old fox"]
    assert sorted(values(bench.query(TRIAL, search))) == in_branch
    assert values(bench.query("one", search)) == ["our fox"]
    one, trial = (bench.leader.machine.replica.databases.named(n).head for n in ("one", TRIAL))
    (own,), (shared,) = (root.searches["near"].recent_segments() for root in (one, trial))
    assert own.segment is shared.segment


def test_a_diff_shows_the_writes_of_its_own_transaction(bench: Branches) -> None:
    transaction = bench.open(TRIAL, "CREATE (:N)")
    assert [row[2] for row in rows(bench.run(transaction, DIFF))] == ["created"]


def test_a_merge_is_one_entry_and_renews_the_branch(bench: Branches) -> None:
    bench.do(TRIAL, "CREATE INDEX i FOR (n:P) ON (n.name)", "MATCH (n {name: 'a'}) SET n.x = 1")
    bench.add(TRIAL, "c", idempotency_key=b"once")
    bench.do("one", "MATCH (n {name: 'a'}) SET n.y = 2", "CREATE ({name: 'd'})")
    overtaken = bench.open("one", "MATCH (n {name: 'a'}) SET n.z = 5 RETURN n.x")
    late = bench.open(TRIAL, "")
    entries = len(bench.log)
    assert code(bench.merge()) == "" and len(bench.log) == entries + 1
    assert code(bench.commit(overtaken)) == "Outdated"
    assert code(bench.commit(late)) == "DatabaseUnavailable"
    bench.add(TRIAL, "c", idempotency_key=b"once")
    assert bench.names("one") == bench.names(TRIAL) == ["a", "b", "c", "d"]
    assert values(bench.query("one", "MATCH (n:P {name: 'a'}) RETURN n.x + n.y")) == [3]
    assert rows(bench.query("one", "SHOW INDEXES WHERE name = 'i'"))
    assert not rows(bench.query(TRIAL, DIFF))


def test_conflicts_are_listed_and_nothing_is_done(bench: Branches) -> None:
    bench.do(TRIAL, "MATCH (n) SET n.x = 1", "CREATE ({name: 'c'})")
    bench.do("one", "MATCH (n {name: 'a'}) SET n.x = 2", "MATCH (n {name: 'b'}) DETACH DELETE n")
    refusal = bench.merge()
    assert (
        code(refusal) == "MergeConflict"
        and b"node 0 (:P {name: 'a'}) `x`: both have" in refusal.body
    )
    listed, _ = unpack(bench.change(c.BranchConflicts(TRIAL)).body, 0, RESULTS)
    rows = map(decode_row, listed)
    assert sorted(row[:3] for row in rows) == [["node", 0, "x"], ["node", 1, None]]
    assert (bench.names("one"), bench.names(TRIAL)) == (["a"], ["a", "b", "c"])


def test_a_merge_keeps_the_constraints_and_settings_of_the_parent(bench: Branches) -> None:
    bench.do(TRIAL, "CREATE (:P {name: 'c'})")
    bench.do(
        "one", "CREATE (:P {name: 'c'})", "CREATE CONSTRAINT FOR (n:P) REQUIRE n.name IS UNIQUE"
    )
    assert code(bench.merge()) == "MergeConflict"
    bench.do("one", "MATCH (n {name: 'c'}) DELETE n")
    bench.change(c.AlterDatabase("one", read_only=True))
    assert code(bench.merge()) == "WriteOnReadOnlyAccessDatabase"
    bench.do(TRIAL, "UNWIND range(1, 9000) AS i CREATE ({i: i})")
    bench.change(c.AlterDatabase("one", read_only=False, memory_bytes_max=2**16))
    assert code(bench.merge()) == "LimitReached" and bench.names("one") == ["a", "b"]


def test_a_merge_that_raft_refuses_is_undone(bench: Branches) -> None:
    bench.add(TRIAL, "c")
    bench.submit(bench.changing(c.MergeBranch(TRIAL)))
    bench.leader.machine.run_pending()
    (proposal,) = bench.leader.proposals()
    bench.leader.machine.proposal_refused(proposal.token, RefusalReason.OVERLOADED)
    bench.add("one", "d")
    assert (bench.names("one"), bench.names(TRIAL)) == (["a", "b", "d"], ["a", "b", "c"])


@pytest.mark.parametrize(
    ("database", "meanwhile", "attempts", "outcome"),
    [
        ("one", ["CREATE (:P {name: 'd'})-[:R]->(:P)", "MATCH (n {name: 'b'}) SET n.x = 2"], 1, ""),
        ("one", ["CREATE (:P {name: 'd'})", "MATCH (n {name: 'd'}) DELETE n"], 1, ""),
        ("one", ["CREATE (:Novel {key: 1})"], 1, ""),
        ("one", ["MATCH (n {name: 'a'}) SET n.y = 2"], 2, ""),
        ("one", ["CREATE INDEX j FOR (n:P) ON (n.x)"], 2, ""),
        ("one", ["MATCH (n {name: 'a'}) SET n.x = 2"], 2, "MergeConflict"),
        ("one", ["CREATE (:P {name: 'c'})"], 2, "MergeConflict"),
        (TRIAL, ["CREATE (:P {name: 'late'})"], 2, ""),
    ],
)
def test_writes_go_on_while_a_large_merge_is_worked_out(
    bench: Branches,
    monkeypatch: pytest.MonkeyPatch,
    database: str,
    meanwhile: list[str],
    attempts: int,
    outcome: str,
) -> None:
    monkeypatch.setattr(branching, "_is_large", lambda *_: True)
    bench.do(TRIAL, "MATCH (n {name: 'a'}) SET n.x = 1", "CREATE (:P {name: 'c'})")
    bench.do(TRIAL, "CREATE CONSTRAINT FOR (n:P) REQUIRE n.name IS UNIQUE")
    tasks = bench.leader.for_readers = []
    bench.submit(request := bench.changing(c.MergeBranch(TRIAL)))
    bench.settle()
    bench.leader.for_readers = None
    assert bench.leader.machine.replica.databases.named(TRIAL).used_at > bench.now
    bench.do(database, *meanwhile)
    expected = {*bench.names("one"), *([] if outcome else bench.names(TRIAL))}
    bench.leader.for_readers = tasks
    for _ in range(attempts):
        tasks.pop()()
        bench.settle()
    bench.leader.for_readers = None
    assert not tasks and code(bench.leader.take()[request.id]) == outcome
    assert set(bench.names("one")) == expected


def test_a_merge_is_in_the_change_log_of_the_parent(bench: Branches) -> None:
    change = Packer().pack({"mode": "FULL", "branch": 1})
    assert (
        code(bench.answer(bench.request(requests.ChangeLog, change=change, database="one"))) == ""
    )
    bench.change(c.ResetBranch(TRIAL))
    bench.do(TRIAL, "CREATE (:N {x: 1})", "MATCH (n {name: 'a'}) SET n.x = 2")
    assert code(bench.query(TRIAL, "CALL db.cdc.current()")) == "Disabled"
    bench.merge()
    bench.lead(2)
    read = "CALL db.cdc.earliest() YIELD id AS s CALL db.cdc.query(s) YIELD txId, event RETURN "
    found = rows(bench.query("one", read + "txId, event.operation, event.state.after.properties"))
    assert len({row[0] for row in found}) == 1
    assert {row[1]: row[2] for row in found} == {"c": {"x": 1}, "u": {"name": "a", "x": 2}}


def test_a_lost_merge_leaves_nothing_in_a_parent_that_was_closed(bench: Branches) -> None:
    bench.restart()
    bench.add(TRIAL, "c")
    deposed, replica = bench.leader, bench.leader.machine.replica
    parent = replica.databases.named("one")
    parent.replace_graph(parent.view().fork())  # as closing an idle graph and opening it do
    bench.submit(bench.changing(c.MergeBranch(TRIAL)))
    deposed.machine.run_pending()
    assert deposed.proposals() and parent.view().node_count == 2
    bench.lead(3 - deposed.id)
    assert parent.view().node_count == 2


def test_a_branch_expires_by_the_clock_of_whoever_leads(bench: Branches) -> None:
    for server in bench.servers.values():
        server.time_of_day = lambda: bench.now
    bench.branch("brief", lifetime_ms=5_000)
    bench.restart()
    for seconds, outcome in ((4, ""), (2, "DatabaseNotFound")):
        bench.now += seconds
        bench.leader.machine.sweep(bench.now)
        bench.settle()
        assert code(bench.query("one@brief", "RETURN 1")) == outcome
    assert bench.names(TRIAL) == ["a", "b"]


def test_branches_follow_the_names_of_their_parent(bench: Branches) -> None:
    bench.change(c.RenameDatabase("one", "first"))
    bench.change(c.CreateAlias("nick", "first"))
    assert bench.names("first@trial") == bench.names("NICK@Trial") == ["a", "b"]
    assert code(bench.query(TRIAL, "RETURN 1")) == "DatabaseNotFound"
    assert code(bench.change(c.DropBranch("trial", "nick"))) == ""
    assert code(bench.change(c.DropDatabase("first", with_aliases=True))) == ""


@pytest.mark.parametrize(
    ("change", "words"),
    [
        (c.DropDatabase("one"), "has the branches one@trial"),
        (c.CreateDatabase("one", c.IfTaken.REPLACE), "has the branches one@trial"),
        (c.CreateDatabase(TRIAL, c.IfTaken.REPLACE), "is a branch"),
        (c.RenameDatabase(TRIAL, "free"), "is a branch"),
        (c.CreateAlias("nick", TRIAL), "cannot have an alias"),
        (c.CreateBranch("trial", "one"), "already exists"),
        (c.CreateBranch("more", TRIAL), "cannot have branches"),
        (c.CreateBranch("more", "system"), "has no graph"),
        (c.CreateBranch("more", "none"), "does not exist"),
        (c.CreateBranch("two@more", "one"), "is not a branch of 'one'"),
        (c.CreateBranch("a b", "one"), "cannot be the name"),
        (c.CreateBranch("", "one"), "cannot be the name"),
        (c.CreateBranch("more", "one"), "which is the limit"),
        (c.MergeBranch("none", "one"), "There is no branch 'one@none'"),
    ],
)
def test_refusals(
    bench: Branches, change: c.Change, words: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(branches, "BRANCHES_MAX", 1)
    assert words in bench.change(change).body.decode()


@pytest.mark.parametrize("database", ["one", TRIAL])
def test_neither_side_takes_the_ids_of_another_graph(bench: Branches, database: str) -> None:
    change = Packer().pack({"source": "elsewhere:1", "replace": True, "branch": 1})
    follow = bench.request(requests.ChangeLog, change=change, database=database)
    assert b"cannot follow another database" in bench.answer(follow).body
    restore = bench.request(
        requests.Restore,
        "RESTORE DATABASE BEGIN",
        parameters={"blocks": "", "replace": True},
        database=database,
    )
    words = b"cannot be restored" if database == TRIAL else b"would discard the branches"
    assert words in bench.answer(restore).body


def test_a_log_replays_without_its_branches(bench: Branches) -> None:
    bench.add(TRIAL, "c")
    bench.merge()
    bench.add(TRIAL, "d")
    bench.change(c.DropBranch(TRIAL))
    replica = Replica()
    replica.has_branches = False
    for entry in bench.log:
        replica.apply(entry)
        assert not replica.databases.directory.branches
    leaders = bench.leader.machine.replica.databases.named("one").view()
    assert digest(replica.databases.named("one").view()) == digest(leaders)


# ----------------------------------------------------------------------------- random histories

NODES = "MATCH (n) RETURN n.k, labels(n), properties(n) ORDER BY n.k"
EDGES = "MATCH (a)-[r]->(b) RETURN r.k, a.k, b.k, type(r), properties(r) ORDER BY r.k"
INDEXED = "MATCH (n:A) WHERE n.v >= 0 RETURN n.k ORDER BY n.k"


def contents(bench: Branches, database: str) -> Any:
    nodes = [[k, sorted(labels), held] for k, labels, held in rows(bench.query(database, NODES))]
    return nodes, rows(bench.query(database, EDGES)), rows(bench.query(database, INDEXED))


def statement(random: Random, keys: list[int], new: int) -> str:
    """A write whose effect does not depend on what else has happened to the nodes that it names."""
    if len(keys) < 3 or random.random() < 0.3:
        return f"CREATE (:{random.choice('AB')} {{k: {new}, v: {new}, s: 's{new}'}})"
    one, other = random.choices(keys, k=2)
    return f"MATCH (n {{k: {one}}}) " + random.choice(
        (
            f"SET n.v = {new}",
            f"SET n.s = 's{new}', n.p{new % 4} = [{new}]",
            f"SET n:L{new}",
            f"MATCH (m {{k: {other}}}) CREATE (n)-[:T{new % 3} {{k: {new}}}]->(m)",
            f"MATCH (m {{k: {other}}}) CREATE (n)-[:T{new % 3} {{k: {new}}}]->(m)",
            "DETACH DELETE n",
        )
    )


def run_history(seed: int, steps: int) -> None:
    random, bench, alone = Random(seed), Branches(), Branches()
    # The statements that make each database, and how many of them a branch has from its parent.
    made: dict[str, list[str]] = {"one": ["CREATE INDEX FOR (n:A) ON (n.v)"]}
    inherited: dict[str, int] = {}
    bench.do("one", *made["one"])
    bench.change(c.AlterDatabase("one", past_seconds=10**6))
    dumps: list[tuple[str, list[str], Any]] = []  # of "one", with a bookmark and its statements

    def use_the_past() -> None:
        dumps.append((bookmark_of(len(bench.log)), made["one"].copy(), contents(bench, "one")))
        bookmark, statements, _ = random.choice(dumps)
        if random.random() < 0.5:
            bench.branch("old", if_taken=c.IfTaken.REPLACE, as_of=bookmark)
            name = "one@old"
        else:
            assert code(bench.change(c.ResetDatabase("one", bookmark))) == ""
            name = "one"
        made[name], inherited[name] = statements.copy(), len(statements)

    def check(name: str) -> None:
        alone.change(c.CreateDatabase("two", c.IfTaken.REPLACE))
        alone.do("two", *made[name])
        assert contents(bench, name) == contents(alone, "two"), (seed, name)
        bench.names(name)

    for step in range(steps):
        name, chance = random.choice(list(made)), random.random()
        if chance < 0.7:
            keys = values(bench.query(name, "MATCH (n) RETURN n.k"))
            made[name].append(statement(random, keys, step))
            bench.do(name, made[name][-1])
        elif chance < 0.75:
            bench.restart()
        elif chance > 0.93:
            use_the_past()
        elif name == "one":
            name = f"one@b{random.randrange(3)}"
            bench.branch(name, if_taken=c.IfTaken.REPLACE)
            made[name], inherited[name] = made["one"].copy(), len(made["one"])
        elif chance < 0.8:
            check(name)
            assert code(bench.change(c.DropBranch(name))) == ""
            del made[name]
        elif (outcome := code(bench.merge(name))) == "":
            made["one"] += made[name][inherited[name] :]
            made[name], inherited[name] = made["one"].copy(), len(made["one"])
        else:
            assert outcome == "MergeConflict"
    for name in made:
        check(name)
    for bookmark, _, dump in dumps:
        assert contents(bench, f"one@{bookmark}") == dump, (seed, bookmark)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(2))
def test_branches_equal_databases_built_alone_and_past_states_their_dumps(seed: int) -> None:
    run_history(seed, 80)


@pytest.mark.slow
def test_many_random_histories(monkeypatch: pytest.MonkeyPatch) -> None:
    for seed in range(2, 12):
        monkeypatch.setattr(past, "WORK_MAX", 100 * seed)
        monkeypatch.setattr(branching, "_is_large", lambda *_, seed=seed: seed % 2)
        run_history(seed, 120)
