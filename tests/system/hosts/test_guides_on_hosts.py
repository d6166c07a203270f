"""The guides' blocks that need hosts of their own run as they are written.

The hosts reach no package index, so pip finds its packages in a folder there.
"""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import rayft
from tests.project.manual.examples import examples
from tests.system.cluster.running import ROOT, eventually
from tests.system.hosts import Host, Rig, why_not
from tests.system.hosts.cluster import CRONTAB, RPC_PORT
from tests.system.hosts.rig import USER, USER_ID
from tests.system.kubernetes.podman import base_name, write_base

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(1800),  # Ray is installed five times
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

PIP = "[global]\nno-index = true\nfind-links = {}\n"
NO_TELEMETRY = "export RAY_USAGE_STATS_ENABLED=0"
SSH = "StrictHostKeyChecking accept-new\n"
# Podman takes Docker's commands, and needs no service. All that it stores is on the host's disk.
DOCKER = """#!/bin/sh
exec podman --root ~/containers --network-config-dir ~/networks --runtime runc \\
    --cgroup-manager cgroupfs --events-backend none "$@"
"""
# It writes to each server as the leader, and must have the password.
CLIENT = """
import pytest, rayft
with pytest.raises(rayft.RayftError, match="password"):
    rayft.connect("neo4j://localhost:7687", auth=("ada", "wrong")).query("RETURN 1")
with rayft.connect("neo4j://localhost:7687", auth=("ada", "secret")) as db:
    for server in (1, 2, 3):
        db.transfer_leadership(server)
        db.query("CREATE (:Person)")
    print(db.query("MATCH (p:Person) RETURN count(p)").single()[0])
"""


def block(page: str, kind: str) -> str:
    ports = {port: port for port in (7687, 7689)}
    (code,) = (one.code for one in examples(page, ports) if one.kind == kind)
    return code


def clone(folder: Path) -> Path:
    """The files that git knows, with the changes that are not yet committed."""
    names = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT)
    subprocess.run(["rsync", "-l0", "--files-from=-", ROOT, folder], input=names, check=True)
    return folder


@pytest.fixture(scope="module")
def wheels(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """What Rayft depends on."""
    folder = tmp_path_factory.mktemp("packages")
    wanted = [clone(folder / "clone"), "setuptools"]
    download = [sys.executable, "-m", "pip", "download", "--quiet", "--dest", folder / "wheels"]
    subprocess.run([*download, *wanted], check=True)
    return folder / "wheels"


def add_user(rig: Rig, host: Host) -> None:
    """A new user's home, with a clone, and a key for all hosts."""
    home = shutil.copytree("/etc/skel", host.disk / USER)
    for name, text in {
        ".ssh/id_ed25519": (rig.common / "key").read_text(),
        ".ssh/config": SSH,
        ".pip/pip.conf": PIP.format("/run/rig/wheels"),
        "bin/crontab": CRONTAB,
    }.items():
        (home / name).parent.mkdir(exist_ok=True)
        (home / name).write_text(text)
        (home / name).chmod(0o700)
    (home / "bin/rsync").symlink_to(shutil.which("rsync"))  # a login shell has the system's PATH
    clone(home / "clone")
    host.run("chown", "-R", str(USER_ID), f"/home/{USER}")


def terminal(host: Host, lines: str) -> list[str]:
    """The command by which the user logs on to a host, and types these lines."""
    return ["ssh", f"{USER}@{host.address}", f"set -e; cd clone; {NO_TELEMETRY}\n{lines}"]


def members(*hosts: Host) -> str:
    """The line that writes a coordination file."""
    listed = [[host.number, host.address, RPC_PORT] for host in hosts]
    return f"echo '{json.dumps(listed)}' > coordination.json\n"


def test_installation_then_ray_up_then_a_further_server(wheels: Path) -> None:
    with Rig(hosts=4) as rig:
        shutil.copytree(wheels, rig.common / "wheels")
        *first, new = rig.hosts
        client = rig.client
        for host in (client, *rig.hosts):
            add_user(rig, host)
        installation = block("guides/installation.md", "install")
        activation = installation.splitlines(keepends=True)[-1]
        ray_up = block("guides/many-hosts.md", "hosts").replace("ray up", "ray up --yes")
        said = client.run(*terminal(client, installation + members(*first) + ray_up), seconds=900)
        assert "all 3 hosts run" in said, said

        show = "ray exec cluster.yaml 'cat ~/rayft/files/administrator'"
        assert f"`{show}`" in (ROOT / "docs/guides/many-hosts.md").read_text("utf-8")
        login = (first[0].disk / USER / "rayft/files/administrator").read_text().strip()
        assert login in client.run(*terminal(client, activation + show))
        name, password = login.split(":")
        with rayft.connect(f"neo4j://{first[2].address}:7687", auth=(name, password)) as db:
            db.query("CREATE (:Person {name: 'Ada'})")

            client.run(*terminal(new, installation + members(first[0], new)))
            join = block("guides/membership.md", "join").replace("10.0.0.1", first[0].address)
            without_token = activation + join.partition("\n")[2]
            assert "Copy ~/.ray/auth_token" in client.run(*terminal(new, without_token), status=1)
            client.start(*terminal(new, activation + join)).wait_for("^server 4: Bolt on")
            db.add_server(new.number, f"{new.address}:{RPC_PORT}")
            voters = "SHOW SERVERS YIELD role WHERE role IN ['leader', 'follower'] RETURN count(*)"
            eventually(lambda: db.query(voters).single()[0] == 4, "server 4 votes")
        with rayft.connect(f"bolt://{new.address}:7687", auth=(name, password)) as db:
            assert db.query("MATCH (p:Person) RETURN p.name").single()[0] == "Ada"


@pytest.mark.skipif(
    not all(map(shutil.which, ("podman", "runc", "iptables", "mmdebstrap", "micromamba", "uv"))),
    reason="needs podman, runc, netavark, iptables, mmdebstrap, micromamba and uv",
)
def test_the_container() -> None:
    build, run = block("guides/containers.md", "docker").splitlines()
    with Rig(hosts=1) as rig:
        host, home = rig[1], rig[1].disk / "rayft"
        clone(home / "clone")
        (home / "bin").mkdir()
        (home / "bin/docker").write_text(DOCKER)
        (home / "bin/docker").chmod(0o755)
        write_base(ROOT, rig.common / "base.tar")
        host.run("docker", "import", "/run/rig/base.tar", f"docker.io/library/{base_name(ROOT)}")
        host.run("sh", "-c", f"cd clone && {build}")

        for run_number in (1, 2):  # the second container finds the volume of the first
            container = host.start("sh", "-c", run)
            container.wait_for("^ready: ")
            assert host.run("python3", "-c", CLIENT).split() == [str(3 * run_number)]
            written = host.run("docker", "diff", "--latest").splitlines()
            assert [line for line in written if not re.match(r". /(tmp|etc$)", line)] == []
            host.run("docker", "stop", "--latest")
            assert container.wait() == 0, container.output
