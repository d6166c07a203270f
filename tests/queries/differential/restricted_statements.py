"""Random statements for ``restricted.py``: what ``Maker`` does not write.

Counts, searches, exports and lists of names are forms as in ``shapes.py``. Calls of procedures are
made from their signatures, so a procedure that is added to the engine is tried without more ado.
"""

import re
from random import Random

from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.runtime.procedure import Procedure
from rayft.graph.engine import Engine
from rayft.graph.gds.adapters import GDS_ALGORITHMS

__all__ = ["PROCEDURES", "SEARCH_INDEXES", "call_of", "formed"]

SEARCH_INDEXES = (
    "CREATE FULLTEXT INDEX texts FOR (n:A|B) ON EACH [n.t, n.s]",
    "CREATE TEXT INDEX all_texts ON :C",
    "CREATE FULLTEXT INDEX notes FOR ()-[r:R|S]-() ON EACH [r.t]",
    "CREATE VECTOR INDEX vectors FOR (n:B) ON (n.v)",
)
_TEXTS: dict[str, tuple[str, ...]] = {
    "l": ("A", "B", "C"),
    "L": (":A", ":B", ":C", ""),
    "t": ("R", "S"),
    "T": (":R", ":S", ""),
    "k": ("i", "k", "s", "t"),
    "n": ("0", "1", "2", "3", "5"),
    "w": ("red", "green", "blue", "gren~", "re*", '"red green"', "t:red", "*:*", "red -blue"),
    "step": ("-[r<T>]->", "<-[r<T>]-", "-[r<T>]-"),
    "text index": ("texts", "all_texts"),
    "algorithm": ("pageRank", "wcc", "scc", "degree", "triangleCount", "kCore", "betweenness"),
    "lookup": (
        "MATCH (a:A) WHERE a.i IN range(0, 20) RETURN id(a)",
        "UNWIND range(0, 14) AS x MATCH (a:A {<k>: x}) RETURN id(a)",
        "MATCH (a:<l>) WHERE a.k >= 0 RETURN id(a)",
        "MATCH (a:<l>) WHERE a.s STARTS WITH '' RETURN id(a)",
        "MATCH (a:A) WHERE a.s CONTAINS 'a' RETURN id(a)",
        "MATCH (a:<l>) RETURN a.<k> AS key ORDER BY key LIMIT 20",
        "MATCH (a:A) RETURN a.<k> AS key ORDER BY key DESC LIMIT 3",
        "MATCH (a:<l>) RETURN min(a.i), max(a.i)",
    ),
    "read": (
        "MATCH (a<L>) RETURN count(*)",
        "MATCH (a) RETURN count(a.<k>)",
        "MATCH ()<step>() RETURN count(*)",
        "MATCH (a<L>) RETURN a.<k> AS key, count(*) ORDER BY key",
        "MATCH ()<step>() RETURN r.w AS key, count(*) ORDER BY key",
        "MATCH (a<L>) RETURN a, keys(a), labels(a), properties(a), a{.*}, a['<k>']",
        "MATCH p = (a<L>)<step>(b) RETURN p, keys(r), type(r), startNode(r), endNode(r)",
        "MATCH (a<L>) RETURN a.i, COUNT { (a)<step>() }, degree(a), apoc.node.degree(a)",
        "MATCH (a<L>) RETURN apoc.node.relationship.types(a), apoc.any.properties(a)",
        "MATCH (a) WHERE id(a) = <n> RETURN a",
        "MATCH ()-[r]->() WHERE id(r) = <n> RETURN r",
        "MATCH (a<L>) WHERE point.distance(a.p, point({x: 1, y: 1})) < <n> RETURN a",
        "MATCH (a<L> {s: 'a'}) RETURN a",
        "MATCH (a<L>), (b<L>) WHERE a <> b MATCH p = shortestPath((a)-[*]-(b)) RETURN p",
        "CALL db.index.fulltext.queryNodes('<text index>', '<w> <w>')",
        "CALL db.index.fulltext.queryNodes('<text index>', '<w>', {limit: 2})",
        "CALL db.index.fulltext.queryRelationships('notes', '<w>')",
        "CALL db.index.vector.queryNodes('vectors', 2, [1.0, <n>])",
        "MATCH (a:B) SEARCH a IN (VECTOR INDEX vectors FOR [<n>, 1.0] LIMIT 2) RETURN a",
        "MATCH (a<L>)--(b) SEARCH b AMONG MATCHES (VECTOR INDEX vectors FOR [<n>, 1.0],"
        " FULLTEXT INDEX texts FOR PLAIN TEXT '<w>' LIMIT 2) SCORE AS s RETURN a, b, s",
        "CALL algo.<algorithm>({})",
        "CALL db.labels()",
        "CALL db.relationshipTypes()",
        "CALL db.propertyKeys()",
        "CALL db.schema.nodeTypeProperties()",
        "CALL db.stats.retrieve('GRAPH COUNTS')",
        "RETURN apoc.meta.nodes.count(['<l>'])",
        "RETURN apoc.cypher.runFirstColumnMany('MATCH (a<L>) RETURN a', {})",
        "CALL apoc.export.json.query('MATCH (a<L>) RETURN a', null, {stream: true}) YIELD data",
        "CALL apoc.export.csv.query('MATCH ()<step>() RETURN r', null, {stream: true}) YIELD data",
        "DUMP DATABASE",
        "SHOW SCHEMA INFO",
        "SHOW INDEX INFO",
        "SHOW INDEXES",
        "SHOW CONSTRAINTS",
        # Not the key of a text index: an administrator plans with an upper bound of its size.
        "EXPLAIN MATCH (a<L>)<step>(b<L>) WHERE a.k = <n> RETURN b",
        "PROFILE MATCH (a<L>)<step>(b<L>) WHERE a.<k> > <n> RETURN b",
    ),
    "write": (
        "CREATE (a<L><L> {<k>: <n> + 20}) RETURN a",
        "CREATE (a<L>)-[r:<t> {w: <n>}]->(b<L> {k: <n>}) RETURN a, r, b",
        "MERGE (a:<l> {<k>: <n>}) ON CREATE SET a.z = 1 ON MATCH SET a.z = 2 RETURN a",
        "MATCH (a<L>), (b<L> {k: <n>}) MERGE (a)-[r:<t>]->(b) RETURN count(r)",
        "MATCH (a<L>) WITH a ORDER BY id(a) LIMIT 1 DETACH DELETE a",
        "MATCH (a<L>) WHERE NOT (a)--() DELETE a",
        "MATCH (<L>)<step>() DELETE r",
        "MATCH (<L>)<step>() SET r.w = <n> RETURN r",
        "MATCH (<L>)<step>() REMOVE r.w RETURN r",
        "MATCH (a<L>) REMOVE a.<k> RETURN a",
        "MATCH (a<L>) SET a.k = <n> RETURN a",
        "MATCH (a<L>) SET a = {k: <n>} RETURN a",
        "MATCH (a<L>) SET a += {s: null, k: <n>} RETURN a",
        "MATCH (a<L>) SET a:<l> RETURN a",
        "MATCH (a<L>) REMOVE a:<l> RETURN a",
        "MATCH (a<L>) CALL (a) { CREATE (:<l> {k: a.k}) } IN TRANSACTIONS OF 2 ROWS",
    ),
    # Generated code keeps these pending, if the view allows that.
    "small write": (
        "CREATE (a:<l><L> {i: <n>, k: <n>}) RETURN a",
        "MERGE (a:C {i: <n>}) SET a.<k> = <n> RETURN a",
        "MATCH (a<L>) SET a.k = <n> RETURN a",
        "MATCH (a<L>) SET a.s = null RETURN a",
        "MATCH (a<L>) WHERE a.k = <n> CREATE (a)-[r:<t> {w: <n>}]->(a) RETURN r",
        "MATCH ()<step>() SET r.w = <n> RETURN r",
        "MATCH (a<L>) WHERE a.k = <n> SET a:<l> RETURN a",
    ),
    "small read": (
        "MATCH (a:<l> {k: <n>}) RETURN a, COUNT { (a)<step>() }",
        "MATCH (a<L>)<step>(b) RETURN a.<k>, r, b",
    ),
    "project": (
        "CALL gds.graph.project('g', '*', '*') YIELD nodeCount, relationshipCount",
        "CALL gds.graph.project('g', ['A', '<l>'], '*', {nodeProperties: 'i'}) YIELD nodeCount",
        "MATCH (a<L>) OPTIONAL MATCH (a)-[r<T>]->(b) "
        "RETURN gds.graph.project('g', a, b).relationshipCount",
    ),
    "projected": (
        "CALL gds.<algorithm of GDS>.stream('g')",
        "CALL gds.graph.nodeProperty.stream('g', 'i')",
        "CALL gds.degree.write('g', {writeProperty: '<k>'}) YIELD nodePropertiesWritten",
    ),
    "algorithm of GDS": ("pageRank", "wcc", "degree", "scc"),
    # Arguments of procedures, by their names or kinds.
    "a label": ("'<l>'",),
    "a type": ("'<t>'",),
    "a key": ("'<k>'", "'w'"),
    "a statement": ("'MATCH (x<L>) RETURN x'", "'MATCH (x<L>) RETURN count(x.<k>) AS c'"),
    "a search": ("'<w>'",),
    "an index": ("'<text index>'", "'notes'", "'vectors'"),
    "node": ("a", "b"),
    "relationship": ("r",),
    "path": ("p",),
    "map": ("{}",),
    "integer": ("1", "2"),
    "float": ("0.5",),
    "boolean": ("true", "false"),
    "string": ("''", "'<t>'"),
    "any": ("a", "[a, b]", "r", "[0, 1, 2, 3]", "[1.0, <n>]"),
    "list of node": ("[a, b]",),
    "list of relationship": ("[r]",),
    "list of path": ("[p]",),
    "list of string": ("[]", "['<t>']", "['<l>']", "['<k>']"),
}
_NAME = re.compile(r"<([A-Za-z ]+)>")
_BY_NAME = (
    ("index", "an index"),
    ("search_query|queryString", "a search"),
    ("statement|query|cypher", "a statement"),
    ("label", "a label"),
    ("type", "a type"),
    ("prop|key|name", "a key"),
)
# These tell of the server and not of the graph, or are refused to anybody from whom data is hidden.
_LEFT_OUT = ("db.cdc.", "rayft.changes.", "db.clearQueryCaches", "uuid_generator.", "dbms.")
# These read a projection, and there is none here (tests/unit/graph/gds has a restricted one).
_LEFT_OUT += tuple(f"gds.{algorithm.name}." for algorithm in GDS_ALGORITHMS)

PROCEDURES = {
    name: procedure
    for name, procedure in sorted(Engine()._procedures.items())
    if re.fullmatch(r"[\w.]+", name)
    and procedure.right is Right.READ
    and not name.startswith(_LEFT_OUT)
}


def formed(random: Random, text: str, texts=_TEXTS) -> str:
    """``text`` with each ``<name>`` replaced by a random text of that name."""
    while _NAME.search(text):
        text = _NAME.sub(lambda found: random.choice(texts[found[1]]), text)
    return text


def call_of(random: Random, procedure: Procedure) -> str:
    """A call with arguments that fit the signature, though not always the procedure."""
    arguments = ", ".join(_argument(random, *each) for each in procedure.required)
    columns = ", ".join(f"`{name}` AS c{place}" for place, name in enumerate(procedure.columns))
    call = f"CALL {procedure.name}({arguments}) " + (f"YIELD {columns} " if columns else "")
    if not re.search(r"(?<![\w'])[abrp](?![\w'])", arguments):
        return f"WITH 1 AS one {call}RETURN *"
    shown = "count(*)" if procedure.writes else "*"
    rows = f"ORDER BY id(r) LIMIT {1 if procedure.writes else 3}"
    return f"MATCH p = (a)-[r]->(b) WITH * {rows} {call}RETURN {shown}"


def _argument(random: Random, name: str, kind: str) -> str:
    if kind == "string":
        kind = next((kind for words, kind in _BY_NAME if re.search(words, name, re.I)), kind)
    return formed(random, f"<{kind}>") if kind in _TEXTS else "[]"
