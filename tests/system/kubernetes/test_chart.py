"""What Helm makes of the chart, and whether a real API server takes that."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.system.cluster.running import ROOT
from tests.system.kubernetes.control_plane import PROGRAMS, control_plane
from tests.system.kubernetes.manifests import CHART, MANIFESTS, manifest, render

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not all(map(shutil.which, PROGRAMS)), reason=f"needs {', '.join(PROGRAMS)}"),
]

EVERYTHING = (
    "--set=servers=5,image.repository=example.com/rayft,image.tag=next,image.pullSecret=registry,"
    "storage.size=1Ti,storage.className=fast,tls.clientsSecret=a,tls.hostsSecret=b,"
    "backup.target=s3://bucket/graphs,nodeSelector.disk=ssd,tolerations[0].operator=Exists,"
    "flags={--readers=2}"
)


@pytest.mark.parametrize("name", MANIFESTS)
def test_the_plain_manifest_is_the_charts(name: str) -> None:
    assert (ROOT / "examples" / name).read_text("utf-8") == manifest(name), "run make manifests"


@pytest.mark.parametrize(
    ("setting", "named"),
    [
        ("replicas=5", "replicas"),
        ("servers=2", "servers"),
        ("resources.limits=null", "limits"),
        ("storage.size=20", "size"),
        ("tls.secret=a", "secret"),
        ("backup.target=/backups", "target"),  # the pod has no volume that would keep it
        ("backup.every=daily", "every"),
        ("flags={readers}", "flags"),
    ],
)
def test_a_wrong_value_is_refused_by_its_name(setting: str, named: str) -> None:
    done = render(f"--set={setting}")
    assert done.returncode == 1
    assert "schema" in done.stderr and named in done.stderr


def test_the_pod_monitor_finds_the_servers_port() -> None:
    output = render("--set=monitoring.secret=watcher,tls.clientsSecret=a", release="graphs").stdout
    specs = {one["kind"]: one.get("spec") for one in yaml.safe_load_all(output)}
    assert specs["PodMonitor"]["selector"] == specs["StatefulSet"]["selector"]
    (endpoint,) = specs["PodMonitor"]["podMetricsEndpoints"]
    (port,) = specs["StatefulSet"]["template"]["spec"]["containers"][0]["ports"]
    assert (endpoint["port"], endpoint["scheme"]) == (port["name"], "https")


def test_the_api_server_takes_it_without_a_warning(tmp_path: Path) -> None:
    """Where pods may have no rights, too: Kubernetes' "restricted" standard."""
    with control_plane(tmp_path) as plane:

        def run(*command: object, text: str = "") -> subprocess.CompletedProcess[str]:
            options = {"capture_output": True, "text": True, "timeout": 120}
            return subprocess.run(command, input=text, env=plane.environment, **options)

        standard = [f"pod-security.kubernetes.io/{mode}=restricted" for mode in ("enforce", "warn")]
        run("kubectl", "label", "namespace", "default", *standard).check_returncode()
        apply = ["kubectl", "apply", "--dry-run=server", "--validate=strict", "--filename=-"]
        for text in (
            "".join(map(manifest, MANIFESTS)),
            render(EVERYTHING, release="graphs").stdout,
        ):
            applied = run(*apply, text=text)
            assert (applied.returncode, applied.stderr) == (0, "")
            assert applied.stdout.count("created (server dry run)") == 7

        run("helm", "install", "rayft", CHART).check_returncode()
        refused = run("helm", "upgrade", "rayft", CHART, "--set=servers=1")
        assert refused.returncode == 1
        assert "the cluster has 3 servers" in refused.stderr
