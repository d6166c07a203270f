"""Neo4j's Query API: Cypher by ``POST /db/{name}/query/v2``, for programs without a driver.

Each request opens its own in-process Bolt client (``bolt_client.py``). An explicit transaction
keeps its client until it ends, and each request to it must come from the user who began it. A
client that fails to log on gets only that error, and its request body is not read.

Browsers let any page send requests to any address. So a page may only send requests if this server
has served it (``origins.py``), the body must have a JSON content type, and no answer allows other
sites to read it.

Source: https://neo4j.com/docs/query-api/current/.
"""

import asyncio
import base64
import re
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any
from urllib.parse import quote, unquote

from rayft.actors.database.gateway.connections.admission import ConnectionSlot
from rayft.actors.database.gateway.connections.bolt_protocol import BoltProtocol
from rayft.actors.database.gateway.http.answers import (
    PLAIN_JSON,
    Document,
    Lines,
    answer_form,
    is_typed,
    summary_of,
)
from rayft.actors.database.gateway.http.bolt_client import BoltClient, BoltFailure
from rayft.actors.database.gateway.http.exchange import HttpExchange, HttpRefusal, invalid_request
from rayft.actors.database.gateway.http.open_transactions import HttpTransaction, HttpTransactions
from rayft.actors.database.gateway.http.origins import OriginPolicy
from rayft.actors.database.gateway.http.query_body import QueryBody, read_body
from rayft.actors.database.gateway.http.transfers import download, upload
from rayft.actors.database.statements.classification import classify
from rayft.bolt import status as codes
from rayft.graph.cypher.syntax.commands import TransactionControl

# Matches /export, /db/NAME/import, and /db/NAME/query/v2 with an optional /tx, /tx/ID or
# /tx/ID/commit. ``QueryApi.answer`` names the groups.
_PATH = re.compile(r"/export|/db/([^/]+)/(?:(import)|query/v2(?:(/tx)(?:/([^/]+)(/commit)?)?)?)/?")
# A probe that changes nothing, but is refused if the user may not write.
_EMPTY_WRITE = "UNWIND [] AS nothing CREATE ()"
_NO_KEYWORDS = (
    "{} cannot be used here, because each request is a transaction of its own. For a transaction "
    "of several requests, use the path /db/neo4j/query/v2/tx, or :begin in the shell. Nothing was "
    "done."
)
_AGENT_CHARS_MAX = 200
# A body above this size is parsed in a thread, so that it does not block the event loop.
_ASIDE_BYTES = 64 * 1024


class QueryApi:
    """Answers the requests of the Query API. It belongs to a gateway's event loop.

    ``new_session`` makes a Bolt session for a connection. ``origins`` decides which web pages may
    send requests.
    """

    def __init__(
        self, new_session: Callable[[ConnectionSlot], BoltProtocol], origins: OriginPolicy
    ) -> None:
        self._new_session = new_session
        self._origins = origins
        # An import or an export may take much memory, so only one of each runs at a time.
        self._uploading = asyncio.Lock()
        self._downloading = asyncio.Lock()
        self._transactions = HttpTransactions()

    async def answer(self, exchange: HttpExchange) -> None:
        """Route and answer one HTTP request. Raises ``HttpRefusal`` for an error response."""
        path = _PATH.fullmatch(exchange.path)
        if path is None:
            raise invalid_request(
                404, "This path does not exist. Queries go to /db/neo4j/query/v2."
            )
        database, is_upload, explicit, transaction_id, commits = path.groups()
        rolls_back = exchange.method == "DELETE" and transaction_id and not commits
        if exchange.method != "POST" and not rolls_back:
            raise invalid_request(405, f"{exchange.method} is not allowed here. Use POST.")
        if reason := self._origins.refusal(exchange.header("Origin"), exchange.header("Host")):
            raise HttpRefusal(403, codes.FORBIDDEN, reason)
        client = await self._log_on(exchange)
        if database is None:  # the path is /export
            client.close()
            await download(exchange, self._downloading)
            return
        if is_upload:
            await self._upload(client, exchange, unquote(database))
            return
        is_kept = False  # whether an open transaction still needs the client
        try:
            answer = _QueryResponder(exchange, await _read(exchange, unquote(database)))
            if explicit:
                end = answer.roll_back if rolls_back else answer.commit if commits else None
                is_kept = await self._use(client, transaction_id, answer, end)
            else:
                await answer.autocommit(client)
        except BoltFailure as failure:
            await answer.fail(failure)
        finally:
            if not is_kept:
                client.close()

    async def _upload(self, client: BoltClient, exchange: HttpExchange, database: str) -> None:
        """Import the request's body into a database, after checking that the user may write."""
        try:
            await client.run(_EMPTY_WRITE, QueryBody().parameters, {"db": database})
        except BoltFailure as failure:
            raise _refused(failure) from None
        finally:
            client.close()
        await upload(exchange, self._uploading, database, _token(exchange.header("Authorization")))

    async def _use(
        self,
        client: BoltClient,
        transaction_id: str | None,
        answer: _QueryResponder,
        end: Callable[[BoltClient], Awaitable[None]] | None,
    ) -> bool:
        """Run one request in an explicit transaction, which stays open unless ``end`` is given.

        A failure also ends the transaction. Without an id, a transaction is begun on ``client``.
        Returns whether ``client`` is still needed.
        """
        database = answer.query.transaction["db"]
        if transaction_id is None:
            opened = self._transactions.add(client, database)
        else:
            opened = self._transactions.take(transaction_id, client, database)
        try:
            if transaction_id is None:
                await client.begin(answer.query.transaction)
                answer.begins = True
            if end is None:
                await answer.go_on(opened)
            else:
                await end(opened.client)
        except BaseException:
            self._transactions.end(opened)
            raise
        if end is None:
            self._transactions.give_back(opened)
        else:
            self._transactions.end(opened)
        return end is None and opened.client is client

    async def _log_on(self, exchange: HttpExchange) -> BoltClient:
        """Open a Bolt session with a request's credentials.

        Raises ``HttpRefusal`` if that fails.
        """
        client = BoltClient(self._new_session(exchange.slot), exchange.ends)
        agent = exchange.header("User-Agent")[:_AGENT_CHARS_MAX]
        try:
            await client.log_on(_token(exchange.header("Authorization")), f"HTTP {agent}".strip())
        except BaseException as error:
            client.close()
            if isinstance(error, BoltFailure):
                raise _refused(error) from None
            raise
        return client


class _QueryResponder:
    """Runs the query of one request, and writes the response."""

    def __init__(self, exchange: HttpExchange, query: QueryBody) -> None:
        self.exchange = exchange
        self.query = query
        self.begins = False  # the request begins an explicit transaction
        self._form = _form(exchange)

    async def autocommit(self, client: BoltClient) -> None:
        """Run the query in a transaction of its own."""
        if not self.query.statement:
            raise invalid_request(400, "The body has no statement.")
        command = classify(self.query.statement)
        if command and isinstance(command.action, TransactionControl):
            raise invalid_request(400, _NO_KEYWORDS.format(command.action.keyword))
        await self._end(await self._result(client, self.query.transaction))

    async def go_on(self, opened: HttpTransaction) -> None:
        """Run the query in an open transaction. A request without a query only keeps it open."""
        summary = await self._result(opened.client, {})
        await self._end({**summary, "transaction": opened.described()})

    async def commit(self, client: BoltClient) -> None:
        """Run the last query of a transaction, if there is one, and commit."""
        summary = await self._result(client, {})
        await self._end({**summary, "bookmarks": [await client.commit()]})

    async def roll_back(self, client: BoltClient) -> None:
        await client.rollback()
        self.exchange.start(200, {"Content-Length": "0"})

    async def fail(self, failure: BoltFailure) -> None:
        """Report a failure: by the HTTP status, or after the rows if some have been sent."""
        if not self.exchange.started:
            raise _refused(failure)
        errors = [{"code": failure.code, "message": failure.message}]
        await self.exchange.write(self._form.failure(errors))

    async def _result(self, client: BoltClient, extra: dict[str, Any]) -> dict[str, Any]:
        """Run the query if there is one, write its rows, and return its summary."""
        if not self.query.statement:
            return {}
        try:
            fields = await client.run(self.query.statement, self.query.parameters, extra)
        except BoltFailure as failure:
            if not (self.begins and self.query.implicit and failure.code == _NEEDS_AUTOCOMMIT):
                raise
            return await self._result_in_batches(client)
        batches = client.rows()
        # Fetch the first rows before the headers are sent, so that an early failure still gets an
        # HTTP error status.
        first: list[list[Any]] = await anext(batches, [])
        self._start({"Rayft-Database": quote(client.database, safe="@:")})
        await self.exchange.write(self._form.head(fields) + self._form.rows(first))
        async for rows in batches:
            await self.exchange.write(self._form.rows(rows))
        return summary_of(client.summary, counters=self.query.counters)

    async def _result_in_batches(self, client: BoltClient) -> dict[str, Any]:
        """Rerun a transaction's first statement in autocommit mode, then begin the transaction.

        This is for CALL { ... } IN TRANSACTIONS, which cannot run in an explicit transaction.
        """
        self.begins = False
        await client.reset()
        summary = await self._result(client, self.query.transaction)
        await client.begin(self.query.transaction)
        return summary

    async def _end(self, summary: dict[str, Any]) -> None:
        if not self.exchange.started:
            self._start({})
        await self.exchange.write(self._form.end(summary))

    def _start(self, headers: dict[str, str]) -> None:
        self.exchange.start(202, {"Content-Type": self._form.media_type, **headers})


async def _read(exchange: HttpExchange, database: str) -> QueryBody:
    """Read and parse a request's JSON body. Raises ``HttpRefusal`` if it is not valid."""
    media_type = exchange.header("Content-Type").partition(";")[0].strip().lower()
    body = await exchange.body()
    if not body:
        return QueryBody(transaction={"db": database})
    if media_type != PLAIN_JSON and not is_typed(media_type):
        raise invalid_request(
            415, f"Send the body as JSON, with the header Content-Type: {PLAIN_JSON}."
        )
    read = partial(read_body, body, typed=is_typed(media_type), database=database)
    return await asyncio.to_thread(read) if len(body) > _ASIDE_BYTES else read()


def _form(exchange: HttpExchange) -> Document | Lines:
    form = answer_form(exchange.header("Accept"))
    if form is None:
        raise invalid_request(406, f"Answers are JSON. Send the header Accept: {PLAIN_JSON}.")
    return form


def _token(authorization: str) -> dict[str, str]:
    """Convert an ``Authorization`` header (RFC 7617, RFC 6750) to a Bolt token."""
    if not authorization:
        return {"scheme": "none"}
    scheme, _, encoded = authorization.partition(" ")
    try:
        text = base64.b64decode(encoded.strip(), validate=True).decode()
    except ValueError:
        text = ""
    name, colon, password = text.partition(":")
    if scheme.lower() == "bearer" and encoded.strip():  # Neo4j's clients encode the token in base64
        return {"scheme": "bearer", "credentials": text or encoded.strip()}
    if scheme.lower() != "basic" or not colon:
        raise HttpRefusal(
            401,
            codes.REQUEST_INVALID_FORMAT,
            "The Authorization header cannot be read. It must consist of Basic, a space, and "
            "name:password in base64.",
            _CHALLENGE,
        )
    return {"scheme": "basic", "principal": name, "credentials": password}


# The error code for CALL { ... } IN TRANSACTIONS in an explicit transaction.
_NEEDS_AUTOCOMMIT = "Neo.DatabaseError.Transaction.TransactionStartFailed"
_CHALLENGE = {"WWW-Authenticate": 'Basic realm="Rayft"'}

# HTTP statuses by the prefix of an error code; the first match wins.
_STATUSES = (
    (codes.UNAUTHORIZED, 401),
    (codes.TOKEN_EXPIRED, 401),
    (codes.AUTHENTICATION_RATE_LIMIT, 429),
    ("Neo.ClientError.Security.", 403),
    (codes.DATABASE_NOT_FOUND, 404),
    ("Neo.ClientError.", 400),
    ("Neo.TransientError.", 503),
    ("", 500),
)


def _refused(failure: BoltFailure) -> HttpRefusal:
    status = next(status for beginning, status in _STATUSES if failure.code.startswith(beginning))
    return HttpRefusal(status, failure.code, failure.message, _CHALLENGE if status == 401 else None)
