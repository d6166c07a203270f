"""Ids that find no node: the import says so before it writes, and its advice helps."""

import re
import sqlite3
from contextlib import closing

import pytest

from tests.unit.transfer.import_run import Command, command, late_faults

__all__ = ["command", "late_faults"]

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("source", ["zoo.db", "--mapping zoo.yaml", "zoo"])
def test_too_many_are_known_before_the_first_write(command: Command, source: str) -> None:
    rows = [(number, 9 if number < 1200 else 1) for number in range(1500)]
    with closing(sqlite3.connect("zoo.db")) as database, database:
        database.executescript("""
            CREATE TABLE cage (id INTEGER PRIMARY KEY); INSERT INTO cage VALUES (1);
            CREATE TABLE animal (id INTEGER PRIMARY KEY, cage_id REFERENCES cage);
        """)
        database.executemany("INSERT INTO animal VALUES (?, ?)", rows)
    lines = "".join(f"{number},{cage}\n" for number, cage in rows)
    command.write({"zoo/cage.csv": "id\n1\n", "zoo/animal.csv": f"id,cage_id\n{lines}"})
    command("zoo.db --save-mapping zoo.yaml")
    command(source, status=1)
    assert not command.nodes() and not command.graph.run("SHOW CONSTRAINTS", {})
    (flag,) = re.findall(r"add (--bad-tolerance \d+)", command.said)
    command(f"{source} {flag}")
    assert command.shape() == {"Animal HAS_CAGE Cage": 300} and len(command.nodes()) == 1501


def test_ids_that_the_graph_has_are_no_reason_to_stop(command: Command) -> None:
    command.write({"a/cage.csv": "id\n1\n2\n", "b/cage.csv": "id\n3\n"})
    command.write({"b/animal.csv": "id,cage_id\n1,1\n2,2\n3,3\n"})
    command("a")
    command("b --bad-tolerance 0")
    assert command.shape() == {"Animal HAS_CAGE Cage": 3}


@pytest.mark.usefixtures("late_faults")
def test_the_advice_after_a_stop_leads_to_the_end(command: Command) -> None:
    command.write({"n.csv": "id:ID\n1\n2\n", "r.csv": ":START_ID,:END_ID\n1,2\n1,8\n1,9\n"})
    flags = "--nodes N=n.csv --relationships R=r.csv --bad-tolerance"
    command(f"{flags} 1", status=1)
    assert "raise --bad-tolerance" in command.said and "same command" not in command.said
    command(f"{flags} 2")
    assert command.shape() == {"N R N": 1} and len(command.nodes()) == 2


@pytest.mark.sampled(1)
@pytest.mark.parametrize("space", ["", "(P)"])
def test_an_end_is_the_joined_text_of_several_id_columns(command: Command, space: str) -> None:
    files = {
        "n.csv": "a:ID#,b:ID#,name\naa,11,Ada\na rather long first part,22,Bob\n",
        "r.csv": ":START_ID#,:END_ID#\naa11,a rather long first part22\n",
        "s.csv": "a:START_ID#,b:START_ID#,:END_ID#\naa,11,aa11\n",
    }
    command.write({name: text.replace("#", space) for name, text in files.items()})
    flags = "--nodes P=n.csv --relationships R=r.csv --relationships S=s.csv"
    for arguments in (flags, f"{flags} --save-mapping m.yaml", "--mapping m.yaml"):
        command(arguments)
        assert command.relationships() == ["Ada R Bob", "Ada S Ada"]
