"""Places of tests: what a killed test leaves on the disk goes when the next one begins."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.system.cluster.running import ROOT, Place

pytestmark = pytest.mark.extended(needs="subprocesses")

PROGRAM = """
from tests.system.cluster.running import Place
place = Place()
print(place.path, flush=True)
input()
"""


def test_the_place_of_a_killed_test_is_removed() -> None:
    with subprocess.Popen(
        [sys.executable, "-c", PROGRAM],
        cwd=ROOT,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as other:
        assert other.stdout is not None
        left = Path(other.stdout.readline().strip())
        with Place():
            assert left.exists(), "its test is alive"
        other.kill()
    with Place() as place:
        assert place.path.exists() and not left.exists()
