"""A real process gives back the memory that it has freed, although a few objects in it survive."""

import platform
import subprocess
import sys

import pytest
from ray._private.services import JEMALLOC_SO

from rayft.actors.platform import process_memory
from rayft.actors.platform.jemalloc import with_jemalloc

pytestmark = pytest.mark.extended(needs="subprocesses")

PROGRAM = """
import runpy, sys

memory = runpy.run_path(sys.argv[1])["RealMemory"]()
before = memory.resident_bytes()
texts = ["x" * 1000 + str(number) for number in range(50_000)]
grown = memory.resident_bytes() - before
survivors, texts = texts[::1000], None
memory.trim()
print((memory.resident_bytes() - before) / grown)
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="other C libraries cannot be trimmed")
@pytest.mark.parametrize("library", [None, JEMALLOC_SO], ids=["glibc", "jemalloc"])
def test_survivors_hold_on_to_little(library) -> None:
    command = with_jemalloc([sys.executable, "-I", "-c", PROGRAM, process_memory.__file__], library)
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=True)
    assert float(done.stdout) < 0.2


ARRAYS = """
import resource, runpy, sys

runpy.run_path(sys.argv[1])["RealMemory"]()
before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
for _ in range(20):
    len(b"x" * SIZE)
faults = resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before
print(faults * resource.getpagesize() / SIZE)
""".replace("SIZE", str(16 * 2**20))


@pytest.mark.skipif(JEMALLOC_SO is None, reason="this Ray has no jemalloc")
def test_the_pages_of_a_freed_array_are_used_again() -> None:
    command = [sys.executable, "-I", "-c", ARRAYS, process_memory.__file__]
    done = subprocess.run(
        with_jemalloc(command, JEMALLOC_SO), capture_output=True, timeout=120, check=True
    )
    assert float(done.stdout) < 10, "too many of the 20 arrays got new pages"


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has transparent huge pages")
def test_a_server_gets_no_huge_pages() -> None:
    program = (
        "from rayft.actors.platform.process_memory import RealMemory; RealMemory(); "
        "print(open('/proc/self/status').read())"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=120)
    assert b"THP_enabled:\t0" in done.stdout, done


CYCLES = """
import gc, runpy, sys, weakref

runpy.run_path(sys.argv[1])["RealMemory"]()
gc.collect()
searches = []
gc.callbacks.append(lambda phase, _: searches.append(phase))
for _ in range(20):
    in_progress = [[] for _ in range(5_000)]
    del in_progress
print(len(searches))

class Cycle:
    def __init__(self):
        self.itself = self

living = weakref.WeakSet()
for _ in range(200_000):
    living.add(Cycle())
print(len(living))
"""


def test_passing_objects_cause_no_search_for_cycles_and_cycles_do_not_pile_up():
    command = [sys.executable, "-I", "-c", CYCLES, process_memory.__file__]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=True)
    searches, cycles_left = map(int, done.stdout.split())
    assert searches == 0
    assert cycles_left < 40_000
