"""A short part of ``make regression``. It compares answers and errors, but no times."""

from contextlib import closing
from types import SimpleNamespace

import pytest

from tests.queries.regression.__main__ import report
from tests.queries.regression.compare import Verdict, verdict
from tests.queries.regression.suites import generated
from tests.queries.regression.versions import (
    LAST_RELEASE,
    ROOT,
    Outcome,
    Statement,
    Version,
    has_commit,
    source_of,
)

pytestmark = pytest.mark.extended(needs="subprocesses")

ANSWERED = Outcome("answered", "1", 0.02)
FAILED = Outcome("failed", "ArithmeticError", 0)
CRASHED = Outcome("crashed", "KeyError", 0)
STOPPED = Outcome("stopped", "", 2)


@pytest.fixture(scope="module")
def current():
    with closing(Version(ROOT)) as version:
        yield version


@pytest.mark.slow
def test_statements_keep_the_answers_of_the_last_release(current, tmp_path):
    if not has_commit(LAST_RELEASE):
        pytest.skip("the repository's history lacks the last release")
    statements = generated(seeds=120, people=200)
    with closing(Version(source_of(LAST_RELEASE, tmp_path))) as release:
        verdicts = {each: verdict(each, current, release, 5, timed=False) for each in statements}
    assert {each: judged for each, judged in verdicts.items() if judged.word.isupper()} == {}
    assert sum(judged.word == "same" for judged in verdicts.values()) > 0.8 * len(statements)


def test_an_outcome_shows_the_stored_graph_and_leaves_it_unchanged(current):
    graph = Statement("CREATE ({v: 1})")
    writes = [Statement(f"MATCH (n) SET n.v = n.v + {step}", after=graph) for step in (1, 2, 1)]
    first, other, again = (current.run(write, 60).detail for write in writes)
    assert first == again != other


@pytest.mark.parametrize(
    ("before", "now", "word"),
    [
        (ANSWERED, Outcome("answered", "1", 0.05), "same"),
        (ANSWERED, Outcome("answered", "1", 0.07), "SLOWER"),
        (ANSWERED, STOPPED, "SLOWER"),
        (ANSWERED, Outcome("answered", "2", 0.02), "DIFFERS"),
        (ANSWERED, FAILED, "FAILS"),
        (STOPPED, FAILED, "FAILS"),
        (STOPPED, ANSWERED, "too long for the release"),
        (CRASHED, CRASHED, "CRASHES"),
        (FAILED, STOPPED, "SLOWER"),
        (FAILED, FAILED, "fails as before"),
        (FAILED, Outcome("failed", "TypeError", 0), "OTHER-ERROR"),
        (FAILED, ANSWERED, "NO-LONGER-FAILS"),
    ],
)
def test_the_release_sets_the_standard(before, now, word):
    def giving(outcome):
        return SimpleNamespace(run=lambda *_, **__: outcome)

    assert verdict(None, giving(now), giving(before), 1, timed=True).word == word


@pytest.mark.slow
def test_an_explanation_covers_one_answer_of_one_statement():
    corrected = Verdict("DIFFERS", evidence="2")
    reasons = {corrected.key("RETURN 1 + 1"): "Sums are right now."}
    assert report("part", [("RETURN 1 + 1", corrected)], reasons)
    assert not report("part", [("RETURN 1", corrected)], reasons)
    assert not report("part", [("RETURN 1 + 1", Verdict("DIFFERS", evidence="3"))], reasons)
