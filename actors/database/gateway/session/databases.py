"""Resolves the database that a client's statement uses. It yields steps, and does no I/O.

A statement runs in the database of its USE clause, else in that of its session, else in the one
that USE DATABASE has chosen for the connection, else in the user's home database. In the last case
its request has an empty name, and the server decides.
"""

from collections.abc import Iterable
from functools import partial
from typing import Any, Final

from rayft.actors.base import limits
from rayft.actors.base.errors import NotDone
from rayft.actors.database.databases.directory import (
    DEFAULT_DATABASE,
    FIRST,
    SEPARATOR,
    SYSTEM_DATABASE,
    decode_records,
)
from rayft.actors.database.gateway.cluster import error_texts
from rayft.actors.database.gateway.cluster.client import CLUSTER, Client
from rayft.actors.database.gateway.cluster.delivery import Delivery
from rayft.actors.database.gateway.cluster.steps import ServerLost, Steps
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.rpc.redirects import is_redirect
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import ANY_STALENESS, FindDatabase
from rayft.bolt import status as codes
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack

# Longer names are rejected without asking a server, since no database can have one.
NAME_CHARS_MAX: Final = 256
_SYSTEM_OF: Final = f"{SYSTEM_DATABASE}{SEPARATOR}"

# The names that always exist, and always stand for the same database.
_PERMANENT: Final = {
    **dict.fromkeys(FIRST.names, DEFAULT_DATABASE),
    SYSTEM_DATABASE: SYSTEM_DATABASE,
}


def requested_name(name: Any) -> str:
    """Lowercase the database name that a client sent; return "" if it sent none.

    Raises ``RequestFailed`` if the name is too long.
    """
    text = str(name).lower() if name else ""
    if len(text) > NAME_CHARS_MAX:
        raise _not_found(f"{text[:NAME_CHARS_MAX]}...")
    return text


def session_name(delivery: Delivery, client: Client, name: Any) -> str:
    """Normalize the database name of a session, as ``requested_name`` does.

    For ``system@N``, return ``system`` and set ``client.system_group`` to N.
    """
    text = requested_name(name)
    client.system_group = 0
    if not text.startswith(_SYSTEM_OF):
        return text
    groups = {f"{_SYSTEM_OF}{group}": group for group in delivery.locator.deliveries}
    if text not in groups:
        raise _not_found(text)
    client.system_group = groups[text]
    return SYSTEM_DATABASE


def known_name(delivery: Delivery, client: Client, name: str) -> str:
    """Resolve a database name without asking a server; return "" if that is not possible."""
    if not client.impersonated:  # the right to impersonate must be checked by a server
        if name in _PERMANENT:
            return _PERMANENT[name]
        # A client without a user always has the default database as its home.
        if not name and client.login.number == CLUSTER.number:
            return DEFAULT_DATABASE
    key = client.login, client.impersonated, name
    return delivery.database_names.fresh(key, delivery.view.clock())


def real_name(delivery: Delivery, client: Client, name: str) -> Steps[str]:
    """Resolve a name, an alias, or "" (the home database) to the database's real name.

    While no server answers, the last cached result is used, or else the name itself. Raises
    ``RequestFailed`` if the client cannot use the database, or ``NotDone`` if no server can say
    which database is the client's home.
    """
    if resolved := known_name(delivery, client, name):
        return resolved
    cache = delivery.database_names
    key = (client.login, client.impersonated, name)
    asked_at = delivery.view.clock()
    try:
        ask = partial(_ask, client=client, name=name)
        resolved = _name_in((yield from delivery.locator.follow(client, name, ask)))
    except RequestFailed:
        cache.forget(key)
        raise
    except ServerLost, TimeoutError, NotDone:
        resolved = cache.last(key) or _PERMANENT.get(name, name)
        if not resolved:
            raise NotDone(error_texts.NO_HOME) from None
        asked_at = delivery.view.clock()
    cache.remember(key, resolved, asked_at)
    return resolved


def shown_name(delivery: Delivery, client: Client, name: str) -> Steps[str]:
    """Resolve a database name for a reply that needs no graph; on failure, return ``name``.

    Commands must work in a session whose database is stopped or forbidden to the user. Otherwise
    nobody could start that database or grant access to it. Raises ``RequestFailed`` only if no
    database has that name.
    """
    try:
        return (yield from real_name(delivery, client, name))
    except RequestFailed as error:
        if name and error.code == codes.DATABASE_NOT_FOUND:
            raise
    except NotDone:
        pass
    return name


def one_database(delivery: Delivery, client: Client, names: Iterable[str], code: str) -> Steps[str]:
    """Check that all ``names`` resolve to the same database, and return the first name.

    Raises ``RequestFailed`` with ``code`` if they do not, and what ``real_name`` raises.
    """
    first, *others = dict.fromkeys(names)
    for other in others:
        one = yield from real_name(delivery, client, first)
        another = yield from real_name(delivery, client, other)
        if one != another:
            raise RequestFailed(code, error_texts.two_databases(one, another))
    return first


def _ask(delivery: Delivery, client: Client, name: str) -> Steps[Reply]:
    """Ask the leader to resolve a database name, or any server with data if there is no leader."""
    view = delivery.view
    if not (server := view.best_informed):
        raise ServerLost
    request = FindDatabase(database=name, read_only=True, staleness_ms_max=ANY_STALENESS)
    reply = yield from delivery.ask(client, request, server, 0, limits.INFORMATION_SECONDS_MAX)
    if is_redirect(reply):
        return reply
    # A new leader may not have applied its whole log yet, so confirm the failure.
    if reply.status is Status.FAILED and view.serving_leader:
        reply = (yield from delivery.read(client, FindDatabase(database=name))).reply
    elif reply.head == codes.DATABASE_NOT_FOUND.encode():
        # Without a leader, "not found" is not final, because this server may be behind.
        raise ServerLost
    return reply


def _name_in(reply: Reply) -> str:
    if reply.status is Status.FAILED:
        raise RequestFailed.from_reply(reply)
    if reply.status is not Status.DONE:
        raise ServerLost
    return decode_records(unpack(reply.body, 0, RESULTS)[0])[0].name


def _not_found(name: str) -> RequestFailed:
    return RequestFailed(
        codes.DATABASE_NOT_FOUND,
        f"There is no database '{name}'. SHOW DATABASES lists the databases. Nothing was done.",
    )
