"""What a client might say, and worse: random conversations in Bolt, spoiled at every layer.

A conversation is a list of pieces, as a socket would give them: a handshake of some version, a
login (or none), requests in an order that is often right. Spoiled are, with some probability each:
the order of messages; their fields, by values of other types and sizes; their PackStream, by bytes
changed, lost and put in, and by headers that promise more than comes; the chunks; the handshake.
Around all that there may be a WebSocket, whose frames are spoiled in the same way.
"""

from random import Random
from typing import Any

from neo4j.spatial import CartesianPoint, WGS84Point
from neo4j.time import Date, DateTime, Duration, Time
from websockets.frames import Frame, Opcode

from rayft.bolt.hydration import packer_for
from rayft.bolt.versions import Dialect

__all__ = ["conversation"]

MAGIC = bytes.fromhex("6060b017")
MANIFEST = bytes.fromhex("000001ff")
_VERSIONS = ((4, 1), (4, 3), (4, 4), (5, 0), (5, 1), (5, 4), (5, 7), (5, 8))
_CHUNK_BYTES_MAX = 0xFFFF

_VALUES: tuple[Any, ...] = (
    None,
    True,
    0,
    -1,
    2**63 - 1,
    -(2**63),
    1.5,
    float("nan"),
    "",
    "x",
    b"",
    b"\xff",
    [],
    {},
    "\x00",
    "\u00e9" * 100,
    "x" * 10_000,
    [None] * 100,
    {"a": {"b": [{}]}},
    [[[[[[[]]]]]]],
    "neo4j",
    "system",
    "r",
    "w",
    "rayft:v1:5",
    ["rayft:v1:5"],
    ["FB:x"],
    {"db": 5},
)
_VALUES += (Date(2024, 2, 29), Time(1, 2, 3), DateTime(1, 1, 1), Duration(months=-1, seconds=1))
_VALUES += (CartesianPoint((1.0, 2.0)), WGS84Point((1.0, 2.0, 3.0)))
_PACK = packer_for(Dialect(element_ids=True, utc=True)).pack
_EXTRAS = ("db", "mode", "bookmarks", "tx_timeout", "tx_metadata", "imp_user", "patch_bolt")
_EXTRAS += ("routing", "user_agent", "bolt_agent", "notifications_minimum_severity", "scheme")
_EXTRAS += ("notifications_disabled_categories", "principal", "credentials", "n", "qid")
_QUERIES = (
    "RETURN 1",
    "rows 600",
    "rows 0",
    "wait",
    "BEGIN",
    "COMMIT",
    "ROLLBACK",
    "",
    "SHOW SERVERS",
)
_QUERIES += ("SHOW DATABASES", "TERMINATE TRANSACTIONS 'x'", "SHOW TRANSACTIONS", "x" * 9_000)
_QUERIES += (
    "SHOW RAFT INFO",
    "ADD SERVER 4 AT 'x'",
    "BACKUP DATABASE",
    "SHOW DATABASES YIELD name",
)

HELLO, GOODBYE, RESET, RUN, BEGIN, COMMIT, ROLLBACK = 0x01, 0x02, 0x0F, 0x10, 0x11, 0x12, 0x13
DISCARD, PULL, TELEMETRY, ROUTE, LOGON, LOGOFF = 0x2F, 0x3F, 0x54, 0x66, 0x6A, 0x6B


def conversation(random: Random) -> list[bytes]:
    """The pieces of one connection's bytes, from the first to the last."""
    version = random.choice(_VERSIONS)
    rate = random.choice((0.0, 0.0, 0.02, 0.1))  # how much of what is said is spoiled
    logon = version >= (5, 1)
    messages = [_message(random, rate, *request) for request in _requests(random, rate, logon)]
    if random.random() < rate:
        random.shuffle(messages)
    chunks = [_chunks(random, message) for message in messages]
    # Who logs in waits for the answer, before which large messages are refused.
    login = _handshake(random, rate, version) + b"".join(chunks[: 1 + logon])
    data = b"".join(chunks[1 + logon :])
    if random.random() < 2 * rate:
        data = _spoiled(data, random)
    if random.random() < 0.2:
        return _pieces(_websocket(login + data, rate, random), random)
    return [*_pieces(login, random), *_pieces(data, random)]


def _handshake(random: Random, rate: float, version: tuple[int, int]) -> bytes:
    major, minor = version
    if version >= (5, 7) or random.random() < 0.2:  # the choice comes with the first packet
        capabilities = b"\0"
        if random.random() < rate:
            capabilities = random.choice((b"\x80\x01", b"\xff" * 20, b""))
        return MAGIC + MANIFEST + bytes(12) + bytes((0, 0, minor, major)) + capabilities
    slots = [bytes((0, 0, minor, major)), bytes(4), bytes(4), bytes(4)]
    if random.random() < rate:
        slots = [random.randbytes(4) for _ in range(4)]
    return MAGIC + b"".join(slots)


def _requests(random: Random, rate: float, logon: bool) -> list[tuple[int, list[Any]]]:
    """Tags and fields; ``logon``: there is such a message in this version."""
    requests: list[tuple[int, list[Any]]] = [(HELLO, [{"user_agent": "fuzz/1", "scheme": "none"}])]
    if logon is (random.random() >= rate):
        requests.append((LOGON, [{"scheme": "none"}]))
    for _ in range(random.randint(0, 12)):
        query = random.choice(_QUERIES)
        run: tuple[int, list[Any]] = (RUN, [query, _parameters(random), _extra(random)])
        amount = {
            "n": random.choice((-1, -1, 1, 100, 1_000)),
            "qid": random.choice((-1, -1, -1, 0)),
        }
        take = (random.choice((PULL, PULL, DISCARD)), [amount])
        requests += random.choice(
            (
                [run, take],
                [run, take],
                [run, take],
                [(BEGIN, [_extra(random)]), run, take, run, take, (COMMIT, [])],
                [(BEGIN, [_extra(random)]), run, take, (ROLLBACK, [])],
                [run, (RESET, [])],
                [(ROUTE, [{"address": "a:1"}, [], _extra(random)])],
                [(LOGOFF, []), (LOGON, [{"scheme": "none"}])] if logon else [(RESET, [])],
            )
        )
        if random.random() < rate:
            requests.append((random.choice((GOODBYE, HELLO, PULL, COMMIT, TELEMETRY, 0x77)), []))
        if random.random() < 0.5:
            requests.append((RESET, []))
    return requests


def _parameters(random: Random) -> Any:
    return {str(i): random.choice(_VALUES) for i in range(random.choice((0, 0, 1, 3)))}


def _extra(random: Random) -> Any:
    if random.random() < 0.8:
        return {}
    return {random.choice(_EXTRAS): random.choice(_VALUES) for _ in range(random.randint(1, 3))}


def _message(random: Random, rate: float, tag: int, fields: list[Any]) -> bytes:
    fields = list(fields)
    if random.random() < rate and fields:
        fields[random.randrange(len(fields))] = random.choice(_VALUES)
    if random.random() < rate / 4:
        fields.append(random.choice(_VALUES))
    body = bytes((0xB0 + len(fields), tag)) + b"".join(map(_PACK, fields))
    return _spoiled(body, random) if random.random() < rate else body


def _chunks(random: Random, message: bytes) -> bytes:
    """A message in chunks of random sizes, with signs of life between some."""
    chunks = [b"\0\0"] * random.choice((0, 0, 0, 1))
    while message:
        size = min(random.choice((1, 100, _CHUNK_BYTES_MAX, _CHUNK_BYTES_MAX)), len(message))
        chunks.append(size.to_bytes(2, "big") + message[:size])
        message = message[size:]
    return b"".join((*chunks, b"\0\0"))


# Markers of PackStream with sizes that promise much: strings, bytes, lists, maps, structures.
_PROMISES = tuple(
    bytes((marker,)) + b"\x7f\xff\xff\xff"
    for marker in (0xD0, 0xD1, 0xD2, 0xCC, 0xCD, 0xCE, 0xD4, 0xD5, 0xD6, 0xD8, 0xD9, 0xDA, 0xBF)
)


def _spoiled(data: bytes, random: Random) -> bytes:
    spoiled = bytearray(data)
    for _ in range(random.choice((1, 1, 2, 8))):
        at = random.randrange(len(spoiled) + 1)
        match random.randrange(6):
            case 0:
                spoiled[at : at + 1] = random.randbytes(1)
            case 1:
                del spoiled[at : at + random.choice((1, 2, 50))]
            case 2:
                spoiled[at:at] = random.randbytes(random.choice((1, 4, 60)))
            case 3:
                spoiled[at : at + 5] = random.choice(_PROMISES)
            case 4:
                spoiled[at:at] = random.choice((b"\x91", b"\xa1\x81a", b"\xb1\x4e")) * 5_000
            case _:
                spoiled[at:at] = spoiled[: random.randrange(len(spoiled) + 1)]
    return bytes(spoiled)


_UPGRADE = (
    b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
)


def _websocket(data: bytes, rate: float, random: Random) -> bytes:
    frames = [_UPGRADE]
    opcodes = (Opcode.BINARY,) * 12 + (Opcode.CONT, Opcode.TEXT, Opcode.PING, Opcode.CLOSE)
    while data:
        size = random.choice((1, 30, 125, 1_400, 70_000))
        opcode = random.choice(opcodes) if random.random() < rate else Opcode.BINARY
        control = opcode in (Opcode.PING, Opcode.CLOSE)
        payload = data[: min(size, 125)] if control else data[:size]
        frame = Frame(opcode, payload, fin=control or random.random() >= rate)
        frames.append(frame.serialize(mask=random.random() >= rate / 4))
        data = data[len(payload) :]
    whole = b"".join(frames)
    return _spoiled(whole, random) if random.random() < rate else whole


def _pieces(data: bytes, random: Random) -> list[bytes]:
    size = random.choice((1, 7, 100, 1_000, 65_536, 262_144)) if len(data) < 5_000 else 65_536
    return [data[at : at + size] for at in range(0, len(data), size)]
