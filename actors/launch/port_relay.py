"""Relays the connections at a host's RPC port to its Ray head, which listens elsewhere.

Ray's processes never give up their head's address. If another head answers there, they repeat the
refused calls without a pause, and keep the processors of both hosts busy. So each Ray cluster has a
port of its own, which its nodes use. Programs and starting hosts come through this relay.
"""

import asyncio
import socket
import threading
from contextlib import closing, suppress

CONNECTIONS_MAX = 400  # each takes two files, and a process may often open only 1,024
POLL_SECONDS = 0.5
CHUNK_BYTES = 2**16


class PortRelay:
    """Copies bytes between each client of a listening socket and the ``target`` (host, port)."""

    def __init__(self, listener: socket.socket, target: tuple[str, int]) -> None:
        self._listener = listener
        self._target = target
        self._connections = 0

    def start(self, stopped: threading.Event) -> None:
        """Serve in a thread. Once ``stopped`` is set, only existing connections go on."""
        serving = self._serve(stopped)
        threading.Thread(target=asyncio.run, args=(serving,), name="relay", daemon=True).start()

    async def _serve(self, stopped: threading.Event) -> None:
        server = await asyncio.start_server(self._relay, sock=self._listener)
        while server.is_serving() or self._connections:
            await asyncio.sleep(POLL_SECONDS)
            if stopped.is_set():
                server.close()

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._connections += 1
        with closing(writer), suppress(OSError):
            if self._connections <= CONNECTIONS_MAX:
                writer.get_extra_info("socket").setsockopt(
                    socket.IPPROTO_TCP, socket.TCP_NODELAY, 1
                )
                head_reader, head_writer = await asyncio.open_connection(*self._target)
                await asyncio.gather(_copy(reader, head_writer), _copy(head_reader, writer))
        self._connections -= 1


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copy until either end closes. The head closes connections that miss its pings."""
    with closing(writer), suppress(OSError):
        while chunk := await reader.read(CHUNK_BYTES):
            writer.write(chunk)
            await writer.drain()
