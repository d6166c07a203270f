"""What each driver sees when a server, or a gateway, is killed under it.

A driver plays a list of steps (``tests/system/conformance/runners``) and pauses where the fault is
to happen. ``BEFORE`` and ``DURING`` have what it sees; ``docs/reference/failures.md`` has the
table.

To lose a leader *between replication and answer*, its followers are frozen until a write is in its
log, and on its way to them; then the leader is frozen and they go on. When both have the write in
their logs it is committed, and its client has not heard of it: the leader is killed.
"""

import os
import signal
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from running import SERVERS, Cluster, eventually, frozen, suspend, values

from tests.support.live_directory import read_live_files
from tests.system.cluster.gateways import gateway_pids
from tests.system.conformance.columns import COLUMNS, Missing, command_of
from tests.system.conformance.scenario import Step
from tests.system.conformance.steps import (
    begin,
    commit,
    managed,
    open_result,
    pause,
    run,
    session,
    take,
)
from tests.system.conformance.suite import Runner

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]

DRIVERS = ("Python", "JavaScript")
NUMBERS = count(1)
ATTEMPTS_MAX = 4
REPLICATION_SECONDS = 5.0

DONE = "done"
ROWS_LOST = "TransactionCommitFailed"
GONE = {"Python": "NotALeader", "JavaScript": "SessionExpired"}  # as its routing driver names it
# A host with many cores may run a read in a reader, which ends with its server.
READ_GONE = {driver: f"{name}, LeaderSwitch" for driver, name in GONE.items()}
# The drivers' own names for a lost connection. The outcome of a write is not known then.
LOST = "SessionExpired, ServiceUnavailable, IncompleteCommit"
# A driver may try the address that it knew once more, and give up if it is no managed transaction.
DONE_OR_LOST = f"{DONE}, {LOST}"

# What is done -> what is seen if the leader, or its gateway, was killed before.
BEFORE: dict[str, tuple[Any, Any]] = {
    "the next rows of a read": (READ_GONE, LOST),
    "the next rows of a committed write": (ROWS_LOST, LOST),
    "a query in an open transaction": (GONE, LOST),
    "COMMIT": (GONE, LOST),
    "an autocommit write": (DONE, DONE_OR_LOST),
    "a managed write": (DONE, DONE),
    "an autocommit read": (DONE, DONE),
}
# The same if it is killed when the write is committed and its client has not heard of it.
DURING: dict[str, tuple[Any, Any]] = {
    "an autocommit write": (DONE, LOST),
    "COMMIT": (DONE, LOST),
    "a managed write": (DONE, {"Python": LOST, "JavaScript": DONE}),
}
FAULTS = ("leader", "gateway")


class Client:
    """A driver in a process of its own."""

    def __init__(self, cluster: Cluster, driver: str) -> None:
        column = next(c for c in COLUMNS if c.driver == driver and c.only is None)
        self.driver = driver
        self._runner = Runner(command_of(column))
        self._url = f"neo4j://{cluster.address(1)}"
        self._pool = ThreadPoolExecutor(1)

    def play(self, steps: Sequence[Step]) -> Future[Any]:
        calls = [step.call for step in steps]
        message = {"url": self._url, "auth": None, "options": {}, "steps": calls}
        return self._pool.submit(self._runner.ask, message)

    def close(self) -> None:
        self._runner.close()
        self._pool.shutdown()


@pytest.fixture(scope="module")
def clients(cluster: Cluster) -> Iterator[dict[str, Client]]:
    found: dict[str, Client] = {}
    for driver in DRIVERS:
        try:
            found[driver] = Client(cluster, driver)
        except Missing:
            continue  # its tests are skipped
    yield found
    for client in found.values():
        client.close()


def check(seen: dict[str, Any], expected: Any, driver: str) -> None:
    """Whether a step ended as expected: done, or with one of some errors."""
    names = expected[driver] if isinstance(expected, dict) else expected
    assert str(seen.get("error", DONE)).rpartition(".")[2] in names.split(", "), seen


def client_of(clients: dict[str, Client], driver: str) -> Client:
    if driver not in clients:
        pytest.skip(f"the {driver} driver is not here and cannot be installed")
    return clients[driver]


# --- The fault comes before the request -----------------------------------------------------------


def steps_around(file: str) -> list[Step]:
    """Results and transactions are open when the fault happens; the seven last steps follow it."""
    return [
        session("reading", fetch=10),
        open_result("UNWIND range(1, 5000) AS x RETURN x", on="reading", name="r"),
        take(1, "r"),
        session("written", fetch=10),
        open_result("UNWIND range(1, 5000) AS x CREATE (:Rows) RETURN x", on="written", name="w"),
        take(1, "w"),
        begin("open"),
        run("CREATE (:Undone)", on="open"),
        begin("commit"),
        run("CREATE (:Undone)", on="commit"),
        pause(file),
        take(5000, "r"),
        take(5000, "w"),
        run("RETURN 1", on="open"),
        commit("commit"),
        run("CREATE (:Afterwards {by: $by})", {"by": file}, on="write"),
        managed(("CREATE (:Afterwards {by: $by})", {"by": file}), on="managed"),
        run("MATCH (n:Afterwards {by: $by}) RETURN count(n)", {"by": file}, on="read"),
    ]


@pytest.fixture(scope="module")
def seen(
    cluster: Cluster, clients: dict[str, Client], tmp_path_factory: pytest.TempPathFactory
) -> dict[tuple[str, str], dict[str, Any]]:
    """What each driver got of each action, by fault and driver."""
    found = {}
    for fault, kill in zip(FAULTS, (Cluster.kill, kill_gateway), strict=True):
        leader = cluster.wait_until_whole()
        folder = tmp_path_factory.mktemp(fault)
        playing = {d: c.play(steps_around(f"{folder}/{d}")) for d, c in clients.items()}
        try:
            for driver in clients:
                eventually((folder / f"{driver}.here").exists, "the driver is ready")
            kill(cluster, leader)
        finally:  # a driver that stayed paused would make all later tests wait and fail
            for driver in clients:
                (folder / f"{driver}.go").touch()
        for driver, future in playing.items():
            answers = future.result()
            assert not [answer for answer in answers[: -len(BEFORE)] if "error" in answer]
            found[fault, driver] = dict(zip(BEFORE, answers[-len(BEFORE) :], strict=True))
    return found


@pytest.mark.parametrize("driver", DRIVERS)
@pytest.mark.parametrize("action", BEFORE)
@pytest.mark.parametrize("fault", FAULTS)
def test_the_fault_comes_before(
    seen: Any, clients: dict[str, Client], fault: str, action: str, driver: str
) -> None:
    client_of(clients, driver)
    check(seen[fault, driver][action], BEFORE[action][FAULTS.index(fault)], driver)


@pytest.mark.parametrize("driver", DRIVERS)
@pytest.mark.parametrize("fault", FAULTS)
def test_what_failed_was_not_done(
    cluster: Cluster, seen: Any, clients: dict[str, Client], fault: str, driver: str
) -> None:
    client_of(clients, driver)
    answers = seen[fault, driver]
    done = [action for action in answers if "write" in action and "rows" in answers[action]]
    assert answers["an autocommit read"]["rows"] == [[{"integer": str(len(done))}]]
    with cluster.driver() as other:
        assert other.execute_query("MATCH (n:Undone) RETURN count(n)")[0][0][0] == 0


def kill_gateway(cluster: Cluster, server: int) -> None:
    """Return when the others have noticed: until then they name it as the one that writes."""
    other = next(s for s in SERVERS if s != server)
    with cluster.driver(other) as driver, driver.session() as session:
        table = "CALL dbms.routing.getRoutingTable({})"

        def noticed() -> bool:
            ((_, roles),) = values(session, table)
            (writers,) = [role["addresses"] for role in roles if role["role"] == "WRITE"]
            return writers != [cluster.address(server)]

        with cluster.without_restarts():
            os.kill(gateway_pids(cluster.place, server)[0], signal.SIGKILL)
            eventually(noticed, "the gateway is missed")


# --- The fault comes while a write is under way ---------------------------------------------------


def steps_of(action: str, file: str, text: str) -> list[Step]:
    """One write that a pause holds back."""
    create = ("CREATE (:Held {by: $by})", {"by": text})
    named = {"rayft.transaction_id": text}
    if action == "a managed write":
        return [run("RETURN 1"), managed(create, pause=file, metadata=named)]
    if action == "COMMIT":
        return [begin(), run(*create), pause(file), commit()]
    return [run("RETURN 1"), pause(file), run(*create)]


@pytest.mark.sampled(2)  # each case kills a process of its own
@pytest.mark.parametrize("driver", ["Python", pytest.param("JavaScript", marks=pytest.mark.slow)])
@pytest.mark.parametrize("action", DURING)
@pytest.mark.parametrize("fault", FAULTS)
def test_the_write_is_committed_and_not_answered(
    cluster: Cluster,
    clients: dict[str, Client],
    tmp_path: Path,
    fault: str,
    action: str,
    driver: str,
) -> None:
    client = client_of(clients, driver)
    for _ in range(ATTEMPTS_MAX):
        text = f"held-{next(NUMBERS)}-"
        seen = hold(cluster, client, fault, action, tmp_path / text)
        if seen is not None:
            break
    assert seen is not None, "other servers led before they had the write"
    check(seen, DURING[action][FAULTS.index(fault)], driver)
    leader = cluster.wait_until_whole()
    with cluster.driver(leader) as other:
        found, _, _ = other.execute_query("MATCH (n:Held {by: $by}) RETURN count(n)", by=text)
        assert found[0][0] == 1


def hold(
    cluster: Cluster, client: Client, fault: str, action: str, file: Path
) -> dict[str, Any] | None:
    """What the client got of its write; None if the followers did not get it from this leader.

    That happens on a busy machine: whoever is frozen for long is taken for dead. The file's name is
    written to the graph.
    """
    leader = cluster.wait_until_whole()
    gateway = gateway_pids(cluster.place, leader)[0]
    followers = [server for server in SERVERS if server != leader]
    playing = client.play(steps_of(action, str(file), file.name))
    eventually(file.with_name(f"{file.name}.here").exists, "the driver is ready")
    with ExitStack() as stack:
        for follower in followers:
            stack.enter_context(frozen(cluster.pid(follower)))
        file.with_name(f"{file.name}.go").touch()
        eventually(lambda: logged(cluster, leader, file.name), "the leader has it in its log")
        if fault == "gateway":
            os.kill(gateway, signal.SIGKILL)
        else:
            process = cluster.pid(leader)
            assert process is not None
            suspend(process)
    deadline = time.monotonic() + REPLICATION_SECONDS
    replicated = False
    while not replicated and time.monotonic() < deadline:
        time.sleep(0.02)
        replicated = all(logged(cluster, server, file.name) for server in followers)
    if fault == "leader":
        cluster.kill(leader)
    answer: dict[str, Any] = playing.result()[-1]
    return answer if replicated else None


def logged(cluster: Cluster, server: int, text: str) -> bool:
    """Whether a text stands in a server's log on the disk."""
    folder = cluster.place.data / f"server_{server}"
    return any(text.encode() in data for data in read_live_files(folder, "**/*.wal").values())
