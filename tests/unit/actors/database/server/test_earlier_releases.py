"""Servers of this version on the log of an earlier release, and beside its servers."""

from types import SimpleNamespace

import pytest
from little_cluster import LittleCluster
from machines import Machines

from rayft.actors.base import formats
from rayft.actors.database.rpc.cluster_name import ClusterName
from rayft.actors.database.rpc.envelope import EnvelopeSealer
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.transport import OUTDATED
from rayft.actors.database.server.server_process import ServerProcess
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.log_commands import ClusterNamed, FormatRaised
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.actors.raft.messages import EntryKind
from rayft.actors.raft.ready import RefusalReason, Role, SoftState
from tests.support.make_request import Autocommit, make_request

pytestmark = pytest.mark.extended(needs="whole servers")

LAST = formats.OLDEST_PEER


def stopped_cluster(log_format):
    """Three stopped servers with 20 writes in a log of that format, and no snapshot."""
    with pytest.MonkeyPatch.context() as earlier_release:
        earlier_release.setattr(formats, "OLDEST_PEER", log_format)
        cluster = LittleCluster(newest_format=log_format)
        for _ in range(20):
            cluster.write("CREATE (:Before)")
        cluster.pass_time(1.0)
    for server in cluster.servers.values():
        server.die()
    cluster._settings = {"log_size_snapshot_threshold": 5}
    return cluster


def saved_formats(server):
    store = SnapshotStore(server.disk, read_only=True)
    return [store.meta(name).log_format for name in store.names()]


@pytest.mark.parametrize("log_format", [2, LAST - 1])
@pytest.mark.parametrize(("running", "raised_to"), [(3, formats.NEWEST), (2, LAST)])
def test_a_stopped_cluster_goes_on(log_format, running, raised_to):
    """Even if a server does not come back, and so never says what it reads."""
    cluster = stopped_cluster(log_format)
    servers = [server.start() for server in list(cluster.servers.values())[:running]]
    assert cluster.write("CREATE ({v: vector([1, 2], 2, FLOAT32)})").status is Status.DONE
    assert cluster.pass_time(
        10.0, lambda: {one.machine.replica.format for one in servers} == {raised_to}
    )
    for server in servers:
        assert cluster.pass_time(10.0, lambda one=server: bool(saved_formats(one)))
        server.die()
    for server in servers:
        server.start()
    assert cluster.leader().view().node_count == 21


def test_a_server_without_a_leader_leaves_an_old_directory_without_a_snapshot():
    cluster = stopped_cluster(LAST - 1)
    server = cluster.servers[1].start()
    cluster.pass_time(10.0)
    assert server.view().node_count >= 19 and saved_formats(server) == []


def test_a_follower_saves_a_log_that_a_leader_of_the_last_release_has_not_raised(monkeypatch):
    """That release counts a member that it has never seen as an older one."""
    cluster = stopped_cluster(LAST - 1)
    monkeypatch.setattr(EnvelopeSealer, "common_format", LAST - 1)
    for server_id in (1, 2):
        cluster.servers[server_id].start()
    follower = cluster.servers[3 - cluster.leader().id]
    assert cluster.pass_time(10.0, lambda: saved_formats(follower) == [LAST - 1])


def test_no_write_is_proposed_before_the_format_is_raised():
    """Not even if Raft has refused the leader's first proposal."""
    machines = Machines(1)
    leader, machines.term = machines.leader, 1
    machines.append((EntryKind.COMMAND, log_commands.encode(ClusterNamed("cd" * 16, LAST - 1))))
    machines.append((EntryKind.NOOP, b""))
    leader.machine.role_changed(SoftState(Role.LEADER, 1, 1))
    machines.feed()
    leader.send(make_request(Autocommit, "CREATE ()", id=1, term=1))
    leader.machine.run_pending()
    (raising,) = leader.proposals()
    leader.machine.proposal_refused(raising.token, RefusalReason.OVERLOADED)
    leader.machine.run_pending()
    assert leader.proposals() == []

    leader.machine.sweep(machines.now)
    machines.settle()
    kinds = [log_commands.class_of(entry.data) for entry in machines.log[2:]]
    assert kinds[:2] == [FormatRaised, None] and leader.take()[1].status is Status.DONE


@pytest.mark.parametrize(
    ("in_force", "who", "remedy"),
    [
        (LAST - 1, "this server", "stop all servers"),
        (LAST, "the newcomer", "install the version"),
    ],
)
def test_an_older_server_and_this_one_do_not_run_together(in_force, who, remedy):
    server, ended = ServerProcess(SimpleNamespace(server_id=1, group=0)), {}
    sender = EnvelopeSealer(1, 1, "")
    sender.format_in_force = in_force
    server._assembly = SimpleNamespace(
        sender=sender, server=SimpleNamespace(was_removed=lambda _: False)
    )
    server._cluster = lambda: ClusterName("")
    server._cluster_name = ""
    server._tell_decision = lambda *_, **__: None
    server._is_only_in_additional_groups = lambda _: False
    server._end = lambda *decision: ended.update({"this server": decision})
    server._refuse = lambda _, *decision: ended.update({"the newcomer": decision})
    server.introduce([Introduction("server", 2, 1, None, format=LAST - 1)])
    ((kind, text),) = ended.values()
    assert list(ended) == [who] and kind == OUTDATED and remedy in text
