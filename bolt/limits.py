"""The limits on everything that a Bolt client can make grow, such as the size of a message.

Two sets: an unauthenticated client may send little more than a greeting; an authenticated one may
send queries. The larger set stays in force after LOGOFF, because a driver that changes users
pipelines LOGOFF, LOGON and the next query in one packet, and the peer has been trusted once
already.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Limits:
    """Bounds for one message and for the messages waiting in one connection."""

    message_bytes_max: int
    # The maximum nesting depth of containers (message, map, list, structure).
    depth_max: int
    # The limit on list items, map entries and structure fields in one message, at all levels. A
    # container's size in memory is unrelated to its size on the wire: an empty list is one byte on
    # the wire and 56 in memory.
    elements_max: int
    # The size of received, unprocessed messages above which ``ServerConnection.queue_full`` is
    # true.
    queue_bytes_max: int


# Before login, a client sends only HELLO and LOGON: a user agent, a routing context and a token. 32
# KiB holds a JSON web token of Microsoft Entra with 600 groups. HELLO nests three levels deep
# (message, extra, routing or bolt_agent).
UNAUTHENTICATED = Limits(
    message_bytes_max=32 * 1024, depth_max=4, elements_max=64, queue_bytes_max=64 * 1024
)

# 16 MiB is a batch of 50,000 rows of ten small properties. A 16 MiB message of floats has fewer
# than 2 Mi elements, so only messages with very many tiny or empty values reach the element limit
# first. Decoded, they take at most about 200 MB. Depth 64 keeps every recursive reader far from the
# interpreter's own limit.
AUTHENTICATED = Limits(
    message_bytes_max=16 * 1024 * 1024,
    depth_max=64,
    elements_max=2 * 1024 * 1024,
    queue_bytes_max=32 * 1024 * 1024,
)

# Outgoing data is bounded by the engine's budgets, not here, except for depth: a query can nest
# lists without end (``reduce(a = [], i IN range(1, 100000) | [a])``), and drivers read recursively.
# Twice the depth of a parameter leaves room for a parameter that comes back inside a path inside a
# map.
PACK_DEPTH_MAX = 128

# The limits for reading our own servers' records. They admit anything that a server can write,
# including the two nesting levels that the message and the row add.
RESULTS = Limits(
    message_bytes_max=2**31 - 1,
    depth_max=PACK_DEPTH_MAX + 8,
    elements_max=2**31 - 1,
    queue_bytes_max=2**31 - 1,
)

# The limit on open results in one explicit transaction. Each holds a cursor and a snapshot on a
# server.
STREAMS_MAX = 1_000

# The memory overhead of a queued message (object headers, queue slot), so that a flood of one-byte
# messages is counted at its real size.
QUEUED_MESSAGE_OVERHEAD_BYTES = 128
