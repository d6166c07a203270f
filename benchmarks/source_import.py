"""``rayft import`` from PostgreSQL or MariaDB, beside the same rows as Parquet files.

    python -m benchmarks.source_import 5000000 postgresql mariadb

A tenth of the rows are customers, three tenths are orders with a foreign key, and the rest is a
join table. The graph is in this process. Prints processor seconds, and the client's peak memory.
"""

import argparse
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

import numpy as np
import psutil
import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet

import rayft
from tests.support import sql_servers

SCHEMA = """
CREATE TABLE customers (id bigint PRIMARY KEY, name text, born date);
CREATE TABLE orders (id bigint PRIMARY KEY, customer_id bigint, total decimal(9, 2), state text);
CREATE TABLE watches (customer_id bigint, order_id bigint, PRIMARY KEY (order_id, customer_id))"""
FOREIGN_KEYS = [("orders", "customer"), ("watches", "customer"), ("watches", "order")]
# For each server: how it starts and runs SQL, and how it loads a file and adds an unchecked key.
SERVERS = {
    "postgresql": (
        sql_servers.postgresql,
        sql_servers.run_in_postgresql,
        "COPY {table} FROM '{file}' CSV HEADER FREEZE",
        "{} NOT VALID",
    ),
    "mariadb": (
        sql_servers.mariadb,
        sql_servers.run_in_mariadb,
        "LOAD DATA INFILE '{file}' INTO TABLE {table} "
        "FIELDS TERMINATED BY ',' ENCLOSED BY '\"' IGNORE 1 LINES",
        "SET foreign_key_checks = 0; {}",
    ),
}


def write_files(folder: Path, rows: int) -> None:
    rng, customers, orders = np.random.default_rng(1), rows // 10, rows * 3 // 10
    watchers = rng.integers(customers - 1, size=orders).repeat(2) + np.tile([0, 1], orders)
    tables = {
        "customers": {
            "id": np.arange(customers),
            "name": [f"Customer {number}" for number in range(customers)],
            "born": rng.integers(15_000, size=customers).astype("datetime64[D]"),
        },
        "orders": {
            "id": np.arange(orders),
            "customer_id": rng.integers(customers, size=orders),
            "total": rng.integers(100_000, size=orders) / 100,
            "state": rng.choice(["open", "paid", "sent"], orders),
        },
        "watches": {"customer_id": watchers, "order_id": np.arange(orders).repeat(2)},
    }
    (folder / "parquet").mkdir()
    for name, columns in tables.items():
        pyarrow.parquet.write_table(pa.table(columns), folder / f"parquet/{name}.parquet")
        pyarrow.csv.write_csv(pa.table(columns), folder / f"{name}.csv")


def processor_seconds() -> np.ndarray:
    """Those of ended clients, of the graph, and of the running SQL server."""
    own = psutil.Process().cpu_times()
    source = sum(sum(child.cpu_times()[:4]) for child in psutil.Process().children())
    return np.array([sum(own[2:4]), sum(own[:2]), source])


def measure(name: str, source: str) -> None:
    with rayft.open() as db:
        command = [sys.executable, "-m", "rayft", "import", source]
        command += ["--address", db.serve()]
        before, peak = processor_seconds(), 0
        client = psutil.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        while client.poll() is None:
            with suppress(psutil.Error):
                peak = max(peak, client.memory_info().rss)
            time.sleep(0.05)
        said, used = client.communicate()[0], processor_seconds() - before
    if client.returncode:
        sys.exit(said)
    parts = "client {:.1f}, graph {:.1f}, source {:.1f}".format(*used)
    print(f"{name:10} {used.sum():5.1f} s ({parts}), {peak >> 20} MiB: {said.splitlines()[-1]}")


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("rows", type=int)
    parser.add_argument("servers", nargs="+", choices=SERVERS)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="rayft-sources-") as made:
        folder = Path(made)
        folder.chmod(0o755)
        write_files(folder, arguments.rows)
        measure("Parquet", str(folder / "parquet"))
        for name in arguments.servers:
            start, run, load, unchecked = SERVERS[name]
            script = [SCHEMA, *(load.format(table=f.stem, file=f) for f in folder.glob("*.csv"))]
            for table, other in FOREIGN_KEYS:
                key = f"ALTER TABLE {table} ADD FOREIGN KEY ({other}_id) REFERENCES {other}s (id)"
                script.append(unchecked.format(key))
            with start() as address:
                run(address, ";".join(script))
                measure(name, address)


if __name__ == "__main__":
    main()
