"""Confirmations: what a load has found to be right already, and therefore has not written.

A confirmation changes nothing in the graph. A database that keeps its past records it, and a revert
takes it for a later write (``branches/assignments.py``).
"""

from typing import Annotated, Final

import numpy as np
from msgspec import Meta, Struct

from rayft.graph.values.vector import IntArray

# Ids are named by at most this many ranges. The closest are joined, which only confirms more.
RANGES_MAX: Final = 64

_Id = Annotated[int, Meta(ge=0, le=2**62)]


class Confirmation(Struct, frozen=True, array_like=True):
    """Says that some entities of one label or type are wanted, with their values of ``keys``."""

    of_nodes: bool
    name: str
    keys: tuple[str, ...]
    # The ascending bounds of the half-open ranges in which the entities' ids lie.
    bounds: Annotated[tuple[_Id, ...], Meta(max_length=2 * RANGES_MAX)]
    is_whole: bool  # whether no other entity of that label or type is wanted


def bounds_of(ids: IntArray) -> tuple[int, ...]:
    """The bounds of at most ``RANGES_MAX`` ranges that have all ``ids``, which must ascend."""
    if not len(ids):
        return ()
    gaps = np.diff(ids)
    cuts = np.flatnonzero(gaps > 1)
    cuts = np.sort(cuts[np.argsort(-gaps[cuts], kind="stable")[: RANGES_MAX - 1]])
    inner = np.column_stack((ids[cuts] + 1, ids[cuts + 1])).ravel().tolist()
    return ids.item(0), *inner, ids.item(-1) + 1
