"""Random patterns with aggregates, on small graphs with many loops and parallel relationships.

Each statement must give the same answer whether its matches are listed or counted, however the
count is divided. With ``--neo4j bolt://127.0.0.1:7687`` an empty Neo4j must give it too::

    python -m tests.differential.counted --seeds 1000
"""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from random import Random
from typing import Any
from unittest.mock import patch

import neo4j

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.cypher.rules import rewrite
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.storage.store import IdAllocator, Root
from tests.differential.compare import _INDEXES, _NOW, Difference, Way, _engine_of

_STATEMENTS_OF_A_GRAPH = 10
_NEW_RULES = ("count_matches", "separate_aggregates")
_WAYS = [
    replace(way, counted=True)
    for way in (
        Way("counted"),
        Way("counted in tiny pieces, without the store's matrices", chunk_rows=2),
        Way("counted, invented statistics", invented=1),
        Way("counted, invented statistics, indexes", invented=2, indexes=True),
        Way("generated", generated=True),
    )
] + [Way("planned as a small statement"), Way("small and generated", generated=True)]
_WRITES = (
    "MATCH (a {i: 0}), (b {i: 1}) CREATE (a)-[:R {w: 1}]->(b), (b)-[:S {w: 2}]->(b)",
    # Neo4j 5.26 misses some if it deletes new relationships while it scans them.
    "MATCH ()-[r {w: 0}]->() WITH collect(r) AS found FOREACH (r IN found | DELETE r)",
    "MATCH (a {i: 2}) DETACH DELETE a",
    "MATCH (a {k: 1}) SET a:A REMOVE a:B",
)


class _Maker:
    """Writes one statement. ``nodes`` are in scope, and ``optional`` may be null."""

    def __init__(self, random: Random) -> None:
        self.random, self.pick = random, random.choice
        self.nodes, self.optional, self.links = ["n0"], [], []
        self.paths, self.count = [], 0

    def fresh(self, letter: str) -> str:
        self.count += 1
        return f"{letter}{self.count}"

    def label(self) -> str:
        return self.pick(("", "", "", "", "", ":A", ":A", ":B", ":A|C", ":!C"))

    def step(self, name: str = "") -> str:
        types = self.pick((":R", ":R", ":R", ":S", ":S", ":R|S", ""))
        return self.pick(("-[{}]->", "<-[{}]-", "-[{}]-")).format(name + types)

    def match(self, links: int, label: str = "") -> str:
        parts = []
        for _ in range(links):
            source, name = self.pick(self.nodes), self.fresh("r")
            if len(self.nodes) > 1 and self.random.random() < 0.35:
                target = self.pick(self.nodes)
            else:
                self.nodes.append(target := self.fresh("n"))
            parts.append(f"({source}{label}){self.step(name)}({target}{self.label()})")
            if self.random.random() < 0.2:
                self.paths.append(f"p{name}")
                parts[-1] = f"p{name} = {parts[-1]}"
            self.links.append(name)
            label = ""
        tests = [self.test() for _ in range(self.pick((0, 0, 1, 1, 2)))]
        return f"MATCH {', '.join(parts)}" + (f" WHERE {' AND '.join(tests)}" if tests else "")

    def branch(self, source: str) -> str:
        steps = [f"{self.step()}({self.label()})" for _ in range(self.pick((1, 1, 2)))]
        return f"({source}){''.join(steps)}"

    def test(self) -> str:
        a, b = self.random.sample(self.nodes, 2) if len(self.nodes) > 1 else self.nodes * 2
        r = self.pick(self.links or ["{w: 1}"])
        return self.pick(
            (
                *[f"{a} <> {b}", f"NOT ({a}){self.step()}({b})"] * 3,
                f"NOT {a} = {b}",
                f"NOT EXISTS {{ MATCH ({a}{self.label()}){self.step()}({b}{self.label()}) }}",
                f"elementId({a}) <> elementId({b})",
                f"({a}){self.step()}({b})",
                f"NOT EXISTS {{ ({a}){self.step('e')}({b}) WHERE e.w > 0 }}",
                f"{a}.k > 0",
                f"{a}.k = 2",
                f"{a}.i = 1",
                f"{a}.i < {b}.i",
                f"{r}.w > 0",
                f"{r}.w <> {a}.k",
                f"EXISTS {{ {self.branch(a)} }}",
                f"NOT EXISTS {{ {self.branch(a)} }}",
                f"COUNT {{ {self.branch(a)} }} > 2",
            )
        )

    def clause(self) -> str:
        a, b, new = self.pick(self.nodes), self.pick(self.nodes), self.fresh("o")
        kind = self.random.randrange(10)
        if kind < 3:
            self.optional.append(new)
            return f"OPTIONAL MATCH {self.branch(a)[:-1].rpartition('(')[0]}({new}{self.label()})"
        if kind == 3:
            test = self.pick(("IS NULL", "IS NULL", "IS NOT NULL"))
            return f"OPTIONAL MATCH ({a}){self.step(new)}({b}) WITH * WHERE {new} {test}"
        if kind < 6:
            self.nodes, self.links, self.paths = sorted({a, b}), [], []
            names = ", ".join(self.nodes + self.optional)
            return f"WITH {self.pick(('', '', 'DISTINCT '))}{names} {self.match(self.pick((1, 2)))}"
        if kind == 6:
            return self.pick(
                (f"UNWIND [1, 2] AS {new}", f"MATCH ({a})-[:S*1..2]->()", f"WITH * ORDER BY {a}.i")
            )
        if kind == 7 and self.optional:
            return f"MATCH {self.branch(self.pick(self.optional))}"
        return self.match(self.pick((1, 2)))

    def aggregate(self) -> str:
        a = self.pick(self.nodes + self.optional * 2)
        r = self.pick(self.links or [a])
        return self.pick(
            (
                *["count(*)"] * 4,
                f"count({self.pick(self.paths or [a])})",
                *(f"count({a})", f"count({a}.k)", f"sum({a}.k)", f"sum({a}.i / 2.0)"),
                *(f"avg({a}.k)", f"min({a}.i)", f"max({a}.s)", f"count(DISTINCT {a})"),
                *(
                    f"sum(DISTINCT {a}.k)",
                    f"sum({r}.w)",
                    f"avg({r}.w - 1.5)",
                    f"count({r}.w * {a}.k)",
                ),
                *(f"min({r}.w)", f"max({r}.w / 3.0)", f"sum({r}.w * {a}.k)", f"sum({r}.w / 3.0)"),
            )
        )

    def statement(self) -> str:
        clauses = [self.match(self.pick((1, 2, 2, 3, 3, 4)), self.label())]
        clauses += [self.clause() for _ in range(self.pick((0, 0, 0, 1, 1, 2)))]
        names = self.nodes + self.optional
        keys = [f"{self.pick(names)}.{self.pick('iik')}" for _ in range(self.pick((0, 0, 1, 1, 2)))]
        items = keys + [self.aggregate() for _ in range(self.pick((1, 1, 2)))]
        body, form = " ".join(clauses), self.random.randrange(12)
        if form == 0 and keys:
            return f"{body} RETURN DISTINCT {_named(keys)}"
        if form == 1:
            return f"MATCH (n0) RETURN n0.i, {self.pick(('COUNT', 'EXISTS'))} {{ {body} }} AS c"
        if form == 2:
            return f"MATCH (n0) CALL (n0) {{ {body} RETURN {_named(items)} }} RETURN n0.i, c0"
        if form == 3:
            return f"CALL () {{ {body} RETURN {_named(items)} }} RETURN *"
        return f"{body} RETURN {_named(items)}"


def _named(items: list[str]) -> str:
    return ", ".join(f"{item} AS c{number}" for number, item in enumerate(items))


def counted_read(random: Random) -> str:
    """A statement that aggregates the matches of a random pattern."""
    return _Maker(random).statement()


def _random_graph(random: Random) -> str:
    count, parts = random.randint(3, 7), []
    for number in range(count):
        labels = "".join(f":{label}" for label in "ABC" if random.random() < 0.7)
        k, s = random.choice(("null", 0, 1, 2, 2)), random.choice(("null", "'a'", "'b'"))
        parts.append(f"(n{number}{labels} {{i: {number}, k: {k}, s: {s}}})")
    has_loops = random.random() < 0.7  # without any, a pattern has other terms
    for _ in range(random.randint(count, 2 * count + 2)):
        a, b, w = random.randrange(count), random.randrange(count), random.randint(0, 3)
        b = b if has_loops or a != b else (a + 1) % count
        parts.append(f"(n{a})-[:{random.choice('RRS')} {{w: {w}}}]->(n{b})")
    return f"CREATE {', '.join(parts)}"


def _bag(rows: Any) -> Counter[str]:
    return Counter(repr([round(v, 9) if type(v) is float else v for v in row]) for row in rows)


def _transaction(engine: Engine, root: Root, chunk_rows: int = 2048) -> Transaction:
    ids = IdAllocator(root.next_node_id, root.next_relationship_id)
    limits = QueryLimits(chunk_rows=chunk_rows)
    return Transaction(
        engine, root.fork(), ids, now=_NOW, random=Random(0), limits=limits, explicit=True
    )


def _changed(root: Root, texts: tuple[str, ...]) -> Root:
    engine = Engine()
    transaction = _transaction(engine, root)
    for text in texts:
        transaction.run(engine.prepare(text)).rows()
    return transaction.root


def _answers(engine: Engine, root: Root, way: Way, text: str, write: str) -> list[Counter[str]]:
    """The rows of a statement before and after a write of its own transaction."""
    transaction = _transaction(engine, root, way.chunk_rows)
    found = [transaction.run(engine.prepare(each)).rows() for each in (text, write, text)]
    return [_bag(found[0]), _bag(found[2])]


def check_seed(seed: int, peer: Callable[[list[str]], list[Any]] | None = None) -> Counter[str]:
    """Compare all ways for some statements on one graph, and count the kinds of cases.

    ``peer`` runs statements on an empty database, and gives the rows of each.

    Raises:
        Difference: two ways disagree.
    """
    random, kinds = Random(seed), Counter[str]()
    root = _changed(Root.empty(), (create := _random_graph(random),))
    roots = {False: root, True: _changed(root, _INDEXES)}
    for _ in range(_STATEMENTS_OF_A_GRAPH):
        text, write = counted_read(random), random.choice(_WRITES)
        without = dict.fromkeys(_NEW_RULES, lambda plan, _: plan)
        with patch.dict(rewrite.RULES, without), _engine_of(Way("listed"), seed) as engine:
            listed = _answers(engine, root, Way("listed"), text, write)
        answers = {}
        for way in _WAYS:
            with _engine_of(way, seed) as engine:
                try:
                    answers[way.name] = _answers(engine, roots[way.indexes], way, text, write)
                except Exception as error:
                    raise Difference(f"seed {seed}, {way.name}: {error!r}\n  {text}") from error
                if way is _WAYS[0]:
                    plan = engine.prepare(text).shape.executable(root).plan
                    counts = [step for step in walk(plan) if isinstance(step, p.CountMatches)]
                    kinds["counted"] += bool(counts)
                    kinds["relationships measured"] += any(
                        m.subject not in step.pattern.nodes
                        for step in counts
                        for m in step.measures
                    )
        if peer is not None:
            answers["the peer"] = [*map(_bag, peer([create, text, write, text])[1::2])]
        for name, answer in answers.items():
            if answer != listed:
                raise Difference(
                    f"seed {seed}, {write}:\n  {text}\n  listed: {listed}\n  {name}: {answer}"
                )
        kinds["found"] += any(digit in row for row in listed[0] for digit in "123456789")
    return kinds


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=1_000, help="how many (default 1,000)")
    parser.add_argument("--first", type=int, default=0, help="the first one (default 0)")
    parser.add_argument("--neo4j", help="the address of an empty Neo4j without a password")
    given = parser.parse_args()
    driver = given.neo4j and neo4j.GraphDatabase.driver(
        given.neo4j, notifications_min_severity="OFF"
    )

    def peer(texts: list[str]) -> list[Any]:
        assert driver is not None
        with driver.session() as session, session.begin_transaction() as transaction:
            found = [transaction.run(text).values() for text in texts]
            transaction.rollback()
        return found

    failed, kinds = 0, Counter[str]()
    for seed in range(given.first, given.first + given.seeds):
        try:
            kinds += check_seed(seed, driver and peer)
        except Difference as difference:
            failed += 1
            print(difference, flush=True)
    print(f"{given.seeds - failed} passed, {failed} failed; statements: {dict(kinds)}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
