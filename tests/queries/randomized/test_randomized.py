"""Runs one seed of each quick workload. ``make randomized`` runs many seeds."""

import ast
import subprocess
import sys

import pytest

from rayft.graph.storage import digest
from rayft.graph.storage.base import names
from rayft.graph.traversal.network import SubgraphNetwork
from tests.queries.randomized.settings import applied, draw, shrunk
from tests.queries.randomized.thresholds import declared, sources

pytestmark = pytest.mark.extended(needs="subprocesses")


@pytest.mark.slow
def test_randomized_settings_change_no_answer(pytestconfig):
    """They run in their own process, because other tests keep chunks of the usual size."""
    # ``test_differential.py`` has recursive scripts, and the referee has a deadline.
    workloads = "queries pipelines counted columns batches restricted"
    command = [sys.executable, "-m", "tests.queries.randomized", "--seeds=1", *workloads.split()]
    subprocess.run(command, cwd=pytestconfig.rootpath, check=True)


def test_a_change_reaches_imports_derived_constants_and_classes():
    def values():
        return names.COPIED_MAX, digest._HELD_BYTES_MAX, SubgraphNetwork.narrow_nodes_max

    before = values()
    settings = {
        "storage.base.forked_dict.COPIED_MAX": 1,
        "storage.cells.portions.PORTION_BYTES": 16,
        "traversal.network.SubgraphNetwork.narrow_nodes_max": 3,
    }
    with applied(settings):
        assert values() == (1, 64, 3)
    assert values() == before


def test_no_threshold_is_a_default_which_a_change_would_miss():
    for module, text in sources().items():
        own = {one.name for one in declared().values() if one.owner is module}
        tops = ast.parse(text).body if own else []
        members = [each for top in tops if isinstance(top, ast.ClassDef) for each in top.body]
        early = [each.args for each in tops + members if isinstance(each, ast.FunctionDef)]
        early += [each for each in members if not isinstance(each, ast.FunctionDef)]
        assert not own & {getattr(n, "id", "") for each in early for n in ast.walk(each)}, module


def test_shrinking_leaves_the_settings_that_matter():
    needed = dict([*draw(1).items()][5::40])
    assert len(needed) > 1
    assert shrunk(draw(1), lambda fewer: needed.items() <= fewer.items()) == needed
    assert shrunk(draw(1), lambda _: True) == {}
