"""Clients get the same FAILURE from any mix of servers and gateways of 0.7.0 and later releases."""

from __future__ import annotations

import msgspec
import pytest

from rayft.actors.database.execution.failures import failure
from rayft.actors.database.gateway.session.failures import RequestFailed, failure_of
from rayft.actors.database.rpc.codec import decode_replies, encode_replies
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import RaftInfo
from rayft.graph import gql
from rayft.graph.engine import Engine
from rayft.graph.errors import CypherError, GraphError

_FIELDS_OF_FORMAT_8 = 13


def through_a_gateway(reply):
    return failure_of(RequestFailed.from_reply(decode_replies(encode_replies([reply]))[0]))


def test_a_server_of_format_8_gives_the_same_failure():
    with pytest.raises(CypherError) as raised:
        Engine().prepare("MATCH (n)\nRETURN 'open")
    reply = failure(RaftInfo(id=1), raised.value)
    former = Reply(*msgspec.structs.astuple(reply)[:_FIELDS_OF_FORMAT_8])

    assert through_a_gateway(reply).diagnostics == ("", "42I19", (2, 8, 17))
    assert through_a_gateway(former) == through_a_gateway(reply)
    # The gateways of those releases read these fields, and skip the rest.
    assert (former.status, former.tail) == (Status.FAILED, b"UnexpectedSyntax")
    assert former.body.startswith(b"The string that begins here")


def test_the_message_of_a_newer_server_is_not_read():
    error = GraphError("Type mismatch (line 1, column 1 (offset: 0))", code=CypherError.code)
    assert through_a_gateway(failure(RaftInfo(id=1), error)).diagnostics == gql.DEFAULT
