"""What the set-up of ``ray up`` does with a host's files and Pythons."""

import ast
import hashlib
import json
import os
import shutil
import subprocess
import sysconfig
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from rayft.actors.base.config import Coordination, Member
from rayft.cli.deployment import host_environment, host_probe, hosts
from rayft.cli.deployment.host_environment import PYTHON_COMMAND, installed_python
from rayft.cli.deployment.host_facts import HostFacts
from rayft.cli.deployment.launcher_file import cluster_yaml

pytestmark = pytest.mark.extended(needs="other programs")

TEXT = cluster_yaml(Coordination(tuple(Member(n, f"10.0.0.{n}", 7001) for n in (1, 2))))
SOURCE = ["actors/cli.py", "graph/kept.py", "coordination.json"]
REMOVED = ["actors/cli/main.py", "actors/cli/__pycache__/main.pyc", "graph/removed.py"]
OWN = ["administrator", "tls/graph/host.key"]  # what only the host has
HEAD = HostFacts("3.14.1", "2.61.0", "1.0", "", (), {}, 0.0)
# It runs the command in the worker's home on this machine.
SSH = """#!/bin/bash
while [[ $1 == -* ]]; do shift 2; done
shift; export HOME={home}; cd; exec sh -c "$*"
"""


def write(folder: Path, names: list[str], text: str = "") -> None:
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
        (folder / name).chmod(0o700)


def files(folder: Path) -> dict[str, str]:
    found = (path for path in folder.rglob("*") if path.is_file())
    return {str(path.relative_to(folder)): path.read_text() for path in found}


@pytest.mark.skipif(shutil.which("rsync") is None, reason="needs rsync")
def test_the_source_is_replaced_on_all_hosts_and_other_files_stay(tmp_path, monkeypatch):
    head = tmp_path / "head"
    worker = tmp_path / "worker"
    for home in (head, worker):
        write(home / "rayft/files", [*SOURCE[1:], *REMOVED, *OWN], "old")
    write(worker / "rayft/files", ["host.crt"], "old")
    write(worker, [".bashrc"])
    write(head / "rayft/upload", SOURCE, "newer")
    write(tmp_path, ["bin/ssh"], SSH.format(home=worker))
    monkeypatch.setenv("HOME", str(head))
    monkeypatch.setenv("PATH", f"{tmp_path / 'bin'}:{os.environ['PATH']}")

    given = yaml.safe_load(TEXT)
    (command,) = given["initialization_commands"]
    for _ in range(2):
        subprocess.run(["bash", "-c", command], check=True)
    expected = dict.fromkeys(SOURCE, "newer") | dict.fromkeys(OWN, "old")
    assert files(head / "rayft/files") == expected
    assert not (head / "rayft/upload").exists()

    given["file_mounts"] = {path: path for path in given["file_mounts"]}  # as Ray leaves them
    (tmp_path / "bootstrap.yaml").write_text(json.dumps(given))
    launch = replace(hosts.Launch.read(tmp_path / "bootstrap.yaml"), setup=("true",))

    def is_set_up_again() -> bool:
        said = []
        hosts._set_up(launch, hosts.Shell("worker", ""), HEAD, said.append)
        return bool(said)

    assert is_set_up_again()
    assert files(worker / "rayft/files") == expected | {"host.crt": "old"}
    assert not (worker / "rayft/files/actors/cli").exists()
    assert not is_set_up_again()
    (head / "rayft/files/graph/kept.py").unlink()
    assert is_set_up_again()


def test_hosts_get_the_python_that_rayft_runs_under():
    assert sysconfig.get_python_version() == host_environment.PYTHON_VERSION


def test_a_python_in_an_environment_or_without_venv_is_passed_over(tmp_path):
    write(tmp_path, [f"{name}/bin/{PYTHON_COMMAND}" for name in ("venv", "good")], "#!/bin/sh\n")
    write(tmp_path, [f"debian/bin/{PYTHON_COMMAND}"], "#!/bin/sh\nexit 1\n")
    write(tmp_path, ["venv/pyvenv.cfg"])
    unfit = f"{tmp_path}/none:{tmp_path}/venv/bin:{tmp_path}/debian/bin"
    assert installed_python(unfit) is None
    assert (
        installed_python(f"{unfit}:{tmp_path}/good/bin") == tmp_path / "good/bin" / PYTHON_COMMAND
    )


def test_a_host_that_cannot_fetch_python_is_told_what_to_do(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(host_environment, "_pip", lambda _: [tmp_path / "no pip"])
    with pytest.raises(SystemExit, match=f"could not be fetched.*install {PYTHON_COMMAND}"):
        host_environment.make_environment(tmp_path / "venv")
    assert not list((tmp_path / "venv").iterdir())


@pytest.mark.parametrize("has_rayft", [False, True])
def test_a_new_host_gets_the_versions_of_the_head(has_rayft, tmp_path, monkeypatch):
    worker = tmp_path / "worker"
    write(worker, [".bashrc"], 'PATH="$HOME/bin:/usr/bin:/bin"; unset PIP_CONSTRAINT')
    write(worker, ["bin/rayft" if has_rayft else "bin/other"])
    write(tmp_path, ["bin/ssh"], SSH.format(home=worker))
    monkeypatch.setenv("PATH", f"{tmp_path / 'bin'}:{os.environ['PATH']}")
    setup = f"echo ${host_environment.RELEASE_VARIABLE} $(cat /dev/null $PIP_CONSTRAINT) > versions"
    launch = hosts.Launch("head", ("worker",), "", "", {}, (), (setup,), ())
    hosts._set_up(launch, hosts.Shell("worker", ""), HEAD, print)
    versions = (worker / "versions").read_text().split()
    assert versions == ([] if has_rayft else ["3.14.1", "ray==2.61.0"])
    assert not list(worker.glob("*constraints*"))


@pytest.mark.parametrize(
    ("wanted", "fetchable", "used"),
    [
        ("", ["3.14"], "first"),
        ("3.14.1", ["3.14.1"], "second"),
        ("3.14.2", ["3.14.2"], "fetched 3.14.2"),
        ("3.14.2", ["3.14"], "first"),
    ],
)
def test_the_wanted_release_of_python_comes_first(wanted, fetchable, used, tmp_path, monkeypatch):
    def python(name: str, release: str) -> Path:
        script = f'#!/bin/sh\nif [ $1 = -c ]; then echo {release}; else echo {name} > "$3"; fi'
        write(tmp_path, [f"{name}/bin/{PYTHON_COMMAND}"], script)
        return tmp_path / name / "bin" / PYTHON_COMMAND

    def fetch(_: Path, version: str) -> Path:
        if version not in fetchable:
            raise OSError("no such package")
        return python(f"fetched {version}", version)

    installed = python("first", "3.14.9"), python("second", "3.14.1")
    monkeypatch.setenv("PATH", os.pathsep.join(str(one.parent) for one in installed))
    monkeypatch.setattr(host_environment, "_fetch_python", fetch)
    host_environment.make_environment(tmp_path / "venv", wanted)
    assert (tmp_path / "venv").read_text().strip() == used


@pytest.mark.parametrize("program", [host_environment, host_probe])
def test_the_programs_for_hosts_suit_an_old_python3(program):
    """An old Python evaluates annotations, and can neither subscript ``list`` nor unite types."""
    tree = ast.parse(Path(program.__file__).read_text(), feature_version=(3, 6))
    nodes = list(ast.walk(tree))
    assert "__future__" not in [node.module for node in nodes if isinstance(node, ast.ImportFrom)]
    annotations = [
        getattr(node, name, None) for node in nodes for name in ("annotation", "returns")
    ]
    assert not [ast.unparse(a) for a in annotations if isinstance(a, ast.BinOp | ast.Subscript)]


@pytest.mark.skipif(shutil.which("dpkg-deb") is None, reason="needs apt")
def test_a_dead_apt_repository_does_not_keep_pip_away(tmp_path, monkeypatch):
    control = (
        "Package: python3-pip-whl\nVersion: 1\nArchitecture: all\nMaintainer: m\nDescription: d\n"
    )
    write(tmp_path, ["package/DEBIAN/control"], control)
    write(tmp_path, ["package/wheels/pip-1-py3-none-any.whl"], "the wheel")
    (tmp_path / "package/DEBIAN").chmod(0o755)
    (tmp_path / "alive").mkdir()
    package = tmp_path / "alive/pip.deb"
    subprocess.run(["dpkg-deb", "--build", tmp_path / "package", package], check=True)
    digest = hashlib.sha256(package.read_bytes()).hexdigest()
    listed = f"{control}Filename: ./pip.deb\nSize: {package.stat().st_size}\nSHA256: {digest}\n"
    write(tmp_path, ["alive/Packages"], listed)
    sources = [f"deb [trusted=yes] copy:{tmp_path}/{name} ./\n" for name in ("dead", "alive")]
    write(tmp_path, ["etc/sources.list"], "".join(sources))
    settings = f'Dir::Etc "{tmp_path}/etc"; Dir::State::status "/dev/null"; APT::Sandbox::User "";'
    write(tmp_path, ["apt.conf"], settings)
    monkeypatch.setenv("APT_CONFIG", str(tmp_path / "apt.conf"))
    assert host_environment.download_pip_wheel(tmp_path / "scratch").read_text() == "the wheel"
