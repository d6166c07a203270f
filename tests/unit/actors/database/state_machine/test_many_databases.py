"""Several databases on state machines: one log, and no transaction in another's graph."""

from typing import Any

import pytest
from machines import Machines, OneMachine, metadata

from rayft.actors.base import formats, limits
from rayft.actors.database.databases import changes as c
from rayft.actors.database.databases.directory import decode_records
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.peer_messages import FreshnessTold, SendAuxiliary
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import ANY_STALENESS, Begin, Commit, Request
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.restoring import restorer
from rayft.actors.database.storage.packed_blocks import BlockPacker
from rayft.actors.raft.messages import EntryKind
from rayft.actors.raft.ready import RefusalReason
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.bolt.records import decode_messages
from rayft.graph.storage.digest import digest
from tests.support.make_request import Autocommit

REPLACE = c.IfTaken.REPLACE
NAMES = "MATCH (n) RETURN n.name ORDER BY n.name"


class Bench(Machines):
    """A leader and a follower with the databases ``one`` and ``two``."""

    def __init__(self) -> None:
        super().__init__(2)
        self.lead(1)
        for name in ("one", "two"):
            assert code(self.change(c.CreateDatabase(name))) == ""

    def changing(self, change: c.Change) -> Request:
        return self.request(requests.ChangeDatabases, change=c.encode_change(change))

    def answer(self, request: Request) -> Reply:
        self.submit(request)
        self.settle()
        return self.leader.take()[request.id]

    def change(self, change: c.Change) -> Reply:
        return self.answer(self.changing(change))

    def query(self, database: str, query: str, **fields: Any) -> Reply:
        return self.answer(self.request(Autocommit, query, database=database, **fields))

    def add(self, database: str, name: str, **fields: Any) -> Reply:
        return self.query(database, f"CREATE ({{name: '{name}'}})", **fields)

    def names(self, database: str) -> list[str]:
        """The names in a database, which both servers must agree on."""
        roots = [s.machine.replica.databases.named(database).view() for s in self.servers.values()]
        assert digest(roots[0]) == digest(roots[1])
        return values(self.query(database, NAMES))

    def open(self, database: str, query: str) -> Request:
        begin = self.request(Begin, query, database=database)
        assert code(self.leader.ask(begin)) == ""
        return begin

    def commit(self, begin: Request) -> Reply:
        return self.answer(self.request(Commit, transaction=begin.id))


def code(reply: Reply) -> str:
    if reply.status is Status.DONE:
        return ""
    return reply.head.decode().rpartition(".")[2] or reply.status.name


def values(reply: Reply) -> list[Any]:
    assert code(reply) == "", reply.body
    return [record.values[0] for record in decode_messages(reply.body, DIALECTS[0])]


@pytest.fixture
def bench() -> Bench:
    return Bench()


def test_writes_of_several_databases_share_one_entry_and_stay_apart(bench: Bench) -> None:
    entries = len(bench.log)
    places = ["one", "TWO", "", "one", "memgraph"]
    writes = [bench.write(f"CREATE ({{name: '{i}'}})", database=d) for i, d in enumerate(places)]
    bench.settle()
    replies = bench.leader.take()
    assert len(bench.log) == entries + 1
    real = ["one", "two", "neo4j", "one", "neo4j"]
    assert [replies[write.id].database for write in writes] == real
    assert [metadata(replies[write.id].tail)["db"] for write in writes] == real
    assert [bench.names(name) for name in ("one", "two")] == [["0", "3"], ["1"]]
    assert bench.names("neo4j") == ["2", "4"]


def test_entries_for_the_first_database_keep_their_old_form(bench: Bench) -> None:
    bench.add("", "a")
    payload, _ = log_commands.join([bench.log[-1].data])
    assert log_commands.decode(payload, 1).write_sets


def test_a_read_gives_a_bookmark_that_covers_writes_to_other_databases(bench: Bench) -> None:
    bench.add("one", "a")
    written = bench.add("two", "b").index
    assert bench.query("one", NAMES).index == written


def test_equal_ids_in_two_databases_neither_lock_nor_conflict(bench: Bench) -> None:
    for name in ("one", "two"):
        bench.add(name, "old")
    begun = [bench.open(name, f"MATCH (n) SET n.name = '{name}'") for name in ("one", "two")]
    assert [code(bench.commit(begin)) for begin in begun] == ["", ""]
    assert (bench.names("one"), bench.names("two")) == (["one"], ["two"])


def test_an_idempotency_key_counts_in_its_own_database(bench: Bench) -> None:
    for name in ("one", "two", "neo4j") * 2:
        assert code(bench.add(name, name, idempotency_key=b"order-1")) == ""
        assert bench.names(name) == [name]
    bench.add("one", "more", idempotency_key=b"order-2")
    asked = [
        bench.answer(bench.request(requests.Settle, idempotency_key=b"order-2", database=name))
        for name in ("one", "two")
    ]
    assert [reply.status for reply in asked] == [Status.DONE, Status.ABSENT]


@pytest.mark.parametrize("name", ["one", "neo4j"])
def test_a_late_commit_does_not_land_in_a_new_database_of_its_name(bench: Bench, name: str) -> None:
    bench.add(name, "old")
    begin = bench.open(name, "CREATE ({name: 'late'})")
    assert code(bench.change(c.CreateDatabase(name, REPLACE))) == ""
    assert code(bench.commit(begin)) == "DatabaseUnavailable"
    assert bench.names(name) == []
    bench.add(name, "new")
    assert bench.names(name) == ["new"]


def test_writes_wait_while_their_database_is_being_dropped(bench: Bench) -> None:
    begin = bench.open("one", "CREATE ()")
    bench.submit(bench.changing(c.DropDatabase("one")))
    bench.leader.machine.run_pending()
    commit = bench.request(Commit, transaction=begin.id)
    bench.submit(commit)
    writes = [bench.write("CREATE ()", database="one") for _ in range(limits.OVERLAPPING_BATCH_MIN)]
    bench.settle()
    replies = bench.leader.take()
    assert code(replies[commit.id]) == "DatabaseUnavailable"
    assert {code(replies[write.id]) for write in writes} == {"DatabaseNotFound"}


def test_a_write_that_waits_goes_to_the_database_that_has_its_name_by_then(bench: Bench) -> None:
    bench.submit(bench.changing(c.CreateDatabase("one", REPLACE)))
    bench.leader.machine.run_pending()
    assert code(bench.add("one", "a")) == ""
    assert bench.names("one") == ["a"]


def _read_behind(bench: Bench, follower: OneMachine, database: str) -> Reply:
    """Read on a follower that lags, and let it catch up as the leader's answer demands."""
    read = bench.request(Autocommit, NAMES, database=database, read_only=True, staleness_ms_max=0)
    follower.send(read)
    assert not follower.replies
    asked = [event.message for event in follower.posted if isinstance(event, SendAuxiliary)][-1]
    follower.machine.on_auxiliary_message(1, FreshnessTold(asked.question, len(bench.log)))
    bench.feed(2)
    return follower.take()[read.id]


@pytest.mark.parametrize("name", ["one", "three"])
def test_a_follower_resolves_a_name_in_the_state_that_it_reads(bench: Bench, name: str) -> None:
    bench.add("one", "old")
    follower = bench.servers.pop(2)
    bench.change(c.CreateDatabase(name, REPLACE))
    bench.add(name, "new")
    bench.servers[2] = follower
    assert values(_read_behind(bench, follower, name)) == ["new"]


def test_a_name_is_looked_up_without_a_leader(bench: Bench) -> None:
    def find(name: str) -> Reply:
        local = {"read_only": True, "staleness_ms_max": ANY_STALENESS}
        return bench.servers[2].ask(bench.request(requests.FindDatabase, database=name, **local))

    bench.change(c.CreateAlias("uno", "one"))
    (record,) = decode_records(unpack(find("Uno").body, 0, RESULTS)[0])
    assert (record.name, record.aliases) == ("one", ("uno",))
    assert code(find("three")) == "DatabaseNotFound"


def test_a_stopped_or_read_only_database_leaves_the_others_alone(bench: Bench) -> None:
    bench.add("one", "a")
    begin = bench.open("one", "CREATE ()")
    bench.change(c.AlterDatabase("one", read_only=True))
    assert code(bench.commit(begin)) == "WriteOnReadOnlyAccessDatabase"
    assert code(bench.add("one", "b")) == "WriteOnReadOnlyAccessDatabase"
    assert code(bench.run(bench.open("one", NAMES), "CREATE ()")) == "WriteOnReadOnlyAccessDatabase"
    reading = bench.open("one", NAMES)
    bench.change(c.AlterDatabase("one", online=False, read_only=False))
    assert code(bench.run(reading, NAMES)) == "DatabaseUnavailable"
    assert code(bench.query("one", NAMES)) == code(bench.add("one", "c")) == "DatabaseUnavailable"
    assert code(bench.add("two", "d")) == ""
    bench.change(c.AlterDatabase("one", online=True))
    assert (code(bench.add("one", "e")), bench.names("one")) == ("", ["a", "e"])


def test_system_has_no_graph(bench: Bench) -> None:
    bench.add("neo4j", "a")
    assert values(bench.query("system", NAMES)) == []
    assert code(bench.add("system", "b")) == "UnsupportedAdministrationCommand"


def test_each_database_has_its_own_default_language(bench: Bench) -> None:
    bench.answer(bench.request(requests.SetLanguage, version=25, database="one"))
    executor = bench.servers[2].executor
    engines = [executor.binder.engine(executor.databases.named(n).record) for n in ("one", "two")]
    assert [engine.default_version for engine in engines] == ["25", ""]


def test_a_refused_proposal_is_undone_in_all_its_databases(bench: Bench) -> None:
    for name in ("one", "two"):
        bench.write("CREATE ({name: 'undone'})", database=name)
    bench.leader.machine.run_pending()
    (proposal,) = bench.leader.proposals()
    bench.leader.machine.proposal_refused(proposal.token, RefusalReason.OVERLOADED)
    for name in ("one", "two"):
        bench.add(name, "kept")
        assert bench.names(name) == ["kept"]


def test_a_snapshot_and_a_new_leader_have_all_databases_and_open_few(bench: Bench) -> None:
    bench.change(c.CreateDatabase("neo4j", REPLACE))
    bench.change(c.CreateDatabase("captured", capture="DIFF"))
    bench.add("one", "a")
    bench.servers[2].restore_from(bench.leader)
    databases = bench.lead(2).machine.replica.databases
    assert list(databases.directory) == list(bench.servers[1].machine.replica.databases.directory)
    assert [database.name for database in databases if database.is_open] == ["neo4j"]
    bench.add("one", "b")
    bench.add("captured", "c")
    assert (bench.names("one"), bench.names("two")) == (["a", "b"], [])
    changes = "CALL db.cdc.earliest() YIELD id CALL db.cdc.query(id) YIELD event RETURN count(*)"
    assert values(bench.query("captured", changes)) == [1]
    assert databases.directory.next_number == 5


def test_housekeeping_forgets_a_database_that_is_no_longer_written(bench: Bench) -> None:
    bench.add("one", "a")
    databases = bench.leader.machine.replica.databases
    assert databases.named("one") in databases.unswept
    for _ in range(2):
        bench.leader.machine.sweep(bench.now)
    assert not databases.unswept and not databases.named("one").conflicts._recorded


def test_the_writes_of_a_quiet_database_overtake_those_of_a_busy_one(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in {"WRITE_BATCH_MAX": 16, "WAITING_WRITES_BYTES_MAX": 48 * 9}.items():
        monkeypatch.setattr(limits, name, value)
    for _ in range(48):
        bench.write("CREATE ()", database="one")
    bench.leader.machine.run_pending()
    refused = [bench.write("CREATE ()", database="one") for _ in range(17)][-1]
    quiet = bench.write("CREATE ()", database="two")
    for _ in range(2):
        bench.append(*bench.leader.proposals()[0].payloads)
        bench.feed()
        bench.leader.machine.run_pending()
    replies = bench.leader.take()
    assert (code(replies[refused.id]), code(replies[quiet.id])) == ("OVERLOADED", "")


def test_a_busy_database_leaves_transactions_to_the_others(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "TRANSACTIONS_MAX", 8)
    begun = [bench.leader.ask(bench.request(Begin, database=d)) for d in ["one"] * 9 + ["two"]]
    assert [code(reply) for reply in begun[7:]] == ["", "MemoryPoolOutOfMemoryError", ""]


@pytest.mark.parametrize("nodes", [0, 1])
def test_an_upgrade_keeps_programs_that_fall_back(nodes: int, monkeypatch) -> None:
    bench = Bench.__new__(Bench)
    Machines.__init__(bench, 2)
    bench.append((EntryKind.COMMAND, log_commands.encode(log_commands.ClusterNamed("cd" * 16, 3))))
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(formats, "OLDEST_PEER", 3)
        bench.lead(1)
        bench.query("", f"UNWIND range(1, {nodes}) AS i CREATE ()")
    raised = log_commands.FormatRaised(formats.OLDEST_PEER)
    bench.append((EntryKind.COMMAND, log_commands.encode(raised)))
    bench.lead(2)
    guarded = c.CreateDatabase("two", guarded=True)
    assert code(bench.change(c.CreateDatabase("one"))) == ""
    assert code(bench.change(guarded)) == ("UnsupportedAdministrationCommand" if nodes else "")
    bench.change(c.AlterDatabase("neo4j", fallback=False))
    assert code(bench.change(c.CreateDatabase("three", guarded=True))) == ""


def test_a_full_database_takes_only_writes_that_add_nothing(bench: Bench) -> None:
    def texts(count: int) -> str:
        return f"UNWIND range(1, {count}) AS i CREATE ({{text: toString(rand()) + '{'x' * 1000}'}})"

    bench.change(c.AlterDatabase("one", memory_bytes_max=100_000))
    assert code(bench.query("one", texts(60))) == ""
    assert code(bench.query("one", texts(60))) == "LimitReached"
    assert code(bench.commit(bench.open("one", texts(60)))) == "LimitReached"
    assert len(bench.names("one")) == 60
    assert code(bench.query("two", texts(200))) == ""
    bench.change(c.AlterDatabase("one", memory_bytes_max=50_000))
    assert code(bench.add("one", "a")) == "LimitReached"
    assert code(bench.query("one", "MATCH (n) WITH n LIMIT 40 DELETE n")) == ""
    assert code(bench.query("one", texts(10))) == ""
    assert len(bench.names("one")) == 30


def test_procedures_know_the_name_of_their_database(bench: Bench) -> None:
    bench.change(c.CreateDatabase("captured", capture="FULL"))
    bench.add("captured", "a")
    assert values(bench.query("one", "CALL db.info() YIELD name")) == ["one"]
    query = (
        "CALL db.cdc.earliest() YIELD id CALL db.cdc.query(id) YIELD metadata "
        "RETURN metadata.databaseName"
    )
    assert values(bench.query("captured", query)) == ["captured"]


def uploaded_into_two(bench: Bench) -> Request:
    """Upload a backup with the node ``a``, and return the request that ends its restore."""

    def step(verb: str, **parameters: Any) -> Request:
        text = f"RESTORE DATABASE {verb}"
        return bench.request(requests.Restore, text, parameters=parameters, database="two")

    bench.add("one", "a")
    root = bench.leader.machine.replica.databases.named("one").view()
    data = b"".join(block.record for block in BlockPacker(set()).pack(root))
    begun = bench.answer(step("BEGIN", blocks=root.database, replace=False))
    (_, ((name, *_),)), _ = unpack(begun.body, 0, RESULTS)
    bench.answer(step("PART", restore=name, offset=0, data=data))
    return step("END", restore=name)


def test_a_command_waits_for_a_restore_that_changes_the_directory(bench, monkeypatch):
    end, create = uploaded_into_two(bench), bench.changing(c.CreateDatabase("three"))
    monkeypatch.setattr(restorer, "_is_unreadable", lambda _: True)
    machine = bench.leader.machine
    loads = bench.leader.for_readers = []
    bench.submit(end)
    machine.run_pending()
    bench.leader.for_readers = None
    loads.pop()()
    bench.submit(create)
    machine.run_pending()
    assert len(machine.replica.pending) == 1
    bench.settle()
    replies = bench.leader.take()
    assert code(replies[end.id]) == code(replies[create.id]) == ""
    assert (bench.names("two"), bench.names("three")) == (["a"], [])


@pytest.mark.parametrize(
    ("meanwhile", "refusal"),
    [
        (c.AlterDatabase("two", online=False), ""),
        (c.CreateDatabase("two", REPLACE), "DatabaseUnavailable"),
        (c.AlterDatabase("two", read_only=True), "WriteOnReadOnlyAccessDatabase"),
        (c.AlterDatabase("two", memory_bytes_max=10), "LimitReached"),
    ],
)
def test_a_backup_is_restored_into_the_database_in_which_that_began(
    bench: Bench, meanwhile: c.Change, refusal: str
) -> None:
    end = uploaded_into_two(bench)
    bench.change(meanwhile)
    assert code(bench.answer(end)) == refusal
    bench.change(c.AlterDatabase("two", online=True))
    expected = [["a"], [] if refusal else ["a"], []]
    assert [bench.names(database) for database in ("one", "two", "neo4j")] == expected
