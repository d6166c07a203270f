"""Real gateways of several processes serve an additional group over HTTP and to the handle."""

import asyncio
import json
import pickle
import sys
from contextlib import ExitStack
from urllib.request import Request, urlopen

import pytest
from grouped import grouped_cluster
from running import free_ports, new_place

import rayft
from rayft.client.query_runner import QueryOptions
from rayft.client.transaction_session import TransactionSession

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

COUNT = "MATCH (n:Item) RETURN count(n)"


@pytest.fixture(scope="module", params=["--readers=1", "--transport=ray"])
def cluster(request):
    flags = request.param, "--bolt_num_workers=2"
    with grouped_cluster(*flags) as cluster:
        cluster.run("CREATE DATABASE shop OPTIONS {group: 1, txLogEnrichment: 'FULL'}")
        cluster.run("UNWIND range(1, 10) AS i CREATE (:Item {i: i})", "shop")
        yield cluster


@pytest.fixture
def shop(cluster):
    with rayft.connect(f"neo4j://127.0.0.1:{cluster.first_port}") as db:
        yield db.use("shop")


def test_http_takes_the_bookmarks_of_any_group(cluster):
    def post(database, statement, **more):
        url = f"http://127.0.0.1:{cluster.first_port}/db/{database}/query/v2"
        body = json.dumps({"statement": statement, **more}).encode()
        with urlopen(Request(url, body, {"Content-Type": "application/json"})) as answer:
            return json.load(answer)

    bookmarks = post("shop", "CREATE ()")["bookmarks"]
    for database, count in ("neo4j", 0), ("shop", 10):
        found = post(database, COUNT, bookmarks=bookmarks, accessMode="READ")
        assert found["data"]["values"] == [[count]]
        bookmarks += found["bookmarks"]


def test_each_process_of_a_gateway_serves_and_terminates(cluster):
    with ExitStack() as stack:
        driver = stack.enter_context(cluster.driver())
        for _ in range(24):
            session = stack.enter_context(driver.session(database="shop"))
            assert session.begin_transaction().run(COUNT).value() == [10]
        with driver.session() as session:
            ids = session.run("SHOW TRANSACTIONS WHERE database = 'shop'").value("transactionId")
            assert len({name.rpartition("-")[0] for name in ids}) == 2
            said = session.run("TERMINATE TRANSACTIONS $ids", ids=ids).value("message")
            assert said == ["Transaction terminated."] * 24


def test_the_forms_of_the_handle(shop):
    async def count():
        return (await shop.aquery(COUNT)).single()[0]

    assert asyncio.run(count()) == 10
    with pickle.loads(pickle.dumps(shop)) as copy:
        assert copy.bookmark == shop.bookmark
        assert copy.query(COUNT, read="bookmark").single()[0] == 10
    with shop.branch() as branch:
        branch.query("CREATE (:Item)")
        assert branch.query(COUNT).single()[0] == 11
    assert shop.storage_info() and shop.raft_info() and shop.schema()


def test_one_state_is_read_in_parts(shop):
    session, found = TransactionSession(shop._runner, QueryOptions(read=True, snapshot=True)), []
    for number in range(2):
        options = QueryOptions(read=True, part=(session.snapshot, number, 2))
        found += [row[0] for row in shop._runner.run("MATCH (n:Item) RETURN n.i", {}, options)]
    session.end(commit=False)
    assert sorted(found) == list(range(1, 11))


def test_a_write_counts_once_when_its_server_is_killed(cluster, shop):
    shop.query("CREATE (:Once)", transaction_id="once")
    cluster.kill_in(1, 1)
    shop.query("CREATE (:Once)", transaction_id="once")
    assert shop.outcome("once")["outcome"] == "committed"
    assert shop.query("MATCH (n:Once) RETURN count(n)").single()[0] == 1


EMBEDDED = """
import sys, rayft
for start in 1, 2:
    with rayft.connect(directory="data", port=int(sys.argv[1]), allow_user_functions=True) as db:
        shop = db.use("shop")
        if start == 1:
            db.query("CREATE GROUP")
            db.query("CREATE DATABASE shop OPTIONS {group: 1}")
            shop.register(lambda value: 2 * value, "own.twice")
        shop.query("CREATE ()")
        count = shop.query("MATCH (n) RETURN own.twice(count(n))", read=True).single()[0]
print("counted", count, flush=True)
"""


def test_servers_that_a_program_starts_have_groups_too():
    with new_place() as place:
        program = place.run_program([sys.executable, "-c", EMBEDDED, str(free_ports(3))])
        program.wait_for("^counted 4")
        place.wait_until_empty()
