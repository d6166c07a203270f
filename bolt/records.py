"""Encodes rows as RECORD messages, decodes parameters, and decodes responses for our clients.

Records are made where the rows are, by the server that ran the query, and pass through the gateway
as bytes. Packing goes by columns, since values of a column tend to be of one type, and rows are put
together at the end by one ``join`` each.
"""

from collections.abc import Sequence
from functools import lru_cache
from itertools import chain
from typing import Any

from rayft.bolt.errors import LocalProtocolError, PackStreamError
from rayft.bolt.framing import CHUNK_BYTES_MAX, Deframer, frame, framed_pieces
from rayft.bolt.hydration import graph_hook, packer_for, parameter_hook
from rayft.bolt.limits import AUTHENTICATED, PACK_DEPTH_MAX, RESULTS, Limits
from rayft.bolt.messages import Failure, Ignored, Record, RequestTag, ResponseTag, Success
from rayft.bolt.packer import bytes_header, list_header, pack
from rayft.bolt.packstream import Structure, unpack
from rayft.bolt.status import gql_failure
from rayft.bolt.versions import Dialect

_RECORD = bytes((0xB1, ResponseTag.RECORD))
_SUCCESS = bytes((0xB1, ResponseTag.SUCCESS))
_FAILURE = bytes((0xB1, ResponseTag.FAILURE))
_IGNORED = bytes((0xB0, ResponseTag.IGNORED))
_END = b"\x00\x00"
SHORT_ROW_BYTES = 512
SMALL_INTEGERS = 0x4000


def encode_records(columns: Sequence[Sequence[Any]], count: int, dialect: Dialect) -> bytes:
    """Encode ``count`` rows, given as columns, into framed RECORD messages.

    A column may be a list or a NumPy array; its values are the engine's. Raises ``EncodingError``
    if a value cannot be represented in PackStream.
    """
    if count == 1:
        # Small statements usually return one row, for which packing by columns gains nothing.
        row = [column[0] for column in columns if type(column) is list and len(column) == 1]
        if len(row) == len(columns) and not (row and type(row[-1]) is bytes):
            return frame(_RECORD + packer_for(dialect).pack(row, PACK_DEPTH_MAX + 1))
    if len(columns) == 1 and type(columns[0]) is list and len(columns[0]) == count:
        small = _of_small_integers(columns[0])
        if small is not None:
            return small
    pack_column = packer_for(dialect).pack_column
    if len(columns) and _has_large_bytes(last := columns[-1]):
        # Headers and contents stay apart, so that only the final join copies the contents.
        cells = [*map(pack_column, columns[:-1]), [bytes_header(len(one)) for one in last], [*last]]
    else:
        cells = [pack_column(column) for column in columns]
    if any(len(column) != count for column in cells):
        lengths = [len(column) for column in cells]
        raise LocalProtocolError(
            f"each column must have a value for each of {count} rows, but their lengths are "
            f"{lengths}"
        )
    head = _RECORD + list_header(len(columns))
    if not cells:
        return frame(head) * count
    if len(cells) > len(columns) or (count and len(cells[-1][-1]) > CHUNK_BYTES_MAX):
        rows = [framed_pieces([head, *row]) for row in zip(*cells, strict=True)]
        return b"".join(chain.from_iterable(rows))
    bodies = cells[0] if len(cells) == 1 else list(map(b"".join, zip(*cells, strict=True)))
    heads = _heads(len(cells))
    try:
        parts = [heads[len(body)] + body for body in bodies]
    except IndexError:  # a row is too long for the precomputed headers
        return b"".join([frame(head + body) for body in bodies])
    parts.append(b"")
    return _END.join(parts)


def _has_large_bytes(column: Sequence[Any]) -> bool:
    """Whether a column has only byte arrays, and one of them needs several chunks."""
    if not len(column) or type(column[0]) is not bytes:
        return False
    return set(map(type, column)) == {bytes} and max(map(len, column)) > CHUNK_BYTES_MAX


def _of_small_integers(values: list[Any]) -> bytes | None:
    """Encode one column of small integers by table look-up; None for other values."""
    if set(map(type, values)) != {int} or min(values) < 0 or max(values) >= SMALL_INTEGERS:
        return None
    return b"".join(map(_small_rows().__getitem__, values))


@lru_cache(maxsize=1)
def _small_rows() -> tuple[bytes, ...]:
    """Precomputed RECORD messages for the small integers from 0 on, built on first use."""
    head = _RECORD + list_header(1)
    return tuple(frame(head + pack(value)) for value in range(SMALL_INTEGERS))


@lru_cache(maxsize=64)
def _heads(columns: int) -> tuple[bytes, ...]:
    """Precomputed record headers for short rows, indexed by the byte size of the row's values."""
    head = _RECORD + list_header(columns)
    return tuple((len(head) + size).to_bytes(2, "big") + head for size in range(SHORT_ROW_BYTES))


def encode_message(message: Success | Failure | Ignored, dialect: Dialect) -> bytes:
    """Encode and frame SUCCESS, FAILURE or IGNORED. Raises ``EncodingError`` for bad metadata."""
    if type(message) is Success:
        return frame(_SUCCESS + packer_for(dialect).pack(message.metadata))
    if type(message) is Failure:
        if dialect.gql_failures:
            metadata = gql_failure(
                message.code, message.message, message.detail, message.diagnostics
            )
        else:
            metadata = {"code": message.code, "message": message.message}
        if message.detail:
            metadata["detail"] = message.detail
        return frame(_FAILURE + packer_for(dialect).pack(metadata))
    return frame(_IGNORED)


def success_prefix(metadata: dict[str, Any], last_key: str, dialect: Dialect) -> bytes:
    """Encode an unframed SUCCESS with ``metadata`` and ``last_key``, but without that key's value.

    The caller appends the encoded value.

    Raises as ``encode_message`` does.
    """
    return _SUCCESS + packer_for(dialect).pack({**metadata, last_key: None})[:-1]


def encode_request(tag: RequestTag, *fields: bytes, then: bytes = b"") -> bytes:
    """Frame a request from its encoded ``fields``, and append the framed message ``then``."""
    return b"".join([*framed_pieces([bytes((0xB0 + len(fields), tag)), *fields]), then])


def decode_parameters(
    raw: bytes, dialect: Dialect, limits: Limits = AUTHENTICATED
) -> dict[str, Any]:
    """Decode a query's packed parameters into values of the engine.

    ``raw`` is ``Run.parameters``, or any PackStream map. Raises ``ParameterError`` for structures
    that cannot be parameters and ``PackStreamError`` if the bytes are not a map.
    """
    value, end = unpack(raw, 0, limits, parameter_hook(dialect))
    if type(value) is not dict or end != len(raw):
        raise PackStreamError("parameters must be one map and nothing else")
    return value


def unpack_message(body: bytes, dialect: Dialect) -> Success | Failure | Ignored | Record:
    """Decode one unframed response. Raises ``PackStreamError`` or ``ParameterError``."""
    hook = graph_hook(dialect)

    def message_hook(tag: int, fields: list[Any]) -> Any:
        return Structure(tag, tuple(fields)) if tag in _RESPONSE_TAGS else hook(tag, fields)

    value, end = unpack(body, 0, RESULTS, message_hook)
    if type(value) is not Structure or end != len(body):
        raise PackStreamError("a message must be one structure and nothing else")
    tag = value.tag
    fields = value.fields
    if tag == ResponseTag.IGNORED and not fields:
        return Ignored()
    if len(fields) == 1:
        content = fields[0]
        if tag == ResponseTag.RECORD and type(content) is list:
            return Record(content)
        if tag == ResponseTag.SUCCESS and type(content) is dict:
            return Success(content)
        if tag == ResponseTag.FAILURE and type(content) is dict:
            code = str(content.get("neo4j_code", content.get("code")))
            return Failure(code, str(content.get("message")), str(content.get("detail", "")))
    raise PackStreamError(f"structure {tag:02x} with {len(fields)} fields is not a response")


_RESPONSE_TAGS = frozenset(tag.value for tag in ResponseTag)


def decode_messages(data: bytes, dialect: Dialect) -> list[Success | Failure | Ignored | Record]:
    """Decode all framed messages in ``data``. Raises as ``unpack_message`` does."""
    return [unpack_message(body, dialect) for body in _bodies(data)]


def decode_records(data: bytes, dialect: Dialect) -> list[list[Any]]:
    """Decode framed RECORD messages to rows: the inverse of :func:`encode_records`.

    Nodes, relationships and paths come back as ``graph.values``. Raises ``PackStreamError`` if
    there is anything else in ``data``, and ``ParameterError`` for a structure unknown to
    ``dialect``.
    """
    hook = graph_hook(dialect)
    rows: list[list[Any]] = []
    for body in _bodies(data):
        if body[:2] != _RECORD:
            raise PackStreamError(
                f"expected a RECORD, got a message that begins {body[:2].hex(' ')}"
            )
        row, end = unpack(body, 2, RESULTS, hook)
        if type(row) is not list or end != len(body):
            raise PackStreamError("a RECORD must hold one list and nothing else")
        rows.append(row)
    return rows


def _bodies(data: bytes) -> list[bytes]:
    deframer = Deframer(RESULTS.message_bytes_max)
    bodies = deframer.receive(data)
    if deframer.failure is not None:
        raise deframer.failure
    if deframer.mid_message:
        raise PackStreamError("the last message is truncated")
    return bodies
