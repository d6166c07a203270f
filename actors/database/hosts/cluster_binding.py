"""Decides which cluster a gateway serves, separately for each Raft group.

A gateway may hear from the servers of several clusters, for example after a recovery. It serves the
cluster of its host's own data directory, unless that directory was refused.

If the host has no log of some group, the gateway binds to the first cluster that it hears of and
that is not foreign to the host. It changes that binding only to a cluster that was recovered from
the bound one, or when the host gets a log.

Each group's log has a cluster id of its own. A *family* (``ClusterName.family``) consists of ids of
the first group's log, and tells which cluster the log of an additional group belongs to.
"""

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.base.group_places import group_directory
from rayft.actors.database.databases.catalog import NO_GROUPS, Catalog
from rayft.actors.database.rpc.cluster_name import NO_NAME, ClusterName, is_foreign
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.database.storage.start_records import stored_refusal


class ClusterBinding:
    """Tracks the cluster that a gateway serves in each Raft group.

    ``directory`` is the data directory of the server ``home`` in the first group. ``on_left`` is
    called with the number of a group in which the gateway has left one cluster for another.
    """

    def __init__(self, directory: Path, home: int, on_left: Callable[[int], None]) -> None:
        self._directory = directory
        self._home = home
        self._on_left = on_left
        self._catalog = NO_GROUPS
        # By group: the cluster that the host's own data directory names.
        self._own: dict[int, ClusterName] = {}
        # By group: the cluster that is served, which is the own one or one that was heard of.
        self._served: dict[int, ClusterName] = {}
        self._family: tuple[str, ...] = ()
        self.own_groups = {0}  # the groups in which this host has a server

    @property
    def own(self) -> ClusterName:
        """The name by which the gateway introduces itself. Any thread may ask."""
        return self._own.get(0, NO_NAME)._replace(family=self._family)

    def cluster_id(self, group: int) -> str:
        """The id of the log that the gateway serves in a group; "" if it knows none."""
        return self._served.get(group, NO_NAME).cluster_id

    def name(self, group: int) -> ClusterName:
        """Return the cluster name with which the names of a group's processes are compared."""
        family = self._family or self._served.get(0, NO_NAME).family
        return self._served.get(group, NO_NAME)._replace(family=family)

    def read(self, catalog: Catalog) -> None:
        """Look for new logs in the directories of the groups to which this host belongs."""
        self._catalog = catalog
        groups = {
            0,
            *(one.number for one in catalog.additional_groups if self._home in one.servers),
        }
        names = {group: self._own.get(group) or self._stored_name(group) for group in groups}
        # A refused directory of an additional group does not count. Group 0 always counts.
        self.own_groups = {one for one in groups if not (one and self._is_refused(one, names[one]))}
        self._own = {one: names[one] for one in self.own_groups if names[one].cluster_id}
        for group, name in self._own.items():
            self._serve(group, name)
        first = self._own.get(0, NO_NAME)
        ids = first.cluster_id, *first.recovered_from
        self._family = ClusterName.of_family(self._family, ids, catalog.cluster_ids).family

    def hear(self, group: int, theirs: ClusterName) -> bool:
        """Consider the cluster of a group's server, and return whether the binding has changed."""
        served_id = self.cluster_id(group)
        if group in self._own or theirs.cluster_id in ("", served_id):
            return False
        # The host may have got a log of this group since it last looked.
        self.read(self._catalog)
        may_bind = not served_id and not is_foreign(self.name(group), theirs)
        if group not in self._own and (may_bind or served_id in theirs.recovered_from):
            self._serve(group, theirs)
        return self.cluster_id(group) != served_id

    def _stored_name(self, group: int) -> ClusterName:
        with suppress(DirectoryRefused):  # the server reports what is wrong
            if identity := DataDirectory.inspect(
                group_directory(self._directory, group), self._home
            ):
                return ClusterName(identity.cluster_id, identity.recovered_from)
        return NO_NAME

    def _is_refused(self, group: int, name: ClusterName) -> bool:
        return bool(stored_refusal(group_directory(self._directory, group), name.cluster_id))

    def _serve(self, group: int, name: ClusterName) -> None:
        """Bind a group to a cluster, and call ``on_left`` if it was bound to another one."""
        before = self.cluster_id(group)
        self._served[group] = name
        if before not in ("", name.cluster_id):
            self._on_left(group)
