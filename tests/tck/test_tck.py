"""The TCK's scenarios about clauses, by generated functions. ``make both-ways`` runs all."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.aged_roots import age_roots
from tests.tck.__main__ import DEFAULT_FOLDER, main

_CLAUSES = Path(os.environ.get("RAYFT_TCK", DEFAULT_FOLDER)) / "features" / "clauses"


@pytest.mark.skipif(not _CLAUSES.is_dir(), reason="RAYFT_TCK does not name the openCypher TCK")
@pytest.mark.parametrize("is_aged", [False, pytest.param(True, marks=pytest.mark.extended)])
def test_clauses_by_generated_functions(capsys, monkeypatch, is_aged) -> None:
    if is_aged:
        age_roots(monkeypatch)
    status = main(["--generated", str(_CLAUSES)])
    report = capsys.readouterr().out
    assert status == 0, report
    assert int(report.splitlines()[-1].split()[0]) > 500
