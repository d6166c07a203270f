"""To group by the numbers that a column keeps for its values gives the same as by the values."""

from collections import Counter
from random import Random
from typing import Any

import pytest

from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.storage.cells import value_codes
from rayft.graph.storage.store import IdAllocator, Root

pytestmark = pytest.mark.extended(needs="generated cases")

QUERIES = (
    "MATCH (n:A) RETURN n.k, count(*), min(n.x)",
    "MATCH (n) RETURN n.k, count(*) AS a, count(*) AS b",
    "MATCH (n:A) RETURN DISTINCT n.k",
    "MATCH (n:B) RETURN n.k AS k, count(*) AS c ORDER BY c",
    "MATCH (n) RETURN n.k, n.x % 3, count(*)",
    "MATCH (n) RETURN n.x % 50, n.k, count(n.k)",
    "MATCH (n:A) WITH n.k AS k, sum(n.x) AS x RETURN k, x",
    "UNWIND [1, 2] AS i MATCH (n:A) RETURN n.k, i, count(*)",
    "MATCH ()-[r]->() RETURN r.k, count(*)",
)
NODES = 5_000  # more than a chunk of a column
CHANGES = (
    "MATCH (n) WHERE id(n) % 97 = $i SET n.k = $i % 9",
    "MATCH (n) WHERE id(n) % 89 = $i SET n.k = null",
    "MATCH (n) WHERE id(n) > 4500 SET n.k = 'text ' + ($i % 5)",
    "MATCH (n) SET n.k = 'text ' + (id(n) % 7)",
    "MATCH (n) SET n.k = id(n) % 11 - 5",
    "MATCH (n) SET n.k = id(n) % 2 = 0",
    "MATCH (n) WHERE id(n) = $i SET n.k = 0.5",
    "MATCH (n) WHERE id(n) % 50 = $i % 50 DETACH DELETE n",
    "UNWIND range(1, 300) AS i CREATE (:A {k: i % 13, x: i})-[:R {k: i % 3}]->(:B {k: -i})",
    "MATCH ()-[r]->() WHERE id(r) % 5 = 0 SET r.k = 'new'",
)


class Graph:
    def __init__(self) -> None:
        self.engine = Engine()
        self.root = Root.empty()
        self.allocator = IdAllocator(0, 0)

    def transaction(self, root: Root, **options: Any) -> Transaction:
        return Transaction(self.engine, root, self.allocator, now=0, random=Random(1), **options)

    def write(self, text: str, i: int = 0) -> None:
        transaction = self.transaction(self.root)
        transaction.run(self.engine.prepare(text), {"i": i})
        self.root = transaction.root

    def answers(self, transaction: Transaction) -> list[list[tuple[Any, ...]]]:
        return [transaction.run(self.engine.prepare(text)).rows() for text in QUERIES]


@pytest.fixture
def graph(monkeypatch: pytest.MonkeyPatch) -> Graph:
    monkeypatch.setattr(value_codes, "USES", 1)
    graph = Graph()
    graph.write(f"UNWIND range(1, {NODES}) AS i CREATE (:A {{k: i % 10, x: i}})")
    graph.write("MATCH (n) WHERE id(n) % 9 = 0 CREATE (n)-[:R {k: id(n) % 4}]->(n)")
    return graph


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.usefixtures("operators_only")
def test_both_ways_agree(graph: Graph, seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng, used = Random(seed), Counter[tuple[str, bool]]()
    ways = {name: getattr(Root, name) for name in ("counted_property",)}

    def spied(name: str) -> Any:
        def method(self: Root, *arguments: Any, **options: Any) -> Any:
            found = ways[name](self, *arguments, **options)
            used[name, found is not None] += 1
            return found

        return method

    roots = [graph.root.fork()]
    for _ in range(6):
        graph.write(rng.choice(CHANGES), rng.randrange(50))
        roots = [*roots[-1:], graph.root.fork()]  # an older state, and the newest
        limits = QueryLimits(chunk_rows=rng.choice((1_000, 8_192)))
        for root in roots:
            options = {"limits": limits, "read_only": rng.random() < 0.5}
            for name in ways:
                monkeypatch.setattr(Root, name, lambda *_, **__: None)
            expected = graph.answers(graph.transaction(root, **options))
            for name in ways:
                monkeypatch.setattr(Root, name, spied(name))
            for _ in range(2):
                assert graph.answers(graph.transaction(root, **options)) == expected
    assert all(used[name, True] > 5 for name in ways), used


def test_a_transaction_groups_what_it_has_written(graph: Graph) -> None:
    text = "MATCH (n:A) RETURN n.k, count(*) ORDER BY n.k"
    before = [(k, NODES // 10) for k in range(10)]
    transaction = graph.transaction(graph.root.fork())
    for _ in range(4):
        assert transaction.run(graph.engine.prepare(text)).rows() == before
    transaction.run(graph.engine.prepare("MATCH (n:A {k: 3}) SET n.k = 4"))
    transaction.run(graph.engine.prepare("MATCH (n:A {k: 5}) DETACH DELETE n"))
    transaction.run(graph.engine.prepare("CREATE (:A {k: 77})"))
    after = [*before[:3], (4, NODES // 5), *before[6:], (77, 1)]
    for _ in range(4):
        assert transaction.run(graph.engine.prepare(text)).rows() == after
    assert graph.transaction(graph.root).run(graph.engine.prepare(text)).rows() == before


def test_a_column_with_many_values_is_not_numbered(graph: Graph) -> None:
    for _ in range(4):
        rows = graph.transaction(graph.root).run(
            graph.engine.prepare("MATCH (n:A) RETURN n.x, count(*)")
        )
        assert len(rows.rows()) == NODES
    assert graph.root.counted_property("A", "x") is None
