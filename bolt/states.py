"""The state machine of a Bolt connection on the server's side, as a transition table.

A connection is in one state; a request is legal in some of them, and its summary response decides
the next state. That is all in ``_TABLE``: (state, request) -> state after SUCCESS, state after
FAILURE, and, for requests that read a result, state after SUCCESS with ``has_more``. A pair that
is not in the table is a violation of the protocol, unless one of four rules that cut across all
states applies:

* FAILED and INTERRUPTED: every request but HELLO is answered IGNORED and changes nothing;
* RESET works by a signal. When it *arrives*, ahead of the queue, a connection in any state from
  READY on becomes INTERRUPTED (as soon as the request being carried out is answered, whatever the
  answer). When it is *reached* in the queue, it is answered and leads to READY;
* GOODBYE leads to DEFUNCT from anywhere and is not answered;
* a request with wrong fields leads to FAILED from READY and all later states.

::

    HANDSHAKE ─► NEGOTIATION ─HELLO─► AUTHENTICATION ─LOGON─► READY        5.1 and later
              └► CONNECTED ─────────────HELLO (with credentials)─► READY   5.0 and before

    READY ─RUN─► STREAMING ─PULL, DISCARD to the end─► READY
    READY ─BEGIN─► TX_READY ─RUN─► TX_STREAMING ─last result read─► TX_READY
    TX_READY ─COMMIT, ROLLBACK─► READY

In TX_STREAMING several results may be open, each with its qid; reading one to its end leads to
TX_READY only if it was the last. COMMIT and ROLLBACK are legal there too, as in Neo4j, and close
the results: some clients do not read what a write returns.

Source: https://neo4j.com/docs/bolt/current/bolt/server-state/ and the transition tables in
https://neo4j.com/docs/bolt/current/appendix/version-5/ and version-4/.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from types import MappingProxyType

from rayft.bolt.messages import RequestTag
from rayft.bolt.versions import Protocol


class States(Enum):
    """The protocol states of a connection. Each value is the state's name in the specification."""

    # The specification's DISCONNECTED: no version has been agreed on yet.
    HANDSHAKE = "DISCONNECTED"
    CONNECTED = "CONNECTED"
    NEGOTIATION = "NEGOTIATION"
    AUTHENTICATION = "AUTHENTICATION"
    READY = "READY"
    STREAMING = "STREAMING"
    TX_READY = "TX_READY"
    TX_STREAMING = "TX_STREAMING"
    FAILED = "FAILED"
    INTERRUPTED = "INTERRUPTED"
    DEFUNCT = "DEFUNCT"

    # Hash by identity. Enum's own hash is a Python function, and would run for every request.
    __hash__ = object.__hash__


_S = States
_R = RequestTag


@dataclass(frozen=True, slots=True)
class StateTransition:
    """The state that follows each possible response to a request.

    ``more`` is for a SUCCESS with ``has_more``. It is None for requests that never get one.
    """

    success: States
    failure: States
    more: States | None = None


_TABLE: Mapping[tuple[States, RequestTag], StateTransition] = MappingProxyType(
    {
        (_S.CONNECTED, _R.HELLO): StateTransition(_S.READY, _S.DEFUNCT),
        (_S.NEGOTIATION, _R.HELLO): StateTransition(_S.AUTHENTICATION, _S.DEFUNCT),
        (_S.AUTHENTICATION, _R.LOGON): StateTransition(_S.READY, _S.DEFUNCT),
        (_S.READY, _R.LOGOFF): StateTransition(_S.AUTHENTICATION, _S.FAILED),
        (_S.READY, _R.RUN): StateTransition(_S.STREAMING, _S.FAILED),
        (_S.READY, _R.BEGIN): StateTransition(_S.TX_READY, _S.FAILED),
        (_S.READY, _R.ROUTE): StateTransition(_S.READY, _S.FAILED),
        (_S.READY, _R.TELEMETRY): StateTransition(_S.READY, _S.FAILED),
        (_S.STREAMING, _R.PULL): StateTransition(_S.READY, _S.FAILED, more=_S.STREAMING),
        (_S.STREAMING, _R.DISCARD): StateTransition(_S.READY, _S.FAILED, more=_S.STREAMING),
        (_S.TX_READY, _R.RUN): StateTransition(_S.TX_STREAMING, _S.FAILED),
        # No result is open here. As in Neo4j, the request fails, but the connection stays open.
        (_S.TX_READY, _R.PULL): StateTransition(_S.TX_READY, _S.FAILED, more=_S.TX_STREAMING),
        (_S.TX_READY, _R.DISCARD): StateTransition(_S.TX_READY, _S.FAILED, more=_S.TX_STREAMING),
        (_S.TX_READY, _R.COMMIT): StateTransition(_S.READY, _S.FAILED),
        (_S.TX_READY, _R.ROLLBACK): StateTransition(_S.READY, _S.FAILED),
        (_S.TX_STREAMING, _R.COMMIT): StateTransition(_S.READY, _S.FAILED),
        (_S.TX_STREAMING, _R.ROLLBACK): StateTransition(_S.READY, _S.FAILED),
        (_S.TX_STREAMING, _R.RUN): StateTransition(_S.TX_STREAMING, _S.FAILED),
        (_S.TX_STREAMING, _R.PULL): StateTransition(_S.TX_READY, _S.FAILED, more=_S.TX_STREAMING),
        (_S.TX_STREAMING, _R.DISCARD): StateTransition(
            _S.TX_READY, _S.FAILED, more=_S.TX_STREAMING
        ),
        (_S.INTERRUPTED, _R.RESET): StateTransition(_S.READY, _S.DEFUNCT),
    }
)

# The transitions indexed by state, and then by a message's tag byte.
ROWS_BY_TAG: Mapping[States, dict[bytes, StateTransition]] = {
    state: {bytes((tag,)): row for (start, tag), row in _TABLE.items() if start is state}
    for state in States
}

# States in which requests are answered IGNORED.
IGNORING = frozenset({_S.FAILED, _S.INTERRUPTED})

# States that the arrival of a RESET turns into INTERRUPTED. Not the ones before authentication:
# there a RESET waits for its turn, and is a violation if the client is not authenticated by then.
INTERRUPTIBLE = frozenset(
    {_S.READY, _S.STREAMING, _S.TX_READY, _S.TX_STREAMING, _S.FAILED, _S.INTERRUPTED}
)


def initial(protocol: Protocol) -> States:
    """The state after the handshake."""
    return States.NEGOTIATION if protocol.logon else States.CONNECTED
