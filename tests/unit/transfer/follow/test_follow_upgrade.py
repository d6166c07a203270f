"""A graph that the last release has followed goes on with this version, and loses nothing."""

import subprocess
import sys
from pathlib import Path

import pytest

import rayft
from tests.support.follow_workload import SHOP, dump, fresh_import, rows

pytestmark = pytest.mark.slow

RELEASE = "52c0268a1"
ROOT = Path(__file__).parents[4]
FOLLOW = """
import os, sys
import rayft
assert rayft.__file__.startswith(os.getcwd())
with rayft.open(sys.argv[1]) as db, db.follow(sys.argv[2]):
    db.query("MATCH (n) WHERE NOT n:RayftImport SET n.mine = true")
    db.query("MATCH ()-[r]->() SET r.mine = true")
"""
MORE = """
CREATE TABLE logs (id int PRIMARY KEY, customer_id int); INSERT INTO logs VALUES (1, 2), (2, 9);
CREATE TABLE readings (place text, level real); ALTER TABLE readings REPLICA IDENTITY FULL;
INSERT INTO readings VALUES ('a', 7.3), ('a', 7.3), ('b', 0.1);
ALTER TABLE orders REPLICA IDENTITY FULL, ADD twice int GENERATED ALWAYS AS (2 * id) STORED
"""
UNMARKED = """
RETURN COUNT { (n WHERE n.mine IS NULL AND NOT n:RayftImport) },
    COUNT { ()-[r WHERE r.mine IS NULL]->() }
"""


@pytest.mark.filterwarnings("ignore:the graph lacks")
def test_a_graph_of_the_last_release_goes_on(source, tmp_path):
    archive = subprocess.run(
        ["git", "archive", RELEASE], cwd=ROOT, capture_output=True, check=False
    )
    if archive.returncode:
        pytest.skip("the repository's history is missing")
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=tmp_path, check=True)
    source.run(SHOP + MORE)
    folder = tmp_path / "followed"
    subprocess.run([sys.executable, "-c", FOLLOW, folder, source.address], cwd=tmp_path, check=True)
    source.run("UPDATE logs SET id = id + 10; INSERT INTO customers VALUES (3)")
    with rayft.open(folder) as db, db.follow(source.address) as follower:
        for change in (
            "UPDATE orders SET buyer = buyer",
            "ALTER TABLE customers RENAME TO clients",
        ):
            source.run(change)
            assert follower.catch_up() == 1
            assert rows(db, UNMARKED) == [[1, 0]]  # the new customer
            if "UPDATE" in change:
                assert dump(db) == fresh_import(source.address)
        assert rows(db, "MATCH (:Log)-->(c:Client) RETURN c.id") == [[2]]
