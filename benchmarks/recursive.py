"""Recursive questions in ``rayft.open``, beside a few lines of networkx for each.

    python benchmarks/recursive.py [--scale 10] [--alone]

draws a history of versions, roads, dependencies with a few cycles, and a bill of materials. It
prints the processor milliseconds of each question: its first run, the median of three more, a run
after a relationship of its type was written, and the median of three runs by a restricted user,
whose time includes that of the Neo4j driver.

networkx also checks the answers, and ``--alone`` leaves it out. Its time counts as 1 ms or more.
"""

import argparse
import gc
from collections.abc import Callable, Iterator
from functools import partial
from math import inf, isqrt
from random import Random
from statistics import geometric_mean, median
from time import process_time
from typing import Any

import neo4j
import networkx as nx
import numpy as np
import pyarrow as pa

import rayft

Links = Iterator[tuple[int, int, int]]  # source, target, and the property w
COLUMNS = ("first run", "repeated", "after a write", "restricted")
RESTRICTION = (
    "CREATE (:Secret)",
    "CREATE ROLE clerk",
    "GRANT ACCESS ON DATABASE neo4j TO clerk",
    "GRANT MATCH {*} ON GRAPH neo4j TO clerk",
    "DENY TRAVERSE ON GRAPH neo4j NODES Secret TO clerk",
    "CREATE USER cy SET PASSWORD 'her password' CHANGE NOT REQUIRED",
    "GRANT ROLE clerk TO cy",
)


def history(rng: Random, count: int) -> Links:
    """A main line into which branches of three versions are merged. A first parent has w = 0."""
    for merge in range(4, count, 4):
        yield merge - 3, max(merge - 4 * rng.randint(1, 40), 0), 0
        yield from ((merge - 2, merge - 3, 0), (merge - 1, merge - 2, 0))
        yield from ((merge, merge - 4, 0), (merge, merge - 1, 1))


def roads(rng: Random, count: int) -> Links:
    """A grid in which every tenth street is complete, and the others have gaps."""
    side = isqrt(count)
    for here in range(side * side):
        row, column = divmod(here, side)
        for there, street, place in (here + 1, row, column), (here + side, column, row):
            if place + 1 < side and (street % 10 == 0 or rng.random() < 0.6):
                metres = rng.randint(20, 900)
                yield from ((here, there, metres), (there, here, metres))


def packages(rng: Random, count: int) -> Links:
    for package in range(1, count):
        for needed in {int(package ** rng.random()) - 1 for _ in range(rng.randint(1, 8))}:
            yield package, needed, 1
            if 2 * needed > package and rng.random() < 0.003:
                yield needed, package, 1


def parts(rng: Random, count: int) -> Links:
    width = count // 12
    for part in range(11 * width):
        below = (part // width + 1) * width
        for used in {below + (part + rng.randrange(40)) % width for _ in range(5)}:
            yield part, used, rng.randint(1, 3)


def first_parents(graph: Any, version: int, length_max: float = inf) -> list[int]:
    line: list[int] = []
    while graph[version] and len(line) < length_max:
        line.append(version := next(n for n, link in graph[version].items() if not link["w"]))
    return line


def below(graph: Any, node: int) -> set[int]:
    return {node, *nx.descendants(graph, node)}


def folded(graph: Any, start: int, leaf: int, combine: Callable[[Any], int]) -> int:
    values: dict[int, int] = {}
    for node in nx.dfs_postorder_nodes(graph, start):
        children = [(values[child], link["w"]) for child, link in graph[node].items()]
        values[node] = combine(children) if children else leaf
    return values[start]


def route(graph: Any, source: int, target: int) -> int:
    return nx.bidirectional_dijkstra(graph, source, target, "w")[0]


# For each graph: its generator, its nodes, the ids of (A) and (B), and its questions.
GRAPHS: dict[str, Any] = {
    "Version": (
        history,
        80_000,
        lambda n: ((n - 1) // 4 * 4, n // 2),
        {
            "ancestors": (
                "MATCH (A)-[:R*0..]->(x) RETURN count(DISTINCT x)",
                lambda g, a, b: len(below(g, a)),
            ),
            "is an ancestor": ("MATCH (A), (B) RETURN EXISTS { (a)-[:R*]->(b) }", nx.has_path),
            "last thousand": (
                "MATCH (A)-[:R*..1000 {w: 0}]->(x) RETURN sum(x.id)",
                lambda g, a, b: sum(first_parents(g, a, 1000)),
            ),
            "end of a chain": (
                "MATCH p = (A)-[:R* {w: 0}]->(x) WHERE NOT (x)-->() RETURN length(p)",
                lambda g, a, b: len(first_parents(g, a)),
            ),
            "common ancestor": (
                "MATCH (A)-[:R*0..]->(x) MATCH (B)-[:R*0..]->(x) RETURN max(x.id)",
                lambda g, a, b: max(below(g, a) & below(g, b)),
            ),
        },
    ),
    "Junction": (
        roads,
        40_000,
        lambda n: [isqrt(n) // 50 * k * (isqrt(n) + 1) for k in (20, 40)],
        {
            "fewest turns": (
                "MATCH p = shortestPath((A)-[:R*]->(B)) RETURN length(p)",
                nx.shortest_path_length,
            ),
            "within 40 turns": (
                "MATCH (A)-[:R*0..40]->(x) RETURN count(DISTINCT x)",
                lambda g, a, b: len(nx.single_source_shortest_path_length(g, a, 40)),
            ),
            "route": ("MATCH (A)-[:R *WSHORTEST (r, n | r.w) total]->(B) RETURN total", route),
            "route by sorting": (
                "MATCH (A)-[rs:R*]->(B) RETURN reduce(s = 0, r IN rs | s + r.w) AS total"
                " ORDER BY total LIMIT 1",
                route,
            ),
            "within 5 km": (
                "MATCH (A)-[:R *WSHORTEST (r, n | r.w) total]->(x) WHERE total <= 5000"
                " RETURN count(x)",
                lambda g, a, b: len(nx.single_source_dijkstra_path_length(g, a, 5000, "w")) - 1,
            ),
        },
    ),
    "Package": (
        packages,
        60_000,
        lambda n: (n - 1, 5),
        {
            "dependencies": (
                "MATCH (A)-[:R*0..]->(x) RETURN count(DISTINCT x)",
                lambda g, a, b: len(below(g, a)),
            ),
            "their relationships": (
                "MATCH (A)-[rs:R*]->() UNWIND rs AS r RETURN count(DISTINCT r)",
                lambda g, a, b: sum(len(g[x]) for x in below(g, a)),
            ),
            "dependants": (
                "MATCH (B)<-[:R*0..]-(x) RETURN count(DISTINCT x)",
                lambda g, a, b: len(nx.ancestors(g, b)) + 1,
            ),
            "on a cycle": (
                "MATCH (x:Package)-[:R*]->(x) RETURN count(DISTINCT x)",
                lambda g, a, b: sum(
                    len(c) for c in nx.strongly_connected_components(g) if len(c) > 1
                ),
            ),
        },
    ),
    "Part": (
        parts,
        24_000,
        lambda n: (0, 0),
        {
            "depth": (
                "MATCH p = (A)-[:R*]->() RETURN max(length(p))",
                lambda g, a, b: folded(g, a, 0, lambda children: 1 + max(children)[0]),
            ),
            "raw materials": (
                "MATCH (A)-[rs:R*]->(x) WHERE NOT (x)-->()"
                " RETURN sum(reduce(n = 1, r IN rs | n * r.w))",
                lambda g, a, b: folded(g, a, 1, lambda children: sum(n * w for n, w in children)),
            ),
        },
    ),
}


def timed(function: Callable[[], Any], runs: int) -> tuple[float, Any]:
    """The median of the processor milliseconds, and the last result."""
    times = []
    for _ in range(runs):
        began = process_time()
        result = function()
        times.append(1000 * (process_time() - began))
    return median(times), result


def load(db: rayft.Database, label: str, count: int) -> Any:
    """Draw and import one graph, and return its relationships."""
    links = np.fromiter(GRAPHS[label][0](Random(1), count), (np.int64, 3))
    db.import_nodes(pa.table({"id": np.arange(count)}), label, key="id")
    table = pa.table([*links.T], ["a", "b", "w"])
    db.import_relationships(table, f"TO_{label}", start=(label, "a"), end=(label, "b"))
    return links


def measure(
    db: rayft.Database, clerk: neo4j.Session, label: str, text: str, ids: Any
) -> list[tuple[float, Any]]:
    """The time and the answer for each of ``COLUMNS``."""
    text = text.replace(":R", f":TO_{label}").replace("(A)", f"(a:{label} {{id: $a}})")
    text = text.replace("(B)", f"(b:{label} {{id: $b}})")

    def ask(run: Callable[..., Any] = db.query) -> Any:
        return run(text, {"a": ids[0], "b": ids[1]}).single()[0]

    first, repeated, restricted = timed(ask, 1), timed(ask, 3), timed(partial(ask, clerk.run), 3)
    db.query(f"CREATE ()-[:TO_{label} {{w: 1}}]->()")
    return [first, repeated, timed(ask, 1), restricted]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scale", type=float, default=1, help="1 is 204,000 nodes")
    parser.add_argument("--alone", action="store_true", help="without networkx")
    flags, ratios = parser.parse_args(), []
    with rayft.open() as db:
        counts = {label: int(flags.scale * graph[1]) for label, graph in GRAPHS.items()}
        links = {label: load(db, label, count) for label, count in counts.items()}
        for statement in RESTRICTION:
            db.query(statement)
        driver = neo4j.GraphDatabase.driver(db.serve(), telemetry_disabled=True)
        with driver, driver.session(impersonated_user="cy") as clerk:
            assert not clerk.run("MATCH (n:Secret) RETURN count(n)").single()[0]
            print("| ms |", " | ".join(COLUMNS), "| answer |" if flags.alone else "| networkx |")
            for label, (_, _, ends_of, questions) in GRAPHS.items():
                graph, ids = nx.DiGraph(), ends_of(counts[label])
                graph.add_weighted_edges_from([] if flags.alone else links[label].tolist(), "w")
                gc.freeze()  # or else the collector would walk the peer's graph in Rayft's time
                for name, (text, plain) in questions.items():
                    times, answers = zip(*measure(db, clerk, label, text, ids), strict=True)
                    last = expected = answers[0]
                    if not flags.alone:
                        last, expected = timed(partial(plain, graph, *ids), 3)
                        ratios.append([ms / max(last, 1) for ms in times])
                    assert {*answers} == {expected}, (name, answers, expected)
                    print(f"| {name} |", *[f"{n:.1f} |" for n in (*times, last)], flush=True)
    if ratios:
        print("| mean ratio |", *[f"{geometric_mean(e):.2f} |" for e in zip(*ratios, strict=True)])


if __name__ == "__main__":
    main()
