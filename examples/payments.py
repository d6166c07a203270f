"""Who pays whom: payments from Parquet, communities by an algorithm, results back to Parquet.

    python examples/payments.py --make 100000 payments.parquet communities
    python examples/payments.py payments.parquet communities

The first command invents a table of payments and goes on with it; the second one reads yours, with
the columns ``payer``, ``payee`` and ``amount``. ``communities`` becomes a folder of Parquet files
with the columns ``account`` and ``community``.

It needs a database (``rayft``, or its address in RAYFT_ADDRESS) and Ray Data: ``pip install
'ray[data]'``. Payments go into the graph as they are read, each once, and the communities come
out of it as they are found. So neither table has to fit into the program's memory.
"""

import argparse
import random
import sys
from pathlib import Path

import rayft

try:
    import pyarrow as pa
    import pyarrow.parquet as parquet
    import ray.data
except ImportError as error:
    sys.exit(f"{error}. This program needs Ray Data: pip install 'ray[data]'")

COLUMNS = ("payer", "payee", "amount")
ACCOUNTS_PER_COMMUNITY = 20
OUTSIDE = 0.05  # of the payments go to another community

WRITE = """
MERGE (payer:Account {id: row.payer})
MERGE (payee:Account {id: row.payee})
CREATE (payer)-[:PAID {amount: row.amount}]->(payee)
"""
# The sum of all payments between two accounts says how close they are.
COMMUNITIES = """
CALL algo.louvain({labels: ['Account'], types: ['PAID'], weight: 'amount'})
YIELD node, communityId
RETURN node.id AS account, communityId AS community
"""


def invented_payments(count: int, seed: int = 1) -> pa.Table:
    """The same payments for the same numbers. Accounts mostly pay others of their community."""
    rng = random.Random(seed)
    communities = max(2, count // (10 * ACCOUNTS_PER_COMMUNITY))
    rows = []
    for _ in range(count):
        own = rng.randrange(communities)
        other = rng.randrange(communities) if rng.random() < OUTSIDE else own
        payer, payee = (
            community * ACCOUNTS_PER_COMMUNITY + rng.randrange(ACCOUNTS_PER_COMMUNITY)
            for community in (own, other)
        )
        rows.append((f"A{payer}", f"A{payee}", round(rng.expovariate(1 / 50), 2)))
    return pa.table(dict(zip(COLUMNS, map(list, zip(*rows, strict=True)), strict=True)))


def check_columns(path: Path) -> None:
    """Say what is wrong before anything is written."""
    found = parquet.read_schema(path).names
    missing = [name for name in COLUMNS if name not in found]
    if missing:
        sys.exit(f"{path} has no column {', '.join(missing)}. It has {', '.join(found)}")


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("payments", type=Path, help="a Parquet file")
    parser.add_argument("communities", type=Path, help="a folder for the results")
    parser.add_argument("--make", type=int, metavar="N", help="invent N payments first")
    arguments = parser.parse_args()
    payments_file, results = arguments.payments.resolve(), arguments.communities.resolve()
    if arguments.make:
        parquet.write_table(invented_payments(arguments.make), payments_file)
    check_columns(payments_file)

    with rayft.connect() as db:
        db.run("CREATE CONSTRAINT IF NOT EXISTS FOR (a:Account) REQUIRE a.id IS UNIQUE")
        payments = ray.data.read_parquet(str(payments_file), columns=list(COLUMNS))
        db.write(payments, WRITE)
        db.read(COMMUNITIES).write_parquet(str(results))
        largest = db.run(
            f"{COMMUNITIES.replace('RETURN', 'WITH')}"
            " RETURN community, count(*) AS accounts ORDER BY accounts DESC, community LIMIT 5"
        )
        print(largest.to_pandas().to_string(index=False))


if __name__ == "__main__":
    main()
