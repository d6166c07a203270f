"""Encryption, a browser, and results larger than anybody should hold, with a whole cluster."""

import functools
import http.server
import os
import shutil
import signal
import subprocess
import sys
import tarfile
import threading
import urllib.parse
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import neo4j
import pytest
import trustme
from neo4j.exceptions import Neo4jError
from running import SERVERS, Cluster, Place, eventually
from streaming import Watched, listeners, read

from tests.servers.gateway.browser import QUIET, chromium_path
from tests.servers.gateway.conftest import Pair

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]

PAGE_SECONDS = 120.0
MEBIBYTES_MAX = 60  # beyond what was held before; the result has 100


class Encrypted(Cluster):
    authority = ""  # file of who vouches for its certificate


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Encrypted]:
    """Three servers that take both kinds of connections, in two processes each."""
    pair = Pair(tmp_path_factory.mktemp("pair"), trustme.CA())
    files = [f"--bolt_cert_file={pair.certificate}", f"--bolt_key_file={pair.key}"]
    with Place() as place:
        others = ["--bolt_num_workers=2", "--bolt_advertised_address=localhost"]
        cluster = Encrypted(place, *files, "--bolt_tls_level=optional", *others)
        cluster.authority = str(pair.authority)
        cluster.start()
        yield cluster
        cluster.stop()


def test_a_certificate_is_for_the_names_that_servers_tell(cluster: Encrypted) -> None:
    known = neo4j.TrustCustomCAs(cluster.authority)
    with cluster.driver(1, "neo4j", encrypted=True, trusted_certificates=known) as driver:
        driver.execute_query("CREATE (:Checked)")
        table = driver.execute_query("SHOW SERVERS").records
        told = [record["bolt_address"] for record in table]
    assert told == [f"localhost:{cluster.first_port + n}" for n in range(len(SERVERS))]


def test_encrypted_clients(cluster: Cluster) -> None:
    with cluster.driver(1, "neo4j+ssc") as driver:
        driver.execute_query("CREATE (:Encrypted)")
        assert driver.execute_query("MATCH (n:Encrypted) RETURN n").records
    address = f"bolt+ssc://{cluster.address(2)}"
    program = [sys.executable, "-m", "rayft", "servers", "--address", address]
    command = cluster.place.run_program(program, "command")
    assert command.wait() == 0, command.output
    assert command.output.count("up") == len(SERVERS)


# --- Several processes on one port ----------------------------------------------------------------


def test_two_processes_look_like_one_gateway(cluster: Cluster) -> None:
    """Whichever has a client: what it does is seen, with its address, and can be ended."""
    port = cluster.first_port
    eventually(lambda: len(listeners(port)) == 2, "both processes listen")
    with ExitStack() as stack:
        sessions = []
        for number in range(12):  # all by one process: once in two thousand
            session = stack.enter_context(stack.enter_context(cluster.driver(1)).session())
            tx = session.begin_transaction(metadata={"number": number})
            tx.run("RETURN 1").consume()
            sessions.append(tx)

        def shown_whole() -> list[neo4j.Record]:
            """The other process is asked, which on a busy machine may not answer in time."""
            with cluster.driver(1) as driver:
                records = driver.execute_query("SHOW TRANSACTIONS").records
            addresses = {record["clientAddress"] for record in records}
            return records if len(addresses) == 13 and "" not in addresses else []

        for _ in sessions:  # each asks one of the two
            shown = eventually(shown_whole, "all clients are shown with their addresses")
        with cluster.driver(1) as driver:
            others = [r["transactionId"] for r in shown if "SHOW" not in r["currentQuery"]]
            driver.execute_query("TERMINATE TRANSACTIONS $ids", ids=others[:5])
        ended = 0
        for tx in sessions:
            try:
                tx.run("RETURN 1").consume()
                tx.commit()
            except Neo4jError:
                ended += 1
        assert ended == 5


def test_a_gateway_process_dies(cluster: Cluster) -> None:
    port = cluster.first_port
    before = eventually(lambda: listeners(port) if len(listeners(port)) == 2 else [], "two")
    os.kill(before[0], signal.SIGKILL)
    with cluster.driver(1) as driver:  # the other one goes on
        assert driver.execute_query("RETURN 1").records
        with cluster.driver(2, "neo4j") as routed:
            routed.execute_query("CREATE (:Routed)")
        eventually(lambda: len(set(listeners(port)) - {before[0]}) == 2, "there are two again")
        assert driver.execute_query("MATCH (n:Routed) RETURN n").records


# --- A page in a browser --------------------------------------------------------------------------

_PAGE = """<script src="driver.js"></script><script>
async function work() {
  const driver = neo4j.driver(%r)
  const written = await driver.executeQuery('CREATE (p:Page {name: $name}) RETURN p', {name: 'é'})
  const read = await driver.executeQuery('MATCH (p:Page) RETURN p.name AS name')
  const many = await driver.executeQuery('UNWIND range(1, 5000) AS x RETURN x')
  await driver.close()
  return [written.summary.counters.updates().nodesCreated, read.records[0].get('name'),
          many.records.length].join(' ')
}
work().catch(e => 'failed: ' + e).then(text => fetch('/result?' + encodeURIComponent(text)))
</script>"""


class _Pages(http.server.SimpleHTTPRequestHandler):
    results: list[str]

    def do_GET(self) -> None:
        if self.path.startswith("/result?"):
            self.results.append(urllib.parse.unquote(self.path.partition("?")[2]))
        super().do_GET()

    def log_message(self, *_: object) -> None: ...


@pytest.fixture(scope="module")
def javascript_driver(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The official driver for browsers, from npm."""
    directory = tmp_path_factory.mktemp("npm")
    if shutil.which("npm") is None:
        pytest.skip("there is no npm to get the JavaScript driver with")
    packed = subprocess.run(
        ["npm", "pack", "neo4j-driver"], cwd=directory, capture_output=True, timeout=100
    )
    if packed.returncode:
        pytest.skip(f"npm cannot get neo4j-driver: {packed.stderr[-200:]!r}")
    with tarfile.open(next(directory.glob("*.tgz"))) as archive:
        source = archive.extractfile("package/lib/browser/neo4j-web.min.js")
        assert source is not None
        (directory / "driver.js").write_bytes(source.read())
    return directory / "driver.js"


@pytest.mark.sampled(1)
@pytest.mark.parametrize("scheme", ["bolt", "neo4j"])
def test_a_page_in_a_browser_reads_and_writes(
    cluster: Cluster, javascript_driver: Path, tmp_path: Path, scheme: str
) -> None:
    browser = chromium_path()
    (tmp_path / "driver.js").write_bytes(javascript_driver.read_bytes())
    page = _PAGE % f"{scheme}://{cluster.address(1)}"
    (tmp_path / "page.html").write_text(f'<meta charset="utf-8">{page}')
    _Pages.results = results = []
    handler = functools.partial(_Pages, directory=str(tmp_path))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as pages:
        threading.Thread(target=pages.serve_forever, daemon=True).start()
        flags = ["--headless", "--no-sandbox", "--disable-gpu", f"--user-data-dir={tmp_path}/home"]
        url = f"http://127.0.0.1:{pages.server_port}/page.html"
        running = subprocess.Popen(
            [browser, *QUIET, *flags, "--remote-debugging-port=0", url],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        try:
            eventually(lambda: results, "the page tells what it has seen", PAGE_SECONDS)
        finally:
            running.terminate()
            running.wait(60)
            pages.shutdown()
    assert results == ["1 é 5000"]


# --- Large results --------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_large_result_is_held_nowhere_and_survives_an_election(cluster: Cluster) -> None:
    leader = cluster.leader()
    home = next(server for server in SERVERS if server != leader)
    gateway = listeners(cluster.first_port + home - 1)
    server = cluster.pid(home)
    assert server is not None
    with cluster.driver(home) as driver:
        read(driver, neo4j.READ_ACCESS, 1_000, {})
        with Watched(server, gateway) as memory:
            rows = read(driver, neo4j.READ_ACCESS, 100_000, {10_000: lambda: cluster.kill(leader)})
    assert rows == 100_000
    for before, most in zip(memory.before, memory.most, strict=True):
        assert most - before < MEBIBYTES_MAX
    cluster.wait_until_whole()
