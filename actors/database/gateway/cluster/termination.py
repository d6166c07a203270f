"""TERMINATE TRANSACTIONS, as far as the gateway of the transactions has a part in it.

A gateway sends a statement again when its server is lost or deposed. So to end it on a server is
not enough: its gateway is told first, and says where the statement is.
"""

from __future__ import annotations

from collections.abc import Collection

from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.statements.transaction_rows import transaction_name

__all__ = ["IN_DOUBT", "NOWHERE", "stop_retries"]

# In place of the id of a server: the statement waits in the gateway, and nothing of it is done.
NOWHERE = 0
# The server of a write was lost, and it is not known yet whether the write was committed.
IN_DOUBT = -1


def stop_retries(router: Router, names: Collection[str], user: str | None) -> dict[str, int]:
    """Stop retrying the requests of the named transactions, and return each one's server.

    Only requests of ``user`` are found, unless that is None.
    """
    delivery, wanted, found = router.delivery, set(names), {}
    for request in delivery.under_way():
        name = transaction_name(router.view.key, getattr(request, "first_id", 0) or request.id)
        client = router.clients.get(request.connection)
        if name in wanted and (user is None or (client and user and client.login.name == user)):
            delivery.terminate(request)
            found[name] = IN_DOUBT if request.id in delivery.in_doubt else router.server_of(request)
    return found
