"""Defines the life cycle of a transaction on its server, as a table of stages and events.

::

    BLOCKED <-> RUNNING <-> IDLE, UNWRITTEN   --ABORT-->   ABORTED   --CLOSE-->   CLOSED
       |           |                                          |                     |
       +-----------+-------------EXECUTE---------------->  EXECUTED  --CLOSE-->  FINISHED

Any thread may abort or close a transaction, while another one works on it. So an event that the
current stage does not list is no error: it has come too late, and changes nothing. An abort itself
comes too late if the state machine has already checked for aborts; EXECUTE then overrides the
abort.

For example, an explicit transaction with one write goes through BLOCKED, RUNNING, IDLE, RUNNING
(its COMMIT), EXECUTED and FINISHED.
"""

from enum import IntEnum, auto
from typing import Final


class Stage(IntEnum):
    """The state of a transaction in its life cycle."""

    BLOCKED = auto()  # its request waits for a majority, a log index, a lock, or its turn
    RUNNING = auto()
    IDLE = auto()  # its last request is answered
    UNWRITTEN = auto()  # idle without writes, so the gateway can answer COMMIT by itself
    ABORTED = auto()  # the transaction is kept, so that its next request gets the reason
    CLOSED = auto()  # closed without any effect
    EXECUTED = auto()  # its writes are being replicated, or have been
    FINISHED = auto()  # closed after its writes were executed


class Event(IntEnum):
    """An event in the life cycle of a transaction."""

    RUN = auto()  # work on a request begins, or continues after a wait
    WAIT = auto()
    ANSWER = auto()  # a request has succeeded, and further ones will follow
    ANSWER_UNWRITTEN = auto()  # an answer, while the transaction has nothing to commit
    EXECUTE = auto()  # its writes have become a part of a log entry
    ABORT = auto()
    CLOSE = auto()


# The transitions of every open transaction. ``_DURING_REQUEST`` adds those during a request.
_WHILE_OPEN: Final = {
    Event.RUN: Stage.RUNNING,
    Event.EXECUTE: Stage.EXECUTED,
    Event.ABORT: Stage.ABORTED,
    Event.CLOSE: Stage.CLOSED,
}
_DURING_REQUEST: Final = {
    **_WHILE_OPEN,
    Event.WAIT: Stage.BLOCKED,
    Event.ANSWER: Stage.IDLE,
    Event.ANSWER_UNWRITTEN: Stage.UNWRITTEN,
}
# For each stage, the stage to which each accepted event leads.
MOVES: Final[dict[Stage, dict[Event, Stage]]] = {
    Stage.BLOCKED: _DURING_REQUEST,
    Stage.RUNNING: _DURING_REQUEST,
    Stage.IDLE: _WHILE_OPEN,
    Stage.UNWRITTEN: _WHILE_OPEN,
    Stage.ABORTED: {Event.EXECUTE: Stage.EXECUTED, Event.CLOSE: Stage.CLOSED},
    Stage.CLOSED: {Event.EXECUTE: Stage.FINISHED},
    Stage.EXECUTED: {Event.CLOSE: Stage.FINISHED},
    Stage.FINISHED: {},
}
# The stages in which it is too late for an abort.
PAST_ABORT: Final = frozenset((Stage.EXECUTED, Stage.FINISHED))
ENDED: Final = frozenset((Stage.ABORTED, Stage.CLOSED, Stage.FINISHED))
