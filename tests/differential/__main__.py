"""Compare the ways of the engine over many random graphs: ``python -m tests.differential``.

``--seeds 10000 --first 0``. Prints each difference, and last ``N passed, M failed``.
"""

from __future__ import annotations

import argparse
import sys

from tests.differential.compare import Difference, check_pipelines, check_seed


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.differential", description=__doc__)
    parser.add_argument("--seeds", type=int, default=1_000, help="how many (default 1,000)")
    parser.add_argument("--first", type=int, default=0, help="the first one (default 0)")
    given = parser.parse_args()
    failed = 0
    for seed in range(given.first, given.first + given.seeds):
        try:
            check_seed(seed)
            check_pipelines(seed)
        except Difference as difference:
            failed += 1
            print(difference, flush=True)
    print(f"{given.seeds - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
