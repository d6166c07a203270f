"""The benchmark of a request's way uses inner parts of gateway and server, and must follow them."""

import asyncio
import runpy
from pathlib import Path

import pytest

pytestmark = pytest.mark.extended(needs="subprocesses")

BENCHMARK = Path(__file__).parents[3] / "benchmarks" / "request_path.py"


def test_every_measurement_runs() -> None:
    """The benchmark itself asserts that each request is answered."""
    benchmark = runpy.run_path(str(BENCHMARK))
    benchmark["gateway"].__globals__["ROUNDS"] = 2
    asyncio.run(benchmark["gateway"](2))
    servers = benchmark["Servers"]()
    for query in benchmark["STATEMENTS"].values():
        for managed in (False, True):
            servers.measure(query, 2, managed=managed)
    leader, follower = (
        s.machine.replica.database.view() for s in (servers.leader, servers.follower)
    )
    assert leader.node_count == follower.node_count == benchmark["USERS"] + 16
