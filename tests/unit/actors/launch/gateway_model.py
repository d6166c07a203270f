"""The gateways of ``hosts_model``: the product's roster, announcements and views."""

from dataclasses import replace
from types import SimpleNamespace

from rayft.actors.database.gateway.cluster.announcements import Announcements
from rayft.actors.database.gateway.cluster.view import ClusterView
from rayft.actors.database.hosts.cluster_binding import ClusterBinding
from rayft.actors.database.hosts.roster import Roster
from rayft.actors.database.rpc.cluster_name import NO_NAME, is_foreign
from rayft.actors.raft.ready import Role


class FolderClusterBinding(ClusterBinding):
    """Reads a model's folder in place of a directory."""

    def __init__(self, folder, on_left):
        super().__init__(None, folder.server_id, on_left)
        self._folder = folder

    def _stored_name(self, group):
        return self._folder.cluster_in(group) if group in self._folder.logs else NO_NAME

    def _is_refused(self, group, name):
        return self._folder.refusals.get(group, [None])[0] == name.cluster_id


class Gateway:
    """The gateway of one start of a host."""

    def __init__(self, machine):
        home = machine.folder.server_id
        self.machine = machine
        self.views = views = [ClusterView(home, lambda: 0.0) for _ in range(2)]
        routers = [SimpleNamespace(view=one, on_announcement=one.on_announcement) for one in views]
        self.cluster_binding = FolderClusterBinding(
            machine.folder, lambda group: self.announcements.start_over(group)
        )
        self.roster = Roster(
            home,
            machine.process.command,
            self.cluster_binding,
            lambda group: home in views[group].responsive,
        )
        self.stored = [seen[:4] for seen in machine.folder.guard().last_seen()]
        self.announcements = Announcements(
            routers.__getitem__, self.cluster_binding, self.roster, self.review
        )
        self.reachable = {}  # the host of each server's life

    def review(self):
        chosen = self.roster.choose()
        lives = chosen.keys() & self.reachable
        for view in self.views:
            for known in view.introductions():
                if known.process_key not in lives:
                    view.lose(known)
        for process_key in lives:
            self.views[chosen[process_key].group].meet(chosen[process_key])
        self.announcements.review()

    def observe(self, world):
        """Meet the servers in reach, and hear them. The gateway's own ones are heard last."""
        self.cluster_binding.read(self.machine.folder.catalog)
        self.roster.set_own_groups(self.cluster_binding.own_groups, lambda _: self.stored)
        hosts = [*world.connected_to(self.machine), self.machine]
        servers = [
            (host, replace(host.process, group=1, cluster_id="") if group else host.process)
            for host in hosts
            for group in host.plans().keys() & host.folder.logs.keys()
        ]
        self.reachable = {server.process_key: host for host, server in servers}
        for _, server in servers:
            self.roster.introduce(server)
        self.review()
        for host, server in servers:
            group = server.group
            quorum = world.quorum_of(host, group)
            leader = quorum.leader.folder.server_id if quorum else 0
            role = Role.LEADER if quorum and quorum.leader is host else Role.FOLLOWER
            news = *server.incarnation_name[::2], host.folder.logs[group].index, leader, role, group
            decisions = decisions_of(world, host) if group else host.decisions
            self.announcements.of_leader(*news, host.folder.cluster_in(group), decisions)

    def leader_in(self, group):
        """The host to which this gateway sends a group's writes, or None."""
        view = self.views[group]
        server = view.servers.get(view.serving_leader)
        return server and self.reachable[server.introduction.process_key]


def decisions_of(world, host):
    """The second group's server judges as the first does, and refuses other logs of its group."""
    decisions = host.decisions
    for other in (one for one in world.connected_to(host) if 1 in one.folder.logs):
        if is_foreign(host.folder.cluster_in(1), other.folder.cluster_in(1)):
            decisions = decisions.refusing(other.process.incarnation_name)
    return decisions
