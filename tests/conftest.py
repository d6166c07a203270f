"""What holds for all tests: no example fails for the time that it takes, no test runs for ever,
bytecode is kept, and files that share a database run one after the other.

The tests start hundreds of processes. Where the environment forbids Python to keep what it has
compiled (``PYTHONDONTWRITEBYTECODE``), each would compile the whole project again.
"""

import faulthandler
import fcntl
import gc
import json
import os
import resource
import runpy
import signal
import sys
from contextlib import ExitStack, suppress
from functools import lru_cache
from pathlib import Path
from time import monotonic

import pytest
from hypothesis import settings
from hypothesis.internal.conjecture import providers

pytest_plugins = ["pytester", "tests.support.sampling", "tests.support.tiers"]

os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

# The idle threads of OpenBLAS spin, on cores that other tests need.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")

# macOS allows 256 open files, and the servers of past tests keep theirs until they are collected.
_soft, _hard = resource.getrlimit(resource.RLIMIT_NOFILE)
if 0 <= _soft < 4096 <= _hard:
    resource.setrlimit(resource.RLIMIT_NOFILE, (4096, _hard))

# ``make fuzz`` and ``make randomized`` try new examples each time. All other runs repeat a few.
# A test that needs more than these few has a number of its own.
settings.register_profile("fuzz", deadline=None, max_examples=500, derandomize=False)
settings.register_profile("randomized", deadline=None, max_examples=50, derandomize=False)
settings.register_profile("quick", deadline=None, max_examples=25, derandomize=True)
settings.load_profile("quick")

# Hypothesis parses the project's modules, to use their literals in examples. That costs each
# process seconds, and seeded examples would change with every commit. It has no setting against it.
if hasattr(providers, "_EMPTY_CONSTANTS"):
    providers._get_local_constants = lambda: providers._EMPTY_CONSTANTS
    providers._get_imported_constants = lambda modules: providers._EMPTY_CONSTANTS

# With ``--dist loadfile`` each file goes to one process; those of this folder go to the same one.
ONE_DATABASE = "tests/system/cluster/one_database/"

# How long a test may go on after its timeout.
GRACE_SECONDS = 30
STDERR = pytest.StashKey[int]()


def pytest_addoption(parser):
    parser.addoption("--cores", type=int, help="use the defaults of a host with this many cores")
    parser.addoption(
        "--settings", type=json.loads, help="of the engine, as JSON (tests/queries/randomized)"
    )


def pytest_configure(config):
    config.stash[STDERR] = os.dup(2)  # output is not captured yet
    if cores := config.getoption("cores"):
        folder = Path(__file__).parent / "support/large_host"
        paths = filter(None, [str(folder), os.environ.get("PYTHONPATH")])
        os.environ.update(RAYFT_TEST_CORES=str(cores), PYTHONPATH=os.pathsep.join(paths))
        runpy.run_path(str(folder / "sitecustomize.py"))
    if settings := config.getoption("settings"):
        from tests.queries.randomized.settings import applied

        config.add_cleanup((stack := ExitStack()).close)
        stack.enter_context(applied(settings))


def pytest_collection():
    gc.disable()  # nearly all that the collection makes stays to the end
    from tests.support.confinement import check_confinement  # it must follow ``--cores``

    check_confinement()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    """One process at a time imports a file of tests, so that only the first one compiles it."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open("rb") as file:
        with suppress(OSError):  # NFS locks only files that are open for writing
            fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    """In a parallel run, spread the files that start clusters among the other files.

    Clusters often wait, and other tests then use the cores. The run ends with short files.
    """
    if not hasattr(config, "workerinput"):
        return
    clusters = dict.fromkeys(item.path for item in items if item.get_closest_marker("cluster"))
    others = dict.fromkeys(item.path for item in items if item.path not in clusters)
    positions = {path: number / len(others) for number, path in enumerate(others)}
    positions |= {path: 0.7 * number / len(clusters) for number, path in enumerate(clusters)}
    items.sort(key=lambda item: positions[item.path])


def pytest_collection_finish():
    """Keep the collected tests from the garbage collector, which would visit them in each test."""
    gc.freeze()
    gc.enable()


@pytest.hookimpl(optionalhook=True)
def pytest_timeout_set_timer(item, settings):
    """End the process, with the stacks of its threads, if a test outlives its timeout.

    The timeout itself is only an exception. It does not reach C code, Hypothesis and asyncio catch
    it, and the clean-up behind it may wait again. This timer needs nothing of the interpreter.
    """
    _set_timer(settings.timeout + GRACE_SECONDS, item.config.stash[STDERR], int(monotonic()))


@lru_cache(maxsize=1)
def _set_timer(seconds, file, current_second):
    """Tests that begin in the same second share a timer, because each timer starts a thread."""
    faulthandler.dump_traceback_later(seconds, exit=True, file=file)


def pytest_sessionfinish():
    faulthandler.cancel_dump_traceback_later()


@pytest.fixture(autouse=True)
def signals_restored():
    """Commands set handlers and a listener for their process's life, which here is not theirs."""
    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
    yield
    if any(signal.getsignal(number) is not handler for number, handler in handlers.items()):
        signal.set_wakeup_fd(-1)
        for number, handler in handlers.items():
            signal.signal(number, handler)


@pytest.fixture
def operators_only(monkeypatch):
    """For tests of how the operators work: no statement is run by a generated function."""
    from rayft.graph.cypher.codegen import NEVER
    from rayft.graph.engine import Engine

    monkeypatch.setattr(Engine, "code_generation", NEVER)


@pytest.fixture
def lone_surrogates(monkeypatch):
    """For tests of stored strings: writes take lone surrogates, which released data may have."""
    from rayft.graph.storage import write_set
    from rayft.graph.storage.base import keys

    for module in (keys, write_set):
        monkeypatch.setattr(module, "utf8_bytes", lambda s: len(s.encode("utf-8", "surrogatepass")))


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config, log):
    from xdist.scheduler import LoadFileScheduling

    class ByFileOrDatabase(LoadFileScheduling):
        def _split_scope(self, nodeid):
            return ONE_DATABASE if nodeid.startswith(ONE_DATABASE) else super()._split_scope(nodeid)

    return ByFileOrDatabase(config, log) if config.getvalue("dist") == "loadfile" else None
