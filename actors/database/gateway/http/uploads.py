"""``POST /db/{name}/import``: imports files that a user has dropped on the web page.

The gateway does not parse the files. It passes the body to a child process
(``transfer/upload.py``), and streams that process's output lines back. The process logs on at this
port with the request's credentials, so it has the user's rights and no others. It ends with the
request, and nothing is kept between requests.
"""

from __future__ import annotations

import asyncio
import json
import os
import socket
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress

from rayft.actors.base import limits
from rayft.actors.base.addresses import join_host_port
from rayft.actors.database.gateway.http.exchange import HttpExchange, HttpRefusal
from rayft.bolt import status as codes

__all__ = ["Uploads"]

_PROGRAM = (sys.executable, "-P", "-m", "rayft.actors.tools.transfer.upload")
_PIECE_BYTES = 64 * 1024
_TURN_SECONDS_MAX = 10.0
_REMEDY = "Import larger files with the command: rayft import."


class Uploads:
    """Runs the uploads of one gateway, one at a time, since each may take much memory."""

    def __init__(self) -> None:
        self._turn = asyncio.Lock()

    async def answer(self, exchange: HttpExchange, database: str, token: Mapping[str, str]) -> None:
        """Run an authenticated client's upload, and stream its output. Raises ``HttpRefusal``."""
        scheme = "bolt+ssc" if exchange.encrypted else "bolt"
        address = f"{scheme}://{join_host_port(*exchange.ends['sockname'][:2])}"
        login = {"address": address, "database": database, "token": token}
        try:
            await asyncio.wait_for(self._turn.acquire(), _TURN_SECONDS_MAX)
        except TimeoutError:
            busy = "This server is importing other files. Try again later, or at another server."
            raise HttpRefusal(503, codes.DATABASE_UNAVAILABLE, busy) from None
        try:
            async with _process() as (reader, writer), asyncio.timeout(limits.UPLOAD_SECONDS_MAX):
                with suppress(ConnectionError):  # if the process has ended, its output explains why
                    writer.write(json.dumps(login).encode() + b"\n")
                    async for piece in exchange.pieces(limits.UPLOAD_BYTES_MAX, _REMEDY):
                        writer.write(piece)
                        await writer.drain()
                    writer.write_eof()
                exchange.start(200, {"Content-Type": "application/jsonl"})
                with suppress(ConnectionError):
                    while piece := await reader.read(_PIECE_BYTES):
                        await exchange.write(piece)
        finally:
            self._turn.release()


@asynccontextmanager
async def _process() -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """Start the upload process in a temporary folder, and yield the streams that connect to it.

    The process is killed and the folder deleted when the block ends.
    """
    ours, theirs = socket.socketpair()
    with ours, theirs, tempfile.TemporaryDirectory(prefix="rayft-upload-") as folder:
        variables = {**os.environ, "TMPDIR": folder, "OPENBLAS_NUM_THREADS": "1"}
        file = theirs.fileno()
        process = subprocess.Popen(_PROGRAM, stdin=file, stdout=file, cwd=folder, env=variables)  # noqa: S603
        try:
            theirs.close()
            reader, writer = await asyncio.open_unix_connection(sock=ours.dup())
            try:
                yield reader, writer
            finally:
                writer.transport.abort()
        finally:
            process.kill()
            await asyncio.to_thread(process.wait)
