"""Damage, erasure and a full disk, with real processes and files."""

from pathlib import Path

import pytest
from running import SERVERS, Cluster, Place, eventually, values
from test_safety import _refusal, small_disk

from rayft.actors.base.limits import DISK_FREE_BYTES_MIN
from rayft.actors.database.storage.disk import FileDisk

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

MIB = 2**20


def test_three_damaged_servers_heal_and_then_erase(place: Place) -> None:
    def holders(text: bytes) -> list[str]:
        files = (path for path in place.data.rglob("*") if path.suffix in (".blocks", ".wal"))
        return [str(path) for path in files if text in path.read_bytes()]

    cluster = Cluster(place)
    cluster.start()
    fill = "USE db{0} UNWIND range($a, $b) AS i CREATE ({{text: 'needle {0} ' + i + '.'}})"
    with cluster.driver() as driver, driver.session() as session:
        for server in SERVERS:
            values(session, f"CREATE DATABASE db{server}")
            values(session, fill.format(server), a=1, b=2_000)
        values(session, "FREE MEMORY")
        for server in SERVERS:
            values(session, fill.format(server), a=2_001, b=2_001)
    cluster.stop()
    for server in SERVERS:
        for file in place.data.glob(f"server_{server}/snapshots/*.blocks"):
            good, bad = b"needle %d 7." % server, b"oeedle %d 7." % server
            file.write_bytes(file.read_bytes().replace(good, bad))
    assert len(holders(b"oeedle")) >= len(SERVERS)
    cluster.start()
    processes = list(map(cluster.pid, SERVERS))
    for server in SERVERS:
        count = f"USE db{server} MATCH (n) WHERE n.text STARTS WITH 'needle' RETURN count(n)"
        assert cluster.read(server, count) == [[2_001]]
    with cluster.driver() as driver, driver.session() as session:
        driver.execute_query("USE db1 MATCH (n {text: 'needle 1 8.'}) DELETE n")
        eventually(lambda: not values(session, "ERASE DELETED DATA"), "nothing holds the value")
    assert list(map(cluster.pid, SERVERS)) == processes
    cluster.stop()
    assert not holders(b"oeedle") and not holders(b"needle 1 8.") and holders(b"needle 1 9.")


def test_a_drop_frees_a_full_disk(place: Place) -> None:
    fill = "USE large UNWIND range(1, 1000) AS i CREATE ({text: $text + randomUUID()})"
    with small_disk(place.path / "data", DISK_FREE_BYTES_MIN + 400 * MIB) as disk:
        cluster = Cluster(place)
        cluster.start()
        with cluster.driver() as driver, driver.session() as session:
            values(session, "CREATE DATABASE large")
            for _ in range(10):
                values(session, fill, text="x" * 4_000)
                values(session, "CREATE ({text: randomUUID()})")
            values(session, "FREE MEMORY")
            with (disk / "ballast").open("wb", buffering=0) as file:
                while FileDisk(disk).free_bytes() > DISK_FREE_BYTES_MIN - 20 * MIB:
                    file.write(bytes(MIB))
            eventually(lambda: _refusal(session), "writes are refused")
            before = FileDisk(disk).free_bytes()
            values(session, "DROP DATABASE large")
            eventually(lambda: FileDisk(disk).free_bytes() > before + 110 * MIB, "space is free")
            eventually(lambda: not _refusal(session), "writes are taken again")
        cluster.stop()
        place.wait_until_empty()


def _flip(path: Path, needle: bytes) -> None:
    data = bytearray(path.read_bytes())
    data[data.index(needle)] ^= 1
    path.write_bytes(data)


def test_a_damaged_log_is_repaired_and_a_damaged_identity_stops_one_server(place: Place) -> None:
    cluster = Cluster(place)
    cluster.start()
    with cluster.driver() as driver, driver.session() as session:
        for number in range(20):
            values(session, "CREATE ({text: $text})", text=f"needle {number}.")
        bookmarks = session.last_bookmarks()
    count = "MATCH (n) RETURN count(n)"
    assert cluster.read(1, count, bookmarks) == [[20]]
    place.kill_everything()
    log = place.data / "server_1" / "raft"
    (segment,) = (path for path in log.glob("*.wal") if b"needle 19." in path.read_bytes())
    _flip(segment, b"needle 19.")
    cluster.start()
    assert "warning: server 1: the log segment" in cluster.command.output
    cluster.wait_until_whole()
    with cluster.driver(2) as driver, driver.session() as session:
        eventually(lambda: values(session, "SET SERVER 1 TO LEADER"), "a leader that is repaired")
        assert values(session, count) == [[20]]
    cluster.stop()

    _flip(place.data / "server_1" / "identity.json", b"{")
    cluster.command = place.run(f"--port={cluster.first_port}")
    cluster.command.wait_for(r"^ready: ")
    assert "warning: server 1 refused to start" in cluster.command.output
    with cluster.driver(1) as driver, driver.session() as session:
        assert values(session, "CREATE () WITH 1 AS one MATCH (n) RETURN count(n)") == [[21]]
    cluster.stop()
