"""Names, comments, the order of commutative operands and the place of NOT do not change a plan."""

from dataclasses import replace
from importlib import import_module
from pathlib import Path
from random import Random

import pytest

from rayft.graph.cypher.analysis.analysis import analyse
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.cypher.planner.context import IndexUse
from rayft.graph.cypher.planner.planner import plan_query
from rayft.graph.cypher.planner.statistics import statistics_of
from rayft.graph.cypher.rules import rewrite_plan
from rayft.graph.cypher.syntax import Query
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import Root
from tests.queries.differential.pipelines import pipeline
from tests.queries.differential.respellings import (
    commented,
    renamed,
    respelled,
    shadowed,
    with_keyword_names,
    without_names,
)
from tests.queries.tck.__main__ import FOLDER
from tests.queries.tck.features import read_feature

pytestmark = pytest.mark.extended(needs="generated cases")

_TOP = Path(__file__).parents[3]
_FEATURES = FOLDER / "features"
_SEEDS = [
    0,
    *(pytest.param(seed, marks=pytest.mark.slow) for seed in (1, 2, 3)),
]

# A large graph with indexes, in which many ways cost the same, so that any tie shows.
_STATISTICS = replace(
    statistics_of(Root.empty()),
    nodes=1e6,
    relationships=1e7,
    label_count=lambda _: 100_000,
    type_count=lambda _: 1_000_000,
    degree=lambda *_: 10.0,
    degree_behind=lambda *_: 20.0,
    share=lambda *_: 0.5,
    values=lambda *_: (1.0, 100.0),
    indexes=lambda *_: tuple(IndexUse((k,), "range", k == "id", 1e5, 1e4) for k in ("id", "name")),
)


def _plan(query):
    analyse(query, procedures={})
    plan, columns, _ = plan_query(query, _STATISTICS, {})
    return without_names(rewrite_plan(plan, columns, _STATISTICS))


def _compare(texts, seed):
    """Assert that all plans are equal. Return how many statements changed in more than names."""
    different, changed = [], 0
    for text in texts:
        random = Random(f"{seed} {text}")
        try:
            if not isinstance(query := parse(text), Query):
                continue
            expected = _plan(renamed(query, random))
        except GraphError:  # the statement is meant to fail, or calls a procedure
            continue
        other = shadowed(respelled(query, random), random)
        changed += other != query
        if _plan(renamed(other, random)) != expected:
            different.append(text)
    assert not different, "\n".join(different)
    return changed


@pytest.mark.slow
@pytest.mark.skipif(not _FEATURES.is_dir(), reason="no openCypher TCK: see tests/README.md")
@pytest.mark.parametrize("seed", _SEEDS)
def test_statements_of_the_tck(seed):
    # Of the examples of an outline, which mostly differ in literals, each seed takes one.
    examples = {}
    for path in sorted(_FEATURES.rglob("*.feature")):
        for scenario in read_feature(path, _FEATURES):
            texts = [step.document for step in scenario.steps if "executing query" in step.text]
            examples.setdefault((path, scenario.name), []).extend(filter(None, texts))
    assert _compare([Random(seed).choice(each) for each in examples.values() if each], seed) > 400


@pytest.mark.slow
@pytest.mark.parametrize("seed", _SEEDS)
def test_statements_of_the_benchmarks(seed, monkeypatch):
    monkeypatch.syspath_prepend(_TOP / "benchmarks")
    texts = [query.text for query in import_module("engine_workload").QUERIES]
    for name in ("bank_workload", "social_network"):
        texts += import_module(name).STATEMENTS.values()
    for path in sorted((_TOP / "tests/queries/growth/statements").glob("*.cypher")):
        texts += path.read_text().splitlines()
    assert _compare(texts, seed) > 200


@pytest.mark.parametrize("seed", _SEEDS)
def test_generated_statements(seed):
    random = Random(seed)
    assert _compare([pipeline(random) for _ in range(100)], seed) > 50


# Statements whose plans depend on the values of literals.
_WITH_READ_LITERALS = [
    "MATCH (a {id: 7})-[s:S*1..7]->(b) WHERE all(k IN range(0, size(s) - 2)"
    " WHERE s[k].at < s[k + 1].at) RETURN DISTINCT b",
    "MATCH (a {id: 7})-[s:S*5]->(b) WHERE all(k IN range(0, 3) WHERE s[k].at < s[k + 1].at)"
    " RETURN DISTINCT b",
    "MATCH p = (a {id: 7})-[*]->(b) WHERE all(n IN nodes(p)[1..-1] WHERE n.open) RETURN DISTINCT b",
    "MATCH (a)-[r]->(b) WHERE type(r) = 'S' AND 'A' IN labels(a) RETURN b",
    "MATCH (a)-[r]->(b) WHERE type(r) IN ['S', 'T'] RETURN b",
    "MATCH (a:A) WHERE COUNT { (a)-->()-->() } > 0 RETURN a",
    "MATCH (a:A) WHERE 1 > size([(a)-->()-->(b) | b]) RETURN a",
    "MATCH (a {id: 7})-[*]->(b:B) RETURN b LIMIT 1",
]


def _steps(query):
    """The operators of a plan, with the conditions that its searches test at each step."""
    plan, columns, _ = plan_query(query, _STATISTICS, {})
    return [
        (type(step), getattr(step, "types", ()), bool(getattr(step, "pair_test", None)))
        for step in walk(rewrite_plan(plan, columns, _STATISTICS))
    ]


@pytest.mark.parametrize("text", _WITH_READ_LITERALS)
def test_comments_and_keywords_hide_no_literal_from_the_planner(text):
    engine, random, expected = Engine(), Random(text), _steps(parse(text))
    for _ in range(5):
        other = commented(with_keyword_names(text, random), random)
        assert _steps(engine.prepare(other).shape.statement) == expected, other


@pytest.mark.slow
@pytest.mark.parametrize("seed", _SEEDS)
def test_generated_statements_with_comments_and_keywords(seed):
    engine, random = Engine(), Random(seed)
    for _ in range(50):
        text = with_keyword_names(pipeline(random), random)
        plain, other = engine.prepare(text), engine.prepare(commented(text, random))
        assert other.literals == plain.literals, text
        assert _steps(other.shape.statement) == _steps(plain.shape.statement), text


def test_statements_share_a_plan_unless_they_differ_in_a_value_that_is_read():
    engine = Engine()

    def shape(kind, least, key):
        test = f"type(r) = '{kind}' AND COUNT {{ (b)-->() }} > {least} AND b.id = {key}"
        return engine.prepare(f"MATCH ()-[r]->(b) WHERE {test} RETURN b").shape

    assert shape("S", 0, 0) is shape("S", 0, 1)
    assert shape("S", 5, 0) is shape("S", 6, 0)
    assert len({shape("S", 0, 0), shape("S", 1, 0), shape("S", 5, 0), shape("T", 0, 0)}) == 4


def test_different_questions_have_different_plans():
    tests = "a.k < b.k", "b.k < a.k", "NOT a.k >= b.k", "a.k + b.k = 1", "b.k + a.k = 1"
    queries = [parse(f"MATCH (a)-->(b) WHERE {test} RETURN a") for test in tests]
    assert len({str(_plan(renamed(query, Random(0)))) for query in queries}) == len(tests)
