"""Records ``old_zones.tar.xz``: what release 0.9.0 leaves behind when pytz is upgraded under it.

    python record.py PYTHON_OF_0.9.0 FOLDER_WITH_PYTZ_2025.2 FOLDER_WITH_PYTZ_2026.6

The archive has the directories of three servers that ran under the old pytz alone (``whole``),
two backups, their directories after two upgraded followers have died (``died``), a directory in
which MERGE has made a duplicate (``duplicate``), and the rules for Vancouver in both versions.
"""

import re
import shutil
import sys
import tarfile
from pathlib import Path

import pytz
from neo4j.time import DateTime

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parents[2] / name) for name in ("", "benchmarks", "tests/system/cluster")]

from running import SERVERS, Command, Commands, Place  # noqa: E402

AT = "datetime('2027-01-15T09:00[America/Vancouver]')"
UNIQUE = "CREATE CONSTRAINT one FOR (n:Event) REQUIRE n.at IS UNIQUE"
STATEMENTS = (
    "CREATE DATABASE diary",
    "ALTER DATABASE diary SET OPTION nestedProperties true",
    "ALTER DATABASE diary SET OPTION txLogEnrichment 'FULL'",
    "CREATE ROLE planner",
    f"GRANT TRAVERSE ON GRAPH * FOR (n:Event) WHERE n.at = {AT} TO planner",
)
IN_DIARY = (
    UNIQUE,
    "CREATE INDEX since FOR ()-[r:AT]-() ON (r.since)",
    "CREATE INDEX lists FOR (n:Event) ON (n.list)",
    f"CREATE (n:Event {{name: 'first', at: {AT}, list: [{AT}], map: {{deep: [{AT}, 1]}}}})"
    f"-[:AT {{since: {AT}}}]->(:Place {{at: datetime('2027-01-15T09:00[America/Coyhaique]')}})",
    f"UNWIND range(1, 40) AS i CREATE (:Event {{at: {AT} + duration({{days: 9 * i}})}})",
    "CREATE (:Event {name: 'parameter', at: $sent})",
    "ALTER DATABASE diary SET OPTION pastRetention '3650 days'",
    "CREATE BRANCH draft FROM diary",
    "FREE MEMORY",
    f"CREATE (:Event {{name: 'logged', at: {AT} + duration('PT5M')}})",
)
OPENED = """
import sys, rayft
with rayft.open(sys.argv[1]) as db:
    for statement in sys.argv[2:]:
        db.query(statement)
"""


class Hosts(Place):
    """Runs the release, with the folder ``rules`` first on its path."""

    rules = sys.argv[2]

    def environment(self) -> dict[str, str]:
        return super().environment() | {"PYTHONPATH": self.rules}

    def run(self, *flags: str, data: Path | None = None, folder: str = "") -> Command:
        return self.rayft(*flags, f"--durability_directory={self.data}", folder=folder)

    def rayft(self, *arguments: str, folder: str = "") -> Command:
        return self.run_program([sys.argv[1], "-m", "rayft.actors.cli", *arguments], folder)


def keep(data: Path, copy: Path) -> None:
    unneeded = shutil.ignore_patterns("*.log", "*.pid", "spare", "lock", "logs")
    for server in data.glob("server_?"):
        shutil.copytree(server, copy / server.name, ignore=unneeded)


def record(hosts: Hosts, out: Path) -> None:
    old, new = sys.argv[2:4]
    for name, rules in (("old", old), ("new", new)):
        shutil.copy(f"{rules}/pytz/zoneinfo/America/Vancouver", out / f"{name}.tzif")
    commands = Commands(hosts)
    commands.start_all()
    sent = DateTime(2027, 1, 16, 17, tzinfo=pytz.utc).astimezone(pytz.timezone("America/Vancouver"))
    with commands.driver() as driver:
        for database, statements in (("system", STATEMENTS), ("diary", IN_DIARY)):
            with driver.session(database=database) as session:
                for statement in statements:
                    session.run(statement, sent=sent).consume()
    address = f"--address={commands.address(1)}"
    for name in ("diary.backup", "backups/"):
        backup = hosts.rayft("backup", f"{out}/{name}", address, "--database=diary")
        assert backup.wait() == 0, backup.output
    keep(hosts.data, out / "whole")
    with commands.driver() as driver, driver.session() as session:
        if commands.wait_until_whole() != 1:
            session.run("SET SERVER 1 TO LEADER").consume()
    hosts.rules = new
    for server in SERVERS[1:]:
        commands.running[server].stop()
        commands.start(server).wait_for("^ready: ")
    assert commands.wait_until_whole() == 1
    with commands.driver() as driver, driver.session(database="diary") as session:
        session.run("MATCH (n {name: 'first'}) DETACH DELETE n").consume()
    for server in SERVERS[1:]:
        commands.running[server].wait_for(f"server {server} has died", seconds=60)
    hosts.kill_everything()
    for log in hosts.data.rglob("*.log"):
        if reasons := re.findall(rb"the index has no entry[ \w]*", log.read_bytes()):
            print(log.relative_to(hosts.data), reasons[0].decode())
    keep(hosts.data, out / "died")
    merge = f"MERGE (:Event {{at: {AT}}})"
    for rules, statements in ((old, (UNIQUE, merge, "FREE MEMORY")), (new, (merge,))):
        hosts.rules = rules
        program = hosts.run_program([sys.argv[1], "-c", OPENED, "single", *statements])
        assert program.wait() == 0, program.output
    keep(hosts.path / "single", out / "duplicate")


if __name__ == "__main__":
    with Hosts() as place:
        (recorded := place.path / "recorded").mkdir()
        record(place, recorded)
        with tarfile.open(HERE / "old_zones.tar.xz", "w:xz") as archive:
            archive.add(recorded, ".")
