"""A model of hosts, their volumes and their network, which starts servers as the product does.

The product's own functions decide what a host starts (``decide``, ``group_plans``), and whom a
leader admits (``Offers``, ``next_change``). Raft is reduced to its guarantees: a majority elects
its newest replica, and copies that. Where a race decides, the model takes the worse outcome.

No rule can help a host that reaches nobody who knows better. Such a start is *blind*, and the
writes that the host then lacks are not counted. The rules under test have no say in that.
"""

from dataclasses import dataclass, field, replace
from pathlib import Path

from msgspec import structs

from rayft.actors.base.config import Coordination, Member
from rayft.actors.database.databases.catalog import NO_GROUPS, Catalog, GroupRecord
from rayft.actors.database.server.succession import Offers, Successor, next_change
from rayft.actors.launch.group_plans import group_plans
from rayft.actors.launch.server_plan import ServerPlan
from rayft.actors.launch.start_decision import (
    AskLeader,
    Directory,
    Host,
    Peer,
    Refuse,
    Start,
    as_peer,
    current_directory,
    decide,
)
from rayft.actors.raft.membership import MemberEntry, MemberRole, Membership
from rayft.actors.raft.messages import AddMember

TICK_SECONDS = 5
CALL_TICKS = 2  # a running host calls the others this often, at worst


def address_of(number):
    return f"db-{number}:7001"


def listing(*numbers):
    return Coordination(tuple(Member(one, f"db-{one}", 7001) for one in numbers))


def newest_id(folders):
    return max((one.server_id for one in folders), default=0)


@dataclass(frozen=True)
class Log:
    """A replica's state. ``members`` maps each id to its address and its directory's name."""

    cluster_id: str = ""
    recovered_from: tuple[str, ...] = ()
    index: int = 0
    writes: frozenset[int] = frozenset()
    members: dict[int, tuple[str, str]] = field(default_factory=dict)
    last_used_id: int = 0

    @property
    def places(self):
        return {one: address for one, (address, _) in self.members.items()}

    @property
    def membership(self):
        entries = (
            MemberEntry(one, MemberRole.VOTER, self.places[one]) for one in sorted(self.members)
        )
        return Membership(tuple(entries), self.last_used_id)


@dataclass(eq=False)
class Folder:
    """A server's directories, of all groups."""

    server_id: int
    name: str
    address: str
    logs: dict[int, Log] = field(default_factory=lambda: {0: Log()})
    catalog: Catalog = NO_GROUPS

    def described(self):
        return Directory(
            self.server_id,
            f"server_{self.server_id}",
            self.name,
            self.logs[0].cluster_id,
            tuple(one for log in self.logs.values() for one in log.recovered_from),
            {group: log.cluster_id for group, log in self.logs.items() if group},
            self.address,
        )


@dataclass(eq=False)
class Machine:
    number: int
    listed: Coordination
    replaces: bool
    joins: bool = False
    volume: list[Folder] = field(default_factory=list)
    below: list[Folder] = field(default_factory=list)  # what the mounted volume hides
    is_mounted: bool = True
    knows_volume: bool = False  # see ``volumes.py``
    is_on: bool = False
    side: int = 0  # of a partition
    age: int = 0  # the ticks for which it has listened; negative while it boots
    callers: set[int] = field(default_factory=set)
    has_ended: bool = False
    start: Start | None = None
    folder: Folder | None = None  # the one that it runs
    is_blind: bool = False
    was_empty: bool = False
    owed: set[int] = field(default_factory=set)  # what it or its cluster has acknowledged

    @property
    def address(self):
        return address_of(self.number)

    @property
    def visible(self):
        return self.volume if self.is_mounted else self.below

    @property
    def is_starting(self):
        return self.is_on and not (self.folder or self.has_ended)

    @property
    def host(self):
        is_newest_below = self.below and newest_id(self.below) >= newest_id(self.volume)
        is_missed = self.knows_volume and not self.is_mounted and not is_newest_below
        return Host(
            self.listed,
            self.listed.member(self.number),
            tuple(one.described() for one in self.visible),
            joins=self.joins,
            replaces=self.replaces,
            missing_volume="not mounted" * is_missed,
        )

    @property
    def current(self):
        """The folder that it runs, or would start."""
        chosen = current_directory(self.host)
        found = (one for one in self.visible if chosen and one.name == chosen.name)
        return self.folder or next(found, None)

    def plans(self):
        """The ``cluster_size`` of its server in each group that it runs."""
        if self.folder is None:
            return {}
        own = self.folder.server_id
        size = self.host.cluster_size if own != self.number else 0
        first = ServerPlan(
            Member(own, f"db-{self.number}", 7001),
            Path("server"),
            7687,
            address=self.address,
            withheld=self.start.withheld,
            cluster_size=size,
        )
        further = group_plans(first, self.folder.catalog)
        return {0: size} | {plan.group: plan.cluster_size for plan in further}

    def switch_off(self):
        self.is_on = False
        self.has_ended = False
        self.start = None
        self.folder = None

    def boot(self, delay=0):
        self.switch_off()
        self.is_on = True
        self.age = -delay
        self.callers = set()


@dataclass
class Quorum:
    """A leader and the members that follow it."""

    group: int
    machines: list[Machine]

    @property
    def log(self):
        return self.machines[0].folder.logs[self.group]

    def commit(self, **changes):
        log = replace(self.log, index=self.log.index + 1, **changes)
        for machine in self.machines:
            machine.folder.logs[self.group] = log


class World:
    def __init__(self, machines):
        self.machines = {one.number: one for one in machines}
        self.name_count = 0
        self.now = 0
        self.folders = []  # also those of lost volumes
        self.quorums = []
        self.groups_of_writes = {}
        self.true_ids = {}  # each group's cluster: the first one, or the last recovered one
        self.is_forked = False  # there are clusters between which only the operator can choose
        self.interrupts_founding = False  # the power fails before all founders know the id

    def __iter__(self):
        return iter(self.machines.values())

    def new_name(self):
        self.name_count += 1
        return f"n{self.name_count}"

    def reached_by(self, machine):
        return [one for one in self if one is not machine and one.side == machine.side]

    def quorum_of(self, machine, group):
        found = (one for one in self.quorums if one.group == group and machine in one.machines)
        return next(found, None)

    def settle(self):
        """Let time pass until every host has started, or waits for something else."""
        self.elect()
        for _ in range(8):
            self.now += 1
            starting = [one for one in self if one.is_starting]
            for machine in starting:
                self.hear_calls(machine)
            for machine in starting:
                self.try_start(machine)
            self.elect()
            for quorum in self.quorums:
                self.admit(quorum)
            self.publish()
            if not any(one.is_starting for one in self) and not starting:
                return

    # ----------------------------------------------------------------- starting

    def known_by(self, machine):
        """The addresses that a host asks and calls: those of its file and of its log."""
        folder = machine.current
        places = folder.logs[0].places.values() if folder else ()
        return {*places, *(address_of(one.server_id) for one in machine.listed.members)}

    def hear_calls(self, machine):
        for other in self.reached_by(machine):
            is_calling = other.folder and (self.now + other.number) % CALL_TICKS == 0
            has_data = is_calling and other.folder.described().has_data
            if has_data and machine.age >= 0 and machine.address in self.known_by(other):
                machine.callers.add(other.number)

    def answer(self, other):
        if not other.is_on or other.has_ended or other.age < 0:
            return None
        if other.folder is None:
            return as_peer(other.host)
        folder = other.folder
        log = folder.logs[0]
        quorum = self.quorum_of(other, 0)
        running = [one.folder.server_id for one in self.reached_by(other) if one.folder]
        return Peer(
            other.address,
            has_data=bool(log.index),
            cluster_id=log.cluster_id,
            recovered_from=folder.described().recovered_from,
            term=log.index,
            leader=quorum.machines[0].folder.server_id if quorum else 0,
            members=log.places,
            hosts=folder.catalog.addresses,
            directories={one: name for one, (_, name) in log.members.items() if name},
            connected=tuple(running),
        )

    def survey(self, machine):
        known = self.known_by(machine)
        is_empty = not (machine.current and machine.current.described().has_data)
        peers = []
        for other in self:
            is_caller = other.number in machine.callers and is_empty
            if other is not machine and (other.address in known or is_caller):
                answer = self.answer(other) if other.side == machine.side else None
                peers.append(answer or Peer(other.address, not is_caller, has_data=is_caller))
        return peers

    def try_start(self, machine):
        if machine.age >= 0:
            decision = decide(machine.host, self.survey(machine), machine.age * TICK_SECONDS)
            if isinstance(decision, AskLeader):
                decision = self.ask(machine, decision)
            machine.has_ended = isinstance(decision, Refuse)
            if isinstance(decision, Start):
                self.run(machine, decision)
        machine.age += 1

    def ask(self, machine, question):
        place = question.members[question.leader]
        leaders = (one for one in self.quorums if not one.group)
        quorum = next((one for one in leaders if one.machines[0].address == place), None)
        if quorum is None:
            return None
        asker = Successor(machine.number, machine.address, question.cluster_size)
        taken = [*self.machines, *(one.folder.server_id for one in self if one.folder)]
        offer = Offers().offer(quorum.log.membership, self.silent(quorum), asker, taken, 0)
        return Start(offer) if isinstance(offer, int) else None

    def run(self, machine, start):
        found = (one for one in machine.visible if one.server_id == start.server_id)
        folder = next(found, None) or Folder(start.server_id, self.new_name(), machine.address)
        machine.is_blind = self.is_blind(machine, folder, start)
        machine.was_empty = folder not in machine.visible
        if machine.was_empty:
            machine.visible.append(folder)
            self.folders.append(folder)
        folder.address = machine.address
        machine.start = start
        machine.folder = folder
        machine.knows_volume = machine.is_mounted

    def is_blind(self, machine, folder, start):
        """Whether nothing that a host can observe shows that it lacks what it owes."""
        known = self.known_by(machine)
        peers = [one for one in self.reached_by(machine) if one.is_on and not one.has_ended]
        if folder.described().has_data:
            asked = [one.folder for one in peers if one.folder and one.address in known]
            outdated = [one for one in folder.logs if self.outdates(self.folders, folder, one)]
            groups = folder.logs if self.is_forked else outdated
            return any(not self.outdates(asked, folder, group) for group in groups)
        heard = [
            one.current
            for one in peers
            if one.address in known or (one.folder and machine.address in self.known_by(one))
        ]
        owed = {one for one in machine.owed if not self.groups_of_writes[one]}
        if not start.bootstraps:
            return not any(one and owed <= one.logs[0].writes for one in heard)
        listed = [one for one in self if one.address in known and machine.replaces]
        aware = [one for one in (machine, *listed) if one.is_mounted or one.knows_volume]
        seen = [*heard, *(each for one in aware for each in one.volume)]
        return not any(one and one.described().has_data for one in seen)

    def outdates(self, others, folder, group):
        """Whether one of ``others`` shows that a folder's replica was replaced, or given up."""
        own = folder.logs[group]
        for log in (one.logs[group] for one in others if group in one.logs):
            is_later = log.cluster_id == own.cluster_id and log.index > own.index
            is_replaced = (
                folder.server_id not in log.members and folder.address in log.places.values()
            )
            if own.cluster_id in log.recovered_from or (is_later and is_replaced):
                return True
        return False

    # ----------------------------------------------------------------- Raft

    def elect(self):
        self.quorums = []
        for group in (0, 1):
            free = [one for one in self if group in one.plans()]
            for machine in free:
                machine.folder.logs.setdefault(group, Log())
            for candidate in sorted(free, key=lambda one: -one.folder.logs[group].index):
                if candidate in free and (voters := self.voters_for(candidate, group, free)):
                    free = [one for one in free if one not in voters]
                    self.lead(Quorum(group, voters))

    def voters_for(self, candidate, group, free):
        log = candidate.folder.logs[group]
        members = log.members
        if not log.index and not group and candidate.start.bootstraps:
            members = {one: (address_of(one), "") for one in candidate.listed.founders}

        def votes(one):
            own = one.folder.logs[group]
            _, name = members.get(one.folder.server_id, ("", None))
            is_ours = own.cluster_id in ("", log.cluster_id) and own.index <= log.index
            return one.side == candidate.side and is_ours and name in ("", one.folder.name)

        voters = sorted(filter(votes, free), key=lambda one: one is not candidate)
        if candidate not in voters or 2 * len(voters) <= len(members):
            return []
        if not log.index:
            cluster_id = self.new_name()
            self.is_forked |= self.true_ids.setdefault(group, cluster_id) != cluster_id
            founded = Log(cluster_id, (), 1, frozenset(), members, max(members))
            candidate.folder.logs[group] = founded
        return voters

    def lead(self, quorum):
        met = {one.folder.server_id: (one.address, one.folder.name) for one in quorum.machines}
        quorum.commit(members=quorum.log.members | met)
        if self.interrupts_founding:
            self.interrupts_founding = False
            for machine in quorum.machines[1:]:
                machine.folder.logs[0] = Log()
            for machine in self:
                machine.boot()
            return
        self.quorums.append(quorum)

    def silent(self, quorum):
        return quorum.log.members.keys() - {one.folder.server_id for one in quorum.machines}

    def admit(self, quorum):
        for machine in self.reached_by(quorum.machines[0]):
            size = machine.plans().get(quorum.group)
            own = machine.folder.logs.get(quorum.group) if size else None
            if own and not own.index and machine.folder.server_id > quorum.log.last_used_id:
                successor = Successor(machine.folder.server_id, machine.address, size)
                change = next_change(quorum.log.membership, self.silent(quorum), successor)
                if isinstance(change, AddMember):
                    self.add(quorum, machine, change.replaces)

    def add(self, quorum, machine, replaced=0):
        folder = machine.folder
        members = {one: place for one, place in quorum.log.members.items() if one != replaced}
        members[folder.server_id] = machine.address, folder.name
        quorum.machines.append(machine)
        quorum.commit(members=members, last_used_id=max(quorum.log.last_used_id, *members))

    def publish(self):
        """Have the catalog follow the second group's members, as a leading gateway does."""
        for first in (one for one in self.quorums if not one.group):
            catalog = first.machines[0].folder.catalog
            found = (self.quorum_of(one, 1) for one in first.machines)
            if second := next(filter(None, found), None):
                record = GroupRecord(1, servers=tuple(second.log.members), started=True)
                addresses = first.log.places | second.log.places
                catalog = structs.replace(catalog.with_group(record), addresses=addresses)
            for machine in first.machines:
                machine.folder.catalog = catalog

    def create_group(self, first):
        log = Log(self.new_name(), (), 1, frozenset(), first.log.members, max(first.log.members))
        self.true_ids[1] = log.cluster_id
        for machine in first.machines:
            machine.folder.logs[1] = log
        self.quorums.append(Quorum(1, first.machines))
        self.publish()

    def write(self, quorum):
        number = len(self.groups_of_writes)
        self.groups_of_writes[number] = quorum.group
        quorum.commit(writes=quorum.log.writes | {number})
        log = quorum.log
        for machine in self:
            own = machine.current.logs.get(quorum.group) if machine.current else None
            is_given_up = own and own.cluster_id in log.recovered_from
            is_away = is_given_up or machine.address in log.places.values()
            if machine in quorum.machines or (
                is_away and not machine.folder and not self.is_forked
            ):
                machine.owed.add(number)
