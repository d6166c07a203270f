"""Run scenarios of the openCypher TCK, or written like them.

::

    python -m tests.queries.tck [--bolt ADDRESS | --generated] [FOLDER ...] [PATTERN ...]

Each FOLDER holds ``.feature`` files, at any depth. The default is the TCK, which
``tests/support/outside_data.py`` finds. The graphs that they name are in ``graphs/`` of the folder
or of the next one above it that has such a folder, else in that of the default. Patterns choose
scenarios by a part of their path or name.

Without ``--bolt`` the engine runs in this process. With it, the database behind that address
(``host:port``) does, which is *emptied* for it. ``--bolt embedded`` starts three servers for the
time of the run, in which it can also register the procedures that some scenarios need. In this
process the operators run every statement, or with ``--generated`` a generated function does, where
there can be one.

Prints every failure, counts by category, what was skipped and why, and last ``N passed, M failed``.
The exit status is 1 if any failed.
"""

import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from rayft.graph.cypher.codegen import ALWAYS, NEVER
from tests.queries.tck.databases import Database, EngineDatabase, Skipped
from tests.queries.tck.features import Scenario, read_corrections, read_feature
from tests.queries.tck.runner import Failed, run_scenario
from tests.support import outside_data

FOLDER = outside_data.TCK
# The scenarios that Rayft does not follow on purpose, and why.
DIFFERENCES = {"[5] Fail for `size()` on paths": "a path has a size, as in Memgraph"}
# In these features, openCypher has changed the class of an error since the tag 2024.3. A checkout
# of that tag has no ``corrections.txt``.
_RECLASSIFIED = {
    "ReturnSkipLimit1": ("SyntaxError", "ArgumentError"),
    "ReturnSkipLimit2": ("SyntaxError", "ArgumentError"),
    "List11": ("ArgumentError", "Error"),
}


class _Counts:
    """What became of the scenarios, by category."""

    def __init__(self) -> None:
        self.passed: Counter[str] = Counter()
        self.failed: Counter[str] = Counter()
        self.skipped: Counter[str] = Counter()  # by reason

    def report(self) -> None:
        for category in sorted(set(self.passed) | set(self.failed)):
            print(f"{category}: {self.passed[category]} passed, {self.failed[category]} failed")
        for reason, count in self.skipped.items():
            print(f"skipped {count}: {reason}")
        print(f"{self.passed.total()} passed, {self.failed.total()} failed")


def main(arguments: list[str]) -> int:
    """Returns the exit status."""
    address = ""
    policy = ALWAYS if "--generated" in arguments else NEVER
    arguments = [word for word in arguments if word != "--generated"]
    arguments = [
        word for a in arguments for word in (a.split("=", 1) if a[:7] == "--bolt=" else [a])
    ]
    if "--bolt" in arguments:
        place = arguments.index("--bolt")
        if place + 1 == len(arguments):
            print("--bolt needs an address, such as 127.0.0.1:7687", file=sys.stderr)
            return 2
        address = arguments[place + 1]
        arguments = arguments[:place] + arguments[place + 2 :]
    folders = [Path(word) for word in arguments if Path(word).is_dir()]
    patterns = [word for word in arguments if not Path(word).is_dir()]
    if not folders:
        folders = [FOLDER]
    if not address:
        return _run(folders, patterns, EngineDatabase(policy))
    with _cluster(address) as database:
        return _run(folders, patterns, database)


@contextmanager
def _cluster(address: str) -> Iterator[Database]:
    """The database behind an address, or an embedded one."""
    import rayft
    from tests.queries.tck.bolt_database import BoltDatabase

    with ExitStack() as stack:
        handle = None
        if address == "embedded":
            sys.path[:0] = [str(Path(__file__).parents[3] / "benchmarks")]
            from local_cluster import free_ports

            directory, port = stack.enter_context(TemporaryDirectory()), free_ports()
            options: dict[str, Any] = {"port": port, "allow_user_functions": True}
            handle = stack.enter_context(rayft.connect(directory=directory, **options))
            address = f"127.0.0.1:{port}"
        yield stack.enter_context(closing(BoltDatabase(address, handle)))


def _run(folders: list[Path], patterns: list[str], database: Database) -> int:
    counts = _Counts()
    for scenario, graphs, correction in scenarios_in(folders):
        shown = f"{scenario.feature} | {scenario.name}"
        if patterns and not any(pattern in shown for pattern in patterns):
            continue
        category = str(Path(scenario.feature).parent)
        try:
            if scenario.name in DIFFERENCES:
                raise Skipped(DIFFERENCES[scenario.name])
            problem = problem_of(scenario, graphs, correction, database)
        except Skipped as reason:
            counts.skipped[str(reason)] += 1
            continue
        if problem is None:
            counts.passed[category] += 1
        else:
            counts.failed[category] += 1
            print(f"FAILED {shown}\n      {problem}", flush=True)
    counts.report()
    return 1 if counts.failed else 0


def scenarios_in(folders: list[Path]) -> Iterator[tuple[Scenario, Path, tuple[str, str] | None]]:
    """Scenarios with the folder of their graphs, and their correction if they have one."""
    for folder in map(Path.resolve, folders):
        home = next((f for f in (folder, *folder.parents) if (f / "graphs").is_dir()), folder)
        features = home / "features" if (home / "features").is_dir() else folder
        corrections = read_corrections(home / "corrections.txt")
        graphs = home / "graphs"
        if not graphs.is_dir():
            graphs = FOLDER / "graphs"
        for path in sorted((features if folder == home else folder).rglob("*.feature")):
            root = features if features in path.parents else folder
            default = None if corrections else _RECLASSIFIED.get(path.stem)
            for scenario in read_feature(path, root):
                yield scenario, graphs, corrections.get((scenario.feature, scenario.name), default)


def problem_of(
    scenario: Scenario, graphs: Path, correction: tuple[str, str] | None, database: Database
) -> str | None:
    problem = _attempt(scenario, graphs, database)
    if problem is not None and correction is not None:
        return _attempt(scenario.corrected(*correction), graphs, database)
    return problem


def _attempt(scenario: Scenario, graphs: Path, database: Database) -> str | None:
    """What went wrong, or ``None``. Raises ``Skipped``."""
    try:
        run_scenario(scenario, graphs, database)
    except Skipped:
        raise
    except Failed as failure:
        return str(failure)
    except Exception as error:  # a bug of ours must not stop the others
        return f"{type(error).__name__}: {error}"
    return None


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
