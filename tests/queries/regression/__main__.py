"""Compares generated statements with the releases:
``python -m tests.queries.regression --seeds 2000``.
"""

import argparse
import sys
from collections import Counter

from tests.queries.regression.compare import ROOT, verdict, versions
from tests.queries.regression.statements import statement_of

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--seeds", type=int, default=2_000, help="how many; each gives one statement")
parser.add_argument("--first", type=int, default=0, help="the first seed")
parser.add_argument("--only", type=int, nargs="+", help="run just these seeds")
parser.add_argument("--people", type=int, default=20_000, help="the size of the graph")
options = parser.parse_args()

directory = ROOT / "build" / "releases"
directory.mkdir(parents=True, exist_ok=True)
counts, has_regressed = Counter(), False
with versions(directory, options.people) as (current, releases):
    for seed in options.only or range(options.first, options.first + options.seeds):
        statement = statement_of(seed, options.people)
        word, description = verdict(statement, current, releases, timed=True)
        counts[word] += 1
        if counts.total() % 100 == 0:
            print(f"{counts.total()} statements compared", file=sys.stderr)
        if description:
            has_regressed = True
            print(f"seed {seed} {word}: {description}")
            print(f"    {statement.text}  {statement.parameters or ''}", flush=True)
print(", ".join(f"{count} {word}" for word, count in counts.most_common()))
sys.exit(has_regressed)
