"""The TCK's scenarios about clauses, by generated functions. ``make tck`` runs all."""

import pytest

from tests.queries.tck.__main__ import FOLDER, main

pytestmark = pytest.mark.extended(needs="generated cases")

_CLAUSES = FOLDER / "features" / "clauses"


@pytest.mark.skipif(not _CLAUSES.is_dir(), reason="no openCypher TCK: see tests/README.md")
def test_clauses_by_generated_functions(capsys) -> None:
    status = main(["--generated", str(_CLAUSES)])
    report = capsys.readouterr().out
    assert status == 0, report
    assert int(report.splitlines()[-1].split()[0]) > 500
