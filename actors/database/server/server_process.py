"""The process of a Raft server: its threads, its data directory and its network transport.

``server_actor.py`` is the Ray actor around it, and ``assembly.py`` builds the components that need
neither Ray nor threads.

A thread keeps a ``watch`` call open to each peer. When a peer's process dies, the Raft core is told
at once (``PeerDown``), which is much faster than an election timeout. The process ends itself when
a thread fails, when the disk fails, or when its supervisor is gone.

Terms: an *introduction* is the record in which a process says who it is. The *gatekeeper*
(``hosts/gatekeeper.py``) keeps out processes of other clusters. A *suspect* is a peer whose data
directory seems rolled back (``hosts/rollbacks.py``). A *sweep* is one round of periodic work.
"""

import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import psutil
import ray
from msgspec import to_builtins
from ray.exceptions import RayError

from rayft.actors.database.execution.spill_files import SpillFiles
from rayft.actors.platform import driver_without_pandas  # noqa: F401  # before neo4j

# isort: split
from rayft.actors.base.addresses import ServerLocation
from rayft.actors.base.clock import next_round, server_clock
from rayft.actors.base.errors import (
    DirectoryRefused,
    DiskFailure,
    Diverged,
    EntryFailed,
    Outdated,
    Restart,
    RolledBack,
    ServerRemoved,
)
from rayft.actors.base.formats import (
    OLDEST_PEER,
    installed_version,
    outdated_text,
    skipped_text,
)
from rayft.actors.base.group_places import first_directory, group_directories
from rayft.actors.base.host_report import (
    APPLIED_INDEX,
    BUILDING_INDEX,
    CLUSTER_NAME,
    FOREIGN_SERVERS,
    QUARANTINES,
    START_PROBLEM,
    host_items,
)
from rayft.actors.base.installation import installation
from rayft.actors.base.logs import configure_logs, event_file, log
from rayft.actors.database.databases.catalog import Catalog
from rayft.actors.database.execution.algorithms import engine_with_tasks
from rayft.actors.database.execution.query_threads import SWITCH_INTERVAL_SECONDS, QueryThreads
from rayft.actors.database.hosts.gatekeeper import SILENT_SWEEPS_MAX, Gatekeeper, foreign_text
from rayft.actors.database.hosts.log_reports import stored_origin, with_log
from rayft.actors.database.hosts.replacement import Replacement
from rayft.actors.database.hosts.report import LogReport
from rayft.actors.database.morsels.threads import MorselThreads
from rayft.actors.database.readers.sizing import usable_cores
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.bridge import BridgeServer, bridge_secrets
from rayft.actors.database.rpc.channels import Channels
from rayft.actors.database.rpc.cluster_name import NO_NAME, ClusterName, speaks_for
from rayft.actors.database.rpc.envelope import lost_directory_text
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.peer_decisions import PeerDecisions
from rayft.actors.database.rpc.poller import Poller
from rayft.actors.database.rpc.ray_registry import uses_tls
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.rpc.requests import Request
from rayft.actors.database.rpc.shared_heartbeat import HeartbeatWriter
from rayft.actors.database.rpc.transport import LOST, OUTDATED, REMOVED, Transport
from rayft.actors.database.server.administration_server import (
    GatewayMet,
    PeerMet,
    PeerRefused,
)
from rayft.actors.database.server.assembly import Assembly
from rayft.actors.database.server.environment import ServerEnvironment
from rayft.actors.database.server.index_builds import IndexBuilds, begin_index_builds
from rayft.actors.database.server.info import (
    acknowledged,
    not_restarting,
    raft_info,
    restarting,
    server_status,
    storage_info,
)
from rayft.actors.database.server.mailbox import Mailbox
from rayft.actors.database.server.reader_launcher import ActorLauncher
from rayft.actors.database.server.secrets_watch import SecretsReport, SecretsWatch
from rayft.actors.database.server.server_loop import ServerLoop
from rayft.actors.database.server.server_settings import ServerSettings
from rayft.actors.database.server.wakeup_latency import measure_wakeup_latency
from rayft.actors.database.server.warm_up import warm_up
from rayft.actors.database.state_machine.events import NOBODYS_TOKEN
from rayft.actors.database.state_machine.without_graph.quarantine import repetition_text
from rayft.actors.database.storage.catalog_file import CatalogFile, stored_catalog
from rayft.actors.database.storage.data_directory import DataDirectory, removed_text
from rayft.actors.database.storage.incarnations_file import stored_last_seen
from rayft.actors.database.storage.start_records import (
    given_up_text,
    store_name,
    store_refusal,
    stored_name,
)
from rayft.actors.platform.oom_score import take_oom_score_of_parent
from rayft.actors.platform.process_memory import RealMemory, machine_bytes
from rayft.actors.raft.messages import PeerDown, TransferLeadership
from rayft.actors.raft.ready import Role
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY

EXIT_STATUS_FAILURE = 70  # sysexits.h: internal software error
EXIT_STATUS_RESTART = 75  # sysexits.h: temporary, try again
HANDOVER_POLL_SECONDS = 0.005
HANDOVER_TRIES = 4
SWEEP_SECONDS = 0.5
# How many sweeps a leaderless server waits before it gives way to a recovered cluster. That is
# longer than an election, and than the time for which a stopped foreign server is still reported.
GIVEN_UP_SWEEPS = 2 * SILENT_SWEEPS_MAX
# The timeout of the snapshot at shutdown. The supervisor waits somewhat longer (``supervisor.py``).
LAST_SNAPSHOT_SECONDS_MAX = 20.0


class ServerProcess:
    """One server with its threads and channels.

    ``start`` opens the server's directory and must be called first.

    The public methods are those of ``ServerActor``.
    """

    def __init__(self, settings: ServerSettings) -> None:
        self._settings = settings
        self._stopping = threading.Event()
        self._incarnation = 0
        self._has_ticked = False  # whether a tick has arrived as a Ray actor call
        self._exit_reason: dict[str, str] | None = None
        # The notice of this server's removal, kept until the catalog confirms the removal.
        self._removal = ""
        # The servers that were refused as removed, but may yet be added.
        self._refused_as_removed: dict[int, Introduction] = {}
        # The servers that seem rolled back.
        self._suspects: dict[int, Introduction] = {}
        self._refused_by: dict[int, str] = {}
        self._restart_wanted = threading.Event()
        self._host_report: dict[str, str] = {}
        self._is_asked_to_stop = False
        self._secrets = SecretsReport(0.0)  # replaced at each sweep
        # This host's servers of other groups, by group.
        self._servers_of_other_groups: dict[int, Introduction] = {}
        self._gatekeeper_thread = ThreadPoolExecutor(1, "meet")  # the gatekeeper's thread
        self._gatekeeper = Gatekeeper(
            self._name_in,
            self._admit,
            self._expel,
            self._in_gatekeeper_thread,
            lambda: self._cluster_name,
        )
        self._announced_cluster = NO_NAME
        self._accused_term = 0  # the last term in which this leader has sent suspects its evidence
        self._given_up_sweeps = 0  # for how long it has had no leader beside a recovered cluster

    # --- start and stop ---------------------------------------------------

    def start(self) -> dict[str, Any]:
        """Open the data directory, start the server's threads, and join the cluster.

        Returns what ``describe`` does, with a ``warning`` for the operator. If the directory cannot
        be used, or the server was removed from its cluster, it changes nothing, and returns
        ``{"refused": why, "removed": ...}``.
        """
        settings = self._settings
        configure_logs(Path(settings.directory) / "log" / "server.log", settings.server_id)
        take_oom_score_of_parent()
        sys.setswitchinterval(SWITCH_INTERVAL_SECONDS)
        try:
            self._open()
        except (DirectoryRefused, CorruptionError) as error:
            log.error("refused to start", reason=str(error))
            return {
                "refused": str(error),
                "removed": isinstance(error, ServerRemoved),
                # What the operating system has refused, such as a lock, may succeed later.
                "unfit": not isinstance(error.__cause__, OSError),
            }
        self._begin()
        return {**self._description(), "warning": self._assembly.log_damage}

    def _open_directory(self) -> None:
        settings = self._settings
        self._directory = DataDirectory.open(Path(settings.directory), settings.server_id)
        is_only_voter = settings.voters == (settings.server_id,)
        if is_only_voter and not self._directory.disk.root.exists("raft"):
            self._directory.begin_alone()
        # Only the first group's server stores a catalog in this file.
        self._catalog_file = CatalogFile(self._directory)
        first = first_directory(Path(settings.directory), settings.group)
        if settings.cluster_name and not settings.group:
            store_name(first, settings.cluster_name)
        self._cluster_name = settings.cluster_name or stored_name(first)
        self._first_ids = stored_catalog(first).cluster_ids
        self._origin = stored_origin(self._directory.path)
        self._ids_set_aside = self._directory.ids_before_recoveries()

    def _open(self) -> None:
        """Open the data directory, and build the server with its channels and transport."""
        settings = self._settings
        self._open_directory()
        self._poller = Poller()
        self._mailbox = Mailbox(self._poller.wake)
        launcher = ActorLauncher(
            settings.server_id,
            self._directory.disk.root,
            settings.queries,
            self._poller,
            lambda: self._channels,
        )
        self._channels = Channels(
            settings.server_id,
            self._mailbox,
            self._poller,
            lambda *kept: self._transport.reply(*kept),
            serve_reader=launcher.serve,
        )
        self._transport = Transport(
            settings.server_id,
            on_down=lambda peer: self._mailbox.post(PeerDown(peer)),
            on_unreachable=self._mailbox.unreachable,
            on_gateway_down=lambda gateway: self._assembly.forget_gateway(gateway),
            on_gateway_back=self._announce_again,
            channels=self._channels,
            dials=settings.transport == "sockets",
            group=settings.group,
            cluster=self._cluster,
        )
        self._query_threads = QueryThreads(self._fail, is_loop_busy=self._mailbox.is_busy)
        self._heartbeat = HeartbeatWriter(self._directory.path)
        environment = ServerEnvironment(
            run_reads=self._query_threads.submit,
            query_load=self._query_threads.load,
            usage=self._query_threads.usage,
            morsel_threads=MorselThreads(usable_cores()),
            fail=self._fail,
            pause=self._query_threads.pause,
            process_memory=RealMemory(),
            spill_files=SpillFiles(self._directory.path),
            log_query=event_file(self._directory.path / "log" / "query.log", settings.server_id),
            write_heartbeat=self._heartbeat.write,
            tell_unheard=self._transport.announce_unheard,
            tell_readers=self._transport.announce_readers,
            tell_health=self._transport.announce_health,
            probes_disk=True,
            written_bytes=lambda: self._directory.disk.written_bytes,
            removed=self._on_own_removal,
            dismiss=self._dismiss,
            new_engine=engine_with_tasks(),
            reader_launcher=launcher,
            cores=usable_cores(),
        )
        self._assembly = Assembly(
            settings, self._directory, self._transport, self._mailbox, environment, self._own_reply
        )
        self._repetition = repetition_text(self._directory.disk)
        pool = self._assembly.executor.memory
        SPARE_MEMORY.has_room, SPARE_MEMORY.may_fill_index = pool.can_spare, pool.may_fill_index
        if (machine := self._assembly.machine).has_graph:
            stored = self._assembly.snapshots.blocks.base
            default = machine.replica.databases.default
            machine.watch.started_with(stored.size)
            warm_up(stored, default, machine_bytes(), usable_cores(), time.monotonic)
            begin_index_builds(machine.replica.databases, time.monotonic)

    def _begin(self) -> None:
        """Start the server's threads, and listen for other processes."""
        self._index_builds = IndexBuilds(self._assembly.core.last_index)
        self._secrets_watch = SecretsWatch(self._settings.bolt_files)
        self._secrets = self._secrets_watch.report(time.time())
        self._query_threads.start()
        # The first four fields of the record name this incarnation.
        judge = self._assembly.rollbacks.own_last_seen()[:4]
        self._transport.decisions = PeerDecisions(judge, self._settings.command)
        self._transport.start()
        self._actor = ray.get_runtime_context().current_actor
        # The turn is not an actor method, because Ray would trace each call.
        turn = self._assembly.turn
        tick = self._send_tick
        self._loop = ServerLoop(self._mailbox, self._poller, turn, tick, self._fail, self._stopping)
        self._loop.start()
        threading.Thread(target=self._housekeeping, name="housekeeping", daemon=True).start()
        measure = partial(measure_wakeup_latency, self._assembly.health.host, self._stopping)
        threading.Thread(target=measure, name="pace", daemon=True).start()
        if uses_tls():
            # The bridge server calls this actor through Ray. An open call keeps that connection,
            # which could not be made after Ray's certificate has expired.
            self._actor.watch.remote()
        bridge_server = BridgeServer(
            self._actor,
            self.describe,
            self._transport.gateways,
            lambda: list(self._servers_of_other_groups.values()),
        )
        host = str(ray.util.get_node_ip_address())  # type: ignore[no-untyped-call]
        self._channels.listen(
            host, self._settings.channel_port, (bridge_server.serve, bridge_secrets)
        )
        self._incarnation = self._directory.identity.incarnation

    def stop(self, hand_over: bool = False) -> None:
        """Stop the server cleanly. All acknowledged writes are already durable.

        With ``hand_over`` a leader first transfers its leadership. It makes several attempts of
        one election timeout each, because a busy follower may be slow to take over.
        """
        log.info("stopping", hand_over=hand_over)
        self._is_asked_to_stop = True
        if hand_over:
            self._hand_over()
        if not self._stopping.is_set():  # else its threads may have ended
            self._assembly.machine_thread.save_before_end(LAST_SNAPSHOT_SECONDS_MAX)
        self._close()

    def _close(self) -> None:
        self._loop.stop()
        self._assembly.close()

    def _hand_over(self) -> None:
        """Transfer the leadership before a clean stop, if this server leads."""
        core = self._assembly.core
        term = core.term
        timeout_seconds = self._settings.election_timeout_max_ms / 1000
        for _ in range(HANDOVER_TRIES):
            if core.role is not Role.LEADER or core.membership.voters == (core.server_id,):
                return
            self._mailbox.post(TransferLeadership(NOBODYS_TOKEN))
            deadline = time.monotonic() + timeout_seconds
            # Wait to hear from the next leader, which by then has told the gateways, too.
            while time.monotonic() < deadline:
                if core.term > term and core.leader not in (0, core.server_id):
                    log.info("leadership transferred", leader=core.leader, term=core.term)
                    return
                time.sleep(HANDOVER_POLL_SECONDS)
        log.warning("nobody has taken the leadership over in time")

    def _end(self, kind: str, reason: str) -> None:
        """Stop the server permanently, because it must not take part in the cluster any more."""
        if self._exit_reason is not None:
            return
        log.error("this server must not take part any more", kind=kind, reason=reason)
        if kind == REMOVED:
            self._directory.mark_removed()
        self._exit_reason = {"kind": kind, "reason": reason}
        self._stopping.set()
        # Close in a separate thread, because the caller may be the server loop itself.
        threading.Thread(target=self._close, name="end", daemon=True).start()

    # ----------------------------------------------------------------- mailbox

    def deliver(self, data: bytes) -> None:
        self._mailbox.deliver(data)

    def tick(self) -> None:
        if not self._has_ticked:
            self._has_ticked = True
            log.info("ticks arrive as actor calls")
        self._mailbox.tick()

    def _send_tick(self) -> None:
        """Send this server a tick, over the same transport as its other messages."""
        if self._settings.transport == "ray":
            # Ray refuses the call if too many are waiting. The tick is then posted directly.
            with suppress(RayError):
                self._actor.tick.remote()
                return
        self._mailbox.tick()

    def submit(self, gateway: int, data: bytes, stream: int, number: int) -> None:
        self._mailbox.submit(gateway, data, stream, number)

    def introduce(self, newcomers: list[Introduction]) -> None:
        """Register new servers and gateways, replacing their older incarnations."""
        group = self._settings.group
        for one in newcomers:
            is_of_this_host = one.server_id == self._settings.server_id
            if one.kind == "gateway" or one.group == group or is_of_this_host:
                self._gatekeeper_thread.submit(self._gatekeeper.introduce, one).result()

    def _in_gatekeeper_thread(self, task: Callable[[], None]) -> None:
        """Have the gatekeeper's thread run a task. That may wait for the disk, so nobody waits."""

        def run() -> None:
            try:
                task()
            except Exception as error:
                self._fail(error)

        self._gatekeeper_thread.submit(run)

    def _cluster(self) -> ClusterName:
        """The cluster to which this server's directory belongs."""
        identity = self._directory.identity
        ids = identity.cluster_id, *identity.recovered_from
        # The family consists of the ids of the first group's log, from all places that have one.
        of_first = () if self._settings.group else ids
        name = ClusterName.of_family(
            of_first, self._first_ids, self._catalog_file.catalog.cluster_ids
        )
        return ClusterName(identity.cluster_id, identity.recovered_from, name.family)

    def _name_in(self, group: int) -> ClusterName:
        """The name with which those of a group's processes are compared."""
        own = self._cluster()
        if group != self._settings.group:
            return ClusterName(family=own.family)
        return own._replace(cluster_id=self._assembly.sender.name.cluster_id)

    def _admit(self, newcomer: Introduction) -> None:
        """Take up a server or gateway that the gatekeeper has found to be of this cluster."""
        if newcomer.kind == "server":
            self._meet_server(newcomer)
        elif newcomer.format >= OLDEST_PEER and self._transport.meet(newcomer):
            met = GatewayMet(newcomer.server_id, newcomer.address, newcomer.open, newcomer.key)
            self._mailbox.post(met)
            self._announce_again()

    def _expel(self, foreigner: Introduction) -> None:
        """Forget a process that has turned out to belong to another cluster."""
        self._transport.forget(foreigner)
        if (foreigner.kind, foreigner.group) == ("server", self._settings.group):
            self._tell_decision(foreigner, is_accepted=False)

    def _tell_decision(self, server: Introduction, *, is_accepted: bool) -> None:
        """Tell the gateways whether they may use a server. Runs in the gatekeeper's thread."""
        before = self._transport.decisions
        decisions = (
            before.accepting(server.incarnation_name)
            if is_accepted
            else before.refusing(server.incarnation_name)
        )
        if decisions != before:
            self._transport.decisions = decisions
            self._announce_again()

    def _review_cluster(self) -> None:
        """Judge the others again, and spread the news if this server has got its cluster."""
        self._in_gatekeeper_thread(self._gatekeeper.sweep)
        # A server that meets an older cluster must leave an identity that its release can read.
        if self._assembly.sender.format_in_force >= OLDEST_PEER and self._cluster().cluster_id:
            known_to_peers = self._gatekeeper.recovered_from(self._settings.group)
            earlier_ids = max(known_to_peers, self._ids_set_aside, key=len)
            with suppress(DiskFailure, OSError):  # a full disk may have room next time
                self._directory.remember_recoveries(earlier_ids)
        if (name := self._cluster()) != self._announced_cluster:
            self._announced_cluster = name
            self._announce_again()

    def _foreign_servers(self) -> list[str]:
        group = self._settings.group
        ours = self._name_in(group)
        return sorted({foreign_text(ours, one) for one in self._gatekeeper.foreign_servers(group)})

    def _end_if_given_up(self) -> None:
        """End a server that has no leader, while a former member runs the recovered cluster.

        With the next old directory that boots, it could be a majority of the cluster that was given
        up. One that has a leader stays, since the recovery may be the mistake.
        """
        core = self._assembly.core
        cluster_id = self._directory.identity.cluster_id
        member_addresses = {
            ServerLocation.of(one.address).address for one in core.membership.members
        }
        foreigners = [] if core.leader else self._gatekeeper.foreign_servers(self._settings.group)
        recovered_addresses = [
            one.address
            for one in foreigners
            if cluster_id in one.recovered_from and one.address in member_addresses - {""}
        ]
        self._given_up_sweeps = self._given_up_sweeps + 1 if recovered_addresses else 0
        if self._given_up_sweeps > GIVEN_UP_SWEEPS:
            reason = given_up_text(
                self._settings.server_id, self._directory.path, recovered_addresses[0]
            )
            store_refusal(self._directory.path, cluster_id, reason)
            self._end(LOST, reason)

    def _announce_again(self) -> None:
        """Announce the leader again, for a gateway that may have missed it."""
        self._assembly.announcer.announce_again()
        self._send_tick()

    def _meet_server(self, newcomer: Introduction) -> None:
        """Note a server of this host's other groups, or judge one of this group."""
        server_id = newcomer.server_id
        if newcomer.group != self._settings.group:
            if server_id == self._settings.server_id:
                self._servers_of_other_groups[newcomer.group] = newcomer
            return
        # A server that has been kept waiting may have turned out foreign meanwhile.
        if server_id != self._settings.server_id and self._gatekeeper.accepts(newcomer):
            self._tell_decision(newcomer, is_accepted=self._accept_or_refuse(newcomer))

    def _accept_or_refuse(self, newcomer: Introduction) -> bool:
        """Accept or refuse a server of this group, and return whether gateways may use it.

        The checks are, in order: whether it was removed, whether the two releases can work
        together, whether its directory was rolled back, and whether it has the directory that
        belongs to its id.
        """
        server_id = newcomer.server_id
        sender = self._assembly.sender
        if self._assembly.server.was_removed(server_id) and self._is_retired(server_id):
            self._refused_as_removed[server_id] = newcomer
            self._transport.refuse(newcomer, REMOVED, _removal_text(server_id))
            # A host outside this group only looks removed. Gateways bring it the catalog.
            return not newcomer.cluster_id or self._is_only_in_additional_groups(server_id)
        if max(newcomer.format, sender.format_in_force) < OLDEST_PEER:
            # The cluster's release is too old for this server, so it stops and the others go on.
            self._end(OUTDATED, skipped_text(server_id))
            return False
        if sender.is_outdated(newcomer.format):
            text = outdated_text(newcomer.format, sender.format_in_force)
            # The first group does not refuse a host that is a member of other groups only. That
            # would stop all servers of the host, although their groups may still use the older
            # format.
            if not self._settings.group and self._is_only_in_additional_groups(server_id):
                return True
            self._refuse(newcomer, OUTDATED, text)
            return False
        incarnation = newcomer.incarnation
        directory = newcomer.directory
        if evidence := self._assembly.check_incarnation(
            server_id, directory, incarnation, newcomer.starts
        ):
            self._suspects[server_id] = newcomer
            with suppress(RayError):
                newcomer.handle.deliver.remote(sender.label(evidence))
            return False
        self._suspects.pop(server_id, None)
        objection = sender.objection(server_id, incarnation, directory, newcomer.cluster_id)
        if not objection:
            if self._transport.meet(newcomer):
                place = ServerLocation(newcomer.address, directory)
                met = PeerMet(
                    server_id,
                    incarnation,
                    place,
                    newcomer.peers,
                    newcomer.format,
                    newcomer.version,
                    newcomer.witness,
                    newcomer.zone,
                    newcomer.installation,
                    newcomer.cluster_size,
                )
                self._mailbox.post(met)
        elif sender.has_wrong_directory(server_id, directory):
            self._refuse(newcomer, LOST, lost_directory_text(server_id))
        return not objection

    def _review_suspects(self) -> None:
        """Meet the suspects again that are pardoned, and all of them as a new leader.

        Only a leader's evidence retires a suspect that has gone on.
        """
        term = self._assembly.replica.leading_term
        is_new_leader = term > self._accused_term
        self._accused_term = max(term, self._accused_term)
        for suspect in list(self._suspects.values()):
            identity = suspect.server_id, suspect.directory, suspect.incarnation
            if is_new_leader or self._assembly.rollbacks.admits(*identity):
                self._suspects.pop(suspect.server_id, None)
                self._meet_server(suspect)

    def _is_only_in_additional_groups(self, host: int) -> bool:
        catalog = self._catalog_file.catalog
        is_member = self._assembly.core.membership.get(host) is not None
        return not is_member and any(host in group.servers for group in catalog.additional_groups)

    def _refuse(self, newcomer: Introduction, kind: str, reason: str) -> None:
        """Tell a server why it must not take part, and note that for SHOW SERVERS."""
        self._transport.refuse(newcomer, kind, reason)
        self._mailbox.post(PeerRefused(newcomer.server_id, f"a server is refused: {reason}"))

    def refused(self, by: int, kind: str, reason: str, cluster: ClusterName) -> None:
        """Handle this server's rejection by server ``by``. ``transport.py`` defines ``kind``."""
        if self._incarnation == 0 or self._stopping.is_set():
            return
        if not speaks_for(self._name_in(self._settings.group), cluster):
            return
        if self._assembly.is_in_majority and by != self._assembly.core.leader:
            # The majority takes this server, and only its leader speaks for it.
            log.warning("a refusal is ignored", by=by, kind=kind, reason=reason)
            return
        is_outside = self._catalog_file.catalog.version and not self._assembly.sender.cluster_id
        # Ignore the refusal if this server never was a member. It only looks removed because a
        # server with a higher id has been added.
        if kind == REMOVED and is_outside:
            return
        if kind == REMOVED and not self._is_retired(self._settings.server_id):
            self._removal = reason
            return
        log.error("refused", by=by, kind=kind, reason=reason)
        self._refused_by[by] = reason
        if kind == LOST and not self._settings.group:  # an additional group may add this id again
            store_refusal(self._directory.path, self._directory.identity.cluster_id, reason)
        if kind in (REMOVED, LOST, OUTDATED):
            self._end(kind, reason)

    def describe(self) -> dict[str, Any] | None:
        """The fields of this server's ``Introduction``; ``None`` before it has started."""
        return self._description() if self._incarnation else None

    def _description(self) -> dict[str, Any]:
        return {
            "kind": "server",
            "server_id": self._settings.server_id,
            "incarnation": self._incarnation,
            "address": self._settings.address,
            "directory": self._directory.identity.directory,
            **self._cluster()._asdict(),
            "peers": tuple(self._assembly.sender.known_directories.items()),
            "format": self._settings.newest_format,
            "version": installed_version(),
            "witness": self._assembly.is_witness,
            "endpoints": self._channels.endpoints,
            "secret": self._channels.secret,
            "pid": os.getpid(),
            "pulse": self._heartbeat.path,
            "group": self._settings.group,
            "zone": self._settings.zone,
            "starts": self._assembly.rollbacks.incarnations,
            "installation": installation(),
            "cluster_size": self._settings.cluster_size,
            "command": self._settings.command,
            "cluster_name": self._cluster_name,
        }

    def offer_id(self, listed_id: int, address: str, cluster_size: int, highest: int) -> int | str:
        """Offer an empty host an unused server id, or return a text if it must wait."""
        if not self._incarnation or self._stopping.is_set() or self._settings.group:
            return ""
        hosts = (host for group in self._catalog_file.catalog.groups for host in group.servers)
        asker = Replacement(listed_id, address, cluster_size)
        return self._assembly.administrator.offer_id(asker, [highest, *hosts])

    def watch(self) -> dict[str, str] | None:
        """Block until the server stops; return why it must not restart, or None."""
        self._stopping.wait()
        return self._exit_reason

    def restart_wanted(self, has_declined: bool = False) -> None:
        """Block until an operator asks for this server's restart (``RESTART SERVER``).

        ``has_declined`` says that the supervisor has not carried out the last request.
        """
        if has_declined:
            self._restart_wanted.clear()
        self._restart_wanted.wait()

    def gateway_silent(self, name: str) -> None:
        self._assembly.record_silent_gateway(name)

    def report_host(self, report: dict[str, str]) -> None:
        self._host_report = report

    def status(self) -> dict[str, Any] | None:
        """The server's status for the supervisor and the handle; ``None`` unless it runs."""
        if not self._incarnation or self._exit_reason is not None:
            return None
        status = server_status(self._assembly, self._refused_by)
        catalog = self._catalog_file.catalog
        status["stopping"] = self._is_asked_to_stop or self._restart_wanted.is_set()
        is_due = self._secrets.needs_restart and not self._start_problem()
        status["needs_restart"] = is_due or bool(self._host_report.get("wants_restart"))
        status[FOREIGN_SERVERS] = self._foreign_servers()
        status[CLUSTER_NAME] = self._cluster_name
        status["sightings"] += self._last_seen_in_additional_groups()
        status["log"] = to_builtins(self._log_report())
        status["is_witness"] = self._assembly.is_witness
        status[BUILDING_INDEX] = BUILDING_INDEX in dict(self._progress_items())
        if self._host_report:
            status["host"] = self._host_report
        return status | {"catalog": catalog.encode()} if catalog.version else status

    def _log_report(self) -> LogReport:
        identity = self._directory.identity
        report = LogReport(
            identity.server_id,
            self._settings.group,
            str(self._directory.path.absolute()),
            cluster_id=self._assembly.sender.cluster_id,
            recovered_from=identity.recovered_from,
            leader=self._assembly.core.leader,
            origin=self._origin,
            is_recoverable=self._assembly.machine.has_graph or self._assembly.is_witness,
        )
        return with_log(report, self._assembly.core.log)

    def _last_seen_in_additional_groups(self) -> list[tuple[Any, ...]]:
        """Return the last-seen records of this host's servers in the additional groups.

        A starting host asks only the server of the first group.
        """
        additional = {} if self._settings.group else group_directories(self._directory.path)
        return [tuple(seen) for one in additional.values() for seen in stored_last_seen(one)]

    def _start_problem(self) -> str:
        return self._secrets.start_problem or self._host_report.get(START_PROBLEM, "")

    def _progress_items(self) -> list[tuple[str, Any]]:
        """How far this server has applied its log, and built the indexes of those entries."""
        applied = self._assembly.core.applied_index
        builds = self._index_builds.storage_items(self._assembly.replica.databases, applied)
        return [(APPLIED_INDEX, applied), *builds]

    # ----------------------------------------------------------------- threads

    def _housekeeping(self) -> None:
        """Run the thread for periodic work. It ends the process if the supervisor is gone."""
        while not self._stopping.wait(_seconds_to_sweep()):
            self._assembly.sweep()
            self._channels.sweep()
            self._review_cluster()
            self._in_gatekeeper_thread(self._review_suspects)
            self._end_if_given_up()
            self._transport.forget_replaced(self._is_replaced)
            self._secrets = self._secrets_watch.report(time.time())
            if self._index_builds.is_starting:
                # Called for its side effect: it notices when the index builds of the start are
                # over.
                self._progress_items()
            if not self._settings.group:
                self._follow_catalog()
            if not psutil.pid_exists(self._settings.supervisor_pid):
                log.warning("the supervisor is gone: stopping")
                os._exit(0)

    def _fail(self, error: BaseException) -> None:
        """End the process after a thread or the disk has failed. A restart recovers from disk."""
        if isinstance(error, Outdated):
            self._end(OUTDATED, str(error))
            return
        if isinstance(error, Restart | EntryFailed | Diverged):
            with suppress(DiskFailure):  # if this fails, the supervisor reports the server as dead
                self._directory.note_restart(str(error))
        if isinstance(error, RolledBack):
            self._end(LOST, str(error))
            return
        if isinstance(error, Restart):
            log.warning("starting again", reason=str(error))
            os._exit(EXIT_STATUS_RESTART)
        log.critical("server failed", error=repr(error), exc_info=error)
        os._exit(EXIT_STATUS_FAILURE)

    # ----------------------------------------------------------------- callbacks

    def _is_retired(self, server_id: int) -> bool:
        """Whether the catalog confirms the removal of a server that the log considers removed.

        The log treats every non-member up to the highest used id as removed, but with groups any
        host may still join. A server of a group other than the first is never retired here: its
        supervisor ends it.
        """
        listed = self._catalog_file.catalog.groups[0].servers
        return not self._settings.group and server_id not in listed

    def _is_replaced(self, peer: Introduction) -> bool:
        """Whether a server was removed, and a member has its address now."""
        if not (peer.address and self._assembly.server.was_removed(peer.server_id)):
            return False
        members = self._assembly.core.membership.members
        return any(ServerLocation.of(one.address).address == peer.address for one in members)

    def _dismiss(self, peer: int) -> None:
        if self._is_retired(peer):
            self._transport.dismiss(peer, _removal_text(peer))

    def _on_own_removal(self) -> None:
        """Handle the news that this server has applied its own removal."""
        self._removal = removed_text(self._settings.server_id, self._settings.directory)
        self._end_if_removed()

    def _end_if_removed(self) -> None:
        if self._removal and self._is_retired(self._settings.server_id):
            self._end(REMOVED, self._removal)

    def _follow_catalog(self) -> None:
        """Store the newest catalog of groups, and act on the removals that it decides."""
        with suppress(DiskFailure, OSError):  # a full disk may have room next time
            self._catalog_file.keep(self._assembly.replica.databases.directory.catalog)
        self._catalog_file.remove_dropped()
        self._end_if_removed()
        for server_id in [
            one for one in list(self._refused_as_removed) if not self._is_retired(one)
        ]:
            self._in_gatekeeper_thread(
                partial(self._meet_server, self._refused_as_removed.pop(server_id))
            )

    def _own_reply(self, request: Request) -> Reply:
        """Answer a request about this server itself, such as SHOW STORAGE INFO."""
        if isinstance(request, requests.RaftInfo):
            return raft_info(request, self._assembly.core, self._assembly.replica)
        if isinstance(request, requests.KeepCatalog):
            self._catalog_file.keep(Catalog.decode(request.catalog))
            return acknowledged(request, list(map(str, self._catalog_file.dropped_directories())))
        server_id = self._settings.server_id
        machine = self._assembly.machine
        if isinstance(request, requests.Restart):
            if problem := self._start_problem():
                return not_restarting(request, server_id, problem)
            log.info("an operator wants a restart")
            self._restart_wanted.set()
            return restarting(request, server_id)
        findings = {
            CLUSTER_NAME: self._cluster_name,
            FOREIGN_SERVERS: self._foreign_servers(),
            QUARANTINES: self._repetition,
        }
        return storage_info(
            request,
            machine,
            self._directory,
            self._assembly.fleet,
            [
                *self._assembly.health.storage_items(),
                *host_items({**self._host_report, START_PROBLEM: self._start_problem()}),
                *self._progress_items(),
                *self._secrets.storage_items(),
                *((item, value) for item, value in findings.items() if value),
            ],
        )


def _seconds_to_sweep() -> float:
    now = server_clock()
    return next_round(now + SWEEP_SECONDS / 2, SWEEP_SECONDS) - now


def _removal_text(server_id: int) -> str:
    return removed_text(server_id, "the directory where it was")
