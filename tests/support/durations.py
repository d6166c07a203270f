"""A plugin for CI (``-p tests.support.durations``) that records how long each test takes.

``--durations-file=FILE`` appends a line for each test, with tabs between the seconds, the outcome
and the test's id. The seconds include the set-up and the tear-down, so the first and the last test
of a file also pay for its shared fixtures. Each line is written at once, and therefore a run that
is cut off keeps its lines. ``python -m tests.support.durations FILE`` prints the slowest tests and
files.
"""

import sys
from collections import Counter
from pathlib import Path

SHOWN = 20


class _Recorder:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._seconds = Counter[str]()
        self._outcomes: dict[str, str] = {}  # of the running tests that have not simply passed

    def pytest_runtest_logreport(self, report):
        test = report.nodeid
        self._seconds[test] += report.duration
        if not report.passed:
            self._outcomes[test] = report.outcome
        if report.when == "teardown":
            outcome = self._outcomes.pop(test, "passed")
            with self._path.open("a", encoding="utf-8") as file:
                file.write(f"{self._seconds.pop(test):.3f}\t{outcome}\t{test}\n")


def pytest_addoption(parser):
    parser.addoption("--durations-file", type=Path, help="append each test's seconds to this file")


def pytest_configure(config):
    path = config.getoption("durations_file")
    if path and not hasattr(config, "workerinput"):  # xdist passes a worker's reports on
        config.pluginmanager.register(_Recorder(path.absolute()))


def summary(path: Path) -> str:
    """Describe the slowest tests and the slowest files of a record."""
    tests = Counter[str]()
    files = Counter[str]()
    with path.open(encoding="utf-8") as lines:
        for line in lines:
            seconds, _, test = line.removesuffix("\n").split("\t", 2)
            tests[test] += float(seconds)
            files[test.partition("::")[0]] += float(seconds)
    parts = []
    for kind, times in (("tests", tests), ("files", files)):
        parts.append(f"The slowest of {len(times):,} {kind}:")
        parts += [f"{seconds:7.1f} s  {name:.160}" for name, seconds in times.most_common(SHOWN)]
    return "\n".join(parts)


if __name__ == "__main__":
    print(summary(Path(sys.argv[1])))
