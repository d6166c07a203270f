"""``rayft check``: each disagreement of files and hosts is named."""

import platform
import shlex
import socket
import subprocess
import sys
from contextlib import ExitStack
from dataclasses import replace
from typing import Any

import pytest

from rayft.actors.base.config import Coordination, Member
from rayft.actors.base.errors import RayftError
from rayft.cli.deployment import host_probe
from rayft.cli.deployment.host_check import (
    compare_files,
    compare_hosts,
    start_flags,
)
from rayft.cli.deployment.host_facts import HostFacts, differences
from rayft.cli.deployment.host_probe import facts, is_of_this_host
from rayft.cli.deployment.hosts import Launch

MEMBERS = tuple(Member(n, f"10.0.0.{n}", 7001) for n in (1, 2, 3))
LAUNCH = Launch("10.0.0.1", ("10.0.0.2", "10.0.0.3"), "root", "", {}, (), (), ())
HOST = HostFacts("3.14.2", "2.61.0", "0.1.0", "a1", ("10.0.0.1",), {}, clock=0.0)


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        ({}, []),
        ({"workers": ("10.0.0.2",)}, ["server 3 is at 10.0.0.3, which is neither"]),
        ({"workers": ("10.0.0.2", "10.0.0.3", "10.0.0.9")}, ["10.0.0.9 is to be started, but no"]),
        (
            {"head": "10.0.0.2", "workers": ("10.0.0.1", "10.0.0.3")},
            ["head_ip is 10.0.0.2, but server 1"],
        ),
    ],
)
def test_files(changes: dict[str, Any], said: list[str]) -> None:
    found = compare_files(replace(LAUNCH, **changes), Coordination(MEMBERS))
    assert len(found) == len(said)
    for problem, words in zip(found, said, strict=True):
        assert words in problem


def test_flags_of_the_start_command() -> None:
    commands = ("date", "~/bin/memgraph_ha start --at-boot --port=1 --durability-directory 'a b'")
    found = start_flags(replace(LAUNCH, start=commands), "cluster.yaml")
    assert found == {"at_boot": "", "port": "1", "durability_directory": "a b"}
    with pytest.raises(RayftError, match="does not run rayft start"):
        start_flags(LAUNCH, "cluster.yaml")


@pytest.mark.parametrize(
    ("changes", "said", "fatal"),
    [
        ({}, "", False),
        ({"ray": "2.40.0"}, "it has Ray 2.40.0, and this host 2.61.0", False),
        ({"ray": ""}, "Ray is not installed", True),
        ({"python": "3.12.1"}, "it has Python 3.12.1, and this host 3.14.2", False),
        ({"rayft": "0.2.0"}, "it has rayft 0.2.0, and this host 0.1.0", False),
        ({"token": "b2"}, "another token", True),
        ({"token": ""}, "no token", True),
        ({"clock": 3600.0}, "its clock is 60 minutes ahead of", False),
        ({"clock": -10.0}, "its clock is 10 seconds behind", False),
        ({"clock": 10.0, "clock_doubt": 9.0}, "", False),
    ],
)
def test_hosts_that_are_not_alike(changes: dict[str, Any], said: str, fatal: bool) -> None:
    found = differences(HOST, replace(HOST, **changes))
    assert [said in str(problem) for problem in found] == ([True] if said else [])
    assert any(problem.fatal for problem in found) is fatal


@pytest.mark.parametrize(
    ("second", "said"),
    [
        ({}, ""),
        ({"addresses": ()}, "10.0.0.2 leads to a host whose own address is another"),
        ({"directories": {"server_2": "c0ffee"}}, "belongs to another cluster (c0ffee, not 1ead)"),
        ({"directories": {"server_3": "1ead"}}, "there is data of server_3 and none of server 2"),
        ({"directories": {"server_2": "1ead"}}, ""),
        ({"unreachable": ("10.0.0.1 port 17001",)}, "it cannot reach 10.0.0.1 port 17001: open it"),
        ({"unreachable": ("10.0.0.3 port 17001",)}, ""),  # that host is off
    ],
)
def test_hosts_as_servers(second: dict[str, Any], said: str) -> None:
    first = replace(HOST, directories={"server_1": "1ead"})
    pairs = [(MEMBERS[0], first), (MEMBERS[1], replace(HOST, **second))]
    found = compare_hosts(pairs, installs=False)
    assert found[1] == []
    assert [said in str(problem) for problem in found[2]] == ([True] if said else [])


BARE = replace(HOST, ray="", rayft="", token="")


@pytest.mark.parametrize(("first", "second"), [(HOST, BARE), (BARE, HOST), (BARE, BARE)])
def test_what_ray_up_will_install_is_not_missed(first: HostFacts, second: HostFacts) -> None:
    pairs = [(MEMBERS[0], first), (MEMBERS[1], second)]
    assert compare_hosts(pairs, installs=True) == {1: [], 2: []}
    assert compare_hosts(pairs, installs=False)[2] != []
    pairs[1] = (MEMBERS[1], replace(second, python="3.14.99"))  # which ray up does not install
    (problem,) = compare_hosts(pairs, installs=True)[2]
    assert "it has Python 3.14.99" in problem.text


@pytest.mark.parametrize("installs", [False, True])
def test_an_environment_with_another_python_is_named(installs) -> None:
    (problem,) = compare_hosts([(MEMBERS[0], replace(HOST, python="3.11.2"))], installs=installs)[1]
    assert "environment has Python 3.11.2" in problem.text
    assert problem.fatal is installs


def test_a_new_host_needs_no_python_of_that_version() -> None:
    pairs = [(MEMBERS[0], HOST), (MEMBERS[1], replace(BARE, python=""))]
    (problem,) = compare_hosts(pairs, installs=True)[2]
    assert str(problem).startswith("warning: it lacks python3.14")


@pytest.mark.parametrize(
    ("command", "version"),
    [(sys.executable, platform.python_version()), ("ada's python", "")],
    ids=["present", "missing"],
)
def test_probe_tells_the_version_of_another_python(command: str, version: str) -> None:
    def run(line: str, program: str) -> str:
        line = line.replace("python3", shlex.quote(sys.executable), 1)
        return subprocess.check_output(line, shell=True, input=program, text=True)

    assert HostFacts.ask(run, python=command).setup_python == version


def test_probe_tells_of_this_host() -> None:
    found = facts(
        {"addresses": ["127.0.0.1", "203.0.113.1", "no such name."], "directory": "/proc"}
    )
    assert found["addresses"] == ["127.0.0.1"]
    assert found["ray"] and found["python"]
    assert found["directories"] == {}
    assert not is_of_this_host("203.0.113.1")


def test_probe_tells_a_closed_firewall_from_a_server_that_is_off(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(host_probe, "CONNECT_SECONDS_MAX", 0.5)
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.socket()) for _ in range(3)]
        ports = []
        for listener in listeners:
            listener.bind(("127.0.0.1", 0))
            ports.append(["127.0.0.1", listener.getsockname()[1]])
        listeners[1].listen()
        listeners[2].listen(0)  # and full, so that it answers nobody
        for _ in range(3):
            client = stack.enter_context(socket.socket())
            client.setblocking(False)
            client.connect_ex(tuple(ports[2]))
        assert facts({"ports": ports})["unreachable"] == [f"127.0.0.1 port {ports[2][1]}"]


def test_an_answer_that_is_none() -> None:
    with pytest.raises(RayftError, match="bash: python3: command not found"):
        HostFacts.ask(lambda *_: "bash: python3: command not found")
