"""Expressions, files and algorithms in ``rayft.open``, beside the library that would do each.

    OMP_NUM_THREADS=1 python benchmarks/breadth.py [expressions] [files] [algorithms] [--scale 1]

The peers are DuckDB, NetworKit and igraph, on one thread. The figures are CPU seconds of this
process and its children. A load and a frame run once, and of the others the better of two runs
counts. The answers of expressions must be equal. Needs duckdb, networkit and igraph.
"""

import argparse
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any

import duckdb
import igraph
import networkit
import numpy as np
import psutil
import pyarrow as pa

import rayft

ROWS = 300_000
NODES = 100_000
DIMENSIONS = 768
WORDS = (
    "alder Birch cedar dune Élan fern grove heath iris juniper "
    "kelp larch moss nettle oak pine quince reed sage thyme"
)
# What Cypher returns for (n:Row), and what SQL selects from t.
EXPRESSIONS = {
    "lower_contains": (
        "count(CASE WHEN toLower(n.text) CONTAINS 'birch oak' THEN 1 END)",
        "count(*) FILTER (contains(lower(text), 'birch oak'))",
    ),
    "regex": (
        "count(CASE WHEN n.mail =~ '[a-z]+[0-9]*7@.*[.]org' THEN 1 END)",
        "count(*) FILTER (regexp_full_match(mail, '[a-z]+[0-9]*7@.*[.]org'))",
    ),
    "split": ("count(DISTINCT split(n.mail, '@')[1])", "count(DISTINCT split(mail, '@')[2])"),
    "concatenate": ("max(n.mail + ':' + toString(n.id))", "max(mail || ':' || id::VARCHAR)"),
    "parse_date": ("max(date(n.day).year)", "max(year(day::DATE))"),
    "truncate": (
        "count(DISTINCT datetime.truncate('month', n.at))",
        "count(DISTINCT date_trunc('month', t.at))",
    ),
    "days_between": (
        "sum(duration.inDays(n.born, date('2027-01-01')).days)",
        "sum(DATE '2027-01-01' - born)",
    ),
    "list_filter": (
        "sum(size([x IN n.numbers WHERE x > 50]))",
        "sum(len(list_filter(numbers, lambda x: x > 50)))",
    ),
    "in_list": (
        "count(CASE WHEN 'oak' IN n.tags THEN 1 END)",
        "count(*) FILTER (list_contains(tags, 'oak'))",
    ),
    "levenshtein": (
        "sum(apoc.text.levenshteinDistance(n.mail, 'juniper77@oak.org'))",
        "sum(levenshtein(mail, 'juniper77@oak.org'))",
    ),
}
SQL_LOAD = "CREATE TABLE u AS FROM {}; ALTER TABLE u ADD PRIMARY KEY (id); CHECKPOINT"

Work = Callable[[], Any]
Case = tuple[str, Work, Work]  # the name, Rayft's work and the peer's


def seconds_of_children() -> float:
    process = psutil.Process()
    living = sum(sum(child.cpu_times()[:2]) for child in process.children(recursive=True))
    return sum(process.cpu_times()[2:4]) + living


def timed(work: Work) -> tuple[float, Any]:
    """Return the CPU time and the answer. Listing the children takes time, which is left out."""
    began = seconds_of_children() + time.process_time()
    answer = work()
    return time.process_time() + seconds_of_children() - began, answer


def rows(count: int) -> pa.Table:
    random = np.random.default_rng(1)
    words = np.array(WORDS.split())[random.integers(0, 20, (count, 8))].tolist()
    days = random.integers(0, 18_000, count).astype("datetime64[D]")
    seconds = random.integers(16 * 10**8, 18 * 10**8, count)
    mails = (f"{row[0]}{id}@{row[1]}.org" for id, row in enumerate(words))
    columns = {
        "id": np.arange(count),
        "text": [" ".join(row) for row in words],
        "mail": [mail.lower().replace("é", "e") for mail in mails],
        "tags": [row[:3] for row in words],
        "numbers": random.integers(0, 100, (count, 5)).tolist(),
        "price": random.random(count) * 100,
        "day": days.astype(str),
        "born": days,
        "at": pa.array(seconds * 10**6, pa.timestamp("us", "UTC")),
    }
    return pa.table(columns)


def sql_database(path: Path, source: pa.Table) -> duckdb.DuckDBPyConnection:
    """Return a database of DuckDB whose table ``t`` has the rows of ``source``."""
    sql = duckdb.connect(path, config={"threads": 1, "autoinstall_known_extensions": False})
    sql.register("source", source)
    sql.execute("SET TimeZone = 'UTC'; CREATE TABLE t AS FROM source")
    return sql


def expressions(folder: Path, scale: float) -> Iterator[Case]:
    source = rows(int(ROWS * scale))
    with rayft.open(folder / "graph") as db, sql_database(Path(":memory:"), source) as sql:

        def ours(returned: str) -> Any:
            return db.query(f"MATCH (n:Row) RETURN {returned}").single()[0]

        def theirs(selected: str) -> Any:
            return sql.execute(f"SELECT {selected} FROM t").fetchall()[0][0]

        db.import_nodes(source, "Row", key="id")
        for name, (returned, selected) in EXPRESSIONS.items():
            yield name, partial(ours, returned), partial(theirs, selected)


def files(folder: Path, scale: float) -> Iterator[Case]:
    source = rows(int(ROWS * scale))
    for form in ("csv", "jsonl"):
        path = folder / f"rows.{form}"
        with rayft.open(folder / form) as db, sql_database(folder / f"{form}.db", source) as sql:
            sql.execute(f"COPY (SELECT id, text, mail, price, born, t.at FROM t) TO '{path}'")
            sql.execute("CHECKPOINT")
            load = SQL_LOAD.format(f"'{path}'")
            yield f"load_{form}", partial(db.import_files, path), partial(sql.execute, load)
    count = len(source) // 10
    floats = np.random.default_rng(1).random(count * DIMENSIONS, np.float32)
    vectors = pa.FixedSizeListArray.from_arrays(floats, DIMENSIONS)
    chunks = pa.table({"id": np.arange(count), "embedding": vectors})
    with rayft.open(folder / "graph") as db, sql_database(folder / "tables.db", source) as sql:
        db.import_nodes(source, "Row", key="id")
        sql.execute("CHECKPOINT")
        yield (
            "frame_of_lists",
            lambda: db.query("MATCH (n:Row) RETURN n.id, n.tags, n.numbers").to_arrow(),
            lambda: sql.sql("SELECT id, tags, numbers FROM t").to_arrow_table(),
        )
        sql.register("chunks", chunks)
        ours = partial(db.import_nodes, chunks, "Chunk", key="id")
        yield "load_embeddings", ours, partial(sql.execute, SQL_LOAD.format("chunks"))


def links(nodes: int) -> np.ndarray:
    """Draw pairs of nodes: four fifths within groups of 100, and the others towards hubs."""
    random = np.random.default_rng(1)
    count = 10 * nodes
    starts = random.integers(0, nodes, count)
    is_near = random.random(count) < 0.8
    near = starts // 100 * 100 + random.integers(0, 100, count)
    ends = np.where(is_near, near, (nodes * random.random(count) ** 3).astype(int))
    pairs = np.unique(np.sort(np.c_[starts, ends][starts != ends]), axis=0)
    return np.where(random.random((len(pairs), 1)) < 0.5, pairs, pairs[:, ::-1])


def algorithms(folder: Path, scale: float) -> Iterator[Case]:
    nodes = int(NODES * scale)
    pairs = links(nodes)
    starts, ends = np.ascontiguousarray(pairs.T)
    directed = networkit.GraphFromCoo((starts, ends), n=nodes, directed=True)
    undirected = networkit.GraphFromCoo((starts, ends), n=nodes, directed=False)

    def page_rank() -> None:
        ranks = networkit.centrality.PageRank(directed, tol=0)
        ranks.maxIterations = 20
        ranks.run()

    peers: dict[str, Work] = {
        "pageRank.stats('d', {maxIterations: 20, tolerance: 0})": page_rank,
        "louvain.stats('u')": lambda: networkit.community.PLM(undirected).run(),
        "labelPropagation.stats('u')": lambda: networkit.community.PLP(undirected).run(),
        "triangleCount.stats('u')": igraph.Graph(nodes, pairs).transitivity_local_undirected,
        "betweenness.stats('d', {samplingSize: 64})": lambda: (
            networkit.centrality.EstimateBetweenness(directed, 64).run()
        ),
    }
    with rayft.open(folder / "graph") as db:
        db.import_nodes(pa.table({"id": np.arange(nodes)}), "N", key="id")
        table = pa.table({"a": starts, "b": ends})
        db.import_relationships(table, "R", start=("N", "a"), end=("N", "b"))
        db.query("CALL gds.graph.project('d', 'N', 'R')")
        db.query("CALL gds.graph.project('u', 'N', {R: {orientation: 'UNDIRECTED'}})")
        for call, peer in peers.items():
            yield call.partition(".")[0], partial(db.query, f"CALL gds.{call}"), peer


def main() -> None:
    parts = {part.__name__: part for part in (expressions, files, algorithms)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", default=list(parts))
    parser.add_argument("--scale", type=float, default=1)
    options = parser.parse_args()
    networkit.setNumberOfThreads(1)
    for part in options.parts:
        print(f"{part:20}Rayft, s  peer, s    ratio")
        runs = range(1 if part == "files" else 2)
        ratios = []
        with tempfile.TemporaryDirectory() as folder:
            for name, *works in parts[part](Path(folder), options.scale):
                ours, theirs = ([timed(work) for _ in runs] for work in works)
                if part == "expressions" and ours[0][1] != theirs[0][1]:
                    raise SystemExit(f"{name}: Rayft says {ours[0][1]}, and DuckDB {theirs[0][1]}")
                our_time, their_time = (min(run[0] for run in both) for both in (ours, theirs))
                ratios.append(our_time / their_time)
                print(f"{name:20}{our_time:8.3f} {their_time:8.3f} {ratios[-1]:8.1f}", flush=True)
        print(f"{'median':38}{median(ratios):8.1f}\n")


if __name__ == "__main__":
    main()
