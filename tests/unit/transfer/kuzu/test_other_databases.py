"""What people bring: exports of Kuzu, flags and scripts of Neo4j's tools, and graphs of D3."""

import json
import shutil
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest
from neo4j.time import Date, DateTime, Duration

from rayft.transfer.kuzu.values import parser_of
from tests.unit.transfer.import_run import Command, command, late_faults

pytestmark = pytest.mark.extended(needs="whole servers")

__all__ = ["command", "late_faults"]

EXPORTS = Path(__file__).parent / "kuzu_exports"
FOLDERS = ["ladybug", "kuzu", "kuzu_csv"]
FLAT = "--column Post.counts=:IGNORE --column Post.grid=:IGNORE"
ADA = {
    "id": 1,
    "name": 'Ada, "the" first \\ x',
    "zip": "01234",
    "day": "2024-02-29",
    "born": Date(1815, 12, 10),
    "seen": DateTime(2024, 2, 29, 12, 30, 0, 123_456_000),
    "wait": Duration(months=14, days=3, hours=4, milliseconds=7),
    "height": 1.625,
    "ok": True,
    "tags": ["a", "b c"],
    "scores": [1, 2],
    "uid": UUID("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
    "picture": b"\xaa\0ab",
    "address.city": "London, UK",
    "address.no": 3,
}


def links(command: Command) -> list[Any]:
    query = "MATCH (a)-[r]->(b) RETURN [a.id, type(r), properties(r), labels(b)[0], b.id] AS x"
    return command.graph.values(f"{query} ORDER BY x")


@pytest.mark.slow
@pytest.mark.parametrize("folder", FOLDERS)
def test_an_export_of_kuzu_keeps_its_keys_and_types(command: Command, folder: str) -> None:
    shutil.copytree(EXPORTS / folder, "x")
    command("x", status=1)
    assert "add --column Post.grid=:IGNORE" in command.said and not command.nodes()
    command(f"x {FLAT} --save-mapping x.yaml")
    assert "its sequences" in command.said
    for arguments in (f"x {FLAT}", "--mapping x.yaml"):  # the second finds everything again
        command(arguments)
        ada, other = command.nodes("Person")
        assert ada.pop("zoned").iso_format().startswith("2024-02-29T10:30:00.000000000+00")
        assert ada == ADA and [*map(type, ada.values())] == [type(ADA[name]) for name in ada]
        assert other == {"id": 2, "name": "", "zip": "NULL", "tags": []}
        assert command.nodes("Post") == [{"id": 1, "the text": "two"}]
        assert command.nodes("`Big City`") == [{"name": "Köln"}]
        knows = [1, "KNOWS", {"since": 2020}, "Person", 2]
        assert links(command) == [knows, knows, [2, "LIKES", {"stars": 3}, "Post", 1]]
    keys = {(rule.label, *rule.properties) for rule in command.graph.root.constraints()}
    assert keys == {("Person", "id"), ("Post", "id"), ("Big City", "name"), ("Nothing", "id")}


@pytest.mark.parametrize(
    ("file", "text", "said"),
    [
        ("Post.csv", None, "has no file with the rows of the table Post"),
        (
            "schema.cypher",
            "CREATE NODE TABLE A (id INT64);",
            "not in the format of EXPORT DATABASE",
        ),
        ("KNOWS_Person_Person.csv", "1,2,x\n", "csv:1: column 'since': 'x' is not a whole number"),
    ],
)
def test_a_damaged_export_is_named(command: Command, file: str, text: Any, said: str) -> None:
    shutil.copytree(EXPORTS / "kuzu_csv", "x")
    Path("x", file).unlink()
    command.write({} if text is None else {f"x/{file}": text})
    command(f"x {FLAT}", status=1)
    assert said in command.said


def test_an_export_names_no_file_outside_of_its_folder(command: Command) -> None:
    schema = "CREATE NODE TABLE A (id STRING, PRIMARY KEY(id));"
    copy = "COPY A FROM \"../old/A.csv\" (escape ='\\\\', delim ='|', header=true);"
    command.write({"x/schema.cypher": schema, "x/copy.cypher": copy, "old/A.csv": "id\nold\n"})
    command.write({"x/A.csv": 'a.id\n"a, \\"b\\""\n'})
    command("x")
    assert command.nodes() == [{"id": 'a, "b"'}]


@pytest.mark.parametrize(
    ("kind", "text", "value"),
    [
        ("INT64[][]", "[[1],[],[2,3]]", [[1], [], [2, 3]]),
        ("FLOAT[2]", "[0.500000,1.500000]", [0.5, 1.5]),
        ("STRING[]", "[[a,]", ["[a", ""]),
        ("MAP(STRING, INT64[])", "{a=[1,2], b=[]}", {"a": [1, 2], "b": []}),
        (
            "STRUCT(a INT8, b STRING)[]",
            "[{a: 1, b: x},{a: , b: y}]",
            [{"a": 1, "b": "x"}, {"a": None, "b": "y"}],
        ),
        ("INTERVAL", "-1 day -00:00:01.5", Duration(days=-1, milliseconds=-1_500)),
        ("DECIMAL(8, 2)", "12.50", 12.5),
    ],
)
def test_values_in_the_csv_of_kuzu(kind: str, text: str, value: Any) -> None:
    assert parser_of(kind)(text) == value


GROUPS = {"p.csv": "id:ID(P),name\n007,Ada\n8,Bo\n", "k.csv": ":START_ID(P),:END_ID(P)\n7,08\n"}


@pytest.mark.parametrize(
    "arguments",
    [
        "--id-type=INTEGER --nodes=A=p.csv --relationships=R=k.csv --skip-bad-relationships=true",
        "--nodes:A p.csv --relationships:R=k.csv --id-type actual --ignore-missing-nodes true",
        "@x.args --threads 4 --overwrite-destination --bad-tolerance=-1 --report-file=r",
    ],
)
def test_ids_of_neo4j_admin_may_be_integers(command: Command, arguments: str) -> None:
    listed = "# ids\n--id-type=integer --nodes='A=[p-q]+\\.csv'\n--relationships=R=k.csv"
    command.write({**GROUPS, "x.args": listed})
    command(arguments)
    assert links(command) == [[7, "R", {}, "A", 8]]


@pytest.mark.parametrize(
    ("flags", "row", "wanted"),
    [
        ("--trim-strings=false", "1, x ,a; b", {"s": " x ", "l": ["a", " b"]}),
        ("--trim-strings", "1, x ,a; b", {"s": "x", "l": ["a", "b"]}),
        ("--ignore-empty-strings=true", '1,"",a', {"l": ["a"]}),
        ("--ignore-extra-columns", "1,x,,more", {"s": "x"}),
        ("--legacy-style-quoting", r'1,"a\"b\\c\n",', {"s": r'a"b\c\n'}),
        ('--quote="\'"', "1,'it''s, \"x\"',", {"s": 'it\'s, "x"'}),
        (
            "--array-delimiter=U+007C --input-encoding=latin-1",
            "1,ä,a|b",
            {"s": "ä", "l": ["a", "b"]},
        ),
    ],
)
def test_flags_of_neo4j_admin_for_cells(
    command: Command, flags: str, row: str, wanted: Any
) -> None:
    Path("p.csv").write_text(f":ID,s,l:string[]\n{row}\n", "latin-1")
    command(f"--nodes A=p.csv {flags}")
    assert command.nodes() == [wanted]


@pytest.mark.parametrize("flag", ["--quote=~", "--trim-strings=maybe", "--id-type=x", "--threads"])
def test_a_wrong_flag_of_neo4j_admin(command: Command, flag: str) -> None:
    command.write(GROUPS)
    command(f"--nodes p.csv {flag}", status=2)
    assert flag.partition("=")[0] in command.said


IMPORTED = "`UNIQUE IMPORT LABEL`"
NEO4J_SHELL = f"""BEGIN
CREATE (:`A`:{IMPORTED} {{`name`:"Ada", `UNIQUE IMPORT ID`:0}});
CREATE (:`A`:{IMPORTED} {{`name`:"Bo", `UNIQUE IMPORT ID`:1}});
COMMIT
BEGIN
CREATE INDEX ON :`A`(`name`);
CREATE CONSTRAINT ON (node:{IMPORTED}) ASSERT node.`UNIQUE IMPORT ID` IS UNIQUE;
COMMIT
SCHEMA AWAIT
BEGIN
MATCH (a:A {{`UNIQUE IMPORT ID`:0}}), (b:A {{`UNIQUE IMPORT ID`:1}}) CREATE (a)-[r:`R`]->(b);
COMMIT
BEGIN
DROP CONSTRAINT ON (node:{IMPORTED}) ASSERT node.`UNIQUE IMPORT ID` IS UNIQUE;
COMMIT
"""
DUMP = """begin
create index on :`A`(`name`);
commit
begin
create (_0:`A` {`name`:"Ada"})
create (_1:`A` {`name`:"Bo"})
create _0-[:`R` {`x`:1}]->_1
;
commit"""
NEO4J_4 = """:begin
CREATE BTREE INDEX `i` FOR (n:`A`) ON (n.`name`) OPTIONS {indexConfig: {`spatial.cartesian.max`:
[1000000.0, 1000000.0]}, indexProvider: 'native-btree-1.0'};
CALL db.index.fulltext.createNodeIndex('words',['A','B'],['name'],{analyzer: 'english'});
CALL db.index.fulltext.createRelationshipIndex("links",["R"],["x", "y"]);
:commit
CALL db.awaitIndex(':`A`(`name`)');
:param rows => [{name: "Ada", text: "$rows"}]
UNWIND $rows AS row CREATE (n:A) SET n += row;
:param rows => [{name: "Bo"}]
UNWIND $rows AS row MATCH (a {text: "$rows"}) CREATE (a)-[:R]->(n:A) SET n += row;
"""


@pytest.mark.parametrize(
    "script",
    [NEO4J_SHELL, NEO4J_SHELL.replace("\n", "\r\n"), DUMP, NEO4J_4],
    ids=["apoc", "windows", "dump", "4"],
)
def test_scripts_of_older_tools(command: Command, script: str) -> None:
    command.write({"old.cypher": script})
    command("old.cypher")
    assert command.relationships() == ["Ada R Bo"]
    indexes = [one for one in command.graph.root.indexes() if one.properties]
    more = [(("A", "B"), ("name",)), (("R",), ("x", "y"))] * (script is NEO4J_4)
    assert [(one.labels, one.properties) for one in indexes] == [(("A",), ("name",)), *more]


def test_text_and_comments_in_an_older_script_stay_what_they_are(command: Command) -> None:
    text = "a\ncreate _1-[:R]->_2\n"
    command.write({"old.cypher": f"COMMIT\n// next\nBEGIN\ncreate (_1 {{s: '{text}'}});\nCOMMIT"})
    command("old.cypher")
    assert command.nodes() == [{"s": text}]


def test_a_parameter_swallows_no_statement(command: Command) -> None:
    Path("old.cypher").write_bytes(b":param x => 1\rCREATE ({x: $x});\r")
    command("old.cypher", status=1)


def test_an_error_in_an_older_script_has_its_line(command: Command) -> None:
    command.write({"old.cypher": "BEGIN\nCREATE ();\nCOMMIT\nBEGIN\nCREATE (;\n"})
    command("old.cypher", status=1)
    assert "old.cypher:5: " in command.said


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("more", "wanted"),
    [
        ({}, ["Ada LINKS Bo", "Bo LINKS Cy"]),
        ({"id": "xyz"}, ["Ada LINKS Bo", "Bo LINKS Cy"]),
        ({"group": [1, 1, 0]}, ["Ada LINKS Bo", "Bo LINKS Cy"]),
        ({"id": [2, 1, 0]}, ["Bo LINKS Ada", "Cy LINKS Bo"]),
    ],
)
def test_links_of_d3_name_positions_unless_ids(command: Command, more: Any, wanted: Any) -> None:
    nodes = [
        {"name": name, **{key: values[n] for key, values in more.items()}}
        for n, name in enumerate(["Ada", "Bo", "Cy"])
    ]
    pairs = [{"source": 0, "target": 1, "value": 4}, {"source": 1, "target": 2, "value": 9}]
    command.write({"g.json": json.dumps({"nodes": nodes, "links": pairs})})
    command("g.json --save-mapping g.yaml")
    command("--mapping g.yaml" if "group" in more else "g.json")
    assert (command.nodes("Node"), command.relationships()) == (nodes, wanted)
    assert command.graph.values("MATCH ()-[r]->() RETURN properties(r) ORDER BY r.value") == [
        {"value": 4},
        {"value": 9},
    ]


@pytest.mark.parametrize("odd", [None, "n/a", 1.0, "1"])
def test_one_odd_link_of_d3_costs_no_others(command: Command, odd: Any) -> None:
    pairs = [{"source": 0, "target": 1}, {"source": 0, "target": 2}, {"source": odd, "target": 2}]
    nodes = [{"name": name} for name in ("Ada", "Bo", "Cy")]
    command.write({"g.json": json.dumps({"nodes": nodes, "links": pairs})})
    fits = odd in (1, "1")
    command("g.json", status=int(not fits))
    if not fits:
        command("g.json --bad-tolerance 1")
    assert command.relationships() == ["Ada LINKS Bo", "Ada LINKS Cy", *["Bo LINKS Cy"] * fits]


@pytest.mark.parametrize("flags", ["", "--id index"])
def test_nodes_of_d3_that_state_their_positions_keep_them(command: Command, flags: str) -> None:
    nodes = [{"index": n, "name": name} for n, name in enumerate(["Ada", "Bo", "Cy"])]
    pairs = [{"source": 0, "target": 1}, {"source": 1, "target": 2}]
    command.write({"g.json": json.dumps({"nodes": nodes, "links": pairs})})
    command(f"g.json {flags}")
    assert (command.nodes(), command.relationships()) == (nodes, ["Ada LINKS Bo", "Bo LINKS Cy"])


def test_a_mapping_need_not_list_the_positions(command: Command) -> None:
    graph = {"nodes": [{"name": "Ada"}], "links": [{"source": 0, "target": 0}]}
    mapping = "tables: [{table: nodes, labels: [A], columns: {name: string}}]"
    command.write({"g.json": json.dumps(graph), "g.yaml": mapping})
    command("g.json --mapping g.yaml --leave-out links")
    assert command.nodes() == graph["nodes"]


@pytest.mark.parametrize(("flags", "last"), [("", " b"), ("--trim-strings", "b")])
def test_members_of_lists_keep_their_blanks(command: Command, flags: str, last: str) -> None:
    command.write({"p.csv": "id,tags:string[]\n1,a; b\n"})
    command(f"p.csv {flags} --save-mapping p.yaml")
    for arguments in (f"p.csv {flags}", "--mapping p.yaml"):
        command(arguments)
        assert [node["tags"] for node in command.nodes()] == [["a", last]]


@pytest.mark.usefixtures("late_faults")
def test_an_import_does_not_go_on_with_other_rows(command: Command) -> None:
    command.write({"p.csv": ":ID,n\n1,a,more\n2,b\n", "k.csv": ":START_ID,:END_ID\n2,9\n"})
    arguments = "--nodes A=p.csv --relationships R=k.csv --bad-tolerance 1"
    command(arguments, status=1)
    command(f"{arguments} --ignore-extra-columns", status=1)
    assert "was interrupted" in command.said and command.nodes("A") == [{"n": "b"}]
