"""Text as people write values, and the values that it has."""

from typing import Any

import pytest
from neo4j.spatial import CartesianPoint, WGS84Point
from neo4j.time import Date, DateTime, Duration

from rayft.transfer.tables.csv_columns import ImportColumn
from rayft.transfer.typed_text import TextConventions, parse_scalar, split_list

PARSED: list[tuple[str, str, Any]] = [
    ("int", " 42 ", 42),
    ("int", "5.0", 5),
    ("long", "1 234 567", 1_234_567),
    ("float", "1,5", 1.5),
    ("float", "1.234,5", 1234.5),
    ("double", "1,234.5", 1234.5),
    ("double", "-1e3", -1000.0),
    ("boolean", "TRUE", True),
    ("date", "24.12.2026", Date(2026, 12, 24)),
    ("date", "12/24/2026", Date(2026, 12, 24)),
    ("date", "2026-12-24 00:00:00", Date(2026, 12, 24)),
    ("localdatetime", "2026-12-24 10:30", DateTime(2026, 12, 24, 10, 30)),
    ("duration", "P1DT2H", Duration(days=1, hours=2)),
    ("point", "{x: 1, y: 2}", CartesianPoint((1, 2))),
    ("point", "{latitude: 52.5, longitude: 13.4}", WGS84Point((13.4, 52.5))),
]
REFUSED = [
    ("int", "1.5", "not a whole number"),
    ("int", "9223372036854775808", "64 bits"),
    ("int", "1,234", "decimal="),
    ("float", "1,234", "decimal="),
    ("float", "5 EUR", "not a number"),
    ("date", "01/02/2024", "dates="),
    ("date", "2024-02-30", "2024-02-30"),
    ("boolean", "perhaps", "neither true nor false"),
]


@pytest.mark.parametrize(("kind", "text", "value"), PARSED, ids=str)
def test_text_has_its_value(kind: str, text: str, value: Any) -> None:
    found = parse_scalar(text, kind, TextConventions())
    assert found == value and type(found) is type(value)


@pytest.mark.parametrize(("kind", "text", "reason"), REFUSED, ids=str)
def test_what_is_wrong_or_ambiguous_is_refused(kind: str, text: str, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        parse_scalar(text, kind, TextConventions())


def test_flags_decide_what_is_ambiguous() -> None:
    german = TextConventions(decimal=",", dates="dmy")
    assert parse_scalar("1,234", "float", german) == 1.234
    assert parse_scalar("1.234", "float", german) == 1234.0
    assert parse_scalar("01/02/2024", "date", german) == Date(2024, 2, 1)


def test_lists_in_a_cell() -> None:
    assert split_list("a;b", ";", escaped=False) == ["a", "b"]
    assert split_list(r"a\;b;\\;", ";", escaped=True) == ["a;b", "\\", ""]
    assert split_list("\\", ";", escaped=True) == [""]
    assert split_list("", ";", escaped=True) == []


def test_a_column_of_byte_arrays_does_not_become_lists() -> None:
    vector, wrong = ImportColumn("data", type="byte[]").vector(["0;255;-1"] * 300)
    assert (vector.to_list(), wrong) == ([b"\x00\xff\xff"] * 300, {})
