"""Changes for a program, on real servers and gateways in one process."""

import asyncio
from collections.abc import Iterator

import pytest

import rayft
from tests.unit.client.both_kinds import KINDS, Servers, new_handle, started

pytestmark = pytest.mark.extended(needs="whole servers")

ENABLE = "ALTER DATABASE neo4j SET OPTION txLogEnrichment 'DIFF'"


@pytest.fixture(scope="module", params=KINDS)
def cluster(request: pytest.FixtureRequest) -> Iterator[Servers]:
    with started(request.param) as running:
        yield running


def test_changes_for_a_program(cluster: Servers) -> None:
    with new_handle(cluster) as db:
        with pytest.raises(rayft.QueryError, match="txLogEnrichment"):
            db.changes()
        db.query(ENABLE)
        news = db.changes(wait=0)
        db.query("UNWIND range(1, 300) AS x CREATE (:A {x: x})")
        db.query("MATCH (a:A {x: 7}) SET a.x = 0")
        first = next(iter(news))
        found = [first, *news]  # whoever leaves a loop loses nothing
        assert [change["event"]["operation"] for change in found] == ["c"] * 300 + ["u"]
        assert news.position == found[-1]["id"]
        assert list(db.changes(found[-2]["id"], wait=0)) == found[-1:]
        everything = db.changes("earliest", wait=0)
        one, other = iter(everything), iter(everything)
        assert [next(one), next(other), next(one), *other, *one] == found
        updates = db.changes("earliest", [{"select": "n", "operation": "d"}], wait=0)
        assert list(updates) == []
        newest = db.query("CALL db.cdc.current()").single()["id"]
        assert updates.position == newest, "it does not fall behind"

        async def first() -> rayft.Record:
            async for change in await db.achanges("earliest"):
                return change
            raise AssertionError

        assert asyncio.run(first()) == found[0]
