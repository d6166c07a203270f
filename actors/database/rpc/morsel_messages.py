"""Messages that distribute the morsels of a parallel read among processes (``morsels/``).

The *coordinator* is the process that runs the statement, and a
*helper* runs morsels for it. Messages may be lost or duplicated. Fields are serialized by position,
so append new ones, with defaults.
"""

from typing import NamedTuple

from msgspec import Struct

OWN = 0
EVERY = -1


class Address(NamedTuple):
    """Identifies a process of the cluster by a server id and a reader id.

    As ``server``, ``OWN`` means the sender's server. As ``reader``, it means the server process.
    """

    server: int
    reader: int


HERE = Address(OWN, OWN)  # the process itself


class _MessageBody(Struct, array_like=True, frozen=True):
    """The base class of the messages that belong to one parallel read."""

    read: int  # a random number for one run of a statement


class Hold(_MessageBody, tag=1, frozen=True):
    """Asks a helper to keep a database's state as of a log index, and to answer with ``Holding``.

    The coordinator repeats this message while morsels run. Index 0 asks to keep all states of the
    database for a moment, since one of them is about to be requested.
    """

    database: int
    index: int
    is_asked: bool  # the statement has ``runtime=parallel``
    age_seconds: float  # since the read's first ``Hold``
    seconds_left: float  # until the read's deadline
    # Set by the relays: the number of servers that received this message, and the number of
    # processes on this server that did.
    servers: int = 0
    processes: int = 0
    is_near: bool = False  # whether the helper belongs to the coordinator's server


class Holding(_MessageBody, tag=2, frozen=True):
    """A helper's answer to a ``Hold`` message."""

    hold: Hold
    applied: int  # the helper's log index
    # How many morsels the helper runs at once; None until it has applied the requested index.
    slots: int | None
    running: list[int]  # the morsels that the helper has received and not yet answered


class RunMorsel(_MessageBody, tag=3, frozen=True):
    """Asks a helper process to run one morsel of a parallel read."""

    number: int
    task: bytes  # see ``graph/cypher/statements/remote_morsels.py``


class MorselDone(_MessageBody, tag=4, frozen=True):
    """A helper's answer to ``RunMorsel``, with the morsel's encoded result."""

    number: int
    outcome: bytes  # empty if the coordinator has to run the morsel itself


class Release(_MessageBody, tag=5, frozen=True):
    """Stop the morsels of a read, and drop its state."""


class MorselMessage(Struct, array_like=True, frozen=True):
    """A message between two processes. The sender's relay fills in its address."""

    to: Address
    body: Hold | Holding | RunMorsel | MorselDone | Release
    sender: Address = HERE
