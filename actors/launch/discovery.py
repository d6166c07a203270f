"""Discovers the servers and gateways that other ``rayft`` commands run on other hosts.

Actors in the same Ray cluster are found by their names, ``kind-server_id-...``. A host may run a
separate Ray, because it could not join ours at its start. Such a host is contacted at its server's
channel port (``actors/database/rpc/bridge.py``). Both searches run at startup and then
periodically; queries do not depend on them.

An *introduction* says who an actor is and how to reach it. In the names below, a host is *apart* if
it runs a separate Ray. In a host's answer, the first introduction is that of its server.
"""

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import as_completed
from contextlib import suppress
from typing import Any

import ray
from ray.exceptions import RayError

from rayft.actors.base.addresses import parse_address, write_host_port
from rayft.actors.base.logs import log
from rayft.actors.database.rpc.bridge import RemoteActor, as_seen_from_other_ray
from rayft.actors.database.rpc.introduction import Introduction, ProcessKey
from rayft.actors.launch.channel_ports import PeerPorts

ANSWER_SECONDS_MAX = 5.0


class Discovery:
    """Finds other hosts' servers and gateways, and exchanges introductions with the local ones.

    Args:
        ours: returns the servers and gateways that this command currently runs.
        report: prints a line for the operator.
        endpoint: where this command's server listens for other hosts; "" if all are on one machine.
        ports: the ports at which the servers of other hosts listen.
        has_data: returns whether this host's directory has been part of a cluster.
    """

    def __init__(
        self,
        ours: Callable[[], list[Introduction]],
        report: Callable[[str], None],
        endpoint: str = "",
        ports: PeerPorts | None = None,
        has_data: Callable[[], bool] = bool,
    ) -> None:
        self._ours = ours
        self._report = report
        self._endpoint = endpoint
        self._has_data = has_data
        self._ports = ports or PeerPorts()
        self._known: dict[str, Introduction] = {}  # by actor name
        # The actors of hosts that run a separate Ray: server id -> process key -> actor.
        self._apart: dict[int, dict[ProcessKey, Introduction]] = {}
        self._lock = threading.Lock()

    def known(self) -> list[Introduction]:
        """The servers and gateways of other hosts that were there at the last search.

        The supervisor adds a new child to ``ours`` before it calls this method, and ``find`` uses
        the opposite order. So if two actors appear at once, at least one learns of the other.
        """
        with self._lock:
            apart = [one for host in self._apart.values() for one in host.values()]
            return [*self._known.values(), *apart]

    def servers(self, group: int = 0) -> set[int]:
        """The ids of a group's servers that were found on other hosts."""
        return {one.server_id for one in self.known() if (one.kind, one.group) == ("server", group)}

    def tell(self, other: Introduction, ours: Sequence[Introduction]) -> None:
        """Introduce this command's servers and gateways to an actor of another host."""
        if isinstance(other.handle, RemoteActor):
            ours = as_seen_from_other_ray(ours, self._endpoint)
        other.handle.introduce.remote(list(ours))

    def find(
        self, members: Mapping[int, str], *, ask_ray: bool = True, checks_ports: bool = False
    ) -> None:
        """Look for new servers and gateways, and exchange introductions with them.

        ``members`` maps each server's id to its host:rpc_port. Pass ``ask_ray=False`` while Ray's
        head is down, because listing Ray's actors would then block for a minute. With
        ``checks_ports``, a server with another RPC port is ignored: it may be the original of a
        copy on the same machine.
        """
        if ask_ray:
            self._find_by_name()
        if self._endpoint:
            self._find_apart(members, ask_ray=ask_ray, checks_ports=checks_ports)

    def _is_named(self, server: Introduction) -> bool:
        """Whether this incarnation of a server was found in our Ray cluster."""
        with self._lock:
            return any(one.process_key == server.process_key for one in self._known.values())

    def _find_apart(self, members: Mapping[int, str], *, ask_ray: bool, checks_ports: bool) -> None:
        """Find the servers that run a separate Ray, by probing their channel ports in parallel.

        Ray still lists the actors of a host that has lost power and come back with another Ray.
        """
        own_ids = {introduction.server_id for introduction in self._ours()}
        # A host without a server records which callers have data, and then bootstraps no cluster
        # (``report_listener.py``).
        caller = self._endpoint if self._has_data() else ""
        calls = {}
        for server_id in set(members) - own_ids:
            host, rpc_port = parse_address(members[server_id])
            for port in self._ports.candidates(rpc_port):
                endpoint = "tcp:" + write_host_port(host, port)
                peer = RemoteActor(endpoint)
                peer.vacant_address.remote(caller)
                calls[peer.introductions.remote().future()] = server_id, endpoint
        # A host that does not answer stays known, since the network may be partitioned.
        with suppress(TimeoutError):
            for call in as_completed(calls, ANSWER_SECONDS_MAX):
                with suppress(RayError):
                    server_id, endpoint = calls[call]
                    introductions = call.result()
                    if introductions and _is_sought(
                        introductions[0], server_id, members, own_ids, checks_ports
                    ):
                        self._found_apart(endpoint, introductions, ask_ray=ask_ray)

    def _found_apart(self, endpoint: str, found: list[Introduction], *, ask_ray: bool) -> None:
        """Record the actors that have answered at a channel port, unless Ray can reach them."""
        server_id = found[0].server_id
        self._forget_predecessors(found[0])
        is_new = found[0].process_key not in self._apart.get(server_id, {})
        if ask_ray and is_new and not self._is_named(found[0]):
            # The server may have started in our Ray cluster since the search by name. Others keep
            # the first handle that they get, and would never call it through Ray.
            self._find_by_name()
        if self._is_named(found[0]):
            with self._lock:
                self._apart.pop(server_id, None)
            return
        present = {one.process_key: one for one in as_seen_from_other_ray(found, endpoint)}
        with self._lock:
            previous = self._apart.get(server_id, {})
            self._apart[server_id] = present
        for process_key in present.keys() - previous.keys():
            self._introduce(present[process_key])

    def _forget_predecessors(self, server: Introduction) -> None:
        """Forget other ids at a server's address, since calls for them would reach that server."""
        with self._lock:
            for server_id, host in list(self._apart.items()):
                addresses = {one.address for one in host.values() if one.kind == "server"}
                if server_id != server.server_id and server.address in addresses - {""}:
                    del self._apart[server_id]

    def _find_by_name(self) -> None:
        """List the actors of our Ray cluster, forget those that are gone, and meet the new ones."""
        if (names := actor_names()) is None:
            return  # keep the servers that are already known
        own_ids = {introduction.server_id for introduction in self._ours()}
        with self._lock:
            self._known = {n: i for n, i in self._known.items() if n in names}
            new_names = sorted(names - set(self._known))
        self._meet([name for name in new_names if _is_of_others(name, own_ids)])

    def _meet(self, names: list[str]) -> None:
        """Ask the named actors for their introductions, all at once.

        The sooner the hosts know one another, the sooner they can survive the loss of the leader.
        """
        pending: dict[Any, tuple[str, Any]] = {}
        for name in names:
            try:
                handle = ray.get_actor(name, namespace="rayft")
            except Exception as error:
                log.info("cannot meet", name=name, error=repr(error))
                continue
            pending[handle.describe.remote()] = name, handle
        deadline = time.monotonic() + ANSWER_SECONDS_MAX
        while pending:
            seconds_left = max(0.0, deadline - time.monotonic())
            answered, silent = ray.wait(list(pending), num_returns=1, timeout=seconds_left)
            if not answered:
                log.info("cannot meet", names=[pending[call][0] for call in silent], error="silent")
                return
            name, handle = pending.pop(answered[0])
            try:
                described: Any = ray.get(answered[0])
            except Exception as error:
                log.info("cannot meet", name=name, error=repr(error))
                continue
            if described is not None:  # None means that the actor has not started yet
                other = Introduction.of(handle, described)
                with self._lock:
                    self._known[name] = other
                self._introduce(other)

    def _introduce(self, other: Introduction) -> None:
        """Introduce a newly found actor and this command's actors to one another."""
        if not other.group:
            self._ports.remember(other.server_id, other.endpoints)
        ours = self._ours()
        self._report(f"found {other.name}")
        self.tell(other, ours)
        for mine in ours:
            mine.handle.introduce.remote([other])


def _is_sought(
    server: Introduction,
    sought_id: int,
    members: Mapping[int, str],
    own_ids: set[int],
    checks_ports: bool,
) -> bool:
    """Whether a server that has answered is the sought member, and not another of that machine.

    A replacement has another id than a coordination file lists for its address. Once all hosts have
    moved, no log has their new addresses, and so replacements find one another only by address.
    """
    address = members[sought_id]
    if server.server_id != sought_id:
        return server.address == address and server.server_id not in own_ids
    return not checks_ports or parse_address(server.address)[1] == parse_address(address)[1]


def actor_names() -> set[str] | None:
    """The names of the database's actors in this Ray cluster; None if its head does not answer."""
    try:
        actors = ray.util.list_named_actors(all_namespaces=True)
    except Exception as error:  # Ray raises nothing more specific
        log.info("cannot look for other servers", error=repr(error))
        return None
    return {str(actor["name"]) for actor in actors if actor["namespace"] == "rayft"}


def _is_of_others(name: str, mine: set[int]) -> bool:
    """Whether an actor's name is that of a server or gateway with an id outside ``mine``."""
    kind, server_id = name.split("-")[:2]
    return int(server_id) not in mine and kind in ("server", "gateway")
