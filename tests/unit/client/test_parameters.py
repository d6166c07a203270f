"""Parameters of the types that Python programs have, as they arrive at a server."""

import datetime as native
import decimal
from collections import OrderedDict, namedtuple
from dataclasses import dataclass
from pathlib import Path
from zoneinfo import ZoneInfo

import numpy as np
import pytest
from neo4j.time import Date, DateTime, Duration, Time

import rayft
from rayft.bolt.records import decode_parameters
from rayft.bolt.versions import PROTOCOLS
from rayft.client.parameters import ParameterError, packed

DIALECT = PROTOCOLS[6, 1].dialect
Pair = namedtuple("Pair", "a b")
BERLIN = ZoneInfo("Europe/Berlin")


def arrived(value: object) -> object:
    return decode_parameters(packed({"x": value}, DIALECT), DIALECT)["x"]


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (native.date(2024, 2, 29), Date(2024, 2, 29)),
        (native.datetime(2024, 2, 29, 1, 2, 3, 4), DateTime(2024, 2, 29, 1, 2, 3, 4_000)),
        (native.time(1, 2, 3, 4), Time(1, 2, 3, 4_000)),
        (native.timedelta(-1, 2, 3), Duration(days=-1, seconds=2, microseconds=3)),
        ([{"on": native.date(1, 1, 1)}], [{"on": Date(1, 1, 1)}]),
        (Pair(1, native.date(1, 1, 1)), [1, Date(1, 1, 1)]),
        (OrderedDict(a=1), {"a": 1}),
        (range(3), [0, 1, 2]),
        ({7}, [7]),
        (np.int64(7), 7),
        (np.float32(0.5), 0.5),
        (np.bool_(True), True),
        (np.str_("x"), "x"),
        (np.array([[1, 2], [3, 4]]), [[1, 2], [3, 4]]),
        (np.datetime64("2024-02-29"), Date(2024, 2, 29)),
        (np.datetime64("2024-02-29T01:02:03.000000004"), DateTime(2024, 2, 29, 1, 2, 3, 4)),
        (np.datetime64("NaT"), None),
        (np.datetime64("9999-12-31T00:00:00"), DateTime(9999, 12, 31)),
        (np.datetime64("0001-01-01T00:00:00.000001"), DateTime(1, 1, 1, 0, 0, 0, 1_000)),
        (np.datetime64("1500-03"), DateTime(1500, 3, 1)),
        (np.datetime64(3, "10m"), DateTime(1970, 1, 1, 0, 30)),
        (np.array(["2500-01-01T01"], "datetime64[h]"), [DateTime(2500, 1, 1, 1)]),
        (np.array([(1, 5)], "i4,datetime64[ns]"), [[1, DateTime(1970, 1, 1, 0, 0, 0, 5)]]),
        (np.timedelta64(200_000, "D"), Duration(days=200_000)),
        (np.timedelta64(2, "Y"), Duration(months=24)),
        (np.array([0.5], np.longdouble), [0.5]),
        (np.timedelta64(5, "ns"), Duration(nanoseconds=5)),
        (np.array(["2024-02-29"], "datetime64[D]"), [Date(2024, 2, 29)]),
    ],
    ids=repr,
)
def test_values(given: object, expected: object) -> None:
    assert arrived(given) == expected


@dataclass(slots=True)
class Symbol:
    file: Path
    parent: object = None


def test_dataclasses_and_paths() -> None:
    inner = Symbol(Path("a/b.py"), native.date(1, 1, 1))
    outer = Symbol(Path("c"), [inner])
    assert arrived(outer) == {"file": "c", "parent": [{"file": "a/b.py", "parent": Date(1, 1, 1)}]}
    inner.parent = outer
    for wrong, reason in ((outer, "contains itself"), (Symbol, "type"), (Path("\udcff"), "sent")):
        with pytest.raises(ParameterError, match=reason):
            arrived(wrong)


def test_dataclasses_are_rows() -> None:
    with rayft.open() as db:
        db.import_nodes([Symbol(Path("a.py"))], "S", key="file")
        db.write([Symbol(Path("a.py"), Path("b"))], "MATCH (s {file: row.file}) SET s = row")
        (node,) = db.query("MATCH (s:S) RETURN s").single()
        assert dict(node) == {"file": "a.py", "parent": "b"}


def test_a_moment_keeps_its_zone() -> None:
    sent = native.datetime(2024, 7, 1, 12, tzinfo=BERLIN)
    found = arrived(sent)
    assert isinstance(found, DateTime)
    assert found.to_native() == sent
    assert str(found.tzinfo) == "Europe/Berlin"


def test_pandas() -> None:
    pandas = pytest.importorskip("pandas")
    moment = pandas.Timestamp("2024-02-29T01:02:03.000000004")
    assert arrived(moment) == DateTime(2024, 2, 29, 1, 2, 3, 4)
    assert arrived(pandas.Timedelta(1_000_000_005, "ns")) == Duration(seconds=1, nanoseconds=5)
    long = pandas.Timedelta(days=90_000, microseconds=1, nanoseconds=999)
    assert arrived(long) == Duration(days=90_000, nanoseconds=1_999)
    assert arrived(pandas.Series([np.datetime64("9999-12-31T00:00:00")])) == [
        DateTime(9999, 12, 31)
    ]
    assert arrived([pandas.NaT, pandas.NA]) == [None, None]
    assert arrived(pandas.Series([1, 2])) == [1, 2]
    assert arrived(pandas.DataFrame({"a": [1, 2]})) == [{"a": 1}, {"a": 2}]
    assert arrived(pandas.Series([1, None])) == [1, None]


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        (decimal.Decimal("1.5"), "Decimal"),
        (object(), "object"),
        (2**63, "64 bits"),
        ({1: 2}, "key"),
        (np.datetime64("10000-01-01"), "years 1 to 9999"),
        (np.datetime64(2**62, "s"), "years 1 to 9999"),
    ],
    ids=["decimal", "object", "large", "key", "late day", "late second"],
)
def test_what_cannot_be_sent_is_named(value: object, reason: str) -> None:
    with pytest.raises(ParameterError, match=rf"\$x cannot be sent: .*{reason}"):
        arrived(value)
