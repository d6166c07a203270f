"""CI's lock file fits ``pyproject.toml``, and its plugin records the duration of each test."""

import re
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.support import durations

ROOT = Path(__file__).parents[2]
PYPROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))
PROJECT = PYPROJECT["project"]
LOCK = (ROOT / ".ci/requirements.lock").read_text("utf-8")
PIN = re.compile(r"(?m)^([\w.-]+)==([\w.]+)(?: ; [^\n/]+)?$")


def requirements(texts: list[str]) -> Iterator[Requirement]:
    """Parse requirements, and replace those of Rayft's own extras by the extras' contents."""
    for requirement in map(Requirement, texts):
        if requirement.name != PROJECT["name"]:
            yield requirement
            continue
        for extra in requirement.extras:
            yield from requirements(PROJECT["optional-dependencies"][extra])


def unmet(texts: list[str], lock: str) -> list[str]:
    """The requirements for which the lock file has no version, or a wrong one."""
    versions = dict(PIN.findall(lock))
    found = []
    for requirement in requirements(texts):
        version = versions.get(canonicalize_name(requirement.name))
        if version is None or version not in requirement.specifier:
            found.append(str(requirement))
    return found


def test_the_lock_file_meets_all_requirements() -> None:
    required = [*PROJECT["dependencies"], *PYPROJECT["dependency-groups"]["dev"]]
    assert unmet(required, LOCK) == [], "run `make lock`"


def test_a_missing_and_an_outdated_version_are_found() -> None:
    lock = "click==8.0\nzlib-ng==1.1.0 ; sys_platform != 'win32'\n"
    assert unmet(["click>=8.5", "zlib_ng>=1.1", "rich"], lock) == ["click>=8.5", "rich"]


def test_the_lock_file_names_only_versions_and_no_index_or_path() -> None:
    lines = [line for line in LOCK.splitlines() if not line.startswith("#")]
    assert [line for line in lines if not PIN.fullmatch(line)] == []


def test_each_test_is_recorded_once(pytester: pytest.Pytester, monkeypatch) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makepyfile(
        test_recorded="""
        import pytest
        def test_good(): ...
        def test_bad(): assert False
        @pytest.mark.skip
        def test_left_out(): ...
        """
    )
    pytester.runpytest_inprocess("-p", "tests.support.durations", "--durations-file=record.tsv")
    rows = [line.split("\t") for line in (pytester.path / "record.tsv").read_text().splitlines()]
    assert [row[1:] for row in rows] == [
        ["passed", "test_recorded.py::test_good"],
        ["failed", "test_recorded.py::test_bad"],
        ["skipped", "test_recorded.py::test_left_out"],
    ]


def test_the_summary_begins_with_the_slowest(tmp_path: Path) -> None:
    record = tmp_path / "record.tsv"
    record.write_text("2.0\tpassed\ta.py::one\n3.0\tpassed\tb.py::two\n1.5\tfailed\ta.py::three\n")
    assert durations.summary(record).splitlines() == [
        "The slowest of 3 tests:",
        "    3.0 s  b.py::two",
        "    2.0 s  a.py::one",
        "    1.5 s  a.py::three",
        "The slowest of 2 files:",
        "    3.5 s  a.py",
        "    3.0 s  b.py",
    ]
