"""The vectorised paths and the scalar operators agree on any typed columns, errors included."""

import math
from itertools import product
from random import Random

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from neo4j.time import Date, DateTime

from rayft.graph.cypher.expressions import element_ids
from rayft.graph.cypher.expressions.comparison import SCALAR_COMPARISONS, compare_vectors
from rayft.graph.cypher.expressions.expressions import compile_expression
from rayft.graph.cypher.expressions.lambdas import OncePerRow
from rayft.graph.cypher.functions import kernels, numeric, strings
from rayft.graph.cypher.operators import join_table
from rayft.graph.cypher.operators.join_table import JoinTable
from rayft.graph.cypher.runtime.evaluation import ROW_COLUMN, Compiled, Scope
from rayft.graph.cypher.runtime.value_arithmetic import SCALAR_OPERATORS
from rayft.graph.errors import GraphError
from rayft.graph.limits import ID_MAX
from rayft.graph.values.references import NodeRef, RelationshipRef, boxed
from rayft.graph.values.semantics import equals
from rayft.graph.values.temporal.vector import as_cells
from rayft.graph.values.temporal.wide_dates import make_date
from rayft.graph.values.text_vector import TextList
from rayft.graph.values.vector import Chunk, Kind, Vector
from tests.unit.graph.cypher.expression_support import column, context, evaluate, expression, same

pytestmark = pytest.mark.extended(needs="generated cases")

INT_EDGES = [0, 1, -1, 2**53, 2**53 + 1, -(2**53) - 1, 2**62, -(2**63), 2**63 - 1]
integers = st.sampled_from(INT_EDGES) | st.integers(-(2**63), 2**63 - 1) | st.integers(-9, 9)
floats = st.sampled_from([0.0, -0.0, 1.0, 2.0**53, math.nan, math.inf]) | st.floats()
element_kinds = {
    "int": integers,
    "small": st.integers(-9, 9),
    "float": floats,
    "bool": st.booleans(),
    "string": st.text(st.sampled_from("ab1"), max_size=2),
    "node": st.builds(NodeRef, st.integers(0, 3)),
    "mixed": integers
    | floats
    | st.booleans()
    | st.text(max_size=1)
    | st.lists(integers, max_size=2),
}


@st.composite
def columns(draw, count=2, kinds=tuple(element_kinds)):
    """Columns of one length, each of one kind, with or without nulls."""
    length = draw(st.integers(1, 12))
    found = []
    for _ in range(count):
        element = element_kinds[draw(st.sampled_from(kinds))]
        if draw(st.booleans()):
            element = element | st.none()
        found.append(draw(st.lists(element, min_size=length, max_size=length)))
    return found


def outcome(compute):
    """The result, or the error's type and message."""
    try:
        return compute()
    except GraphError as error:
        return type(error), error.message


def agree(text, scalar, a, b):
    naive = outcome(lambda: [scalar(x, y) for x, y in zip(a, b, strict=True)])
    found = outcome(lambda: evaluate(text, {"a": column(a), "b": column(b)}))
    assert same(found, naive), (found, naive)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("operator", [*SCALAR_COMPARISONS])
@given(columns())
def test_comparisons(operator, pair):
    agree(f"a {operator} b", SCALAR_COMPARISONS[operator], *pair)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("operator", [*SCALAR_OPERATORS])
@given(columns(kinds=("int", "small", "float", "mixed")))
def test_arithmetic(operator, pair):
    agree(f"a {operator} b", SCALAR_OPERATORS[operator], *pair)


@pytest.mark.sampled(4)
@pytest.mark.parametrize("operator", [*SCALAR_OPERATORS, *SCALAR_COMPARISONS])
@given(columns(count=1, kinds=("int", "float", "string")), integers | floats | st.none())
def test_constants_on_either_side(operator, pair, constant):
    scalar = {**SCALAR_OPERATORS, **SCALAR_COMPARISONS}[operator]
    (a,) = pair
    for text, compute in (
        (f"a {operator} $c", lambda x: scalar(x, constant)),
        (f"$c {operator} a", lambda x: scalar(constant, x)),
    ):
        naive = outcome(lambda compute=compute: [compute(x) for x in a])
        found = outcome(lambda text=text: evaluate(text, {"a": column(a)}, {"c": constant}))
        assert same(found, naive), (found, naive)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("operator", ["+", "||", "-"])
@given(columns(kinds=("string", "int", "float")))
def test_concatenation(operator, pair):
    scalar = SCALAR_OPERATORS[operator]
    agree(f"a {operator} b", scalar, *pair)
    agree(f"'é' {operator} a {operator} b", lambda a, b: scalar(scalar("é", a), b), *pair)


def test_many_rows_are_converted_and_concatenated():
    numbers = [0, -1, 2**63 - 1, -(2**63), 7, 8]
    found = evaluate("'n' + toString(a) + a || '!'", {"a": column(numbers)})
    assert found == [f"n{number}{number}!" for number in numbers]
    found = evaluate("toString(a)", {"a": column([*numbers, None])})
    assert found == [*map(str, numbers), None]


def conjunction(a, b):
    return False if a is False or b is False else None if None in (a, b) else True


def disjunction(a, b):
    return True if a is True or b is True else None if None in (a, b) else False


def exclusion(a, b):
    return None if a is None or b is None else a != b


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("operator", "scalar"), [("AND", conjunction), ("OR", disjunction), ("XOR", exclusion)]
)
@given(columns(kinds=("bool",)))
def test_logic(operator, scalar, pair):
    agree(f"a {operator} b", scalar, *pair)
    agree(f"NOT (a {operator} b)", lambda a, b: exclusion(scalar(a, b), True), *pair)


def membership(value, items):
    if items is None:
        return None
    found = [equals(value, item) for item in items]
    return True if True in found else None if None in found else False


@given(columns(count=1), st.lists(element_kinds["mixed"] | st.none(), max_size=6))
def test_membership_in_a_constant_list(pair, items):
    (a,) = pair
    naive = [membership(value, items) for value in a]
    assert evaluate("a IN $c", {"a": column(a)}, {"c": items}) == naive
    assert evaluate("a IN b", {"a": column(a), "b": column([items] * len(a))}) == naive


TEXTS = [
    "a + b * 2",
    "CASE WHEN a > b THEN a ELSE b END",
    "coalesce(a, b, 0)",
    "a = b OR a IS NULL AND b > 1",
    "[x IN [a, b] WHERE x > 1 | x + a]",
    "[x IN [b, 1, a] WHERE x > 1 | x IN [y IN [a, 2] | y + abs(b)]]",
    "abs(a) + sign(b)",
    "-a < b",
    "toString(a) + toString(b)",
    "reduce(t = a, x IN [b, 1] | t + x)",
    "{k: a}.k = b",
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", TEXTS)
@given(columns(kinds=("small", "float")))
def test_a_chunk_gives_what_its_rows_give(text, pair):
    a, b = pair
    whole = outcome(lambda: evaluate(text, {"a": column(a), "b": column(b)}))
    rows = zip(a, b, strict=True)
    parts = [
        outcome(lambda x=x, y=y: evaluate(text, {"a": column([x]), "b": column([y])})[0])
        for x, y in rows
    ]
    if isinstance(whole, tuple):
        assert whole in parts
    else:
        assert same(whole, parts)


def test_typed_results_stay_typed():
    chunk = Chunk({"a": column(range(100)), "f": column([0.5] * 100)}, 100)
    for text, kind in [
        ("a + 1", Kind.INT),
        ("a * f", Kind.FLOAT),
        ("a > 3", Kind.BOOL),
        ("a > 3 AND f < 1", Kind.BOOL),
        ("CASE WHEN a > 3 THEN a END", Kind.INT),
        ("'x'", Kind.STRING),
        ("{k: a}.k", Kind.INT),
        ("abs(a)", Kind.INT),
    ]:
        compiled = compile_expression(expression(text), Scope({"a": None, "f": None}))
        vector = compiled.evaluate(chunk, context())
        assert vector.kind is kind, text
        assert len(boxed(vector)) == 100


def test_what_uses_no_element_is_computed_once_for_each_row():
    class Counted(Compiled):
        def evaluate(self, chunk, context):
            asked.append(chunk.length)
            return chunk.columns["a"]

    asked = []
    columns = {"a": column([7, 7, 7, 8, 9, 9]), ROW_COLUMN: column([0, 0, 0, 2, 5, 5])}
    node = OncePerRow(Counted(), frozenset({"a"}))
    assert boxed(node.evaluate(Chunk(columns, 6), context())) == [7, 7, 7, 8, 9, 9]
    assert asked == [3]


def same_as_each_row(name, values, constants=()):
    scalar = (numeric.FAMILY.functions | strings.FAMILY.functions)[name].implementation
    naive = outcome(lambda: [None if v is None else scalar(v, *constants) for v in values])
    text = f"{name}({', '.join(['a', *map(str, constants)])})"
    found = outcome(lambda: evaluate(text, {"a": column(values)}))
    assert same(found, naive), (found, naive)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("name", ["log", "log10", "exp", "sin", "asin", "cot", "cosh", "sinh"])
@given(columns(1, ("int", "small", "float")))
def test_functions_of_numbers(name, found):
    same_as_each_row(name, found[0])


@pytest.mark.parametrize("number", [0, 1, 3, 9, 2**63 - 1, -1, 1.5])
def test_parts_of_strings(number):
    texts = ["", "a", "größer", None, "🙂🙂"]
    for name in ("left", "right", "substring"):
        same_as_each_row(name, texts, [number])
    for constants in ([1, number], [number, 2], [number, number]):
        same_as_each_row("substring", texts, constants)


@given(st.integers(1, 2).flatmap(lambda keys: st.tuples(columns(keys), columns(keys))))
@example(([[1.0, 2.0**53, 2.0**63, -0.0, 0.5, None]], [[0, 2**53 + 1, 1, None, 2**63 - 1, 1]]))
@example(([[True, "1", 1, 1.0, NodeRef(1)]], [[1, 1]]))
@example(([[1, NodeRef(1), None]], [[NodeRef(0), NodeRef(1), None]]))
@settings(max_examples=100)
def test_a_join_finds_the_rows_that_are_equal(sides):
    joins_equal_rows(*sides, column, column)


def joins_equal_rows(asking, held, asking_form, held_form):
    naive = [
        (one, other)
        for one, left in enumerate(zip(*asking, strict=True))
        for other, right in enumerate(zip(*held, strict=True))
        if all(map(equals, left, right))
    ]
    table = JoinTable(list(map(held_form, held)))
    pieces = list(table.matches(list(map(asking_form, asking)), 3))
    assert [pair for piece in pieces for pair in zip(*piece, strict=True)] == naive
    assert all(0 < len(rows) <= 3 for rows, _ in pieces)
    return len(naive)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("hashed_per_key", [0, 1, 8])
def test_a_join_by_strings_of_arrow(monkeypatch, hashed_per_key):
    def coded(values):
        plain = column(values)
        return TextList().add(plain) if plain.kind is Kind.STRING else plain

    searches = []
    places = kernels.text_places
    monkeypatch.setattr(kernels, "text_places", lambda *given: searches.append(1) or places(*given))
    monkeypatch.setattr(join_table, "KERNEL_ROWS_MIN", 2)
    monkeypatch.setattr(join_table, "_HASHED_PER_KEY", hashed_per_key)
    rng = Random(1)
    usual = ["", "a", "é", "a\0", "🙂", None]
    pools = [usual, usual, [*usual, "\ud83c"], [*usual, "a" * 1001], [*usual, 1, ["a"]], [None]]
    found = 0
    for _ in range(200):
        width = rng.randint(1, 2)
        sides = [
            [rng.choices(rng.choice(pools), k=count) for _ in range(width)]
            for count in (rng.choice([1, 12]), 12)
        ]
        found += bool(joins_equal_rows(*sides, rng.choice([column, coded]), coded))
    assert found > 50
    assert bool(searches) == bool(hashed_per_key)
    nulls = TextList().add(Vector.nulls(Kind.STRING, 3))
    assert not list(JoinTable([nulls]).matches([nulls], 3))


def test_a_join_by_strings_with_more_bytes_than_a_kernel_takes(monkeypatch):
    monkeypatch.setattr(join_table, "KERNEL_ROWS_MIN", 2)
    monkeypatch.setattr("rayft.graph.values.arrow_texts.KERNEL_BYTES_MAX", 10)
    keys = [["中文", "日本", "中文", "한국"]]
    assert joins_equal_rows(keys, keys, column, lambda some: TextList().add(column(some))) == 6


def test_a_join_by_dates_and_by_several_keys():
    def in_cells(values):
        return as_cells(column(values)) or column(values)

    rng = Random(1)
    dates = [Date(1970, 1, 1), Date(1970, 1, 2), Date(1969, 12, 31), make_date(-4000, 1, 1), None]
    moments = [DateTime(1970, 1, 1), DateTime(1970, 1, 2, 3), None]
    others = [[0, 1, -1, None], ["a", "b", None], [0.0, 1.0, math.nan], moments, [None]]
    pools = [dates, dates, dates, *others, [*dates, *moments, 0, 1.0, "a"]]
    found = 0
    for _ in range(300):
        held = rng.choices(pools, k=rng.randint(1, 3))
        asking = [rng.choice([pool, pool, rng.choice(pools)]) for pool in held]
        sides = [[rng.choices(pool, k=12) for pool in side] for side in (asking, held)]
        found += bool(joins_equal_rows(*sides, *rng.choices([column, in_cells], k=2)))
    assert found > 50
    assert JoinTable.size_bytes([in_cells(dates)]) == JoinTable.size_bytes([column([1] * 5)])


@pytest.mark.parametrize("operator", ["<", "<=", ">", ">="])
def test_element_ids_are_compared_as_their_strings(operator, monkeypatch):
    ranked = []
    ranks = element_ids._ranks
    monkeypatch.setattr(element_ids, "_ranks", lambda ids: ranked.append(1) or ranks(ids))
    ids = [None, 0, 1, 2, 9, 10, 11, 19, 99, 100, 101, 10**14 - 1, 10**14, ID_MAX]
    for kinds in product([NodeRef, RelationshipRef], repeat=2):
        sides = zip("ab", kinds, zip(*product(ids, ids), strict=True), strict=True)
        given = {
            name: column([None if id is None else kind(id) for id in some])
            for name, kind, some in sides
        }
        wanted = evaluate(f"elementId(a) + '' {operator} elementId(b) + ''", given)
        assert evaluate(f"elementId(a) {operator} elementId(b)", given) == wanted
    assert len(ranked) == 4


@pytest.mark.parametrize("digits", [1, 2, 7, 14, 15])
def test_rounding_goes_by_the_digits_that_a_number_shows(digits):
    rng = Random(digits)
    for size in (1, 6, 13, 14, 16):
        ties = [(rng.randrange(-(10**size), 10**size) + 0.5) / 10**digits for _ in range(200)]
        near = [math.nextafter(tie, side) for tie in ties for side in (-math.inf, math.inf)]
        same_as_each_row("round", [*ties, *near, None, -0.0, -1e-300], [digits])
    same_as_each_row("round", [2.675, 1.005, math.nan, math.inf], [digits])


@pytest.mark.parametrize("operator", SCALAR_COMPARISONS)
@pytest.mark.parametrize("others", [[Date(2020, 1, 2)], [None], [1, [1, None], None, 2.5] * 25])
@pytest.mark.parametrize("rare", [[], [Date(2020, 1, 1), [1, 2], 2, Date(2020, 1, 2), math.nan]])
def test_only_the_values_of_a_sparse_column_are_compared(operator, others, rare, monkeypatch):
    values = [None] * (100 - len(rare)) + rare
    scalar = SCALAR_COMPARISONS[operator]
    calls = []
    monkeypatch.setitem(SCALAR_COMPARISONS, operator, lambda *a: calls.append(1) or scalar(*a))
    for left, right in (values, others), (others, values):
        pairs = zip(*[side * (100 // len(side)) for side in (left, right)], strict=True)
        vectors = Vector.objects(left), Vector.objects(right)
        found = compare_vectors(operator, *vectors, 100, context())
        assert found.to_list() == [scalar(a, b) for a, b in pairs]
    assert len(calls) <= 2 * len(rare)
