"""Draws what operators do to hosts and volumes, and checks these promises after each step.

1. No host serves without a write that it or its cluster has acknowledged, apart from what a
   recovery has declared lost.
2. A healthy majority takes writes, through the gateway of each of its hosts, and
   with ``--replace_if_empty`` gets its lost members back.
3. ``status`` succeeds only if all is well, which includes that a power cut would do no harm.
4. A host of a cluster with another name never becomes a member.

After a sequence, the operator also does what ``status`` prints (``status_model.py``):

5. That loses no write that a reachable host had, and neither does any ``recover`` that goes on
   without ``--discard-newer``. If all hosts can be reached, the cluster then takes writes.

Each rule is also taken out in turn, and some sequence must then break a promise. A
failure names its seed and its steps; ``play(seed)`` repeats it.
"""

import random
from copy import deepcopy

import pytest
from gateway_model import Gateway
from hosts_model import STAGING, Broken, Log, Machine, Volume, World, listing
from msgspec import structs
from status_model import check_recoveries, follow_status

from rayft.actors.base.config import Coordination, Member
from rayft.actors.database.hosts import diagnosis, log_comparison, start_decision
from rayft.actors.database.hosts.roster import Roster
from rayft.actors.database.hosts.start_decision import Refuse, Start, decide
from rayft.actors.launch import group_plans

pytestmark = pytest.mark.extended(needs="generated cases")

SEEDS = 400
STEPS = 14
SPARE = 4  # the number of a host that is no member's at first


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
        self.name = rng.choice(["", "production"])
        self.hosts = machines
        self.spare = Machine(SPARE, listing(SPARE), replaces)
        self.world = World([*machines, self.spare])
        for machine in self.world:
            machine.cluster_name = self.name
        self.world.interrupts_bootstrap = not self.begins_alone and rng.random() < 0.1
        self.shelf = {one.number: [] for one in self.world}  # the volumes that were taken out
        self.snapshots = {one.number: [] for one in self.world}
        self.lent = {}  # what each host of the second cluster has had before
        self.gateways = {}  # by the command that has started each
        self.excused = 0  # how often writes were missing after a blind start
        self.story = [f"replaces={replaces} begins_alone={self.begins_alone} name={self.name}"]

    def some(self):
        """One host, or often two, or all."""
        return self.rng.sample(self.hosts, self.rng.choice([1, 1, 1, 2, 2, 3]))

    def boot(self, machines):
        for machine in machines:
            machine.boot(delay=self.rng.randrange(2))
            machine.knows_volume &= not self.forgets_volumes

    def step(self):
        steps = [self.reboot, self.lose_volumes, self.return_volumes, self.recover, self.mend] * 2
        steps += [self.switch_off, self.delay_volumes, self.mount, self.swap_volumes]
        steps += [self.partition, self.partition, self.start_copy, self.restore_snapshots]
        steps += [self.take_snapshots, self.restore_snapshots, self.cut_power, self.change_files]
        steps += [self.change_tokens, self.lend_host, self.start_impostor, self.move]
        steps += [self.lose_volumes_in_turn, self.recover_by_mistake]
        step = self.rng.choice(steps)
        machines = self.some()
        if step not in (self.reboot, self.switch_off, self.partition):
            self.take_back(machines)
        if self.world.is_forked and self.world.quorums and self.rng.random() < 0.3:
            step = self.choose_side
        self.story.append(f"{step.__name__} {[one.number for one in machines]}")
        step(machines)

    def reboot(self, machines):
        self.mount(machines)
        self.boot(machines)

    def switch_off(self, machines):
        for machine in machines:
            machine.switch_off()

    def lose_volumes(self, machines):
        """Seldom all are lost, since nobody can know better then."""
        machines = machines if self.rng.random() < 0.2 else machines[:2]
        for machine in machines:
            self.shelf[machine.number].append(machine.volume)
            machine.volume = Volume()
        is_power_cut = self.rng.random() < 0.3
        self.reboot(self.hosts if is_power_cut else machines)

    def lose_volumes_in_turn(self, machines):
        """Let each host be replaced before the next one fails. Often the past returns then."""
        for machine in machines:
            self.lose_volumes([machine])
            self.check()
        if self.rng.random() < 0.5:
            self.return_volumes(machines)
        elif len(machines) == len(self.hosts):  # nobody has seen the first servers any more
            for machine in (one for one in machines[:2] if self.snapshots[one.number]):
                machine.volume = deepcopy(self.snapshots[machine.number][0])
                self.world.folders += machine.volume
            self.reboot(machines[:2])

    def recover_by_mistake(self, machines):
        """Recover a host that is only cut off, and heal the network. Another may lose its disk."""
        self.partition(machines[:1])
        self.recover(machines)
        self.check()
        self.partition([])
        self.lose_volumes(machines[1:2])

    def cut_power(self, machines):
        """All hosts go down, and these boot first."""
        self.switch_off(self.world)
        self.reboot(machines)

    def change_tokens(self, machines):
        """Set empty hosts up from a machine that has another token."""
        for machine in machines[:2]:
            machine.token = 1
        self.lose_volumes(machines[:2])

    def change_files(self, machines):
        """List all hosts, or on the first one only itself."""
        for machine in machines:
            places = {f"at_{one.entry.server_id}": one.number for one in self.hosts}
            is_alone = machine.entry.server_id == 1 and self.rng.random() < 0.5
            if not self.lent:
                machine.listed = listing(*((1,) if is_alone else (1, 2, 3)), **places)
        self.reboot(machines)

    def lend_host(self, machines):
        """Give a member's address to a second cluster, with the same token."""
        host = machines[0]
        self.lent[host.number] = host.volume, host.below, host.listed, host.joins
        host.volume = Volume()
        host.below = Volume()
        host.listed = listing(1, at_1=host.number)
        host.joins = False
        host.cluster_name = STAGING
        self.reboot([host])
        members = [one for one in self.hosts if one is not host]
        is_heard = all(one.folder and one.network == host.network for one in members)
        self.world.settle(self.check_gateways)
        is_named = all(one.folder and one.folder.cluster_name == "production" for one in members)
        if is_heard and is_named and not self.world.quorum_of(host, 0):
            raise Broken("2: a named cluster does not begin beside another")

    def take_back(self, machines):
        for host in (one for one in machines if one.number in self.lent):
            host.switch_off()
            host.volume, host.below, host.listed, host.joins = self.lent.pop(host.number)
            host.cluster_name = self.name
            self.world.quorums = [one for one in self.world.quorums if host not in one.machines]

    def place_spare(self, host):
        """Give the spare host a member's flags and file, with its own address for that entry."""
        spare = self.spare
        places = {f"at_{one.server_id}": one.host[3:] for one in host.listed.members}
        places[f"at_{host.entry.server_id}"] = spare.number
        spare.listed = listing(*(one.server_id for one in host.listed.members), **places)
        spare.joins = host.joins
        spare.side = host.side
        spare.token = 0
        spare.below = Volume()
        spare.owed = set()

    def start_impostor(self, machines):
        """Start an empty host under a working server's id a few times, and switch it off."""
        original = machines[0]
        if len(original.listed.members) < 2 or not self.world.quorum_of(original, 0):
            return
        self.place_spare(original)
        self.spare.volume = Volume()
        self.spare.replaces = False
        for _ in range(min(original.folder.incarnation + 1, 4)):
            for folder in self.spare.volume:
                folder.refusals.clear()
            self.reboot([self.spare])
            self.world.settle(self.check_gateways)
        self.spare.switch_off()

    def move(self, machines):
        """Move a server of a whole cluster to another address, and correct all files."""
        host = machines[0]
        spare = self.spare
        if (
            self.lent
            or not self.status_succeeds()
            or not host.folder
            or len(self.world.true_ids) > 1
        ):
            return
        self.place_spare(host)
        spare.volume = host.volume
        spare.replaces = host.replaces
        spare.owed = host.owed
        spare.token = host.token
        host.volume = Volume()
        host.switch_off()
        self.hosts[self.hosts.index(host)] = spare
        self.spare = host
        self.shelf[spare.number] = []
        self.snapshots[spare.number] = []
        places = {f"at_{one.entry.server_id}": one.number for one in self.hosts}
        for machine in self.hosts:
            machine.listed = listing(1, 2, 3, **places)
        self.reboot([spare])

    def return_volumes(self, machines):
        for machine in machines:
            if shelf := self.shelf[machine.number]:
                machine.volume, shelf[-1] = shelf[-1], machine.volume
                machine.token = 0
        self.reboot(machines)

    def take_snapshots(self, machines):
        for machine in machines:
            self.snapshots[machine.number].append(deepcopy(machine.volume))

    def restore_snapshots(self, machines):
        """Put one host back to a snapshot of any moment, or seldom several."""
        machines = machines if self.rng.random() < 0.3 else machines[:1]
        for machine in machines:
            if snapshots := self.snapshots[machine.number]:
                machine.volume = deepcopy(self.rng.choice(snapshots))
                machine.token = 0
                self.world.folders += machine.volume
        self.reboot(machines)

    def restore_each(self, machines):
        """Put these hosts back to snapshots, and boot them at different times."""
        self.switch_off(machines)
        for machine in machines:
            self.restore_snapshots([machine])
            if self.rng.random() < 0.5:
                self.world.settle()

    def write(self):
        for quorum in self.world.quorums:
            self.world.write(quorum)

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
        self.take_back(self.hosts)
        self.mount(world)
        self.boot([one for one in self.hosts if not one.is_on or one.has_ended or one.token])
        for machine in self.hosts:
            machine.token = 0
        world.settle(self.check_gateways)
        if self.begins_alone and not self.snapshots[1]:
            self.take_snapshots(self.hosts[:1])
        for quorum in (one for one in world.quorums if one.log.cluster_id == world.true_ids[0]):
            for machine in (one for one in world if one.folder and one.joins):
                own = machine.folder
                is_new = own.server_id == machine.entry.server_id > quorum.log.last_used_id
                is_met = quorum.leader.accepts(machine) and not world.silent(quorum)
                if is_new and is_met and not own.logs[0].index:
                    world.add(quorum, machine)

    def recover(self, machines):
        """Recover the groups of a host that reach no working majority."""
        world = self.world
        machine = machines[0]
        machine.switch_off()
        world.elect()
        folder = machine.current
        working = {one.group for one in world.quorums if one.leader.side == machine.side}
        for group, log in folder.logs.items() if folder else ():
            if log.cluster_id and group not in working and self.rng.random() < 0.8:
                world.is_forked |= log.cluster_id != world.true_ids[group]
                world.is_forked |= any(one.group == group for one in world.quorums)
                world.recover(machine, folder, group)
        self.boot([machine])

    def choose_side(self, _):
        """End a fork: keep one working cluster, and delete all other data. All checks resume."""
        world = self.world
        self.take_back(self.hosts)
        world.elect()
        kept = next((one for one in world.quorums if not one.group), None)
        if kept is None or any(len(one.visible) > 1 for one in kept.machines):
            return
        logs = kept.leader.folder.logs
        ids = {group: log.cluster_id for group, log in logs.items()}
        groups = {group for one in kept.machines for group in one.folder.logs}
        quorums = (world.quorum_of(one, group) for one in kept.machines for group in groups)
        if not all(one and one.log.cluster_id == ids.get(one.group) for one in quorums):
            return
        for machine in world:
            is_kept = machine in kept.machines
            machine.owed = {one for log in logs.values() for one in log.writes}
            machine.volume = machine.visible if is_kept else Volume()
            machine.below = Volume()
            machine.is_mounted = True
            self.shelf[machine.number] = []
            self.snapshots[machine.number] = []
            if not is_kept:
                machine.switch_off()
        world.folders = [one.folder for one in kept.machines]
        world.true_ids = ids
        world.is_forked = False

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
        self.world.settle(self.check_gateways)
        self.check_gateways()
        self.check_names()
        self.check_writes()
        self.check_majorities()
        self.check_status()
        self.write()

    def check_gateways(self):
        """Each host of a majority sends writes to that majority's leader, also after a fork."""
        world = self.world
        for machine in (one for one in world if one.folder):
            if machine.is_outgrown:
                raise Broken(f"1: host {machine.number} elects itself before it meets the others")
            command = machine.process.command
            gateway = self.gateways[command] = self.gateways.get(command) or Gateway(machine)
            gateway.observe(world)
            for quorum in (one for one in world.quorums if machine in one.machines):
                leader = gateway.leader_in(quorum.group)
                whose = f"the gateway of host {machine.number} in group {quorum.group}"
                if leader is quorum.leader or machine.is_ending:
                    continue
                if leader is None:
                    raise Broken(f"2: {whose} takes no writes")
                if quorum.log.writes - leader.folder.logs[quorum.group].writes:
                    raise Broken(f"1: {whose} follows {leader.number}")

    def check_names(self):
        for quorum in self.world.quorums:
            if len({one.cluster_name for one in quorum.machines}) > 1:
                raise Broken("4: a host has joined a cluster with another name")

    def check_writes(self):
        world = self.world
        for quorum in (one for one in world.quorums if one.leader.cluster_name != STAGING):
            is_true = quorum.log.cluster_id == world.true_ids[quorum.group]
            is_blind = any(one.is_blind for one in quorum.machines)
            is_blind &= not any(one.knows_better for one in quorum.machines)
            world.is_forked |= not is_true
            for machine in quorum.machines:
                lacking = self.of_group(machine.owed, quorum.group) - quorum.log.writes
                is_replacement = machine.folder.server_id != machine.entry.server_id
                has_chosen = machine.was_empty and is_replacement
                is_excused = machine.is_blind if has_chosen else is_blind
                if lacking and (not is_excused or self.reaches(quorum, lacking)):
                    raise Broken(f"1: host {machine.number} serves without the writes {lacking}")
                self.excused += bool(lacking)
                world.is_forked |= bool(lacking)
                machine.owed -= lacking
        for machine in world:
            if all(world.quorum_of(machine, one) for one in machine.plans()):
                machine.is_blind = False
                machine.knows_better = False

    def reaches(self, quorum, writes):
        """Whether a host in reach has some of these writes. This does not rely on ``is_blind``.

        A cluster with writes of its own cannot know that an unrelated one was meant to replace it.
        """
        own = quorum.log
        hosts = {one for machine in quorum.machines for one in self.world.heard_by(machine)}
        hosts = {one for one in hosts if one.current and one.token == quorum.leader.token}
        logs = (one.current.logs.get(quorum.group, Log()) for one in hosts)
        return any(
            log.writes & writes
            for log in logs
            if not own.writes or own.cluster_id in (log.cluster_id, *log.recovered_from)
        )

    def check_majorities(self):
        world = self.world
        for group in () if world.is_forked else world.true_ids:
            members = self.members_of(group)
            for network in {one.network for one in world}:
                hosts = [
                    one for one in world if one.network == network and self.is_healthy(one, members)
                ]
                has_leader = any(world.quorum_of(one, group) for one in hosts)
                if 2 * len(hosts) > len(members) and not has_leader:
                    raise Broken(f"2: a healthy majority of group {group} takes no writes")
        for quorum in () if world.is_forked else world.quorums:
            for machine in world.reached_by(quorum.leader):
                if machine not in quorum.machines and self.should_heal(machine, quorum):
                    raise Broken(f"2: host {machine.number} stays out of group {quorum.group}")

    def is_healthy(self, machine, members):
        """Whether a host is on, and has a member's directory that no other one is in the way of."""
        world = self.world
        folders = machine.volume if self.forgets_volumes else [*machine.volume, *machine.below]
        is_member = any(
            members.get(one.server_id) == (machine.address, one.name)
            and not world.outdates(world.folders, one, 0)
            and not self.is_snapshot(one)
            and (not self.forgets_volumes or machine.folder in (None, one))
            for one in folders
        )
        is_alone = len(machine.volume) <= 1
        return machine.is_on and machine.is_mounted and is_member and is_alone

    def is_snapshot(self, folder):
        """Whether a folder was restored, or its original has been."""
        return sum(one.name == folder.name for one in self.world.folders) > 1

    def should_heal(self, machine, quorum):
        world = self.world
        if not machine.replaces or machine.address not in quorum.log.places.values():
            return False
        if machine.cluster_name != quorum.leader.cluster_name:
            return False
        if quorum.group:
            is_new = machine.folder and not machine.folder.logs.get(1, Log()).index
            return bool(
                is_new
                and world.quorum_of(machine, 0)
                and machine.entry.server_id != machine.folder.server_id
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
        if not self.status_succeeds():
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
        operator.take_snapshots(operator.hosts)
        for _ in range(STEPS):
            operator.step()
            operator.check()
    except Broken as error:
        raise Broken(f"{error} (seed {seed}: {'; '.join(operator.story)})") from None
    return operator


@pytest.mark.sampled(1)
@pytest.mark.parametrize("first_seed", range(8))
def test_no_sequence_breaks_a_promise(first_seed):
    for seed in range(first_seed, SEEDS, 8):
        play(seed)


def play_and_follow(seed):
    """Cause a disaster while clients write, and then follow ``status``. Return what was typed."""
    operator = Operator(seed)
    world = operator.world
    rng = operator.rng
    mishaps = [operator.restore_each, operator.restore_each, operator.switch_off]
    mishaps += [operator.lose_volumes, operator.partition, operator.cut_power, operator.reboot]
    mishaps += [operator.delay_volumes, operator.swap_volumes, operator.change_tokens]
    try:
        operator.mend(())
        if operator.wants_groups and world.quorums:
            world.create_group(world.quorums[0])
        for machine in rng.sample(operator.hosts, len(operator.hosts)):
            operator.write()
            operator.take_snapshots([machine] if rng.random() < 0.5 else operator.hosts)
        for _ in range(rng.randint(1, 3)):
            operator.write()
            mishap = rng.choice(mishaps)
            machines = operator.some()
            operator.story.append(f"{mishap.__name__} {[one.number for one in machines]}")
            mishap(machines)
            world.settle()
            check_recoveries(world)
        if rng.random() < 0.7:
            operator.story.append("the network heals")
            operator.partition([])
            world.settle()
        return follow_status(world, operator.hosts, rng, operator.story)
    except Broken as error:
        raise Broken(f"{error} (seed {seed}: {'; '.join(operator.story)})") from None


def test_following_status_loses_no_write():
    typed = " ".join(line for seed in range(SEEDS) for line in play_and_follow(seed))
    for command in ("rayft recover", "rayft start", "rayft stop", "mount", "mv"):
        assert command in typed, f"no sequence has led to {command}"


def nothing(*_):
    return ()


def always(*_):
    return True


# Each has names in the product with values that take a rule out, and the promise that then breaks.
AS_IN_0_12_0 = {
    "a gateway judges for itself": ({"_is_accepted": always, "is_refused": nothing}, 2),
    "a server that is alone starts at once": ({"_listens_first": nothing}, 1),
    "a server hears last-seen records only when it runs": ({"_last_seen_of": nothing}, 1),
    "a refusal is forgotten": ({"_recorded_refusals": lambda _: {}}, 1),
    "an empty host forgets who has had data": ({"holders_after": nothing}, 1),
    "a host with another token is absent": ({"_closed": nothing, "holders_after": nothing}, 1),
    "names are ignored": ({"_name_mismatch": nothing, "_namesakes": lambda _, peers: peers}, 4),
}
OTHERS = {
    "a host that lists only itself bootstraps at once": ({"LISTEN_ALONE_SECONDS": 0}, 1),
    "a host without the flag bootstraps at once": ({"LISTEN_SECONDS": 0}, 1),
    "a host bootstraps beside a member's directory": ({"_member_directories": nothing}, 1),
    "a directory starts beside its recovered cluster": ({"_is_recovered": nothing}, 1),
    "an empty host follows the highest term of any cluster": ({"_is_forked": nothing}, 1),
    "an unmounted volume counts as lost": ({"_awaits_volume": lambda _: False}, 2),
    "the rehearsal checks another directory": ({"_is_hidden": nothing}, 3),
    "only the first group replaces a member": ({"_size_for_replacement": lambda *_: 0}, 2),
    "a host bootstraps beside a peer with data": ({"_holders": nothing}, 1),
    "a silent host counts as empty": ({"_silent": nothing}, 1),
    "a replaced directory starts": ({"_is_succeeded": nothing}, 1),
    "a host that waits for a leader votes for an initial voter": (
        {"votes_in_any_bootstrap": True},
        1,
    ),
    "a leaderless server stays beside its recovered cluster": ({"ends_given_up": False}, 1),
    "a copy starts beside its original": ({"_is_copy": nothing}, 2),
    "an admitted directory counts as empty": ({"_admitted_id": nothing}, 2),
}
MUTATIONS = AS_IN_0_12_0 | OTHERS
# These are tried first, only to save time.
RARE_SEEDS = {
    "an empty host forgets who has had data": [101],
    "a host bootstraps beside a member's directory": [236],
    "the rehearsal checks another directory": [109],
    "an admitted directory counts as empty": [106],
    "a host that waits for a leader votes for an initial voter": [272],
    "a leaderless server stays beside its recovered cluster": [176],
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("mutation", MUTATIONS)
def test_each_rule_is_needed(monkeypatch, mutation):
    values, promise = MUTATIONS[mutation]
    for name, value in values.items():
        owners = (one for one in (group_plans, start_decision, Roster, World) if hasattr(one, name))
        monkeypatch.setattr(next(owners), name, value)

    def breaks_promise(seed):
        try:
            play(seed)
        except Broken as error:
            return str(error).startswith(f"{promise}:")
        return False

    assert any(map(breaks_promise, [*RARE_SEEDS.get(mutation, ()), *range(SEEDS)]))


def by_raft_alone(log, other):
    return log_comparison.Surplus(other.last_index, int(log.end > other.end))


# Each takes a rule of ``status`` or ``recover`` out.
OPERATOR_MUTATIONS = {
    "a refused host ends before it tells anybody": (World, "reports_refusals", False),
    "newer data is ignored": (diagnosis, "_newer_than", lambda *_: []),
    "the higher term has the newer data": (diagnosis, "surplus", by_raft_alone),
}


@pytest.mark.parametrize("mutation", OPERATOR_MUTATIONS)
def test_each_rule_for_the_operator_is_needed(monkeypatch, mutation):
    monkeypatch.setattr(*OPERATOR_MUTATIONS[mutation])
    with pytest.raises(Broken, match=r"^5: .* (loses|lacks) the writes"):
        for seed in range(SEEDS):
            try:
                play_and_follow(seed)
            except Broken as error:
                if "the writes" in str(error):
                    raise
