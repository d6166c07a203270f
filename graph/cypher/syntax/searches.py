"""Searches inside a relationship pattern, as Memgraph has them: ``-[*BFS ..5 (e, n | ...)]->``."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.syntax.expressions import Expression


@dataclass(frozen=True, slots=True)
class Lambda(Expression):
    """A lambda ``(relationship, node, path, weight | body)``, evaluated for each hop of a path.

    ``variables`` holds the first two to four of these names. They are in scope only in ``body``.
    """

    variables: tuple[str, ...]
    body: Expression


@dataclass(frozen=True, slots=True)
class PathSearch:
    """A path search in a relationship pattern, such as Memgraph's ``*BFS``.

    ``kind``: ``"one"`` (a path with the fewest relationships), ``"all"`` (all of these),
    ``"lightest"`` (a path of the smallest weight) or ``"all lightest"``. ``weight`` computes the
    weight of one hop, and ``total`` names the variable that receives the path's total weight.
    """

    kind: str
    weight: Lambda | None = None
    total: str | None = None
