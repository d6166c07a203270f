"""Ask Rayft and Neo4j the same, and print where their answers differ.

    make referee NEO4J=bolt://127.0.0.1:7687 STATEMENTS=5000 VALUES=100000 SEED=1

Neo4j's graph is replaced: give it one of its own, with Cypher 5 as its default language. Start its
JVM with -XX:-OmitStackTraceInFastThrow: without it, Neo4j leaves divisions by 0 unanswered after
some thousands. Exit status 1: there are differences that ``differences.tsv`` does not explain.
"""

import argparse
import json
import os
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path
from random import Random
from typing import Any

from tests.queries.referee import expressions, nesting, newer, patterns, reads, statements
from tests.queries.referee import queries as whole
from tests.queries.referee.bulk import Values, questions
from tests.queries.referee.databases import Answer, Embedded, Server, Watched
from tests.queries.referee.memory import Memory, as_json
from tests.queries.referee.report import Report
from tests.queries.referee.verdict import meant_differences

_CORPORA = {
    "expressions": expressions,
    "statements": statements,
    "queries": whole,
    "patterns": patterns,
    "newer": newer,
    "nesting": nesting,
}
_TEMPLATES = ((expressions.GRAPH, expressions.expression), (statements.GRAPH, reads.template))
_CONNECTIONS, _BATCH = 4, 500
_NEWER = 0.3  # the share of statements in Cypher 25; Neo4j's default must be Cypher 5
_EVERYDAY = Path(__file__).with_name("everyday.txt")
_RECORDED = Path(__file__).with_name("recorded.jsonl")


def main() -> int:
    options = _options()
    report = Report(meant_differences())
    recording: list[str] = []
    for query, ours, other in _answers(options):
        if isinstance(ours, tuple):
            recording.append(json.dumps({"graph": ours}))
            continue
        agree = report.compare(query, ours, other, query.endswith(whole.ORDERED))
        if agree and options.record:
            answer = {k: v for k, v in as_json(other).items() if k != "message"}
            recording.append(json.dumps({"query": query, **answer}, ensure_ascii=False))
    if options.record:
        _RECORDED.write_text("\n".join(recording) + "\n", "utf-8")
    report.print(options.examples)
    return 1 if report.unexplained else 0


def _answers(options: argparse.Namespace) -> Iterator[tuple[str, Any, Answer]]:
    """Each query with both answers; before them "" and the graph, where another one begins.

    Neo4j answers a batch over several connections while this process computes Rayft's answers.
    """
    rayft = Server(options.rayft) if options.rayft else Watched()
    theirs, memory = Server(options.neo4j), Memory(options.answers)
    end = time.monotonic() + options.seconds
    with ThreadPoolExecutor(_CONNECTIONS) as pool:
        for graph, queries in corpora_of(options):
            rayft.load(graph)
            theirs.load(graph)
            yield "", tuple(graph), Answer()

            def ask(query: str, graph: Sequence[str] = tuple(graph)) -> list[Answer]:
                return memory.answers((graph, query), lambda: [theirs.ask(query)])

            while time.monotonic() < end and (batch := list(islice(queries, _BATCH))):
                answers = pool.map(ask, batch)
                for query, ours, (other,) in zip(
                    batch, map(rayft.ask, batch), answers, strict=True
                ):
                    yield query, ours, other
        if options.corpus in (None, "values") and not options.file and isinstance(rayft, Embedded):
            yield from _values(options, Values(rayft, theirs, memory), pool, end)
    theirs.close()


def _values(
    options: argparse.Namespace, values: Values, pool: ThreadPoolExecutor, end: float
) -> Iterator[tuple[str, Answer, Answer]]:
    for graph, make in _TEMPLATES:
        values.load(graph)
        made = questions(make, Random(options.seed), options.rows, _NEWER)
        asked, left = map(values.known, made), options.values // len(_TEMPLATES)
        while left > 0 and time.monotonic() < end:
            batch = list(islice(asked, 2 * _CONNECTIONS))
            answers = pool.map(values.theirs, batch)
            for question, others in zip(batch, answers, strict=True):
                yield from values.compared(question, others)
                left -= len(others)


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.queries.referee", description=__doc__)
    address = os.environ.get("NEO4J", "")
    parser.add_argument("--neo4j", default=address, help="bolt://..., by default $NEO4J")
    parser.add_argument("--rayft", help="bolt://... of a running Rayft; else the engine alone")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--statements", type=int, default=10_000, help="how many")
    parser.add_argument("--seconds", type=float, default=1e9, help="the time limit")
    parser.add_argument("--values", type=int, default=0, help="how many more with parameters")
    parser.add_argument("--rows", type=int, default=100, help="parameters for one expression")
    parser.add_argument("--corpus", choices=[*_CORPORA, "values"], help="by default all")
    parser.add_argument("--answers", type=Path, help="a file that keeps Neo4j's answers")
    parser.add_argument("--file", type=Path, help="statements to ask instead, one a line")
    parser.add_argument("--examples", type=int, default=2, help="of each kind of difference")
    parser.add_argument("--record", action="store_true", help="write recorded.jsonl anew")
    options = parser.parse_args()
    if not options.neo4j:
        parser.error("give Neo4j's address: --neo4j bolt://..., or the variable NEO4J")
    return options


def corpora_of(options: argparse.Namespace) -> Iterator[tuple[Sequence[str], Iterator[str]]]:
    """Statements, with the graph that they need."""
    if options.file or not options.corpus:
        yield from _listed(options.file or _EVERYDAY)
        if options.file:
            return
    random = Random(options.seed)
    corpora = [c for name, c in _CORPORA.items() if options.corpus in (None, name)]
    for corpus in corpora:
        yield corpus.GRAPH, islice(_distinct(corpus, random), options.statements // len(corpora))


def _listed(path: Path) -> Iterator[tuple[Sequence[str], Iterator[str]]]:
    """Statements, one a line; ``graph CREATE ...`` makes the graph of those below it."""
    graph: Sequence[str] = expressions.GRAPH
    queries: list[str] = []
    for line in path.read_text("utf-8").splitlines():
        if line.startswith("graph "):
            if queries:
                yield graph, iter(queries)
            graph, queries = (line.removeprefix("graph "),), []
        elif line and not line.startswith("#"):
            queries.append(line)
    yield graph, iter(queries)


def _distinct(corpus: Any, random: Random) -> Iterator[str]:
    seen: set[str] = set()
    while True:
        version = "CYPHER 25 " if random.random() < _NEWER else ""
        query = getattr(corpus, "VERSION", version) + corpus.statement(random)
        if query not in seen:
            seen.add(query)
            yield query


if __name__ == "__main__":
    sys.exit(main())
