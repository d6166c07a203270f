"""Writes a server's data directory and a backup with the version that is installed.

python tests/released/record.py tests/released/COMMIT
"""

from __future__ import annotations

import json
import shutil
import socket
import subprocess
import sys
import tempfile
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


def kind(value):  # type: ignore[no-untyped-def]
    return type(value).__name__, isinstance(value, rayft.Node)


def record(target: Path, scratch: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = min(free.getsockname()[1], 50_000)
    raft = json.loads((Path(__file__).parents[2] / "raft.json").read_text())
    raft["log_size_snapshot_threshold"] = SNAPSHOT_ENTRIES
    (scratch / "raft.json").write_text(json.dumps(raft))
    (scratch / "members.json").write_text(json.dumps([[1, "127.0.0.1", port + 1]]))
    command = [Path(sys.executable).with_name("memgraph_ha"), f"--port={port}"]
    command += ["--coordination_config_file=members.json", "--raft_config_file=raft.json"]
    command += ["--durability_directory=data", "--allow_user_functions", "--server_id=1"]
    with subprocess.Popen(command, cwd=scratch, stdout=subprocess.PIPE, text=True) as server:
        try:
            assert any(line.startswith("ready: ") for line in server.stdout or ())
            with rayft.connect(f"127.0.0.1:{port + 1}") as db:
                db.query("ALTER DATABASE neo4j SET OPTION txLogEnrichment 'FULL'")
                db.register(kind, "released.kind")
                db.query("CREATE USER ada SET PASSWORD 'analytical' CHANGE NOT REQUIRED")
                for number in (1, 2):
                    for statement in STATEMENTS:
                        db.query(statement.format(n=number))
                db.backup(target / "graph.backup")
        finally:
            server.kill()  # a clean stop could put all of the log into a snapshot
    for part in ("raft", "snapshots"):
        shutil.copytree(scratch / "data/server_1" / part, target / "server_1" / part)
    shutil.copy(scratch / "data/server_1/identity.json", target / "server_1")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        record(Path(sys.argv[1]).absolute(), Path(directory))
