"""``rayft.open``: its directory, its port, its failures, and the features that it must have."""

import asyncio
import base64
import errno
import gc
import json
import os
import pickle
import re
import socket
import sys
import threading
import urllib.error
import urllib.request
import weakref
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import neo4j
import pytest

import rayft
from rayft.actors.database.gateway.security import authentication
from rayft.actors.database.storage import disk
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.in_process.database import InProcessDatabase, OpenMode
from rayft.actors.launch.in_process.server import InProcessServer
from rayft.actors.launch.options import parse
from rayft.actors.launch.planning import plan_launch
from rayft.actors.platform.process_memory import MeasuredMemory
from tests.support.live_directory import remove_live_directory
from tests.system.cluster.running import eventually


def count(db: rayft.Database) -> int:
    return db.query("MATCH (n) RETURN count(n)").single()[0]


def test_a_directory_is_shared_until_its_last_handle_closes(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to(tmp_path / "graph")
    with rayft.open(tmp_path / "graph") as first:
        with rayft.open(tmp_path / "link") as second:
            second.query("CREATE ()")
        assert count(first) == 1
        with pytest.raises(rayft.ConfigurationError, match="other arguments"):
            rayft.open(tmp_path / "graph", query_timeout=5)
    with rayft.open(tmp_path / "graph", query_timeout=5) as again:
        assert (count(again), again.servers()[0]["incarnation"]) == (1, 2)


def test_a_dropped_handle_of_a_coroutine_closes_its_connection(tmp_path: Path) -> None:
    def is_alone() -> bool:
        gc.collect()
        return len(db.query("CALL dbms.listConnections()").data()) == 1

    with rayft.open(tmp_path) as db:
        asyncio.run(rayft.open(tmp_path).aquery("CREATE ()"))
        eventually(is_alone, "the other handle's connection is closed", 20)


def test_a_temporary_database_leaves_nothing_behind() -> None:
    def life() -> Path:
        with rayft.open() as db:
            db.serve()
            db.query("CREATE ()")
            return db._pool._database.root

    life()
    gc.collect()
    threads, descriptors = set(threading.enumerate()), len(os.listdir("/dev/fd"))
    assert not any(life().exists() for _ in range(3))
    for thread in set(threading.enumerate()) - threads:
        thread.join(60)
        assert not thread.is_alive(), thread
    gc.collect()
    assert len(os.listdir("/dev/fd")) <= descriptors


@pytest.mark.parametrize("shared", [False, True])
def test_a_closed_handle_keeps_no_graph(tmp_path: Path, shared: bool) -> None:
    def is_freed() -> bool:
        gc.collect()
        return assembly() is None and replica() is None

    with rayft.open(tmp_path, shared=shared) as db:
        db.serve(0)
        db.query("CREATE ()")
        assembly = weakref.ref(db._pool.own_server().server.assembly)
        replica = weakref.ref(assembly().replica)
    eventually(is_freed, "the server is freed, with its mapped files", 10)


def test_a_dropped_handle_closes_its_database_unless_that_is_served() -> None:
    db = rayft.open()
    address, served = db.serve(), db._pool._database
    db = rayft.open()
    dropped = db._pool._database
    del db
    assert dropped.closed.wait(60)
    with rayft.connect(address) as other:
        assert count(other) == 0
    served.close()


@pytest.mark.parametrize("rows", [1, 100_000])
def test_the_results_of_a_dropped_handle_do_not_keep_the_directory(tmp_path, rows) -> None:
    shown = rayft.open(tmp_path).query("UNWIND range(1, $rows) AS x RETURN x", rows=rows)
    rayft.open(tmp_path).close()
    os.close(DataDirectory.lock(tmp_path / "server_1"))
    assert next(iter(shown))["x"] == 1


def test_the_transaction_of_a_dropped_handle_keeps_the_directory(tmp_path: Path) -> None:
    with rayft.open(tmp_path).transaction() as tx:
        rayft.open(tmp_path).close()
        tx.query("CREATE ()")
    with rayft.open(tmp_path) as db:
        assert count(db) == 1


def test_a_notebooks_old_outputs_do_not_keep_the_directory(tmp_path, monkeypatch) -> None:
    variables: dict[str, Any] = {"named": rayft.open(tmp_path).use(None)}
    ipython = SimpleNamespace(get_ipython=lambda: SimpleNamespace(user_ns=variables))
    monkeypatch.setitem(sys.modules, "IPython", ipython)
    variables["_1"] = shown = rayft.open(tmp_path)
    rayft.open(tmp_path).close()
    assert variables["named"].servers()[0]["incarnation"] == 1
    variables["_2"] = variables.pop("named")
    rayft.open(tmp_path).close()
    os.close(DataDirectory.lock(tmp_path / "server_1"))
    with shown:
        assert shown.servers()[0]["incarnation"] == 2


def test_a_directory_that_was_removed_is_opened_anew(tmp_path: Path) -> None:
    with rayft.open(tmp_path / "graph") as old:
        old.query("CREATE ()")
        remove_live_directory(tmp_path / "graph")
        with rayft.open(tmp_path / "graph") as new:
            assert count(new) == 0
            with pytest.raises(rayft.NotReachable):
                count(old)


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ({"directory": "file"}, "is a file"),
        ({"directory": "file/below"}, "cannot be used"),
        ({"directory": "cluster"}, "belongs to a cluster"),
        ({"directory": ":memory:"}, "leave the argument out"),
        ({"directory": "bolt://127.0.0.1:1"}, "use rayft.connect"),
        ({"import_directory": "missing"}, "import_directory: .* is not a directory"),
        ({"memory_limit_mib": "1G"}, "memory_limit_mib"),
        ({"query_timeout": 0}, "query_timeout"),
    ],
)
def test_wrong_arguments(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, arguments: dict[str, Any], words: str
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("file").touch()
    Path("cluster/server_2/raft").mkdir(parents=True)
    before = set(tmp_path.rglob("*"))
    with pytest.raises(rayft.RayftError, match=words) as caught:
        rayft.open(**arguments)
    assert " --" not in str(caught.value)
    assert set(tmp_path.rglob("*")) == before


@pytest.mark.parametrize("arguments", [{"port": 70_000}, {"port": -1}, {"readers": -1}, {}])
def test_errors_of_connect_name_arguments(tmp_path: Path, arguments: dict[str, int]) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(rayft.ConfigurationError) as caught:
        rayft.connect(directory=tmp_path / "file", **arguments)
    assert caught.value.entry == next(iter(arguments), "directory")
    assert " --" not in str(caught.value)


def test_connect_gives_its_arguments_to_the_servers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def start(command: list[str], **_: Any) -> None:
        raise ChildProcessError(" ".join(command))

    monkeypatch.setattr("rayft.actors.launch.embedded._check_free", lambda plan: None)
    monkeypatch.setattr("subprocess.Popen", start)
    with pytest.raises(ChildProcessError, match=f"{tmp_path.name} --port=7700"):
        rayft.connect(directory=tmp_path, port=7700)


def test_the_program_s_own_data_fills_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(MeasuredMemory, "resident_bytes", lambda self: 900 << 20)
    with rayft.open(memory_limit_mib=1_000) as db:
        while "refusal" not in str(db.storage_info()):
            pass  # until the memory has been measured
        with pytest.raises(rayft.QueryError, match="Free memory in the program") as caught:
            db.query("UNWIND range(1, 20000) AS i CREATE ({i: i})")
    assert "elete" not in str(caught.value)


def test_a_failed_disk_closes_the_database(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: Any, **__: Any) -> None:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    with rayft.open(tmp_path) as db:
        db.query("CREATE (:Acknowledged)")
        with monkeypatch.context() as patch:
            patch.setattr(disk, "sync", fail)
            with pytest.raises(rayft.QueryError, match="sync failed") as caught:
                db.query("CREATE ()")
            assert caught.value.outcome == "unknown"
            with pytest.raises(rayft.NotReachable, match="closed after a failure"):
                count(db)
            with pytest.raises(rayft.RayftError, match="cannot be opened"):
                rayft.open(tmp_path)
        with rayft.open(tmp_path) as again:
            assert again.query("MATCH (n:Acknowledged) RETURN n").single()


def test_a_thread_that_hangs_keeps_the_lock(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("rayft.actors.launch.in_process.server.END_SECONDS_MAX", 0.0)
    opened, gate = (
        InProcessDatabase(tmp_path, {}, OpenMode.ALONE, temporary=False),
        threading.Event(),
    )
    opened.open()
    opened.server._spawn("snapshot", gate.wait)
    try:
        opened.close()
        assert "have not ended after 0 s: snapshot" in str(opened.failure)
        with pytest.raises(rayft.RayftError, match="in use"):
            rayft.open(tmp_path)
    finally:
        gate.set()


def test_serving() -> None:
    with rayft.open() as db, socket.create_server(("127.0.0.1", 0)) as taken:
        with pytest.raises(rayft.RayftError, match=r"db\.serve\(\)"):
            pickle.dumps(db)
        with pytest.raises(rayft.ConfigurationError, match="in use"):
            db.serve(taken.getsockname()[1])
        address = db.serve()
        port = int(address.rpartition(":")[2])
        assert db.serve() == db.serve(port) == address
        for url in (address, address.replace("bolt", "neo4j")):
            with neo4j.GraphDatabase.driver(url, auth=("neo4j", "any")) as driver:
                driver.execute_query("CREATE ()")
        with pickle.loads(pickle.dumps(db)) as copy:
            assert count(copy) == 2

        def fetch(path: str, body: bytes | None, headers: dict[str, str]) -> bytes:
            request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", body, headers)
            with urllib.request.urlopen(request, timeout=60) as answer:
                return answer.read()

        assert b"<title>Rayft" in fetch("/", None, {"Accept": "text/html"})
        assert b'rayft_nodes{server="1"} 2' in fetch("/metrics", None, {})
        body, kind = b'{"statement": "RETURN 7"}', {"Content-Type": "application/json"}
        assert json.loads(fetch("/db/neo4j/query/v2", body, kind))["data"]["values"] == [[7]]
    with rayft.open() as db:
        assert db.serve(port) == address


def test_threads_lose_no_update() -> None:
    def add(tx: rayft.Transaction) -> None:
        value = tx.query("MATCH (c:Counter) RETURN c.value").single()[0]
        tx.query("MATCH (c:Counter) SET c.value = $value", value=value + 1)

    with rayft.open() as db, ThreadPoolExecutor(4) as threads:
        db.query("CREATE (:Counter {value: 0})")
        list(threads.map(lambda _: db.execute_write(add), range(40)))
        assert db.query("MATCH (c:Counter) RETURN c.value").single()[0] == 40


def test_search_algorithms_and_backups(tmp_path: Path) -> None:
    def check(db: rayft.Database) -> None:
        for call in (
            "db.index.fulltext.queryNodes('texts', 'gren~')",
            "db.index.vector.queryNodes('vectors', 1, [0.1, 0.9])",
        ):
            assert db.query(f"CALL {call} YIELD node RETURN node.id").single()[0] == 2
        db.query("CALL gds.graph.drop('g', false)")
        db.query("CALL gds.graph.project('g', '*', '*')")
        assert db.query("CALL gds.wcc.stats('g') YIELD componentCount").single()[0] == 1
        assert db.query("RETURN apoc.coll.sum([1, 2])").single()[0] == 3

    rows = [{"id": 1, "v": [1.0, 0.0]}, {"id": 2, "text": "green tea", "v": [0.0, 1.0]}]
    with rayft.open(tmp_path / "graph") as db:
        db.query("CREATE DATABASE docs")
        docs = db.use("docs")
        docs.import_nodes(rows, "Doc", key="id")
        docs.import_relationships(
            iter([{"a": 1, "b": 2}]), "R", start=("Doc", "a"), end=("Doc", "b")
        )
        docs.query("CREATE FULLTEXT INDEX texts FOR (d:Doc) ON EACH [d.text]")
        docs.query("CREATE VECTOR INDEX vectors FOR (d:Doc) ON d.v")
        db.backup(tmp_path / "backup")
    with rayft.open(tmp_path / "graph", database="docs") as docs, rayft.open() as copy:
        check(docs)
        copy.restore(tmp_path / "backup")
        check(copy.use("docs"))


def test_load_csv_needs_its_directory(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text("x\n7\n")
    load = "LOAD CSV WITH HEADERS FROM 'file:///a.csv' AS row RETURN row.x"
    with rayft.open() as db, pytest.raises(rayft.QueryError, match="argument import_directory"):
        db.query(load)
    with rayft.open(import_directory=tmp_path) as db:
        assert db.query(load).single()[0] == "7"


@pytest.mark.parametrize(
    "statement", ["ADD SERVER 2 AT '127.0.0.1:7002'", "REMOVE SERVER 1", "RESTART SERVER 1"]
)
def test_changes_of_servers_name_the_way_up(statement: str) -> None:
    with rayft.open() as db, pytest.raises(rayft.QueryError, match="--servers 3"):
        db.query(statement)


@pytest.mark.parametrize(
    ("is_opened", "flags", "initial_voters", "joining"),
    [
        (True, [], [1], []),
        (True, ["--servers=3"], [1], [2, 3]),
        (
            True,
            [f"--coordination_config_file={Path(__file__).parents[5]}/coordination.json"],
            [1],
            [],
        ),
        (False, ["--servers=1"], [1], []),
        (False, ["--servers=3"], [1, 2, 3], []),
        (False, ["--servers=5"], [1], [2, 3, 4, 5]),
    ],
)
def test_the_command_never_bootstraps_a_second_cluster(
    tmp_path: Path, is_opened: bool, flags: list[str], initial_voters: list[int], joining: list[int]
) -> None:
    if is_opened:
        rayft.open(tmp_path).close()
    plan = plan_launch(parse([f"--durability_directory={tmp_path}", *flags]))
    assert [member.server_id for member in plan.coordination.members] == initial_voters
    assert [server.member.server_id for server in plan.servers if server.joins] == joining


def test_small_writes_after_a_load_get_into_the_last_checkpoint(tmp_path: Path) -> None:
    """Otherwise they keep the load's segment of the log, which each start reads."""
    with rayft.open(tmp_path) as db:
        db.query("UNWIND range(1, 20000) AS i CREATE ({text: $text + i})", text="x" * 500)
        while not any(tmp_path.rglob("*.snapshot")):
            db.query("CREATE ()")
        db.query("CREATE ()")
    newest = max(tmp_path.rglob("*.snapshot"))
    assert int(newest.name.partition("-")[0]) >= db.bookmark


@pytest.mark.parametrize("given", ["./graph", "/srv/graph", "data/graph", Path("graph"), "made"])
def test_connect_names_open_for_a_directory(tmp_path, monkeypatch, given) -> None:
    monkeypatch.chdir(tmp_path)
    Path("made/server_1").mkdir(parents=True)
    Path("made/server_1/began-alone").touch()
    with pytest.raises(rayft.NotReachable, match=re.escape(f"rayft.open('{given}')")):
        rayft.connect(given)


def test_what_a_thread_was_given_is_freed_without_the_garbage_collector() -> None:
    freed, server = threading.Event(), SimpleNamespace(_tasks={})
    task = partial(int)  # as a checkpoint's task, which holds an old state of the graph
    weakref.finalize(task, freed.set)
    gc.disable()
    try:
        InProcessServer._spawn(server, "snapshot", task)
        del task
        assert freed.wait(60)
    finally:
        gc.enable()


@pytest.mark.parametrize("shared", [False, True])
def test_a_port_with_a_password(tmp_path: Path, shared: bool) -> None:
    def status_of(path: str, password: str | None, body: bytes | None) -> int:
        request = urllib.request.Request(f"http{address[4:]}{path}", body)
        request.add_header("Content-Type", "application/json")
        if password is not None:
            login = base64.b64encode(f"anybody:{password}".encode()).decode()
            request.add_header("Authorization", f"Basic {login}")
        try:
            with urllib.request.urlopen(request) as answer:
                return answer.status
        except urllib.error.HTTPError as refusal:
            refusal.close()
            return refusal.code

    with rayft.open(tmp_path, shared=shared) as db:
        for wrong in ("", True, "two\nlines"):
            with pytest.raises(rayft.ConfigurationError, match="password"):
                db.serve(password=wrong)
        address = db.serve(password="sésame")
        assert db.serve() == db.serve(password="sésame") == address
        with pytest.raises(rayft.ConfigurationError, match="another password"):
            db.serve(password="other")
        for password, is_right in {None: False, "": False, "sesame": False, "sésame": True}.items():
            query = b'{"statement": "CREATE ()"}'
            assert status_of("/db/neo4j/query/v2", password, query) == (202 if is_right else 401)
            assert status_of("/metrics", password, None) == (200 if is_right else 401)
        with pytest.raises(rayft.RayftError, match="password is wrong or missing"):
            rayft.connect(address, auth=("neo4j", "sesame"))
        with rayft.connect(address, auth=("neo4j", "sésame")) as client:
            assert count(client) == count(pickle.loads(pickle.dumps(db))) == 1


def test_a_port_limits_guesses_of_its_password(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(authentication, "GUESS_SECONDS", 1e6)

    def refusal(password: str) -> str:
        with pytest.raises(rayft.RayftError) as caught:
            rayft.connect(address, auth=("neo4j", password))
        return str(caught.value)

    with rayft.open() as db:
        address = db.serve(password="sesame")
        for _ in range(5):  # a client with an outdated password is not guessing
            assert "password is wrong" in refusal("outdated")
        rayft.connect(address, auth=("neo4j", "sesame")).close()
        assert "password is wrong" in refusal("second") and "is wrong" in refusal("third")
        assert "Too many" in refusal("fourth") and "Too many" in refusal("sesame")
