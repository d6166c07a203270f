"""A few lives. ``make life`` has many."""

from __future__ import annotations

import pytest

from tests.life.running import live


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(n, marks=pytest.mark.extended) for n in (1, 3))]
)
def test_a_cluster_equals_its_model_all_its_life(seed: int) -> None:
    live(seed, 40)
