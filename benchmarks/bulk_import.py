"""``memgraph_ha import`` into three fresh servers, and the same files by Neo4j's own import.

    python benchmarks/bulk_import.py 10000000 --neo4j-admin 'neo4j-admin'

makes CSV files of that many relationships between a tenth as many nodes, and prints the time that
each import took, and those of all processors. Neo4j's command writes the files of one server that
does not run. ``--neo4j-admin`` may be any command that takes the same arguments.
``--release NAME=PATH`` also measures the ``memgraph_ha`` of another version, with its own servers.
"""

import argparse
import random
import resource
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path
from time import perf_counter

import neo4j
from idle import family
from local_cluster import LocalCluster

STEP = 100_000


def write_files(folder: Path, relationships: int) -> list[str]:
    """The arguments that both imports take."""
    numbers = random.Random(1)
    nodes = relationships // 10
    with (folder / "people.csv").open("w") as file:
        file.write("id:ID,name,born:int\n")
        file.writelines(f"p{i},Person {i},{1940 + i % 70}\n" for i in range(nodes))
    with (folder / "knows.csv").open("w") as file:
        file.write(":START_ID,:END_ID,since:int\n")
        for _ in range(0, relationships, STEP):
            ends = [numbers.randrange(nodes) for _ in range(2 * STEP)]
            pairs = zip(ends[::2], ends[1::2], strict=True)
            file.writelines(f"p{a},p{b},{1960 + a % 65}\n" for a, b in pairs)
    people, knows = folder / "people.csv", folder / "knows.csv"
    return [f"--nodes=Person={people}", f"--relationships=KNOWS={knows}"]


def run(name: str, folder: str, command: list[str], servers: int | None = None) -> None:
    """Run an import, and print what it took. ``servers``: the process that watches them."""
    before = _processor_seconds(servers)
    begun = perf_counter()
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run(command, cwd=folder, text=True, **pipes)
    seconds = perf_counter() - begun
    if done.returncode:
        sys.exit(f"{name} failed:\n{done.stdout[-2000:]}")
    own, others = (b - a for a, b in zip(before, _processor_seconds(servers), strict=True))
    print(f"{name:12} {seconds:7.1f} s, processors: {own:.1f} s command, {others:.1f} s servers")


def _processor_seconds(servers: int | None) -> tuple[float, float]:
    ended = resource.getrusage(resource.RUSAGE_CHILDREN)
    running = sum(seconds for seconds, _ in family(servers).values()) if servers else 0.0
    return ended.ru_utime + ended.ru_stime, running


def import_into_cluster(name: str, program: str, folder: str, files: list[str]) -> None:
    """Measure the import of ``program``, or of this checkout if that is empty."""
    with LocalCluster(program=program) as cluster:
        address = f"bolt://{cluster.addresses[0]}"
        command = [program] if program else [sys.executable, "-m", "rayft"]
        run(name, folder, [*command, "import", f"--address={address}", *files], cluster.process_id)
        with neo4j.GraphDatabase.driver(address) as driver:
            found = driver.execute_query("MATCH ()-[r]->() RETURN count(r) AS count").records
        print(f"{found[0]['count']:,} relationships")


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("relationships", type=int)
    parser.add_argument("--neo4j-admin", help="the command, up to 'database'")
    parser.add_argument("--release", metavar="NAME=PATH", help="memgraph_ha of another version")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="rayft-import-") as folder:
        files = write_files(Path(folder), arguments.relationships)
        if arguments.neo4j_admin:
            command = shlex.split(arguments.neo4j_admin)
            run("neo4j-admin", folder, [*command, "database", "import", "full", "neo4j", *files])
        if arguments.release:
            name, _, program = arguments.release.partition("=")
            import_into_cluster(name, program, folder, files)
        import_into_cluster("memgraph_ha", "", folder, files)


if __name__ == "__main__":
    main()
