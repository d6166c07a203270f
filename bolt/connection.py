"""The server's side of one Bolt connection, as a state machine without I/O.

It turns the client's bytes into requests, and the server's responses into bytes:

    connection.receive_data(data)          # what the socket gave; b"" when the peer closed
    event = connection.next_event()        # a request, NEED_DATA, PAUSED, or RemoteProtocolError
    data = connection.send(response)       # what to write to the socket

Requests are answered one at a time and in order: after an event that wants an answer,
``next_event`` says PAUSED until ``send`` has been called for it. ``peek`` can still show the
requests that are queued after it, so that RUN and PULL, or BEGIN, RUN and PULL, can travel to the
server that executes them as one.

RESET is noticed out of order: ``interrupt_pending`` becomes true as soon as one has arrived, and
work in progress should be stopped. The request concerned is still answered after an interrupt
(Ignored is then legal for any request), and everything between it and the RESET comes out as
``IgnoredRequest``.

A request with an invalid field comes out as ``InvalidRequest``, and is answered with a failure like
one that could not be carried out. Any other violation by the peer is raised by ``next_event`` when
its turn comes, that is after the valid requests before it have been answered. The connection is
DEFUNCT then: write the error's ``farewell``, close.

What must never happen: a request handed out in a state that does not allow it; an answer to the
wrong request; READY without authentication; memory use that a peer controls (``queue_full`` says
when to stop reading, every message is bounded by :mod:`bolt.limits`).
"""

from collections import deque
from collections.abc import Sequence
from functools import lru_cache

from rayft.bolt import handshake, status
from rayft.bolt.errors import LocalProtocolError, RemoteProtocolError, RequestError
from rayft.bolt.framing import Deframer
from rayft.bolt.limits import (
    AUTHENTICATED,
    QUEUED_MESSAGE_OVERHEAD_BYTES,
    STREAMS_MAX,
    UNAUTHENTICATED,
)
from rayft.bolt.messages import (
    NEED_DATA,
    PAUSED,
    RESET_BYTES,
    Begin,
    Commit,
    ConnectionClosed,
    Discard,
    Event,
    Failure,
    Handshake,
    HandshakeReply,
    Hello,
    Ignored,
    IgnoredRequest,
    InvalidRequest,
    Pull,
    Request,
    RequestTag,
    Reset,
    Response,
    Run,
    Signal,
    Success,
    decode_request,
    request_tag,
)
from rayft.bolt.records import encode_message
from rayft.bolt.states import IGNORING, INTERRUPTIBLE, ROWS_BY_TAG, States, StateTransition, initial
from rayft.bolt.versions import COLUMNS_PATCH, PREFERENCE, PROTOCOLS, Dialect, Protocol
from rayft.graph import gql

_NOOP = b"\x00\x00"
_NEWEST = PROTOCOLS[PREFERENCE[0]].dialect


class ServerConnection:
    """The server's side of one Bolt connection. It is not thread-safe."""

    def __init__(self, *, preference: Sequence[tuple[int, int]] = PREFERENCE) -> None:
        """Create a connection that accepts the versions in ``preference``, best first."""
        self._preference = preference
        self._state = States.HANDSHAKE
        self._protocol: Protocol | None = None
        self._dialect: Dialect | None = None
        self._limits = UNAUTHENTICATED
        self._handshake_bytes = bytearray()
        self._greeting: Handshake | None = None  # a handshake event that still needs an answer
        self._choosing = False  # the client chooses the version, from a manifest
        self._deframer = Deframer(UNAUTHENTICATED.message_bytes_max)
        self._queue: deque[bytes] = deque()
        self._queued_bytes = 0
        self._resets = 0  # the number of RESETs in the queue
        self._ended = False
        self._clean = True
        self._violation: RemoteProtocolError | None = None
        # The event that was handed out and is not answered yet, and its row of the state table.
        self._in_flight: Handshake | Request | IgnoredRequest | InvalidRequest | None = None
        self._transition: StateTransition | None = None
        self._streams: set[int] = set()  # the qids of the open results
        self._last_qid = -1

    # --- connection state ---------------------------------------------------------------------

    @property
    def state(self) -> States:
        """The connection's state; while a request is unanswered, the one it arrived in."""
        return self._state

    @property
    def version(self) -> tuple[int, int] | None:
        """The version agreed on, as (major, minor); None before the handshake."""
        return None if self._protocol is None else self._protocol.version

    @property
    def dialect(self) -> Dialect:
        """How values are written for this client. Final once HELLO has been answered."""
        if self._dialect is None:
            raise LocalProtocolError("the handshake has not been completed yet")
        return self._dialect

    @property
    def keeps_alive(self) -> bool:
        """Whether this client may be sent ``keep_alive()`` while it waits."""
        return self._protocol is not None and self._protocol.keep_alive

    @property
    def interrupt_pending(self) -> bool:
        """Whether a RESET waits in the queue, so that the running request should stop."""
        return self._resets > 0

    @property
    def queue_full(self) -> bool:
        """Whether the queue is over its limit, so that reading from the socket should pause."""
        return self._queued_bytes > self._limits.queue_bytes_max

    # --- bytes in -----------------------------------------------------------------------------

    def receive_data(self, data: bytes) -> None:
        """Process bytes received from the socket. ``b""`` signals the end of the stream.

        Never raises for what a peer sends. Raises ``LocalProtocolError`` if called with data after
        the end, or while ``queue_full``.
        """
        if not data:
            self._ended = True
            return
        if self._ended:
            raise LocalProtocolError("data received after the end of the stream")
        if self._state is _DEFUNCT or self._violation is not None:
            return
        if self._queued_bytes > self._limits.queue_bytes_max:
            raise LocalProtocolError("the queue is full: answer requests before reading more data")
        if self._protocol is None:
            self._handshake_bytes += data
            data = self._parse_handshake()
        bodies = self._deframer.receive(data)
        self._queue += bodies
        self._queued_bytes += sum(map(len, bodies), len(bodies) * QUEUED_MESSAGE_OVERHEAD_BYTES)
        if self._deframer.failure is not None:
            self._violation = self._deframer.failure
        if RESET_BYTES in bodies:
            self._resets += bodies.count(RESET_BYTES)
            self._interrupt()

    def _parse_handshake(self) -> bytes:
        """Parse the client's handshake. Once it is complete, return the bytes that follow it."""
        received = bytes(self._handshake_bytes)
        try:
            if self._choosing:
                return self._read_choice(received)
            handshake.check_magic(received)
            if len(received) < handshake.HANDSHAKE_BYTES:
                return b""
            slots = received[len(handshake.MAGIC) : handshake.HANDSHAKE_BYTES]
            del self._handshake_bytes[: handshake.HANDSHAKE_BYTES]
            version = handshake.choose(slots, self._preference)
            if version == handshake.MANIFEST:
                self._choosing = True
                self._greeting = Handshake(None)
                return self._parse_handshake()
            if version is None:
                raise handshake.no_common_version(slots, self._preference)
            self._greeting = Handshake(version)
            return self._agree(version)
        except RemoteProtocolError as error:
            self._violation = error
            return b""

    def _read_choice(self, received: bytes) -> bytes:
        choice = handshake.read_choice(received, self._preference)
        if choice is None:
            return b""
        version, end = choice
        del self._handshake_bytes[:end]
        return self._agree(version)

    def _agree(self, version: tuple[int, int]) -> bytes:
        """Adopt the negotiated ``version``, and return the bytes that follow the handshake."""
        self._protocol = PROTOCOLS[version]
        self._dialect = self._protocol.dialect
        rest = bytes(self._handshake_bytes)
        self._handshake_bytes.clear()
        self._finish_handshake()
        return rest

    def _finish_handshake(self) -> None:
        """Finish the handshake, once the version is known and the client has its answer."""
        if self._protocol is not None and self._greeting is None:
            self._state = initial(self._protocol)

    # --- events out ---------------------------------------------------------------------------

    def next_event(self) -> Event | Signal:
        """The next request, ``NEED_DATA``, or ``PAUSED`` while the last one is unanswered.

        Raises ``RemoteProtocolError`` for a violation by the peer: send its ``farewell`` and close.
        """
        if self._in_flight is not None:
            return PAUSED
        if self._queue and self._greeting is None:
            return self._dispatch()
        if self._state is _DEFUNCT:
            return ConnectionClosed(self._clean)
        if self._greeting is not None:
            self._in_flight = self._greeting
            return self._greeting
        if self._violation is not None:
            raise self._defunct(self._violation)
        if self._ended:
            self._clean = not (self._deframer.mid_message or self._handshake_bytes)
            self._state = States.DEFUNCT
            return ConnectionClosed(self._clean)
        return NEED_DATA

    def peek(self, index: int = 0) -> Request | None:
        """Return the queued request at ``index`` (0 is the next one), without dequeuing it.

        None if it has not arrived, if a RESET is waiting (then it will be ignored), or if it is
        malformed. Whether it is legal depends on answers not yet given: it is only a hint.
        """
        if self._protocol is None or self._resets or not 0 <= index < len(self._queue):
            return None
        try:
            return decode_request(self._queue[index], self._protocol, self._limits)
        except RemoteProtocolError:
            return None

    @property
    def next_request_bytes(self) -> int:
        """The size of the next request that waits; 0 if there is none."""
        return len(self._queue[0]) if self._queue else 0

    @property
    def query_follows(self) -> bool:
        """Whether the next request that waits is a RUN. Like ``peek``, this is only a hint."""
        return bool(self._queue) and self._queue[0][1:2] == _RUN_TAG

    def _dispatch(self) -> Event:
        """Dequeue and decode the next request, and check it against the state table."""
        body = self._queue.popleft()
        self._queued_bytes -= len(body) + QUEUED_MESSAGE_OVERHEAD_BYTES
        if self._resets and body == RESET_BYTES:
            self._resets -= 1
        assert self._protocol is not None
        try:
            transition = ROWS_BY_TAG[self._state].get(body[1:2])
            if transition is None:
                return self._without_transition(body)
            try:
                request = decode_request(body, self._protocol, self._limits)
                if type(request) is Run:
                    if self._state in _IN_TRANSACTION:
                        request.qid = self._next_qid()
                elif isinstance(request, _READS):
                    request = self._with_resolved_qid(request)
            except RequestError as error:
                tag = request_tag(body, self._protocol)
                if not error.sends_failure or self._state not in INTERRUPTIBLE:
                    raise
                self._in_flight = InvalidRequest(tag, error.code, error.message, error.diagnostics)
                return self._in_flight
        except RemoteProtocolError as error:
            raise self._defunct(error) from None
        self._in_flight = request
        self._transition = transition
        return request

    def _without_transition(self, body: bytes) -> Event:
        """Handle a request for which the state table has no transition from the current state.

        It is a GOODBYE, a request to ignore, or a protocol violation.
        """
        assert self._protocol is not None
        tag = request_tag(body, self._protocol)
        if self._state in IGNORING and tag not in _NEVER_IGNORED:
            self._in_flight = IgnoredRequest(tag)
            return self._in_flight
        if tag is not RequestTag.GOODBYE:
            raise RemoteProtocolError(
                f"{tag.name} is not allowed in state {self._state.value}",
                diagnostics=gql.INVALID_SERVER_STATE,
            )
        goodbye = decode_request(body, self._protocol, self._limits)
        self._discard_rest()
        return goodbye

    def _next_qid(self) -> int:
        if len(self._streams) >= STREAMS_MAX:
            raise RequestError(
                f"a transaction may have at most {STREAMS_MAX} results open: read or discard some "
                "first"
            )
        return self._last_qid + 1

    def _with_resolved_qid(self, request: Pull | Discard) -> Pull | Discard:
        """Resolve the ``qid`` of a PULL or DISCARD, and check that this result is open."""
        if self._state in _IN_TRANSACTION:
            qid = self._last_qid if request.qid == -1 else request.qid
            is_open = qid in self._streams
        else:
            qid = -1
            is_open = request.qid in (0, -1)
        if not is_open:
            raise _not_open(request.qid)
        return request if qid == request.qid else _reading(type(request) is Pull, request.n, qid)

    # --- responses in, bytes out --------------------------------------------------------------

    def send(self, response: Response) -> bytes:
        """Answer the request last handed out; return the bytes to write.

        The metadata gets the result's ``qid`` for a RUN in an explicit transaction, and the
        accepted patches for HELLO. Raises ``LocalProtocolError`` if the answer is not legal now,
        and ``EncodingError`` if its metadata cannot be sent; the request then still waits for its
        answer.
        """
        asked = self._in_flight
        if asked is None:
            raise LocalProtocolError(f"there is no request to answer with {_name(response)}")
        if isinstance(asked, Handshake):
            data = self._answer_handshake(asked, response)
        elif isinstance(asked, IgnoredRequest):
            if not isinstance(response, Ignored):
                raise _illegal(response, f"an ignored {asked.tag.name}")
            data = encode_message(response, self.dialect)
        elif isinstance(asked, InvalidRequest):
            data = self._refuse(asked, response)
        else:
            data = self._answer(asked, response)
        self._in_flight = self._transition = None
        self._interrupt()
        return data

    def records_written(self) -> None:
        """Check that the caller may now write pre-encoded RECORD messages to the socket.

        Raises ``LocalProtocolError`` unless a PULL is waiting for its answer.
        """
        if not isinstance(self._in_flight, Pull):
            raise LocalProtocolError("records can only be sent in response to a PULL")

    def send_encoded(self, data: bytes) -> bytes:
        """Answer RUN, PULL, DISCARD, BEGIN or COMMIT with a SUCCESS that is already encoded.

        ``data`` is ``encode_message(Success(...))`` in this connection's dialect: for RUN with the
        ``qid`` the request carries, for the others without ``has_more``. Returns ``data``. Raises
        ``LocalProtocolError`` if another request, or none, is waiting for its answer.
        """
        asked = self._in_flight
        transition = self._transition
        if not isinstance(asked, _OF_TRANSACTIONS) or transition is None:
            raise LocalProtocolError(
                "only requests about transactions can be answered with pre-encoded responses"
            )
        self._state = self._follow_streams(asked, transition.success, False)
        self._in_flight = self._transition = None
        if self._resets:
            self._interrupt()
        return data

    def result_written(self) -> None:
        """Record that the caller has answered a RUN and the following PULL with a whole result.

        No result is opened, so the state stays. Raises ``LocalProtocolError`` unless a RUN is
        waiting for its answer, and ``peek`` shows a PULL.
        """
        run = self._in_flight
        queue = self._queue
        if type(run) is not Run or self._resets or not queue or queue[0][1:2] != _PULL_TAG:
            raise LocalProtocolError(
                "a whole result can only be sent in response to a RUN that is followed by a PULL"
            )
        self._queued_bytes -= len(queue.popleft()) + QUEUED_MESSAGE_OVERHEAD_BYTES
        self._last_qid = run.qid
        self._in_flight = self._transition = None

    def keep_alive(self) -> bytes:
        """An empty chunk as a keep-alive, or no bytes if none is due.

        It may be written wherever a message may begin.
        """
        return _NOOP if self.keeps_alive and self._in_flight is not None else b""

    def _answer_handshake(self, asked: Handshake, response: Response) -> bytes:
        if not isinstance(response, HandshakeReply):
            raise _illegal(response, "a handshake")
        self._greeting = None
        self._finish_handshake()
        if asked.version is None:
            return handshake.encode_manifest(self._preference)
        return handshake.encode_version(asked.version)

    def _answer(self, asked: Request, response: Response) -> bytes:
        transition = self._transition
        assert transition is not None
        if isinstance(response, Success):
            return self._succeed(asked, response, transition)
        if isinstance(response, Failure):
            data = encode_message(response, self.dialect)
            self._streams.clear()
            self._state = transition.failure
            if transition.failure is States.DEFUNCT:
                self._discard_rest()
            return data
        if isinstance(response, Ignored) and self._may_ignore(asked):
            return encode_message(response, self.dialect)
        raise _illegal(response, asked.tag.name)

    def _refuse(self, asked: InvalidRequest, response: Response) -> bytes:
        if not isinstance(response, Failure):
            raise _illegal(response, f"an invalid {asked.tag.name}")
        data = encode_message(response, self.dialect)
        self._streams.clear()
        self._state = States.FAILED
        return data

    def _may_ignore(self, asked: Request) -> bool:
        """Whether a queued RESET allows ignoring this request in the current state."""
        return self._resets > 0 and self._state in INTERRUPTIBLE and not isinstance(asked, Reset)

    def _succeed(self, asked: Request, response: Success, transition: StateTransition) -> bytes:
        metadata = response.metadata
        has_more = metadata.get("has_more") is True
        if has_more and transition.more is None:
            raise LocalProtocolError(
                f"{asked.tag.name} returns no result, so its response cannot have has_more"
            )
        state = transition.more if has_more and transition.more is not None else transition.success
        dialect = self.dialect
        if isinstance(asked, Hello) and self._wants_utc(asked):
            metadata = {**metadata, "patch_bolt": ["utc"]}
            dialect = dialect._replace(utc=True)
        elif isinstance(asked, Hello) and self._wants_columns(asked):
            metadata = {**metadata, "patch_bolt": [COLUMNS_PATCH]}
            dialect = dialect._replace(columns=True)
        elif isinstance(asked, Run) and asked.qid >= 0:
            metadata = {**metadata, "qid": asked.qid}
        if metadata is not response.metadata:
            response = Success(metadata)
        data = encode_message(response, dialect)
        self._dialect = dialect
        self._state = self._follow_streams(asked, state, has_more)
        if self._limits is UNAUTHENTICATED and state is States.READY:
            self._limits = AUTHENTICATED
            self._deframer.message_bytes_max = AUTHENTICATED.message_bytes_max
        return data

    def _wants_utc(self, hello: Hello) -> bool:
        assert self._protocol is not None
        patches = hello.extra.get("patch_bolt")
        return self._protocol.utc_patch and isinstance(patches, list) and "utc" in patches

    def _wants_columns(self, hello: Hello) -> bool:
        patches = hello.extra.get("patch_bolt")
        return self.dialect == _NEWEST and isinstance(patches, list) and COLUMNS_PATCH in patches

    def _follow_streams(self, asked: Request, state: States, has_more: bool) -> States:
        """Track a transaction's open results, and return the next state.

        The state returns to TX_READY only when the last open result has been consumed.
        """
        if isinstance(asked, Run) and asked.qid >= 0:
            self._last_qid = asked.qid
            self._streams.add(asked.qid)
        elif isinstance(asked, _READS) and not has_more:
            self._streams.discard(asked.qid)
            if self._streams:
                return States.TX_STREAMING
        elif state in _AT_REST:
            # After BEGIN, COMMIT, ROLLBACK or RESET, qids start again at 0.
            self._streams.clear()
            self._last_qid = -1
        return state

    # --- interrupts and the end ---------------------------------------------------------------

    def _interrupt(self) -> None:
        """Enter the state INTERRUPTED if a RESET waits and no request is being answered."""
        if self._resets and self._in_flight is None and self._state in INTERRUPTIBLE:
            self._state = States.INTERRUPTED
            self._streams.clear()

    def _defunct(self, error: RemoteProtocolError) -> RemoteProtocolError:
        """Mark the connection DEFUNCT, and set ``error.farewell`` to any FAILURE to send."""
        if self._state is not States.HANDSHAKE and error.sends_failure:
            failure = Failure(error.code, error.message, diagnostics=error.diagnostics)
            error.farewell = encode_message(failure, self.dialect)
        self._clean = False
        self._discard_rest()
        return error

    def _discard_rest(self) -> None:
        self._state = States.DEFUNCT
        self._queue.clear()
        self._queued_bytes = 0
        self._resets = 0


# These are tuples for ``isinstance``, because a union such as ``Pull | Discard`` would be rebuilt
# for every request.
_READS = (Pull, Discard)
_OF_TRANSACTIONS = (Run, Pull, Begin, Commit, Discard)
_IN_TRANSACTION = (States.TX_READY, States.TX_STREAMING)
_AT_REST = (States.READY, States.TX_READY)
_DEFUNCT = States.DEFUNCT  # members of an enumeration are slow to look up
_RUN_TAG = bytes((RequestTag.RUN,))
_PULL_TAG = bytes((RequestTag.PULL,))
_NEVER_IGNORED = frozenset({RequestTag.HELLO, RequestTag.RESET, RequestTag.GOODBYE})


@lru_cache(maxsize=256)
def _reading(pull: bool, count: int, qid: int) -> Pull | Discard:
    return Pull(count, qid) if pull else Discard(count, qid)


def _name(response: Response) -> str:
    return type(response).__name__


def _not_open(qid: int) -> RequestError:
    return RequestError(
        f"there is no open result with qid {qid}",
        code=status.REQUEST_INVALID_FORMAT,
        diagnostics=gql.NO_OPEN_RESULT,
    )


def _illegal(response: Response, asked: str) -> LocalProtocolError:
    return LocalProtocolError(f"{_name(response)} is not a valid response to {asked}")
