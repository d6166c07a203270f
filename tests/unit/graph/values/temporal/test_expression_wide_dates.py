"""Dates of years that drivers do not know, and zones with offsets of seconds."""

import datetime as native
import pickle
from random import Random

import pytest
from neo4j.time import Date, DateTime

from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base.keys import property_value
from rayft.graph.values.references import materialise
from rayft.graph.values.temporal.values import named_zone, offset_seconds
from rayft.graph.values.temporal.wide_dates import (
    date_of_ordinal,
    days_in_month,
    make_date,
    ordinal_of,
    week_of,
    week_start,
)
from tests.unit.graph.cypher.expression_support import value

VALUES = [
    ("toString(date('+999999999-12-31'))", "+999999999-12-31"),
    ("toString(date({year: 0}))", "0000-01-01"),
    ("toString(date({year: -43, month: 3, day: 15}))", "-0043-03-15"),
    ("toString(localdatetime('-0043-03-15T12:00'))", "-0043-03-15T12:00:00"),
    ("toString(datetime('+12024-07-01T12:00[Europe/Stockholm]'))", None),
    ("toString(date('9999-12-31') + duration('P1D'))", "+10000-01-01"),
    ("toString(date('0001-01-01') - duration('P1M'))", "0000-12-01"),
    ("toString(date('+10000-01-01') - duration('P1D'))", "9999-12-31"),
    ("date('+12000-02-29').ordinalDay", 60),
    ("date('-0001-01-01') < date('0001-01-01')", True),
    ("date('+10000-01-01') = date('+10000-01-01')", True),
    ("[d IN [date('+10000-01-01'), date(), date('-0001-01-01')] | d.year]", [10000, 2024, -1]),
    ("toString(date.truncate('millennium', date('0500-06-01')))", "0000-01-01"),
    ("toString(duration.between(date('-4000-01-01'), date('2000-01-02')))", "P6000Y1D"),
    ("toString(duration.inDays(date('0000-01-01'), date('0001-01-01')))", "P366D"),
    ("date('+10000-01-01') :: DATE", True),
    ("valueType(localdatetime('-0043-03-15'))", "LOCAL DATETIME NOT NULL"),
]


@pytest.mark.parametrize(("text", "expected"), VALUES)
def test_value(text, expected):
    found = value(text)
    if expected is None:
        assert found.endswith("+02:00[Europe/Stockholm]")
    else:
        assert found == expected


def test_wide_dates_are_neither_stored_nor_returned():
    for text in ("date('+10000-01-01')", "localdatetime({year: 0})", "[date({year: -5})]"):
        wide = value(text)
        with pytest.raises(CypherArgumentError, match="drivers support only the years 1 to 9999"):
            materialise({"a": wide}, None)
        with pytest.raises(CypherArgumentError, match="cannot be stored"):
            property_value(wide)
    property_value(DateTime(9999, 12, 31))


def test_the_calendar_goes_on_on_both_sides():
    random = Random(5)
    for _ in range(300):
        year = random.randint(1, 9999)
        ordinal = native.date(year, random.randint(1, 12), random.randint(1, 28)).toordinal()
        cycles = random.choice([-2_000_000, -30, -1, 30, 2_000_000])
        near, far = date_of_ordinal(ordinal), date_of_ordinal(ordinal + cycles * 146_097)
        assert far.year_month_day == (near.year + 400 * cycles, near.month, near.day)
        assert ordinal_of(*far.year_month_day) == far.to_ordinal() == ordinal + cycles * 146_097
        week_year, week, day = week_of(far)
        assert (week_year - 400 * cycles, week, day) == week_of(near)
        assert week_start(week_year, week, day) == far.to_ordinal()
        assert days_in_month(far.year, far.month) == days_in_month(near.year, near.month)
    for edge in (Date(1, 1, 1), Date(9999, 12, 31), Date(1, 1, 7)):
        native_date = native.date(*edge.year_month_day)
        assert week_of(edge) == tuple(native_date.isocalendar())
        assert make_date(*edge.year_month_day) == edge


def test_zones_know_seconds_and_travel():
    zone = named_zone("Europe/Stockholm")
    assert offset_seconds(DateTime(1818, 7, 21, tzinfo=zone)) == 53 * 60 + 28
    assert offset_seconds(DateTime(2040, 7, 1, tzinfo=zone)) == 7200
    assert pickle.loads(pickle.dumps(zone)) is zone
    # The package gives its own DateTime to the zone, which ended the interpreter.
    summer = DateTime(2024, 7, 1, 12, tzinfo=zone)
    assert str(summer) == "2024-07-01T12:00:00.000000000+02:00"
    assert (summer.utc_offset(), summer.dst(), summer.tzname()) == (
        native.timedelta(hours=2),
        native.timedelta(hours=1),
        "CEST",
    )
    for name in ("Mars/Base", "../etc/passwd", "Europe", "", "zone.tab", "a\0b"):
        with pytest.raises(CypherArgumentError, match="Unknown time zone"):
            named_zone(name)
