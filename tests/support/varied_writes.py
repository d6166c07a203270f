"""Transactions that change a graph in every way that triggers and change capture tell apart."""

__all__ = ["VARIED_WRITES"]

# Pairs of values of which some are stored alike, and some only look alike.
_VALUES = (
    "[1, 1.0, 0.0, -0.0, 0.0 / 0.0, 'a', '', true, [1], [1.0], [0.5, 1.5], ['a'], [], null, "
    "date('2020-01-02'), localtime('12:00'), time('12:00+01:00'), time('11:00Z'), duration('P1D'), "
    "duration('PT24H'), datetime('2020-01-02T12:00Z'), datetime('2020-01-02T12:00[Europe/London]'),"
    " point({x: 1, y: 2})]"
)
_NOTE = "RayftWrite {write: 'w', task: i}"

# Each transaction is a tuple of statements.
VARIED_WRITES: tuple[tuple[str, ...], ...] = (
    (
        "UNWIND range(0, 39) AS i CREATE (:P {id: i, n: i, f: i / 2.0, s: 's' + i % 3, b: i < 9, "
        "v: [0.5 * i, 1.0], at: datetime('2020-01-01') + duration({hours: i})})",
    ),
    ("UNWIND range(0, 5) AS i CREATE (:Q:B {s: 'q', id: 100 + i}), (:B {z: i}), ()",),
    (
        "MATCH (p:P), (q:Q {id: 100 + p.id % 6}) CREATE (p)-[:R {w: p.id, u: 'u'}]->(q)",
        "MATCH (p:P) WHERE p.id < 7 CREATE (p)-[:S]->(p)",
    ),
    ("MATCH (p:P) SET p.n = p.n / 2 * 2, p.s = 's1', p.f = toInteger(p.f), p.b = p.id < 20",),
    ("MATCH (p:P) SET p.n = p.n, p.s = p.s, p.at = p.at, p.v = p.v, p:P",),
    ("MATCH (p:P) SET p.at = p.at + duration({days: p.id % 2}), p.v = [1.0 * p.id, 1.0]",),
    ("MATCH (p:P) SET p.at = datetime({datetime: p.at, timezone: 'Europe/London'})",),
    ("MATCH (p:P) SET p.day = date(p.at), p.f = CASE p.id % 3 WHEN 0 THEN 0.0 ELSE 0.0 / 0.0 END",),
    ("MATCH (p:P) SET p.day = date('2020-01-02'), p.f = CASE WHEN p.id < 9 THEN -p.f END",),
    (f"MATCH (p:P) SET p.any = {_VALUES}[p.id % 23]",),
    (f"MATCH (p:P) SET p.any = {_VALUES}[(p.id + p.id / 23) % 23]",),
    (f"MATCH (p:P) WITH p ORDER BY p.id DESC SET p.any = {_VALUES}[(p.id + 1) % 23], p.n = -1",),
    ("MATCH (p:P)-[:R]->(q) WITH p, q ORDER BY p.id DESC SET q.last = p.id, q:Seen",),
    (
        "MATCH (p:P {id: 30}) SET p.n = 5, p:Odd",
        "MATCH (p:P) WHERE p.id % 2 = 1 SET p:Odd, p.n = p.id REMOVE p.s",
        "MATCH (p:P {id: 3}) SET p.n = -1, p.s = 'back' REMOVE p:Odd",
        "MATCH (p:P) WHERE p.id > 35 REMOVE p:Odd SET p:B, p.s = 't'",
    ),
    ("MATCH (n:Odd|Seen) REMOVE n:Seen, n:Odd SET n:Even",),
    ("MATCH ()-[r:R]->() SET r.w = r.w % 20, r.k = [r.w] REMOVE r.u",),
    ("MATCH (p:P {id: 1})-[r:R]->(q), (p)-[s:S]->() SET s.k = 1, r.w = 'w', q.z = 1, p.y = true",),
    ("MATCH (p:P {id: 2}), (b:B {z: 2}) CREATE (b)-[:T]->(p)",),
    ("MATCH (p:P {id: 2}), (b:B {z: 2}) CREATE (b)-[:T]->(p), (:B:P {id: 77})",),
    ("MATCH (p:P {id: 2}), (b:B {z: 2}) CREATE (b)-[:T]->(p), (n) SET n:P:B, n.id = 78",),
    ("MATCH (b:B) WHERE b.z < 3 SET b += {a: b.z, s: 'b'}",),
    (
        "UNWIND range(0, 9) AS i CREATE (n:New:B {z: i, id: 200 + i})-[:T {w: i}]->(:Passing)",
        "MATCH (n:New) SET n.s = 'later', n:Q REMOVE n.z",
        "MATCH (n:Passing) WITH n LIMIT 6 DETACH DELETE n",
    ),
    (f"UNWIND range(0, 5) AS i CREATE (:{_NOTE}), (:RayftWrite {{task: i, s: 'data'}})",),
    (
        "MATCH (n:RayftWrite) SET n.batches = 1",
        "MATCH (n:RayftWrite) WHERE n.task < 2 AND n.s IS NULL SET n.other = 1",
        "MATCH (n:RayftWrite {s: 'data'}) WHERE n.task > 3 SET n.write = 'w' REMOVE n.s",
    ),
    ("MATCH (p:P) SET p.n = 0", "MATCH (p:P) WHERE p.id % 5 = 0 DETACH DELETE p"),
    ("MATCH (p:P {id: 4}) SET p.n = 4 DETACH DELETE p",),
    ("MATCH ()-[r:R]->() WHERE r.w < 10 DELETE r", "MATCH (n:RayftWrite) DELETE n"),
    ("MATCH (n) DETACH DELETE n",),
)
