"""The processes of graph algorithms stay within their container's memory."""

import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from math import inf
from types import SimpleNamespace

import pytest

from rayft.actors.database.execution import algorithms
from rayft.actors.database.execution.memory_pool import MemoryPool
from rayft.actors.platform.process_memory import ProcessMemory, container_spare_bytes
from rayft.graph.cypher.runtime.budget import Budget, QueryLimits
from rayft.graph.errors import GraphError

MIB = 2**20


@pytest.fixture
def container(monkeypatch, tmp_path):
    container = SimpleNamespace(spare_bytes=1000 * MIB)
    monkeypatch.setattr(algorithms, "container_spare_bytes", lambda: container.spare_bytes)
    monkeypatch.setattr(algorithms.TaskRunner, "_run_away", lambda _, job, *rest: job.run())
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    return container


def run(mib, meanwhile=dict, **limits):
    graph = SimpleNamespace(sources=())
    job = SimpleNamespace(
        algorithm="fastRP", work=1, memory_bytes=mib * MIB, graph=graph, run=meanwhile
    )
    return algorithms.TaskRunner(work_here=0)(job, Budget(QueryLimits(**limits)))


def test_tasks_are_outside_the_limit_of_the_server(container):
    container.spare_bytes = inf
    pool = MemoryPool(ProcessMemory(), lambda: 0.0, SimpleNamespace(all=list), 200 * MIB)
    assert run(500, lambda: run(500, memory=pool), memory=pool) == {}


def test_a_task_that_cannot_fit_is_refused(container):
    with pytest.raises(GraphError, match="container has 1000 MiB left"):
        run(990)
    assert run(500, lambda: run(100)) == {}


def test_a_large_task_waits_for_the_other(container):
    is_waiting = threading.Event()
    with ThreadPoolExecutor(1) as threads:

        def start_second():
            second = threads.submit(run, 500, cancelled=is_waiting.set)
            assert is_waiting.wait(60)
            assert not second.done()
            return second

        assert run(500, start_second).result() == {}


def test_a_waiting_task_can_be_stopped(container):
    with pytest.raises(GraphError, match="terminated"):
        run(500, lambda: run(500, cancelled=lambda: True))


@pytest.mark.parametrize(
    ("cgroup", "limit_file", "limit", "uses", "spare"),
    [
        ("0::/", "memory.max", 1000, "anon 300\nfile 600\nshmem 100", 500),
        ("0::/", "memory.max", "max", "anon 300", inf),
        ("4:memory:/", "memory/memory.limit_in_bytes", 1000, "total_rss 300\ncache 600", 600),
        ("4:memory:/", "memory/memory.limit_in_bytes", 2**62, "total_rss 300", inf),
    ],
)
def test_the_spare_memory_of_a_container(tmp_path, cgroup, limit_file, limit, uses, spare):
    file = tmp_path / "sys/fs/cgroup" / limit_file
    texts = {tmp_path / "proc/self/cgroup": cgroup, file: limit, file.parent / "memory.stat": uses}
    for path, text in texts.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{text}\n")
    assert container_spare_bytes(tmp_path) == spare
