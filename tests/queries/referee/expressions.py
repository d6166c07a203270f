"""Random expressions: every function and operator with ordinary and odd values.

A function is given by the kinds of its arguments. Now and then an argument is of another kind, or
null, for those answers count as well.
"""

import re
from collections.abc import Callable
from random import Random

__all__ = [
    "ENTITIES",
    "GRAPH",
    "expression",
    "hole",
    "query",
    "statement",
    "value",
    "with_parameters",
]

# What expressions may refer to, and how it is found.
GRAPH = (
    "CREATE (:Person {name: 'Ada', age: 36, born: date('1985-12-10'), tags: ['a', 'b']})"
    "-[:LIKES {stars: 5}]->(:Film {title: 'Up', year: 2009})",
)
_MATCH = "MATCH path = (person:Person)-[likes:LIKES]->(film:Film) "

# Values of a kind, separated by blanks between two bars.
_VALUES = {
    "integer": "0 | 1 | -1 | 2 | 3 | 7 | -13 | 64 | 100 | 9223372036854775807 | 0x1F | 1_000",
    "float": "0.0 | -0.0 | 0.5 | 1.5 | -2.5 | 2.0 | 3.14159 | 1e10 | 1e300 | 1e21 | 1e-7 | 1.0/0"
    " | 0.0/0 | 123456789.987654321 | 0.1 + 0.2",
    "string": "'' | 'a' | 'abc' | 'Hello World' | ' x ' | '12' | ' 12 ' | '-3.7' | '1e3' | 'true'"
    " | 'ß' | 'É' | '日本語' | '😀x' | 'a,b,,c' | 'NaN' | '2020-02-29' | 'a\\nb' | '0x1F' | '12.0'",
    "boolean": "true | false",
    "list": "[] | [1, 2, 3] | ['a', 'b'] | [1, null, 'a'] | [null] | [[1], [2, 3]] | [1.5, 2]"
    " | [3, 1, 2] | [date('2020-01-01')] | range(0, 5) | [true, false]",
    "map": "{} | {a: 1} | {a: 1, b: 'x', c: null} | {a: {b: [1]}}",
    "date": "date('2020-02-29') | date('1999-12-31') | date('2020-W53-7') | date('2020366')"
    " | date({year: 2020, quarter: 2, dayOfQuarter: 5}) | date('2020-1-5') | date('0001-01-01')",
    "datetime": "datetime('2020-02-29T12:30:15.123456789Z') | datetime({epochSeconds: 0})"
    " | datetime('2019-07-01T00:00[Europe/Berlin]') | datetime('2021-10-31T02:30+01:00')"
    " | datetime('2024-03-31T02:30[Europe/Stockholm]') | datetime('2024-05-01T10:30:00Z')"
    " | datetime({year: 1984, month: 10, day: 11, hour: 12, timezone: 'America/New York'})",
    "localdatetime": "localdatetime('2020-02-29T12:30:15.5') | localdatetime('1969-12-31T23:59')"
    " | localdatetime('20200229T123015')",
    "time": "time('12:30:15.1+02:00') | time('00:00Z') | time('9:30') | time('125035.556+0100')",
    "localtime": "localtime('23:59:59.999') | localtime('00:00') | localtime('12')",
    "duration": "duration('P1Y2M3DT4H5M6.7S') | duration('PT0S') | duration('-P1D')"
    " | duration({months: 1.5}) | duration({days: 1, seconds: -1}) | duration('P1.5D')"
    " | duration({hours: 25, milliseconds: 1500}) | duration('P2020-01-02T03:04:05')",
    "point": "point({x: 1, y: 2}) | point({x: 0.0, y: 0.0, z: 3}) | point({x: 1, y: 2, srid: null})"
    " | point({latitude: 52.5, longitude: 13.4})"
    " | point({latitude: -10, longitude: 179, height: 9})",
    "node": "person | film",
    "relationship": "likes",
    "path": "path",
    "null": "null",
    "unit": " | ".join(
        f"'{unit}'"
        for unit in [
            "millennium",
            "century",
            "decade",
            "year",
            "weekYear",
            "quarter",
            "month",
            "week",
            "day",
            "hour",
            "minute",
            "second",
            "millisecond",
            "microsecond",
        ]
    ),
    "mode": "'UP' | 'DOWN' | 'CEILING' | 'FLOOR' | 'HALF_UP' | 'HALF_DOWN' | 'HALF_EVEN' | 'x'",
    "small": "0 | 1 | -1 | 2 | 3 | 7 | -13 | 64 | 2.0",
    "age": "20 | 27 | 34 | 41 | 48 | 55 | 27.0 | 30",
    "name": "'Ada' | 'Bob' | 'Cy' | 'Dora' | 'Eve' | 'Finn' | 'Gus' | 'Hana' | 'Ida' | 'Jo' | 'X'",
    "letter": "'A' | 'B' | '' | 'D' | 'Film' | 'a'",
    "year": "1990 | 1995 | 2000 | 2005 | 2010 | 2015 | 2020.0",
    "key": "'name' | 'title' | 'age' | 'missing'",
    "share": "0.0 | 0.5 | 1.0 | 0.33 | 1.5 | 1",
    "numbers": "[1.0, 2.0] | [0.5, -1] | [0.0, 0.0] | [1, 2, 3] | []",
    "pattern": r"'a.c' | '(?i)ABC' | '\\d+' | '.*' | '(?s).*' | '[a-z]+' | '\\p{L}+' | '(a)\\1'"
    r" | 'a(?=b).*' | '(' | '(?iu)é' | '\\w+\\s\\w+' | 'a++bc' | '\\p{Lu}.*' | '[[a-z]&&[^b]]+'",
    "coordinates": "{x: 1, y: 2, z: 3} | {longitude: 200, latitude: 5} | {x: 1, y: null}"
    " | {longitude: 12.5, latitude: 95} | {x: 1, y: 2, crs: 'WGS-84'} | {x: 1, y: 2, srid: 7203}"
    " | {x: 1, y: 2, crs: 'x'} | {longitude: 1, latitude: 2, height: 3} | {x: '1', y: 2}",
    "parts of a date": "{year: 2020, month: 2} | {year: 2020, month: 2, day: 30} | {year: '2020'}"
    " | {date: date('2020-05-17'), day: 1} | {date: date('2020-05-17'), week: 1} | {month: 1}"
    " | {year: 2020, dayOfWeek: 3, week: 10} | {year: 2020, week: 10, month: 3}",
    "parts of a datetime": "{year: 2020, hour: 5} | {year: 2020, month: 1, day: 1, hour: 25}"
    " | {date: date('2020-05-17'), time: time('10:00+02:00')} | {epochMillis: 1500}"
    " | {datetime: datetime('2020-05-17T10:00Z'), timezone: '+05:00'}"
    " | {year: 2024, month: 3, day: 31, hour: 2, timezone: 'Europe/Berlin'}"
    " | {year: 2020, month: 1, day: 1, millisecond: 5, nanosecond: 7}",
    "parts of a duration": "{days: 1.5} | {months: 0.75} | {years: 1, weeks: 2} | {days: '1'}"
    " | {seconds: 1.123456789} | {minutes: -1.5, seconds: 1} | {x: 1}",
}
_MOMENTS = "date|datetime|localdatetime|time|localtime"
_KINDS = {
    "any": "integer|float|string|boolean|list|map|date|datetime|localdatetime|time|localtime"
    "|duration|point|node|relationship|path",
    "number": "integer|float",
    "moment": _MOMENTS,
    "entity": "node|relationship|map",
    "text or list": "string|list",
}


def _integer(random: Random) -> str:
    return str(random.randint(-1, 1) * random.getrandbits(random.randint(1, 62)))


def _float(random: Random) -> str:
    return repr(round(random.uniform(-10, 10) * 10 ** random.randint(-8, 18), random.randint(0, 9)))


def _string(random: Random) -> str:
    text = "".join(random.choices("abcABZ xyz019.,-+é_ßΩ'", k=random.randint(1, 12)))
    return "'" + text.replace("'", "\\'") + "'"


def _date(random: Random, first: int = 1583) -> str:
    """Until 2036: the driver knows no summer time after that."""
    days = (random.randint(first, 2036), random.randint(1, 12), random.randint(1, 28))
    return "{:04}-{:02}-{:02}".format(*days)


def _clock(random: Random) -> str:
    clock = f"{random.randint(0, 23):02}:{random.randint(0, 59):02}:{random.randint(0, 59):02}"
    return clock + random.choice(("", ".5", f".{random.randint(0, 999_999_999):09}"))


def _zone(random: Random) -> str:
    return random.choice(("Z", "+01:00", "-03:30", "+14:00"))


def _duration(random: Random) -> str:
    sizes = (random.choice((0, 0, 1)) * random.randint(-500, 500) for _ in range(6))
    return "duration('P{}Y{}M{}DT{}H{}M{}S')".format(*sizes)


def _list(random: Random) -> str:
    make = random.choice((_integer, _float, _string, lambda _: "null"))
    return "[" + ", ".join(make(random) for _ in range(random.randint(1, 5))) + "]"


# Texts that are numbers, dates, times and durations, or nearly so: alternatives of their parts.
_TEXTS = {
    "number text": "|||-|+|-- |0x|0o 0|1|12|007|1_000|9223372036854775807|１２"
    "|12345678901234567890| ||||.|.5|.25|,5|._1 ||||e2|E+3|e-2|e|p1|_0 |||||d|F|L|%| ",
    "date text": "2024|2023|0001|24|+2024|-0001|+12024 |-||/|. 02|2|12|13|00|W05|W5|W53|Q2"
    "|Q5|060|366|w01 |-|-||/ 29|5|01|31|7|1|45|092| |||||T10:30|T10|Z| 10:30",
    "time text": "10|9|23|24|00|1030|103015|T10 |||:|:|:|. 30|5|60|15| |||:|:|. 45|7|60| ||||.5|,25"
    "|.123456789|.1234567891|. ||||Z|z|+02:00|+0200|+02|-2|+18:00|+19:00|+01:30:15|[Europe/Berlin]",
    "duration text": "P|P|P|P|p|-P|+P| |||1Y|-1Y|1.5Y|2Y3M|1M|0.5M|1,5M |||1W|2.5W ||1D|1.25D|-3D"
    "|1d |||T|T|T |||1H|1.5H|-1H|25H|2h ||5M|-0.5M|90M ||6S|-6.7S|.5S|0.123456789S|1.1234567891S|1"
    " ||||| ",
}


def _text(kind: str) -> Callable[[Random], str]:
    parts = [part.split("|") for part in _TEXTS[kind].split(" ")]
    return lambda random: "'" + "".join(random.choice(part) for part in parts) + "'"


# Values of some kinds that nobody has thought of.
_FRESH: dict[str, Callable[[Random], str]] = {
    "integer": _integer,
    "float": _float,
    "string": _string,
    "list": _list,
    "date": lambda random: f"date('{_date(random)}')",
    "localdatetime": lambda random: f"localdatetime('{_date(random)}T{_clock(random)}')",
    "datetime": lambda random: (
        f"datetime('{_date(random, 1950)}T{_clock(random)}"
        + random.choice((_zone(random), "[Europe/Berlin]", "[America/New_York]"))
        + "')"
    ),
    "time": lambda random: f"time('{_clock(random)}{_zone(random)}')",
    "localtime": lambda random: f"localtime('{_clock(random)}')",
    "duration": _duration,
    **{kind: _text(kind) for kind in _TEXTS},
}

# Functions by the kinds of their arguments.
_FUNCTIONS = {
    "": "e pi",
    "number": "abs ceil floor isNaN sign exp log log10 sqrt acos asin atan cos cot degrees haversin"
    " radians sin tan round sum avg stDev stDevP",
    "number, number": "atan2",
    "number, integer": "round",
    "number, integer, mode": "round",
    "string": "char_length character_length lower upper toLower toUpper ltrim rtrim btrim trim"
    " normalize",
    "string, integer": "left right substring",
    "string, integer, integer": "substring",
    "string, string": "ltrim rtrim btrim split",
    "string, string, string": "replace",
    "string, list": "split",
    "number text": "toInteger toFloat toIntegerOrNull",
    "date text": "date date datetime localdatetime",
    "time text": "time localtime time",
    "duration text": "duration duration",
    "text or list": "size reverse isEmpty",
    "any": "toString toStringOrNull toInteger toIntegerOrNull toFloat toFloatOrNull toBoolean"
    " toBooleanOrNull valueType count min max collect",
    "any, any": "coalesce nullIf",
    "list": "toStringList toIntegerList toFloatList toBooleanList head last tail",
    "small, small": "range",
    "small, small, small": "range",
    "integer, integer": "datetime.fromepoch",
    "entity": "keys properties",
    "node": "labels",
    "relationship": "type startNode endNode",
    "path": "nodes relationships length",
    "string|moment|parts of a date": "date",
    "string|moment|parts of a datetime": "datetime localdatetime time localtime",
    "string|parts of a duration": "duration",
    "unit, moment": " ".join(f"{moment}.truncate" for moment in _MOMENTS.split("|")),
    "moment, moment": "duration.between duration.inMonths duration.inDays duration.inSeconds",
    "integer": "datetime.fromepochmillis",
    "coordinates": "point",
    "point, point": "point.distance",
    "point, point, point": "point.withinBBox",
    "numbers, numbers": "vector.similarity.cosine vector.similarity.euclidean",
    "number, share": "percentileCont percentileDisc",
}
_CALLS = [(name, kinds) for kinds, names in _FUNCTIONS.items() for name in names.split()]
_AGGREGATES = frozenset(
    [
        "sum",
        "avg",
        "stDev",
        "stDevP",
        "count",
        "min",
        "max",
        "collect",
        "percentileCont",
        "percentileDisc",
    ]
)

_FIELDS = [
    "year",
    "quarter",
    "month",
    "week",
    "weekYear",
    "dayOfQuarter",
    "day",
    "ordinalDay",
    "dayOfWeek",
    "weekDay",
    "hour",
    "minute",
    "second",
    "millisecond",
    "microsecond",
    "nanosecond",
    "timezone",
    "offset",
    "offsetMinutes",
    "offsetSeconds",
    "epochMillis",
    "epochSeconds",
    "years",
    "quarters",
    "months",
    "weeks",
    "days",
    "hours",
    "minutes",
    "seconds",
    "milliseconds",
    "nanoseconds",
    "quartersOfYear",
    "monthsOfQuarter",
    "monthsOfYear",
    "daysOfWeek",
    "minutesOfHour",
    "secondsOfMinute",
    "millisecondsOfSecond",
    "microsecondsOfSecond",
    "nanosecondsOfSecond",
    "x",
    "y",
    "z",
    "latitude",
    "longitude",
    "height",
    "crs",
    "srid",
    "yaer",
]

# Operators, and what stands at their right if it is not a value like the left one.
_OPERATORS = {
    **dict.fromkeys(("+", "-", "*", "/", "%", "^", "=", "<>", "<", "<=", ">", ">=", "||"), ""),
    **dict.fromkeys(("AND", "OR", "XOR"), "boolean"),
    **dict.fromkeys(("STARTS WITH", "ENDS WITH", "CONTAINS"), "string"),
    "IN": "list",
    "=~": "pattern",
}
_TYPES = [
    "INTEGER",
    "FLOAT",
    "STRING NOT NULL",
    "LIST<ANY>",
    "LIST<INTEGER>",
    "MAP",
    "DATE",
    "POINT",
    "ANY",
    "NODE",
    "PROPERTY VALUE",
    "ZONED DATETIME",
]


# Expressions that give a value of a kind, with the kinds of what is in them.
_MADE = {
    "integer": "size(<text or list>) ; toInteger(<float>) ; (<integer>) % (7) ; (<date>).month",
    "float": "toFloat(<integer>) ; (<float>) * (<float>) ; sqrt(<number>) ; (<integer>) / (2.0)",
    "string": "toString(<any>) ; toUpper(<string>) ; substring(<string>, <small>)"
    " ; (<string>) + (<string>) ; reverse(<string>) ; replace(<string>, 'a', <string>)",
    "list": "split(<string>, ',') ; keys(<map>) ; range(<small>, <small>) ; (<list>) + (<any>)"
    " ; tail(<list>) ; [<any>, <any>] ; (<list>)[<small>..]",
    "date": "(<date>) + (<duration>) ; date(<datetime>) ; date.truncate(<unit>, <date>)",
    "datetime": "(<datetime>) + (<duration>) ; datetime({date: <date>, time: <time>})",
    "localdatetime": "(<localdatetime>) - (<duration>)",
    "time": "(<time>) + (<duration>)",
    "duration": "duration.between(<moment>, <moment>) ; (<duration>) * (<number>)"
    " ; (<duration>) + (<duration>)",
}
_KIND = re.compile("<([^<>]+)>")
_NESTED = 0.2
# Further forms, and small queries over a list, with the kinds of their values.
_FORMS = (
    "(<number>) < (<number>) <= (<number>)",
    "(<any>) IS NOT :: STRING",
    "NOT (<any>) IN <list>",
    "trim(BOTH 'a' FROM <string>)",
    "trim(LEADING ' ' FROM <string>)",
    "(<string>) IS NORMALIZED",
    "CASE <any> WHEN > <any> THEN 'more' WHEN IS NULL THEN 'none' ELSE 'other' END",
    "CASE WHEN <any> = <any> THEN <any> ELSE <any> END",
    "(<any>) = (<any>)",
    "(<list>) < (<list>)",
    "[<any>, <any>, <any>] = [<any>, <any>, <any>]",
    "{a: <any>, b: <any>}.a",
    "[x IN <list> | toString(x)]",
    "[x IN <list> WHERE x > <any>]",
    "reduce(s = '', x IN <list> | s + toString(x) + ',')",
    "COLLECT { UNWIND <list> AS v RETURN v ORDER BY v }",
    "COLLECT { UNWIND [<any>, <any>, <any>, <any>] AS v RETURN v ORDER BY v DESC SKIP 1 LIMIT 2 }",
    "COLLECT { UNWIND [<any>, <any>, <any>, <any>] AS v WITH DISTINCT v RETURN v ORDER BY v }",
    "COLLECT { UNWIND [<number>, <number>, null, <number>] AS v"
    " RETURN [count(v), sum(v), avg(v), min(v), max(v), count(DISTINCT v)] }",
    "COLLECT { UNWIND [<number>, <number>, <number>, <number>] AS v"
    " RETURN [stDev(v), stDevP(v), percentileCont(v, <share>), percentileDisc(v, 0.4)] }",
    "COLLECT { UNWIND [<any>, <any>, <any>] AS v RETURN [min(v), max(v)] }",
    "COLLECT { UNWIND [<duration>, <duration>, <duration>] AS v RETURN [sum(v), avg(v)] }",
    "COLLECT { UNWIND <list> + <list> AS v WITH v, count(*) AS n ORDER BY v RETURN [v, n] }",
    "EXISTS { UNWIND <list> AS v WITH v WHERE v = <any> RETURN v }",
    "COUNT { UNWIND <list> AS v WITH v WHERE v > <any> RETURN v }",
    "COLLECT { UNWIND <list> AS v RETURN v UNION UNWIND <list> AS v RETURN v }",
)


ENTITIES = frozenset(["person", "film", "likes", "path"])
_HOLE = re.compile("«([^»]*)/([^»]*)»")


def value(random: Random, kind: str, odd: float = 0.1) -> str:
    """A value of one of the kinds, which bars separate; of any other with the chance ``odd``."""
    if random.random() < odd:
        kind = random.choice(("any", "null"))
    while kind not in _VALUES and kind not in _FRESH:
        kind = random.choice(_KINDS.get(kind, kind).split("|"))
    if kind not in _VALUES or (kind in _FRESH and random.random() < 0.5):
        return _FRESH[kind](random)
    return random.choice(_VALUES[kind].split(" | "))


def hole(kind: str, odd: float = 0.1) -> str:
    """The place of a value in a template."""
    return f"«{kind}/{odd}»"


def _filled(template: str, random: Random) -> str:
    """The template with a value in each place."""
    return _HOLE.sub(lambda hole: value(random, hole[1], float(hole[2])), template)


def with_parameters(template: str, random: Random, rows: int) -> tuple[str, list[list[str]]]:
    """The template with ``r[0]``, ``r[1]`` ... in its places, and values for them.

    Nodes, relationships and paths cannot be parameters, so they are written into it.
    """
    holes: list[re.Match[str]] = []

    def place(hole: re.Match[str]) -> str:
        if hole[1] in ("entity", "node", "relationship", "path"):
            return value(random, hole[1], 0)
        holes.append(hole)
        return f"r[{len(holes) - 1}]"

    text = _HOLE.sub(place, template)
    return text, [[_plain(random, hole) for hole in holes] for _ in range(rows)]


def _plain(random: Random, hole: re.Match[str]) -> str:
    while (found := value(random, hole[1], float(hole[2]))) in ENTITIES:
        pass
    return found


def expression(random: Random) -> tuple[str, bool]:
    """A template of an expression, and whether it aggregates."""
    make = random.choices((_call, _field, _operation, _form), (10, 2, 4, 6))[0]
    return make(random)


def _call(random: Random) -> tuple[str, bool]:
    name, kinds = random.choice(_CALLS)
    arguments = ", ".join(_argument(random, kind) for kind in kinds.split(", ") if kind)
    return f"{name}({arguments})", name in _AGGREGATES


def _argument(random: Random, kind: str) -> str:
    """The place of a value, or now and then another call that gives one."""
    made = _MADE.get(random.choice(_KINDS.get(kind, kind).split("|")))
    if not made or random.random() > _NESTED:
        return hole(kind)
    return _KIND.sub(lambda inner: hole(inner[1]), random.choice(made.split(" ; ")))


def _field(random: Random) -> tuple[str, bool]:
    subject = hole(f"{_MOMENTS}|duration|duration|point")
    return f"({subject}).{random.choice(_FIELDS)}", False


def _operation(random: Random) -> tuple[str, bool]:
    operator, kind = random.choice(list(_OPERATORS.items()))
    left = random.choice(_KINDS["any"].split("|"))
    if kind in ("boolean", "string", "pattern"):
        left = "string" if kind == "pattern" else kind
    if operator in ("+", "-") and left in _MOMENTS.split("|"):
        kind = "duration"
    if operator in ("*", "/") and left == "duration":
        kind = "number"
    return f"({hole(left)}) {operator} ({hole(kind or left, 0.3)})", False


def _form(random: Random) -> tuple[str, bool]:
    """What is neither a call nor an operation on two values."""

    of = hole
    forms = (
        lambda: f"({of('list')})[{of('integer')}]",
        lambda: f"({of('list')})[{of('integer')}..{of('integer')}]",
        lambda: f"({of('map')})[{of('string')}]",
        lambda: f"NOT ({of('boolean')})",
        lambda: f"-({of('number|duration')})",
        lambda: f"({of('any')}) IS NULL",
        lambda: f"({of('any')}) IS :: {random.choice(_TYPES)}",
        lambda: f"[x IN {of('list')} WHERE x IS NOT NULL | [x, x]]",
        lambda: f"CASE {of('any')} WHEN {of('any')} THEN 1 ELSE 2 END",
        lambda: f"CASE WHEN {of('boolean')} THEN {of('any')} END",
        lambda: f"{random.choice(('all', 'any', 'none', 'single'))}(x IN {of('list')} WHERE x > 1)",
        lambda: f"reduce(s = {of('integer|string|list')}, x IN {of('list')} | s + x)",
    )
    if random.random() < 0.7:
        return _KIND.sub(lambda kind: _argument(random, kind[1]), random.choice(_FORMS)), False
    return random.choice(forms)(), False


def query(found: str) -> str:
    """A query for the value of an expression, as ``x``."""
    bound = any(name in found for name in ENTITIES)
    return f"{_MATCH if bound else ''}RETURN {found} AS x"


def statement(random: Random) -> str:
    """A query for one such value, or for some in Cypher's own order."""
    template, aggregates = expression(random)
    found = _filled(template, random)
    if not aggregates and random.random() < 0.08:
        others = ", ".join(value(random, "any") for _ in range(3))
        found = f"COLLECT {{ UNWIND [{found}, {others}] AS x WITH x ORDER BY x RETURN x }}"
    return query(found)
