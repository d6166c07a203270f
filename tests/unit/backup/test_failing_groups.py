"""One group hangs, fills up or is lost, and the recipes of docs/guides/groups.md bring it back."""

import asyncio
import re
import shlex
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
from msgspec import structs
from neo4j.exceptions import Neo4jError
from test_tools_on_groups import FIRST_TEXTS, NEW_USER, Groups, logins, other, scheduled, site  # noqa: F401

from rayft.actors.base import limits
from rayft.actors.database.gateway.cluster import locator, publishing
from rayft.actors.database.gateway.cluster.moving import MoveDriver
from rayft.actors.database.moves.protocol import MoveStage
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.state_machine.moving import export
from rayft.actors.database.state_machine.recovery import Recovery
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.database.storage.disk import FileDisk
from rayft.backup import log_archive, lost_group
from rayft.backup.group_logs import with_log_of
from rayft.backup.listing import log_heads
from rayft.backup.locations import location_of
from rayft.backup.standby.cluster import StandbyCluster
from rayft.cli.backup_commands import backup, restore
from rayft.graph.cypher.syntax.commands import TransferTo
from tests.system.cluster.running import eventually

# ruff: noqa: F811  # the fixtures
pytestmark = pytest.mark.extended(needs="whole servers")

GUIDE = Path(__file__).parents[3] / "docs" / "guides" / "groups.md"
FIFTY = ["of one", *map(str, range(50))]
MIB = 2**20


@pytest.fixture(autouse=True)
def short_timeouts(monkeypatch):
    monkeypatch.setattr(publishing, "ROUND_SECONDS", 0.1)
    monkeypatch.setattr(log_archive, "INTERVAL_SECONDS", 0.2)
    monkeypatch.setattr(limits, "STALL_SECONDS_MAX", 0.3)


def lose(site, group, *servers):
    """Pause a group, and let it look as if that had happened a minute ago."""
    routers = [router.in_group(group) for router in site.routers.values()]
    site.pause(group, *servers)
    eventually(lambda: not any(one.view.serving_leader for one in routers), "it is noticed")

    def age():
        for router in routers:
            router.delivery._timeout = 0.1
            for server in router.view.unresponsive:
                router.view.unresponsive[server] -= 60
                router.time_out(router.view.servers[server])

    site.do(age)


def write_fifty(site):
    for text in FIFTY[1:]:
        site.write("one", text)


def await_archive(site, folder, group):
    index = site.groups[group].servers[1].machine.replica.applied_index
    logs = with_log_of(location_of(str(folder)), group)
    eventually(lambda: any(h.last >= index for h in log_heads(logs).readable.values()), "archived")


def recipe(ending, folder, site):
    """Run the guide's one restore command that has this ending, and return its exit status."""
    (flags,) = set(re.findall(rf"`rayft restore backups/ ([^`]*{ending})`", GUIDE.read_text()))
    return restore([str(folder), *shlex.split(flags.replace("sales", "one")), site.flag])


def set_free(site, group, free_bytes):
    server = site.groups[group].servers[1]
    server.disk.free_bytes = lambda: limits.DISK_FREE_BYTES_MIN + free_bytes
    site.do(lambda: server.machine.room.look(with_memory=True))


def group_of(site, name):
    return site.run(f"SHOW DATABASE {name} YIELD group")[0][0]


# --- A group hangs --------------------------------------------------------------------------------


def test_a_paused_group_holds_up_no_database_that_has_left_it():
    with Groups(3) as site:
        site.run(f"CREATE DATABASE stays OPTIONS {{group: {site.add_group()}}}")
        site.run("CREATE DATABASE moves OPTIONS {group: 1}")
        site.run("CREATE BRANCH trial FROM neo4j")
        with site.driver_of(server=2).session(database="moves") as session:
            session.run("CREATE ()").consume()
            site.move("moves", 0)
            leader = site.leader_of(1)
            site.pause(1, leader, leader % 3 + 1)
            session.run("CREATE ()").consume()
        with ThreadPoolExecutor() as pool:
            site.routers[1].in_group(1).delivery._timeout = 1.0
            write = pool.submit(site.write, "stays", "unanswered")
            assert len(site.run("SHOW BRANCHES")) == 1
            assert "group 1" in write.exception().message.lower()
        assert site.run("SHOW GROUPS YIELD status") == [["online"], ["no leader"]]
        assert 'has_leader{group="1",rayft_group="1"} 0.0' in site.page("/metrics").text
        paths = "ready", "caught-up", "ready?group=0", "ready?group=1"
        assert [site.page(f"/health/{path}").status for path in paths] == [200, 200, 200, 503]
        site.resume()
        eventually(lambda: site.page("/health/ready?group=1").status == 200, "it is back")
        assert site.read("moves") == [None, None]


def test_a_host_is_not_caught_up_while_only_its_own_server_of_a_group_hangs():
    with Groups(3) as site:
        site.add_group()
        site.run(str(TransferTo(2)), "system@1")
        site.pause(1, 1)
        assert site.page("/health/caught-up").text == "Group 1: Server 1 does not answer.\n"


def test_a_host_is_not_caught_up_before_it_has_replaced_its_predecessor_in_a_group():
    with Groups(3) as site:
        site.add_group()
        site.run(str(TransferTo(2)), "system@1")
        site.pause(1, 1)
        locator = site.routers[1].locator
        locator.groups_of_host = lambda: [0]  # as if it had a new id
        own = site.run("SHOW SERVERS YIELD address")[0][0]
        for address, status in (("elsewhere:7000", 200), (own, 503)):
            addresses = locator.catalog.addresses | {1: address}
            locator.catalog = structs.replace(locator.catalog, addresses=addresses)
            assert site.page("/health/caught-up").status == status


def test_a_host_cannot_be_stopped_while_one_of_its_groups_needs_it():
    with Groups(3) as site:
        site.add_group()
        site.run(str(TransferTo(2)), "system@1")
        eventually(lambda: site.page("/health/stoppable").status == 200, "it can be spared")
        site.pause(1, 3)
        needed = "Group 1: The majority needs server 1."
        eventually(lambda: site.page("/health/stoppable").text.startswith(needed), "it is needed")


def test_an_erasure_names_the_group_that_hangs(site, monkeypatch):
    monkeypatch.setattr(publishing, "OTHER_SECONDS", 0.1)
    lose(site, 1)
    with site.hurrying():
        assert [row[:2] for row in site.run("ERASE DELETED DATA")] == [["group", "1"]]


def test_the_other_groups_serve_while_the_first_one_hangs(site, monkeypatch):
    monkeypatch.setattr(Groups, "running", [1])  # its gateway does
    lose(site, 0)
    site.write("two", "more")
    assert site.run("SHOW BRANCHES") == site.run("SHOW MOVES") == []
    with pytest.raises(Neo4jError, match="Group 0: No server leads"):
        site.run(NEW_USER)


# --- A group is lost ------------------------------------------------------------------------------


def test_one_command_restores_a_lost_group_to_its_last_archived_write(
    site, other, tmp_path, capsys
):
    def day(back_up):
        write_fifty(site)
        site.run("CREATE BRANCH trial FROM one")
        site.write("one@trial", "tried")
        await_archive(site, tmp_path, 1)
        lose(site, 1)
        site.write("two", "later")
        back_up()
        back_up()

    for text in (NEW_USER, "CREATE ROLE clerk", "GRANT ROLE clerk TO bob"):
        site.run(text)
    site.run("GRANT ACCESS ON DATABASE one TO clerk")
    site.run("GRANT MATCH {*} ON GRAPH one TO clerk")
    site.run("CREATE ALIAS shop FOR DATABASE one")
    scheduled(site, tmp_path, day, "--branches", "--keep=1", "--forget_dropped")
    assert "warning: the backup lacks the databases of group 1" in capsys.readouterr().err
    first, last = sorted(tmp_path.glob("*.backup"))

    assert restore([str(last), other.flag]) == 3
    assert other.texts() == {"neo4j": ["of neo4j"], "two": ["of two", "later"]}
    assert "but the backup lacks the databases of group 1" in capsys.readouterr().err
    assert restore([str(first), "-d", "one", other.flag]) == 0
    assert "warning: group 1: the archive has later writes" in capsys.readouterr().err
    assert restore([str(tmp_path), "--until=latest", "--replace", other.flag]) == 0
    assert other.read("one") == FIFTY
    assert "later writes" not in capsys.readouterr().err

    assert recipe("--lost_group 1", tmp_path, site) == 0
    assert re.search(
        r"(?s)Its writes up to \d{4}-.* ago.*one into group 0: 51 nodes", capsys.readouterr().out
    )
    assert site.read("shop", "bob") == FIFTY
    assert site.read("one@trial") == [*FIFTY, "tried"]

    site.resume()  # the old group returns, and a gateway that remembers it starts
    router, old = site.routers[1], site.groups[1].servers[1]
    assert not site.do(lambda: router.meet(Introduction("server", 1, 2, old, group=1)))
    router.locator._hints["one"] = 1, router.locator.catalog.version
    site.write("one", "new")
    assert site.read("one") == [*FIFTY, "new"]
    assert old.machine.replica.databases.named("one").head.node_count == 51
    assert site.run("SHOW GROUPS YIELD group") == [[0], [2]]


def test_an_interrupted_restore_of_a_lost_group_goes_on(site, tmp_path, capsys, monkeypatch):
    def fail(*_):
        raise OSError("No space left")

    site.run("CREATE DATABASE three OPTIONS {group: 1, txLogEnrichment: 'FULL'}")
    site.write("three", "of three")
    site.run("ALTER DATABASE three SET ACCESS READ ONLY")
    scheduled(site, tmp_path, lambda _: write_fifty(site))
    site.run("RENAME DATABASE one TO renamed")
    site.run("CREATE DATABASE one OPTIONS {group: 1}")
    assert recipe("--lost_group 1", tmp_path, site) == 1
    assert "Group 1 is not lost" in capsys.readouterr().err
    lose(site, 1)
    assert backup([f"{tmp_path}/", site.flag]) == 3
    with monkeypatch.context() as patch:
        patch.setattr(lost_group.Uploader, "send", fail)
        assert recipe("--lost_group 1", tmp_path, site) == 3
    with pytest.raises(Neo4jError, match="lost with group 1"):
        site.read("renamed")
    assert recipe("--lost_group 1", tmp_path, site) == 3
    assert "one is not archived" in capsys.readouterr().err
    site.run("START DATABASE one")
    assert site.texts() == {**FIRST_TEXTS, "one": [], "renamed": FIFTY, "three": ["of three"]}
    ((access, options),) = site.run("SHOW DATABASE three YIELD access, options")
    assert (access, options["txLogEnrichment"]) == ("read-only", "FULL")
    assert {group_of(site, name) for name in ("one", "renamed", "three")} == {0, 2}


def test_a_database_that_was_dropped_with_its_lost_group_comes_back(site, tmp_path, capsys):
    def day(back_up):
        write_fifty(site)
        await_archive(site, tmp_path, 1)
        lose(site, 1)
        with pytest.MonkeyPatch.context() as patch, pytest.raises(Neo4jError, match="in group 1"):
            patch.setattr(publishing, "OTHER_SECONDS", 0.1)
            site.run("DROP DATABASE one")
        site.run("DROP GROUP 1")

    scheduled(site, tmp_path, day)
    assert restore([str(tmp_path), "--until=latest", "-d", "one", site.flag]) == 1
    assert "--lost_group 1 --database NAME" in capsys.readouterr().err
    assert recipe("--lost_group 1 --database sales", tmp_path, site) == 0
    assert site.read("one") == FIFTY


@pytest.mark.slow
@pytest.mark.parametrize("lost", [1, 2], ids=["source", "target"])
@pytest.mark.parametrize(
    "stage", [pytest.param(MoveStage.LEFT, marks=pytest.mark.slow), MoveStage.SERVING]
)
def test_a_group_is_lost_in_the_middle_of_a_move(site, tmp_path, monkeypatch, stage, lost):
    ask, reached = MoveDriver._ask, []

    async def held(driver, group, step):
        while getattr(step, "stage", None) is stage:
            reached.append(step)
            await asyncio.sleep(0.05)
            if site.routers[1].in_group(lost).view.is_dropped:
                raise TimeoutError
        return await ask(driver, group, step)

    def day(back_up):
        site.write("one", "last")
        pool.submit(site.move, "one", 2)
        eventually(lambda: reached, "the move is held")

    monkeypatch.setattr(MoveDriver, "_ask", held)
    with ThreadPoolExecutor() as pool:
        scheduled(site, tmp_path, day)
        lose(site, lost)
        assert restore([str(tmp_path), f"--lost_group={lost}", site.flag]) == 0
    eventually(lambda: not site.routers[1].locator.catalog.moves, "the move has ended")
    site.write("one", "new")
    assert site.texts() == {**FIRST_TEXTS, "one": ["of one", "last", "new"]}


def test_a_standby_keeps_its_copy_of_a_lost_database(site, other, tmp_path):
    command = StandbyCluster(site.handle_of(), site.address(), other.handle_of())
    rounds = command.run(replace=False, report=print)
    next(rounds)
    lose(site, 1)
    site.run("DROP GROUP 1 FORCE")
    command._directory_due = 0.0
    assert "one" in [lag.name for lag in next(rounds).lags]
    assert backup([f"{tmp_path}/one", "--database=one", other.flag]) == 0
    assert restore([f"{tmp_path}/one", "--replace", site.flag]) == 0
    site.run("START DATABASE one")
    site.write("one", "new")
    assert site.read("one") == ["of one", "new"]


def test_a_group_is_dropped_only_when_its_log_is_archived(site, tmp_path, monkeypatch):
    def day(back_up):
        write_fifty(site)
        site.run("DROP DATABASE one")
        last_index = site.groups[1].servers[1].machine.replica.applied_index
        site.run("DROP GROUP 1")
        heads = log_heads(with_log_of(location_of(str(tmp_path)), 1)).readable
        assert max(head.last for head in heads.values()) >= last_index

    scheduled(site, tmp_path, day)
    site.write("two", "not archived")
    site.run("DROP DATABASE two")
    with pytest.raises(Neo4jError, match="group 2 is not archived yet"):
        site.run("DROP GROUP 2")
    site.run("DROP GROUP 2 FORCE")
    assert site.run("SHOW GROUPS YIELD group") == [[0]]


def test_a_stopped_archive_that_has_all_writes_does_not_keep_a_group(site, tmp_path):
    scheduled(site, tmp_path, lambda _: site.write("one", "archived"))
    site.run("DEALLOCATE DATABASES FROM GROUP 1")
    site.run("DROP GROUP 1")
    assert site.read("one") == ["of one", "archived"]


# --- A recovery has lost changes ------------------------------------------------------------------


def copy_directory(site, group, folder):
    """Keep the directory of a group's server, as that of a follower that is cut off from now on."""
    server = site.groups[group].servers[1]
    files = site.do(server.disk.copy).files | {"identity.json": server.directory.identity.encode()}
    (folder / "snapshots").mkdir(parents=True)
    for name, data in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(data)
    return folder


def recover_from(site, group, folder):
    with closing(Recovery(folder, 1)) as recovery:
        cluster_id = recovery.run("now")

    def restart():
        server, router = site.groups[group].servers[1], site.routers[1]
        life = router.in_group(group).view.servers[1].introduction
        server.die()
        router.lose(life)
        server.disk, server.identity = FileDisk(folder), DataDirectory.inspect(folder, 1)
        router.meet(replace(life, incarnation=server.start().lives, cluster_id=cluster_id))

    site.do(restart)
    site.leader_of(group)


@pytest.mark.slow
@pytest.mark.parametrize("recovered", [1, 2], ids=["source", "target"])
def test_a_database_whose_move_a_group_has_lost_is_restored(site, tmp_path, monkeypatch, recovered):
    save = [f"{tmp_path}/one", "--database=one", site.flag]
    site.run(NEW_USER)
    folder = copy_directory(site, recovered, tmp_path / "server_1")
    site.move("one", 2)
    write_fifty(site)
    if recovered == 2:  # no group will serve it
        assert backup(save) == 0
    recover_from(site, recovered, folder)
    with pytest.raises(Neo4jError, match=f"Group {recovered} has lost the move"):
        site.run("DROP USER bob")
    assert site.run("SHOW GROUPS YIELD status")[recovered] == ["behind"]
    if recovered == 1:
        assert backup(save) == 0
    monkeypatch.setattr(locator, "REDIRECTS_MAX", 3)  # each group may name the other
    site.run("DROP DATABASE one")
    assert restore([save[0], site.flag]) == 0
    assert site.texts() == {**FIRST_TEXTS, "one": FIFTY}
    assert site.run("SHOW GROUPS YIELD status") == [["online"]] * 3


@pytest.mark.slow
@pytest.mark.parametrize("lost", ["database", "move"])
def test_all_is_saved_after_the_first_group_has_lost_a_change(site, other, tmp_path, lost):
    site.run(NEW_USER)
    folder = copy_directory(site, 0, tmp_path / "server_1")
    if lost == "move":
        site.move("one", 2)
    else:
        site.run("CREATE DATABASE three OPTIONS {group: 1}")
        site.write("three", "of three")
    write_fifty(site)
    expected = site.texts()
    recover_from(site, 0, folder)
    site.routers[1].locator._hints.clear()  # the host's gateway has started anew, too
    if lost == "database":
        with pytest.raises(Neo4jError, match="the first group has lost"):
            site.run("DROP USER bob")
    for name in expected:
        assert backup([f"{tmp_path}/{name}", f"--database={name}", site.flag]) == 0
        assert restore([f"{tmp_path}/{name}", other.flag]) == 0
    assert other.texts() == expected


# --- A group is not upgraded yet ------------------------------------------------------------------


# --- A group is full ------------------------------------------------------------------------------


@pytest.mark.sampled(1)
@pytest.mark.parametrize("full", [0, 1])
def test_a_full_group_gets_no_databases_and_can_be_emptied(site, full):
    site.move("one", full)
    set_free(site, full, -MIB)
    assert site.run("SHOW GROUPS YIELD status, freeBytes")[full] == ["full", 0]
    for name in ("aaa", "bbb", "ccc", "ddd", "eee"):
        site.run(f"CREATE DATABASE {name}")
        assert group_of(site, name) != full
    assert full not in [row[2] for row in site.run("DRYRUN REALLOCATE DATABASES")]
    with pytest.raises(Neo4jError, match=f"Group {full} is full"):
        site.run(f"CREATE DATABASE more OPTIONS {{group: {full}}}")
    with pytest.raises(Neo4jError, match=f"of group {full}"):
        site.write("one", "refused")
    site.move("one", 2)
    site.write("one", "taken")
    assert site.read("one") == ["of one", "taken"]


def test_a_move_never_uses_the_space_that_its_neighbours_need(site, monkeypatch):
    site.run("UNWIND range(1, 40000) AS i CREATE ({text: 'the text number ' + i})", "one")
    ask, stored = MoveDriver._ask, []

    async def filling(driver, group, step):
        if hasattr(step, "blocks"):
            if stored:
                await asyncio.to_thread(set_free, site, 2, 64 * MIB)
            progress = "SHOW MOVES YIELD copiedBytes, estimatedBytes"
            stored.extend(await asyncio.to_thread(site.run, progress))
        return await ask(driver, group, step)

    monkeypatch.setattr(MoveDriver, "_ask", filling)
    monkeypatch.setattr(export, "PIECE_BYTES", 20_000)
    for free_bytes in (65 * MIB, 500 * MIB):  # too little from the start; filled up meanwhile
        assert not stored
        set_free(site, 2, free_bytes)
        with pytest.raises(Neo4jError, match="Group 2 has no room for it"):
            site.move("one", 2)
        site.write("two", "goes on")
    (before, size), (after, _) = stored[:2]
    assert 0 == before < after < size
