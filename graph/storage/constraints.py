"""This module has moved to ``graph/storage/writes/constraints.py``."""

import sys

from rayft.graph.storage.writes import constraints as _moved
from rayft.graph.storage.writes.constraints import *  # noqa: F403

sys.modules[__name__] = _moved
