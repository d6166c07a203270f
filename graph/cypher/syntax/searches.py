"""Searches inside a relationship pattern, as Memgraph has them: ``-[*BFS ..5 (e, n | ...)]->``."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.syntax.expressions import Expression


@dataclass(frozen=True, slots=True)
class Lambda(Expression):
    """``(relationship, node, path, weight | body)``: a value for each step of a path.

    ``variables`` are two to four names, in this order; they are bound within ``body`` alone.
    """

    variables: tuple[str, ...]
    body: Expression


@dataclass(frozen=True, slots=True)
class PathSearch:
    """A path search in a relationship pattern, such as Memgraph's ``*BFS``.

    ``kind``: ``"one"`` (a path with the fewest relationships), ``"all"`` (all of these),
    ``"lightest"`` (a path of the smallest weight) or ``"all lightest"``. ``weight``: of one step;
    ``total``: the variable that takes the weight of the path.
    """

    kind: str
    weight: Lambda | None = None
    total: str | None = None
