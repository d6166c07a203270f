"""The table of differences in the guide for Kuzu's users, against both databases."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

import rayft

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
