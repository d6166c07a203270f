"""Analysts' statements of several parts, on one Rayft server beside Neo4j.

    time neo4j-admin database import full neo4j $(python benchmarks/bank.py FOLDER --files)
    python benchmarks/bank.py FOLDER [--peer bolt://127.0.0.1:7687]

Both import the CSV files of ``bank_workload.py``. Start Neo4j between the two commands, without
authentication. It is warmed up with each statement, and Rayft is not. Then they take turns with
three values of a parameter, through the official driver. The answers must be equal.
"""

import argparse
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import geometric_mean, median
from typing import Any

import neo4j
import pyarrow as pa
import pyarrow.compute as pc
from bank_workload import SCHEMA, STATEMENTS, Bank
from local_cluster import LocalCluster
from pyarrow import csv

ROUNDS = 3
TYPES = {pa.int64(): "long", pa.float64(): "double"}


def write_file(path: Path, table: pa.Table, headers: dict[str, str]) -> Path:
    columns = {}
    for key, column in zip(table.column_names, table.columns, strict=True):
        kind, cells = TYPES.get(column.type, "string"), column
        if pa.types.is_timestamp(column.type):
            kind, cells = "datetime", pc.strftime(column, "%Y-%m-%dT%H:%M:%SZ")
        elif pa.types.is_list(column.type):
            kind, cells = "string[]", pc.binary_join(column, ";")
        columns[headers.get(key, f"{key}:{kind}")] = cells
    csv.write_csv(pa.table(columns), path)
    return path


def write_files(folder: Path, bank: Bank) -> list[str]:
    """Write the graph, and return the flags that import it."""
    folder.mkdir(exist_ok=True)
    flags = ["--id-type=INTEGER"]
    for label, table in bank.nodes().items():
        path = write_file(folder / f"{label}.csv", table, {"id": f"id:ID({label})"})
        flags.append(f"--nodes={label}={path}")
    for (kind, start, end), table in bank.links().items():
        ends = {"a": f":START_ID({start})", "b": f":END_ID({end})"}
        flags.append(f"--relationships={kind}={write_file(folder / f'{kind}.csv', table, ends)}")
    return flags


def ask(driver: neo4j.Driver, text: str, parameter: int = 0) -> tuple[float, list[Any]]:
    """The milliseconds that a statement takes, and its rows in a form to compare."""
    began = time.perf_counter()
    with driver.session() as session:
        rows = session.run(text, i=parameter).values()
    elapsed_ms = (time.perf_counter() - began) * 1000
    return elapsed_ms, sorted(
        [f"{value:.7g}" if isinstance(value, float) else str(value) for value in row]
        for row in rows
    )


def compare(drivers: list[neo4j.Driver]) -> None:
    print(
        "| | Rayft's first run, ms | median | Neo4j's median | ratio |\n|---|---:|---:|---:|---:|"
    )
    ratios = []
    for name, text in STATEMENTS.items():
        turns = [[ask(driver, text, number) for driver in drivers] for number in range(ROUNDS)]
        assert all(turn[0][1] == turn[-1][1] for turn in turns), f"the answers of {name} differ"
        first = turns[0][0][0]
        own, *peer = (median(ms for ms, _ in runs) for runs in zip(*turns, strict=True))
        ratios += [(first / ms, own / ms) for ms in peer]
        beside = "".join(f" {ms:,.0f} | {own / ms:.2f} |" for ms in peer)
        print(f"| `{name}` | {first:,.0f} | {own:,.0f} |{beside}", flush=True)
    if ratios:
        first, own = map(geometric_mean, zip(*ratios, strict=True))
        print(f"geometric mean of the ratios: {own:.2f}, and for Rayft's first runs {first:.2f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="for the CSV files")
    parser.add_argument("--scale", type=float, default=1.0)
    parser.add_argument("--files", action="store_true", help="only write them, and print flags")
    parser.add_argument("--peer", help="the URI of a Neo4j that has imported them")
    arguments = parser.parse_args()
    flags = write_files(arguments.folder.absolute(), Bank(arguments.scale))
    if arguments.files:
        print(*flags)
        return
    with LocalCluster(servers=1) as server, ExitStack() as stack:
        address, began = server.addresses[0], time.perf_counter()
        command = [str(Path(sys.executable).with_name("rayft")), "import", f"--address={address}"]
        subprocess.run([*command, *flags], check=True, stdout=subprocess.DEVNULL)
        print(f"Rayft's import: {time.perf_counter() - began:.1f} s")
        drivers = [
            stack.enter_context(neo4j.GraphDatabase.driver(uri, notifications_min_severity="OFF"))
            for uri in filter(None, (f"bolt://{address}", arguments.peer))
        ]
        for driver in drivers:
            for text in SCHEMA if driver is drivers[0] else (*SCHEMA, *STATEMENTS.values()):
                ask(driver, text)
        compare(drivers)


if __name__ == "__main__":
    main()
