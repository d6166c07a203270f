"""Generates Cypher statements that recreate a graph, for DUMP DATABASE and for files.

Nodes get a temporary label and number, by which relationships find them. Each statement is yielded
as soon as it is complete, so memory does not grow with the graph.

A graph may have that label or key itself, as after an interrupted import. Such a name, with any
underscores at its end, gets one more underscore while the script runs.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from rayft.graph.cypher.parser.lexer import TEXT_CHARS_MAX
from rayft.graph.cypher.syntax.literals import cypher_name, literal
from rayft.graph.errors import LimitError

ROWS_MAX: Final = 500  # the maximum number of rows in one generated statement
CHARS_MAX: Final = TEXT_CHARS_MAX // 4
# The maximum number of buffered rows, over all unfinished statements.
_WAITING_ROWS_MAX: Final = 20_000
_WAITING_CHARS_MAX: Final = 8 * CHARS_MAX
_REMOVED_ROWS: Final = 10_000
_LABEL: Final = "RayftExport"
_NUMBER: Final = "rayftExportId"


class GraphScript:
    """Generates the statements that recreate a graph. All nodes must be added first."""

    def __init__(self) -> None:
        # The buffered rows, keyed by the text that follows UNWIND in their statement.
        self._waiting: dict[str, list[str]] = {}
        self._chars: dict[str, int] = {}
        self._rows = 0
        self._all_chars = 0
        self._nodes = 0
        self._nodes_open = True  # until the first relationship is added
        # How many nodes have each label, and each key, that the script changes for a while.
        self._escaped_labels: Counter[str] = Counter()
        self._escaped_keys: Counter[str] = Counter()

    def begin(self) -> Iterator[str]:
        yield f"CREATE INDEX {_LABEL} FOR (n:{_LABEL}) ON (n.{_NUMBER})"

    def node(self, key: int, labels: Sequence[str], properties: Mapping[str, Any]) -> Iterator[str]:
        """Add a node, and yield finished statements. Raises ``LimitError`` if it is too large."""
        labels = [_escaped(label, _LABEL, self._escaped_labels) for label in labels]
        properties = {
            _escaped(name, _NUMBER, self._escaped_keys): value for name, value in properties.items()
        }
        names = "".join(f":{cypher_name(label)}" for label in (*labels, _LABEL))
        statement = f"CREATE (n{names} {{{_NUMBER}: row.i}}) SET n += row.p"
        self._nodes += 1
        return self._add(statement, f"{{i: {key}, p: {literal(properties)}}}")

    def relationship(
        self, start: int, end: int, kind: str, properties: Mapping[str, Any]
    ) -> Iterator[str]:
        """Add a relationship between the nodes with these keys, and yield finished statements."""
        if self._nodes_open:
            self._nodes_open = False
            yield from self._flush()
        ends = ", ".join(f"({x}:{_LABEL} {{{_NUMBER}: row.{x}}})" for x in "ab")
        statement = f"MATCH {ends} CREATE (a)-[r:{cypher_name(kind)}]->(b) SET r += row.p"
        yield from self._add(statement, f"{{a: {start}, b: {end}, p: {literal(properties)}}}")

    def finish(self, schema: Sequence[str]) -> Iterator[str]:
        """Yield the remaining statements, and those of ``schema`` for indexes and constraints."""
        yield from self._flush()
        remove = f"REMOVE n:{_LABEL}, n.{_NUMBER}"
        for key in sorted(self._escaped_keys):
            remove += f" SET n.{key} = n.{key}_ REMOVE n.{key}_"
        for _ in range(0, self._nodes, _REMOVED_ROWS):
            yield f"MATCH (n:{_LABEL}) WITH n LIMIT {_REMOVED_ROWS} {remove}"
        yield f"DROP INDEX {_LABEL}"
        for label, count in sorted(self._escaped_labels.items()):
            rename = f"SET n:{label} REMOVE n:{label}_"
            for _ in range(0, count, _REMOVED_ROWS):
                yield f"MATCH (n:{label}_) WITH n LIMIT {_REMOVED_ROWS} {rename}"
        yield from schema

    def _add(self, statement: str, row: str) -> Iterator[str]:
        """Buffer a row for a statement, and yield the statements whose buffers must be emptied."""
        if len(row) > TEXT_CHARS_MAX - CHARS_MAX:
            raise LimitError(
                f"A node or relationship has {len(row):,} characters of properties, too many for a "
                "Cypher statement. Write the graph in another form: rayft export "
                "graph.jsonl, or a backup."
            )
        rows = self._waiting.setdefault(statement, [])
        rows.append(row)
        self._rows += 1
        self._all_chars += len(row)
        self._chars[statement] = self._chars.get(statement, 0) + len(row)
        if len(rows) >= ROWS_MAX or self._chars[statement] > CHARS_MAX:
            yield self._complete(statement)
        elif self._rows >= _WAITING_ROWS_MAX or self._all_chars > _WAITING_CHARS_MAX:
            yield from self._flush()

    def _flush(self) -> Iterator[str]:
        for statement in list(self._waiting):
            yield self._complete(statement)

    def _complete(self, statement: str) -> str:
        """Take a statement's rows out of the buffer, and return the whole UNWIND statement."""
        rows = self._waiting.pop(statement)
        self._rows -= len(rows)
        self._all_chars -= self._chars.pop(statement)
        return f"UNWIND [{', '.join(rows)}] AS row {statement}"


def _escaped(name: str, temporary: str, counts: Counter[str]) -> str:
    """The name that a node's label or key has while the script runs. Counts a changed one."""
    if name.rstrip("_") != temporary:
        return name
    counts[name] += 1
    return name + "_"
