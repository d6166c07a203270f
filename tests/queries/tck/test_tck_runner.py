"""The TCK's runner over folders of one's own: where graphs are found, and how it sums up."""

from pathlib import Path

import pytest

from tests.queries.tck.__main__ import main

SCENARIO = """Feature: Mine

  Scenario: {name}
    Given the tiny graph
    When executing query:
      \"\"\"
      MATCH (n) RETURN n.x AS x
      \"\"\"
    Then the result should be, in any order:
      | x   |
      | {x} |
    And no side effects
"""


@pytest.fixture
def home(tmp_path: Path) -> Path:
    (tmp_path / "graphs" / "tiny").mkdir(parents=True)
    (tmp_path / "graphs" / "tiny" / "tiny.cypher").write_text("CREATE ({x: 1});")
    for folder, name, x in (("one", "right", 1), ("two/deeper", "wrong", 2)):
        (tmp_path / folder).mkdir(parents=True)
        (tmp_path / folder / "mine.feature").write_text(SCENARIO.format(name=name, x=x))
    return tmp_path


def run(capsys: pytest.CaptureFixture[str], *arguments: object) -> tuple[int, list[str]]:
    status = main([str(argument) for argument in arguments])
    return status, capsys.readouterr().out.splitlines()


def test_graphs_beside_the_folders(home: Path, capsys: pytest.CaptureFixture[str]) -> None:
    status, lines = run(capsys, home / "one", home / "two")
    assert (status, lines[-1]) == (1, "1 passed, 1 failed")
    assert lines[0] == "FAILED deeper/mine.feature | wrong"
    assert run(capsys, home / "one")[1][-1] == "1 passed, 0 failed"


def test_patterns(home: Path, capsys: pytest.CaptureFixture[str]) -> None:
    status, lines = run(capsys, home / "one", "right", home / "two")
    assert (status, lines[-1]) == (0, "1 passed, 0 failed")
    assert run(capsys, home, "nothing of that name")[1][-1] == "0 passed, 0 failed"


def test_bolt_needs_an_address(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--bolt"]) == 2
    assert "127.0.0.1:7687" in capsys.readouterr().err
