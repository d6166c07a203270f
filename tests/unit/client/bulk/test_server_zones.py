"""Imports from a client whose rules for time zones are not those of the server."""

import subprocess
import sys
from datetime import datetime
from pathlib import Path

import pytest
import pytz

import rayft

pytestmark = pytest.mark.extended(needs="subprocesses")

# A server for which Berlin has the rules of Tokyo, and which lacks Paris.
SERVER = """
import sys, pytz
open_resource = pytz.open_resource
others = {"Europe/Berlin": "Asia/Tokyo", "Europe/Paris": "Nowhere"}
pytz.open_resource = lambda name: open_resource(others.get(name, name))
sys.path += sys.argv[1:]
answers, sys.stdout = sys.stdout, sys.stderr
from bolt_cluster import BoltCluster
with BoltCluster(1) as cluster:
    cluster.leader()
    print(cluster.address(), file=answers, flush=True)
    sys.stdin.read()
"""
AT = pytz.timezone("Europe/Berlin").localize(datetime(2027, 1, 15, 9))
ROWS = [{"at": AT, "list": [AT]}]
STORED = "2027-01-15T17:00:00+09:00[Europe/Berlin]"


@pytest.fixture(scope="module")
def db():
    folders = Path(__file__).parents[2] / "actors", Path(__file__).parents[4]
    command = [sys.executable, "-c", SERVER, *folders]
    with (
        subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        ) as server,
        rayft.connect(f"bolt://{server.stdout.readline().strip()}") as db,
    ):
        yield db


def stored(db, pattern):
    return [text for (text,) in db.query(f"MATCH {pattern} RETURN toString(e.at)")]


def test_a_key_gives_one_node(db):
    db.query("CREATE CONSTRAINT FOR (e:Keyed) REQUIRE e.at IS UNIQUE")
    ends = {"start": ("Keyed", "at"), "end": ("Keyed", "at")}
    db.import_relationships([{"at": AT}], "TO", **ends, missing_nodes="create")
    db.query("MERGE (:Keyed {at: $at})", at=AT)
    db.import_nodes(ROWS, "Keyed", key="at")
    db.import_relationships([{"at": AT}], "TO", **ends)
    db.refresh_nodes(ROWS, "Keyed", key="at")
    assert stored(db, "(e:Keyed)") == stored(db, "(e:Keyed)-->()") == [STORED]


def test_rows_without_a_key_are_found_again(db):
    db.import_nodes(ROWS, "Plain")
    db.import_nodes(ROWS, "Plain")
    db.query("MERGE (:Plain {at: $at, list: [$at]})", at=AT)
    assert stored(db, "(e:Plain)") == [STORED]


@pytest.mark.slow
def test_a_parquet_file_gets_the_offsets_of_parameters(db, tmp_path):
    arrow = pytest.importorskip("pyarrow")
    path = tmp_path / "filed.parquet"
    pytest.importorskip("pyarrow.parquet").write_table(arrow.Table.from_pylist(ROWS), path)
    for _ in range(2):
        db.import_files(nodes={"Filed": path})
    db.query("MERGE (:Filed {at: $at, list: [$at]})", at=AT)
    assert stored(db, "(e:Filed)") == [STORED]


@pytest.mark.slow
def test_a_zone_that_the_server_lacks_keeps_its_offset(db):
    db.import_nodes([{"at": AT.astimezone(pytz.timezone("Europe/Paris"))}], "Unknown")
    assert stored(db, "(e:Unknown)") == ["2027-01-15T09:00:00+01:00[Europe/Paris]"]
