"""Spoiled conversations: a little of ``python -m tests.queries.fuzz.bolt``, and the same over
sockets.
"""

import asyncio
import socket
import ssl
import time
from pathlib import Path
from random import Random

import pytest

from tests.queries.fuzz.bolt import fuzz
from tests.queries.fuzz.conversations import conversation
from tests.servers.gateway.conftest import Pair
from tests.servers.gateway.running import GatewayProcess
from tests.servers.gateway.wire import PULL, log_in, read_message, run

pytestmark = pytest.mark.extended(needs="subprocesses")

SECONDS = 8.0


def test_no_conversation_does_harm() -> None:
    kinds, summary = asyncio.run(fuzz(seed=0, count=40_000, seconds=SECONDS))
    assert not kinds, f"{summary}\n" + "\n".join(map(str, kinds.values()))


def test_a_gateway_survives_them(tmp_path: Path, pair: Pair) -> None:
    """With and without TLS; meanwhile it answers another client, and holds no more memory."""
    files = {"certificate_file": str(pair.certificate), "key_file": str(pair.key)}
    context = ssl.create_default_context(cafile=str(pair.authority))
    with GatewayProcess(tmp_path, **files) as gateway, log_in(gateway.address) as other:
        before, end, seed = gateway.memory_bytes(), time.monotonic() + SECONDS / 2, 0
        while time.monotonic() < end:
            seed += 1
            random = Random(seed)
            with socket.create_connection(gateway.address, timeout=60) as plain:
                plain.settimeout(0.2)  # it does not read, so the gateway may not, either
                client = plain
                try:
                    if random.random() < 0.2:
                        client = context.wrap_socket(plain, server_hostname="127.0.0.1")
                    if random.random() < 0.1:
                        plain.sendall(random.randbytes(100))  # in the middle of TLS, too
                    for piece in conversation(random):
                        client.sendall(piece)
                except OSError:
                    pass  # the gateway has had enough
                finally:
                    client.close()
            other.sendall(run("RETURN 1") + PULL)
            assert [read_message(other)[0] for _ in range(3)] == [0x70, 0x71, 0x70]
        assert gateway.memory_bytes() - before < 100 * 2**20
        assert '"level": "error"' not in gateway.log(), gateway.log()
