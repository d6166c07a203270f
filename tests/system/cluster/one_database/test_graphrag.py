"""The example ``graphrag.py`` goes from documents to an answer, as a user starts it."""

import sys
from pathlib import Path

import pytest
from running import ROOT, Cluster

pytestmark = [pytest.mark.slow, pytest.mark.cluster]


def _graphrag(cluster: Cluster, *arguments: str) -> str:
    program = [sys.executable, str(ROOT / "examples" / "graphrag.py")]
    address = f"--address=neo4j://{cluster.address(1)}"
    command = cluster.place.run_program([*program, address, *arguments])
    assert command.wait(200) == 0, command.output
    return command.output


def test_the_example_answers_from_communities_at_several_levels(cluster: Cluster) -> None:
    outline, answer = _graphrag(cluster, "What did the storm damage?").split("\n\n")
    assert "level 1: Hill Farm, Edith Lund, Old Dairy (8 entities)" in outline
    assert "  level 0: Edith Lund, Cider Press, Tomas Falk (4 entities)" in outline
    points = [line for line in answer.splitlines() if line.endswith("]")]
    damaged = ("North Pier", "Ice House", "Long Orchard", "Island School")
    assert len(points) == 4 and all(name in " ".join(points) for name in damaged)


def test_the_example_reads_a_folder_and_runs_leiden_as_a_task(
    cluster: Cluster, tmp_path: Path
) -> None:
    lines = [f"Then Anna{n} met Émile{n // 10} and Zoë{n // 50}." for n in range(1_500)]
    (tmp_path / "a.txt").write_text("\r\n".join(lines), "utf-16")
    (tmp_path / "b.md").write_text("# Notes\n\nToday Zoë0 lent Émile0 a ladder.", "cp1252")
    printed = _graphrag(cluster, f"--documents={tmp_path}", "--level=0", "A ladder (AND: who)?")
    assert "Today Zoë0 lent Émile0 a ladder. [b.md]" in printed
    assert sum(line.startswith("level") for line in printed.splitlines()) == 30
