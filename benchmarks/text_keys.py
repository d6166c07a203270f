"""Loads of people and their relationships with text keys in ``rayft.open``, beside Ladybug.

    OMP_NUM_THREADS=1 python benchmarks/text_keys.py [--people 1000000]

Each person has three relationships. Both databases load CSV files, and then Parquet files, which
Rayft gets as frames. The figures are CPU seconds of this process. Needs duckdb and ladybug.
"""

import argparse
import tempfile
import time
from functools import partial
from typing import Any

import duckdb
import ladybug
import numpy as np
import pyarrow as pa
from pyarrow import parquet

import rayft

SYLLABLES = "an bel cor da el fi gun hal is jo ka lu mar né ol pe ri sø tam ul"
TABLES = """
CREATE NODE TABLE Person(
    id STRING PRIMARY KEY, name STRING, plain STRING, remark STRING, town INT64, born DATE);
CREATE REL TABLE KNOWS(FROM Person TO Person, since DATE)
"""
COUNT = "MATCH (:Person)-[r:KNOWS]->() RETURN count(r)"


def tables(count: int) -> dict[str, pa.Table]:
    rng = np.random.default_rng(1)
    parts = np.array(SYLLABLES.split())[rng.integers(0, 20, (count, 12))].tolist()
    names = [f"{''.join(one[:2])} {''.join(one[2:5])}".title() for one in parts]
    ids = pa.array([f"P{number:07x}" for number in rng.permutation(count).tolist()])
    days = rng.integers(0, 18_000, 3 * count).astype("datetime64[D]")
    people = {
        "id": ids,
        "name": names,
        "plain": [name.encode("ascii", "ignore").decode().lower() for name in names],
        "remark": list(map(" ".join, parts)),
        "town": rng.integers(0, count // 40, count),
        "born": days[:count],
    }
    ends = {end: ids.take(rng.integers(0, count, 3 * count)) for end in "ab"}
    return {"people": pa.table(people), "knows": pa.table({**ends, "since": days})}


def load_ours(db: rayft.Database, people: str, knows: str) -> Any:
    if people.endswith("csv"):
        keys: dict[str, Any] = {"id": "people.id", "start": "a=Person", "end": "b=Person"}
        db.import_files(nodes={"Person": people}, relationships={"KNOWS": knows}, **keys)
    else:
        db.import_nodes(parquet.read_table(people), "Person", key="id")
        frame = parquet.read_table(knows)
        db.import_relationships(frame, "KNOWS", start=("Person", "a"), end=("Person", "b"))
    return db.query(COUNT).single()[0]


def load_theirs(peer: Any, people: str, knows: str) -> Any:
    header = "(header=true)" * people.endswith("csv")
    peer.execute(f"COPY Person FROM '{people}' {header}; COPY KNOWS FROM '{knows}' {header}")
    return peer.execute(COUNT).get_next()[0]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--people", type=int, default=1_000_000)
    sources = tables(parser.parse_args().people)
    print(f"{'':10}   Rayft Ladybug   ratio")
    for form in ("csv", "parquet"):
        with tempfile.TemporaryDirectory() as home, rayft.open(f"{home}/graph") as db:
            paths = [f"{home}/{name}.{form}" for name in sources]
            for table, path in zip(sources.values(), paths, strict=True):
                getattr(duckdb.from_arrow(table), f"write_{form}")(path)
            peer = ladybug.Connection(ladybug.Database(f"{home}/peer", max_num_threads=1))
            peer.execute(TABLES)
            seconds = []
            for load in (partial(load_ours, db), partial(load_theirs, peer)):
                began = time.process_time()
                assert load(*paths) == len(sources["knows"])
                seconds.append(time.process_time() - began)
            print(f"{form:10}{seconds[0]:8.2f}{seconds[1]:8.2f}{seconds[0] / seconds[1]:8.1f}")


if __name__ == "__main__":
    main()
