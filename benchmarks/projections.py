"""What projections cost, and how long a small writer waits beside the procedures of ``gds``.

    python benchmarks/projections.py --relationships 10000000
    python benchmarks/projections.py --relationships 1000000 --url neo4j://127.0.0.1:7687

Without a URL, the engine runs in this process: the table has the processor time of the leader and
of a follower, and the bytes in the log. With the URL of an empty database, it has the time of each
statement, and the latencies of a client that changes projected nodes meanwhile. The graph is
random, and has ten relationships for each node.
"""

import argparse
import time
from concurrent.futures import ThreadPoolExecutor
from random import Random

import neo4j
import numpy as np

from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import decode, encode

STATEMENTS = {
    "project": "CALL gds.graph.project('g', 'N', {R: {orientation: 'UNDIRECTED'}})",
    "project by Cypher": "MATCH (a:N)-[:R]->(b) RETURN gds.graph.project('h', a, b)",
    "degree.stats": "CALL gds.degree.stats('g')",
    "pageRank.mutate": "CALL gds.pageRank.mutate('g', {mutateProperty: 'rank'})",
    "pageRank.write": "CALL gds.pageRank.write('g', {writeProperty: 'rank'})",
    "louvain.write": "CALL gds.louvain.write('g', {writeProperty: 'community'})",
    "fastRP.write": "CALL gds.fastRP.write('g', {writeProperty: 'v', embeddingDimension: 16})",
    "drop": "CALL gds.graph.drop(['g', 'h'])",
}
_SLOW = ("louvain.write", "fastRP.write")  # benchmarks/algorithms.py measures the algorithms
_BATCH_ROWS = 100_000


def in_this_process(count: int) -> None:
    nodes, root, engine = count // 10, Root.empty(), Engine()
    graph, ends = WriteSet(), np.random.default_rng(1).integers(nodes, size=(2, count))
    graph.create_nodes(np.arange(nodes), ("N",), {})
    graph.create_relationships(np.arange(count), "R", ends[0], ends[1], {})
    root.apply(graph)
    follower, limits = root.fork(), QueryLimits(memory_bytes_max=1 << 32)
    print("| statement | leader, ms | log, MB | follower, ms |\n|---|---|---|---|")
    for name, text in STATEMENTS.items():
        if name in _SLOW:
            continue
        began = time.process_time()
        transaction = Transaction(
            engine, root, IdAllocator(nodes, count), now=0, random=Random(name), limits=limits
        )
        transaction.run(engine.prepare(text)).rows()
        data, sent = encode(transaction.write_set), time.process_time()
        follower.apply(decode(data))
        times = (sent - began) * 1e3, (time.process_time() - sent) * 1e3
        print(f"| {name} | {times[0]:.0f} | {len(data) / 1e6:.1f} | {times[1]:.0f} |")


def beside_a_writer(driver: neo4j.Driver, count: int) -> None:
    nodes, rng = count // 10, np.random.default_rng(1)
    created = "UNWIND range(1, $n) AS i CREATE (n:N) RETURN min(id(n))"
    first = driver.execute_query(created, n=nodes).records[0][0]
    for start in range(0, count, _BATCH_ROWS):
        driver.execute_query(
            "UNWIND $ends AS e MATCH (a), (b) WHERE id(a) = e[0] AND id(b) = e[1] "
            "CREATE (a)-[:R]->(b)",
            ends=(first + rng.integers(nodes, size=(min(_BATCH_ROWS, count - start), 2))).tolist(),
        )
    print(
        "| statement | seconds | small writes | median, ms | longest, ms |\n|---|---|---|---|---|"
    )
    with ThreadPoolExecutor(1) as pool, driver.session() as session:
        for name, text in {"none": "", **STATEMENTS}.items():
            began, waits = time.monotonic(), []
            running = (
                pool.submit(driver.execute_query, text) if text else pool.submit(time.sleep, 3)
            )
            while not (waits and running.done()):
                sent, node = time.monotonic(), first + int(rng.integers(nodes))
                session.run("MATCH (n) WHERE id(n) = $id SET n.seen = $id", id=node).consume()
                waits.append((time.monotonic() - sent) * 1e3)
                time.sleep(0.01)
            running.result()
            seconds, median = time.monotonic() - began, np.median(waits)
            print(f"| {name} | {seconds:.1f} | {len(waits)} | {median:.0f} | {max(waits):.0f} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--relationships", type=int, default=1_000_000)
    parser.add_argument("--url", help="of an empty database; the graph is left in it")
    arguments = parser.parse_args()
    if arguments.url is None:
        in_this_process(arguments.relationships)
        return
    with neo4j.GraphDatabase.driver(arguments.url, notifications_min_severity="OFF") as driver:
        beside_a_writer(driver, arguments.relationships)


if __name__ == "__main__":
    main()
