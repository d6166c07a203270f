"""Defines the events by which the state machine asks Raft to propose writes or confirm reads.

The server loop handles them (``server/event_loop.py``).

Each request has a token, which its answer repeats. The state machine's tokens are below
``FIRST_TOKEN``, and those of cluster administration (``server/administration_server.py``) above.
"""

from msgspec import Struct

from rayft.actors.raft.messages import EntryKind

# Tokens below this value belong to the state machine, and those above to the ``Administrator``.
FIRST_TOKEN = 1 << 62
# The token of requests that a server makes by itself. The administrator's tokens are above it.
NOBODYS_TOKEN = FIRST_TOKEN


class WriteProposal(Struct):
    """An event that proposes to Raft a batch of writes that the leader executed in ``term``.

    Batches of one ``generation`` build on one another: when one is refused, so are all later ones,
    and the state machine is told only of the first. It then begins a new generation.
    """

    token: int
    term: int
    generation: int
    payloads: tuple[tuple[EntryKind, bytes], ...]
    more_follows: bool = False  # see ``Propose``


class ReadRequest(Struct):
    """The event that asks Raft for a read index. The answer carries the same ``token``."""

    token: int
