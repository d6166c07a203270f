"""Bolt's errors, classified by the side that is at fault.

::

    BoltError                  carries the Neo4j status code a client is shown
    ├── LocalProtocolError     we tried what the protocol forbids: a bug of ours; nothing was sent
    ├── RemoteProtocolError    the peer broke the protocol; send ``farewell`` and close
    │   ├── RequestError       a known request with wrong fields; answer FAILURE, once logged on
    │   │   └── PackStreamError    its bytes are not PackStream, or exceed our limits
    │   │       └── CutShortError  they end too early; close without an answer
    │   └── UnknownRequestError    no request of this version; close without an answer
    ├── ParameterError         a parameter that we cannot take; answer FAILURE
    └── EncodingError          a value of ours cannot be sent to a client; answer FAILURE

In every case the request concerned was *not done*: all of these are raised before a request reaches
whoever would carry it out, or, for ``EncodingError``, before the bytes of an answer exist.
"""

from rayft.bolt import status
from rayft.graph import gql


class BoltError(Exception):
    """Base of all errors of this package. ``code`` is a Neo4j status code."""

    code = status.UNKNOWN_ERROR

    def __init__(
        self, message: str, *, code: str | None = None, diagnostics: gql.Diagnostics = gql.DEFAULT
    ) -> None:
        super().__init__(message)
        self.diagnostics = diagnostics
        self.message = message
        if code is not None:
            self.code = code


class LocalProtocolError(BoltError):
    """The caller has tried something that Bolt does not allow in the current state."""


class RemoteProtocolError(BoltError):
    """The peer has violated the protocol.

    ``farewell`` has the bytes to send before closing the connection, and may be empty.
    """

    code = status.REQUEST_INVALID
    # Whether the peer gets a FAILURE before the connection is closed. For some violations Neo4j
    # just closes it, which drivers treat as a lost connection and not as an error in the program.
    sends_failure = True

    def __init__(
        self,
        message: str,
        *,
        code: str | None = None,
        farewell: bytes = b"",
        diagnostics: gql.Diagnostics = gql.DEFAULT,
    ) -> None:
        super().__init__(message, code=code, diagnostics=diagnostics)
        self.farewell = farewell


class UnknownRequestError(RemoteProtocolError):
    """The client has sent a request that the negotiated Bolt version does not define."""

    sends_failure = False


class RequestError(RemoteProtocolError):
    """A request with an invalid field. The connection stays open, and works again after RESET."""


class PackStreamError(RequestError):
    """The input is not valid PackStream, is truncated, or exceeds the configured limits."""

    code = status.REQUEST_INVALID_FORMAT


class CutShortError(PackStreamError):
    """The input is truncated: it ends in the middle of a value."""

    sends_failure = False


class ParameterError(BoltError):
    """A query parameter has an unsupported type or is out of range. The connection stays open."""

    code = status.STATEMENT_TYPE_ERROR


class EncodingError(BoltError):
    """A value cannot be represented in PackStream, or in the client's protocol version."""

    code = status.STATEMENT_EXECUTION_FAILED
