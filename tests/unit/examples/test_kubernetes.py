"""The manifest for Kubernetes, before a real API server and controller manager.

There are no nodes, so no container runs: the tests report a pod's state as a kubelet would.
"""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
import yaml

from tests.system.cluster.running import eventually

EXAMPLES = Path(__file__).resolve().parents[3] / "examples"
MANIFESTS = sorted(EXAMPLES.glob("kubernetes*.yaml"))
PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "openssl")
PODS = ("rayft-1", "rayft-2", "rayft-3")
ENVIRONMENT = {**os.environ, "KUBECONFIG": os.devnull}
TOKEN = "a-token"
# From conda-forge: kubernetes-server, kubernetes-client and etcd.
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not all(map(shutil.which, PROGRAMS)), reason=f"needs {', '.join(PROGRAMS)}"),
]


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [probe.getsockname()[1] for probe in probes]


@contextmanager
def running(arguments: list[str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    with (
        log.open("wb") as output,
        subprocess.Popen(arguments, stdout=output, stderr=output, env=ENVIRONMENT) as process,
    ):
        try:
            yield process
        finally:
            process.kill()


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
            stack.enter_context(running(arguments, tmp_path / f"{arguments[0]}.log"))
        deadline = time.monotonic() + 120
        while run(command, "get", "namespace", "default").returncode:
            assert time.monotonic() < deadline, (tmp_path / "kube-apiserver.log").read_text()
            time.sleep(0.5)
        yield command


def run(command: list[str], *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*command, *arguments], capture_output=True, text=True, timeout=60, env=ENVIRONMENT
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


class Kubernetes:
    """An operator's commands, and a kubelet's reports."""

    def __init__(self, kubectl: list[str]) -> None:
        self._kubectl = kubectl
        self.update = ["sh", str(EXAMPLES / "kubernetes-update.sh"), *kubectl[1:]]

    def do(self, *arguments: str) -> str:
        done = run(self._kubectl, *arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def pods(self) -> dict[str, str]:
        """The pods' unique ids by their names."""
        items = json.loads(self.do("get", "pods", "--output=json"))["items"]
        return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in items}

    def replaced(self, before: dict[str, str]) -> set[str]:
        pods = eventually(lambda: len(found := self.pods()) == 3 and found, "there are three pods")
        return {name for name in PODS if pods[name] != before.get(name)}

    def report(self, pod: str, *, ready: bool) -> None:
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(ready)}]}
        self.do("patch", "pod", pod, "--subresource=status", "-p", json.dumps({"status": status}))

    def wait_for(self, kind: str, field: str, value: object) -> None:
        query = ("get", kind, "rayft", f"--output=jsonpath={{.status.{field}}}")
        eventually(lambda: self.do(*query) == str(value), f"{field} is {value}")

    def change_image(self) -> None:
        output = "--output=jsonpath={.metadata.generation}"
        generation = self.do("set", "image", "statefulset/rayft", "rayft=rayft:next", output)
        self.wait_for("statefulset", "observedGeneration", generation)

    def try_update(self) -> None:
        """Run an update that cannot finish."""
        done = run(["env", "TIMEOUT_SECONDS=3", *self.update])
        assert (done.returncode, "is not finished" in done.stderr) == (1, True), done.stderr


@pytest.fixture
def kubernetes(kubectl: list[str], tmp_path: Path) -> Iterator[Kubernetes]:
    server = {"server": kubectl[1].removeprefix("--server="), "insecure-skip-tls-verify": True}
    configuration = {
        "clusters": [{"name": "test", "cluster": server}],
        "users": [{"name": "test", "user": {"token": TOKEN}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    (tmp_path / "kubeconfig").write_text(json.dumps(configuration))
    manager = [
        "kube-controller-manager",
        f"--kubeconfig={tmp_path}/kubeconfig",
        "--controllers=statefulset,disruption,serviceaccount",
        "--cloud-provider=",
        "--leader-elect=false",
        "--secure-port=0",
    ]
    with running(manager, tmp_path / "manager.log"):
        yield Kubernetes(kubectl)


@pytest.mark.parametrize("had_rolling_update", [False, True])
def test_an_update_never_takes_a_second_server_away(
    kubernetes: Kubernetes, tmp_path: Path, had_rolling_update: bool
) -> None:
    manifest = EXAMPLES / "kubernetes.yaml"
    if had_rolling_update:  # as up to 0.5.0
        documents = list(yaml.safe_load_all(manifest.read_text()))
        documents[-1]["spec"].pop("updateStrategy", None)
        (tmp_path / "former.yaml").write_text(yaml.safe_dump_all(documents))
        kubernetes.do("apply", f"--filename={tmp_path}/former.yaml")
    kubernetes.do("apply", f"--filename={manifest}")
    assert kubernetes.replaced({}) == set(PODS), "all start before one is ready"
    before = kubernetes.pods()
    for pod in PODS:
        kubernetes.report(pod, ready=pod != "rayft-1")
    kubernetes.wait_for("poddisruptionbudget", "currentHealthy", 2)

    kubernetes.change_image()
    assert kubernetes.replaced(before) == set()
    kubernetes.try_update()
    assert kubernetes.replaced(before) == {"rayft-1"}, "the update may be what repairs it"

    kubernetes.report("rayft-1", ready=True)
    kubernetes.wait_for("poddisruptionbudget", "disruptionsAllowed", 1)
    kubernetes.try_update()
    assert kubernetes.replaced(before) == {"rayft-1", "rayft-3"}

    kubernetes.report("rayft-1", ready=False)  # a fault in the middle of the update
    kubernetes.report("rayft-3", ready=True)
    kubernetes.try_update()
    assert kubernetes.replaced(before) == {"rayft-1", "rayft-3"}

    with running(kubernetes.update, tmp_path / "update.log") as update:
        kubernetes.report("rayft-1", ready=True)
        eventually(lambda: kubernetes.replaced(before) == set(PODS), "the last pod is replaced")
        assert update.poll() is None
        kubernetes.report("rayft-2", ready=True)
        assert update.wait(60) == 0
    images = kubernetes.do("get", "pods", "--output=jsonpath={..containers[0].image}")
    assert images.split() == ["rayft:next"] * 3
