"""The cells of keys and references can be found in the graph, or the user has left them out."""

import re
import sqlite3
from contextlib import closing
from datetime import date
from random import Random

import openpyxl
import pytest

from rayft.cli.transfer.import_command import import_files
from tests.unit.transfer.import_run import Command, command

pytestmark = pytest.mark.extended(needs="generated cases")

__all__ = ["command"]

TEAMS = {"t/teams.csv": "team_id,name\n1,Reds\n2,Blues\n"}
PLAYERS = "player_id,name,team_id\n11,Ada,1\n12,Bob,2\n13,Cy,{}\n"
WIDE = "line_id,customer_id,customer_name,city,product_id,product_name,quantity\n" + "".join(
    f"{n},{n % 5},c{n % 5},town {n % 5 // 2},{n % 7},p{n % 7},{n % 3}\n" for n in range(1, 61)
)


def test_a_code_that_equals_the_id_is_a_property(command: Command) -> None:
    command.write({"stops.csv": "stop_id,stop_code,stop_name\n101,101,Harbour\n102,102,Market\n"})
    command("stops.csv")
    assert [node["stop_code"] for node in command.nodes()] == [101, 102]
    assert not command.relationships()


def test_a_foreign_key_without_its_row_is_kept_and_follows_the_file(command: Command) -> None:
    command.write({**TEAMS, "t/players.csv": PLAYERS.format(9)})
    command("t", status=1)
    assert [node.get("team_id") for node in command.nodes("Player")] == [None, None, 9]
    assert "1 reference does not fit" in command.said and "left out" not in command.said
    for team in (2, None):
        command.write({"t/players.csv": PLAYERS.format(team or "")})
        command("t")
        assert [node.get("team_id") for node in command.nodes("Player")] == [None, None, team]
        assert ("Cy HAS_TEAM Blues" in command.relationships()) == bool(team)


@pytest.mark.parametrize(
    "text",
    [
        '"Isles, North and South","IN",""\n"Westland","WL","WE"\n"Eastland","EL","EA"\n',
        "Ada,C001,north,red\nBob,C002,south,blue\nCy,C003,north,green\n",
    ],
)
def test_a_first_row_of_codes_is_no_header(command: Command, text: str) -> None:
    command.write({"lands.csv": text})
    command("lands.csv", status=1)
    assert "seems to have no header" in command.said and not command.nodes()


@pytest.mark.parametrize(
    "text",
    [
        "CARRIER,DEP,ARR\nKLM,AMS,FRA\nIberia,MAD,LIS\n",
        "seats,DEP,ARR\n180,AMS,FRA\n90,MAD,LIS\n",
    ],
)
def test_names_may_look_like_their_codes(command: Command, text: str) -> None:
    command.write({"flights.csv": text})
    command("flights.csv")
    assert [node["DEP"] for node in command.nodes()] == ["AMS", "MAD"]


def test_names_that_contradict_a_reference_rule_it_out(command: Command) -> None:
    command.write({"m/movies.csv": "movieId,title\n1,Dune\n2,Heat\n3,Up\n"})
    command.write({"m/ratings.csv": "userId,movieId,rating\n1,1,4.5\n1,2,3.5\n2,1,1.5\n"})
    command("m")
    assert re.findall(r"ratings.userId=(.*)", command.said) == ["User"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("flags", "texts"),
    [
        ("", [" x ", "NULL", "\xa0", "y"]),
        ("--null NULL", [" x ", None, "\xa0", "y"]),
        ("--trim-strings", ["x", "NULL", "", "y"]),
    ],
)
def test_text_cells_of_a_workbook_are_like_quoted_ones(command: Command, flags, texts) -> None:
    day = date(2024, 2, 29)
    book = openpyxl.Workbook()
    for row in (
        ["id", " text ", "size", "day"],
        [1, " x ", " 7 ", day],
        [2, "NULL", "NULL", "NULL"],
        ["\xa0", "\xa0"],
        [3, "\xa0", "\xa0", "\xa0"],
        [4, "y", 8, day],
    ):
        book.active.append(row)
    book.save("things.xlsx")
    command(f"things.xlsx {flags} --save-mapping m.yaml")
    for arguments in (flags, "--mapping m.yaml"):
        command.graph.run("MATCH (n) DELETE n", {})
        command(f"things.xlsx {arguments}")
        nodes = sorted(command.nodes(), key=lambda node: node["id"])
        assert [node.get("text") for node in nodes] == texts
        assert [node.get("size") for node in nodes] == [7, None, None, 8]
        assert [node.get("day") for node in nodes] == [day, None, None, day]


def test_sqlite_with_an_rtree_keys_without_case_and_latin_1(command: Command) -> None:
    with closing(sqlite3.connect("map.db")) as database:
        database.executescript("""
            CREATE VIRTUAL TABLE box USING rtree(id, x1, x2); INSERT INTO box VALUES (1, 0, 1);
            CREATE TABLE land (code TEXT COLLATE NOCASE PRIMARY KEY, name TEXT);
            CREATE TABLE town (id INTEGER PRIMARY KEY, name TEXT, land TEXT REFERENCES land);
            INSERT INTO land VALUES ('AT', 'Österreich');
            INSERT INTO town VALUES (1, CAST(x'4df6646c696e67' AS TEXT), 'at');
        """)
    command("map.db --leave-out box", status=1)
    assert "Mödling: add --encoding" in command.said
    command("map.db --leave-out box --encoding windows-1252")
    assert command.relationships() == ["Mödling HAS_LAND Österreich"] and len(command.nodes()) == 2


def test_sqlite_columns_that_differ_in_the_case_of_an_umlaut(command: Command) -> None:
    with closing(sqlite3.connect("map.db")) as database:
        database.executescript("""
            CREATE TABLE land (name TEXT COLLATE NOCASE PRIMARY KEY);
            CREATE TABLE town (name TEXT PRIMARY KEY, Ä, ä, Ö REFERENCES land, ö);
            INSERT INTO land VALUES ('AT'); INSERT INTO town VALUES ('Linz', 2, 3, 'at', 4);
        """)
    command("map.db")
    assert command.nodes("Town") == [{"name": "Linz", "Ä": 2, "ä": 3, "ö": 4}]
    assert len(command.relationships()) == 1


def test_a_graphml_key_without_an_id_is_reported(command: Command) -> None:
    command.write({"a.graphml": '<graphml>\n<key/><graph><node id="a"/></graph></graphml>'})
    command("a.graphml", status=1)
    assert "a.graphml:2: this <key> has no id" in command.said


def test_the_nodes_within_a_wide_table_are_only_offered(command: Command) -> None:
    command.write({"lines.csv": WIDE})
    command("lines.csv")
    assert len(command.nodes()) == 60 and not command.shape()
    offer = "5 nodes :Customer of customer_id, customer_name, city, add --extract lines.customer_id"
    assert offer in command.said


def test_they_are_extracted_and_a_later_file_that_disagrees_is_reported(command: Command) -> None:
    command.write({"lines.csv": WIDE})
    flags = "lines.csv --extract customer_id --extract product_id=Article"
    for more in ("", "", "--save-mapping m.yaml"):
        command(f"{flags} {more}")
    assert command.shape() == {"Line HAS_CUSTOMER Customer": 60, "Line HAS_PRODUCT Article": 60}
    assert command.nodes("Line")[0] == {"line_id": 1, "quantity": 1}
    assert command.nodes("Article")[0] == {"product_id": 1, "product_name": "p1"}
    later = WIDE.replace(",p1,", ",new,") + "61,1,other,town 0,1,new,1\n62,,nobody,,1,new,1\n"
    command.write({"lines.csv": later})
    command("--mapping m.yaml --bad-tolerance 2")
    assert command.nodes("Article")[0]["product_name"] == "new"
    assert re.findall(r"lines.csv:(\d+):", command.said) == ["62", "63"]


def test_a_table_with_the_id_alone_takes_no_values_from_extracted_nodes(command: Command) -> None:
    command.write({"s/calls.csv": "call_id,customer_id\n71,1\n72,1\n73,2\n", "s/lines.csv": WIDE})
    command("s --extract customer_id --extract product_id")
    names = {node["customer_id"]: node.get("customer_name") for node in command.nodes("Customer")}
    assert names == {number: f"c{number}" for number in range(5)}


def random_tables(rng: Random) -> dict[str, list[dict[str, str]]]:
    """Rows have a ``mark`` of their own, by which their node or relationship is found."""
    subjects = rng.sample(["stop", "user", "team", "order", "movie"], rng.randint(1, 3))
    tables = {}
    for subject in subjects:
        prefix = rng.choice(["", "", "k"])
        columns = {rng.choice(["id", f"{subject}_id", "size"]): lambda n: n}
        choices = {f"{other}_id": lambda n: rng.randint(1, 9) for other in [*subjects, "parent"]}
        choices |= {f"{subject}_code": lambda n: n, "rank": lambda n: rng.randint(1, 3)}
        choices |= {"shop_id": lambda n: n % 2, "shop_name": lambda n: f"shop {n % 2}"}
        for name in rng.sample(list(choices), rng.randint(1, 5)):
            columns.setdefault(name, choices[name])
        gaps = rng.choice([0, 0, 0.1])
        tables[f"r/{subject}s.csv"] = [
            {c: "" if rng.random() < gaps else f"{prefix}{cell(n)}" for c, cell in columns.items()}
            | {"mark": f"{subject} row {line}"}
            for line, n in enumerate([*range(1, 8), rng.choice([7, 8, 8, 8])], 2)
        ]
    return tables


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", [0, 3, 4, 5, 6, 17, 20, 22, 24, 33])  # others reach no more code
def test_random_tables_with_random_answers(command: Command, capsys, seed: int) -> None:
    rng = Random(seed)
    tables, flags = random_tables(rng), ["r"]
    for name, rows in tables.items():
        lines = [rows[0].keys(), *(row.values() for row in rows)]
        command.write({name: "".join(",".join(line) + "\n" for line in lines)})
    for _ in range(30):
        import_files([*flags, "--check-only"])
        answers = re.findall(r" add (--(?!kind \w+=skip).*)", capsys.readouterr().err)
        if not answers:
            break
        flags += rng.choice(answers).split()
    status = import_files(flags)
    said = "".join(capsys.readouterr())
    assert "left out:" not in said or not command.nodes() or "--bad-tolerance" in flags
    if tolerance := re.findall(r"add (--bad-tolerance) (\d+)", said):
        assert (status, import_files([*flags, *tolerance[0]])) == (1, 0)
        said = "".join(capsys.readouterr())
    assert re.search(r"\d nodes and \d", said), said
    left_out = "".join(re.findall(r"left out:\n((?:  .*\n)*)", said))
    found = command.graph.run(
        "MATCH (n) RETURN properties(n) AS own, [(n)-->(m) | properties(m)] AS others UNION ALL "
        "MATCH (a)-[r]->(b) RETURN properties(r) AS own, [properties(a), properties(b)] AS others",
        {},
    )
    by_mark = {own.get("mark"): (own, others) for own, others in found}
    for name, rows in tables.items():
        for line, row in enumerate(rows, 2):
            assert (f"{name}:{line}:" in left_out) != (row["mark"] in by_mark), said
            own, others = by_mark.get(row["mark"], (row, []))
            nearby = {str(value) for other in others for value in other.values()}
            for column, cell in row.items():
                is_there = str(own[column]) == cell if column in own else cell in {"", *nearby}
                is_tolerated = tolerance or "--bad-tolerance" in flags
                is_listed = re.search(f"{name}:{line}: .* {column}", said)
                assert is_there or (is_tolerated and is_listed), (row, said)
