"""A server's disk is put back to a snapshot.

All other runs test the opposite: they fail if a crash, a power cut or damage retires a server.
"""

from copy import deepcopy
from dataclasses import replace
from random import Random

import pytest

from tests.servers.simulation.simulation import Options, World, _be_silent, _tuned
from tests.servers.simulation.swarm import Swarm
from tests.servers.simulation.world import US

pytestmark = pytest.mark.extended(needs="generated cases")


@pytest.fixture
def world():
    _be_silent()
    swarm = replace(Swarm.draw(Random(1)), servers=3, witness=False, upgrades=False, faults=())
    world = World(1, Options(swarm=swarm))
    with _tuned(swarm):
        world.nemesis.heal()
        for host in world.hosts.values():
            host.start()
        world.open_gateway(1)
        write(world)
        yield world
    world.loop.close()


def wait(world, seconds):
    world.scheduler.run(world.scheduler.now_us + int(seconds * US))


def write(world):
    before = world.checks.committed_index
    world.clients.probe()
    assert world.scheduler.run(world.scheduler.now_us + 20 * US, world.clients.quiet)
    assert world.checks.committed_index > before
    wait(world, 0.6)


def leader_first(world):
    return sorted(
        world.hosts.values(), key=lambda host: host.id != host.process.assembly.core.leader
    )


def stop(host):
    host.down = True
    host.lose_power("stopped")


def start(host):
    host.down = False
    host.start()


def restore(world, host, snapshot):
    stop(host)
    host.disk._files = deepcopy(snapshot)
    host.is_rolled_back = True
    del world.checks._shadows[host.id]  # which would report the broken promises


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("seen", "unseen"), [(2, 0), (1, 0), (1, 3)])
def test_a_server_that_is_behind_knows_the_lost_starts(world, seen, unseen):
    leader, restored, behind = leader_first(world)
    snapshot = deepcopy(restored.disk._files)
    for _ in range(seen):
        stop(restored)
        start(restored)
        wait(world, 0.7)
    stop(behind)
    write(world)
    stop(leader)
    restore(world, restored, snapshot)
    for _ in range(unseen):
        start(restored)
        stop(restored)
    start(restored)
    start(behind)
    wait(world, 2)
    assert f"REPLACE SERVER {restored.id} BY" in restored.refused
    assert "rolled-back" in restored.disk.paths()
    start(leader)
    world._converge("without the restored server")


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("victim", "absent"), [(0, 1), (1, 0), (1, 2)])
def test_each_peer_knows_the_lost_entries_after_a_power_cut(world, victim, absent):
    hosts = leader_first(world)
    snapshot = deepcopy(hosts[victim].disk._files)
    write(world)
    wait(world, 3)
    for host in hosts:
        stop(host)
    restore(world, hosts[victim], snapshot)
    peer = hosts[3 - victim - absent]
    start(peer)
    start(hosts[victim])
    wait(world, 1)
    assert "restored from a snapshot" in hosts[victim].refused
    assert peer.process.assembly.administrator.met[hosts[victim].id].note == hosts[victim].refused


@pytest.mark.sampled(1)
@pytest.mark.parametrize("harm", ["nothing", "flip", "remove"])
def test_a_copy_of_the_last_state_and_a_late_introduction_are_harmless(world, harm):
    leader, moved, _ = leader_first(world)
    former = moved.process
    stop(moved)
    if harm != "nothing":
        getattr(moved.disk, harm)("starts")
    write(world)
    restore(world, moved, moved.disk._files)
    start(moved)
    wait(world, 0.2)
    # The bridge delivers to whichever process has the port now.
    former.deliver = moved.process.deliver
    leader.process.meet(former)
    world._converge("after the move")
    assert not moved.refused
    assert not leader.process.assembly.administrator.met[moved.id].note
