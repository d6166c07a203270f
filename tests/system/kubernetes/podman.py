"""Podman with a store of its own in ``build/``, and the images that ``examples/Dockerfile`` gives.

No registry is asked. The base image stands in for the official one: a minimal system with
conda-forge's build of that Python, and with Rayft's dependencies. It stays in the store until they
change.
"""

import platform
import re
import shlex
import shutil
import subprocess
import tempfile
import tomllib
import zlib
from pathlib import Path

from tests.system.cluster.running import ROOT

STORE = ROOT / "build/kubernetes"
_RUN = f"/run/rayft-pods-{zlib.crc32(bytes(ROOT)):x}"
PODMAN = [
    "podman",
    f"--root={STORE}/containers",
    f"--runroot={_RUN}/containers",
    f"--tmpdir={_RUN}/podman",
    f"--network-config-dir={STORE}/networks",
    "--storage-driver=overlay",
    "--runtime=runc",
    "--cgroup-manager=cgroupfs",
    "--events-backend=none",
]
# Podman's defaults may be above the limits of the tests' own process, and it cannot raise those.
LIMITS = ["--ulimit=nofile=16384:16384", "--ulimit=nproc=16384:16384"]
# The image's pip finds all that it needs installed, setuptools too. It reads this "false" as "off".
_PIP = "[global]\nno-index = true\nno-build-isolation = false\n"
_SYSTEM = "passwd,libstdc++6,netbase,tzdata"  # as in the official image
_SOURCES = ["actors", "bolt", "graph", "rayft", "examples/Dockerfile", "LICENSE"]
_SOURCES += ["examples/docker-entrypoint.sh", "pyproject.toml", "setup.py", "README.md"]


def podman(*arguments: str) -> str:
    done = subprocess.run([*PODMAN, *arguments], capture_output=True, text=True, timeout=900)
    assert done.returncode == 0, f"podman {shlex.join(arguments)}\n{done.stdout}{done.stderr}"
    return done.stdout.strip()


def has_image(name: str) -> bool:
    return subprocess.run([*PODMAN, "image", "exists", name]).returncode == 0


def build_image(commit: str = "") -> str:
    """Build the image of a commit, or of the checkout with its changes, and return its name."""
    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder)
        if commit:
            archive = _git("archive", commit)
        else:
            names = _git("ls-files", "-z", *_SOURCES)
            pack = ["tar", "-c", "--null", "--files-from=-"]
            archive = subprocess.check_output(pack, input=names, cwd=ROOT)
        subprocess.run(["tar", "-x"], input=archive, cwd=source, check=True)
        recipe = source / "examples/Dockerfile"
        name = f"rayft:{_settings(source)['project']['version']}"
        base = _base(source)
        origin = f"origin={zlib.crc32(archive + base.encode()):x}"
        if podman("images", "--quiet", f"--filter=label={origin}", f"--filter=reference={name}"):
            return name
        options = [
            "--quiet",
            f"--label={origin}",
            "--layers=false",
            "--pull-never",
            "--network=none",
            *LIMITS,
        ]
        podman("build", *options, f"--from={base}", f"--file={recipe}", f"--tag={name}", folder)
    podman("image", "prune", "--force")
    return name


def _git(*arguments: str) -> bytes:
    return subprocess.check_output(["git", *arguments], cwd=ROOT)


def _settings(source: Path) -> dict:
    return tomllib.loads((source / "pyproject.toml").read_text("utf-8"))


def base_name(source: Path) -> str:
    """The official image on which the Dockerfile builds, such as ``python:3.14-slim``."""
    (name,) = re.findall(r"(?m)^FROM (\S+)", (source / "examples/Dockerfile").read_text("utf-8"))
    return name


def write_base(source: Path, archive: Path) -> None:
    """Write the files of a stand-in for the base image, with the packages that ``source`` needs."""
    version = base_name(source).removeprefix("python:").removesuffix("-slim")
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder, "root")
        python = Path(folder, "python")
        system = ["mmdebstrap", "--quiet", "--variant=essential", f"--include={_SYSTEM}"]
        system += ["--dpkgopt=force-unsafe-io", "--dpkgopt=path-exclude=/usr/share/doc/*"]
        release = platform.freedesktop_os_release()["VERSION_CODENAME"]
        with subprocess.Popen([*system, release, root]) as bootstrap:
            create = ["micromamba", "create", "--yes", "--quiet", "--channel=conda-forge"]
            create += [f"--prefix={python}", "--relocate-prefix=/usr/local"]
            subprocess.run([*create, f"python={version}", "pip"], check=True)
            install = ["uv", "pip", "install", "--quiet", f"--python={python}/bin/python3"]
            install += ["--compile-bytecode", "--link-mode=copy"]
            install += [f"--target={python}/lib/python{version}/site-packages"]
            subprocess.run([*install, *_packages(source)], check=True)
        assert bootstrap.returncode == 0
        shutil.rmtree(root / "usr/local")
        python.replace(root / "usr/local")
        (root / "etc/pip.conf").write_text(_PIP)
        subprocess.run(["tar", "-cf", archive, "-C", root, "."], check=True)


def _packages(source: Path) -> list[str]:
    settings = _settings(source)
    project = settings["project"]
    wanted = [*project["dependencies"], *project["optional-dependencies"]["s3"]]
    return wanted + settings["build-system"]["requires"]


def _base(source: Path) -> str:
    contents = " ".join([_SYSTEM, base_name(source), *_packages(source)])
    name = f"localhost/base:{zlib.crc32(contents.encode()):x}"
    if not has_image(name):
        with tempfile.TemporaryDirectory() as folder:
            write_base(source, Path(folder, "base.tar"))
            podman("import", "--quiet", f"{folder}/base.tar", name)
    return name
