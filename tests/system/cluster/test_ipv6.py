"""Hosts with IPv6 addresses, made of one network namespace that has two of them."""

import json
import os
import shutil
import subprocess
import sys

import pytest
from running import ROOT, Place

SCRIPT = """
ip link set lo up && ip address add fd00::1/128 dev lo && ip address add fd00::2/128 dev lo || exit
"$@" --server_id=2 --port=7688 --durability_directory=two &
exec "$@" --server_id=1 --port=7687 --durability_directory=one
"""
NAMESPACE = ["unshare", "--net"]
POSSIBLE = (
    os.geteuid() == 0
    and shutil.which("unshare") is not None
    and shutil.which("ip") is not None
    and os.path.exists("/proc/net/if_inet6")
    and subprocess.run([*NAMESPACE, "true"], capture_output=True).returncode == 0
)

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.skipif(not POSSIBLE, reason="needs root, IPv6 and network namespaces"),
]


def test_two_hosts_form_a_cluster(place: Place) -> None:
    file = place.path / "coordination.json"
    file.write_text(json.dumps([[n, f"fd00::{n}", 7000 + n] for n in (1, 2, 3)]))
    files = [f"--coordination_config_file={file}", f"--raft_config_file={ROOT / 'raft.json'}"]
    program = [sys.executable, "-m", "rayft", *files]
    both = place.run_program([*NAMESPACE, "sh", "-c", SCRIPT, "sh", *program])
    both.wait_for(r"^server [12] leads \(term")  # which takes both
    both.wait_for("^ready: .*:7687")
    both.wait_for("^ready: .*:7688")
