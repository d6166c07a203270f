"""Some random patterns with aggregates; ``python -m tests.differential.counted`` tries more."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest

from rayft.graph.cypher.plan import terms
from tests.differential import restricted
from tests.differential.compare import Difference, always_counting
from tests.differential.counted import check_seed, counted_read

pytestmark = pytest.mark.extended


def test_counted_matches_give_the_answers_of_listed_ones() -> None:
    kinds = sum(map(check_seed, range(14)), Counter[str]())
    assert kinds["counted"] > 80 and kinds["found"] > 40, kinds
    assert kinds["relationships measured"] > 5, kinds


def test_a_restricted_user_counts_what_an_administrator_counts_on_a_copy() -> None:
    kinds = Counter[str]()
    with always_counting():
        for seed in range(1, 9):
            random = Random(seed)
            texts = [[counted_read(random)] for _ in range(12)]
            kinds += restricted.check_seed(seed, given_texts=texts)
    assert kinds["read"] > 40, kinds


def test_a_relationship_that_is_used_twice_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(terms, "_same_link", lambda *_: iter(()))
    with pytest.raises(Difference):
        for seed in range(12):
            check_seed(seed)
