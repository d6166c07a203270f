"""Stops a gateway from retrying a statement that TERMINATE TRANSACTIONS has named.

A gateway sends a statement again when its server is lost or deposed. So terminating the statement
on a server is not enough. Its gateway is first told to stop retrying, and reports which server has
the statement. A reader commits nothing, so the gateway itself fails a request that waits for one,
however busy that reader is.
"""

from collections.abc import Collection

from rayft.actors.database.gateway.cluster import error_texts
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.rpc.requests import Cancel, Pull, Request, Run, first_id_of
from rayft.actors.database.statements.transaction_rows import transaction_name
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError

# A special server id: the statement still waits in the gateway, and has had no effect.
NOWHERE = 0
# A special server id: the write's server was lost, and it is not known yet whether the write was
# committed.
IN_DOUBT = -1


def stop_retries(router: Router, names: Collection[str], user: str | None) -> dict[str, int]:
    """Stop retrying the requests of the named transactions, and return each one's server.

    Only requests of ``user`` are found, unless that is None.
    """
    servers_by_name: dict[str, int] = {}
    wanted = set(names)
    for group_router in list(router.routers.values()):
        delivery = group_router.delivery
        for request in delivery.under_way():
            server = group_router.server_of(request)
            name = transaction_name(group_router.view.key, _transaction_of(request, server))
            client = group_router.clients.get(request.connection)
            if name in wanted and (user is None or (client and user and client.login.name == user)):
                delivery.terminate(request)
                servers_by_name[name] = (
                    IN_DOUBT if request.id in delivery.in_doubt else max(server, NOWHERE)
                )
                if server < 0:  # a reader process
                    group_router.notify(Cancel(connection=request.connection), server)
                    error = GraphError(error_texts.TERMINATED, code=codes.TRANSACTION_TERMINATED)
                    group_router.fail(request, error)
    return servers_by_name


def _transaction_of(request: Request, server: int) -> int:
    """The id from which the name of a request's transaction is derived.

    A later request of a transaction (``Run``, ``Pull``) maps to that transaction only if it was
    sent to a reader.
    """
    if server < 0 and isinstance(request, Run | Pull):
        return request.transaction if isinstance(request, Run) else request.cursor
    return first_id_of(request)
