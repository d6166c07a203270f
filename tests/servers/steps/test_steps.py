"""Requests take the steps that the scripts of ``testdata`` show.

REWRITE=1 in the environment writes what they take now. Read the difference before you commit it:
each new message, fork, sync or wake-up costs every request.
"""

import difflib
import os
from pathlib import Path

import pytest

from tests.servers.steps import script

PATHS = sorted((Path(__file__).parent / "testdata").glob("*.txt"))


@pytest.mark.parametrize("path", PATHS, ids=lambda path: path.stem)
def test_script(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    expected = path.read_text()
    actual = script.run(expected, monkeypatch)
    if os.environ.get("REWRITE") == "1":
        path.write_text(actual)
        return
    lines = difflib.unified_diff(
        expected.splitlines(), actual.splitlines(), f"{path.name} expects", "and it does", "", ""
    )
    assert expected == actual, "REWRITE=1 would accept this:\n" + "\n".join(lines)
