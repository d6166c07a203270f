"""This module has moved to ``graph/storage/writes/compaction.py``."""

import sys

from rayft.graph.storage.writes import compaction as _moved
from rayft.graph.storage.writes.compaction import *  # noqa: F403

sys.modules[__name__] = _moved
