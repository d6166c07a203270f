"""This module has moved to ``graph/storage/cells/columns.py``."""

import sys

from rayft.graph.storage.cells import columns as _moved
from rayft.graph.storage.cells.columns import *  # noqa: F403

sys.modules[__name__] = _moved
