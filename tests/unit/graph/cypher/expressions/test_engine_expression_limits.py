"""No expression escapes a statement's deadline or its limit of memory.

Every operator, and every function that SHOW FUNCTIONS lists, gets long and nested arguments on many
rows. Work is counted in lines of Python, which are also the statement's clock, and memory by
``tracemalloc``. An expression may refuse its arguments.
"""

import sys
import tracemalloc
from contextlib import suppress
from functools import cache, reduce
from itertools import count
from random import Random

import pytest

from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.cypher.codegen.run import FIRST_STEPS
from rayft.graph.cypher.expressions.calls import CallNode
from rayft.graph.cypher.expressions.expressions import _COMPILERS
from rayft.graph.cypher.functions.registry import descriptions
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.syntax import Fallback
from rayft.graph.cypher.syntax.trees import walk
from rayft.graph.engine import Engine, QueryLimits
from rayft.graph.errors import GraphError, LimitError
from rayft.graph.values.vector import Vector
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="large data")

ROWS = LENGTH = 900
LINES_PER_SECOND = 100_000
DEADLINE_LINES = 6_000
# Between two looks at the deadline: enough for one row, but not for all rows or all pairs.
LINES_MAX = 500 * LENGTH
LIMIT_BYTES = 64 << 10
# A statement may take some more than it is charged, for the chunk and the row at hand.
ALLOCATED_BYTES_MAX = 3 << 20

NUMBERS = list(range(1_000, 1_000 + LENGTH))
WORDS = [f"w{number}" for number in NUMBERS]
TEXT = " ".join(WORDS)
# Small in memory, since its parts are shared, but with 81 million elements.
SHARED = reduce(lambda inner, times: [inner] * times, (10, 10, LENGTH), NUMBERS)
SHARED_MAP = reduce(lambda inner, _: dict.fromkeys(WORDS, inner), range(3), 1)
PAIRS = [[word, None] for word in WORDS]
MAPS = [{"key": word} for word in WORDS]

# For each shape, the values of each type. Further arguments of a type get the last one.
FLAT = {
    "ANY": [NUMBERS],
    "BOOLEAN": [True],
    "BYTEARRAY": [TEXT.encode()],
    "FLOAT": [0.5],
    "INTEGER": [2, LENGTH],
    "LIST<ANY>": [NUMBERS],
    "LIST<FLOAT>": [[number / 2 for number in NUMBERS]],
    "LIST<INTEGER": [NUMBERS],
    "LIST<LIST<ANY>>": [PAIRS],
    "LIST<MAP>": [MAPS],
    "LIST<STRING>": [WORDS],
    "MAP": [dict.fromkeys(WORDS, 1)],
    "STRING": [TEXT, " ", TEXT],
}
SHAPES = {
    "flat": FLAT,
    "texts": FLAT
    | {
        "ANY": [TEXT, TEXT[:LENGTH]],
        "LIST<ANY>": [WORDS],
        "STRING": [TEXT, TEXT[:LENGTH][::-1]],
        "INTEGER": [5_000_000],
    },
    "nested": FLAT | {"ANY": [PAIRS], "LIST<ANY>": [PAIRS], "STRING": [str(NUMBERS), "key"]},
    "maps": FLAT | {"ANY": FLAT["MAP"], "LIST<ANY>": [MAPS]},
    "shared": FLAT
    | {"ANY": [SHARED], "LIST<ANY>": [SHARED], "MAP": [SHARED_MAP], "STRING": ["key"]},
}
# What no parameter can be. The node and the relationship have many properties.
WRITTEN = {
    "DATE": "date('2020-01-01')",
    "LIST<NODE>": "[n]",
    "LIST<RELATIONSHIP>": "[r]",
    "NODE": "n",
    "PATH": "p",
    "POINT": "point({x: i, y: i})",
    "RELATIONSHIP": "r",
    "UUID": "uuid()",
    "VECTOR": f"vector(range(i, i + {LENGTH - 1}), {LENGTH}, FLOAT)",
}
BINARY = "+ - * / % ^ || = <> < <= > >= IN =~ AND OR XOR CONTAINS STARTS_WITH ENDS_WITH"
OPERATORS = [
    *(f"a {sign.replace('_', ' ')} {right}" for sign in BINARY.split() for right in ("b", "$b")),
    *(f"{name}(x IN a WHERE x = i)" for name in ("all", "any", "none", "single")),
    *("-a", "+a", "NOT a", "a <= b <= a", "a[i]", "a[1..]", "a.key", "[a, b]", "{a: a, b: b}"),
    *("a {.*, i}", "n {.*}", "a IS NULL", "a IS NORMALIZED", "a IS :: LIST<INTEGER>", "n:Wide"),
    *(
        "n:$any(keys(a))",
        "[i, 0] IN $b",
        "['w', null] IN $b",
        "{key: i} IN $b",
        "i IN b",
        "[a] IN [b]",
    ),
    *("[x IN a | [x, i]]", "[x IN $a WHERE x <> i]", "[x IN a | [y IN b | i]]", "coalesce(a, b)"),
    " + ".join(["a"] * 40),
    "elementId(n) IN a",
    "any(x IN $a WHERE x > i)",
    "any(x IN a WHERE x IN b)",
    "reduce(s = [], x IN a | s + [x])",
    "reduce(s = 0, x IN a | s + 1)",
    "allReduce(s = 0, x IN a | s + 1, s >= 0)",
    "CASE a WHEN b THEN a ELSE b END",
    "CASE a WHEN > b THEN 1 END",
]
# The WHERE of these projections reads the new ``a``.
REDEFINING = [
    f"{item} AS y, {value} AS a, i WHERE {item} IS NULL OR i > 0 WITH y"
    for item, value in (
        ("size(a)", "[i, a][0]"),
        ("[x IN a WHERE x = i]", "CASE i % 2 WHEN 0 THEN i ELSE a END"),
        ("[x IN a | 1 / x]", "a + [i % 2]"),
    )
]
# These have a syntax of their own. Those that take values are among the operators.
FORMS = {"all", "allReduce", "any", "none", "single", "reduce", "exists", "file", "linenumber"}
NAMES = "abcdefgh"


def calls(description, shape):
    """A function's calls with its required arguments, and with all of them."""
    arguments, values, seen = [], {}, []
    for name, (_, declared, default) in zip(NAMES, description.arguments(), strict=False):
        if default is not None:
            yield f"{description.name}({', '.join(arguments)})", dict(values)
        kinds = declared.split(" | ")
        kind = next((each for each in reversed(kinds) if each in shape), None)
        if kind is not None:
            values[name] = shape[kind][min(seen.count(kind), len(shape[kind]) - 1)]
        arguments.append(name if kind else WRITTEN.get(kinds[0], "null"))
        seen.append(kind)
    yield f"{description.name}({', '.join(arguments)})", values


def cases(subject):
    """The distinct statements for an operator or a function, with their shapes and parameters."""
    found = {}
    for name, shape in SHAPES.items():
        if isinstance(subject, str):
            made = [(subject, {"a": shape["ANY"][0], "b": shape["ANY"][-1]})]
        else:
            made = calls(subject, shape)
        for expression, values in made:
            # No two rows are equal, and no argument is a constant.
            columns = "".join(f", ${key}s[i % 2] AS {key}" for key in values)
            text = f"MATCH p = (n)-[r]->() UNWIND range(1, {ROWS}) AS i WITH *{columns} "
            text += "WHERE i > 1 OR rand() < 2 "  # tells the test that the arguments are there
            text += f"WITH {expression} AS x RETURN count(x)"
            parameters = values | {f"{key}s": [value, value] for key, value in values.items()}
            found.setdefault((text, *map(id, values.values())), (name, text, parameters))
    return found.values()


@cache
def wide_graph():
    graph = Graph()
    graph.run("CREATE (n:Wide $all)-[:WIDE $all]->(n)", all=dict.fromkeys(WORDS[:300], 1))
    return graph


def run(text, parameters, random=None, **limits):
    graph = wide_graph()
    transaction = graph.transaction(limits=QueryLimits(**limits), random=random or Random(1))
    return transaction.run(graph.engine.prepare(text), parameters).rows()


def measure(text, parameters, begin, **limits):
    """Run a statement, and call ``begin`` at its first ``rand()``."""
    random = Random(1)

    def first_number():
        del random.random
        begin()
        return 0.5

    random.random = first_number
    with suppress(GraphError):
        run(text, parameters, random, **limits)
    assert "random" not in vars(random), f"the expression was not reached: {text}"


class Escaped(BaseException):
    """Ends a statement that might never end, wherever it is."""


def check_work(text, parameters, lines_max):
    lines = looked = 0

    def trace(frame, event, argument):
        nonlocal lines
        lines += 1
        if lines - looked > lines_max:
            raise Escaped(f"no look at the deadline in {frame.f_code.co_qualname}")
        return trace

    def is_cancelled():
        nonlocal looked
        looked = lines
        return lines > DEADLINE_LINES

    before = sys.gettrace()
    limits = {"clock": lambda: lines / LINES_PER_SECOND, "cancelled": is_cancelled}
    try:
        measure(text, parameters, lambda: sys.settrace(trace), **limits)
    finally:
        sys.settrace(before)


def check_memory(text, parameters):
    peaks = []

    def has_stopped_growing():
        if not tracemalloc.is_tracing():
            return False
        peaks.append(tracemalloc.get_traced_memory()[1])
        return peaks[-1] > ALLOCATED_BYTES_MAX or (len(peaks) > 7 and peaks[-1] < peaks[-4] + 2_000)

    limits = {"clock": count().__next__, "cancelled": has_stopped_growing}
    try:
        measure(text, parameters, tracemalloc.start, memory_bytes_max=LIMIT_BYTES, **limits)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    if peak > ALLOCATED_BYTES_MAX:
        raise Escaped(f"{peak >> 20} MiB allocated")


def escapes(subject, lines_max):
    for shape, text, parameters in cases(subject):
        try:
            wide_graph().engine.prepare(text)
        except GraphError:
            assert subject.name in FORMS, text
            continue
        try:
            check_work(text, parameters, lines_max)
            check_memory(text, parameters)
        except Escaped as escape:
            yield f"{shape}: {escape}"


each_subject = pytest.mark.parametrize(
    "subject",
    [*OPERATORS, *REDEFINING, *descriptions()],
    ids=lambda each: getattr(each, "name", each)[:40],
)


@pytest.mark.sampled(57)
@each_subject
def test_operators_keep_the_limits(subject, monkeypatch):
    monkeypatch.setattr(Engine, "code_generation", NEVER)
    found = list(escapes(subject, LINES_MAX))
    assert not found, "; ".join(found)


@pytest.mark.slow
@each_subject
def test_generated_code_keeps_the_limits(subject, monkeypatch):
    """It looks at the deadline after its first steps, and then leaves a slow run to operators."""
    monkeypatch.setattr(Engine, "code_generation", ALWAYS)
    found = list(escapes(subject, FIRST_STEPS * LINES_MAX))
    assert not found, "; ".join(found)


def test_every_kind_of_expression_is_tried():
    items = parse("RETURN " + ", ".join(OPERATORS)).parts[0].clauses[0].projection.items
    tried = {type(node) for item in items for node in walk(item.expression)}
    assert set(_COMPILERS) - tried == {Fallback}  # it has no syntax; only the planner makes it


@pytest.mark.parametrize(
    ("careless", "message"),
    [(lambda _: sum(1 for _ in NUMBERS), "deadline"), (lambda _: list(NUMBERS), "allocated")],
)
def test_an_escape_is_noticed(careless, message, monkeypatch, operators_only):
    careful = CallNode._results

    def results(self, ways, vectors, length, context):
        if self.function.name != "isEmpty":
            return careful(self, ways, vectors, length, context)
        return Vector.objects([careless(row) for row in range(length)])

    assert not list(escapes("isEmpty(a)", LINES_MAX))
    monkeypatch.setattr(CallNode, "_results", results)
    assert message in next(escapes("isEmpty(a)", LINES_MAX))


def test_pairs_are_looked_up_by_hashing():
    pairs = [[number, number % 2] for number in range(3_000)]
    text = "UNWIND range(1, 3000 + toInteger(rand())) AS i WITH i WHERE [i, 0] IN $pairs "
    text += "RETURN count(*)"
    assert run(text, {"pairs": pairs}) == [(1_499,)]
    check_work(text, {"pairs": pairs}, LINES_MAX)


def test_a_quantifier_needs_no_memory_for_all_rows_at_once():
    text = "UNWIND range(1, 2000 + toInteger(rand())) AS i "
    text += "WITH i WHERE any(x IN $ids WHERE x > i) RETURN count(*)"
    check_memory(text, {"ids": NUMBERS})
    assert run(text, {"ids": NUMBERS}, memory_bytes_max=1 << 20) == [(NUMBERS[-2],)]


def test_short_lists_count_only_while_their_chunk_is_made():
    text = "UNWIND range(1, 4000) AS i RETURN i % 3000, sum(size(apoc.text.bytes($text + i)))"
    limits = {"memory_bytes_max": 2 << 20}
    assert len(run(text, {"text": "x" * 300}, chunk_rows=100, **limits)) == 3_000
    with pytest.raises(LimitError, match="memory budget"):
        run(text, {"text": "x" * 300}, **limits)


@pytest.mark.parametrize(
    "text",
    [
        "UNWIND $texts AS text RETURN count(reduce(s = '', x IN [1, 2] | s + text))",
        "RETURN size(split(string.join($texts, '|'), '|'))",
        "RETURN size([text IN $texts | text + '.'])",
    ],
)
def test_one_long_string_does_not_stand_for_the_short_ones(text, operators_only):
    texts = ["Word " * 100_000, *WORDS, *WORDS]
    assert run(text, {"texts": texts}, memory_bytes_max=16 << 20) == [(len(texts),)]


@pytest.mark.parametrize("code_generation", [NEVER, ALWAYS])
@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("apoc.coll.sortMaps(maps, 'i')[0].i", 600),
        ("size(apoc.coll.flatten([maps, maps], true))", 1_200),
        ("size(coll.flatten([lists, lists]))", 1_200),
        ("size(nullIf(maps, []))", 600),
        ("valueType(maps)", "LIST<MAP NOT NULL> NOT NULL"),
        ("coll.indexOf(maps, maps[3])", 3),
        ("coll.indexOf(lists, other)", -1),
        ("apoc.coll.indexOf([0, 7] + maps, 7)", 1),
        ("[i IN [1, 2, 3] | {i: i} IN maps]", [False] * 3),
        ("other IN lists", False),
    ],
)
def test_parts_that_are_not_read_do_not_count(expression, expected, code_generation, monkeypatch):
    monkeypatch.setattr(Engine, "code_generation", code_generation)
    ids = list(range(20_000))
    maps = [{"i": i, "ids": ids} for i in range(1, 601)]
    text = f"WITH $maps AS maps, $lists AS lists, $other AS other RETURN {expression}"
    assert run(text, {"maps": maps, "lists": [ids] * 600, "other": ids[::-1]}) == [(expected,)]
