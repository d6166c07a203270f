"""Imports the ``neo4j`` package without pandas and pyarrow: see ``without_pandas.py``."""

import sys

from rayft.actors.platform.without_pandas import without_pandas

if "neo4j" not in sys.modules:
    with without_pandas():
        import neo4j  # noqa: F401
