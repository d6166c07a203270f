"""Writes the folders beside this file: ``python record.py ladybug`` and ``python record.py kuzu``.

They were written by ladybug 0.22.0, which only exports to Parquet, and by kuzu 0.11.3.
"""

import importlib
import sys

STATEMENTS = r"""
CREATE NODE TABLE Person(id INT64 PRIMARY KEY, name STRING, zip STRING, day STRING, born DATE,
  seen TIMESTAMP, zoned TIMESTAMP_TZ, wait INTERVAL, height DOUBLE, ok BOOLEAN, tags STRING[],
  scores INT32[], uid UUID, picture BLOB, address STRUCT(city STRING, no INT64));
CREATE NODE TABLE Post(id SERIAL PRIMARY KEY, `the text` STRING DEFAULT 'a, b',
  counts MAP(STRING, INT64), grid INT64[][]);
CREATE NODE TABLE `Big City`(name STRING PRIMARY KEY);
CREATE NODE TABLE Nothing(id INT64 PRIMARY KEY);
CREATE REL TABLE KNOWS(FROM Person TO Person, since INT16);
CREATE REL TABLE LIKES(FROM Person TO Post{more}, stars INT8);
CREATE (:Person {id: 1, name: 'Ada, "the" first \\ x', zip: '01234', day: '2024-02-29',
  born: date('1815-12-10'), seen: timestamp('2024-02-29 12:30:00.123456'),
  zoned: cast('2024-02-29 12:30:00+02' AS TIMESTAMP_TZ), height: 1.625, ok: true,
  wait: interval('1 year 2 months 3 days 4 hours 7 milliseconds'), tags: ['a', 'b c'],
  scores: [1, 2], uid: UUID('a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'), picture: BLOB('\\xAA\\x00ab'),
  address: {city: 'London, UK', no: 3}});
CREATE (:Person {id: 2, name: '', zip: 'NULL', tags: []}), (:`Big City` {name: 'Köln'});
CREATE (:Post), (:Post {`the text`: 'two', counts: map(['a', 'b'], [1, 2]), grid: [[1], [2, 3]]});
MATCH (p:Post {id: 0}) DELETE p;
MATCH (a:Person {id: 1}), (b:Person {id: 2}), (p:Post)
CREATE (a)-[:KNOWS {since: 2020}]->(b), (a)-[:KNOWS {since: 2020}]->(b),
  (b)-[:LIKES {stars: 3}]->(p)
"""
WITHIN = """
CREATE NODE TABLE T(id INT64 PRIMARY KEY, uids UUID[], waits INTERVAL[], pair UUID[2],
  grid INTERVAL[][], both STRUCT(uid UUID, wait INTERVAL), named MAP(STRING, INTERVAL),
  owners MAP(STRING, UUID), times MAP(STRING, TIMESTAMP));
UNWIND [UUID('a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11')] AS u
UNWIND [interval('2 months 3 days 4 hours')] AS w
CREATE (:T {id: 1, uids: [u], waits: [w, w], pair: [u, u], grid: [[w]], both: {uid: u, wait: w},
  named: map(['a'], [w]), owners: map(['a'], [u]), times: map(['a'], [timestamp('9999-12-31')])});
CREATE (:T {id: 2, uids: []})
"""

if __name__ == "__main__":
    name = sys.argv[1]
    engine = importlib.import_module(name)
    connection = engine.Connection(engine.Database(":memory:", buffer_pool_size=2**27))
    more = ", FROM Person TO `Big City`" if name == "kuzu" else ""  # which Ladybug cannot export
    for statement in STATEMENTS.replace("{more}", more).split(";"):
        connection.execute(statement)
    connection.execute(f"EXPORT DATABASE '{name}'")
    if name == "kuzu":
        connection.execute("EXPORT DATABASE 'kuzu_csv' (format='csv')")
    else:
        connection = engine.Connection(engine.Database(":memory:", buffer_pool_size=2**27))
        for statement in WITHIN.split(";"):
            connection.execute(statement)
        connection.execute("EXPORT DATABASE 'ladybug_within'")
