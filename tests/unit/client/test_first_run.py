"""What a tool meets when it uses the handle for the first time."""

from importlib import metadata

import pytest

import rayft

pytestmark = pytest.mark.extended(needs="whole servers")


def test_the_package_has_its_version() -> None:
    assert rayft.__version__ == metadata.version("rayft")


def test_an_empty_database_suspects_no_misspelling() -> None:
    read = "MATCH (f:File)-[:DEFINES]->(s:Symbol) RETURN s.name"
    write = "MERGE (f:File {path: 'a'}) WITH f MATCH (f)-[:DEFINES]->(s:Symbol) DETACH DELETE s"
    with rayft.open() as db:
        db.query("CREATE CONSTRAINT FOR (f:File) REQUIRE f.path IS UNIQUE")
        queries = (read, f"EXPLAIN {read}", write, read)
        notes = [db.query(text).summary.get("notifications", ()) for text in queries]
    assert list(map(len, notes)) == [0, 3, 0, 3]
