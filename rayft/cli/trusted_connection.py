"""A command's way to statements that only the programs of the database's own user may send.

The Bolt port refuses them whatever the login. The Unix socket of a gateway takes them, so a command
looks for one that belongs to the cluster at its address (``security/handle_access.py``).
"""

import ast
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Any

from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.actors.database.rpc.local_sockets import found_sockets, port_of
from rayft.backup.remote_directory import Run
from rayft.client.bolt_connection import BoltConnection, ConnectionLost, Endpoint
from rayft.client.cluster_address import ClusterAddress


@contextmanager
def trusted_run(address: str, run: Run) -> Iterator[Run]:
    """Yield a function like ``run``, which uses the local socket of ``address`` if there is one.

    Nothing is looked for before the first call. The port of a directory is trusted as it is.
    """
    with ExitStack() as handles:
        chosen = cache(lambda: _local_run(address, run, handles) or run)
        yield lambda database, statement, values: chosen()(database, statement, values)


def _local_run(address: str, run: Run, handles: ExitStack) -> Run | None:
    if address.startswith("/"):
        return None
    port = ClusterAddress.parse(address).port
    for name, paths in found_sockets().items():
        for path in (one for one in paths if port_of(one) == port):
            with suppress(ConnectionLost):  # the socket of a gateway that has ended
                local = _connect(name, path, handles)
                if not _processes(local).isdisjoint(_processes(run)):
                    return local
    return None


def _connect(name: str, path: Path, handles: ExitStack) -> Run:
    # Imported late, because they load the whole handle.
    from rayft.client.connection_pool import CONNECT_SECONDS_MAX, ConnectionPool
    from rayft.client.discovery import HostPlace
    from rayft.client.handle import Database

    place = HostPlace(name)
    first = BoltConnection(Endpoint(str(path), 0, place.token), CONNECT_SECONDS_MAX)
    db = handles.enter_context(Database._made(ConnectionPool(place, first), None))

    def run(database: str, statement: str, values: dict[str, Any]) -> list[Any]:
        return db.use(database).query(statement, values).all()

    return run


def _processes(run: Run) -> set[tuple[str, int]]:
    """Identify the servers that answer. A copy of a directory has the same cluster id."""
    rows = run(SYSTEM_DATABASE, "CALL rayft.handle.servers()", {})
    statuses = (ast.literal_eval(row[0]) for row in rows)
    return {(status["cluster_id"], status["pid"]) for status in statuses}
