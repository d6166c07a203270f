"""Merge duplicate customers on a branch, show what that changes, and apply it if you agree.

    python examples/duplicates.py --make    # adds a few customers and orders first
    python examples/duplicates.py --yes     # does not ask

It needs a database (``rayft``, or its address in RAYFT_ADDRESS). The clean-up takes several
transactions, and other clients see none of them until the merge, which is one. If you decline, or
if the program fails, the database stays as it was.
"""

import argparse
import sys
from collections import Counter

import rayft

LINES_MAX = 50
SIGNS = {"created": "+", "changed": "~", "deleted": "-"}

SAMPLE = """
UNWIND [[1, 'ada@example.org'], [2, ' Ada@Example.org'], [3, 'Grace@example.org']] AS row
MERGE (c:Customer {number: row[0]}) SET c.email = row[1]
MERGE (o:Order {number: 100 + row[0]})
MERGE (c)-[:PLACED]->(o)
"""
NORMALISE = """
MATCH (c:Customer) WHERE c.email <> toLower(trim(c.email)) SET c.email = toLower(trim(c.email))
"""
# The customer with the lowest number gets the orders of the others that have the same address.
UNITE = """
MATCH (c:Customer) WHERE c.email <> '' WITH c ORDER BY c.number
WITH c.email AS email, collect(c) AS same
WITH head(same) AS kept, tail(same) AS duplicates UNWIND duplicates AS duplicate
CALL (kept, duplicate) { MATCH (duplicate)-[:PLACED]->(o) MERGE (kept)-[:PLACED]->(o) }
DETACH DELETE duplicate
"""


def described(row: rayft.Record) -> str:
    """One line for a row of the diff."""
    before, after = row["before"], row["after"]
    state = after or before
    if row["entity"] == "node":
        what = f"({row['id']}:{':'.join(state['labels'])})"
    else:
        what = f"({state['start']})-[:{state['type']}]->({state['end']})"
    values = f"{before['properties']} -> {after['properties']}" if before and after else None
    return f"{SIGNS[row['change']]} {what} {values or state['properties'] or ''}".rstrip()


def show_diff(trial: rayft.Branch) -> int:
    """Print the first changes and the totals, and return the number of changes."""
    counts: Counter[str] = Counter()
    for row in trial.diff():
        if counts.total() < LINES_MAX:
            print(described(row))
        counts[row["change"]] += 1
    if counts.total() > LINES_MAX:
        print(f"... and {counts.total() - LINES_MAX} more")
    print(", ".join(f"{counts[change]} {change}" for change in SIGNS))
    return counts.total()


def agrees(question: str) -> bool:
    try:
        return input(f"{question} [y/N] ").strip().lower() in ("y", "yes")
    except EOFError:
        return False


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--make", action="store_true", help="add a few customers first")
    parser.add_argument("--yes", action="store_true", help="merge without asking")
    arguments = parser.parse_args()

    with rayft.connect() as db:
        if arguments.make:
            db.query(SAMPLE)
        with db.branch() as trial:
            trial.query(NORMALISE)
            trial.query(UNITE)
            if not show_diff(trial):
                return
            if not (arguments.yes or agrees(f"Merge {trial.name} into {trial.parent}?")):
                print("Nothing was changed.")
                return
            trial.merge()
            print(f"Merged into {trial.parent}.")


if __name__ == "__main__":
    try:
        main()
    except rayft.MergeConflictError as error:
        sys.exit(f"{error}\nRun the program again to begin from the present state.")
    except rayft.RayftError as error:
        sys.exit(str(error))
