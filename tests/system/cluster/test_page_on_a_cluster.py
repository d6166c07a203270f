"""The page for browsers, on servers with processes of their own."""

import pytest
from running import Cluster, eventually, frozen

from tests.servers.gateway.browser import opened_page

pytestmark = [pytest.mark.cluster, pytest.mark.slow]


@pytest.mark.parametrize("leader_hangs", [True, False])
def test_servers_that_hang_are_not_shown_as_up(cluster: Cluster, leader_hangs: bool) -> None:
    leader = cluster.wait_until_whole()
    own = leader % 3 + 1 if leader_hangs else leader
    first, second = (cluster.pid(server) for server in {1, 2, 3} - {own})
    with opened_page() as page:
        page.goto(f"http://{cluster.address(own)}/#cluster")
        page.get_by_text("3 of 3 servers are up.").wait_for()
        with frozen(first), frozen(second):
            page.get_by_text("1 of 3 servers are up. No leader answers").wait_for()
            assert "The cluster has lost its majority" in page.inner_text(".outage")
        page.get_by_text("3 of 3 servers are up.").wait_for()


def test_stop_ends_a_statement_between_its_batches(cluster: Cluster) -> None:
    cluster.wait_until_whole()
    batches = "UNWIND range(1, 1000000) AS x CALL () { CREATE (:Batch) } IN TRANSACTIONS OF 1 ROW"
    count = "MATCH (n:Batch) RETURN count(n)"
    running = "SHOW TRANSACTIONS YIELD currentQuery WHERE currentQuery STARTS WITH 'UNWIND'"
    with opened_page() as page:
        page.goto(f"http://{cluster.address(1)}/")
        page.get_by_label("Cypher query").fill(batches)
        page.keyboard.press("Control+Enter")
        eventually(lambda: cluster.read(1, count)[0][0], "a batch is committed")
        page.get_by_role("button", name="Stop").click()
        page.get_by_text("What was committed stays").wait_for()
        eventually(lambda: not cluster.read(1, running), "the statement has ended")
    assert 0 < cluster.read(1, count)[0][0] < 1_000_000
