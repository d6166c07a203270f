"""How many readers a machine's cores and a server's load call for."""

import os
from pathlib import Path

import pytest

from rayft.actors.database.readers.sizing import (
    CORES_VARIABLE,
    KEPT_SECONDS,
    Demand,
    gateways_afforded,
    gateways_wanted,
    readers_max,
    usable_cores,
)


@pytest.mark.parametrize(
    ("cores", "servers", "most"),
    [(1, 1, 0), (2, 1, 0), (2, 3, 0), (4, 1, 2), (4, 3, 0), (8, 3, 1), (32, 1, 23), (32, 3, 8)],
)
def test_the_servers_of_a_machine_share_its_cores(cores: int, servers: int, most: int) -> None:
    assert readers_max(cores, servers) == most


@pytest.mark.parametrize(
    ("groups", "files", "cores"),
    [
        ("0::/a/b", {"a/b/cpu.max": "max 100000\n"}, 32),
        ("0::/a/b", {"a/b/cpu.max": "800000 100000\n", "a/cpu.max": "450000 100000\n"}, 4),
        ("0::/unseen", {"cpu.max": "50000 100000\n"}, 1),
        ("3:cpu,cpuacct:/", {"cpu/cpu.cfs_quota_us": "600\n", "cpu/cpu.cfs_period_us": "100\n"}, 6),
        ("3:cpu,cpuacct:/", {"cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100\n"}, 32),
    ],
)
def test_a_cgroup_limits_the_cores(
    groups: str, files: dict[str, str], cores: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(32)), raising=False)
    placed = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in {"proc/self/cgroup": groups, **placed}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert usable_cores(tmp_path) == cores
    monkeypatch.setenv(CORES_VARIABLE, "3")
    assert usable_cores(tmp_path) == min(cores, 3)


def test_demand_ignores_one_short_read_and_outlasts_a_pause() -> None:
    demand = Demand()
    assert [demand.wanted(running, 0.0, 3, 0.0) for running in (0, 1, 0)] == [0, 0, 0]
    assert [demand.wanted(2, 0.0, 3, 1.0) for _ in range(20)][-1] == 2
    assert [demand.wanted(50, 0.0, 3, 2.0) for _ in range(20)][-1] == 3
    assert [demand.wanted(0, 0.0, 3, 3.0) for _ in range(50)][-1] == 3
    assert demand.wanted(0, 0.0, 3, 4.0 + KEPT_SECONDS) == 0
    assert demand.wanted(0, 0.0, 30, 5.0 + KEPT_SECONDS) == 1


@pytest.mark.parametrize(("busy", "readers"), [(0.1, 0), (0.5, 1), (2.4, 4)])
def test_demand_follows_the_time_of_small_reads(busy: float, readers: int) -> None:
    demand = Demand()
    assert [demand.wanted(0, busy * second, 3 + readers // 4, second) for second in range(30)][
        -1
    ] == readers


@pytest.mark.parametrize(
    ("cores", "servers", "readers", "gateways"),
    [(2, 1, None, 1), (7, 1, None, 1), (8, 1, 0, 2), (32, 3, None, 2), (2, 1, 1, 1), (2, 1, 4, 2)],
)
def test_gateways_follow_cores_and_readers(
    cores: int, servers: int, readers: int | None, gateways: int
) -> None:
    assert gateways_wanted(cores, servers, readers) == gateways


@pytest.mark.parametrize(("gib", "servers", "most"), [(1, 3, 1), (2, 1, 1), (4, 1, 3), (16, 3, 4)])
def test_a_small_container_on_a_large_host_gets_few_gateways(gib, servers, most) -> None:
    assert gateways_afforded(gib * 2**30, servers) == most
