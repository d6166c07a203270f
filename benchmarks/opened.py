"""``rayft.open`` beside Ladybug or Kuzu: the first answer, memory, idling, and lookups by key.

    pip install ladybug     # or kuzu, with --peer kuzu
    python benchmarks/opened.py [--nodes 1000000] [--peer ladybug]

Each figure is the median of several new processes, in which the two databases take turns. Times
are given as processor time of all threads, and as elapsed time. Use a plain installation: Neo4j's
package loads pandas and pyarrow wherever they are installed. This needs Linux.
"""

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
import time
from importlib.metadata import version
from pathlib import Path

# Each of these programs defines how to open a directory or a temporary database, and how to ask.
RAYFT = """
import rayft
def opened(path=None): return rayft.open(path)
def ask(db, text, values=None): return [list(row) for row in db.query(text, values)]
def load(db, file):
    ask(db, "CREATE CONSTRAINT FOR (p:Person) REQUIRE p.id IS UNIQUE")
    rows = (line.rstrip().split(",") for line in open(file))
    db.import_nodes([{"id": int(key), "name": name} for key, name in rows], "Person", key="id")
"""
PEER = """
import PACKAGE as peer
def opened(path=":memory:"): return peer.Connection(peer.Database(path))
def ask(db, text, values=None): return db.execute(text, values).get_all()
def load(db, file):
    ask(db, "CREATE NODE TABLE Person(id INT64 PRIMARY KEY, name STRING)")
    ask(db, f"COPY Person FROM '{file}'")
    ask(db, "CHECKPOINT")
"""
COMMON = """
import sys, time
path, file, nodes = sys.argv[1], sys.argv[2], int(sys.argv[3])
idle_seconds, started = map(float, sys.argv[4:])
figures = {}
def look_up(db, key):
    found = ask(db, "MATCH (p:Person {id: $id}) RETURN p.name", {"id": key})
    assert found == [[f"Person {key}"]], found
def first_answer(name):
    figures[f"{name}, processor (s)"] = time.process_time()
    figures[f"{name}, elapsed (s)"] = time.monotonic() - started
    peak = next(line for line in open("/proc/self/status") if line.startswith("VmHWM"))
    figures[f"{name}, memory (MiB)"] = int(peak.split()[1]) / 1024
def timed(name, count, step):
    used, began = time.process_time(), time.monotonic()
    for number in range(count):
        step(number)
    figures[f"{name}, processor (ms)"] = 1000 * (time.process_time() - used) / count
    figures[f"{name}, elapsed (ms)"] = 1000 * (time.monotonic() - began) / count
"""
LOAD = "db = opened(path); load(db, file); db.close()"
EMPTY = """
db = opened(f"{path}-{started}")
assert ask(db, "RETURN 1") == [[1]]
first_answer("first answer, new directory")
kept = []
def another(number):
    kept.append(opened())
    ask(kept[-1], "RETURN 1")
timed("a further temporary database", 5, another)
"""
FILLED = """
db = opened(path)
look_up(db, nodes // 2)
first_answer(f"first answer, {nodes:,} nodes")
for number in range(500):
    look_up(db, number * 104729 % nodes)
timed("lookup by key", 2000, lambda number: look_up(db, number * 7919 % nodes))
if idle_seconds:
    time.sleep(idle_seconds / 2)
    used = time.process_time()
    time.sleep(idle_seconds)
    figures["idle (% of a core)"] = 100 * (time.process_time() - used) / idle_seconds
"""
REPORT = "\nimport json; print(json.dumps(figures))"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--peer", default="ladybug", choices=["ladybug", "kuzu"])
    parser.add_argument("--nodes", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--idle-seconds", type=float, default=20)
    options = parser.parse_args()
    programs = {"rayft": RAYFT, options.peer: PEER.replace("PACKAGE", options.peer)}
    titles = [f"{name} {version(name)}" for name in programs]
    figures: dict[str, dict[str, list[float]]] = {}
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "people.csv")
        file.write_text("".join(f"{key},Person {key}\n" for key in range(options.nodes)))
        steps = [LOAD, *[EMPTY, FILLED] * options.rounds]
        for number, step in enumerate(steps, 1):
            idle_seconds = options.idle_seconds if number == len(steps) else 0
            for name, program in programs.items():
                values = Path(folder, name), file, options.nodes, idle_seconds, time.monotonic()
                command = [sys.executable, "-Pc", program + COMMON + step + REPORT]
                output = subprocess.check_output([*command, *map(str, values)])
                for figure, value in json.loads(output).items():
                    figures.setdefault(figure, {}).setdefault(name, []).append(value)
    print(f"| | {' | '.join(titles)} | ratio |\n|---|---:|---:|---:|")
    for figure, measured in figures.items():
        ours, theirs = (statistics.median(measured[name]) for name in programs)
        ratio = "" if figure.startswith("idle") else f"{ours / theirs:.2f}"
        print(f"| {figure} | {ours:.2f} | {theirs:.2f} | {ratio} |")


if __name__ == "__main__":
    main()
