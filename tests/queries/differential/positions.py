"""Puts a read into every position that an expression can take in a clause that writes.

The graph is a chain of four nodes. Each row has a relationship ``r`` from ``a`` to ``b``, and the
number ``i``. ``@`` stands for a read. Each write changes what some of the reads give for later
rows, so the graph shows whether a read was computed before the clause, or when its row came.
"""

GRAPH = (
    "CREATE (:N {id: 1, v: 1})-[:R {v: 1}]->(:N {id: 2, v: 1})"
    "-[:R {v: 1}]->(:N {id: 3, v: 1})-[:R {v: 1}]->(:N {id: 4, v: 1})"
)
_START = "MATCH (a:N)-[r:R]->(b:N) WITH a, r, b, a.id AS i ORDER BY i "

POSITIONS = [
    "CREATE (b)-[:S]->(:N {v: @})",
    "CREATE (b)-[:S {v: @}]->(:N {v: 1})",
    "CREATE (b)-[:S]->(:N:$('L' + @) {v: 1})",
    "CREATE (b)-[:$('T' + @)]->(:N {v: 1})",
    "CREATE (b)-[:S]->(:N {v: 1}), (:Log {i: i, w: @})",
    "CREATE (b)-[:S]->(c:N {v: 1}), (:Log {i: i, w: c.v + @})",
    "CREATE (b)-[:S]->(:N {v: 1}) CREATE (:Log {i: i, w: @})",
    "CREATE (:Log {i: i, w: @}) CREATE (b)-[:S]->(:N {v: 1})",
    "CREATE p = (b)-[:S]->(:N {v: CASE WHEN i > 0 THEN @ END})",
    "CREATE (b)-[:S]->(:N {v: [j IN [1] | j + @][0]})",
    "INSERT (b)-[:S]->(:N {v: @})",
    "MERGE (:N {v: 1, w: @})",
    "MERGE (b)-[:S]->(:N {v: @})",
    "MERGE (b)-[:S {v: @}]->(b)",
    "MERGE (b)-[:S]->(:N:$('L' + @) {v: 1})",
    "MERGE (b)-[:$('T' + @)]->(:N {v: 1})",
    "MERGE (c:Log {i: i, w: @}) ON CREATE SET b.v = 2, b:Hot",
    "MERGE (b)-[:S]->(c:N {v: 1}) ON CREATE SET c.w = @",
    "MERGE (c:N {id: i + 1}) ON MATCH SET c.v = 1 + @",
    "MERGE (c:N {id: i + 1}) ON MATCH SET c.w = @, c:Hot",
    "MERGE (c:N {id: i + 1}) ON MATCH SET r.w = @, c.v = 2",
    "SET b.v = 1 + @",
    "SET r.v = 1 + @",
    "SET b.w = @, b.v = 2",
    "SET b.v = 2, b.w = @",
    "SET a.v = 2, a.w = @",
    "SET b.w = @ SET b.v = 2",
    "SET b.v = 2 SET b.w = @",
    "SET b.w = @, b:Hot",
    "SET b:Hot, b.w = @",
    "SET a:Hot, b.w = @",
    "SET b.v = 1 + @, b:Hot",
    "SET r.w = @, b.v = 2",
    "SET a.v = 2, r.w = @",
    "SET b.v = 2, r.w = @",
    "SET a.w = @, b.v = a.w + 1",
    "SET b.w = @, b += {v: 2}",
    "SET b += {w: @}, b.v = 2",
    "SET b.w = @, b['v'] = 2",
    "SET b.w = @, b:Other, b.v = 2",
    "SET a.w = @, b.w = 0",
    "SET a.v = 1 + @, b.v = 0",
    "SET a.w = @, b += {w: 0}, b:Other",
    "SET b.w = @, r.v = 2",
    "SET b.w = @, b:$(['Hot'][i - i])",
    "SET r.w = @, b = {id: b.id}",
    "SET b += {v: 1 + @}",
    "SET b = {id: b.id, v: 1 + @}",
    "SET r += {v: 1 + @}",
    "SET b[['v'][i - i]] = 1 + @",
    "SET b[['w', 'v'][@ % 2]] = 2",
    "SET (CASE WHEN @ % 2 = 1 THEN b END).v = 2",
    "SET ([b][0]).v = 1 + @",
    "SET b:$(['Hot', 'L' + @])",
    "REMOVE (CASE WHEN @ % 2 = 1 THEN b END).v",
    "REMOVE (CASE WHEN @ % 2 = 1 THEN r END).v, b:N",
    "REMOVE b:N, (CASE WHEN @ % 2 = 1 THEN r END).v",
    "REMOVE a.v, (CASE WHEN @ % 2 = 1 THEN r END).v",
    "REMOVE b:$(['Other', 'N'][@ % 2]), b.v",
    "REMOVE b[['w', 'v'][@ % 2]]",
    "REMOVE b:$(['Other', 'N'][@ % 2])",
    "REMOVE r[['w', 'v'][@ % 2]], b.v",
    "REMOVE a.v, r[['w', 'v'][@ % 2]]",
    "DELETE CASE WHEN @ % 2 = 1 THEN r END",
    "DELETE [null, r][@ % 2]",
    "DETACH DELETE CASE WHEN @ % 2 = 1 THEN a END",
    "DETACH DELETE [null, a][@ % 2]",
    "DETACH DELETE CASE WHEN @ % 2 = 1 THEN b END",
    "DETACH DELETE r, CASE WHEN @ % 2 = 1 THEN a END",
    "DETACH DELETE CASE WHEN @ % 2 = 1 THEN a END, r",
    "FOREACH (j IN [@] | SET b.v = 1 + j)",
    "FOREACH (j IN [@] | CREATE (b)-[:S]->(:N {v: j}))",
    "FOREACH (j IN [@] | MERGE (b)-[:S]->(:N {v: j}))",
    "FOREACH (j IN CASE WHEN @ % 2 = 1 THEN [1] ELSE [] END | SET b.v = 2)",
    "FOREACH (j IN CASE WHEN @ % 2 = 1 THEN [1] ELSE [] END | DELETE r)",
    "FOREACH (j IN [1, 2] | SET b.v = j + @)",
    "FOREACH (j IN [1, 2] | SET b.w = @, b:Hot)",
    "FOREACH (j IN [1, 2] | CREATE (b)-[:S]->(:N {v: @}))",
    "FOREACH (j IN [1] | DELETE CASE WHEN @ % 2 = 1 THEN r END)",
    "FOREACH (j IN [1, 2] | FOREACH (k IN [@] | SET b.v = j + k))",
    "CALL (*) { CREATE (b)-[:S]->(:N {v: @}) }",
    "CALL (*) { UNWIND [1, 2] AS j CREATE (b)-[:S]->(:N {v: @}) }",
    "CALL (*) { UNWIND [a, b] AS n SET n.w = @, n:Hot }",
    "CALL (*) { SET b.w = @, b:Hot }",
    "CALL (*) { DELETE CASE WHEN @ % 2 = 1 THEN r END }",
    "CALL db.create.setNodeVectorProperty(b, 'e', [1.0, @])",
]
# An integer that each write of the node ``m`` changes. At first it is 1.
_STATE = "coalesce(m.v, 0) + size(labels(m)) - 1 + size(coalesce(m.e, []))"
# At first, each is odd for the first row.
READS = [
    "coalesce(a.v, 0)",
    "coalesce(b.v, 0)",
    "size(labels(a)) * (1 + size(coalesce(a.e, [])))",
    "COUNT { (a)--() }",
    "(1 + COUNT { (:N {v: 1}) })",
    "(1 + COUNT { (b)--(:Hot) })",
    "CASE WHEN EXISTS { (a)<-[{v: 1}]-() } OR (a)-[:S]->() THEN 2 ELSE 1 END",
    f"reduce(s = 1, t IN [(b)--(m) | {_STATE}] | s + t)",
    f"COLLECT {{ MATCH (m:N) RETURN 1 + sum({_STATE}) }}[0]",
    "COLLECT { MATCH ()-[e]->() RETURN sum(coalesce(e.v, 3)) }[0]",
]


def statement(position: str, read: str) -> str:
    return f"{_START}{position.replace('@', read)} FINISH"
