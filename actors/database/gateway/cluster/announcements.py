"""Passes the announcements of the gateway's own cluster on to its routers, and drops the others."""

from collections.abc import Callable

from msgspec import msgpack

from rayft.actors.database.gateway.cluster.allegiance import Allegiance
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.health.announcement import GroupHealth
from rayft.actors.database.rpc.cluster_name import NO_NAME, ClusterName, speaks_for


class Announcements:
    """Takes servers' announcements. ``on_change`` is called when one changes the allegiance."""

    def __init__(
        self, router: Router, allegiance: Allegiance, on_change: Callable[[], None]
    ) -> None:
        self._router = router
        self._allegiance = allegiance
        self._on_change = on_change

    def of_leader(
        self,
        server_id: int,
        incarnation: int,
        term: int,
        leader: int,
        role: int,
        group: int = 0,
        sender: ClusterName = NO_NAME,
    ) -> None:
        """Record which leader a server has announced."""
        if self._is_ours(group, sender):
            self._router.in_group(group).on_announcement(server_id, term, leader, role, incarnation)

    def of_readers(
        self, term: int, readers: tuple[int, ...], group: int, sender: ClusterName
    ) -> None:
        """Record the members that may answer reads, as the leader has announced them."""
        if self._is_ours(group, sender):
            self._router.in_group(group).view.on_readers(term, readers)

    def of_unheard(
        self, term: int, members: tuple[int, ...], group: int, sender: ClusterName
    ) -> None:
        """Record the members that do not answer the leader, as it has announced them."""
        if self._is_ours(group, sender):
            self._router.in_group(group).view.on_unheard(term, members)

    def of_health(self, data: bytes, group: int, sender: ClusterName) -> None:
        """Record the leader's verdict on the members."""
        if self._is_ours(group, sender):
            self._router.in_group(group).view.on_health(msgpack.decode(data, type=GroupHealth))

    def _is_ours(self, group: int, theirs: ClusterName) -> bool:
        if self._allegiance.hear(group, theirs):
            self._on_change()
        return speaks_for(self._allegiance.name(group), theirs)
