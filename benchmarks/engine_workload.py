"""The workload of ``engine.py``: a graph, queries in each engine's spelling, one way to time them.

Standard library only, because each peer runs it in a Python of its own. The queries are those of
the public Pokec workload of mgbench; the graph is made here, in its shape: users 1..N with age and
gender, as many friendships, skewed out-degrees.
"""

import hashlib
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from random import Random
from statistics import median
from typing import Any

SIZES = {"small": (10_000, 121_716), "medium": (100_000, 1_217_160)}

# A query is stopped after this time, once it has run three times.
SECONDS_MAX = 4.0
ROUNDS_MIN = 3
# The number of initial runs of each query whose results must agree between engines.
COMPARED = 3

BIG = (
    '{p1: true, p2: 42, p3: "Here is some text that is not extremely short", '
    'p4: "Short text", p5: 234.434, p6: 11.11, p7: false}'
)
LABELS = ":L1:L2:L3:L4:L5:L6:L7"
USER = "MATCH (n:User {id: $id})"
TWO = "MATCH (n:User {id: $from}), (m:User {id: $to})"
PATH = "RETURN [x IN nodes(p) | x.id] AS path"
LADYBUG_PATH = "RETURN properties(nodes(p), 'id') AS path"


@dataclass(frozen=True)
class Query:
    """One text with its spellings; ``None`` where an engine has no equivalent."""

    name: str
    text: str
    rounds: int = 200
    # rows: values must agree; count: any rows will do, as many; length: paths of one length.
    compare: str = "rows"
    spelling: dict[str, str | None] = field(default_factory=dict)

    def spelled(self, engine: str) -> str | None:
        return self.spelling.get(engine, self.text)


def _hops(count: int, condition: str = "") -> str:
    steps = "-->()" * (count - 1)
    return f"MATCH (s:User {{id: $id}}){steps}-->(n:User){condition} RETURN DISTINCT n.id"


def _near(count: int, condition: str, result: str) -> str:
    return f"MATCH (s:User {{id: $id}})-[*1..{count}]->(n:User){condition} RETURN DISTINCT {result}"


ADULT = " WHERE n.age >= 18"

READS = (
    Query("single_vertex_read", f"{USER} RETURN n", 2000),
    Query("vertex_on_label_property", "MATCH (n:User) WITH n WHERE n.id = $id RETURN n", 500),
    Query("aggregate", "MATCH (n:User) RETURN n.age, COUNT(*)", 100),
    Query("aggregate_with_distinct", "MATCH (n:User) RETURN COUNT(DISTINCT n.age)", 100),
    Query("aggregate_with_filter", f"MATCH (n:User){ADULT} RETURN n.age, COUNT(*)", 100),
    Query("aggregate_count", "MATCH (n) RETURN count(n), count(n.age)", 100),
    Query("min_max_avg", "MATCH (n) RETURN min(n.age), max(n.age), avg(n.age)", 100),
    Query("expansion_1", "MATCH (s:User {id: $id})-->(n:User) RETURN n.id", 1000),
    Query(
        "expansion_1_with_filter", f"MATCH (s:User {{id: $id}})-->(n:User){ADULT} RETURN n.id", 1000
    ),
    *(
        Query(f"expansion_{n}{name}", _hops(n, condition), rounds)
        for n, rounds in ((2, 500), (3, 200), (4, 50), (5, 20))
        for name, condition in (("", ""), ("_with_filter", ADULT))
    ),
    Query("neighbours_2", _near(2, "", "n.id"), 500),
    Query("neighbours_2_with_filter", _near(2, ADULT, "n.id"), 500),
    Query("neighbours_2_with_data", _near(2, "", "n.id, n"), 300),
    *(
        Query(
            f"neighbours_{n}_with_data_and_filter",
            _near(n, ADULT, "n.id, n"),
            rounds,
            # GraphQLite enumerates all walks: one query takes more than a quarter of an hour.
            spelling={"graphqlite": None} if n == 5 else {},
        )
        for n, rounds in ((2, 300), (3, 100), (4, 30), (5, 20))
    ),
    Query(
        "shortest_path",
        f"{TWO} WITH n, m MATCH p = shortestPath((n)-[*..15]->(m)) {PATH}",
        300,
        "length",
        {
            "graphqlite": None,
            "falkordb": f"{TWO} WITH shortestPath((n)-[*..15]->(m)) AS p {PATH}",
            "ladybug": "MATCH p = (n:User {id: $from})-[* SHORTEST 1..15]->(m:User {id: $to}) "
            + LADYBUG_PATH,
        },
    ),
    Query(
        "allshortest_paths",
        f"{TWO} WITH n, m MATCH p = allShortestPaths((n)-[*..2]->(m)) {PATH}",
        300,
        spelling={
            "graphqlite": None,
            "ladybug": "MATCH p = (n:User {id: $from})-[* ALL SHORTEST 1..2]->(m:User {id: $to}) "
            + LADYBUG_PATH,
        },
    ),
    Query("pattern_cycle", f"{USER}-[e1]->(m)-[e2]->(n) RETURN e1, m, e2", 500),
    Query(
        "pattern_long",
        "MATCH (n1:User {id: $id})-[e1]->(n2)-[e2]->(n3)-[e3]->(n4)<-[e4]-(n5) RETURN n5 LIMIT 1",
        500,
        "count",
    ),
    Query("pattern_short", f"{USER}-[e]->(m) RETURN m LIMIT 1", 1000, "count"),
    Query("indexed_order_by", "MATCH (u:User) RETURN u.id ORDER BY u.id", 30),
    Query("parallel_counting", "MATCH (u) RETURN count(u)", 500),
    Query(
        "bfs_expand_from_source",
        "MATCH p = (u:User {id: 1})-[*bfs]-(:User) RETURN count(p)",
        20,
        spelling={
            "falkordb": None,
            "graphqlite": None,
            "ladybug": "MATCH p = (u:User {id: 1})-[* SHORTEST 1..30]-(:User) RETURN count(p)",
        },
    ),
    Query("starts_with", "MATCH (u:User) WHERE u.gender STARTS WITH 'm' RETURN count(*)", 100),
    Query(
        "or_filter",
        "MATCH (u) WHERE (u:User AND u.id = 1) OR (u:User AND u.id = 2) RETURN count(*)",
        100,
        spelling={"ladybug": "MATCH (u:User) WHERE u.id = 1 OR u.id = 2 RETURN count(*)"},
    ),
)

EDGE = f"{TWO} CREATE (n)-[:TempEdge]->(m)"
WRITES = (
    Query("single_vertex_write", "CREATE (n:UserTemp {id: $new}) RETURN n", 1000, "count"),
    Query("single_edge_write", f"{TWO} WITH n, m CREATE (n)-[e:Temp]->(m) RETURN e", 1000, "count"),
    Query("create_edge", EDGE, 1000, "count"),
    Query("create_pattern", "CREATE ()-[:TempEdge]->()", 1000, "count", {"ladybug": None}),
    Query("create_vertex", "CREATE ()", 1000, "count", {"ladybug": None}),
    Query("create_vertex_big", f"CREATE ({LABELS} {BIG})", 1000, "count", {"ladybug": None}),
    Query(
        "unwind_range_vertex_write",
        f"UNWIND range(1, 100) AS x CREATE ({LABELS} {BIG})",
        200,
        "count",
        {"ladybug": None},
    ),
    Query("single_vertex_property_update", f"{USER} SET n.property = -1", 1000, "count"),
    Query("update_vertex_on_property", "MATCH (n {id: $id}) SET n.property = -1", 50, "count"),
    Query(
        "bulk_create_10000_nodes",
        "UNWIND $rows AS r CREATE (:Bulk {id: r.id, value: r.value})",
        10,
        "count",
    ),
    Query(
        "bulk_create_10000_edges",
        "UNWIND $pairs AS r MATCH (a:User {id: r.a}), (b:User {id: r.b}) "
        "CREATE (a)-[:BulkEdge]->(b)",
        10,
        "count",
        {"graphqlite": None},  # takes minutes
    ),
)

QUERIES = READS + WRITES


@dataclass(frozen=True)
class Graph:
    """Rows (id, age, gender) and pairs of ids, both in the order of creation."""

    users: list[tuple[int, int, str]]
    friends: list[tuple[int, int]]


def graph(nodes: int, relationships: int, seed: int = 7) -> Graph:
    """The same graph in every process: no loops, no two friendships alike in direction and ends."""
    random = Random(seed)
    users = [
        (i, random.randrange(14, 90), random.choice(("male", "female")))
        for i in range(1, nodes + 1)
    ]
    weights = [random.paretovariate(1.5) for _ in range(nodes)]
    sources = random.choices(range(1, nodes + 1), weights, k=relationships * 2)
    found: dict[tuple[int, int], None] = {}
    for source in sources:
        target = random.randrange(1, nodes + 1)
        if source != target:
            found[source, target] = None
            if len(found) == relationships:
                break
    assert len(found) == relationships, "too many repeated friendships"
    return Graph(users, list(found))


def parameters(query: Query, nodes: int) -> list[dict[str, Any]]:
    """What each run of a query is given; the same in every process."""
    random = Random(query.name)
    text = query.text
    found = []
    for number in range(query.rounds):
        values: dict[str, Any] = {}
        if "$id" in text:
            values["id"] = random.randrange(1, nodes + 1)
        if "$new" in text:
            values["new"] = number
        if "$from" in text:
            values["from"], values["to"] = random.sample(range(1, nodes + 1), 2)
        if "$rows" in text:
            first = number * 10_000
            values["rows"] = [{"id": first + i, "value": i % 97} for i in range(10_000)]
        if "$pairs" in text:
            values["pairs"] = [
                {"a": random.randrange(1, nodes + 1), "b": random.randrange(1, nodes + 1)}
                for _ in range(10_000)
            ]
        found.append(values)
    return found


Run = Callable[[str, dict[str, Any]], Iterable[Any]]


def measure(
    engine: str, run: Run, plain: Callable[[Any], Any], nodes: int, names: set[str]
) -> Iterator[tuple[str, dict[str, Any]]]:
    """Name, times and results of every query (or of those in ``names``), as they are measured.

    ``run`` gives a query's rows; ``plain`` turns a value of an engine into one that can be
    compared: a node is its id property, a relationship is "relationship".
    """
    for query in QUERIES:
        text = query.spelled(engine)
        if text is None or (names and query.name not in names):
            continue
        print(engine, query.name, file=sys.stderr, flush=True)
        try:
            yield query.name, _measure_one(query, text, run, plain, nodes)
        except Exception as error:
            yield query.name, {"error": f"{type(error).__name__}: {error}"[:300]}


def _measure_one(
    query: Query, text: str, run: Run, plain: Callable[[Any], Any], nodes: int
) -> dict[str, Any]:
    given = parameters(query, nodes)
    times: list[float] = []
    results: list[str] = []
    if query in READS:
        run(text, given[-1])  # plans are made and caches are warm
    begun = time.perf_counter()
    for values in given:
        before = time.perf_counter()
        rows = run(text, values)
        times.append(time.perf_counter() - before)
        if len(results) < COMPARED:
            results.append(digest(query, rows, plain))
        if len(times) >= ROUNDS_MIN and time.perf_counter() - begun > SECONDS_MAX:
            break
    return {"median_us": median(times) * 1e6, "runs": len(times), "results": results}


def digest(query: Query, rows: Iterable[Any], plain: Callable[[Any], Any]) -> str:
    """A short text that is equal for equal results, whatever the order of the rows."""
    found = [[plain(value) for value in row] for row in rows]
    if query.compare == "count":
        return str(len(found))
    if query.compare == "length":
        return str([len(row[0]) for row in found if row[0] is not None])
    lines = sorted(repr(row) for row in found if row != [None])
    return f"{len(lines)}:" + hashlib.sha256("\n".join(lines).encode()).hexdigest()[:12]
