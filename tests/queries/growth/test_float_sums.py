"""Floats along far too many paths to list are rounded as the statement rounds them."""

from collections import Counter
from functools import cache
from itertools import count
from random import Random

import pytest

from rayft.graph.engine import QueryLimits
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="large data")

LAST = 32
# A run may look at its deadline this often. A listing does so for every few thousand paths.
CHECKS_MAX = 600
_random = Random(1)
FEES = [_random.choice([0.1, 0.7]) for _ in range(LAST + 1)]
KM = {
    (start, end): _random.choice([0.1, 0.2, 0.3])
    for start in range(LAST)
    for end in range(start + 1, min(start + 3, LAST) + 1)
}
TO_END = f"MATCH p = (a:N)-[r:R*]->(b:N {{id: {LAST}}})"
TOTAL = "reduce(x = 0.0, e IN r | x + e.km)"


@cache
def graph():
    made = Graph()
    made.run("UNWIND range(0, $n) AS i CREATE (:N {id: i, fee: $fees[i]})", n=LAST, fees=FEES)
    made.run(
        "UNWIND $rows AS row MATCH (a:N {id: row[0]}), (b:N {id: row[1]})"
        " CREATE (a)-[:R {km: row[2]}]->(b), (a)-[:S {km: row[2]}]->(b)-[:S {km: row[2]}]->(a)",
        rows=[[*ends, km] for ends, km in KM.items()],
    )
    return made


def answer(text):
    own, limits = graph().fork(), QueryLimits(count().__next__, CHECKS_MAX)
    return own.transaction(limits=limits).run(own.engine.prepare(text)).rows()


@cache
def paths_from(start, initial=0.0):
    """For each node, the number of the paths from ``start`` with each (total, length)."""
    found = [Counter() for _ in FEES]
    for (tail, head), km in KM.items():
        for (total, length), paths in ({(initial, 0): 1} if tail == start else found[tail]).items():
            found[head][total + km, length + 1] += paths
    return found


def histogram(value, initial=0.0):
    """The number of the paths to the last node with each ``value(total, length, start)``."""
    found = Counter()
    for start in range(LAST):
        for (total, length), paths in paths_from(start, initial)[LAST].items():
            found[value(total, length, start)] += paths
    return found


def test_a_filter_towards_a_fixed_end():
    expected = histogram(lambda total, *_: total > 3.0)[True]
    assert answer(f"{TO_END} WHERE {TOTAL} > 3.0 RETURN count(*)") == [(expected,)]


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("text", "value"),
    [
        (TOTAL, lambda total, *_: total),
        (f"{TOTAL} + a.fee", lambda total, _, a: total + FEES[a]),
        (f"{TOTAL} + a.fee + b.fee", lambda total, _, a: total + FEES[a] + FEES[LAST]),
        (f"{TOTAL} + 0.1 * length(p) + a.fee", lambda total, n, a: total + 0.1 * n + FEES[a]),
        (f"{TOTAL} + a.fee + 0.1 * length(p)", lambda total, n, a: total + FEES[a] + 0.1 * n),
    ],
)
def test_a_histogram_and_the_extremes_towards_a_fixed_end(text, value):
    expected = histogram(value)
    assert dict(answer(f"{TO_END} RETURN {text}, count(*)")) == expected
    assert answer(f"{TO_END} RETURN min({text})") == [(min(expected),)]


def test_rows_keep_their_starts_and_their_repeated_ends():
    text = (
        f"UNWIND [{LAST}, {LAST}] AS i MATCH (b:N {{id: i}}) WITH b SKIP 0"
        f" MATCH (a:N)-[r:R*]->(b) RETURN [a.id, {TOTAL}], count(*)"
    )
    expected = histogram(lambda total, _, start: (start, total))
    assert {tuple(key): paths for key, paths in answer(text)} == expected + expected


def test_an_initial_value_of_the_last_node():
    text = "MATCH (:N {id: 0})-[r:R*]->(b) RETURN reduce(x = b.fee, e IN r | x + e.km), count(*)"
    expected = Counter()
    for end, fee in enumerate(FEES):
        for (total, _), paths in paths_from(0, fee)[end].items():
            expected[total] += paths
    assert dict(answer(text)) == expected


def test_least_costs_that_begin_with_the_values_of_several_ends_among_cycles():
    ends = [LAST, FEES.index(0.1 if FEES[LAST] > 0.1 else 0.7, 20)]
    text = (
        f"MATCH (b:N WHERE b.id IN {ends}) WITH b SKIP 0 MATCH (a:N)-[r:S*]->(b) WHERE a.id < 20"
        " RETURN a.id, min(reduce(x = b.fee, e IN r | x + e.km))"
    )
    least = {
        start: min(total for end in ends for total, _ in paths_from(start, FEES[end])[end])
        for start in range(20)
    }
    assert dict(answer(text)) == least


def test_a_filter_on_a_least_cost_with_a_penalty_among_cycles():
    text = (
        f"MATCH p = (a:N)-[r:S*]->(:N {{id: {LAST}}}) WHERE a.id < {LAST}"
        f" WITH a, min({TOTAL} + 0.3 * length(p)) AS cost WHERE cost > 0 RETURN a.id, cost"
    )
    costs = histogram(lambda total, length, start: (start, total + 0.3 * length))
    assert dict(answer(text)) == dict(sorted(costs, reverse=True))
