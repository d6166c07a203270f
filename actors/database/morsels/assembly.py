"""Builds the ``Exchange`` through which a server or a reader takes part in parallel reads.

A parallel read is split into *morsels*, ranges of ids that several threads or processes scan at
once (``DESIGN.md``). ``server/assembly.py`` and ``readers/reader.py`` call this module at start-up.
"""

from collections.abc import Callable, Collection

from rayft.actors.database.execution.runtime import Runtime, Task
from rayft.actors.database.execution.statement_context import StatementContext
from rayft.actors.database.morsels.exchange import Exchange
from rayft.actors.database.morsels.helper import Helper
from rayft.actors.database.morsels.relay import Readers, Relay
from rayft.actors.database.morsels.threads import MorselThreads
from rayft.actors.database.rpc.morsel_messages import MorselMessage
from rayft.actors.database.rpc.peer_messages import SendAuxiliary
from rayft.actors.database.state_machine.host import Host
from rayft.actors.database.state_machine.kept_views import KeptViews


def server_exchange(
    runtime: Runtime,
    threads: MorselThreads,
    views: KeptViews,
    host: Host,
    context: Callable[[], StatementContext],
    readers: Readers,
    peers: Callable[[], Collection[int]],
) -> tuple[Exchange, Relay]:
    """Build a server's ``Exchange`` and ``Relay``. ``peers`` returns the reachable members."""
    relay = Relay(
        host.server_id,
        lambda message: exchange.receive(message),
        readers,
        peers,
        lambda peer, message: host.post(SendAuxiliary(peer, message)),
        runtime.clock,
    )
    helper = Helper(runtime, threads, views, host.submit, context, relay.send)
    exchange: Exchange = Exchange(runtime, threads, helper, relay.send, relay.has_helpers, 0)
    return exchange, relay


def reader_exchange(
    runtime: Runtime,
    threads: MorselThreads,
    views: KeptViews,
    in_lane: Callable[[Task], None],
    context: Callable[[], StatementContext],
    send: Callable[[MorselMessage], None],
) -> Exchange:
    """Build a reader's ``Exchange``.

    A reader helps other processes with only one thread, since the other cores have readers, too.
    """
    helper = Helper(runtime, threads.one(), views, in_lane, context, send)
    return Exchange(runtime, threads, helper, send, lambda is_asked: True, 1)
