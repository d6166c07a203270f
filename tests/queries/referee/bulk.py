"""One expression for many values, each of them a statement of its own.

Neo4j takes some 30 ms of processor time for a text that it has not seen, and 1 ms for each further
row of values: the subquery runs in a transaction for each row, which gives its value or its error.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any, NamedTuple

import neo4j
from neo4j.exceptions import BrokenRecordError, DriverError, Neo4jError

from rayft.graph.errors import GraphError
from tests.queries.referee import expressions
from tests.queries.referee.databases import Answer, Embedded, Server
from tests.queries.referee.memory import Memory
from tests.queries.referee.values import for_driver, text
from tests.queries.referee.verdict import difference, shape

__all__ = ["Question", "Values", "questions"]

PARAMETERS = "  // with parameters"
_ALONE = 8
_EACH = (
    "{version}UNWIND range(0, size($rows) - 1) AS i WITH i, $rows[i] AS r"
    " CALL (r) {{ {body} }} IN TRANSACTIONS OF 1 ROW ON ERROR CONTINUE REPORT STATUS AS s"
    " RETURN x, s.errorMessage, i"
)


class Question(NamedTuple):
    """``body`` is a query for ``x`` with the values ``r[0]``, ``r[1]`` and so on."""

    version: str
    body: str
    rows: tuple[tuple[str, ...], ...]

    def written(self, row: tuple[str, ...]) -> str:
        """The statement with these values in it, and a mark: their types are not known in it."""
        body = re.sub(r"\br\[(\d+)\]", lambda r: row[int(r[1])], self.body)
        return f"{self.version}{body}{PARAMETERS}"

    @property
    def single(self) -> str:
        """The statement for one row, the parameter ``r``."""
        return f"{self.version}WITH $r AS r {self.body}"


def questions(
    make: Callable[[Random], tuple[str, bool]], random: Random, rows: int, newer: float
) -> Iterator[Question]:
    """Generate questions endlessly, each with a limited number of distinct rows of values."""
    while True:
        template, _ = make(random)
        if "reduce(" in template:
            continue  # Neo4j hangs if the accumulator changes its type in one of the transactions
        body, values = expressions.with_parameters(template, random, rows)
        if not body.endswith(" RETURN x"):
            body = expressions.query(body)
        version = "CYPHER 25 " if random.random() < newer else ""
        yield Question(version, body, tuple(dict.fromkeys(map(tuple, values))))


class Values:
    """Asks both databases such questions."""

    def __init__(self, rayft: Embedded, theirs: Server, memory: Memory) -> None:
        self._rayft, self._theirs, self._memory = rayft, theirs, memory
        self._literals: dict[str, Any] = {"null": None}
        self._errors: dict[str, Answer] = {}

    def load(self, graph: Sequence[str]) -> None:
        self._rayft.load(graph)
        self._theirs.load(graph)

    def known(self, question: Question) -> Question:
        """The question with those rows whose values can be computed."""
        rows = (row for row in question.rows if all(map(self._is_value, row)))
        return question._replace(rows=tuple(rows))

    def _is_value(self, literal: str) -> bool:
        if literal not in self._literals:
            try:
                self._literals[literal] = self._rayft.value(literal)
            except GraphError:
                return False
        return True

    def _values(self, row: tuple[str, ...]) -> list[Any]:
        return [self._literals[literal] for literal in row]

    def compared(
        self, question: Question, theirs: list[Answer]
    ) -> Iterator[tuple[str, Answer, Answer]]:
        """Each statement with both answers."""
        exact: dict[tuple[str, str, str], Answer] = {}
        for row, other in zip(question.rows, theirs, strict=False):
            values = self._values(row)
            # Neo4j counts changes, and notifies, for all rows together.
            ours = self._rayft.ask(question.single, r=values)
            ours = replace(ours, counters={}, notifications=())
            if ours.code and other.code and difference(ours, other):
                kind = (ours.code, ours.gqlstatus, shape(other.message))
                if kind not in exact:
                    exact[kind] = self._exact(question, row)
                other = exact[kind]
            elif difference(ours, other) in ("rows", "Integers and Floats"):
                other = self._with_literals(question.written(row), ours) or other
            yield question.written(row), ours, other

    def _with_literals(self, query: str, ours: Answer) -> Answer | None:
        """Neo4j's answer to the values as literals, if that is ours.

        Among parameters and the values computed from them it mixes up 48 and 48.0, 0 and -0.0.
        """
        (found,) = self._memory.answers(("literals", query), lambda: [self._theirs.ask(query)])
        found = replace(found, counters={}, notifications=())
        return None if difference(ours, found) else found

    def _exact(self, question: Question, row: tuple[str, ...]) -> Answer:
        """Neo4j's answer to the statement for this row alone."""
        values = for_driver(self._values(row))
        ask = partial(self._theirs.ask, question.single, r=values)
        return self._memory.answers((question.single, row), lambda: [ask()])[0]

    def theirs(self, question: Question) -> list[Answer]:
        """Neo4j's answers, perhaps to the first rows alone.

        The code of an error is that of an earlier one with such a message.
        """
        return self._memory.answers(question, lambda: self._asked(question))

    def _asked(self, question: Question) -> list[Answer]:
        rows = [for_driver(self._values(row)) for row in question.rows]
        query = _EACH.format(version=question.version, body=question.body)
        try:
            records = self._theirs.records(query, rows=rows)
        except DriverError, TimeoutError:
            return self._alone(question) or [Answer("driver", "", "no answer in time")]
        except Neo4jError as error:
            if not (error.code or "").endswith("SyntaxError") and (few := self._alone(question)):
                return few
            return [Answer(error.code or "", error.gql_status, error.message or "")] * len(rows)
        given = [Answer("", "", "", ("x",))] * len(rows)
        for record in records:
            given[record[2]] = self._their_answer(question, rows[record[2]], record)
        return given

    def _alone(self, question: Question) -> list[Answer]:
        """Answers to a few rows, for a question where one row ends all of them."""
        if len(question.rows) == 1:
            return []
        values = (for_driver(self._values(row)) for row in question.rows[:_ALONE])
        answers = (self._theirs.ask(question.single, r=row) for row in values)
        return [replace(answer, counters={}, notifications=()) for answer in answers]

    def _their_answer(self, question: Question, row: list[Any], record: neo4j.Record) -> Answer:
        message = record[1]
        if message is None:
            try:
                return Answer("", "", "", ("x",), (text([record[0]]),))
            except (ValueError, OverflowError, BrokenRecordError) as error:
                return Answer("driver", "", str(error))
        # The row has no code, so a statement of its own tells it for each kind of message.
        kind = shape(message)
        if kind not in self._errors:
            self._errors[kind] = self._theirs.ask(question.single, r=row)
        known = self._errors[kind]
        return Answer(known.code, known.gqlstatus, message)
