"""A virtual environment on each host, whose Python and Ray can be changed as the manual says.

The hosts reach no package index. So their ``pip`` is a stand-in that points the environment at real
packages, which are installed once in ``build/upkeep``.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import sysconfig
import tomllib
from pathlib import Path

from tests.system.cluster.running import ROOT
from tests.system.hosts.rig import Host

__all__ = ["NEWER_PYTHON", "OLDER_RAY", "add_newer_python", "install", "newer_python"]

OLDER_RAY = "2.58.0"
NEWER_PYTHON = "python3.13"  # as in the guide
_PIP = r"""#!/bin/sh -e
cd ~/rayft/venv
python=$(ls lib)
cp ~/"$python.pth" "lib/$python/site-packages/packages.pth"
for script in ray:ray.scripts.scripts rayft:rayft.actors.cli; do
  printf '#!%s\nfrom %s import main\nmain()\n' "$PWD/bin/python" "${script#*:}" > "bin/${script%:*}"
  chmod +x "bin/${script%:*}"
done
"""
_PYTHON = '#!/bin/sh\n[ "$2" != venv ] || set -- "$@" --without-pip\nexec {} "$@"\n'


def newer_python() -> str:
    """The program that NEWER_PYTHON in the environment names, or else the one on the PATH."""
    if not (program := shutil.which(os.environ.get("NEWER_PYTHON") or NEWER_PYTHON)):
        return ""
    asking = [program, "-c", "import sys; print(sys.executable)"]
    return subprocess.run(asking, capture_output=True, text=True).stdout.strip()


def install(host: Host, *, older_ray: bool = False) -> None:
    """Give a host the tests' Python and packages. Its next ``pip`` removes the older Ray."""
    home = host.disk / "rayft"
    python = f"python{sysconfig.get_python_version()}"
    _write_program(home / "bin/pip", _PIP)
    ours = f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})\n"
    (home / f"{python}.pth").write_text(ours)
    host.run("sh", "-c", "python3 -m venv --without-pip rayft/venv && pip")
    if older_ray:
        name = f"ray-{OLDER_RAY}-{python}"
        older = _packages(name, sys.executable, "--no-deps", f"ray=={OLDER_RAY}")
        (home / f"rayft/venv/lib/{python}/site-packages/packages.pth").write_text(
            f"{older}\n{ours}"
        )
    for name in (".bashrc", ".bash_profile"):
        with (home / name).open("a") as file:
            file.write('export PATH="$HOME/rayft/venv/bin:$PATH"\n')


def add_newer_python(host: Host) -> None:
    """Put the newer Python on a host's PATH, and have its packages ready."""
    home = host.disk / "rayft"
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    packages = _packages(f"{project['version']}-{NEWER_PYTHON}", newer_python(), str(ROOT))
    shutil.rmtree(packages / "rayft", ignore_errors=True)  # the checkout's code runs
    (home / f"{NEWER_PYTHON}.pth").write_text(f"{packages}\n")
    _write_program(home / "bin" / NEWER_PYTHON, _PYTHON.format(newer_python()))


def _packages(name: str, python: str, *wanted: str) -> Path:
    folder = ROOT / "build" / "upkeep" / name
    if not folder.exists():
        pip = [sys.executable, "-m", "pip", f"--python={python}", "install", "--no-compile"]
        if shutil.which("uv"):
            pip = ["uv", "pip", "install", f"--python={python}"]
        new = folder.with_name(f"{name}.{os.getpid()}")
        subprocess.run([*pip, "--quiet", f"--target={new}", *wanted], check=True)
        new.rename(folder)
    return folder


def _write_program(file: Path, text: str) -> None:
    file.write_text(text)
    file.chmod(0o755)
