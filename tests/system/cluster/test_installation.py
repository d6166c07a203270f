"""Every way of installing Rayft gives the same package, also where a release was before."""

import subprocess
import sys
import zipfile
from pathlib import Path

import pytest
from installed import (
    build_wheel,
    copy_of_checkout,
    copy_of_release,
    new_environment,
    pip_install,
)
from running import ROOT

from tests.queries.regression.versions import LAST_RELEASE

pytestmark = pytest.mark.slow  # each test builds packages


def run(*command: str | Path, directory: Path) -> str:
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=280)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def contents(wheel: Path) -> set[str]:
    with zipfile.ZipFile(wheel) as archive:
        return {name for name in archive.namelist() if ".dist-info/" not in name}


def expected() -> set[str]:
    def below(folder: Path, pattern: str) -> set[str]:
        return {path.relative_to(folder).as_posix() for path in folder.glob(pattern)}

    files = below(ROOT / "rayft", "page/**/*.*") | below(ROOT / "rayft", "**/*.py")
    files.add("py.typed")
    for top in ("actors", "bolt", "graph"):
        files |= below(ROOT, f"{top}/**/*.py")
    return {f"rayft/{name}" for name in files}


def check_commands(python: Path, directory: Path) -> None:
    """The command runs, and the user's own module goes before ours."""
    directory.mkdir()
    assert "--server_id" in run(python.with_name("memgraph_ha"), "--help", directory=directory)
    (directory / "actors.py").write_text("print('own')")
    assert run(python, "-c", "import rayft, actors", directory=directory) == "own\n"
    assert "own\n" not in run(python, "-m", "rayft", "--help", directory=directory)


def test_a_wheel_from_files_without_links_beside_an_old_build(tmp_path: Path) -> None:
    source = copy_of_checkout(tmp_path / "source")
    for top in ("actors", "bolt", "graph"):  # as git writes a link where there are none
        (source / "rayft" / top).unlink()
        (source / "rayft" / top).write_text(f"../{top}")
    (source / "build/lib/graph").mkdir(parents=True)
    (source / "build/lib/graph/__init__.py").touch()
    assert contents(build_wheel(source)) == expected()


def test_a_wheel_from_the_source_distribution(tmp_path: Path) -> None:
    pytest.importorskip("build.__main__")
    source = copy_of_checkout(tmp_path / "source")
    run(sys.executable, "-m", "build", source, directory=tmp_path)  # builds one from the other
    (wheel,) = source.glob("dist/*.whl")
    assert contents(wheel) == expected()


def test_from_a_git_url(tmp_path: Path) -> None:
    source = copy_of_checkout(tmp_path / "source")
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.org"]
    for words in (["init"], ["add", "."], ["commit", "-m", "All"]):
        run(*git, *words, directory=source)
    python = new_environment(tmp_path)
    pip_install(python, f"git+file://{source}")
    check_commands(python, tmp_path / "elsewhere")


def test_an_editable_installation_of_a_release_after_git_pull(tmp_path: Path) -> None:
    python = new_environment(tmp_path)
    source = copy_of_release(LAST_RELEASE, tmp_path / "source")
    pip_install(python, "--editable", source)
    source.rename(tmp_path / "former")
    copy_of_checkout(source)
    assert "--server_id" in run(python.with_name("memgraph_ha"), "--help", directory=tmp_path)
    pip_install(python, "--editable", source)
    assert "--server_id" in run(python.with_name("rayft"), "--help", directory=tmp_path)
    check_commands(python, tmp_path / "elsewhere")
