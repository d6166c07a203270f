"""Directories and backups of release 0.9.0, on servers whose rules for time zones differ.

The scripts ``tests/servers/installations/record*.py`` say what they hold. In January 2027,
Vancouver has the offset -08:00 by the old rules, and -07:00 by the new ones.
"""

import json
import shutil
import tarfile
from contextlib import contextmanager
from dataclasses import replace
from io import BytesIO
from pathlib import Path
from unittest.mock import patch

import pytest
import pytz
from bolt_cluster import BoltCluster
from little_cluster import LittleCluster, Server

import rayft
from rayft.actors.base.server_notes import NoteKind, is_obstacle
from rayft.actors.database.state_machine.commands import CommandQueue
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.state_machine.trigger_backlogs import TriggerBacklogs
from rayft.actors.database.storage.disk import FileDisk
from rayft.actors.upgrade.zones import entries, values
from rayft.actors.upgrade.zones.leader import ZoneMigration
from rayft.cli.main import main
from rayft.graph.library.triggers.statements import body_of
from rayft.graph.storage.digest import digest
from rayft.graph.storage.index.range_building import entries_of
from rayft.graph.storage.index.sort_keys import END
from rayft.graph.storage.index.sorted_entries import SortedEntries
from rayft.graph.values.temporal import values as temporal

pytestmark = pytest.mark.extended(needs="whole servers")

RECORDED = Path(__file__).parents[3] / "servers/installations"
AT = "datetime('2027-01-15T09:00[America/Vancouver]')"
TEXTS = {
    "old": "2027-01-15T09:00:00-08:00[America/Vancouver]",
    "new": "2027-01-15T09:00:00-07:00[America/Vancouver]",
}
FIRST = """
MATCH (n:Event {name: 'first'})-[r]->()
UNWIND [n.at, n.list[0], n.map.deep[0], r.since] AS at RETURN DISTINCT toString(at)
"""


class Site:
    """The recorded files, and the rules that each server has: "old", "new" or "none"."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.rules = ["new"] * 3
        self._installed = "new"
        self._open_resource = pytz.open_resource

    def install(self, rules: str) -> None:
        self._installed = rules
        temporal.installed_zone.cache_clear()
        temporal.named_zone.cache_clear()
        body_of.cache_clear()

    def open_resource(self, name: str):
        if name != "America/Vancouver":
            return self._open_resource(name)
        return BytesIO((self.folder / f"{self._installed}.tzif").read_bytes())

    def with_own_rules(self, method):
        def call(server: Server):
            if self.rules[server.id - 1] != self._installed:
                self.install(self.rules[server.id - 1])
            if not server.lives and "identity.json" in server.disk.names(""):
                directory = json.loads(server.disk.read("identity.json"))["directory"]
                server.identity = replace(server.identity, directory=directory)
            return method(server)

        return call

    def disks(self, name: str, *rules: str) -> dict[int, FileDisk]:
        self.rules = list(rules)
        folders = sorted((self.folder / name).iterdir())
        return {n: FileDisk(folder, durable=False) for n, folder in enumerate(folders, 1)}

    @contextmanager
    def opened(self, name: str, rules: str, size: int = 3):
        """Yield a cluster whose servers all have ``rules``, and a function that queries it."""
        disks = self.disks(name, *[rules] * size)
        with (
            BoltCluster(size, disks=disks, log_size_snapshot_threshold=50_000) as bolt,
            bolt.driver(bolt.leader()) as driver,
        ):

            def ask(query: str, database: str = "diary", **parameters):
                with driver.session(database=database) as session:
                    return session.run(query, parameters).value()

            yield bolt, ask


@pytest.fixture
def site(tmp_path, monkeypatch):
    for name in ("old_zones", "old_columns", "half_migrated"):
        with tarfile.open(RECORDED / f"{name}.tar.xz") as archive:
            archive.extraction_filter = getattr(tarfile, "data_filter", None)
            archive.extractall(tmp_path)
    site = Site(tmp_path)
    monkeypatch.setattr(pytz, "open_resource", site.open_resource)
    monkeypatch.setattr(values, "_STEP_ROWS", 16)
    for name in ("start", "run"):
        monkeypatch.setattr(Server, name, site.with_own_rules(getattr(Server, name)))
    site.install("new")
    yield site
    site.install("new")


def migrate(cluster: LittleCluster) -> None:
    """Wait for the migration, and check that all servers have equal graphs and exact indexes."""
    cluster.leader()
    cluster.pass_time(1)
    replicas = [server.machine.replica for server in cluster.servers.values()]
    assert cluster.pass_time(30, lambda: not any(one.upgrade.unmigrated for one in replicas))
    cluster.pass_time(1)
    assert [server.ended for server in cluster.servers.values()] == [None] * cluster.size
    digests = set()
    for replica in replicas:
        roots = [one.view() for each in replica.databases for one in (each, each.base) if one]
        digests.add(tuple(map(digest, roots)))
        for root in roots:
            for index in root.schema.ordered:
                kept = root.exact_entries(index.info.name).items(b"", END)
                assert list(kept) == list(entries_of(root, index).items(b"", END))
    assert len(digests) == 1


class FirstLeads(LittleCluster):
    def settings(self, server_id: int):
        return replace(
            super().settings(server_id),
            election_timeout_min_ms=750 if server_id == 1 else 1_500,
            election_timeout_max_ms=800 if server_id == 1 else 5_000,
        )


def led_by(site: Site, name: str, rules: str, *others: str) -> LittleCluster:
    """Start a cluster whose first leader has ``rules``."""
    cluster = FirstLeads(disks=site.disks(name, rules, *others))
    assert cluster.leader().id == 1
    return cluster


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("rules", "later"), [("old", "new"), ("new", "old")])
def test_the_leader_decides_what_old_values_mean_for_ever(site, rules, later):
    migrate(led_by(site, "whole", rules, later, "none"))
    with site.opened("whole", later) as (bolt, ask):
        bolt.do(lambda: migrate(bolt.cluster))
    with site.opened("whole", later) as (bolt, ask):
        # The servers have begun at a checkpoint that includes the migration.
        assert not bolt.cluster.servers[1].machine.replica.upgrade.migrated_past_index
        meant = [TEXTS[rules]]
        assert ask(FIRST) == ask(FIRST, "diary@draft") == meant
        assert ask("MATCH (n:Event) MATCH (m:Event {at: n.at}) RETURN count(*)") == [43]
        assert ask("MATCH (n {name: 'parameter'}) RETURN n.at.offset") == ["-08:00"]
        assert ask("CALL rayft.branch.diff()", "diary@draft") == []
        captured = ask(
            "CALL db.cdc.earliest() YIELD id AS start CALL db.cdc.query(start) YIELD event "
            "WITH event.state.after.properties AS p WHERE p.name = 'first' RETURN toString(p.at)"
        )
        assert captured == meant
        *_, second, oldest = ask("CALL rayft.past.states() YIELD bookmark")
        assert ask(FIRST, f"diary@{oldest}") == meant
        logged = ask("MATCH (n {name: 'logged'}) RETURN toString(n.at)", f"diary@{second}")
        assert logged == [TEXTS[rules].replace("09:00", "09:05")]
        ask("CREATE BRANCH early FROM diary AS OF $oldest", oldest=oldest)
        ask("RESET DATABASE diary TO $oldest", oldest=oldest)
        bolt.do(lambda: migrate(bolt.cluster))
        assert ask(FIRST) == ask(FIRST, "diary@early") == meant
        (condition,) = bolt.cluster.servers[2].machine.replica.users.roles["planner"].conditions
        assert [temporal.temporal_text(condition.value)] == meant
        ask(f"REVOKE TRAVERSE ON GRAPH * FOR (n:Event) WHERE n.at = {AT} FROM planner")
        assert ask("SHOW ROLE planner PRIVILEGES") == []


def test_the_servers_that_died_start_again(site):
    with site.opened("died", "new") as (bolt, ask):
        bolt.do(lambda: migrate(bolt.cluster))
        assert ask(FIRST) == []
        assert ask("MATCH (n:Event) MATCH (m:Event {at: n.at}) RETURN count(*)") == [42]
        assert ask(FIRST, "diary@draft") == [TEXTS["new"]]


def test_a_duplicate_is_kept_and_reported(site):
    with site.opened("duplicate", "new", 1) as (bolt, ask):
        cluster = bolt.cluster
        bolt.do(lambda: migrate(cluster))
        assert ask(f"MERGE (n:Event {{at: {AT}}}) RETURN id(n)", "neo4j") == [0, 1]
        notes = cluster.servers[1].machine.stuck
        assert bolt.do(lambda: cluster.pass_time(10, lambda: "0, 1" in str(notes()))), notes()


def test_a_graph_that_waits_for_its_migration_has_exact_indexes_and_sound_backups(
    site, monkeypatch
):
    monkeypatch.setattr(CommandQueue, "migrate_graphs", lambda _: False)
    with (
        site.opened("whole", "new") as (bolt, ask),
        rayft.connect(f"bolt://{bolt.address()}") as db,
    ):
        assert ask(f"MERGE (n:Event {{at: {AT}}}) RETURN n.name") == ["first"]
        for name in ("own.backup", "own/"):
            db.backup(f"{site.folder}/{name}")
    site.install("old")
    for name in ("own.backup", "own", "diary.backup", "backups"):
        with pytest.raises(SystemExit, match=r"^0$"):
            main(["backup", "--verify", str(site.folder / name)])


def test_a_new_leader_completes_the_migration(site):
    cluster = led_by(site, "whole", "old", "new", "new")
    first = cluster.servers[1]
    assert cluster.pass_time(5, lambda: first.machine.replica.upgrade.restated_count)
    assert first.machine.replica.upgrade.unmigrated
    first.die()
    cluster.leader()
    site.rules[0] = "new"
    first.start()
    migrate(cluster)
    with site.opened("whole", "new") as (_, ask):
        assert ask(FIRST) == ask(FIRST, "diary@draft") == [TEXTS["old"]]


def offsets_of_columns(ask, database: str = "neo4j") -> list[str]:
    """The different offsets in a graph of ``record_columns.py``. Its indexes must find them."""
    for label in ("Early", "Late"):
        match = f"MATCH (n:{label})"
        found = ask(f"{match} MATCH (m:{label} {{at: n.at}}) RETURN count(m)", database)
        assert found == ask(f"{match} RETURN count(n)", database)
    values = "MATCH (n)-[r]->() UNWIND [n.at, n.list[0], r.at] AS at"
    return ask(f"{values} WITH at WHERE at IS NOT NULL RETURN DISTINCT at.offset", database)


def check_history_of_columns(ask) -> None:
    for bookmark in ask("CALL rayft.past.states() YIELD bookmark", "neo4j"):
        assert offsets_of_columns(ask, f"neo4j@{bookmark}") == ["-08:00"]
    captured = ask(
        "CALL db.cdc.earliest() YIELD id AS start CALL db.cdc.query(start) YIELD event "
        "UNWIND [event.state.before, event.state.after] AS state "
        "UNWIND [state.properties.at, state.properties.list[0]] AS at RETURN at.offset",
        "neo4j",
    )
    assert {*captured} == {None, "-08:00"}


def test_the_past_that_release_0_10_has_migrated_keeps_its_columns(site):
    with site.opened("migrated", "new", 1) as (bolt, ask):
        check_history_of_columns(ask)
        (state,) = ask(
            "CALL rayft.past.states() YIELD bookmark, nodes WHERE nodes = 160 RETURN bookmark",
            "neo4j",
        )
        ask("RESET DATABASE neo4j TO $state", "neo4j", state=state)
        bolt.do(lambda: migrate(bolt.cluster))
        assert offsets_of_columns(ask) == ["-08:00"]


@pytest.mark.slow
@pytest.mark.parametrize("is_saved", [False, True])
@pytest.mark.parametrize("runs_triggers_first", [False, True])
def test_the_first_entry_fixes_the_rules(site, monkeypatch, is_saved, runs_triggers_first):
    copies = "MATCH (n:Copy) RETURN n.at.offset"
    with monkeypatch.context() as unmigrated, monkeypatch.context() as untriggered:
        unmigrated.setattr(ZoneMigration, "_begin", lambda *_: False)
        untriggered.setattr(TriggerBacklogs, "run_pending", lambda _: None)
        with site.opened("columns", "old", 1) as (_, ask):
            ask("FREE MEMORY" if is_saved else "CREATE ()", "neo4j")
        with site.opened("columns", "new", 1) as (bolt, ask):
            assert offsets_of_columns(ask) == offsets_of_columns(ask, "neo4j@draft") == ["-08:00"]
            check_history_of_columns(ask)
            if runs_triggers_first:
                untriggered.undo()
                bolt.do(lambda: bolt.cluster.pass_time(2))
                assert ask(copies, "neo4j") == ["-08:00"] * 40
            unmigrated.undo()
            bolt.do(lambda: migrate(bolt.cluster))
            ask("FREE MEMORY", "neo4j")
    with site.opened("columns", "new", 1) as (bolt, ask):
        bolt.do(lambda: migrate(bolt.cluster))
        assert not bolt.cluster.servers[1].machine.replica.upgrade.fixed_rules
        assert offsets_of_columns(ask) == offsets_of_columns(ask, "neo4j@draft") == ["-08:00"]
        assert ask("CALL rayft.branch.diff()", "neo4j@draft") == []
        check_history_of_columns(ask)
        assert ask(copies, "neo4j") == ["-08:00"] * 40
        assert ask("MATCH (n:Copy) RETURN DISTINCT n.given.offset", "neo4j") == ["-08:00"]


def complete_by_the_old_rules(site: Site, name: str) -> None:
    with site.opened(name, "new", 1) as (bolt, ask):
        bolt.do(lambda: migrate(bolt.cluster))
        assert offsets_of_columns(ask) == offsets_of_columns(ask, "neo4j@draft") == ["-08:00"]
        assert ask("CALL rayft.branch.diff()", "neo4j@draft") == []
        check_history_of_columns(ask)
        copies = ask("MATCH (n:Copy) RETURN [n.at.offset, n.given.offset]", "neo4j")
        assert copies == [["-08:00", "-08:00"]] * 40


@pytest.mark.slow
@pytest.mark.parametrize("name", ["amid_log", "amid_checkpoint", "after_log", "after_checkpoint"])
def test_what_release_0_11_left_half_migrated_is_completed(site, monkeypatch, name):
    with monkeypatch.context() as paused:
        paused.setattr(CommandQueue, "migrate_graphs", lambda _: False)
        with site.opened(name, "new", 1) as (bolt, ask):
            assert offsets_of_columns(ask) == offsets_of_columns(ask, "neo4j@draft") == ["-08:00"]
            assert bolt.cluster.servers[1].machine.replica.upgrade.fixed_rules
    complete_by_the_old_rules(site, name)


@pytest.mark.slow
def test_the_migration_survives_a_kill_after_each_entry(site, monkeypatch):
    monkeypatch.setattr(values, "_STEP_ROWS", 1_000)
    names = []
    apply = entries.apply

    def copying(*given, ours):
        apply(*given, ours=ours)
        names.append(f"killed_{len(names)}")
        shutil.copytree(site.folder / "columns", site.folder / names[-1])

    with monkeypatch.context() as watched:
        watched.setattr(entries, "apply", copying)
        migrate(LittleCluster(1, site.disks("columns", "old")))
    assert len(names) >= 7  # the rules, and for each of three graphs its values and its end
    for name in names:
        complete_by_the_old_rules(site, name)


def test_a_reset_that_is_half_migrated_keeps_the_rules_of_the_past(site, monkeypatch):
    with site.opened("columns", "old", 1) as (bolt, ask):
        bolt.do(lambda: migrate(bolt.cluster))
        monkeypatch.setattr(CommandQueue, "migrate_graphs", lambda _: False)
        oldest = ask("CALL rayft.past.states() YIELD bookmark", "neo4j")[-1]
        ask("CREATE BRANCH early FROM neo4j AS OF $oldest", "neo4j", oldest=oldest)
        ask("RESET DATABASE neo4j TO $oldest", "neo4j", oldest=oldest)
        ask("FREE MEMORY", "neo4j")
    with site.opened("columns", "new", 1) as (_, ask):
        assert offsets_of_columns(ask) == offsets_of_columns(ask, "neo4j@early") == ["-08:00"]


def test_the_leader_reports_its_progress(site, monkeypatch):
    cluster = FirstLeads(disks=site.disks("whole", "old", "old", "old"))
    machine = cluster.servers[1].machine
    migrate_graphs = CommandQueue.migrate_graphs
    notes = set()

    def noting(queue: CommandQueue) -> bool:
        notes.update(machine.unhealthy().get(1, ()))
        return migrate_graphs(queue)

    monkeypatch.setattr(CommandQueue, "migrate_graphs", noting)
    migrate(cluster)
    assert {note.kind for note in notes} == {NoteKind.PROGRESS}
    assert not any(map(is_obstacle, notes))
    assert len({note.text for note in notes if "in diary are" in note.text}) > 2
    assert not machine.unhealthy()


def test_old_past_states_check_an_index_once_and_only_if_it_is_used(site, monkeypatch):
    with site.opened("migrated", "old", 1) as (_, ask):
        compared = []
        has_all = SortedEntries.has_all

        def counting(entries, keys, owners):
            compared.extend(keys)
            return has_all(entries, keys, owners)

        monkeypatch.setattr(SortedEntries, "has_all", counting)
        states = ask("CALL rayft.past.states() YIELD bookmark", "neo4j")[-3:]
        ask("MATCH (n) RETURN count(n)", f"neo4j@{states[0]}")
        assert not compared
        for state in states:
            assert ask(f"MATCH (n:Early {{at: {AT}}}) RETURN n.i", f"neo4j@{state}") == [0]
        assert len(compared) == 40


@pytest.mark.slow
def test_a_leader_that_lacks_a_zone_says_so_and_loses_nothing(site):
    with site.opened("whole", "none") as (bolt, ask):
        notes = bolt.cluster.servers[bolt.leader()].machine.stuck
        wanted = "the leader lacks the zone America/Vancouver"
        assert bolt.do(lambda: bolt.cluster.pass_time(10, lambda: wanted in str(notes())))
        ask("FREE MEMORY")
    with site.opened("whole", "old") as (bolt, ask):
        bolt.do(lambda: migrate(bolt.cluster))
        assert ask("MATCH (n {name: 'logged'}) RETURN n.at.offset") == ["-08:00"]
    with site.opened("whole", "none") as (bolt, ask):
        assert ask(FIRST) == [TEXTS["old"]]
        (at,) = ask("MATCH (n {name: 'first'}) RETURN n.at + duration('P1D')")
        assert at.to_native().isoformat() == "2027-01-16T09:00:00-08:00"


@pytest.mark.parametrize("backup", ["diary.backup", "backups/*.backup"])
def test_a_restored_backup_is_migrated(site, backup):
    (site.folder / "empty/server_1").mkdir(parents=True)
    with site.opened("empty", "new", 1) as (bolt, ask):
        with rayft.connect(f"bolt://{bolt.address()}") as db:
            db.restore(next(site.folder.glob(backup)))
        assert ask(f"MATCH (n:Event {{at: {AT}}}) RETURN n.name") == ["first"]
        bolt.do(lambda: migrate(bolt.cluster))
    with site.opened("empty", "old", 1) as (bolt, ask):
        assert ask(FIRST) == [TEXTS["new"]]
        bolt.do(lambda: migrate(bolt.cluster))


def test_no_server_checks_an_index_while_it_applies_a_restore(site, monkeypatch):
    for number in (1, 2, 3):
        (site.folder / f"empty/server_{number}").mkdir(parents=True)
    apply = Replica.apply

    def without_checks(replica, entry):
        with patch.object(SortedEntries, "has_all", None):
            return apply(replica, entry)

    monkeypatch.setattr(Replica, "apply", without_checks)
    monkeypatch.setattr(CommandQueue, "migrate_graphs", lambda _: False)
    with site.opened("empty", "new") as (bolt, _):
        with rayft.connect(f"bolt://{bolt.address()}") as db:
            db.restore(site.folder / "diary.backup")
        bolt.do(lambda: bolt.cluster.pass_time(1))
        for server in bolt.cluster.servers.values():
            assert server.ended is None
            root = server.machine.replica.databases.named("diary").view()
            scanned = entries_of(root, root.schema.indexes["one"])
            assert list(root.exact_entries("one").items(b"", END)) == list(scanned.items(b"", END))


def test_what_readers_see_after_the_rules_have_changed(site):
    (site.folder / "empty/server_1").mkdir(parents=True)
    with site.opened("empty", "old", 1) as (_, ask):
        ask("CREATE DATABASE diary", "system")
        ask("CREATE INDEX FOR (n:Event) ON (n.at)")
        ask(f"UNWIND range(0, 99) AS i CREATE (:Event {{i: i, at: {AT} + duration({{days: i}})}})")
        ask("FREE MEMORY")
        instants = ask("MATCH (n) RETURN n.at.epochSeconds")
    with site.opened("empty", "new", 1) as (_, ask):
        received = ask("MATCH (n) RETURN n.at")
        assert [at.to_native().timestamp() for at in received] == instants
        assert {at.tzinfo.zone for at in received} == {"America/Vancouver"}
        for same in (
            "n.at",
            "datetime(n.at)",
            "datetime(toString(n.at))",
            "datetime({datetime: n.at, timezone: 'Z'})",
            "n.at + duration('P1D') - duration('PT24H')",
            "n.at + duration.inSeconds(n.at, datetime({epochSeconds: n.at.epochSeconds}))",
        ):
            assert ask(f"MATCH (n) RETURN ({same}).epochSeconds") == instants, same
        assert ask(f"MATCH (n:Event {{at: datetime('{TEXTS['old']}')}}) RETURN n.at.hour") == [9]
        for update, text in (
            ("datetime({datetime: n.at})", TEXTS["new"].replace("09:", "10:")),
            ("datetime({datetime: localdatetime(n.at), timezone: n.at.timezone})", TEXTS["new"]),
        ):
            assert ask(f"MATCH (n {{i: 0}}) RETURN toString({update})") == [text]
