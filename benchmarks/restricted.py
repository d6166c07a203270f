"""What privileges on labels and keys cost: ``python benchmarks/restricted.py [nodes]``.

The engine alone, on a million nodes and two million relationships. Somebody else writes between any
two statements, so each meets a new version of the graph. In the first table that write changes a
salary, and in the second it also adds a node that is hidden from all restricted users. Figures are
medians of processor time: an administrator's in microseconds, and the others as multiples of that.
One user is denied a tenth of the nodes by a label, and a property. Another one is granted one node
in a hundred. The third is denied the same nodes as the first, but by a property's value.
"""

import sys
import time
from pathlib import Path
from random import Random
from statistics import median

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

import numpy as np

from rayft.graph.authorization.privileges import Restrictions, privileges, restrictions_of
from rayft.graph.authorization.property_conditions import PropertyCondition, operand_of
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.storage.schema import FULLTEXT, IndexSpec
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import Kind, Vector

NODES = 1_000_000
ARTICLES = 100_000  # the first nodes, which have a text
NO_SALARIES = privileges("ALL") | privileges(
    "READ", labels=["Boss"], types=(), keys=["salary"], denied=True
)
(NO_PERSON,) = privileges("TRAVERSE", labels=["Person"], types=(), denied=True)
SECRET_TEAM = PropertyCondition("team", "IN", operand_of(["team 5"]), negated=False)
USERS = {
    "administrator": None,
    "denied": restrictions_of(
        NO_SALARIES | privileges("TRAVERSE", labels=["Secret"], types=(), denied=True)
    ),
    "tenant": restrictions_of(privileges("MERGE", labels=["Tenant"])),
    "by value": Restrictions(NO_SALARIES, conditional=frozenset({(NO_PERSON, SECRET_TEAM)})),
}
# Name, text, and how often it is run. A text with NEW in it is another one, and planned, each time.
STATEMENTS = (
    ("lookup", "MATCH (n:Person {id: $id}) RETURN n", 200),
    ("two hops", "MATCH (:Person {id: $id})-->()-->(m) RETURN m.id, m.salary", 200),
    ("page", "MATCH (n:Person) WHERE n.id > $id RETURN n.id ORDER BY n.id LIMIT 10", 200),
    ("set", "MATCH (n:Person {id: $id}) SET n.seen = $id", 200),
    ("create", "MATCH (n:Person {id: $id}) CREATE (n)-[:OWNS]->(:Tenant {id: $id})", 200),
    ("search", "CALL db.index.fulltext.queryNodes('words', 'w' + $id % 5000, {limit: 5})", 60),
    ("a new text", "MATCH (n:Person {id: $id})-[:KNOWS]->(m:Person) RETURN m.id AS NEW", 20),
    ("scan", "MATCH (n:Person) WHERE n.salary > 90 RETURN avg(n.id)", 5),
    ("count nodes", "MATCH (n:Person) RETURN count(n)", 5),
    ("count relationships", "MATCH ()-[r:KNOWS]->() RETURN count(r)", 5),
)


def graph(count: int) -> Root:
    """Each node knows two others, a hundred and two hundred ids on: a tenant knows tenants."""
    root, step, ids = Root.empty(), WriteSet(), np.arange(count)
    parts = np.array_split(ids, count // 100_000 + 1)
    for part in parts:
        properties = {"id": Vector(Kind.INT, part), "salary": Vector(Kind.INT, part % 97)}
        properties["team"] = Vector.from_values([f"team {n}" for n in range(10)]).take(part % 10)
        step.create_nodes(part, ("Person",), properties)
    for part in parts:
        for hop in (1, 2):
            ends = (part + 100 * hop) % count
            step.create_relationships(part + (hop - 1) * count, "KNOWS", part, ends, {})
    for label, members in (("Secret", ids[5::10]), ("Boss", ids[::7]), ("Tenant", ids[::100])):
        step.add_label(members, label)
    texts = Vector.from_values([f"the w{number % 5_000}" for number in ids[:ARTICLES].tolist()])
    step.set_node_property(ids[:ARTICLES], "text", texts)
    root.apply(step)
    schema = WriteSet()
    schema.create_index(IndexSpec("Person", ("id",)))
    schema.create_index(IndexSpec("Person", ("text",), FULLTEXT, "words"))
    root.apply(schema)
    root.schema.indexes["words"].wait(lambda: None)
    return root


def seconds(
    head: Root, text: str, runs: int, restrictions: Restrictions | None, *, hides: bool
) -> float:
    """The median time of a statement, each time on a new version of the graph."""
    engine, rng, limits = Engine(), Random(1), QueryLimits(restrictions=restrictions)
    ids, times = IdAllocator(head.next_node_id, head.next_relationship_id), []
    people = head.type_count("KNOWS") // 2
    for run in range(runs):
        other = WriteSet()
        other.set_values(True, rng.randrange(people), {"salary": rng.randrange(97)})
        if hides:
            other.create_node(ids.nodes(1), ("Person", "Secret"), {"team": "team 5"})
        head.apply(other)
        root, parameters = head.fork(), {"id": rng.randrange(people // 100) * 100}
        started = time.process_time()
        prepared = engine.prepare(text.replace("NEW", f"new{run}"))
        reads = prepared.kind == "read"
        work = Transaction(engine, root, ids, now=0, random=rng, read_only=reads, limits=limits)
        rows = work.run(prepared, parameters).rows()
        times.append(time.process_time() - started)
        assert rows or not work.write_set.empty or "ORDER" in text, text
    return median(times)


def main() -> None:
    head = graph(int(sys.argv[1]) if sys.argv[1:] else NODES)
    for hides in (False, True):
        print("\n| statement | administrator, µs | denied | tenant | by value |")
        print("|---|---|---|---|---|")
        for name, text, runs in STATEMENTS:
            whole, *others = (seconds(head, text, runs, u, hides=hides) for u in USERS.values())
            ratios = " | ".join(f"{each / whole:,.1f}" for each in others)
            print(f"| {name} | {whole * 1e6:,.0f} | {ratios} |", flush=True)


if __name__ == "__main__":
    main()
