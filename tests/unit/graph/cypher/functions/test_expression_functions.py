"""Built-in functions but for temporal ones: text -> value; text -> error."""

import math
import re

import pytest
from neo4j.spatial import CartesianPoint, WGS84Point

from rayft.graph.cypher.functions.registry import find_function, known_names
from rayft.graph.errors import CypherArgumentError, CypherTypeError, GraphError, LimitError
from rayft.graph.values.vector import Vector
from tests.unit.graph.cypher.expression_support import context, evaluate, same, value

N = None

VALUES = [
    ("toInteger('42')", 42),
    ("toInteger(' -7 ')", N),
    ("toInteger('-7')", -7),
    ("toFloat(' 1d ')", 1.0),
    ("toInteger('1.7')", 1),
    ("toInteger(-2.9)", -2),
    ("toInteger('foo')", N),
    ("toInteger('')", N),
    ("toIntegerOrNull('9223372036854775808')", N),
    ("toInteger(true)", 1),
    ("toInteger(null)", N),
    ("toInteger(0.0 / 0.0)", 0),
    ("toFloat('1e3')", 1000.0),
    ("toFloat(3)", 3.0),
    ("toFloat('1.')", 1.0),
    ("toFloat('1_000')", 1000.0),
    ("toFloat('inf')", N),
    ("toBoolean('TRUE')", True),
    ("toBoolean(0)", False),
    ("toBoolean('tru')", N),
    ("toString(1)", "1"),
    ("toString(2.3)", "2.3"),
    ("toString(1.0)", "1.0"),
    ("toString(1e10)", "1.0E10"),
    ("cosh(-1000) = 1.0 / 0 AND sinh(-1000) = -1.0 / 0", True),
    ("toString(0.000001)", "1.0E-6"),
    ("toString(-1.25e-300)", "-1.25E-300"),
    ("toString(12345678.9)", "1.23456789E7"),
    ("toString(1.5e-5)", "1.5E-5"),
    ("toString(123456.7)", "123456.7"),
    ("toString(true)", "true"),
    ("toString(0.0 / 0.0)", "NaN"),
    ("toString(-1.0 / 0)", "-Infinity"),
    ("toIntegerOrNull([])", N),
    ("toInteger(-1e300)", -(2**63)),
    ("toFloatOrNull(true)", N),
    ("toBooleanOrNull(1.5)", N),
    ("toStringOrNull({})", N),
    ("toIntegerList(['1', 2.5, [], null])", [1, 2, N, N]),
    ("toStringList([1, true])", ["1", "true"]),
    ("size('abc')", 3),
    ("size([1, null])", 2),
    ("size(null)", N),
    ("size({a: 1, b: null})", 2),
    ("isEmpty('')", True),
    ("isEmpty({a: 1})", False),
    ("nullIf(1, 1.0)", N),
    ("nullIf(1, 2)", 1),
    ("nullIf(null, 2)", N),
    ("keys({b: 1, a: 2})", ["b", "a"]),
    ("properties({a: 1})", {"a": 1}),
    ("properties(null)", N),
    ("valueType(1)", "INTEGER NOT NULL"),
    ("valueType(null)", "NULL"),
    ("valueType(['a', null])", "LIST<STRING> NOT NULL"),
    ("timestamp()", 1706933106000),
    ("head([1, 2])", 1),
    ("head([])", N),
    ("last([1, 2])", 2),
    ("tail([1, 2, 3])", [2, 3]),
    ("tail([])", []),
    ("reverse([1, 2])", [2, 1]),
    ("reverse('ab')", "ba"),
    ("range(1, 3)", [1, 2, 3]),
    ("range(3, 1)", []),
    ("range(10, 1, -4)", [10, 6, 2]),
    ("range(0, 0, -1)", [0]),
    ("abs(-1)", 1),
    ("abs(-1.5)", 1.5),
    ("sign(-0.1)", -1),
    ("sign(0)", 0),
    ("ceil(1.1)", 2.0),
    ("floor(-1.1)", -2.0),
    ("round(1.5)", 2.0),
    ("round(-1.5)", -1.0),
    ("round(0.49999999999999994)", 0.0),
    ("round(1.249, 1)", 1.2),
    ("round(-1.25, 1)", -1.3),
    ("round(1.25, 1, 'HALF_EVEN')", 1.2),
    ("round(1.21, 1, 'UP')", 1.3),
    ("sqrt(16)", 4.0),
    ("sqrt(-1)", math.nan),
    ("exp(0)", 1.0),
    ("exp(1000)", math.inf),
    ("log(0)", -math.inf),
    ("log(-1)", math.nan),
    ("log10(1000)", 3.0),
    ("sin(0)", 0.0),
    ("asin(2)", math.nan),
    ("sin(1.0 / 0)", math.nan),
    ("cosh(1000)", math.inf),
    ("atan2(0, -1)", math.pi),
    ("degrees(pi())", 180.0),
    ("radians(180)", math.pi),
    ("haversin(0)", 0.0),
    ("e()", math.e),
    ("isNaN(0.0 / 0.0)", True),
    ("toLower('ABc')", "abc"),
    ("toUpper('abC')", "ABC"),
    ("trim('  a ')", "a"),
    ("ltrim(' a ')", "a "),
    ("rtrim(' a ')", " a"),
    ("btrim('xax', 'x')", "a"),
    ("replace('aXbX', 'X', '-')", "a-b-"),
    ("split('a,b', ',')", ["a", "b"]),
    ("split('ab', '')", ["a", "b"]),
    ("split('a,b;c', [',', ';'])", ["a", "b", "c"]),
    ("split(null, ',')", N),
    ("split('', [''])", [""]),
    ("substring('hello', 1)", "ello"),
    ("substring('hello', 1, 2)", "el"),
    ("substring('hello', 9)", ""),
    ("left('hello', 2)", "he"),
    ("right('hello', 2)", "lo"),
    ("right('hello', 9)", "hello"),
    ("normalize('e\u0301')", "\u00e9"),
    ("point({x: 1, y: 2}).y", 2.0),
    ("point({longitude: 1, latitude: 2}).srid", 4326),
    ("point({x: 1, y: 2, z: 3}).crs", "cartesian-3d"),
    ("point({x: 1.0, y: 2.0, srid: null})", N),
    ("point({x: 1.0, y: 2.0, other: null})", N),
    ("point({x: 'a', other: null})", N),
    ("point({x: 1, y: null})", N),
    ("point.distance(point({x: 0, y: 0}), point({x: 3, y: 4}))", 5.0),
    ("distance(point({x: 0, y: 0}), point({longitude: 0, latitude: 0}))", N),
    ("point({x: 1, y: 2}) = point({x: 1.0, y: 2.0})", True),
    ("left(null, 1)", N),
    ("startsWith('abc', 'ab')", True),
    ("endsWith('abc', 'ab')", False),
    ("contains('abc', 'b')", True),
    ("contains(null, 'b')", N),
    ("toSet([1, 1.0, null, 'a', null, [1], [1]])", [1, N, "a", [1]]),
    ("size(uniformSample([1, 2], 5))", 5),
    ("uniformSample([], 5)", N),
    ("values({b: 1, a: null})", [1, N]),
    ("assert(true)", True),
    ("toString(duration({day: 1, hour: 2, minute: -1}))", "P1DT1H59M"),
    ("duration('P1DT2H3M').day + duration('P1DT2H3M').minute", 124),
    ("toString(date('2021-05-04') - date('2021-04-01'))", "P33D"),
    ("toString(localtime('09:00') - localtime('10:30'))", "PT-1H-30M"),
    ("toString(datetime('2021-05-04T10:00Z') - datetime('2021-05-01T11:00+02:00'))", "P3DT1H"),
    ("datetime({year: 2021, timezone: -90}).timezone", "-01:30"),
    ("point.distance(1, 2)", N),
    ("[x IN [1, 2, 3] | counter('c', 10, 5)]", [10, 15, 20]),
    ("round(2.5, 0.0)", 3.0),
    ("toString(datetime.fromEpochMillis(1500.9))", "1970-01-01T00:00:01.5Z"),
    ("toString(date.truncate('year'))", "2024-01-01"),
    ("toString(date.truncate('month', date('2020-05-06'), null))", "2020-05-01"),
    ("vector.similarity.euclidean([4, 5, 6], [2, 8, 3])", 1 / 23),
    ("vector.similarity.cosine([1, 0], [0, 2.5])", 0.5),
    ("vector.similarity.cosine([3], [5])", 1.0),
    ("vector.similarity.cosine(null, [1])", N),
    ("toString(point({x: 1, y: 2}))", "point({x: 1.0, y: 2.0, crs: 'cartesian'})"),
]


@pytest.mark.parametrize(("text", "expected"), VALUES)
def test_value(text, expected):
    found = value(text)
    assert same(found, expected), found


ERRORS = [
    ("point({x: 1, y: 2}).latitude", CypherArgumentError),
    ("point({x: 1, y: 2}).z", CypherArgumentError),
    ("assert(1 = 2, 'no')", CypherArgumentError),
    ("assert(null)", CypherArgumentError),
    ("counter('a', 1, 0)", CypherArgumentError),
    ("uniformSample([1], -1)", CypherArgumentError),
    ("uniformSample([1], 100000000)", LimitError),
    ("round(1.5, 'a')", CypherTypeError),
    ("vector.similarity.cosine([1], [1, 2])", CypherArgumentError),
    ("vector.similarity.cosine([0, 0], [1, 2])", CypherArgumentError),
    ("vector.similarity.euclidean([], [])", CypherArgumentError),
    ("vector.similarity.euclidean(['1'], [1])", CypherTypeError),
    ("vector.similarity.euclidean([INF], [1])", CypherArgumentError),
    ("vector.similarity.euclidean(1, [1])", CypherTypeError),
    ("toInteger([])", CypherTypeError),
    ("toInteger('9223372036854775808')", CypherTypeError),
    ("toFloat(true)", CypherTypeError),
    ("toBoolean(1.0)", CypherTypeError),
    ("toString([])", CypherTypeError),
    ("head(1)", CypherTypeError),
    ("range(2, 8, 0)", CypherArgumentError),
    ("range(0, 'a')", CypherArgumentError),
    ("abs('1')", CypherTypeError),
    ("abs(-9223372036854775807 - 1)", CypherArgumentError),
    ("round(1, -1)", CypherArgumentError),
    ("round(1.5, 1, 'SIDEWAYS')", CypherArgumentError),
    ("substring('a', -1)", CypherArgumentError),
    ("left('a', -1)", CypherArgumentError),
    ("toUpper(1)", CypherTypeError),
    ("split('a', 1)", CypherTypeError),
    ("normalize('a', 'NFX')", CypherArgumentError),
    ("point({x: 1})", CypherArgumentError),
    ("point({x: 0.0 / 0.0, y: 1})", CypherArgumentError),
    ("point({longitude: 1 / 0.0, latitude: 1})", CypherArgumentError),
    ("point({latitude: 91, longitude: 0})", CypherArgumentError),
    ("point({x: 1, y: 2, crs: 'flat'})", CypherArgumentError),
    ("point({x: 1, y: 2, crs: 'cartesian-3d'})", CypherArgumentError),
    ("point({x: 'a', y: 2})", CypherArgumentError),
    ("replace('aaaaaaaa', 'a', $long)", LimitError),
]


@pytest.mark.parametrize(("text", "error"), ERRORS)
def test_error(text, error):
    with pytest.raises(error) as raised:
        value(text, long="b" * (1 << 24))
    assert len(raised.value.message) > 20


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("range(1, $n)", [1, 2]),
        ("substring('abcd', $n)", "cd"),
        ("left('abcd', $n)", "ab"),
        ("[1, 2, 3][0..$n]", [1, 2]),
        ("substring('abcd', null)", None),
        ("left('abcd', null)", None),
    ],
)
@pytest.mark.parametrize("n", [2, 2.0, 2.5])
def test_numbers_of_javascript_are_integers_where_these_are_needed(text, expected, n):
    assert value(text, n=n) == expected


def test_points_are_the_drivers():
    assert value("point({x: 1, y: 2})") == CartesianPoint((1, 2))
    assert value("point({longitude: 190, latitude: 2})") == WGS84Point((-170, 2))
    assert value("point({x: 1, y: 2, srid: 4326})") == WGS84Point((1, 2))


def test_distance_on_the_globe():
    # Copenhagen to Stockholm: 522 km along the great circle.
    found = value(
        "point.distance(point({latitude: 55.676, longitude: 12.568}),"
        " point({latitude: 59.329, longitude: 18.069}))"
    )
    assert 520_000 < found < 524_000
    box = "point.withinBBox(point({x: %s, y: 1}), point({x: 0, y: 0}), point({x: 2, y: 2}))"
    assert value(box % 1) is True
    assert value(box % 3) is False


def test_random_values_come_from_the_context():
    first = evaluate("randomUUID()", {"x": Vector.constant(1, 3)})
    assert first == evaluate("randomUUID()", {"x": Vector.constant(1, 3)})
    assert len(set(first)) == 3
    pattern = r"[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}"
    assert all(re.fullmatch(pattern, each) for each in first)
    assert all(0 <= each < 1 for each in evaluate("rand()", {"x": Vector.constant(1, 9)}))


def test_every_function_gives_null_for_null_arguments():
    for name in sorted(known_names()):
        function = find_function(name)
        if function is None or function.nulls or not function.min_args:
            continue
        arguments = ", ".join(["null"] * function.min_args)
        assert value(f"{function.name}({arguments})") is None, name


JUNK = ["1", "-1", "1.5", "0.0/0.0", "'x'", "''", "true", "[]", "[1, 'a', null]", "{}", "{a: 1}"]
JUNK += ["date('2020-01-01')", "duration('P1D')", "point({x: 1, y: 2})", "9223372036854775807"]


@pytest.mark.sampled(4)
@pytest.mark.parametrize("argument", JUNK)
def test_no_function_fails_otherwise_than_by_a_graph_error(argument):
    for name in sorted(known_names()):
        function = find_function(name)
        if function is None:
            continue
        for count in {function.min_args, function.max_args or 1} - {0}:
            arguments = ", ".join([argument] * count)
            try:
                value(f"{function.name}({arguments})")
            except GraphError as error:
                assert error.message


def test_names_are_known_in_lower_case():
    assert {"count", "coalesce", "tointeger", "date.truncate"} <= known_names()
    assert all(name == name.lower() for name in known_names())
    assert context().check_deleted


@pytest.mark.parametrize(
    "name", ["abs", "ceil", "floor", "isNaN", "sign", "sqrt", "toFloat", "toInteger"]
)
def test_columns_of_numbers_and_single_ones_agree(name):
    inf = math.inf
    for values in (
        [1.5, None, -2.5, 0.0, -0.0, 1e18],
        [3, None, -(2**62), 0],
        [math.nan, inf, 1.0],
    ):
        whole = evaluate(f"{name}(x)", {"x": Vector.from_values(values)})
        assert same(whole, [value(f"{name}($x)", x=each) for each in values])
