"""What Helm makes of the chart, and whether a real API server takes that."""

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.system.cluster.running import ROOT
from tests.system.kubernetes.control_plane import PROGRAMS, ControlPlane, control_plane
from tests.system.kubernetes.manifests import CHART, MANIFESTS, manifest, render

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not all(map(shutil.which, PROGRAMS)), reason=f"needs {', '.join(PROGRAMS)}"),
]

EVERYTHING = (
    "--set=servers=5,image.repository=example.com/rayft,image.tag=next,image.pullSecret=registry,"
    "storage.size=1Ti,storage.className=fast,tls.clientsSecret=a,tls.hostsSecret=b,"
    "backup.target=s3://bucket/graphs,nodeSelector.disk=ssd,tolerations[0].operator=Exists,"
    "clusterDomain=example.org,service.type=LoadBalancer,service.annotations.scheme=internal,"
    "serviceAccountName=graphs,backup.serviceAccountName=saver,podAnnotations.owner=ada,"
    "podLabels.team=data,podLabels.app=other,podSecurityContext.runAsUser=null,"
    "podSecurityContext.runAsGroup=null,podSecurityContext.fsGroup=null,flags={--readers=2}"
)
APPLY = ("kubectl", "apply", "--filename=-")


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
        ("service.type=Public", "type"),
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


def test_a_recovery_in_a_held_pod_has_the_hosts_certificates() -> None:
    output = render("--set=tls.hostsSecret=a").stdout
    specs = {one["kind"]: one.get("spec") for one in yaml.safe_load_all(output)}
    pod = specs["StatefulSet"]["template"]["spec"]
    for container in (*pod["initContainers"], *pod["containers"]):
        assert {"name": "RAY_TLS_CA_CERT", "value": "/tls/hosts/ca.crt"} in container["env"]
        assert {"name": "tls-hosts", "mountPath": "/tls/hosts"} in container["volumeMounts"]


def test_the_values_reach_the_objects() -> None:
    output = render(EVERYTHING, "--set=monitoring.secret=watcher").stdout
    found = {(one["kind"], one["metadata"]["name"]): one for one in yaml.safe_load_all(output)}
    assert "cluster.local" not in output and "10001" not in output
    service = found["Service", "rayft-bolt"]
    assert service["spec"]["type"] == "LoadBalancer"
    assert service["metadata"]["annotations"] == {"scheme": "internal"}
    for key, account in (
        (("StatefulSet", "rayft"), "graphs"),
        (("Deployment", "rayft-backup"), "saver"),
    ):
        pod = found[key]["spec"]["template"]
        assert pod["spec"]["serviceAccountName"] == account
        assert pod["metadata"]["labels"] == {"app": key[1], "team": "data"}
        assert pod["metadata"]["annotations"]["owner"] == "ada"


def parent_of(chart: Path, folder: Path) -> Path:
    """The chart of an application, which has the database as a subchart."""
    shutil.copytree(chart, folder / "charts/rayft")
    needs = [{"name": "rayft", "version": "*", "condition": "rayft.enabled"}]
    about = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": needs}
    (folder / "Chart.yaml").write_text(yaml.safe_dump(about))
    return folder


def test_a_subchart_leaves_its_parents_name_and_label_alone(tmp_path: Path) -> None:
    parent = parent_of(CHART, tmp_path)
    values = "rayft.enabled=true,rayft.backup.target=s3://b/g,rayft.monitoring.secret=watcher"
    done = render(f"--set={values}", release="shop", chart=parent)
    assert done.returncode == 0, done.stderr
    assert set(re.findall(r"\bshop\b(?!/)(?:-\w+)?", done.stdout)) == {"shop-rayft"}
    assert render("--set=rayft.enabled=false", chart=parent).stdout.strip() == ""


def test_a_name_that_is_too_long_for_pods_is_refused() -> None:
    assert "Set fullnameOverride" in render(release="a" * 53).stderr


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    with control_plane(tmp_path_factory.mktemp("plane")) as running:
        yield running


def run(plane: ControlPlane, *command: object, text: str = "") -> subprocess.CompletedProcess[str]:
    options = {"capture_output": True, "text": True, "timeout": 120}
    return subprocess.run(command, input=text, env=plane.environment, **options)


def do(plane: ControlPlane, *command: object, text: str = "") -> str:
    done = run(plane, *command, text=text)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


def test_the_api_server_takes_it_without_a_warning(plane: ControlPlane) -> None:
    """Where pods may have no rights, too: Kubernetes' "restricted" standard."""
    standard = [f"pod-security.kubernetes.io/{mode}=restricted" for mode in ("enforce", "warn")]
    do(plane, "kubectl", "label", "namespace", "default", *standard)
    for text in ("".join(map(manifest, MANIFESTS)), render(EVERYTHING, release="graphs").stdout):
        applied = do(plane, *APPLY, "--dry-run=server", "--validate=strict", text=text)
        assert applied.count("created (server dry run)") == 8


def test_the_number_of_servers_stays(plane: ControlPlane) -> None:
    do(plane, "helm", "install", "three", CHART)
    refused = run(plane, "helm", "upgrade", "three", CHART, "--set=servers=1")
    assert (refused.returncode, "the cluster has 3 servers" in refused.stderr) == (1, True)

    # Argo CD renders without the cluster, and applies the objects in waves.
    objects = yaml.safe_load_all(render("--set=servers=1", release="three").stdout)
    wave = {"argocd.argoproj.io/sync-wave": "-1"}
    first = [one for one in objects if one["metadata"].get("annotations") == wave]
    refused = run(plane, *APPLY, text=yaml.safe_dump_all(first))
    assert (refused.returncode, "field is immutable" in refused.stderr) == (1, True)


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The chart of release 0.11.0, which was the first to have one."""
    folder = tmp_path_factory.mktemp("released")
    archive = subprocess.check_output(["git", "archive", "ef4ce92e8:examples/chart"], cwd=ROOT)
    subprocess.run(["tar", "-x"], input=archive, cwd=folder, check=True)
    return folder


@pytest.mark.parametrize("way", ["helm", "subchart", "rendered"])
def test_an_installed_release_keeps_its_names_and_volumes(
    plane: ControlPlane, released: Path, tmp_path: Path, way: str
) -> None:
    def identities() -> set[tuple[str, str, str]]:
        kinds = "statefulsets,services,poddisruptionbudgets,networkpolicies"
        items = json.loads(do(plane, "kubectl", "get", kinds, "--output=json"))["items"]
        return {(one["kind"], one["metadata"]["name"], one["metadata"]["uid"]) for one in items}

    def install(chart: Path) -> None:
        if way == "rendered":
            do(plane, *APPLY, text=render("--set=servers=5", release=way, chart=chart).stdout)
        else:
            chart = parent_of(chart, tmp_path / chart.name) if way == "subchart" else chart
            do(plane, "helm", "upgrade", "--install", way, chart)

    install(released)
    before = identities()
    install(CHART)
    assert identities() == before
    strategy = "--output=jsonpath={.spec.updateStrategy.type}"
    assert do(plane, "kubectl", "get", "statefulset", way, strategy) == "RollingUpdate"
