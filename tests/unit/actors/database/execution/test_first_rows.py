"""The first rows of a large result leave while the others are made."""

import pytest
from little_cluster import LittleCluster

from rayft.actors.base import limits
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Pull
from tests.support.make_request import Autocommit

ROWS = 5_000


@pytest.fixture(scope="module")
def cluster() -> LittleCluster:
    cluster = LittleCluster(1)
    cluster.write(f"UNWIND range(1, {ROWS}) AS i CREATE (:User {{id: i, name: 'somebody'}})")
    return cluster


@pytest.mark.parametrize("query", ["MATCH (n:User) RETURN n", "MATCH (n:User) RETURN n.id"])
@pytest.mark.parametrize("wanted", [-1, ROWS])
def test_the_first_piece_is_small(cluster: LittleCluster, query: str, wanted: int) -> None:
    request = cluster.submit(Autocommit, query, read_only=True, rows=wanted)
    reply = cluster.answer(request)
    assert reply.status is Status.PARTIAL
    assert 0 < len(reply.body) < 2 * limits.FIRST_REPLY_BYTES_MAX
    rows, pieces = reply.rows, 1
    while reply.status is Status.PARTIAL:
        count = wanted if wanted < 0 else wanted - rows
        reply = cluster.ask(Pull, cursor=request, rows=count)
        rows, pieces = rows + reply.rows, pieces + 1
    assert (reply.status, rows) == (Status.DONE, ROWS)
    assert pieces <= 4, "the other pieces are large"
