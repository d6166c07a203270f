"""The table of differences in the guide for Kuzu's users, against both databases."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

import rayft
from tests.unit.transfer.kuzu.kuzu_exports import record

GUIDE = Path(__file__).parents[3] / "docs/guides/from-kuzu.md"
ROWS = re.findall(r"^\| `(.+?)` \| `(.+?)` \| `(.+?)` \|", GUIDE.read_text("utf-8"), re.MULTILINE)
GRAPH = "CREATE (:P {name: 'Ada'})-[:K]->(:P {name: 'Bo'})-[:K]->(:P {name: 'Cy'})"


def test_the_answers_of_rayft():
    assert len(ROWS) > 10
    with rayft.open() as db:
        db.query(GRAPH)
        found = {query: json.dumps(db.query(query).single()[0]) for query, _, _ in ROWS}
        advised = db.query(
            "MATCH REPEATABLE ELEMENTS (:P {name: 'Ada'})--()--(c) "
            "RETURN [count(c), round(-1.5, 0, 'HALF_UP'), log10(100)]"
        )
        assert advised.single()[0] == [2, -2.0, 2.0]
    assert found == {query: ours for query, _, ours in ROWS}


@pytest.mark.slow
def test_the_answers_of_ladybug():
    ladybug = pytest.importorskip("ladybug")
    database = ladybug.Database(":memory:", buffer_pool_size=1 << 27, max_num_threads=1)
    connection = ladybug.Connection(database)
    for label in "PQ":
        connection.execute(f"CREATE NODE TABLE {label}(name STRING PRIMARY KEY)")
    connection.execute("CREATE REL TABLE K(FROM P TO P)")
    connection.execute(GRAPH)
    found = {query: json.dumps(connection.execute(query).get_all()[0][0]) for query, _, _ in ROWS}
    assert found == {query: theirs for query, theirs, _ in ROWS}


@pytest.mark.slow
def test_the_export_of_a_table_with_several_pairs_of_ends(tmp_path):
    ladybug = pytest.importorskip("ladybug")
    second_pair = "MATCH (a:Person {id: 1}), (c:`Big City`) CREATE (a)-[:LIKES {stars: 5}]->(c)"
    pairs = ", FROM Person TO `Big City`, FROM Post TO Post"
    with (
        ladybug.Database(str(tmp_path / "graph.lbug"), buffer_pool_size=1 << 27) as database,
        ladybug.Connection(database) as connection,
    ):
        for statement in (*record.STATEMENTS.replace("{more}", pairs).split(";"), second_pair):
            connection.execute(statement)
        with pytest.raises(RuntimeError, match="connects multiple node pairs"):
            connection.execute(f"EXPORT DATABASE '{tmp_path}/refused'")
    (program,) = re.findall(
        r"library -->\n```python\n(.*?)```", GUIDE.read_text("utf-8"), re.DOTALL
    )
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True, timeout=120)

    def imported(folder, addition="RETURN 1"):
        with rayft.open() as db:
            db.query("ALTER DATABASE neo4j SET OPTION nestedProperties true")
            db.import_files(folder)
            db.query(addition)
            return db.query(
                "MATCH (a) OPTIONAL MATCH (a)-[r]->(b) "
                "RETURN labels(a), properties(a), type(r), properties(r), labels(b), b.id "
                "ORDER BY labels(a), a.id, type(r)"
            ).data()

    whole_export = Path(record.__file__).with_name("ladybug")
    assert imported(tmp_path / "exported") == imported(whole_export, second_pair)
