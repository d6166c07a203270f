"""Runs one mix of long and short work: ``python -P waits.py SOURCE MIX DIRECTORY``.

It prints the longest time in seconds that a short statement took, or had waited for at the end,
or ``inf`` if a statement has failed.
This file uses only public names, so it runs on every release.
"""

import os
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

WORK = "UNWIND range(1, $n) AS a UNWIND range(1, 1000) AS b RETURN sum(size(toString(a * b) + 'x'))"
# It computes, builds a list of 20 MiB, and keeps that while it computes again.
LATE_LIST = (
    f"CALL () {{ {WORK} AS before }} "
    "WITH [i IN range(1, 300000) | 'name ' + toString(before + i)] AS names "
    f"CALL () {{ {WORK} AS after }} RETURN names[after % 1000]"
)
SHORT = 200
ENDLESS = 1_000_000
HEAD_START_SECONDS = 6
PATIENCE_SECONDS = 15


class Clients:
    """Threads that use one database, and the times of their short statements."""

    def __init__(self, db):
        self.db = db
        self._spans = []
        self._short = []

    def run_long(self, *texts):
        for text in texts:
            threading.Thread(target=lambda text=text: self.db.query(text, n=ENDLESS).all()).start()
        time.sleep(HEAD_START_SECONDS)

    def run_short(self, work, times=1):
        def repeat():
            for _ in range(times):
                span = [time.monotonic(), None]
                self._spans.append(span)
                work()
                span[1] = time.monotonic()

        self._short.append(threading.Thread(target=repeat))
        self._short[-1].start()

    def longest_wait(self):
        deadline = time.monotonic() + PATIENCE_SECONDS
        for thread in self._short:
            thread.join(max(0, deadline - time.monotonic()))
        return max((ended or time.monotonic()) - began for began, ended in self._spans)


def same_text_with_small_parameters(clients):
    clients.run_long(WORK)
    for _ in range(12):
        clients.run_short(lambda: clients.db.query(WORK, n=SHORT).all())


def new_statement_beside_reports(clients):
    clients.run_long(*(f"{WORK} AS report{number}" for number in range(4)))
    clients.run_short(lambda: clients.db.query(WORK, n=SHORT).all())


def writes_beside_reports(clients):
    db = clients.db
    db.query("CREATE INDEX FOR (n:N) ON (n.id)")
    db.query("UNWIND range(1, 100000) AS i CREATE (:N {id: i, v: 0})")
    clients.run_long(*(f"{WORK} AS report{number}" for number in range(4)))
    bulk = "MATCH (n:N) SET n.v = reduce(s = n.v, i IN range(1, 5) | size(toString(n.id + s)))"
    clients.run_short(lambda: db.query(bulk))
    clients.run_short(lambda: db.query("MATCH (n:N {id: 7}) SET n.v = n.v + 1"), times=50)


def transactions_beside_single_statements(clients):
    def second_statement(transaction):
        transaction.query("RETURN 1").all()
        transaction.query(WORK, n=SHORT).all()

    for _ in range(6):
        clients.run_short(lambda: clients.db.execute_read(second_statement), times=1_000)
        clients.run_short(lambda: clients.db.query(WORK, n=SHORT).all(), times=1_000)


def burst_that_needs_memory_late(clients):
    """The burst's statements are not timed, but the mix fails if one of them does."""
    db = clients.db
    began = time.process_time()
    db.query(WORK, n=5 * SHORT).all()
    size = round(0.3 * 5 * SHORT / (time.process_time() - began))
    with ThreadPoolExecutor(24) as pool:
        burst = [pool.submit(lambda: db.query(LATE_LIST, n=size).all()) for _ in range(24)]
        clients.run_short(lambda: db.query(WORK, n=SHORT // 10).all(), times=20)
        for statement in burst:
            statement.result()


OPTIONS = {burst_that_needs_memory_late: {"memory_limit_mib": 400}}
MIXES = (
    same_text_with_small_parameters,
    new_statement_beside_reports,
    writes_beside_reports,
    transactions_beside_single_statements,
    burst_that_needs_memory_late,
)


def fail(error):
    traceback.print_exception(error)
    print("inf", flush=True)
    os._exit(1)


if __name__ == "__main__":
    source, number, directory = sys.argv[1:]
    sys.path.insert(0, source)
    import rayft

    assert rayft.__file__.startswith(source)
    threading.excepthook = lambda raised: fail(raised.exc_value)
    mix = MIXES[int(number)]
    clients = Clients(rayft.open(directory, **OPTIONS.get(mix, {})))
    try:
        mix(clients)
    except rayft.QueryError as error:
        fail(error)
    print(clients.longest_wait(), flush=True)
    os._exit(0)  # the long statements are still running
