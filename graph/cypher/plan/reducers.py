"""Semi-join reducers: searches that find all the nodes of a scan that a later pattern can match.

A reducer follows a chain of the pattern from a node that is known before the scan. It may find too
many nodes, because the pattern itself stays in the plan. See ``rules/semi_join_reducers.py``.

For example, in a query for the newest posts of one user's friends, an index yields all posts by
date. A reducer first walks from the user to the friends and on to their posts, so that the scan can
skip all other posts. These classes only describe that search. ``STEP`` is the hidden column in
which a predicate finds the node that it tests.
"""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.syntax import Binary, Direction, Expression


@dataclass(frozen=True, slots=True)
class NodeLookup:
    """The nodes whose ``keys`` equal ``values``, which an index on ``label`` finds."""

    label: str
    keys: tuple[str, ...]
    values: tuple[Expression, ...]


@dataclass(frozen=True, slots=True)
class ReducerHop:
    """Replaces a set of nodes by the ends of the walks of ``minimum`` (0 or 1) to ``maximum`` hops.

    Only the nodes that pass ``source_test``, which reads them as ``STEP``, are expanded. ``test``
    and ``reverse`` are as in ``VariableExpand``.
    """

    types: tuple[str, ...]
    direction: Direction
    minimum: int
    maximum: int | None
    reverse: bool = False
    test: Expression | None = None
    source_test: Expression | None = None


@dataclass(frozen=True, slots=True)
class ReducerChain:
    """A search along ``hops``. Its ``start`` is a lookup, or a predicate ``STEP IN list``.

    ``decides`` is the ``row`` of a later ``SemiApply`` or ``RollUp`` whose EXISTS is true for
    exactly the nodes that this search finds.
    """

    start: Binary | NodeLookup
    hops: tuple[ReducerHop, ...]
    decides: str | None = None


@dataclass(frozen=True, slots=True)
class Reducer:
    """Finds the union of the nodes that its ``chains`` reach."""

    chains: tuple[ReducerChain, ...]
