"""The commands of guides/containers.md, typed as they stand, while a client writes.

CI runs the first test, and ``make kubernetes`` all of them. Each step prints the longest pause of
the client's writes.
"""

import json
import logging
import ssl
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trustme
from neo4j.exceptions import Neo4jError

from tests.project.manual.examples import examples
from tests.queries.regression.versions import LAST_RELEASE
from tests.system.cluster.running import ROOT, eventually
from tests.system.kubernetes.cluster import Cluster, cluster, own_store, why_not
from tests.system.kubernetes.podman import build_image
from tests.system.kubernetes.writer import Writer, driver

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(bool(why_not()), reason=f"no pods here: {why_not()}"),
]

ADA = ("ada", "a password")
PODS = ("rayft-1", "rayft-2", "rayft-3")
ANSWERS = {r"Password of [^\n]*: ": "a password", r"cluster's id \((\S+)\)[^\n]*: ": r"\1"}
STATUS = "kubectl exec -it rayft-1 -- rayft status --username ada"
APART = "outside the common Ray cluster"


def blocks(kind: str) -> list[str]:
    return [one.code for one in examples("guides/containers.md", {7687: 7687}) if one.kind == kind]


def follow(kubernetes: Cluster, kind: str) -> str:
    (block,) = blocks(kind)
    return kubernetes.type(block, ANSWERS)


@pytest.fixture(scope="module")
def image() -> Iterator[str]:
    with own_store():
        yield build_image()


@pytest.fixture
def kubernetes(image: str, tmp_path: Path) -> Iterator[Cluster]:
    with cluster(tmp_path) as running:
        follow(running, "secrets")
        yield running
    assert [pod.name for pod in running.kubelet.pods if pod.memory_kills] == []


def wait_until_healthy(kubernetes: Cluster) -> None:
    kubernetes.wait_for_servers()
    kubernetes.type(f"for try in $(seq 20); do {STATUS} && exit; sleep 3; done; exit 1", ANSWERS)


def voters(writer: Writer) -> set[int]:
    rows = writer.query("SHOW SERVERS YIELD id, role")
    assert {role for _, role in rows} <= {"leader", "follower"}, rows
    return {number for number, _ in rows}


def logs(kubernetes: Cluster) -> list[dict]:
    """What the pods have printed so far. A server's lines follow their event after a moment."""
    outputs = [kubernetes.type(f"kubectl logs {pod}") for pod in PODS]
    # A last line without its end is still being written.
    return [json.loads(line) for output in outputs for line in output.split("\n")[:-1]]


def lose_a_volume(kubernetes: Cluster, writer: Writer) -> None:
    with writer.step("lose a volume"):
        follow(kubernetes, "volume")
        wait_until_healthy(kubernetes)
    (new,) = voters(writer) - {1, 3}
    assert new > 3  # an id is skipped if the pod starts twice
    allowed = "--for=jsonpath='{.status.disruptionsAllowed}'=1"
    kubernetes.type(f"kubectl wait poddisruptionbudget/rayft {allowed} --timeout=2m")


def test_installation_and_a_lost_volume(kubernetes: Cluster) -> None:
    follow(kubernetes, "helm")
    with Writer(kubernetes.kubelet, ADA) as writer:
        kubernetes.type("kubectl delete secret rayft-administrator")
        lose_a_volume(kubernetes, writer)
        writer.query("CREATE USER grace SET PASSWORD 'her password' CHANGE NOT REQUIRED", "system")
    eventually(
        lambda: any(one["log"] == "audit" and "grace" in str(one) for one in logs(kubernetes)),
        "the audit log reaches kubectl logs",
    )
    assert [pod.name for pod in kubernetes.kubelet.pods if pod.restarts] == []


def test_an_update_never_takes_a_second_server_away(kubernetes: Cluster) -> None:
    """In a cluster with IPv6 first, and with its own domain and user."""
    kubernetes.kubelet.is_ipv6_first = True
    kubernetes.kubelet.domain = "example.org"
    values = "--set clusterDomain=example.org,podSecurityContext.runAsUser=1000680000"
    kubernetes.type(
        blocks("helm")[0].replace("examples/chart", f"examples/chart {values}"), ANSWERS
    )
    with Writer(kubernetes.kubelet, ADA) as writer:
        with writer.step("enlarge the volumes"):
            follow(kubernetes, "enlarge")
            kubernetes.type("kubectl rollout status statefulset/rayft --timeout=2m")
        sizes = kubernetes.type(
            "kubectl get pvc,sts --output jsonpath='{..spec..requests.storage}'"
        )
        assert (set(sizes.split()), len(kubernetes.kubelet.pods)) == ({"50Gi"}, 3)

        with writer.step("update while pod 1 is away"):
            kubernetes.type("kubectl create configmap rayft-maintenance --from-literal=rayft-1=")
            kubernetes.type("kubectl delete pod rayft-1")
            needed = kubernetes.kubelet.pod("rayft-3")
            upgrade, wait = blocks("update")[0].splitlines()
            kubernetes.type(upgrade)
            eventually(lambda: needed.is_in_hook, "Kubernetes has deleted pod 3")
            count = len(writer.acknowledged)
            eventually(lambda: len(writer.acknowledged) > count + 100, "writes go on", 180)
            assert needed.is_in_hook
            kubernetes.type("kubectl delete configmap rayft-maintenance")
            kubernetes.type(wait)
            wait_until_healthy(kubernetes)
    limits = kubernetes.type("kubectl get pods --output jsonpath='{..containers..limits.memory}'")
    assert limits.split() == ["1Gi"] * 3

    kubernetes.type("kubectl delete pod rayft-1; helm uninstall rayft")
    eventually(lambda: not kubernetes.plane.items("/api/v1/pods"), "no hook holds a pod", 180)


def test_recovery_from_one_volume(kubernetes: Cluster) -> None:
    follow(kubernetes, "helm")
    with Writer(kubernetes.kubelet, ADA) as writer, writer.step("lose two volumes, and recover"):
        # What only the two lost servers had acknowledged would be lost.
        kubernetes.type(STATUS.replace("status", "transfer-leadership 3"), ANSWERS)
        kubernetes.type("kubectl delete pvc data-rayft-1 data-rayft-2 --wait=false")
        kubernetes.type("kubectl delete pod rayft-1 rayft-2 --now")
        follow(kubernetes, "recover")
        wait_until_healthy(kubernetes)
        assert (len(voters(writer)), min(voters(writer))) == (3, 3)


def test_a_whole_life(kubernetes: Cluster) -> None:
    build_image(LAST_RELEASE)
    show = ["git", "show", f"{LAST_RELEASE}:examples/kubernetes.yaml"]
    (kubernetes.home / "released.yaml").write_bytes(subprocess.check_output(show, cwd=ROOT))
    kubernetes.type("kubectl apply --filename released.yaml")
    kubernetes.wait_for_servers()
    with bucket(kubernetes):
        with Writer(kubernetes.kubelet, ADA) as writer:
            delete_each_pod(kubernetes, writer)
            drain(kubernetes, writer)
            with writer.step("upgrade from the last release, to the chart"):
                follow(kubernetes, "adopt")
                wait_until_healthy(kubernetes)
            assert len(kubernetes.plane.items("/api/v1/persistentvolumes")) == 3
            encrypt_and_renew(kubernetes, writer)
            with writer.step("begin backups"):
                follow(kubernetes, "backups")
                kubernetes.type("kubectl rollout status deployment/rayft-backup --timeout=5m")
            lose_a_volume(kubernetes, writer)
            with writer.step("upgrade again"):
                follow(kubernetes, "update")
                wait_until_healthy(kubernetes)
            # Ray's head was replaced last, and algorithms must do without it.
            eventually(lambda: APART in kubernetes.type(STATUS, ANSWERS), "the hosts are apart")
            with writer.step("meet the memory limit"):
                meet_the_memory_limit(writer)
                wait_until_healthy(kubernetes)
            writer.query(
                "CREATE USER grace SET PASSWORD 'her password' CHANGE NOT REQUIRED", "system"
            )
            writer.query("GRANT ROLE reader TO grace", "system")
        lose_everything_and_restore(kubernetes, writer)
    peak = max(pod.memory_peak for pod in kubernetes.kubelet.pods)
    print(f"the largest pod took {peak >> 20} MiB, with its cached files")


def delete_each_pod(kubernetes: Cluster, writer: Writer) -> None:
    for pod in PODS:
        with writer.step(f"delete {pod}"):
            kubernetes.type(f"kubectl delete pod {pod}")
            kubernetes.wait_for_servers()


def drain(kubernetes: Cluster, writer: Writer) -> None:
    nodes = kubernetes.type("kubectl get pod rayft-1 rayft-2 --output jsonpath='{..nodeName}'")
    with writer.step("drain two nodes"):  # the second eviction must wait for the budget
        for node in nodes.split():
            kubernetes.type(f"kubectl drain {node} --delete-emptydir-data; kubectl uncordon {node}")
        kubernetes.wait_for_servers()


def certify(kubernetes: Cluster, authority: trustme.CA, age_days: int) -> str:
    """Store a certificate for 90 days with the guide's names, as cert-manager would."""
    names = [f"{pod}.rayft" for pod in PODS]
    names += ["*.rayft.default.svc.cluster.local", "rayft-bolt.default.svc.cluster.local"]
    begins = datetime.now(UTC) - timedelta(days=age_days, minutes=1)
    issued = authority.issue_cert(*names, not_before=begins, not_after=begins + timedelta(days=90))
    issued.cert_chain_pems[0].write_to_path(kubernetes.home / "tls.crt")
    issued.private_key_pem.write_to_path(kubernetes.home / "tls.key")
    authority.cert_pem.write_to_path(kubernetes.home / "ca.crt")
    create = "kubectl create secret generic rayft-tls --from-file=tls.crt,tls.key,ca.crt"
    kubernetes.type(f"{create} --dry-run=client --output=yaml | kubectl apply --filename=-")
    return issued.cert_chain_pems[0].bytes().decode()


def encrypt_and_renew(kubernetes: Cluster, writer: Writer) -> None:
    authority = trustme.CA()
    certify(kubernetes, authority, age_days=75)  # the day on which cert-manager renews it
    optional, required = blocks("tls")
    with writer.step("switch TLS on"):
        kubernetes.type(optional)
        writer.scheme = "neo4j+ssc"
        kubernetes.type(required)
        wait_until_healthy(kubernetes)

    with writer.step("renew the certificates"):
        renewed = certify(kubernetes, authority, age_days=0)
        ports = [(kubernetes.kubelet.pod(pod).address, 7687) for pod in PODS]
        eventually(
            lambda: all(ssl.get_server_certificate(port, timeout=30) == renewed for port in ports),
            "each server shows the new certificate",
        )
        wait_until_healthy(kubernetes)
        # Some days later the hosts restart in this way by themselves, so that Ray has it, too.
        kubernetes.type(STATUS.replace("status", "restart --rolling"), ANSWERS)
        wait_until_healthy(kubernetes)


def meet_the_memory_limit(writer: Writer) -> None:
    """Fill the servers until they refuse writes, and run two algorithms at once beside that."""
    writer.query("CREATE DATABASE ballast WAIT", "system")
    writer.query(
        "UNWIND range(1, 100000) AS number CREATE (n:Point) WITH collect(n) AS points "
        "UNWIND range(0, 499999) AS i "
        "WITH points[i % 100000] AS a, points[(i * 7919 + i / 100000) % 100000] AS b "
        "CREATE (a)-[:NEAR]->(b)",
        "ballast",
    )
    writer.query("CALL gds.graph.project('points', 'Point', 'NEAR')", "ballast")

    def fits(statement: str) -> bool:
        try:
            with writer.driver() as client, client.session(database="ballast") as session:
                session.run(statement).consume()
        except Neo4jError as error:
            assert "memory" in f"{error.code} {error.message}".lower(), error
            return False
        return True

    def embed_twice(dimension: int) -> list[bool]:
        embed = f"CALL gds.fastRP.stats('points', {{embeddingDimension: {dimension}}})"
        with ThreadPoolExecutor() as threads:
            return list(threads.map(fits, [embed, embed]))

    outcomes = [embed_twice(dimension) for dimension in (16, 64, 128, 512)]
    print("pairs of growing algorithms that have run:", outcomes)
    assert any(outcomes[1])  # the first size that needs a process of its own
    fill = "UNWIND range(1, 400) AS i CREATE (:Ballast {text: replace($s, '.', toString(rand()))})"
    assert not all(fits(fill.replace("$s", f"'{'.' * 5000}'")) for _ in range(100))
    embed_twice(64)
    writer.query("DROP DATABASE ballast", "system")


@contextmanager
def bucket(kubernetes: Cluster) -> Iterator[None]:
    """A store like S3 that the pods reach, and ``backup.env`` with its keys."""
    moto = pytest.importorskip("moto.server")
    logging.getLogger("werkzeug").setLevel(logging.WARNING)
    server = moto.ThreadedMotoServer(kubernetes.address, port=0, verbose=False)
    server.start()
    try:
        url = f"http://{kubernetes.address}:{server.get_host_and_port()[1]}"
        kubernetes.type(f"curl --fail --silent --noproxy '*' --request PUT {url}/bucket")
        lines = ["NEO4J_USERNAME=ada", "NEO4J_PASSWORD=a password", f"AWS_ENDPOINT_URL={url}"]
        lines += [
            "AWS_ACCESS_KEY_ID=a",
            "AWS_SECRET_ACCESS_KEY=b",
            "AWS_EC2_METADATA_DISABLED=true",
        ]
        (kubernetes.home / "backup.env").write_text("\n".join(lines))
        yield
    finally:
        server.stop()


def lose_everything_and_restore(kubernetes: Cluster, writer: Writer) -> None:
    """Nothing but the bucket is left. The writer has stopped, so the archive can have it all."""
    stopped = datetime.now(UTC)
    archived = "CALL rayft.cluster.jobs() YIELD kind, last_success WHERE kind = 'archive' "
    archived += "AND last_success IS NOT NULL RETURN last_success"
    eventually(
        lambda: any(datetime.fromisoformat(at) > stopped for (at,) in writer.query(archived)),
        "the archive has all of the log",
        300,
    )
    kubernetes.type("helm uninstall rayft --wait; kubectl delete pvc,secret --all")
    (secrets,) = blocks("secrets")
    kubernetes.type(secrets.replace("ada:", "rescuer:"))
    kubernetes.type(blocks("backups")[0].splitlines()[0])
    follow(kubernetes, "restore")
    writer.scheme = "neo4j"
    assert writer.missing() == set()
    with driver(kubernetes.kubelet, ("grace", "her password")) as client:
        assert client.execute_query("MATCH (w:Write) RETURN w LIMIT 1", database_="neo4j").records
    kubernetes.type("kubectl rollout status deployment/rayft-backup --timeout=5m")
    wait_until_healthy(kubernetes)
