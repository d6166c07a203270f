"""Time to live on state machines: what the leader deletes, when, and where it does not."""

import time
from collections.abc import Iterator
from typing import Any

import pytest

from rayft.actors.base import limits
from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.database.databases import changes as c
from rayft.actors.database.rpc import requests
from rayft.actors.database.state_machine import expiry
from rayft.actors.database.storage.packed_blocks import BlockPacker
from rayft.bolt.limits import RESULTS
from rayft.bolt.packer import Packer
from rayft.bolt.packstream import unpack
from tests.unit.actors.database.state_machine.forks.test_branches import TRIAL, Branches, rows
from tests.unit.actors.database.state_machine.test_many_databases import NAMES, code, values

LATER = "(timestamp() + 3600000) * 1000"  # in an hour
OLD = "CREATE (:TTL {name: 'old', ttl: 1e12})"
HUB = (
    "CREATE (hub:TTL {name: 'hub', ttl: 1e12}) WITH hub UNWIND range(1, 50) AS i "
    "CREATE (hub)-[:R]->(hub), (hub)<-[:R]-()"
)
PROLONG = f"MATCH (n:TTL) SET n.ttl = {LATER}"


class Expiring(Branches):
    """The database ``one`` has time to live, with a run in each second."""

    def __init__(self) -> None:
        super().__init__()
        for server in self.servers.values():
            server.time_of_day = lambda: time.time() + self.now - 1_000
        self.do("one", "ENABLE TTL EVERY '1s'")

    def sweep(self, seconds: float = 2) -> None:
        """Let time pass. The leader queues a transaction if one is due, and executes nothing."""
        self.now += seconds
        for server in self.servers.values():
            server.machine.expiry.sweep(self.now)

    def wait(self, seconds: float = 2) -> None:
        self.sweep(seconds)
        self.settle()

    def commit_one(self) -> None:
        self.leader.machine.run_pending()
        (proposal,) = self.leader.proposals()
        self.append(*proposal.payloads)
        self.feed()

    def counts(self, database: str = "one") -> list[int]:
        """The nodes and the relationships of the committed graph."""
        root = self.leader.machine.replica.databases.named(database).view()
        return [root.node_count, root.relationship_count]

    def item(self, name: str) -> int:
        return dict(self.leader.machine.expiry.storage_items())[f"ttl_{name}"]

    def change_log(self, **change: Any) -> None:
        packed = Packer().pack({**change, "branch": 1})
        request = self.request(requests.ChangeLog, change=packed, database="one")
        assert code(self.answer(request)) == ""

    def restore(self, source: str, target: str) -> str:
        def step(verb: str, **parameters: Any) -> Any:
            text = f"RESTORE DATABASE {verb}"
            request = self.request(requests.Restore, text, parameters=parameters, database=target)
            return self.answer(request)

        root = self.leader.machine.replica.databases.named(source).view()
        data = b"".join(block.record for block in BlockPacker(set()).pack(root))
        (_, ((name, *_),)), _ = unpack(
            step("BEGIN", blocks=root.database, replace=True).body, 0, RESULTS
        )
        step("PART", restore=name, offset=0, data=data)
        return code(step("END", restore=name))


@pytest.fixture
def bench(monkeypatch: pytest.MonkeyPatch) -> Iterator[Expiring]:
    monkeypatch.setattr(expiry, "ENTITIES_MAX", 8)
    monkeypatch.setattr(expiry, "ATTACHED_MAX", 20)
    bench = Expiring()
    yield bench
    bench.names("one")  # both servers have the same graph


def test_only_what_has_expired_is_deleted(bench: Expiring) -> None:
    bench.do(
        "one",
        f"CREATE (a:TTL {{name: 'a', ttl: {LATER}}}), (b {{name: 'b', ttl: 1e12}}), "
        "(:TTL {name: 'c'}), (:TTL {name: 'd', ttl: timestamp() + 600000}), "
        "(:TTL {name: 'e', ttl: 'soon'}), (:TTL {ttl: timestamp() * 1000})-[:R]->(a), "
        f"(:TTL {{ttl: timestamp()}}), (a)-[:S {{ttl: 1e12}}]->(b), "
        f"(a)-[:S {{ttl: {LATER}}}]->(b)",
    )
    bench.do("two", OLD)
    bench.wait()
    assert (bench.names("one"), bench.counts(), bench.names("two")) == ([*"abcde"], [5, 1], ["old"])
    assert (bench.item("nodes_deleted"), bench.item("relationships_deleted")) == (2, 2)
    for seconds, names in ((700, "abce"), (3_600, "bce")):
        bench.wait(seconds)
        assert bench.names("one") == [*names]


def test_a_run_waits_for_its_time(bench: Expiring) -> None:
    bench.do("one", "ENABLE TTL EVERY '1h'", OLD)
    for seconds, left in ((3_000, 1), (700, 0)):
        bench.wait(seconds)
        assert bench.counts() == [left, 0]
    bench.do("one", OLD)
    bench.wait(3_000)
    assert bench.counts() == [1, 0]


def test_a_new_leader_finishes_the_run_of_the_last_one(bench: Expiring) -> None:
    bench.do("one", "ENABLE TTL EVERY '1d'", f"UNWIND range(1, 30) AS i {OLD}")
    bench.sweep(90_000)
    bench.commit_one()
    assert bench.counts() == [22, 0]
    bench.leader.machine.run_pending()  # this proposal is lost
    bench.restart()
    assert not bench.leader.machine.replica.databases.named("one").is_open
    bench.wait(0)
    assert bench.counts() == [0, 0] and bench.item("nodes_deleted") == 22
    assert not bench.servers[1].executor.transactions.all()


def test_a_hub_goes_in_small_transactions(bench: Expiring) -> None:
    bench.do("one", HUB)
    bench.sweep()
    for relationships in (80, 60, 40, 20):
        bench.commit_one()
        assert bench.counts() == [51, relationships]
    bench.commit_one()
    assert bench.counts() == [50, 0]


@pytest.mark.parametrize("data", [OLD, HUB])
def test_a_write_that_is_ahead_in_the_queue_prolongs_in_time(bench: Expiring, data: str) -> None:
    bench.do("one", data)
    before = bench.counts()
    bench.write(PROLONG, database="one")
    bench.wait()
    assert bench.counts() == before


@pytest.mark.sampled(1)
@pytest.mark.parametrize("data", [OLD, HUB])
@pytest.mark.parametrize("end", [requests.Commit, requests.Rollback])
def test_an_open_transaction_that_prolongs_is_waited_for(
    bench: Expiring, data: str, end: Any
) -> None:
    bench.do("one", data)
    bench.do("two", "ENABLE TTL", OLD)
    before, begin = bench.counts(), bench.open("one", PROLONG)
    bench.wait()
    bench.wait()
    assert (bench.counts(), bench.counts("two")) == (before, [0, 0])
    assert code(bench.answer(bench.request(end, transaction=begin.id))) == ""
    bench.wait()
    assert bench.counts() == (before if end is requests.Commit else [before[0] - 1, 0])


def test_nothing_is_deleted_after_stop_has_been_answered(bench: Expiring) -> None:
    bench.do("one", OLD)
    begin = bench.open("one", "MATCH (n) SET n.locked = true")
    bench.wait()
    bench.do("one", "STOP TTL")
    bench.commit(begin)
    bench.wait()
    assert bench.names("one") == ["old"] and not bench.item("failures")
    bench.do("one", "ENABLE TTL")
    bench.wait()
    assert not bench.names("one")


@pytest.mark.parametrize("state", ["read-only", "stopped", "standby"])
def test_nothing_expires_where_nobody_may_write(bench: Expiring, state: str) -> None:
    def enter(is_in: bool) -> None:
        if state == "standby":
            bench.change_log(source="bolt://there" * is_in, replace=True)
        else:
            fields = {"online": not is_in} if state == "stopped" else {"read_only": is_in}
            assert code(bench.change(c.AlterDatabase("one", **fields))) == ""

    bench.do("one", OLD)
    for is_in in (True, False):
        enter(is_in)
        bench.wait()
        assert bench.counts() == [is_in, 0] and not bench.item("failures")


def test_changes_show_an_expiry_as_such(bench: Expiring) -> None:
    bench.do("one", OLD)
    bench.change_log(mode="FULL")
    (since,) = values(bench.query("one", "CALL db.cdc.current()"))
    bench.wait()
    found = "RETURN event.operation, event.state.before.properties.name, metadata.txMetadata"
    query = f"CALL db.cdc.query('{since}') YIELD event, metadata {found}"
    assert rows(bench.query("one", query)) == [["d", "old", {"rayft.ttl": True}]]


@pytest.mark.parametrize("command", ["STOP TTL", "DISABLE TTL"])
def test_the_past_keeps_what_has_expired_and_gives_it_back(bench: Expiring, command: str) -> None:
    bench.change(c.AlterDatabase("one", past_seconds=3_600))
    before = bookmark_of(bench.query("one", OLD).index)
    bench.wait()
    after = bookmark_of(bench.add("one", "new").index)
    bench.branch(as_of=before)
    bench.wait()
    assert values(bench.query(f"one@{before}", NAMES)) == bench.names(TRIAL) == ["old"]
    assert values(bench.query(f"one@{after}", NAMES)) == ["new"]
    bench.do("one", command)
    assert code(bench.change(c.ResetDatabase("one", before))) == ""
    bench.wait()
    assert bench.names("one") == ["old"]


def test_a_branch_begins_stopped_and_a_merge_leaves_the_parent_running(bench: Expiring) -> None:
    bench.branch()
    bench.do(TRIAL, OLD)
    bench.wait()
    assert bench.names(TRIAL) == ["old"]
    assert code(bench.merge()) == ""
    bench.wait()
    assert (bench.names("one"), bench.names(TRIAL)) == ([], ["old"])
    bench.do(TRIAL, "ENABLE TTL")
    bench.restart()
    bench.wait()
    assert not bench.names(TRIAL)


@pytest.mark.parametrize(("commands", "left"), [((), []), (("ENABLE TTL", "STOP TTL"), ["old"])])
def test_a_restored_database_goes_on_unless_it_was_stopped(
    bench: Expiring, commands: tuple[str, ...], left: list[str]
) -> None:
    bench.do("one", OLD)
    bench.do("two", *commands)
    assert bench.restore("one", "two") == ""
    bench.restart()
    bench.wait()
    assert bench.names("two") == left


def test_it_frees_a_full_quota_and_a_full_disk(bench: Expiring) -> None:
    bench.do(
        "one",
        f"UNWIND range(1, 30) AS i CREATE (:TTL {{ttl: 1e12, text: '{'x' * 9_000}' + i}})",
    )
    bench.change(c.AlterDatabase("one", memory_bytes_max=2**16))
    assert code(bench.add("one", "a")) == "LimitReached"
    bench.leader.free_bytes = lambda: limits.DISK_FREE_BYTES_MIN // 2
    bench.leader.voters = lambda: (1,)
    bench.leader.witnesses = tuple
    bench.leader.machine.sweep(bench.now)
    assert b"disk" in bench.add("two", "a").body
    bench.wait()
    assert bench.counts() == [0, 0]


@pytest.mark.parametrize("phase", ["BEFORE", "AFTER"])
def test_a_trigger_sees_each_expiry_once(bench: Expiring, phase: str) -> None:
    bench.do(
        "one",
        "UNWIND range(10, 39) AS i CREATE (:TTL {name: toString(i), ttl: 1000000000000 + i})",
        f"CREATE TRIGGER audit ON () DELETE {phase} COMMIT EXECUTE "
        "UNWIND deletedVertices AS gone CREATE ({name: 'was ' + gone.name})",
    )
    bench.sweep()
    bench.commit_one()
    bench.restart()
    bench.wait()
    bench.leader.machine.sweep(bench.now)
    bench.settle()
    assert bench.names("one") == [f"was {number}" for number in range(10, 40)]


def test_a_node_that_a_trigger_keeps_holds_up_no_other(bench: Expiring) -> None:
    bench.do(
        "one",
        "UNWIND range(0, 29) AS i CREATE (:TTL {ttl: 1000000000000 + i})",
        "CREATE TRIGGER keep ON () DELETE BEFORE COMMIT EXECUTE "
        "UNWIND deletedVertices AS gone CREATE ({inverse: 1 / (gone.ttl % 100)})",
    )
    bench.wait()
    failures = bench.item("failures")
    bench.wait()
    assert bench.item("nodes_deleted") == 29 and bench.item("failures") == failures > 0
    bench.do("one", "DROP TRIGGER keep")
    bench.wait(expiry.RETRY_SECONDS)
    assert bench.item("nodes_deleted") == 30


def test_many_nodes_that_a_trigger_keeps_are_passed_over(
    bench: Expiring, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(expiry, "FAILURES_MAX", 5)
    bench.do(
        "one",
        "UNWIND range(0, 11) AS i CREATE (:TTL {ttl: 1000000000000 + i})",
        "CREATE TRIGGER keep ON () DELETE BEFORE COMMIT EXECUTE "
        "UNWIND deletedVertices AS gone RETURN 1 / (gone.ttl % 100 / 10)",
    )
    bench.wait()
    failures = bench.item("failures")
    bench.do("one", "CREATE (:TTL {ttl: 1000000000000 + 20})")
    bench.wait()
    assert (bench.item("nodes_deleted"), bench.item("failures")) == (3, failures)
    assert "in one, time to live cannot delete" in bench.leader.machine.stuck()[0]
    bench.do("one", "DROP TRIGGER keep")
    bench.wait(expiry.RETRY_SECONDS)
    assert bench.counts() == [0, 0] and not bench.leader.machine.stuck()


def test_idle_databases_are_neither_opened_nor_written(bench: Expiring) -> None:
    bench.do("one", f"CREATE (:TTL {{ttl: {LATER}}})")
    bench.do("two", OLD)
    bench.restart()
    databases, entries = bench.leader.machine.replica.databases, len(bench.log)
    bench.wait()
    assert databases.named("one").close()
    bench.wait()
    assert not (databases.named("one").is_open or databases.named("two").is_open)
    assert [record.name for record in databases.directory.expiring] == ["one"]
    assert len(bench.log) == entries
    bench.wait(3_600)
    assert bench.counts() == [0, 0]


@pytest.mark.parametrize("value", ["300", "datetime().epochSeconds + 3600"])
def test_an_implausible_time_is_kept_and_reported(bench: Expiring, value: str) -> None:
    bench.do("one", OLD, f"CREATE (a:TTL {{ttl: {value}}})-[:R {{ttl: {value}}}]->(a)")
    bench.wait()
    assert (bench.item("nodes_deleted"), bench.item("relationships_deleted")) == (1, 0)
    assert "`ttl` is no time" in bench.leader.machine.stuck()[0]
    bench.do("one", "MATCH (a)-[r]->() REMOVE a.ttl, r.ttl")
    bench.wait()
    assert not bench.leader.machine.stuck()


def test_a_date_time_expires_at_its_moment(bench: Expiring) -> None:
    soon = "datetime({timezone: 'Asia/Tokyo'}) + duration('PT1H')"
    bench.do("one", f"CREATE (:TTL {{ttl: {soon}}}), (a)-[:R {{ttl: {soon}}}]->(a)")
    bench.wait()
    assert (bench.item("nodes_deleted"), bench.item("relationships_deleted")) == (0, 0)
    assert not bench.leader.machine.stuck()
    bench.wait(3_600)
    assert (bench.item("nodes_deleted"), bench.item("relationships_deleted")) == (1, 1)
