"""Kubernetes' own etcd, API server, controllers and scheduler, on the loopback address."""

import json
import os
import secrets
import signal
import socket
import ssl
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from rayft.actors.platform.prctl import end_with_parent
from tests.system.cluster.running import eventually

# From conda-forge: etcd, kubernetes-server, kubernetes-client and kubernetes-helm.
PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl")
PROGRAMS += ("helm", "openssl")
# None of them acts on a node, which would have to send heartbeats then.
_CONTROLLERS = (
    "statefulset,disruption,deployment,replicaset,endpointslice,garbagecollector,namespace,"
    "persistentvolume-binder,pvc-protection,pv-protection"
)


class ControlPlane:
    """The API of a running control plane, and the environment of the commands that reach it."""

    def __init__(self, folder: Path, port: int) -> None:
        self.token = secrets.token_hex(16)
        self.kubeconfig = folder / "kubeconfig"
        self.environment = os.environ | {"KUBECONFIG": str(self.kubeconfig), "HOME": str(folder)}
        self._url = f"https://127.0.0.1:{port}"
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE  # the server makes its own certificate
        self._opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        )
        server = {"server": self._url, "insecure-skip-tls-verify": True}
        configuration = {
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps(configuration))

    def request(self, method: str, path: str, body: object = None) -> Any:
        """The answer; None if the object is gone, or is no longer the one that ``body`` means."""
        kind = "strategic-merge-patch+json" if method == "PATCH" else "json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": f"application/{kind}"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self._url + path, data, headers, method=method)
        try:
            with self._opener.open(request, timeout=60) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            with error:
                assert error.code in (404, 409), f"{method} {path}: {error.read().decode()}"
            return None

    def items(self, path: str) -> list[Any]:
        return self.request("GET", path)["items"]

    def answers(self) -> bool:
        try:
            return bool(self.request("GET", "/api/v1/namespaces/default"))
        except OSError, AssertionError:
            return False


def _free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [probe.getsockname()[1] for probe in probes]


@contextmanager
def running(
    arguments: list[str], log: Path, environment: dict[str, str]
) -> Iterator[subprocess.Popen[bytes]]:
    options = {"env": environment, "preexec_fn": partial(end_with_parent, signal.SIGKILL)}
    with (
        log.open("wb") as output,
        subprocess.Popen(arguments, stdout=output, stderr=output, **options) as process,
    ):
        try:
            yield process
        finally:
            process.kill()


@contextmanager
def control_plane(folder: Path) -> Iterator[ControlPlane]:
    store, peer, port = _free_ports(3)
    plane = ControlPlane(folder, port)
    key = folder / "key"
    subprocess.run(["openssl", "genrsa", "-out", str(key), "2048"], check=True, capture_output=True)
    (folder / "tokens").write_text(f"{plane.token},admin,1,system:masters\n")
    etcd = [
        "etcd",
        f"--data-dir={folder}/etcd",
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
        "--endpoint-reconciler-type=none",
        f"--secure-port={port}",
        f"--cert-dir={folder}/certificates",
        "--service-account-issuer=https://127.0.0.1",
        f"--service-account-signing-key-file={key}",
        f"--service-account-key-file={key}",
        "--service-cluster-ip-range=10.0.0.0/24",
        f"--token-auth-file={folder}/tokens",
        "--authorization-mode=RBAC",
        "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition",
    ]
    client = [f"--kubeconfig={plane.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
    manager = ["kube-controller-manager", *client, f"--controllers={_CONTROLLERS}"]
    with ExitStack() as stack:

        def start(arguments: list[str]) -> None:
            log = folder / f"{arguments[0]}.log"
            stack.enter_context(running(arguments, log, plane.environment))

        start(etcd)
        start(server)
        eventually(plane.answers, f"the API server answers; see {folder}", 180)
        start([*manager, "--cloud-provider="])
        start(["kube-scheduler", *client])
        yield plane
