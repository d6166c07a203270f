"""Files that are not data never stop the import of their folder."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from tests.unit.transfer.import_run import Command, command

__all__ = ["command"]

SERVER = ["server_1/identity.json", "server_1/raft/1.log", "server_1/snapshots/1", "auth_token"]


@pytest.mark.parametrize(
    "files",
    [
        {"tidy.R": "print(1)", "src/plot.jl": "1", "Makefile": "all:", "requirements.txt": "a"},
        {"run": "#!/bin/sh", "report.sql": "SELECT 1", "env/pyvenv.cfg": "", "env/a.dat": "x"},
        {f"rayft_data/{name}": "x" for name in (*SERVER, "start.log")},
        dict.fromkeys(SERVER, "x"),
    ],
    ids=["programs", "scripts", "data directory", "in a data directory"],
)
def test_they_are_passed_over(command: Command, files: dict[str, str]) -> None:
    command.write({"trees.csv": "id,name\n1,Oak\n", **files})
    command(".")
    assert command.nodes() == [{"id": 1, "name": "Oak"}]


@pytest.mark.parametrize("name", ["dump.sql", "rows", "sales-journal"])
def test_an_unknown_file_with_rows_stops_the_import(command: Command, name: str) -> None:
    command.write({"trees.csv": "id,name\n1,Oak\n", name: "INSERT INTO trees VALUES (2, 'Elm')"})
    command(".", status=1)
    assert f"--leave-out {name}" in command.said


def test_the_rows_in_the_log_of_sqlite_are_read(command: Command) -> None:
    with closing(sqlite3.connect("wood.db", autocommit=True)) as database:
        database.executescript(
            "PRAGMA journal_mode = WAL; CREATE TABLE trees (id); INSERT INTO trees VALUES (1)"
        )
        assert Path("wood.db-wal").stat().st_size
        command(".")
    assert command.nodes() == [{"id": 1}]


def test_a_table_with_the_name_of_a_document_is_imported(command: Command) -> None:
    command.write({"citation.txt": "id\tyear\n1\t1999\n", "NOTICE.txt": "Made by us."})
    command(".")
    assert command.nodes() == [{"id": 1, "year": 1999}]
