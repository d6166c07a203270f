"""A plugin that sorts the files of tests into tiers, and runs one tier (tests/README.md).

A file is ``quick`` unless its ``pytestmark`` has the mark ``extended`` or ``slow``. Pytest without
a path or ``-m`` runs the quick tier, and says so. A file that is named runs whole. Other slow
tests, which can take hours, run only if ``-m`` names their mark.
"""

import re
from collections.abc import Container
from pathlib import Path

import pytest

# What a file may name in ``pytest.mark.extended(needs=...)``.
NEEDS = (
    "a real cluster",
    "whole servers",
    "subprocesses",
    "other programs",
    "generated cases",
    "large data",
)

# Importing or parsing every file would take longer than many of them run.
# ``tests/project/test_tiers.py`` checks that this pattern agrees with each file's syntax tree.
_PYTESTMARK = re.compile(r"^pytestmark = (?:\[\n.*?^\]|[^\n]*)", re.MULTILINE | re.DOTALL)


def tier_of_marks(marks: Container[str]) -> str:
    return next((tier for tier in ("slow", "extended") if tier in marks), "quick")


def tier_of_file(path: Path) -> str:
    statement = _PYTESTMARK.search(path.read_text("utf-8"))
    return tier_of_marks(re.findall(r"mark\.(\w+)", statement[0]) if statement else ())


def _chosen_tier(config: pytest.Config) -> str | None:
    """The only tier that runs, or None if the command line selects the tests in another way."""
    selects = config.option.file_or_dir or config.option.markexpr
    return config.option.tier or (None if selects else "quick")


def pytest_addoption(parser):
    parser.addoption(
        "--tier",
        choices=("quick", "extended"),
        help="run only the files of this tier, without their slow tests",
    )


def pytest_ignore_collect(collection_path, config):
    tier = _chosen_tier(config)
    if tier and collection_path.match("test_*.py") and tier_of_file(collection_path) != tier:
        return True
    return None  # False would override --ignore


def _names_a_folder(config: pytest.Config) -> bool:
    """Whether the command line selects a folder, or all, without a tier or the mark ``slow``."""
    if _chosen_tier(config) or re.search(r"\bslow\b", config.option.markexpr):
        return False
    names = config.option.file_or_dir
    return not names or any((config.invocation_params.dir / name).is_dir() for name in names)


def pytest_collection_modifyitems(config, items):
    if tier := _chosen_tier(config):
        tiers = {tier}
    elif _names_a_folder(config):
        tiers = {"quick", "extended"}
    else:
        return
    kept = []
    left_out = []
    for item in items:
        marks = {mark.name for mark in item.iter_markers()}
        (kept if tier_of_marks(marks) in tiers else left_out).append(item)
    config.hook.pytest_deselected(items=left_out)
    items[:] = kept


def pytest_sessionstart(session):
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if reporter and _names_a_folder(session.config):
        reporter.write_line(
            "A folder runs with its extended tests, which take up to an hour in all. `-m slow` "
            "selects its slow ones, and `--tier=quick` the quick ones."
        )


def pytest_terminal_summary(terminalreporter, config):
    if tier := _chosen_tier(config):
        terminalreporter.write_line(
            f"Only the {tier} tier was selected. `make test` runs the quick and the extended tier, "
            "and `make slow` the slow tests."
        )
