"""This module has moved to ``graph/storage/cells/relationships.py``."""

import sys

from rayft.graph.storage.cells import relationships as _moved
from rayft.graph.storage.cells.relationships import *  # noqa: F403

sys.modules[__name__] = _moved
