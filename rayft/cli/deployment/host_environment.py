"""A stand-alone program that makes a virtual environment with the Python that Rayft needs.

    python3 host_environment.py ~/rayft/venv

The setup commands of ``ray up`` run it under the host's own ``python3``, which may be as old as
3.10. It needs no root, and changes nothing outside of the new environment.

A host without that Python gets the build of conda-forge, in the environment's folder ``python``.
Rattler, the conda project's library, installs it, and pip installs Rattler for that moment.
"""

import asyncio
import importlib.util
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

PYTHON_VERSION = "3.14"
PYTHON_COMMAND = f"python{PYTHON_VERSION}"
RATTLER = "py-rattler==0.30.*"  # its interface changes between minor versions
STEP_SECONDS_MAX = 900.0


def make_environment(environment: Path) -> None:
    """Make a virtual environment with pip. An interrupted call can be repeated."""
    python = installed_python(os.environ.get("PATH", os.defpath))
    if python is None:
        print(f"this host lacks {PYTHON_COMMAND} or its module venv: fetching it", flush=True)
        try:
            python = _fetch_python(environment)
        except Exception as error:  # Rattler's errors have no common base
            raise SystemExit(
                f"Python {PYTHON_VERSION} could not be fetched from conda-forge: {error!r}. Give "
                f"this host access to it and to pip's index, or install {PYTHON_COMMAND} with its "
                "module venv. Then try again."
            ) from None
    _run(python, "-m", "venv", environment)


def installed_python(search_path: str) -> Path | None:
    """The first Python of the right version that can make environments, and is itself in none.

    An environment's Python may be a fetched one, which is deleted with that environment.
    """
    for folder in filter(None, search_path.split(os.pathsep)):
        found = shutil.which(PYTHON_COMMAND, path=folder)
        if found is None or (Path(folder).parent / "pyvenv.cfg").exists():
            continue
        try:
            _run(found, "-c", "import ensurepip, venv", is_quiet=True)
        except (OSError, subprocess.SubprocessError):
            continue
        return Path(found)
    return None


def _fetch_python(environment: Path) -> Path:
    environment.mkdir(parents=True, exist_ok=True)
    prefix = environment / "python"
    # The system's temporary directory may be small, or may not allow libraries to be loaded.
    with tempfile.TemporaryDirectory(dir=environment) as folder:
        scratch = Path(folder)
        packages = scratch / "packages"
        options = "--quiet", "--no-cache-dir", "--disable-pip-version-check", "--only-binary=:all:"
        _run(*_pip(scratch), "install", *options, "--target", packages, RATTLER)
        sys.path.insert(0, str(packages))
        asyncio.run(asyncio.wait_for(_install(prefix, scratch), STEP_SECONDS_MAX))
    return prefix / "bin" / PYTHON_COMMAND


def _pip(scratch: Path) -> list[str | Path]:
    """The command of a pip for this Python. Debian and Ubuntu keep it in a package of its own."""
    if importlib.util.find_spec("ensurepip") is not None:
        _run(sys.executable, "-m", "venv", scratch / "tools")
        return [scratch / "tools/bin/python", "-m", "pip"]
    (scratch / "lists/partial").mkdir(parents=True)
    apt = "apt-get", "-qq", f"-oDir::State::Lists={scratch}/lists", f"-oDir::Cache={scratch}"
    _run(*apt, "update")
    _run(*apt, "download", "python3-pip-whl", directory=scratch)
    _run("dpkg-deb", "--extract", *scratch.glob("*.deb"), scratch / "tools")
    (wheel,) = (scratch / "tools").rglob("pip-*.whl")
    return [sys.executable, wheel / "pip"]


async def _install(prefix: Path, cache: Path) -> None:
    rattler = importlib.import_module("rattler")
    records = await rattler.solve(
        ["conda-forge"],
        [f"python {PYTHON_VERSION}.*", "python-gil"],  # Ray has no build without the GIL
        gateway=rattler.Gateway(cache_dir=cache / "index"),
        virtual_packages=rattler.VirtualPackage.detect(),
    )
    await rattler.install(records, prefix, cache_dir=cache / "archives", show_progress=False)


def _run(*command: str | Path, directory: Path | None = None, is_quiet: bool = False) -> None:
    subprocess.run(  # noqa: S603  # our own argument list, no shell
        command,
        cwd=directory,
        stdin=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL if is_quiet else None,
        timeout=STEP_SECONDS_MAX,
        check=True,
    )


if __name__ == "__main__":
    make_environment(Path(sys.argv[1]).absolute())
