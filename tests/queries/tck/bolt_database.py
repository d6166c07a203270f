"""A running cluster as the TCK's database, through the official driver.

What is compared is the same as in the engine's own process. An error's code and message are those
of Bolt's FAILURE; openCypher's name of it is the key ``detail`` of that message's metadata, which
the driver keeps. The phase is asked for: an error that EXPLAIN of the same text meets, too, belongs
to compile time.

All scenarios share the one database, so each begins by emptying it: what no statement has touched
since the last look is known to be empty and is not looked at again.
"""

import re
from collections import Counter
from collections.abc import Mapping
from inspect import Parameter, Signature
from typing import Any

import neo4j
import pytz
from neo4j.exceptions import DriverError, Neo4jError
from neo4j.graph import Node as DriverNode
from neo4j.graph import Path as DriverPath
from neo4j.graph import Relationship as DriverRelationship
from neo4j.time import DateTime, Time

import rayft
from rayft.graph.cypher.runtime.procedure import Procedure
from rayft.graph.values import Node, Path, Relationship
from rayft.graph.values.temporal.values import UTC
from tests.queries.tck.databases import (
    COMPILE_TIME,
    OBSERVED,
    RUN_TIME,
    Observation,
    Problem,
    Skipped,
    Table,
    identity,
)
from tests.queries.tck.values import canonical

__all__ = ["BoltDatabase"]


_TYPES: dict[str, type] = {"string": str, "integer": int, "float": float, "boolean": bool}


class BoltDatabase:
    """The cluster behind ``address``: ``host:port``, or a URL with one of Bolt's schemes."""

    blind: re.Pattern[str] | None = re.compile(r"\d[+-]\d\d:\d\d:\d\d")

    def __init__(self, address: str, handle: rayft.Database | None = None) -> None:
        """``handle`` registers the procedures that scenarios need; else these are skipped."""
        self._handle = handle
        self._registered: list[str] = []
        url = address if "://" in address else f"bolt://{address}"
        self._driver = neo4j.GraphDatabase.driver(url, telemetry_disabled=True)
        self._driver.verify_connectivity()
        self._session = self._driver.session()
        self._written = self._has_schema = True  # by whoever was here before

    def close(self) -> None:
        """Leave the database empty, if it still answers."""
        try:
            self.reset()
            self._session.close()
        except Neo4jError, DriverError:
            pass  # the failures of the scenarios tell enough
        self._driver.close()

    def reset(self) -> None:
        if self._written:
            self._rows("MATCH (n) DETACH DELETE n")
        while self._handle is not None and self._registered:
            self._handle.unregister(self._registered.pop())
        if self._has_schema:
            for kind, kinds in (("CONSTRAINT", "CONSTRAINTS"), ("INDEX", "INDEXES")):
                for name, properties in self._rows(f"SHOW {kinds} YIELD name, properties")[1]:
                    if properties:  # the others find nodes by label, and are always there
                        self._rows(f"DROP {kind} `{name}` IF EXISTS")
        self._written = self._has_schema = False

    def register(self, procedure: Procedure) -> None:
        if self._handle is None:
            raise Skipped(
                "it needs a procedure of its own in the servers: --bolt embedded has them"
            )
        run = procedure.run
        assert run is not None

        def call(*arguments: Any) -> Any:
            return run(None, arguments)

        parameters = [Parameter(name, Parameter.POSITIONAL_ONLY) for name, _ in procedure.inputs]
        call.__signature__ = Signature(parameters)  # type: ignore[attr-defined]
        call.__annotations__ = {name: _TYPES.get(kind) for name, kind in procedure.inputs}
        columns = {name: _TYPES.get(kind, object) for name, kind in procedure.outputs}
        self._registered.append(self._handle.register(call, procedure.name, columns=columns))

    def run(self, text: str, parameters: Mapping[str, Any] | None = None) -> Table:
        try:
            names, rows = self._rows(text, parameters)
        except Neo4jError as error:
            phase = self._phase(text, parameters, error)
            detail = str(error.metadata.get("detail", ""))
            raise Problem(str(error.code), str(error.message), detail, phase) from error
        return Table(names, [tuple(canonical(value) for value in row) for row in rows])

    def observe(self) -> Observation:
        if not self._written:
            return {name: Counter() for name in OBSERVED}
        return {
            name: Counter(tuple(identity(v) for v in row) for row in self._rows(query)[1])
            for name, query in OBSERVED.items()
        }

    def _phase(self, text: str, parameters: Mapping[str, Any] | None, error: Neo4jError) -> str:
        try:
            self._rows("EXPLAIN " + text, parameters)
        except Neo4jError as other:
            return COMPILE_TIME if other.code == error.code else RUN_TIME
        return RUN_TIME

    def _rows(
        self, text: str, parameters: Mapping[str, Any] | None = None
    ) -> tuple[tuple[str, ...], list[tuple[Any, ...]]]:
        result = self._session.run(text, dict(parameters or {}))
        names = tuple(result.keys())
        rows = [tuple(_value(value) for value in record.values()) for record in result]
        kind = result.consume().query_type
        self._written = self._written or kind in ("w", "rw")
        self._has_schema = self._has_schema or kind == "s"
        return names, rows


def _value(value: Any) -> Any:
    """The driver's value as the engine's: they differ in nodes, relationships, paths and zones."""
    match value:
        case DateTime() | Time() if value.tzinfo is pytz.UTC:  # what it makes of +00:00
            return value.replace(tzinfo=UTC)
        case DriverNode():
            return Node(_number(value), tuple(value.labels), _properties(value))
        case DriverRelationship():
            ends = [_number(node) for node in value.nodes if node is not None]
            return Relationship(_number(value), value.type, *ends, _properties(value))
        case DriverPath():
            nodes = tuple(_value(node) for node in value.nodes)
            return Path(nodes, tuple(_value(r) for r in value.relationships))
        case list():
            return [_value(item) for item in value]
        case dict():
            return {key: _value(item) for key, item in value.items()}
    return value


def _properties(entity: DriverNode | DriverRelationship) -> dict[str, Any]:
    return {key: _value(value) for key, value in entity.items()}


def _number(entity: Any) -> int:
    return int(entity.element_id.rpartition(":")[2])
