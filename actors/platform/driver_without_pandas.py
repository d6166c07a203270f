"""Imports the ``neo4j`` driver without loading pandas and pyarrow.

``without_pandas.py`` explains why and how.
"""

import sys

from rayft.actors.platform.without_pandas import without_pandas

if "neo4j" not in sys.modules:
    with without_pandas():
        import neo4j  # noqa: F401
