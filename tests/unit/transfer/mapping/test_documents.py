"""JSON whose objects name each other becomes its graph by the flags that the import prints."""

import io
import json
import re
from pathlib import Path
from typing import Any

import pytest

from tests.unit.transfer.graph_stand_in import Graph
from tests.unit.transfer.import_run import Command, command

__all__ = ["command"]

pytestmark = pytest.mark.extended(needs="whole servers")


def rows(header: str, *lines: list[Any]) -> list[dict[str, Any]]:
    pairs = (zip(header.split(), line, strict=False) for line in lines)
    return [{name: cell for name, cell in row if cell is not None} for row in pairs]


BILL = {
    "metadata": {"component": {"bom-ref": "pkg:app"}},
    "components": [
        {"type": "library", "bom-ref": f"pkg:{name}", "name": name, "purl": f"pkg:{name}"}
        for name in ("ash", "elm", "fir")
    ],
    "dependencies": rows(
        "ref dependsOn",
        ["pkg:app", ["pkg:fir"]],
        ["pkg:ash", []],
        ["pkg:elm", ["pkg:ash"]],
        ["pkg:fir", ["pkg:ash", "pkg:elm", "pkg:ash"]],
    ),
}
THREATS = {
    "type": "bundle",
    "objects": [
        *rows("type id name sector", ["identity", "identity--a1", "Acme", "oil"]),
        *rows(
            "type id name created_by_ref",
            ["malware", "malware--b2", "Worm", "identity--a1"],
            ["attack-pattern", "attack-pattern--c3", "Phish", "identity--a1"],
            ["intrusion-set", "intrusion-set--d4", "Bears"],
        ),
        *rows(
            "type id relationship_type source_ref target_ref",
            ["relationship", "relationship--e5", "uses", "intrusion-set--d4", "malware--b2"],
            ["relationship", "relationship--f6", "uses", "malware--b2", "attack-pattern--c3"],
        ),
        *rows(
            "type id name object_refs",
            ["report", "report--a7", "May", ["malware--b2", "intrusion-set--d4"]],
        ),
    ],
}
ONTOLOGY = {
    "graphs": [
        {
            "id": "http://x/zoo",
            "nodes": rows("id name", ["x:cat", "cat"], ["x:pet", "pet"], ["x:paw", "paw"]),
            "edges": rows("sub pred obj", ["x:cat", "is_a", "x:pet"], ["x:paw", "in", "x:cat"]),
        }
    ]
}
PACKAGES = {
    "packages": rows("name SPDXID", ["app", "Ref-app"], ["zip", "Ref-zip"]),
    "files": rows("name SPDXID", ["main.c", "Ref-main"]),
    "relationships": rows(
        "spdxElementId relationshipType relatedSpdxElement",
        ["Ref-app", "DEPENDS_ON", "Ref-zip"],
        ["Ref-app", "CONTAINS", "Ref-main"],
    ),
}
FILMS = {
    "genres": rows("id name", [1, "drama"], [2, "war"]),
    "films": rows("id name genre_ids", [1, "Salt", [1, 2]], [2, "Tide", [2]], [3, "New", []]),
}
ORDERS = {
    "data": {
        "orders": rows(
            "id name lines", [7, "May", rows("name n", ["tea", 1], ["jam", 1])], [8, "June", []]
        )
    }
}
SUMS = {"hashes": [{"alg": "MD5", "name": "sum"}]}
FIR = {"bom-ref": "pkg:fir", "name": "fir", **SUMS}
ELM = {"bom-ref": "pkg:elm", "name": "elm", "components": [FIR]}
NESTED_BILL = {
    "components": [
        {"bom-ref": "pkg:ash", "name": "ash", **SUMS, "components": [ELM]},
        {"bom-ref": "pkg:oak", "name": "oak"},
    ],
    "dependencies": rows("ref dependsOn", ["pkg:oak", ["pkg:fir"]], ["pkg:elm", ["pkg:oak"]]),
}
DOCUMENTS = {
    "components within components": (
        NESTED_BILL,
        [
            *("elm DEPENDS_ON oak", "elm HAS_PARENT ash", "fir HAS_PARENT elm"),
            *("oak DEPENDS_ON fir", "sum HAS_COMPONENT ash", "sum HAS_COMPONENT fir"),
        ],
    ),
    "rows within those of a file with a short name": (
        ORDERS["data"]["orders"],
        ["jam HAS_D May", "tea HAS_D May"],
    ),
    "adjacency list": (
        BILL,
        ["? DEPENDS_ON fir", "elm DEPENDS_ON ash", "fir DEPENDS_ON ash", "fir DEPENDS_ON elm"],
    ),
    "types in one list": (
        THREATS,
        [
            *("Bears uses Worm", "May HAS_OBJECT Bears", "May HAS_OBJECT Worm"),
            *("Phish CREATED_BY Acme", "Worm CREATED_BY Acme", "Worm uses Phish"),
        ],
    ),
    "lists below the top": (ONTOLOGY, ["cat is_a pet", "paw in cat"]),
    "ends in several lists": (PACKAGES, ["app CONTAINS main.c", "app DEPENDS_ON zip"]),
    "list of numbers": (
        FILMS,
        ["Salt HAS_GENRE drama", "Salt HAS_GENRE war", "Tide HAS_GENRE war"],
    ),
    "list of rows of the same table": (
        rows("id name children", [1, "Ada", [2, 3]], [2, "Bob", []], [3, "Cy", []]),
        ["Ada HAS_CHILD Bob", "Ada HAS_CHILD Cy"],
    ),
    "numbered nodes of several types": (
        {
            "nodes": rows("id type name born", [1, "pub", "Inn"])
            + rows("id type name born", [2, "guest", "Ada", 1990], [3, "guest", "Bob", 1991]),
            "links": rows("source target", [1, 2], [2, 3], [3, 1]),
        },
        ["Ada LINKS Bob", "Bob LINKS Inn", "Inn LINKS Ada"],
    ),
    "rows within rows": (ORDERS, ["jam HAS_ORDER May", "tea HAS_ORDER May"]),
}


def advised_flags(command: Command) -> str:
    """Follow the first advice of each dry run, until there is none."""
    flags = ""
    for _ in range(9):
        command(f"d.json {flags} --check-only", status=None)
        if not (advice := re.findall(r"[,:] add (--(?!extract).*)", command.said)):
            return flags
        flags += f" {advice[0]}"
    raise AssertionError(flags)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("document", "expected"), DOCUMENTS.values(), ids=DOCUMENTS)
def test_the_notes_lead_to_the_graph(command: Command, document: Any, expected: list[str]) -> None:
    command.write({"d.json": json.dumps(document)})
    flags = f"d.json {advised_flags(command)}"
    for arguments in (flags, flags, f"{flags} --refresh"):
        command(arguments)
        assert command.relationships() == expected
    command.graph = Graph()
    command(f"{flags} --save-mapping m.yaml")
    saved = Path("m.yaml").read_text()
    command("--mapping m.yaml")
    assert command.relationships() == expected
    command("d.json --save-mapping m.yaml")
    assert Path("m.yaml").read_text() == saved


@pytest.mark.sampled(3)
@pytest.mark.parametrize(("document", "expected"), DOCUMENTS.values(), ids=DOCUMENTS)
def test_so_do_the_first_answers_at_a_terminal(
    command: Command, monkeypatch: pytest.MonkeyPatch, document: Any, expected: list[str]
) -> None:
    command.write({"d.json": json.dumps(document)})
    monkeypatch.setattr("rayft.cli.terminal.has_terminal", lambda: True)
    monkeypatch.setattr("sys.stdin", io.StringIO("1\n" * 9 + "y\n"))
    command("d.json")
    assert command.relationships() == expected


@pytest.mark.parametrize("document", [BILL, FILMS], ids=["adjacency list", "list of numbers"])
def test_without_an_answer_the_lists_stay_properties(command: Command, document: Any) -> None:
    command.write({"d.json": json.dumps(document)})
    command("d.json")
    assert not command.relationships() and "To link" in command.said
    assert any(type(value) is list for node in command.nodes() for value in node.values())


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("flag", "count"), [("--column objects.urls=:IGNORE", 0), ("--unnest objects.urls", 4)]
)
def test_an_answer_about_the_whole_list_holds_after_its_split(
    command: Command, flag: str, count: int
) -> None:
    objects = [
        {**one, "urls": [{"name": "www"}]} if place < 4 else one
        for place, one in enumerate(THREATS["objects"])
    ]
    command.write({"d.json": json.dumps({"objects": objects})})
    command("d.json", status=1)
    assert f"add {flag}" in command.said and "add --split objects.type" in command.said
    command(f"d.json {flag} --split objects.type")
    assert sum(one.startswith("www") for one in command.relationships()) == count
    assert len(command.relationships()) == 4 + count


def test_a_refresh_follows_a_list_and_a_stray_member_is_reported(command: Command) -> None:
    flags = "d.json --reference genre_ids=Genre"
    command.write({"d.json": json.dumps(FILMS)})
    command(flags)
    command.write({"d.json": json.dumps(FILMS).replace("[1, 2]", "[1]")})
    command(f"{flags} --refresh --max-removed 1")
    assert command.relationships() == ["Salt HAS_GENRE drama", "Tide HAS_GENRE war"]
    command.write({"d.json": json.dumps(FILMS).replace("[]", "[9]")})
    command(f"{flags} --id id", status=1)
    assert "no node has the id '9'" in command.said and command.nodes("Film")[2]["genre_ids"] == [9]


def test_a_list_in_a_cell_of_text_creates_its_nodes(command: Command) -> None:
    command.write({"films.csv": "id,title,genres\n1,Salt,drama|war\n2,Tide,war\n3,New,\n"})
    flags = "--column genres=genres:string[] --array-delimiter | --reference genres=Genre.name"
    command(f"films.csv {flags}")
    assert command.relationships() == DOCUMENTS["list of numbers"][1]


@pytest.mark.parametrize(
    ("flag", "said"),
    [
        ("--unnest nonsense", "no JSON file has a list of objects 'nonsense'"),
        ("--split nonsense", "no JSON file has a column 'nonsense'"),
        ("--reference genre_ids=*.id", "no id occurs twice"),
        ("--type-column films.name", "needs rows that are relationships"),
    ],
)
def test_wrong_flags_are_refused(command: Command, flag: str, said: str) -> None:
    command.write({"d.json": json.dumps(FILMS)})
    command(f"d.json {flag}", status=1)
    assert said in command.said and not command.nodes()


def test_no_flag_names_a_label_that_a_split_may_replace(command: Command) -> None:
    nodes = rows("id type name born", ["x:a", "pub", "Inn"], ["x:b", "guest", "Ada", 1990])
    near = rows("ref others", ["x:a", ["x:b"]], ["x:b", ["x:a"]])
    command.write({"d.json": json.dumps({"near": near, "nodes": nodes})})
    command(f"d.json {advised_flags(command)}")
    assert set(command.shape()) == {"Pub HAS_OTHER Guest", "Guest HAS_OTHER Pub"}


def test_a_column_of_a_single_row_is_no_key_for_its_namesakes(command: Command) -> None:
    tools = rows("scope name", ["library", "saw"])
    parts = rows("id scope", [1, "library"], [2, "library"])
    command.write({"d.json": json.dumps({"tools": tools, "parts": parts})})
    command("d.json")
    assert not command.relationships() and "To link" not in command.said
