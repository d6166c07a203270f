"""Ask the operators and generated functions the referee's statements; no Neo4j is needed.

    python -m tests.referee.both_ways --seed 1 --statements 5000

Prints each statement whose answers differ. The exit status is 1 if there is one.
"""

from __future__ import annotations

import argparse
import sys

from rayft.graph.cypher.codegen import ALWAYS, NEVER
from tests.referee.__main__ import corpora_of
from tests.referee.databases import Embedded
from tests.referee.queries import ORDERED
from tests.referee.verdict import difference

# Rows that no ORDER BY orders may be collected, and added up, in another order.
_SAME = ("", "order in lists", "last digits")


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.referee.both_ways", description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--statements", type=int, default=5_000, help="how many")
    parser.set_defaults(file=None, corpus=None)
    operators, generated = Embedded(NEVER), Embedded(ALWAYS)
    asked = different = 0
    for graph, queries in corpora_of(parser.parse_args()):
        operators.load(graph)
        generated.load(graph)
        for query in queries:
            one, other = operators.ask(query), generated.ask(query)
            kind = difference(other, one, query.endswith(ORDERED))
            asked += 1
            if kind not in _SAME:
                different += 1
                print(f"{kind}: {query}\n  operators: {one}\n  generated: {other}", flush=True)
    print(f"{asked} statements, {different} differences")
    return 1 if different else 0


if __name__ == "__main__":
    sys.exit(main())
