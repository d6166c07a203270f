"""Virtual environments on a host: of the last release, or of the checkout.

The hosts reach no package index. So an environment points at packages outside, and its ``pip`` is a
stand-in. The checkout has the tests' own packages. The last release runs under the system's Python
with an older Ray, and its packages are installed once in ``build/upkeep``.
"""

import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path

from tests.queries.regression.versions import LAST_RELEASE
from tests.system.cluster.running import ROOT
from tests.system.hosts.rig import Host

__all__ = ["OLDER_RAY", "install"]

OLDER_RAY = "2.58.0"
_SYSTEM_PYTHON = "/usr/bin/python3"
# It fills the environment $1 with the packages that the path file $2 names.
_FILL = r"""#!/bin/sh -e
cp "$2" "$1"/lib/python*/site-packages
for script in ray:ray.scripts.scripts rayft:rayft.cli; do
  file="$1/bin/${script%:*}"
  printf '#!%s\nfrom %s import main\nmain()\n' "$1/bin/python" "${script#*:}" > "$file"
  chmod +x "$file"
done
"""
_PYTHON = f"""#!/bin/sh -e
[ "$2" = venv ] || exec {sys.executable} "$@"
{sys.executable} "$@" --without-pip
echo "fill $3 ~/checkout.pth" > "$3/bin/pip"
chmod +x "$3/bin/pip"
"""


def install(host: Host, *, released: bool = False) -> None:
    """Give a host the command of the tests' Python, and the environment ``~/rayft/venv``."""
    home = host.disk / "rayft"
    python = f"python{sysconfig.get_python_version()}"
    _write_program(home / "bin/fill", _FILL)
    _write_program(home / "bin" / python, _PYTHON)
    packages = f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})"
    (home / "checkout.pth").write_text(f"{ROOT}\n{packages}\n")
    if released:
        (home / "released.pth").write_text(f"{_released_packages()}\n")
        make = f"{_SYSTEM_PYTHON} -m venv --without-pip ~/rayft/venv"
        host.run("sh", "-c", f"{make} && fill ~/rayft/venv ~/released.pth")
    else:
        host.run("sh", "-c", f"{python} -m venv ~/rayft/venv && ~/rayft/venv/bin/pip")
    for name in (".bashrc", ".bash_profile"):
        with (home / name).open("a") as file:
            file.write('export PATH="$HOME/rayft/venv/bin:$PATH"\nunset PYTHONPATH\n')


def _released_packages() -> Path:
    system = Path(_SYSTEM_PYTHON).resolve().name
    folder = ROOT / "build" / "upkeep" / f"{LAST_RELEASE}-{system}-ray-{OLDER_RAY}"
    if not folder.exists():
        python = f"--python={_SYSTEM_PYTHON}"
        pip = [sys.executable, "-m", "pip", python, "install", "--no-compile"]
        if shutil.which("uv"):
            pip = ["uv", "pip", "install", python]
        new = folder.with_name(f"{folder.name}.{os.getpid()}")
        with tempfile.TemporaryDirectory() as source:
            archive = subprocess.check_output(["git", "archive", LAST_RELEASE], cwd=ROOT)
            subprocess.run(["tar", "-x"], input=archive, cwd=source, check=True)
            wanted = [source, f"ray=={OLDER_RAY}"]
            subprocess.run([*pip, "--quiet", f"--target={new}", *wanted], check=True)
        new.rename(folder)
    return folder


def _write_program(file: Path, text: str) -> None:
    file.write_text(text)
    file.chmod(0o755)
