"""A stand-alone program that makes a virtual environment with the Python that Rayft needs.

    python3 host_environment.py ~/rayft/venv

The setup commands of ``ray up`` run it under the host's own ``python3``, which may be as old as
3.6. It needs no root, and changes nothing outside of the new environment.

A host without that Python gets the build of conda-forge, in the environment's folder ``python``.
Rattler, the conda project's library, installs it, and pip installs Rattler for that moment.

All nodes of a Ray cluster need the same patch release of Python. So ``rayft start-workers`` names
the head's release in the variable ``RELEASE_VARIABLE``, and that release is preferred to any other.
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
RELEASE_VARIABLE = "RAYFT_SETUP_PYTHON_RELEASE"
# Rattler's interface changes between minor versions. Python 3.8 and 3.9 get 0.25.
RATTLER = "py-rattler>=0.25,<0.31"
RATTLER_PYTHON_MIN = (3, 8)
STEP_SECONDS_MAX = 900.0
_PRINT_RELEASE = "import ensurepip, platform, venv; print(platform.python_version())"


class FetchFailed(Exception):
    """Python could not be fetched. The message gives the cause."""


def make_environment(environment: Path, release: str = "") -> None:
    """Make a virtual environment with pip. An interrupted call can be repeated.

    ``release`` is the patch release of Python to use, such as "3.14.2", if the host can get it.
    """
    python = None
    if release:
        try:
            python = _find_or_fetch(environment, release)
        except FetchFailed as error:
            print(f"warning: {error}. Another release of Python {PYTHON_VERSION} is used instead.")
    try:
        python = python or _find_or_fetch(environment, "")
    except FetchFailed as error:
        raise SystemExit(
            f"{error}. Give this host access to conda-forge and to pip's index, or install "
            f"{PYTHON_COMMAND} with its module venv. Then try again."
        ) from None
    _run(python, "-m", "venv", environment)


def _find_or_fetch(environment: Path, release: str) -> Path:
    python = installed_python(os.environ.get("PATH", os.defpath), release)
    if python is not None:
        return python
    version = release or PYTHON_VERSION
    print(f"this host lacks Python {version} or its module venv: fetching it", flush=True)
    try:
        return _fetch_python(environment, version)
    except Exception as error:  # Rattler's errors have no common base
        raise FetchFailed(f"Python {version} could not be fetched: {error}") from None


def installed_python(search_path: str, release: str = "") -> "Path | None":
    """The first Python of the right version that can make environments, and is itself in none.

    An environment's Python may be a fetched one, which is deleted with that environment. If
    ``release`` is given, no other patch release counts.
    """
    for folder in filter(None, search_path.split(os.pathsep)):
        found = shutil.which(PYTHON_COMMAND, path=folder)
        if found is None or (Path(folder).parent / "pyvenv.cfg").exists():
            continue
        own_release = _output_of(found, "-c", _PRINT_RELEASE)
        if own_release is not None and release in ("", own_release):
            return Path(found)
    return None


def _fetch_python(environment: Path, version: str) -> Path:
    if sys.version_info < RATTLER_PYTHON_MIN:
        _continue_under_newer_python()
    environment.mkdir(parents=True, exist_ok=True)
    prefix = environment / "python"
    # The system's temporary directory may be small, or may not allow libraries to be loaded.
    with tempfile.TemporaryDirectory(dir=str(environment)) as folder:
        scratch = Path(folder)
        packages = scratch / "packages"
        options = "--quiet", "--no-cache-dir", "--disable-pip-version-check", "--only-binary=:all:"
        _run(*_pip(scratch), "install", *options, "--target", packages, RATTLER)
        sys.path.insert(0, str(packages))
        asyncio.run(asyncio.wait_for(_install(version, prefix, scratch), STEP_SECONDS_MAX))
    return prefix / "bin" / PYTHON_COMMAND


def _continue_under_newer_python() -> None:
    """Replace this process by the same program under a Python that can run Rattler, or raise."""
    oldest = RATTLER_PYTHON_MIN[1]
    for minor in range(int(PYTHON_VERSION.partition(".")[2]), oldest - 1, -1):
        found = shutil.which(f"python3.{minor}")
        if found is not None and _output_of(found, "--version") is not None:
            sys.stdout.flush()
            os.execv(found, [found, *sys.argv])  # noqa: S606  # our own argument list
    raise FetchFailed(
        f"that needs Python 3.{oldest} or later, such as the system's package python3.12"
    )


def _pip(scratch: Path) -> "list[str | Path]":
    """The command of a pip for this Python. Debian and Ubuntu keep it in a package of its own."""
    if importlib.util.find_spec("ensurepip") is not None:
        _run(sys.executable, "-m", "venv", scratch / "tools")
        return [scratch / "tools/bin/python", "-m", "pip"]
    if importlib.util.find_spec("pip") is not None:
        return [sys.executable, "-m", "pip"]
    return [sys.executable, download_pip_wheel(scratch) / "pip"]


def download_pip_wheel(scratch: Path) -> Path:
    """Download pip's wheel from the system's apt repositories into ``scratch``, without root."""
    (scratch / "lists/partial").mkdir(parents=True)
    apt = "apt-get", "-qq", f"-oDir::State::Lists={scratch}/lists", f"-oDir::Cache={scratch}"
    try:
        _run(*apt, "-oAcquire::Retries=1", "update")
    except subprocess.CalledProcessError:
        # One dead repository fails the command, but the lists of all others have been fetched.
        print("warning: some apt repositories cannot be read, so only the others are used")
    _run(*apt, "download", "python3-pip-whl", directory=scratch)
    _run("dpkg-deb", "--extract", *scratch.glob("*.deb"), scratch / "tools")
    (wheel,) = (scratch / "tools").rglob("pip-*.whl")
    return wheel


async def _install(version: str, prefix: Path, cache: Path) -> None:
    rattler = importlib.import_module("rattler")
    records = await rattler.solve(
        ["conda-forge"],
        [f"python {version}.*", "python-gil"],  # Ray has no build without the GIL
        gateway=rattler.Gateway(cache_dir=cache / "index"),
        virtual_packages=rattler.VirtualPackage.detect(),
    )
    await rattler.install(records, prefix, cache_dir=cache / "archives", show_progress=False)


def _run(*command: "str | Path", directory: "Path | None" = None) -> None:
    subprocess.run(  # noqa: S603  # our own argument list, no shell
        [str(word) for word in command],
        cwd=directory,
        stdin=subprocess.DEVNULL,
        timeout=STEP_SECONDS_MAX,
        check=True,
    )


def _output_of(*command: str) -> "str | None":
    """Run a command and return what it prints, or None if it fails."""
    try:
        output = subprocess.check_output(  # noqa: S603  # our own argument list, no shell
            command, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL, timeout=STEP_SECONDS_MAX
        )
    except (OSError, subprocess.SubprocessError):
        return None
    return output.decode(errors="replace").strip()


if __name__ == "__main__":
    make_environment(Path(sys.argv[1]).absolute(), os.environ.get(RELEASE_VARIABLE, ""))
