"""Type predicates, normal forms, concatenation, CASE with tests, number literals: text -> value."""

import math

import pytest

from rayft.graph.cypher.parser.parser import parse
from rayft.graph.errors import CypherSyntaxError, CypherTypeError, GraphError
from tests.unit.graph.cypher.expression_support import column, evaluate, nodes, same, value

N = None

TYPED = [
    ("1 IS :: INTEGER", True),
    ("1 IS NOT :: INTEGER", False),
    ("1 :: INT", True),
    ("1 IS TYPED signed integer", True),
    ("1 IS NOT TYPED FLOAT", True),
    ("1.0 :: INTEGER", False),
    ("true :: BOOL", True),
    ("'a' :: VARCHAR", True),
    ("null :: INTEGER", True),
    ("null :: INTEGER NOT NULL", False),
    ("null IS NOT :: DATE", False),
    ("null IS NOT :: DATE NOT NULL", True),
    ("null :: NULL", True),
    ("1 :: NULL", False),
    ("null :: NOTHING", False),
    ("1 :: NOTHING", False),
    ("1 :: ANY", True),
    ("null :: ANY NOT NULL", False),
    ("1 :: INTEGER | FLOAT", True),
    ("'1' :: INTEGER | FLOAT", False),
    ("'1' :: ANY VALUE<INTEGER | STRING>", True),
    ("[1] :: LIST<INTEGER>", True),
    ("[1, null] :: ARRAY<INTEGER>", True),
    ("[1, null] :: LIST<INTEGER NOT NULL>", False),
    ("[1, 1.0] :: LIST<INTEGER>", False),
    ("[1, 1.0] :: LIST<INTEGER | FLOAT>", True),
    ("[] :: LIST<NOTHING>", True),
    ("[[1]] :: INTEGER LIST LIST NOT NULL", True),
    ("[[1]] :: LIST<LIST<STRING>>", False),
    ("{} :: MAP", True),
    ("date() :: DATE", True),
    ("time() :: TIME WITH TIMEZONE", True),
    ("localtime() :: TIME WITHOUT TIME ZONE", True),
    ("datetime() :: ZONED DATETIME", True),
    ("datetime() :: TIMESTAMP WITHOUT TIMEZONE", False),
    ("localdatetime() :: LOCAL DATETIME", True),
    ("duration('P1D') :: DURATION", True),
    ("point({x: 1, y: 2}) :: POINT", True),
    ("1 :: PROPERTY VALUE", True),
    ("[1, 2] :: PROPERTY VALUE", True),
    ("[1.5, 2] :: PROPERTY VALUE", True),
    ("[1, 'a'] :: PROPERTY VALUE", False),
    ("{} :: PROPERTY VALUE", False),
    ("[x IN [1, 'a', 2] WHERE x :: INTEGER | x + 1]", [2, 3]),
    ("[x IN [1, 'a', 2.5] WHERE x :: INTEGER | FLOAT]", [1, 2.5]),
    ("valueType([1, null])", "LIST<INTEGER> NOT NULL"),
    ("valueType([])", "LIST<NOTHING> NOT NULL"),
    ("valueType([null])", "LIST<NULL> NOT NULL"),
    ("valueType([2.5, 1])", "LIST<INTEGER NOT NULL | FLOAT NOT NULL> NOT NULL"),
    ("valueType([[1], [1, 'a', null]])", "LIST<LIST<STRING | INTEGER> NOT NULL> NOT NULL"),
]
STRINGS = [
    ("'a' || 'b'", "ab"),
    ("[1] || ['a', null]", [1, "a", N]),
    ("'a' || null", N),
    ("[] || null || [1]", N),
    ("'\\u00E4' IS NORMALIZED", True),
    ("'\\u00E4' IS NFD NORMALIZED", False),
    ("'\\u212B' IS NOT NORMALIZED", True),
    ("'\\uFE64' IS NOT NFKC NORMALIZED", True),
    ("1 IS NORMALIZED", N),
    ("null IS NOT NFC NORMALIZED", N),
    ("normalize('\\uFE64', NFKC)", "<"),
    ("normalize('\\u00E4', nfd)", "a\u0308"),
    ("trim('  a ')", "a"),
    ("trim(BOTH 'x' FROM 'xxaxx')", "a"),
    ("trim(LEADING 'x' FROM 'xxaxx')", "axx"),
    ("trim(TRAILING 'x' FROM 'xxaxx')", "xxa"),
    ("trim('x' FROM 'xxaxx')", "a"),
    ("trim(LEADING FROM '  a ')", "a "),
    ("trim(FROM '  a ')", "a"),
    ("trim(null FROM 'a')", N),
    ("trim(BOTH ' ' FROM null)", N),
    ("ltrim('xya', 'yx')", "a"),
    ("rtrim('axy', 'yx')", "a"),
    ("btrim('a', null)", N),
]
CASES = [
    ("CASE 3 WHEN > 2 THEN 'more' ELSE 'less' END", "more"),
    ("CASE 1 WHEN 0, 1 THEN 'few' END", "few"),
    ("CASE 9 WHEN 0, 1 THEN 'few' WHEN < 5, > 8 THEN 'odd' END", "odd"),
    ("CASE null WHEN null THEN 1 WHEN IS NULL THEN 2 END", 2),
    ("CASE 1.5 WHEN IS TYPED INTEGER THEN 1 WHEN IS NOT NULL THEN 2 END", 2),
    ("CASE 'abc' WHEN STARTS WITH 'b' THEN 1 WHEN =~ '.b.' THEN 2 END", 2),
    ("CASE 'abc' WHEN ENDS WITH 'c' THEN 1 END", 1),
    ("CASE 'a' WHEN IS NFD NORMALIZED THEN 1 END", 1),
    ("CASE 2 WHEN > CASE 5 WHEN > 4 THEN 1 END THEN CASE 7 WHEN = 7 THEN 'in' END END", "in"),
    ("CASE 2 WHEN 1 THEN 1 END", N),
]
NUMBERS = [
    ("1_000_000", 1_000_000),
    ("0xFF_FF", 0xFFFF),
    ("0x_FF + 0o_17", 0xFF + 0o17),
    ("0o17", 15),
    ("-0x1F", -31),
    ("1e5", 1e5),
    ("1_0.2_5", 10.25),
    ("INF", math.inf),
    ("-Infinity", -math.inf),
    ("NaN", math.nan),
    ("NaN = NaN", False),
    ("1 < 2 <= 2 != 3", True),
    ("1 < 2 > 2", False),
    ("[inf IN [1] | inf]", [1]),
]


@pytest.mark.parametrize(("text", "expected"), TYPED + STRINGS + CASES + NUMBERS)
def test_value(text, expected):
    found = value(text)
    assert same(found, expected), found


ERRORS = [
    ("[1] || 2", CypherTypeError),
    ("$x || 1", CypherTypeError),
    ("trim('xy' FROM 'a')", GraphError),
    ("trim(BOTH 1 FROM 'a')", CypherTypeError),
    ("CASE 1 WHEN 2, CONTAINS 1 + 'a' THEN 1 / 0 WHEN = 1 THEN 1 / 0 END", GraphError),
]


@pytest.mark.parametrize(("text", "kind"), ERRORS)
def test_error(text, kind):
    with pytest.raises(kind):
        value(text, x="a")


REFUSED = [
    ("1 IS :: ", "expected the name of a type, such as INTEGER"),
    ("1 IS :: TIME", "expected the name of a type, such as INTEGER"),
    ("1 IS :: LIST<INTEGER", "expected '>'"),
    ("1 IS ::" + " LIST" * 999, "nested too deeply"),
    ("1 IS :: INTEGER NOT NULL | FLOAT", "all types of a union"),
    ("1 IS NOT 1", "expected NULL, '::' and a type, NORMALIZED or a label"),
    ("trim('a', 'b')", "expected FROM or ')'"),
    ("trim(BOTH 'a')", "expected FROM"),
    ("CASE 1 WHEN 2, THEN 3 END", "expected an expression"),
    ("1_", "Invalid number literal '1_'"),
    ("1__0", "Invalid number literal '1__0'"),
]


@pytest.mark.parametrize(("text", "message"), REFUSED)
def test_refused(text, message):
    with pytest.raises(CypherSyntaxError, match="line 1") as caught:
        parse(f"RETURN {text}")
    assert message in caught.value.message


def test_typed_columns_and_mixed_ones_agree():
    columns = [[1, None, 3], [1.5, None], [True, None], ["a", None], [1, "a", None, 2.5]]
    for values in columns:
        for type_name in ("INTEGER", "FLOAT NOT NULL", "STRING | BOOLEAN", "ANY", "NULL"):
            text = f"x IS :: {type_name}"
            whole = evaluate(text, {"x": column(values)})
            assert whole == [value(f"$x IS :: {type_name}", x=each) for each in values]
    assert evaluate("x :: NODE NOT NULL", {"x": nodes(0, None)}) == [True, False]
    assert evaluate("x :: RELATIONSHIP", {"x": nodes(0, None)}) == [False, True]


def test_a_subject_is_evaluated_once_and_row_by_row():
    rows = {"x": column([None, 1, 5, 7, 12])}
    text = "CASE x WHEN IS NULL THEN 'none' WHEN < 5, = 7 THEN 'a' WHEN >= 10 THEN 'c' ELSE x END"
    assert evaluate(text, rows) == ["none", "a", 5, "a", "c"]
    # Two draws would let neither condition hold for some rows.
    text = "CASE rand() WHEN < 0.5 THEN 1 WHEN >= 0.5 THEN 1 END"
    assert evaluate(text, {"x": column(list(range(200)))}) == [1] * 200
