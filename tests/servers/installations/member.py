"""One whole server in a process of its own, which ``cluster.py`` drives through its pipes.

It runs under any installation, and under release 0.9.0. Only built-in types are exchanged.
"""

import pickle
import platform
import sys
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[3]
sys.path += [str(ROOT / "tests/unit/actors"), str(ROOT)]

import numpy as np  # noqa: E402
import pytz  # noqa: E402
from little_cluster import GATEWAY, LittleCluster, Server  # noqa: E402

from rayft.actors.base import formats  # noqa: E402
from rayft.actors.base.addresses import ServerLocation  # noqa: E402
from rayft.actors.database.databases import changes  # noqa: E402
from rayft.actors.database.rpc import requests  # noqa: E402
from rayft.actors.database.server.administration_server import PeerMet  # noqa: E402
from rayft.actors.database.storage.disk import FileDisk  # noqa: E402
from rayft.actors.raft.messages import PeerDown  # noqa: E402
from rayft.graph.storage.digest import digest  # noqa: E402
from rayft.graph.storage.index.sort_keys import END  # noqa: E402
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot  # noqa: E402
from tests.support.make_request import Autocommit, make_request  # noqa: E402
from tests.unit.graph.engine_support import Graph  # noqa: E402


class Member(LittleCluster):
    """The surroundings of one server of three. Its public methods are the commands."""

    def __init__(self) -> None:
        super().__init__(0, log_size_snapshot_threshold=40, digest_entries=10, digest_seconds=0.1)
        self.size = 3
        self._peers: dict[int, int] = {}

    def versions(self) -> tuple[int, str]:
        text = (
            f"Python {platform.python_version()}, NumPy {np.__version__}, pytz {pytz.__version__}"
        )
        return formats.NEWEST, text

    def knows(self, zone: str) -> bool:
        return zone in pytz.all_timezones_set

    def open(self, server_id: int, folder: str, life: int, now: float) -> None:
        self.now = now
        server = self._server = self.servers[server_id] = Server(self, server_id)
        server.disk = FileDisk(Path(folder), durable=False)
        server.lives = life - 1
        server.connected = lambda: tuple(self._peers.items())
        server.start()

    def meet(self, peer: int, life: int, format: int) -> None:
        self._peers[peer] = life
        place = ServerLocation(f"10.0.0.{peer}:7000", f"{peer:016x}")
        self._server.inbox.post(PeerMet(peer, life, place, (), format))

    def lose(self, peer: int) -> None:
        del self._peers[peer]
        self._server.inbox.post(PeerDown(peer))

    def step(self, now: float, messages: list[bytes]) -> tuple[Any, ...]:
        """Return the messages and the replies that follow, and whether this server leads."""
        server = self._server
        if now > self.now:
            self.now = now
            self.tick()
        for data in messages:
            server.inbox.deliver(data)
        while server.alive and server.run():
            pass
        if server.ended is not None:
            raise server.ended
        sent = [(receiver, bytes(data)) for _, receiver, data in self.wire]
        replies = [(reply.status.name, reply.body) for reply in server.replies.values()]
        self.wire.clear()
        server.replies.clear()
        return sent, replies, server.leads

    def request(self, identity: int, kind: str, query: str, parameters: dict[str, Any]) -> None:
        fields: dict[str, Any] = {"id": identity, "term": self._server.core.term}
        if kind == "options":
            change = changes.encode_change(changes.AlterDatabase("neo4j", **parameters))
            request = make_request(requests.ChangeDatabases, change=change, **fields)
        elif kind == "administer":
            request = make_request(requests.Administer, query, **fields)
        else:
            request = make_request(Autocommit, query, parameters=parameters, **fields)
        self._server.assembly.dispatcher.submit(GATEWAY, [request])

    def state(self, searches: list[str]) -> dict[str, Any]:
        """Compare each index with one that a scan has just built, and describe the graph."""
        machine = self._server.machine
        root = self._server.view()
        scanned = read_snapshot(write_snapshot(root))
        for name in root.ranges:
            assert _entries(root, name) == _entries(scanned, name), f"{name} differs from a scan"
        answers = [_rows(root, query) for query in searches]
        for query, answer in zip(searches, answers, strict=True):
            assert answer == _rows(scanned, query), f"{query} differs from a scan"
        return {
            "digest": digest(root),
            "answers": answers,
            "unmigrated": sorted(machine.replica.upgrade.unmigrated),
            "format": machine.replica.format,
            "health": machine.health,
            "rebuilt": [name for name, one in root.ranges.items() if one.lineage.is_rebuilt],
        }


def _entries(root: Any, name: str) -> list[bytes]:
    return [entry.rstrip(b"\0") for entry, _ in root.exact_entries(name).items(b"", END)]


def _rows(root: Any, query: str) -> list[Any]:
    graph = Graph()
    graph.root = root.fork()
    return graph.column(query)


def main() -> None:
    answers = sys.stdout.buffer
    sys.stdout = sys.stderr
    member = Member()
    while sys.stdin.buffer.peek(1):
        name, arguments = pickle.load(sys.stdin.buffer)
        pickle.dump(getattr(member, name)(*arguments), answers)
        answers.flush()


if __name__ == "__main__":
    main()
