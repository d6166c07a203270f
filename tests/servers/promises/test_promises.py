"""Each promise holds on each way, and no longer does once its field is taken out of the context."""

import ast
import re
import time
from contextlib import contextmanager
from dataclasses import dataclass
from math import inf
from pathlib import Path

import pytest
from msgspec.structs import replace
from neo4j import Query
from neo4j.exceptions import Neo4jError

from rayft import RayftError
from rayft.actors.database.databases.directory import FIRST
from rayft.actors.database.execution.binding import Binder
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.failures import no_room, terminated
from rayft.actors.database.execution.memory_pool import MemoryPool
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.execution.statement_context import StatementContext
from rayft.actors.database.readers.shared_log import SharedLog
from rayft.actors.database.rpc.requests import Request
from rayft.actors.database.state_machine.commit.runs import WriteRunner
from rayft.actors.database.state_machine.reading import PendingReads
from rayft.graph.cypher.codegen.run import FallbackError, FunctionRun
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.engine import Engine, QueryLimits
from rayft.graph.errors import GraphError, LimitError
from tests.servers.promises.server import QUERY_MIB, Server, running
from tests.servers.promises.ways import TIMEOUT_SECONDS, TOUCH, WAYS, Broken, Client

pytestmark = pytest.mark.extended(needs="whole servers")

ACTORS = Path(__file__).parents[3] / "actors"
USERS = {"ada": "admin", "bo": "writer", "cy": "clerk"}
PREPARATION = (
    "GRANT ACCESS ON DATABASE * TO writer, clerk",
    "GRANT NAME MANAGEMENT ON DATABASE * TO writer, clerk",
    "GRANT ALL ON GRAPH * TO writer, clerk",
    "DENY EXECUTE FUNCTION apoc.text.capitalize ON DBMS TO writer",
    "DENY EXECUTE FUNCTION apoc.text.swapCase ON DBMS TO writer",
)
ITEMS = (
    "UNWIND range(1, 8) AS i "
    "CREATE (:Item {i: i, home: $name, secret: 's', tie: -1.5, one: 1, touches: 0, value: 0})",
    "MATCH (a:Item), (b:Item) CREATE (a)-[:TO]->(b)",
)


def fill(server, group=0):
    server.handle.query(f"CREATE DATABASE other OPTIONS {{dialect: 'memgraph', group: {group}}}")
    for text in PREPARATION:
        server.handle.query(text)
    for text in ITEMS:
        server.handle.query(text, name="neo4j")
        server.handle.use("other").query(text, name="other")


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with running(tmp_path_factory.mktemp("promises"), USERS) as server:
        fill(server)
        yield server


@dataclass
class Check:
    """Evaluates expressions on one way, and asserts that the way was taken."""

    server: Server
    way: str
    hands_over: bool  # the way leaves this promise's statement to another one

    def outcome(
        self, expression, user="bo", database="neo4j", on_entry=lambda: None, metadata=None
    ):
        with pytest.MonkeyPatch.context() as patch:
            client = Client(self.server, patch, user, database, on_entry, metadata)
            try:
                return client, WAYS[self.way](client, expression)
            except (Neo4jError, RayftError) as error:
                return client, error
            finally:
                client.on_entry, self.server.late_seconds = lambda: None, 0

    def gives(self, expression, expected, **options):
        client, values = self.outcome(expression, **options)
        if isinstance(values, Exception) or not values or any(v != expected for v in values):
            raise Broken(f"{expression} gives {values}, and not {expected}")
        assert client.results or self.hands_over, "another way has given the result"

    def fails(self, expression, message, *, runs=True, **options):
        client, error = self.outcome(expression, **options)
        if not isinstance(error, Exception) or not re.search(message, str(error)):
            raise Broken(f"{expression:.200} gives {error!s:.200}")
        assert client.entries or self.hands_over or not runs, "it has failed on another way"


# --- The promises ---------------------------------------------------------------------------------


def knows_its_user(check):
    for user in "bo", "ada as bo":
        check.gives("[username(), n.home] + roles()", ["bo", "neo4j", "writer"], user=user)


def hides_what_is_denied(check):
    secret, denial = "coalesce(n.secret, 'hidden')", "DENY READ {secret} ON GRAPH *"
    check.server.handle.query(f"REVOKE {denial} FROM clerk")
    check.gives(secret, "s", user="cy")
    check.server.handle.query(f"{denial} TO clerk")
    for user in "cy", "ada as cy":
        check.gives(secret, "hidden", user=user)


def needs_the_rights_for_its_text(check):
    check.fails("CASE n.one WHEN 0 THEN apoc.text.capitalize(n.home) END", "denied", runs=False)


def needs_the_rights_for_a_text_within(check):
    inner = "'RETURN apoc.text.swapCase($home)'"
    check.fails(f"apoc.cypher.runFirstColumnSingle({inner}, {{home: n.home}})", "denied")


def has_its_database_and_dialect(check):
    for database, rounded in ("neo4j", -1), ("other", -2):
        check.gives("n.home + toInteger(round(n.tie))", f"{database}{rounded}", database=database)


def has_the_time_of_day(check):
    since = f"datetime.transaction().epochMillis * n.one - {time.time_ns() // 10**6}"
    check.gives(f"0 <= {since} < {1000 * TIMEOUT_SECONDS}", True)


def sees_what_was_acknowledged(check):
    (touches,) = check.server.handle.query(f"{TOUCH} RETURN max(n.touches)").single()
    check.gives(f"n.touches >= {touches}", True)


@contextmanager
def _without_majority(server):
    """Nobody confirms that the server leads, and its reader has no lease."""

    def refuse(_, contexts):
        for context in contexts:
            server.executors[0].responder.fail(context, GraphError("There is no majority."))

    posting = SharedLog.posting
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(PendingReads, "_request_read_index", refuse)
        patch.setattr(
            SharedLog, "posting", lambda b: (p := posting(b)) and p._replace(lease_until=0)
        )
        yield


def needs_no_majority_for_a_local_read(check):
    with _without_majority(check.server):
        check.gives("n.one", 1, metadata={"rayft.read": "local"})


def needs_a_majority_for_a_linearizable_read(check):
    with _without_majority(check.server):
        check.fails("n.one", "no majority", runs=False, metadata={"rayft.read": "linearizable"})


def ends_at_its_deadline(check):
    def pass_deadline():
        check.server.late_seconds = TIMEOUT_SECONDS + 1

    check.fails("n.one", "ran longer", on_entry=pass_deadline)


def ends_when_it_is_terminated(check):
    def terminate():  # as TERMINATE TRANSACTIONS, whose answer needs the thread that is held here
        for executor in check.server.executors:
            for transaction in executor.transactions.all():
                if executor.guard.name(transaction.request) == "bo":
                    executor.transactions.abort(transaction, terminated)

    def watched(look):
        def looks(self):
            try:
                look(self)
            except (LimitError, FallbackError) as error:
                stops.append(error)
                raise

        return looks

    stops = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Budget, "check", watched(Budget.check))
        patch.setattr(FunctionRun, "check_limits", watched(FunctionRun.check_limits))
        check.fails("n.one", "terminated", on_entry=terminate)
    if not stops:
        raise Broken("the statement has run to its end, and was refused only then")


def _holding(mib):
    """An expression that holds the given number of MiB for the first node."""
    return f"replace(left('{'x' * 1024}', 1 / n.i * 1024), 'x', '{'y' * 1024 * mib}')"


def keeps_to_its_budget(check):
    check.fails(f"size({_holding(QUERY_MIB + 1)})", "memory budget")


def spills_what_does_not_fit(check):
    rows = "UNWIND range(1, 1 / n.i * 40000) AS i RETURN DISTINCT i, -i, i + 1, i + 2"
    check.gives(f"COUNT {{ {rows} }} - 1 / n.i * 40000", 0)


def draws_on_the_memory_of_its_server(check):
    class MemoryReservation:
        def resize(self, size_bytes):
            if size_bytes > 2**20:
                raise no_room("The server is full.")

        reserve = resize

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(MemoryPool, "open_reservation", lambda *_: MemoryReservation())
        check.fails(_holding(3), "server is full")


# Each promise with the fields that it needs, and what they would be if a way left them out.
PROMISES = {
    knows_its_user: {"caller": None},
    hides_what_is_denied: {"restrictions": None},
    needs_the_rights_for_its_text: {"user": Request()},
    needs_the_rights_for_a_text_within: {"authorize": None},
    has_its_database_and_dialect: {"engine": Engine(), "database": FIRST},
    has_the_time_of_day: {"runtime": Runtime(run_reads=lambda task: task(), now=lambda: 1)},
    sees_what_was_acknowledged: {},  # a server alone has no older state
    needs_no_majority_for_a_local_read: {"staleness_seconds": 0.0},
    needs_a_majority_for_a_linearizable_read: {"staleness_seconds": inf},
    ends_at_its_deadline: {"deadline_s": None, "clock": None},
    ends_when_it_is_terminated: {"cancelled": None},
    keeps_to_its_budget: {"memory_bytes_max": 2**40},
    spills_what_does_not_fit: {"temporary_files": None, "disk_bytes_max": 0},
    draws_on_the_memory_of_its_server: {"memory": None},
}
OTHER_FIELDS = {
    "they choose a way": "workers before_rows before_long_step chunk_rows",
    "they hold or renew other fields": "limits owner version",
    "they only decide how a very large result is committed": "write_bytes_max may_split",
    "it only raises a default, as test_large_projections.py shows": "grows_with_graph",
    "it only logs further values, as test_reverts.py shows": "read_dependencies",
    "it only refuses an older branch, as test_kept_denials.py shows": "check_start",
    "it only tells the time": "real_time",
    "it only allows further values, as test_nested_properties.py shows": "nested_properties",
}
LEVELS = needs_no_majority_for_a_local_read, needs_a_majority_for_a_linearizable_read
WRITING = "alone", "chained", "long write", "in batches", "in a trigger", "explicit", "run again"
DIRECT = "in the caller's thread", "in the thread for short reads"
NOT_PROMISED = {
    # Only a transaction in read mode has a level.
    **dict.fromkeys((*WRITING, "moved to the leader"), LEVELS),
    # It has no graph, no transaction, and no server's memory or disk.
    "in a gateway": (
        *LEVELS,
        hides_what_is_denied,
        has_its_database_and_dialect,
        sees_what_was_acknowledged,
        ends_when_it_is_terminated,
        draws_on_the_memory_of_its_server,
        spills_what_does_not_fit,
    ),
    # The handle of ``rayft.open`` has no user and no peers, and such a read no transaction.
    **dict.fromkeys(
        DIRECT,
        (
            *LEVELS,
            knows_its_user,
            hides_what_is_denied,
            needs_the_rights_for_its_text,
            needs_the_rights_for_a_text_within,
            ends_when_it_is_terminated,
        ),
    ),
}
# These ways leave the statements of some promises to the operators, which must keep them.
HANDED_OVER = {
    "generated code": (needs_the_rights_for_a_text_within, spills_what_does_not_fit),
    "chained": (hides_what_is_denied, spills_what_does_not_fit),
    **dict.fromkeys(DIRECT, (spills_what_does_not_fit,)),
    "parts in threads": (needs_the_rights_for_a_text_within,),
    "parts in other processes": (knows_its_user, needs_the_rights_for_a_text_within),
}
CASES = [
    (w, promise) for w in WAYS for promise in PROMISES if promise not in NOT_PROMISED.get(w, ())
]


@pytest.mark.sampled(22)
@pytest.mark.parametrize(("way", "promise"), CASES)
def test_a_statement(server, way, promise):
    promise(Check(server, way, promise in HANDED_OVER.get(way, ())))


@pytest.mark.parametrize(
    "command", ["SHOW CURRENT USER YIELD user", "CALL dbms.showCurrentUser() YIELD username"]
)
def test_a_command_that_the_gateway_answers_keeps_to_its_limits(server, command):
    large = f"size(replace('{'x' * 1024}', 'x', '{'y' * 1024 * (QUERY_MIB + 1)}'))"
    slow = "reduce(a = 0, i IN range(1, 300) | reduce(b = a, j IN range(1, 300) | b + j))"
    with server.drivers["bo"].session() as session:
        with pytest.raises(Neo4jError, match="memory budget"):
            session.run(f"{command} RETURN {large} AS n").consume()
        with pytest.raises(Neo4jError, match="ran longer"):
            session.run(Query(f"{command} RETURN {slow}", timeout=0.001)).consume()


# --- The suite itself -----------------------------------------------------------------------------


ASKS_A_SERVER = "in a gateway", "user"  # its requests have the login of their connection


@contextmanager
def without(field, value):
    """Take a field out of every context that is made."""

    def changed(make):
        def made(*arguments, **keywords):
            if field == "database" and make.__name__ == "context":
                arguments = *arguments[:2], value
            context = make(*arguments, **keywords)
            if field not in QueryLimits.__struct_fields__:
                return replace(context, **{field: value})
            return replace(context, limits=replace(context.limits, **{field: value}))

        return made

    with pytest.MonkeyPatch.context() as patch:
        for owner, name in (
            (Binder, "context"),
            (Executor, "context_of"),
            (Executor, "context_before_view"),
            (StatementContext, "limited"),
        ):
            patch.setattr(owner, name, changed(getattr(owner, name)))
        # A runner has kept the method that it was given when the server started.
        kept = property(lambda runner: changed(vars(runner)["_context_of"]))
        patch.setattr(WriteRunner, "_context_of", kept, raising=False)
        yield


@pytest.mark.sampled(26)
@pytest.mark.parametrize(
    ("way", "promise", "field"),
    [(w, p, field) for w, p in CASES for field in PROMISES[p] if (w, field) != ASKS_A_SERVER],
)
def test_a_promise_breaks_without_its_field(server, way, promise, field):
    with without(field, PROMISES[promise][field]), pytest.raises(Broken):
        promise(Check(server, way, True))


def test_each_field_of_the_context_has_a_promise():
    fields = {*StatementContext.__struct_fields__, *QueryLimits.__struct_fields__}
    promised = {field for needed in PROMISES.values() for field in needed}
    assert fields - promised == set(" ".join(OTHER_FIELDS.values()).split())


def test_the_suite_has_the_ways_of_the_design():
    table = (ACTORS / "DESIGN.md").read_text().split("| way |")[1].split("\n\n")[0]
    assert re.findall(r"^\| ([^|]+) \|", table, re.MULTILINE) == list(WAYS)


# The functions that begin a transaction of the engine or make limits, each with a way through it.
ENTRANCES = {
    "statement_context.unbound": "operators",
    "statement_context.new_transaction": "operators",
    "executor._start": "operators",
    "runs.run": "alone",
    "runs.chain": "chained",
    "call_in_transactions.__init__": "in batches",
    "call_in_transactions._next_step": "in batches",
    "triggers._run": "in a trigger",
    "recording._begin": "explicit",
    "moving._adopt_read": "moved to its server",
    "helper._run": "parts in other processes",
    "direct_reads._run_operators": "in the thread for short reads",
    "direct_reads._run_generated": "in the caller's thread",
    "tables.rows": "in a gateway",
}
NO_WAYS = {
    "executor._run_row_by_row": "finds the rows before the error of a read that has failed",
    "algorithm_worker._budget_of": "an algorithm's process gets arrays, and runs no statement",
    "executor._parse": "parses within the limits of its transaction, and runs nothing",
    "executor.plan": "plans a long write in its own context, and runs nothing",
    "user_queries._read": "a user's function reads within the budget of its statement",
}


def test_the_suite_passes_every_entrance_to_the_engine():
    def enters(node):
        name = ast.unparse(node.func).split(".")[-1] if isinstance(node, ast.Call) else ""
        has_limits = name and any(keyword.arg == "limits" for keyword in node.keywords)
        return name in ("new_transaction", "QueryLimits", "run_task") or (
            has_limits and name != "replace"
        )

    found = {
        f"{path.stem}.{function.name}"
        for folder in ("database", "launch")
        for path in (ACTORS / folder).rglob("*.py")
        if re.search("new_transaction|QueryLimits|run_task|limits=", text := path.read_text())
        for function in ast.walk(ast.parse(text))
        if isinstance(function, ast.FunctionDef) and any(map(enters, ast.walk(function)))
    }
    assert found == ENTRANCES.keys() | NO_WAYS.keys()
    assert set(ENTRANCES.values()) <= WAYS.keys()
