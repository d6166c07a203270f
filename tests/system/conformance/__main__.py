"""Run the scenarios with every driver that can be had here, and say what came of each.

::

    python -m tests.system.conformance [--driver WORD] [--scenario WORD]
        [--port PORT [--auth NAME:PASSWORD]] [--table]

starts a database of three servers, and ends it; or uses, and empties, the one on ``--port``.
``--table`` writes the table of all scenarios and drivers into ``bolt/README.md``.
"""

import argparse
import sys
from collections import Counter

from tests.system.conformance.columns import COLUMNS, Missing
from tests.system.conformance.database import database
from tests.system.conformance.scenarios import SCENARIOS
from tests.system.conformance.suite import NotApplicable, Suite
from tests.system.conformance.table import VERSION, write_table


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.system.conformance")
    parser.add_argument("--driver", default="", help="only columns whose name has this word")
    parser.add_argument("--scenario", default="", help="only scenarios whose name has this word")
    parser.add_argument("--port", type=int, help="of a running database, which is emptied")
    parser.add_argument("--auth", help="its administrator, name:password")
    parser.add_argument("--table", action="store_true", help="write bolt/README.md")
    options = parser.parse_args()
    auth = tuple(options.auth.split(":", 1)) if options.auth else None
    with database(options.port, auth) as suite:
        results = run(suite, options.driver, options.scenario)
    counts = Counter(mark for (name, _), mark in results.items() if name != VERSION)
    print(", ".join(f"{number} {word}" for word, number in counts.most_common()))
    if options.table:
        write_table(results)
    return 1 if counts["failed"] else 0


def run(suite: Suite, driver: str, name: str) -> dict[tuple[str, str], str]:
    """By names of scenario and column: passed, failed, or not applicable; and VERSION's row."""
    results = {}
    for column in COLUMNS:
        if driver not in column.name:
            continue
        for scenario in (each for group in SCENARIOS.values() for each in group):
            if name not in scenario.name:
                continue
            key = scenario.name, column.name
            try:
                problems = suite.check(scenario, column)
            except NotApplicable:
                results[key] = "not applicable"
                continue
            except Missing as error:
                print(f"{column.name}: {error}")
                break
            except RuntimeError as error:
                problems = [str(error)]
            results[key] = "failed" if problems else "passed"
            if not problems:
                results[VERSION, column.name] = "{}.{}".format(*suite.version(column))
            for problem in problems:
                print(f"{column.name} | {scenario.name}\n    {problem[:700]}", flush=True)
    return results


if __name__ == "__main__":
    sys.exit(main())
