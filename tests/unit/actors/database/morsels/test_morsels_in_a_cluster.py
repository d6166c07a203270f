"""Morsels of one read on all servers: at one log index, and whatever is lost meanwhile.

Everything runs in one thread. Time passes in the cluster while a statement waits for a note.
"""

from collections import deque
from functools import partial
from queue import Empty
from random import Random

import pytest
from reader_cluster import ReaderCluster, rows_of

from rayft.actors.database.morsels import coordinator, exchange, helper, relay
from rayft.actors.database.morsels.threads import MorselThreads
from rayft.actors.database.readers import fleet
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.replies import Status
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.graph.cypher.statements import parallel_execution
from tests.support.make_request import Autocommit

pytestmark = pytest.mark.extended(needs="whole servers")

NODES = 600
ALL = "CYPHER runtime=parallel "
# Every write changes all nodes, so morsels on different states would give several rows.
READ = "MATCH (a:A) WHERE a.i >= 0 RETURN a.version AS version, sum(a.i) AS total"
TOTAL = sum(range(NODES))
WRITE = "MATCH (a:A) SET a.version = a.version + 1"


class _OneAtATime:
    """A pool of threads that runs one task whenever time passes."""

    def __init__(self, cluster, is_alive):
        self.tasks, self.is_alive = deque(), is_alive
        cluster.pools.append(self)

    def submit(self, task, *arguments):
        self.tasks.append(partial(task, *arguments))


def _counted_run(self, read, root, morsel, run=helper.Helper._run):
    self.morsel_count += not read.is_dropped
    run(self, read, root, morsel)


class MorselsCluster(ReaderCluster):
    """``meanwhile`` is called with the number of each step of time for which a statement waits."""

    def __init__(self, monkeypatch, size=3, readers=0, **settings):
        self.pools, self.steps, self.meanwhile = [], 0, lambda step: None
        for module in (coordinator, exchange):
            monkeypatch.setattr(module, "SimpleQueue", partial(_Inbox, self))
        monkeypatch.setattr(helper.Helper, "morsel_count", 0, raising=False)
        monkeypatch.setattr(helper.Helper, "_run", _counted_run)
        super().__init__(size, readers, **settings)
        self.write(f"UNWIND range(0, {NODES - 1}) AS i CREATE (:A {{i: i, version: 0}})")
        self.pass_time(0.6)

    def morsel_threads(self, is_alive):
        return MorselThreads(2, lambda *_: _OneAtATime(self, is_alive))

    def further_surroundings(self, server):
        threads = self.morsel_threads(lambda: server.alive)
        return {**super().further_surroundings(server), "morsel_threads": threads}

    def wait(self, is_ready):
        self.settle()
        if not is_ready():
            self.steps += 1
            self.meanwhile(self.steps)
            for pool in self.pools:
                if pool.tasks and pool.is_alive():
                    pool.tasks.popleft()()
            self.pass_time(0.01)

    def follower(self):
        return next(server for server in self.servers.values() if not server.leads)

    def read(self, server, text, **fields):
        """The reply to a read of a server's own graph."""
        fields = {"read_only": True, "staleness_ms_max": requests.ANY_STALENESS, **fields}
        return self.answer(self.send(server, Autocommit, text, **fields))

    def profiled(self, server, text=READ):
        """The rows of a read, and the number of morsels that each server has run."""
        reply = self.read(server, f"{ALL}PROFILE {text}")
        plan = unpack(reply.tail[4:-2], 0, RESULTS)[0]["profile"]
        morsels = {}
        while not plan["operatorType"].startswith("Gather"):
            plan = plan["children"][0]
        for worker, each in plan["args"]["Workers"].items():
            name = worker if worker.startswith("server") else "here"
            morsels[name] = morsels.get(name, 0) + each["Parts"]
        return rows_of(reply), morsels

    def held(self):
        helpers = [
            server.assembly.morsels.helper for server in self.servers.values() if server.alive
        ]
        return sum(len(each._reads) for each in helpers)


class _Inbox:
    def __init__(self, cluster):
        self._cluster, self._items = cluster, deque()
        self.put = self._items.append

    def get(self, timeout):
        if timeout and not self._items:
            self._cluster.wait(lambda: self._items)
        return self.get_nowait()

    def get_nowait(self):
        if not self._items:
            raise Empty
        return self._items.popleft()


@pytest.fixture
def cluster(monkeypatch):
    return MorselsCluster(monkeypatch)


@pytest.fixture
def always_long(monkeypatch):
    monkeypatch.setattr(parallel_execution.ParallelExecution, "_may_pay", lambda *_: True)
    monkeypatch.setattr(parallel_execution._SpeedupTrial, "judge", lambda *_: None)


def _others(cluster, server):
    return {f"server {other}" for other in cluster.servers if other != server.id}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_each_server_runs_a_third_of_the_morsels(cluster, role):
    server = getattr(cluster, role)()
    rows, morsels = cluster.profiled(server)
    assert rows == [[0, TOTAL]] and set(morsels) == {"here", *_others(cluster, server)}
    assert all(0.3 < count / sum(morsels.values()) < 0.37 for count in morsels.values()), morsels
    assert not cluster.held()


def test_other_servers_are_not_asked_without_the_option(cluster, always_long):
    assert rows_of(cluster.read(cluster.leader(), READ)) == [[0, TOTAL]] and cluster.steps
    assert not any(
        server.assembly.morsels.helper.morsel_count for server in cluster.servers.values()
    )


def test_a_follower_that_is_behind_moves_to_a_state_that_all_have(cluster):
    leader, behind = cluster.leader(), cluster.follower()
    behind.cut = True
    cluster.write(WRITE)
    behind.cut = False

    def write(step):
        cluster.send(leader, Autocommit, WRITE if step < 12 else "RETURN 1")

    cluster.meanwhile = write
    ((version, total),), morsels = cluster.profiled(behind)
    assert version >= 1 and total == TOTAL and set(morsels) == {"here", *_others(cluster, behind)}
    assert rows_of(cluster.read(leader, READ))[0][0] > version


def test_a_later_statement_keeps_its_state_though_no_other_server_has_it(cluster):
    leader = cluster.leader()
    began = cluster.send(leader, requests.Begin, "RETURN 1", read_only=True)
    cluster.answer(began)
    cluster.write(WRITE)
    cluster.pass_time(0.6)
    reply = cluster.answer(cluster.send(leader, requests.Run, ALL + READ, transaction=began))
    assert rows_of(reply) == [[0, TOTAL]]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("fault", ["cut", "restart"])
def test_the_morsels_of_a_lost_server_run_elsewhere(cluster, fault):
    leader, lost = cluster.leader(), cluster.follower()

    def fail(step):
        if step == 10 and fault == "cut":
            lost.cut = True
        elif step == 10:
            cluster.pools[lost.id - 1].tasks.clear()
            lost.die()
            lost.start()

    cluster.meanwhile = fail
    rows, morsels = cluster.profiled(leader)
    assert rows == [[0, TOTAL]] and morsels[f"server {lost.id}"] > 0
    assert fault == "restart" or morsels[f"server {lost.id}"] < morsels["here"] / 4


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(3))
def test_notes_may_be_lost_and_doubled(cluster, monkeypatch, seed):
    random, deliver = Random(seed), relay.Relay.deliver
    for server in cluster.servers.values():

        def unreliable(note, own=server.assembly.relay):
            for _ in range(random.choice((0, 1, 1, 1, 1, 1, 2))):
                deliver(own, note)

        monkeypatch.setattr(server.assembly.server, "_on_morsel_message", unreliable)
    rows, morsels = cluster.profiled(cluster.leader())
    assert rows == [[0, TOTAL]] and len(morsels) == 3


def test_rows_that_would_crowd_out_raft_are_not_sent(cluster, monkeypatch):
    monkeypatch.setattr(relay, "BURST_BYTES", 10)
    rows, morsels = cluster.profiled(cluster.leader())
    assert rows == [[0, TOTAL]] and set(morsels) == {"here"}


def test_a_terminated_statement_stops_its_morsels_everywhere(cluster):
    leader = cluster.leader()

    def terminate(step):
        if step == 5:
            (transaction,) = leader.assembly.executor.transactions.all()
            assert cluster.held() == 2
            cluster.send(leader, requests.Terminate, names=[transaction.name])

    cluster.meanwhile = terminate
    reply = cluster.read(leader, ALL + READ)
    assert reply.status is Status.FAILED and b"Terminated" in reply.head and not cluster.held()
    counts = [server.assembly.morsels.helper.morsel_count for server in cluster.servers.values()]
    assert any(pool.tasks for pool in cluster.pools)
    for pool in cluster.pools:
        while pool.tasks:
            pool.tasks.popleft()()
    assert counts == [
        each.assembly.morsels.helper.morsel_count for each in cluster.servers.values()
    ]


def test_a_helper_drops_the_state_of_a_silent_coordinator(cluster, monkeypatch):
    monkeypatch.setattr(helper, "SILENT_SECONDS", 1.0)
    server = cluster.follower()
    cluster.meanwhile = lambda step: setattr(server, "cut", step >= 5)
    assert rows_of(cluster.read(server, ALL + READ)) == [[0, TOTAL]]
    cluster.pass_time(1.1)
    assert not cluster.held()


def _morsels_of_readers(cluster):
    readers = [one for server in cluster.servers.values() for one in cluster.readers(server)]
    return [one.reader.morsels.helper.morsel_count for one in readers]


def test_the_readers_of_all_servers_take_the_morsels_while_others_write(monkeypatch):
    cluster = MorselsCluster(monkeypatch, readers=2)
    leader = cluster.leader()
    cluster.meanwhile = lambda step: cluster.send(leader, Autocommit, WRITE)
    ((_, total),), morsels = cluster.profiled(cluster.follower())
    names = {f"server {server} reader {reader}" for server in (1, 2, 3) for reader in (1, 2)}
    assert (
        total == TOTAL
        and set(morsels) == names
        and max(morsels.values()) - min(morsels.values()) < 3
    )


def test_the_morsels_of_a_reader_that_dies_run_elsewhere(monkeypatch):
    cluster = MorselsCluster(monkeypatch, size=1, readers=3)
    server = cluster.leader()
    victim = cluster.readers(server)[0]
    cluster.meanwhile = lambda step: step == 5 and victim.kill()
    rows, morsels = cluster.profiled(server)
    assert rows == [[0, TOTAL]] and 0 < morsels["server 1 reader 1"] < 6


@pytest.mark.sampled(1)
@pytest.mark.parametrize("read_only", [True, False])
def test_a_long_read_in_a_reader_is_shared_by_the_readers_of_its_server(
    monkeypatch, always_long, read_only
):
    cluster = MorselsCluster(monkeypatch, readers=3)
    server = cluster.leader()
    assert cluster.begin(server, read_only=read_only).run(READ) == [[0, TOTAL]]
    helping = [count > 0 for count in _morsels_of_readers(cluster)]
    own = helping[3 * server.id - 3 : 3 * server.id]
    assert sum(own) == sum(helping) == 2


def test_a_reader_that_is_ahead_takes_no_morsels(monkeypatch, always_long):
    cluster = MorselsCluster(monkeypatch, size=1, readers=2)
    transaction = cluster.begin(cluster.leader(), read_only=True)
    transaction.run("RETURN 1")
    cluster.write(WRITE)
    cluster.pass_time(0.2)
    assert transaction.run(READ) == [[0, TOTAL]] and _morsels_of_readers(cluster) == [0, 0]


def test_a_transaction_in_write_mode_is_divided_until_it_writes(cluster):
    leader = cluster.leader()
    helpers = [server.assembly.morsels.helper for server in cluster.servers.values()]
    cluster.meanwhile = lambda step: step < 4 and cluster.send(leader, Autocommit, "CREATE (:B)")
    transaction = cluster.begin(leader)
    assert transaction.run(ALL + READ) == [[0, TOTAL]]
    counts = [each.morsel_count for each in helpers]
    assert sum(count > 0 for count in counts) == 2
    transaction.run(WRITE)
    assert transaction.run(ALL + READ) == [[1, TOTAL]]
    assert counts == [each.morsel_count for each in helpers]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("cores", "free_mib", "started"), [(2, 9_000, 0), (8, 9_000, 5), (64, 1_200, 3)]
)
def test_a_read_of_over_a_second_has_readers_started(monkeypatch, cores, free_mib, started):
    monkeypatch.setattr(relay, "LONG_SECONDS", 0.1)
    monkeypatch.setattr(fleet.Fleet, "_free_bytes", lambda _: free_mib << 20)
    cluster = MorselsCluster(monkeypatch, size=1, readers=None, cores=cores)
    server = cluster.leader()
    assert len(cluster.readers(server)) == min(started, 1)
    assert rows_of(cluster.read(server, ALL + READ)) == [[0, TOTAL]]
    cluster.pass_time(2.0)
    assert len(cluster.readers(server)) == started


def test_no_further_readers_are_started_once_a_read_has_ended(monkeypatch):
    monkeypatch.setattr(relay, "LONG_SECONDS", 0.1)
    monkeypatch.setattr(fleet, "STARTED_AT_ONCE_MAX", 1)
    cluster = MorselsCluster(monkeypatch, size=1, readers=None, cores=64)
    server = cluster.leader()
    cluster.read(server, ALL + READ)
    cluster.pass_time(fleet.GOES_ON_SECONDS)
    started = len(cluster.readers(server))
    cluster.pass_time(1.0)
    assert 1 < started == len(cluster.readers(server)) < 20
