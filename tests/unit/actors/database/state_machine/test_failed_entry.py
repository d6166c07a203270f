"""A bug makes one log entry fail on every server: none loops, and there are ways back."""

import re

import pytest
from bolt_cluster import BoltCluster
from little_cluster import LittleCluster
from neo4j.exceptions import TransientError

import rayft
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.auth.passwords import hash_password
from rayft.actors.database.databases.changes import CreateDatabase, encode_change
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import ChangeDatabases
from rayft.actors.database.state_machine import replica
from rayft.actors.database.state_machine.without_graph.waiting import WaitingMachine
from rayft.actors.database.storage.disk import FileDisk
from rayft.cli.administration_commands import status
from rayft.cli.backup_commands import restore
from rayft.cli.recovery_command import recover
from rayft.graph.errors import CorruptionError, GraphError
from tests.unit.backup.test_wrong_clocks import Host

pytestmark = pytest.mark.extended(needs="whole servers")


def add_bug(monkeypatch, error=AssertionError, write_sets_min=1):
    apply_logged = replica.apply_logged

    def faulty(root, write_sets):
        apply_logged(root, write_sets)
        if "Poison" in root.labels() and len(write_sets) >= write_sets_min:
            raise error("the bug")

    monkeypatch.setattr(replica, "apply_logged", faulty)


def with_bug(run):
    """Give the bug to one server alone."""

    def faulty():
        with pytest.MonkeyPatch.context() as patch:
            add_bug(patch)
            return run()

    return faulty


def new_cluster(size=3, **options):
    cluster = LittleCluster(size, **options)
    cluster.ask(ChangeDatabases, change=encode_change(CreateDatabase("shop")))
    cluster.write("CREATE (:Before)", database="shop")
    return cluster


def poison_and_stop(cluster):
    """Return the index of the poisoned entry."""
    index = cluster.write("CREATE (:Poison)", database="shop").index
    cluster.write("CREATE (:After)", database="shop")
    cluster.write("CREATE (:After)")
    cluster.pass_time(1)
    for server in cluster.servers.values():
        server.die()
    return index


def is_waiting(server):
    return server.alive and isinstance(server.machine, WaitingMachine)


def supervise(cluster):
    """Start servers again as the command does, and return those that wait for a leader."""
    for _ in range(12):
        for server in cluster.servers.values():
            if not server.alive:
                server.start()
        cluster.pass_time(2)
    assert all(server.alive for server in cluster.servers.values())
    return list(filter(is_waiting, cluster.servers.values()))


def node_counts(cluster):
    replicas = [server.machine.replica for server in cluster.servers.values()]
    return [each.databases.named("shop").view().node_count for each in replicas]


@pytest.mark.slow
def test_followers_take_the_state_of_the_leader_that_executed_the_entry(monkeypatch):
    cluster = new_cluster()
    add_bug(monkeypatch)
    for times in range(1, 6):
        assert cluster.write("CREATE (:Poison)", database="shop").status is Status.DONE
        assert supervise(cluster) == []
        assert node_counts(cluster) == [1 + times] * 3
    assert cluster.write("CREATE ()").status is Status.DONE


@pytest.mark.sampled(1)
@pytest.mark.parametrize("failing", [[3], [2, 3]])
@pytest.mark.parametrize("leader_returns_after", [0, 2])
def test_followers_that_replay_before_they_meet_a_leader_take_its_state(
    failing, leader_returns_after
):
    cluster = new_cluster()
    poison_and_stop(cluster)
    healthy = [one for one in cluster.servers.values() if one.id not in failing]
    for server in map(cluster.servers.get, failing):
        server.run = with_bug(server.run)
    for _ in range(4 + leader_returns_after):
        for server in map(cluster.servers.get, failing):
            if not server.alive:
                server.start()
        cluster.pass_time(6 if leader_returns_after else 0)
    for server in healthy:
        server.start()
    assert supervise(cluster) == []
    assert node_counts(cluster) == [3, 3, 3]
    assert cluster.write("CREATE ()").status is Status.DONE


def test_entries_that_fail_only_together_are_applied_one_by_one(monkeypatch):
    cluster = new_cluster()
    poison_and_stop(cluster)
    add_bug(monkeypatch, write_sets_min=2)
    assert supervise(cluster) == []
    assert node_counts(cluster) == [3, 3, 3]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("error", [AssertionError, GraphError, CorruptionError])
def test_the_entry_is_named_and_a_corrected_version_loses_nothing(error, monkeypatch):
    cluster = new_cluster()
    index = poison_and_stop(cluster)
    add_bug(monkeypatch, error)
    waiting = supervise(cluster)
    lives = [server.lives for server in waiting]
    cluster.pass_time(30)
    assert len(waiting) == 3 and all(map(is_waiting, waiting))
    assert [server.lives for server in waiting] == lives
    monkeypatch.undo()
    for server in waiting:
        assert (
            f"log entry {index} cannot be applied to the database 'shop'" in server.machine.health
        )
        server.die()
    assert supervise(cluster) == []
    assert node_counts(cluster) == [3, 3, 3]


def test_recover_keeps_all_before_the_entry_and_skips_nothing_unasked(
    tmp_path, monkeypatch, capsys
):
    path = tmp_path / "server_1"
    path.mkdir()
    cluster = new_cluster(1, disks={1: FileDisk(path)})
    index = poison_and_stop(cluster)
    add_bug(monkeypatch)
    (server,) = supervise(cluster)
    advice = re.search(r"--before-entry \d+", server.machine.health)[0]
    server.die()
    (path / "identity.json").write_bytes(server.identity.encode())
    (path / "began-alone").touch()
    command = [str(path), "--yes-lose-data", server.identity.cluster_id]
    for flags in ([], [f"--before-entry={index + 1}"]):
        assert recover(command + flags) == 1
        assert advice in capsys.readouterr().err
    assert recover([*command, "--before-entry=999"]) == 1
    assert "has no log entry 999" in capsys.readouterr().err
    assert recover(command + advice.split()) == 0
    counts = re.findall(r"changes of the database '(\w+)': (\d+)", capsys.readouterr().out)
    assert counts == [("shop", "2"), ("neo4j", "1")]
    with rayft.open(tmp_path, database="shop") as db:
        db.query("CREATE (:Again)")
        labels = db.query("MATCH (n) RETURN labels(n)[0] AS label ORDER BY label")
        assert [row[0] for row in labels] == ["Again", "Before"]


def test_the_archived_log_is_restored_up_to_the_entry(tmp_path, monkeypatch):
    host = Host(tmp_path)

    def day(_):
        host.db.query("CREATE (:Before)")
        host.db.query("CREATE (:Poison)")

    with host.new_cluster():
        host.scheduled(day, "--users", "--branches")
        index = int(host.db.bookmark)
    add_bug(monkeypatch)
    with host.new_cluster():
        flags = ["--users", "--branches", "-a", host.cluster.address()]
        assert restore([str(tmp_path), f"--until=rayft:v1:{index - 1}", *flags]) == 0
        assert host.db.query("MATCH (n) RETURN labels(n)").single()[0] == ["Before"]


def test_a_login_is_told_about_the_entry_but_not_about_its_cause(monkeypatch, capsys):
    logins = AuthenticationSettings(True, ("ada", hash_password("secret")))
    with BoltCluster(authentication=logins) as running:
        with running.driver(auth=("ada", "secret")) as driver:
            driver.execute_query("CREATE (:Poison)")

        def restart_with_the_bug():
            running.cluster.pass_time(1)
            for server in running.cluster.servers.values():
                server.die()
            add_bug(monkeypatch)
            return supervise(running.cluster)

        assert len(running.do(restart_with_the_bug)) == 3
        with (
            running.driver(auth=("ada", "secret")) as driver,
            pytest.raises(TransientError, match=r"apply log entry (\d+).*-entry \1") as found,
        ):
            driver.verify_connectivity()
        assert "AssertionError" not in found.value.message
        monkeypatch.setenv("NEO4J_PASSWORD", "secret")
        assert status(["--username=ada", f"--address={running.address()}"]) == 1
    said = capsys.readouterr().err
    assert "cannot apply log entry" in said
    assert "no answer" not in said
