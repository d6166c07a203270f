"""Virtual environments on a host: of the last release, or of the checkout.

The hosts reach no package index. So an environment has the tests' own packages, and a link to
Rayft. Its ``pip`` is a stand-in that turns this link to the checkout. As after a real installation,
the files of a running release are then gone. The last release is built once, in
``build/maintenance``.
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

__all__ = ["install", "released_package"]

# It gives the environment $1 the Rayft in the folder $2, whose command is in the module $3.
_FILL = r"""#!/bin/sh -e
ln -sfn "$2" "$1/installed"
(cd "$1"/lib/python*/site-packages && echo "$1/installed" | cat - ~/packages.pth > rayft.pth)
for script in ray:ray.scripts.scripts rayft:$3; do
  file="$1/bin/${script%:*}"
  printf '#!%s\nfrom %s import main\nmain()\n' "$1/bin/python" "${script#*:}" > "$file"
  chmod +x "$file"
done
"""
_PYTHON = f"""#!/bin/sh -e
[ "$2" = venv ] || exec {sys.executable} "$@"
{sys.executable} "$@" --without-pip
echo "fill $3 {ROOT} rayft.cli" > "$3/bin/pip"
chmod +x "$3/bin/pip"
"""


def install(host: Host, *, released: bool = False) -> None:
    """Give a host the command of the tests' Python, and the environment ``~/rayft/venv``."""
    home = host.disk / "rayft"
    python = f"python{sysconfig.get_python_version()}"
    _write_program(home / "bin/fill", _FILL)
    _write_program(home / "bin" / python, _PYTHON)
    packages = f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})"
    (home / "packages.pth").write_text(f"{packages}\n")
    fill = "~/rayft/venv/bin/pip"
    if released:
        fill = f"fill ~/rayft/venv {released_package()} rayft.cli"
    host.run("sh", "-c", f"{python} -m venv ~/rayft/venv && {fill}")
    for name in (".bashrc", ".bash_profile"):
        with (home / name).open("a") as file:
            file.write('export PATH="$HOME/rayft/venv/bin:$PATH"\nunset PYTHONPATH\n')


def released_package() -> Path:
    """A folder with the package of the last release, without its dependencies."""
    folder = ROOT / "build" / "maintenance" / LAST_RELEASE
    if not folder.exists():
        pip = [sys.executable, "-m", "pip", "install"]
        if shutil.which("uv"):
            pip = ["uv", "pip", "install", f"--python={sys.executable}"]
        new = folder.with_name(f"{folder.name}.{os.getpid()}")
        with tempfile.TemporaryDirectory() as source:
            archive = subprocess.check_output(["git", "archive", LAST_RELEASE], cwd=ROOT)
            subprocess.run(["tar", "-x"], input=archive, cwd=source, check=True)
            subprocess.run([*pip, "--quiet", "--no-deps", f"--target={new}", source], check=True)
        new.rename(folder)
    return folder


def _write_program(file: Path, text: str) -> None:
    file.write_text(text)
    file.chmod(0o755)
