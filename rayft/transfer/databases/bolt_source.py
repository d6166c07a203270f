"""Connects to the Neo4j, Memgraph or Rayft database that ``rayft import`` copies.

Rayft is read through a handle, and other products through Neo4j's driver. The functions here hide
that difference, and raise the errors of both as ``FileProblem``.

Only the named server is asked, whatever the scheme: the routing table of a Neo4j in a container
often names ``localhost``, which may be another database.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Any, Final

import neo4j
from neo4j.exceptions import AuthError, DriverError, Neo4jError

from rayft.actors.platform.driver_zones import zero_offset_kept
from rayft.client.base_handle import BaseHandle
from rayft.client.bolt_connection import BoltConnection, ConnectionLost, Refused
from rayft.client.cluster_address import ClusterAddress
from rayft.client.connection_pool import JobPool
from rayft.client.discovery import place_at, token_of
from rayft.client.errors import NotReachable, QueryError
from rayft.client.transaction import Transaction
from rayft.transfer.databases.source_schema import Query
from rayft.transfer.entities import FileProblem

_CONNECT_SECONDS_MAX: Final = 10.0
_FETCH_ROWS: Final = 2_000

type BoltSource = BaseHandle | neo4j.Driver

logging.getLogger("neo4j").addHandler(logging.NullHandler())  # its errors are raised, too


@contextmanager
def opened_source(
    address: ClusterAddress, login: tuple[str, str] | None, login_remedy: str
) -> Iterator[BoltSource]:
    """Yield a handle if the server is Rayft, or else a driver. Errors become ``FileProblem``.

    ``login`` is a user and a password. ``login_remedy`` ends the message about a refused login.
    """
    place = replace(place_at(address, token_of(login)), routed=False)
    # The greeting of a first connection tells whether the server is Rayft.
    connection = None
    try:
        with suppress(ConnectionLost):  # Neo4j 4 speaks none of the handle's versions of Bolt
            connection = BoltConnection(place.known[0])
    except Refused as error:
        raise FileProblem(f"{address} refused the login: {error} {login_remedy}") from None
    with BaseHandle._made(JobPool(place, connection)) as db:
        if connection is not None and connection.is_rayft:
            try:
                yield db
            except (NotReachable, QueryError) as error:
                raise FileProblem(f"{address} cannot be read: {error}") from None
            return
    with other_product(address, login, login_remedy) as driver:
        yield driver


@contextmanager
def other_product(
    address: ClusterAddress, login: tuple[str, str] | None, login_remedy: str
) -> Iterator[neo4j.Driver]:
    """Yield a driver. Its errors are raised as ``FileProblem``."""
    url = str(address.direct()) if address.scheme else f"bolt://{address}"
    try:
        with (
            zero_offset_kept(),
            neo4j.GraphDatabase.driver(
                url,
                auth=login,
                connection_timeout=_CONNECT_SECONDS_MAX,
                connection_acquisition_timeout=_CONNECT_SECONDS_MAX,
                telemetry_disabled=True,
            ) as driver,
        ):
            yield driver
    except AuthError as error:
        raise FileProblem(f"{address} refused the login: {error.message} {login_remedy}") from None
    except Neo4jError as error:
        raise FileProblem(f"{address} cannot be read: {str(error.message).rstrip('.')}") from None
    except (DriverError, ValueError) as error:  # ValueError means an unknown host name
        raise FileProblem(
            f"no answer from {address} ({error}). Give the Bolt address of a running server, with "
            "neo4j+s:// if it requires encryption"
        ) from None
    except BufferError as error:  # the driver's cleanup fails after Ctrl-C, and masks it
        cause: BaseException | None = error
        while cause is not None and not isinstance(cause, KeyboardInterrupt):
            cause = cause.__context__
        raise cause or error from None


@contextmanager
def one_state(
    source: BoltSource, database: str | None
) -> Iterator[Transaction | neo4j.Transaction]:
    """Open a read transaction, in which all statements see the same snapshot."""
    if isinstance(source, BaseHandle):
        with source.use(database).independent().transaction(read=True) as snapshot:
            yield snapshot
    else:
        with _session(source, database) as session, session.begin_transaction() as transaction:
            yield transaction


def read_alone(source: BoltSource, database: str | None, text: str, **values: Any) -> list[Any]:
    """Run a query outside of any transaction, as Memgraph demands for its schema."""
    if isinstance(source, BaseHandle):
        return source.use(database).query(text, values, read=True).all()
    with _session(source, database) as session:
        return list(session.run(text, values))


def reading(source: BoltSource, database: str | None) -> Query:
    """Return a function that runs a query by ``read_alone``, with rows as dictionaries."""
    return lambda text: [record.data() for record in read_alone(source, database, text)]


def _session(driver: neo4j.Driver, database: str | None) -> neo4j.Session:
    mode = neo4j.READ_ACCESS
    return driver.session(database=database, default_access_mode=mode, fetch_size=_FETCH_ROWS)
