"""Each promise holds on each way in a database of a further group, also if it has moved there."""

from __future__ import annotations

import pytest

from tests.servers.promises.further_group import GROUP
from tests.servers.promises.server import running
from tests.servers.promises.test_promises import CASES, DIRECT, HANDED_OVER, USERS, Check, fill

pytestmark = pytest.mark.extended(needs="whole servers")

ONLY_OPENED = DIRECT  # ``rayft.open`` has no groups


@pytest.fixture(
    scope="module",
    params=[pytest.param(GROUP, marks=pytest.mark.slow), 0],
    ids=["created there", "moved there"],
)
def server(request, tmp_path_factory):
    with running(tmp_path_factory.mktemp("promises"), USERS, further=True) as server:
        server.handle.query(f"CREATE DATABASE main OPTIONS {{group: {request.param}}}")
        server.main, server.handle = "main", server.handle.use("main")
        fill(server, request.param)
        for name in ("main", "other") if request.param != GROUP else ():
            server.handle.query(f"ALTER DATABASE {name} SET GROUP {GROUP}")
        yield server


@pytest.mark.parametrize(("way", "promise"), [case for case in CASES if case[0] not in ONLY_OPENED])
def test_a_statement_in_a_further_group(server, way, promise):
    promise(Check(server, way, promise in HANDED_OVER.get(way, ())))
