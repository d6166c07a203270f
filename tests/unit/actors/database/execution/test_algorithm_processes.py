"""Heavy algorithms run in child processes, which need no Ray."""

from dataclasses import replace

import numpy as np
import psutil
import pytest

from rayft.actors.database.execution import algorithm_process
from rayft.actors.database.execution.algorithm_process import AlgorithmProcesses, ProcessLost
from rayft.graph.algorithms.catalogue import Job, run_here
from rayft.graph.algorithms.projection import OUT, Graph
from rayft.graph.cypher.runtime.budget import Budget, QueryLimits
from rayft.graph.errors import GraphError, LimitError
from tests.servers.gateway.running import eventually

pytestmark = pytest.mark.extended(needs="subprocesses")


def chain(count):
    """A job whose time grows with the square of ``count``."""
    ends = np.arange(count, dtype=np.int32)
    options = {"sample": None, "normalized": False, "direction": OUT}
    graph = Graph(np.arange(count), ends[:-1], ends[1:])
    return Job("betweenness", graph, options, frozenset({"score"}))


def budget(**limits):
    return Budget(QueryLimits(**limits))


def workers():
    children = psutil.Process().children()
    return [one for one in children if "algorithm_worker" in "".join(command_line(one))]


def command_line(process):
    try:
        return process.cmdline()
    except psutil.Error:
        return []


@pytest.fixture
def processes():
    processes = AlgorithmProcesses()
    yield processes
    processes.end_idle()
    assert workers() == []


def test_one_process_gives_the_results_and_the_errors_of_several_jobs(processes):
    columns, _ = processes.run(chain(50), budget())
    assert columns["score"].tolist() == run_here(chain(50), budget())["score"].tolist()
    (worker,) = workers()
    assert isinstance(processes.run(chain(200_000), budget(memory_bytes_max=1000)), LimitError)
    assert workers() == [worker]


@pytest.mark.slow
def test_an_idle_process_that_was_killed_is_replaced(processes):
    processes.run(chain(3), budget())
    (worker,) = workers()
    worker.kill()
    eventually(lambda: not processes._idle[0].is_alive, "it has ended")
    columns, _ = processes.run(chain(3), budget())
    assert columns["score"].tolist() == [0, 1, 0]


def test_an_idle_process_ends(processes, monkeypatch):
    monkeypatch.setattr(algorithm_process, "IDLE_SECONDS", 0.01)
    processes.run(chain(3), budget())
    eventually(lambda: not workers(), "the process has ended")


def test_a_stopped_statement_has_seen_progress_and_leaves_no_process(processes):
    stopping = budget(cancelled=lambda: stopping.progress > 0)
    with pytest.raises(GraphError, match="terminated"):
        processes.run(chain(20_000), stopping)
    assert workers() == []


def test_a_process_that_dies_in_its_job_is_reported(processes):
    def kill():
        for worker in workers():
            worker.kill()
        return False

    with pytest.raises(ProcessLost):
        processes.run(chain(20_000), budget(cancelled=kill))


def test_a_bug_in_an_algorithm_is_reported_with_its_traceback(processes):
    with pytest.raises(ProcessLost, match="KeyError"):
        processes.run(replace(chain(3), options={}), budget())
