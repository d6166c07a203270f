"""The ways of ``actors/DESIGN.md``. Each evaluates an expression for the nodes ``(n:Item)``.

A way replaces only the choices that depend on time and load. It sends its statements as a client
does, and counts the calls of a function that shows that the way was taken.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from threading import Event
from typing import Any

import neo4j
import pytest

from rayft.actors.base import limits
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.isolation.recording import Recording
from rayft.actors.database.gateway.cluster.readers import Readers
from rayft.actors.database.morsels import helper
from rayft.actors.database.morsels.exchange import Exchange
from rayft.actors.database.morsels.threads import NO_THREADS
from rayft.actors.database.state_machine.commit.long_writes import LongWrites
from rayft.actors.database.state_machine.commit.runs import WriteRunner
from rayft.actors.database.state_machine.commit.triggers import TriggerRunner
from rayft.actors.database.state_machine.commit.writer import Writer
from rayft.actors.launch.in_process.direct_reads import DirectReads
from rayft.graph.cypher.codegen import ADAPTIVE, NEVER, Policy, run
from rayft.graph.cypher.codegen.policy import Generated
from rayft.graph.cypher.operators.counting.operator import CountMatchesOperator
from rayft.graph.cypher.operators.morsels import MorselRun
from rayft.graph.engine import Engine, Transaction
from rayft.graph.traversal import cheapest
from tests.queries.randomized.settings import always_counting
from tests.servers.promises.server import WAIT_SECONDS, Server
from tests.unit.graph.traversal.search_methods import forced

TIMEOUT_SECONDS = 100
READ = "MATCH (n:Item) RETURN {} AS value"
WRITE = "MATCH (n:Item) SET n.value = {} RETURN n.value"
WRITTEN = READ.format("n.value")
TOUCH = "MATCH (n:Item) SET n.touches = n.touches + 1"


class Broken(AssertionError):
    """A promise does not hold."""


@dataclass
class Client:
    """One use of a way."""

    server: Server
    patch: pytest.MonkeyPatch
    user: str
    database: str
    on_entry: Callable[[], None]  # is called whenever the statement enters its way
    metadata: dict[str, Any] | None = None  # of its transactions
    entries: int = 0
    results: int = 0  # how many of those the way has finished, and not handed to another

    def __post_init__(self) -> None:
        self.database = self.server.main if self.database == "neo4j" else self.database
        self.handle = self.server.handle.use(self.database)
        self.patch.setattr(Engine, "code_generation", NEVER)
        self.patch.setattr(Readers, "may_take", lambda *_: False)
        self.patch.setattr(run, "_SECONDS_MAX", 10 * TIMEOUT_SECONDS)
        for name in "TRIAL_SECONDS", "TRIAL_ELAPSED_SECONDS_MAX":
            self.patch.setattr(limits, name, WAIT_SECONDS)
        self.patch.setattr(LongWrites, "expects_long", lambda *_: False)

    def count(self, owner, name, when=lambda *_: True, is_result=lambda found: found is not None):
        """Count the calls of a function from now on, ``when`` their arguments are the way's."""
        function = getattr(owner, name)

        def counted(*arguments, **keywords):
            if not when(*arguments):
                return function(*arguments, **keywords)
            self.entries += 1
            self.on_entry()
            found = function(*arguments, **keywords)
            self.results += bool(is_result(found))
            return found

        self.patch.setattr(owner, name, counted)

    def generate_code(self) -> None:
        self.patch.setattr(Engine, "code_generation", Policy(0, ADAPTIVE.overrun, adaptive=False))

    def use_reader(self) -> None:
        self.patch.setattr(Readers, "may_take", lambda _, begin: not begin.moved)
        self.patch.setattr(
            Readers, "choose", lambda readers, *_, **__: next(iter(readers.values()))
        )

    def session(self, user="", **options):
        login, _, other = (user or self.user).partition(" as ")
        return self.server.drivers[login].session(
            database=self.database, impersonated_user=other or None, **options
        )

    def run(self, text, user="", timeout=TIMEOUT_SECONDS):
        with self.session(user) as session:
            return session.run(neo4j.Query(text, self.metadata, timeout)).value()

    @contextmanager
    def transaction(self, mode=neo4j.WRITE_ACCESS):
        """An explicit transaction that is rolled back, so that only its statements can fail."""
        with self.session(default_access_mode=mode) as session:
            transaction = session.begin_transaction(self.metadata, TIMEOUT_SECONDS)
            yield lambda text: transaction.run(text).value()


def operators(client, value):
    client.count(Transaction, "_read")
    return client.run(READ.format(value))


def generated_code(client, value):
    client.generate_code()
    client.count(Generated, "run")
    return client.run(READ.format(value))


def matrices(client, value):
    client.count(CountMatchesOperator, "_counted")
    with always_counting():
        return client.run(f"MATCH (n:Item)-->()-->()-->() WITH n, count(*) AS c RETURN {value}, c")


def large_search(client, value):
    client.count(cheapest, "scipy_dijkstra")
    route = "(:Item {i: 8})-[:TO *WSHORTEST (r, m | m.i)]->(n)"
    with forced("scipy"):
        return client.run(f"MATCH {route} RETURN {value}")


def alone(client, value):
    client.count(WriteRunner, "run", lambda *call: call[-1].before_rows is not None)
    return client.run(WRITE.format(value))


def chained(client, value):
    """The statement follows one of another user, which must notice nothing of it."""
    submit, waiting, has_come = Writer.submit, [], Event()

    def submit_both(writer, contexts, **options):
        waiting.extend(contexts)
        has_come.set()
        if len(waiting) == 2:
            submit(writer, waiting, **options)

    client.generate_code()
    client.count(WriteRunner, "chain", is_result=lambda write: write and len(write.results) == 2)
    client.patch.setattr(Writer, "submit", submit_both)
    client.patch.setattr(Writer, "_batch_seconds_max", float("inf"))  # two users share one batch
    with ThreadPoolExecutor(1) as thread:
        first = thread.submit(client.run, WRITE.format("username()"), "ada", None)
        assert has_come.wait(WAIT_SECONDS)
        try:
            return client.run(WRITE.format(value))
        finally:
            if len(waiting) == 1:  # the second one was refused before it came so far
                client.run(TOUCH, "ada")
            if first.exception() or set(first.result()) != {"ada"}:
                raise Broken("the first statement of the chain was disturbed")


def long_write(client, value):
    client.patch.setattr(LongWrites, "expects_long", lambda *_: True)
    client.count(WriteRunner, "run", lambda *call: call[-1].before_rows is None)
    return client.run(WRITE.format(value))


def batches(client, value):
    client.count(WriteRunner, "run", lambda _, context, *__: context.on_reply is not None)
    call = f"CALL (n) {{ SET n.value = {value} }} IN TRANSACTIONS"
    return client.run(f"MATCH (n:Item) {call} WITH n MATCH (m:Item) RETURN m.value")


def trigger(client, value):
    body = f"MATCH (n:Item) SET n.value = {value}"
    client.handle.query(f"CREATE TRIGGER t SECURITY INVOKER ON UPDATE BEFORE COMMIT EXECUTE {body}")
    client.count(TriggerRunner, "_run")
    try:
        client.run(TOUCH)
    finally:
        client.handle.query("DROP TRIGGER t")
    return client.run(WRITTEN, "ada", None)


def explicit(client, value):
    client.count(Recording, "run", lambda *call: not call[-1])  # past the try of generated code
    with client.transaction() as run:
        return run(WRITE.format(value))


def run_again(client, value):
    """Another transaction overtakes this one, whose statement runs again on the newer state."""
    with client.transaction() as run:
        run("RETURN 1")
        client.handle.query(TOUCH)
        client.count(Recording, "run", lambda recording, *_: moves)
        move, moves = Recording.move_to, []
        client.patch.setattr(Recording, "move_to", lambda *a, **k: moves.append(1) or move(*a, **k))
        touches = client.handle.query(READ.format("n.touches")).all()[0][0]
        return run(WRITE.format(f"CASE n.touches WHEN {touches} THEN {value} ELSE 0 END"))


def reader(client, value):
    client.use_reader()
    its_own = client.server.executors[1].runtime.rng
    client.count(Transaction, "_read", lambda work, *_: work.random is its_own)
    return client.run(READ.format(value))


def _moved(mode, phase, text, client, value):
    client.use_reader()
    with client.transaction(mode) as run:
        began = run("RETURN datetime.transaction()")
        run("EXPLAIN RETURN 1")  # which no reader runs
        assert run("RETURN datetime.transaction()") == began
        client.count(
            Executor, phase, lambda _, one, short: not short and one.transaction.request.first_id
        )
        return run(text.format(value))


def _in_parts(client, value):
    return client.run(f"CYPHER runtime=parallel {READ.format(value)}, count(*)")


def parts_in_threads(client, value):
    client.patch.setattr(Exchange, "_shared_view", lambda *_: None)
    client.count(MorselRun, "outcome")
    return _in_parts(client, value)


def parts_in_other_processes(client, value):
    client.patch.setattr(client.server.executors[0].runtime.workers, "_threads", NO_THREADS)
    client.count(helper, "run_task")
    return _in_parts(client, value)


def _direct_read(method, client, value):
    """The usual way has to run the statement first, for which no node is enough."""
    text = f"MATCH (n:Item) WHERE $all RETURN {value} AS {method}"  # each way has its own plan
    for _ in range(2):
        client.handle.query(text, {"all": False}).all()
    client.count(DirectReads, method)
    return [row[0] for row in client.handle.query(text, {"all": True}, timeout=TIMEOUT_SECONDS)]


def callers_thread(client, value):
    client.generate_code()
    return _direct_read("_run_generated", client, value)


def read_thread(client, value):
    client.patch.setattr(DirectReads, "_seconds_for_operators", lambda *_: TIMEOUT_SECONDS)
    return _direct_read("_hand_over", client, value)


def gateway(client, value):
    """A gateway has no graph, so a map stands for the node."""
    client.count(Transaction, "_read", lambda _, prepared, *__: prepared.kind == "show")
    items = "[{i: 1, one: 1, home: 'neo4j'}]"
    return client.run(f"SHOW CURRENT USER YIELD user RETURN [n IN {items} | {value}][0]")


WAYS: dict[str, Callable[[Client, str], list[Any]]] = {
    "operators": operators,
    "generated code": generated_code,
    "matrices": matrices,
    "large search": large_search,
    "alone": alone,
    "chained": chained,
    "long write": long_write,
    "in batches": batches,
    "in a trigger": trigger,
    "explicit": explicit,
    "run again": run_again,
    "in a reader": reader,
    "moved to its server": partial(_moved, neo4j.READ_ACCESS, "_run_read", READ),
    "moved to the leader": partial(_moved, neo4j.WRITE_ACCESS, "_run_recorded", WRITE),
    "parts in threads": parts_in_threads,
    "parts in other processes": parts_in_other_processes,
    "in the caller's thread": callers_thread,
    "in the thread for short reads": read_thread,
    "in a gateway": gateway,
}
