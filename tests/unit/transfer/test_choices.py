"""Every choice of every question, taken as it is shown, gives the same graph in each interface.

The interfaces are flags, prompts, Python's arguments, and the JSON behind the web UI's buttons.
"""

import ast
import json
import re
import sqlite3
import threading
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from contextvars import Context
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import rayft
from rayft.cli.terminal import Terminal
from rayft.cli.transfer import subscriber_command
from rayft.handle.bulk import file_import
from rayft.option_spelling import Interface, option, spelling_for
from rayft.transfer.databases.exported_denials import denials_of
from rayft.transfer.entities import FileProblem
from rayft.transfer.web import upload
from tests.unit.transfer.graph_stand_in import Crash, Graph
from tests.unit.transfer.import_run import Command, command

__all__ = ["command"]

ROUNDS_MAX = 3
PEOPLE = "id,name\n1,Ada\n2,Bob\n3,Cy\n"
GRAPHML = (
    '<graphml xmlns="http://graphml.graphdrawing.org/xmlns"><graph><node id="a"/></graph></graphml>'
)


class DenyingGraph(Graph):
    """A graph in which a role may not read the salary of people."""

    def run(self, text: str, parameters: dict[str, Any], name: str = "") -> list[list[Any]]:
        if "rayft.import.privileges" in text:
            return [[0, "properties", True, "Person", "salary", ""]]
        return super().run(text, parameters, name)


def cluster_rows(statement: str, denials: Sequence[dict[str, str]] = ()) -> list[dict[str, str]]:
    """Answer the statements about a database's name, its cluster's roles, and its denials."""
    known = {"CALL db.info()": [{"name": "neo4j"}], "SHOW ROLES": [{"role": "clerk"}]}
    return known.get(statement, [*denials])


class GraphWithRoles(Graph):
    """A graph whose cluster has the role ``clerk``, but no denials."""

    db = SimpleNamespace(query=lambda text: SimpleNamespace(data=lambda: cluster_rows(text)))


def export_with_denial() -> str:
    denial = {
        "role": "clerk",
        "action": "read",
        "resource": "pay",
        "segment": "Person",
        "graph": "neo4j",
    }
    denials = denials_of(lambda statement: cluster_rows(statement, [denial]))
    node = {"type": "node", "id": "0", "labels": ["Person"], "properties": {"pay": 1}}
    return f"{json.dumps(node)}\n{denials.line('jsonl')}"


class InterruptedGraph(Graph):
    """A graph whose first import is killed as soon as it has written some people."""

    has_crashed = False

    def _committed(self, name: str) -> None:
        super()._committed(name)
        if not self.has_crashed and self.values("MATCH (p:Person) RETURN p.name"):
            self.has_crashed = True
            raise Crash


@dataclass
class Case:
    files: dict[str, str]  # they are written as Latin-1
    choices: int  # how many choices the first question has
    earlier: dict[str, str] = field(default_factory=dict)  # the files of an earlier import
    refreshes: bool = False
    earlier_flags: str = ""
    graph: type[Graph] = Graph
    nodes: str = ""  # a value of the option ``nodes`` in place of the folder; the web UI has none
    outcomes: Sequence[list[dict[str, Any]]] = ()  # the nodes after each choice
    # The answers that only an upload needs, because a browser does not say where a file is from.
    upload_answers: Sequence[tuple[str, str]] = ()

    @property
    def arguments(self) -> str:
        files = f"--nodes {self.nodes}" if self.nodes else "d"
        return f"{files} --refresh" if self.refreshes else files


CASES = {
    "repeated key": Case({"people.csv": "id,name\n1,Ada\n1,Bob\n,Cy\n2,Di\n3,Ed\n"}, 2),
    "dates": Case({"a.csv": "id,day\n1,01/02/2024\n"}, 3),
    "two tables": Case({"a.csv": "id;x\n1;52.000\n", "my b.csv": "id,day\n1,01/02/2024\n"}, 3),
    "no header": Case({"a.csv": "Ada,36\nBob,7\n"}, 1),
    "rounded": Case({"a.csv": "id,it's\n1,1.000000000000000001\n"}, 2),
    "nested": Case({"a.json": '[{"id": 1, "parts": [{"n": 1}]}, {"id": 2}]'}, 2),
    "footer": Case({"a.csv": "id,mean\n1,4\n2,6\nTotal,5\n"}, 1),
    "titles": Case({"a.csv": "rate,1.25\nid,p,q,r\n1,2,3,4\n2,3,4,5\n"}, 2),
    "other file": Case({"a.csv": "id\n1\n", "a.avro": "x"}, 1),
    "encoding": Case({"a.csv": "id,name\n1,Muñoz\n", "b.csv": "id,x\n1,y\n"}, 5),
    "blanks": Case({"a.txt": "id name age\n1 Ada 36\n2 Bob 7\n", "b.csv": "id,x\n1,y\n"}, 2),
    "unknown end": Case({"people.csv": PEOPLE, "edges.csv": "source,target\nx,y\n"}, 2),
    "bad row": Case({"a.csv": "id:ID,n:int\n1,2\n2,many\n"}, 1),
    "equal rows": Case({"log.csv": "what\ntea\ncake\n"}, 2, {"log.csv": "what\ntea\npie\n"}),
    "guessed key": Case(
        {"spendings.csv": "person_id,shop_id,amount\n1,7,20\n2,8,5\n"},
        2,
        {
            "people.csv": PEOPLE,
            "shops.csv": "id\n7\n8\n",
            "spendings.csv": "person_id,shop_id,amount\n1,7,10\n2,8,5\n",
        },
    ),
    "similar name": Case(
        {"class2.csv": "id,name\n1,Bob\n"},
        2,
        {"class1.csv": "id,name\n1,Ada\n"},
        outcomes=[[{"id": 1, "name": "Bob"}], [{"id": 1, "name": "Ada"}, {"id": 1, "name": "Bob"}]],
    ),
    "longer name": Case({"people_new.csv": PEOPLE}, 2, {"people.csv": PEOPLE}),
    "renamed key": Case(
        {"people.csv": "ID,name\n1,Ava\n"},
        2,
        {"people.csv": "id,name\n1,Ada\n"},
        outcomes=[[{"id": 1, "name": "Ava"}], [{"id": 1, "name": "Ada"}, {"ID": 1, "name": "Ava"}]],
    ),
    "other columns": Case(
        {"data.csv": "id,item,price\n1,Tea,4\n"}, 2, {"data.csv": "id,name,age\n1,Ada,36\n"}
    ),
    "which source": Case({"people.csv": PEOPLE}, 1, {"people.csv": PEOPLE}, False, "--part crm"),
    "whose facts": Case(
        {"people.csv": f"{PEOPLE}4,Di\n"},
        2,
        {"people.csv": f"{PEOPLE}4,Dy\n5,Ed\n"},
        True,
        "--part crm",
    ),
    "graph again": Case({"a.graphml": GRAPHML}, 1, {"a.graphml": GRAPHML}),
    "most removed": Case({"people.csv": "id,name\n1,Ada\n"}, 1, {"people.csv": PEOPLE}, True),
    "denials of an export": Case(
        {"a.jsonl": export_with_denial()}, 1, graph=GraphWithRoles, outcomes=[[{"pay": 1}]]
    ),
    "denied column renamed": Case(
        {"people.csv": "id,pay\n1,6\n"},
        2,
        {"people.csv": "id,salary\n1,5\n"},
        True,
        graph=DenyingGraph,
        outcomes=[[{"id": 1, "salary": 6}], [{"id": 1, "salary": 5, "pay": 6}]],
        upload_answers=[("same-as", "people=people")],
    ),
    "which table": Case(
        {"a.json": '{"cats": [{"id": 1}], "dogs": [{"id": 2}]}'},
        2,
        nodes="Pet=d/a.json",
        outcomes=[[{"id": 1}], [{"id": 2}]],
    ),
    "interrupted and changed": Case(
        {"people.csv": "id,name\n1,Ann\n"},
        2,
        {"people.csv": "id,name\n1,Ada\n2,Bob\n"},
        graph=InterruptedGraph,
        outcomes=[
            [{"id": 1, "name": "Ann"}],
            [{"id": 1, "name": "Ann"}, {"id": 2, "name": "Bob"}],
        ],
    ),
}

type Pick = Callable[[int], int]  # takes a question's number of choices, and returns one's index


def printed_choices(message: str) -> list[list[str]]:
    """What a message says to add, for each choice of each question."""
    blocks = re.findall(r"(?m)(?:^  (?!To ).*: add .*\n?)+", message)
    return [re.findall(r": add (.*)", block) for block in blocks]


def by_flags(command: Command, case: Case, pick: Pick, monkeypatch: pytest.MonkeyPatch) -> None:
    arguments = case.arguments
    for _ in range(ROUNDS_MAX):
        command(arguments, status=None)
        if "Error" not in command.said:
            return
        questions = printed_choices(command.said)
        assert questions, command.said
        arguments += "".join(f" {choices[pick(len(choices))]}" for choices in questions)
    pytest.fail(command.said)


def by_prompts(command: Command, case: Case, pick: Pick, monkeypatch: pytest.MonkeyPatch) -> None:
    def choose(_: Terminal, question: str, answers: list[str]) -> int:
        return pick(len([one for one in answers if one != "import nothing"]))

    with monkeypatch.context() as patch:
        patch.setattr("rayft.cli.terminal.has_terminal", lambda: True)
        patch.setattr(Terminal, "choose", choose)
        patch.setattr(Terminal, "agrees", lambda *_, **__: True)
        command(case.arguments)


def by_arguments(command: Command, case: Case, pick: Pick, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(file_import, "JobHandle", lambda *_: command.graph)
    load = file_import.refresh_files if case.refreshes else file_import.import_files
    given: dict[str, Any] = {"nodes": case.nodes} if case.nodes else {}
    for _ in range(ROUNDS_MAX):
        try:
            load(None, [] if case.nodes else ["d"], given)
            return
        except rayft.FrameError as error:
            message = str(error)
            questions = error.questions
        assert "--" not in message
        for question, choices in zip(questions, printed_choices(message), strict=True):
            number = pick(len(choices))
            call = ast.parse(f"f({choices[number]})", mode="eval").body
            assert isinstance(call, ast.Call)
            typed = {one.arg: ast.literal_eval(one.value) for one in call.keywords}
            assert typed == question.choices[number].arguments
            for name, value in typed.items():
                given[name] = [given[name], value] if name in given else value
    pytest.fail(message)


def by_buttons(command: Command, case: Case, pick: Pick, monkeypatch: pytest.MonkeyPatch) -> None:
    answers: list[Any] = [*case.upload_answers]
    for action in ("preview", "refresh" if case.refreshes else "import"):
        for _ in range(ROUNDS_MAX):
            line = json.loads(json.dumps(upload.respond(command.graph, Path("d"), answers, action)))
            error = line.get("preview", {}).pop("unknown_changes", "")
            assert "--" not in json.dumps(line) + error.replace("rayft import --", "")
            if "questions" not in line:
                break
            for question in line["questions"]:
                choices = question["choices"]
                answers += choices[pick(len(choices))]["flags"]
    assert "report" in line


def write(files: dict[str, str]) -> None:
    """Make these the only files of the folder ``d``."""
    Path("d").mkdir(exist_ok=True)
    for path in Path("d").iterdir():
        path.unlink()
    for name, text in files.items():
        Path("d", name).write_text(text, "latin-1")


@pytest.mark.sampled(6)
@pytest.mark.filterwarnings("ignore:.* left out")
@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_each_choice_works_in_each_interface(command: Command, case: Case, monkeypatch) -> None:
    interfaces = [by_flags, by_prompts, by_arguments, *([] if case.nodes else [by_buttons])]
    for number in range(case.choices):
        graphs = []
        for interface in interfaces:
            command.graph = case.graph()
            if case.earlier:
                write(case.earlier)
                with suppress(Crash):
                    command(f"d {case.earlier_flags}")
            write(case.files)
            counts: list[int] = []

            def pick(count: int, number: int = number, counts: list[int] = counts) -> int:
                counts.append(count)
                return number % count

            interface(command, case, pick, monkeypatch)
            assert counts[0] == case.choices
            graphs.append((command.nodes(), command.relationships()))
        assert graphs[0][0] and graphs == [graphs[0]] * len(interfaces)
        assert not case.outcomes or graphs[0][0] == case.outcomes[number]


def test_all_questions_about_the_files_come_at_once(command: Command) -> None:
    write(
        {
            "a.csv": "id,name\n1,Muñoz\n",
            "b.csv": "id,name,day\n1,Müller,01/02/2024\n",
            "c.csv": "Ada,36\nBob,7\n",
            "e.avro": "x",
        }
    )
    command("d", status=1)
    questions = printed_choices(command.said)
    assert len(questions) == 5 and "Answer these 5 questions" in command.said
    command(f"d {' '.join(choices[0] for choices in questions)}")
    assert {"Muñoz", "Müller"} <= {node.get("name") for node in command.nodes()}


def test_bad_rows_and_equal_rows_are_asked_about_together(command: Command) -> None:
    write({"log.csv": "what\ntea\npie\n"})
    command("d")
    write({"log.csv": "what\ntea\ncake\n", "a.csv": "id:ID,n:int\n1,2\n2,many\n"})
    command("d", status=1)
    assert printed_choices(command.said) == [["--bad-tolerance 1"], ["--append", "--skip-existing"]]


def preview(command: Command) -> dict[str, Any]:
    return upload.respond(command.graph, Path("d"), [], "preview")["preview"]


def test_the_preview_is_a_table_of_stored_values(command: Command) -> None:
    orders = "id,customer_id,day\n7,A,31/01/2024\n8,B,\n"
    write({"customers.csv": "id\nA\nB\n", "orders.csv": orders})
    found = preview(command)
    table = found["tables"][1]
    assert [one["use"] for one in table["columns"]] == ["key, long", "links to Customer", "date"]
    assert table["rows"] == [["7", "A", "2024-01-31"], ["8", "B", ""]]
    assert "changes" not in found and not command.nodes()


def test_the_preview_shows_each_format(command: Command) -> None:
    write(
        {
            "a.json": '[{"id": "x", "tags": ["p"], "home": {"city": "Rome"}}]',
            "b.csv": ":ID,:LABEL\nn1,Cat\nn2,Dog\n",
            "c.csv": ":START_ID,:END_ID,:TYPE\nn1,n2,SEES\n",
            "g.graphml": GRAPHML,
        }
    )
    pq.write_table(pa.table({"id": [70], "ok": [True]}), "d/e.parquet")
    with closing(sqlite3.connect("d/f.sqlite")) as database:
        database.executescript("CREATE TABLE f (n REAL, t TEXT); INSERT INTO f VALUES (1.5, NULL)")
    found = preview(command)
    assert [table["rows"] for table in found["tables"]] == [
        [["x", '["p"]', "Rome"]],
        [["n1", "Cat"], ["n2", "Dog"]],
        [["n1", "n2", "SEES"]],
        [["70", "true"]],
        [["1.5", ""]],
    ]
    assert "d/g.graphml is a graph" in found["notes"]


@pytest.mark.parametrize(
    ("action", "names"),
    [("import", ["Ada", "Bo", "Cy", "Di"]), ("refresh", ["Ada", "Bo", "Di"])],
)
def test_the_next_file_shows_its_changes(command: Command, action: str, names: list[str]) -> None:
    write({"people.csv": PEOPLE})
    upload.respond(command.graph, Path("d"), [], "import")
    write({"people.csv": "id,name\n1,Ada\n2,Bo\n4,Di\n"})
    (row,) = preview(command)["changes"]["rows"]
    counts = dict.fromkeys(("added", "changed", "removed", "unchanged"), 1)
    assert row.pop("removed_sample") == ['(:Person {id: 3, name: "Cy"})']
    assert row == {"name": "Person nodes", "properties": ["name"], **counts}
    assert [node["name"] for node in command.nodes()] == ["Ada", "Bob", "Cy"]
    assert "report" in upload.respond(command.graph, Path("d"), [], action)
    assert [node["name"] for node in command.nodes()] == names


def test_the_preview_counts_the_changes_of_the_source_that_has_the_table(command: Command) -> None:
    write({"people.csv": PEOPLE})
    command("d --part crm")
    write({"people.csv": "id,name\n1,Ada\n2,Bo\n"})
    (row,) = preview(command)["changes"]["rows"]
    assert (row["changed"], row["removed"]) == (1, 1)
    command("d --part hr")
    assert "Several named sources" in preview(command)["unknown_changes"]


def test_an_upload_is_not_taken_for_the_same_file(command: Command) -> None:
    write({"data.csv": "id,name,age\n1,Ada,36\n"})
    upload.respond(command.graph, Path("d"), [], "import")
    write({"data.csv": "id,name,price\n1,Tea,4\n"})
    assert "questions" in upload.respond(command.graph, Path("d"), [], "import")


def test_the_web_ui_asks_no_question_twice(command: Command) -> None:
    write({"visits.csv": "id,day\n1,01/02/2024\n"})
    assert "report" in upload.respond(command.graph, Path("d"), [("dates", "mdy")], "import")
    write({"visits.csv": "id,day\n1,01/02/2024\n2,03/04/2024\n"})
    found = preview(command)
    assert found["tables"][0]["rows"][1] == ["2", "2024-03-04"]
    assert "The answers from the last import of these files apply again." in found["notes"]


def test_the_preview_lists_a_bounded_sample_of_the_removed_rows(command: Command) -> None:
    orders = [f"{number},A,{'x' * 500},1,2,3\n" for number in range(100, 130)]
    header = "id,customer_id,text,p,q,r\n"
    write({"customers.csv": "id\nA\nB\n", "orders.csv": header + "".join(orders)})
    command("d")
    write({"customers.csv": "id\nA\nB\n", "orders.csv": header + "".join(orders[:5])})
    rows = {row["name"]: row for row in preview(command)["changes"]["rows"]}
    assert rows["Customer nodes"]["removed_sample"] == []
    sample = rows["Order nodes"]["removed_sample"]
    assert rows["Order nodes"]["removed"] == 25 and len(sample) == 10
    assert re.fullmatch(r'\(:Order \{id: 105, text: "x{30,40}\W+, p: 1, q: 2\}\)', sample[0])
    assert rows["HAS_CUSTOMER relationships"]["removed_sample"] == [
        f'(:Order {{id: {number}}})-[:HAS_CUSTOMER]->(:Customer {{id: "A"}})'
        for number in range(105, 115)
    ]


def test_a_dry_run_says_which_departed_rows_leave_their_nodes(command: Command) -> None:
    write({"people.csv": PEOPLE})
    command("d --part crm")
    command("d --part hr")
    write({"people.csv": "id,name\n1,Ada\n2,Bob\n"})
    line = upload.respond(command.graph, Path("d"), [("part", "hr")], "preview")
    (row,) = line["preview"]["changes"]["rows"]
    assert row["removed_sample"] == [
        '(:Person {id: 3, name: "Cy"}), which stays for other rows or sources'
    ]


@pytest.mark.parametrize(
    ("earlier", "text", "note"),
    [
        ("", "id,n\n1,NA\n2,5\n", "is a missing value"),
        ("id,n\n1,4\n", "id,n\n1,many\n", "Cells that do not fit keep their own type"),
        ("", 'id,say\n1,"a \\"b\\" c"\n', "backslash"),
    ],
)
def test_only_the_command_advises_flags(command: Command, earlier, text, note) -> None:
    if earlier:
        write({"a.csv": earlier})
        command("d")
    write({"a.csv": text})
    (shown,) = (one for one in preview(command)["notes"] if note in one)
    assert "--" not in shown
    command("d")
    assert f"{shown}; --" in command.said


def test_an_error_in_the_web_ui_names_the_command_that_has_its_flag(command: Command) -> None:
    write({"people.csv": PEOPLE})
    with pytest.raises(FileProblem, match="rayft import --id: there is no column"):
        upload.respond(command.graph, Path("d"), [("id", "nothing")], "preview")


def test_a_command_leaves_the_messages_of_other_threads_alone(command, monkeypatch) -> None:
    spellings = []

    def spell() -> None:
        spellings.append(option("append", True))

    def note(*_: Any) -> None:
        spell()
        other = threading.Thread(target=spell, context=Context())
        other.start()
        other.join()

    monkeypatch.setattr(Terminal, "note", note)
    write({"people.csv": PEOPLE})
    command("d")
    assert spellings[:2] == ["--append", "append=True"]


def test_the_thread_of_a_subscriber_spells_options_as_its_command_does(monkeypatch) -> None:
    spellings = []
    job = SimpleNamespace(run=lambda: spellings.append(option("append", True)))
    monkeypatch.setattr(subscriber_command, "_print_status", lambda *_: None)
    with spelling_for(Interface.COMMAND):
        subscriber_command._run_until_interrupted(job)
    assert spellings == ["--append"]
