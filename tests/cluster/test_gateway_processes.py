"""A real gateway whose first process deals connections out to another."""

from __future__ import annotations

import re
import urllib.request
from base64 import b64encode
from contextlib import ExitStack

import pytest
from neo4j.exceptions import ClientError
from running import Servers, connect, eventually, new_place, values

pytestmark = [pytest.mark.cluster, pytest.mark.extended]

ADA, BOB = ("ada", "first-secret-8271"), ("bob", "reader-secret-3390")
CLIENTS = 12
READ = "MATCH (n) RETURN count(n)"


def test_clients_of_all_processes_see_one_gateway() -> None:
    with new_place() as place, ExitStack() as stack:
        servers, file = Servers(place), place.path / "administrator"
        file.write_text(":".join(ADA))
        flags = ["--servers=1", "--readers=4", "--auth_enabled", f"--port={servers.first_port}"]
        place.run(*flags, f"--auth_administrator_file={file}").wait_for(r"^ready: ")

        def logged(pattern: str) -> str:
            return "".join(path.read_text() for path in place.path.rglob(pattern))

        def metric(name: str) -> float:
            request = urllib.request.Request(f"http://{servers.address(1)}/metrics")
            token = b64encode(":".join(ADA).encode()).decode()
            request.add_header("Authorization", f"Basic {token}")
            with urllib.request.urlopen(request, timeout=60) as answer:
                found = re.findall(rf"^{name}.* (\S+)$", answer.read().decode(), re.MULTILINE)
            return sum(map(float, found))

        eventually(lambda: "a further process takes" in logged("gateway*.log"), "it deals")
        eventually(lambda: metric(r"rayft_readers\b") == 4, "the readers run")
        url = f"bolt://{servers.address(1)}"
        ada = stack.enter_context(connect(url, auth=ADA))
        ada.execute_query("CREATE USER bob SET PASSWORD $p CHANGE NOT REQUIRED", p=BOB[1])
        ada.execute_query("GRANT ROLE reader TO bob")
        bob = stack.enter_context(connect(url, auth=BOB))
        open_ones = [stack.enter_context(bob.session()).begin_transaction() for _ in range(CLIENTS)]
        assert [values(one, READ) for one in open_ones] == [[[0]]] * CLIENTS

        shown = ada.execute_query("SHOW TRANSACTIONS YIELD username WHERE username = 'bob'")
        assert len(shown.records) == CLIENTS
        assert len(re.findall(r'"log on".*"bob"', logged("audit.log"))) >= 2  # one in each process
        assert metric("rayft_bolt_clients") > CLIENTS
        runs = 'rayft_bolt_request_seconds_count.*"Run"'
        eventually(lambda: metric(runs) >= CLIENTS + 3, "the metrics are those of all processes")

        ada.execute_query("REVOKE ROLE reader FROM bob")
        for one in open_ones:
            with pytest.raises(ClientError):
                values(one, READ)
