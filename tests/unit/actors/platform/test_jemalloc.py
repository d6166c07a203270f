"""Programs run with Ray's jemalloc where that is possible, and as they are elsewhere."""

import subprocess
import sys

import pytest
from ray._private.services import JEMALLOC_SO

from rayft.actors.platform.jemalloc import shipped_with_ray, with_jemalloc

pytestmark = pytest.mark.skipif(JEMALLOC_SO is None, reason="this Ray has no jemalloc")

PROBE = [sys.executable, "-I", "-c", "import ctypes; print(hasattr(ctypes.CDLL(None), 'mallctl'))"]


@pytest.fixture(autouse=True)
def plain_environment(monkeypatch) -> None:
    monkeypatch.delenv("LD_PRELOAD", raising=False)
    monkeypatch.delenv("RAY_JEMALLOC_LIB_PATH", raising=False)


def test_the_library_is_found_where_ray_has_it() -> None:
    assert shipped_with_ray() == JEMALLOC_SO


def test_the_program_has_jemalloc_and_that_knows_all_options() -> None:
    done = subprocess.run(
        with_jemalloc(PROBE, JEMALLOC_SO), capture_output=True, text=True, timeout=60
    )
    assert (done.stdout, done.stderr) == ("True\n", "")


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("RAY_JEMALLOC_LIB_PATH", ""),
        ("RAY_JEMALLOC_LIB_PATH", "/no/such/libjemalloc.so"),
        ("LD_PRELOAD", "libtcmalloc.so"),
    ],
)
def test_the_operator_can_do_without_it(monkeypatch, name, value) -> None:
    monkeypatch.setenv(name, value)
    assert with_jemalloc(PROBE, JEMALLOC_SO) == PROBE


@pytest.mark.parametrize("folder", ["my programs", "a:b"])
def test_a_library_whose_path_would_be_split_is_left_out(monkeypatch, tmp_path, folder) -> None:
    library = tmp_path / folder / "libjemalloc.so"
    library.parent.mkdir()
    library.symlink_to(JEMALLOC_SO)
    monkeypatch.setenv("RAY_JEMALLOC_LIB_PATH", str(library))
    assert with_jemalloc(PROBE, JEMALLOC_SO) == PROBE


def test_a_program_that_env_would_take_for_a_variable_runs_as_it_is() -> None:
    assert with_jemalloc(["/opt/v=2/python"], JEMALLOC_SO) == ["/opt/v=2/python"]
