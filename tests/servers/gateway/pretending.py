"""A server that pretends: it leads, and answers a gateway with what the query says.

rows N     N rows, each a string of 1,000 bytes, in pieces like a server's
wait       no answer
others     one row: 1
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from types import SimpleNamespace
from typing import Any

from rayft.actors.database.rpc.codec import decode_requests, encode_replies
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import (
    Administer,
    Cancel,
    Pull,
    RaftInfo,
    Release,
    Request,
    ShowJobs,
    ShowMyself,
    ShowReplicas,
    Statement,
    StorageInfo,
)
from rayft.bolt.messages import Success
from rayft.bolt.packer import Packer
from rayft.bolt.records import encode_message, encode_records

__all__ = ["UNANSWERED", "PretendingServer"]

# What it says of itself.
TOLD: dict[type, Any] = {
    RaftInfo: [True, 7],
    ShowJobs: [],
    ShowMyself: [],
    ShowReplicas: [],
    StorageInfo: [[1, "vertex_count", 40], [1, "edge_count", 50], [1, "health", "ails"]],
    Administer: [
        ["id", "role", "health", "lag"],
        [[1, "leader", "up", 0], [2, "follower", "up", 3], [3, "learner", "unknown", None]],
    ],
}
# An actor's method whose calls never end.
UNANSWERED = SimpleNamespace(remote=lambda: SimpleNamespace(future=Future))
ROWS_IN_PIECE = 250
ROW = "x" * 1_000


class PretendingServer:
    """Server 1, which leads; ``deliver`` takes what it replies."""

    def __init__(self, deliver: Callable[[bytes], None]) -> None:
        self._deliver = deliver
        self._left: dict[int, int] = {}  # rows of open results, by cursor
        self._piece = encode_records([[ROW] * ROWS_IN_PIECE], ROWS_IN_PIECE, DIALECTS[0])
        # As a handle of Ray's: handle.method.remote(...)
        self.watch = SimpleNamespace(remote=asyncio.Future)
        self.describe = UNANSWERED
        self.submit = SimpleNamespace(remote=self._submit)

    def _submit(self, _key: int, data: bytes, *_numbers: int) -> None:
        replies = [reply for request in decode_requests(data) for reply in self._answers(request)]
        if replies:
            asyncio.get_running_loop().call_soon(self._deliver, encode_replies(replies))

    def _answers(self, request: Request) -> list[Reply]:
        statement = getattr(request, "statement", None) or Statement()
        if isinstance(request, Cancel | Release) or statement.query == "wait":
            return []
        reply = Reply(
            request.id,
            Status.DONE,
        ).answering(request)
        if type(request) in TOLD:
            reply.body = Packer().pack(TOLD[type(request)])
            return [reply]
        dialect = DIALECTS[statement.dialect]
        reply.tail = encode_message(Success({"type": "r", "db": "neo4j"}), dialect)
        if statement.query:
            fields = {"fields": ["x"]} | ({"qid": statement.qid} if statement.qid >= 0 else {})
            reply.head = encode_message(Success(fields), dialect)
            if statement.query.startswith("rows "):
                self._left[request.id] = int(statement.query[5:])
                self._rows(request.id, statement.rows, reply)
            else:
                reply.rows, reply.body = 1, encode_records([[1]], 1, dialect)
        elif isinstance(request, Pull):
            self._rows(request.cursor, request.rows, reply)
        return [reply]

    def _rows(self, cursor: int, wanted: int, reply: Reply) -> None:
        left = self._left[cursor]
        reply.rows = min(left, ROWS_IN_PIECE, wanted if wanted >= 0 else left)
        if reply.rows == ROWS_IN_PIECE:
            reply.body = self._piece
        else:
            reply.body = encode_records([[ROW] * reply.rows], reply.rows, DIALECTS[0])
        self._left[cursor] = left - reply.rows
        if left > reply.rows:
            reply.status = Status.MORE if reply.rows == wanted else Status.PARTIAL
            reply.tail = b""
