"""The statements that are compared with a release. Most of them come from other tests."""

import json
import pickle
import subprocess
import sys
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from itertools import product
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import NamedTuple

from tests.queries.differential import writes
from tests.queries.growth import application
from tests.queries.regression.statements import graph_script, statement_of
from tests.queries.regression.versions import ROOT, Statement, script

ROWS = 20_000

# A bulk write reads a user's function, a neighbour, or an independent subquery.
_BULK_READS = ("my.same(x.i)", "coalesce(a.v, 0)", "COUNT { (c:Fixed) WHERE c.f % 7 = 0 }")
_BULK_CHECK = (
    "MATCH (n) RETURN sum(n.id), sum(n.v * n.id % 101), sum(n.w * n.id % 101), COUNT { (:Hot) },"
    " COLLECT { MATCH ()-[r]->() RETURN sum(r.v) }"
)


class Suite(NamedTuple):
    statements: Callable[[], Iterable[Statement]]
    seconds_max: float = 5  # of CPU time for one statement of the release
    timed: bool = False


def engine_tests():
    """What the engine's unit tests run, in the files that check only answers."""
    files = sorted((ROOT / "tests/unit/graph").rglob("test_*.py"))
    files = [path for path in files if "mark.randomized" in path.read_text("utf-8")]
    with ThreadPoolExecutor() as pool:
        halves = list(pool.map(_recorded_by, [files[::2], files[1::2]]))
    for half in halves:
        statements = {None: None}
        for position, (text, parameters, after) in enumerate(half):
            statement = Statement(text, pickle.loads(parameters), after=statements[after])
            statements[position] = statement
            yield statement


def _recorded_by(files):
    with TemporaryDirectory() as directory:
        path = Path(directory, "statements")
        command = [sys.executable, "-m", "pytest", "-q", "-p", "tests.queries.regression.recorder"]
        command += ["-m", "not slow and not not_randomized and not hypothesis"]
        command += ["-p", "no:tests.support.sampling"]
        command += [f"--record_statements={path}", *files]
        tests = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
        assert tests.returncode == 0, tests.stdout + tests.stderr
        return pickle.loads(path.read_bytes())


def referee():
    graph = None
    for line in (ROOT / "tests/queries/referee/recorded.jsonl").read_text("utf-8").splitlines():
        recorded = json.loads(line)
        if "graph" in recorded:
            graph = script(map(Statement, recorded["graph"]))
        else:
            yield Statement(recorded["query"], after=graph)


def enumerated_writes():
    """Each write with each read, in a form and on rows and a schema that are drawn for the pair."""
    graphs = [script(map(Statement, writes.graph_script(schema))) for schema in writes.SCHEMAS]
    for write, read in product(writes.WRITES, writes.READS):
        draw = Random(write + read).choice
        parameters = {"rows": draw([*writes.ROWS.values()]), "one": 1}
        text = writes.statement(write, read, draw(writes.FORMS))
        yield Statement(text, parameters, after=draw(graphs))


def bulk_writes():
    """Each write for many rows that share nothing, and each MERGE for rows that share a hub."""
    texts = [
        *writes.graph_script("unique", 2 * ROWS),
        "UNWIND range(1, 2000) AS i CREATE (:Fixed {f: i})",
    ]
    graph = script(map(Statement, texts))
    rows = "MATCH (a)-[r:R]->(b) WHERE r.i % 2 = 0 WITH a, r, b, {i: r.i, key: 3 * r.i} AS x"
    for write, read in product(writes.WRITES, _BULK_READS):
        # The enumerated writes give new nodes ids that only a small graph lacks.
        write = write.replace("00 + x.i", "000000 + x.i").replace("@", read)
        yield Statement(f"{rows} {write} WITH * FINISH", check=_BULK_CHECK, after=graph)
    hub = f"MATCH (a:N {{id: 1}}) UNWIND range(1, {ROWS // 5}) AS i WITH a, {{i: i}} AS x"
    for action, read in product(["ON CREATE SET", "SET"], _BULK_READS):
        text = f"{hub} MERGE (a)-[:S]->(c:Item {{id: x.i}}) {action} c.v = {read}"
        yield Statement(text, check=_BULK_CHECK, after=graph)


def everyday(users):
    loads = application.data_script(users)
    graph = script([*(Statement(*load) for load in loads), *map(Statement, application.INDEXES)])
    for path in sorted((ROOT / "tests/queries/growth/statements").glob("*.cypher")):
        for line in path.read_text("utf-8").splitlines():
            if line and not line.startswith("//"):
                yield Statement(line, application.PARAMETERS, after=graph)


def generated(seeds, people=ROWS):
    graph = script(graph_script(people))
    return [replace(statement_of(seed, people), after=graph) for seed in range(seeds)]


SUITES = {
    "engine-tests": Suite(engine_tests),
    "referee": Suite(referee),
    "writes": Suite(enumerated_writes),
    "everyday": Suite(partial(everyday, 50)),
    "everyday-large": Suite(partial(everyday, ROWS), seconds_max=1, timed=True),
    "bulk-writes": Suite(bulk_writes, seconds_max=0.8, timed=True),
    "generated": Suite(partial(generated, 600), seconds_max=0.4, timed=True),
}
