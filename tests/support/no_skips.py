"""A plugin for CI (``-p tests.support.no_skips``): a test that is skipped fails, unless it is meant
to be.

Otherwise a missing program would silently take its tests out of CI.
"""

import os
import re

import pytest

from tests.support import outside_data

# The reasons for which CI may skip a test.
EXPECTED = (
    "not applicable",  # a scenario that a driver has no means to play
    "no etcd test data",  # data that is not in this repository
    "names no Neo4j|s3fs|systemd-analyze",  # other products, for runs by hand
)
# Whoever names a folder of data wants its TCK to be run.
if not os.environ.get(outside_data.VARIABLE):
    EXPECTED += ("openCypher TCK",)


def pytest_collection_finish():
    """Some tests start a pytest of their own in another folder, where this plugin is not found."""
    os.environ.pop("PYTEST_ADDOPTS", None)


def _fail_if_unexpected(report):
    if report.skipped and not hasattr(report, "wasxfail"):
        reason = report.longrepr[2]
        if not re.search("|".join(EXPECTED), reason):
            report.outcome = "failed"
            report.longrepr = f"CI must run this test (see tests/support/no_skips.py). {reason}"
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    return _fail_if_unexpected((yield))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report():
    return _fail_if_unexpected((yield))
