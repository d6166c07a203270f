"""The first load of a table, and its refresh after a hundredth of the rows has changed.

    python benchmarks/refresh.py 1000000

prints the processor seconds of both in ``rayft.open``, where client and database are one process.
Of the rows that differ, a half has another value, a quarter is gone, and a quarter is new.
"""

import argparse
import tempfile
from collections.abc import Callable
from pathlib import Path
from time import process_time
from typing import Any

import numpy as np
import pandas as pd

import rayft

CASES = ("nodes", "relationships", "files")


def two_days(count: int, **columns: Any) -> tuple[pd.DataFrame, pd.DataFrame]:
    rng, some = np.random.default_rng(1), count // 400
    whole = pd.DataFrame(columns)[: count + some].assign(price=rng.random(count + some).round(2))
    first, chosen = whole[:count].copy(), rng.choice(count, 3 * some, replace=False)
    whole.loc[chosen[some:], "price"] += 1
    return first, whole.drop(chosen[:some])


def timed(work: Callable[..., Any], *arguments: Any, **options: Any) -> tuple[float, Any]:
    begun = process_time()
    done = work(*arguments, **options)
    return process_time() - begun, done


def measure(case: str, count: int) -> str:
    with tempfile.TemporaryDirectory() as folder, rayft.open(Path(folder, "graph")) as db:
        ids = np.arange(count + count // 400)
        if case == "relationships":
            db.import_nodes(pd.DataFrame({"id": ids[: count // 10]}), "Item", key="id")
            a, b = np.random.default_rng(2).integers(count // 10, size=(2, len(ids)))
            first, second = two_days(count, a=a, b=b)
            ends = {"start": ("Item", "a"), "end": ("Item", "b")}
            load, _ = timed(db.import_relationships, first, "NEXT", **ends)
            refresh, done = timed(db.refresh_relationships, second, "NEXT", **ends)
        else:
            first, second = two_days(count, id=ids, name=[f"Item {n}" for n in ids.tolist()])
            if case == "nodes":
                load, _ = timed(db.import_nodes, first, "Item", key="id")
                refresh, done = timed(db.refresh_nodes, second, "Item", key="id")
            else:
                first.to_csv(path := Path(folder, "items.csv"), index=False)
                load, _ = timed(db.import_files, path)
                second.to_csv(path, index=False)
                refresh, done = timed(db.refresh_files, path)
    return f"{case:14} load {load:5.2f} s, refresh {refresh:5.2f} s  {done}"


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("rows", type=int)
    parser.add_argument("--only", choices=CASES)
    arguments = parser.parse_args()
    for case in [arguments.only] if arguments.only else CASES:
        measure(case, 1_000)  # loads the modules
        print(measure(case, arguments.rows), flush=True)


if __name__ == "__main__":
    main()
