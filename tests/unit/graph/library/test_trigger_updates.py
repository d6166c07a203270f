"""The comparison of a property's old and new values in columns, beside that of single values."""

from itertools import product

import pytest
import pytz
from neo4j.time import Date, DateTime, Duration, Time

from rayft.graph.library.triggers import updates
from rayft.graph.values.temporal.vector import pack

_BERLIN = pytz.timezone("Europe/Berlin")
_OFFSETS = (pytz.utc, pytz.FixedOffset(60), pytz.FixedOffset(120))
_TWICE = DateTime(2025, 10, 26, 2, 30)  # Berlin's clocks showed it twice
_VALUES = {
    "dates": [Date(2025, 1, 1), Date(2025, 1, 2), Date(1, 1, 1)],
    "local times": [Time(1, 2, 3), Time(1, 2, 3, 1)],
    "zoned times": [Time(hour, tzinfo=zone) for hour in (1, 2) for zone in _OFFSETS],
    "local date-times": [_TWICE, _TWICE.replace(nanosecond=1), _TWICE.replace(day=27)],
    "zoned date-times": [
        *[_TWICE.replace(tzinfo=zone) for zone in _OFFSETS],
        *[_BERLIN.localize(_TWICE, is_dst=is_summer) for is_summer in (True, False)],
        pytz.timezone("Europe/Paris").localize(_TWICE, is_dst=False),
    ],
    "durations": [
        Duration(days=1),
        Duration(seconds=86_400),
        Duration(nanoseconds=-1),
        Duration(nanoseconds=999_999_999),
        Duration(seconds=1, nanoseconds=-1),
        Duration(seconds=-1, nanoseconds=999_999_999),
    ],
}


@pytest.mark.parametrize("kind", _VALUES)
def test_temporal_columns_differ_where_their_values_do(kind):
    values = [*_VALUES[kind], None]
    pairs = [*product(values, reversed(values))]  # the two columns number their zones differently
    old, new = map(pack, zip(*pairs, strict=True))
    expected = [pair != (None, None) and updates.differ(*pair) for pair in pairs]
    assert updates._differing(old, new).tolist() == expected


@pytest.mark.parametrize("kind", _VALUES)
def test_unchanged_temporal_values_are_not_compared_one_by_one(kind, monkeypatch):
    monkeypatch.setattr(updates, "differ", None)
    assert not updates._differing(pack(_VALUES[kind]), pack(_VALUES[kind])).any()
