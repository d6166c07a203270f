"""How drivers are had, without any of them."""

from __future__ import annotations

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
