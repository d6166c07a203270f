"""The rig does what it says: each fault is felt on the hosts, and gone afterwards."""

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.system.cluster.running import Place, eventually
from tests.system.hosts import Rig, why_not
from tests.system.nemesis.network import remove_orphans
from tests.system.nemesis.wire import Link

pytestmark = [
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
    pytest.mark.slow,
]

ASK = "ssh -o ConnectTimeout=2 {} cat /etc/hostname /proc/sys/kernel/hostname | tail -n 1"


@pytest.fixture(scope="module")
def rig() -> Iterator[Rig]:
    with Rig(hosts=2, disk_mib=16) as rig:
        yield rig


def reaches(rig: Rig, source: int, target: int) -> bool:
    """Whether one host gets an answer of another one by ssh."""
    host = rig[target]
    return rig[source].run("sh", "-c", ASK.format(host.address), status=None) == host.name


def test_hosts_have_little_in_common(rig: Rig) -> None:
    one, two = rig[1], rig[2]
    assert reaches(rig, 1, 2) and reaches(rig, 2, 1)
    for place in ("/tmp", "/run", "/dev/shm", "/home/rayft"):
        one.run("touch", f"{place}/mine")
        two.run("test", "!", "-e", f"{place}/mine")
    assert (one.disk / "rayft" / "mine").exists()
    assert len(one.run("sh", "-c", "ls -d /proc/[0-9]*").split()) < 10


def test_power_cut(rig: Rig) -> None:
    one = rig[1]
    one.run("sh", "-c", "echo kept > ~/file; echo lost > /tmp/file")
    command = one.start("sleep", "infinity")
    one.cut_power()
    assert command.wait() != 0
    assert not reaches(rig, 2, 1)
    one.switch_on()
    assert reaches(rig, 2, 1)
    assert one.run("cat", "file") == "kept"
    one.run("test", "!", "-e", "/tmp/file")


def test_cable(rig: Rig) -> None:
    one = rig[1]
    one.unplug()
    assert "NO-CARRIER" in one.run("ip", "link", "show", "eth0")
    assert not reaches(rig, 2, 1)
    one.plug()
    eventually(lambda: reaches(rig, 2, 1), "the host is reached again")


def test_links(rig: Rig) -> None:
    rig.cut([1], [2], "out")
    assert not reaches(rig, 2, 1)
    rig.set_links({(1, 2): Link(delay_ms=100)})
    began = time.monotonic()
    assert reaches(rig, 2, 1)
    assert time.monotonic() - began > 0.2  # an ssh connection takes more than one round trip
    rig[1].cut_power()
    rig[1].switch_on()
    rig.heal()
    assert reaches(rig, 2, 1) and reaches(rig, 1, 2)


def test_full_disk(rig: Rig) -> None:
    one, two = rig[1], rig[2]
    write = ["bash", "-c", "echo more > ~/more"]
    one.fill_disk()
    assert "No space left" in one.run(*write, status=None)
    two.run(*write)
    one.free_disk()
    one.run(*write)


def test_nothing_runs_on_when_the_tests_are_killed() -> None:
    with Place() as place:
        program = (
            "from tests.system.hosts import Rig\nwith Rig(hosts=1) as r: print(r.enter[1]), input()"
        )
        tests = subprocess.Popen(
            [sys.executable, "-c", program],
            cwd=place.path,
            env=place.environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        assert tests.stdout is not None
        keeper = tests.stdout.readline().decode().strip().removeprefix("--target=")
        namespace = os.readlink(f"/proc/{keeper}/ns/mnt")
        tests.kill()
        tests.communicate()
        eventually(lambda: not _processes_in(f"rayft-{tests.pid}-"), "all hosts are off")
        eventually(lambda: not Path(f"/proc/{keeper}").exists(), f"{namespace} is gone")
        remove_orphans()
        assert f"rayft-{tests.pid}-" not in subprocess.check_output(["ip", "netns"], text=True)


def _processes_in(namespaces: str) -> list[str]:
    """Ids of the processes on the hosts whose network namespaces are called so."""
    names = subprocess.check_output(["ip", "netns"], text=True).split()
    listed = [["ip", "netns", "pids", name] for name in names if name.startswith(namespaces)]
    return [p for words in listed for p in subprocess.check_output(words, text=True).split()]
