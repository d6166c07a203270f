"""Writes a server's data directory and a backup with the version that is installed.

``tenants.tar.xz`` has a second directory, with several databases, branches, a past and roles; a
folder of its backups; and what that version answered in each of these states.
``triggers.tar.xz`` has a directory and a backup with nested values, time to live, and a trigger
whose runs wait for room.
``groups.tar.xz`` has a host of two groups, whose moved database has every kind of search index.
``typed.tar.xz`` has a directory and a backup with a closed graph type, a privilege by a property's
value, packed chunks, and embeddings in the log.

python tests/project/released/record.py tests/project/released/COMMIT
"""

import hashlib
import json
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import rayft

# The log is compacted among the first statements, so the snapshot and the log both have every kind.
SNAPSHOT_ENTRIES = 16
STATEMENTS = [
    "CREATE CONSTRAINT name{n} FOR (p:Person{n}) REQUIRE p.name IS UNIQUE",
    "CREATE INDEX born{n} FOR (p:Person{n}) ON (p.born)",
    "CREATE FULLTEXT INDEX texts{n} FOR (p:Person{n}) ON EACH [p.text]",
    "CREATE VECTOR INDEX near{n} FOR (p:Person{n}) ON p.embedding "
    "OPTIONS {{indexConfig: {{`vector.dimensions`: 2}}}}",
    "UNWIND range(1, 20) AS i CREATE (:Person{n} {{name: 'p' + i, born: date('1815-12-10') + "
    "duration({{days: i}}), text: 'number ' + i, embedding: [1.0, i], at: point({{x: i, y: 0}})}})",
    "MATCH (a:Person{n}), (b:Person{n}) WHERE a.at.x + 1 = b.at.x "
    "CREATE (a)-[:KNOWS {{since: datetime('2020-01-01T00:00[Europe/Berlin]')}}]->(b)",
    "CREATE (:Single {{n: {n}, tags: ['a', 'b']}})",
    "MATCH (p:Person{n} {{name: 'p3'}}) SET p:Marked, p.weight = 1.5 REMOVE p.text",
    "MATCH (p:Person{n} {{name: 'p7'}}) DETACH DELETE p",
]

# Several chunks of nodes, with frequent and rare names, and a hub.
SHOP = [
    "CREATE CONSTRAINT item FOR (i:Item) REQUIRE i.id IS UNIQUE",
    "UNWIND range(0, 8999) AS i CREATE (n:Item {id: i, name: 'item ' + i % 500, price: i % 7 / 2.0,"
    " at: datetime('2020-01-01T00:00+01:00') + duration({hours: i % 90})}) "
    "SET n:$('L' + i % 30), n['k' + i % 40] = [i % 9, 'x', date('2001-02-03'), [1, 2]][i % 4]",
    "MATCH (a:Item), (b:Item {id: a.id * 7 % 9000}) CREATE (a)-[:$('T' + a.id % 50) {w: 1}]->(b)",
    "MATCH (a:Item), (b:Item {id: 0}) WHERE a.id % 3 = 0 CREATE (a)-[:IN]->(b)",
]
SMALL_WRITES = [
    "MATCH (n:Item {id: $n}) DETACH DELETE n",
    "MATCH (n:Item {id: $n + 5000}) SET n.price = 'free', n:Sale REMOVE n.name",
    "MATCH (n:Item {id: $n + 100}) CREATE (n)-[:T1 {took: duration('PT1H')}]->(:Order {n: $n})",
]
RIGHTS = [
    "CREATE ROLE clerk",
    "DENY READ {price} ON GRAPH shop TO clerk",
    "CREATE USER bob SET PASSWORD 'analytical' CHANGE NOT REQUIRED",
    "GRANT ROLE reader, clerk TO bob",
]
QUESTIONS = [
    "MATCH (n) UNWIND labels(n) AS label RETURN id(n), label",
    "MATCH (n) UNWIND keys(n) AS key RETURN id(n), key, n[key]",
    "MATCH (n) WITH n SKIP 0 MATCH (n)-[r]-(m) RETURN id(n), id(r), type(r), id(m), r.w, r.took",
    "MATCH (n:Item) WHERE n.id < 20 RETURN n.id, COUNT { (n)<-[:IN]-() }",
]

# A run takes more than the database's quota, so it stays in the backlog.
TRIGGERS = [
    "CREATE INDEX FOR (o:Order) ON (o.to.city)",
    "ENABLE TTL EVERY '1h'",
    "CREATE TRIGGER stamp ON () CREATE BEFORE COMMIT EXECUTE "
    "UNWIND createdVertices AS n SET n.stamped = true",
    "CREATE TRIGGER audit ON () CREATE AFTER COMMIT EXECUTE UNWIND createdVertices AS n "
    "CREATE (:Audit {order: n.id, text: reduce(s = 'x', i IN range(1, 22) | s + s)})",
]
ORDER = "CREATE (:Order:TTL {id: $n, to: {city: 'Split', lines: ['Riva', $n]}, ttl: 10 ^ 17})"

# There are enough vectors for an approximate index, and all of them lie on one line.
LIBRARY = [
    "CREATE TEXT INDEX FOR (b:Book) ON (b.title)",
    "CREATE POINT INDEX FOR (b:Book) ON (b.shelf)",
    "CREATE FULLTEXT INDEX titles FOR (b:Book) ON EACH [b.title]",
    "CREATE VECTOR INDEX plots FOR (b:Book) ON b.plot"
    " OPTIONS {indexConfig: {`vector.dimensions`: 2, `vector.similarity_function`: 'euclidean'}}",
    "UNWIND range(0, 9999) AS i CREATE (:Book {id: i, title: 'volume ' + i + '.',"
    " shelf: point({x: i, y: 0}), plot: [toFloat(i), 1.0]})",
]
# Each finds the books 70 and 72, since 71 is deleted after the checkpoint.
SEARCHES = [
    "MATCH (b:Book) WHERE b.title CONTAINS 'e 7' AND 69 < b.id < 73",
    "MATCH (b:Book) WHERE point.distance(b.shelf, point({x: 71, y: 0})) < 1.5",
    "MATCH (b:Book) SEARCH b IN (FULLTEXT INDEX titles FOR '70 71 72' LIMIT 5)",
    "MATCH (b:Book) SEARCH b IN (VECTOR INDEX plots FOR [71, 1] LIMIT 2)",
]

# The deletion thins out several chunks, which FREE MEMORY then packs.
TYPED = [
    "ALTER CURRENT GRAPH TYPE SET {(:Doc => {id :: INTEGER IS KEY, team :: STRING NOT NULL,"
    " plot :: LIST<FLOAT NOT NULL>})}",
    "ALTER CURRENT GRAPH TYPE CLOSE",
    "UNWIND range(0, 19999) AS i CREATE (:Doc {id: i, team: ['sales', 'legal'][i / 100 % 2]})",
    "MATCH (d:Doc) WHERE d.id % 100 > 0 DELETE d",
    "CREATE ROLE sales",
    "GRANT ACCESS ON DATABASE neo4j TO sales",
    "GRANT MATCH {*} ON GRAPH neo4j FOR (d:Doc) WHERE d.team IN roles() TO sales",
    "FREE MEMORY",
]
EMBED = "UNWIND $rows AS row MATCH (d:Doc {id: row.id}) SET d.plot = row.plot"


def answers(db: rayft.Database) -> list[str]:
    """For each question, the number of its rows and their hash, in any order."""
    results = (sorted(str(list(map(str, row))) for row in db.query(text)) for text in QUESTIONS)
    return [f"{len(rows)} {hashlib.sha256(str(rows).encode()).hexdigest()}" for rows in results]


def kind(value):  # type: ignore[no-untyped-def]
    return type(value).__name__, isinstance(value, rayft.Node)


@contextmanager
def recording(target: Path, scratch: Path) -> Iterator[str]:
    """Gives the address of a new server, and then copies its directory into ``target``."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = min(free.getsockname()[1], 50_000)
    raft = json.loads((Path(__file__).parents[3] / "raft.json").read_text())
    raft["log_size_snapshot_threshold"] = SNAPSHOT_ENTRIES
    (scratch / "raft.json").write_text(json.dumps(raft))
    (scratch / "members.json").write_text(json.dumps([[1, "127.0.0.1", port + 1]]))
    command = [Path(sys.executable).with_name("memgraph_ha"), f"--port={port}"]
    command += ["--coordination_config_file=members.json", "--raft_config_file=raft.json"]
    command += ["--durability_directory=data", "--allow_user_functions", "--server_id=1"]
    with subprocess.Popen(command, cwd=scratch, stdout=subprocess.PIPE, text=True) as server:
        try:
            assert any(line.startswith("ready: ") for line in server.stdout or ())
            yield f"127.0.0.1:{port + 1}"
        finally:
            server.kill()  # a clean stop could put all of the log into a snapshot
    ignored = shutil.ignore_patterns("lock", "*.lock", "*.log", "*.pid")
    for folder in (scratch / "data/server_1", *scratch.glob("data/group_*")):
        shutil.copytree(folder, target / folder.name, ignore=ignored)


def await_checkpoint(
    db: rayft.Database, scratch: Path, group: str = "", filler: str = "CREATE (:Filler)"
) -> None:
    """Write to the log until there is a new checkpoint."""
    folder = scratch / "data" / group / "server_1/snapshots"
    before = set(folder.glob("*.snapshot"))
    for _ in range(300):
        db.query(filler)
        time.sleep(0.3)
        if set(folder.glob("*.snapshot")) - before:
            return
    raise TimeoutError("the server has made no checkpoint")


def record(target: Path, scratch: Path) -> None:
    with recording(target, scratch) as address, rayft.connect(address) as db:
        db.query("ALTER DATABASE neo4j SET OPTION txLogEnrichment 'FULL'")
        db.register(kind, "released.kind")
        db.query("CREATE USER ada SET PASSWORD 'analytical' CHANGE NOT REQUIRED")
        for number in (1, 2):
            for statement in STATEMENTS:
                db.query(statement.format(n=number))
            if number == 1:
                await_checkpoint(db, scratch)
        db.backup(target / "graph.backup")


def record_tenants(target: Path, scratch: Path) -> None:
    folder = scratch / "tenants"
    with recording(folder, scratch) as address, rayft.connect(address) as db:
        db.query("CREATE DATABASE shop OPTIONS {pastRetention: '5000 weeks'}")
        shop, states = db.use("shop"), ["shop"]
        for statement in RIGHTS + SHOP:
            shop.query(statement)
        backup = [Path(sys.executable).with_name("memgraph_ha"), "backup", f"{folder}/backups/"]
        bolt_port = int(address.partition(":")[2]) - 1
        subprocess.run([*backup, f"--address=127.0.0.1:{bolt_port}"], check=True)
        said = {"backup": answers(shop)}
        for number in range(1, 7):
            db.query(f"CREATE BRANCH trial{number} FROM shop")
            for statement in SMALL_WRITES:
                db.use(f"shop@trial{number}").query(statement, n=number + 10)
                shop.query(statement, n=number)
            if number in (1, 4):
                await_checkpoint(db, scratch)
            if number in (1, 4, 6):
                states += [f"shop@trial{number}", f"shop@rayft:v1:{shop.bookmark}"]
        said |= {state: answers(db.use(state)) for state in states}
        (folder / "answers.json").write_text(json.dumps(said, indent=1))
    shutil.make_archive(str(target / "tenants"), "xztar", folder)


def record_triggers(target: Path, scratch: Path) -> None:
    folder = scratch / "triggers"
    folder.mkdir()
    with recording(folder, scratch) as address, rayft.connect(address) as db:
        db.query("CREATE DATABASE shop OPTIONS {nestedProperties: true, memoryLimit: '2MB'}")
        shop = db.use("shop")
        for statement in TRIGGERS:
            shop.query(statement)
        for number in range(4):
            shop.query(ORDER, n=number)
            if number == 1:
                await_checkpoint(db, scratch)
        shop.backup(folder / "shop.backup")
    shutil.make_archive(str(target / "triggers"), "xztar", folder)


def record_groups(target: Path, scratch: Path) -> None:
    folder = scratch / "groups"
    with recording(folder, scratch) as address, rayft.connect(address) as db:
        db.query("CREATE DATABASE library")
        library = db.use("library")
        for statement in LIBRARY:
            library.query(statement)
        db.query("CREATE GROUP ON SERVERS 1")
        db.query("ALTER DATABASE library SET GROUP 1")
        for search in SEARCHES:
            library.query(f"{search} RETURN b.id").all()
        for _ in range(2):
            await_checkpoint(library, scratch, "group_1")
        library.query("MATCH (b:Book {id: 71}) DELETE b")
    shutil.make_archive(str(target / "groups"), "xztar", folder)


def record_typed(target: Path, scratch: Path) -> None:
    folder = scratch / "typed"
    folder.mkdir()
    with recording(folder, scratch) as address, rayft.connect(address) as db:
        for statement in TYPED:
            db.query(statement)
        await_checkpoint(
            db, scratch, filler="MERGE (d:Doc {id: 0, team: 'sales'}) SET d.plot = [rand()]"
        )
        rows = [{"id": i, "plot": [i / 4 + k for k in range(64)]} for i in range(0, 20000, 100)]
        db.query(EMBED, rows=rows)
        db.backup(folder / "typed.backup")
    shutil.make_archive(str(target / "typed"), "xztar", folder)


if __name__ == "__main__":
    for part in (record, record_tenants, record_triggers, record_groups, record_typed):
        with tempfile.TemporaryDirectory() as directory:
            part(Path(sys.argv[1]).absolute(), Path(directory))
