"""Redirects: errors with which a server points a gateway to the group that holds a database.

Each says that nothing was done. A gateway resends a request that does not belong to an open
transaction (``gateway/cluster/locator.py``). The client of an open transaction gets the error, and
retries.
"""

from typing import Final

from rayft.actors.database.rpc.replies import Reply, Status
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError

_DETAIL: Final = b"DatabaseInAnotherGroup"


class Redirect(GraphError):
    """The database is not served here. ``group`` serves it, or is None during a move."""

    def __init__(self, group: int | None) -> None:
        super().__init__(
            "The database is moving to another group of servers, or has just moved. Nothing of "
            "the transaction was done; run it again.",
            code=codes.LEADER_SWITCH,
        )
        self.group = group

    def reply(self, request_id: int, own_group: int) -> Reply:
        """The reply that carries this error. Its ``index`` is the group to ask next."""
        group = own_group if self.group is None else self.group
        code = self.code.encode()
        message = self.message.encode()
        return Reply(
            request_id,
            Status.FAILED,
            group,
            head=code,
            body=message,
            tail=_DETAIL,
            diagnostics=self.diagnostics,
        )


def elsewhere(group: int) -> Redirect:
    """The error for a database that lives in another group."""
    return Redirect(group)


def moving() -> Redirect:
    """The redirect for a database that is moving. The gateway retries at the same group."""
    return Redirect(None)


def is_redirect(reply: Reply) -> bool:
    """Whether a reply carries a ``Redirect``."""
    return reply.tail == _DETAIL
