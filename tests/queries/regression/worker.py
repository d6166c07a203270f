"""Runs statements on the engine of one source tree: ``python -P worker.py SOURCE``.

Each line of the input is a request in JSON, and gets one line with its outcome. This file uses only
those names of the engine that all compared versions have.
"""

import hashlib
import json
import sys
import time
from pathlib import Path
from random import Random

SOURCE = Path(sys.argv[1])
sys.path.insert(0, str(SOURCE))

from neo4j.time import DateTime  # noqa: E402

from rayft.graph import engine  # noqa: E402
from rayft.graph.cypher import codegen  # noqa: E402
from rayft.graph.errors import GraphError, LimitError  # noqa: E402
from rayft.graph.storage.store import IdAllocator, Root  # noqa: E402

NOW = DateTime(2024, 5, 17, 12, 30, 0, 0)


class Database:
    """A graph that only requests with ``commit`` change."""

    def __init__(self):
        self.root = Root.empty()
        self.engines = {False: engine.Engine(), True: engine.Engine()}
        self.engines[True].code_generation = codegen.ALWAYS

    def outcome(self, text, parameters, check, seconds_max, generated=False, commit=False):
        """Run a statement, and after it the ``check`` that reads what it has written."""
        used, root, began = self.engines[generated], self.root, time.thread_time()
        limits = engine.QueryLimits(clock=time.thread_time, deadline_s=began + seconds_max)
        ids = IdAllocator(root.next_node_id, root.next_relationship_id)
        transaction = engine.Transaction(
            used, root.fork() if check else root, ids, now=NOW, limits=limits, random=Random(0)
        )
        try:
            rows = transaction.run(used.prepare(text), parameters).rows()
            seconds = time.thread_time() - began
            rows += transaction.run(used.prepare(check), {}).rows() if check else []
        except LimitError as error:
            return "stopped", str(error), time.thread_time() - began
        except GraphError as error:
            return "failed", str(error), 0
        except Exception as error:
            return "crashed", repr(error), 0
        if commit:
            self.root = transaction.root
        shown = repr(rows) if "ORDER BY" in text else ", ".join(sorted(map(repr, rows)))
        digest = hashlib.sha256(shown.encode()).hexdigest()[:12]
        return "answered", f"{len(rows)} rows ({digest}): {shown[:80]}", seconds


if __name__ == "__main__":
    assert Path(engine.__file__).resolve() == SOURCE.resolve() / "graph" / "engine.py"
    database = Database()
    for line in sys.stdin:
        print(json.dumps(database.outcome(**json.loads(line))), flush=True)
