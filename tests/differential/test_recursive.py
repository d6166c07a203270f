"""Each method for paths gives the answers of listing them."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.differential.recursive import METHODS, differences


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(7), marks=pytest.mark.extended),
        pytest.param(range(7, 300), marks=pytest.mark.slow),
    ],
)
def test_the_methods_agree_with_listing(seeds):
    answered = Counter()
    assert [line for seed in seeds for line in differences(seed, 40, answered)] == []
    assert {*answered} == {name for _, name in METHODS}
