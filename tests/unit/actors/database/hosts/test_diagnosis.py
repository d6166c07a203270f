"""What ``status`` advises and ``recover`` allows, by the hosts' reports."""

import pytest
from msgspec import structs

from rayft.actors.base.host_report import MEMBER_REPORTS
from rayft.actors.database.hosts.diagnosis import diagnose
from rayft.actors.database.hosts.log_comparison import surplus
from rayft.actors.database.hosts.next_step import next_step
from rayft.actors.database.hosts.recovery_check import check_recovery
from rayft.actors.database.hosts.report import (
    ConfiguredMember,
    HostReport,
    LogReport,
    TermRun,
    encode_reports,
)
from rayft.actors.database.hosts.states import RULES, State
from rayft.actors.database.hosts.survey import running_report
from rayft.cli.cluster_status import rows_without_leader, status_of

MEMBERS = tuple(ConfiguredMember(one, f"db-{one}:7001") for one in (1, 2, 3))
FIRST_TERM = (0, 0), (1, 1, 11)


def log(last_index, *runs, server_id=1, state=State.RUNNING, committed=None, **fields):
    """A log with ``runs`` of (first index, term, checksum), by default all in the first term."""
    return LogReport(
        server_id,
        path=f"/data/server_{server_id}",
        state=state,
        last_index=last_index,
        commit_index=last_index if committed is None else committed,
        runs=tuple(TermRun(*one) for one in runs or FIRST_TERM),
        **{"cluster_id": "ab", "members": MEMBERS, **fields},
    )


def host(number, state, last_index=0, *runs, **fields):
    logs = (log(last_index, *runs, server_id=number, state=state, **fields),) if last_index else ()
    return HostReport(f"db-{number}:7001", state, has_data=bool(logs), logs=logs)


@pytest.mark.parametrize(
    ("first", "second", "counts"),
    [
        pytest.param(log(100), log(100), (0, 0), id="equal"),
        pytest.param(log(100), log(60), (40, 0), id="ahead"),
        pytest.param(log(100, committed=0), log(60), (40, 0), id="ahead, and perhaps committed"),
        pytest.param(log(102, *FIRST_TERM, (101, 2)), log(100), (0, 0), id="only an election"),
        pytest.param(
            log(100, committed=60), log(70, *FIRST_TERM, (61, 2, 7)), (0, 9), id="a stale tail"
        ),
        pytest.param(
            log(100), log(61, *FIRST_TERM, (61, 2)), (40, 0), id="a higher term after a restore"
        ),
        pytest.param(log(100), log(70, *FIRST_TERM, (61, 2, 7)), (40, 9), id="a fork"),
        pytest.param(
            log(100, *FIRST_TERM, (61, 2, 7)),
            log(70, *FIRST_TERM, (61, 2, 8)),
            (39, 9),
            id="a fork that has used a term again",
        ),
        pytest.param(log(900, (800, 3)), log(100), (800, 0), id="beyond a snapshot"),
        pytest.param(
            log(900, (800, 1)), log(70, *FIRST_TERM, (61, 2, 7)), (840, 9), id="a compacted fork"
        ),
        pytest.param(
            log(100, (90, 2), state=State.FORKED), log(200, (150, 2)), (10, 110), id="a hidden fork"
        ),
    ],
)
def test_entries_that_one_log_has_and_another_lacks(first, second, counts):
    assert (surplus(first, second).entry_count, surplus(second, first).entry_count) == counts


def test_each_state_has_a_rule():
    assert RULES.keys() == set(State)


def unreadable(number, cluster_id=""):
    """A host whose directory has the wrong owner, a later format, or a damaged file."""
    found = LogReport(number, state=State.DAMAGED, cluster_id=cluster_id, is_recoverable=False)
    return HostReport(f"db-{number}:7001", State.DAMAGED, has_data=True, logs=(found,))


RESTORED = [host(1, State.ROLLED_BACK, 60), host(2, State.ROLLED_BACK, 70)]
ELECTED = *FIRST_TERM, (61, 2)
RECOVER_ON_3 = "db-3", "rayft stop && rayft recover /data/server_3 && rayft start"
REPLACE_3 = "", "rayft replace-server 3 4 db-3:7001 --wait"


def led(last_index, *runs):
    return [host(one, State.RUNNING, last_index, *runs, leader=1) for one in (1, 2)]


@pytest.mark.parametrize(
    ("reports", "commands"),
    [
        ([*led(100), host(3, State.RUNNING, 100, leader=1)], None),
        ([*RESTORED, host(3, State.RUNNING, 100)], [RECOVER_ON_3]),
        ([*RESTORED, host(3, State.SILENT)], [("db-3", "rayft start")]),
        ([*RESTORED, host(3, State.UNMOUNTED)], [("db-3", "mount -a")]),
        (
            [*RESTORED, host(3, State.RUNNING, 65)],
            [("db-2", "rayft recover /data/server_2 && rayft start")],
        ),
        (
            [host(1, State.EMPTY), host(2, State.RUNNING, 90), host(3, State.MISNAMED, 100)],
            [("db-3", "rayft start")],
        ),
        ([*led(100), host(3, State.ROLLED_BACK, 60)], [REPLACE_3]),
        ([*led(100), host(3, State.EMPTY)], [REPLACE_3]),
        ([*led(100), unreadable(3)], [REPLACE_3]),
        ([*RESTORED, unreadable(3)], [("db-3", "rayft start")]),
        ([*RESTORED, unreadable(3, "ab")], [("db-3", "rayft start")]),
        ([*led(70, *FIRST_TERM, (61, 2, 7)), host(3, State.FORKED, 100)], [REPLACE_3]),
        (
            [*led(61, *ELECTED), host(3, State.FORKED, 100)],
            [
                ("db-1", "rayft stop"),
                ("db-2", "rayft stop"),
                ("db-3", "rayft recover /data/server_3 && rayft start"),
            ],
        ),
    ],
)
def test_the_next_commands(reports, commands):
    step = next_step(diagnose(reports))
    assert (step and [(one.host, one.line) for one in step.commands]) == commands


def with_role(server_id, role):
    return tuple(
        structs.replace(one, role=role) if one.server_id == server_id else one for one in MEMBERS
    )


@pytest.mark.parametrize(
    ("role", "lines"),
    [
        ("witness", ["rayft replace-server 3 4 db-3:7001 --witness --wait"]),
        ("learner", ["rayft remove-server 3", "rayft add-server 4 db-3:7001 --learner --wait"]),
    ],
)
def test_a_replacement_keeps_the_role(role, lines):
    members = with_role(3, role)
    running = [host(one, State.RUNNING, 100, leader=1, members=members) for one in (1, 2)]
    step = next_step(diagnose([*running, host(3, State.EMPTY)]))
    assert [one.line for one in step.commands] == lines


@pytest.mark.parametrize(("witness_index", "chosen"), [(100, 2), (101, 1)])
def test_a_witness_is_recovered_only_if_it_has_more(witness_index, chosen):
    members = with_role(1, "witness")
    witness = host(1, State.STOPPED, witness_index, members=members)
    found = diagnose([witness, host(2, State.STOPPED, 100, members=members)])
    assert found.newest.log.server_id == chosen


def test_servers_of_the_last_release_are_not_stopped_for_a_fork():
    """They do not report their terms, so their last ten entries may be writes of their own."""
    running = [
        structs.replace(one, logs=(structs.replace(one.logs[0], runs=()),)) for one in led(70)
    ]
    step = next_step(diagnose([*running, host(3, State.FORKED, 100)]))
    assert [(one.host, one.line) for one in step.commands] == [REPLACE_3]


def test_a_fork_is_named_with_its_size():
    step = next_step(diagnose([*led(70, *FIRST_TERM, (61, 2, 7)), host(3, State.FORKED, 100)]))
    assert "Server 3 at db-3 has 40 log entries that the cluster lacks" in step.explanation


RECOVERED = {"cluster_id": "cd", "recovered_from": ("ab",)}


@pytest.mark.parametrize(
    ("others", "discards", "refusal"),
    [
        ([], "", ""),
        ([host(2, State.EMPTY), host(3, State.SILENT)], "", ""),
        ([host(2, State.RUNNING, 60)], "", ""),
        ([host(2, State.RUNNING, 60, leader=1)], "", ""),
        ([host(2, State.RUNNING, 60, leader=3)], "", "still has a majority"),
        ([host(2, State.RUNNING, 60), host(3, State.STARTING, 60)], "", "still has a majority"),
        ([host(one, State.RUNNING, 99, cluster_id="cd", leader=2) for one in (2, 3)], "", ""),
        ([host(3, State.RUNNING, 100)], "", "server 3 at db-3 has 40 log entries"),
        ([host(3, State.MISNAMED, 100)], "", "On db-3, run: rayft recover /data/server_3"),
        ([host(3, State.ROLLED_BACK, 100)], "39", "add --discard-newer=40"),
        ([host(2, State.OUTDATED, 70), host(3, State.RUNNING, 100)], "40", ""),
        ([host(3, State.CLOSED)], "", "--discard-newer=unknown"),
        ([host(3, State.UNMOUNTED)], "", "waits for its volume"),
        ([HostReport("db-3:7001", has_data=True)], "", "may have newer data"),  # of release 0.13.0
        ([host(3, State.CLOSED)], "unknown", ""),
        ([unreadable(3)], "", "--discard-newer=unknown"),
        ([unreadable(3, "ab")], "", "--discard-newer=unknown"),
        ([unreadable(3)], "unknown", ""),
        ([host(3, State.DAMAGED, 60)], "", ""),
        ([host(2, State.OUTDATED, 100), unreadable(3)], "unknown", "--discard-newer=40+unknown"),
        ([host(2, State.OUTDATED, 100), unreadable(3)], "40", "--discard-newer=40+unknown"),
        ([host(2, State.OUTDATED, 100), unreadable(3)], "40+unknown", ""),
        ([host(2, State.CLOSED), host(3, State.CLOSED)], "unknown", "may still have a majority"),
        ([host(3, State.RUNNING, 70, **RECOVERED)], "10", "recovered already"),
        ([host(3, State.STOPPED, 70, **RECOVERED)], "", "Start that server instead"),
    ],
)
def test_when_a_recovery_is_refused(others, discards, refusal):
    own = host(1, State.ROLLED_BACK, 60)
    check = check_recovery(diagnose([own, *others]), own.logs[0], discards)
    assert refusal in check.refusal
    assert bool(check.refusal) == bool(refusal)


def test_a_host_that_returns_after_a_recovery_is_told_what_that_has_left_out():
    recovered = host(1, State.RUNNING, 900, (800, 3), leader=1, origin=log(60), **RECOVERED)
    step = next_step(diagnose([host(3, State.OUTDATED, 100), recovered]))
    assert "server 3 at db-3 has 40 log entries that the recovery has left out" in step.explanation


def test_entries_after_one_that_is_discarded_anyway_are_no_obstacle():
    own = host(1, State.STOPPED, 60)
    found = diagnose([own, host(2, State.STOPPED, 70)])
    assert not check_recovery(found, own.logs[0], before_entry=55).refusal


def test_a_server_of_the_last_release_is_compared_by_its_status():
    members = [(one.server_id, "VOTER", one.address) for one in MEMBERS]
    status = {"server_id": 3, "cluster_id": "ab", "term": 1, "leader": 0}
    status |= {"last_index": 100, "commit_index": 100, "members": members}
    own = host(1, State.ROLLED_BACK, 60)
    check = check_recovery(diagnose([own, running_report(status)]), own.logs[0])
    assert "server 3 at db-3 has 40 log entries" in check.refusal


def test_status_lists_the_members_that_its_gateway_has_never_met():
    storage = [[3, MEMBER_REPORTS, encode_reports([host(3, State.RUNNING, 100), *RESTORED])]]
    status = status_of(rows_without_leader([], storage), storage)
    assert "Of the cluster's 3 servers, 2 must work together; 1 answers" in status.summary
    assert [one.state for one in status.members] == ["rolled_back", "rolled_back", "running"]
    assert status.as_json()["next_step"]["commands"][0]["host"] == "db-3"


def test_status_ignores_reports_that_its_leader_has_overtaken():
    storage = [[3, MEMBER_REPORTS, encode_reports([host(3, State.RUNNING, 100), *RESTORED])]]
    rows = rows_without_leader([], [[one, "", ""] for one in (1, 2, 3)])
    status = status_of([rows[0], rows[1], {**rows[2], "role": "leader"}], storage)
    assert (status.next_step, status.problems) == (None, ())


def test_a_host_that_replaces_itself_keeps_its_old_directories():
    restored = structs.replace(host(3, State.ROLLED_BACK, 60), replaces=True)
    (command,) = next_step(diagnose([*led(100), restored])).commands
    assert command.line == 'mv /data/server_3 "$(mktemp -d /data/set-aside-XXXXXX)" && rayft start'
