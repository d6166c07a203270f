"""Each benchmark without servers, once and tiny: it runs, and every figure that it prints is one.

Those that start servers or need some are not tried here.
"""

import re
import runpy
import sys
from pathlib import Path
from typing import Any

import pytest
import structlog

pytestmark = pytest.mark.extended(needs="subprocesses")

BENCHMARKS = Path(__file__).resolve().parents[3] / "benchmarks"

# Arguments, constants that are smaller here, and the least number of figures.
TINY: dict[str, tuple[list[str], dict[str, Any], int]] = {
    "algorithms": (["100", "500"], {"ROUNDS": 1}, 22),
    "bolt_codec": (["--rounds=1"], {}, 28),
    "digest": ([], {"NODES": 500, "RELATIONSHIPS": 1_000, "ENTRIES": 5, "ROUNDS": 1}, 5),
    "engine": (["expansion_1"], {"SIZES": {"small": (1_000, 5_000)}}, 1),
    "engine_quick": ([], {"_USERS": 10_000, "_FRIENDS": 2_000, "_ROUNDS_MAX": 1}, 18),
    "filtered_search": (["200"], {"QUERIES": 2}, 20),
    "functions": (["^(apoc.date|text)"], {"ROWS": 2, "ITEMS": 2}, 40),
    "memory": (["--nodes=1000", "--degree=3"], {}, 4),
    "merges": (["5000"], {}, 2),
    "refresh": (["1000"], {}, 3),
    "projections": (["--relationships=1000"], {}, 4),
    "request_path": ([], {"ROUNDS": 3}, 8),
    "sampling": (["--nodes=300", "--batch=20", "--rounds=1"], {}, 5),
    "small_statements": (["200"], {"_DRAWS": 3}, 20),
    "storage": ([], {"NODES": 3_000, "RELATIONSHIPS": 6_000, "REPEATS_MAX": 2}, 20),
    "vector_search": (["--size=100", "--without-peer"], {"QUERIES": 3}, 3),
}
WITH_SERVERS = {
    "analytics",
    "application",
    "bank",
    "bolt_peers",
    "branch_speed",
    "branches",
    "breadth",
    "bulk_import",
    "databases",
    "embedded_replicas",
    "embeddings",
    "expiry",
    "failover",
    "follow",
    "groups",
    "handle",
    "idle",
    "load",
    "mapped_files",
    "matching",
    "mesh",
    "moves",
    "opened",
    "overload",
    "past",
    "readers",
    "recursive",
    "retrieval",
    "reverts",
    "roles",
    "snapshot_latency",
    "source_import",
    "streaming",
    "tables",
    "text_keys",
    "witness",
}
# The first needs its full size to find rows for each user, and the second starts processes.
TOO_LARGE = {"restricted", "stored"}
PARTS = {"bolt_client", "engine_peers", "engine_workload", "local_cluster", "shop"}
PARTS |= {"bank_workload", "permission_tenant", "secured_shop", "social_network"}
# It prints counts and no times, and test_evidence.py runs its parts.
COUNTING = {"references"}


FIGURE = re.compile(r"(?<![\w.,])\d[\d,]*(?:\.\d+)?(?= (?:us|µs|ms|s|MB|M rows/s)\b| \|)")


def test_every_benchmark_is_tried() -> None:
    known = {*TINY, *WITH_SERVERS, *TOO_LARGE, *PARTS, *COUNTING}
    assert {path.stem for path in BENCHMARKS.glob("*.py")} == known


@pytest.mark.sampled(2)
@pytest.mark.parametrize("name", TINY)
def test_benchmark(
    name: str, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    arguments, constants, figures = TINY[name]
    monkeypatch.setattr(sys, "argv", [f"{name}.py", *arguments])
    monkeypatch.setattr(sys, "path", [str(BENCHMARKS), *sys.path])
    main = runpy.run_path(str(BENCHMARKS / f"{name}.py"), run_name=name)["main"]
    main.__globals__.update(constants)
    logging = structlog.get_config()
    main()
    structlog.configure(**logging)
    printed = capfd.readouterr().out
    found = [float(text.replace(",", "")) for text in FIGURE.findall(printed)]
    assert len(found) >= figures, printed
    assert "error" not in printed and "nan" not in printed, printed
    assert sum(figure > 0 for figure in found) >= figures, printed
