"""Programs of people who use Ray, beside a database that runs: where ``rayft.connect()`` works.

Each is a process of its own, with Ray's default settings, from an installed wheel, outside the
checkout, and has a deadline. One running database serves most of them, on a host where the user's
own Ray runs.
"""

import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from installed import Installed, install
from ray.util import get_node_ip_address
from running import ROOT, SERVERS, Cluster, eventually, free_ports

from tests.project.manual import examples as manual

pytestmark = [
    pytest.mark.extended(needs="a real cluster"),
    pytest.mark.cluster,
    pytest.mark.timeout(600),
]


@pytest.fixture(scope="session")
def python(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return install(tmp_path_factory.mktemp("installed"))


@pytest.fixture(scope="module")
def place(python: Path) -> Iterator[Installed]:
    with Installed(python) as place:
        write_own_modules(place)
        yield place


def write_own_modules(place: Installed) -> None:
    """The user's files with the names of Rayft's folders. Only the user's code may import them."""
    for name in ("actors", "bolt", "graph"):
        (place.path / f"{name}.py").write_text(
            "import os\nassert os.environ.get('WANTED'), 'a file of the user was run'\nOWN = True\n"
        )


@pytest.fixture(scope="module")
def users_ray(place: Installed) -> str:
    """Address of a Ray cluster that the user has started, on Ray's default address."""
    address = f"{get_node_ip_address()}:{free_ports(1)}"
    ray = [str(place.python), "-m", "ray.scripts.scripts"]
    assert place.run_program([*ray, "get-auth-token", "--generate"]).wait() == 0
    port = f"--port={address.rpartition(':')[2]}"
    flags = ["--head", "--block", "--num-cpus=2", port, "--include-dashboard=false"]
    flags += ["--min-worker-port=0", "--max-worker-port=0"]  # other tests reserve the default ones
    cluster = place.run_program([*ray, "start", *flags])
    cluster.wait_for("Ray runtime started")
    return address


@pytest.fixture(scope="module")
def database(place: Installed, users_ray: str) -> Iterator[Cluster]:
    """As the README starts it, but for the ports: beside the user's Ray, on 127.0.0.1."""
    cluster = Cluster(place, "--allow_user_functions")
    cluster.start()
    yield cluster


PROGRAMS = {
    "another_program": """
import sys
import rayft
db = rayft.connect()
db.query("CREATE (:Plain {name: $name})", {"name": "Ada"})
assert db.query("MATCH (n:Plain) RETURN n.name").single()[0] == "Ada"
assert "ray" not in sys.modules
""",
    # Without a main guard: a worker that ran the file once more would write once more.
    "beside_a_ray_of_its_own": """
import ray, rayft
ray.init()
db = rayft.connect()
db.query("CREATE (:Own {x: 1})")

@ray.remote
def connects():
    return rayft.connect().query("MATCH (n:Own) RETURN n.x").single()[0]

@ray.remote
def is_given(db, x):
    db.query("CREATE (:Own {x: $x})", x=x)
    return db.query("MATCH (n:Own {x: $x}) RETURN n", x=x).single()["n"]

@ray.remote
class Counter:
    def __init__(self, db):
        self.db = db
    def count(self):
        return self.db.query("MATCH (n:Own) RETURN count(n)").single()[0]

assert ray.get(connects.remote()) == 1
assert [node["x"] for node in ray.get([is_given.remote(db, x) for x in (2, 3)])] == [2, 3]
assert ray.get(Counter.remote(db).count.remote()) == 3

@ray.remote(max_retries=0)
def fails(db):
    db.query("RETURN (")

try:
    ray.get(fails.remote(db))
except rayft.QueryError as error:
    assert error.code == "Neo.ClientError.Statement.SyntaxError"
    assert (error.retryable, error.outcome) == (False, "not done")
else:
    raise AssertionError("nothing was raised")
""",
    "with_modules_of_its_own": """
import ray, rayft, os
ray.init()

def uses_them(db):
    assert db.query("RETURN 1").single()[0] == 1
    os.environ["WANTED"] = "yes"
    import actors, bolt, graph
    return actors.OWN and bolt.OWN and graph.OWN

db = rayft.connect()
assert ray.get(ray.remote(uses_them).remote(db)) and uses_them(db)
""",
    "with_an_embedded_replica": """
import os, ray, rayft
ray.init()
replica = rayft.connect().embedded_replica()

def read(replica):
    replica.catch_up(100)
    before = replica.replica_status().local_reads
    count = replica.query("MATCH (n:Copied) RETURN count(n)", max_staleness=60).single()[0]
    status = replica.replica_status()
    assert (status.local_reads, status.copies) == (before + 1, 1), status
    return count, os.getpid(), status.id

@ray.remote(num_cpus=0)
class Reader:
    def read(self, replica):
        return read(replica)

task = ray.remote(read)
reader = Reader.remote()
copies = set()
for written in range(1, 5):
    replica.query("CREATE (:Copied)")
    answers = ray.get([task.remote(replica), reader.read.remote(replica)])
    for count, process, copy in [*answers, read(replica)]:
        assert count == written
        copies.add((process, copy))
assert len(copies) == len(dict(copies)), f"a process has made several copies: {copies}"
listed = {row["id"] for row in replica.query("CALL rayft.cluster.replicas()")}
assert listed >= {copy for _, copy in copies}
""",
    "with_functions_from_its_modules": """
import os, pathlib, sys, rayft
pathlib.Path("beside_the_server.py").write_text("FACTOR = 2")
os.mkdir("project")
pathlib.Path("project/actors.py").write_text(
    "def double(x):\\n    import beside_the_server\\n    return x * beside_the_server.FACTOR"
)
sys.path.insert(0, "project")
import actors
db = rayft.connect()
db.register(actors.double, "own.double")
assert db.query("RETURN own.double(21)").single()[0] == 42
""",
    "failed_transaction": """
import rayft
db = rayft.connect()
try:
    with db.transaction() as tx:
        tx.query("CREATE (:Never)")
        try:
            tx.query("RETURN 1 / 0 AS x").all()
        except rayft.QueryError as error:
            first = error
except rayft.QueryError as error:
    assert error.code == first.code and first.message in error.message
    assert (error.retryable, error.outcome) == (False, "not done")
else:
    raise AssertionError("a failed transaction was committed")
assert db.query("MATCH (n:Never) RETURN count(n)").single()[0] == 0
""",
    "a_cancelled_coroutine": """
import asyncio, time, rayft
db = rayft.connect()
endless = "UNWIND range(1, 1000000000000) AS x WITH x WHERE x < 0 RETURN count(x)"

async def gives_up():
    try:
        await asyncio.wait_for(db.aquery(endless), 1)
    except TimeoutError:
        return
    raise AssertionError

asyncio.run(gives_up())
while any(row["currentQuery"] == endless for row in db.query("SHOW TRANSACTIONS")):
    time.sleep(0.05)
""",
    "help": """
import io, contextlib, re, rayft
shown = io.StringIO()
with contextlib.redirect_stdout(shown):
    help(rayft)
text = re.sub(r"(?m) from rayft[.][\\w.]+$", "", shown.getvalue())  # where a method is defined
assert re.search(r"connect[(]\\s*address", text)
inside = [line for line in text.splitlines() if line.strip(" |").startswith("_") and "(" in line]
allowed = ("__", "_asdict")
assert not [line for line in inside if not line.strip(" |").startswith(allowed)], inside
assert "actors." not in text, [line for line in text.splitlines() if "actors." in line]
""",
}


# This program starts one more Ray, which takes as long as all other programs together.
SLOW_PROGRAM = "beside_a_ray_of_its_own"


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=[pytest.mark.slow] if name == SLOW_PROGRAM else [])
        for name in PROGRAMS
    ],
)
def test_program(database: Cluster, place: Installed, users_ray: str, name: str) -> None:
    joins = "import ray," in PROGRAMS[name] and name != "beside_a_ray_of_its_own"
    place.check(name, PROGRAMS[name], ray=users_ray if joins else "")


@pytest.mark.slow  # mypy reads all that Rayft imports
def test_types_reach_a_programs_checker(python: Path, tmp_path: Path) -> None:
    pytest.importorskip("mypy")
    program = tmp_path / "typed.py"
    program.write_text("import rayft\nreveal_type(rayft.connect().query('RETURN 1').all())\n")
    check = [sys.executable, "-m", "mypy", "--strict", f"--python-executable={python}", program]
    found = subprocess.run(check, cwd=tmp_path, capture_output=True, text=True, timeout=300)
    assert 'Revealed type is "list[' in found.stdout and "Record]" in found.stdout, found.stdout


@pytest.mark.slow
def test_a_notebook(database: Cluster, place: Installed, users_ray: str) -> None:
    """Its functions belong to no file: the program comes from the standard input."""
    program = """
import ray, rayft
db = rayft.connect()
@ray.remote
def count(db):
    return db.query("MATCH (n:Nothing) RETURN count(n)").single()[0]
assert ray.get(count.remote(db)) == 0
"""
    subprocess.run(
        [place.python, "-"],
        input=program.encode(),
        cwd=place.path,
        env=place.environment() | {"RAY_ADDRESS": users_ray},
        timeout=120,
        check=True,
    )


HOLDS_A_HANDLE = """
import sys, rayft
db = rayft.connect()
print("connected", flush=True)
for line in sys.stdin:
    db.query("CREATE (:Kept {x: $x})", x=int(line), timeout=240)  # a busy machine starts slowly
    print("done", line.strip(), flush=True)
print(db.query("MATCH (n:Kept) RETURN count(n)").single()[0], flush=True)
"""


@pytest.fixture
def holder(database: Cluster, place: Installed) -> Iterator[subprocess.Popen[str]]:
    """A program with a handle, which writes a node for each line that it is given."""
    with database.driver() as driver:
        driver.execute_query("MATCH (n:Kept) DELETE n")
    with subprocess.Popen(
        [place.python, "-c", HOLDS_A_HANDLE],
        cwd=place.path,
        env=place.environment(),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as program:
        assert program.stdout is not None
        assert program.stdout.readline() == "connected\n"
        try:
            yield program
        finally:
            program.kill()


def write(holder: subprocess.Popen[str], x: int) -> None:
    assert holder.stdin is not None
    holder.stdin.write(f"{x}\n")
    holder.stdin.flush()


def count(holder: subprocess.Popen[str]) -> list[str]:
    """What the program has said since, and the number of nodes at the end."""
    assert holder.stdin is not None and holder.stdout is not None
    holder.stdin.close()
    said = holder.stdout.read().splitlines()
    assert holder.wait(60) == 0
    return said


def test_a_handle_outlives_its_gateway(database: Cluster, holder: subprocess.Popen[str]) -> None:
    for x in range(30):
        if x % 10 == 5:
            os.kill(gateway_pid(database), signal.SIGKILL)
        write(holder, x)
    assert count(holder) == [*(f"done {x}" for x in range(30)), "30"]


def gateway_pid(database: Cluster) -> int:
    """The process in which the first gateway listens: it is in the name of its socket."""

    def probe() -> int:
        found = database.place.path.glob(f"rayft-*/*/{database.first_port}-*")
        pids = [int(path.name.partition("-")[2]) for path in found]
        return next((pid for pid in pids if Path(f"/proc/{pid}").exists()), 0)

    return eventually(probe, "the gateway listens again")


@pytest.mark.slow
def test_a_handle_outlives_a_restart(database: Cluster, holder: subprocess.Popen[str]) -> None:
    write(holder, 1)
    database.stop()
    write(holder, 2)
    database.start()
    write(holder, 3)
    assert count(holder) == ["done 1", "done 2", "done 3", "3"]


EMBEDS = """
import sys
import ray, rayft
ray.init()
port = int(sys.argv[1])
with rayft.connect(directory="embedded", port=port) as db:
    db.query("CREATE (:Inside)")

    @ray.remote
    def count(db):
        return db.query("MATCH (n:Inside) RETURN count(n)").single()[0]

    assert ray.get(count.remote(db)) == 1
    for options in ({"directory": "embedded", "port": port + 10}, {"directory": "x", "port": port}):
        try:
            rayft.connect(**options)
        except rayft.RayftError as error:
            assert "in use" in str(error), error
        else:
            raise AssertionError(options)
"""


@pytest.mark.slow
def test_an_embedded_database_beside_a_ray(python: Path) -> None:
    with Installed(python) as place:
        write_own_modules(place)
        place.check("embeds", EMBEDS, str(free_ports(3)))
        place.wait_until_empty()


# The other database is at the usual port, as far as the task knows.
EMBEDS_BESIDE_ANOTHER = """
import sys
import rayft
joins, port, usual_port = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
if joins == "before":
    import ray
    ray.init()
with rayft.connect(directory=f"embedded_{joins}", port=port) as db:
    db.query("CREATE (:Embedded)")
    import ray
    ray.init(ignore_reinit_error=True)

    @ray.remote
    def count():
        from rayft.client import discovery
        discovery.DEFAULT_PORT = usual_port
        with rayft.connect() as found:
            return found.query("MATCH (n:Embedded) RETURN count(n)").single()[0]

    assert ray.get(count.remote()) == 1
assert ray.get(count.remote()) == 0
"""


@pytest.mark.slow
@pytest.mark.parametrize("joins", ["before", "after"])
def test_a_task_finds_its_programs_embedded_database(
    database: Cluster, place: Installed, users_ray: str, joins: str
) -> None:
    ports = str(free_ports(3)), str(database.first_port)
    place.check(f"embeds_{joins}", EMBEDS_BESIDE_ANOTHER, joins, *ports, ray=users_ray)


NOTHING_THERE = """
import sys, rayft
try:
    rayft.connect(sys.argv[1])
except rayft.NotReachable as error:
    assert sys.argv[1][7:] in str(error) and "`rayft`" in str(error), error
else:
    raise AssertionError
assert "ray" not in sys.modules
"""


def test_nothing_there_is_said(place: Installed) -> None:
    with socket.socket() as silent:  # it does not listen
        silent.bind(("127.0.0.1", 0))
        place.check("nothing", NOTHING_THERE, f"bolt://127.0.0.1:{silent.getsockname()[1]}")


ON_RAYS_ADDRESS = """
import sys, ray, rayft
db = rayft.connect(sys.argv[1])
db.query("CREATE (:There)")
assert not ray.is_initialized()
ray.init(address=sys.argv[1])

@ray.remote
def count():
    return rayft.connect().query("MATCH (n:There) RETURN count(n)").single()[0]

assert ray.get(count.remote()) == 1
"""


@pytest.mark.slow
def test_a_database_on_the_users_ray_cluster(place: Installed, users_ray: str) -> None:
    host, first = users_ray.rpartition(":")[0], free_ports(len(SERVERS))
    members = [[server, host, first + server - 1] for server in SERVERS]
    file = place.path / "members.json"
    file.write_text(json.dumps(members))
    command = [str(place.python.parent / "memgraph_ha"), f"--coordination_config_file={file}"]
    command.append(f"--raft_config_file={ROOT / 'raft.json'}")
    command += [f"--port={free_ports(3)}", f"--durability_directory={place.path}/on_ray"]
    database = place.run_program(["env", f"RAY_ADDRESS={users_ray}", *command])
    database.wait_for("^ready: ")
    database.wait_for(r"^warning: .*\(RAY_ADDRESS\).* 60 s after")
    place.check("on_rays_address", ON_RAYS_ADDRESS, users_ray)
    assert database.stop() == 0, database.output


def test_the_guide_to_a_search_service(database: Cluster, place: Installed) -> None:
    pytest.importorskip("neo4j_graphrag")
    port = int(database.address(1).rpartition(":")[2])
    try:
        for block in manual.examples("guides/search-service.md", {7687: port}):
            if block.language == "sh":
                program = place.run_program([str(place.python), *block.code.split()[1:]])
                assert program.wait(120) == 0, program.output
                block.check(program.output)
            elif block.code.startswith("# "):
                (place.path / block.code.split()[1]).write_text(block.code)
            else:
                block.check(place.check("step", block.code))
    finally:
        with database.driver() as driver:
            for what in ("USER acme", "USER zeta", "DATABASE docs"):
                driver.execute_query(f"DROP {what} IF EXISTS")


def examples() -> list[str]:
    """The programs of the pages that need Ray."""
    names = ("guides/ray.md", "reference/handle.md")
    page = "".join((ROOT / "docs" / name).read_text("utf-8") for name in names)
    return re.findall(r"^```python\n(.*?)^```$", page, re.DOTALL | re.MULTILINE)


def takes_long(text: str) -> bool:
    """Whether an example starts a database, or workers of Ray, of its own."""
    return any(part in text for part in ("import ray\n", "from ray ", "directory="))


@pytest.mark.parametrize(
    "number",
    [
        pytest.param(n, marks=pytest.mark.slow if takes_long(text) else ())
        for n, text in enumerate(examples())
    ],
)
def test_an_example_of_the_page(
    database: Cluster, place: Installed, users_ray: str, number: int
) -> None:
    example = examples()[number]
    for part, needed in (("ray.data", "pyarrow"), ("ray import serve", "starlette")):
        if part in example:
            pytest.importorskip(needed)
    place.check(f"example_{number}", example, ray=users_ray if "import ray\n" in example else "")


@pytest.mark.slow
def test_a_table_of_payments(database: Cluster, place: Installed, users_ray: str) -> None:
    program = (ROOT / "examples" / "payments.py").read_text("utf-8")
    files = ("payments.parquet", "communities")
    printed = place.check("payments", program, "--make", "2000", *files, ray=users_ray)
    assert "community" in printed
    assert list((place.path / "communities").glob("*.parquet"))


@pytest.mark.slow
def test_documents_are_asked(database: Cluster, place: Installed, users_ray: str) -> None:
    for package in ("onnxruntime", "tokenizers", "huggingface_hub"):
        pytest.importorskip(package)
    program = (ROOT / "examples" / "documents.py").read_text("utf-8")
    question = "Who mends the machine that helps in mist?"
    printed = place.check("documents", program, question, ray=users_ray)
    assert "-> Foghorn: Two long tones" in printed and "Anna Berg" in printed
