"""Exports a graph as a Cypher script, which any openCypher database with indexes can run."""

from collections.abc import Iterable, Mapping, Sequence
from typing import IO, Any

from rayft.graph.cypher.parser.graph_script import GraphScript
from rayft.graph.errors import LimitError
from rayft.transfer.driver_values import own_value
from rayft.transfer.entities import FileProblem


class CypherWriter:
    """Writes a graph as a Cypher script. ``schema`` creates the indexes and constraints."""

    def __init__(self, file: IO[str], schema: Sequence[str]) -> None:
        self._file = file
        self._schema = schema
        self._script = GraphScript()
        self._write(self._script.begin())

    def node(self, key: int, labels: Sequence[str], properties: Mapping[str, Any]) -> None:
        self._write(self._script.node(key, labels, own_value(properties)))

    def relationship(self, start: int, end: int, kind: str, properties: Mapping[str, Any]) -> None:
        self._write(self._script.relationship(start, end, kind, own_value(properties)))

    def finish(self) -> Sequence[str]:
        self._write(self._script.finish(self._schema))
        return []

    def _write(self, statements: Iterable[str]) -> None:
        try:
            for statement in statements:
                self._file.write(f"{statement};\n")
        except LimitError as error:
            raise FileProblem(error.message.rstrip(".")) from None
