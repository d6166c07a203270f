"""Bolt's handshake: checks the magic bytes, and negotiates the protocol version.

A client opens with four bytes of identification and four slots of four bytes, best first. A slot is
``00 range minor major`` and stands for ``major.minor`` and the ``range`` minor versions below it.
The server answers with one version, or with zero and closes.

The first slot that matches decides, as in Neo4j: a client may list the version that it knows best
before newer ones.

A slot ``00 00 01 FF`` asks for manifest 1, and lets the client choose. The server answers with the
same four bytes, a count followed by that number of version ranges, and a mask of capabilities, of
which there are none. The client answers with one version and its choice of capabilities, and need
not wait before it sends its first message. Numbers and masks are VarInts: seven bits a byte, the
lowest first, the eighth says that more follow.

Source: https://neo4j.com/docs/bolt/current/bolt/handshake/.
"""

from collections.abc import Sequence

from rayft.bolt.errors import RemoteProtocolError
from rayft.bolt.versions import PREFERENCE

MAGIC = b"\x60\x60\xb0\x17"
HANDSHAKE_BYTES = len(MAGIC) + 4 * 4
NO_VERSION = b"\x00\x00\x00\x00"

MANIFEST = (0xFF, 1)  # the manifest is offered like a version
_MANIFEST = b"\x00\x00\x01\xff"
_VERSION_BYTES = 4
_VARINT_BYTES_MAX = 10  # enough for 64 bits

_HTTP_VERBS = (b"GET ", b"POST", b"HEAD", b"PUT ", b"OPTI", b"DELE", b"PATC", b"CONN", b"PRI ")


def check_magic(data: bytes) -> None:
    """Raise ``RemoteProtocolError`` unless ``data`` matches Bolt's magic bytes so far.

    Works on the first bytes as they come, so that a client of another protocol is rejected at once.
    The message names what the bytes look like, because the usual cause is a client with the wrong
    port or scheme.
    """
    if data[: len(MAGIC)] == MAGIC[: len(data)]:
        return
    if len(data) < len(MAGIC) and any(
        verb.startswith(data) for verb in (*_HTTP_VERBS, b"\x16\x03")
    ):
        return
    if data[:2] == b"\x16\x03":
        guess = (
            "it looks like a TLS handshake; connect without encryption (bolt:// or neo4j://) or "
            "switch TLS on at the server"
        )
    elif data[:4] in _HTTP_VERBS:
        guess = "it looks like an HTTP or WebSocket request; this port speaks Bolt over plain TCP"
    else:
        guess = "check that the client is a Bolt client"
    raise RemoteProtocolError(
        f"expected the Bolt identification 60 60 b0 17, got {data[:4].hex(' ')}: {guess}"
    )


def choose(
    slots: bytes, preference: Sequence[tuple[int, int]] = PREFERENCE
) -> tuple[int, int] | None:
    """The first version that the client offers in its four slots, and that is in ``preference``.

    ``MANIFEST`` if the client asks for that first; None if there is no common version.
    """
    for at in range(0, 16, 4):
        _, below, minor, major = slots[at : at + 4]
        if (major, minor) == MANIFEST:
            return MANIFEST
        for version in ((major, minor - i) for i in range(min(below, minor) + 1)):
            if version in preference:
                return version
    return None


def encode_version(version: tuple[int, int]) -> bytes:
    """The server's answer: ``00 00 minor major``."""
    major, minor = version
    return bytes((0, 0, minor, major))


def encode_manifest(preference: Sequence[tuple[int, int]] = PREFERENCE) -> bytes:
    """Encode the manifest: the server's version ranges, newest first, and no capabilities."""
    ranges: list[list[int]] = []  # each is [major, highest minor, number of lower minors]
    for major, minor in sorted(preference, reverse=True):
        last = ranges[-1] if ranges else None
        if last is not None and (last[0], last[1] - last[2] - 1) == (major, minor):
            last[2] += 1
        else:
            ranges.append([major, minor, 0])
    offers = b"".join(bytes((0, below, minor, major)) for major, minor, below in ranges)
    # There will never be 128 ranges, so the number is one byte.
    return _MANIFEST + bytes((len(ranges),)) + offers + b"\x00"


def read_choice(
    data: bytes, preference: Sequence[tuple[int, int]] = PREFERENCE
) -> tuple[tuple[int, int], int] | None:
    """Parse a client's answer to the manifest as (version, end offset); None if incomplete.

    Raises ``RemoteProtocolError`` for a version or capability that was not offered.
    """
    if len(data) < _VERSION_BYTES:
        return None
    version = (data[3], data[2])
    if data[:2] != b"\x00\x00" or version not in preference:
        raise RemoteProtocolError(
            f"the client chose {data[:_VERSION_BYTES].hex(' ')}, which is not a version that this "
            f"server offered: {_listed(preference)}"
        )
    for at in range(_VERSION_BYTES, _VERSION_BYTES + _VARINT_BYTES_MAX):
        if at >= len(data):
            return None
        if data[at] & 0x7F:
            break
        if not data[at]:
            return version, at + 1
    raise RemoteProtocolError("the client chose capabilities; this server offered none")


def no_common_version(
    slots: bytes, preference: Sequence[tuple[int, int]] = PREFERENCE
) -> RemoteProtocolError:
    """Build the error for a failed version negotiation, including the reply to the client."""
    return RemoteProtocolError(
        f"the client offers no version of Bolt that this server speaks ({_listed(preference)}): "
        f"offered {slots.hex(' ', 4)}",
        farewell=NO_VERSION,
    )


def _listed(versions: Sequence[tuple[int, int]]) -> str:
    return ", ".join(f"{major}.{minor}" for major, minor in versions)
