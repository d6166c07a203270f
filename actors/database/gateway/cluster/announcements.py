"""Passes the announcements of the gateway's own cluster on to its routers, and drops the others."""

from collections.abc import Callable, Hashable
from functools import partial
from typing import Any

from cachetools import FIFOCache
from msgspec import msgpack

from rayft.actors.database.gateway.cluster.allegiance import Allegiance
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.health.announcement import GroupHealth
from rayft.actors.database.rpc.cluster_name import ClusterName, speaks_for

# The fields of the sender's ``ClusterName``; None if it runs release 0.11.0, which names none.
Sender = tuple[Any, ...] | None
# Announcements of other clusters never become due, so the oldest are dropped beyond this number.
HELD_MAX = 1_000


class Announcements:
    """Takes servers' announcements. ``on_change`` is called when one changes the allegiance.

    An announcement of release 0.11.0 is held back until its sender has been admitted. Those of a
    leader do not even name the sender, so they wait until their term is known.
    """

    def __init__(
        self, router: Router, allegiance: Allegiance, on_change: Callable[[], None]
    ) -> None:
        self._router = router
        self._allegiance = allegiance
        self._on_change = on_change
        # By group and subject: whether the announcement is due, and how to record it.
        self._held: FIFOCache[Hashable, tuple[Callable[[], bool], Callable[[], None]]]
        self._held = FIFOCache(HELD_MAX)

    def of_leader(
        self,
        server_id: int,
        incarnation: int,
        term: int,
        leader: int,
        role: int,
        group: int = 0,
        sender: Sender = None,
    ) -> None:
        """Record which leader a server has announced."""
        router = self._router.in_group(group)

        def is_admitted() -> bool:
            known = router.view.servers.get(server_id)
            return known is not None and known.introduction.incarnation == incarnation

        record = partial(router.on_announcement, server_id, term, leader, role, incarnation)
        self._take(group, sender, server_id, is_admitted, record)

    def of_readers(self, term: int, readers: tuple[int, ...], group: int, sender: Sender) -> None:
        """Record the members that may answer reads, as the leader has announced them."""
        record = partial(self._router.in_group(group).view.on_readers, term, readers)
        self._take(group, sender, ("readers", term), partial(self._is_term, group, term), record)

    def of_unheard(self, term: int, members: tuple[int, ...], group: int, sender: Sender) -> None:
        """Record the members that do not answer the leader, as it has announced them."""
        record = partial(self._router.in_group(group).view.on_unheard, term, members)
        self._take(group, sender, ("unheard", term), partial(self._is_term, group, term), record)

    def of_health(self, data: bytes, group: int, sender: Sender) -> None:
        """Record the leader's verdict on the members."""
        health = msgpack.decode(data, type=GroupHealth)
        record = partial(self._router.in_group(group).view.on_health, health)
        self._take(
            group,
            sender,
            ("health", health.term),
            partial(self._is_term, group, health.term),
            record,
        )

    def release(self) -> None:
        """Record the announcements that were held back, and are due now."""
        while due := [key for key, (is_due, _) in self._held.items() if is_due()]:
            _, record = self._held.pop(due[0])
            record()

    def _is_term(self, group: int, term: int) -> bool:
        return self._router.in_group(group).view.term == term

    def _take(
        self,
        group: int,
        sender: Sender,
        subject: Hashable,
        is_due: Callable[[], bool],
        record: Callable[[], None],
    ) -> None:
        if sender is None:
            self._held[group, subject] = is_due, record
        elif self._is_ours(group, ClusterName(*sender)):
            record()
        self.release()

    def _is_ours(self, group: int, theirs: ClusterName) -> bool:
        if self._allegiance.hear(group, theirs):
            self._on_change()
        return speaks_for(self._allegiance.name(group), theirs)
