"""Collects the requests for one server, so that they travel in one message.

All requests from one iteration of the event loop are sent at its end, so messages grow with the
load. Requests are not held back to fill a batch, because the server would then be idle while the
gateway and its clients work.
"""

import asyncio
from collections.abc import Callable, Iterator

from rayft.actors.base import limits
from rayft.actors.database.rpc.codec import MESSAGE_BYTES_MAX, encode_requests
from rayft.actors.database.rpc.requests import Request

# The maximum time that a request stays in the outbox if no client waits for it.
LINGER_SECONDS = 0.004


class RequestBatcher:
    """The outbox for one incarnation of a server.

    ``send`` takes a message, and may raise. ``lost`` is called with each request that was not sent.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        send: Callable[[bytes], None],
        lost: Callable[[Request], None],
    ) -> None:
        self._loop = loop
        self._send = send
        self._lost = lost
        self._requests: list[Request] = []
        self._bytes = 0
        # The queued requests are sent at the end of this iteration of the event loop.
        self._flushing = False
        self._lingering = False  # whether a timer is set to send the non-urgent requests

    def put(self, request: Request, *, urgent: bool = True) -> None:
        """Queue a request for the server. If not ``urgent``, it waits for the next message."""
        self._requests.append(request)
        self._bytes += request.size
        if self._flushing:
            return
        if urgent:
            self._flushing = True
            self._loop.call_soon(self._flush)
        elif not self._lingering:
            self._lingering = True
            self._loop.call_later(LINGER_SECONDS, self._end_lingering)

    def close(self) -> None:
        """Drop the queued requests, because the server is lost."""
        self._requests = []

    def _end_lingering(self) -> None:
        self._lingering = False
        self._flush()

    def _flush(self) -> None:
        batch = self._requests
        self._requests = []
        fits = 0 < len(batch) <= limits.BATCH_REQUESTS_MAX and self._bytes <= MESSAGE_BYTES_MAX
        self._flushing = False
        self._bytes = 0
        for message in (batch,) if fits else _messages(batch):
            try:
                self._send(encode_requests(message))
            except Exception:
                for request in message:
                    self._lost(request)


def _messages(batch: list[Request]) -> Iterator[list[Request]]:
    """Split requests into lists that each fit into a message. An oversized one is sent alone."""
    message: list[Request] = []
    size = 0
    for request in batch:
        request_bytes = request.size
        full = len(message) == limits.BATCH_REQUESTS_MAX or size + request_bytes > MESSAGE_BYTES_MAX
        if message and full:
            yield message
            message = []
            size = 0
        message.append(request)
        size += request_bytes
    if message:
        yield message
