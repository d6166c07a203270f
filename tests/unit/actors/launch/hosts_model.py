"""A model of hosts, their volumes and their network, which starts servers as the product does.

The product's own code decides what a host starts and remembers (``decide``, ``holders_after``,
``group_plans``), whom a leader admits (``Offers``, ``next_change``), and which directory was rolled
back (``RollbackGuard``). Raft is reduced to its guarantees: a majority elects its newest replica,
and copies that. Where a race decides, the model takes the worse outcome.

No rule can help a host if neither it nor anybody whom it has reached has ever known better. Such a
start is *blind*, and the writes that the host then lacks are not counted. The model keeps its own
record of what was known, so the rules under test have no say in that.
"""

from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace

from msgspec import structs

from rayft.actors.base.config import Coordination, Member
from rayft.actors.base.errors import RolledBack
from rayft.actors.database.databases.catalog import NO_GROUPS, Catalog, GroupRecord
from rayft.actors.database.hosts import start_decision
from rayft.actors.database.hosts.replacement import Offers, Replacement, next_change
from rayft.actors.database.hosts.report import HostReport, TermRun
from rayft.actors.database.hosts.rollbacks import RollbackGuard
from rayft.actors.database.hosts.start_decision import (
    AskLeader,
    Directory,
    Host,
    Refuse,
    Start,
    current_directory,
    decide,
    own_report,
)
from rayft.actors.database.hosts.states import State
from rayft.actors.database.rpc.cluster_name import ClusterName, is_foreign
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.peer_decisions import PeerDecisions
from rayft.actors.database.storage.data_directory import ROLLED_BACK_FILE
from rayft.actors.database.storage.incarnations_file import LastSeen
from rayft.actors.launch.group_plans import group_plans
from rayft.actors.launch.server_plan import ServerPlan
from rayft.actors.raft.membership import MemberEntry, MemberRole, Membership
from rayft.actors.raft.messages import AddMember

TICK_SECONDS = 5
CALL_TICKS = 2  # a running host calls the others this often, at worst
STAGING = "staging"  # the name of a second cluster on the same hosts


class Broken(AssertionError):
    """A promise is broken."""


def address_of(number):
    return f"db-{number}:7001"


def listing(*numbers, **places):
    """A file with these ids, each at the host of its number. ``at_2=4`` puts id 2 on host 4."""
    hosts = {one: places.get(f"at_{one}", one) for one in numbers}
    return Coordination(tuple(Member(one, f"db-{host}", 7001) for one, host in hosts.items()))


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
    runs: tuple[TermRun, ...] = (TermRun(0, 0),)

    def in_next_term(self, *others):
        """This log with a term that begins at its next entry, above those of ``others``."""
        term = max(one.runs[-1].term for one in (self, *others)) + 1
        return replace(self, runs=(*self.runs, TermRun(self.index + 1, term)))

    def __deepcopy__(self, _):
        return self

    @property
    def places(self):
        return {one: address for one, (address, _) in self.members.items()}

    @property
    def membership(self):
        entries = (
            MemberEntry(one, MemberRole.VOTER, self.places[one]) for one in sorted(self.members)
        )
        return Membership(tuple(entries), self.last_used_id)


class Files(dict):
    """The disk of a ``RollbackGuard``."""

    replace = dict.__setitem__

    def read(self, name):
        if name not in self:
            raise FileNotFoundError(name)
        return self[name]


@dataclass(eq=False)
class Folder:
    """A server's directories, of all groups."""

    server_id: int
    name: str
    address: str
    logs: dict[int, Log] = field(default_factory=lambda: {0: Log()})
    catalog: Catalog = NO_GROUPS
    incarnation: int = 0
    files: Files = field(default_factory=Files)
    last_seen: tuple = ()  # as in ``files``
    cluster_name: str = ""
    refusals: dict[int, tuple[str, str]] = field(default_factory=dict)  # the id and the reason
    is_removed: bool = False
    # The model's own record: the ids that it has known to be outdated, and the writes that it has
    # seen each other directory store.
    known_outdated: set[str] = field(default_factory=set)
    witnessed: dict[str, frozenset[int]] = field(default_factory=dict)

    @property
    def cluster(self):
        return self.cluster_in(0)

    def cluster_in(self, group):
        return ClusterName(self.logs[group].cluster_id, self.logs[group].recovered_from)

    @property
    def has_data(self):
        return bool(self.logs[0].cluster_id or len(self.logs) > 1)

    @property
    def writes(self):
        return {one for log in self.logs.values() for one in log.writes}

    def guard(self):
        identity = {"server_id": self.server_id, "incarnation": self.incarnation}
        return RollbackGuard(self.files, SimpleNamespace(directory=self.name, **identity))

    def save(self, guard):
        guard.save()
        self.last_seen = tuple(guard.last_seen())

    def described(self):
        return Directory(
            self.server_id,
            f"server_{self.server_id}",
            self.name,
            self.logs[0].cluster_id,
            tuple(one for log in self.logs.values() for one in log.recovered_from),
            {group: log.cluster_id for group, log in self.logs.items() if group},
            self.address,
            is_removed=self.is_removed,
            problem="rolled back" * (ROLLED_BACK_FILE in self.files),
            problem_state=State.ROLLED_BACK,
            cluster_name=self.cluster_name,
            refusals={
                group: reason
                for group, (cluster_id, reason) in self.refusals.items()
                if cluster_id == self.logs[group].cluster_id
            },
            members=self.logs[0].places,
            last_seen=self.last_seen,
        )


class Volume(list):
    """A durability directory with its folders."""

    holders = ()  # as the product records them
    known_data = frozenset()  # the model's own record of the hosts where there was data


@dataclass(eq=False)
class Machine:
    number: int
    listed: Coordination
    replaces: bool
    joins: bool = False
    cluster_name: str = ""
    volume: Volume = field(default_factory=Volume)
    below: Volume = field(default_factory=Volume)  # what the mounted volume hides
    is_mounted: bool = True
    knows_volume: bool = False  # see ``volumes.py``
    is_on: bool = False
    side: int = 0  # of a partition
    token: int = 0
    age: int = 0  # the ticks for which it has listened; negative while it boots
    callers: set[int] = field(default_factory=set)
    has_ended: bool = False
    refusal: Refuse | None = None  # what it reports after it has ended
    start: Start | None = None
    folder: Folder | None = None  # the one that it runs
    process: Introduction | None = None
    decisions: PeerDecisions | None = None
    has_had_leader: bool = False
    is_ending: bool = False  # it has been refused, but its peers have yet to notice
    is_blind: bool = False
    knows_better: bool = False  # it has started although it could know that it lacks data
    is_outgrown: bool = False  # it has started alone, although a peer knew that the cluster grew
    was_empty: bool = False
    owed: set[int] = field(default_factory=set)  # what it or its cluster has acknowledged

    @property
    def address(self):
        return address_of(self.number)

    @property
    def entry(self):
        return next(one for one in self.listed.members if one.host == f"db-{self.number}")

    @property
    def network(self):
        """Hosts talk to one another if this is equal."""
        return self.side, self.token

    @property
    def visible(self):
        return self.volume if self.is_mounted else self.below

    @property
    def is_starting(self):
        return self.is_on and not (self.folder or self.has_ended)

    @property
    def is_listening(self):
        is_there = not self.has_ended or (self.refusal and World.reports_refusals)
        return bool(self.is_on and is_there and self.age >= 0)

    @property
    def host(self):
        is_newest_below = self.below and newest_id(self.below) >= newest_id(self.volume)
        is_missed = self.knows_volume and not self.is_mounted and not is_newest_below
        return Host(
            self.listed,
            self.entry,
            tuple(one.described() for one in self.visible),
            joins=self.joins,
            replaces=self.replaces,
            missing_volume="not mounted" * is_missed,
            cluster_name=self.cluster_name,
            holders=self.visible.holders,
        )

    @property
    def current(self):
        """The folder that it runs, or would start."""
        if self.folder or not self.visible:
            return self.folder
        chosen = current_directory(self.host)
        return next((one for one in self.visible if chosen and one.name == chosen.name), None)

    @property
    def has_data(self):
        return bool((folder := self.current) and folder.has_data)

    def plans(self):
        """The ``cluster_size`` of its server in each group that it runs."""
        if self.folder is None:
            return {}
        own = self.folder.server_id
        is_replacement = own != self.entry.server_id
        size = Host(self.listed, self.entry, joins=self.joins).cluster_size if is_replacement else 0
        if not self.folder.catalog.additional_groups:
            return {0: size}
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

    def accepts(self, other):
        return other is self or other.process.incarnation_name in self.decisions.accepted

    def switch_off(self):
        self.is_on = False
        self.has_ended = False
        self.refusal = None
        self.is_ending = False
        self.start = None
        self.folder = None

    def end(self):
        """End the server. Only a host that may yet get a new id starts one again."""
        self.boot()
        self.take_refusal(decide(self.host, (), 0))

    def take_refusal(self, decision):
        self.has_ended = isinstance(decision, Refuse)
        self.refusal = decision if self.has_ended else None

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
    def leader(self):
        return self.machines[0]

    @property
    def log(self):
        return self.leader.folder.logs[self.group]

    def commit(self, **changes):
        log = replace(self.log, index=self.log.index + 1, **changes)
        for machine in self.machines:
            machine.folder.logs[self.group] = log

    def note_progress(self):
        """Have each member record how much the others have stored."""
        for machine in () if self.group else self.machines:
            others = [one for one in self.machines if one is not machine]
            guard = machine.folder.guard()
            guard.observe({one.folder.server_id: self.log.index for one in self.machines})
            machine.folder.save(guard)
            machine.folder.witnessed |= {one.folder.name: self.log.writes for one in others}


class World:
    # Rules of the servers that the model repeats, so that a test can take them out.
    votes_in_any_bootstrap = False
    ends_given_up = True
    reports_refusals = True

    def __init__(self, machines):
        self.machines = {one.number: one for one in machines}
        self.name_count = 0
        self.now = 0
        self.folders = []  # also those of lost volumes
        self.quorums = []
        self.groups_of_writes = {}
        self.true_ids = {}  # each group's cluster: the first one, or the last recovered one
        self.is_forked = False  # there are clusters between which only the operator can choose
        self.interrupts_bootstrap = False  # the power fails before all initial voters know the id

    def __iter__(self):
        return iter(self.machines.values())

    def new_name(self):
        self.name_count += 1
        return f"n{self.name_count}"

    def reached_by(self, machine):
        return [one for one in self if one is not machine and one.network == machine.network]

    def connected_to(self, machine):
        """The running hosts that a running one calls, or is called by."""
        known = self.known_by(machine)
        running = (one for one in self.reached_by(machine) if one.folder)
        return [
            one for one in running if one.address in known or machine.address in self.known_by(one)
        ]

    def quorum_of(self, machine, group):
        found = (one for one in self.quorums if one.group == group and machine in one.machines)
        return next(found, None)

    def settle(self, on_meeting=lambda: None):
        """Let time pass until every host has started, or waits for something else.

        ``on_meeting`` is called when servers have judged one another, before refused ones end.
        """
        self.elect(on_meeting)
        for _ in range(8):
            self.now += 1
            starting = [one for one in self if one.is_starting]
            for machine in starting:
                self.hear_calls(machine)
            started = [self.try_start(machine) for machine in starting]
            if any(started):
                self.elect(on_meeting)
            for quorum in self.quorums:
                self.admit(quorum)
            if self.publish():
                self.elect(on_meeting)
            elif not starting and not any(one.is_starting for one in self):
                break
        if [one for one in self if one.folder and self.notices_recovery(one)]:
            self.settle(on_meeting)

    # ----------------------------------------------------------------- starting

    def known_by(self, machine):
        """The addresses that a host asks and calls: those of its file and of its log."""
        folder = machine.current
        has_stayed = folder and folder.address == machine.address
        places = folder.logs[0].places.values() if has_stayed else ()
        return {*places, *(f"{one.host}:7001" for one in machine.listed.members)}

    def hear_calls(self, machine):
        for other in self if machine.age >= 0 else ():
            is_settled = other.folder or (other.has_ended and other.is_listening)
            is_due = is_settled and (self.now + other.number) % CALL_TICKS == 0
            is_calling = is_due and other.side == machine.side and other.has_data
            if is_calling and machine.address in self.known_by(other):
                machine.callers.add(other.number)

    def answer(self, other):
        endpoint = f"tcp:{other.address}"
        if other.folder is None:
            return structs.replace(own_report(other.host, other.refusal), endpoint=endpoint)
        folder = other.folder
        log = folder.logs[0]
        quorum = self.quorum_of(other, 0)
        running = (one for one in self.connected_to(other) if other.accepts(one))
        return HostReport(
            other.address,
            State.RUNNING,
            has_data=bool(log.index),
            endpoint=endpoint,
            holders=() if log.index else other.visible.holders,
            cluster_name=folder.cluster_name,
            last_seen=folder.last_seen,
            cluster_id=log.cluster_id,
            recovered_from=folder.described().recovered_from,
            term=log.index,
            leader=quorum.leader.folder.server_id if quorum else 0,
            members=log.places,
            hosts=folder.catalog.addresses,
            directories={one: name for one, (_, name) in log.members.items() if name},
            connected=tuple(one.folder.server_id for one in running),
        )

    def survey(self, machine):
        """The answers, as ``peer_survey.py`` and ``host_start.py`` gather them."""
        known = self.known_by(machine)
        peers = []
        for other in (one for one in self if one is not machine):
            endpoint = f"tcp:{other.address}"
            is_listed = other.address in known
            is_caller = other.number in machine.callers
            is_there = other.is_listening and other.side == machine.side
            if not (is_listed or is_caller or endpoint in machine.visible.holders):
                continue
            if is_there and other.token == machine.token:
                peer = self.answer(other)
                holders = tuple(one for one in peer.holders if one != f"tcp:{machine.address}")
                peers.append(structs.replace(peer, is_listed=is_listed, holders=holders))
            elif is_there and (is_listed or is_caller) and not machine.has_data:
                at = endpoint * is_listed
                peers.append(HostReport(other.address, State.CLOSED, endpoint=at))
            else:
                at = "" if is_listed else endpoint
                silent = HostReport(other.address, State.SILENT, has_data=not is_listed)
                peers.append(structs.replace(silent, is_listed=is_listed, endpoint=at))
        return peers

    def try_start(self, machine):
        """Let a host decide once, and return whether its server has started."""
        machine.age += 1
        if machine.age <= 0:
            return False
        host = machine.host
        peers = self.survey(machine)
        for other in self.reached_by(machine) if machine.has_data else ():
            if other.is_listening and other.address in self.known_by(machine):
                other.callers.add(machine.number)
        decision = decide(host, peers, (machine.age - 1) * TICK_SECONDS)
        if not host.missing_volume:
            self.note_knowledge(machine)
            self.remember(machine, peers, decision)
        if isinstance(decision, AskLeader):
            decision = self.ask(machine, decision)
        machine.take_refusal(decision)
        if isinstance(decision, Start):
            self.run(machine, decision)
        return machine.folder is not None

    def remember(self, machine, peers, decision):
        """Record what ``HostStart`` records."""
        folder = machine.current
        refusals = decision.refusals if isinstance(decision, Start) else {}
        if isinstance(decision, Refuse) and decision.is_lasting:
            refusals = {0: decision.reason}
        for group, reason in refusals.items():
            folder.refusals[group] = folder.logs[group].cluster_id, reason
        holders = start_decision.holders_after(machine.host, peers)
        machine.visible.holders = () if machine.has_data else holders

    def ask(self, machine, question):
        place = question.members[question.leader]
        leaders = (one for one in self.quorums if not one.group and one.leader.folder)
        quorum = next((one for one in leaders if one.leader.address == place), None)
        if quorum is None:
            return None
        asker = Replacement(machine.entry.server_id, machine.address, question.cluster_size)
        taken = [3, *(one.folder.server_id for one in self if one.folder)]
        offer = Offers().offer(quorum.log.membership, self.silent(quorum), asker, taken, 0)
        return Start(offer) if isinstance(offer, int) else None

    def run(self, machine, start):
        found = (one for one in machine.visible if one.server_id == start.server_id)
        folder = next(found, None) or Folder(start.server_id, self.new_name(), machine.address)
        if folder.is_removed:  # it is only Ray's head
            machine.has_ended = True
            return
        self.judge_start(machine, folder, start)
        machine.was_empty = not folder.has_data
        if folder not in machine.visible:
            machine.visible.append(folder)
            self.folders.append(folder)
        folder.cluster_name = machine.cluster_name or folder.cluster_name
        folder.incarnation += 1
        guard = folder.guard()
        guard.record_incarnation(self.new_name(), folder.logs[0].index)
        machine.knows_volume = machine.is_mounted
        machine.start = start
        machine.folder = folder
        machine.has_had_leader = False
        machine.process = Introduction(
            "server",
            folder.server_id,
            folder.incarnation,
            None,
            directory=folder.name,
            starts=guard.incarnations[-8:],
            command=self.new_name(),
        ).with_cluster(folder.cluster)
        machine.decisions = PeerDecisions(machine.process.incarnation_name, machine.process.command)
        if start.last_seen:
            self.accuse(machine, [LastSeen(*one) for one in start.last_seen], 0)
        if machine.is_ending:
            machine.end()
        machine.has_had_leader = folder.logs[0].members.keys() == {folder.server_id}

    # ----------------------------------------------------------------- what a host could know

    def heard_by(self, machine):
        """The hosts that a starting one has asked with success, or that have called it."""
        known = self.known_by(machine)
        is_alone = not machine.has_data or len(machine.current.logs[0].members) == 1

        def is_heard(other):
            is_caller = other.folder and machine.address in self.known_by(other)
            return other.address in known or (is_alone and is_caller)

        there = (one for one in self if one.is_listening and one.side == machine.side)
        return [one for one in there if one is not machine and is_heard(one)]

    def note_knowledge(self, machine):
        heard = self.heard_by(machine)
        if machine.has_data:
            folder = machine.current
            told = [one.current for one in heard if one.token == machine.token and one.current]
            for group, log in folder.logs.items():
                if self.outdates(told, folder, group):
                    folder.known_outdated.add(log.cluster_id)
            return
        asked = [one for one in heard if one.address in self.known_by(machine)]
        heard = [one for one in heard if one in asked or one.number in machine.callers]
        same = [one for one in heard if one.token == machine.token]
        hearsay = {at for one in same if not one.has_data for at in one.visible.known_data}
        holders = {one.number for one in heard if one.has_data and one.cluster_name != STAGING}
        holders -= {one.number for one in heard if one not in (*same, *asked)}
        known = machine.visible.known_data | holders | hearsay
        there = (one for one in self.reached_by(machine) if one.is_listening)
        emptied = {one.number for one in there if not one.has_data}
        machine.visible.known_data = known - emptied - {machine.number}

    def judge_start(self, machine, folder, start):
        """Note whether a host lacks what it owes, and whether it could know that."""
        heard = self.heard_by(machine)
        machine.is_outgrown = False
        if folder.has_data:
            told = [one.current for one in heard if one.token == machine.token and one.current]
            ids = {
                log.cluster_id for group, log in folder.logs.items() if group not in start.withheld
            }
            twins = [one for one in self.folders if one.name == folder.name]
            is_wrong = self.is_forked or any(one.writes - folder.writes for one in twins)
            is_wrong |= any(self.outdates(self.folders, folder, one) for one in folder.logs)
            knows = bool(ids & folder.known_outdated) or self.is_rolled_back(told, folder)
            if len(folder.logs[0].members) == 1:
                ours = [one for one in told if one.cluster == folder.cluster]
                machine.is_outgrown = self.is_rolled_back(ours, folder)
        elif start.bootstraps:
            known = self.known_by(machine)
            listed = [one for one in self if one.address in known and machine.replaces]
            aware = [one for one in (machine, *listed) if one.is_mounted or one.knows_volume]
            seen = [each for one in aware for each in one.volume if one.cluster_name != STAGING]
            seen += [one.current for one in heard if one.cluster_name != STAGING]
            is_wrong = True
            knows = bool(machine.visible.known_data) or any(one and one.has_data for one in seen)
        else:
            owed = {one for one in machine.owed if not self.groups_of_writes[one]}
            able = (one.current for one in heard if one.current and not one.has_ended)
            is_wrong = not any(owed <= one.logs[0].writes for one in able)
            knows = False
        machine.is_blind = is_wrong and not knows
        machine.knows_better = knows

    def outdates(self, others, folder, group):
        """Whether one of ``others`` shows that a folder's replica was replaced, or given up."""
        return self.is_given_up(others, folder, group) or self.is_replaced(others, folder, group)

    def is_given_up(self, others, folder, group):
        logs = (one.logs[group] for one in others if group in one.logs)
        return any(folder.logs[group].cluster_id in log.recovered_from for log in logs)

    def is_replaced(self, others, folder, group):
        own = folder.logs[group]
        return any(
            log.cluster_id == own.cluster_id
            and folder.server_id not in log.members
            and any(
                one > folder.server_id and at == folder.address for one, at in log.places.items()
            )
            for log in (one.logs[group] for one in others if group in one.logs)
        )

    def is_rolled_back(self, others, folder):
        """Whether one of ``others`` has seen a folder with writes that it lacks now."""
        seen = (one.witnessed.get(folder.name, frozenset()) for one in others)
        return any(writes - folder.logs[0].writes for writes in seen)

    # ----------------------------------------------------------------- servers meet

    def meet(self, machine, other, has_voted):
        """Have a server judge another, as ``ServerProcess`` does. A refusal loses the race."""
        log = machine.folder.logs[0]
        theirs = other.folder
        start = other.process.incarnation_name
        names = {machine.folder.cluster_name, theirs.cluster_name} - {""}
        has_other_name = len(names) > 1 and not (log.cluster_id and theirs.cluster.cluster_id)
        if has_other_name or is_foreign(machine.folder.cluster, theirs.cluster):
            machine.decisions = machine.decisions.refusing(start)
            return
        if theirs.server_id == machine.folder.server_id:
            return
        _, bound = log.members.get(theirs.server_id, ("", None))
        is_removed = bound is None and theirs.server_id <= log.last_used_id
        if is_removed or bound not in (None, "", theirs.name):
            machine.decisions = machine.decisions.refusing(start)
            quorum = self.quorum_of(other, 0)
            if has_voted and (quorum is None or quorum.leader is machine):
                other.is_ending = True
                theirs.is_removed = is_removed
                theirs.refusals[0] = theirs.cluster.cluster_id, "a stranger"
            return
        if machine.accepts(other):
            return
        guard = machine.folder.guard()
        if evidence := guard.meet(*start[:3], other.process.starts):
            machine.decisions = machine.decisions.refusing(start)
            own = self.quorum_of(machine, 0)
            quorum = self.quorum_of(other, 0)
            speaker = [guard.own_last_seen()] if own and own.leader is machine else []
            leader = quorum.leader.process.server_id if quorum else 0
            self.accuse(other, [*evidence, *speaker], leader)
        else:
            machine.decisions = machine.decisions.accepting(start)
            machine.folder.save(guard)

    def accuse(self, machine, last_seen, leader):
        guard = machine.folder.guard()
        guard.has_had_leader = machine.has_had_leader
        log = machine.folder.logs[0]
        try:
            guard.hear(last_seen, log.index, leader, is_only_voter=len(log.members) == 1)
        except RolledBack:
            machine.is_ending = True

    def notices_recovery(self, machine):
        """Whether a server ends, since it has no leader and a former member was recovered."""
        folder = machine.folder
        for group in machine.plans().keys() & folder.logs.keys():
            log = folder.logs[group]
            peers = (one for one in self.connected_to(machine) if group in one.plans())
            members = [one.folder for one in peers if one.address in log.places.values()]
            if self.quorum_of(machine, group) or not self.is_given_up(members, folder, group):
                continue
            folder.known_outdated.add(log.cluster_id)
            if not self.ends_given_up:
                machine.knows_better = True
                return False
            folder.refusals[group] = log.cluster_id, "given up"
            machine.start = structs.replace(machine.start, withheld=(1,))
            if not group:
                machine.end()
            return True
        return False

    def meet_all(self, *, has_voted=True):
        for machine in (one for one in self if one.folder):
            for other in self.connected_to(machine):
                self.meet(machine, other, has_voted)

    # ----------------------------------------------------------------- Raft

    def elect(self, on_meeting=lambda: None):
        self.quorums = [one for one in self.quorums if all(each.folder for each in one.machines)]
        while True:
            self.meet_all(has_voted=False)
            self.vote()
            self.meet_all()
            on_meeting()
            if not (ending := [one for one in self if one.is_ending]):
                return
            self.quorums = []
            for machine in ending:
                machine.end()

    def vote(self):
        self.quorums = []
        for group in (0, 1):
            free = [one for one in self if group in one.plans() and not one.is_ending]
            for machine in free:
                machine.folder.logs.setdefault(group, Log())
            for candidate in sorted(free, key=lambda one: -one.folder.logs[group].index):
                is_free = candidate in free and candidate.folder
                if is_free and (voters := self.voters_for(candidate, group, free)):
                    free = [one for one in free if one not in voters]
                    self.lead(Quorum(group, voters))

    def voters_for(self, candidate, group, free):
        log = candidate.folder.logs[group]
        members = log.members
        if not log.index and not group and candidate.start.bootstraps:
            members = {one.server_id: (f"{one.host}:7001", "") for one in candidate.listed.members}
        peers = [candidate, *self.connected_to(candidate)]

        def votes(one):
            own = one.folder.logs[group]
            _, name = members.get(one.folder.server_id, ("", None))
            is_ours = own.cluster_id in ("", log.cluster_id) and own.index <= log.index
            is_met = one.accepts(candidate) and candidate.accepts(one)
            is_willing = log.index or one.start.bootstraps or self.votes_in_any_bootstrap
            return is_met and is_ours and is_willing and name in ("", one.folder.name)

        by_id = {one.folder.server_id: one for one in reversed(peers) if one in free and votes(one)}
        voters = sorted(by_id.values(), key=lambda one: one is not candidate)
        if candidate not in voters or 2 * len(voters) <= len(members):
            return []
        if not log.index:
            cluster_id = self.new_name()
            if candidate.cluster_name != STAGING:
                self.is_forked |= self.true_ids.setdefault(group, cluster_id) != cluster_id
            for one in voters:
                one.knows_better |= bool(one.visible.known_data)
            bootstrapped = Log(cluster_id, (), 1, frozenset(), members, max(members))
            candidate.folder.logs[group] = bootstrapped
        return voters

    def lead(self, quorum):
        met = {one.folder.server_id: (one.address, one.folder.name) for one in quorum.machines}
        runs = quorum.log.in_next_term(
            *(one.folder.logs[quorum.group] for one in quorum.machines)
        ).runs
        quorum.commit(members=quorum.log.members | met, runs=runs)
        if self.interrupts_bootstrap:
            self.interrupts_bootstrap = False
            for machine in quorum.machines[1:]:
                machine.folder.logs[0] = Log()
            for machine in self:
                if machine.is_on:
                    machine.boot()
            return
        for machine in quorum.machines:
            machine.has_had_leader |= not quorum.group
            machine.folder.address = machine.address
        self.quorums.append(quorum)

    def silent(self, quorum):
        return quorum.log.members.keys() - {one.process.server_id for one in quorum.machines}

    def admit(self, quorum):
        for machine in self.reached_by(quorum.leader):
            size = machine.plans().get(quorum.group)
            own = machine.folder.logs.get(quorum.group) if size else None
            is_empty = own and not own.index and quorum.leader.accepts(machine)
            if is_empty and machine.folder.server_id > quorum.log.last_used_id:
                replacement = Replacement(machine.folder.server_id, machine.address, size)
                change = next_change(quorum.log.membership, self.silent(quorum), replacement)
                if isinstance(change, AddMember):
                    self.add(quorum, machine, change.replaces)

    def add(self, quorum, machine, replaced=0):
        folder = machine.folder
        members = {one: place for one, place in quorum.log.members.items() if one != replaced}
        members[folder.server_id] = machine.address, folder.name
        quorum.machines.append(machine)
        quorum.commit(members=members, last_used_id=max(quorum.log.last_used_id, *members))
        self.meet_all()

    def publish(self):
        """Have the catalog follow the second group's members; return whether that is news."""
        is_news = False
        for first in (one for one in self.quorums if not one.group):
            catalog = first.leader.folder.catalog
            found = (self.quorum_of(one, 1) for one in first.machines)
            if second := next(filter(None, found), None):
                record = GroupRecord(1, servers=tuple(second.log.members), started=True)
                addresses = first.log.places | second.log.places
                catalog = structs.replace(catalog.with_group(record), addresses=addresses)
            for machine in first.machines:
                before = machine.plans()
                machine.folder.catalog = catalog
                is_news |= machine.plans() != before
        return is_news

    def create_group(self, first):
        log = Log(self.new_name(), (), 1, frozenset(), first.log.members, max(first.log.members))
        self.true_ids[1] = log.cluster_id
        for machine in first.machines:
            machine.folder.logs[1] = log
        self.quorums.append(Quorum(1, list(first.machines)))
        self.publish()

    def recover(self, machine, folder, group):
        """Do what ``rayft recover`` does, and release all hosts from the writes that it loses."""
        log = folder.logs[group]
        self.true_ids[group] = self.new_name()
        folder.logs[group] = replace(
            log,
            cluster_id=self.true_ids[group],
            recovered_from=(*log.recovered_from, log.cluster_id),
            members={folder.server_id: (machine.address, folder.name)},
        )
        if not group:
            folder.files.clear()
            folder.last_seen = ()
            folder.is_removed = False
            for one in self.folders:
                one.witnessed.pop(folder.name, None)
        for one in self:
            one.owed -= {n for n in one.owed if self.groups_of_writes[n] == group} - log.writes

    def write(self, quorum):
        number = len(self.groups_of_writes)
        self.groups_of_writes[number] = quorum.group
        *earlier, run = quorum.log.runs
        run = structs.replace(run, checksum=run.checksum or number + 1)
        quorum.commit(writes=quorum.log.writes | {number}, runs=(*earlier, run))
        quorum.note_progress()
        log = quorum.log
        for machine in () if quorum.leader.cluster_name == STAGING else self:
            own = machine.current.logs.get(quorum.group) if machine.current else None
            is_given_up = own and own.cluster_id in log.recovered_from
            is_away = is_given_up or machine.address in log.places.values()
            if machine in quorum.machines or (
                is_away and not machine.folder and not self.is_forked
            ):
                machine.owed.add(number)
