"""Temporal values as text by a pattern, and back; the answers are those of Neo4j 2026.10."""

import pytest

from rayft.graph.errors import GraphError
from rayft.graph.values.temporal.values import temporal_text
from tests.unit.graph.cypher.expression_support import value

BERLIN = "datetime('2024-05-07T15:04:05.123456789[Europe/Berlin]')"
LONG, SHORT = "duration('P14M40DT30H70M80S')", "duration('PT80.123456789S')"

WRITTEN = [
    (BERLIN, None, "2024-05-07T15:04:05.123456789+02:00[Europe/Berlin]"),
    (BERLIN, "dd.MM.yyyy HH:mm", "07.05.2024 15:04"),
    (BERLIN, "EEEE, d MMMM uuuu 'at' h a", "Tuesday, 7 May 2024 at 3 PM"),
    (BERLIN, "EEE e c MMMMM Q QQ QQQ QQQQ q", "Tue 3 3 M 2 02 Q2 2nd quarter 2"),
    (BERLIN, "G GGGG GGGGG ww W D DDD g", "AD Anno Domini A 19 2 128 128 60437"),
    (BERLIN, "VV z O OOOO X XX XXX x Z ZZZZ", "Europe/Berlin CEST GMT+2 GMT+02:00 +02 +0200 "
     "+02:00 +02 +0200 GMT+02:00"),
    (BERLIN, "K k n N A B", "3 15 123456789 54245123456789 54245123 in the afternoon"),
    ("datetime('2024-05-07T15:04:05Z')", "VV z O XXX x Z v", "Z Z GMT Z +00 +0000 Z"),
    (BERLIN, "pppYY|ppd|zzz", " 24| 7|CEST"),
    ("localtime('00:00')", "B", "midnight"),
    ("time('10:00+02:00')", "HH:mm XXX", "10:00 +02:00"),
    ("date('2024-12-30')", "YYYY ww", "2025 01"),
    ("date('2024-05-05')", "e ee eee F", "1 01 Sun 1"),
    ("date('0099-12-30')", "y yy yyy yyyy", "99 99 099 0099"),
    ("date('2024-05-07')", "[HH:mm ]dd ''", "07 '"),
    ("date('2024-05-07')", "", ""),
    (LONG, "y q M W d H m s n", "1 0 2 5 5 31 11 20 0"),
    (LONG, "Q M / w d / H s", "4 2 / 5 5 / 31 680"),
    (LONG, "d' days' E", "40 days E"),
    (SHORT, "A N n SSSS", "80123 456789 1 1234"),
    ("duration('-P14M40DT30H70M80.5S')", "y M d H m s SSS", "-1 -2 -40 -31 -11 -21 500"),
    ("duration('P-14M3DT-1.5S')", "yy MM dd ss", "-1 -2 03 -2"),
]  # fmt: skip

READ = [
    ("date", " 7. 5.2024", "ppd.ppM.yyyy", "2024-05-07"),
    ("date", "1986 47 3", "YYYY ww e", "1986-11-18"),
    ("date", "25 1 Monday", "YY w cccc", "2024-12-30"),
    ("date", "1986 4th quarter 18 11", "yyyy QQQQ d M", "1986-11-18"),
    ("localtime", "7:04:05 in the evening", "h:mm:ss B", "19:04:05"),
    ("localtime", "21885123", "A", "06:04:45.123"),
    ("date", "7/5/24", "d/M/yy", "2024-05-07"),
    ("date", "Tuesday 7 May 2024", "EEEE d MMMM yyyy", "2024-05-07"),
    ("date", "2024-128", "yyyy-DDD", "2024-05-07"),
    ("date", "2024-02-31", "yyyy-MM-dd", "2024-02-29"),
    ("datetime", "7.5.2024 10:30", "d.M.yyyy HH:mm", "2024-05-07T10:30:00Z"),
    ("datetime", "7.5.2024 10 +02:00", "d.M.yyyy HH XXX", "2024-05-07T10:00:00+02:00"),
    ("datetime", "7.5.2024 Asia/Tokyo", "d.M.yyyy VV", "2024-05-07T00:00:00+09:00[Asia/Tokyo]"),
    ("localdatetime", "7.5.2024 10:30 PM", "d.M.yyyy hh:mm a", "2024-05-07T22:30:00"),
    ("localdatetime", "7.5.2024 10:30", "d.M.yyyy hh:mm", "2024-05-07T00:00:00"),
    ("localdatetime", "7.5.2024 24:00", "d.M.yyyy HH:mm", "2024-05-08T00:00:00"),
    ("time", "10:30+01:00", "HH:mmXXX", "10:30:00+01:00"),
    ("localtime", "10.30.15,123", "HH.mm.ss,SSS", "10:30:15.123"),
    ("duration", "1-2-3 4:5:6.7", "y-M-d H:m:s.S", "P1Y2M3DT4H5M6.7S"),
    ("duration", "2 weeks -1", "w 'weeks' m", "P14DT-1M"),
]

REFUSED = [
    ("format(date('2024-05-07'), 'HH')", "cannot be used for this value"),
    ("format(localtime('10:00'), 'yyyy')", "cannot be used for this value"),
    ("format(date('2024-05-07'), 'ddd')", "Unknown pattern letter: ddd"),
    ("format(date('2024-05-07'), 'iso_date')", "Unknown pattern letter: i"),
    ("format(duration('P1D'), \"y 'abc\")", "quotation mark"),
    ("format(datetime('2024-05-07T00:00[Asia/Tokyo]'), 'zzzz')", "use VV"),
    ("date('7 may 2024', 'd MMM yyyy')", "cannot be parsed to a DATE"),
    ("date('Monday 7 May 2024', 'EEEE d MMMM yyyy')", "day of the week does not match"),
    ("date('2024-05', 'yyyy-MM')", "needs a year, a month and a day"),
    ("date('2024-19', 'yyyy-ww')", "needs a year, a month and a day"),
    ("date('2024-05-2', 'yyyy-MM-W')", "not to parse them"),
    ("date('2024 53 1', 'YYYY ww e')", "conflicts with"),
    ("date('2024 10 9', 'YYYY ww e')", "no day 9"),
    ("date('1986 Q1 18 11', 'yyyy QQQ d M')", "conflicts with the value 1 of the pattern letter Q"),
    ("localtime('15:00 in the morning', 'H:mm B')", "part of the day 'in the morning'"),
    ("format(date('2024-05-17'), 'pd')", "longer than its padding"),
    ("time('10:30', 'hh:mm')", "also needs the AM/PM field `a`"),
    ("duration('12', 'dH')", "cannot be parsed to a DURATION"),
    ("date(date('2024-05-07'), 'yyyy')", "together with a pattern"),
    ("string.regexReplace('abc', '(', 'x')", "Invalid Regex"),
    ("string.regexReplace('abc', 'b', '$1')", "No group 1"),
    ("string.regexReplace('abc', 'b', '$')", "is incomplete"),
]

REPLACED = [
    (("hello world", r"(\w+) (\w+)", "$2 $1"), "world hello"),
    (("hello world", r"(?<a>\w+) (\w+)", r"${a}x\$"), "hellox$"),
    (("hello", "l*", "-"), "-h-e--o-"),
    (("aBc", "(?i)[A-B]", "$0$0"), "aaBBc"),
    (("abc", "(b)(x)?", "$12[$2]"), "ab2[]c"),
]


@pytest.mark.parametrize(("text", "pattern", "expected"), WRITTEN)
def test_written(text, pattern, expected):
    arguments = text if pattern is None else f"{text}, {_quoted(pattern)}"
    assert value(f"format({arguments})") == expected


@pytest.mark.parametrize(("name", "text", "pattern", "expected"), READ)
def test_read(name, text, pattern, expected):
    found = value(f"{name}({_quoted(text)}, {_quoted(pattern)})")
    assert temporal_text(found) == expected


@pytest.mark.parametrize(("text", "message"), REFUSED)
def test_refused(text, message):
    with pytest.raises(GraphError, match=message.replace("(", r"\(")):
        value(text)


@pytest.mark.parametrize(("arguments", "expected"), REPLACED)
def test_regular_expressions_replace(arguments, expected):
    assert value(f"string.regexReplace({', '.join(map(_quoted, arguments))})") == expected


def _quoted(text):
    return "'" + text.replace("\\", r"\\").replace("'", r"\'") + "'"
