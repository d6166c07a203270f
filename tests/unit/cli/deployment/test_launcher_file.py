"""``rayft config``: a file that Ray takes, for hosts that can form a cluster."""

import errno
import json
import shutil
from pathlib import Path

import pytest
import yaml
from ray.autoscaler._private.util import prepare_config

from rayft.actors.base.config import Coordination, Member
from rayft.actors.base.errors import RayftError
from rayft.cli.deployment.host_check import compare_files, schema_problem, start_flags
from rayft.cli.deployment.hosts import Launch
from rayft.cli.deployment.launcher_file import cluster_yaml, config

pytestmark = pytest.mark.extended(needs="other programs")

ROOT = Path(__file__).resolve().parents[4]
HOSTS = [[n, f"10.0.0.{n}", 7001] for n in (1, 2, 3)]
THREE = Coordination(tuple(Member(n, f"10.0.0.{n}", 7001) for n in (1, 2, 3)))


def test_the_repositorys_own_file_is_what_comes_out() -> None:
    assert (ROOT / "cluster.yaml").read_text("utf-8") == cluster_yaml(THREE)


@pytest.mark.parametrize("installed", [False, True])
@pytest.mark.parametrize("key", ["", "~/.ssh/key"])
def test_ray_takes_it(installed: bool, key: str, tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(cluster_yaml(THREE, key=key, installed=installed))
    assert schema_problem(file) == ""
    launch = Launch.read(file)
    assert (launch.head, launch.workers) == ("10.0.0.1", ("10.0.0.2", "10.0.0.3"))
    assert launch.key == key
    assert compare_files(launch, THREE) == []
    found = yaml.safe_load(file.read_text())
    assert bool(launch.setup) is not installed
    file.write_text(json.dumps(prepare_config(found)))  # as ray up leaves it on the head
    assert Launch.read(file).setup == launch.setup
    (start,) = found["worker_start_ray_commands"]
    assert "\n" not in start  # one command for the shell


def test_schema_problems_are_seen(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(cluster_yaml(THREE).replace("cluster_name: rayft", "cluster_nam: rayft"))
    assert "cluster_nam" in schema_problem(file)


@pytest.mark.parametrize(
    ("members", "said"),
    [
        ([[1, "127.0.0.1", 7001], [2, "127.0.0.1", 7002]], "loopback"),
        ([*HOSTS[:2], [3, "10.0.0.2", 7002]], "several servers on 10.0.0.2"),
        ([], "empty"),
    ],
)
def test_hosts_that_form_no_cluster(
    members: list[object],
    said: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("coordination.json").write_text(json.dumps(members))
    assert config([]) == 1
    assert said in capsys.readouterr().err
    assert not Path("cluster.yaml").exists()


def test_a_file_is_not_overwritten_unasked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("coordination.json").write_text(json.dumps(HOSTS))
    Path("raft.json").write_text('{"heartbeat_interval": 100}')
    assert config([]) == 1  # a start would refuse it
    assert "raft.json" in capsys.readouterr().err
    shutil.copy(ROOT / "raft.json", "raft.json")
    Path("cluster.yaml").write_text("mine")
    assert config([]) == 1
    assert "--force" in capsys.readouterr().err
    assert Path("cluster.yaml").read_text() == "mine"
    assert config(["--force", "--name=shop"]) == 0
    assert Path("cluster.yaml").read_text() == cluster_yaml(THREE, name="shop")


def test_a_new_cluster_gets_a_name_of_its_own_and_keeps_it(tmp_path, monkeypatch):
    def name_after(members, *options):
        Path("coordination.json").write_text(json.dumps(members))
        assert config(["--force", *options]) == 0
        assert schema_problem(Path("cluster.yaml")) == ""
        return start_flags(Launch.read(Path("cluster.yaml")), "").get("cluster_name")

    monkeypatch.chdir(tmp_path)
    for file in ("raft.json", "cluster.yaml"):
        shutil.copy(ROOT / file, file)
    replaced = [*HOSTS[1:], [4, "10.0.0.4", 7001]]
    first = name_after(HOSTS)
    assert first
    assert name_after(replaced) == first
    assert name_after([[1, "10.0.1.1", 7001]]) not in (None, first)
    assert name_after(replaced) is None, "an existing cluster, whose name is unknown"
    assert name_after(HOSTS, "--ssh-user=ada") is None, "a cluster without a name stays so"
    assert name_after(HOSTS, "--name=2027") == "2027"
    assert name_after(HOSTS) == "2027"
    with pytest.raises(SystemExit):
        config(["--force", "--name=a; b"])


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ({"provider": {"type": "local", "worker_ips": "10.0.0.2"}}, "provider.worker_ips"),
        ({"provider": {"type": "local", "worker_ips": []}}, "needs head_ip"),
        ({"setup_commands": "pip install rayft"}, "got `str` - at `$.setup_commands`"),
        ({"auth": {}}, "ssh_user"),
    ],
)
def test_a_wrong_shape_is_refused_with_its_place(change, said, tmp_path):
    file = tmp_path / "cluster.yaml"
    file.write_text(yaml.safe_dump(yaml.safe_load(cluster_yaml(THREE)) | change))
    with pytest.raises(RayftError) as refused:
        Launch.read(file)
    assert all(part in str(refused.value) for part in (str(file), said, "rayft config"))


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_file_that_windows_saved_is_read(encoding, tmp_path):
    file = tmp_path / "cluster.yaml"
    file.write_text(cluster_yaml(THREE), encoding, newline="\r\n")
    assert (schema_problem(file), Launch.read(file).head) == ("", "10.0.0.1")


def test_a_write_that_fails_leaves_the_earlier_file_with_its_name(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copy(ROOT / "raft.json", tmp_path)
    Path("coordination.json").write_text(json.dumps(HOSTS))
    assert config(["--name=shop"]) == 0
    before = {file: file.read_bytes() for file in tmp_path.iterdir()}

    def write_to_full_disk(file: Path, *_: str) -> None:
        file.write_bytes(b"")
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(Path, "write_text", write_to_full_disk)
    assert config(["--force", "--ssh-user=other"]) == 1
    assert {file: file.read_bytes() for file in tmp_path.iterdir()} == before
