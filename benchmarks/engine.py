"""The engine beside embedded peers: one graph, one list of queries, medians and ratios.

    python benchmarks/engine.py --peer falkordb=PYTHON --peer ladybug=PYTHON

PYTHON is an interpreter that has the peer's package (``README.md`` says how to make one). Each
engine runs alone, one after another, with the same parameters in the same order. Results of the
first runs are compared; a peer that gives others is marked. ``--size medium`` takes ten times the
graph.

What is timed is one call from Python to Python rows, of the engine alone: no network, no
replication, no log. So it is for the peers, with what their packages need (``engine_peers.py``).
"""

import argparse
import json
import subprocess
import sys
import threading
from pathlib import Path
from random import Random
from typing import Any

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent), str(HERE)]

from engine_workload import QUERIES, SIZES, WRITES, graph, measure  # noqa: E402
from neo4j.time import DateTime  # noqa: E402

from rayft.graph.engine import Engine, Transaction  # noqa: E402
from rayft.graph.storage.store import IdAllocator, Root  # noqa: E402
from rayft.graph.values import Node, Relationship  # noqa: E402

OURS = "rayft"
_NOW = DateTime(2024, 1, 1)
_BATCH = 10_000


class Database:
    """The engine with one root that every statement reads and changes."""

    def __init__(self) -> None:
        self.engine = Engine()
        self.root = Root.empty()
        self.allocator = IdAllocator(0, 0)
        self.random = Random(1)

    def run(self, text: str, values: dict[str, Any]) -> list[tuple[Any, ...]]:
        prepared = self.engine.prepare(text)
        transaction = Transaction(
            self.engine,
            self.root,
            self.allocator,
            now=_NOW,
            random=self.random,
            read_only=prepared.kind == "read",
        )
        rows = transaction.run(prepared, values).rows()
        self.root = transaction.root
        return rows

    def load(self, nodes: int, relationships: int) -> None:
        """The graph of the workload, in batches."""
        data = graph(nodes, relationships)
        self.run("CREATE CONSTRAINT FOR (n:User) REQUIRE n.id IS UNIQUE", {})
        for start in range(0, nodes, _BATCH):
            rows = [
                {"id": i, "age": age, "gender": gender}
                for i, age, gender in data.users[start : start + _BATCH]
            ]
            self.run("UNWIND $rows AS r CREATE (n:User) SET n = r", {"rows": rows})
        for start in range(0, relationships, _BATCH):
            pairs = [{"a": a, "b": b} for a, b in data.friends[start : start + _BATCH]]
            self.run(
                "UNWIND $rows AS r MATCH (a:User {id: r.a}), (b:User {id: r.b}) "
                "CREATE (a)-[:Friend]->(b)",
                {"rows": pairs},
            )


def plain(value: Any) -> Any:
    """A value in the form in which engines are compared."""
    if isinstance(value, Node):
        return ("node", value.properties.get("id"))
    return "relationship" if isinstance(value, Relationship) else value


def ours(size: str, names: set[str]) -> dict[str, Any]:
    database = Database()
    nodes, relationships = SIZES[size]
    database.load(nodes, relationships)
    return {"version": "", "queries": dict(measure(OURS, database.run, plain, nodes, names))}


def peer(name: str, python: str, size: str, names: set[str], seconds: float) -> dict[str, Any]:
    """What a peer measures in this time; queries that it does not come to are left out."""
    command = [python, str(HERE / "engine_peers.py"), name, size, *sorted(names)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        timer = threading.Timer(seconds, process.kill)
        timer.start()
        lines = process.stdout.read().splitlines()
        timer.cancel()
    return {"version": lines[0], "queries": dict(json.loads(line) for line in lines[1:])}


def table(found: dict[str, dict[str, Any]]) -> str:
    """A Markdown table: our median, each peer's with its ratio to ours (above 1: we are faster)."""
    peers = [name for name in found if name != OURS]
    heads = [f"{name} {found[name]['version']}" for name in peers]
    lines = [
        "| " + " | ".join(["query", "Rayft", *heads]) + " |",
        "|---|" + "---:|" * (len(peers) + 1),
    ]
    for query in QUERIES:
        mine = found[OURS]["queries"].get(query.name)
        if mine is None:
            continue
        cells = [_time(mine)]
        for name in peers:
            theirs = found[name]["queries"].get(query.name)
            cells.append(_cell(mine, theirs, compare=query not in WRITES))
        lines.append(f"| `{query.name}` | " + " | ".join(cells) + " |")
    return "\n".join(lines)


def _time(result: dict[str, Any]) -> str:
    if "error" in result:
        return "error"
    value = result["median_us"]
    return f"{value:,.0f} µs" if value < 10_000 else f"{value / 1000:,.0f} ms"


def _cell(mine: dict[str, Any], theirs: dict[str, Any] | None, *, compare: bool) -> str:
    if theirs is None or "error" in theirs:
        return "-"
    if "error" in mine:
        return _time(theirs)
    mark = " ≠" if compare and not _agree(mine["results"], theirs["results"]) else ""
    return f"{_time(theirs)} ({theirs['median_us'] / mine['median_us']:.1f}x){mark}"


def _agree(mine: list[str], theirs: list[str]) -> bool:
    return all(a == b for a, b in zip(mine, theirs, strict=False))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--peer", action="append", default=[], metavar="NAME=PYTHON")
    parser.add_argument("--peer-seconds", type=float, default=1200, help="for each peer")
    parser.add_argument("--size", choices=SIZES, default="small")
    parser.add_argument("--json", type=Path, help="write all figures to this file")
    parser.add_argument("queries", nargs="*", help="names of queries; all, if none is given")
    options = parser.parse_args()
    names = set(options.queries)
    found = {OURS: ours(options.size, names)}
    for given in options.peer:
        name, _, python = given.partition("=")
        found[name] = peer(name, python, options.size, names, options.peer_seconds)
    nodes, relationships = SIZES[options.size]
    print(f"{nodes:,} nodes, {relationships:,} relationships; medians\n")
    print(table(found))
    for name, result in found.items():
        for query, values in result["queries"].items():
            if "error" in values:
                print(f"\n{name}, {query}: {values['error']}", file=sys.stderr)
    if options.json:
        options.json.write_text(json.dumps(found, indent=1))


if __name__ == "__main__":
    main()
