"""A real gateway whose first process passes connections to another."""

import os
import re
import signal
import urllib.request
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack, suppress

import pytest
from neo4j.exceptions import ClientError, DriverError, Neo4jError
from running import Place, Servers, eventually, frozen, new_place, values

from tests.system.cluster.gateways import gateway_pids

pytestmark = [pytest.mark.slow, pytest.mark.cluster]

ADA, BOB = ("ada", "first-secret-8271"), ("bob", "reader-secret-3390")
CLIENTS = 12
READ = "MATCH (n) RETURN count(n)"
CLIENTS_MAX = 30
RUNS = 'rayft_bolt_request_seconds_count.*"Run"'


class Gateway(Servers):
    """One server, whose gateway has at least two processes."""

    def __init__(self, place: Place) -> None:
        super().__init__(place)
        self.auth, file = ADA, place.path / "administrator"
        file.write_text(":".join(ADA))
        flags = ["--servers=1", "--readers=4", "--auth_enabled", f"--port={self.first_port}"]
        flags += [f"--auth_administrator_file={file}", f"--bolt_connections_max={CLIENTS_MAX}"]
        self.command = place.run(*flags)
        self.command.wait_for(r"^ready: ")
        eventually(self.joined_count, "it passes connections")

    def logged(self, pattern: str) -> str:
        return "".join(path.read_text() for path in self.place.path.rglob(pattern))

    def joined_count(self) -> int:
        return self.logged("gateway*.log").count("a further process takes")

    def metric(self, name: str) -> float:
        request = urllib.request.Request(f"http://{self.address(1)}/metrics")
        token = b64encode(":".join(ADA).encode()).decode()
        request.add_header("Authorization", f"Basic {token}")
        with urllib.request.urlopen(request, timeout=60) as answer:
            found = re.findall(rf"^{name}.* (\S+)$", answer.read().decode(), re.MULTILINE)
        return sum(map(float, found))

    def transactions(self, stack: ExitStack, count: int) -> list:
        """Begin the given number of transactions, one per connection. Stop at a refusal."""
        driver, begun = stack.enter_context(self.driver()), []
        with suppress(Neo4jError):
            while len(begun) < count:
                begun.append(stack.enter_context(driver.session()).begin_transaction())
        return begun


def answered_count(transactions: list) -> int:
    count = 0
    for one in transactions:
        with suppress(DriverError):
            count += len(values(one, READ))
    return count


@pytest.fixture(scope="module")
def gateway() -> Iterator[Gateway]:
    with new_place() as place:
        yield Gateway(place)


def test_clients_of_all_processes_see_one_gateway(gateway: Gateway) -> None:
    with ExitStack() as stack:
        eventually(lambda: gateway.metric(r"rayft_readers\b") == 4, "the readers run")
        ada = stack.enter_context(gateway.driver(auth=ADA))
        ada.execute_query("CREATE USER bob SET PASSWORD $p CHANGE NOT REQUIRED", p=BOB[1])
        ada.execute_query("GRANT ROLE reader TO bob")
        bob = stack.enter_context(gateway.driver(auth=BOB))
        open_ones = [stack.enter_context(bob.session()).begin_transaction() for _ in range(CLIENTS)]
        assert [values(one, READ) for one in open_ones] == [[[0]]] * CLIENTS

        shown = ada.execute_query("SHOW TRANSACTIONS YIELD username WHERE username = 'bob'")
        assert len(shown.records) == CLIENTS
        assert (
            len(re.findall(r'"log on".*"bob"', gateway.logged("audit.log"))) >= 2
        )  # one in each process
        assert gateway.metric("rayft_bolt_clients") > CLIENTS
        eventually(
            lambda: gateway.metric(RUNS) >= CLIENTS + 3, "the metrics are those of all processes"
        )

        ada.execute_query("REVOKE ROLE reader FROM bob")
        for one in open_ones:
            with pytest.raises(ClientError):
                values(one, READ)


def test_a_paused_process_is_passed_over(gateway: Gateway) -> None:
    with frozen(gateway_pids(gateway.place, 1)[1]), ExitStack() as stack:
        assert answered_count(gateway.transactions(stack, CLIENTS)) == CLIENTS


def test_the_limit_holds_and_counters_begin_anew_after_the_first_process(gateway: Gateway) -> None:
    with ExitStack() as stack:
        earlier, joined = gateway.transactions(stack, CLIENTS), gateway.joined_count()
        assert answered_count(earlier) == CLIENTS
        os.kill(gateway_pids(gateway.place, 1)[0], signal.SIGKILL)
        eventually(lambda: gateway.joined_count() > joined, "it passes connections again")
        assert gateway.metric(RUNS) == 0
        later = gateway.transactions(stack, 2 * CLIENTS_MAX)
        assert CLIENTS < answered_count(earlier + later) <= CLIENTS_MAX


@pytest.mark.parametrize("process", [1, 0])
def test_a_paused_process_is_replaced(gateway: Gateway, process: int) -> None:
    paused, joined = gateway_pids(gateway.place, 1)[process], gateway.joined_count()
    os.kill(paused, signal.SIGSTOP)
    eventually(lambda: paused not in gateway.place.processes(), "the process is killed")
    eventually(lambda: gateway.joined_count() > joined, "it passes connections again")
    with ExitStack() as stack:
        assert answered_count(gateway.transactions(stack, CLIENTS)) == CLIENTS
