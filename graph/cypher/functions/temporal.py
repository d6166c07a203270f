"""Constructors and truncation of dates, times and datetimes.

A constructor takes a string, a map of fields or another temporal value. Without an argument, it
returns the current time. Durations are in ``temporal_durations``.

``date()`` and ``.statement()`` return the statement's start time, ``.transaction()`` returns the
transaction's, and ``.realtime()`` the time of the call. All come from the context, since the engine
has no clock of its own. The default time zone is UTC.

Each of the five types has a builder, such as ``_build_date``, which the table ``_TYPES`` lists. The
loop below that table declares the constructor and the three clock functions of each type. The
values are the classes of the Neo4j driver. A *clock* is a time of day, and its *ticks* are the
nanoseconds since midnight. A *base* is a temporal value inside a map, which supplies the fields
that the map lacks: ``date({date: d, day: 1})`` is the first day of the month of ``d``.
"""

import datetime as native
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule
from rayft.graph import gql
from rayft.graph.cypher.functions import temporal_durations, temporal_patterns
from rayft.graph.cypher.functions.definition import (
    Family,
    VectorImplementation,
    argument_error,
    expect_int,
    expect_whole,
    wrong_type,
)
from rayft.graph.cypher.functions.signatures import INSTANT, TypeRules
from rayft.graph.cypher.functions.temporal_fields import (
    CLOCK_FIELDS,
    DATE_FIELDS,
    date_from_fields,
    nanosecond,
    time_from_fields,
    usual_names,
)
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.errors import CypherTypeError
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.nested.structs import MapVector
from rayft.graph.values.temporal.values import (
    NANOS_PER_DAY,
    NANOS_PER_SECOND,
    UTC,
    PinnedZone,
    by_installed_rules,
    date_time_of_instant,
    epoch_nanos,
    fixed_zone,
    offset_seconds,
    time_of_ticks,
    zoned,
)
from rayft.graph.values.temporal.vector import TemporalType
from rayft.graph.values.temporal.vector_arithmetic import truncated
from rayft.graph.values.temporal.vector_fields import cell_operands
from rayft.graph.values.temporal.vector_maps import moments_of
from rayft.graph.values.temporal.vector_parse import parsed_cells
from rayft.graph.values.temporal.wide_dates import date_of_ordinal, make_date, week_of, week_start
from rayft.graph.values.vector import Kind, Vector

if TYPE_CHECKING:
    from rayft.graph.cypher.functions import temporal_parse
else:
    temporal_parse = LazyModule("rayft.graph.cypher.functions.temporal_parse")


FAMILY = Family("Temporal")
temporal_durations.register(FAMILY)
temporal_patterns.register(FAMILY)
_RESULT_TYPES = {
    "date": "DATE",
    "datetime": "ZONED DATETIME",
    "localdatetime": "LOCAL DATETIME",
    "localtime": "LOCAL TIME",
    "time": "ZONED TIME",
}
_DEFAULT = "DEFAULT_TEMPORAL_ARGUMENT :: ANY"
_GQL_NAMES = {
    "datetime": ["zoned_datetime"],
    "localdatetime": ["local_datetime"],
    "localtime": ["local_time"],
    "time": ["zoned_time"],
}
_CLOCKS = {
    "realtime": "The time of this call.",
    "statement": "When the statement began.",
    "transaction": "When the transaction began.",
}

Fields = Mapping[str, Any]
_ZONE_FIELD = frozenset({"timezone"})
_OTHER_FIELDS = _ZONE_FIELD | {"date", "time", "datetime", "epochMillis", "epochSeconds"}


# ----------------------------------------------------------------------------- parts of values


def _date_of(value: Any, name: str) -> driver.Date:
    if isinstance(value, driver.Date):
        return value
    if isinstance(value, driver.DateTime):
        return value.date()
    status = (
        gql.INVALID_TEMPORAL_FIELD if isinstance(value, driver.Time) else gql.WRONG_ARGUMENT_TYPE
    )
    raise wrong_type(name, "a Date, LocalDateTime or DateTime", value, status)


def _clock_of(value: Any, name: str) -> driver.Time:
    """The local time of day of a value."""
    if isinstance(value, driver.DateTime):
        return value.time()
    if isinstance(value, driver.Time):
        return time_of_ticks(value.ticks, None)
    status = (
        gql.INVALID_TEMPORAL_FIELD if isinstance(value, driver.Date) else gql.WRONG_ARGUMENT_TYPE
    )
    raise wrong_type(name, "a LocalTime, Time, LocalDateTime or DateTime", value, status)


def _offset_zone(value: Any) -> native.tzinfo | None:
    """Return a value's time zone as a fixed UTC offset, for use in a time of day.

    A time of day cannot have a named zone, because the offset would depend on the date.
    """
    seconds = None if isinstance(value, driver.Date) else offset_seconds(value)
    return None if seconds is None else fixed_zone(seconds)


def _now(context: Context, zone: native.tzinfo) -> driver.DateTime:
    return date_time_of_instant(epoch_nanos(context.now), zone)


def _check_fields(name: str, fields: Fields, *allowed: frozenset[str]) -> None:
    """Raise an error if a map has a key that is in none of the sets ``allowed``."""
    for key in fields:
        if any(key in names for names in allowed):
            continue
        if key in DATE_FIELDS or key in CLOCK_FIELDS or key in _OTHER_FIELDS:
            raise CypherTypeError(
                f"No such field: `{key}` in the result of {name}().",
                diagnostics=gql.INVALID_TEMPORAL_FIELD,
            )
        raise argument_error(name, f"unknown field `{key}`.", gql.INVALID_TEMPORAL)


def _zone_in(fields: Fields) -> native.tzinfo | None:
    text = fields.get("timezone")
    return None if text is None else temporal_parse.zone_of(text)


# ----------------------------------------------------------------------------- constructors


def _build_date(context: Context, value: Any) -> driver.Date:
    if isinstance(value, str):
        return temporal_parse.parse_date(value)
    if isinstance(value, dict):
        _check_fields("date", value, DATE_FIELDS, frozenset({"date"}))
        base = value.get("date")
        return date_from_fields(value, None if base is None else _date_of(base, "date"))
    return _date_of(value, "date")


def _build_local_time(context: Context, value: Any) -> driver.Time:
    if isinstance(value, str):
        return temporal_parse.parse_local_time(value)
    if isinstance(value, dict):
        _check_fields("localtime", value, CLOCK_FIELDS, frozenset({"time"}))
        return time_from_fields(value, _clock_base(value, "localtime"), None)
    return _clock_of(value, "localtime")


def _clock_base(fields: Fields, name: str) -> driver.Time | None:
    base = fields.get("time")
    if base is None and "hour" not in fields:
        raise argument_error(name, "`hour` must be given.", gql.INVALID_TEMPORAL)
    return None if base is None else _clock_of(base, name)


def _build_time(context: Context, value: Any) -> driver.Time:
    if isinstance(value, str):
        return temporal_parse.parse_time(value, UTC)
    if isinstance(value, dict):
        _check_fields("time", value, CLOCK_FIELDS, _ZONE_FIELD, frozenset({"time"}))
        base = _clock_base(value, "time")
        zone = None if value.get("time") is None else _offset_zone(value["time"])
        requested_zone = _zone_in(value)
        if requested_zone is not None:
            # A time of day has no date, so a named zone counts with its offset of today.
            seconds = offset_seconds(_now(context, requested_zone))
            assert seconds is not None
            if base is not None and zone is not None:
                base = _shifted(base, zone, seconds)
            zone = fixed_zone(seconds)
        return time_from_fields(value, base, zone or UTC)
    return time_of_ticks(_clock_of(value, "time").ticks, _offset_zone(value) or UTC)


def _shifted(clock: driver.Time, zone: native.tzinfo, seconds: int) -> driver.Time:
    """Convert the time of day ``clock`` from ``zone`` to the UTC offset ``seconds``."""
    offset = zone.utcoffset(None)
    assert offset is not None
    difference = seconds - (offset.days * 86_400 + offset.seconds)
    return time_of_ticks((clock.ticks + difference * NANOS_PER_SECOND) % NANOS_PER_DAY, None)


def _build_local_date_time(context: Context, value: Any) -> driver.DateTime:
    if isinstance(value, str):
        return temporal_parse.parse_local_date_time(value)
    if isinstance(value, dict):
        bases = frozenset({"date", "time", "datetime"})
        _check_fields("localdatetime", value, DATE_FIELDS, CLOCK_FIELDS, bases)
        date, clock, _ = _bases(value, "localdatetime")
        return driver.DateTime.combine(date, time_from_fields(value, clock, None))
    return _as_local(value, "localdatetime")


def _as_local(value: Any, name: str) -> driver.DateTime:
    if isinstance(value, driver.DateTime):
        return driver.DateTime.combine(value.date(), value.time())
    return driver.DateTime.combine(_date_of(value, name), driver.Time(0, 0, 0, 0))


def _bases(
    fields: Fields, name: str
) -> tuple[driver.Date, driver.Time | None, native.tzinfo | None]:
    """Read the base values ``date``, ``time`` and ``datetime`` in a map of temporal fields.

    Returns the date with the map's date fields applied, the base time of day, and that time's zone.
    """
    whole = fields.get("datetime")
    date_base = fields.get("date", whole)
    time_base = fields.get("time", whole)
    date = date_from_fields(fields, None if date_base is None else _date_of(date_base, name))
    if time_base is None:
        return date, None, None
    return date, _clock_of(time_base, name), time_base.tzinfo


def _build_date_time(context: Context, value: Any) -> driver.DateTime:
    if isinstance(value, str):
        return temporal_parse.parse_date_time(value, UTC)
    # A pinned zone holds an offset that the zone's rules no longer give. It must be kept.
    if isinstance(value, driver.DateTime) and isinstance(value.tzinfo, PinnedZone):
        return value
    if not isinstance(value, dict):
        local = _as_local(value, "datetime")
        zone = (
            value.tzinfo if isinstance(value, driver.DateTime) and value.tzinfo is not None else UTC
        )
        return zoned(local.date(), _with_zone(local.time(), zone))
    if "epochSeconds" in value or "epochMillis" in value:
        return _from_epoch_fields(context, value)
    bases = frozenset({"date", "time", "datetime"})
    _check_fields("datetime", value, DATE_FIELDS, CLOCK_FIELDS, _ZONE_FIELD, bases)
    value = {name: by_installed_rules(field) for name, field in value.items()}
    date, clock, base_zone = _bases(value, "datetime")
    requested_zone = _zone_in(value)
    if clock is not None and base_zone is not None and requested_zone is not None:
        # The base value has a zone. Convert it to the new zone first, then apply the time fields.
        moment = zoned(date, _with_zone(clock, base_zone))
        moved = date_time_of_instant(epoch_nanos(moment), requested_zone)
        date = moved.date()
        clock = moved.time()
        requested_zone = moved.tzinfo
    return zoned(date, time_from_fields(value, clock, requested_zone or base_zone or UTC))


def _with_zone(clock: driver.Time, zone: native.tzinfo | None) -> driver.Time:
    return time_of_ticks(clock.ticks, zone)


def _from_epoch_fields(context: Context, fields: Fields) -> driver.DateTime:
    epoch_fields = frozenset({"epochSeconds", "epochMillis", "nanosecond", "timezone"})
    _check_fields("datetime", fields, epoch_fields, DATE_FIELDS, CLOCK_FIELDS)
    if "epochSeconds" in fields:
        nanos = expect_int("datetime", fields["epochSeconds"]) * NANOS_PER_SECOND
    else:
        nanos = expect_int("datetime", fields["epochMillis"]) * 1_000_000
    nanos += nanosecond({"nanosecond": fields.get("nanosecond")}) or 0
    moment = date_time_of_instant(nanos, _zone_in(fields) or UTC)
    others = {name: field for name, field in fields.items() if name not in epoch_fields}
    return _build_date_time(context, {"datetime": moment, **others}) if others else moment


def _local_now(moment: driver.DateTime) -> driver.DateTime:
    return driver.DateTime.combine(moment.date(), moment.time())


# For each type: its builder, and the function that takes such a value from the current datetime.
_TYPES: dict[str, tuple[Callable[[Context, Any], Any], Callable[[driver.DateTime], Any]]] = {
    "date": (_build_date, lambda moment: moment.date()),
    "localtime": (_build_local_time, lambda moment: moment.time()),
    "time": (_build_time, lambda moment: time_of_ticks(moment.time().ticks, _offset_zone(moment))),
    "localdatetime": (_build_local_date_time, _local_now),
    "datetime": (_build_date_time, lambda moment: moment),
}
# The default of an argument that a call leaves out, which differs from null.
_OMITTED: Any = object()


def _constructor(
    name: str, build: Callable[[Context, Any], Any], of_moment: Callable[[driver.DateTime], Any]
) -> Callable[..., Any]:
    """Build the implementation of a constructor such as ``date(value, pattern)``."""

    def construct(context: Context, value: Any = _OMITTED, pattern: Any = _OMITTED) -> Any:
        if value is _OMITTED:
            return of_moment(_now(context, UTC))
        if pattern is not _OMITTED:
            return temporal_patterns.read(name, _RESULT_TYPES[name], value, pattern)
        if isinstance(value, dict):
            value = usual_names(value)
            if value.keys() == _ZONE_FIELD:
                return of_moment(_now(context, temporal_parse.zone_of(value["timezone"])))
        return build(context, value)

    return construct


def _clock_reader(clock: str, of_moment: Callable[[driver.DateTime], Any]) -> Callable[..., Any]:
    """Build the implementation of a function such as ``date.statement(timezone)``."""

    def read(context: Context, zone: Any = None) -> Any:
        moment = context.real_now() if clock == "realtime" else context.now
        if clock == "transaction" and context.begun is not None:
            moment = context.begun
        zone = UTC if zone is None else temporal_parse.zone_of(zone)
        return of_moment(date_time_of_instant(epoch_nanos(moment), zone))

    return read


_DATED = {
    "date": TemporalType.DATE,
    "localdatetime": TemporalType.LOCAL_DATETIME,
    "datetime": TemporalType.ZONED_DATETIME,
}


def _vectorized(name: str, plain_form: Callable[..., Any]) -> VectorImplementation | None:
    """The vectorized ``date(value)``, ``date.truncate(unit, value)`` and similar functions."""
    type_name, _, truncates = name.partition(".")

    def vector(context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
        if len(arguments) == 1 and arguments[0].kind is Kind.STRING and not truncates:
            return parsed_cells(arguments[0].to_list(), _DATED[type_name], in_utc=True)
        if len(arguments) == 1 and isinstance(arguments[0], MapVector) and not truncates:
            return moments_of(arguments[0], _DATED[type_name])
        cells = cell_operands(arguments[-1]) if len(arguments) == 1 + bool(truncates) else None
        if cells and not truncates:
            return truncated(cells[0], _DATED[type_name], None, partial(plain_form, context))
        if not cells or len(arguments[0]) > 1 or not isinstance(unit := arguments[0].data[0], str):
            return None
        return truncated(cells[0], _DATED[type_name], unit, partial(plain_form, context, unit))

    return vector if type_name in _DATED else None


for _name, (_build, _of_moment) in _TYPES.items():
    _single = _constructor(_name, _build, _of_moment)
    _vector = _vectorized(_name, _single)
    _result = _RESULT_TYPES[_name]
    FAMILY.add(
        f"{_name}(input = {_DEFAULT}, pattern = null :: STRING) :: {_result}",
        f"A {_result} from text, a map of fields or another temporal value; without an argument, "
        "now. A pattern such as 'dd.MM.yyyy HH:mm' tells how the text is to be read.",
        aliases=_GQL_NAMES.get(_name, ()),
        needs_context=True,
        reads=None,
        vector=_vector,
        kernel=f"parse_{_name}" if _name in _DATED else "",
    )(_single)
    for _clock, _text in _CLOCKS.items():
        FAMILY.add(
            f"{_name}.{_clock}(timezone = {_DEFAULT}) :: {_result}",
            _text,
            needs_context=True,
            reads=None,
            volatile=_clock == "realtime",
        )(_clock_reader(_clock, _of_moment))


@FAMILY.add(
    "datetime.fromEpoch(seconds :: INTEGER | FLOAT, "
    "nanoseconds :: INTEGER | FLOAT) :: ZONED DATETIME",
    "The moment at the given seconds and nanoseconds after 1970-01-01T00:00Z.",
)
def from_epoch(seconds: Any, nanos: Any) -> driver.DateTime:
    total = expect_whole("datetime.fromEpoch", seconds) * NANOS_PER_SECOND
    return date_time_of_instant(total + expect_whole("datetime.fromEpoch", nanos), UTC)


@FAMILY.add(
    "datetime.fromEpochMillis(milliseconds :: INTEGER | FLOAT) :: ZONED DATETIME",
    "The moment at the given milliseconds after 1970-01-01T00:00Z.",
)
def from_epoch_millis(millis: Any) -> driver.DateTime:
    return date_time_of_instant(expect_whole("datetime.fromEpochMillis", millis) * 1_000_000, UTC)


# ----------------------------------------------------------------------------- truncation

_CLOCK_UNITS = {
    "day": NANOS_PER_DAY,
    "hour": 3_600 * NANOS_PER_SECOND,
    "minute": 60 * NANOS_PER_SECOND,
    "second": NANOS_PER_SECOND,
    "millisecond": 1_000_000,
    "microsecond": 1_000,
}
_YEAR_UNITS = {"millennium": 1000, "century": 100, "decade": 10, "year": 1}


def _truncated_date(unit: str, date: driver.Date) -> driver.Date | None:
    """Truncate a date to a unit such as "month"; ``None`` if the unit is finer than a day."""
    if unit in _YEAR_UNITS:
        years = _YEAR_UNITS[unit]
        return make_date(date.year // years * years, 1, 1)
    if unit == "quarter":
        return make_date(date.year, (date.month - 1) // 3 * 3 + 1, 1)
    if unit == "month":
        return make_date(date.year, date.month, 1)
    if unit == "day":
        return date
    year, _, day = week_of(date)
    if unit == "week":
        return date_of_ordinal(date.to_ordinal() - day + 1)
    if unit == "weekYear":
        return date_of_ordinal(week_start(year, 1))
    return None


def _checked_unit(name: str, unit: Any, fields: Any) -> str:
    if not isinstance(unit, str):
        raise wrong_type(name, "a String naming a unit", unit)
    if not isinstance(fields, dict):
        raise wrong_type(name, "a Map of fields", fields)
    for known in (*_YEAR_UNITS, "weekYear", "quarter", "month", "week", *_CLOCK_UNITS):
        if known.lower() == unit.lower():
            return known
    raise argument_error(name, f"unknown unit `{unit}`.")


def _truncated_clock(name: str, unit: str, clock: driver.Time, fields: Fields) -> driver.Time:
    """Truncate a time of day to a unit, and then set the time fields in ``fields``."""
    size = _CLOCK_UNITS.get(unit)
    if size is None:
        raise CypherTypeError(
            f"Unit is too large: {name}() cannot truncate a time of day to a {unit}.",
            diagnostics=gql.DATA_EXCEPTION,
        )
    base = time_of_ticks(clock.ticks // size * size, None)
    coarse = {key: value for key, value in fields.items() if key in ("hour", "minute", "second")}
    fine = nanosecond(fields) or 0
    whole = time_from_fields(coarse, base, None)
    if fine and fine >= min(size, NANOS_PER_SECOND):
        raise argument_error(
            name, "only fields that are smaller than the truncation unit can be set."
        )
    return time_of_ticks(whole.ticks + fine, None)


def _truncated(
    name: str, unit: Any, value: Any, fields: Any, allowed: frozenset[str]
) -> tuple[driver.Date, driver.Time]:
    """Return a value's date and local time, truncated to a unit, with the fields applied."""
    unit = _checked_unit(name, unit, fields)
    _check_fields(name, fields, allowed)
    clock = value.time() if isinstance(value, driver.DateTime) else driver.Time(0, 0, 0, 0)
    date = _date_of(value, name)
    start = _truncated_date(unit, date)
    date_fields = {key: field for key, field in fields.items() if key in DATE_FIELDS}
    date = date_from_fields(date_fields, start or date)
    return date, _truncated_clock(name, "day" if start is not None else unit, clock, fields)


def _truncation(name: str) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """A decorator that registers a ``truncate`` function, and supplies its default arguments.

    The value defaults to the current time, and the map of fields to an empty one.
    """

    def decorate(implementation: Callable[..., Any]) -> Callable[..., Any]:
        def truncate(context: Context, unit: Any, value: Any = _OMITTED, fields: Any = None) -> Any:
            if unit is None or value is None:
                return None
            value = _now(context, UTC) if value is _OMITTED else value
            if isinstance(fields, dict):
                fields = usual_names(fields)
            return implementation(context, unit, value, {} if fields is None else fields)

        result = _RESULT_TYPES[name.removesuffix(".truncate")]
        FAMILY.add(
            f"{name}(unit :: STRING, input = {_DEFAULT}, fields = null :: MAP) :: {result}",
            "Truncates a value to a unit such as 'month' or 'hour', then sets the given fields.",
            rules=TypeRules(accepts={"input": f"{INSTANT} | MAP"}),
            needs_context=True,
            reads=None,
            nulls=True,
            vector=_vectorized(name, truncate),
        )(truncate)
        return implementation

    return decorate


@_truncation("date.truncate")
def truncate_date(context: Context, unit: Any, value: Any, fields: Any) -> driver.Date:
    known_unit = _checked_unit("date.truncate", unit, fields)
    if known_unit in _CLOCK_UNITS and known_unit != "day":
        raise CypherTypeError(
            f"Unit too small: date.truncate() cannot truncate a date to a {unit}.",
            diagnostics=gql.INVALID_TEMPORAL_FIELD,
        )
    return _truncated("date.truncate", unit, value, fields, DATE_FIELDS)[0]


@_truncation("localdatetime.truncate")
def truncate_local_date_time(
    context: Context, unit: Any, value: Any, fields: Any
) -> driver.DateTime:
    allowed = DATE_FIELDS | CLOCK_FIELDS
    return driver.DateTime.combine(
        *_truncated("localdatetime.truncate", unit, value, fields, allowed)
    )


@_truncation("datetime.truncate")
def truncate_date_time(context: Context, unit: Any, value: Any, fields: Any) -> driver.DateTime:
    allowed = DATE_FIELDS | CLOCK_FIELDS | _ZONE_FIELD
    date, clock = _truncated("datetime.truncate", unit, value, fields, allowed)
    zone = _zone_in(fields) or (value.tzinfo if isinstance(value, driver.DateTime) else None) or UTC
    return zoned(date, _with_zone(clock, zone))


@_truncation("localtime.truncate")
def truncate_local_time(context: Context, unit: Any, value: Any, fields: Any) -> driver.Time:
    name = "localtime.truncate"
    unit = _checked_unit(name, unit, fields)
    _check_fields(name, fields, CLOCK_FIELDS)
    return _truncated_clock(name, unit, _clock_of(value, name), fields)


@_truncation("time.truncate")
def truncate_time(context: Context, unit: Any, value: Any, fields: Any) -> driver.Time:
    name = "time.truncate"
    unit = _checked_unit(name, unit, fields)
    _check_fields(name, fields, CLOCK_FIELDS, _ZONE_FIELD)
    clock = _truncated_clock(name, unit, _clock_of(value, name), fields)
    zone = _zone_in(fields)
    offset = _offset_zone(value) if zone is None else _offset_zone(_now(context, zone))
    return _with_zone(clock, offset or UTC)
