"""Records ``half_migrated.tar.xz``: directories in which release 0.11.0 was killed as it migrated.

    python record_half.py PYTHON_OF_0.11.0

Each begins as ``columns`` of ``old_columns.tar.xz``, under the old rules for Vancouver. The kill
comes amid the first graph, or after it. The entries so far lie in the log or in a checkpoint.
"""

import shutil
import subprocess
import sys
import tarfile
from pathlib import Path
from tempfile import TemporaryDirectory

HERE = Path(__file__).resolve().parent
MIGRATE = """
import os, sys, threading, pytz, rayft
folder, rules, moment, place = sys.argv[1:]
installed = pytz.open_resource
pytz.open_resource = lambda n: open(rules, "rb") if n == "America/Vancouver" else installed(n)
from rayft.actors.database.state_machine.trigger_backlogs import TriggerBacklogs
from rayft.actors.database.state_machine.zone_migration import ZoneMigration
from rayft.graph.storage import old_zones
TriggerBacklogs.turn = lambda self: None
old_zones._STEP_ROWS = 16
step = ZoneMigration.step
reached = threading.Event()
def until_reached(self, *arguments):
    databases = self._databases
    if databases.restated_count >= 2 if moment == "amid" else len(databases.unmigrated) < 3:
        assert databases.fixed_rules
        reached.set()
    return not reached.is_set() and step(self, *arguments)
ZoneMigration.step = until_reached
db = rayft.open(folder)
assert reached.wait(60)
db.query("FREE MEMORY" if place == "checkpoint" else "CREATE ()")
os._exit(0)
"""

if __name__ == "__main__":
    with TemporaryDirectory() as name, tarfile.open(HERE / "half_migrated.tar.xz", "w:xz") as out:
        root = Path(name)
        for archive in ("old_zones", "old_columns"):
            shutil.unpack_archive(HERE / f"{archive}.tar.xz", root)
        for moment in ("amid", "after"):
            for place in ("log", "checkpoint"):
                folder = shutil.copytree(root / "columns", root / f"{moment}_{place}")
                given = folder, root / "old.tzif", moment, place
                subprocess.run([sys.argv[1], "-c", MIGRATE, *given], cwd=root, check=True)
                for part in ("identity.json", "raft", "snapshots"):
                    out.add(folder / "server_1" / part, f"{folder.name}/server_1/{part}")
