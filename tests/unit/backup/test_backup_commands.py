"""``backup``, ``restore`` and ``export`` as users call them, on a real server in this process."""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.cli.backup_commands import backup, restore

pytestmark = pytest.mark.extended(needs="whole servers")

Capture = pytest.CaptureFixture[str]


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with BoltCluster(1) as cluster:
        with cluster.driver(scheme="neo4j") as driver:
            driver.execute_query("UNWIND range(1, 2000) AS x CREATE (:A {x: x, id: randomUUID()})")
            driver.execute_query("MATCH (a:A) WHERE a.x > 1000 SET a:B")  # exports get two files
        yield cluster.address()


def test_a_folder_with_several_clusters(address: str, tmp_path: Path, capsys: Capture) -> None:
    folder = str(tmp_path)
    assert restore([folder, "-a", address]) == 1
    assert "contains no backup" in capsys.readouterr().err
    assert backup([folder, "--keep=1", "-a", address]) == 0
    lost = re.findall(r"of cluster (\w+)", capsys.readouterr().out)[0]
    with BoltCluster(1) as empty:
        empty.leader()
        there = ["-a", empty.address()]
        for _ in range(2):
            assert backup([folder, "--keep=1", *there]) == 0
        assert f"another cluster, {lost}" in capsys.readouterr().err
        assert len(list(tmp_path.glob("*.backup"))) == 2
        assert backup([folder, "--verify"]) == 0
        assert re.findall(r"is valid: (\d+) nodes", capsys.readouterr().out) == ["2000", "0"]
        for flags in ([], ["--until=2026-12-24 06:00"], ["--cluster=none"]):
            assert restore([folder, *flags, *there]) == 1
            assert re.search(rf"{lost}: .* with 2000 nodes", capsys.readouterr().err)
        assert restore([folder, "--cluster", lost[:12], *there]) == 0
        with rayft.connect(empty.address()) as db:
            assert db.query("MATCH (a:A) RETURN count(a)").single()[0] == 2000
        (tmp_path / "rayft-99990101T000000Z.backup").write_text("the newest one is damaged")
        assert restore([folder, "--cluster", lost, *there]) == 1
        assert "99990101T000000Z.backup is not a valid backup" in capsys.readouterr().err


def test_a_folder_stores_blocks_once(address: str, tmp_path: Path, capsys: Capture) -> None:
    def files() -> list[str]:
        return sorted(path.suffix for path in tmp_path.rglob("*.*"))

    for _ in range(2):
        assert backup([str(tmp_path), "-a", address]) == 0
    assert capsys.readouterr().out.endswith(", 0.0 MiB of new blocks\n")
    assert files() == [".backup", ".backup", ".index", ".pack"]
    assert backup([str(tmp_path), "--from", str(tmp_path)]) == 2
    assert backup([str(tmp_path), "--self_contained", "--keep=1", "-a", address]) == 0
    assert files() == [".backup"]
    assert backup([str(tmp_path), "--verify"]) == 0


# No file may grow beyond 2,000 bytes. Each line of standard input is a command.
FULL_DISK = """
import json, resource, sys
from rayft.cli.backup_commands import backup
from rayft.cli.transfer.export_command import export
resource.setrlimit(resource.RLIMIT_FSIZE, (2000, 2000))
for line in sys.stdin:
    command, *arguments = json.loads(line)
    status = {"backup": backup, "export": export}[command](arguments)
    print("status", status, file=sys.stderr)
"""


@pytest.mark.slow
def test_a_full_disk_prints_no_traceback(address: str, tmp_path: Path) -> None:
    query = ["--query", "MATCH (a) RETURN a"]
    commands = [
        ["backup", "one.backup"],
        ["backup", "memory://folder/one.backup"],
        *(["export", f"graph.{form}"] for form in ("jsonl", "cypher", "graphml")),
        *(["export", "graph", "--format", form] for form in ("csv", "parquet")),
        *(["export", f"rows.{form}", *query] for form in ("csv", "jsonl", "parquet")),
        ["export", "-", "--format", "jsonl"],
    ]
    with (tmp_path / "output").open("w") as output:
        said = subprocess.run(
            [sys.executable, "-B", "-c", FULL_DISK],
            input="".join(f"{json.dumps([*one, '-a', address])}\n" for one in commands),
            cwd=tmp_path,
            stdout=output,
            stderr=subprocess.PIPE,
            text=True,
            check=True,
        ).stderr
    assert re.fullmatch(rf"(Error: .*File too large.*\nstatus 1\n){{{len(commands)}}}", said), said
    assert [path.name for path in tmp_path.iterdir()] == ["output"]
