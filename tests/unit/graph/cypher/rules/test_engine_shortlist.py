"""Ordering by a similarity gives the rows, scores and errors of the plain plan."""

from random import Random

import numpy as np
import pytest

from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.authorization.restricted.view import restricted
from rayft.graph.cypher.codegen.policy import NEVER
from rayft.graph.cypher.functions import vectors
from rayft.graph.cypher.operators import shortlist
from rayft.graph.cypher.rules.rewrite import RULES
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError
from rayft.graph.storage.cells import heap_matrices
from rayft.graph.storage.cells.stored_values import ValuePage
from tests.support.block_store import BlockStore
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")

WIDTH = 12
LENGTHS = "n.v IS NOT NULL AND size(n.v) = toInteger($d)"
OF_GRAPHRAG = (
    f"MATCH (n:N) WHERE {LENGTHS} AND n.tenant = 1 WITH n, @(n.v, $q) AS score"
    " ORDER BY score DESC, elementId(n) LIMIT $k RETURN n.i, score"
)
OF_GRAPHITI = (
    "MATCH (n:N) UNWIND [1, 2] AS twice WITH DISTINCT n, @(n.v, $q) AS score WHERE score > 0.1"
    " RETURN n.i, score ORDER BY score DESC, n.i LIMIT $k"
)
FORMS = [
    OF_GRAPHRAG,
    OF_GRAPHITI,
    "MATCH (n:N) WITH DISTINCT n.tenant AS t, @(n.v, $q) AS s RETURN t ORDER BY s DESC, t LIMIT $k",
    "MATCH (n:N) RETURN n.i ORDER BY @($q, n.v) DESC, n.i SKIP 2 LIMIT toInteger($k)",
    f"MATCH (n:N) WHERE {LENGTHS} AND 6 / (n.i % 7 + 1) > 1 AND n.i > 9"
    " RETURN n.i, @(n.v, $q) AS s ORDER BY s DESC, n.i DESC LIMIT $k",
    f"MATCH (n:N) WHERE {LENGTHS} WITH n, @(n.v, $q) AS s WHERE s > 0.1"
    " RETURN n.i, s ORDER BY s DESC, n.i LIMIT $k",
    f"MATCH (n:N) WHERE {LENGTHS} WITH n, @(n.v, $q) AS s WHERE s < 0.6"
    " RETURN n.i, s ORDER BY s DESC, n.i LIMIT $k",
    f"MATCH (n:N) WHERE {LENGTHS} WITH n, @(n.v, $q) AS s WHERE n.tenant = 0"
    " RETURN n.i, s ORDER BY s DESC, n.i LIMIT $k",
    f"MATCH (n:N) WHERE {LENGTHS} RETURN n.i ORDER BY @(n.v, $q), n.i LIMIT $k",
    f"UNWIND [0, 1] AS t CALL (t) {{ MATCH (n:N {{tenant: t}}) WHERE {LENGTHS}"
    " RETURN n.i AS i ORDER BY @(n.v, $q) DESC, i LIMIT $k } RETURN t, i ORDER BY t, i",
    "UNWIND [$q, [x IN $q | -x], $q[1..]] AS q MATCH (n:N) WHERE size(n.v) = size(q)"
    " RETURN n.i, @(n.v, q) AS s ORDER BY s DESC, n.i LIMIT $k",
    "MATCH (m:N {i: 1}), (n:N) WHERE size(n.v) = size(m.v)"
    " RETURN n.i, @(n.v, m.v) AS s ORDER BY s DESC, n.i LIMIT $k",
]
ODD = [None, [1.5] * 11, [*range(1, 13)], [0.0] * 12, [float("inf")] * 12, [2.0**-90] * 12]
ODD += [[2.0**90] * 12, [0.1] * 12, "text"]


def graph_of(lists):
    graph = Graph()
    add(graph, lists, 0)
    return graph


def add(graph, lists, first):
    rows = [{"i": i, "tenant": i % 2, "v": v} for i, v in enumerate(lists, first)]
    graph.run("UNWIND $rows AS row CREATE (n:N) SET n = row", rows=rows)


def outcome(graph, text, **parameters):
    graph.engine = Engine()  # without cached plans
    graph.engine.code_generation = NEVER
    try:
        return graph.run(text, **parameters)
    except GraphError as error:
        return error.code


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(24))
def test_randomized_vectors_give_the_plain_result(seed, monkeypatch):
    random = Random(seed)
    numbers = np.random.default_rng(seed)
    centre = numbers.normal(size=WIDTH) * random.choice([1e-9, 1, 1, 1e6])
    spread = abs(centre).mean() * random.choice([0, 1e-7, 1e-4, 1, 1])  # ties, and nearly so
    matrix = centre + spread * numbers.normal(size=(120, WIDTH))
    lists = matrix.astype(random.choice("ffd")).tolist()
    for odd in random.sample(ODD, random.choice([0, 1, 1, 2])):
        lists[random.randrange(2, 120)] = odd
    graph = graph_of(lists[:80])
    if seed % 2:
        graph.root = BlockStore().reopened(graph.root)
    add(graph, lists[80:], 80)
    if seed % 5 == 0:
        graph.run("MATCH (n) WHERE n.i % 3 = 0 SET n:Secret")
        given = privileges("ALL") | privileges("READ", labels=["Secret"], keys=["v"], denied=True)
        graph.root = restricted(graph.root, restrictions_of(given), writes=False)
    query = (centre + spread * numbers.normal(size=WIDTH)).tolist()
    values = {"q": query if seed % 8 else random.choice(ODD), "d": WIDTH, "k": seed % 6 + 1}
    for form in FORMS:
        text = form.replace("@", f"vector.similarity.{random.choice(['cosine', 'euclidean'])}")
        with monkeypatch.context() as patch:
            patch.setattr(heap_matrices, "_UNDECODED_ROWS_MIN", 10**9)
            patch.setitem(RULES, "shortlist", lambda plan, _: plan)
            expected = outcome(graph, text, **values)
        with monkeypatch.context() as patch:
            patch.setattr(heap_matrices, "_UNDECODED_ROWS_MIN", 2)
            patch.setattr(shortlist, "_SURPLUS_ROWS_MIN", 1)
            patch.setattr(shortlist, "_READ_ROWS", random.choice([7, 2048]))
            patch.setattr(shortlist, "_MATRIX_NUMBERS", random.choice([50, 4096]))
            assert outcome(graph, text, **values) == expected, text


@pytest.mark.parametrize("form", [OF_GRAPHRAG, OF_GRAPHITI])
@pytest.mark.parametrize("name", ["cosine", "euclidean"])
def test_only_the_best_vectors_are_decoded_and_scored(name, form, monkeypatch):
    lists = np.random.default_rng(0).normal(size=(1500, WIDTH)).astype("f").tolist()
    graph = graph_of([None, *lists])
    graph.root = BlockStore().reopened(graph.root)
    decoded = []
    scored = []
    value = ValuePage.value
    finite = vectors._finite
    monkeypatch.setattr(ValuePage, "value", lambda *given: decoded.append(1) or value(*given))
    monkeypatch.setattr(vectors, "_finite", lambda rows: scored.extend(rows) or finite(rows))
    text = form.replace("@", f"vector.similarity.{name}")
    assert outcome(graph, text, q=lists[0], d=WIDTH, k=3)[0] == (1, pytest.approx(1))
    assert len(scored) < 20 and len(decoded) < 300  # the planner's sample has up to 256
