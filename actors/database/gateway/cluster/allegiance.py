"""Which cluster a gateway serves, in each group.

It is the one of the host's own directory. A host without a log of some group follows the first
cluster that it hears of, unless that is foreign to the host. It leaves that only for a cluster that
was recovered from it, or when it gets a log.
"""

from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path

from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.base.group_places import group_directory
from rayft.actors.database.databases.catalog import NO_GROUPS, Catalog
from rayft.actors.database.rpc.cluster_name import NO_NAME, ClusterName, is_foreign
from rayft.actors.database.storage.data_directory import DataDirectory


class Allegiance:
    """The clusters of the gateway beside ``directory``, the first one of server ``home``.

    ``on_left`` is called with a group in which the gateway has left one cluster for another.
    ``withheld`` are the groups whose directories here a recovery has outdated. Those do not count.
    """

    def __init__(
        self,
        directory: Path,
        home: int,
        on_left: Callable[[int], None],
        withheld: Collection[int] = (),
    ) -> None:
        self._withheld = withheld
        self._directory = directory
        self._home = home
        self._on_left = on_left
        self._catalog = NO_GROUPS
        self._own: dict[int, ClusterName] = {}  # as the directories say, by group
        self._served: dict[int, ClusterName] = {}  # the own ones, and the followed ones
        self._family: tuple[str, ...] = ()
        self.own_groups = {0}  # those in which this host has a server

    @property
    def own(self) -> ClusterName:
        """The name by which the gateway introduces itself. Any thread may ask."""
        return self._own.get(0, NO_NAME)._replace(family=self._family)

    def cluster_id(self, group: int) -> str:
        """The id of the log that the gateway serves in a group; "" if it knows none."""
        return self._served.get(group, NO_NAME).cluster_id

    def name(self, group: int) -> ClusterName:
        """The name with which those of a group's processes are compared."""
        family = self._family or self._served.get(0, NO_NAME).family
        return self._served.get(group, NO_NAME)._replace(family=family)

    def read(self, catalog: Catalog) -> None:
        """Look for new logs in the directories of the groups to which this host belongs."""
        self._catalog = catalog
        groups = {0, *(one.number for one in catalog.further if self._home in one.servers)}
        groups.difference_update(self._withheld)
        self.own_groups = groups
        self._own = {group: name for group, name in self._own.items() if group in groups}
        for group in groups - self._own.keys():
            with suppress(DirectoryRefused):  # the server reports what is wrong
                found = DataDirectory.inspect(group_directory(self._directory, group), self._home)
                if found is not None and found.cluster_id:
                    self._own[group] = ClusterName(found.cluster_id, found.recovered_from)
                    self._serve(group, self._own[group])
        first = self._own.get(0, NO_NAME)
        ids = first.cluster_id, *first.recovered_from
        self._family = ClusterName.of_family(self._family, ids, catalog.cluster_ids).family

    def hear(self, group: int, theirs: ClusterName) -> bool:
        """Take the name of a group's server; return whether the gateway serves another log now."""
        before = self.cluster_id(group)
        if group in self._own or theirs.cluster_id in ("", before):
            return False
        self.read(self._catalog)
        is_free = not before and not is_foreign(self.name(group), theirs)
        if group not in self._own and (is_free or before in theirs.recovered_from):
            self._serve(group, theirs)
        return self.cluster_id(group) != before

    def _serve(self, group: int, name: ClusterName) -> None:
        before = self.cluster_id(group)
        self._served[group] = name
        if before not in ("", name.cluster_id):
            self._on_left(group)
