"""Serializes requests and replies. One message holds a batch of them for one receiver.

A message is eight zero bytes and a MessagePack array. Nothing is ever pickled.
"""

from collections.abc import Sequence
from functools import reduce
from operator import or_

from msgspec import MsgspecError, Raw, ValidationError, msgpack

from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.rpc.requests import Request, Unknown

# The size of one message between actors. A larger batch is sent in several.
MESSAGE_BYTES_MAX = 8 * 2**20

# All request classes that can be sent, which are those with a positive tag.
KINDS: tuple[type[Request], ...] = tuple(
    kind
    for kind in vars(requests).values()
    if isinstance(kind, type)
    and issubclass(kind, Request)
    and isinstance(tag := kind.__struct_config__.tag, int)
    and tag > 0
)

_PREFIX = bytes(8)
_ANY_KIND = reduce(or_, KINDS)
_encode = msgpack.Encoder().encode
_decode_requests = msgpack.Decoder(list[_ANY_KIND]).decode  # type: ignore[valid-type]
_decode_replies = msgpack.Decoder(list[Reply]).decode


def encode_requests(batch: Sequence[Request]) -> bytes:
    """Encode the requests for one server."""
    return _PREFIX + _encode(batch)


def decode_requests(data: bytes) -> list[Request]:
    """Decode a batch of requests. Raises ``ValueError`` if the message is damaged."""
    body = _body(data)
    try:
        try:
            found: list[Request] = _decode_requests(body)
        except ValidationError:
            # Decode one by one, so that a request of an unknown kind does not fail the whole batch.
            found = [_decode_one(raw) for raw in msgpack.decode(body, type=list[Raw])]
    except MsgspecError as error:
        raise ValueError(f"a request message is damaged: {error}") from error
    return found


def _decode_one(raw: Raw) -> Request:
    """Decode a single request. One that only a newer version understands becomes ``Unknown``."""
    try:
        request: Request = msgpack.decode(raw, type=_ANY_KIND)
    except ValidationError:
        fields = msgpack.decode(raw, type=dict[str, Raw])
        numbers = {n: msgpack.decode(fields[n], type=int) for n in ("id", "attempt") if n in fields}
        return Unknown(id=numbers.get("id", 0), attempt=numbers.get("attempt", 0))
    return request


def encode_replies(replies: Sequence[Reply]) -> bytes:
    """Encode the replies for one gateway."""
    return _PREFIX + _encode(replies)


def decode_replies(data: bytes) -> list[Reply]:
    """Decode a batch of replies. Raises ``ValueError`` if the message is damaged."""
    try:
        return _decode_replies(_body(data))
    except MsgspecError as error:
        raise ValueError(f"a reply message is damaged: {error}") from error


def _body(data: bytes) -> memoryview:
    if not data.startswith(_PREFIX):
        raise ValueError("a message is damaged")
    return memoryview(data)[len(_PREFIX) :]
