"""A ``BoltCluster`` with additional groups on the same hosts, behind the same gateways."""

import asyncio
from typing import Any

from bolt_cluster import BoltCluster, _Servers

from rayft.actors.base import formats
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.heartbeats import Heartbeats
from rayft.actors.database.gateway.cluster.moving import keep_moving
from rayft.actors.database.gateway.cluster.publishing import change_groups, keep_publishing, publish
from rayft.actors.database.groups.changes import CreateGroup
from rayft.actors.database.rpc.introduction import Introduction


class BoltGroups(BoltCluster):
    """``groups`` has the servers of each group."""

    def __init__(self, *arguments: Any, **settings: Any) -> None:
        super().__init__(*arguments, **settings)
        self._unread: dict[Any, list[tuple[int, Introduction, bytes]]] = {}  # by paused server

    def pause(self, group: int, *server_ids: int) -> None:
        """Stop servers as SIGSTOP does, by default all of the group. Nobody is told."""

        def pause() -> None:
            servers = self.groups[group].servers
            for server in map(servers.get, server_ids or servers):
                server.alive, self._unread[server] = False, []

        self.do(pause)

    def resume(self) -> None:
        def resume() -> None:
            while self._unread:
                server, messages = self._unread.popitem()
                server.alive = True
                for message in messages:
                    self._send(*message)

        self.do(resume)

    def _send(self, gateway: int, server: Introduction, data: bytes) -> None:
        if server.handle in self._unread:
            self._unread[server.handle].append((gateway, server, data))
        else:
            super()._send(gateway, server, data)

    def add_group(self) -> int:
        """Do what CREATE GROUP and the hosts' supervisors do, and return the group's number."""
        return self.wait(self._add_group())

    async def _add_group(self) -> int:
        group, caller = len(self.groups), Caller(self.routers[1])
        hosts = {server: f"10.0.0.{server}:7000" for server in self.routers}
        await change_groups(caller, CreateGroup(f"{group:032x}", hosts, tuple(hosts)))
        routers = {key: router.in_group(group) for key, router in self.routers.items()}
        servers = _Servers(routers, self._size, group=group, **self._settings)
        self.groups.append(servers)
        for server in servers.servers.values():
            life = Introduction("server", server.id, 1, server, format=formats.NEWEST, group=group)
            for router in routers.values():
                router.meet(life)
        await publish(caller, [group])
        if group == 1:
            for one in map(Caller, self.routers.values()):
                self._beginning += map(
                    asyncio.create_task,
                    (keep_publishing(one), keep_moving(one), Heartbeats(one.router).run()),
                )
        return group

    def leader_of(self, group: int) -> int:
        """The leader of a group, once all gateways know it."""
        self._until(group, lambda leaders: len(leaders) == 1 and 0 not in leaders)
        return self.routers[1].in_group(group).view.serving_leader

    def set_majority(self, group: int, has_majority: bool) -> None:
        """Part all servers of a group from one another, or join them again."""
        for server in self.groups[group].servers.values():
            server.cut = not has_majority
        self._until(group, lambda leaders: all(leaders) if has_majority else not any(leaders))

    def _until(self, group: int, holds: Any) -> None:
        async def wait() -> None:
            views = [router.in_group(group).view for router in self.routers.values()]
            while not holds({view.serving_leader for view in views}):
                await asyncio.sleep(0.01)

        self.wait(wait())
