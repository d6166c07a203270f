"""Each cell is stored under its own name, or the import stops before its first write.

Python's ``csv`` and ``json`` and openpyxl say what a file has. No test here reads the report.
"""

import csv
import json
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from typing import Any

import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from tests.unit.transfer.import_run import Command, command

__all__ = ["command"]

Rows = list[list[str]]
Record = dict[str, Any]
Drawn = tuple[str, list[Record]]  # the arguments of an import, and what its files have

NAMES = ["owner", "place", "rdfs:label", "survey:date", "addr:city", "rdf:type", "colour"]


def drawn_rows(rng: Random, mark: str = "a") -> Rows:
    """A header and rows, in which no text occurs twice."""
    header = ["name", *rng.sample(NAMES[:2] if rng.random() < 0.5 else NAMES, 2)]
    count = rng.randint(4, 30)
    return [header, *([f"{mark} {c}x{n}" for c in range(3)] for n in range(count))]


def written(name: str, rows: Rows, *, delimiter: str = ",") -> list[Record]:
    """Write a CSV file or a workbook whose first row is the header, and read it again."""
    path = Path(name)
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.suffix == ".xlsx":
        book = openpyxl.Workbook()
        for row in rows:
            book.active.append([cell or None for cell in row])
        book.save(path)
        header, *found = openpyxl.load_workbook(path).active.values
    else:
        with path.open("w", newline="") as file:
            csv.writer(file, delimiter=delimiter).writerows(rows)
        with path.open(newline="") as file:
            header, *found = csv.reader(file, delimiter=delimiter)
    names = [cell or f"column {n}" for n, cell in enumerate(header, 1)]
    return [{n: cell for n, cell in zip(names, row, strict=False) if cell} for row in found]


def any_table(rng: Random, rows: Rows) -> Drawn:
    name = rng.choice(["things.csv", "things.xlsx"])
    return name, written(name, rows)


def remarks_beside(rng: Random) -> Drawn:
    width = rng.randint(1, 3)
    rows = [[*row[:width], "", ""] for row in drawn_rows(rng)]
    rng.choice(rows[2:])[-2:] = ["check", "twice"]
    return any_table(rng, rows)


def odd_last_row(rng: Random) -> Drawn:
    rows = [["amount", "note"], *([f"{10 * n}", f"paid {n}"] for n in range(1, rng.randint(3, 9)))]
    return any_table(rng, [*rows, [rng.choice(["12.5", "-3.25", "7.75"]), ""]])


def near_total(rng: Random) -> Drawn:
    amounts = [rng.randint(5_000, 9_000) for _ in range(4)]
    rows = [["firm", "sales"], *([f"firm {n}", str(one)] for n, one in enumerate(amounts))]
    return any_table(rng, [*rows, ["Total", str(sum(amounts) + rng.choice([1, -2]))]])


def row_numbers(rng: Random) -> Drawn:
    header, *rows = drawn_rows(rng)
    return any_table(rng, [["index", *header], *([str(n), *row] for n, row in enumerate(rows))])


def reordered_parts(rng: Random) -> Drawn:
    first = [["name", "owner", "rdfs:label"], *drawn_rows(rng)[1:]]
    order = rng.choice([(0, 2, 1), (2, 1, 0), (1, 2, 0)])
    second = [[row[n] for n in order] for row in [first[0], *drawn_rows(rng, "b")[1:]]]
    records = written("a.csv", first) + written("b.csv", second, delimiter=rng.choice(",;"))
    return "--nodes Thing=a.csv,b.csv", records


def partitions(rng: Random) -> Drawn:
    part = rng.choice(["part-00000", "data_0", "things"])
    records = []
    for year in ("2024", "2025"):
        rows = [NAMES[:2], *(row[:2] for row in drawn_rows(rng, year)[1:])]
        found = written(f"things/year={year}/land=at/{part}.csv", rows)
        records += [{**one, "year": year, "land": "at"} for one in found]
    return "things", records


def json_lines(rng: Random) -> Drawn:
    header, *rows = drawn_rows(rng)
    header[1:] = rng.sample(NAMES[2:], 2)
    lines = [json.dumps(dict(zip(header, row, strict=True))) for row in rows]
    Path("things.jsonl").write_text("\n".join(lines))
    return "things.jsonl", list(map(json.loads, lines))


def lists_and_fields(rng: Random) -> Drawn:
    document: Record = {f"BOARD0{n}": [{"name": f"member {n}"}] for n in range(rng.randint(1, 4))}
    records = [{**rows[0], "list": key} for key, rows in document.items()]
    Path("things.json").write_text(json.dumps({**document, "source": "our books"}))
    return "things.json", [*records, {"source": "our books"}]


def subfolder(rng: Random) -> Drawn:
    other = rng.choice(["things/more/others.csv", "things/others.dat"])
    return "things", written("things/a.csv", drawn_rows(rng)) + written(other, drawn_rows(rng, "b"))


def cells_above(rng: Random) -> Drawn:
    rows = [[*row, "x", "y"][:5] for row in drawn_rows(rng)]
    rows = [["rate", "1.25"], [*rows[0][:3], "p", "q"], *rows[1:]]
    name, _ = any_table(rng, rows)
    return name, [{"rate": "1.25"}]


def stored(command: Command) -> Iterator[set[tuple[str, str]]]:
    for node in command.nodes():
        yield {(name, str(value).removesuffix(".0")) for name, value in node.items()}


ORDINARY = [remarks_beside, odd_last_row, near_total, row_numbers, reordered_parts, partitions]
ORDINARY += [json_lines, lists_and_fields]


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("draw", [*ORDINARY, subfolder, cells_above])
def test_every_cell_is_stored_or_nothing(
    command: Command, draw: Callable[..., Drawn], seed
) -> None:
    arguments, records = draw(Random(seed))
    command(arguments, status=0 if draw in ORDINARY else None)
    nodes = list(stored(command))
    if nodes or draw in ORDINARY:
        assert len(nodes) == len(records)
        for record in records:
            assert any(node >= record.items() for node in nodes), record


@pytest.mark.parametrize(
    "text",
    [
        "Staff, March 2024\n\nid,name,pay,land\n1,Ada,2,at\n2,Bob,3,ch\n",
        "Staff\nMarch 2024\nid,name,pay,land\n1,Ada,2,at\n2,Bob,3,ch\n",
        "# exported: 2024-01-01,12:00\nid,name,pay,land\n1,Ada,2,at\n2,Bob,3,ch\n",
        "Staff,,,\nid,name,pay,land\n1,Ada,2,at\n2,Bob,3,ch\nTotal,,5,\n",
        "Person,,Job,\nid,name,pay,land\n1,Ada,2,at\n2,Bob,3,ch\n",
        "id,name,pay,land\n1,Ada,2,at\n\ufeffid,name,pay,land\n2,Bob,3,ch\n",
    ],
)
def test_titles_and_totals_need_no_word(command: Command, text: str) -> None:
    command.write({"staff.csv": text})
    command("staff.csv")
    assert [(node["id"], node["pay"]) for node in command.nodes()] == [(1, 2), (2, 3)]


@pytest.mark.parametrize(
    "text",
    [
        "Our staff\nMarch 2024\nname,town\nAda,Linz\nBob,Graz\n",
        "Our staff\nConfidential\nname,town,role,team\nAda,Linz,a,b\nBob,Graz,c,d\n",
        "Our staff\nConfidential\nname,pay\nAda,\nBob,3\n",
        "name:ID,:TYPE\nAda,\nBob,\n",
    ],
)
def test_tables_of_words_need_no_flag(command: Command, text: str) -> None:
    command.write({"staff.csv": text})
    command("staff.csv")
    assert [node["name"] for node in command.nodes()] == ["Ada", "Bob"]


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("code,owner,company\nx1,Ada,Acme\n", "code,company,boss\nx2,Zeta,Bob\n"),
        ("code,owner,company\nx1,Ada,Acme\n", "code,owner\nx2,Bob\n"),
        ("code,owner,company\nx1,Ada,Acme\ncode,company,owner\nx2,Zeta,Bob\n", "3,Cy,Beta\n"),
        ("owner,company\nAda,Acme\n", "Inhaber,Firma\nBob,Zeta\n"),
        ("id,name\n", "key,person\n1,Ada\n"),
        ("code:ID,name\n", "code,name\nx1,Ada\n"),
    ],
)
def test_parts_with_other_columns_are_refused(command: Command, first: str, second: str) -> None:
    command.write({"a.csv": first, "b.csv": second})
    command("--nodes Stake=a.csv,b.csv", status=1)
    assert not command.nodes()


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("name,age\nAda,36\n", "Bob,7\nCy,8\n"),
        ("name,age\n", "Ada,NA\nBob,7\nCy,8\n"),
        ("name,age\n", "Ada,\nBob,7\nCy,8\n"),
        ("name:ID,town\nAda,Linz\n", "Bob,Graz\nCy,Wels\n"),
        ("name:ID,zip\n", "Ada,SW1A\nBob,10115\nCy,80331\n"),
        ("id,name,zip\n", "1,Ada,SW1A\n2,Bob,10115\n3,Cy,80331\n"),
        ("code,name\nP001,Ada\n", "P002,Bob\nP003,Cy\n"),
    ],
)
def test_a_later_part_needs_no_header(command: Command, first: str, second: str) -> None:
    command.write({"a.csv": first, "b.csv": second})
    command("--nodes Person=a.csv,b.csv")
    assert [node["name"] for node in command.nodes()] == ["Ada", "Bob", "Cy"]


def test_parts_without_any_header_are_refused(command: Command) -> None:
    command.write({"d/part-00000.csv": "Ada,Linz\nBo,Ulm\n", "d/part-00001.csv": "Cy,Graz\n"})
    command("d", status=1)
    assert "no header" in command.said and not command.nodes()


@pytest.mark.parametrize(
    "text",
    [
        '[{"a": 1, "a": 2}]',
        '[{"a.b": 1, "a": {"b": 2}}]',
        '{"columns": ["a", "a"], "data": [[1, 2]]}',
        '{"a": 0}\n{"a": 1, "a": 2}',
        '{"a": {"b": 0}}\n{"a": {"b": 1, "b": "\\u003a"}}',
        '{"type": "node", "id": 1}\n{"type": "node", "id": 2, "properties": {"a": 1, "a": 2}}',
    ],
)
def test_two_cells_do_not_share_a_name(command: Command, text: str) -> None:
    command.write({"a.json": text})
    command("a.json", status=1)
    assert not command.nodes()


def test_the_unfinished_parts_of_spark_are_no_input(command: Command) -> None:
    command.write({"d/a/part-00000.csv": "id\n1\n", "d/a/_temporary/part-00001.csv": "id\n2\n"})
    command("d")
    assert command.nodes() == [{"id": 1}]


@pytest.mark.parametrize("name", ["a.jsonl", "b.json", "graph.jsonl"])
def test_half_a_surrogate_pair_stops_before_the_first_write(command: Command, name: str) -> None:
    rows: list[Record] = [{"id": n, "name": "\ud83d" if n == 9 else "x"} for n in range(10)]
    if name == "graph.jsonl":
        rows = [{"type": "node", "id": row["id"], "properties": row} for row in rows]
    text = json.dumps(rows) if name == "b.json" else "\n".join(map(json.dumps, rows))
    command.write({name: text})
    command(name, status=1)
    assert "surrogate" in command.said and not command.nodes()


NODE = '{"type": "node", "id": 1}\n'
GRAPHML = '<graphml><key id="k" attr.name="name"/><graph>{}</graph></graphml>'
STOPPING = {
    "a.csv": "name,,city,\nAda,x,Paris,y\nBob,z,Rome,w\nCy,u,Oslo,v\n",
    "b.csv": "name,\nAda Byron,\nBob Hope,check\nCy Young,twice\n",
    "c.csv": "name\nAda\nBob\n\nsku,price\nx,3\ny,4\nz,5\n",
    "e.csv": "n:ID,:TYPE\n1,x\n",
    "f.csv": "id,x\n1,0.5\n2,1e999\n",
    "g.csv": "id,x\n1,0.5\n2,-1E-999\n",
    "f.json": '[{"x": 1e999}]',
    "f.jsonl": '{"x": 0.5}\n' * 200 + '{"x": -1e999}',
    "g.jsonl": NODE + '{"type": "node", "id": 2, "properties": {"a": [1e999]}}',
    "d/people.yaml": "- name: Ada\n",
    "d/visits.log": "Ada came\n",
    "d/license/a.csv": "id\n1\n",
    "d/_old/a.csv": "id\n1\n",
    "a.jsonl": NODE + '{"type": "node", "id": 2, "name": "Bob"}',
    "b.jsonl": NODE + '{"type": "node", "id": 2, "labels": "Person"}',
    "c.jsonl": NODE + '{"type": "node", "id": 2, "properties": {"a": [9007199254740993, 0.5]}}',
    "d.jsonl": NODE + '{"type": "node", "id": 2, "properties": {"a": {"b": 1}}}',
    "e.jsonl": NODE + '{"type": "node", "id": 2, "properties": {"a": 99999999999999999999}}',
    "a.graphml": GRAPHML.format('<node id="a"><data key="k">x</data><data key="k">y</data></node>'),
    "b.graphml": GRAPHML.format('<node id="a"/><hyperedge><endpoint node="a"/></hyperedge>'),
}


@pytest.mark.parametrize("name", STOPPING)
def test_what_cannot_be_stored_stops_the_import(command: Command, name: str) -> None:
    command.write({name: STOPPING[name], "d/b.csv": "id\n2\n"})
    command(name.partition("/")[0], status=1)
    assert not command.nodes()


STORED = {
    "a.csv": ("geo:long,rdfs:label\n1.5,x\n", {"geo:long": 1.5, "rdfs:label": "x"}),
    "b.csv": ("n:ID,name,\n1,Ada,check\n", {"column 3": "check"}),
    "c.csv": ("~id,name,\n1,Ada,check\n", {"column 3": "check"}),
    "a.json": ('[{"rdf:ID": "x", "dc:TYPE": "y"}]', {"rdf:ID": "x", "dc:TYPE": "y"}),
    "b.json": ('{"ada@a.com": [{"n": 1}], "bob@b.com": [{"n": 2}]}', {"list": "bob@b.com"}),
    "c.json": ('{"columns": ["index"], "index": ["x"], "data": [[5]]}', {"index_name": "x"}),
    "d.json": ('{"Adams": [{"n": 1}], "Adam": [{"n": 2}]}', {"n": 1, "list": "Adams"}),
    "a.jsonl": ('{"type": "node", "id": "ada"}\n' + NODE, {"id": "ada"}),
    "a.graphml": (GRAPHML.format('<data key="k">Club</data><node id="a"/>'), {"name": "Club"}),
    "b.graphml": (
        GRAPHML.format('<node id="a" age="3"><desc>x</desc></node>'),
        {"age": "3", "desc": "x"},
    ),
    "c.graphml": (
        GRAPHML.format('<node id="a"><data key="k"><b x="1">Ada</b><i/></data></node>'),
        {"name": '<b x="1">Ada</b><i />'},
    ),
    "d.graphml": (
        GRAPHML.format('<node id="a"><graph><node id="b"/></graph><data key="k">x</data></node>'),
        {"id": "a", "name": "x"},
    ),
    "e.graphml": (
        GRAPHML.format('<node id="a"><graph><node id="b"/></graph></node>'),
        {"id": "b", "graphml_parent": "a"},
    ),
}


@pytest.mark.parametrize("name", STORED)
def test_unusual_cells_are_stored(command: Command, name: str) -> None:
    text, cells = STORED[name]
    command.write({name: text})
    command(name)
    assert any(node.items() >= cells.items() for node in command.nodes()), command.nodes()


def test_a_workbook_gets_its_partition(command: Command) -> None:
    written("d/year=2024/a.xlsx", [["name"], ["Ada"]])
    command("d")
    assert command.nodes() == [{"name": "Ada", "year": 2024}]


@pytest.mark.parametrize("form", ["csv", "jsonl", "xlsx", "parquet"])
def test_a_column_does_not_hide_its_partition(command: Command, form: str) -> None:
    folder = Path("d/month=01/day=2024-01-05")
    folder.mkdir(parents=True)
    path = folder / f"part-00000.{form}"
    for month, status in ((2, 1), (1, 0)):
        row = {"name": "Ada", "month": month, "day": "2024-01-05 10:00"}
        if form == "parquet":
            pq.write_table(pa.Table.from_pylist([row]), path)
        elif form == "jsonl":
            path.write_text(json.dumps(row))
        else:
            written(str(path), [[*row], [*map(str, row.values())]])
        command("d", status=status)
        assert len(command.nodes()) == 1 - status


def test_a_folder_may_hold_its_mapping_and_its_log(command: Command) -> None:
    command.write({"d/a.csv": "id\n1\n", "d/README": "People", "d/import.log": ""})
    for flags in ("--save-mapping d/m.yaml", "--mapping d/m.yaml", ""):
        command(f"d {flags}")
    assert command.nodes() == [{"id": 1}]


def test_a_saved_type_takes_what_it_has_taken_before(command: Command) -> None:
    written("a.xlsx", [["id", "month:long", "share"], [1, "01", "#N/A"]])
    columns = "{id: long, 'month:long': {type: long, property: month}, share: double}"
    entry = f"{{table: a, files: [a.xlsx], labels: [A], columns: {columns}}}"
    command.write({"m.yaml": f"tables: [{entry}]"})
    command("--mapping m.yaml")
    assert command.nodes() == [{"id": 1, "month": 1}]


def test_sheets_with_one_label_keep_their_names(command: Command) -> None:
    book = openpyxl.Workbook()
    for number, name in enumerate(["Sales 2023", "Sales 2024", "Staff"]):
        sheet = book.create_sheet(name)
        sheet.append(["staff_id" if name == "Staff" else "id"])
        sheet.append([number])
    book.save("a.xlsx")
    command("a.xlsx")
    assert [node.get("sheet") for node in command.nodes()] == ["Sales 2023", "Sales 2024", None]


@pytest.mark.parametrize(("flags", "error"), [("", "#DIV/0!"), ("--null #DIV/0!", None)])
@pytest.mark.parametrize("name", ["a.xlsx", "a.csv", Path(__file__).with_name("errors.xls")])
def test_the_error_of_a_formula_is_stored(command: Command, name, flags: str, error) -> None:
    rows = [["id", "word", "share"], [1, "#REF!", 0.5], [2, "oak", "#DIV/0!"]]
    written("a.xlsx", rows)
    written("a.csv", rows)
    for arguments in (f"{flags} --save-mapping m.yaml", "--mapping m.yaml"):
        command(f"'{name}' {arguments}")
    assert [(n["word"], n.get("share")) for n in command.nodes()] == [
        ("#REF!", 0.5),
        ("oak", error),
    ]


@pytest.mark.parametrize("refresh", ["", "--refresh"])
@pytest.mark.parametrize("first", ["1234", "1.5"])
def test_a_saved_type_drops_no_leading_zero(command: Command, first: str, refresh: str) -> None:
    command.write({"a.csv": f"id,zip\n1,{first}\n"})
    command("a.csv --save-mapping m.yaml")
    command.write({"a.csv": "id,zip\n1,0\n2,007\n"})
    command(f"--mapping m.yaml {refresh}", status=1)
    assert "'007'" in command.said and not command.nodes()
    command("a.csv --column zip=zip:long --save-mapping m.yaml")
    command(f"--mapping m.yaml {refresh}")
    assert [node["zip"] for node in command.nodes()] == [0, 7]


@pytest.mark.parametrize("flags", ["", "--table later"])
def test_a_cell_without_a_value_needs_a_word(command: Command, flags: str) -> None:
    book = openpyxl.Workbook()
    for sheet, last in ((book.active, 1), (book.create_sheet("later"), "=1+1")):
        for row in (["id", "share"], [1, 0.5], [2, last]):
            sheet.append(row)
    book.save("shares.xlsx")
    command(f"shares.xlsx {flags}", status=1)
    assert not command.nodes()
    command(f"shares.xlsx {flags} {command.said.rpartition(': add ')[2]}")
    assert command.nodes()[-1].keys() - {"sheet"} == {"id"}


@pytest.mark.parametrize("refresh", ["", "--refresh"])
@pytest.mark.parametrize(
    "tuesday",
    ["id,pay,\n1,2,\n2,3,\nTotal,9,\n", "id,pay,\n1,2,\n2,3,\nBob is unpaid,,\n"],
)
def test_a_saved_mapping_drops_only_totals(command: Command, tuesday: str, refresh: str) -> None:
    command.write({"staff.csv": "id,pay,\n1,2,\n2,3,\nTotal,5,\n"})
    command("staff.csv --save-mapping m.yaml")
    command.write({"staff.csv": tuesday})
    command(f"--mapping m.yaml {refresh}", status=1)
    assert not command.nodes()
    command.write({"staff.csv": "id,pay,\n1,2,check\n2,3,\nTotal,5,\n"})
    command(f"--mapping m.yaml {refresh}")
    assert command.nodes() == [{"id": 1, "pay": 2, "column 3": "check"}, {"id": 2, "pay": 3}]


@pytest.mark.parametrize("key", ["id", "payment_id"])
def test_a_tables_own_id_updates_its_rows(command: Command, key: str) -> None:
    for amount in (10, 10, 20):
        command.write({"payments.csv": f"{key},amount\n1,{amount}\n2,12\n"})
        command("payments.csv")
        assert [node["amount"] for node in command.nodes()] == [amount, 12]


@pytest.mark.parametrize(
    "rows",
    [
        [{"n": 1, "parts": [{"p": 1}]}, {"n": 1, "parts": [{"p": 2}]}],
        [{"id": 1, "parts": [{"a_id": 7}]}, {"id": 2, "parts": [{"a_id": 8}]}],
    ],
)
def test_nested_objects_keep_their_row_and_their_members(command: Command, rows) -> None:
    command.write({"a.json": json.dumps(rows)})
    command("a.json --unnest parts", status=1)
    assert not command.nodes()


@pytest.mark.parametrize("items", ['[{"p": "a"}]', '[{"name": "Cy", "items": [{"name": "Di"}]}]'])
def test_the_guessed_key_of_nested_objects_changes_no_value(command: Command, items: str) -> None:
    for paid, flags, status in ((10, "", 0), (20, "", 1), (20, "--id a.name", 0)):
        rows = f'[{{"name": "Ada", "paid": {paid}, "items": {items}}}, {{"name": "Bob"}}]'
        command.write({"a.json": rows})
        command(f"a.json --unnest items {flags}", status=status)
        assert command.nodes()[0]["paid"] == (20 if flags else 10)
