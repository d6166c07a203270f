"""``export --query`` writes what the same rows give through Neo4j's driver."""

from __future__ import annotations

import neo4j
import pytest

import rayft
from rayft.actors.cli.transfer.export_command import export
from rayft.actors.tools.transfer.row_files import write_rows

QUERY = """
MATCH p = (a)<-[r]-(b) RETURN p, a, r, [b] AS list, {x: 0.0 / 0} AS map, '=1' AS text, true, null,
  -1, 1e20, date('2020-01-02'), datetime('2020-07-01T12:00[Europe/Berlin]'), duration('P1D'),
  point({x: 1, y: 2})
"""


@pytest.mark.parametrize("form", ["csv", "jsonl", "parquet"])
def test_values_of_all_kinds(tmp_path, form) -> None:
    ours, expected = tmp_path / f"ours.{form}", tmp_path / "expected"
    with rayft.open() as db, neo4j.GraphDatabase.driver(db.serve()) as driver:
        db.query("CREATE (:B:A {n: 1})-[:R {w: [1.5]}]->(:C {n: 2})")
        assert export([str(ours), "--query", QUERY, "-a", db.serve()]) == 0
        records, _, keys = driver.execute_query(QUERY)
        assert write_rows(expected, form, keys, records, raw=False) == 1
        assert export([str(ours), "--force", "--query", "CREATE ()", "-a", db.serve()]) == 1
    assert ours.read_bytes() == expected.read_bytes()


def test_only_force_replaces_a_folder_of_the_user(tmp_path, monkeypatch, capsys) -> None:
    monkeypatch.chdir(tmp_path)
    with rayft.open() as db:
        db.query("CREATE (:A)")
        address = ["-a", db.serve()]
        assert export(["graph", *address]) == 0
        (own := tmp_path / "graph" / "customers.csv").write_text("mine")
        refusals = {
            ("graph",): "such as customers.csv",
            (".", "--force"): "working",
            ("no/graph", "--force"): "does not exist",
        }
        for arguments, reason in refusals.items():
            assert export([*arguments, *address]) == 1
            assert reason in capsys.readouterr().err
        assert own.read_text() == "mine"
        assert export(["graph", "--force", *address]) == 0  # as in every release
    assert not own.exists()
