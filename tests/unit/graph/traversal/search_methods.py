"""Forces the traversal core to use one of its methods, whatever the size of the graph."""

from contextlib import ExitStack, contextmanager
from math import inf
from unittest.mock import patch

from rayft.graph.cypher.operators.paths import blocks
from rayft.graph.library.apoc.support import spanning
from rayft.graph.traversal import (
    between,
    cheapest,
    delta_stepping,
    distances,
    frontiers,
    listing,
    network,
    relaxation,
    stored,
    ties,
)
from rayft.graph.traversal.network import Network, SubgraphNetwork
from rayft.graph.traversal.stored import StoredNetwork

_LOCAL = [(StoredNetwork, "compact", lambda *_: None)]
_WIDE = [
    (Network, "narrow_entries_max", 1),
    (listing, "_TRAILS_MAX", 3),
    (cheapest, "_QUEUE_MAX", 1),
    (delta_stepping, "_ROUND_NODES_MIN", 2),
    (frontiers, "_MERGED_PAIRS_MIN", 0),
    (relaxation, "_ROUND_LABELS_MIN", 2),
    (stored, "_DEAD_END_STEPS_MIN", 1),
    (stored, "_DEAD_END_SHARE_MIN", 0),
    (stored, "PIECE_ENTRIES_MAX", 8),
    (network, "PIECE_ENTRIES_MAX", 8),
]
_COMPACT = [
    (stored, "_BUILD_WORK_MIN", -inf),
    (cheapest, "_NODES_AT_A_TIME", 2),
    (between, "_DEEP_STEPS", 1),
]
_NO_SCIPY = [(SubgraphNetwork, "scipy_work", lambda *_, **__: inf)]
_ONE_BY_ONE = [
    *[(module, "DEEP_LEVELS", 2) for module in (frontiers, ties, distances)],
    (distances, "_FIRST_WORK", 0),
    (frontiers, "_ALONE_PAIRS", 512),
    (cheapest, "_SMALL_SIZE_MAX", 0),
    (listing, "_UNPRUNED_STEPS_MAX", 2),
    (spanning, "_LISTED_STEPS_MAX", 2),
    (blocks, "_NARROW_BLOCKS", 1),
    (blocks, "_BATCH_TRAILS_MAX", 2),
]
METHODS = {
    "python": _LOCAL,
    "arrays": _LOCAL + _WIDE,
    "arrays with sparse ids": [*_LOCAL, *_WIDE, (StoredNetwork, "dense_bound", lambda _: None)],
    "python in a subgraph": _COMPACT + _NO_SCIPY,
    "arrays in a subgraph": _COMPACT + _NO_SCIPY + _WIDE,
    "scipy": [*_COMPACT, (SubgraphNetwork, "scipy_work", lambda *_, **__: 1)],
}


@contextmanager
def forced(method):
    with ExitStack() as stack:
        for owner, name, value in METHODS[method] + _ONE_BY_ONE:
            stack.enter_context(patch.object(owner, name, value))
        yield
