"""This module has moved to ``graph/storage/writes/index_upkeep.py``."""

import sys

from rayft.graph.storage.writes import index_upkeep as _moved
from rayft.graph.storage.writes.index_upkeep import *  # noqa: F403

sys.modules[__name__] = _moved
