"""One client's Bolt session, as a state machine without I/O.

``connections/bolt_protocol.py`` calls these methods, and performs the effects that they return::

    effects = session.receive(data)     # bytes from the client
    effects = session.advance()         # after None: the next phase (``connections/cohort.py``)
    effects = session.resume(result)    # the result of ``effects.step``, or its error
    effects = session.close()           # the connection is gone

``bolt.ServerConnection`` implements the protocol, and ``GatewayTransaction`` talks to the servers.
The session answers one request at a time. Each handler is a generator, which yields the steps for
which it must wait (``cluster/steps.py``, ``events.py``). A RESET, or a disconnect, interrupts the
handler.

A RUN and a pipelined PULL travel to the server as one request. BEGIN is answered here, and travels
with the transaction's first statement. ``databases.py`` says in which database that runs.
"""

from collections.abc import Callable, Generator
from functools import lru_cache, partial
from typing import Any

from rayft.actors.base import limits
from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.base.logs import log
from rayft.actors.base.peer_certificates import PROOF_FIELD
from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.actors.database.gateway.cluster import error_texts
from rayft.actors.database.gateway.cluster.client import NOBODY, READ_ONLY_BIT, Client
from rayft.actors.database.gateway.cluster.delivery import Delivery
from rayft.actors.database.gateway.cluster.proximity import ClientLocation
from rayft.actors.database.gateway.cluster.routing_table import home_routing_table
from rayft.actors.database.gateway.cluster.steps import GatewayStep, Steps
from rayft.actors.database.gateway.security.authentication import LoginRefused
from rayft.actors.database.gateway.session import options
from rayft.actors.database.gateway.session.databases import (
    known_name,
    one_database,
    real_name,
    requested_name,
    session_name,
    shown_name,
)
from rayft.actors.database.gateway.session.events import (
    AnsweredRequest,
    ApplyDeferred,
    Drain,
    Execute,
    HeldChange,
    LogOn,
    Measure,
    SessionEffects,
)
from rayft.actors.database.gateway.session.failures import RequestFailed, failure_of, interrupted
from rayft.actors.database.gateway.session.table_reply import table_reply, without_database
from rayft.actors.database.gateway.session.transaction import GatewayTransaction, StatementResult
from rayft.actors.database.rpc.dialects import DIALECTS, dialect_number
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Cancel, Request, Statement
from rayft.actors.database.statements.classification import (
    classify,
    database_of_triggers,
    rules_of,
    runs_on_system,
    use_clauses,
)
from rayft.actors.database.statements.transaction_rows import connection_name
from rayft.bolt import messages as bolt
from rayft.bolt import status as codes
from rayft.bolt.connection import ServerConnection
from rayft.bolt.errors import RemoteProtocolError
from rayft.bolt.framing import frame
from rayft.bolt.notifications import chosen
from rayft.bolt.packer import pack
from rayft.bolt.records import decode_parameters, encode_message, success_prefix
from rayft.bolt.states import INTERRUPTIBLE
from rayft.bolt.versions import LISTS_PATCH
from rayft.graph import gql
from rayft.graph.cypher.parser.use_clauses import UseClauses
from rayft.graph.cypher.syntax.commands import (
    BackupDatabase,
    Command,
    TransactionControl,
    UseDatabase,
)

# The number of pipelined requests that a session answers without waiting for a server, before it
# yields to other clients.
ANSWERS_AT_ONCE_MAX = 64
# Neo4j's error code for using a second database in one transaction.
_ACCESS_MODE = "Neo.ClientError.Statement.AccessMode"
_DONE, _PARTIAL = Status.DONE, Status.PARTIAL  # members of an enumeration are slow to look up
# The maximum length of the user agent, which a gateway keeps for each connection.
AGENT_CHARS_MAX = 256
# The size up to which a request is decoded twice, to learn its tenant for admission control.
PEEKED_BYTES_MAX = 512
# Handlers yield this to let other connections run the same phase (``connections/cohort.py``).
_END_OF_PHASE = GatewayStep()


def _outcome(code: str, is_interrupted: bool) -> str:
    """Return the label under which the metrics count a request that has failed with ``code``."""
    if is_interrupted:
        return "Ignored"
    if code in (codes.TRANSACTION_TIMED_OUT, codes.TRANSACTION_TIMED_OUT_BY_CLIENT):
        return "TimedOut"
    return code.split(".")[1]


class Session:
    """One client's Bolt session, without I/O. ``delivery`` takes its requests to the servers."""

    def __init__(
        self, client: Client, delivery: Delivery, measure: Measure, *, audited: bool
    ) -> None:
        self.client = client
        self._audited = audited  # whether to fill ``SessionEffects.answered``
        self.connection = ServerConnection()
        self.writable = True  # false while the client does not read what it was sent
        self.busy = False  # a request is under way
        self.last_used = delivery.view.clock()  # when a request last came or was answered
        self._delivery = delivery
        self._measure = measure
        self._clock = delivery.view.clock
        self._effects = SessionEffects()
        self._request: Any = None  # the request that is being answered
        self._request_name = ""  # the name under which the metrics count that request
        self._waiting = False  # the session waits for the result of a step, or for ``advance``
        self._serving: Generator[GatewayStep | None, Any] | None = self._serve()
        self._greeting: dict[str, Any] = {}  # the extra fields of HELLO
        self._dialect = 0
        self._reads_lists = False  # whether the client has asked for ``LISTS_PATCH``
        self._default_notifications = 0
        # The newest transaction, as long as it is explicit and open, or has an open result.
        self._transaction: GatewayTransaction | None = None
        # The statement BEGIN has come, and no COMMIT or ROLLBACK since. Drivers answer an error
        # with RESET by themselves, so a RESET does not show that their user has ended it.
        self._awaits_end = False
        self._database = ""  # for queries without USE; empty for the home database
        self._database_named = False  # whether BEGIN or RUN has named the database
        self._used = ""  # the database of the newest statement that a server has accepted
        self.reached_database = ""  # the database in which the newest statement has run
        self._notifications = 0
        self._own_timeout = False  # the client has set a shorter timeout than the server's
        # The change of a command in an explicit transaction, which is applied at COMMIT.
        self._held: list[HeldChange] = []
        self._results: dict[int, StatementResult] = {}  # the open results, by Bolt's query id (qid)
        # The encoded reply to BEGIN, held back to be sent with the reply to a pipelined RUN.
        self._begun = b""

    # ----------------------------------------------------------------- events

    def receive(self, data: bytes) -> SessionEffects | None:
        """Take bytes from the client. If this returns None, the caller must call ``advance``."""
        connection = self.connection
        connection.receive_data(data)
        # A RESET has arrived during a request, so interrupt the handler.
        if self.busy and connection.interrupt_pending and connection.state in INTERRUPTIBLE:
            self._effects.abandon = True
            return self.resume(_ResetReceived())
        was_waiting = self._waiting
        self._waiting = True
        return SessionEffects() if was_waiting else None

    def resume(self, result: Any) -> SessionEffects:
        """Resume the session with the result of its last step, or with that step's error."""
        while (effects := self.advance(result)) is None:
            result = None
        return effects

    def advance(self, result: Any = None) -> SessionEffects | None:
        """Run the session for one phase (``connections/cohort.py``).

        If this returns None, ``advance`` must be called again before the session gets any other
        event.
        """
        effects = self._effects
        serving = self._serving
        if serving is not None:
            try:
                step = (
                    serving.throw(result)
                    if isinstance(result, BaseException)
                    else serving.send(result)
                )
            except StopIteration:
                step = None
                self._end()
            if step is _END_OF_PHASE:
                return None
            effects.step = step
            self._waiting = step is not None
        self._effects = SessionEffects()
        return effects

    def close(self) -> SessionEffects:
        """End the running request and the open transaction, because the connection is gone."""
        if self._serving is not None:
            self._serving.close()
            if self.busy:
                self._drop_transaction(running=True)
                self._report(codes.COMMIT_OUTCOME_UNKNOWN, interrupted=True)
            self._effects.abandon = True
            self._end()
        return self.resume(None)

    @property
    def idle(self) -> bool:
        """Whether there is no request under way, no open transaction and no open result."""
        return not self.busy and self._transaction is None

    def next_database(self) -> str:
        """Guess the database of the next request cheaply, from that request or else the last."""
        connection = self.connection
        if self._transaction is None and connection.next_request_bytes <= PEEKED_BYTES_MAX:
            request = connection.peek()
            name = request.extra.get("db") if isinstance(request, bolt.Begin | bolt.Run) else None
            if isinstance(name, str):
                return name.lower()
        return self._used

    # ----------------------------------------------------------------- the loop

    def _serve(self) -> Generator[GatewayStep | None, Any]:
        """Answer requests until the connection ends. None is yielded to wait for more bytes."""
        connection = self.connection
        try:
            while True:
                if not self.writable or len(self._effects.output) >= ANSWERS_AT_ONCE_MAX:
                    yield Drain()
                request = connection.next_event()
                if request is bolt.NEED_DATA:
                    yield None
                elif handler := _HANDLERS.get(type(request)):
                    yield from self._answer(request, handler)
                elif isinstance(request, bolt.Handshake):
                    self._send(bolt.HandshakeReply())
                elif isinstance(request, bolt.IgnoredRequest):
                    self._send(bolt.Ignored())
                else:  # GOODBYE, or the end of the stream
                    return
        except RemoteProtocolError as error:
            self._write(error.farewell)
        except Exception:
            log.exception("a Bolt session failed")

    def _answer(self, request: Any, handler: _Handler) -> Steps[None]:
        """Answer one request. Whatever goes wrong becomes a FAILURE."""
        self._request = request
        self.busy = True
        self.last_used = self._clock()
        self._request_name = type(request).__name__
        try:
            if steps := handler(self, request):
                yield from steps
        except _ResetReceived:
            self._drop_transaction(running=True)
            self._send(interrupted(request))
            self._report(codes.COMMIT_OUTCOME_UNKNOWN, interrupted=True)
        except RemoteProtocolError:
            raise
        except Exception as error:
            failure = failure_of(error, routed=self.client.routed, own_timeout=self._own_timeout)
            self._drop_transaction()
            self._send(failure)
            self._report(failure.code, error.user if isinstance(error, LoginRefused) else None)
        else:
            self._report()

    def _report(self, code: str = "", user: str | None = None, interrupted: bool = False) -> None:
        """Record that the current request has ended, for the metrics and the audit log."""
        began = self.last_used
        self.last_used = self._clock()
        self.busy = False
        request = self._request
        self._request = None
        outcome = _outcome(code, interrupted) if code else "Success"
        self._measure(self._request_name, outcome, self.last_used - began)
        if self._audited:
            name = self.client.login.name if user is None else user
            answered = AnsweredRequest(
                request, code, name, self.reached_database, self.client.impersonated
            )
            self._effects.answered.append(answered)

    def _end(self) -> None:
        self._drop_transaction()
        self._serving = None
        self._effects.close = True

    def _write(self, data: bytes) -> None:
        self._effects.output.append(self._begun + data)
        self._begun = b""

    def _send(self, response: bolt.Response) -> None:
        self._write(self.connection.send(response))

    def _succeed(self, metadata: dict[str, Any] | None = None) -> None:
        self._send(bolt.Success(metadata or {}))

    def _notify(self, request: Request, server: int = 0) -> None:
        self._effects.notices.append((request, server))

    # ----------------------------------------------------------------- the connection

    def _hello(self, request: bolt.Hello) -> Steps[None]:
        connection = self.connection
        self._greeting = request.extra
        self.client.routed = request.extra.get("routing") is not None
        self.client.agent = str(request.extra.get("user_agent", ""))[:AGENT_CHARS_MAX]
        self._default_notifications = chosen(request.extra)
        # Announce server-side routing (Bolt 5.8). Any gateway forwards writes to the leader, so
        # drivers need not ask for their home database before each session.
        hints: dict[str, Any] = {"telemetry.enabled": False, "ssr.enabled": True}
        if connection.keeps_alive:
            hints["connection.recv_timeout_seconds"] = (
                limits.IN_PROCESS_SILENCE_SECONDS_MAX
                if self._delivery.view.is_in_process
                else limits.SILENCE_SECONDS_MAX
            )
        name = connection_name(self._delivery.view.key, self.client.number)
        # Drivers refuse a server agent that does not begin with "Neo4j/".
        agent = f"Neo4j/{self._delivery.queries.neo4j_version} (Rayft)"
        metadata: dict[str, Any] = {"server": agent, "connection_id": name, "hints": hints}
        if PROOF_FIELD in request.extra:
            metadata[PROOF_FIELD] = self._delivery.view.certificate_proof
        if connection.dialect.gql_failures:  # from 5.7 on, as in Neo4j
            metadata["protocol_version"] = "{}.{}".format(*connection.version or ())
        if request.auth is not None:  # before Bolt 5.1 there is no LOGON
            self.client.login = yield LogOn(request.auth)
        self._succeed(metadata)
        self._dialect = dialect_number(connection.dialect)
        self._reads_lists = (
            connection.dialect.columns and LISTS_PATCH in request.extra["patch_bolt"]
        )

    def _logon(self, request: bolt.Logon) -> Steps[None]:
        self.client.login = yield LogOn(request.auth)
        view = self._delivery.view
        gateway = view.gateways.get(view.home) if self.connection.dialect.home_database else None
        self._succeed({"advertised_address": gateway.address} if gateway else None)

    def _logoff(self, request: bolt.Logoff) -> None:
        self.client.login = NOBODY
        self.client.database = ""
        self._succeed()

    def _telemetry(self, request: bolt.Telemetry) -> None:
        self._succeed()

    def _reset(self, request: bolt.Reset) -> None:
        self._drop_transaction()
        self._succeed()

    def _refuse(self, request: bolt.InvalidRequest) -> None:
        raise RequestFailed(request.code, request.message, diagnostics=request.diagnostics)

    def _route(self, request: bolt.Route) -> Steps[None]:
        """Answer ROUTE with the routing table of a database."""
        self.client.act_as(request.imp_user, self._clock())
        try:
            name = session_name(self._delivery, self.client, request.db)
            database = yield from real_name(self._delivery, self.client, name)
        except RequestFailed as error:
            status = gql.NO_ROUTING_TABLE if error.code == codes.DATABASE_NOT_FOUND else gql.DEFAULT
            raise RequestFailed(
                error.code, f"No routing table. {error.message}", diagnostics=status
            ) from None
        # Drivers look the table up under the name that they have asked for.
        delivery = yield from self._delivery.locator.locate(self.client, database)
        client_location = ClientLocation.of(request.routing, self.client.round_trip_ms)
        table = yield from delivery.routing_table(request.db or database, client_location)
        if self.client.number & READ_ONLY_BIT:  # the advertised port may accept writes
            for role in table["servers"]:
                role["addresses"] = [self.client.gateway_address]
        self._succeed({"rt": table if request.db else home_routing_table(table, self._greeting)})

    # ----------------------------------------------------------------- transactions

    def _open(self, extra: dict[str, Any], *, autocommit: bool) -> GatewayTransaction:
        """Make the transaction that the extra fields of BEGIN or RUN describe."""
        if self._transaction is not None:  # the transaction was begun by the statement BEGIN
            self._drop_transaction()
        queries = self._delivery.queries
        requested_database = extra.get("db")
        self.client.act_as(extra.get("imp_user"), self.last_used)
        client = self.client
        client.system_group = 0
        self._database = (
            session_name(self._delivery, client, requested_database)
            if requested_database
            else client.database
        )
        self._database_named = bool(requested_database)
        self._notifications = chosen(extra, self._default_notifications)
        if (metadata := extra.get("tx_metadata")) or self.client.metadata:
            self.client.set_metadata(metadata)
        begin = options.begin_request(extra, queries, autocommit=autocommit)
        begin.database = self._database
        if not begin.read_only:
            begin.client_address = self.client.address
            begin.gateway_address = self.client.gateway_address
        # Note whether the client's own timeout is the one that applies, since it has its own error
        # code. A limit of the connection caps the timeout.
        timeout_ms = begin.timeout_ms
        self._own_timeout = timeout_ms > 0 and queries.seconds(timeout_ms) < queries.seconds(0)
        if limit_ms := client.timeout_ms_max:
            self._own_timeout = 0 < timeout_ms < limit_ms
            begin.timeout_ms = min(timeout_ms or limit_ms, limit_ms)
        elif timeout_ms and queries.seconds(timeout_ms) > queries.seconds_max:
            begin.timeout_ms = 0  # the server of a shared directory leaves the limit to its gateway
        self._transaction = GatewayTransaction(self._delivery, self.client, begin, self._notify)
        return self._transaction

    def _drop_transaction(self, *, running: bool = False) -> None:
        """End the transaction in the gateway and on its server.

        ``running`` means that one of the transaction's requests is still in progress.
        """
        transaction = self._transaction
        self._transaction = None
        if transaction is None:
            return
        begin = transaction.begin
        # Cancel whatever a server or reader may still have of this transaction.
        if running or self._results or (begin.id and not begin.autocommit):
            cancel = partial(Cancel, connection=self.client.number, group=transaction.group)
            self._notify(cancel())
            if self.client.reader:
                self._notify(cancel(), self.client.reader)
        transaction.forget()
        self._results.clear()
        self._held = []

    def _begin(self, request: bolt.Begin) -> Steps[None]:
        """Answer BEGIN. A server usually begins the transaction only with its first statement."""
        if self._transaction is None:
            self._awaits_end = False
        transaction = self._open(request.extra, autocommit=False)
        connection = self.connection
        snapshot = ""
        pipelined = connection.query_follows
        if metadata := request.extra.get("tx_metadata"):
            if metadata.get(options.SNAPSHOT) is True:
                yield from transaction.open(away=transaction.begin.read_only)
                view = self._delivery.view
                server = transaction.server
                snapshot = f"{server}/{view.key}/{transaction.begin.id}"
                snapshot += f"@{transaction.group}" if transaction.group else ""
            elif not pipelined and any(not key.startswith("rayft.") for key in metadata):
                # Begin on a server now, so that SHOW TRANSACTIONS lists the transaction with its
                # metadata.
                yield from transaction.open()
        name = transaction.database or known_name(self._delivery, self.client, self._database)
        # Skip the lookup: the pipelined statement fails anyway if the name is wrong.
        if not name and pipelined and self._database:
            name = self._database
        elif not name:
            name = yield from shown_name(self._delivery, self.client, self._database)
        shown = name if connection.dialect.home_database else ""
        answer = connection.send_encoded(_begun(shown, snapshot))
        if pipelined:  # the replies to BEGIN and RUN go out in one socket write
            self._begun = answer
            yield _END_OF_PHASE
        else:
            self._write(answer)

    def _commit(self, request: bolt.Commit) -> Steps[None]:
        transaction = self._transaction
        assert transaction is not None
        index = yield from self._end_transaction(commit=True)
        database = transaction.database or self.reached_database
        self._write(self.connection.send_encoded(_committed(index, database)))

    def _rollback(self, request: bolt.Rollback) -> Steps[None]:
        yield from self._end_transaction(commit=False)
        self._succeed()

    def _end_transaction(self, *, commit: bool) -> Steps[int]:
        """Commit or roll back the explicit transaction; return its bookmark as an integer."""
        transaction = self._transaction
        index = 0
        assert transaction is not None
        if not commit:
            yield from transaction.rollback()
        elif transaction.server or not self._held:
            index = yield from transaction.commit()
        if commit:
            for change in self._held:  # there is one at most
                index = yield ApplyDeferred(change)
        self._transaction = None
        self._held = []
        self._results.clear()
        return index

    # ----------------------------------------------------------------- statements

    def _run(self, request: bolt.Run) -> Steps[None]:
        """Answer RUN, together with a pipelined PULL if one has already arrived."""
        connection = self.connection
        qid = request.qid
        command = classify(request.query)
        pull = connection.peek()
        # The rows that a pipelined PULL wants: -1 for all, and 0 if there is no such PULL. A qid of
        # -1 means the last statement; a RUN has it outside an explicit transaction.
        rows = pull.n if isinstance(pull, bolt.Pull) and pull.qid in (-1, qid) else 0
        if command and isinstance(command.action, TransactionControl) and qid < 0:
            result = yield from self._run_keyword(request, command.action.keyword)
        elif self._awaits_end and self._transaction is None:
            raise RequestFailed(codes.FORBIDDEN_IN_TRANSACTION, error_texts.AWAITS_ROLLBACK)
        else:
            transaction = self._transaction or self._open(request.extra, autocommit=True)
            statement = Statement(
                request.query,
                request.parameters,
                self._dialect,
                rows,
                qid,
                self._notifications,
                self._reads_lists,
            )
            result = yield from self._run_statement(transaction, statement, command, request.extra)
            # After USE, remove the database's name from the reply. The driver would otherwise cache
            # that name as the database of its whole session.
            is_switch = command is not None and isinstance(command.action, UseDatabase)
            if qid < 0 and (is_switch or statement.query is not request.query):
                result.reply.head = without_database(result.reply.head, connection.dialect)
        reply = result.reply
        # The whole result is here, so RUN and PULL are answered with one write.
        if rows and reply.status is _DONE:
            connection.result_written()
            self._write(b"".join((reply.head, reply.body, reply.tail)))
            self._end_result()
            return
        self._write(connection.send_encoded(reply.head))
        self._results[qid] = result
        if rows:
            connection.next_event()  # the PULL
            yield from self._stream(qid, rows, reply)

    def _run_statement(
        self,
        transaction: GatewayTransaction,
        statement: Statement,
        command: Command | None,
        extra: dict[str, Any],
    ) -> Steps[StatementResult]:
        """Choose a statement's database, and run it as a gateway's command or on a server."""
        begin = transaction.begin
        database = self._database
        reads_partition = begin.autocommit and options.PART in (extra.get("tx_metadata") or ())
        if use := use_clauses(statement.query):
            database = yield from self._used_database(use, reads_partition)
            statement.query = use.text
        # A call of ``apoc.trigger`` in ``system`` runs in the database that it names.
        if database == SYSTEM_DATABASE:
            parameters = partial(
                decode_parameters, statement.parameters, DIALECTS[statement.dialect]
            )
            database = requested_name(database_of_triggers(statement.query, parameters)) or database
        self.reached_database = database
        if database == SYSTEM_DATABASE and not runs_on_system(statement.query):
            raise RequestFailed(codes.UNSUPPORTED_COMMAND, error_texts.NO_GRAPH)
        if reads_partition:
            server, request = options.part_request(extra["tx_metadata"][options.PART], statement)
            if command:
                raise RequestFailed(codes.STATEMENT_ARGUMENT_ERROR, error_texts.NO_PARTS)
            return (yield from transaction.read_part(server, request))
        if command:
            if any(rule.waits for rule in rules_of(command)):
                self._request_name = "Wait"
            self.reached_database = yield from shown_name(self._delivery, self.client, database)
            if isinstance(command.action, BackupDatabase) and begin.autocommit:
                begin.database = database
                return (yield from transaction.back_up(statement))
            held = None if begin.autocommit or transaction.used else self._held
            step = Execute(command, statement, not begin.autocommit, begin.read_only, held)
            step.database = database
            step.shown_database = self.reached_database
            step.database_named = self._database_named or use is not None
            step.timeout_ms = begin.timeout_ms
            outcome = yield step
            if isinstance(outcome, Reply):
                return StatementResult(outcome)
            # The command has returned a query for a server to run.
            statement = outcome
        if self._held:
            raise RequestFailed(codes.FORBIDDEN_IN_TRANSACTION, error_texts.NOT_ALONE)
        # The first statement chooses the database. A later one may only use another name for it.
        if database != begin.database and transaction.used:
            names = transaction.database, database
            yield from one_database(self._delivery, self.client, names, _ACCESS_MODE)
        elif database != begin.database:
            yield from transaction.move_to(database)
        yield _END_OF_PHASE
        result = yield from transaction.run(statement)
        self.reached_database = self._used = transaction.database
        return result

    def _used_database(self, use: UseClauses, reads_partition: bool) -> Steps[str]:
        """The database that a statement's USE clauses name; all of them must name the same one.

        ``reads_partition`` says that the statement reads a part of a shared snapshot
        (``rayft.part``). The snapshot belongs to the session's database, so USE must then name that
        database.
        """
        names = [requested_name(name) for name in use.names]
        if use.partial or reads_partition:
            names.append(self._database)
        return one_database(self._delivery, self.client, names, codes.STATEMENT_SYNTAX_ERROR)

    def _run_keyword(self, request: bolt.Run, keyword: str) -> Steps[StatementResult]:
        """Execute BEGIN, COMMIT or ROLLBACK sent as query text, as Memgraph's clients do."""
        if keyword == "BEGIN" and self._transaction is not None:
            raise RequestFailed(codes.REQUEST_INVALID, error_texts.BEGUN_ALREADY)
        was_begun = self._awaits_end
        self._awaits_end = keyword == "BEGIN"
        index = 0
        if keyword == "BEGIN":
            self._open(request.extra, autocommit=False)
        elif self._transaction is not None:
            index = yield from self._end_transaction(commit=keyword == "COMMIT")
        elif not was_begun:
            raise RequestFailed(codes.TRANSACTION_NOT_FOUND, error_texts.NOT_BEGUN.format(keyword))
        elif keyword == "COMMIT":
            raise RequestFailed(codes.TRANSACTION_NOT_FOUND, error_texts.ROLLED_BACK_ALREADY)
        summary = {"bookmark": bookmark_of(index)} if index else None
        name = known_name(self._delivery, self.client, self._database)
        return StatementResult(
            table_reply(([], []), self.connection.dialect, request.qid, name, summary)
        )

    def _pull(self, request: bolt.Pull) -> Steps[None]:
        reply = yield from self._fetch(request.qid, request.n)
        yield from self._stream(request.qid, request.n, reply)

    def _discard(self, request: bolt.Discard) -> Steps[None]:
        """Answer DISCARD: drop ``n`` rows of a result, or all that are left."""
        rows = request.n
        reply = yield from self._fetch(request.qid, rows if rows >= 0 else None)
        while reply.status is Status.PARTIAL:
            rows -= reply.rows
            reply = yield from self._fetch(request.qid, rows)
        self._end_pull(request.qid, reply)

    def _fetch(self, qid: int, rows: int | None) -> Steps[Reply]:
        result = self._results.get(qid)
        if result is None:
            raise RequestFailed(codes.REQUEST_INVALID, error_texts.NO_RESULT)
        if result.reply.status is Status.DONE:  # the whole result came with the answer to RUN
            return result.reply
        assert self._transaction is not None
        has_records = not self.connection.dialect.columns
        return (yield from self._transaction.fetch(result, rows, has_records=has_records))

    def _stream(self, qid: int, rows: int, reply: Reply) -> Steps[None]:
        """Send records, beginning with those of ``reply``, until the client has ``rows`` of them.

        The next piece is fetched only when the client has read the last one.
        """
        while True:
            if reply.body:
                self.connection.records_written()
                self._write(reply.body)
                # Free the rows, because the result keeps this reply while the client reads.
                reply.body = b""
            if reply.status is not _PARTIAL:
                break
            rows = rows - reply.rows if rows >= 0 else rows
            yield Drain()
            reply = yield from self._fetch(qid, rows)
        self._end_pull(qid, reply)

    def _end_pull(self, qid: int, reply: Reply) -> None:
        if reply.status is not _DONE:
            self._succeed({"has_more": True})
            return
        del self._results[qid]
        self._write(self.connection.send_encoded(reply.tail))
        self._end_result()

    def _end_result(self) -> None:
        if self._transaction is not None and self._transaction.begin.autocommit:
            self._transaction = None


@lru_cache(maxsize=256)
def _begun(database: str, snapshot: str) -> bytes:
    """Encode the SUCCESS for BEGIN, which is the same in all dialects."""
    metadata = {"db": database} if database else {}
    if snapshot:
        metadata[options.SNAPSHOT] = snapshot
    return encode_message(bolt.Success(metadata), DIALECTS[0])


@lru_cache(maxsize=16)
def _committed(index: int, database: str) -> bytes:
    """Encode the SUCCESS for COMMIT, with the bookmark of log index ``index``."""
    return frame(_before_bookmark(database) + pack(bookmark_of(index)))


@lru_cache(maxsize=256)
def _before_bookmark(database: str) -> bytes:
    return success_prefix({"db": database} if database else {}, "bookmark", DIALECTS[0])


class _ResetReceived(BaseException):
    """A RESET has arrived. It is a ``BaseException`` so that request handlers do not catch it."""


_Handler = Callable[[Session, Any], "Steps[None] | None"]
_HANDLERS: dict[type, _Handler] = {
    bolt.Hello: Session._hello,
    bolt.Logon: Session._logon,
    bolt.Logoff: Session._logoff,
    bolt.Telemetry: Session._telemetry,
    bolt.Reset: Session._reset,
    bolt.Route: Session._route,
    bolt.Begin: Session._begin,
    bolt.Run: Session._run,
    bolt.Pull: Session._pull,
    bolt.Discard: Session._discard,
    bolt.Commit: Session._commit,
    bolt.Rollback: Session._rollback,
    bolt.InvalidRequest: Session._refuse,
}
