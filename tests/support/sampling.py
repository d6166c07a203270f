"""A plugin for ``@pytest.mark.sampled(n)``: CI runs n cases of a test, and ``make slow`` the rest.

The mark is for parameters that repeat one check, such as seeds or all combinations of options. The
choice depends only on the ids of the cases, so every run takes the same ones.
"""

import zlib
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import islice

import pytest


def most_varied_first(ids: Sequence[str]) -> Iterator[str]:
    """Yield the ids of a test's cases, each time the one with the most values not yet yielded."""
    shuffled = sorted(ids, key=lambda case: zlib.crc32(case.encode()))
    values = {case: set(enumerate(case.split("-"))) for case in shuffled}
    seen = set()
    while values:
        case = max(values, key=lambda case: len(values[case] - seen))
        seen |= values.pop(case)
        yield case


@pytest.hookimpl(tryfirst=True)  # before the tiers and ``-m`` read the marks
def pytest_collection_modifyitems(items):
    tests = defaultdict(dict)
    for item in items:
        mark = item.get_closest_marker("sampled")
        if mark and not item.get_closest_marker("slow"):
            tests[item.parent, item.originalname, mark.args[0]][item.callspec.id] = item
    for (_, _, count), cases in tests.items():
        for case in cases.keys() - islice(most_varied_first(list(cases)), count):
            cases[case].add_marker("slow")
