"""The batches of an import with their keys resolved, which the dry run and the write share."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import batched
from typing import Final

import numpy as np

from rayft.graph.values.vector import IntArray
from rayft.transfer.entities import EntityRow, Skipped
from rayft.transfer.entity_batches import (
    GRAPH_IDS,
    Batch,
    ImportInput,
    Keys,
    Matching,
    NodeIdentity,
    batches_of,
    key_text,
)
from rayft.transfer.id_table import IdTable
from rayft.transfer.sources.spool_file import SpoolFile
from rayft.transfer.tables.table import BLOCK_ROWS

_FIRST_PLACEHOLDER: Final = 2**49  # above any real id


class GraphFile:
    """A file of a whole graph as an ``ImportInput``. It is parsed once, into ``spool``."""

    def __init__(self, spool: SpoolFile, lines: int) -> None:
        self._spool = spool
        self.lines = lines

    def rows(self) -> Iterator[tuple[bool, EntityRow | Skipped]]:
        """Yield each row, after whether it is that of a node."""
        raise NotImplementedError

    def nodes(self) -> Iterator[Batch]:
        return (one for of_nodes, one in self._spool.kept(self, self._batches()) if of_nodes)

    def relationships(self) -> Iterator[Batch]:
        return (one for of_nodes, one in self._spool.kept(self, self._batches()) if not of_nodes)

    def _batches(self) -> Iterator[tuple[bool, Batch]]:
        for some in batched(self.rows(), BLOCK_ROWS, strict=False):
            for of_nodes in (True, False):
                rows = (row for is_node, row in some if is_node == of_nodes)
                yield from ((of_nodes, batch) for batch in batches_of(rows))


class KeyedRows:
    """Yields the nodes of ``sources`` without repeated ids, and then relationships with their ends.

    The caller adds the graph's ids of all nodes to ``table`` in between. With a ``spool``, only the
    first pass reads the sources and looks at their keys. Without ``tracks_ids``, the nodes' ids
    must be distinct, and no row may refer to them.
    """

    def __init__(
        self,
        sources: Sequence[ImportInput],
        spool: SpoolFile | None = None,
        *,
        tracks_ids: bool = True,
    ) -> None:
        self._sources = sources
        self.table = IdTable()
        self._spool = spool
        self._tracks_ids = tracks_ids
        self._name = object()
        self._other_keys = IdTable()
        self._other_spaces: set[str] = set()

    def nodes(self) -> Iterator[Batch]:
        self.table.known = 0
        return self._spool.kept((self._name, 0), self._nodes()) if self._spool else self._nodes()

    def relationships(self, only: ImportInput | None = None) -> Iterator[Batch]:
        """Yield those of all sources, or of one. Unlike their ids, the ends' numbers are kept."""
        table = self.table
        batches = (b for one in ([only] if only else self._sources) for b in one.relationships())
        numbered = (replace(one, ends=list(map(table.numbers, one.keys))) for one in batches)
        for batch in self._spool.kept((self._name, 1, only), numbered) if self._spool else numbered:
            ends = [
                np.array(keys.values) if keys.space == GRAPH_IDS else table.ids(numbers)
                for keys, numbers in zip(batch.keys, batch.ends, strict=True)
            ]
            yield replace(batch, ends=ends)

    def planned(self, keys: Keys) -> IntArray:
        """For a dry run, find new nodes by a property other than their key, with placeholder ids.

        A real import finds them in the graph, since it writes all nodes before any relationship.
        """
        if keys.identity and keys.space not in self._other_spaces:
            self._other_spaces.add(keys.space)
            self._add_other_keys(keys.space, keys.identity)
        return self._other_keys.find(keys)

    def _add_other_keys(self, space: str, identity: NodeIdentity) -> None:
        table = self._other_keys
        for batch in (batch for source in self._sources for batch in source.nodes()):
            kinds = [kind for kind, names in enumerate(batch.names) if identity.label in names]
            if not kinds or batch.match_by == identity.properties:
                continue
            rows = batch.take(np.isin(batch.kinds, kinds)).rows()
            values = (list(map(row.get, identity.properties)) for row in rows)
            if texts := [key_text(key) for key in values if None not in key]:
                count = np.count_nonzero(table.add(Keys(space, texts), table.known))
                table.add_graph_ids(_FIRST_PLACEHOLDER + table.known + np.arange(count))

    def _nodes(self) -> Iterator[Batch]:
        """Yield batches of nodes without the rows whose id the import has seen before."""
        self.table = IdTable()
        number = 0
        for batch in (batch for source in self._sources for batch in source.nodes()):
            skipped = list(batch.skipped)
            if batch.keys and self._tracks_ids:
                (keys,) = batch.keys
                fresh = self.table.add(keys, number)
                if batch.matching is not Matching.FIRST:
                    for row in np.flatnonzero(~fresh).tolist():
                        reason = f"another node has the id {keys.shown(row)}"
                        skipped.append(Skipped(batch.origin(row), reason))
                if not fresh.all():
                    batch = batch.take(fresh)
            number += len(batch)
            yield replace(batch, skipped=skipped)
