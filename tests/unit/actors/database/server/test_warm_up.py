"""What a server with large files reads before it joins."""

from itertools import count
from pathlib import Path

import pytest
from little_cluster import LittleCluster

from rayft.actors.database.rpc import requests
from rayft.actors.database.server import warm_up
from rayft.actors.database.storage import block_files
from rayft.actors.database.storage.disk import FileDisk
from rayft.graph.storage.digest import digest

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.mark.sampled(2)
@pytest.mark.parametrize("case", ["large", "small", "beyond memory", "slow disk", "damaged"])
def test_only_large_sound_files_that_fit_in_memory_are_read_ahead(
    case: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = LittleCluster(1, {1: FileDisk(tmp_path)}, log_size_snapshot_threshold=1_000)
    cluster.write("CREATE INDEX FOR (n:N) ON (n.text)")
    cluster.write("UNWIND range(1, 5000) AS i CREATE (n:N {text: 'text' + i})-[:R]->(n)")
    cluster.ask(requests.FreeMemory)
    server = cluster.leader()
    expected = digest(server.view())
    server.die()
    for path in tmp_path.rglob("*.blocks") if case == "damaged" else ():
        path.write_bytes(path.read_bytes().replace(b"text77", b"texT77"))
    server.start()
    blocks, database = server.assembly.snapshots.blocks, server.machine.replica.databases.default
    if case != "small":
        monkeypatch.setattr(warm_up, "BYTES_MIN", 1)
    memory = blocks.base.size * (1 if case == "beyond memory" else 2)
    warm_up.warm_up(blocks.base, database, memory, 2, count(0, case == "slow disk").__next__)
    assert all(chunk.is_read for chunk in database.head.table.chunks.values()) == (case == "large")
    assert not blocks.damage.missing
    if case == "large":
        monkeypatch.delattr(block_files, "_read_verified")
        assert digest(database.head) == expected
