"""Users' functions: from Python to Cypher, through the log, and what goes wrong on the way."""

import asyncio
import contextlib
import datetime
import enum
import pickle
import random
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from threading import current_thread
from types import FrameType
from typing import Any
from zoneinfo import ZoneInfo

import numpy as np
import pytest
from machines import Machines, OneMachine

import rayft
from rayft.actors.database.auth.users import User, Users
from rayft.actors.database.execution import engine_factory
from rayft.actors.database.execution import watchdog as watchdog_module
from rayft.actors.database.execution.engine_factory import CALL_FAILED, FORBIDDEN, GraphReader
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.execution.user_code import make_registration, read_registration
from rayft.actors.database.execution.watchdog import Watchdog, _Watched
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import ANY_STALENESS, Pull, Register, Request
from rayft.actors.database.state_machine.log_commands import (
    FunctionChanged,
    TransactionId,
    decode,
    encode,
)
from rayft.bolt import status as codes
from rayft.bolt.packstream import unpack
from rayft.bolt.records import decode_records
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.errors import CorruptionError, GraphError, LimitError
from rayft.graph.library.procedures.user_functions import user_procedure
from rayft.graph.storage.store import Root
from tests.support.make_request import Autocommit

pytestmark = pytest.mark.extended(needs="whole servers")

FACTOR = 3


def treble(x: int) -> int:
    """Three times as much."""
    return x * FACTOR


def numbers(count: int, word: str = "a") -> Iterator[tuple[int, str]]:
    yield from ((i, word) for i in range(count))


def named(graph: GraphReader, label: str) -> Iterator[dict[str, Any]]:
    for row in graph.query("MATCH (n) WHERE $label IN labels(n) RETURN n, n.i AS i", label=label):
        yield {"node": row["n"], "i": row["i"]}


class Cluster(Machines):
    """Machines whose servers let users' functions run, or not."""

    def __init__(self, allowed: bool = True) -> None:
        super().__init__(2)
        for server in self.servers.values():
            server.configure(user_functions=allowed)
        self.lead(1)

    def change(self, name: str, registration: bytes) -> Reply:
        request = self.request(Register, name=name, registration=registration)
        self.submit(request)
        self.settle()
        return self.leader.take()[request.id]

    def register(self, function: Callable[..., Any], **how: Any) -> Reply:
        return self.change(*make_registration(function, how.get("name"), how.get("columns")))

    def read(self, query: str, server_id: int = 0) -> Any:
        """Rows, or code and message of the error."""
        server = self.servers[server_id] if server_id else self.leader
        request = self.request(Autocommit, query, read_only=True, staleness_ms_max=ANY_STALENESS)
        reply = server.ask(request)
        rows = reply.body
        while reply.status is Status.PARTIAL:  # further rows, or an error behind them
            reply = server.ask(self.request(Pull, cursor=request.id, rows=-1))
            rows += reply.body
        if reply.status is Status.FAILED:
            return reply.head.decode(), reply.body.decode()
        return decode_records(rows, DIALECTS[0])


def test_a_function_on_every_server_and_after_a_restart() -> None:
    cluster = Cluster()
    assert cluster.register(treble).status is Status.DONE
    for server_id in (1, 2):
        query = "UNWIND [1, 2] AS x RETURN Treble(x) AS y ORDER BY treble(x) DESC"
        assert cluster.read(query, server_id) == [[6], [3]]
    for which in ("", "USER DEFINED "):
        shown = f"SHOW {which}FUNCTIONS YIELD * WHERE name = 'treble' RETURN description, signature"
        assert cluster.read(f"{shown}, isBuiltIn") == [
            ["Three times as much.", "treble(x :: ANY) :: ANY", False]
        ]
    cluster.servers[2].restore_from(cluster.servers[1])
    cluster.servers[2].machine.restored()
    assert cluster.read("RETURN treble(7)", 2) == [[21]]


def test_what_a_function_gives_is_replicated_not_the_call() -> None:
    cluster = Cluster()
    cluster.register(lambda: random.random(), name="chance")
    write = cluster.write("UNWIND range(1, 3) AS i CREATE (:N {x: chance()})")
    assert cluster.done(write) == [Status.DONE]
    rows = [cluster.read("MATCH (n:N) RETURN n.x", server_id) for server_id in (1, 2)]
    assert rows[0] == rows[1]
    assert len({x for [x] in rows[0]}) == 3


def test_a_procedure() -> None:
    cluster = Cluster()
    cluster.register(numbers, name="my.numbers", columns={"i": int, "word": str})
    shown = "SHOW PROCEDURES YIELD name WHERE name = 'my.numbers'"
    assert cluster.read(shown) == [["my.numbers"]]
    assert cluster.read("CALL my.numbers(2)") == [[0, "a"], [1, "a"]]
    assert cluster.read("CALL my.numbers(1, 'b') YIELD word RETURN word") == [["b"]]
    assert len(cluster.read("CALL my.numbers(2500) YIELD i RETURN i")) == 2500
    code, message = cluster.read("CALL my.numbers('x')")
    assert (code, "Integer" in message) == (codes.STATEMENT_SYNTAX_ERROR, True)


def test_a_procedure_reads_the_graph_and_gives_nodes() -> None:
    cluster = Cluster()
    cluster.register(named, columns=["node", "i"])
    cluster.done(cluster.write("UNWIND [1, 2] AS i CREATE (:N {i: i}), (:M {i: -i})"))
    assert cluster.read("CALL named('N') YIELD node, i RETURN node.i, i, labels(node)") == [
        [1, 1, ["N"]],
        [2, 2, ["N"]],
    ]

    def vandal(graph: GraphReader) -> Iterator[Any]:
        yield from graph.query("MATCH (n) DETACH DELETE n")

    cluster.register(vandal)
    assert cluster.read("CALL vandal()")[0] == "Neo.ClientError.Statement.AccessMode"
    assert cluster.nodes() == 4


def test_registered_anew_and_forgotten() -> None:
    cluster = Cluster()
    cluster.register(treble, name="f")
    before = cluster.leader.engine.prepare("RETURN f(1)")
    cluster.register(lambda x: x + 100, name="f")
    assert cluster.read("RETURN f(1)") == [[101]]
    assert before.shape.functions["f"].max_args == 1  # what was prepared keeps the old one
    assert cluster.change("f", b"").status is Status.DONE
    assert "Unknown function 'f'" in cluster.read("RETURN f(1)")[1]
    assert cluster.change("f", b"").head.decode() == codes.PROCEDURE_NOT_FOUND


@pytest.mark.parametrize("name", ["project", "property_exists", "allreduce", "linenumber"])
def test_a_name_that_became_a_word_of_ours_stays_the_users(name: str) -> None:
    cluster = Cluster()
    cluster.register(lambda *values: len(values), name=name)
    assert cluster.read(f"RETURN {name}(), {name}('a'), {name}('a', 'b')") == [[0, 1, 2]]


def fails(x: Any) -> Any:
    return 1 / x


def endless(x: Any) -> Any:
    while True:
        try:
            time.sleep(0.001)
        except Exception:
            continue


@pytest.mark.parametrize(
    ("function", "query", "code", "words"),
    [
        (fails, "RETURN f(0)", CALL_FAILED, "`f` failed: ZeroDivisionError: division by zero"),
        (fails, "RETURN f('x')", CALL_FAILED, "TypeError"),
        (fails, "RETURN f()", codes.STATEMENT_SYNTAX_ERROR, "takes 1 argument"),
        (lambda x: {1, 2}, "RETURN f(0)", codes.STATEMENT_TYPE_ERROR, "does not support: set"),
        (lambda x: 2**63, "RETURN f(0)", codes.STATEMENT_TYPE_ERROR, "64 bits"),
        (endless, "RETURN f(0)", codes.TRANSACTION_TIMED_OUT, "longer"),
    ],
)
def test_errors(function: Callable[..., Any], query: str, code: str, words: str) -> None:
    cluster = Cluster()
    cluster.register(function, name="f")
    if function is endless:  # the time is up as soon as the watchdog looks
        cluster.leader.clock = lambda: cluster.now + 1e6 * (current_thread().name == "watchdog")
    found = cluster.read(query)
    assert found[0] == code
    assert words in found[1]


@pytest.mark.parametrize("value", [None, True, -5, 0.5, "s", [1, None], {"a": [{}]}, b"x"])
def test_values_there_and_back(value: Any) -> None:
    cluster = Cluster()
    cluster.register(lambda: value, name="f")
    assert cluster.read("RETURN f()") == [[value]]


def test_without_the_operators_consent() -> None:
    allowed, forbidden = Cluster(), Cluster(allowed=False)
    reply = forbidden.register(treble)
    assert (reply.head.decode(), FORBIDDEN in reply.body.decode()) == (codes.FORBIDDEN, True)
    allowed.register(treble)
    allowed.servers[2].configure()
    allowed.register(treble, name="g")
    assert allowed.read("RETURN g(1)", 2) == (codes.FORBIDDEN, FORBIDDEN)


@pytest.mark.parametrize(
    ("name", "function"), [("toUpper", treble), ("db.labels", numbers), ("count", treble)]
)
def test_names_that_are_taken(name: str, function: Callable[..., Any]) -> None:
    assert "built in" in Cluster().register(function, name=name).body.decode()


@pytest.mark.parametrize("name", ["format", "collect_list", "coll.max"])
def test_a_name_that_was_free_in_the_first_release_stays_free(name: str) -> None:
    cluster = Cluster()
    cluster.register(treble, name=name)
    assert cluster.read(f"UNWIND [1, 2] AS i RETURN {name}(i)") == [[3], [6]]


def test_what_cannot_be_called_from_cypher() -> None:
    def by_name(*, x: int) -> int:
        return x

    for function, name in ((by_name, "f"), (lambda: 1, None), (treble, "a b"), (treble, "a.")):
        with pytest.raises(ValueError):
            make_registration(function, name, None)


def test_a_registration() -> None:
    found = read_registration(make_registration(numbers, "my.numbers", {"i": int, "w": str})[1])
    assert found.inputs == (("count", "integer"), ("word", "string"))
    assert found.outputs == (("i", "integer"), ("w", "string"))
    assert (found.defaults, found.procedure, found.reads) == (("a",), True, False)
    assert read_registration(make_registration(treble, None, None)[1]).description == (
        "Three times as much."
    )
    with pytest.raises(ValueError):
        read_registration(b"\xa0")


def test_log_entry() -> None:
    for changed in (
        FunctionChanged("my.f", b"code", TransactionId(1, 2, 3)),
        FunctionChanged("f", b"", TransactionId(1, 2, 3)),
    ):
        encoded = encode(changed)
        assert decode(encoded) == changed
        for size in range(2, encoded.index(changed.name.encode()) + len(changed.name)):
            with pytest.raises(CorruptionError):
                decode(encoded[:size])


def test_the_watchdog_leaves_a_thread_as_it_was() -> None:
    """Nested calls, calls that end by themselves, and one that ends while it is being stopped."""
    watchdog = Watchdog()

    def late() -> None:
        raise TimeoutError

    for _ in range(200):
        try:
            watchdog.run(late, lambda: watchdog.run(late, lambda: sum(range(20_000))))
        except TimeoutError:
            pass
    assert watchdog.run(lambda: None, lambda: watchdog.run(lambda: None, lambda: 5)) == 5
    assert watchdog._calls == {}


TRACED_AFTER_AN_INTERRUPTION = """
import sys
from rayft.actors.database.execution.watchdog import Watchdog

def late():
    raise TimeoutError

def endless():
    while True:
        pass

try:
    Watchdog().run(late, endless)
except TimeoutError:
    sys.setprofile(lambda *_: None)
    (lambda: print("traced"))()
"""


def test_an_interruption_leaves_the_interpreter_nothing_to_wait_for() -> None:
    """An interpreter that still expects an exception is slower, and hangs under a profiler."""
    command = [sys.executable, "-c", TRACED_AFTER_AN_INTERRUPTION]
    assert subprocess.run(command, capture_output=True, timeout=60).stdout.strip() == b"traced"


def test_the_watchdog_lets_go_of_what_is_over() -> None:
    """Else one exception that went astray would be followed by others for ever."""

    def late() -> None:
        raise TimeoutError

    def ended() -> FrameType:
        return sys._getframe()

    watchdog = Watchdog()
    watchdog._calls[threading.get_ident()] = _Watched(late, ended())
    watchdog.look(0.0)
    assert watchdog._calls == {}


def test_functions_leave_the_servers_own_procedures_alone() -> None:
    """Graph algorithms run as tasks for a server, whatever users have registered."""
    own = user_procedure("db.ping", (), (("success", "string"),), lambda *_: iter([("mine",)]))
    server = OneMachine(
        1,
        lambda: 0.0,
        lambda others, functions, load: Engine({"db.ping": own, **others}, functions, load),
    )
    for functions in ({}, dict([make_registration(numbers, "numbers", ("a", "b"))])):
        server.executor.set_functions(server.machine.replica.databases, functions)
        prepared = server.engine.prepare("CALL db.ping()")
        transaction = server.executor.binder.context(
            Request(), server.database.record
        ).new_transaction(Root.empty())
        assert transaction.run(prepared).rows() == [("mine",)]


def test_requests_that_run_together_keep_their_own_rights() -> None:
    cluster = Cluster()
    assert cluster.change(*make_registration(treble, None, None, "schema")).status is Status.DONE
    users = [User("ada", "", 10, ("admin",)), User("bob", "", 11, ("editor",))]
    cluster.leader.executor.guard.set_users(Users(users), 100)
    logins = (10, 11, 10)
    expected = [Status.DONE, Status.FAILED, Status.DONE]

    reads = [cluster.request(Autocommit, "RETURN treble(1)", login=n) for n in logins]
    cluster.submit(*reads)
    replies = cluster.leader.take()
    assert [replies[read.id].status for read in reads] == expected

    writes = [cluster.request(Autocommit, "CREATE ({x: treble(1)})", login=n) for n in logins]
    cluster.submit(*writes)
    assert [status is Status.FAILED for status in cluster.done(*writes)] == [False, True, False]
    assert cluster.nodes() == 2


def _run_with(function: Callable[..., Any], query: str, **limits: Any) -> list[Any]:
    world: dict[str, Any] = {"now": 0, "random": random.Random(0)}
    registered = dict([make_registration(function, "f", None)])
    settings = QuerySettings(user_functions=True)
    engine = engine_factory.library_engine(registered, settings, Runtime(run_reads=print))
    transaction = Transaction(engine, Root.empty(), None, limits=QueryLimits(**limits), **world)
    return transaction.run(engine.prepare(query)).rows()


@pytest.mark.parametrize("kind", [SystemExit, asyncio.CancelledError, GeneratorExit])
def test_nothing_that_users_code_raises_leaves_the_engine(kind: type[BaseException]) -> None:
    def leave(*_: Any) -> Any:
        raise kind

    class Leaving(Exception):
        __str__ = tolist = leave

        def __reduce__(self) -> Any:
            return leave, ()

    def procedure() -> Iterator[int]:
        yield 1
        leave()

    def unprintable() -> None:
        raise Leaving

    unloadable = Leaving()
    for function in (leave, procedure, unprintable, lambda: Leaving(), lambda: unloadable):
        with pytest.raises(BaseException) as raised:
            _run_with(function, "CALL f()" if function is procedure else "RETURN f()")
        assert isinstance(raised.value, GraphError)
        assert "`f`" in str(raised.value)


def test_the_queries_of_a_procedure_share_its_limit_on_memory() -> None:
    def sorts(graph: GraphReader, rows: int, queries: int, keep: bool) -> Iterator[int]:
        results = []
        for _ in range(queries):
            results.append(graph.query("UNWIND range(1, $n) AS i RETURN i ORDER BY -i", n=rows))
            yield next(results[-1] if keep else results.pop())["i"]

    assert len(_run_with(sorts, "CALL f(100000, 20, false)", memory_bytes_max=12 << 20)) == 20
    for query in ("CALL f(2000000, 1, false)", "CALL f(100000, 20, true)"):
        with pytest.raises(LimitError, match=f"memory budget of {12 << 20}"):
            _run_with(sorts, query, memory_bytes_max=12 << 20)


def test_the_queries_of_a_procedure_call_only_what_the_user_may() -> None:
    def indirect(graph: GraphReader) -> Iterator[Any]:
        yield from graph.query("RETURN apoc.coll.sum([1])")

    asked: list[str] = []
    _run_with(indirect, "CALL f()", authorize=lambda _, name: asked.append(name))
    assert "apoc.coll.sum()" in asked


def test_the_watchdog_raises_nothing_inside_the_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    """The statement is cancelled within ``graph.query``, and the watchdog looks just then."""

    def stubborn(graph: GraphReader) -> Iterator[Any]:
        for _ in range(100):
            try:
                yield from graph.query("CALL db.ping()")
            except Exception:
                continue

    def authorize(_: Any, name: str) -> None:
        if name == "db.ping":
            before = len(raised)
            cancelled.set()
            engine_factory._WATCHDOG.look(time.monotonic())
            inside.append(len(raised) - before)

    cancelled = threading.Event()
    raised: list[Any] = []
    inside: list[int] = []
    monkeypatch.setattr(watchdog_module, "raise_in_thread", lambda *call: raised.append(call))
    with pytest.raises(LimitError, match="terminated"):
        _run_with(stubborn, "CALL f()", authorize=authorize, cancelled=cancelled.is_set)
    assert inside == [0]


@pytest.fixture
def db():
    with rayft.open(allow_user_functions=True) as opened:
        opened.query("UNWIND range(1, 3) AS i CREATE (:N {i: i})")
        yield opened


def column(db, text, **options):
    return [row[0] for row in db.query(text, **options)]


def run_text(graph, text):
    graph.query(text)
    yield next(graph.query("MATCH (n) RETURN count(n) AS nodes"))["nodes"]


def test_a_procedure_writes_in_the_callers_transaction(db):
    db.register(run_text, right="write")
    twice = "UNWIND [1, 2] AS i CALL run_text('CREATE (:N)') YIELD value RETURN value"
    with pytest.raises(rayft.QueryError, match="zero"):
        db.query(f"{twice} / 0")
    assert column(db, twice) == [4, 5]
    assert column(db, "MATCH (n) RETURN count(n)") == [5]


def test_the_writes_of_a_procedure_are_replicated():
    cluster = Cluster()
    cluster.change(*make_registration(run_text, None, None, "write"))
    assert cluster.done(cluster.write("CALL run_text('CREATE (:N)')")) == [Status.DONE]
    assert cluster.read("MATCH (n) RETURN count(n)", 2) == [[1]]


def test_an_open_read_does_not_see_later_writes(db):
    def copy(graph):
        rows = graph.query("MATCH (n:N) RETURN n, n.i AS i")
        graph.query("MATCH (n:N) SET n.i = -n.i")
        for row in rows:
            text = "WITH $n AS n CREATE (n)-[:COPY]->(c:N {i: $i, on: $on}) RETURN c"
            yield next(graph.query(text, on=datetime.date(2020, 1, 2), **row))["c"]
        yield from (row["r"] for row in graph.query("MATCH ({i: -1})-[r]->() DELETE r RETURN r"))

    db.register(copy, right="write")
    assert column(db, "CALL copy() YIELD value RETURN count(*)") == [4]
    assert column(db, "MATCH (a)-->(b) RETURN [a.i, b.i, b.on.day]") == [[-2, 2, 2], [-3, 3, 2]]


def test_a_failed_write_fails_the_statement_although_it_is_caught(db):
    def careless(graph):
        with contextlib.suppress(Exception):
            graph.query("CREATE (n:N {i: 0}) WITH n SET n.j = 1 / n.i")

    db.register(careless, columns=[], right="write")
    with pytest.raises(rayft.QueryError, match="zero"):
        db.query("CALL careless()")
    assert column(db, "MATCH (n) RETURN count(n)") == [3]


@pytest.mark.parametrize(
    ("right", "text", "read"),
    [
        ("read", "CALL run_text($text)", False),
        ("write", "CALL run_text($text)", True),
        ("write", "RETURN COLLECT { CALL run_text($text) YIELD value RETURN value }[0]", False),
        (
            "write",
            "CALL apoc.cypher.run('CALL run_text(t) YIELD value RETURN value', {t: $text})"
            " YIELD value RETURN value.value",
            False,
        ),
    ],
)
def test_a_procedure_that_cannot_write_still_reads_and_a_write_fails_at_once(db, right, text, read):
    db.register(run_text, right=right)
    assert db.query(text, {"text": "RETURN 1"}, read=read).single()[0] == 3
    with pytest.raises(rayft.QueryError, match='right="write"'):
        db.query(text, {"text": "CREATE ()"}, read=read).all()


def test_a_scalar_function_reads_the_graph(db):
    def above(graph, low=0):
        return len(list(graph.query("MATCH (n:N) WHERE n.i > $low RETURN n", low=low)))

    db.register(above)
    db.register(lambda graph, low: above(graph, low), "indirect")
    assert column(db, "CREATE (:N {i: 9}) RETURN [above(), above(2), indirect(3)]") == [[4, 2, 1]]


def test_a_function_may_still_take_a_value_that_is_called_graph(db):
    db.register(lambda graph, more=0: len(graph) + more, "nodeCount")
    assert column(db, "RETURN [nodeCount({a: []}), nodeCount({a: []}, 1)]") == [[1, 2]]


@pytest.mark.parametrize(
    ("value", "literal"),
    [
        (datetime.date(2020, 1, 2), "date('2020-01-02')"),
        ([datetime.time(3, 4)], "[localtime('03:04')]"),
        (datetime.timedelta(days=1, seconds=2), "duration('P1DT2S')"),
        (datetime.datetime(2020, 1, 2, 3), "localdatetime('2020-01-02T03:00')"),
        (
            datetime.datetime(2020, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin")),
            "datetime('2020-10-25T02:30+01:00[Europe/Berlin]')",
        ),
    ],
)
def test_a_function_returns_pythons_temporal_values(db, value, literal):
    db.register(lambda: value, "f")
    db.query("CREATE (:T {value: f()})")
    assert column(db, f"MATCH (t:T) RETURN t.value = {literal}") == [True]


def test_subclasses_of_plain_types_become_plain_values(db):
    member = enum.Enum("Letter", {"A": "a"}, type=str).A
    db.register(lambda: [member, np.str_("a"), np.float64(1.5), {member: np.bytes_(b"x")}], "f")
    assert column(db, "UNWIND f() + keys(f()[3]) AS x RETURN DISTINCT x") == ["a", 1.5, {"a": b"x"}]


@pytest.mark.parametrize("first_line", ["", "from __future__ import annotations"])
def test_an_annotation_may_name_what_only_type_checkers_import(first_line: str) -> None:
    names: dict[str, Any] = {"__name__": "__main__"}
    program = f"""{first_line}
def total(values: Sequence[int], *, start: numpy.int64 = 1) -> int:
    return total(values[1:], start=start + values[0]) if values else start
def scaled(values: Sequence[int], factor: int = 2) -> Decimal | None:
    return factor * total(values)
"""
    exec(program, names)
    record, _ = unpack(make_registration(names["scaled"], None, None)[1])
    assert record["inputs"] == [["values", "any"], ["factor", "integer"]]
    assert pickle.loads(record["code"])([2, 3]) == 12
