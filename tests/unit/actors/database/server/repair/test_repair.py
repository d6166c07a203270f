"""Whole servers with damaged blocks. ``tests/servers/life`` has them amid all other features."""

import threading
from random import Random
from typing import Any

import pytest
from little_cluster import LittleCluster, Server

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.database.databases.changes import (
    AlterDatabase,
    CreateBranch,
    CreateDatabase,
    DropDatabase,
    encode_change,
)
from rayft.actors.database.databases.directory import DirectoryChange
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.server.repair import block_server, repairing
from rayft.actors.database.server.repair.fetching import PartialCopy
from rayft.actors.database.state_machine.log_commands import RestoredBranches
from rayft.actors.database.state_machine.restoring import restore_entries
from rayft.actors.database.storage import block_table
from rayft.actors.database.storage.block_files import file_name
from rayft.actors.database.storage.checkpoint_transfer import Outgoing
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.database.storage.snapshots import mark_of
from rayft.graph.storage.base.blocks import DirectoryReader, blocks_of
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored import searches
from rayft.graph.storage.stored.roots import searches_of
from rayft.graph.storage.writes import index_maintenance
from tests.servers.life.disks import damaged_places, flip, places_of, scrub
from tests.support.checkers.integrity import check_integrity
from tests.unit.actors.database.state_machine.test_many_databases import values

pytestmark = pytest.mark.extended(needs="whole servers")

NAMES = "one", "two", "three"


def raise_damage():
    raise DamageError("injected")


class Cluster(LittleCluster):
    def __init__(self, size: int = 3, **settings: Any) -> None:
        super().__init__(size, log_size_snapshot_threshold=100, **settings)
        self.all, self._count = list(self.servers.values()), 0
        for name in NAMES:
            self.change(CreateDatabase(name))
            self.add(name)
        self.checkpoint(*self.all)

    def change(self, change: Any) -> None:
        reply = self.ask(requests.ChangeDatabases, change=encode_change(change))
        assert reply.status is Status.DONE, reply.body

    def add(self, name: str) -> None:
        self._count += 1
        query = f"UNWIND range(1, 50) AS i CREATE (:N {{{name[:3]}: 'needle {self._count} ' + i}})"
        reply = self.write(query, database=name)
        assert reply.status is Status.DONE, reply.body
        self.pass_time(0.2)

    def checkpoint(self, *servers: Server) -> None:
        for server in servers:
            server.assembly.machine_thread.save_now(server.machine.replica.applied_index)
        self.settle()

    def damage(self, *victims: tuple[Server, str, str]) -> None:
        """Restart servers with a flipped bit in a database's "top" block, or in its "texts"."""
        for server, name, part in victims:
            server.die()
            places, read = places_of(server, name), server.assembly.snapshots.blocks.base.read_at
            flip(
                server, next(p for p in places if part == "top" or b"needle" in read(p)), Random(1)
            )
        for server, _, _ in victims:
            scrub(server.start())

    def await_repair(self) -> None:
        def is_repaired() -> bool:
            assert [one.ended for one in self.all if one.ended] == []
            return not any(damaged_places(one) or one.machine.damage for one in self.all)

        assert self.pass_time(20, is_repaired), [one.machine.damage for one in self.all]
        self.pass_time(0.3)

    def await_loss(self, server: Server) -> None:
        assert self.pass_time(30, lambda: "Restore a backup" in server.machine.health)


def digests(server: Server) -> dict[str, bytes]:
    return {one.name: digest(one.view()) for one in server.machine.replica.databases}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("part", ["top", "texts"])
@pytest.mark.parametrize("moments", ["same", "same, and a logged write", "different"])
def test_three_damaged_servers_repair_each_other(
    moments: str, part: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(block_server, "ANSWER_BYTES_MAX", 300)
    copies, run = [], PartialCopy.run
    monkeypatch.setattr(PartialCopy, "run", lambda *given: copies.append(1) or run(*given))
    cluster = Cluster()
    for server in cluster.all if moments != "same" else ():
        if moments == "different":
            cluster.checkpoint(server)
        for name in NAMES:
            cluster.add(name)
    expected = digests(cluster.leader())
    cluster.damage(*((one, name, part) for one, name in zip(cluster.all, NAMES, strict=True)))
    cluster.await_repair()
    assert bool(copies) == (moments == "different")
    assert all(digests(server) == expected for server in cluster.all)
    assert all(digests(server.start()) == expected for server in cluster.all)


def test_a_database_that_is_damaged_everywhere_heals_block_by_block() -> None:
    cluster = Cluster()
    cluster.add("one")
    cluster.change(CreateBranch("one@b"))
    cluster.add("one@b")
    expected, (a, b, c) = digests(cluster.leader()), cluster.all
    cluster.damage((a, "one", "top"), (b, "one", "texts"), (c, "one", "top"))
    cluster.await_repair()
    assert all(digests(server) == expected for server in cluster.all)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize("part", ["top", "texts"])
def test_a_block_that_no_other_server_has_is_restored_by_parity(part: str, size: int) -> None:
    cluster = Cluster(size)
    for server in cluster.all:
        cluster.add("one")
        cluster.checkpoint(server)
    cluster.add("one")  # a logged write that needs the block
    expected = digests(cluster.leader())
    for server in cluster.all:
        server.die()
        places, read = places_of(server, "one"), server.assembly.snapshots.blocks.base.read_at
        place = [p for p in places if part == "top" or b"needle" in read(p)][-(part != "top")]
        flip(server, place, Random(1), keeps_parity=True)
    for server in cluster.all:
        scrub(server.start())
    cluster.await_repair()
    assert all(digests(server) == expected for server in cluster.all)


def with_past(size):
    """A cluster whose database "one" has a past in its checkpoint, and bookmarks of that past."""
    cluster = Cluster(size)
    cluster.change(AlterDatabase("one", past_seconds=3600))
    bookmarks = [add_event(cluster), add_event(cluster)]
    cluster.pass_time(0.2)
    cluster.checkpoint(*cluster.all)
    return cluster, bookmarks


def add_event(cluster):
    reply = cluster.write("CREATE (:Event)", database="one")
    assert reply.status is Status.DONE, reply.body
    return bookmark_of(reply.index)


def events_at(cluster, bookmark):
    return cluster.write("MATCH (e:Event) RETURN count(e)", database=f"one@{bookmark}")


def journal_place(server):
    read = server.assembly.snapshots.blocks.base.read_at
    present = places_of(server, "one", whole=False)
    return next(p for p in places_of(server, "one") if p not in present and b"Event" in read(p))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("size", [1, 3])
def test_a_past_that_is_damaged_at_the_start_is_restored_by_parity(size):
    cluster, bookmarks = with_past(size)
    bookmarks.append(add_event(cluster))  # it is only in the log
    for server in cluster.all:
        server.die()
        flip(server, journal_place(server), Random(1), keeps_parity=True)
    for server in cluster.all:
        server.start()
    cluster.await_repair()
    bookmarks.append(add_event(cluster))
    assert [values(events_at(cluster, each)) for each in bookmarks] == [[1], [2], [3], [4]]


def without_past():
    """A single server whose past has missed a write, its bookmark, and a way to mend the block."""
    cluster, _ = with_past(1)
    (server,) = cluster.all
    server.die()
    place = journal_place(server)
    good = bytes(server.assembly.snapshots.blocks.base.read_at(place))
    flip(server, place, Random(1))
    server.start()
    assert cluster.pass_time(30, lambda: "REMOVE OPTION" in server.machine.health)

    def mend():
        server.assembly.snapshots.blocks.offer(place[0], lambda: good)
        assert cluster.pass_time(20, lambda: not damaged_places(server))

    return cluster, add_event(cluster), mend


def test_a_past_that_is_mended_before_a_checkpoint_gets_the_missed_writes():
    cluster, missed, mend = without_past()
    mend()
    cluster.await_repair()
    add_event(cluster)
    assert values(events_at(cluster, missed)) == [3]


def test_a_past_that_lacks_writes_of_a_checkpoint_does_not_come_back():
    cluster, missed, mend = without_past()
    (server,) = cluster.all
    cluster.checkpoint(server)
    mend()
    for _ in range(2):  # a checkpoint without new writes must remember it, too
        server.die()
        server.start()
        cluster.pass_time(3)
        cluster.checkpoint(server)
    add_event(cluster)
    assert b"PastUnavailable" in events_at(cluster, missed).head
    assert "REMOVE OPTION" in server.machine.health and "backup" not in server.machine.health
    for seconds in (0, 3600):
        cluster.change(AlterDatabase("one", past_seconds=seconds))
    bookmarks = [add_event(cluster), add_event(cluster)]
    assert [values(events_at(cluster, each)) for each in bookmarks] == [[5], [6]]
    cluster.checkpoint(server)
    cluster.await_repair()


def test_a_lost_past_does_not_hinder_the_repair_of_the_present():
    cluster, _, _ = without_past()
    (server,) = cluster.all
    cluster.checkpoint(server)
    add_event(cluster)
    expected = digests(server)
    server.die()
    flip(server, places_of(server, "one")[0], Random(1), keeps_parity=True)
    server.start()
    cluster.pass_time(5)
    assert digests(server) == expected and "REMOVE OPTION" in server.machine.health


def harm(server: Server, what: str) -> None:
    """Damage what all databases of a server need, or a whole file."""
    snapshots, disk = server.assembly.snapshots, server.disk
    base, manifest = snapshots.blocks.base, f"snapshots/{snapshots.newest()}"
    newest = f"snapshots/{file_name(max(base.files))}"
    if what in ("head", "manifest"):
        data = bytearray(disk.files[manifest])
        data[30 if what == "head" else -30] ^= 1
        disk.overwrite(manifest, bytes(data))
    elif what == "table":
        flip(server, base.manifest.settled, Random(1))
    elif what == "catalog":
        pages = (*base.catalog.graph_pages.values(), *base.catalog.database_pages)
        for name in (base.catalog.top, *(page.name for page in pages)):
            flip(server, base.table.get(name).place, Random(1))
    elif what == "short file":
        disk.truncate(newest, 100)
    else:
        disk.remove(manifest if what == "no manifest" else newest)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize("what", ["head", "manifest", "no manifest", "table", "catalog"])
def test_what_all_databases_need_is_stored_twice(
    what: str, size: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(block_table, "REPEATED_ROWS_MIN", 1)
    cluster = Cluster(size)
    for _ in range(2):
        cluster.add("one")
        expected = digests(cluster.leader())
        for server in cluster.all:
            server.die()
            harm(server, what)
        assert all(server.start().assembly.case is None for server in cluster.all)
        cluster.leader()
        cluster.await_repair()
        assert all(digests(server) == expected for server in cluster.all)
    for server in cluster.all:  # the first copies are good again
        for path in [path for path in server.disk.files if path.endswith(".spare")]:
            server.disk.remove(path)
        assert server.start().assembly.case is None


@pytest.mark.sampled(1)
@pytest.mark.parametrize("copies_bytes_max", [0, 2**20])
@pytest.mark.parametrize("what", ["short file", "no file"])
def test_servers_that_have_each_lost_a_file_repair_each_other(
    what: str, copies_bytes_max: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(repairing, "COPIES_BYTES_MAX", copies_bytes_max)
    cluster = Cluster()
    for server, name in zip(cluster.all, NAMES, strict=True):
        cluster.checkpoint(server)
        cluster.add(name)
        cluster.checkpoint(server)
    expected = digests(cluster.leader())
    for server in cluster.all:
        server.die()
        harm(server, what)
    assert all(server.start().assembly.case is None for server in cluster.all)
    cluster.await_repair()
    assert all(digests(server.start()) == expected for server in cluster.all)


def test_a_lost_file_costs_a_server_alone_only_the_databases_in_it() -> None:
    cluster = Cluster(1)
    (server,) = cluster.all
    cluster.add("one")
    cluster.checkpoint(server)
    server.die()
    harm(server, "no file")
    for _ in range(2):
        cluster.await_loss(server.start())
        assert "'one', and" in server.machine.health
        cluster.add("two")
        cluster.checkpoint(server)
    cluster.change(DropDatabase("one"))
    cluster.await_repair()
    assert not any(file.loss for file in server.assembly.snapshots.blocks.base.files.values())


def test_the_only_good_copy_may_come_back_late() -> None:
    cluster = Cluster()
    cluster.add("one")
    a, b, away = cluster.all
    away.die()
    cluster.damage((a, "one", "top"), (b, "one", "top"))
    cluster.await_loss(a)
    assert "Start server 3" in a.machine.health
    for _ in range(110):  # after which a checkpoint would be due
        cluster.write("CREATE ()")
    for server in cluster.all:
        server.start()
    cluster.await_repair()
    assert digests(a) == digests(b) == digests(away)


@pytest.mark.parametrize("part", ["top", "texts"])
def test_a_server_alone_starts_though_a_logged_write_needs_a_damaged_block(part: str) -> None:
    cluster = Cluster(1)
    (server,) = cluster.all
    cluster.add("one")
    cluster.damage((server, "one", part))
    for _ in range(2):
        cluster.await_loss(server)
        assert "'one'" in server.machine.health
        reply = cluster.write("MATCH (n) RETURN n", database="one")
        assert reply.status is Status.FAILED and b"Restore a backup" in reply.body
        cluster.add("two")
        cluster.checkpoint(server)
        assert server.assembly.snapshots.base()[0] == server.machine.replica.applied_index
        server.start()
    cluster.change(DropDatabase("one"))
    cluster.await_repair()
    base = server.assembly.snapshots.blocks.base
    assert not any(b"needle 1 " in base.read(row[0]) for row in base.table.rows().tolist())


def test_a_fault_that_passes_costs_no_logged_write() -> None:
    cluster = Cluster(1)
    (server,) = cluster.all
    cluster.add("one")
    expected, top = digests(server)["one"], places_of(server, "one")[0]
    cluster.damage((server, "one", "top"))
    cluster.change(DropDatabase("two"))  # which would be followed by a checkpoint
    cluster.pass_time(20)
    flip(server, top, Random(1))
    server.start()
    assert digests(cluster.leader())["one"] == expected


def test_a_parent_takes_no_id_of_a_suspended_branch() -> None:
    cluster = Cluster(1)
    (server,) = cluster.all
    cluster.change(CreateBranch("one@b"))
    cluster.add("one@b")
    cluster.checkpoint(server)
    cluster.add("one@b")
    databases, base = server.machine.replica.databases, server.assembly.snapshots.blocks.base
    top = base.catalog.top_of(databases.named("one@b").record.number)
    flip(server, base.table.get(top).place, Random(1))
    cluster.await_loss(server.start())
    assert server.machine.replica.databases.branch_ids() == databases.branch_ids()
    cluster.add("one")


WORDS = "CREATE FULLTEXT INDEX words FOR (n:N) ON EACH [n.one]"
NEEDLES = "CALL db.index.fulltext.queryNodes('words', 'needle') YIELD node RETURN count(*)"


@pytest.mark.sampled(2)
@pytest.mark.parametrize("block", [0, 2, 3, 4], ids=["list", "segment", "documents", "terms"])
@pytest.mark.parametrize("is_used", [False, True])
def test_a_damaged_search_index_without_any_copy_is_built_again(block: int, is_used: bool) -> None:
    cluster = Cluster(1)
    (server,) = cluster.all
    cluster.write(WORDS, database="one")
    cluster.write("MATCH (n) WITH n LIMIT 1 DELETE n", database="one")
    cluster.change(CreateBranch("one@b"))
    cluster.checkpoint(server)
    base = server.assembly.snapshots.blocks.base
    top = base.catalog.top_of(server.machine.replica.databases.named("one").record.number)
    name = list(blocks_of(searches_of(DirectoryReader(base, top)), base))[block]
    server.die()
    flip(server, base.table.get(name).place, Random(1))
    server.start()
    if is_used:
        assert values(cluster.write(NEEDLES, database="one")) == [49]
    scrub(server)
    cluster.await_repair()
    server.start()
    assert [values(cluster.write(NEEDLES, database=one)) for one in ("one", "one@b")] == [[49]] * 2


def test_an_index_that_a_thread_has_filled_is_stored_without_a_write(monkeypatch) -> None:
    cluster = Cluster(1)
    may_fill = threading.Event()
    fill = index_maintenance._fill
    (server,) = cluster.all
    for module in (index_maintenance, searches):
        monkeypatch.setattr(module, "FILL_ROWS_MAX", 5)
    monkeypatch.setattr(
        index_maintenance, "_fill", lambda *given: may_fill.wait(60) and fill(*given)
    )
    cluster.write(WORDS, database="one")
    cluster.checkpoint(server)
    may_fill.set()
    for thread in threading.enumerate():
        if thread.name == "index":
            thread.join(60)
    cluster.pass_time(1)
    monkeypatch.delattr(index_maintenance, "_fill")
    server.start()
    assert values(cluster.write(NEEDLES, database="one")) == [50]


def test_status_names_an_index_that_waits_for_memory(monkeypatch) -> None:
    cluster = Cluster(1)
    machine = cluster.leader().machine
    monkeypatch.setattr(index_maintenance, "FILL_ROWS_MAX", 5)
    with monkeypatch.context() as patched:
        patched.setattr(SPARE_MEMORY, "may_fill_index", lambda: False)
        cluster.write(WORDS, database="one")
        assert b"no memory to populate" in cluster.write(NEEDLES, database="one").body
        assert "in one, the index `words` waits for memory" in machine.stuck()[0]
    assert machine.replica.databases.named("one").head.schema.indexes["words"].filled.wait(60)
    assert machine.stuck() == []


def test_a_branch_builds_the_index_that_its_damaged_parent_cannot_lend() -> None:
    cluster = Cluster(1)
    (server,) = cluster.all
    cluster.write("CREATE FULLTEXT INDEX words FOR (n:N) ON EACH [n.one]", database="one")
    cluster.change(CreateBranch("one@b"))
    cluster.add("one")
    cluster.checkpoint(server)
    flip(server, places_of(server, "one", whole=False)[0], Random(1))
    assert server.start().machine.replica.databases.named("one@b").view().node_count == 50


def test_a_server_starts_after_the_base_of_a_restored_branch_was_damaged() -> None:
    cluster = Cluster(1)
    cluster.change(CreateBranch("one@b"))
    server = cluster.leader()
    replica = server.machine.replica
    branch = replica.databases.named("one@b")
    replica.restore_parts.branch = lambda top, _: Root() if top else raise_damage()
    restored = RestoredBranches(change=DirectoryChange((branch.record,)), tops=(b"", b"good"))
    restore_entries._restore_branches(replica, branch.parent, restored, stops_ttl=False)
    server.assembly.snapshots.write(*replica.capture())
    assert server.start().machine.replica.databases.suspended == {branch.record.number}


def test_a_new_server_gets_the_other_databases_of_a_damaged_one() -> None:
    cluster = Cluster(1)
    (server,) = cluster.all
    for _ in range(12):
        cluster.add("two")
    cluster.checkpoint(server)
    cluster.damage((server, "one", "texts"))
    cluster.await_loss(server)
    new = cluster.join()
    cluster.ask(requests.Administer, "ADD SERVER 2 AT '10.0.0.2:7000'")
    cluster.await_loss(new)
    assert new.machine.replica.databases.named("two").view().node_count == 650


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("is_suspended", "restarts"), [(False, True), (True, False)])
def test_a_last_good_copy_that_lags_is_brought_up_to_date(
    is_suspended: bool, restarts: bool
) -> None:
    cluster = Cluster()
    a, b, behind = cluster.all
    behind.die()
    cluster.add("one")
    expected = digests(cluster.leader())["one"]
    if not is_suspended:
        cluster.checkpoint(a, b)
    for server in (a, b):
        server.die()
        for place in places_of(server, "one"):
            flip(server, place, Random(1))
    for server in (a, b):
        scrub(server.start())
    cluster.await_loss(cluster.leader())
    for _ in range(2):
        for _ in range(12):
            cluster.add("two")
        cluster.checkpoint(a, b)
        assert a.assembly.snapshots.base()[0] > behind.core.last_index + 10
        for server in (a, b) if restarts else ():
            scrub(server.start())
            cluster.await_loss(server)
    behind.start()
    cluster.await_repair()
    assert cluster.pass_time(20, lambda: digests(behind) == digests(a) == digests(b))
    assert digests(a)["one"] == expected


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_suspended", [False, True])
def test_a_server_that_is_behind_does_not_give_up_the_last_good_copy(is_suspended: bool) -> None:
    cluster = Cluster()
    a, b, behind = cluster.all
    cluster.checkpoint(behind)
    cluster.add("one")  # the others will store it in other blocks
    expected = digests(behind)["one"]
    behind.die()
    for _ in range(12):
        cluster.add("two")
    if not is_suspended:
        cluster.checkpoint(a, b)
    cluster.damage((a, "one", "texts"), (b, "one", "texts"))
    cluster.await_loss(cluster.leader())
    cluster.checkpoint(a, b)
    behind.start()
    cluster.pass_time(15)
    assert digests(behind)["one"] == expected


def test_a_superseded_checkpoint_with_damage_is_not_sent_further(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = Cluster(1)
    snapshots = cluster.leader().assembly.snapshots
    old = snapshots.lend(2, 0, 0)
    cluster.add("one")
    cluster.checkpoint(*cluster.all)
    monkeypatch.setattr(Outgoing, "read", lambda *_: raise_damage())
    for name in (old, snapshots.newest()):
        with pytest.raises(DamageError):
            snapshots.chunk(name, 100, 100)
    assert snapshots.lend(2, *mark_of(old)) == snapshots.newest() != old


@pytest.mark.parametrize("size", [1, 3])
def test_a_block_that_rots_while_it_is_in_use_restarts_the_server(size: int) -> None:
    cluster = Cluster(size)
    server = cluster.all[0]
    top = places_of(server, "one")[0]
    server.assembly.snapshots.blocks.base.files[top[1]]._file.read = lambda _, size: bytes(size)
    scrub(server)
    assert cluster.pass_time(1, lambda: "Restart" in repr(server.ended))


RICH = (
    "CREATE INDEX FOR (n:N) ON (n.i)",
    "CREATE CONSTRAINT FOR (n:N) REQUIRE n.key IS UNIQUE",
    "CREATE FULLTEXT INDEX words FOR (n:N) ON EACH [n.text]",
    "UNWIND range(1, 2500) AS i CREATE (n:N {i: i, key: 'k' + i, text: 'w ' + i % 9}) "
    "CREATE (n)-[:R {list: [i]}]->(:M)",
)
WORK = (
    "MATCH (n:N {i: 5}) SET n.i = -5, n.text = 'new', n.key = 'other'",
    "MERGE (n:N {key: 'k9'}) MERGE (n)-[:R {list: [0]}]->(n)",
    "MATCH (n:N) WHERE n.i > 1500 DETACH DELETE n",
    "CALL db.index.fulltext.queryNodes('words', '3') YIELD node SET node:Found",
    "CREATE INDEX IF NOT EXISTS FOR (n:N) ON (n.text)",
)


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 3])
def test_any_block_may_be_damaged_under_any_work(size: int) -> None:
    """The leader and a follower have the same damage, which they find by their work."""
    cluster = Cluster(size, digest_entries=3, digest_seconds=0.1)
    cluster.change(AlterDatabase("neo4j", past_seconds=3600))
    for query in RICH:
        assert cluster.write(query).status is Status.DONE
    cluster.pass_time(0.3)
    cluster.checkpoint(*cluster.all)
    disks = [server.disk.copy() for server in cluster.all]
    bases = [server.assembly.snapshots.blocks.base for server in cluster.all]
    for name, *_ in places_of(cluster.all[0], "neo4j"):
        cluster.wire.clear()
        for server, disk, base in zip(cluster.all, disks, bases, strict=True):
            server.die()
            server.disk = disk.copy()
            if server.id < 3 and (row := base.table.get(name)):
                flip(server, row.place, Random(1), base=base)
        for server in cluster.all:
            server.start()
        for query in WORK:
            for _ in range(10):
                if b"Transient" not in (reply := cluster.write(query)).head:
                    break
                cluster.pass_time(0.5)
            assert reply.status is Status.DONE or (size == 1 and b"a backup" in reply.body), reply
        cluster.ask(requests.FreeMemory, seconds=20)
        cluster.add("two")
        for server in cluster.all:
            scrub(server)
        if size > 1:
            cluster.await_repair()
            assert len({digest(server.view()) for server in cluster.all}) == 1
            assert check_integrity(cluster.leader().view(), singles_max=20).valid
        else:
            cluster.pass_time(1.0)
            cluster.checkpoint(server)
            assert server.assembly.snapshots.base()[0] == server.machine.replica.applied_index
