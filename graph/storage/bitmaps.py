"""This module has moved to ``graph/storage/cells/bitmaps.py``."""

import sys

from rayft.graph.storage.cells import bitmaps as _moved
from rayft.graph.storage.cells.bitmaps import *  # noqa: F403

sys.modules[__name__] = _moved
