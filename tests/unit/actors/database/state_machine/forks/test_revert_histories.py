"""Several reverts, redos, branches and concurrent writers, on both sides of each threshold."""

from random import Random

import pytest

from rayft.actors.base import formats
from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.database.databases import changes as c
from rayft.actors.database.past import past
from rayft.actors.database.rpc.conflict_rows import decode_row
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.graph.storage.write_set_codec import CONFIRMED_PREFIX
from tests.support.make_request import Autocommit
from tests.unit.actors.database.state_machine.forks.test_branches import TRIAL, rows
from tests.unit.actors.database.state_machine.forks.test_past import HOUR
from tests.unit.actors.database.state_machine.forks.test_reverts import (
    Model,
    Reverts,
    entities_of,
    graph_of,
)
from tests.unit.actors.database.state_machine.test_many_databases import code, values

pytestmark = pytest.mark.extended(needs="whole servers")

MOVE = "MATCH (e {name: 'e'})-[r]->(), (d {name: '%s'}) DELETE r CREATE (e)-[:IN]->(d)"
PLACES = "MATCH ({name: 'e'})-[r]->(d) RETURN [id(r), d.name]"
PAIRS = "UNWIND range(1, 100) AS i CREATE (:S {i: i})-[:K {i: i}]->(:T {i: i})"
UNLINK = "MATCH ()-[r:K]->() DELETE r"
MERGE_PAIR = "MATCH (s:S {i: 7}), (t:T {i: 7}) MERGE (s)-[:K]->(t)"
SET_X = "MATCH (n {name: 'e'}) SET n.x = %d"
OTHER = "MATCH (n {name: 'a'}) SET n.x = 9"
# A later write is journaled, or only its cells are, or nothing is known of it.
RECORDS = {
    "journal": (past.WORK_MAX, past.DECODED_BYTES_MAX),
    "cells": (0, past.DECODED_BYTES_MAX),
    "none": (0, 0),
}


class Histories(Reverts):
    def one(self, query):
        return values(self.query("one", query))[0]

    def x(self):
        return self.one("MATCH (n {name: 'e'}) RETURN n.x")

    def links(self):
        """The number of relationships :K, by a scan, and from both ends."""
        patterns = (
            "()-[r:K]->()",
            "(n:S) WITH n MATCH (n)-[r]->()",
            "(n:T) WITH n MATCH (n)<-[r]-()",
        )
        return {self.one(f"MATCH {pattern} RETURN size(collect(r))") for pattern in patterns}

    def review(self, *spans, **fields):
        """Revert ranges in a new branch, and return the first error."""
        self.branch(if_taken=c.IfTaken.REPLACE)
        outcomes = (code(self.revert(span, branch="trial", **fields)) for span in spans)
        return next(filter(None, outcomes), "")

    def undo(self, span, way):
        if way == "direct":
            return code(self.revert(span))
        return self.review(span) or code(self.merge())

    def undoers(self):
        listed = rows(self.query("one", "CALL rayft.past.states() YIELD bookmark, revertedBy"))
        return {state: undoer for state, undoer in listed if undoer}

    def branch_conflicts(self):
        listed = unpack(self.change(c.BranchConflicts(TRIAL)).body, 0, RESULTS)[0]
        return [decode_row(row)[4] for row in listed]

    def beside(self, change, meanwhile):
        """Run a command, and call ``meanwhile`` after each step of it in a query thread."""
        leader = self.leader
        tasks = leader.for_readers = []
        self.submit(request := self.changing(change))
        self.settle()
        replies = leader.take()
        while tasks:
            leader.for_readers = None
            submit = leader.machine.commands.run_pending
            leader.machine.commands.run_pending = lambda: None  # the command does not go on yet
            tasks.pop(0)()
            replies |= leader.take()
            meanwhile()
            leader.machine.commands.run_pending = submit
            leader.for_readers = tasks
            self.settle()
            replies |= leader.take()
        leader.for_readers = None
        return code(replies[request.id])


def record(monkeypatch, kind):
    monkeypatch.setattr(past, "WORK_MAX", RECORDS[kind][0])
    monkeypatch.setattr(past, "DECODED_BYTES_MAX", RECORDS[kind][1])


@pytest.fixture
def bench():
    bench = Histories()
    bench.do("one", "CREATE ({name: 'e', x: 1})-[:IN]->({name: 'a'}), ({name: 'b'}), ({name: 'c'})")
    return bench


@pytest.fixture(params=["direct", "branch"])
def way(request):
    return request.param


def test_two_moves_are_reverted_the_newest_first(bench, way):
    original = values(bench.query("one", PLACES))
    spans = [bench.span(MOVE % place) for place in "bc"]
    assert bench.conflicts(spans[0]) == ["recreated"]
    assert [bench.undo(span, way) for span in reversed(spans)] == ["", ""]
    for _ in range(2):
        assert values(bench.query("one", PLACES)) == original
        bench.restart()


def test_two_changes_of_a_type_are_reverted_the_newest_first(bench, way):
    retype = "MATCH (e)-[r]->(d) DELETE r CREATE (e)-[:%s]->(d)"
    spans = [bench.span(retype % name) for name in "JK"]
    assert bench.conflicts(spans[0]) == ["recreated"]
    assert [bench.undo(span, way) for span in reversed(spans)] == ["", ""]
    assert values(bench.query("one", "MATCH ()-[r]->() RETURN type(r)")) == ["IN"]


@pytest.mark.parametrize(("keep", "count"), [("parent", 101), ("branch", 102)])
def test_a_pair_that_a_branch_has_merged_conflicts_with_the_restored_one(bench, keep, count):
    """A revert that 0.12.0 has left in a branch is such a branch, too."""
    bench.do("one", PAIRS)
    span = bench.span(UNLINK)
    bench.branch()
    bench.do(TRIAL, MERGE_PAIR, MERGE_PAIR.replace("7", "8", 1))
    assert code(bench.revert(span)) == ""
    assert (code(bench.merge()), bench.branch_conflicts()) == ("MergeConflict", ["recreated"])
    assert (code(bench.change(c.MergeBranch(TRIAL, keep=keep))), bench.links()) == ("", {count})


@pytest.mark.parametrize("has_reverted", [False, True])
def test_parallel_relationships_of_two_sides_do_not_conflict(bench, has_reverted):
    bench.do("one", PAIRS, UNLINK)
    if has_reverted:
        assert code(bench.revert(bench.span(SET_X % 2))) == ""
        bench.branch()
        bench.do("one", MERGE_PAIR)
    else:  # the parent gets an id that is older than the branch
        bench.branch("other")
        bench.do("one@other", MERGE_PAIR)
        bench.do("one", MOVE % "b")
        bench.branch()
        assert code(bench.merge("one@other")) == ""
    bench.do(TRIAL, MERGE_PAIR)
    assert (code(bench.merge()), bench.links()) == ("", {2})


def test_one_branch_takes_several_reverts(bench):
    spans = [bench.span(MOVE % place, SET_X % 2) for place in "bc"]
    assert bench.review(*reversed(spans)) == ""
    bench.restart()
    assert (code(bench.merge()), bench.one(PLACES), bench.x()) == ("", [0, "a"], 1)


def test_the_review_of_a_reverted_range_says_that_nothing_is_left(bench):
    span = bench.span(SET_X % 2)
    bench.undo(span, "direct")
    bench.branch()
    assert b"unchanged" in bench.revert(span, branch="trial").body


def test_a_leftover_branch_restores_nothing_twice(bench):
    bench.do("one", PAIRS)
    span = bench.span(UNLINK)
    assert (bench.review(span), code(bench.revert(span)), code(bench.merge())) == ("", "", "")
    assert bench.links() == {100} and len(bench.digests()) == 1


@pytest.mark.parametrize("bad", [UNLINK, "MATCH (n:S) SET n.x = 1"])
def test_a_leftover_branch_reports_no_change_and_gets_no_credit(bench, bad):
    def warnings():
        return unpack(bench.change(c.BranchStatus(TRIAL)).body, 0, RESULTS)[0][2]

    bench.do("one", PAIRS)
    span = bench.span(bad)
    assert bench.review(span) == ""
    bench.do("one", OTHER)
    assert warnings() == []
    before = bench.mark()
    assert code(bench.revert(span)) == ""
    revert = bench.mark()
    assert "already has 100 of the 100 changes" in warnings()[0]
    assert b"unchanged" in bench.merge().body
    assert bench.undoers() == {span[1]: revert}
    assert bench.one("CALL rayft.past.states() YIELD bookmark RETURN bookmark") == revert
    assert code(bench.revert((before, revert))) == ""
    assert bench.undoers() == {revert: bench.mark()}


def test_a_merge_is_credited_only_with_the_ranges_that_were_still_in_force(bench):
    first = bench.span(SET_X % 2)
    second = bench.span(OTHER)
    assert (bench.review(first, second), code(bench.revert(first))) == ("", "")
    revert = bench.mark()
    assert not bench.merge().body
    assert bench.undoers() == {first[1]: revert, second[1]: bench.mark()}


def test_a_wider_revert_is_not_credited_with_what_was_undone_before(bench):
    first = bench.span(SET_X % 2)
    second = bench.span(OTHER)
    assert code(bench.revert(first)) == ""
    revert = bench.mark()
    assert code(bench.revert((first[0], second[1]))) == ""
    assert bench.undoers() == {first[1]: revert, second[1]: bench.mark()}


@pytest.mark.parametrize("deleted", ["r", "s, r"])
def test_what_was_deleted_again_stays_deleted(bench, deleted):
    bench.do("one", PAIRS)
    span = bench.span(f"MATCH (s:S)-[r]->() DELETE {deleted}")
    assert (bench.review(span), code(bench.revert(span))) == ("", "")
    bench.do("one", f"MATCH (s:S {{i: 7}})-[r]->() DELETE {deleted}")
    assert (bench.conflicts(span), bench.branch_conflicts()) == (
        ["deletedLater"],
        ["deletedInParent"],
    )
    assert code(bench.change(c.MergeBranch(TRIAL, keep="parent"))) == ""
    assert bench.links() == {99}


@pytest.mark.parametrize("keep", ["", "present"])
def test_a_pair_that_is_merged_meanwhile_is_not_doubled(bench, keep):
    bench.do("one", PAIRS)
    span = bench.span(UNLINK)
    values(bench.at(span[0]))  # the state is cached now
    outcome = bench.beside(c.Revert("one", *span, keep=keep), lambda: bench.do("one", MERGE_PAIR))
    assert (outcome, bench.links()) == (("", {100}) if keep else ("MergeConflict", {1}))


@pytest.mark.sampled(4)
@pytest.mark.parametrize("when", ["before", "beside", "waiting"])
@pytest.mark.parametrize(
    ("later", "is_rival"),
    [
        ("MERGE (:C {name: 'Ada'})", True),
        ("MERGE (c:C {id: 1}) SET c.name = 'Lady Lovelace'", True),
        ("MERGE (c:C {id: 1}) SET c:Active", True),
        ("CREATE (:C {name: 'Ada', city: 'Rome'}), (:C:D {name: 'Ada'})", False),
        ("CREATE (:C {id: 3, name: 'Ada'}), (:D {id: 1}), ({id: 1}), (:C)", False),
    ],
)
def test_a_node_that_was_created_again_is_not_doubled(bench, later, is_rival, when):
    bench.do("one", "CREATE (:C {id: 1, name: 'Ada', city: 'Bath'})-[:K]->(:C {city: 'Rome'})")
    span = bench.span("MATCH (c:C) DETACH DELETE c")
    values(bench.at(span[0]))
    change = c.Revert("one", *span)
    if when == "waiting":
        assert bench.review(span) == ""
        change = c.MergeBranch(TRIAL)
    if when != "beside":
        bench.do("one", later)
    outcome = bench.beside(change, lambda: when == "beside" and bench.do("one", later))
    assert (outcome, bench.conflicts(span)) == (
        ("MergeConflict", ["recreated"]) if is_rival else ("", [])
    )
    assert code(bench.revert(span, keep="present")) == ""
    assert bench.one("MATCH (c:C {city: 'Bath'})-->() RETURN count(c)") == 1
    assert bench.one("MATCH (c:C) RETURN count(c)") == 2 or not is_rival


def test_a_pair_that_is_merged_while_the_branch_waits_is_not_doubled(bench):
    bench.do("one", PAIRS)
    assert bench.review(bench.span(UNLINK)) == ""
    bench.do("one", MERGE_PAIR)
    assert (code(bench.merge()), bench.branch_conflicts()) == ("MergeConflict", ["recreated"])
    assert code(bench.change(c.UpdateBranch(TRIAL, keep="parent"))) == ""
    bench.do("one", MERGE_PAIR.replace("7", "8"))
    assert bench.branch_conflicts() == ["recreated"]
    assert (code(bench.change(c.MergeBranch(TRIAL, keep="parent"))), bench.links()) == ("", {100})


@pytest.mark.parametrize("kind", RECORDS)
@pytest.mark.parametrize("when", ["before", "beside", "waiting", "beside the merge"])
def test_a_later_commit_of_the_same_value_conflicts(bench, monkeypatch, kind, when):
    span = bench.span(SET_X % 2)
    values(bench.at(span[0]))
    record(monkeypatch, kind)

    def write():
        bench.do("one", SET_X % 2)

    change = c.Revert("one", *span)
    if when in ("waiting", "beside the merge"):
        assert bench.review(span) == ""
        change = c.MergeBranch(TRIAL)
    if when in ("before", "waiting"):
        write()
    assert bench.beside(change, write if "beside" in when else lambda: None) == "MergeConflict"
    assert bench.x() == 2
    assert bench.conflicts(span) == ["unrecorded" if kind == "none" else "property"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kind", ["journal", "cells"])
def test_recorded_commits_of_other_cells_never_conflict(bench, monkeypatch, kind, way):
    span = bench.span(SET_X % 2)
    record(monkeypatch, kind)
    bench.do("one", OTHER, "CREATE INDEX FOR (n:S) ON (n.i)", PAIRS)
    bench.restart()
    assert way == "direct" or bench.review(span) == ""
    change = c.Revert("one", *span) if way == "direct" else c.MergeBranch(TRIAL)
    # Each attempt meets a write to the same node, so the last one blocks the writes.
    assert bench.beside(change, lambda: bench.do("one", "MATCH (n {name: 'e'}) SET n.y = 1")) == ""
    assert bench.x() == 1


def test_a_write_that_is_only_proposed_counts(bench):
    span = bench.span(SET_X % 2)
    values(bench.at(span[0]))

    def propose():
        bench.submit(bench.request(Autocommit, query=SET_X % 2, database="one"))
        bench.leader.machine.run_pending()
        assert bench.leader.machine.replica.pending

    assert (bench.beside(c.Revert("one", *span), propose), bench.x()) == ("MergeConflict", 2)


@pytest.mark.parametrize(("keep", "x", "count"), [("present", 2, 5), ("past", 1, 4)])
def test_a_winner_decides_what_an_unrecorded_commit_may_have_written(
    bench, monkeypatch, keep, x, count
):
    span = bench.span(SET_X % 2, "CREATE ()", "MATCH ()-[r]->() DELETE r")
    record(monkeypatch, "none")
    bench.do("one", OTHER)
    assert bench.conflicts(span) == ["unrecorded"] * 3
    assert code(bench.revert(span, keep=keep)) == ""
    assert (bench.x(), bench.one("MATCH (n) RETURN count(n)")) == (x, count)
    assert values(bench.query("one", PLACES)) == ([[0, "a"]] if keep == "past" else [])


@pytest.mark.parametrize("loss", [c.ErasePast("one"), c.AlterDatabase("one", past_seconds=0)])
def test_a_waiting_revert_conflicts_once_the_past_is_gone(bench, loss):
    assert bench.review(bench.span(SET_X % 2)) == ""
    assert (code(bench.change(loss)), bench.branch_conflicts()) == ("", ["unrecorded"])
    assert code(bench.change(c.UpdateBranch(TRIAL, keep="branch"))) == ""
    assert (code(bench.merge()), bench.x()) == ("", 1)


@pytest.mark.parametrize(
    "bad",
    [
        SET_X % 2,
        "CREATE ()",
        "MATCH ()-[r]->() DELETE r",
        "MATCH (n) SET n:L",
        "CREATE INDEX FOR (n:S) ON (n.i)",
    ],
)
def test_a_branch_that_is_older_than_the_range_must_be_updated(bench, bad):
    bench.branch()
    span = bench.span(bad)
    refusal = bench.revert(span, branch="trial")
    assert code(refusal) == "ArgumentError" and b"Run UPDATE BRANCH `one@trial`" in refusal.body
    for change in (c.UpdateBranch(TRIAL), c.Revert("one", *span, "trial"), c.MergeBranch(TRIAL)):
        assert code(bench.change(change)) == ""
    assert bench.mark() != span[1] and not rows(
        bench.query("one", f"CALL rayft.past.diff('{span[0]}')")
    )


def test_a_commit_that_changed_no_value_can_be_reverted_and_redone(bench):
    first, second = (bench.span(SET_X % 2) for _ in range(2))
    before = bench.mark()
    assert code(bench.revert(second)) == ""
    after = bench.mark()
    assert (code(bench.revert(second)), bench.mark(), bench.conflicts(first)) == ("", after, [])
    assert (code(bench.revert((before, after))), bench.conflicts(first)) == ("", ["property"])


def test_states_say_what_has_undone_them(bench, way):
    undoers = bench.undoers
    span = bench.span(SET_X % 2)
    bench.do("one", OTHER)
    before = bench.mark()
    assert bench.undo(span, way) == ""
    revert = bench.mark()
    assert undoers() == {span[1]: revert}
    assert code(bench.revert((before, revert))) == ""
    assert undoers() == {revert: bench.mark()}
    moment, _ = bench.write_at(OTHER)
    _, last = bench.write_at(SET_X % 3)
    assert code(bench.change(c.ResetDatabase("one", moment))) == ""
    assert undoers()[last] == bench.mark() and len(undoers()) == 2


@pytest.mark.parametrize("kind", ["journal", "cells"])
def test_a_match_outlasts_its_leader(bench, monkeypatch, kind):
    span = bench.span("CREATE (:Tag)")
    monkeypatch.setattr(past, "WORK_MAX", RECORDS[kind][0])
    bench.do("one", "MERGE (:Tag)")
    for change_leader in (lambda: bench.lead(2), bench.restart):
        change_leader()
        assert bench.conflicts(span) == ["usedLater"]


TAGS = "CREATE (:Tag {name: 'found'}), (:Tag {name: 'set', x: 1}), (:Tag {name: 'other'})"
FIND_TAG = "MERGE (:Tag {name: 'found'})"
SET_TAG = "MATCH (t:Tag {name: 'set'}) SET t.x = 1"
INTERRUPTIONS = {
    "election": lambda bench: bench.lead(2),
    "restart": lambda bench: bench.restart(),
    "update": lambda bench: (bench.change(c.UpdateBranch(TRIAL)), bench.restart()),
}


def set_format(bench, number):
    """Make all servers behave as in a cluster with a member of an older format."""
    for server in bench.servers.values():
        server.machine.replica.format = number
        server.machine._raise_format = lambda: None


def raise_format(bench):
    for server in bench.servers.values():
        server.machine.replica.raise_format(formats.NEWEST)


@pytest.mark.parametrize("interruption", INTERRUPTIONS)
def test_what_a_branch_has_found_outlasts_its_leader(bench, interruption):
    span = bench.span(TAGS, SET_X % 2)
    bench.branch()
    bench.do(TRIAL, FIND_TAG, OTHER)
    INTERRUPTIONS[interruption](bench)
    bench.do(TRIAL, SET_TAG)
    bench.restart()
    assert (code(bench.merge()), bench.conflicts(span)) == ("", ["usedLater"] * 2)
    assert (code(bench.revert(span, keep="present")), bench.x()) == ("", 1)
    assert bench.one("MATCH (t:Tag) WITH t ORDER BY t.name RETURN collect(t.name)") == [
        "found",
        "set",
    ]


@pytest.mark.parametrize("is_older_than_past", [False, True])
def test_an_unrelated_branch_from_before_a_restart_causes_no_conflict(bench, is_older_than_past):
    if is_older_than_past:
        bench.change(c.AlterDatabase("one", past_seconds=0))
    bench.branch()
    bench.do(TRIAL, OTHER)
    bench.change(c.AlterDatabase("one", past_seconds=HOUR))
    span = bench.span(TAGS, SET_X % 2)
    bench.restart()
    assert (code(bench.merge()), code(bench.revert(span)), bench.x()) == ("", "", 1)


def test_a_match_in_a_branch_that_is_only_proposed_counts_at_its_merge(bench):
    span = bench.span(TAGS)
    bench.branch()
    bench.submit(bench.request(Autocommit, query=FIND_TAG, database=TRIAL))
    bench.leader.machine.run_pending()
    assert bench.leader.machine.replica.pending
    assert (code(bench.merge()), bench.conflicts(span)) == ("", ["usedLater"])


@pytest.mark.parametrize("ending", [c.DropBranch(TRIAL), c.AlterDatabase("one", past_seconds=0)])
def test_the_record_of_a_branch_is_discarded_when_no_merge_needs_it(bench, ending):
    def are_kept():
        return {number in one.machine.replica.pasts.branches for one in bench.servers.values()}

    bench.branch()
    number = bench.leader.machine.replica.databases.named(TRIAL).record.number
    bench.do(TRIAL, OTHER)
    bench.restart()
    assert (are_kept(), code(bench.change(ending)), are_kept()) == ({True}, "", {False})


@pytest.mark.parametrize("has_election", [False, True])
def test_a_branch_of_the_last_release_hides_only_what_it_can_have_seen(bench, has_election):
    set_format(bench, formats.BRANCH_ASSIGNMENTS - 1)
    earlier = bench.span("CREATE (:Tag {name: 'found'})")
    bench.branch()
    bench.do(TRIAL, FIND_TAG)
    if has_election:
        bench.lead(2)
    raise_format(bench)
    later = bench.span(SET_X % 2)
    assert code(bench.merge()) == ""
    kinds = ["unrecorded" if has_election else "usedLater"]
    assert (bench.conflicts(earlier), bench.conflicts(later)) == (kinds, [])


def test_a_commit_of_a_release_that_recorded_no_matches_may_have_used_anything(bench):
    earlier = bench.span("CREATE (:Tag)")
    set_format(bench, formats.READ_DEPENDENCIES - 1)
    raise_format(bench)
    later = bench.span(SET_X % 2)
    for _ in range(2):
        assert (bench.conflicts(earlier), bench.conflicts(later)) == (["unrecorded"], [])
        bench.restart()
    assert bench.review(earlier) == "MergeConflict"
    assert (bench.review(earlier, keep="past"), code(bench.merge())) == ("", "")
    assert bench.one("RETURN COUNT { (:Tag) }") == 0


def test_only_a_past_puts_a_match_into_the_log(bench):
    for name in ("one", "two"):
        bench.do(name, *["MERGE ({name: 'e'})"] * 2)
        assert (CONFIRMED_PREFIX in bench.log[-1].data) == (name == "one")


# ---------------------------------------------------------------- randomized histories


class Merging(Model):
    """A model with MERGE, whose steps are what it did: it found an entity, or it created one.

    Without the reverted steps, a MERGE that misses its entity creates it. One that has created an
    entity may now find another, but then both must not stay.
    """

    def __init__(self):
        super().__init__()
        self.twins = []

    def found(self, key, value):
        """The entities that a MERGE finds: nodes by ``key``, or links by their ends."""
        if key == "key":
            return {uid for uid, node in self.nodes.items() if node.get(key) == value}
        return {uid for uid, one in self.links.items() if {one["from"], one["to"]} == {key, value}}

    def draw_merge(self, random, uid):
        pattern = "key", random.randrange(4)
        if self.nodes and random.random() < 0.5:
            pattern = random.choices([*self.nodes][:3], k=2)
        found = self.found(*pattern)
        return ("match", min(found), *pattern) if found else ("merge", uid, *pattern)

    def apply(self, step):
        kind, uid, key, value = step
        if kind == "merge" or (kind == "match" and uid not in self.found(key, value)):
            self.twins += [({uid, other}, key, value) for other in self.found(key, value)]
            kind = "node" if key == "key" else "link"
        super().apply((kind, uid, key, value))

    def has_twins(self):
        return any(uids <= self.found(key, value) for uids, key, value in self.twins)

    def statement(self, step):
        kind, uid, key, value = step
        if kind not in ("match", "merge"):
            return super().statement(step)
        pattern = f"MATCH (a {{uid: {key}}}), (b {{uid: {value}}}) MERGE (a)-[e:R]-(b)"
        if key == "key":
            pattern = f"MERGE (e:N {{key: {value}}})"
        return f"{pattern} ON CREATE SET e.uid = {uid}"

    def concerned(self, step):
        kind, uid, key, value = step
        if kind in ("match", "merge") and key != "key":
            return super().concerned(("link", uid, key, value)) | self.found(key, value)
        return super().concerned(step)


class RandomizedHistory:
    """A database, and the steps that should be in force in it."""

    def __init__(self, seed, monkeypatch):
        self.random = Random(seed)
        self.monkeypatch = monkeypatch
        self.bench = Histories()
        if seed % 2:
            self.bench.do("one", "CREATE CONSTRAINT FOR (n:N) REQUIRE n.key IS UNIQUE")
        self.uids = iter(range(100, 9_999))
        self.steps = []
        self.undone = set()  # places in ``steps``
        # What may be reverted: its range, its step's place, and the place of its event.
        self.targets = []
        self.events = []  # for each commit or revert: its step's place, and what it concerns
        self.has_gaps = self.random.random() < 0.2

    def model(self):
        model = Merging()
        for place, step in enumerate(self.steps):
            if place not in self.undone:
                model.apply(step)
        return model

    def write(self):
        random = self.random
        record(self.monkeypatch, random.choice([*RECORDS][: 2 + self.has_gaps]))
        model = self.model()
        step = (model.draw if random.random() < 0.65 else model.draw_merge)(random, next(self.uids))
        if step[0] == "set" and step[2] in "xy" and step[3] is not None:
            step = *step[:3], random.randrange(2)  # often the value that is there
        span = self.bench.span(model.statement(step))
        self.steps.append(step)
        self.note(span, len(self.steps) - 1, model.concerned(step))

    def note(self, span, place, concerned):
        self.targets.append((span, place, len(self.events)))
        self.events.append((place, concerned))

    def sometimes_write(self):
        if self.random.random() < 0.4:
            self.write()

    def revert(self):
        """Revert a commit or a revert in some way, and return the error code."""
        bench = self.bench
        target = self.random.choice(self.targets[-5:])
        span, place, event = target
        concerned = self.events[event][1]
        way = self.random.choice(["direct", "direct", "branch", "leftover"])
        outcome = "" if way == "direct" else bench.review(span)
        if way != "direct":
            self.sometimes_write()
        change = c.MergeBranch(TRIAL) if way == "branch" else c.Revert("one", *span)
        outcome = outcome or bench.beside(change, self.sometimes_write)
        last = len(bench.log)
        later = [own for own, ids in self.events[event + 1 :] if ids & concerned]
        in_force = [own for own in later if own < place or own not in self.undone]
        if outcome:
            assert outcome == "MergeConflict"
            assert in_force or self.has_gaps, "all later commits that concern it are undone"
            return outcome
        if way == "leftover":
            assert code(bench.merge()) == "" or self.has_gaps or in_force
        self.undone ^= {place}
        self.targets.remove(target)
        # A commit's range has the values of the earlier ones, which may now be undone.
        if in_force:
            self.targets.clear()
        else:
            self.targets = [one for one in self.targets if one[1] not in later]
            newest = "CALL rayft.past.states() YIELD bookmark, operation RETURN * LIMIT 1"
            state, operation = rows(bench.query("one", newest))[0]
            if operation and state == bookmark_of(last):
                self.note((bookmark_of(last - 1), state), place, concerned)
        return outcome

    def run(self):
        outcomes = []
        for _ in range(8):
            self.write()
        for _ in range(14):
            if self.targets and self.random.random() < 0.6:
                outcomes.append(self.revert())
            else:
                self.write()
            if self.random.random() < 0.1:
                self.bench.restart()
            assert graph_of(self.bench, "one") == entities_of(self.model())
            assert not self.model().has_twins()
        assert len(self.bench.digests()) == 1
        return outcomes


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "first", [0, 6, *(pytest.param(n, marks=pytest.mark.slow) for n in range(12, 120, 6))]
)
def test_each_randomized_revert_is_as_if_its_commit_had_never_been_or_conflicts(first, monkeypatch):
    histories = (RandomizedHistory(seed, monkeypatch) for seed in range(first, first + 6))
    assert {outcome for one in histories for outcome in one.run()} == {"", "MergeConflict"}
