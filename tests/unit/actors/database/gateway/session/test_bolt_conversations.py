"""Whole conversations in Bolt, message by message, as a real Neo4j 2026.08 answers them.

``python tests/unit/actors/database/gateway/session/test_bolt_conversations.py PORT`` plays them
with the server there, such as a Neo4j without authentication, and prints where it differs.
"""

import socket
import sys
from collections.abc import Iterator
from typing import Any

import pytest

from rayft.bolt.messages import Failure, Record, Success
from rayft.bolt.packer import pack
from rayft.bolt.records import unpack_message
from rayft.bolt.versions import PROTOCOLS

MANIFEST = bytes.fromhex("6060b017 000001ff") + bytes(12)
AGENT = {"user_agent": "test/1", "bolt_agent": {"product": "test/1"}}
RESET, COMMIT, ROLLBACK = (0x0F,), (0x12,), (0x13,)


def run(query: str, **extra: Any) -> tuple[Any, ...]:
    return 0x10, query, {}, extra


def begin(**extra: Any) -> tuple[Any, ...]:
    return 0x11, extra


def discard(n: int = -1, **more: Any) -> tuple[Any, ...]:
    return 0x2F, {"n": n, **more}


def pull(n: int = -1, **more: Any) -> tuple[Any, ...]:
    return 0x3F, {"n": n, **more}


def route(routing: Any, bookmarks: Any, last: Any) -> tuple[Any, ...]:
    return 0x66, routing, bookmarks, last


THREE = run("UNWIND [1, 2, 3] AS x RETURN x")
ONE = run("RETURN 1")
# What is sent, one message after the other's answer, and what comes back: each row; the keys that
# the answer must have, or the code of the failure; "closed" for the end of the connection.
CONVERSATIONS: dict[str, tuple[list[tuple[Any, ...]], list[Any]]] = {
    "a number of rows that is none": (
        [THREE, pull(0), pull(), RESET, ONE, pull()],
        ["", "Request.Invalid", "ignored", "", "", [1], ""],
    ),
    "no result of this number": (
        [THREE, pull(1, qid=5), RESET, ONE, pull(qid=None)],
        ["", "Request.InvalidFormat", "", "", [1], ""],
    ),
    "a result that was read to its end": (
        [begin(), THREE, pull(), pull(), COMMIT, RESET],
        ["", "qid", [1], [2], [3], "", "Request.InvalidFormat", "ignored", ""],
    ),
    "several results, and one that nobody reads": (
        [begin(), THREE, THREE, pull(1, qid=0), discard(2), pull(), COMMIT, ONE, pull()],
        ["", "qid", "qid", [1], "has_more", "has_more", [3], "", "bookmark", "", [1], "bookmark"],
    ),
    "a roll-back while a result is open": (
        [begin(), THREE, pull(1), ROLLBACK, ONE, pull()],
        ["", "qid", [1], "has_more", "", "", [1], ""],
    ),
    "the rows before an error": (
        [run("UNWIND [5, 1, 0, 2] AS x RETURN 10 / x"), pull(), RESET],
        ["fields", [2], [10], "Statement.ArithmeticError", ""],
    ),
    "an access mode that is none": (
        [begin(mode="READ"), ONE, RESET, run("RETURN 1", mode="READ"), RESET],
        ["Request.Invalid", "ignored", "", "Request.Invalid", ""],
    ),
    "bookmarks with nulls": ([begin(bookmarks=[None]), COMMIT], ["", "bookmark"]),
    "a time-out that is no integer": ([begin(tx_timeout="1"), RESET], ["Request.Invalid", ""]),
    "metadata that are no map": ([begin(tx_metadata=[1]), RESET], ["Request.Invalid", ""]),
    "too few fields": ([(0x10, "RETURN 1", {}), RESET], ["Request.InvalidFormat", ""]),
    "routing without a context": ([route(None, [], {}), RESET], ["Request.Invalid", ""]),
    "routing to a database that is missing": (
        [route({}, [], {"db": "nope"}), RESET, route({}, [], {})],
        ["Database.DatabaseNotFound", "", "rt"],
    ),
    "a message in the wrong state": ([ONE, ONE, RESET], ["", "Request.Invalid", "closed"]),
    "a commit of nothing": ([COMMIT, RESET], ["Request.Invalid", "closed"]),
    "an unknown message": ([(0x77,)], ["closed"]),
}
VERSIONS = ((4, 4), (5, 8))
CELLS = [(name, version) for name in CONVERSATIONS for version in VERSIONS]


class Client:
    """One connection, logged on."""

    def __init__(self, port: int, version: tuple[int, int]) -> None:
        self._dialect = PROTOCOLS[version].dialect
        self._socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self._stream = self._socket.makefile("rb")
        major, minor = version
        if version < (5, 7):
            self._socket.sendall(MANIFEST[:4] + bytes((0, 0, minor, major)) + bytes(12))
            assert self._stream.read(4) == bytes((0, 0, minor, major))
        else:
            self._socket.sendall(MANIFEST)
            self._stream.read(4 * self._stream.read(5)[4])  # versions
            while self._stream.read(1)[0] & 0x80:  # capabilities
                pass
            self._socket.sendall(bytes((0, 0, minor, major, 0)))
        login = [(0x01, AGENT), (0x6A, {"scheme": "none"})]
        if version < (5, 1):
            login = [(0x01, {**AGENT, "scheme": "none"})]
        self.greeting = [message.metadata for each in login for message in self.ask(*each)]

    def ask(self, tag: int, *fields: Any) -> Iterator[Any]:
        """The answers to one request: messages, and None for the end of the connection."""
        body = bytes((0xB0 + len(fields), tag)) + b"".join(map(pack, fields))
        self._socket.sendall(len(body).to_bytes(2) + body + b"\0\0")
        while True:
            answer = self._answer()
            yield answer
            if not isinstance(answer, Record):
                return

    def _answer(self) -> Any:
        body = b""
        try:
            while header := self._stream.read(2):
                if size := int.from_bytes(header):
                    body += self._stream.read(size)
                elif body:  # else it is a sign of life
                    return unpack_message(body, self._dialect)
        except ConnectionResetError:
            pass
        return None

    def close(self) -> None:
        self._stream.close()
        self._socket.close()


def differences(port: int, name: str, version: tuple[int, int]) -> list[str]:
    """What a server answers otherwise."""
    requests, expected = CONVERSATIONS[name]
    client = Client(port, version)
    try:
        answers = [answer for request in requests for answer in client.ask(*request)]
    finally:
        client.close()
    found = [
        f"{answer} in place of {wanted!r}"
        for answer, wanted in zip(answers, expected, strict=False)
        if not _fits(answer, wanted)
    ]
    return found or ([] if len(answers) == len(expected) else [f"{len(answers)} answers"])


def _fits(answer: Any, wanted: Any) -> bool:
    match answer:
        case None:
            return bool(wanted == "closed")
        case Record():
            return bool(answer.values == wanted)
        case Success():
            return wanted == "" or wanted in answer.metadata
        case Failure():
            return answer.code == f"Neo.ClientError.{wanted}"
    return bool(wanted == "ignored")


@pytest.fixture(scope="module")
def port() -> Iterator[int]:
    from bolt_cluster import BoltCluster

    with BoltCluster(size=1) as cluster:
        yield cluster.ports[1]


@pytest.mark.parametrize(("name", "version"), CELLS, ids=str)
def test_conversation(port: int, name: str, version: tuple[int, int]) -> None:
    assert not differences(port, name, version)


def test_greeting(port: int) -> None:
    """Newer versions tell which one was agreed on, and where clients find this server."""
    for version, keys, later in (
        ((4, 4), {"server", "connection_id", "hints"}, None),
        ((5, 8), {"server", "connection_id", "hints", "protocol_version"}, "advertised_address"),
    ):
        client = Client(port, version)
        hello, *logon = client.greeting
        client.close()
        assert hello.keys() == keys
        assert [list(each) for each in logon] == ([[later]] if later else [])
        assert hello.get("protocol_version", "5.8") == "5.8"


if __name__ == "__main__":
    for cell in CELLS:
        for line in differences(int(sys.argv[1]), *cell):
            print(*cell, line)
