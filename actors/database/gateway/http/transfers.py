"""Handles the web UI's file imports (``POST /db/{name}/import``) and exports (``POST /export``).

The gateway neither parses nor writes the files. It passes a request's body to a child process
(``transfer/web/upload.py`` or ``download.py``), and streams that process's output back. The
importer logs on at this port with the request's credentials, so it has the user's rights and no
others. The exporter gets the rows from the page, and reads no database. Each process ends with its
request, and nothing is kept between requests.
"""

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
from rayft.actors.database.gateway.http.exchange import HttpExchange, HttpRefusal, invalid_request
from rayft.bolt import status as codes

_PIECE_BYTES = 64 * 1024
_LOCK_WAIT_SECONDS_MAX = 10.0


async def upload(
    exchange: HttpExchange, lock: asyncio.Lock, database: str, token: Mapping[str, str]
) -> None:
    """Run an authenticated client's upload, and stream its output. Raises ``HttpRefusal``."""
    scheme = "bolt+ssc" if exchange.encrypted else "bolt"
    address = f"{scheme}://{join_host_port(*exchange.ends['sockname'][:2])}"
    login = {"address": address, "database": database, "token": token}
    remedy = "Import larger files with the command: rayft import."
    async with _holding(lock, "importing"), _process("upload") as (reader, writer):
        writer.write(json.dumps(login).encode() + b"\n")
        await _feed(writer, exchange.pieces(limits.UPLOAD_BYTES_MAX, remedy))
        exchange.start(200, {"Content-Type": "application/jsonl"})
        await _relay(reader, exchange)


async def download(exchange: HttpExchange, lock: asyncio.Lock) -> None:
    """Answer an authenticated client's rows with their file. Raises ``HttpRefusal``."""
    remedy = "Save larger results with the command: rayft export --query."
    async with _holding(lock, "exporting"), _process("download") as (reader, writer):
        await _feed(writer, exchange.pieces(limits.DOWNLOAD_BYTES_MAX, remedy))
        # The first line is JSON, with an error or with the file's size. The file follows it.
        line = b""
        with suppress(ConnectionError):
            line = await reader.readline()
        if not line:
            ended = f"The exporter has ended early. {remedy}"
            raise HttpRefusal(503, codes.DATABASE_UNAVAILABLE, ended)
        outcome = json.loads(line)
        if "error" in outcome:
            raise invalid_request(400, outcome["error"])
        # With the length, a browser notices a file that was cut short.
        size = str(outcome["bytes"])
        exchange.start(200, {"Content-Type": "application/octet-stream", "Content-Length": size})
        await _relay(reader, exchange)


@asynccontextmanager
async def _holding(lock: asyncio.Lock, activity: str) -> AsyncIterator[None]:
    """Hold ``lock`` for a limited time. Raises ``HttpRefusal`` if it is not free soon."""
    try:
        await asyncio.wait_for(lock.acquire(), _LOCK_WAIT_SECONDS_MAX)
    except TimeoutError:
        busy = f"This server is {activity} other files. Try again later, or at another server."
        raise HttpRefusal(503, codes.DATABASE_UNAVAILABLE, busy) from None
    try:
        async with asyncio.timeout(limits.UPLOAD_SECONDS_MAX):
            yield
    finally:
        lock.release()


async def _feed(writer: asyncio.StreamWriter, pieces: AsyncIterator[bytes]) -> None:
    with suppress(ConnectionError):  # if the process has ended, its output explains why
        async for piece in pieces:
            writer.write(piece)
            await writer.drain()
        writer.write_eof()


async def _relay(reader: asyncio.StreamReader, exchange: HttpExchange) -> None:
    with suppress(ConnectionError):
        while piece := await reader.read(_PIECE_BYTES):
            await exchange.write(piece)


@asynccontextmanager
async def _process(name: str) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """Start a module of ``transfer.web`` in a temporary folder, and yield the streams to it.

    The process is killed and the folder deleted when the block ends.
    """
    # One socket serves as both the standard input and the standard output of the process.
    ours, theirs = socket.socketpair()
    with ours, theirs, tempfile.TemporaryDirectory(prefix=f"rayft-{name}-") as folder:
        variables = {**os.environ, "TMPDIR": folder, "OPENBLAS_NUM_THREADS": "1"}
        file = theirs.fileno()
        program = (sys.executable, "-P", "-m", f"rayft.transfer.web.{name}")
        process = subprocess.Popen(program, stdin=file, stdout=file, cwd=folder, env=variables)  # noqa: S603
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
