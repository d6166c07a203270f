"""A pytest plugin under which tiny graphs have the ids and the packs of very old ones.

Ids begin beyond 2^40 and lie far apart, most transactions begin on a root that was just packed, and
a statement may use little memory. An array that is indexed by id cannot be allocated then.

``make aged`` runs the engine's tests with it. As a program, it runs the TCK in the same way.
"""

from __future__ import annotations

import sys
from fnmatch import fnmatchcase
from pathlib import Path

import pytest
from msgspec.structs import replace

from rayft.graph.engine import QueryLimits
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.writes import repacking
from rayft.graph.transaction import Transaction

FIRST_ID = 2**40 + 4_090
_GAP = 2**33 + 1_021
# Only the first ranges have gaps, so that a loop of small writes does not fill the memory.
_LAST_GAP = FIRST_ID + 64 * _GAP
_MEMORY_BYTES_MAX = 128 * 2**20
# These tests compare the ids of two runs that reserve them in different portions. So they get no
# further gaps while they run.
_WITHOUT_NEW_GAPS = (
    "test_fast_and_general_ways_agree",
    "test_statements_of_one_transaction_see_each_other",
    "test_what_applications_send_is_generated_and_agrees",
)


def age_roots(patch: pytest.MonkeyPatch) -> None:
    """Spread the ids of all allocators, and pack each root before a transaction begins on it."""
    for name in ("nodes", "relationships"):
        patch.setattr(IdAllocator, name, _with_gaps(getattr(IdAllocator, name)))
    patch.setattr(repacking, "_RUN_CHUNKS_MIN", 2)
    begin = Transaction.__init__

    def begin_packed(self, engine, root, *rest, **options):
        if type(root) is Root:
            repacking.Repacker().pack(root)
        limits = options.get("limits") or QueryLimits()
        if limits.memory_bytes_max == QueryLimits().memory_bytes_max:
            options["limits"] = replace(limits, memory_bytes_max=_MEMORY_BYTES_MAX)
        begin(self, engine, root, *rest, **options)

    patch.setattr(Transaction, "__init__", begin_packed)


def _with_gaps(reserve):
    def reserve_far(allocator, count):
        if count and (following := reserve(allocator, 0)) < _LAST_GAP:
            reserve(allocator, max(FIRST_ID - following, _GAP))
        return reserve(allocator, count)

    return reserve_far


def pytest_configure() -> None:
    age_roots(pytest.MonkeyPatch())


@pytest.fixture(autouse=True)
def _gaps(request, monkeypatch) -> None:
    if request.node.originalname in _WITHOUT_NEW_GAPS:
        monkeypatch.setitem(globals(), "_LAST_GAP", FIRST_ID)


def pytest_collection_modifyitems(config, items) -> None:
    lines = Path(__file__).with_name("aged_roots_excluded.txt").read_text().splitlines()
    patterns = [f"*/{line}*" for line in lines if not line.startswith("#")]
    excluded = {item for item in items if any(fnmatchcase(item.nodeid, one) for one in patterns)}
    config.hook.pytest_deselected(items=list(excluded))
    items[:] = [item for item in items if item not in excluded]


if __name__ == "__main__":
    from tests.tck.__main__ import main

    pytest_configure()
    sys.exit(main(sys.argv[1:]))
