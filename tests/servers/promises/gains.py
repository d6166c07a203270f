"""Measures what each way gains, for the table in ``actors/DESIGN.md``.

``python -m tests.servers.promises.gains``. Each figure is a median of the processor time of this
process, in µs for a statement. Client, gateway, server and reader are all in it.
"""

import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

import pytest

from rayft.actors.database.gateway.cluster.readers import Readers
from rayft.actors.database.morsels.exchange import Exchange
from rayft.actors.database.state_machine.commit import intake
from rayft.actors.launch.in_process.direct_reads import DirectReads
from rayft.graph.cypher.codegen import NEVER
from rayft.graph.cypher.operators.counting.operator import CountMatchesOperator
from rayft.graph.engine import Engine
from rayft.graph.traversal.stored import StoredNetwork
from tests.servers.promises import server

GRAPH = (
    "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE",
    "UNWIND range(0, 19999) AS i CREATE (:N {id: i})",
    "MATCH (a:N) UNWIND range(1, 10) AS k MATCH (b:N {id: (a.id * 31 + k * 977) % 20000}) "
    "CREATE (a)-[:R]->(b)",
)
ROUTE = "MATCH (:N {id: 7})-[*WSHORTEST (r, n | n.id % 9) w]->(:N {id: 8}) RETURN w"
LOOKUP = "MATCH (n:N {id: 7})-->(m) RETURN sum(m.id)"
UPDATE = "MATCH (n:N {id: 7}) SET n.v = 1"
COUNT = "MATCH (:N)-->()-->()-->() RETURN count(*)"
SCAN = "MATCH (a:N)-->(b)-->(c) WHERE (a.id + b.id + c.id) % 7 = 0 RETURN count(*)"
PARALLEL = f"CYPHER runtime=parallel {SCAN}"
NO_READER = Readers, "may_take", lambda *_: False
NOT_DIRECT = DirectReads, "run", lambda *_: None
SERVER = NO_READER, NOT_DIRECT
# Each with its text, how many are sent at once, the rounds, and what is switched off.
CASES = {
    "lookup, operators": (LOOKUP, 1, 60, *SERVER, (Engine, "code_generation", NEVER)),
    "lookup, generated code": (LOOKUP, 1, 60, *SERVER),
    "lookup, in a reader": (LOOKUP, 1, 60, NOT_DIRECT),
    "lookup, in the caller's thread": (LOOKUP, 1, 60),
    "lookup, in the thread for short reads": (LOOKUP, 1, 60, (Engine, "code_generation", NEVER)),
    "updates, alone": (UPDATE, 16, 15, (intake, "CHAINED_MAX", 1)),
    "updates, chained": (UPDATE, 16, 15),
    "count, matrices": (COUNT, 1, 2, *SERVER),
    "count, operators": (
        COUNT,
        1,
        1,
        *SERVER,
        (CountMatchesOperator, "_batch", CountMatchesOperator._listed),
    ),
    "route, large search": (ROUTE, 1, 3, *SERVER),
    "route, operators": (ROUTE, 1, 3, *SERVER, (StoredNetwork, "compact", lambda *_: None)),
    "scan, operators": (SCAN, 1, 1, *SERVER),
    "scan, parts in threads": (
        PARALLEL,
        1,
        1,
        *SERVER,
        (Exchange, "_shared_view", lambda *_: None),
    ),
    "scan, parts in other processes": (PARALLEL, 1, 1, *SERVER),
}


def main() -> None:
    server.QUERY_MIB = 1024
    with (
        tempfile.TemporaryDirectory() as folder,
        server.running(Path(folder), {}) as running,
        ThreadPoolExecutor(16) as threads,
    ):
        for text in GRAPH:
            running.handle.query(text)
        seconds: dict[str, list[float]] = {name: [] for name in CASES}
        for name, (text, count, rounds, *switches) in [*CASES.items()] * 9:  # in turns
            each = map if count == 1 else threads.map
            with pytest.MonkeyPatch.context() as patch:
                for switch in switches:
                    patch.setattr(*switch)
                for _ in range(rounds):
                    began = time.process_time()
                    list(each(lambda one: running.handle.query(one).all(), [text] * count))
                    seconds[name].append((time.process_time() - began) / count)
    for name, found in seconds.items():
        print(f"{name:32} {median(found) * 1e6:9.0f}")


if __name__ == "__main__":
    main()
