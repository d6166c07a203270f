"""The processes of graph algorithms count against their server's memory limit."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from rayft.actors.database.execution.algorithms import TaskRunner
from rayft.actors.database.execution.memory_pool import MemoryPool
from rayft.actors.platform.process_memory import ProcessMemory
from rayft.graph.cypher.runtime.budget import Budget, QueryLimits
from rayft.graph.errors import GraphError

MIB = 2**20


def test_two_tasks_share_the_limit(monkeypatch):
    pool = MemoryPool(ProcessMemory(), lambda: 0.0, SimpleNamespace(all=list), 1000 * MIB)
    runner = TaskRunner(work_here=0)

    def run(mib, meanwhile=dict):
        graph = SimpleNamespace(sources=())
        job = SimpleNamespace(work=1, memory_bytes=mib * MIB, graph=graph)
        monkeypatch.setattr(runner, "_run_away", lambda *_: meanwhile())
        return runner(job, Budget(QueryLimits(memory_bytes_max=1000 * MIB, memory=pool)))

    assert run(500, lambda: run(200)) == {}
    with pytest.raises(GraphError, match="memory"):
        run(500, lambda: run(500))
    assert run(500) == {}
