"""What must hold when things go wrong, on real processes: divergence, disks, recovery."""

import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from neo4j.exceptions import TransientError
from running import (
    Cluster,
    Commands,
    Place,
    connect,
    eventually,
    free_ports,
    values,
    write_configuration,
)

from rayft.actors.base.limits import DISK_FREE_BYTES_MIN
from rayft.actors.database.storage.disk import FileDisk

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]

PROGRAM = Path(__file__).parent / "safety_program.py"


# --- Divergence -----------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_server_whose_memory_went_bad_takes_the_others_state() -> None:
    with Place() as place:
        commands = Commands(place)
        commands.start_all()
        arguments = [f"127.0.0.1:{commands.rpc_port}", str(place.data)]
        program = place.run_program([sys.executable, str(PROGRAM), *arguments])
        status = program.wait(seconds=400)
        assert status == 0, "\n".join(
            [program.output, *map(_last_words, place.data.glob("server_*"))]
        )
        assert program.lines[-1] == "ok"
        commands.stop_all()


def _last_words(directory: Path) -> str:
    lines = (directory / "log" / "server.log").read_text().splitlines()
    return "\n".join([f"{directory.name}:", *(line[:300] for line in lines[-15:])])


# --- Recovery -------------------------------------------------------------------------------------


def test_two_of_three_died_and_the_last_one_goes_on(place: Place) -> None:
    cluster = Cluster(place)
    cluster.start()
    with cluster.driver() as driver:
        driver.execute_query("UNWIND range(1, 100) AS x CREATE (:N {x: x})")
    eventually(
        lambda: cluster.read(2, "MATCH (n:N) RETURN count(n)") == [[100]], "server 2 has it all"
    )
    cluster.stop()
    place.wait_until_empty()
    survivor = place.data / "server_2"
    for server in (1, 3):
        shutil.rmtree(place.data / f"server_{server}")

    refused = _recover(place, survivor, "no")
    assert refused.returncode == 1 and "Nothing was changed" in refused.stderr
    assert "that never reached this server are lost" in refused.stdout
    cluster_id = next(
        line.split()[1] for line in refused.stdout.splitlines() if line.startswith("cluster")
    )
    done = _recover(place, survivor, cluster_id)
    assert done.returncode == 0, done.stderr
    assert "Server 2 is the only member" in done.stdout
    assert list(survivor.glob("before-recovery-*/raft/*.wal"))

    port, rpc_port = free_ports(1), free_ports(4)
    flags = write_configuration(place, rpc_port)
    file = place.path / "coordination.json"
    members = json.loads(file.read_text())
    file.write_text(json.dumps([members[1]]))
    command = place.run(*flags, "--server_id=2", "--join", f"--port={port}")
    command.wait_for(r"^server 2 leads")
    with connect(f"bolt://127.0.0.1:{port}") as driver, driver.session() as session:
        assert values(session, "MATCH (n:N) RETURN count(n), sum(n.x)") == [[100, 5050]]
        session.run("CREATE (:After)").consume()
        servers = [r["id"] for r in session.run("SHOW SERVERS")]
    assert servers == [2]
    assert command.stop() == 0, command.output


def _recover(place: Place, directory: Path, answer: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [
            sys.executable,
            "-m",
            "rayft",
            "recover",
            str(directory),
            "--yes-lose-data",
            answer,
        ],
        cwd=place.path,
        env=place.environment(),
        capture_output=True,
        text=True,
        check=False,
        timeout=120,
    )


# --- A disk that fills up -------------------------------------------------------------------------


@contextmanager
def small_disk(path: Path, size: int) -> Iterator[Path]:
    """A file system of its own, so small that it can be filled. Root only."""
    path.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", str(path)]
    if os.geteuid() != 0 or subprocess.run(mount, capture_output=True, check=False).returncode:
        pytest.skip("mounting a file system of a few megabytes takes root")
    try:
        yield path
    finally:
        subprocess.run(["umount", "-l", str(path)], check=True)


@pytest.mark.slow
def test_a_disk_that_fills_up_refuses_writes_and_recovers(place: Place) -> None:
    with small_disk(place.path / "data", DISK_FREE_BYTES_MIN + 128 * 2**20) as disk:
        cluster = Cluster(place)
        cluster.start()
        with cluster.driver(max_transaction_retry_time=0.0) as driver, driver.session() as session:
            session.run("CREATE (:N)").consume()
            ballast = disk / "ballast"
            with ballast.open("wb") as file:
                while FileDisk(disk).free_bytes() > DISK_FREE_BYTES_MIN - 4 * 2**20:
                    file.write(bytes(2**20))
                    file.flush()
            refused = eventually(lambda: _refusal(session), "writes are refused")
            assert "is nearly full" in refused and "Nothing was done" in refused
            count = values(session, "MATCH (n) RETURN count(n)")
            time.sleep(1.0)
            assert values(session, "MATCH (n) RETURN count(n)") == count
            ballast.unlink()
            eventually(lambda: not _refusal(session), "writes are taken again")
        cluster.wait_until_whole()
        cluster.stop()
        place.wait_until_empty()


def _refusal(session: Any) -> str:
    try:
        session.run("CREATE (:N)").consume()
    except TransientError as error:
        return str(error.message)
    return ""
