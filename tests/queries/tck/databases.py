"""What scenarios run on: a database as the TCK sees one.

``Database`` is what the runner needs of it, and ``EngineDatabase`` is the engine in this process;
``bolt_database.py`` is a cluster behind the official driver.
"""

import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from random import Random
from typing import Any, Protocol

from neo4j.time import DateTime

from rayft.graph.cypher.codegen import Policy
from rayft.graph.cypher.runtime.procedure import Procedure
from rayft.graph.engine import Engine, Transaction
from rayft.graph.errors import CypherError, GraphError
from rayft.graph.storage.store import IdAllocator, Root
from tests.queries.tck.values import Canonical, canonical

__all__ = [
    "COMPILE_TIME",
    "OBSERVED",
    "RUN_TIME",
    "Database",
    "EngineDatabase",
    "Observation",
    "Problem",
    "Skipped",
    "Table",
    "identity",
]

COMPILE_TIME, RUN_TIME = "compile time", "runtime"

# What side effects are counted by: what is there afterwards against what was there before.
OBSERVED = {
    "nodes": "MATCH (n) RETURN n",
    "relationships": "MATCH ()-[r]->() RETURN r",
    "properties": (
        "MATCH (n) UNWIND keys(n) AS key WITH properties(n) AS properties, key, n "
        "RETURN id(n) AS entity, key, properties[key] AS value UNION ALL "
        "MATCH ()-[r]->() UNWIND keys(r) AS key WITH properties(r) AS properties, key, r "
        "RETURN -1 - id(r) AS entity, key, properties[key] AS value"
    ),
    "labels": "MATCH (n) UNWIND labels(n) AS label RETURN DISTINCT label",
}
Observation = dict[str, Counter[Canonical]]


@dataclass(frozen=True)
class Table:
    """A result: names of columns, and rows in canonical form."""

    names: tuple[str, ...]
    rows: list[tuple[Canonical, ...]]


class Problem(Exception):
    """The database refused a statement. ``detail``: openCypher's name of the error, or empty."""

    def __init__(self, code: str, message: str, detail: str, phase: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.detail = detail
        self.phase = phase


class Skipped(Exception):
    """The database cannot do what the scenario needs; the message says what that is."""


class Database(Protocol):
    """A database that scenarios run on. ``blind`` has the values that its client cannot hold."""

    blind: re.Pattern[str] | None

    def reset(self) -> None:
        """A new scenario: no data, no schema, no procedures."""

    def run(self, text: str, parameters: Mapping[str, Any] | None = None) -> Table:
        """Run a statement to its end. Raises ``Problem``; nothing was changed then."""

    def register(self, procedure: Procedure) -> None:
        """Let the scenario's statements call it. May raise ``Skipped``."""

    def observe(self) -> Observation:
        """What the queries of ``OBSERVED`` give, entities by their ids."""


def identity(value: Any) -> Any:
    """Entities count by id: an observer sees whether one was added or removed."""
    return value.id if hasattr(value, "element_id") else canonical(value)


class EngineDatabase:
    """The engine in this process."""

    blind: re.Pattern[str] | None = None

    _NOW = DateTime(2024, 5, 17, 12, 30, 0, 0)

    def __init__(self, code_generation: Policy) -> None:
        self._plain_engine = Engine()
        self._plain_engine.code_generation = code_generation
        self.reset()

    def reset(self) -> None:
        self._root = Root.empty()
        self._allocator = IdAllocator(0, 0)
        self._engine = self._plain_engine
        self._procedures: dict[str, Procedure] = {}

    def register(self, procedure: Procedure) -> None:
        self._procedures[procedure.name] = procedure
        self._engine = Engine(self._procedures)
        self._engine.code_generation = self._plain_engine.code_generation

    def run(self, text: str, parameters: Mapping[str, Any] | None = None) -> Table:
        before = self._root.fork()
        phase = COMPILE_TIME
        try:
            self._engine.prepare(text)
            phase = RUN_TIME
            names, rows = self._rows(text, parameters)
            return Table(names, [tuple(canonical(value) for value in row) for row in rows])
        except GraphError as error:
            self._root = before
            detail = error.detail if isinstance(error, CypherError) else ""
            raise Problem(error.code, error.message, detail, phase) from error

    def observe(self) -> Observation:
        return {
            name: Counter(tuple(identity(v) for v in row) for row in self._rows(query)[1])
            for name, query in OBSERVED.items()
        }

    def _rows(
        self, text: str, parameters: Mapping[str, Any] | None = None
    ) -> tuple[tuple[str, ...], list[tuple[Any, ...]]]:
        transaction = Transaction(
            self._engine, self._root, self._allocator, now=self._NOW, random=Random(7)
        )
        result = transaction.run(self._engine.prepare(text), parameters or {})
        self._root = transaction.root
        return result.fields, result.rows()
