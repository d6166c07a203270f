"""Long writes run beside the others, stay serializable, and leave all servers with one graph."""

import gc
import itertools
from typing import Any

import numpy as np
import pytest
from machines import GATEWAY, Machines

from rayft.actors.base import limits
from rayft.actors.database.execution.failures import terminated
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import ANY_STALENESS, Begin, Commit, Request, Rollback
from rayft.actors.database.state_machine import replica
from rayft.actors.database.state_machine.call_in_transactions import BatchedRun
from rayft.bolt import status as codes
from rayft.graph.cypher.codegen import NEVER
from rayft.graph.storage.digest import digest
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.storage.writes import repacking
from rayft.graph.values.vector import Vector
from tests.support.checkers.integrity import check_integrity
from tests.support.make_request import Autocommit

pytestmark = pytest.mark.extended(needs="whole servers")

GRAPH = """
CREATE (a:P {id: 1, x: 1}), (b:P {id: 2, x: 2}), (:P:Q {id: 3, x: 3}), (c:C {id: 1, n: 0}),
       (d:C {id: 2, n: 0}), (e:E {id: 1, n: 0}),
       (a)-[:K {w: 1}]->(b), (b)-[:L {w: 1}]->(c), (d)-[:M {w: 1}]->(e)
"""
LONG = " // long"


class Bench:
    """A leader and a follower. A statement that ends with ``LONG`` waits for ``finish``."""

    def __init__(self, *setup: str) -> None:
        self.machines = Machines(2)
        self.leader = self.machines.lead(1)
        self.long_writes = self.leader.machine.writer.long_writes
        self.replies: dict[int, Reply] = {}
        for query in (GRAPH, *setup):
            assert self.status(self.write(query)) is Status.DONE
        self.leader.for_readers = []
        expects = self.long_writes.expects_long
        self.long_writes.expects_long = lambda context: (
            context.statement.query.endswith(LONG) or expects(context)
        )

    def write(self, query: str, **fields: Any) -> Request:
        request = self.machines.write(query, **fields)
        self.machines.settle()
        return request

    def status(self, request: Request) -> Status | None:
        self.machines.settle()
        self.replies |= self.leader.take()
        return self.replies[request.id].status if request.id in self.replies else None

    def run_readers(self) -> None:
        while self.leader.for_readers:
            self.leader.for_readers.pop(0)()

    def finish(self) -> None:
        self.machines.settle()
        while self.leader.for_readers:
            self.run_readers()
            self.machines.settle()
        assert not self.long_writes.writes and not self.long_writes.held
        roots = [server.database.view() for server in self.machines.servers.values()]
        assert digest(roots[0]) == digest(roots[1])
        assert check_integrity(roots[0]).valid

    def contents(self) -> list[str]:
        """The graph without the ids of its entities."""
        root = self.leader.database.view()
        nodes = root.nodes(root.scan_nodes(None, 0, 1000)[0])
        relationships = root.relationships(root.scan_relationships(None, 0, 1000)[0])
        return sorted(
            [f"{sorted(node.labels)} {sorted(node.properties.items())}" for node in nodes]
            + [f"{one.type} {sorted(one.properties.items())}" for one in relationships]
        )


SMALL = {
    "create C": "CREATE (:C {id: 9, fresh: 1})",
    "create P": "CREATE (:P {id: 9, x: 9})",
    "count": "MATCH (c:C {id: 1}) SET c.n = c.n + 1",
    "count E": "MATCH (e:E) SET e.n = e.n + 1",
    "set x": "MATCH (p:P {id: 1}) SET p.x = 7",
    "set other": "MATCH (p:P {id: 1}) SET p.other = 7",
    "set x of Q": "MATCH (q:Q) SET q.x = 7",
    "label": "MATCH (e:E) SET e:P",
    "unlabel": "MATCH (q:Q) REMOVE q:P",
    "delete E": "MATCH (e:E) DETACH DELETE e",
    "delete P": "MATCH (p:P {id: 2}) DETACH DELETE p",
    "link K": "MATCH (e:E) CREATE (e)-[:K {w: 5}]->(e)",
    "link to P": "MATCH (e:E), (q:Q) CREATE (e)-[:N]->(q)",
    "weigh L": "MATCH ()-[r:L]->() SET r.w = 5",
    "weigh M": "MATCH ()-[r:M]->() SET r.w = 5",
    "index": "CREATE INDEX FOR (c:C) ON (c.n)",
}
OF_P = {"create P", "label", "unlabel", "delete P", "index"}
EVERY = set(SMALL)
# Each long write, and the small ones that must wait for it.
HELD = {
    "UNWIND range(1, 50) AS i CREATE (:P {id: 10 + i, new: i})": {"index"},
    "MATCH (p:P) SET p.x = p.x + p.id": OF_P | {"set x", "set x of Q"},
    "MATCH (p:P) SET p.keys = size(keys(p))": OF_P | {"set x", "set x of Q", "set other"},
    "UNWIND range(1, 9) AS i MERGE (:P {id: i})": OF_P,
    "MATCH (p:P) DETACH DELETE p": (
        OF_P | {"set x", "set x of Q", "set other", "link to P", "weigh L"}
    ),
    "MATCH ()-[r:K]->() SET r.w = r.w + 1": {"link K", "delete P", "index"},
    "MATCH (p:P)-[r:L]->(c) SET p.n = c.n + r.w": {"count", "weigh L", "delete P", "index"},
    "MATCH (p:P) SET p.d = degree(p)": (OF_P | {"link K", "link to P", "delete E"}),
    "MATCH (n) WITH count(n) AS all CREATE (:Sum {all: all})": (OF_P | {"create C", "delete E"}),
    "CALL db.labels() YIELD label CREATE (:Name {name: label})": EVERY,
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("long", HELD)
def test_only_writes_that_disturb_a_long_one_wait_and_the_outcome_is_serial(long: str) -> None:
    held = set()
    for name, small in SMALL.items():
        bench = Bench()
        first, second = bench.write(long + LONG), bench.write(small)
        if bench.status(second) is None:
            held.add(name)
        bench.finish()
        assert (bench.status(first), bench.status(second)) == (Status.DONE, Status.DONE), name
        in_log_order = (long, small) if name in held else (small, long)
        assert bench.contents() == Bench(*in_log_order).contents(), name
    assert held == HELD[long]


def import_batch(kind: str) -> dict[str, Any]:
    """The parameters of an import's batch. It refers to the node ``:E`` of ``GRAPH``."""
    root = Bench().leader.database.view()
    ends = root.scan_nodes("E", 0, 9)[0].repeat(2)
    rows = WriteSet()
    if kind == "relationships":
        rows.create_relationships(np.arange(2), "L", ends, ends, {})
    else:
        rows.create_nodes(np.arange(2), ("P",), {"id": Vector.from_values([9, 10])})
    if kind == "updates":
        rows.set_node_property(ends[:1], "n", Vector.from_values([5]))
    rules = [{"name": "C", "unseen_id": 2**40, "keys": ["id"]}] * (kind == "checked nodes")
    return {"rows": encode(rows), "check": {"of_nodes": True, "rules": rules, "own_bounds": []}}


OF_NODES = OF_P | {"set x", "set x of Q", "set other"}
IMPORT_HOLDS = {
    "nodes": OF_NODES,
    "checked nodes": OF_NODES | {"create C", "count"},
    "relationships": {"label", "unlabel", "delete E", "delete P", "count", "weigh L", "index"},
    "updates": EVERY,
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kind", IMPORT_HOLDS)
def test_a_batch_of_an_import_holds_up_only_the_writes_that_concern_it(kind: str) -> None:
    text = "CALL rayft.import.merge($rows, $check) YIELD first CREATE (:Done) RETURN first"
    parameters = import_batch(kind)
    held = set()
    for name, small in SMALL.items():
        bench = Bench()
        first = bench.write(text + LONG, parameters=parameters)
        second = bench.write(small)
        if bench.status(second) is None:
            held.add(name)
        bench.finish()
        assert (bench.status(first), bench.status(second)) == (Status.DONE, Status.DONE), name
        serial = Bench(*[small] * (name not in held))
        serial.write(text, parameters=parameters)
        serial.finish()
        if name in held:
            serial.write(small)
            serial.finish()
        assert bench.contents() == serial.contents(), name
    assert held == IMPORT_HOLDS[kind]


def test_a_trigger_of_an_import_may_change_the_nodes_that_it_links() -> None:
    bench = Bench(
        "CREATE TRIGGER t ON --> CREATE BEFORE COMMIT EXECUTE UNWIND createdEdges AS r "
        "WITH DISTINCT endNode(r) AS e SET e.n = e.n + 10"
    )
    text = "CALL rayft.import.merge($rows, $check) YIELD first RETURN first" + LONG
    bench.write(text, parameters=import_batch("relationships"))
    assert bench.status(bench.write(SMALL["count E"])) is None
    bench.finish()
    assert "['E'] [('id', 1), ('n', 11)]" in bench.contents()


@pytest.mark.parametrize(
    ("rows", "body", "waiting", "passing"),
    [
        ("MATCH (x:P)", "DETACH DELETE x", ["set other", "link to P", "weigh L"], ["count E"]),
        ("MATCH (x:P) WHERE x.id = 1", "SET x.x = 0", ["set x"], ["set x of Q", "create P"]),
        ("MATCH (x:E)", "MATCH (p:P) SET x.n = p.x", ["set x", "create P"], ["count"]),
        ("MATCH (x:E)", "SET x.n = COUNT { (x)--() }", ["link K"], ["create P"]),
        ("MATCH (x:Gone)", "SET x.n = x.n * 2", ["count E", "delete E"], ["count"]),
        ("MATCH (x:Gone) WITH [x] AS x", "FOREACH (e IN x | SET e.n = 5)", ["count E"], []),
        ("MATCH ()-[x:M]->()", "SET x.w = endNode(x).n", ["count E", "weigh M"], ["weigh L"]),
    ],
)
def test_a_long_batch_holds_up_only_writes_to_what_it_sees(
    rows: str, body: str, waiting: list[str], passing: list[str]
) -> None:
    for name in (*waiting, *passing):
        bench = Bench("MATCH (e:E) SET e:Gone")
        first = bench.write(f"{rows} CALL (x) {{ {body} }} IN TRANSACTIONS{LONG}")
        assert bench.status(bench.write("MATCH (e:E) REMOVE e:Gone")) is Status.DONE
        while not bench.long_writes.writes:
            bench.leader.for_readers.pop(0)()
            bench.machines.settle()
        second = bench.write(SMALL[name])
        assert (bench.status(second) is None) == (name in waiting), name
        bench.finish()
        assert (bench.status(first), bench.status(second)) == (Status.DONE, Status.DONE)


def test_a_long_write_holds_up_only_writes_to_the_keys_in_its_rows() -> None:
    long = "UNWIND [1, 8] AS id MERGE (p:P {id: id}) SET p.x = 0"
    bench = Bench()
    bench.write(long + LONG)
    taking = "CREATE (:P {id: 8})"
    assert bench.status(bench.write(SMALL["create P"])) is Status.DONE
    assert bench.status(bench.write(taking)) is None
    bench.finish()
    assert bench.contents() == Bench(SMALL["create P"], long, taking).contents()


def lock_first_node(bench: Bench) -> Request:
    bench.leader.for_readers = None
    holder = bench.machines.begin()
    bench.machines.run(holder, "MATCH (p:P {id: 1}) SET p.x = p.x + 1 RETURN p.x")
    bench.leader.for_readers = []
    return holder


@pytest.mark.parametrize("ending", ["", LONG])
def test_a_statement_in_batches_is_freed_without_the_garbage_collector(ending: str) -> None:
    bench = Bench()
    holder = lock_first_node(bench)
    gc.disable()
    try:
        bench.write("MATCH (p:P) CALL (p) { SET p.x = 0 } IN TRANSACTIONS OF 2 ROWS" + ending)
        bench.finish()
        bench.machines.submit(bench.machines.request(Rollback, transaction=holder.id))
        bench.finish()
        runs = [one for one in gc.get_objects(0) if type(one) is BatchedRun]
        assert not [run for run in runs if run._responder is bench.leader.executor.responder]
    finally:
        gc.enable()


def test_a_quick_batch_of_many_rows_runs_beside_others_and_respects_locks(monkeypatch: Any) -> None:
    monkeypatch.setattr(limits, "TRIAL_SECONDS", 60.0)
    bench = Bench("UNWIND range(4, 300) AS i CREATE (:P {id: i, x: i})")
    holder = lock_first_node(bench)
    batches = bench.write("MATCH (p:P) CALL (p) { SET p.x = p.x * 10 } IN TRANSACTIONS")
    bench.leader.for_readers.pop()()
    assert bench.status(bench.write(SMALL["count"])) is Status.DONE and bench.long_writes.writes
    bench.finish()
    assert bench.status(batches) is None
    bench.machines.submit(commit := bench.machines.request(Commit, transaction=holder.id))
    bench.finish()
    assert (bench.status(commit), bench.status(batches)) == (Status.DONE, Status.DONE)
    assert "['P'] [('id', 1), ('x', 20)]" in bench.contents()


def test_a_write_that_outlasts_its_trial_makes_room_and_is_done_once() -> None:
    bench = Bench()
    ticks = itertools.count()
    bench.leader.clock = lambda: 1_000 + next(ticks) * limits.TRIAL_ELAPSED_SECONDS_MAX / 20
    long = bench.write("UNWIND range(1, 300000) AS i WITH sum(i) AS all CREATE (:Sum {all: all})")
    bench.leader.clock = lambda: 1_000.0
    assert bench.status(bench.write("CREATE (:Small)")) is Status.DONE
    assert bench.status(long) is None
    bench.finish()
    assert bench.status(long) is Status.DONE
    assert bench.leader.database.view().label_count("Sum") == 1


@pytest.mark.parametrize(
    "query", ["UNWIND range(1, 4) AS i MERGE (:M {i: i})", "MATCH (p:P {id: 2}) DETACH DELETE p"]
)
def test_a_step_on_many_rows_is_not_begun_on_the_head(monkeypatch: Any, query: str) -> None:
    bench, expected = Bench(), Bench(query).contents()
    monkeypatch.setattr(limits, "LONG_WRITE_ROWS_MIN", 2)
    bench.leader.engine.code_generation = NEVER
    request = bench.write(query)
    assert bench.status(request) is None
    bench.finish()
    assert (bench.status(request), bench.contents()) == (Status.DONE, expected)


def test_the_fork_becomes_the_head_without_a_second_apply() -> None:
    bench = Bench()
    bench.write("UNWIND range(1, 500) AS i CREATE (:P {id: i})" + LONG)
    bench.write(SMALL["count"])
    bench.run_readers()
    fork = bench.long_writes.writes[0].attempt.fork
    bench.write(SMALL["count"])
    bench.finish()
    assert bench.leader.database.head.alive is fork._root.alive


@pytest.mark.parametrize(("key", "outcome"), [(5, Status.DONE), (-5, Status.FAILED)])
def test_a_unique_key_that_is_taken_meanwhile(key: int, outcome: Status) -> None:
    bench = Bench("CREATE CONSTRAINT FOR (u:U) REQUIRE u.key IS UNIQUE")
    long = bench.write(
        "UNWIND range(1, 200) AS i CREATE (u:U {key: i}) WITH collect(u) AS all "
        "UNWIND all AS u SET u.key = -u.key" + LONG
    )
    assert bench.status(bench.write(f"CREATE (:U {{key: {key}}})")) is Status.DONE
    bench.finish()
    assert bench.status(long) is outcome


def test_long_writes_without_a_pause_leave_no_garbage_behind() -> None:
    bench = Bench()
    for number in range(8):
        text = f"reduce(text = '{number:10}' + p.id, _ IN range(1, 16) | text + text)"
        bench.write(f"MATCH (p:P) SET p.text = {text}" + LONG)
    bench.finish()
    head = bench.leader.database.head
    assert head.node_columns[head.key_names.ids["text"]].heap.count < 3 * 3


def test_the_older_of_two_long_writes_wins_and_the_younger_runs_again() -> None:
    older, younger = "MATCH (p:P) SET p.x = p.x * 10", "MATCH (q:Q) SET q.x = q.x + 1"
    bench = Bench()
    requests = bench.write(older + LONG), bench.write(younger + LONG)
    bench.leader.for_readers.pop()()
    assert bench.status(requests[1]) is None
    bench.finish()
    assert [bench.status(request) for request in requests] == [Status.DONE] * 2
    assert bench.contents() == Bench(older, younger).contents()


def test_a_held_write_goes_before_the_next_long_one() -> None:
    bench = Bench()
    for _ in range(2):
        bench.write("MATCH (p:P) SET p.x = p.x + 1" + LONG)
    small = bench.write(SMALL["set x"])
    bench.leader.for_readers.pop()()
    assert bench.status(small) is Status.DONE
    bench.finish()


def test_writes_that_wait_go_before_a_large_entry_and_not_in_it() -> None:
    bench = Bench()
    large = bench.write("CREATE (:T {text: apoc.text.repeat('x', 300000)})" + LONG)
    bench.run_readers()
    small = bench.machines.write(SMALL["count"])
    bench.leader.machine.run_pending()
    first, second = bench.leader.proposals()
    bench.machines.append(*first.payloads)
    bench.machines.feed()
    assert (bench.status(small), bench.status(large)) == (Status.DONE, None)
    bench.machines.append(*second.payloads)
    bench.machines.feed()
    assert bench.status(large) is Status.DONE
    bench.finish()


def test_a_commit_is_held_too() -> None:
    bench = Bench()
    transaction = bench.machines.begin()
    bench.leader.for_readers = None
    bench.machines.run(transaction, SMALL["create P"])
    bench.leader.for_readers = []
    bench.write("MATCH (p:P) SET p.x = 0" + LONG)
    commit = bench.machines.request(Commit, transaction=transaction.id)
    bench.machines.submit(commit)
    assert bench.status(commit) is None
    bench.finish()
    assert bench.status(commit) is Status.DONE


def test_what_a_terminated_long_write_has_held_goes_on() -> None:
    bench = Bench()
    long, small = bench.write("MATCH (p:P) SET p.x = 0" + LONG), bench.write(SMALL["set x"])
    transactions = bench.leader.executor.transactions
    transactions.abort(transactions.find(GATEWAY, long.id), terminated)
    bench.leader.machine.sweep(bench.machines.now)
    assert (bench.status(long), bench.status(small)) == (Status.FAILED, Status.DONE)
    assert bench.replies[long.id].head.decode() == codes.TRANSACTION_TERMINATED
    bench.finish()
    assert bench.contents() == Bench(SMALL["set x"]).contents()


def test_a_deposed_leader_refuses_long_and_held_writes() -> None:
    bench = Bench()
    requests = bench.write("MATCH (p:P) SET p.x = 0" + LONG), bench.write(SMALL["set x"])
    bench.machines.lead(2)
    bench.finish()
    assert [bench.status(request) for request in requests] == [Status.NOT_LEADER] * 2
    assert bench.contents() == Bench().contents()


def begin_large(bench: Bench, query: str, explicit: bool) -> Request:
    if not explicit:
        return bench.write(query)
    bench.leader.for_readers = None
    transaction = bench.machines.begin()
    assert bench.machines.run(transaction, query).status is Status.DONE
    bench.leader.for_readers = []
    commit = bench.machines.request(Commit, transaction=transaction.id)
    bench.machines.submit(commit)
    bench.machines.settle()
    return commit


@pytest.mark.parametrize("explicit", [False, True])
@pytest.mark.parametrize(
    ("schema", "small", "outcome"),
    [
        ("CREATE INDEX FOR (p:P) ON (p.id)", "CREATE (:P {id: 1})", Status.DONE),
        ("CREATE INDEX FOR (p:P) ON (p.unused)", "CREATE (:P {fresh: 1})", Status.DONE),
        ("CREATE CONSTRAINT FOR (p:P) REQUIRE p.id IS UNIQUE", "CREATE (:P {id: 4})", Status.DONE),
        (
            "CREATE CONSTRAINT FOR (p:P) REQUIRE p.id IS UNIQUE",
            "CREATE (:P {id: 1})",
            Status.FAILED,
        ),
        ("CREATE CONSTRAINT FOR (p:P) REQUIRE p.id IS NOT NULL", "CREATE (:P)", Status.FAILED),
    ],
)
def test_writes_go_on_while_an_index_is_built(
    monkeypatch: Any, schema: str, small: str, outcome: Status, explicit: bool
) -> None:
    bench = Bench()
    monkeypatch.setattr(limits, "LONG_WRITE_ROWS_MIN", 5)
    request = begin_large(bench, schema, explicit)
    assert (bench.status(bench.write(small)), bench.status(request)) == (Status.DONE, None)
    bench.finish()
    assert bench.status(request) is outcome


@pytest.mark.parametrize(("small", "outcome"), [("count", Status.DONE), ("set x", Status.FAILED)])
def test_a_large_commit_runs_beside_others_and_still_finds_its_conflicts(
    monkeypatch: Any, small: str, outcome: Status
) -> None:
    bench = Bench()
    monkeypatch.setattr(limits, "LONG_WRITE_ROWS_MIN", 2)
    commit = begin_large(bench, "MATCH (p:P) SET p.x = -p.x RETURN p.x", explicit=True)
    other = bench.write(SMALL[small])
    if outcome is Status.FAILED:
        assert bench.status(other) is None
        bench.machines.expire_locks(limits.LOCK_SECONDS_MAX)
    assert (bench.status(other), bench.status(commit)) == (Status.DONE, None)
    bench.finish()
    assert bench.status(commit) is outcome


def test_a_follower_that_applies_a_large_entry_sends_reads_elsewhere(monkeypatch: Any) -> None:
    machines = Machines(2)
    machines.lead(1)
    follower = machines.servers[2]
    reads = [
        machines.request(Autocommit, "RETURN 1", read_only=True, staleness_ms_max=ANY_STALENESS)
        for _ in range(3)
    ]
    tasks: list[Any] = []
    apply = replica.apply_logged

    def apply_slowly(*arguments: Any) -> None:
        monkeypatch.setattr(follower, "submit", tasks.append)  # its thread is busy
        follower.send(reads[0])
        assert not follower.replies
        machines.now += 2 * limits.APPLY_WAIT_SECONDS_MAX
        follower.send(reads[1])
        apply(*arguments)

    monkeypatch.setattr(replica, "apply_logged", apply_slowly)
    machines.done(machines.write("CREATE ()"))
    follower.send(reads[2])
    for task in tasks:
        task()
    assert [reply.status for reply in follower.replies] == [Status.NOT_LEADER] * 2 + [Status.DONE]


PROJECT = "CALL gds.graph.project('g', '*', '*')"
GDS_WRITES = {
    "MATCH (a)-->(b) RETURN gds.graph.project('h', a, b)": 0,
    "CALL gds.degree.mutate('g', {mutateProperty: 'x'})": 0,
    "CALL gds.degree.write('g', {writeProperty: 'x'})": 6,
}


@pytest.mark.parametrize("way", ["autocommit", "explicit", "serializable"])
@pytest.mark.parametrize("small", ["set x", "count", "delete P"])
@pytest.mark.parametrize("long", GDS_WRITES)
def test_a_run_of_gds_holds_no_write_back_and_conflicts_with_none(
    long: str, small: str, way: str
) -> None:
    bench = Bench(PROJECT)
    if way != "autocommit":
        bench.leader.for_readers = None
        transaction = bench.machines.request(Begin, serializable=way == "serializable")
        assert bench.leader.ask(transaction).status is Status.DONE
        assert bench.machines.run(transaction, long).status is Status.DONE
        bench.leader.for_readers = []
        assert bench.status(bench.write(SMALL[small])) is Status.DONE
        bench.machines.submit(first := bench.machines.request(Commit, transaction=transaction.id))
    else:
        first = bench.write(long)
        assert (bench.status(bench.write(SMALL[small])), bench.status(first)) == (Status.DONE, None)
    bench.finish()
    assert bench.status(first) is Status.DONE
    root = bench.leader.database.view()
    values = root.node_property(root.scan_nodes(None, 0, 1000)[0], "x").to_list()
    written = GDS_WRITES[long] and GDS_WRITES[long] - (small == "delete P")
    assert [type(value) for value in values].count(float) == written


def test_of_two_projections_with_one_name_one_is_made() -> None:
    bench = Bench()
    both = [bench.write(PROJECT), bench.write(PROJECT)]
    bench.finish()
    assert [bench.status(each) for each in both] == [Status.DONE, Status.FAILED]


def test_a_long_write_packs_no_longer_than_it_has_run(monkeypatch) -> None:
    """The bench's clock stands still, so the write has time for one step only."""
    monkeypatch.setattr(repacking, "_STEP_CHUNKS_MAX", 1)
    bench = Bench()
    database = bench.leader.database
    for _ in range(12):
        database.ids.nodes(5_000)
        bench.write("CREATE (:Survivor)")
    assert database.needs_packing()
    request = bench.write("MATCH (s:Survivor) SET s.seen = true" + LONG)
    bench.finish()
    assert bench.status(request) is Status.DONE
    assert database.head.has_packs and database.needs_packing()


def test_a_small_run_does_not_wait_behind_a_long_run_of_its_statement() -> None:
    bench = Bench()
    query = "UNWIND range(1, {}) AS i CREATE (:Row {{i: i}})"
    long = bench.write(query.format(limits.LONG_WRITE_ROWS_MIN + 1))
    bench.long_writes._record_duration(bench.long_writes.writes[0].context, 60.0)
    bench.machines.now += 1
    assert bench.status(bench.write(query.format(1))) is Status.DONE
    assert bench.status(long) is None
    bench.finish()
