"""The classes of Bolt's requests and responses, and the decoding of requests.

A request is decoded into one shape for all versions; what differs on the wire (where credentials
travel, what ROUTE's third field is) is hidden from callers. A query's parameters are the exception
to decoding: they stay bytes, checked against the limits, because only the server that runs the
query needs the values.

Source: https://neo4j.com/docs/bolt/current/bolt/message/.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any, ClassVar

from rayft.bolt.errors import PackStreamError, RequestError, UnknownRequestError
from rayft.bolt.limits import Limits
from rayft.bolt.packstream import unpack_message, unpack_run
from rayft.bolt.versions import Protocol
from rayft.graph import gql


class RequestTag(IntEnum):
    """Tag byte of each request."""

    HELLO = 0x01
    GOODBYE = 0x02
    RESET = 0x0F
    RUN = 0x10
    BEGIN = 0x11
    COMMIT = 0x12
    ROLLBACK = 0x13
    DISCARD = 0x2F
    PULL = 0x3F
    TELEMETRY = 0x54
    ROUTE = 0x66
    LOGON = 0x6A
    LOGOFF = 0x6B


class ResponseTag(IntEnum):
    """Tag byte of each response."""

    SUCCESS = 0x70
    RECORD = 0x71
    IGNORED = 0x7E
    FAILURE = 0x7F


# A RESET has one encoding only, so it is recognised without being decoded.
RESET_BYTES = bytes((0xB0, RequestTag.RESET))


# --- requests ----------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Hello:
    """Bolt's HELLO. ``extra`` holds user_agent, bolt_agent, routing, etc., but no credentials.

    ``auth`` is the authentication token where the version sends it here (5.0 and before), else
    None: a LOGON follows. ``routing`` in ``extra`` is None or absent for a client that wants no
    routing.
    """

    tag: ClassVar[RequestTag] = RequestTag.HELLO
    extra: dict[str, Any]
    auth: dict[str, Any] | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class Logon:
    """Bolt's LOGON, with the authentication token: scheme, principal, credentials and so on."""

    tag: ClassVar[RequestTag] = RequestTag.LOGON
    auth: dict[str, Any] = field(repr=False)


@dataclass(frozen=True, slots=True)
class Logoff:
    """Log the current user off. A LOGON follows."""

    tag: ClassVar[RequestTag] = RequestTag.LOGOFF


@dataclass(frozen=True, slots=True)
class Goodbye:
    """The client is closing the connection. This request has no response."""

    tag: ClassVar[RequestTag] = RequestTag.GOODBYE


@dataclass(frozen=True, slots=True)
class Reset:
    """Bolt's RESET, which rolls back the transaction and clears all state except the user."""

    tag: ClassVar[RequestTag] = RequestTag.RESET


@dataclass(slots=True)  # not frozen, which would make construction four times slower
class Run:
    """Run a query. ``parameters`` is a PackStream map, checked but not decoded.

    ``qid`` numbers the result inside an explicit transaction, from 0; it is -1 for an
    auto-commit query, and always in a request that was only peeked at.
    """

    tag: ClassVar[RequestTag] = RequestTag.RUN
    query: str
    parameters: bytes = field(repr=False)
    extra: dict[str, Any]
    qid: int = -1


@dataclass(frozen=True, slots=True)
class Begin:
    """Begin an explicit transaction."""

    tag: ClassVar[RequestTag] = RequestTag.BEGIN
    extra: dict[str, Any]


@dataclass(frozen=True, slots=True)
class Commit:
    """Commit the explicit transaction."""

    tag: ClassVar[RequestTag] = RequestTag.COMMIT


@dataclass(frozen=True, slots=True)
class Rollback:
    """Roll the explicit transaction back."""

    tag: ClassVar[RequestTag] = RequestTag.ROLLBACK


@dataclass(frozen=True, slots=True)
class Pull:
    """Send ``n`` records, or all if ``n`` is -1, of the result ``qid``.

    A ``qid`` of -1 means the auto-commit query's result. In an explicit transaction, the connection
    replaces -1 by the last result's number, except in a request from ``peek``.
    """

    tag: ClassVar[RequestTag] = RequestTag.PULL
    n: int
    qid: int = -1


@dataclass(frozen=True, slots=True)
class Discard:
    """Bolt's DISCARD, which drops ``n`` records. Its fields are those of :class:`Pull`."""

    tag: ClassVar[RequestTag] = RequestTag.DISCARD
    n: int
    qid: int = -1


@dataclass(frozen=True, slots=True)
class Route:
    """Ask for the routing table of ``db`` (None: the default database)."""

    tag: ClassVar[RequestTag] = RequestTag.ROUTE
    routing: dict[str, Any]
    bookmarks: list[str]
    db: str | None = None
    imp_user: str | None = None


@dataclass(frozen=True, slots=True)
class Telemetry:
    """Reports which of the driver's APIs the program uses, as a small integer."""

    tag: ClassVar[RequestTag] = RequestTag.TELEMETRY
    api: int


Request = (
    Hello
    | Logon
    | Logoff
    | Goodbye
    | Reset
    | Run
    | Begin
    | Commit
    | Rollback
    | Pull
    | Discard
    | Route
    | Telemetry
)


# --- other events ------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Handshake:
    """The client speaks Bolt. Answer with :class:`HandshakeReply`.

    ``version`` is the negotiated version. It is None if the server is to answer with a manifest,
    from which the client will choose.
    """

    version: tuple[int, int] | None


@dataclass(frozen=True, slots=True)
class IgnoredRequest:
    """A request after a failure, or ahead of a queued RESET. Answer with :class:`Ignored`."""

    tag: RequestTag


@dataclass(frozen=True, slots=True)
class InvalidRequest:
    """A request with an invalid field. Answer with :class:`Failure`."""

    tag: RequestTag
    code: str
    message: str
    diagnostics: gql.Diagnostics = gql.DEFAULT


@dataclass(frozen=True, slots=True)
class ConnectionClosed:
    """No more requests will come. ``clean`` is false if the peer left in mid-message."""

    clean: bool


class Signal(IntEnum):
    """Returned by ``next_event`` in place of an event, to say why there is none."""

    NEED_DATA = 0
    PAUSED = 1


# More bytes are needed before the next event.
NEED_DATA = Signal.NEED_DATA
# The last event has not been answered yet.
PAUSED = Signal.PAUSED

Event = Handshake | Request | IgnoredRequest | InvalidRequest | ConnectionClosed


# --- responses ---------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class HandshakeReply:
    """Tell the client the version chosen, or all that it may choose from."""


@dataclass(frozen=True, slots=True)
class Success:
    """The request was carried out."""

    metadata: dict[str, Any]


@dataclass(frozen=True, slots=True)
class Failure:
    """The request failed with a Neo4j status code (:mod:`bolt.status`).

    ``detail``, if there is one, travels as a third key of the metadata, which drivers keep beside
    the code and the message: openCypher's name of the error, such as ``UndefinedVariable``.
    """

    code: str
    message: str
    detail: str = ""
    diagnostics: gql.Diagnostics = gql.DEFAULT  # sent from Bolt 5.7 on


@dataclass(frozen=True, slots=True)
class Ignored:
    """The request was skipped, because of an earlier failure or a pending RESET."""


@dataclass(frozen=True, slots=True)
class Record:
    """One row that a client has decoded. Servers encode rows in batches (:mod:`bolt.records`)."""

    values: list[Any]


Response = HandshakeReply | Success | Failure | Ignored


# --- decoding ----------------------------------------------------------------------------------

# The keys of HELLO's ``extra`` that form the authentication token in versions without LOGON.
_AUTH_KEYS = ("scheme", "principal", "credentials", "realm", "parameters")
_TAGS = {tag.value: tag for tag in RequestTag}
# Drivers send the same few messages around every query, and these mean the same in all versions.
# The parsed requests are cached and shared, so callers must not change their extra fields.
_REPEATED = (Begin, Commit, Discard, Pull, Rollback)
_SMALL: dict[bytes, Request] = {}
_SMALL_COUNT_MAX = 256
_SMALL_BYTES = 96
# Which of RUN's fields holds the parameters.
_PARAMETERS = 1
# The allowed type (besides null) of each extra field of RUN and BEGIN, and its name in errors.
_KINDS: dict[str, tuple[type, str]] = {
    "bookmarks": (list, "a list of strings"),
    "db": (str, "the name of a database"),
    "imp_user": (str, "the name of a user"),
    "mode": (str, "'r' or 'w'"),
    "tx_metadata": (dict, "a map"),
    "tx_timeout": (int, "a whole number of milliseconds"),
}
_STRING_OR_NULL = frozenset((str, type(None)))
_RUN_BEGINS = bytes((0xB3, RequestTag.RUN))  # a structure of three fields


def request_tag(body: bytes, protocol: Protocol) -> RequestTag:
    """Return a message's request type. Raises ``UnknownRequestError`` if this version lacks it."""
    if len(body) < 2 or not 0xB0 <= body[0] < 0xC0:
        raise PackStreamError(f"a message must be a structure, but begins with {body[:2].hex(' ')}")
    tag = _TAGS.get(body[1])
    if tag is None or not _exists(tag, protocol):
        major, minor = protocol.version
        raise UnknownRequestError(
            f"there is no request with tag {body[1]:02x} in Bolt {major}.{minor}"
        )
    return tag


def _exists(tag: RequestTag, protocol: Protocol) -> bool:
    if tag is RequestTag.LOGON or tag is RequestTag.LOGOFF:
        return protocol.logon
    if tag is RequestTag.ROUTE:
        return protocol.route
    return tag is not RequestTag.TELEMETRY or protocol.telemetry


def decode_request(body: bytes, protocol: Protocol, limits: Limits) -> Request:
    """Decode one request. Raises ``RequestError``, or its subclass ``PackStreamError``."""
    small = len(body) <= _SMALL_BYTES
    if small and (known := _SMALL.get(body)):
        return known
    if body.startswith(_RUN_BEGINS) and (fields := unpack_run(body, limits)):
        query, parameters, extra = fields
        return Run(query, parameters, _settings(extra, Run.tag) if extra else extra)
    tag = request_tag(body, protocol)
    raw_field = _PARAMETERS if tag is RequestTag.RUN else -1
    _, fields = unpack_message(body, limits, raw_field)
    request = _DECODERS[tag](fields, protocol)
    if small and isinstance(request, _REPEATED):
        if len(_SMALL) >= _SMALL_COUNT_MAX:
            _SMALL.clear()  # cachetools takes five times as long for a hit
        _SMALL[body] = request
    return request


def _run(fields: list[Any], _protocol: Protocol) -> Run:
    tag = Run.tag
    _arity(fields, 3, tag)
    query, parameters, extra = fields
    if type(query) is not str:
        raise _fields(tag, "a query that is a string")
    if not (0xA0 <= parameters[0] < 0xB0 or 0xD8 <= parameters[0] <= 0xDA):
        raise _fields(tag, "parameters that are a map")
    return Run(query, parameters, _settings(extra, tag))


def _fields(tag: RequestTag, expected: str) -> RequestError:
    return RequestError(f"a {tag.name} message needs {expected}")


def _arity(fields: list[Any], count: int, tag: RequestTag) -> None:
    if len(fields) != count:
        raise PackStreamError(
            f"a {tag.name} message needs {count} fields, not {len(fields)}",
            diagnostics=gql.WRONG_NUMBER_OF_FIELDS,
        )


def _map(value: Any, tag: RequestTag) -> dict[str, Any]:
    if type(value) is not dict:
        raise _fields(tag, "a map of extra fields")
    return value


def _settings(value: Any, tag: RequestTag) -> dict[str, Any]:
    """Validate the ``extra`` map, which is the last field of RUN and BEGIN."""
    extra = _map(value, tag)
    for key, given in extra.items():
        if given is None or key not in _KINDS:
            continue
        kind, words = _KINDS[key]
        if type(given) is not kind or (key == "mode" and given not in ("r", "w")):
            raise _fields(tag, f"`{key}` to be {words}, or no such field")
        if key == "bookmarks":
            _bookmarks(given, tag)
    return extra


def _bookmarks(value: Any, tag: RequestTag) -> list[str]:
    """Validate a list of bookmarks, and drop the nulls that some clients send."""
    if type(value) is not list or not _STRING_OR_NULL.issuperset(map(type, value)):
        raise _fields(tag, "bookmarks that are a list of strings")
    return [each for each in value if each is not None] if None in value else value


def _hello(fields: list[Any], protocol: Protocol) -> Hello:
    _arity(fields, 1, RequestTag.HELLO)
    extra = dict(_map(fields[0], RequestTag.HELLO))
    credentials = {key: extra.pop(key) for key in _AUTH_KEYS if key in extra}
    return Hello(extra, None if protocol.logon else credentials)


def _logon(fields: list[Any], _protocol: Protocol) -> Logon:
    _arity(fields, 1, RequestTag.LOGON)
    return Logon(_map(fields[0], RequestTag.LOGON))


def _begin(fields: list[Any], _protocol: Protocol) -> Begin:
    _arity(fields, 1, RequestTag.BEGIN)
    return Begin(_settings(fields[0], RequestTag.BEGIN))


def _counts(fields: list[Any], tag: RequestTag) -> tuple[int, int]:
    _arity(fields, 1, tag)
    extra = _map(fields[0], tag)
    n = extra.get("n")
    qid = extra.get("qid")
    if type(n) is not int or not (n == -1 or n > 0):
        raise _fields(tag, "n, the number of records: -1 for all, or more than 0")
    if type(qid) not in (int, type(None)):
        raise _fields(tag, "a qid that is -1 for the last result, or a result's number")
    return n, -1 if qid is None else qid


def _pull(fields: list[Any], _protocol: Protocol) -> Pull:
    return Pull(*_counts(fields, RequestTag.PULL))


def _discard(fields: list[Any], _protocol: Protocol) -> Discard:
    return Discard(*_counts(fields, RequestTag.DISCARD))


def _optional_str(value: Any, name: str) -> str | None:
    if value is not None and type(value) is not str:
        raise _fields(RequestTag.ROUTE, f"{name} to be a string or null")
    return value


def _route(fields: list[Any], protocol: Protocol) -> Route:
    tag = RequestTag.ROUTE
    _arity(fields, 3, tag)
    routing, bookmarks, last = fields
    if protocol.route_extra or type(last) is dict:
        extra = {} if last is None else _map(last, tag)
        db = extra.get("db")
        imp_user = extra.get("imp_user")
    else:
        db = last
        imp_user = None
    return Route(
        _map(routing, tag),
        _bookmarks(bookmarks, tag),
        _optional_str(db, "db"),
        _optional_str(imp_user, "imp_user"),
    )


def _telemetry(fields: list[Any], _protocol: Protocol) -> Telemetry:
    _arity(fields, 1, RequestTag.TELEMETRY)
    if type(fields[0]) is not int:
        raise _fields(RequestTag.TELEMETRY, "an integer")
    return Telemetry(fields[0])


def _bare(request: Request) -> Callable[[list[Any], Protocol], Request]:
    def decode(fields: list[Any], _protocol: Protocol) -> Request:
        _arity(fields, 0, request.tag)
        return request

    return decode


_DECODERS: dict[RequestTag, Callable[[list[Any], Protocol], Request]] = {
    RequestTag.HELLO: _hello,
    RequestTag.LOGON: _logon,
    RequestTag.LOGOFF: _bare(Logoff()),
    RequestTag.GOODBYE: _bare(Goodbye()),
    RequestTag.RESET: _bare(Reset()),
    RequestTag.RUN: _run,
    RequestTag.BEGIN: _begin,
    RequestTag.COMMIT: _bare(Commit()),
    RequestTag.ROLLBACK: _bare(Rollback()),
    RequestTag.PULL: _pull,
    RequestTag.DISCARD: _discard,
    RequestTag.ROUTE: _route,
    RequestTag.TELEMETRY: _telemetry,
}
