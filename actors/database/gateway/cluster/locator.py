"""Finds the Raft group that holds a database, so that a gateway can send its requests there.

It does no I/O.

A gateway only caches a hint of each database's group. A group that gets a request for another
group's database executes nothing, and replies with a redirect to the right group
(``rpc/redirects.py``). So a wrong hint costs one more request, and no server takes part in the
requests of other groups.

A hint expires when the gateway learns of a newer catalog (``heartbeats.py``), because the group
that a database has left may hang instead of redirecting. Without a valid hint, or if the hinted
group has no leader, the gateway asks a single server where the database is. That lookup needs no
majority, so a group that has lost its majority does not block the databases of other groups.
"""

import itertools
from collections.abc import Callable, Hashable
from typing import TYPE_CHECKING, Final

from cachetools import FIFOCache

from rayft.actors.base import limits
from rayft.actors.database.databases.catalog import FIRST_GROUP, NO_GROUPS
from rayft.actors.database.databases.directory import SEPARATOR, SYSTEM_DATABASE
from rayft.actors.database.gateway.cluster.client import Client
from rayft.actors.database.gateway.cluster.database_names import DatabaseNames
from rayft.actors.database.gateway.cluster.steps import ServerLost, Sleep, Steps
from rayft.actors.database.rpc.redirects import is_redirect
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import ANY_STALENESS, FindDatabase
from rayft.bolt import status as codes

if TYPE_CHECKING:
    from rayft.actors.database.gateway.cluster.delivery import Delivery


# The capacity of the cache of hints. Each takes about 200 bytes; the oldest is evicted first.
HINTS_MAX: Final = 65_536
# The retry limit and the delay between retries while a database moves between two groups.
REDIRECTS_MAX: Final = 400
REDIRECT_SECONDS: Final = 0.05
# A gateway that has just started waits up to this time for the first group before it asks other
# groups. Another group may have been dropped by force while this host was down.
START_SECONDS: Final = 5.0
_NOT_FOUND: Final = codes.DATABASE_NOT_FOUND.encode()


class Locator:
    """Finds databases' groups, and holds the state that a gateway's ``Delivery`` objects share.

    ``delivery_of`` returns the ``Delivery`` for a group number, and creates it if necessary.
    """

    def __init__(self, delivery_of: Callable[[int], Delivery]) -> None:
        self.delivery_of = delivery_of
        self.deliveries: dict[int, Delivery] = {}  # by group
        self.catalog = NO_GROUPS  # the newest catalog that this gateway has seen
        self.has_groups = False  # whether more than one group is known
        self.request_ids = itertools.count(1)  # transaction names are derived from these ids
        self.database_names = DatabaseNames()
        # For each database: its group, and the catalog version at which the hint was recorded.
        self._hints: FIFOCache[Hashable, tuple[int, int]] = FIFOCache(HINTS_MAX)

    def add(self, delivery: Delivery) -> None:
        self.deliveries[delivery.group] = delivery
        self.has_groups = len(self.deliveries) > 1

    def groups_of_host(self) -> list[int]:
        """The groups in which this gateway's host has a server, whether that runs or not."""
        first = self.deliveries[FIRST_GROUP].view
        groups = {
            group.number for group in self.catalog.additional_groups if first.home in group.servers
        }
        groups.update(
            n for n, one in self.deliveries.items() if n and first.home in one.view.servers
        )
        # Every host runs a server for the first group. That server is idle if the host is a member
        # of other groups only, and the first group is then not listed.
        is_member = first.readers is None or first.home in first.readers | first.unheard
        own_server = first.servers.get(first.home)
        if (
            not groups
            or is_member
            or (
                own_server
                and (own_server.introduction.cluster_id or own_server.introduction.witness)
            )
        ):
            groups.add(FIRST_GROUP)
        return sorted(groups)

    def by_health(self) -> list[Delivery]:
        """The ``Delivery`` of each group: serving groups first, and otherwise by group number."""
        present = (one for one in self.deliveries.values() if not one.view.is_dropped)
        return sorted(present, key=lambda one: (not one.view.is_serving, one.group))

    def locate(self, client: Client, name: str, *, anew: bool = False) -> Steps[Delivery]:
        """Return the ``Delivery`` for the group that probably holds the database ``name``.

        An empty name means the user's home database. ``anew`` bypasses the cached hint.
        """
        if not self.has_groups or name == SYSTEM_DATABASE:
            return self.deliveries[client.system_group]
        hint, version = self._hints.get(_key(client, name), (FIRST_GROUP, -1))
        hinted = self.deliveries[hint]
        if version == self.catalog.version and not anew and hinted.view.is_serving:
            return hinted
        first = self.deliveries[FIRST_GROUP].view
        # A new gateway first waits to hear from the first group (see ``START_SECONDS``).
        while (
            not first.term
            and (seconds_left := first.created_at + START_SECONDS - first.clock()) > 0
        ):
            yield Sleep(seconds_left, for_leader=True)
        version = self.catalog.version
        for delivery in self.by_health():
            reply = yield from _find(delivery, client, name.partition(SEPARATOR)[0])
            # A redirect has the right group in ``index``.
            if is_redirect(reply):
                return self._remember(client, name, reply.index, version)
            if reply.status is Status.DONE:
                return self._remember(client, name, delivery.group, version)
            # For another error, the request itself goes to this group, which then reports it.
            if reply.status is Status.FAILED and reply.head != _NOT_FOUND:
                return delivery
            if reply.status is Status.FAILED and not delivery.group and first.serving_leader:
                return (yield from self._find_forgotten(client, name))
        return hinted

    def _find_forgotten(self, client: Client, name: str) -> Steps[Delivery]:
        """Search the other groups for a database that the first group forgot in a recovery.

        An operator must be able to reach such a database, in order to save it. Returns the first
        group if no other group has the database.
        """
        first = self.deliveries[FIRST_GROUP]
        catalog = self.catalog
        cluster_id = first.view.servers[first.view.leader].introduction.cluster_id
        if catalog.recovered or cluster_id not in ("", catalog.cluster_id):
            for delivery in [one for one in self.by_health() if one.group and one.view.is_serving]:
                reply = yield from _find(delivery, client, name.partition(SEPARATOR)[0])
                if reply.status is Status.DONE:
                    return self._remember(client, name, delivery.group, catalog.version)
        return first

    def redirect(
        self, client: Client, name: str, asked: Delivery, reply: Reply, count: int
    ) -> Steps[Delivery | None]:
        """Return the ``Delivery`` with which to retry a request, or None if ``reply`` is final.

        ``count`` is the number of redirects that the request has already followed.
        """
        if is_redirect(reply) and count < REDIRECTS_MAX:
            if count:
                yield Sleep(REDIRECT_SECONDS)
            return self._remember(client, name, reply.index, self.catalog.version)
        if reply.head == _NOT_FOUND and asked.group and not count:
            # The name may have been given to a database of another group a moment ago.
            self._hints.pop(_key(client, name), None)
            relocated = yield from self.locate(client, name)
            return None if relocated is asked else relocated
        return None

    def follow(
        self, client: Client, name: str, send: Callable[[Delivery], Steps[Reply]]
    ) -> Steps[Reply]:
        """Run ``send`` in the named database's group, follow redirects, and return the reply."""
        delivery = yield from self.locate(client, name)
        count = 0
        while True:
            reply = yield from send(delivery)
            other = yield from self.redirect(client, name, delivery, reply, count)
            if other is None:
                return reply
            delivery = other
            count += 1

    def _remember(self, client: Client, name: str, group: int, version: int) -> Delivery:
        self._hints[_key(client, name)] = group, version
        return self.delivery_of(group)


def _key(client: Client, name: str) -> Hashable:
    """The key of a database's hint.

    Branches and past states use the key of their database, since they are in the same group. The
    home database (an empty name) has a separate key for each user.
    """
    return name.partition(SEPARATOR)[0] or (client.impersonated or client.login.name,)


def _find(delivery: Delivery, client: Client, name: str) -> Steps[Reply]:
    """Ask one server of a group where the database ``name`` is."""
    request = FindDatabase(database=name, read_only=True, staleness_ms_max=ANY_STALENESS)
    server = delivery.view.best_informed
    seconds = limits.INFORMATION_SECONDS_MAX
    try:
        return (yield from delivery.ask(client, request, server, 0, seconds))
    except ServerLost, TimeoutError:
        return Reply(request.id, Status.LOST)
