"""Keeps the Query API's explicit transactions open between HTTP requests.

A transaction has an unguessable id, and only the user who began it can use it, with one request at
a time. As in Neo4j, it is rolled back after an idle timeout.
"""

import asyncio
import secrets
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from rayft.actors.base import limits
from rayft.actors.database.databases.directory import DEFAULT_ALIAS, DEFAULT_DATABASE
from rayft.actors.database.gateway.http.bolt_client import BoltClient
from rayft.actors.database.gateway.http.exchange import HttpRefusal, invalid_request
from rayft.actors.database.rpc.requests import TokenUser
from rayft.bolt import status as codes


@dataclass(slots=True)
class HttpTransaction:
    """An open transaction of the Query API, and the Bolt client whose session has it."""

    id: str
    client: BoltClient
    database: str  # as written in the path that began the transaction
    # The idle timer; None while a request uses the transaction.
    timer: asyncio.TimerHandle | None = None

    def described(self) -> dict[str, str]:
        """The transaction's id and time of expiry, as each response shows them."""
        expires = datetime.now(UTC) + timedelta(seconds=limits.TRANSACTION_IDLE_SECONDS_MAX)
        return {"id": self.id, "expires": f"{expires:%Y-%m-%dT%H:%M:%SZ}"}


class HttpTransactions:
    """The open transactions of a gateway's Query API. It belongs to the event loop."""

    def __init__(self) -> None:
        self._open: dict[str, HttpTransaction] = {}

    def add(self, client: BoltClient, database: str) -> HttpTransaction:
        """Register a transaction that is about to begin. Raises ``HttpRefusal`` at the limit."""
        if len(self._open) >= limits.HTTP_TRANSACTIONS_MAX:
            raise HttpRefusal(
                503,
                codes.NO_THREADS_AVAILABLE,
                f"{len(self._open)} transactions of the Query API are open at this server already. "
                "Nothing was done. Commit or roll back others, or try again.",
            )
        opened = HttpTransaction(secrets.token_hex(8), client, database)
        self._open[opened.id] = opened
        return opened

    def take(self, transaction_id: str, asker: BoltClient, database: str) -> HttpTransaction:
        """Reserve a transaction for a request.

        Raises ``HttpRefusal`` if it is unknown or in use.
        """
        opened = self._open.get(transaction_id)
        if opened is None or _user_of(opened.client) != _user_of(asker):
            raise invalid_request(
                404,
                f'Transaction with Id: "{transaction_id:.40}" was not found. It has ended, was not '
                "used for too long and was rolled back, or was begun at another server: send all "
                "requests of a transaction to the same one, as the same user with the same roles.",
            )
        if _plain(database) != _plain(opened.database):
            raise invalid_request(
                404,
                f"This transaction was begun in the database '{opened.database}'. Send its "
                "requests to the path with that name. Nothing was done.",
            )
        if opened.timer is None:
            raise HttpRefusal(
                400,
                "Neo.ClientError.Transaction.TransactionAccessedConcurrently",
                "Another request is using this transaction. Send them one after another.",
            )
        opened.timer.cancel()
        opened.timer = None
        return opened

    def give_back(self, opened: HttpTransaction) -> None:
        """Release a transaction after a request, and start its idle timer."""
        loop = asyncio.get_running_loop()
        opened.timer = loop.call_later(limits.TRANSACTION_IDLE_SECONDS_MAX, self.end, opened)

    def end(self, opened: HttpTransaction) -> None:
        """Forget a transaction and close its session, which rolls back unless it has committed."""
        if opened.timer is not None:
            opened.timer.cancel()
        self._open.pop(opened.id, None)
        opened.client.close()


def _user_of(client: BoltClient) -> tuple[int, TokenUser | None]:
    """The logged-on user's identity. Renewing a token changes it only if the roles differ."""
    return client.login.number, client.login.token_user


def _plain(database: str) -> str:
    name = database.lower()
    return DEFAULT_DATABASE if name == DEFAULT_ALIAS else name
