"""A kernel gives what its function's plain definition gives, errors included, or declines."""

import gc
import subprocess
import sys
from collections import Counter
from datetime import timedelta, timezone
from functools import cache
from itertools import count
from random import Random
from types import SimpleNamespace

import pytest
from neo4j.time import Date, DateTime

from rayft.graph.cypher.expressions import calls, comparison, texts
from rayft.graph.cypher.functions import (
    aggregates,
    distance_kernels,
    kernels,
    list_kernels,
    substring_kernels,
)
from rayft.graph.cypher.functions.letters import Letters
from rayft.graph.cypher.functions.registry import find_function, known_names
from rayft.graph.cypher.functions.substring_kernels import CUTS
from rayft.graph.cypher.operators import sort, sort_keys
from rayft.graph.cypher.runtime import evaluation
from rayft.graph.errors import GraphError
from rayft.graph.library.apoc.texts import _jaro_winkler, sorensen_dice
from rayft.graph.storage.cells import (
    heap_columns,
    heap_segments,
    heap_texts,
    tagged_cells,
    temporal_cells,
)
from rayft.graph.storage.cells.stored_values import DECODED
from rayft.graph.values import arrow_texts, text_vector
from rayft.graph.values.nested import list_tables
from rayft.graph.values.regex_matching import JavaPattern
from rayft.graph.values.regex_subset import in_re2
from rayft.graph.values.temporal import vector_fields, vector_parse
from rayft.graph.values.vector import Vector
from tests.support.block_store import BlockStore
from tests.unit.graph.engine_support import Graph

pytestmark = [
    pytest.mark.extended(needs="generated cases"),
    pytest.mark.usefixtures("operators_only", "lone_surrogates"),
]

ROWS = 40
ASCII = "aab oAK.-1,\t\n\v"
WIDE = "aAb é×ÿµЖё中\u3000"
# Letters whose other case is longer or depends on its place, line ends, a zero, and an emoji.
AWKWARD = "akßΣİſ\u212a\x85\u2028\xa0\0\U0001f333 "
NUMERALS = ["0", "-0", "007", "-12", "1.5", "1.", ".5", "-.5", "9007199254740993", "0.1"]
ODD_NUMERALS = ["", "-", ".", "--1", "1-", "1/2", "1.2.3", "+1", " 1", "1e3", "0x1F", "٣", "9" * 19]
ODD_FLOATS = [0.0, -0.0, 1e-3, 9.9e-4, 1e7, 9999999.5, 3.0, 1e300, float("inf"), float("nan")]
PATTERNS = ["a+", "[a-b]*o?", "(?i)k.*", r"\s", ".*", "a|b|", "(a)(b)?", "[^a]+", "(", "a{", "a*+"]
CONSTANTS = {
    "STRING": ["a", "ab", " ", "", "é", ",", "\0", "$1", "\ud83c", "x" * 400, *PATTERNS],
    "INTEGER": [0, 1, 2, 3, 7, -1, 2**40],
}
FORMATS = ["yyyy-MM-dd", "dd.MM.yyyy HH:mm:ss", "yyyy'T'MM", "yy", "MMM", "'T''T'", "iso_date", ""]


def text(letters):
    return lambda rng: "".join(rng.choices(letters, k=rng.randint(0, 6)))


def one_of(*draws):
    return lambda rng: rng.choice(draws)(rng)


def among(values):
    return lambda rng: rng.choice(values)


def lists(draw):
    return lambda rng: [draw(rng) for _ in range(rng.randint(0, 4))]


def small(rng):
    return rng.randint(-50, 50)


def real(rng):
    return rng.random() * 10.0 ** rng.randint(-2, 2)


def date(rng):
    return Date(rng.choice([1, 999, 1969, 2024, 9999]), rng.randint(1, 12), rng.randint(1, 28))


def moment(rng):
    return DateTime(*date(rng).year_month_day, rng.randint(0, 23), 59, rng.randint(0, 59), 999)


def zoned(rng):
    zone = timezone(timedelta(hours=rng.choice([0, 2, -7])))
    return DateTime(rng.choice([1969, 2024]), 2, 28, rng.randint(0, 23), 0, 0, 5, tzinfo=zone)


DRAWS = {
    "ascii": text(ASCII),
    "wide": text(WIDE),
    "awkward": text(AWKWARD),
    "broken": text("a\ud83c"),
    "long": one_of(text("ab"), among(["ab" * 600])),
    "digits": lambda rng: str(rng.randint(-(2**63), 2**63 - 1) >> rng.randint(0, 63)),
    "decimals": one_of(among(NUMERALS), lambda rng: f"{real(rng):.25f}"),
    "small": small,
    "large": among([0, 2**53 + 1, 2**63 - 1, -(2**63)]),
    "real": real,
    "odd": one_of(real, among(ODD_FLOATS), lambda rng: -rng.random() * 1e7),
    "dates": date,
    "moments": moment,
    "zoned": zoned,
    "times": one_of(date, date, moment),
    "iso_dates": lambda rng: date(rng).iso_format(),
    "iso_moments": one_of(lambda rng: zoned(rng).iso_format(), among(["2024-02-29T10:00"])),
    "iso_local": lambda rng: moment(rng).iso_format()[: rng.choice([16, 19, 29])],
    "iso_offsets": among(["2024-02-29T10:00+01:00", "2024-02-29T10:00-01:30"]),
    "odd_offsets": among(["2024-02-29T10:00+01:00", "2024-02-29T10:00,01:00"]),
    "odd_marks": among(["2024-02-29", "2024/02/29", "2024-0:-29"]),
    "odd_dates": among(["2024-02-29", "2023-02-29", "2024-W01", "2024-02-é"]),
    "mixed": one_of(small, real, text("ab"), among([True]), lists(small)),
    "integer_lists": lists(small),
    "large_lists": lists(among([1, 2**53 + 1, 2**63 - 1, -(2**63)])),
    "float_lists": lists(real),
    "zero_lists": lists(among([0.0, -0.0])),
    "odd_lists": lists(among(ODD_FLOATS)),
    "text_lists": lists(text(ASCII + AWKWARD)),
    "broken_lists": lists(text("a\ud83c")),
    "unlike_lists": one_of(lists(small), lists(real), lists(text("ab")), lists(among([True]))),
    **{f"numeral{at}": among(["1", odd]) for at, odd in enumerate(ODD_NUMERALS)},
    "even": lambda rng: "".join(rng.choices("abé", k=2)),
    "marks": among(["a", "b", ","]),
    "odd_parts": among(["a", "", "\U0001f333", "("]),
    "counts": among([1, 2, 3]),
    "odd_counts": among([0, 2, -1, 2**40]),
    "formats": among(FORMATS[:3]),
    "units": among(["year", "month", "day"]),
}
COLUMNS = [name + end for name in DRAWS for end in ("", "_or_null")]


@cache
def graph(is_stored, is_updated=False):
    rng = Random(1)
    rows = [{name: draw(rng) for name, draw in DRAWS.items()} for _ in range(ROWS)]
    for row in rows:
        row |= {f"{name}_or_null": value for name, value in row.items() if rng.random() < 0.7}
    made = Graph()
    made.run("UNWIND $rows AS row CREATE (n:N) SET n = row", rows=rows)
    if is_stored:
        made.root = BlockStore().reopened(made.root)
    if is_updated:
        # Some cells then refer to objects, and the strings that were stored change their places.
        changes = [
            {"id": at, "row": rows[-1 - at] | {"wide": f"é{at}"}} for at in range(0, ROWS, 6)
        ]
        made.run("UNWIND $all AS c MATCH (n) WHERE id(n) = c.id SET n += c.row", all=changes)
    return made


@pytest.fixture(autouse=True)
def _few_rows_are_a_column(monkeypatch):
    for module in (arrow_texts, calls, comparison, heap_texts, tagged_cells, temporal_cells):
        monkeypatch.setattr(module, "KERNEL_ROWS_MIN", 4)
    for module in (texts, calls, aggregates, sort_keys):
        monkeypatch.setattr(module, "CODED_ROWS_MIN", 4)
    monkeypatch.setattr(text_vector, "_FEW_TEXTS", 0)
    monkeypatch.setattr(heap_segments, "_SEGMENT_VALUES", 16)
    monkeypatch.setattr(heap_columns, "_STRINGS_PER_STEP_MIN", 0)
    monkeypatch.setattr(list_kernels, "_ADDED_PER_STEP_MIN", 0)
    monkeypatch.setattr(list_tables, "_SLICED_LISTS_MIN", 2)
    monkeypatch.setattr(vector_fields, "_TABLED_ROWS_MIN", 4)
    monkeypatch.setattr(kernels, "_MATCHED_BYTES", 50)
    monkeypatch.setattr(distance_kernels, "_COMPARED_MAX", 2_000)
    monkeypatch.setattr(distance_kernels, "_LETTERS_PER_STEP_MIN", 0)
    monkeypatch.setattr(calls, "_GROUP_ROWS_MIN", 4)
    monkeypatch.setattr(texts, "_FIRST_ROWS", 0)
    monkeypatch.setattr(sort, "_TOP_ROWS_HELD", 0)
    monkeypatch.setattr(temporal_cells, "_VALUES_MIN", 4)
    monkeypatch.setattr(temporal_cells, "_VALUES_PER_PAGE_MIN", 1)
    monkeypatch.setattr(vector_parse, "_TEXTS_MIN", 4)


@pytest.fixture
def answered(monkeypatch):
    """Counts the results of each kernel, also by how many of its arguments were columns."""
    counts = Counter()
    called = kernels.called

    def counting(name, context, arguments, **options):
        found = called(name, context, arguments, **options)
        counts[name] += found is not None
        counts[name, sum(len(each) > 1 for each in arguments)] += found is not None
        return found

    monkeypatch.setattr(kernels, "called", counting)
    return counts


def answer(state, statement, chunk_rows, parameters):
    try:
        return repr(graph(*state).fork(chunk_rows).run(statement, **parameters))
    except GraphError as error:
        return type(error), error.code


def compare(rng, result, **parameters):
    """Chunks of three rows are too short for any kernel."""
    statement = f"MATCH (n:N) {result}"
    state = rng.choice([(False,), (True,), (True,), (True, True), (True, True)])
    wanted = answer(state, statement, 3, parameters)
    assert answer(state, statement, ROWS, parameters) == wanted, (statement, parameters)


def functions_with_kernels():
    known = filter(None, map(find_function, sorted(known_names())))
    return {f.implementation: f for f in known if f.kernel}.values()


def constant(rng, kernel, place):
    if rng.random() < 0.1:
        return rng.choice([None, 1.5, True, "a", 2, ["a"]])
    if kernel == "format_temporal":
        return rng.choice(FORMATS)
    is_number = kernel in ("substring", "left", "right") or (kernel.endswith("pad") and not place)
    return rng.choice(CONSTANTS["INTEGER" if is_number else "STRING"])


def test_each_kernel_belongs_to_a_function_or_an_operator():
    assert {f.kernel for f in functions_with_kernels()} | {"matches"} == {
        *kernels.KERNELS,
        *kernels.OF_COLUMNS,
    }


@pytest.mark.sampled(2)
@pytest.mark.parametrize("function", functions_with_kernels(), ids=lambda function: function.name)
def test_a_kernel_equals_its_function(function, answered):
    rng = Random(function.name)

    def check(column):
        is_single = function.name == "trim" or function.kernel.startswith("parse_")
        most = 1 if is_single else function.max_args
        count = rng.choice([function.min_args, rng.randint(function.min_args, most)])
        given = {f"p{at}": constant(rng, function.kernel, at) for at in range(count - 1)}
        arguments = ", ".join([f"n.{column}", *(f"${name}" for name in given)])
        call = f"{function.name}({arguments})"
        compare(rng, f"RETURN {call}", **given)

    is_text = function.kernel in ("to_integer", "to_float")
    for name in DRAWS:
        if is_text or not name.startswith("numeral"):
            check(name)
            check(f"{name}_or_null")
    check("wide + ''")
    if function.max_args > 1:
        fitting = {"join": ["text_lists"], "format_temporal": ["dates", "moments"]}
        for _ in range(40):
            column = rng.choice(fitting.get(function.kernel, ["ascii", "wide", "awkward"]))
            check(column + rng.choice(["", "_or_null"]))
    if function.kernel == "hamming":
        compare(rng, f"RETURN {function.name}(n.even, 'ab')")
    assert answered[function.kernel]


def usual_columns(function):
    """The names of columns that suit each argument of a function."""
    kernel = function.kernel
    if kernel == "hamming":
        return ["even", "even"]
    first = {"join": "text_lists", "format_temporal": "moments"}.get(kernel, "ascii")
    if kernel in ("substring", "left", "right"):
        return [first, *["counts"] * (function.max_args - 1)]
    if kernel.endswith("pad"):
        return [first, "counts", "marks"]
    if kernel == "format_temporal":
        return [first, "formats"]
    return [first, *["marks"] * max(function.min_args - 1, 1)]


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    "function",
    [
        function
        for function in functions_with_kernels()
        if function.max_args > 1 and not function.kernel.startswith(("parse_", "trim"))
    ],
    ids=lambda function: function.name,
)
def test_a_kernel_takes_columns_in_all_arguments(function, answered):
    rng = Random(function.name)
    usual = usual_columns(function)
    compare(rng, f"RETURN {function.name}(n.{', n.'.join(usual)})")
    assert answered[function.kernel, len(usual) if function.kernel in kernels.OF_COLUMNS else 1]
    for _ in range(16):
        others = [*TEXTS, "odd_parts", "odd_counts", "real"]
        names = [rng.choice([name, rng.choice(others)]) for name in usual]
        given = [f"n.{name}{rng.choice(['', '_or_null'])}" for name in names]
        given[0] = rng.choice([given[0], given[0], given[0], "'ab'"])
        compare(rng, f"RETURN {function.name}({', '.join(given)})")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("operator", ["STARTS WITH", "ENDS WITH", "CONTAINS"])
def test_a_string_predicate_takes_two_columns(operator, answered):
    rng = Random(operator)
    for name in TEXTS:
        for part in ("marks", "odd_parts_or_null", name):
            compare(rng, f"RETURN n.{name}_or_null {operator} n.{part}, 'a' {operator} n.{part}")
    assert answered[operator.lower().replace(" ", "_"), 2]


@pytest.mark.parametrize(
    "call", ["round(n.real, n.counts)", "date.truncate(n.units, n.dates_or_null)"]
)
def test_a_vector_form_takes_its_constants_from_columns(call, monkeypatch):
    compare(Random(1), f"RETURN {call}")
    monkeypatch.setattr(calls.CallNode, "_row_by_row", None)
    assert len(graph(False).fork(ROWS).run(f"MATCH (n:N) RETURN {call}")) == ROWS


RESULTS = [
    "RETURN n.{a}",
    "RETURN n.{a} + n.{b}, n.{a} + 'é', 1 + n.{a}",
    "RETURN n.{a} || n.{b}",
    "RETURN n.{a} < n.{b}, n.{a} = n.{b}, n.{a} >= n.{b}",
    "RETURN min(n.{a}), max(n.{a} + ''), count(DISTINCT n.{a} + '')",
    "RETURN n.{a} + '' AS k, count(*), min(n.{b} + '')",
    "WITH n.{a} + '' AS k ORDER BY k DESC RETURN collect(k), collect(DISTINCT k)",
    "WITH n.{a} + '' AS k, n WHERE n.small > 40 UNWIND [1, 2] AS i RETURN k, size(k)",
    "RETURN (n.{a} + '') CONTAINS 'a', (n.{a} + '') STARTS WITH '', (n.{a} + '') ENDS WITH 'a'",
    "RETURN (n.{a} + '') <> 'a', (n.{a} + '') IN ['a', null], n.{a} =~ '(?i)[ak].*'",
    "RETURN size(toUpper(n.{a})), split(toLower(n.{a}), 'a')[1]",
    "RETURN apoc.text.swapCase(left(n.{a}, 1)), toBoolean(toString(n.{a}))",
    "RETURN CASE WHEN n.small > 0 THEN n.{a} + '' ELSE n.{b} END, coalesce(n.{a} + '', 'x')",
    "RETURN 'a' IN n.{a}, 1 IN n.{a}, n.{b} IN n.{a}, any(x IN n.{a} WHERE x > 0)",
    "RETURN n.{a}[0], n.{a}[1..], reverse(n.{a}), n.{a} + n.{b}, n.{a} = n.{b}",
    "RETURN [x IN n.{a} WHERE x <> 'a' | toString(x)], reduce(s = '', x IN n.{a} | s + x)",
    "UNWIND n.{a} AS x RETURN x, count(*)",
    "RETURN n.{a} AS k, count(*) ORDER BY k",
    "RETURN apoc.math.sigmoid(n.{a}), apoc.convert.toJson(n.{a})",
    "RETURN n.{a}.month, n.{a} + duration('P13M')",
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("result", RESULTS)
def test_operators_and_clauses_take_columns_in_buffers(result):
    rng = Random(result)
    for column in COLUMNS:
        if not column.startswith("numeral"):
            other = rng.choice([column, "ascii_or_null", "wide", "small", rng.choice(COLUMNS)])
            compare(rng, result.format(a=column, b=other))


TEXTS = ["ascii", "wide", "awkward", "broken", "long", "mixed"]
MOMENTS = ["dates", "moments", "zoned", "times"]
PAIRS = "WITH collect(n) AS ns UNWIND range(0, 159) AS i WITH ns[i % 40] AS n, ns[i * 7 % 39] AS m "
# A function that may decline, the columns for it, and results that use it.
SHORTCUTS = [
    (kernels, "among_texts", TEXTS, "RETURN left(n.{a}, 1) IN ['a', '', 'é', 1]"),
    (kernels, "among_texts", TEXTS, "RETURN left(n.{a}, 1) IN ['a', null], left(n.{a}, 1) IN []"),
    (kernels, "text_ranks", TEXTS, "RETURN id(n) ORDER BY n.{a}, left(n.{b}, 1) DESC"),
    (comparison, "for_dictionaries", TEXTS, PAIRS + "RETURN n.{a} < m.{b}, n.{a} <> m.{b}"),
    (comparison, "for_dictionaries", TEXTS, PAIRS + "RETURN toLower(n.{a}) >= toUpper(m.{b})"),
    (calls, "for_dictionaries", TEXTS, PAIRS + "RETURN left(n.{a}, 2), size(m.{b})"),
    (temporal_cells, "_cached_cells", MOMENTS, PAIRS + "RETURN n.{a} < m.{b}, m.{b}"),
    (kernels, "text_order", TEXTS, "RETURN id(n) ORDER BY left(n.{a}, 1), n.{b} DESC LIMIT 3"),
    (kernels, "text_order", TEXTS, "RETURN id(n) ORDER BY n.{a} DESC, n.small SKIP 2 LIMIT 4"),
    (heap_texts, "tested", TEXTS, "RETURN toLower(n.{a}) CONTAINS 'ж', toUpper(n.{b}) = 'É'"),
    (
        heap_texts,
        "tested",
        TEXTS,
        "RETURN toLower(n.{a}) STARTS WITH 'a', toLower(n.{a}) ENDS WITH 'é'",
    ),
    (evaluation, "_texts_in_buffers", TEXTS, "RETURN coalesce(n.{a}, n.{b}, 'é')"),
    (
        evaluation,
        "_texts_in_buffers",
        TEXTS,
        "RETURN CASE left(n.{a}, 1) WHEN 'a' THEN 'x' WHEN null THEN 'y' "
        "WHEN '' THEN null ELSE n.{b} END, CASE WHEN n.small > 0 THEN n.{a} END",
    ),
    (temporal_cells, "_cached_cells", MOMENTS, "RETURN n.{a}, n.{a} < n.{b} ORDER BY n.{b}"),
    (temporal_cells, "_cached_cells", MOMENTS, "RETURN n.{a}.week, n.{a}.quarter, n.{a}.month"),
    (
        temporal_cells,
        "_cached_cells",
        MOMENTS,
        "RETURN duration.inDays(n.{a}, n.{b}).days, duration.between(n.{a}, n.{b}), "
        "duration.inSeconds(n.{a}, n.{b})",
    ),
    (
        temporal_cells,
        "_cached_cells",
        MOMENTS,
        "RETURN n.{a} + duration('P1M2DT13H'), n.{a} - duration({{days: n.small}})",
    ),
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("module", "name", "columns", "result"), SHORTCUTS, ids=range(len(SHORTCUTS))
)
def test_a_shortcut_equals_the_plain_way(monkeypatch, module, name, columns, result):
    answers = []
    shortcut = getattr(module, name)
    monkeypatch.setattr(
        module, name, lambda *given: answers.append(shortcut(*given)) or answers[-1]
    )
    rng = Random(result)
    for column in columns:
        for end in ("", "_or_null"):
            for other in (column, rng.choice(columns) + "_or_null"):
                compare(rng, result.format(a=column + end, b=other))
    assert any(found is not None for found in answers)


@cache
def pair_graph(name):
    """A graph whose heap has only the strings of one kind, so that a kernel can take it whole."""
    rng = Random(name)
    rows = [{"a": DRAWS[name](rng), "b": rng.choice([DRAWS[name](rng), None])} for _ in range(ROWS)]
    made = Graph()
    made.run("UNWIND $rows AS row CREATE (n:N) SET n = row", rows=rows)
    made.root = BlockStore().reopened(made.root)
    return made


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "function",
    [each for each in functions_with_kernels() if each.kernel in distance_kernels.KERNELS],
    ids=lambda function: function.name,
)
def test_a_distance_reads_the_strings_of_pairs_once(function, answered, monkeypatch):
    read = []
    of = Letters.of
    monkeypatch.setattr(Letters, "of", lambda some, **how: read.append(1) or of(some, **how))
    monkeypatch.setattr(texts, "_ROWS_PER_CODE", 0)
    for name in ["even"] if function.kernel == "hamming" else ["even", *TEXTS[:4]]:
        for arguments in ("n.a, m.b", "toUpper(n.b), toLower(trim(m.a))", "n.a, left(m.a, 2)"):
            statement = f"MATCH (n:N) {PAIRS}RETURN {function.name}({arguments})"
            wanted = pair_graph(name).fork(3).run(statement)
            read.clear()
            answered.clear()
            assert pair_graph(name).fork(ROWS).run(statement) == wanted, (name, arguments)
            if name in ("even", "ascii"):  # each side is read once for four chunks
                assert (len(read), answered[function.kernel, 2]) == (2, 4), arguments


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("kernel", "result"),
    [
        ("starts_with", "{a} STARTS WITH {b}"),
        ("ends_with", "{a} ENDS WITH {b}"),
        ("contains", "{a} CONTAINS {b}"),
        ("index_of", "string.indexOf({a}, {b})"),
        ("replace", "replace({a}, {b}, '--')"),
        ("replace", "replace({a}, {b}, m.a)"),
        ("left", "left({a}, size({b}))"),
        ("right", "right({a}, size({b}))"),
        ("substring", "substring({a}, size({b}))"),
        ("substring", "substring({a}, 1, size({b}))"),
    ],
)
def test_the_parts_of_pairs_equal_the_plain_way(kernel, result, answered, monkeypatch):
    signed = []
    signatures = substring_kernels._signatures
    monkeypatch.setattr(
        substring_kernels, "_signatures", lambda some: signed.append(1) or signatures(some)
    )
    monkeypatch.setattr(texts, "_ROWS_PER_CODE", 0)
    # The signatures of one dictionary need several pieces.
    monkeypatch.setattr(substring_kernels, "_LETTERS_MAX", 400 if kernel in CUTS else 20)
    sides = [("n.a", "m.b"), ("n.b", "n.b"), ("n.a", "right(n.a, 2)"), ("n.a", "left(m.a, 2)")]
    for name in ["even", *TEXTS[:5]]:
        for a, b in sides:
            statement = f"MATCH (n:N) {PAIRS}RETURN {result.format(a=a, b=b)}"
            wanted = pair_graph(name).fork(3).run(statement)
            signed.clear()
            answered.clear()
            assert pair_graph(name).fork(ROWS).run(statement) == wanted, (name, a, b)
            if name in ("ascii", "wide"):
                assert answered[kernel, 2] + answered[kernel, 3] == 4, (name, a, b)
                assert len(signed) == (kernel not in CUTS), (name, a, b)


def test_a_dictionary_is_taken_whole_only_if_the_budget_has_room(monkeypatch):
    monkeypatch.setattr(texts, "_ROWS_PER_CODE", 0)
    column = text_vector.TextList().add(Vector.from_values(list("abcd")))
    for missing in (0, 1):
        budget = SimpleNamespace(left_bytes=4 * texts._CODE_BYTES - missing)
        context = SimpleNamespace(cache={}, budget=budget)
        found = texts.for_dictionaries("node", [column], kernels.text_ranks, context)
        assert (found and found[0].to_list()) == (None if missing else [1, 2, 3, 4])


@pytest.mark.parametrize("excess", [0, 1])
def test_long_strings_get_no_signatures_and_long_parts_no_cut(excess, answered):
    column = Vector.from_values(["a" * (substring_kernels._SIGNED_MEAN_MAX + excess)] * 4)
    assert (substring_kernels._signatures(column) is None) == excess
    size = substring_kernels._CUT_MEAN_MAX + excess
    statement = "UNWIND $rows AS row RETURN left(row[0], row[1])"
    assert Graph().fork(ROWS).run(statement, rows=[["a" * 99, size]] * 4) == [("a" * size,)] * 4
    assert answered["left", 2] == 1 - excess


def test_a_join_gives_a_kernel_its_held_rows_chunk_by_chunk(monkeypatch):
    lengths = []
    split = kernels.KERNELS["split"]
    monkeypatch.setitem(
        kernels.KERNELS, "split", lambda *given: lengths.append(len(given[1])) or split(*given)
    )
    statement = "MATCH (n:N), (m:N) WHERE split(n.a, 'o')[0] = split(m.a, 'o')[0] RETURN count(*)"
    assert pair_graph("ascii").fork(10).run(statement) == pair_graph("ascii").fork(3).run(statement)
    assert max(lengths) == 10


@pytest.mark.parametrize("length", [126, 127, 128, 129, 130, 256, 257])
def test_dice_counts_many_equal_bigrams(length, answered):
    pairs = [["a" * length, "a" * other] for other in (0, 2, 100, length)]
    pairs += [pair[::-1] for pair in pairs]
    statement = "UNWIND $pairs AS p RETURN apoc.text.sorensenDiceSimilarity(p[0], p[1])"
    found = Graph().fork(ROWS).run(statement, pairs=pairs)
    assert [value for (value,) in found] == [sorensen_dice(*pair, "en") for pair in pairs]
    assert answered["dice", 2]


def test_stored_texts_and_lists_are_not_decoded(monkeypatch):
    stored = graph(True).fork(ROWS)
    monkeypatch.setattr("rayft.graph.storage.cells.stored_values.ValuePage.values", None)
    monkeypatch.setattr("rayft.graph.storage.cells.stored_values.StoredValues.take", None)
    assert stored.run(
        "MATCH (n:N) RETURN max(replace(n.wide, 'a', 'b') + n.small), sum(size(n.text_lists[0])), "
        "sum(size([x IN n.integer_lists_or_null WHERE x > 0])), max(coll.max(n.float_lists))"
    )


SCAN = "MATCH (n:N) RETURN max(n.wide + ''), sum(size(n.text_lists[0])), sum(n.integer_lists[0])"


def test_cached_columns_follow_updates_and_are_dropped_with_their_heap():
    DECODED.clear()
    made = Graph().fork(ROWS)
    values = "n.text = 't' + i, n.list = [i], n.day = date('2000-01-01') + duration({days: i})"
    scan = "MATCH (n) RETURN max(n.text + ''), max(n.list[0]), max(n.day.ordinalDay)"
    made.run(f"UNWIND range(10, 49) AS i CREATE (n {{i: i}}) SET {values}")
    made.root = BlockStore().reopened(made.root)
    assert [*made.run(scan)[0]] == ["t49", 49, 50]
    assert DECODED.size_bytes
    made.run(f"MATCH (n {{i: 11}}) WITH n, 77 AS i SET {values}")
    assert [*made.run(scan)[0]] == ["t77", 77, 78]
    made.run("MATCH (n) WHERE n.i IN [11, 49] DELETE n")
    assert [*made.run(scan)[0]] == ["t48", 48, 49]
    # An erasure, too, replaces the heaps by those of other blocks.
    made = None
    gc.collect()
    assert not DECODED.size_bytes


@pytest.mark.parametrize("has_room", [True, False])
def test_a_second_scan_reads_no_page_if_the_cache_has_room(monkeypatch, has_room):
    DECODED.clear()
    monkeypatch.setattr(DECODED, "bytes_max", 2**27 * has_room)
    stored = graph(True).fork(ROWS)
    first = stored.run(SCAN)
    reads = []
    read = heap_columns._stored
    monkeypatch.setattr(heap_columns, "_stored", lambda *given: reads.append(1) or read(*given))
    assert stored.run(SCAN) == first
    assert bool(reads) != has_room
    assert bool(DECODED.size_bytes) == has_room
    DECODED.clear()
    assert stored.run(SCAN) == first
    assert reads


def test_the_case_of_each_character_is_that_of_python():
    converted = 0
    for first in range(0, 0x10000, 64):
        block = [f"a{chr(code)}" for code in range(first, first + 64) if chr(code) != "ß"]
        for case in (str.lower, str.upper):
            if (array := arrow_texts.from_strings(block)) and (
                found := arrow_texts.in_case(array, case)
            ):
                assert found.to_pylist() == list(map(case, block))
                converted += 1
    assert converted > 800


def test_a_translated_pattern_matches_as_in_java():
    rng = Random(2)
    translated = 0
    parts = [
        *[
            r"a",
            r"b",
            r"K",
            r".",
            r"\s",
            r"\d",
            r"\w",
            r"\.",
            r"\\",
            r"\$",
            r"-",
            r"é",
            r"(",
            r"(?:",
            r")",
            r")?",
            r"|",
            r"*",
            r"+",
            r"?",
            r"*?",
            r"{2}",
            r"{1,2}",
            r"{0,}",
            r"^",
            r"$",
        ]
    ]
    parts += [
        *[
            r"[ab]",
            r"[^a]",
            r"[a-c-]",
            r"[\s\d]",
            r"[\d-]",
            r"[\]a]",
            r"[\\s]",
            r"[.$]",
            r"[A-z]",
            r"[a&&b]",
            r"\b",
            r"\S",
            r"(?i)",
        ]
    ]
    for _ in range(2_000):
        pattern = rng.choice(["", "(?i)"]) + "".join(rng.choices(parts, k=rng.randint(1, 5)))
        if (whole := in_re2(pattern, is_whole=True)) is None:
            continue
        letters = "aabks1.-\\$]\n\v " + ("" if whole.ignores_case else "é\x85\u2028\U0001f333")
        given = ["".join(rng.choices(letters, k=rng.randint(0, 3))) for _ in range(60)]
        array = arrow_texts.from_strings(given)
        java = JavaPattern(pattern)
        found = kernels.compute.match_substring_regex(array, whole.text).to_pylist()
        assert found == [java.matches(each, lambda: None) for each in given], pattern
        if (part := in_re2(pattern, is_whole=False)) is not None:
            found = kernels.compute.replace_substring_regex(array, part.text, "_").to_pylist()
            wanted = ["".join(java.replace(each, "_", lambda: None)) for each in given]
            assert found == wanted, pattern
        translated += 1
    assert translated > 300


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("letters", "longest"), [("abA ", 9), ("abÉé中\u3000\x85\x1c", 40), ("ab\0", 300)]
)
def test_measures_of_matrices(letters, longest):
    rng = Random(3)
    context = SimpleNamespace(deadline_check=lambda: None)
    pairs = [
        ["".join(rng.choices(letters, k=rng.randint(0, longest))) for _ in range(2)]
        for _ in range(12_000 // longest)
    ]
    pairs += [["", ""], ["a", "a"], ["a", ""], *[[first, first] for first, _ in pairs[:9]]]
    columns = list(map(Vector.from_values, zip(*pairs, strict=True)))
    found = kernels.called("jaro_winkler", context, columns).to_list()
    assert found == [_jaro_winkler(*pair) for pair in pairs]
    found = kernels.called("dice", context, columns).to_list()
    assert found == [sorensen_dice(*pair, "en") for pair in pairs]
    narrow = "aa  \0\0ab"  # a constant whose letters take one byte each
    found = kernels.called("dice", context, [Vector.constant(narrow, 1), columns[1]]).to_list()
    assert found == [sorensen_dice(narrow, second, "en") for _, second in pairs]


@pytest.mark.parametrize(
    ("name", "sizes"),
    [
        ("levenshteinDistance", (10_001, 10_000)),
        ("levenshteinSimilarity", (1_000_001, 1)),
        ("fuzzyMatch", (10_001, 10_000)),
        ("jaroWinklerDistance", (100_001, 100_000)),
        ("hammingDistance", (1_000_001, 1_000_001)),
        ("sorensenDiceSimilarity", (1, 1_000_001)),
    ],
)
def test_a_distance_refuses_oversize_texts_before_it_reads_them(name, sizes, monkeypatch):
    for reader in ("_utf16_units", "_bigrams"):
        monkeypatch.setattr(f"rayft.graph.library.apoc.texts.{reader}", None)
    first, second = ("\U0001f333" * size for size in sizes)
    with pytest.raises(GraphError, match="too long to be compared"):
        Graph().run(f"RETURN apoc.text.{name}($a, $b)", a=first, b=second)


def test_a_kernel_checks_the_deadline_between_pieces_and_asks_the_budget():
    asked = []
    budget = SimpleNamespace(expect=asked.append)
    context = SimpleNamespace(deadline_check=lambda: asked.append("time"), budget=budget)
    arguments = [Vector.constant("a" * 50, 10), Vector.constant("a", 1), Vector.constant("bb", 1)]
    assert kernels.called("regex_replace", context, arguments).to_list() == ["b" * 100] * 10
    assert asked.count("time") > 10 and asked[-1] >= 1_000


def test_a_slow_search_in_two_columns_checks_the_deadline_after_each_row():
    checks = []
    budget = SimpleNamespace(seconds=count().__next__)
    context = SimpleNamespace(deadline_check=lambda: checks.append(1), budget=budget)
    arguments = [Vector.constant(each, 200) for each in ("a" * 2_000, "b")]
    assert kernels.called("contains", context, arguments).to_list() == [False] * 200
    assert len(checks) > 100


def test_long_results_are_left_to_the_plain_definition_which_charges_them():
    context = SimpleNamespace(deadline_check=lambda: None, budget=SimpleNamespace(expect=id))
    arguments = [Vector.constant(each, 10) for each in ("a" * 900, "a", "bb")]
    assert kernels.called("replace", context, arguments) is None


PROGRAM = """
import sys
import rayft
KERNELS = "rayft.graph.cypher.functions.kernels"
db = rayft.open("graph")
db.query("UNWIND range(1, 5000) AS i CREATE (:P {id: i, name: 'p' + i, tags: ['a']})")
assert db.query("MATCH (p:P {id: 7}) RETURN toUpper(p.name), p.tags").single()[0] == "P7"
assert KERNELS not in sys.modules
assert db.query("MATCH (p:P) RETURN max(split(p.name + '.x', '.')[0])").single()[0] == "p999"
assert KERNELS in sys.modules
"""


@pytest.mark.slow
def test_only_long_columns_load_the_kernels(tmp_path):
    subprocess.run([sys.executable, "-c", PROGRAM], cwd=tmp_path, check=True, timeout=200)
