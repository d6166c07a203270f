"""A test that hangs ends the run with its stack, also where its timeout cannot interrupt it."""

import shlex
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.extended(needs="subprocesses")

HANGING = """
import time
from contextlib import suppress

def test_that_swallows_its_timeout():
    while True:
        with suppress(BaseException):
            time.sleep(1)
"""


@pytest.mark.slow
def test_a_test_that_outlives_its_timeout_is_ended(tmp_path: Path) -> None:
    conftest = (Path(__file__).parents[1] / "conftest.py").read_text("utf-8")
    (tmp_path / "conftest.py").write_text(f"{conftest}\nGRACE_SECONDS = 0.2\n", "utf-8")
    (tmp_path / "test_hanging.py").write_text(HANGING, "utf-8")
    command = [sys.executable, "-m", "pytest", "-q", "--timeout=0.1"]
    command += ["-o", f"pythonpath={shlex.quote(str(Path(__file__).parents[2]))}"]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)
    assert ended.returncode == 1
    assert "in test_that_swallows_its_timeout" in ended.stderr
