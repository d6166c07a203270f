"""The guides to LangChain, MCP, GDS and KubeRay work as they are written."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

import rayft
from rayft.cli.stop_command import stop
from rayft.cli.subcommand import PROGRAM
from tests.project.manual.examples import examples
from tests.servers.gateway.running import GatewayProcess
from tests.system.cluster.running import new_place

pytestmark = pytest.mark.extended(needs="other programs")

LIBRARIES = Path(os.environ.get("LIBRARIES", "none"))  # ``make slow`` installs them
# A client of MCP, which starts the server as its configuration says, and calls each tool.
MCP_CLIENT = """
import asyncio, json, sys
from mcp import ClientSession, StdioServerParameters, stdio_client

async def main():
    async with stdio_client(StdioServerParameters(**json.loads(sys.argv[1]))) as streams:
        async with ClientSession(*streams) as session:
            await session.initialize()
            for tool, arguments in [
                ("write_neo4j_cypher", {"query": "CREATE (:Person {name: 'Ada'})"}),
                ("read_neo4j_cypher", {"query": "MATCH (p:Person) RETURN p.name"}),
                ("get_neo4j_schema", {}),
            ]:
                answer = await session.call_tool(tool, arguments)
                assert not answer.isError, answer
                print(answer.content[0].text)

asyncio.run(main())
"""
TASKS = """
import ray, rayft
ray.init(num_cpus=1, object_store_memory=80 << 20, include_dashboard=False)
ray.get(ray.remote(lambda: rayft.connect().query("CREATE ()").summary).remote())
count = ray.remote(lambda db: db.query("MATCH (n) RETURN count(n)").single()[0])
assert ray.get(count.remote(rayft.connect())) == 1
"""


@pytest.fixture
def db() -> Iterator[rayft.Database]:
    with rayft.open() as opened:
        yield opened


def ports_of(db: rayft.Database) -> dict[int, int]:
    return {7687: int(db.serve().rpartition(":")[2])}


def output_of(environment: Path, *arguments: str) -> str:
    """What a program prints in one of the libraries' environments."""
    if not (python := environment / "bin" / "python").exists():
        pytest.skip("the libraries are not installed: see make slow")
    variables = {**os.environ, "PATH": f"{python.parent}:{os.environ['PATH']}"}
    ended = subprocess.run(
        [python, "-c", *arguments], capture_output=True, text=True, timeout=200, env=variables
    )
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout


@pytest.mark.slow
def test_langchain(db: rayft.Database) -> None:
    example, *_ = examples("guides/ai-tools.md", ports_of(db))
    example.check(output_of(LIBRARIES, example.code))


@pytest.mark.slow
def test_langchain_on_a_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    _, command, program, _ = examples("guides/ai-tools.md", {})
    arguments = [*PROGRAM, *command.code.split()[1:]]
    with subprocess.Popen(arguments, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as serving:
        try:
            assert serving.stdout is not None
            _, *variables = (serving.stdout.readline().strip() for _ in range(4))
            command.check("\n".join(variables))
            for variable in variables:
                monkeypatch.setenv(*variable.split("="))
            program.check(output_of(LIBRARIES, program.code))
        finally:
            serving.terminate()
            stop([str(tmp_path / "graph")])
    with rayft.open(tmp_path / "graph") as opened:
        assert list(opened.schema().labels) == ["Fact"]


@pytest.mark.slow
def test_the_client_for_data_science(db: rayft.Database) -> None:
    graph, *_, program = examples("guides/graph-data-science.md", ports_of(db))
    db.run_script(graph.code.partition(";")[0])
    assert "score" in output_of(LIBRARIES / "graphdatascience-2", program.code)


@pytest.mark.slow
def test_the_mcp_server_on_a_branch(db: rayft.Database) -> None:
    *_, configuration = examples("guides/ai-tools.md", ports_of(db))
    server = json.loads(configuration.code)["mcpServers"]["rayft"]
    with db.branch("agent") as branch:
        server["args"] += ["--database", branch.name]
        _, rows, schema = output_of(LIBRARIES / "mcp", MCP_CLIENT, json.dumps(server)).splitlines()
        assert json.loads(rows) == [{"p.name": "Ada"}]
        assert json.loads(schema)["Person"]["properties"]["name"]["type"] == "STRING"
        assert len(branch.diff().all()) == 1 and not db.schema().labels


@pytest.mark.cluster
@pytest.mark.slow
def test_the_variables_for_a_separate_ray_cluster(tmp_path: Path) -> None:
    block = examples("guides/containers.md", {7687: 7687})[-1].code
    with (
        GatewayProcess(tmp_path, servers="real", administrator=["ada", "secret"]) as gateway,
        new_place() as place,
    ):
        entries = yaml.safe_load(block.replace("rayft-bolt:7687", f"127.0.0.1:{gateway.port}"))
        variables = [f"{one['name']}={one.get('value', 'secret')}" for one in entries["env"]]
        program = place.run_program(["env", *variables, sys.executable, "-c", TASKS])
        assert program.wait() == 0, program.output
