"""Programs load the features that they use, and the processes of a cluster load all of them."""

import ast
import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher.compiler import compile as compiler
from tests.project.shape.test_import_cycles import import_graph

pytestmark = pytest.mark.extended(needs="subprocesses")

ROOT = Path(__file__).parents[2]


def run(directory, program):
    """Run a program in a new process, and return the modules of Rayft that it has loaded."""
    program = textwrap.dedent(program) + "\nimport sys; print(*sys.modules)"
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=directory, capture_output=True, text=True, timeout=200
    )
    assert (done.returncode, done.stderr) == (0, "")
    return {name[len("rayft.") :] for name in done.stdout.split() if name.startswith("rayft.")}


def test_each_lazy_module_is_the_one_that_type_checkers_see():
    paths = [path for top in ("actors", "graph", "rayft") for path in (ROOT / top).rglob("*.py")]
    texts = [text for path in paths if "LazyModule(" in (text := path.read_text("utf-8"))]
    tables = [node for text in texts for node in ast.parse(text).body if isinstance(node, ast.If)]
    assert any(table.orelse for table in tables)
    for table in tables:
        declared = {
            f"{name.asname or name.name} = LazyModule('{package}{name.name}')"
            for node in table.body
            if isinstance(node, ast.Import | ast.ImportFrom)
            for package in [f"{node.module}." if isinstance(node, ast.ImportFrom) else ""]
            for name in node.names
        }
        assert set(map(ast.unparse, table.orelse)) <= declared


def test_the_compiler_knows_the_plan_nodes_of_each_of_its_modules():
    paths = Path(compiler.__file__).parent.glob("*.py")
    modules = {path.stem for path in paths if "\nMETHODS" in path.read_text("utf-8")}
    assert modules == {*compiler._NODES, "rows", "scans"}
    for name, nodes in compiler._NODES.items():
        assert set(nodes) == set(LazyModule(f"{compiler.__package__}.{name}").METHODS)


FIRST_QUERY = """
import rayft
db = rayft.open("graph")
db.query("CREATE (:P {id: 1})")
assert db.query("MATCH (p:P) RETURN p.id AS id").data() == [{"id": 1}]
"""
ENGINE = ("graph.engine", "graph.storage.store", "graph.cypher.parser.parser")
FEATURES = (
    "actors.database.gateway.commands.execution",
    "actors.database.gateway.http",
    "actors.database.state_machine.embedded_replicas",
    "backup",
    "client.commit_feed",
    "client.replica",
    "graph.algorithms",
    "graph.cypher.codegen.program",
    "graph.cypher.operators.paths.steps",
    "graph.cypher.rules.paths.methods",
    "graph.registry",
)


# A module costs about a millisecond. The limits leave a tenth for growth; beyond that, look for a
# feature that can wait for its first use.
@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("program", "modules_max", "unused"),
    [
        (FIRST_QUERY, 1_070, FEATURES),
        ("import rayft; rayft.connect", 220, ENGINE + FEATURES),
        ("import rayft.client.shared", 220, ENGINE + FEATURES),
        ("import rayft.cli.shell.command", 225, ENGINE),
        ("import rayft.cli.administration_commands", 245, ENGINE),
    ],
    ids=["first query", "connect", "guest", "shell", "status"],
)
def test_a_program_loads_few_modules(tmp_path, program, modules_max, unused):
    loaded = run(tmp_path, program)
    assert loaded.intersection(unused) == set()
    assert len(loaded) <= modules_max


PLAIN_VALUES = """
import contextlib, sys, rayft
STATEMENTS = (
    "CREATE CONSTRAINT IF NOT EXISTS FOR (p:P) REQUIRE p.id IS UNIQUE",
    "CREATE INDEX IF NOT EXISTS FOR (p:P) ON p.name",
    "UNWIND $rows AS row MERGE (p:P {id: row.id}) SET p += row",
    "MATCH (a:P {id: 1}), (b:P {id: 2}) CREATE (a)-[:R {weight: 0.5}]->(b)",
    "MATCH (p:P {id: 1}) SET p.tags = p.tags + 'b' RETURN p, properties(p), toString(p.id - 1)",
    "MATCH path = (:P {id: 1})-->(b) RETURN path ORDER BY b.name",
    "MATCH (p:P) WHERE p.name STARTS WITH 'n1' RETURN sum(p.id), max(p.name)",
    "MATCH (p:P {id: 3}) DETACH DELETE p",
)
rows = [{"id": number, "name": f"n{number}", "tags": ["a"]} for number in range(100)]
for _ in range(2):
    with rayft.open("graph") as db:
        for statement in STATEMENTS * 10:
            db.query(statement, rows=rows).data()
        with contextlib.suppress(rayft.QueryError), db.transaction() as transaction:
            transaction.query("CREATE (:P {id: 1})")
loaded = {"neo4j", "pandas", "pyarrow"}.intersection(sys.modules)
assert not loaded, loaded
with rayft.open("graph") as db:
    assert db.query("RETURN date('2020-01-31') + duration('P1M')").single()[0].day == 29
"""


def test_plain_values_need_neither_the_driver_nor_pyarrow(tmp_path):
    run(tmp_path, PLAIN_VALUES)


@pytest.mark.slow
def test_a_csv_file_without_dates_needs_neither_the_driver_nor_pandas(tmp_path):
    rows = (f"p{n},né {n},{n}.5,true,p{n // 2}" for n in range(2000))
    (tmp_path / "p.csv").write_text("\n".join(["id,name,x,ok,boss", *rows]), "utf-8")
    program = """
        import sys, rayft
        summary = rayft.open("graph").import_files(nodes={"P": "p.csv"}, reference="boss=P")
        assert summary.relationships_created == 2000
        assert not {"neo4j", "pandas"}.intersection(sys.modules)
    """
    run(tmp_path, program)


@pytest.mark.slow
def test_each_command_is_imported_without_pyarrow(tmp_path):
    program = """
        import pkgutil
        from rayft.cli.main import SUBCOMMANDS, without_pandas
        with without_pandas():
            list(map(pkgutil.resolve_name, SUBCOMMANDS.values()))
        """
    assert "cli.transfer.export_command" in run(tmp_path, program)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("module", "make"),
    [
        ("server.server_actor", "ServerActor(None)"),
        ("server.reader_actor", "ReaderActor()"),
        ("gateway.gateway_actor", "GatewayActor(0, None, 0, 0, None, None)"),
    ],
    ids=["server", "reader", "gateway"],
)
def test_the_actors_of_a_cluster_have_nothing_left_to_import(tmp_path, module, make):
    program = f"""
        import contextlib
        from rayft.actors.database.{module} import *
        with contextlib.suppress(AttributeError, TypeError):  # it has no settings
            {make}
        """
    loaded, graph = run(tmp_path, program), import_graph()
    assert {"graph.registry.functions", "graph.cypher.compiler.paths"} <= loaded
    assert {target for _, target in graph.edges(loaded)} - loaded == set()


FIRST_USES = """
from concurrent.futures import ThreadPoolExecutor
import atexit, rayft

db = rayft.open("graph")
db.query("CREATE (:P {id: 1})-[:R]->(:P {id: 2})")
STATEMENTS = (
    "MATCH (:P {id: 1})-[*]->(b) RETURN b.id",
    "MATCH p = ANY SHORTEST (a:P {id: 1}) (()-[:R]->())+ (b) RETURN length(p) + 1",
    "MATCH (a:P) OPTIONAL MATCH (a)-->(b) RETURN count(*)",
    "RETURN size(apoc.text.split('a b', ' '))",
    "CALL db.labels() YIELD label RETURN count(*) + 1",
    "SHOW FUNCTIONS YIELD name WHERE name IN ['abs', 'apoc.coll.sum'] RETURN count(DISTINCT name)",
    "SHOW PROCEDURES YIELD name WHERE name IN ['db.ping', 'gds.wcc.stream'] RETURN count(*)",
    "SHOW DATABASES YIELD name RETURN count(DISTINCT name)",
)
with ThreadPoolExecutor(len(STATEMENTS)) as pool:
    answers = list(pool.map(lambda text: db.query(text).single()[0], STATEMENTS))
assert answers == [2] * len(STATEMENTS), answers
atexit.register(db.backup, "last.backup")
"""


@pytest.mark.slow
def test_features_can_be_first_used_in_many_threads_and_at_exit(tmp_path):
    run(tmp_path, FIRST_USES)
    assert (tmp_path / "last.backup").exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mistake", "meant"),
    [("RETURN apoc.coll.summ([1])", "apoc.coll.sum"), ("CALL db.lables()", "db.labels")],
)
def test_a_misspelt_name_is_compared_with_those_not_yet_loaded(tmp_path, mistake, meant):
    program = f"""
        import pytest, rayft
        with pytest.raises(rayft.QueryError, match=r"(?i)mean .?{meant}\\b"):
            rayft.open("graph").query({mistake!r})
        """
    run(tmp_path, program)


LEFT_BEHIND = """
import sys, pytest, rayft
db = rayft.open("graph")
rayft._lazy_modules._INSTALLATION = None
sys.modules["rayft.graph.registry"] = None
sys.modules["rayft.actors.database.gateway.commands.execution"] = None
for statement in ("RETURN apoc.coll.sum([1])", "SHOW DATABASES"):
    with pytest.raises(rayft.QueryError, match="Restart that program"):
        db.query(statement)
"""


@pytest.mark.slow
def test_a_program_whose_files_were_replaced_is_told_to_restart(tmp_path):
    run(tmp_path, LEFT_BEHIND)


# The module's import goes on only once a fork has begun.
FORK_DURING_IMPORT = """
import os, signal, threading, warnings
from rayft._lazy_modules import LazyModule

warnings.simplefilter("ignore", DeprecationWarning)  # about forks beside threads
importing, forking = threading.Event(), threading.Event()
os.register_at_fork(before=forking.set)
slow = LazyModule("slow")
threading.Thread(target=lambda: slow.VALUE).start()
importing.wait()
if not (child := os.fork()):
    signal.alarm(20)
    os._exit(slow.VALUE)
assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
"""
SLOW = """
import __main__
__main__.importing.set()
__main__.forking.wait()
import logging
logging.getLogger("slow")
VALUE = 7
"""


def test_a_fork_waits_for_another_threads_import(tmp_path):
    (tmp_path / "slow.py").write_text(SLOW)
    run(tmp_path, FORK_DURING_IMPORT)


TWO_IMPORTS = """
import os, pathlib, sys, threading
from concurrent.futures import ThreadPoolExecutor
from importlib import _bootstrap, import_module, machinery
from rayft._lazy_modules import import_lazily

os.mkdir("toy")
pathlib.Path("toy/__init__.py").write_text("import toy.part")
pathlib.Path("toy/part.py").touch()
sys.path.insert(0, os.getcwd())
first, second = {}
has_package = threading.Event()

def create_module(loader, spec):
    # The first thread keeps the package's lock until the second one waits for it.
    if spec.name == "toy" and not has_package.is_set():
        has_package.set()
        while not _bootstrap._module_locks["toy"]().waiters:
            os.sched_yield()

machinery.SourceFileLoader.create_module = create_module
with ThreadPoolExecutor(2) as pool:
    one = pool.submit(first)
    has_package.wait()
    pool.submit(second).result()
    one.result()
"""


@pytest.mark.parametrize(
    "imports",
    [
        "lambda: import_module('toy'), lambda: import_lazily('toy.part')",
        "lambda: import_lazily('toy'), lambda: import_module('toy.part')",
    ],
)
def test_a_lazy_import_meets_one_of_the_program(tmp_path, imports):
    run(tmp_path, TWO_IMPORTS.format(imports))


def test_no_module_enters_these_packages_by_a_submodule():
    """They import their own submodules, so that could deadlock with a program's import of them."""
    paths = [path for top in ("actors", "graph", "rayft") for path in (ROOT / top).rglob("*.py")]
    for package in ("neo4j", "rapidfuzz"):
        entry = re.compile(rf"^\s*(?:from|import) {package}\b(\.?)", re.MULTILINE)
        firsts = {path: entry.search(path.read_text("utf-8")) for path in paths}
        assert [path for path, first in firsts.items() if first and first[1]] == []


@pytest.mark.slow
def test_the_kernels_of_a_server_do_not_load_pandas(tmp_path):
    program = """
        import sys
        from rayft.actors.platform import driver_without_pandas
        import rayft

        db = rayft.open("graph")
        db.query(
            "UNWIND range(1, 20000) AS i"
            " CREATE (:P {i: i, s: 'é ' + i, t: [toString(i), 'x'], n: [i, 1], f: i / 7.0})"
        )
        for value in (
            "toUpper(p.s) + p.f", "size(split(p.s, ' '))", "p.s =~ '.*1'", "p.s < 'é 5'",
            "apoc.text.join(p.t, '-')", "size(p.n)", "sin(p.f)", "toInteger(toString(p.i))",
            "p.s IN ['a', 'b']", "toString(date('2020-01-01') + duration({days: p.i}))",
        ):
            db.query(f"MATCH (p:P) WITH {value} AS v RETURN v, count(*) ORDER BY v LIMIT 5").data()
        assert "pyarrow" in sys.modules and "pandas" not in sys.modules
    """
    run(tmp_path, program)
