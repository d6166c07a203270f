"""Rayft as its users have it: installed from a wheel, outside the checkout.

The environment's other packages are those of the tests' own, which it finds by a path file. A
``.pth`` file is not read in a directory that another one names, so an editable installation of the
checkout is not seen.
"""

import shutil
import subprocess
import sys
import tomllib
import venv
from collections.abc import Iterable
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from running import ROOT, Command, Place

__all__ = [
    "Installed",
    "build_wheel",
    "copy_of_checkout",
    "copy_of_release",
    "install",
    "install_release",
    "new_environment",
    "pip_install",
]

SECONDS_MAX = 300
# Ray gives itself 30 s to start, which a busy machine may well take.
RAY_START_TRIES = 3
RAY_TOO_SLOW = "timed out during startup"
_SOURCES = ("actors", "bolt", "graph", "rayft")
_SOURCES += ("pyproject.toml", "setup.py", "README.md", "LICENSE")


def install(directory: Path, wheel: Path | None = None) -> Path:
    """The interpreter of a new environment with this wheel; None: one built from the checkout."""
    python = new_environment(directory)
    pip_install(python, wheel or build_wheel(copy_of_checkout(directory / "source")))
    return python


def new_environment(directory: Path) -> Path:
    """The interpreter of a new environment that has everything but Rayft."""
    environment = directory / "environment"
    venv.create(environment, symlinks=True)
    (packages,) = environment.glob("lib/python*/site-packages")
    ours = [path for path in sys.path if Path(path).name in ("site-packages", "dist-packages")]
    (packages / "tests.pth").write_text("\n".join([*ours, ""]))
    return environment / "bin" / "python"


def install_release(commit: str, directory: Path) -> Path:
    """The interpreter of a new environment with a release, whose files are in ``release``."""
    source = copy_of_release(commit, directory / "release")
    python = install(directory, build_wheel(source))
    declared = tomllib.loads((source / "pyproject.toml").read_text())["project"]["dependencies"]
    for dropped in (one for one in declared if not _is_installed(Requirement(one).name)):
        pip_install(python, dropped)
    return python


def _is_installed(package: str) -> bool:
    return any(metadata.distributions(name=package))


def pip_install(python: Path, *what: Path | str) -> None:
    """Install Rayft, in the place of the version that the environment has."""
    # pip would take the tests' own installation, which the path file shows it, for this one.
    (others,) = python.parents[1].glob("lib/python*/site-packages/tests.pth")
    paths = others.read_text()
    there = list(others.parent.glob("rayft-*.dist-info"))
    others.write_text(paths if there else "")
    # Compiled once, not by each of the processes that start at the same time.
    _pip(["--python", str(python), "install", "--compile", "--no-deps", *map(str, what)])
    others.write_text(paths)


def copy_of_checkout(source: Path) -> Path:
    """What a build needs, because building leaves things behind."""
    source.mkdir()
    for name in _SOURCES:
        whole = ROOT / name
        if whole.is_dir():
            ignored = shutil.ignore_patterns("__pycache__")
            shutil.copytree(whole, source / name, symlinks=True, ignore=ignored)
        else:
            shutil.copy(whole, source)
    return source


def copy_of_release(commit: str, source: Path) -> Path:
    """The files of a release, from the repository's history. Skips the test without them."""
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True)
    if archive.returncode:
        pytest.skip(f"the repository's history lacks the release {commit}")
    source.mkdir(exist_ok=True)
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=source, check=True)
    return source


def build_wheel(source: Path) -> Path:
    shutil.rmtree(source / "dist", ignore_errors=True)
    _pip(["wheel", "--no-deps", "--wheel-dir", str(source / "dist"), str(source)])
    (wheel,) = (source / "dist").glob("rayft-*.whl")
    return wheel


def _pip(arguments: Iterable[str]) -> None:
    command = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS_MAX)
    assert done.returncode == 0, done.stdout + done.stderr


class Installed(Place):
    """A place whose commands and programs run in such an environment."""

    def __init__(self, python: Path) -> None:
        super().__init__()
        self.python = python

    def environment(self) -> dict[str, str]:
        inherited = super().environment()
        del inherited["PYTHONPATH"]
        search = f"{self.python.parent}:{inherited['PATH']}"
        return {**inherited, "PATH": search, "VIRTUAL_ENV": str(self.python.parent.parent)}

    def run(self, *flags: str, data: Path | None = None, folder: str = "") -> Command:
        """``memgraph_ha`` of that environment."""
        script = str(self.python.parent / "memgraph_ha")
        directory = f"--durability_directory={data or self.data}"
        return self.run_program([script, *flags, directory], folder)

    def check(
        self, name: str, text: str, *arguments: str, ray: str = "", seconds: float = 120.0
    ) -> str:
        """What a program says that must end well, and in time.

        ``ray``: the Ray cluster that the program's ``ray.init()`` joins; it starts one otherwise.
        """
        file = self.path / f"{name}.py"
        file.write_text(text)
        for tries_left in reversed(range(RAY_START_TRIES)):
            address = ["env", f"RAY_ADDRESS={ray}"] if ray else []
            program = self.run_program([*address, str(self.python), str(file), *arguments])
            status = program.wait(seconds)
            if status == 0 or not tries_left or RAY_TOO_SLOW not in program.output:
                break
        assert status == 0, program.output
        return program.output
