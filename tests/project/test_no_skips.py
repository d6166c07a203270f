"""In CI, a skipped test fails."""

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.extended(needs="subprocesses")

TESTS = """
import pytest
@pytest.mark.skipif(True, reason="needs the command sshd")
def test_marked(): ...
def test_called(): pytest.skip("Java is not here")
def test_expected(): pytest.skip("not applicable")
"""


def test_only_expected_skips_pass(tmp_path: Path) -> None:
    (tmp_path / "test_some.py").write_text(TESTS)
    (tmp_path / "test_whole.py").write_text("import pytest\npytest.importorskip('absent')")
    command = [sys.executable, "-m", "pytest", "-q", "-p", "tests.support.no_skips", str(tmp_path)]
    command += ["--continue-on-collection-errors", f"--rootdir={tmp_path}"]
    root = Path(__file__).parents[2]
    done = subprocess.run(command, cwd=root, capture_output=True, text=True, timeout=120)
    assert "1 failed, 1 skipped, 2 errors" in done.stdout
