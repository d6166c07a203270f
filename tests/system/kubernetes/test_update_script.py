"""The script that updates the pods, before the real controllers.

No container runs here: the tests report a pod's state, so that they choose when it is not ready.
"""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.system.cluster.running import ROOT, eventually
from tests.system.kubernetes.control_plane import PROGRAMS, control_plane, running

EXAMPLES = ROOT / "examples"
PODS = ("rayft-1", "rayft-2", "rayft-3")
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not all(map(shutil.which, PROGRAMS)), reason=f"needs {', '.join(PROGRAMS)}"),
]


class Kubernetes:
    """An operator's commands, and a kubelet's reports."""

    def __init__(self, environment: dict[str, str]) -> None:
        self.environment = environment
        self.update = ["sh", str(EXAMPLES / "kubernetes-update.sh"), "--namespace=default"]

    def _run(self, *command: str) -> subprocess.CompletedProcess[str]:
        options = {"capture_output": True, "text": True, "timeout": 60}
        return subprocess.run(command, env=self.environment, **options)

    def do(self, *arguments: str) -> str:
        done = self._run("kubectl", *arguments)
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
        done = self._run("env", "TIMEOUT_SECONDS=3", *self.update)
        assert (done.returncode, "is not finished" in done.stderr) == (1, True), done.stderr


@pytest.fixture
def kubernetes(tmp_path: Path) -> Iterator[Kubernetes]:
    with control_plane(tmp_path) as plane:
        yield Kubernetes(plane.environment)


@pytest.mark.parametrize("had_rolling_update", [False, True])
def test_an_update_never_takes_a_second_server_away(
    kubernetes: Kubernetes, tmp_path: Path, had_rolling_update: bool
) -> None:
    manifest = EXAMPLES / "kubernetes.yaml"
    if had_rolling_update:  # as up to 0.5.0
        documents = list(yaml.safe_load_all(manifest.read_text()))
        (stateful,) = (one for one in documents if one["kind"] == "StatefulSet")
        del stateful["spec"]["updateStrategy"]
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
    assert kubernetes.replaced(before) == {"rayft-1", "rayft-2"}

    kubernetes.report("rayft-1", ready=False)  # a fault in the middle of the update
    kubernetes.report("rayft-2", ready=True)
    kubernetes.try_update()
    assert kubernetes.replaced(before) == {"rayft-1", "rayft-2"}

    with running(kubernetes.update, tmp_path / "update.log", kubernetes.environment) as update:
        kubernetes.report("rayft-1", ready=True)
        eventually(lambda: kubernetes.replaced(before) == set(PODS), "the last pod is replaced")
        assert update.poll() is None
        kubernetes.report("rayft-3", ready=True)
        assert update.wait(60) == 0
    images = kubernetes.do("get", "pods", "--output=jsonpath={..containers[0].image}")
    assert images.split() == ["rayft:next"] * 3
