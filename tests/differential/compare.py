"""One question asked in many ways: every way must give the same answer.

A ``Way`` is a form of the engine: with or without the rewrites of plans, with or without indexes,
with chunks of one row or of 2,048, with the statistics of the graph or with invented ones, which
make the planner choose other orders and joins, by operators or by a generated function. A query
that writes is run in every way on a fork of the same graph; the graphs must be alike afterwards,
and the write set applied to another fork must give what direct execution gave, to the bit.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from itertools import islice, repeat
from math import inf
from random import Random
from typing import Any
from unittest.mock import patch

from neo4j.time import DateTime

from rayft.graph.cypher.binder import expressions as bound_expressions
from rayft.graph.cypher.binder.canonical import Canonicalizer
from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.cypher.operators import memoize as memo_operator
from rayft.graph.cypher.operators.counting import cycles, loading, operator, room
from rayft.graph.cypher.operators.paths import reach
from rayft.graph.cypher.planner import context, lengths, planner, writes
from rayft.graph.cypher.planner.access_paths import access
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.planner.matching import patterns
from rayft.graph.cypher.planner.statistics import statistics_of
from rayft.graph.cypher.rules import (
    count_matches,
    eager_aggregates,
    memoize,
    separate_aggregates,
    stages,
    top,
)
from rayft.graph.cypher.statements import prepared
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import joined_by
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.errors import GraphError
from rayft.graph.storage.adjacency import topology
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set_codec import decode, encode
from rayft.graph.values import Node, Path, Relationship
from tests.differential.divided import PARALLEL, ShuffledWorkers
from tests.differential.ordered import SORTED, ordered_read
from tests.differential.pipelines import RANK, pipeline, with_few_names
from tests.differential.queries import Maker
from tests.differential.shapes import shaped

__all__ = [
    "Difference",
    "always_counting",
    "always_memoizing",
    "check_pipelines",
    "check_seed",
    "random_graph",
]

_NOW = DateTime(2024, 5, 17, 12, 30, 0, 0)
_INDEXES = (
    "CREATE INDEX FOR (n:A) ON (n.i)",
    "CREATE INDEX FOR (n:A) ON (n.k)",
    "CREATE INDEX FOR (n:B) ON (n.i, n.k)",
    "CREATE INDEX FOR (n:C) ON (n.k)",
    "CREATE INDEX FOR (n:C) ON (n.k, n.s)",
    "CREATE CONSTRAINT FOR (n:C) REQUIRE n.i IS UNIQUE",
    "CREATE INDEX FOR (n:C) ON (n.k, n.s, n.i)",
    "CREATE TEXT INDEX FOR (n:A) ON (n.s)",
    "CREATE INDEX FOR (n:B) ON (n.s)",
    "CREATE INDEX FOR ()-[r:R]-() ON (r.w)",
    "CREATE INDEX FOR ()-[r:S]-() ON (r.w)",
)
_QUERIES_OF_A_GRAPH = 8
_SHAPED_QUERIES = 2
_ORDERED_QUERIES = 6
_PIPELINE_LENGTH_MAX = 500  # longer statements may have millions of rows


class Difference(AssertionError):
    """Two ways disagree; the text has the query, the ways and the answers."""


@dataclass(frozen=True)
class Way:
    name: str
    rules: bool = True
    indexes: bool = False
    chunk_rows: int = 2048
    invented: int | None = None  # the seed of invented statistics
    generated: bool = False
    literal: bool = False  # the planner takes clauses and predicates as they are written
    staged: bool = False  # even short plans are cut into stages
    counted: bool = False  # even few matches are counted, and not listed
    memoized: bool = False  # even small branches run once for each key
    divided: bool = False  # a read runs in parts


_PLAIN = Way("no rewrites", rules=False, literal=True)
_WAYS = (
    _PLAIN,
    Way("as it is"),
    Way("indexes", indexes=True),
    Way("one row at a time, in stages", chunk_rows=1, staged=True),
    Way("indexes, three rows at a time, memoized", indexes=True, chunk_rows=3, memoized=True),
    Way("invented statistics, counted, memoized", invented=1, memoized=True, counted=True),
    Way("invented statistics, indexes, no rewrites", rules=False, indexes=True, invented=2),
    Way("in parts", divided=True),
    Way("in parts, counted, indexes", divided=True, counted=True, indexes=True, chunk_rows=3),
    Way("generated, memoized", memoized=True, generated=True),
    Way("generated, invented statistics, indexes", indexes=True, invented=3, generated=True),
)

# The planner's own rewrites, each with what stands in for it in a literal way.
_LITERAL: tuple[tuple[object, str, Callable[..., object]], ...] = (
    (planner, "optimized", lambda operators, *_: [*operators]),
    (planner, "split_by_length", lambda operators: []),
    (Canonicalizer, "of", lambda self, node: node),
    (Canonicalizer, "condition", lambda self, node: node),
    (Canonicalizer, "junction", lambda self, operator, operands: joined_by(operator, operands)),
    (bound_expressions, "unrolled", lambda path: path),
    (patterns, "factors", conjuncts),
    (patterns, "move_into_steps", lambda *_: None),
    (patterns, "length_bound", lambda *_: None),
    (patterns, "named_types", lambda *_: None),
    (patterns, "through_pattern", lambda *_: None),
    (access, "with_disjunctions", lambda wanted, best, *_: best),
    (patterns.PatternSolver, "_lookup_first", lambda self: None),
    (patterns.PatternSolver, "_apart", lambda self, start: set()),
    (patterns, "prune_while_growing", lambda *_: None),
    (context.PlannerContext, "_computed", context.PlannerContext._roll_up),
    (writes, "_fast_way", lambda *_: ""),
)


def _invented(root: Root, seed: int) -> Statistics:
    """Numbers that have nothing to do with the graph: another plan, the same answer."""
    random = Random(seed)

    def number(*_: object) -> int:
        return int(10 ** random.uniform(0, 6))

    return replace(
        statistics_of(root),
        nodes=number(),
        relationships=number(),
        label_count=number,
        type_count=number,
        degree=number,
        measure=number,
        degree_behind=number,
        share=lambda *_: random.uniform(0.001, 1),
    )


def _factors_of_few_nodes(compiled: Any, given: Any, *rest: Any) -> loading.Factors:
    if given is None or len(given.nodes) > 2:
        raise room.NoRoomError
    return loading.Factors(compiled, given, *rest)


@contextmanager
def always_counting(*, tiny: bool = False) -> Iterator[None]:
    """Count the matches of small graphs as those of large ones; ``tiny``: in the least pieces."""
    with ExitStack() as stack:
        stack.enter_context(
            patch.multiple(
                count_matches, _FIXED_ROWS=0, _FEW_SOURCES=0, _MEASURED_ROWS=0, _REPEATED_SHARE=0
            )
        )
        stack.enter_context(patch.multiple(separate_aggregates, _ROWS_MIN=0, _GAIN_MIN=0))
        stack.enter_context(patch.multiple(lengths, _PATHS_MIN=0, _ROWS_MIN=0))
        if tiny:
            stack.enter_context(patch.object(room, "_ENTRIES_MAX", 3))
            stack.enter_context(patch.object(operator, "_BATCH_BYTES_MAX", 200))
            stack.enter_context(
                patch.multiple(cycles, _PIECE_ROWS=3, _EXACT_BYTES=0, _SHARED_BYTES=1)
            )
            stack.enter_context(patch.object(topology.Topology, "matrix", lambda *_: None))
            stack.enter_context(patch.object(operator, "Factors", _factors_of_few_nodes))
        yield


@contextmanager
def always_memoizing() -> Iterator[None]:
    """Spare the subqueries and branches of small graphs their rows, as those of large ones."""
    with (
        patch.multiple(
            memoize,
            _ENTITIES_MIN=0,
            _WORK_MIN=0,
            _GAIN_MIN=0,
            _FIRST_WORK_MIN=0,
            _ONE_DEGREE_MAX=inf,
        ),
        patch.multiple(memo_operator, _ROWS_MIN=0, _REPEATS_MIN=1),
        patch.object(context, "_MANY_ROWS", 0),
        patch.multiple(eager_aggregates, _FAN_OUT_MIN=0, _ROWS_MIN=0),
        patch.object(top, "_ROWS_MIN", 0),
    ):
        yield


@contextmanager
def _engine_of(way: Way, seed: int) -> Iterator[Engine]:
    with ExitStack() as stack:
        if not way.rules:
            stack.enter_context(patch.object(prepared, "rewrite_plan", lambda plan, *_: plan))
        for owner, name, plain in _LITERAL if way.literal else ():
            stack.enter_context(patch.object(owner, name, plain))
        if way.counted:
            stack.enter_context(always_counting(tiny=way.chunk_rows < 10))
        if way.memoized:
            stack.enter_context(always_memoizing())
        if way.staged:
            stack.enter_context(patch.multiple(stages, _UNCUT_DEPTH_MAX=0, _STAGE_STEPS=3))
        if way.chunk_rows < 10:  # the few trails of a small graph are searched like many
            stack.enter_context(patch.object(reach, "_FEW_TRAILS", 0))
        if way.invented is not None:
            chance = seed * 1_000 + way.invented
            stack.enter_context(
                patch.object(prepared, "statistics_of", lambda root, _: _invented(root, chance))
            )
        engine = Engine()
        engine.code_generation = ALWAYS if way.generated else NEVER
        yield engine


def _run(
    engine: Engine, root: Root, ids: tuple[int, int], text: str, way: Way, x: int
) -> tuple[Root, list[tuple[Any, ...]], bytes]:
    limits = QueryLimits(chunk_rows=way.chunk_rows)
    statement = engine.prepare(PARALLEL * way.divided + text)
    if way.divided:
        limits = ShuffledWorkers(root).within(limits)
    transaction = Transaction(
        engine, root.fork(), IdAllocator(*ids), now=_NOW, random=Random(3), limits=limits
    )
    transaction.read_only = way.divided and statement.kind == "read"
    rows = transaction.run(statement, {"x": x}).rows()
    return transaction.root, rows, encode(transaction.write_set)


def random_graph(random: Random, sparse: bool = False) -> tuple[Root, tuple[int, int]]:
    """A small graph with some of everything, and the next ids."""
    engine, allocator = Engine(), IdAllocator(0, 0)
    transaction = Transaction(engine, Root.empty(), allocator, now=_NOW, random=random)
    count = random.randint(1, 9)
    for number in range(count):
        labels = "".join(f":{label}" for label in "ABC" if random.random() < 0.4)
        k = random.choice((None, 0, 1, 2, 2))
        s = random.choice((None, "", "a", "b", "ab", "ba"))
        create = engine.prepare(f"CREATE (n{labels} {{i: $i, k: $k, s: $s}})")
        transaction.run(create, {"i": number, "k": k, "s": s})
    for _ in range(count + 1 if sparse else random.randint(0, 14)):
        ends = {"a": random.randrange(count), "b": random.randrange(count)}
        text = (
            f"MATCH (a {{i: $a}}), (b {{i: $b}}) "
            f"CREATE (a)-[:{random.choice('RS')} {{w: {random.randint(0, 3)}}}]->(b)"
        )
        transaction.run(engine.prepare(text), ends)
    return transaction.root, (allocator.nodes(0), allocator.relationships(0))


def _with_indexes(root: Root) -> Root:
    engine = Engine()
    transaction = Transaction(engine, root.fork(), IdAllocator(0, 0), now=_NOW, random=Random(0))
    for text in _INDEXES:
        transaction.run(engine.prepare(text))
    return transaction.root


def check_seed(seed: int) -> int:
    """Compare all ways for some queries on one graph; gives how many queries had rows.

    Raises:
        Difference: two ways disagree.
    """
    random = Random(seed)
    root, ids = random_graph(random)
    roots = {False: root, True: _with_indexes(root)}
    with_rows = 0
    for number in range(_QUERIES_OF_A_GRAPH + _ORDERED_QUERIES + _SHAPED_QUERIES):
        x = random.randint(0, 6)
        writes = number % 4 == 3 and number < _QUERIES_OF_A_GRAPH
        maker = Maker(random)
        text = maker.write() if writes else maker.read()
        ways: tuple[Way, ...] = _WAYS
        if number >= _QUERIES_OF_A_GRAPH + _ORDERED_QUERIES:
            text = shaped(random)
        elif number >= _QUERIES_OF_A_GRAPH:
            text, ways = ordered_read(random), (_PLAIN, *[way for way in _WAYS if way.indexes])
        answers = []
        for way in ways:
            with _engine_of(way, seed) as engine:
                answers.append(_answer(engine, roots[way.indexes], ids, text, way, x, writes))
        for way, answer in zip(ways, answers, strict=True):
            if answer != answers[0]:
                raise Difference(
                    f"seed {seed}, $x = {x}:\n  {text}\n"
                    f"  {_PLAIN.name}: {answers[0]}\n  {way.name}: {answer}"
                )
        with_rows += bool(answers[0][0])
    return with_rows


def check_pipelines(seed: int) -> None:
    """Compare some reads of several clauses with and without the rewrites, on one graph."""
    random = Random(seed)
    root, ids = random_graph(random, sparse=True)
    rewritten = Way(
        "rewritten",
        memoized=seed % 4 < 3,
        counted=seed % 2 > 0,
        generated=seed % 3 == 0,
        chunk_rows=random.choice((16, 2048)),
    )
    texts = (text for text in map(pipeline, repeat(random)) if len(text) < _PIPELINE_LENGTH_MAX)
    for text in islice(texts, _QUERIES_OF_A_GRAPH):
        with _engine_of(_PLAIN, seed) as engine:
            wanted = _run(engine, root, ids, text, _PLAIN, 2)[1]
        text = with_few_names(text)
        with _engine_of(rewritten, seed) as engine:
            rows = _run(engine, root, ids, text, rewritten, 2)[1]
        ranks = [row[0] for row in rows if RANK in text]
        if Counter(rows) != Counter(wanted) or ranks != sorted(ranks):
            raise Difference(f"seed {seed}:\n  {text}\n  {wanted}\n  rewritten: {rows}")


def _answer(
    engine: Engine,
    root: Root,
    ids: tuple[int, int],
    text: str,
    way: Way,
    x: int,
    writes: bool,
) -> tuple[Any, ...]:
    """The rows, as a bag unless they are sorted; for a write the graph afterwards, too."""
    try:
        after, rows, write_set = _run(engine, root, ids, text, way, x)
    except (
        GraphError,
        AssertionError,
        ArithmeticError,
        LookupError,
        TypeError,
        ValueError,
    ) as error:
        raise Difference(f"a query that should run failed: {error!r}\n  {text}") from error
    shown = [repr(_plain(row)) for row in rows]
    answer: list[Any] = shown if text.startswith(SORTED) else sorted(Counter(shown).items())
    if not writes:
        return (answer,)
    replayed = root.fork()
    replayed.apply(decode(write_set))
    if digest(replayed) != digest(after):
        raise Difference(f"{way.name}: the write set gives another graph than execution\n  {text}")
    return answer, _shape(engine, after)


def _shape(engine: Engine, root: Root) -> list[str]:
    """A graph without its ids, which depend on the order of rows."""

    def read(text: str) -> list[tuple[Any, ...]]:
        transaction = Transaction(engine, root, None, now=_NOW, random=Random(0), read_only=True)
        return transaction.run(engine.prepare(text)).rows()

    nodes = read("MATCH (n) RETURN labels(n), properties(n)")
    relationships = read(
        "MATCH (a)-[r]->(b) RETURN type(r), r.w, labels(a), properties(a), labels(b), properties(b)"
    )
    return sorted(repr(_plain(row)) for row in nodes + relationships)


def _plain(value: Any) -> Any:
    """Equal for values that a client would find equal; order of labels and keys set aside."""
    if isinstance(value, Node):
        return ("node", value.id)
    if isinstance(value, Relationship):
        return ("relationship", value.id)
    if isinstance(value, Path):
        return ("path", _plain(value.nodes), _plain(value.relationships))
    if isinstance(value, (list, tuple)):
        items = [_plain(item) for item in value]
        return sorted(items) if items and all(isinstance(i, str) for i in items) else items
    if isinstance(value, dict):
        return sorted((key, _plain(item)) for key, item in value.items())
    return value
