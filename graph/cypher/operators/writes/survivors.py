"""Records, for each node that a statement has merged into another, which node survives.

The rows of a statement may share nodes, as the pairs (a, b) and (b, c) do. The record belongs to
the statement, because a procedure in a subquery is called anew for each row.
"""

from collections.abc import Callable, Iterable

from rayft.graph.values.references import NodeRef, boxed, tighten
from rayft.graph.values.vector import Chunk


class Survivors:
    """The merges of nodes that one statement has made. Its length is the number of lost nodes."""

    def __init__(self) -> None:
        self._merged_into: dict[int, int] = {}  # in the order of the merges
        self._shortcuts: dict[int, int] = {}  # so that a long chain of merges is walked only once

    def __len__(self) -> int:
        return len(self._merged_into)

    def add(self, survivor: int, others: Iterable[int]) -> None:
        """Record that some nodes are merged into another one."""
        self._merged_into.update(dict.fromkeys(others, survivor))

    def of(self, node: int) -> int:
        """The node into which a node has been merged, or else that node itself."""
        path = []
        while node in self._merged_into:
            path.append(node)
            node = self._shortcuts.get(node, self._merged_into[node])
        self._shortcuts.update(dict.fromkeys(path, node))
        return node

    def in_columns(self, rows: Chunk, names: Iterable[str]) -> Chunk:
        """Replace each node in some columns by its survivor. The columns may have nulls."""
        columns = dict(rows.columns)
        for name in columns.keys() & names:
            nodes = boxed(columns[name])
            columns[name] = tighten([n if n is None else NodeRef(self.of(n.id)) for n in nodes])
        return Chunk(columns, rows.length)

    def savepoint(self) -> Callable[[], None]:
        """Return a function that forgets the merges that are recorded from now on."""
        count = len(self)

        def go_back() -> None:
            while len(self) > count:
                self._merged_into.popitem()
            self._shortcuts.clear()

        return go_back
