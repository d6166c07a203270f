"""Draws settings from a seed, applies them to all engines of this process, and shrinks them.

Settings are a dictionary of what differs from production: thresholds, and the ``CHOICES``.
"""

from contextlib import contextmanager
from dataclasses import replace
from random import Random

import pytest
from msgspec import structs

from rayft.graph.cypher import codegen
from rayft.graph.cypher.operators.counting import loading, memory, operator
from rayft.graph.cypher.planner.statistics import statistics_of
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.cypher.statements import prepared
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.storage.adjacency.topology import Topology
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.stored.roots import adopt, open_root
from rayft.graph.storage.writes.compaction import compact
from rayft.graph.storage.writes.repacking import Repacker
from tests.queries.randomized.thresholds import change, declared, extremes
from tests.support.block_store import BlockStore, Files

# Each with its probability, and its values.
CHOICES = {
    "code_generation": (0.4, ["ALWAYS"]),
    "chunk_rows": (0.6, [1, 2, 3, 5, 8, 11, 16, 32]),
    # Before each transaction, the root is written to blocks, and reads its data from them.
    "stored": (0.5, ["reopened", "adopted"]),
    # Ids begin beyond 2^40 and lie far apart, and each transaction begins on a packed root.
    "aged": (0.3, [True]),
    "compacted": (0.2, [True]),
    # The probability with which an operator that could spill its rows does so.
    "spilling": (0.15, [0.3, 1]),
    # Counting has no room for the matrices of more than two nodes at a time.
    "no_matrices": (0.15, [True]),
    # The seed of invented statistics, which make the planner choose other orders and joins.
    "statistics": (0.3, range(1, 100)),
    # These two are left to ``differential/compare.py``.
    "indexes": (0.5, [True]),
    "parallel": (0.2, [True]),
}
# Thresholds that only have an effect together, as prefixes of their names.
SPARSE = ("storage.cells.labels", "storage.cells.tables", "storage.cells.sparse_chunks")
SPARSE += ("storage.cells.sparse_cells._FEW_IDS",)
COUNTING = ("cypher.rules.count_matches", "cypher.rules.separate", "cypher.planner.lengths")
MEMOIZING = ("cypher.rules.memoize", "cypher.operators.memoize._R", "cypher.planner.context")
MEMOIZING += ("cypher.rules.eager_aggregates", "cypher.rules.top")
PATH_METHODS = ("cypher.rules.paths", "cypher.operators.paths.methods")
PATH_METHODS += ("cypher.operators.paths.blocks._MANY", "cypher.operators.paths.reach")
PATH_METHODS += ("cypher.operators.paths.shared_end",)

FIRST_ID = 2**40 + 4_090
_GAP = 2**33 + 1_021
# Only the first ranges have gaps, so that a loop of small writes does not fill the memory.
_LAST_GAP = FIRST_ID + 64 * _GAP


def draw(seed):
    """Each setting has its own generator, so a new threshold leaves the others of a seed alone."""
    rng, settings = Random(f"settings {seed}"), {}
    share = rng.choice([0.2, 0.5, 0.8, 0.95])
    for name, threshold in declared().items():
        if (own := Random(f"{name} {seed}")).random() < share:
            settings[name] = threshold.draw(own)
    for group in (SPARSE, COUNTING, MEMOIZING, PATH_METHODS):
        if rng.random() < 0.4:
            settings |= extremes(*group)
    for name, (probability, values) in CHOICES.items():
        if (own := Random(f"{name} {seed}")).random() < probability:
            settings[name] = own.choice(values)
    return settings


def shrunk(settings, fails):
    """Return settings for which ``fails`` is still true, and of which none can be left out."""
    size = len(settings)
    while size:
        names = list(settings)
        for start in range(0, len(names), size):
            fewer = {k: v for k, v in settings.items() if k not in names[start : start + size]}
            if fails(fewer):
                settings = fewer
        size = (size + 1) // 2 if size > 1 else int(len(settings) < len(names))
    return settings


def sparse_cells(dense_cells_min):
    """The thresholds under which a key or label is sparse until a chunk has so many of it."""
    tables = {"DENSE_CELLS_MIN": dense_cells_min, "_THIN_CELLS": dense_cells_min // 2}
    return extremes(*SPARSE) | {f"storage.cells.tables.{k}": v for k, v in tables.items()}


def always_counting():
    """Count the matches of small graphs as those of large ones."""
    return applied(extremes(*COUNTING))


def always_memoizing():
    """Spare the subqueries and branches of small graphs their rows, as those of large ones."""
    return applied(extremes(*MEMOIZING))


@contextmanager
def applied(settings):
    """Apply settings to all engines. Plans that an engine has made before stay as they are."""
    begin, store, rng = Transaction.__init__, BlockStore(), Random(0)

    def begin_as_drawn(self, engine, root, *rest, limits=QueryLimits(), **options):  # noqa: B008
        if type(root) is Root:
            _maintain(root, settings, store)
        if "chunk_rows" in settings:
            limits = structs.replace(limits, chunk_rows=settings["chunk_rows"])
        if "spilling" in settings:
            limits = structs.replace(limits, temporary_files=Files(), disk_bytes_max=1 << 30)
        begin(self, engine, root, *rest, limits=limits, **options)

    with pytest.MonkeyPatch.context() as patch:
        change(patch, {name: value for name, value in settings.items() if name not in CHOICES})
        patch.setattr(Transaction, "__init__", begin_as_drawn)
        if policy := settings.get("code_generation"):
            patch.setattr(Engine, "code_generation", getattr(codegen, policy))
        if rate := settings.get("spilling"):
            patch.setattr(Budget, "should_spill", lambda b, *_: b.may_spill and rng.random() < rate)
        if "no_matrices" in settings:
            patch.setattr(Topology, "matrix", lambda *_: None)
            patch.setattr(operator, "Factors", _factors_of_few_nodes)
        if seed := settings.get("statistics"):
            patch.setattr(prepared, "statistics_of", lambda root, _: _invented(root, seed))
        for name in ("nodes", "relationships") if "aged" in settings else ():
            patch.setattr(IdAllocator, name, _with_gaps(getattr(IdAllocator, name)))
        yield


def _maintain(root, settings, store):
    """Do to a root what a server does between transactions."""
    if "aged" in settings:
        Repacker().pack(root)
    if "compacted" in settings:
        compact(root)
    if settings.get("stored") == "adopted":
        store.write(root)
        adopt(root, store)
    elif "stored" in settings:
        top = store.write(root)
        if store.written:  # an unchanged root keeps the caches that its readers have filled
            new = open_root(top, store)
            new.database, new.dangling, new.schema = root.database, root.dangling, root.schema
            root._become_fork_of(new)


def _with_gaps(reserve):
    def reserve_far(allocator, count):
        if count and (following := reserve(allocator, 0)) < _LAST_GAP:
            reserve(allocator, max(FIRST_ID - following, _GAP))
        return reserve(allocator, count)

    return reserve_far


def _factors_of_few_nodes(compiled, given, *rest):
    if given is None or len(given.nodes) > 2:
        raise memory.NoRoomError
    return loading.Factors(compiled, given, *rest)


def _invented(root, seed):
    rng = Random(seed)

    def number(*_):
        return int(10 ** rng.uniform(0, 6))

    counts = ("label_count", "type_count", "degree", "measure", "degree_behind")
    return replace(
        statistics_of(root),
        nodes=number(),
        relationships=number(),
        share=lambda *_: rng.uniform(0.001, 1),
        **dict.fromkeys(counts, number),
    )
