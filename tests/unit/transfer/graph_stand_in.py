"""A graph in this process, in place of a cluster that an import writes to."""

from collections.abc import Iterable
from pathlib import Path
from random import Random
from typing import Any
from uuid import uuid4

from neo4j.time import DateTime

from rayft.client.errors import QueryError
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import IdAllocator, Root
from rayft.transfer.entity_batches import ImportInput
from rayft.transfer.files import find_files
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.options import MappingOptions
from rayft.transfer.mapping.proposal import propose
from rayft.transfer.questions import OpenQuestions

ENGINE = Engine()


def sources_in(
    paths: Iterable[Path] = (),
    nodes: Iterable[str] = (),
    relationships: Iterable[str] = (),
    nested: bool = False,
    **options: Any,
) -> list[ImportInput]:
    """What an import with these flags would read."""
    files = find_files(paths, nodes, relationships, MappingOptions(**options), nested)
    proposal = propose(files.tables, MappingOptions(**options))
    if questions := files.questions + proposal.questions:
        raise OpenQuestions(questions)
    return [*(MappedTable(*pair) for pair in proposal.tables), *files.graphs]


class Crash(BaseException):
    """The process of the import is killed."""


class Graph:
    """Stands in for a ``JobHandle``, with the engine. It dies after call number ``crash``."""

    source = ""

    def __init__(self) -> None:
        self.root = Root.empty()
        self.ids = IdAllocator(0, 0)
        self.done: set[str] = set()
        self.crash = 0
        self.before = self.after = None
        self.limits = QueryLimits()
        self.warnings: list[str] = []

    def run(self, text: str, parameters: dict[str, Any], name: str = "") -> list[list[Any]]:
        if name in self.done or text.startswith("SHOW DATABASE"):  # which only a server answers
            return []
        rows = self._rows(text, parameters)
        self._committed(name)
        return rows

    def begin_job(self, load: Any, token: str = "") -> None:
        self.before = self.after = None

    @property
    def token(self) -> str:
        return uuid4().hex

    def run_once(self, text: str) -> None:
        self.run(text, {})

    def transact(self, name: str, work: Any) -> None:
        if name not in self.done:
            work(self._rows)
            self._committed(name)

    def _committed(self, name: str) -> None:
        self.done |= {name} - {""}
        self.crash -= 1
        if self.crash == 0:
            raise Crash

    def _rows(self, text: str, parameters: dict[str, Any]) -> list[list[Any]]:
        now = DateTime(2024, 1, 1)
        transaction = Transaction(
            ENGINE, self.root, self.ids, now=now, random=Random(1), limits=self.limits
        )
        try:
            rows = transaction.run(ENGINE.prepare(text), parameters).rows()
        except GraphError as error:
            raise QueryError(error.code, str(error)) from None
        self.root = transaction.root
        return [list(row) for row in rows]

    def values(self, text: str) -> list[Any]:
        return [row[0] for row in self._rows(text, {})]
