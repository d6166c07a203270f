"""Requests on their way from a gateway to one server: they gather, and travel together.

A message costs about half a millisecond of either side's time however small it is, and clients that
were answered together come back together: of a crowd the first wait a little for the others.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator

from rayft.actors import limits
from rayft.actors.rpc.requests import MESSAGE_BYTES_MAX, Request, encode_requests

__all__ = ["RequestBatcher"]

# Of a crowd of at least so many, the first wait for this part of it, or for so long.
CROWD_MIN = 6
CROWD_PART = 0.8
CROWD_DECAY = 0.75
GATHER_SECONDS = 0.004


class RequestBatcher:
    """See the module. Belongs to one event loop's thread.

    Args:
        send: takes a message; may raise.
        lost: told the id of each request that could not be sent.
    """

    def __init__(self, send: Callable[[bytes], None], lost: Callable[[int], None]) -> None:
        self._send = send
        self._lost = lost
        self._requests: list[Request] = []
        self._flushing = False  # they leave at the end of this turn of the loop
        self._gathering: asyncio.TimerHandle | None = None  # they leave when this timer says so
        self._crowd = 0.0  # how many answers lately came together

    def answered(self, count: int) -> None:
        """So many replies came in one message."""
        self._crowd = max(float(count), self._crowd * CROWD_DECAY)

    def put(self, request: Request) -> None:
        self._requests.append(request)
        loop = asyncio.get_running_loop()
        if self._crowd < CROWD_MIN or len(self._requests) >= CROWD_PART * self._crowd:
            if not self._flushing:
                self._flushing = True
                if self._gathering is not None:
                    self._gathering.cancel()
                    self._gathering = None
                loop.call_soon(self._flush)
        elif not self._flushing and self._gathering is None:
            self._gathering = loop.call_later(GATHER_SECONDS, self._flush)

    def _flush(self) -> None:
        self._flushing = False
        self._gathering = None
        batch, self._requests = self._requests, []
        for piece in _messages(batch):
            try:
                self._send(encode_requests(piece))
            except Exception:
                for request in piece:
                    self._lost(request.id)


def _messages(batch: list[Request]) -> Iterator[list[Request]]:
    """The batch in pieces that are not too large for one message; a larger request goes alone."""
    piece: list[Request] = []
    size = 0
    for request in batch:
        request_bytes = len(request.query) + len(request.parameters)
        full = len(piece) == limits.BATCH_REQUESTS_MAX or size + request_bytes > MESSAGE_BYTES_MAX
        if piece and full:
            yield piece
            piece, size = [], 0
        piece.append(request)
        size += request_bytes
    if piece:
        yield piece
