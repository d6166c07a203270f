"""What a gateway asks servers by itself, and what it makes of the answers."""

from __future__ import annotations

import asyncio
from typing import Any

from rayft.actors import limits
from rayft.actors.errors import NotDone
from rayft.actors.formats import installed_version
from rayft.actors.gateway.router import Router, ServerLost
from rayft.actors.rpc.requests import Op, Reply, Request, Status
from rayft.actors.statements.selection import Table
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.graph.errors import GraphError

__all__ = [
    "answer_of",
    "answer_of_any",
    "check_reply",
    "gather_raft_info",
    "gather_storage_info",
    "gather_version",
]


def check_reply(reply: Reply) -> None:
    """Raises ``GraphError``, with the server's code and words, if it has refused."""
    if reply.status is Status.FAILED:
        raise GraphError(reply.body.decode(), code=reply.head.decode())


async def answer_of(router: Router, server: int, op: Op, parameters: bytes = b"") -> Any:
    """What one server answers, within a second; unpacked.

    Raises ``ServerLost`` or ``TimeoutError``: it does not; ``GraphError``: the client may not ask.
    """
    identity = router.new_id()
    request = Request(identity, op, parameters=parameters)
    try:
        reply = await router.tell(request, server, timeout=limits.INFORMATION_SECONDS_MAX)
    finally:
        router.finish(identity)
    check_reply(reply)
    if reply.status is not Status.DONE:  # it does not know who asks yet
        raise ServerLost
    value, _ = unpack(reply.body, 0, RESULTS)
    return value


async def answer_of_any(
    router: Router, op: Op, parameters: bytes = b"", *, read: bool = False
) -> Any:
    """What the leader answers, or, in ``read`` mode, any server; unpacked.

    Raises ``GraphError``: the client may not ask; and what ``Router.read`` raises.
    """
    identity = router.new_id()
    try:
        reply, _ = await router.read(Request(identity, op, read=read, parameters=parameters))
    finally:
        router.finish(identity)
    check_reply(reply)
    value, _ = unpack(reply.body, 0, RESULTS)
    return value


# SHOW RAFT INFO, SHOW STORAGE INFO and SHOW VERSION.


async def gather_raft_info(router: Router) -> Table:
    """(is_leader, term_id) of this gateway's own server.

    Raises ``NotDone``: it does not answer; ``GraphError``: the client may not know.
    """
    try:
        row = await answer_of(router, router.home, Op.RAFT_INFO)
    except (ServerLost, TimeoutError):
        raise NotDone(
            f"Server {router.home}, to which this gateway belongs, does not answer. It may be "
            "restarting. Try again, or use the address of another server."
        ) from None
    return ["is_leader", "term_id"], [row]


async def gather_storage_info(router: Router) -> Table:
    """(server id, item, value) of all servers; one that is silent for a second has no rows.

    Raises ``GraphError``: the client may not know.
    """
    servers = router.servers()
    answers = await asyncio.gather(
        *(answer_of(router, server, Op.STORAGE_INFO) for server in servers), return_exceptions=True
    )
    rows = []
    for answer in answers:
        if isinstance(answer, list):
            rows += answer
        elif not isinstance(answer, (ServerLost, TimeoutError)):
            raise answer
    return ["server id", "item", "value"], rows


async def gather_version(router: Router) -> Table:
    """(version) of the program that this gateway runs."""
    return ["version"], [[installed_version()]]
