"""Crosses every way to write with every way to read, and compares with the definition of a write.

The definition is ``CYPHER optimizer=off``. Each row ``x`` has a relationship ``r`` from ``a`` to
``b``. In a write, ``@`` stands for a read. The writes change ``b``, ``r`` or what is near them, and
the reads look at ``a``, ``r`` or the whole graph. So the order of the rows decides whether a row
reads what another one writes.

    python -m tests.queries.differential.writes [--part 1/4]
"""

import argparse
import json
import re
import sys
from collections.abc import Iterator
from functools import cache
from itertools import islice, product

from rayft.graph.cypher.codegen import ALWAYS, NEVER, Policy
from rayft.graph.cypher.functions import registry
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import Root
from tests.unit.graph.engine_support import Graph, all_ids

WRITES = [
    "CREATE (b)-[:S {v: @}]->(:N {id: 100 + x.i})",
    "CREATE (:N:Hot {v: @, id: 100 + x.i})",
    "CREATE (c:N {id: 100 + x.i}), (c)-[:S]->(b), (:N {v: @, of: c.id})",
    "CREATE (b)<-[:$('T' + @ % 2)]-(:$('L' + @ % 3) {i: x.i})",
    "MERGE (:N {id: @ % 40})",
    "MERGE (c:N {id: x.key}) ON CREATE SET c.v = @ ON MATCH SET c.v = 1 + @",
    "MERGE (c:N {id: x.key}) ON CREATE SET c.v = 0, b.v = @ ON MATCH SET c.v = c.v + @",
    "MERGE (c:N {id: x.key}) ON MATCH SET c += {id: 200 + x.i, v: @}",
    "MERGE (c:N {id: x.key}) ON CREATE SET c += {id: x.key, v: @} ON MATCH SET c:Hot",
    "MERGE (c:Hot {k: x.key % 3}) ON CREATE SET c.v = @, c.k = c.k + 1",
    "MERGE (c:$(['N', 'Hot'][x.i % 2]) {id: x.key}) ON CREATE SET c:N, c.v = @",
    "MERGE (b)-[s:S {k: @ % 2}]->(a) ON MATCH SET s.v = coalesce(s.v, 0) + 1, b.v = s.v",
    "MERGE (b)-[s:S {k: 0}]-(a) ON CREATE SET s.v = @ ON MATCH SET s.k = x.i",
    "MERGE (b)-[:$('T' + @ % 2)]->(b)",
    "MERGE (b)-[:S]->(c:N {k: @ % 3}) ON MATCH SET c.k = x.i",
    "MERGE p = (b)-[:S]->(:N {k: @ % 2})-[:S]->(c:Hot) ON MATCH SET b.v = length(p) + b.v",
    "SET b.v = 1 + @",
    "SET b.v = b.v + @",
    "SET b.v = b.w, b.w = b.v + @, b:Hot",
    "SET b.all = coalesce(b.all, []) + @, b.v = size(coalesce(b.all, []))",
    "SET r.v = r.v + @",
    "SET b.v = x.i, a.w = @, r.v = a.v",
    "SET b.id = b.id + 1, b.w = @",
    "SET b[['v', 'w'][x.i % 2]] = 1 + @",
    "SET b += {v: 1 + @, id: b.id}",
    "SET b.w = 0, b += {w: @}, b.v = b.w",
    "SET b = {id: b.id, v: 1 + @}",
    "SET b += a, b.w = @",
    "SET r = startNode(r), b.v = @",
    "SET {n: b}.n += {v: 1 + @}",
    "SET ([b, r][x.i % 2]).v = 1 + @",
    "SET b:$(['Hot', 'Cold'][@ % 2])",
    "REMOVE (CASE WHEN @ % 2 = 0 THEN b END).v",
    "REMOVE b[['v', 'w'][@ % 2]]",
    "REMOVE b:$(['N', 'Hot'][@ % 2])",
    "DELETE CASE WHEN @ % 2 = 0 THEN r END",
    "DETACH DELETE CASE WHEN @ % 3 = 0 THEN b END",
    "FOREACH (j IN [1, @] | SET b.v = b.v + j)",
    "FOREACH (j IN [x.i, x.key] | MERGE (c:N {id: j}) SET c.v = @ CREATE (b)-[:S]->(c))",
    "CALL apoc.create.setProperty(b, 'v', 1 + @) YIELD node",
    "CALL apoc.create.addLabels(b, [['Hot', 'Cold'][@ % 2]]) YIELD node",
    "CALL apoc.create.relationship(b, 'S', {v: @}, a) YIELD rel",
    "CALL apoc.do.when(@ % 2 = 0, 'SET b.v = b.v + 1', 'SET b:Hot', {b: b}) YIELD value",
    # Several clauses, whose order shows only in a subquery.
    "MERGE (c:N {id: x.key}) SET c.v = @ MERGE (d:N {id: x.key + 1}) SET d += {w: c.v}",
    "MERGE (c:N {id: x.key}) MERGE (d:N {id: x.key + 1}) MERGE (c)-[:S {v: @}]->(d)",
    "MERGE (c:N {id: x.key}) MERGE (d:N {id: x.key + 1.0}) SET c.v = @",
    "MERGE (a)-[s:S]->(a) SET s.v = @ MERGE (b)-[t:T]->(b) SET t += s",
    "SET a.w = @ SET b.w = x.i",
    "SET b:Hot REMOVE a:Hot SET r.v = @",
    "SET b.v = 1 + @ WITH * WHERE a.v % 2 = 0 CREATE (:Log {i: x.i, v: a.v})",
    "CREATE (b)-[s:S]->(:N {id: 100 + x.i}) SET s.v = @ WITH * WHERE x.i % 2 = 0 DELETE s",
    "WITH * OPTIONAL MATCH (c:N {id: x.key}) SET c.id = c.id + 1, c.v = @",
    "WITH * MATCH (c:N {id: x.key}) WHERE @ % 2 = 0 DETACH DELETE c",
    "WITH * CALL (*) { SET a.v = a.v + @ UNION SET b.v = 2 * b.v % 11 }",
]
# Each gives an integer or null. Together with the functions, they have every kind of expression.
_READS = [
    "x.i",
    "a.v",
    "b.v",
    "r.v",
    "-a.w + $one",
    " + ".join(["a.v"] * 70),
    "a['v']",
    "a[['v', 'w'][x.i % 2]]",
    "{n: a}.n.v",
    "[a, b][0..1][0].v",
    "[key IN ['v'] | a[key]][0] + properties(a).w",
    "size(keys(a)) + size(labels(a))",
    "a {.v}.v",
    "a {.*}.v",
    "startNode(r).v",
    "gds.util.asNode(id(a)).v",
    "gds.util.asNode(1).v",
    "CASE a.v % 2 WHEN > 0 THEN b.v ELSE a.w END",
    "CASE WHEN a:Hot THEN 1 ELSE 2 END",
    "CASE WHEN a:Cold|!N THEN 1 ELSE 2 END",
    "CASE WHEN a.v IS NULL OR 1 < a.w <= a.v THEN 1 ELSE 2 END",
    "CASE WHEN a.v IS :: INTEGER NOT NULL AND toString(a.w) IS NORMALIZED THEN 1 ELSE 2 END",
    "[b IN [a] | b.v][0]",
    "reduce(b = 0, n IN [a, startNode(r)] | b + n.v)",
    "CASE WHEN any(n IN [a] WHERE n.v > 3) THEN 1 ELSE 2 END",
    "reduce(s = 0, t IN [(b)<--(c) | c.v] | s + t)",
    "size([(a)-[:S]-(c) | c])",
    "COUNT { (a)--() }",
    "COUNT { (:N) }",
    "COUNT { (c:Hot) WHERE c.v > 2 }",
    "COUNT { ()-[:S|T0]->() }",
    "COUNT { (a)-[:S*1..3]-() }",
    "COUNT { MATCH (c:N {id: x.key}) RETURN c.v }",
    "COUNT { MATCH (c:N) WHERE c.id > 20 RETURN c }",
    "COUNT { MATCH (c) WHERE c.v = x.i RETURN c }",
    "CASE WHEN (a)-[:S]-() THEN 1 ELSE 2 END",
    "CASE WHEN EXISTS { MATCH (c:N {v: a.v + 1}) RETURN c } THEN 1 ELSE 2 END",
    "COLLECT { MATCH (c:N) WITH count(*) AS n, sum(c.v) AS s RETURN n + s }[0]",
    "COLLECT { MATCH (c:N {id: 0})-[s*WSHORTEST (e, n | abs(e.v)) t]-(a) RETURN toInteger(t) }[0]",
    "apoc.cypher.runFirstColumnSingle('MATCH (c:N) RETURN sum(c.v)', {})",
    "counter('c', 0)",
]
READS = [f"coalesce({read}, 0)" for read in _READS]
FORMS = ["@", "CALL (*) { @ WITH * FINISH }", "CALL (*) { @ RETURN b.w AS found }"]

_NODES = 24
_CHAIN = [{"i": i, "r": i, "key": i + _NODES // 2} for i in range(_NODES - 1)]
# The order of the chain, the opposite, rows that share nothing, and rows that repeat.
ROWS = {
    "chain": _CHAIN[:10],
    "reversed": [row | {"i": i} for i, row in enumerate(_CHAIN[::-1][:14])],
    "apart": [row | {"key": 3 * row["i"]} for row in _CHAIN[::2]],
    "repeated": [{"i": i, "r": 2 * (i * 7 % 9), "key": 19 + i * 5 % 9} for i in range(27)],
}
SCHEMAS = {
    "unique": ("CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE",),
    "indexed": ("CREATE INDEX FOR (n:N) ON (n.v)", "CREATE INDEX FOR ()-[s:S]-() ON (s.k)"),
}
_START = "UNWIND $rows AS x MATCH (a)-[r:R {i: x.r}]->(b) WITH x, a, r, b ORDER BY x.i "
# A first run, which has batches and generated pieces; batches alone; and a generated statement.
WAYS = {"first": Policy(None, 0, adaptive=False), "batches": NEVER, "generated": ALWAYS}

_ARGUMENTS = {
    "NODE": ["a"],
    "RELATIONSHIP": ["r"],
    "PATH": [],
    "STRING": ["'v'", "'N'", "'Hot'", "''"],
    "MAP": ["a"],
    "ANY": ["a", "r", "id(a)"],
    "INTEGER": ["id(a)"],
    "LIST<NODE>": ["[a, b]"],
    "LIST<MAP>": ["[a, b]"],
    "LIST<ANY>": ["[a, b]", "[id(a)]"],
    "LIST<STRING>": ["['v']", "['N']"],
}


def graph_script(schema: str, nodes: int = _NODES) -> list[str]:
    return [
        *SCHEMAS[schema],
        f"UNWIND range(0, {nodes - 1}) AS i CREATE (:N {{id: i, v: i % 5, w: i % 3}})",
        "MATCH (a:N), (b:N {id: a.id + 1}) CREATE (a)-[:R {i: a.id, v: 1}]->(b)",
        "MATCH (n:N) WHERE n.id % 4 = 0 SET n:Hot",
    ]


@cache
def _graph(schema: str) -> Graph:
    return Graph(*graph_script(schema))


@cache
def _changed_graph() -> Graph:
    graph = _graph("unique").fork()
    graph.run("MATCH (n:N) SET n.v = 9 - n.v, n.u = 1, n:Cold REMOVE n:Hot CREATE (n)<-[:S]-(:N)")
    graph.run("MATCH (n:N)-[r:R]->() SET r.v = 7 CREATE (n)-[:v]->(n)")
    return graph


def function_reads(name: str) -> list[str]:
    """Calls of a registered function whose results depend on the graph, found by trying."""
    function = registry.find_function(name)
    if function is None or not function.needs_context or function.volatile:
        return []
    found = []
    for signature in _signatures().get(name, ()):
        types = re.findall(r"(= [^:]*)?:: ([A-Z<>| ]+)[,)]", signature)
        required = [kinds for default, kinds in types if not default]
        choices = [
            [a for k in kinds.split(" | ") for a in _ARGUMENTS.get(k, ())] for kinds in required
        ]
        for arguments in islice(product(*choices), 12):
            call = f"{name}({', '.join(arguments)})"
            text = f"MATCH (a)-[r:R {{i: 4}}]->(b) RETURN {call}"
            if _answer(_graph("unique"), text) != _answer(_changed_graph(), text):
                # The ids of new entities are not defined: a dropped batch skips some.
                text = f"""apoc.text.replace(apoc.convert.toJson({call}), '"id":"[0-9]+"', '')"""
                found.append(f"apoc.text.charAt(apoc.util.md5([{text}]), 0)")
    return found[:1]


def _answer(graph: Graph, text: str) -> str:
    """The answer with ids in place of entities, which a function may pass on without a read."""
    try:
        return json.dumps(graph.run(text), default=lambda value: getattr(value, "id", repr(value)))
    except GraphError:
        return ""


@cache
def _signatures() -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for description in registry.descriptions():
        name = description.signature.partition("(")[0].lower()
        found.setdefault(name, []).append(description.signature)
    return found


def function_names() -> list[str]:
    return sorted(_signatures())


def statement(write: str, read: str, form: str) -> str:
    end = " RETURN x.i, found" if "found" in form else " WITH * FINISH"
    return _START + form.replace("@", write.replace("@", read)) + end


def outcome(engine: Engine, text: str, schema: str, rows: list[dict], policy: Policy) -> object:
    """The rows, the counters and the graph without its ids; or that the statement has failed."""
    graph = _graph(schema).fork()
    graph.engine, engine.code_generation = engine, policy
    transaction = graph.transaction()
    transaction.choices = [True] * 200  # try every batch
    try:
        result = transaction.run(engine.prepare(text), {"rows": rows, "one": 1})
        answer = result.rows()
    except GraphError as error:
        return error.code
    contents = _contents(transaction.root)
    if policy is WAYS["first"]:
        graph.root = _graph(schema).root.fork()
        graph.root.apply(transaction.write_set)
        assert _contents(graph.root) == contents, text
    return answer, result.counters, contents


def _contents(root: Root) -> list[str]:
    nodes = {
        node.id: (sorted(node.labels), sorted(node.properties.items()))
        for node in root.nodes(all_ids(root.scan_nodes))
    }
    links = [
        (nodes[link.start], link.type, sorted(link.properties.items()), nodes[link.end])
        for link in root.relationships(all_ids(root.scan_relationships))
    ]
    return sorted(map(repr, [*nodes.values(), *links]))


def differences(text: str, schema: str, engine: Engine | None = None) -> Iterator[str]:
    """Describe each way in which a statement does not have the outcome of its definition."""
    engine = engine or Engine()
    try:
        engine.prepare(text)
    except GraphError as error:
        assert "ON CREATE SET" in error.message, (text, error)  # which allows no subqueries
        return
    for name, rows in ROWS.items():
        expected = outcome(engine, f"CYPHER optimizer=off {text}", schema, rows, NEVER)
        for way, policy in WAYS.items():
            if outcome(engine, text, schema, rows, policy) != expected:
                yield f"{way}, {name} rows, {schema}: {text}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--part", default="1/1", help="check only one of so many equal parts")
    part, parts = map(int, parser.parse_args().part.split("/"))
    reads = READS + [read for name in function_names() for read in function_reads(name)]
    cases = [*enumerate(product(WRITES, reads, FORMS))]
    failed = 0
    for number, case in cases[part - 1 :: parts]:
        for difference in islice(differences(statement(*case), [*SCHEMAS][number // 3 % 2]), 1):
            failed += 1
            print(difference, flush=True)
    print(f"{len(cases[part - 1 :: parts])} statements with {len(reads)} reads: {failed} differ")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
