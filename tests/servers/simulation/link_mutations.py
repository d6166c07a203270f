"""Known bugs that show only on long, thin or faulty links; see ``mutations.py``."""

from collections.abc import Sequence

import pytest

from rayft.actors.database.health.delivery import DeliveryMeter
from rayft.actors.database.rpc.traffic import Traffic
from rayft.actors.database.server.event_loop import RaftServer
from rayft.actors.raft import codec
from rayft.actors.raft.messages import PeerMessage

__all__ = ["PATCHES", "PROGRESS_PATCHES"]


def window_in_one_envelope(patch: pytest.MonkeyPatch) -> None:
    """All messages for a peer leave in one envelope, on one connection."""

    def send(server: RaftServer, messages: Sequence[PeerMessage]) -> None:
        for peer in sorted({message.receiver for message in messages}):
            encoded = [codec.encode(one) for one in messages if one.receiver == peer]
            server._network.send(peer, server._sender.seal(encoded), Traffic.CONTROL)

    patch.setattr(RaftServer, "_send", send)


def heartbeats_behind_entries(patch: pytest.MonkeyPatch) -> None:
    """Each message has an envelope of its own, but all share one connection."""

    def send(server: RaftServer, messages: Sequence[PeerMessage]) -> None:
        for message in messages:
            data = server._sender.seal([codec.encode(message)])
            server._network.send(message.receiver, data, Traffic.CONTROL)

    patch.setattr(RaftServer, "_send", send)


def heartbeats_prove_the_link(patch: pytest.MonkeyPatch) -> None:
    """A leader stays as long as its heartbeats are answered, although its entries do not arrive."""
    patch.setattr(DeliveryMeter, "overdue_ms", 0.0)


PATCHES = (window_in_one_envelope, heartbeats_behind_entries)
PROGRESS_PATCHES = (heartbeats_prove_the_link,)
