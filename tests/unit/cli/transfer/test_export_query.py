"""``export`` writes the same from columns as from records, and as the handle does."""

import pytest

import rayft
from rayft.cli.transfer.export_command import export
from rayft.transfer.row_files import write_rows

pytestmark = pytest.mark.extended(needs="whole servers")

QUERY = """
MATCH p = (a)<-[r]-(b) RETURN p, a, r, [b] AS list, {x: 0.0 / 0} AS map, '=1' AS text, true, null,
  -1, 1e20, date('2020-01-02'), datetime('2020-07-01T12:00[Europe/Berlin]'), duration('P1D'),
  point({x: 1, y: 2})
"""


@pytest.mark.parametrize("form", ["csv", "jsonl", "parquet"])
def test_values_of_all_kinds(tmp_path, form) -> None:
    ours, expected = tmp_path / f"ours.{form}", tmp_path / "expected"
    with rayft.open() as db:
        db.query("CREATE (:B:A {n: 1})-[:R {w: [1.5]}]->(:C {n: 2})")
        assert export([str(ours), "--query", QUERY, "-a", db.serve()]) == 0
        result = db.query(QUERY)
        assert write_rows(expected, form, result.keys(), result.all(), raw=False) == 1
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


VALUES = [
    "datetime('2024-07-01T12:00Z')",
    "[datetime('2024-07-01T12:00[UTC]'), datetime('2024-07-01T12:00Z')]",
    "datetime('2024-07-01T12:00+01:02:03')",
    "date('9999-12-31')",
    "vector([1.5, 2], 2, FLOAT32)",
    "vector([1, 2], 2, INTEGER8)",
    "vector([9007199254740993], 1, INTEGER)",
]


@pytest.mark.sampled(2)
@pytest.mark.parametrize("form", ["csv", "jsonl", "parquet", "cypher", "graphml"])
def test_the_command_and_the_handle_write_the_same_graph(tmp_path, form) -> None:
    one, other = tmp_path / f"command.{form}", tmp_path / f"handle.{form}"
    properties = "{" + ", ".join(f"p{n}: {text}" for n, text in enumerate(VALUES)) + "}"

    def contents(path):
        return [file.read_bytes() for file in (sorted(path.iterdir()) if path.is_dir() else [path])]

    with rayft.open() as db:
        db.query(f"CREATE (:A {properties})")
        db.export(other)
        assert export([str(one), "-a", db.serve()]) == 0
        assert contents(one) == contents(other)
        db.query("MATCH (n) DELETE n")
        db.import_files(one)
        stored, expected = db.query(f"MATCH (n:A) RETURN properties(n), {properties}").single()
        assert {name: repr(stored[name]) for name in expected} == {
            name: repr(value) for name, value in expected.items()
        }
