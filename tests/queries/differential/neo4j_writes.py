"""The graphs that a real Neo4j leaves after the enumerated writes.

``neo4j_writes.tsv`` has a line for each write. For each read, the line has a digest of the graph
without its ids, or ``error``. To record it again, start an empty Neo4j without authentication:

    python -m tests.queries.differential.neo4j_writes bolt://127.0.0.1:7687
"""

import sys
from collections.abc import Iterator
from functools import cache
from hashlib import sha256
from itertools import groupby, product
from pathlib import Path
from typing import Any, NamedTuple

import neo4j

from tests.queries.differential import positions, writes

ERROR = "error"
CONTENTS = (
    "RETURN COLLECT { MATCH (n) RETURN [id(n), labels(n), properties(n)] }, "
    "COLLECT { MATCH (a)-[r]->(b) RETURN [id(a), type(r), properties(r), id(b)] }"
)
_FILE = Path(__file__).with_suffix(".tsv")
# Some reads of ``writes.py``: of the row, of properties and labels, and by patterns and subqueries.
_READS = [writes.READS[number] for number in (0, 1, 2, 18, 25, 27, 28, 29, 35, 37)]


class Case(NamedTuple):
    """A write, with a statement for each read. Each runs on the graph that ``setup`` creates."""

    group: str
    write: str
    setup: tuple[str, ...]
    statements: list[str]
    parameters: dict[str, Any]


def cases() -> Iterator[Case]:
    for write in positions.POSITIONS:
        statements = [positions.statement(write, read) for read in positions.READS]
        yield Case("position", write, (positions.GRAPH,), statements, {})
    setup = tuple(writes.graph_script("indexed"))[len(writes.SCHEMAS["indexed"]) :]  # no indexes
    for write, rows in product(writes.WRITES, ("chain", "repeated")):
        if "apoc." not in write:
            statements = [writes.statement(write, read, "@") for read in _READS]
            statements += [writes.statement(write, read, writes.FORMS[1]) for read in _READS[1::8]]
            yield Case(rows, write, setup, statements, {"rows": writes.ROWS[rows]})


def digest(nodes: list[Any], relationships: list[Any]) -> str:
    """A digest of the two columns of ``CONTENTS``, which does not depend on ids or orders."""
    by_id = {id: (sorted(labels), sorted(values.items())) for id, labels, values in nodes}
    links = [
        (by_id[start], type, sorted(values.items()), by_id[end])
        for start, type, values, end in relationships
    ]
    return sha256(repr(sorted(map(repr, [*by_id.values(), *links]))).encode()).hexdigest()[:8]


@cache
def recorded() -> dict[tuple[str, str], list[str]]:
    """Neo4j's answers to the statements of each case, by its group and its write."""
    lines = [line.split("\t") for line in _FILE.read_text().splitlines()[1:]]
    return {(group, write): answers.split() for group, write, answers in lines}


def _answer(session: neo4j.Session, statement: str, parameters: dict[str, Any]) -> str:
    transaction = session.begin_transaction()
    try:
        transaction.run(statement, parameters).consume()
        return digest(*transaction.run(CONTENTS).single())
    except neo4j.exceptions.Neo4jError:
        return ERROR
    finally:
        transaction.close()


def main(address: str) -> None:
    options = {"telemetry_disabled": True, "notifications_min_severity": "OFF"}
    with neo4j.GraphDatabase.driver(address, **options) as driver, driver.session() as session:
        if session.run("MATCH (n) RETURN count(n)").single()[0]:
            sys.exit("The database must be empty, because the recording deletes all nodes.")
        lines = [f"# {driver.get_server_info().agent}"]
        for setup, group in groupby(cases(), lambda case: case.setup):
            for statement in setup:
                session.run(statement).consume()
            for case in group:
                answers = [_answer(session, each, case.parameters) for each in case.statements]
                lines.append(f"{case.group}\t{case.write}\t{' '.join(answers)}")
            session.run("MATCH (n) DETACH DELETE n").consume()
    _FILE.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main(sys.argv[1])
