"""Each subcommand does its job once."""

import json
import signal
import sys

import pytest
from running import ROOT, Cluster, Command, Place, eventually, free_ports, new_place

from rayft.cli.main import SUBCOMMANDS

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(900)]

# That script also runs tests/system/hosts/test_ray_up.py, which has these.
ON_HOSTS = {"config", "check", "keep", "start-workers", "stop-workers"}
WITH_EXTRAS = {"mcp"}  # its package needs newer dependencies than our lowest; see test_mcp.py
OF_DIRECTORIES = {"serve"}  # see test_background_server.py


class Terminal:
    def __init__(self, place: Place, address: str) -> None:
        self.place, self.address, self.used = place, address, set()

    def start(self, line: str, *more: str) -> Command:
        self.used.add(line.split()[0])
        program = ["env", f"RAYFT_ADDRESS={self.address}", sys.executable, "-m", "rayft"]
        return self.place.run_program([*program, *line.split(), *more])

    def __call__(self, line: str, *more: str, status: int = 0) -> str:
        command = self.start(line, *more)
        assert command.wait(300) == status and "Traceback" not in command.output, command.output
        return command.output


def test_every_subcommand() -> None:
    with new_place() as place:
        cluster = Cluster(place)
        cluster.start()
        run = Terminal(place, cluster.address(1))
        work_with_data(run)
        keep_a_standby(run)
        change_members(run)
        cluster.stop()
        identity = json.loads((place.data / "server_1" / "identity.json").read_text())
        run(f"recover data/server_1 --yes-lose-data {identity['cluster_id']}")
        assert run.used == SUBCOMMANDS.keys() - ON_HOSTS - WITH_EXTRAS - OF_DIRECTORIES


def work_with_data(run: Terminal) -> None:
    (run.place.path / "people.csv").write_text("id,name,born\n1,Ada,1815-12-10\n")
    assert "1 node" in run("import people.csv")
    assert "Ada" in run("export - --format jsonl")
    run("export people.parquet --query", "MATCH (p) RETURN p.name, p.born")
    run("backup backups/")
    assert "done" in run("jobs")
    run("restore backups/ --database neo4j --as copy")
    assert "1815-12-10" in run("shell --format table -d copy -c", "MATCH (p) RETURN p.born")
    assert "leader" in run("servers")
    run("ping")
    eventually(lambda: run.start("status").wait() == 0, "the cluster is healthy")


def keep_a_standby(run: Terminal) -> None:
    port = free_ports(2)
    (run.place.path / "coordination.json").write_text(json.dumps([[1, "127.0.0.1", port + 1]]))
    (run.place.path / "raft.json").write_text((ROOT / "raft.json").read_text())
    files = "--coordination_config_file=coordination.json --raft_config_file=raft.json"
    run(f"start {files} --durability_directory=standby --port={port}")
    following = run.start(f"follow {run.address} --address 127.0.0.1:{port}")
    question = f"shell -a 127.0.0.1:{port} -c", "MATCH (p) RETURN p.name"
    eventually(lambda: "Ada" in run(*question), "the standby has the data")
    following.stop(signal.SIGTERM)  # a script's background jobs ignore SIGINT
    run("stop --durability_directory=standby")


def change_members(run: Terminal) -> None:
    run("transfer-leadership")
    run("restart 3")
    run("demote-server 3")
    run("promote-server 3")
    run("add-server 4 127.0.0.1:7004 --wait")
    run("replace-server 4 5 127.0.0.1:7005 --wait")
    run("remove-server 5")
