"""What runs under randomized settings.

A workload takes a seed, settings, and optionally the one case to run. It returns counts of what it
has checked, or raises ``Difference``.
"""

import json
import re
import subprocess
import sys
from argparse import Namespace
from collections import Counter
from functools import cache, partial
from pathlib import Path
from random import Random

from rayft.graph.cypher.codegen import NEVER
from rayft.graph.engine import Engine
from tests.queries.differential import restricted, scripts
from tests.queries.differential.compare import Difference, compare
from tests.queries.differential.recursive import recursive
from tests.queries.randomized.settings import applied
from tests.queries.referee.__main__ import corpora_of
from tests.queries.referee.databases import Embedded
from tests.queries.referee.queries import ORDERED
from tests.queries.referee.verdict import difference
from tests.queries.tck.__main__ import DIFFERENCES, FOLDER, problem_of, scenarios_in
from tests.queries.tck.databases import EngineDatabase

_TESTS = next(folder for folder in Path(__file__).parents if folder.name == "tests")
# Rows that no ORDER BY orders may be collected, and added up, in another order.
_SAME = ("", "order in lists", "last digits")
# These settings leave gaps between ids. A generated function that gives up has used some.
_SKIPPING_IDS = ("aged", "cypher.codegen.policy")
# The workload ``restricted`` also compares what Cypher leaves undefined, because that could reveal
# hidden data. These settings would make the two users differ there.
_CHOOSING_WHAT_IS_UNDEFINED = (
    # Plans and estimates agree only while each sample is the whole graph.
    "statistics",
    "authorization.restricted.estimates",
    "cypher.planner.samples",
    "storage.index.sorted_entries._SAMPLE",
    # The order of rows follows the pages of a scan, and of a text index.
    "authorization.restricted.reads._PAGE",
    "storage.cells.properties._PAGE",
    "storage.index.search_entries._WAITING",
    # Each kind of search finds another one of several shortest paths.
    "traversal.network.Network.narrow",
)


def _without(settings, *prefixes):
    return {name: value for name, value in settings.items() if not name.startswith(prefixes)}


def _restricted(seed, settings, case=None):
    with applied(_without(settings, "spilling", *_SKIPPING_IDS, *_CHOOSING_WHAT_IS_UNDEFINED)):
        return restricted.check_seed(seed, given_texts=[case] if case else ())


def _referee(seed, settings, case=None):
    rng = Random(seed)
    options = Namespace(file=None, corpus=None, seed=seed, statements=300)
    corpora = [(graph, [*texts]) for graph, texts in corpora_of(options)]
    [(graph, texts)] = rng.choices(corpora, [min(len(texts), 50) for _, texts in corpora])
    texts = [case] if case else rng.sample(texts, min(len(texts), 50))
    (plain := Embedded(NEVER)).load(graph)
    answers = [plain.ask(text) for text in texts]
    with applied(_without(settings, "aged", "statistics")):
        (database := Embedded(Engine.code_generation)).load(graph)
        for text, expected in zip(texts, answers, strict=True):
            found = database.ask(text)
            if "TimedOut" in found.code + expected.code:
                continue
            kind = difference(found, expected, text.endswith(ORDERED))
            if kind not in _SAME and "notifications" not in kind:  # some describe the plan
                raise Difference(f"{text}\n  expected {expected}\n  found {found}", text)
    return Counter(compared=len(texts))


@cache
def _scenarios():
    return [each for each in scenarios_in([FOLDER]) if each[0].name not in DIFFERENCES]


def _tck(seed, settings, case=None):
    cases = [case] if case else Random(seed).sample(_scenarios(), 100)
    with applied(settings):
        database = EngineDatabase(Engine.code_generation)
        for each in cases:
            if problem := problem_of(*each, database):
                raise Difference(f"{each[0].feature} | {each[0].name}\n  {problem}", each)
    return Counter(compared=len(cases))


def _cases(seed, settings, case=None):
    """Run a test file that is marked ``randomized``. Its own process builds its shared graphs."""
    paths = sorted(_TESTS.rglob("test_*.py"), key=lambda path: path.name)
    marked = [path for path in paths if "pytest.mark.randomized" in path.read_text("utf-8")]
    command = [sys.executable, "-m", "pytest", "-qx", "--tb=short", f"--hypothesis-seed={seed}"]
    command += ["--hypothesis-profile=randomized", "-m", "not (not_randomized or slow)"]
    command += ["-p", "no:tests.support.sampling"]
    path = Random(seed).choice(marked)
    left_out = ["statistics", "spilling"]
    if "mark.fixed_ids" in path.read_text("utf-8"):
        left_out += _SKIPPING_IDS
    command += [f"--settings={json.dumps(_without(settings, *left_out))}", case or path]
    run = subprocess.run(command, cwd=_TESTS.parent, capture_output=True, text=True, check=False)
    if run.returncode:
        failed = re.search(r"^(?:FAILED|ERROR) (\S+::\w+)", run.stdout, re.MULTILINE)
        raise Difference(run.stdout[-3_000:] + run.stderr, failed and failed[1])
    return Counter(compared=int(re.findall(r"(\d+) passed", run.stdout)[-1]))


WORKLOADS = {
    **{script.__name__: partial(compare, script) for script in (*scripts.SCRIPTS, recursive)},
    "restricted": _restricted,
    "referee": _referee,
    "cases": _cases,
    **({"tck": _tck} if FOLDER.is_dir() else {}),
}
