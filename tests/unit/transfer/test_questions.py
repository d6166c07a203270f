"""Each answer that an import offers, applied as it is printed, lets the import go on."""

import json
import os
import re
import signal
import threading
from datetime import date
from pathlib import Path

import pytest

from rayft.cli.terminal import Terminal
from rayft.transfer.import_options import ImportOptions
from rayft.transfer.tables.csv_tables import CsvTable
from tests.unit.transfer.graph_stand_in import Graph
from tests.unit.transfer.import_run import Command, command

__all__ = ["command"]

QUESTIONS = {
    "repeated key": {"people.csv": "id,name\n1,Ada\n1,Bob\n,Cy\n2,Di\n3,Ed\n"},
    "two repeated keys": {"a.csv": "id,x\n1,p\n1,q\n2,r\n", "b.csv": "id,y\n1,p\n1,q\n2,r\n"},
    "numbers and dates": {"a.csv": "id;x\n1;52.000\n", "b.csv": "id,day\n1,01/02/2024\n"},
    "rounded": {"a.csv": "id,x\n1,1.000000000000000001\n"},
    "rounded in a list": {"a.jsonl": '{"id": 1, "x": [9007199254740993, 0.5]}\n'},
    "nested": {"a.json": '[{"id": 1, "parts": [{"n": 1}]}, {"id": 2}]'},
    "footer": {"a.csv": "id,mean\n1,4\n2,6\nTotal,5\n"},
    "titles": {"a.csv": "rate,1.25\nid,p,q,r\n1,2,3,4\n2,3,4,5\n"},
    "groups": {"a.csv": ",2023,,2024\nid,p1,p2,p3\n1,2,3,4\n2,3,4,5\n"},
    "header as a row": {"a.csv": "word,sign\noak,tree\nword,sign\n"},
    "other files": {"a.csv": "id\n1\n", "a.avro": "x", "old/a.csv": "id\n2\n"},
}


def answers(command: Command) -> dict[str, str]:
    """The flags of each answer to the first question, by its meaning."""
    first = re.search(r"(?m)(^  .*: add --.*\n)+", command.said)
    assert first, command.said
    return dict(re.findall(r"  (.*): add (--.*)", first[0]))


def follow_all(command: Command, arguments: str, depth: int = 0) -> None:
    command.graph = Graph()
    command(arguments, status=None)
    if "nothing was imported" not in command.said:
        assert depth and "Error" not in command.said, command.said
        return
    assert depth < 2 and not command.nodes(), command.said
    for flags in answers(command).values():
        follow_all(command, f"{arguments} {flags}", depth + 1)


@pytest.mark.parametrize("files", QUESTIONS.values(), ids=QUESTIONS)
def test_every_answer_leads_to_an_import(command: Command, files: dict[str, str]) -> None:
    command.write({f"d/{name}": text for name, text in files.items()})
    follow_all(command, "d")


@pytest.mark.parametrize(
    ("kind", "members"), [("string", ["9007199254740993", "0.5"]), ("double", [2.0**53, 0.5])]
)
def test_the_members_of_a_list_are_rounded_only_on_request(command: Command, kind, members) -> None:
    command.write({"a.json": json.dumps([{"x": [2**53 + 1, 0.5]}])})
    command(f"a.json --column x=x:{kind}[]")
    assert command.nodes() == [{"x": members}]


@pytest.mark.parametrize(("answer", "total"), [(0, 32), (1, 42)])
def test_a_guessed_key_changes_no_value(command: Command, answer, total) -> None:
    command.write({"d/payments.csv": "customer_id,amount,product_id\n1,10,7\n2,12,8\n"})
    command.write(
        {"d/customers.csv": "customer_id\n1\n2\n", "d/products.csv": "product_id\n7\n8\n"}
    )
    amounts = "MATCH ()-[x]->() RETURN sum(x.amount)"
    for _ in range(2):
        command("d")
    command.write({"d/payments.csv": "customer_id,amount,product_id\n1,20,7\n"})
    command("d", status=1)
    assert command.graph.values(amounts) == [22]
    flags = list(answers(command).values())[answer]
    command(f"d {flags}")
    assert command.graph.values(amounts) == [total]


@pytest.mark.parametrize("saves", [False, True])
@pytest.mark.parametrize("is_tree", [False, True])
@pytest.mark.parametrize("ids", [("p", "q", "r"), (1, 2, 3)])
def test_further_rows_keep_their_nested_objects(command: Command, ids, is_tree, saves) -> None:
    def write(day: str, other: object, inner: object) -> None:
        item = {"name": f"{day} item"} | ({"id": inner, "items": [{"id": day}]} if is_tree else {})
        rows = [{"id": ids[0], "name": day, "items": [item]}, {"id": other, "name": f"{day} too"}]
        command.write({"a.json": json.dumps(rows)})

    write("Mon", ids[1], 8)
    command("a.json --unnest items")
    write("Tue", ids[2], 9)
    for name in command.graph.values("SHOW CONSTRAINTS YIELD name"):
        command.graph.run(f"DROP CONSTRAINT `{name}`", {})
    command("a.json --unnest items --id a.none" + " --save-mapping m.yaml" * saves)
    if saves:
        command("--mapping m.yaml")
    links = [one.split() for one in command.relationships() if one.split()[1] == "item"]
    assert [(one[0], one[-1]) for one in links] == [("Mon", "Mon"), ("Tue", "Tue")]


def test_a_reference_that_matches_no_key_is_named(command: Command) -> None:
    command.write({"d/customers.csv": "id\nA\nB\n", "d/orders.csv": "id,customer_id\n1,x\n2,x\n"})
    command("d --kind orders=nodes")
    assert "'customer_id' matches no key" in command.said


@pytest.mark.parametrize(
    ("names", "encoding"),
    [
        (["John Smith", "Jürgen Müller", "José Muñoz", "Søren Møller", "Hélène"], "cp1252"),
        (["João", "São Paulo – 5 €"], "cp1252"),
        (["Müller", "Köln"], "cp850"),
        (["Łukasz", "Michał"], "cp1250"),
        (["Dvořák", "Černý"], "cp1250"),
        (["Иван Петров", "Москва"], "cp1251"),
        (["山田太郎", "佐藤花子"], "cp932"),
        (["联通公司", "北京市朝阳区"], "gb18030"),
    ],
    ids=range(8),
)
def test_a_code_page_is_asked_for_and_saved(command: Command, names, encoding: str) -> None:
    command.write({"d/towns.csv": "town\nŁódź\n"})
    Path("d/people.csv").write_bytes("\r\n".join(["name", *names]).encode(encoding))
    command("d", status=1)
    text = " ".join(names)
    (flags,) = (
        f for words, f in answers(command).items() if all(map(text.count, words.split(", ")))
    )
    command(f"d {flags} --save-mapping m.yaml")
    command("--mapping m.yaml")
    assert command.nodes() == [*({"name": name} for name in names), {"town": "Łódź"}]


@pytest.mark.parametrize(
    ("encoding", "flags"),
    [
        *((name, "") for name in ("utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32")),
        ("utf-8-sig", "--encoding utf-8"),
        ("utf-8", "--encoding windows-1252"),
    ],
)
def test_unicode_is_no_question(command: Command, encoding: str, flags: str) -> None:
    # A browser may have unpacked the file, and kept its name.
    Path("people.csv.gz").write_bytes("id,name\n1,Zoë\n2,Łódź\n".encode(encoding))
    command(f"people.csv.gz {flags}")
    assert command.nodes() == [{"id": 1, "name": "Zoë"}, {"id": 2, "name": "Łódź"}]


@pytest.mark.parametrize(
    ("name", "written", "named"),
    [
        ("北京", "utf-8", "gb18030"),
        ("Zoë", "utf-8", "gb18030"),
        ("£5", "utf-8", "big5"),
        ("山田", "utf-8", "cp932"),
        ("女", "gb18030", "gb18030"),  # these two bytes are also a letter in UTF-8
    ],
    ids=range(5),
)
def test_utf8_is_recognized_whatever_is_named(command: Command, name, written, named) -> None:
    Path("a.csv").write_bytes(f"id,name\n1,{name}\n".encode(written))
    command(f"a.csv --encoding {named}")
    assert command.nodes() == [{"id": 1, "name": name}]


def test_answers_at_a_terminal_take_effect(command: Command, monkeypatch) -> None:
    monkeypatch.setattr("rayft.cli.terminal.has_terminal", lambda: True)
    monkeypatch.setattr(Terminal, "choose", lambda *_: 0)
    Path("people.csv").write_bytes("id,name\n1,Muñoz\n1,Bob\n2,Cy\n".encode("cp1252"))
    command("people.csv --yes")
    assert [node["name"] for node in command.nodes()] == ["Muñoz", "Cy"]
    assert "add: --encoding windows-1252 --id people.id --bad-tolerance 1" in command.said


def test_a_late_or_damaged_byte_is_found(command: Command) -> None:
    Path("a.csv").write_bytes("id,name\n1,Müller\n2,Köln\n3,".encode() + b"Z\xc3rich\n")
    command("a.csv", status=1)
    assert "a.csv:4: this is not utf-8" in command.said
    Path("a.csv").write_bytes(b"id,name\n" + b"1,Ada\n" * 200_000 + b"2,Mu\xf1oz\n")
    command("a.csv", status=1)
    assert answers(command)["Muñoz"] == "--encoding windows-1252"
    assert "Muńoz" in answers(command)


@pytest.mark.parametrize(("century", "year"), [("2000", 2066), ("1950", 1966)])
def test_a_short_year_needs_its_century(command: Command, century: str, year: int) -> None:
    command.write({"a.csv": "id,day\n1,11/8/16\n2,1/2/66\n"})
    command("a.csv --dates mdy", status=1)
    assert f"--century {century}" in answers(command).values()
    command(f"a.csv --dates mdy --century {century} --save-mapping m.yaml")
    command("--mapping m.yaml")
    assert [node["day"] for node in command.nodes()] == [date(2016, 11, 8), date(year, 1, 2)]


def test_equal_values_under_a_guessed_key_are_no_change(command: Command) -> None:
    text = "customer_id,day,price,paid,note\n1,2024-01-05 10:00,2,t,\n2,2024-01-06 11:30,0.1,,x\n"
    command.write({"payments.csv": text})
    for _ in range(2):
        command("payments.csv")
    assert len(command.nodes()) == 2


def test_chance_raises_no_question_or_note(command: Command) -> None:
    command.write({"a.csv": "name,age,candidate_id\nAda,36,12345\nUnknown,Unknown,12345\nBo,7,1\n"})
    command("a.csv")
    assert len(command.nodes()) == 3 and "date:" not in command.said and "a day" not in command.said


def test_a_label_takes_a_list_of_files() -> None:
    options = ImportOptions.of({"nodes": {"Result": [Path("a.csv"), "b.csv"]}})
    assert options.nodes == ("Result=a.csv,b.csv",)


def test_a_handled_signal_does_not_end_the_reading(tmp_path: Path) -> None:
    (path := tmp_path / "a.csv").write_text("id,name\n" + "1,Ada\n" * 1_000_000)
    is_done = threading.Event()

    def send() -> None:
        while not is_done.wait(0.001):
            os.kill(os.getpid(), signal.SIGTERM)

    previous = signal.signal(signal.SIGTERM, lambda *_: None)
    (sender := threading.Thread(target=send)).start()
    try:
        rows = sum(len(block.lines) for block in CsvTable([path]).blocks())
    finally:
        is_done.set()
        sender.join()
        signal.signal(signal.SIGTERM, previous)
    assert rows == 1_000_000


@pytest.mark.parametrize("remedy", ["--undo", "--forget"])
def test_an_import_that_another_release_began(command: Command, monkeypatch, remedy: str) -> None:
    command.write({"a.csv": "id\n1\n2\n"})
    with monkeypatch.context() as earlier:
        earlier.setattr("rayft.transfer.files._BATCHES_VERSION", b"")
        earlier.setattr("rayft.transfer.importer.Importer.forget", lambda _: None)
        command("a.csv")
    command("a.csv", status=1)
    assert remedy in command.said and "Run its command again" not in command.said
    command(f"a.csv {remedy}")
    assert command.nodes() == [{"id": 1}, {"id": 2}]
