"""``rayft import`` as a user runs it, with a graph in this process in place of a cluster."""

import shlex
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from rayft.cli.transfer import import_command
from rayft.transfer.importer import ImportReport
from tests.unit.transfer.graph_stand_in import Graph


class Command:
    """Runs the command in an empty folder. ``said`` is what the last run has printed."""

    def __init__(self, capsys: pytest.CaptureFixture[str]) -> None:
        self.graph = Graph()
        self.said = ""
        self._capsys = capsys

    def __call__(self, arguments: str, status: int | None = 0) -> None:
        found = import_command.import_files(shlex.split(arguments))
        self.said = "".join(self._capsys.readouterr())
        assert status in (found, None), self.said

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            Path(name).write_text(text, "utf-8")

    def nodes(self, label: str = "") -> list[dict[str, Any]]:
        pattern = f"(n:{label})" if label else "(n)"
        return self.graph.values(f"MATCH {pattern} RETURN properties(n) ORDER BY id(n)")

    def relationships(self) -> list[str]:
        """Each as ``Ada SAW Heat``, with the name, title or id of its nodes."""
        start, end = (f"toString(coalesce({n}.name, {n}.title, {n}.id, '?'))" for n in "ab")
        query = f"MATCH (a)-[r]->(b) RETURN {start} + ' ' + type(r) + ' ' + {end}"
        return sorted(self.graph.values(query))

    def shape(self) -> dict[str, int]:
        """How many relationships there are of each ``Label TYPE Label``."""
        query = "MATCH (a)-[r]->(b) RETURN labels(a)[0] + ' ' + type(r) + ' ' + labels(b)[0]"
        return dict(self.graph.run(f"{query}, count(*)", {}))


@pytest.fixture
def late_faults(monkeypatch: pytest.MonkeyPatch) -> None:
    """An import finds bad rows only while it writes, as if the graph had changed meanwhile."""
    monkeypatch.setattr("rayft.transfer.plan.check", lambda *_: ImportReport())


@pytest.fixture
def command(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Command:
    found = Command(capsys)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(
        import_command, "connected", lambda *_, **__: nullcontext(SimpleNamespace(use=id))
    )
    monkeypatch.setattr(import_command, "JobHandle", lambda *_: found.graph)
    return found
