"""Run scripts on a Rayft and on a Neo4j, and print where their answers differ.

    python -m tests.queries.referee.scripts --rayft bolt://... --neo4j bolt://... FILE...

Unlike in ``python -m tests.queries.referee``, each statement is committed, so that the next one
finds what it did. That suits tutorials, migrations and the examples of a manual. Both graphs are
replaced. A statement ends with ``;`` at the end of a line. Between statements a line can say:

    :reset            no data, indexes or constraints from here on
    :params {a: 1}    the parameters of the next statement
    :use system       the database of the following statements
    // anything

What Neo4j refuses for lack of the Enterprise Edition is not sent to Rayft, so that the graphs stay
equal. Exit status 1: there are differences that ``differences.tsv`` does not explain.
"""

import argparse
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.queries.referee.databases import Answer, Server
from tests.queries.referee.report import Report
from tests.queries.referee.verdict import meant_differences

__all__ = ["Step", "answer", "steps"]

_NOT_IN_COMMUNITY = ("51N26", "51N27", "51N77")  # GQLSTATUS: implementation, edition, store format
_ORDERED = re.compile(r"\bRETURN\b(?!.*\bRETURN\b).*\bORDER BY\b[^}]*$", re.IGNORECASE | re.DOTALL)


class Step(NamedTuple):
    query: str
    parameters: str = "{}"
    database: str | None = None
    reset: bool = False


def steps(script: str) -> Iterator[Step]:
    step, lines = Step(""), list[str]()
    for line in script.splitlines():
        command, _, argument = line.strip().partition(" ")
        if not lines and (not command or command.startswith("//")):
            continue
        if not lines and command == ":reset":
            step = step._replace(reset=True)
        elif not lines and command == ":params":
            step = step._replace(parameters=argument)
        elif not lines and command == ":use":
            step = step._replace(database=argument)
        elif line.rstrip().endswith(";"):
            yield step._replace(query="\n".join([*lines, line.rstrip()[:-1]]))
            step, lines = Step("", database=step.database), []
        else:
            lines.append(line)
    if lines:
        raise ValueError(f"The script ends without the ; of this statement: {lines[0]}")


def answer(server: Server, step: Step) -> Answer:
    parameters = server.records(f"RETURN {step.parameters} AS map")[0]["map"]
    given = server.commit(step.query, parameters, step.database)
    if given.counters.keys() & {"indexes_added", "constraints_added"}:
        server.records("CALL db.awaitIndexes()")
    return given


def _needs_enterprise(theirs: Answer) -> bool:
    return theirs.gqlstatus in _NOT_IN_COMMUNITY or "Enterprise Edition" in theirs.message


def _reset(server: Server) -> None:
    for (name,) in server.records("SHOW CONSTRAINTS YIELD name"):
        server.records("DROP CONSTRAINT $name", name=name)
    for (name,) in server.records("SHOW INDEXES YIELD name"):
        server.records("DROP INDEX $name", name=name)
    server.records("CREATE LOOKUP INDEX labels FOR (n) ON EACH labels(n)")
    server.records("CREATE LOOKUP INDEX types FOR ()-[r]-() ON EACH type(r)")
    server.records("MATCH (n) CALL (n) { DETACH DELETE n } IN TRANSACTIONS")


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.queries.referee.scripts",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("files", type=Path, nargs="+")
    parser.add_argument("--rayft", required=True, help="bolt://...")
    parser.add_argument("--neo4j", required=True, help="bolt://...")
    parser.add_argument("--strict", action="store_true", help="show what differs on purpose, too")
    parser.add_argument("--examples", type=int, default=20, help="of each kind of difference")
    options = parser.parse_args()
    report = Report([] if options.strict else meant_differences())
    rayft, neo4j = Server(options.rayft), Server(options.neo4j)
    left_out = 0
    for path in options.files:
        for step in steps(path.read_text("utf-8-sig")):
            if step.reset:
                _reset(rayft)
                _reset(neo4j)
            theirs = answer(neo4j, step)
            if _needs_enterprise(theirs):
                left_out += 1
                continue
            ordered = bool(_ORDERED.search(step.query))
            report.compare(f"{step.query}  // {path.name}", answer(rayft, step), theirs, ordered)
    rayft.close()
    neo4j.close()
    print(f"{left_out} statements need Neo4j's Enterprise Edition and are left out")
    report.print(options.examples)
    return 1 if report.unexplained else 0


if __name__ == "__main__":
    sys.exit(main())
