"""What each version of Bolt looks like on the wire: the table of differences, row by row."""

from typing import Any

import pytest
from bolt_values import HELLO, LOGON, answer, connected, message, opening, pull, ready, run

from rayft.bolt.connection import ServerConnection
from rayft.bolt.errors import RemoteProtocolError
from rayft.bolt.framing import Deframer
from rayft.bolt.handshake import encode_manifest
from rayft.bolt.messages import (
    NEED_DATA,
    PAUSED,
    Failure,
    Handshake,
    HandshakeReply,
    Hello,
    RequestTag,
    Success,
)
from rayft.bolt.notifications import NO_ROWS, OMITTED, ROWS, chosen, ending, wanted
from rayft.bolt.packstream import Structure, unpack
from rayft.bolt.states import States
from rayft.bolt.versions import PREFERENCE, PROTOCOLS
from rayft.graph.notifications import Notification, Position

WANTS_MANIFEST = b"\x60\x60\xb0\x17" + bytes.fromhex("000001FF 00080805 00020404 00000003")


def sent(data: bytes) -> Any:
    """The one message in ``data``, as PackStream alone sees it: (tag, its one field)."""
    [body] = Deframer(1 << 20).receive(data)
    value, _ = unpack(body)
    assert isinstance(value, Structure)
    return value.tag, value.fields[0]


# --- the manifest -----------------------------------------------------------------------------


@pytest.mark.parametrize("version", PREFERENCE)
def test_manifest_and_a_pipelined_choice(version: tuple[int, int]) -> None:
    """The client need not wait before its first message."""
    connection = ServerConnection()
    connection.receive_data(WANTS_MANIFEST)
    assert connection.next_event() == Handshake(None)
    assert connection.next_event() is PAUSED
    assert connection.send(HandshakeReply()) == encode_manifest()
    assert connection.next_event() is NEED_DATA
    assert (connection.state, connection.version) == (States.HANDSHAKE, None)
    major, minor = version
    connection.receive_data(bytes((0, 0, minor, major, 0)) + HELLO)
    assert connection.version == version
    event = connection.next_event()
    assert isinstance(event, Hello)
    assert event.extra == {"user_agent": "test/1.0"}


def test_a_choice_in_drops_and_before_the_answer() -> None:
    connection = ServerConnection()
    for byte in WANTS_MANIFEST + b"\0\0\x04\x05\x80\0" + HELLO + LOGON:
        connection.receive_data(bytes((byte,)))
    assert connection.next_event() == Handshake(None)
    connection.send(HandshakeReply())
    answer(connection)
    answer(connection)
    assert connection.state is States.READY


@pytest.mark.parametrize("choice", ["00000505 00", "00000000 00", "00000405 01", "FFFFFFFF FF"])
def test_a_choice_of_what_was_not_offered(choice: str) -> None:
    connection = ServerConnection()
    connection.receive_data(WANTS_MANIFEST)
    answer_handshake(connection)
    connection.receive_data(bytes.fromhex(choice))
    with pytest.raises(RemoteProtocolError, match="the client chose") as caught:
        connection.next_event()
    assert caught.value.farewell == b""
    assert connection.state is States.DEFUNCT


def test_the_manifest_names_only_what_is_allowed() -> None:
    connection = ServerConnection(preference=[(4, 4), (4, 3)])
    connection.receive_data(WANTS_MANIFEST)
    assert answer_handshake(connection) == bytes.fromhex("000001FF 01 00010404 00")
    connection.receive_data(bytes.fromhex("00000405 00"))
    with pytest.raises(RemoteProtocolError, match=r"offered: 4\.4, 4\.3"):
        connection.next_event()


def answer_handshake(connection: ServerConnection) -> bytes:
    assert isinstance(connection.next_event(), Handshake)
    return connection.send(HandshakeReply())


# --- requests and answers ---------------------------------------------------------------------


@pytest.mark.parametrize("version", PREFERENCE)
def test_the_same_conversation_in_each_version(version: tuple[int, int]) -> None:
    protocol = PROTOCOLS[version]
    connection = ServerConnection()
    connection.receive_data(opening(version))
    assert answer_handshake(connection) == bytes((0, 0, *reversed(version)))
    token = {"scheme": "basic", "principal": "ada", "credentials": "secret"}
    context = {"routing": {"address": "a:1"}}
    if protocol.logon:
        connection.receive_data(message(RequestTag.HELLO, context))
        assert connection.next_event() == Hello(context)
        connection.send(Success({}))
        connection.receive_data(message(RequestTag.LOGON, token))
    else:
        connection.receive_data(message(RequestTag.HELLO, {**context, **token}))
    event = connection.next_event()
    assert event.auth == token  # type: ignore[union-attr]
    connection.send(Success({}))
    assert connection.state is States.READY
    connection.receive_data(run("RETURN 1") + pull(-1))
    answer(connection, fields=["1"])
    answer(connection, type="r")
    assert connection.state is States.READY
    connection.receive_data(run("RETURN y"))
    connection.next_event()
    tag, metadata = sent(
        connection.send(Failure("Neo.ClientError.Statement.SyntaxError", "m", "UndefinedVariable"))
    )
    assert tag == 0x7F
    assert metadata == (GQL_FAILURE if version >= (5, 7) else FAILURE)


FAILURE = {
    "code": "Neo.ClientError.Statement.SyntaxError",
    "message": "m",
    "detail": "UndefinedVariable",
}
GQL_FAILURE = {
    "neo4j_code": "Neo.ClientError.Statement.SyntaxError",
    "message": "m",
    "gql_status": "42001",
    "description": "error: syntax error or access rule violation - invalid syntax",
    "diagnostic_record": {"_classification": "CLIENT_ERROR"},
    "detail": "UndefinedVariable",
    "cause": {
        "message": "m",
        "gql_status": "42N62",
        "description": "error: syntax error or access rule violation - variable not defined",
        "diagnostic_record": {"_classification": "CLIENT_ERROR"},
    },
}


@pytest.mark.parametrize("version", PREFERENCE)
def test_signs_of_life(version: tuple[int, int]) -> None:
    """Only while a request is under way, and never to clients that may take them for messages."""
    connection = connected(version)
    assert connection.keep_alive() == b""
    connection = ready(version)
    assert connection.keep_alive() == b""
    connection.receive_data(run("RETURN 1"))
    connection.next_event()
    assert connection.keeps_alive == (version >= (5, 0))
    assert connection.keep_alive() == (b"\0\0" if version >= (5, 0) else b"")
    connection.send(Success({"fields": []}))
    assert connection.keep_alive() == b""


# --- the end of a result ----------------------------------------------------------------------

PRODUCT = Notification(
    "Statement.CartesianProduct", "t", "d", "PERFORMANCE", "03N90", "info: x", Position(5, 1, 6)
)
LABEL = Notification("Statement.UnknownLabelWarning", "t", "d", "UNRECOGNIZED", "01N50", "warn: y")


def test_notifications_before_5_6() -> None:
    dialect = PROTOCOLS[5, 4].dialect
    assert ending(dialect, ROWS) == ending(dialect, OMITTED) == {}
    shown = {"title": "t", "description": "d"}
    assert ending(dialect, ROWS, (PRODUCT, LABEL)) == {
        "notifications": [
            {
                "code": "Neo.ClientNotification.Statement.CartesianProduct",
                "severity": "INFORMATION",
                "category": "PERFORMANCE",
                "position": {"offset": 5, "line": 1, "column": 6},
                **shown,
            },
            {
                "code": "Neo.ClientNotification.Statement.UnknownLabelWarning",
                "severity": "WARNING",
                "category": "UNRECOGNIZED",
                **shown,
            },
        ]
    }


@pytest.mark.parametrize(
    ("result", "order"),
    [
        (ROWS, ["01N50", "00000", "03N90"]),
        (OMITTED, ["01N50", "00001", "03N90"]),
        (NO_ROWS, ["02000", "01N50", "03N90"]),
    ],
)
def test_statuses_from_5_6_on(result: int, order: list[str]) -> None:
    dialect = PROTOCOLS[5, 6].dialect
    [alone] = ending(dialect, result)["statuses"]
    assert alone["gql_status"] in order
    statuses = ending(dialect, result, (PRODUCT, LABEL))["statuses"]
    assert [status["gql_status"] for status in statuses] == order
    assert statuses[-1] == {
        "gql_status": "03N90",
        "status_description": "info: x",
        "neo4j_code": "Neo.ClientNotification.Statement.CartesianProduct",
        "title": "t",
        "description": "d",
        "diagnostic_record": {
            "_severity": "INFORMATION",
            "_classification": "PERFORMANCE",
            "_position": {"offset": 5, "line": 1, "column": 6},
        },
    }


SEVERITY, CATEGORIES = "notifications_minimum_severity", "notifications_disabled_categories"
CLASSIFICATIONS = "notifications_disabled_classifications"


@pytest.mark.parametrize(
    ("extra", "left"),
    [
        ({}, [PRODUCT, LABEL]),
        ({SEVERITY: "INFORMATION"}, [PRODUCT, LABEL]),
        ({SEVERITY: "WARNING"}, [LABEL]),
        ({SEVERITY: "OFF"}, []),
        ({CATEGORIES: ["UNRECOGNIZED", "HINT"]}, [PRODUCT]),
        ({CLASSIFICATIONS: ["PERFORMANCE"]}, [LABEL]),
        ({CLASSIFICATIONS: [], SEVERITY: None}, [PRODUCT, LABEL]),
        ({CLASSIFICATIONS: ["PERFORMANCE"], SEVERITY: "WARNING"}, [LABEL]),
        ({CLASSIFICATIONS: ["UNRECOGNIZED"], SEVERITY: "WARNING"}, []),
        ({CLASSIFICATIONS: ["OF_A_LATER_VERSION", 7], SEVERITY: "LOUD"}, [PRODUCT, LABEL]),
        ({CLASSIFICATIONS: 7, SEVERITY: 7}, [PRODUCT, LABEL]),
    ],
)
def test_filters(extra: dict[str, Any], left: list[Notification]) -> None:
    assert list(wanted((PRODUCT, LABEL), chosen(extra))) == left


def test_a_query_overrides_what_the_connection_asked_for() -> None:
    connection = chosen({SEVERITY: "WARNING", CLASSIFICATIONS: ["HINT"]})
    assert chosen({}, connection) == connection
    assert chosen({SEVERITY: "OFF"}, connection) == chosen(
        {SEVERITY: "OFF", CLASSIFICATIONS: ["HINT"]}
    )
    assert chosen({CLASSIFICATIONS: []}, connection) == chosen({SEVERITY: "WARNING"})
