"""A Kubernetes cluster with running pods, as its operator sees it."""

import fcntl
import os
import pty
import re
import select
import shlex
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.system.cluster.running import ROOT, eventually
from tests.system.kubernetes.control_plane import PROGRAMS, ControlPlane, control_plane
from tests.system.kubernetes.kubelet import Kubelet
from tests.system.kubernetes.podman import PODMAN, STORE, podman
from tests.system.nemesis import network

COMMAND_SECONDS = 600


def why_not() -> str:
    """Why this machine cannot run pods; empty if it can."""
    needed = (*PROGRAMS, "podman", "runc", "mmdebstrap", "micromamba", "uv")
    missing = [name for name in needed if not shutil.which(name)]
    return f"needs {', '.join(missing)}" if missing else network.why_not()


class Cluster:
    def __init__(self, plane: ControlPlane, kubelet: Kubelet, folder: Path, address: str) -> None:
        self.plane = plane
        self.kubelet = kubelet
        self.address = address  # at which pods reach the tests
        self.home = folder / "home"  # where commands are typed; it has the examples
        shutil.copytree(ROOT / "examples", self.home / "examples")
        self._environment = plane.environment | {
            "PATH": f"{Path(__file__).with_name('commands')}:{os.environ['PATH']}",
            "KUBECTL": shutil.which("kubectl"),
            "PODMAN": shlex.join(PODMAN),
            "PODS": str(folder / "pods"),
        }

    def type(
        self, lines: str, answers: Mapping[str, str] | None = None, status: int | None = 0
    ) -> str:
        """Type commands at a terminal, and return what they print.

        ``answers`` has what to type when the output ends with a pattern; it may name the pattern's
        groups. ``status`` is the exit status that is expected, or None for any.
        """
        screen, terminal = pty.openpty()
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), terminal)
        shell = ["setsid", "--ctty", "bash", "-e", "-o", "pipefail", "-c", lines]
        process = subprocess.Popen(shell, cwd=self.home, env=self._environment, **streams)
        os.close(terminal)
        deadline = time.monotonic() + COMMAND_SECONDS
        printed = ""
        try:
            with suppress(OSError):  # how Linux reports the end
                while True:
                    self.kubelet.check()
                    assert time.monotonic() < deadline, f"{lines}\nhas not ended:\n{printed}"
                    if not select.select([screen], [], [], 1)[0]:
                        continue
                    printed += os.read(screen, 65536).decode(errors="replace").replace("\r", "")
                    for question, answer in (answers or {}).items():
                        if asked := re.search(f"{question}\\Z", printed, re.DOTALL):
                            os.write(screen, f"{asked.expand(answer)}\n".encode())
            ended = process.wait(60)
        finally:
            os.close(screen)
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        assert status in (None, ended), f"{lines}\nhas ended with {ended}:\n{printed}"
        return printed

    def ready(self) -> set[str]:
        """The names of the pods that are ready, and are not being deleted."""
        self.kubelet.check()
        return {
            pod["metadata"]["name"]
            for pod in self.plane.items("/api/v1/pods")
            for condition in pod["status"].get("conditions", ())
            if (condition["type"], condition["status"]) == ("Ready", "True")
            and "deletionTimestamp" not in pod["metadata"]
        }

    def wait_for_servers(self, count: int = 3) -> None:
        names = {f"rayft-{number + 1}" for number in range(count)}
        eventually(lambda: self.ready() >= names, f"{count} pods are ready", COMMAND_SECONDS / 2)


@contextmanager
def own_store() -> Iterator[None]:
    """Wait until no other test uses Podman's store, and remove what a killed one has left."""
    STORE.mkdir(parents=True, exist_ok=True)
    with (STORE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        podman("rm", "--all", "--force", "--time=0")
        yield


@contextmanager
def cluster(folder: Path) -> Iterator[Cluster]:
    """A new cluster without pods. If a test fails, the last lines of the pods are printed."""
    with (
        control_plane(folder) as plane,
        network.Network(folder) as wires,
        Kubelet(plane, wires, folder) as kubelet,
    ):
        try:
            yield Cluster(plane, kubelet, folder, wires.address(network.MACHINE))
        except BaseException:
            for pod in kubelet.pods[-6:]:
                for log in pod.folder.glob("*.log"):
                    print(f"--- {log}", *log.read_text().splitlines()[-25:], sep="\n")
            raise
