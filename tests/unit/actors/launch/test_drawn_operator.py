"""Draws what operators do to hosts and volumes, and checks three promises after each step.

1. No host serves without a write that it or its cluster has acknowledged, apart from what a
   recovery has declared lost.
2. A healthy majority takes writes, and with ``--replace_if_empty`` gets its lost members back.
3. ``status`` succeeds only if all is well, which includes that a power cut would do no harm.

Each rule of the start is also taken out in turn, and some sequence must then break a promise. A
failure names its seed and its steps; ``play(seed)`` repeats it.
"""

import random
from copy import deepcopy
from dataclasses import replace

import pytest
from hosts_model import Log, Machine, World, listing
from msgspec import structs

from rayft.actors.base.config import Coordination, Member
from rayft.actors.launch import group_plans, start_decision
from rayft.actors.launch.start_decision import Refuse, Start, decide

pytestmark = pytest.mark.extended(needs="generated cases")

SEEDS = 400
STEPS = 14


class Broken(AssertionError):
    """A promise is broken."""


class Operator:
    def __init__(self, seed):
        self.rng = rng = random.Random(seed)
        replaces = rng.random() < 0.75
        self.begins_alone = rng.random() < 0.3
        self.wants_groups = rng.random() < 0.5
        self.forgets_volumes = rng.random() < 0.15  # the hosts' homes are read-only
        if self.begins_alone:
            machines = [Machine(1, listing(1), replaces)]
            machines += [Machine(one, listing(1, one), replaces, joins=True) for one in (2, 3)]
        else:
            machines = [Machine(one, listing(1, 2, 3), replaces) for one in (1, 2, 3)]
        self.world = World(machines)
        self.world.interrupts_founding = not self.begins_alone and rng.random() < 0.1
        self.shelf = {one.number: [] for one in machines}  # the volumes that were taken out
        self.snapshots = {}
        self.story = [f"replaces={replaces} begins_alone={self.begins_alone}"]

    def some(self):
        """One host, or often two, or all."""
        return self.rng.sample(list(self.world), self.rng.choice([1, 1, 1, 2, 2, 3]))

    def boot(self, machines):
        for machine in machines:
            machine.boot(delay=self.rng.randrange(2))
            machine.knows_volume &= not self.forgets_volumes

    def step(self):
        steps = [self.reboot, self.lose_volumes, self.return_volumes, self.recover, self.mend] * 2
        steps += [self.switch_off, self.delay_volumes, self.mount, self.swap_volumes]
        steps += [self.partition, self.partition, self.start_copy, self.restore_snapshots]
        step = self.rng.choice(steps)
        machines = self.some()
        self.story.append(f"{step.__name__} {[one.number for one in machines]}")
        step(machines)

    def reboot(self, machines):
        self.mount(machines)
        self.boot(machines)

    def switch_off(self, machines):
        for machine in machines:
            machine.switch_off()

    def lose_volumes(self, machines):
        for machine in machines:
            self.shelf[machine.number].append(machine.volume)
            machine.volume = []
        is_power_cut = self.rng.random() < 0.3
        self.reboot(list(self.world) if is_power_cut else machines)

    def return_volumes(self, machines):
        for machine in machines:
            if shelf := self.shelf[machine.number]:
                machine.volume, shelf[-1] = shelf[-1], machine.volume
        self.reboot(machines)

    def restore_snapshots(self, _):
        """Restore the first volumes of replaced servers. ``rollbacks.py`` stops those of others."""
        world = self.world
        for machine in world:
            snapshot = deepcopy(self.snapshots[machine.number])
            members = {one for group in world.true_ids for one in self.members_of(group)}
            if machine.replaces and snapshot[-1].server_id not in members and not world.is_forked:
                machine.volume = snapshot
                world.folders += snapshot
                self.reboot([machine])

    def delay_volumes(self, machines):
        for machine in machines:
            machine.is_mounted = False
        self.boot(machines)

    def mount(self, machines):
        for machine in machines:
            machine.is_mounted = True

    def swap_volumes(self, machines):
        volumes = [one.volume for one in machines]
        for machine, volume in zip(machines, [*volumes[1:], volumes[0]], strict=True):
            machine.volume = volume
        self.reboot(machines)

    def partition(self, machines):
        for machine in self.world:
            machine.side = int(machine in machines)

    def mend(self, _):
        """Heal the network, switch all hosts on, and add those that wait for that."""
        world = self.world
        self.partition([])
        self.mount(world)
        self.boot([one for one in world if not one.is_on or one.has_ended])
        world.settle()
        for quorum in (one for one in world.quorums if one.log.cluster_id == world.true_ids[0]):
            for machine in (one for one in world if one.folder and one.joins):
                is_new = machine.folder.server_id == machine.number > quorum.log.last_used_id
                if is_new and not machine.folder.logs[0].index and not world.silent(quorum):
                    world.add(quorum, machine)

    def recover(self, machines):
        """Recover the groups of a host that reach no working majority."""
        world = self.world
        machine = machines[0]
        machine.switch_off()
        world.elect()
        folder = machine.current
        working = {one.group for one in world.quorums if one.machines[0].side == machine.side}
        for group, log in folder.logs.items() if folder else ():
            if log.cluster_id and group not in working and self.rng.random() < 0.8:
                world.is_forked |= log.cluster_id != world.true_ids[group]
                world.is_forked |= any(one.group == group for one in world.quorums)
                world.true_ids[group] = world.new_name()
                folder.logs[group] = replace(
                    log,
                    cluster_id=world.true_ids[group],
                    recovered_from=(*log.recovered_from, log.cluster_id),
                    members={folder.server_id: (machine.address, folder.name)},
                )
                for one in world:
                    one.owed -= self.of_group(one.owed, group) - log.writes
        self.boot([machine])

    def start_copy(self, machines):
        """Start a copy of a working server at a further address, and list the others."""
        original = machines[0]
        quorum = self.world.quorum_of(original, 0)
        if quorum is None or len(quorum.machines) < 2:
            return
        entry = Member(original.folder.server_id, "copy", 7001)
        directories = (original.folder.described(),)
        host = start_decision.Host(Coordination((entry,)), entry, directories)
        peers = [self.world.answer(one) for one in quorum.machines if one is not original]
        if isinstance(decide(host, peers, 0), Start):
            raise Broken("2: a copy takes the place of a working server")

    def members_of(self, group):
        logs = (one.logs.get(group, Log()) for one in self.world.folders)
        true = [one for one in logs if one.cluster_id == self.world.true_ids[group]]
        return max(true, key=lambda one: one.index).members

    def of_group(self, writes, group):
        return {one for one in writes if self.world.groups_of_writes[one] == group}

    # ----------------------------------------------------------------- the promises

    def check(self):
        self.world.settle()
        self.check_writes()
        self.check_majorities()
        self.check_status()
        for quorum in self.world.quorums:
            self.world.write(quorum)

    def check_writes(self):
        world = self.world
        for quorum in world.quorums:
            is_true = quorum.log.cluster_id == world.true_ids[quorum.group]
            blind = [one for one in quorum.machines if one.is_blind]
            world.is_forked |= not is_true
            for machine in quorum.machines:
                lacking = self.of_group(machine.owed, quorum.group) - quorum.log.writes
                has_chosen = machine.was_empty and machine.folder.server_id != machine.number
                if lacking and not (machine.is_blind if has_chosen else blind):
                    raise Broken(f"1: host {machine.number} serves without the writes {lacking}")
                world.is_forked |= bool(lacking)
                machine.owed -= lacking
        for machine in world:
            machine.is_blind &= not all(world.quorum_of(machine, one) for one in machine.plans())

    def check_majorities(self):
        world = self.world
        for group in () if world.is_forked else world.true_ids:
            members = self.members_of(group)
            for side in (0, 1):
                hosts = [one for one in world if one.side == side and self.is_healthy(one, members)]
                has_leader = any(world.quorum_of(one, group) for one in hosts)
                if 2 * len(hosts) > len(members) and not has_leader:
                    raise Broken(f"2: a healthy majority of group {group} takes no writes")
        for quorum in () if world.is_forked else world.quorums:
            for machine in world.reached_by(quorum.machines[0]):
                if machine not in quorum.machines and self.should_heal(machine, quorum):
                    raise Broken(f"2: host {machine.number} stays out of group {quorum.group}")

    def is_healthy(self, machine, members):
        """Whether a host is on, and has a member's directory that no other one is in the way of."""
        world = self.world
        folders = machine.volume if self.forgets_volumes else [*machine.volume, *machine.below]
        is_member = any(
            members.get(one.server_id) == (machine.address, one.name)
            and not world.outdates(world.folders, one, 0)
            and (not self.forgets_volumes or machine.folder in (None, one))
            for one in folders
        )
        is_alone = len(machine.volume) <= 1
        return machine.is_on and machine.is_mounted and is_member and is_alone

    def should_heal(self, machine, quorum):
        world = self.world
        if not machine.replaces or machine.address not in quorum.log.places.values():
            return False
        if quorum.group:
            is_new = machine.folder and not machine.folder.logs.get(1, Log()).index
            return bool(
                is_new
                and world.quorum_of(machine, 0)
                and machine.number != machine.folder.server_id
            )
        answers = [one for one in world.survey(machine) if one.cluster_id]
        is_clear = {one.cluster_id for one in answers} == {quorum.log.cluster_id}
        is_led = any(one.leader for one in answers)
        return machine.is_starting and machine.is_mounted and is_clear and is_led

    def status_succeeds(self):
        """Whether all members of all groups follow, no other cluster runs, and all would start."""
        world = self.world
        if sorted(one.group for one in world.quorums) != sorted(world.true_ids):
            return False
        hosts = {machine for quorum in world.quorums for machine in quorum.machines}
        clusters = {one.folder.logs[0].cluster_id for one in world if one.folder} - {""}
        if any(map(world.silent, world.quorums)) or len(clusters) > 1:
            return False
        rehearsals = (structs.replace(one.host, running=one.folder.name) for one in hosts)
        return not any(isinstance(decide(one, (), 0), Refuse) for one in rehearsals)

    def check_status(self):
        if self.world.is_forked or not self.status_succeeds():
            return
        after = deepcopy(self.world)
        running = [one for one in after if one.folder]
        for machine in after:
            machine.switch_off()
        for machine in running:
            machine.boot()
        after.settle()
        served = [(one.log.writes, len(one.machines)) for one in after.quorums]
        if any((one.log.writes, len(one.machines)) not in served for one in self.world.quorums):
            raise Broken("3: status succeeds, but not all members would survive a power cut")


def play(seed):
    operator = Operator(seed)
    world = operator.world
    try:
        operator.mend(())
        operator.check()
        if not world.quorums:
            raise Broken("2: a new cluster does not begin")
        if operator.wants_groups:
            world.create_group(world.quorums[0])
        operator.snapshots = {one.number: deepcopy(one.volume) for one in world}
        for _ in range(STEPS):
            operator.step()
            operator.check()
    except Broken as error:
        raise Broken(f"{error} (seed {seed}: {'; '.join(operator.story)})") from None


def test_no_sequence_breaks_a_promise():
    for seed in range(SEEDS):
        play(seed)


def nothing(*_):
    return ()


# Each is a name in the product, a value that takes its rule out, and the promise that then breaks.
AS_IN_0_11_0 = {
    "a host that lists only itself founds at once": ("LISTEN_ALONE_SECONDS", 0, 1),
    "a host without the flag founds at once": ("LISTEN_SECONDS", 0, 1),
    "a host founds beside a member's directory": ("_member_directories", nothing, 1),
    "a directory starts beside its recovered cluster": ("_is_recovered", nothing, 1),
    "an empty host follows the highest term of any cluster": ("_is_forked", nothing, 1),
    "an unmounted volume counts as lost": ("_awaits_volume", lambda _: False, 2),
    "the rehearsal checks another directory": ("_is_hidden", nothing, 3),
    "only the first group replaces a member": ("_size_for_successor", lambda *_: 0, 2),
}
OTHERS = {
    "a host founds beside a peer with data": ("_holders", nothing, 1),
    "a silent host counts as empty": ("_silent", nothing, 1),
    "a replaced directory starts": ("_is_succeeded", nothing, 1),
    "a copy starts beside its original": ("_is_copy", nothing, 2),
    "an admitted directory counts as empty": ("_admitted_id", nothing, 2),
}
MUTATIONS = AS_IN_0_11_0 | OTHERS


@pytest.mark.parametrize("mutation", MUTATIONS)
def test_each_rule_is_needed(monkeypatch, mutation):
    name, value, promise = MUTATIONS[mutation]
    monkeypatch.setattr(group_plans if hasattr(group_plans, name) else start_decision, name, value)

    def breaks_promise(seed):
        try:
            play(seed)
        except Broken as error:
            return str(error).startswith(f"{promise}:")
        return False

    assert any(map(breaks_promise, range(SEEDS)))
