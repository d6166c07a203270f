"""Users on a real cluster: through failovers, snapshots and restarts, and a lost password."""

import json
import subprocess
import sys
import urllib.error
import urllib.request
from base64 import b64encode
from collections.abc import Iterator
from typing import Any

import pytest
from neo4j.exceptions import AuthError, Forbidden
from running import SERVERS, Cluster, Place, eventually, values, write_configuration

from tests.support.live_directory import read_live_files
from tests.unit.actors.database.gateway.security.token_issuer import AUDIENCE, Issuer

pytestmark = [pytest.mark.slow, pytest.mark.cluster]

# Long enough to be found, if it stands anywhere.
FIRST, SECOND, LOST = "first-secret-8271", "second-secret-5519", "lost-secret-6602"
READER = ("bob", "reader-secret-3390")
ON = "--auth_enabled"


@pytest.fixture(scope="module")
def issuer() -> Iterator[Issuer]:
    with Issuer() as running:
        yield running


@pytest.fixture(scope="module")
def cluster(issuer: Issuer) -> Iterator[Cluster]:
    """Three servers whose logs are compacted early; their first administrator is in a file."""
    with Place() as place:
        file = place.path / "administrator"
        file.write_text(f"ada:{FIRST}\n")
        files = write_configuration(place, log_size_snapshot_threshold=50)
        oidc = [f"--auth_oidc_issuer={issuer.url}", f"--auth_oidc_audience={AUDIENCE}"]
        running = Cluster(place, *files, ON, f"--auth_administrator_file={file}", *oidc)
        running.auth = ("ada", FIRST)
        running.start()
        with running.driver() as driver:
            create = "CREATE USER bob SET PASSWORD $p CHANGE NOT REQUIRED"
            driver.execute_query(create, p=READER[1])
            driver.execute_query("CREATE ROLE guest AS COPY OF reader")
            driver.execute_query("GRANT IMPERSONATE (bob) ON DBMS TO guest")
            driver.execute_query("GRANT ROLE guest TO bob")
        yield running
        running.stop()
        place.wait_until_empty()


def may_read_only(cluster: Cluster, server: int) -> bool:
    """Whether bob can log on at a server, and read, and not write."""
    with cluster.driver(server, auth=READER) as driver, driver.session() as session:
        assert values(session, "RETURN 1") == [[1]]
        with pytest.raises(Forbidden):
            session.run("CREATE ()").consume()
    return True


def memgraph_ha(cluster: Cluster, *arguments: str, **variables: str) -> tuple[int, str]:
    """Status and output of a command."""
    done = subprocess.run(
        [sys.executable, "-m", "rayft", *arguments],
        env={**cluster.place.environment(), **variables},
        capture_output=True,
        stdin=subprocess.DEVNULL,
        text=True,
        timeout=60,
        check=False,
    )
    return done.returncode, done.stdout + done.stderr


def test_users_survive_a_failover(cluster: Cluster) -> None:
    leader = cluster.wait_until_whole()
    survivor = next(server for server in SERVERS if server != leader)
    cluster.kill(leader)
    assert may_read_only(cluster, survivor)
    cluster.wait_until_whole()
    for server in SERVERS:
        assert may_read_only(cluster, server)


def test_commands_log_on(cluster: Cluster) -> None:
    servers = ("servers", f"--address={cluster.address(2)}")
    status, said = memgraph_ha(cluster, *servers)
    assert status == 1 and "--username" in said and "Traceback" not in said
    status, said = memgraph_ha(cluster, *servers, NEO4J_USERNAME="ada", NEO4J_PASSWORD=FIRST)
    assert status == 0 and "leader" in said
    file = cluster.place.path / "password"
    file.write_text(READER[1] + "\n")
    status, said = memgraph_ha(cluster, *servers, "--username=bob", f"--password_file={file}")
    assert status == 1 and "needs the role admin" in said


def test_metrics_are_for_users(cluster: Cluster) -> None:
    leader = cluster.wait_until_whole()

    def metrics(credentials: str) -> str:
        token = b64encode(credentials.encode()).decode()
        request = urllib.request.Request(f"http://{cluster.address(leader)}/metrics")
        request.add_header("Authorization", f"Basic {token}")
        with urllib.request.urlopen(request, timeout=60) as answer:
            text: str = answer.read().decode()
            return text

    for credentials in ("", "bob", "bob:wrong"):
        with pytest.raises(urllib.error.HTTPError) as refused:
            metrics(credentials)
        assert refused.value.code == 401
    told = metrics(":".join(READER)).splitlines()
    assert f'rayft_leader{{server="{leader}"}} 1.0' in told
    assert [f'rayft_member_up{{server="{server}"}} 1.0' in told for server in SERVERS] == [True] * 3
    assert sum(line.startswith("rayft_member_lag{") for line in told) == 3


def test_tokens_and_impersonation_over_http(cluster: Cluster, issuer: Issuer) -> None:
    def post(token: str, statement: str, **more: str) -> Any:
        request = urllib.request.Request(
            f"http://{cluster.address(2)}/db/neo4j/query/v2",
            json.dumps({"statement": statement, **more}).encode(),
            {"Authorization": f"Bearer {token}", "Content-Type": "application/json"},
        )
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return json.load(answer)["data"]["values"]
        except urllib.error.HTTPError as error:
            return error.code, json.load(error)["errors"][0]["code"].rpartition(".")[2]

    guest, who = issuer.token(groups=["guest"]), "SHOW CURRENT USER YIELD user, roles"
    assert post(guest, who) == [["kay", ["guest"]]]
    assert post(guest, who, impersonatedUser="bob") == [["bob", ["guest"]]]
    assert post(guest, who, impersonatedUser="ada") == (403, "Forbidden")
    assert post(guest, "CREATE ()") == (403, "Forbidden")
    assert post(issuer.token(exp=1), who) == (401, "TokenExpired")


def test_an_http_transaction_goes_on_with_a_renewed_token(cluster: Cluster, issuer: Issuer) -> None:
    groups = ["guest", *(f"{number:036}" for number in range(200))]

    def ask(path: str, body: bytes | None = b"{}", **claims: Any) -> tuple[int, bytes]:
        token = issuer.token(**{"groups": groups, **claims})
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"http://{cluster.address(2)}{path}", body, headers)
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return answer.status, answer.read()
        except urllib.error.HTTPError as error:
            return error.code, error.read()

    begin, statement = "/db/neo4j/query/v2/tx", b'{"statement": "RETURN 1"}'
    path = f"{begin}/{json.loads(ask(begin, statement)[1])['transaction']['id']}"
    assert ask(path, statement, jti="second")[0] == 202
    assert ask(path, sub="lee")[0] == ask(path, groups=[])[0] == 404
    assert ask(f"{path}/commit", jti="third")[0] == 202
    assert ask("/metrics", None)[0] == 200


def test_a_lost_password_and_a_restart(cluster: Cluster) -> None:
    """As docs/guides/users.md says: a missing flag opens nothing, and another one resets."""
    with cluster.driver() as driver:
        driver.execute_query("ALTER USER ada SET PASSWORD $p CHANGE NOT REQUIRED", p=LOST)
    cluster.auth = ("ada", LOST)
    with cluster.driver() as driver, driver.session() as session:
        for _ in range(60):
            session.run("CREATE ()").consume()
    data = cluster.place.data
    eventually(lambda: len(list(data.glob("server_*/snapshots/*.snapshot"))) >= 3, "snapshots")
    cluster.stop()

    flags = cluster._flags
    cluster._flags = [flag for flag in flags if not flag.startswith("--auth")]
    cluster.start()
    assert "clients must log on, because" in cluster.command.output
    for auth in (("", ""), ("ada", "any password")):
        with pytest.raises(AuthError), cluster.driver(2, auth=auth) as driver:
            driver.verify_connectivity()
    cluster.stop()

    (cluster.place.path / "administrator").write_text(f"ada:{SECOND}\n")
    cluster.auth = ("ada", SECOND)
    cluster._flags = [*flags, "--auth_reset_password"]
    cluster.start()
    cluster.stop()

    cluster._flags = flags
    cluster.start()
    told = cluster.command.output.partition("\nready: ")[0]
    assert "the one given to this command was ignored" in told
    logs = "".join(path.read_text() for path in data.glob("server_*/log/gateway.log"))
    notices = [json.loads(line) for line in logs.splitlines() if "was ignored" in line]
    assert {notice["level"] for notice in notices} == {"info"}, "a restart is no cause for alarm"
    for password in (FIRST, LOST):
        with pytest.raises(AuthError), cluster.driver(3, auth=("ada", password)) as driver:
            driver.verify_connectivity()
    for server in SERVERS:
        assert may_read_only(cluster, server)


def test_no_password_stands_anywhere(cluster: Cluster) -> None:
    """Not in a log, the Raft log, a snapshot, or what Ray keeps of its processes."""
    ours = {cluster.place.path / name for name in ("administrator", "password")}
    secrets = [text.encode() for text in (FIRST, SECOND, LOST, READER[1])]
    files = read_live_files(cluster.place.path)
    found = {path for path, data in files.items() if any(secret in data for secret in secrets)}
    assert any("raft" in path.parts for path in files) and not found - ours
    audited = "".join(data.decode() for path, data in files.items() if path.name == "audit.log")
    for event in ("first administrator", "CREATE USER", "log on"):
        assert f'"event": "{event}", "outcome": "done"' in audited
