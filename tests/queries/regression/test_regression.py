"""A short part of ``make regression``. It compares answers and errors, but no times."""

from types import SimpleNamespace

import pytest

from tests.queries.regression.compare import Outcome, has_releases, verdict, versions
from tests.queries.regression.statements import statement_of

PEOPLE, SEEDS = 200, 120


@pytest.mark.extended
def test_statements_keep_the_answers_of_the_releases(tmp_path):
    if not has_releases():
        pytest.skip("the repository's history lacks the releases")
    with versions(tmp_path, PEOPLE) as (current, releases):
        statements = [statement_of(seed, PEOPLE) for seed in range(SEEDS)]
        found = [(*verdict(each, current, releases, timed=False), each) for each in statements]
    assert [each for each in found if each[1]] == []
    assert sum(word == "same" for word, _, _ in found) > 0.8 * SEEDS


@pytest.mark.parametrize(
    ("now", "word"),
    [
        (Outcome("answered", "1", 0.05), "same"),
        (Outcome("answered", "1", 0.07), "SLOWER"),
        (Outcome("stopped", "", 2), "SLOWER"),
        (Outcome("answered", "2", 0.02), "DIFFERS"),
        (Outcome("failed", "/ by zero", 0), "FAILS"),
    ],
)
def test_one_release_that_answers_sets_the_standard(now, word):
    def giving(outcome):
        return SimpleNamespace(run=lambda *_, **__: outcome)

    releases = {"a": giving(Outcome("answered", "1", 0.02)), "b": giving(Outcome("failed", "", 0))}
    assert verdict(None, giving(now), releases, timed=True)[0] == word
