"""Examples that something else reads: systemd, Ray, Docker, Kubernetes."""

import json
import re
import shutil
import subprocess
import tomllib
from pathlib import Path
from typing import Any

import pytest
import yaml
from ray.autoscaler._private.util import prepare_config, validate_config

from rayft.actors.launch.options import parse
from rayft.actors.launch.planning import plan_launch
from rayft.cli import main

ROOT = Path(__file__).resolve().parents[3]
EXAMPLES = ROOT / "examples"


@pytest.mark.parametrize("path", ["cluster.yaml", "examples/aws.yaml"])
def test_ray_takes_the_file(path: str) -> None:
    """As ``ray up`` prepares and checks it before it does anything."""
    config = prepare_config(yaml.safe_load((ROOT / path).read_text("utf-8")))
    validate_config(config)


def test_a_cloud_starts_servers_as_own_hosts_do() -> None:
    ours, cloud = (
        yaml.safe_load((ROOT / p).read_text("utf-8")) for p in ("cluster.yaml", "examples/aws.yaml")
    )
    for part in ("file_mounts", "initialization_commands"):
        assert cloud[part] == ours[part]
    zones = " --zone=1=eu-central-1a,2=eu-central-1b,3=eu-central-1c"
    for part in ("head_start_ray_commands", "worker_start_ray_commands"):
        assert cloud[part] == [line + zones * ("--at-boot" in line) for line in ours[part]]
    machines = [kind["node_config"] for kind in cloud["available_node_types"].values()]
    assert len({subnet for machine in machines for subnet in machine["SubnetIds"]}) == 3


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="needs systemd-analyze")
@pytest.mark.parametrize("unit", ["rayft", "rayft-follow"])
def test_systemd_takes_the_unit(tmp_path: Path, unit: str) -> None:
    text = (EXAMPLES / f"{unit}@.service").read_text("utf-8")
    program = "/opt/rayft/bin/rayft"
    assert program in text
    (tmp_path / f"{unit}@.service").write_text(text.replace(program, "/bin/true"))
    verify = ["systemd-analyze", "verify", str(tmp_path / f"{unit}@1.service")]
    done = subprocess.run(verify, capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout + done.stderr) == (0, "")


def _documents(name: str = "kubernetes.yaml") -> list[dict[str, Any]]:
    return list(yaml.safe_load_all((EXAMPLES / name).read_text("utf-8")))


def _dockerfile() -> dict[str, str]:
    text = (EXAMPLES / "Dockerfile").read_text("utf-8").replace("\\\n", " ")
    lines = [line for line in text.splitlines() if line and line[0] != "#"]
    return {name: rest for name, _, rest in (line.partition(" ") for line in lines)}


def test_the_image_gets_nothing_that_git_ignores() -> None:
    """An old build/ would become a part of the package, and a password one of the image."""
    git, docker = (
        {line.strip("*/") for line in (ROOT / name).read_text("utf-8").split("\n") if line}
        for name in (".gitignore", ".dockerignore")
    )
    assert git <= docker


def _through_the_entrypoint(folder: Path, arguments: list[str]) -> list[str]:
    """What ``rayft`` is given in the image."""
    (folder / "rayft").write_text('#!/bin/sh\nprintf "%s\\n" "$@"')
    (folder / "rayft").chmod(0o755)
    shell, script = json.loads(_dockerfile()["ENTRYPOINT"])
    command = [shell, f"{EXAMPLES}{script}", *arguments]
    return subprocess.check_output(command, env={"PATH": f"{folder}:/bin"}, text=True).splitlines()


EVERYWHERE = "::" if Path("/proc/net/if_inet6").exists() else "0.0.0.0"


@pytest.mark.parametrize(
    ("flags", "address", "asks_for_passwords"),
    [
        ([], EVERYWHERE, True),
        (["--memory_limit", "900"], EVERYWHERE, True),
        (["--bolt_address=10.0.0.1"], "10.0.0.1", True),
        (["--insecure-bolt-without-authentication"], EVERYWHERE, False),
    ],
)
def test_the_image_starts_servers(
    tmp_path, monkeypatch, flags, address, asks_for_passwords
) -> None:
    image = _dockerfile()
    variable, _, data = image["ENV"].partition("=")
    assert image["USER"] == "10001" and image["VOLUME"] == data == "/data"
    monkeypatch.setenv(variable, str(tmp_path))
    plan = plan_launch(parse(_through_the_entrypoint(tmp_path, flags)))
    assert (len(plan.servers), plan.durability_directory) == (3, tmp_path)
    assert (plan.bolt_address, plan.bolt.advertised_host) == (address, "localhost")
    assert plan.bolt.authentication.enabled == asks_for_passwords


@pytest.mark.parametrize("server_id", [1, 2, 3])
def test_each_pod_starts_its_server(tmp_path: Path, server_id: int) -> None:
    """With the files and variables that Kubernetes would give it."""
    by_kind = {document["kind"]: document for document in _documents()}
    stateful = by_kind["StatefulSet"]
    pod = stateful["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    mounted = {
        volume["name"]
        for one in (container, *pod["initContainers"])
        for volume in one["volumeMounts"]
    }
    claimed = {claim["metadata"]["name"] for claim in stateful["spec"]["volumeClaimTemplates"]}
    assert mounted == {volume["name"] for volume in pod["volumes"]} | claimed
    assert str(pod["securityContext"]["runAsUser"]) == _dockerfile()["USER"]

    for name, text in by_kind["ConfigMap"]["data"].items():
        (tmp_path / name).write_text(text)
    name = f"{stateful['metadata']['name']}-{server_id}"
    zone = ["", "eu-central-1b", "0"][server_id - 1]  # older clusters give none
    values = {"SERVER_ID": str(server_id), "POD": name, "NAMESPACE": "default", "ZONE": zone}
    values["CORES"] = container["resources"]["requests"]["cpu"]
    secrets = {"RAY_AUTH_TOKEN", "NEO4J_AUTH"}
    assert {*values, *secrets} == {variable["name"] for variable in container["env"]}
    arguments = []
    for argument in _through_the_entrypoint(tmp_path, container["args"]):
        for variable, value in values.items():
            argument = argument.replace(f"$({variable})", value)
        argument = argument.replace("=/config/", f"={tmp_path}/")
        arguments.append(argument)
    plan = plan_launch(parse([*arguments, f"--durability_directory={tmp_path}/data"]))
    (server,) = plan.servers
    assert plan.zones.of(server_id) == zone
    # The headless service gives the pod the name that the coordination file has.
    assert server.member.host == f"{name}.{stateful['spec']['serviceName']}"
    assert plan.bolt.advertised_host.startswith(server.member.host)
    assert server.bolt_port == container["ports"][0]["containerPort"]


def _containers() -> tuple[dict[str, Any], dict[str, Any]]:
    """Those of the servers and of the backup."""
    owners = (_documents()[-1], *_documents("kubernetes-backup.yaml"))
    server, backup = (owner["spec"]["template"]["spec"]["containers"][0] for owner in owners)
    return server, backup


def test_pods_take_the_image_that_was_built_and_no_other() -> None:
    version = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["version"]
    assert f"-t rayft:{version} " in (EXAMPLES / "Dockerfile").read_text("utf-8")
    chart = yaml.safe_load((EXAMPLES / "chart/Chart.yaml").read_text("utf-8"))
    assert chart["version"] == chart["appVersion"] == version
    for container in _containers():
        assert (container["image"], container["imagePullPolicy"]) == (f"rayft:{version}", "Never")


def test_the_backups_are_those_that_their_guide_prescribes(tmp_path, capsys) -> None:
    arguments = _through_the_entrypoint(tmp_path, _containers()[1]["args"])
    flags = " ".join(arguments[2:]).replace("=", " ")
    assert f"rayft backup backups/ {flags}\n" in (ROOT / "docs/guides/backup.md").read_text("utf-8")
    with pytest.raises(SystemExit) as end:
        main([*arguments, "--help"])  # an unknown flag is refused before help is shown
    assert end.value.code == 0
    assert capsys.readouterr().out.startswith("Usage: rayft backup")


def test_a_pod_has_a_limit_on_memory_and_opens_only_bolt_to_strangers() -> None:
    resources = _containers()[0]["resources"]
    assert resources["limits"]["memory"] == resources["requests"]["memory"]
    specs = {document["kind"]: document.get("spec") for document in _documents()}
    policy, servers = specs["NetworkPolicy"], specs["StatefulSet"]["selector"]
    assert policy["podSelector"] == servers
    assert policy["ingress"] == [{"from": [{"podSelector": servers}]}, {"ports": [{"port": 7687}]}]


def test_probes_ask_about_the_pods_own_server() -> None:
    server = _containers()[0]
    paths = [server[f"{k}Probe"]["httpGet"]["path"] for k in ("readiness", "startup", "liveness")]
    assert paths == ["/health/caught-up", "/health/server", "/health/server"]


def test_only_the_first_machine_at_amazon_has_a_role_and_that_is_ours() -> None:
    """Without a profile in the file, Ray makes one with full rights over EC2 and S3."""
    cloud = yaml.safe_load((EXAMPLES / "aws.yaml").read_text("utf-8"))
    machines = {name: kind["node_config"] for name, kind in cloud["available_node_types"].items()}
    with_role = [name for name, machine in machines.items() if "IamInstanceProfile" in machine]
    assert with_role == [cloud["head_node_type"]]
    for rule in json.loads((EXAMPLES / "aws-policy.json").read_text("utf-8"))["Statement"]:
        actions = [rule["Action"]] if isinstance(rule["Action"], str) else rule["Action"]
        assert all(re.fullmatch(r"ec2:\w+", action) for action in actions)
        if rule["Resource"] == "arn:aws:ec2:*:*:instance/*":
            (value,) = rule["Condition"]["StringEquals"].values()
            assert value in (cloud["cluster_name"], "RunInstances")
