"""Lets a dry run find the nodes that it would create by a property other than their key.

A real import finds them in the graph, since it writes all nodes before any relationship.
"""

from collections.abc import Sequence
from itertools import chain
from typing import Final

import numpy as np

from rayft.graph.values.vector import IntArray
from rayft.transfer.entity_batches import (
    KEY_SEPARATOR,
    ImportInput,
    Keys,
    NodeIdentity,
    id_text,
)
from rayft.transfer.id_table import IdTable

_FIRST_PLACEHOLDER: Final = 2**49  # above any real id


class PlannedNodes:
    """The nodes of ``sources``. They are read when they are needed."""

    def __init__(self, sources: Sequence[ImportInput]) -> None:
        self._sources = sources
        self._table = IdTable()
        self._spaces: set[str] = set()

    def find(self, keys: Keys) -> IntArray:
        """Return a placeholder id for each key that a row has, and ``NOWHERE`` for the others."""
        if keys.identity and keys.space not in self._spaces:
            self._spaces.add(keys.space)
            self._read(keys.space, keys.identity)
        return self._table.find(keys)

    def _read(self, space: str, identity: NodeIdentity) -> None:
        table = self._table
        for batch in chain.from_iterable(source.nodes() for source in self._sources):
            kinds = [kind for kind, names in enumerate(batch.names) if identity.label in names]
            if not kinds or batch.match_by == identity.properties:
                continue
            rows = batch.take(np.isin(batch.kinds, kinds)).rows()
            values = (list(map(row.get, identity.properties)) for row in rows)
            if texts := [
                KEY_SEPARATOR.join(map(id_text, key)) for key in values if None not in key
            ]:
                count = np.count_nonzero(table.add(Keys(space, texts), table.known))
                table.add_graph_ids(_FIRST_PLACEHOLDER + table.known + np.arange(count))
