"""The manifest for Kubernetes, before a real API server; without nodes, so nothing of it runs."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

MANIFESTS = (Path(__file__).resolve().parents[2] / "examples").glob("kubernetes*.yaml")
PROGRAMS = ("etcd", "kube-apiserver", "kubectl", "openssl")
TOKEN = "a-token"
# From conda-forge: kubernetes-server, kubernetes-client and etcd.
pytestmark = pytest.mark.skipif(
    not all(map(shutil.which, PROGRAMS)), reason=f"needs {', '.join(PROGRAMS)}"
)


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [probe.getsockname()[1] for probe in probes]


@pytest.fixture
def kubectl(tmp_path: Path) -> Iterator[list[str]]:
    """The command that reaches a new API server."""
    store, peer, port = free_ports(3)
    key = tmp_path / "key"
    subprocess.run(["openssl", "genrsa", "-out", str(key), "2048"], check=True, capture_output=True)
    (tmp_path / "tokens").write_text(f"{TOKEN},admin,1,system:masters\n")
    etcd = [
        "etcd",
        f"--data-dir={tmp_path}/etcd",
        f"--listen-client-urls=http://127.0.0.1:{store}",
        f"--advertise-client-urls=http://127.0.0.1:{store}",
        f"--listen-peer-urls=http://127.0.0.1:{peer}",
        f"--initial-advertise-peer-urls=http://127.0.0.1:{peer}",
        f"--initial-cluster=default=http://127.0.0.1:{peer}",
    ]
    server = [
        "kube-apiserver",
        f"--etcd-servers=http://127.0.0.1:{store}",
        "--bind-address=127.0.0.1",
        "--advertise-address=127.0.0.1",
        f"--secure-port={port}",
        f"--cert-dir={tmp_path}/certificates",
        "--service-account-issuer=https://127.0.0.1",
        f"--service-account-signing-key-file={key}",
        f"--service-account-key-file={key}",
        "--service-cluster-ip-range=10.0.0.0/24",
        f"--token-auth-file={tmp_path}/tokens",
        "--authorization-mode=RBAC",
    ]
    command = [
        "kubectl",
        f"--server=https://127.0.0.1:{port}",
        "--insecure-skip-tls-verify",
        f"--token={TOKEN}",
        f"--cache-dir={tmp_path}/cache",
    ]
    with ExitStack() as stack:
        for arguments in (etcd, server):
            log = stack.enter_context((tmp_path / f"{arguments[0]}.log").open("wb"))
            process = subprocess.Popen(arguments, stdout=log, stderr=log)
            stack.callback(process.wait, 30)
            stack.callback(process.kill)
        deadline = time.monotonic() + 120
        while run(command, "get", "namespace", "default").returncode:
            assert time.monotonic() < deadline, (tmp_path / "kube-apiserver.log").read_text()
            time.sleep(0.5)
        yield command


def run(command: list[str], *arguments: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "KUBECONFIG": os.devnull}
    return subprocess.run(
        [*command, *arguments], capture_output=True, text=True, timeout=60, env=environment
    )


def test_the_manifest_is_taken_without_a_warning(kubectl: list[str]) -> None:
    """Where pods may have no rights, too: Kubernetes' "restricted" standard."""
    standard = [f"pod-security.kubernetes.io/{mode}=restricted" for mode in ("enforce", "warn")]
    labelled = run(kubectl, "label", "namespace", "default", *standard)
    assert labelled.returncode == 0, labelled.stderr
    options = ["--validate=strict", "--warnings-as-errors"]
    options += [f"--filename={manifest}" for manifest in MANIFESTS]
    applied = run(kubectl, "apply", "--dry-run=server", *options)
    assert (applied.returncode, applied.stderr) == (0, "")
    assert applied.stdout.count("created (server dry run)") == 7
