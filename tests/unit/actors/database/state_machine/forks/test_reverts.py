"""Reverts on state machines, the authors of states, and randomized histories against a model."""

from copy import deepcopy
from random import Random

import pytest

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.database.databases import changes as c
from rayft.actors.database.past import authors, past
from rayft.actors.database.past.journal import journal_in
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.conflict_rows import decode_revert_row
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.pending_write_sets import apply_logged
from rayft.actors.database.state_machine.trigger_backlogs import TriggerBacklogs
from rayft.bolt.limits import RESULTS
from rayft.bolt.packer import Packer
from rayft.bolt.packstream import unpack
from rayft.graph.storage.digest import digest
from tests.unit.actors.database.state_machine.forks.test_branches import rows
from tests.unit.actors.database.state_machine.forks.test_past import HOUR, History
from tests.unit.actors.database.state_machine.test_many_databases import code, values

pytestmark = pytest.mark.extended(needs="whole servers")

AUTHORS = "CALL rayft.past.states() YIELD operation, metadata, commits"
LINKS = "MATCH (a)-[r]->(b) RETURN a.name + b.name + r.w"


class Reverts(History):
    def mark(self):
        return bookmark_of(len(self.log))

    def span(self, *queries):
        """Run writes, and return the states before and after them."""
        before = self.mark()
        self.do("one", *queries)
        return before, self.mark()

    def revert(self, span, **fields):
        return self.change(c.Revert("one", *span, **fields))

    def conflicts(self, span):
        listed = unpack(self.change(c.RevertConflicts("one", *span)).body, 0, RESULTS)[0]
        return [decode_revert_row(row)[4] for row in listed]

    def digests(self):
        replicas = (server.machine.replica for server in self.servers.values())
        return {digest(replica.databases.named("one").view()) for replica in replicas}

    def in_journals(self, text):
        """Whether each server's stored past has these bytes."""
        found = set()
        for server in self.servers.values():
            replica = server.machine.replica
            stored = replica.pasts.get(replica.databases.named("one").record.number).stored_roots()
            journals = [journal_in(journal) for _, journal in stored.values()]
            found.add(any(text in record for one in journals for _, record in one.transactions(0)))
        return found

    def named(self, query, **metadata):
        return self.write(query, database="one", metadata=Packer().pack(metadata))


@pytest.fixture
def bench():
    bench = Reverts()
    bench.do("one", "CREATE CONSTRAINT u FOR (n:P) REQUIRE n.name IS UNIQUE")
    bench.do("one", "CREATE (:P {name: 'a', x: 1})-[:R {w: 1}]->(:P {name: 'b'})")
    return bench


# --------------------------------------------------------------------- authors


@pytest.mark.parametrize("work", [0, past.WORK_MAX])
def test_states_name_their_authors_on_every_server(bench, work, monkeypatch):
    monkeypatch.setattr(past, "WORK_MAX", work)
    before = bench.mark()
    for load in (1, 1, 2):
        bench.named("CREATE ()", load=load)
    bench.named("MATCH (n:Nothing) DELETE n", load=3)
    bench.settle()
    bench.branch()
    bench.add("one@trial", "c")
    bench.merge()
    bench.change(c.ResetDatabase("one", before))
    for _ in range(2):
        listed = rows(bench.query("one", AUTHORS))
        assert listed[:4] == [
            ["reset", {"rayft.to": before}, 1],
            ["merge", {"rayft.branch": "one@trial"}, 1],
            [None, {"load": 1}, 2],
            [None, {"load": 2}, 1],
        ]
        assert listed[-1] == [None, None, None]
        states = values(bench.query("one", "CALL rayft.past.states() YIELD bookmark"))
        assert len(states) == len(set(states)) == len(listed) - 1
        bench.restart()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("work", [0, past.WORK_MAX])
@pytest.mark.parametrize("how", ["erased", "expired"])
def test_metadata_goes_with_the_state_before_its_commit(bench, how, work, monkeypatch):
    monkeypatch.setattr(past, "WORK_MAX", work)
    bench.named("CREATE ()", subject="ada@example.com")
    bench.settle()
    bench.wait(1)
    assert bench.in_journals(b"ada@example.com") == {True}
    if how == "erased":
        bench.change(c.ErasePast("one"))
    for _ in range(2):
        bench.wait(HOUR if how == "expired" else 1)
    assert rows(bench.query("one", AUTHORS)) == [[None, None, None]]
    assert bench.in_journals(b"ada@example.com") == {False}


def test_only_a_past_puts_authors_into_the_log(bench):
    bench.query("two", "CREATE ()", metadata=Packer().pack({"load": 1}))
    assert not log_commands.authors_of(bench.log[-1].data)
    bench.span("CREATE ()")
    assert log_commands.authors_of(bench.log[-1].data)


@pytest.mark.parametrize("size", [1, 600_000])
@pytest.mark.parametrize("head", [b"", b"a", b"a" * 300_000])
def test_an_entry_gives_back_its_time_its_authors_and_its_payload(head, size):
    payload = log_commands.encode_transactions([], [b"w" * size])
    pieces = [data for _, data in log_commands.split(payload, 7, head)]
    assert log_commands.join(pieces) == (payload, 7)
    assert log_commands.authors_of(pieces[0]) == head and log_commands.is_transactions(pieces[0])


def test_too_much_metadata_for_one_entry_is_marked_as_omitted():
    many = [authors.Author("ada", Packer().pack({"a": f"{n:4000}"}), "") for n in range(99)]
    (encoded,) = authors.authors_by_database(authors.encode_authors({1: many})).values()
    ((author, commits),) = authors.decode_authors(encoded)
    assert (author.identity, commits) == ("ada", 99) and b"rayft.omitted" in author.metadata


# --------------------------------------------------------------------- reverts


def test_a_revert_keeps_later_commits_and_can_be_reverted(bench):
    span = bench.span(
        "MATCH (a {name: 'a'}) DETACH DELETE a",
        "CREATE (:P {name: 'a'}), (:P {name: 'bad'})",
        "CREATE INDEX i FOR (n:P) ON (n.x)",
    )
    bench.do("one", "CREATE (:P {name: 'good'})")
    before = bench.mark()
    assert code(bench.revert(span)) == ""
    assert (bench.names("one"), values(bench.query("one", LINKS))) == (["a", "b", "good"], ["ab1"])
    assert not rows(bench.query("one", "SHOW INDEXES WHERE name = 'i'"))
    named = {"rayft.before": span[0], "rayft.after": span[1]}
    assert rows(bench.query("one", AUTHORS))[0] == ["revert", named, 1]
    assert code(bench.revert((before, bench.mark()))) == ""
    assert bench.names("one") == ["a", "b", "bad", "good"]


@pytest.mark.parametrize(
    ("bad", "later", "kind", "if_present", "if_past"),
    [
        ("SET a.x = 2", "MATCH (a {name: 'a'}) SET a.x = 3", "property", "a3 b ab1", "a1 b ab1"),
        ("SET a.x = 2", "MATCH (a {name: 'a'}) DETACH DELETE a", "deletedLater", "b", "a1 b ab1"),
        (
            "CREATE (:P {name: 'c'})",
            "MATCH (c {name: 'c'}) SET c.x = 4",
            "usedLater",
            "a1 b c4 ab1",
            "a1 b ab1",
        ),
        ("SET a.x = 2", "MATCH (a {name: 'a'}) SET a.x = 2", "property", "a2 b ab1", "a1 b ab1"),
        ("SET r.w = 2", "MATCH ()-[r]->() SET r.w = 2", "property", "a1 b ab2", "a1 b ab1"),
        (
            "CREATE (:P {name: 'c', x: 4})",
            "MERGE (c:P {name: 'c'}) SET c.x = 4",
            "usedLater",
            "a1 b c4 ab1",
            "a1 b ab1",
        ),
        ("DETACH DELETE a", "CREATE (:P {name: 'a', x: 5})", "duplicate", "a5 b ab1", "a1 b ab1"),
        (
            "DELETE r",
            "MATCH (a {name: 'a'}), (b {name: 'b'}) CREATE (a)-[:R {w: 2}]->(b)",
            "recreated",
            "a1 b ab2",
            "a1 b ab1 ab2",
        ),
    ],
)
@pytest.mark.parametrize("keep", ["present", "past"])
def test_conflicts_are_named_and_resolved(bench, bad, later, kind, if_present, if_past, keep):
    span = bench.span(f"MATCH (a)-[r]->() {bad}")
    bench.do("one", later)
    unchanged = bench.digests()
    refusal = bench.revert(span)
    assert code(refusal) == "MergeConflict" and b"a later commit has" in refusal.body
    assert (bench.conflicts(span), bench.digests()) == ([kind], unchanged)
    assert code(bench.revert(span, keep=keep)) == ""
    nodes = values(bench.query("one", "MATCH (n) RETURN n.name + coalesce(n.x, '')"))
    found = " ".join(sorted(nodes) + sorted(values(bench.query("one", LINKS))))
    assert found == (if_present if keep == "present" else if_past) and len(bench.digests()) == 1


def test_a_load_that_is_repeated_keeps_all_its_values(bench):
    load = "UNWIND range(1, 200) AS i MERGE (n:P {name: 'n' + i}) SET n.x = i %% %d, n.y = 0, n:L"
    bench.do("one", "UNWIND range(1, 100) AS i CREATE (:P {name: 'n' + i, x: -1, y: -1})")
    span = bench.span(load % 190)
    bench.do("one", load % 999)
    loaded = bench.digests()
    assert sorted(bench.conflicts(span)) == ["property"] * 200 + ["usedLater"] * 100
    assert (code(bench.revert(span, keep="present")), bench.digests()) == ("", loaded)


def test_the_write_that_ends_a_period_counts_as_a_later_one(bench, monkeypatch):
    monkeypatch.setattr(past, "WORK_MAX", 150)
    for value in range(2, 8):
        span = bench.span(write := f"MATCH (a {{name: 'a'}}) SET a.x = {value}")
        bench.do("one", write)
        assert bench.conflicts(span) == ["property"]


@pytest.mark.parametrize("undone_by", ["revert", "reset"])
def test_commits_that_were_undone_protect_nothing(bench, undone_by):
    first = bench.span("CREATE (:P {name: 'c', x: 1})")
    second = bench.span("MATCH (c {name: 'c'}) SET c.x = 2")
    undo = c.Revert("one", *second) if undone_by == "revert" else c.ResetDatabase("one", second[0])
    assert code(bench.change(undo)) == ""
    assert (code(bench.revert(first)), bench.names("one")) == ("", ["a", "b"])


def test_a_repeated_revert_restores_nothing_twice(bench):
    span = bench.span("MATCH ()-[r]->() DELETE r")
    tasks = bench.leader.for_readers = []
    both = [bench.changing(c.Revert("one", *span)) for _ in range(2)]
    bench.submit(*both)
    for _ in range(8):
        bench.settle()
        while tasks:
            tasks.pop()()
    replies = bench.leader.take()
    bench.leader.for_readers = None
    assert sorted(code(replies[one.id]) for one in both) == ["", ""]
    assert values(bench.query("one", LINKS)) == ["ab1"]


@pytest.mark.parametrize(
    ("meanwhile", "outcome", "names"),
    [
        ("CREATE (:P {name: 'good'})", "", ["a", "b", "good"]),
        ("MATCH (n {name: 'bad'}) SET n.x = 1", "MergeConflict", ["a", "b", "bad"]),
        ("MATCH (n {name: 'bad'}) CREATE (n)-[:R]->(n)", "MergeConflict", ["a", "b", "bad"]),
        (c.ErasePast("one"), "PastUnavailable", ["a", "b", "bad"]),
    ],
)
def test_what_happens_while_a_revert_is_computed_counts(bench, meanwhile, outcome, names):
    span = bench.span("CREATE (:P {name: 'bad'})")
    values(bench.at(span[0]))  # the state is cached now
    tasks = bench.leader.for_readers = []
    bench.submit(revert := bench.changing(c.Revert("one", *span)))
    bench.settle()
    bench.leader.for_readers = None
    is_query = isinstance(meanwhile, str)
    assert code(bench.query("one", meanwhile) if is_query else bench.change(meanwhile)) == ""
    (task,) = tasks
    task()
    bench.settle()
    assert (code(bench.leader.take()[revert.id]), bench.names("one")) == (outcome, names)


@pytest.mark.parametrize("is_logged", [False, True])
def test_a_revert_whose_leader_is_lost_is_done_wholly_or_not_at_all(bench, is_logged):
    span = bench.span("MATCH (a {name: 'a'}) DETACH DELETE a", "CREATE (:P {name: 'bad'})")
    bench.submit(bench.changing(c.Revert("one", *span)))
    bench.leader.machine.run_pending()
    (proposal,) = bench.leader.proposals()
    if is_logged:
        bench.append(*proposal.payloads)
    bench.lead(2)
    assert bench.names("one") == (["a", "b"] if is_logged else ["b", "bad"])
    assert code(bench.revert(span)) == ""
    assert (bench.names("one"), values(bench.query("one", LINKS))) == (["a", "b"], ["ab1"])


def test_commits_of_several_clients_are_reverted_only_on_demand(bench):
    before = bench.mark()
    for metadata in ({"load": 1}, {"app": "shop"}):
        bench.named("CREATE ({name: 'new'})", **metadata)
    bench.settle()
    refusal = bench.revert((before, bench.mark()))
    assert code(refusal) == "SeveralClients"
    assert b'1 commit with the metadata {app: "shop"}' in refusal.body
    for connection in (1, 2):
        bench.query("one", "CREATE ({name: 'new'})", connection=connection)
    assert code(bench.revert((bookmark_of(len(bench.log) - 2), bench.mark()))) == "SeveralClients"
    assert code(bench.revert((before, bench.mark()), with_others=True)) == ""
    assert bench.names("one") == ["a", "b"]


def test_a_revert_waits_for_the_trigger_runs_of_its_range_and_fires_none(bench, monkeypatch):
    bench.do("one", "CREATE TRIGGER t AFTER COMMIT EXECUTE CREATE (:Log {name: 'log'})")
    with monkeypatch.context() as patch:
        patch.setattr(TriggerBacklogs, "run_pending", lambda self: None)
        span = bench.span("CREATE (:P {name: 'bad'})")
        assert b"A trigger has yet to run" in bench.revert(span).body
    bench.do("one", "RETURN 1")
    assert rows(bench.query("one", AUTHORS))[0] == ["trigger", {}, 1]
    with monkeypatch.context() as patch:
        patch.setattr(TriggerBacklogs, "run_pending", lambda self: None)
        bench.do("one", "CREATE (:P {name: 'good'})")  # a later run need not have happened
        assert code(bench.revert(span)) == ""
    bench.do("one", "RETURN 1")
    assert bench.names("one") == ["a", "b", "good", "log", "log"]


def test_mistakes_change_nothing(bench):
    before, after = bench.span("CREATE (:P {name: 'bad'})")
    for change, outcome in [
        (c.Revert("one", after, before), "ArgumentError"),
        (c.Revert("one", "1", after), "PastUnavailable"),
        (c.Revert("one", before, "999"), "PastUnavailable"),
        (c.Revert("two", before, after), "PastUnavailable"),
        (c.Revert("none", before, after), "DatabaseNotFound"),
        (c.Revert("one", before, after, branch="none"), "DatabaseNotFound"),
        (c.Revert("one", before, after, state="00"), "BranchChanged"),
        (c.Revert("one", after, after), ""),
        (c.AlterDatabase("one", read_only=True), ""),
        (c.Revert("one", before, after), "WriteOnReadOnlyAccessDatabase"),
    ]:
        assert (code(bench.change(change)), bench.names("one")) == (outcome, ["a", "b", "bad"])


@pytest.mark.sampled(1)
@pytest.mark.parametrize("others", [0, 130])
@pytest.mark.parametrize("name", ["b", "new"])
def test_a_deletion_and_its_revert_may_be_applied_together(bench, others, name):
    """A standby's followers get both in one entry, with their before-images."""
    capture = Packer().pack({"mode": "FULL", "branch": 1})
    assert (
        code(bench.answer(bench.request(requests.ChangeLog, change=capture, database="one"))) == ""
    )
    root = bench.leader.machine.replica.databases.named("one").view().fork()
    count = len(bench.log)
    bench.do("one", *["CREATE ()"] * others, "CREATE (:P {name: 'new'})")
    assert code(bench.revert(bench.span(f"MATCH (n {{name: '{name}'}}) DETACH DELETE n"))) == ""
    commands = [log_commands.decode(log_commands.join([e.data])[0]) for e in bench.log[count:]]
    written = [one for command in commands for one in command.write_sets]
    apply_logged(root, written)
    assert {digest(root)} == bench.digests()


# ---------------------------------------------------------------- randomized histories


class Model:
    """A graph whose entities are known by their property ``uid``. ``key`` is unique."""

    def __init__(self):
        self.nodes = {}  # the properties, and True for the label L under the key "L"
        self.links = {}  # the properties, with the ends under "from" and "to"

    def apply(self, step):
        """Apply a step. One whose entities are missing does nothing, as its statement would."""
        kind, uid, key, value = step
        if kind == "node":
            self.nodes[uid] = {"uid": uid, key: value}
        elif kind == "link" and {key, value} <= self.nodes.keys():
            self.links[uid] = {"uid": uid, "from": key, "to": value}
        elif kind == "set" and (entity := self.nodes.get(uid) or self.links.get(uid)):
            entity.pop(key, None)
            entity.update({} if value is None else {key: value})
        elif kind == "delete":
            self.nodes.pop(uid, None)
            self.links = {
                own: link
                for own, link in self.links.items()
                if uid not in (own, link["from"], link["to"])
            }

    def draw(self, random, uid):
        """A step that changes this graph. ``uid`` is a number that was never used."""
        free = random.choice(
            sorted({*range(40)} - {one.get("key") for one in self.nodes.values()})[:3]
        )
        nodes = list(self.nodes)
        kind = random.choice(["node", "link", "link", "set", "set", "delete"]) if nodes else "node"
        if kind == "node":
            return kind, uid, "key", free
        if kind == "link":
            return kind, uid, random.choice(nodes), random.choice(nodes)
        chosen, entity = random.choice([*self.nodes.items(), *self.links.items()])
        key = random.choice(["x", "y", "key", "L"] if chosen in self.nodes else ["x", "y"])
        removes = key in entity and (key == "L" or random.random() < 0.3)
        return kind, chosen, key, None if removes else {"key": free, "L": True}.get(key, uid)

    def statement(self, step):
        kind, uid, key, value = step
        if kind == "node":
            return f"CREATE (:N {{uid: {uid}, key: {value}}})"
        if kind == "link":
            ends = f"(a {{uid: {key}}}), (b {{uid: {value}}})"
            return f"MATCH {ends} CREATE (a)-[:R {{uid: {uid}}}]->(b)"
        found = f"(e {{uid: {uid}}})" if uid in self.nodes else f"()-[e {{uid: {uid}}}]->()"
        if kind == "delete":
            return f"MATCH {found} DETACH DELETE e"
        if key == "L":
            return f"MATCH {found} {'SET' if value else 'REMOVE'} e:L"
        return f"MATCH {found} SET e.{key} = {'null' if value is None else value}"

    def concerned(self, step):
        """The nodes and relationships that a step needs or changes, and the unique keys."""
        kind, uid, key, value = step
        found = {uid, *((key, value) if kind == "link" else ())}
        for own, link in self.links.items():
            if uid in (own, link["from"], link["to"]):
                found |= {own, link["from"], link["to"]}
        return found | ({"keys"} if key == "key" or kind == "delete" else set())


def graph_of(bench, name):
    nodes = "MATCH (n) RETURN n {.*, L: CASE WHEN n:L THEN true END}"
    links = "MATCH (a)-[r]->(b) RETURN r {.*, from: a.uid, to: b.uid}"
    found = [one for query in (nodes, links) for one in values(bench.query(name, query))]
    entities = [{key: value for key, value in one.items() if value is not None} for one in found]
    return sorted(entities, key=lambda one: one["uid"])


def entities_of(model):
    return [one for _, one in sorted((model.nodes | model.links).items())]


def run_history(seed, monkeypatch):
    """Revert a randomized range, check the result, and return the statement's error code."""
    random = Random(seed)
    monkeypatch.setattr(past, "WORK_MAX", random.choice([0, 150, 2_000_000]))
    bench = Reverts()
    bench.do("one", "CREATE CONSTRAINT FOR (n:N) REQUIRE n.key IS UNIQUE")
    model = Model()
    uids = iter(range(100, 999))

    def write(count):
        steps = []
        concerned = set()
        for _ in range(count):
            step = model.draw(random, next(uids))
            bench.do("one", model.statement(step))
            concerned |= model.concerned(step)
            model.apply(step)
            steps.append(step)
        return bench.mark(), steps, concerned

    before, _, _ = write(16)
    expected = deepcopy(model)
    after, _, in_range = write(random.randint(1, 6))
    if random.random() < 0.3:
        bench.restart()
    _, later, afterwards = write(random.randint(0, 4))
    for step in later:
        expected.apply(step)
    in_branch = random.random() < 0.3
    if in_branch:
        bench.branch()
    outcome = code(bench.revert((before, after), branch="trial" * in_branch))
    if in_branch:
        assert graph_of(bench, "one") == entities_of(model)
        assert code(bench.merge()) == ""
    if outcome:
        assert outcome == "MergeConflict" and bench.conflicts((before, after))
        assert in_range & afterwards, "the later commits have nothing to do with the range"
    bench.restart()
    assert graph_of(bench, "one") == entities_of(model if outcome else expected)
    if outcome:
        assert code(bench.revert((before, after), keep=random.choice(["present", "past"]))) == ""
    assert len(bench.digests()) == 1
    return outcome


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "first", [0, 15, *(pytest.param(n, marks=pytest.mark.slow) for n in range(30, 300, 15))]
)
def test_a_randomized_range_is_as_if_it_had_never_been_or_nothing_changes(first, monkeypatch):
    outcomes = [run_history(seed, monkeypatch) for seed in range(first, first + 15)]
    assert "" in outcomes and (first or "MergeConflict" in outcomes)
