"""The scripts reach the methods that they are written for, and a wrong method is noticed."""

from collections import Counter
from random import Random

import pytest

from rayft.graph.cypher.operators.paths import lightest, shared_end
from rayft.graph.cypher.operators.paths.methods import (
    base,
    best,
    corridor,
    cycles,
    meetings,
    nearby,
    race,
    summary,
)
from rayft.graph.cypher.plan import Filter, terms
from rayft.graph.cypher.plan.walk import bottom_up
from rayft.graph.cypher.rules import rewrite
from rayft.graph.traversal import breadth, formulas, summaries
from tests.queries.differential import restricted, scripts
from tests.queries.differential.compare import Difference, compare
from tests.queries.differential.counted import counted_read
from tests.queries.differential.recursive import recursive
from tests.queries.randomized.settings import COUNTING, MEMOIZING, PATH_METHODS, always_counting
from tests.queries.randomized.thresholds import extremes

pytestmark = pytest.mark.extended(needs="generated cases")

# The functions that must each have answered in a run of many questions.
METHODS = [
    (best.BestPathsOperator, "_best"),
    (best.BestPathsOperator, "_best_of_pairs"),
    (best, "_after_length"),
    (base, "shortest_subgraph"),
    (breadth, "leading_to"),
    (lightest.LightestSearch, "_nearest_first"),
    (corridor.Corridor, "allows"),
    (cycles.OnCycleOperator, "_on_cycles"),
    (nearby.Surroundings, "route"),
    (nearby.Surroundings, "within"),
    (summaries, "propagate_in_waves"),
    (shared_end.SharedEnd, "lengths"),
    (summaries, "_of_tree"),
    (summaries, "_propagated"),
    (summaries, "best_of_walks"),
    (formulas._Replay, "from_inputs"),
    (formulas._Replay, "from_outputs"),
    (race.ListingRace, "_next_stage"),
    (meetings, "meeting_nodes"),
    (summary, "counted_steps"),
    (summary, "steps_on_paths"),
    (summary.PathSummaryOperator, "_decided_nearby"),
]


def _compared(script, seeds, *prefixes):
    """The seeds take turns at a few ways to run, with some thresholds at their extremes."""
    ways = [
        {"indexes": True, "code_generation": "ALWAYS", **extremes(*MEMOIZING)},
        {"statistics": 1, "parallel": True, **extremes(*COUNTING)},
        {"indexes": True, "chunk_rows": 3, "no_matrices": True, **extremes("cypher")},
        {},
    ]
    kinds = (compare(script, seed, ways[seed % 4] | extremes(*prefixes)) for seed in seeds)
    return sum(kinds, Counter())


@pytest.mark.sampled(1)
@pytest.mark.parametrize("script", [scripts.queries, scripts.pipelines])
def test_rewrites_change_no_answer(script):
    assert _compared(script, range(3))["with rows"] > 15, "no rows cannot tell a wrong plan"


@pytest.mark.slow
def test_counted_matches_give_the_answers_of_listed_ones():
    assert _compared(scripts.counted, range(4), *COUNTING)["with rows"] > 30


@pytest.mark.slow
def test_a_restricted_user_counts_what_an_administrator_counts_on_a_copy():
    kinds = Counter()
    with always_counting():
        for seed in range(1, 9):
            random = Random(seed)
            texts = [[counted_read(random)] for _ in range(12)]
            kinds += restricted.check_seed(seed, given_texts=texts)
    assert kinds["read"] > 40, kinds


@pytest.mark.slow
def test_each_method_for_paths_agrees_with_listing(monkeypatch):
    unused = {name for _, name in METHODS}

    def noted(name, function):
        def call(*arguments, **options):
            result = function(*arguments, **options)
            unused.discard(name)
            return result

        return call

    for owner, name in METHODS:
        monkeypatch.setattr(owner, name, noted(name, getattr(owner, name)))
    for seed in range(40):
        if unused:
            settings = extremes(*PATH_METHODS, *["traversal"] * (seed % 2))
            if seed % 4 == 3:
                settings["cypher.operators.paths.methods.race._FREE_WORK"] = 0
            compare(recursive, seed, settings)
    assert not unused


def test_a_wrong_rewrite_is_noticed(monkeypatch):
    def without_filters(plan, _):
        return bottom_up(plan, lambda node: node.input if isinstance(node, Filter) else node)

    monkeypatch.setitem(rewrite.RULES, "path_methods", without_filters)
    with pytest.raises(Difference, match="randomized: "):
        _compared(scripts.queries, range(3))


def test_a_relationship_that_is_used_twice_is_noticed(monkeypatch):
    monkeypatch.setattr(terms, "_same_link", lambda *_: iter(()))
    with pytest.raises(Difference, match="randomized: "):
        _compared(scripts.counted, range(8), *COUNTING)
