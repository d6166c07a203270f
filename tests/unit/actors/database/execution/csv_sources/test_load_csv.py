"""LOAD CSV: both dialects, and that nothing outside of the folder can be read."""

import gzip
import os
import zipfile
from pathlib import Path
from random import Random
from typing import Any

import pytest
from bolt_cluster import BoltCluster
from neo4j.time import DateTime

from rayft.actors.database.execution.csv_sources import files
from rayft.actors.database.execution.csv_sources.files import FAILED
from rayft.actors.database.execution.engine_factory import library_engine
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.runtime import Runtime
from rayft.graph.engine import Engine, QueryLimits, Result, Transaction
from rayft.graph.errors import CypherArgumentError, CypherTypeError, GraphError, LimitError
from rayft.graph.storage.store import IdAllocator, Root

CITIES = 'name,people\r\nRome,2800000\r\n\r\n"Oslo, ""Kristiania""",\r\nPisa\r\n'


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """The import folder, with something beside it that must not be read."""
    folder = tmp_path / "import"
    (folder / "sub").mkdir(parents=True)
    (folder / "cities.csv").write_bytes(CITIES.encode())
    (folder / "sub" / "semicolons.csv").write_text("\N{ZERO WIDTH NO-BREAK SPACE}a;|b;c|\n;NA\n")
    (folder / "packed.csv.gz").write_bytes(gzip.compress(b"1,2\n3,4\n"))
    for name, count in (("one.zip", 1), ("two.zip", 2)):
        with zipfile.ZipFile(folder / name, "w") as archive:
            for i in range(count):
                archive.writestr(f"{i}.csv", "5,6\n")
    (folder / "escapes.csv").write_text('"a \\"b\\"","\\\\",\\n\n"C:\\","c""d"\n')
    (folder / "bad.zip").write_text("5,6\n")
    (folder / "bad.csv").write_text('1\n"2"x\n3\n')
    (folder / "latin.csv").write_bytes(b"1\n\xe9\n")
    (folder / "many.csv").write_text("".join(f"{i}\n" for i in range(5_000)))
    (tmp_path / "secret.csv").write_text("secret\n")
    (folder / "link.csv").symlink_to(tmp_path / "secret.csv")
    (folder / "up").symlink_to(tmp_path)
    (folder / "alias.csv").symlink_to(folder / "packed.csv.gz")
    os.mkfifo(folder / "pipe.csv")
    return folder


def result_of(
    settings: QuerySettings, text: str, limits: QueryLimits | None = None, **parameters: Any
) -> Result:
    world = {"now": DateTime(2024, 1, 1), "random": Random(1)}
    engine = library_engine({}, settings, Runtime(run_reads=print))
    transaction = Transaction(
        engine, Root.empty(), IdAllocator(0, 0), limits=limits or QueryLimits(), **world
    )
    return transaction.run(engine.prepare(text), parameters)


def run(folder: Path, text: str, limits: QueryLimits | None = None, **parameters: Any) -> Any:
    return result_of(QuerySettings(import_directory=str(folder)), text, limits, **parameters).rows()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            "LOAD CSV FROM 'file:///cities.csv' AS row RETURN row",
            [
                (["name", "people"],),
                (["Rome", "2800000"],),
                (['Oslo, "Kristiania"', None],),
                (["Pisa"],),
            ],
        ),
        (
            "LOAD CSV WITH HEADERS FROM 'file:///cities.csv' AS row "
            "RETURN row.name, toInteger(row.people)",
            [("Rome", 2_800_000), ('Oslo, "Kristiania"', None), ("Pisa", None)],
        ),
        (
            'LOAD CSV FROM "/cities.csv" WITH HEADER AS row RETURN row.people',
            [("2800000",), ("",), (None,)],
        ),
        (
            "LOAD CSV FROM '/sub/semicolons.csv' NO HEADER DELIMITER ';' QUOTE '|' NULLIF 'NA' "
            "AS row RETURN row",
            [(["a", "b;c"],), (["", None],)],
        ),
        (
            "LOAD CSV FROM $file AS row FIELDTERMINATOR ';' RETURN size(row)",
            [(3,), (2,)],
        ),
        ("LOAD CSV FROM 'packed.csv.gz' AS r RETURN r[1]", [("2",), ("4",)]),
        (
            "LOAD CSV WITH HEADERS FROM 'cities.csv' AS r WITH r.name AS n WHERE linenumber() > 2 "
            "CALL (n) { RETURN linenumber() AS l } RETURN *, file() ENDS WITH '/cities.csv'",
            [(4, 'Oslo, "Kristiania"', True), (5, "Pisa", True)],
        ),
        (
            "LOAD CSV FROM 'packed.csv.gz' AS r WITH count(*) AS c RETURN c, linenumber(), file()",
            [(2, None, None)],
        ),
        ("LOAD CSV FROM 'one.zip' AS r RETURN r[1]", [("6",)]),
        (
            "LOAD CSV FROM 'escapes.csv' AS r RETURN r",
            [(['a "b"', "\\", "\\n"],), (["C:\\", 'c"d'],)],
        ),
        ("LOAD CSV FROM 'bad.csv' NO HEADER IGNORE BAD AS r RETURN r[0]", [("1",), ("3",)]),
        (
            "UNWIND ['cities', 'packed.csv.gz'] AS f WITH f WHERE f ENDS WITH 'gz' "
            "LOAD CSV FROM f AS r WITH f, r WHERE r[0] = '3' RETURN f, r[1]",
            [("packed.csv.gz", "4")],
        ),
        (
            "LOAD CSV FROM 'many.csv' AS r CREATE (n:N {i: toInteger(r[0])}) RETURN sum(n.i)",
            [(12_497_500,)],
        ),
        ("LOAD CSV FROM 'many.csv' AS r RETURN r[0] SKIP 4998 LIMIT 1", [("4998",)]),
        (
            "LOAD CSV FROM 'many.csv' AS r CALL { WITH r CREATE (n:N {i: toInteger(r[0])}) "
            "RETURN n } IN TRANSACTIONS OF 700 ROWS RETURN count(n), max(n.i)",
            [(5_000, 4_999)],
        ),
    ],
)
def test_rows(folder: Path, text: str, expected: Any) -> None:
    assert run(folder, text, file="sub/semicolons.csv") == expected


def test_the_whole_path_of_a_file_in_the_folder(folder: Path) -> None:
    text = "LOAD CSV FROM $file AS r RETURN count(*)"
    assert run(folder, text, file=str(folder / "cities.csv")) == [(4,)]


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("nobody.csv", "no such file"),
        ("../secret.csv", "outside"),
        ("file:///../secret.csv", "outside"),
        ("file:///%2e%2e/secret.csv", "outside"),
        ("sub/../../secret.csv", "outside"),
        ("link.csv", "outside"),
        ("up/secret.csv", "outside"),
        ("/etc/passwd", "no such file"),
        ("ftp:a.csv", "only file: and https:"),
        ("sub", "not a file"),
        ("", "not a file"),
        ("pipe.csv", "not a file"),
        ("a\0b", "not a valid file name"),
        ("bad.csv", "line 2 is not well-formed"),
        ("latin.csv", "not UTF-8"),
        ("two.zip", "one file, and it holds 2"),
        ("bad.zip", "cannot be unpacked"),
    ],
)
def test_refused(folder: Path, name: str, words: str) -> None:
    with pytest.raises(GraphError, match=words) as caught:
        run(folder, "LOAD CSV FROM $name AS row RETURN row", name=name)
    assert caught.value.code == FAILED
    assert repr(name) in caught.value.message


def test_the_secret_beside_the_folder_has_a_whole_path_too(folder: Path) -> None:
    for name in (folder.parent / "secret.csv", folder / "link.csv"):
        with pytest.raises(GraphError, match=r"outside|no such file"):
            run(folder, "LOAD CSV FROM $name AS row RETURN row", name=str(name))


def test_wrong_values(folder: Path) -> None:
    with pytest.raises(CypherTypeError, match="name of a file"):
        run(folder, "LOAD CSV FROM $file AS row RETURN row", file=5)
    with pytest.raises(CypherArgumentError, match="one character"):
        run(folder, "LOAD CSV FROM 'bad.csv' AS row FIELDTERMINATOR ';;' RETURN row")


def test_off_by_default() -> None:
    engine = Engine()
    transaction = Transaction(
        engine, Root.empty(), None, read_only=True, now=DateTime(2024, 1, 1), random=Random(1)
    )
    with pytest.raises(GraphError, match="--import_directory") as caught:
        transaction.run(engine.prepare("LOAD CSV FROM 'a.csv' AS r RETURN r")).rows()
    assert caught.value.code == FAILED


def test_a_long_file_can_be_stopped(folder: Path) -> None:
    looks = iter(range(100))
    limits = QueryLimits(cancelled=lambda: next(looks) > 2)
    with pytest.raises(LimitError, match="terminated"):
        run(folder, "LOAD CSV FROM 'many.csv' AS r RETURN count(*)", limits)


def test_a_plan_shows_the_file(folder: Path) -> None:
    engine = Engine()
    transaction = Transaction(
        engine, Root.empty(), None, read_only=True, now=DateTime(2024, 1, 1), random=Random(1)
    )
    plan = transaction.run(engine.prepare("EXPLAIN LOAD CSV FROM $f AS r RETURN r")).plan
    assert plan is not None
    while plan["operatorType"] != "LoadCSV":
        (plan,) = plan["children"]
    assert plan["args"]["Details"] == "$f AS r"


def test_an_import_in_batches(folder: Path) -> None:
    load = (
        "LOAD CSV FROM 'file:///many.csv' AS row CALL (row) { CREATE (n:N {v: row[0]}) RETURN n }"
    )
    found = run(folder, f"{load} IN TRANSACTIONS OF 700 ROWS RETURN count(n), max(toInteger(n.v))")
    assert found == [(5_000, 4_999)]
    text = f"{load} IN TRANSACTIONS OF 2 ROWS ON ERROR BREAK RETURN count(n)"
    # A file that cannot be read further ends the statement, whatever an error in a batch means.
    with pytest.raises(GraphError, match="not well-formed"):
        run(folder, text.replace("many", "bad"))


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        ("name;height\nAda;1,65\nBob;1,80\n", ["FIELDTERMINATOR ';'"]),
        ("name\tage\r\nAda\t36\r\n", ["FIELDTERMINATOR '\\t'"]),
        ("name|age\n", ["FIELDTERMINATOR '|'"]),
        ("Sales 2024\nname,sum\nAda,1\n", ["title"]),
        ("Sales,,\n,,\nname,sum,day\nAda,1,2\n", ["title"]),
        ("sep=;\nname;sum;day\nAda;1;2\nBob;1;2\n", ["';'", "title"]),
        ("Sales;;\nname;sum;day\nAda;1;2\n", ["';'", "title"]),
        (CITIES, []),
        ("name\nAda\nBob; Jr.\nEve\n", []),
        (",name\n0,Ada\n1,Bob\n", []),
        ("name,tags\nAda,a|b\nBob,c|d\nEve,e|f\n", []),
        ("name,sum,\nAda,1,\n", []),
        ("", []),
    ],
)
def test_a_file_that_seems_misread(tmp_path: Path, content: str, expected: list[str]) -> None:
    (tmp_path / "a.csv").write_bytes(content.encode())
    text = "UNWIND [1, 2] AS i LOAD CSV WITH HEADERS FROM 'a.csv' AS row RETURN row.name"
    result = result_of(QuerySettings(import_directory=str(tmp_path)), text)
    result.rows()
    for words, notification in zip(expected, result.notifications, strict=True):
        assert words in notification.description and notification.severity == "WARNING"


def test_quotes_before_another_delimiter(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text('"name";"age"\n')
    with pytest.raises(GraphError, match="FIELDTERMINATOR ';'"):
        run(tmp_path, "LOAD CSV FROM 'a.csv' AS row RETURN row")


def test_a_line_without_end(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(files, "LINE_CHARS_MAX", 100)
    (tmp_path / "a.gz").write_bytes(gzip.compress(b"a\n" + b"a," * 100_000))
    with pytest.raises(GraphError, match="line 2 is too long: it has 100 characters or more"):
        run(tmp_path, "LOAD CSV FROM 'a.gz' AS row RETURN row")


def test_drivers_get_the_notification(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text("name;age\nAda;36\n")
    load = "LOAD CSV WITH HEADERS FROM 'a.csv' AS row"
    create = "CREATE (:A {name: row.name})"
    queries = QuerySettings(import_directory=str(tmp_path))
    with BoltCluster(1, queries=queries) as cluster, cluster.driver() as driver:
        summaries = [driver.execute_query(f"{load} {create}").summary]
        for rest in ("RETURN row", create, f"CALL (row) {{ {create} }} IN TRANSACTIONS"):
            with driver.session() as session:
                summaries.append(session.run(f"{load} {rest}").consume())
        for summary in summaries:
            assert "FIELDTERMINATOR ';'" in summary.gql_status_objects[0].status_description
        with driver.session() as session:
            summary = session.run(f"{load} FIELDTERMINATOR ';' {create}").consume()
        assert not any(status.is_notification for status in summary.gql_status_objects)
