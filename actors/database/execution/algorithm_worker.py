"""The program that runs a server's heavy graph algorithms, one after the other.

Its standard input is a socket to the server (``algorithm_process.py``), and both sides send
pickles. A request is a job with its memory limit in bytes. The answer is any number of floats,
which tell the progress, and then an ``Outcome``, or the traceback of a failure as text. The program
ends when the socket closes.

During an upgrade, a server starts the program that is installed, which may be newer. So this
module's name and its messages must stay.
"""

import os
import pickle
import signal
import socket
import sys
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from io import BufferedIOBase
from traceback import format_exception
from typing import Any

from rayft.actors.platform import driver_without_pandas, oom_score, prctl  # noqa: F401  # first
from rayft.graph.algorithms.catalogue import Job, run_here
from rayft.graph.cypher.runtime.budget import Budget, QueryLimits
from rayft.graph.errors import GraphError

NICENESS = 10  # a lower priority than that of a server
PROGRESS_SECONDS = 0.2

# The result's columns with the bytes that the job was charged, or the error for the client.
Outcome = tuple[Mapping[str, Any], int] | GraphError


def _budget_of(memory_bytes_max: int) -> Budget:
    return Budget(QueryLimits(memory_bytes_max=max(memory_bytes_max, 1)))


def _outcome_of(job: Job, budget: Budget) -> Outcome:
    try:
        return run_here(job, budget), budget.used_bytes
    except GraphError as error:
        return error


def send(stream: BufferedIOBase, message: object) -> None:
    pickle.dump(message, stream, protocol=5)  # this protocol makes no copy of an array
    stream.flush()


def _answer(stream: BufferedIOBase, thread: ThreadPoolExecutor) -> None:
    job, memory_bytes_max = pickle.load(stream)  # noqa: S301  # from the parent process
    budget = _budget_of(memory_bytes_max)
    running = thread.submit(_outcome_of, job, budget)
    while wait([running], PROGRESS_SECONDS).not_done:
        send(stream, float(budget.progress))
    failure = running.exception()
    send(stream, "".join(format_exception(failure)) if failure else running.result())


def _main() -> None:
    prctl.end_with_parent(signal.SIGKILL)
    oom_score.be_killed_first()
    with suppress(OSError):
        os.nice(NICENESS)
    stream = socket.socket(fileno=sys.stdin.fileno()).makefile("rwb")
    thread = ThreadPoolExecutor(1)
    with suppress(EOFError, ConnectionError):
        while True:
            _answer(stream, thread)
    os._exit(0)  # an ordinary exit would wait for the algorithm's thread


if __name__ == "__main__":
    _main()
