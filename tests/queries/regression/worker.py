"""Runs statements on the engine of one source tree: ``python -P worker.py SOURCE``.

Each pickled request on the input gets one line with its outcome in JSON. This file uses only those
names of the engine that all compared versions have.
"""

import hashlib
import json
import pickle
import re
import sys
import time
from pathlib import Path
from random import Random

SOURCE = Path(sys.argv[1])
sys.path.insert(0, str(SOURCE))

from neo4j.time import DateTime  # noqa: E402

from rayft.actors.database.execution.engine_factory import library_engine  # noqa: E402
from rayft.actors.database.execution.query_settings import QuerySettings  # noqa: E402
from rayft.actors.database.execution.user_code import make_registration  # noqa: E402
from rayft.graph import engine  # noqa: E402
from rayft.graph.cypher import codegen  # noqa: E402
from rayft.graph.cypher.runtime.budget import TIMED_OUT  # noqa: E402
from rayft.graph.errors import GraphError  # noqa: E402
from rayft.graph.storage.store import IdAllocator, Root  # noqa: E402
from rayft.graph.values.temporal.values import zone_name  # noqa: E402

NOW = DateTime(2024, 5, 17, 12, 30, 0, 0)
# Of a larger graph, only the counters and the statement's own check are compared.
LISTED_ENTITIES_MAX = 3_000
# Columns and keys that hold a measured duration.
DURATION = re.compile(r"Millis$|^(time|timeTaken|runtime)$")


def new_engine():
    name, registration = make_registration(lambda value: value, "my.same", None)
    return library_engine({name: registration}, QuerySettings(user_functions=True), None)


def is_timing(key, value):
    return isinstance(value, int | float) and DURATION.search(key)


def plain(value):
    """A value without ids, durations and the order of keys, all of which may differ."""
    if isinstance(value, list | tuple):
        return [plain(item) for item in value]
    if isinstance(value, dict):
        return {key: plain(value[key]) for key in sorted(value) if not is_timing(key, value[key])}
    if isinstance(value, DateTime):  # the class of its zone is no part of the answer
        return value.iso_format(), zone_name(value.tzinfo)
    if isinstance(value, float):
        return float(f"{value:.9g}")  # a sum depends on the order of its terms
    match type(value).__name__:
        case "Node":
            return sorted(value.labels), plain(dict(value.properties))
        case "Relationship":
            return value.type, plain(dict(value.properties))
        case "Path":
            return plain(value.nodes), plain(value.relationships)
    return value


def scanned(scan, read):
    start = 0
    while start is not None:
        ids, start = scan(None, start, LISTED_ENTITIES_MAX)
        yield from read(ids)


def contents(root):
    if root.node_count + root.relationship_count > LISTED_ENTITIES_MAX:
        return [root.node_count, root.relationship_count]
    nodes = {node.id: repr(plain(node)) for node in scanned(root.scan_nodes, root.nodes)}
    relationships = [
        f"{nodes[each.start]}-{plain(each)}->{nodes[each.end]}"
        for each in scanned(root.scan_relationships, root.relationships)
    ]
    return sorted([*nodes.values(), *relationships])


def digest(value):
    return hashlib.sha256(ascii(value).encode()).hexdigest()[:8]


class Database:
    """Numbered states of a graph. Number 0 is empty, and no statement changes a state."""

    def __init__(self):
        self.states = {0: Root.empty()}
        self.engines = {False: new_engine(), True: new_engine()}
        self.engines[True].code_generation = codegen.ALWAYS

    def outcome(self, state, keep_as=None, **statement):
        """Run a statement on a state, and keep the resulting state under the number ``keep_as``."""
        root = self.states[state]
        began = time.thread_time()
        try:
            root, detail, seconds = self._run(root, **statement)
            return "answered", detail, seconds
        except GraphError as error:
            status = "stopped" if error.code == TIMED_OUT else "failed"
            return status, error.code, time.thread_time() - began
        except Exception as error:
            return "crashed", repr(error), 0
        finally:
            self.states[keep_as] = root

    def _run(self, root, text, parameters, check, seconds_max, generated=False):
        chosen = self.engines[generated]
        began = time.thread_time()
        prepared = chosen.prepare(text)
        only_reads = prepared.kind in ("read", "show")
        transaction = self._begin(chosen, root if only_reads else root.fork(), seconds_max)
        result = transaction.run(prepared, parameters)
        rows = result.rows()
        root = transaction.root
        seconds = time.thread_time() - began
        rows = [repr(plain(dict(zip(result.fields, row, strict=True)))) for row in rows]
        if "ORDER BY" not in text:
            rows.sort()
        detail = f"{len(rows)} rows ({digest(rows)}): {', '.join(rows[:9])[:80]}"
        if not only_reads:
            checked = check and self._begin(chosen, root, 600).run(chosen.prepare(check), {}).rows()
            detail += f"; graph {digest([contents(root), checked])}"
            detail += f"; counters {digest(result.counters)}"
        return root, detail, seconds

    def _begin(self, chosen, root, seconds_max):
        deadline = time.thread_time() + seconds_max
        limits = engine.QueryLimits(clock=time.thread_time, deadline_s=deadline)
        ids = IdAllocator(root.next_node_id, root.next_relationship_id)
        return engine.Transaction(chosen, root, ids, now=NOW, limits=limits, random=Random(0))


if __name__ == "__main__":
    assert Path(engine.__file__).resolve() == SOURCE.resolve() / "graph" / "engine.py"
    database = Database()
    while sys.stdin.buffer.peek(1):
        print(json.dumps(database.outcome(**pickle.load(sys.stdin.buffer))), flush=True)
