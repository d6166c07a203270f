"""How drivers are had, without any of them."""

from pathlib import Path

import pytest

from tests.system.conformance import columns
from tests.system.conformance.columns import Column, Missing, command_of


def test_an_installation_that_fails_is_tried_once(monkeypatch: pytest.MonkeyPatch) -> None:
    tried = []

    def install(directory: Path, line: str) -> list[str]:
        tried.append(line)
        raise Missing("there is no network")

    monkeypatch.setitem(columns._INSTALLERS, "None", install)
    for only in (None, (4, 2), None):
        with pytest.raises(Missing, match="no network"):
            command_of(Column("None", "1.0", only))
    assert tried == ["1.0"]


def test_an_old_tool_is_refused(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    tool = tmp_path / "mvn"
    tool.write_text("#!/bin/sh\necho 'Apache Maven 3.9.11 (3e54c93a)'\n")
    tool.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    columns._require("mvn", "3.9")
    with pytest.raises(Missing, match=r"install mvn 3\.10 or later"):
        columns._require("mvn", "3.10")
