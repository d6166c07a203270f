"""This module has moved to ``graph/storage/cells/stored_values.py``."""

import sys

from rayft.graph.storage.cells import stored_values as _moved
from rayft.graph.storage.cells.stored_values import *  # noqa: F403

sys.modules[__name__] = _moved
