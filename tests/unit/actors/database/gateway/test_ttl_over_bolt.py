"""Time to live as its users meet it: privileges, metrics, and a database in their own process."""

from collections.abc import Iterator
from pathlib import Path

import pytest

import rayft
from rayft.actors.database.gateway.connections.metrics import Metrics
from rayft.cli.transfer.import_command import import_files
from tests.servers.gateway.running import eventually
from tests.unit.actors.database.gateway.commands.test_roles_over_bolt import (
    FORBIDDEN,
    Site,
    started_site,
)

pytestmark = pytest.mark.extended(needs="whole servers")

COMMANDS = ("ENABLE TTL EVERY '1h'", "SHOW TTL", "STOP TTL", "DISABLE TTL")
COUNT = "MATCH (n:TTL) RETURN count(n) AS count"


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with started_site() as started:
        yield started


def test_it_needs_its_privilege_and_a_view_of_the_whole_graph(site: Site) -> None:
    def codes(database: str = "shop") -> set[str]:
        return {site.code("sam", command, database) for command in COMMANDS}

    assert codes() == {FORBIDDEN}  # with ALL on the database and on its graph
    site.ask("ada", "GRANT TTL MANAGEMENT ON DATABASE shop TO sam")
    site.ask("ada", "GRANT ACCESS ON DATABASE bank TO sam")
    assert (codes(), codes("bank")) == ({""}, {FORBIDDEN})
    site.ask("ada", "DENY TRAVERSE ON GRAPH shop NODES Secret TO sam")
    assert codes() == {FORBIDDEN}


def test_the_leader_counts_what_it_deletes(site: Site) -> None:
    site.ask("ada", "CREATE (:TTL {ttl: 10 ^ 12 + 1})-[:R]->(:TTL {ttl: 10 ^ 12 + 2})")
    site.ask("ada", "ENABLE TTL")
    eventually(lambda: site.ask("ada", COUNT) == [[0]], "the expiry")
    leader = site.cluster.leader()
    text = site.cluster.wait(Metrics(site.cluster.routers[leader]).text())
    for name, value in (("nodes_deleted", 2), ("relationships_deleted", 1), ("failures", 0)):
        assert f'rayft_ttl_{name}_total{{server="{leader}"}} {value}.0' in text


def test_an_opened_database_catches_up_with_the_guides_example(tmp_path: Path) -> None:
    page = (Path(__file__).parents[5] / "docs/reference/time-to-live.md").read_text()
    with rayft.open(tmp_path) as db:
        for statement in page.partition("```cypher\n")[2].partition("```")[0].splitlines():
            db.query(statement).consume()
        db.query("ENABLE TTL EVERY '1s'").consume()
        db.query("CREATE (:TTL {ttl: timestamp() + 500})").consume()
    with rayft.open(tmp_path) as db:
        eventually(lambda: db.query(COUNT).data() == [{"count": 1}], "the expiry")
        assert db.query("SHOW TTL YIELD state, nodes, relationships").data() == [
            {"state": "enabled", "nodes": 1, "relationships": 1}
        ]


def test_a_script_with_memgraphs_statements_is_imported(tmp_path: Path) -> None:
    script = tmp_path / "graph.cypherl"
    script.write_text(
        "CREATE (:TTL {ttl: 1});\nCREATE INDEX ON :`TTL`(`ttl`);\n"
        'CREATE GLOBAL EDGE INDEX ON :(`ttl`);\nENABLE TTL EVERY "1d2h" AT "03:00:00";\nSTOP TTL;\n'
    )
    with rayft.open(tmp_path / "data") as db:
        assert import_files([str(script), "--address", db.serve()]) == 0
        assert db.query("SHOW TTL YIELD state, every, at").data() == [
            {"state": "stopped", "every": "1d2h", "at": "03:00:00"}
        ]
