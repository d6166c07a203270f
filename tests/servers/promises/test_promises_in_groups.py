"""Each promise holds on each way in a database of an additional group, also after a move."""

import pytest

from tests.servers.promises.additional_group import GROUP
from tests.servers.promises.server import running
from tests.servers.promises.test_promises import (
    CASES,
    DIRECT,
    HANDED_OVER,
    USERS,
    Check,
    fill,
    has_its_database_and_dialect,
    hides_what_is_denied,
    knows_its_user,
)

pytestmark = pytest.mark.extended(needs="whole servers")

ONLY_OPENED = DIRECT  # ``rayft.open`` has no groups
# An additional group gets its users and databases from the first one. So CI checks these promises
# on each way, and the others on one way. ``make slow`` checks all pairs.
OF_THE_FIRST_GROUP = knows_its_user, hides_what_is_denied, has_its_database_and_dialect
CASES_IN_GROUPS = [
    pytest.param(
        way,
        promise,
        marks=[] if way == "operators" or promise in OF_THE_FIRST_GROUP else [pytest.mark.slow],
    )
    for way, promise in CASES
    if way not in ONLY_OPENED
]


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


@pytest.mark.sampled(2)
@pytest.mark.parametrize(("way", "promise"), CASES_IN_GROUPS)
def test_a_statement_in_an_additional_group(server, way, promise):
    promise(Check(server, way, promise in HANDED_OVER.get(way, ())))
