"""Filters what servers announce to a gateway, such as who leads.

A gateway must not follow a server that belongs to another cluster, or whose data directory was
rolled back. So an announcement reaches the gateway's ``ClusterView`` only once its sender is in the
gateway's roster (``hosts/roster.py``). Until then it is held back.

An announcement is *due* when its sender is accepted, and it has not been passed on yet.
"""

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from functools import partial

from cachetools import FIFOCache
from msgspec import msgpack

from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.health.announcement import GroupHealth
from rayft.actors.database.hosts.cluster_binding import ClusterBinding
from rayft.actors.database.hosts.roster import Roster
from rayft.actors.database.rpc.cluster_name import ClusterName, speaks_for
from rayft.actors.database.rpc.peer_decisions import PeerDecisions

# The announcements that are kept for a group. Those of ended and refused servers are never due.
KEPT_MAX = 256


@dataclass(slots=True)
class _Announcement:
    """One sender's last announcement about one subject."""

    name: ClusterName  # the sender's cluster
    decisions: PeerDecisions
    pass_on: Callable[[], None]  # gives the announcement to the view
    is_recorded: bool = False  # whether ``pass_on`` was called


class Announcements:
    """Receives the servers' announcements, and passes on those of accepted servers.

    A server announces only changes, and may do so before it is accepted. So its last announcement
    about each subject is kept. ``on_change`` is called when an announcement has changed the roster.
    """

    def __init__(
        self,
        in_group: Callable[[int], Router],
        cluster_binding: ClusterBinding,
        roster: Roster,
        on_change: Callable[[], None],
    ) -> None:
        self._in_group = in_group
        self._cluster_binding = cluster_binding
        self._roster = roster
        self._on_change = on_change
        self._kept: dict[int, FIFOCache[Hashable, _Announcement]] = {}  # by group

    def of_leader(
        self,
        server_id: int,
        incarnation: int,
        term: int,
        leader: int,
        role: int,
        group: int,
        sender: ClusterName,
        decisions: PeerDecisions,
    ) -> None:
        """Record which leader a server has announced."""
        router = self._in_group(group)
        record = partial(router.on_announcement, server_id, term, leader, role, incarnation)
        self._take(group, (server_id, incarnation), _Announcement(sender, decisions, record))

    def of_readers(
        self,
        term: int,
        readers: tuple[int, ...],
        group: int,
        sender: ClusterName,
        decisions: PeerDecisions,
    ) -> None:
        """Record the members that may answer reads, as the leader has announced them."""
        record = partial(self._in_group(group).view.on_readers, term, readers)
        self._take(group, ("readers", term), _Announcement(sender, decisions, record))

    def of_unheard(
        self,
        term: int,
        members: tuple[int, ...],
        group: int,
        sender: ClusterName,
        decisions: PeerDecisions,
    ) -> None:
        """Record the members that do not answer the leader, as it has announced them."""
        record = partial(self._in_group(group).view.on_unheard, term, members)
        self._take(group, ("unheard", term), _Announcement(sender, decisions, record))

    def of_health(
        self, data: bytes, group: int, sender: ClusterName, decisions: PeerDecisions
    ) -> None:
        """Record which members the leader considers unhealthy."""
        health = msgpack.decode(data, type=GroupHealth)
        record = partial(self._in_group(group).view.on_health, health)
        self._take(group, ("health", health.term), _Announcement(sender, decisions, record))

    def review(self) -> None:
        """Apply a change of the roster: undo what refused servers said, and pass on what is due."""
        for group, announcements in self._kept.items():
            senders = (one.decisions for one in announcements.values() if one.is_recorded)
            if any(self._roster.is_refused(group, one.judge) for one in senders):
                self.start_over(group)
            self._record_due(group)

    def start_over(self, group: int) -> None:
        """Forget a group's terms, and have its kept announcements passed on again.

        Terms from a refused or foreign server may be higher than any that a real leader reaches.
        """
        self._in_group(group).view.forget_terms()
        for one in self._kept.get(group, {}).values():
            one.is_recorded = False

    def _take(self, group: int, subject: Hashable, news: _Announcement) -> None:
        """Keep an announcement, give its decisions to the roster, and pass on whatever is due."""
        announcements = self._kept.setdefault(group, FIFOCache(KEPT_MAX))
        announcements[subject, news.decisions.judge] = news
        if self._roster.hear(group, news.name, news.decisions):
            self._on_change()
        self._record_due(group)

    def _record_due(self, group: int) -> None:
        announcements = self._kept[group]
        while due := [one for one in announcements.values() if self._is_due(group, one)]:
            for one in due:
                one.is_recorded = True
                one.pass_on()

    def _is_due(self, group: int, news: _Announcement) -> bool:
        """Whether to pass an announcement on now. This may also bind the gateway to its cluster."""
        if news.is_recorded:
            return False
        if not self._roster.believes(group, news.decisions):
            return False
        self._cluster_binding.hear(group, news.name)
        return speaks_for(self._cluster_binding.name(group), news.name)
