"""The set-up commands of ``cluster.yaml`` on a Debian that has neither Python 3.14 nor pip.

The system is a new one in a folder, and its user is not root. It uses this machine's network to
fetch packages, and a network of its own to run the database.
"""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.system.cluster.running import ROOT
from tests.system.hosts.test_guides_on_hosts import clone

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(
        os.geteuid() != 0 or not shutil.which("mmdebstrap"), reason="needs root and mmdebstrap"
    ),
]

USER_ID = 61000
PACKAGES = "python3,rsync,ca-certificates,iproute2,mount"
# How this machine reaches package indexes.
NETWORK_FILES = "hosts", "resolv.conf", "pip.conf", "ssl/certs/ca-certificates.crt"
ENTER = f"""
mount -t proc proc /proc && mount -t tmpfs tmpfs /dev/shm && eval "$2" &&
exec setpriv --reuid={USER_ID} --regid={USER_ID} --clear-groups \\
  env -i --chdir=/home/ada HOME=/home/ada PATH=/usr/bin:/bin bash -c "$1"
"""
SERVE = """
set -e; . ~/.bashrc
echo '[[1, "127.0.0.1", 7001]]' > one.json
rayft start --coordination_config_file=one.json --raft_config_file=rayft/files/raft.json
rayft shell -c 'CREATE (n {answer: 6 * 7}) RETURN n.answer'
rayft stop
"""


def run(system: Path, lines: str, *, is_offline: bool = False) -> str:
    own = ["--mount", "--pid", "--fork", "--kill-child", *["--net"] * is_offline]
    network = "ip link set lo up" if is_offline else "true"
    command = ["unshare", *own, f"--root={system}", "sh", "-c", ENTER, "sh", lines, network]
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert done.returncode == 0, f"{lines}\n{done.stdout}"
    return done.stdout


@pytest.mark.parametrize("release", ["bookworm", "trixie"])
def test_the_set_up_fetches_python_and_a_server_runs_under_it(release: str, tmp_path: Path) -> None:
    system = tmp_path / "system"
    options = "--quiet", "--variant=apt", f"--include={PACKAGES}", "--dpkgopt=force-unsafe-io"
    subprocess.run(["mmdebstrap", *options, release, system], check=True)
    for name in NETWORK_FILES:
        if Path("/etc", name).exists():
            shutil.copyfile(Path("/etc", name), system / "etc" / name)
    with (system / "etc/passwd").open("a") as users:
        users.write(f"ada:x:{USER_ID}:{USER_ID}::/home/ada:/bin/bash\n")
    home = system / "home/ada"
    (home / "rayft").mkdir(parents=True)
    clone(home / "rayft/upload")
    subprocess.run(["chown", "-R", str(USER_ID), home], check=True)
    run(system, "! command -v python3.14 && ! python3 -m pip && ! python3 -m ensurepip")

    given = yaml.safe_load((ROOT / "cluster.yaml").read_text("utf-8"))
    commands = [*given["initialization_commands"], *given["setup_commands"]]
    said = [run(system, command) for command in commands]
    assert "fetching it" in "".join(said)
    assert "fetching it" not in run(system, commands[1], is_offline=True)
    assert "42" in run(system, SERVE, is_offline=True).split()
    shutil.rmtree(system)
