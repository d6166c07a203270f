"""Servers are no likelier victims than the command that they come of."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.system.cluster.running import ROOT

pytestmark = pytest.mark.extended(needs="subprocesses")

PARENT = """
import subprocess, sys
open("/proc/self/oom_score_adj", "w").write("100")
with subprocess.Popen([sys.executable, "-c", sys.argv[1]], stdin=subprocess.PIPE) as child:
    open(f"/proc/{child.pid}/oom_score_adj", "w").write("1000")  # as Ray does
    child.communicate(b"go on")
"""
CHILD = """
from rayft.actors.platform.oom_score import take_oom_score_of_parent
own = open("/proc/self/oom_score_adj")
input()
take_oom_score_of_parent()
print(own.read())
"""


@pytest.mark.sampled(1)
@pytest.mark.skipif(not Path("/proc/self/oom_score_adj").exists(), reason="needs Linux")
@pytest.mark.parametrize("privileged", [True, False])
def test_a_worker_takes_back_what_ray_has_set(privileged: bool) -> None:
    without = ["setpriv", "--bounding-set=-sys_resource", "--inh-caps=-sys_resource"]
    if privileged or os.geteuid():
        without = []
    elif shutil.which("setpriv") is None:
        pytest.skip("needs setpriv (util-linux)")
    program = [*without, sys.executable, "-c", PARENT, CHILD]
    done = subprocess.run(program, cwd=ROOT, capture_output=True, text=True, timeout=60)
    assert done.stdout.strip() == "100", done.stderr
