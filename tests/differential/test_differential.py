"""A few hundred random queries; ``python -m tests.differential`` tries as many as you like."""

from __future__ import annotations

import pytest

from rayft.graph.cypher.plan import Filter, Plan
from rayft.graph.cypher.plan.walk import bottom_up
from rayft.graph.cypher.statements import prepared
from tests.differential.compare import Difference, check_pipelines, check_seed


@pytest.mark.parametrize("first", [0, *(pytest.param(n, marks=pytest.mark.slow) for n in (10, 20))])
def test_all_ways_give_the_same_answer(first: int) -> None:
    with_rows = sum(check_seed(seed) for seed in range(first, first + 10))
    assert with_rows > 10, "most queries found nothing: they cannot tell a wrong plan"


def test_a_wrong_rewrite_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    def without_filters(plan: Plan, *_: object) -> Plan:
        return bottom_up(plan, lambda node: node.input if isinstance(node, Filter) else node)

    monkeypatch.setattr(prepared, "rewrite_plan", without_filters)
    with pytest.raises(Difference):
        for seed in range(10):
            check_seed(seed)


@pytest.mark.parametrize("seed", range(12))
def test_logical_rewrites_change_no_answer(seed: int) -> None:
    check_pipelines(seed)
