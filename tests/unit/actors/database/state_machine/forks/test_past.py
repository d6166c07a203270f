"""The past on state machines: reading it, branching from it, resetting to it, forgetting it."""

import time
from datetime import UTC, datetime
from functools import partial
from typing import Any

import pytest
from actor_fakes import MemoryDisk
from machines import OneMachine

from rayft.actors.base import formats
from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.database.databases import changes as c
from rayft.actors.database.past import past
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.peer_messages import FreshnessTold, SendAuxiliary
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.rpc.requests import ANY_STALENESS
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.actors.raft.ready import RefusalReason
from rayft.bolt.limits import RESULTS
from rayft.bolt.packer import Packer
from rayft.bolt.packstream import unpack
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.base.blocks import blocks_of
from rayft.graph.storage.digest import digest
from rayft.graph.storage.triggers import Fail
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode
from tests.support.make_request import Autocommit
from tests.unit.actors.database.state_machine.forks.test_branches import Branches, rows
from tests.unit.actors.database.state_machine.test_many_databases import NAMES, code, values

pytestmark = pytest.mark.extended(needs="whole servers")

HOUR = 3_600


class History(Branches):
    """The database ``one`` keeps its past for an hour. Each write takes a second."""

    def __init__(self) -> None:
        super().__init__()
        self.epoch = int(time.time()) - self.now
        self.wrong = dict.fromkeys(self.servers, 0)  # by how many seconds each clock is ahead
        self.stores = {server: SnapshotStore(MemoryDisk()) for server in self.servers}
        for server in self.servers.values():
            server.time_of_day = partial(self.time_of_day, server.id)
        assert code(self.change(c.AlterDatabase("one", past_seconds=HOUR))) == ""

    def time_of_day(self, server: int) -> float:
        return self.epoch + self.now + self.wrong[server]

    def write_at(self, query: str, database: str = "one") -> tuple[str, str]:
        """Run a write, and return a moment and a bookmark of the state that it leaves."""
        self.now += 1
        reply = self.query(database, query)
        assert code(reply) == "", reply.body
        self.now += 0.5
        return self.moment(), bookmark_of(reply.index)

    def put(self, name: str) -> tuple[str, str]:
        return self.write_at(f"CREATE (:P {{name: '{name}'}})")

    def moment(self, seconds: float = 0) -> str:
        return datetime.fromtimestamp(self.epoch + self.now + seconds, UTC).isoformat()

    def at(self, position: str, query: str = NAMES) -> Reply:
        return self.query(f"one@{position}", query)

    def wait(self, seconds: float) -> None:
        """Let time pass, with checkpoints and the servers' periodic work."""
        for _ in range(8):
            self.sweep()
            self.now += seconds / 8
        for _ in range(2):
            for server in self.servers.values():
                self.checkpoint(server)
            self.sweep()

    def sweep(self) -> None:
        for server in self.servers.values():
            server.machine.sweep(self.now)
        self.settle()

    def checkpoint(self, server: OneMachine) -> None:
        captured = server.machine.replica.capture()
        assert captured is not None
        written = self.stores[server.id].write(*captured)
        assert written is not None
        server.machine.replica.databases.set_saved(captured[1], written.graphs)

    def shown(self) -> list[Any]:
        return unpack(self.answer(self.request(requests.ShowPast)).body, 0, RESULTS)[0]

    def stored_bytes(self, server: int) -> bytes:
        """All that a server's newest checkpoint has."""
        checkpoint = self.stores[server].blocks.base
        return b"".join(
            checkpoint.read(name) or b"" for name in blocks_of(checkpoint.manifest.top, checkpoint)
        )


@pytest.fixture
def bench() -> History:
    return History()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("work", [0, 100, past.WORK_MAX])
def test_each_write_leaves_a_state_that_outlasts_restarts_and_leaders(
    bench: History, work: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(past, "WORK_MAX", work)
    states = [bench.put(name) for name in "abcd"]
    states.append(bench.write_at("MATCH (n) WHERE n.name < 'd' DETACH DELETE n"))
    for _ in range(3):
        for positions, names in zip(states[::-1], ["d", "abcd", "abc", "ab", "a"], strict=True):
            assert [values(bench.at(position)) for position in positions] == [list(names)] * 2
        bench.restart()
    assert bench.at(states[0][1]).index == len(bench.log)
    assert bench.at(states[0][1]).database == f"one@{states[0][1]}"


def test_a_moment_has_no_write_from_later_in_its_millisecond(bench: History) -> None:
    moment, _ = bench.put("a")
    bench.now += 0.0004
    bench.do("one", "MATCH (n) DELETE n")
    assert values(bench.at(moment)) == ["a"]


def test_a_follower_that_lacks_a_moment_asks_the_leader(bench: History) -> None:
    early, _ = bench.put("a")
    bench.put("b")
    follower = bench.servers.pop(2)
    late, _ = bench.put("c")
    bench.servers[2] = follower
    local = {"read_only": True, "staleness_ms_max": ANY_STALENESS}
    reads = [
        bench.request(Autocommit, NAMES, database=f"one@{at}", **local) for at in (early, late)
    ]
    assert values(follower.ask(reads[0])) == ["a"]
    follower.send(reads[1])
    assert not follower.replies
    asked = [event.message for event in follower.posted if isinstance(event, SendAuxiliary)][-1]
    follower.machine.on_auxiliary_message(1, FreshnessTold(asked.question, len(bench.log)))
    bench.feed(2)
    assert values(follower.take()[reads[1].id]) == ["a", "b", "c"]


def test_requests_for_one_state_share_its_replay(bench: History) -> None:
    _, first = bench.put("a")
    bench.put("b")
    tasks = bench.leader.for_readers = []
    reads = [bench.request(Autocommit, "RETURN 1", database=f"one@{first}") for _ in range(3)]
    bench.submit(*reads)
    assert len(tasks) == 1 and not bench.leader.replies
    bench.leader.for_readers = None
    tasks.pop()()
    assert [values(reply) for reply in bench.leader.take().values()] == [[1]] * 3


def test_indexes_and_searches_are_those_of_the_state(bench: History) -> None:
    bench.put("red fox")
    before = bench.put("hen")[1]
    bench.write_at("CREATE FULLTEXT INDEX words FOR (n:P) ON EACH [n.name]")
    indexed = bench.put("grey fox")[1]
    bench.write_at("MATCH (n) SET n.name = 'owl'")
    bench.put("late fox")
    search = "CALL db.index.fulltext.queryNodes('words', 'fox') YIELD node RETURN node.name"
    for _ in range(2):
        assert sorted(values(bench.at(indexed, search))) == ["grey fox", "red fox"]
        assert not rows(bench.at(before, "SHOW INDEXES WHERE name = 'words'"))
        assert values(bench.query("one", search)) == ["late fox"]
        bench.restart()


@pytest.mark.parametrize("query", ["CREATE ()", "CREATE INDEX FOR (n:P) ON (n.x)"])
def test_the_past_takes_no_writes(bench: History, query: str) -> None:
    name = f"one@{bench.put('a')[1]}"
    transaction = bench.open(name, NAMES)
    for refusal in (bench.query(name, query), bench.run(transaction, query)):
        assert code(refusal) == "WriteOnReadOnlyAccessDatabase" and b"past state" in refusal.body
    language = bench.answer(bench.request(requests.SetLanguage, version=25, database=name))
    assert code(language) == "WriteOnReadOnlyAccessDatabase"


def test_a_position_that_cannot_be_read_is_refused_with_its_cause(bench: History) -> None:
    old = bench.put("a")
    bench.put("b")
    bench.now += HOUR + 1
    for name, outcome, words in [
        *((f"one@{position}", "PastUnavailable", "the option pastRetention") for position in old),
        (f"one@{bench.moment(1)}", "PastUnavailable", "is in the future"),
        ("one@rayft:v1:999", "PastUnavailable", "is in the future"),
        (f"two@{bench.moment()}", "PastUnavailable", "does not keep its past"),
        ("one@2026-12-26T14:05", "DatabaseNotFound", "has no time zone"),
        ("one@at:noon", "DatabaseNotFound", "neither a timestamp nor a bookmark"),
        (f"none@{bench.moment()}", "DatabaseNotFound", "does not exist"),
    ]:
        refusal = bench.query(name, NAMES)
        assert code(refusal) == outcome and words in refusal.body.decode(), name
    assert values(bench.at(bench.moment(1 - HOUR))) == ["a", "b"]


def test_states_are_listed_and_compared_with_the_present(bench: History) -> None:
    bench.put("a")
    _, whole = bench.put("b")
    _, emptied = bench.write_at("MATCH (n) DELETE n")
    bench.wait(HOUR / 4)
    listed = rows(bench.query("one", "CALL rayft.past.states()"))
    assert listed[0][1:7] == [emptied, whole, 0, 0, -2, 0]
    assert [row[3] for row in listed] == [0, 2, 1, 0] and listed[-1][2] is None
    assert values(bench.at(listed[1][0].iso_format())) == ["a", "b"]
    missing = "CALL rayft.past.diff() YIELD change, before RETURN change + before.properties.name"
    assert values(bench.at(whole, missing)) == ["deleteda", "deletedb"]
    assert b"not on a past state" in bench.query("one", missing).body


def test_a_branch_begins_in_the_past_and_merges_into_the_present(bench: History) -> None:
    moment, _ = bench.put("a")
    bench.put("b")
    bench.restart()
    bench.branch(as_of=moment)
    assert bench.names("one@trial") == ["a"]
    bench.add("one@trial", "c")
    _, before = bench.put("d")
    assert code(bench.merge()) == ""
    merged = bookmark_of(len(bench.log))
    bench.put("e")
    assert [values(bench.at(at)) for at in (before, merged)] == [list("abd"), list("abcd")]
    assert len(set(values(bench.query("one", "MATCH (n) RETURN id(n)")))) == 5


def test_a_reset_brings_a_state_back_and_can_be_undone(bench: History) -> None:
    _, whole = bench.write_at("CREATE (:P {name: 'a'})-[:R]->(:P {name: 'b'})")
    bench.write_at("MATCH (n) DETACH DELETE n")
    _, before = bench.put("c")
    late = bench.open("one", "MATCH (n) SET n.name = 'late'")
    assert code(bench.change(c.ResetDatabase("one", whole))) == ""
    assert code(bench.commit(late)) == "Outdated"
    assert bench.names("one") == ["a", "b"]
    assert values(bench.query("one", "MATCH (n)-->() RETURN id(n)")) == [0]
    bench.restart()
    assert values(bench.query("one", "CREATE (n {name: 'd'}) RETURN id(n)")) == [3]
    assert code(bench.change(c.ResetDatabase("one", before))) == ""
    assert bench.names("one") == ["c"]


@pytest.mark.parametrize("on_error", ["FAIL", "CONTINUE"])
def test_a_reset_ends_a_statement_that_commits_in_batches(bench: History, on_error: str) -> None:
    _, first = bench.write_at("UNWIND ['a', 'b', 'c'] AS name CREATE (:P {name: name})")
    bench.write_at("MATCH (n) SET n:Old")
    query = f"MATCH (n:Old) CALL (n) {{ DELETE n }} IN TRANSACTIONS OF 1 ROW ON ERROR {on_error}"
    bench.submit(batched := bench.request(Autocommit, query, database="one"))
    tasks = bench.leader.for_readers = []
    bench.settle()  # the first batch is committed, and the second waits for a query thread
    turn, bench.leader.for_readers = tasks.pop(), None
    assert code(bench.change(c.ResetDatabase("one", first))) == ""
    turn()
    bench.settle()
    reply = bench.leader.take()[batched.id]
    assert bench.names("one") == ["a", "b", "c"]
    assert b"reset" in reply.body and reply.body.endswith(b"(Transactions committed: 1)")


def test_a_reset_leaves_branches_alone_and_interrupts_the_change_log(bench: History) -> None:
    _, first = bench.put("a")
    change = Packer().pack({"mode": "FULL", "branch": 1})
    bench.answer(bench.request(requests.ChangeLog, change=change, database="one"))
    bench.put("b")
    (seen,) = values(bench.query("one", "CALL db.cdc.current()"))
    bench.branch()
    bench.do("one@trial", "MATCH (n {name: 'b'}) SET n.x = 1")
    assert code(bench.change(c.ResetDatabase("one", first))) == ""
    assert (bench.names("one"), bench.names("one@trial")) == (["a"], ["a", "b"])
    assert code(bench.merge()) == "MergeConflict"
    assert code(bench.query("one", f"CALL db.cdc.query('{seen}')")) == "InvalidIdentifier"


def test_a_reset_that_raft_refuses_is_undone(bench: History) -> None:
    _, first = bench.put("a")
    bench.put("b")
    bench.submit(bench.changing(c.ResetDatabase("one", first)))
    bench.leader.machine.run_pending()
    (proposal,) = bench.leader.proposals()
    bench.leader.machine.proposal_refused(proposal.token, RefusalReason.OVERLOADED)
    bench.put("c")
    assert bench.names("one") == ["a", "b", "c"]


def test_a_reset_fails_if_its_state_is_erased_while_it_is_built(bench: History) -> None:
    _, first = bench.put("a")
    bench.put("b")
    tasks = bench.leader.for_readers = []
    bench.submit(reset := bench.changing(c.ResetDatabase("one", first)))
    assert code(bench.change(c.ErasePast("one"))) == ""
    bench.leader.for_readers = None
    tasks.pop()()
    bench.settle()
    assert code(bench.leader.take()[reset.id]) == "PastUnavailable"
    assert bench.names("one") == ["a", "b"]


def test_a_log_with_a_reset_replays_on_a_backup_from_before_its_state(bench: History) -> None:
    def replayed(index: int, root: Any) -> Replica:
        replica = Replica()
        replica.has_branches, replica.applied_index = False, index
        replica.databases.restore(databases.directory, {1: root.fork()})
        replica.begin_pasts()
        for entry in bench.log[index:]:
            replica.apply(entry)
        return replica

    databases, backups = bench.leader.machine.replica.databases, []
    for name in "abc":
        bench.put(name)
        backups.append((len(bench.log), databases.named("one").view()))
    bench.change(c.ResetDatabase("one", bookmark_of(backups[1][0])))
    for backup in backups[:2]:
        found = replayed(*backup).databases.named("one").view()
        assert digest(found) == digest(databases.named("one").view())
    with pytest.raises(GraphError, match="earlier than the state that was loaded"):
        replayed(*backups[2])


@pytest.mark.parametrize("end", ["time", "erase", "off", "drop"])
def test_deleted_data_leaves_the_checkpoints_with_its_past(bench: History, end: str) -> None:
    secret = 0x0123456789ABCDEF
    _, before = bench.write_at(f"CREATE (:P {{n: {secret}}})")
    bench.wait(HOUR / 4)
    bench.write_at("MATCH (n) DELETE n")
    bench.wait(HOUR / 2)
    assert values(bench.at(before, "MATCH (n) RETURN n.n")) == [secret]
    assert all(secret.to_bytes(8, "little") in bench.stored_bytes(server) for server in (1, 2))
    changes = {
        "erase": c.ErasePast("one"),
        "off": c.AlterDatabase("one", past_seconds=0),
        "drop": c.DropDatabase("one"),
    }
    assert end == "time" or code(bench.change(changes[end])) == ""
    bench.wait(HOUR * 3 / 4 if end == "time" else 1)
    assert code(bench.at(before)) == ("DatabaseNotFound" if end == "drop" else "PastUnavailable")
    assert not any(secret.to_bytes(8, "little") in bench.stored_bytes(server) for server in (1, 2))


def test_compacting_before_erasing_takes_deleted_strings_out_of_checkpoints(bench: History) -> None:
    bench.write_at("UNWIND range(1, 3000) AS i CREATE ({name: 'top secret' + i})")
    bench.put("public")
    bench.wait(HOUR / 4)
    bench.write_at("MATCH (n:!P) DELETE n")
    for server in bench.servers.values():
        assert b"top secret" in bench.stored_bytes(server.id)
        server.machine.replica.databases.named("one").compact(True, lambda: True)
    bench.change(c.ErasePast("one"))
    bench.wait(1)
    assert not any(b"top secret" in bench.stored_bytes(server) for server in (1, 2))


def test_a_past_state_cannot_be_named_while_a_restore_is_on_its_way(bench: History) -> None:
    _, first = bench.put("a")
    bench.put("b")
    machine, tasks = bench.leader.machine, []
    bench.leader.for_readers = tasks
    bench.submit(reset := bench.changing(c.ResetDatabase("one", first)))
    machine.run_pending()
    ended = log_commands.RestoreEnded("ab" * 16, 0, log_commands.NOBODY, 1)
    database = machine.replica.databases.named("one")
    machine.writer.propose(log_commands.encode(ended), written=[database])
    tasks.pop()()
    machine.run_pending()
    assert b"is being restored" in bench.leader.take()[reset.id].body


def test_the_oldest_states_go_when_the_past_outgrows_its_limit(bench: History) -> None:
    bench.write_at("UNWIND range(1, 8000) AS i CREATE ()")
    states = []
    for _ in range(4):
        states.append(bench.write_at("MATCH (n) SET n.x = rand()")[0])
        bench.wait(HOUR / 7)
    ((name, seconds, _, used, _),) = bench.shown()
    assert (name, seconds) == ("one", HOUR) and used > 3 * 64_000
    bench.change(c.AlterDatabase("one", past_bytes_max=used * 2 // 3))
    bench.wait(1)
    ((_, _, oldest, left, limit),) = bench.shown()
    assert 0 < left <= limit == used * 2 // 3
    bench.restart()
    assert b"pastLimit" in bench.at(states[0]).body and values(bench.at(states[2], "RETURN 1"))
    assert bench.shown()[0][2] == oldest


def test_a_damaged_past_does_not_keep_a_server_from_starting(
    bench: History, monkeypatch: pytest.MonkeyPatch
) -> None:
    def damaged(journal: object) -> None:
        raise CorruptionError("a block is damaged")

    _, first = bench.put("a")
    monkeypatch.setattr(past, "in_memory", damaged)
    bench.restart()
    assert (bench.names("one"), bench.shown()) == (["a"], [])
    assert code(bench.at(first)) == "PastUnavailable"


def test_a_database_without_the_option_stores_no_past() -> None:
    bench = Branches()
    bench.add("one", "a")
    replica = bench.leader.machine.replica
    assert not replica.pasts and list(replica.capture()[1]) == [0, 1]


@pytest.mark.parametrize("work", [0, past.WORK_MAX])
def test_a_past_has_the_backlogs_from_the_end_of_an_upgrade_on(
    work: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(past, "WORK_MAX", work)
    with monkeypatch.context() as patch:
        patch.setattr(formats, "KEPT_TRIGGER_RUNS", formats.NEWEST + 1)
        bench = History()
        bench.write_at("CREATE TRIGGER t AFTER COMMIT EXECUTE CREATE (:P {name: 'run'})")
        _, before = bench.put("a")
    bookmarks = [bench.put(name)[1] for name in "bcd"]
    bench.wait(HOUR / 4)
    for bookmark, names in ((bookmarks[1], "a b c run run run"), (before, "a")):
        assert code(bench.change(c.ResetDatabase("one", bookmark))) == ""
        views = [
            one.machine.replica.databases.named("one").view() for one in bench.servers.values()
        ]
        assert bench.names("one") == names.split() and len(set(map(digest, views))) == 1


def test_all_servers_begin_to_keep_backlogs_with_the_same_entry(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """An entry that only notes a failure may end a period on some servers, and not on others."""
    with monkeypatch.context() as patch:
        patch.setattr(formats, "KEPT_TRIGGER_RUNS", formats.NEWEST + 1)
        bench = History()
        bench.write_at("CREATE TRIGGER t AFTER COMMIT EXECUTE RETURN 1")
    replica = bench.leader.machine.replica
    database = replica.databases.named("one")
    kept = replica.pasts.to_change(database.record.number)
    failure = encode(WriteSet(triggers=(Fail("t", "an error"),)))
    kept.record(replica.applied_index, 0, [failure], database.view(), with_triggers=True)
    assert kept.periods[-1].has_triggers
