"""An additional group's copy equals the first group's state, in whatever order copies arrive."""

from contextlib import suppress
from pathlib import Path
from random import Random

import pytest
from msgspec import json, structs

from rayft.actors.base.config import Member
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth import role_changes as r
from rayft.actors.database.auth import user_changes as u
from rayft.actors.database.databases import changes as d
from rayft.actors.database.databases.branches import decide_branch, find_branch
from rayft.actors.database.databases.catalog import numbers_of
from rayft.actors.database.databases.directory import (
    DatabaseDirectory,
    DirectoryChange,
    encode_page,
)
from rayft.actors.database.groups import changes as g
from rayft.actors.database.groups.copies import adapted_delta, difference
from rayft.actors.database.groups.status import awaiting_since
from rayft.actors.database.rpc.requests import ReadCopy
from rayft.actors.database.server.reclaimer import servers_on_host
from rayft.actors.database.state_machine import log_commands as log
from rayft.actors.database.state_machine.group_statements import GroupSharing
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.launch.group_plans import group_plans
from rayft.actors.launch.server_plan import ServerPlan
from rayft.actors.raft.membership import MemberEntry, MemberRole, Membership
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.errors import GraphError

HASH = passwords.NO_PASSWORD
HOSTS = {server: f"10.0.0.{server}:7001" for server in range(1, 7)}
MEMBERS = g.GroupMembers({server: HOSTS[server] for server in (1, 2, 3)}, last_used_id=3)
CREATE = g.CreateGroup("a", HOSTS)


class Group(Replica):
    """A replica that decides on statements as its leader would."""

    def __init__(self, *changes):
        super().__init__()
        self.commit(log.ClusterNamed("ab" * 16, self.newest_format))
        self.run(*changes)

    @property
    def directory(self):
        return self.databases.directory

    def commit(self, command):
        entry = {"kind": EntryKind.COMMAND, "data": log.encode(command)}
        self.apply(Entry(term=1, index=self.applied_index + 1, **entry))

    def run(self, *changes):
        for change in changes:
            if isinstance(change, log.FunctionChanged):
                self.commit(change)
            elif decided := self._decide(change):
                kind = log.UsersChanged if isinstance(change, u.Change) else log.DatabasesChanged
                self.commit(kind(decided, log.NOBODY))

    def _decide(self, change):
        directory, given = self.directory, d.Circumstances("", self.applied_index, 100)
        if isinstance(change, u.Change):
            return u.decide(change, self.users, directory, None, str(self.applied_index))
        if isinstance(change, g.GroupChange):
            return DirectoryChange(catalog=g.decide_group(change, directory, MEMBERS, 1))
        if isinstance(change, d.BranchChange):
            return decide_branch(change, *find_branch(change, directory, ""), directory, given)
        return change if isinstance(change, DirectoryChange) else d.decide(change, directory, given)

    def take(self, copy):
        if (own := adapted_delta(copy, self.shared)) is not None:
            self.commit(log.StateCopied(own, log.NOBODY))

    def follow_up(self, first):
        self.take(difference(None, first.shared, 1))


def access(verb, role="team"):
    return r.ChangePrivileges(verb, PrivilegeAction.ACCESS.value, (role,))


def function(code):
    return log.FunctionChanged("f", code, log.NOBODY)


def contents(state):
    roles = {name: (role.encoded, role.former_names) for name, role in state.users.roles.items()}
    records = [record for record in state.directory if not record.is_branch]
    return state.users.records(), roles, records, dict(state.functions), state.directory.catalog


def random_change(rng):
    a, b = rng.sample(["aaa", "bbb", "ccc", "ddd"], 2)
    return rng.choice(
        [
            d.CreateDatabase(a, rng.choice(list(d.IfTaken)), group=rng.randrange(3)),
            *(d.CreateDatabase(a, group=1), d.CreateDatabase("neo4j", d.IfTaken.REPLACE)),
            *(d.DropDatabase(a, with_aliases=True), d.RenameDatabase(a, b), d.DropAlias(a)),
            *(d.CreateAlias(a, b, d.IfTaken.REPLACE), d.AlterDatabase(a, read_only=a < b)),
            *(u.CreateUser(a, HASH, replaces=True, home=b), u.RenameUser(a, b), u.DropUser(a)),
            *(r.CreateRole(a), r.RenameRole(a, b), r.DropRole(a), u.GrantRoles((a,), (b,))),
            access(rng.choice(["GRANT", "DENY", "REVOKE"]), rng.choice([a, "PUBLIC"])),
            function(rng.choice([b"", a.encode()])),
        ]
    )


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(3))
def test_late_and_repeated_copies_leave_a_state_that_the_first_group_had(seed):
    rng = Random(seed)
    first = Group(CREATE, CREATE)
    additional = Group()
    additional.follow_up(first)
    states, copies, versions = {first.directory.catalog.version: first.shared}, [], []
    for _ in range(400):
        with suppress(GraphError):
            first.run(random_change(rng))
        states.setdefault(first.directory.catalog.version, first.shared)
        known = rng.choice([None, states[additional.directory.catalog.version]])
        copies.append(difference(known, first.shared, 1))
        additional.take(rng.choice(copies[-8:]))
        for held in [one for one in additional.directory if one.group == 1]:
            additional.run(d.CreateBranch("try", held.name, if_taken=d.IfTaken.SKIP))
        directory = additional.directory
        versions.append(directory.catalog.version)
        assert contents(additional.shared) == contents(states[versions[-1]])
        for branch in directory.branches:
            assert branch.name == f"{directory.numbered(branch.parent).name}@try"
            assert branch.number in numbers_of(1)
    additional.follow_up(first)
    assert contents(additional.shared) == contents(first.shared)
    assert versions == sorted(versions) and len(set(versions)) > 50
    pages = [json.decode(encode_page(page)) for page in additional.directory.pages()]
    assert DatabaseDirectory.of_pages(pages).fields() == additional.directory.fields()


@pytest.mark.parametrize(
    ("change", "awaited"),
    [
        (u.CreateUser("new", HASH), []),
        (u.GrantRoles(("reader",), ("ada",)), []),
        (access("GRANT", "PUBLIC"), []),
        (d.CreateDatabase("other", group=2), [2]),
        (d.DropDatabase("sales"), [1]),
        (d.AlterDatabase("sales", read_only=True), [1]),
        (u.GrantRoles(("barred",), ("ada",)), [1, 2]),
        (u.RevokeRoles(("team",), ("ada",)), [1, 2]),
        (u.RevokeRoles(("emptied",), ("ada",)), [1, 2]),  # a group may have its old privileges
        (u.RenameUser("ada", "eve"), [1, 2]),
        (r.RenameRole("team", "crew"), [1, 2]),
        (u.AlterUser("ada", password=HASH), [1, 2]),
        (u.AlterUser("ada", suspended=True), [1, 2]),
        (u.CreateUser("ada", HASH, replaces=True), [1, 2]),
        (u.DropUser("ada"), [1, 2]),
        (r.DropRole("team"), [1, 2]),
        (access("REVOKE"), [1, 2]),
        (access("DENY", "PUBLIC"), [1, 2]),
        (function(b""), [1, 2]),
    ],
)
def test_which_groups_a_change_waits_for(change, awaited):
    first = Group(CREATE, CREATE, d.CreateDatabase("sales", group=1), function(b"code"))
    first.run(
        r.CreateRole("team"), r.CreateRole("barred"), access("GRANT"), access("DENY", "barred")
    )
    first.run(r.CreateRole("emptied"), u.CreateUser("ada", HASH, home="sales"))
    first.run(u.GrantRoles(("team", "emptied"), ("ada",)), change)
    assert list(awaiting_since(first.directory.catalog, first.applied_index)) == [0, *awaited]


@pytest.mark.parametrize(("source", "target", "believed"), [(1, 2, 1), (2, 1, 2), (2, 0, 0)])
def test_a_copy_neither_gives_a_group_a_database_nor_takes_one_away(source, target, believed):
    first = Group(CREATE, CREATE, d.CreateDatabase("sales", group=source))
    additional = Group()
    additional.follow_up(first)
    moved = structs.replace(first.directory.named("sales"), group=target)
    first.run(DirectoryChange((moved,)))
    additional.follow_up(first)
    assert additional.directory.named("sales").group == believed


@pytest.mark.parametrize(("source", "target"), [(1, 2), (2, 1)])
def test_a_group_that_has_lost_a_move_says_so_until_the_database_is_dropped(source, target):
    first = Group(CREATE, CREATE, d.CreateDatabase("sales", group=source))
    additional = Group()
    additional.follow_up(first)
    moved = structs.replace(first.directory.named("sales"), group=target, move_count=1)
    first.run(DirectoryChange((moved,)))
    with pytest.raises(GraphError, match="lost the move of the database 'sales'"):
        additional.follow_up(first)
    first.run(DirectoryChange(dropped=(moved.number,)))
    additional.follow_up(first)
    assert additional.directory.named("sales") is None


@pytest.mark.parametrize(
    "history",
    [
        [CREATE, r.CreateRole("one"), r.CreateRole("two")],
        [CREATE, r.CreateRole("one"), d.CreateDatabase("other", group=1)],
        [g.CreateGroup("b", HOSTS), d.CreateDatabase("sales", group=1), r.CreateRole("one")],
    ],
    ids=["forgotten", "number used again", "another cluster"],
)
def test_a_group_keeps_a_database_that_the_first_group_has_lost(history):
    additional = Group()
    additional.follow_up(Group(CREATE, d.CreateDatabase("sales", group=1)))
    with pytest.raises(GraphError, match="the first group has lost"):
        additional.follow_up(Group(*history))


@pytest.mark.parametrize(
    "later",
    [
        [d.CreateBranch("try", "neo4j")],
        [d.CreateDatabase("other", group=1), d.DropDatabase("other")],
    ],
)
def test_after_a_recovery_a_group_tells_a_lost_database_from_a_dropped_one(later):
    history = CREATE, d.CreateDatabase("old", group=1)
    recovered, even, ahead = Group(*history), Group(), Group()
    even.follow_up(recovered)
    ahead.follow_up(Group(*history, d.CreateDatabase("sales", group=1)))
    recovered.cluster_id = "cd" * 16
    recovered.run(*later, d.DropDatabase("old"))
    with pytest.raises(GraphError, match="the first group has lost"):
        ahead.follow_up(recovered)
    for change in (d.CreateDatabase("new", group=1), d.DropDatabase("new")):
        recovered.run(change)
        even.follow_up(recovered)
        assert contents(even.shared) == contents(recovered.shared)


def test_a_group_that_has_lost_its_log_does_not_begin_again():
    with pytest.raises(GraphError, match="has lost its directories"):
        Group().follow_up(Group(CREATE, g.ChangeHosts(1, started=True)))


@pytest.mark.parametrize("started", [False, True])
def test_a_host_bootstraps_a_group_only_until_that_has_started(started):
    catalog = Group(CREATE, CREATE, g.ChangeHosts(1, started=started)).directory.catalog
    host = ServerPlan(Member(4, "10.0.0.4", 7001), Path("data/server_4"), 7687, channel_port=17001)
    (plan,) = group_plans(host, catalog)
    assert (plan.directory, plan.channel_port) == (Path("data/group_1/server_4"), 17101)
    assert plan.joins is started


def test_groups_leaders_and_databases_are_spread():
    first = Group(*[CREATE] * 5)
    additional = first.directory.catalog.additional_groups
    assert [one.initial_voters for one in additional[:3]] == [(4, 5, 6), (1, 2, 3), (4, 5, 6)]
    assert sorted(one.servers[0] for one in additional) == [2, 3, 4, 5, 6]
    first.run(*(d.CreateDatabase(f"db{number}", reachable=(1, 3)) for number in range(5)))
    assert [record.group for record in first.directory] == [0, 1, 3, 0, 1, 3]
    alone = Membership((MemberEntry(1, MemberRole.VOTER, HOSTS[1]),), 1)
    assert servers_on_host(alone, 1, HOSTS[1], first.directory.other_servers()) == 3


def test_a_cluster_with_one_group_stores_nothing_of_groups():
    fields = Group(d.CreateDatabase("sales"), r.CreateRole("team")).directory.fields()
    assert list(fields) == ["records", "next_number", "inherited"]


@pytest.mark.parametrize(
    ("change", "told"),
    [
        (g.CreateGroup("b", HOSTS, (1, 1)), "different servers"),
        (g.CreateGroup("b", HOSTS, (7,)), "--server_id 7 --join"),
        (g.CreateGroup("b", {1: "", 2: ""}), "Fewer than 3 hosts"),
        (g.DropGroup(0), "cannot be dropped"),
        (g.DropGroup(1), "has the databases sales"),
        (g.DropGroup(2), "no group 2"),
        (d.CreateDatabase("other", group=2), "no group 2"),
        (d.CreateDatabase("neo4j", d.IfTaken.REPLACE, group=1), "its current group"),
    ],
)
def test_refusals(change, told):
    with pytest.raises(GraphError, match=told):
        Group(CREATE, d.CreateDatabase("sales", group=1), change)


@pytest.mark.parametrize(
    ("zones", "initial_voters"),
    [
        ("      ", [(4, 5, 6), (1, 2, 3)]),
        ("abcabc", [(4, 5, 6), (1, 2, 3)]),
        ("aabbcc", [(1, 4, 5), (2, 3, 6)]),
        ("aaabbb", [(1, 4, 5), (2, 3, 6)]),
    ],
)
def test_new_groups_take_the_least_loaded_hosts_of_different_zones(zones, initial_voters):
    by_host = {host: zone.strip() for host, zone in zip(HOSTS, zones, strict=True)}
    first = Group(*(g.CreateGroup(uuid, HOSTS, zones=by_host) for uuid in "ab"))
    assert [
        group.initial_voters for group in first.directory.catalog.additional_groups
    ] == initial_voters


def test_a_group_that_is_far_behind_gets_the_whole_state():
    first = Group(CREATE)
    sharing = GroupSharing(first, first.databases, None)
    versions = []
    for number in range(9):
        first.run(log.FunctionChanged(f"f{number}", b"code", log.NOBODY))
        versions.append(sharing.copy_for(ReadCopy(target=1, since=0)).catalog.version)
    copies = [sharing.copy_for(ReadCopy(target=1, since=version)) for version in versions]
    assert [len(copy.functions) for copy in copies] == [9, 7, 6, 5, 4, 3, 2, 1, 0]
