"""The comparison with a peer that ``benchmarks/application.py`` prints."""

import importlib
from pathlib import Path

import pytest

BENCHMARKS = Path(__file__).resolve().parents[3] / "benchmarks"


@pytest.mark.parametrize(("outlier", "best"), [(20.0, "0.20"), (0.0, "0.00")])
def test_no_single_statement_decides_the_comparison(monkeypatch, outlier, best):
    monkeypatch.syspath_prepend(BENCHMARKS)
    application = importlib.import_module("application")
    names = [*application.shop.READS, *application.shop.WRITES, application.MIX]

    def at(rate):
        return {(name, 32): application.Figure(rate, 0.0, {}) for name in names}

    peer = at(100.0) | {(names[0], 32): application.Figure(outlier, 0.0, {})}
    results = {"Rayft": at(100.0), application.SECURED: at(50.0), "Neo4j": peer}
    reads, writes, secured_reads, _ = application.table(results, [32]).splitlines()[-4:]
    assert reads == f"| Rayft: reads | Neo4j | 1.00 | {best} | 1.00 |"
    assert writes == "| Rayft: writes | Neo4j | 1.00 | 1.00 | 1.00 |"
    assert secured_reads.startswith("| Rayft, secured: reads | Neo4j | 2.00 |")
