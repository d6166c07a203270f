"""Work costs the same beside few names as beside thousands.

An *axis* makes two graphs with the same entities, which use few or many names of one sort. A few
people are the same in both, and lie in the same chunks as the rest. What concerns them alone must
cost the same in both graphs. What concerns the whole graph may pay a little for each name, once.
"""

from collections.abc import Callable
from functools import partial
from io import StringIO
from pathlib import Path
from random import Random
from typing import Any

import numpy as np
import pytest
from neo4j.time import DateTime

from rayft.graph.authorization.privileges import Restrictions, privileges
from rayft.graph.branches.diff import diff
from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.storage.capture.change_capture import captured
from rayft.graph.storage.digest import quick_digest
from rayft.graph.storage.schema import ConstraintSpec, IndexSpec
from rayft.graph.storage.snapshot import write_snapshot
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.stored.roots import adopt
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.growth import growth_bytes
from rayft.transfer import exporter
from rayft.transfer.cypher_writer import CypherWriter
from rayft.transfer.entities import GraphWriter
from rayft.transfer.graphml import GraphMLWriter
from rayft.transfer.json_lines import JsonLinesWriter
from rayft.transfer.tables.csv_writer import CsvWriter
from rayft.transfer.tables.parquet_files import ParquetWriter
from tests.queries.growth.steps import assert_alike, cost_of
from tests.support.block_store import BlockStore

pytestmark = pytest.mark.extended(needs="large data")

FEW, MANY = 10, 10_000
_NOW = DateTime(2024, 5, 17)
DENIED = Restrictions(
    privileges("ALL") | privileges("MATCH", labels=(), types=("T7",), denied=True)
)


def _types(root: Root, count: int) -> None:
    write_set, first = WriteSet(), root.next_node_id
    write_set.create_nodes(np.arange(2_000) + first, ("Thing",), {})
    for n in range(MANY):
        ends = first + n % 2_000, first + n * 7 % 1_999
        write_set.create_relationship(root.next_relationship_id + n, f"T{n % count}", *ends, {})
    root.apply(write_set)


def _indexes(root: Root, count: int) -> None:
    """Indexes and constraints of other labels, on the keys that people have."""
    write_set = WriteSet()
    for n in range(min(count, 1_000)):
        write_set.create_index(IndexSpec(f"L{n}", ("name",), "text" if n % 2 else "range"))
        write_set.create_constraint(ConstraintSpec(f"L{n}", ("id",), "key" if n % 2 else "unique"))
    root.apply(write_set)


def _keys(root: Root, count: int) -> None:
    """Each of 2,000 nodes has five keys, and a relationship with one."""
    write_set, first = WriteSet(), root.next_node_id
    for n in range(2_000):
        values = {f"k{(5 * n + i) % count}": [n, f"text {n % 9}"][i % 2] for i in range(5)}
        write_set.create_node(first + n, ("Thing",), values)
        ends, weight = (first + n, first + n // 2), {f"k{5 * n % count}": 1.5}
        write_set.create_relationship(root.next_relationship_id + n, "T7", *ends, weight)
    root.apply(write_set)


def _labels(root: Root, count: int) -> None:
    """Each of 2,000 nodes has five labels."""
    write_set = WriteSet()
    for n in range(2_000):
        labels = tuple(f"L{(5 * n + i) % count}" for i in range(5))
        write_set.create_node(root.next_node_id + n, labels, {"name": "thing"})
    root.apply(write_set)


AXES: dict[str, Callable[[Root, int], None]] = {
    "types": _types,
    "indexes": _indexes,
    "keys": _keys,
    "labels": _labels,
}

ONE = "MATCH (a:Person {id: 3})"
LOCAL = [
    f"{ONE} RETURN a, keys(a), labels(a), properties(a)",
    f"{ONE}-[r]-(b) RETURN r, type(r), b.name",
    f"{ONE}-[:KNOWS|LIKES]->(b) RETURN COUNT {{ (b)--() }}",
    f"{ONE}-[r:!LIKES]->(b) RETURN b",
    f"{ONE}-[:$('KNOWS')]->(b) RETURN b",
    f"{ONE} MATCH p = (a)-[*1..2]-() RETURN p LIMIT 30",
    f"{ONE}, (b:Person {{id: 20}}) RETURN length(shortestPath((a)-[*]-(b)))",
    f"{ONE} RETURN apoc.node.degree(a), apoc.node.relationship.types(a)",
    f"{ONE} CALL apoc.path.subgraphNodes(a, {{maxLevel: 2}}) YIELD node RETURN node",
    "MATCH (a:Person)-[r]->(b) RETURN a, r, type(r)",
    "MATCH ()-[r]->() RETURN count(r)",
    "UNWIND ['KNOWS', 'LIKES'] AS name MATCH (a)-[r:$(name)]->() RETURN a",
    "UNWIND ['Person'] AS name MATCH (a) WHERE name IN labels(a) RETURN a",
    f"{ONE} SET a.name = 'x', a.id = 99",
    f"{ONE} SET a = {{id: 3, k1: 1, k7: 'x'}}, a:L7, a['k' + a.id] = 2",
    "MATCH (a:Person) WHERE a.id < 20"
    " SET a += {k1: 1, new: 'x'}, a:$('L' + a.id % 5) RETURN keys(a), labels(a)",
    "MATCH (a:Person&%) RETURN properties(a), a[toLower(a.name)], a {.*}",
    f"{ONE} DETACH DELETE a",
    f"{ONE} MERGE (b:Person {{id: 77}}) MERGE (a)-[:KNOWS]->(b)",
    f"{ONE} CREATE (a)-[:NEW {{new: 1}}]->(:New)",
    "MATCH (a:Person) SET a.name = 'x', a.id = a.id + 100",
    "MATCH (a:Person) CREATE (a)-[:$('T' + a.id % 5)]->(:Person {id: a.id + 100})",
    "MATCH (a:Person) DETACH DELETE a",
    "CREATE INDEX FOR (n:Person) ON (n.age)",
    "CREATE CONSTRAINT FOR (n:New) REQUIRE n.id IS UNIQUE",
]
# With the lines that each may run for each name.
WHOLE = {
    "CALL db.relationshipTypes()": 30,
    "CALL db.labels()": 30,
    "CALL db.propertyKeys()": 30,
    "CALL db.schema.nodeTypeProperties()": 300,
    exporter._NODES.strip(): 0,
    exporter._RELATIONSHIPS.strip(): 0,
    "CALL db.schema.visualization()": 300,
    "CALL db.schema.relTypeProperties()": 300,
    "CALL apoc.meta.data() YIELD label RETURN count(*)": 300,
    "CALL apoc.meta.stats()": 300,
    "CALL apoc.meta.schema() YIELD value RETURN size(keys(value))": 300,
    "CALL apoc.meta.nodeTypeProperties() YIELD nodeType RETURN count(*)": 300,
    "CALL llm_util.schema()": 300,
    "CALL pagerank.get() YIELD rank RETURN max(rank)": 0,
}
WRITERS: dict[str, Callable[[Path], GraphWriter]] = {
    "csv": CsvWriter,
    "parquet": ParquetWriter,
    "jsonl": lambda _: JsonLinesWriter(StringIO()),
    "graphml": lambda _: GraphMLWriter(StringIO(), StringIO()),
    "cypher": lambda _: CypherWriter(StringIO(), []),
}


def run(root: Root, engine: Engine, text: str, restrictions: Restrictions | None = None) -> Root:
    """Run a statement, commit it to a fork as a server does, and return the fork."""
    allocator = IdAllocator(root.next_node_id, root.next_relationship_id)
    limits = QueryLimits(restrictions=restrictions)
    transaction = Transaction(
        engine, root.fork(), allocator, now=_NOW, random=Random(0), limits=limits
    )
    transaction.run(engine.prepare(text)).rows()
    fork = root.fork()
    growth_bytes(fork, transaction.write_set)
    fork.apply(transaction.write_set)
    return fork


@pytest.fixture(scope="module")
def engine() -> Engine:
    return Engine()


@pytest.fixture(scope="module", params=AXES)
def roots(request: pytest.FixtureRequest, engine: Engine) -> tuple[Root, Root]:
    root = Root.empty()
    for text in (
        "CREATE CONSTRAINT FOR (n:Person) REQUIRE n.id IS UNIQUE",
        "UNWIND range(0, 39) AS id CREATE (:Person {id: id, name: 'name ' + id})",
        "MATCH (a:Person) MATCH (b:Person {id: (a.id + 1) % 40}), (c:Person {id: a.id * 3 % 40}) "
        "CREATE (c)<-[:LIKES]-(a)-[:KNOWS {since: a.id}]->(b)",
    ):
        root = run(root, engine, text)
    few, many = root.fork(), root.fork()
    AXES[request.param](few, FEW)
    AXES[request.param](many, MANY)
    return few, many


def compare(roots: tuple[Root, Root], action: Callable[[Root], Any], lines_each: int = 0) -> None:
    costs = []
    for root in roots:
        action(root)  # fills what a root keeps for its readers
        costs.append(cost_of(partial(action, root)))
    # A table of the interpreter may grow at any moment, but not twice in a row.
    if costs[1].peak_bytes > 1.5 * costs[0].peak_bytes and not lines_each:
        costs[1] = costs[1]._replace(peak_bytes=cost_of(partial(action, roots[1])).peak_bytes)
    assert_alike(*costs, lines_each * MANY, 100 * lines_each * MANY)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("way", ["operators", "code", "restricted"])
@pytest.mark.parametrize("text", LOCAL)
def test_planning_running_and_committing(
    roots: tuple[Root, Root], engine: Engine, text: str, way: str
) -> None:
    engine.code_generation = ALWAYS if way == "code" else NEVER
    engine._clear_caches()

    def action(root: Root) -> None:
        if way != "operators":  # whose plan is also made for the generated code
            engine._clear_caches()
        run(root, engine, text, DENIED if way == "restricted" else None)

    compare(roots, action)


def test_a_fork_and_its_diff(roots: tuple[Root, Root], engine: Engine) -> None:
    compare(roots, Root.fork)
    compare(roots, lambda root: diff(root, run(root, engine, f"{ONE} DETACH DELETE a")))


@pytest.mark.parametrize("what", ["INDEX", "CONSTRAINT"])
def test_dropping(roots: tuple[Root, Root], engine: Engine, what: str) -> None:
    rest = "ON (n.name)" if what == "INDEX" else "REQUIRE n.name IS UNIQUE"
    costs = []
    for root in roots:
        created = run(root, engine, f"CREATE {what} doomed FOR (n:Person) {rest}")
        costs.append(cost_of(partial(run, created, engine, f"DROP {what} doomed")))
    assert_alike(*costs, 0, 300 * len(roots[1].indexes()))  # dictionaries are copied, by no loop


def test_capturing_what_is_deleted(roots: tuple[Root, Root]) -> None:
    write_set = WriteSet()
    write_set.delete_relationships(roots[0].expand(np.array([3]), "both")[1])
    write_set.delete_nodes(np.array([3]))
    compare(roots, lambda root: captured(root, write_set, []))


def test_a_checkpoint_after_a_small_write(roots: tuple[Root, Root], engine: Engine) -> None:
    store, costs, written = BlockStore(), [], []
    for root in roots:
        changed = run(store.reopened(root), engine, f"{ONE} CREATE (a)-[:NEW {{new: 1}}]->(:New)")
        costs.append(cost_of(lambda root=changed: (store.write(root), adopt(root, store))))
        written.append(store.written)
    # Each index is asked for its blocks.
    indexes = len(roots[1].indexes())
    assert_alike(*costs, MANY // 5 + 200 * indexes, 150 * MANY)
    assert written[1] < written[0] + 3 * MANY + 32 * indexes


@pytest.mark.slow
def test_a_digest_and_an_image(roots: tuple[Root, Root]) -> None:
    # Both forms have an entry for each key or label in each chunk that has it.
    lines_each = 200 if len(roots[1].keys()) + len(roots[1].labels()) > MANY else 30
    costs = [cost_of(partial(quick_digest, root, 9)) for root in roots * 2]
    assert_alike(*costs[2:], 0, 500 * MANY)
    compare(roots, quick_digest, lines_each)
    compare(roots, lambda root: list(write_snapshot(root)), lines_each)


@pytest.mark.slow
@pytest.mark.parametrize("text", WHOLE)
def test_the_whole_graph(roots: tuple[Root, Root], engine: Engine, text: str) -> None:
    compare(roots, lambda root: run(root, engine, text), WHOLE[text])


@pytest.mark.slow
@pytest.mark.parametrize("form", WRITERS)
def test_the_files_of_an_export(roots: tuple[Root, Root], form: str, tmp_path: Path) -> None:
    """Each name may cost a column or a file, but no loop visits the names of other entities."""
    if form == "parquet":
        pytest.importorskip("pyarrow")
    ids, costs = np.arange(500), []

    def export(writer: GraphWriter, nodes: list[Any], relationships: list[Any]) -> None:
        for node in nodes:
            writer.node(node.id, node.labels, node.properties)
        for one in relationships:
            writer.relationship(one.start, one.end, one.type, one.properties)
        writer.finish()

    for number, root in enumerate((roots[0], *roots, roots[1])):  # the first turn loads modules
        some = ids if number else ids[:1]
        nodes = root.nodes(some[root.nodes_alive(some)])
        relationships = root.relationships(some[root.relationships_alive(some)])
        writer = WRITERS[form](tmp_path / str(number))
        costs.append(cost_of(partial(export, writer, nodes, relationships)))
    # pathlib interns the names of files, so one turn may pay for the growth of Python's table.
    many = costs[2]._replace(peak_bytes=min(cost.peak_bytes for cost in costs[2:]))
    assert_alike(costs[1], many, 500 * len(ids), 5_000 * len(ids))


def test_a_loop_over_all_names_and_a_copy_of_them_are_noticed() -> None:
    for action in (lambda names: [n for n in names if not n], list):
        costs = [cost_of(partial(action, ("name",) * count)) for count in (FEW, MANY)]
        with pytest.raises(AssertionError):
            assert_alike(*costs)
