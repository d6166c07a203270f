"""Records ``old_columns.tar.xz``: date-times that release 0.9.0 has written 40 at a time.

    python record_columns.py PYTHON_OF_0.9.0 PYTHON_OF_0.10.0 FOLDER_WITH_PYTZ_2025.2

The archive has the directory of one server (``columns``), and the same after release 0.10.0 has
migrated it (``migrated``). The values of :Early lie in the checkpoint, those of :Late only in the
log, and those of :Gone only in the past and the captured changes. A trigger has yet to copy those.
"""

import os
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path
from tempfile import TemporaryDirectory

WRITE = """
import os, sys, rayft
from rayft.actors.database.state_machine.trigger_backlogs import TriggerBacklogs
TriggerBacklogs.turn = lambda self: None
AT = "datetime('2027-01-15T09:00[America/Vancouver]')"
CREATE = '''UNWIND range(0, 39) AS i WITH i, %s + duration({days: i}) AS at
CREATE (:LABEL {i: i, at: at, list: [at]})-[:TO {at: at}]->()''' % AT
db = rayft.open(sys.argv[1])
for statement in (
    "ALTER DATABASE neo4j SET OPTION txLogEnrichment 'FULL'",
    "CREATE CONSTRAINT early FOR (n:Early) REQUIRE n.at IS UNIQUE",
    "CREATE CONSTRAINT late FOR (n:Late) REQUIRE n.at IS UNIQUE",
    CREATE.replace("LABEL", "Early"),
    "ALTER DATABASE neo4j SET OPTION pastRetention '3650 days'",
    "CALL apoc.trigger.install('neo4j', 'copy', 'UNWIND $removedNodeProperties.at AS change "
    "CREATE (:Copy {at: change.old, given: $given})', {phase: 'afterAsync'}, "
    "{params: {given: %s}})" % AT,
    "CREATE BRANCH draft FROM neo4j",
    "FREE MEMORY",
    CREATE.replace("LABEL", "Late"),
    CREATE.replace("LABEL", "Gone"),
    "MATCH (n:Gone) REMOVE n.at",
):
    db.query(statement)
os._exit(0)
"""
MIGRATE = """
import sys, time, rayft
with rayft.open(sys.argv[1]) as db:
    time.sleep(5)
    db.query("FREE MEMORY")
"""

if __name__ == "__main__":
    environment = {**os.environ, "PYTHONPATH": sys.argv[3]}
    unneeded = shutil.ignore_patterns("*.log", "*.pid", "spare", "lock", "logs")
    with TemporaryDirectory() as name:
        folder = Path(name)
        for python, program, kept in (
            (sys.argv[1], WRITE, "columns"),
            (sys.argv[2], MIGRATE, "migrated"),
        ):
            subprocess.run([python, "-c", program, "data"], cwd=folder, env=environment, check=True)
            copy = folder / "recorded" / kept / "server_1"
            shutil.copytree(folder / "data/server_1", copy, ignore=unneeded)
        with tarfile.open(Path(__file__).with_name("old_columns.tar.xz"), "w:xz") as archive:
            archive.add(folder / "recorded", ".")
