"""Idle databases cost a server nothing: its work is counted with few of them and with many."""

import gc
import sys
from collections.abc import Callable
from typing import Any

import pytest
from little_cluster import LittleCluster

from rayft.actors.base import limits
from rayft.actors.database.databases.changes import CreateDatabase, encode_change
from rayft.actors.database.databases.directory import DatabaseRecord, DirectoryChange
from rayft.actors.database.rpc import requests
from rayft.actors.database.storage import block_table
from rayft.actors.database.storage.snapshots import mark_of
from rayft.graph.cypher.codegen import ALWAYS
from rayft.graph.storage.store import Root

pytestmark = pytest.mark.extended(needs="whole servers")

FEW, MANY = 130, 650  # both fill the page of the default database


def checkpoint(cluster: LittleCluster) -> None:
    server = cluster.leader()
    server.assembly.machine_thread.save_now(server.machine.replica.applied_index)
    cluster.settle()
    assert mark_of(server.assembly.snapshots.names()[-1])[0] == server.machine.replica.applied_index


def cluster_with(count: int) -> LittleCluster:
    """A server with ``count`` stored databases, each with blocks of its own."""
    cluster = LittleCluster(1, log_size_snapshot_threshold=1_000)
    cluster.write("CREATE ({n: 0})")
    databases = cluster.leader().machine.replica.databases
    records = tuple(DatabaseRecord(number, f"db{number}") for number in range(1, count + 1))
    databases.change(DirectoryChange(records))
    for record in records:
        root = databases.default.view().fork()
        root.next_node_id += record.number
        databases.get(record.number).reset(record, root)
    checkpoint(cluster)
    cluster.pass_time(0.2)
    assert len(databases.open) == 2  # the default one and system
    return cluster


def lines_run(work: Callable[[], object]) -> int:
    lines = 0

    def trace(*_: Any) -> Any:
        nonlocal lines
        lines += 1
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        work()
    finally:
        sys.settrace(before)
    return lines


def work_beside(count: int) -> tuple[int, int, int]:
    """The lines that sweeps run, and the lines and the bytes of a checkpoint after one write."""
    cluster = cluster_with(count)
    files = cluster.leader().disk.files
    for _ in range(2):  # the first checkpoint reads directories that the next one has verified
        cluster.write("MATCH (n) SET n.n = n.n + 1")
        before = set(files)
        lines = lines_run(lambda: checkpoint(cluster))
    written = sum(len(files[path]) for path in files.keys() - before if "snapshots/" in path)
    cluster.now += 10.0  # so that the rarer chores are due
    return lines_run(lambda: cluster.pass_time(0.1)), lines, written


def test_sweeps_and_checkpoints_do_no_work_for_idle_databases(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "OPEN_DATABASES_MIN", 0)
    monkeypatch.setattr(block_table, "REPEATED_ROWS_MIN", FEW)
    few, many = work_beside(FEW), work_beside(MANY)
    # One line or byte for each database would be too much. Each page of 128 may have some.
    for a, b, copies in zip(few, many, (1, 1, 3), strict=True):  # with the spare and the parity
        assert a > 0 and b - a < copies * (MANY - FEW), (few, many)


def test_a_closed_database_is_freed_without_the_garbage_collector(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "OPEN_DATABASES_MIN", 0)
    monkeypatch.setattr(limits, "DATABASE_IDLE_SECONDS", 0.5)
    cluster = LittleCluster(1, log_size_snapshot_threshold=1_000)
    cluster.ask(requests.ChangeDatabases, change=encode_change(CreateDatabase("one")))
    database = cluster.leader().machine.replica.databases.named("one")
    cluster.leader().machine.executor.binder.engine(database.record).code_generation = ALWAYS
    gc.disable()
    try:
        cluster.write("UNWIND range(1, 3) AS i CREATE ({x: rand()})", database="one")
        uuid = database.head.database
        checkpoint(cluster)
        assert cluster.pass_time(2.0, lambda: not database.is_open)
        assert not any(type(one) is Root and one.database == uuid for one in gc.get_objects())
    finally:
        gc.enable()
