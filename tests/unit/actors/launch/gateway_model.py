"""The gateways of ``hosts_model``: the product's roster, announcements and view."""

from types import SimpleNamespace

from rayft.actors.database.databases.catalog import NO_GROUPS
from rayft.actors.database.gateway.cluster.allegiance import Allegiance
from rayft.actors.database.gateway.cluster.announcements import Announcements
from rayft.actors.database.gateway.cluster.roster import Roster
from rayft.actors.database.gateway.cluster.view import ClusterView
from rayft.actors.raft.ready import Role


class FolderAllegiance(Allegiance):
    """Reads a model's folder in place of a directory."""

    def __init__(self, folder, on_left):
        super().__init__(None, folder.server_id, on_left)
        self._folder = folder

    def read(self, catalog):
        if (name := self._folder.cluster).cluster_id:
            self._own[0] = name
            self._serve(0, name)


class Gateway:
    """The gateway of one start of a host, in the first group."""

    def __init__(self, machine):
        home = machine.folder.server_id
        self.machine = machine
        self.view = view = ClusterView(home, lambda: 0.0)
        router = SimpleNamespace(view=view, on_announcement=view.on_announcement)
        self.allegiance = FolderAllegiance(
            machine.folder, lambda group: self.announcements.start_over(group)
        )
        self.roster = Roster(
            home, machine.process.command, self.allegiance, lambda _: home in view.responsive
        )
        stored = [seen[:4] for seen in machine.folder.guard().sightings()]
        self.roster.set_own_groups({0}, lambda _: stored)
        self.announcements = Announcements(
            lambda _: router, self.allegiance, self.roster, self.review
        )
        self.reachable = set()  # the lives of the servers

    def review(self):
        chosen = self.roster.choose()
        for known in self.view.introductions():
            if known.life not in chosen.keys() & self.reachable:
                self.view.lose(known)
        for life in chosen.keys() & self.reachable:
            self.view.meet(chosen[life])
        self.announcements.review()

    def observe(self, world):
        """Meet the servers in reach, and hear them. The gateway's own one is heard last."""
        self.allegiance.read(NO_GROUPS)
        hosts = [*world.connected_to(self.machine), self.machine]
        self.reachable = {one.process.life for one in hosts}
        for host in hosts:
            self.roster.introduce(host.process)
        self.review()
        for host in hosts:
            quorum = world.quorum_of(host, 0)
            leader = quorum.leader.folder.server_id if quorum else 0
            role = Role.LEADER if quorum and quorum.leader is host else Role.FOLLOWER
            news = *host.process.start[::2], host.folder.logs[0].index, leader, role
            self.announcements.of_leader(*news, 0, host.folder.cluster, host.verdicts)

    def leader_in(self, world):
        """The host to which this gateway sends writes, or None."""
        server = self.view.servers.get(self.view.serving_leader)
        running = (one for one in world if one.folder and server)
        return next((one for one in running if one.process.life == server.introduction.life), None)
